//! The audit events about stored keys.

use serde::{Deserialize, Serialize};
use strongroom_values::ids::{KeyId, LogPosition, MachineId, RequestId, Role, Timestamp};
use strongroom_values::key_state::KeyState;
use strum::VariantNames;

use crate::audit::decisions::Subject;
use crate::audit::{Event, EventKind, Facts};

/// An audit event about stored keys.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, VariantNames)]
#[serde(rename = "$named")]
pub enum KeyEvent {
    /// An escrow was refused because it would have overwritten a stored key.
    EscrowConflict {
        /// The stored key, which stays as it is.
        key_id: KeyId,
        /// The machine that the refused escrow named.
        machine: MachineId,
    },
    /// A device confirmed that it uses a key, and older keys were retired.
    KeyConfirmed {
        /// The key in use.
        key_id: KeyId,
        /// Its machine.
        machine: MachineId,
        /// The keys that were retired.
        replaced: Vec<KeyId>,
        /// Since when the machine still owes a rotation.
        rotation_owed_since: Option<Timestamp>,
    },
    /// An officer asked a device for new keys.
    RotationRequested {
        /// The machine.
        machine: MachineId,
        /// The keys that the device must replace.
        to_rotate: Vec<KeyId>,
    },
    /// A key was disputed, withdrawn, or put back into use.
    KeyStateChanged {
        /// The key.
        key_id: KeyId,
        /// Its machine.
        machine: MachineId,
        /// Its state now.
        state: KeyState,
        /// The reason that an officer gave, or the rule that applied.
        reason: String,
        /// The import that did it, or that was undone.
        import: Option<RequestId>,
    },
    /// A key got another machine or id.
    KeyMoved {
        /// Its id now.
        key_id: KeyId,
        /// Its machine now.
        machine: MachineId,
        /// Its id before.
        from_key_id: KeyId,
        /// Its machine before.
        from_machine: MachineId,
        /// The import that did it, or that was undone.
        import: Option<RequestId>,
    },
    /// A key that the cluster had lost was found on some disk and is stored again.
    KeySalvaged {
        /// The key.
        key_id: KeyId,
        /// Its machine.
        machine: MachineId,
        /// When it was first escrowed.
        escrowed_at: Timestamp,
        /// The log entry that first held it.
        position: LogPosition,
        /// Its original id, if another secret is stored under that one now.
        instead_of: Option<KeyId>,
    },
}

impl Event for KeyEvent {
    fn facts(&self) -> Facts<'_> {
        let facts = Facts::of(EventKind::Machines);
        match self {
            Self::EscrowConflict { key_id, machine } => facts.machine(machine).key(*key_id).denied_if(true),
            Self::KeyConfirmed { key_id, machine, replaced, .. } => {
                facts.machine(machine).key(*key_id).other_keys(replaced)
            }
            Self::RotationRequested { machine, to_rotate } => facts.machine(machine).other_keys(to_rotate),
            Self::KeyStateChanged { key_id, machine, state, .. } => {
                facts.machine(machine).key(*key_id).ending_if(*state == KeyState::Withdrawn)
            }
            Self::KeyMoved { key_id, machine, from_key_id, .. } => facts
                .machine(machine)
                .key(*key_id)
                .other_keys(std::slice::from_ref(from_key_id))
                .ending_if(true),
            Self::KeySalvaged { key_id, machine, .. } => facts.machine(machine).key(*key_id),
        }
    }

    fn decides(&self, _: Role) -> Vec<Subject<'_>> {
        match self {
            Self::KeyStateChanged { state, .. } if state.is_disputed_or_withdrawn() => Vec::new(),
            Self::KeyStateChanged { key_id, import, .. } | Self::KeyMoved { key_id, import, .. } => {
                [Subject::Key(*key_id)]
                    .into_iter()
                    .chain(import.is_none().then_some(Subject::Filing(*key_id)))
                    .collect()
            }
            _ => Vec::new(),
        }
    }
}
