//! Stops a node from voting while its log lacks entries that it had acknowledged.
//!
//! Raft relies on voters that forget nothing. A voter that forgets can elect a leader that lacks an
//! acknowledged key, or give its vote to two candidates in the same term. So a node is *recovering* if its
//! log falls short of its watermark ([`store::watermark`](strongroom_store::watermark)):
//!
//! 1. It refuses votes, appends and snapshots, does not stand for election, and asks the leader
//!    to readmit it.
//! 2. The leader commits a new entry *b* and answers with its position. The node acknowledges nothing, so
//!    a majority without it has *b*.
//! 3. Now the node accepts appends and snapshots again, but not from a leader whose term is older
//!    than that of *b*.
//! 4. Once its log has reached *b*, the node votes and stands for election again.
//!
//! The node remains a voter all the time, so the membership does not change. The note that it is recovering
//! stays on the disk until the end, and a restart begins at step 1. Each answer comes over the connection
//! that asked, so an answer to an earlier process is never used.
//!
//! If the others cannot elect a leader without this node, nothing is written until one more of them returns.
//! If none ever does, `strongroom restore` helps. A node also stops recovering if a later start finds the
//! complete log, for example because a missing disk is mounted again, and the node has followed no leader in
//! between.
//!
//! Messages, the status and the metrics call a recovering node "in doubt". It has nothing to do with
//! a restore, which starts a new cluster.
//!
//! # Why this is enough
//!
//! A voter X that forgot something does harm only if it does one thing before the loss and a
//! conflicting one after it.
//!
//! - *X acknowledged an entry e, and now votes for a candidate without e.* X votes only once its log has *b*.
//!   So the candidate has *b* and everything before it. If the term of e is not later than that of *b*, then
//!   e is before *b*: the leader of *b* was elected without X forgetting anything, and has every committed
//!   entry of earlier terms. No term later than that of *b* had a leader before X returned: its majority
//!   would share a voter with the majority of *b*, and that voter would have refused *b*.
//! - *X voted for a candidate K, and now acknowledges an entry of an older leader.* K needs a majority, which
//!   shares a voter Y other than X with the majority of *b*. If Y had *b* first, it refuses K, whose log is
//!   older than *b*. If Y voted for K first, it would not have accepted *b* in an older term. So K never
//!   leads, or its term is not later than that of *b*, and X follows no older leader.
//!
//! # Disks that were put back to an older copy
//!
//! If a whole data directory is put back, from a backup or a machine image, the watermark in it is as old as
//! the log. So each leader remembers how far every node has acknowledged its entries, and says so at the
//! start of each stream of appends. A node that has less is recovering from then on.
//!
//! This fails if every node that led since then has been restarted. A majority may then have forgotten an
//! entry, and elect a leader without it. Raft cannot undo that. But no key is lost as long as one node knows
//! that it was committed, and each node has that on its disk within a second of hearing it: see
//! [`terms`](super::terms), [`fork`](super::fork) and the node's `salvage`.

use std::future::ready;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use strongroom_protocol::proto::peer::ReadmitRequest;
use strongroom_store::StoreError;
use strongroom_store::watermark::Shortfall;
use strongroom_values::ids::{LogPosition, NodeId};
use strongroom_values::mutation::Mutation;
use tokio::time::{sleep, timeout};

use super::member_list::listed_members;
use crate::Replica;
use crate::ReplicaError;
use crate::network::PeerError;
use crate::network::peers::PeerClient;
use crate::sequencer::{Draft, WriteError};
use strongroom_duties::{Failure, report};
use strongroom_store::decision::Decision;

/// Between two requests to be readmitted, and between two checks whether the log has caught up.
const RETRY: Duration = Duration::from_millis(500);
/// Longest a readmission waits for its entry to be committed.
const READMIT_TIMEOUT: Duration = Duration::from_millis(2_800);

/// How far a node may take part after its disk may have lost data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum VotingState {
    /// The node takes part in everything.
    Full,
    /// The node takes part in nothing until a leader has committed an entry to readmit it.
    None,
    /// The node follows leaders whose term is not older than that of this entry. It votes once
    /// its log has reached the entry.
    Readmitted(LogPosition),
}

impl VotingState {
    /// For a node that starts with this note of a loss.
    pub fn at_start(shortfall: Option<Shortfall>) -> Self {
        if shortfall.is_some() && !Mutation::ForgetDoubt.is_active() { Self::None } else { Self::Full }
    }

    /// Whether the node votes and stands for election.
    pub fn votes(self) -> bool {
        self == Self::Full
    }

    /// Whether the node accepts entries and snapshots from a leader of `term`.
    pub fn follows(self, term: u64) -> bool {
        match self {
            Self::Full => true,
            Self::None => false,
            Self::Readmitted(entry) => term >= entry.term,
        }
    }

    /// Whether a log that ends at `last` has everything again that may have been lost.
    pub fn is_made_good_by(self, last: LogPosition) -> bool {
        match self {
            Self::Full => true,
            Self::None => false,
            Self::Readmitted(entry) => last >= entry,
        }
    }
}

/// What the operator of a recovering node has to do.
const ADVICE: &str = "if it was started from an image of the past, leave it running: it catches up; if it still \
                      does not vote after that, keep its disk and use `member invite --replace` or `member replace`";

impl Replica {
    /// How far this node may take part.
    pub fn voting_state(&self) -> VotingState {
        self.disk_loss().voting_state()
    }

    /// What the log of this node lacks; `None` unless the node is recovering.
    pub fn shortfall(&self) -> Option<Shortfall> {
        self.storage().doubt.current()
    }

    /// Checks that this node votes.
    ///
    /// # Errors
    /// [`PeerError::Recovering`].
    pub fn check_votes(&self) -> Result<(), ReplicaError> {
        self.check_voting_state(VotingState::votes)
    }

    /// Checks that this node follows leaders of `term`.
    ///
    /// # Errors
    /// [`PeerError::Recovering`].
    pub fn check_follows(&self, term: u64) -> Result<(), ReplicaError> {
        self.check_voting_state(|voting_state| voting_state.follows(term))
    }

    fn check_voting_state(&self, is_enough: impl FnOnce(VotingState) -> bool) -> Result<(), ReplicaError> {
        if is_enough(self.voting_state()) { Ok(()) } else { Err(PeerError::Recovering.into()) }
    }

    /// Sets whether this node stands for election: only if `is_allowed` says so, the node is not
    /// recovering, and it is not [excluded](crate::replica::Participation).
    pub fn allow_election(&self, is_allowed: impl FnOnce() -> bool) {
        // All conditions are read under one lock. So if two calls overlap, the later one decides
        // and has read the latest values.
        self.disk_loss().voting_state.send_if_modified(|voting_state| {
            let takes_part = voting_state.votes() && self.participation().exclusion().is_none();
            self.raft().runtime_config().elect(takes_part && self.participation().may_lead() && is_allowed());
            false
        });
    }

    /// Marks this node as recovering: its log lacks something, or has entries that the cluster does not have.
    /// Returns the error for the request that showed it.
    pub fn start_recovering(&self, shortfall: Shortfall) -> ReplicaError {
        tracing::error!(why = %shortfall, advice = ADVICE, "this node takes no part until that is mended");
        // The note is also lifted under this lock, so a new one cannot be overwritten.
        self.disk_loss().voting_state.send_modify(|voting_state| {
            if let Err(error) = self.storage().doubt.set(shortfall) {
                tracing::error!(%error, "the doubt cannot be written to the disk: a restart would end it");
            }
            *voting_state = VotingState::None;
        });
        self.allow_election(|| false);
        PeerError::Recovering.into()
    }

    /// Has this node readmitted whenever it is recovering.
    pub async fn regain_vote(self) {
        let mut voting_state = self.disk_loss().voting_state.subscribe();
        while voting_state.wait_for(|voting_state| !voting_state.votes()).await.is_ok() {
            let advanced = self.advance_readmission().await;
            report(
                advanced
                    .inspect_err(|error| tracing::warn!(%error, "this node is still in doubt"))
                    .map_err(Failure::from),
            );
            sleep(RETRY).await;
        }
    }

    /// Does the next of the steps in the module documentation, if it is possible now.
    async fn advance_readmission(&self) -> Result<(), ReplicaError> {
        let voting_state = self.voting_state();
        if self.shortfall().is_some_and(|shortfall| shortfall.is_forked) {
            // This node is about to stop. Its next start sets the state aside: see `fork`.
            return Ok(());
        }
        if voting_state == VotingState::None {
            if let Some((entry, shortfall)) = self.request_readmission().await.zip(self.shortfall()) {
                // Written before this node acknowledges anything. If the missing disk is mounted later, its
                // log lacks what was acknowledged meanwhile, and must not lift the note.
                self.storage().doubt.set(Shortfall { has_followed: true, ..shortfall })?;
                tracing::info!(
                    index = entry.index,
                    "this node follows the leader again; it votes once its log has reached this index"
                );
                self.disk_loss().voting_state.send_replace(VotingState::Readmitted(entry));
            }
            return Ok(());
        }
        let storage = self.storage();
        let last = storage.log.state().map_err(StoreError::Log)?.last;
        if last.is_some_and(|last| voting_state.is_made_good_by(last)) {
            // This syncs the log that was just checked, and makes its end the new watermark.
            storage.log.reset_watermark().await.map_err(StoreError::Log)?;
            let mut lifted = Ok(());
            let is_lifted = self.disk_loss().voting_state.send_if_modified(|current| {
                // The node may have found another shortfall meanwhile.
                if *current != voting_state {
                    return false;
                }
                lifted = storage.doubt.lift();
                if lifted.is_ok() {
                    *current = VotingState::Full;
                }
                lifted.is_ok()
            });
            lifted?;
            if is_lifted {
                self.allow_election(|| self.quarantine().is_none());
                tracing::info!("this node has caught up and votes again");
            }
        }
        Ok(())
    }

    /// Asks all members to readmit this node. Returns the entry that the leader committed for it;
    /// `None` without a leader.
    async fn request_readmission(&self) -> Option<LogPosition> {
        let own = self.options().id;
        let mut members: Vec<_> = self.members().into_iter().map(|(id, (member, _))| (id, member)).collect();
        if members.is_empty() {
            // The configuration was in the log that was lost.
            members = listed_members(self.directory());
        }
        let others = members.into_iter().filter(|(id, _)| *id != own);
        let requests =
            others.map(|(id, member)| request_readmission_of(id, self.peer_clients().control(id, &member)));
        let mut answers: FuturesUnordered<_> = requests.collect();
        while let Some(answer) = answers.next().await {
            if answer.is_some() {
                return answer;
            }
        }
        None
    }

    /// As the leader: commits an entry to readmit `member`, which is recovering, and prepares to
    /// send it the log again.
    ///
    /// # Errors
    /// [`WriteError`] unless this node leads a quorum.
    pub async fn readmit(&self, member: NodeId) -> Result<LogPosition, WriteError> {
        let nothing = |last| ready(Ok(Draft::Decided(Decision::empty(last), ())));
        let committed = timeout(READMIT_TIMEOUT, self.sequencer().commit(self.raft(), nothing)).await;
        let (entry, ()) = committed.unwrap_or(Err(WriteError::Discarded))?;
        tracing::warn!(
            member,
            index = entry.index,
            "the log of a member came back with less than it had: sending it again"
        );
        // openraft panics if a follower has less than it acknowledged, unless this allows it once. The log is
        // then sent anew. If another node leads by now, it knows nothing of the old acknowledgements.
        let allowed = self.raft().trigger().allow_next_revert(&member, true).await;
        match allowed {
            Ok(Ok(())) => {}
            Ok(Err(error)) => tracing::debug!(%error, "another leader sends the log to the member"),
            Err(stopped) => return Err(WriteError::Failed(stopped.to_string())),
        }
        Ok(entry)
    }
}

/// Asks the member `id` to commit an entry for this node. Returns its position; `None` unless that member leads a quorum.
pub(super) async fn request_readmission_of(id: NodeId, mut client: PeerClient) -> Option<LogPosition> {
    let answer = timeout(READMIT_TIMEOUT, client.readmit(ReadmitRequest {})).await.ok()?;
    let entry = answer
        .inspect_err(|status| {
            tracing::debug!(
                node = id,
                status = strongroom_protocol::proto::status_text(status),
                "another node has not allowed this one to vote again yet. This node keeps asking"
            );
        })
        .ok()?;
    let entry = entry.into_inner();
    Some(LogPosition { term: entry.term, index: entry.index })
}

#[cfg(test)]
mod tests {
    use super::*;

    const ENTRY: LogPosition = LogPosition { term: 5, index: 90 };

    #[test]
    fn a_recovering_node_first_follows_again_and_then_votes_again() {
        let last = |term, index| LogPosition { term, index };
        let back = VotingState::Readmitted(ENTRY);
        assert!(!VotingState::None.votes() && !VotingState::None.follows(u64::MAX));
        assert!(!VotingState::None.is_made_good_by(last(9, 900)));
        assert!(!back.votes() && !back.follows(4) && back.follows(5) && back.follows(6));
        assert!(!back.is_made_good_by(last(5, 89)) && !back.is_made_good_by(last(4, 900)));
        assert!(back.is_made_good_by(last(5, 90)) && back.is_made_good_by(last(6, 91)));
        assert!(VotingState::Full.votes() && VotingState::Full.follows(0));
    }
}
