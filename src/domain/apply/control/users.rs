//! What imports take from users: their machines, their keys, the links of their names, the group of their desk, or a reveal without an approval. Changes of users
//! are audited. With the control on, one person may make only so many of all these a day.
//!
//! A change beyond that is left out, and listed in a request. The rest of its row takes effect, so no key waits for anybody.

use std::collections::BTreeSet;

use super::consent::Wish;
use crate::access::MachineAccess;
use crate::access::assignments::{AssignedBy, Assignment};
use crate::access::control::need::{Demands, KeyPast};
use crate::access::control::request::UserChange;
use crate::access::control::{self, Deed, Listed, USER_CHANGES_PER_DAY, UserChanges};
use crate::access::disks::ClosedKey;
use crate::access::people::Person;
use crate::access::rights::Rights;
use crate::access::usage::Usage;
use crate::apply::machines::imports;
use crate::apply::{ApplyContext, ApplyError};
use crate::command::Action;
use crate::command::filing::{Correction, Filing};
use crate::keys::KeyRecord;
use crate::keys::rotation::keys_of;
use crate::keys::sources::ImportLog;
use crate::latest::{AddedEvent, Denial};
use crate::machines::UserMachine;
use crate::machines::inventory::InventoryRecord;
use crate::mutation::Mutation;
use crate::policy::patterns::{self, PatternSet, PatternTargets};
use crate::reports::lookup;
use crate::state::growth::{AddedRow as _, Grown};
use crate::state::{State, StateError};
use crate::values::ids::{KeyId, MachineId, Role, Timestamp, UserName};
use crate::values::tally::{DAY_MS, REQUEST_DAYS};

/// What the rows of one command have done to users.
#[derive(Default)]
pub(crate) struct ImportedUsers {
    changed: Vec<Listed>,
    /// The answer about the changes that were left out.
    pub waits: Option<Denial>,
}

/// The users of a machine before an importer speaks of it.
pub(crate) struct UsersBefore {
    users: BTreeSet<UserName>,
    /// Whether every change of them counts. Otherwise only a user whom the policy guards does.
    is_guarded: bool,
    /// What to go back to, if a change may need a second person.
    rows: Option<Box<(MachineAccess, Usage)>>,
}

impl UsersBefore {
    /// `None` at a level that knows nothing of this.
    pub fn of<S: State>(context: &ApplyContext<'_, S>, rights: &Rights) -> Result<Option<Self>, StateError> {
        if rights.is_by_name {
            return Ok(None);
        }
        // The rows of one import may name the users of a machine one by one.
        let is_own = |own: &Assignment| {
            matches!(own.source, AssignedBy::Import { run, .. } if Some(run) == context.import)
                && context.at.0 < own.rights_from.0.saturating_add(DAY_MS)
        };
        let is_on = control::is_on(context.state)?;
        let rows = is_on.then(|| Box::new((rights.released.clone(), rights.usage.clone())));
        Ok(Some(Self { users: users_of(rights), is_guarded: is_on && !rights.current().all(is_own), rows }))
    }

    /// Lets the change of users in `rights` stand, or takes it back. Returns whether it stands.
    pub fn settle<S: State>(
        self,
        context: &mut ApplyContext<'_, S>,
        rights: &mut Rights,
    ) -> Result<bool, StateError> {
        rights.end_lapsed(context.state, context.at)?;
        let after = users_of(rights);
        let mut change =
            UserChange { added: &after - &self.users, ended: &self.users - &after, ..UserChange::default() };
        let before =
            self.rows.as_ref().filter(|_| self.is_guarded && change.count() == 0).map(|rows| &rows.0);
        let closed = before.map(|before| newly_closed(context, rights, before)).transpose()?;
        let (new, old): (Vec<_>, _) =
            closed.into_iter().flatten().partition(|key| key.position == context.position);
        change.other.extend(old.iter().map(|key| format!("key {} goes to an earlier owner", key.id)));
        // A user who ends at once, as an earlier owner does, still guards the keys that were there.
        let needs = self.needs_by_new_users(context, rights)?;
        change.other.extend(needs.clone().filter(|_| change.count() == 0));
        let ends_user = !change.ended.is_empty();
        let stands = self.allow(context, &rights.machine, change, needs.is_some())?;
        if let Some((access, usage)) = self.rows.filter(|_| !stands).map(|rows| *rows) {
            let MachineAccess { assignments, imports, closed_keys, new_volume_at, system_volume, .. } =
                access;
            rights.released = MachineAccess {
                assignments,
                imports,
                closed_keys,
                new_volume_at,
                system_volume,
                ..rights.released.clone()
            };
            rights.usage = usage;
            // The row's own key is that owner's, whether or not anybody believes it.
            rights.closed_keys.extend(new.iter().map(|key| ClosedKey {
                key_id: key.id,
                at: Timestamp(0),
                by_import: true,
            }));
        }
        if ends_user && (rights.usage.ending_waits.is_some() || !stands) {
            let since = rights.usage.ending_waits.map_or(began_at(context)?, |(since, _)| since);
            let until = Timestamp(context.at.0.saturating_add(REQUEST_DAYS * DAY_MS));
            rights.usage.ending_waits = (!stands).then_some((since, until));
        }
        Ok(stands)
    }

    /// As [`new_needs`], for those who have got an assignment in `rights`.
    fn needs_by_new_users<S: State>(
        &self,
        context: &ApplyContext<'_, S>,
        rights: &Rights,
    ) -> Result<Option<String>, StateError> {
        let Some((before, _)) = self.rows.as_deref() else { return Ok(None) };
        let is_new = |own: &&Assignment| {
            own.end.is_none_or(|(at, _)| at >= context.at)
                && !before.assignments.iter().any(|old| (&old.user, old.end) == (&own.user, own.end))
        };
        let users = Vec::from_iter(rights.assignments.iter().filter(is_new).map(|own| &own.user));
        if users.is_empty() {
            return Ok(None);
        }
        new_needs(context, &rights.machine, |demands| {
            users
                .iter()
                .try_fold(BTreeSet::new(), |all, user| Ok(&all | &demands.on_user(context.state, user)?))
        })
    }

    /// Whether the caller may end all assignments, by retiring the machine.
    pub fn may_end<S: State>(
        &self,
        context: &mut ApplyContext<'_, S>,
        machine: &MachineId,
    ) -> Result<bool, StateError> {
        self.allow(context, machine, UserChange { ended: self.users.clone(), ..UserChange::default() }, false)
    }

    fn allow<S: State>(
        &self,
        context: &mut ApplyContext<'_, S>,
        machine: &MachineId,
        users: UserChange,
        adds_need: bool,
    ) -> Result<bool, StateError> {
        if users.count() == 0 {
            return Ok(true);
        }
        if self.is_guarded || adds_need {
            let Some(leave) = Leave::ask(context, machine, &users, 1)? else { return Ok(false) };
            leave.use_up(context)?;
        }
        // An undo has records of its own.
        if deed_of(context) == Deed::ImportUsers && users.other.is_empty() {
            context.imported.changed.push(Listed { machine: machine.clone(), users });
        }
        Ok(true)
    }
}

/// The leave for one change.
#[must_use]
pub(crate) struct Leave {
    /// The row that counts it, unless it is free.
    tally: Option<Vec<u8>>,
}

impl Leave {
    /// The leave for a change of the keys, the groups or the links of `machine`, which `what` describes.
    pub fn for_other<S: State>(
        context: &mut ApplyContext<'_, S>,
        machine: &MachineId,
        what: String,
    ) -> Result<Option<Self>, StateError> {
        Self::ask(context, machine, &UserChange { other: [what].into(), ..UserChange::default() }, 1)
    }

    /// Whether a second person has granted that change.
    pub fn is_granted<S: State>(
        context: &ApplyContext<'_, S>,
        machine: &MachineId,
        what: String,
    ) -> Result<bool, StateError> {
        let change = UserChange { other: [what].into(), ..UserChange::default() };
        Ok(control::is_on(context.state)?
            && Wish::of(context, Deed::ImportUsers, Some(machine))?.with_users(&change).granted(context)?)
    }

    /// `None` if the change must wait, because fewer than `needed` are left for today. It is then listed in a request.
    fn ask<S: State>(
        context: &mut ApplyContext<'_, S>,
        machine: &MachineId,
        change: &UserChange,
        needed: u64,
    ) -> Result<Option<Self>, StateError> {
        let (free, deed) = (Some(Self { tally: None }), deed_of(context));
        if !control::is_on(context.state)? || Mutation::LetImportsChangeAll.is_active() {
            return Ok(free);
        }
        // An undo is granted whole.
        let listed = (deed == Deed::ImportUsers).then_some(machine);
        let wish = Wish::of(context, deed, listed)?.with_users(change);
        // A consent lasts until its request expires, because several rows may be about one machine.
        if wish.granted(context)? {
            return Ok(free);
        }
        let tally = tally_of(context, change.other.is_empty());
        if room(context, &tally)? >= needed {
            return Ok(Some(Self { tally: Some(tally) }));
        }
        context.imported.waits = Some(match wish.ask(context) {
            Ok(denial) | Err(ApplyError::Denied(denial)) => denial,
            Err(other) => other.into_refusal().map(|_| Denial::QueueFull)?,
        });
        Ok(None)
    }

    /// Counts the change. A command that must come again with a sealing has not made it yet.
    pub fn use_up<S: State>(self, context: &mut ApplyContext<'_, S>) -> Result<(), StateError> {
        if let Some(tally) = self.tally {
            let mut changes = UserChanges::read(context.state, &tally)?.unwrap_or_default();
            changes.slots.count(context.at);
            changes.put(context.state, &tally);
        }
        Ok(())
    }
}

/// Whether the caller may make the change of [`Leave::for_other`] now. If so, it is counted.
pub(crate) fn may_change<S: State>(
    context: &mut ApplyContext<'_, S>,
    machine: &MachineId,
    what: String,
) -> Result<bool, StateError> {
    let Some(leave) = Leave::for_other(context, machine, what)? else { return Ok(false) };
    leave.use_up(context).map(|()| true)
}

/// Whether an import may give a machine this unit or description. A desk that is limited to a group which it leaves would lose it.
pub(crate) fn may_regroup<S: State>(
    context: &mut ApplyContext<'_, S>,
    access: &MachineAccess,
    (unit, described): (&str, Option<&InventoryRecord>),
) -> Result<bool, StateError> {
    if !control::is_on(context.state)? {
        return Ok(true);
    }
    let (id, policy) = (&access.machine, lookup::policy(context.state)?);
    let stored = lookup::inventory(context.state, id)?;
    let before = PatternTargets::without_reports(id, stored.as_ref(), Some(access));
    let after = PatternTargets::without_reports(id, described.or(stored.as_ref()), None);
    let after = PatternTargets { units: patterns::units(unit), ..after };
    let keeps = |old: &[String], new: &[String]| old.iter().all(|own| new.contains(own));
    if keeps(&before.machine_names, &after.machine_names) && keeps(&before.units, &after.units) {
        return Ok(true);
    }
    let left = policy.machine_groups().filter(|(_, patterns)| {
        let group = PatternSet::new(*patterns);
        group.matches(&before) && !group.matches(&after)
    });
    let left = Vec::from_iter(left.map(|(name, _)| name.as_str())).join(", ");
    Ok(left.is_empty() || may_change(context, id, format!("it leaves the group {left}"))?)
}

/// Whether the caller may give a machine these names, this domain and this unit, each of which may be empty. No import takes
/// back a need for approval, so one could otherwise make the desk ask for every key.
pub(crate) fn may_name<S: State>(
    context: &mut ApplyContext<'_, S>,
    id: &MachineId,
    names: &[&str],
    (domain, unit): (&str, &str),
) -> Result<bool, StateError> {
    if !is_importer(context) || !control::is_on(context.state)? {
        return Ok(true);
    }
    let full = if domain.is_empty() { String::new() } else { format!("{}.{domain}", id.parts().0) };
    let names = names.iter().copied().chain([full.as_str()]).filter(|name| !name.is_empty());
    let targets = PatternTargets {
        machine_names: names.flat_map(patterns::forms).collect(),
        user_names: Vec::new(),
        units: patterns::units(unit),
    };
    new_needs(context, id, |demands| Ok(demands.matching(&targets)))?
        .map_or(Ok(true), |what| may_change(context, id, what))
}

/// Names the patterns that `find` gives, if a key of the machine is older than this import and needs no approval yet.
fn new_needs<S: State>(
    context: &ApplyContext<'_, S>,
    id: &MachineId,
    find: impl FnOnce(&Demands<'_>) -> Result<BTreeSet<String>, StateError>,
) -> Result<Option<String>, StateError> {
    let (rows, policy) = (&*context.state, lookup::policy(context.state)?);
    let demands = Demands::of(&policy);
    let found = if demands.is_empty() { BTreeSet::new() } else { find(&demands)? };
    if !found.is_empty()
        && let Some(machine) = lookup::machine(rows, id)?
    {
        let began = began_at(context)?;
        for known in keys_of(rows, &machine)?.iter().filter(|known| known.key.escrowed_at < began) {
            if !demands.apply_to(rows, &known.key, context.at)? {
                return Ok(Some(format!(
                    "its keys come to need an approval, by {}",
                    Vec::from_iter(found).join(", ")
                )));
            }
        }
    }
    Ok(None)
}

/// When this import began, but at most a day ago: an importer may use the id of an old one again.
fn began_at<S: State>(context: &ApplyContext<'_, S>) -> Result<Timestamp, StateError> {
    let began = imports::log(context)?.map_or(context.at, |log| log.began_at);
    Ok(began.max(Timestamp(context.at.0.saturating_sub(DAY_MS))))
}

/// Notes whether the `user` in an importer's row of `key` `stands`. While that user waits, a new key goes to nobody who has the
/// machine now, and needs the approval that it would need as theirs.
pub(crate) fn note_user_of_key<S: State>(
    context: &mut ApplyContext<'_, S>,
    (key, is_new): (&KeyRecord, bool),
    user: &UserName,
    stands: bool,
) -> Result<(), StateError> {
    if stands == is_new || !is_importer(context) {
        return Ok(());
    }
    let mut past = KeyPast::of(context.state, key.id)?;
    if is_new {
        let policy = lookup::policy(context.state)?;
        let demands = Demands::of(&policy);
        demands.keep(&mut past.patterns, demands.on_user(context.state, user)?);
    }
    if std::mem::replace(&mut past.user_waits_since, is_new.then_some(context.at)).is_some() || is_new {
        past.put(context.state, &key.id.row_key());
    }
    Ok(())
}

/// Whether the caller is an importer, and not a device with that role.
pub(crate) fn is_importer<S: State>(context: &ApplyContext<'_, S>) -> bool {
    context.by().role == Role::Importer && context.command.source.device().is_none()
}

/// Whether an import may turn the person `before` into `after`. That matters for each name that has a machine: the desk finds its
/// user by the links, and a new link can end the guess that a name is the same in two domains.
pub(crate) fn may_link<S: State>(
    context: &mut ApplyContext<'_, S>,
    before: Option<&Person>,
    after: &Person,
) -> Result<bool, StateError> {
    if !control::is_on(context.state)? {
        return Ok(true);
    }
    let (policy, mut is_guarded) = (lookup::policy(context.state)?, false);
    let (domains, demands) = (&policy.domains, Demands::of(&policy));
    for own in after.names.iter().filter(|_| demands.names_people()) {
        is_guarded |= !demands.on_user(context.state, &own.name)?.is_empty();
    }
    let names = before.into_iter().chain([after]).flat_map(|person| &person.names);
    let linked = Vec::from_iter(after.names.iter().map(|own| own.name.to_string())).join(", ");
    let mut rows = Vec::new();
    for name in BTreeSet::from_iter(names.flat_map(|own| domains.names_of(&own.name))) {
        // A link to a guarded name makes the keys of all its machines need an approval.
        let adds_need = is_guarded && demands.on_user(context.state, &name)?.is_empty();
        let most = if adds_need { USER_CHANGES_PER_DAY as usize + 1 } else { 1 };
        rows.extend(context.state.rows::<UserMachine>(&UserMachine::prefix(&name), None, most)?);
    }
    // All of them are counted, or all are listed.
    let change = UserChange {
        other: [format!("only these names are linked: {linked}")].into(),
        ..UserChange::default()
    };
    let leaves = rows.iter().map(|row| Leave::ask(context, &row.machine, &change, rows.len() as u64));
    let leaves = leaves.collect::<Result<Vec<_>, _>>()?;
    let may = leaves.iter().all(Option::is_some);
    leaves.into_iter().flatten().try_for_each(|leave| leave.use_up(context))?;
    Ok(may)
}

/// With the control on, an undo that would not get through needs a second person before it withdraws the first key.
pub(crate) fn guard_undo<S: State>(
    context: &mut ApplyContext<'_, S>,
    log: &ImportLog,
) -> Result<(), ApplyError> {
    let fits = match log.undone_at {
        None => {
            log.keys <= room(context, &tally_of(context, false))?
                && log.machines <= room(context, &tally_of(context, true))?
        }
        Some(_) => log.keys.max(log.machines) <= USER_CHANGES_PER_DAY,
    };
    if fits || !control::is_on(context.state)? {
        return Ok(());
    }
    let wish = Wish::of(context, Deed::UndoImport { import: log.id }, None)?;
    if wish.granted(context)? { Ok(()) } else { Err(wish.ask(context)?.into()) }
}

/// Audits the changes of this command, in one record unless its line would be too long for an export.
pub(crate) fn audit<S: State>(context: &mut ApplyContext<'_, S>) {
    let mut rest = std::mem::take(&mut context.imported.changed);
    while !rest.is_empty() {
        let mut bytes = 0;
        let fitting = rest.iter().take_while(|own| {
            bytes += serde_json::to_vec(own).map_or(0, |json| json.len());
            bytes <= crate::audit::line::LINE_MAX_BYTES / 2
        });
        let count = fitting.count().max(1);
        let machines = rest.drain(..count).collect();
        context.audit(Grown::Added(AddedEvent::UsersImported { import: context.import, machines }));
    }
}

/// The keys that an earlier owner in `access` takes from the present users, who got them `before`.
fn newly_closed<S: State>(
    context: &ApplyContext<'_, S>,
    access: &MachineAccess,
    before: &MachineAccess,
) -> Result<Vec<KeyRecord>, StateError> {
    let changes = access.changes_of_owner();
    if changes == before.changes_of_owner() {
        return Ok(Vec::new());
    }
    let mut trial = access.clone();
    trial.close_keys_at(context.state, &changes)?;
    let is_closed_in = |access: &MachineAccess, id: KeyId| {
        let mut own = access.closed_keys.iter().filter(|closed| closed.key_id == id);
        own.any(|closed| access.current().any(|user| closed.at <= user.held_since()))
    };
    let ids = trial.closed_keys.iter().map(|closed| closed.key_id);
    let ids = ids.filter(|id| is_closed_in(&trial, *id) && !is_closed_in(before, *id));
    ids.filter_map(|id| lookup::key(context.state, id).transpose()).collect()
}

fn users_of(rights: &Rights) -> BTreeSet<UserName> {
    rights.current().map(|own| own.user.clone()).collect()
}

fn deed_of<S: State>(context: &ApplyContext<'_, S>) -> Deed {
    match context.command.action.released() {
        Some(Action::Filing(Filing::Correct(Correction::UndoImport { import, .. }), _)) => {
            Deed::UndoImport { import: *import }
        }
        _ => Deed::ImportUsers,
    }
}

/// The key of the row that counts the caller's changes of users, or their other changes.
fn tally_of<S: State>(context: &ApplyContext<'_, S>, is_of_users: bool) -> Vec<u8> {
    [context.by().person().as_bytes(), if is_of_users { b"" } else { b"\0" }].concat()
}

/// How many more changes the row `tally` takes today.
fn room<S: State>(context: &ApplyContext<'_, S>, tally: &[u8]) -> Result<u64, StateError> {
    let changes = UserChanges::read(context.state, tally)?.unwrap_or_default();
    Ok(USER_CHANGES_PER_DAY.saturating_sub(changes.slots.within(DAY_MS, context.at)))
}
