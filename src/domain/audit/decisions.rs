//! What the cluster has decided about, so that a change from a lost history does not override a later decision.

use strongroom_rows::StateError;
use strongroom_values::ids::{DeviceId, KeyId, MachineId, RequestId, Role, Timestamp, UserName};
use strongroom_values::typed::lower;

use crate::salvage::LostChange;
use crate::state::decision::Decision;
use crate::state::keyed::KeyedRow;
use crate::state::{Rows, State};
use crate::trail::AuditEvent;

/// A subject for which the cluster stores the time of its last decision. A salvage compares that time with the time of
/// a lost change.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Subject<'a> {
    /// This exact change has already been salvaged.
    Change(&'a LostChange),
    /// The device with this name was revoked, or the computer was released or purged.
    Enrolment(&'a MachineId),
    /// The device was accepted.
    Device(DeviceId),
    /// The key was put into use, or moved.
    Key(KeyId),
    /// Like [`Self::Key`], but not by an import, because an import never overrules an officer.
    Filing(KeyId),
    /// A lost change says that an officer moved the key, so no import may move it. Unlike an officer's real decision,
    /// this gives nobody access.
    LostFiling(KeyId),
    /// A salvage marked the key as disputed, because a lost change had overruled it.
    LostOverruling(KeyId),
    /// An officer declared the lost computer found.
    Loss(&'a MachineId),
    /// The computer was reactivated.
    Retirement(&'a MachineId),
    /// The computer was purged.
    Purge(&'a MachineId),
    /// The user was assigned to the computer.
    Assignment(&'a MachineId, &'a UserName),
    /// The person was erased.
    Person(&'a UserName),
    /// The account was enabled again.
    Account(&'a UserName),
    /// A step of the undo of this import was made.
    Undo(RequestId),
    /// The source of a salvage has the key on this computer.
    Home(KeyId, &'a MachineId),
}

impl<'a> Subject<'a> {
    /// The subjects that `event` decides about, if a caller in `role` causes it.
    pub(crate) fn decided_by(event: &'a AuditEvent, role: Role) -> Vec<Self> {
        use AuditEvent::*;
        match event {
            AccountSwitched { name, is_enabled: true } => vec![Self::Account(name)],
            MachinePurged { machine, .. } => vec![Self::Enrolment(machine), Self::Purge(machine)],
            DeviceRevoked { machine } | MachineReleased { machine } => {
                vec![Self::Enrolment(machine)]
            }
            DeviceSettled { device, accepted: true, .. } => vec![Self::Device(*device)],
            KeyStateChanged { state, .. } if state.is_disputed_or_withdrawn() => Vec::new(),
            KeyStateChanged { key_id, import, .. } | KeyMoved { key_id, import, .. } => [Self::Key(*key_id)]
                .into_iter()
                .chain(import.is_none().then_some(Self::Filing(*key_id)))
                .collect(),
            // Only an officer's reactivation clears the Lost status, because a thief may have started the computer.
            MachineReactivated { machine } if role != Role::Officer => vec![Self::Retirement(machine)],
            MachineReactivated { machine } => vec![Self::Retirement(machine), Self::Loss(machine)],
            UserAdded { machine, user, .. } => vec![Self::Assignment(machine, user)],
            PersonForgotten { name, .. } => vec![Self::Person(name)],
            _ => Vec::new(),
        }
    }

    /// When the cluster last decided about it.
    pub(crate) fn decided_at(self, rows: &dyn Rows) -> Result<Option<Timestamp>, StateError> {
        Ok(Decision::read(rows, &self.row_key())?.map(|decision| decision.at))
    }

    pub(crate) fn decide(self, state: &mut dyn State, at: Timestamp) {
        Decision { at }.put(state, &self.row_key());
    }

    pub(crate) fn row_key(self) -> [u8; 32] {
        let start = Decision::key_of_kind;
        let of = |number, machine: &MachineId| start(number).text(&lower(machine.as_str()));
        let canonical = match self {
            Self::Change(change) => start(1).bytes(&change.to_bytes()),
            // A device may enrol with its domain or without it.
            Self::Enrolment(machine) => start(2).text(&lower(machine.parts().0)),
            Self::Device(device) => start(3).uuid(device.0),
            Self::Key(key) => start(4).uuid(key.0),
            Self::Loss(machine) => of(5, machine),
            Self::Retirement(machine) => of(6, machine),
            Self::Assignment(machine, user) => of(7, machine).text(&user.folded()),
            Self::Person(user) => start(9).text(&user.folded()),
            Self::Account(user) => start(10).text(&user.folded()),
            Self::Undo(import) => start(11).uuid(import.0),
            Self::Purge(machine) => of(19, machine),
            Self::Filing(key) => start(22).uuid(key.0),
            Self::LostFiling(key) => start(23).uuid(key.0),
            Self::LostOverruling(key) => start(25).uuid(key.0),
            Self::Home(key, machine) => of(21, machine).uuid(key.0),
        };
        canonical.sha256()
    }
}
