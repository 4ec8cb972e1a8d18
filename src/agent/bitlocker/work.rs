//! The work of one round on one volume: the order of its steps.

use strongroom_dialog::{Question, SecretRule, Topic};
use strongroom_domain::latest::HardwareTest;
use strongroom_domain::machines::reported::words::{Conversion, Protection, VolumeKind};
use strongroom_protocol::signed::receipt::Receipt;

use super::codes::Refusal;
use super::policy::Limit;
use super::prompts::Asked;
use super::round::{Round, Told};
use super::volume::{Facts, Volume};
use super::{BitLockerVolume, Cluster, Drive, KnownKey, Order};
use crate::AgentErrorKind::NeedsPerson;
use crate::{AgentError, AgentState, ManagedVolume};

/// The work on one volume of the state.
pub(super) struct Work<'a, C> {
    pub round: &'a Round<'a, C>,
    pub state: &'a mut AgentState,
    index: usize,
    pub volume: Volume<'a>,
    /// Read again after each change.
    pub facts: Facts,
    /// The machine's keys that are to be replaced, and the volume's passwords that were in escrow before this work.
    pub known: Vec<KnownKey>,
    /// The receipts of this round, for passwords that are on the volume.
    pub receipts: Vec<Receipt>,
    /// No earlier round has found a password of it in escrow and reported that.
    pub is_first: bool,
    /// The state file said that it belongs to this computer when the work began.
    pub was_own: bool,
}

/// Why the work on a volume has ended early.
#[derive(Debug)]
pub(super) enum Stop {
    Call(Refusal),
    Agent(AgentError),
}

impl From<Refusal> for Stop {
    fn from(refusal: Refusal) -> Self {
        Self::Call(refusal)
    }
}

impl From<AgentError> for Stop {
    fn from(error: AgentError) -> Self {
        Self::Agent(error)
    }
}

impl<'a, C: Cluster> Work<'a, C> {
    pub fn new(round: &'a Round<'a, C>, state: &'a mut AgentState, index: usize, drive: &'a Drive) -> Self {
        let is_first = round.is_first || state.volumes[index].proved_at.is_none();
        let was_own = state.volumes[index].bitlocker.as_ref().is_some_and(|own| own.is_own);
        Self {
            round,
            state,
            index,
            volume: round.volume(drive),
            facts: Facts::UNKNOWN,
            known: Vec::new(),
            receipts: Vec::new(),
            is_first,
            was_own,
        }
    }

    pub async fn run(mut self) -> Result<(), Stop> {
        self.own().note = None;
        self.read()?;
        if self.facts.conversion == Conversion::Unknown {
            return self.leave_locked();
        }
        let worked = self.work().await;
        if !self.round.limit.is_some_and(Limit::forbids_all) {
            self.offer_new_secret();
        }
        worked
    }

    async fn work(&mut self) -> Result<(), Stop> {
        if self.round.told.is_ok() {
            self.ask_for_known_keys().await?;
            self.check_is_still_own()?;
        }
        if let Some(why) = self.why_foreign() {
            // Not even escrowed: that is for the agent of the other system, which a key under this machine would hinder.
            return self.note(why);
        }
        self.told()?;
        self.choose_name();
        self.escrow_all().await?;
        let (limit, visiting) = (self.round.limit, self.why_visiting());
        if limit.is_some() && visiting.is_none() {
            self.say_what_is_left();
        }
        if let Some(why) = limit.filter(|limit| limit.forbids_all()).map(|limit| limit.why).or(visiting) {
            self.confirm().await?;
            self.entry().must_rotate = false;
            return self.note(why);
        }
        self.note_need_of_rotation();
        // A failure of one of these must not hold up the others.
        let sealed = self.follow_recovery();
        let plan = self.plan(limit.is_none());
        let needs_password = self.needs_password() || matches!(plan, Ok(Some(_)));
        let waited = self.waits_for_user();
        let mut kept = if needs_password { self.keep_password().await } else { Ok(()) };
        let protected = match plan {
            Ok(Some(unlock)) if !self.receipts.is_empty() => self.protect(unlock),
            plan => plan.map(drop),
        };
        if self.waits_for_user() {
            self.own().note = Some("the revealed password stays until its user can do without it".to_owned());
        } else if waited && kept.is_ok() {
            kept = self.keep_password().await;
        }
        kept.and(protected).and(sealed)
    }

    /// Windows encrypts a new computer with a clear key, and no protector. With only a recovery password, it would ask for
    /// that at every start once somebody resumes protection. So it gets one together with its way in.
    fn needs_password(&mut self) -> bool {
        self.facts.conversion != Conversion::Decrypted && (!self.facts.is_bare() || self.entry().must_rotate)
    }

    /// Notes what the agent would do without its limit. It plans as usual, and then forgets all that the plan has noted.
    fn say_what_is_left(&mut self) {
        let (before, asked) = (self.entry().clone(), self.round.notes.borrow().questions.len());
        let mut deeds = Vec::new();
        if self.round.limit.is_some_and(Limit::forbids_all) {
            if self.receipts.is_empty() && self.needs_password() {
                deeds.push("add a recovery password".to_owned());
            } else if self.has_seen_password() {
                deeds.push("replace the revealed recovery password".to_owned());
            }
        }
        self.own().postponed_at = None;
        let plan = self.plan(true);
        let question = self.round.notes.borrow_mut().questions.drain(asked..).next();
        deeds.extend(question.map(|asked| match asked.question.topic {
            Topic::ChoosePin => "ask its user to choose a PIN".to_owned(),
            Topic::ChoosePassword => "ask its user to choose a password".to_owned(),
            _ => "ask its user to begin the encryption".to_owned(),
        }));
        deeds.extend(match plan {
            Ok(Some(unlock)) => Some(unlock.deed(self.facts.protection == Protection::On)),
            Ok(None) => {
                self.own().note.take().filter(|_| deeds.is_empty()).map(|why| format!("wait, because {why}"))
            }
            Err(Stop::Agent(error)) => Some(format!("stop, because {error}")),
            Err(Stop::Call(_)) => None,
        });
        *self.entry() = before;
        let drive = self.drive_name();
        self.round.notes.borrow_mut().would_do.extend(deeds.iter().map(|deed| format!("{drive} {deed}")));
    }

    /// Asks Windows about the volume, and forgets what no longer holds.
    pub fn read(&mut self) -> Result<(), Stop> {
        self.facts = self.volume.facts()?;
        let (Facts { protection, conversion, .. }, passwords) = (self.facts.clone(), self.facts.passwords());
        (self.own().protection, self.own().conversion) = (protection, conversion);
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
        self.follow_hardware_test();
        self.review_recovery();
        let (is_in_order, has_secret) =
            (protection == Protection::On && self.has_way_in(), self.has_secret());
        let own = self.own();
        own.is_secret_known &= has_secret;
        own.unprotected_since.take_if(|_| is_in_order);
        own.restart_pending_since.take_if(|_| protection == Protection::On);
        own.replaces.retain(|id| passwords.contains(id));
        own.packaged.retain(|id| passwords.contains(id));
        own.was_protected =
            conversion != Conversion::Decrypted && (own.was_protected || protection == Protection::On);
        Ok(())
    }

    /// An order for a locked drive is withdrawn: it may be the wrong drive.
    fn leave_locked(&mut self) -> Result<(), Stop> {
        match self.round.order {
            Some(Order::Rotate(None)) | None => self.note("it is locked"),
            Some(_) => {
                let is_own = self.own().is_own;
                self.entry().must_rotate &= is_own;
                (self.own().is_ordered, self.own().is_starting) = (false, false);
                Err(NeedsPerson.because("the drive is locked; unlock it, and give the order again").into())
            }
        }
    }

    /// Windows removes all protectors after a failed test. That still tells of it after further restarts.
    fn follow_hardware_test(&mut self) {
        let (is_plain, is_bare) = (self.facts.conversion == Conversion::Decrypted, self.facts.is_bare());
        let (status, proves_secret) = (self.facts.hardware_test.0, !self.opens_by_itself());
        let own = self.own();
        own.hardware_test = match (status, own.hardware_test) {
            _ if !is_plain => HardwareTest::None,
            (HardwareTest::None, HardwareTest::Pending) if is_bare => HardwareTest::Failed,
            (HardwareTest::None, HardwareTest::Failed) => HardwareTest::Failed,
            (status, _) => status,
        };
        if status == HardwareTest::Pending {
            // An order is good for one test.
            (own.is_ordered, own.is_starting) = (false, own.is_starting || own.is_ordered);
            own.is_secret_known |= proves_secret;
        }
    }

    /// A question that may be postponed for ever.
    pub fn question(&mut self, topic: Topic, rule: Option<SecretRule>) -> Asked {
        // During an outage the last receipt still has the name of the cluster.
        let receipt = self.entry().key.as_ref().and_then(|key| key.receipt.as_ref());
        let cluster = receipt.map(|receipt| receipt.cluster_name.to_string()).unwrap_or_default();
        let named = Some(self.round.policies().cluster.organisation.clone()).filter(|name| !name.is_empty());
        let (organisation, drive) = (named.unwrap_or(cluster), self.entry().device.display().to_string());
        let question = Question { organisation, topic, drive, may_postpone: true, days_left: None, rule };
        Asked { volume: self.volume.drive.id, question }
    }

    /// Ends the work without a problem, and says why.
    pub fn note<T: Default>(&mut self, why: impl ToString) -> Result<T, Stop> {
        self.own().note = Some(why.to_string());
        Ok(T::default())
    }

    pub fn told(&self) -> Result<&'a Told, AgentError> {
        self.round.told.as_ref().map_err(Clone::clone)
    }

    pub fn save(&self) -> Result<(), AgentError> {
        self.round.dir.save(self.state)
    }

    /// Stores the state before a change. Without it, the round after a crash could not tell a new data volume from a visiting
    /// one. Other changes go on after a failure, so a user who fills the disk does not keep a revealed password valid.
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

    pub fn own(&mut self) -> &mut BitLockerVolume {
        self.entry().bitlocker.as_mut().expect("it was taken in as one")
    }
}
