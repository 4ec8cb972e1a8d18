//! Who is assigned to a computer, and how lists show those people.

mod answers;
pub(crate) mod evidence;
pub(crate) mod guard;
pub(crate) mod imported;
mod objects;
mod rivals;

use std::collections::BTreeSet;

use strongroom_values::ids::{DeviceId, RequestId, Timestamp, UserName};

use super::Access;
use super::reported::contact::is_contact_due;
use crate::computers::past::Users;
use crate::people::UserNames;
use crate::ties::assignments::Assignment;

pub use self::rivals::ListedObject;

impl Access {
    /// Whether the person with these `names` is a user of the computer, with or without a tie.
    pub fn has_user(&self, names: &UserNames) -> bool {
        self.current().any(|own| names.have(own) && !own.sid.as_ref().is_some_and(|sid| names.lack_sid(sid)))
    }

    /// Whether a check-in of `device` that names `user` could change anything, and so must be committed.
    pub fn is_new_sign_in(&self, device: Option<DeviceId>, user: &UserName, now: Timestamp) -> bool {
        let is_fresh = |own: &Assignment| {
            own.source.device() == device
                && own.user == *user
                && !own.is_resting
                && !is_contact_due(own.days.last().copied(), now)
        };
        !self.current().any(is_fresh)
    }

    /// The name under which lists show the person whom a source calls `user`.
    pub fn shown_name<'a>(&'a self, user: &'a UserName) -> &'a UserName {
        // A stranger's device must not hide a user behind another name.
        let mut believed =
            self.assignments.iter().rev().filter(|own| self.is_authoritative(own.source.device()));
        believed.find(|own| own.other_names.contains(user)).map_or(user, |own| &own.user)
    }

    /// The people with a current assignment, each once, with the time at which they were last seen. The most recent user is
    /// last. Imported users come first, because nobody has seen them.
    pub fn people(&self) -> Vec<(UserName, Timestamp)> {
        let mut current = Vec::from_iter(self.current());
        current.sort_by_key(|own| (!own.source.is_import(), own.last));
        let (named, mut seen) =
            (current.into_iter().rev().map(|own| (self.shown_name(&own.user), own.last)), BTreeSet::new());
        let mut people = Vec::from_iter(
            named.filter(|(name, _)| seen.insert(name.folded())).map(|(name, at)| (name.clone(), at)),
        );
        people.reverse();
        people
    }

    /// Those people, without the times.
    pub fn users(&self) -> Vec<UserName> {
        self.people().into_iter().map(|(user, _)| user).collect()
    }

    /// Every name by which they are found. Those that lists show come last.
    pub fn user_names(&self) -> Vec<UserName> {
        Users::of(self).into_names()
    }

    /// Whether undoing `import` changes anything here.
    pub fn rests_on(&self, import: RequestId) -> bool {
        let is_affected = |own: &Assignment| {
            own.source.has_import(import) || own.ties.iter().any(|tie| tie.is_stated_by(import))
        };
        self.imports.0.contains(&import)
            || self.object_keys.iter().any(|pair| pair.import == import)
            || self.objects.iter().any(|object| object.import == import)
            || self.assignments.iter().any(is_affected)
    }

    /// Whether an assignment has one of `names`.
    pub fn mentions(&self, names: &[UserName]) -> bool {
        self.assignments.iter().any(|own| own.is_called(names))
    }
}
