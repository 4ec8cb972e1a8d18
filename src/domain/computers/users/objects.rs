//! Which keys belong to which *object*: a computer as a source knows it, under the source's own ID. An object joins the user in one
//! row to the key in another.
//!
//! One computer has several objects after a reinstallation, after it has joined its directory again, or if two computers have one
//! name. Nothing tells these apart, so an object ties nobody to a key that is older than another object's, or that may be the key
//! of another object's user.

use std::collections::BTreeSet;

use strongroom_values::ids::{KeyId, RequestId};
use uuid::Uuid;

use crate::computers::access::{Access, OBJECT_KEYS_MAX, ObjectKey};
use crate::ties::account::Account;
use crate::ties::assignments::Assignment;
use crate::ties::drives::DriveKey;

impl Access {
    /// Records that `import` has listed `key` under `object`. Returns whether it is the first to do so.
    pub(crate) fn note_object_key(&mut self, key: KeyId, object: Uuid, import: RequestId) -> bool {
        let is_new = !self.objects_of(key).any(|known| known == object);
        if is_new {
            self.object_keys.push(ObjectKey { key, object, import });
            self.object_keys.drain(..self.object_keys.len().saturating_sub(OBJECT_KEYS_MAX));
        }
        is_new
    }

    /// The IDs that sources have for the computer of `key`.
    pub(crate) fn objects_of(&self, key: KeyId) -> impl Iterator<Item = Uuid> {
        self.object_keys.iter().filter(move |pair| pair.key == key).map(|pair| pair.object)
    }

    pub(crate) fn has_object(&self, key: KeyId) -> bool {
        self.objects_of(key).next().is_some()
    }

    /// Whether a source has one ID for the computers of two keys.
    pub(crate) fn are_of_one_object(&self, one: KeyId, other: KeyId) -> bool {
        self.objects_of(one).any(|id| self.objects_of(other).any(|same| same == id))
    }

    /// Whether the sources have different IDs for the computers of two keys.
    pub(crate) fn are_of_two_objects(&self, one: KeyId, other: KeyId) -> bool {
        self.has_object(one) && self.has_object(other) && !self.are_of_one_object(one, other)
    }

    /// Whether `object` has a key of the system drive that is newer than those of all other objects.
    pub(crate) fn has_newest_key(&self, object: Uuid, all: &[DriveKey]) -> bool {
        let mut own = all.iter().filter(|key| key.drive.is_none() && self.lists(object, key.id));
        own.any(|key| !self.is_outdated_by_other_object(key, all))
    }

    /// Whether another object has replaced `object`, so that the state of this one says nothing about the computer.
    pub(crate) fn is_replaced(&self, object: Uuid, all: &[DriveKey]) -> bool {
        all.iter().any(|key| self.has_object(key.id) && !self.lists(object, key.id))
            && !self.has_newest_key(object, all)
    }

    /// Whether `key` may be that of an earlier installation, which a source keeps as an object of its own.
    pub(super) fn is_outdated_by_other_object(&self, key: &DriveKey, all: &[DriveKey]) -> bool {
        let is_newer = |other: &DriveKey| {
            key.is_outdated_by(other) || (other.drive.is_none() && key.drive.is_some() && other.age > key.age)
        };
        all.iter().any(|other| is_newer(other) && self.are_of_two_objects(key.id, other.id))
    }

    /// Whether `object` may stand for the disk that `key` opens: it lists that key, or none at all.
    pub(super) fn may_have(&self, object: Uuid, key: KeyId) -> bool {
        self.lists(object, key) || self.object_keys.iter().all(|pair| pair.object != object)
    }

    /// The other objects than `object` that name users, but none of `accounts`. An object whose users have all been replaced
    /// still counts, until an officer removes them or the import is undone.
    pub(super) fn rival_objects(&self, object: Uuid, accounts: &[Account]) -> BTreeSet<Uuid> {
        let named =
            || self.assignments.iter().filter(|own| !own.is_undone() && own.ended_by_officer().is_none());
        let others = named().filter_map(|own| own.source.object()).filter(|other| *other != object);
        let is_rival = |other: &Uuid| {
            let theirs = || named().filter(|own| own.source.is_object(Some(*other)));
            let has_current = theirs().any(|own| own.end.is_none());
            let mut users = theirs().filter(|own| own.end.is_none() || !has_current);
            !users.any(|own| accounts.iter().any(|account| account.is(own)))
        };
        others.filter(is_rival).collect()
    }

    pub(super) fn lists(&self, object: Uuid, key: KeyId) -> bool {
        self.objects_of(key).any(|id| id == object)
    }

    /// The imports that have joined the user of `assignment` to their keys, by listing those under the user's object.
    pub(super) fn joining_imports(&self, assignment: &Assignment) -> impl Iterator<Item = RequestId> {
        self.object_keys.iter().filter(|pair| joins(pair, assignment)).map(|pair| pair.import)
    }

    /// Drops the ties that exist because `import` has listed a key under an object, even if other imports have stated them.
    pub(crate) fn undo_object_ties(&mut self, import: RequestId) {
        for pair in self.object_keys.iter().filter(|pair| pair.import == import) {
            for own in self.assignments.iter_mut().filter(|own| joins(pair, own)) {
                // A tie that a rotation has passed on has the time of the original.
                let since = own.tie(pair.key).map(|tie| tie.since);
                own.ties.retain(|tie| tie.end.is_some() || Some(tie.since) != since);
            }
        }
    }
}

fn joins(pair: &ObjectKey, assignment: &Assignment) -> bool {
    assignment.source.is_object(Some(pair.object)) && assignment.tie(pair.key).is_some()
}
