//! A deposit and the notes of an imported row, as messages.

use strongroom_values::deposit::{Deposit, Renaming, RowNotes};

use super::{EscrowRequest, ImportNotes};

impl EscrowRequest {
    /// The request `request_id` to escrow `deposit`.
    pub fn new(request_id: String, deposit: &Deposit) -> Self {
        let Deposit { machine, volume, kind, key_id, secret, package, user, pending } = deposit;
        Self {
            request_id,
            machine: machine.to_string(),
            volume: volume.to_string(),
            kind: kind.to_string(),
            key_id: key_id.map(|id| id.to_string()).unwrap_or_default(),
            secret: secret.expose().to_vec(),
            package: package.as_ref().map(|package| package.expose().to_vec()).unwrap_or_default(),
            user: user.as_ref().map(ToString::to_string).unwrap_or_default(),
            pending: *pending,
            ..Default::default()
        }
    }
}

impl From<RowNotes> for ImportNotes {
    fn from(notes: RowNotes) -> Self {
        let RowNotes {
            overrules,
            is_disclosed: disclosed,
            is_invalid: invalid,
            is_retired: retired,
            rename,
            object,
            only_proposes,
            object_since,
        } = notes;
        Self {
            overrules,
            disclosed,
            invalid,
            retired,
            may_rename: rename != Renaming::Never,
            at_end: rename == Renaming::Now,
            object: object.map(|object| object.to_string()).unwrap_or_default(),
            ties_users: !only_proposes,
            object_since_ms: object_since.map(|at| at.0),
        }
    }
}
