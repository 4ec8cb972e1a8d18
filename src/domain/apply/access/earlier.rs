//! How a report changes a computer's record at feature level 12. At that level a computer has one report and one system
//! volume, whichever device sends them.

use strongroom_values::ids::Timestamp;

use super::AccessEdit;
use crate::access::MachineAccess;
use crate::access::updates::agent::sign_ins::{Call, ReportedSignIn};
use crate::apply::ApplyContext;
use crate::machines::MachineRecord;
use crate::machines::reported::MachineReport;
use crate::reports::lookup;
use crate::state::StateError;

pub(super) fn reported(
    edit: &mut AccessEdit,
    context: &ApplyContext<'_>,
    machine: &MachineRecord,
    (report, at): (&MachineReport, Timestamp),
) -> Result<(), StateError> {
    let (access, device) = (&mut edit.access, edit.device);
    let sign_in =
        ReportedSignIn { device, users: &report.users, at, call: Call::Report(&[]), is_of_agent: true };
    access.note_users(sign_in, context.at);
    access.reporter = Some((device, context.at));
    if access.is_authoritative(device) {
        access.release_keys_of(device);
        access.note_name(&report.name);
        access.check_volume(context.state, (machine, device), (report, at), context.at)?;
    }
    Ok(())
}

/// Applies the stored report again if its sender has just become authoritative: the report may show a new disk.
pub(super) fn reconsider_report(edit: &mut AccessEdit, context: &ApplyContext<'_>) -> Result<(), StateError> {
    let reporter = |access: &MachineAccess| {
        let device = access.device(access.reporter?.0?)?;
        Some((device.id, device.standing))
    };
    let (Some((id, old_trust)), Some(current)) =
        (edit.stored.0.as_ref().and_then(reporter), reporter(&edit.access))
    else {
        return Ok(());
    };
    if current.0 == id
        && current.1 != old_trust
        && edit.access.is_authoritative(Some(id))
        && let Some(stored) = lookup::compliance(context.state, &edit.access.machine)?
    {
        let machine = lookup::machine(context.state, &edit.access.machine)?;
        edit.device = Some(id);
        edit.reported(context, machine.as_ref(), (&stored.report, stored.at))?;
    }
    Ok(())
}
