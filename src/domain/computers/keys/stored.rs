//! Where the keys of a computer are stored. No rule needs to know, because all of them read and write keys through this file.
//!
//! | place | keys |
//! |---|---|
//! | the [row of the computer](Computer::keys) | those in use, as long as they are few and small |
//! | [apart](KeyApart) | the others: replaced keys, keys with a package, and any beyond [`KEYS_IN_ROW_MAX`] |
//! | apart, and archived | old keys, which an escrow does not read however many there are |
//!
//! The id of a key is a [term](crate::state::terms), which leads to its [location](KeyLocation). Each function fails only if the storage does, or if a row is
//! missing that another refers to.

use serde::{Deserialize, Serialize};
use strongroom_values::ids::{KeyId, MachineId};
use strongroom_values::key_state::KeyState;
use strongroom_values::order::Order as _;
use uuid::Uuid;

use super::secrets;
use crate::computers::{Computer, change, lookup};
use crate::keys::{FIND_ROWS_MAX, KEYS_PER_MACHINE_MAX, KeyRecord, StoredKey};
use crate::state::rows::{joined, row, terminated};
use crate::state::terms::{Hit, TermKind};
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

impl KeyApart {
    /// What its row key has between the computer and the id. Of a computer's keys, the newest comes first.
    fn rank(&self) -> Vec<u8> {
        joined(vec![u8::from(self.is_archived)], &(u64::MAX - self.stored.key.position.index).to_be_bytes())
    }

    fn row_key(machine: &MachineId, rank: &[u8], id: KeyId) -> Vec<u8> {
        joined(joined(terminated(machine.as_str()), rank), id.0.as_bytes())
    }

    fn found_by(&self) -> Vec<Vec<u8>> {
        let key = &self.stored.key;
        vec![
            TermKind::Key.of(&[key.id.0.as_bytes(), &self.rank()]),
            secrets::term(key.fingerprint, Some(key.id)),
        ]
    }
}

row!(KeyApart, KeyApart, |apart| Self::row_key(&apart.stored.key.machine, &apart.rank(), apart.stored.key.id),
    of stored.key.machine; found by Self::found_by);

/// Where the key with an id is stored.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyLocation {
    /// The key.
    pub id: KeyId,
    /// Its computer.
    pub machine: MachineId,
    /// Its [rank](KeyApart::rank); empty if it is in the row of the computer.
    rank: Vec<u8>,
}

impl KeyLocation {
    /// That of the key with this id, if there is one.
    pub fn of(rows: &dyn Rows, id: KeyId) -> Result<Option<Self>, StateError> {
        rows.rows(&TermKind::Key.of(&[id.0.as_bytes()]), None, 1)?.pop().map(Self::of_hit).transpose()
    }

    /// That of a hit of the kind [`TermKind::Key`].
    pub fn of_hit(Hit { term, machine, .. }: Hit) -> Result<Self, StateError> {
        let parts = term.get(1..).and_then(<[u8]>::split_first_chunk);
        let (id, rank) = parts.ok_or_else(|| StateError("the id of a stored key is damaged".into()))?;
        Ok(Self { id: KeyId(Uuid::from_bytes(*id)), machine, rank: rank.to_vec() })
    }

    /// Whether the key is archived.
    pub fn is_archived(&self) -> bool {
        self.rank.first() == Some(&1)
    }

    /// The key.
    pub fn read(&self, rows: &dyn Rows) -> Result<StoredKey, StateError> {
        if let Some(row_key) = self.apart() {
            return Ok(rows.required::<KeyApart>(&row_key)?.stored);
        }
        let computer = lookup::required(rows, &self.machine)?;
        computer.keys.iter().find(|stored| stored.key.id == self.id).cloned().ok_or_else(|| missing(self.id))
    }

    fn required(rows: &dyn Rows, id: KeyId) -> Result<Self, StateError> {
        Self::of(rows, id)?.ok_or_else(|| missing(id))
    }

    fn apart(&self) -> Option<Vec<u8>> {
        (!self.rank.is_empty()).then(|| KeyApart::row_key(&self.machine, &self.rank, self.id))
    }
}

fn missing(id: KeyId) -> StateError {
    StateError(format!("the key {id} is missing, although another row refers to it").into())
}

impl Computer {
    /// The terms of the keys in its row.
    pub(crate) fn key_terms(&self) -> impl Iterator<Item = Vec<u8>> {
        let keys = self.keys.iter().map(|stored| &stored.key);
        keys.flat_map(|key| [TermKind::Key.of(&[key.id.0.as_bytes()]), secrets::term(key.fingerprint, None)])
    }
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

/// The key with this id, with its history.
pub fn stored_key(rows: &dyn Rows, id: KeyId) -> Result<Option<StoredKey>, StateError> {
    KeyLocation::of(rows, id)?.map(|location| location.read(rows)).transpose()
}

/// The key with this id.
pub fn key(rows: &dyn Rows, id: KeyId) -> Result<Option<KeyRecord>, StateError> {
    Ok(stored_key(rows, id)?.map(|stored| stored.key))
}

/// The key with this id, which must be there.
pub fn key_of(rows: &dyn Rows, id: KeyId) -> Result<StoredKey, StateError> {
    KeyLocation::required(rows, id)?.read(rows)
}

/// The key with this id, if it is one of `machine` and is not archived.
pub(crate) fn unarchived_key(
    rows: &dyn Rows,
    machine: &MachineId,
    id: KeyId,
) -> Result<Option<StoredKey>, StateError> {
    let location = KeyLocation::of(rows, id)?.filter(|own| own.machine == *machine && !own.is_archived());
    location.map(|location| location.read(rows)).transpose()
}

/// The keys after `after` (`None` for all), in the order of ids; at most `limit` of them.
pub fn keys_after(rows: &dyn Rows, after: Option<KeyId>, limit: usize) -> Result<Vec<KeyRecord>, StateError> {
    // No term of a key is followed by so many of these bytes.
    let after = after.map(|id| TermKind::Key.of(&[id.0.as_bytes(), &[u8::MAX; 5]]));
    let page = rows.rows(&TermKind::Key.of(&[]), after.as_deref(), limit)?;
    page.into_iter().map(|hit| Ok(KeyLocation::of_hit(hit)?.read(rows)?.key)).collect()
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
    debug_assert!(!matches!(KeyLocation::of(state, stored.key.id), Ok(Some(_))), "the id is taken");
    place(state, stored, is_archived)
}

/// Deletes a key, but not its past or its sources. Returns it, and whether it was archived.
pub fn remove_key(state: &mut dyn State, id: KeyId) -> Result<(StoredKey, bool), StateError> {
    let location = KeyLocation::required(state, id)?;
    let stored = location.read(state)?;
    take_out(state, &location)?;
    Ok((stored, location.is_archived()))
}

/// Applies `edit` to a stored key. It must leave alone its id and its computer.
pub fn change_key<T>(
    state: &mut dyn State,
    id: KeyId,
    edit: impl FnOnce(&mut StoredKey) -> T,
) -> Result<T, StateError> {
    let location = KeyLocation::required(state, id)?;
    let before = location.read(state)?;
    let mut stored = before.clone();
    let result = edit(&mut stored);
    debug_assert_eq!((stored.key.id, &stored.key.machine), (id, &location.machine));
    if stored != before {
        take_out(state, &location)?;
        place(state, stored, location.is_archived())?;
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

fn take_out(state: &mut dyn State, location: &KeyLocation) -> Result<(), StateError> {
    let apart = location.apart();
    // What is left of a damaged disk may have a key without its computer.
    if lookup::is_known(state, &location.machine)? {
        change(state, &location.machine, |computer| {
            computer.disputed_keys.remove(&location.id);
            computer.keys.retain(|stored| stored.key.id != location.id);
            let is_counted = apart.is_some() && !location.is_archived();
            computer.keys_apart = computer.keys_apart.saturating_sub(usize::from(is_counted));
        })?;
    }
    apart.iter().for_each(|row_key| state.delete::<KeyApart>(row_key));
    Ok(())
}
