//! A census of the fleet: the figures of all machines, and a short line about each.

use std::collections::BTreeMap;

use strongroom_values::ids::{MachineId, Timestamp, UserName};
use strongroom_values::inventory::Description;
use strongroom_values::key_state::KeyState;
use strongroom_values::named;
use strongroom_values::tally::DAY_MS;
use strongroom_values::words::{FindingKind, ReasonKind, Status};

use super::judged::JudgedMachine;
use super::kept::mark::Mark;
use super::{Bundle, MachineFilter, MachineQuery, ReportKind};
use crate::compliance::{Finding, ReportRules, Verdict};
use crate::computers::reported::MachineState;
use crate::keys::KeyRecord;

/// How many weeks the trend of the fleet goes back.
pub const TREND_WEEKS: u64 = 12;
/// The findings, the most urgent first. An unusual recovery leads, because it may be the first of many. Silence is the last.
pub const BY_URGENCY: [FindingKind; FindingKind::ALL.len()] = [
    FindingKind::UnusualRecovery,
    FindingKind::DeviceRefused,
    FindingKind::RecoveryKeyMissing,
    FindingKind::RecoveryKeyDoesNotOpen,
    FindingKind::RecoveryKeyMismatch,
    FindingKind::RecoveryAtNextStart,
    FindingKind::TpmDoesNotOpen,
    FindingKind::KeyDisputed,
    FindingKind::KeyNotProved,
    FindingKind::MachineCloned,
    FindingKind::KeyShared,
    FindingKind::OtherHardware,
    FindingKind::RotationOverdue,
    FindingKind::MachineSilent,
];
/// The reasons that leave data open to a thief. A machine that does not comply for one of them needs attention.
pub const UNPROTECTED: [ReasonKind; 2] = [ReasonKind::NotEncrypted, ReasonKind::ProtectionOff];

/// Counts machines at one time, and at the end of the same day of each week before. A node does not count like this: it
/// [keeps](super::kept) the same figures.
#[derive(Clone)]
pub struct Census {
    /// The rules that judge them.
    pub rules: ReportRules,
    /// The machines with each status. The oldest week comes first, and the time of the census last.
    pub course: Vec<(MachineQuery, BTreeMap<Status, u64>)>,
    /// The machines with each finding, at the time of the census.
    pub findings: BTreeMap<FindingKind, u64>,
    /// The machines that do not comply for each reason of [`UNPROTECTED`], at the time of the census.
    pub unprotected: BTreeMap<ReasonKind, u64>,
}

/// One machine in the list of all.
#[derive(Debug, Clone)]
pub struct MachineLine {
    /// The machine.
    pub machine: MachineId,
    /// The name that its users know; may be empty.
    pub name: String,
    /// Its status, with the reasons.
    pub verdict: Verdict,
    /// Its findings.
    pub findings: Vec<Finding>,
    /// Its users, the one seen last at the end.
    pub users: Vec<UserName>,
    /// Its last report.
    pub reported_at: Option<Timestamp>,
    /// It reported this state only after the time in question.
    pub told_later: bool,
    /// The kinds of all its findings, the most urgent first.
    pub kinds: Vec<FindingKind>,
    /// Every name by which its users are found.
    pub user_names: Vec<UserName>,
    /// Its model; may be empty.
    pub model: String,
    /// What its agent says of the error in its newest report.
    pub error: Option<String>,
    /// It was lost or stolen at that time.
    pub is_lost: bool,
    /// It was retired at that time.
    pub is_retired: bool,
    /// The device that sent its last report was revoked by that time.
    pub is_revoked: bool,
}

/// One machine in detail.
pub struct MachinePortrait {
    /// Its line.
    pub line: MachineLine,
    /// What it and imports say about it.
    pub description: Description,
    /// Its volumes, if it had reported them.
    pub state: Option<MachineState>,
    /// The keys in escrow at that time, each with its state then.
    pub keys: Vec<(KeyRecord, KeyState)>,
}

/// An order of the list.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LineOrder {
    /// Findings about keys first, then by status.
    Urgency,
    /// By id, without regard to case.
    Name,
    /// The longest without a report first.
    OldestReport,
    /// The latest report first.
    NewestReport,
}

named!(LineOrder, "sort":
    Urgency = "urgency",
    Name = "name",
    OldestReport = "oldest-report",
    NewestReport = "newest-report",
);

impl MachineQuery {
    /// Asks about all machines: as they were at the time `past`, or else as they are `now`.
    pub fn of_all(past: Option<Timestamp>, now: Timestamp) -> Self {
        let (kind, filter) = (ReportKind::EnterpriseDetails, MachineFilter::default());
        Self {
            kind,
            at: past.unwrap_or(now),
            as_of: past.is_some(),
            filter,
            stale_days: None,
            names_users: true,
        }
    }

    /// The end of the same day of an earlier week.
    pub fn weeks_before(&self, weeks: u64) -> Timestamp {
        Timestamp((self.at.0 / DAY_MS).saturating_sub(weeks * 7) * DAY_MS + (DAY_MS - 1))
    }
}

impl Census {
    /// An empty census.
    pub fn new(query: &MachineQuery, rules: ReportRules) -> Self {
        let before = (1..=TREND_WEEKS)
            .rev()
            .map(|weeks| MachineQuery::of_all(Some(query.weeks_before(weeks)), query.at));
        let course = before.chain([query.clone()]).map(|week| (week, BTreeMap::new())).collect();
        Self { rules, course, findings: BTreeMap::new(), unprotected: BTreeMap::new() }
    }

    /// Counts a machine, whose bundle has the changes of all those weeks. Returns its line, unless it was unknown or retired at
    /// the time of the census.
    pub fn add(&mut self, bundle: &Bundle) -> Option<MachineLine> {
        let mut last = None;
        for (query, counts) in &mut self.course {
            last = JudgedMachine::new(bundle, query, &self.rules).filter(JudgedMachine::is_counted);
            if let Some(judged) = &last {
                *counts.entry(judged.verdict.status).or_default() += 1;
            }
        }
        let line = MachineLine::of(last?);
        for kind in BY_URGENCY.into_iter().filter(|kind| line.has(*kind)) {
            *self.findings.entry(kind).or_default() += 1;
        }
        for kind in UNPROTECTED.into_iter().filter(|kind| line.fails_for(*kind)) {
            *self.unprotected.entry(kind).or_default() += 1;
        }
        Some(line)
    }
}

impl MachinePortrait {
    /// `None` if the machine was unknown at that time.
    pub fn of(bundle: &Bundle, query: &MachineQuery, rules: &ReportRules) -> Option<Self> {
        let judged = JudgedMachine::new(bundle, query, rules)?;
        Some(Self {
            description: judged.description.clone().unwrap_or_default(),
            state: judged.state().cloned(),
            keys: bundle
                .keys
                .iter()
                .filter_map(|known| Some((known.key.clone(), query.key_state(known)?)))
                .collect(),
            line: MachineLine::of(judged),
        })
    }
}

impl MachineLine {
    /// `None` if the machine was unknown or retired at that time.
    pub fn judge(bundle: &Bundle, query: &MachineQuery, rules: &ReportRules) -> Option<Self> {
        JudgedMachine::new(bundle, query, rules).filter(JudgedMachine::is_counted).map(Self::of)
    }

    /// As [`judge`](Self::judge), but a retired machine has a line too.
    pub fn judge_any(bundle: &Bundle, query: &MachineQuery, rules: &ReportRules) -> Option<Self> {
        JudgedMachine::new(bundle, query, rules).map(Self::of)
    }

    fn of(judged: JudgedMachine<'_>) -> Self {
        let kinds = BY_URGENCY.into_iter().filter(|kind| judged.kinds().any(|own| own == *kind)).collect();
        let error = judged.error_text().map(str::trim).filter(|text| !text.is_empty()).map(str::to_owned);
        let (is_lost, users) = (judged.bundle.is_lost_at(judged.query.past()), judged.users());
        let is_revoked = judged.verdict.reasons.iter().any(|reason| reason.kind == ReasonKind::DeviceRevoked);
        let is_retired = !judged.is_counted();
        let Description { name, model, .. } = judged.description.unwrap_or_default();
        Self {
            machine: judged.bundle.machine.id.clone(),
            name,
            verdict: judged.verdict,
            findings: judged.findings,
            users: users.shown.clone(),
            reported_at: judged.state_at.reported_at,
            told_later: judged.state_at.told_later,
            kinds,
            user_names: users.into_names(),
            model,
            error,
            is_lost,
            is_retired,
            is_revoked,
        }
    }

    /// Whether it has a finding of this kind.
    pub fn has(&self, kind: FindingKind) -> bool {
        self.findings.iter().any(|finding| finding.kind == kind)
    }

    /// Whether it does not comply, and has a reason of this kind.
    pub fn fails_for(&self, kind: ReasonKind) -> bool {
        self.verdict.status == Status::NonCompliant && self.verdict.reasons.iter().any(|own| own.kind == kind)
    }

    /// Whether it has the status, reason, finding, name and user of `filter`.
    pub fn matches(&self, filter: &MachineFilter) -> bool {
        let MachineFilter { findings, machine, .. } = filter;
        filter.admits_verdict(&self.verdict)
            && filter.admits_users(&self.user_names)
            && (findings.is_empty() || findings.iter().any(|kind| self.has(*kind)))
            && machine
                .as_ref()
                .is_none_or(|pattern| pattern.matches(self.machine.as_str()) || pattern.matches(&self.name))
    }

    /// Bytes that sort in `order`. No two machines have the same.
    pub fn sort_key(&self, order: LineOrder) -> Vec<u8> {
        let mark = (!self.is_retired).then(|| Mark::of(&self.verdict, self.kinds.iter().copied()));
        let rank = order.rank(mark.unwrap_or_default(), self.reported_at.unwrap_or_default());
        [rank.to_be_bytes().to_vec(), name_key(self.machine.as_str())].concat()
    }
}

impl LineOrder {
    /// Machines of one rank are in the order of their [`name_key`]s.
    pub(super) fn rank(self, mark: Mark, reported_at: Timestamp) -> u64 {
        match self {
            Self::Urgency => mark.urgency(),
            Self::Name => 0,
            Self::OldestReport => reported_at.0,
            Self::NewestReport => !reported_at.0,
        }
    }
}

/// Bytes that sort ids without regard to case.
pub(super) fn name_key(id: &str) -> Vec<u8> {
    [id.to_lowercase().as_bytes(), b"\0", id.as_bytes()].concat()
}
