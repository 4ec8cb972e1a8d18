//! Which keys need an approval: those that open a lost machine, or one that the policy's patterns name.
//!
//! A key keeps that need, whatever one person does to it. So whatever would hide a pattern from a key leaves that pattern behind:
//!
//! | change | the pattern stays with | for |
//! |---|---|---|
//! | a key moves, or a copy of it is withdrawn | the key: [`KeyPast`] | that secret |
//! | a machine forgets a user | the machine: [`FormerUser`] | the keys of that user's time |
//! | an imported name or unit waits for a second person | the machine: `imported_needs` | the keys imported meanwhile |
//! | a name loses a link | the name: [`FormerLinks`] | all keys of its machines |
//!
//! Such a pattern counts while the policy has it. A machine remembers its former names and units by itself.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::access::assignments::EndCause;
use crate::access::disclosure::{is_lost, needs_second_person_under, opened_by};
use crate::access::listings::{DEVICES_OF_KEY_MAX, Stated};
use crate::access::people::UserNames;
use crate::access::rights::Rights;
use crate::access::usage::WaitingTime;
use crate::keys::KeyRecord;
use crate::keys::sources::SecretRecord;
use crate::mutation::Mutation;
use crate::policy::document::Policy;
use crate::policy::patterns::{PatternSet, PatternTargets};
use crate::state::features::feature_level;
use crate::state::growth::AddedRow;
use crate::state::{Rows, StateError, Table};
use crate::values::digest::Canonical;
use crate::values::ids::{KeyId, MachineId, Role, Timestamp, UserName};

/// Most patterns that stay with one key, machine or name. One is enough for the need, so further ones are dropped.
pub(crate) const KEPT_PATTERNS_MAX: usize = 16;
/// Most former machines that are remembered of a key. The first ones stay, so that no series of moves hides them.
pub(crate) const FORMER_MACHINES_MAX: usize = 32;

/// The added fields of a key that has moved, was taken out of use, or came before its user.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct KeyPast {
    /// The machines that it has left.
    pub machines: Vec<MachineId>,
    /// The patterns that named its machine then.
    pub patterns: Vec<String>,
    /// Its machine was lost then.
    pub was_lost: bool,
    /// When an import brought it for a user who had to wait for a second person. Those who had the machine then do not get it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user_waits_since: Option<Timestamp>,
    /// How it came to its machine, if its own row had only a source's id.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub joined: Option<Joined>,
    /// An import has shown that it is of another computer than the machine of that name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub namesake: Option<Namesake>,
    /// Entra's devices that imports have given it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub devices: Vec<Stated<Uuid>>,
}

/// The computer of a key that is stored under the name of another.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Namesake {
    /// Its id.
    pub source: MachineId,
    /// The users of the other who were named from then on do not get the key; 0 for all of them.
    pub since: Timestamp,
}

/// The move of a key from its source's id to the machine with that id.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Joined {
    /// The id.
    pub source: MachineId,
    /// When the key moved.
    pub at: Timestamp,
    /// A correction has taken it to a machine without that id, so it no longer follows the id.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_left: bool,
}

impl AddedRow for KeyPast {
    const TABLE: u8 = Table::Key as u8;
}

/// A pattern that named a user whom the machine has forgotten.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FormerUser {
    /// The pattern.
    pub pattern: String,
    /// The end of that user's assignment.
    pub end: (Timestamp, EndCause),
}

/// The patterns that named a person by a name that is no longer linked to this one. The row has no name, so it can outlast an
/// erasure.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FormerLinks {
    /// The patterns.
    pub patterns: Vec<String>,
}

impl AddedRow for FormerLinks {
    const TABLE: u8 = 164;
}

impl FormerLinks {
    pub(crate) fn row_key(name: &UserName) -> [u8; 32] {
        Canonical::new("strongroom former links v1").text(&name.folded()).sha256()
    }
}

impl KeyPast {
    /// The past of a key, which may be empty.
    pub fn of<R: Rows>(rows: &R, key: KeyId) -> Result<Self, StateError> {
        Ok(Self::read(rows, &key.row_key())?.unwrap_or_default())
    }

    /// Whether an import has brought `key`, whose past this is, to its machine in that `time`.
    pub(crate) fn is_imported_in(&self, key: &KeyRecord, time: WaitingTime) -> bool {
        let at = self.joined.as_ref().map_or(key.escrowed_at, |joined| joined.at);
        key.escrowed_by.role == Role::Importer && (time.since..=time.until).contains(&at)
    }

    /// Adds what another history knows. Its policy may be lost too, so a pattern stays although this policy lacks it.
    pub(crate) fn join(&mut self, other: &Self) {
        fn add<T: Clone + PartialEq>(own: &mut Vec<T>, other: &[T], max: usize) {
            for item in other {
                if own.len() < max && !own.contains(item) {
                    own.push(item.clone());
                }
            }
        }
        add(&mut self.machines, &other.machines, FORMER_MACHINES_MAX);
        add(&mut self.patterns, &other.patterns, KEPT_PATTERNS_MAX);
        add(&mut self.devices, &other.devices, DEVICES_OF_KEY_MAX);
        self.was_lost |= other.was_lost;
        self.user_waits_since = self.user_waits_since.max(other.user_waits_since);
        self.namesake = self.namesake.iter().chain(&other.namesake).min_by_key(|own| own.since).cloned();
    }
}

/// Why every reveal of a key needs approval.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Need {
    /// The key opens a lost machine.
    Lost,
    /// The key, or a copy of it, was moved or withdrawn from a lost machine.
    WasLost,
    /// A pattern of the policy matches its machine or a user.
    Policy,
}

impl Need {
    /// The most serious reason that applies to a key; `None` if the key needs no approval or does not exist.
    pub fn of<R: Rows>(
        rows: &R,
        policy: &Policy,
        key: KeyId,
        at: Timestamp,
    ) -> Result<Option<Self>, StateError> {
        let Some(key) = crate::keys::lookup::key(rows, key)? else { return Ok(None) };
        if is_lost(rows, &key)? {
            return Ok(Some(Self::Lost));
        }
        for copy in SecretRecord::read(rows, key.fingerprint)?.keys.into_iter().chain([key.id]) {
            if KeyPast::of(rows, copy)?.was_lost {
                return Ok(Some(Self::WasLost));
            }
        }
        Ok(needs_second_person_under(rows, (policy, feature_level(rows)?), &key, at)?.then_some(Self::Policy))
    }
}

/// The policy's patterns that demand a second person.
pub(crate) struct Demands<'a> {
    policy: &'a Policy,
    all: PatternSet,
}

impl<'a> Demands<'a> {
    pub fn of(policy: &'a Policy) -> Self {
        Self { policy, all: PatternSet::new(policy.approval_patterns()) }
    }

    pub fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    pub fn names_people(&self) -> bool {
        self.all.names_people()
    }

    /// Whether a reveal of `key` needs a second person.
    pub fn apply_to<R: Rows>(&self, rows: &R, key: &KeyRecord, at: Timestamp) -> Result<bool, StateError> {
        let copies = SecretRecord::read(rows, key.fingerprint)?.keys;
        for copy in BTreeSet::from_iter(copies.into_iter().chain([key.id])) {
            let past = KeyPast::of(rows, copy)?;
            if (past.was_lost || self.still(&past.patterns).next().is_some())
                && !Mutation::DropNeed.is_active()
            {
                return Ok(true);
            }
        }
        for machine in opened_by(rows, key)? {
            let is_lost = || {
                crate::access::lookup::access(rows, &machine.id)
                    .map(|own| own.is_some_and(|own| own.life.loss.is_some()))
            };
            if is_lost()?
                || (!self.all.is_empty()
                    && !self.on_machine(rows, &Rights::read(rows, &machine, at)?, key)?.is_empty())
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// The patterns that name a machine, or those who have had it in the time of `key`.
    pub fn on_machine<R: Rows>(
        &self,
        rows: &R,
        rights: &Rights,
        key: &KeyRecord,
    ) -> Result<BTreeSet<String>, StateError> {
        let mut found = self.matching(&PatternTargets::read_with(rows, self.policy, rights, None)?);
        if let Some((time, patterns)) = &rights.usage.imported_needs
            && KeyPast::of(rows, key.id)?.is_imported_in(key, *time)
        {
            found.extend(self.still(patterns));
        }
        if !self.names_people() {
            return Ok(found);
        }
        // One person can end an assignment and ask for a rotation. The new key opens the same disk.
        let disk_since = super::is_on(rows)?.then(|| rights.disk_since(key));
        let counts = |(at, cause): (Timestamp, EndCause)| {
            let is_by_word = !matches!(cause, EndCause::Lapsed | EndCause::NewVolume);
            at >= key.escrowed_at || (is_by_word && disk_since.is_some_and(|since| at >= since))
        };
        let users = rights.assignments.iter().filter(|own| own.end.is_none_or(counts));
        for user in BTreeSet::from_iter(users.map(|own| &own.user)) {
            found.extend(self.on_user(rows, user)?);
        }
        let former = rights.usage.former_users.iter().filter(|own| counts(own.end));
        found.extend(self.still(former.map(|own| &own.pattern)));
        Ok(found)
    }

    /// The patterns that name the person who is called `user`, or once did.
    pub fn on_user<R: Rows>(&self, rows: &R, user: &UserName) -> Result<BTreeSet<String>, StateError> {
        let names = UserNames::of(rows, &self.policy.domains, user)?;
        let user_names = names.iter().map(UserName::folded).collect();
        let mut found = self.matching(&PatternTargets { user_names, ..PatternTargets::default() });
        for name in names.iter().filter(|_| !Mutation::DropNeed.is_active()) {
            let former = FormerLinks::read(rows, &FormerLinks::row_key(name))?.unwrap_or_default();
            found.extend(self.still(&former.patterns));
        }
        Ok(found)
    }

    /// Adds `new` to the `kept` patterns. Those that the policy no longer has make space.
    pub fn keep(&self, kept: &mut Vec<String>, new: impl IntoIterator<Item = String>) {
        let mut all = Vec::from_iter(self.still(&*kept));
        all.extend(new.into_iter().filter(|pattern| !kept.contains(pattern)));
        all.truncate(KEPT_PATTERNS_MAX);
        *kept = all;
    }

    /// Whether the policy still has `pattern`, which is in lower case.
    pub fn has(&self, pattern: &str) -> bool {
        self.policy.approval_patterns().any(|own| own.to_lowercase() == pattern)
    }

    fn still<'p>(&self, kept: impl IntoIterator<Item = &'p String>) -> impl Iterator<Item = String> {
        kept.into_iter().filter(|pattern| self.has(pattern)).cloned()
    }

    /// The patterns that match one of `targets`.
    pub fn matching(&self, targets: &PatternTargets) -> BTreeSet<String> {
        if !self.all.matches(targets) {
            return BTreeSet::new();
        }
        let found = self.policy.approval_patterns().filter(|pattern| targets.matches(pattern));
        found.take(KEPT_PATTERNS_MAX).map(|pattern| pattern.to_lowercase()).collect()
    }
}
