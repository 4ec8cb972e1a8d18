//! TODO

use crate::access::computer::Computer;
use crate::access::records::devices::KnownDevice;
use crate::access::records::devices::remember_key;
use crate::access::records::key_past::KEPT_PATTERNS_MAX;
use crate::access::records::machine_access::{FORMER_IDS_MAX, MachineAccess};
use crate::access::records::usage::{Account, Usage};
use crate::machines::reported::words::TpmState;
use crate::order::Order as _;
use crate::state::growth::AddedRow as _;

impl MachineAccess {
    /// Adds what is known of `other`, which is the same machine under another id.
    pub(crate) fn absorb(&mut self, other: Self) {
        self.absorbing.take_if(|from| *from == other.machine);
        // A request to purge ends, because it did not cover the keys of `other`.
        (self.life.loss, self.life.purge_request) = (self.life.loss.take().or(other.life.loss), None);
        self.note_name(other.machine.as_str());
        self.former_ids.extend(other.former_ids.into_iter().chain([other.machine]));
        self.former_ids.retain(|former| *former != self.machine);
        self.former_ids.drain(..self.former_ids.len().saturating_sub(FORMER_IDS_MAX));
        self.imports.extend(other.imports);
        self.imports.order_by_key(|statement| statement.at);
        self.bound_statements();
        other.confirmed.into_iter().for_each(|key| remember_key(&mut self.confirmed, key));
        self.shared.extend(other.shared);
        self.assignments.extend(other.assignments);
        let new_devices = other.devices.into_iter().filter(|device| self.device(device.id).is_none());
        self.devices.extend(new_devices.collect::<Vec<_>>());
        self.withhold(&other.withheld);
        other.closed_keys.into_iter().for_each(|closed| self.add_closed_key(closed));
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
        self.new_volume_at = self.new_volume_at.max(other.new_volume_at);
        // If both have a report, either may be the stored one now. The next report of the device settles that.
        (self.reporter, self.system_volume) = match (self.reporter, other.reporter) {
            (None, reporter) => (reporter, other.system_volume),
            (reporter, None) => (reporter, self.system_volume.take()),
            _ => (None, None),
        };
    }
}

impl Computer {
    /// As [`MachineAccess::absorb`].
    pub(crate) fn absorb(&mut self, mut other: Self) {
        self.note_installations_after(&other);
        other.note_installations_after(self);
        self.released.absorb(other.released);
        self.usage.absorb(other.usage);
        self.usage
            .renames
            .uses
            .retain(|id, _| *id == self.released.machine || self.released.former_ids.contains(id));
    }

    /// Before a merge: a device was the first of its own record, but may be a reinstallation of the `other`'s.
    fn note_installations_after(&mut self, other: &Self) {
        let Self { released, usage, .. } = self;
        let agents =
            || other.devices.iter().filter(|own| !own.is_fleet() && other.is_authoritative(Some(own.id)));
        for own in usage.installations.iter_mut().filter(|own| own.began_at.is_none()) {
            let Some(known) = own.device.and_then(|id| released.device(id)) else { continue };
            let is_same = |old: &KnownDevice| {
                old.id == known.id || old.proved.iter().any(|key| known.proved.contains(key))
            };
            if !known.is_fleet()
                && agents().any(|old| old.first_seen < known.first_seen)
                && !agents().any(is_same)
            {
                own.began_at = Some(known.first_seen);
            }
        }
    }
}

impl Usage {
    /// Adds what is known of `other`, which is the same machine under another id.
    pub(crate) fn absorb(&mut self, other: Self) {
        self.listed_serial = self.listed_serial.take().or(other.listed_serial);
        self.retired_by_import_at = self.retired_by_import_at.or(other.retired_by_import_at);
        self.unit_import = self.unit_import.or(other.unit_import);
        self.observed_since = self.observed_since.max(other.observed_since);
        self.source_imports.extend(other.source_imports);
        self.repetitions.extend(other.repetitions);
        self.listings.extend(other.listings);
        self.renames.absorb(other.renames);
        other.lost_users.into_iter().for_each(|theirs| self.note_lost_user(theirs));
        for (user, theirs) in other.waiting_ends {
            let own = self.waiting_ends.entry(user).or_insert(theirs);
            *own = own.with(theirs);
        }
        if let Some((time, patterns)) = other.imported_needs {
            let own = self.imported_needs.get_or_insert((time, Vec::new()));
            own.0 = own.0.with(time);
            own.1.extend(Vec::from_iter(patterns.into_iter().filter(|pattern| !own.1.contains(pattern))));
            own.1.truncate(KEPT_PATTERNS_MAX);
        }
        for theirs in other.former_users {
            match self.former_users.iter_mut().find(|own| own.pattern == theirs.pattern) {
                Some(own) if own.end.0 < theirs.end.0 => *own = theirs,
                Some(_) => {}
                None => self.former_users.push(theirs),
            }
        }
        for theirs in other.installations {
            match self.installations.iter_mut().find(|own| own.device == theirs.device) {
                Some(own) => {
                    own.heard_at = own.heard_at.max(theirs.heard_at);
                    own.learnt.extend(theirs.learnt);
                    let is_new =
                        |new: &Account| !own.accounts.iter().any(|known| known.is_called(&new.names));
                    let new = Vec::from_iter(theirs.accounts.into_iter().filter(is_new));
                    own.accounts.extend(new);
                }
                None => self.installations.push(theirs),
            }
        }
        for theirs in other.locked {
            if self.locked(theirs.key_id).is_none() {
                self.locked.push(theirs);
            }
        }
        for theirs in other.orders {
            if self.order_for(&theirs.user).is_none() {
                self.orders.push(theirs);
            }
        }
    }
}
