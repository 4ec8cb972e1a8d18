//! Records which devices are covered when an officer assigns a user. The user gets the keys of those devices even if
//! the devices are unverified.

use strongroom_values::ids::{MachineId, UserName};

use crate::access::computer::Computer;
use crate::access::records::usage::OfficerAssignment;

impl Computer {
    /// The new name of a renamed computer, if the officer has `typed` its old name and an unverified device now calls
    /// under that name. The officer could mean either computer.
    pub(crate) fn rival_name(&self, typed: &MachineId) -> Option<&str> {
        let mut newcomers =
            self.second_computers().filter(|newcomer| !self.is_authoritative(newcomer.device));
        let newcomer = newcomers
            .find(|newcomer| typed.has_host_of(&self.machine) && self.is_known_as(newcomer, typed))?;
        let mut installations = self.usage.installations.iter();
        installations
            .rfind(|earlier| self.is_second_computer(newcomer, earlier))
            .map(|earlier| earlier.name.as_str())
    }

    /// Records the devices for which an officer assigns `user`: all that have called and are not rejected. If two
    /// computers share the record, only the one with the `typed` name or serial number is covered. Returns whether
    /// anything changed.
    pub(crate) fn note_officer_assignment(&mut self, user: &UserName, typed: &MachineId) -> bool {
        let candidates =
            || self.usage.installations.iter().filter(|installation| !self.is_rejected(installation.device));
        let matching =
            Vec::from_iter(candidates().filter(|installation| self.is_known_as(installation, typed)));
        let is_ambiguous = self.second_computers().next().is_some() && !matching.is_empty();
        let covered = if is_ambiguous { matching } else { candidates().collect() };
        let devices = Vec::from_iter(covered.into_iter().filter_map(|installation| installation.device));
        let order =
            Some(OfficerAssignment { user: user.clone(), devices }).filter(|order| !order.devices.is_empty());
        if order.as_ref() == self.usage.officer_assignment_of(user) {
            return false;
        }
        self.usage.orders.retain(|old| old.user != *user);
        self.usage.orders.extend(order);
        true
    }
}
