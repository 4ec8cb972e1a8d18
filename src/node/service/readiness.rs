//! Whether this node can reveal keys. A load balancer asks this, so the last survivor must say yes.

use std::time::Duration;

use crate::disk::journal::OWN_ENTRIES_MAX;
use strongroom_domain::policy::document::WithoutQuorum;
use strongroom_util::task::spawn_blocking;
use tokio::sync::Semaphore;

use super::Service;

/// Free disk space that a further journal entry needs, beside a new copy of the journal.
const JOURNAL_MARGIN_BYTES: u64 = 64 * 1024;
/// One check runs at a time, so that strangers cannot take the threads.
static STRANGERS_TURN: Semaphore = Semaphore::const_new(1);
/// Members do not wait behind strangers, who could otherwise make this node look unfit.
static MEMBERS_TURN: Semaphore = Semaphore::const_new(1);

/// Why a node cannot reveal keys. Strangers read these texts, so they have no details.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum CannotReveal {
    #[error("this node is stopping. Use another node")]
    Stopping,
    #[error(
        "this node was removed from the cluster, or is paused. Use another node, and run `strongroom \
         status` to see why"
    )]
    Removed,
    #[error("this node waits for the upgrade of the other nodes. Use one of them")]
    Upgrading,
    #[error(
        "this node is quarantined, because its data may be damaged. Use another node while this one \
         repairs itself, and check its disk and memory"
    )]
    Quarantined,
    #[error(
        "this node cannot read its database, or its disk is too slow. Use another node, and look for disk \
         errors in the log of this one"
    )]
    Unreadable,
    #[error("this node has not been added to a cluster yet. Use another node until it has joined")]
    Waiting,
    #[error(
        "this node cannot decrypt the cluster's encryption keys, because its private key was replaced or \
         its data is damaged. Use another node, and repair this one as `strongroom status` describes"
    )]
    Keyring,
    #[error(
        "this node cannot record reveals during a cluster outage, because its disk is full, or its file \
         for those records is full or damaged. Use another node, and follow the advice of `strongroom \
         status`"
    )]
    Journal,
    #[error("the clock of this node is wrong. Synchronise it with a time server")]
    Clock,
    #[error(
        "this node has no quorum, and the policy forbids reveals without one. Start the nodes that are \
         offline, or repair the network"
    )]
    NoQuorum,
    #[error("this node has no quorum. Start the nodes that are offline, or repair the network")]
    CutOff,
}

impl Service {
    /// Checks what a reveal needs of this node, within `limit`. It asks no other node.
    pub(crate) async fn check_can_reveal(&self, limit: Duration) -> Result<(), CannotReveal> {
        self.check_in_turn(&STRANGERS_TURN, limit).await
    }

    async fn check_in_turn(&self, turns: &'static Semaphore, limit: Duration) -> Result<(), CannotReveal> {
        let service = self.clone();
        in_turn(turns, limit, move || service.readiness()).await.unwrap_or(Err(CannotReveal::Unreadable))
    }

    fn readiness(&self) -> Result<(), CannotReveal> {
        if self.is_draining() {
            return Err(CannotReveal::Stopping);
        }
        self.node.waiting().check_serves().map_err(|_| CannotReveal::Upgrading)?;
        self.refuse_if_removed().map_err(|_| CannotReveal::Removed)?;
        self.node.running().map_err(|_| CannotReveal::Stopping)?;
        self.refuse_in_quarantine().map_err(|_| CannotReveal::Quarantined)?;
        self.node.cluster().map_err(|_| CannotReveal::Unreadable)?.ok_or(CannotReveal::Waiting)?;
        self.node.keyring().map_err(|_| CannotReveal::Keyring)?;
        if !self.can_journal() {
            return Err(CannotReveal::Journal);
        }
        if !self.has_no_leader() {
            return self.node.clock_fault().map_or(Ok(()), |_| Err(CannotReveal::Clock));
        }
        match self.policy().map_err(|_| CannotReveal::Unreadable)?.without_quorum {
            WithoutQuorum::Allow | WithoutQuorum::Approve => Ok(()),
            WithoutQuorum::Deny => Err(CannotReveal::NoQuorum),
        }
    }

    /// Whether this node cannot reveal keys, for a reason that neither its stop nor an election ends in a moment.
    pub(crate) async fn has_lasting_fault(&self, limit: Duration) -> bool {
        let checked = self.check_in_turn(&MEMBERS_TURN, limit).await;
        !matches!(checked, Ok(()) | Err(CannotReveal::Stopping | CannotReveal::NoQuorum))
    }

    fn can_journal(&self) -> bool {
        let journal = self.node.maintenance.degraded_reveals.journal_stats();
        let needed = journal.bytes as u64 + JOURNAL_MARGIN_BYTES;
        let has_space =
            self.node.maintenance.disk_usage.last().is_none_or(|usage| usage.space.free >= needed);
        // The keys of requests for many have a space of their own.
        let single = journal.own.saturating_sub(self.node.maintenance.degraded_reveals.keys_of_many());
        journal.fault.is_empty() && single < OWN_ENTRIES_MAX && has_space
    }
}

/// Runs `work` on a thread for blocking work, because it may read from a disk that hangs. That thread keeps the turn.
async fn in_turn<T: Send + 'static>(
    turns: &'static Semaphore,
    limit: Duration,
    work: impl FnOnce() -> T + Send + 'static,
) -> Option<T> {
    let done = async {
        let turn = turns.acquire().await.ok()?;
        spawn_blocking(move || {
            let _turn = turn;
            work()
        })
        .await
        .ok()
    };
    tokio::time::timeout(limit, done).await.ok().flatten()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_check_that_hangs_takes_one_thread_and_holds_up_no_caller() {
        static TURNS: Semaphore = Semaphore::const_new(1);
        let (release, disk) = std::sync::mpsc::channel::<()>();
        let limit = Duration::from_millis(50);
        assert_eq!(in_turn(&TURNS, limit, move || disk.recv()).await, None);
        assert_eq!(in_turn(&TURNS, limit, || 1).await, None, "the first check still has the turn");
        drop(release);
        assert_eq!(in_turn(&TURNS, Duration::from_secs(60), || 1).await, Some(1));
    }
}
