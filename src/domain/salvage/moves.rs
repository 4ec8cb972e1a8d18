//! Finds the keys that are out of use or have left a machine, also for one that has taken an id of that machine.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{Change, KEYS_PER_CHANGE_MAX, LostChange};
use crate::access::names::resolve;
use crate::audit::AuditEvent;
use crate::audit::latest::AuditRecord;
use crate::keys::rotation::first_keys_of;
use crate::keys::sources::{KeySources, SecretRecord, Withdrawal};
use crate::keys::{KeyState, lookup};
use crate::state::{Rows, StateError};
use crate::values::ids::{KeyId, MachineId};
use crate::{access, machines};

/// A key that another history has taken from a machine.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Misfiled {
    /// The key.
    pub key_id: KeyId,
    /// That machine.
    pub from: MachineId,
    /// Its new machine, if it has one, and the ids tell the two apart.
    pub to: Option<MachineId>,
    /// No key and no user has stayed, so `from` may only have been a wrong name.
    pub leaves_nothing: bool,
}

/// What has taken the key `stored` out of use, if it still is. The cluster may have it under `key_id`.
pub(super) fn out_of_use<R: Rows>(
    rows: &R,
    (stored, key_id): (KeyId, KeyId),
    reason: String,
) -> Result<Option<Change>, StateError> {
    let Some(key) = lookup::key(rows, stored)?.filter(|key| key.state.is_disputed_or_withdrawn()) else {
        return Ok(None);
    };
    let fingerprint = key.fingerprint;
    // If the same secret has the old id, the key has only moved.
    if stored != key_id && lookup::key(rows, key_id)?.is_some_and(|holder| holder.fingerprint == fingerprint)
    {
        return Ok(None);
    }
    Ok(Some(match KeySources::read(rows, stored)?.withdrawal {
        Some(Withdrawal::ByOfficer) => Change::KeyWithdrawn { key_id, fingerprint, reason },
        Some(Withdrawal::Undone(import)) => Change::KeyUnimported { key_id, import },
        Some(Withdrawal::Overruled(_)) | None => Change::KeyOverruled { key_id, fingerprint },
    }))
}

/// `changes` of the audit trail, with a [`Misfiled`] before each move and withdrawal.
pub(super) fn with_misfiled<R: Rows>(
    rows: &R,
    changes: Vec<LostChange>,
) -> Result<Vec<LostChange>, StateError> {
    let mut all = Vec::with_capacity(changes.len());
    for lost in changes {
        all.extend(
            Misfiled::of(rows, &lost.change)?
                .map(|own| LostChange { change: Change::KeyMisfiled(own), ..lost.clone() }),
        );
        all.push(lost);
    }
    Ok(all)
}

impl Misfiled {
    fn of<R: Rows>(rows: &R, change: &Change) -> Result<Option<Self>, StateError> {
        let (key_id, from, to) = match change {
            Change::KeyMoved { key_id, from, to, shares_name, .. } => {
                let has_had_name =
                    access::lookup::access(rows, to)?.is_some_and(|own| own.former_ids.contains(from));
                (*key_id, Some(from.clone()), (!shares_name && !has_had_name).then(|| to.clone()))
            }
            Change::KeyWithdrawn { key_id, .. } | Change::KeyUnimported { key_id, .. } => {
                // Another secret may have the id by now.
                let is_undone = KeySources::read(rows, *key_id)?.is_undone();
                let key =
                    lookup::key(rows, *key_id)?.filter(|key| key.state == KeyState::Withdrawn || is_undone);
                (*key_id, key.map(|key| key.machine), None)
            }
            _ => return Ok(None),
        };
        let Some(from) = from.filter(|id| !id.is_stand_in()) else { return Ok(None) };
        Ok(Some(Self { key_id, to, leaves_nothing: is_empty(rows, &from)?, from }))
    }
}

/// Whether `machine` is known, has no user, and at most a few keys, which are withdrawn.
fn is_empty<R: Rows>(rows: &R, machine: &MachineId) -> Result<bool, StateError> {
    if machines::lookup::machine(rows, machine)?.is_none()
        || access::lookup::access(rows, machine)?.is_some_and(|own| own.current().next().is_some())
    {
        return Ok(false);
    }
    let keys = first_keys_of(rows, machine, KEYS_PER_CHANGE_MAX)?;
    Ok(keys.len() < KEYS_PER_CHANGE_MAX && keys.iter().all(|key| key.state == KeyState::Withdrawn))
}

/// Reads the audit trail in its order.
#[derive(Debug, Clone)]
pub(super) struct MoveReader {
    /// The moves whose key is under its old id again, by that id. They count once the machine that the key has left gives it up.
    undecided: BTreeMap<MachineId, BTreeMap<KeyId, LostChange>>,
}

impl MoveReader {
    pub const START: Self = Self { undecided: BTreeMap::new() };

    /// The moves that `record` shows. `was_called` says whether a machine has a former id at that point.
    pub fn read<R: Rows>(
        &mut self,
        rows: &R,
        record: &AuditRecord,
        was_called: impl Fn(&MachineId, &MachineId) -> bool,
    ) -> Result<Vec<LostChange>, StateError> {
        match record.event.released() {
            Some(AuditEvent::KeyMoved { key_id, machine, from_key_id, from_machine, .. })
                if key_id == from_key_id || has_copy_elsewhere(rows, *key_id, *from_key_id)? =>
            {
                if let Some(gone) = self.undecided.get_mut(machine) {
                    gone.remove(from_key_id);
                }
                let to = lookup::key(rows, *from_key_id)?.map_or_else(|| machine.clone(), |key| key.machine);
                let is_vouched = KeySources::read(rows, *from_key_id)?.is_vouched();
                let seems_back = resolve(rows, from_machine, "")?.id() == to;
                let (from, shares_name) = (from_machine.clone(), seems_back || was_called(from_machine, &to));
                let (change, by) = (
                    Change::KeyMoved { key_id: *from_key_id, from, to, is_vouched, shares_name },
                    Some(record.by.clone()),
                );
                let lost =
                    LostChange { origin: Some(record.head()), at: record.at, by, change, first_seen: None };
                if !seems_back {
                    return Ok(vec![lost]);
                }
                self.undecided.entry(from_machine.clone()).or_default().insert(*from_key_id, lost);
            }
            Some(
                AuditEvent::MachineRenamed { name, machine } | AuditEvent::MachinesJoined { name, machine },
            ) => {
                let Some(gone) = self.undecided.remove(name) else { return Ok(Vec::new()) };
                if resolve(rows, name, "")?.id() != resolve(rows, machine, "")?.id() {
                    return Ok(gone.into_values().collect());
                }
                self.undecided.entry(machine.clone()).or_default().extend(gone);
            }
            Some(AuditEvent::MachinePurged { machine, .. }) => {
                return Ok(self.undecided.remove(machine).unwrap_or_default().into_values().collect());
            }
            _ => {}
        }
        Ok(Vec::new())
    }
}

/// Whether the key `displaced` has lost its id `old` to the same secret on another machine. That is a move too.
fn has_copy_elsewhere<R: Rows>(rows: &R, displaced: KeyId, old: KeyId) -> Result<bool, StateError> {
    let Some(copy) = lookup::key(rows, old)? else { return Ok(false) };
    Ok(match lookup::key(rows, displaced)? {
        Some(key) => key.fingerprint == copy.fingerprint && key.machine != copy.machine,
        None => SecretRecord::read(rows, copy.fingerprint)?.former_ids.contains(&displaced),
    })
}
