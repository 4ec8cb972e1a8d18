//! A round on Windows: it finds the volumes, takes an order, and hands each volume to its work.

use std::cell::RefCell;

use strongroom_domain::latest::{MayChange, Requirements};
use strongroom_domain::machines::reported::words::{Conversion, Protection, VolumeKind};
use strongroom_domain::values::ids::{MachineId, VolumeId};
use uuid::Uuid;

use super::codes::Refusal;
use super::policy::{Limit, Policies};
use super::prompts::{Asked, Given};
use super::volume::Volume;
use super::work::{Stop, Work};
use super::{BitLockerVolume, Cluster, Desk, Drive, Setup, Windows};
use crate::AgentErrorKind::{Away, Invalid};
use crate::report::Description;
use crate::round::Driver;
use crate::state::StateDir;
use crate::{AgentError, AgentState, ManagedVolume, RoundOutcome, Uplink};

/// What an administrator tells the agent, with a drive as they typed it. The service finishes what an outage prevents.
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

/// What a round works with. No other agent works on the same state while this exists.
pub(super) struct Round<'a, C> {
    pub setup: &'a Setup,
    pub windows: &'a dyn Windows,
    pub cluster: &'a C,
    pub dir: StateDir,
    /// The system volume comes first: the others are unlocked by it.
    pub drives: Vec<Drive>,
    /// What a node has said. Without it nothing is changed.
    pub told: Result<Told, AgentError>,
    /// What the cluster allows, as it has last said.
    may_change: Option<MayChange>,
    /// `None` if the agent may change everything.
    pub limit: Option<Limit>,
    /// No report of this agent has listed the passwords of a volume yet.
    pub is_first: bool,
    pub order: Option<Order>,
    pub answer: Option<&'a Given>,
    pub notes: RefCell<Notes>,
}

/// What the cluster says at the start of a round.
pub(super) struct Told {
    pub machine: MachineId,
    pub requirements: Requirements,
}

/// What the work on the volumes leaves for the report and the user.
#[derive(Default)]
pub(super) struct Notes {
    pub questions: Vec<Asked>,
    pub change_of_pin: Option<Asked>,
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
    connected(setup, windows, &Desk::default(), order).await
}

pub(super) async fn connected(
    setup: &Setup,
    windows: &impl Windows,
    desk: &Desk,
    order: Option<Order>,
) -> Result<RoundOutcome, AgentError> {
    let members = AgentState::read(setup.agent.settings.state_dir())?.members;
    Box::pin(round_with(setup, windows, &Uplink::with_members(&setup.agent, &members), desk, order)).await
}

/// Runs one round. It acts on the answer that waits at the `desk`, and leaves its questions there.
pub async fn round_with(
    setup: &Setup,
    windows: &impl Windows,
    cluster: &impl Cluster,
    desk: &Desk,
    order: Option<Order>,
) -> Result<RoundOutcome, AgentError> {
    super::service::answer_without_cluster(setup, windows, desk).await;
    let dir = StateDir::lock(setup.agent.settings.state_dir()).await?;
    let mut state = AgentState::read(&dir.path)?;
    let (mut notes, mut problems) = (Notes::default(), Vec::new());
    let drives = drives(windows).unwrap_or_else(|refusal| {
        notes.codes.push(Some(refusal.code()));
        problems.push(refusal.into());
        Vec::new()
    });
    let mut places =
        if problems.is_empty() { take_in(&mut state, &drives, &mut problems) } else { Vec::new() };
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
        take_order(&mut state, &mut places, order)?;
        dir.save(&state)?;
        if matches!(order, Order::CancelEncryption(_)) {
            return Ok(RoundOutcome { volumes: vec![state.volumes[places[0]].clone()], problems });
        }
    }
    let (answer, told) = (desk.take_answer(windows.now()), Box::pin(ask(cluster)).await);
    if let Ok(told) = &told {
        state.may_change = told.requirements.may_change;
    }
    let limit = Limit::of(windows, setup.mode, state.may_change);
    if let Some(limit) = limit {
        // An order from before the limit must not come to life months later.
        for own in state.volumes.iter_mut().filter_map(|known| known.bitlocker.as_mut()) {
            own.is_starting &= !std::mem::take(&mut own.is_ordered);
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
        told,
        may_change: state.may_change,
        limit,
        drives,
        is_first: state
            .volumes
            .iter()
            .all(|known| known.bitlocker.as_ref().is_none_or(|own| !own.is_reported)),
        order,
        answer: answer.as_ref(),
        notes: RefCell::new(notes),
    };
    round.report_new_disk(&state).await;
    let outcome = crate::round::run(&round, cluster, &round.dir, &mut state, &places, problems).await;
    // A user is asked only if the cluster has taken everything in this round, the report included.
    let is_away = outcome.problems.iter().any(|problem| problem.kind == Away);
    let has_answered = round.told.is_ok() && !is_away;
    let notes = round.notes.into_inner();
    desk.publish(notes.questions.into_iter().next().filter(|_| has_answered), notes.change_of_pin);
    answer.into_iter().for_each(|answer| desk.settle(answer, notes.outcome, is_away));
    Ok(outcome)
}

async fn ask(cluster: &impl Cluster) -> Result<Told, AgentError> {
    Ok(Told { machine: cluster.machine().await?, requirements: cluster.requirements().await? })
}

impl<C: Cluster> Round<'_, C> {
    /// Only a report without a password tells the cluster that the disk is new, and so ends the rights of the last user.
    async fn report_new_disk(&self, state: &AgentState) {
        let system = self.drives.iter().find(|drive| drive.kind == VolumeKind::Os);
        let is_new = |drive| self.volume(drive).passwords().is_ok_and(|passwords| passwords.is_empty());
        if self.is_first && self.told.is_ok() && system.is_some_and(is_new) {
            // The round's own calls fail too if this one has.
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
            cluster: &self.told.as_ref().map_or(&*UNKNOWN, |told| &told.requirements).released,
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
        let work = Work::new(self, state, index, drive.expect("its place came from the drives"));
        let (code, error) = match Box::pin(work.run()).await {
            Ok(()) => return Ok(()),
            Err(Stop::Call(refusal)) => (Some(refusal.code()), refusal.into()),
            Err(Stop::Agent(error)) => (None, error),
        };
        self.notes.borrow_mut().codes.push(code);
        Err(error)
    }

    async fn describe(&self, state: &AgentState) -> Description {
        super::report::description(self, state)
    }

    fn note_report(&self, state: &mut AgentState) {
        for own in state.volumes.iter_mut().filter_map(|known| known.bitlocker.as_mut()) {
            own.is_reported |= own.conversion != Conversion::Unknown;
        }
    }
}

/// The drives that count. An unencrypted volume without a letter belongs to the computer's maker.
pub(super) fn drives(windows: &dyn Windows) -> Result<Vec<Drive>, Refusal> {
    let mut drives =
        windows.drives().map_err(|fault| Refusal { method: "Win32_EncryptableVolume", fault })?;
    let is_plain = |drive: &Drive| {
        Volume { windows, drive }.facts().is_ok_and(|facts| facts.conversion == Conversion::Decrypted)
    };
    drives.retain(|drive| !drive.is_virtual && (drive.letter.is_some() || !is_plain(drive)));
    drives.sort_by_key(|drive| drive.kind);
    Ok(drives)
}

/// Takes the drives into the state, and returns their places.
fn take_in(state: &mut AgentState, drives: &[Drive], problems: &mut Vec<AgentError>) -> Vec<usize> {
    for known in &mut state.volumes {
        known.is_absent = known.bitlocker.is_none() || drives.iter().all(|drive| drive.id != known.volume);
        // The password is read from the volume again when that is back.
        known.next.take_if(|_| known.is_absent);
    }
    let is_late = !state.volumes.is_empty();
    // Most USB drives that were ever plugged in leave nothing to remember.
    state.volumes.retain(|known| !known.is_absent || is_own(known));
    for drive in drives {
        let device = drive.letter.clone().unwrap_or_else(|| name_of(drive).to_string()).into();
        let bitlocker = Some(BitLockerVolume::new(name_of(drive), is_late));
        let new = ManagedVolume { volume: drive.id, device, bitlocker, ..ManagedVolume::default() };
        match state.volumes.iter_mut().find(|known| known.volume == drive.id) {
            // Windows was copied from it to another disk, with this state. It must not count as a second system volume.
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
    known.bitlocker.as_ref().is_some_and(|own| own.is_own)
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

/// Notes the order in the state, and leaves the places that it is for.
fn take_order(state: &mut AgentState, places: &mut Vec<usize>, order: &Order) -> Result<(), AgentError> {
    let typed = match order {
        Order::Rotate(None) => {
            let has_key =
                |index: &&usize| state.volumes[**index].key.is_some() && is_own(&state.volumes[**index]);
            let with_keys: Vec<usize> = places.iter().filter(has_key).copied().collect();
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
        wanted.iter().any(|wanted| name(*index).parse().is_ok_and(|own| wanted.is_same(&own)))
    };
    let Some(index) = places.iter().copied().find(is_meant) else {
        let known = Vec::from_iter(places.iter().copied().map(name)).join(", ");
        return Err(Invalid.because(format!("drive: one of {known}; the agent leaves virtual disks alone")));
    };
    *places = vec![index];
    let volume = &mut state.volumes[index];
    let own = volume.bitlocker.as_mut().expect("it was taken in as one");
    match order {
        Order::CancelEncryption(_) if !own.is_ordered => {
            return Err(Invalid.because(format!("no order to encrypt {} waits", volume.device.display())));
        }
        Order::CancelEncryption(_) => (own.is_ordered, own.is_starting) = (false, false),
        Order::Encrypt(_) => (own.is_ordered, own.is_starting) = (true, true),
        Order::Rotate(_) => volume.must_rotate = true,
        // An officer may have moved them to this machine meanwhile.
        Order::RemoveOtherKeys(_) => own.refused_at = None,
    }
    Ok(())
}
