//! The state file: how far the agent has got with each volume. It holds no secret, and on Linux anybody may
//! read it.

use std::fs::{self, File, TryLockError};
use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use serde::{Deserialize, Serialize};
use strongroom_domain::computers::reported::facts::VOLUMES_MAX;
use strongroom_protocol::signed::receipt::Receipt;
use strongroom_util::{private_file, shell};
use strongroom_values::ids::{KeyId, Timestamp, VolumeId};
use strongroom_values::requirements::MayChange;
use strongroom_values::tally::DAY_MS;
use uuid::Uuid;

use super::bitlocker::BitLockerVolume;
use super::error::AgentErrorKind::{Failed, Invalid};
use super::error::{AgentError, AgentErrorKind, at};
use super::luks::state::{LuksNotes, LuksVolume};
use super::uplink::LastReport;

pub(super) const STATE_FILE: &str = "agent-state.json";
const LOCK_FILE: &str = "agent.lock";
const VERSION: u32 = 1;
/// How often a second agent looks whether the first has finished.
const LOCK_POLL: Duration = Duration::from_millis(100);

/// The content of the state file. Times are by the clock of the device.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct AgentState {
    version: u32,
    /// When the cluster last took a report.
    pub reported_at: Option<Timestamp>,
    /// The first problem of the last round.
    pub problem: Option<String>,
    /// Who has to act on it.
    pub problem_kind: Option<AgentErrorKind>,
    /// The volumes that the agent manages.
    pub volumes: Vec<ManagedVolume>,
    /// The addresses of the cluster's members, as a node last told them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub members: Vec<String>,
    /// Neither a configured endpoint nor a member answered in the last round.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_cut_off: bool,
    /// The organisation, as a node last named it to the Linux agent.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub organisation: String,
    /// How its help desk is reached.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub help_contact: String,
    /// A digest of the hardware on which the Linux agent made this state.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hardware: Option<String>,
    /// The last round ran on other hardware.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_on_other_hardware: bool,
    /// The cluster and the device have refused each other, and no round has succeeded since.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_refused: bool,
    /// Why the device has no certificate yet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) enrolment_problem: Option<String>,
    /// What only the Linux agent has.
    #[serde(default, skip_serializing_if = "LuksNotes::is_empty")]
    pub(crate) luks: LuksNotes,
    /// What the cluster last allowed. It holds through an outage.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) may_change: Option<MayChange>,
    /// When the agent last changed how a drive is protected or unlocked.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) changed_at: Option<Timestamp>,
    /// With it, the next round can be a single call.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) last_report: Option<LastReport>,
}

/// A volume that the agent manages.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct ManagedVolume {
    /// The UUID in its LUKS header, or the GUID that Windows has for it.
    pub volume: Uuid,
    /// Where it was last seen.
    pub device: PathBuf,
    /// It is unplugged, or gone.
    pub is_absent: bool,
    /// The key that was last confirmed to the cluster.
    pub key: Option<AgentKey>,
    /// The key that will replace that one.
    pub next: Option<AgentKey>,
    /// An order to encrypt it, until that is done.
    pub encrypt: Option<EncryptOrder>,
    /// A key file that must still be added to the volume.
    pub new_key_file: Option<PathBuf>,
    /// The confirmed key must be replaced.
    pub must_rotate: bool,
    /// `agent run --once` has asked a person to authorise the next key, and does not ask again.
    pub has_asked: bool,
    /// When a key in escrow last opened it.
    pub proved_at: Option<Timestamp>,
    /// Its problem in the last round.
    pub problem: Option<String>,
    /// The keys of other machines that it had at the last proof.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub other_keys: Vec<OtherKey>,
    /// What only a volume of Windows has.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bitlocker: Option<BitLockerVolume>,
    /// What only a volume of Linux has.
    #[serde(default, skip_serializing_if = "LuksVolume::is_empty")]
    pub luks: LuksVolume,
}

/// A recovery key that the agent of another machine put on a volume.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct OtherKey {
    /// Its id in escrow.
    pub key_id: KeyId,
    /// Its key slot. BitLocker has none.
    pub slot: u8,
    /// The cluster and the machine, as its token names them. Empty for BitLocker, which does not say.
    pub owner: String,
}

/// A recovery key that the agent made.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct AgentKey {
    /// Its id in escrow.
    pub id: KeyId,
    /// The last step that is finished.
    pub step: KeyStep,
    /// When it was made.
    pub made_at: Timestamp,
    /// The verified receipt of its escrow.
    pub receipt: Option<Receipt>,
    /// Its key slot. Stored before the slot is written.
    pub slot: Option<u8>,
    /// The digest of that slot when the key opened it.
    pub digest: Option<String>,
    /// The result of the last proof.
    pub opens: bool,
}

/// The steps of a key, in their order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum KeyStep {
    /// It exists in memory only.
    Made,
    /// The cluster has it, as a pending key.
    Escrowed,
    /// Encryption only: the device has space for a header, and may be changed from now on.
    Prepared,
    /// Encryption only: the header is written, with this key in its first slot.
    Started,
    /// It is on the encrypted volume.
    Added,
    /// It has opened its own slot.
    Tested,
    /// The agent's older keys are removed from the volume.
    Cleared,
    /// The agent has confirmed the key to the cluster.
    Confirmed,
}

/// An order to encrypt a device.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct EncryptOrder {
    /// What the device held when the order was given.
    #[cfg(unix)]
    pub(super) content: crate::luks::PlainContent,
    /// The digest of the bytes that the header will replace, from [`KeyStep::Prepared`] on.
    pub(super) head: Option<String>,
}

impl AgentState {
    /// The state in `dir`; an empty one if the agent has never run.
    pub fn read(dir: &Path) -> Result<Self, AgentError> {
        let path = dir.join(STATE_FILE);
        let text = match fs::read(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                return Ok(Self {
                    version: VERSION,
                    reported_at: None,
                    problem: None,
                    problem_kind: None,
                    volumes: Vec::new(),
                    members: Vec::new(),
                    is_cut_off: false,
                    organisation: String::new(),
                    help_contact: String::new(),
                    hardware: None,
                    is_on_other_hardware: false,
                    is_refused: false,
                    enrolment_problem: None,
                    luks: LuksNotes::default(),
                    may_change: None,
                    changed_at: None,
                    last_report: None,
                });
            }
            text => text.map_err(at(&path))?,
        };
        serde_json::from_slice(&text).ok().filter(|state: &Self| state.version == VERSION).ok_or_else(|| {
            Failed.because(format!(
                "the agent's state file {} is damaged or was written by a newer version. If a newer agent \
                 was installed before, install it again. Otherwise delete the file, and the agent takes \
                 over the volumes again. Escrowed keys stay in the cluster",
                path.display()
            ))
        })
    }

    /// What the cluster last allowed; `None` if it has no such setting.
    pub fn may_change(&self) -> Option<MayChange> {
        self.may_change
    }

    /// Why the device is not enrolled; `None` if it is, or if the agent has not tried yet.
    pub fn enrolment_problem(&self) -> Option<&str> {
        self.enrolment_problem.as_deref()
    }

    /// Whether an exemption keeps the Linux agent from encrypting.
    pub fn is_exempt(&self) -> bool {
        self.luks.is_exempt
    }

    /// Whether the device and the cluster refuse each other. Nobody knows then whether the cluster has the keys.
    pub fn is_refused(&self) -> bool {
        self.is_refused || self.problem_kind == Some(AgentErrorKind::Denied)
    }

    /// Notes a refusal among the `problems` of a round. An outage does not end one.
    pub(super) fn note_refusal(&mut self, problems: &[AgentError]) {
        let has = |kind| problems.iter().any(|problem| problem.kind == kind);
        self.is_refused = has(AgentErrorKind::Denied) || (self.is_refused && has(AgentErrorKind::Away));
    }

    /// The warning about a state that was made on other hardware, with the remedies.
    pub fn other_hardware_warning(&self) -> Option<&'static str> {
        self.is_on_other_hardware.then_some(
            "the agent's state was created on different hardware. After a repair, run `sudo strongroom \
             agent rotate --new-hardware`. On a cloned image, empty the agent's folder and enrol under a \
             new name",
        )
    }

    /// The warning about the first volume that has a key of another machine, with the remedy.
    pub fn other_keys_warning(&self) -> Option<String> {
        let mut present = self.volumes.iter().filter(|volume| !volume.is_absent);
        let (device, other) =
            present.find_map(|volume| Some((volume.device.display(), volume.other_keys.first()?)))?;
        let command = shell::command("strongroom agent remove-other-keys {}", &[&device]);
        if other.owner.is_empty() {
            return Some(format!(
                "{device} opens with key {:.8}, which the cluster refuses for this computer. If the disk \
                 was cloned or moved permanently, run `{command}`",
                other.key_id.to_string()
            ));
        }
        Some(format!(
            "{device} also opens with key {:.8} of the computer {}. Unless both computers use this disk, \
             run `sudo {command}`",
            other.key_id.to_string(),
            other.owner
        ))
    }

    /// Adds a volume, and returns its index. If the state is full, the first absent volume is forgotten. Its key stays in
    /// escrow.
    pub(super) fn add(&mut self, volume: ManagedVolume) -> Result<usize, AgentError> {
        if self.volumes.len() >= VOLUMES_MAX {
            let absent = self.volumes.iter().position(|known| known.is_absent && known.next.is_none());
            self.volumes.remove(absent.ok_or_else(|| {
                Invalid.because(format!(
                    "the agent cannot add this volume, because it already manages the maximum of \
                     {VOLUMES_MAX}. Disconnect a volume that is no longer needed"
                ))
            })?);
        }
        self.volumes.push(volume);
        Ok(self.volumes.len() - 1)
    }

    /// When the state in `dir` was last written.
    pub(super) fn written_at(dir: &Path) -> Option<SystemTime> {
        fs::metadata(dir.join(STATE_FILE)).ok()?.modified().ok()
    }
}

impl AgentKey {
    /// Whether it has reached the age of `rotate_days`. A time in the future counts too: a key that was made under a clock
    /// far ahead must not last for years.
    pub(crate) fn is_too_old(&self, rotate_days: Option<u64>, now: Timestamp) -> bool {
        rotate_days.is_some_and(|days| now.0.abs_diff(self.made_at.0) >= days * DAY_MS)
    }
}

impl ManagedVolume {
    /// Its id in escrow. Device names move, and the cluster takes a bare UUID for a name from a directory: one
    /// volume's confirmation would retire the key of another.
    pub fn id(&self) -> VolumeId {
        if let Some(bitlocker) = &self.bitlocker {
            return bitlocker.name.clone();
        }
        VolumeId::try_from(format!("luks-{}", self.volume)).expect("short, and printable")
    }

    /// The keys in escrow that opened the volume in the last proof, the older one first.
    pub fn opening_keys(&self) -> impl Iterator<Item = &AgentKey> {
        self.key.iter().chain(&self.next).filter(|key| key.opens)
    }

    /// Whether a key is in escrow, and none opens the volume.
    pub fn has_failed_proof(&self) -> bool {
        self.key.is_some() && self.opening_keys().next().is_none()
    }

    /// Whether it is to be encrypted, and is not known to have a header yet.
    pub fn awaits_encryption(&self) -> bool {
        self.encrypt.is_some() && !self.has_reached(KeyStep::Started)
    }

    /// Whether the next key has finished `step`.
    pub fn has_reached(&self, step: KeyStep) -> bool {
        self.next.as_ref().is_some_and(|next| next.step >= step)
    }
}

/// The directory of the state, locked against other agents.
pub(super) struct StateDir {
    pub path: PathBuf,
    /// Empty. The lock holds while any process has this file open.
    #[cfg_attr(windows, allow(dead_code, reason = "there no other program is given it"))]
    pub lock: File,
}

impl StateDir {
    /// Waits for the lock as long as it takes: another agent may be encrypting a large disk.
    pub async fn lock(dir: &Path) -> Result<Self, AgentError> {
        let path = fs::create_dir_all(dir).and_then(|()| dir.canonicalize()).map_err(at(dir))?;
        let mut options = File::options();
        // Private, or any user could hold the agent up. On Windows the whole directory is.
        #[cfg(unix)]
        std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
        let lock =
            options.read(true).append(true).create(true).open(path.join(LOCK_FILE)).map_err(at(dir))?;
        let mut has_told = false;
        loop {
            match lock.try_lock() {
                Ok(()) => return Ok(Self { path, lock }),
                Err(TryLockError::Error(error)) => return Err(at(dir)(error)),
                Err(TryLockError::WouldBlock) if std::mem::replace(&mut has_told, true) => {
                    tokio::time::sleep(LOCK_POLL).await
                }
                Err(TryLockError::WouldBlock) => tracing::warn!("waiting for another agent to finish"),
            }
        }
    }

    /// Replaces the state, durably and in one step.
    pub fn save(&self, state: &AgentState) -> Result<(), AgentError> {
        let path = self.path.join(STATE_FILE);
        let text = serde_json::to_vec_pretty(state).map_err(io::Error::other);
        text.and_then(|text| private_file::write(&path, &text, 0o644, true)).map_err(at(&path))
    }
}
