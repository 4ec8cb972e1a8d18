//! The machines that the key of a reveal has belonged to.
//!
//! A record names the machine that had the key at that moment. If reports went by that alone, a person could move a key to their
//! own computer, look at it, and move it back unseen.

use std::collections::BTreeSet;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher, Hash};

use strongroom_values::ids::{KeyId, MachineId};
use strongroom_values::typed::lower;

use crate::computers::names::find_by_name;
use crate::computers::{self, recent_keys_of};
use crate::keys::KeyRecord;
use crate::keys::past::KeyPast;
use crate::keys::sources::{KeySources, SecretRecord};
use crate::state::RowsExt as _;
use crate::state::keyed::Keyed;
use crate::state::{Rows, StateError};

/// Pasts of keys that are read at once.
const PAGE_PASTS: usize = 1_024;

/// The machines that have or have had the key `id`, which a record places on the machine `named`. One that was renamed or
/// merged is there with both ids. This reads three rows for a key that has never moved.
pub(crate) fn machines_of_key(
    rows: &dyn Rows,
    id: KeyId,
    named: Option<&MachineId>,
) -> Result<Vec<MachineId>, StateError> {
    let (mut machines, mut left) = (Vec::new(), Vec::from_iter(named.cloned()));
    for key in bearers(rows, id, named)? {
        left.extend(KeyPast::of(rows, key.id)?.machines);
        machines.push(key.machine);
    }
    for former in left {
        if !machines.contains(&former) {
            machines.extend(ids_of_today(rows, &former)?);
        }
    }
    Ok(machines)
}

/// The keys that have left each machine: the pasts of all keys, the other way round.
#[derive(Debug, Default)]
pub struct KeysThatLeft(Vec<(u32, KeyId)>);

impl KeysThatLeft {
    /// Reads the whole table [`KeyPast`](crate::state::Table::KeyPast). Most keys that were imported from Intune have a row there.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails.
    pub fn read(rows: &dyn Rows) -> Result<Self, StateError> {
        let (mut left, mut after) = (Vec::new(), None);
        while let page = rows.rows::<Keyed<KeyPast>>(&[], after.as_deref(), PAGE_PASTS)?
            && let Some(last) = page.last()
        {
            for past in &page {
                let id = uuid::Uuid::from_slice(&past.key).map_err(|error| StateError(error.into()))?;
                left.extend(
                    past.machines.iter().map(|machine| (hash_of(&lower(machine.as_str())), KeyId(id))),
                );
            }
            after = Some(last.key.clone());
        }
        left.sort_unstable();
        Ok(Self(left))
    }

    /// Those of the machine whose id is `name` in lower case, and rarely others.
    fn of(&self, name: &String) -> impl Iterator<Item = KeyId> {
        let hash = hash_of(name);
        let from = &self.0[self.0.partition_point(|(own, _)| *own < hash)..];
        from.iter().take_while(move |(own, _)| *own == hash).map(|(_, key)| *key)
    }
}

/// The reverse of [`machines_of_key`]: each request that it relates to some machines has one of these names or keys.
pub(crate) struct Whereabouts {
    /// In lower case.
    pub names: BTreeSet<String>,
    pub keys: BTreeSet<KeyId>,
}

impl Whereabouts {
    /// Those of the machines with these `ids`, in any case.
    pub fn of(rows: &dyn Rows, ids: &[String], left: &KeysThatLeft) -> Result<Self, StateError> {
        let (mut names, mut keys) = (BTreeSet::from_iter(ids.iter().map(|id| lower(id))), Vec::new());
        let mut known = Vec::from_iter(ids.iter().filter_map(|id| MachineId::try_from(id.clone()).ok()));
        for name in ids.iter().filter_map(|id| MachineId::called(id).ok()) {
            known.extend(
                find_by_name(rows, &name)?.into_iter().filter(|id| !known.contains(id)).collect::<Vec<_>>(),
            );
        }
        for id in &known {
            let Some(computer) = computers::machine(rows, id)? else { continue };
            names.extend(computer.access.former_ids.iter().map(|id| lower(id.as_str())));
            keys.extend(computers::keys::stored::first_keys_of(rows, id, usize::MAX)?);
        }
        for id in names.iter().flat_map(|name| left.of(name)) {
            keys.extend(computers::key(rows, id)?);
        }
        let mut ids = BTreeSet::from_iter(keys.iter().map(|key| key.id));
        for key in keys {
            ids.extend(SecretRecord::read(rows, key.fingerprint)?.former_ids);
        }
        Ok(Self { names, keys: ids })
    }
}

/// Values that collide on purpose only make a search read more.
pub(super) fn hash_of(value: &impl Hash) -> u32 {
    BuildHasherDefault::<DefaultHasher>::new().hash_one(value) as u32
}

/// The keys that have the id `id`, or had it before a correction gave them another.
fn bearers(rows: &dyn Rows, id: KeyId, named: Option<&MachineId>) -> Result<Vec<KeyRecord>, StateError> {
    let mut keys = Vec::from_iter(computers::key(rows, id)?);
    let mut others = KeySources::read(rows, id)?.rivals;
    // No row is left under the id that a key had while it was disputed.
    if let Some(named) = named.filter(|_| keys.is_empty()) {
        for machine in ids_of_today(rows, named)? {
            others.extend(recent_keys_of(rows, &machine)?.iter().map(|known| known.key.id));
        }
    }
    for other in others {
        if let Some(key) = computers::key(rows, other)?
            && SecretRecord::read(rows, key.fingerprint)?.former_ids.contains(&id)
        {
            keys.push(key);
        }
    }
    Ok(keys)
}

/// `id`, and the ids of the machines that had it before a rename or a merge.
fn ids_of_today(rows: &dyn Rows, id: &MachineId) -> Result<Vec<MachineId>, StateError> {
    let mut ids = vec![id.clone()];
    for machine in find_by_name(rows, id)? {
        if computers::access(rows, &machine)?.is_some_and(|access| access.former_ids.contains(id)) {
            ids.push(machine);
        }
    }
    Ok(ids)
}
