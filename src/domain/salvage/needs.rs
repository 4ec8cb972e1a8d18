//! Salvages a lost key's need for approval. The cause of that need may be lost too: the key's former computer, its OU,
//! or its user.
//!
//! The need is sent before the key, and the cluster stores it until the key arrives. So an interrupted salvage never
//! leaves a key without its need for approval.

use serde::{Deserialize, Serialize};
use strongroom_values::sealed::Fingerprint;

use super::{Change, LostChange};
use crate::keys::KeyRecord;
use crate::keys::past::KeyPast;
use crate::policy::approval_patterns::ApprovalPatterns;
use crate::policy::patterns::is_of_people;
use crate::state::keyed::KeyedRow;
use crate::state::{Rows, StateError, Table};
use crate::{computers, policy};

/// The [`KeyPast`] of a secret that the cluster lacks, stored by fingerprint. It is attached to the key when the key is
/// salvaged.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AwaitedPast {
    /// What the source knew about the key.
    pub past: KeyPast,
}

impl KeyedRow for AwaitedPast {
    const TABLE: Table = Table::AwaitedPast;
}

impl AwaitedPast {
    pub(crate) fn of(rows: &dyn Rows, secret: Fingerprint) -> Result<Option<KeyPast>, StateError> {
        Ok(Self::read(rows, &secret.0)?.map(|row| row.past))
    }
}

impl LostChange {
    /// Whether this change carries the need for approval of `key`. If the cluster refuses it, do not send the key.
    pub fn is_need_of(&self, key: &KeyRecord) -> bool {
        matches!(self.change, Change::KeyGuarded { key_id, fingerprint, .. } if (key_id, fingerprint) == (key.id, key.fingerprint))
    }
}

/// The changes that carry the former computers and the need for approval of `keys`. Send them before those keys.
///
/// # Errors
/// [`StateError`] if the storage fails.
pub fn needs_of<'k>(
    rows: &dyn Rows,
    keys: impl IntoIterator<Item = &'k KeyRecord>,
) -> Result<Vec<LostChange>, StateError> {
    let policy = policy::policy(rows)?;
    let (demands, mut changes) = (ApprovalPatterns::of(&policy), Vec::new());
    for key in keys {
        let mut past = KeyPast::of(rows, key.id)?;
        past.was_lost |=
            computers::access(rows, &key.machine)?.is_some_and(|access| access.life.loss.is_some());
        if !demands.is_empty()
            && let Some(machine) = computers::machine(rows, &key.machine)?
        {
            demands.keep(&mut past.patterns, demands.on_machine(rows, &machine.access, key)?);
        }
        changes.extend(change_for(key, past));
    }
    Ok(changes)
}

/// Like [`needs_of`], for a key that exists only in a log entry. The entry's user is dropped, so if `rows` lack the
/// computer, the key may be anyone's, and gets the approval patterns that match people.
///
/// # Errors
/// [`StateError`] if the storage fails.
pub fn need_of_logged(rows: &dyn Rows, key: &KeyRecord) -> Result<Option<LostChange>, StateError> {
    let (policy, mut past) = (policy::policy(rows)?, KeyPast::default());
    if computers::machine(rows, &key.machine)?.is_none() {
        let of_people = policy.approval_patterns().filter(|pattern| is_of_people(pattern));
        ApprovalPatterns::of(&policy)
            .keep(&mut past.patterns, of_people.map(|pattern| pattern.to_lowercase()));
    }
    Ok(change_for(key, past))
}

fn change_for(key: &KeyRecord, past: KeyPast) -> Option<LostChange> {
    let past = Some(past).filter(|past| *past != KeyPast::default())?;
    let change = Change::KeyGuarded { key_id: key.id, fingerprint: key.fingerprint, past };
    Some(LostChange { origin: None, at: key.escrowed_at, by: None, change, first_seen: None })
}
