//! Invitations, and the profiles and node keys that they lead to. [`invitations`](crate::access::invitations) has the reasons
//! for the rules.

use crate::access::control::{self, Deed, second};
use crate::access::enrolment::PublicKeyHash;
use crate::access::invitations::{
    INVITATION_HOURS_MAX, INVITATIONS_MAX, InvitationAction, InvitationRecord, Invitee, JOINING_MAX_MS,
    Joining, KnownAuthority, NODES_PER_INVITATION_MAX, NodeKeyRecord, PROFILE_ROLES, PROFILES_MAX,
    ProfileRecord, Seat, is_meant,
};
use crate::access::leavers::stops_staff;
use crate::access::scope::SCOPED_ROLES;
use crate::apply::cluster::nodes::{NODE_ADDRESS_MAX_BYTES, check_follows, check_keyring, check_text};
use crate::apply::control::consent::{self, Wish};
use crate::apply::control::endings;
use crate::apply::{ApplyContext, ApplyError};
use crate::audit::AuditEvent;
use crate::cluster::{ClusterRecord, NODES_MAX};
use crate::command::Reply;
use crate::legacy;
use crate::order::Order as _;
use crate::policy::Operation;
use crate::reports::lookup;
use crate::state::rows::{ONLY_ROW, number_key};
use crate::state::{Row as _, State};
use crate::values::ids::{
    DeviceId, Identity, Invalid, NodeId, RequestId, Role, Timestamp, UserName, person_of,
};
use crate::values::refusal::Refusal;
use crate::values::tally::HOUR_MS;

pub(crate) fn apply<S: State>(
    context: &mut ApplyContext<'_, S>,
    action: &InvitationAction,
) -> Result<Reply, ApplyError> {
    match action {
        InvitationAction::AdoptAuthority(keyring) => {
            calling_node(context)?;
            check_keyring(keyring)?;
            check_follows(&context.state.required(ONLY_ROW)?, keyring)?;
            context.state.put(keyring);
            context.audit(AuditEvent::AuthorityAdopted);
        }
        InvitationAction::Invite { id, invitee, hours } => invite(context, *id, invitee, *hours)?,
        InvitationAction::Approve { id } => approve(context, *id)?,
        InvitationAction::Withdraw { id } => {
            let invitation = known(context, *id)?;
            if context.by().role != Role::Officer {
                let operation = invitation.invitee.operation();
                context.check_role_or_member(operation, "may not withdraw this invitation")?;
            }
            withdraw(context, invitation)?;
        }
        InvitationAction::Redeem { id, public_key, peer_address } => {
            redeem(context, known(context, *id)?, public_key, peer_address)?;
        }
        InvitationAction::RevokePerson { name } => revoke_person(context, name)?,
        InvitationAction::RevokeNode { id } => revoke_node(context, *id)?,
        InvitationAction::RegisterNode { public_key } => {
            let own = calling_node(context)?;
            context.state.put(&NodeKeyRecord { public_key: Some(*public_key), ..own });
        }
        InvitationAction::Joined => {
            let own = calling_node(context)?;
            context.state.put(&NodeKeyRecord { joining: None, ..own });
        }
        InvitationAction::NoteAuthority(known) => {
            calling_node(context)?;
            if !known.is_noted(context.state)? {
                context.state.put(known);
            }
        }
    }
    Ok(Reply::EnrolmentChanged)
}

/// Refuses a command of a revoked profile. The node that took it may not have heard of the revocation yet.
pub(crate) fn check_profile<S: State>(state: &S, id: DeviceId, by: &Identity) -> Result<(), ApplyError> {
    match ProfileRecord::read(state, id)? {
        Some(_) => Ok(()),
        None => Err(Refusal::Denied(format!("the access of {} is revoked", by.name)).into()),
    }
}

fn invite<S: State>(
    context: &mut ApplyContext<'_, S>,
    id: RequestId,
    invitee: &Invitee,
    hours: u32,
) -> Result<(), ApplyError> {
    if context.by().role == Role::Node {
        calling_node(context)?;
    } else {
        context.check_role(invitee.operation(), "may not make this invitation")?;
    }
    if let Some(known) = context.state.row::<InvitationRecord>(&id.row_key())? {
        let is_retry = (&known.invitee, &known.created_by) == (invitee, context.by());
        return if is_retry { Ok(()) } else { Err(conflict(format!("invitation {id} exists already"))) };
    }
    check_range("hours", hours, INVITATION_HOURS_MAX)?;
    check_invitee(context, invitee)?;
    delete_oldest_if_full(context)?;
    let expires_at = Timestamp(context.at.0.saturating_add(u64::from(hours) * HOUR_MS));
    let cluster = context.state.required::<ClusterRecord>(ONLY_ROW)?.id;
    context.state.put_new(&InvitationRecord {
        id,
        invitee: invitee.clone(),
        used: 0,
        cluster,
        created_by: context.by().clone(),
        created_at: context.at,
        expires_at,
        approved_by: None,
        is_revoked: false,
    });
    context.audit(AuditEvent::Invited { invitation: id, invitee: invitee.clone(), expires_at });
    Ok(())
}

fn check_invitee<S: State>(context: &ApplyContext<'_, S>, invitee: &Invitee) -> Result<(), ApplyError> {
    match invitee {
        Invitee::Person { name, roles, groups } => {
            if roles.is_empty() || !PROFILE_ROLES.iter().filter(|role| roles.contains(role)).eq(roles) {
                let names = PROFILE_ROLES.map(Role::as_str).join(", ");
                return Err(Invalid::new("role", format!("one or more of {names}")).into());
            }
            for role in roles {
                Identity::new(context.by().cluster.clone(), *role, name)?;
                if groups.is_limited() && !SCOPED_ROLES.contains(role) {
                    let expected =
                        format!("left out for the role {role}: only a help desk can be limited to groups");
                    return Err(Invalid::new("group", expected).into());
                }
            }
            groups.check()?;
            groups.check_known(&lookup::policy(context.state)?)?;
        }
        Invitee::Nodes { count, seat: Seat::Replaces(old) } => {
            check_range("nodes", *count, 1)?;
            if lookup::node(context.state, *old)?.is_none() || lookup::has_departed(context.state, *old)? {
                return Err(Refusal::NotFound(format!("node {old} is not a member")).into());
            }
        }
        Invitee::Nodes { count, .. } => check_range("nodes", *count, NODES_PER_INVITATION_MAX)?,
    }
    Ok(())
}

/// Deletes the oldest invitation that has ended, if the table is full. Until then its token gets a precise error.
fn delete_oldest_if_full<S: State>(context: &mut ApplyContext<'_, S>) -> Result<(), ApplyError> {
    let mut all: Vec<InvitationRecord> = context.state.rows(&[], None, INVITATIONS_MAX)?;
    if all.len() < INVITATIONS_MAX {
        return Ok(());
    }
    all.order_by_key(|invitation| invitation.created_at);
    // Only its invitation tells the profile of `setup` from others.
    if !legacy::SIX_SECOND_PERSONS.holds(context.state)? {
        let of_setup = second::profiles_of_setup(context.state)?;
        all.retain(|own| of_setup.iter().all(|profile| profile.invitation != own.id));
    }
    for invitation in all {
        if invitation.end(context.state, context.at)?.is_some() {
            context.state.delete::<InvitationRecord>(&invitation.key());
            return Ok(());
        }
    }
    Err(conflict(format!(
        "{INVITATIONS_MAX} invitations are open: end some with `strongroom access withdraw`"
    )))
}

fn approve<S: State>(context: &mut ApplyContext<'_, S>, id: RequestId) -> Result<(), ApplyError> {
    const OWN: &str = "nobody approves an invitation by or for themselves";
    context.check_role_or_member(Operation::ManageAccess, "does not approve invitations")?;
    let (invitation, by) = (known(context, id)?, context.by());
    context.check_second(&invitation.created_by, OWN)?;
    if by.role != Role::Node && invitation.invitee.is_person(&by.name) {
        return Err(Refusal::Denied(OWN.to_owned()).into());
    }
    if invitation.waits_for_key(context.state)? {
        let why = "two-person control approves the key that comes with a token, not the token: once its holder has run `login` \
                   or `join`, compare the key in `strongroom approval list`, and grant that request";
        return Err(conflict(why.to_owned()));
    }
    if invitation.approved_by.is_none() {
        check_open(context, &invitation)?;
        context.audit(AuditEvent::InvitationApproved { invitation: id, invitee: invitation.invitee.clone() });
        context.state.put(&InvitationRecord { approved_by: Some(by.clone()), ..invitation });
    }
    Ok(())
}

/// Ends an invitation, and the seats that nodes have not taken yet. Returns whether anything has changed.
pub(crate) fn withdraw<S: State>(
    context: &mut ApplyContext<'_, S>,
    invitation: InvitationRecord,
) -> Result<bool, ApplyError> {
    let mut has_changed = invitation.end(context.state, context.at)?.is_none();
    for node in context.state.rows::<NodeKeyRecord>(&[], None, NODES_MAX)? {
        if node.joining.is_some_and(|joining| joining.invitation == invitation.id) {
            // A node that has the keyring stays known. `member remove` takes it out.
            let is_admitted = lookup::node(context.state, node.id)?.is_some();
            let public_key = node.public_key.filter(|_| is_admitted);
            context.state.put(&NodeKeyRecord { id: node.id, public_key, joining: None });
            has_changed = true;
        }
    }
    if has_changed {
        context.audit(AuditEvent::InvitationWithdrawn { invitation: invitation.id });
        context.state.put(&InvitationRecord { is_revoked: true, ..invitation });
    }
    Ok(has_changed)
}

fn redeem<S: State>(
    context: &mut ApplyContext<'_, S>,
    invitation: InvitationRecord,
    public_key: &PublicKeyHash,
    peer_address: &str,
) -> Result<(), ApplyError> {
    let id = invitation.id;
    let node = match &invitation.invitee {
        Invitee::Person { name, roles, groups } => {
            match ProfileRecord::read(context.state, DeviceId::of(public_key))? {
                Some(known) if known.invitation == id => return Ok(()),
                Some(known) if known.name != *name => {
                    return Err(conflict(format!(
                        "this profile belongs to {}: log in to another one",
                        known.name
                    )));
                }
                // The new roles replace the old ones.
                Some(_) => {}
                None if context.state.rows::<ProfileRecord>(&[], None, PROFILES_MAX)?.len()
                    < PROFILES_MAX => {}
                None => return Err(conflict(format!("there are {PROFILES_MAX} profiles: revoke some"))),
            }
            check_usable(context, &invitation, public_key, "")?;
            // To lose a role is to be revoked in it.
            if ProfileRecord::read(context.state, DeviceId::of(public_key))?
                .is_some_and(|old| old.roles.iter().any(|role| !roles.contains(role)))
            {
                endings::end_consents_of(context, &person_of(name))?;
            }
            context.state.put(&ProfileRecord {
                public_key: *public_key,
                name: name.clone(),
                roles: roles.clone(),
                groups: groups.clone(),
                invitation: id,
                invited_by: invitation.created_by.clone(),
                since: context.at,
            });
            None
        }
        Invitee::Nodes { seat, .. } => {
            match seat_node(context, &invitation, *seat, public_key, peer_address)? {
                None => return Ok(()),
                seated => seated,
            }
        }
    };
    let (invitee, invited_by) = (invitation.invitee.clone(), invitation.created_by.clone());
    context.audit(AuditEvent::InvitationUsed { invitation: id, invitee, invited_by, node });
    context.state.put(&InvitationRecord { used: invitation.used + 1, ..invitation });
    Ok(())
}

/// Gives a node its id, and returns it; `None` if the node has used this invitation before, or is a member.
fn seat_node<S: State>(
    context: &mut ApplyContext<'_, S>,
    invitation: &InvitationRecord,
    seat: Seat,
    public_key: &PublicKeyHash,
    peer_address: &str,
) -> Result<Option<NodeId>, ApplyError> {
    check_text("peer_address", peer_address, 1, NODE_ADDRESS_MAX_BYTES)?;
    let nodes: Vec<NodeKeyRecord> = context.state.rows(&[], None, NODES_MAX)?;
    let (arrived, public_key, peer_address) = (public_key, Some(*public_key), peer_address.to_owned());
    let own = nodes.iter().find(|node| node.public_key == public_key).cloned();
    let is_valid =
        own.as_ref().map(|own| own.valid_key(context.state, context.at)).transpose()?.flatten().is_some();
    let id = match own {
        Some(node) if lookup::has_departed(context.state, node.id)? => {
            return Err(conflict(format!(
                "this host was node {}, which was removed: empty its data directory",
                node.id
            )));
        }
        Some(NodeKeyRecord { joining: None, .. }) => return Ok(None),
        Some(NodeKeyRecord { id, joining: Some(joining), .. })
            if joining.invitation == invitation.id && is_valid =>
        {
            context.state.put(&NodeKeyRecord {
                id,
                public_key,
                joining: Some(Joining { peer_address, ..joining }),
            });
            return Ok(None);
        }
        Some(node) => node.id,
        None => {
            let members = lookup::nodes(context.state)?;
            let last = nodes.iter().map(|node| node.id).chain(members.iter().map(|node| node.id)).max();
            let next = last.unwrap_or(0).checked_add(1).filter(|_| nodes.len() < NODES_MAX);
            next.ok_or_else(|| conflict("the cluster has no node id left".to_owned()))?
        }
    };
    check_usable(context, invitation, arrived, &peer_address)?;
    let expires_at = Timestamp(context.at.0.saturating_add(JOINING_MAX_MS));
    let joining = Some(Joining { invitation: invitation.id, seat, peer_address, expires_at });
    context.state.put(&NodeKeyRecord { id, public_key, joining });
    Ok(Some(id))
}

fn revoke_person<S: State>(context: &mut ApplyContext<'_, S>, name: &str) -> Result<(), ApplyError> {
    context.check_role(Operation::ManageAccess, "does not revoke access")?;
    let has_token = |own: &InvitationRecord| is_token_of(own, name);
    // Also for somebody who signs in by another way.
    let had_consents = !name.contains('/') && endings::end_consents_of(context, &person_of(name))?;
    if end_access(context, &name.to_lowercase(), &|profile| is_meant(&profile.name, name), &has_token)? {
        return Ok(());
    }
    if had_consents {
        context.audit(AuditEvent::AccessRevoked { name: name.to_lowercase(), profiles: 0 });
        return Ok(());
    }
    let why =
        "nobody of that name was invited; revoke a certificate of another CA with `strongroom cert revoke`";
    Err(Refusal::NotFound(why.to_owned()).into())
}

/// Whether `name` may have the token of `invitation`. A leaver may have kept those that they made or approved.
pub(crate) fn is_token_of(invitation: &InvitationRecord, name: &str) -> bool {
    let is_theirs = |by: &Identity| by.role != Role::Node && is_meant(&by.name, name);
    invitation.invitee.is_person(name)
        || is_theirs(&invitation.created_by)
        || invitation.approved_by.as_ref().is_some_and(is_theirs)
}

/// Ends the self-service access under `names`, which another person may get next. Returns whether they ever had any.
pub(crate) fn end_self_service<S: State>(
    context: &mut ApplyContext<'_, S>,
    names: &[UserName],
) -> Result<bool, ApplyError> {
    let mut was_known = false;
    for user in names {
        let name = self_service_name(user);
        was_known |= end_access(context, &name, &|profile| is_meant(&profile.name, &name), &|own| {
            own.invitee.is_person(&name)
        })?;
    }
    Ok(was_known)
}

/// The name of the self-service profiles of `user`.
pub(crate) fn self_service_name(user: &UserName) -> String {
    format!("{}/{}", user.domain(), user.name()).to_lowercase()
}

/// Ends the selected profiles and invitations, and audits that under `name`. Returns whether any was selected, even an
/// invitation that had already ended.
pub(crate) fn end_access<S: State>(
    context: &mut ApplyContext<'_, S>,
    name: &str,
    is_ended: &dyn Fn(&ProfileRecord) -> bool,
    is_withdrawn: &dyn Fn(&InvitationRecord) -> bool,
) -> Result<bool, ApplyError> {
    let (mut profiles, mut has_withdrawn, mut was_invited) = (0, false, false);
    // Without the profile of `setup`, nothing would say that only root approves its invitations.
    let mut of_setup =
        if control::is_on(context.state)? { second::profiles_of_setup(context.state)? } else { Vec::new() };
    of_setup.retain(is_ended);
    let is_withdrawn = |own: &InvitationRecord| {
        is_withdrawn(own) || of_setup.iter().any(|profile| profile.name == own.created_by.name)
    };
    for profile in context.state.rows(&[], None, PROFILES_MAX)?.into_iter().filter(is_ended) {
        context.state.delete::<ProfileRecord>(&profile.key());
        context.state.delete::<KnownAuthority>(&profile.key());
        endings::end_consents_of(context, &person_of(&profile.name))?;
        profiles += 1;
    }
    for invitation in context.state.rows(&[], None, INVITATIONS_MAX)?.into_iter().filter(is_withdrawn) {
        has_withdrawn |= withdraw(context, invitation)?;
        was_invited = true;
    }
    if profiles > 0 || has_withdrawn {
        context.audit(AuditEvent::AccessRevoked { name: name.to_owned(), profiles });
    }
    Ok(profiles > 0 || was_invited)
}

/// Also ends the profiles that the node has invited: `setup` leaves one on its host.
fn revoke_node<S: State>(context: &mut ApplyContext<'_, S>, id: NodeId) -> Result<(), ApplyError> {
    context.check_role_or_member(Operation::ChangeMembership, "does not revoke nodes")?;
    let Some(node) = context.state.row::<NodeKeyRecord>(&number_key(id))? else {
        let why = format!(
            "the cluster has no key of node {id}; revoke a certificate of another CA with `strongroom cert revoke`"
        );
        return Err(Refusal::NotFound(why).into());
    };
    if lookup::node(context.state, id)?.is_some() && !lookup::has_departed(context.state, id)? {
        return Err(conflict(format!("node {id} is a member: run `strongroom member remove {id}` first")));
    }
    let (name, records) = (format!("node {id}"), context.heads.audit.sequence);
    endings::end_consents(context, &|by| by.node_id() == Some(id))?;
    end_access(context, &name, &|profile| profile.invited_by.node_id() == Some(id), &|_| false)?;
    if node.public_key.is_some() {
        context.state.put(&NodeKeyRecord { id, public_key: None, joining: None });
        if context.heads.audit.sequence == records {
            context.audit(AuditEvent::AccessRevoked { name, profiles: 0 });
        }
    }
    Ok(())
}

/// The row of the member that sends the command.
fn calling_node<S: State>(context: &ApplyContext<'_, S>) -> Result<NodeKeyRecord, ApplyError> {
    match context.by().node_id() {
        Some(id)
            if lookup::node(context.state, id)?.is_some() && !lookup::has_departed(context.state, id)? =>
        {
            Ok(context.state.row(&number_key(id))?.unwrap_or(NodeKeyRecord {
                id,
                public_key: None,
                joining: None,
            }))
        }
        _ => Err(Refusal::Denied("only a member of the cluster may do this".to_owned()).into()),
    }
}

fn known<S: State>(context: &ApplyContext<'_, S>, id: RequestId) -> Result<InvitationRecord, ApplyError> {
    let unknown = || Refusal::NotFound(format!("there is no invitation {id}")).into();
    context.state.row(&id.row_key())?.ok_or_else(unknown)
}

fn check_open<S: State>(
    context: &ApplyContext<'_, S>,
    invitation: &InvitationRecord,
) -> Result<(), ApplyError> {
    match invitation.end(context.state, context.at)? {
        None => Ok(()),
        Some(end) => Err(Refusal::Denied(format!("the invitation is {end}: ask for a new one")).into()),
    }
}

/// Checks that the holder of `public_key` may use the invitation now, and uses up the consent to that.
fn check_usable<S: State>(
    context: &mut ApplyContext<'_, S>,
    invitation: &InvitationRecord,
    public_key: &PublicKeyHash,
    peer_address: &str,
) -> Result<(), ApplyError> {
    check_open(context, invitation)?;
    // A leaver may have kept the token.
    for by in invitation.approved_by.iter().chain([&invitation.created_by]).filter(|by| by.role != Role::Node)
    {
        if stops_staff(context.state, &by.person())? {
            let why = format!(
                "the account of {}, who made or approved the invitation, is disabled: ask for a new one",
                by.name
            );
            return Err(Refusal::Denied(why).into());
        }
    }
    if invitation.waits_for_key(context.state)? {
        // The second person reads it beside the key.
        if !peer_address.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err(Invalid::new("peer_address", "HOST:PORT, in ASCII and without spaces").into());
        }
        let (invitee, peer_address) = (invitation.invitee.clone(), peer_address.to_owned());
        let deed = Deed::Admit { invitation: invitation.id, invitee, public_key: *public_key, peer_address };
        let wish = Wish::of_inviter(context, deed, &invitation.created_by)?;
        return Ok(consent::obtain(context, wish)?.use_up(context)?);
    }
    if invitation.waits_for_approval(context.state)? {
        let id = invitation.id;
        let why =
            format!("the invitation needs a second person: an officer runs `strongroom access approve {id}`");
        return Err(Refusal::Denied(why).into());
    }
    Ok(())
}

fn check_range(field: &str, number: u32, max: u32) -> Result<(), Invalid> {
    if (1..=max).contains(&number) {
        Ok(())
    } else {
        Err(Invalid::new(field, format!("1 to {max}, not {number}")))
    }
}

fn conflict(why: String) -> ApplyError {
    Refusal::Conflict(why).into()
}
