//! The examples in the comments of the decision's everyday rules. Each has its own cause, and the step that people are told for its kind of
//! problem gives the person the key.

use strongroom_domain::access::records::assignments::EndCause;
use strongroom_domain::access::{Cause, Problem};
use strongroom_domain::command::correction::Correction;

use super::*;

impl Fleet {
    /// Checks the cause of a refusal. If it is a problem, an officer resolves it, and `name` must then get the key.
    #[track_caller]
    fn refuses(&mut self, name: &str, key: u128, code: &str) {
        let cause = self.cause(name, key);
        assert_eq!((cause.code(), self.keys_for(name, [key])), (code, vec![]));
        match cause.problem() {
            None => return,
            Some(Problem::NoConfirmedUser) => self.change(PC, MachineChange::AddUser(user(name))),
            Some(Problem::ConflictingKey) => self.correct(Correction::RestoreKey { key_id: key_id(key) }),
            Some(Problem::UnverifiedDevice) => {
                let devices = self.access(PC).devices;
                let sender = devices.iter().find(|device| device.proved.contains(&key_id(key))).unwrap();
                self.change(PC, MachineChange::AcceptDevice(sender.id));
            }
        }
        assert_eq!(self.keys_for(name, [key]), [key], "after resolving {code}: {:?}", self.cause(name, key));
    }
}

/// An import has brought key 1, and named Ada.
fn imported_pc() -> Fleet {
    let mut fleet = Fleet::new();
    fleet.import(PC, &[(1, Some(ADA), Some(fleet.days_ago(300)))]);
    fleet.wait(1);
    fleet
}

#[test]
fn the_primary_user_keeps_her_key_during_leave_and_a_visitor_expires() {
    let (mut fleet, pc) = adas_pc();
    fleet.works(&pc, TECH, 1);
    assert_eq!(fleet.cause(TECH, 1), Cause::SignedIn);
    fleet.works(&pc, ADA, 45);
    fleet.refuses(TECH, 1, "lapsed");
    fleet.refuses(BEN, 1, "no-assignment");
    fleet.wait(180);
    assert_eq!(fleet.cause(ADA, 1), Cause::PrimaryUser);
}

#[test]
fn an_imported_user_does_not_expire_without_an_agent() {
    let mut fleet = imported_pc();
    fleet.wait(200);
    assert_eq!(fleet.cause(ADA, 1), Cause::NamedByImport);
}

#[test]
fn a_leaver_and_an_excluded_account_are_refused_on_purpose() {
    let (mut fleet, pc) = adas_pc();
    fleet.works(&pc, TECH, 1);
    fleet.set_policy(r#"{"users": {"never": ["CORP\\tech"]}}"#);
    fleet.refuses(TECH, 1, "excluded-account");
    fleet.import_account(&[ADA], false);
    fleet.refuses(ADA, 1, "account-disabled");
}

#[test]
fn a_later_user_gets_neither_a_rotated_key_nor_that_of_a_locked_or_removed_drive() {
    let mut fleet = Fleet::new();
    let mut pc = Pc { data: Some((5, false)), ..fleet.install(1) };
    fleet.works(&pc, ADA, 5);
    fleet.replace_key(&mut pc, 2);
    pc.data = Some((5, true));
    fleet.works(&pc, ADA, 7);
    fleet.works(&pc, BEN, 3);
    fleet.refuses(BEN, 1, "rotated-before-assignment");
    fleet.refuses(BEN, 5, "locked-drive");
    pc.data = None;
    fleet.works(&pc, BEN, 1);
    fleet.works(&pc, TECH, 1);
    fleet.refuses(TECH, 5, "left-before-assignment");
}

#[test]
fn a_sign_in_does_not_give_the_key_of_a_reinstallation() {
    let (mut fleet, _) = adas_pc();
    let new = fleet.install(2);
    fleet.works(&new, BEN, 5);
    fleet.refuses(ADA, 2, "other-installation");
}

#[test]
fn an_import_does_not_give_the_key_of_a_later_installation() {
    let mut fleet = imported_pc();
    fleet.install(2);
    fleet.wait(1);
    fleet.refuses(ADA, 2, "later-installation");
    assert_eq!(fleet.cause(ADA, 2), Cause::AssignedByOfficer);
}

#[test]
fn the_key_of_an_unverified_device_is_withheld_and_its_user_gets_no_imported_key() {
    let mut fleet = imported_pc();
    let unverified = fleet.install(2);
    fleet.works(&unverified, THIEF, 1);
    fleet.refuses(THIEF, 1, "not-sent-by-their-device");
    fleet.import_users(PC, &[BEN]);
    fleet.refuses(BEN, 2, "unverified-device");
}

#[test]
fn the_key_of_a_rejected_device_and_a_withdrawn_key_go_to_nobody() {
    let mut fleet = imported_pc();
    let stranger = fleet.install(2);
    fleet.change(PC, MachineChange::RejectDevice(stranger.agent.1.device().unwrap()));
    fleet.refuses(ADA, 2, "rejected-device");
    fleet.correct(Correction::WithdrawKey { key_id: key_id(1), reason: "misfiled".to_owned() });
    fleet.refuses(ADA, 1, "key-withdrawn");
}

#[test]
fn the_next_owner_does_not_get_the_key_of_the_wiped_disk() {
    let mut fleet = Fleet::new();
    let first = fleet.days_ago(300);
    fleet.import(PC, &[(1, Some(ADA), Some(first))]);
    fleet.wait(10);
    fleet.import(PC, &[(1, Some(BEN), Some(first)), (2, Some(BEN), Some(fleet.days_ago(1)))]);
    fleet.refuses(BEN, 1, "wiped-disk");
    assert_eq!(fleet.cause(BEN, 2), Cause::NamedByImport);
    fleet.refuses(ADA, 2, "newer-import");
}

#[test]
fn each_cause_has_its_own_code_and_each_stored_reason_has_a_cause() {
    for cause in Cause::all() {
        assert_eq!(Cause::from_code(cause.code()), Some(cause));
        assert!(
            cause.problem().is_none() || !(cause.gives_key() || cause.reason().is_decided()),
            "{cause:?}"
        );
    }
    assert!(Reason::all().all(|reason| Cause::all().any(|cause| cause.reason() == reason)));
    let removed = Cause::AssignmentEnded(EndCause::Removed, Timestamp(7));
    assert_eq!(removed.reason(), Reason::Ended(EndCause::Removed, Timestamp(7)));
}
