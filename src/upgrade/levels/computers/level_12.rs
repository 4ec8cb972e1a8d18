//! Infers the installations of a computer, which levels up to 12 did not store. A device whose keys were withheld, or that was
//! not authoritative, counts as a later installation.

use strongroom_domain::computers::devices::enrolled::devices_of;
use strongroom_domain::computers::devices::installations::{Installation, host_of};
use strongroom_domain::computers::{self, Access};
use strongroom_domain::state::{Rows, StateError};
use strongroom_domain::ties::assignments::AssignedBy;
use strongroom_values::ids::{DeviceId, EnrolmentKeyId, Timestamp};

pub(super) fn infer_installations(
    computer: &mut Access,
    rows: &dyn Rows,
    raised_at: Timestamp,
) -> Result<(), StateError> {
    let has_users_without_device =
        computer.assignments.iter().any(|own| own.source == AssignedBy::Device(None));
    let devices = computer.devices.iter().map(|device| Some(device.id));
    let devices = has_users_without_device.then_some(None).into_iter().chain(devices);
    computer.installations = devices.map(|device| installation_of(computer, device, raised_at)).collect();
    infer_enrolments(computer, rows, raised_at)?;
    if let Some((Some(id), _)) = computer.reporter
        && computer.device(id).is_some()
        && computer.is_authoritative(Some(id))
        && let Some(record) = computers::compliance(rows, &computer.machine)?
    {
        computer.installation_mut(Some(id)).name = host_of(&record.report.name);
    }
    Ok(())
}

fn installation_of(computer: &Access, device: Option<DeviceId>, raised_at: Timestamp) -> Installation {
    let first_call_at = computer.first_check_in_at(device);
    let sign_ins = computer.assignments.iter().filter(|own| own.source == AssignedBy::Device(device));
    let heard_at = sign_ins.map(|own| own.last).fold(first_call_at, Timestamp::max);
    let is_last_caller = computer.devices.last().is_some_and(|last| Some(last.id) == device);
    let was_held_back = !computer.is_authoritative(device) || computer.has_withheld_keys(device);
    let is_fleet = device.is_some_and(|id| computer.is_fleet(id));
    Installation {
        device,
        heard_at: if is_last_caller { raised_at } else { heard_at },
        began_at: (was_held_back && !is_fleet).then_some(first_call_at),
        ..Installation::default()
    }
}

/// Infers which devices are revoked, and which have a computer certificate. Level 12 kept only the newest enrolment
/// of a name, and revoked the earlier ones.
fn infer_enrolments(computer: &mut Access, rows: &dyn Rows, raised_at: Timestamp) -> Result<(), StateError> {
    let mut enrolled = devices_of(rows, &computer.machine)?;
    enrolled.retain(|record| record.enrolled_at < raised_at);
    for device in computer.devices.clone().iter().filter(|device| !device.is_fleet()) {
        let installation = computer.installation_mut(Some(device.id));
        match enrolled.iter().find(|record| record.id() == device.id) {
            Some(record) => {
                installation.is_revoked = record.is_revoked;
                installation.has_certificate =
                    record.enrolment_key == EnrolmentKeyId::NONE && !record.is_revoked;
            }
            None => {
                installation.is_revoked = enrolled.iter().any(|record| record.enrolled_at > device.first_seen)
            }
        }
    }
    Ok(())
}
