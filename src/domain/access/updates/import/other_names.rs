//! Sources spell one person differently: MBAM has `CORP\ada`, and Entra has `ada@corp.example`. The rules for imports compare
//! names, so they take that for a change of owner. This keeps her from replacing herself, and from coming back after a lapse or a
//! removal. [`tenure`](super::tenure) leaves her the older keys.

use crate::access::computer::Computer;
use crate::access::computer::other_names::is_bar;
use crate::access::people::UserNames;
use crate::access::records::assignments::{AssignedBy, Assignment, EndCause};
use crate::state::{Rows, StateError};
use crate::values::ids::{Timestamp, UserName};

impl Computer {
    /// Ends the users whom an importer has named with single keys before the time `at`, unless an import has one of their names.
    pub(crate) fn replace_users_of_single_keys<R: Rows>(
        &mut self,
        rows: &R,
        users: &[UserName],
        at: Timestamp,
        now: Timestamp,
    ) -> Result<(), StateError> {
        let mut replaced = Vec::new();
        for own in
            self.current().filter(|own| self.is_single_key_replaced(own, &UserNames::default(), (users, at)))
        {
            let names = UserNames::in_force(rows, &own.user)?;
            if !names.have(own) || self.is_single_key_replaced(own, &names, (users, at)) {
                replaced.push(own.clone());
            }
        }
        self.end(now, EndCause::NewerImport, |own| replaced.contains(own));
        Ok(())
    }

    /// The `users` of an imported row. One who is barred under another name gets that name, and so no new assignment.
    pub(crate) fn under_barred_names<R: Rows>(
        &self,
        rows: &R,
        users: &[UserName],
    ) -> Result<Vec<UserName>, StateError> {
        if self.is_level_12 || !self.believed().any(is_bar) {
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

    /// Gives the assignments that were made under `old` up to the time `until` to `new`, and changes what would bring them back.
    pub(crate) fn rename_user(&mut self, old: &UserName, new: &UserName, until: Timestamp) {
        // A device's account with a SID tells the two people apart by itself.
        let moves = |own: &Assignment| {
            own.user == *old
                && own.rights_from <= until
                && !(matches!(own.source, AssignedBy::Device(_)) && self.sid_of(own).is_some())
        };
        let moved = Vec::from_iter(self.assignments.iter().map(moves));
        if !moved.contains(&true) {
            return;
        }
        let Self { released, usage, .. } = self;
        let of_successor =
            released.assignments.iter().filter(|own| own.user == *old && own.rights_from > until);
        let successor_since = of_successor.map(|own| own.rights_from).min();
        let assigned = released.assignments.iter_mut().zip(moved).filter(|(_, moves)| *moves);
        let repeated = usage.repetitions.iter_mut().map(|own| &mut own.statement);
        let stated = (released.imports.iter_mut().chain(repeated))
            .filter(|row| successor_since.is_none_or(|since| row.at < since))
            .flat_map(|row| &mut row.users);
        let ordered = usage.orders.iter_mut().map(|order| &mut order.user);
        for user in assigned.map(|(own, _)| &mut own.user).chain(stated).chain(ordered) {
            if user == old {
                user.clone_from(new);
            }
        }
        usage.listings.iter_mut().for_each(|listing| listing.fact.rename_user(old, new));
    }
}
