//! Revokes the profiles of people, and the keys of former nodes.

use strongroom_values::ids::{DeviceId, Identity, NodeId, Role, UserName, person_of};
use strongroom_values::refusal::Refusal;

use super::commands::{conflict, withdraw};
use super::{INVITATIONS_MAX, InvitationRecord, KnownAuthority, NodeKeyRecord, PROFILES_MAX, ProfileRecord};
use crate::approvals::{self, endings};
use crate::callers::Operation;
use crate::callers::invitee::is_meant;
use crate::cluster;
use crate::context::{ApplyError, Context};
use crate::people::PersonEvent;
use crate::people::setup::profiles_of_setup;
use crate::state::rows::number_key;
use crate::state::{Row as _, Rows, RowsExt as _, StateExt as _};

/// Refuses a command from a revoked profile. The node that accepted the command may not have applied the revocation
/// yet.
pub(crate) fn check_profile(state: &dyn Rows, id: DeviceId, by: &Identity) -> Result<(), ApplyError> {
    match ProfileRecord::read(state, id)? {
        Some(_) => Ok(()),
        None => Err(Refusal::Denied(format!(
            "the access of {} has been revoked. Ask an officer for a new invitation",
            by.name
        ))
        .into()),
    }
}

pub(super) fn revoke_person(
    context: &mut Context<'_>,
    name: &str,
    has_requests: bool,
) -> Result<(), ApplyError> {
    context.check_role(Operation::ManageAccess, "revoke access")?;
    let has_token = |invitation: &InvitationRecord| is_token_of(invitation, name);
    // This also covers a person who has no profile and signs in another way.
    let had_consents =
        !name.contains('/') && (endings::end_consents_of(context, &person_of(name))? || has_requests);
    if end_access(context, &name.to_lowercase(), &|profile| is_meant(&profile.name, name), &has_token)? {
        return Ok(());
    }
    if had_consents {
        context.audit(PersonEvent::AccessRevoked { name: name.to_lowercase(), profiles: 0 });
        return Ok(());
    }
    let why = "nobody with that name was invited. Check the name with `strongroom access list`. If the person's \
         certificate was issued by hand, revoke it with `strongroom cert revoke --dir CA_FOLDER --file \
         PROFILE_FOLDER`";
    Err(Refusal::NotFound(why.to_owned()).into())
}

/// Revokes the people whom an administrator leaves out of a restore.
pub(crate) fn revoke_at_restore(context: &mut Context<'_>, names: &[String]) -> Result<(), ApplyError> {
    names.iter().try_for_each(|name| {
        let has_token = |invitation: &InvitationRecord| is_token_of(invitation, name);
        end_access(context, &name.to_lowercase(), &|profile| is_meant(&profile.name, name), &has_token)
            .map(drop)
    })
}

/// Whether the person `name` may have the token of `invitation`. Besides the invitee, that is whoever created or
/// approved the invitation: a leaver may have kept the token.
pub(crate) fn is_token_of(invitation: &InvitationRecord, name: &str) -> bool {
    let is_that_person = |by: &Identity| by.role != Role::Node && is_meant(&by.name, name);
    invitation.invitee.is_person(name)
        || is_that_person(&invitation.created_by)
        || invitation.approved_by.as_ref().is_some_and(is_that_person)
}

/// Revokes the self-service profiles and invitations under `names`, which another person may get next. Returns whether
/// there were any.
pub(crate) fn end_self_service(context: &mut Context<'_>, names: &[UserName]) -> Result<bool, ApplyError> {
    let mut had_access = false;
    for user in names {
        let name = self_service_name(user);
        had_access |= end_access(context, &name, &|profile| is_meant(&profile.name, &name), &|invitation| {
            invitation.invitee.is_person(&name)
        })?;
    }
    Ok(had_access)
}

/// The name of the self-service profiles of `user`.
pub(crate) fn self_service_name(user: &UserName) -> String {
    format!("{}/{}", user.domain(), user.name()).to_lowercase()
}

/// Revokes the selected profiles, withdraws the selected invitations, and audits that under `name`. Returns whether
/// anything was selected, even an invitation that was no longer open.
pub(crate) fn end_access(
    context: &mut Context<'_>,
    name: &str,
    should_revoke: &dyn Fn(&ProfileRecord) -> bool,
    should_withdraw: &dyn Fn(&InvitationRecord) -> bool,
) -> Result<bool, ApplyError> {
    let (mut profiles, mut has_withdrawn, mut was_invited) = (0, false, false);
    // Only root may approve an invitation made by the profile that `setup` created. Once that profile is deleted,
    // nothing would identify such invitations, so they are withdrawn with it.
    let mut setup_profiles =
        if approvals::is_on(context.state)? { profiles_of_setup(context.state)? } else { Vec::new() };
    setup_profiles.retain(should_revoke);
    let should_withdraw = |invitation: &InvitationRecord| {
        should_withdraw(invitation)
            || setup_profiles.iter().any(|profile| profile.name == invitation.created_by.name)
    };
    for profile in context.state.rows(&[], None, PROFILES_MAX)?.into_iter().filter(should_revoke) {
        context.state.delete::<ProfileRecord>(&profile.key());
        context.state.delete::<KnownAuthority>(&profile.key());
        endings::end_consents_of(context, &person_of(&profile.name))?;
        profiles += 1;
    }
    for invitation in context.state.rows(&[], None, INVITATIONS_MAX)?.into_iter().filter(should_withdraw) {
        has_withdrawn |= withdraw(context, invitation)?;
        was_invited = true;
    }
    if profiles > 0 || has_withdrawn {
        context.audit(PersonEvent::AccessRevoked { name: name.to_owned(), profiles });
    }
    Ok(profiles > 0 || was_invited)
}

/// Revokes the key of a node that is not a member. Also revokes the profiles that the node has invited, because `setup`
/// leaves one on the node's host.
pub(super) fn revoke_node(context: &mut Context<'_>, id: NodeId) -> Result<(), ApplyError> {
    context.check_role_or_member(Operation::ChangeMembership, "revoke nodes")?;
    let Some(node) = context.state.row::<NodeKeyRecord>(&number_key(id))? else {
        let why = format!(
            "the cluster has no record of a certificate for node {id}. Check the node ID. If its \
             certificate was issued by hand, revoke it with `strongroom cert revoke`"
        );
        return Err(Refusal::NotFound(why).into());
    };
    if cluster::is_member(context.state, id)? {
        return Err(conflict(format!(
            "node {id} is still a member of the cluster. Run `strongroom member remove {id}` first"
        )));
    }
    let (name, sequence_before) = (format!("node {id}"), context.heads.audit.sequence);
    endings::end_consents(context, &|by| by.node_id() == Some(id))?;
    end_access(context, &name, &|profile| profile.invited_by.node_id() == Some(id), &|_| false)?;
    if node.public_key.is_some() {
        context.state.put(&NodeKeyRecord { id, public_key: None, joining: None });
        if context.heads.audit.sequence == sequence_before {
            context.audit(PersonEvent::AccessRevoked { name, profiles: 0 });
        }
    }
    Ok(())
}
