//! An officer's changes to the users and devices of a computer. Each change is audited, unless it has no effect.

use serde::{Deserialize, Serialize};
use strongroom_values::ids::{DeviceId, KeyId, MachineId, UserName};
use strongroom_values::refusal::Refusal;

use crate::callers::Operation;
use crate::callers::reason::EndCause;
use crate::compliance::upload::others;
use crate::computers::devices::TrustLevel;
use crate::computers::devices::enrolled::{DeviceRecord, devices_of};
use crate::computers::edit::{AccessEdit, edit};
use crate::computers::names::aliases;
use crate::computers::{self, Access, Computer, ComputerEvent, keys_of, reported_volumes};
use crate::context::{ApplyError, Context};
use crate::enrolment;
use crate::filing::copies;
use crate::keys::KeyRecord;
use crate::people::UserNames;
use crate::state::{Row, StateExt as _};
use crate::ties::TieEvent;
use crate::ties::account::Account;
use crate::ties::assignments::Assignment;
use crate::ties::suspension::Suspension;

/// Most users that officers can assign to one computer. This leaves room for assignments from devices and imports.
const OFFICER_ASSIGNMENTS_MAX: usize = 32;

/// An officer's change to a computer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum MachineChange {
    /// Assign a user, who gets the newest key of each drive.
    AddUser(UserName),
    /// End all assignments of a person, and ask the device to rotate its keys.
    RemoveUser(UserName),
    /// Trust a device that chose its own name.
    AcceptDevice(DeviceId),
    /// End the assignments of such a device, withhold its keys, and revoke it if it is enrolled.
    RejectDevice(DeviceId),
    /// Forget the devices that have enrolled under the computer's names, so that another can enrol or check in.
    Release,
    /// Assign a user, who gets this key.
    AddUserWithKey(UserName, KeyId),
}

pub(crate) fn apply(
    context: &mut Context<'_>,
    id: &MachineId,
    change: &MachineChange,
) -> Result<(), ApplyError> {
    context.check_role(Operation::ChangeAssignments, "change the users and devices of machines")?;
    let machine = computers::machine(context.state, id)?;
    let machine = || machine.ok_or_else(|| Refusal::unknown_machine(id));
    match change {
        MachineChange::AddUser(user) => add_user(context, &*machine()?, user, None)?,
        MachineChange::AddUserWithKey(user, key) => add_user(context, &*machine()?, user, Some(*key))?,
        MachineChange::RemoveUser(user) => remove_user(context, &*machine()?, user)?,
        MachineChange::AcceptDevice(device) => {
            set_trust_level(context, &*machine()?, *device, TrustLevel::Accepted)?
        }
        MachineChange::RejectDevice(device) => {
            set_trust_level(context, &*machine()?, *device, TrustLevel::Rejected)?
        }
        // This needs no stored computer, because a device may have enrolled and never checked in.
        MachineChange::Release => release(context, id)?,
    }
    Ok(())
}

/// Ties `user` to `key`, or else to the newest key of each drive.
fn add_user(
    context: &mut Context<'_>,
    machine: &Computer,
    user: &UserName,
    key: Option<KeyId>,
) -> Result<(), ApplyError> {
    let (mut edit, account) =
        (AccessEdit::without_caller(context, &machine.id)?, Account::named(context.state, user)?);
    let (access, id) = (&mut edit.access, &machine.id);
    check_can_have_user(access, &account)?;
    let keys = match key {
        Some(key) => access.keys_with_named(context.state, key, &account, context.at)??,
        None => {
            access.keys_to_assign(context.state, &reported_volumes(context, &machine.id)?, &account)??
        }
    };
    let is_assigned = access.current().any(|own| {
        let is_in_force = !own.is_resting && account.left_since(own).is_none();
        // A named key replaces the others of its drive.
        let has_keys = keys.iter().all(|key| own.holds(*key))
            && (key.is_none() || own.live_ties().count() == keys.len());
        own.source.is_officer() && account.is(own) && is_in_force && has_keys
    });
    if is_assigned && Suspension::since(context.state)?.is_none() {
        return Ok(());
    }
    access.assignments.assign(&account, &keys, context.by(), context.at);
    edit.finish(context)?;
    context.audit(TieEvent::UserAdded { machine: id.clone(), user: user.clone(), key_id: key });
    Ok(())
}

fn check_can_have_user(computer: &Access, account: &Account) -> Result<(), Refusal> {
    let (id, assigned) =
        (&computer.machine, computer.current().filter(|own| own.source.is_officer() && !account.is(own)));
    let why = if computer.life.retirement().is_some() || id.is_stand_in() {
        format!(
            "{id} is retired or merged. Return it to service with `strongroom machine reactivate {id}`, or \
             move its keys to another computer"
        )
    } else if computer.life.loss.is_some() {
        format!(
            "{id} is reported lost, so its keys go to no user. If it has been found, run `strongroom machine \
             reactivate {id}` first"
        )
    } else if assigned.count() >= OFFICER_ASSIGNMENTS_MAX {
        format!(
            "{id} already has {OFFICER_ASSIGNMENTS_MAX} manually assigned users, which is the limit: remove one with \
             `strongroom machine user remove`"
        )
    } else {
        return Ok(());
    };
    Err(Refusal::Conflict(why))
}

fn remove_user(context: &mut Context<'_>, machine: &Computer, user: &UserName) -> Result<(), ApplyError> {
    let (names, at) = (UserNames::in_force(context.state, user)?, context.at);
    let access = &machine.access;
    if !access.current().any(|assignment| names.have(assignment)) {
        let why =
            format!("{user} is not a user of {0}. `strongroom machine show {0}` lists its users", machine.id);
        return Err(Refusal::NotFound(why).into());
    }
    edit(context, &machine.id, |access| {
        // A device knows which other names are the same account, even if nothing links them.
        let theirs = Vec::from_iter(
            access.current().filter(|own| names.have(own)).flat_map(Assignment::names).cloned(),
        );
        access.assignments.end(at, EndCause::Removed, |own| own.is_called(&theirs))
    })?;
    // The user could have read these keys on the computer, so they count as disclosed and must be rotated.
    let keys = keys_of(context.state, &machine.id)?;
    let disclosed: Vec<KeyRecord> = access.current_keys(&keys).map(|stored| stored.key.clone()).collect();
    let to_rotate = disclosed.iter().map(|key| key.id).collect();
    disclosed.iter().try_for_each(|key| copies::disclose(context, key, at))?;
    context.audit(TieEvent::UserRemoved { machine: machine.id.clone(), user: user.clone(), to_rotate });
    Ok(())
}

pub(crate) fn set_trust_level(
    context: &mut Context<'_>,
    machine: &Computer,
    id: DeviceId,
    standing: TrustLevel,
) -> Result<(), ApplyError> {
    let (access, at) = (&machine.access, context.at);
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
    let keys = keys_of(context.state, &machine.id)?;
    let is_escrowed_by_device = |key: &&KeyRecord| {
        device.proved.contains(&key.id)
            && key.escrowed_by == device.identity
            && key.escrowed_at >= device.first_seen
    };
    let device_keys =
        keys.iter().map(|stored| &stored.key).filter(is_escrowed_by_device).map(|key| key.id).collect();
    let accepted = standing == TrustLevel::Accepted;
    edit(context, &machine.id, |access| {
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
    context.audit(ComputerEvent::DeviceSettled { machine: machine.id.clone(), device: id, accepted });
    if accepted {
        others::reconsider(context, &machine.id, id)?;
    }
    for enrolled in devices_of(context.state, &machine.id)?
        .into_iter()
        .filter(|enrolled| !accepted && enrolled.id() == id)
    {
        enrolment::commands::revoke_device(context, enrolled)?;
    }
    Ok(())
}

/// Frees the computer's name and former ids for reuse, and revokes and deletes its enrolled devices.
fn release(context: &mut Context<'_>, machine: &MachineId) -> Result<(), ApplyError> {
    let devices = devices_of(context.state, machine)?;
    let former_ids =
        computers::access(context.state, machine)?.map(|access| access.former_ids).unwrap_or_default();
    if devices.is_empty() && former_ids.is_empty() {
        return Err(Refusal::NotFound(format!(
            "no agent has enrolled as {machine}. Check the name with `strongroom enrolment devices`"
        ))
        .into());
    }
    for device in devices {
        let key = device.key();
        enrolment::commands::revoke_device(context, device)?;
        context.state.delete::<DeviceRecord>(&key);
    }
    former_ids.iter().for_each(|former| aliases::free_id(context, machine, former));
    context.audit(ComputerEvent::MachineReleased { machine: machine.clone() });
    Ok(())
}
