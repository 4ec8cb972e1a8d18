//! What releases up to 0.4.0 have stored about the users of a computer. They had no ties, and inferred who gets a key from
//! these fields. The loader moves them out of today's rows into [`Evidence`], which `levels::computers` uses and deletes.

use std::collections::BTreeMap;

use rmpv::Value;
use serde::{Deserialize, Serialize};
use strongroom_domain::callers::reason::{EndCause, Reason};
use strongroom_domain::computers::Access;
use strongroom_domain::salvage::Change;
use strongroom_domain::state::Table;
use strongroom_domain::state::keyed::KeyedRow;
use strongroom_domain::ties::assignments::{AssignedBy, Assignment, End, Imports};
use strongroom_rows::encoding::FormatError;
use strongroom_values::ids::{
    DeviceId, Identity, KeyId, MachineId, RequestId, Timestamp, UserName, VolumeId,
};
use uuid::Uuid;

use super::edit::{field, items, read, remove, set, tree_of};

/// The import of a statement about an erased person.
pub(crate) const FORGOTTEN: RequestId = RequestId(Uuid::max());

/// The old fields of a computer's two rows.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Evidence {
    /// One for each name of a person.
    pub assignments: Vec<OldAssignment>,
    pub imports: Vec<Statement>,
    /// `None` up to level 12, and afterwards until the computer's first change.
    #[serde(default)]
    pub usage: Option<OldUsage>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct OldAssignment {
    pub user: UserName,
    pub source: OldSource,
    pub last: Timestamp,
    /// When the cluster learnt of it.
    pub rights_from: Timestamp,
    /// Expiry was worked out at each read, so an assignment without an end may have expired.
    pub end: Option<End>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) enum OldSource {
    Device(Option<DeviceId>),
    Import {
        /// The last import that named or dropped the user.
        run: RequestId,
    },
    Officer(Identity),
}

/// What one row of an import said.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Statement {
    pub import: RequestId,
    pub at: Timestamp,
    pub users: Vec<UserName>,
    pub has_new_key: bool,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct OldUsage {
    pub installations: Vec<OldInstallation>,
    /// The devices that each assignment by an officer covers.
    pub orders: Vec<Order>,
    /// The days of use before this time were made up by an earlier upgrade.
    pub observed_since: Timestamp,
    /// The users whom an import would have replaced, had that been approved.
    pub waiting_ends: BTreeMap<UserName, Unread>,
    /// The users that only a salvage has found.
    pub lost_users: Vec<Unread>,
    pub renames: Renames,
    /// The Entra devices that imports have listed under the computer's name.
    pub listings: Vec<Stated<Listing>>,
}

/// A fact, with the imports that have stated it.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Stated<T> {
    pub fact: T,
    pub imports: Vec<RequestId>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Listing {
    pub device: Uuid,
    /// Hashes of the names of its users.
    pub users: Vec<Uuid>,
    pub tie: Link,
}

/// How the row of a device was matched to the computer.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub(crate) enum Link {
    /// Not at all: it only had the same name.
    Namesake,
    Own,
    Serial,
}

impl Listing {
    /// Whether its row has assigned `user` to the computer.
    pub fn assigns(&self, user: &UserName) -> bool {
        let hash = RequestId::derived(&[b"listed user", user.folded().as_bytes()]).0;
        self.tie != Link::Namesake && self.users.contains(&hash)
    }
}

/// A record of which only the existence matters.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Unread {}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct OldInstallation {
    pub device: Option<DeviceId>,
    pub accounts: Vec<OldAccount>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct OldAccount {
    /// The one that lists show is last.
    pub names: Vec<UserName>,
    pub last: Timestamp,
    /// The latest days with a sign-in, counted from 1970, in ascending order.
    pub days: Vec<u64>,
    /// The drives that were locked at each of its sign-ins.
    pub never_opened: Option<Vec<VolumeId>>,
    /// Only an importer has named it, together with a single key.
    pub is_from_importer: bool,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Order {
    pub user: UserName,
    pub devices: Vec<DeviceId>,
}

/// Why the record may hold two computers.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Renames {
    pub lost: Vec<LostRename>,
    /// When an officer last reviewed the record. Its users had to be named again afterwards.
    pub sorted_at: Option<Timestamp>,
    /// The keys that have stayed in doubt.
    pub unsorted: Vec<KeyId>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct LostRename {
    pub is_sorted: bool,
}

/// The old fields of a key's past.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct KeyEvidence {
    /// It was imported while a change of owner awaited approval.
    pub user_waits_since: Option<Timestamp>,
    /// It belongs to another computer with the same name.
    pub namesake: Option<Unread>,
    /// The Entra devices that imports have listed for it.
    pub devices: Vec<Stated<Uuid>>,
}

impl KeyedRow for Evidence {
    const TABLE: Table = Table::Upgrade;
}

impl KeyedRow for KeyEvidence {
    const TABLE: Table = Table::Upgrade;
}

impl Evidence {
    pub fn row_key(machine: &MachineId) -> Vec<u8> {
        [b"users of ", &machine.row_key()[..]].concat()
    }

    /// Splits the plain records of a computer's two rows. Today's row gets one assignment for each name, and no ties.
    pub fn split(mut row: Value, usage: Option<Value>) -> Result<(Access, Self), FormatError> {
        #[derive(Deserialize)]
        struct ClosedKey {
            key_id: KeyId,
        }
        let evidence = Self { usage: usage.as_ref().map(read).transpose()?, ..read(&row)? };
        if let (Value::Map(fields), Some(Value::Map(more))) = (&mut row, usage.map(without_evidence)) {
            fields.extend(more);
        }
        for closed in items(&mut row, "closed_keys") {
            *closed = tree_of(&read::<ClosedKey>(closed)?.key_id);
        }
        let assignments = evidence.assignments.iter().map(|old| old.converted(&evidence.imports));
        set(&mut row, "assignments", &Vec::from_iter(assignments));
        set(&mut row, "imports", &first_and_last(evidence.imports.iter().map(|row| row.import)));
        set(&mut row, "object_keys", &[(); 0].as_slice());
        Ok((read(&row)?, evidence))
    }
}

impl KeyEvidence {
    pub fn row_key(key: &[u8]) -> Vec<u8> {
        [b"past of ", key].concat()
    }

    /// Takes the old fields out of the plain record of a key's past.
    pub fn take(past: &mut Value) -> Result<Option<Self>, FormatError> {
        let old: Self = read(past)?;
        remove(past, &["user_waits_since", "namesake", "devices"]);
        Ok((old.is_doubted() || !old.devices.is_empty()).then_some(old))
    }

    pub fn is_doubted(&self) -> bool {
        self.user_waits_since.is_some() || self.namesake.is_some()
    }
}

impl OldAssignment {
    /// Today's assignment for this one name, without ties.
    pub fn converted(&self, statements: &[Statement]) -> Assignment {
        let (source, last, ended_by) = match &self.source {
            OldSource::Device(device) => (AssignedBy::Device(*device), self.last, None),
            OldSource::Officer(officer) => (AssignedBy::Officer(officer.clone()), self.last, None),
            OldSource::Import { run } => {
                let ended_by = matches!(self.end, Some((_, EndCause::NewerImport))).then_some(*run);
                let naming = statements.iter().filter(|row| row.users.contains(&self.user));
                let imports = naming.map(|row| row.import).chain(ended_by.is_none().then_some(*run));
                let source = AssignedBy::Import { imports: first_and_last(imports), object: None };
                (source, self.rights_from, ended_by)
            }
        };
        Assignment {
            last,
            end: self.end,
            ended_by,
            ..Assignment::new(self.user.clone(), source, self.rights_from)
        }
    }
}

fn first_and_last(imports: impl Iterator<Item = RequestId>) -> Imports {
    let mut imports = imports.filter(|import| *import != FORGOTTEN);
    let first = imports.next();
    Imports(first.into_iter().chain(imports.filter(|import| Some(*import) != first).last()).collect())
}

impl Renames {
    pub fn doubts(&self, key: KeyId) -> bool {
        self.lost.iter().any(|lost| !lost.is_sorted) || self.unsorted.contains(&key)
    }
}

/// Removes the fields of [`OldUsage`] from the plain record of a computer's second row, and those that nothing needs.
fn without_evidence(mut usage: Value) -> Value {
    let row = &mut usage;
    remove(row, &["orders", "observed_since", "waiting_ends", "lost_users", "repetitions", "renames"]);
    remove(row, &["machine", "retired_by_import_at", "listings"]);
    for installation in items(row, "installations") {
        remove(installation, &["counts_days", "settled_at", "accounts"]);
    }
    usage
}

/// Gives the plain record of a denial today's nearest reason. The audit line keeps the old words.
pub(crate) fn convert_denial(denial: &mut Value) {
    if let [_, reason] = items(denial, "NotTheirs") {
        *reason = match reason.as_str() {
            Some("MainUser") => tree_of(&Reason::SignedIn),
            Some("Locked" | "BeforeTheirTime" | "Unconfirmed" | "OtherInstallation") => {
                tree_of(&Reason::OtherKey)
            }
            _ => return,
        };
    }
}

/// Converts the plain record of a salvaged change.
pub(crate) fn convert_change(change: &mut Value) -> Result<(), FormatError> {
    #[derive(Deserialize)]
    struct Renamed {
        to: MachineId,
        keys: Vec<KeyId>,
    }
    #[derive(Deserialize)]
    struct Misfiled {
        key_id: KeyId,
        from: MachineId,
        to: Option<MachineId>,
    }
    // The two kinds that are gone have put a record in doubt, which kept a purge from deleting its keys.
    let held = |machine, keys| tree_of(&Change::KeysInUse { machine, keys, is_lasting: true });
    if let Some(renamed) = field(change, "MachineRenamed") {
        let Renamed { to, keys } = read(renamed)?;
        *change = held(to, keys);
    } else if let Some(misfiled) = field(change, "KeyMisfiled") {
        let Misfiled { key_id, from, to } = read(misfiled)?;
        *change = held(to.unwrap_or(from), vec![key_id]);
    } else if let Some(past) = field(change, "MachinePast") {
        remove(past, &["former_ids", "first_seen", "users"]);
    } else if let Some(past) = field(change, "KeyGuarded").and_then(|guarded| field(guarded, "past")) {
        KeyEvidence::take(past)?;
    } else if let Some(old) = field(change, "AssignmentEnded").and_then(|ended| field(ended, "assignment")) {
        *old = tree_of(&read::<OldAssignment>(old)?.converted(&[]));
    }
    Ok(())
}
