//! *Listings*: the Entra devices that imports have listed under a computer's name. Entra creates a new device for each
//! installation, and keeps the old one with its former owner. An import that has only the name stores the keys of both
//! devices under one computer.
//!
//! So a computer remembers each device that was listed under its name, and a key remembers its device. These facts
//! limit which keys an assignment grants, whichever file is imported first:
//!
//! | key | goes only to the users of |
//! |---|---|
//! | its device is known | that device, and a newer one with the same serial number |
//! | it was matched by the name alone | the newest device with that name |
//!
//! A user whom no device lists counts as a user of the computer's own devices, except those that have an owner and may
//! have lost the name to another device. Listings never limit what an officer has decided.
//!
//! Listings only restrict access. If the newest device is stored as a separate computer, its users get a key that was
//! matched by the name alone only after an officer has merged the two records.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use strongroom_values::ids::{KeyId, MachineId, RequestId, Timestamp, UserName};
use uuid::Uuid;

use crate::keys::sources::CLAIMS_MAX;

/// Most listings that a computer remembers.
pub const LISTINGS_MAX: usize = 32;
/// Most devices that a key remembers. A computer that joins Entra again sends the same key for its new device.
pub(crate) const DEVICES_OF_KEY_MAX: usize = 4;

/// What a row of an import says about an Entra device.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum DeviceFact {
    /// The device has the name of this computer.
    Listed(MachineId, Listing),
    /// The key belongs to the device with this GUID.
    Key(KeyId, Uuid),
}

/// An Entra device, as one imported row lists it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Listing {
    /// Its GUID.
    pub device: Uuid,
    /// Hashes of its users' names. The names are not stored, because the listing stays when a person is erased.
    pub users: Vec<Uuid>,
    /// When the device was enrolled, or created its newest key.
    pub seen_at: Option<Timestamp>,
    /// How closely the device is linked to the computer.
    pub tie: Tie,
}

/// How closely an Entra device is linked to a computer, the weakest link first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Tie {
    /// The device only has the same name. Its row has assigned no user to this computer.
    Namesake,
    /// The device's row was matched to this computer.
    Own,
    /// The device's row was matched to this computer, and had its serial number.
    Serial,
}

/// A fact, with the imports that have stated it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Stated<T> {
    /// The fact.
    pub fact: T,
    /// The fact counts until all of these imports are undone. If the list is full ([`CLAIMS_MAX`]), the fact is then
    /// *unsure* instead, because further imports may have stated it.
    pub imports: Vec<RequestId>,
    /// Since when the fact has awaited approval. Until it is approved, it counts only for the users and keys that have
    /// arrived since this time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub waits_since: Option<Timestamp>,
}

impl Listing {
    /// A listing of `device`. Only hashes of the `users` are kept.
    pub fn new(device: Uuid, users: &[UserName], seen_at: Option<Timestamp>, tie: Tie) -> Self {
        Self { device, users: users.iter().map(user_hash).collect(), seen_at, tie }
    }

    /// Lists `new` in place of `old`.
    pub(crate) fn rename_user(&mut self, old: &UserName, new: &UserName) {
        let (old, new) = (user_hash(old), user_hash(new));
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

    /// Whether at least one of the listed imports is not undone.
    pub(crate) fn is_certain(&self, undone: &BTreeSet<RequestId>) -> bool {
        self.imports.iter().any(|import| !undone.contains(import))
    }
}

pub(crate) fn user_hash(user: &UserName) -> Uuid {
    RequestId::derived(&[b"listed user", user.folded().as_bytes()]).0
}
