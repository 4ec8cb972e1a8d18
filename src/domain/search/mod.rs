//! The search for whatever a caller says: a key id, or a part of a machine's name, its serial number, its user or its
//! model.
//!
//! | file | contents |
//! |---|---|
//! | `find`, `user_filter` | keys by their id, their machine or their user |
//! | `term` | the typed text, and what it can mean |
//! | `list` | all matches at once, for the list of computers |
//! | `summary` | what a result says about a machine, and why it has no key |
//!
//! Every candidate is checked against the rows, and every key comes from [`find_at`]. So a search shows no key
//! that `find` would hide.
//!
//! The role `helpdesk` must learn a user's name from the caller. For that role only a whole account name matches, and
//! parts of names change nothing in the answer.

pub mod find;
pub mod list;
pub mod summary;
pub mod term;
mod user_filter;

use std::collections::BTreeSet;

use strongroom_values::ids::{Invalid, MachineId, Timestamp, UserName};
use strongroom_values::named;

use self::find::{FIND_LIMIT_MAX, FoundKey, LookupError, Query};
pub use self::find::{find, find_at, find_briefly, find_briefly_at};
use self::summary::{MachineSummary, NoKey};
use self::term::Term;
use crate::computers::names::{find_by_name, is_same_domain};
use crate::computers::{self, Computer};
use crate::keys::prefix::KeyIdPrefix;
use crate::naming::split_records::SplitRecord;
use crate::people::{Person, UserNames};
use crate::reports::kept::KeptCensus;
use crate::reports::kept::names::searched_names;
use crate::reports::kept::needle::{Field, Needle, fold};
use crate::state::{Rows, RowsExt as _, StateError};

/// Most machines found, if no limit is given.
pub const MACHINES_DEFAULT: usize = 20;
/// Most candidates that one search checks. If there are more, the result is truncated.
pub const CANDIDATES_MAX: usize = 2_000;
/// Most machines that it passes over beside those, because the caller may not see them.
const HIDDEN_MAX: usize = 20_000;
/// Most domains in which a user name without a domain is looked up. The census finds it in the others.
const DOMAINS_MAX: usize = 16;

/// The result of a search.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SearchResult {
    /// The machines: those of a key id, then those of a whole name, then those of a part of a name. If there are none,
    /// those of a model.
    pub machines: Vec<FoundMachine>,
    /// If nothing matches: the machines with a key id that differs by one character, or by two that are swapped.
    pub suggestions: Vec<FoundMachine>,
    /// There may be more machines or keys than these.
    pub truncated: bool,
    /// The census lacks changes, so only key ids and exact names are sure to be found.
    pub indexing: bool,
}

/// A machine that matches.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FoundMachine {
    /// Its id.
    pub id: MachineId,
    /// What has matched.
    pub found_by: FoundBy,
    /// The name, serial number or user that has matched. Empty for a key id, an exact name and a model.
    pub found_as: String,
    /// Its description and state. An end user gets none of it.
    pub summary: MachineSummary,
    /// The keys with the id, or the keys that the user may have, or else all its keys.
    pub keys: Vec<FoundKey>,
    /// The reason, if there are no keys.
    pub no_key: Option<NoKey>,
}

/// What has matched.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FoundBy {
    /// The id of a key.
    KeyId,
    /// A name, the serial number or the model of the machine.
    Name,
    /// A current user of the machine.
    User,
}

named!(FoundBy:
    KeyId = "key-id",
    Name = "name",
    User = "user",
);

/// Searches for `term` at the time `at`. `query` has no filters: it says what the caller may see, and its limit counts
/// machines. All machines together have at most [`FIND_LIMIT_MAX`] keys.
///
/// # Errors
/// [`LookupError::Invalid`] if the limit is above [`FIND_LIMIT_MAX`]; [`LookupError::State`] if the storage fails.
pub fn search(
    rows: &dyn Rows,
    census: &KeptCensus,
    term: &Term,
    query: &Query,
    at: Timestamp,
) -> Result<SearchResult, LookupError> {
    let limit = match query.limit {
        0 => MACHINES_DEFAULT,
        limit if limit <= FIND_LIMIT_MAX => limit,
        _ => return Err(Invalid::new("limit", format!("at most {FIND_LIMIT_MAX}")).into()),
    };
    let mut search = Search::new(rows, term, query, at, limit)?;
    search.by_key_ids(term.key_id())?;
    let is_key_id = !search.found.machines.is_empty();
    search.by_exact_names()?;
    if let Some(own) = search.own.clone() {
        // The number of other people's machines must not show in the answer, so the census is not asked.
        search.among_machines_of(&own)?;
    } else {
        search.by_exact_users()?;
        // The usual search, for the id on a locked screen, needs no scan.
        if !is_key_id {
            search.by_parts(census, search.needles())?;
            if search.found.machines.is_empty() {
                search.by_model(census)?;
            }
            search.found.indexing = !census.is_current;
        }
    }
    if search.found.machines.is_empty() {
        search.by_key_ids(term.similar_key_ids())?;
        search.found.suggestions = std::mem::take(&mut search.found.machines);
    }
    Ok(search.found)
}

/// A search that is being answered. It takes no more candidates once its result is truncated.
struct Search<'a> {
    rows: &'a dyn Rows,
    term: &'a Term,
    query: &'a Query,
    at: Timestamp,
    /// The names of the caller, if that is an end user.
    own: Option<UserNames>,
    limit: usize,
    /// How many candidates were checked.
    candidates: usize,
    hidden: usize,
    keys_left: usize,
    found: SearchResult,
}

/// Why a machine is a candidate.
enum Clue<'a> {
    Keys(Vec<FoundKey>),
    ExactName,
    ExactUser(&'a UserName),
    /// One of these may match.
    Needles(&'a [Needle]),
    /// Its manufacturer and model may contain this folded text.
    Product(&'a str),
}

/// A clue that the rows have confirmed.
enum Match {
    Keys(Vec<FoundKey>),
    Name(String),
    User(UserName),
}

impl<'a> Search<'a> {
    fn new(
        rows: &'a dyn Rows,
        term: &'a Term,
        query: &'a Query,
        at: Timestamp,
        limit: usize,
    ) -> Result<Self, StateError> {
        let own = query.seen_by.as_ref().map(|user| UserNames::of(rows, &query.domains, user)).transpose()?;
        let (keys_left, found) = (FIND_LIMIT_MAX, SearchResult::default());
        Ok(Self { rows, term, query, at, own, limit, candidates: 0, hidden: 0, keys_left, found })
    }

    fn by_key_ids(&mut self, prefixes: impl IntoIterator<Item = KeyIdPrefix>) -> Result<(), LookupError> {
        let mut keys = Vec::new();
        for prefix in prefixes {
            let query = Query { key_id_prefix: Some(prefix), limit: FIND_LIMIT_MAX, ..self.query.clone() };
            keys.extend(find::find_at(self.rows, &query, self.at)?.keys);
            if keys.len() >= FIND_LIMIT_MAX {
                break;
            }
        }
        let is_cut = keys.len() >= FIND_LIMIT_MAX;
        keys.truncate(FIND_LIMIT_MAX);
        while let Some(id) = keys.first().map(|first| first.key.machine.clone()) {
            let own = keys.extract_if(.., |found| found.key.machine == id).collect();
            self.offer(&id.row_key(), Clue::Keys(own))?;
        }
        self.found.truncated |= is_cut;
        Ok(())
    }

    fn by_exact_names(&mut self) -> Result<(), LookupError> {
        for name in self.term.machines() {
            for id in find_by_name(self.rows, &name)? {
                // The current keys of a renamed computer are in the record of its former name.
                if let Some(renamed) = SplitRecord::with_new(self.rows, &id)? {
                    self.offer(&renamed.old.row_key(), Clue::ExactName)?;
                }
                self.offer(&id.row_key(), Clue::ExactName)?;
            }
        }
        Ok(())
    }

    fn by_exact_users(&mut self) -> Result<(), LookupError> {
        let stated: BTreeSet<String> = self.query.domains.iter().map(|(_, domain)| domain.clone()).collect();
        let recorded = computers::user_domains(self.rows, DOMAINS_MAX)?;
        let domains: Vec<String> = stated.into_iter().chain(recorded).take(DOMAINS_MAX).collect();
        let mut users = self.term.users(&domains);
        if let Some(account) = self.term.bare_account() {
            // The machine may know the person only by another name, such as a SID.
            users.extend(Person::names_like(self.rows, account)?);
        }
        let mut tried = BTreeSet::new();
        for user in users.iter().filter(|user| tried.insert(user.folded())) {
            for id in self.machines_of(&UserNames::of(self.rows, &self.query.domains, user)?)? {
                self.offer(&id.row_key(), Clue::ExactUser(user))?;
            }
        }
        Ok(())
    }

    fn by_parts(&mut self, census: &KeptCensus, needles: Vec<Needle>) -> Result<(), LookupError> {
        for needle in needles {
            let mut candidates = census.candidates(&needle);
            while !self.found.truncated
                && let Some(id) = candidates.next()
            {
                self.offer(&id, Clue::Needles(std::slice::from_ref(&needle)))?;
            }
        }
        Ok(())
    }

    fn by_model(&mut self, census: &KeptCensus) -> Result<(), LookupError> {
        let Some(text) = self.term.product() else { return Ok(()) };
        let mut candidates = census.with_product(&text);
        while !self.found.truncated
            && let Some(id) = candidates.next()
        {
            self.offer(&id, Clue::Product(&text))?;
        }
        Ok(())
    }

    fn among_machines_of(&mut self, own: &UserNames) -> Result<(), LookupError> {
        let needles = self.needles();
        self.machines_of(own)?.iter().try_for_each(|id| self.offer(&id.row_key(), Clue::Needles(&needles)))
    }

    /// The needles that the caller may search for, the best first.
    fn needles(&self) -> Vec<Needle> {
        let mut needles = self.term.needles();
        needles
            .retain(|needle| needle.is_whole || needle.field == Field::Names || !self.query.names_asked_only);
        needles
    }

    /// The machines that list one of `names`: enough of them to exceed [`CANDIDATES_MAX`].
    fn machines_of(&self, names: &UserNames) -> Result<Vec<MachineId>, StateError> {
        let mut machines = Vec::new();
        for name in names.iter() {
            let room = CANDIDATES_MAX + 1 - machines.len();
            machines.extend(computers::of_user(self.rows, name, room)?);
        }
        Ok(machines)
    }

    /// Adds the machine with the row key `id` to the result, if the caller may see it and the clue holds.
    fn offer(&mut self, id: &[u8], clue: Clue<'_>) -> Result<(), LookupError> {
        let is_listed = |known: &FoundMachine| known.id.as_str().as_bytes() == id;
        if self.found.truncated || self.found.machines.iter().any(is_listed) {
            return Ok(());
        }
        if self.candidates == CANDIDATES_MAX || self.hidden == HIDDEN_MAX {
            self.found.truncated = true;
            return Ok(());
        }
        let Some(machine) = self.admit(id)? else {
            self.hidden += 1;
            return Ok(());
        };
        self.candidates += 1;
        let Some(matched) = self.confirm(&machine, clue)? else { return Ok(()) };
        let (found_by, found_as, mut keys) = match matched {
            Match::Keys(keys) => (FoundBy::KeyId, String::new(), keys),
            Match::Name(name) => (FoundBy::Name, name, self.keys_of(&machine.id, None)?),
            Match::User(user) => (FoundBy::User, user.to_string(), self.keys_of(&machine.id, Some(user))?),
        };
        if self.own.is_some() && keys.is_empty() {
            return Ok(());
        }
        if self.found.machines.len() == self.limit || self.keys_left == 0 {
            self.found.truncated = true;
            return Ok(());
        }
        self.found.truncated = keys.len() >= FIND_LIMIT_MAX || keys.len() > self.keys_left;
        keys.truncate(self.keys_left);
        self.keys_left -= keys.len();
        let summary = match self.own {
            Some(_) => MachineSummary::default(),
            None => MachineSummary::read(self.rows, &machine, self.at)?,
        };
        let no_key = keys.is_empty().then_some(summary.reason_for_no_key);
        self.found.machines.push(FoundMachine { id: machine.id, found_by, found_as, summary, keys, no_key });
        Ok(())
    }

    /// The machine, if it exists and the caller may learn that. Every match and every suggestion passes here before it
    /// counts for the limit.
    fn admit(&self, id: &[u8]) -> Result<Option<Computer>, StateError> {
        let Some(machine) = self.rows.row::<Computer>(id)? else { return Ok(None) };
        let is_visible = self.own.as_ref().is_none_or(|own| machine.access.has_user(own));
        Ok(is_visible.then_some(machine))
    }

    fn confirm(&self, machine: &Computer, clue: Clue<'_>) -> Result<Option<Match>, StateError> {
        let needles = match clue {
            Clue::Keys(keys) => return Ok(Some(Match::Keys(keys))),
            Clue::ExactName => return Ok(Some(Match::Name(String::new()))),
            Clue::ExactUser(user) => return self.first_current(machine, [user]),
            Clue::Product(text) => {
                let known = MachineSummary::read(self.rows, machine, self.at)?.description;
                return Ok(fold(&(known.make + &known.model))
                    .contains(text)
                    .then(|| Match::Name(String::new())));
            }
            Clue::Needles(needles) => needles,
        };
        for needle in needles {
            let matched = match needle.field {
                Field::Names => {
                    let mut names = searched_names(self.rows, &machine.id)?.into_iter();
                    names.find(|name| needle.matches(name)).map(Match::Name)
                }
                Field::Users => {
                    let is_meant = |user: &&UserName| needle.matches(user.name()) && self.may_mean(user);
                    let users = machine.access.user_names();
                    self.first_current(machine, users.iter().rev().filter(is_meant))?
                }
            };
            if matched.is_some() {
                return Ok(matched);
            }
        }
        Ok(None)
    }

    /// Whether `user` is in the typed domain. An end user must not learn who else uses a machine.
    fn may_mean(&self, user: &UserName) -> bool {
        self.term.domain().is_none_or(|typed| is_same_domain(&self.query.domains, typed, user.domain()))
            && self.own.as_ref().is_none_or(|own| own.contains(user))
    }

    /// The first of `users` who is assigned to the machine now.
    fn first_current<'u>(
        &self,
        machine: &Computer,
        users: impl IntoIterator<Item = &'u UserName>,
    ) -> Result<Option<Match>, StateError> {
        for user in users {
            if machine.access.has_user(&UserNames::of(self.rows, &self.query.domains, user)?) {
                return Ok(Some(Match::User(user.clone())));
            }
        }
        Ok(None)
    }

    fn keys_of(&self, id: &MachineId, user: Option<UserName>) -> Result<Vec<FoundKey>, LookupError> {
        let query = Query { machine: Some(id.clone()), user, limit: FIND_LIMIT_MAX, ..self.query.clone() };
        let mut keys = find::find_at(self.rows, &query, self.at)?.keys;
        // The id may also be a name of other machines.
        keys.retain(|found| found.key.machine == *id);
        Ok(keys)
    }
}
