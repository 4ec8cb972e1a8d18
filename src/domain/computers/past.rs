//! What was true of a computer before it changed, for reports of a past time.
//!
//! The row of a computer holds the present. Whoever replaces a [`Fact`] in it stores the old value here, with the time of
//! the change. So the value at a past time is that of the first later row, or else the present one, and a computer that has
//! never changed has no rows.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use strongroom_values::ids::{MachineId, Timestamp, UserName};
use strongroom_values::inventory::Description;
use strongroom_values::tally::DAY_MS;

use super::concerns::Concerns;
use super::devices::Sender;
use super::devices::agent_record::{AgentRecord, Doubt, OtherReport};
use super::exemption::Exemption;
use super::life::{Loss, Retirement};
use super::reported::history::HISTORY_MAX_DAYS;
use super::{Access, Computer, change};
use crate::state::rows::{joined, row, terminated};
use crate::state::{Row as _, Rows, RowsExt as _, State, StateError, StateExt as _};
use crate::ties::assignments::Assignment;

/// Most values of one kind that are kept for one day. After that, the value is unknown until the last change of that day.
pub const CHANGES_PER_DAY_MAX: usize = 16;
/// Most rows with the reports of other devices. They are large, and a second computer with the name causes one every day.
const OTHER_REPORTS_MAX: usize = 100;

/// Something about a computer that a report depends on.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Fact {
    /// Its users.
    Users(Users),
    /// The names that groups are compared with.
    Names(Vec<String>),
    /// Its OU.
    Unit(String),
    /// The device that had sent its report.
    Sender(Sender),
    /// Whether that report was from Strongroom's agent.
    OwnAgent(bool),
    /// The last period in which its reports came from an unverified device.
    Doubt(Doubt),
    /// The last reports of its other devices.
    OtherReports(Vec<OtherReport>),
    /// Its exemption.
    Exemption(Box<Exemption>),
    /// A loss, which ended when the computer returned to service.
    Loss(Loss),
    /// A retirement that no longer fits into the computer's own list.
    Retirement(Retirement),
    /// What its findings depended on.
    Concerns(Box<Concerns>),
}

/// The variant of a [`Fact`]. Its number is part of the row key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[allow(missing_docs, reason = "they are documented in `Fact`")]
pub enum FactKind {
    Users,
    Names,
    Unit,
    Sender,
    OwnAgent,
    Doubt,
    OtherReports,
    Exemption,
    Loss,
    Retirement,
    Concerns,
}

/// The users of a computer.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Users {
    /// Each person once, as lists show them.
    pub shown: Vec<UserName>,
    /// Their other names, which only a filter needs.
    pub others: Vec<UserName>,
}

/// A value that a computer had from the previous row of its kind until a time.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FormerFact {
    /// The computer.
    pub machine: MachineId,
    /// The kind of the value.
    pub kind: FactKind,
    /// When it was replaced.
    pub until: Timestamp,
    /// `None` if it is no longer known.
    pub fact: Option<Fact>,
}

/// All former facts of one computer, by kind and then by time.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MachinePast(pub Vec<FormerFact>);

impl MachinePast {
    /// Reads the rows of `machine`.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails; the same holds for all functions below.
    pub fn read(rows: &dyn Rows, machine: &MachineId) -> Result<Self, StateError> {
        rows.rows(&terminated(machine.as_str()), None, usize::MAX).map(Self)
    }

    /// The row that has the value at the time `past`. `None` if the present value applies.
    pub fn at(&self, kind: FactKind, past: Option<Timestamp>) -> Option<&FormerFact> {
        let past = past?;
        let place = self.0.partition_point(|row| (row.kind, row.until) <= (kind, past));
        self.0.get(place).filter(|row| row.kind == kind)
    }

    /// The exemption at the time `past`, for a computer that has the `present` one.
    pub fn exemption<'a>(
        &'a self,
        present: Option<&'a Exemption>,
        past: Option<Timestamp>,
    ) -> Option<&'a Exemption> {
        match self.at(FactKind::Exemption, past).and_then(|row| row.fact.as_ref()) {
            Some(Fact::Exemption(exemption)) => Some(exemption),
            _ => present,
        }
    }

    /// The losses that have ended, each with its end.
    pub fn losses(&self) -> impl Iterator<Item = (&Loss, Timestamp)> {
        self.0.iter().filter_map(|row| match &row.fact {
            Some(Fact::Loss(loss)) => Some((loss, row.until)),
            _ => None,
        })
    }

    /// The retirements before those in the computer's own list.
    pub fn retirements(&self) -> impl Iterator<Item = &Retirement> {
        self.0.iter().filter_map(|row| match &row.fact {
            Some(Fact::Retirement(retirement)) => Some(retirement),
            _ => None,
        })
    }

    /// When the computer last got another name or OU.
    pub fn moved_at(&self) -> Option<Timestamp> {
        let moves = self.0.iter().filter(|row| matches!(row.kind, FactKind::Names | FactKind::Unit));
        moves.map(|row| row.until).max()
    }

    /// Whether a former user has one of `names`.
    pub fn mentions(&self, names: &[UserName]) -> bool {
        self.0.iter().any(|row| matches!(&row.fact, Some(Fact::Users(users)) if users.has_any(names)))
    }

    /// Stores these rows as those of `machine`.
    pub(crate) fn store_for(self, state: &mut dyn State, machine: &MachineId) {
        self.0.into_iter().for_each(|row| state.put(&FormerFact { machine: machine.clone(), ..row }));
    }
}

/// Stores the value that `machine` had `until` a change.
pub fn note(
    state: &mut dyn State,
    machine: &MachineId,
    fact: Fact,
    until: Timestamp,
) -> Result<(), StateError> {
    if state.shared::<Computer>(&machine.row_key())?.is_none_or(|known| known.first_seen >= until) {
        return Ok(());
    }
    let mut row = FormerFact { machine: machine.clone(), kind: fact.kind(), until, fact: Some(fact) };
    let prefix = FormerFact::prefix(machine, row.kind);
    let oldest: Vec<FormerFact> = state.rows(&prefix, None, CHANGES_PER_DAY_MAX)?;
    let day_start = until.0 - until.0 % DAY_MS;
    // For most computers, the first read has found all rows.
    let same_day = if oldest.len() < CHANGES_PER_DAY_MAX {
        oldest.iter().filter(|old| old.until.0 >= day_start).cloned().collect()
    } else {
        let day_before = joined(prefix.clone(), &day_start.saturating_sub(1).to_be_bytes());
        state.rows::<FormerFact>(&prefix, Some(&day_before), usize::MAX)?
    };
    // The value before the first of several changes at one time is the one that a report has seen.
    if same_day.iter().any(|old| old.until == until) {
        return Ok(());
    }
    if !row.kind.is_audited() {
        if let Some(unknown) = same_day.get(CHANGES_PER_DAY_MAX) {
            state.delete::<FormerFact>(&unknown.key());
        }
        row.fact = row.fact.filter(|_| same_day.len() < CHANGES_PER_DAY_MAX);
        let is_full = row.kind == FactKind::OtherReports
            && oldest.len() == CHANGES_PER_DAY_MAX
            && state.rows::<FormerFact>(&prefix, None, OTHER_REPORTS_MAX)?.len() == OTHER_REPORTS_MAX;
        drop_oldest(state, &oldest, is_full, until);
    }
    state.put(&row);
    Ok(())
}

/// Makes one unknown period of the first two `rows`, if their kind `is_full` or both have ended before the history of reports
/// begins.
fn drop_oldest(state: &mut dyn State, rows: &[FormerFact], is_full: bool, now: Timestamp) {
    if let [first, second, ..] = rows
        && (is_full || second.until.0.saturating_add(HISTORY_MAX_DAYS * DAY_MS) < now.0)
    {
        state.delete::<FormerFact>(&first.key());
        state.put(&FormerFact { fact: None, ..second.clone() });
    }
}

/// Stores what an edit of the row `before` has replaced, apart from the users.
pub(crate) fn note_access(
    state: &mut dyn State,
    (before, after): (&Access, &Access),
    now: Timestamp,
) -> Result<(), StateError> {
    let had_report = before.reporter.is_some() || before.sender != Sender::default();
    let is_dropped = |old: &&Retirement| after.life.retirements.iter().all(|kept| kept.since != old.since);
    let replaced = [
        (before.unit != after.unit).then(|| Fact::Unit(before.unit.clone())),
        (had_report && before.sender.is_judged_unlike(after.sender)).then_some(Fact::Sender(before.sender)),
        before.life.loss.as_ref().filter(|_| after.life.loss.is_none()).cloned().map(Fact::Loss),
        before.life.retirements.first().filter(is_dropped).cloned().map(Fact::Retirement),
    ];
    replaced.into_iter().flatten().try_for_each(|fact| note(state, &after.machine, fact, now))
}

/// Stores what an edit of the row `before` has replaced.
pub(crate) fn note_agent(
    state: &mut dyn State,
    id: &MachineId,
    (before, after): (&AgentRecord, &AgentRecord),
    now: Timestamp,
) -> Result<(), StateError> {
    let judged = |other: &OtherReport| (other.device, other.at.0 / DAY_MS, other.report.state());
    let is_same = before.other_reports.iter().map(judged).eq(after.other_reports.iter().map(judged));
    // A doubt that is removed without a further period was unfounded, because its device has been verified.
    let doubt = before
        .doubt
        .filter(|old| old.until.is_some() && after.doubt.is_some_and(|new| new.since != old.since));
    let replaced =
        [doubt.map(Fact::Doubt), (!is_same).then(|| Fact::OtherReports(before.other_reports.clone()))];
    replaced.into_iter().flatten().try_for_each(|fact| note(state, id, fact, now))
}

/// Replaces or deletes the imported description of a computer, and stores the names that it had.
pub(crate) fn replace_inventory(
    state: &mut dyn State,
    id: &MachineId,
    new: Option<Description>,
    now: Timestamp,
) -> Result<(), StateError> {
    let (before, after) = change(state, id, |computer| {
        let before = computer.grouped_names();
        computer.inventory = new;
        (before, computer.grouped_names())
    })?;
    if before == after { Ok(()) } else { note(state, id, Fact::Names(before), now) }
}

/// Gives `into` the losses of `from`, which is merged into it, its exemptions if `into` has none, and its facts of the time
/// before `into` was known. Its reports of that time are judged by those.
pub(crate) fn join(state: &mut dyn State, from: &Computer, into: &Computer) -> Result<(), StateError> {
    let has_exemption = state.shared::<Exemption>(&into.id.row_key())?.is_some();
    let (mut past, until) = (MachinePast::read(state, &from.id)?, into.first_seen);
    let mut last = Vec::new();
    for present in if from.first_seen < until { reported_facts(from) } else { Vec::new() } {
        let kind = present.kind();
        let just_before = Timestamp(until.0 - 1);
        let fact = past.at(kind, Some(just_before)).map_or(Some(present), |row| row.fact.clone());
        last.push(FormerFact { machine: into.id.clone(), kind, until, fact });
    }
    past.0.retain(|row| match row.kind {
        FactKind::Loss => true,
        FactKind::Exemption => !has_exemption,
        kind => row.until < until && last.iter().any(|last| last.kind == kind),
    });
    past.0.extend(last);
    past.store_for(state, &into.id);
    Ok(())
}

/// Gives `into` the concerns that `from` has had, which is merged into it at the time `now`. Each comes with its concerns just
/// before the merge. If `into` has ever had some, its own count from the time at which it was known.
pub(crate) fn join_concerns(
    state: &mut dyn State,
    (from, present): (&Computer, &Concerns),
    (into, own_present): (&Computer, &Concerns),
    now: Timestamp,
) -> Result<(), StateError> {
    let rows_of =
        |id| state.rows(&FormerFact::prefix(id, FactKind::Concerns), None, usize::MAX).map(MachinePast);
    let had_none =
        |past: &MachinePast, present: &Concerns| past.0.is_empty() && *present == Concerns::default();
    let (mut past, into_had_none) = (rows_of(&from.id)?, had_none(&rows_of(&into.id)?, own_present));
    let until = if into_had_none { now } else { into.first_seen };
    if from.first_seen >= until || (into_had_none && had_none(&past, present)) {
        return Ok(());
    }
    let last = past.at(FactKind::Concerns, Some(Timestamp(until.0 - 1)));
    let fact = last.map_or_else(|| Some(Fact::Concerns(Box::new(present.clone()))), |row| row.fact.clone());
    past.0.retain(|row| row.until < until);
    past.0.push(FormerFact { machine: into.id.clone(), kind: FactKind::Concerns, until, fact });
    past.store_for(state, &into.id);
    Ok(())
}

/// The present facts by which the reports of `computer` are judged; none if it has sent no report.
fn reported_facts(computer: &Computer) -> Vec<Fact> {
    let Computer { access, report: Some(record), agent, .. } = computer else { return Vec::new() };
    let AgentRecord { doubt, other_reports, .. } = agent.clone().unwrap_or_default();
    let mut facts = vec![
        Fact::Users(Users::of(access)),
        Fact::Names(computer.grouped_names()),
        Fact::Sender(access.sender),
        Fact::Unit(access.unit.clone()),
        Fact::OwnAgent(record.report.is_from_own_agent()),
        Fact::OtherReports(other_reports),
    ];
    facts.extend(doubt.map(Fact::Doubt));
    facts
}

/// Removes `names` from the former users of `machine`. Returns whether it had one of them.
pub(crate) fn forget(
    state: &mut dyn State,
    machine: &MachineId,
    names: &[UserName],
) -> Result<bool, StateError> {
    let mut is_named = false;
    for mut row in
        state.rows::<FormerFact>(&FormerFact::prefix(machine, FactKind::Users), None, usize::MAX)?
    {
        if let Some(Fact::Users(users)) = &mut row.fact
            && users.has_any(names)
        {
            users.shown.retain(|user| !names.contains(user));
            // The row does not say whose other names these are.
            users.others.clear();
            state.put(&row);
            is_named = true;
        }
    }
    Ok(is_named)
}

/// Deletes all rows of `machine`.
pub fn delete(state: &mut dyn State, machine: &MachineId) -> Result<(), StateError> {
    MachinePast::read(state, machine)?.0.iter().for_each(|row| state.delete::<FormerFact>(&row.key()));
    Ok(())
}

impl Fact {
    fn kind(&self) -> FactKind {
        match self {
            Self::Users(_) => FactKind::Users,
            Self::Names(_) => FactKind::Names,
            Self::Unit(_) => FactKind::Unit,
            Self::Sender(_) => FactKind::Sender,
            Self::OwnAgent(_) => FactKind::OwnAgent,
            Self::Doubt(_) => FactKind::Doubt,
            Self::OtherReports(_) => FactKind::OtherReports,
            Self::Exemption(_) => FactKind::Exemption,
            Self::Loss(_) => FactKind::Loss,
            Self::Retirement(_) => FactKind::Retirement,
            Self::Concerns(_) => FactKind::Concerns,
        }
    }
}

impl FactKind {
    /// Whether each change has an audit record, so that no device can cause many. Such rows stay until a purge.
    fn is_audited(self) -> bool {
        matches!(self, Self::Exemption | Self::Loss | Self::Retirement)
    }
}

impl Users {
    /// The present users of a computer.
    pub fn of(access: &Access) -> Self {
        let shown = access.users();
        let mut seen = BTreeSet::from_iter(shown.iter().map(UserName::folded));
        let names = access.current().flat_map(Assignment::names);
        Self { others: names.filter(|user| seen.insert(user.folded())).cloned().collect(), shown }
    }

    /// Every name by which they are found.
    pub fn into_names(self) -> Vec<UserName> {
        [self.others, self.shown].concat()
    }

    fn has_any(&self, names: &[UserName]) -> bool {
        self.shown.iter().chain(&self.others).any(|user| names.contains(user))
    }
}

impl FormerFact {
    fn prefix(machine: &MachineId, kind: FactKind) -> Vec<u8> {
        joined(terminated(machine.as_str()), &[kind as u8])
    }
}

row!(FormerFact, FormerFact, |row| joined(Self::prefix(&row.machine, row.kind), &row.until.0.to_be_bytes()), of machine);
