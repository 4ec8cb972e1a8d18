//! Retires a computer, marks it as lost, and reactivates it.

use strongroom_values::ids::{Invalid, MachineId, RequestId, Timestamp};
use strongroom_values::tally::DAY_MS;
use strongroom_values::words::{Conversion, Protection, VolumeKind};

use super::{Loss, RetiredBy};
use crate::approvals::reveal::{APPROVALS_MAX, Approval};
use crate::approvals::{RequestedAction, consent, endings};
use crate::callers::reason::EndCause;
use crate::computers::access::Access;
use crate::computers::edit::AccessEdit;
use crate::computers::need::opened_by;
use crate::computers::reported::StateAt;
use crate::computers::{self, ComputerEvent, basics, lookup};
use crate::context::{ApplyError, Context};
use crate::import_log::ImportLog;
use crate::import_log::totals::ImportNotes;
use crate::state::{Row as _, RowsExt as _, StateError, StateExt as _};
use crate::ties::assignments::End;

/// An import does not retire a computer that has checked in within this time: it may have moved to another directory.
const IN_USE_DAYS: u64 = 30;

/// Retires a computer. Its assignments end when the caller finishes `edit`.
pub(crate) fn retire(
    context: &mut Context<'_>,
    edit: &mut AccessEdit,
    cause: RetiredBy,
    reason: &str,
) -> Result<(), StateError> {
    let (machine, life) = (edit.access.machine.clone(), &mut edit.access.life);
    match life.retirements.last_mut().filter(|last| last.until.is_none()) {
        // An officer confirms the retirement, so that no import can end it.
        Some(last) if cause == RetiredBy::Officer && last.cause != cause => {
            (last.cause, last.reason) = (cause, reason.to_owned())
        }
        Some(_) => return Ok(()),
        None => life.retire(cause, reason, context.at),
    }
    basics::ask_for_whole_report(context, &machine)?;
    context.audit(ComputerEvent::MachineRetired { machine, cause, reason: reason.to_owned() });
    Ok(())
}

/// Ends the computer's retirement, if there is one. With `was_mistake`, its users are listed again, without their ties.
pub(crate) fn end_retirement(context: &mut Context<'_>, edit: &mut AccessEdit, was_mistake: bool) {
    if edit.access.life.retirement().is_some() && !edit.access.is_rejected(edit.device) {
        let Access { life, assignments, .. } = &mut edit.access;
        life.purge_request = None;
        for retirement in life.retirements.iter_mut().filter(|retirement| retirement.until.is_none()) {
            retirement.until = Some(context.at);
            let is_listed_again =
                |(at, cause): &mut End| was_mistake && *cause == EndCause::Retired && *at >= retirement.since;
            assignments.iter_mut().for_each(|own| _ = own.end.take_if(is_listed_again));
        }
        context.audit(ComputerEvent::MachineReactivated { machine: edit.access.machine.clone() });
    }
}

/// Ends a computer's retirement and clears its Lost status, at an officer's request.
pub(crate) fn reactivate(context: &mut Context<'_>, edit: &mut AccessEdit) -> Result<(), ApplyError> {
    if edit.access.life.loss.is_some() {
        consent::require_approval(context, RequestedAction::EndLoss, Some(&edit.access.machine))?;
    }
    if edit.access.life.loss.take().is_some() && edit.access.life.retirement().is_none() {
        context.audit(ComputerEvent::MachineReactivated { machine: edit.access.machine.clone() });
    }
    end_retirement(context, edit, true);
    Ok(())
}

/// Retires or reactivates a computer that an import names. `is_retired` is its status in the source, if that gives one.
pub(crate) fn note_source(
    context: &mut Context<'_>,
    edit: &mut AccessEdit,
    is_retired: Option<bool>,
) -> Result<(), StateError> {
    let cause = edit.access.life.retirement().map(|retirement| retirement.cause);
    if cause == Some(RetiredBy::Undo) || (cause == Some(RetiredBy::Import) && is_retired == Some(false)) {
        end_retirement(context, edit, true);
    }
    match is_retired {
        Some(false) => edit.access.life.is_retired_in_source = false,
        Some(true) if !edit.access.life.is_retired_in_source => {
            let contact = lookup::last_contact(context.state, &edit.access.machine)?;
            if contact.is_none_or(|contact| contact.at.0.saturating_add(IN_USE_DAYS * DAY_MS) < context.at.0)
                && edit
                    .users_before
                    .as_ref()
                    .map_or(Ok(true), |before| before.may_end(context, &edit.access.machine))?
            {
                edit.access.life.is_retired_in_source = true;
                if edit.access.life.retirement().is_none() {
                    context.notes_mut::<ImportNotes>().retired += 1;
                    retire(context, edit, RetiredBy::Import, "")?;
                }
            }
        }
        _ => {}
    }
    Ok(())
}

/// Reactivates a computer if `import` retired it.
pub(crate) fn undo_source(
    context: &mut Context<'_>,
    edit: &mut AccessEdit,
    import: RequestId,
) -> Result<(), StateError> {
    let Some(retirement) = edit.access.life.retirement().filter(|last| last.cause == RetiredBy::Import)
    else {
        return Ok(());
    };
    let log: ImportLog = context.state.required(&import.row_key())?;
    if log.began_at <= retirement.since && edit.access.imports.0.contains(&import) {
        edit.access.life.is_retired_in_source = false;
        end_retirement(context, edit, true);
    }
    Ok(())
}

/// Marks a computer as lost at the time `at` (by default, now), and records whether it was encrypted at that time.
pub(crate) fn mark_lost(
    context: &mut Context<'_>,
    edit: &mut AccessEdit,
    reason: &str,
    at: Option<Timestamp>,
) -> Result<(), ApplyError> {
    let (machine, earlier_loss) = (edit.access.machine.clone(), edit.access.life.loss.as_ref());
    if at.is_some_and(|at| at.0 > context.at.0.saturating_add(DAY_MS)) {
        return Err(
            Invalid::new("on", "The date is in the future. Give today's date or an earlier one.").into()
        );
    }
    // Reporting the same loss again must not replace the evidence with what a thief's use has reported since.
    if earlier_loss.is_some_and(|earlier_loss| at.is_none_or(|at| at == earlier_loss.at)) {
        return Ok(());
    }
    // Cancel any request to clear the Lost status, because its approver did not know of this loss.
    endings::strike(context, &RequestedAction::EndLoss, &machine)?;
    end_reveals_of(context, &machine)?;
    let at = at.unwrap_or(context.at).min(context.at);
    let contact = lookup::last_contact(context.state, &machine)?;
    let state_at_loss =
        StateAt::then(&lookup::compliance_changes(context.state, &machine)?, contact.as_ref(), at);
    let last_report = state_at_loss.reported_at.zip(state_at_loss.state).map(|(reported_at, state)| {
        let mut fixed = state.volumes.iter().filter(|volume| volume.kind != VolumeKind::Removable).peekable();
        let is_protected = fixed.peek().is_some()
            && fixed.all(|volume| {
                volume.conversion == Conversion::Encrypted && volume.protection == Protection::On
            });
        (reported_at, is_protected)
    });
    let (reason, was_encrypted) = (reason.to_owned(), last_report.map(|(_, is_protected)| is_protected));
    edit.access.life.loss = Some(Loss { at, reason: reason.clone(), last_report });
    context.audit(ComputerEvent::MachineLost { machine, lost_at: at, reason, was_encrypted });
    Ok(())
}

/// Cancels the requests for the keys that open `machine`, granted or not. Their approvers did not know that it is lost.
pub(crate) fn end_reveals_of(context: &mut Context<'_>, machine: &MachineId) -> Result<(), StateError> {
    for approval in context.state.rows::<Approval>(&[], None, APPROVALS_MAX)? {
        let key = computers::key(context.state, approval.key_id)?;
        if key
            .map(|key| opened_by(context.state, &key))
            .transpose()?
            .iter()
            .flatten()
            .any(|opened| opened.id == *machine)
        {
            context.state.delete::<Approval>(&approval.key());
        }
    }
    Ok(())
}
