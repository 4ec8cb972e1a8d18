//! Enrolment keys, and the devices that they enrol. [`enrolment`](crate::access::enrolment) has the reasons for
//! the rules.

use data_encoding::HEXLOWER;

use super::{computers, denials, edit};
use crate::access::assignments::EndCause;
use crate::access::devices::Standing;
use crate::access::enrolment::{
    DEVICES_PER_KEY_MAX, DeviceRecord, EnrolmentAction, EnrolmentKeyRecord, EnrolmentScope, KEY_DAYS_MAX,
    PublicKeyHash, devices_of, is_enrolled,
};
use crate::access::names::{CALLED_MAX, NamedMachine, is_same_domain, resolve};
use crate::apply::machines::machine;
use crate::apply::{ApplyContext, ApplyError};
use crate::audit::AuditEvent;
use crate::command::Reply;
use crate::legacy;
use crate::machines::MachineRecord;
use crate::policy::Operation;
use crate::reports::lookup;
use crate::state::{State, StateError};
use crate::values::ids::{DeviceId, EnrolmentKeyId, Invalid, MachineId, Timestamp};
use crate::values::refusal::Refusal;
use crate::values::tally::DAY_MS;

pub(crate) fn apply<S: State>(
    context: &mut ApplyContext<'_, S>,
    action: &EnrolmentAction,
) -> Result<Reply, ApplyError> {
    if !matches!(action, EnrolmentAction::Enrol { .. } | EnrolmentAction::EnrolComputer { .. }) {
        context.check_role(Operation::ManageEnrolment, "may not manage enrolment")?;
    }
    match action {
        EnrolmentAction::CreateKey { id, scope, devices, days } => {
            create_key(context, *id, scope, *devices, *days)?
        }
        EnrolmentAction::RevokeKey { id, with_devices } => revoke_key(context, *id, *with_devices)?,
        EnrolmentAction::Enrol { enrolment_key, machine, public_key } => {
            enrol(context, *enrolment_key, machine, public_key)?
        }
        EnrolmentAction::EnrolComputer { certificate, public_key } => {
            computers::enrol(context, certificate, public_key)?
        }
        EnrolmentAction::RevokeDevice { machine } => {
            revoke_device(context, device_to_revoke(context, machine)?)?;
        }
    }
    Ok(Reply::EnrolmentChanged)
}

fn create_key<S: State>(
    context: &mut ApplyContext<'_, S>,
    id: EnrolmentKeyId,
    scope: &EnrolmentScope,
    devices: u32,
    days: u32,
) -> Result<(), ApplyError> {
    for (field, number, max) in [("devices", devices, DEVICES_PER_KEY_MAX), ("days", days, KEY_DAYS_MAX)] {
        if !(1..=max).contains(&number) {
            return Err(Invalid::new(field, format!("1 to {max}, not {number}")).into());
        }
    }
    if let Some(known) = context.state.row::<EnrolmentKeyRecord>(id.0.as_bytes())? {
        let is_retry = (&known.scope, known.devices, &known.created_by) == (scope, devices, context.by());
        return if is_retry {
            Ok(())
        } else {
            Err(Refusal::Conflict(format!("enrolment key {id} exists already")).into())
        };
    }
    let expires_at = Timestamp(context.at.0.saturating_add(u64::from(days) * DAY_MS));
    context.state.put_new(&EnrolmentKeyRecord {
        id,
        scope: scope.clone(),
        devices,
        enrolled: 0,
        created_by: context.by().clone(),
        expires_at,
        is_revoked: false,
        revokes_devices: false,
    });
    context.audit(AuditEvent::EnrolmentKeyCreated {
        enrolment_key: id,
        scope: scope.clone(),
        devices,
        expires_at,
    });
    Ok(())
}

pub(crate) fn revoke_key<S: State>(
    context: &mut ApplyContext<'_, S>,
    id: EnrolmentKeyId,
    with_devices: bool,
) -> Result<(), ApplyError> {
    let key = known_key(context, id)?;
    let revoked = EnrolmentKeyRecord {
        is_revoked: true,
        revokes_devices: key.revokes_devices || with_devices,
        ..key.clone()
    };
    if revoked != key {
        context.state.put(&revoked);
        context.audit(AuditEvent::EnrolmentKeyRevoked { enrolment_key: id, with_devices });
    }
    Ok(())
}

/// The row of a replaced device must not pass for that of its successor, which would keep its access.
fn device_to_revoke<S: State>(
    context: &ApplyContext<'_, S>,
    machine: &MachineId,
) -> Result<DeviceRecord, ApplyError> {
    let named: Option<DeviceRecord> = context.state.row(&DeviceRecord::row_key(machine))?;
    let advice = match (named, namesakes(context, machine)?.iter().find(|other| !other.is_revoked)) {
        (Some(named), other) if !named.is_revoked || other.is_none() => return Ok(named),
        (_, other) => other.map(|other| format!("; one is as {}", other.machine)).unwrap_or_default(),
    };
    Err(Refusal::NotFound(format!("no device is enrolled as {machine}{advice}")).into())
}

/// The device may have been a stranger's, so the users that it named must lose the keys of the machine. Without
/// assignments they cannot be told from the others.
pub(crate) fn revoke_device<S: State>(
    context: &mut ApplyContext<'_, S>,
    device: DeviceRecord,
) -> Result<(), StateError> {
    if legacy::NO_ASSIGNMENTS.holds(context.state)? {
        if !legacy::USERS_OUTLAST_DEVICES.holds(context.state)? {
            machine::forget_users(context, &resolve(context.state, &device.machine, "")?.id())?;
        }
    } else if let Some(machine) = machine_of(context, &device)? {
        let (id, at) = (Some(device.id()), context.at);
        edit(context, &machine, |access| {
            access.end(at, EndCause::DeviceGone, |own| own.source.device() == id);
            access.check_volume_again();
        })?;
    }
    if device.is_revoked {
        return Ok(());
    }
    context.audit(AuditEvent::DeviceRevoked { machine: device.machine.clone() });
    context.state.put(&DeviceRecord { is_revoked: true, ..device });
    Ok(())
}

/// A device that an officer names in the place of the real one is a new installation. A stranger's device that it
/// replaces had no disk of the machine.
pub(crate) fn replace_computer<S: State>(
    context: &mut ApplyContext<'_, S>,
    old: &DeviceRecord,
) -> Result<(), StateError> {
    let Some(machine) = machine_of(context, old)? else { return Ok(()) };
    let (id, at) = (old.id(), context.at);
    edit(context, &machine, |access| {
        if let Some(device) =
            access.device(id).filter(|device| access.speaks(Some(id)) && !device.proved.is_empty())
        {
            access.replace_computer(device.proved.clone(), at);
        }
    })
}

fn machine_of<S: State>(
    context: &ApplyContext<'_, S>,
    device: &DeviceRecord,
) -> Result<Option<MachineRecord>, StateError> {
    lookup::machine(context.state, &resolve(context.state, &device.machine, "")?.id())
}

fn enrol<S: State>(
    context: &mut ApplyContext<'_, S>,
    id: EnrolmentKeyId,
    machine: &MachineId,
    public_key: &PublicKeyHash,
) -> Result<(), ApplyError> {
    if is_enrolled(context.state, machine, public_key)? {
        return Ok(());
    }
    let key = known_key(context, id)?;
    let namesakes = namesakes(context, machine)?;
    let denied = denial(context, &key, machine, public_key, &namesakes)?;
    let event = AuditEvent::DeviceEnrolled {
        machine: machine.clone(),
        public_key: HEXLOWER.encode(public_key),
        enrolment_key: id,
        key_created_by: key.created_by.clone(),
        denied: denied.clone(),
    };
    if let Some(why) = denied {
        denials::record(context, event)?;
        return Err(Refusal::Denied(why).into());
    }
    let is_named =
        matches!(key.scope, EnrolmentScope::Machine(_)) && !legacy::NO_ASSIGNMENTS.holds(context.state)?;
    for replaced in namesakes {
        if is_named && replaced.public_key != *public_key {
            replace_computer(context, &replaced)?;
        }
        revoke_device(context, replaced)?;
    }
    context.state.put(&DeviceRecord {
        machine: machine.clone(),
        public_key: *public_key,
        enrolment_key: id,
        enrolled_at: context.at,
        is_revoked: false,
    });
    context.state.put(&EnrolmentKeyRecord { enrolled: key.enrolled + 1, ..key });
    // The same key pair may have called under this name before.
    if is_named
        && let Some(known) = lookup::machine(context.state, &resolve(context.state, machine, "")?.id())?
    {
        edit(context, &known, |access| access.believe(DeviceId::of(public_key), Standing::Accepted))?;
    }
    context.audit(event);
    Ok(())
}

/// Why `key` may not enrol `machine` with `public_key`.
fn denial<S: State>(
    context: &ApplyContext<'_, S>,
    key: &EnrolmentKeyRecord,
    machine: &MachineId,
    public_key: &PublicKeyHash,
    namesakes: &[DeviceRecord],
) -> Result<Option<String>, StateError> {
    if let Some(end) = key.end(context.at) {
        return Ok(Some(format!("the enrolment key is {end}")));
    }
    let mut is_taken = false;
    for other in namesakes {
        if other.is_revoked && other.public_key == *public_key {
            return Ok(Some(
                "this key pair was revoked: delete it and its certificate, and enrol again".to_owned(),
            ));
        }
        // A revoked enrolment key frees the names of its devices, so that one new key brings a fleet back.
        is_taken |= other.is_revoked || other.has_access(context.state)?;
    }
    let mut advice = format!("it needs an enrolment key that was made with --machine {machine}");
    if !legacy::SHORT_ENROLMENT_ADVICE.holds(context.state)? {
        advice = format!(
            "if this is that computer, reinstalled, {advice}; if it is another computer, give it a name of its own \
             (`machine = \"NAME\"` in the agent's settings), because such a key would revoke the first one"
        );
    }
    Ok(match &key.scope {
        EnrolmentScope::Machine(only) => (DeviceRecord::row_key(only) != DeviceRecord::row_key(machine))
            .then(|| format!("the enrolment key is for {only}, not for {machine}")),
        _ if is_taken => Some(format!("a device has enrolled as {machine} before: {advice}")),
        EnrolmentScope::KnownMachines => None,
        EnrolmentScope::NewMachines => {
            (!matches!(resolve(context.state, machine, "")?, NamedMachine::New(_)))
                .then(|| format!("the cluster knows a machine {machine} already: {advice}"))
        }
    })
}

/// The devices whose certificates may speak for the same machine as one for `machine`.
pub(crate) fn namesakes<S: State>(
    context: &ApplyContext<'_, S>,
    machine: &MachineId,
) -> Result<Vec<DeviceRecord>, ApplyError> {
    let devices: Vec<DeviceRecord> = context.state.rows(&DeviceRecord::prefix(machine), None, CALLED_MAX)?;
    let is_same_row =
        |device: &DeviceRecord| DeviceRecord::row_key(&device.machine) == DeviceRecord::row_key(machine);
    // Enrolled devices must not push an imported namesake out of the machines that a name is looked up in.
    let is_by_host_only = legacy::NAMESAKES_BY_HOST_ONLY.holds(context.state)?;
    let most = if is_by_host_only { CALLED_MAX } else { CALLED_MAX / 2 };
    if devices.len() >= most && !devices.iter().any(is_same_row) {
        return Err(Refusal::Conflict(format!(
            "{most} devices have the host name of {machine}, which is the most"
        ))
        .into());
    }
    let (stated, own) = (lookup::policy(context.state)?.domains, machine.parts().1);
    let (meant, mut namesakes) = (resolve(context.state, machine, "")?.id(), Vec::new());
    for device in devices {
        let other = device.machine.parts().1;
        if own.is_empty()
            || other.is_empty()
            || is_same_domain(&stated, own, other)
            || resolve(context.state, &device.machine, "")?.id() == meant
        {
            namesakes.push(device);
        }
    }
    if !is_by_host_only {
        let by_serial =
            devices_of(context.state, &meant)?.into_iter().filter(|device| !namesakes.contains(device));
        namesakes.extend(by_serial.collect::<Vec<_>>());
    }
    Ok(namesakes)
}

fn known_key<S: State>(
    context: &ApplyContext<'_, S>,
    id: EnrolmentKeyId,
) -> Result<EnrolmentKeyRecord, ApplyError> {
    Ok(context
        .state
        .row(id.0.as_bytes())?
        .ok_or_else(|| Refusal::NotFound(format!("there is no enrolment key {id}")))?)
}
