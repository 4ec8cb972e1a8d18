//! Stores the compliance reports of devices. [`record`] decides which of two reports is newer by the device's own
//! timestamps, so a repeated command changes nothing, and its reply need not be remembered.
//!
//! A computer's history consists of *runs*, periods in which it reported the same state. An upload reads and writes
//! only the runs next to its own time, so its cost does not grow with the history. An upload of an unchanged report
//! writes only the small row of the last check-in.
//!
//! Reports leave no audit record: there are thousands an hour, and they contain no secret.
//!
//! [`record`]: crate::computers::reported::record

pub(crate) mod agents;
pub(crate) mod others;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use strongroom_values::ids::{MachineId, Role, Timestamp};
use strongroom_values::refusal::Refusal;

use crate::callers::Operation;
use crate::computers::edit::AccessEdit;
use crate::computers::names::{domain_by, domain_of, speaks_for};
use crate::computers::need::names::Naming;
use crate::computers::past::{self, Fact};
use crate::computers::reported::contact::{CONFIRMATIONS_MAX, is_contact_due};
use crate::computers::reported::history::HistoryWrites;
use crate::computers::reported::{
    ComplianceChange, ComplianceHistory, ComplianceRecord, HistoryIndex, LastContact, LastReport,
    MachineReport, Merged, ReportMerger,
};
use crate::computers::{self, basics, life, need};
use crate::context::{ApplyError, Context, check_count};
use crate::filing::rotation;
use crate::state::{StateError, StateExt as _};

/// The maximum number of uploads in one command.
pub const COMPLIANCE_BATCH_MAX: usize = 256;

/// One device that repeats its last report.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Contact {
    /// The machine.
    pub machine: MachineId,
    /// The time, by the device's clock.
    pub at: Timestamp,
    /// [`MachineReport::digest`] of the report.
    pub digest: [u8; 32],
}

/// The outcome for one compliance report.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum UploadOutcome {
    /// The report was accepted.
    Taken {
        /// How it relates to earlier reports.
        merged: Merged,
        /// Since when the machine owes a rotation. The device learns it with the answer.
        rotation_owed_since: Option<Timestamp>,
    },
    /// Refused; nothing was changed.
    Refused(Refusal),
}

/// Stores full reports.
/// `is_of_agent` says that the reports come with what the agent says of its own work.
pub(crate) fn apply(
    context: &mut Context<'_>,
    reports: &[MachineReport],
    is_of_agent: bool,
) -> Result<Vec<UploadOutcome>, ApplyError> {
    check_count("reports", reports.len(), COMPLIANCE_BATCH_MAX)?;
    let mut outcomes: Vec<Option<UploadOutcome>> = vec![None; reports.len()];
    // Group the reports by computer, so that each computer's rows are read and written once for the whole batch.
    let mut by_machine: BTreeMap<(&MachineId, &str), Vec<(usize, MachineReport)>> = BTreeMap::new();
    for (index, report) in reports.iter().enumerate() {
        match checked(context, report) {
            Ok(checked) => {
                let name = (&report.machine, domain_by(context.by(), &report.domain));
                by_machine.entry(name).or_default().push((index, checked));
            }
            Err(error) => outcomes[index] = Some(UploadOutcome::Refused(error.into_refusal()?)),
        }
    }
    for ((name, domain), reports) in by_machine {
        let (indexes, reports): (Vec<usize>, Vec<MachineReport>) = reports.into_iter().unzip();
        // Resolve each name only now, because it may mean a computer that this batch has just created.
        let machine = basics::resolve_and_note(context, name, domain)?;
        let stored = receive(context, &machine, domain, reports, is_of_agent)?;
        for (index, outcome) in indexes.into_iter().zip(stored) {
            outcomes[index] = Some(outcome);
        }
    }
    // Every report has its outcome by now.
    Ok(outcomes.into_iter().flatten().collect())
}

/// Stores the reports that the caller has sent for `machine`, under any of its names.
fn receive(
    context: &mut Context<'_>,
    machine: &MachineId,
    domain: &str,
    mut reports: Vec<MachineReport>,
    is_of_agent: bool,
) -> Result<Vec<UploadOutcome>, StateError> {
    reports.iter_mut().for_each(|report| report.machine.clone_from(machine));
    basics::add_if_new(context, machine, context.at)?;
    note_agents_domain(context, machine, domain)?;
    let mut edit = AccessEdit::of(context, machine)?;
    if let Some(since) = edit.access.life.retirement().map(|retirement| retirement.since)
        // An importer may send the last report of a scrapped laptop every night.
        && (context.by().role == Role::Agent || reports.iter().any(|report| report.at > since))
    {
        life::commands::end_retirement(context, &mut edit, false);
    }
    for report in &mut reports {
        let namings = [Naming::Name(&report.name), Naming::Domain(&report.domain)];
        if need::names::may_name(context, &mut edit.access, namings)? != [true; 2] {
            keep_names(context, machine, std::slice::from_mut(report))?;
        }
    }
    reports.iter().for_each(|report| edit.access.note_reported_name(edit.device, &report.name));
    if !edit.access.is_authoritative(edit.device) {
        reports.iter().for_each(|report| edit.access.claim_name(&report.name));
        keep_names(context, machine, &mut reports)?;
    }
    if others::must_yield(context, &edit)? {
        return others::store_beside(context, edit, reports);
    }
    others::make_way(context, &edit)?;
    let stored = store(context, machine, reports, Some(edit))?;
    if !is_of_agent && agents::is_newest(&stored) {
        agents::forget_report(context, machine)?;
    }
    Ok(stored)
}

/// Stores the `domain` from an agent's certificate. Otherwise a device could name another domain in its first report,
/// and assign its users to a computer with the same name in that domain.
fn note_agents_domain(
    context: &mut Context<'_>,
    machine: &MachineId,
    domain: &str,
) -> Result<(), StateError> {
    if context.by().role == Role::Agent && machine.parts().1.is_empty() {
        basics::note_domain(context, machine, domain)?;
    }
    Ok(())
}

/// Overwrites the name and domain in `reports` with those stored for `machine`, for a sender who may not change them.
fn keep_names(
    context: &Context<'_>,
    machine: &MachineId,
    reports: &mut [MachineReport],
) -> Result<(), StateError> {
    let name =
        computers::compliance(context.state, machine)?.map(|stored| stored.report.name).unwrap_or_default();
    let domain = domain_of(context.state, machine)?;
    reports.iter_mut().for_each(|report| (report.name, report.domain) = (name.clone(), domain.clone()));
    Ok(())
}

/// Stores check-ins that confirm, by its digest, that the stored report is still current. If the computer has no stored
/// report or a different one, the reply asks for the full report.
pub(crate) fn apply_contacts(
    context: &mut Context<'_>,
    contacts: &[Contact],
) -> Result<Vec<UploadOutcome>, ApplyError> {
    check_count("contacts", contacts.len(), COMPLIANCE_BATCH_MAX)?;
    let mut outcomes = Vec::with_capacity(contacts.len());
    for contact in contacts {
        outcomes.push(match check_may_report(context, &contact.machine) {
            Ok(()) => confirm(context, contact)?,
            Err(error) => UploadOutcome::Refused(error.into_refusal()?),
        });
    }
    Ok(outcomes)
}

fn check_may_report(context: &Context<'_>, machine: &MachineId) -> Result<(), ApplyError> {
    if speaks_for(context.state, context.by(), Operation::ReportCompliance, machine)? {
        return Ok(());
    }
    Err(Refusal::Denied(format!(
        "{} may not report the compliance of computer {machine}. An agent can act only for the computer \
         that it is enrolled as: check the computer's name",
        context.by()
    ))
    .into())
}

fn checked(context: &Context<'_>, report: &MachineReport) -> Result<MachineReport, ApplyError> {
    check_may_report(context, &report.machine)?;
    Ok(report.clone().checked()?)
}

/// Stores the reports of one computer, in the order of the batch. `edit` is `None` for a report that a merge takes over
/// from another record: such a report has no sender, and its users come with that record.
fn store(
    context: &mut Context<'_>,
    id: &MachineId,
    reports: Vec<MachineReport>,
    mut edit: Option<AccessEdit>,
) -> Result<Vec<UploadOutcome>, StateError> {
    let MergedReports { outcomes, last } = merge(context, id, reports, edit.as_mut())?;
    rotation::retire_by_report(context, id, edit.as_ref())?;
    let outcomes =
        outcomes.into_iter().map(|merged| accepted(context, id, merged)).collect::<Result<_, _>>()?;
    // Processing a stored report again does not count as a check-in.
    let repeated =
        edit.as_ref().filter(|edit| edit.is_repeated).map(|_| computers::last_contact(context.state, id));
    match repeated.transpose()?.flatten() {
        Some(contact) => context.state.put(&LastContact { said: last, ..contact }),
        None => basics::note_contact(context, id, last)?,
    }
    edit.map(|edit| edit.finish(context)).transpose()?;
    Ok(outcomes)
}

fn accepted(context: &Context<'_>, id: &MachineId, merged: Merged) -> Result<UploadOutcome, StateError> {
    let rotation_owed_since = computers::required(context.state, id)?.rotation_owed_since;
    Ok(UploadOutcome::Taken { merged, rotation_owed_since })
}

/// The result of [`merge`].
struct MergedReports {
    outcomes: Vec<Merged>,
    /// The newest report, for the row of the last check-in.
    last: Option<LastReport>,
}

/// Merges reports into a computer's stored report and history, and records their users in `edit`.
fn merge(
    context: &mut Context<'_>,
    id: &MachineId,
    reports: Vec<MachineReport>,
    mut edit: Option<&mut AccessEdit>,
) -> Result<MergedReports, StateError> {
    let stamp = context.stamp;
    let mut merger = ReportMerger::new(&*context.state, id, computers::last_report(context.state, id)?);
    let (mut merged, mut to_note) = (Vec::with_capacity(reports.len()), Vec::new());
    for report in reports {
        let copy = edit.as_ref().map(|_| report.clone());
        let outcome = merger.add(report, stamp)?;
        merged.push(outcome);
        to_note.extend(copy.map(|report| {
            (report, merger.last.as_ref().filter(|_| outcome != Merged::Superseded).map(|last| last.at))
        }));
    }
    let ReportMerger { mut last, record, name_before, is_replaced, was_own_agent, history, .. } = merger;
    let writes = history.map(ComplianceHistory::into_writes);
    for (report, newest_at) in &to_note {
        match (&mut edit, newest_at) {
            (Some(edit), Some(at)) => edit.reported(context, (report, *at))?,
            (Some(edit), None) => edit.note_late_report(context, report)?,
            (None, _) => {}
        }
    }
    if let Some(record) = record.filter(|_| is_replaced) {
        if let Some(was_own) = was_own_agent.filter(|was_own| *was_own != record.report.is_from_own_agent()) {
            past::note(context.state, id, Fact::OwnAgent(was_own), record.at)?;
        }
        let name = record.report.name.clone();
        computers::change(context.state, id, |computer| computer.report = Some(record))?;
        basics::note_reported_name(context, id, &name_before, &name)?;
    }
    if let Some(writes) = writes {
        write_history(context, id, writes);
    }
    if let Some(last) = &mut last {
        settle_confirmations(context, id, last)?;
    }
    Ok(MergedReports { outcomes: merged, last })
}

fn confirm(context: &mut Context<'_>, contact: &Contact) -> Result<UploadOutcome, StateError> {
    let last_report = computers::last_report(context.state, &contact.machine)?;
    let changed = UploadOutcome::Taken { merged: Merged::Changed, rotation_owed_since: None };
    // `Changed` asks the device for the full report, which will update the last check-in.
    let Some(mut last) = last_report else { return Ok(changed) };
    let merged = last.confirm(contact.at, context.stamp, &contact.digest);
    if merged == Merged::Changed {
        return Ok(changed);
    }
    let mut edit = AccessEdit::of(context, &contact.machine)?;
    // Only the device that sent the stored report may confirm it.
    if !edit.is_reporter() {
        return Ok(changed);
    }
    if edit.access.life.retirement().is_some_and(|retirement| contact.at > retirement.since) {
        life::commands::end_retirement(context, &mut edit, false);
    }
    // Refresh the report's users only every 12 hours.
    if is_contact_due(edit.access.reporter.map(|(_, at)| at), context.at) {
        let stored = ComplianceRecord::required(context.state, &contact.machine)?;
        edit.reported(context, (&stored.report, last.at))?;
    }
    settle_confirmations(context, &contact.machine, &mut last)?;
    rotation::retire_by_report(context, &contact.machine, Some(&edit))?;
    basics::note_contact(context, &contact.machine, Some(last))?;
    edit.finish(context)?;
    accepted(context, &contact.machine, merged)
}

/// Once more than [`CONFIRMATIONS_MAX`] confirmations have accumulated in `last`, moves them into their run in the
/// history, and drops the runs that have become too old.
fn settle_confirmations(
    context: &mut Context<'_>,
    id: &MachineId,
    last: &mut LastReport,
) -> Result<(), StateError> {
    if last.again.len() <= CONFIRMATIONS_MAX {
        return Ok(());
    }
    let mut history = ComplianceHistory::read(&*context.state, id)?;
    history.add_repeats(last.run, last.again.drain(..))?;
    history.bound(last.at)?;
    last.dropped = history.dropped();
    let writes = history.into_writes();
    write_history(context, id, writes);
    Ok(())
}

/// Merges the reports of `from` into those of `into`, which is another record of the same computer.
pub(crate) fn join(context: &mut Context<'_>, from: &MachineId, into: &MachineId) -> Result<(), StateError> {
    let contacts =
        [computers::last_contact(context.state, from)?, computers::last_contact(context.state, into)?];
    let contact = contacts.into_iter().flatten().reduce(LastContact::joined);
    let changes = computers::compliance_changes(context.state, from)?;
    let mut stored = Vec::new();
    if let Some(ComplianceRecord { report, .. }) = computers::compliance(context.state, from)? {
        let reports = vec![MachineReport { machine: into.clone(), ..report }];
        stored = store(context, into, reports, None)?;
    }
    agents::join(context, from, into, agents::is_newest(&stored))?;
    let mut last = computers::last_report(context.state, into)?;
    if let Some(last) = &mut last {
        // Keep the stored arrival times, so that a report that arrived on time does not appear late after the merge.
        let mut history = ComplianceHistory::read(&*context.state, into)?;
        history.add_repeats(last.run, last.again.drain(..))?;
        changes.iter().try_for_each(|change| history.add_run(change))?;
        history.bound(last.at)?;
        last.run = history.newest().unwrap_or(last.run);
        last.dropped = history.dropped();
        let writes = history.into_writes();
        write_history(context, into, writes);
    }
    if let Some(contact) = contact {
        context.state.put(&LastContact { machine: into.clone(), said: last, ..contact });
    }
    delete(context, from)
}

/// Deletes a computer's history, past and last check-in.
pub(crate) fn delete(context: &mut Context<'_>, id: &MachineId) -> Result<(), StateError> {
    for change in computers::compliance_changes(context.state, id)? {
        context.state.delete::<ComplianceChange>(&ComplianceChange::row_key(id, change.moment()));
    }
    context.state.delete::<HistoryIndex>(&id.row_key());
    context.state.delete::<LastContact>(&id.row_key());
    past::delete(context.state, id)
}

/// Writes the changed rows of a history.
fn write_history(context: &mut Context<'_>, id: &MachineId, writes: HistoryWrites) {
    let HistoryWrites { index, changed, gone } = writes;
    for first in gone {
        context.state.delete::<ComplianceChange>(&ComplianceChange::row_key(id, first));
    }
    for run in &changed {
        context.state.put(run);
    }
    if let Some(index) = index {
        context.state.put(&index);
    }
}

#[cfg(test)]
mod tests;
