//! Joining the keys and the machines of an import by their [source's id](crate::access::sources). Repeating it changes nothing.

use super::{imports, labels, merge};
use crate::access::names::MachineName;
use crate::access::sources::{LinkChange, SourceLink};
use crate::access::{FORMER_IDS_MAX, MachineAccess};
use crate::apply::access::{access_of, edit_id};
use crate::apply::control::leave::{Leave, is_importer};
use crate::apply::{
    ApplyContext, ApplyError, MACHINES_PER_ENTRY_MAX, SALVAGED_PER_ENTRY_MAX_BYTES, check_count,
};
use crate::command::Reply;
use crate::command::filing::{REFILED_PER_ENTRY_MAX, SealingRequest};
use crate::reports::lookup;
use crate::state::{Row as _, State, StateError};
use crate::values::ids::MachineId;
use crate::values::refusal::Refusal;
use crate::values::sealed::sealed_bytes;

/// Most ids of sources that one machine keeps. Entra makes a new one with each installation, and the machine's other former ids must stay.
const SOURCE_IDS_MAX: usize = FORMER_IDS_MAX / 2;

pub(crate) fn apply<S: State>(
    context: &mut ApplyContext<'_, S>,
    links: &[SourceLink],
) -> Result<Reply, ApplyError> {
    if !is_importer(context) {
        return Err(
            Refusal::Denied(format!("role {} may not import keys and machines", context.by().role)).into()
        );
    }
    check_count("machines", links.len(), MACHINES_PER_ENTRY_MAX)?;
    links.iter().try_for_each(SourceLink::check)?;
    imports::begin(context)?;
    let mut unsealed: Vec<SealingRequest> = Vec::new();
    for link in links {
        match store(context, link) {
            Err(ApplyError::Unsealed(more)) if unsealed.is_empty() || fits_one_entry(&unsealed, &more) => {
                unsealed.extend(more);
            }
            // It asks again in the next round.
            Err(ApplyError::Unsealed(_)) => {}
            stored => stored?,
        }
    }
    if unsealed.is_empty() { Ok(Reply::AccessChanged) } else { Err(ApplyError::Unsealed(unsealed)) }
}

fn fits_one_entry(these: &[SealingRequest], more: &[SealingRequest]) -> bool {
    let bytes = these.iter().chain(more).map(|own| sealed_bytes(&own.key.sealed, &own.key.sealed_package));
    these.len() + more.len() <= REFILED_PER_ENTRY_MAX && bytes.sum::<usize>() <= SALVAGED_PER_ENTRY_MAX_BYTES
}

fn store<S: State>(context: &mut ApplyContext<'_, S>, link: &SourceLink) -> Result<(), ApplyError> {
    let Some(change) = link.change(context.state)? else { return Ok(()) };
    let id = link.label.place(context.state)?.id();
    if lookup::machine(context.state, &id)?.is_none() {
        labels::store(context, &link.label)?;
    }
    match change {
        LinkChange::Id(None) => {}
        LinkChange::Id(Some(before)) => drop_id(context, &before, &link.source)?,
        LinkChange::Join(keys) => {
            let what = format!("its keys move to {id}");
            let Some(leave) = Leave::for_other(context, &keys, what)? else { return Ok(()) };
            make_room(context, &id)?;
            merge::join_keys(context, &keys, &id)?;
            leave.use_up(context)?;
        }
    }
    Ok(add_id(context, &id, &link.source)?)
}

fn add_id<S: State>(
    context: &mut ApplyContext<'_, S>,
    machine: &MachineId,
    source: &MachineId,
) -> Result<(), StateError> {
    drop_id(context, machine, source)?;
    make_room(context, machine)?;
    if access_of(context, machine)?.former_ids.len() < FORMER_IDS_MAX {
        edit_id(context, machine, |access| access.former_ids.push(source.clone()))?;
        labels::serial_rows(machine, source)
            .filter(|row| !row.is_told)
            .for_each(|row| context.state.put(&row));
    }
    Ok(())
}

fn drop_id<S: State>(
    context: &mut ApplyContext<'_, S>,
    machine: &MachineId,
    source: &MachineId,
) -> Result<(), StateError> {
    labels::serial_rows(machine, source).for_each(|row| context.state.delete::<MachineName>(&row.key()));
    edit_id(context, machine, |access| access.former_ids.retain(|id| !id.has_host_of(source)))
}

/// Drops the oldest id of a source, if the machine has as many as it may.
fn make_room<S: State>(context: &mut ApplyContext<'_, S>, machine: &MachineId) -> Result<(), StateError> {
    let MachineAccess { mut former_ids, .. } = access_of(context, machine)?.released;
    former_ids.retain(MachineId::is_source_id);
    former_ids.iter().rev().skip(SOURCE_IDS_MAX - 1).try_for_each(|old| drop_id(context, machine, old))
}
