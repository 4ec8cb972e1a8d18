//! Where the keys of a computer are stored. No rule needs to know, because all of them read and write keys through this file.
//!
//! | place | keys |
//! |---|---|
//! | the [row of the computer](Computer::keys) | those in use, as long as they are few and small |
//! | [apart](KeyApart) | the others: replaced keys, keys with a package, and any beyond [`KEYS_IN_ROW_MAX`] |
//! | apart, and archived | old keys, which an escrow does not read however many there are |
//!
//! The [`KeyIndex`] leads from the id of a key to its computer. Each function fails only if the storage does, or if a row is
//! missing that another refers to.

use serde::{Deserialize, Serialize};
use strongroom_values::ids::{KeyId, MachineId};
use strongroom_values::key_state::KeyState;
use strongroom_values::order::Order as _;

use crate::computers::{Computer, change, lookup};
use crate::keys::{FIND_ROWS_MAX, KEYS_PER_MACHINE_MAX, KeyIndex, KeyRecord, StoredKey};
use crate::state::rows::{joined, row, terminated};
use crate::state::{Rows, RowsExt as _, State, StateError, StateExt as _};

/// Most keys in the row of a computer.
pub const KEYS_IN_ROW_MAX: usize = 8;
/// The longest sealed secret in that row. Recovery passwords and generated passphrases are far shorter.
const SEALED_IN_ROW_MAX_BYTES: usize = 256;

/// A key that is not in the row of its computer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Fields", into = "Fields")]
pub struct KeyApart {
    /// The key.
    pub stored: StoredKey,
    /// Whether it is archived.
    pub is_archived: bool,
}

type Fields = (MachineId, StoredKey, bool);

impl From<Fields> for KeyApart {
    fn from((machine, mut stored, is_archived): Fields) -> Self {
        stored.key.machine = machine;
        Self { stored, is_archived }
    }
}

impl From<KeyApart> for Fields {
    fn from(KeyApart { stored, is_archived }: KeyApart) -> Self {
        (stored.key.machine.clone(), stored, is_archived)
    }
}

fn prefix(machine: &MachineId, is_archived: bool) -> Vec<u8> {
    joined(terminated(machine.as_str()), &[u8::from(is_archived)])
}

/// The row key of a [`KeyApart`]. Of a computer's keys, the newest comes first.
fn row_key(index: &KeyIndex) -> Vec<u8> {
    let age = (u64::MAX - index.position.index).to_be_bytes();
    joined(joined(prefix(&index.machine, index.is_archived), &age), index.id.0.as_bytes())
}

row!(KeyApart, KeyApart, |apart| row_key(&KeyIndex::of(&apart.stored.key, apart.is_archived)), of stored.key.machine);

impl Computer {
    /// How many keys it has, not counting the archived ones.
    pub fn key_count(&self) -> usize {
        self.keys.len() + self.keys_apart
    }

    /// The first `limit` of those keys, in any state.
    pub fn unarchived_keys(&self, rows: &dyn Rows, limit: usize) -> Result<Vec<StoredKey>, StateError> {
        let mut keys = Vec::from_iter(self.keys.iter().take(limit).cloned());
        if self.keys_apart > 0 && keys.len() < limit {
            let apart: Vec<KeyApart> = rows.rows(&prefix(&self.id, false), None, limit - keys.len())?;
            keys.extend(apart.into_iter().map(|apart| apart.stored));
        }
        keys.order_by_key(|stored| stored.key.id);
        Ok(keys)
    }
}

/// The key that `index` leads to.
pub fn indexed_key(rows: &dyn Rows, index: &KeyIndex) -> Result<StoredKey, StateError> {
    let computer = if index.is_archived { None } else { lookup::machine(rows, &index.machine)? };
    match computer.iter().flat_map(|computer| &computer.keys).find(|stored| stored.key.id == index.id) {
        Some(stored) => Ok(stored.clone()),
        None => Ok(rows.required::<KeyApart>(&row_key(index))?.stored),
    }
}

/// The key with this id, with its history.
pub fn stored_key(rows: &dyn Rows, id: KeyId) -> Result<Option<StoredKey>, StateError> {
    rows.shared(&id.row_key())?.map(|index| indexed_key(rows, &index)).transpose()
}

/// The key with this id.
pub fn key(rows: &dyn Rows, id: KeyId) -> Result<Option<KeyRecord>, StateError> {
    Ok(stored_key(rows, id)?.map(|stored| stored.key))
}

/// The key with this id, which must be there.
pub fn key_of(rows: &dyn Rows, id: KeyId) -> Result<StoredKey, StateError> {
    indexed_key(rows, &*rows.required_shared(&id.row_key())?)
}

/// The key with this id, if it is one of `machine` and is not archived.
pub(crate) fn unarchived_key(
    rows: &dyn Rows,
    machine: &MachineId,
    id: KeyId,
) -> Result<Option<StoredKey>, StateError> {
    let index = rows.shared::<KeyIndex>(&id.row_key())?;
    let index = index.filter(|index| index.machine == *machine && !index.is_archived);
    index.map(|index| indexed_key(rows, &index)).transpose()
}

/// The keys after `after` (`None` for all), in the order of ids; at most `limit` of them.
pub fn keys_after(rows: &dyn Rows, after: Option<KeyId>, limit: usize) -> Result<Vec<KeyRecord>, StateError> {
    let page: Vec<KeyIndex> = rows.rows(&[], after.map(|id| id.row_key()).as_deref(), limit)?;
    page.iter().map(|index| Ok(indexed_key(rows, index)?.key)).collect()
}

/// The keys of `machine` that may still open something, in the order of their ids. Keys that are archived, disputed or
/// withdrawn are not among them.
pub fn keys_of(rows: &dyn Rows, machine: &MachineId) -> Result<Vec<StoredKey>, StateError> {
    let mut keys = recent_keys_of(rows, machine)?;
    keys.retain(|known| !known.key.state.is_disputed_or_withdrawn());
    Ok(keys)
}

/// As [`keys_of`], with the disputed and the withdrawn ones.
pub fn recent_keys_of(rows: &dyn Rows, machine: &MachineId) -> Result<Vec<StoredKey>, StateError> {
    lookup::machine(rows, machine)?
        .map_or(Ok(Vec::new()), |computer| computer.unarchived_keys(rows, KEYS_PER_MACHINE_MAX))
}

/// The newest `limit` archived keys of `machine`, in any state.
pub fn archived_keys_of(
    rows: &dyn Rows,
    machine: &MachineId,
    limit: usize,
) -> Result<Vec<StoredKey>, StateError> {
    let archived: Vec<KeyApart> = rows.rows(&prefix(machine, true), None, limit)?;
    Ok(archived.into_iter().map(|apart| apart.stored).collect())
}

/// All keys of `machine`, with the newest [`FIND_ROWS_MAX`] archived ones, in the order of their ids.
pub fn all_keys_of(rows: &dyn Rows, machine: &MachineId) -> Result<Vec<StoredKey>, StateError> {
    let mut keys = recent_keys_of(rows, machine)?;
    keys.extend(archived_keys_of(rows, machine, FIND_ROWS_MAX)?);
    keys.order_by_key(|known| known.key.id);
    Ok(keys)
}

/// Up to `limit` keys of `machine`, in any state. Once these are gone, the next call gives others.
pub fn first_keys_of(
    rows: &dyn Rows,
    machine: &MachineId,
    limit: usize,
) -> Result<Vec<KeyRecord>, StateError> {
    let Some(computer) = lookup::machine(rows, machine)? else { return Ok(Vec::new()) };
    let mut keys = computer.unarchived_keys(rows, limit)?;
    if keys.len() < limit {
        keys.extend(archived_keys_of(rows, machine, limit - keys.len())?);
    }
    Ok(keys.into_iter().map(|stored| stored.key).collect())
}

/// Stores a key of a known computer under an unused id.
pub fn add_key(state: &mut dyn State, stored: StoredKey, is_archived: bool) -> Result<(), StateError> {
    state.put_new(&KeyIndex::of(&stored.key, is_archived));
    place(state, stored, is_archived)
}

/// Deletes a key, but not its past or its sources. Returns it, and whether it was archived.
pub fn remove_key(state: &mut dyn State, id: KeyId) -> Result<(StoredKey, bool), StateError> {
    let index: KeyIndex = state.required(&id.row_key())?;
    let stored = indexed_key(state, &index)?;
    take_out(state, &index)?;
    state.delete::<KeyIndex>(&id.row_key());
    Ok((stored, index.is_archived))
}

/// Applies `edit` to a stored key. It must leave alone what the [`KeyIndex`] has.
pub fn change_key<T>(
    state: &mut dyn State,
    id: KeyId,
    edit: impl FnOnce(&mut StoredKey) -> T,
) -> Result<T, StateError> {
    let index: KeyIndex = state.required(&id.row_key())?;
    let before = indexed_key(state, &index)?;
    let mut stored = before.clone();
    let result = edit(&mut stored);
    debug_assert_eq!(KeyIndex::of(&stored.key, index.is_archived), index);
    if stored != before {
        take_out(state, &index)?;
        place(state, stored, index.is_archived)?;
    }
    Ok(result)
}

fn place(state: &mut dyn State, stored: StoredKey, is_archived: bool) -> Result<(), StateError> {
    let StoredKey { key, history, .. } = &stored;
    let may_be_in_row = history.replaced_by.is_none()
        && key.sealed_package.is_none()
        && key.sealed.ciphertext.len() <= SEALED_IN_ROW_MAX_BYTES;
    let apart = change(state, &key.machine.clone(), |computer| {
        if stored.key.state == KeyState::Disputed && !is_archived {
            computer.disputed_keys.insert(stored.key.id);
        }
        if may_be_in_row && !is_archived && computer.keys.len() < KEYS_IN_ROW_MAX {
            let at = computer.keys.partition_point(|other| other.key.id < stored.key.id);
            computer.keys.insert(at, stored);
            return None;
        }
        computer.keys_apart += usize::from(!is_archived);
        Some(KeyApart { stored, is_archived })
    })?;
    apart.iter().for_each(|apart| state.put(apart));
    Ok(())
}

fn take_out(state: &mut dyn State, index: &KeyIndex) -> Result<(), StateError> {
    // What is left of a damaged disk may have a key without its computer.
    let is_apart = !lookup::is_known(state, &index.machine)?
        || change(state, &index.machine, |computer| {
            computer.disputed_keys.remove(&index.id);
            let is_apart = computer.keys.extract_if(.., |stored| stored.key.id == index.id).count() == 0;
            computer.keys_apart =
                computer.keys_apart.saturating_sub(usize::from(is_apart && !index.is_archived));
            is_apart
        })?;
    if is_apart {
        state.delete::<KeyApart>(&row_key(index));
    }
    Ok(())
}
