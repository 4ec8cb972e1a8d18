//! Reads and continues the log of a node whose consensus core does not run, as a restore does.

use std::collections::{BTreeMap, BTreeSet};

use openraft::Membership;
use strongroom_store::StoreError;
use strongroom_store::format::Payload;
use strongroom_store::log::StoredVote;
use strongroom_util::task::spawn_blocking;
use strongroom_values::ids::{LogPosition, NodeId};

use super::Storage;
use super::log_store::{READ_MAX_BYTES, decode_membership, encode_membership};
use crate::types::Member;

impl Storage {
    /// Applies the entries that are known to be committed, as every start does, so that the state can be
    /// read without starting the node.
    ///
    /// # Errors
    /// As [`StateStore::apply`](strongroom_store::state_store::StateStore::apply), or if the log cannot be read.
    pub async fn replay_committed(&self) -> Result<(), StoreError> {
        self.replay(self.log.committed().map_err(StoreError::Log)?).await
    }

    /// Applies all entries of the log, for a state that was set aside.
    ///
    /// # Errors
    /// As [`Storage::replay_committed`].
    pub async fn replay_all(&self) -> Result<(), StoreError> {
        self.replay(self.log.state().map_err(StoreError::Log)?.last).await
    }

    async fn replay(&self, upto: Option<LogPosition>) -> Result<(), StoreError> {
        let end = upto.map_or(0, |position| position.index + 1);
        let next = self.state_store.applied().position.map_or(0, |position| position.index + 1);
        let Self { log, state_store, .. } = self.clone();
        let apply = move || {
            log.entries(next, end, READ_MAX_BYTES).try_for_each(|entry| {
                let (position, record) = entry.map_err(StoreError::Log)?;
                state_store.apply(position, Payload::of_entry(position, &record)?)
            })
        };
        spawn_blocking(apply).await.map_err(|panic| StoreError::Stopped(panic.to_string()))?
    }

    /// Whether the state can be rebuilt from the newest snapshot and the log.
    ///
    /// # Errors
    /// [`StoreError::Log`].
    pub fn can_rebuild(&self) -> Result<bool, StoreError> {
        let snapshot = self.state_store.snapshots().newest().and_then(|file| file.position());
        Ok(snapshot >= self.log.state().map_err(StoreError::Log)?.purged)
    }

    /// The last membership in the log, or the applied one if the rest of the log contains none.
    pub async fn last_membership(&self) -> Result<Option<Membership<NodeId, Member>>, StoreError> {
        let applied = self.state_store.applied();
        let mut membership = applied.membership.map(|(_, bytes)| bytes);
        let mut next = applied.position.map_or(0, |position| position.index + 1);
        loop {
            let batch = self.log.read(next, u64::MAX, READ_MAX_BYTES).await.map_err(StoreError::Log)?;
            let Some((last, _)) = batch.last() else { break };
            next = last.index + 1;
            for (_, record) in &batch {
                if let Ok(Payload::Membership(bytes)) = Payload::decode(record) {
                    membership = Some(bytes.to_vec());
                }
            }
        }
        membership.map(|bytes| decode_membership(&bytes)).transpose().map_err(StoreError::Log)
    }

    /// The position for [`Storage::append_sole_voter`]: after the last entry, in a
    /// term that this node has never seen.
    ///
    /// # Errors
    /// [`StoreError::Log`].
    pub fn next_position(&self) -> Result<LogPosition, StoreError> {
        let last = self.log.state().map_err(StoreError::Log)?.last.max(self.state_store.applied().position);
        let vote = self.log.vote().map_err(StoreError::Log)?.map_or(0, |vote| vote.term);
        let last = last.unwrap_or_default();
        Ok(LogPosition { term: vote.max(last.term) + 1, index: last.index + 1 })
    }

    /// Makes this node the only voter, by an entry at `position`. The entry is durable when
    /// this function returns. Earlier entries stay and are committed with it, because some of
    /// them may have been acknowledged.
    ///
    /// # Errors
    /// [`StoreError::Log`] if a write failed. The entry may be in the log all the same.
    pub async fn append_sole_voter(
        &self,
        position: LogPosition,
        id: NodeId,
        member: Member,
    ) -> Result<(), StoreError> {
        // The vote is saved first. It keeps this node from voting for anyone else in the same term.
        let vote = StoredVote { term: position.term, committed: false, node: id };
        self.log.save_vote(vote).await.map_err(StoreError::Log)?;
        let record = Payload::Membership(sole_voter(id, member)?.into()).encode();
        self.log.append(vec![(position, record)], drop).await.map_err(StoreError::Log)?;
        self.log.sync().await.map_err(StoreError::Log)
    }
}

/// The encoded membership of one node alone.
pub fn sole_voter(id: NodeId, member: Member) -> Result<Vec<u8>, StoreError> {
    let membership = Membership::new(vec![BTreeSet::from([id])], BTreeMap::from([(id, member)]));
    Ok(encode_membership(
        &membership.map_err(|error| StoreError::Log(std::io::Error::other(error.to_string())))?,
    ))
}
