//! The rules for reports at feature levels 4 to 11. Every sender is trusted, and the users in a report are added to the
//! computer's list of users.

use strongroom_values::ids::MachineId;

use super::{MergedReports, accepted_outcome, merge, note_agents_domain, settle_confirmations};
use crate::apply::ApplyContext;
use crate::apply::keys::rotation::earlier::retire_by_report;
use crate::apply::machines::machine;
use crate::command::UploadOutcome;
use crate::legacy;
use crate::machines::MachineRecord;
use crate::machines::reported::{LastReport, MachineReport, Merged};
use crate::reports::lookup;
use crate::state::StateError;

pub(super) fn receive(
    context: &mut ApplyContext<'_>,
    machine: &MachineId,
    domain: &str,
    reports: Vec<MachineReport>,
) -> Result<Vec<UploadOutcome>, StateError> {
    if !legacy::REPORTS_STORE_NO_DOMAIN.holds(context.state)? {
        note_agents_domain(context, machine, domain)?;
    }
    store(context, machine, reports)
}

pub(super) fn store(
    context: &mut ApplyContext<'_>,
    id: &MachineId,
    reports: Vec<MachineReport>,
) -> Result<Vec<UploadOutcome>, StateError> {
    let machine = lookup::machine(context.state, id)?;
    let MergedReports { outcomes, last, seen } = merge(context, (id, machine.as_ref()), reports, None)?;
    let machine = machine.map(|record| retire_by_report(context, record)).transpose()?;
    let outcomes = outcomes.into_iter().map(|merged| accepted_outcome(merged, machine.as_ref())).collect();
    machine::note_contact(context, machine, id, seen, last)?;
    Ok(outcomes)
}

/// Stores that a device has confirmed its `last` report.
pub(super) fn confirm(
    context: &mut ApplyContext<'_>,
    (id, machine): (&MachineId, Option<MachineRecord>),
    mut last: LastReport,
    merged: Merged,
) -> Result<UploadOutcome, StateError> {
    settle_confirmations(context, id, &mut last)?;
    let machine = machine.map(|record| retire_by_report(context, record)).transpose()?;
    let outcome = accepted_outcome(merged, machine.as_ref());
    machine::note_contact(context, machine, id, Vec::new(), Some(last))?;
    Ok(outcome)
}
