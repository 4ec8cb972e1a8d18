//! Merges two records of the same computer, for example after a rename.

use std::mem::take;

use strongroom_values::words::TpmState;

use crate::computers::Access;
use crate::computers::access::FORMER_IDS_MAX;
use crate::computers::devices::{KnownDevice, remember_key};
use crate::keys::past::KEPT_PATTERNS_MAX;

impl Access {
    /// Adds the contents of `other`, which is the same computer under another ID.
    pub(crate) fn absorb(&mut self, mut other: Self) {
        self.note_installations_after(&other);
        other.note_installations_after(self);
        self.absorb_imports(&mut other);
        self.absorb_installations(&mut other);
        self.absorbing.take_if(|from| *from == other.machine);
        // A pending purge request is cancelled, because it did not cover the keys of `other`.
        (self.life.loss, self.life.purge_request) = (self.life.loss.take().or(other.life.loss), None);
        self.note_name(other.machine.as_str());
        self.former_ids.extend(other.former_ids.into_iter().chain([other.machine]));
        self.former_ids.retain(|former| *former != self.machine);
        self.former_ids.drain(..self.former_ids.len().saturating_sub(FORMER_IDS_MAX));
        other.imports.0.into_iter().for_each(|import| self.imports.add(import));
        self.object_keys.extend(other.object_keys);
        other.objects.retain(|theirs| self.objects.iter().all(|own| own.id != theirs.id));
        self.objects.extend(other.objects);
        other.confirmed.into_iter().for_each(|key| remember_key(&mut self.confirmed, key));
        self.shared.extend(other.shared);
        self.assignments.extend(other.assignments.0);
        let new_devices = other.devices.into_iter().filter(|device| self.device(device.id).is_none());
        self.devices.extend(new_devices.collect::<Vec<_>>());
        self.withhold(&other.withheld);
        self.closed_keys.extend(other.closed_keys);
        self.claimed_names.extend(other.claimed_names);
        other.names.iter().for_each(|name| self.note_name(name));
        self.serial = self.serial.take().or(other.serial);
        other.former_units.iter().chain([&other.unit]).for_each(|unit| self.remember_unit(unit));
        if self.unit.is_empty() {
            self.unit = other.unit;
        }
        if self.tpm == TpmState::Unknown {
            self.tpm = other.tpm;
        }
        if other.sender.is_revoked || self.reporter.is_none() {
            self.sender = other.sender;
        }
        // If both have a report, either may be the stored one now. The device's next report settles that.
        (self.reporter, self.system_volume) = match (self.reporter, other.reporter) {
            (None, reporter) => (reporter, other.system_volume),
            (reporter, None) => (reporter, self.system_volume.take()),
            _ => (None, None),
        };
    }

    fn absorb_imports(&mut self, other: &mut Self) {
        self.listed_serial = self.listed_serial.take().or(other.listed_serial.take());
        self.unit_import = self.unit_import.or(other.unit_import);
        self.source_imports.extend(take(&mut other.source_imports));
        if let Some((time, patterns)) = other.imported_needs.take() {
            let needs = self.imported_needs.get_or_insert((time, Vec::new()));
            needs.0 = needs.0.with(time);
            needs.1.extend(Vec::from_iter(patterns.into_iter().filter(|pattern| !needs.1.contains(pattern))));
            needs.1.truncate(KEPT_PATTERNS_MAX);
        }
        for former in take(&mut other.former_users) {
            match self.former_users.iter_mut().find(|existing| existing.pattern == former.pattern) {
                Some(existing) if existing.end.0 < former.end.0 => *existing = former,
                Some(_) => {}
                None => self.former_users.push(former),
            }
        }
    }

    fn absorb_installations(&mut self, other: &mut Self) {
        for installation in take(&mut other.installations) {
            match self.installations.iter_mut().find(|existing| existing.device == installation.device) {
                Some(existing) => {
                    existing.heard_at = existing.heard_at.max(installation.heard_at);
                    existing.learnt.extend(installation.learnt);
                }
                None => self.installations.push(installation),
            }
        }
        for locked in take(&mut other.locked) {
            if self.locked(locked.key_id).is_none() {
                self.locked.push(locked);
            }
        }
    }

    /// Prepares a merge. A device that was the first installation in this record becomes a later one if `other` has an
    /// older agent, and no agent of `other` is the same device or shares a key with it.
    fn note_installations_after(&mut self, other: &Self) {
        let Self { devices, installations, .. } = self;
        let agents = || {
            other.devices.iter().filter(|agent| !agent.is_fleet() && other.is_authoritative(Some(agent.id)))
        };
        for installation in installations.iter_mut().filter(|installation| installation.began_at.is_none()) {
            let Some(device) = devices.iter().find(|device| Some(device.id) == installation.device) else {
                continue;
            };
            let is_same = |old: &KnownDevice| {
                old.id == device.id || old.proved.iter().any(|key| device.proved.contains(key))
            };
            if !device.is_fleet()
                && agents().any(|old| old.first_seen < device.first_seen)
                && !agents().any(is_same)
            {
                installation.began_at = Some(device.first_seen);
            }
        }
    }
}
