//! Devices that enrol with a computer certificate.

use strongroom_domain::computers::devices::enrolled::is_enrolled;
use strongroom_values::certificates::ComputerCertificate;

use super::*;

const PC: &str = "pc-1.corp.example";

impl Fleet {
    /// Enrols key pair number `pair` with certificate number `number`. A larger number was issued later.
    pub(super) fn enrol_computer(&mut self, machine: &str, number: u8, pair: u8) -> Result<Caller, String> {
        self.enrol_with_certificate(machine, (number, Timestamp(2_000 * DAY_MS + u64::from(number))), pair)
    }

    pub(super) fn enrol_with_certificate(
        &mut self,
        machine: &str,
        (number, issued_at): (u8, Timestamp),
        pair: u8,
    ) -> Result<Caller, String> {
        let certificate = ComputerCertificate {
            machine: id(machine),
            holder: DeviceId::of(&[number + 100; 32]),
            issued_at,
            name: format!("{number} of CN=Corp CA"),
        };
        let enrol = EnrolmentAction::EnrolComputer { certificate, public_key: [pair; 32] };
        match self.try_to(&named(machine), Action::Enrolment(enrol)) {
            Reply::Refused(refusal) => Err(refusal.to_string()),
            _ => Ok(self_named(machine, pair)),
        }
    }

    /// Whether a device with key pair `pair` is believed at its first call, although another has stored the keys.
    fn is_vouched_for(&mut self, pair: u8) -> bool {
        let device = self_named(PC, pair);
        self.report(&device, &[], &[]);
        let machine = sealed_for(&self.replica.state, &id(PC), "").unwrap();
        self.access(machine.as_str()).is_authoritative(device.1.device())
    }

    fn is_enrolled(&self, machine: &str, pair: u8) -> bool {
        is_enrolled(&self.replica.state, &id(machine), &[pair; 32]).unwrap()
    }
}

#[test]
fn a_computer_certificate_gives_no_key_that_its_device_has_not_proved() {
    let mut fleet = Fleet::new();
    fleet.import(PC, &[(1, Some(ADA), None)]);
    let stranger = fleet.enrol_computer(PC, 1, 1).unwrap();
    fleet.escrow_for(&stranger, 2, THIEF);
    fleet.sign_ins(&stranger, &[THIEF], &[1, 2]);
    assert_eq!((fleet.gets(THIEF), fleet.keys_for(ADA, [2])), (vec![2], vec![]));
}

#[test]
fn a_reinstalled_computer_replaces_its_former_device_and_gets_none_of_its_keys() {
    let mut fleet = Fleet::new();
    let first = fleet.enrol_computer(PC, 1, 1).unwrap();
    fleet.escrow_for(&first, 1, ADA);
    fleet.enrol_computer(PC, 1, 1).expect("a retry");
    let second = fleet.enrol_computer(PC, 3, 2).unwrap();
    fleet.escrow_for(&second, 2, BEN);
    fleet.report(&second, &[BEN], &[2]);
    assert_eq!((fleet.gets(ADA), fleet.gets(BEN), fleet.unproved(PC)), (vec![], vec![2], vec![]));
    assert_eq!((fleet.state_of(1), fleet.is_enrolled(PC, 1)), (KeyState::Retired, true));
    for used_or_older in [1, 2, 3] {
        fleet.enrol_computer(PC, used_or_older, 10 + used_or_older).unwrap();
        assert!(!fleet.is_vouched_for(10 + used_or_older));
    }
}

#[test]
fn a_certificate_vouches_beside_a_device_without_a_domain_only_if_its_machine_has_that_of_the_certificate() {
    for has_domain in [false, true] {
        let mut fleet = Fleet::new();
        if has_domain {
            fleet.import(PC, &[(1, Some(ADA), None)]);
        }
        let first = fleet.enrol(EnrolmentScope::KnownMachines, "PC-1", 1).unwrap();
        fleet.escrow(&first, 1, None);
        fleet.enrol_computer(PC, 1, 2).unwrap();
        assert_eq!((fleet.is_vouched_for(2), fleet.is_enrolled("PC-1", 1)), (has_domain, true));
        let other = fleet.enrol_computer("pc-1.lab.example", 1, 3).unwrap();
        fleet.escrow_for(&other, 2, THIEF);
        assert_eq!(fleet.gets(THIEF), [2]);
    }
}

#[test]
fn after_a_revocation_only_a_new_certificate_enrols_and_it_vouches_for_nobody() {
    let mut fleet = Fleet::new();
    let device = fleet.enrol_computer(PC, 1, 1).unwrap();
    fleet.escrow(&device, 1, None);
    let revoke = EnrolmentAction::RevokeDevice { machine: id(PC) };
    fleet.run(&caller(Role::Officer, "olga"), Action::Enrolment(revoke));
    for (number, pair) in [(1, 1), (1, 2), (2, 1)] {
        assert!(fleet.enrol_computer(PC, number, pair).unwrap_err().contains("revoked"));
    }
    for number in [2, 3] {
        fleet.enrol_computer(PC, number, number).unwrap();
        assert!(!fleet.is_vouched_for(number), "a stolen computer gets certificates by itself");
    }
    fleet.change(PC, MachineChange::Release);
    fleet.enrol_computer(PC, 4, 4).unwrap();
    assert!(fleet.is_vouched_for(4));
}

#[test]
fn a_certificate_of_a_replaced_disk_does_not_take_the_machine_back() {
    let mut fleet = Fleet::new();
    fleet.wait(1);
    let named = fleet.enrol(EnrolmentScope::Machine(id(PC)), PC, 1).unwrap();
    fleet.escrow(&named, 1, None);
    fleet.enrol_computer(PC, 1, 2).unwrap();
    assert!(fleet.is_enrolled(PC, 1) && !fleet.is_vouched_for(2));
}

#[test]
fn a_certificate_whose_check_ins_were_rejected_does_not_enrol() {
    let mut fleet = Fleet::new();
    fleet.escrow(&self_named(PC, 101), 1, None);
    fleet.change(PC, MachineChange::RejectDevice(DeviceId::of(&[101; 32])));
    fleet.enrol_computer(PC, 1, 1).unwrap_err();
}
