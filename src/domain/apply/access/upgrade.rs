//! Stores the [releases] and former users of level 12, in bounded steps. That level left a release only in the audit trail, so
//! the trail comes first. Then each machine loses the leavers who have come back, and the owners whom an erasure has let back.

use super::AccessEdit;
use crate::access::MachineAccess;
use crate::access::releases::{self, ReleaseProgress};
use crate::apply::ApplyContext;
use crate::audit::AuditEvent;
use crate::audit::lookup::AUDIT_PAGE_MAX;
use crate::latest::AuditRecord;
use crate::reports::lookup;
use crate::state::growth::AddedRow as _;
use crate::state::rows::ONLY_ROW;
use crate::state::{State, StateError};
use crate::values::ids::MachineId;

/// Most releases, and most machines, of one step.
const RELEASES_PER_ENTRY_MAX: usize = 32;
const MACHINES_PER_ENTRY_MAX: usize = 128;

/// Takes the first step. It is the only one in a small cluster.
pub(in crate::apply) fn begin<S: State>(context: &mut ApplyContext<'_, S>) -> Result<(), StateError> {
    step(context, ReleaseProgress::Trail { after: 0, last: context.heads.audit.sequence })
}

/// Takes the next step, and returns whether one was left.
pub(in crate::apply) fn go_on<S: State>(context: &mut ApplyContext<'_, S>) -> Result<bool, StateError> {
    let Some(progress) = ReleaseProgress::read(context.state, ONLY_ROW)? else { return Ok(false) };
    ReleaseProgress::delete(context.state, ONLY_ROW);
    step(context, progress).map(|()| true)
}

fn step<S: State>(context: &mut ApplyContext<'_, S>, progress: ReleaseProgress) -> Result<(), StateError> {
    let after = match progress {
        ReleaseProgress::Machines(after) => after,
        ReleaseProgress::Trail { after, last } => {
            let after = read_trail(context, after, last)?;
            if after < last {
                ReleaseProgress::Trail { after, last }.put(context.state, ONLY_ROW);
                return Ok(());
            }
            None
        }
    };
    let after = after.as_ref().map(MachineId::row_key);
    let page: Vec<MachineAccess> = context.state.rows(&[], after.as_deref(), MACHINES_PER_ENTRY_MAX)?;
    if let Some(last) = page.get(MACHINES_PER_ENTRY_MAX - 1) {
        ReleaseProgress::Machines(Some(last.machine.clone())).put(context.state, ONLY_ROW);
    }
    page.iter().try_for_each(|access| review(context, access))
}

/// Stores the next releases, and returns the last record that is done.
fn read_trail<S: State>(context: &mut ApplyContext<'_, S>, after: u64, last: u64) -> Result<u64, StateError> {
    let (mut done, mut found) = (last, 0);
    for record in AuditRecord::after(context.state, after, AUDIT_PAGE_MAX)? {
        if record.sequence > last || found == RELEASES_PER_ENTRY_MAX {
            break;
        }
        done = record.sequence;
        if let Some(AuditEvent::PersonReleased { names, machines, .. }) = record.event.released() {
            found += 1;
            if releases::was_of_leaver(context.state, names, *machines, record.at)? {
                releases::note(context.state, names, record.at)?;
            }
        }
    }
    Ok(done)
}

/// Writes the machine only if it changes, because most have had no leaver.
fn review<S: State>(context: &mut ApplyContext<'_, S>, access: &MachineAccess) -> Result<(), StateError> {
    releases::note_former_users(context.state, &access.assignments, &[])?;
    let mut is_suspect = access.has_forgotten_person();
    for own in access.current() {
        is_suspect |= releases::released_at(context.state, &own.user)?.is_some();
    }
    if is_suspect && let Some(machine) = lookup::machine(context.state, &access.machine)? {
        let (mut edit, since) =
            (AccessEdit::without_caller(context, &machine)?, releases::recorded_since(context.state)?);
        let has_erased_row = edit.access.infer_erased_row(context.state, context.at)?;
        if edit.access.end_overlooked_leavers(context.state, |_, _, at| at <= since, context.at)?
            || has_erased_row
        {
            edit.finish(context)?;
        }
    }
    Ok(())
}
