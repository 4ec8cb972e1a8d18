//! Creates and revokes enrolment keys, and enrols and revokes devices. [`enrolment`](crate::computers::devices::enrolled) explains
//! the reasons for the rules.

use std::sync::Arc;

use data_encoding::HEXLOWER;
use strongroom_values::certificates::PublicKeyHash;
use strongroom_values::ids::{DeviceId, EnrolmentKeyId, Invalid, MachineId, Timestamp};
use strongroom_values::refusal::Refusal;
use strongroom_values::tally::DAY_MS;

use super::{DEVICES_PER_KEY_MAX, EnrolmentAction, KEY_DAYS_MAX, RevokedKeys, certificates};
use crate::callers::Operation;
use crate::callers::reason::EndCause;
use crate::computers::devices::agent_record::AgentRecord;
use crate::computers::devices::enrolled::{
    DeviceRecord, EnrolmentKeyRecord, EnrolmentScope, devices_of, is_enrolled,
};
use crate::computers::edit::edit;
use crate::computers::names::{CALLED_MAX, NamedMachine, is_same_domain, resolve};
use crate::computers::reported::contact::is_contact_due;
use crate::computers::{self, Computer};
use crate::context::{ApplyError, Context};
use crate::enrolment::EnrolmentEvent;
use crate::state::{RowsExt as _, StateError, StateExt as _};
use crate::{denials, policy};

pub(super) const REVOKED_PAIR: &str = "this agent's enrolment was revoked. Delete its private key and certificate (on \
    Linux, client.key and client.crt in /var/lib/strongroom-agent), and enrol it again";

pub(crate) fn apply(context: &mut Context<'_>, action: &EnrolmentAction) -> Result<(), ApplyError> {
    if !matches!(action, EnrolmentAction::Enrol { .. } | EnrolmentAction::EnrolComputer { .. }) {
        context.check_role(Operation::ManageEnrolment, "manage enrolment")?;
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
            certificates::enrol(context, certificate, public_key)?
        }
        EnrolmentAction::RevokeDevice { machine } => revoke(context, machine)?,
    }
    Ok(())
}

fn create_key(
    context: &mut Context<'_>,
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
    if let Some(existing) = context.state.row::<EnrolmentKeyRecord>(id.0.as_bytes())? {
        let is_retry =
            (&existing.scope, existing.devices, &existing.created_by) == (scope, devices, context.by());
        return if is_retry {
            Ok(())
        } else {
            Err(Refusal::Conflict(format!("enrolment key {id} already exists. Create another one")).into())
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
    context.audit(EnrolmentEvent::EnrolmentKeyCreated {
        enrolment_key: id,
        scope: scope.clone(),
        devices,
        expires_at,
    });
    Ok(())
}

pub(crate) fn revoke_key(
    context: &mut Context<'_>,
    id: EnrolmentKeyId,
    with_devices: bool,
) -> Result<(), ApplyError> {
    let key = find_enrolment_key(context, id)?;
    let revoked = EnrolmentKeyRecord {
        is_revoked: true,
        revokes_devices: key.revokes_devices || with_devices,
        ..key.clone()
    };
    if revoked != key {
        context.state.put(&revoked);
        if with_devices {
            RevokedKeys::add(context.state, id, context.at)?;
        }
        context.audit(EnrolmentEvent::EnrolmentKeyRevoked { enrolment_key: id, with_devices });
    }
    Ok(())
}

/// Revokes every device that has enrolled as `machine`. Refuses if the only unrevoked devices are enrolled under
/// another form of the name, because the revocation would otherwise seem to succeed while they keep their access.
fn revoke(context: &mut Context<'_>, machine: &MachineId) -> Result<(), ApplyError> {
    let mut active_devices = namesakes(context, machine)?;
    active_devices.retain(|other| !other.is_revoked);
    let named = DeviceRecord::all_named(context.state, machine)?;
    if named.iter().all(|device| device.is_revoked) && (named.is_empty() || !active_devices.is_empty()) {
        let why = match active_devices.first() {
            Some(other) => format!(
                "no agent is enrolled as {machine}, but one is enrolled as {}. Use that name if you mean it",
                other.machine
            ),
            None => format!(
                "no agent is enrolled as {machine}. Check the name with `strongroom enrolment devices`"
            ),
        };
        return Err(Refusal::NotFound(why).into());
    }
    // An earlier installation may have enrolled under another form of the name.
    let resolved_id = resolve(context.state, machine, "")?.id();
    for device in active_devices {
        if named.contains(&device) || resolve(context.state, &device.machine, "")?.id() == resolved_id {
            revoke_device(context, device)?;
        }
    }
    Ok(note_enrolment(context, machine, true)?)
}

/// Revokes a device, and ends the assignments that it created, because the device may have been a stranger's.
pub(crate) fn revoke_device(context: &mut Context<'_>, device: DeviceRecord) -> Result<(), StateError> {
    if let Some(machine) = machine_of(context, &device)? {
        let (id, at) = (Some(device.id()), context.at);
        edit(context, &machine.id, |access| {
            access.assignments.end(at, EndCause::DeviceGone, |assignment| assignment.source.device() == id);
            access.note_revoked(device.id());
            access.request_volume_check();
        })?;
    }
    mark_revoked(context, device)
}

fn mark_revoked(context: &mut Context<'_>, device: DeviceRecord) -> Result<(), StateError> {
    if device.is_revoked {
        return Ok(());
    }
    context.audit(EnrolmentEvent::DeviceRevoked { machine: device.machine.clone() });
    store(context, DeviceRecord { is_revoked: true, ..device }, false)
}

/// Stores a device alongside the other devices with its name. `is_vouched_for` means that a computer certificate has
/// verified it.
pub(crate) fn store(
    context: &mut Context<'_>,
    device: DeviceRecord,
    is_vouched_for: bool,
) -> Result<(), StateError> {
    device.store(context.state, is_vouched_for)
}

pub(super) fn machine_of(
    context: &Context<'_>,
    device: &DeviceRecord,
) -> Result<Option<Arc<Computer>>, StateError> {
    computers::machine(context.state, &resolve(context.state, &device.machine, "")?.id())
}

fn enrol(
    context: &mut Context<'_>,
    id: EnrolmentKeyId,
    machine: &MachineId,
    public_key: &PublicKeyHash,
) -> Result<(), ApplyError> {
    if is_enrolled(context.state, machine, public_key)? {
        return Ok(());
    }
    let key = find_enrolment_key(context, id)?;
    let denied = denial_reason(context, &key, (machine, public_key))?;
    note_enrolment(context, machine, denied.is_some())?;
    let event = event_or_refusal(context, &key, (machine, public_key), denied)?;
    let is_for_one_machine = matches!(key.scope, EnrolmentScope::Machine(_));
    register(context, key, machine, public_key)?;
    // The same key pair may already have checked in under this name.
    if let Some(existing) = computers::machine(context.state, &resolve(context.state, machine, "")?.id())? {
        edit(context, &existing.id, |access| {
            access.note_enrolled(DeviceId::of(public_key), is_for_one_machine)
        })?;
    }
    context.audit(event);
    Ok(())
}

/// Returns the audit event of an enrolment with `key`. If `denied` has a reason, audits the denial and refuses instead.
fn event_or_refusal(
    context: &mut Context<'_>,
    key: &EnrolmentKeyRecord,
    (machine, public_key): (&MachineId, &PublicKeyHash),
    denied: Option<String>,
) -> Result<EnrolmentEvent, ApplyError> {
    let event = EnrolmentEvent::DeviceEnrolled {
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
fn register(
    context: &mut Context<'_>,
    key: EnrolmentKeyRecord,
    machine: &MachineId,
    public_key: &PublicKeyHash,
) -> Result<(), StateError> {
    let (machine, public_key, enrolled_at) = (machine.clone(), *public_key, context.at);
    store(
        context,
        DeviceRecord { machine, public_key, enrolment_key: key.id, enrolled_at, is_revoked: false },
        false,
    )?;
    context.state.put(&EnrolmentKeyRecord { enrolled: key.enrolled + 1, ..key });
    Ok(())
}

/// Why `key` may not enrol `machine` with `public_key`.
fn denial_reason(
    context: &Context<'_>,
    key: &EnrolmentKeyRecord,
    (machine, public_key): (&MachineId, &PublicKeyHash),
) -> Result<Option<String>, ApplyError> {
    let same_name_devices = namesakes(context, machine)?;
    if let Some(end) = key.end(context.at) {
        return Ok(Some(format!(
            "the enrolment key is {end}. An officer can create a new one with `strongroom enrolment create`"
        )));
    }
    if same_name_devices.iter().any(|other| other.is_revoked && other.public_key == *public_key) {
        return Ok(Some(REVOKED_PAIR.to_owned()));
    }
    Ok(match &key.scope {
        EnrolmentScope::Machine(only) => (DeviceRecord::row_key(only) != DeviceRecord::row_key(machine))
            .then(|| {
                format!(
                    "this enrolment key is only valid for the computer {only}, not for {machine}. Ask an \
                 officer for another key"
                )
            }),
        EnrolmentScope::KnownMachines => None,
        EnrolmentScope::NewMachines => {
            let mut is_known = !matches!(resolve(context.state, machine, "")?, NamedMachine::New(_));
            // Revoking an enrolment key with its devices frees their names.
            for other in same_name_devices {
                is_known |= other.is_revoked || other.has_access(context.state)?;
            }
            is_known.then(|| {
                format!(
                    "computer {machine} is already known, and this enrolment key is only for new computers. \
                     An officer can create a key for both with `strongroom enrolment create \
                     --known-machines`"
                )
            })
        }
    })
}

/// The enrolled devices whose certificates may name the same computer as `machine`, by host name or serial number.
pub(crate) fn namesakes(context: &Context<'_>, machine: &MachineId) -> Result<Vec<DeviceRecord>, ApplyError> {
    // Devices get only half the slots of a host name, so that they cannot crowd out an imported computer.
    let mut devices = same_name_devices_by_host(context, machine, CALLED_MAX / 2)?;
    let mut by_serial = devices_of(context.state, &resolve(context.state, machine, "")?.id())?;
    by_serial.retain(|device| !devices.contains(device));
    devices.extend(by_serial);
    Ok(devices)
}

/// The devices with the host name of `machine` that may be the same computer. Refuses a new form of the name if `limit`
/// devices already have that host name.
fn same_name_devices_by_host(
    context: &Context<'_>,
    machine: &MachineId,
    limit: usize,
) -> Result<Vec<DeviceRecord>, ApplyError> {
    let devices: Vec<DeviceRecord> = context.state.rows(&DeviceRecord::prefix(machine), None, CALLED_MAX)?;
    let is_same_row =
        |device: &DeviceRecord| DeviceRecord::row_key(&device.machine) == DeviceRecord::row_key(machine);
    if devices.len() >= limit && !devices.iter().any(is_same_row) {
        return Err(Refusal::Conflict(format!(
            "{limit} enrolled devices already share the host name of {machine}, which is the limit. Give \
             this computer a unique name"
        ))
        .into());
    }
    let (domains, domain) = (policy::in_force(context.state)?.domains.clone(), machine.parts().1);
    let (resolved_id, mut matching) = (resolve(context.state, machine, "")?.id(), Vec::new());
    for device in devices {
        let device_domain = device.machine.parts().1;
        if domain.is_empty()
            || device_domain.is_empty()
            || is_same_domain(&domains, domain, device_domain)
            || resolve(context.state, &device.machine, "")?.id() == resolved_id
        {
            matching.extend(device.with_earlier(context.state)?);
        }
    }
    Ok(matching)
}

fn find_enrolment_key(context: &Context<'_>, id: EnrolmentKeyId) -> Result<EnrolmentKeyRecord, ApplyError> {
    Ok(context.state.row(id.0.as_bytes())?.ok_or_else(|| {
        Refusal::NotFound(format!(
            "there is no enrolment key with the ID {id}. `strongroom enrolment list` shows the IDs"
        ))
    })?)
}

/// Records that a device was refused enrolment under the name of a known computer, or clears that when one enrols.
pub(crate) fn note_enrolment(
    context: &mut Context<'_>,
    name: &MachineId,
    is_refused: bool,
) -> Result<(), StateError> {
    let (id, now) = (resolve(context.state, name, "")?.id(), context.at);
    if computers::machine(context.state, &id)?.is_none() {
        return Ok(());
    }
    AgentRecord::edit(context, &id, |record| {
        // A refused agent retries at every check-in, so update the time only every 12 hours.
        if !is_refused || is_contact_due(record.refused_at, now) {
            record.refused_at = is_refused.then_some(now);
        }
    })
}
