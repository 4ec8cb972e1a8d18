//! Finds the keys that have left a machine. If the key's new machine has taken an id of the old one, the change has that id twice.
//! Otherwise the key would seem to be in its place.

use std::collections::BTreeMap;

use super::{Change, LostChange};
use crate::access::names::resolve;
use crate::audit::AuditEvent;
use crate::audit::latest::AuditRecord;
use crate::keys::lookup;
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
                if key_id == from_key_id =>
            {
                if let Some(gone) = self.undecided.get_mut(machine) {
                    gone.remove(key_id);
                }
                let Some(to) = lookup::key(rows, *key_id)?.map(|key| key.machine) else {
                    return Ok(Vec::new());
                };
                let seems_back = resolve(rows, from_machine, "")?.id() == to;
                let from =
                    if seems_back || was_called(from_machine, &to) { &to } else { from_machine }.clone();
                let (change, by) = (Change::KeyMoved { key_id: *key_id, from, to }, Some(record.by.clone()));
                let lost =
                    LostChange { origin: Some(record.head()), at: record.at, by, change, first_seen: None };
                if !seems_back {
                    return Ok(vec![lost]);
                }
                self.undecided.entry(from_machine.clone()).or_default().insert(*key_id, lost);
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
