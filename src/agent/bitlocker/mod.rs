//! The driver for BitLocker: the rules of the agent on Windows.
//!
//! | module | what it does |
//! |---|---|
//! | `round` | finds the volumes, and takes orders |
//! | `policy` | combines the policies of the cluster, MBAM and Windows |
//! | `work` | one volume in one round |
//! | `owner` | whether the volume belongs to this computer |
//! | `keys` | escrows, adopts and rotates its recovery passwords |
//! | `recovery` | whether its user can unlock it without them, and what follows a recovery |
//! | `plan`, `waiting`, `protect` | decide how and when to protect it, and do that |
//! | `prompts`, `service` | the user's questions and answers, and the rounds of the service |
//! | `volume`, `codes`, `system` | the calls of BitLocker, and their failures in words |
//! | `report`, `self_test` | what the cluster and an administrator are told |
//!
//! Invariants:
//! - The agent turns protection on, or removes a protector, only after this round has escrowed a password that stays.
//! - Protection begins only with the TPM alone, with automatic unlocking that works, or with a secret that was typed here.
//! - A revealed password stays until its user can do without it and the directories have the new one, for at most
//!   `recovery_days`.
//! - No step decrypts, suspends, or leaves an encrypted volume with fewer ways to start.
//! - Each round reads the volume again, so an interrupted change needs no repair.

mod codes;
mod keys;
mod owner;
mod plan;
mod policy;
mod prompts;
mod protect;
mod recovery;
mod report;
mod round;
mod self_test;
mod service;
mod state;
mod system;
mod volume;
mod waiting;
mod work;

use std::str::FromStr;

use serde::{Deserialize, Serialize};
use strongroom_values::ids::Invalid;

pub use self::policy::mbam_interval;
pub use self::prompts::PromptBroker;
pub use self::round::{Order, round, round_with};
pub use self::self_test::{print_drives, self_test};
pub use self::service::serve;
pub use self::state::BitLockerVolume;
#[cfg(windows)]
pub(crate) use self::system::volume_path;
pub use self::system::{Drive, Fault, Outputs, Value, Windows};
use crate::Agent;
pub use crate::report::MachineFacts;
pub use crate::uplink::{Cluster, KnownKey};

/// The ids of events, for the field `event` of a log line. An event that MBAM's client also logs has MBAM's number.
pub mod events {
    /// Encryption has started, or protection is back on.
    pub const POLICY_APPLIED: u16 = 1;
    /// Something could not be done.
    pub const FAILED: u16 = 2;
    /// The cluster has taken a report.
    pub const REPORTED: u16 = 3;
    /// No node, or no quorum, answers.
    pub const CLUSTER_AWAY: u16 = 18;
    /// The cluster answers again.
    pub const CLUSTER_BACK: u16 = 19;
    /// A recovery password is in escrow.
    pub const ESCROWED: u16 = 29;
    /// A recovery password was removed from its volume.
    pub const ROTATED: u16 = 30;
    /// A user has set a PIN or a password.
    pub const SECRET_SET: u16 = 40;
    /// A user has postponed.
    pub const POSTPONED: u16 = 41;
}

/// The settings of one round.
#[derive(Debug, Clone)]
pub struct Setup {
    /// The settings that both agents have.
    pub agent: Agent,
    /// Whether the agent changes volumes. The cluster's `may_change` overrides this.
    pub mode: Mode,
    /// The directories that get a new password before an old one is removed.
    pub backup: DirectoryBackup,
}

/// Whether the agent changes volumes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Mode {
    /// It changes volumes unless MBAM's client is installed.
    #[default]
    Auto,
    /// It changes volumes.
    Manage,
    /// It only escrows and reports.
    EscrowOnly,
}

/// The directories that get a copy of each recovery password.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DirectoryBackup {
    /// Active Directory.
    pub active_directory: bool,
    /// Entra.
    pub entra: bool,
}

impl FromStr for Mode {
    type Err = Invalid;

    fn from_str(text: &str) -> Result<Self, Invalid> {
        match strongroom_values::typed::letters(text).as_str() {
            "auto" => Ok(Self::Auto),
            "manage" => Ok(Self::Manage),
            "escrowonly" => Ok(Self::EscrowOnly),
            _ => Err(Invalid::new("Mode", "one of auto, manage, escrow-only")),
        }
    }
}

impl FromStr for DirectoryBackup {
    type Err = Invalid;

    fn from_str(text: &str) -> Result<Self, Invalid> {
        let (active_directory, entra) = match strongroom_values::typed::letters(text).as_str() {
            "none" => (false, false),
            "activedirectory" | "ad" => (true, false),
            "entra" => (false, true),
            "both" => (true, true),
            _ => return Err(Invalid::new("DirectoryBackup", "one of none, active-directory, entra, both")),
        };
        Ok(Self { active_directory, entra })
    }
}
