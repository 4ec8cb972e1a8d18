//! A round on Windows: it finds the volumes, accepts an order, and works on each volume.

use std::cell::RefCell;

use strongroom_values::ids::{MachineId, VolumeId};
use strongroom_values::order::Order as _;
use strongroom_values::requirements::{MayChange, Requirements};
use strongroom_values::words::{Conversion, Protection, VolumeKind};
use uuid::Uuid;

use super::codes::CallError;
use super::policy::{Limit, Policies};
use super::prompts::{PendingAnswer, Prompt};
use super::volume::Volume;
use super::work::{VolumeWork, WorkError};
use super::{BitLockerVolume, Cluster, Drive, PromptBroker, Setup, Windows};
use crate::AgentErrorKind::{Away, Invalid};
use crate::report::Description;
use crate::round::Driver;
use crate::state::StateDir;
use crate::{AgentError, AgentState, ManagedVolume, RoundOutcome, Uplink};

/// An administrator's order, with the drive as it was typed. If an outage delays the order, the service finishes it.
#[derive(Debug, Clone)]
pub enum Order {
    /// Encrypt the drive or resume its protection now, whatever the policy says.
    Encrypt(String),
    /// Withdraw that order.
    CancelEncryption(String),
    /// Replace the recovery password of this drive, or of all that belong to this computer.
    Rotate(Option<String>),
    /// Remove the passwords that the cluster refuses for this machine. This order does not outlast the round.
    RemoveOtherKeys(String),
}

/// The context of one round. It holds the lock on the state, so no other agent runs meanwhile.
pub(super) struct Round<'a, C> {
    pub setup: &'a Setup,
    pub windows: &'a dyn Windows,
    pub cluster: &'a C,
    pub dir: StateDir,
    /// The system volume comes first: the others are unlocked by it.
    pub drives: Vec<Drive>,
    /// The cluster's answer at the start of this round. After an error, the round changes nothing.
    pub instructions: Result<ClusterInstructions, AgentError>,
    /// The last `may_change` that the cluster has sent.
    may_change: Option<MayChange>,
    /// `None` if the agent may change everything.
    pub limit: Option<Limit>,
    /// No report of this agent has listed the passwords of a volume yet.
    pub is_unreported: bool,
    pub order: Option<Order>,
    pub answer: Option<&'a PendingAnswer>,
    pub notes: RefCell<Notes>,
}

/// What the cluster says at the start of a round.
pub(super) struct ClusterInstructions {
    pub machine: MachineId,
    pub requirements: Requirements,
}

/// What the round collects for the report and for the user.
#[derive(Default)]
pub(super) struct Notes {
    pub questions: Vec<Prompt>,
    pub change_of_pin: Option<Prompt>,
    /// What became of the answer, if a volume has acted on it.
    pub outcome: Option<strongroom_dialog::Outcome>,
    /// For each problem, BitLocker's code if it has one.
    pub codes: Vec<Option<u32>>,
    /// What the agent would do without its limit.
    pub would_do: Vec<String>,
}

/// Runs one round against the cluster, without a user.
///
/// # Errors
/// An error if the work could not begin. Later problems are in the outcome.
pub async fn round(
    setup: &Setup,
    windows: &impl Windows,
    order: Option<Order>,
) -> Result<RoundOutcome, AgentError> {
    connect_and_run(setup, windows, &PromptBroker::default(), order, false).await
}

pub(super) async fn connect_and_run(
    setup: &Setup,
    windows: &impl Windows,
    broker: &PromptBroker,
    order: Option<Order>,
    may_wait: bool,
) -> Result<RoundOutcome, AgentError> {
    let members = AgentState::read(setup.agent.settings.state_dir())?.members;
    let uplink = Uplink::with_members(&setup.agent, &members).waiting(may_wait);
    Box::pin(round_with(setup, windows, &uplink, broker, order)).await
}

/// Runs one round. It applies the answer that waits in the `broker`, and publishes its questions there.
pub async fn round_with(
    setup: &Setup,
    windows: &impl Windows,
    cluster: &impl Cluster,
    broker: &PromptBroker,
    order: Option<Order>,
) -> Result<RoundOutcome, AgentError> {
    super::service::answer_without_cluster(setup, windows, broker).await;
    let dir = StateDir::lock(setup.agent.settings.state_dir()).await?;
    let mut state = AgentState::read(&dir.path)?;
    let (mut notes, mut problems) = (Notes::default(), Vec::new());
    let drives = drives(windows).unwrap_or_else(|refusal| {
        notes.codes.push(Some(refusal.code()));
        problems.push(refusal.into());
        Vec::new()
    });
    let mut indices =
        if problems.is_empty() { register_drives(&mut state, &drives, &mut problems) } else { Vec::new() };
    if let Some(order) = &order {
        if let Some(problem) = problems.first() {
            return Err(problem.clone());
        }
        let check = |may_change| {
            Limit::of(windows, setup.mode, may_change).map_or(Ok(()), |limit| limit.check(order))
        };
        if let Err(refusal) = check(state.may_change) {
            // An officer may have lifted the limit since the last round.
            state.may_change = Box::pin(cluster.requirements()).await.map_err(|_| refusal)?.may_change;
            check(state.may_change)?;
        }
        take_order(&mut state, &mut indices, order)?;
        dir.save(&state)?;
        if matches!(order, Order::CancelEncryption(_)) {
            return Ok(RoundOutcome { volumes: vec![state.volumes[indices[0]].clone()], problems });
        }
    }
    let (dir, drives) = match state.last_report.as_ref().filter(|_| order.is_none() && problems.is_empty()) {
        Some(last) => {
            // This context only describes the computer, by the requirements of the last report.
            let requirements = Requirements { may_change: state.may_change, ..last.requirements.clone() };
            let before = Round {
                setup,
                windows,
                cluster,
                dir,
                drives,
                instructions: Ok(ClusterInstructions { machine: last.machine.clone(), requirements }),
                may_change: state.may_change,
                limit: Limit::of(windows, setup.mode, state.may_change),
                is_unreported: false,
                order: None,
                answer: None,
                notes: RefCell::default(),
            };
            Box::pin(crate::report::offer(&before, cluster, &state)).await;
            (before.dir, before.drives)
        }
        None => (dir, drives),
    };
    let (answer, instructions) =
        (broker.take_answer(windows.now()), Box::pin(fetch_instructions(cluster)).await);
    if let Ok(instructions) = &instructions {
        state.may_change = instructions.requirements.may_change;
    }
    let limit = Limit::of(windows, setup.mode, state.may_change);
    if let Some(limit) = limit {
        // Drop older orders. They must not take effect months later, when the limit is lifted.
        for stored in state.volumes.iter_mut().filter_map(|known| known.bitlocker.as_mut()) {
            stored.is_starting &= !std::mem::take(&mut stored.is_ordered);
        }
        if let Some(Err(refusal)) = order.as_ref().map(|order| limit.check(order)) {
            state.volumes.iter_mut().for_each(|known| known.must_rotate &= !limit.forbids_all());
            return dir.save(&state).and(Err(refusal));
        }
    }
    let round = Round {
        setup,
        windows,
        cluster,
        dir,
        instructions,
        may_change: state.may_change,
        limit,
        drives,
        is_unreported: state
            .volumes
            .iter()
            .all(|known| known.bitlocker.as_ref().is_none_or(|stored| !stored.is_reported)),
        order,
        answer: answer.as_ref(),
        notes: RefCell::new(notes),
    };
    round.report_new_disk(&state).await;
    let outcome = crate::round::run(&round, cluster, &round.dir, &mut state, &indices, problems).await;
    // A user is asked only if the cluster was reachable during the whole round, the report included.
    let is_away = outcome.problems.iter().any(|problem| problem.kind == Away);
    let has_answered = round.instructions.is_ok() && !is_away;
    let notes = round.notes.into_inner();
    broker.publish(notes.questions.into_iter().next().filter(|_| has_answered), notes.change_of_pin);
    answer.into_iter().for_each(|answer| broker.finish_answer(answer, notes.outcome, is_away));
    Ok(outcome)
}

async fn fetch_instructions(cluster: &impl Cluster) -> Result<ClusterInstructions, AgentError> {
    Ok(ClusterInstructions { machine: cluster.machine().await?, requirements: cluster.requirements().await? })
}

impl<C: Cluster> Round<'_, C> {
    /// Reports a new system disk before it gets a password. Only such a report tells the cluster that the disk is new, and
    /// so ends the previous user's access.
    async fn report_new_disk(&self, state: &AgentState) {
        let system = self.drives.iter().find(|drive| drive.kind == VolumeKind::Os);
        let is_new = |drive| self.volume(drive).passwords().is_ok_and(|passwords| passwords.is_empty());
        if self.is_unreported && self.instructions.is_ok() && system.is_some_and(is_new) {
            // The error is ignored: the later calls of the round fail too, and report it.
            let _ = Box::pin(crate::report::send(self, self.cluster, state, &[])).await;
        }
    }

    pub fn volume<'a>(&'a self, drive: &'a Drive) -> Volume<'a> {
        Volume { windows: self.windows, drive }
    }

    /// The policies, with the default in place of a cluster that has not answered.
    pub fn policies(&self) -> Policies<'_> {
        static UNKNOWN: std::sync::LazyLock<Requirements> = std::sync::LazyLock::new(Requirements::default);
        Policies {
            windows: self.windows,
            cluster: self.instructions.as_ref().map_or(&*UNKNOWN, |instructions| &instructions.requirements),
            may_change: self.may_change,
        }
    }

    pub fn is_system_protected(&self) -> bool {
        let is_protected = |drive| self.volume(drive).protection().is_ok_and(|state| state == Protection::On);
        self.drives.iter().any(|drive| drive.kind == VolumeKind::Os && is_protected(drive))
    }
}

impl<C: Cluster> Driver for Round<'_, C> {
    async fn work_on(&self, state: &mut AgentState, index: usize) -> Result<(), AgentError> {
        let drive = self.drives.iter().find(|drive| drive.id == state.volumes[index].volume);
        let work = VolumeWork::new(self, state, index, drive.expect("its place came from the drives"));
        let (code, error) = match Box::pin(work.run()).await {
            Ok(()) => return Ok(()),
            Err(WorkError::Call(refusal)) => (Some(refusal.code()), refusal.into()),
            Err(WorkError::Agent(error)) => (None, error),
        };
        self.notes.borrow_mut().codes.push(code);
        Err(error)
    }

    async fn describe(&self, state: &AgentState) -> Description {
        super::report::description(self, state)
    }

    fn note_report(&self, state: &mut AgentState) {
        for stored in state.volumes.iter_mut().filter_map(|known| known.bitlocker.as_mut()) {
            stored.is_reported |= stored.conversion != Conversion::Unknown;
        }
    }
}

/// The drives that the agent manages. It skips virtual ones, and unencrypted volumes without a letter, which belong to the
/// computer's maker.
pub(super) fn drives(windows: &dyn Windows) -> Result<Vec<Drive>, CallError> {
    let mut drives =
        windows.drives().map_err(|fault| CallError { method: "Win32_EncryptableVolume", fault })?;
    let is_plain = |drive: &Drive| {
        Volume { windows, drive }.facts().is_ok_and(|facts| facts.conversion == Conversion::Decrypted)
    };
    drives.retain(|drive| !drive.is_virtual && (drive.letter.is_some() || !is_plain(drive)));
    drives.order_by_key(|drive| drive.kind);
    Ok(drives)
}

/// Adds new drives to the state, marks missing ones as absent, and returns the indices of the present ones.
fn register_drives(state: &mut AgentState, drives: &[Drive], problems: &mut Vec<AgentError>) -> Vec<usize> {
    for known in &mut state.volumes {
        known.is_absent = known.bitlocker.is_none() || drives.iter().all(|drive| drive.id != known.volume);
        // The password is read from the volume again when that is back.
        known.next.take_if(|_| known.is_absent);
    }
    let is_late = !state.volumes.is_empty();
    // Forget absent drives that are not this computer's, such as most USB drives.
    state.volumes.retain(|known| !known.is_absent || is_own(known));
    for drive in drives {
        let device = drive.letter.clone().unwrap_or_else(|| name_of(drive).to_string()).into();
        let bitlocker = Some(BitLockerVolume::new(name_of(drive), is_late));
        let new = ManagedVolume { volume: drive.id, device, bitlocker, ..ManagedVolume::default() };
        match state.volumes.iter_mut().find(|known| known.volume == drive.id) {
            // This was the system volume, until Windows and this state were copied to another disk. It must not count as a
            // second system volume.
            Some(known) if drive.kind != VolumeKind::Os && known.id().data_guid().is_none() => *known = new,
            Some(known) => known.device = new.device,
            None => problems.extend(state.add(new).err()),
        }
    }
    drives
        .iter()
        .filter_map(|drive| state.volumes.iter().position(|known| known.volume == drive.id))
        .collect()
}

fn is_own(known: &ManagedVolume) -> bool {
    known.bitlocker.as_ref().is_some_and(|stored| stored.is_own)
}

/// The system volume is named by its letter. Other letters move, and the cluster would take a bare GUID for a name from
/// a directory. The PowerShell module has the same names.
fn name_of(drive: &Drive) -> VolumeId {
    let letter = drive.letter.as_ref().filter(|_| drive.kind == VolumeKind::Os);
    let name = letter.and_then(|letter| letter.parse().ok());
    name.unwrap_or_else(|| data_name(drive.id, drive.kind == VolumeKind::Fixed))
}

/// The users of this computer get the key of a data volume only if it is `built_in`.
pub(super) fn data_name(guid: Uuid, built_in: bool) -> VolumeId {
    let prefix = if built_in { VolumeId::DATA_PREFIX } else { VolumeId::REMOVABLE_PREFIX };
    format!("{prefix}{guid}").try_into().expect("short, and printable")
}

/// Stores the order in the state. If it names a drive, `indices` is reduced to that drive.
fn take_order(state: &mut AgentState, indices: &mut Vec<usize>, order: &Order) -> Result<(), AgentError> {
    let typed = match order {
        Order::Rotate(None) => {
            let has_key =
                |index: &&usize| state.volumes[**index].key.is_some() && is_own(&state.volumes[**index]);
            let with_keys: Vec<usize> = indices.iter().filter(has_key).copied().collect();
            with_keys.into_iter().for_each(|index| state.volumes[index].must_rotate = true);
            return Ok(());
        }
        Order::Encrypt(drive)
        | Order::CancelEncryption(drive)
        | Order::Rotate(Some(drive))
        | Order::RemoveOtherKeys(drive) => drive,
    };
    let name = |index: usize| state.volumes[index].device.display().to_string();
    let wanted = typed.trim().trim_end_matches('/').parse::<VolumeId>().ok();
    let is_meant = |index: &usize| {
        wanted.iter().any(|wanted| name(*index).parse().is_ok_and(|name| wanted.is_same(&name)))
    };
    let Some(index) = indices.iter().copied().find(is_meant) else {
        let known = Vec::from_iter(indices.iter().copied().map(name)).join(", ");
        return Err(Invalid.because(format!(
            "the agent does not manage that drive. Choose one of {known}. Virtual disks are not managed"
        )));
    };
    *indices = vec![index];
    let volume = &mut state.volumes[index];
    let stored = volume.bitlocker.as_mut().expect("it was taken in as one");
    match order {
        Order::CancelEncryption(_) if !stored.is_ordered => {
            return Err(Invalid.because(format!(
                "there is nothing to cancel: no encryption of {} is pending",
                volume.device.display()
            )));
        }
        Order::CancelEncryption(_) => (stored.is_ordered, stored.is_starting) = (false, false),
        // A tablet may have got a keyboard.
        Order::Encrypt(_) => (stored.is_ordered, stored.is_starting, stored.pin_refusal) = (true, true, None),
        Order::Rotate(_) => volume.must_rotate = true,
        // Send the refused passwords again: an officer may have moved them to this machine meanwhile.
        Order::RemoveOtherKeys(_) => stored.refused_at = None,
    }
    Ok(())
}
