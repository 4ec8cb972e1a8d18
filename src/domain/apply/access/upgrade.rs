//! Stores the [releases] and former users of level 12, in bounded steps. That level left a release only in the audit trail, so
//! the trail comes first. Then each machine loses the leavers who have come back, and the owners whom an erasure or a
//! reactivation has let back.

use super::AccessEdit;
use crate::access::MachineAccess;
use crate::access::assignments::Assignment;
use crate::access::releases::{self, FoundBy};
use crate::apply::ApplyContext;
use crate::audit::AuditEvent;
use crate::audit::earlier_releases::{LaterUndos, ReleaseProgress};
use crate::audit::lookup::AUDIT_PAGE_MAX;
use crate::latest::AuditRecord;
use crate::reports::lookup;
use crate::state::growth::AddedRow as _;
use crate::state::rows::{ONLY_ROW, number_key};
use crate::state::{State, StateError};
use crate::values::ids::MachineId;

/// Most releases, and most machines, of one step.
const RELEASES_PER_ENTRY_MAX: usize = 32;
const MACHINES_PER_ENTRY_MAX: usize = 128;

/// Takes the first step. It is the only one in a small cluster.
pub(in crate::apply) fn begin<S: State>(context: &mut ApplyContext<'_, S>) -> Result<(), StateError> {
    let newest = context.heads.audit.sequence;
    step(context, ReleaseProgress::Trail { next: newest, newest, undos: LaterUndos::default() })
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
        ReleaseProgress::Trail { mut next, mut newest, mut undos } => {
            // The machines are read as they are now, so undos since the last step count too.
            for record in AuditRecord::after(context.state, newest, AUDIT_PAGE_MAX)? {
                undos.add(&record);
                newest = record.sequence;
            }
            if AuditRecord::after(context.state, newest, 1)?.is_empty() {
                next = read_trail(context, next, &mut undos)?;
            }
            if next > 0 {
                ReleaseProgress::Trail { next, newest, undos }.put(context.state, ONLY_ROW);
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

/// Stores the releases from the record `next` backwards. Returns the record to go on with, or zero at the oldest one.
fn read_trail<S: State>(
    context: &mut ApplyContext<'_, S>,
    next: u64,
    undos: &mut LaterUndos,
) -> Result<u64, StateError> {
    let (left, mut found) = (next.saturating_sub(AUDIT_PAGE_MAX as u64), 0);
    for sequence in (left + 1..=next).rev() {
        let Some(record) = context.state.row::<AuditRecord>(&number_key(sequence))? else { return Ok(0) };
        if found == RELEASES_PER_ENTRY_MAX {
            return Ok(sequence);
        }
        found += usize::from(matches!(record.event.released(), Some(AuditEvent::PersonReleased { .. })));
        let names = undos.go_back(context.state, &record)?;
        releases::note_late(context.state, names, record.at, (FoundBy::Upgrade, context.at))?;
    }
    Ok(left)
}

/// Writes the machine only if it changes, because most have had no leaver.
fn review<S: State>(context: &mut ApplyContext<'_, S>, access: &MachineAccess) -> Result<(), StateError> {
    releases::note_former_users(context.state, &access.assignments, &[])?;
    let mut is_suspect = access.has_forgotten_person() || access.current().any(Assignment::is_replaced);
    is_suspect |= access.life.retirements.last().is_some_and(|last| last.until.is_some());
    for own in access.current() {
        is_suspect |= releases::released_at(context.state, &own.user)?.is_some();
    }
    if is_suspect && let Some(machine) = lookup::machine(context.state, &access.machine)? {
        let (mut edit, since) =
            (AccessEdit::without_caller(context, &machine)?, releases::recorded_since(context.state)?);
        let users = edit.access.users();
        let has_erased_row = edit.access.infer_erased_row(context.state, context.at)?;
        let had_former_user = edit.access.catch_up_on_retirement(context.at);
        let had_leaver =
            edit.access.end_overlooked_leavers(context.state, |_, _, at| at <= since, context.at)?;
        if has_erased_row || had_former_user || had_leaver {
            // Some are ended in doubt, so an officer must be able to find them.
            for (user, _) in users {
                if edit.access.current().all(|own| own.user != user) {
                    context.audit(AuditEvent::UserRemoved {
                        machine: machine.id.clone(),
                        user,
                        to_rotate: Vec::new(),
                    });
                }
            }
            edit.finish(context)?;
        }
    }
    Ok(())
}
