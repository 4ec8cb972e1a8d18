//! TODO

use crate::access::computer::Computer;
use crate::access::records::usage::Order;
use crate::values::ids::{MachineId, UserName};

impl Computer {
    /// The new name of a renamed computer, if `typed` is its old one and an unproved device calls under that. The officer may
    /// mean either.
    pub(crate) fn rival_name(&self, typed: &MachineId) -> Option<&str> {
        let mut seconds = self.second_computers().filter(|second| !self.is_authoritative(second.device));
        let second =
            seconds.find(|second| typed.has_host_of(&self.machine) && self.is_known_as(second, typed))?;
        let mut all = self.usage.installations.iter();
        all.rfind(|earlier| self.is_second_computer(second, earlier)).map(|earlier| earlier.name.as_str())
    }

    /// Notes for which devices an officer assigns `user`: all that have called. Of two computers that call under one name,
    /// it is the one with the `typed` name or serial number. Returns whether that is news.
    pub(crate) fn note_order(&mut self, user: &UserName, typed: &MachineId) -> bool {
        let all = || self.usage.installations.iter().filter(|own| !self.is_rejected(own.device));
        let meant = Vec::from_iter(all().filter(|own| self.is_known_as(own, typed)));
        let is_ambiguous = self.second_computers().next().is_some() && !meant.is_empty();
        let meant = if is_ambiguous { meant } else { all().collect() };
        let devices = Vec::from_iter(meant.into_iter().filter_map(|own| own.device));
        let order = Some(Order { user: user.clone(), devices }).filter(|order| !order.devices.is_empty());
        if order.as_ref() == self.usage.order_for(user) {
            return false;
        }
        self.usage.orders.retain(|old| old.user != *user);
        self.usage.orders.extend(order);
        true
    }
}
