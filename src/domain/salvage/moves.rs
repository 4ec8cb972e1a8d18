//! Finds keys that were taken out of use or moved to another computer, including one that has since taken over an ID of
//! the key's former computer.

use std::collections::BTreeMap;

use strongroom_values::ids::{KeyId, MachineId};

use super::{Change, LostChange};
use crate::computers::names::resolve;
use crate::computers::{self, ComputerEvent};
use crate::filing::KeyEvent;
use crate::keys::sources::{KeySources, SecretRecord, Withdrawal};
use crate::state::{Rows, StateError};
use crate::trail::{AuditEvent, AuditRecord};

/// The change that took the key `stored` out of use, if it is still disputed or withdrawn. The cluster may have the key
/// under `key_id`.
pub(super) fn out_of_use(
    rows: &dyn Rows,
    (stored, key_id): (KeyId, KeyId),
    reason: String,
) -> Result<Option<Change>, StateError> {
    let Some(key) = computers::key(rows, stored)?.filter(|key| key.state.is_disputed_or_withdrawn()) else {
        return Ok(None);
    };
    let fingerprint = key.fingerprint;
    // If the same secret has the old id, the key has only moved.
    if stored != key_id
        && computers::key(rows, key_id)?.is_some_and(|holder| holder.fingerprint == fingerprint)
    {
        return Ok(None);
    }
    Ok(Some(match KeySources::read(rows, stored)?.withdrawal {
        Some(Withdrawal::ByOfficer) => Change::KeyWithdrawn { key_id, fingerprint, reason },
        Some(Withdrawal::Undone(import)) => Change::KeyUnimported { key_id, import },
        Some(Withdrawal::Overruled(_)) | None => Change::KeyOverruled { key_id, fingerprint },
    }))
}

/// Finds key moves in the audit trail, which it must be given in order.
#[derive(Debug, Clone)]
pub(super) struct MoveReader {
    /// Moves whose key seems to be back where it started, indexed by that computer's ID. They are reported only once a
    /// rename or purge shows that the computer which the key left has given up the ID.
    deferred: BTreeMap<MachineId, BTreeMap<KeyId, LostChange>>,
}

impl MoveReader {
    pub const START: Self = Self { deferred: BTreeMap::new() };

    /// The moves that `record` shows. `was_called` says whether a computer had a given former ID at this point of the
    /// trail.
    pub fn read(
        &mut self,
        rows: &dyn Rows,
        record: &AuditRecord,
        was_called: impl Fn(&MachineId, &MachineId) -> bool,
    ) -> Result<Vec<LostChange>, StateError> {
        match &record.event {
            AuditEvent::Keys(KeyEvent::KeyMoved { key_id, machine, from_key_id, from_machine, .. })
                if key_id == from_key_id || has_copy_elsewhere(rows, *key_id, *from_key_id)? =>
            {
                if let Some(moves) = self.deferred.get_mut(machine) {
                    moves.remove(from_key_id);
                }
                let to =
                    computers::key(rows, *from_key_id)?.map_or_else(|| machine.clone(), |key| key.machine);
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
                self.deferred.entry(from_machine.clone()).or_default().insert(*from_key_id, lost);
            }
            AuditEvent::Computers(ComputerEvent::MachineRenamed { name, machine })
            | AuditEvent::Computers(ComputerEvent::MachinesJoined { name, machine }) => {
                let Some(moves) = self.deferred.remove(name) else { return Ok(Vec::new()) };
                if resolve(rows, name, "")?.id() != resolve(rows, machine, "")?.id() {
                    return Ok(moves.into_values().collect());
                }
                self.deferred.entry(machine.clone()).or_default().extend(moves);
            }
            AuditEvent::Computers(ComputerEvent::MachinePurged { machine, .. }) => {
                return Ok(self.deferred.remove(machine).unwrap_or_default().into_values().collect());
            }
            _ => {}
        }
        Ok(Vec::new())
    }
}

/// Whether the key `displaced` lost its ID `old` to the same secret on another computer. That also counts as a move.
fn has_copy_elsewhere(rows: &dyn Rows, displaced: KeyId, old: KeyId) -> Result<bool, StateError> {
    let Some(copy) = computers::key(rows, old)? else { return Ok(false) };
    Ok(match computers::key(rows, displaced)? {
        Some(key) => key.fingerprint == copy.fingerprint && key.machine != copy.machine,
        None => SecretRecord::read(rows, copy.fingerprint)?.former_ids.contains(&displaced),
    })
}
