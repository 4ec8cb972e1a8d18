//! People: the names that belong to one person, and that person's account at the identity provider.
//!
//! For example, `CORP\kim`, `kim@corp.example` and a SID may be *linked* as the names of one person. A name has one
//! holder. It passes to another account once an officer has released it, or its holder was renamed. Most users need no
//! row here, because they have one name and never sign in to the portal.
//!
//! Only sign-ins at the identity provider and imports link names. A device cannot, or it could declare that its own
//! user is any other person.

use serde::{Deserialize, Serialize};
use strongroom_values::ids::{Invalid, PersonId, RequestId, Timestamp, UserName};
use strongroom_values::named;
use strongroom_values::refusal::Refusal;
use strongroom_values::typed::lower;

use super::accounts::ImportedAccount;
use super::leavers::Disabled;
use crate::callers::source::Subject;
use crate::policy::{self, Domains};
use crate::state::rows::row;
use crate::state::{Rows, RowsExt as _, StateError};

/// Most names of a person. Former ones are dropped first.
pub const PERSON_NAMES_MAX: usize = 16;
/// Most names in one sign-in, or in one row of an imported table.
pub const STATED_NAMES_MAX: usize = 8;
/// The prefix of the index keys of accounts at the identity provider.
const SUBJECT_PREFIX: &str = "subject\0";

/// A person.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Person {
    /// The id, which only the [index](PersonIndex) uses.
    pub id: PersonId,
    /// The account, once the person has signed in.
    pub binding: Option<Binding>,
    /// The names, the oldest first.
    pub names: Vec<PersonName>,
}

/// The account of a person at the identity provider.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Binding {
    /// The account.
    pub subject: Subject,
    /// The name at the first sign-in. The person acts under it even after a rename, so that a rename neither resets the
    /// reveal limits nor lets people approve their own requests.
    pub name: UserName,
    /// When the person first signed in with the account.
    pub at: Timestamp,
}

/// One name of a person.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PersonName {
    /// The name.
    pub name: UserName,
    /// Where it comes from.
    pub source: NameSource,
    /// When another name replaced this one; `None` for a current name. For example, if `CORP\kim` became `CORP\klee` on
    /// 1 May, a later assignment of `CORP\kim` may belong to a new employee, and does not count for this person.
    pub until: Option<Timestamp>,
}

/// Where a name comes from.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum NameSource {
    /// The person has signed in with it.
    SignIn,
    /// An additional claim of the identity provider.
    Claim,
    /// An imported table.
    Import,
}

named!(NameSource:
    SignIn = "sign-in",
    Claim = "claim",
    Import = "import",
);

/// Index row: a person by a name or by an account.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PersonIndex {
    /// The row key. For a name, the account name comes before the domain, because staff are looked up without a domain.
    pub key: String,
    /// The person.
    pub person: PersonId,
}

/// The names under which assignments belong to one person, each with its [`PersonName::until`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct UserNames(Vec<(UserName, Option<Timestamp>)>);

impl UserNames {
    /// The names of the person called `user`: the linked names, and the same account names under the aliases that
    /// `domains` lists for their domains.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails; the same holds for all functions below.
    pub fn of(rows: &dyn Rows, domains: &Domains, user: &UserName) -> Result<Self, StateError> {
        let mut names = match Person::named(rows, user)? {
            Some(person) => person.names.into_iter().map(|entry| (entry.name, entry.until)).collect(),
            None => vec![(user.clone(), None)],
        };
        let linked = names.clone();
        for (name, until) in linked.clone() {
            for guess in domains.names_of(&name).into_iter().skip(1) {
                // The policy's aliases only suggest that the account has the same name in both domains. The guess is
                // wrong if either person is known to have another name in the other's domain.
                let is_refuted = linked.iter().any(|(linked_name, _)| is_in_domain_of(linked_name, &guess))
                    || Person::named(rows, &guess)?.is_some_and(|other| {
                        other.names.iter().any(|entry| is_in_domain_of(&entry.name, &name))
                    });
                if !is_refuted {
                    names.push((guess, until));
                }
            }
        }
        Ok(Self(names))
    }

    /// Like [`UserNames::of`], with the domain aliases of the current policy.
    pub fn in_force(rows: &dyn Rows, user: &UserName) -> Result<Self, StateError> {
        Self::of(rows, &policy::PreparedUserRules::in_force(rows)?.domains, user)
    }

    /// The names, former ones included.
    pub fn iter(&self) -> impl Iterator<Item = &UserName> {
        self.0.iter().map(|(name, _)| name)
    }

    /// Each name, with the time until which the person had it.
    pub(crate) fn with_ends(&self) -> impl Iterator<Item = &(UserName, Option<Timestamp>)> {
        self.0.iter()
    }

    /// The names that the person still has.
    pub fn current(&self) -> impl Iterator<Item = &UserName> {
        self.0.iter().filter(|(_, until)| until.is_none()).map(|(name, _)| name)
    }

    /// Whether `user` is one of the names.
    pub fn contains(&self, user: &UserName) -> bool {
        self.iter().any(|name| name == user)
    }

    /// Whether the person is known not to have `sid`, because they have a different SID in the same domain.
    pub(crate) fn lack_sid(&self, sid: &UserName) -> bool {
        let is_of_same_domain = |name: &UserName| name.is_sid() && name.sid_domain() == sid.sid_domain();
        self.iter().any(is_of_same_domain) && !self.contains(sid)
    }

    /// Just these `names`.
    pub(crate) fn only(names: &[UserName]) -> Self {
        Self(names.iter().map(|name| (name.clone(), None)).collect())
    }

    /// Adds the names of `other`, which knows better until when they were in use.
    pub(crate) fn extend(&mut self, other: Self) {
        self.0.retain(|(name, _)| !other.contains(name));
        self.0.extend(other.0);
    }
}

impl Person {
    /// The holder of `name`.
    pub fn named(rows: &dyn Rows, name: &UserName) -> Result<Option<Self>, StateError> {
        Self::indexed(rows, &name_key(name))
    }

    /// The person with this account.
    pub fn of_subject(rows: &dyn Rows, subject: &Subject) -> Result<Option<Self>, StateError> {
        Self::indexed(rows, &subject_key(subject))
    }

    /// Whether anybody had signed in at the identity provider before the time `at`. Checks only a sample of accounts.
    pub fn any_signed_in_before(rows: &dyn Rows, at: Timestamp) -> Result<bool, StateError> {
        const SAMPLE: usize = 100;
        for PersonIndex { person, .. } in rows.rows(SUBJECT_PREFIX.as_bytes(), None, SAMPLE)? {
            if rows.required::<Self>(person.0.as_bytes())?.binding.is_some_and(|binding| binding.at < at) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// The known names with this `account` name in any domain; at most [`PERSON_NAMES_MAX`].
    pub fn names_like(rows: &dyn Rows, account: &str) -> Result<Vec<UserName>, StateError> {
        Self::first_names_like(rows, account, PERSON_NAMES_MAX)
    }

    pub(crate) fn first_names_like(
        rows: &dyn Rows,
        account: &str,
        max: usize,
    ) -> Result<Vec<UserName>, StateError> {
        let found: Vec<PersonIndex> = rows.rows(account_prefix(account).as_bytes(), None, max)?;
        let mut names = Vec::new();
        for PersonIndex { key, person } in found {
            let person: Self = rows.required(person.0.as_bytes())?;
            names.extend(person.names.into_iter().map(|entry| entry.name).find(|name| name_key(name) == key));
        }
        Ok(names)
    }

    /// The next known name after `after` that begins with the domain SID `domain`, and its holder.
    pub(crate) fn next_sid(
        rows: &dyn Rows,
        domain: &str,
        after: Option<&UserName>,
    ) -> Result<Option<(UserName, Self)>, StateError> {
        let (prefix, after) = (format!("name\0{}-", lower(domain)), after.map(name_key));
        let next = rows.rows::<PersonIndex>(prefix.as_bytes(), after.as_deref().map(str::as_bytes), 1)?.pop();
        let Some(PersonIndex { key, person }) = next else { return Ok(None) };
        let person: Self = rows.required(person.0.as_bytes())?;
        let name = person.names.iter().map(|entry| &entry.name).find(|name| name_key(name) == key).cloned();
        Ok(name.map(|name| (name, person)))
    }

    fn indexed(rows: &dyn Rows, key: &str) -> Result<Option<Self>, StateError> {
        let index: Option<PersonIndex> = rows.row(key.as_bytes())?;
        index.map(|index| rows.required(index.person.0.as_bytes())).transpose()
    }

    /// The index rows for the person's names and account.
    pub fn index(&self) -> Vec<PersonIndex> {
        let names = self.names.iter().map(|entry| name_key(&entry.name));
        let keys = names.chain(self.binding.iter().map(|binding| subject_key(&binding.subject)));
        keys.map(|key| PersonIndex { key, person: self.id }).collect()
    }

    /// The people that a sign-in changes, in their new state. The account `subject` signs in as `name`, and the
    /// identity provider lists its other names in `claimed`. The person who signs in comes last, and is left out if
    /// unchanged. The inner error says that `name` belongs to another account.
    pub fn after_sign_in(
        rows: &dyn Rows,
        (subject, name, claimed): (&Subject, &UserName, &[UserName]),
        at: Timestamp,
    ) -> Result<Result<Vec<Self>, Refusal>, StateError> {
        let (by_subject, holder) = (Self::of_subject(rows, subject)?, Self::named(rows, name)?);
        let is_of_another = |other: &Self| {
            other.binding.as_ref().map_or(other.has_other_sid(claimed), |bound| bound.subject != *subject)
        };
        if holder.as_ref().is_some_and(is_of_another) {
            return Ok(Err(taken(name)));
        }
        let before = by_subject.or(holder);
        let mut person = before.clone().unwrap_or_else(|| Self::new(name, at));
        person.binding.get_or_insert_with(|| Binding { subject: subject.clone(), name: name.clone(), at });
        let mut changed: Vec<Self> = Vec::new();
        let stated = claimed.iter().filter(|other| *other != name).map(|other| (other, NameSource::Claim));
        for (stated, source) in stated.chain([(name, NameSource::SignIn)]) {
            if let Some(other) = Self::named(rows, stated)?.filter(|other| other.id != person.id) {
                if is_of_another(&other) {
                    continue;
                }
                // The identity provider overrules an imported table.
                let index = changed.iter().position(|earlier| earlier.id == other.id);
                let mut other = index.map_or(other, |index| changed.remove(index));
                other.names.retain(|entry| entry.name != *stated);
                changed.push(other);
            }
            // A new sign-in name replaces the earlier ones. A claim replaces claimed and imported names in its domain.
            let is_replaced = |old: &&mut PersonName| match source {
                NameSource::SignIn => old.source == source && !claimed.contains(&old.name),
                _ => {
                    old.source != NameSource::SignIn
                        && is_in_domain_of(&old.name, stated)
                        && !claimed.contains(&old.name)
                }
            };
            for old in person
                .names
                .iter_mut()
                .filter(|old| old.name != *stated && old.name != *name)
                .filter(is_replaced)
            {
                old.until.get_or_insert(at);
            }
            person.add(stated, source);
        }
        if before.as_ref() != Some(&person) {
            changed.push(person);
        }
        Ok(Ok(changed))
    }

    /// The new state of the person whom a row of an imported table describes, if it changes. Also returns a refusal if
    /// a name belongs to another person. The row replaces earlier rows about this person.
    pub fn after_import(
        rows: &dyn Rows,
        names: &[UserName],
        at: Timestamp,
    ) -> Result<(Option<Self>, Option<Refusal>), StateError> {
        Self::after_row(rows, names, None, at)
    }

    /// Like [`Person::after_import`], for a row that may come with an `account` and its status. A disabled account
    /// keeps all its names, because leavers are often renamed while their computers still have the old name.
    pub(crate) fn after_row(
        rows: &dyn Rows,
        names: &[UserName],
        account: Option<&ImportedAccount>,
        at: Timestamp,
    ) -> Result<(Option<Self>, Option<Refusal>), StateError> {
        let Some(first) = names.first().filter(|_| names.len() <= STATED_NAMES_MAX) else {
            return Ok((
                None,
                Some(
                    Invalid::new("names", format!("The list must have 1 to {STATED_NAMES_MAX} entries."))
                        .into(),
                ),
            ));
        };
        let before = Self::described_by(rows, names)?;
        if before.as_ref().is_some_and(|person| person.has_other_sid(names)) {
            return Ok((None, Some(taken(first))));
        }
        let mut person = before.clone().unwrap_or_else(|| Self::new(first, at));
        let is_enabled = account.is_none_or(|account| !account.status.has_ended())
            && Disabled::of(rows, &person)?.is_none();
        let is_of_directory = account.is_some_and(|account| account.is_of_directory);
        let is_renamed = account.is_some_and(|account| account.is_renamed);
        if is_of_directory || is_renamed {
            // Keep a replaced name as a former name: computers still have it, and a new employee may get it later.
            let new_names = Vec::from_iter(
                names.iter().filter(|name| person.names.iter().all(|entry| entry.name != **name)),
            );
            for entry in person.names.iter_mut().filter(|entry| entry.source == NameSource::Import) {
                if names.contains(&entry.name) {
                    entry.until = None;
                } else if (is_enabled || is_renamed)
                    && new_names.iter().any(|name| is_in_domain_of(name, &entry.name))
                {
                    entry.until.get_or_insert(at);
                }
            }
        }
        if is_enabled && !is_of_directory {
            // A table with one name per person says nothing about their other names.
            let is_kept = |entry: &PersonName| names.len() == 1 || entry.until.is_some();
            person.names.retain(|entry| {
                entry.source != NameSource::Import || names.contains(&entry.name) || is_kept(entry)
            });
        }
        let mut refusal = None;
        for name in names {
            match Self::named(rows, name)? {
                None => person.add(name, NameSource::Import),
                Some(holder) if holder.id != person.id => refusal = Some(taken(name)),
                Some(_) => {}
            }
        }
        Ok((Some(person).filter(|person| before.as_ref() != Some(person)), refusal))
    }

    /// The person whom a valid row of a table describes: the holder of its SID, which survives a rename, or else the
    /// holder of its first name.
    pub(crate) fn described_by(rows: &dyn Rows, names: &[UserName]) -> Result<Option<Self>, StateError> {
        let Some(first) = names.first().filter(|_| names.len() <= STATED_NAMES_MAX) else { return Ok(None) };
        let by_sid = names.iter().find(|name| name.is_sid()).map(|sid| Self::named(rows, sid)).transpose()?;
        by_sid.flatten().map_or_else(|| Self::named(rows, first), |person| Ok(Some(person)))
    }

    /// A person with these `names`, which nobody holds. `None` if there are none.
    pub(crate) fn with_names(names: &[UserName], at: Timestamp) -> Option<Self> {
        let mut person = Self::new(names.first()?, at);
        names.iter().for_each(|name| person.add(name, NameSource::Import));
        Some(person)
    }

    fn new(name: &UserName, at: Timestamp) -> Self {
        let id = PersonId(RequestId::derived(&[name.folded().as_bytes(), &at.0.to_be_bytes()]).0);
        Self { id, binding: None, names: Vec::new() }
    }

    fn add(&mut self, name: &UserName, source: NameSource) {
        match self.names.iter_mut().find(|entry| entry.name == *name) {
            Some(entry) if entry.source == NameSource::SignIn => entry.until = None,
            Some(entry) => (entry.source, entry.until) = (source, None),
            None => self.names.push(PersonName { name: name.clone(), source, until: None }),
        }
        if self.names.len() > PERSON_NAMES_MAX {
            let is_bound =
                |entry: &PersonName| self.binding.as_ref().is_some_and(|bound| bound.name == entry.name);
            let entries = self.names.iter().enumerate();
            // Drop the oldest former name, or else the oldest current one. Never drop the name of the first sign-in.
            let evicted = entries
                .min_by_key(|(_, entry)| (is_bound(entry), entry.until.is_none()))
                .map(|(index, _)| index);
            self.names.remove(evicted.unwrap_or_default());
        }
    }

    /// Whether `names` belong to a different Windows account: both sides have a SID, and they share none. Other names
    /// may still be the same.
    pub(crate) fn has_other_sid(&self, names: &[UserName]) -> bool {
        let sids = || self.names.iter().map(|entry| &entry.name).filter(|name| name.is_sid());
        sids().next().is_some()
            && names.iter().any(UserName::is_sid)
            && !sids().any(|sid| names.contains(sid))
    }
}

/// The refusal of a name that another person holds.
pub fn taken(name: &UserName) -> Refusal {
    Refusal::Denied(format!(
        "the name {name} is recorded for a different account. If that account no longer exists, an officer \
         can free the name with `strongroom person release '{name}'`, which also unassigns that account's \
         computers"
    ))
}

pub(crate) fn is_in_domain_of(one: &UserName, other: &UserName) -> bool {
    lower(one.domain()) == lower(other.domain())
}

fn account_prefix(account: &str) -> String {
    format!("name\0{}\0", lower(account))
}

fn name_key(name: &UserName) -> String {
    account_prefix(name.name()) + &lower(name.domain())
}

fn subject_key(subject: &Subject) -> String {
    format!("{SUBJECT_PREFIX}{subject}")
}

row!(Person, Person, |person| person.id.0.as_bytes().to_vec());

row!(PersonIndex, PersonIndex, |row| row.key.as_bytes().to_vec());
