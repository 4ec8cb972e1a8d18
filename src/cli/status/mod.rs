//! `strongroom status`: nodes, roles, lag, digests and the failure tolerance.

use std::collections::BTreeMap;

use serde::Serialize;
use strongroom_domain::values::ids::Timestamp;
use strongroom_protocol::proto::json::known;
use strongroom_protocol::proto::latest::{FailingDuty, RoundTrip, WarningStep};
use strongroom_protocol::proto::{BackupStatus, KeyringStatus, NodeStatus, StatusResponse};

use super::global::AsNode;
use super::output::{age, cell, table, wrapped};
use super::{Failure, Global, Printer, keyring};

/// Digits of a digest in the table: enough to see a difference.
const DIGEST_SHOWN: usize = 12;
/// Length of the date in an RFC 3339 time.
const DATE_LENGTH: usize = 10;

pub(super) async fn run(how: &AsNode, global: &Global, printer: Printer) -> Result<(), Failure> {
    let (status, added) = how.ask(global, async |client| client.status_with_additions().await).await?;
    let report = StatusReport { steps: &added.steps, ..StatusReport::of(&status).with(&added.round_trips) }
        .with_duties(&added.failing_duties);
    printer.result(&report, || report.text())
}

/// The status for output; `None` stands for what is not known. Scripts rely on the names.
#[derive(Serialize)]
struct StatusReport<'a> {
    cluster: Option<&'a str>,
    cluster_name: Option<&'a str>,
    leader: Option<u64>,
    term: u64,
    answered_by: u64,
    /// How many more voters may be lost, as unreachable ones are; `None` if the quorum is lost.
    failure_tolerance: Option<usize>,
    health: Option<&'a str>,
    warnings: &'a [String],
    /// What to do about them.
    steps: &'a [WarningStep],
    advice: Vec<String>,
    feature_level: Option<u32>,
    keyring: Option<&'a KeyringStatus>,
    backup: Option<BackupStatus>,
    nodes: Vec<NodeReport<'a>>,
}

/// A node in the status. An unreachable one tells hardly anything.
#[derive(Serialize)]
struct NodeReport<'a> {
    id: u64,
    role: &'a str,
    zone: &'a str,
    applied: Option<u64>,
    committed: Option<u64>,
    last_log: Option<u64>,
    /// How many committed entries it has not applied yet.
    lag: Option<u64>,
    digest: Option<&'a str>,
    api: &'a str,
    peer: &'a str,
    voter: bool,
    reachable: bool,
    version: Option<&'a str>,
    purged: Option<u64>,
    snapshot: Option<u64>,
    certificate_expires_at: Option<String>,
    last_contact_ms: Option<u64>,
    agreement: Option<&'a str>,
    quarantine: Option<&'a str>,
    doubt: Option<&'a str>,
    progress: NodeProgress,
    draining: Option<bool>,
    disk_free_bytes: Option<u64>,
    disk_size_bytes: Option<u64>,
    disk_used_bytes: Option<u64>,
    overlay_bytes: Option<u64>,
    overlay_max_bytes: Option<u64>,
    feature_level: Option<u32>,
    journal_own: Option<u64>,
    journal_told: Option<u64>,
    journal_oldest_age_ms: Option<u64>,
    journal_fault: Option<&'a str>,
    journal_begun_anew: Option<bool>,
    keys_opened: Option<u64>,
    opened_all_at: Option<String>,
    keys_not_opened: Option<u64>,
    not_opened: &'a [String],
    opening_fault: Option<&'a str>,
    clock_ahead_ms: Option<i64>,
    clock_fault: Option<&'a str>,
    frozen: Option<bool>,
    backup_fault: Option<&'a str>,
    /// From this node to each voter that answers, by id.
    round_trips_ms: BTreeMap<u64, u64>,
    failing_duties: Vec<DutyReport<'a>>,
}

/// A background duty that keeps failing. The text has it among the warnings.
#[derive(Serialize)]
struct DutyReport<'a> {
    name: &'a str,
    error: &'a str,
    since: String,
}

/// The progress of a node that does not catch up, or that returns keys which the cluster lost.
#[derive(Serialize)]
struct NodeProgress {
    stuck_ms: Option<u64>,
    states_set_aside: Option<u32>,
    keys_set_aside: Option<u64>,
}

impl<'a> StatusReport<'a> {
    fn of(status: &'a StatusResponse) -> Self {
        let committed = status.nodes.iter().map(|node| node.committed).max().unwrap_or(0);
        let nodes: Vec<_> = status.nodes.iter().map(|node| NodeReport::of(node, committed)).collect();
        let tolerated = usize::try_from(status.failure_tolerance).unwrap_or(usize::MAX);
        Self {
            cluster: known(&status.cluster),
            cluster_name: known(&status.cluster_name),
            leader: status.leader,
            term: status.term,
            answered_by: status.answered_by,
            failure_tolerance: tolerated
                .checked_sub(voters_away(&nodes))
                .filter(|_| status.health != "no-quorum"),
            health: known(&status.health),
            warnings: &status.warnings,
            steps: &[],
            advice: Vec::from_iter(NodeStatus::advice(&status.nodes)),
            feature_level: (status.feature_level > 0).then_some(status.feature_level),
            keyring: status.keyring.as_ref(),
            backup: status.backup,
            nodes,
        }
    }

    fn with(mut self, round_trips: &[RoundTrip]) -> Self {
        for node in &mut self.nodes {
            let own = round_trips.iter().filter(|trip| trip.from == node.id);
            node.round_trips_ms = own.map(|trip| (trip.to, trip.ms)).collect();
        }
        self
    }

    fn with_duties(mut self, failing: &'a [FailingDuty]) -> Self {
        for FailingDuty { node, name, error, since_ms } in failing {
            if let Some(node) = self.nodes.iter_mut().find(|listed| listed.id == *node) {
                node.failing_duties.push(DutyReport { name, error, since: Timestamp(*since_ms).to_string() });
            }
        }
        self
    }

    /// A warning, and below it the commands that it does not name itself.
    fn with_steps(&self, warning: &str) -> String {
        let steps =
            self.steps.iter().filter(|step| step.warning == warning && !warning.contains(&step.command));
        steps.fold(wrapped("warning: ", warning), |text, WarningStep { advice, command, .. }| {
            format!("{text}\n{}\n           {command}", wrapped("         ", advice))
        })
    }

    fn text(&self) -> String {
        let Some(cluster) = self.cluster else {
            return format!(
                "node {} belongs to no cluster: after `join` it adds itself; else run `init` or `member add`",
                self.answered_by
            );
        };
        let leader = self.leader.map_or("no leader".to_owned(), |leader| format!("leader is node {leader}"));
        // Older nodes do not report their health.
        let health = self.health.or_else(|| self.failure_tolerance.is_none().then_some("no-quorum"));
        let health = health.map(|health| format!("{health}: ")).unwrap_or_default();
        // An end user is told only the addresses of the nodes.
        if !self.nodes.is_empty() && self.nodes.iter().all(|node| node.role.is_empty()) {
            let name = self.cluster_name.unwrap_or_default();
            return format!("cluster {name} ({cluster})\n{}", self.health.unwrap_or_default());
        }
        // Shown only until the old data keys are gone.
        let keyring = self.keyring.filter(|keyring| keyring.has_old_data_keys);
        let keyring = keyring.map(|keyring| format!("\n{}", keyring::text_of(keyring))).unwrap_or_default();
        let backup = self.backup.map_or("no verified backup".to_owned(), |backup| {
            format!("last verified backup {} ago, at node {}", age(backup.age_ms), backup.node)
        });
        let warnings = self.warnings.iter().map(|warning| self.with_steps(warning));
        let advice = self.advice.iter().map(|advice| wrapped("advice: ", advice));
        let warnings: String = warnings.chain(advice).map(|text| format!("\n{text}")).collect();
        format!(
            "cluster {} ({cluster})\n{leader} in term {}, as node {} sees it\n{health}{}\n{backup}{keyring}{warnings}\n\n{}\n\n{}{}",
            self.cluster_name.unwrap_or_default(),
            self.term,
            self.answered_by,
            self.tolerance(),
            nodes_text(&self.nodes),
            maintenance_text(&self.nodes),
            round_trips_text(&self.nodes).map(|text| format!("\n\n{text}")).unwrap_or_default(),
        )
    }

    /// The failure tolerance in words. Unreachable voters count as lost.
    fn tolerance(&self) -> String {
        let away = voters_away(&self.nodes);
        let all = self.nodes.iter().filter(|node| node.voter).count();
        match (self.failure_tolerance, away) {
            // The text before this one says that there is no quorum.
            (None, _) => format!("{away} of {all} voters away"),
            (Some(0), 0) => "tolerates no failure".to_owned(),
            (Some(1), 0) => "tolerates 1 failure".to_owned(),
            (Some(left), 0) => format!("tolerates {left} failures"),
            (Some(0), _) => format!("{away} of {all} voters away, tolerates no more"),
            (Some(left), _) => format!("{away} of {all} voters away, tolerates {left} more"),
        }
    }
}

impl<'a> NodeReport<'a> {
    /// The report of a node in a cluster that has committed entries up to `committed`.
    fn of(node: &'a NodeStatus, committed: u64) -> Self {
        let is_up = node.reachable;
        // A node that has just started has not measured its disk.
        let is_measured = node.disk_size_bytes > 0;
        let expires = node.certificate_expires_at;
        Self {
            id: node.id,
            role: &node.role,
            zone: &node.zone,
            applied: is_up.then_some(node.applied),
            committed: is_up.then_some(node.committed),
            last_log: is_up.then_some(node.last_log),
            lag: is_up.then(|| committed.saturating_sub(node.applied)),
            digest: known(&node.digest),
            api: &node.api_address,
            peer: &node.peer_address,
            voter: node.voter,
            reachable: is_up,
            version: known(&node.version),
            purged: is_up.then_some(node.purged),
            snapshot: is_up.then_some(node.snapshot),
            certificate_expires_at: (expires > 0)
                .then(|| Timestamp(expires.saturating_mul(1_000)).to_string()),
            last_contact_ms: node.last_contact_ms,
            agreement: known(&node.agreement),
            quarantine: known(&node.quarantine),
            doubt: known(&node.doubt),
            progress: NodeProgress {
                stuck_ms: node.stuck_ms,
                states_set_aside: is_up.then_some(node.states_set_aside),
                keys_set_aside: is_up.then_some(node.keys_set_aside),
            },
            draining: is_up.then_some(node.draining),
            disk_free_bytes: is_measured.then_some(node.disk_free_bytes),
            disk_size_bytes: is_measured.then_some(node.disk_size_bytes),
            disk_used_bytes: is_measured.then_some(node.disk_used_bytes),
            overlay_bytes: is_measured.then_some(node.overlay_bytes),
            overlay_max_bytes: is_measured.then_some(node.overlay_max_bytes),
            feature_level: is_up.then_some(node.feature_level),
            journal_own: is_up.then_some(node.journal_own),
            journal_told: is_up.then_some(node.journal_told),
            journal_oldest_age_ms: node.journal_oldest_age_ms,
            journal_fault: known(&node.journal_fault),
            journal_begun_anew: is_up.then_some(node.journal_begun_anew),
            keys_opened: node.opened_all_at_ms.map(|_| node.keys_opened),
            opened_all_at: node.opened_all_at_ms.map(|at| Timestamp(at).to_string()),
            keys_not_opened: is_up.then_some(node.keys_not_opened),
            not_opened: &node.not_opened,
            opening_fault: known(&node.opening_fault),
            clock_ahead_ms: is_up.then_some(node.clock_ahead_ms),
            clock_fault: known(&node.clock_fault),
            frozen: is_up.then_some(node.frozen),
            backup_fault: known(&node.backup_fault),
            round_trips_ms: BTreeMap::new(),
            failing_duties: Vec::new(),
        }
    }

    /// The most important fact about the node's state, in a word.
    fn state(&self) -> Option<&str> {
        match self {
            _ if self.quarantine.is_some() => Some("quarantined"),
            _ if self.doubt.is_some() => Some("in doubt"),
            _ if self.draining == Some(true) => Some("stopping"),
            _ if self.frozen == Some(true) => Some("frozen"),
            _ if self.agreement == Some("unknown") => Some("unchecked"),
            _ => self.agreement,
        }
    }
}

fn voters_away(nodes: &[NodeReport<'_>]) -> usize {
    nodes.iter().filter(|node| node.voter && !node.reachable).count()
}

/// The nodes as a table.
fn nodes_text(nodes: &[NodeReport<'_>]) -> String {
    let digest = |node: &NodeReport<'_>| -> String {
        node.digest.unwrap_or_default().chars().take(DIGEST_SHOWN).collect()
    };
    let rows = nodes.iter().map(|node| {
        vec![
            node.id.to_string(),
            node.role.to_owned(),
            cell(known(node.zone)),
            cell(node.applied),
            cell(node.lag),
            cell(node.reachable.then(|| digest(node))),
            node.api.to_owned(),
        ]
    });
    table(&["NODE", "ROLE", "ZONE", "APPLIED", "LAG", "DIGEST", "API"], &[0, 3, 4], rows.collect())
}

/// The state of each node's disk, certificate and agreement, as a table.
fn maintenance_text(nodes: &[NodeReport<'_>]) -> String {
    let header = ["NODE", "VERSION", "STATE", "HEARD", "FREE", "USED", "OVERLAY", "CERTIFICATE"];
    let percent = |(part, all): (u64, u64)| format!("{} %", part.saturating_mul(100) / all.max(1));
    let rows = nodes.iter().map(|node| {
        vec![
            node.id.to_string(),
            cell(node.version),
            cell(node.state()),
            cell(node.last_contact_ms.map(heard)),
            cell(node.disk_free_bytes.map(size)),
            cell(node.disk_used_bytes.map(size)),
            cell(node.overlay_bytes.zip(node.overlay_max_bytes).map(percent)),
            cell(node.certificate_expires_at.as_ref().and_then(|at| at.get(..DATE_LENGTH))),
        ]
    });
    table(&header, &[0, 3, 4, 5, 6], rows.collect())
}

/// The round trips from each node to the voters, as a table; `None` if none is measured.
fn round_trips_text(nodes: &[NodeReport<'_>]) -> Option<String> {
    nodes.iter().find(|node| !node.round_trips_ms.is_empty())?;
    let voters = || nodes.iter().filter(|node| node.voter).map(|node| node.id);
    let header: Vec<_> =
        ["ROUND TRIP".to_owned()].into_iter().chain(voters().map(|id| format!("TO {id}"))).collect();
    let time = |ms: &u64| if *ms == 0 { "<1 ms".to_owned() } else { format!("{ms} ms") };
    let rows = nodes.iter().map(|node| {
        let times = voters().map(|id| cell(node.round_trips_ms.get(&id).map(time)));
        [format!("from {}", node.id)].into_iter().chain(times).collect()
    });
    let numbers: Vec<_> = (1..header.len()).collect();
    Some(table(&header.iter().map(String::as_str).collect::<Vec<_>>(), &numbers, rows.collect()))
}

/// The time since the last contact.
fn heard(ms: u64) -> String {
    match ms / 1_000 {
        0 => "now".to_owned(),
        seconds @ 1..=119 => format!("{seconds} s"),
        seconds @ 120..=7_199 => format!("{} min", seconds / 60),
        seconds => format!("{} h", seconds / 3_600),
    }
}

/// A size in bytes, for people.
fn size(bytes: u64) -> String {
    let units = ["KiB", "MiB", "GiB", "TiB"];
    let exponent = (bytes.max(1).ilog2() / 10).clamp(1, 4);
    let value = bytes as f64 / f64::from(1 << (10 * (exponent - 1))) / 1_024.0;
    format!("{value:.1} {}", units[exponent as usize - 1])
}

#[cfg(test)]
mod tests {
    use strongroom_protocol::proto::KeyringStatus;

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
                "voter 3 is away: last heard from 61 s ago".into(),
                "node 2 is quarantined and serves no reads: its state differs from that of the others (at \
                 index 12345678; to be replaced by a peer's)"
                    .into(),
            ],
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
            let report = StatusReport::of(&status).with(&trips);
            format!("{}\n{:#}\n", report.text(), serde_json::to_value(&report).unwrap())
        });
        assert_eq!(printed.concat(), include_str!("status.txt"));
        let text = text_of(&status());
        assert!(text.lines().all(|line| line.chars().count() <= 80), "{text}");
    }

    #[test]
    fn a_failing_duty_is_listed_with_its_node() {
        let (status, since_ms) = (status(), 1_700_000_000_000);
        let failing = [FailingDuty { node: 2, name: "census".into(), error: "no space".into(), since_ms }];
        let json = serde_json::to_value(StatusReport::of(&status).with_duties(&failing)).unwrap();
        let since = Timestamp(since_ms).to_string();
        let expected = serde_json::json!([{ "name": "census", "error": "no space", "since": since }]);
        assert_eq!(json["nodes"][1]["failing_duties"], expected);
        assert_eq!(json["nodes"][0]["failing_duties"], serde_json::json!([]));
    }

    #[test]
    fn an_end_user_reads_the_health_and_no_empty_table() {
        let nodes = vec![NodeStatus { id: 1, api_address: "node1:7420".into(), ..NodeStatus::default() }];
        let text = text_of(&StatusResponse { nodes, ..status() });
        assert_eq!(text, "cluster demo (b0b1c2d3-0000-4000-8000-000000000001)\ndegraded");
    }

    #[test]
    fn sizes_are_readable_and_nothing_is_divided_by_zero() {
        let sizes = [0, 1, 1_023, 1 << 20, 5 << 39, u64::MAX].map(size);
        assert_eq!(sizes, ["0.0 KiB", "0.0 KiB", "1.0 KiB", "1.0 MiB", "2.5 TiB", "16777216.0 TiB"]);
    }

    #[test]
    fn nodes_that_are_away_count_as_failures() {
        let (up, away) = (|id| node(id, "follower", 7), |id| node(id, "unreachable", 0));
        let told = |nodes| StatusReport::of(&StatusResponse { nodes, ..status() }).tolerance();
        assert_eq!(told(vec![up(1), up(2), up(3)]), "tolerates 1 failure");
        let alone = StatusResponse { nodes: vec![up(1)], failure_tolerance: 0, ..status() };
        assert_eq!(StatusReport::of(&alone).tolerance(), "tolerates no failure");
        assert_eq!(told(vec![up(1), up(2), away(3)]), "1 of 3 voters away, tolerates no more");
        assert_eq!(told(vec![up(1), away(2), away(3)]), "2 of 3 voters away");
        for health in ["no-quorum", ""] {
            let nodes = vec![up(1), away(2), away(3)];
            let text = text_of(&StatusResponse { nodes, health: health.into(), ..status() });
            assert!(text.contains("\nno-quorum: 2 of 3 voters away\n"), "{text}");
        }
        let learner = NodeStatus { voter: false, ..away(4) };
        assert_eq!(told(vec![up(1), up(2), up(3), learner]), "tolerates 1 failure");
    }
}
