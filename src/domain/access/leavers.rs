//! People whose account an import has called disabled or expired. They get no key, and cannot act in any role.
//!
//! That is only a mark on the person. Nothing is deleted and no name is freed, so enabling the account undoes it all.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::credential::Subject;
use super::invitations::{PROFILES_MAX, ProfileRecord};
use super::latest::Credential;
use super::people::{Person, STATED_NAMES_MAX, UserNames};
use crate::machines::UserMachine;
use crate::policy;
use crate::state::growth::AddedRow;
use crate::state::{Row as _, Rows, StateError, Table};
use crate::values::ids::{Identity, MachineId, Role, Timestamp, UserName, person_of};
use crate::values::refusal::Refusal;

/// One account of a directory.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ImportedAccount {
    /// Its names, as in a row of a table of people.
    pub names: Vec<UserName>,
    /// It is neither disabled nor expired.
    pub is_enabled: bool,
    /// The directory itself says so. It knows only the names in its own domains, so the person keeps the others.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_of_directory: bool,
}

impl ImportedAccount {
    /// Its names, beginning with one that its person has already, such as that of a sign-in.
    pub(crate) fn names_by_holder<R: Rows>(&self, rows: &R) -> Result<Vec<UserName>, StateError> {
        let mut names = self.names.clone();
        for place in 0..names.len().min(STATED_NAMES_MAX) {
            if Person::named(rows, &names[place])?.is_some_and(|holder| !holder.has_other_sid(&names)) {
                names[..=place].rotate_right(1);
                break;
            }
        }
        Ok(names)
    }
}

/// Added to a [`Person`] whose account is disabled.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Disabled {
    /// When the cluster learnt of it.
    pub since: Timestamp,
}

impl AddedRow for Disabled {
    const TABLE: u8 = Table::Person as u8;
}

impl Disabled {
    /// The mark of `person`.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails; the same holds for all functions below.
    pub fn of<R: Rows>(rows: &R, person: &Person) -> Result<Option<Self>, StateError> {
        Self::read(rows, &person.key())
    }

    /// The mark of a holder of any of `names`.
    pub fn of_names<'a, R: Rows>(
        rows: &R,
        names: impl IntoIterator<Item = &'a UserName>,
    ) -> Result<Option<Self>, StateError> {
        let mut checked: Vec<UserName> = Vec::new();
        for name in names {
            if checked.contains(name) {
                continue;
            }
            let Some(person) = Person::named(rows, name)? else { continue };
            if let Some(mark) = Self::of(rows, &person)? {
                return Ok(Some(mark));
            }
            checked.extend(person.names.into_iter().map(|own| own.name));
        }
        Ok(None)
    }

    /// The refusal of a disabled caller.
    pub fn refusal() -> Refusal {
        Refusal::Denied(
            "your account is disabled or expired in the directory: once it is enabled there, the next import ends this"
                .to_owned(),
        )
    }
}

/// Whether the caller `by` is a disabled person.
pub fn stops_caller<R: Rows>(rows: &R, by: &Identity, credential: &Credential) -> Result<bool, StateError> {
    match credential {
        Credential::Account { subject, .. } => return stops_sign_in(rows, subject, &[]),
        Credential::Device(_) | Credential::ServiceToken => return Ok(false),
        Credential::Profile(_) => {}
        Credential::IssuedByHand | Credential::Unstated => {
            if matches!(by.role, Role::Agent | Role::Importer | Role::Node) {
                return Ok(false);
            }
        }
    }
    match by.user() {
        Some(user) => Ok(Disabled::of_names(rows, [&user])?.is_some()),
        None => stops_staff(rows, &by.person()),
    }
}

/// Whether the member of staff with this `account` name is a disabled person. Their profiles and certificates have no domain, and keep
/// their name after a rename. So a disabled account counts that has or had the name, unless an enabled one of another domain has it.
pub fn stops_staff<R: Rows>(rows: &R, account: &str) -> Result<bool, StateError> {
    let (mut disabled, mut enabled) = (Vec::new(), Vec::new());
    for name in Person::names_like(rows, &person_of(account))? {
        let Some(person) = Person::named(rows, &name)? else { continue };
        let sid = person.names.iter().map(|own| &own.name).find(|name| name.is_sid());
        if sid.is_some_and(is_built_in) {
            continue;
        }
        let domain = sid.and_then(|sid| Some(sid.to_string().rsplit_once('-')?.0.to_owned()));
        if Disabled::of(rows, &person)?.is_some() {
            disabled.push(domain);
        } else if person.names.iter().any(|own| own.name == name && own.until.is_none()) {
            enabled.extend(domain);
        }
    }
    Ok(disabled.iter().any(|own| enabled.iter().all(|other| own.as_ref().is_none_or(|own| own == other))))
}

/// Every domain has the accounts `Administrator`, `Guest` and the like, mostly disabled. They are nobody's.
fn is_built_in(sid: &UserName) -> bool {
    sid.to_string().rsplit('-').next().is_some_and(|number| ["500", "501", "502", "503"].contains(&number))
}

/// Whether the account `subject`, which signs in with these `names`, is that of a disabled person. A first sign-in could
/// otherwise take the names away from the person who has the mark.
pub fn stops_sign_in<R: Rows>(rows: &R, subject: &Subject, names: &[UserName]) -> Result<bool, StateError> {
    let mut people = Vec::from_iter(Person::of_subject(rows, subject)?);
    for name in names {
        let holder = Person::named(rows, name)?;
        people.extend(holder.filter(|holder| holder.binding.is_none() && !holder.has_other_sid(names)));
    }
    for person in &people {
        if Disabled::of(rows, person)?.is_some() {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Finds out who has something to lose. Most disabled accounts of a directory are of people whom the cluster has never met.
#[derive(Debug, Default)]
pub struct Stakes {
    /// The account names of all profiles. They are read when they are first needed.
    staff: Option<BTreeSet<String>>,
}

impl Stakes {
    /// Whether importing `account` would end somebody who has a machine, a sign-in or a profile.
    pub fn are_ended_by<R: Rows>(&mut self, rows: &R, account: &ImportedAccount) -> Result<bool, StateError> {
        if account.is_enabled || account.names.iter().any(|name| name.is_sid() && is_built_in(name)) {
            return Ok(false);
        }
        if let Some(person) = Person::described_by(rows, &account.names_by_holder(rows)?)?
            && (person.has_other_sid(&account.names) || Disabled::of(rows, &person)?.is_some())
        {
            return Ok(false);
        }
        Ok(self.of(rows, &account.names)?.is_some())
    }

    /// A machine of the person with these `names`, or [`MachineId::none`] if they have only a sign-in or a profile.
    pub(crate) fn of<R: Rows>(
        &mut self,
        rows: &R,
        names: &[UserName],
    ) -> Result<Option<MachineId>, StateError> {
        let (domains, mut all) = (policy::lookup::policy(rows)?.domains, BTreeSet::new());
        for name in names {
            all.extend(UserNames::of(rows, &domains, name)?.iter().cloned());
        }
        for name in &all {
            if let Some(row) = rows.rows::<UserMachine>(&UserMachine::prefix(name), None, 1)?.pop() {
                return Ok(Some(row.machine));
            }
        }
        if self.staff.is_none() {
            let profiles: Vec<ProfileRecord> = rows.rows(&[], None, PROFILES_MAX)?;
            self.staff = Some(profiles.iter().map(|profile| person_of(&profile.name)).collect());
        }
        let has_profile =
            self.staff.iter().any(|staff| all.iter().any(|name| staff.contains(&person_of(name.name()))));
        let has_signed_in = Person::described_by(rows, names)?.is_some_and(|person| person.binding.is_some());
        Ok((has_profile || has_signed_in).then(MachineId::none))
    }
}
