//! The types of reports, with the findings of releases after 0.2.0.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::{Deref, DerefMut};
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use super::census;
use crate::compliance::latest::AgentRecord;
use crate::compliance::{self, ReasonKind, Status};
use crate::keys::{KeyRecord, KeyState};
use crate::machines::MachineRecord;
use crate::machines::inventory::Description;
use crate::machines::reported::MachineState;
use crate::reports;
use crate::state::growth::AddedRow as _;
use crate::state::{Rows, StateError};
use crate::values::ids::{Invalid, KeyId, Timestamp, UserName, VolumeId};
use crate::values::named::named;
use crate::values::typed::letters;

/// A kind of finding.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "&str")]
pub enum FindingKind {
    /// One of 0.2.0.
    Released(compliance::FindingKind),
    /// The machine was recovered soon after its agent had changed it, or twice in a week.
    UnusualRecovery,
    /// A device was refused under the machine's name, so its keys may not be in escrow.
    DeviceRefused,
}

impl FindingKind {
    /// An unusual recovery leads: it may be the first of many.
    const ADDED: [Self; 2] = [Self::UnusualRecovery, Self::DeviceRefused];

    /// Every kind, the most urgent first.
    pub fn by_urgency() -> impl Iterator<Item = Self> {
        Self::ADDED.into_iter().chain(census::BY_URGENCY.map(Self::Released))
    }

    /// Its name.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Released(kind) => kind.as_str(),
            Self::UnusualRecovery => "unusual-recovery",
            Self::DeviceRefused => "device-refused",
        }
    }

    /// The kind, unless it is an added one.
    pub fn released(self) -> Option<compliance::FindingKind> {
        match self {
            Self::Released(kind) => Some(kind),
            Self::UnusualRecovery | Self::DeviceRefused => None,
        }
    }
}

impl FromStr for FindingKind {
    type Err = Invalid;
    fn from_str(text: &str) -> Result<Self, Invalid> {
        if let Some(added) = Self::ADDED.into_iter().find(|added| letters(text) == letters(added.as_str())) {
            return Ok(added);
        }
        let added = Self::ADDED.map(Self::as_str).join(", ");
        let with_added = |error: Invalid| Invalid::new(error.field, format!("{}, {added}", error.expected));
        text.parse().map(Self::Released).map_err(with_added)
    }
}

impl TryFrom<String> for FindingKind {
    type Error = Invalid;
    fn try_from(text: String) -> Result<Self, Invalid> {
        text.parse()
    }
}

impl From<FindingKind> for &str {
    fn from(kind: FindingKind) -> Self {
        kind.as_str()
    }
}

impl From<compliance::FindingKind> for FindingKind {
    fn from(kind: compliance::FindingKind) -> Self {
        Self::Released(kind)
    }
}

impl fmt::Display for FindingKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// A finding.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Finding {
    /// The kind.
    pub kind: FindingKind,
    /// The volume, if it concerns one.
    pub volume: Option<VolumeId>,
    /// The key, if it concerns one.
    pub key_id: Option<KeyId>,
    /// The beginning, if it is known.
    pub since: Option<Timestamp>,
}

/// A fact about a machine that is independent of its compliance. Lists can be filtered by it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Condition {
    /// It is reported lost or stolen.
    Lost,
    /// It is retired, and so excluded from the compliance totals.
    Retired,
    /// It is in service, and must still rotate a key.
    RotationDue,
}

named!(Condition, "condition":
    Lost = "lost",
    Retired = "retired",
    RotationDue = "rotation-due",
);

impl Condition {
    /// Whether the machine of `bundle` is in this condition now.
    pub(super) fn holds_for(self, bundle: &Bundle) -> bool {
        let life = bundle.access.as_ref().map(|access| &access.life);
        let is_retired = life.is_some_and(|life| life.retirement().is_some());
        match self {
            Self::Lost => life.is_some_and(|life| life.loss.is_some()),
            Self::Retired => is_retired,
            Self::RotationDue => !is_retired && bundle.machine.rotation_owed_since.is_some(),
        }
    }
}

/// Everything known of one machine.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Bundle {
    /// The released rows.
    pub released: reports::Bundle,
    /// What is known of its agent and its recoveries.
    pub agent: Option<AgentRecord>,
}

impl Bundle {
    /// Reads the rows of `machine`.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails.
    pub fn read<S: Rows>(rows: &S, machine: MachineRecord) -> Result<Self, StateError> {
        let agent = AgentRecord::read(rows, &machine.id.row_key())?;
        Ok(Self { released: reports::Bundle::read(rows, machine)?, agent })
    }
}

impl From<reports::Bundle> for Bundle {
    fn from(released: reports::Bundle) -> Self {
        Self { released, agent: None }
    }
}

impl Deref for Bundle {
    type Target = reports::Bundle;

    fn deref(&self) -> &reports::Bundle {
        &self.released
    }
}

impl DerefMut for Bundle {
    fn deref_mut(&mut self) -> &mut reports::Bundle {
        &mut self.released
    }
}

/// One machine in the list of all.
#[derive(Debug, Clone)]
pub struct MachineLine {
    /// The line with the released findings.
    pub released: census::MachineLine,
    /// The kinds of all its findings, the most urgent first.
    pub kinds: Vec<FindingKind>,
    /// Every name by which its users are found.
    pub user_names: Vec<UserName>,
    /// Its model; may be empty.
    pub model: String,
    /// What its agent says of the error in its newest report.
    pub error: Option<String>,
    /// It was lost or stolen by that time, and has not been found.
    pub is_lost: bool,
    /// It was retired at that time.
    pub is_retired: bool,
    /// The device that sent its last report has been revoked. A bundle does not show this, so the reader of the rows sets it.
    pub is_revoked: bool,
}

impl Deref for MachineLine {
    type Target = census::MachineLine;

    fn deref(&self) -> &census::MachineLine {
        &self.released
    }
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

/// The numbers of some machines at one time. What no machine has is missing.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Figures {
    /// The machines with each status.
    pub statuses: BTreeMap<Status, u64>,
    /// The machines with each finding.
    pub findings: BTreeMap<FindingKind, u64>,
    /// The machines that do not comply for each reason of [`UNPROTECTED`](census::UNPROTECTED).
    pub unprotected: BTreeMap<ReasonKind, u64>,
}
