use super::*;

const LIVE_MS: u64 = 2_400;

fn cluster(n: u128) -> ClusterId {
    ClusterId(Uuid::from_u128(n))
}

fn member(id: NodeId) -> Member {
    Member { storage: Uuid::from_u128(id.into()), ..Member::default() }
}

/// Node `id` of a cluster with voters 1 to `voters` and learner 9. Its log ends at `last`.
fn survivor(id: NodeId, voters: NodeId, last: (u64, u64)) -> Survivor {
    let members = (1..=voters).chain([9]).map(|id| (id, member(id))).collect();
    Survivor {
        storage: member(id).storage,
        cluster: Some(cluster(1)),
        last: LogPosition { term: last.0, index: last.1 },
        committed: last.1,
        applied: last.1,
        last_write: None,
        leader: None,
        quorum_age_ms: None,
        unfit: None,
        can_rebuild: true,
        in_doubt: false,
        membership: KnownMembership { voters: vec![(1..=voters).collect()], members },
    }
}

/// What `node` finds if only the nodes in `logs` survive.
fn survey(node: NodeId, voters: NodeId, logs: &[(NodeId, (u64, u64))]) -> Survey {
    let of =
        |id: NodeId| logs.iter().find(|(other, _)| *other == id).map(|(_, last)| survivor(id, voters, *last));
    let others = (1..=voters).chain([9]).filter(|id| *id != node);
    let asked =
        others.map(|id| (id, SurveyedMember { member: member(id), found: of(id).ok_or("away".to_owned()) }));
    Survey { node, running: false, local: of(node).expect("itself"), asked: asked.collect() }
}

fn objections(survey: &Survey) -> Vec<Objection> {
    survey.objections(&Allowed::default(), LIVE_MS)
}

#[test]
fn a_lone_survivor_of_three_can_be_recovered_and_reports_the_possible_loss() {
    let survey = survey(1, 3, &[(1, (4, 90))]);
    assert_eq!(objections(&survey), []);
    assert_eq!((survey.most(), survey.loss(1)), (1, Loss::After(90)));
}

#[test]
fn a_surviving_quorum_must_be_started_instead() {
    let survey = survey(1, 3, &[(1, (4, 90)), (3, (4, 80))]);
    assert_eq!(objections(&survey), [Objection::Quorum(BTreeSet::from([1, 3]))]);
}

#[test]
fn the_most_complete_log_is_found_by_term_then_by_index() {
    let survey = survey(1, 5, &[(1, (4, 90)), (2, (5, 70))]);
    assert_eq!(survey.most(), 2);
    let ahead = Objection::Ahead {
        node: 2,
        last: LogPosition { term: 5, index: 70 },
        own: LogPosition { term: 4, index: 90 },
    };
    assert_eq!(objections(&survey), [ahead]);
    let allowed = Allowed { losing_entries_of: BTreeSet::from([2]), ..Allowed::default() };
    assert_eq!(survey.objections(&allowed, LIVE_MS), []);
}

#[test]
fn two_of_four_voters_have_every_acknowledged_entry() {
    let survey = survey(1, 4, &[(1, (4, 90)), (2, (4, 80))]);
    assert_eq!(objections(&survey), []);
    assert_eq!(survey.loss(1), Loss::Nothing);
    assert_eq!(survey.loss(2), Loss::After(80), "its log is not the most complete");
}

#[test]
fn a_recently_seen_leader_or_quorum_prevents_the_recovery() {
    let mut survey = survey(1, 5, &[(1, (4, 90)), (2, (4, 90))]);
    let mut found = survivor(2, 5, (4, 90));
    found.quorum_age_ms = Some(LIVE_MS + 1);
    survey.asked.get_mut(&2).unwrap().found = Ok(found.clone());
    assert_eq!(objections(&survey), []);
    found.quorum_age_ms = Some(LIVE_MS);
    survey.asked.get_mut(&2).unwrap().found = Ok(found.clone());
    assert!(matches!(objections(&survey)[..], [Objection::Live { node: 2, leader: None, .. }]));
    (found.leader, found.quorum_age_ms) = (Some(3), None);
    survey.asked.get_mut(&2).unwrap().found = Ok(found);
    assert!(matches!(objections(&survey)[..], [Objection::Live { node: 2, leader: Some(3), .. }]));
}

#[test]
fn nodes_with_another_history_or_disk_are_no_survivors() {
    let mut survey = survey(1, 3, &[(1, (4, 90)), (2, (4, 90)), (3, (4, 95))]);
    survey.asked.get_mut(&2).unwrap().found.as_mut().unwrap().cluster = Some(cluster(2));
    survey.asked.get_mut(&3).unwrap().found.as_mut().unwrap().storage = Uuid::from_u128(77);
    assert_eq!(survey.survivors().into_keys().collect::<Vec<_>>(), [1]);
    assert_eq!(objections(&survey), [Objection::Recovered { node: 2, cluster: cluster(2) }]);
}

#[test]
fn a_learner_is_used_only_without_a_surviving_voter_and_with_a_flag() {
    let allowed = Allowed { from_learner: true, ..Allowed::default() };
    let alone = survey(9, 3, &[(9, (4, 90))]);
    assert_eq!(objections(&alone), [Objection::Learner { voter: None }]);
    assert_eq!(alone.objections(&allowed, LIVE_MS), []);
    let beside_a_voter = survey(9, 3, &[(9, (4, 90)), (2, (4, 90))]);
    assert_eq!(beside_a_voter.objections(&allowed, LIVE_MS), [Objection::Learner { voter: Some(2) }]);
}

#[test]
fn both_halves_of_a_joint_configuration_count() {
    let mut survey = survey(1, 5, &[(1, (4, 90)), (2, (4, 90))]);
    let halves = vec![BTreeSet::from([1, 2, 3]), BTreeSet::from([3, 4, 5])];
    survey.local.membership.voters = halves.clone();
    survey.asked.get_mut(&2).unwrap().found.as_mut().unwrap().membership.voters = halves;
    assert_eq!(objections(&survey), [], "no majority of the second half");
    assert_eq!(survey.loss(1), Loss::Nothing, "node 1 or 2 has every entry that both halves agreed on");
    // One survivor has more of the log and knows that the change is complete. Its membership counts.
    survey.asked.get_mut(&2).unwrap().found.as_mut().unwrap().membership.voters =
        vec![BTreeSet::from([1, 2, 3])];
    assert_eq!(objections(&survey), [Objection::Quorum(BTreeSet::from([1, 2]))]);
}

#[test]
fn a_node_that_runs_or_is_no_member_is_refused() {
    let mut survey = survey(1, 3, &[(1, (4, 90))]);
    survey.running = true;
    survey.local.membership.members.remove(&1);
    assert_eq!(objections(&survey), [Objection::Running, Objection::NoMember]);
}

#[test]
fn a_wrong_state_that_cannot_be_rebuilt_is_refused() {
    let mut survey = survey(1, 3, &[(1, (4, 90))]);
    (survey.local.unfit, survey.local.can_rebuild) = (Some("its state differs".to_owned()), false);
    assert_eq!(objections(&survey), [Objection::Unfit("its state differs".to_owned())]);
}

#[test]
fn a_node_with_a_wrong_state_is_refused_only_if_another_is_as_complete() {
    let judged = |logs: &[(NodeId, (u64, u64))]| {
        let mut survey = survey(1, 5, logs);
        survey.local.unfit = Some("its state differs".to_owned());
        (objections(&survey), survey.most())
    };
    let unfit = Objection::Unfit("its state differs".to_owned());
    assert_eq!(judged(&[(1, (4, 90)), (2, (4, 90))]), (vec![unfit], 2));
    assert_eq!(judged(&[(1, (4, 90)), (2, (4, 89))]), (vec![], 1));
    assert_eq!(judged(&[(1, (4, 90))]), (vec![], 1));
}

#[test]
fn a_recovering_voter_does_not_count_for_the_quorum() {
    let mut survey = survey(1, 3, &[(1, (4, 90)), (2, (4, 90))]);
    assert_eq!(objections(&survey), [Objection::Quorum(BTreeSet::from([1, 2]))]);
    survey.asked.get_mut(&2).unwrap().found.as_mut().unwrap().in_doubt = true;
    assert_eq!(objections(&survey), []);
    survey.local.in_doubt = true;
    assert_eq!(survey.loss(1), Loss::After(90));
}
