//! The status of a machine, the kinds of its findings and reasons, the stage of its migration and its conditions, as the bits
//! of one number.

use serde::{Deserialize, Serialize};
use strongroom_values::words::{FindingKind, ReasonKind, Status};

use crate::compliance::Verdict;
use crate::reports::census::BY_URGENCY;
use crate::reports::{Condition, MachineFilter, MigrationStage};

const FIRST_STATUS: usize = BY_URGENCY.len();
/// So many of the first findings are equally urgent.
const MOST_URGENT: u32 = 3;
const FIRST_REASON: usize = FIRST_STATUS + Status::ALL.len();
/// The first of the bits for the stage of a migration. No past day has one.
const FIRST_STAGE: u64 = 1 << (FIRST_REASON + ReasonKind::ALL.len());
/// The first of the bits for conditions. They are known only for the present, and are the only bits of a retired machine.
const FIRST_CONDITION: u64 = FIRST_STAGE << MigrationStage::ALL.len();
/// Its agent may have to wait for its OU.
const MAY_WAIT: u64 = FIRST_CONDITION << Condition::ALL.len();
const ANY_STATUS: u64 = ((1 << Status::ALL.len()) - 1) << FIRST_STATUS;
const _: () = assert!(FIRST_CONDITION.leading_zeros() as usize > Condition::ALL.len());

/// The lowest bits are the findings, the most urgent first. The default is the mark of a machine that does not count.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Mark(pub u64);

impl Mark {
    pub fn of(verdict: &Verdict, findings: impl Iterator<Item = FindingKind>) -> Self {
        let reasons = verdict.reasons.iter().map(|reason| reason_bit(reason.kind));
        Self(any(findings.map(finding_bit).chain(reasons)) | status_bit(verdict.status))
    }

    /// This mark with the stage of the machine's migration, if it has imported keys.
    pub fn with_stage(self, stage: Option<MigrationStage>) -> Self {
        Self(self.0 | stage.map_or(0, stage_bit))
    }

    pub fn has_stage(self, stage: MigrationStage) -> bool {
        self.0 & stage_bit(stage) != 0
    }

    pub fn with_conditions(self, conditions: impl Iterator<Item = Condition>) -> Self {
        Self(self.0 | any(conditions.map(condition_bit)))
    }

    pub fn has_condition(self, condition: Condition) -> bool {
        self.0 & condition_bit(condition) != 0
    }

    pub fn with_wait(self, may_wait: bool) -> Self {
        Self(self.0 | if may_wait { MAY_WAIT } else { 0 })
    }

    pub fn may_wait(self) -> bool {
        self.0 & MAY_WAIT != 0
    }

    /// A mark with the bits of all these.
    pub fn union(marks: &[Self]) -> Self {
        Self(any(marks.iter().map(|mark| mark.0)))
    }

    pub fn status(self) -> Option<Status> {
        Status::ALL.into_iter().find(|status| self.is(*status))
    }

    pub fn has(self, kind: FindingKind) -> bool {
        self.0 & finding_bit(kind) != 0
    }

    /// Whether the machine does not comply, and has a reason of this kind.
    pub fn fails_for(self, kind: ReasonKind) -> bool {
        self.is(Status::NonCompliant) && self.0 & reason_bit(kind) != 0
    }

    /// The smaller, the more urgent: by the worst finding, and then by status. Silence, the last finding, does not count: a
    /// machine in a drawer is less urgent than one that is not encrypted.
    pub fn urgency(self) -> u64 {
        let finding =
            self.0.trailing_zeros().clamp(MOST_URGENT - 1, FIRST_STATUS as u32 - 1) - (MOST_URGENT - 1);
        let status = match () {
            () if self.is(Status::Compliant) => 3,
            () if self.is(Status::NonCompliant) => 0,
            () if self.is(Status::Unknown) => 1,
            () => 2,
        };
        u64::from(finding << 2 | status)
    }

    fn is(self, status: Status) -> bool {
        self.0 & status_bit(status) != 0
    }
}

/// The conditions of a filter on the status, the findings and the reasons. A mark must have at least one bit of each.
#[derive(Debug, Clone, Copy)]
pub(super) struct MarkFilter([u64; 3]);

impl MarkFilter {
    pub fn of(filter: &MachineFilter) -> Self {
        Self::or_any(filter, ANY_STATUS)
    }

    /// As [`MarkFilter::of`], but retired machines pass if nothing is asked of the marks.
    pub fn with_retired(filter: &MachineFilter) -> Self {
        Self::or_any(filter, ANY_STATUS | condition_bit(Condition::Retired))
    }

    /// `default` has the bits that pass an empty condition.
    fn or_any(filter: &MachineFilter, default: u64) -> Self {
        let conditions = [
            any(filter.statuses.iter().copied().map(status_bit)),
            any(filter.findings.iter().copied().map(finding_bit)),
            any(filter.reasons.iter().copied().map(reason_bit)),
        ];
        Self(conditions.map(|bits| if bits == 0 { default } else { bits }))
    }

    pub fn admits(self, mark: Mark) -> bool {
        self.0.iter().all(|bits| mark.0 & bits != 0)
    }
}

fn any(bits: impl Iterator<Item = u64>) -> u64 {
    bits.fold(0, |all, bit| all | bit)
}

fn finding_bit(kind: FindingKind) -> u64 {
    1 << BY_URGENCY.iter().take_while(|other| **other != kind).count()
}

fn stage_bit(stage: MigrationStage) -> u64 {
    FIRST_STAGE << stage as usize
}

fn condition_bit(condition: Condition) -> u64 {
    FIRST_CONDITION << condition as usize
}

fn status_bit(status: Status) -> u64 {
    1 << (FIRST_STATUS + status as usize)
}

fn reason_bit(kind: ReasonKind) -> u64 {
    1 << (FIRST_REASON + kind as usize)
}
