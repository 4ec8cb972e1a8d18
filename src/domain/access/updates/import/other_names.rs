//! Handles sources that name one person differently: MBAM has `CORP\ada`, and Entra has `ada@corp.example`.
//!
//! The rules for imports compare names, so they would take this for a change of owner. This module keeps Ada from
//! replacing herself, and from coming back under her other name after her access has expired or an officer has removed
//! her. The decision makes sure that she keeps the older keys.

use strongroom_values::ids::{Timestamp, UserName};

use crate::access::computer::Computer;
use crate::access::computer::other_names::blocks_imports;
use crate::access::people::UserNames;
use crate::access::records::assignments::{AssignedBy, Assignment, EndCause};
use crate::state::{Rows, StateError};

impl Computer {
    /// Ends the assignments that an importer made by escrowing single keys before the time `at`, unless the imported
    /// `users` include one of that person's names.
    pub(crate) fn replace_users_of_single_keys(
        &mut self,
        rows: &dyn Rows,
        users: &[UserName],
        at: Timestamp,
        now: Timestamp,
    ) -> Result<(), StateError> {
        let mut replaced = Vec::new();
        for old in
            self.current().filter(|old| self.is_single_key_replaced(old, &UserNames::default(), (users, at)))
        {
            let names = UserNames::in_force(rows, &old.user)?;
            if !names.have(old) || self.is_single_key_replaced(old, &names, (users, at)) {
                replaced.push(old.clone());
            }
        }
        self.end(now, EndCause::NewerImport, |old| replaced.contains(old));
        Ok(())
    }

    /// The `users` of an imported row. A user whose ended assignment under another name blocks imports is given that
    /// name instead, so that the row makes no new assignment.
    pub(crate) fn under_barred_names(
        &self,
        rows: &dyn Rows,
        users: &[UserName],
    ) -> Result<Vec<UserName>, StateError> {
        if !self.credible_assignments().any(blocks_imports) {
            return Ok(users.to_vec());
        }
        let name_to_use = |user: &UserName| {
            if self.credible_assignments().any(|old| old.user == *user && old.end.is_none()) {
                return Ok(user.clone());
            }
            let bar = self.block_under_other_name(&UserNames::in_force(rows, user)?, user);
            Ok(bar.map_or(user, |bar| &bar.user).clone())
        };
        users.iter().map(name_to_use).collect()
    }

    /// Renames the user from `old` to `new` in the assignments that were made up to the time `until`, and in the
    /// statements, orders and listings that could bring those assignments back.
    pub(crate) fn rename_user(&mut self, old: &UserName, new: &UserName, until: Timestamp) {
        // A sign-in with a SID stays: the SID already distinguishes the renamed user from the name's next holder.
        let moves = |assignment: &Assignment| {
            assignment.user == *old
                && assignment.rights_from <= until
                && !(matches!(assignment.source, AssignedBy::Device(_)) && self.sid_of(assignment).is_some())
        };
        let moved = Vec::from_iter(self.assignments.iter().map(moves));
        if !moved.contains(&true) {
            return;
        }
        let Self { row, usage, .. } = self;
        let of_successor = row
            .assignments
            .iter()
            .filter(|assignment| assignment.user == *old && assignment.rights_from > until);
        let successor_since = of_successor.map(|assignment| assignment.rights_from).min();
        let assigned = row.assignments.iter_mut().zip(moved).filter(|(_, moves)| *moves);
        let repeated = usage.repetitions.iter_mut().map(|repetition| &mut repetition.statement);
        let stated = (row.imports.iter_mut().chain(repeated))
            .filter(|row| successor_since.is_none_or(|since| row.at < since))
            .flat_map(|row| &mut row.users);
        let ordered = usage.orders.iter_mut().map(|order| &mut order.user);
        for user in assigned.map(|(assignment, _)| &mut assignment.user).chain(stated).chain(ordered) {
            if user == old {
                user.clone_from(new);
            }
        }
        usage.listings.iter_mut().for_each(|listing| listing.fact.rename_user(old, new));
    }
}
