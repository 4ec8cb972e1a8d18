//! Whether a volume belongs to this computer. One that may be visiting is never changed, and its password is escrowed
//! under a name that gives this computer's users no right to it.

use strongroom_domain::machines::reported::facts::RECOVERY_KEYS_MAX;
use strongroom_domain::machines::reported::words::{Conversion, VolumeKind};

use super::round::data_name;
use super::volume::WITH_TPM;
use super::work::{Stop, Work};
use super::{Cluster, KnownKey, Order};

impl<C: Cluster> Work<'_, C> {
    /// Asked for each volume, because the escrow of an earlier one may have joined an imported record to this machine.
    pub async fn ask_for_known_keys(&mut self) -> Result<(), Stop> {
        let mut passwords = self.facts.passwords();
        passwords.truncate(RECOVERY_KEYS_MAX);
        if !passwords.is_empty() {
            self.known = self.round.cluster.known_keys(&passwords).await?;
        }
        Ok(())
    }

    /// Gives up a data volume that has only passwords of others: it may have been encrypted again elsewhere.
    pub fn check_is_still_own(&mut self) -> Result<(), Stop> {
        let passwords = self.facts.passwords();
        let is_known = self.known_passwords().next().is_some();
        let entry = self.entry();
        let has_key = entry.key.iter().chain(&entry.next).any(|key| passwords.contains(&key.id));
        let is_tied = is_known || has_key || self.facts.auto_unlock || self.own().is_getting_password;
        if is_tied || passwords.is_empty() || self.kind() == VolumeKind::Os || !self.own().is_own {
            return Ok(());
        }
        (self.own().is_own, self.was_own) = (false, false);
        // Any other rotation was meant for the volume as it was.
        let is_ordered = matches!(self.round.order, Some(Order::Rotate(Some(_))));
        let entry = self.entry();
        (entry.key, entry.proved_at, entry.must_rotate) = (None, None, is_ordered);
        // Before the escrow, or the round after a crash would find a known password on it.
        Ok(self.save()?)
    }

    /// Why the volume is that of another installation of Windows, if it is.
    pub fn why_foreign(&mut self) -> Option<&'static str> {
        let is_of_windows =
            self.facts.has(&WITH_TPM) || (self.volume.drive.has_other_windows && !self.facts.auto_unlock);
        let is_claimed = self.kind() == VolumeKind::Os || self.own().is_own || self.is_named();
        (is_of_windows && !is_claimed)
            .then_some("it holds another Windows, so the agent changes it only by order")
    }

    /// Names a data volume before its passwords are sent. It keeps the GUID that they are stored under: Windows gives it
    /// another after a new installation, and a rotation would then never retire them.
    pub fn choose_name(&mut self) {
        let Some(own) = self.own().name.data_guid().filter(|_| self.kind() != VolumeKind::Os) else { return };
        let stored = self.known_passwords().find_map(|known| known.volume.data_guid());
        let mut others = self
            .state
            .volumes
            .iter()
            .filter(|other| !other.is_absent && other.volume != self.volume.drive.id);
        let is_taken = others.any(|other| stored.is_some() && other.id().data_guid() == stored);
        let built_in = self.kind() == VolumeKind::Fixed && self.seems_own();
        self.own().name = data_name(stored.filter(|_| !is_taken).unwrap_or(own), built_in);
    }

    /// Why the volume may belong to another computer, once the cluster has answered about its passwords.
    pub fn why_visiting(&mut self) -> Option<&'static str> {
        let is_system = self.kind() == VolumeKind::Os;
        // Also a drive that was this computer's, and whose keys an officer has moved.
        if !is_system && self.receipts.is_empty() && !self.entry().other_keys.is_empty() && !self.is_named() {
            self.own().is_own = false;
            return Some("its recovery password belongs to another machine, so the agent leaves it alone");
        }
        if !is_system && !self.seems_own() {
            return Some("it may belong to another computer, so the agent changes it only by order");
        }
        let has_password = !self.receipts.is_empty();
        self.own().is_own |= has_password;
        None
    }

    /// A drive that its user unlocks looks the same as one that a technician has unlocked with its recovery password,
    /// unless the cluster has that for this machine.
    fn seems_own(&mut self) -> bool {
        let is_fixed = self.kind() == VolumeKind::Fixed;
        let is_unused = self.facts.is_bare() && (is_fixed || self.facts.conversion == Conversion::Decrypted);
        let is_stored = is_fixed && self.known_passwords().any(|known| !known.volume.is_removable());
        self.facts.auto_unlock || is_unused || is_stored || self.own().is_own || self.is_named()
    }

    /// Whether an order for it is open.
    fn is_named(&mut self) -> bool {
        matches!(self.round.order, Some(Order::RemoveOtherKeys(_)))
            || self.own().is_ordered
            || self.entry().must_rotate
    }

    /// The passwords of the volume that the cluster had for this machine before this work.
    pub fn known_passwords(&self) -> impl Iterator<Item = &KnownKey> {
        let passwords = self.facts.passwords();
        self.known.iter().filter(move |known| passwords.contains(&known.id))
    }
}
