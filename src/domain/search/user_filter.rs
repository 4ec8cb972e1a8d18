//! The part of a search that concerns people: it finds only keys that the named user may have, and the end user who
//! asks.

use strongroom_values::ids::{Timestamp, UserName};

use super::find::Query;
use crate::computers::{Access, Computer};
use crate::keys::StoredKey;
use crate::people::UserNames;
use crate::state::{Rows, StateError};
use crate::ties::account::Account;
use crate::ties::assignments::Assignment;

pub(super) struct UserFilter {
    /// The names of the user in the query.
    asked: Option<UserNames>,
    /// The names of the end user who asks.
    own: Option<UserNames>,
    /// An end user who names somebody else must not learn who else uses a machine.
    names_another: bool,
    /// Both of them, for the rule of ties.
    accounts: Vec<Account>,
    /// The time of the search; `None` if assignments do not matter.
    at: Option<Timestamp>,
    /// The access of the machine whose keys are being read.
    access: Option<Access>,
}

impl UserFilter {
    pub fn new(rows: &dyn Rows, query: &Query, at: Timestamp) -> Result<Self, StateError> {
        let names =
            |user: &Option<UserName>| user.as_ref().map(|user| UserNames::of(rows, &query.domains, user));
        let (asked, own) = (names(&query.user).transpose()?, names(&query.seen_by).transpose()?);
        let names_another =
            own.as_ref().zip(query.user.as_ref()).is_some_and(|(own, user)| !own.contains(user));
        let names_user = asked.is_some() || own.is_some();
        let accounts = query
            .user
            .iter()
            .chain(&query.seen_by)
            .map(|user| Account::named(rows, user))
            .collect::<Result<_, _>>()?;
        Ok(Self { asked, own, names_another, accounts, at: names_user.then_some(at), access: None })
    }

    pub fn asked_names(&self) -> Vec<UserName> {
        self.asked.iter().flat_map(UserNames::iter).cloned().collect()
    }

    pub fn admits_machine(&self, machine: &Computer) -> bool {
        let users = if self.at.is_some() { machine.access.user_names() } else { machine.access.users() };
        !self.names_another && self.people().all(|names| users.iter().any(|user| names.contains(user)))
    }

    pub fn admits_key(
        &mut self,
        rows: &dyn Rows,
        machine: &Computer,
        key: &StoredKey,
    ) -> Result<bool, StateError> {
        let Some(at) = self.at else { return Ok(true) };
        let access = &machine.access;
        let mut admits = true;
        for account in &self.accounts {
            admits = admits && access.reason(rows, account, &key.key, at)?.gives_key();
        }
        if self.access.as_ref().is_none_or(|last| last.machine != machine.id) {
            self.access = Some(access.clone());
        }
        Ok(admits)
    }

    /// Whether the answer may name `user`.
    pub fn may_name(&self, user: &UserName, asked_only: bool) -> bool {
        self.own.as_ref().is_none_or(|own| own.contains(user))
            && (!asked_only || self.asked.as_ref().is_some_and(|asked| asked.contains(user)))
    }

    /// The name under which the machine of the last admitted key has the person of the query, if its list has another.
    pub fn name_on_machine(&self, asked_only: bool) -> Option<UserName> {
        let mut names = self.access.iter().flat_map(|access| access.current()).flat_map(Assignment::names);
        names.find(|user| self.may_name(user, asked_only)).cloned()
    }

    fn people(&self) -> impl Iterator<Item = &UserNames> {
        self.asked.iter().chain(&self.own)
    }
}
