//! TODO

use super::Computer;
use crate::access::people::UserNames;
use crate::access::records::assignments::{AssignedBy, Assignment, EndCause};
use crate::access::records::imports::in_effect;
use crate::values::ids::{Timestamp, UserName};

impl Computer {
    /// When an import would have ended `own`, had it not been for a link that these `names` no longer have.
    pub(crate) fn replaced_without_link_at(&self, names: &UserNames, own: &Assignment) -> Option<Timestamp> {
        let mut all = in_effect(&self.imports).iter();
        all.find(|row| self.is_single_key_replaced(own, names, (&row.users, row.made_at.unwrap_or(row.at))))
            .map(|row| row.at)
    }

    /// Whether `own` rests on an importer's single keys from before the time `at`, and `users` are other people.
    pub(crate) fn is_single_key_replaced(
        &self,
        own: &Assignment,
        names: &UserNames,
        (users, at): (&[UserName], Timestamp),
    ) -> bool {
        !users.is_empty()
            && own.source == AssignedBy::Device(None)
            && self
                .account_of(own)
                .is_some_and(|own| own.is_from_importer && own.last < at && !own.is_called(users))
            && !names.current().any(|name| users.contains(name))
    }

    /// The ended assignment under another of these `names` that keeps imports from making `user` a user again.
    pub(crate) fn block_under_other_name(&self, names: &UserNames, user: &UserName) -> Option<&Assignment> {
        // A former name may mean a successor.
        let is_linked = |user: &UserName| names.current().any(|name| name == user);
        let theirs = || self.credible_assignments().filter(|own| is_linked(&own.user));
        if !is_linked(user) || theirs().any(|own| own.user == *user && is_bar(own)) {
            return None;
        }
        let bars = theirs().filter(|own| is_bar(own) && self.belongs_to(names, own));
        let (at, bar) = bars.filter_map(|own| Some((own.end?.0, own))).max_by_key(|(at, _)| *at)?;
        // One name may lapse while another goes on. A removal is of the person.
        let has_outlasted = |own: &Assignment| own.rights_from < at && bar.ended_by_officer().is_none();
        let is_user =
            theirs().any(|own| own.end.is_none() && (!own.source.is_import() || has_outlasted(own)));
        (!is_user).then_some(bar)
    }
}

/// Whether no import brings the user of `own` back under that name.
pub(crate) fn is_bar(own: &Assignment) -> bool {
    match (&own.source, own.end) {
        (_, None) => false,
        (AssignedBy::Device(_), Some((_, cause))) => cause.is_about_user(),
        (source, Some((_, cause))) => {
            own.is_blocked_by_officer() || (source.is_import() && cause == EndCause::Lapsed)
        }
    }
}
