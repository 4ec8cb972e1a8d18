//! Decides whether a volume is to be protected now, and how it is then unlocked. It changes nothing on the volume.

use strongroom_dialog::{SecretRule, Topic, Typed};
use strongroom_domain::computers::reported::agent::HardwareTest;
use strongroom_values::tally::{DAY_MS, HOUR_MS};
use strongroom_values::words::{
    Conversion, DriveRule, MachineType, Protection, Protector, TpmState, VolumeKind,
};

use super::Cluster;
use super::codes::cause;
use super::state::elapsed;
use super::volume::WITH_TPM;
use super::work::{VolumeWork, WorkError};
use crate::AgentErrorKind::NeedsPerson;

/// How long a postponed question stays away.
const POSTPONEMENT_MS: u64 = 8 * HOUR_MS;
/// The protectors of a system volume that need a key file, as on a USB drive.
const WITH_KEY_FILE: [Protector; 3] =
    [Protector::StartupKey, Protector::TpmStartupKey, Protector::TpmPinStartupKey];
pub(super) const AFTER_TEST: &str =
    "encryption begins after the next restart, which tests that the computer starts with BitLocker";

/// The unlock method that a volume gets before it is protected.
pub(super) enum Unlock {
    /// The volume has a usable protector already.
    Existing,
    Tpm,
    Pin(Typed),
    Automatic,
    Password(Typed),
}

impl Unlock {
    /// The planned change, in words for the report.
    pub fn describe(&self, is_protected: bool) -> String {
        let way = match self {
            Self::Existing => "its existing protectors",
            Self::Tpm => "the TPM",
            Self::Pin(_) => "the TPM and a PIN",
            Self::Automatic => "automatic unlocking",
            Self::Password(_) => "a password",
        };
        if is_protected { format!("add {way}") } else { format!("turn BitLocker on, with {way}") }
    }
}

/// The user's reply to a question.
enum Reply {
    Given(Typed),
    /// The user has not answered, and the grace period is not over.
    Awaited,
    Overdue,
}

impl<C: Cluster> VolumeWork<'_, C> {
    /// Returns the unlock method to set up, or `None` if there is nothing to do now. Without `may_enforce`, the agent only
    /// restores the user's unlock method after a recovery.
    pub fn plan(&mut self, may_enforce: bool) -> Result<Option<Unlock>, WorkError> {
        let (policies, kind) = (self.round.policies(), self.kind());
        let is_plain = self.facts.conversion == Conversion::Decrypted;
        let is_encrypting = self.facts.conversion == Conversion::Encrypting;
        let (is_protected, user_can_unlock) =
            (self.facts.protection == Protection::On, self.user_can_unlock());
        let is_required =
            may_enforce && policies.rule(kind) == DriveRule::Required && !policies.cluster.is_exempt;
        let needs_unlock_restored = self.needs_unlock_restored();
        let wants_pin = (is_required || needs_unlock_restored)
            && kind == VolumeKind::Os
            && policies.wants_pin(|types| user_can_unlock && self.facts.has(types));
        let (now, is_bare, stored) = (self.round.windows.now(), self.facts.is_bare(), self.stored_mut());
        if is_protected && user_can_unlock {
            (stored.is_ordered, stored.is_starting) = (false, false);
        }
        let is_testing = stored.hardware_test == HardwareTest::Pending;
        // A change that has begun must be finished, or the volume would keep its clear key.
        let has_begun = stored.is_starting && !is_bare && (!is_plain || is_testing);
        if !(is_required || needs_unlock_restored || (may_enforce && (stored.is_ordered || has_begun))) {
            (stored.due_since, stored.unprotected_since, stored.is_starting) = (None, None, has_begun);
            stored.restart_pending_since = None;
            return Ok(None);
        }
        // A clear key cannot be seen while the encryption runs.
        let is_under_way = is_testing || (is_encrypting && stored.was_protected && !stored.is_starting);
        let is_done = (user_can_unlock || is_testing) && (is_protected || is_under_way);
        // The grace period runs during the waits below, so they do not extend it.
        stored.due_since.get_or_insert(now);
        if is_done {
            stored.unprotected_since = None;
            stored.restart_pending_since.take_if(|_| !is_testing);
        } else {
            self.check_virtual_machine()?;
            self.check_may_encrypt()?;
            if let Some(why) = self.why_wait()? {
                return self.finish_with_note(why);
            }
        }
        match kind {
            _ if is_done && !wants_pin => {
                (self.stored_mut().due_since, self.stored_mut().postponed_at) = (None, None);
                if is_testing { self.wait_for_test() } else { Ok(None) }
            }
            VolumeKind::Os => self.plan_system(wants_pin, is_done),
            VolumeKind::Fixed | VolumeKind::Removable => self.plan_data(),
        }
    }

    /// A built-in drive of a virtual machine needs an order, or the policy's own switch. Encryption defeats deduplication, can
    /// fill thinly provisioned storage, and ties an image to one virtual TPM. A drive that is set up is kept protected.
    fn check_virtual_machine(&self) -> Result<(), WorkError> {
        use Conversion::{Encrypted, Encrypting, EncryptionPaused};
        let is_set_up = matches!(self.facts.conversion, Encrypted | Encrypting | EncryptionPaused)
            && (self.opens_by_itself() || self.has_secret() || self.stored().was_protected);
        if is_set_up
            || self.stored().is_ordered
            || self.round.policies().cluster.encrypt_virtual_machines
            || self.kind() == VolumeKind::Removable
            || self.round.windows.facts().machine_type != MachineType::Virtual
        {
            return Ok(());
        }
        let why = format!(
            "this computer is a virtual machine, so the agent turns BitLocker on only if an administrator \
             asks for it. Run `{}` on the computer, give it an exemption, or set encrypt_virtual_machines \
             in the compliance policy",
            self.encrypt_command()
        );
        Err(NeedsPerson.because(why).into())
    }

    /// Refuses an encryption after which the computer might not start.
    fn check_may_encrypt(&self) -> Result<(), WorkError> {
        if matches!(self.facts.conversion, Conversion::Encrypted | Conversion::Encrypting) {
            return Ok(());
        }
        let stored = self.stored();
        let why = if let Some(product) = self.round.windows.other_encryption() {
            format!(
                "{product} is installed, and BitLocker on top of it can make the computer unusable. Decrypt \
                 the drive with that product, then uninstall it"
            )
        } else if stored.hardware_test == HardwareTest::Failed && !stored.is_ordered {
            let cause =
                cause(self.facts.hardware_test.1).map(|cause| format!(" ({cause})")).unwrap_or_default();
            format!(
                "the computer has failed BitLocker's hardware test{cause}. If the cause is not clear, check \
                 the TPM in `tpm.msc` and the BitLocker-API event log. When it is fixed, run `{}` to \
                 repeat the test",
                self.encrypt_command()
            )
        } else {
            return Ok(());
        };
        Err(NeedsPerson.because(why).into())
    }

    fn plan_system(&mut self, wants_pin: bool, is_done: bool) -> Result<Option<Unlock>, WorkError> {
        let (policies, user_can_unlock, tpm) =
            (self.round.policies(), self.user_can_unlock(), self.check_tpm());
        let is_plain = self.facts.conversion == Conversion::Decrypted;
        if !wants_pin && self.facts.has(&[Protector::Password]) && !self.opens_by_itself() {
            if user_can_unlock {
                return Ok(self.may_begin().then_some(Unlock::Existing));
            }
            // An encrypted volume may have been set up so on purpose.
            if tpm.is_err() || !is_plain {
                return self.ask_for_password();
            }
        }
        tpm?;
        if !user_can_unlock
            && !is_plain
            && self.facts.has(&WITH_KEY_FILE)
            && !self.facts.has(&[Protector::TpmPin])
        {
            return self.plan_beside_key_file();
        }
        let allows_tpm = policies.allows_tpm() || self.relies_on_pin_exception();
        let needs_pin = wants_pin || (!user_can_unlock && !allows_tpm);
        // The TPM alone would bypass a PIN that somebody has set on purpose. So its user types it again, or a new one.
        let renews_pin = !user_can_unlock && self.facts.has(&[Protector::TpmPin]) && (needs_pin || !is_plain);
        let asks_for_pin = renews_pin || (needs_pin && policies.allows_pin());
        let is_pin_refused = self.stored().pin_refusal == Some(policies.allows_pin_on_slates());
        if asks_for_pin && is_pin_refused {
            if is_done {
                return Err(self.no_keyboard("so the drive is encrypted without a PIN"));
            } else if !user_can_unlock && !allows_tpm {
                return Err(self.no_keyboard("and group policy does not allow the TPM alone"));
            } else if renews_pin && !is_plain {
                return Err(
                    self.no_keyboard("and the drive already has a PIN, which the TPM alone would bypass")
                );
            } else if !self.may_begin() {
                return Ok(None);
            }
        } else if asks_for_pin {
            match self.ask(Topic::ChoosePin, Some(policies.pin_rule())) {
                Reply::Given(pin) => return Ok(Some(Unlock::Pin(pin))),
                Reply::Awaited if self.may_wait() => return Ok(None),
                _ if is_done => return Ok(None),
                // The TPM alone is better than no protection, but would weaken a volume that has some.
                _ if user_can_unlock
                    || (!renews_pin && allows_tpm && self.facts.protection != Protection::On) => {}
                _ => {
                    return Err(NeedsPerson
                        .because(
                            "the user has not chosen a BitLocker PIN yet. Ask the user to sign in and \
                             answer the prompt",
                        )
                        .into());
                }
            }
        } else if needs_pin && (is_done || !(user_can_unlock || allows_tpm)) {
            return Err(NeedsPerson
                .because(
                    "group policy allows no PIN, but the TPM alone is not sufficient for this drive. Allow \
                     a PIN in \"Require additional authentication at startup\", under BitLocker Drive \
                     Encryption > Operating System Drives",
                )
                .into());
        } else if !self.may_begin() {
            return Ok(None);
        }
        Ok(Some(if user_can_unlock { Unlock::Existing } else { Unlock::Tpm }))
    }

    /// Whether only the exception for InstantGo and HSTI allows the TPM alone. Windows decides whether the hardware
    /// qualifies, so the agent tries.
    pub fn relies_on_pin_exception(&self) -> bool {
        let policies = self.round.policies();
        !policies.allows_tpm() && policies.has_pin_exception() && !self.is_tpm_refused
    }

    fn no_keyboard(&self, consequence: &str) -> WorkError {
        let why = format!(
            "Windows refuses a PIN because this computer has no keyboard at startup, {consequence}. If it \
             can be started with a keyboard, enable the group policy that allows preboot keyboard input on \
             slates. Otherwise require no PIN for this computer. To ask the user again, run `{}`",
            self.encrypt_command()
        );
        NeedsPerson.because(why).into()
    }

    /// Plans for a volume that starts only with a key file. Adding the TPM alone would bypass a USB key. But a key file
    /// without the TPM may be just a saved recovery key, so an order can add the TPM in that case.
    fn plan_beside_key_file(&self) -> Result<Option<Unlock>, WorkError> {
        let otherwise = match (self.facts.has(&WITH_TPM), self.stored().is_ordered) {
            (true, _) => String::new(),
            (false, true) => return Ok(Some(Unlock::Tpm)),
            (false, false) => {
                format!(". Otherwise run `{}`, which adds a TPM protector", self.encrypt_command())
            }
        };
        let why = format!(
            "with BitLocker on, the computer starts only with a key file. If the user has that key on a \
             USB drive for daily use, run `{}`{otherwise}",
            self.manage_bde("manage-bde -protectors -enable {}")
        );
        Err(NeedsPerson.because(why).into())
    }

    fn plan_data(&mut self) -> Result<Option<Unlock>, WorkError> {
        let (policies, is_fixed) = (self.round.policies(), self.kind() == VolumeKind::Fixed);
        let lacks_password = is_fixed
            && self.facts.conversion == Conversion::Decrypted
            && policies.requires_password()
            && !self.facts.has(&[Protector::Password]);
        if self.user_can_unlock() && !lacks_password {
            return Ok(self.may_begin().then_some(Unlock::Existing));
        }
        if !is_fixed || !policies.allows_auto_unlock() {
            return self.ask_for_password();
        }
        match (self.round.is_system_protected(), self.needs_unlock_restored()) {
            (true, _) => Ok(self.may_begin().then_some(Unlock::Automatic)),
            // After a new installation the system drive may stay plain for longer than the revealed password lasts.
            (false, true) => self.ask_for_password(),
            (false, false) => self.finish_with_note(
                "the drive needs automatic unlocking, which is not possible until the system drive is \
                 protected",
            ),
        }
    }

    fn ask_for_password(&mut self) -> Result<Option<Unlock>, WorkError> {
        match self.ask(Topic::ChoosePassword, Some(self.round.policies().password_rule(self.kind()))) {
            Reply::Given(password) => Ok(Some(Unlock::Password(password))),
            Reply::Awaited => Ok(None),
            Reply::Overdue => Err(NeedsPerson
                .because(
                    "the user has not chosen a password for this drive yet. Ask the user to sign in and \
                     answer the prompt",
                )
                .into()),
        }
    }

    fn check_tpm(&self) -> Result<(), WorkError> {
        let why = match self.round.windows.tpm() {
            TpmState::Ready => return Ok(()),
            TpmState::Absent => {
                "Windows finds no TPM. If the computer has one, turn it on in the firmware settings"
            }
            TpmState::Off => "the TPM is off. Turn it on in the firmware settings",
            TpmState::NotReady => "the TPM is not ready. Prepare it with `tpm.msc`",
            TpmState::Unknown => "the state of the TPM cannot be read. Check it with `tpm.msc`",
        };
        Err(NeedsPerson.because(why).into())
    }

    /// Whether the grace period applies. It lets the user choose a time for the encryption, so it ends once the change has
    /// begun or was ordered.
    fn may_wait(&self) -> bool {
        let stored = self.stored();
        (self.facts.conversion == Conversion::Decrypted || self.may_be_private())
            && !stored.is_starting
            && !stored.is_ordered
    }

    /// Whether it is on a disk that was added later, and was never protected here. Some external disks look built in.
    fn may_be_private(&self) -> bool {
        self.kind() != VolumeKind::Os && self.stored().is_late && !self.stored().was_protected
    }

    /// Whether the encryption may begin: there is no grace period left, or the user agrees.
    fn may_begin(&mut self) -> bool {
        if self.may_wait()
            && self.days_left() != Some(0)
            && matches!(self.ask(Topic::Encrypt, None), Reply::Awaited)
        {
            return false;
        }
        self.stored_mut().is_starting = true;
        true
    }

    /// Returns the user's answer, if there is one. The question stays open until [`VolumeWork::close_question`] withdraws
    /// it.
    fn ask(&mut self, topic: Topic, rule: Option<SecretRule>) -> Reply {
        let (days_left, now) = (self.days_left(), self.round.windows.now());
        let mut prompt = self.question(topic, rule);
        (prompt.question.may_postpone, prompt.question.days_left) =
            (days_left != Some(0), days_left.filter(|days| *days > 0));
        let typed = self.round.answer.and_then(|pending| pending.typed_for(&prompt));
        let postponed_at = &mut self.stored_mut().postponed_at;
        let is_postponed = postponed_at.is_some() && elapsed(postponed_at, now) < POSTPONEMENT_MS;
        if !is_postponed {
            self.round.notes.borrow_mut().questions.push(prompt);
        }
        self.stored_mut().note = Some(match days_left {
            Some(days @ 1..) => {
                format!("the user has not answered the prompt yet (days left in the grace period: {days})")
            }
            _ => "the user has not answered the prompt yet".to_owned(),
        });
        match typed {
            Some(typed) => Reply::Given(typed),
            None if days_left == Some(0) => Reply::Overdue,
            None => Reply::Awaited,
        }
    }

    /// The days that are left of the grace period, rounded up. The period starts when the volume is first found to need a
    /// change.
    ///
    /// `None` means no deadline. A disk that may be private has none, and neither has a protected volume whose user needs a
    /// new unlock method.
    fn days_left(&mut self) -> Option<u32> {
        let (days, now) = (self.round.policies().grace_days(self.kind()), self.round.windows.now());
        let days = days.filter(|_| !self.may_be_private() && !self.needs_unlock_restored());
        let gone = elapsed(&mut self.stored_mut().due_since, now) / DAY_MS;
        Some(u64::from(days?).saturating_sub(gone) as u32)
    }
}
