//! Maintains a computer's [`AgentRecord`], and audits the agent's changes to drives and unusual recoveries.

use strongroom_values::ids::{MachineId, Timestamp, VolumeId};
use strongroom_values::key_state::KeyState;

use super::UploadOutcome;
use crate::compliance::{ComplianceEvent, requirements, upload};
use crate::computers::devices::agent_record::{AgentRecord, Doubt, Noted};
use crate::computers::names::domain_by;
use crate::computers::reported::agent::AgentReport;
use crate::computers::reported::{MachineReport, Merged};
use crate::computers::{self, basics};
use crate::context::{ApplyError, Context};
use crate::keys::KeyRecord;
use crate::state::StateError;

/// Stores a compliance report. `agent_report`, which describes the agent's own work, is stored only if `report` is the
/// computer's newest.
pub(crate) fn report(
    context: &mut Context<'_>,
    report: &MachineReport,
    agent_report: &AgentReport,
) -> Result<Vec<UploadOutcome>, ApplyError> {
    agent_report.check()?;
    let outcomes = upload::apply(context, std::slice::from_ref(report), true)?;
    if is_newest(&outcomes) {
        let id = basics::resolve_and_note(context, &report.machine, domain_by(context.by(), &report.domain))?;
        let device = context.source.device();
        // Only the sender of the main report counts. A stranger using the name could otherwise hide or fake a change.
        let access = &computers::required(context.state, &id)?.access;
        if access.reporter.is_none_or(|(reporter, _)| reporter != device) {
            return Ok(outcomes);
        }
        let is_authoritative = access.is_authoritative(device);
        let now = context.at;
        edit_and_audit(context, &id, |record| {
            let agent_report = AgentReport {
                changed_at: agent_report.changed_at.filter(|_| is_authoritative),
                ..agent_report.clone()
            };
            let previous_change =
                record.report.replace(agent_report.clone()).and_then(|previous| previous.changed_at);
            // Compute the age of a change only when it is first reported, because the device's clock may be set later.
            match agent_report.changed_at.filter(|at| previous_change != Some(*at)) {
                Some(changed_at) => record.note_change(report.at.0.saturating_sub(changed_at.0), now),
                None => Noted::default(),
            }
        })?;
    }
    Ok(outcomes)
}

/// Whether one of the uploaded reports has become the newest of its computer.
pub(crate) fn is_newest(outcomes: &[UploadOutcome]) -> bool {
    outcomes
        .iter()
        .any(|outcome| matches!(outcome, UploadOutcome::Taken { merged: Merged::Newest { .. }, .. }))
}

/// Clears the stored [`AgentReport`], because a newer compliance report has arrived without one.
pub(crate) fn forget_report(context: &mut Context<'_>, id: &MachineId) -> Result<(), StateError> {
    AgentRecord::edit(context, id, |record| record.report = None)
}

/// Records that `key` was revealed at the time `at`. This counts as a recovery only if the key can open a fixed drive,
/// and its computer has sent a report.
pub(crate) fn note_reveal(
    context: &mut Context<'_>,
    key: &KeyRecord,
    at: Timestamp,
) -> Result<(), StateError> {
    if key.state == KeyState::Retired
        || !key.kind.opens_volume()
        || key.volume.as_str().starts_with(VolumeId::REMOVABLE_PREFIX)
    {
        return Ok(());
    }
    // Use the time of the report, not that of the last contact: an importer may repeat an old report every night.
    match computers::last_contact(context.state, &key.machine)?.and_then(|contact| contact.said) {
        Some(last_report) => edit_and_audit(context, &key.machine, |record| Noted {
            change: None,
            unusual: record.note_reveal(key, at, last_report.at),
        }),
        None => Ok(()),
    }
}

/// Merges the agent record of `from` into that of `into`. `is_newer` says that `from` had the newer compliance report.
pub(crate) fn join(
    context: &mut Context<'_>,
    from: &MachineId,
    into: &MachineId,
    is_newer: bool,
) -> Result<(), StateError> {
    let (from_record, now) = (computers::required(context.state, from)?.agent.clone(), context.at);
    AgentRecord::edit(context, into, |record| {
        from_record.iter().for_each(|from_record| record.absorb(into, from_record));
        let doubts = (from_record.as_ref().and_then(|from_record| from_record.doubt), record.doubt);
        let (newer, older) = if is_newer { doubts } else { (doubts.1, doubts.0) };
        // The older record's history is kept, so its period of doubt is kept too, and ends now at the latest.
        record.doubt = newer.or(older.map(|doubt| Doubt { until: doubt.until.or(Some(now)), ..doubt }));
        if is_newer {
            record.report = from_record.and_then(|from_record| from_record.report);
        }
    })
}

/// Applies `change` to a computer's agent record, and audits the drive change or unusual recovery that it returns.
fn edit_and_audit(
    context: &mut Context<'_>,
    id: &MachineId,
    change: impl FnOnce(&mut AgentRecord) -> Noted,
) -> Result<(), StateError> {
    let (noted, unusual_at) = AgentRecord::edit(context, id, |record| (change(record), record.unusual_at))?;
    if let Some(changed_at) = noted.change {
        context.audit(ComplianceEvent::DriveChanged { machine: id.clone(), changed_at });
    }
    if let Some((cause, recovered_at)) = noted.unusual.zip(unusual_at) {
        let (_, group) = requirements::of(context.state, id, context.at)?;
        context.audit(ComplianceEvent::UnusualRecovery { machine: id.clone(), cause, recovered_at, group });
    }

    Ok(())
}
