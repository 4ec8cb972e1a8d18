//! The driver for BitLocker: the rules of the agent on Windows.
//!
//! | module | what it does |
//! |---|---|
//! | `round` | finds the volumes, and takes orders |
//! | `policy` | what the cluster, MBAM's policy and Windows' policy want together |
//! | `work` | one volume in one round |
//! | `owner` | whether it belongs to this computer, or is visiting |
//! | `keys` | escrows, adopts and rotates its recovery passwords |
//! | `way_in` | whether its user gets in without them, and what follows a recovery |
//! | `plan`, `patience`, `protect` | decide what brings it closer to the policy, and when, and do that |
//! | `desk`, `service` | the user's questions and answers, and the rounds of the service |
//! | `volume`, `codes`, `system` | the calls of BitLocker, and their failures in words |
//! | `report`, `self_test` | what the cluster and an administrator are told |
//!
//! Invariants:
//! - Protection is turned on, and a protector is removed, only with a receipt of this round for a password that stays.
//! - Protection begins only behind the TPM alone, automatic unlocking that works, or a secret that was typed here.
//! - A revealed password stays until its user can do without it, for at most `recovery_days`.
//! - No step decrypts, suspends, or leaves an encrypted volume with fewer ways to start.
//! - Each round reads the volume anew, so an interrupted change needs no repair.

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

use strongroom_domain::values::ids::Invalid;

pub use self::policy::mbam_interval;
pub use self::prompts::Desk;
pub use self::round::{Order, round, round_with};
pub use self::self_test::{print_drives, self_test};
pub use self::service::serve;
pub use self::state::BitLockerVolume;
pub use self::system::{Drive, Fault, Outputs, Value, Windows};
use crate::Agent;
pub use crate::report::MachineFacts;
pub use crate::uplink::{Cluster, KnownKey};

/// The ids of events, for the field `event` of a log line. Those that MBAM's client has too keep its numbers.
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
    /// A recovery password is off its volume.
    pub const ROTATED: u16 = 30;
    /// A user has set a PIN or a password.
    pub const SECRET_SET: u16 = 40;
    /// A user has postponed.
    pub const POSTPONED: u16 = 41;
}

/// The settings of one round.
#[derive(Debug, Clone)]
pub struct Setup {
    /// Those that every agent has.
    pub agent: Agent,
    /// Whether it changes volumes, unless the cluster says that.
    pub mode: Mode,
    /// Where else a new password must be before an old one goes.
    pub backup: DirectoryBackup,
}

/// Whether the agent changes volumes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Mode {
    /// Not while MBAM's client is installed.
    #[default]
    Auto,
    /// It does.
    Manage,
    /// It only escrows and reports.
    EscrowOnly,
}

/// The directories that get a copy of each recovery password.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct DirectoryBackup {
    /// Active Directory.
    pub active_directory: bool,
    /// Entra.
    pub entra: bool,
}

impl FromStr for Mode {
    type Err = Invalid;

    fn from_str(text: &str) -> Result<Self, Invalid> {
        match strongroom_domain::values::typed::letters(text).as_str() {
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
        let (active_directory, entra) = match strongroom_domain::values::typed::letters(text).as_str() {
            "none" => (false, false),
            "activedirectory" | "ad" => (true, false),
            "entra" => (false, true),
            "both" => (true, true),
            _ => return Err(Invalid::new("DirectoryBackup", "one of none, active-directory, entra, both")),
        };
        Ok(Self { active_directory, entra })
    }
}
