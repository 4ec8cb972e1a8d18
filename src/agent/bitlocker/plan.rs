//! Decides whether a volume is to be protected now, and how it is then unlocked. It changes nothing on the volume.

use strongroom_dialog::{SecretRule, Topic, Typed};
use strongroom_domain::compliance::words::{
    Conversion, DriveRule, Protection, Protector, TpmState, VolumeKind,
};
use strongroom_domain::tally::DAY_MS;

use super::state::elapsed;
use super::volume::{WITH_PIN, WITH_TPM};
use super::work::{Stop, Work};
use super::{Cluster, Order};
use crate::AgentErrorKind::NeedsPerson;

const HOUR_MS: u64 = 3_600_000;
/// How long the agent leaves alone what an administrator may have done on purpose: a suspension, a pause, a removed TPM.
const PATIENCE_MS: u64 = 4 * HOUR_MS;
/// How long it waits for a restart. A computer that is only ever put to sleep must not stay unprotected.
const RESTART_PATIENCE_MS: u64 = 7 * DAY_MS;
/// How long a postponed question stays away.
const POSTPONEMENT_MS: u64 = 8 * HOUR_MS;
/// The protectors with which a person opens a data volume.
const BY_PERSON: [Protector; 3] = [Protector::Password, Protector::PublicKey, Protector::Account];

/// The way to unlock that a volume gets before it is protected.
pub(super) enum Unlock {
    /// It has one.
    Kept,
    Tpm,
    Pin(Typed),
    Automatic,
    Password(Typed),
}

/// What came of a question.
enum Reply {
    Given(Typed),
    /// There is none yet, and the grace period lasts.
    Awaited,
    Overdue,
}

impl<C: Cluster> Work<'_, C> {
    /// `None` if there is nothing to do now.
    pub fn plan(&mut self) -> Result<Option<Unlock>, Stop> {
        let (policies, kind) = (self.round.policies(), self.kind());
        let is_plain = self.facts.conversion == Conversion::Decrypted;
        let is_required = policies.rule(kind) == DriveRule::Required && !policies.cluster.is_exempt;
        let wants_pin =
            is_required && kind == VolumeKind::Os && policies.wants_pin(|types| self.facts.has(types));
        let (is_protected, has_way_in) = (self.facts.protection == Protection::On, self.has_way_in());
        let has_pin = self.facts.has(&WITH_PIN);
        let is_encrypting = self.facts.conversion == Conversion::Encrypting;
        let (now, own) = (self.round.windows.now(), self.own());
        own.recovered_at.take_if(|_| has_way_in && !has_pin);
        if is_protected && has_way_in {
            (own.is_ordered, own.is_starting) = (false, false);
        }
        // What has begun is finished, or the key would stay in the clear.
        if !(is_required || own.is_ordered || (own.is_starting && !is_plain)) {
            (own.due_since, own.unprotected_since, own.is_starting) = (None, None, false);
            own.restart_pending_since = None;
            return Ok(None);
        }
        // A clear key cannot be seen while the encryption runs.
        let is_under_way = is_encrypting && own.was_protected && !own.is_starting;
        let is_done = has_way_in && (is_protected || is_under_way);
        // No wait puts off the end of the grace period.
        own.due_since.get_or_insert(now);
        if is_done {
            (own.unprotected_since, own.restart_pending_since) = (None, None);
        } else if let Some(why) = self.why_patient(has_way_in) {
            return self.note(why);
        }
        match kind {
            _ if is_done && !wants_pin => {
                (self.own().due_since, self.own().postponed_at) = (None, None);
                Ok(None)
            }
            VolumeKind::Os => self.plan_system(wants_pin, is_done),
            VolumeKind::Fixed | VolumeKind::Removable => self.plan_data(),
        }
    }

    fn plan_system(&mut self, wants_pin: bool, is_done: bool) -> Result<Option<Unlock>, Stop> {
        let (policies, has_way_in) = (self.round.policies(), self.has_way_in());
        if wants_pin || !self.facts.has(&[Protector::Password]) {
            self.check_tpm()?;
        }
        if !has_way_in && self.facts.has(&[Protector::StartupKey]) && !self.own().is_ordered {
            let drive = self.drive_name();
            return Err(NeedsPerson
                .because(format!(
                    "it starts only with a key file; if that is a USB key for daily use, run `manage-bde -protectors \
                     -enable {drive}`, and otherwise `strongroom agent encrypt {drive}`, which adds the TPM"
                ))
                .into());
        }
        let needs_pin = wants_pin || (!has_way_in && !policies.allows_tpm());
        if needs_pin && policies.allows_pin() {
            match self.ask(Topic::ChoosePin, Some(policies.pin_rule())) {
                Reply::Given(pin) => return Ok(Some(Unlock::Pin(pin))),
                Reply::Awaited if self.may_wait() => return Ok(None),
                _ if is_done => return Ok(None),
                // The TPM alone is better than no protection, but would weaken a volume that has some.
                _ if has_way_in || (policies.allows_tpm() && self.facts.protection != Protection::On) => {}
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

    fn plan_data(&mut self) -> Result<Option<Unlock>, Stop> {
        let (policies, kind) = (self.round.policies(), self.kind());
        if self.has_way_in() {
            return Ok(self.may_begin().then_some(Unlock::Kept));
        }
        if kind == VolumeKind::Removable || !policies.allows_auto_unlock() {
            return match self.ask(Topic::ChoosePassword, Some(policies.password_rule(kind))) {
                Reply::Given(password) => Ok(Some(Unlock::Password(password))),
                Reply::Awaited => Ok(None),
                Reply::Overdue => {
                    Err(NeedsPerson.because("it waits for its user to choose a password").into())
                }
            };
        }
        if !self.round.is_system_protected() {
            return self.note("it waits until the system drive is protected, which is to unlock it");
        }
        Ok(self.may_begin().then_some(Unlock::Automatic))
    }

    /// Whether the volume opens without its recovery password. A key file may be no more than a saved recovery key, so it
    /// counts only where somebody has turned protection on with it.
    pub fn has_way_in(&self) -> bool {
        let has_key_file =
            self.facts.has(&[Protector::StartupKey]) && self.facts.protection == Protection::On;
        has_key_file
            || match self.kind() {
                VolumeKind::Os => self.facts.has(&WITH_TPM) || self.facts.has(&[Protector::Password]),
                _ => self.facts.auto_unlock || self.facts.has(&BY_PERSON),
            }
    }

    /// Why a volume that is not in order is left as it is for now.
    fn why_patient(&mut self, has_way_in: bool) -> Option<&'static str> {
        let (conversion, is_protected) = (self.facts.conversion, self.facts.protection == Protection::On);
        let (is_plain, has_password) =
            (conversion == Conversion::Decrypted, !self.facts.passwords().is_empty());
        let (now, own) = (self.round.windows.now(), self.own());
        // Windows encrypts a new computer with a clear key, and so does a task sequence.
        let is_new = !is_plain
            && !own.was_protected
            && (conversion == Conversion::Encrypting || !has_way_in || !has_password);
        own.is_starting |= is_new;
        let needs_no_patience = is_plain || own.is_starting || (is_protected && own.recovered_at.is_some());
        // Both waits run at the same time.
        let is_patient = !needs_no_patience && elapsed(&mut own.unprotected_since, now) < PATIENCE_MS;
        let restart = if is_protected { None } else { self.why_restart_comes_first() };
        restart.or(is_patient
            .then_some("somebody has changed its protection; the agent restores it after four hours"))
    }

    /// An update of the firmware may be waiting, after which a TPM that is sealed now would not open the volume. An
    /// administrator who gives the order now knows better.
    fn why_restart_comes_first(&mut self) -> Option<&'static str> {
        if self.kind() != VolumeKind::Os || matches!(self.round.order, Some(Order::Encrypt(_))) {
            return None;
        }
        let (is_counted, is_pending) =
            (self.volume.suspend_count() > 0, self.round.windows.is_restart_pending());
        let now = self.round.windows.now();
        if !(is_counted || is_pending) {
            // The next pending restart gets its own time.
            self.own().restart_pending_since = None;
            return None;
        }
        if elapsed(&mut self.own().restart_pending_since, now) >= RESTART_PATIENCE_MS {
            return None;
        }
        Some(match is_counted {
            true => "protection is suspended, and Windows resumes it after a restart",
            false => "protection is turned on after the pending restart, which may update the firmware",
        })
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
    fn may_wait(&mut self) -> bool {
        self.facts.conversion == Conversion::Decrypted && !self.own().is_starting && !self.own().is_ordered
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
    fn days_left(&mut self) -> Option<u32> {
        let (days, now) = (self.round.policies().grace_days(self.kind()), self.round.windows.now());
        let gone = elapsed(&mut self.own().due_since, now) / DAY_MS;
        Some(u64::from(days?).saturating_sub(gone) as u32)
    }
}
