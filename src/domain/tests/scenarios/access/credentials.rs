//! Typed credentials and denials.

use strongroom_domain::callers::denial::{Denial, DenialCause};
use strongroom_domain::callers::scope::Scope;
use strongroom_domain::callers::source::Credential;
use strongroom_domain::dispatch::{Answer, Command};
use strongroom_domain::state::record::{decode, encode};
use strongroom_domain::testing::{SameBytes, reveal};
use strongroom_domain::trail::AuditRecord;
use strongroom_values::ids::LogPosition;

use super::*;

fn forwarded(command: &Command) -> Command {
    decode::<Command>(&encode(&command)).unwrap()
}

impl Fleet {
    /// Applies a command that another node has forwarded.
    fn sent(&mut self, command: &Command) -> Answer {
        let position = LogPosition { term: 1, index: self.replica.index };
        forwarded(command).apply(&mut self.replica.state, position, &SameBytes).unwrap()
    }
}

#[test]
fn every_credential_is_forwarded_typed_and_none_is_read_from_the_address() {
    let (id, subject) = (DeviceId::of(b"key"), Subject::new("https://login.corp.example", "a").unwrap());
    let (plain, scope) = (command(1, Role::Importer, reveal()), Scope::new(["lab"]).unwrap());
    for credential in [
        Credential::Unstated,
        Credential::IssuedByHand,
        Credential::ServiceToken,
        Credential::Device(id),
        Credential::Profile(id),
        Credential::Account { subject, scope },
    ] {
        let mut typed = plain.clone();
        typed.source.credential = credential;

        typed.source.address.push_str(&format!(" device={}", DeviceId::of(b"not read")));
        assert_eq!(forwarded(&typed), typed);
    }
}

#[test]
fn a_stranger_whose_device_is_missing_in_the_command_is_not_trusted() {
    let thief = self_named("PC-1", 9);
    let mut fleet = Fleet::new();
    fleet.escrow_for(&named("PC-1"), 1, ADA);
    let escrow = fleet.command(&thief, Action::Escrow(fleet.key("PC-1", "", 2, Some(THIEF))));
    let unstated = Command { source: escrow.source.clone().with(Credential::Unstated), ..escrow.clone() };
    let before = fleet.replica.state.clone();
    assert_eq!(fleet.sent(&unstated).denial, Some(Denial::NoCredential));
    assert_eq!(fleet.replica.state, before);
    assert!(matches!(fleet.sent(&escrow).reply, Reply::Escrowed(_)));
    fleet.escrow_for(&thief, 2, THIEF);
    assert_eq!((fleet.gets(ADA), fleet.gets(THIEF)), (vec![1], vec![2]));
}

#[test]
fn a_denial_has_its_rule_in_the_answer_in_a_retry_and_beside_its_record() {
    let denial = Some(Denial::NoUserNamed(Role::Helpdesk));
    let mut fleet = Fleet::new();
    fleet.escrow_for(&named("PC-1"), 1, ADA);
    let asked = fleet.command(&caller(Role::Helpdesk, "desk"), reveal());
    let answer = fleet.sent(&asked);
    assert_eq!((answer.denial, &answer), (denial, &fleet.sent(&asked)));
    assert_eq!(decode::<Answer>(&encode(&answer)).unwrap(), answer);

    let record = fleet.replica.state.all::<AuditRecord>().unwrap().pop().unwrap();
    assert_eq!((record.denial, record.denial_cause()), (denial, Some(DenialCause::User)));
}
