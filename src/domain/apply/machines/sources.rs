//! Joining the keys and the machines of an import by their [source's id](crate::access::sources). Repeating it changes nothing.

use super::{imports, labels, merge};
use crate::access::FORMER_IDS_MAX;
use crate::access::control::need::{Joined, KeyPast};
use crate::access::names::MachineName;
use crate::access::sources::{LinkChange, SOURCE_IDS_MAX, SourceLink, source_ids_of, stated_ids_of};
use crate::access::usage::Usage;
use crate::apply::access::{access_of, edit_id};
use crate::apply::control::leave::{Leave, is_importer};
use crate::apply::keys::refile;
use crate::apply::{ApplyContext, ApplyError, MACHINES_PER_ENTRY_MAX, check_count};
use crate::command::Reply;
use crate::command::filing::{KeyPlace, REFILED_PER_ENTRY_MAX};
use crate::keys::KeyRecord;
use crate::keys::rotation::{first_keys_of, keys_of};
use crate::keys::sources::{CLAIMS_MAX, KeySources};
use crate::legacy;
use crate::reports::lookup;
use crate::state::growth::AddedRow as _;
use crate::state::{Row as _, State, StateError};
use crate::values::ids::{MachineId, RequestId};
use crate::values::refusal::Refusal;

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
    refile::for_each(links, |link| store(context, link))?;
    Ok(Reply::AccessChanged)
}

fn store<S: State>(context: &mut ApplyContext<'_, S>, link: &SourceLink) -> Result<(), ApplyError> {
    let Some(change) = link.change(context.state, context.import)? else { return Ok(()) };
    let (id, import) = (link.label.place(context.state)?.id(), context.import);
    if lookup::machine(context.state, &id)?.is_none() && !matches!(change, LinkChange::Rename(_)) {
        labels::store(context, &link.label)?;
    }
    let joined = |at| Some(Joined { source: link.source.clone(), at });
    match change {
        LinkChange::Restated => {
            return Ok(edit_id(context, &id, |access| note_import(&mut access.usage, &link.source, import))?);
        }
        LinkChange::Followed(keys) => {
            return Ok(edit_pasts(context, &keys, |key, past| past.joined = joined(key.escrowed_at))?);
        }
        LinkChange::OfNamesake(keys) => {
            // This import may have assigned the namesake's user already.
            let since = imports::log(context)?.map_or(context.at, |log| log.began_at);
            return Ok(edit_pasts(context, &keys, |_, past| past.namesake_since = Some(since))?);
        }
        LinkChange::Id(None) => {}
        LinkChange::Id(Some(before)) => {
            drop_id(context, &before, &link.source)?;
            if !first_keys_of(context.state, &before, 1)?.is_empty() {
                edit_id(context, &before, |access| note_import(&mut access.usage, &link.source, None))?;
            }
        }
        LinkChange::Join(from) => {
            let Some(leave) = Leave::for_other(context, &from, format!("its keys move to {id}"))? else {
                return Ok(());
            };
            let (keys, now) = (first_keys_of(context.state, &from, REFILED_PER_ENTRY_MAX)?, context.at);
            edit_pasts(context, &keys, |_, past| past.joined = joined(now))?;
            let ids = source_ids_of(context.state, &id)?;
            ids.iter().rev().skip(SOURCE_IDS_MAX - 1).try_for_each(|old| drop_id(context, &id, old))?;
            merge::join_keys(context, &from, &id)?;
            leave.use_up(context)?;
        }
        LinkChange::Rename(from) => {
            let Some(leave) = Leave::for_other(context, &from, format!("it is renamed to {id}"))? else {
                return Ok(());
            };
            merge::rename(context, &from, &id)?;
            leave.use_up(context)?;
        }
    }
    let mut has_room = false;
    edit_id(context, &id, |access| {
        access.former_ids.retain(|known| !known.has_host_of(&link.source));
        has_room = access.former_ids.len() < FORMER_IDS_MAX;
        if has_room {
            access.former_ids.push(link.source.clone());
            let known = access.former_ids.clone();
            access.usage.source_imports.retain(|id, _| known.iter().any(|own| own.has_host_of(id)));
            note_import(&mut access.usage, &link.source, import);
        }
    })?;
    for row in labels::serial_rows(&id, &link.source) {
        if has_room && !row.is_told {
            context.state.put(&row);
        } else {
            context.state.delete::<MachineName>(&row.key());
        }
    }
    Ok(())
}

fn note_import(usage: &mut Usage, source: &MachineId, import: Option<RequestId>) {
    let known = usage.source_imports.keys().find(|known| known.has_host_of(source));
    let imports = usage.source_imports.entry(known.unwrap_or(source).clone()).or_default();
    imports.extend(import.filter(|import| imports.len() < CLAIMS_MAX && !imports.contains(import)));
}

fn edit_pasts<S: State>(
    context: &mut ApplyContext<'_, S>,
    keys: &[KeyRecord],
    change: impl Fn(&KeyRecord, &mut KeyPast),
) -> Result<(), StateError> {
    for key in keys {
        let mut past = KeyPast::of(context.state, key.id)?;
        change(key, &mut past);
        past.put(context.state, &key.id.row_key());
    }
    Ok(())
}

/// Takes back the ids that `import` has stated for `machine`.
pub(super) fn undo<S: State>(
    context: &mut ApplyContext<'_, S>,
    import: RequestId,
    machine: &MachineId,
) -> Result<(), ApplyError> {
    if legacy::NO_SOURCE_IDS.holds(context.state)? {
        return Ok(());
    }
    for (source, mut imports) in stated_ids_of(context.state, machine)? {
        if imports.len() >= CLAIMS_MAX || !imports.contains(&import) {
            continue;
        }
        imports.retain(|other| *other != import);
        if !imports.is_empty() || !unjoin(context, machine, &source)? {
            edit_id(context, machine, |access| drop(access.usage.source_imports.insert(source, imports)))?;
        }
    }
    Ok(())
}

/// Takes `source` from `machine`, with the keys that came by it. Returns false if one of them must stay. The id then stays too,
/// because it keeps that key from the users of a namesake.
fn unjoin<S: State>(
    context: &mut ApplyContext<'_, S>,
    machine: &MachineId,
    source: &MachineId,
) -> Result<bool, ApplyError> {
    let (access, mut keys) = (access_of(context, machine)?, Vec::new());
    for known in keys_of(context.state, &context.state.required(&machine.row_key())?)? {
        let key = known.key;
        if !KeyPast::of(context.state, key.id)?.joined.is_some_and(|joined| joined.source.has_host_of(source))
        {
            continue;
        }
        if KeySources::read(context.state, key.id)?.is_vouched() || !access.rests_on_imports(&key) {
            return Ok(false);
        }
        keys.push(key);
    }
    let leave =
        match (!keys.is_empty()).then(|| Leave::for_other(context, machine, String::new())).transpose()? {
            Some(None) => return Ok(false),
            leave => leave.flatten(),
        };
    // The command comes again if a key lacks its sealing, so the id goes last.
    for key in &keys {
        refile::to_place(context, key, KeyPlace { machine: source.clone(), ..key.place() })?;
        let mut sources = KeySources::read(context.state, key.id)?;
        sources
            .claims
            .iter_mut()
            .filter(|claim| claim.machine == *machine)
            .for_each(|claim| claim.machine = source.clone());
        context.state.put(&sources);
        edit_pasts(context, std::slice::from_ref(key), |_, past| past.joined = None)?;
    }
    drop_id(context, machine, source)?;
    leave.map(|leave| leave.use_up(context)).transpose()?;
    Ok(true)
}

fn drop_id<S: State>(
    context: &mut ApplyContext<'_, S>,
    machine: &MachineId,
    source: &MachineId,
) -> Result<(), StateError> {
    labels::serial_rows(machine, source).for_each(|row| context.state.delete::<MachineName>(&row.key()));
    edit_id(context, machine, |access| {
        access.former_ids.retain(|id| !id.has_host_of(source));
        access.usage.source_imports.retain(|id, _| !id.has_host_of(source));
    })
}
