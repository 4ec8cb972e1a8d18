//! Keeps Entra's devices of one name apart. Entra makes a new device for each installation, and keeps the old one with its former
//! owner. A table that knows only the name stores the keys of both under one machine.
//!
//! So a machine remembers each device that was listed under its name, and a key remembers its device. These facts limit what an
//! assignment gives, whichever file came first:
//!
//! | key | goes only to the users of |
//! |---|---|
//! | its device is known | that device, and a newer one with the same serial number |
//! | it came by the name alone | the newest device of that name |
//!
//! A user whom no device names counts as a user of the machine's own devices, except those with an owner that may have lost the name.
//! Nothing limits what an officer has decided.

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::undos::stands;
use crate::keys::sources::CLAIMS_MAX;
use crate::state::{Rows, StateError};
use crate::values::ids::{KeyId, MachineId, RequestId, Timestamp, UserName};

/// Most listings that a machine remembers.
pub(crate) const LISTINGS_MAX: usize = 32;
/// Most devices that a key remembers. A computer that joins Entra again sends the same key for its new device.
pub(crate) const DEVICES_OF_KEY_MAX: usize = 4;

/// What a row of an import says about a device.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum DeviceFact {
    /// The device has the name of this machine.
    Listed(MachineId, Listing),
    /// This key is of that device.
    Key(KeyId, Uuid),
}

/// A device, as one row lists it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Listing {
    /// Its GUID.
    pub device: Uuid,
    /// Hashes of its users' names, because the listing outlasts an erasure.
    pub users: Vec<Uuid>,
    /// When it was enrolled, or made its newest key.
    pub seen_at: Option<Timestamp>,
    /// What it has in common with the machine.
    pub tie: Tie,
}

/// What a device has in common with a machine.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Tie {
    /// Only the name. Its row has assigned nobody here.
    Namesake,
    /// Its row has gone to this machine.
    Own,
    /// Its row has gone to this machine, and had the serial number.
    Serial,
}

/// A fact, with the imports that have stated it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Stated<T> {
    /// The fact.
    pub fact: T,
    /// It counts until all of these are undone. If they are [`CLAIMS_MAX`], it is *unsure* then, because more may have stated it.
    pub imports: Vec<RequestId>,
    /// It waits for a second person. Until then it counts only for the users and keys that have come since.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub waits_since: Option<Timestamp>,
}

impl Listing {
    pub(crate) fn new(device: Uuid, users: &[UserName], seen_at: Option<Timestamp>, tie: Tie) -> Self {
        Self { device, users: users.iter().map(hash).collect(), seen_at, tie }
    }

    /// Lists `new` in place of `old`.
    pub(crate) fn rename_user(&mut self, old: &UserName, new: &UserName) {
        let (old, new) = (hash(old), hash(new));
        self.users.iter_mut().filter(|user| **user == old).for_each(|user| *user = new);
    }
}

impl<T: Clone + PartialEq> Stated<T> {
    pub(crate) fn by(import: RequestId, fact: T) -> Self {
        Self { fact, imports: vec![import], waits_since: None }
    }

    pub(crate) fn is_full(&self) -> bool {
        self.imports.len() >= CLAIMS_MAX
    }

    pub(crate) fn is_sure<R: Rows>(&self, rows: &R) -> Result<bool, StateError> {
        self.imports.iter().try_fold(false, |is_sure, import| Ok(is_sure || stands(rows, *import)?))
    }
}

pub(crate) fn hash(user: &UserName) -> Uuid {
    RequestId::derived(&[b"listed user", user.folded().as_bytes()]).0
}
