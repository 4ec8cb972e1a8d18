//! Recovers keys from log entries that were never applied, because Raft truncated them or earlier entries are lost.
//!
//! Such a key may have been acknowledged, so it must not be lost. But its entry may never have been committed, and what
//! else that entry said about the key is not salvaged. So it must not count as a key of its computer unless that is certain.
//! Every uncertain key is salvaged as disputed. Access to the other keys is decided as for every salvaged key.
//!
//! The user named in an entry is dropped: that person or the computer may have been erased since, and an erasure leaves
//! no trace in the state. The device or the import supplies the user again when it resends the key, which also stops
//! the key being withheld.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use strongroom_values::key_state::KeyState;
use strongroom_values::sealed::package_bytes;
use strongroom_values::tally::DAY_MS;

use super::keys::{SalvagedKey, missing};
use crate::audit;
use crate::callers::Operation;
use crate::computers::names::speaks_for;
use crate::computers::{self, Access};
use crate::keys::sources::{KeySources, SecretRecord};
use crate::keys::{KeyRecord, KeyringRecord};
use crate::state::{Rows, StateError};

/// The keys found in unapplied entries, and the keyrings that may decrypt them.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Unapplied {
    /// The oldest first.
    pub keyrings: Vec<KeyringRecord>,
    /// In the order of the log.
    pub keys: Vec<UnappliedKey>,
}

/// One key found in an unapplied entry.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnappliedKey {
    /// The key as the entry would have stored it.
    pub key: KeyRecord,
    /// The entry is known to be a salvage, so the cluster has accepted the key before.
    pub is_salvaged: bool,
}

/// The rows about keys that one log entry writes.
#[derive(Debug, Default)]
pub struct EntryRows {
    /// The keys in them. Some may be stored already.
    pub keys: Vec<KeyRecord>,
    /// What imports have said about keys.
    pub sources: Vec<KeySources>,
    /// The devices and users of computers.
    pub access: Vec<Access>,
    /// A new keyring.
    pub keyring: Option<KeyringRecord>,
}

impl Unapplied {
    /// Adds the keys and the keyring of an entry.
    pub fn collect(&mut self, EntryRows { keys, sources, access, keyring }: EntryRows) {
        self.keyrings.extend(keyring);
        let imported =
            sources.iter().filter(|sources| sources.claims.iter().any(|claim| claim.import.is_some()));
        let imported = BTreeSet::from_iter(imported.map(|sources| sources.key_id));
        let with_devices =
            access.iter().filter(|access| !access.devices.is_empty() || !access.withheld.is_empty());
        let with_devices = BTreeSet::from_iter(with_devices.map(|access| &access.machine));
        self.keys.extend(keys.into_iter().map(|key| {
            // The import may be wrong, and undoing it would not reach a salvaged key. Access to a key from a device that
            // chose its own name depends on which device sent it, and a salvage does not store that.
            let is_uncertain = imported.contains(&key.id) || with_devices.contains(&key.machine);
            let state = if is_uncertain { disputed(key.state) } else { key.state };
            UnappliedKey { key: KeyRecord { state, ..key }, is_salvaged: false }
        }));
    }

    /// Marks all keys as disputed, for when the state that their entries would have been applied to is unknown.
    pub fn dispute(&mut self) {
        self.keys.iter_mut().for_each(|offered| offered.key.state = disputed(offered.key.state));
    }
}

impl UnappliedKey {
    /// The key in the form in which it should be salvaged into `rows`. `None` if `rows` already has the key, or if the
    /// key was purged.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails.
    pub fn judged(&self, rows: &dyn Rows) -> Result<Option<SalvagedKey>, StateError> {
        let Self { key, is_salvaged } = self;
        let Some(id) = missing(rows, key.id, &key.fingerprint, package_bytes(&key.sealed_package))? else {
            return Ok(None);
        };
        // A sender that may not act for the computer now may have been allowed to when its key was acknowledged.
        let is_allowed = *is_salvaged || speaks_for(rows, &key.escrowed_by, Operation::Escrow, &key.machine)?;
        let secret = SecretRecord::read(rows, key.fingerprint)?;
        if secret.is_purged() {
            return Ok(None);
        }
        let mut is_contested = !is_allowed || id != key.id || may_be_of_purged_machine(rows, key)?;
        for copy in &secret.keys {
            let Some(copy) = computers::key(rows, *copy)? else { continue };
            if copy.machine == key.machine && key.id.is_derived() && key.sealed_package.is_none() {
                // An escrow without a key id would have been answered from this copy, and stored nothing.
                return Ok(None);
            }
            if key.id == copy.id.beside(&key.fingerprint)
                && key.sealed_package.is_some() == copy.sealed_package.is_some()
            {
                // The entry has only given a stored key another id.
                return Ok(None);
            }
            is_contested |= copy.machine != key.machine;
        }
        let state = if is_contested { disputed(key.state) } else { key.state };
        Ok(Some(SalvagedKey {
            key: KeyRecord { state, ..key.clone() },
            history: None,
            seen: Vec::new(),
            instead_of: None,
        }))
    }
}

/// Whether the computer of `key` is unknown although the key is more than a day old. A device would have retried its
/// escrow by now, so the computer may have been purged. Salvaging the key recreates the computer's record, which an
/// officer must be told about.
fn may_be_of_purged_machine(rows: &dyn Rows, key: &KeyRecord) -> Result<bool, StateError> {
    let age_ms = audit::heads(rows)?.last_stamp.0.saturating_sub(key.escrowed_at.0);
    Ok(age_ms > DAY_MS && computers::machine(rows, &key.machine)?.is_none())
}

/// The state of an uncertain key. A withdrawn key stays withdrawn.
pub fn disputed(state: KeyState) -> KeyState {
    if state.is_disputed_or_withdrawn() { state } else { KeyState::Disputed }
}

#[cfg(test)]
mod tests {
    use strongroom_values::ids::{KeyId, RequestId, Role, Timestamp};
    use strongroom_values::sealed::Fingerprint;
    use uuid::Uuid;

    use super::*;
    use crate::corrections::Correction;
    use crate::dispatch::Action;
    use crate::escrow::Escrow;
    use crate::state::memory::Memory;
    use crate::testing::{TestReplica, cut_off, escrow, imported, plain};

    /// The state in which `replica` is offered the key that another leader has stored for a command.
    fn offered(replica: &TestReplica, role: Role, action: Action) -> Option<KeyState> {
        let mut other = TestReplica::new();
        other.apply(role, action);
        let found = cut_off(&Memory::new(), &other.state);
        found.keys.first()?.judged(&replica.state).unwrap().map(|found| found.key.state)
    }

    #[test]
    fn a_key_counts_for_its_machine_only_if_nothing_speaks_against_it() {
        let mut replica = TestReplica::new();
        replica.apply(Role::Importer, Action::Escrow(escrow(1)));
        let direct = |replica: &TestReplica, escrow| offered(replica, Role::Importer, Action::Escrow(escrow));
        assert_eq!(direct(&replica, escrow(1)), None, "it is stored");
        assert_eq!(direct(&replica, escrow(2)), Some(KeyState::Active));
        assert_eq!(offered(&replica, Role::Auditor, Action::Escrow(escrow(2))), None, "it was refused");

        let other_secret = Escrow { fingerprint: Fingerprint([9; 32]), ..escrow(1) };
        let machine = "PC-0002".parse().unwrap();
        let other_machine = Escrow { key_id: KeyId(Uuid::max()), machine, ..escrow(1) };
        for contested in [other_secret, other_machine] {
            assert_eq!(direct(&replica, contested), Some(KeyState::Disputed));
        }
        let import = plain([imported(RequestId(Uuid::max()), escrow(2))]);
        assert_eq!(offered(&replica, Role::Importer, Action::ImportKeys(import)), Some(KeyState::Disputed));

        let moved = Correction::MoveKey { key_id: escrow(1).key_id, to: "PC-0003".parse().unwrap() };
        replica.apply(Role::Officer, Action::Correct(moved));
        assert_eq!(direct(&replica, escrow(1)), None, "it stays where it was moved");
    }

    #[test]
    fn a_late_key_brings_no_machine_back_into_use() {
        let mut replica = TestReplica::new();
        replica.apply_at(Role::Importer, Timestamp(2 * DAY_MS), Action::Escrow(escrow(1)));
        let unknown = Escrow { machine: "PC-0002".parse().unwrap(), ..escrow(3) };
        assert_eq!(offered(&replica, Role::Importer, Action::Escrow(unknown)), Some(KeyState::Disputed));
    }
}
