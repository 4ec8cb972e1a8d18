//! The accounts in an import, and how they set and clear the [mark](super::leavers) of a disabled person.
//!
//! When in doubt, a person stays disabled. Only the account that has set a mark can clear it, and only for a cause that
//! the row reports on. For example, a row that says "not disabled" but has no expiry does not enable an expired
//! account.

use serde::{Deserialize, Serialize};
use strongroom_values::ids::{Timestamp, UserName};
use strongroom_values::refusal::Refusal;

use super::Person;
use super::leavers::Disabled;
use super::person::{NameSource, STATED_NAMES_MAX};
use crate::state::{Rows, StateError};

/// Most accounts in the mark of one person. A further account is recorded only once one of these is enabled.
pub(crate) const ENDED_ACCOUNTS_MAX: usize = 8;

/// What an import says about an account. A field is `None` if the source does not know.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AccountStatus {
    /// An administrator has disabled the account.
    pub is_disabled: Option<bool>,
    /// The account's expiry date has passed.
    pub is_expired: Option<bool>,
}

impl AccountStatus {
    /// Disabled, whether it has expired or not.
    pub const DISABLED: Self = Self { is_disabled: Some(true), is_expired: None };

    /// Expired, and not disabled.
    pub const EXPIRED: Self = Self { is_disabled: Some(false), is_expired: Some(true) };

    /// Neither disabled nor expired.
    pub const ENABLED: Self = Self { is_disabled: Some(false), is_expired: Some(false) };

    /// Whether the account is known to be disabled or expired.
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
    /// The account's names, as in a row of a table of people.
    pub names: Vec<UserName>,
    /// Whether the account is disabled or expired.
    pub status: AccountStatus,
    /// The row comes straight from the directory, rather than from a table. A directory knows only the names in its own
    /// domains, so the person keeps all others.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_of_directory: bool,
    /// A table's row [renames the person](Self::is_rename), so the names that it replaces are kept as former names.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_renamed: bool,
    /// The account is past the importer's limit on leavers, so it gets a [provisional](Disabled::is_provisional) mark.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_provisional: bool,
}

impl ImportedAccount {
    /// The people who may be this account, each with the first of its names that they hold. There can be several,
    /// because a sign-in or a table may have known only some of the account's names.
    pub(crate) fn holders(&self, rows: &dyn Rows) -> Result<Vec<(&UserName, Person)>, StateError> {
        let mut holders: Vec<(_, Person)> = Vec::new();
        for name in self.names.iter().take(STATED_NAMES_MAX) {
            let is_new = |holder: &Person| holders.iter().all(|(_, found)| found.id != holder.id);
            let holder = Person::named(rows, name)?
                .filter(|person| !person.has_other_sid(&self.names) && is_new(person));
            holders.extend(holder.map(|holder| (name, holder)));
        }
        Ok(holders)
    }

    /// The people whose mark this row sets or clears: its holders, and those whom a salvage has marked in their place.
    pub(crate) fn affected_people(&self, rows: &dyn Rows) -> Result<Vec<(UserName, Person)>, StateError> {
        let mut people =
            Vec::from_iter(self.holders(rows)?.into_iter().map(|(name, person)| (name.clone(), person)));
        let mut names = Vec::from_iter(self.names.iter().take(STATED_NAMES_MAX).cloned());
        for (_, holder) in &people {
            names.extend(Disabled::of(rows, holder)?.into_iter().flat_map(|mark| mark.parts));
        }
        for name in names {
            // The SID of a placeholder from a salvage may be forged, and must not keep a real leaver from being marked.
            let is_ended = self.status.has_ended() && self.names.contains(&name);
            if people.iter().flat_map(|(_, person)| &person.names).all(|entry| entry.name != name)
                && let Some(person) = Person::named(rows, &name)?
                && let Some(mark) = Disabled::of(rows, &person)?
                && (mark.accounts.iter().any(|ended| self.is(ended)) || (mark.is_of_stand_in && is_ended))
            {
                people.push((name, person));
            }
        }
        Ok(people)
    }

    /// The account's names, in the order for linking, where the first name selects the person. For a row from a
    /// directory, a name that already has a holder, for example from a sign-in, is moved to the front. A table's order
    /// is kept.
    pub(crate) fn names_for_linking(&self, rows: &dyn Rows) -> Result<Vec<UserName>, StateError> {
        let mut names = self.names.clone();
        let first = self.holders(rows)?.into_iter().next().filter(|_| self.is_of_directory);
        if let Some(index) = first.and_then(|(held, _)| names.iter().position(|name| name == held)) {
            names[..=index].rotate_right(1);
        }
        Ok(names)
    }

    /// The mark of `holder` after this row is imported at the time `at`; `None` if no account is left disabled or
    /// expired.
    pub(crate) fn mark_after_import(
        &self,
        holder: &Person,
        old: Option<&Disabled>,
        at: Timestamp,
    ) -> Option<Disabled> {
        let (name, is_by_sid) = (self.names.first()?, self.sids().next().is_some());
        let mut mark =
            old.cloned().unwrap_or(Disabled { since: at, is_provisional: true, ..Disabled::default() });
        mark.is_provisional &= self.is_provisional || !self.status.has_ended();
        mark.spared_staff.retain(|_| !self.status.has_ended());
        let accounts = &mut mark.accounts;
        let is_known = accounts.iter().any(|ended| self.is(ended) || (!is_by_sid && ended.name == *name));
        for ended in accounts.iter_mut().filter(|ended| self.is(ended)) {
            (ended.status, ended.is_by_sid) = (self.status.or(ended.status), is_by_sid);
        }
        if !is_known && accounts.len() < ENDED_ACCOUNTS_MAX {
            let holder_sids = holder.names.iter().map(|entry| &entry.name).filter(|linked| linked.is_sid());
            let sids =
                if is_by_sid { self.sids().cloned().collect() } else { holder_sids.cloned().collect() };
            accounts.push(EndedAccount { name: name.clone(), sids, is_by_sid, status: self.status });
        }
        accounts.retain(|ended| ended.status.has_ended());
        (!accounts.is_empty()).then_some(mark)
    }

    /// Refuses this row if it would enable an account in the `mark` of `holder`, but may describe another person with
    /// the same name.
    pub(crate) fn doubt(&self, holder: &Person, mark: &Disabled) -> Option<Refusal> {
        let is_doubted = |ended: &&EndedAccount| !self.is(ended) && !self.status.or(ended.status).has_ended();
        let ended = mark.accounts.iter().find(is_doubted)?;
        let proof = match ended.sids.first().filter(|_| ended.is_by_sid) {
            Some(sid) => format!("has {sid}"),
            None => format!("begins with {} and has no SID", ended.name),
        };
        let expiry = if ended.status.is_expired == Some(true) { ", with its expiry," } else { "" };
        // Suggest the sign-in name if there is one, because only its release frees all the other names too.
        let current = holder.names.iter().filter(|entry| entry.until.is_none());
        let released = current
            .max_by_key(|entry| (entry.source == NameSource::SignIn, !entry.name.is_sid()))
            .map_or(&ended.name, |entry| &entry.name);
        Some(Refusal::Denied(format!(
            "the account {} is disabled or deleted, and this row may describe a different person with the \
             same name. If it is the same person, import a row that enables the account{expiry} and that \
             {proof}. Otherwise an officer runs `strongroom person release '{released}'`",
            ended.name
        )))
    }

    /// Whether this row is known to describe the `ended` account. Only the SIDs in `ended` count, because a SID that
    /// the person has gained since may belong to somebody else with the same name.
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
    /// The first name in the row that reported the account as disabled or expired.
    pub name: UserName,
    /// The account's SIDs, as far as they were known at that time.
    pub sids: Vec<UserName>,
    /// A row has identified the account by SID, so only a row with that SID can enable it.
    pub is_by_sid: bool,
    /// What the imports have said about it.
    pub status: AccountStatus,
}
