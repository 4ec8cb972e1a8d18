//! Errors as gRPC statuses. Nowhere else does an error become a code.

use std::sync::Arc;

use tonic::metadata::{Ascii, MetadataValue};
use tonic::{Code, Status};

use crate::backup::BackupError;
use crate::domain::command::{ApprovalAsked, Refusal, Reply};
use crate::domain::ids::{Invalid, NodeId, RequestId};
use crate::domain::journal::DegradedAsk;
use crate::domain::records::Source;
use crate::domain::state::StateError;
use crate::error::chain;
use crate::metadata::{APPROVAL_KEY, DEGRADED_KEY, FIELD_KEY, HINT_KEY, NOT_BEGUN_KEY};
use crate::proto::RefusedRecord;
use crate::raft::NodeError;
use crate::raft::membership::Obstacle;
use crate::raft::network::PeerError;
use crate::seal::SealError;
use crate::store::StoreError;

impl From<NodeError> for Status {
    fn from(error: NodeError) -> Self {
        let code = match &error {
            NodeError::Invalid(invalid) => return invalid.clone().into(),
            NodeError::Refused(refusal) => return refusal.clone().into(),
            NodeError::Change(refused) => match refused.obstacle {
                Obstacle::Conflict => Code::FailedPrecondition,
                Obstacle::NotFound => Code::NotFound,
                Obstacle::Unavailable => Code::Unavailable,
            },
            NodeError::DiskFull(_) | NodeError::Overloaded { .. } => Code::ResourceExhausted,
            NodeError::Peer(PeerError::Decode(_) | PeerError::TooLarge { .. }) => Code::InvalidArgument,
            NodeError::Peer(PeerError::Imposter { .. }) => Code::PermissionDenied,
            NodeError::Behind { .. }
            | NodeError::Clock(_)
            | NodeError::Declined(_)
            | NodeError::Excluded(_)
            | NodeError::Journal(_)
            | NodeError::NoCluster
            | NodeError::NoQuorum(_)
            | NodeError::NotLeader(_)
            | NodeError::Quarantined(_)
            | NodeError::Peer(PeerError::Handover(_) | PeerError::Recovering | PeerError::Transfer(_))
            | NodeError::Stopped(_)
            | NodeError::Unconfirmed(_)
            | NodeError::Fatal(_) => Code::Unavailable,
            // There is no disk space or slot for a report or a backup now.
            NodeError::Store(
                StoreError::Crowded | StoreError::DiskFull { .. } | StoreError::SpoolFull(_),
            ) => Code::ResourceExhausted,
            NodeError::Store(StoreError::Abandoned | StoreError::Busy | StoreError::Closed) => {
                Code::Unavailable
            }
            NodeError::Keyring(SealError::Plugin { .. }) => Code::FailedPrecondition,
            NodeError::Keyring(_) | NodeError::State(_) | NodeError::Store(_) => Code::Internal,
        };
        if code == Code::Internal {
            tracing::error!(error = chain(&error), "a request failed");
        }
        if let NodeError::Journal(error) = &error {
            tracing::error!(error = chain(error), "reveals without a quorum are refused");
        }
        let status = Self::new(code, chain(&error));
        match &error {
            NodeError::Change(refused) => with(status, HINT_KEY, &refused.instead),
            NodeError::Keyring(SealError::Plugin { .. }) => with(
                status,
                HINT_KEY,
                "every node needs the plugins of the offline recipients: install it, or run `strongroom keyring recipient remove`",
            ),
            NodeError::NoCluster => with(status, HINT_KEY, "add this node with: strongroom member add"),
            NodeError::DiskFull(_) => {
                with(status, HINT_KEY, "make room on these disks; writes resume by themselves")
            }
            NodeError::Clock(_)
            | NodeError::NoQuorum(_)
            | NodeError::NotLeader(_)
            | NodeError::Overloaded { .. }
            | NodeError::Quarantined(_) => with(status, NOT_BEGUN_KEY, "true"),
            NodeError::Unconfirmed(_) => with(
                status,
                HINT_KEY,
                "the outcome is unknown; repeating the request with the same id is safe",
            ),
            _ => status,
        }
    }
}

impl From<BackupError> for Status {
    fn from(error: BackupError) -> Self {
        match error {
            BackupError::Node(error) => error.into(),
            BackupError::Missing(_) => {
                with(Self::not_found(error.to_string()), HINT_KEY, "set backup.every in its configuration")
            }
            error => Self::internal(chain(&error)),
        }
    }
}

/// A refusal by a node without a quorum: a node that has one may decide otherwise.
pub fn degraded(refusal: Refusal) -> Status {
    with(refusal.into(), DEGRADED_KEY, "true")
}

/// The refusal of a reveal by `node`, which has no quorum. People must not take a missing key for a lost one.
pub(super) fn degraded_reveal(refusal: Refusal, node: NodeId) -> Status {
    let Refusal::NotFound(what) = refusal else { return degraded(refusal) };
    let what = format!("{what} at node {node}, which has no quorum: this answer may be incomplete");
    with(degraded(Refusal::NotFound(what)), HINT_KEY, "a node that is down or cut off may have the key")
}

/// The key of a reveal is no longer the one that was allowed.
pub(super) fn key_changed() -> Status {
    Status::unavailable("the key was corrected or purged during this request: ask again")
}

/// The status of a failure that several callers share.
pub fn shared(error: Arc<NodeError>) -> Status {
    match Arc::try_unwrap(error) {
        Ok(error) => error.into(),
        Err(error) => match &*error {
            NodeError::NoQuorum(waited) => NodeError::NoQuorum(*waited).into(),
            NodeError::NotLeader(leader) => NodeError::NotLeader(*leader).into(),
            error => Status::unavailable(chain(error)),
        },
    }
}

impl From<Refusal> for Status {
    fn from(refusal: Refusal) -> Self {
        match refusal {
            Refusal::Conflict(why) => Self::already_exists(why),
            Refusal::Denied(why) => Self::permission_denied(why),
            Refusal::Invalid(invalid) => invalid.into(),
            Refusal::NotFound(what) => Self::not_found(what),
        }
    }
}

impl From<Invalid> for Status {
    fn from(invalid: Invalid) -> Self {
        with(Self::invalid_argument(invalid.to_string()), FIELD_KEY, &invalid.field)
    }
}

impl From<StateError> for Status {
    fn from(error: StateError) -> Self {
        NodeError::State(error).into()
    }
}

/// Tells the caller of a reveal that a second person must approve it.
pub fn needs_approval(asked: &ApprovalAsked) -> Status {
    let ApprovalAsked { approval, expires_at } = asked;
    let why = format!("another person must approve this reveal: request {approval}, until {expires_at}");
    let hint = format!(
        "once somebody has run `strongroom approval grant {approval}`, run the same command again, word for word"
    );
    waits_for(*approval, why, &hint)
}

/// As [`needs_approval`], for a reveal without a quorum: only the node that has the request can approve it.
pub fn needs_approval_alone(ask: &DegradedAsk) -> Status {
    let DegradedAsk { approval, expires_at, source: Source { node, .. }, .. } = ask;
    let why = format!(
        "another person must approve this reveal: request {approval}, until {expires_at}, at node {node}, which decides without a quorum"
    );
    let hint = format!(
        "once somebody has run `strongroom approval grant {approval}` at that node, run the same command again there, word for word; with a quorum, ask anew"
    );
    with(waits_for(*approval, why, &hint), DEGRADED_KEY, "true")
}

fn waits_for(approval: RequestId, why: String, hint: &str) -> Status {
    with(with(Status::permission_denied(why), HINT_KEY, hint), APPROVAL_KEY, &approval.to_string())
}

/// A reply that does not belong to its command: a bug of ours.
pub(super) fn unexpected(reply: &Reply) -> Status {
    tracing::error!(?reply, "unexpected reply to a command");
    Status::internal("the cluster gave an answer that does not belong to the request")
}

/// The refusal of one record among many, which alone would have been answered with `status`.
pub(super) fn refused(status: &Status) -> RefusedRecord {
    let field = detail(status, FIELD_KEY).unwrap_or_default();
    RefusedRecord {
        code: status.code().into(),
        field: field.to_owned(),
        message: status.message().to_owned(),
    }
}

/// The value under `key` in the metadata of `status`.
pub fn detail<'a>(status: &'a Status, key: &str) -> Option<&'a str> {
    status.metadata().get(key)?.to_str().ok()
}

/// `status` with `value` in its metadata under `key`.
pub(super) fn with(mut status: Status, key: &'static str, value: &str) -> Status {
    if let Ok(value) = value.parse::<MetadataValue<Ascii>>() {
        status.metadata_mut().insert(key, value);
    }
    status
}
