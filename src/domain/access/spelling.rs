//! Sources spell one person differently: MBAM has `CORP\ada`, and Entra has `ada@corp.example`. The rules for imports compare
//! names, so they take that for a change of owner. This keeps her from coming back that way after a lapse or a removal.
//! [`tenure`](super::tenure) leaves her the older keys.

use super::assignments::{AssignedBy, Assignment, EndCause};
use super::people::UserNames;
use super::rights::Rights;
use crate::state::{Rows, StateError};
use crate::values::ids::UserName;

impl Rights {
    /// The `users` of an imported row. One who is barred under another name gets that name, and so no new assignment.
    pub(crate) fn under_barred_names<R: Rows>(
        &self,
        rows: &R,
        users: &[UserName],
    ) -> Result<Vec<UserName>, StateError> {
        if self.is_by_name || !self.believed().any(is_bar) {
            return Ok(users.to_vec());
        }
        let respelt = |user: &UserName| {
            if self.believed().any(|own| own.user == *user && own.end.is_none()) {
                return Ok(user.clone());
            }
            let bar = self.bar_under_other_name(&UserNames::in_force(rows, user)?, user);
            Ok(bar.map_or(user, |bar| &bar.user).clone())
        };
        users.iter().map(respelt).collect()
    }

    /// The ended assignment under another of these `names` that keeps imports from making `user` a user again.
    pub(super) fn bar_under_other_name(&self, names: &UserNames, user: &UserName) -> Option<&Assignment> {
        // A former name may mean a successor.
        let is_linked = |user: &UserName| names.current().any(|name| name == user);
        let theirs = || self.believed().filter(|own| is_linked(&own.user));
        if !is_linked(user) || theirs().any(|own| own.user == *user && is_bar(own)) {
            return None;
        }
        let bars = theirs().filter(|own| is_bar(own) && self.is_of(names, own));
        let (at, bar) = bars.filter_map(|own| Some((own.end?.0, own))).max_by_key(|(at, _)| *at)?;
        // One name may lapse while another goes on. A removal is of the person.
        let has_outlasted = |own: &Assignment| own.rights_from < at && bar.ended_by_officer().is_none();
        let is_user =
            theirs().any(|own| own.end.is_none() && (!own.source.is_import() || has_outlasted(own)));
        (!is_user).then_some(bar)
    }
}

/// Whether no import brings the user of `own` back under that name.
fn is_bar(own: &Assignment) -> bool {
    match (&own.source, own.end) {
        (_, None) => false,
        (AssignedBy::Device(_), Some((_, cause))) => cause.is_about_user(),
        (source, Some((_, cause))) => {
            own.is_blocked_by_officer() || (source.is_import() && cause == EndCause::Lapsed)
        }
    }
}
