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

use crate::access::computer::Computer;
use crate::access::people::UserNames;
use crate::access::records::assignments::EndCause;
use crate::access::records::key_past::{KEPT_PATTERNS_MAX, KeyPast};
use crate::access::records::lookup;
use crate::keys::sources::SecretRecord;
use crate::keys::{self, KeyRecord};
use crate::machines::{self, MachineRecord};
use crate::mutation::Mutation;
use crate::policy::document::Policy;
use crate::policy::patterns::{PatternSet, PatternTargets};
use crate::state::features::{self, FeatureLevel, feature_level};
use crate::state::growth::AddedRow;
use crate::state::{Rows, StateError};
use crate::values::digest::Canonical;
use crate::values::ids::{KeyId, Timestamp, UserName};
use crate::{legacy, policy};

/// The machines that `key` may open: its own, one whose keys are moving there, and those that have its secret too.
pub(crate) fn opened_by<R: Rows>(rows: &R, key: &KeyRecord) -> Result<Vec<MachineRecord>, StateError> {
    let mut ids = BTreeSet::from([key.machine.clone()]);
    ids.extend(lookup::access(rows, &key.machine)?.and_then(|access| access.absorbing));
    for copy in SecretRecord::read(rows, key.fingerprint)?.keys {
        ids.extend(
            keys::lookup::key(rows, copy)?
                .filter(|copy| !copy.state.is_disputed_or_withdrawn())
                .map(|copy| copy.machine),
        );
    }
    ids.iter().filter_map(|id| machines::lookup::machine(rows, id).transpose()).collect()
}

/// Whether `key` opens a machine that is reported lost.
///
/// # Errors
/// [`StateError`] if the storage fails.
#[doc(hidden)]
pub fn is_lost<R: Rows>(rows: &R, key: &KeyRecord) -> Result<bool, StateError> {
    for machine in opened_by(rows, key)? {
        if lookup::access(rows, &machine.id)?.is_some_and(|access| access.life.loss.is_some()) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Whether a reveal of `key` needs a second person.
pub(crate) fn needs_second_person<R: Rows>(
    rows: &R,
    key: &KeyRecord,
    at: Timestamp,
) -> Result<bool, StateError> {
    needs_second_person_under(rows, (&policy::lookup::policy(rows)?, features::feature_level(rows)?), key, at)
}

/// As [`needs_second_person`], by this policy and level. The policy may list a machine under any of its names.
pub(crate) fn needs_second_person_under<R: Rows>(
    rows: &R,
    (policy, level): (&Policy, FeatureLevel),
    key: &KeyRecord,
    at: Timestamp,
) -> Result<bool, StateError> {
    if legacy::APPROVAL_BY_ID.holds_at(level) {
        return super::earlier::needs_second_person(rows, (policy, level), key);
    }
    Demands::of(policy).apply_to(rows, key, at)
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
                    && !self.on_machine(rows, &Computer::read(rows, &machine, at)?, key)?.is_empty())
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
        rights: &Computer,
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
