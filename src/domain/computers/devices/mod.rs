//! The devices that have used a computer's name, and how far each is trusted.
//!
//! A *device* is an enrolled agent, or a fleet key: the token with which Macs check in. It *proves* a key by sending
//! the key's secret. A `device` of `None` is a fully trusted caller, such as one with a certificate that was issued by
//! hand.
//!
//! | file | contents |
//! |---|---|
//! | `trust`, `installations` | how far a device is trusted, and how several with one name are related |
//! | `enrolled` | the public keys of enrolled devices |
//! | `callers` | adds a device that calls, and raises or lowers its trust |
//! | `proofs`, `drives`, `system_volume` | what follows from the keys that it sends, and from the drives in its report |
//! | `sender`, `agent_record` | who has sent the computer's report, and what its agent says of its own work |

pub mod agent_record;
pub(crate) mod callers;
pub(crate) mod drives;
pub mod enrolled;
pub mod installations;
mod proofs;
mod sender;
pub mod system_volume;
mod trust;

use serde::{Deserialize, Serialize};
use strongroom_values::ids::{DeviceId, EnrolmentKeyId, Identity, KeyId, Role, Timestamp};
use strongroom_values::named;

use crate::keys::KEYS_PER_MACHINE_MAX;

/// Most devices of a computer. A device that is dropped from the list can prove its keys again.
pub const DEVICES_MAX: usize = 16;
/// Most keys that are remembered for one device; the oldest is forgotten first.
pub const PROVED_KEYS_MAX: usize = 256;
/// Most keys that are withheld on one computer. The oldest is forgotten first, long after it was archived.
pub const WITHHELD_MAX: usize = 4 * KEYS_PER_MACHINE_MAX;

/// A device that has contacted the cluster under a computer's name.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KnownDevice {
    /// Its id.
    pub id: DeviceId,
    /// The identity with which the device authenticates.
    pub identity: Identity,
    /// How far it is trusted.
    pub standing: TrustLevel,
    /// When the device first contacted the cluster under this name.
    pub first_seen: Timestamp,
    /// The keys whose secrets the device has sent.
    pub proved: Vec<KeyId>,
}

/// The sender of the stored report. The default is an importer, or an agent whose certificate was issued by hand.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sender {
    /// The device whose enrolment was looked up. Clearing it makes the next edit look again.
    pub device: Option<DeviceId>,
    /// The enrolment key with which it has enrolled.
    pub enrolment_key: Option<EnrolmentKeyId>,
    /// An officer has revoked this very device.
    pub is_revoked: bool,
}

/// How far a device is trusted. `machine show` calls this its standing.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum TrustLevel {
    /// Unverified: the device has only claimed the name. It cannot change what other sources have said.
    Unproved,
    /// The sole device: nobody else has escrowed a current key of the computer.
    Alone,
    /// Verified: the device has sent the secret of a current key that somebody else escrowed, or has enrolled with a
    /// computer certificate.
    Proved,
    /// An officer has accepted the device, or issued its enrolment key for this one computer. It is trusted like a
    /// device whose certificate was issued by hand.
    Accepted,
    /// An officer has rejected the device. Its keys are still escrowed, but it cannot assign users.
    Rejected,
}

named!(TrustLevel:
    Unproved = "unproved",
    Alone = "alone",
    Proved = "proved",
    Accepted = "accepted",
    Rejected = "rejected",
);

impl KnownDevice {
    /// Whether the device is a fleet key (the shared token with which Macs check in), and is not rejected.
    pub fn is_fleet(&self) -> bool {
        self.identity.role == Role::Importer && self.standing != TrustLevel::Rejected
    }
}

impl TrustLevel {
    pub(crate) fn can_be_promoted(self) -> bool {
        matches!(self, Self::Unproved | Self::Alone)
    }
}

/// Adds `key` unless it is listed, and drops the oldest key beyond [`PROVED_KEYS_MAX`].
pub(crate) fn remember_key(keys: &mut Vec<KeyId>, key: KeyId) {
    if !keys.contains(&key) {
        keys.push(key);
    }
    if keys.len() > PROVED_KEYS_MAX {
        keys.remove(0);
    }
}
