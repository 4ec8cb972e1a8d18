//! Typed credentials and denials, and the step from level 12 to 13.

use strongroom_domain::access::credentials::scope::Scope;
use strongroom_domain::access::disclosure::DenialCause;
use strongroom_domain::audit::AuditRecord;
use strongroom_domain::command::Command;
use strongroom_domain::latest::{Answer, AuditFields, Credential, Denial, StoredCommand};
use strongroom_domain::state::encoding::{decode, encode};
use strongroom_domain::state::growth::AddedRow as _;
use strongroom_domain::testing::reveal;
use strongroom_values::ids::LogPosition;

use super::*;

const OLD: FeatureLevel = FeatureLevel::VERSION_0_2;
const NEW: FeatureLevel = FeatureLevel::VERSION_0_3;

fn through_log(command: &Command, level: FeatureLevel) -> Command {
    decode::<StoredCommand<'_>>(&encode(&command.stored(level))).unwrap().into_command()
}

impl Fleet {
    /// Applies a command that a node has encoded whose replica is at `level`.
    fn sent_at(&mut self, level: FeatureLevel, command: &Command) -> Answer {
        let position = LogPosition { term: 1, index: self.replica.index };
        through_log(command, level).apply(&mut self.replica.state, position).unwrap()
    }

    fn raise_to(&mut self, level: FeatureLevel) {
        self.run(&caller(Role::Node, "1"), Action::RaiseFeatureLevel(level));
    }
}

#[test]
fn every_credential_is_stored_typed_at_level_13_and_as_0_2_0_has_it_before() {
    let (id, subject) = (DeviceId::of(b"key"), Subject::new("https://login.corp.example", "a").unwrap());
    let (plain, scope) = (command(1, Role::Importer, reveal()), Scope::new(["lab"]).unwrap());
    let source = || plain.source.to_released();
    for (source, credential) in [
        (source(), Credential::IssuedByHand),
        (source(), Credential::ServiceToken),
        (source().with_device(id), Credential::Device(id)),
        (source().with_profile(id), Credential::Profile(id)),
        (source().with_subject_in(&subject, &scope), Credential::Account { subject, scope }),
    ] {
        let mut typed = plain.clone();
        typed.source.credential = credential;
        assert_eq!(
            encode(&typed.stored(OLD)),
            encode(&(plain.request, plain.at, &plain.by, source, reveal()))
        );
        typed.source.address.push_str(&format!(" device={}", DeviceId::of(b"not read")));
        assert_eq!(through_log(&typed, NEW), typed);
        assert_eq!([OLD, NEW].map(|level| typed.stored(level).level_of_form()), [FeatureLevel::FIRST, NEW]);
    }
}

/// A node that lags behind level 12 leaves the device out.
#[test]
fn a_stranger_whose_device_is_missing_in_the_command_is_not_trusted() {
    let thief = self_named("PC-1", 9);
    let attempt = |level| {
        let mut fleet = Fleet::at_level(level);
        fleet.escrow(&named("PC-1"), 1, Some(ADA));
        let escrow = fleet.command(&thief, Action::Escrow(fleet.key("PC-1", "", 2, Some(THIEF))));
        (fleet, escrow)
    };
    let (mut fleet, escrow) = attempt(OLD);
    fleet.sent_at(FeatureLevel::BACKUPS, &escrow);
    assert_eq!(fleet.gets(THIEF), [1, 2], "the rule of level 12");

    let (mut fleet, escrow) = attempt(NEW);
    let before = fleet.replica.state.clone();
    assert_eq!(fleet.sent_at(FeatureLevel::BACKUPS, &escrow).denial, Some(Denial::NoCredential));
    assert_eq!(fleet.replica.state, before);
    assert!(matches!(fleet.sent_at(NEW, &escrow).reply, Reply::Escrowed(_)));
    assert_eq!((fleet.gets(ADA), fleet.gets(THIEF)), (vec![1], vec![2]));
}

#[test]
fn the_desk_and_enrolled_devices_are_served_through_a_node_that_has_not_seen_level_13() {
    let mut fleet = Fleet::at_level(NEW);
    let escrow = fleet.command(&self_named("PC-1", 1), Action::Escrow(fleet.key("PC-1", "", 1, None)));
    assert!(matches!(fleet.sent_at(OLD, &escrow).reply, Reply::Escrowed(_)));
    let asked = fleet.command(&caller(Role::HelpdeskAdvanced, "lead"), reveal());
    assert!(matches!(fleet.sent_at(OLD, &asked).reply, Reply::Revealed(_)));
}

/// Only keys from before level 12 count as proved by the name of their sender.
#[test]
fn a_later_level_does_not_give_an_enrolled_device_the_key_of_its_namesake() {
    let mut fleet = Fleet::at_level(OLD);
    fleet.enrol(EnrolmentScope::NewMachines, "PC-1", 9).unwrap();
    fleet.escrow(&self_named("PC-1", 1), 1, Some(ADA));
    fleet.raise_to(NEW);
    fleet.raise_to(FeatureLevel(NEW.0 + 1));
    fleet.report(&self_named("PC-1", 9), &[THIEF], &[1]);
    assert_eq!((fleet.gets(ADA), fleet.gets(THIEF)), (vec![1], vec![]));
}

#[test]
fn from_level_13_a_denial_has_its_rule_in_the_answer_in_a_retry_and_beside_its_record() {
    let lines = [(OLD, None), (NEW, Some(Denial::NoUserNamed(Role::Helpdesk)))].map(|(level, denial)| {
        let mut fleet = Fleet::at_level(level);
        fleet.escrow(&named("PC-1"), 1, Some(ADA));
        let asked = fleet.command(&caller(Role::Helpdesk, "desk"), reveal());
        let answer = fleet.sent_at(level, &asked);
        assert_eq!((answer.denial, &answer), (denial, &fleet.sent_at(level, &asked)));
        assert_eq!(decode::<Answer>(&encode(&answer)).unwrap(), answer);
        assert_eq!(encode(&answer) == encode(&answer.reply), level == OLD);

        let stored = |fleet: &Fleet| AuditFields::list(&fleet.replica.state, &[], None, 9).unwrap();
        assert_eq!(stored(&fleet).pop().and_then(|fields| fields.denial), denial);
        let record = fleet.replica.state.all::<AuditRecord>().unwrap().pop().unwrap();
        assert_eq!(record.denial_cause(&fleet.replica.state).unwrap(), Some(DenialCause::User));

        fleet.replica.keep_audit_for(30, 2_001);
        assert_eq!((fleet.replica.expire_on(2_100), stored(&fleet)), (record.sequence, vec![]));
        AuditRecord { previous: [0; 32], ..record }.line()
    });
    assert_eq!(lines[0], lines[1], "released programs check the record");
}
