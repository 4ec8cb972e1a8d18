//! The offline recipients: the public keys that the keyring is sealed to beside those of the members.

pub(crate) mod commands;

use serde::{Deserialize, Serialize};
use strongroom_values::ids::{Identity, Timestamp};
use strongroom_values::tally::{DAY_MS, REQUEST_DAYS};

use super::ClusterRecord;
use crate::approvals::{Request, RequestedAction};
use crate::state::rows::{ONLY_ROW, row};
use crate::state::{Rows, RowsExt as _, StateError};

/// Most offline recipients, counting those that wait for a second officer.
pub const OFFLINE_RECIPIENTS_MAX: usize = 8;
/// Longest offline recipient, in bytes. One for shares contains the recipient of each share.
pub const OFFLINE_RECIPIENT_MAX_BYTES: usize = 4_096;

/// A change of the offline recipients.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum RecipientChange {
    /// Ask for this recipient, or agree to the request of another officer.
    Add(String),
    /// Remove these recipients, or the requests for them.
    Remove(Vec<String>),
}

/// The offline recipients: one row, from their first change on.
///
/// Invariants: at least one is in use; none occurs twice; all are in lower case.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OfflineRecipients(pub Vec<OfflineRecipient>);

/// An offline recipient, or the request for one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OfflineRecipient {
    /// `age1…`.
    pub recipient: String,
    /// When it was added; until then, when it was asked for.
    pub since: Timestamp,
    /// The first officer; `None` for the recipient of `init`.
    pub asked_by: Option<Identity>,
    /// The second officer.
    pub agreed_by: Option<Identity>,
}

impl OfflineRecipients {
    /// The recipients in use, and the requests that are open at the time `at`.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails.
    pub fn read(rows: &dyn Rows, at: Timestamp) -> Result<Self, StateError> {
        if let Some(Self(stored)) = rows.row(ONLY_ROW)? {
            let mut all = Vec::new();
            for one in stored {
                if one.waits_until().map_or(Ok(true), |until| {
                    Ok::<_, StateError>(at < until && one.is_requested(rows, at)?)
                })? {
                    all.push(one);
                }
            }
            return Ok(Self(all));
        }
        let first = rows.row::<ClusterRecord>(ONLY_ROW)?.map(|cluster| OfflineRecipient {
            recipient: cluster.offline_recipient.to_ascii_lowercase(),
            since: cluster.created_at,
            asked_by: None,
            agreed_by: None,
        });
        Ok(Self(first.into_iter().collect()))
    }

    /// The recipients that every new keyring is sealed to.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails.
    pub fn in_use(rows: &dyn Rows) -> Result<Vec<String>, StateError> {
        // Every request has expired at the end of time.
        Ok(Self::read(rows, Timestamp(u64::MAX))?.0.into_iter().map(|one| one.recipient).collect())
    }
}

impl OfflineRecipient {
    /// Whether the request of the officer who has asked for it is still open.
    fn is_requested(&self, rows: &dyn Rows, at: Timestamp) -> Result<bool, StateError> {
        let open = Request::open_for(
            rows,
            &RequestedAction::AddRecipient { recipient: self.recipient.clone() },
            at,
        )?;
        Ok(open
            .iter()
            .any(|request| Some(request.asked_by.person()) == self.asked_by.as_ref().map(Identity::person)))
    }

    /// The end of its wait for a second officer; `None` if it is in use.
    pub fn waits_until(&self) -> Option<Timestamp> {
        let until = Timestamp(self.since.0.saturating_add(REQUEST_DAYS * DAY_MS));
        (self.asked_by.is_some() && self.agreed_by.is_none()).then_some(until)
    }
}

row!(OfflineRecipients, OfflineRecipients, |_| ONLY_ROW.to_vec());
