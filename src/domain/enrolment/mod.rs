//! Enrolment: a device gets its certificate from any node, in exchange for an enrolment key or a computer certificate.
//! The enrolled devices are stored with their [computer](crate::computers::devices::enrolled).
//!
//! | file | contents |
//! |---|---|
//! | `commands` | creates and revokes enrolment keys, and enrols and revokes devices |
//! | `certificates` | enrols a device that has a computer certificate |

pub mod certificates;
pub(crate) mod commands;
mod events;

use serde::{Deserialize, Serialize};
use strongroom_rows::StateError;
use strongroom_values::certificates::{ComputerCertificate, PublicKeyHash};
use strongroom_values::ids::{EnrolmentKeyId, MachineId, Timestamp};

pub use self::events::EnrolmentEvent;
use crate::computers::devices::Sender;
use crate::computers::devices::enrolled::EnrolmentScope;
use crate::state::rows::{ONLY_ROW, row};
use crate::state::{Rows, RowsExt as _, State, StateExt as _};

/// Most devices that one enrolment key enrols.
pub const DEVICES_PER_KEY_MAX: u32 = 1_000_000;
/// Longest life of an enrolment key, in days.
pub const KEY_DAYS_MAX: u32 = 365;

/// The enrolment keys that were revoked together with their devices, each with the time: one row. A key may have enrolled
/// the whole fleet, so its revocation writes no row of a computer.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RevokedKeys(pub Vec<(EnrolmentKeyId, Timestamp)>);

impl RevokedKeys {
    /// Reads the row.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails; the same holds below.
    pub fn read(rows: &dyn Rows) -> Result<Self, StateError> {
        Ok(rows.row(ONLY_ROW)?.unwrap_or_default())
    }

    /// Records that `key` has revoked its devices at the time `at`, unless it did before.
    pub fn add(state: &mut dyn State, key: EnrolmentKeyId, at: Timestamp) -> Result<(), StateError> {
        let mut revoked = Self::read(state)?;
        if revoked.0.iter().all(|(known, _)| *known != key) {
            revoked.0.push((key, at));
            state.put(&revoked);
        }
        Ok(())
    }

    /// When `sender` was revoked together with its enrolment key.
    pub(crate) fn revoked_at(&self, sender: Sender) -> Option<Timestamp> {
        let key = sender.enrolment_key?;
        self.0.iter().find(|(known, _)| *known == key).map(|(_, at)| *at)
    }
}

/// The commands of enrolment. Repeating one changes nothing.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs, reason = "the fields are those of the records")]
pub enum EnrolmentAction {
    /// Store a new enrolment key, which expires after `days`.
    CreateKey { id: EnrolmentKeyId, scope: EnrolmentScope, devices: u32, days: u32 },
    /// Revoke an enrolment key, and with `with_devices` also every device that it enrolled.
    RevokeKey { id: EnrolmentKeyId, with_devices: bool },
    /// Register the key pair of a device. The proposing node has checked the enrolment key.
    Enrol { enrolment_key: EnrolmentKeyId, machine: MachineId, public_key: PublicKeyHash },
    /// Revoke the devices that have enrolled under this name.
    RevokeDevice { machine: MachineId },
    /// Register the key pair of a computer. The proposing node has verified the certificate.
    EnrolComputer { certificate: ComputerCertificate, public_key: PublicKeyHash },
}

row!(RevokedKeys, RevokedKeys, |_| ONLY_ROW.to_vec());
