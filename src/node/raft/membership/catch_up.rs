//! Waits until a learner has received and applied the leader's log, and reports its progress.

use std::time::Duration;

use strongroom_protocol::proto::MemberProgress;
use strongroom_values::ids::NodeId;
use tokio::time::Instant;

use super::super::error::NodeError;
use super::plan::LAG_MAX_ENTRIES;
use super::refused::Refused;
use super::{ChangeContext, Membership};

/// A learner without progress for this long stays a learner, and the operator is told.
const STALL_TIMEOUT: Duration = Duration::from_secs(30);
/// Interval between two checks of a learner's progress.
const POLL: Duration = Duration::from_millis(100);
/// Interval between two progress messages.
const REPORT_INTERVAL: Duration = Duration::from_millis(500);
/// Shortest time from which the remaining time is estimated.
const ESTIMATE_AFTER: Duration = Duration::from_secs(1);

/// How far a learner has caught up.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct CatchUpProgress {
    /// Index of the last entry it has received.
    matched: u64,
    /// Index of the last entry it has applied; 0 until it has received enough to be asked.
    applied: u64,
    /// Index of the leader's last entry.
    target: u64,
    /// Bytes sent to it since the change began.
    sent: u64,
    /// Estimated bytes still to send.
    remaining: u64,
}

impl CatchUpProgress {
    fn has_received(self) -> bool {
        self.matched > 0 && self.matched + LAG_MAX_ENTRIES >= self.target
    }

    /// Whether the learner may become a voter. It must also have applied the entries: as a voter it may be
    /// elected, and everybody would wait for it.
    fn is_caught_up(self) -> bool {
        self.has_received() && self.applied + LAG_MAX_ENTRIES >= self.target
    }

    /// Estimates the remaining seconds from the bytes sent during `elapsed`.
    fn seconds_left(self, elapsed: Duration) -> Option<u64> {
        if elapsed < ESTIMATE_AFTER || self.sent == 0 {
            return None;
        }
        let millis = u128::from(self.remaining) * elapsed.as_millis() / u128::from(self.sent);
        u64::try_from(millis.div_ceil(1_000)).ok()
    }
}

impl Membership {
    /// Waits until learner `id` has at most [`LAG_MAX_ENTRIES`] entries still to receive and to apply.
    ///
    /// # Errors
    /// [`NodeError::Change`] after [`STALL_TIMEOUT`] without progress, or if the caller has
    /// gone; [`NodeError::NotLeader`].
    pub(super) async fn catch_up(&self, id: NodeId, context: &ChangeContext) -> Result<(), NodeError> {
        let peer = self.consensus.peer_clients().progress(id);
        let (sent_before, began) = (peer.bytes_sent(), Instant::now());
        let (mut furthest, mut moved_at, mut reported) = ((0, 0, 0), began, None::<Instant>);
        let mut was_member = false;
        loop {
            self.consensus.running()?;
            // The published membership lags a little, so a node that was just added may not be in it yet.
            let is_member = self.consensus.is_member(id);
            if was_member && !is_member {
                let why = format!("node {id} was removed while it was catching up");
                return Err(
                    Refused::conflict(why, "run `strongroom member list` to see the current nodes").into()
                );
            }
            was_member |= is_member;
            // Without a caller, stop here and let other changes proceed. The learner keeps what it has
            // received, and repeating the command continues from there.
            if context.progress.is_closed() {
                return Err(Refused::interrupted("the client disconnected").into());
            }
            let mut progress = self.progress(id, peer.bytes_sent().saturating_sub(sent_before))?;
            if progress.has_received() {
                progress.applied = self.member_health(id).await.1;
            }
            if progress.is_caught_up() {
                return Ok(());
            }
            let position = (progress.applied, progress.matched, progress.sent);
            if position > furthest {
                (furthest, moved_at) = (position, Instant::now());
            }
            if reported.is_none_or(|reported| reported.elapsed() >= REPORT_INTERVAL) {
                reported = Some(Instant::now());
                let _ = context.progress.try_send(message(id, progress, began.elapsed()));
            }
            if moved_at.elapsed() > STALL_TIMEOUT {
                return Err(Refused::unavailable(
                    format!(
                        "node {id} has made no progress in copying the cluster's data for {} seconds \
                         (changes received: {}, applied: {}, total: {}). It remains a learner (a node that \
                         does not vote)",
                        STALL_TIMEOUT.as_secs(),
                        progress.matched,
                        progress.applied,
                        progress.target
                    ),
                    "check the log of that node, then run the same command again to continue",
                )
                .into());
            }
            tokio::time::sleep(POLL).await;
        }
    }

    fn progress(&self, id: NodeId, sent: u64) -> Result<CatchUpProgress, NodeError> {
        let metrics = self.consensus.metrics();
        let Some(replication) = metrics.replication else {
            return Err(NodeError::NotLeader(metrics.current_leader));
        };
        let matched = replication.get(&id).copied().flatten().map_or(0, |log_id| log_id.index);
        let storage = &self.consensus.storage();
        let purged = metrics.purged.map_or(0, |purged| purged.index);
        // Purged entries are sent as a snapshot, and later ones from the log.
        let snapshot = if matched < purged { storage.state_store.snapshots().newest() } else { None };
        let since = snapshot.as_ref().and_then(|file| file.position()).map_or(matched, |at| at.index);
        let log = storage.log.bytes_since(Some(since)).unwrap_or(0);
        let total = snapshot.map_or(0, |file| file.bytes()).saturating_add(log);
        // For entries from the log, `remaining` shrinks as they are received. For a snapshot, the
        // bytes already sent are subtracted.
        let remaining = if matched < purged { total.saturating_sub(sent) } else { total };
        Ok(CatchUpProgress {
            matched,
            applied: 0,
            target: metrics.last_log_index.unwrap_or(0),
            sent,
            remaining,
        })
    }
}

fn message(id: NodeId, progress: CatchUpProgress, elapsed: Duration) -> MemberProgress {
    MemberProgress {
        step: "catching-up".to_owned(),
        node: id,
        matched: progress.matched,
        applied: progress.applied,
        target: progress.target,
        sent_bytes: progress.sent,
        total_bytes: progress.sent.saturating_add(progress.remaining),
        seconds_left: progress.seconds_left(elapsed),
        ..MemberProgress::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_learner_is_caught_up_when_few_entries_remain_and_never_without_any_entry() {
        let at = |matched, applied, target| {
            CatchUpProgress { matched, applied, target, sent: 0, remaining: 0 }.is_caught_up()
        };
        assert!(at(1_000, 1_000, 1_000 + LAG_MAX_ENTRIES));
        assert!(!at(1_000, 1_000, 1_001 + LAG_MAX_ENTRIES));
        assert!(!at(0, 0, 10), "a node that has confirmed nothing may not even run");
    }

    #[test]
    fn a_learner_that_has_not_applied_its_log_is_not_caught_up() {
        let progress = CatchUpProgress {
            matched: 1_000,
            applied: 1_000 - LAG_MAX_ENTRIES,
            target: 1_000,
            sent: 0,
            remaining: 0,
        };
        assert!(progress.is_caught_up());
        assert!(!CatchUpProgress { applied: progress.applied - 1, ..progress }.is_caught_up());
    }

    #[test]
    fn the_remaining_time_is_estimated_only_from_enough_data() {
        let progress = CatchUpProgress { matched: 1, applied: 1, target: 9, sent: 1_000, remaining: 4_000 };
        assert_eq!(progress.seconds_left(Duration::from_secs(2)), Some(8));
        assert_eq!(progress.seconds_left(Duration::from_millis(10)), None, "too early for an estimate");
        assert_eq!(
            CatchUpProgress { sent: 0, ..progress }.seconds_left(Duration::from_secs(9)),
            None,
            "nothing was sent yet"
        );
        assert_eq!(
            CatchUpProgress { remaining: 0, ..progress }.seconds_left(Duration::from_secs(9)),
            Some(0)
        );
    }
}
