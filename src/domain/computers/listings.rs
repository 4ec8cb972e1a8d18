//! *Listings*: the Entra devices that imports have listed under a computer's name. Entra creates a new device for each
//! installation, and keeps the old one with its former owner. The listings tell which computer the row of a device belongs to,
//! and whether it is out of date. They give nobody a key.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use strongroom_rows::StateError;
use strongroom_values::ids::{MachineId, RequestId, Timestamp, UserName};
use uuid::Uuid;

use super::Access;
use crate::import_log::undos::undone_among;
use crate::keys::sources::CLAIMS_MAX;
use crate::state::Rows;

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

impl<T: Clone + PartialEq> Stated<T> {
    /// The `stored` facts with this one added, and without those whose imports are all undone.
    fn added_to(self, rows: &dyn Rows, stored: &[Self]) -> Result<Vec<Self>, StateError> {
        let undone = undone_among(rows, stored.iter().flat_map(|old| &old.imports))?;
        let mut facts = Vec::new();
        for old in stored {
            facts.extend((old.is_full() || old.is_certain(&undone)).then(|| old.clone()));
        }
        match facts.iter_mut().find(|old| old.fact == self.fact) {
            Some(old) => {
                let new = Vec::from_iter(self.imports.into_iter().filter(|new| !old.imports.contains(new)));
                // The list is full of undone imports, so make room for the new ones.
                if !old.is_certain(&undone) {
                    old.imports.drain(..new.len());
                }
                old.imports.extend(new);
                old.imports.truncate(CLAIMS_MAX);
            }
            None => facts.push(self),
        }
        Ok(facts)
    }
}

pub(crate) fn user_hash(user: &UserName) -> Uuid {
    RequestId::derived(&[b"listed user", user.folded().as_bytes()]).0
}

impl Access {
    /// The computer's listings after adding `new`.
    pub(crate) fn listings_with(
        &self,
        rows: &dyn Rows,
        new: Stated<Listing>,
    ) -> Result<Vec<Stated<Listing>>, StateError> {
        Ok(self.bounded_listings(new.added_to(rows, &self.listings)?))
    }

    /// Drops the oldest listings that exceed the limit. The newest listing, and those that restrict a current user, are
    /// dropped last.
    pub(crate) fn bounded_listings(&self, mut listings: Vec<Stated<Listing>>) -> Vec<Stated<Listing>> {
        while listings.len() > LISTINGS_MAX {
            let users = BTreeSet::from_iter(self.current().map(|assignment| user_hash(&assignment.user)));
            let newest = listings.iter().map(|stated| stated.fact.seen_at).max().flatten();
            let importance = |place: &usize| {
                let listing = &listings[*place].fact;
                let is_repeated = listings.iter().map(|other| &other.fact).any(|other| {
                    (other.device, &other.users, other.tie) == (listing.device, &listing.users, listing.tie)
                        && other.seen_at > listing.seen_at
                });
                let is_needed = listing.users.iter().any(|user| users.contains(user))
                    || (newest.is_some() && listing.seen_at == newest);
                (!is_repeated, is_needed, listing.tie >= Link::Own, listing.seen_at)
            };
            let least = (0..listings.len()).min_by_key(importance).unwrap_or_default();
            listings.remove(least);
        }
        listings
    }
}
