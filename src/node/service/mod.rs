//! The operations of a node, written once for gRPC and the web port.
//!
//! An operation is a method of [`Service`] that takes a caller and a protobuf message. It checks the caller's role
//! ([`authz`]), converts the request ([`wire`]), asks the domain or consensus, and converts the answer back. It fails
//! with a [`ServiceError`].

pub(crate) mod access;
pub mod audit;
pub mod authority;
pub mod authz;
mod backup;
pub mod bindings;
pub mod chain;
pub mod checkin;
pub(crate) mod checklist;
pub mod cluster;
pub mod compliance;
mod control;
mod corrections;
pub mod custody;
pub mod desk;
mod disclosure;
pub(crate) mod enrolment;
pub mod error;
pub mod escrow;
mod escrow_many;
pub mod evidence;
pub(crate) mod failing;
pub(crate) mod gate;
pub mod health;
mod invitations;
mod keyring;
mod labels;
mod machines;
mod many;
mod membership;
mod names;
mod paging;
mod places;
pub mod policy;
pub(crate) mod readiness;
mod receivers;
pub mod recovery;
pub mod refusals;
mod relay;
pub mod remedy;
pub mod report;
pub mod revocation;
mod rotation;
mod rounds;
mod salvage;
pub mod search;
mod serving;
pub mod sessions;
pub(crate) mod settings;
mod sign_ins;
pub mod wire;

use std::path::Path;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

pub use error::{ErrorKind, ServiceError};
pub use serving::{NodeStreams, RequestStream, ResponseStream};
use strongroom_domain::dispatch::{Command, Reply};
use strongroom_domain::policy::document::Policy;
use strongroom_domain::reports::waiting::WaitingExemptions;
use strongroom_duties::Schedule;
pub use strongroom_protocol::metadata::API_MESSAGE_MAX_BYTES;
use strongroom_protocol::proto::Freshness;
use strongroom_protocol::proto::peer::SettingsSummary;
use strongroom_protocol::signed::group::GroupSigner;
use strongroom_protocol::tls::Tls;
use strongroom_protocol::tls::ca::DeviceAuthority;
use strongroom_store::view::View;
use strongroom_values::ids::NodeId;
use strongroom_values::mutation::Mutation;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::backup::BackupKeeper;
use crate::notify::Notifier;
pub use crate::raft::now;
use crate::raft::{Committed, Node, NodeError, on_own_thread};

/// The audit chain is first checked this long after a start, when the node has caught up, and then hourly.
const CHAIN_CHECK_AFTER: Duration = Duration::from_secs(120);
const CHAIN_CHECK_EVERY: Duration = Duration::from_secs(3_600);

/// The operations of a node, and all that they need. Cheap to clone.
#[derive(Clone)]
pub struct Service {
    /// The node behind the operations.
    pub node: Node,
    /// The node's credentials, which also sign receipts.
    pub tls: Tls,
    /// Signs the receipts of one moment together.
    pub group_signer: GroupSigner,
    /// Longest a reveal waits for a quorum.
    pub reveal_timeout: Duration,
    /// The setting `web.help_contact`, which agents pass on to users. Empty if it is not set.
    pub help_contact: String,
    /// Cancelled when the node is stopping: new requests are then refused, so that clients try other nodes.
    pub draining: CancellationToken,
    /// Limits how often a person may test whether a secret is the stored one.
    pub guesses: custody::Guesses,
    /// Limits the work for devices and importers.
    pub(crate) gate: gate::Gate,
    /// Slots for long streams.
    pub streams: NodeStreams,
    /// Sign-in links and sign-outs of the portal.
    pub sessions: sessions::Sessions,
    /// The CA of enrolled devices, once this node has the keyring.
    pub devices: Arc<OnceLock<DeviceAuthority>>,
    /// What this node needs to have its certificate from the cluster.
    pub own: Arc<authority::OwnCredential>,
    /// The check-ins and enrolments that this node has refused.
    pub refusals: refusals::DeviceRefusals,
    /// The revocation lists of other CAs.
    pub lists: revocation::RevocationLists,
    /// The backups in the folder of this node.
    pub backups: Arc<BackupKeeper>,
    /// The receivers of notifications.
    pub notifier: Notifier,
    /// The figures, the list and the names of the fleet.
    pub censuses: report::census::Censuses,
    /// The index of the audit trail.
    pub trail_index: audit::index::SharedTrailIndex,
    /// How far the audit chain is known to hold.
    pub followed_chain: chain::FollowedChain,
    /// The requests for exemptions that wait.
    pub waiting_exemptions: Arc<Mutex<WaitingExemptions>>,
    /// Which other node has applied the most, for requests while there is no leader.
    pub last_survey: relay::LastSurvey,
    /// The plain file with the node's identity, as found at the start, unless the configuration accepts it.
    pub plain_identity: Option<Arc<Path>>,
    /// What this node tells the others about its settings.
    pub(crate) settings: Arc<SettingsSummary>,
}

impl Service {
    /// Waits until this replica is as fresh as `consistency` asks, and returns how fresh it is.
    pub(crate) async fn fresh(&self, consistency: i32) -> Result<Freshness, ServiceError> {
        let quorum = wire::wants_quorum(consistency)?;
        if quorum {
            let index = self.node.read_index().await.map_err(error::shared)?;
            self.node.wait_applied(index).await?;
        }
        self.node.cluster()?.ok_or(NodeError::NoCluster)?;
        let is_labelled_quorum = quorum || Mutation::LabelLocalQuorum.is_active();
        Ok(wire::freshness(&self.node, if is_labelled_quorum { "quorum" } else { "local" }))
    }

    /// Reads the state on a thread for blocking work.
    pub(crate) async fn read_state<T: Send + 'static>(
        &self,
        read: impl FnOnce(&View) -> Result<T, NodeError> + Send + 'static,
    ) -> Result<T, NodeError> {
        let node = self.node.clone();
        on_own_thread(move || read(&node.view()?)).await
    }

    /// Follows the audit chain now and then, so that no visitor waits for that.
    pub async fn keep_checking_chain(self) {
        let check = || async {
            self.follow_whole_chain()
                .await
                .inspect_err(|why| tracing::warn!(why = why.message(), "the audit chain was not checked"))
        };
        Schedule::every(CHAIN_CHECK_EVERY).first_after(CHAIN_CHECK_AFTER).repeat(check).await;
    }

    /// The id of this node.
    pub fn node_id(&self) -> NodeId {
        self.node.options().id
    }

    /// Whether this node is out of contact with a leader.
    pub fn has_no_leader(&self) -> bool {
        self.node.leader_in_contact().is_none()
    }

    /// The policy for reveals, as this replica has it. It checks no role: a form needs its rules for everybody.
    pub(crate) fn policy(&self) -> Result<Policy, ServiceError> {
        Ok(strongroom_domain::policy::policy(&self.node.view()?)?)
    }

    /// Whether this node is stopping.
    pub fn is_draining(&self) -> bool {
        self.draining.is_cancelled()
    }

    /// Commits `command`. A command that is refused is an error.
    async fn commit(&self, command: &Command) -> Result<Committed, ServiceError> {
        unless_refused(self.node.propose(command).await?)
    }

    /// As [`Service::commit`], but gives up at `deadline`.
    async fn commit_by(&self, deadline: Instant, command: &Command) -> Result<Committed, ServiceError> {
        let limit = deadline.saturating_duration_since(Instant::now());
        unless_refused(self.node.propose_within(command, limit).await?)
    }
}

fn unless_refused(committed: Committed) -> Result<Committed, ServiceError> {
    match committed.reply {
        Reply::Refused(refusal) => Err(ServiceError::refused(refusal, committed.denial)),
        _ => Ok(committed),
    }
}
