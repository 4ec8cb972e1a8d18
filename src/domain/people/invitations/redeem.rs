//! Exchanges the token of an invitation for a profile, or for a node's place in the cluster.

use strongroom_rows::StateError;
use strongroom_values::certificates::PublicKeyHash;
use strongroom_values::ids::{DeviceId, Invalid, NodeId, Role, Timestamp, person_of};
use strongroom_values::refusal::Refusal;

use super::commands::{check_open, conflict};
use super::{InvitationRecord, JOINING_MAX_MS, Joining, NodeKeyRecord, PROFILES_MAX, ProfileRecord};
use crate::approvals::consent::{self, ControlledAction};
use crate::approvals::{Request, RequestedAction, endings};
use crate::callers::invitee::{Invitee, Seat};
use crate::cluster::members::{NODE_ADDRESS_MAX_BYTES, check_text};
use crate::cluster::{self, NODES_MAX};
use crate::context::{ApplyError, Context};
use crate::people::PersonEvent;
use crate::people::leavers::blocks_staff;
use crate::people::setup::profiles_of_setup;
use crate::state::{RowsExt as _, StateExt as _};

pub(super) fn redeem(
    context: &mut Context<'_>,
    invitation: InvitationRecord,
    public_key: &PublicKeyHash,
    peer_address: &str,
) -> Result<(), ApplyError> {
    let id = invitation.id;
    let node = match &invitation.invitee {
        Invitee::Person { name, roles, groups } => {
            match ProfileRecord::read(context.state, DeviceId::of(public_key))? {
                Some(existing) if existing.invitation == id => return Ok(()),
                Some(existing) if existing.name != *name => {
                    return Err(conflict(format!(
                        "this profile belongs to {}. To log in as somebody else, name another folder with \
                         --profile",
                        existing.name
                    )));
                }
                // The new roles replace the old ones.
                Some(_) => {}
                None if context.state.rows::<ProfileRecord>(&[], None, PROFILES_MAX)?.len()
                    < PROFILES_MAX => {}
                None => {
                    return Err(conflict(format!(
                        "the cluster has {PROFILES_MAX} staff profiles, which is the limit. Find people who no \
                     longer need access with `strongroom access list`, and remove them with `strongroom \
                     access revoke NAME`"
                    )));
                }
            }
            check_usable(context, &invitation, public_key, "")?;
            // Losing a role counts as a revocation, so the person's two-person requests and approvals are cancelled.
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
            match register_joining_node(context, &invitation, *seat, public_key, peer_address)? {
                None => return Ok(()),
                seated => seated,
            }
        }
    };
    let (invitee, invited_by) = (invitation.invitee.clone(), invitation.created_by.clone());
    context.audit(PersonEvent::InvitationUsed { invitation: id, invitee, invited_by, node });
    context.state.put(&InvitationRecord { used: invitation.used + 1, ..invitation });
    Ok(end_void_requests(context)?)
}

/// Assigns an id to a joining node, and returns the id. `None` if the node has already redeemed this invitation or is a
/// member.
fn register_joining_node(
    context: &mut Context<'_>,
    invitation: &InvitationRecord,
    seat: Seat,
    public_key: &PublicKeyHash,
    peer_address: &str,
) -> Result<Option<NodeId>, ApplyError> {
    check_text("peer_address", peer_address, 1, NODE_ADDRESS_MAX_BYTES)?;
    let nodes: Vec<NodeKeyRecord> = context.state.rows(&[], None, NODES_MAX)?;
    let (presented_key, public_key, peer_address) = (public_key, Some(*public_key), peer_address.to_owned());
    let existing = nodes.iter().find(|node| node.public_key == public_key).cloned();
    let is_valid = existing
        .as_ref()
        .map(|node| node.valid_key(context.state, context.at))
        .transpose()?
        .flatten()
        .is_some();
    let id = match existing {
        Some(node) if cluster::has_departed(context.state, node.id)? => {
            return Err(conflict(format!(
                "this host was node {}, which was removed from the cluster. Before it joins again, move its \
                 data directory (data_dir in node.toml) aside, and keep it until `strongroom salvage` has \
                 checked it for keys",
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
            let members = cluster::nodes(context.state)?;
            let last = nodes.iter().map(|node| node.id).chain(members.iter().map(|node| node.id)).max();
            let next = last.unwrap_or(0).checked_add(1).filter(|_| nodes.len() < NODES_MAX);
            next.ok_or_else(|| conflict("the cluster has no node id left".to_owned()))?
        }
    };
    check_usable(context, invitation, presented_key, &peer_address)?;
    let expires_at = Timestamp(context.at.0.saturating_add(JOINING_MAX_MS));
    let joining = Some(Joining { invitation: invitation.id, seat, peer_address, expires_at });
    context.state.put(&NodeKeyRecord { id, public_key, joining });
    Ok(Some(id))
}

/// Checks that the holder of `public_key` may redeem the invitation now, and consumes the approval if one is required.
fn check_usable(
    context: &mut Context<'_>,
    invitation: &InvitationRecord,
    public_key: &PublicKeyHash,
    peer_address: &str,
) -> Result<(), ApplyError> {
    check_open(context, invitation)?;
    // A leaver may have kept the token.
    for by in invitation.approved_by.iter().chain([&invitation.created_by]).filter(|by| by.role != Role::Node)
    {
        if blocks_staff(context.state, &by.person())? {
            let why = format!(
                "the invitation is no longer valid, because the account of {}, who created or approved it, \
                 is disabled. Ask for a new invitation",
                by.name
            );
            return Err(Refusal::Denied(why).into());
        }
    }
    if invitation.waits_for_key(context.state)? {
        // The approver sees this address next to the public key, so it must not contain misleading characters.
        if !peer_address.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err(Invalid::new(
                "peer_address",
                "the node's host name and peer port, such as host-1:7421, without spaces, accents or \
                 umlauts",
            )
            .into());
        }
        let (invitee, peer_address) = (invitation.invitee.clone(), peer_address.to_owned());
        let deed = RequestedAction::Admit {
            invitation: invitation.id,
            invitee,
            public_key: *public_key,
            peer_address,
        };
        let (inviter, setup_profiles) = (&invitation.created_by, profiles_of_setup(context.state)?);
        let needs_root = setup_profiles.iter().any(|profile| profile.name == inviter.name);
        let action = ControlledAction::of_inviter(deed, (inviter.clone(), needs_root), invitation.expires_at);
        return Ok(consent::find_or_request_approval(context, action)?.use_up(context)?);
    }
    if invitation.waits_for_approval(context.state)? {
        let id = invitation.id;
        let why = format!(
            "the invitation requires approval. Ask an officer to run `strongroom access approve {id}`"
        );
        return Err(Refusal::Denied(why).into());
    }
    Ok(())
}

/// Ends the requests for admission whose invitation has ended.
pub(crate) fn end_void_requests(context: &mut Context<'_>) -> Result<(), StateError> {
    for request in Request::queue(context.state, context.at)? {
        if let RequestedAction::Admit { invitation, .. } = request.deed
            && InvitationRecord::open_until(context.state, invitation, context.at)?.is_none()
        {
            endings::end_requests(context, |other| other.id == request.id)?;
        }
    }
    Ok(())
}
