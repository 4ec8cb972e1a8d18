//! Which keys require approval: those that open a lost computer, or a computer that the policy's approval patterns
//! match.
//!
//! No single person can remove that requirement, for example by moving a key to another computer. Whenever a change
//! would stop a pattern from matching, the pattern is stored and continues to apply:
//!
//! | change | the pattern is stored with | and applies to |
//! |---|---|---|
//! | a key moves, or a copy of it is withdrawn | the key: `KeyPast` | that secret |
//! | a computer's record drops a user | the computer: `FormerUser` | the keys from that user's time |
//! | an imported name or OU awaits approval | the computer: `imported_needs` | the keys imported meanwhile |
//! | a name is unlinked from another | the name: [`FormerLinks`](crate::people::links::FormerLinks) | all keys of its computers |
//!
//! A stored pattern applies for as long as the policy contains it. Renames and moves between OUs need no stored
//! pattern, because a computer's record keeps its former names and OUs.

pub(crate) mod keep;
pub(crate) mod names;
mod targets;

use std::collections::BTreeSet;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use strongroom_values::ids::{KeyId, Role, Timestamp};

use super::{Access, Computer, lookup};
use crate::callers::reason::EndCause;
use crate::keys::KeyRecord;
use crate::keys::past::KeyPast;
use crate::keys::sources::SecretRecord;
use crate::policy::approval_patterns::ApprovalPatterns;
use crate::policy::document::Policy;
use crate::policy::patterns::PatternTargets;
use crate::state::{Rows, StateError};
use crate::ties::assignments::Assignment;
use crate::{approvals, computers};

/// The computers that `key` may open: its own, one that is being merged into it, and those with the same secret.
pub(crate) fn opened_by(rows: &dyn Rows, key: &KeyRecord) -> Result<Vec<Arc<Computer>>, StateError> {
    let mut ids = BTreeSet::from([key.machine.clone()]);
    ids.extend(lookup::access(rows, &key.machine)?.and_then(|access| access.absorbing));
    for copy in SecretRecord::read(rows, key.fingerprint)?.keys {
        ids.extend(
            computers::key(rows, copy)?
                .filter(|copy| !copy.state.is_disputed_or_withdrawn())
                .map(|copy| copy.machine),
        );
    }
    ids.iter().filter_map(|id| lookup::machine(rows, id).transpose()).collect()
}

/// Whether `key` opens a computer that is reported lost.
///
/// # Errors
/// [`StateError`] if the storage fails.
pub fn is_lost(rows: &dyn Rows, key: &KeyRecord) -> Result<bool, StateError> {
    Ok(opened_by(rows, key)?.iter().any(|computer| computer.access.life.loss.is_some()))
}

/// Whether a reveal of `key` requires approval under `policy`. The policy may match a computer by any of its names.
pub(crate) fn requires_approval(
    rows: &dyn Rows,
    policy: &Policy,
    key: &KeyRecord,
) -> Result<bool, StateError> {
    ApprovalPatterns::of(policy).apply_to(rows, key)
}

/// Why every reveal of a key needs approval.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Need {
    /// The key opens a lost computer.
    Lost,
    /// The key, or a copy of it, was moved or withdrawn from a lost computer.
    WasLost,
    /// A pattern of the policy matches the key's computer or one of its users.
    Policy,
}

impl Need {
    /// The most serious reason that applies to a key; `None` if the key needs no approval or does not exist.
    pub fn of(rows: &dyn Rows, policy: &Policy, key: KeyId) -> Result<Option<Self>, StateError> {
        let Some(key) = computers::key(rows, key)? else { return Ok(None) };
        if is_lost(rows, &key)? {
            return Ok(Some(Self::Lost));
        }
        for copy in SecretRecord::read(rows, key.fingerprint)?.keys.into_iter().chain([key.id]) {
            if KeyPast::of(rows, copy)?.was_lost {
                return Ok(Some(Self::WasLost));
            }
        }
        Ok(requires_approval(rows, policy, &key)?.then_some(Self::Policy))
    }
}

impl<'a> ApprovalPatterns<'a> {
    /// Whether a reveal of `key` requires approval.
    pub fn apply_to(&self, rows: &dyn Rows, key: &KeyRecord) -> Result<bool, StateError> {
        let copies = SecretRecord::read(rows, key.fingerprint)?.keys;
        for copy in BTreeSet::from_iter(copies.into_iter().chain([key.id])) {
            let past = KeyPast::of(rows, copy)?;
            if past.was_lost || self.still(&past.patterns).next().is_some() {
                return Ok(true);
            }
        }
        for machine in opened_by(rows, key)? {
            let is_lost = || {
                lookup::access(rows, &machine.id)
                    .map(|access| access.is_some_and(|access| access.life.loss.is_some()))
            };
            if is_lost()? || (!self.is_empty() && !self.on_machine(rows, &machine.access, key)?.is_empty()) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// The patterns that match `computer`, or anybody who has been its user during the life of `key`.
    pub fn on_machine(
        &self,
        rows: &dyn Rows,
        computer: &Access,
        key: &KeyRecord,
    ) -> Result<BTreeSet<String>, StateError> {
        let mut found = self.matching(&PatternTargets::read_with(rows, self.policy, computer, None)?);
        if let Some((time, patterns)) = &computer.imported_needs
            && KeyPast::of(rows, key.id)?.is_imported_in(key, *time)
        {
            found.extend(self.still(patterns));
        }
        if !self.names_people() {
            return Ok(found);
        }
        // One person could remove a user and then rotate the key, but the new key opens the same disk. So under
        // two-person control, a user counts for all keys of that disk, unless the assignment expired or the disk was
        // replaced.
        let disk_since = approvals::is_on(rows)?.then(|| computer.disk_since(key));
        let counts = |(at, cause): (Timestamp, EndCause)| {
            let is_by_command = !matches!(cause, EndCause::Lapsed | EndCause::NewVolume);
            at >= key.escrowed_at || (is_by_command && disk_since.is_some_and(|since| at >= since))
        };
        let users = computer.assignments.iter().filter(|assignment| assignment.end.is_none_or(counts));
        for user in BTreeSet::from_iter(users.flat_map(Assignment::names)) {
            found.extend(self.on_user(rows, user)?);
        }
        let former = computer.former_users.iter().filter(|user| counts(user.end));
        found.extend(self.still(former.map(|user| &user.pattern)));
        Ok(found)
    }
}

impl KeyPast {
    /// Whether an import brought `key` to its computer during `time`. `self` must belong to `key`.
    pub(crate) fn is_imported_in(&self, key: &KeyRecord, time: WaitingTime) -> bool {
        let at = self.joined.as_ref().map_or(key.escrowed_at, |joined| joined.at);
        key.escrowed_by.role == Role::Importer && (time.since..=time.until).contains(&at)
    }
}

/// The period in which one or more imports await approval.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct WaitingTime {
    /// When the first of these imports began.
    pub since: Timestamp,
    /// When the last request for approval expires.
    pub until: Timestamp,
}

impl WaitingTime {
    pub(crate) fn with(self, other: Self) -> Self {
        Self { since: self.since.min(other.since), until: self.until.max(other.until) }
    }
}

/// An approval pattern that matched a user whom the computer has since forgotten.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FormerUser {
    /// The pattern.
    pub pattern: String,
    /// The end of that user's assignment.
    pub end: (Timestamp, EndCause),
}
