//! How a machine is used: what each of its devices has seen. These are the added fields of
//! [`MachineAccess`](super::MachineAccess).

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::assignments::EndCause;
use super::imports::Repetitions;
use super::listings::{Listing, Stated};
use super::lost_users::LostUser;
use super::renames::Renames;
use crate::state::Table;
use crate::state::growth::AddedRow;
use crate::values::ids::{DeviceId, KeyId, MachineId, RequestId, Timestamp, UserName, VolumeId};
use crate::values::typed::lower;

/// Most people of one device. The one who has not signed in for longest is forgotten first, but never the main user.
pub const PEOPLE_MAX: usize = 256;
/// Most names under which a Windows agent reports one user: the SID, the UPN and the account name.
pub(crate) const ACCOUNT_NAMES_MAX: usize = 3;

/// A machine that only imports have named may have no such row.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Usage {
    /// The machine.
    pub machine: MachineId,
    /// One for each known device, and one for all callers whose certificates were issued by hand.
    pub installations: Vec<Installation>,
    /// The keys of the drives that were locked when they were last reported.
    pub locked: Vec<LockedKey>,
    /// The devices that the assignments of officers are for.
    pub orders: Vec<Order>,
    /// The serial number that imports know, if a device has stated another since.
    pub listed_serial: Option<MachineId>,
    /// The upgrade to level 13, if the machine is older. Before it, the sign-ins of a removed person left no trace.
    pub observed_since: Timestamp,
    /// The rules on approvals that named users whom the machine has forgotten.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub former_users: Vec<FormerUser>,
    /// The users whom imports would have ended, had a second person agreed. They do not get the keys of those imports.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub waiting_ends: BTreeMap<UserName, WaitingTime>,
    /// The patterns for approvals that match what imports have called the machine. They count for the keys that were imported in that
    /// time, also if the name itself waits.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub imported_needs: Option<(WaitingTime, Vec<String>)>,
    /// The first imports that have stated each id of a source. It falls with them, and stays if it is missing here.
    /// An id that the machine has lost is here while its keys are.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub source_imports: BTreeMap<MachineId, Vec<RequestId>>,
    /// The import that gave the machine its unit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unit_import: Option<RequestId>,
    /// Entra's devices that imports have listed under its name.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub listings: Vec<Stated<Listing>>,
    /// The users that only a salvage has told of.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub lost_users: Vec<LostUser>,
    /// The start of the last retirement that an import began.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retired_by_import_at: Option<Timestamp>,
    /// The imports whose statements were dropped as repetitions.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub repetitions: Vec<Repetitions>,
    /// Its lost renames.
    #[serde(default, skip_serializing_if = "Renames::is_empty")]
    pub renames: Renames,
}

/// The time in which imports wait for a second person.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct WaitingTime {
    /// The start of the first of them.
    pub since: Timestamp,
    /// When the last request expires.
    pub until: Timestamp,
}

impl WaitingTime {
    pub(crate) fn with(self, other: Self) -> Self {
        Self { since: self.since.min(other.since), until: self.until.max(other.until) }
    }
}

/// The system behind one device. A key pair is stored on the system drive, so a reinstallation brings a new device.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Installation {
    /// The device; `None` for the callers whose certificates were issued by hand.
    pub device: Option<DeviceId>,
    /// Its last call. It may be half a day old, but it is after the first call of any device that has come before it.
    pub heard_at: Timestamp,
    /// When it came, if the machine had another installation before. A device that has sent the key of an earlier system
    /// drive has the time of that one.
    pub began_at: Option<Timestamp>,
    /// The later device that has sent one of its keys, while this one was silent.
    pub successor: Option<DeviceId>,
    /// It has enrolled with a computer certificate that vouches for its name.
    pub has_certificate: bool,
    /// An officer has revoked it.
    pub is_revoked: bool,
    /// The keys that a person had seen before it sent them.
    pub learnt: Vec<KeyId>,
    /// The host name in its last report, in lower case; may be empty.
    pub name: String,
    /// The serial number that it has stated.
    pub serial: Option<MachineId>,
    /// It names its users day by day, and not only with each new key.
    pub counts_days: bool,
    /// When it had been used on enough days to know its users better than an import.
    pub settled_at: Option<Timestamp>,
    /// Those who have signed in.
    pub accounts: Vec<Account>,
}

/// One person on one device. Each of the names has an assignment of its own, by which the person is found.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Account {
    /// Its SID and its UPN, if it has them, and last the name that lists show.
    pub names: Vec<UserName>,
    /// Its last sign-in.
    pub last: Timestamp,
    /// The last days with a sign-in, counted from 1970, in order.
    pub days: Vec<u64>,
    /// The drives that were locked at each of its sign-ins; `None` until a report has named it.
    pub never_opened: Option<Vec<VolumeId>>,
    /// Only an importer has named it, with a single key.
    pub is_from_importer: bool,
}

/// The key of a locked drive.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LockedKey {
    /// The key.
    pub key_id: KeyId,
    /// The drive, as the report names it.
    pub volume: VolumeId,
    /// The first report since the drive was last open.
    pub since: Timestamp,
}

/// The devices for which an officer has assigned a user. The user gets their keys, even if they have proved nothing.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Order {
    /// The user.
    pub user: UserName,
    /// The devices.
    pub devices: Vec<DeviceId>,
}

impl AddedRow for Usage {
    const TABLE: u8 = Table::Access as u8;

    fn machine(&self) -> Option<&MachineId> {
        Some(&self.machine)
    }
}

impl Usage {
    pub(crate) fn none(machine: MachineId) -> Self {
        Self {
            machine,
            installations: Vec::new(),
            locked: Vec::new(),
            orders: Vec::new(),
            listed_serial: None,
            observed_since: Timestamp(0),
            former_users: Vec::new(),
            waiting_ends: BTreeMap::new(),
            imported_needs: None,
            source_imports: BTreeMap::new(),
            unit_import: None,
            listings: Vec::new(),
            lost_users: Vec::new(),
            retired_by_import_at: None,
            repetitions: Vec::new(),
            renames: Renames::default(),
        }
    }

    pub(crate) fn of(&self, device: Option<DeviceId>) -> Option<&Installation> {
        self.installations.iter().find(|own| own.device == device)
    }

    /// The installation of `device`, which is added if it is new.
    pub(crate) fn entry(&mut self, device: Option<DeviceId>) -> &mut Installation {
        let place = self.installations.iter().position(|own| own.device == device).unwrap_or_else(|| {
            self.installations.push(Installation { device, ..Installation::default() });
            self.installations.len() - 1
        });
        &mut self.installations[place]
    }

    /// Whether another device than `device` calls its computer `name`.
    pub(crate) fn has_other_named(&self, device: Option<DeviceId>, name: &str) -> bool {
        let (name, mut others) =
            (host_of(name), self.installations.iter().filter(|own| own.device != device));
        device.is_some() && !name.is_empty() && others.any(|own| own.name == name)
    }

    pub(crate) fn locked(&self, key: KeyId) -> Option<&LockedKey> {
        self.locked.iter().find(|locked| locked.key_id == key)
    }

    pub(crate) fn order_for(&self, user: &UserName) -> Option<&Order> {
        self.orders.iter().find(|order| order.user == *user)
    }

    /// Whether an undo of `import` changes it. The machine may have dropped that import's statement as a repetition.
    pub fn rests_on(&self, import: RequestId) -> bool {
        self.witnesses().any(|own| own == import)
    }

    /// The imports on which its unit, its ids and its guesses rest.
    pub(crate) fn witnesses(&self) -> impl Iterator<Item = RequestId> {
        let of_guesses = self.renames.guesses.iter().flat_map(|own| [own.placed_by.all(), own.said_by.all()]);
        self.source_imports.values().flatten().chain(of_guesses.flatten()).chain(&self.unit_import).copied()
    }

    /// Whether it has one of these `names`.
    pub fn mentions(&self, names: &[UserName]) -> bool {
        let accounts = self.installations.iter().flat_map(|own| &own.accounts).flat_map(|own| &own.names);
        let ordered = self.orders.iter().map(|order| &order.user);
        accounts.chain(ordered).chain(self.waiting_ends.keys()).any(|user| names.contains(user))
            || self.lost_users.iter().any(|own| own.is_called(names))
            || self.repetitions.iter().flat_map(|own| &own.statement.users).any(|user| names.contains(user))
    }
}

impl Installation {
    pub(crate) fn account_of(&self, user: &UserName) -> Option<&Account> {
        self.accounts.iter().find(|account| account.names.contains(user))
    }
}

impl Account {
    pub(crate) fn sid(&self) -> Option<&UserName> {
        self.names.iter().find(|name| name.is_sid())
    }

    /// Whether `names` are of this account. Where both have a SID, it decides.
    pub(crate) fn is_called(&self, names: &[UserName]) -> bool {
        match (self.sid(), names.iter().find(|name| name.is_sid())) {
            (Some(own), Some(other)) => own == other,
            _ => self.names.iter().any(|name| names.contains(name)),
        }
    }
}

/// The host name in `name`, as it is compared.
pub(crate) fn host_of(name: &str) -> String {
    MachineId::called(name).map(|id| lower(id.parts().0)).unwrap_or_default()
}

/// A pattern that named a user whom the machine has forgotten.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FormerUser {
    /// The pattern.
    pub pattern: String,
    /// The end of that user's assignment.
    pub end: (Timestamp, EndCause),
}
