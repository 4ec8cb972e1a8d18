//! The audit chain: every record carries the hash of the one before it. Whoever holds the newest hash can
//! find a record that was altered, removed, moved or slipped in.
//!
//! | file | contents |
//! |---|---|
//! | `record`, [`event`](crate::trail::event) | the records, and what they are about |
//! | [`facts`] | what each event says of machines, keys, users and outcome, for filters and exports |
//! | [`kind`] | the kinds of events that auditors ask for |
//! | [`context`](crate::trail::context) | the approver of a reveal, and the policy before a change |
//! | [`evidence`](crate::trail::evidence) | the counts and lists of a report for a period |
//! | [`line`](mod@line) | a record as a line of an export, and its hash |
//! | [`expiry`] | where the trail begins once old records have expired |
//! | [`query`](crate::trail::query) | reads the trail in pages |
//! | `whereabouts` | the machines that the key of a reveal has belonged to |
//! | [`journal`](crate::reveals::journal) | the decisions of a node without a quorum |
//! | [`key_requests`](crate::trail::key_requests) | recent requests for keys, and what became of them |
//! | [`notify`](crate::notify) | how far each receiver of notifications has come in the trail |

pub(crate) mod decisions;
pub mod expiry;
pub mod facts;
pub mod kind;
pub mod line;
pub mod lookup;
mod record;

use serde::{Deserialize, Serialize};
use strongroom_trail::ChainHead;
use strongroom_values::ids::Timestamp;

pub use self::lookup::{AUDIT_PAGE_MAX, audit_expiry, heads};
pub use self::record::AuditRecord;
use crate::state::rows::{ONLY_ROW, row};

/// The values that move with every entry: one row.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Heads {
    /// The stamp of the last applied command. No later command is applied with an earlier one.
    pub last_stamp: Timestamp,
    /// The newest audit record.
    pub audit: ChainHead,
    /// How many requests were ever remembered. The next one takes the slot of this number modulo
    /// `REQUESTS_MAX`.
    pub requests: u64,
}

row!(Heads, Heads, |_| ONLY_ROW.to_vec());
