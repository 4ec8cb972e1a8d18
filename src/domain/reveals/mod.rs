//! Reveals: who is shown a key. [`decide`] is the same with and without a quorum. With one, [`record`] audits the
//! reveal in the log entry that grants it. Without one, the node writes its [`journal`].
//!
//! | file | contents |
//! |---|---|
//! | `decide` | the checks of a reveal: role, scope, user, limits and approval |
//! | `record` | counts and audits a reveal, and makes a rotation due |
//! | `tallies` | the counts for the limits |
//! | `approval`, `approver`, `briefing` | a request for approval, the decision about it, and what the approver is told |
//! | `unlisted` | the key that an end user means, if self-service does not list it |
//! | `many` | bulk reveals |
//! | `journal` | the decisions of a node without a quorum |

pub mod approval;
pub mod approver;
pub mod briefing;
pub mod decide;
mod events;
pub mod journal;
pub mod many;
pub mod record;
pub mod tallies;
pub mod unlisted;

use serde::{Deserialize, Serialize};
use strongroom_values::ids::{KeyId, LogPosition, RequestId, Timestamp, UserName};

pub use self::events::RevealEvent;

/// A recovery key to reveal.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reveal {
    /// The key.
    pub key_id: KeyId,
    /// The user it is for; required from [`Role::Helpdesk`](strongroom_values::ids::Role::Helpdesk).
    pub user: Option<UserName>,
    /// The reason; not blank.
    pub reason: String,
}

/// A reveal that is on record.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Revealed {
    /// The key to show.
    pub key_id: KeyId,
    /// Its audit record.
    pub audit_sequence: u64,
    /// The time of the reveal.
    pub at: Timestamp,
    /// The log entry that decided it. A replica opens the key only after it has applied this entry.
    pub position: LogPosition,
}

/// A reveal that waits for a second person.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ApprovalAsked {
    /// The id by which the second person names the request.
    pub approval: RequestId,
    /// The request can neither be approved nor used from then on.
    pub expires_at: Timestamp,
}
