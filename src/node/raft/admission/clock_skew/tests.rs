use proptest::prelude::*;
use strongroom_domain::audit;
use strongroom_domain::callers::source::RecordedSource;
use strongroom_domain::dispatch::{Action, Command};
use strongroom_domain::reveals::Reveal;
use strongroom_store::format::record;
use strongroom_values::ids::{KeyId, RequestId};
use tokio::time::Instant;
use uuid::Uuid;

use super::*;
use crate::raft::consensus::leader::Forwarded;
use crate::raft::{Node, NodeError};
use crate::server::in_process::{Fixture, Running, until};

const HOUR: i64 = 3_600_000;

fn reading(wall: u64, boot: u64) -> ClockReading {
    ClockReading { wall: Timestamp(wall), boot: Duration::from_millis(boot) }
}

#[test]
fn a_clock_is_wrong_only_if_a_majority_is_on_one_side_of_it() {
    // Offsets from the voters that answered, whether this node votes, how many voters there are,
    // and the skew.
    let table: [(&[i64], bool, usize, Option<i64>); 17] = [
        (&[], true, 1, Some(0)),
        (&[0, 0], true, 3, Some(0)),
        (&[HOUR, HOUR], true, 3, Some(HOUR)),
        (&[HOUR, 2 * HOUR], true, 3, Some(HOUR)),
        (&[-HOUR, -2 * HOUR], true, 3, Some(-HOUR)),
        // A clock in the middle is right, and so is one that another voter agrees with.
        (&[HOUR, -HOUR], true, 3, Some(0)),
        (&[HOUR, 0], true, 3, Some(0)),
        // One clock against one: nobody knows which is wrong. Without any answer, not even that is known.
        (&[HOUR], true, 3, Some(0)),
        (&[HOUR], true, 2, Some(0)),
        (&[], true, 3, None),
        (&[HOUR, HOUR, HOUR], true, 4, Some(HOUR)),
        (&[HOUR, HOUR], true, 4, Some(0)),
        (&[HOUR], true, 4, None),
        (&[HOUR, HOUR, HOUR], true, 5, Some(HOUR)),
        (&[HOUR, HOUR, -HOUR, -HOUR], true, 5, Some(0)),
        // A learner is compared with the voters, and does not count itself.
        (&[HOUR, HOUR], false, 3, Some(HOUR)),
        (&[HOUR], false, 3, None),
    ];
    for (offsets, votes, voters, skew) in table {
        assert_eq!(majority_skew(offsets, votes, voters), skew.map(Skew), "{offsets:?} {votes} {voters}");
    }
}

proptest! {
    #[test]
    fn some_running_node_may_always_lead_whatever_the_clocks_show(
        clocks in prop::collection::vec((-4_i64..4, any::<bool>()), 1..8),
        known in prop::array::uniform8(-4_i64..8),
    ) {
        let up: Vec<i64> = clocks.iter().filter(|(_, up)| *up).map(|(hours, _)| hours * HOUR).collect();
        let skews = (0..up.len()).map(|own| {
            let (mut others, known) = (up.clone(), Skew(known[own] * HOUR));
            let own = others.remove(own);
            let offsets: Vec<_> = others.into_iter().map(|other| own - other).collect();
            next_skew(known, &offsets, true, clocks.len())
        });
        let mut skews = skews.peekable();
        prop_assert!(skews.peek().is_none() || skews.any(|skew| skew.is_none_or(|skew| !skew.is_too_much())));
    }
}

#[test]
fn the_round_trip_of_an_answer_does_not_count_as_skew() {
    let began = reading(1_000_000, 500);
    let offset =
        |shown, asked, heard| began.offset_from(Timestamp(shown), reading(0, asked), reading(0, heard));
    assert_eq!(offset(1_000_000, 500, 500), 0);
    assert_eq!(
        offset(1_000_020, 510, 1_510),
        0,
        "the other clock may have been read at any time in that second"
    );
    assert_eq!(offset(1_001_020, 510, 1_510), -10);
    assert_eq!(offset(999_000, 510, 1_510), 1_010);
    assert_eq!(offset(u64::MAX, 510, 1_510), 1_001_010 - i64::MAX);
    assert_eq!(offset(0, 500, 500), 1_000_000);
}

#[test]
fn setting_the_clock_changes_its_skew_at_once() {
    let began = reading(1_000_000, 500);
    assert_eq!(skew_at(Skew(0), began, reading(1_002_000, 2_500)), Skew(0), "time passes");
    assert_eq!(skew_at(Skew(0), began, reading(4_602_000, 2_500)), Skew(HOUR), "the clock was set ahead");
    assert_eq!(skew_at(Skew(HOUR), began, reading(1_002_000, 2_500)), Skew(HOUR));
    assert_eq!(skew_at(Skew(40_000), began, reading(962_000, 2_500)), Skew(0), "the clock was corrected");
    assert!(Skew(30_001).is_too_much() && Skew(-30_001).is_too_much());
    assert!(!Skew(30_000).is_too_much() && !Skew(-30_000).is_too_much());
    assert!(is_credible(Timestamp(30_000), Timestamp(0)) && !is_credible(Timestamp(30_001), Timestamp(0)));
}

/// A command with the timestamp `at` that changes nothing and only records a denial.
fn command(through: &Node, at: Timestamp) -> Command {
    let reveal = Reveal { key_id: KeyId(Uuid::new_v4()), user: None, reason: "lost PIN".to_owned() };
    Command {
        request: RequestId(Uuid::new_v4()),
        at,
        by: "spiffe://test/helpdesk-advanced/desk2".parse().unwrap(),
        source: RecordedSource { node: through.options().id, address: "192.0.2.1:1".to_owned() }.into(),
        action: Action::Reveal(reveal),
    }
}

fn last_stamp(node: &Node) -> Timestamp {
    audit::heads(&node.view().unwrap()).unwrap().last_stamp
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_leader_replaces_a_timestamp_from_the_future() {
    let fixture = Fixture::new(1);
    fixture.initialize(1).await;
    let leader = fixture.serve(1).await;
    until("the node leads", || leader.node.leader_in_contact() == Some(1)).await;
    let forward = async |ahead_ms: u64| {
        let at = Timestamp(crate::raft::now().0 + ahead_ms);
        let forwarded = Forwarded::decode(record::encode(&command(&leader.node, at)).into()).unwrap();
        leader.node.commit_forwarded(forwarded).await.unwrap();
        last_stamp(&leader.node).0
    };
    let day = 24 * 3_600_000;
    assert!(forward(day).await <= crate::raft::now().0, "the leader's own time takes its place");
    let own = command(&leader.node, Timestamp(crate::raft::now().0 + day));
    leader.node.propose_within(&own, CLOCK_BOUND).await.unwrap();
    assert!(
        last_stamp(&leader.node) <= crate::raft::now(),
        "its clock was corrected while the command waited"
    );
    let within = forward(20_000).await;
    assert!(within > crate::raft::now().0, "a difference within the bound is accepted");
    leader.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_with_a_wrong_clock_neither_stamps_commands_nor_leads() {
    let fixture = Fixture::new(3);
    let [first, second, third] = fixture.three().await;
    let refused = async |Running { node, .. }: &Running| {
        let answer = node.propose(&command(node, node.clock().now())).await;
        matches!(answer, Err(NodeError::Clock(_)))
    };
    until("the clocks were compared", || first.node.clock().is_compared()).await;
    assert_eq!(first.node.leader(), Some(1));
    assert!(!refused(&first).await);

    first.node.clock().set_ahead(Duration::from_secs(3_600));
    assert!(refused(&first).await, "the node refuses at once: its timestamps would be an hour ahead");
    for Running { node, .. } in [&first, &second, &third] {
        until("another node leads", || node.leader_in_contact().is_some_and(|leader| leader != 1)).await;
    }
    assert!(refused(&first).await && !refused(&second).await && !refused(&third).await);
    assert!(first.node.clock_fault().unwrap().to_string().starts_with("its clock is 3600 seconds ahead of"));
    assert!(last_stamp(&second.node).0 <= crate::raft::now().0, "none of its timestamps was committed");

    first.node.clock().set_ahead(Duration::ZERO);
    assert!(!refused(&first).await, "the clock is right again");
    for running in [first, second, third] {
        running.stop().await;
    }
}

#[test]
fn a_clock_that_has_stepped_ahead_is_wrong_until_a_majority_confirms_it() {
    // The known skew, the offsets from the voters that answered, how many voters there are, and the new skew.
    let table: [(i64, &[i64], usize, Option<i64>); 10] = [
        (HOUR, &[HOUR], 3, Some(HOUR)),
        (HOUR, &[HOUR, HOUR], 5, Some(HOUR)),
        (HOUR, &[2 * HOUR, 2 * HOUR], 3, Some(2 * HOUR)),
        // The step was a correction.
        (HOUR, &[0], 3, Some(0)),
        (HOUR, &[HOUR, 0], 3, Some(0)),
        (HOUR, &[], 1, Some(0)),
        // The other clock has fallen behind, or this one has.
        (0, &[HOUR], 3, Some(0)),
        (-HOUR, &[-HOUR], 3, Some(0)),
        // Survivors without a quorum must serve.
        (HOUR, &[], 3, None),
        (HOUR, &[HOUR], 5, None),
    ];
    for (known, offsets, voters, skew) in table {
        assert_eq!(
            next_skew(Skew(known), offsets, true, voters),
            skew.map(Skew),
            "{known} {offsets:?} {voters}"
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn with_a_voter_down_a_leader_whose_clock_jumps_ahead_gives_way() {
    let fixture = Fixture::new(3);
    let [first, second, third] = fixture.three().await;
    third.stop().await;
    until("the clocks were compared", || first.node.clock().is_compared()).await;
    first.node.clock().set_ahead(Duration::from_secs(3_600));
    until("the other node leads", || second.node.leader_in_contact() == Some(2)).await;
    second.node.propose_within(&command(&second.node, crate::raft::now()), CLOCK_BOUND).await.unwrap();

    second.stop().await;
    until("the last node serves", || first.node.clock_fault().is_none()).await;
    let second = fixture.serve(2).await;
    let deadline = Instant::now() + Duration::from_secs(120);
    while !matches!(
        first.node.propose(&command(&first.node, first.node.clock().now())).await,
        Err(NodeError::Clock(_))
    ) {
        assert!(Instant::now() < deadline, "it has forgotten the jump");
    }
    assert!(last_stamp(&first.node) <= crate::raft::now(), "none of its timestamps was committed");
    for running in [first, second] {
        running.stop().await;
    }
}

#[test]
fn a_leader_waits_for_a_comparison_only_with_a_reason_and_not_for_ever() {
    let clock = Clock::default();
    assert!(!clock.is_trusted(), "it has just started");
    clock.set_skew(Some(Skew(0)), clock.reading(), true);
    clock.set_skew(None, clock.reading(), true);
    assert!(clock.is_trusted(), "a late answer stops no writes");

    clock.set_skew(Some(Skew(0)), clock.reading(), true);
    clock.set_ahead(Duration::from_secs(3_600));
    for leads in [false, true] {
        for _ in 0..LEADER_MISSES_MAX {
            assert!(!clock.is_trusted());
            clock.set_skew(None, clock.reading(), leads);
            assert_eq!(clock.skew(), Skew(0), "a survivor serves");
        }
    }
    assert!(clock.is_trusted(), "a quorum follows it, and never tells the time");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_status_says_until_when_cluster_time_stands_still() {
    let fixture = Fixture::new(1);
    fixture.initialize(1).await;
    let only = fixture.serve(1).await;
    let client = fixture.client("operator", &[1]);
    let advice = async || client.status().await.unwrap().advice.concat();
    assert!(!advice().await.contains("time is frozen"));
    only.node.clock().set_ahead(Duration::from_secs(3_600));
    until("the only clock counts as right", || only.node.clock().is_trusted()).await;
    let ahead = only.node.clock().now();
    only.node.propose_within(&command(&only.node, ahead), CLOCK_BOUND).await.unwrap();
    only.node.clock().set_ahead(Duration::ZERO);
    until("so does the corrected clock", || only.node.clock().is_trusted()).await;
    assert!(advice().await.contains(&format!("time is frozen until {}", ahead.minute())));
    only.stop().await;
}
