//! `strongroom status`: nodes, roles, lag, digests and the failure tolerance.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;
use strongroom_protocol::proto::json::known;
use strongroom_protocol::proto::{
    BackupStatus, FailingDuty, KeyringStatus, NodeStatus, RevealWave, StatusResponse, WarningStep,
};
use strongroom_values::ids::Timestamp;

use super::global::AsNode;
use super::output::{age, cell, counted, facts, table, wrapped};
use super::{Failure, Global, Printer, keyring};

/// Digits of a digest in the table: enough to see a difference.
const DIGEST_SHOWN: usize = 12;
/// Length of the date in an RFC 3339 time.
const DATE_LENGTH: usize = 10;
/// The beginning of the warning of a paused node.
const PAUSED: &str = "this node is paused";

#[derive(Debug, clap::Args)]
pub(super) struct StatusCommand {
    /// Show all troubleshooting steps for each warning, instead of only the first.
    #[arg(long)]
    steps: bool,
    #[command(flatten)]
    how: AsNode,
}

impl StatusCommand {
    pub(super) async fn run(self, global: &Global, printer: Printer) -> Result<(), Failure> {
        let status = self.how.ask(global, async |client| client.status().await).await?;
        let report = StatusReport { shows_all_steps: self.steps, ..StatusReport::of(&status) };
        printer.result(&report, || report.text())
    }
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
    #[serde(skip)]
    shows_all_steps: bool,
    advice: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    wave: Option<&'a RevealWave>,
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
        let mut nodes: Vec<_> = status.nodes.iter().map(|node| NodeReport::of(node, committed)).collect();
        for node in &mut nodes {
            let trips = status.round_trips.iter().filter(|trip| trip.from == node.id);
            node.round_trips_ms = trips.map(|trip| (trip.to, trip.ms)).collect();
            let failing = status.failing_duties.iter().filter(|duty| duty.node == node.id);
            node.failing_duties =
                Vec::from_iter(failing.map(|FailingDuty { name, error, since_ms, .. }| DutyReport {
                    name,
                    error,
                    since: Timestamp(*since_ms).to_string(),
                }));
        }
        let tolerated = usize::try_from(status.failure_tolerance).unwrap_or(usize::MAX);
        Self {
            cluster: known(&status.cluster),
            cluster_name: known(&status.cluster_name),
            leader: status.leader,
            term: status.term,
            answered_by: status.answered_by,
            failure_tolerance: tolerated
                .checked_sub(voters_offline(&nodes))
                .filter(|_| status.health != "no-quorum"),
            health: known(&status.health),
            warnings: &status.warnings,
            steps: &status.steps,
            shows_all_steps: false,
            advice: NodeStatus::advice(&status.nodes).into_iter().chain(status.advice.clone()).collect(),
            wave: status.wave.as_ref(),
            feature_level: (status.feature_level > 0).then_some(status.feature_level),
            keyring: status.keyring.as_ref(),
            backup: status.backup,
            nodes,
        }
    }

    /// The warnings, each with its first step unless that was given already. A pause explains all other warnings.
    fn warning_lines(&self) -> Vec<String> {
        let pause = self
            .warnings
            .iter()
            .find(|warning| warning.starts_with(PAUSED))
            .filter(|_| !self.shows_all_steps);
        let (mut lines, mut given, mut has_more) = (Vec::new(), BTreeSet::new(), false);
        for warning in pause.map_or(self.warnings, std::slice::from_ref) {
            lines.push(wrapped("warning: ", warning));
            let steps = self.steps.iter().filter(|step| step.warning == *warning);
            for (place, WarningStep { advice, command, .. }) in steps.enumerate() {
                if warning.contains(command) {
                    continue;
                }
                if self.shows_all_steps || (place == 0 && given.insert((advice, command))) {
                    lines.push(format!("{}\n           {command}", wrapped("         ", advice)));
                }
                has_more |= place > 0 && !self.shows_all_steps;
            }
        }
        lines.extend(
            has_more.then(|| {
                "If that does not help, `strongroom status --steps` shows further steps.".to_owned()
            }),
        );
        lines
    }

    fn text(&self) -> String {
        let Some(cluster) = self.cluster else {
            return format!(
                "Node {} does not belong to a cluster yet. If you ran `strongroom join`, it will\n\
                 add itself shortly. Otherwise run `strongroom init` or `strongroom member add`.",
                self.answered_by
            );
        };
        let name = ("Cluster", format!("{} ({cluster})", self.cluster_name.unwrap_or_default()));
        // An end user is told only the addresses of the nodes.
        if !self.nodes.is_empty() && self.nodes.iter().all(|node| node.role.is_empty()) {
            return facts(&[name, ("Health", cell(self.health))]);
        }
        let leader = self.leader.map_or("none".to_owned(), |leader| format!("node {leader}"));
        let backup = self.backup.map_or("no verified backup exists".to_owned(), |backup| {
            format!("{} ago on node {}, verified", age(backup.age_ms), backup.node)
        });
        let mut summary = vec![
            name,
            ("Health", self.health_text()),
            ("Fault tolerance", self.tolerance()),
            (
                "Leader",
                format!("{leader} (election term {}), according to node {}", self.term, self.answered_by),
            ),
            ("Last backup", backup),
        ];
        // Shown only until the old data keys are gone.
        let keyring = self.keyring.filter(|keyring| keyring.has_old_data_keys);
        summary.extend(keyring.map(|keyring| ("Re-encryption", keyring::text_of(keyring))));

        let mut notes = self.warning_lines();
        notes.extend(self.wave.into_iter().flat_map(wave_lines).map(|line| wrapped("reveals: ", &line)));
        notes.extend(self.advice.iter().map(|advice| wrapped("advice: ", advice)));
        let mut parts = vec![facts(&summary)];
        parts.extend((!notes.is_empty()).then(|| notes.join("\n")));
        parts.extend([nodes_text(&self.nodes), maintenance_text(&self.nodes)]);
        parts.extend(round_trips_text(&self.nodes));
        parts.join("\n\n")
    }

    /// The code of the health, and how many voters are offline.
    fn health_text(&self) -> String {
        let all = self.nodes.iter().filter(|node| node.voter).count();
        let offline = voters_offline(&self.nodes);
        let voters = match (offline, all) {
            (0, 1) => "the only voting node is online".to_owned(),
            (0, _) => format!("all {all} voting nodes are online"),
            (1, _) => format!("1 of {all} voting nodes is offline"),
            _ => format!("{offline} of {all} voting nodes are offline"),
        };
        match self.health {
            Some(health) if health != "healthy" && offline == 0 => {
                format!("{health}: see the warnings; {voters}")
            }
            Some(health) => format!("{health}: {voters}"),
            None => voters,
        }
    }

    /// The failure tolerance in words. Offline voters count as failed.
    fn tolerance(&self) -> String {
        let more = if voters_offline(&self.nodes) == 0 { "" } else { " more" };
        match self.failure_tolerance {
            None => "none: no key can be escrowed until there is a quorum again".to_owned(),
            Some(0) => format!("none: if one{more} node fails, no key can be escrowed"),
            Some(1) => format!("1{more} node can fail"),
            Some(left) => format!("{left}{more} nodes can fail"),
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

    /// The most important fact about the node's state, in a word or two.
    fn state(&self) -> Option<&str> {
        match self {
            _ if self.quarantine.is_some() => Some("quarantined"),
            _ if self.doubt.is_some() => Some("catching up"),
            _ if self.draining == Some(true) => Some("stopping"),
            _ if self.frozen == Some(true) => Some("frozen"),
            _ if self.agreement == Some("agrees") => Some("in sync"),
            _ if self.agreement == Some("differs") => Some("diverged"),
            _ if self.agreement == Some("unknown") => Some("not checked"),
            _ => self.agreement,
        }
    }
}

/// What the help desk is going through, a sentence each.
fn wave_lines(RevealWave { keys_shown, limits_reached, rotations_left }: &RevealWave) -> Vec<String> {
    let shown = (*keys_shown > 0).then(|| {
        format!("{} revealed in bulk in the last 24 hours", counted(keys_shown, "key was", "keys were"))
    });
    let left = rotations_left
        .map(|left| format!("{} must still rotate a key", counted(left, "computer", "computers")));
    shown.into_iter().chain(limits_reached.iter().cloned()).chain(left).collect()
}

fn voters_offline(nodes: &[NodeReport<'_>]) -> usize {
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
    let header = ["NODE", "VERSION", "STATE", "LAST SEEN", "DISK FREE", "DATA", "BUFFER", "CERT EXPIRY"];
    let percent = |(part, all): (u64, u64)| format!("{}%", part.saturating_mul(100) / all.max(1));
    let rows = nodes.iter().map(|node| {
        vec![
            node.id.to_string(),
            cell(node.version),
            cell(node.state()),
            cell(node.last_contact_ms.map(|ms| if ms < 1_000 { "now".to_owned() } else { age(ms) })),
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
        ["ROUND TRIP".to_owned()].into_iter().chain(voters().map(|id| format!("TO NODE {id}"))).collect();
    let time = |ms: &u64| if *ms == 0 { "<1 ms".to_owned() } else { format!("{ms} ms") };
    let rows = nodes.iter().map(|node| {
        let times = voters().map(|id| cell(node.round_trips_ms.get(&id).map(time)));
        [format!("from node {}", node.id)].into_iter().chain(times).collect()
    });
    let numbers: Vec<_> = (1..header.len()).collect();
    Some(table(&header.iter().map(String::as_str).collect::<Vec<_>>(), &numbers, rows.collect()))
}

/// A size in bytes, for people.
fn size(bytes: u64) -> String {
    let units = ["KiB", "MiB", "GiB", "TiB"];
    let exponent = (bytes.max(1).ilog2() / 10).clamp(1, 4);
    let value = bytes as f64 / f64::from(1 << (10 * (exponent - 1))) / 1_024.0;
    format!("{value:.1} {}", units[exponent as usize - 1])
}

#[cfg(test)]
mod tests;
