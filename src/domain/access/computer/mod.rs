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
//! | `level_12` | when the users of a computer from 0.2.0 expire, so that the upgrade changes nobody's access |

mod devices;
pub(crate) mod expiry;
pub(crate) mod facts;
mod installations;
pub(crate) mod keys;
pub(crate) mod level_12;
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
    /// The row in the form that 0.2.0 released. Its fields are also reached through `Deref`.
    pub released: MachineAccess,
    /// The fields that later releases have added.
    pub usage: Usage,
    pub(super) rules: Arc<PreparedUserRules>,
}

impl Computer {
    /// The computer with an empty `usage`, under the default policy.
    pub(crate) fn with_default_rules(released: MachineAccess) -> Self {
        let usage = Usage::none(released.machine.clone());
        Self { released, usage, rules: Arc::default() }
    }
}

impl Deref for Computer {
    type Target = MachineAccess;

    fn deref(&self) -> &MachineAccess {
        &self.released
    }
}

impl DerefMut for Computer {
    fn deref_mut(&mut self) -> &mut MachineAccess {
        &mut self.released
    }
}
