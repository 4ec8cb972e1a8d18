//! Detects from its keys that a system volume has been replaced, for a caller whom the cluster cannot tell from its earlier
//! installations. A certificate that was issued by hand may outlast a reinstallation, and Windows calls every system volume `C:`.

use serde::{Deserialize, Serialize};
use strongroom_values::ids::{KeyId, Role, Timestamp, VolumeId};
use strongroom_values::words::VolumeKind;

use crate::computers::access::Access;
use crate::computers::reported::{MachineReport, VolumeReport};
use crate::computers::{key_of, keys_of};
use crate::keys::{KeyRecord, is_in_use};
use crate::state::{Rows, StateError};

impl Access {
    /// Makes the next report compare the system volume with the escrowed keys, even if it repeats the last report.
    pub(crate) fn request_volume_check(&mut self) {
        if let Some(system) = &mut self.system_volume {
            system.is_checked = false;
        }
        if let Some((_, noted_at)) = &mut self.reporter {
            *noted_at = Timestamp(0);
        }
    }

    /// Closes the keys that the system volume in `report` no longer has. `at` is the time of the report.
    pub(crate) fn check_volume(
        &mut self,
        rows: &dyn Rows,
        (report, at): (&MachineReport, Timestamp),
        now: Timestamp,
    ) -> Result<(), StateError> {
        let is_listed = |key| report.volumes.iter().any(|volume| volume.lists(key));
        self.closed_keys.retain(|key| !is_listed(*key));
        self.withheld.retain(|key| !is_listed(*key));
        let Some(system) = system_volume_of(report) else { return Ok(()) };
        if let Some(previous) = self.system_volume.as_ref().filter(|previous| previous.is_checked)
            && system.recovery_keys.as_ref().is_none_or(|keys| *keys == previous.keys)
            && previous.volume.is_same(&system.volume)
        {
            return Ok(());
        }

        let (before, keys) = (self.system_volume.take(), keys_of(rows, &self.machine)?);
        let is_on_system = |key: &KeyRecord| {
            // No device lists a key under an ID that the cluster derived.
            let cannot_be_listed = system.recovery_keys.is_none() || key.id.is_derived();
            system.lists(key.id) || (cannot_be_listed && key.volume.is_same(&system.volume))
        };
        let (present, missing): (Vec<&KeyRecord>, Vec<_>) = keys
            .iter()
            .map(|stored| &stored.key)
            .filter(|key| key.kind.opens_volume())
            .partition(|key| is_on_system(key));
        let lists_all = report.volumes.iter().all(|volume| volume.recovery_keys.is_some());
        for key in missing.into_iter().filter(|key| is_in_use(key) && !is_listed(key.id)) {
            let was_on_system = before.as_ref().is_some_and(|before| before.keys.contains(&key.id));
            // A directory such as Active Directory does not say which volume a key is for.
            let is_system_key = was_on_system
                || key.volume.is_same(&system.volume)
                || (key.volume.is_of_directory() && !key.id.is_derived() && lists_all);
            // A key that is newer than the report may be missing only because the device escrowed it afterwards.
            let is_older = was_on_system
                || key_of(rows, key.id)?.age() < at
                || (key.escrowed_by.role == Role::Importer && !present.is_empty())
                || present.iter().any(|newer| newer.position > key.position);
            let is_elsewhere = report
                .volumes
                .iter()
                .any(|other| other.volume != system.volume && other.volume.is_same(&key.volume));
            if is_system_key && is_older && !is_elsewhere {
                self.close(key.id, now);
            }
        }
        let keys = system.recovery_keys.clone().unwrap_or_else(|| present.iter().map(|key| key.id).collect());
        self.system_volume = Some(SystemVolume { volume: system.volume.clone(), keys, is_checked: true });
        Ok(())
    }
}

/// The system volume in a report.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SystemVolume {
    /// Its name.
    pub volume: VolumeId,
    /// Its recovery keys.
    pub keys: Vec<KeyId>,
    /// No key of the computer has been escrowed since `keys` were compared with the escrowed keys.
    pub is_checked: bool,
}

/// The system volume in a report; the first one if there are several.
pub fn system_volume_of(report: &MachineReport) -> Option<&VolumeReport> {
    report.volumes.iter().find(|volume| volume.kind == VolumeKind::Os)
}
