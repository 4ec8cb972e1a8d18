//! Whether the user gets into a volume without its recovery password, and what follows a recovery.
//!
//! A protector is no way in by itself. A PIN may be left from an abandoned attempt, the key for automatic unlocking may have
//! gone with the last installation of Windows, and after a recovery the user may have forgotten everything.

use strongroom_dialog::Topic;
use strongroom_domain::machines::reported::words::{Conversion, Protection, Protector, TpmState, VolumeKind};

use super::volume::{WITH_PIN, WITH_TPM};
use super::work::{Stop, Work};
use super::{Cluster, Order};
use crate::Recovery;

/// The protectors of a system volume for which its user must know or hold something.
pub(super) const SYSTEM_SECRETS: [Protector; 4] =
    [Protector::TpmPin, Protector::TpmStartupKey, Protector::TpmPinStartupKey, Protector::Password];

impl<C: Cluster> Work<'_, C> {
    /// Whether the volume opens without its recovery password, or would if it were protected. While protection is off, a
    /// secret counts only if it has been in use, or was typed here.
    pub fn has_way_in(&self) -> bool {
        let own = self.stored();
        let is_trusted = self.facts.protection == Protection::On
            || (own.recovered_at.is_none() && (own.was_protected || own.is_secret_known));
        self.opens_by_itself() || (self.has_secret() && is_trusted)
    }

    /// Whether it has the TPM alone, or automatic unlocking that this Windows has the key for.
    pub fn opens_by_itself(&self) -> bool {
        if self.kind() == VolumeKind::Os { self.facts.has(&[Protector::Tpm]) } else { self.facts.auto_unlock }
    }

    /// Whether it has a protector that a person opens. A key file may be no more than a saved recovery key, so it counts only
    /// where somebody starts a protected computer with it.
    pub fn has_secret(&self) -> bool {
        match self.kind() {
            VolumeKind::Os => {
                self.facts.has(&SYSTEM_SECRETS)
                    || (self.facts.has(&[Protector::StartupKey]) && self.facts.protection == Protection::On)
            }
            _ => self.facts.has(&[Protector::Password, Protector::Account]) || self.facts.has_smart_card(),
        }
    }

    /// Whether it was recovered, and has opened only with a recovery password since.
    pub fn is_restoring(&self) -> bool {
        let lacks_protector = self.stored().recovery.as_ref().is_some_and(|own| !own.is_over);
        self.facts.protection == Protection::On && !self.has_way_in() && lacks_protector
    }

    /// Follows the last password on the volume that somebody has seen, and seals the TPM again.
    pub fn follow_recovery(&mut self) -> Result<(), Stop> {
        let seen = self.known_passwords().filter(|known| known.seen_at.is_some());
        let last = seen.max_by_key(|known| known.escrowed_at);
        let Some((key_id, seen_at)) = last.and_then(|known| Some((known.id, known.seen_at?))) else {
            return Ok(());
        };
        let (now, days, own) = (self.round.windows.now(), self.recovery_days(), self.own());
        let stored = own.recovery.take().filter(|own| own.key_id == key_id);
        if stored.is_none() {
            own.recovered_at = Some(now);
        }
        // The limit runs from now: the computer may have been off since the reveal.
        let new = Recovery { key_id, since: now, is_over: false, is_ending: false };
        own.recovery.insert(stored.clone().unwrap_or(new)).may_wait(days, now);
        self.review_recovery();
        if self.stored().recovery != stored && self.save().is_err() {
            // Or a user who fills the disk would keep the password for ever.
            let since = stored.map_or(seen_at.min(now), |stored| stored.since);
            self.own().recovery.iter_mut().for_each(|own| (own.since, own.is_ending) = (since, true));
        }
        self.seal_again()
    }

    /// After a new mainboard or a cleared TPM, the protector is still there, and opens nothing. Turning protection on
    /// refreshes it, also if that is on already.
    fn seal_again(&mut self) -> Result<(), Stop> {
        let is_due = self.stored().recovered_at.is_some() && self.needs_seal() && self.is_tpm_usable();
        if is_due && !self.receipts.is_empty() {
            self.volume.enable_protectors()?;
            if self.opens_by_itself() {
                self.own().recovered_at = None;
            }
        }
        Ok(())
    }

    /// Windows seals a volume that is not protected when its protection begins.
    fn needs_seal(&self) -> bool {
        self.kind() == VolumeKind::Os && self.facts.protection == Protection::On && self.facts.has(&WITH_TPM)
    }

    /// Ends the recovery once its user needs nothing.
    pub fn review_recovery(&mut self) {
        // While a conversion runs, protection shows as off even without a clear key.
        let has_only_clear_key = self.facts.conversion == Conversion::Encrypted
            && self.facts.protection == Protection::Off
            && !(self.has_secret() || self.stored().was_protected);
        let is_open = has_only_clear_key || self.facts.conversion == Conversion::Decrypted;
        let has_protector = self.opens_by_itself() || self.has_secret();
        self.own().recovery.iter_mut().for_each(|own| own.is_over |= is_open || has_protector);
        let needs_nothing = is_open || (self.opens_by_itself() && self.is_tpm_usable() && !self.needs_seal());
        // A question stays until it is answered. But nobody can be asked for a new TPM, USB key or smart card.
        let can_ask = self.facts.has(&WITH_PIN) || self.facts.has(&[Protector::Password]);
        let has_password =
            self.stored().recovery.as_ref().is_some_and(|own| self.facts.passwords().contains(&own.key_id));
        if needs_nothing || (has_protector && !can_ask && !has_password) {
            self.own().recovered_at = None;
        }
    }

    /// Whether a revealed password must stay for now, because it may be all that its user has. An administrator at the
    /// computer knows better.
    pub fn waits_for_user(&self) -> bool {
        let (own, now) = (self.stored(), self.round.windows.now());
        let has_time = |recovery: &Recovery| {
            own.replaces.contains(&recovery.key_id) && recovery.time_left_ms(self.recovery_days(), now) > 0
        };
        own.recovered_at.is_some()
            && own.recovery.as_ref().is_some_and(has_time)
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
        // Without the TPM no PIN helps, and "keep my PIN" would end the only way in.
        if self.stored().recovered_at.is_some() && (topic == Topic::NewPassword || self.is_tpm_usable()) {
            let asked = self.question(topic, Some(rule));
            self.round.notes.borrow_mut().questions.insert(0, asked);
        }
    }

    fn is_tpm_usable(&self) -> bool {
        self.kind() != VolumeKind::Os || self.round.windows.tpm() == TpmState::Ready
    }

    fn recovery_days(&self) -> u64 {
        self.round.setup.agent.settings.recovery_days
    }
}
