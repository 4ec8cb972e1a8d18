//! An audit record.

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use strongroom_trail::ChainHead;
use strongroom_values::ids::{Identity, LogPosition, Role, Timestamp};

use super::decisions::Subject;
use super::line::{Details, parts_of};
use super::{EventKind, Facts};
use crate::callers::denial::Denial;
use crate::callers::source::RecordedSource;
use crate::state::rows::number_key;
use crate::state::{Row, Table, Unscoped};

/// The audit events of one topic: an enum whose variants have named fields, and are stored by their
/// [names](strongroom_rows::record::NAMED).
///
/// The line of a record is made from the names of its event and its fields. So from 0.5.0 on those never change, and a new
/// field is left out of the line while it has its default. No two topics have an event of the same name.
pub trait Event: Serialize + DeserializeOwned + Clone + Send + Sync + 'static {
    /// What it says about machines, keys, users and its outcome.
    fn facts(&self) -> Facts<'_>;

    /// Its kind.
    fn kind(&self) -> EventKind {
        self.facts().kind
    }

    /// What it has decided about, if a caller with this role has caused it.
    fn decides(&self, _: Role) -> Vec<Subject<'_>> {
        Vec::new()
    }

    /// Its name and its details, as in a line.
    fn parts(&self) -> (String, Details) {
        parts_of(self)
    }
}

/// One link of the audit chain.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record<E> {
    /// Counts from 1 without gaps.
    pub sequence: u64,
    /// Hash of the record before (zeros for the first).
    #[serde(with = "serde_bytes")]
    pub previous: [u8; 32],
    /// The time, by the stamp of the command.
    pub at: Timestamp,
    /// The caller.
    pub by: Identity,
    /// The node and the network address that the request came from.
    pub source: RecordedSource,
    /// The log entry that holds the command.
    pub position: LogPosition,
    /// What happened.
    pub event: E,
    /// The rule that denied a reveal. The chain does not cover it, so it only restates what the event says.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub denial: Option<Denial>,
    /// The line of a record that the upgrade has copied. It is what is exported and what the chain covers. The other
    /// fields then only say what it means today, for filters and reports.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub copied: Option<String>,
}

impl<E: Event> Record<E> {
    /// The head of the chain once this record is appended.
    pub fn head(&self) -> ChainHead {
        ChainHead { sequence: self.sequence, hash: self.hash() }
    }
}

impl<E: Event> Row for Record<E> {
    const TABLE: Table = Table::Audit;

    fn key(&self) -> Vec<u8> {
        number_key(self.sequence)
    }
}

impl<E: Event> Unscoped for Record<E> {}
