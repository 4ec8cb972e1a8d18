//! TODO

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::listings::{DEVICES_OF_KEY_MAX, Stated};
use super::usage::WaitingTime;
use crate::keys::KeyRecord;
use crate::state::growth::AddedRow;
use crate::state::{Rows, StateError, Table};
use crate::values::ids::{KeyId, MachineId, Role, Timestamp};

/// Most patterns that stay with one key, machine or name. One is enough for the need, so further ones are dropped.
pub(crate) const KEPT_PATTERNS_MAX: usize = 16;
/// Most former machines that are remembered of a key. The first ones stay, so that no series of moves hides them.
pub(crate) const FORMER_MACHINES_MAX: usize = 32;

/// The added fields of a key that has moved, was taken out of use, or came before its user.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct KeyPast {
    /// The machines that it has left.
    pub machines: Vec<MachineId>,
    /// The patterns that named its machine then.
    pub patterns: Vec<String>,
    /// Its machine was lost then.
    pub was_lost: bool,
    /// When an import brought it for a user who had to wait for a second person. Those who had the machine then do not get it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user_waits_since: Option<Timestamp>,
    /// How it came to its machine, if its own row had only a source's id.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub joined: Option<Joined>,
    /// An import has shown that it is of another computer than the machine of that name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub namesake: Option<Namesake>,
    /// Entra's devices that imports have given it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub devices: Vec<Stated<Uuid>>,
}

/// The computer of a key that is stored under the name of another.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Namesake {
    /// Its id.
    pub source: MachineId,
    /// The users of the other who were named from then on do not get the key; 0 for all of them.
    pub since: Timestamp,
}

/// The move of a key from its source's id to the machine with that id.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Joined {
    /// The id.
    pub source: MachineId,
    /// When the key moved.
    pub at: Timestamp,
    /// A correction has taken it to a machine without that id, so it no longer follows the id.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_left: bool,
}

impl AddedRow for KeyPast {
    const TABLE: u8 = Table::Key as u8;
}

impl KeyPast {
    /// The past of a key, which may be empty.
    pub fn of<R: Rows>(rows: &R, key: KeyId) -> Result<Self, StateError> {
        Ok(Self::read(rows, &key.row_key())?.unwrap_or_default())
    }

    /// Whether an import has brought `key`, whose past this is, to its machine in that `time`.
    pub(crate) fn is_imported_in(&self, key: &KeyRecord, time: WaitingTime) -> bool {
        let at = self.joined.as_ref().map_or(key.escrowed_at, |joined| joined.at);
        key.escrowed_by.role == Role::Importer && (time.since..=time.until).contains(&at)
    }

    /// Adds what another history knows. Its policy may be lost too, so a pattern stays although this policy lacks it.
    pub(crate) fn join(&mut self, other: &Self) {
        fn add<T: Clone + PartialEq>(own: &mut Vec<T>, other: &[T], max: usize) {
            for item in other {
                if own.len() < max && !own.contains(item) {
                    own.push(item.clone());
                }
            }
        }
        add(&mut self.machines, &other.machines, FORMER_MACHINES_MAX);
        add(&mut self.patterns, &other.patterns, KEPT_PATTERNS_MAX);
        add(&mut self.devices, &other.devices, DEVICES_OF_KEY_MAX);
        self.was_lost |= other.was_lost;
        self.user_waits_since = self.user_waits_since.max(other.user_waits_since);
        self.namesake = self.namesake.iter().chain(&other.namesake).min_by_key(|own| own.since).cloned();
    }
}
