//! [`Computer`], the one row that says what a computer is now.
//!
//! Whatever would let that row grow without a bound, or changes far more often than the rest, lies beside it:
//!
//! | beside the row | why |
//! |---|---|
//! | [keys](super::keys::stored) that are replaced, large or too many | a computer may have thousands |
//! | the [history](super::reported::history) of its reports, and its [past](super::past) | they grow with time |
//! | its [last contact](super::reported::LastContact) | an unchanged check-in writes nothing else |
//! | its [exemption](mod@super::exemption) | few computers have one, and officers list them all |

use std::collections::BTreeSet;
use std::sync::Arc;

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use strongroom_values::ids::{KeyId, MachineId, Timestamp};
use strongroom_values::inventory::Description;

use super::Access;
use super::devices::agent_record::AgentRecord;
use super::keys::stored::KEYS_IN_ROW_MAX;
use super::lookup::user_term;
use super::reported::ComplianceRecord;
use crate::keys::StoredKey;
use crate::state::rows::row;
use crate::state::{RowsExt as _, State, StateError, StateExt as _, record};

/// More than a key in the row takes, with the longest names.
const KEY_MAX_BYTES: usize = 2_048;

/// A computer. Over time, several [devices](super::devices) may call under its name.
///
/// It is stored as its id, its keys, and the other fields. The parts of the row do not repeat the id.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(remote = "Self")]
pub struct Computer {
    /// Its stable id.
    #[serde(skip, default = "MachineId::none")]
    pub id: MachineId,
    /// The keys that are [stored](super::keys::stored) in this row. [`keys_of`](super::keys_of) also has the others.
    #[serde(skip)]
    pub keys: Vec<StoredKey>,
    /// How many further keys it has, not counting the archived ones.
    pub keys_apart: usize,
    /// When it was first heard of, or first imported.
    pub first_seen: Timestamp,
    /// Its users with their ties, its devices and its names.
    pub access: Access,
    /// How many computers had the same host name before this one. A name without a domain keeps meaning the first.
    pub earlier_namesakes: usize,
    /// Since when a rotation is due: one of its keys was revealed, and its device has not replaced that key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rotation_owed_since: Option<Timestamp>,
    /// The newest value that an import has given for each field. It names a computer before its device reports, and
    /// never replaces what the device has reported.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub inventory: Option<Description>,
    /// Its newest report, with the times of when that was written. [`compliance`](super::compliance) has the later ones.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub report: Option<ComplianceRecord>,
    /// What is known of its agent and its recoveries.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub agent: Option<AgentRecord>,
    /// When the last day began on which keys of it were archived, and how many were.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub archived: Option<(Timestamp, usize)>,
    /// Those of its unarchived keys that are disputed, wherever they are stored.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub disputed_keys: BTreeSet<KeyId>,
}

impl Computer {
    /// A computer that is heard of for the first time.
    pub fn first_heard_of(id: MachineId, at: Timestamp) -> Self {
        Self {
            access: Access::none(id.clone()),
            id,
            keys: Vec::new(),
            keys_apart: 0,
            first_seen: at,
            earlier_namesakes: 0,
            rotation_owed_since: None,
            inventory: None,
            report: None,
            agent: None,
            archived: None,
            disputed_keys: BTreeSet::new(),
        }
    }

    fn found_by(&self) -> Vec<Vec<u8>> {
        self.key_terms().chain(self.access.user_names().iter().map(user_term)).collect()
    }

    /// The keys that can be read in an encoded row, which may be damaged anywhere behind its id.
    pub fn keys_in(encoded: &[u8]) -> Vec<StoredKey> {
        let Ok((id,)) = record::decode_start(encoded) else { return Vec::new() };
        let search = |_| {
            let front = &encoded[..encoded.len().min(KEYS_IN_ROW_MAX * KEY_MAX_BYTES)];
            let key_at = |at: usize| record::decode_start(&[&[record::VERSION], &front[at..]].concat()).ok();
            (0..front.len()).filter_map(key_at).collect()
        };
        with_machine(record::decode_start(encoded).map_or_else(search, |(_, keys): (MachineId, _)| keys), &id)
    }
}

/// Applies `edit` to the row of the known computer `id`. Rules never write back a copy of the row, because the steps of a
/// command change different parts of it in turn.
///
/// # Errors
/// [`StateError`] if the storage fails, or the computer is unknown.
pub fn change<T>(
    state: &mut dyn State,
    id: &MachineId,
    edit: impl FnOnce(&mut Computer) -> T,
) -> Result<T, StateError> {
    state.will_change(id)?;
    let stored: Arc<Computer> = state.required_shared(&id.row_key())?;
    let mut computer = Computer::clone(&stored);
    let result = edit(&mut computer);
    if computer != *stored {
        state.put(&computer);
    }
    Ok(result)
}

#[derive(Serialize)]
struct WrittenFields<'a>(#[serde(with = "Computer")] &'a Computer);

#[derive(Deserialize)]
struct ReadFields(#[serde(with = "Computer")] Computer);

impl Serialize for Computer {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        (&self.id, &self.keys, WrittenFields(self)).serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Computer {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let (id, keys, ReadFields(mut fields)): (MachineId, _, _) = Deserialize::deserialize(deserializer)?;
        fields.access.machine = id.clone();
        Ok(Self { keys: with_machine(keys, &id), id, ..fields })
    }
}

fn with_machine(mut keys: Vec<StoredKey>, id: &MachineId) -> Vec<StoredKey> {
    keys.iter_mut().for_each(|stored| stored.key.machine = id.clone());
    keys
}

row!(Computer, Computer, |computer| computer.id.row_key(), of id; found by Self::found_by);

#[cfg(test)]
mod tests {
    use strongroom_values::ids::Role;

    use super::*;
    use crate::computers::keys::stored::KeyApart;
    use crate::computers::{key_of, recent_keys_of, required};
    use crate::dispatch::Action;
    use crate::escrow::Escrow;
    use crate::filing::rotation::ConfirmKey;
    use crate::testing::{TestReplica, escrow, machine};

    fn with_keys(count: usize) -> TestReplica {
        let mut replica = TestReplica::new();
        (1..=count as u128)
            .for_each(|number| drop(replica.apply(Role::Importer, Action::Escrow(escrow(number)))));
        replica
    }

    /// The numbers of the keys in the row, and of those apart.
    fn places(replica: &TestReplica) -> [Vec<u128>; 2] {
        let apart = replica.state.all::<KeyApart>().unwrap().into_iter().map(|apart| apart.stored).collect();
        let places = [required(&replica.state, &machine()).unwrap().keys.clone(), apart];
        assert_eq!(recent_keys_of(&replica.state, &machine()).unwrap().len(), places.concat().len());
        assert!(places.concat().iter().all(|own| key_of(&replica.state, own.key.id).unwrap() == *own));
        places.map(|keys| keys.iter().map(|stored| stored.key.id.0.as_u128()).collect())
    }

    #[test]
    fn the_row_holds_a_few_small_keys_in_use() {
        assert_eq!(places(&with_keys(KEYS_IN_ROW_MAX + 1)), [Vec::from_iter(1..=8), vec![9]]);

        let mut replica = with_keys(1);
        let with_package =
            Escrow { sealed_package: Some(escrow(2).sealed), volume: "D:".parse().unwrap(), ..escrow(2) };
        replica.apply(Role::Importer, Action::Escrow(with_package));
        replica.apply(Role::Importer, Action::EscrowPending(escrow(3)));
        assert_eq!(places(&replica), [vec![1, 3], vec![2]]);
        replica.apply(
            Role::Importer,
            Action::ConfirmKey(ConfirmKey { machine: machine(), key_id: escrow(3).key_id }),
        );
        assert_eq!(places(&replica), [vec![3], vec![2, 1]]);
    }

    #[test]
    fn the_row_has_the_id_once_and_damage_costs_only_the_key_that_it_hits() {
        let computer = required(&with_keys(3).state, &machine()).unwrap();
        let encoded = record::encode(&*computer);
        let id = machine().row_key();
        assert_eq!(encoded.windows(id.len()).filter(|bytes| *bytes == id).count(), 1);
        assert_eq!(record::decode::<Computer>(&encoded).unwrap(), *computer);

        // Behind the version, the start of the list, the id and the start of the keys.
        for at in id.len() + 4..encoded.len() {
            let mut damaged = encoded.clone();
            damaged[at] ^= 0xff;
            let intact = Computer::keys_in(&damaged).iter().filter(|key| computer.keys.contains(key)).count();
            assert!(intact >= 2, "byte {at} costs more than one key");
        }
    }
}
