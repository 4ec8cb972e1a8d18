//! How far each receiver of notifications has come in the audit trail.
//!
//! The addresses and secrets of receivers are settings of the nodes. The state has only a name and a position, so that
//! a new leader continues where the last one stopped.

pub(crate) mod commands;
mod events;

use serde::{Deserialize, Serialize};
use strongroom_values::ids::{Invalid, Timestamp};

pub use self::events::NotifyEvent;
use crate::state::rows::row;
use crate::state::{Rows, RowsExt as _, StateError};

/// Most receivers of a cluster.
pub const RECEIVERS_MAX: usize = 64;
/// Longest name of a receiver, in bytes.
pub const RECEIVER_NAME_MAX_BYTES: usize = 32;
/// Longest stored reason for giving a message up, in characters.
pub const WHY_MAX_CHARS: usize = 300;

/// A change to the position of a receiver.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum NotifyAction {
    /// Begin after the newest record, unless the receiver has a position. So a new receiver gets no history.
    Register(String),
    /// Move the position forward. It never moves back.
    Advance {
        /// The receiver.
        receiver: String,
        /// Every record up to this one was delivered, not wanted, or given up.
        to: u64,
        /// What was given up since the last position.
        given_up: Option<GivenUp>,
    },
    /// Delete the position. A receiver that some node still has is registered again.
    Forget(String),
}

/// Messages that a receiver will never get.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GivenUp {
    /// How many.
    pub count: u64,
    /// The last of them, and the reason.
    pub why: String,
}

/// The position of a receiver.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReceiverRecord {
    /// Its name in the settings.
    pub name: String,
    /// The last audit record that it is done with.
    pub position: u64,
    /// When a message was last given up, and all that were since it was registered.
    pub given_up: Option<(Timestamp, GivenUp)>,
}

impl ReceiverRecord {
    /// The receiver of this name, if it is registered.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails; the same holds below.
    pub fn read(rows: &dyn Rows, name: &str) -> Result<Option<Self>, StateError> {
        rows.row(name.as_bytes())
    }

    /// All receivers, by name.
    pub fn all(rows: &dyn Rows) -> Result<Vec<Self>, StateError> {
        rows.rows(&[], None, RECEIVERS_MAX)
    }
}

/// Checks the name of a receiver. It must also work as a part of the name of an environment variable.
///
/// # Errors
/// [`Invalid`] for the field `receiver`.
pub fn check_receiver_name(name: &str) -> Result<(), Invalid> {
    let is_allowed = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || b"-_".contains(&byte);
    if (1..=RECEIVER_NAME_MAX_BYTES).contains(&name.len()) && name.bytes().all(is_allowed) {
        return Ok(());
    }
    let expected = format!(
        "1 to {RECEIVER_NAME_MAX_BYTES} characters: only the lower-case letters a to z, digits, hyphens \
             and underscores, as in siem-1"
    );
    Err(Invalid::new("receiver", expected))
}

row!(ReceiverRecord, Receiver, |receiver| receiver.name.as_bytes().to_vec());
