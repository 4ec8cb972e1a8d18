//! Invitations, and the certificates of the people and nodes that redeem them.

use strongroom_domain::approvals::request::key_fingerprint;
use strongroom_domain::callers::Operation;
use strongroom_domain::callers::invitee::{Invitee, Seat};
use strongroom_domain::callers::scope::Scope;
use strongroom_domain::callers::source::Source;
use strongroom_domain::cluster::{self, NODES_MAX};
use strongroom_domain::dispatch::Action;
use strongroom_domain::people::invitations::{
    INVITATIONS_MAX, InvitationAction, InvitationRecord, NodeKeyRecord, PROFILE_ROLES, PROFILES_MAX,
    ProfileRecord,
};
use strongroom_domain::state::rows::number_key;
use strongroom_domain::state::{RowsExt as _, StateError};
use strongroom_protocol::proto::membership_change::Change;
use strongroom_protocol::proto::replace_member::Replacement;
use strongroom_protocol::proto::{
    AccessList, AddMember, ApproveInvitationRequest, Consistency, Credential, Invitation, InvitationToken,
    InviteRequest, InviteResponse, JoinRequest, ListAccessRequest, MemberProgress, MembershipChange, Profile,
    RedeemRequest, ReplaceMember, RevokeAccessRequest, RevokeAccessResponse, RevokeNodeRequest,
    WithdrawInvitationRequest,
};
use strongroom_protocol::tls::ca::RequestedKey;
use strongroom_store::view::View;
use strongroom_values::ids::{DeviceId, Identity, Invalid, RequestId, Role};
use strongroom_values::order::Order as _;
use strongroom_values::refusal::Refusal;

use super::authority::authority_in;
use super::authz::{Caller, no_certificate};
use super::enrolment::not_issued;
use super::{ResponseStream, Service, ServiceError, error, now, wire};
use crate::raft::membership::plan::VOTERS_MAX;

impl Service {
    /// Invites a person or nodes, and returns the token without its secret.
    pub async fn invite(
        &self,
        caller: &Caller,
        request: InviteRequest,
    ) -> Result<InviteResponse, ServiceError> {
        let (id, invitee) = (RequestId(wire::uuid("id", &request.id)?), invitee(&request)?);
        if caller.identity.role == Role::Node {
            self.authorize_self(caller)?;
            self.check_serves()?;
        } else {
            self.authorize(caller, invitee.operation())?;
        }
        self.fresh(Consistency::Quorum.into()).await?;
        authority_in(&*self.node.keyring()?).map_err(|error| {
            error.with_hint(
                "instead of an invitation, give the person or node a certificate from your own CA, for \
                 example with `strongroom cert issue --dir ca --role helpdesk --name jane --out \
                 profiles/jane`. Switching to the built-in CA with `strongroom cert adopt` cannot be \
                 undone: see \"A CA of your own\" in the manual",
            )
        })?;
        let for_nodes = matches!(invitee, Invitee::Nodes { .. });
        // The membership has the last word. This spares a host that would be set up in vain.
        if matches!(invitee, Invitee::Nodes { seat: Seat::Voter, .. })
            && self.node.voters().len() >= VOTERS_MAX
        {
            let refused = ServiceError::failed_precondition(format!(
                "the cluster already has the maximum of {VOTERS_MAX} voting nodes"
            ));
            return Err(refused
                .with_hint("add a non-voting node with --learner, or replace a node with --replace ID"));
        }
        self.change_access(caller, InvitationAction::Invite { id, invitee, hours: request.hours }).await?;
        let (keyring, mut directory) = (self.node.keyring()?, self.own_directory()?);
        directory.authorities.retain(|other| *other != directory.authority);
        let token = InvitationToken {
            cluster: caller.identity.cluster.to_string(),
            secret: Vec::new(),
            door_key: keyring.door_seed().to_vec(),
            authority_key: authority_in(&keyring)?.public_key().map_err(not_issued)?,
            other_authorities: directory.authorities,
            endpoints: directory.endpoints,
            for_nodes,
        };
        Ok(InviteResponse { invitation: Some(self.invitation(id)?), token: Some(token) })
    }

    /// Agrees to an invitation, as the second person.
    pub async fn approve_invitation(
        &self,
        caller: &Caller,
        request: ApproveInvitationRequest,
    ) -> Result<Invitation, ServiceError> {
        self.authorize(caller, self.unless_root(caller, Operation::ManageAccess))?;
        let id = RequestId(wire::uuid("id", &request.id)?);
        self.change_access(caller, InvitationAction::Approve { id }).await?;
        self.invitation(id)
    }

    /// Ends an invitation. An operator ends only those for nodes.
    pub async fn withdraw_invitation(
        &self,
        caller: &Caller,
        request: WithdrawInvitationRequest,
    ) -> Result<Invitation, ServiceError> {
        let is_operator = caller.identity.role == Role::Operator;
        let operation = if is_operator { Operation::ChangeMembership } else { Operation::ManageAccess };
        self.authorize(caller, self.unless_root(caller, operation))?;
        let id = RequestId(wire::uuid("id", &request.id)?);
        self.change_access(caller, InvitationAction::Withdraw { id }).await?;
        self.invitation(id)
    }

    /// Ends the profiles and the invitations of a person.
    pub async fn revoke_access(
        &self,
        caller: &Caller,
        request: RevokeAccessRequest,
    ) -> Result<RevokeAccessResponse, ServiceError> {
        self.authorize(caller, Operation::ManageAccess)?;
        self.change_access(caller, InvitationAction::RevokePerson { name: request.name }).await?;
        Ok(RevokeAccessResponse {})
    }

    /// Forgets the key of a node that has left. After a restore it also withdraws the CA that the old nodes have.
    pub async fn revoke_node(
        &self,
        caller: &Caller,
        request: RevokeNodeRequest,
    ) -> Result<RevokeAccessResponse, ServiceError> {
        // A stolen node can pause a lone restored one, by claiming a quorum. This is the way out, also for root there.
        let is_root = caller.identity.role == Role::Node;
        if is_root {
            self.authorize_self(caller)?;
        }
        let operation = if is_root { Operation::Status } else { Operation::ChangeMembership };
        self.authorize_even_if_paused(caller, operation)?.map_or(Ok(()), Err)?;
        let id = request.node;
        if self.has_inherited()? {
            self.fresh(Consistency::Quorum.into()).await?;
            let is_known = self.node.view()?.row::<NodeKeyRecord>(&number_key(id))?.is_some();
            // It may have joined the old cluster after the backup, also with the id that the restored node has taken.
            let is_own = is_root && caller.identity.node_id() == Some(id);
            if (is_own || !(is_known || self.node.is_member(id))) && self.withdraw_inherited(caller).await? {
                return Ok(RevokeAccessResponse {});
            }
        }
        match self.change_access(caller, InvitationAction::RevokeNode { id }).await {
            Err(error) if self.node.is_member(id) && self.has_inherited()? => {
                return Err(error.with_hint(
                    "to revoke the node that had this ID before the restore, run the command as root on \
                     the current member with that ID",
                ));
            }
            revoked => revoked?,
        }
        self.withdraw_inherited(caller).await?;
        Ok(RevokeAccessResponse {})
    }

    /// Returns the profiles, and the invitations that are open.
    pub async fn list_access(
        &self,
        caller: &Caller,
        _request: ListAccessRequest,
    ) -> Result<AccessList, ServiceError> {
        self.authorize(caller, Operation::ReadAssignments)?;
        self.catch_up().await;
        let list = self.read_state(|view| {
            let mut list = AccessList::default();
            for ProfileRecord { name, roles, groups, invited_by, since, .. } in
                view.rows(&[], None, PROFILES_MAX)?
            {
                list.profiles.push(Profile {
                    name,
                    roles: names(&roles),
                    groups: group_names(&groups),
                    invited_by: invited_by.to_string(),
                    since_ms: since.0,
                });
            }
            for invitation in view.rows::<InvitationRecord>(&[], None, INVITATIONS_MAX)? {
                if invitation.end(view, now())?.is_none() {
                    list.invitations.push(facts(view, invitation)?);
                }
            }
            list.profiles.order_by_key(|profile| (profile.name.to_lowercase(), profile.since_ms));
            list.invitations.order_by_key(|invitation| invitation.expires_at_ms);
            Ok(list)
        });
        Ok(list.await?)
    }

    /// Issues a certificate for a token, or renews that of a profile. The caller needs no identity: a certificate is of use
    /// only with its private key.
    pub async fn redeem(&self, source: Source, request: RedeemRequest) -> Result<Credential, ServiceError> {
        self.check_serves()?;
        let RedeemRequest { secret, request, peer_address } = request;
        let key = RequestedKey::parse(&request)?;
        if secret.is_empty() {
            return self.certify_profile(&key).await;
        }
        // Checked before the proposal, so that strangers cannot write to the log.
        self.fresh(Consistency::Quorum.into()).await?;
        let id = RequestId::of_invitation(&secret);
        let known: Option<InvitationRecord> = self.node.view()?.row(&id.row_key())?;
        let known = known.ok_or_else(|| {
            ServiceError::permission_denied("this cluster does not know the invitation token")
                .with_hint("check that the token is for this cluster, or ask for a new invitation")
        })?;
        let is_for_nodes = matches!(known.invitee, Invitee::Nodes { .. });
        if is_for_nodes == peer_address.is_empty() {
            let expected = if is_for_nodes {
                "This token invites a node, not a person. Use it with `strongroom join`."
            } else {
                "This token invites a person, not a node. Use it with `strongroom login`."
            };
            return Err(Invalid::new("token", expected).into());
        }
        let holder = Caller::checked(id.invitee(self.tls.identity().cluster, Role::Agent), source);
        let action = InvitationAction::Redeem { id, public_key: key.hash, peer_address };
        self.change_access(&holder, action).await.map_err(|error| {
            tracing::warn!(invitation = %id, address = holder.source.address, why = error.message(), "a token is refused");
            let Some(request) = error.approval() else { return error };
            error.with_hint(&format!(
                "read this fingerprint to an officer: {}. After the officer has run `strongroom approval \
                 grant {request}`, run the same command again",
                key_fingerprint(&key.hash)
            ))
        })?;
        if is_for_nodes { self.seat_of(&key) } else { self.certify_profile(&key).await }
    }

    /// Makes the calling node a member, as its invitation says, and streams the progress.
    pub async fn join(
        &self,
        caller: &Caller,
        _request: JoinRequest,
    ) -> Result<ResponseStream<MemberProgress>, ServiceError> {
        self.check_caller_certificate(caller.certificate.as_ref().ok_or_else(no_certificate)?)?;
        self.check_serves()?;
        let node = caller.identity.node_id().ok_or_else(|| {
            ServiceError::permission_denied(
                "only a node can join the cluster, and this certificate is not a node's",
            )
            .with_hint("run `strongroom join` on the new host")
        })?;
        self.fresh(Consistency::Quorum.into()).await?;
        let (joining, is_admitted) = {
            let view = self.node.view()?;
            let own = view.row::<NodeKeyRecord>(&number_key(node))?;
            let is_valid =
                own.as_ref().map(|own| own.valid_key(&view, now())).transpose()?.flatten().is_some();
            (own.and_then(|own| own.joining).filter(|_| is_valid), cluster::node(&view, node)?.is_some())
        };
        let joining = match joining {
            Some(joining) if now() < joining.expires_at => joining,
            None if is_admitted => return Ok(Box::pin(futures_util::stream::empty())),
            _ => {
                let refused = ServiceError::permission_denied(format!(
                    "node {node} has no invitation, or its invitation has expired or was withdrawn"
                ));
                return Err(refused.with_hint(
                    "run `strongroom join` with a new token from `strongroom member invite`. If the \
                     old one was withdrawn, first move the node's data and configuration aside",
                ));
            }
        };
        let peer_address = joining.peer_address;
        let change = Some(match joining.seat {
            Seat::Replaces(old) => Change::Replace(ReplaceMember {
                old,
                replacement: Some(Replacement::PeerAddress(peer_address)),
            }),
            seat => Change::Add(AddMember { peer_address, learner: seat == Seat::Learner }),
        });
        let invitee = joining.invitation.invitee(caller.identity.cluster.clone(), Role::Operator);
        let (service, caller) = (self.clone(), caller.clone());
        let operator = Caller::checked(invitee, caller.source.clone());
        let note = async move {
            service.commit(&caller.bulk_command(Action::Invitation(InvitationAction::Joined))).await.map(drop)
        };
        self.request_membership_change(
            MembershipChange { change, ..MembershipChange::default() },
            operator,
            note,
        )
    }

    /// The profile with this id.
    ///
    /// # Errors
    /// `PERMISSION_DENIED` if there is none. This replica may lag, so the client asks the other nodes too.
    pub(crate) fn profile(&self, id: DeviceId) -> Result<ProfileRecord, ServiceError> {
        ProfileRecord::read(&self.node.view()?, id)?.ok_or_else(|| {
            error::degraded(Refusal::Denied(
                "this profile is revoked, or the cluster does not know it".to_owned(),
            ))
            .with_hint("ask an officer for a new invitation (`strongroom access invite`)")
        })
    }

    /// Checks that the profile `id` has the name and the role of `identity`.
    pub(super) fn check_profile(&self, id: DeviceId, identity: &Identity) -> Result<(), ServiceError> {
        if self.profile(id)?.identities(&identity.cluster).any(|own| own == *identity) {
            return Ok(());
        }
        Err(ServiceError::permission_denied("the name or the roles of this profile have changed").with_hint(
            "ask an officer for a new invitation (`strongroom access invite`), and log in again \
             with `strongroom login TOKEN`",
        ))
    }

    async fn certify_profile(&self, key: &RequestedKey) -> Result<Credential, ServiceError> {
        let profile = self.profile(DeviceId::of(&key.hash))?;
        self.note_authority(profile.id()).await?;
        let identity = profile.identities(&self.tls.identity().cluster).next().expect("apply demands a role");
        Ok(Credential {
            certificates: self.device_authority()?.issue(identity, key).map_err(not_issued)?,
            directory: Some(self.directory()?),
            node: 0,
            roles: names(&profile.roles),
            name: profile.name,
        })
    }

    /// The node gets no certificate: the members know it by its key, which they forget if the invitation ends. A
    /// certificate would outlast that, and would let it pose as a member to clients.
    fn seat_of(&self, key: &RequestedKey) -> Result<Credential, ServiceError> {
        let nodes: Vec<NodeKeyRecord> = self.node.view()?.rows(&[], None, NODES_MAX)?;
        let own = nodes.iter().find(|node| node.public_key == Some(key.hash));
        let node = own
            .ok_or_else(|| {
                ServiceError::permission_denied("the invitation is revoked").with_hint(
                    "get a new token with `strongroom member invite`, and run `strongroom join` \
                     with it",
                )
            })?
            .id;
        Ok(Credential { directory: Some(self.directory()?), node, ..Credential::default() })
    }

    /// Commits `action`, and waits until this replica has it: the caller's next request depends on it.
    async fn change_access(&self, caller: &Caller, action: InvitationAction) -> Result<(), ServiceError> {
        self.commit_and_wait(&caller.bulk_command(Action::Invitation(action))).await.map(drop)
    }

    fn invitation(&self, id: RequestId) -> Result<Invitation, ServiceError> {
        let view = self.node.view()?;
        Ok(facts(&view, view.required(&id.row_key())?)?)
    }
}

fn invitee(request: &InviteRequest) -> Result<Invitee, Invalid> {
    let InviteRequest { name, roles, groups, nodes, learner, replaces, .. } = request;
    let seat = match (learner, replaces) {
        (false, None) => Seat::Voter,
        (true, None) => Seat::Learner,
        (false, Some(old)) => Seat::Replaces(*old),
        (true, Some(_)) => {
            return Err(Invalid::new(
                "learner",
                "A new node can be a learner (non-voting) or replace another node, but not both. Leave one \
                 option out.",
            ));
        }
    };
    if name.is_empty() && roles.is_empty() && groups.is_empty() {
        return Ok(Invitee::Nodes { count: *nodes, seat });
    }
    if *nodes > 0 || seat != Seat::Voter {
        return Err(Invalid::new(
            "nodes",
            "An invitation is either for a person or for nodes. Create a separate one for each.",
        ));
    }
    let mut roles = roles.iter().map(|role| role.parse()).collect::<Result<Vec<Role>, _>>()?;
    roles.order_by_key(|role| PROFILE_ROLES.iter().position(|known| known == role));
    roles.dedup();
    Ok(Invitee::Person { name: name.clone(), roles, groups: Scope::new(groups)? })
}

fn facts(view: &View, record: InvitationRecord) -> Result<Invitation, StateError> {
    let open = if record.waits_for_approval(view)? { "waits for approval" } else { "valid" };
    let invitation = Invitation {
        id: record.id.to_string(),
        state: record.end(view, now())?.unwrap_or(open).to_owned(),
        used: record.used,
        created_by: record.created_by.to_string(),
        approved_by: record.approved_by.map(String::from).unwrap_or_default(),
        expires_at_ms: record.expires_at.0,
        ..Invitation::default()
    };
    Ok(match record.invitee {
        Invitee::Person { name, roles, groups } => {
            Invitation { name, roles: names(&roles), groups: group_names(&groups), ..invitation }
        }
        Invitee::Nodes { count, seat: Seat::Replaces(old) } => {
            Invitation { nodes: count, replaces: Some(old), ..invitation }
        }
        Invitee::Nodes { count, seat } => {
            Invitation { nodes: count, learner: seat == Seat::Learner, ..invitation }
        }
    })
}

fn names(roles: &[Role]) -> Vec<String> {
    roles.iter().map(ToString::to_string).collect()
}

fn group_names(scope: &Scope) -> Vec<String> {
    scope.groups().map(str::to_owned).collect()
}
