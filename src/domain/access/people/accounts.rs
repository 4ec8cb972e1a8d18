//! The accounts in an import, and what they make of the [marks](super::leavers) of people.
//!
//! Doubt leaves a person disabled. So only the account that has set a mark lifts it, and only for the cause that its row knows of.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::leavers::{Disabled, is_built_in, is_nobodys};
use super::{NameSource, Person, STATED_NAMES_MAX, UserNames};
use crate::access::credentials::invitations::{PROFILES_MAX, ProfileRecord};
use crate::machines::UserMachine;
use crate::policy;
use crate::state::growth::AddedRow;
use crate::state::{Rows, StateError};
use crate::values::ids::{MachineId, Timestamp, UserName, person_of};
use crate::values::refusal::Refusal;
use crate::values::tally::DAY_MS;

/// Most accounts in the mark of one person. A further one is noted when one of them is enabled.
pub(crate) const ENDED_ACCOUNTS_MAX: usize = 8;
/// Most accounts in one page of [`enabled_in`].
const LISTED_ACCOUNTS_MAX: usize = 1_000;

/// What a source says about an account. `None` is what it does not know.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AccountStatus {
    /// An administrator has disabled it.
    pub is_disabled: Option<bool>,
    /// Its time is over.
    pub is_expired: Option<bool>,
}

impl AccountStatus {
    /// Disabled, whether it has expired or not.
    pub const DISABLED: Self = Self { is_disabled: Some(true), is_expired: None };

    /// Expired, and not disabled.
    pub const EXPIRED: Self = Self { is_disabled: Some(false), is_expired: Some(true) };

    /// Neither.
    pub const ENABLED: Self = Self { is_disabled: Some(false), is_expired: Some(false) };

    /// Whether it is known to be disabled or expired.
    pub fn has_ended(self) -> bool {
        self.is_disabled == Some(true) || self.is_expired == Some(true)
    }

    fn or(self, earlier: Self) -> Self {
        Self {
            is_disabled: self.is_disabled.or(earlier.is_disabled),
            is_expired: self.is_expired.or(earlier.is_expired),
        }
    }
}

/// One account of a directory.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ImportedAccount {
    /// Its names, as in a row of a table of people.
    pub names: Vec<UserName>,
    /// What its row says.
    pub status: AccountStatus,
    /// The directory itself says so. It knows only the names in its own domains, so the person keeps the others.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_of_directory: bool,
    /// A table's row [renames the person](Self::is_rename), so the names that it replaces are kept as former names.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_renamed: bool,
}

impl ImportedAccount {
    /// The people who may be this account, each with the first of its names that they have. One account can have several: a
    /// sign-in or a table may have known only a part of its names.
    pub(crate) fn holders<R: Rows>(&self, rows: &R) -> Result<Vec<(&UserName, Person)>, StateError> {
        let mut holders: Vec<(_, Person)> = Vec::new();
        for name in self.names.iter().take(STATED_NAMES_MAX) {
            let is_new = |holder: &Person| holders.iter().all(|(_, known)| known.id != holder.id);
            let holder =
                Person::named(rows, name)?.filter(|own| !own.has_other_sid(&self.names) && is_new(own));
            holders.extend(holder.map(|holder| (name, holder)));
        }
        Ok(holders)
    }

    /// The people whose mark this row decides: its holders, and those whom a salvage has marked in their place.
    pub(crate) fn concerned<R: Rows>(&self, rows: &R) -> Result<Vec<(UserName, Person)>, StateError> {
        let mut all = Vec::from_iter(self.holders(rows)?.into_iter().map(|(name, own)| (name.clone(), own)));
        let mut names = Vec::from_iter(self.names.iter().take(STATED_NAMES_MAX).cloned());
        for (_, holder) in &all {
            names.extend(Disabled::of(rows, holder)?.into_iter().flat_map(|mark| mark.parts));
        }
        for name in names {
            // The SID of a stand-in may be forged, and must not shield a real leaver.
            let is_ended = self.status.has_ended() && self.names.contains(&name);
            if all.iter().flat_map(|(_, known)| &known.names).all(|own| own.name != name)
                && let Some(person) = Person::named(rows, &name)?
                && let Some(mark) = Disabled::of(rows, &person)?
                && (mark.accounts.iter().any(|own| self.is(own)) || (mark.is_of_stand_in && is_ended))
            {
                all.push((name, person));
            }
        }
        Ok(all)
    }

    /// Its names. Those of a directory begin with one that their person has already, such as that of a sign-in. In a table, the first
    /// name says who is meant.
    pub(crate) fn names_by_holder<R: Rows>(&self, rows: &R) -> Result<Vec<UserName>, StateError> {
        let mut names = self.names.clone();
        let first = self.holders(rows)?.into_iter().next().filter(|_| self.is_of_directory);
        if let Some(place) = first.and_then(|(held, _)| names.iter().position(|name| name == held)) {
            names[..=place].rotate_right(1);
        }
        Ok(names)
    }

    /// The mark of `holder` after this row, which is imported at the time `at`.
    pub(crate) fn mark_of(&self, holder: &Person, old: Option<&Disabled>, at: Timestamp) -> Option<Disabled> {
        let (name, is_by_sid) = (self.names.first()?, self.sids().next().is_some());
        let mut mark = old.cloned().unwrap_or(Disabled { since: at, ..Disabled::default() });
        mark.spared_staff.retain(|_| !self.status.has_ended());
        let accounts = &mut mark.accounts;
        let is_known = accounts.iter().any(|ended| self.is(ended) || (!is_by_sid && ended.name == *name));
        for ended in accounts.iter_mut().filter(|ended| self.is(ended)) {
            (ended.status, ended.is_by_sid) = (self.status.or(ended.status), is_by_sid);
        }
        if !is_known && accounts.len() < ENDED_ACCOUNTS_MAX {
            let known = holder.names.iter().map(|own| &own.name).filter(|own| own.is_sid());
            let sids = if is_by_sid { self.sids().cloned().collect() } else { known.cloned().collect() };
            accounts.push(EndedAccount { name: name.clone(), sids, is_by_sid, status: self.status });
        }
        accounts.retain(|ended| ended.status.has_ended());
        (!accounts.is_empty()).then_some(mark)
    }

    /// The refusal of this row, if it would enable an account in the `mark` of `holder`, and may be a namesake's.
    pub(crate) fn doubt(&self, holder: &Person, mark: &Disabled) -> Option<Refusal> {
        let is_doubted = |ended: &&EndedAccount| !self.is(ended) && !self.status.or(ended.status).has_ended();
        let ended = mark.accounts.iter().find(is_doubted)?;
        let proof = match ended.sids.first().filter(|_| ended.is_by_sid) {
            Some(sid) => format!("has {sid}"),
            None => format!("begins with {} and has no SID", ended.name),
        };
        let expiry = if ended.status.is_expired == Some(true) { ", with its expiry," } else { "" };
        // Only the name of the sign-in frees all others.
        let present = holder.names.iter().filter(|own| own.until.is_none());
        let released = present
            .max_by_key(|own| (own.source == NameSource::SignIn, !own.name.is_sid()))
            .map_or(&ended.name, |own| &own.name);
        Some(Refusal::Denied(format!(
            "the account {} has ended, and this may be another one. If it is the same person, enable that account{expiry} by a row \
             that {proof}; otherwise an officer runs `strongroom person release '{released}'`",
            ended.name
        )))
    }

    /// Whether it is known to be that account. A SID that its person has got since may be a namesake's.
    fn is(&self, ended: &EndedAccount) -> bool {
        match self.sids().next() {
            Some(_) => self.sids().any(|sid| ended.sids.contains(sid)),
            None => !ended.is_by_sid && self.names.first() == Some(&ended.name),
        }
    }

    fn sids(&self) -> impl Iterator<Item = &UserName> {
        self.names.iter().take(STATED_NAMES_MAX).filter(|name| name.is_sid())
    }
}

/// An account that is disabled or expired.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct EndedAccount {
    /// The first name of the row that has said so.
    pub name: UserName,
    /// Its SIDs, as far as they were known then.
    pub sids: Vec<UserName>,
    /// A row has named it by one of them.
    pub is_by_sid: bool,
    /// What the imports have said about it.
    pub status: AccountStatus,
}

/// A page of the accounts that have not ended, in the domain with the SID `domain`. Each has a present name of its person, if there is
/// one, and then its SID. The next page begins `after` the last SID.
///
/// People who first signed in within a day before `now` are left out, because a controller that lags may still lack them.
///
/// # Errors
/// [`StateError`] if the storage fails.
pub fn enabled_in<R: Rows>(
    rows: &R,
    domain: &str,
    after: Option<&UserName>,
    now: Timestamp,
) -> Result<Vec<Vec<UserName>>, StateError> {
    let (mut accounts, mut after) = (Vec::new(), after.cloned());
    while accounts.len() < LISTED_ACCOUNTS_MAX
        && let Some((sid, person)) = Person::next_sid(rows, domain, after.as_ref())?
    {
        let present = || person.names.iter().filter(|own| own.until.is_none()).map(|own| &own.name);
        let has_ended = Disabled::of(rows, &person)?
            .is_some_and(|mark| mark.accounts.iter().any(|ended| ended.sids.contains(&sid)));
        let is_new =
            person.binding.as_ref().is_some_and(|binding| now.0.saturating_sub(binding.at.0) < DAY_MS);
        let is_of_domain = sid.is_sid() && sid.sid_domain() == domain;
        if is_of_domain && present().any(|name| *name == sid) && !has_ended && !is_new {
            accounts.push(present().find(|name| !name.is_sid()).into_iter().chain([&sid]).cloned().collect());
        }
        after = Some(sid);
    }
    Ok(accounts)
}

/// The last import of a whole directory that has left no leaver out, or else the first one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DirectoryRun {
    /// When it ended.
    pub at: Timestamp,
}

impl AddedRow for DirectoryRun {
    const TABLE: u8 = 171;
}

/// Finds out who has something to lose. Most disabled accounts of a directory are of people whom the cluster has never met.
#[derive(Debug, Default)]
pub struct Stakes {
    /// The account names of all profiles. They are read when they are first needed.
    staff: Option<BTreeSet<String>>,
}

impl Stakes {
    /// Whether importing `account` would end somebody who has a machine, a sign-in or a profile.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails.
    pub fn are_ended_by<R: Rows>(&mut self, rows: &R, account: &ImportedAccount) -> Result<bool, StateError> {
        if !account.status.has_ended() || account.names.iter().any(is_built_in) {
            return Ok(false);
        }
        let described = Person::described_by(rows, &account.names_by_holder(rows)?)?;
        let is_linked = described.is_none_or(|person| !person.has_other_sid(&account.names));
        let mut ending = Vec::new();
        for name in account.names.iter().take(STATED_NAMES_MAX) {
            let ends = match Person::named(rows, name)? {
                Some(holder) => {
                    !holder.has_other_sid(&account.names) && Disabled::of(rows, &holder)?.is_none()
                }
                None => is_linked,
            };
            ending.extend(ends.then(|| name.clone()));
        }
        Ok(self.of(rows, &ending)?.is_some())
    }

    /// A machine of the people with these `names`, or [`MachineId::none`] if they have only a sign-in or a profile.
    pub(crate) fn of<R: Rows>(
        &mut self,
        rows: &R,
        names: &[UserName],
    ) -> Result<Option<MachineId>, StateError> {
        let (domains, mut all, mut has_signed_in) =
            (policy::lookup::policy(rows)?.domains, BTreeSet::new(), false);
        for name in names {
            all.extend(UserNames::of(rows, &domains, name)?.iter().cloned());
            has_signed_in |= Person::named(rows, name)?.is_some_and(|person| person.binding.is_some());
        }
        for name in &all {
            if let Some(row) = rows.rows::<UserMachine>(&UserMachine::prefix(name), None, 1)?.pop() {
                return Ok(Some(row.machine));
            }
        }
        if self.staff.is_none() {
            let mut staff = BTreeSet::new();
            for profile in rows.rows::<ProfileRecord>(&[], None, PROFILES_MAX)? {
                staff.extend((!is_nobodys(rows, &profile.name)?).then(|| person_of(&profile.name)));
            }
            self.staff = Some(staff);
        }
        let has_profile =
            self.staff.iter().any(|staff| all.iter().any(|name| staff.contains(&person_of(name.name()))));
        Ok((has_profile || has_signed_in).then(MachineId::none))
    }
}
