//! What officers and approvers assign and remove.

use super::*;

#[test]
fn an_assignment_is_refused_while_two_agents_call_under_the_name() {
    let (mut cluster, adas) = adas_pc();
    let bens = cluster.install(PC, 2);
    cluster.work(&adas, ADA, 1);
    assert!(!cluster.add_user(PC, ADA));
    cluster.work(&bens, BEN, 3);
    cluster.work(&adas, ADA, 1);
    assert_eq!([ADA, BEN].map(|user| cluster.keys_of(user)), [[1], [2]]);
}

#[test]
fn an_officer_must_name_the_key_if_the_newest_may_be_another_computers() {
    let signs: [fn(&mut Cluster); 3] = [
        |cluster| _ = cluster.import([Row::list(PC, &[ADA, BEN])]),
        |cluster| _ = cluster.import([Row::key(PC, 2).user(BEN)]),
        |cluster| {
            let pc = cluster.install(PC, 2);
            cluster.work(&pc, BEN, 1);
        },
    ];
    for sign in signs {
        let mut cluster = Cluster::new();
        cluster
            .import([(1, 300), (2, 10)].map(|(key, age)| Row::key(PC, key).made_at(cluster.days_ago(age))));
        sign(&mut cluster);
        assert!(cluster.refusal_to_add(PC, ADA).contains("--key"));
        assert!(cluster.add_user_with_key(PC, ADA, 1));
        assert_eq!(cluster.keys_of(ADA), [1]);
    }
}

#[test]
fn the_user_of_the_older_key_does_not_get_the_newer_without_its_id() {
    let (mut cluster, _) = adas_pc();
    cluster.install(PC, 2);
    assert!(cluster.refusal_to_add(PC, ADA).contains("--key"));
    assert!(cluster.add_user_with_key(PC, ADA, 2) && cluster.gives(ADA, 2));
}

#[test]
fn a_sole_proposal_is_confirmed_for_the_newest_key_and_an_older_one_must_be_named() {
    let mut cluster = Cluster::new();
    cluster.import([(1, 300), (2, 10)].map(|(key, age)| Row::key(PC, key).made_at(cluster.days_ago(age))));
    cluster.import([Row::list(PC, &[BEN])]);
    assert_eq!([1, 2].map(|key| cluster.why(BEN, key)), [Reason::OlderKey, Reason::Proposed]);
    assert!(cluster.add_user(PC, BEN));
    assert_eq!((cluster.keys_of(BEN), cluster.why(BEN, 1)), (vec![2], Reason::OlderKey));
    assert!(cluster.add_user_with_key(PC, BEN, 1));
    assert_eq!(cluster.keys_of(BEN), [1]);
}

#[test]
fn a_named_key_must_be_the_computers_and_leaves_the_ties_to_its_other_drives() {
    let (mut cluster, mut pc) = (Cluster::new(), Pc::new(PC, 1, Enrolment::ByHand));
    pc.data = Some((2, false));
    cluster.escrow_keys(&pc);
    cluster.import([Row::key("pc-2", 3)]);
    assert_eq!([1, 2, 3].map(|key| cluster.add_user_with_key(PC, BEN, key)), [true, true, false]);
    assert_eq!(cluster.keys_of(BEN), [1, 2]);
}

#[test]
fn an_assignment_that_would_tie_nothing_is_refused_with_its_next_step() {
    let (mut lost, _) = adas_pc();
    assert!(lost.lose(PC));
    assert!(
        lost.refusal_to_add(PC, BEN).contains("machine reactivate") && !lost.add_user_with_key(PC, BEN, 1)
    );

    let mut undated = Cluster::new();
    undated.import([1, 2].map(|key| Row::key(PC, key)));
    assert!(undated.refusal_to_add(PC, BEN).contains("which of its system drive's keys is the newest"));

    let mut closed = adas_imported_pc();
    closed.work(&Pc::new(PC, 2, Enrolment::ByHand), BEN, 1);
    assert!(closed.refusal_to_add(PC, BEN).contains("no longer reports"));

    let mut salvaged = Cluster::new();
    let backup = salvaged.back_up();
    salvaged.import([Row::key(PC, 1)]);
    let disk = salvaged.restore(&backup);
    salvaged.salvage(&disk, true);
    assert!(salvaged.refusal_to_add(PC, BEN).contains("key accept"));
}

#[test]
fn a_computer_without_a_key_can_be_assigned() {
    let mut cluster = Cluster::new();
    cluster.import([Row::list(PC, &[])]);
    assert!(cluster.add_user(PC, BEN));
}

#[test]
fn an_assignment_does_not_tie_a_data_drive_that_is_gone() {
    let (mut cluster, mut pc) = (Cluster::new(), Pc::new(PC, 1, Enrolment::ByHand));
    pc.data = Some((2, false));
    cluster.escrow_keys(&pc);
    pc.data = None;
    cluster.work(&pc, BEN, 1);
    assert!(cluster.add_user(PC, BEN));
    assert_eq!(cluster.keys_of(BEN), [1]);
}

#[test]
fn a_joiner_whose_name_was_never_released_loses_their_ties_when_they_leave() {
    let (mut cluster, joiner) = (Cluster::new(), Person("ada", 2001));
    cluster.import_accounts(&[(joiner, true)]);
    cluster.install(PC, 1);
    assert!(cluster.add_user(PC, joiner));
    assert_eq!(cluster.keys_of(joiner), [1]);
    cluster.import_accounts(&[(joiner, false)]);
    assert_eq!(cluster.keys_of(joiner), NOTHING);
}

/// Nothing shows which of two undated keys is the newest, so their rows only propose.
#[test]
fn a_row_that_ties_nobody_ends_an_officers_tie_when_its_user_changes() {
    for keys in [[1, 2], [2, 1]] {
        let (mut cluster, file) = (Cluster::new(), |user| keys.map(|key| Row::key(PC, key).user(user)));
        cluster.import(file(BEN));
        assert!(cluster.add_user_with_key(PC, ADA, 2));
        cluster.import(file(BEN));
        assert_eq!(cluster.keys_of(ADA), [2], "a repeated row is no news");
        cluster.import(file(Person("dora", 1005)));
        assert_eq!(cluster.keys_of(ADA), NOTHING);
    }
}

#[test]
fn an_undated_key_that_an_import_brings_after_an_agents_must_be_named() {
    let mut cluster = Cluster::new();
    cluster.install(PC, 2);
    cluster.wait(1);
    cluster.import([Row::key(PC, 1)]);
    assert!(cluster.refusal_to_add(PC, ADA).contains("which of its system drive's keys is the newest"));
    assert!(cluster.add_user_with_key(PC, ADA, 2));
    assert_eq!(cluster.keys_of(ADA), [2]);
}

#[test]
fn repeated_rows_that_only_propose_leave_an_officers_ties_of_a_shared_computer() {
    let mut cluster = Cluster::new();
    let file = [(1, ADA), (2, ADA), (1, BEN), (2, BEN)].map(|(key, user)| Row::key(PC, key).user(user));
    cluster.import(file.clone());
    cluster.import(file.clone());
    assert!([ADA, BEN].into_iter().all(|user| cluster.add_user_with_key(PC, user, 2)));
    cluster.wait(1);
    cluster.import(file);
    assert_eq!([ADA, BEN].map(|person| cluster.keys_of(person)), [[2], [2]]);
}
