//! Endings and enrolments that come back to a cluster which has lost them.

use super::*;
use crate::access::control::need::KeyPast;
use crate::access::enrolment::is_enrolled;
use crate::access::invitations::{InvitationAction, Invitee};
use crate::access::revocation::{ListHeading, ListVersion, list_digest};
use crate::command::filing::{Correction, Filing};
use crate::command::{SalvageOutcome, SalvagedKey};
use crate::latest::{self, AddedAction, AddedEvent, AuditRecord};
use crate::policy::document::WithoutQuorum;
use crate::salvage::{
    Change, ChangeReader, HANDED_OVER_MAX, HandedOver, LastEnding, LastErasure, LostChange, Quota, Revealers,
};
use crate::state::LogPosition;
use crate::state::growth::{AddedRow as _, Grown};
use crate::state::memory::Memory;
use crate::state::rows::ONLY_ROW;
use crate::testing::day;
use crate::tests::pinned::recorder;
use crate::values::sealed::Fingerprint;

fn changes_of(state: &Memory) -> Vec<LostChange> {
    let changes = ChangeReader::all(state).flat_map(Result::unwrap);
    changes.map(|change| LostChange::from_bytes(&change.to_bytes()).unwrap()).collect()
}

fn olga() -> Caller {
    caller(Role::Officer, "olga")
}

/// Ada has PC-1, whose device has key pair 1 and has stored key 1.
fn with_laptop() -> (Fleet, Caller) {
    let mut fleet = Fleet::new();
    let laptop = fleet.enrol(EnrolmentScope::Machine(id("PC-1")), "PC-1", 1).unwrap();
    fleet.escrow(&laptop, 1, Some(ADA));
    fleet.report(&laptop, &[ADA], &[1]);
    assert_eq!(fleet.gets(ADA), [1]);
    (fleet, laptop)
}

impl Fleet {
    /// Does `work`, loses it, and returns what the lost state offers.
    pub(super) fn losing(&mut self, work: impl FnOnce(&mut Self)) -> Vec<LostChange> {
        let backup = self.replica.state.clone();
        recorder::unrecorded(|| work(self));
        changes_of(&std::mem::replace(&mut self.replica.state, backup))
    }

    fn run_added(&mut self, by: &Caller, action: AddedAction) -> Reply {
        let command = latest::Command::from(&self.command(by, Action::ExpireAudit));
        let position = LogPosition { term: 2, index: self.replica.index };
        let command = latest::Command { action: Grown::Added(action), ..command };
        command.apply(&mut self.replica.state, position).unwrap().reply
    }

    /// The kinds of the changes that are not known, with `?` if they need a person and `!` if they are refused.
    pub(super) fn offer_changes(&mut self, changes: &[LostChange], is_handed_over: bool) -> Vec<String> {
        let action = AddedAction::SalvageChanges { changes: changes.to_vec(), is_handed_over };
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
        let head = lookup::heads(&self.replica.state).unwrap().audit;
        assert!(self.offer_changes(changes, false).iter().all(|kind| kind.ends_with('?')));
        assert_eq!(lookup::heads(&self.replica.state).unwrap().audit, head);
        kinds
    }

    pub(super) fn correct_as(&mut self, officer: &str, correction: Correction) {
        self.run(&caller(Role::Officer, officer), Action::Filing(Filing::Correct(correction), Vec::new()));
    }

    /// Gives `name` a profile with key pair number `pair`.
    fn admit(&mut self, by: &str, name: &str, roles: &[Role], pair: u8) {
        let id = RequestId(Uuid::from_u128(self.replica.index.into()));
        let invitee =
            Invitee::Person { name: name.to_owned(), roles: roles.to_vec(), groups: Default::default() };
        let by = caller(Role::Officer, by);
        self.run(&by, Action::Invitation(InvitationAction::Invite { id, invitee, hours: 1 }));
        let redeem = InvitationAction::Redeem { id, public_key: [pair; 32], peer_address: String::new() };
        self.run(&by, Action::Invitation(redeem));
    }

    fn revoke_person(&mut self, name: &str) {
        self.run(&olga(), Action::Invitation(InvitationAction::RevokePerson { name: name.to_owned() }));
    }

    fn revoke_device(&mut self, machine: &str) {
        self.run(&olga(), Action::Enrolment(EnrolmentAction::RevokeDevice { machine: id(machine) }));
    }

    fn staff(&self) -> Vec<String> {
        Revealers::read(&self.replica.state).unwrap().people.iter().map(ToString::to_string).collect()
    }

    fn has_device(&self, machine: &str, pair: u8) -> bool {
        is_enrolled(&self.replica.state, &id(machine), &[pair; 32]).unwrap()
    }
}

#[test]
fn a_revoked_person_stays_revoked_and_nobody_gains_a_role() {
    let mut fleet = Fleet::new();
    fleet.admit("olga", "hanna", &[Role::HelpdeskAdvanced, Role::Officer], 1);
    fleet.admit("olga", "ivan", &[Role::HelpdeskAdvanced, Role::Operator], 2);
    fleet.admit("olga", "audrey", &[Role::Auditor], 5);
    assert_eq!(fleet.staff(), ["hanna (helpdesk-advanced, officer)", "ivan (helpdesk-advanced, operator)"]);
    let lost = fleet.losing(|fleet| {
        fleet.revoke_person("hanna");
        fleet.admit("olga", "ivan", &[Role::Officer, Role::Operator], 2);
        fleet.admit("olga", "newcomer", &[Role::Helpdesk], 3);
    });
    // She uses the right that has come back to give herself another.
    fleet.admit("hanna", "hanna", &[Role::Helpdesk], 4);
    assert_eq!(fleet.merge(&lost), ["access-revoked", "roles-reduced"]);
    assert_eq!(fleet.staff(), ["ivan (operator)"]);
    let trail = AuditRecord::after(&fleet.replica.state, 0, 99).unwrap();
    let is_hers = |record: &&AuditRecord| {
        matches!(&record.event, Grown::Added(AddedEvent::ChangeSalvaged { about, made_by: Some(by), .. })
            if about == "hanna" && by.name == "olga")
    };
    let record = trail.iter().find(is_hers).unwrap();
    assert_eq!(crate::audit::line::read(&record.line()).unwrap(), (record.clone(), record.hash()));
}

#[test]
fn a_person_who_was_invited_again_since_keeps_the_new_profile() {
    let mut fleet = Fleet::new();
    fleet.admit("olga", "hanna", &[Role::HelpdeskAdvanced], 1);
    let lost = fleet.losing(|fleet| fleet.revoke_person("hanna"));
    fleet.admit("olga", "hanna", &[Role::Helpdesk], 2);
    fleet.merge(&lost);
    assert_eq!(fleet.staff(), ["hanna (helpdesk)"]);
}

#[test]
fn a_removed_user_stays_removed_although_the_device_names_her() {
    for is_in_backup in [true, false] {
        let (mut fleet, laptop) = with_laptop();
        let (name, users) = if is_in_backup { (ADA, vec![ADA]) } else { (BEN, vec![ADA, BEN]) };
        let lost = fleet.losing(|fleet| {
            fleet.report(&laptop, &users, &[1]);
            fleet.change("PC-1", MachineChange::RemoveUser(user(name)));
        });
        let past = if is_in_backup { &[][..] } else { &["machine-past"] };
        assert_eq!(fleet.merge(&lost), [&["rotation-due"], past, &["assignment-ended"]].concat());
        fleet.report(&laptop, &users, &[1]);
        assert_eq!((fleet.gets(name), fleet.state_of(1)), (vec![], KeyState::Disclosed));

        fleet.change("PC-1", MachineChange::AddUser(user(name)));
        assert_eq!((fleet.merge(&lost).len(), fleet.gets(name)), (0, vec![1]));
    }
}

#[test]
fn an_assignment_that_ended_without_a_record_comes_back_even_after_a_lost_rename() {
    let mut fleet = Fleet::new();
    fleet.import("PC-1", &[(1, Some(ADA), None)]);
    let lost = fleet.losing(|fleet| {
        fleet.import_users("PC-1", &[BEN]);
        fleet.correct_as("olga", Correction::Rename { machine: id("PC-1"), to: id("PC-2") });
    });
    assert_eq!(fleet.merge(&lost), ["machine-past", "assignment-ended", "machine-renamed?"]);
    assert_eq!((fleet.gets(ADA), fleet.gets(BEN)), (vec![], vec![]));
}

#[test]
fn an_ending_that_was_undone_does_not_come_back() {
    let lose = |fleet: &mut Fleet| {
        fleet.correct_as("olga", Correction::WithdrawKey { key_id: key_id(1), reason: String::new() });
        fleet.correct_as("olga", Correction::Lose { machine: id("PC-1"), reason: String::new(), at: None });
        fleet.correct_as("olga", Correction::Retire { machine: id("PC-1"), reason: String::new() });
    };
    let undo = |fleet: &mut Fleet| {
        fleet.correct_as("olga", Correction::Reactivate { machine: id("PC-1") });
        fleet.correct_as("olga", Correction::RestoreKey { key_id: key_id(1) });
    };
    let (mut fleet, _) = with_laptop();
    let lost = fleet.losing(lose);
    let undone_there = fleet.losing(|fleet| {
        lose(fleet);
        undo(fleet);
    });
    assert_eq!(fleet.merge(&undone_there), [""; 0]);

    let before = fleet.replica.state.clone();
    assert_eq!(fleet.merge(&lost), ["key-withdrawn", "machine-lost", "machine-retired"]);
    assert!(fleet.gets(ADA).is_empty() && fleet.access("PC-1").life.loss.is_some());
    undo(&mut fleet);
    assert_eq!((fleet.merge(&lost).len(), fleet.gets(ADA)), (0, vec![1]));

    // An officer repeats it by hand, and takes it back, before the disk is found. A backup of that time is no news either.
    fleet.replica.state = before;
    lose(&mut fleet);
    let backup = changes_of(&fleet.replica.state);
    undo(&mut fleet);
    assert_eq!((fleet.merge(&lost).len(), fleet.merge(&backup).len(), fleet.gets(ADA)), (0, 0, vec![1]));
}

#[test]
fn a_device_comes_back_and_must_prove_its_disk() {
    let mut fleet = Fleet::new();
    fleet.import("PC-1", &[(1, Some(ADA), None)]);
    let lost =
        fleet.losing(|fleet| drop(fleet.enrol(EnrolmentScope::Machine(id("PC-1")), "PC-1", 1).unwrap()));
    assert_eq!(fleet.merge(&lost), ["device-enrolled"]);
    assert!(fleet.has_device("PC-1", 1));
    fleet.report(&self_named("PC-1", 1), &[THIEF], &[1]);
    assert_eq!(fleet.gets(THIEF), NOTHING);
}

#[test]
fn a_device_that_comes_back_displaces_none_and_undoes_no_revocation() {
    let replace = |fleet: &mut Fleet, pair| {
        drop(fleet.enrol(EnrolmentScope::Machine(id("PC-1")), "PC-1", pair).unwrap())
    };
    let devices = |since: &dyn Fn(&mut Fleet)| {
        let (mut fleet, _) = with_laptop();
        let lost = fleet.losing(|fleet| replace(fleet, 2));
        since(&mut fleet);
        fleet.merge(&lost);
        [1, 2, 3].map(|pair| fleet.has_device("PC-1", pair))
    };
    assert_eq!(devices(&|_| {}), [true, true, false]);
    assert_eq!(devices(&|fleet| replace(fleet, 3)), [true; 3]);
    assert_eq!(devices(&|fleet| fleet.revoke_device("PC-1")), [false; 3]);
    assert_eq!(devices(&|fleet| fleet.change("PC-1", MachineChange::Release)), [false; 3]);

    // The rejection of a stranger does not come back as the end of every device.
    let (mut fleet, _) = with_laptop();
    let lost = fleet.losing(|fleet| {
        let stranger = fleet.enrol(EnrolmentScope::KnownMachines, "PC-1", 2).unwrap();
        fleet.escrow(&stranger, 2, None);
        fleet.change("PC-1", MachineChange::RejectDevice(stranger.1.device().unwrap()));
    });
    fleet.merge(&lost);
    assert_eq!([1, 2].map(|pair| fleet.has_device("PC-1", pair)), [true, false]);

    // A forged source says that the released device has enrolled again.
    let (mut fleet, _) = with_laptop();
    let mut forged = changes_of(&fleet.replica.state);
    fleet.change("PC-1", MachineChange::Release);
    replace(&mut fleet, 2);
    for lost in &mut forged {
        (lost.origin, lost.at) = (None, Timestamp(u64::MAX));
        if let Change::Device { device, .. } = &mut lost.change {
            device.enrolled_at = lost.at;
        }
    }
    assert_eq!(
        (fleet.merge(&forged).len(), fleet.has_device("PC-1", 1), fleet.has_device("PC-1", 2)),
        (0, false, true)
    );
}

#[test]
fn revoked_devices_and_enrolment_keys_stay_revoked() {
    let (mut fleet, _) = with_laptop();
    let key = EnrolmentKeyId(Uuid::from_u128(fleet.replica.index.into()));
    fleet.enrol(EnrolmentScope::NewMachines, "PC-2", 2).unwrap();
    let lost = fleet.losing(|fleet| {
        fleet.enrol(EnrolmentScope::NewMachines, "PC-3", 3).unwrap();
        fleet.revoke_device("PC-3");
        fleet.revoke_device("PC-1");
        fleet.run(&olga(), Action::Enrolment(EnrolmentAction::RevokeKey { id: key, with_devices: true }));
    });
    fleet.merge(&lost);
    assert_eq!(
        [("PC-1", 1), ("PC-2", 2), ("PC-3", 3)].map(|(name, pair)| fleet.has_device(name, pair)),
        [false; 3]
    );
    assert_eq!(fleet.gets(ADA), NOTHING);
    fleet.enrol(EnrolmentScope::NewMachines, "PC-3", 3).unwrap_err();
}

#[test]
fn a_lost_purge_ends_all_rights_and_deletes_no_key() {
    let (mut fleet, _) = with_laptop();
    let lost = fleet.losing(|fleet| {
        fleet.correct_as("olga", Correction::Retire { machine: id("PC-1"), reason: String::new() });
        fleet.wait(4_000);
        for officer in ["olga", "oscar"] {
            fleet.correct_as(officer, Correction::Purge { machine: id("PC-1") });
        }
    });
    assert_eq!(fleet.merge(&lost), ["machine-purged?", "device-revoked"]);
    assert!(fleet.gets(ADA).is_empty() && !fleet.has_device("PC-1", 1));
    assert_eq!(fleet.state_of(1), KeyState::Active);
    let life = fleet.access("PC-1").life;
    assert!(life.purge_request.is_none() && life.purge_from(1).unwrap() > fleet.now, "the wait begins again");
}

#[test]
fn a_forgotten_person_and_a_released_name_come_back() {
    let (mut fleet, _) = with_laptop();
    assert!(fleet.signs_in("ben", &[BEN]));
    let lost = fleet.losing(|fleet| {
        fleet.correct_as("olga", Correction::Forget { name: user(ADA), machines: vec![id("PC-1")] });
        fleet.try_as_officer(AccessAction::ReleasePerson { name: user(BEN), keeps_machines: false });
    });
    assert_eq!(fleet.merge(&lost), ["person-forgotten?", "person-released"]);
    assert_eq!(fleet.assignments("PC-1"), [""; 0]);
    assert!(fleet.signs_in("another ben", &[BEN]));
}

#[test]
fn a_refused_command_gives_no_change_and_no_old_node_closes_the_help_desk() {
    let (mut fleet, _) = with_laptop();
    let lost = fleet.losing(|fleet| {
        let revoke = Action::Enrolment(EnrolmentAction::RevokeDevice { machine: id("PC-1") });
        assert!(matches!(fleet.try_to(&caller(Role::Helpdesk, "desk"), revoke), Reply::Refused(_)));
        fleet.enrol(EnrolmentScope::NewMachines, "PC-1", 2).unwrap_err();
        fleet.set_policy(r#"{"without_quorum": "deny"}"#);
    });
    let rule = |fleet: &Fleet| lookup::policy(&fleet.replica.state).unwrap().without_quorum;
    assert_eq!(
        (fleet.offer_changes(&lost, true), rule(&fleet)),
        (vec!["policy-set!".into()], WithoutQuorum::Allow)
    );
    assert_eq!((fleet.merge(&lost), rule(&fleet)), (vec!["policy-set".into()], WithoutQuorum::Deny));
    fleet.set_policy(r#"{"without_quorum": "approve"}"#);
    assert_eq!(fleet.merge(&lost), [""; 0]);
    let action = AddedAction::SalvageChanges { changes: lost, is_handed_over: false };
    assert!(matches!(fleet.run_added(&caller(Role::Operator, "ops"), action), Reply::Refused(_)));
}

#[test]
fn the_restrictions_of_each_lost_policy_come_back_and_its_rights_do_not() {
    let (mut fleet, _) = with_laptop();
    fleet.set_policy(r#"{"limits": {"person_per_day": 5}}"#);
    let closing = fleet.losing(|fleet| fleet.set_policy(r#"{"kinds": {"self-service": []}}"#));
    let guarding = fleet.losing(|fleet| fleet.set_policy(r#"{"approval": {"machines": ["PC-*"]}}"#));
    assert_eq!([fleet.merge(&closing), fleet.merge(&guarding)], [["policy-set?"]; 2]);
    let policy = lookup::policy(&fleet.replica.state).unwrap();
    assert!(policy.kinds.self_service.is_empty() && policy.needs_approval(&id("PC-1")));
    assert_eq!(policy.limits.person_per_day, Some(5));
}

#[test]
fn a_lost_policy_whose_lists_do_not_fit_still_brings_its_other_restrictions() {
    let mut fleet = Fleet::new();
    let guarding = |name: &str| Vec::from_iter((0..600).map(|number| format!("{name}-{number}")));
    fleet.set_policy(&format!(r#"{{"approval": {{"machines": {:?}}}}}"#, guarding("A")));
    let lost = format!(r#"{{"approval": {{"machines": {:?}}}, "without_quorum": "deny"}}"#, guarding("B"));
    let lost = fleet.losing(|fleet| fleet.set_policy(&lost));
    assert_eq!(fleet.merge(&lost), ["policy-set?"]);
    let policy = lookup::policy(&fleet.replica.state).unwrap();
    assert_eq!(policy.without_quorum, WithoutQuorum::Deny);
    assert!(policy.needs_approval(&id("A-599")) && policy.needs_approval(&id("B-599")));
}

#[test]
fn a_sign_out_comes_back_to_its_own_cluster_only() {
    let mut fleet = Fleet::new();
    let generation =
        |fleet: &Fleet| lookup::session_generation(&fleet.replica.state, &olga().0.person()).unwrap();
    let lost = fleet.losing(|fleet| drop(fleet.try_to(&olga(), Action::SignOut(0))));
    let mut of_another = lost.clone();
    if let Change::SignedOut { cluster, .. } = &mut of_another[0].change {
        cluster.0 = Uuid::max();
    }
    assert_eq!(
        (fleet.merge(&of_another).len(), fleet.offer_changes(&lost, true)),
        (0, vec!["signed-out!".into()])
    );
    assert_eq!(generation(&fleet), 0);
    assert_eq!((fleet.merge(&lost), generation(&fleet)), (vec!["signed-out".into()], 1));
    // An erasure counts on from the time.
    let mut later = lost.clone();
    if let Change::SignedOut { generation, .. } = &mut later[0].change {
        *generation = 1_800_000_000_001;
    }
    assert_eq!((fleet.merge(&later).len(), generation(&fleet)), (1, 1_800_000_000_001));
}

#[test]
fn lists_come_back_in_parts_that_fit_a_message_and_delta_lists_last() {
    let (mut fleet, large) =
        (Fleet::new(), (0..700_000).map(|place| (place % 251) as u8).collect::<Vec<_>>());
    let lost = fleet.losing(|fleet| {
        for (scope, name, der) in [(1, "CA (delta, number 2)", &b"delta"[..]), (2, "CA (number 1)", &large)] {
            let version = ListVersion { number: None, made_at: fleet.now };
            let (name, bytes, digest) = (name.to_owned(), der.len(), list_digest(der));
            let list = ListHeading { scope: [scope; 32], version, name, entries: 1, bytes, digest };
            for part in list.split(der) {
                fleet.run(&caller(Role::Node, "1"), Action::StoreList(list.clone(), part));
            }
        }
    });
    let parts = lost.iter().filter_map(|lost| match &lost.change {
        Change::ListStored { der, .. } => Some(der.as_slice()),
        _ => None,
    });
    assert!(parts.collect::<Vec<_>>().concat() == [&large[..], b"delta"].concat());
    let messages = LostChange::in_messages(&lost);
    assert!(messages.iter().all(|message| message.concat().len() < 250 * 1024));
    assert_eq!(messages.concat(), lost.iter().map(LostChange::to_bytes).collect::<Vec<_>>());
}

#[test]
fn a_change_about_the_cluster_or_about_something_unknown_takes_no_key_from_a_user() {
    let (mut fleet, _) = with_laptop();
    let (unknown, der) = (RequestId(Uuid::from_u128(404)), b"list".to_vec());
    let version = ListVersion { number: None, made_at: fleet.now };
    let (name, bytes, digest) = ("CA".to_owned(), der.len(), list_digest(&der));
    let heading = ListHeading { scope: [1; 32], version, name, entries: 1, bytes, digest };
    let past = KeyPast { was_lost: true, ..KeyPast::default() };
    let changes = [
        Change::ApprovalUsed { approval: unknown },
        Change::ImportUndone { import: unknown },
        Change::KeyUnimported { key_id: key_id(1), import: unknown },
        Change::KeyGuarded { key_id: key_id(9), fingerprint: Fingerprint([9; 32]), past },
        Change::NodeRemoved { id: 9 },
        Change::NodeRevoked { id: 9 },
        Change::RecipientRemoved { recipient: "age1unknown".to_owned() },
        Change::AuthorityChanged { fingerprint: "0a2a".to_owned(), descent: Vec::new() },
        Change::ListStored { heading, offset: 0, der },
        Change::ControlSwitchedOn,
    ];
    let lost =
        changes.map(|change| LostChange { origin: None, at: fleet.now, by: None, change, first_seen: None });
    assert_eq!(fleet.merge(&lost), ["key-guarded", "ca-changed", "revocation-list?", "control-switched-on"]);
    assert_eq!(fleet.gets(ADA), [1]);
}

#[test]
fn old_nodes_hand_over_only_so_much_and_salvage_brings_the_rest() {
    let (mut fleet, people) = (Fleet::new(), HANDED_OVER_MAX.people as u8 + 2);
    (0..people).for_each(|n| fleet.admit("olga", &format!("desk{n}"), &[Role::Helpdesk], n));
    let lost = fleet.losing(|fleet| (0..people).for_each(|n| fleet.revoke_person(&format!("desk{n}"))));
    for _ in 0..2 {
        assert_eq!(fleet.offer_changes(&lost, true).iter().filter(|kind| kind.ends_with('!')).count(), 2);
        assert_eq!(fleet.staff().len(), 2);
    }
    assert_eq!((fleet.merge(&lost).len(), fleet.staff().len()), (2, 0));

    let cluster = lookup::cluster(&fleet.replica.state).unwrap().unwrap().id;
    let used = Quota { records: HANDED_OVER_MAX.records - 1, ..Quota::default() };
    HandedOver { cluster, used }.put(&mut fleet.replica.state, ONLY_ROW);
    let kept = [1, 1, 2].map(|number| {
        let key = escrow(number).to_record(KeyState::Active, &olga().0, fleet.now, LogPosition::default());
        let keys = vec![SalvagedKey { key, history: None, seen: Vec::new(), instead_of: None }];
        fleet.run_added(&caller(Role::Node, "1"), AddedAction::HandedOverKeys(keys))
            == Reply::Salvaged(vec![SalvageOutcome::Kept])
    });
    assert_eq!(kept, [true, false, false]);
    assert!(lookup::key(&fleet.replica.state, key_id(2)).unwrap().is_none());
}

#[test]
fn only_an_ending_asks_for_a_backup() {
    let last =
        |fleet: &Fleet| LastEnding::read(&fleet.replica.state, ONLY_ROW).unwrap().map(|last| last.index);
    let (mut fleet, _) = with_laptop();
    assert_eq!(last(&fleet), None);
    fleet.revoke_device("PC-1");
    assert_eq!(last(&fleet), Some(fleet.replica.index));
}

#[test]
fn the_log_is_due_a_day_after_an_erasure_and_the_next_one_does_not_postpone_that() {
    let last = |state: &Memory| LastErasure::read(state, ONLY_ROW).unwrap();
    let (mut fleet, _) = with_laptop();
    fleet.revoke_device("PC-1");
    assert_eq!(last(&fleet.replica.state), None);
    fleet.correct_as("olga", Correction::Forget { name: ADA.parse().unwrap(), machines: vec![id("PC-1")] });
    let first = last(&fleet.replica.state).unwrap();
    assert_eq!(first.position.index, fleet.replica.index);
    let at = lookup::heads(&fleet.replica.state).unwrap().last_stamp;
    assert_eq!(first.due.0, at.0 + crate::values::tally::DAY_MS);

    let (state, position) = (&mut fleet.replica.state, LogPosition { term: 9, index: 99 });
    let hour_later = first.due.0 + crate::values::tally::HOUR_MS;
    for at in [first.due.0 - 1, first.due.0, hour_later - 1] {
        LastErasure::note(state, position, Timestamp(at)).unwrap();
        assert_eq!(last(state), Some(LastErasure { position, due: first.due }));
    }
    LastErasure::note(state, position, Timestamp(hour_later)).unwrap();
    assert!(last(state).unwrap().due > first.due);
}

#[test]
fn an_old_disk_brings_back_lost_reveals_and_no_expired_ones() {
    let history = |days: &[u64], expires: bool| {
        let mut replica = TestReplica::new(FeatureLevel::SUPPORTED);
        replica.keep_audit_for(30, 0);
        days.iter().for_each(|on| drop(replica.apply_at(Role::HelpdeskAdvanced, day(*on), reveal(1))));
        assert!(!expires || replica.expire_on(50) == 6);
        replica
    };
    let lost = |old: TestReplica, new: TestReplica| {
        let mut fleet = Fleet { replica: new, now: day(60) };
        let is_lost = |change: &LostChange| fleet.merge(std::slice::from_ref(change)) == ["reveal"];
        changes_of(&old.state)
            .into_iter()
            .filter(is_lost)
            .map(|change| change.at.0 / DAY_MS)
            .collect::<Vec<_>>()
    };
    let expired = || history(&[1, 2, 3, 40, 41], true);
    assert_eq!(lost(history(&[1, 2], false), expired()), [0; 0]);
    assert_eq!(lost(history(&[1, 2, 3, 40], false), expired()), [0; 0]);
    assert_eq!(lost(history(&[1, 2, 3, 40, 45], false), expired()), [45]);
    assert_eq!(
        lost(history(&[1, 44, 45, 46], false), expired()),
        [44, 45, 46],
        "they part among the expired records"
    );
    assert_eq!(lost(expired(), history(&[1, 2, 3, 40], false)), [41]);
    assert_eq!(lost(expired(), history(&[1], false)), [40, 41]);
}

#[test]
fn the_user_of_a_retired_laptop_stays_out_although_it_is_in_use_again() {
    let (mut fleet, laptop) = with_laptop();
    let lost = fleet.losing(|fleet| {
        fleet.correct_as("olga", Correction::Retire { machine: id("PC-1"), reason: String::new() });
        fleet.report(&laptop, &[], &[1]);
        assert!(fleet.gets(ADA).is_empty());
    });
    assert_eq!(fleet.merge(&lost), ["assignment-ended"]);
    assert!(fleet.gets(ADA).is_empty());
}

#[test]
fn a_withdrawn_invitation_and_a_rejected_device_stay_out() {
    let (mut fleet, id) = (Fleet::new(), RequestId(Uuid::max()));
    let thief = fleet.enrol(EnrolmentScope::NewMachines, "PC-1", 1).unwrap();
    fleet.escrow(&thief, 2, Some(THIEF));
    let invitee =
        Invitee::Person { name: "hanna".to_owned(), roles: vec![Role::Helpdesk], groups: Default::default() };
    fleet.run(&olga(), Action::Invitation(InvitationAction::Invite { id, invitee, hours: 1 }));
    let lost = fleet.losing(|fleet| {
        fleet.run(&olga(), Action::Invitation(InvitationAction::Withdraw { id }));
        fleet.change("PC-1", MachineChange::RejectDevice(thief.1.device().unwrap()));
    });
    assert_eq!(fleet.gets(THIEF), [2]);
    fleet.merge(&lost);
    assert!(fleet.gets(THIEF).is_empty() && !fleet.has_device("PC-1", 1));
    let redeem = InvitationAction::Redeem { id, public_key: [9; 32], peer_address: String::new() };
    assert!(matches!(fleet.try_to(&olga(), Action::Invitation(redeem)), Reply::Refused(_)));
}

#[test]
fn a_machine_stays_lost_although_its_rename_is_lost_too() {
    let mut fleet = Fleet::new();
    fleet.import("PC-1", &[(1, Some(ADA), None)]);
    let lost = fleet.losing(|fleet| {
        fleet.correct_as("olga", Correction::Rename { machine: id("PC-1"), to: id("PC-2") });
        fleet.correct_as("olga", Correction::Lose { machine: id("PC-2"), reason: String::new(), at: None });
    });
    assert_eq!(fleet.merge(&lost), ["machine-lost", "machine-renamed?"]);
    assert!(fleet.access("PC-1").life.loss.is_some());
}
