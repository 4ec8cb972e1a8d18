//! An officer's changes to the users and devices of a computer. Each change is audited, unless it has no effect.

use strongroom_values::ids::{DeviceId, MachineId, UserName};
use strongroom_values::refusal::Refusal;

use super::{AccessEdit, edit, enrolment};
use crate::access::MachineAccess;
use crate::access::changes::MachineChange;
use crate::access::computer::Computer;
use crate::access::credentials::enrolment::{DeviceRecord, devices_of};
use crate::access::matching::mixed_records::is_in_doubt;
use crate::access::names::{find_by_name, resolve};
use crate::access::people::UserNames;
use crate::access::records::assignments::{AssignedBy, Assignment, EndCause};
use crate::access::records::devices::TrustLevel;
use crate::apply::compliance::others;
use crate::apply::keys::copies;
use crate::apply::machines::{freed_names, labels};
use crate::apply::{ApplyContext, ApplyError, requests};
use crate::audit::AuditEvent;
use crate::command::Reply;
use crate::keys::KeyRecord;
use crate::keys::rotation::keys_of;
use crate::machines::MachineRecord;
use crate::policy::Operation;
use crate::reports::lookup;
use crate::state::{Row, Rows, RowsExt as _, StateError, StateExt as _};

/// Most users that officers can assign to one computer. This leaves room for assignments from devices and imports.
const OFFICER_ASSIGNMENTS_MAX: usize = 32;

pub(crate) fn apply(
    context: &mut ApplyContext<'_>,
    id: &MachineId,
    change: &MachineChange,
) -> Result<Reply, ApplyError> {
    context.check_role(Operation::ChangeAssignments, "change the users and devices of machines")?;
    if let Some(reply) = requests::answered(context)? {
        return Ok(reply);
    }
    let machine = find_machine(context, id)?;
    let machine = || machine.ok_or_else(|| Refusal::unknown_machine(id));
    match change {
        MachineChange::AddUser(user) => add_user(context, &machine()?, user, id)?,
        MachineChange::RemoveUser(user) => remove_user(context, &machine()?, user)?,
        MachineChange::AcceptDevice(device) => {
            set_trust_level(context, &machine()?, *device, TrustLevel::Accepted)?
        }
        MachineChange::RejectDevice(device) => {
            set_trust_level(context, &machine()?, *device, TrustLevel::Rejected)?
        }
        // This needs no stored computer, because a device may have enrolled and never checked in.
        MachineChange::Release => release(context, id)?,
    }
    requests::remember(context, Reply::AccessChanged)
}

/// The computer with the id `name`, or else the only computer with that name. This lets an officer use a name to say
/// which of two computers is meant.
fn find_machine(context: &ApplyContext<'_>, name: &MachineId) -> Result<Option<MachineRecord>, StateError> {
    let by_id = lookup::machine(context.state, name)?;
    if by_id.is_some() {
        return Ok(by_id);
    }
    match find_by_name(context.state, name)?.as_slice() {
        [only] => lookup::machine(context.state, only),
        _ => Ok(None),
    }
}

/// `typed_name` is the computer's name as the officer entered it, which may differ from `machine.id`.
fn add_user(
    context: &mut ApplyContext<'_>,
    machine: &MachineRecord,
    user: &UserName,
    typed_name: &MachineId,
) -> Result<(), ApplyError> {
    let mut edit = AccessEdit::without_caller(context, machine)?;
    let (access, at) = (&mut edit.access, context.at);
    let is_assigned_by_officer =
        |assignment: &Assignment| assignment.end.is_none() && assignment.source.is_officer();
    if let Some(renamed) = access.rival_name(typed_name) {
        return Err(Refusal::Conflict(format!(
            "{typed_name} was renamed to {renamed}, but an unverified device still checks in as \
             {typed_name}. Use the name {renamed}. If you mean that device, run `strongroom machine device \
             accept {typed_name}` first"
        ))
        .into());
    }
    check_is_one_computer(context.state, access, typed_name)?;
    access.usage.renames.use_label(typed_name, None);
    let have_devices_changed = access.note_officer_assignment(user, typed_name);
    if let Some(index) = access
        .assignments
        .iter()
        .position(|assignment| is_assigned_by_officer(assignment) && assignment.user == *user)
    {
        // Renew the existing assignment if it now covers other devices, if it predates an officer's review of the
        // record, or if the user name now belongs to a person with another SID.
        let names = UserNames::in_force(context.state, user)?;
        if have_devices_changed
            || access.must_be_named_again(&access.assignments[index])
            || access.sid_of(&access.assignments[index]).is_some_and(|sid| names.lack_sid(sid))
        {
            access.assignments[index].last = at;
            edit.finish(context)?;
            context.audit(AuditEvent::UserAdded { machine: machine.id.clone(), user: user.clone() });
        }
        return Ok(());
    }
    if access.life.retirement().is_some() || machine.id.is_stand_in() {
        let why = format!(
            "{0} is retired or merged. Return it to service with `strongroom machine reactivate {0}`, or \
             move its keys to another computer",
            machine.id
        );
        return Err(Refusal::Conflict(why).into());
    }
    if access.assignments.iter().filter(|assignment| is_assigned_by_officer(assignment)).count()
        >= OFFICER_ASSIGNMENTS_MAX
    {
        let why = format!(
            "{} already has {OFFICER_ASSIGNMENTS_MAX} manually assigned users, which is the limit",
            machine.id
        );
        return Err(Refusal::Conflict(why + ": remove one with `strongroom machine user remove`").into());
    }
    // Assigning the user overrides an earlier removal.
    let ended = access.assignments.iter_mut().filter(|old| old.user == *user && old.end.is_some());
    ended.for_each(|old| old.is_still_named = false);
    access.assignments.push(Assignment::new(user.clone(), AssignedBy::Officer(context.by().clone()), at, at));
    edit.finish(context)?;
    context.audit(AuditEvent::UserAdded { machine: machine.id.clone(), user: user.clone() });
    Ok(())
}

fn remove_user(
    context: &mut ApplyContext<'_>,
    machine: &MachineRecord,
    user: &UserName,
) -> Result<(), ApplyError> {
    let (names, at) = (UserNames::in_force(context.state, user)?, context.at);
    let access = MachineAccess::read(context.state, machine, at)?;
    if !access.current().any(|assignment| names.contains(&assignment.user)) {
        let why =
            format!("{user} is not a user of {0}. `strongroom machine show {0}` lists its users", machine.id);
        return Err(Refusal::NotFound(why).into());
    }
    edit(context, machine, |access| {
        access.end_with_other_names(at, EndCause::Removed, |assignment| names.contains(&assignment.user))
    })?;
    // The user could have read these keys on the computer, so they count as disclosed and must be rotated.
    let keys = keys_of(context.state, machine)?;
    let disclosed: Vec<KeyRecord> = access.current_keys(&keys).map(|stored| stored.key.clone()).collect();
    let to_rotate = disclosed.iter().map(|key| key.id).collect();
    disclosed.iter().try_for_each(|key| copies::disclose(context, key, at))?;
    context.audit(AuditEvent::UserRemoved { machine: machine.id.clone(), user: user.clone(), to_rotate });
    Ok(())
}

pub(crate) fn set_trust_level(
    context: &mut ApplyContext<'_>,
    machine: &MachineRecord,
    id: DeviceId,
    standing: TrustLevel,
) -> Result<(), ApplyError> {
    let (access, at) = (MachineAccess::read(context.state, machine, context.at)?, context.at);
    let Some(device) = access.device(id) else {
        let why = format!(
            "no device {id} has checked in as {0}. `strongroom machine show {0}` lists its devices",
            machine.id
        );
        return Err(Refusal::NotFound(why).into());
    };
    if device.standing == standing {
        return Ok(());
    }
    let keys = keys_of(context.state, machine)?;
    let is_escrowed_by_device = |key: &&KeyRecord| {
        device.proved.contains(&key.id)
            && key.escrowed_by == device.identity
            && key.escrowed_at >= device.first_seen
    };
    let device_keys =
        keys.iter().map(|stored| &stored.key).filter(is_escrowed_by_device).map(|key| key.id).collect();
    let accepted = standing == TrustLevel::Accepted;
    edit(context, machine, |access| {
        if accepted {
            access.promote_device(id, standing);
            // A device that was trusted only because it was the sole one is now demoted. One that has stopped checking
            // in counts as replaced instead, so that its users keep the key of a drive that it has left locked.
            let devices = access.devices.iter().map(|other| other.id);
            let rivals = Vec::from_iter(devices.filter(|other_id| access.is_in_use(Some(*other_id))));
            access.doubt_sole_devices(|other| rivals.contains(&other.id));
        } else {
            access.reject(id, device_keys, at);
        }
        access.request_volume_check();
    })?;
    context.audit(AuditEvent::DeviceSettled { machine: machine.id.clone(), device: id, accepted });
    if accepted {
        others::reconsider(context, &context.state.required(&machine.id.row_key())?, id)?;
    }
    for enrolled in devices_of(context.state, &machine.id)?
        .into_iter()
        .filter(|enrolled| !accepted && enrolled.id() == id)
    {
        enrolment::revoke_device(context, enrolled)?;
    }
    Ok(())
}

/// Refuses a new user if the record may hold two computers after a [lost rename](crate::access::records::renames). The user
/// could then belong to one computer and the keys to the other.
fn check_is_one_computer(
    state: &dyn Rows,
    computer: &Computer,
    typed_name: &MachineId,
) -> Result<(), ApplyError> {
    let (machine, renames) = (&computer.machine, &computer.usage.renames);
    if let Some(lost) = renames.unreviewed_renames().next() {
        return Err(lost.refusal(machine).into());
    }
    if renames.reviewed_at.is_some() && resolve(state, typed_name, "")?.id() != *machine {
        return Err(Refusal::Conflict(format!(
            "the name {typed_name} leads to the computer {machine}, but a restore from backup lost a later \
             change of names, so it may now belong to another computer. Check the serial number with \
             `strongroom machine show {machine}`. If that is the right computer, use the name {machine}"
        ))
        .into());
    }
    Ok(())
}

/// Frees the computer's name and former ids for reuse, and revokes and deletes its enrolled devices.
fn release(context: &mut ApplyContext<'_>, machine: &MachineId) -> Result<(), ApplyError> {
    let devices = devices_of(context.state, machine)?;
    let former_ids =
        lookup::access(context.state, machine)?.map(|access| access.former_ids).unwrap_or_default();
    if devices.is_empty() && former_ids.is_empty() && !is_in_doubt(context.state, machine)? {
        return Err(Refusal::NotFound(format!(
            "no agent has enrolled as {machine}. Check the name with `strongroom enrolment devices`"
        ))
        .into());
    }
    for device in devices {
        let key = device.key();
        enrolment::revoke_device(context, device)?;
        context.state.delete::<DeviceRecord>(&key);
    }
    freed_names::release(context, machine)?;
    former_ids.iter().for_each(|former| labels::free_id(context, machine, former));
    freed_names::end_doubt_if_resolved(context, machine)?;
    context.audit(AuditEvent::MachineReleased { machine: machine.clone() });
    Ok(())
}
