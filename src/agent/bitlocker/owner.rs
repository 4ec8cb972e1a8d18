//! Whether a volume belongs to this computer. A visiting volume is one that may belong to another computer. The agent
//! changes it only by order, and escrows its password under a name that gives this computer's users no access.

use strongroom_domain::computers::reported::facts::RECOVERY_KEYS_MAX;
use strongroom_values::words::{Conversion, VolumeKind};

use super::round::data_name;
use super::volume::WITH_TPM;
use super::work::{VolumeWork, WorkError};
use super::{Cluster, KnownKey, Order};

impl<C: Cluster> VolumeWork<'_, C> {
    /// Asks the cluster which of the volume's passwords it has. This is repeated for each volume, because the escrow of an
    /// earlier one may have joined an imported record to this machine.
    pub async fn ask_for_known_keys(&mut self) -> Result<(), WorkError> {
        let mut passwords = self.facts.passwords();
        passwords.truncate(RECOVERY_KEYS_MAX);
        if !passwords.is_empty() {
            self.known = self.round.cluster.known_keys(&passwords).await?;
        }
        Ok(())
    }

    /// Stops treating a data volume as this computer's if all its passwords are unknown. It may have been encrypted again
    /// elsewhere.
    pub fn check_is_still_own(&mut self) -> Result<(), WorkError> {
        let passwords = self.facts.passwords();
        let is_known = self.known_passwords().next().is_some();
        let entry = self.entry();
        let has_key = entry.key.iter().chain(&entry.next).any(|key| passwords.contains(&key.id));
        let is_linked =
            is_known || has_key || self.facts.auto_unlock || self.stored_mut().is_getting_password;
        if is_linked || passwords.is_empty() || self.kind() == VolumeKind::Os || !self.stored_mut().is_own {
            return Ok(());
        }
        (self.stored_mut().is_own, self.was_own) = (false, false);
        // Only a rotation that is ordered in this round still applies.
        let is_ordered = matches!(self.round.order, Some(Order::Rotate(Some(_))));
        let entry = self.entry();
        (entry.key, entry.proved_at, entry.must_rotate) = (None, None, is_ordered);
        // Save before the escrow. Otherwise the round after a crash would find a known password, and keep the volume.
        Ok(self.save()?)
    }

    /// The reason to skip the volume, if it holds another installation of Windows.
    pub fn why_foreign(&mut self) -> Option<&'static str> {
        let is_of_windows =
            self.facts.has(&WITH_TPM) || (self.volume.drive.has_other_windows && !self.facts.auto_unlock);
        let is_claimed = self.kind() == VolumeKind::Os || self.stored_mut().is_own || self.has_open_order();
        (is_of_windows && !is_claimed).then_some(
            "the drive has another Windows installation, so the agent changes it only when you name it in a \
             command",
        )
    }

    /// Chooses the name of a data volume before its passwords are escrowed. If the cluster has them under another GUID, the
    /// volume keeps that one. Windows gives a volume a new GUID after a reinstallation, and a rotation under the new name
    /// would never retire the old passwords.
    pub fn choose_name(&mut self) {
        let Some(current) = self.stored_mut().name.data_guid().filter(|_| self.kind() != VolumeKind::Os)
        else {
            return;
        };
        let stored = self.known_passwords().find_map(|known| known.volume.data_guid());
        let mut others = self
            .state
            .volumes
            .iter()
            .filter(|other| !other.is_absent && other.volume != self.volume.drive.id);
        let is_taken = others.any(|other| stored.is_some() && other.id().data_guid() == stored);
        let built_in = self.kind() == VolumeKind::Fixed && self.seems_own();
        self.stored_mut().name = data_name(stored.filter(|_| !is_taken).unwrap_or(current), built_in);
    }

    /// The reason to leave the volume alone, if it may belong to another computer. Call this after the escrow.
    pub fn why_visiting(&mut self) -> Option<&'static str> {
        let is_system = self.kind() == VolumeKind::Os;
        // This includes a drive that was this computer's until an officer moved its keys.
        if !is_system
            && self.receipts.is_empty()
            && !self.entry().other_keys.is_empty()
            && !self.has_open_order()
        {
            self.stored_mut().is_own = false;
            return Some(
                "the drive's recovery password belongs to another computer, so the agent does not change \
                 the drive",
            );
        }
        if !is_system && !self.seems_own() {
            return Some(
                "the drive may belong to another computer, so the agent changes it only when you name it in \
                 a command",
            );
        }
        let has_password = !self.receipts.is_empty();
        self.stored_mut().is_own |= has_password;
        None
    }

    /// Being unlocked is no evidence: a technician may have unlocked another computer's drive with its recovery password. A
    /// password that the cluster already has for this machine is evidence.
    fn seems_own(&mut self) -> bool {
        let is_fixed = self.kind() == VolumeKind::Fixed;
        let is_unused = self.facts.is_bare() && (is_fixed || self.facts.conversion == Conversion::Decrypted);
        let is_stored = is_fixed && self.known_passwords().any(|known| !known.volume.is_removable());
        self.facts.auto_unlock || is_unused || is_stored || self.stored_mut().is_own || self.has_open_order()
    }

    /// Whether an administrator's order for this volume is still open.
    fn has_open_order(&mut self) -> bool {
        matches!(self.round.order, Some(Order::RemoveOtherKeys(_)))
            || self.stored_mut().is_ordered
            || self.entry().must_rotate
    }

    /// The passwords of the volume that the cluster had for this machine before this work.
    pub fn known_passwords(&self) -> impl Iterator<Item = &KnownKey> {
        let passwords = self.facts.passwords();
        self.known.iter().filter(move |known| passwords.contains(&known.id))
    }
}
