//! Salvages what another history knows about ties: which have ended, and which a restore need not suspend any longer.

use std::collections::BTreeSet;

use strongroom_values::ids::{KeyId, MachineId, Timestamp, UserName};

use super::machines::find_machine;
use crate::computers::edit::edit;
use crate::computers::{self, access_of};
use crate::context::Context;
use crate::people::UserNames;
use crate::state::StateError;
use crate::state::keyed::KeyedRow as _;
use crate::state::rows::ONLY_ROW;
use crate::ties::assignments::Assignment;
use crate::ties::suspension::Suspension;

/// Repeats the ends in `lost`, an assignment on the computer `name` in the source. Returns whether anything changed.
pub(super) fn end(
    context: &mut Context<'_>,
    name: &MachineId,
    lost: &Assignment,
) -> Result<bool, StateError> {
    // A rename or a move may be lost too, so the keys say more than the name.
    let mut machines = BTreeSet::from_iter(find_machine(context, name)?.map(|machine| machine.id.clone()));
    for tie in &lost.ties {
        machines.extend(computers::key(context.state, tie.key)?.map(|key| key.machine));
    }
    let (now, mut has_changed) = (context.at, false);
    let names = UserNames::in_force(context.state, &lost.user)?;
    for machine in machines {
        edit(context, &machine, |access| {
            let before = access.assignments.clone();
            // A source may have named the person again under another of their names.
            let mut lost = lost.clone();
            let others = before
                .iter()
                .filter(|own| names.have(own) && !lost.is_called(std::slice::from_ref(&own.user)));
            let others = Vec::from_iter(others.map(|own| own.user.clone()));
            lost.other_names.extend(others);
            access.assignments.repeat_ends(&lost, now);
            has_changed |= access.assignments != before;
        })?;
    }
    Ok(has_changed)
}

/// Resumes those of the suspended `ties` of `user` that the cluster has too. The source had them at the time `at`. Returns
/// whether there were any.
pub(super) fn resume(
    context: &mut Context<'_>,
    (user, ties): (&UserName, &[KeyId]),
    at: Timestamp,
) -> Result<bool, StateError> {
    let Some(suspension) =
        Suspension::read(context.state, ONLY_ROW)?.filter(|suspension| at > suspension.state_at)
    else {
        return Ok(false);
    };
    let Some(key) =
        ties.iter().find_map(|key| computers::key(context.state, *key).transpose()).transpose()?
    else {
        return Ok(false);
    };
    let (mut assignments, mut has_changed) = (access_of(context, &key.machine)?.assignments, false);
    for tie in assignments.current_mut().filter(|own| own.user == *user).flat_map(|own| &mut own.ties) {
        if tie.confirmed_at <= suspension.at && ties.contains(&tie.key) {
            (tie.confirmed_at, has_changed) = (context.at.max(Timestamp(suspension.at.0 + 1)), true);
        }
    }
    edit(context, &key.machine, |access| access.assignments = assignments)?;
    Ok(has_changed)
}
