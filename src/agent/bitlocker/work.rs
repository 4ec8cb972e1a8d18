//! The work of one round on one volume: the order of its steps.

use strongroom_dialog::{Question, SecretRule, Topic};
use strongroom_domain::computers::reported::agent::HardwareTest;
use strongroom_protocol::signed::receipt::Receipt;
use strongroom_values::words::{Conversion, Protection, VolumeKind};

use super::codes::{CallError, WRONG_PIN};
use super::policy::Limit;
use super::prompts::Prompt;
use super::round::{ClusterInstructions, Round};
use super::volume::{Facts, Volume};
use super::{BitLockerVolume, Cluster, Drive, KnownKey, Order};
use crate::AgentErrorKind::NeedsPerson;
use crate::{AgentError, AgentState, ManagedVolume};

/// The work on one volume of the state.
pub(super) struct VolumeWork<'a, C> {
    pub round: &'a Round<'a, C>,
    pub state: &'a mut AgentState,
    pub index: usize,
    pub volume: Volume<'a>,
    /// Read again after each change.
    pub facts: Facts,
    /// The machine's keys that are to be replaced, and the volume's passwords that were in escrow before this work.
    pub known: Vec<KnownKey>,
    /// The receipts of this round, for passwords that are on the volume.
    pub receipts: Vec<Receipt>,
    /// The volume is new to the agent: it had no escrowed password before this round, or the agent has not reported any
    /// yet.
    pub is_new: bool,
    /// The state file said that it belongs to this computer when the work began.
    pub was_own: bool,
    /// Windows has refused the TPM alone in this round.
    pub is_tpm_refused: bool,
}

/// Why the work on a volume has ended early.
#[derive(Debug)]
pub(super) enum WorkError {
    Call(CallError),
    Agent(AgentError),
}

impl From<CallError> for WorkError {
    fn from(error: CallError) -> Self {
        Self::Call(error)
    }
}

impl From<AgentError> for WorkError {
    fn from(error: AgentError) -> Self {
        Self::Agent(error)
    }
}

impl<'a, C: Cluster> VolumeWork<'a, C> {
    pub fn new(round: &'a Round<'a, C>, state: &'a mut AgentState, index: usize, drive: &'a Drive) -> Self {
        let is_new = round.is_unreported || state.volumes[index].proved_at.is_none();
        let was_own = state.volumes[index].bitlocker.as_ref().is_some_and(|stored| stored.is_own);
        Self {
            round,
            state,
            index,
            volume: round.volume(drive),
            facts: Facts::UNKNOWN,
            known: Vec::new(),
            receipts: Vec::new(),
            is_new,
            was_own,
            is_tpm_refused: false,
        }
    }

    pub async fn run(mut self) -> Result<(), WorkError> {
        self.stored_mut().note = None;
        self.refresh()?;
        if self.facts.conversion == Conversion::Unknown {
            return self.leave_locked();
        }
        let worked = self.work().await;
        if !self.round.limit.is_some_and(Limit::forbids_all) {
            self.offer_new_secret();
        }
        worked
    }

    async fn work(&mut self) -> Result<(), WorkError> {
        if self.round.instructions.is_ok() {
            self.ask_for_known_keys().await?;
            self.check_is_still_own()?;
        }
        if let Some(why) = self.why_foreign() {
            // Not even escrowed: that is for the agent of the other system, which a key under this machine would hinder.
            return self.finish_with_note(why);
        }
        self.instructions()?;
        self.choose_name();
        self.escrow_all().await?;
        let (limit, visiting) = (self.round.limit, self.why_visiting());
        if limit.is_some() && visiting.is_none() {
            self.note_withheld_changes();
        }
        if let Some(why) = limit.filter(|limit| limit.forbids_all()).map(|limit| limit.why).or(visiting) {
            self.confirm().await?;
            self.entry().must_rotate = false;
            return self.finish_with_note(why);
        }
        self.note_need_of_rotation();
        // A failure of one of these must not hold up the others.
        let sealed = self.track_recovery();
        let plan = self.plan(limit.is_none());
        let needs_password = self.needs_password() || matches!(plan, Ok(Some(_)));
        let waited = self.waits_for_user();
        let mut ensured = if needs_password { self.ensure_password().await } else { Ok(()) };
        let protected = match plan {
            Ok(Some(unlock)) if !self.receipts.is_empty() => self.protect(unlock),
            plan => plan.map(drop),
        };
        if self.waits_for_user() {
            self.stored_mut().note = Some(
                "the revealed recovery password is not rotated until the user can unlock the drive without \
                 it"
                .to_owned(),
            );
        } else if waited && ensured.is_ok() {
            ensured = self.ensure_password().await;
        }
        ensured.and(protected).and(sealed)
    }

    /// Whether the volume needs a recovery password even if the agent does not protect it now.
    ///
    /// Windows encrypts a new computer with a clear key and no protector. If such a volume had only a recovery password, it
    /// would ask for that at every start once somebody resumed protection. So it gets the password together with its unlock
    /// method.
    fn needs_password(&mut self) -> bool {
        self.facts.conversion != Conversion::Decrypted && (!self.facts.is_bare() || self.entry().must_rotate)
    }

    /// Notes, for the report, what the agent would do without its limit. It plans as usual, and then undoes the plan's
    /// changes to the state.
    fn note_withheld_changes(&mut self) {
        let (before, earlier) = (self.entry().clone(), self.round.notes.borrow().questions.len());
        let mut steps = Vec::new();
        if self.round.limit.is_some_and(Limit::forbids_all) {
            if self.receipts.is_empty() && self.needs_password() {
                steps.push("add a recovery password".to_owned());
            } else if self.has_seen_password() {
                steps.push("replace the revealed recovery password".to_owned());
            }
        }
        self.stored_mut().postponed_at = None;
        let plan = self.plan(true);
        let question = self.round.notes.borrow_mut().questions.drain(earlier..).next();
        steps.extend(question.map(|prompt| match prompt.question.topic {
            Topic::ChoosePin => "ask the user to choose a PIN".to_owned(),
            Topic::ChoosePassword => "ask the user to choose a password".to_owned(),
            _ => "ask the user to begin the encryption".to_owned(),
        }));
        steps.extend(match plan {
            Ok(Some(unlock)) => Some(unlock.describe(self.facts.protection == Protection::On)),
            Ok(None) => self
                .stored_mut()
                .note
                .take()
                .filter(|_| steps.is_empty())
                .map(|why| format!("wait, because {why}")),
            Err(WorkError::Agent(error)) => Some(format!("stop, because {error}")),
            Err(WorkError::Call(_)) => None,
        });
        *self.entry() = before;
        let drive = self.drive_name();
        self.round.notes.borrow_mut().would_do.extend(steps.iter().map(|step| format!("{drive} {step}")));
    }

    /// Reads the volume from Windows again, and drops the state that no longer applies.
    pub fn refresh(&mut self) -> Result<(), WorkError> {
        self.facts = self.volume.facts()?;
        let (Facts { protection, conversion, .. }, passwords) = (self.facts.clone(), self.facts.passwords());
        (self.stored_mut().protection, self.stored_mut().conversion) = (protection, conversion);
        if conversion == Conversion::Unknown {
            return Ok(());
        }
        self.receipts.retain(|receipt| passwords.contains(&receipt.key_id));
        let entry = self.entry();
        entry.other_keys.retain(|other| passwords.contains(&other.key_id));
        entry.next.take_if(|next| !passwords.contains(&next.id));
        entry.key.iter_mut().for_each(|key| key.opens = passwords.contains(&key.id));
        if conversion == Conversion::Decrypted && passwords.is_empty() {
            (entry.key, entry.proved_at, entry.must_rotate) = (None, None, false);
        }
        self.track_hardware_test();
        self.review_recovery();
        let (is_in_order, has_secret) =
            (protection == Protection::On && self.user_can_unlock(), self.has_secret());
        let stored = self.stored_mut();
        stored.is_secret_known &= has_secret;
        stored.unprotected_since.take_if(|_| is_in_order);
        stored.restart_pending_since.take_if(|_| protection == Protection::On);
        stored.replaces.retain(|id| passwords.contains(id));
        stored.packaged.retain(|id| passwords.contains(id));
        stored.was_protected =
            conversion != Conversion::Decrypted && (stored.was_protected || protection == Protection::On);
        Ok(())
    }

    /// An order for a locked drive is withdrawn: it may be the wrong drive.
    fn leave_locked(&mut self) -> Result<(), WorkError> {
        match self.round.order {
            Some(Order::Rotate(None)) | None => self.finish_with_note("the drive is locked"),
            Some(_) => {
                let is_own = self.stored_mut().is_own;
                self.entry().must_rotate &= is_own;
                (self.stored_mut().is_ordered, self.stored_mut().is_starting) = (false, false);
                Err(NeedsPerson.because("the drive is locked. Unlock it, and run the command again").into())
            }
        }
    }

    /// Windows forgets a failed test at the next restart. But it removes all protectors after the failure, so the agent can
    /// still detect it.
    ///
    /// A wrong PIN says nothing about the hardware, so the user is asked for a new one. The same happens if a test with a PIN
    /// has failed for a cause that is forgotten: the next test still keeps a faulty computer from being encrypted.
    fn track_hardware_test(&mut self) {
        let (is_plain, is_bare) = (self.facts.conversion == Conversion::Decrypted, self.facts.is_bare());
        let ((status, code), proves_secret) = (self.facts.hardware_test, !self.opens_by_itself());
        let stored = self.stored_mut();
        let was_pending = stored.hardware_test == HardwareTest::Pending;
        let has_failed_unseen = status == HardwareTest::None && was_pending && is_bare;
        let blames_pin = is_plain
            && ((status == HardwareTest::Failed && code == WRONG_PIN)
                || (has_failed_unseen && stored.is_secret_known));
        if blames_pin && was_pending {
            (stored.is_starting, stored.is_secret_known) = (false, false);
        }
        stored.must_pass_test = is_plain && (stored.must_pass_test || blames_pin);
        stored.hardware_test = match (status, stored.hardware_test) {
            _ if !is_plain || blames_pin => HardwareTest::None,
            _ if has_failed_unseen => HardwareTest::Failed,
            (HardwareTest::None, HardwareTest::Failed) => HardwareTest::Failed,
            (status, _) => status,
        };
        if status == HardwareTest::Pending {
            // An order is good for one test.
            (stored.is_ordered, stored.is_starting) = (false, stored.is_starting || stored.is_ordered);
            stored.is_secret_known |= proves_secret;
        }
    }

    /// A question that may be postponed for ever.
    pub fn question(&mut self, topic: Topic, rule: Option<SecretRule>) -> Prompt {
        // During an outage the last receipt still has the name of the cluster.
        let receipt = self.entry().key.as_ref().and_then(|key| key.receipt.as_ref());
        let cluster = receipt.map(|receipt| receipt.cluster_name.to_string()).unwrap_or_default();
        let named = Some(self.round.policies().cluster.organisation.clone()).filter(|name| !name.is_empty());
        let (organisation, drive) = (named.unwrap_or(cluster), self.entry().device.display().to_string());
        let question = Question { organisation, topic, drive, may_postpone: true, days_left: None, rule };
        Prompt { volume: self.volume.drive.id, question }
    }

    /// Ends a step without an error, and stores the reason for `agent status`.
    pub fn finish_with_note<T: Default>(&mut self, why: impl ToString) -> Result<T, WorkError> {
        self.stored_mut().note = Some(why.to_string());
        Ok(T::default())
    }

    pub fn instructions(&self) -> Result<&'a ClusterInstructions, AgentError> {
        self.round.instructions.as_ref().map_err(Clone::clone)
    }

    pub fn save(&self) -> Result<(), AgentError> {
        self.round.dir.save(self.state)
    }

    /// Saves the state before a change.
    ///
    /// If that fails, the change stops only on a data volume that was not yet known as this computer's: the round after a
    /// crash would take it for a visiting one. Even there it goes on if a password is revealed, so that a user cannot keep
    /// that valid by filling the disk.
    pub fn save_progress(&self) -> Result<(), AgentError> {
        let goes_on = self.kind() == VolumeKind::Os || self.was_own || self.has_seen_password();
        self.save().or_else(|error| if goes_on { Ok(()) } else { Err(error) })
    }

    pub fn kind(&self) -> VolumeKind {
        self.volume.drive.kind
    }

    pub fn entry(&mut self) -> &mut ManagedVolume {
        &mut self.state.volumes[self.index]
    }

    pub fn stored(&self) -> &BitLockerVolume {
        self.state.volumes[self.index].bitlocker.as_ref().expect("it was taken in as one")
    }

    pub fn stored_mut(&mut self) -> &mut BitLockerVolume {
        self.entry().bitlocker.as_mut().expect("it was taken in as one")
    }
}
