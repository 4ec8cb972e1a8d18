//! What the cluster has decided about, so that a change from a lost history does not override a later decision.

use strongroom_rows::StateError;
use strongroom_values::ids::{DeviceId, KeyId, MachineId, RequestId, Timestamp, UserName};
use strongroom_values::typed::lower;

use crate::state::decision::Decision;
use crate::state::keyed::KeyedRow;
use crate::state::{Rows, State};

/// A subject for which the cluster stores the time of its last decision. A salvage compares that time with the time of
/// a lost change.
#[derive(Debug, Clone, Copy)]
pub enum Subject<'a> {
    /// This exact change has already been salvaged.
    Change(&'a [u8]),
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
            Self::Change(change) => start(1).bytes(change),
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

/// What the audit records of one command say.
#[derive(Default)]
pub(crate) struct Decided {
    /// The row keys of the subjects.
    pub subjects: Vec<[u8; 32]>,
    pub has_ending: bool,
    pub has_erasure: bool,
}

impl Decided {
    pub fn add(&mut self, subjects: &[Subject<'_>], ends_right: bool) {
        self.subjects.extend(subjects.iter().map(|subject| subject.row_key()));
        self.has_ending |= ends_right;
        self.has_erasure |=
            subjects.iter().any(|subject| matches!(subject, Subject::Purge(_) | Subject::Person(_)));
    }
}
