//! The need for approval of a lost key. What caused it may be lost too: its former machine, its unit, or its user.
//!
//! The need goes to the cluster before the key, and waits there. So no interrupted salvage leaves a key without it.

use serde::{Deserialize, Serialize};

use super::{Change, LostChange};
use crate::access::control::need::{Demands, KeyPast};
use crate::access::rights::Rights;
use crate::keys::KeyRecord;
use crate::policy::patterns::is_of_people;
use crate::state::growth::AddedRow;
use crate::state::{Rows, StateError};
use crate::values::sealed::Fingerprint;
use crate::{access, audit, machines, policy};

/// The past of a secret that the cluster lacks, by its fingerprint. It goes to the key when that comes back.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AwaitedPast {
    /// That past.
    pub past: KeyPast,
}

impl AddedRow for AwaitedPast {
    const TABLE: u8 = 166;
}

impl AwaitedPast {
    pub(crate) fn of<R: Rows>(rows: &R, secret: Fingerprint) -> Result<Option<KeyPast>, StateError> {
        Ok(Self::read(rows, &secret.0)?.map(|row| row.past))
    }
}

impl LostChange {
    /// Whether this is the need of `key`. If the cluster refuses it, do not send the key.
    pub fn is_need_of(&self, key: &KeyRecord) -> bool {
        matches!(self.change, Change::KeyGuarded { key_id, fingerprint, .. } if (key_id, fingerprint) == (key.id, key.fingerprint))
    }
}

/// What `rows` know of the past and the need of `keys`. Send it before those keys.
///
/// # Errors
/// [`StateError`] if the storage fails.
pub fn needs_of<'k, R: Rows>(
    rows: &R,
    keys: impl IntoIterator<Item = &'k KeyRecord>,
) -> Result<Vec<LostChange>, StateError> {
    let (policy, now) = (policy::lookup::policy(rows)?, audit::lookup::heads(rows)?.last_stamp);
    let (demands, mut changes) = (Demands::of(&policy), Vec::new());
    for key in keys {
        let mut past = KeyPast::of(rows, key.id)?;
        past.was_lost |=
            access::lookup::access(rows, &key.machine)?.is_some_and(|own| own.life.loss.is_some());
        if !demands.is_empty()
            && let Some(machine) = machines::lookup::machine(rows, &key.machine)?
        {
            demands.keep(
                &mut past.patterns,
                demands.on_machine(rows, &Rights::read(rows, &machine, now)?, key)?,
            );
        }
        changes.extend(change_for(key, past));
    }
    Ok(changes)
}

/// The same for a key that only a log entry has. Its user is dropped, so on a machine that `rows` lack, it may be anybody's.
///
/// # Errors
/// [`StateError`] if the storage fails.
pub fn need_of_logged<R: Rows>(rows: &R, key: &KeyRecord) -> Result<Option<LostChange>, StateError> {
    let (policy, mut past) = (policy::lookup::policy(rows)?, KeyPast::default());
    if machines::lookup::machine(rows, &key.machine)?.is_none() {
        let of_people = policy.approval_patterns().filter(|pattern| is_of_people(pattern));
        Demands::of(&policy).keep(&mut past.patterns, of_people.map(|pattern| pattern.to_lowercase()));
    }
    Ok(change_for(key, past))
}

fn change_for(key: &KeyRecord, past: KeyPast) -> Option<LostChange> {
    let past = Some(past).filter(|past| *past != KeyPast::default())?;
    let change = Change::KeyGuarded { key_id: key.id, fingerprint: key.fingerprint, past };
    Some(LostChange { origin: None, at: key.escrowed_at, by: None, change, first_seen: None })
}
