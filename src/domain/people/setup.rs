//! Recognises the administrator's profile that `strongroom setup` leaves on the first host.
//!
//! Several people may have a copy of that profile, so it cannot [approve requests](crate::approvals).
//! No stored flag identifies it, so it is recognised by its roles and by how its invitation was made and used.

use strongroom_values::ids::{Role, Timestamp};
use strongroom_values::refusal::Refusal;
use strongroom_values::tally::HOUR_MS;

use super::invitations::{INVITATIONS_MAX, InvitationRecord, PROFILES_MAX, ProfileRecord};
use crate::approvals;
use crate::callers::invitee::Invitee;
use crate::callers::shared_profile_refusal;
use crate::callers::source::Source;
use crate::cluster::ClusterRecord;
use crate::state::rows::ONLY_ROW;
use crate::state::{Rows, RowsExt as _, StateError};

/// The roles of the profile that `setup` creates, in the order in which a profile stores them.
const ROLES_OF_SETUP: [Role; 4] = [Role::Officer, Role::Auditor, Role::Operator, Role::Importer];
/// The lifetime of the invitation that `setup` makes. It identifies that invitation however slow the host is.
pub const SETUP_INVITATION_HOURS: u32 = 1;
/// An invitation that is redeemed this quickly also counts as made by `setup`. A person who is sent a token takes
/// longer.
const SETUP_REDEEMS_MS: u64 = 30_000;
/// `setup` logs in within this time after creating the cluster.
const SETUP_TAKES_MS: u64 = 10 * 60_000;

/// The profiles that `setup` has created and that nobody has revoked.
pub fn profiles_of_setup(rows: &dyn Rows) -> Result<Vec<ProfileRecord>, StateError> {
    let mut found = Vec::new();
    for profile in rows.rows(&[], None, PROFILES_MAX)? {
        if is_left_by_setup(rows, &profile)? {
            found.push(profile);
        }
    }
    Ok(found)
}

/// Whether `setup` created `profile`: it is the first profile of a new or restored cluster, a node invited it, and the
/// invitation had the lifetime that `setup` uses or was redeemed at once.
pub(crate) fn is_left_by_setup(rows: &dyn Rows, profile: &ProfileRecord) -> Result<bool, StateError> {
    if profile.invited_by.role != Role::Node
        || !profile.roles.iter().all(|role| ROLES_OF_SETUP.contains(role))
    {
        return Ok(false);
    }
    let invitations: Vec<InvitationRecord> = rows.rows(&[], None, INVITATIONS_MAX)?;
    let Some(invitation) = invitations.iter().find(|invitation| invitation.id == profile.invitation) else {
        // The invitation has been deleted, so only the time of the profile's creation is left to go by.
        let cluster: ClusterRecord = rows.required(ONLY_ROW)?;
        return Ok(profile.since.0.saturating_sub(cluster.created_at.0) < SETUP_TAKES_MS);
    };
    // The profile may have lost roles since.
    if !matches!(&invitation.invitee, Invitee::Person { roles, .. } if *roles == ROLES_OF_SETUP) {
        return Ok(false);
    }
    let is_earlier = |other: &InvitationRecord| {
        matches!(other.invitee, Invitee::Person { .. })
            && other.used > 0
            // An interrupted `setup` invites its administrator again.
            && other.invitee != invitation.invitee
            && other.cluster == invitation.cluster
            && other.created_at < invitation.created_at
    };
    let age = |at: Timestamp| at.0.saturating_sub(invitation.created_at.0);
    let is_like_setup = age(invitation.expires_at) == u64::from(SETUP_INVITATION_HOURS) * HOUR_MS
        || age(profile.since) < SETUP_REDEEMS_MS;
    Ok(is_like_setup && !invitations.iter().any(is_earlier))
}

/// Refuses an approver who uses the profile that `setup` created.
pub fn check_credential(rows: &dyn Rows, source: &Source) -> Result<Result<(), Refusal>, StateError> {
    Ok(if is_by_setup(rows, source)? { Err(shared_profile_refusal()) } else { Ok(()) })
}

/// Whether two-person control is on and the caller uses a profile that `setup` created.
pub(crate) fn is_by_setup(rows: &dyn Rows, source: &Source) -> Result<bool, StateError> {
    match source.profile() {
        Some(id) if approvals::is_on(rows)? => {
            ProfileRecord::read(rows, id)?.map_or(Ok(false), |profile| is_left_by_setup(rows, &profile))
        }
        _ => Ok(false),
    }
}
