//! TODO

use super::invitations::{INVITATIONS_MAX, InvitationRecord, Invitee, PROFILES_MAX, ProfileRecord};
use crate::cluster::ClusterRecord;
use crate::state::rows::ONLY_ROW;
use crate::state::{Rows, StateError};
use crate::values::ids::{Role, Timestamp};
use crate::values::tally::HOUR_MS;

/// The roles of the profile that `setup` leaves, in the order of a profile.
const ROLES_OF_SETUP: [Role; 4] = [Role::Officer, Role::Auditor, Role::Operator, Role::Importer];
/// The life of the invitation that `setup` makes. It tells that invitation from others, however slow the host is.
#[doc(hidden)]
pub const SETUP_INVITATION_HOURS: u32 = 1;
/// An invitation that is used within this time, in milliseconds, counts too. A person who is sent a token takes longer.
const SETUP_REDEEMS_MS: u64 = 30_000;
/// `setup` logs in within this time after it has begun the cluster.
const SETUP_TAKES_MS: u64 = 10 * 60_000;

/// The profiles that `setup` has left, and that nobody has revoked.
pub fn profiles_of_setup<R: Rows>(rows: &R) -> Result<Vec<ProfileRecord>, StateError> {
    let mut found = Vec::new();
    for profile in rows.rows(&[], None, PROFILES_MAX)? {
        if is_left_by_setup(rows, &profile)? {
            found.push(profile);
        }
    }
    Ok(found)
}

/// No release marks that profile. It is the first one of a new or restored cluster, which the node has invited as `setup` does, or
/// which was used at once.
pub(crate) fn is_left_by_setup<R: Rows>(rows: &R, profile: &ProfileRecord) -> Result<bool, StateError> {
    if profile.invited_by.role != Role::Node
        || !profile.roles.iter().all(|role| ROLES_OF_SETUP.contains(role))
    {
        return Ok(false);
    }
    let invitations: Vec<InvitationRecord> = rows.rows(&[], None, INVITATIONS_MAX)?;
    let Some(own) = invitations.iter().find(|own| own.id == profile.invitation) else {
        let cluster: ClusterRecord = rows.required(ONLY_ROW)?;
        return Ok(profile.since.0.saturating_sub(cluster.created_at.0) < SETUP_TAKES_MS);
    };
    // The profile may have lost roles since.
    if !matches!(&own.invitee, Invitee::Person { roles, .. } if *roles == ROLES_OF_SETUP) {
        return Ok(false);
    }
    let is_earlier = |other: &InvitationRecord| {
        matches!(other.invitee, Invitee::Person { .. })
            && other.used > 0
            // An interrupted `setup` invites its administrator again.
            && other.invitee != own.invitee
            && other.cluster == own.cluster
            && other.created_at < own.created_at
    };
    let age = |at: Timestamp| at.0.saturating_sub(own.created_at.0);
    let is_like_setup = age(own.expires_at) == u64::from(SETUP_INVITATION_HOURS) * HOUR_MS
        || age(profile.since) < SETUP_REDEEMS_MS;
    Ok(is_like_setup && !invitations.iter().any(is_earlier))
}
