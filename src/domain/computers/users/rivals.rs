//! What keeps an [object](super::objects) from tying or retiring when its computer has others.
//!
//! A computer has several objects after a reinstallation, after it has joined its directory again without being wiped, or if two
//! computers have one name. Nothing tells these apart. So an object ties nobody to a key that is older than another object's, or
//! that may open the disk of an object with other users. Its users are then proposals.

use serde::{Deserialize, Serialize};
use strongroom_values::deposit::RowNotes;
use strongroom_values::ids::{RequestId, Timestamp};
use uuid::Uuid;

use crate::callers::reason::EndCause;
use crate::computers::Access;
use crate::state::{Rows, StateError};
use crate::ties::account::Account;
use crate::ties::assignments::Assignment;
use crate::ties::drives::DriveKey;

/// Most objects that a computer remembers. The oldest is forgotten first.
const OBJECTS_MAX: usize = 32;

/// An object that an import has listed under the computer, with or without keys and users.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListedObject {
    /// The source's ID for the computer.
    pub id: Uuid,
    /// The first import that has listed it. Undoing that forgets the object, unless it has a key of another import.
    pub import: RequestId,
    /// It has existed since this time at the latest.
    pub since: Timestamp,
    /// The source has disabled or deleted it.
    pub is_retired: bool,
}

impl Access {
    /// Records that an import lists the object `id` in a row with these `notes`.
    pub(super) fn note_object(&mut self, id: Uuid, notes: RowNotes, import: RequestId, now: Timestamp) {
        if self.objects.iter().all(|known| known.id != id) {
            self.objects.push(ListedObject { id, import, since: now, is_retired: false });
            self.objects.drain(..self.objects.len().saturating_sub(OBJECTS_MAX));
        }
        for object in self.objects.iter_mut().filter(|object| object.id == id) {
            object.is_retired = notes.is_retired.unwrap_or(object.is_retired);
            object.since = object.since.min(notes.object_since.unwrap_or(now));
        }
    }

    /// Whether `object` may retire the computer: each other object is retired too, or is that of an earlier installation.
    pub(super) fn may_retire(&self, rows: &dyn Rows, object: Uuid) -> Result<bool, StateError> {
        let in_use = Vec::from_iter(self.others(object).filter(|other| !other.is_retired));
        if in_use.is_empty() {
            return Ok(true);
        }
        let all = DriveKey::all_of(rows, &self.machine)?;
        Ok(self.has_newest_key(object, &all)
            && in_use.iter().all(|other| self.is_other_disk(other.id, object, &all)))
    }

    /// Whether `object` has a key of the system drive that is newer than those of all other objects.
    pub(crate) fn has_newest_key(&self, object: Uuid, all: &[DriveKey]) -> bool {
        self.system_keys(object, all).any(|key| !self.is_outdated_by_other_object(key, all))
    }

    /// Whether the other objects keep `object` from tying `account` to `key`.
    pub(super) fn is_contested(
        &self,
        (object, account): (Uuid, &Account),
        key: &DriveKey,
        all: &[DriveKey],
    ) -> bool {
        // A stale object gets no new keys, so one that has got a key since the other has existed was not replaced by it.
        let may_have_disk = |other: &ListedObject| {
            self.lists(other.id, key.id)
                || !(self.is_other_disk(other.id, object, all) || key.made_at > Some(other.since))
        };
        self.is_outdated_by_other_object(key, all)
            || self.others(object).any(|other| may_have_disk(other) && !self.names(other.id, account))
    }

    /// Takes back the ties of objects that have become [contested](Self::is_contested).
    pub(crate) fn drop_contested_ties(&mut self, rows: &dyn Rows) -> Result<(), StateError> {
        if self.objects.len() < 2 {
            return Ok(());
        }
        let all = DriveKey::all_of(rows, &self.machine)?;
        for place in 0..self.assignments.len() {
            let own = &self.assignments[place];
            let Some(object) = own.source.object().filter(|_| own.end.is_none()) else { continue };
            let account = Account::of(rows, own)?;
            let contested = all
                .iter()
                .filter(|key| own.holds(key.id) && self.is_contested((object, &account), key, &all));
            let contested = Vec::from_iter(contested.map(|key| key.id));
            self.assignments[place].ties.retain(|tie| !contested.contains(&tie.key));
        }
        Ok(())
    }

    fn others(&self, object: Uuid) -> impl Iterator<Item = &ListedObject> {
        self.objects.iter().filter(move |other| other.id != object)
    }

    fn system_keys<'k>(&self, object: Uuid, all: &'k [DriveKey]) -> impl Iterator<Item = &'k DriveKey> {
        all.iter().filter(move |key| key.drive.is_none() && self.lists(object, key.id))
    }

    /// Whether `other` has keys of the system drive, and shares none of them with `object`.
    fn is_other_disk(&self, other: Uuid, object: Uuid, all: &[DriveKey]) -> bool {
        self.system_keys(other, all).next().is_some()
            && self.system_keys(other, all).all(|key| !self.lists(object, key.id))
    }

    /// Whether `key` may be that of an earlier installation, which the source keeps as an object of its own.
    fn is_outdated_by_other_object(&self, key: &DriveKey, all: &[DriveKey]) -> bool {
        let is_newer = |other: &DriveKey| {
            key.is_outdated_by(other) || (other.drive.is_none() && key.drive.is_some() && other.age > key.age)
        };
        all.iter().any(|other| is_newer(other) && self.are_of_two_objects(key.id, other.id))
    }

    /// Whether `account` is among the last users that `object` has named.
    fn names(&self, object: Uuid, account: &Account) -> bool {
        let named =
            || self.assignments.iter().filter(|own| own.source.is_object(Some(object)) && !own.is_undone());
        // A current assignment comes after all that have ended.
        let end = |own: &Assignment| own.end.map_or(Timestamp(u64::MAX), |(at, _)| at);
        let is_replaced = |own: &Assignment| matches!(own.end, Some((_, EndCause::NewerImport)));
        let last = named().map(end).max();
        named().any(|own| Some(end(own)) == last && !is_replaced(own) && account.is(own))
    }
}
