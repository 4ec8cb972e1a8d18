//! Finds the keys that have left a machine, also for one that has taken an id of that machine.

use std::collections::BTreeMap;

use super::{Change, LostChange};
use crate::access::names::resolve;
use crate::audit::AuditEvent;
use crate::audit::latest::AuditRecord;
use crate::keys::lookup;
use crate::keys::sources::{KeySources, SecretRecord};
use crate::state::{Rows, StateError};
use crate::values::ids::{KeyId, MachineId};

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
