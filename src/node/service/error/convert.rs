//! The errors of the domain and the node as [`ServiceError`]s. Nowhere else is their kind chosen.

use std::fmt::Display;
use std::sync::Arc;

use strongroom_domain::callers::denial::{Denial, DenialCause};
use strongroom_domain::callers::source::RecordedSource;
use strongroom_domain::dispatch::Reply;
use strongroom_domain::reveals::ApprovalAsked;
use strongroom_domain::reveals::journal::DegradedAsk;
use strongroom_domain::state::StateError;
use strongroom_duties::Failure;
use strongroom_protocol::proto::RefusedRecord;
use strongroom_protocol::wording;
use strongroom_replication::network::PeerError;
use strongroom_store::StoreError;
use strongroom_util::error::chain;
use strongroom_values::ids::{Invalid, NodeId, RequestId};
use strongroom_values::refusal::Refusal;

use super::{ErrorKind, ServiceError};
use crate::backup::BackupError;
use crate::raft::NodeError;
use crate::raft::membership::Obstacle;
use crate::seal::SealError;

impl From<NodeError> for ServiceError {
    fn from(error: NodeError) -> Self {
        let kind = match &error {
            NodeError::Invalid(invalid) => return invalid.clone().into(),
            NodeError::Denied(denial) => return Self::refused((*denial).into(), Some(*denial)),
            NodeError::Refused(refusal) => return refusal.clone().into(),
            NodeError::Change(refused) => match refused.obstacle {
                Obstacle::Conflict => ErrorKind::FailedPrecondition,
                Obstacle::NotFound => ErrorKind::NotFound,
                Obstacle::Unavailable => ErrorKind::Unavailable,
            },
            NodeError::DiskFull(_) | NodeError::Overloaded { .. } => ErrorKind::ResourceExhausted,
            NodeError::Peer(PeerError::Decode(_) | PeerError::TooLarge { .. }) => ErrorKind::InvalidArgument,
            NodeError::Peer(PeerError::Imposter { .. }) => ErrorKind::PermissionDenied,
            NodeError::Behind { .. }
            | NodeError::Clock(_)
            | NodeError::Declined(_)
            | NodeError::Excluded(_)
            | NodeError::Upgrading(_)
            | NodeError::Journal(_)
            | NodeError::NoCluster
            | NodeError::NoQuorum(_)
            | NodeError::NotLeader(_)
            | NodeError::Quarantined(_)
            | NodeError::Peer(PeerError::Handover(_) | PeerError::Recovering | PeerError::Transfer(_))
            | NodeError::Stopped(_)
            | NodeError::Unconfirmed(_)
            | NodeError::Fatal(_) => ErrorKind::Unavailable,
            // There is no disk space or slot for a report or a backup now.
            NodeError::Store(
                StoreError::Crowded | StoreError::DiskFull { .. } | StoreError::SpoolFull(_),
            ) => ErrorKind::ResourceExhausted,
            NodeError::Store(StoreError::Abandoned | StoreError::Busy | StoreError::Closed) => {
                ErrorKind::Unavailable
            }
            NodeError::Keyring(SealError::Plugin { .. }) => ErrorKind::FailedPrecondition,
            NodeError::Keyring(_) | NodeError::State(_) | NodeError::Store(_) => ErrorKind::Internal,
        };
        if kind == ErrorKind::Internal {
            tracing::error!(error = chain(&error), "a request failed");
        }
        if let NodeError::Journal(error) = &error {
            tracing::error!(error = chain(error), "reveals without a quorum are refused");
        }
        let failure = Self::new(kind, chain(&error));
        match &error {
            NodeError::Change(refused) => failure.with_hint(&refused.instead),
            NodeError::Keyring(SealError::Plugin { .. }) => failure.with_hint(
                "install the plugin on every node, or remove the disaster recovery key that needs it with \
                 `strongroom keyring recipient remove`",
            ),
            NodeError::NoCluster => failure.with_hint(
                "after `strongroom join`, wait until the node has added itself. If you use your own CA, \
                 add the node with `strongroom member add`",
            ),
            NodeError::DiskFull(_) => {
                failure.with_hint("free up space on these disks. Writes then resume automatically")
            }
            NodeError::Clock(_)
            | NodeError::NoQuorum(_)
            | NodeError::NotLeader(_)
            | NodeError::Overloaded { .. }
            | NodeError::Quarantined(_) => failure.not_begun(),
            NodeError::Unconfirmed(_) => failure.with_hint(
                "the change may or may not have been made, so check before you make it again. A \
                 program can safely repeat the request with the same request ID",
            ),
            _ => failure,
        }
    }
}

impl From<ServiceError> for Failure {
    fn from(error: ServiceError) -> Self {
        match error.kind() {
            ErrorKind::ResourceExhausted | ErrorKind::Unavailable => Self::excused(error.message()),
            _ => Self::new(error.message()),
        }
    }
}

impl From<BackupError> for ServiceError {
    fn from(error: BackupError) -> Self {
        match error {
            BackupError::Node(error) => error.into(),
            BackupError::Missing(_) => Self::not_found(error.to_string())
                .with_hint("to schedule backups, set backup.every in node.toml, for example to \"6h\", and restart the node"),
            error => Self::internal(chain(&error)),
        }
    }
}

/// A refusal by a node without a quorum: a node that has one may decide otherwise.
pub fn degraded(refusal: Refusal) -> ServiceError {
    ServiceError::from(refusal).degraded()
}

/// The refusal of a reveal by `node`, which has no quorum. People must not take a missing key for a lost one.
pub(in crate::service) fn degraded_reveal(
    refusal: Refusal,
    denial: Option<Denial>,
    node: NodeId,
) -> ServiceError {
    let Refusal::NotFound(_) = refusal else { return ServiceError::refused(refusal, denial).degraded() };
    let what =
        format!("the key was not found at node {node}, which has no quorum: this answer may be incomplete");
    ServiceError::not_found(what).degraded().with_hint(
        "a node that is offline may have the key. Try another node, or try again when the cluster has a \
         quorum",
    )
}

/// The same error as `apply` gives, so that a computer outside the caller's groups looks like an unknown one.
pub(in crate::service) fn unknown_machine(id: impl Display) -> ServiceError {
    Refusal::unknown_machine(id).into()
}

/// The key of a reveal is no longer the one that was allowed.
pub(in crate::service) fn key_changed() -> ServiceError {
    ServiceError::unavailable("the key was moved, changed or deleted during this request. Look it up again")
}

/// The error for a failure that several callers share.
pub fn shared(error: Arc<NodeError>) -> ServiceError {
    match Arc::try_unwrap(error) {
        Ok(error) => error.into(),
        Err(error) => match &*error {
            NodeError::NoQuorum(waited) => NodeError::NoQuorum(*waited).into(),
            NodeError::NotLeader(leader) => NodeError::NotLeader(*leader).into(),
            error => ServiceError::unavailable(chain(error)),
        },
    }
}

impl ServiceError {
    /// An error that only a bug can cause.
    pub(in crate::service) fn bug(what: impl Into<String>) -> Self {
        Self::internal(what).with_hint(
            "this is a bug in Strongroom, not a mistake in the request. Try again or use another node, \
             and report the bug with the node's log",
        )
    }

    /// A refusal of the domain, with the rule behind it if that is known.
    pub(in crate::service) fn refused(refusal: Refusal, denial: Option<Denial>) -> Self {
        match denial {
            // The fault of this node, so the caller tries another.
            Some(Denial::NoCredential) => {
                tracing::error!("this node has proposed a command without the credential of its caller");
                Self::unavailable(
                    "the node did not pass on the credentials of this agent or importer, so nothing was \
                     changed. Try again, and report this bug with the node's log if it persists",
                )
            }
            Some(denial) => {
                let mut denied = match denial {
                    Denial::Waits { request, .. } => {
                        let hint = format!(
                            "ask an approver to run `strongroom approval grant {request}`, then run the \
                             same command again"
                        );
                        waits_for(request, wording::message(&refusal), &hint)
                    }
                    _ => Self::denied(denial.cause(), wording::message(&refusal)),
                };
                denied.0.denial = Some(denial);
                denied
            }
            None => refusal.into(),
        }
    }
}

/// A denial from a journal has its cause only in its text.
impl From<Refusal> for ServiceError {
    fn from(refusal: Refusal) -> Self {
        let message = wording::message(&refusal);
        match refusal {
            Refusal::Conflict(_) => Self::already_exists(message),
            Refusal::Denied(stored) => Self::denied(DenialCause::of(&stored), message),
            Refusal::Invalid(invalid) => invalid.into(),
            Refusal::NotFound(_) => Self::not_found(message),
        }
    }
}

impl From<Invalid> for ServiceError {
    fn from(invalid: Invalid) -> Self {
        Self::invalid_argument(invalid.to_string()).with_field(&invalid.field)
    }
}

impl From<StateError> for ServiceError {
    fn from(error: StateError) -> Self {
        NodeError::State(error).into()
    }
}

/// Tells the caller of a reveal that a second person must approve it.
pub fn needs_approval(asked: &ApprovalAsked) -> ServiceError {
    let ApprovalAsked { approval, expires_at } = asked;
    let why = format!(
        "another person must approve this reveal: request {approval}, which expires at {}",
        expires_at.minute()
    );
    let hint = format!(
        "ask an approver to run `strongroom approval grant {approval}`, then run exactly the same command \
         again"
    );
    waits_for(*approval, why, &hint)
}

/// As [`needs_approval`], for a reveal without a quorum: only the node that has the request can approve it.
pub fn needs_approval_alone(ask: &DegradedAsk) -> ServiceError {
    let DegradedAsk { approval, expires_at, source: RecordedSource { node, .. }, .. } = ask;
    let why = format!(
        "another person must approve this reveal: request {approval}, which expires at {}. Only node \
         {node} has the request, because that node has no quorum",
        expires_at.minute()
    );
    let hint = format!(
        "ask an approver to run `strongroom approval grant {approval}` with --endpoints set to \
         that node's address, then send exactly the same command to that node again. If the quorum \
         returns first, make a new request"
    );
    waits_for(*approval, why, &hint).degraded()
}

fn waits_for(approval: RequestId, why: String, hint: &str) -> ServiceError {
    ServiceError::permission_denied(why).with_hint(hint).with_approval(approval)
}

/// A reply that does not belong to its command: a bug of ours.
pub(in crate::service) fn unexpected(reply: &Reply) -> ServiceError {
    tracing::error!(?reply, "unexpected reply to a command");
    ServiceError::bug("the cluster's answer does not match the request")
}

/// The refusal of one record among many, which alone would have been answered with `error`.
pub(in crate::service) fn refused(error: &ServiceError) -> RefusedRecord {
    RefusedRecord {
        code: error.kind().number(),
        field: error.field().unwrap_or_default().to_owned(),
        message: error.message().to_owned(),
    }
}
