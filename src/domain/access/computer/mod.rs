//! [`Computer`]: one value with what is known about a computer, and the questions that it answers. Nothing here reads a row.
//!
//! | module | contents |
//! |---|---|
//! | `users` | who is assigned, and how lists show them |
//! | `devices` | how far a device is trusted, and which keys it has sent |
//! | `installations` | how the devices of one name are related: a reinstallation, a second computer or a stranger |
//! | `keys` | which keys are current, and who may confirm or retire one |
//! | `listings` | which of Entra's devices of one name is the newest |

mod devices;
mod installations;
pub(crate) mod keys;
pub(crate) mod listings;
mod users;

use std::ops::{Deref, DerefMut};

use strongroom_values::ids::MachineId;

use crate::access::records::machine_access::MachineAccess;
use crate::access::records::usage::Usage;

/// The two rows of a computer with its users and devices.
#[derive(Debug, Clone)]
pub struct Computer {
    /// Its assignments, devices and names. These fields are also reached through `Deref`.
    pub row: MachineAccess,
    /// Its installations, and what imports say about it.
    pub usage: Usage,
}

impl Computer {
    /// The computer `machine` with these stored rows.
    pub(crate) fn of(machine: &MachineId, (row, usage): (Option<MachineAccess>, Option<Usage>)) -> Self {
        Self {
            row: row.unwrap_or_else(|| MachineAccess::none(machine.clone())),
            usage: usage.unwrap_or_else(|| Usage::none(machine.clone())),
        }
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
