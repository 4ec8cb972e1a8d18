//! The work of one round on one volume: the order of its steps.

use strongroom_dialog::{Question, SecretRule, Topic};
use strongroom_domain::compliance::words::{Conversion, Protection, VolumeKind};
use strongroom_protocol::signed::receipt::Receipt;

use super::codes::Refusal;
use super::desk::Asked;
use super::keys::RECOVERY_RECENT_MS;
use super::policy::why_escrow_only;
use super::round::{Round, Told};
use super::state::elapsed;
use super::volume::{Facts, Volume, WITH_PIN};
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
        let escrow_only = why_escrow_only(self.round.windows, self.round.setup.mode);
        let worked = self.work(escrow_only).await;
        if escrow_only.is_none() {
            self.offer_change_of_pin();
        }
        worked
    }

    async fn work(&mut self, escrow_only: Option<&str>) -> Result<(), Stop> {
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
        if let Some(why) = escrow_only.or(self.why_visiting()) {
            self.confirm().await?;
            self.entry().must_rotate = false;
            return self.note(why);
        }
        self.note_need_of_rotation();
        // A failure of one of these must not hold up the other.
        let plan = self.plan();
        let needs_password = self.facts.conversion != Conversion::Decrypted || matches!(plan, Ok(Some(_)));
        let kept = if needs_password { self.keep_password().await } else { Ok(()) };
        let protected = match plan {
            Ok(Some(unlock)) if !self.receipts.is_empty() => self.protect(unlock),
            plan => plan.map(drop),
        };
        kept.and(protected)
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
        let is_in_order = protection == Protection::On && self.has_way_in();
        let (now, own) = (self.round.windows.now(), self.own());
        if own.recovered_at.is_some() && elapsed(&mut own.recovered_at, now) >= RECOVERY_RECENT_MS {
            own.recovered_at = None;
        }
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

    /// A PIN can be changed without a node, as long as a password with a receipt is on the volume.
    fn offer_change_of_pin(&mut self) {
        let policies = self.round.policies();
        let is_escrowed = self.entry().key.as_ref().is_some_and(|key| key.opens);
        if self.kind() != VolumeKind::Os
            || !self.facts.has(&WITH_PIN)
            || !is_escrowed
            || !policies.allows_change_of_pin()
        {
            return;
        }
        let rule = Some(policies.pin_rule());
        let (change, renewal) = (self.question(Topic::ChangePin, rule), self.question(Topic::NewPin, rule));
        let was_recovered = self.own().recovered_at.is_some();
        let mut notes = self.round.notes.borrow_mut();
        notes.change_of_pin = Some(change);
        notes.questions.extend(was_recovered.then_some(renewal));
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

    pub fn own(&mut self) -> &mut BitLockerVolume {
        self.entry().bitlocker.as_mut().expect("it was taken in as one")
    }
}
