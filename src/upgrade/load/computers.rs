//! Joins the rows that earlier releases had about a computer, and those about a key.

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use strongroom_domain::computers::devices::agent_record::AgentRecord;
use strongroom_domain::computers::keys::stored::KeyApart;
use strongroom_domain::computers::reported::ComplianceRecord;
use strongroom_domain::computers::{Access, Computer};
use strongroom_domain::keys::{KeyHistory, KeyRecord, StoredKey};
use strongroom_domain::state::keyed::{Keyed, KeyedRow};
use strongroom_domain::state::{StateError, Table, record};
use strongroom_rows::Tables;
use strongroom_values::ids::{MachineId, Timestamp, UserName};
use strongroom_values::inventory::Description;

use super::{HOST, OldRow, decode, hosted, unreadable};
use crate::old::access::Evidence;
use crate::old::{self, edit};

/// The plain list of users of a computer that has no assignments, as up to level 11.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct ListedUsers(pub Vec<(UserName, Timestamp)>);

impl KeyedRow for ListedUsers {
    const TABLE: Table = Table::Upgrade;
}

impl ListedUsers {
    pub fn row_key(machine: &MachineId) -> Vec<u8> {
        [b"list of ", &machine.row_key()[..]].concat()
    }
}

#[derive(Deserialize)]
struct Machine {
    id: MachineId,
    users: Vec<UserName>,
    users_seen_at: Vec<Timestamp>,
    first_seen: Timestamp,
    rotation_owed_since: Option<Timestamp>,
}

#[derive(Deserialize)]
struct Inventory {
    description: Description,
}

#[derive(Deserialize)]
struct Namesake {
    earlier_namesakes: usize,
}

#[derive(Deserialize)]
struct Origin {
    made_at: Timestamp,
}

/// Loads a computer without its keys, which [`load_key`] stores apart. A damaged description, report or agent record costs no
/// more than itself, and is reported by [`check_part`].
pub(super) fn load_computer(old: &dyn Tables, row: &mut OldRow<'_>) -> Result<(), StateError> {
    let (machine, key): (Machine, _) = (decode(row.table, "MachineRecord", row.value)?, row.key);
    let hosted = |table: u8| -> Result<_, StateError> {
        let value = old.get(HOST, &[&[table], key].concat())?;
        value.map(|value| Ok(hosted(&value)?.1)).transpose().map_err(unreadable(HOST))
    };
    let mut computer = Computer {
        keys_apart: old.range(7, &[key, &[0]].concat(), None, usize::MAX)?.len(),
        rotation_owed_since: machine.rotation_owed_since,
        inventory: part(old, 28, key).ok().flatten().map(|row: Inventory| row.description),
        report: part(old, 21, key).ok().flatten(),
        agent: hosted(150).ok().flatten().and_then(|agent| edit::read(&agent).ok()),
        ..Computer::first_heard_of(machine.id.clone(), machine.first_seen)
    };
    if let Some(value) = old.get(38, key)? {
        let access = edit::tree("MachineAccess", &value).map_err(unreadable(38))?;
        computer.earlier_namesakes =
            edit::read::<Namesake>(&access).map_err(unreadable(38))?.earlier_namesakes;
        let (access, evidence) = Evidence::split(access, hosted(38)?).map_err(unreadable(38))?;
        computer.access = Access { machine: machine.id.clone(), ..access };
        row.add(&Keyed { key: Evidence::row_key(&machine.id), row: evidence });
    } else if !machine.users.is_empty() {
        let users = ListedUsers(machine.users.into_iter().zip(machine.users_seen_at).collect());
        row.add(&Keyed { key: ListedUsers::row_key(&machine.id), row: users });
    }
    row.add(&computer);
    Ok(())
}

/// Loads a key, whichever other rows are damaged. [`check_part`] reports those.
pub(super) fn load_key(old: &dyn Tables, row: &mut OldRow<'_>) -> Result<(), StateError> {
    let key: KeyRecord = decode(row.table, "KeyRecord", row.value)?;
    let listed = old.get(7, &[key.machine.as_str().as_bytes(), &[0], row.key].concat());
    let is_archived = matches!(listed, Ok(None));
    let history = part(old, 18, row.key).ok().flatten().unwrap_or_default();
    let made_at = part(old, 32, row.key).ok().flatten().map(|origin: Origin| origin.made_at);
    row.add(&KeyApart { stored: StoredKey { key, history, made_at }, is_archived });
    Ok(())
}

/// Fails if a row that is loaded with its computer or its key is damaged.
pub(super) fn check_part(&OldRow { table, value, .. }: &OldRow<'_>) -> Result<(), StateError> {
    let name = || old::type_of(table).map_err(unreadable(table));
    match table {
        18 => decode::<KeyHistory>(table, name()?, value).map(drop),
        21 => decode::<ComplianceRecord>(table, name()?, value).map(drop),
        28 => decode::<Inventory>(table, name()?, value).map(drop),
        32 => decode::<Origin>(table, name()?, value).map(drop),
        _ => hosted(value)
            .and_then(|(_, agent)| edit::read::<AgentRecord>(&agent))
            .map(drop)
            .map_err(unreadable(HOST)),
    }
}

fn part<T: DeserializeOwned>(old: &dyn Tables, table: u8, key: &[u8]) -> Result<Option<T>, StateError> {
    let name = old::type_of(table).map_err(unreadable(table))?;
    old.get(table, key)?.map(|value| decode(table, name, &value)).transpose()
}

/// The tables in which any release has stored keys.
pub const TABLES_WITH_KEYS: [u8; 3] = [6, Table::Computer as u8, Table::KeyApart as u8];

/// The keys in a single row of `table` that any release may have stored. The row may be damaged.
pub fn keys_in_row(table: u8, value: &[u8]) -> Vec<KeyRecord> {
    let keys = match table {
        6 if old::is_old(value) => return Vec::from_iter(old::decode("KeyRecord", value)),
        _ if table == Table::Computer as u8 => Computer::keys_in(value),
        _ if table == Table::KeyApart as u8 => {
            Vec::from_iter(record::decode_start(value).map(|row: KeyApart| row.stored))
        }
        _ => Vec::new(),
    };
    keys.into_iter().map(|stored| stored.key).collect()
}
