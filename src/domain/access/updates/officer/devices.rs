//! TODO

use crate::access::computer::Computer;
use crate::access::records::assignments::EndCause;
use crate::access::records::devices::TrustLevel;
use crate::access::records::machine_access::MachineAccess;
use crate::values::ids::{DeviceId, KeyId, Timestamp};

impl Computer {
    /// As [`reject`](super::MachineAccess::reject). A drive is no longer locked if only that device has said so.
    pub(crate) fn reject(&mut self, id: DeviceId, keys: Vec<KeyId>, now: Timestamp) {
        self.released.reject(id, keys, now);
        if self.devices.iter().all(|own| self.is_rejected(Some(own.id))) && self.usage.of(None).is_none() {
            self.usage.locked.clear();
        }
    }

    /// Notes that an officer has revoked a device.
    pub(crate) fn note_revoked(&mut self, id: DeviceId) {
        self.usage
            .installations
            .iter_mut()
            .filter(|own| own.device == Some(id))
            .for_each(|own| own.is_revoked = true);
    }
}

impl MachineAccess {
    /// Rejects a device, ends its assignments, and withholds the `keys` that it has stored.
    pub(crate) fn reject(&mut self, id: DeviceId, keys: Vec<KeyId>, now: Timestamp) {
        self.devices
            .iter_mut()
            .filter(|own| own.id == id)
            .for_each(|own| own.standing = TrustLevel::Rejected);
        self.withhold(&keys);
        self.end(now, EndCause::DeviceGone, |own| own.source.device() == Some(id));
    }
}
