//! The rules of a check-in: the changes that a sender may make to the keys of a machine.

use std::sync::Arc;

use strongroom_domain::computers::names::labels::MachineLabel;
use strongroom_domain::computers::reported::contact::is_contact_due;
use strongroom_domain::computers::{self, Access, Computer, all_keys_of};
use strongroom_domain::keys::{KeyRecord, StoredKey};
use strongroom_domain::state::{Rows, StateError};
use strongroom_values::ids::{DeviceId, MachineId, Timestamp, UserName, VolumeId};
use strongroom_values::key_state::KeyState;
use strongroom_values::sealed::Fingerprint;
use strongroom_values::secrets::SecretKind;
use strongroom_values::tally::DAY_MS;

use super::{CheckinProof, CheckinSender};
use crate::service::authz::Caller;

/// Most recent keys of one fleet on one machine that are not replaced. More could push the real key out of a search, so they
/// are stored aside. Twice as many while one of them must be rotated, so that its successor fits.
const UNREPLACED_PER_FLEET_MAX: usize = 16;
/// Older keys do not count: a device that rotates by itself leaves all its keys unreplaced.
const RECENT_MS: u64 = 90 * DAY_MS;

/// The stored facts about the machine of a check-in.
pub(super) struct MachineHoldings {
    pub machine: Option<Arc<Computer>>,
    pub keys: Vec<StoredKey>,
    last_contact: Option<Timestamp>,
    /// The sender, unless its certificate was issued by hand.
    device: Option<DeviceId>,
}

impl MachineHoldings {
    fn access(&self) -> Option<&Access> {
        self.machine.as_ref().map(|machine| &machine.access)
    }

    pub fn read(rows: &dyn Rows, id: &MachineId, sender: &Caller) -> Result<Self, StateError> {
        let machine = computers::machine(rows, id)?;
        Ok(Self {
            keys: machine
                .as_ref()
                .map(|machine| all_keys_of(rows, &machine.id))
                .transpose()?
                .unwrap_or_default(),
            device: sender.source.device(),
            machine,
            last_contact: computers::last_contact(rows, id)?.map(|contact| contact.at),
        })
    }

    /// The stored key with this secret. Of several it is the first, so a later copy never settles its rotation.
    pub fn key_with(&self, secret: Fingerprint) -> Option<&StoredKey> {
        let same = self.keys.iter().filter(|known| known.key.fingerprint == secret);
        // A BitLocker key gives way to its copy under the id of its protector.
        let gives_way = |known: &StoredKey| {
            known.key.kind == SecretKind::BitlockerPassword && known.history.replaced_by.is_some()
        };
        same.min_by_key(|known| {
            (known.key.state.is_disputed_or_withdrawn(), gives_way(known), known.key.position)
        })
    }

    /// Whether a new key goes to [`VolumeId::DOUBTFUL`]. It is not refused: a thief of the fleet key may have sent the others.
    pub fn stores_aside(&self, sender: &CheckinSender, kind: SecretKind, now: Timestamp) -> bool {
        // Error texts must not use up the room for the key that follows them.
        let (aside, own): (Vec<_>, Vec<_>) = self
            .unreplaced()
            .filter(|known| sender.has_escrowed(known))
            .partition(|known| known.key.volume.as_str() == VolumeId::DOUBTFUL);
        let recent = own.iter().filter(|known| now.0.saturating_sub(known.key.escrowed_at.0) < RECENT_MS);
        let most = UNREPLACED_PER_FLEET_MAX * if own.iter().any(|known| self.is_owed(known)) { 2 } else { 1 };
        // Only a key of the same volume retires a revealed one. A generic secret there may be an error text.
        let is_successor = kind != SecretKind::Generic
            && aside.iter().any(|known| known.key.kind == kind && self.is_owed(known));
        sender.proof == CheckinProof::FleetKey && (recent.count() >= most || is_successor)
    }

    /// Whether a key is stored as pending, so that the portal lists it behind those in use: the copy of a replaced
    /// key, and the key of a fleet beside those of other identities. It is not if one of those is pending: apply
    /// retires the oldest of too many pending keys.
    pub fn stores_as_pending(
        &self,
        sender: &CheckinSender,
        kind: SecretKind,
        volume: &VolumeId,
        secret: Fingerprint,
    ) -> bool {
        let others = || {
            self.unreplaced().filter(|known| {
                let is_rival = known.key.volume.is_same(volume) || known.key.volume.is_of_directory();
                is_rival && known.key.kind == kind && !sender.has_escrowed(known)
            })
        };
        let is_replaced = self.key_with(secret).is_some_and(|known| known.history.replaced_by.is_some());
        (is_replaced || (sender.proof == CheckinProof::FleetKey && others().next().is_some()))
            && !others().any(|known| known.key.state == KeyState::Pending)
    }

    /// Whether to confirm `current`, which retires older keys. No escrow can add an older key, so the answer still
    /// holds when the confirmation is applied.
    pub fn should_confirm(&self, sender: &CheckinSender, current: &StoredKey) -> bool {
        // It may be an error text, and a fleet's real passphrases can be on that volume too.
        let may_be_text =
            current.key.kind == SecretKind::Generic && current.key.volume.as_str() == VolumeId::DOUBTFUL;
        if may_be_text && sender.proof == CheckinProof::FleetKey {
            return false;
        }
        let older = || self.keys.iter().filter(|known| current.follows(known));
        let is_of_volume = |known: &&StoredKey| known.key.volume.is_same(&current.key.volume);
        let mut at_stake = older().filter(|known| is_of_volume(known) || known.key.volume.is_of_directory());
        // Any laptop of the fleet may be the sender, so a fleet key retires keys only to settle a rotation.
        let is_due = |known: &StoredKey| sender.proof != CheckinProof::FleetKey || self.is_owed(known);
        if let Some(access) = self.access().filter(|_| self.device.is_some()) {
            // Apply retires only the keys that this device has proved.
            let holds = |known: &StoredKey| access.may_confirm_or_retire(self.device, known.key.id);
            let is_replaced = |known: &&StoredKey| {
                (is_of_volume(known) && is_due(known))
                    || (known.key.volume.is_of_directory() && self.is_owed(known))
            };
            return current.history.replaced_by.is_none()
                && holds(current)
                && older().filter(is_replaced).any(holds);
        }
        current.history.replaced_by.is_none()
            && at_stake.all(|known| sender.has_escrowed(known) || self.is_taken_over(known))
            && older().filter(is_of_volume).any(is_due)
    }

    /// Whether a device that uses `current` must make a new key. Debts for other secrets do not count: the device
    /// may be unable to settle them, and would rotate for ever.
    pub fn must_rotate(&self, current: &StoredKey) -> bool {
        let mut copies = self.keys.iter().filter(|known| known.key.fingerprint == current.key.fingerprint);
        current.key.state == KeyState::Retired || copies.any(|known| self.is_owed(known))
    }

    /// Whether a repeated check-in is worth a log entry.
    pub fn is_news(&self, current: &StoredKey, user: Option<&UserName>, now: Timestamp) -> bool {
        let is_new = match self.access() {
            Some(access) => {
                let is_news_of_key =
                    current.key.state.is_disputed_or_withdrawn() || access.is_only_imported(&current.key);
                access.is_new_proof(self.device, current.key.id)
                    || (is_news_of_key && access.is_authoritative(self.device))
                    || access.life.retirement().is_some()
                    || user.is_some_and(|user| access.is_new_sign_in(self.device, user, now))
            }
            None => self
                .machine
                .as_ref()
                .zip(user)
                .is_some_and(|(machine, user)| !machine.access.users().contains(user)),
        };
        is_new || is_contact_due(self.last_contact, now)
    }

    /// Whether `key` still has the name that an import gave its volume.
    pub fn has_imported_volume(&self, key: &KeyRecord) -> bool {
        self.access().is_some_and(|access| access.is_only_imported(key))
    }

    /// Whether to tell the cluster that `current` is in use although it is or was replaced. That is how it finds clones.
    pub fn is_used_again(&self, sender: &CheckinSender, current: &StoredKey, now: Timestamp) -> bool {
        let is_of_clone = |access: &Access| {
            access.used_again(now).any(|key| key == current.key.id) && is_contact_due(self.last_contact, now)
        };
        // Any laptop of a fleet may know an old key, and must not put it back into use.
        sender.proof != CheckinProof::FleetKey
            && self
                .access()
                .is_some_and(|access| current.history.replaced_by.is_some() || is_of_clone(access))
    }

    fn is_taken_over(&self, known: &StoredKey) -> bool {
        self.access().is_some_and(|access| access.confirmed.contains(&known.key.id))
    }

    /// Whether the name in a check-in is worth a log entry.
    pub fn is_new_label(&self, label: &MachineLabel) -> bool {
        !label.is_blank() && self.access().is_some_and(|access| access.is_new_label(self.device, label))
    }

    /// When the newest recovery key was escrowed.
    pub fn last_escrow(&self) -> Option<Timestamp> {
        let kinds = [SecretKind::BitlockerPassword, SecretKind::FilevaultRecovery, SecretKind::LuksRecovery];
        self.unreplaced()
            .filter(|known| kinds.contains(&known.key.kind))
            .map(|known| known.key.escrowed_at)
            .max()
    }

    fn unreplaced(&self) -> impl Iterator<Item = &StoredKey> {
        self.keys.iter().filter(|known| {
            known.history.replaced_by.is_none() && !known.key.state.is_disputed_or_withdrawn()
        })
    }

    fn is_owed(&self, known: &StoredKey) -> bool {
        self.machine.as_ref().is_some_and(|machine| known.owes_since(machine).is_some())
    }
}

#[cfg(test)]
mod tests {
    use strongroom_domain::keys::KeyHistory;
    use strongroom_domain::testing;
    use strongroom_values::ids::{LogPosition, Role};

    use super::*;

    /// Whether a fleet's second key on `volume` is confirmed, and so retires its first one, which was revealed.
    fn retires_the_revealed_key(kind: SecretKind, volume: &str) -> bool {
        let command = testing::command(1, Role::Importer, testing::reveal());
        let sender = CheckinSender {
            caller: Caller::checked(command.by, command.source),
            proof: CheckinProof::FleetKey,
            network: std::net::Ipv4Addr::LOCALHOST.into(),
            serial: testing::machine(),
            name: String::new(),
        };
        let stored = |index: u64, state, disclosed_at| {
            let escrow = testing::escrow(index.into());
            let key = KeyRecord {
                id: escrow.key_id,
                machine: escrow.machine,
                volume: volume.parse().unwrap(),
                kind,
                sealed: escrow.sealed,
                sealed_package: None,
                fingerprint: escrow.fingerprint,
                state,
                escrowed_at: Timestamp(index),
                escrowed_by: sender.caller.identity.clone(),
                position: LogPosition { term: 1, index },
            };
            let history = KeyHistory { disclosed_at, retired_at: None, replaced_by: None };
            StoredKey { history, ..key.into() }
        };
        let held = MachineHoldings {
            machine: Some(Computer::first_heard_of(testing::machine(), Timestamp(1)).into()),
            keys: vec![stored(1, KeyState::Disclosed, Some(Timestamp(1))), stored(2, KeyState::Active, None)],
            last_contact: None,
            device: None,
        };
        held.should_confirm(&sender, &held.keys[1])
    }

    #[test]
    fn an_error_text_retires_no_passphrase_that_was_stored_aside() {
        assert!(!retires_the_revealed_key(SecretKind::Generic, VolumeId::DOUBTFUL));
        assert!(retires_the_revealed_key(SecretKind::Generic, "root"));
        assert!(retires_the_revealed_key(SecretKind::FilevaultRecovery, VolumeId::DOUBTFUL));
    }
}
