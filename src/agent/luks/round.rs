//! The context of a round on Linux, and how it finds its volumes.

use std::path::{Path, PathBuf};

use strongroom_config::AgentSettings;
use strongroom_util::shell;
use strongroom_values::ids::UserName;
use strongroom_values::requirements::{MayChange, Requirements};
use strongroom_values::words::VolumeKind;
use tokio::sync::OnceCell;
use uuid::Uuid;

use super::asking::Asking;
use super::cryptsetup::{Cryptsetup, has_cryptsetup};
use super::disks::{UsedVolume, used_volumes};
use super::header::volume_on;
use super::key_files::KeyFiles;
use super::plain::{PlainContent, check_is_device, check_is_unused};
use super::report;
use super::volume::VolumeWork;
use crate::error::AgentErrorKind::{Denied, Invalid};
use crate::error::{AgentError, at};
use crate::report::Description;
use crate::round::Driver;
use crate::state::{AgentState, EncryptOrder, ManagedVolume, StateDir};
use crate::uplink::Cluster as _;
use crate::{Agent, RoundOutcome, Uplink};

/// What a command wants of a round, beyond its usual work. It does not outlast the command.
#[derive(Clone, Copy, Default)]
pub(super) struct Order<'a> {
    /// The only volume to work on.
    pub device: Option<&'a Path>,
    pub rotates: bool,
    /// A revealed key goes at once, even if its user knows no other.
    pub is_urgent: bool,
    pub removes_other_keys: bool,
    /// The round is only due: nobody waits for it.
    pub may_wait: bool,
}

/// The context of one round. It holds the lock on the state, so no other agent runs meanwhile.
pub(super) struct AgentRound<'a> {
    pub settings: &'a AgentSettings,
    pub asking: Asking,
    pub dir: StateDir,
    pub keys: KeyFiles,
    pub uplink: Uplink<'a>,
    pub users: Vec<UserName>,
    pub order: Order<'a>,
    used: Result<Vec<UsedVolume>, AgentError>,
    /// The cluster is asked once in a round.
    requirements: OnceCell<Result<Requirements, AgentError>>,
}

impl<'a> AgentRound<'a> {
    pub async fn begin(
        agent: &'a Agent,
        order: Order<'a>,
        asking: Asking,
    ) -> Result<(Self, AgentState), AgentError> {
        let settings = &agent.settings;
        let dir = StateDir::lock(settings.state_dir()).await?;
        let (mut state, keys) =
            (AgentState::read(&dir.path)?, KeyFiles::open(settings.runtime_dir.as_deref())?);
        state.volumes.iter_mut().for_each(locate);
        state.drop_stray_notes();
        state.note_hardware(report::hardware());
        let users =
            if settings.users.is_empty() { report::seated_people().await } else { settings.users.clone() };
        Ok((
            Self {
                settings,
                asking,
                dir,
                keys,
                uplink: Uplink::with_members(agent, &state.members).waiting(order.may_wait),
                users,
                order,
                used: used_volumes().await,
                requirements: OnceCell::new(),
            },
            state,
        ))
    }

    pub fn knows_disks(&self) -> bool {
        self.used.is_ok()
    }

    pub fn used(&self) -> impl Iterator<Item = &UsedVolume> {
        self.used.iter().flatten()
    }

    /// Adds volumes to the state: the one that the order names, or else the configured ones, or else the built-in ones.
    /// Returns the indices of the volumes to work on, and the problems.
    pub fn register_volumes(
        &self,
        state: &mut AgentState,
    ) -> Result<(Vec<usize>, Vec<AgentError>), AgentError> {
        if let Some(device) = self.order.device {
            return Ok((vec![register_volume(state, device)?], Vec::new()));
        }
        let mut problems = Vec::from_iter(self.used.clone().err());
        let mut devices: Vec<&PathBuf> = self.settings.devices.iter().collect();
        if devices.is_empty() {
            let used = self.used();
            devices.extend(
                used.filter(|used| used.is_luks && used.kind != VolumeKind::Removable)
                    .map(|used| &used.device),
            );
        }
        problems.extend(devices.into_iter().filter_map(|device| register_volume(state, device).err()));
        Ok(((0..state.volumes.len()).filter(|index| !state.volumes[*index].is_absent).collect(), problems))
    }

    /// Works on the volumes at these indices of the state, and reports on all.
    pub async fn work(
        &self,
        state: &mut AgentState,
        indices: &[usize],
        problems: Vec<AgentError>,
    ) -> RoundOutcome {
        // An encryption goes on without waiting for a node.
        if !indices.iter().any(|index| self.is_encrypting(&state.volumes[*index])) {
            Box::pin(crate::report::offer(self, &self.uplink, state)).await;
            self.learn_requirements(state).await;
        }
        crate::round::run(self, &self.uplink, &self.dir, state, indices, problems).await
    }

    /// Copies the cluster's requirements into the state. If the call fails, the stored ones still apply.
    pub async fn learn_requirements(&self, state: &mut AgentState) {
        let ask = async || Box::pin(self.uplink.requirements()).await;
        if let Ok(Requirements { organisation, help_contact, is_exempt, may_change, .. }) =
            self.requirements.get_or_init(ask).await.clone()
        {
            (state.organisation, state.help_contact) = (organisation, help_contact);
            // An exemption applies only if `may_change` is set. Without it, released scripts must still be able to encrypt
            // an exempt machine.
            (state.may_change, state.luks.is_exempt) = (may_change, is_exempt && may_change.is_some());
        }
    }

    pub fn has_requirements(&self) -> bool {
        matches!(self.requirements.get(), Some(Ok(_)))
    }

    /// Fails if the call for the requirements has failed in this round. A denial is ignored, because it would block the
    /// agent for ever.
    pub fn check_requirements_call(&self) -> Result<(), AgentError> {
        match self.requirements.get() {
            Some(Err(error)) if error.kind != Denied => Err(error.clone()),
            _ => Ok(()),
        }
    }

    /// Refuses an order that the cluster does not allow. It is always allowed if one of these volumes is in the middle of
    /// its encryption.
    pub async fn check_order(
        &self,
        state: &mut AgentState,
        indices: &[usize],
        needed: MayChange,
    ) -> Result<(), AgentError> {
        if indices.iter().any(|index| self.is_encrypting(&state.volumes[*index])) {
            return Ok(());
        }
        self.learn_requirements(state).await;
        // Store the limit, so that it applies during an outage too. The order is refused even if that fails.
        state.check_allows(needed).inspect_err(|_| drop(self.dir.save(state)))
    }

    /// Whether the encryption of `volume` has changed its device, and is not finished.
    pub fn is_encrypting(&self, volume: &ManagedVolume) -> bool {
        volume.encrypt.is_some()
            && (self.cryptsetup(&volume.device).draft_header(volume.volume).exists()
                || volume_on(&volume.device) == Ok(Some(volume.volume)))
    }

    /// Stores the order to encrypt `device`, unless it is encrypted. Returns its index in the state.
    pub async fn order_encryption(&self, state: &mut AgentState, device: &Path) -> Result<usize, AgentError> {
        check_is_device(device)?;
        if volume_on(device)?.is_some() {
            return register_volume(state, device);
        }
        // Links that name the file system vanish when the header replaces it. Others outlast a restart.
        let vanishes = device.starts_with("/dev/disk/by-uuid") || device.starts_with("/dev/disk/by-label");
        let device =
            if vanishes { device.canonicalize() } else { std::path::absolute(device) }.map_err(at(device))?;
        if let Some(index) = waiting_order(state, &device) {
            let order = state.volumes[index].encrypt.as_ref().expect("it waits");
            if order.content.is_on(&device).await? {
                return Ok(index);
            }
            self.cancel_encryption(state, &device)?;
        }
        if !has_cryptsetup().await {
            return Err(
                Invalid.because("encryption needs cryptsetup 2.6 or later. Install or update cryptsetup")
            );
        }
        let content = PlainContent::of(&device).await?;
        check_is_unused(&device)?;
        content.check_has_space(&device)?;
        let encrypt = Some(EncryptOrder { content, head: None });
        state.add(ManagedVolume { volume: Uuid::new_v4(), device, encrypt, ..ManagedVolume::default() })
    }

    /// Forgets an order whose encryption has not started.
    pub fn cancel_encryption(&self, state: &mut AgentState, device: &Path) -> Result<(), AgentError> {
        let index = waiting_order(state, device).ok_or_else(|| {
            Invalid.because(format!(
                "there is nothing to cancel: no encryption of {} is pending",
                device.display()
            ))
        })?;
        let volume = &state.volumes[index];
        if self.is_encrypting(volume) {
            return Err(Invalid.because(format!(
                "the encryption of {} has already started and cannot be cancelled. Run `sudo strongroom \
                 agent run --once` to continue it",
                device.display()
            )));
        }
        let cancelled = state.volumes.remove(index);
        (state.problem, state.problem_kind) = (None, None);
        self.dir.save(state)?;
        self.keys.forget_passphrase(cancelled.volume);
        cancelled.next.inspect(|unused| self.keys.forget(unused.id));
        Ok(())
    }

    pub fn cryptsetup(&self, device: &Path) -> Cryptsetup<'_> {
        Cryptsetup { device: device.to_owned(), dir: &self.dir, keys: &self.keys }
    }
}

impl Driver for AgentRound<'_> {
    async fn work_on(&self, state: &mut AgentState, index: usize) -> Result<(), AgentError> {
        Box::pin(VolumeWork::new(self, state, index).run()).await
    }

    async fn describe(&self, state: &AgentState) -> Description {
        self.description(state, self.used.clone().unwrap_or_default()).await
    }
}

/// Returns the index of the volume on `device`. A new volume is added to the state first.
fn register_volume(state: &mut AgentState, device: &Path) -> Result<usize, AgentError> {
    check_is_device(device)?;
    let (name, device) = (device.display(), std::path::absolute(device).map_err(at(device))?);
    let Some(volume) = volume_on(&device)? else {
        return waiting_order(state, &device).ok_or_else(|| {
            Invalid.because(format!(
                "{name} is not encrypted. To encrypt it, use `{}`",
                shell::command("sudo strongroom agent encrypt {} --new-passphrase", &[&name])
            ))
        });
    };
    let Some(index) = state.volumes.iter().position(|known| known.volume == volume) else {
        return state.add(ManagedVolume { volume, device, ..ManagedVolume::default() });
    };
    let known = &mut state.volumes[index];
    // Each would replace the key of the other, round after round.
    if volume_on(&known.device) == Ok(Some(volume)) && !is_same_device(&known.device, &device) {
        return Err(Invalid.because(format!(
            "{name} has the same LUKS UUID as {}, so it is probably a copy. Disconnect it, or give the copy \
             its own UUID with `sudo cryptsetup luksUUID --uuid $(uuidgen) DEVICE`, which keeps its data \
             and keys",
            known.device.display()
        )));
    }
    (known.device, known.is_absent) = (device, false);
    Ok(index)
}

pub(super) fn is_same_device(one: &Path, other: &Path) -> bool {
    let real = |path: &Path| path.canonicalize().or_else(|_| std::path::absolute(path)).ok();
    real(one) == real(other)
}

fn waiting_order(state: &AgentState, device: &Path) -> Option<usize> {
    state.volumes.iter().position(|known| known.awaits_encryption() && is_same_device(&known.device, device))
}

/// Finds a volume whose device name may have moved.
fn locate(known: &mut ManagedVolume) {
    let candidates = [known.device.clone(), format!("/dev/disk/by-uuid/{}", known.volume).into()];
    let found = candidates.into_iter().find(|device| volume_on(device) == Ok(Some(known.volume)));
    known.is_absent = found.is_none() && !(known.awaits_encryption() && known.device.exists());
    if let Some(device) = found {
        known.device = device;
    }
}
