//! Matches imported keys to computers by [source id](super), the id that a computer has in Entra,
//! Fleet or Jamf. A key that arrives without a computer name is stored under that id, and moves to its computer once a
//! row links the id to a name. Repeating a command changes nothing.

use strongroom_values::ids::{MachineId, RequestId};

use super::{LinkChange, SourceLink};
use crate::callers::roles;
use crate::computers::access::{FORMER_IDS_MAX, SOURCE_IDS_MAX};
use crate::computers::edit::edit;
use crate::computers::names::{MachineName, aliases};
use crate::computers::{
    self, Access, MACHINES_PER_ENTRY_MAX, access_of, first_keys_of, keys_of, source_ids_of, stated_ids_of,
};
use crate::context::{ApplyError, Context, check_count};
use crate::filing::refile::{self, REFILED_PER_ENTRY_MAX};
use crate::import_log::limit::ChangePermit;
use crate::import_log::{self, is_importer};
use crate::keys::past::{Joined, KeyPast};
use crate::keys::sealer::KeyPlace;
use crate::keys::sources::{CLAIMS_MAX, KeySources};
use crate::keys::{KEYS_PER_MACHINE_MAX, KeyRecord};
use crate::naming::{labels, merge};
use crate::state::keyed::KeyedRow as _;
use crate::state::{Row as _, StateError, StateExt as _};

pub(crate) fn apply(context: &mut Context<'_>, links: &[SourceLink]) -> Result<(), ApplyError> {
    if !is_importer(context) {
        return Err(roles::role_refusal(context.by().role, "import keys and machines").into());
    }
    check_count("machines", links.len(), MACHINES_PER_ENTRY_MAX)?;
    links.iter().try_for_each(SourceLink::check)?;
    import_log::begin(context)?;
    refile::for_each(&uncontested(context, links)?, |link| store(context, link))?;
    Ok(())
}

/// Filters out links that give one GUID to two computers, which would take the GUID's keys from each other endlessly.
fn uncontested<'l>(
    context: &Context<'_>,
    links: &'l [SourceLink],
) -> Result<Vec<&'l SourceLink>, StateError> {
    let mut claims = Vec::new();
    for link in links {
        let guid = link.source.guid().filter(|_| !link.lacks_machine());
        claims.push((guid, link.label.place(context.state)?.id(), link));
    }
    let consistent = claims.iter().filter(|(guid, machine, link)| {
        claims.iter().filter(|other| guid.is_some() && other.0 == *guid).all(|(_, other_machine, other)| {
            let mut serials = link.label.serial.iter().zip(&other.label.serial);
            other_machine == machine && serials.all(|(one, two)| one.has_host_of(two))
        })
    });
    Ok(consistent.map(|(_, _, link)| *link).collect())
}

/// Applies the [`LinkChange`] that `link` causes, if any.
fn store(context: &mut Context<'_>, link: &SourceLink) -> Result<(), ApplyError> {
    let Some(change) = link.change(context.state, import_log::current(context))? else { return Ok(()) };
    let (id, import) = (link.label.place(context.state)?.id(), import_log::current(context));
    if computers::machine(context.state, &id)?.is_none() && !matches!(change, LinkChange::Rename(_)) {
        labels::store(context, &link.label)?;
    }
    let joined = |at| Some(Joined { source: link.source.clone(), at, has_left: false });
    match change {
        LinkChange::Restated => {
            return Ok(edit(context, &id, |access| note_import(access, &link.source, import))?);
        }
        LinkChange::Followed(keys) => {
            return Ok(edit_pasts(context, &keys, |key, past| past.joined = joined(key.escrowed_at))?);
        }
        LinkChange::Id(None) => {}
        LinkChange::Id(Some(before)) => {
            match detach_id(context, &before, &link.source, format!("keys move to {id}"))? {
                Detached::Waits => return Ok(()),
                Detached::Never => drop_id(context, &before, &link.source)?,
                Detached::Done => {}
            }
            if !first_keys_of(context.state, &before, 1)?.is_empty() {
                edit(context, &before, |access| note_import(access, &link.source, None))?;
            }
            // The id's keys are stored under the id itself again. The second pass moves them to the row's computer.
            return store(context, link);
        }
        LinkChange::Join(from) => {
            let Some(permit) = ChangePermit::for_other(context, &from, format!("its keys move to {id}"))?
            else {
                return Ok(());
            };
            let (keys, now) = (first_keys_of(context.state, &from, REFILED_PER_ENTRY_MAX)?, context.at);
            edit_pasts(context, &keys, |_, past| past.joined = joined(now))?;
            let ids = source_ids_of(context.state, &id)?;
            ids.iter().rev().skip(SOURCE_IDS_MAX - 1).try_for_each(|old| free_id(context, &id, old))?;
            merge::join_keys(context, &from, &id)?;
            permit.use_up(context)?;
        }
        LinkChange::Rename(from) => {
            let Some(permit) = ChangePermit::for_other(context, &from, format!("it is renamed to {id}"))?
            else {
                return Ok(());
            };
            merge::rename(context, &from, &id)?;
            permit.use_up(context)?;
        }
    }
    forget_unused_ids(context, &id)?;
    let mut has_room = false;
    edit(context, &id, |access| {
        access.former_ids.retain(|former_id| !former_id.has_host_of(&link.source));
        has_room = access.former_ids.len() < FORMER_IDS_MAX;
        if has_room {
            access.former_ids.push(link.source.clone());
            note_import(access, &link.source, import);
        }
    })?;
    for row in aliases::alias_rows(&id, &link.source) {
        if has_room && !row.is_told {
            context.state.put(&row);
        } else {
            context.state.delete::<MachineName>(&row.key());
        }
    }
    Ok(())
}

/// Adds `import` to the imports that support the id `source`, up to [`CLAIMS_MAX`].
fn note_import(computer: &mut Access, source: &MachineId, import: Option<RequestId>) {
    let stored_id = computer.source_imports.keys().find(|stored_id| stored_id.has_host_of(source));
    let imports = computer.source_imports.entry(stored_id.unwrap_or(source).clone()).or_default();
    imports.extend(import.filter(|import| imports.len() < CLAIMS_MAX && !imports.contains(import)));
}

fn edit_pasts(
    context: &mut Context<'_>,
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

/// Removes the support of `import` from the source ids of `machine`, and detaches the ids that no other import
/// supports. Returns false if that waits for approval.
pub(crate) fn undo(
    context: &mut Context<'_>,
    import: RequestId,
    machine: &MachineId,
) -> Result<bool, ApplyError> {
    for (source, mut imports) in stated_ids_of(context.state, machine)? {
        if !imports.contains(&import) {
            continue;
        }
        imports.retain(|other| *other != import);
        match imports.is_empty().then(|| detach_id(context, machine, &source, String::new())).transpose()? {
            Some(Detached::Waits) => return Ok(false),
            Some(Detached::Done) => {}
            Some(Detached::Never) | None => {
                edit(context, machine, |access| drop(access.source_imports.insert(source, imports)))?;
            }
        }
    }
    Ok(true)
}

enum Detached {
    Done,
    /// The change waits for approval.
    Waits,
    /// The id cannot be detached, because a device or an officer has confirmed that one of its keys belongs here.
    Never,
}

/// Removes the id `source` from `machine`, and moves the keys that were matched by that id back to a record named after
/// the id. `description` appears in the request for approval, if one is needed.
fn detach_id(
    context: &mut Context<'_>,
    machine: &MachineId,
    source: &MachineId,
    description: String,
) -> Result<Detached, ApplyError> {
    let (access, mut keys) = (access_of(context, machine)?, Vec::new());
    for stored in keys_of(context.state, machine)? {
        let key = stored.key;
        if !KeyPast::of(context.state, key.id)?
            .joined
            .is_some_and(|joined| joined.source.has_host_of(source) && !joined.has_left)
        {
            continue;
        }
        if KeySources::read(context.state, key.id)?.is_vouched() || !access.rests_on_imports(&key) {
            return Ok(Detached::Never);
        }
        keys.push(key);
    }
    let permit = match (!keys.is_empty())
        .then(|| ChangePermit::for_other(context, machine, description))
        .transpose()?
    {
        Some(None) => return Ok(Detached::Waits),
        permit => permit.flatten(),
    };
    // The command is repeated if it cannot move all keys at once, so the id is removed last.
    for key in &keys {
        refile::move_to_place(context, key, KeyPlace { machine: source.clone(), ..key.place() })?;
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
    permit.map(|permit| permit.use_up(context)).transpose()?;
    Ok(Detached::Done)
}

/// Once `machine` has had many source ids, forgets those that it no longer has and that matched none of its keys.
fn forget_unused_ids(context: &mut Context<'_>, machine: &MachineId) -> Result<(), StateError> {
    if stated_ids_of(context.state, machine)?.len() < FORMER_IDS_MAX {
        return Ok(());
    }
    let mut used = source_ids_of(context.state, machine)?;
    for key in first_keys_of(context.state, machine, KEYS_PER_MACHINE_MAX)? {
        used.extend(KeyPast::of(context.state, key.id)?.joined.map(|joined| joined.source));
    }
    edit(context, machine, |access| {
        access.source_imports.retain(|id, _| used.iter().any(|used_id| used_id.has_host_of(id)))
    })
}

fn drop_id(context: &mut Context<'_>, machine: &MachineId, source: &MachineId) -> Result<(), StateError> {
    free_id(context, machine, source)?;
    edit(context, machine, |access| {
        access.source_imports.retain(|id, _| !id.has_host_of(source));
        access.objects.retain(|object| Some(object.id) != source.guid());
    })
}

/// Stops `source` from resolving to `machine`. Unlike after [`drop_id`], an undo still finds the keys that it matched.
fn free_id(context: &mut Context<'_>, machine: &MachineId, source: &MachineId) -> Result<(), StateError> {
    aliases::alias_rows(machine, source).for_each(|row| context.state.delete::<MachineName>(&row.key()));
    edit(context, machine, |access| access.former_ids.retain(|id| !id.has_host_of(source)))
}
