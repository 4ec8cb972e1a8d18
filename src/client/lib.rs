//! The client library: knows the endpoints of a cluster, talks to the nearest node, and fails over to the
//! next one.
//!
//! A call goes to the endpoint that ranks first: own zone, then lowest round-trip; endpoints that just failed
//! rank last. A connection failure or an `UNAVAILABLE` moves on to the next endpoint at once. After a round
//! without success the client waits, with jitter and exponential backoff, and tries again until the call's
//! deadline. Any other answer is definite and is returned: the variant of [`ClientError`] says who is at
//! fault.
//!
//! Every attempt of a call carries the same request id. That makes retries safe: a node that already did what
//! was asked gives the same answer again. The id is also in the error of a failed call, and in the logs of
//! the nodes.
//!
//! What a node signs verifies offline with [`signed`], and the audit trail with [`check`], [`line`](mod@line) and
//! [`follow_stored`]. The folder `examples` has complete programs that escrow, reveal and verify.
//!
//! Every call can fail with any [`ClientError`]. A method says more if it matters what has happened by then.

mod access;
mod attempts;
mod audit;
mod backup;
mod call;
mod clusters;
mod compliance;
mod connection;
mod control;
mod corrections;
mod endpoint;
mod enrolment;
mod error;
mod escrow_many;
mod invitations;
mod keyring;
mod machines;
mod many;
mod membership;
mod receivers;
mod report;
mod rotation;
mod round;
mod salvage;
pub mod signed;
mod stream;
pub mod tls;
mod upload;
mod waiting;

use std::sync::{Arc, Mutex};
use std::time::Duration;

pub use strongroom_protocol::metadata::TraceId;
pub use strongroom_protocol::signed::receipt::Receipt;
pub use strongroom_protocol::signed::receipt::disclosure::DisclosureReceipt;
pub use strongroom_protocol::{metadata, proto};
pub use strongroom_trail::{BrokenChain, ChainHead, StoredTrail, check, follow_stored, line};
use strongroom_util::mutex::lock;
use strongroom_util::opaque::OpaqueArc;
pub use strongroom_values::deposit::{Deposit, ImportedDeposit, Label, Renaming, RowNotes};
pub use strongroom_values::ids::{
    ClusterId, ClusterName, EnrolmentKeyId, Identity, Invalid, JournalPlace, KeyId, LogPosition, MachineId,
    NodeId, RequestId, Role, Timestamp, UserName, VolumeId,
};
pub use strongroom_values::inventory::{Description, ImportedMachine};
pub use strongroom_values::key_state::KeyState;
pub use strongroom_values::requirements::{DriveSetting, MayChange, Requirements};
pub use strongroom_values::sealed::Fingerprint;
pub use strongroom_values::secret;
pub use strongroom_values::secret::Secret;
pub use strongroom_values::secrets::SecretKind;
pub use strongroom_values::words::{Cipher, MachineType, Protector, VolumeKind};
use tonic::Status;
use uuid::Uuid;

use self::attempts::Pool;
pub use self::attempts::{ATTEMPT_MIN, ATTEMPT_TIMEOUT};
pub use self::audit::AuditTrail;
pub use self::backup::BackupDownload;
use self::call::{Budget, UnaryRequest};
pub use self::compliance::ExemptionDecision;
pub use self::endpoint::EndpointAddress;
pub use self::error::{ClientError, EndpointTrouble, ErrorAnswer};
pub use self::escrow_many::{BulkAnswer, BulkKept, BulkRefused, UNANSWERED_MAX};
pub use self::machines::MachineNoted;
pub use self::membership::MembershipChange;
pub use self::report::Report;
pub use self::round::{QuietAnswers, QuietRound};
pub use self::salvage::Salvaged;
use self::tls::Tls;

/// Default bound of a call from end to end.
pub const CALL_TIMEOUT: Duration = Duration::from_secs(10);
/// Most endpoints of one client: more than any cluster has nodes.
pub const ENDPOINTS_MAX: usize = 16;

/// How a [`Client`] behaves.
#[derive(Debug, Clone)]
pub struct ClientOptions {
    /// The caller's own zone, whose nodes are preferred.
    pub zone: Option<String>,
    /// The bound of a call from end to end, retries included.
    pub timeout: Duration,
    /// Which endpoint to ask first.
    pub preference: Preference,
}

impl Default for ClientOptions {
    fn default() -> Self {
        Self { zone: None, timeout: CALL_TIMEOUT, preference: Preference::Nearest }
    }
}

/// Which endpoint to ask first.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Preference {
    /// The order in which the endpoints were given. Nothing is measured.
    AsGiven,
    /// Own zone, then the lowest round-trip.
    Nearest,
}

/// A revealed recovery key: the secret is kept apart from everything that may be printed or logged.
#[derive(Debug)]
pub struct RecoveredKey {
    /// The secret.
    pub secret: Secret,
    /// The key package, if it was requested and there is one.
    pub package: Option<Secret>,
    /// Signed proof of the reveal. `None` if it cannot be read, which is no reason to withhold the key.
    pub receipt: Option<DisclosureReceipt>,
    /// The rest of the response; its `secret` and `package` are empty.
    pub details: proto::RecoverResponse,
}

/// A caller's connections to one cluster. Cheap to clone: clones share connections and measurements.
#[derive(Clone)]
pub struct Client {
    pool: OpaqueArc<Pool>,
    accepts_proofs: bool,
    /// The import that its bulk calls belong to, if several are one.
    import: Option<TraceId>,
    waiting_users: Arc<Mutex<Option<proto::WaitingUsers>>>,
}

impl Client {
    /// A client of the cluster behind `endpoints`, as the identity in `tls`. Connects on first use.
    ///
    /// # Errors
    /// [`ClientError::Endpoints`] if there is none, or more than [`ENDPOINTS_MAX`].
    pub fn new(
        endpoints: Vec<EndpointAddress>,
        tls: Tls,
        options: ClientOptions,
    ) -> Result<Self, ClientError> {
        if endpoints.is_empty() || endpoints.len() > ENDPOINTS_MAX {
            return Err(ClientError::Endpoints { given: endpoints.len() });
        }
        let pool = OpaqueArc::new(Pool::new(endpoints, tls, options));
        Ok(Self { pool, accepts_proofs: false, import: None, waiting_users: Arc::default() })
    }

    /// Lets a busy node sign the receipts of this client together with others, which costs it less.
    /// [`Receipt::verify`] checks them as any other.
    #[must_use]
    pub fn accepting_proofs(self) -> Self {
        Self { accepts_proofs: true, ..self }
    }

    /// Asks every endpoint which cluster it belongs to, so that later calls pass over nodes in whose place a related
    /// cluster serves. Once a name has resolved, it takes a second at most. Escrows do this by themselves, and so does
    /// every call with [`Preference::Nearest`].
    pub async fn compare_clusters(&self) {
        self.pool.compare_clusters().await;
    }

    /// Escrows a recovery key. Returns the receipt once a quorum has the key on disk.
    ///
    /// # Errors
    /// Any [`ClientError`]. After [`ClientError::Unavailable`] the key may or may not be stored: repeating is
    /// safe.
    pub async fn escrow(&self, deposit: &Deposit) -> Result<Receipt, ClientError> {
        let request = |id| proto::EscrowRequest {
            accepts_proof: self.accepts_proofs,
            ..proto::EscrowRequest::new(id, deposit)
        };
        self.compare_clusters().await;
        let response = self.call(request).await?;
        self.note_waiting(response.waiting_users);
        let missing =
            ClientError::Malformed { what: "the node accepted the key, but its response has no receipt" };
        let malformed =
            |_| ClientError::Malformed { what: "the node accepted the key, but its receipt cannot be read" };
        response.receipt.ok_or(missing)?.try_into().map_err(malformed)
    }

    /// Looks keys up; never returns a secret.
    pub async fn find(&self, request: &proto::FindRequest) -> Result<proto::FindResponse, ClientError> {
        self.call(|_| request.clone()).await
    }

    /// Finds machines and their keys by a key id, or by a part of a name; never returns a secret.
    pub async fn search(&self, request: &proto::SearchRequest) -> Result<proto::SearchResponse, ClientError> {
        self.call(|_| request.clone()).await
    }

    /// Reveals one secret. The reveal is recorded in the audit trail.
    pub async fn recover(
        &self,
        key_id: KeyId,
        reason: &str,
        user: Option<&UserName>,
    ) -> Result<RecoveredKey, ClientError> {
        self.recover_with(key_id, reason, user, false).await
    }

    /// As [`Client::recover`]. If `package` is set, the key package is revealed too, if there is one.
    pub async fn recover_with(
        &self,
        key_id: KeyId,
        reason: &str,
        user: Option<&UserName>,
        package: bool,
    ) -> Result<RecoveredKey, ClientError> {
        self.call(|id| recover_request(id, key_id, reason, user, package)).await.map(recovered)
    }

    /// Challenges every member to prove that it holds this key and can open it. With `secret`, also checks
    /// that the stored key is this one.
    pub async fn custody(
        &self,
        key_id: KeyId,
        secret: Option<&Secret>,
    ) -> Result<proto::CustodyResponse, ClientError> {
        let request = |_| {
            let secret = secret.map(|secret| secret.expose().to_vec()).unwrap_or_default();
            proto::CustodyRequest { key_id: key_id.to_string(), secret }
        };
        self.call(request).await
    }

    /// The reveal policy in force.
    pub async fn policy(
        &self,
        consistency: proto::Consistency,
    ) -> Result<proto::ShowPolicyResponse, ClientError> {
        self.call(|_| proto::ShowPolicyRequest { consistency: consistency.into() }).await
    }

    /// Replaces version `replaces` of the reveal policy by the JSON document `policy`. Returns the new
    /// version.
    ///
    /// # Errors
    /// Any [`ClientError`]; [`ClientError::Conflict`] if another version is in force.
    pub async fn set_policy(&self, policy: &str, replaces: u64) -> Result<u64, ClientError> {
        let request =
            |request_id| proto::SetPolicyRequest { request_id, policy: policy.to_owned(), replaces };
        Ok(self.call(request).await?.version)
    }

    /// Reveals that wait for a second person, or were approved and not used yet.
    pub async fn approvals(
        &self,
        consistency: proto::Consistency,
    ) -> Result<proto::ListApprovalsResponse, ClientError> {
        self.call(|_| proto::ListApprovalsRequest { consistency: consistency.into() }).await
    }

    /// Grants or rejects a reveal that another person requested. A request made without a quorum can only be
    /// decided at the endpoint where it was made.
    pub async fn decide_approval(
        &self,
        approval: Uuid,
        granted: bool,
    ) -> Result<proto::DecideApprovalResponse, ClientError> {
        self.call(|request_id| decision(request_id, approval, granted, false)).await
    }

    /// Grants a reveal, and confirms that the computer is that of the request's user, who then gets the key without an
    /// approval. This needs a quorum. If the user cannot be confirmed, nothing is decided.
    pub async fn grant_and_confirm_user(
        &self,
        approval: Uuid,
    ) -> Result<proto::DecideApprovalResponse, ClientError> {
        self.call(|request_id| decision(request_id, approval, true, true)).await
    }

    /// The cluster as the answering node sees it. A node that belongs to no cluster is used only if no other
    /// one answers.
    pub async fn status(&self) -> Result<proto::StatusResponse, ClientError> {
        let outsider = Mutex::new(None);
        let has_others = self.pool.endpoints() > 1;
        let ask = |channel, budget: Budget| {
            let outsider = &outsider;
            async move {
                let mut node = proto::cluster_service_client::ClusterServiceClient::new(channel);
                let response = node.status(budget.bounded(proto::StatusRequest {})).await?;
                if has_others && response.get_ref().cluster.is_empty() {
                    *lock(outsider) = Some(response.into_inner());
                    return Err(Status::unavailable("this node has not joined a cluster yet"));
                }
                Ok(response)
            }
        };
        let answer = self.pool.call(TraceId::draw(), ask).await;
        let outsider = lock(&outsider).take();
        match (answer, outsider) {
            (Err(ClientError::Unavailable { .. }), Some(outsider)) => Ok(outsider),
            (Ok(mut status), _) => {
                self.pool.clusters.warn(&mut status);
                Ok(status)
            }
            (Err(error), _) => Err(error),
        }
    }

    /// A link that signs a browser in to the portal as this client. Treat it like a password until it expires.
    pub async fn sign_in_link(&self) -> Result<proto::SignInLinkResponse, ClientError> {
        self.call(|_| proto::SignInLinkRequest {}).await
    }

    /// Replaces the data key by a new one, and returns its version. Stored keys are resealed in the
    /// background. The cluster's own CA changes too.
    pub async fn rotate_keyring(&self) -> Result<u32, ClientError> {
        Ok(self
            .call(|request_id| proto::RotateKeyringRequest { request_id, ..Default::default() })
            .await?
            .key_version)
    }
}

fn decision(
    request_id: String,
    approval: Uuid,
    granted: bool,
    confirm_user: bool,
) -> proto::DecideApprovalRequest {
    proto::DecideApprovalRequest { request_id, approval: approval.to_string(), granted, confirm_user }
}

fn recover_request(
    request_id: String,
    key_id: KeyId,
    reason: &str,
    user: Option<&UserName>,
    package: bool,
) -> proto::RecoverRequest {
    proto::RecoverRequest {
        request_id,
        key_id: key_id.to_string(),
        reason: reason.to_owned(),
        user: user.map(ToString::to_string).unwrap_or_default(),
        package,
    }
}

fn recovered(mut details: proto::RecoverResponse) -> RecoveredKey {
    let secret = Secret::new(std::mem::take(&mut details.secret).into());
    let package = Secret::new(std::mem::take(&mut details.package).into());
    let package = Some(package).filter(|package| !package.expose().is_empty());
    // A malformed receipt is no reason to withhold the key.
    let receipt = details.receipt.take().and_then(|receipt| receipt.try_into().ok());
    RecoveredKey { secret, package, receipt, details }
}

#[cfg(test)]
mod tests;
