//! Compares this node's state with those of the other voters, and quarantines and repairs a state
//! that is wrong.
//!
//! # While a node is quarantined
//!
//! - It serves no clients, and tells them to ask another node.
//! - It still votes and stores the log. Neither depends on the state, the log is not what differs, and the
//!   others may have no quorum without it.
//! - It does not stand for election and hands over the leadership, because a leader answers from
//!   its state. While it leads, it takes no commands. It stands only if there has been no leader
//!   for [`LEADERLESS_PATIENCE`]: its log may be the longest, and then no other node can lead
//!   before the log has been handed on.
//! - It takes no snapshot of its own rows and sends none. So the log that the repair needs is not purged
//!   either. A snapshot that a repair fetched is different: it comes from another node and was checked, so
//!   the log before it may be purged.
//! - If no repair succeeds, its log would grow without end. Past a bound
//!   ([`QUARANTINE_LOG_FACTOR`](strongroom_store::policy::QUARANTINE_LOG_FACTOR)) the node stops with an error
//!   that asks for a replacement, and does not start again until it may use more disk. A snapshot of the
//!   wrong state would be worse: if the other nodes are lost, only this log can restore the right state.
//!
//! # The repair
//!
//! | step | state after a crash that follows it |
//! |---|---|
//! | write the note of the quarantine | the old state, quarantined |
//! | fetch a snapshot from a node whose state a majority has | the same; the next start removes the file |
//! | load it into a new database and check every row | the same |
//! | put it in the place of the older snapshots | the same |
//! | switch to the new database | the new state, quarantined; the next start applies the log |
//! | apply the log up to the index of the old state | the new state, quarantined |
//! | note that the state was replaced | the new state, quarantined |
//! | find that a majority of the voters agrees, at the same index or later | the new state, quarantined |
//! | remove the note | the new state |
//!
//! openraft notices nothing of this: the state has the same index before and after, and no entry
//! is applied in between.
//!
//! If the state is so wrong that an entry cannot be applied to it, the node stops, and
//! `rescue` fetches another state at the next start.
//!
//! A node that applies entries wrongly would soon differ again, so the pauses between repairs grow. Each
//! repair runs in a task of its own (`repair`). The comparisons go on while a snapshot is
//! fetched, so that this node still hands over the leadership, and notices when there is no leader.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures_util::future::join_all;
use strongroom_domain::values::ids::{NodeId, Timestamp};
use strongroom_protocol::proto::peer::{DigestAt, DigestsRequest, DigestsResponse};
use strongroom_store::digest::{Digest, DigestValue, MILESTONES_MAX};
use strongroom_store::quarantine::{Cause, Quarantine, Stage};
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

use super::digest_vote::{
    Agreement, DigestVerdict, DigestsByIndex, compare_digests, digests_by_index, voters_in_majority,
};
use super::disk_usage::UsageMeter;
use super::progress::StallDetector;
use super::repair::RepairTask;
use crate::duties::{Failure, report};
use crate::raft::admission::clock_skew::{ClockReading, Skew, next_skew};
use crate::raft::consensus::Consensus;
use crate::raft::error::NodeError;
use crate::raft::membership::Membership;
use crate::raft::storage::HeldLog;
use crate::raft::{StopReason, every};

/// Between two comparisons. Each costs a short request to every voter.
pub const COMPARE_EVERY: Duration = Duration::from_secs(2);
/// Between two attempts until the first result, so that `status` has one for a node that has just joined.
const FIRST_COMPARISON_EVERY: Duration = Duration::from_millis(200);
/// Longest wait for the answer of a voter.
const DIGESTS_TIMEOUT: Duration = Duration::from_secs(1);
/// Most indices in one request for digests.
pub const ABOUT_MAX: usize = 64;
/// Most digests that are read from one answer: those asked for, the milestones, and the current one.
const DIGESTS_MAX: usize = ABOUT_MAX + MILESTONES_MAX + 1;
/// How long a quarantined node waits for another leader before it stands for election itself.
pub const LEADERLESS_PATIENCE: Duration = Duration::from_secs(10);

/// Compares this node's state with those of the voters, and repairs it. Clones share the results.
#[derive(Clone)]
pub struct Divergence {
    pub(super) consensus: Consensus,
    membership: Membership,
    usage: UsageMeter,
    status: Arc<DivergenceStatus>,
}

#[derive(Default)]
struct DivergenceStatus {
    /// The result of the last comparison.
    agreement: Mutex<Agreement>,
    stalls: StallDetector,
    /// The size of the log, once it has passed its bound during a quarantine.
    overflow: watch::Sender<Option<HeldLog>>,
}

impl Divergence {
    pub(super) fn start(consensus: &Consensus, membership: &Membership, usage: &UsageMeter) -> Self {
        let divergence = Self {
            consensus: consensus.clone(),
            membership: membership.clone(),
            usage: usage.clone(),
            status: Arc::default(),
        };
        let monitor = DivergenceMonitor {
            divergence: divergence.clone(),
            last_verdict: None,
            leader_seen_at: Instant::now(),
            repair: RepairTask::new(),
            is_damage_logged: false,
            is_clock_fault_logged: false,
        };
        consensus.duties().start("state-comparison", monitor.run());
        divergence
    }

    /// Whether this node's state agreed with those of the voters at the last comparison.
    pub fn agreement(&self) -> Agreement {
        *lock(&self.status.agreement)
    }

    /// How long ago member `id` last applied an entry, if it lags and no longer catches up.
    pub fn stuck(&self, id: NodeId) -> Option<Duration> {
        self.status.stalls.stalled_for(id)
    }

    /// How many entries member `id` lacks, if it no longer catches up; otherwise 0.
    pub(in crate::raft) fn missing(&self, id: NodeId) -> u64 {
        self.status.stalls.missing_entries(id)
    }

    /// Resolves once the log of this quarantined node has passed its bound.
    pub(in crate::raft) async fn log_overflow(&self) -> NodeError {
        let mut overflow = self.status.overflow.subscribe();
        // This cannot fail: the sender lives as long as `self`.
        let held = overflow.wait_for(Option::is_some).await.ok().and_then(|held| *held);
        match held {
            Some(held) => StopReason::Unrepaired(held).into(),
            None => std::future::pending().await,
        }
    }

    /// Answers another node's request for digests.
    pub fn digests(&self, request: &DigestsRequest) -> DigestsResponse {
        let about = &request.about[..request.about.len().min(ABOUT_MAX)];
        let digests = self.consensus.storage().state_store.digests_about(about).into_iter();
        let digests = digests
            .map(|digest| DigestAt { index: digest.index, value: digest.value.to_bytes().to_vec().into() });
        DigestsResponse {
            digests: digests.collect(),
            quarantined: self.consensus.quarantine().is_some(),
            now_ms: Some(self.consensus.clock().now().0),
            disk_full: Some(self.usage.is_full()),
        }
    }

    /// Asks every other voter for its digests, its time and whether its disk is full.
    async fn ask_voters(&self) -> VoterComparison {
        let began = self.consensus.clock().reading();
        // Read before the others are asked, so that they are more likely to have reached these indices.
        let own = self.consensus.storage().state_store.digests();
        let id = self.consensus.options().id;
        let mut voters = self.consensus.voters();
        voters.sort_unstable();
        voters.dedup();
        self.consensus.round_trips().keep(&voters);
        let requests =
            voters.iter().filter(|voter| **voter != id).map(|voter| self.ask_voter(*voter, &own, began));
        let votes = voters.contains(&id);
        let (mut others, mut clock_offsets) = (BTreeMap::new(), Vec::new());
        let mut full: Vec<NodeId> = (votes && self.usage.is_full()).then_some(id).into_iter().collect();
        for (id, answer) in join_all(requests).await.into_iter().flatten() {
            others.extend(answer.digests.map(|digests| (id, digests)));
            clock_offsets.extend(answer.clock_offset);
            full.extend(answer.is_full.then_some(id));
        }
        full.sort_unstable();
        let (own, voters) = (digests_by_index(own), voters.len());
        VoterComparison { own, votes, others, voters, began, clock_offsets, full }
    }

    /// Asks the voter `id`; `None` if it does not answer.
    async fn ask_voter(
        &self,
        id: NodeId,
        own: &[Digest],
        began: ClockReading,
    ) -> Option<(NodeId, VoterAnswer)> {
        let about = own.iter().rev().take(ABOUT_MAX).map(|digest| digest.index).collect();
        let mut peer = self.consensus.member_client(id)?;
        let (asked, sent) = (self.consensus.clock().reading(), Instant::now());
        let answer = timeout(DIGESTS_TIMEOUT, peer.digests(DigestsRequest { about })).await.ok()?;
        let answer = answer
            .inspect_err(|status| tracing::debug!(node = id, %status, "a voter does not send its digests"))
            .ok()?;
        let (answer, heard) = (answer.into_inner(), self.consensus.clock().reading());
        self.consensus.round_trips().note(id, sent.elapsed());
        let clock_offset = answer.now_ms.map(|shown| began.offset_from(Timestamp(shown), asked, heard));
        let is_full = answer.disk_full.unwrap_or(false);
        let digests = answer.digests.into_iter().take(DIGESTS_MAX).filter_map(|digest| {
            let value = DigestValue::from_bytes(digest.value.as_ref().try_into().ok()?);
            Some(Digest { index: digest.index, value })
        });
        let digests = (!answer.quarantined).then(|| digests_by_index(digests));
        Some((id, VoterAnswer { digests, clock_offset, is_full }))
    }

    /// Quarantines this node, or notes how far its repair is.
    fn set_quarantine(&self, cause: Cause, index: u64, stage: Stage) {
        let since_ms =
            self.consensus.quarantine().map_or_else(|| crate::raft::now().0, |earlier| earlier.since_ms);
        let quarantine = Quarantine { cause, index, since_ms, stage };
        if let Err(error) = self.consensus.storage().quarantine.set(quarantine) {
            tracing::error!(%error, "the quarantine cannot be written to the disk: a restart would end it");
        }
        self.consensus.allow_election(|| false);
    }
}

/// The answers of the voters, and what this node has at the same time.
struct VoterComparison {
    own: DigestsByIndex,
    /// Whether this node is a voter.
    votes: bool,
    /// The digests of the other voters that answered and are not quarantined.
    others: BTreeMap<NodeId, DigestsByIndex>,
    /// How many voters there are, with or without an answer.
    voters: usize,
    /// This node's clock before the voters were asked.
    began: ClockReading,
    /// The offset of this node's clock from that of each voter that sent its time.
    clock_offsets: Vec<i64>,
    /// The voters with full disks, including this node.
    full: Vec<NodeId>,
}

/// The answer of one voter.
struct VoterAnswer {
    /// `None` if the voter is quarantined: its state does not count.
    digests: Option<DigestsByIndex>,
    /// `None` if the voter's release does not send its time.
    clock_offset: Option<i64>,
    is_full: bool,
}

impl VoterComparison {
    fn verdict(&self) -> DigestVerdict {
        compare_digests(&self.own, self.votes, &self.others, self.voters)
    }

    fn skew(&self, known: Skew) -> Option<Skew> {
        // A doubtful clock is better than no node for the help desk. Quarantined voters send only their time.
        let others_serve = self.full.is_empty() && self.others.len() >= self.clock_offsets.len();
        next_skew(if others_serve { known } else { Skew(0) }, &self.clock_offsets, self.votes, self.voters)
    }

    /// Whether a majority of the voters, this node included, has clocks near this node's. A clock that is
    /// merely not known to be wrong is not confirmed: too few voters may have answered.
    fn is_clock_confirmed(&self) -> bool {
        let near = self.clock_offsets.iter().filter(|offset| !Skew(**offset).is_too_much()).count();
        near + usize::from(self.votes) > self.voters / 2
    }

    /// The voters whose state this node can copy. `own_counts` says whether this node's digest
    /// may help to form a majority.
    fn repair_sources(&self, own_counts: bool) -> Vec<NodeId> {
        voters_in_majority((own_counts && self.votes).then_some(&self.own), &self.others, self.voters)
    }
}

/// The background task of [`Divergence`].
struct DivergenceMonitor {
    divergence: Divergence,
    /// The last verdict that was not [`DigestVerdict::Unknown`].
    last_verdict: Option<DigestVerdict>,
    /// When a leader was last in contact, or the quarantine began.
    leader_seen_at: Instant,
    repair: RepairTask,
    is_damage_logged: bool,
    is_clock_fault_logged: bool,
}

impl DivergenceMonitor {
    async fn run(mut self) {
        let mut ticks = every(COMPARE_EVERY);
        loop {
            // A comparison is never interrupted, and the result of a repair is handled between two of them.
            // So the quarantine does not change while its comparison runs.
            let repaired = tokio::select! {
                _ = ticks.tick() => None,
                repaired = self.repair.finished() => Some(repaired),
            };
            match repaired {
                None => self.compare().await,
                Some(repaired) => self.finish_repair(repaired),
            }
            let consensus = &self.divergence.consensus;
            let may_learn = consensus.leader_in_contact().is_some() || consensus.voters().is_empty();
            if self.last_verdict.is_none() && may_learn {
                ticks.reset_after(FIRST_COMPARISON_EVERY);
            }
        }
    }

    async fn compare(&mut self) {
        let comparison = self.divergence.ask_voters().await;
        self.check_clock(&comparison).await;
        self.check_disk_space(&comparison);
        let applied =
            comparison.others.iter().filter_map(|(id, digests)| Some((*id, *digests.last_key_value()?.0)));
        self.divergence.status.stalls.update(applied, self.divergence.consensus.applied());
        let verdict = comparison.verdict();
        *lock(&self.divergence.status.agreement) = match (&verdict, &self.last_verdict) {
            // Without answers the last result remains the best one known.
            (DigestVerdict::Unknown, Some(last)) => last.agreement(),
            (verdict, _) => verdict.agreement(),
        };
        self.log_change(&verdict);
        match self.divergence.consensus.quarantine() {
            None => self.quarantine_if_wrong(&comparison, &verdict),
            Some(quarantine) => self.advance_repair(quarantine, &comparison, &verdict).await,
        }
        if verdict != DigestVerdict::Unknown {
            self.last_verdict = Some(verdict);
        }
        report(Ok(()));
    }

    /// Stores the skew of this node's clock, and hands over the leadership if the clock is wrong.
    async fn check_clock(&mut self, comparison: &VoterComparison) {
        let consensus = &self.divergence.consensus;
        let known = consensus.clock().known_skew(comparison.began);
        consensus.clock().set_skew(comparison.skew(known), comparison.began);
        if let Some(skew) = consensus.clock_fault() {
            if !std::mem::replace(&mut self.is_clock_fault_logged, true) {
                tracing::error!(%skew, "this node takes no commands until its clock is right");
            }
            if consensus.leads() {
                self.divergence.membership.hand_over().await;
            }
        } else if std::mem::take(&mut self.is_clock_fault_logged) {
            if comparison.is_clock_confirmed() {
                tracing::info!("the clock of this node is right again");
            } else {
                tracing::warn!(
                    "too few voters answer to check the clock of this node: it takes commands again"
                );
            }
        }
    }

    fn check_disk_space(&self, comparison: &VoterComparison) {
        let disk_space = self.divergence.consensus.disk_space();
        if disk_space.update(&comparison.full, comparison.voters) {
            match &disk_space.full()[..] {
                [] => tracing::info!("a majority of the voters has room on its disks again"),
                full => tracing::error!(
                    ?full,
                    "no majority of the voters has room on its disk: machines and imports cannot write"
                ),
            }
        }
    }

    /// Logs a verdict that differs from the last one.
    fn log_change(&self, verdict: &DigestVerdict) {
        let before = self.last_verdict.as_ref().map(DigestVerdict::agreement);
        match verdict {
            DigestVerdict::Split { index, with }
                if !matches!(self.last_verdict, Some(DigestVerdict::Split { .. })) =>
            {
                tracing::error!(index, ?with, "nodes differ, and there is no majority to say which is wrong");
            }
            DigestVerdict::Agrees { index, .. }
                if before.is_some_and(|before| before != verdict.agreement()) =>
            {
                tracing::info!(index, "this node agrees with the others again");
            }
            _ => {}
        }
    }

    /// Quarantines this node if a majority has another state, or if a scrub found damaged rows
    /// and a voter can replace them.
    ///
    /// A scrub finds single damaged rows. A secret in such a row does not open at all, so it is never shown
    /// as the secret of another key. If no voter can send its state, the node therefore continues to serve
    /// what it has, and logs the damage. A last survivor depends on this.
    fn quarantine_if_wrong(&mut self, comparison: &VoterComparison, verdict: &DigestVerdict) {
        let Divergence { consensus, status, .. } = &self.divergence;
        let (cause, index) = match (verdict, consensus.storage().state_store.suspicion()) {
            (DigestVerdict::Minority { index }, _) => (Cause::Differs, *index),
            (_, Some(why)) => {
                if comparison.repair_sources(true).is_empty() {
                    *lock(&status.agreement) = Agreement::Differs;
                    if !std::mem::replace(&mut self.is_damage_logged, true) {
                        tracing::error!(why, "rows are damaged, and there is nobody to take the state from");
                    }
                    return;
                }
                (Cause::Scrub, consensus.applied())
            }
            _ => return,
        };
        // Counted first: a reader of both must never see a quarantine that is not in the metrics yet.
        consensus.options().metrics.raft.quarantines.inc();
        self.divergence.set_quarantine(cause, index, Stage::Waiting);
        if let Some(why) = consensus.quarantine() {
            tracing::error!(%why, "this node is quarantined: it serves no clients until it is repaired");
        }
        self.leader_seen_at = Instant::now();
        self.repair.end_pause();
    }

    /// Does the next step for a quarantined node: starts a repair, or compares the state that a
    /// repair has replaced.
    async fn advance_repair(
        &mut self,
        quarantine: Quarantine,
        comparison: &VoterComparison,
        verdict: &DigestVerdict,
    ) {
        self.avoid_leading().await;
        match (quarantine.stage, verdict) {
            (Stage::Replaced, DigestVerdict::Agrees { index, majority: true })
                if *index >= quarantine.index =>
            {
                self.end_quarantine(*index);
            }
            (Stage::Replaced, DigestVerdict::Minority { index }) if *index >= quarantine.index => {
                tracing::error!(index, "the state was replaced and differs again");
                self.divergence.set_quarantine(Cause::Differs, *index, Stage::Waiting);
            }
            (Stage::Replaced, _) => {}
            (Stage::Waiting, _) => self.start_repair(quarantine, comparison),
        }
        self.check_log_size();
    }

    fn start_repair(&mut self, quarantine: Quarantine, comparison: &VoterComparison) {
        if !self.repair.is_due() {
            return;
        }
        // After a scrub the rows are wrong, but the digest that this node has kept of them is
        // right, and counts.
        let sources = comparison.repair_sources(quarantine.cause == Cause::Scrub);
        if sources.is_empty() {
            tracing::debug!("no majority of the other voters agrees: there is nobody to take the state from");
            return;
        }
        let divergence = self.divergence.clone();
        self.repair.start(async move { divergence.repair(&sources).await });
    }

    fn finish_repair(&self, repaired: Result<Digest, NodeError>) {
        match (repaired, self.divergence.consensus.quarantine()) {
            (Ok(digest), Some(quarantine)) => {
                tracing::info!(index = digest.index, "the state was replaced; now it is compared");
                self.divergence.set_quarantine(quarantine.cause, digest.index, Stage::Replaced);
            }
            // Unreachable: only `end_quarantine` lifts a quarantine, and not while a repair runs.
            (Ok(_), None) => {}
            (Err(error), _) => {
                let error = strongroom_util::error::chain(&error);
                let retry_seconds = self.repair.time_until_due().as_secs();
                tracing::error!(error, retry_seconds, "the repair failed");
                // The status warns of the quarantine.
                report(Err(Failure::excused(error)));
            }
        }
    }

    /// Stops this node if its log has passed the bound of a quarantine. A running repair may finish first.
    fn check_log_size(&self) {
        let held = self.divergence.consensus.storage().held_log().ok().flatten();
        if let Some(held) = held.filter(|held| held.is_too_much() && !self.repair.is_running()) {
            self.divergence.status.overflow.send_replace(Some(held));
        }
    }

    fn end_quarantine(&mut self, index: u64) {
        let consensus = &self.divergence.consensus;
        if let Err(error) = consensus.storage().quarantine.lift() {
            tracing::error!(%error, "the quarantine cannot be lifted: its note cannot be removed");
            return;
        }
        // The cached keyring may have come from the wrong state.
        consensus.keyring_cache().forget();
        consensus.allow_election(|| true);
        self.repair.reset_pauses();
        consensus.options().metrics.raft.repairs.inc();
        tracing::info!(index, "this node is repaired, agrees with the others and serves again");
    }

    /// Leaves the leadership to other nodes, as long as there is one to take it.
    async fn avoid_leading(&mut self) {
        let consensus = &self.divergence.consensus;
        if consensus.leader_in_contact().is_some() {
            self.leader_seen_at = Instant::now();
        }
        let leads = consensus.leads();
        consensus.allow_election(|| self.leader_seen_at.elapsed() >= LEADERLESS_PATIENCE);
        if leads {
            self.divergence.membership.hand_over().await;
        }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::admission::clock_skew::Clock;

    #[test]
    fn a_doubtful_clock_serves_if_the_only_other_voter_cannot() {
        let hour = 3_600_000;
        for (is_quarantined, is_full, skew) in [(false, false, hour), (true, false, 0), (false, true, 0)] {
            let comparison = VoterComparison {
                own: DigestsByIndex::default(),
                votes: true,
                others: (!is_quarantined).then(|| (2, DigestsByIndex::default())).into_iter().collect(),
                voters: 3,
                began: Clock::default().reading(),
                clock_offsets: vec![hour],
                full: Vec::from_iter(is_full.then_some(2)),
            };
            assert_eq!(comparison.skew(Skew(hour)), Some(Skew(skew)));
        }
    }
}
