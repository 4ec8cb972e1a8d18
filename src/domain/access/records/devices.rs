//! TODO

use serde::{Deserialize, Serialize};

use crate::keys::KEYS_PER_MACHINE_MAX;
use crate::values::ids::{DeviceId, Identity, KeyId, Role, Timestamp};
use crate::values::named::named;

/// Most devices of a machine. One that loses its place can prove its keys again.
pub const DEVICES_MAX: usize = 16;
/// Most keys that are remembered of one device; the oldest is forgotten first.
pub const PROVED_KEYS_MAX: usize = 256;
/// Most keys that are withheld on one machine. The oldest is forgotten first, long after it was archived.
pub const WITHHELD_MAX: usize = 4 * KEYS_PER_MACHINE_MAX;

/// A device that has called under the name of a machine.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KnownDevice {
    /// Its id.
    pub id: DeviceId,
    /// The identity with which it calls.
    pub identity: Identity,
    /// How far it is trusted.
    pub standing: TrustLevel,
    /// Its first call.
    pub first_seen: Timestamp,
    /// The keys whose secrets it has sent.
    pub proved: Vec<KeyId>,
}

/// How far a device is trusted. `machine show` calls this its standing.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum TrustLevel {
    /// It has only claimed the name. It cannot change what other sources have said.
    Unproved,
    /// It is the sole device: nobody else has stored a current key of the machine.
    Alone,
    /// It has sent the secret of a current key that somebody else stored, or has enrolled with a computer certificate.
    Proved,
    /// An officer named it, or has accepted it. It is trusted like a device with a certificate that was issued by hand.
    Accepted,
    /// An officer has rejected it. Its keys are still stored, and it names no users.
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
    /// Whether it is a fleet key that nobody has rejected.
    pub(crate) fn is_fleet(&self) -> bool {
        self.identity.role == Role::Importer && self.standing != TrustLevel::Rejected
    }
}

impl TrustLevel {
    pub(crate) fn can_be_promoted(self) -> bool {
        matches!(self, Self::Unproved | Self::Alone)
    }
}

pub(crate) fn remember_key(keys: &mut Vec<KeyId>, key: KeyId) {
    if !keys.contains(&key) {
        keys.push(key);
    }
    if keys.len() > PROVED_KEYS_MAX {
        keys.remove(0);
    }
}
