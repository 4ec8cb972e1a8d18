use proptest::prelude::*;

use super::*;
use crate::raft::membership::refused::Obstacle;

const UNREACHABLE: MemberHealth =
    MemberHealth { reachable: false, lag: 0, unapplied: 0, draining: false, in_doubt: false };
const HEALTHY: MemberHealth = MemberHealth { reachable: true, ..UNREACHABLE };
const LAGGING: MemberHealth =
    MemberHealth { lag: LAG_MAX_ENTRIES + 1, unapplied: LAG_MAX_ENTRIES + 1, ..HEALTHY };
/// Has received all entries but not applied them.
const APPLYING: MemberHealth = MemberHealth { unapplied: LAG_MAX_ENTRIES + 1, ..HEALTHY };

/// All members are healthy, and the first voter leads.
fn cluster(voters: &[NodeId], learners: &[NodeId]) -> ClusterState {
    let all: BTreeSet<NodeId> = voters.iter().chain(learners).copied().collect();
    ClusterState {
        members: MemberIds {
            voters: voters.iter().copied().collect(),
            learners: learners.iter().copied().collect(),
            leader: voters.first().copied(),
        },
        health: all.iter().map(|node| (*node, HEALTHY)).collect(),
        registered: all,
        departed: BTreeSet::new(),
    }
}

fn with(mut state: ClusterState, node: NodeId, health: MemberHealth) -> ClusterState {
    state.health.insert(node, health);
    state
}

fn add(node: NodeId) -> ResolvedChange {
    ResolvedChange::Add { node, learner: false }
}

fn replace(old: NodeId, new: NodeId) -> ResolvedChange {
    ResolvedChange::Replace { old, new, joins: true }
}

#[track_caller]
fn refused(state: &ClusterState, change: ResolvedChange, why: &str) -> Refused {
    let refused = plan(state, change, false).expect_err(why);
    assert!(refused.reason.contains(why), "{} does not say {why:?}", refused.reason);
    assert!(!refused.instead.is_empty(), "{}: the error has no hint", refused.reason);
    refused
}

#[track_caller]
fn voters_after(state: &ClusterState, change: ResolvedChange, any: bool) -> Vec<NodeId> {
    plan(state, change, any).expect("possible").after.voters.into_iter().collect()
}

#[test]
fn failure_tolerance_is_the_number_of_voters_beyond_a_majority() {
    assert_eq!([1, 2, 3, 4, 5].map(failure_tolerance), [0, 0, 1, 1, 2]);
}

#[test]
fn three_to_five_voters_are_allowed_and_even_numbers_get_a_warning() {
    assert_eq!(voters_after(&cluster(&[1], &[]), add(2), false), [1, 2]);
    assert_eq!(voters_after(&cluster(&[1, 2], &[]), add(3), false), [1, 2, 3]);
    let four = plan(&cluster(&[1, 2, 3], &[]), add(4), false).expect("possible");
    assert_eq!((four.after.quorum(), failure_tolerance(four.after.voters.len())), (3, 1));
    assert!(four.warnings[0].contains("odd"), "{:?}", four.warnings);
    let five = plan(&cluster(&[1, 2, 3, 4], &[]), add(5), false).expect("possible");
    assert!(five.warnings.is_empty());
    assert_eq!(voters_after(&cluster(&[1, 2, 3, 4, 5], &[]), ResolvedChange::Remove(5), false), [1, 2, 3, 4]);
    assert_eq!(
        voters_after(&cluster(&[1, 2, 3, 4, 5, 6, 7], &[]), ResolvedChange::Remove(7), false).len(),
        6
    );
}

#[test]
fn fewer_than_three_and_more_than_five_voters_need_a_flag() {
    let three = cluster(&[1, 2, 3], &[]);
    for change in [ResolvedChange::Remove(3), ResolvedChange::Demote(3)] {
        let refused = refused(&three, change, "fewer than 3");
        assert_eq!(refused.obstacle, Obstacle::Conflict);
        assert!(refused.instead.contains("--any-voter-count"));
        assert_eq!(voters_after(&three, change, true), [1, 2]);
    }
    let five = cluster(&[1, 2, 3, 4, 5], &[6]);
    for change in [add(7), ResolvedChange::Promote(6)] {
        refused(&five, change, "more than 5");
        assert_eq!(voters_after(&five, change, true).len(), 6);
    }
    assert_eq!(
        voters_after(&five, ResolvedChange::Add { node: 7, learner: true }, false).len(),
        5,
        "read replicas"
    );
}

#[test]
fn the_last_voter_cannot_be_removed() {
    for change in [ResolvedChange::Remove(1), ResolvedChange::Demote(1)] {
        let refused = plan(&cluster(&[1], &[2]), change, true).expect_err("the last voter");
        assert!(refused.reason.contains("last voting node"), "{}", refused.reason);
    }
}

#[test]
fn a_change_that_would_lose_the_quorum_is_refused() {
    let three = with(cluster(&[1, 2, 3], &[]), 3, UNREACHABLE);
    let four = with(cluster(&[1, 2, 3, 4], &[]), 3, UNREACHABLE);
    let refusal =
        plan(&three, ResolvedChange::Remove(2), true).expect_err("node 1 would be alone with node 3");
    assert!(refusal.reason.contains("lose its quorum"), "{}", refusal.reason);
    assert!(refusal.reason.contains("node 3 cannot be reached"), "{}", refusal.reason);
    refused(&four, ResolvedChange::Remove(4), "lose its quorum");
    refused(
        &with(cluster(&[1, 2, 3], &[]), 3, LAGGING),
        ResolvedChange::Replace { old: 2, new: 4, joins: true },
        "lags by",
    );
    // An unreachable voter may be removed or replaced.
    assert_eq!(voters_after(&three, ResolvedChange::Remove(3), true), [1, 2]);
    assert_eq!(voters_after(&three, replace(3, 4), false), [1, 2, 4]);
    assert_eq!(voters_after(&four, ResolvedChange::Remove(3), false), [1, 2, 4]);
    // With two of four voters unreachable, a fifth would make a majority of three, but three of the
    // four must first agree to add it.
    refused(&with(four, 4, UNREACHABLE), add(5), "lose its quorum");
    // With one of two voters unreachable, nothing can be changed.
    refused(&with(cluster(&[1, 2], &[]), 2, UNREACHABLE), add(3), "lose its quorum");
}

#[test]
fn a_learner_that_lags_or_is_unreachable_is_not_promoted() {
    let four = cluster(&[1, 2, 3], &[4]);
    assert_eq!(voters_after(&four, ResolvedChange::Promote(4), false), [1, 2, 3, 4]);
    let lagging = refused(&with(four.clone(), 4, LAGGING), ResolvedChange::Promote(4), "node 4 lags");
    assert!(lagging.reason.contains("257 changes") && lagging.reason.contains("at most 256"), "{lagging}");
    refused(&with(four.clone(), 4, UNREACHABLE), ResolvedChange::Promote(4), "cannot be reached");
    refused(&with(four, 4, APPLYING), ResolvedChange::Promote(4), "257 changes still to apply");
}

#[test]
fn a_change_that_is_already_made_changes_nothing_and_says_so() {
    let mut state = cluster(&[1, 2, 4], &[5]);
    state.registered.insert(3);
    state.departed.insert(3);
    for change in [
        add(2),
        ResolvedChange::Add { node: 5, learner: true },
        ResolvedChange::Promote(2),
        ResolvedChange::Demote(5),
        ResolvedChange::Remove(3),
        replace(3, 4),
        ResolvedChange::Transfer(Some(1)),
    ] {
        let plan = plan(&state, change, false).unwrap_or_else(|refused| panic!("{change:?}: {refused}"));
        assert!(plan.is_done && plan.before == plan.after, "{change:?}");
        assert!(plan.warnings[0].contains("nothing to change"), "{change:?}");
    }
}

#[test]
fn an_unknown_node_is_not_found() {
    let three = cluster(&[1, 2, 3], &[]);
    for change in [
        ResolvedChange::Promote(9),
        ResolvedChange::Demote(9),
        ResolvedChange::Remove(9),
        replace(9, 4),
        ResolvedChange::Replace { old: 3, new: 9, joins: false },
        ResolvedChange::Transfer(Some(9)),
    ] {
        assert_eq!(
            refused(&three, change, "node 9 is not a member").obstacle,
            Obstacle::NotFound,
            "{change:?}"
        );
    }
}

#[test]
fn a_node_that_was_admitted_but_never_joined_can_be_removed() {
    let mut state = cluster(&[1, 2, 3], &[]);
    state.registered.insert(4);
    let plan = plan(&state, ResolvedChange::Remove(4), false).expect("possible");
    assert!(!plan.is_done && plan.before == plan.after, "its removal is still to be recorded");
    refused(&state, replace(4, 5), "never finished joining");
}

#[test]
fn a_replacement_is_new_or_a_learner_and_never_the_same_node() {
    let state = cluster(&[1, 2, 3], &[4]);
    let swapped =
        plan(&state, ResolvedChange::Replace { old: 3, new: 4, joins: false }, false).expect("possible");
    assert!(!swapped.is_done);
    assert_eq!(swapped.after.voters, BTreeSet::from([1, 2, 4]));
    assert!(swapped.after.learners.is_empty());
    refused(&state, replace(3, 3), "cannot replace itself");
    refused(&state, replace(3, 2), "already a voting node");
    let learner = plan(&state, replace(4, 5), false).expect("a learner is replaced by a learner");
    assert_eq!(learner.after.learners, BTreeSet::from([5]));
    assert_eq!(learner.after.voters, learner.before.voters);
    let mut state = cluster(&[1, 2], &[]);
    state.registered.insert(3);
    state.departed.insert(3);
    refused(&state, replace(3, 4), "was already removed");
}

#[test]
fn a_leader_that_loses_its_vote_first_hands_over_to_a_healthy_voter() {
    let five = cluster(&[1, 2, 3, 4, 5], &[]);
    for change in [ResolvedChange::Remove(1), ResolvedChange::Demote(1), replace(1, 6)] {
        let plan = plan(&five, change, false).expect("possible");
        let successor = plan.hand_over.expect("the leader hands over");
        assert!(plan.after.voters.contains(&successor), "{change:?}");
        assert_eq!(plan.after.leader, Some(successor));
    }
    assert_eq!(plan(&five, ResolvedChange::Remove(5), false).expect("possible").hand_over, None);
    let best = with(
        with(five.clone(), 2, MemberHealth { lag: 5, ..HEALTHY }),
        3,
        MemberHealth { draining: true, ..HEALTHY },
    );
    let plan = plan(&best, ResolvedChange::Remove(1), false).expect("possible");
    assert_eq!(plan.hand_over, Some(4), "neither the voter that is stopping nor the one that lags");
    let applying = with(with(five, 2, APPLYING), 3, MemberHealth { unapplied: 5, ..HEALTHY });
    let hand_over = super::plan(&applying, ResolvedChange::Remove(1), false).expect("possible").hand_over;
    assert_eq!(hand_over, Some(4), "nor one that has still to apply entries");
}

#[test]
fn a_voter_that_is_still_applying_counts_for_the_quorum_but_cannot_lead() {
    let three = cluster(&[1, 2, 3], &[]);
    let applying = with(with(three.clone(), 2, APPLYING), 3, APPLYING);
    assert_eq!(voters_after(&applying, add(4), false), [1, 2, 3, 4], "it confirms what it receives");
    refused(
        &applying,
        ResolvedChange::Transfer(Some(3)),
        "node 3 lags behind the cluster: it has 257 changes still to apply",
    );
    // What a node that is down has applied is unknown, so the error must not mention it.
    let down = with(three.clone(), 3, MemberHealth { reachable: false, ..APPLYING });
    refused(&down, ResolvedChange::Transfer(Some(3)), "node 3 cannot be reached");
    let nobody = refused(&applying, ResolvedChange::Transfer(None), "node 2 has 257 changes still to apply");
    assert!(nobody.reason.starts_with("no other voting node can"), "{nobody}");
    let plan = plan(&with(three, 2, APPLYING), ResolvedChange::Transfer(None), false).expect("possible");
    assert_eq!(plan.after.leader, Some(3));
}

#[test]
fn the_leadership_goes_only_to_a_healthy_voter() {
    let state = cluster(&[1, 2, 3], &[4]);
    assert_eq!(plan(&state, ResolvedChange::Transfer(None), false).expect("possible").after.leader, Some(2));
    let to_three = plan(&state, ResolvedChange::Transfer(Some(3)), false).expect("possible");
    assert_eq!((to_three.after.leader, to_three.hand_over), (Some(3), None));
    assert_eq!(to_three.after.voters, to_three.before.voters);
    refused(&state, ResolvedChange::Transfer(Some(4)), "a learner cannot lead");
    refused(&with(state.clone(), 3, UNREACHABLE), ResolvedChange::Transfer(Some(3)), "cannot be reached");
    refused(&with(state.clone(), 3, LAGGING), ResolvedChange::Transfer(Some(3)), "lags");
    refused(
        &with(state, 3, MemberHealth { draining: true, ..HEALTHY }),
        ResolvedChange::Transfer(Some(3)),
        "shutting down",
    );
    refused(&cluster(&[1], &[]), ResolvedChange::Transfer(None), "no other voting node");
}

fn any_change() -> impl Strategy<Value = ResolvedChange> {
    let node = 1..10u64;
    prop_oneof![
        (node.clone(), any::<bool>()).prop_map(|(node, learner)| ResolvedChange::Add { node, learner }),
        node.clone().prop_map(ResolvedChange::Demote),
        node.clone().prop_map(ResolvedChange::Promote),
        node.clone().prop_map(ResolvedChange::Remove),
        (node.clone(), node.clone(), any::<bool>()).prop_map(|(old, new, joins)| ResolvedChange::Replace {
            old,
            new,
            joins
        }),
        proptest::option::of(node).prop_map(ResolvedChange::Transfer),
    ]
}

fn any_health() -> impl Strategy<Value = MemberHealth> {
    let entries = prop_oneof![Just(0), Just(LAG_MAX_ENTRIES), Just(LAG_MAX_ENTRIES + 1)];
    let in_doubt = proptest::bool::weighted(0.1);
    (any::<bool>(), entries.clone(), entries, any::<bool>(), in_doubt).prop_map(
        |(reachable, lag, unapplied, draining, in_doubt)| MemberHealth {
            reachable,
            lag,
            unapplied: unapplied.max(lag),
            draining,
            in_doubt,
        },
    )
}

/// Nodes 1 to 9 are each a voter, a learner, registered, removed or unknown. The first voter leads.
fn any_state() -> impl Strategy<Value = ClusterState> {
    let node = (0..6u8, any_health(), any::<bool>());
    proptest::collection::vec(node, 9).prop_map(|nodes| {
        let mut state = cluster(&[], &[]);
        for (id, (role, health, departed)) in (1..).zip(nodes) {
            match role {
                0 | 1 => drop(state.members.voters.insert(id)),
                2 => drop(state.members.learners.insert(id)),
                3 => {}
                _ => continue,
            }
            state.registered.insert(id);
            // A removed node may still be a member until the configuration is changed.
            if departed && state.members.leader.is_some() {
                state.departed.insert(id);
            }
            let leads = state.members.leader.is_none() && state.members.voters.contains(&id);
            if leads {
                state.members.leader = Some(id);
            }
            if role != 3 {
                state.health.insert(id, if leads { HEALTHY } else { health });
            }
        }
        state
    })
}

proptest! {
    #[test]
    fn an_allowed_change_keeps_a_majority_of_the_old_and_of_the_new_voters(
        state in any_state(), change in any_change(), any in any::<bool>(),
    ) {
        prop_assume!(state.members.leader.is_some());
        let Ok(plan) = plan(&state, change, any) else { return Ok(()) };
        let ChangePlan { before, after, is_done, hand_over, .. } = &plan;
        prop_assert_eq!(before, &state.members);
        prop_assert!(!after.voters.is_empty());
        prop_assert!(after.voters.is_disjoint(&after.learners));
        prop_assert!(after.leader.is_none_or(|leader| after.voters.contains(&leader)));
        prop_assert!(hand_over.is_none_or(|to| state.health[&to].may_lead() && before.voters.contains(&to)));
        if *is_done {
            prop_assert_eq!(before, after);
        }
        if before.voters == after.voters {
            return Ok(());
        }
        // At most one voter is added, and at most one removed.
        prop_assert!(before.voters.difference(&after.voters).count() <= 1);
        prop_assert!(after.voters.difference(&before.voters).count() <= 1);
        let removed = match change {
            ResolvedChange::Remove(node) | ResolvedChange::Replace { old: node, .. } => Some(node),
            _ => None,
        };
        for half in [&before.voters, &after.voters] {
            let confirming = half.iter().filter(|node| {
                Some(**node) != removed
                    && state.health.get(*node).is_none_or(|health| {
                        health.can_confirm() || (!before.voters.contains(*node) && health.reachable)
                    })
            });
            prop_assert!(confirming.count() >= quorum(half.len()));
        }
        let (old_count, new_count) = (before.voters.len(), after.voters.len());
        prop_assert!(any || new_count >= VOTERS_MIN || new_count >= old_count);
        prop_assert!(any || new_count <= VOTERS_MAX || new_count <= old_count);
        prop_assert_eq!(new_count % 2 == 0, plan.warnings.iter().any(|warning| warning.contains("odd")));
    }

    #[test]
    fn a_completed_change_has_nothing_left_to_do(state in any_state(), change in any_change()) {
        prop_assume!(state.members.leader.is_some());
        let Ok(first) = plan(&state, change, true) else { return Ok(()) };
        let mut state = ClusterState { members: first.after.clone(), ..state };
        let members: Vec<NodeId> = state.members.voters.iter().chain(&state.members.learners).copied().collect();
        state.health = members.iter().map(|node| (*node, HEALTHY)).collect();
        state.registered.extend(members);
        if let ResolvedChange::Remove(node) | ResolvedChange::Replace { old: node, .. } = change {
            state.departed.insert(node);
        }
        // Without a named successor, the leadership moves each time.
        if matches!(change, ResolvedChange::Transfer(None)) {
            return Ok(());
        }
        match plan(&state, change, true) {
            Ok(second) => prop_assert!(second.is_done),
            // Another member prevents the change. Nothing is begun either.
            Err(refused) => prop_assert_eq!(refused.obstacle, Obstacle::Conflict),
        }
    }
}

#[test]
fn a_recovering_voter_does_not_count_for_the_quorum_and_cannot_lead() {
    let four = with(cluster(&[1, 2, 3, 4], &[]), 2, MemberHealth { in_doubt: true, ..HEALTHY });
    refused(
        &four,
        ResolvedChange::Remove(4),
        "node 2 has lost recent data and does not vote until it has caught up",
    );
    refused(&four, ResolvedChange::Transfer(Some(2)), "node 2");
}

#[test]
fn a_quorum_needs_a_majority_of_each_half() {
    let halves = [BTreeSet::from([1, 2, 3]), BTreeSet::from([3, 4, 5])];
    assert!(is_quorum(&halves[..1], &BTreeSet::from([1, 2])));
    assert!(!is_quorum(&halves, &BTreeSet::from([1, 2, 3])));
    assert!(is_quorum(&halves, &BTreeSet::from([1, 3, 4])));
}
