//! Salvages revocations of people and nodes. Each spares access that was granted after it.

use strongroom_values::ids::{
    ClusterId, DeviceId, Identity, MachineId, NodeId, RequestId, Timestamp, UserName, person_of,
};

use crate::approvals::endings;
use crate::callers::invitee::is_meant;
use crate::callers::scope::Scope;
use crate::cluster;
use crate::computers::{self, Computer};
use crate::context::{ApplyError, Context};
use crate::corrections::erase;
use crate::directory::accounts;
use crate::filing::refile::REFILED_PER_ENTRY_MAX;
use crate::people::invitations::revoke::{end_access, is_token_of};
use crate::people::invitations::{
    self, INVITATIONS_MAX, InvitationRecord, KnownAuthority, NodeKeyRecord, PROFILES_MAX, ProfileRecord,
};
use crate::people::sessions::{self, SessionGeneration};
use crate::people::setup::profiles_of_setup;
use crate::people::{self, Person, PersonEvent, UserNames, departures};
use crate::salvage::decisions::Cost;
use crate::state::rows::number_key;
use crate::state::{Row as _, RowsExt as _, StateError, StateExt as _};

/// Revokes the access that `name` had at the time `at`, and any access that they have obtained with it since.
pub(super) fn revoke(
    context: &mut Context<'_>,
    name: &str,
    spared: &[DeviceId],
    at: Timestamp,
) -> Result<(), ApplyError> {
    let profiles: Vec<ProfileRecord> = context.state.rows(&[], None, PROFILES_MAX)?;
    let had_access = profiles.iter().any(|profile| is_meant(&profile.name, name) && profile.since <= at);
    // While the revocation was lost, the person may have used access that they should no longer have had.
    let is_revoked_person = |by: &Identity| had_access && by.node_id().is_none() && is_meant(&by.name, name);
    let is_withdrawn = |invitation: &InvitationRecord| {
        (invitation.created_at <= at && is_token_of(invitation, name))
            || is_revoked_person(&invitation.created_by)
    };
    let invitations: Vec<InvitationRecord> = context.state.rows(&[], None, INVITATIONS_MAX)?;
    let is_old = |id| invitations.iter().any(|invitation| invitation.id == id && invitation.created_at <= at);
    let is_ended = |profile: &ProfileRecord| {
        is_meant(&profile.name, name)
            && !spared.contains(&profile.id())
            && (profile.since <= at || is_old(profile.invitation) || is_revoked_person(&profile.invited_by))
    };
    end_access(context, name, &is_ended, &is_withdrawn).map(drop)
}

/// The stored profile that has the same key as `new`, without the roles and groups that `new` lacks. `None` if there is
/// nothing to remove.
pub(super) fn reduced_profile(
    context: &Context<'_>,
    new: &ProfileRecord,
) -> Result<Option<ProfileRecord>, StateError> {
    let Some(old) = ProfileRecord::read(context.state, new.id())?.filter(|old| old.since < new.since) else {
        return Ok(None);
    };
    let mut reduced = old.clone();
    reduced.roles.retain(|role| new.roles.contains(role));
    if new.groups.is_limited() {
        let common: Vec<&str> = new.groups.groups().filter(|group| old.groups.covers(group)).collect();
        // An empty list of groups would mean all computers.
        match Scope::new(&common) {
            Ok(groups) if !common.is_empty() => reduced.groups = groups,
            _ => reduced.roles.clear(),
        }
    }
    Ok((reduced != old).then_some(reduced))
}

/// Returns whether the profile has changed.
pub(super) fn reduce_profile(context: &mut Context<'_>, new: &ProfileRecord) -> Result<bool, ApplyError> {
    let Some(reduced) = reduced_profile(context, new)? else { return Ok(false) };
    endings::end_consents_of(context, &person_of(&reduced.name))?;
    // The profile that `setup` left must be revoked rather than deleted, so that its invitations end with it.
    if reduced.roles.is_empty()
        && profiles_of_setup(context.state)?.iter().any(|profile| profile.id() == reduced.id())
    {
        end_access(context, &reduced.name, &|profile| profile.id() == reduced.id(), &|_| false)?;
    } else if reduced.roles.is_empty() {
        context.state.delete::<ProfileRecord>(&reduced.key());
        context.state.delete::<KnownAuthority>(&reduced.key());
    } else {
        context.state.put(&reduced);
    }
    Ok(true)
}

pub(super) fn withdraw_invitation(context: &mut Context<'_>, id: RequestId) -> Result<(), ApplyError> {
    if let Some(invitation) = context.state.row(&id.row_key())? {
        invitations::commands::withdraw(context, invitation)?;
    }
    Ok(())
}

pub(super) fn is_own_cluster(context: &Context<'_>, cluster: ClusterId) -> Result<bool, StateError> {
    Ok(cluster::cluster(context.state)?.is_some_and(|record| record.id == cluster))
}

/// Ends the sessions of `person` below `generation`, if `cluster` is this cluster. Returns whether that raised the
/// generation.
pub(super) fn sign_out(
    context: &mut Context<'_>,
    cluster: ClusterId,
    person: &str,
    generation: u64,
) -> Result<bool, StateError> {
    // Cap the generation: at the maximum, the person could never sign out again.
    let current = generation.min(u64::MAX / 2);
    let is_lost =
        is_own_cluster(context, cluster)? && sessions::session_generation(context.state, person)? < current;
    if is_lost {
        context.state.put(&SessionGeneration { person: person.to_owned(), current });
    }
    Ok(is_lost)
}

/// Whether the node that had `id` at the time `at` is a member. After a restore, another node may have its id.
pub(super) fn is_member_since(context: &Context<'_>, id: NodeId, at: Timestamp) -> Result<bool, StateError> {
    let is_old = cluster::node(context.state, id)?.is_some_and(|node| node.admitted_at <= at);
    Ok(is_old && !cluster::has_departed(context.state, id)?)
}

/// Revokes the node that had `id` at the time `at`. A member keeps its key until an operator removes it.
pub(super) fn revoke_node(context: &mut Context<'_>, id: NodeId, at: Timestamp) -> Result<(), ApplyError> {
    let name = format!("node {id}");
    end_access(
        context,
        &name,
        &|profile| profile.invited_by.node_id() == Some(id) && profile.since <= at,
        &|_| false,
    )?;
    let is_gone = match cluster::node(context.state, id)? {
        Some(node) => node.admitted_at <= at && cluster::has_departed(context.state, id)?,
        None => true,
    };
    let key = context.state.row::<NodeKeyRecord>(&number_key(id))?;
    if is_gone && key.is_some_and(|key| key.public_key.is_some() && key.joining.is_none()) {
        context.state.put(&NodeKeyRecord { id, public_key: None, joining: None });
        context.audit(PersonEvent::AccessRevoked { name, profiles: 0 });
    }
    Ok(())
}

/// Releases `names` from the account that had them at the time `at`. Separate changes end its assignments and profiles.
pub(super) fn release(
    context: &mut Context<'_>,
    (name, names): (&UserName, &[UserName]),
    keeps_machines: bool,
    at: Timestamp,
) -> Result<(), StateError> {
    let is_new_release = !keeps_machines && departures::note_left(context.state, names, at)?;
    let is_bound = |person: &Person| person.binding.as_ref().is_some_and(|binding| binding.at < at);
    if let Some(person) = Person::named(context.state, name)?.filter(is_bound) {
        let remaining = people::store::remaining_name(Some(&person), name);
        accounts::revoke_blocked_certificates(context, &person, names)?;
        departures::note_freed(context.state, names, at);
        people::store::remove_names(context, person, names, remaining)?;
    } else if !is_new_release {
        return Ok(());
    }
    if is_new_release {
        // A source may have named the leaver again since the restore.
        departures::note_left(context.state, names, context.at)?;
        departures::note_freed(context.state, names, at);
    }
    // If this salvage is itself lost later, only this audit record has the names.
    context.audit(PersonEvent::PersonReleased { name: name.clone(), names: names.to_vec(), machines: 0 });
    Ok(())
}

/// Erases `name` from the computers that it had at the time `at`. Also erases the person, unless the name is in use
/// again.
pub(super) fn forget(context: &mut Context<'_>, name: &UserName, at: Timestamp) -> Result<(), StateError> {
    let names = names_of(context, name)?;
    // The officer who completes the erasure finds any further computers.
    let (rows, mut machines) = (machines_of(context, &names, REFILED_PER_ENTRY_MAX)?, Vec::new());
    for id in &rows {
        let machine: Computer = context.state.required(&id.row_key())?;
        let access = &machine.access;
        if access.current().all(|assignment| !assignment.is_called(&names) || assignment.first <= at) {
            machines.push(machine.id);
        }
    }
    let binding = Person::named(context.state, name)?.and_then(|person| person.binding);
    let is_in_use = machines.len() < rows.len() || binding.is_some_and(|binding| binding.at > at);
    let changed = erase::forget_on(context, &names, &machines)?;
    // The ended assignments are erased too, so nothing else keeps a source from tying the names again.
    departures::note_left(context.state, &names, at)?;
    let person = Person::named(context.state, name)?.filter(|_| !is_in_use);
    if changed > 0 || person.is_some() {
        context.audit(PersonEvent::PersonForgotten { name: name.clone(), machines: changed });
    }
    let Some(person) = person else { return Ok(()) };
    accounts::revoke_blocked_certificates(context, &person, &names)?;
    departures::note_freed(context.state, &names, at);
    people::store::delete(context, person)
}

pub(super) fn cost_of_erasure(context: &Context<'_>, name: &UserName) -> Result<Cost, StateError> {
    Ok(Cost::Endings(
        machines_of(context, &names_of(context, name)?, REFILED_PER_ENTRY_MAX)?.len() as u64 + 1,
    ))
}

fn names_of(context: &Context<'_>, name: &UserName) -> Result<Vec<UserName>, StateError> {
    Ok(UserNames::in_force(context.state, name)?.iter().cloned().collect())
}

/// The first `max` computers that are assigned to any of `names`.
pub(super) fn machines_of(
    context: &Context<'_>,
    names: &[UserName],
    max: usize,
) -> Result<Vec<MachineId>, StateError> {
    let mut rows = Vec::new();
    for name in names {
        rows.extend(computers::of_user(context.state, name, max - rows.len())?);
    }
    Ok(rows)
}
