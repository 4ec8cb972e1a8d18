//! *Listings*: the Entra devices that imports have listed under a computer's name. Entra creates a new device for each
//! installation, and keeps the old one with its former owner. The listings tell which computer the row of a device belongs to,
//! and whether it is out of date. They give nobody a key.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use strongroom_values::ids::{MachineId, RequestId, Timestamp, UserName};
use uuid::Uuid;

use crate::keys::sources::CLAIMS_MAX;

/// Most listings that a computer remembers.
pub const LISTINGS_MAX: usize = 32;

/// What a row of an import says: an Entra device has the name of this computer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeviceFact(pub MachineId, pub Listing);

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
    pub tie: Link,
}

/// How closely an Entra device is linked to a computer, the weakest link first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Link {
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
}

impl Listing {
    /// A listing of `device`. Only hashes of the `users` are kept.
    pub fn new(device: Uuid, users: &[UserName], seen_at: Option<Timestamp>, tie: Link) -> Self {
        Self { device, users: users.iter().map(user_hash).collect(), seen_at, tie }
    }
}

impl<T: Clone + PartialEq> Stated<T> {
    pub(crate) fn by(import: RequestId, fact: T) -> Self {
        Self { fact, imports: vec![import] }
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
