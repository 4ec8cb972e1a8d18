//! Helpers that make a fleet lose a part of its history, and salvage it.

use strongroom_domain::audit;
use strongroom_domain::callers::invitee::Invitee;
use strongroom_domain::computers::devices::enrolled::is_enrolled;
use strongroom_domain::corrections::Correction;
use strongroom_domain::dispatch::{Action, Command};
use strongroom_domain::people::invitations::InvitationAction;
use strongroom_domain::salvage::keys::SalvageOutcome;
use strongroom_domain::salvage::{ChangeReader, LostChange, Revealers};
use strongroom_domain::state::memory::Memory;
use strongroom_domain::testing::SameBytes;
use strongroom_values::ids::LogPosition;

use super::*;

pub(super) fn changes_of(state: &Memory) -> Vec<LostChange> {
    let changes = ChangeReader::all(state).flat_map(Result::unwrap);
    changes.map(|change| LostChange::from_bytes(&change.to_bytes()).unwrap()).collect()
}

pub(super) fn olga() -> Caller {
    caller(Role::Officer, "olga")
}

/// Ada has PC-1, whose device has key pair 1 and has stored key 1.
pub(super) fn with_laptop() -> (Fleet, Caller) {
    let mut fleet = Fleet::new();
    let laptop = fleet.enrol(EnrolmentScope::Machine(id("PC-1")), "PC-1", 1).unwrap();
    fleet.escrow_for(&laptop, 1, ADA);
    fleet.report(&laptop, &[ADA], &[1]);
    assert_eq!(fleet.gets(ADA), [1]);
    (fleet, laptop)
}

impl Fleet {
    /// Does `work`, loses it, and returns what the lost state offers.
    pub(super) fn losing(&mut self, work: impl FnOnce(&mut Self)) -> Vec<LostChange> {
        let backup = self.replica.state.clone();
        work(self);
        changes_of(&std::mem::replace(&mut self.replica.state, backup))
    }

    pub(super) fn run_added(&mut self, by: &Caller, action: Action) -> Reply {
        let command = self.command(by, Action::ExpireAudit);
        let position = LogPosition { term: 2, index: self.replica.index };
        let command = Command { action, ..command };
        command.apply(&mut self.replica.state, position, &SameBytes).unwrap().reply
    }

    /// The kinds of the changes that are not known, with `?` if they need a person and `!` if they are refused.
    pub(super) fn offer_changes(&mut self, changes: &[LostChange], is_handed_over: bool) -> Vec<String> {
        let action = Action::SalvageChanges { changes: changes.to_vec(), is_handed_over };
        let Reply::Salvaged(outcomes) = self.run_added(&olga(), action) else { panic!() };
        let word = |(lost, outcome): (&LostChange, _)| {
            let mark = match outcome {
                SalvageOutcome::KnownBefore => return None,
                SalvageOutcome::Kept => "",
                SalvageOutcome::Differs => "?",
                SalvageOutcome::Refused(_) => "!",
            };
            Some(format!("{}{mark}", lost.change.kind()))
        };
        changes.iter().zip(outcomes).filter_map(word).collect()
    }

    /// Salvages `changes`, and checks that a second time adds no record.
    pub(super) fn merge(&mut self, changes: &[LostChange]) -> Vec<String> {
        let kinds = self.offer_changes(changes, false);
        let head = audit::heads(&self.replica.state).unwrap().audit;
        let again = self.offer_changes(changes, false);
        assert!(again.iter().all(|kind| kind.ends_with('?')), "{kinds:?}, and then {again:?}");
        assert_eq!(audit::heads(&self.replica.state).unwrap().audit, head);
        kinds
    }

    pub(super) fn correct_as(&mut self, officer: &str, correction: Correction) {
        self.run(&caller(Role::Officer, officer), Action::Correct(correction));
    }

    /// Gives `name` a profile with key pair number `pair`.
    pub(super) fn admit(&mut self, by: &str, name: &str, roles: &[Role], pair: u8) {
        let id = RequestId(Uuid::from_u128(self.replica.index.into()));
        let invitee =
            Invitee::Person { name: name.to_owned(), roles: roles.to_vec(), groups: Default::default() };
        let by = caller(Role::Officer, by);
        self.run(&by, Action::Invitation(InvitationAction::Invite { id, invitee, hours: 1 }));
        let redeem = InvitationAction::Redeem { id, public_key: [pair; 32], peer_address: String::new() };
        self.run(&by, Action::Invitation(redeem));
    }

    pub(super) fn revoke_person(&mut self, name: &str) {
        self.run(&olga(), Action::Invitation(InvitationAction::RevokePerson { name: name.to_owned() }));
    }

    pub(super) fn revoke_device(&mut self, machine: &str) {
        self.run(&olga(), Action::Enrolment(EnrolmentAction::RevokeDevice { machine: id(machine) }));
    }

    pub(super) fn staff(&self) -> Vec<String> {
        Revealers::read(&self.replica.state, &[]).unwrap().people.iter().map(ToString::to_string).collect()
    }

    pub(super) fn has_device(&self, machine: &str, pair: u8) -> bool {
        is_enrolled(&self.replica.state, &id(machine), &[pair; 32]).unwrap()
    }
}
