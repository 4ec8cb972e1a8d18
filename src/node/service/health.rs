//! The health of the cluster and the warnings in its status.
//!
//! The node that answers derives them from what all nodes report. A warning is a sentence that names the node
//! and its fault; docs/servers/alerts.md says what to do about each.

use std::collections::{BTreeMap, BTreeSet};

use strongroom_protocol::proto::stray::Kind;
use strongroom_protocol::proto::{NodeStatus, StatusResponse};
use strongroom_protocol::tls::{CertificateKind, Urgency};
use strongroom_values::ids::NodeId;

use super::remedy::{Fault, Remedy};
use crate::raft::admission::strays;

/// Free disk space below this share, in percent, is warned about, unless it is at least `DISK_AMPLE_BYTES`.
const DISK_LOW_PERCENT: u64 = 10;
/// On a large disk that other programs fill, a small share is still more than a node needs.
const DISK_AMPLE_BYTES: u64 = 10 << 30;
/// Less than this is always warned about: a snapshot of a million machines and the database made from it no longer fit.
const DISK_LOW_BYTES: u64 = 1 << 30;
/// With less free space than this a node is not ready: the log has no disk space for two more files, and a node
/// that cannot write its log stops.
pub const DISK_FULL_BYTES: u64 = 32 << 20;
const DAY_SECONDS: u64 = 24 * 3_600;
/// A node this many entries behind the highest commit lags: some seconds of a busy cluster.
const LAG_WARNING_ENTRIES: u64 = 4_096;
/// A memtable filled to this share of its limit, in percent, is warned about: at the limit, applying waits
/// for the disk.
const OVERLAY_WARNING_PERCENT: u64 = 80;

/// Fills in the health and the warnings of a status, as of `now` (Unix seconds). Returns the new warnings.
/// `full` has the nodes whose disks were full when they last answered.
pub(super) fn judge(status: &mut StatusResponse, full: &BTreeSet<NodeId>, now: u64) -> Vec<Fault> {
    // A node that waits to be added to a cluster is neither healthy nor unhealthy.
    if status.cluster.is_empty() {
        return Vec::new();
    }
    let found = warnings(status, full, now);
    status.warnings.extend(found.iter().map(|concern| concern.warning.clone()));
    status.health = match () {
        () if !has_quorum(status) => "no-quorum",
        () if !status.warnings.is_empty() => "degraded",
        () => "healthy",
    }
    .to_owned();
    let unfit = u32::try_from(voters(status).filter(|node| is_unfit(node)).count());
    status.failure_tolerance = status.failure_tolerance.saturating_sub(unfit.unwrap_or(u32::MAX));
    found
}

fn voters(status: &StatusResponse) -> impl Iterator<Item = &NodeStatus> {
    status.nodes.iter().filter(|node| node.voter)
}

/// Whether a node that answers cannot count towards a quorum.
fn is_unfit(node: &NodeStatus) -> bool {
    !node.doubt.is_empty() || node.stuck_ms.is_some() || !node.upgrade_wait.is_empty()
}

/// Whether a leader is in contact and enough voters are reachable.
fn has_quorum(status: &StatusResponse) -> bool {
    let away = voters(status).filter(|node| !node.reachable || is_unfit(node)).count();
    let tolerated = usize::try_from(status.failure_tolerance).unwrap_or(usize::MAX);
    status.leader.is_some() && away <= tolerated
}

fn warnings(status: &StatusResponse, full: &BTreeSet<NodeId>, now: u64) -> Vec<Fault> {
    let mut warnings = Vec::new();
    if status.leader.is_none() {
        warnings.push(
            Remedy::Quorum.of(
                "the cluster has no leader, so it cannot store new keys or changes. More than half of the \
                 voting nodes must be running and able to reach each other"
                    .to_owned(),
            ),
        );
    }
    let voters = voters(status).count();
    if voters == 1 {
        let warning = "the cluster has only one voting node, so it stops if that node fails, and a new key \
             may exist on only one disk";
        warnings.push(Remedy::AddVoter.of(warning.to_owned()));
    }
    if voters > 0 && voters.is_multiple_of(2) {
        let instead = voters - 1;
        warnings.push(Remedy::AddVoter.of(format!(
            "the cluster has {voters} voting nodes, which tolerate no more failures than {instead} would. \
             Use an odd number"
        )));
    }
    if let Some(left) =
        status.keyring.as_ref().map(|keyring| keyring.keys_not_resealed).filter(|left| *left > 0)
    {
        warnings.push(Remedy::LeaderLog.of(format!(
            "{left} of the escrowed keys could not be re-encrypted after the data key was rotated. The \
             leader's log lists them"
        )));
    }
    warnings.extend(stray_warnings(status));
    let version =
        status.nodes.iter().find(|node| node.id == status.answered_by).map(|node| node.version.as_str());
    let committed = status.nodes.iter().map(|node| node.committed).max().unwrap_or(0);
    for node in &status.nodes {
        if node.reachable {
            node_warnings(node, version, committed, now, &mut warnings);
        } else {
            let what = if node.voter { "node" } else { "non-voting node" };
            let since = node.last_contact_ms.map_or_else(
                || format!("no contact since node {} started", status.answered_by),
                |ms| format!("last contact {} ago", duration(ms)),
            );
            let away = format!("{what} {} is offline: {since}", node.id);
            warnings.push(match full.contains(&node.id) {
                true => Remedy::Room(node.id).of(format!("{away}, when its disk was full")),
                false => Remedy::Start(node.id).of(away),
            });
        }
    }
    warnings
}

/// One warning for each stray, however many nodes have met it.
fn stray_warnings(status: &StatusResponse) -> impl Iterator<Item = Fault> {
    let met = status.nodes.iter().flat_map(|node| &node.strays);
    let strays: BTreeMap<_, _> = met.map(|stray| ((&stray.cluster, stray.node), stray)).collect();
    strays.into_values().map(|stray| {
        let remedy = match stray.kind() {
            Kind::HandingOver => Remedy::Wait,
            Kind::Clone => Remedy::StopClone,
            Kind::HandedOver | Kind::KeysLeft => Remedy::StopOldNode,
            Kind::Rival | Kind::Unspecified => Remedy::StopOneCluster,
        };
        remedy.of(strays::sentence(stray))
    })
}

/// Warnings about a node that answers.
fn node_warnings(
    node: &NodeStatus,
    version: Option<&str>,
    committed: u64,
    now: u64,
    warnings: &mut Vec<Fault>,
) {
    let id = node.id;
    if !node.quarantine.is_empty() {
        warnings.push(Remedy::Log(id).of(format!(
            "node {id} is quarantined and answers no lookups, because its data may be damaged: {}",
            node.quarantine
        )));
    } else if node.agreement == "differs" {
        warnings.push(Remedy::Log(id).of(format!(
            "the data on node {id} differs from the data on the other nodes, and may be damaged"
        )));
    }
    if !node.upgrade_wait.is_empty() {
        warnings.push(Remedy::CutOver.of(format!("node {id} {}", node.upgrade_wait)));
    }
    if !node.doubt.is_empty() {
        warnings.push(Remedy::Log(id).of(format!(
            "node {id} may have lost data, and does not vote until it has caught up with the other \
             nodes: {}",
            node.doubt
        )));
    }
    if node.keys_set_aside > 0 {
        warnings.push(Remedy::Log(id).of(format!(
            "node {id} has keys or changes that the cluster lost, and cannot restore {} of them \
             automatically. Do not erase its disk, and follow the instructions in its log",
            node.keys_set_aside
        )));
    } else if node.states_set_aside > 0 {
        warnings.push(
            Remedy::Wait
                .of(format!("node {id} is restoring keys that the cluster lost. Do not erase its disk")),
        );
    }
    if let Some(ms) = node.stuck_ms.filter(|_| node.doubt.is_empty() && node.upgrade_wait.is_empty()) {
        warnings.push(Remedy::Restart(id).of(format!(
            "replication to node {id} has been stuck for {}, at change {} of {committed}. Look for the \
             cause in the logs of that node and the leader",
            duration(ms),
            node.applied
        )));
    }
    if node.draining {
        warnings.push(Remedy::Wait.of(format!("node {id} is stopping")));
    }
    let behind = committed.saturating_sub(node.applied);
    if behind >= LAG_WARNING_ENTRIES && node.upgrade_wait.is_empty() {
        warnings.push(Remedy::Log(id).of(format!(
            "replication to node {id} is {behind} changes behind. Its disk or its network may be slow"
        )));
    }
    let (free, size) = (node.disk_free_bytes, node.disk_size_bytes);
    // A size of zero is unknown.
    if size > 0 && free < (size / 100 * DISK_LOW_PERCENT).clamp(DISK_LOW_BYTES, DISK_AMPLE_BYTES) {
        let percent = free.saturating_mul(100) / size;
        warnings.push(
            Remedy::Room(id)
                .of(format!("node {id} is low on disk space: {} free ({percent}%)", size_text(free))),
        );
    }
    if node.overlay_max_bytes > 0
        && node.overlay_bytes.saturating_mul(100) / node.overlay_max_bytes >= OVERLAY_WARNING_PERCENT
    {
        warnings.push(Remedy::Log(id).of(format!(
            "the disk of node {id} is too slow: the write buffer is nearly full. Move the data \
             directory to a faster or dedicated disk"
        )));
    }
    if !node.clock_fault.is_empty() {
        warnings.push(
            Remedy::Clock(id)
                .of(format!("node {id} refuses changes until its clock is corrected: {}", node.clock_fault)),
        );
    }
    if !node.journal_fault.is_empty() {
        let fault = &node.journal_fault;
        warnings.push(Remedy::Journal(id).of(format!(
            "node {id} cannot reveal keys during a cluster outage, because the journal in which \
             it records those reveals is damaged: {fault}"
        )));
    }
    if !node.backup_fault.is_empty() {
        warnings.push(
            Remedy::Backup(id).of(format!("the last backup of node {id} failed: {}", node.backup_fault)),
        );
    }
    if node.journal_begun_anew {
        warnings.push(Remedy::Log(id).of(format!(
            "node {id} has started a new journal (its record of reveals during outages), because the old \
             one was rolled back or is used by another node. Check whether its host was restored from a \
             snapshot or cloned"
        )));
    }
    if !node.opening_fault.is_empty() {
        warnings.push(
            Remedy::NodeKey(id).of(format!("node {id} cannot decrypt any keys: {}", node.opening_fault)),
        );
    } else if node.keys_not_opened > 0 {
        let (count, named) = (node.keys_not_opened, node.not_opened.join(", "));
        warnings.push(
            Remedy::Custody.of(format!("node {id} cannot decrypt {count} of the escrowed keys: {named}")),
        );
    }
    let waiting = node.journal_own + node.journal_told;
    if waiting > 0 {
        let age = duration(node.journal_oldest_age_ms.unwrap_or(0));
        warnings.push(Remedy::Wait.of(format!(
            "node {id} has recorded reveals during an outage that are not in the audit trail yet \
             ({waiting}, the oldest from {age} ago). Do not erase its disk"
        )));
    }
    warnings.extend(certificate_warning(node, now).map(|warning| Remedy::Renew(id).of(warning)));
    if let Some(version) = version.filter(|version| *version != node.version) {
        warnings.push(Remedy::Upgrade.of(format!(
            "node {id} runs version {}, but the node that answered runs {version}",
            node.version
        )));
    }
}

/// A warning if the certificate of a node expires soon. An expiry of zero is unknown.
fn certificate_warning(node: &NodeStatus, now: u64) -> Option<String> {
    let NodeStatus { id, certificate_not_before: from, certificate_expires_at: until, .. } = *node;
    let when = match Urgency::of(CertificateKind::Own, from, until, now) {
        _ if until == 0 => return None,
        Urgency::None => return None,
        Urgency::Over => "has expired".to_owned(),
        Urgency::Soon | Urgency::Urgent => match (until - now) / DAY_SECONDS {
            0 => "expires within a day".to_owned(),
            1 => "expires in 1 day".to_owned(),
            days => format!("expires in {days} days"),
        },
    };
    Some(format!("the certificate of node {id} {when}: renew it"))
}

/// A length of time, rounded down to one unit.
fn duration(milliseconds: u64) -> String {
    match milliseconds / 1_000 {
        1 => "1 second".to_owned(),
        seconds @ ..120 => format!("{seconds} seconds"),
        seconds @ ..7_200 => format!("{} minutes", seconds / 60),
        seconds @ ..172_800 => format!("{} hours", seconds / 3_600),
        seconds => format!("{} days", seconds / DAY_SECONDS),
    }
}

fn size_text(bytes: u64) -> String {
    match bytes >> 20 {
        mib @ ..1_024 => format!("{mib} MiB"),
        mib => format!("{:.1} GiB", mib as f64 / 1_024.0),
    }
}

#[cfg(test)]
mod tests {
    use strongroom_protocol::tls::EXPIRY_WARNING;

    use super::*;

    const NOW: u64 = 1_800_000_000;

    fn node(id: u64) -> NodeStatus {
        NodeStatus {
            id,
            role: if id == 1 { "leader" } else { "follower" }.into(),
            voter: true,
            reachable: true,
            applied: 10_000,
            committed: 10_000,
            version: "1.0.0".into(),
            certificate_not_before: NOW,
            certificate_expires_at: NOW + 365 * DAY_SECONDS,
            disk_free_bytes: 50 << 30,
            disk_size_bytes: 100 << 30,
            overlay_bytes: 1,
            overlay_max_bytes: 100,
            last_contact_ms: Some(5),
            agreement: "agrees".into(),
            ..NodeStatus::default()
        }
    }

    fn away(id: u64) -> NodeStatus {
        let last_contact_ms = Some(61_500);
        NodeStatus { id, voter: true, role: "unreachable".into(), last_contact_ms, ..NodeStatus::default() }
    }

    fn judged(nodes: Vec<NodeStatus>) -> StatusResponse {
        let voters = nodes.iter().filter(|node| node.voter).count();
        let mut status = StatusResponse {
            cluster: "c".into(),
            leader: Some(1),
            failure_tolerance: u32::try_from(voters - (voters / 2 + 1)).unwrap(),
            answered_by: 1,
            nodes,
            ..StatusResponse::default()
        };
        judge(&mut status, &BTreeSet::new(), NOW);
        status
    }

    #[test]
    fn a_cluster_without_faults_is_healthy() {
        let status = judged(vec![node(1), node(2), node(3)]);
        assert_eq!((status.health.as_str(), status.warnings), ("healthy", Vec::new()));
    }

    #[test]
    fn one_voter_away_of_three_degrades_and_two_cost_the_quorum() {
        let status = judged(vec![node(1), node(2), away(3)]);
        assert_eq!(status.health, "degraded");
        assert_eq!(status.warnings, ["node 3 is offline: last contact 61 seconds ago"]);
        let status = judged(vec![node(1), away(2), away(3)]);
        assert_eq!(status.health, "no-quorum");
        assert_eq!(status.warnings.len(), 2);
        let mut status = judged(vec![node(1), node(2), node(3)]);
        status.leader = None;
        judge(&mut status, &BTreeSet::new(), NOW);
        assert_eq!(status.health, "no-quorum", "without a leader nothing is written");
    }

    #[test]
    fn a_voter_that_went_away_with_a_full_disk_needs_space_and_no_new_host() {
        let mut status = judged(vec![node(1), node(2), away(3)]);
        let concern = judge(&mut status, &BTreeSet::from([3]), NOW).remove(0).concern(true);
        assert_eq!(concern.warning, "node 3 is offline: last contact 61 seconds ago, when its disk was full");
        assert!(concern.steps.iter().all(|step| step.command.starts_with("df ")), "{concern:?}");
    }

    #[test]
    fn a_learner_away_degrades_but_does_not_cost_the_quorum() {
        let learner = NodeStatus { voter: false, last_contact_ms: None, ..away(4) };
        let status = judged(vec![node(1), node(2), node(3), learner]);
        assert_eq!(status.health, "degraded");
        assert_eq!(status.warnings, ["non-voting node 4 is offline: no contact since node 1 started"]);
    }

    #[test]
    fn each_fault_of_a_node_has_its_warning() {
        type Change = fn(&mut NodeStatus);
        let faults: [(Change, &str); 21] = [
            (
                |node| node.doubt = "its log goes up to entry 5".into(),
                "node 2 may have lost data, and does not vote until it has caught up with the other \
                 nodes: its log goes up to entry 5",
            ),
            (
                |node| node.quarantine = "scrub found damage".into(),
                "node 2 is quarantined and answers no lookups, because its data may be damaged: scrub",
            ),
            (|node| node.agreement = "differs".into(), "the data on node 2 differs"),
            (|node| node.draining = true, "node 2 is stopping"),
            (
                |node| node.clock_fault = "its clock is 3600 s ahead".into(),
                "node 2 refuses changes until its clock is corrected: its clock",
            ),
            (
                |node| node.journal_fault = "cut short".into(),
                "node 2 cannot reveal keys during a cluster outage",
            ),
            (
                |node| (node.journal_own, node.journal_oldest_age_ms) = (3, Some(61_000)),
                "node 2 has recorded reveals during an outage that are not in the audit trail yet (3, \
                 the oldest from 61 seconds ago)",
            ),
            (
                |node| node.journal_begun_anew = true,
                "node 2 has started a new journal (its record of reveals",
            ),
            (|node| node.opening_fault = "no identity".into(), "node 2 cannot decrypt any keys: no identity"),
            (
                |node| (node.keys_not_opened, node.not_opened) = (2, vec!["b0b1".into()]),
                "node 2 cannot decrypt 2 of the escrowed keys: b0b1",
            ),
            (
                |node| node.applied = 10_000 - LAG_WARNING_ENTRIES,
                "replication to node 2 is 4096 changes behind",
            ),
            (|node| node.disk_free_bytes = 9 << 30, "node 2 is low on disk space: 9.0 GiB free (9%)"),
            (
                |node| (node.disk_free_bytes, node.disk_size_bytes) = (1 << 20, 2 << 20),
                "node 2 is low on disk space: 1 MiB free (50%)",
            ),
            (|node| node.overlay_bytes = 80, "the disk of node 2 is too slow"),
            (
                |node| {
                    (node.certificate_not_before, node.certificate_expires_at) =
                        (NOW - 360 * DAY_SECONDS, NOW + 5 * DAY_SECONDS + 1);
                },
                "the certificate of node 2 expires in 5 days",
            ),
            (
                |node| {
                    (node.certificate_not_before, node.certificate_expires_at) =
                        (NOW - 5 * DAY_SECONDS, NOW + 2 * DAY_SECONDS);
                },
                "the certificate of node 2 expires in 2 days",
            ),
            (
                |node| {
                    (node.certificate_not_before, node.certificate_expires_at) =
                        (NOW - DAY_SECONDS, NOW + 3_600);
                },
                "the certificate of node 2 expires within a day",
            ),
            (|node| node.certificate_expires_at = NOW - 1, "the certificate of node 2 has expired"),
            (
                |node| node.version = "0.9.0".into(),
                "node 2 runs version 0.9.0, but the node that answered runs 1.0.0",
            ),
            (|node| node.disk_free_bytes = 0, "node 2 is low on disk space: 0 MiB free (0%)"),
            (|node| node.overlay_bytes = 100, "the disk of node 2 is too slow"),
        ];
        for (fault, expected) in faults {
            let mut faulty = node(2);
            fault(&mut faulty);
            let status = judged(vec![node(1), faulty, node(3)]);
            assert_eq!(status.health, "degraded", "{expected}");
            assert_eq!(status.warnings.len(), 1, "{:?}", status.warnings);
            assert!(status.warnings[0].starts_with(expected), "{:?}", status.warnings);
        }
    }

    #[test]
    fn a_small_share_of_a_large_disk_is_enough() {
        let large = NodeStatus { disk_free_bytes: DISK_AMPLE_BYTES, disk_size_bytes: 2 << 40, ..node(2) };
        assert_eq!(judged(vec![node(1), large, node(3)]).health, "healthy");
    }

    #[test]
    fn values_just_within_the_limits_cause_no_warning() {
        let fine = NodeStatus {
            applied: 10_001 - LAG_WARNING_ENTRIES,
            disk_free_bytes: 10 << 30,
            overlay_bytes: 79,
            certificate_not_before: NOW - 335 * DAY_SECONDS,
            certificate_expires_at: NOW + EXPIRY_WARNING.as_secs(),
            ..node(2)
        };
        // Valid for a week, and in the middle of it.
        let short_lived = NodeStatus {
            certificate_not_before: NOW - 4 * DAY_SECONDS,
            certificate_expires_at: NOW + 3 * DAY_SECONDS,
            ..node(3)
        };
        assert_eq!(judged(vec![node(1), fine, short_lived]).warnings, Vec::<String>::new());
    }

    #[test]
    fn keys_under_an_older_data_key_cause_a_warning() {
        let keyring = |keys_not_resealed| {
            Some(strongroom_protocol::proto::KeyringStatus { keys_not_resealed, ..Default::default() })
        };
        for (left, warnings) in [(0, 0), (2, 1)] {
            let mut status = judged(vec![node(1), node(2), node(3)]);
            status.keyring = keyring(left);
            judge(&mut status, &BTreeSet::new(), NOW);
            assert_eq!(status.warnings.len(), warnings, "{:?}", status.warnings);
        }
    }

    #[test]
    fn an_even_number_of_voters_causes_a_warning() {
        let status = judged(vec![node(1), node(2), node(3), node(4)]);
        assert_eq!(
            status.warnings,
            ["the cluster has 4 voting nodes, which tolerate no more failures than 3 would. Use an odd \
             number"]
        );
    }

    #[test]
    fn one_voter_is_never_healthy() {
        for nodes in [vec![node(1)], vec![node(1), NodeStatus { voter: false, ..node(2) }]] {
            let status = judged(nodes);
            assert_eq!(status.health, "degraded");
            assert!(
                status.warnings[0].contains("only one voting node, so it stops if that node fails"),
                "{:?}",
                status.warnings
            );
        }
    }

    #[test]
    fn a_node_that_waits_to_be_added_has_no_health() {
        let mut status = StatusResponse { nodes: vec![node(1)], answered_by: 1, ..StatusResponse::default() };
        judge(&mut status, &BTreeSet::new(), NOW);
        assert_eq!((status.health.as_str(), status.warnings.len()), ("", 0));
    }
}
