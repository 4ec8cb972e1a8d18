//! Creates, redeems and revokes invitations, and the profiles (CLI credentials) and node keys that result from them.
//! [`invitations`](super) explains the reasons for the rules.

use strongroom_values::ids::{Identity, Invalid, RequestId, Role, Timestamp};
use strongroom_values::order::Order as _;
use strongroom_values::refusal::Refusal;
use strongroom_values::tally::HOUR_MS;

use super::redeem::{self, redeem};
use super::revoke::{revoke_node, revoke_person};
use super::{
    INVITATION_HOURS_MAX, INVITATIONS_MAX, InvitationAction, InvitationRecord, NODES_PER_INVITATION_MAX,
    NodeKeyRecord, PROFILE_ROLES,
};
use crate::callers::Operation;
use crate::callers::invitee::{Invitee, Seat};
use crate::callers::scope::SCOPED_ROLES;
use crate::cluster::keyring::{check_follows, check_keyring};
use crate::cluster::{self, ClusterEvent, ClusterRecord, NODES_MAX};
use crate::context::{ApplyError, Context};
use crate::people::PersonEvent;
use crate::people::setup::profiles_of_setup;
use crate::policy;
use crate::state::rows::{ONLY_ROW, number_key};
use crate::state::{Row as _, RowsExt as _, StateExt as _};

/// `has_requests` says that a person who is to be revoked has requests that another topic keeps.
pub(crate) fn apply(
    context: &mut Context<'_>,
    action: &InvitationAction,
    has_requests: bool,
) -> Result<(), ApplyError> {
    match action {
        InvitationAction::AdoptAuthority(keyring) => {
            calling_node(context)?;
            check_keyring(keyring)?;
            check_follows(&context.state.required(ONLY_ROW)?, keyring)?;
            context.state.put(keyring);
            context.audit(ClusterEvent::AuthorityAdopted);
        }
        InvitationAction::Invite { id, invitee, hours } => invite(context, *id, invitee, *hours)?,
        InvitationAction::Approve { id } => approve(context, *id)?,
        InvitationAction::Withdraw { id } => {
            let invitation = find_invitation(context, *id)?;
            if context.by().role != Role::Officer {
                let operation = invitation.invitee.operation();
                context.check_role_or_member(operation, "withdraw this invitation")?;
            }
            withdraw(context, invitation)?;
        }
        InvitationAction::Redeem { id, public_key, peer_address } => {
            redeem(context, find_invitation(context, *id)?, public_key, peer_address)?;
        }
        InvitationAction::RevokePerson { name } => revoke_person(context, name, has_requests)?,
        InvitationAction::RevokeNode { id } => revoke_node(context, *id)?,
        InvitationAction::RegisterNode { public_key } => {
            let caller = calling_node(context)?;
            context.state.put(&NodeKeyRecord { public_key: Some(*public_key), ..caller });
        }
        InvitationAction::Joined => {
            let caller = calling_node(context)?;
            context.state.put(&NodeKeyRecord { joining: None, ..caller });
        }
        InvitationAction::NoteAuthority(authority) => {
            calling_node(context)?;
            if !authority.is_noted(context.state)? {
                context.state.put(authority);
            }
        }
    }
    Ok(())
}

fn invite(context: &mut Context<'_>, id: RequestId, invitee: &Invitee, hours: u32) -> Result<(), ApplyError> {
    if context.by().role == Role::Node {
        calling_node(context)?;
    } else {
        context.check_role(invitee.operation(), "make this invitation")?;
    }
    if let Some(existing) = context.state.row::<InvitationRecord>(&id.row_key())? {
        let is_retry = (&existing.invitee, &existing.created_by) == (invitee, context.by());
        return if is_retry {
            Ok(())
        } else {
            Err(conflict(format!("invitation {id} already exists. Create another one")))
        };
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
    context.audit(PersonEvent::Invited { invitation: id, invitee: invitee.clone(), expires_at });
    Ok(())
}

fn check_invitee(context: &Context<'_>, invitee: &Invitee) -> Result<(), ApplyError> {
    match invitee {
        Invitee::Person { name, roles, groups } => {
            if roles.is_empty() || !PROFILE_ROLES.iter().filter(|role| roles.contains(role)).eq(roles) {
                let names = PROFILE_ROLES.map(Role::as_str).join(", ");
                return Err(Invalid::new("role", format!("one or more of {names}")).into());
            }
            for role in roles {
                Identity::new(context.by().cluster.clone(), *role, name)?;
                if groups.is_limited() && !SCOPED_ROLES.contains(role) {
                    let expected = format!(
                        "Only help desk roles can be limited to groups. Invite the role {role} without \
                             a group."
                    );
                    return Err(Invalid::new("group", expected).into());
                }
            }
            groups.check()?;
            groups.check_known(&*policy::in_force(context.state)?)?;
        }
        Invitee::Nodes { count, seat: Seat::Replaces(old) } => {
            check_range("nodes", *count, 1)?;
            if !cluster::is_member(context.state, *old)? {
                return Err(Refusal::NotFound(format!(
                    "node {old} is not a member of the cluster. `strongroom member list` shows the members"
                ))
                .into());
            }
        }
        Invitee::Nodes { count, .. } => check_range("nodes", *count, NODES_PER_INVITATION_MAX)?,
    }
    Ok(())
}

/// If the table is full, deletes the oldest invitation that is no longer open. Such invitations are kept until then, so
/// that their tokens get a precise error.
fn delete_oldest_if_full(context: &mut Context<'_>) -> Result<(), ApplyError> {
    let mut invitations: Vec<InvitationRecord> = context.state.rows(&[], None, INVITATIONS_MAX)?;
    if invitations.len() < INVITATIONS_MAX {
        return Ok(());
    }
    invitations.order_by_key(|invitation| invitation.created_at);
    // Keep the invitation of the profile that `setup` created: nothing else distinguishes that profile from others.
    let setup_profiles = profiles_of_setup(context.state)?;
    invitations.retain(|invitation| setup_profiles.iter().all(|profile| profile.invitation != invitation.id));
    for invitation in invitations {
        if invitation.end(context.state, context.at)?.is_some() {
            context.state.delete::<InvitationRecord>(&invitation.key());
            return Ok(());
        }
    }
    Err(conflict(format!(
        "{INVITATIONS_MAX} invitations are open, which is the limit. Find unused ones with `strongroom \
         access list`, and cancel them with `strongroom access withdraw ID`"
    )))
}

fn approve(context: &mut Context<'_>, id: RequestId) -> Result<(), ApplyError> {
    const SELF_APPROVAL: &str =
        "you cannot approve an invitation that you created or that is for you. Ask another officer";
    context.check_role_or_member(Operation::ManageAccess, "approve invitations")?;
    let (invitation, by) = (find_invitation(context, id)?, context.by());
    context.check_second(&invitation.created_by.person(), SELF_APPROVAL)?;
    if by.role != Role::Node && invitation.invitee.is_person(&by.name) {
        return Err(Refusal::Denied(SELF_APPROVAL.to_owned()).into());
    }
    if invitation.waits_for_key(context.state)? {
        let why = "with two-person control on, an invitation is approved after it is used. Wait until its holder \
             has run `login` or `join`, compare the key fingerprint in `strongroom approval list`, and \
             approve that request";
        return Err(conflict(why.to_owned()));
    }
    if invitation.approved_by.is_none() {
        check_open(context, &invitation)?;
        context
            .audit(PersonEvent::InvitationApproved { invitation: id, invitee: invitation.invitee.clone() });
        context.state.put(&InvitationRecord { approved_by: Some(by.clone()), ..invitation });
    }
    Ok(())
}

/// Withdraws an invitation, so that nodes that have redeemed it but are not members yet can no longer join. Returns
/// whether anything has changed.
pub(crate) fn withdraw(context: &mut Context<'_>, invitation: InvitationRecord) -> Result<bool, ApplyError> {
    let mut has_changed = invitation.end(context.state, context.at)?.is_none();
    for node in context.state.rows::<NodeKeyRecord>(&[], None, NODES_MAX)? {
        if node.joining.is_some_and(|joining| joining.invitation == invitation.id) {
            // A node that already has the keyring keeps its key here. It must be removed with `member remove`.
            let is_admitted = cluster::node(context.state, node.id)?.is_some();
            let public_key = node.public_key.filter(|_| is_admitted);
            context.state.put(&NodeKeyRecord { id: node.id, public_key, joining: None });
            has_changed = true;
        }
    }
    if has_changed {
        context.audit(PersonEvent::InvitationWithdrawn { invitation: invitation.id });
        context.state.put(&InvitationRecord { is_revoked: true, ..invitation });
        redeem::end_void_requests(context)?;
    }
    Ok(has_changed)
}

/// The key record of the node that sent the command. Refuses a caller that is not a member of the cluster.
fn calling_node(context: &Context<'_>) -> Result<NodeKeyRecord, ApplyError> {
    match context.by().node_id() {
        Some(id) if context.is_member => Ok(context.state.row(&number_key(id))?.unwrap_or(NodeKeyRecord {
            id,
            public_key: None,
            joining: None,
        })),
        _ => Err(Refusal::Denied(
            "only a node of the cluster may do this. Run the command on a node that is a member".to_owned(),
        )
        .into()),
    }
}

fn find_invitation(context: &Context<'_>, id: RequestId) -> Result<InvitationRecord, ApplyError> {
    let unknown = || {
        Refusal::NotFound(format!(
            "there is no invitation with the ID {id}. `strongroom access list` shows the open invitations"
        ))
        .into()
    };
    context.state.row(&id.row_key())?.ok_or_else(unknown)
}

pub(super) fn check_open(context: &Context<'_>, invitation: &InvitationRecord) -> Result<(), ApplyError> {
    match invitation.end(context.state, context.at)? {
        None => Ok(()),
        Some(end) => {
            let why = match end {
    "used up" => "the invitation has already been used. Ask for a new one. If you did not use it yourself, \
                              tell an officer, because somebody else did".to_owned(),
    _ => format!("the invitation is no longer valid ({end}). Ask for a new one"),
};
            Err(Refusal::Denied(why).into())
        }
    }
}

fn check_range(field: &str, number: u32, max: u32) -> Result<(), Invalid> {
    if (1..=max).contains(&number) {
        Ok(())
    } else {
        Err(Invalid::new(field, format!("1 to {max}, not {number}")))
    }
}

pub(super) fn conflict(why: String) -> ApplyError {
    Refusal::Conflict(why).into()
}
