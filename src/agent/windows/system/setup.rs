//! What comes before each round: the settings, the folder, and the device's identity.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use strongroom_client::EndpointAddress;
use strongroom_config::AgentSettings;
use strongroom_protocol::tls::{Tls, TlsPaths};
use strongroom_util::private_file;
use strongroom_values::ids::MachineId;

use super::computer::{Computer, origin};
use super::registry;
use super::take_over::{installed_module, take_over};
use crate::bitlocker::{Setup, mbam_interval};
use crate::error::AgentErrorKind::{Away, Invalid};
use crate::error::{AgentError, at};
use crate::state::{AgentState, StateDir};
use crate::uplink::{Cluster as _, keep_enrolment_key};
use crate::windows::module::ModuleConfig;
use crate::windows::settings::{KEYS, Settings};
use crate::windows::{ENROLMENT_NAME_FILE, events, remove_file};
use crate::{Agent, ENROLMENT_KEY_FILE, Uplink};

/// Held while the identity in the profile may be replaced.
const LOCK_FILE: &str = "setup.lock";

/// The agent on this computer. Its fields come from the command line, and win over the registry.
#[derive(Debug, Clone, Default)]
pub struct Installation {
    /// The nodes, unless this is empty.
    pub endpoints: Vec<EndpointAddress>,
    /// The zone.
    pub zone: Option<String>,
    /// The bound of one call to the cluster.
    pub timeout: Duration,
    /// See [`Agent::last_credentials`].
    pub last_credentials: Arc<Mutex<Option<Tls>>>,
}

impl Installation {
    /// Reads the settings, and makes sure that this program is the one agent of this device.
    pub fn configure(&self) -> Result<Setup, AgentError> {
        let (profile, _lock) = open_profile()?;
        let mut setup = self.setup(profile)?;
        take_over(&setup.agent)?;
        let settings = &mut setup.agent.settings;
        settings.machine = prepare_enrolment(&settings.profile)?;
        let inherited = ModuleConfig::inherited(&settings.profile)?.rotate_days;
        settings.rotate_days = settings.rotate_days.or(inherited).filter(|days| *days > 0);
        Ok(setup)
    }

    /// Enrols now, unless the device is enrolled, and returns its name. `machine` takes the place of the host name. If no node
    /// answers, the service goes on trying with the same key and name.
    pub async fn enrol(
        &self,
        key_file: Option<&Path>,
        machine: Option<MachineId>,
    ) -> Result<MachineId, AgentError> {
        let (profile, _lock) = open_profile()?;
        let mut agent = self.setup(profile)?.agent;
        agent.settings.machine = machine;
        match take_over(&agent) {
            // The new key may be meant to replace an identity of the module that no longer works.
            Err(error) if key_file.is_some() && error.kind != Away => tracing::warn!("{error}"),
            outcome => outcome?,
        }
        let dir = StateDir::lock(agent.settings.state_dir()).await?;
        let name_file = agent.settings.profile.join(ENROLMENT_NAME_FILE);
        match &agent.settings.machine {
            Some(name) => fs::write(&name_file, name.as_str()).map_err(at(&name_file))?,
            None => remove_file(&name_file)?,
        }
        let uplink = Uplink::new(&agent);
        let enrolled = uplink.enrol(key_file).await;
        let mut state = AgentState::read(&dir.path)?;
        state.enrolment_problem = uplink.enrolment_problem();
        if enrolled.is_ok() {
            (state.problem, state.problem_kind) = (None, None);
        }
        // The service begins a round when the state is written. After a failure, it then retries at short intervals.
        dir.save(&state)?;
        enrolled
    }

    /// The state, with the reason if no round can begin. Changes nothing, and asks no node.
    pub fn state(&self) -> Result<AgentState, AgentError> {
        let mut state = AgentState::read(&profile()?)?;
        let waits = "the agent has not yet taken over from the Strongroom PowerShell module. See the event \
            log for the reason";
        let problem = match self.settings() {
            Ok(_) => installed_module()?.map(|_| Invalid.because(waits)),
            Err(error) => Some(error),
        };
        if let Some(AgentError { kind, message }) = problem {
            (state.problem_kind, state.problem) = (Some(kind), Some(message));
        }
        Ok(state)
    }

    fn setup(&self, profile: PathBuf) -> Result<Setup, AgentError> {
        let Settings { endpoints, zone, mode, backup, rotate_days, recovery_days, interval, .. } =
            self.settings()?;
        let usual = AgentSettings::default();
        let interval = interval.or_else(|| mbam_interval(&Computer)).unwrap_or(usual.interval);
        let recovery_days = recovery_days.unwrap_or(usual.recovery_days);
        let agent = Agent {
            settings: AgentSettings { zone, profile, rotate_days, recovery_days, interval, ..usual },
            endpoints,
            timeout: self.timeout,
            last_credentials: self.last_credentials.clone(),
        };
        Ok(Setup { agent, mode, backup })
    }

    fn settings(&self) -> Result<Settings, AgentError> {
        let mut settings = registry::settings()?;
        settings.zone = self.zone.clone().or(settings.zone);
        if !self.endpoints.is_empty() {
            settings.endpoints.clone_from(&self.endpoints);
        }
        if settings.endpoints.is_empty() {
            return Err(Invalid.because(format!(
                "no node is configured. Set Endpoints in HKLM\\{} or by group policy to the nodes' API \
                 addresses (HOST:7420)",
                KEYS[1]
            )));
        }
        Ok(settings)
    }
}

/// Keeps what a device needs for its enrolment until it has a certificate. Returns the name that was chosen for it.
fn prepare_enrolment(profile: &Path) -> Result<Option<MachineId>, AgentError> {
    let name_file = profile.join(ENROLMENT_NAME_FILE);
    if TlsPaths::profile(profile).cert.exists() {
        return remove_file(&name_file).map(|()| None);
    }
    if let Some(key_file) = registry::settings()?.enrolment_key_file
        && !profile.join(ENROLMENT_KEY_FILE).exists()
    {
        // The round reports a file that cannot be read.
        let _ = keep_enrolment_key(&key_file, profile);
    }
    Ok(fs::read_to_string(name_file).ok().and_then(|name| name.parse().ok()))
}

/// The agent's folder. It is not under ProgramData, where any user could create it first and own it.
fn profile() -> Result<PathBuf, AgentError> {
    Ok(registry::program_files()?.join(r"Strongroom Agent\data"))
}

/// Makes and locks the profile, and empties it if it came with an image.
fn open_profile() -> Result<(PathBuf, File), AgentError> {
    let profile = profile()?;
    private_file::create_system_directory(&profile).map_err(at(&profile))?;
    let lock = File::options().read(true).append(true).create(true).open(profile.join(LOCK_FILE));
    let lock = lock.and_then(|lock| lock.lock().map(|()| lock)).map_err(at(&profile))?;
    if origin().map(|origin| origin.forget_if_copied(&profile)).transpose()? == Some(true) {
        tracing::warn!(
            event = events::COPY_FOUND,
            "the agent's folder is a copy from another computer; this computer has dropped that identity, and enrols itself"
        );
    }
    Ok((profile, lock))
}
