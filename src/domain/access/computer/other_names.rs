//! Compares assignments across the linked names of one person, such as `CORP\ada` and `ada@corp.example`.
//! `access::updates::import::other_names` explains why imports need this.

use strongroom_values::ids::{Timestamp, UserName};

use super::Computer;
use crate::access::people::UserNames;
use crate::access::records::assignments::{AssignedBy, Assignment, EndCause};
use crate::access::records::imports::in_effect;

impl Computer {
    /// When an import would have ended `assignment`, had its user not been linked to the imported name at the time.
    /// `names` are the person's names now, without that link.
    pub(crate) fn replaced_without_link_at(
        &self,
        names: &UserNames,
        assignment: &Assignment,
    ) -> Option<Timestamp> {
        let mut statements = in_effect(&self.imports).iter();
        statements
            .find(|row| {
                self.is_single_key_replaced(assignment, names, (&row.users, row.made_at.unwrap_or(row.at)))
            })
            .map(|row| row.at)
    }

    /// Whether imported `users` replace `assignment`: it comes only from single keys that an importer escrowed before
    /// the time `at`, and `users` are other people.
    pub(crate) fn is_single_key_replaced(
        &self,
        assignment: &Assignment,
        names: &UserNames,
        (users, at): (&[UserName], Timestamp),
    ) -> bool {
        !users.is_empty()
            && assignment.source == AssignedBy::Device(None)
            && self.account_of(assignment).is_some_and(|account| {
                account.is_from_importer && account.last < at && !account.is_called(users)
            })
            && !names.current().any(|name| users.contains(name))
    }

    /// The ended assignment, under another of the person's `names`, that stops imports from assigning `user` again.
    pub(crate) fn block_under_other_name(&self, names: &UserNames, user: &UserName) -> Option<&Assignment> {
        // Only current names count, because a former name may now belong to somebody else.
        let is_linked = |user: &UserName| names.current().any(|name| name == user);
        let linked = || self.credible_assignments().filter(|assignment| is_linked(&assignment.user));
        if !is_linked(user)
            || linked().any(|assignment| assignment.user == *user && blocks_imports(assignment))
        {
            return None;
        }
        let blocks =
            linked().filter(|assignment| blocks_imports(assignment) && self.belongs_to(names, assignment));
        let (at, block) = blocks
            .filter_map(|assignment| Some((assignment.end?.0, assignment)))
            .max_by_key(|(at, _)| *at)?;
        // An assignment may expire under one name and continue under another. An officer's removal applies to the
        // person, under all names.
        let has_outlasted =
            |assignment: &Assignment| assignment.rights_from < at && block.ended_by_officer().is_none();
        let is_user = linked().any(|assignment| {
            assignment.end.is_none() && (!assignment.source.is_import() || has_outlasted(assignment))
        });
        (!is_user).then_some(block)
    }
}

/// Whether `assignment` has ended in a way that stops imports from assigning its user again under that name.
pub(crate) fn blocks_imports(assignment: &Assignment) -> bool {
    match (&assignment.source, assignment.end) {
        (_, None) => false,
        (AssignedBy::Device(_), Some((_, cause))) => cause.is_about_user(),
        (source, Some((_, cause))) => {
            assignment.is_blocked_by_officer() || (source.is_import() && cause == EndCause::Lapsed)
        }
    }
}
