//! The policy for keys: who may see which kind, what needs an approver, the limits, the groups, and how long things are
//! kept.
//!
//! | file | contents |
//! |---|---|
//! | `document` | the policy as JSON, with its checks |
//! | `commands` | replaces it |
//! | `in_force` | the policy in force, parsed once |
//! | `patterns`, `approval_patterns` | the patterns of groups and approvals |
//! | `domains`, `users`, `reason`, `ticket`, `retention` | its sections |
//! | `stricter` | keeps the restrictions of a lost policy |

pub(crate) mod approval_patterns;
pub mod commands;
pub mod document;
mod domains;
mod events;
mod in_force;
pub mod lookup;
pub mod patterns;
pub mod reason;
pub mod retention;
mod stricter;
pub mod ticket;
mod users;

use serde::{Deserialize, Serialize};
use strongroom_values::ids::{Identity, Timestamp};

pub use self::domains::Domains;
pub use self::events::PolicyEvent;
pub(crate) use self::in_force::{PreparedUserRules, in_force};
pub use self::lookup::{policy, policy_record, policy_version};
use crate::state::rows::ONLY_ROW;
use crate::state::{Row, Table};

/// The policy of reveals: one row, absent until an officer sets one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PolicyRecord {
    /// Counts every change, from 1.
    pub version: u64,
    /// The whole policy, as JSON.
    pub policy: String,
    /// When it was set.
    pub set_at: Timestamp,
    /// The officer who set it.
    pub set_by: Identity,
}

/// It is not cached, so that it does not displace the parsed policy.
impl Row for PolicyRecord {
    const TABLE: Table = Table::Policy;
    const IS_CACHED: bool = false;

    fn key(&self) -> Vec<u8> {
        ONLY_ROW.to_vec()
    }
}
