//! Two-person control. Ann and Bob are officers with profiles.

mod desk;
mod escalation;
mod imports;
mod leavers;
mod lost_marks;
mod many;
mod need;
mod not_drawn;
mod search;
mod sources;
mod table;

use strongroom_domain::approvals::request::REQUESTS_OF_ONE_MAX;
use strongroom_domain::approvals::{self, ApprovalEvent, Request};
use strongroom_domain::backups::BackupEvent;
use strongroom_domain::callers::denial::Denial;
use strongroom_domain::callers::invitee::Invitee;
use strongroom_domain::callers::scope::Scope;
use strongroom_domain::callers::source::{Credential, Source};
use strongroom_domain::cluster::recipients::{OfflineRecipients, RecipientChange};
use strongroom_domain::compliance::ComplianceEvent;
use strongroom_domain::corrections::Correction;
use strongroom_domain::corrections::erase::purge_asked_by;
use strongroom_domain::denials::DenialEvent;
use strongroom_domain::dispatch::{Action, Answer, Command};
use strongroom_domain::import_log::ImportEvent;
use strongroom_domain::keys::KeyringRecord;
use strongroom_domain::people::PersonEvent;
use strongroom_domain::people::invitations::{InvitationAction, ProfileRecord};
use strongroom_domain::people::setup::{SETUP_INVITATION_HOURS, profiles_of_setup};
use strongroom_domain::reveals::approver::DecideApproval;
use strongroom_domain::state::RowsExt as _;
use strongroom_domain::state::rows::ONLY_ROW;
use strongroom_domain::testing::SameBytes;
use strongroom_domain::trail::{AuditEvent, AuditRecord};
use strongroom_domain::{computers, policy, salvage};
use strongroom_values::ids::LogPosition;

use super::*;

const STAFF: [Role; 6] =
    [Role::HelpdeskAdvanced, Role::Helpdesk, Role::Officer, Role::Auditor, Role::Operator, Role::Importer];

/// A caller with its credential.
#[derive(Debug, Clone)]
struct Staff(Identity, Credential);

fn staff(role: Role, name: &str) -> Staff {
    Staff(identity(role, name), Credential::IssuedByHand)
}

fn ann() -> Staff {
    staff(Role::Officer, "ann")
}

fn bob() -> Staff {
    staff(Role::Officer, "bob")
}

fn root() -> Staff {
    staff(Role::Node, "1")
}

fn correct(correction: Correction) -> Action {
    Action::Correct(correction)
}

fn require(is_on: bool) -> Action {
    Action::RequireApproval(is_on)
}

fn purge(machine: &str) -> Action {
    correct(Correction::Purge { machine: id(machine), all_keys: false })
}

fn redeem(token: u8, pair: u8, peer_address: &str) -> Action {
    let (id, peer_address) = (RequestId(Uuid::from_u128(token.into())), peer_address.to_owned());
    Action::Invitation(InvitationAction::Redeem { id, public_key: [pair; 32], peer_address })
}

fn holder() -> Staff {
    staff(Role::Agent, "holder")
}

fn person(name: &str, roles: &[Role]) -> Invitee {
    Invitee::Person { name: name.to_owned(), roles: roles.to_vec(), groups: Scope::ALL }
}

/// The request that an answer waits for.
fn request_in(answer: &Answer) -> Option<RequestId> {
    match (&answer.reply, answer.denial) {
        (Reply::ApprovalAsked(asked), _) => Some(asked.approval),
        (_, Some(Denial::Waits { request, .. })) => Some(request),
        _ => None,
    }
}

impl Fleet {
    /// A cluster in which Ann and Bob have all roles, the profile of `setup` lives, and the control is still off.
    fn staffed() -> Self {
        let mut fleet = Self::new();
        let of_setup = [Role::Officer, Role::Auditor, Role::Operator, Role::Importer];
        for (number, name, roles) in
            [(100, "admin", &of_setup[..]), (101, "ann", &STAFF), (102, "bob", &STAFF)]
        {
            fleet.invite(&root(), number, person(name, roles));
            fleet.does(&holder(), redeem(number, number, ""));
        }
        fleet
    }

    fn controlled() -> Self {
        let mut fleet = Self::staffed();
        fleet.does(&ann(), require(true));
        fleet
    }

    fn send_as(&mut self, request: RequestId, Staff(by, credential): &Staff, action: Action) -> Answer {
        let source = Source::new(1, "192.0.2.7").with(credential.clone());
        (self.replica.index, self.now.0) = (self.replica.index + 1, self.now.0 + 1_000);
        let command = Command { request, at: self.now, by: by.clone(), source, action };
        let position = LogPosition { term: 1, index: self.replica.index };
        command.apply(&mut self.replica.state, position, &SameBytes).unwrap()
    }

    fn answer(&mut self, by: &Staff, action: Action) -> Answer {
        self.send_as(RequestId(Uuid::from_u128(u128::from(self.replica.index) << 72)), by, action)
    }

    #[track_caller]
    fn does(&mut self, by: &Staff, action: Action) -> Reply {
        let answer = self.answer(by, action);
        assert!(!matches!(answer.reply, Reply::Refused(_)) && request_in(&answer).is_none(), "{answer:?}");
        answer.reply
    }

    #[track_caller]
    fn waits(&mut self, by: &Staff, action: Action) -> RequestId {
        let answer = self.answer(by, action);
        request_in(&answer).unwrap_or_else(|| panic!("{answer:?}"))
    }

    #[track_caller]
    fn is_refused(&mut self, by: &Staff, action: Action, why: &str) {
        let answer = self.answer(by, action);
        assert!(
            matches!(&answer.reply, Reply::Refused(refusal) if refusal.to_string().contains(why)),
            "{answer:?}"
        );
    }

    #[track_caller]
    fn invite(&mut self, by: &Staff, token: u8, invitee: Invitee) {
        let id = RequestId(Uuid::from_u128(token.into()));
        self.does(by, Action::Invitation(InvitationAction::Invite { id, invitee, hours: 720 }));
    }

    fn policy(&self, policy: &str) -> Action {
        let replaces = policy::policy_version(&self.replica.state).unwrap();
        Action::SetPolicy(SetPolicy { policy: policy.to_owned(), replaces })
    }

    /// The next keyring, with a new data key if `rotates`.
    fn next_keyring(&self, rotates: bool) -> KeyringRecord {
        let stored: KeyringRecord = self.replica.state.required(ONLY_ROW).unwrap();
        let current_key_version = stored.current_key_version + u32::from(rotates);
        KeyringRecord { generation: stored.generation + 1, current_key_version, ..stored }
    }

    fn add_recipient(&self, recipient: &str) -> Action {
        Action::ChangeRecipients(RecipientChange::Add(recipient.to_owned()), Some(self.next_keyring(false)))
    }

    fn recipients(&self) -> Vec<String> {
        OfflineRecipients::in_use(&self.replica.state).unwrap()
    }

    fn queue(&self) -> Vec<Request> {
        Request::queue(&self.replica.state, self.now).unwrap()
    }

    fn has_key(&self, number: u128) -> bool {
        computers::key(&self.replica.state, key_id(number)).unwrap().is_some()
    }

    /// Retires machines PC-1 and so on, each with the key of its number, long enough ago for a purge.
    fn retire_pcs(&mut self, count: u128) {
        for number in 1..=count {
            let machine = format!("PC-{number}");
            self.escrow(&named(&machine), number, None);
            self.does(&ann(), correct(Correction::Retire { machine: id(&machine), reason: String::new() }));
        }
        self.wait(400);
    }

    fn added_events(&self) -> Vec<(String, AuditEvent)> {
        use AuditEvent::*;
        let records = self.replica.state.all::<AuditRecord>().unwrap().into_iter();
        let is_meant = |event: &AuditEvent| {
            matches!(
                event,
                Backups(BackupEvent::ChangeSalvaged { .. })
                    | Compliance(ComplianceEvent::UnusualRecovery { .. })
                    | Compliance(ComplianceEvent::DriveChanged { .. })
                    | Approvals(ApprovalEvent::ControlSwitched { .. })
                    | Approvals(ApprovalEvent::RequestMade { .. })
                    | Approvals(ApprovalEvent::RequestDecided { .. })
                    | Imports(ImportEvent::UsersImported { .. })
                    | Denials(DenialEvent::BlockLifted { .. })
                    | People(PersonEvent::AccountSwitched { .. })
            )
        };
        records
            .filter(|record| is_meant(&record.event))
            .map(|record| (record.by.name, record.event))
            .collect()
    }
}

fn grant(approval: RequestId) -> Action {
    Action::DecideApproval(DecideApproval::new(approval, true))
}

#[test]
fn with_the_control_off_commands_answer_as_released_and_wait_in_the_same_queue() {
    let mut fleet = Fleet::staffed();
    fleet.retire_pcs(2);
    fleet.does(&ann(), fleet.policy(r#"{"users": {"lapse_days": 9}}"#));
    for action in [purge("PC-1"), purge("PC-2"), fleet.add_recipient("age1new")] {
        fleet.does(&ann(), action);
    }
    let queue = fleet.queue();
    assert_eq!(
        Vec::from_iter(queue.iter().map(|own| (own.deed.kind(), own.machines))),
        [("purge", 2), ("add-recipient", 0)]
    );
    fleet.does(&bob(), purge("PC-1"));
    fleet.does(&bob(), fleet.add_recipient("age1new"));
    assert_eq!(([1, 2].map(|key| fleet.has_key(key)), fleet.recipients().len()), ([false, true], 2));
    fleet.does(&root(), grant(queue[0].id));
    fleet.does(&ann(), purge("PC-2"));
    assert!(!fleet.has_key(2) && fleet.queue().is_empty());
}

#[test]
fn a_grant_does_not_cover_keys_that_may_be_of_two_computers() {
    let mut fleet = Fleet::staffed();
    fleet.import("PC-1", &[(9, None, None)]);
    fleet.retire_pcs(1);
    let purge = || correct(Correction::Purge { machine: id("PC-1"), all_keys: true });
    fleet.does(&ann(), purge());
    fleet.does(&bob(), grant(fleet.queue()[0].id));
    fleet.is_refused(&ann(), purge(), "second officer must review them too");
    fleet.does(&bob(), purge());
    assert_eq!([1, 9].map(|key| fleet.has_key(key)), [false; 2]);
}

#[test]
fn a_revoked_officer_is_not_one_of_two_even_with_the_control_off() {
    let mut fleet = Fleet::staffed();
    fleet.retire_pcs(1);
    fleet.does(&ann(), purge("PC-1"));
    fleet.does(&ann(), fleet.add_recipient("age1anns"));
    fleet.does(&bob(), Action::Invitation(InvitationAction::RevokePerson { name: "Ann".to_owned() }));
    assert_eq!(purge_asked_by(&fleet.replica.state, &fleet.access("PC-1"), fleet.now).unwrap(), None);
    fleet.does(&bob(), purge("PC-1"));
    fleet.does(&bob(), fleet.add_recipient("age1anns"));
    assert!(fleet.has_key(1) && fleet.recipients().len() == 1);
}

#[test]
fn a_request_for_a_purge_or_a_recipient_ends_with_its_officer() {
    let revoke = || Action::Invitation(InvitationAction::RevokePerson { name: "Ann".to_owned() });
    let mut fleet = Fleet::new();
    fleet.invite(&root(), 101, person("ann", &STAFF));
    fleet.does(&holder(), redeem(101, 101, ""));
    fleet.retire_pcs(2);
    fleet.does(&ann(), purge("PC-1"));
    fleet.does(&staff(Role::Officer, "cem"), purge("PC-2"));
    fleet.does(&ann(), fleet.add_recipient("age1anns"));
    fleet.does(&bob(), revoke());
    assert_eq!(Vec::from_iter(fleet.queue().iter().map(|own| &*own.asked_by.name)), ["cem"]);
    for action in [purge("PC-1"), purge("PC-2"), fleet.add_recipient("age1anns")] {
        fleet.does(&bob(), action);
    }
    assert_eq!(([1, 2].map(|key| fleet.has_key(key)), fleet.recipients().len()), ([true, false], 1));
}

#[test]
fn a_list_is_one_request_and_nobody_grants_more_than_they_saw() {
    let mut fleet = Fleet::controlled();
    fleet.retire_pcs(4);
    let [first, second, again] = ["PC-1", "PC-2", "PC-1"].map(|machine| fleet.waits(&ann(), purge(machine)));
    assert_eq!((again, fleet.queue().len()), (second, 1));
    fleet.is_refused(&bob(), grant(first), "were added to that request");
    fleet.does(&bob(), grant(second));
    assert_ne!(fleet.waits(&ann(), purge("PC-3")), second);
    fleet.does(&ann(), purge("PC-2"));
    assert_eq!([1, 2, 3].map(|key| fleet.has_key(key)), [true, false, true]);
    // A key that has come since is not what Bob agreed to, and the wait begins again.
    fleet.does(&ann(), correct(Correction::MoveKey { key_id: key_id(4), to: id("PC-1") }));
    fleet.is_refused(&ann(), purge("PC-1"), "cannot be purged before");
}

#[test]
fn a_purge_waits_a_week_whatever_the_policy_says() {
    let mut fleet = Fleet::staffed();
    fleet.set_policy(r#"{"retention": {"purge_after_days": 0}}"#);
    fleet.does(&ann(), require(true));
    fleet.escrow(&named("PC-1"), 1, None);
    fleet.does(&ann(), correct(Correction::Retire { machine: id("PC-1"), reason: String::new() }));
    fleet.wait(6);
    fleet.is_refused(&ann(), purge("PC-1"), "7 days");
    fleet.wait(1);
    fleet.waits(&ann(), purge("PC-1"));
}

#[test]
fn a_grant_is_for_the_policy_that_was_shown_and_for_its_version() {
    let mut fleet = Fleet::controlled();
    let (mild, wild) = (r#"{"users": {"lapse_days": 9}}"#, r#"{"users": {"lapse_days": 900}}"#);
    let (asked, other) = (fleet.waits(&ann(), fleet.policy(mild)), fleet.waits(&bob(), fleet.policy("{}")));
    fleet.does(&bob(), grant(asked));
    fleet.waits(&ann(), fleet.policy(wild));
    fleet.does(&ann(), fleet.policy(mild));
    fleet.is_refused(&ann(), grant(other), "was already decided");
    assert_eq!(fleet.queue(), []);
}

#[test]
fn an_admission_is_granted_for_the_key_that_has_come() {
    let mut fleet = Fleet::controlled();
    fleet.invite(&ann(), 1, person("cem", &[Role::Helpdesk]));
    let approve = || Action::Invitation(InvitationAction::Approve { id: RequestId(Uuid::from_u128(1)) });
    let own = fleet.waits(&holder(), redeem(1, 1, ""));
    fleet.is_refused(&bob(), approve(), "approved after it is used");
    fleet.does(&bob(), grant(own));
    let thief = fleet.waits(&holder(), redeem(1, 66, ""));
    fleet.is_refused(&ann(), grant(thief), "your own request");
    fleet.does(&holder(), redeem(1, 1, ""));
    fleet.does(&holder(), redeem(1, 1, ""));
    assert_eq!(fleet.queue(), []);

    fleet.invite(&ann(), 2, person("Bob", &[Role::Officer]));
    let own = fleet.waits(&holder(), redeem(2, 2, ""));
    fleet.is_refused(&bob(), grant(own), "your own access");
}

#[test]
fn a_request_for_admission_ends_with_its_invitation() {
    let id = RequestId(Uuid::from_u128(1));
    let endings: [&dyn Fn(&mut Fleet); 3] = [
        &|fleet| _ = fleet.does(&bob(), Action::Invitation(InvitationAction::Withdraw { id })),
        &|fleet| {
            _ = fleet.does(&bob(), Action::Invitation(InvitationAction::RevokePerson { name: "cem".into() }))
        },
        &|fleet| fleet.wait(1),
    ];
    for end in endings {
        let (mut fleet, invitee) = (Fleet::controlled(), person("cem", &[Role::Helpdesk]));
        fleet.does(&ann(), Action::Invitation(InvitationAction::Invite { id, invitee, hours: 12 }));
        fleet.waits(&holder(), redeem(1, 1, ""));
        assert_eq!(fleet.queue().len(), 1);
        end(&mut fleet);
        assert_eq!(fleet.queue(), []);
    }
}

#[test]
fn root_is_the_second_person_of_a_lone_administrator_and_is_on_record() {
    let mut fleet = Fleet::controlled();
    fleet.does(&ann(), Action::Invitation(InvitationAction::RevokePerson { name: "bob".to_owned() }));
    let asked = fleet.waits(&ann(), fleet.policy("{}"));
    fleet.is_refused(&staff(Role::Node, "7"), grant(asked), "may not approve");
    fleet.is_refused(&staff(Role::HelpdeskAdvanced, "lead"), grant(asked), "only an officer");
    fleet.does(&root(), grant(asked));
    fleet.does(&ann(), fleet.policy("{}"));
    let decided = fleet.added_events().pop().unwrap();
    assert!(
        matches!(&decided, (by, AuditEvent::Approvals(ApprovalEvent::RequestDecided { granted: true, .. })) if by == "1"),
        "{decided:?}"
    );
    fleet.invite(&root(), 1, person("cem", &[Role::Officer]));
    fleet.does(&holder(), redeem(1, 1, ""));
    fleet.does(&root(), require(false));
}

#[test]
fn the_profile_of_setup_is_no_way_around_the_control() {
    let mut fleet = Fleet::new();
    let roles = [Role::Officer, Role::Auditor, Role::Operator, Role::Importer];
    for (number, name) in [(1, "admin"), (2, "ann")] {
        fleet.invite(&root(), number, person(name, &roles));
        fleet.does(&holder(), redeem(number, number, ""));
    }
    let left: Vec<ProfileRecord> = profiles_of_setup(&fleet.replica.state).unwrap();
    assert_eq!(Vec::from_iter(left.iter().map(|own| own.name.as_str())), ["admin"]);
    let admin = Staff(identity(Role::Officer, "admin"), Credential::Profile(left[0].id()));
    fleet.does(&admin, require(true));

    let anns = fleet.waits(&ann(), require(false));
    fleet.is_refused(&admin, grant(anns), "cannot act as an approver");
    let admins = fleet.waits(&admin, require(false));
    fleet.is_refused(&ann(), grant(admins), "only root");
    fleet.waits(&ann(), require(false));
    fleet.invite(&admin, 3, person("puppet", &[Role::Officer]));
    let puppet = fleet.waits(&holder(), redeem(3, 3, ""));
    fleet.is_refused(&ann(), grant(puppet), "only root");
    let change = salvage::Change::ProfileReplaced(Box::new(ProfileRecord {
        roles: vec![Role::Officer],
        since: fleet.now,
        ..left[0].clone()
    }));
    let changes =
        vec![salvage::LostChange { origin: None, at: fleet.now, by: None, change, first_seen: None }];
    fleet.does(&ann(), Action::SalvageChanges { changes, is_handed_over: false });
    fleet.is_refused(&admin, grant(anns), "cannot act as an approver");
    let admins = fleet.waits(&admin, require(false));
    fleet.does(&root(), grant(admins));
    fleet.does(&admin, require(false));
}

#[test]
fn the_profile_of_a_slow_setup_is_recognised_and_that_of_a_sent_token_is_not() {
    for (hours, of_setup) in [(SETUP_INVITATION_HOURS, 1), (24, 0)] {
        let mut fleet = Fleet::new();
        let invitee = person("admin", &[Role::Officer, Role::Auditor, Role::Operator, Role::Importer]);
        let id = RequestId(Uuid::from_u128(1));
        fleet.does(&root(), Action::Invitation(InvitationAction::Invite { id, invitee, hours }));
        fleet.now.0 += 20 * 60_000;
        fleet.does(&holder(), redeem(1, 1, ""));
        assert_eq!(profiles_of_setup(&fleet.replica.state).unwrap().len(), of_setup, "{hours}");
    }
}

#[test]
fn one_person_cannot_fill_the_queue_and_keeps_what_was_granted() {
    let mut fleet = Fleet::controlled();
    let granted = fleet.waits(&ann(), require(false));
    fleet.does(&bob(), grant(granted));
    for days in 0..2 * REQUESTS_OF_ONE_MAX {
        fleet.waits(&ann(), fleet.policy(&format!(r#"{{"users": {{"lapse_days": {days}}}}}"#)));
    }
    assert_eq!(fleet.queue().len(), REQUESTS_OF_ONE_MAX);
    fleet.does(&ann(), require(false));
}

#[test]
fn a_retry_of_a_granted_command_gets_its_first_answer() {
    let mut fleet = Fleet::controlled();
    let (request, action) = (RequestId(Uuid::max()), fleet.policy("{}"));
    let asked = request_in(&fleet.send_as(request, &ann(), action.clone())).unwrap();
    fleet.does(&bob(), grant(asked));
    for _ in 0..2 {
        assert_eq!(fleet.send_as(request, &ann(), action.clone()).reply, Reply::PolicySet { version: 1 });
    }
}

#[test]
fn the_control_comes_back_by_salvage_unless_it_was_switched_since() {
    let mut fleet = Fleet::staffed();
    let backup = fleet.replica.state.clone();
    fleet.does(&ann(), require(true));
    let lost = std::mem::replace(&mut fleet.replica.state, backup);
    let changes = Vec::from_iter(salvage::ChangeReader::all(&lost).flat_map(Result::unwrap));
    let salvage = Action::SalvageChanges { changes, is_handed_over: false };
    fleet.does(&bob(), salvage.clone());
    assert!(approvals::is_on(&fleet.replica.state).unwrap());
    fleet.does(&root(), require(false));
    fleet.does(&bob(), salvage);
    assert!(!approvals::is_on(&fleet.replica.state).unwrap());
}

#[test]
fn each_machine_of_a_purge_has_its_own_week() {
    let mut fleet = Fleet::staffed();
    fleet.retire_pcs(2);
    fleet.does(&ann(), purge("PC-1"));
    fleet.wait(6);
    fleet.does(&ann(), purge("PC-2"));
    fleet.wait(2);
    ["PC-1", "PC-2"].into_iter().for_each(|machine| drop(fleet.does(&bob(), purge(machine))));
    assert_eq!([1, 2].map(|key| fleet.has_key(key)), [true, false]);
}
