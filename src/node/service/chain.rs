//! Whether the audit chain holds on this node, and is the same on the others.
//!
//! A node follows its whole chain once an hour. A request only follows the records since.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};
use strongroom_domain::cluster::{self, DepartedNode};
use strongroom_domain::trail::evidence::TextTime;
use strongroom_domain::{audit, trail};
use strongroom_protocol::proto::CheckpointsRequest;
use strongroom_protocol::signed::checkpoint::Checkpoint;
use strongroom_store::view::View;
use strongroom_trail::{BrokenChain, ChainHead};
use strongroom_util::mutex::lock;
use utoipa::ToSchema;

use super::authz::Caller;
use super::{Service, ServiceError};

/// Longest that a request follows the chain.
const FOLLOW_FOR: Duration = Duration::from_millis(200);

/// How far this node has followed its chain, and the record at which it found it broken. Clones share it.
pub type FollowedChain = Arc<Mutex<(ChainHead, Option<BrokenChain>)>>;

/// The state of the audit chain.
#[derive(Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct ChainState {
    /// The newest record of the node that answers.
    pub head: u64,
    /// The records up to this one have expired; 0 if the trail is complete.
    pub expired_to: u64,
    /// The chain holds from the first remaining record to this one.
    pub unbroken_to: u64,
    /// The record at which it is broken.
    pub broken_at: Option<u64>,
    /// Members that have signed a record of this very chain as their newest.
    pub same: Vec<u64>,
    /// Members that have signed another one.
    pub different: Vec<u64>,
    /// Members that do not answer, or are too far ahead or behind to compare.
    pub unknown: Vec<u64>,
    /// The journals that removed members have never handed over. The trail may lack the reveals in them.
    #[serde(default)]
    pub missing_journals: Vec<MissingJournal>,
}

/// A period in which a node may have revealed keys without a quorum, and without a record in the trail.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct MissingJournal {
    /// The node.
    pub node: u64,
    /// The last time at which its journal is known to have been empty.
    #[schema(value_type = String, format = DateTime)]
    pub since: TextTime,
    /// When it was removed.
    #[schema(value_type = String, format = DateTime)]
    pub until: TextTime,
}

impl Service {
    /// Follows the chain, and compares it with what each member signs.
    ///
    /// # Errors
    /// As [`Service::authorize`].
    pub async fn chain_state(
        &self,
        caller: &Caller,
        request: CheckpointsRequest,
    ) -> Result<ChainState, ServiceError> {
        let (members, mut state) = (self.checkpoints(caller, request).await?.nodes, ChainState::default());
        self.catch_up().await;
        for member in members {
            let signed = Checkpoint::parse(&member.checkpoint)
                .ok()
                .and_then(|said| said.verify_head(&self.tls.trust()).ok());
            let signed = signed.filter(|signed| signed.node == member.node).map(|signed| signed.head);
            let own = trail::audit_head_at(&self.node.view()?, signed.unwrap_or_default().sequence)?;
            match signed.zip(own) {
                Some((signed, own)) if signed == own => state.same.push(member.node),
                Some(_) => state.different.push(member.node),
                None => state.unknown.push(member.node),
            }
        }
        for DepartedNode { id, at, journal_missing_since } in cluster::departed(&self.node.view()?)? {
            let missing = |since| MissingJournal { node: id, since: TextTime(since), until: TextTime(at) };
            state.missing_journals.extend(journal_missing_since.map(missing));
        }
        let head = audit::heads(&self.node.view()?)?.audit.sequence;
        let expired_to = audit::audit_expiry(&self.node.view()?)?.last.sequence;
        let before = *lock(&self.followed_chain);
        let (reached, broken) = self.follow_chain(before.0, FOLLOW_FOR).await?;
        // The hourly pass may have found something meanwhile.
        let mut followed = lock(&self.followed_chain);
        if *followed == before {
            *followed = (reached, broken);
        }
        Ok(ChainState {
            head: head.max(reached.sequence),
            expired_to,
            unbroken_to: reached.sequence,
            broken_at: broken.map(|at| at.0),
            ..state
        })
    }

    /// Follows the whole chain again. If a record cannot be read, nothing counts as checked any more.
    pub(super) async fn follow_whole_chain(&self) -> Result<(), ServiceError> {
        let followed = self.follow_chain(ChainHead::default(), Duration::MAX).await;
        *lock(&self.followed_chain) = followed.clone().unwrap_or_default();
        followed.map(drop)
    }

    async fn follow_chain(
        &self,
        mut head: ChainHead,
        limit: Duration,
    ) -> Result<(ChainHead, Option<BrokenChain>), ServiceError> {
        let began = Instant::now();
        while began.elapsed() < limit {
            match self.read_state(move |view: &View| Ok(trail::follow_stored(view, head)?)).await? {
                Ok(next) if next == head => break,
                Ok(next) => head = next,
                Err(broken) => return Ok((head, Some(broken))),
            }
        }
        Ok((head, None))
    }
}
