//! Enrolment keys, and the devices that they enrol. [`enrolment`](crate::access::enrolment) has the reasons for
//! the rules.

mod earlier;

use data_encoding::HEXLOWER;

use super::{computers, denials, edit};
use crate::access::assignments::EndCause;
use crate::access::devices::TrustLevel;
use crate::access::enrolment::{
    DEVICES_PER_KEY_MAX, DeviceRecord, EnrolmentAction, EnrolmentKeyRecord, EnrolmentScope, KEY_DAYS_MAX,
    PublicKeyHash, devices_of, is_enrolled,
};
use crate::access::names::{CALLED_MAX, NamedMachine, is_same_domain, resolve};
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
        EnrolmentAction::RevokeDevice { machine } => revoke(context, machine)?,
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

fn revoke<S: State>(context: &mut ApplyContext<'_, S>, machine: &MachineId) -> Result<(), ApplyError> {
    if legacy::NO_ASSIGNMENTS.holds(context.state)? {
        return earlier::revoke(context, machine);
    }
    let device = device_to_revoke(context, machine, &namesakes(context, machine)?)?;
    Ok(revoke_device(context, device)?)
}

/// The device that is enrolled as `machine`. If it was replaced under another form of the name, the command is refused.
/// Otherwise it would seem to succeed, while the successor keeps its access.
fn device_to_revoke<S: State>(
    context: &ApplyContext<'_, S>,
    machine: &MachineId,
    namesakes: &[DeviceRecord],
) -> Result<DeviceRecord, ApplyError> {
    let named: Option<DeviceRecord> = context.state.row(&DeviceRecord::row_key(machine))?;
    let advice = match (named, namesakes.iter().find(|other| !other.is_revoked)) {
        (Some(named), other) if !named.is_revoked || other.is_none() => return Ok(named),
        (_, other) => other.map(|other| format!("; one is as {}", other.machine)).unwrap_or_default(),
    };
    Err(Refusal::NotFound(format!("no device is enrolled as {machine}{advice}")).into())
}

/// Revokes a device, and ends the assignments that it made: it may have been a stranger's.
pub(crate) fn revoke_device<S: State>(
    context: &mut ApplyContext<'_, S>,
    device: DeviceRecord,
) -> Result<(), StateError> {
    if let Some(machine) = machine_of(context, &device)? {
        let (id, at) = (Some(device.id()), context.at);
        edit(context, &machine, |access| {
            access.end(at, EndCause::DeviceGone, |own| own.source.device() == id);
            access.request_volume_check();
        })?;
    }
    mark_revoked(context, device);
    Ok(())
}

fn mark_revoked<S: State>(context: &mut ApplyContext<'_, S>, device: DeviceRecord) {
    if !device.is_revoked {
        context.audit(AuditEvent::DeviceRevoked { machine: device.machine.clone() });
        context.state.put(&DeviceRecord { is_revoked: true, ..device });
    }
}

/// Treats the successor of the device `old` as a new installation: closes the keys of `old`, and ends all assignments.
/// Nothing changes if `old` was not authoritative or proved no key, because it may have been a stranger's.
pub(crate) fn replace_computer<S: State>(
    context: &mut ApplyContext<'_, S>,
    old: &DeviceRecord,
) -> Result<(), StateError> {
    let Some(machine) = machine_of(context, old)? else { return Ok(()) };
    let (id, at) = (old.id(), context.at);
    edit(context, &machine, |access| {
        if let Some(device) =
            access.device(id).filter(|device| access.is_authoritative(Some(id)) && !device.proved.is_empty())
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
    if legacy::NO_ASSIGNMENTS.holds(context.state)? {
        return earlier::enrol(context, id, machine, public_key);
    }
    if is_enrolled(context.state, machine, public_key)? {
        return Ok(());
    }
    let (key, namesakes) = (known_key(context, id)?, namesakes(context, machine)?);
    let advice = format!(
        "if this is that computer, reinstalled, it needs an enrolment key that was made with --machine {machine}; if \
         it is another computer, give it a name of its own (`machine = \"NAME\"` in the agent's settings), because \
         such a key would revoke the first one"
    );
    let event = check_enrolment(context, &key, (machine, public_key), &namesakes, &advice)?;
    let is_named = matches!(key.scope, EnrolmentScope::Machine(_));
    for replaced in namesakes {
        if is_named && replaced.public_key != *public_key {
            replace_computer(context, &replaced)?;
        }
        revoke_device(context, replaced)?;
    }
    register(context, key, machine, public_key);
    // The same key pair may have called under this name before.
    if is_named
        && let Some(known) = lookup::machine(context.state, &resolve(context.state, machine, "")?.id())?
    {
        edit(context, &known, |access| {
            access.promote_device(DeviceId::of(public_key), TrustLevel::Accepted)
        })?;
    }
    context.audit(event);
    Ok(())
}

/// Returns the audit event of an enrolment that `key` allows. Otherwise it audits the denial, and refuses.
fn check_enrolment<S: State>(
    context: &mut ApplyContext<'_, S>,
    key: &EnrolmentKeyRecord,
    (machine, public_key): (&MachineId, &PublicKeyHash),
    namesakes: &[DeviceRecord],
    advice: &str,
) -> Result<AuditEvent, ApplyError> {
    let denied = denial(context, key, (machine, public_key), namesakes, advice)?;
    let event = AuditEvent::DeviceEnrolled {
        machine: machine.clone(),
        public_key: HEXLOWER.encode(public_key),
        enrolment_key: key.id,
        key_created_by: key.created_by.clone(),
        denied: denied.clone(),
    };
    let Some(why) = denied else { return Ok(event) };
    denials::record(context, event)?;
    Err(Refusal::Denied(why).into())
}

/// Stores the device, and counts it against `key`.
fn register<S: State>(
    context: &mut ApplyContext<'_, S>,
    key: EnrolmentKeyRecord,
    machine: &MachineId,
    public_key: &PublicKeyHash,
) {
    context.state.put(&DeviceRecord {
        machine: machine.clone(),
        public_key: *public_key,
        enrolment_key: key.id,
        enrolled_at: context.at,
        is_revoked: false,
    });
    context.state.put(&EnrolmentKeyRecord { enrolled: key.enrolled + 1, ..key });
}

/// Why `key` may not enrol `machine` with `public_key`. If the name is taken, the text ends with `advice`.
fn denial<S: State>(
    context: &ApplyContext<'_, S>,
    key: &EnrolmentKeyRecord,
    (machine, public_key): (&MachineId, &PublicKeyHash),
    namesakes: &[DeviceRecord],
    advice: &str,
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

/// The *namesakes* of `machine`: the enrolled devices whose certificates may name the same machine.
pub(crate) fn namesakes<S: State>(
    context: &ApplyContext<'_, S>,
    machine: &MachineId,
) -> Result<Vec<DeviceRecord>, ApplyError> {
    // Enrolled devices get only half the slots of a host name, so that they cannot push an imported machine out.
    let mut namesakes = namesakes_by_host(context, machine, CALLED_MAX / 2)?;
    let mut by_serial = devices_of(context.state, &resolve(context.state, machine, "")?.id())?;
    by_serial.retain(|device| !namesakes.contains(device));
    namesakes.extend(by_serial);
    Ok(namesakes)
}

/// The namesakes that have the host name of `machine`. Refuses a further name if `most` devices have that host name.
fn namesakes_by_host<S: State>(
    context: &ApplyContext<'_, S>,
    machine: &MachineId,
    most: usize,
) -> Result<Vec<DeviceRecord>, ApplyError> {
    let devices: Vec<DeviceRecord> = context.state.rows(&DeviceRecord::prefix(machine), None, CALLED_MAX)?;
    let is_same_row =
        |device: &DeviceRecord| DeviceRecord::row_key(&device.machine) == DeviceRecord::row_key(machine);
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
