//! Everyday refusals. Each has its own cause, and the step that people are told for its kind of problem gives the person the key.

use strongroom_domain::callers::reason::Problem;
use strongroom_domain::corrections::Correction;

use super::*;

impl Fleet {
    /// Checks the cause of a refusal. If it is a problem, an officer resolves it, and `name` must then get the key.
    #[track_caller]
    fn refuses(&mut self, name: &str, key: u128, code: &str) {
        let cause = self.why(name, key);
        assert_eq!((cause.cause(), self.keys_for(name, [key])), (code, vec![]));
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
        assert_eq!(self.keys_for(name, [key]), [key], "after resolving {code}: {:?}", self.why(name, key));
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
fn an_imported_user_does_not_expire_without_an_agent() {
    let mut fleet = imported_pc();
    fleet.wait(200);
    assert_eq!(fleet.why(ADA, 1), Reason::Imported);
}

#[test]
fn a_leaver_and_an_excluded_account_are_refused_on_purpose() {
    let (mut fleet, pc) = adas_pc();
    fleet.works(&pc, TECH, 3);
    fleet.set_policy(r#"{"users": {"never": ["CORP\\tech"]}}"#);
    fleet.refuses(TECH, 1, "excluded-account");
    fleet.import_account(&[ADA], false);
    fleet.refuses(ADA, 1, "account-disabled");
}

#[test]
fn a_sign_in_does_not_give_the_key_of_a_reinstallation() {
    let (mut fleet, _) = adas_pc();
    let new = fleet.install(2);
    fleet.works(&new, BEN, 5);
    assert_eq!(fleet.why(ADA, 2), Reason::OtherKey);
    let reply = fleet.try_as_officer(AccessAction::Change(id(PC), MachineChange::AddUser(user(ADA))));
    assert!(
        matches!(&reply, Reply::Refused(why) if why.to_string().contains("may be two computers")),
        "{reply:?}"
    );
}

#[test]
fn an_import_does_not_give_the_key_of_a_later_installation() {
    let mut fleet = imported_pc();
    fleet.install(2);
    fleet.wait(1);
    assert_eq!(fleet.why(ADA, 2), Reason::OtherKey);
    // Her computer may still be the one with key 1.
    let reply = fleet.try_as_officer(AccessAction::Change(id(PC), MachineChange::AddUser(user(ADA))));
    assert!(matches!(&reply, Reply::Refused(why) if why.to_string().contains("--key")), "{reply:?}");
    fleet.change(PC, MachineChange::AddUserWithKey(user(ADA), key_id(2)));
    assert_eq!(fleet.why(ADA, 2), Reason::Assigned);
}

#[test]
fn the_key_of_an_unverified_device_is_withheld_and_its_user_gets_no_imported_key() {
    let mut fleet = imported_pc();
    let unverified = fleet.install(2);
    fleet.works(&unverified, THIEF, 3);
    assert_eq!((fleet.gets(ADA), fleet.gets(THIEF)), (vec![1], vec![2]));
}

#[test]
fn the_key_of_a_rejected_device_and_a_withdrawn_key_go_to_nobody() {
    let mut fleet = imported_pc();
    let stranger = fleet.install(2);
    fleet.change(PC, MachineChange::RejectDevice(stranger.agent.1.device().unwrap()));
    fleet.change(PC, MachineChange::AddUser(user(ADA)));
    assert_eq!(fleet.gets(ADA), [1]);
    fleet.correct(Correction::WithdrawKey { key_id: key_id(1), reason: "misfiled".to_owned() });
    fleet.refuses(ADA, 1, "key-withdrawn");
}

#[test]
fn a_visitor_and_a_stranger_are_refused_until_an_officer_assigns_them() {
    let (mut fleet, pc) = adas_pc();
    fleet.works(&pc, TECH, 1);
    fleet.refuses(TECH, 1, "too-few-days");
    fleet.refuses(BEN, 1, "no-assignment");
}

#[test]
fn each_reason_has_its_own_codes() {
    for reason in Reason::all() {
        assert_eq!([reason.code(), reason.cause()].map(Reason::from_code), [Some(reason); 2]);
        assert!(reason.problem().is_none() || !(reason.gives_key() || reason.is_decided()), "{reason:?}");
    }
}
