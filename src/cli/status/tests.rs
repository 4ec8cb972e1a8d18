//! The status as text and as JSON.

use strongroom_protocol::proto::{KeyringStatus, RoundTrip};

use super::*;

/// A node with a value of its own in every field, if it is reachable.
fn node(id: u64, role: &str, applied: u64) -> NodeStatus {
    let away = NodeStatus {
        id,
        role: role.into(),
        zone: "west-1".into(),
        api_address: format!("192.168.100.{id}:7420"),
        peer_address: format!("192.168.100.{id}:7421"),
        voter: true,
        last_contact_ms: (id < 3).then_some(61_000),
        ..NodeStatus::default()
    };
    if role == "unreachable" {
        return away;
    }
    NodeStatus {
        reachable: true,
        applied,
        committed: applied + 1,
        last_log: applied + 2,
        digest: "ab".repeat(32),
        version: "0.1.0".into(),
        purged: 10,
        snapshot: 11,
        certificate_expires_at: 1_700_000_000,
        disk_free_bytes: 123 << 30,
        disk_size_bytes: 456 << 30,
        disk_used_bytes: 17 << 20,
        overlay_bytes: 12,
        overlay_max_bytes: 100,
        agreement: "agrees".into(),
        feature_level: 13,
        journal_own: 14,
        journal_told: 15,
        journal_oldest_age_ms: Some(16),
        keys_opened: 17,
        opened_all_at_ms: Some(1_700_000_000_018),
        keys_not_opened: 19,
        not_opened: vec!["b0b1c2d3-0000-4000-8000-000000000020".into()],
        clock_ahead_ms: -21,
        states_set_aside: 22,
        keys_set_aside: 23,
        stuck_ms: Some(24),
        ..away
    }
}

fn status() -> StatusResponse {
    let troubled = NodeStatus {
        quarantine: "its state differs".into(),
        doubt: "its log came back short".into(),
        journal_fault: "its disk is full".into(),
        opening_fault: "its identity is gone".into(),
        clock_fault: "its clock is wrong".into(),
        journal_begun_anew: true,
        ..node(2, "follower", 12_345_670)
    };
    StatusResponse {
        backup: Some(BackupStatus {
            node: 2,
            index: 7,
            at_ms: 1_000,
            age_ms: 10_800_000,
            drilled_at_ms: None,
        }),
        cluster: "b0b1c2d3-0000-4000-8000-000000000001".into(),
        cluster_name: "demo".into(),
        leader: Some(1),
        term: 3,
        nodes: vec![node(1, "leader", 12_345_678), troubled, node(3, "unreachable", 0)],
        failure_tolerance: 1,
        answered_by: 2,
        feature_level: 2,
        keyring: Some(KeyringStatus {
            key_version: 2,
            keys_under_old_data_keys: Some(70),
            has_old_data_keys: true,
            ..KeyringStatus::default()
        }),
        health: "degraded".into(),
        warnings: vec![
            "node 3 is offline: last contact 61 seconds ago".into(),
            "node 2 is quarantined and serves no reads: its state differs from that of the others (at \
             index 12345678; to be replaced by a peer's)"
                .into(),
        ],
        ..StatusResponse::default()
    }
}

fn text_of(status: &StatusResponse) -> String {
    StatusReport::of(status).text()
}

/// Scripts rely on the names, formats and `null`s of the JSON.
#[test]
fn the_status_is_printed_as_ever() {
    let alone = StatusResponse { answered_by: 2, ..StatusResponse::default() };
    let printed = [status(), alone].map(|status| {
        let trips = [RoundTrip { from: 1, to: 2, ms: 0 }, RoundTrip { from: 2, to: 1, ms: 300 }];
        let status = StatusResponse { round_trips: trips.into(), ..status };
        let report = StatusReport::of(&status);
        format!("{}\n{:#}\n", report.text(), serde_json::to_value(&report).unwrap())
    });
    assert_eq!(printed.concat(), include_str!("status.txt"));
    let text = text_of(&status());
    assert!(text.lines().all(|line| line.chars().count() <= 80), "{text}");
}

#[test]
fn each_warning_has_its_first_step_once_and_a_pause_hides_the_other_warnings() {
    let step = |warning: &str, command: &str| WarningStep {
        warning: warning.into(),
        advice: "Run:".into(),
        command: command.into(),
    };
    let steps = [
        step("no leader", "start"),
        step("no leader", "restore"),
        step("2 is away", "start"),
        step(PAUSED, "stop"),
    ];
    let shown = |warnings: &[&str], shows_all_steps| {
        let status =
            StatusResponse { warnings: warnings.iter().map(ToString::to_string).collect(), ..status() };
        let lines =
            StatusReport { steps: &steps, shows_all_steps, ..StatusReport::of(&status) }.warning_lines();
        lines.join(" ").split_whitespace().collect::<Vec<_>>().join(" ")
    };
    let outage = ["no leader", "2 is away"];
    assert!(
        shown(&outage, false)
            .starts_with("warning: no leader Run: start warning: 2 is away If that does not help")
    );
    assert_eq!(
        shown(&outage, true),
        "warning: no leader Run: start Run: restore warning: 2 is away Run: start"
    );
    assert_eq!(shown(&["no leader", PAUSED], false), "warning: this node is paused Run: stop");
}

#[test]
fn a_failing_duty_is_listed_with_its_node() {
    let (status, since_ms) = (status(), 1_700_000_000_000);
    let failing = [FailingDuty { node: 2, name: "census".into(), error: "no space".into(), since_ms }];
    let status = StatusResponse { failing_duties: failing.into(), ..status };
    let json = serde_json::to_value(StatusReport::of(&status)).unwrap();
    let since = Timestamp(since_ms).to_string();
    let expected = serde_json::json!([{ "name": "census", "error": "no space", "since": since }]);
    assert_eq!(json["nodes"][1]["failing_duties"], expected);
    assert_eq!(json["nodes"][0]["failing_duties"], serde_json::json!([]));
}

#[test]
fn the_advice_of_the_node_is_shown_and_is_no_warning() {
    let (status, advice) = (status(), ["two-person control is off".to_owned()]);
    let status = StatusResponse { advice: advice.to_vec(), ..status };
    let report = StatusReport::of(&status);
    assert!(report.text().contains("\nadvice: two-person control is off\n"), "{}", report.text());
    assert_eq!((report.advice.last(), report.warnings.len()), (advice.last(), status.warnings.len()));
}

#[test]
fn an_end_user_reads_the_health_and_no_empty_table() {
    let nodes = vec![NodeStatus { id: 1, api_address: "node1:7420".into(), ..NodeStatus::default() }];
    let text = text_of(&StatusResponse { nodes, ..status() });
    assert_eq!(text, "Cluster  demo (b0b1c2d3-0000-4000-8000-000000000001)\nHealth   degraded");
}

#[test]
fn sizes_are_readable_and_nothing_is_divided_by_zero() {
    let sizes = [0, 1, 1_023, 1 << 20, 5 << 39, u64::MAX].map(size);
    assert_eq!(sizes, ["0.0 KiB", "0.0 KiB", "1.0 KiB", "1.0 MiB", "2.5 TiB", "16777216.0 TiB"]);
}

#[test]
fn offline_nodes_count_as_failures() {
    let (up, away) = (|id| node(id, "follower", 7), |id| node(id, "unreachable", 0));
    let told = |nodes| StatusReport::of(&StatusResponse { nodes, ..status() }).tolerance();
    assert_eq!(told(vec![up(1), up(2), up(3)]), "1 node can fail");
    let alone = StatusResponse { nodes: vec![up(1)], failure_tolerance: 0, ..status() };
    assert_eq!(StatusReport::of(&alone).tolerance(), "none: if one node fails, no key can be escrowed");
    assert_eq!(told(vec![up(1), up(2), away(3)]), "none: if one more node fails, no key can be escrowed");
    assert_eq!(
        told(vec![up(1), away(2), away(3)]),
        "none: no key can be escrowed until there is a quorum again"
    );
    let nodes = vec![up(1), away(2), away(3)];
    let text = text_of(&StatusResponse { nodes, health: "no-quorum".into(), ..status() });
    assert!(text.contains("  no-quorum: 2 of 3 voting nodes are offline\n"), "{text}");
    let learner = NodeStatus { voter: false, ..away(4) };
    assert_eq!(told(vec![up(1), up(2), up(3), learner]), "1 node can fail");
}

#[test]
fn a_degraded_cluster_with_all_its_voters_points_at_the_warnings() {
    let nodes = [1, 2, 3].map(|id| node(id, "follower", 7)).to_vec();
    let text = text_of(&StatusResponse { nodes, ..status() });
    let line = "  degraded: see the warnings; all 3 voting nodes are online\n";
    assert!(text.contains(line), "{text}");
}

#[test]
fn a_wave_of_reveals_is_shown_with_its_limits_and_rotations() {
    let limits_reached = vec!["ada has reached her limit".to_owned()];
    let (status, wave) =
        (status(), RevealWave { keys_shown: 2_000, limits_reached, rotations_left: Some(1_500) });
    let text = StatusReport { wave: Some(&wave), ..StatusReport::of(&status) }.text();
    for line in ["2000 keys were revealed", "ada has reached", "1500 computers must still rotate"] {
        assert!(text.contains(&format!("\nreveals: {line}")), "{text}");
    }
}
