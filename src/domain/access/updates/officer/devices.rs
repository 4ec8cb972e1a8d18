//! Records that an officer has rejected or revoked a device.

use strongroom_values::ids::{DeviceId, KeyId, Timestamp};

use crate::access::computer::Computer;
use crate::access::records::assignments::EndCause;
use crate::access::records::devices::TrustLevel;
use crate::access::records::machine_access::MachineAccess;

impl Computer {
    /// Like [`MachineAccess::reject`]. If only rejected devices are left, also forgets which drives they reported as
    /// locked.
    pub(crate) fn reject(&mut self, id: DeviceId, keys: Vec<KeyId>, now: Timestamp) {
        self.row.reject(id, keys, now);
        if self.devices.iter().all(|device| self.is_rejected(Some(device.id)))
            && self.usage.of(None).is_none()
        {
            self.usage.locked.clear();
        }
    }

    /// Records that an officer has revoked a device.
    pub(crate) fn note_revoked(&mut self, id: DeviceId) {
        self.usage
            .installations
            .iter_mut()
            .filter(|installation| installation.device == Some(id))
            .for_each(|installation| installation.is_revoked = true);
    }
}

impl MachineAccess {
    /// Rejects a device, ends its assignments, and withholds the `keys` that it has escrowed.
    pub(crate) fn reject(&mut self, id: DeviceId, keys: Vec<KeyId>, now: Timestamp) {
        self.devices
            .iter_mut()
            .filter(|device| device.id == id)
            .for_each(|device| device.standing = TrustLevel::Rejected);
        self.withhold(&keys);
        self.assignments.end(now, EndCause::DeviceGone, |old| old.source.device() == Some(id));
    }
}
