//! Reads the names, OUs and users of a computer that the policy's patterns are matched against.

use strongroom_values::ids::{Timestamp, UserName};

use crate::computers::access::Access;
use crate::people::UserNames;
use crate::policy::document::Policy;
use crate::policy::patterns::{PatternSet, PatternTargets, forms, is_of_people, units};
use crate::state::{Rows, StateError};

impl PatternTargets {
    /// Every current and former name and OU of the computer, and every name of the users who have been assigned to it
    /// since the time `since`. Users are read only if `policy` has a pattern for people.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails.
    pub fn read(
        rows: &dyn Rows,
        policy: &Policy,
        access: &Access,
        since: Timestamp,
    ) -> Result<Self, StateError> {
        Self::read_with(
            rows,
            policy,
            access,
            policy.patterns().any(|pattern| is_of_people(pattern)).then_some(since),
        )
    }

    pub(crate) fn read_with(
        rows: &dyn Rows,
        policy: &Policy,
        access: &Access,
        users_since: Option<Timestamp>,
    ) -> Result<Self, StateError> {
        let mut user_names = Vec::new();
        if let Some(since) = users_since {
            for assignment in access
                .assignments
                .iter()
                .filter(|assignment| assignment.end.is_none_or(|(at, _)| at >= since))
            {
                user_names.extend(
                    UserNames::of(rows, &policy.domains, &assignment.user)?.iter().map(UserName::folded),
                );
            }
        }
        let names = [access.all_names(rows)?, access.claimed_names.clone()].concat();
        let machine_names = names.iter().flat_map(|name| forms(name)).collect();
        let units = access.former_units.iter().chain([&access.unit]).flat_map(|unit| units(unit)).collect();
        Ok(Self { machine_names, user_names, units })
    }
}

impl PatternSet {
    /// Whether a pattern matches one of the [targets](PatternTargets::read) of a computer.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails.
    pub fn lists(
        &self,
        rows: &dyn Rows,
        policy: &Policy,
        access: &Access,
        since: Timestamp,
    ) -> Result<bool, StateError> {
        let users_since = self.names_people().then_some(since);
        Ok(self.matches(&PatternTargets::read_with(rows, policy, access, users_since)?))
    }
}
