//! The audit chain: every record carries the hash of the one before it. Whoever holds the newest hash can
//! find a record that was altered, removed, moved or slipped in. Each topic declares its own events, and
//! [`trail`](crate::trail) reads them all.
//!
//! | file | contents |
//! |---|---|
//! | `record` | a record, and what a topic must say about its events |
//! | `facts`, `kind` | what an event is about, for filters and exports |
//! | `line` | a record as a line of an export, and its hash |
//! | `expiry` | where the trail begins once old records have expired |
//! | `decisions` | what the cluster has decided about, for a later salvage |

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

pub use self::facts::Facts;
pub use self::kind::EventKind;
pub use self::lookup::{AUDIT_PAGE_MAX, audit_expiry, heads};
pub use self::record::{Event, Record};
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
