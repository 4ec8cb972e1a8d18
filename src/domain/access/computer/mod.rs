//! [`Computer`]: one value with what is known about a computer, and the questions that it answers. Nothing here reads a row.
//!
//! | module | contents |
//! |---|---|
//! | `users` | who is assigned, and under which names and SID |
//! | `primary_user` | who uses a device most |
//! | `expiry` | when assignments end by themselves |
//! | `devices` | how far a device is trusted, and which keys it has sent |
//! | `installations` | how the devices of one name are related: a reinstallation, a second computer or a stranger |
//! | `keys` | which keys are current, and who may confirm or retire one |
//! | `listings` | which of Entra's devices of one name a user or a key belongs to |
//! | `other_names` | imports that spell one person differently |
//! | `facts` | what the decision needs besides |

mod devices;
pub(crate) mod expiry;
pub(crate) mod facts;
mod installations;
pub(crate) mod keys;
pub(crate) mod listings;
pub(crate) mod other_names;
pub(crate) mod primary_user;
mod users;

use std::ops::{Deref, DerefMut};
use std::sync::Arc;

use crate::access::records::machine_access::MachineAccess;
use crate::access::records::usage::Usage;
use crate::policy::PreparedUserRules;

/// The two rows of a computer with its users and devices, and the part of the policy that applies to them. It is loaded for a given time:
/// the assignments that have expired by then are marked as ended.
#[derive(Debug, Clone)]
pub struct Computer {
    /// Its assignments, devices and names. These fields are also reached through `Deref`.
    pub row: MachineAccess,
    /// Who has signed in on it, and what imports say about its users.
    pub usage: Usage,
    pub(super) rules: Arc<PreparedUserRules>,
}

impl Computer {
    /// The days after which the policy lets a user expire who no longer signs in.
    pub fn lapse_days(&self) -> u32 {
        self.rules.lapse_days
    }

    /// The computer with an empty `usage`, under the default policy.
    pub(crate) fn with_default_rules(row: MachineAccess) -> Self {
        let usage = Usage::none(row.machine.clone());
        Self { row, usage, rules: Arc::default() }
    }
}

impl Deref for Computer {
    type Target = MachineAccess;

    fn deref(&self) -> &MachineAccess {
        &self.row
    }
}

impl DerefMut for Computer {
    fn deref_mut(&mut self) -> &mut MachineAccess {
        &mut self.row
    }
}
