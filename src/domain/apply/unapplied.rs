//! Recovers keys from log entries that were never applied, because Raft truncated them or earlier entries are lost.
//!
//! Such a key may have been acknowledged, so it must not be lost. It may also have been refused, so it must not count
//! as a key of its computer unless that is certain. Every uncertain key is therefore salvaged as disputed. Access to
//! the other keys is decided as for every salvaged key.
//!
//! The user named in an entry is dropped: that person or the computer may have been erased since, and an erasure leaves
//! no trace in the state. The device or the import supplies the user again when it resends the key, which also stops
//! the key being withheld.

use serde::{Deserialize, Serialize};
use strongroom_values::ids::LogPosition;
use strongroom_values::key_state::KeyState;
use strongroom_values::sealed::package_bytes;
use strongroom_values::tally::DAY_MS;

use super::missing;
use crate::access::names::speaks_for;
use crate::cluster::KeyringRecord;
use crate::command::filing::Filing;
use crate::command::{Action, Command, Escrow, SalvagedKey};
use crate::keys::KeyRecord;
use crate::keys::sources::SecretRecord;
use crate::latest::AddedAction;
use crate::policy::{Operation, allows};
use crate::reports::lookup;
use crate::state::growth::Grown;
use crate::state::{Rows, StateError};

/// The keys found in unapplied commands, and the keyrings that may decrypt them.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Unapplied {
    /// The oldest first.
    pub keyrings: Vec<KeyringRecord>,
    /// In the order of the log.
    pub keys: Vec<UnappliedKey>,
}

/// One key found in an unapplied command.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnappliedKey {
    /// The key as the command would have stored it.
    pub key: KeyRecord,
    /// The command was itself a salvage, so the cluster has accepted the key before.
    is_salvaged: bool,
}

impl Unapplied {
    /// Adds the keys and the keyring of the command at `position`.
    pub fn collect(&mut self, position: LogPosition, command: &Command) {
        self.collect_keyring(command);
        let action = match &command.action {
            Grown::Released(action) => action,
            Grown::Added(added) => match *added {
                AddedAction::MoveNode(_) | AddedAction::ReportAgent { .. } => return,
                AddedAction::HandedOverKeys(ref keys) => return self.collect_salvaged(keys),
                AddedAction::SalvageChanges { .. } => return,
                AddedAction::RequireApproval(_) | AddedAction::Escalate(_) | AddedAction::LiftBlock(_) => {
                    return;
                }
                AddedAction::AskMany(_) | AddedAction::RevealMany(_) | AddedAction::JoinSources { .. } => {
                    return;
                }
                AddedAction::ImportAccounts(_) | AddedAction::StoreRevokingList(..) => return,
                #[cfg(test)]
                crate::latest::AddedAction::Example(_) => return,
            },
        };
        let offered = |escrow: &Escrow, state| {
            // Access to a key from a device that chose its own name depends on which device sent it, and a salvage does
            // not store that.
            let state = if command.source.device().is_some() { KeyState::Disputed } else { state };
            let key = escrow.to_record(state, &command.by, command.at, position);
            UnappliedKey { key, is_salvaged: false }
        };
        // The import may be wrong, and undoing it would not reach a salvaged key.
        let imported = |escrow| offered(escrow, KeyState::Disputed);
        match action {
            Action::Escrow(escrow) => self.keys.push(offered(escrow, KeyState::Active)),
            Action::EscrowPending(escrow) => self.keys.push(offered(escrow, KeyState::Pending)),
            Action::Filing(Filing::Escrow(escrow, state), _) => self.keys.push(offered(escrow, *state)),
            Action::EscrowMany(keys) => self.keys.extend(keys.iter().map(|key| imported(&key.escrow))),
            Action::ImportKeys(keys) => self.keys.extend(keys.iter().map(|key| imported(&key.escrow))),
            Action::Filing(Filing::ImportKeys(keys), _) => {
                self.keys.extend(keys.iter().map(|(key, _)| imported(&key.escrow)));
            }
            Action::Salvage(keys) => self.collect_salvaged(keys),
            _ => {}
        }
    }

    fn collect_salvaged(&mut self, keys: &[SalvagedKey]) {
        self.keys.extend(keys.iter().map(|found| UnappliedKey { key: found.key.clone(), is_salvaged: true }));
    }

    /// Adds the keyring of a command, if it has one.
    pub fn collect_keyring(&mut self, command: &Command) {
        let action = match &command.action {
            Grown::Released(action) => action,
            Grown::Added(added) => match *added {
                AddedAction::MoveNode(_) | AddedAction::ReportAgent { .. } => return,
                AddedAction::HandedOverKeys(_) | AddedAction::SalvageChanges { .. } => return,
                AddedAction::RequireApproval(_) | AddedAction::Escalate(_) | AddedAction::LiftBlock(_) => {
                    return;
                }
                AddedAction::AskMany(_) | AddedAction::RevealMany(_) | AddedAction::JoinSources { .. } => {
                    return;
                }
                AddedAction::ImportAccounts(_) | AddedAction::StoreRevokingList(..) => return,
                #[cfg(test)]
                crate::latest::AddedAction::Example(_) => return,
            },
        };
        let keyring = match action {
            Action::Initialize(first) => &first.keyring,
            Action::AdmitNode(admit) => &admit.keyring,
            Action::RemoveNode(remove) => &remove.keyring,
            Action::RecoverCluster(recover) => &recover.keyring,
            Action::RotateKeyring(keyring)
            | Action::DropDataKeys(keyring)
            | Action::ChangeRecipients(_, Some(keyring)) => keyring,
            _ => return,
        };
        self.keyrings.push(keyring.clone());
    }

    /// Marks all keys as disputed, for when the state that their commands would have been applied to is unknown.
    pub fn dispute(&mut self) {
        self.keys.iter_mut().for_each(|offered| offered.key.state = disputed(offered.key.state));
    }
}

impl UnappliedKey {
    /// The key in the form in which it should be salvaged into `rows`. `None` if `rows` already has the key, if the key
    /// was purged, or if its sender may not escrow keys.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails.
    pub fn judged(&self, rows: &dyn Rows) -> Result<Option<SalvagedKey>, StateError> {
        let Self { key, is_salvaged } = self;
        let Some(id) = missing(rows, key.id, &key.fingerprint, package_bytes(&key.sealed_package))? else {
            return Ok(None);
        };
        let is_allowed = *is_salvaged || speaks_for(rows, &key.escrowed_by, Operation::Escrow, &key.machine)?;
        // A device that may not act for the computer now may have been allowed to when its key was acknowledged. So the
        // key is dropped only if the sender's role never escrows keys.
        if !is_allowed && !allows(key.escrowed_by.role, Operation::Escrow) {
            return Ok(None);
        }
        let secret = SecretRecord::read(rows, key.fingerprint)?;
        if secret.is_purged() {
            return Ok(None);
        }
        let mut is_contested = !is_allowed || id != key.id || may_be_of_purged_machine(rows, key)?;
        for copy in &secret.keys {
            let Some(copy) = lookup::key(rows, *copy)? else { continue };
            if copy.machine == key.machine && key.id.is_derived() && key.sealed_package.is_none() {
                // An escrow without a key id would have been answered from this copy, and stored nothing.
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
    let age_ms = lookup::heads(rows)?.last_stamp.0.saturating_sub(key.escrowed_at.0);
    Ok(age_ms > DAY_MS && lookup::machine(rows, &key.machine)?.is_none())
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
    use crate::command::BatchedEscrow;
    use crate::command::filing::Correction;
    use crate::state::features::FeatureLevel;
    use crate::testing::{TestReplica, command, escrow};

    /// The state in which the key of a command is offered to `replica`.
    fn offered(replica: &TestReplica, role: Role, action: Action) -> Option<KeyState> {
        let mut found = Unapplied::default();
        found.collect(LogPosition::default(), &command(99, role, action));
        found.keys[0].judged(&replica.state).unwrap().map(|found| found.key.state)
    }

    #[test]
    fn a_key_counts_for_its_machine_only_if_nothing_speaks_against_it() {
        let mut replica = TestReplica::new(FeatureLevel::VERSION_0_2);
        replica.apply(Role::Importer, Action::Escrow(escrow(1)));
        let direct = |replica: &TestReplica, escrow| offered(replica, Role::Importer, Action::Escrow(escrow));
        assert_eq!(direct(&replica, escrow(1)), None, "it is stored");
        assert_eq!(direct(&replica, escrow(2)), Some(KeyState::Active));
        let by = |role| offered(&replica, role, Action::Escrow(escrow(2)));
        assert_eq!([by(Role::Agent), by(Role::Auditor)], [Some(KeyState::Disputed), None]);

        let other_secret = Escrow { fingerprint: Fingerprint([9; 32]), ..escrow(1) };
        let machine = "PC-0002".parse().unwrap();
        let other_machine = Escrow { key_id: KeyId(Uuid::max()), machine, ..escrow(1) };
        for contested in [other_secret, other_machine] {
            assert_eq!(direct(&replica, contested), Some(KeyState::Disputed));
        }
        let import = vec![BatchedEscrow { request: RequestId(Uuid::max()), escrow: escrow(2) }];
        assert_eq!(offered(&replica, Role::Importer, Action::EscrowMany(import)), Some(KeyState::Disputed));

        let moved = Correction::MoveKey { key_id: escrow(1).key_id, to: "PC-0003".parse().unwrap() };
        replica.apply(Role::Officer, Action::Filing(Filing::Correct(moved), Vec::new()));
        assert_eq!(direct(&replica, escrow(1)), None, "it stays where it was moved");
    }

    #[test]
    fn a_late_key_brings_no_machine_back_into_use() {
        let mut replica = TestReplica::new(FeatureLevel::VERSION_0_2);
        replica.apply_at(Role::Importer, Timestamp(2 * DAY_MS), Action::Escrow(escrow(1)));
        let unknown = Escrow { machine: "PC-0002".parse().unwrap(), ..escrow(3) };
        assert_eq!(offered(&replica, Role::Importer, Action::Escrow(unknown)), Some(KeyState::Disputed));
    }
}
