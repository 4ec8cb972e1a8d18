//! Carries out a plan. The caller has a receipt of this round for a password on the volume.

use strongroom_dialog::{Outcome, Topic, Typed};
use strongroom_domain::computers::reported::agent::HardwareTest;
use strongroom_values::words::{Conversion, Protection, Protector, VolumeKind};

use super::codes::{CallError, THIN_STORAGE};
use super::plan::{AFTER_TEST, Unlock};
use super::recovery::SYSTEM_SECRETS;
use super::volume::WITH_TPM;
use super::work::{VolumeWork, WorkError};
use super::{Cluster, events};
use crate::error::about;

impl<C: Cluster> VolumeWork<'_, C> {
    /// Adds the unlock method, and then encrypts the volume or resumes its protection.
    pub fn protect(&mut self, unlock: Unlock) -> Result<(), WorkError> {
        let is_testing = self.stored().hardware_test == HardwareTest::Pending;
        // A volume that is being encrypted or tested gets here only for its PIN, and may be suspended on purpose.
        let is_under_way = self.facts.conversion == Conversion::Encrypting && self.stored().was_protected;
        let turns_on = self.facts.protection != Protection::On
            && !is_testing
            && (!is_under_way || self.stored().is_starting);
        self.stored_mut().is_starting = turns_on || is_testing;
        self.save_progress()?;
        match self.add(&unlock) {
            Err(error) if error.rejects_secret() => {
                self.round.notes.borrow_mut().outcome = Some(Outcome::Unfit);
                return Ok(());
            }
            Err(error) if error.lacks_keyboard() && matches!(unlock, Unlock::Pin(_)) => {
                self.stored_mut().pin_refusal = Some(self.round.policies().allows_pin_on_slates());
                self.close_question(&[Topic::ChoosePin]);
                self.round.notes.borrow_mut().outcome = Some(Outcome::Failed);
                return self.protect_otherwise();
            }
            Err(error)
                if error.requires_pin()
                    && matches!(unlock, Unlock::Tpm)
                    && self.relies_on_pin_exception() =>
            {
                self.is_tpm_refused = true;
                self.close_question(&[Topic::Encrypt]);
                return self.protect_otherwise();
            }
            Err(error) => {
                // The same answer would be refused again, so the question stays away for a while.
                if let Unlock::Pin(_) | Unlock::Password(_) = unlock {
                    self.stored_mut().postponed_at = Some(self.round.windows.now());
                }
                return Err(error.into());
            }
            Ok(()) => {}
        }
        if let Unlock::Pin(_) | Unlock::Password(_) = unlock {
            tracing::info!(
                event = events::SECRET_SET,
                "{}",
                about(self.drive_name(), "the user has chosen a PIN or password")
            );
            self.close_question(&[Topic::ChoosePin, Topic::ChoosePassword]);
            (self.stored_mut().is_secret_known, self.stored_mut().recovered_at) = (true, None);
            // Save now, or the round after a crash would ask again.
            let _ = self.save();
        }
        if let Unlock::Tpm = unlock {
            self.stored_mut().recovered_at = None;
        }
        if !matches!(unlock, Unlock::Existing) {
            self.note_change();
        }
        self.refresh()?;
        if is_testing {
            return self.finish_with_note(AFTER_TEST);
        }
        if turns_on && self.needs_test() {
            self.encrypt(true)?;
            self.note_change();
            tracing::info!(event = events::POLICY_APPLIED, "{}", about(self.drive_name(), AFTER_TEST));
            self.close_question(&[Topic::Encrypt]);
            self.refresh()?;
            return self.finish_with_note(AFTER_TEST);
        }
        if turns_on {
            if self.facts.conversion != Conversion::Encrypted {
                self.encrypt(false)?;
            }
            // Never skip this. A clear key cannot be seen while the encryption runs, and would remain afterwards.
            self.volume.enable_protectors()?;
            self.note_change();
            tracing::info!(
                event = events::POLICY_APPLIED,
                "{}",
                about(self.drive_name(), "BitLocker is turned on")
            );
            self.close_question(&[Topic::Encrypt]);
        }
        self.refresh()?;
        let is_protected = self.facts.protection == Protection::On;
        let stored = self.stored_mut();
        (stored.is_starting, stored.was_protected, stored.unprotected_since) = (false, true, None);
        stored.restart_pending_since = None;
        stored.is_ordered &= !is_protected;
        Ok(())
    }

    /// Plans again after Windows has refused an unlock method. The plan never chooses that method again.
    fn protect_otherwise(&mut self) -> Result<(), WorkError> {
        self.refresh()?;
        self.plan(self.round.limit.is_none())?.map_or(Ok(()), |unlock| self.protect(unlock))
    }

    fn note_change(&mut self) {
        self.state.note_drive_change(self.kind(), self.round.windows.now());
    }

    /// Whether a restart must first prove that the computer starts with BitLocker. An order skips the test, unless an
    /// earlier test has failed.
    fn needs_test(&self) -> bool {
        let stored = self.stored();
        self.facts.conversion == Conversion::Decrypted
            && self.kind() == VolumeKind::Os
            && self.facts.has(&WITH_TPM)
            && (!stored.is_ordered || stored.must_pass_test || stored.hardware_test == HardwareTest::Failed)
    }

    fn add(&self, unlock: &Unlock) -> Result<(), CallError> {
        self.remove_leftovers(unlock)?;
        match unlock {
            Unlock::Existing => Ok(()),
            Unlock::Tpm => self.volume.add_tpm().map(drop),
            Unlock::Pin(pin) => self.set_pin(pin),
            Unlock::Password(password) => match self.facts.find(&[Protector::Password]) {
                Some(id) => self.volume.change_passphrase(id, password),
                None => self.volume.add_passphrase(password).map(drop),
            },
            Unlock::Automatic => {
                // An interrupted round may have added the key already.
                let key = self.volume.facts()?.find(&[Protector::StartupKey]);
                self.volume.enable_auto_unlock(key.map_or_else(|| self.volume.add_external_key(), Ok)?)
            }
        }
    }

    /// Removes the secrets of an abandoned attempt from a plain volume. The next start might ask for them, and whoever has
    /// one could open the volume.
    fn remove_leftovers(&self, unlock: &Unlock) -> Result<(), CallError> {
        if self.facts.conversion != Conversion::Decrypted
            || self.stored().hardware_test == HardwareTest::Pending
        {
            return Ok(());
        }
        let is_leftover = |kind: &Protector| match (kind, unlock) {
            (Protector::TpmPin, Unlock::Pin(_)) | (Protector::Password, Unlock::Password(_)) => false,
            (Protector::StartupKey, _) => !self.facts.auto_unlock,
            (_, Unlock::Existing) if self.stored().is_secret_known => false,
            _ => SYSTEM_SECRETS.contains(kind),
        };
        let mut leftovers = self.facts.protectors.iter().filter(|(_, kind)| is_leftover(kind));
        leftovers.try_for_each(|(id, _)| self.volume.delete(*id))
    }

    /// Sets the PIN, and then removes the TPM-only protector. An existing PIN is overwritten, because nobody may know it.
    fn set_pin(&self, pin: &Typed) -> Result<(), CallError> {
        match self.facts.find(&[Protector::TpmPin]) {
            Some(id) => self.volume.change_pin(id, pin)?,
            None => drop(self.volume.add_pin(pin)?),
        }
        // Some versions of Windows have removed it by now.
        self.volume.facts()?.find(&[Protector::Tpm]).map_or(Ok(()), |id| self.volume.delete(id))
    }

    fn encrypt(&self, after_test: bool) -> Result<(), CallError> {
        let (policies, kind) = (self.round.policies(), self.kind());
        let method = if self.facts.conversion == Conversion::Decrypted { policies.method(kind) } else { 0 };
        // By default the whole volume is encrypted, because free space still holds deleted data.
        let used_space_only = policies.used_space_only(kind);
        match self.volume.encrypt(method, used_space_only.unwrap_or(false), after_test) {
            Err(error) if error.code() == THIN_STORAGE && used_space_only.is_none() => {
                self.volume.encrypt(method, true, after_test)
            }
            started => started,
        }
    }

    /// Withdraws the volume's question if it has one of these topics. If the user has answered it, the outcome is `Done`.
    pub fn close_question(&mut self, topics: &[Topic]) {
        let mut notes = self.round.notes.borrow_mut();
        let is_meant = |volume, topic| volume == self.volume.drive.id && topics.contains(&topic);
        notes.questions.retain(|prompt| !is_meant(prompt.volume, prompt.question.topic));
        if self.round.answer.is_some_and(|pending| is_meant(pending.volume, pending.topic)) {
            notes.outcome = Some(Outcome::Done);
            self.stored_mut().note = None;
        }
    }
}
