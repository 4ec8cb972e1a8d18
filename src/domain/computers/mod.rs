//! Everything that is known of a computer. The code also calls it a *machine*. Every known computer has a
//! [`MachineRecord`], and is changed through an edit, which keeps its rows consistent.
//!
//! | file | contents |
//! |---|---|
//! | `row`, `inventory`, `exemption`, `listings` | its rows |
//! | `basics`, `edit` | create it, and change it |
//! | `names` | which computer a name means, and its labels |
//! | `devices` | the agents that have used its name, and how far each is trusted |
//! | `users` | hands sign-ins and imported rows to the rule of ties, and asks that rule |
//! | `keys` | what it records about each of its keys |
//! | `reported` | the reports of its device, their history, and the last contact |
//! | `life` | its retirement and loss |
//! | `need` | whether its keys require approval |
//! | `scope` | whether a help desk that is limited to groups serves it |
//! | `past` | what was true of it before, for reports of a past day |

pub(crate) mod basics;
pub mod devices;
pub(crate) mod edit;
mod events;
pub mod exemption;
pub mod inventory;
pub mod keys;
pub mod life;
pub mod listings;
pub mod lookup;
pub mod names;
pub mod need;
pub mod past;
pub mod reported;
pub mod row;
pub mod scope;
pub(crate) mod users;

use serde::{Deserialize, Serialize};
use strongroom_values::ids::{MachineId, Timestamp, UserName};

pub use self::events::ComputerEvent;
pub use self::lookup::{
    access, compliance, compliance_changes, exemption, inventory, is_last_report, last_contact, last_report,
    machine, user_domains,
};
pub(crate) use self::lookup::{access_of, reported_volumes, shared_access, source_ids_of, stated_ids_of};
pub use self::row::Computer;
use crate::state::rows::{joined, row, terminated};

/// Most users that come with a salvaged key.
pub const USERS_PER_MACHINE_MAX: usize = 64;
/// The maximum number of computers in one command.
pub const MACHINES_PER_ENTRY_MAX: usize = 256;

/// A computer. Over time, several [devices] may call under its name.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MachineRecord {
    /// Its stable id.
    pub id: MachineId,
    /// Its users, each person once, the one seen last at the end. This is a list to show: the [assignments](Computer::assignments) of the
    /// machine has their other names, and decides who gets a key.
    pub users: Vec<UserName>,
    /// When each of them was last seen, in the same order.
    pub users_seen_at: Vec<Timestamp>,
    /// When the machine was first heard of, or first imported. The last contact moves more often and has its
    /// own row, [`LastContact`](reported::LastContact).
    pub first_seen: Timestamp,
    /// Since when a rotation is due: one of its keys was revealed, and its device has not replaced that key.
    pub rotation_owed_since: Option<Timestamp>,
}

impl MachineRecord {
    /// A machine that is heard of for the first time.
    pub fn first_heard_of(id: MachineId, at: Timestamp) -> Self {
        let (users, users_seen_at) = (Vec::new(), Vec::new());
        Self { id, users, users_seen_at, first_seen: at, rotation_owed_since: None }
    }
}

/// Index row: a machine of a user.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct UserMachine {
    /// The user.
    pub user: UserName,
    /// A machine on which the user was seen.
    pub machine: MachineId,
}

impl UserMachine {
    /// The row keys of all machines of `user` begin with this.
    pub fn prefix(user: &UserName) -> Vec<u8> {
        terminated(&user.folded())
    }

    /// The row key for `user` and `machine`.
    pub fn row_key(user: &UserName, machine: &MachineId) -> Vec<u8> {
        joined(Self::prefix(user), machine.as_str().as_bytes())
    }
}

row!(UserMachine, UserMachine, |row| Self::row_key(&row.user, &row.machine), of machine);
row!(MachineRecord, Machine, |machine| machine.id.row_key(), of id);
