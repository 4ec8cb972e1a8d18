//! Authorisation: who calls, and whether they may. Nowhere else do identities become permissions.

use std::net::SocketAddr;
use std::sync::Arc;

use strongroom_domain::callers::denial::DenialCause;
use strongroom_domain::callers::scope::SCOPED_ROLES;
use strongroom_domain::callers::source::{Credential, Source};
use strongroom_domain::callers::{self, Operation};
use strongroom_domain::computers::scope::Members;
use strongroom_domain::dispatch::{Action, Command};
use strongroom_domain::people::leavers::{Disabled, FormerHolder, blocks_caller};
use strongroom_protocol::metadata::TraceId;
use strongroom_protocol::tls::{PeerCertificate, Tls};
use strongroom_store::quarantine::Cause;
use strongroom_util::error::chain;
use strongroom_values::ids::{Identity, RequestId, Role};
use strongroom_values::refusal::Refusal;
use uuid::Uuid;

use super::{Service, ServiceError, now};
use crate::raft::NodeError;

/// An authenticated caller. It has shown a certificate or, on the web port, a session or a token.
#[derive(Debug, Clone)]
pub struct Caller {
    /// Its identity.
    pub identity: Identity,
    /// The node it called, the address it called from, and what it has shown.
    pub source: Source,
    /// The certificate of its connection, if the service must check that it is still valid: a connection can outlast
    /// its certificate.
    pub certificate: Option<Arc<PeerCertificate>>,
}

impl Caller {
    /// A caller whose credential was checked for this very request. The service checks its role, but no certificate.
    pub fn checked(identity: Identity, source: Source) -> Self {
        Self { identity, source, certificate: None }
    }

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
        self.command(current_import(), action)
    }
}

/// The id of the import that the present request is a part of.
pub(super) fn current_import() -> RequestId {
    RequestId::of_import(TraceId::current().unwrap_or_else(TraceId::draw).as_str())
}

impl Service {
    /// The caller behind a connection from `address` that has proved `certificate`.
    pub fn caller_with(&self, certificate: PeerCertificate, address: SocketAddr) -> Caller {
        let source = self.source(address).with(credential_of(&certificate));
        Caller { identity: certificate.identity.clone(), source, certificate: Some(Arc::new(certificate)) }
    }

    /// `caller` in the role for a request. A profile can have several: it acts in the first one that `fits` best, where
    /// a lower number is better and `None` does not fit. Without such a role the operation denies the request.
    pub fn acting(&self, mut caller: Caller, fits: impl Fn(Role) -> Option<usize>) -> Caller {
        let roles = caller.source.profile().and_then(|id| self.profile(id).ok()).map(|profile| profile.roles);
        let fitting = roles.into_iter().flatten().filter_map(|role| Some((fits(role)?, role)));
        if let Some((_, role)) = fitting.min_by_key(|(rank, _)| *rank) {
            caller.identity.role = role;
        }
        caller
    }

    /// Root on this node acts as an operator, if the request may mean `operations` that an operator may do, and none that
    /// root does as the node. Root could invite an operator anyway. As one, it is no second person, and needs one like any other.
    pub(crate) fn root_as_operator(&self, mut caller: Caller, operations: &[Operation]) -> Caller {
        let is_of_node = |operation: &Operation| {
            callers::allows(Role::Node, *operation)
                || matches!(operation, Operation::Approve | Operation::ManageAccess)
        };
        if caller.identity.role == Role::Node
            && operations.iter().any(|operation| callers::allows(Role::Operator, *operation))
            && !operations.iter().any(is_of_node)
            && self.node.is_member(self.node_id())
            && self.authorize_self(&caller).is_ok()
        {
            (caller.identity.role, caller.identity.name) =
                (Role::Operator, format!("root-on-node-{}", self.node_id()));
        }
        caller
    }

    /// This node, and the `address` of a client.
    pub fn source(&self, address: SocketAddr) -> Source {
        Source::new(self.node_id(), address.to_string())
    }

    /// Checks that the role of `caller` may do `operation` for all machines. So an operation that knows nothing of
    /// scopes is closed to a desk that is limited to groups.
    ///
    /// # Errors
    /// `PERMISSION_DENIED` if the role may not, or the certificate has expired or been revoked since the
    /// handshake; `UNAVAILABLE` if this node is stopping, was removed, is quarantined or belongs to no
    /// cluster yet. The client can then try other nodes.
    pub fn authorize(&self, caller: &Caller, operation: Operation) -> Result<(), ServiceError> {
        if self.authorize_within(caller, operation)?.is_limited() {
            let denied = ServiceError::permission_denied(
                "this action covers all computers, but your role is limited to certain groups",
            )
            .with_hint("ask somebody whose role is not limited to groups");
            return Err(denied.with_cause(DenialCause::Scope));
        }
        Ok(())
    }

    /// As [`Service::authorize`], for an operation that keeps to the machines that this returns.
    ///
    /// # Errors
    /// As [`Service::authorize`].
    pub fn authorize_within(&self, caller: &Caller, operation: Operation) -> Result<Members, ServiceError> {
        self.authorize_or_deny(caller, operation)?.map_or(Ok(()), Err)?;
        // The status says nothing about any machine, and is given even if the state cannot be read.
        if !SCOPED_ROLES.contains(&caller.identity.role) || operation == Operation::Status {
            return Ok(Members::default());
        }
        Ok(caller.source.members(&self.node.view()?)?)
    }

    /// As [`Service::authorize_within`], for operations whose denials are audited: a denial by role is returned as a
    /// value. Pass it to [`Service::record_denial`], then answer with it. The domain checks their scope.
    ///
    /// # Errors
    /// As [`Service::authorize`], except for the role.
    pub fn authorize_or_deny(
        &self,
        caller: &Caller,
        operation: Operation,
    ) -> Result<Option<ServiceError>, ServiceError> {
        // The status of a paused node says why it is paused.
        if operation != Operation::Status {
            self.node.check_is_not_paused()?;
        }
        self.authorize_even_if_paused(caller, operation)
    }

    /// As [`Service::authorize_or_deny`], for what a paused node does too.
    pub(super) fn authorize_even_if_paused(
        &self,
        caller: &Caller,
        operation: Operation,
    ) -> Result<Option<ServiceError>, ServiceError> {
        if let Some(certificate) = &caller.certificate {
            self.check_caller_certificate(certificate)?;
        }
        if self.is_draining() {
            return Err(stopping());
        }
        self.refuse_if_removed_or_clone()?;
        self.node.waiting().check(operation)?;
        // The cluster knows the key of a node before it is a member, and after it has left.
        if let Some(node) = caller.identity.node_id().filter(|_| caller.certificate.is_some())
            && (self.node.has_left(node)? || (operation != Operation::Status && !self.node.is_member(node)))
        {
            return Err(ServiceError::permission_denied(format!(
                "node {node} is not a member of this cluster: it was removed, or has not been added yet"
            ))
            .with_hint("run the command on a node that is a member, or connect as a person with --profile"));
        }
        let role = caller.identity.role;
        if !callers::allows(role, operation) {
            tracing::warn!(by = %caller.identity, ?operation, address = %caller.source.address, "denied");
            let denied = ServiceError::permission_denied(format!("role {role} may not {operation}"))
                .with_hint("use an account with a role that allows this, or ask an officer for that role");
            return Ok(Some(denied.with_cause(DenialCause::Role)));
        }
        // These two do not read the state, and help an operator to see and repair the fault.
        let reads_state = !matches!(operation, Operation::ChangeMembership | Operation::Status);
        if reads_state {
            self.refuse_in_quarantine()?;
            // At once: a node that waits to be added knows no leader, and the caller would wait for one.
            self.node.cluster()?.ok_or(NodeError::NoCluster)?;
        }
        match self.refusal_of_leaver(caller) {
            Ok(Some(refusal)) => {
                tracing::warn!(by = %caller.identity, ?operation, address = %caller.source.address, "denied: the account is disabled");
                Err(refusal.into())
            }
            Err(error) if reads_state => Err(error.into()),
            _ => Ok(None),
        }
    }

    fn refusal_of_leaver(&self, caller: &Caller) -> Result<Option<Refusal>, NodeError> {
        // Devices make most requests, and need no view of the state here.
        if caller.identity.role == Role::Agent {
            return Ok(None);
        }
        let (view, credential) = (self.node.view()?, &caller.source.credential);
        if blocks_caller(&view, &caller.identity, credential)? {
            return Ok(Some(Disabled::refusal()));
        }
        let by_hand = caller.certificate.as_ref().filter(|_| *credential == Credential::IssuedByHand);
        let Some(certificate) = by_hand else { return Ok(None) };
        let former = FormerHolder::of(&view, &caller.identity)?;
        Ok(former.filter(|former| certificate.not_before() <= former.until.0 / 1_000).map(|former| {
            Refusal::Denied(format!(
                "an account with this name was closed at {}, and this certificate is older than \
                 that. Use a certificate that was issued later, or ask the administrator of your CA \
                 for a new one",
                former.until.minute()
            ))
        }))
    }

    /// The operation to authorise for something that a second person does. Root on this node is one too. It gets an operation
    /// that only members have, so a node that is joining or has left is still denied.
    pub(super) fn unless_root(&self, caller: &Caller, operation: Operation) -> Operation {
        let is_root = caller.identity.role == Role::Node && self.authorize_self(caller).is_ok();
        if is_root { Operation::Reconcile } else { operation }
    }

    /// Checks that the caller has the identity of this very node, as a hook on its machine does.
    ///
    /// # Errors
    /// `PERMISSION_DENIED` for anyone else.
    pub(super) fn authorize_self(&self, caller: &Caller) -> Result<(), ServiceError> {
        let certificate = caller.certificate.as_ref().ok_or_else(no_certificate)?;
        self.check_caller_certificate(certificate)?;
        let (by, own) = (&certificate.identity, self.tls.identity());
        if *by == own {
            Ok(())
        } else {
            Err(ServiceError::permission_denied(format!(
                "only node {} itself may do this, but you are connected as {} (role {})",
                own.name, by.name, by.role
            ))
            .with_hint("run the command as root on that node's host"))
        }
    }

    /// Checks that a certificate has not expired or been revoked since the handshake, and that its device is enrolled.
    pub(crate) fn check_caller_certificate(&self, certificate: &PeerCertificate) -> Result<(), ServiceError> {
        check_certificate(&self.tls, certificate)?;
        // A revoked device must not keep its slot on the port.
        self.check_enrolled(certificate).inspect_err(|_| certificate.dismissal().notify_one())
    }

    /// Audits, through a quorum, that `caller` asked for something its role may not do. Apply denies the
    /// action as well, and limits how many such records one person can cause. Without a quorum, only this
    /// node's log tells of the denial: the journal is reserved for people who may see keys.
    pub async fn record_denial(&self, caller: Caller, request: RequestId, action: Action) {
        if self.refuse_in_quarantine().is_err() {
            return;
        }
        let command = caller.command(request, action);
        if let Err(error) = self.node.propose_within(&command, self.reveal_timeout).await {
            tracing::warn!(by = %command.by, error = chain(&error), "a denial was not audited");
        }
    }

    /// Checks whether a stream that was authorised may continue. A node that is stopping finishes its streams.
    ///
    /// # Errors
    /// `PERMISSION_DENIED` if the caller's certificate has expired or been revoked since; `UNAVAILABLE` if
    /// this node was removed or is quarantined.
    pub(super) fn may_continue(&self, certificate: Option<&PeerCertificate>) -> Result<(), ServiceError> {
        self.refuse_if_removed()?;
        self.refuse_in_quarantine()?;
        certificate.map_or(Ok(()), |certificate| self.check_caller_certificate(certificate))
    }

    /// The result of `work`, unless this node learns meanwhile that it was removed. A removed node receives
    /// no more entries, so `work` could wait for one forever.
    ///
    /// # Errors
    /// As `work`; `UNAVAILABLE` if this node was removed, so that the caller tries another one. The request
    /// may have taken effect; repeating it with the same id is safe.
    pub fn unless_removed<T>(
        &self,
        work: impl Future<Output = Result<T, ServiceError>>,
    ) -> impl Future<Output = Result<T, ServiceError>> {
        // Otherwise the future of each operation would hold `work` twice, and so would those of its callers.
        let work = Box::pin(work);
        async move {
            tokio::select! {
                biased;
                answer = work => answer,
                () = self.node.removal().noticed() => {
                    let why = self.node.removal().reason().map(|why| why.to_string()).unwrap_or_default();
                    Err(NodeError::Excluded(why).into())
                }
            }
        }
    }

    /// Checks that this node serves clients.
    ///
    /// # Errors
    /// `UNAVAILABLE` if it is stopping, was removed, is quarantined or belongs to no cluster yet.
    pub fn check_serves(&self) -> Result<(), ServiceError> {
        if self.is_draining() {
            return Err(stopping());
        }
        self.may_continue(None)?;
        Ok(self.node.cluster()?.map(drop).ok_or(NodeError::NoCluster)?)
    }

    /// Refuses requests if this node was removed from the cluster, is a clone, or is paused, or if the nodes that it waits
    /// for in an upgrade serve in its place.
    ///
    /// # Errors
    /// `UNAVAILABLE`, so that the caller tries another node.
    pub(super) fn refuse_if_removed(&self) -> Result<(), ServiceError> {
        self.refuse_if_removed_or_clone()?;
        self.node.waiting().check_serves()?;
        Ok(self.node.check_is_not_paused()?)
    }

    fn refuse_if_removed_or_clone(&self) -> Result<(), ServiceError> {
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
    pub fn refuse_in_quarantine(&self) -> Result<(), ServiceError> {
        match self.node.quarantine() {
            Some(why) if why.cause == Cause::Scrub && self.node.leader_in_contact().is_none() => Ok(()),
            Some(why) => Err(NodeError::Quarantined(why).into()),
            None => Ok(()),
        }
    }
}

/// What a certificate of this cluster says about its holder.
pub(crate) fn credential_of(certificate: &PeerCertificate) -> Credential {
    match (certificate.profile(), certificate.device) {
        (Some(profile), _) => Credential::Profile(profile),
        (None, Some(device)) => Credential::Device(device),
        (None, None) => Credential::IssuedByHand,
    }
}

/// The answer of a stopping node to new requests.
pub(super) fn stopping() -> ServiceError {
    ServiceError::unavailable("this node is stopping. Use another node, or try again after it has restarted")
}

/// The answer to a caller that needs a certificate and has shown none.
pub(crate) fn no_certificate() -> ServiceError {
    ServiceError::unauthenticated("this request needs a client certificate, but none was sent")
        .with_hint("connect with a profile. To get one, run `strongroom login` with an invitation token")
}

/// Checks that a certificate has not expired or been revoked since the handshake.
pub(crate) fn check_certificate(tls: &Tls, certificate: &PeerCertificate) -> Result<(), ServiceError> {
    tls.check(certificate).map_err(|error| ServiceError::permission_denied(error.to_string()))
}
