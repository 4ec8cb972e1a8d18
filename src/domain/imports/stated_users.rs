//! Finds the users in an imported row that would only take the computer away from its real user, such as a technician.
//!
//! A row with users ends the assignments of earlier imports. So the service leaves such users out before it commits the
//! row.

use std::sync::Arc;

use strongroom_values::ids::{LOCAL_DOMAIN, UserName};

use crate::computers;
use crate::computers::names::labels::MachineLabel;
use crate::people::Person;
use crate::policy::PreparedUserRules;
use crate::state::{Rows, StateError};

/// Decides whether the users in a row count. It holds a part of the policy, so that a batch of rows reads that once.
#[derive(Debug)]
pub struct StatedUsers {
    rules: Arc<PreparedUserRules>,
}

impl StatedUsers {
    /// Reads the rules from the policy in force.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails; the same holds below.
    pub fn read(rows: &dyn Rows) -> Result<Self, StateError> {
        Ok(Self { rules: PreparedUserRules::in_force(rows)? })
    }

    /// Whether the `users` in the row with this `label` count. They do not if the policy's `users.never` lists all of
    /// them. Nor do they if local accounts would replace an imported domain user, because such accounts are usually
    /// names that have lost their domain. A row that `overrules` earlier imports may make that replacement.
    pub fn count(
        &self,
        rows: &dyn Rows,
        label: &MachineLabel,
        users: &[UserName],
        overrules: bool,
    ) -> Result<bool, StateError> {
        let mut eligible = Vec::new();
        for user in users {
            eligible.extend((!self.is_never_user(rows, user)?).then_some(user));
        }
        let is_local = |user: &UserName| user.domain() == LOCAL_DOMAIN;
        if eligible.is_empty() || overrules || !eligible.iter().copied().all(is_local) {
            return Ok(!eligible.is_empty());
        }
        let access = computers::access(rows, &label.place(rows)?.id())?;
        Ok(!access
            .iter()
            .flat_map(|access| access.current())
            .any(|assignment| assignment.source.is_import() && !is_local(&assignment.user)))
    }

    fn is_never_user(&self, rows: &dyn Rows, user: &UserName) -> Result<bool, StateError> {
        if self.rules.never.is_empty() {
            return Ok(false);
        }
        let linked = Person::named(rows, user)?.map(|person| person.names).unwrap_or_default();
        let present = linked.iter().filter(|link| link.until.is_none()).map(|link| &link.name);
        Ok(present.chain([user]).any(|name| self.rules.never.matches_user(name)))
    }
}
