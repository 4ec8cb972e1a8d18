//! Migrates the name [releases] and former users of feature level 12, in steps of bounded size.
//!
//! Level 12 recorded a release only in the audit trail, so the first phase reads the trail backwards and stores each
//! release. The second phase visits every computer and ends the assignments that should not have come back: those of
//! leavers, and those of previous owners that an erasure or a reactivation has restored.

use strongroom_values::ids::MachineId;

use super::AccessEdit;
use crate::access::MachineAccess;
use crate::access::records::assignments::Assignment;
use crate::access::records::releases::{self, FoundBy};
use crate::apply::ApplyContext;
use crate::audit::earlier_releases::{LaterUndos, ReleaseProgress};
use crate::audit::lookup::AUDIT_PAGE_MAX;
use crate::audit::{AuditEvent, AuditRecord};
use crate::reports::lookup;
use crate::state::growth::AddedRow as _;
use crate::state::rows::{ONLY_ROW, number_key};
use crate::state::{RowsExt as _, StateError};

/// Most releases, and most computers, that one step handles.
const RELEASES_PER_ENTRY_MAX: usize = 32;
const MACHINES_PER_ENTRY_MAX: usize = 128;

/// Runs the first step, which completes the migration in a small cluster.
pub(in crate::apply) fn begin(context: &mut ApplyContext<'_>) -> Result<(), StateError> {
    let newest = context.heads.audit.sequence;
    step(context, ReleaseProgress::Trail { next: newest, newest, undos: LaterUndos::default() })
}

/// Runs the next step, and returns whether there was one.
pub(in crate::apply) fn continue_migration(context: &mut ApplyContext<'_>) -> Result<bool, StateError> {
    let Some(progress) = ReleaseProgress::read(context.state, ONLY_ROW)? else { return Ok(false) };
    ReleaseProgress::delete(context.state, ONLY_ROW);
    step(context, progress).map(|()| true)
}

fn step(context: &mut ApplyContext<'_>, progress: ReleaseProgress) -> Result<(), StateError> {
    let after = match progress {
        ReleaseProgress::Machines(after) => after,
        ReleaseProgress::Trail { mut next, mut newest, mut undos } => {
            // Computers are read in their current state, so imports that were undone since the last step count too.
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
    page.iter().try_for_each(|access| migrate_machine(context, access))
}

/// Reads the audit trail backwards from the sequence number `next`, and stores the releases found. Returns the sequence
/// number to continue at, or zero once the oldest record has been read.
fn read_trail(context: &mut ApplyContext<'_>, next: u64, undos: &mut LaterUndos) -> Result<u64, StateError> {
    let (resume_at, mut releases_found) = (next.saturating_sub(AUDIT_PAGE_MAX as u64), 0);
    for sequence in (resume_at + 1..=next).rev() {
        let Some(record) = context.state.row::<AuditRecord>(&number_key(sequence))? else { return Ok(0) };
        if releases_found == RELEASES_PER_ENTRY_MAX {
            return Ok(sequence);
        }
        releases_found +=
            usize::from(matches!(record.event.released(), Some(AuditEvent::PersonReleased { .. })));
        let names = undos.go_back(context.state, &record)?;
        releases::note_late(context.state, names, record.at, (FoundBy::Upgrade, context.at))?;
    }
    Ok(resume_at)
}

/// Ends the assignments of one computer that should not have come back. Writes the computer's record only if it
/// changes, because most computers have had no leaver.
fn migrate_machine(context: &mut ApplyContext<'_>, access: &MachineAccess) -> Result<(), StateError> {
    releases::note_former_users(context.state, &access.assignments, &[])?;
    let mut may_be_affected = access.has_forgotten_person() || access.current().any(Assignment::is_replaced);
    may_be_affected |= access.life.retirements.last().is_some_and(|last| last.until.is_some());
    for assignment in access.current() {
        may_be_affected |= releases::released_at(context.state, &assignment.user)?.is_some();
    }
    if may_be_affected && let Some(machine) = lookup::machine(context.state, &access.machine)? {
        let (mut edit, since) =
            (AccessEdit::without_caller(context, &machine)?, releases::recorded_since(context.state)?);
        let users = edit.access.users();
        let has_erased_row = edit.access.infer_erased_row(context.state, context.at)?;
        let had_former_user = edit.access.catch_up_on_retirement(context.at);
        let had_leaver =
            edit.access.end_overlooked_leavers(context.state, |_, _, at| at <= since, context.at)?;
        if has_erased_row || had_former_user || had_leaver {
            // Some assignments are ended only as a precaution, so each removal is audited for an officer to check.
            for (user, _) in users {
                if edit.access.current().all(|assignment| assignment.user != user) {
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
