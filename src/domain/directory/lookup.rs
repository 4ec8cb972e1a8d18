//! What an import of the directory needs to know before it disables anybody.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use strongroom_rows::StateError;
use strongroom_values::ids::{MachineId, Timestamp, UserName, person_of};

use crate::computers;
use crate::people::accounts::ImportedAccount;
use crate::people::invitations::{PROFILES_MAX, ProfileRecord};
use crate::people::leavers::{Disabled, is_built_in, is_default_admin};
use crate::people::person::STATED_NAMES_MAX;
use crate::people::{Person, UserNames};
use crate::policy;
use crate::state::keyed::KeyedRow;
use crate::state::{Rows, RowsExt as _, Table};

/// Most accounts in one page of [`enabled_in`].
const LISTED_ACCOUNTS_MAX: usize = 1_000;

/// Finds out whether a person has any access to lose: a computer, a portal sign-in or a profile. Most disabled accounts
/// in a directory belong to people who have none.
#[derive(Debug, Default)]
pub struct AccessFinder {
    /// The account names of all profiles, read on first use.
    staff: Option<BTreeSet<String>>,
}

impl AccessFinder {
    /// Whether importing `account` would disable somebody who has a computer, a sign-in or a profile.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails.
    pub fn would_lose_access(
        &mut self,
        rows: &dyn Rows,
        account: &ImportedAccount,
    ) -> Result<bool, StateError> {
        if !account.status.has_ended() || account.names.iter().any(is_built_in) {
            return Ok(false);
        }
        let described = Person::described_by(rows, &account.names_for_linking(rows)?)?;
        // The import links the names without a holder too, unless the row conflicts with its person's SID.
        let is_linked = described.is_none_or(|person| !person.has_other_sid(&account.names));
        let mut disabled_names = Vec::new();
        for name in account.names.iter().take(STATED_NAMES_MAX) {
            let would_disable = match Person::named(rows, name)? {
                Some(holder) => {
                    !holder.has_other_sid(&account.names)
                        && Disabled::of(rows, &holder)?.is_none_or(|mark| mark.is_provisional)
                }
                None => is_linked,
            };
            disabled_names.extend(would_disable.then(|| name.clone()));
        }
        Ok(self.of(rows, &disabled_names)?.is_some())
    }

    /// One computer of the people with these `names`, or [`MachineId::none`] if they have only a sign-in or a profile.
    /// `None` if they have no access to lose.
    pub(crate) fn of(
        &mut self,
        rows: &dyn Rows,
        names: &[UserName],
    ) -> Result<Option<MachineId>, StateError> {
        let (domains, mut linked_names, mut has_signed_in) =
            (policy::in_force(rows)?.domains.clone(), BTreeSet::new(), false);
        for name in names {
            linked_names.extend(UserNames::of(rows, &domains, name)?.iter().cloned());
            has_signed_in |= Person::named(rows, name)?.is_some_and(|person| person.binding.is_some());
        }
        for name in &linked_names {
            if let Some(machine) = computers::of_user(rows, name, 1)?.pop() {
                return Ok(Some(machine));
            }
        }
        if self.staff.is_none() {
            let mut staff = BTreeSet::new();
            for profile in rows.rows::<ProfileRecord>(&[], None, PROFILES_MAX)? {
                staff.extend((!is_default_admin(rows, &profile.name)?).then(|| person_of(&profile.name)));
            }
            self.staff = Some(staff);
        }
        let has_profile = self
            .staff
            .iter()
            .any(|staff| linked_names.iter().any(|name| staff.contains(&person_of(name.name()))));
        Ok((has_profile || has_signed_in).then(MachineId::none))
    }
}

/// The last import of a whole directory that skipped no leaver. Until one has completed, the start of the first import.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DirectoryRun {
    /// When that import completed, or when the first one started.
    pub at: Timestamp,
}

impl KeyedRow for DirectoryRun {
    const TABLE: Table = Table::DirectoryRun;
}

/// A page of the enabled and provisionally disabled accounts in the domain with the SID `domain`. Each entry has a current name of the person, if
/// there is one, and then the SID. For the next page, pass the last SID as `after`.
///
/// # Errors
/// [`StateError`] if the storage fails.
pub fn enabled_in(
    rows: &dyn Rows,
    domain: &str,
    after: Option<&UserName>,
) -> Result<Vec<Vec<UserName>>, StateError> {
    let (mut accounts, mut after) = (Vec::new(), after.cloned());
    while accounts.len() < LISTED_ACCOUNTS_MAX
        && let Some((sid, person)) = Person::next_sid(rows, domain, after.as_ref())?
    {
        let current = || person.names.iter().filter(|entry| entry.until.is_none()).map(|entry| &entry.name);
        let has_ended = Disabled::of(rows, &person)?.is_some_and(|mark| {
            !mark.is_provisional && mark.accounts.iter().any(|ended| ended.sids.contains(&sid))
        });
        let is_of_domain = sid.is_sid() && sid.sid_domain() == domain;
        if is_of_domain && current().any(|name| *name == sid) && !has_ended {
            accounts.push(current().find(|name| !name.is_sid()).into_iter().chain([&sid]).cloned().collect());
        }
        after = Some(sid);
    }
    Ok(accounts)
}
