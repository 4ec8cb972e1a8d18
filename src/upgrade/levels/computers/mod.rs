//! Gives each computer the rows that levels up to 12 lack. Levels 13 and 14 derived those whenever they read such a
//! computer, and stored them only with its first change, so data of every level may still need this.

mod level_11;
mod level_12;

use strongroom_domain::access::records::releases::note_former_users;
use strongroom_domain::access::records::usage::Usage;
use strongroom_domain::access::{Computer, MachineAccess, lookup};
use strongroom_domain::machines::{MachineRecord, UserMachine};
use strongroom_domain::state::features::FeatureLevelRecord;
use strongroom_domain::state::keyed::KeyedRow as _;
use strongroom_domain::state::rows::ONLY_ROW;
use strongroom_domain::state::{Row as _, RowsExt as _, State, StateError, StateExt as _};
use strongroom_values::ids::Timestamp;

pub(super) use self::level_12::infer_erased_row;

const PAGE_MACHINES: usize = 512;

/// Converts the computers that are older than level 13.
pub(super) fn convert(state: &mut dyn State) -> Result<(), StateError> {
    let (FeatureLevelRecord { raised_at, .. }, mut after) = (state.required(ONLY_ROW)?, None);
    while let page = state.rows::<MachineRecord>(&[], after.as_deref(), PAGE_MACHINES)?
        && let Some(last) = page.last()
    {
        after = Some(last.key());
        for machine in page.iter().filter(|machine| machine.first_seen <= raised_at) {
            if Usage::read(state, &machine.key())?.is_none() {
                convert_one(state, machine, raised_at)?;
            }
        }
    }
    Ok(())
}

fn convert_one(
    state: &mut dyn State,
    machine: &MachineRecord,
    raised_at: Timestamp,
) -> Result<(), StateError> {
    let access = match lookup::access(state, &machine.id)? {
        Some(access) => access,
        None => {
            let access = level_11::convert(state, machine)?;
            if access == MachineAccess::none(machine.id.clone()) {
                return Ok(());
            }
            state.put(&access);
            access
        }
    };
    let stored = Computer::of(state, access, None)?;
    let mut inferred = stored.clone();
    level_12::infer_usage(&mut inferred, state, raised_at)?;
    level_12::infer_closed_keys(&mut inferred, state, raised_at)?;
    // As with any assignment that expires, the users that the computer lists follow at its next change. That change finds
    // their rows in the index, but not those of their other names.
    let names = machine.user_names(Some(&inferred));
    for gone in machine.user_names(Some(&stored)).iter().filter(|name| !names.contains(name)) {
        state.delete::<UserMachine>(&UserMachine::row_key(gone, &machine.id));
    }
    note_former_users(state, &inferred.assignments, &stored.assignments)?;
    if inferred.row != stored.row {
        state.put(&inferred.row);
    }
    if inferred.usage != stored.usage {
        inferred.usage.put(state, &machine.key());
    }
    Ok(())
}
