//! Decides whether a volume is to be protected now, and how it is then unlocked. It changes nothing on the volume.

use strongroom_dialog::{SecretRule, Topic, Typed};
use strongroom_domain::latest::HardwareTest;
use strongroom_domain::machines::reported::words::{
    Conversion, DriveRule, Protection, Protector, TpmState, VolumeKind,
};
use strongroom_domain::values::tally::{DAY_MS, HOUR_MS};

use super::Cluster;
use super::codes::cause;
use super::state::elapsed;
use super::volume::WITH_TPM;
use super::work::{Stop, Work};
use crate::AgentErrorKind::NeedsPerson;

/// How long a postponed question stays away.
const POSTPONEMENT_MS: u64 = 8 * HOUR_MS;
/// The protectors of a system volume that need a key file, as on a USB drive.
const WITH_KEY_FILE: [Protector; 3] =
    [Protector::StartupKey, Protector::TpmStartupKey, Protector::TpmPinStartupKey];
pub(super) const AFTER_TEST: &str =
    "encryption begins after the next restart, which tests that the computer starts with BitLocker";

/// The way to unlock that a volume gets before it is protected.
pub(super) enum Unlock {
    /// It has one.
    Kept,
    Tpm,
    Pin(Typed),
    Automatic,
    Password(Typed),
}

impl Unlock {
    /// What the agent does with it, in words.
    pub fn deed(&self, is_protected: bool) -> String {
        let way = match self {
            Self::Kept => "its present protectors",
            Self::Tpm => "the TPM",
            Self::Pin(_) => "the TPM and a PIN",
            Self::Automatic => "automatic unlocking",
            Self::Password(_) => "a password",
        };
        if is_protected { format!("add {way}") } else { format!("turn BitLocker on, with {way}") }
    }
}

/// What came of a question.
enum Reply {
    Given(Typed),
    /// There is none yet, and the grace period lasts.
    Awaited,
    Overdue,
}

impl<C: Cluster> Work<'_, C> {
    /// `None` if there is nothing to do now. Unless the agent `may_comply`, it only restores the way in after a recovery.
    pub fn plan(&mut self, may_comply: bool) -> Result<Option<Unlock>, Stop> {
        let (policies, kind) = (self.round.policies(), self.kind());
        let is_plain = self.facts.conversion == Conversion::Decrypted;
        let is_encrypting = self.facts.conversion == Conversion::Encrypting;
        let (is_protected, has_way_in) = (self.facts.protection == Protection::On, self.has_way_in());
        let is_required =
            may_comply && policies.rule(kind) == DriveRule::Required && !policies.cluster.is_exempt;
        let is_restoring = self.is_restoring();
        let wants_pin = (is_required || is_restoring)
            && kind == VolumeKind::Os
            && policies.wants_pin(|types| has_way_in && self.facts.has(types));
        let (now, is_bare, own) = (self.round.windows.now(), self.facts.is_bare(), self.own());
        if is_protected && has_way_in {
            (own.is_ordered, own.is_starting) = (false, false);
        }
        let is_testing = own.hardware_test == HardwareTest::Pending;
        // What has begun is finished, or the key would stay in the clear.
        let has_begun = own.is_starting && !is_bare && (!is_plain || is_testing);
        if !(is_required || is_restoring || (may_comply && (own.is_ordered || has_begun))) {
            (own.due_since, own.unprotected_since, own.is_starting) = (None, None, has_begun);
            own.restart_pending_since = None;
            return Ok(None);
        }
        // A clear key cannot be seen while the encryption runs.
        let is_under_way = is_testing || (is_encrypting && own.was_protected && !own.is_starting);
        let is_done = (has_way_in || is_testing) && (is_protected || is_under_way);
        // No wait puts off the end of the grace period.
        own.due_since.get_or_insert(now);
        if is_done {
            own.unprotected_since = None;
            own.restart_pending_since.take_if(|_| !is_testing);
        } else {
            self.check_may_encrypt()?;
            if let Some(why) = self.why_patient()? {
                return self.note(why);
            }
        }
        match kind {
            _ if is_done && !wants_pin => {
                (self.own().due_since, self.own().postponed_at) = (None, None);
                if is_testing { self.wait_for_test() } else { Ok(None) }
            }
            VolumeKind::Os => self.plan_system(wants_pin, is_done),
            VolumeKind::Fixed | VolumeKind::Removable => self.plan_data(),
        }
    }

    /// Refuses an encryption after which the computer might not start.
    fn check_may_encrypt(&self) -> Result<(), Stop> {
        if matches!(self.facts.conversion, Conversion::Encrypted | Conversion::Encrypting) {
            return Ok(());
        }
        let own = self.stored();
        let why = if let Some(product) = self.round.windows.other_encryption() {
            format!(
                "{product} is installed, and BitLocker on top of it can make the computer unusable; decrypt with it, and remove it"
            )
        } else if own.hardware_test == HardwareTest::Failed && !own.is_ordered {
            let cause =
                cause(self.facts.hardware_test.1).map(|cause| format!(" ({cause})")).unwrap_or_default();
            let drive = self.drive_name();
            format!(
                "the computer has failed BitLocker's hardware test{cause}; after a repair, `strongroom agent encrypt {drive}` tests it again"
            )
        } else {
            return Ok(());
        };
        Err(NeedsPerson.because(why).into())
    }

    fn plan_system(&mut self, wants_pin: bool, is_done: bool) -> Result<Option<Unlock>, Stop> {
        let (policies, has_way_in, tpm) = (self.round.policies(), self.has_way_in(), self.check_tpm());
        let is_plain = self.facts.conversion == Conversion::Decrypted;
        if !wants_pin && self.facts.has(&[Protector::Password]) && !self.opens_by_itself() {
            if has_way_in {
                return Ok(self.may_begin().then_some(Unlock::Kept));
            }
            // An encrypted volume may have been set up so on purpose.
            if tpm.is_err() || !is_plain {
                return self.ask_for_password();
            }
        }
        tpm?;
        if !has_way_in && !is_plain && self.facts.has(&WITH_KEY_FILE) && !self.facts.has(&[Protector::TpmPin])
        {
            return self.plan_beside_key_file();
        }
        let needs_pin = wants_pin || (!has_way_in && !policies.allows_tpm());
        // The TPM alone would bypass a PIN that somebody has set on purpose. So its user types it again, or a new one.
        let renews_pin = !has_way_in && self.facts.has(&[Protector::TpmPin]) && (needs_pin || !is_plain);
        if renews_pin || (needs_pin && policies.allows_pin()) {
            match self.ask(Topic::ChoosePin, Some(policies.pin_rule())) {
                Reply::Given(pin) => return Ok(Some(Unlock::Pin(pin))),
                Reply::Awaited if self.may_wait() => return Ok(None),
                _ if is_done => return Ok(None),
                // The TPM alone is better than no protection, but would weaken a volume that has some.
                _ if has_way_in
                    || (!renews_pin && policies.allows_tpm() && self.facts.protection != Protection::On) => {}
                _ => return Err(NeedsPerson.because("it waits for its user to choose a PIN").into()),
            }
        } else if needs_pin && (is_done || !(has_way_in || policies.allows_tpm())) {
            return Err(NeedsPerson
                .because(
                    "group policy allows no PIN, and the TPM alone will not do; allow a PIN in \"Require additional \
                     authentication at startup\"",
                )
                .into());
        } else if !self.may_begin() {
            return Ok(None);
        }
        Ok(Some(if has_way_in { Unlock::Kept } else { Unlock::Tpm }))
    }

    /// The TPM alone would bypass a USB key. Only a plain key file may be no more than a saved recovery key.
    fn plan_beside_key_file(&self) -> Result<Option<Unlock>, Stop> {
        let drive = self.drive_name();
        let otherwise = match (self.facts.has(&WITH_TPM), self.stored().is_ordered) {
            (true, _) => String::new(),
            (false, true) => return Ok(Some(Unlock::Tpm)),
            (false, false) => {
                format!(", and otherwise `strongroom agent encrypt {drive}`, which adds the TPM")
            }
        };
        let why = format!(
            "it starts only with a key file; if that is a USB key for daily use, run `manage-bde -protectors \
             -enable {drive}`{otherwise}"
        );
        Err(NeedsPerson.because(why).into())
    }

    fn plan_data(&mut self) -> Result<Option<Unlock>, Stop> {
        let (policies, is_fixed) = (self.round.policies(), self.kind() == VolumeKind::Fixed);
        let lacks_password = is_fixed
            && self.facts.conversion == Conversion::Decrypted
            && policies.requires_password()
            && !self.facts.has(&[Protector::Password]);
        if self.has_way_in() && !lacks_password {
            return Ok(self.may_begin().then_some(Unlock::Kept));
        }
        if !is_fixed || !policies.allows_auto_unlock() {
            return self.ask_for_password();
        }
        match (self.round.is_system_protected(), self.is_restoring()) {
            (true, _) => Ok(self.may_begin().then_some(Unlock::Automatic)),
            // After a new installation the system drive may stay plain for longer than the revealed password lasts.
            (false, true) => self.ask_for_password(),
            (false, false) => {
                self.note("it waits until the system drive is protected, which is to unlock it")
            }
        }
    }

    fn ask_for_password(&mut self) -> Result<Option<Unlock>, Stop> {
        match self.ask(Topic::ChoosePassword, Some(self.round.policies().password_rule(self.kind()))) {
            Reply::Given(password) => Ok(Some(Unlock::Password(password))),
            Reply::Awaited => Ok(None),
            Reply::Overdue => Err(NeedsPerson.because("it waits for its user to choose a password").into()),
        }
    }

    fn check_tpm(&self) -> Result<(), Stop> {
        let why = match self.round.windows.tpm() {
            TpmState::Ready => return Ok(()),
            TpmState::Absent => "Windows finds no TPM; if the computer has one, turn it on in the firmware",
            TpmState::Off => "the TPM is off; turn it on in the firmware",
            TpmState::NotReady => "the TPM is not ready; `tpm.msc` prepares it",
            TpmState::Unknown => "the state of the TPM cannot be read",
        };
        Err(NeedsPerson.because(why).into())
    }

    /// Whether the grace period applies. It is for the time that an encryption takes, so a begun one has none.
    fn may_wait(&self) -> bool {
        let own = self.stored();
        (self.facts.conversion == Conversion::Decrypted || self.may_be_private())
            && !own.is_starting
            && !own.is_ordered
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
        self.own().is_starting = true;
        true
    }

    /// Returns the user's answer, and leaves the question for the user until [`Work::answered`] withdraws it.
    fn ask(&mut self, topic: Topic, rule: Option<SecretRule>) -> Reply {
        let (days_left, now) = (self.days_left(), self.round.windows.now());
        let mut asked = self.question(topic, rule);
        (asked.question.may_postpone, asked.question.days_left) =
            (days_left != Some(0), days_left.filter(|days| *days > 0));
        let typed = self.round.answer.and_then(|given| given.typed_for(&asked));
        let postponed_at = &mut self.own().postponed_at;
        let is_postponed = postponed_at.is_some() && elapsed(postponed_at, now) < POSTPONEMENT_MS;
        if !is_postponed {
            self.round.notes.borrow_mut().questions.push(asked);
        }
        self.own().note = Some(match days_left {
            Some(days @ 1..) => format!("it waits for its user; days left of the grace period: {days}"),
            _ => "it waits for its user".to_owned(),
        });
        match typed {
            Some(typed) => Reply::Given(typed),
            None if days_left == Some(0) => Reply::Overdue,
            None => Reply::Awaited,
        }
    }

    /// The days of the grace period, a begun one included. It starts when the volume is first found wanting.
    /// A disk that may be private waits for its user for ever, and so does one that is protected and only lacks a way in.
    fn days_left(&mut self) -> Option<u32> {
        let (days, now) = (self.round.policies().grace_days(self.kind()), self.round.windows.now());
        let days = days.filter(|_| !self.may_be_private() && !self.is_restoring());
        let gone = elapsed(&mut self.own().due_since, now) / DAY_MS;
        Some(u64::from(days?).saturating_sub(gone) as u32)
    }
}
