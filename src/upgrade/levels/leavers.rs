//! Migrates the name [releases] and former users of feature level 12.
//!
//! Level 12 recorded a release only in the audit trail, so the first phase reads the trail backwards and stores each
//! release. The second phase visits every computer and ends the assignments that should not have come back: those of
//! leavers, and those of previous owners that an erasure or a reactivation has restored.

use strongroom_domain::access::MachineAccess;
use strongroom_domain::access::records::assignments::Assignment;
use strongroom_domain::access::records::releases::{self, FoundBy};
use strongroom_domain::apply::unchecked::edit_computer;
use strongroom_domain::audit::AuditRecord;
use strongroom_domain::reports::lookup;
use strongroom_domain::state::keyed::KeyedRow as _;
use strongroom_domain::state::rows::{ONLY_ROW, number_key};
use strongroom_domain::state::{RowsExt as _, State, StateError};
use strongroom_values::ids::{LogPosition, MachineId, Timestamp};

use super::computers::infer_erased_row;
use super::released_names::{LaterUndos, ReleaseProgress};

const PAGE_MACHINES: usize = 128;

/// Runs the whole migration if the data `is_of_level_12`. Otherwise it finishes one that an old release has begun.
pub(super) fn migrate(
    state: &mut dyn State,
    is_of_level_12: bool,
    (at, position): (Timestamp, LogPosition),
) -> Result<(), StateError> {
    let last = lookup::heads(state)?.audit.sequence;
    let progress = match ReleaseProgress::read(state, ONLY_ROW)? {
        Some(progress) => {
            ReleaseProgress::delete(state, ONLY_ROW);
            progress
        }
        None if is_of_level_12 => {
            ReleaseProgress::Trail { next: last, newest: last, undos: LaterUndos::default() }
        }
        None => return Ok(()),
    };
    let mut after = match progress {
        ReleaseProgress::Machines(after) => after,
        ReleaseProgress::Trail { next, newest, mut undos } => {
            // Computers are read in their current state, so imports that were undone since the migration began count too.
            for sequence in newest + 1..=last {
                state.row(&number_key(sequence))?.inspect(|record| undos.add(record));
            }
            store_releases(state, next, undos, at)?;
            None
        }
    };
    while let key = after.as_ref().map(MachineId::row_key)
        && let page = state.rows::<MachineAccess>(&[], key.as_deref(), PAGE_MACHINES)?
        && let Some(last) = page.last()
    {
        after = Some(last.machine.clone());
        page.iter().try_for_each(|access| migrate_machine(state, access, (at, position)))?;
    }
    Ok(())
}

/// Reads the audit trail backwards from the sequence number `next`, and stores the releases found.
fn store_releases(
    state: &mut dyn State,
    next: u64,
    mut undos: LaterUndos,
    at: Timestamp,
) -> Result<(), StateError> {
    for sequence in (1..=next).rev() {
        // Older records have expired.
        let Some(record) = state.row::<AuditRecord>(&number_key(sequence))? else { break };
        let names = undos.go_back(state, &record)?;
        releases::note_late(state, names, record.at, (FoundBy::Upgrade, at))?;
    }
    Ok(())
}

/// Ends the assignments of one computer that should not have come back. Writes the computer's record only if it
/// changes, because most computers have had no leaver.
fn migrate_machine(
    state: &mut dyn State,
    access: &MachineAccess,
    (at, position): (Timestamp, LogPosition),
) -> Result<(), StateError> {
    releases::note_former_users(state, &access.assignments, &[])?;
    let mut may_be_affected = access.has_forgotten_person() || access.current().any(Assignment::is_replaced);
    may_be_affected |= access.life.retirements.last().is_some_and(|last| last.until.is_some());
    for assignment in access.current() {
        may_be_affected |= releases::released_at(state, &assignment.user)?.is_some();
    }
    if !may_be_affected {
        return Ok(());
    }
    let Some(machine) = lookup::machine(state, &access.machine)? else { return Ok(()) };
    edit_computer(state, (at, position), &machine, |rows, computer| {
        let (users, since) = (computer.users().len(), releases::recorded_since(rows)?);
        let has_erased_row = infer_erased_row(computer, rows, at)?;
        let had_former_user = computer.catch_up_on_retirement(at);
        let had_leaver =
            computer.end_overlooked_leavers(rows, |_, _, released_at| released_at <= since, at)?;
        // Some assignments are ended only as a precaution, and the audit trail must not change.
        if computer.users().len() < users {
            tracing::warn!(
                machine = %machine.id,
                "the upgrade has unassigned a leaver or a previous owner; `strongroom machine show` lists the ended assignments"
            );
        }
        Ok(has_erased_row || had_former_user || had_leaver)
    })
}
