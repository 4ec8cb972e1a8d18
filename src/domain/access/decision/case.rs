//! What a rule can look at, and the questions that several rules share.

use strongroom_values::ids::{DeviceId, Timestamp};

use super::imports;
use crate::access::computer::facts::{ComputerFacts, KeyFacts, PersonFacts};
use crate::access::records::assignments::{AssignedBy, Assignment};
use crate::access::records::drives::is_data_drive;
use crate::access::records::usage::Installation;

/// One assignment of a person, and the key that they ask for.
#[derive(Clone, Copy)]
pub(super) struct Case<'a> {
    pub assignment: &'a Assignment,
    pub computer: &'a ComputerFacts,
    pub person: &'a PersonFacts,
    pub key: &'a KeyFacts<'a>,
    pub tenure: Tenure,
}

/// Since when a person has had the computer. The two times differ if an import has dated the person's keys.
#[derive(Clone, Copy)]
pub(super) struct Tenure {
    /// When they got the computer, for example the date of their first key in an export.
    pub held_since: Timestamp,
    /// When the cluster learnt of it, for example the time of that import.
    pub assigned_at: Timestamp,
}

impl<'a> Case<'a> {
    pub fn new(
        assignment: &'a Assignment,
        computer: &'a ComputerFacts,
        person: &'a PersonFacts,
        key: &'a KeyFacts<'a>,
    ) -> Self {
        let tenure = Tenure { held_since: assignment.held_since(), assigned_at: assignment.rights_from };
        let case = Self { assignment, computer, person, key, tenure };
        if case.is_imported() && assignment.end.is_none() {
            Self { tenure: imports::tenure(&case), ..case }
        } else {
            case
        }
    }

    /// Whether an import made the assignment.
    pub fn is_imported(&self) -> bool {
        self.assignment.source.is_import()
    }

    /// The device on which the person signed in. `None` for an assignment by an import, by an officer, or by an agent whose certificate
    /// was issued by hand.
    pub fn device(&self) -> Option<DeviceId> {
        self.assignment.source.device()
    }

    /// The installations that have sent the key's secret, except rejected ones. A key that was only imported has none.
    pub fn senders(&self) -> impl Iterator<Item = &'a Installation> + use<'a> {
        self.computer.senders(self.key.record.id)
    }

    pub fn is_sent_by_a_device(&self) -> bool {
        self.senders().next().is_some()
    }

    /// Whether the device on which the person signed in has sent the key's secret. That proves that it has the drive.
    pub fn is_sent_by_their_device(&self) -> bool {
        self.computer.has_proved(self.device(), self.key.record.id)
    }

    /// Whether the rules about installations apply. They do not if the person's own device has sent the key, or a device that an
    /// officer's assignment covers.
    pub fn is_origin_in_question(&self) -> bool {
        !self.is_sent_by_their_device() && !self.is_covered_by_officer()
    }

    /// An officer's assignment covers every device that had checked in by then, verified or not, and the Macs that use a fleet key.
    fn is_covered_by_officer(&self) -> bool {
        if !self.assignment.source.is_officer() {
            return false;
        }
        let covered = self
            .computer
            .usage
            .officer_assignment_of(&self.assignment.user)
            .map_or(&[][..], |order| &order.devices);
        let mut devices = self.senders().filter_map(|sender| sender.device);
        devices.any(|device| covered.contains(&device) || self.computer.is_fleet(device))
    }

    /// Whether the key is withheld from this assignment, because nothing shows yet that it is this computer's.
    pub fn is_withheld(&self) -> bool {
        self.is_origin_in_question() && self.computer.withheld.contains(&self.key.record.id)
    }

    /// For an assignment without a device: whether devices have sent the key, and the assignment is for none of them.
    pub fn is_of_uncovered_installation(&self) -> bool {
        self.is_origin_in_question()
            && self.device().is_none()
            && self.is_sent_by_a_device()
            && self
                .senders()
                .all(|sender| self.is_installed_later(sender) || self.may_be_other_computer(sender))
    }

    /// Whether `sender` is a reinstallation that came after the assignment. The first agent of an imported computer is none if it sends
    /// the imported key. The older key of a data drive does not count, because that drive outlasts a reinstallation.
    pub fn is_installed_later(&self, sender: &Installation) -> bool {
        let key = self.key.record;
        sender.began_at.is_some_and(|installed_at| {
            self.named_at() < installed_at && !(is_data_drive(&key.volume) && key.escrowed_at < installed_at)
        })
    }

    /// Whether two computers checked in under this name when the assignment was made, and it may be for the one that is not `sender`.
    fn may_be_other_computer(&self, sender: &Installation) -> bool {
        let computer = self.computer;
        let was_there =
            |installation: &Installation| computer.first_check_in_at(installation.device) < self.named_at();
        if self.assignment.source.is_officer() {
            // The officer's assignment lists its devices, and would have listed this one.
            return computer.usage.officer_assignment_of(&self.assignment.user).is_some()
                && was_there(sender);
        }
        let is_authoritative = |installation: &&Installation| computer.is_authoritative(installation.device);
        computer.second_computers().filter(is_authoritative).filter(|second| was_there(second)).any(
            |second| {
                let mut earlier = computer.usage.installations.iter().filter(is_authoritative);
                earlier.any(|earlier| computer.is_second_computer(second, earlier))
            },
        )
    }

    /// When the person was named for the computer. An officer can renew that time, but a repeated import cannot.
    fn named_at(&self) -> Timestamp {
        match self.assignment.source {
            AssignedBy::Import { .. } => self.computer.first_assigned_at(&self.assignment.user),
            AssignedBy::Officer(_) => self.assignment.last,
            AssignedBy::Device(_) => self.assignment.rights_from,
        }
    }
}
