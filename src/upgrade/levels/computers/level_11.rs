//! Converts the plain list of users that releases before 0.2.0 stored into assignments.
//!
//! Those releases stored when a user was last seen, but not which source named the user. The source is inferred.

use strongroom_domain::cluster;
use strongroom_domain::computers::devices::enrolled::devices_of;
use strongroom_domain::computers::devices::system_volume::{SystemVolume, system_volume_of};
use strongroom_domain::computers::{self, Access, Computer, keys_of};
use strongroom_domain::keys::sources::UNRECORDED;
use strongroom_domain::state::{Rows, StateError};
use strongroom_values::ids::{Identity, Role, Timestamp};

use crate::load::ListedUsers;
use crate::old::access::{Evidence, OldAssignment, OldSource};

/// The time that older releases gave to users who were imported from a table of computers.
const NEVER_SEEN: Timestamp = Timestamp(0);

pub(super) fn convert(
    rows: &dyn Rows,
    machine: &Computer,
    ListedUsers(users): ListedUsers,
    access: &mut Access,
) -> Result<Evidence, StateError> {
    let mut evidence = Evidence::default();
    let reported = computers::compliance(rows, &machine.id)?;
    if let Some(imported) = &machine.inventory {
        access.note_name(&imported.name);
    }
    if let Some(record) = &reported {
        access.note_name(&record.report.name);
        access.system_volume = system_volume_of(&record.report).map(|system| SystemVolume {
            volume: system.volume.clone(),
            keys: system.recovery_keys.clone().unwrap_or_default(),
            is_checked: false,
        });
    }
    if users.is_empty() {
        return Ok(evidence);
    }
    let (keys, contact) = (keys_of(rows, &machine.id)?, computers::last_contact(rows, &machine.id)?);
    let enrolled = devices_of(rows, &machine.id)?.into_iter().find(|device| !device.is_revoked);
    if let Some((device, cluster)) = enrolled.as_ref().zip(cluster::cluster(rows)?) {
        let identity =
            Identity { cluster: cluster.name, role: Role::Agent, name: device.machine.to_string() };
        let (known, _) = access.first_call(rows, (device.id(), &identity), &keys, device.enrolled_at)?;
        access.devices.push(known);
    }
    for &(ref user, seen) in &users {
        let reported_at =
            reported.as_ref().filter(|record| record.report.users.contains(user)).map(|record| record.at);
        // A direct escrow updates the last contact; an import does not.
        let is_imported = reported_at.is_none()
            && (seen == NEVER_SEEN || contact.as_ref().is_none_or(|contact| contact.at < seen));
        let came_with_import = reported_at.is_none()
            && keys.iter().any(|stored| {
                stored.key.escrowed_by.role == Role::Importer && stored.key.escrowed_at == seen
            });
        let source = match &enrolled {
            _ if is_imported || came_with_import => OldSource::Import { run: UNRECORDED },
            Some(device) if device.enrolled_at <= reported_at.map_or(seen, |at| at.max(seen)) => {
                OldSource::Device(Some(device.id()))
            }
            _ => OldSource::Device(None),
        };
        let seen = if seen == NEVER_SEEN { machine.first_seen } else { seen };
        let last = reported_at.map_or(seen, |at| at.max(seen));
        let old = OldAssignment { user: user.clone(), source, last, rights_from: seen, end: None };
        access.assignments.push(old.converted(&[]));
        evidence.assignments.push(old);
    }
    Ok(evidence)
}
