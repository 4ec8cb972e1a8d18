//! The reports of several devices under one name. Each keeps its last one, and the worst counts.
//!
//! The machine's own report, with its history, is the newest of a believed device. So a stranger can make a status worse, and
//! never better.

use super::{agents, store};
use crate::access::rights::Rights;
use crate::apply::ApplyContext;
use crate::apply::access::AccessEdit;
use crate::command::UploadOutcome;
use crate::latest::{AgentRecord, Doubt, Noted, OtherReport};
use crate::machines::MachineRecord;
use crate::machines::reported::record::credible_time;
use crate::machines::reported::{MachineReport, Merged};
use crate::mutation::Mutation;
use crate::reports::lookup;
use crate::state::growth::AddedRow as _;
use crate::state::{State, StateError};
use crate::values::ids::{DeviceId, Timestamp};

/// Whether the caller must leave the stored report of the machine in its place.
pub(super) fn must_yield<S: State>(
    context: &ApplyContext<'_, S>,
    edit: &AccessEdit,
) -> Result<bool, StateError> {
    let access = &edit.access;
    if access.is_by_name || access.is_authoritative(edit.device) || Mutation::KeepOneReport.is_active() {
        return Ok(false);
    }
    let is_believed = match access.reporter {
        Some((Some(id), _)) => access.is_authoritative(Some(id)) && access.is_in_use(Some(id)),
        _ => lookup::last_report(context.state, &access.machine)?.is_some(),
    };
    Ok(is_believed || access.is_rejected(edit.device))
}

/// Keeps the newest of the caller's `reports` beside that of the machine.
pub(super) fn store_beside<S: State>(
    context: &mut ApplyContext<'_, S>,
    mut edit: AccessEdit,
    reports: Vec<MachineReport>,
) -> Result<Vec<UploadOutcome>, StateError> {
    let machine: MachineRecord = context.state.required(&edit.access.machine.row_key())?;
    let (mut outcomes, mut newest) = (Vec::new(), None);
    for report in reports {
        let at = credible_time(report.at, context.command.at);
        edit.note_drives_and_users(context, &machine, (&report, at))?;
        outcomes.push(super::taken(
            Merged::Newest { state_changed: false, clock_ahead: report.at > at },
            Some(&machine),
        ));
        newest = newest.filter(|(_, known)| *known > at).or(Some((report, at)));
    }
    if let Some((device, (report, at))) = edit.device.zip(newest) {
        keep(context, device, report, at)?;
    }
    edit.finish(context)?;
    Ok(outcomes)
}

/// Keeps the stored report if it is of another device than the caller, whose own report is about to replace it. An importer speaks
/// of the same computer as its device, so neither keeps the report of the other.
pub(super) fn make_way<S: State>(
    context: &mut ApplyContext<'_, S>,
    edit: &AccessEdit,
) -> Result<(), StateError> {
    let reporter = edit.access.reporter.and_then(|(device, _)| device);
    if let Some(other) =
        reporter.filter(|_| !edit.access.is_by_name && edit.device.is_some() && !edit.is_reporter())
        && let Some(stored) = lookup::compliance(context.state, &edit.access.machine)?
    {
        keep(context, other, stored.report, stored.at)?;
    }
    Ok(())
}

fn keep<S: State>(
    context: &mut ApplyContext<'_, S>,
    device: DeviceId,
    report: MachineReport,
    at: Timestamp,
) -> Result<(), StateError> {
    agents::edit(context, &report.machine.clone(), |record| {
        record.other_reports.retain(|old| old.device != device);
        // Its users are noted already, and `person forget` need not look here.
        record.other_reports.push(OtherReport {
            device,
            report: MachineReport { users: Vec::new(), ..report },
            at,
        });
        Noted::default()
    })
}

/// Drops the reports of devices that are no longer in use, and that of the device which has the machine's own. Notes whether
/// that one is believed.
pub(crate) fn follow_access<S: State>(
    context: &mut ApplyContext<'_, S>,
    access: &Rights,
) -> Result<(), StateError> {
    let reporter = access.reporter.and_then(|(device, _)| device);
    if access.is_by_name || access.devices.is_empty() {
        return Ok(());
    }
    let now = context.at;
    agents::edit(context, &access.machine, |record| {
        record.doubt = next_doubt(record.doubt, access, now);
        record
            .other_reports
            .retain(|other| Some(other.device) != reporter && access.is_in_use(Some(other.device)));
        Noted::default()
    })
}

fn next_doubt(doubt: Option<Doubt>, access: &Rights, now: Timestamp) -> Option<Doubt> {
    // A device that has proved itself was the real one all along.
    let doubt = doubt.filter(|doubt| !access.is_authoritative(Some(doubt.device)));
    let open = doubt.filter(|doubt| doubt.until.is_none());
    match access.reporter {
        // After a merge, the sender of the stored report is not known.
        None => doubt,
        Some((Some(device), at)) if !access.is_authoritative(Some(device)) => {
            // The upgrade by itself changes no status.
            let is_new = at >= access.usage.observed_since || access.is_rejected(Some(device));
            let since = open.map(|open| open.since).or(is_new.then_some(now));
            since.map(|since| Doubt { device, since, until: None }).or(doubt)
        }
        Some(_) => doubt.map(|doubt| Doubt { until: doubt.until.or(Some(now)), ..doubt }),
    }
}

/// Makes the last report of `device` count as that of a believed one, because an officer has accepted it.
pub(crate) fn reconsider<S: State>(
    context: &mut ApplyContext<'_, S>,
    machine: &MachineRecord,
    device: DeviceId,
) -> Result<(), StateError> {
    let mut edit = AccessEdit::without_caller(context, machine)?;
    edit.device = Some(device);
    let others = AgentRecord::read(context.state, &machine.id.row_key())?.map(|record| record.other_reports);
    let own = match others.into_iter().flatten().find(|other| other.device == device) {
        Some(other) => Some(other.report),
        None if edit.is_reporter() => {
            lookup::compliance(context.state, &machine.id)?.map(|stored| stored.report)
        }
        None => None,
    };
    let Some(report) = own.filter(|_| !edit.access.is_by_name) else { return Ok(()) };
    make_way(context, &edit)?;
    edit.is_repeated = true;
    store(context, &machine.id, vec![report], Some(edit)).map(drop)
}
