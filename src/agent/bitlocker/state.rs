//! The part of the state file that only a BitLocker volume has.

use serde::{Deserialize, Serialize};
use strongroom_domain::computers::reported::agent::HardwareTest;
use strongroom_values::ids::{KeyId, Timestamp, VolumeId};
use strongroom_values::words::{Conversion, Protection, VolumeKind};

use super::DirectoryBackup;
use crate::{AgentState, Recovery};

/// A BitLocker volume that the agent manages. Times are by the clock of the device.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct BitLockerVolume {
    /// Its id in escrow.
    pub name: VolumeId,
    /// Its encryption, as the last round left it.
    pub conversion: Conversion,
    /// Its protection, as the last round left it.
    pub protection: Protection,
    /// What the agent waits for, or why it leaves the volume alone.
    pub note: Option<String>,
    /// An administrator has ordered its encryption, and it is not protected yet.
    pub is_ordered: bool,
    /// A report has listed its passwords.
    pub(super) is_reported: bool,
    /// It belongs to this computer: it has unlocked automatically here, or the agent has given it a password.
    pub(super) is_own: bool,
    /// The agent is adding a password. So after a crash, an unknown password is the agent's own.
    pub(super) is_getting_password: bool,
    /// A change has begun, or the user has agreed to it. The agent no longer waits for the grace period.
    pub(super) is_starting: bool,
    /// Protection has been on. If it is off now, somebody has suspended it.
    pub(super) was_protected: bool,
    /// Its PIN or password was typed here, or is proved by the hardware test.
    #[serde(default)]
    pub(super) is_secret_known: bool,
    /// It appeared after the agent's first round, so it may be on a private disk.
    #[serde(default)]
    pub(super) is_late: bool,
    /// Windows forgets a failed test at the next restart.
    #[serde(default)]
    pub(super) hardware_test: HardwareTest,
    /// A hardware test with a PIN has failed, and none has passed since. Not even an order skips the next one.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) must_pass_test: bool,
    /// Windows has refused a PIN for lack of a keyboard. The value says whether its policy then allowed a PIN on tablets: the
    /// user is asked again when that changes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) pin_refusal: Option<bool>,
    /// When the agent learned that its password was revealed. It is cleared once the user can unlock the volume as usual.
    pub(super) recovered_at: Option<Timestamp>,
    /// The deadline of the most recently revealed password. Its `is_over` is set once the volume has a protector for its
    /// user.
    #[serde(default)]
    pub(super) recovery: Option<Recovery>,
    /// Its passwords that were not revealed when the agent last looked for a recovery.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) unrevealed: Vec<KeyId>,
    /// Windows has replaced a password that was used, and the TPM has not been sealed again since.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) must_seal: bool,
    /// The start of the grace period.
    pub(super) due_since: Option<Timestamp>,
    /// When its user last postponed, or Windows refused the answer.
    pub(super) postponed_at: Option<Timestamp>,
    /// When the agent first found it unprotected. An administrator may have intended that, so the agent waits for a while.
    pub(super) unprotected_since: Option<Timestamp>,
    /// When its protection began to wait for a restart.
    pub(super) restart_pending_since: Option<Timestamp>,
    /// When the cluster last refused its other keys.
    pub(super) refused_at: Option<Timestamp>,
    /// The passwords that a rotation is to remove. Stored before their successor is made.
    pub(super) replaces: Vec<KeyId>,
    /// The passwords whose key packages need not be sent again.
    pub(super) packaged: Vec<KeyId>,
    /// The password that was last backed up to Active Directory or Entra.
    pub(super) backed_up: Option<KeyId>,
    /// The password whose backup has failed, and the directories that have it nevertheless.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) partial_backup: Option<(KeyId, DirectoryBackup)>,
}

impl BitLockerVolume {
    pub(super) fn new(name: VolumeId, is_late: bool) -> Self {
        Self {
            name,
            conversion: Conversion::Unknown,
            protection: Protection::Unknown,
            note: None,
            is_ordered: false,
            is_reported: false,
            is_own: false,
            is_getting_password: false,
            is_starting: false,
            was_protected: false,
            is_secret_known: false,
            is_late,
            hardware_test: HardwareTest::None,
            must_pass_test: false,
            pin_refusal: None,
            recovered_at: None,
            recovery: None,
            unrevealed: Vec::new(),
            must_seal: false,
            due_since: None,
            postponed_at: None,
            unprotected_since: None,
            restart_pending_since: None,
            refused_at: None,
            replaces: Vec::new(),
            packaged: Vec::new(),
            backed_up: None,
            partial_backup: None,
        }
    }
}

impl AgentState {
    /// Notes that the agent has changed a drive. A removable drive is ignored: the computer does not start from it, so its
    /// change cannot cause a recovery.
    pub(super) fn note_drive_change(&mut self, kind: VolumeKind, now: Timestamp) {
        if kind != VolumeKind::Removable {
            self.changed_at = Some(now);
        }
    }
}

/// The milliseconds from `since` until `now`. If `since` is unset or in the future, it is set to `now`. So a clock that was
/// once far ahead delays nothing for years.
pub(super) fn elapsed(since: &mut Option<Timestamp>, now: Timestamp) -> u64 {
    now.0 - since.insert(since.map_or(now, |since| since.min(now))).0
}
