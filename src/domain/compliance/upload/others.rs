//! Handles reports from several devices under one computer name. The last report of each device is stored, and the
//! worst one determines the status.
//!
//! The computer's main report, which has the history, is the newest one from an authoritative device. So a stranger who
//! enrols under the name can make the status worse, but never better.

use strongroom_values::ids::{DeviceId, MachineId, Timestamp};

use super::{UploadOutcome, store};
use crate::computers;
use crate::computers::devices::agent_record::{AgentRecord, OtherReport};
use crate::computers::edit::AccessEdit;
use crate::computers::reported::record::credible_time;
use crate::computers::reported::{MachineReport, Merged};
use crate::context::Context;
use crate::state::StateError;

/// Whether the caller may not replace the computer's main report: the caller is not authoritative, and either it was
/// rejected or the main report comes from an authoritative sender.
pub(super) fn must_yield(context: &Context<'_>, edit: &AccessEdit) -> Result<bool, StateError> {
    let access = &edit.access;
    if access.is_authoritative(edit.device) {
        return Ok(false);
    }
    let is_report_authoritative = match access.reporter {
        Some((Some(id), _)) => access.is_authoritative(Some(id)) && access.is_in_use(Some(id)),
        _ => computers::last_report(context.state, &access.machine)?.is_some(),
    };
    Ok(is_report_authoritative || access.is_rejected(edit.device))
}

/// Stores the newest of the caller's `reports` beside the computer's main report.
pub(super) fn store_beside(
    context: &mut Context<'_>,
    mut edit: AccessEdit,
    reports: Vec<MachineReport>,
) -> Result<Vec<UploadOutcome>, StateError> {
    let (mut outcomes, mut newest) = (Vec::new(), None);
    for report in reports {
        let at = credible_time(report.at, context.stamp);
        edit.note_drives_and_users(context, (&report, at))?;
        let merged = Merged::Newest { state_changed: false, clock_ahead: report.at > at };
        outcomes.push(super::accepted(context, &edit.access.machine, merged)?);
        newest = newest.filter(|(_, newest_at)| *newest_at > at).or(Some((report, at)));
    }
    if let Some((device, (report, at))) = edit.device.zip(newest) {
        store_other_report(context, device, report, at)?;
    }
    edit.finish(context)?;
    Ok(outcomes)
}

/// Saves the main report among the other reports, if the caller is another device and is about to replace it. An
/// importer and a device describe the same installation, so neither saves the other's report.
pub(super) fn make_way(context: &mut Context<'_>, edit: &AccessEdit) -> Result<(), StateError> {
    let reporter = edit.access.reporter.and_then(|(device, _)| device);
    if let Some(other) = reporter.filter(|_| edit.device.is_some() && !edit.is_reporter())
        && let Some(stored) = computers::compliance(context.state, &edit.access.machine)?
    {
        store_other_report(context, other, stored.report, stored.at)?;
    }
    Ok(())
}

fn store_other_report(
    context: &mut Context<'_>,
    device: DeviceId,
    report: MachineReport,
    at: Timestamp,
) -> Result<(), StateError> {
    AgentRecord::edit(context, &report.machine.clone(), |record| {
        record.other_reports.retain(|old| old.device != device);
        // The users are already recorded. Leaving them out here means that `person forget` need not search this row.
        record.other_reports.push(OtherReport {
            device,
            report: MachineReport { users: Vec::new(), ..report },
            at,
        });
    })
}

/// Processes the last report of `device` again as an authoritative one, after an officer has accepted the device.
pub(crate) fn reconsider(
    context: &mut Context<'_>,
    id: &MachineId,
    device: DeviceId,
) -> Result<(), StateError> {
    let mut edit = AccessEdit::without_caller(context, id)?;
    edit.device = Some(device);
    let others = computers::required(context.state, id)?.agent.clone().map(|record| record.other_reports);
    let last_report = match others.into_iter().flatten().find(|other| other.device == device) {
        Some(other) => Some(other.report),
        None if edit.is_reporter() => computers::compliance(context.state, id)?.map(|stored| stored.report),
        None => None,
    };
    let Some(report) = last_report else { return Ok(()) };
    make_way(context, &edit)?;
    edit.is_repeated = true;
    store(context, id, vec![report], Some(edit)).map(drop)
}
