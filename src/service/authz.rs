//! Authorisation: who calls, and whether they may. Nowhere else do identities become permissions.

use std::net::SocketAddr;
use std::sync::Once;

use tonic::metadata::MetadataValue;
use tonic::{Request, Status};
use uuid::Uuid;

use crate::domain::apply::too_new;
use crate::domain::command::{Action, Command};
use crate::domain::features::FeatureLevel;
use crate::domain::ids::{DeviceId, Identity, NodeId, RequestId};
use crate::domain::policy::{self, Operation};
use crate::domain::records::Source;
use crate::error::chain;
use crate::metadata::{REMOVED_KEY, TraceId};
use crate::raft::NodeError;
use crate::raft::admission::call_back::MemberCall;
use crate::raft::admission::{removed, succession};
use crate::raft::network::peers::{CLUSTER_HEADER, PROCESS_HEADER, STORAGE_HEADER};
use crate::store::quarantine::Cause;
use crate::tls::{PeerCertificate, Tls};

use super::{Context, now};

/// The other end of a connection. Every request on the connection carries it as an extension.
#[derive(Clone)]
pub struct CallerConnection {
    /// The certificate proved in the handshake.
    pub certificate: PeerCertificate,
    /// The remote address.
    pub address: SocketAddr,
}

/// An authenticated caller. As an extension of a request, it stands in for the certificate: the web port knows
/// callers by sessions and tokens too. Nothing on the wire can set an extension.
#[derive(Debug, Clone)]
pub struct Caller {
    /// Its identity.
    pub identity: Identity,
    /// The node it called, and the address it called from.
    pub source: Source,
}

impl Caller {
    /// The command for `action` in the caller's name, as of now.
    pub(super) fn command(&self, request: RequestId, action: Action) -> Command {
        Command { request, at: now(), by: self.identity.clone(), source: self.source.clone(), action }
    }

    /// As [`Caller::command`], for an action whose repetition apply recognises by its content, such as one on
    /// many records. It needs no request id from the caller.
    pub(super) fn bulk_command(&self, action: Action) -> Command {
        self.command(RequestId(Uuid::new_v4()), action)
    }

    /// As [`Caller::command`], for a part of an import. Calls with one trace id are one import, whose rows do not replace
    /// each other's users.
    pub(super) fn import_command(&self, action: Action) -> Command {
        let trace = TraceId::current().unwrap_or_else(TraceId::draw);
        self.command(RequestId::of_import(trace.as_str()), action)
    }
}

/// A node that calls on the peer port.
#[derive(Debug, Clone)]
pub struct PeerCaller {
    /// The id in its certificate. Being a node does not make it a member: see [`Context::admit_member`].
    pub id: NodeId,
    certificate: PeerCertificate,
}

impl PeerCaller {
    /// Checks whether a stream of the node may continue.
    ///
    /// # Errors
    /// `PERMISSION_DENIED` if its certificate has expired or been revoked since it was admitted.
    pub fn check(&self, tls: &Tls) -> Result<(), Status> {
        check_certificate(tls, &self.certificate)
    }
}

impl Context {
    /// The caller of `request`, if its role may do `operation`.
    ///
    /// # Errors
    /// `PERMISSION_DENIED` if the role may not, or the certificate has expired or been revoked since the
    /// handshake; `UNAVAILABLE` if this node is stopping, was removed, is quarantined or belongs to no
    /// cluster yet. The client can then try other nodes.
    pub fn admit<T>(&self, request: &Request<T>, operation: Operation) -> Result<Caller, Status> {
        match self.admit_or_deny(request, operation)? {
            (caller, None) => Ok(caller),
            (_, Some(denied)) => Err(denied),
        }
    }

    /// As [`Context::admit`], for operations whose denials are audited: a denial by role is returned beside
    /// the caller. Pass it to [`Context::record_denial`], then answer with it.
    ///
    /// # Errors
    /// As [`Context::admit`], except for the role.
    pub fn admit_or_deny<T>(
        &self,
        request: &Request<T>,
        operation: Operation,
    ) -> Result<(Caller, Option<Status>), Status> {
        let caller = match request.extensions().get::<Caller>() {
            Some(caller) => caller.clone(),
            None => {
                let certificate = self.certificate(request)?;
                let source = self.with_device(self.source(request)?, certificate.device);
                Caller { identity: certificate.identity.clone(), source }
            }
        };
        if self.is_draining() {
            return Err(stopping());
        }
        self.refuse_if_removed()?;
        if !caller.identity.is_plain() {
            // Members of an older release could not decode a command of this caller.
            self.require_level(FeatureLevel::VERSION_0_2)?;
        }
        let role = caller.identity.role;
        if !policy::allows(role, operation) {
            tracing::warn!(by = %caller.identity, ?operation, address = %caller.source.network_address(), "denied");
            let denied = Status::permission_denied(format!("role {role} may not {operation}"));
            return Ok((caller, Some(denied)));
        }
        // These two do not read the state, and help an operator to see and repair the fault.
        if !matches!(operation, Operation::ChangeMembership | Operation::Status) {
            self.refuse_in_quarantine()?;
            // At once: a node that waits to be added knows no leader, and the caller would wait for one.
            self.node.cluster()?.ok_or(NodeError::NoCluster)?;
        }
        Ok((caller, None))
    }

    /// Checks that the caller has the identity of this very node, as a hook on its machine does.
    ///
    /// # Errors
    /// `PERMISSION_DENIED` for anyone else.
    pub(super) fn admit_self<T>(&self, request: &Request<T>) -> Result<(), Status> {
        let (by, own) = (&self.certificate(request)?.identity, self.tls.identity());
        if *by == own {
            Ok(())
        } else {
            Err(Status::permission_denied(format!("only {own} may ask for this, not {by}")))
        }
    }

    /// Audits, through a quorum, that `caller` asked for something its role may not do. Apply denies the
    /// action as well, and limits how many such records one person can cause. Without a quorum, only this
    /// node's log tells of the denial: the journal is reserved for people who may see keys.
    pub async fn record_denial(&self, caller: Caller, request: RequestId, action: Action) {
        // Releases below this level do not limit the number of records.
        let is_limited = self.node.feature_level().is_ok_and(|level| level >= FeatureLevel::DESK);
        if self.refuse_in_quarantine().is_err() || !is_limited {
            return;
        }
        let command = caller.command(request, action);
        if let Err(error) = self.node.propose_within(&command, self.reveal_timeout).await {
            tracing::warn!(by = %command.by, error = chain(&error), "a denial was not audited");
        }
    }

    /// Refuses a request that the cluster does not support yet. The refusal is temporary: it ends once every
    /// member runs a newer release. Apply would answer with a conflict, which clients take as final.
    ///
    /// # Errors
    /// `UNAVAILABLE` if the feature level of this replica is below `required`.
    pub(super) fn require_level(&self, required: FeatureLevel) -> Result<(), Status> {
        let allowed = self.node.feature_level()?;
        if required <= allowed {
            return Ok(());
        }
        Err(Status::unavailable(too_new(required, allowed).to_string()))
    }

    /// Whether the cluster has assignments, and its commands may have [credentials](crate::domain::credential). A node
    /// that cannot read its level fails the request elsewhere.
    pub fn has_assignments(&self) -> bool {
        !self.node.feature_level().is_ok_and(|level| level < FeatureLevel::VERSION_0_2)
    }

    /// `source`, for a call that may be of a `device`.
    pub fn with_device(&self, source: Source, device: Option<DeviceId>) -> Source {
        device.filter(|_| self.has_assignments()).into_iter().fold(source, Source::with_device)
    }

    /// Checks whether a stream that was admitted may continue. A node that is stopping finishes its streams.
    ///
    /// # Errors
    /// `PERMISSION_DENIED` if the caller's certificate has expired or been revoked since; `UNAVAILABLE` if
    /// this node was removed or is quarantined.
    pub(super) fn may_continue(&self, certificate: Option<&PeerCertificate>) -> Result<(), Status> {
        self.refuse_if_removed()?;
        self.refuse_in_quarantine()?;
        certificate.map_or(Ok(()), |certificate| check_certificate(&self.tls, certificate))
    }

    /// The result of `work`, unless this node learns meanwhile that it was removed. A removed node receives
    /// no more entries, so `work` could wait for one forever.
    ///
    /// # Errors
    /// As `work`; `UNAVAILABLE` if this node was removed, so that the caller tries another one. The request
    /// may have taken effect; repeating it with the same id is safe.
    pub async fn unless_removed<T>(
        &self,
        work: impl Future<Output = Result<T, Status>>,
    ) -> Result<T, Status> {
        tokio::select! {
            biased;
            answer = work => answer,
            () = self.node.removal().noticed() => {
                let why = self.node.removal().reason().map(|why| why.to_string()).unwrap_or_default();
                Err(NodeError::Excluded(why).into())
            }
        }
    }

    /// Checks that this node serves clients.
    ///
    /// # Errors
    /// `UNAVAILABLE` if it is stopping, was removed, is quarantined or belongs to no cluster yet.
    pub fn check_serves(&self) -> Result<(), Status> {
        if self.is_draining() {
            return Err(stopping());
        }
        self.may_continue(None)?;
        Ok(self.node.cluster()?.map(drop).ok_or(NodeError::NoCluster)?)
    }

    /// Refuses requests if this node was removed from the cluster, its cluster was replaced, or it is a clone.
    ///
    /// # Errors
    /// `UNAVAILABLE`, so that the caller tries another node.
    pub(super) fn refuse_if_removed(&self) -> Result<(), Status> {
        match self.node.removal().reason() {
            Some(why) => Err(NodeError::Excluded(why.to_string()).into()),
            None => Ok(self.node.check_is_original()?),
        }
    }

    /// Refuses requests that need this node's state if that state is known to be wrong. One exception: after
    /// a scrub found damage and without a quorum in contact, what is left is better than nothing, and a
    /// damaged row does not open.
    ///
    /// # Errors
    /// `UNAVAILABLE`, so that the caller tries another node.
    pub fn refuse_in_quarantine(&self) -> Result<(), Status> {
        match self.node.quarantine() {
            Some(why) if why.cause == Cause::Scrub && self.node.leader_in_contact().is_none() => Ok(()),
            Some(why) => Err(NodeError::Quarantined(why).into()),
            None => Ok(()),
        }
    }

    /// The caller of `request`, if it is a node and its call names this node's data directory. A node that
    /// does not name the directory could belong to another cluster, so this node could not tell whether it
    /// has left.
    ///
    /// # Errors
    /// `PERMISSION_DENIED` for anyone but a node, and for a node that was removed; `FAILED_PRECONDITION` if
    /// the call names no data directory, another node's, or another cluster.
    pub fn admit_peer<T>(&self, request: &Request<T>) -> Result<PeerCaller, Status> {
        self.admit_node(request, true)
    }

    /// As [`Context::admit_peer`], for calls that are made before the data directory is known: to a node
    /// that is to be added, to survivors whose register is out of reach, and between related clusters.
    ///
    /// # Errors
    /// As [`Context::admit_peer`], except for a call that names no data directory.
    pub fn admit_stranger<T>(&self, request: &Request<T>) -> Result<PeerCaller, Status> {
        self.admit_node(request, false)
    }

    fn admit_node<T>(&self, request: &Request<T>, must_name_storage: bool) -> Result<PeerCaller, Status> {
        let caller = self.node_caller(request)?;
        let id = caller.id;
        let refused = |why: String| {
            // The other nodes call again and again. This node's log says once why it refuses them.
            static LOGGED: Once = Once::new();
            LOGGED.call_once(|| tracing::error!(from = id, "calls from the cluster are refused: {why}"));
            Status::failed_precondition(why)
        };
        let storage = header(request, STORAGE_HEADER);
        if let Err(why) = self.node.check_addressee(None, storage) {
            self.check_is_not_replaced(header(request, CLUSTER_HEADER))?;
            return Err(refused(why));
        }
        // Before the cluster is checked: a node that a recovery left behind still names the old one. Without
        // the name of this directory, the caller may be a node of another cluster with the id of one that
        // left this one.
        if storage.is_some() {
            self.check_has_not_left(id)?;
            self.node.check_takes_part()?;
        } else if must_name_storage {
            return Err(Status::failed_precondition(format!(
                "the call does not say which data directory it is for (metadata {STORAGE_HEADER})"
            )));
        }
        self.node.check_addressee(header(request, CLUSTER_HEADER), None).map_err(refused)?;
        if storage.is_some() {
            self.node.heard_from(id);
        }
        Ok(caller)
    }

    /// Tells a node that was removed that it was.
    fn check_has_not_left(&self, id: NodeId) -> Result<(), Status> {
        if !self.node.has_left(id)? {
            return Ok(());
        }
        if self.node.removal().tells_first(id) {
            tracing::warn!(node = id, "a removed node calls; it is told that it was removed");
        }
        Err(shut_out(removed::sentence(id)))
    }

    /// Tells a node that calls for a predecessor of this cluster that it was replaced. This stops released versions too.
    fn check_is_not_replaced(&self, wanted: Option<&str>) -> Result<(), Status> {
        let Some(own) = self.node.origin()? else { return Ok(()) };
        let is_predecessor = own.forks.iter().any(|fork| Some(fork.cluster.to_string().as_str()) == wanted);
        if is_predecessor { Err(shut_out(succession::sentence(own.cluster))) } else { Ok(()) }
    }

    /// The call of the member `id`, as [`Consensus::call_back`](crate::raft::Consensus::call_back) needs it.
    pub(super) fn member_call<'a, T>(request: &'a Request<T>, id: NodeId) -> Result<MemberCall<'a>, Status> {
        Ok(MemberCall {
            id,
            process: header(request, PROCESS_HEADER),
            host: connection(request)?.address.ip(),
        })
    }

    /// The caller of `request`, if it is a node that knows this data directory, even if it was removed or
    /// left behind. Such a node may report the keys it showed before it knew, so that they are audited. It is
    /// told nothing.
    ///
    /// # Errors
    /// `PERMISSION_DENIED` for anyone but a node; `FAILED_PRECONDITION` if the call does not name this data
    /// directory.
    pub fn admit_reporter<T>(&self, request: &Request<T>) -> Result<NodeId, Status> {
        let id = self.node_caller(request)?.id;
        // A node that knows this directory was once a member of this cluster.
        let storage = header(request, STORAGE_HEADER);
        let storage =
            storage.ok_or_else(|| Status::failed_precondition("the call names no data directory"))?;
        self.node.check_addressee(None, Some(storage)).map_err(Status::failed_precondition)?;
        Ok(id)
    }

    /// As [`Context::admit_peer`], if the node is also a member, as far as this node knows.
    ///
    /// # Errors
    /// As [`Context::admit_peer`]; `PERMISSION_DENIED` for a node that was removed or not added yet.
    pub fn admit_member<T>(&self, request: &Request<T>) -> Result<PeerCaller, Status> {
        let caller = self.admit_peer(request)?;
        if !self.node.is_member(caller.id) {
            tracing::warn!(node = caller.id, "a node that is no member was denied");
            return Err(Status::permission_denied(format!(
                "node {} is not a member of this cluster: it was removed, or not added yet; a removed node comes back only under a new id and with an empty data directory",
                caller.id
            )));
        }
        Ok(caller)
    }

    fn node_caller<T>(&self, request: &Request<T>) -> Result<PeerCaller, Status> {
        let certificate = self.certificate(request)?.clone();
        let Some(id) = certificate.identity.node_id() else {
            tracing::warn!(by = %certificate.identity, "denied on the peer port");
            return Err(Status::permission_denied("only nodes may use the peer service"));
        };
        Ok(PeerCaller { id, certificate })
    }

    /// This node, and the address that `request` came from.
    pub(super) fn source<T>(&self, request: &Request<T>) -> Result<Source, Status> {
        Ok(Source { node: self.node.options().id, address: connection(request)?.address.to_string() })
    }

    /// The certificate behind `request`, if it is still valid.
    fn certificate<'a, T>(&self, request: &'a Request<T>) -> Result<&'a PeerCertificate, Status> {
        let certificate = &connection(request)?.certificate;
        check_certificate(&self.tls, certificate)?;
        self.check_enrolled(certificate)?;
        Ok(certificate)
    }
}

/// The answer after which a node serves nobody, for good.
fn shut_out(why: String) -> Status {
    let mut status = Status::permission_denied(why);
    status.metadata_mut().insert(REMOVED_KEY, MetadataValue::from_static("true"));
    status
}

/// The answer of a stopping node to new requests.
pub(super) fn stopping() -> Status {
    Status::unavailable("this node is stopping; use another")
}

fn check_certificate(tls: &Tls, certificate: &PeerCertificate) -> Result<(), Status> {
    tls.check(certificate).map_err(|error| Status::permission_denied(error.to_string()))
}

fn connection<T>(request: &Request<T>) -> Result<&CallerConnection, Status> {
    let connection = request.extensions().get::<CallerConnection>();
    connection.ok_or_else(|| Status::unauthenticated("no client certificate"))
}

fn header<'a, T>(request: &'a Request<T>, name: &str) -> Option<&'a str> {
    request.metadata().get(name)?.to_str().ok()
}
