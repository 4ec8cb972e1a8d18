//! Detects a new system volume from its keys, and closes the keys of the earlier disk.
//!
//! Users who come later do not get a *closed* key. A device with its own key pair is one installation, so a
//! reinstallation shows up as a new device. For any other caller, and for imports, only the keys can show a new disk,
//! because Windows calls every system volume `C:`. The volume is new if it has none of its former keys, and no rotation
//! explains that.
//!
//! A certificate that was issued by hand can outlast a reinstallation, so both installations look like one device.
//! Unless a report shows that the volume is new, the former user stays assigned, and an officer must remove them.

use std::collections::BTreeSet;
use std::ops::Range;

use strongroom_values::ids::{DeviceId, KeyId, Role, Timestamp, UserName};
use strongroom_values::key_state::KeyState;

use crate::access::records::assignments::{AssignedBy, Assignment, EndCause};
use crate::access::records::drives::{SystemVolume, is_in_use, system_volume_of};
use crate::access::records::lookup::made_at;
use crate::access::records::machine_access::MachineAccess;
use crate::access::updates::key_marks::ARCHIVED_KEYS_READ_MAX;
use crate::keys::rotation::{MachineKeyState, archived_keys_of, keys_of};
use crate::keys::{KeyRecord, lookup};
use crate::machines::MachineRecord;
use crate::machines::reported::{MachineReport, VolumeReport};
use crate::policy::{self, Domains};
use crate::state::{Rows, StateError};

/// The keys of a volume, and those of `keys` that they have replaced through rotations.
fn with_predecessors<'k>(
    of_volume: &[&'k MachineKeyState],
    keys: &'k [MachineKeyState],
) -> Vec<&'k MachineKeyState> {
    let (mut found, mut next) = (of_volume.to_vec(), 0);
    while let Some(new) = found.get(next).map(|new| new.key.id) {
        let is_before = |old: &&MachineKeyState| {
            old.history.replaced_by == Some(new) && found.iter().all(|other| other.key.id != old.key.id)
        };
        let before: Vec<_> = keys.iter().filter(is_before).collect();
        found.extend(before);
        next += 1;
    }
    found
}

/// The [keys of](keys_of) `machine`, plus the `reported` keys that are archived. For the first report, other archived
/// keys are added too, because one of them may be the only sign of an earlier disk.
fn keys_with_reported<'a>(
    rows: &dyn Rows,
    machine: &MachineRecord,
    reported: impl Iterator<Item = &'a KeyId>,
    is_first: bool,
) -> Result<Vec<MachineKeyState>, StateError> {
    let mut keys = keys_of(rows, machine)?;
    if is_first {
        let older = archived_keys_of(rows, &machine.id, ARCHIVED_KEYS_READ_MAX)?;
        keys.extend(older.into_iter().filter(|stored| is_in_use(&stored.key)));
    }
    let mut ids: BTreeSet<KeyId> = keys.iter().map(|stored| stored.key.id).collect();
    for id in reported.filter(|id| ids.insert(**id)) {
        let key = lookup::key(rows, *id)?
            .filter(|key| key.machine == machine.id && !key.state.is_disputed_or_withdrawn());
        keys.extend(key.map(|key| MachineKeyState::of(rows, key)).transpose()?);
    }
    Ok(keys)
}

/// The users in the report of a device.
struct ReportedUsers<'a> {
    device: Option<DeviceId>,
    users: &'a [UserName],
    domains: Domains,
}

impl<'a> ReportedUsers<'a> {
    fn of(rows: &dyn Rows, device: Option<DeviceId>, report: &'a MachineReport) -> Result<Self, StateError> {
        Ok(Self { device, users: &report.users, domains: policy::in_force(rows)?.domains.clone() })
    }

    fn has(&self, assignment: &Assignment) -> bool {
        self.domains.have(self.users, &assignment.user)
    }

    /// Whether the report names users, and none of them had the computer before the time `began`.
    fn are_new_since(&self, access: &MachineAccess, began: Timestamp) -> bool {
        !self.users.is_empty() && !access.current().any(|old| self.has(old) && old.rights_from < began)
    }
}

impl MachineAccess {
    /// Makes the next report compare the system volume with the escrowed keys, even if it repeats the last report.
    pub(crate) fn request_volume_check(&mut self) {
        if let Some(system) = &mut self.system_volume {
            system.is_checked = false;
        }
        if let Some((_, noted_at)) = &mut self.reporter {
            *noted_at = Timestamp(0);
        }
    }

    /// Compares the system volume in `report` with the escrowed keys. If the volume is new, closes the old keys and
    /// ends the old assignments. `at` is the time of the report, and its sender `device` must be authoritative.
    pub(crate) fn check_volume(
        &mut self,
        rows: &dyn Rows,
        (machine, device): (&MachineRecord, Option<DeviceId>),
        (report, at): (&MachineReport, Timestamp),
        now: Timestamp,
    ) -> Result<(), StateError> {
        let is_listed = |key: KeyId| report.volumes.iter().any(|volume| volume.lists(key));
        // Listing a key is not enough to reopen it, because anybody may know its ID.
        let listed = self.closed_keys.iter().map(|closed| closed.key_id).filter(|key| is_listed(*key));
        let held: Vec<KeyId> = listed.filter(|key| self.may_confirm_or_retire(device, *key)).collect();
        held.into_iter().for_each(|key| self.reopen(key));
        if self.is_trusted(device) {
            self.withheld.retain(|key| !is_listed(*key));
        }
        let Some(system) = system_volume_of(report) else { return Ok(()) };
        // If an earlier report left open whether the volume was new, the first report with users decides.
        let doubted = self.system_volume.as_mut().filter(|_| !report.users.is_empty());
        if let Some(began) = doubted.and_then(|previous| previous.doubted_since.take()) {
            let users = ReportedUsers::of(rows, device, report)?;
            if users.are_new_since(self, began) {
                self.end_old_disk(&users, Timestamp(0)..began, now);
            }
        }
        if let Some(previous) = self.system_volume.as_ref().filter(|previous| previous.is_checked)
            && system.recovery_keys.as_ref().is_none_or(|keys| *keys == previous.keys)
            && previous.volume.is_same(&system.volume)
        {
            return Ok(());
        }
        let before = self.system_volume.take();
        let reported = before.iter().map(|before| &before.keys).chain(&system.recovery_keys).flatten();
        let keys = keys_with_reported(rows, machine, reported, before.is_none())?;
        let was_on_system = |key: KeyId| before.as_ref().is_some_and(|before| before.keys.contains(&key));
        let is_on_system = |key: &KeyRecord| {
            // No device lists a key under an ID that the cluster derived.
            let cannot_be_listed = system.recovery_keys.is_none() || key.id.is_derived();
            system.lists(key.id) || (cannot_be_listed && key.volume.is_same(&system.volume))
        };
        let system_keys: Vec<_> = keys
            .iter()
            .filter(|stored| stored.key.kind.opens_volume() && is_on_system(&stored.key))
            .collect();
        let lineage = with_predecessors(&system_keys, &keys);
        let mut began = now;
        for stored in &lineage {
            began = began.min(made_at(rows, &stored.key)?);
        }
        // Whether the report lists all keys, and `began` is therefore the real start of this volume.
        let is_dated = report.volumes.iter().all(|volume| volume.recovery_keys.is_some())
            && (!system_keys.is_empty() || system.recovery_keys.as_ref().is_some_and(Vec::is_empty));
        let mut departed = Vec::new();
        // A key from the previous report counts even if it is closed, because an import may have closed it.
        let was_open =
            |key: &KeyRecord| is_in_use(key) && (was_on_system(key.id) || self.closed_at(key.id).is_none());
        let is_gone = |key: &KeyRecord| was_open(key) && !is_on_system(key) && !is_listed(key.id);
        for stored in keys.iter().filter(|stored| is_gone(&stored.key)) {
            let (key, made) = (&stored.key, made_at(rows, &stored.key)?);
            let is_elsewhere =
                |other: &VolumeReport| other.volume != system.volume && other.volume.is_same(&key.volume);
            let is_system_key = was_on_system(key.id)
                || key.volume.is_same(&system.volume)
                || before.as_ref().is_some_and(|before| before.volume.is_same(&key.volume))
                // A directory such as Active Directory does not say which volume a key is for.
                || (key.volume.is_of_directory() && !key.id.is_derived() && is_dated && made < began);
            // A key that is newer than the report may be missing only because the device escrowed it afterwards.
            let is_older = was_on_system(key.id)
                || made < at
                || key.escrowed_by.role == Role::Importer
                || system_keys.iter().any(|newer| newer.key.position > key.position);
            let may_close = self.is_trusted(device) || !self.withheld.contains(&key.id);
            if is_system_key && is_older && may_close && !report.volumes.iter().any(is_elsewhere) {
                departed.push((stored, made));
            }
        }
        let mut doubted_since = before.as_ref().and_then(|before| before.doubted_since);
        if let Some(oldest) = departed.iter().map(|(_, made)| *made).min() {
            let users = ReportedUsers::of(rows, device, report)?;
            let has_same_lineage = lineage
                .iter()
                .any(|stored| was_on_system(stored.key.id) || stored.key.state == KeyState::Pending);
            // A script may rotate a revealed key without confirming the new one.
            let was_rotation_due = |old: &MachineKeyState| {
                old.owes_since(machine).is_some()
                    && (device.is_none() || self.has_proved(device, old.key.id))
                    && system_keys.iter().any(|new| new.key.volume.is_same(&old.key.volume))
            };
            let is_same_volume = has_same_lineage
                || (departed.iter().any(|(old, _)| was_rotation_due(old))
                    && !users.are_new_since(self, began));
            for (old, made) in &departed {
                // A key of another disk goes only to those who had the computer when that key was created.
                let is_of_this_disk = is_same_volume && was_on_system(old.key.id);
                self.close(old.key.id, if is_of_this_disk { now } else { Timestamp(made.0 + 1) });
            }
            if !is_same_volume {
                if before.is_some() {
                    self.close_missing_volumes(rows, &keys, report, began)?;
                }
                // At a first report, only the users who were last seen between the oldest key and the new one belong to
                // the old disk.
                self.end_old_disk(&users, if before.is_some() { Timestamp(0) } else { oldest }..began, now);
            } else if !has_same_lineage && report.users.is_empty() {
                doubted_since.get_or_insert(began);
            }
        }
        let stored_ids = || system_keys.iter().map(|stored| stored.key.id).collect();
        let (volume, keys) = (system.volume.clone(), system.recovery_keys.clone().unwrap_or_else(stored_ids));
        self.system_volume = Some(SystemVolume { volume, keys, is_checked: true, doubted_since });
        Ok(())
    }

    /// After a new system volume, closes the keys that were created before `began` and whose volumes are missing from
    /// the `report`.
    fn close_missing_volumes(
        &mut self,
        rows: &dyn Rows,
        keys: &[MachineKeyState],
        report: &MachineReport,
        began: Timestamp,
    ) -> Result<(), StateError> {
        for key in keys.iter().map(|stored| &stored.key).filter(|key| is_in_use(key)) {
            let is_there = |volume: &VolumeReport| volume.lists(key.id) || volume.volume.is_same(&key.volume);
            if !report.volumes.iter().any(is_there) && made_at(rows, key)? < began {
                self.close(key.id, began);
            }
        }
        Ok(())
    }

    /// Ends the assignments of the users who were last seen while the `old` disk was in use.
    fn end_old_disk(&mut self, reported: &ReportedUsers<'_>, old: Range<Timestamp>, now: Timestamp) {
        let is_of_old_disk = |assignment: &&Assignment| {
            let is_reported =
                assignment.source == AssignedBy::Device(reported.device) && reported.has(assignment);
            old.contains(&assignment.last)
                && !is_reported
                && self.may_end_assignment(reported.device, assignment)
        };
        let ended: Vec<Assignment> = self.current().filter(is_of_old_disk).cloned().collect();
        self.end(now, EndCause::NewVolume, |assignment| ended.contains(assignment));
        self.new_volume_at = self.new_volume_at.max(old.end);
    }
}
