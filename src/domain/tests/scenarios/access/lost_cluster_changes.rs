//! Policies, lists, sign-outs and reveals that come back to a cluster, and the bounds on what old nodes hand over.

use strongroom_domain::corrections::Correction;
use strongroom_domain::dispatch::Action;
use strongroom_domain::keys::past::KeyPast;
use strongroom_domain::people::sessions;
use strongroom_domain::policy::document::WithoutQuorum;
use strongroom_domain::salvage::keys::{SalvageOutcome, SalvagedKey};
use strongroom_domain::salvage::{
    Change, HANDED_OVER_MAX, HandedOver, LastEnding, LastErasure, LostChange, Quota,
};
use strongroom_domain::state::keyed::KeyedRow as _;
use strongroom_domain::state::memory::Memory;
use strongroom_domain::state::rows::ONLY_ROW;
use strongroom_domain::testing::day;
use strongroom_domain::{audit, cluster, computers, policy, revocation};
use strongroom_values::certificates::{ListHeading, ListVersion, list_digest};
use strongroom_values::ids::LogPosition;
use strongroom_values::sealed::Fingerprint;

use super::losing::*;
use super::*;

#[test]
fn a_refused_command_gives_no_change_and_no_old_node_closes_the_help_desk() {
    let (mut fleet, _) = with_laptop();
    let lost = fleet.losing(|fleet| {
        let revoke = Action::Enrolment(EnrolmentAction::RevokeDevice { machine: id("PC-1") });
        assert!(matches!(fleet.try_to(&caller(Role::Helpdesk, "desk"), revoke), Reply::Refused(_)));
        fleet.enrol(EnrolmentScope::NewMachines, "PC-1", 2).unwrap_err();
        fleet.set_policy(r#"{"without_quorum": "deny"}"#);
    });
    let rule = |fleet: &Fleet| policy::policy(&fleet.replica.state).unwrap().without_quorum;
    assert_eq!(
        (fleet.offer_changes(&lost, true), rule(&fleet)),
        (vec!["policy-set!".into()], WithoutQuorum::Allow)
    );
    assert_eq!((fleet.merge(&lost), rule(&fleet)), (vec!["policy-set".into()], WithoutQuorum::Deny));
    fleet.set_policy(r#"{"without_quorum": "approve"}"#);
    assert_eq!(fleet.merge(&lost), [""; 0]);
    let action = Action::SalvageChanges { changes: lost, is_handed_over: false };
    assert!(matches!(fleet.run_added(&caller(Role::Operator, "ops"), action), Reply::Refused(_)));
}

#[test]
fn the_restrictions_of_each_lost_policy_come_back_and_its_rights_do_not() {
    let (mut fleet, _) = with_laptop();
    fleet.set_policy(r#"{"limits": {"person_per_day": 5}}"#);
    let closing = fleet.losing(|fleet| fleet.set_policy(r#"{"kinds": {"self-service": []}}"#));
    let guarding = fleet.losing(|fleet| fleet.set_policy(r#"{"approval": {"machines": ["PC-*"]}}"#));
    assert_eq!([fleet.merge(&closing), fleet.merge(&guarding)], [["policy-set?"]; 2]);
    let policy = policy::policy(&fleet.replica.state).unwrap();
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
    let policy = policy::policy(&fleet.replica.state).unwrap();
    assert_eq!(policy.without_quorum, WithoutQuorum::Deny);
    assert!(policy.needs_approval(&id("A-599")) && policy.needs_approval(&id("B-599")));
}

#[test]
fn a_sign_out_comes_back_to_its_own_cluster_only() {
    let mut fleet = Fleet::new();
    let generation =
        |fleet: &Fleet| sessions::session_generation(&fleet.replica.state, &olga().0.person()).unwrap();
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
            for part in revocation::ListPart::split(&list, der) {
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

    let cluster = cluster::cluster(&fleet.replica.state).unwrap().unwrap().id;
    let used = Quota { records: HANDED_OVER_MAX.records - 1, ..Quota::default() };
    HandedOver { cluster, used }.put(&mut fleet.replica.state, ONLY_ROW);
    let kept = [1, 1, 2].map(|number| {
        let key = escrow(number).to_record(KeyState::Active, &olga().0, fleet.now, LogPosition::default());
        let keys = vec![SalvagedKey { key, history: None, seen: Vec::new(), instead_of: None }];
        fleet.run_added(&caller(Role::Node, "1"), Action::HandedOverKeys(keys))
            == Reply::Salvaged(vec![SalvageOutcome::Kept])
    });
    assert_eq!(kept, [true, false, false]);
    assert!(computers::key(&fleet.replica.state, key_id(2)).unwrap().is_none());
}

#[test]
fn a_batch_that_is_stored_in_part_counts_against_the_quota() {
    let mut fleet = Fleet::new();
    let keys = [(1, "PC-1"), (2, "pc-1")].map(|(number, machine)| {
        let mut key =
            escrow(number).to_record(KeyState::Active, &olga().0, fleet.now, LogPosition::default());
        key.machine = id(machine);
        SalvagedKey { key, history: None, seen: Vec::new(), instead_of: None }
    });
    let reply = fleet.run_added(&caller(Role::Node, "1"), Action::HandedOverKeys(keys.into()));
    assert!(matches!(reply, Reply::OldDataKey { .. }), "{reply:?}");
    assert_eq!(HandedOver::read(&fleet.replica.state, ONLY_ROW).unwrap().unwrap().used.records, 2);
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
    let at = audit::heads(&fleet.replica.state).unwrap().last_stamp;
    assert_eq!(first.due.0, at.0 + strongroom_values::tally::DAY_MS);

    let (state, position) = (&mut fleet.replica.state, LogPosition { term: 9, index: 99 });
    let hour_later = first.due.0 + strongroom_values::tally::HOUR_MS;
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
        let mut replica = TestReplica::new();
        replica.keep_audit_for(30, 0);
        days.iter().for_each(|on| drop(replica.apply_at(Role::HelpdeskAdvanced, day(*on), reveal(1))));
        assert!(!expires || replica.expire_on(50) == 5);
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
