//! Authorisation on the peer port: which node calls, and whether it may.

use crate::raft::NodeError;
use std::sync::Once;

use strongroom_domain::cluster::lineage::may_represent_related_cluster;
use strongroom_protocol::tls::{PeerCertificate, Tls};
use strongroom_values::ids::NodeId;
use tonic::Request;

use super::connection;
use crate::raft::admission::call_back::MemberCall;
use crate::raft::admission::removed;
use crate::service::authz::check_certificate;
use crate::service::{Service, ServiceError};
use strongroom_replication::network::peers::{CLUSTER_HEADER, PROCESS_HEADER, STORAGE_HEADER};

/// A node that calls on the peer port.
#[derive(Debug, Clone)]
pub struct PeerCaller {
    /// The id in its certificate. Being a node does not make it a member: see [`Service::authorize_member`].
    pub id: NodeId,
    pub(super) certificate: PeerCertificate,
}

impl PeerCaller {
    /// Checks whether a stream of the node may continue.
    ///
    /// # Errors
    /// `PERMISSION_DENIED` if its certificate has expired or been revoked since it was authorised.
    pub fn check(&self, tls: &Tls) -> Result<(), ServiceError> {
        check_certificate(tls, &self.certificate)?;
        self.check_is_not_related()
    }

    /// Whether it counts only as a node of a related cluster. Its id then says nothing about the node with the same id
    /// in this cluster.
    pub fn is_related(&self) -> bool {
        self.certificate.is_related()
    }

    fn check_is_not_related(&self) -> Result<(), ServiceError> {
        if !self.is_related() {
            return Ok(());
        }
        Err(ServiceError::permission_denied(format!(
            "node {} belongs to another cluster, so its calls are refused. Run `strongroom status` to see \
             which cluster to stop",
            self.id
        )))
    }
}

impl Service {
    /// The caller of `request`, if it is a node and its call names this node's data directory. A node that
    /// does not name the directory could belong to another cluster, so this node could not tell whether it
    /// has left.
    ///
    /// # Errors
    /// `PERMISSION_DENIED` for anyone but a node, and for a node that was removed; `FAILED_PRECONDITION` if
    /// the call names no data directory, another node's, or another cluster.
    pub fn authorize_peer<T>(&self, request: &Request<T>) -> Result<PeerCaller, ServiceError> {
        self.authorize_node(request, true)
    }

    /// As [`Service::authorize_peer`], for calls that are made before the data directory is known: to a node
    /// that is to be added, to survivors whose register is out of reach, and between related clusters.
    ///
    /// # Errors
    /// As [`Service::authorize_peer`], except for a call that names no data directory.
    pub fn authorize_stranger<T>(&self, request: &Request<T>) -> Result<PeerCaller, ServiceError> {
        self.authorize_node(request, false)
    }

    fn authorize_node<T>(
        &self,
        request: &Request<T>,
        must_name_storage: bool,
    ) -> Result<PeerCaller, ServiceError> {
        let caller = self.node_caller(request)?;
        let id = caller.id;
        let refused = |why: String| {
            // The other nodes call again and again. This node's log says once why it refuses them.
            static LOGGED: Once = Once::new();
            LOGGED.call_once(|| tracing::error!(from = id, "calls from the cluster are refused: {why}"));
            ServiceError::failed_precondition(why)
        };
        let storage = header(request, STORAGE_HEADER);
        self.check_is_for_no_predecessor(id, header(request, CLUSTER_HEADER))?;
        self.node.check_addressee(None, storage).map_err(refused)?;
        // Before the cluster is checked: a node that was removed before a restore still names the old one. Without
        // the name of this directory, the caller may be a node of another cluster with the id of one that
        // left this one.
        if storage.is_some() {
            caller.check_is_not_related()?;
            self.check_has_not_left(id)?;
            self.node.check_takes_part().map_err(NodeError::from)?;
        } else if must_name_storage {
            return Err(ServiceError::failed_precondition(format!(
                "the calling node did not send the ID of this node's data directory (header \
                 {STORAGE_HEADER}). That is normal while it runs release 0.4.0 or earlier: go on with the upgrade"
            )));
        }
        self.node.check_addressee(header(request, CLUSTER_HEADER), None).map_err(refused)?;
        if storage.is_some() {
            self.node.heard_from(id);
        }
        Ok(caller)
    }

    /// Tells a node that was removed that it was.
    fn check_has_not_left(&self, id: NodeId) -> Result<(), ServiceError> {
        if !self.node.has_left(id)? {
            return Ok(());
        }
        if self.node.removal().tells_first(id) {
            tracing::warn!(node = id, "a removed node calls; it is told that it was removed");
        }
        Err(ServiceError::removed(removed::sentence(id)))
    }

    /// Refuses a node that calls for the cluster from which this one was restored. It must not hear that it was removed,
    /// which is final: its cluster may be alive. The two find out which of them serves when they meet.
    fn check_is_for_no_predecessor(&self, id: NodeId, wanted: Option<&str>) -> Result<(), ServiceError> {
        if self.node.check_addressee(wanted, None).is_ok() {
            return Ok(());
        }
        let Some(own) = self.node.origin()? else { return Ok(()) };
        let is_predecessor = own.forks.iter().any(|fork| Some(fork.cluster.to_string().as_str()) == wanted);
        if is_predecessor && may_represent_related_cluster(&self.node.view()?, id)? {
            let why = format!(
                "this node belongs to cluster {}, which was restored from the calling node's cluster. Only \
                 one of the two clusters may keep running. See \"Two clusters\" in the manual to choose \
                 which to stop",
                own.cluster
            );
            return Err(ServiceError::failed_precondition(why));
        }
        Ok(())
    }

    /// The call of the member `id`, as [`Consensus::call_back`](crate::raft::Consensus::call_back) needs it.
    pub(super) fn member_call<'a, T>(
        request: &'a Request<T>,
        id: NodeId,
    ) -> Result<MemberCall<'a>, ServiceError> {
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
    pub fn authorize_reporter<T>(&self, request: &Request<T>) -> Result<NodeId, ServiceError> {
        let caller = self.node_caller(request)?;
        caller.check_is_not_related()?;
        // A node that knows this directory was once a member of this cluster.
        let storage = header(request, STORAGE_HEADER);
        let storage = storage.ok_or_else(|| {
            ServiceError::failed_precondition(
                "the calling node did not send the ID of this node's data directory. If this persists, \
                 report the bug with the logs of both nodes",
            )
        })?;
        self.node.check_addressee(None, Some(storage)).map_err(ServiceError::failed_precondition)?;
        Ok(caller.id)
    }

    /// As [`Service::authorize_peer`], if the node is also a member, as far as this node knows.
    ///
    /// # Errors
    /// As [`Service::authorize_peer`]; `PERMISSION_DENIED` for a node that was removed or not added yet.
    pub fn authorize_member<T>(&self, request: &Request<T>) -> Result<PeerCaller, ServiceError> {
        let caller = self.authorize_peer(request)?;
        if !self.node.is_member(caller.id) {
            tracing::warn!(node = caller.id, "a node that is no member was denied");
            return Err(ServiceError::permission_denied(format!(
                "node {} is not a member of this cluster: it was removed, or has not been added yet. The \
                 host of a removed node can join again with a new node ID (see \"Reuse a host\" in the \
                 manual)",
                caller.id
            )));
        }
        Ok(caller)
    }

    fn node_caller<T>(&self, request: &Request<T>) -> Result<PeerCaller, ServiceError> {
        let certificate = connection(request)?.certificate.clone();
        self.check_caller_certificate(&certificate)?;
        let Some(id) = certificate.identity.node_id() else {
            tracing::warn!(by = %certificate.identity, "denied on the peer port");
            return Err(ServiceError::permission_denied(
                "this is the peer port, which only cluster nodes may use",
            )
            .with_hint("connect to the node's API port instead (7420 by default)"));
        };
        Ok(PeerCaller { id, certificate })
    }
}

fn header<'a, T>(request: &'a Request<T>, name: &str) -> Option<&'a str> {
    request.metadata().get(name)?.to_str().ok()
}
