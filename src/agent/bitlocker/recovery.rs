//! Whether the user can unlock a volume without its recovery password, and what follows a recovery.
//!
//! A protector does not prove that the user can unlock the volume. A PIN may be left from an abandoned attempt. The key for
//! automatic unlocking may be lost with the previous installation of Windows. After a recovery, the user may have forgotten
//! every secret.

use strongroom_dialog::Topic;
use strongroom_values::ids::{KeyId, Timestamp};
use strongroom_values::words::{Conversion, Protection, Protector, TpmState, VolumeKind};

use super::volume::{WITH_PIN, WITH_TPM};
use super::work::{VolumeWork, WorkError};
use super::{Cluster, Order};
use crate::Recovery;

/// The protectors of a system volume for which its user must know or hold something.
pub(super) const SYSTEM_SECRETS: [Protector; 4] =
    [Protector::TpmPin, Protector::TpmStartupKey, Protector::TpmPinStartupKey, Protector::Password];

impl<C: Cluster> VolumeWork<'_, C> {
    /// Whether the volume opens without its recovery password, or would if it were protected. While protection is off, a
    /// secret counts only if it has been in use, or was typed here.
    pub fn user_can_unlock(&self) -> bool {
        let stored = self.stored();
        let is_trusted = self.facts.protection == Protection::On
            || (stored.recovered_at.is_none() && (stored.was_protected || stored.is_secret_known));
        self.opens_by_itself() || (self.has_secret() && is_trusted)
    }

    /// Whether it has the TPM alone, or automatic unlocking that this Windows has the key for.
    pub fn opens_by_itself(&self) -> bool {
        if self.kind() == VolumeKind::Os { self.facts.has(&[Protector::Tpm]) } else { self.facts.auto_unlock }
    }

    /// Whether it has a protector for which a person knows or holds a secret. A key file may be just a saved recovery key,
    /// so it counts only on a protected system volume.
    pub fn has_secret(&self) -> bool {
        match self.kind() {
            VolumeKind::Os => {
                self.facts.has(&SYSTEM_SECRETS)
                    || (self.facts.has(&[Protector::StartupKey]) && self.facts.protection == Protection::On)
            }
            _ => self.facts.has(&[Protector::Password, Protector::Account]) || self.facts.has_smart_card(),
        }
    }

    /// Whether the volume is protected, was recovered, and still has no protector for its user.
    pub fn needs_unlock_restored(&self) -> bool {
        let lacks_protector = self.stored().recovery.as_ref().is_some_and(|recovery| !recovery.is_over);
        self.facts.protection == Protection::On && !self.user_can_unlock() && lacks_protector
    }

    /// Starts or continues the recovery for the newest revealed password, and seals the TPM again.
    ///
    /// Windows may replace a password as soon as it has been used. So a password that has left the volume counts too, in the
    /// one round that learns of its reveal.
    pub fn track_recovery(&mut self) -> Result<(), WorkError> {
        let on_volume = self.facts.passwords();
        let is_unrevealed =
            |id: &KeyId| self.known.iter().all(|known| known.id != *id || known.seen_at.is_none());
        let unrevealed = on_volume.iter().copied().filter(is_unrevealed).collect();
        let mut gone = std::mem::replace(&mut self.stored_mut().unrevealed, unrevealed);
        gone.retain(|id| !on_volume.contains(id));
        let replaced = self.newest_revealed(&gone);
        let must_seal = self.needs_seal() && (self.stored().must_seal || replaced.is_some());
        self.stored_mut().must_seal = must_seal;
        let Some((key_id, seen_at)) = self.newest_revealed(&on_volume).or(replaced) else {
            return if must_seal { self.reseal_tpm() } else { Ok(()) };
        };
        let (now, days, stored) = (self.round.windows.now(), self.recovery_days(), self.stored_mut());
        let previous = stored.recovery.take().filter(|recovery| recovery.key_id == key_id);
        let is_new = previous.is_none() || replaced.is_some();
        if is_new {
            stored.recovered_at = Some(now);
        }
        // The limit runs from now: the computer may have been off since the reveal.
        let new = Recovery { key_id, since: now, is_over: false, is_ending: false };
        stored.recovery.insert(previous.clone().unwrap_or(new)).may_wait(days, now);
        self.review_recovery();
        if self.stored().recovery != previous && self.save().is_err() {
            // The start was not saved, so count from the saved start or from the reveal. Otherwise a user who fills the
            // disk would keep the password for ever.
            let since = previous.map_or(seen_at.min(now), |previous| previous.since);
            self.stored_mut()
                .recovery
                .iter_mut()
                .for_each(|recovery| (recovery.since, recovery.is_ending) = (since, true));
        }
        if is_new || must_seal || self.stored().recovered_at.is_some() { self.reseal_tpm() } else { Ok(()) }
    }

    /// The newest of these passwords that was revealed, and when that was.
    fn newest_revealed(&self, ids: &[KeyId]) -> Option<(KeyId, Timestamp)> {
        let revealed = self.known.iter().filter(|known| known.seen_at.is_some() && ids.contains(&known.id));
        revealed.max_by_key(|known| known.escrowed_at).and_then(|known| Some((known.id, known.seen_at?)))
    }

    /// After a new mainboard or a cleared TPM, the protector still exists but no longer opens the volume. Turning
    /// protection on seals it again, even if protection is on already.
    fn reseal_tpm(&mut self) -> Result<(), WorkError> {
        if self.needs_seal() && self.is_tpm_usable() && !self.receipts.is_empty() {
            self.volume.enable_protectors()?;
            self.stored_mut().must_seal = false;
            if self.opens_by_itself() {
                self.stored_mut().recovered_at = None;
            }
        }
        Ok(())
    }

    /// Only a protected volume needs this. Windows seals any other when its protection begins.
    fn needs_seal(&self) -> bool {
        self.kind() == VolumeKind::Os && self.facts.protection == Protection::On && self.facts.has(&WITH_TPM)
    }

    /// Ends the recovery once the user can unlock the volume without help.
    pub fn review_recovery(&mut self) {
        // While a conversion runs, protection shows as off even without a clear key.
        let has_only_clear_key = self.facts.conversion == Conversion::Encrypted
            && self.facts.protection == Protection::Off
            && !(self.has_secret() || self.stored().was_protected);
        let is_open = has_only_clear_key || self.facts.conversion == Conversion::Decrypted;
        let has_protector = self.opens_by_itself() || self.has_secret();
        self.stored_mut()
            .recovery
            .iter_mut()
            .for_each(|recovery| recovery.is_over |= is_open || has_protector);
        let needs_nothing = is_open || (self.opens_by_itself() && self.is_tpm_usable() && !self.needs_seal());
        // A question stays until it is answered. But nobody can be asked for a new TPM, USB key or smart card.
        let can_ask = self.facts.has(&WITH_PIN) || self.facts.has(&[Protector::Password]);
        let has_password = self
            .stored()
            .recovery
            .as_ref()
            .is_some_and(|recovery| self.facts.passwords().contains(&recovery.key_id));
        if needs_nothing || (has_protector && !can_ask && !has_password) {
            self.stored_mut().recovered_at = None;
        }
    }

    /// Whether a revealed password must stay for now, because its user may have no other way to unlock the volume. An order
    /// to rotate overrides this.
    pub fn waits_for_user(&self) -> bool {
        let (stored, now) = (self.stored(), self.round.windows.now());
        let has_time = |recovery: &Recovery| {
            stored.replaces.contains(&recovery.key_id) && recovery.time_left_ms(self.recovery_days(), now) > 0
        };
        stored.recovered_at.is_some()
            && stored.recovery.as_ref().is_some_and(has_time)
            && !matches!(self.round.order, Some(Order::Rotate(_)))
    }

    /// Offers a new PIN or password after a recovery, and the change of the PIN at any time. Neither needs a node, as long as
    /// a password with a receipt is on the volume.
    pub fn offer_new_secret(&mut self) {
        if !self.entry().key.as_ref().is_some_and(|key| key.opens) {
            return;
        }
        let policies = self.round.policies();
        let (topic, rule) = if self.kind() == VolumeKind::Os && self.facts.has(&WITH_PIN) {
            (Topic::NewPin, policies.pin_rule())
        } else if self.facts.has(&[Protector::Password]) {
            (Topic::NewPassword, policies.password_rule(self.kind()))
        } else {
            return;
        };
        if topic == Topic::NewPin && policies.allows_change_of_pin() {
            let change = self.question(Topic::ChangePin, Some(rule));
            self.round.notes.borrow_mut().change_of_pin = Some(change);
        }
        // A PIN is useless without the TPM. The answer "keep my PIN" would then remove the only password that the user has.
        if self.stored().recovered_at.is_some() && (topic == Topic::NewPassword || self.is_tpm_usable()) {
            let prompt = self.question(topic, Some(rule));
            self.round.notes.borrow_mut().questions.insert(0, prompt);
        }
    }

    fn is_tpm_usable(&self) -> bool {
        self.kind() != VolumeKind::Os || self.round.windows.tpm() == TpmState::Ready
    }

    pub fn recovery_days(&self) -> u64 {
        self.round.setup.agent.settings.recovery_days
    }
}
