//! Which keys belong to which *object*: a computer as a source knows it, under the source's own ID. An object joins the user in one
//! row to the key in another.

use strongroom_values::ids::{KeyId, RequestId};
use uuid::Uuid;

use crate::computers::access::{Access, OBJECT_KEYS_MAX, ObjectKey};
use crate::ties::assignments::Assignment;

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
