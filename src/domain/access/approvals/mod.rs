//! Two-person control: nobody alone reads the fleet's keys, destroys them, or drops a guard.
//!
//! A guarded command does nothing at first. It leaves a [`Request`], and is refused with that request's id. A second person looks
//! at the request and grants it. Its sender then repeats the command, which uses the consent up.
//!
//! | module | contents |
//! |---|---|
//! | [`request`] | what can be asked for, and the queue |
//! | [`second`] | who is a second person |
//! | [`need`] | which keys need an approval, and how they keep that need |
//! | [`many`] | many keys with one approval |
//!
//! A request for a reveal has a [row of its own](crate::access::approval), because a node without a quorum decides about it too.
//! Invitations and exemptions also keep their released rows. All of them follow [`second`], and end as `apply::control::endings` says.

mod earlier;
pub mod many;
pub mod need;
pub mod request;
pub mod reveal;
pub mod second;
mod targets;

pub use self::request::{Deed, Listed, Request};
pub use super::records::control::is_on;

use serde::{Deserialize, Serialize};

use crate::policy::document::Policy;
use crate::state::growth::AddedRow;
use crate::state::{Rows, StateError};
use crate::values::tally::Slots;

/// With the control on, so many reveals a day need no second person, unless the policy has a limit of its own.
pub const REVEALS_PER_DAY: u32 = 50;
/// With the control on, the imports of one person may change the users of so many machines a day that had some.
/// They may make as many other changes that keep a key from its users.
pub const USER_CHANGES_PER_DAY: u64 = 100;
/// With the control on, a machine is retired for at least so many days before it can be purged.
pub const PURGE_DAYS_MIN: u32 = 7;
/// The refusal of a person whose import was left out.
pub const LINK_WAITS: &str = "this change of links waits for a second person";

/// When the imports of one person have made changes of one of those two kinds.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct UserChanges {
    /// One count for each change.
    pub slots: Slots,
}

impl AddedRow for UserChanges {
    const TABLE: u8 = 161;
}

/// The days for which a machine must have been retired before it can be purged.
pub fn purge_days<R: Rows>(rows: &R, policy: &Policy) -> Result<u32, StateError> {
    let days = policy.retention.purge_after_days();
    Ok(if is_on(rows)? { days.max(PURGE_DAYS_MIN) } else { days })
}
