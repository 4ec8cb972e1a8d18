//! The admin port's view of a node: readiness and metrics.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use strongroom_domain::audit;
use strongroom_domain::state::features::{self, FeatureLevel};
use strongroom_duties::DutyStatus;
use strongroom_protocol::tls::{CertificateKind, Urgency, WebCertificate};
use strongroom_store::metrics::StateWork;
use strongroom_values::ids::Timestamp;

use super::admin_http::Admin;
use crate::disk::journal::{JournalStats, OWN_ENTRIES_MAX};
use crate::metrics::{Metric, MetricValues, metric_list};
use crate::notify::Backlog;
use crate::raft::maintenance::key_check::{CompletePass, Opening};
use crate::raft::{Agreement, Usage, Vitals};
use crate::service::health::DISK_FULL_BYTES;
use crate::service::{Service, now, wire};

/// The values of the label `role`.
const ROLES: [&str; 5] = ["leader", "follower", "candidate", "learner", "stopped"];

/// The values of the label `agreement`.
const AGREEMENTS: [Agreement; 3] = [Agreement::Agrees, Agreement::Differs, Agreement::Unknown];

/// The node behind the admin port.
#[derive(Clone)]
pub(super) struct AdminView {
    service: Service,
    portal_certificate: Option<Arc<WebCertificate>>,
    /// Seconds since the Unix epoch.
    started_at: f64,
}

impl AdminView {
    /// The view of a node that starts to serve now.
    pub(super) fn new(service: Service, portal_certificate: Option<Arc<WebCertificate>>) -> Self {
        let started_at = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs_f64();
        Self { service, portal_certificate, started_at }
    }
}

impl Admin for AdminView {
    fn ready(&self) -> Result<(), Vec<String>> {
        let mut reasons = Vec::new();
        let node = &self.service.node;
        if self.service.is_draining() {
            reasons.push("stopping".to_owned());
        }
        if let Some(why) = node.removal().reason() {
            reasons.push(why.to_string());
        }
        reasons.extend(node.succession().pause().map(|pause| pause.to_string()));
        reasons.extend(node.check_is_original().err().map(|error| error.to_string()));
        match node.cluster() {
            Ok(Some(_)) => {}
            Ok(None) => reasons.push(
                "this node has not joined a cluster yet: add it with `strongroom join` or `strongroom member \
                 add`"
                    .to_owned(),
            ),
            Err(error) => reasons.push(strongroom_util::error::chain(&error)),
        }
        if let Err(error) = node.running() {
            reasons.push(error.to_string());
        }
        if let Some(why) = node.quarantine() {
            reasons.push(format!("this node is quarantined: {why}"));
        }
        if let Some(why) = node.shortfall() {
            reasons.push(format!("this node does not vote: {why}"));
        }
        if let Some(wait) = node.waiting().current() {
            // A rolling restart asks this before it goes on to the next node, which is what this one waits for.
            reasons.extend((!wait.is_before_the_pause()).then(|| format!("this node {wait}")));
        } else if node.leader_in_contact().is_none() {
            reasons.push(
                "this node knows no leader: check that a majority of the nodes is running and reachable"
                    .to_owned(),
            );
        }
        if let Some(skew) = node.clock_fault() {
            reasons.push(format!("this node accepts no changes until its clock is corrected: {skew}"));
        }
        if let Some(usage) =
            node.maintenance.disk_usage.last().filter(|usage| usage.space.free < DISK_FULL_BYTES)
        {
            reasons.push(format!(
                "the disk is full: {} bytes are free. Free some space on the disk of the data directory",
                usage.space.free
            ));
        }
        if reasons.is_empty() { Ok(()) } else { Err(reasons) }
    }

    fn metrics(&self) -> Vec<Metric> {
        let node = &self.service.node;
        let vitals = node.vitals();
        let usage = node.maintenance.disk_usage.last().as_ref().map(usage).unwrap_or_default();
        let reveals = &node.maintenance.degraded_reveals;
        let journal = journal(&reveals.journal_stats(), reveals.keys_of_many());
        let parts = [
            self.identity(),
            consensus(&vitals),
            self.health(&vitals),
            self.peers(),
            usage,
            work(node.work()),
            self.certificates(),
            journal,
            key_check(&node.maintenance.key_check.report()),
            self.state(),
            self.backups(),
            self.receivers(),
            duties(&node.duties().status()),
            node.options().metrics.collect(),
        ];
        parts.concat()
    }
}

fn consensus(vitals: &Vitals) -> Vec<Metric> {
    let roles = ROLES.map(|role| (role, f64::from(role == vitals.role)));
    metric_list! {
        /// Current term.
        strongroom_raft_term = vitals.term;
        /// 1 if this node leads.
        strongroom_raft_is_leader = vitals.role == "leader";
        /// 1 for the role of this node.
        strongroom_raft_role = MetricValues::gauges("role", roles);
        /// 1 if a leader is in contact.
        strongroom_raft_leader_known = vitals.leader.is_some();
        /// Index of the last log entry.
        strongroom_raft_last_log_index = vitals.last_log;
        /// Index known to be committed.
        strongroom_raft_committed_index = vitals.committed;
        /// Index applied to the state.
        strongroom_raft_applied_index = vitals.digest.index;
        /// Index up to which the log is purged.
        strongroom_raft_purged_index = vitals.purged;
        /// Index the newest snapshot covers.
        strongroom_raft_snapshot_index = vitals.snapshot;
        /// Committed entries that are not applied here yet.
        strongroom_apply_lag_entries = vitals.committed.saturating_sub(vitals.digest.index);
    }
}

fn usage(usage: &Usage) -> Vec<Metric> {
    let parts = [
        ("log", usage.log_bytes as f64),
        // The label of the database is the name of its folder.
        ("base", usage.machine.base_bytes as f64),
        ("snapshots", usage.snapshot_bytes as f64),
    ];
    metric_list! {
        /// Bytes free where the data directory is.
        strongroom_disk_free_bytes = usage.space.free;
        /// Bytes of the file system of the data directory.
        strongroom_disk_size_bytes = usage.space.size;
        /// Bytes the data directory takes, by part.
        strongroom_disk_used_bytes = MetricValues::gauges("part", parts);
        /// Approximate bytes of the state that are only in memory.
        strongroom_overlay_bytes = usage.machine.overlay_bytes as u64;
        /// Bytes of the state that may be only in memory; at this limit, applying waits for the disk.
        strongroom_overlay_max_bytes = usage.machine.overlay_max_bytes as u64;
        /// Rows of the state.
        strongroom_state_rows = usage.machine.rows;
        /// Bytes of the keys and values of the state.
        strongroom_state_bytes = usage.machine.row_bytes;
    }
}

fn work(work: &StateWork) -> Vec<Metric> {
    metric_list! {
        /// Lookups of a row or of a range of rows in the state, by reader.
        strongroom_state_reads = &work.reads;
        /// Rows of the state that were added, changed or removed.
        strongroom_state_written_rows = &work.written_rows;
        /// Bytes of the keys and new values of those rows.
        strongroom_state_written_bytes = &work.written_bytes;
    }
}

fn journal(stats: &JournalStats, bulk: usize) -> Vec<Metric> {
    let age = |at: Timestamp| Duration::from_millis(now().0.saturating_sub(at.0)).as_secs_f64();
    // Alerts divide `own` by its limit, and the keys of bulk reveals do not count towards that limit.
    let own = stats.own.saturating_sub(bulk);
    let entries = [("own", own as f64), ("bulk", bulk as f64), ("told", stats.told as f64)];
    metric_list! {
        /// Reveals without a quorum that are not audited yet: single and bulk ones of this node, and told by others.
        strongroom_journal_entries = MetricValues::gauges("origin", entries);
        /// Most single reveals without a quorum that may wait to be audited; at this limit the node refuses more.
        strongroom_journal_entries_max = OWN_ENTRIES_MAX as u64;
        /// Bytes the journal of reveals takes.
        strongroom_journal_bytes = stats.bytes as u64;
        /// Age of the oldest reveal that is not audited yet; 0 if there is none.
        strongroom_journal_oldest_age_seconds = stats.oldest.map_or(0.0, age);
        /// 1 if the journal of reveals is damaged and accepts no entries.
        strongroom_journal_damaged = !stats.fault.is_empty();
    }
}

fn duties(all: &[DutyStatus]) -> Vec<Metric> {
    let age = |at: Timestamp| Duration::from_millis(now().0.saturating_sub(at.0).max(1)).as_secs_f64();
    let ages = all.iter().map(|duty| (&duty.name, duty.failing_since.map_or(0.0, age)));
    metric_list! {
        /// Time since a background duty that keeps failing began to fail; 0 for every other duty.
        strongroom_duty_failing_seconds = MetricValues::gauges("duty", ages);
    }
}

fn key_check(opening: &Opening) -> Vec<Metric> {
    let ended = |pass: &CompletePass| Duration::from_millis(pass.at.0).as_secs_f64();
    metric_list! {
        /// Keys that this node could not open when it last tried.
        strongroom_keys_not_opened = opening.unopened;
        /// 1 if this node can open the keyring, which it needs to open any key.
        strongroom_keyring_usable = opening.fault.is_empty();
        /// Keys opened by the last pass over all of them.
        strongroom_keys_opened = opening.complete.as_ref().map(|pass| pass.opened);
        /// When that pass ended, in seconds since the Unix epoch.
        strongroom_keys_opened_timestamp_seconds = opening.complete.as_ref().map(ended);
    }
}

impl AdminView {
    fn identity(&self) -> Vec<Metric> {
        let options = self.service.node.options();
        let build = vec![("version", env!("CARGO_PKG_VERSION").to_owned())];
        let node = vec![
            ("node", options.id.to_string()),
            ("zone", options.member.zone.clone()),
            ("cluster", self.service.tls.identity().cluster.to_string()),
        ];
        metric_list! {
            /// The release that runs.
            strongroom_build = MetricValues::Info(build);
            /// The id, zone and cluster of this node.
            strongroom_node = MetricValues::Info(node);
            /// When this node began to serve, in seconds since the Unix epoch.
            strongroom_start_time_seconds = self.started_at;
            /// 1 if the node accepts requests, as /readyz says.
            strongroom_ready = self.ready().is_ok();
            /// 1 while the node is stopping.
            strongroom_draining = self.service.is_draining();
        }
    }

    fn health(&self, vitals: &Vitals) -> Vec<Metric> {
        let node = &self.service.node;
        let (agreement, salvage) =
            (node.maintenance.divergence.agreement(), node.maintenance.salvage.report());
        let agreements = AGREEMENTS.map(|one| (one, f64::from(one == agreement)));
        let held_log = node.held_log().map_or(0.0, |held| held.bytes as f64 / held.max_bytes as f64);
        metric_list! {
            /// Voters, as this node knows them.
            strongroom_raft_voters = node.voters().len() as u64;
            /// Voters that may fail before writes stop.
            strongroom_raft_failure_tolerance = u64::from(node.failure_tolerance());
            /// Id of the leader in contact; 0 if there is none.
            strongroom_raft_leader_id = vitals.leader.unwrap_or(0);
            /// Seconds that this node's clock is ahead of the clocks of a majority of voters, at least; 0 if
            /// it is in the middle.
            strongroom_clock_ahead_seconds = node.clock_skew().0 as f64 / 1_000.0;
            /// 1 for the result of the last comparison of this node's state with that of the others.
            strongroom_state_agreement = MetricValues::gauges("agreement", agreements);
            /// 1 while this node is quarantined because its state is wrong.
            strongroom_quarantined = node.quarantine().is_some();
            /// 1 while this node does not vote because its log lacks entries that it had acknowledged.
            strongroom_in_doubt = node.shortfall().is_some();
            /// 1 while this node knows of a clone of a member, of a member with another history, or of a second cluster
            /// with the same origin.
            strongroom_cluster_split = node.strays().is_split() || node.maintenance.divergence.sees_two_histories();
            /// Earlier states on this node's disk with keys that the cluster lost and that are being
            /// restored.
            strongroom_states_set_aside = salvage.states as u64;
            /// Keys in these states that could not be restored.
            strongroom_keys_set_aside = salvage.left;
            /// Lost keys that this node restored to the cluster.
            strongroom_keys_salvaged = MetricValues::counter(salvage.returned);
            /// Log that a quarantined node keeps, as a share of the limit at which it stops; 0 without a
            /// quarantine.
            strongroom_quarantine_log_ratio = held_log;
            /// Time since a quorum was last in contact; missing if there was none since the start.
            strongroom_quorum_age_seconds = node.freshness().quorum_age.map(|age| age.as_secs_f64());
        }
    }

    /// Metrics with one value for each other member.
    fn peers(&self) -> Vec<Metric> {
        let peers = self.service.node.peers();
        let lags = peers.iter().filter_map(|peer| Some((peer.id, peer.lag? as f64)));
        let contacts = peers.iter().filter_map(|peer| Some((peer.id, peer.last_contact?.as_secs_f64())));
        metric_list! {
            /// At the leader: log entries that a member has not acknowledged.
            strongroom_peer_lag_entries = MetricValues::gauges("peer", lags);
            /// Time since this node last heard from another member; missing if it has not since the start.
            strongroom_peer_last_contact_age_seconds = MetricValues::gauges("peer", contacts);
        }
    }

    fn certificates(&self) -> Vec<Metric> {
        let tls = &self.service.tls;
        // Certificates of the same CA count as one: the last to expire.
        let mut authorities = BTreeMap::new();
        for ca in tls.expiries().into_iter().filter(|one| one.kind == CertificateKind::Authority) {
            let span = (ca.not_after, ca.not_before);
            let latest = authorities.entry(ca.subject).or_insert(span);
            *latest = span.max(*latest);
        }
        let ends = authorities.iter().map(|(subject, (not_after, _))| (subject, *not_after as f64));
        let starts = authorities.iter().map(|(subject, (_, not_before))| (subject, *not_before as f64));
        let own = (tls.not_before(), tls.expires_at());
        let portal = self
            .portal_certificate
            .as_ref()
            .and_then(|portal| portal.expiry_problem().and(portal.validity()));
        let urgency = |&(from, until): &(u64, u64)| {
            (Urgency::of(CertificateKind::Own, from, until, now().0 / 1_000), Reverse(until))
        };
        let (not_before, not_after) = std::cmp::max_by_key(own, portal.unwrap_or(own), urgency);
        metric_list! {
            /// When this node's certificate expires, or its portal's if that is due and more urgent, in seconds since the Unix epoch.
            strongroom_certificate_expiry_timestamp_seconds = not_after;
            /// When each CA of the bundle expires, in seconds since the Unix epoch.
            strongroom_ca_certificate_expiry_timestamp_seconds = MetricValues::gauges("subject", ends);
            /// Start of the validity of that certificate, in seconds since the Unix epoch.
            strongroom_certificate_not_before_timestamp_seconds = not_before;
            /// Start of the validity of each CA of the bundle, in seconds since the Unix epoch.
            strongroom_ca_certificate_not_before_timestamp_seconds = MetricValues::gauges("subject", starts);
        }
    }

    fn backups(&self) -> Vec<Metric> {
        let (keeper, (backup, failed_drills)) =
            (&self.service.backups, self.service.backup_status().unwrap_or_default());
        let seconds = |ms| Duration::from_millis(ms).as_secs_f64();
        metric_list! {
            /// When the newest verified backup of any member began, in seconds since the Unix epoch; 0 if there is
            /// none.
            strongroom_backup_verified_timestamp_seconds = backup.map_or(0.0, |backup| seconds(backup.at_ms));
            /// When a drill last passed, in seconds since the Unix epoch; 0 if the last one of no member did.
            strongroom_backup_drilled_timestamp_seconds = backup.and_then(|backup| backup.drilled_at_ms).map_or(0.0, seconds);
            /// Members whose last drill failed.
            strongroom_backup_drills_failed = failed_drills.len() as u64;
            /// Time between two scheduled backups of this node; 0 without a schedule.
            strongroom_backup_interval_seconds = keeper.interval().unwrap_or_default().as_secs_f64();
            /// 1 if the last backup of this node failed.
            strongroom_backup_failed = keeper.fault().is_some();
            /// 1 while this node avoids the leadership because an image of its machine is being made.
            strongroom_frozen = keeper.is_frozen();
        }
    }

    /// Metrics of the receivers of notifications that the cluster knows.
    fn receivers(&self) -> Vec<Metric> {
        let view = self.service.node.view().ok();
        let all = view.and_then(|view| Backlog::read_all(&view, now()).ok()).unwrap_or_default();
        let waiting = all.iter().map(|one| (&one.receiver.name, one.records as f64));
        let lag = all.iter().map(|one| one.lag).max().unwrap_or_default();
        let missed = all.iter().filter_map(|one| one.receiver.given_up.as_ref()).map(|(at, _)| at.0).max();
        let missing = all.iter().filter(|one| !self.service.notifier.has(&one.receiver.name)).count();
        metric_list! {
            /// Audit records that wait for a receiver.
            strongroom_receiver_waiting_records = MetricValues::gauges("receiver", waiting);
            /// Age of the oldest audit record that waits for any receiver; 0 if none does.
            strongroom_receivers_lag_seconds = lag.as_secs_f64();
            /// When a notification was last given up, in seconds since the Unix epoch; 0 if none was.
            strongroom_receivers_missed_timestamp_seconds = missed.unwrap_or(0) / 1_000;
            /// Receivers that the cluster knows and the settings of this node lack.
            strongroom_receivers_not_configured = missing as u64;
        }
    }

    /// Metrics from the replicated state; none if it cannot be read, which other metrics report.
    fn state(&self) -> Vec<Metric> {
        let Ok(view) = self.service.node.view() else { return Vec::new() };
        let keyring = wire::keyring_status(&view).ok().flatten();
        let keyring = keyring.as_ref();
        metric_list! {
            /// Highest feature level this release supports.
            strongroom_feature_level_supported = u64::from(FeatureLevel::SUPPORTED.0);
            /// Feature level of the cluster, as this replica has it.
            strongroom_feature_level = features::feature_level(&view).ok().map(|level| u64::from(level.0));
            /// Version of the data key that seals new secrets.
            strongroom_data_key_version = keyring.map(|keyring| u64::from(keyring.key_version));
            /// Keys that the last pass over all keys could not seal under the current data key.
            strongroom_keys_not_resealed = keyring.map(|keyring| keyring.keys_not_resealed);
            /// Keys still sealed under older data keys; missing until they are counted.
            strongroom_keys_under_old_data_keys = keyring.and_then(|keyring| keyring.keys_under_old_data_keys);
            /// Number of the newest audit record this replica has.
            strongroom_audit_sequence = audit::heads(&view).ok().map(|heads| heads.audit.sequence);
        }
    }
}
