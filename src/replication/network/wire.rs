//! The Raft messages whose bytes differ from openraft's own serialisation.
//!
//! Nodes of different releases share a cluster during an upgrade, so the bytes must not follow openraft's types. The
//! tests also pin the messages that openraft serialises itself.

use openraft::raft::{AppendResult, StreamAppendResult, VoteRequest};
use serde::{Deserialize, Serialize};

use crate::types::{LogId, TypeConfig, Vote};

/// A request for a vote or a pre-vote.
#[derive(Serialize, Deserialize)]
pub struct Candidacy {
    pub vote: Vote,
    pub last_log_id: Option<LogId>,
    /// The leader has asked the candidate to take over.
    is_transfer: bool,
}

impl From<VoteRequest<TypeConfig>> for Candidacy {
    fn from(request: VoteRequest<TypeConfig>) -> Self {
        let VoteRequest { vote, last_log_id, leadership_transfer_from } = request;
        Self { vote, last_log_id, is_transfer: leadership_transfer_from.is_some() }
    }
}

impl Candidacy {
    /// The request to a voter whose vote is `own`.
    ///
    /// A transfer overrides only the lease of the leader that asked for it. The message need not name that leader:
    /// the candidate stands in the next term, and a term has one leader.
    pub fn into_vote(self, own: Vote) -> VoteRequest<TypeConfig> {
        let is_next_term = own.leader_id.term.checked_add(1) == Some(self.vote.leader_id.term);
        let leadership_transfer_from = (self.is_transfer && own.committed && is_next_term).then_some(own);
        VoteRequest { vote: self.vote, last_log_id: self.last_log_id, leadership_transfer_from }
    }

    /// The request for a pre-vote, which overrides no lease.
    pub fn into_pre_vote(self) -> VoteRequest<TypeConfig> {
        VoteRequest::new(self.vote, self.last_log_id)
    }
}

/// The answer to an append. A conflict carries no hint, so the leader finds the common entry by a binary search.
#[derive(Serialize, Deserialize)]
pub struct AppendAnswer(StreamAppendResult<TypeConfig>);

impl From<AppendResult<TypeConfig>> for AppendAnswer {
    fn from(result: AppendResult<TypeConfig>) -> Self {
        Self(result.map_err(Into::into))
    }
}

impl AppendAnswer {
    pub fn into_result(self) -> AppendResult<TypeConfig> {
        self.0.map_err(Into::into)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use openraft::raft::{
        AppendEntriesRequest, AppendError, ConflictHint, SnapshotResponse, TransferLeaderError,
        TransferLeaderRequest, TransferLeaderResponse, VoteResponse,
    };
    use openraft::{Entry, EntryPayload, Membership};
    use serde::de::DeserializeOwned;
    use strongroom_store::format;
    use strongroom_values::ids::LogPosition;

    use super::*;
    use crate::storage::log_store::log_id;
    use crate::types::Member;

    fn leader() -> Vote {
        Vote::new_committed(5, 2)
    }

    fn last() -> LogId {
        log_id(LogPosition { term: 5, index: 9 })
    }

    fn candidacy(leadership_transfer_from: Option<Vote>) -> Candidacy {
        VoteRequest { vote: Vote::new(6, 3), last_log_id: Some(last()), leadership_transfer_from }.into()
    }

    #[track_caller]
    fn assert_bytes<T: Serialize + DeserializeOwned>(message: T, bytes: &[u8]) {
        assert_eq!(format::encode(&message), bytes);
        assert_eq!(format::encode(&format::decode::<T>(bytes).unwrap()), bytes);
    }

    #[test]
    fn a_transfer_overrides_only_the_lease_of_the_leader_that_asked_for_it() {
        let overridden = |from, own| candidacy(from).into_vote(own).leadership_transfer_from;
        assert_eq!(overridden(Some(leader()), leader()), Some(leader()));
        assert_eq!(overridden(None, leader()), None);
        for other in [Vote::new_committed(4, 1), Vote::new_committed(6, 1), Vote::new(5, 1)] {
            assert_eq!(overridden(Some(leader()), other), None);
        }
    }

    #[test]
    fn elections_keep_their_released_bytes() {
        assert_bytes(candidacy(None), &[1, 6, 1, 3, 0, 1, 5, 9, 0]);
        assert_bytes(candidacy(Some(leader())), &[1, 6, 1, 3, 0, 1, 5, 9, 1]);
        assert_bytes(
            VoteResponse::<TypeConfig>::new(leader(), Some(last()), false),
            &[1, 5, 1, 2, 1, 0, 1, 5, 9],
        );
        let transfer = TransferLeaderRequest::<TypeConfig>::new(leader(), 3, Some(last()));
        assert_bytes(transfer, &[1, 5, 1, 2, 1, 3, 1, 5, 9]);
        let assert_answer = assert_bytes::<TransferLeaderResponse<TypeConfig>>;
        assert_answer(Ok(()), &[1, 0]);
        let changed = TransferLeaderError::VoteChanged { expected: leader(), actual: Vote::new(6, 3) };
        assert_answer(Err(changed), &[1, 1, 0, 5, 1, 2, 1, 6, 1, 3, 0]);
        let behind = TransferLeaderError::LogNotFlushed { expected: Some(last()), actual: None };
        assert_answer(Err(behind), &[1, 1, 1, 1, 5, 9, 0]);
    }

    #[test]
    fn replication_keeps_its_released_bytes() {
        let members = Membership::new(vec![[2].into()], BTreeMap::from([(2, Member::default())])).unwrap();
        let record = [&[1, 3][..], &[0; 16]].concat();
        let decision = bytes::Bytes::from(record.clone()).try_into().unwrap();
        let payloads =
            [EntryPayload::Blank, EntryPayload::Normal(decision), EntryPayload::Membership(members)];
        let append = AppendEntriesRequest::<TypeConfig> {
            vote: leader(),
            prev_log_id: None,
            entries: payloads.map(|payload| Entry { log_id: last(), payload }).into(),
            leader_commit: Some(last()),
        };
        let bytes: [&[u8]; 7] = [
            &[1, 5, 1, 2, 1, 0, 3],
            &[5, 9, 0],
            &[5, 9, 1, 18],
            &record,
            &[5, 9, 2, 1, 1, 2, 1, 2, 0, 0, 0, 16],
            &[0; 16],
            &[1, 5, 9],
        ];
        assert_bytes(append, &bytes.concat());
        assert_bytes(AppendAnswer::from(Ok(Some(last()))), &[1, 0, 1, 5, 9]);
        let conflict = AppendError::Conflict { log_id: last(), hint: Some(ConflictHint::new(vec![last()])) };
        assert_bytes(AppendAnswer::from(Err(conflict)), &[1, 1, 0, 5, 9]);
        assert_bytes(AppendAnswer::from(Err(AppendError::HigherVote(leader()))), &[1, 1, 1, 5, 1, 2, 1]);
        assert_bytes(SnapshotResponse::<TypeConfig>::new(leader()), &[1, 5, 1, 2, 1]);
    }
}
