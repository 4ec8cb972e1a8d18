//! The audit events about ties.

use serde::{Deserialize, Serialize};
use strongroom_values::ids::{KeyId, MachineId, RequestId, Role, UserName};
use strum::VariantNames;

use crate::audit::decisions::Subject;
use crate::audit::{Event, EventKind, Facts};

/// An audit event about ties.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, VariantNames)]
#[serde(rename = "$named")]
pub enum TieEvent {
    /// An officer assigned a user to a machine.
    UserAdded {
        /// The machine.
        machine: MachineId,
        /// The user.
        user: UserName,
        /// The key that the user gets, if the officer or the approver has named one.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        key_id: Option<KeyId>,
    },
    /// An officer or an upgrade ended the assignments of a user to a machine.
    UserRemoved {
        /// The machine.
        machine: MachineId,
        /// The user.
        user: UserName,
        /// The keys that the device must replace now.
        to_rotate: Vec<KeyId>,
    },
    /// The imported users of a machine are again those from before an import.
    UsersRestored {
        /// The machine.
        machine: MachineId,
        /// The users that it has now.
        users: Vec<UserName>,
        /// The import that was undone.
        import: RequestId,
    },
    /// Ties that a restore had suspended give their keys again.
    TiesResumed {
        /// For how many users a salvaged disk still had them; `None` if an officer resumed all.
        users: Option<u64>,
    },
}

impl Event for TieEvent {
    fn facts(&self) -> Facts<'_> {
        let facts = Facts::of(EventKind::Access);
        match self {
            Self::UserAdded { machine, user, key_id } => facts.machine(machine).key(*key_id).user(user),
            Self::UserRemoved { machine, user, to_rotate } => {
                facts.machine(machine).user(user).other_keys(to_rotate).ending_if(true)
            }
            Self::UsersRestored { machine, .. } => facts.machine(machine),
            Self::TiesResumed { .. } => facts,
        }
    }

    fn decides(&self, _: Role) -> Vec<Subject<'_>> {
        match self {
            Self::UserAdded { machine, user, .. } => vec![Subject::Assignment(machine, user)],
            _ => Vec::new(),
        }
    }
}
