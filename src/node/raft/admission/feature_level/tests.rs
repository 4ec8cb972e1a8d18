use super::*;
use crate::server::in_process::{DEADLINE, Fixture, POLL, Running, until};

/// The level of a release that does not exist yet.
const NEXT: FeatureLevel = FeatureLevel(FeatureLevel::SUPPORTED.0 + 1);

#[test]
fn members_without_a_newer_level_hold_it_back_once_another_supports_it() {
    let [now, next, later] = [0, 1, 2].map(|above| Some(FeatureLevel(FeatureLevel::FIRST.0 + above)));
    let ids = |members: &[(NodeId, Option<FeatureLevel>)]| -> Vec<NodeId> {
        held_back(FeatureLevel::FIRST, members).into_iter().map(|held| held.node).collect()
    };
    assert_eq!(ids(&[(1, next), (2, now), (3, None)]), [2, 3]);
    assert_eq!(ids(&[(1, next), (2, later)]), [0; 0]);
    assert_eq!(ids(&[(1, now), (2, now), (3, None)]), [0; 0], "nobody supports more");
}

#[test]
fn the_refusal_to_start_names_the_remedy() {
    let error = check(NEXT, FeatureLevel::SUPPORTED).unwrap_err().to_string();
    assert!(error.contains(&format!("Install a release that supports level {NEXT}")), "{error}");
    let error = check(FeatureLevel::FIRST, FeatureLevel(FeatureLevel::FIRST.0 - 1)).unwrap_err().to_string();
    assert!(error.contains("hold_feature_level"), "{error}");
    check(FeatureLevel::FIRST, FeatureLevel::SUPPORTED).unwrap();
}

/// Starts node `id` as a release that supports the next level, and is held at `level`. No file may ask for [`NEXT`].
async fn start_at(fixture: &Fixture, id: NodeId, level: FeatureLevel) -> Running {
    let mut config = fixture.config(id);
    config.upgrade.hold_feature_level = Some(level.0.into());
    Running::start(&config).await.unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_level_rises_when_the_last_hold_ends_and_an_older_release_then_does_not_start() {
    let fixture = Fixture::new(3);
    let [first, second, third] = fixture.three().await;
    tokio::join!(first.stop(), second.stop(), third.stop());
    // Node 3 is still down, so one of the others becomes the leader.
    let upgraded = [start_at(&fixture, 1, NEXT).await, start_at(&fixture, 2, NEXT).await];
    let assert_held_back = async |supports| {
        let deadline = Instant::now() + DEADLINE;
        loop {
            if let Some(leader) = upgraded.iter().find(|running| running.node.leads())
                && raise_if_supported(&leader.node).await.unwrap() == [HeldBack { node: 3, supports }]
            {
                return assert_eq!(leader.node.feature_level().unwrap(), FeatureLevel::SUPPORTED);
            }
            assert!(Instant::now() < deadline, "node 3 never held the level back");
            tokio::time::sleep(POLL).await;
        }
    };
    assert_held_back(None).await;
    let held = start_at(&fixture, 3, FeatureLevel::SUPPORTED).await;
    assert_held_back(Some(FeatureLevel::SUPPORTED)).await;
    let operator = fixture.client("operator", &[1]);
    let told = format!("node 3 supports only feature level {}", FeatureLevel::SUPPORTED);
    let deadline = Instant::now() + DEADLINE;
    while !operator.status().await.unwrap().warnings.iter().any(|warning| warning.contains(&told)) {
        assert!(Instant::now() < deadline, "the status never said that {told}");
        tokio::time::sleep(POLL).await;
    }

    held.stop().await;
    let last = start_at(&fixture, 3, NEXT).await;
    for running in upgraded.iter().chain([&last]) {
        until("the level is raised", || running.node.feature_level().unwrap() == NEXT).await;
    }
    last.stop().await;
    let refused = Running::start(&fixture.config(3)).await.err().expect("it supports less than its data");
    assert!(refused.to_string().contains(&format!("the cluster is at level {NEXT}")), "{refused}");
    for running in upgraded {
        running.stop().await;
    }
}
