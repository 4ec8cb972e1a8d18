//! Decides from the whole file who uses a machine. A computer that is set up again leaves its old device record behind,
//! with the former owner. So may another computer of the same name. If the devices of one name have different users, only the
//! newest assigns any. The keys of the others are kept apart under their own id, unless they have its serial number.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::hash::{DefaultHasher, Hash, Hasher as _};

use strongroom_values::ids::{Invalid, KeyId, MachineId, Timestamp, UserName};
use strongroom_values::order::Order as _;
use strongroom_values::typed::lower;

use super::{ImportRecord, ImportRow};

/// Most host names and key ids that are remembered, and most rows with the id of a device.
const REMEMBERED_MAX: usize = 1_000_000;
/// Most devices of one machine that are compared. With more, none counts as the newest.
const DEVICES_MAX: usize = 64;
/// Stands for the hash of a missing serial number.
const NO_SERIAL: u64 = 0;

/// What the rows of a file say about the users of their machines. Names are stored as hashes.
#[derive(Default)]
pub(super) struct Owners {
    /// For each host name, what its keys say about their machine and user; `None` if they differ.
    keys: HashMap<u64, Option<u64>>,
    /// For each key id, whether several rows have it.
    ids: HashMap<u64, bool>,
    /// For each machine, its devices by their serial number and id.
    machines: HashMap<u64, BTreeMap<Place, Device>>,
    /// For each GUID in a list of devices, its host name; `None` if it has several.
    hosts: HashMap<u64, Option<u64>>,
    rows_of_devices: usize,
}

/// The hashes of a device's serial number and id.
type Place = (u64, u64);

#[derive(Default)]
struct Device {
    users: BTreeSet<u64>,
    /// When it was enrolled, or made its newest key.
    seen_at: Option<Timestamp>,
    /// The date and the user of its newest key that has both.
    newest_key: Option<(Timestamp, u64)>,
}

/// What a row says about its machine.
struct Claim<'a> {
    machine: &'a MachineId,
    domain: &'a str,
    users: &'a [UserName],
    made_at: Option<Timestamp>,
}

impl Owners {
    pub(super) fn learn(&mut self, row: &ImportRow, enrolled_at: Option<Timestamp>) {
        if let Some(id) =
            id_of_key(row).filter(|id| self.ids.len() < REMEMBERED_MAX || self.ids.contains_key(id))
        {
            self.ids.entry(id).and_modify(|is_repeated| *is_repeated = true).or_default();
        }
        let Some(claim) = Claim::of(row) else { return };
        let users = || claim.users.iter().map(|user| hash(user.folded()));
        if matches!(row.record, ImportRecord::Key(_))
            && (self.keys.len() < REMEMBERED_MAX || self.keys.contains_key(&claim.host()))
        {
            let says = hash((claim.id(), device_of(row).0, users().next()));
            self.keys.entry(claim.host()).or_insert(Some(says)).take_if(|known| *known != says);
        }
        if row.device.is_empty() || self.rows_of_devices >= REMEMBERED_MAX {
            return;
        }
        self.rows_of_devices += 1;
        if matches!(row.record, ImportRecord::Machine(_)) && row.device.parse::<KeyId>().is_ok() {
            self.hosts
                .entry(device_of(row).1)
                .or_insert(Some(claim.host()))
                .take_if(|known| *known != claim.host());
        }
        let device = self.machines.entry(claim.id()).or_default().entry(device_of(row)).or_default();
        device.users.extend(users());
        device.seen_at = device.seen_at.max(claim.made_at).max(enrolled_at);
        device.newest_key = device.newest_key.max(claim.made_at.zip(users().next()));
    }

    /// Whether `row` is a key whose id another row has too, or the keys of its host name differ in their user, domain or serial
    /// number.
    pub(super) fn is_contested(&self, row: &ImportRow) -> bool {
        id_of_key(row).is_some_and(|id| self.ids.get(&id) == Some(&true))
            || (matches!(row.record, ImportRecord::Key(_))
                && Claim::of(row).is_some_and(|claim| self.keys.get(&claim.host()) == Some(&None)))
    }

    /// Takes the id out of the row of a machine if the file gives it to another one too, as it may to a clone.
    pub(super) fn drop_shared_id(&self, row: &mut ImportRow) {
        if matches!(row.record, ImportRecord::Machine(_)) && self.hosts.get(&device_of(row).1) == Some(&None)
        {
            row.device.clear();
            let why = "Another computer in the file has the same device ID, so the ID is not used to match \
                keys to this computer. If one is a clone or an old entry, correct it in the source system \
                and export again.";
            row.remark.get_or_insert_with(|| Invalid::new("deviceid", why));
        }
    }

    /// When the device of `row` was enrolled, or made its newest key.
    pub(super) fn seen_at(&self, row: &ImportRow) -> Option<Timestamp> {
        let claim = Claim::of(row)?;
        let device = self.machines.get(&claim.id()).and_then(|devices| devices.get(&device_of(row)));
        device.and_then(|device| device.seen_at).max(claim.made_at)
    }

    /// Whether the machine of `row` has several devices, with the same users.
    pub(super) fn shares_name(&self, row: &ImportRow) -> bool {
        let devices = Claim::of(row).and_then(|claim| self.machines.get(&claim.id()));
        devices.is_some_and(|devices| devices.len() > 1) && self.rivals(row).is_none()
    }

    /// The devices that may be the computer of `row`, the oldest first, if their users differ.
    fn rivals(&self, row: &ImportRow) -> Option<Vec<(Place, &Device)>> {
        let devices = self.machines.get(&Claim::of(row)?.id()).filter(|_| !row.device.is_empty())?;
        let place = device_of(row);
        let own = devices.get(&place)?;
        // Different serial numbers make different machines.
        let (first, last) = if place.0 == NO_SERIAL { (1, u64::MAX) } else { (place.0, place.0) };
        let without_serial = devices.range((NO_SERIAL, 0)..=(NO_SERIAL, u64::MAX));
        let all = without_serial.chain(devices.range((first, 0)..=(last, u64::MAX)));
        let mut all: Vec<_> = all.map(|(place, device)| (*place, device)).take(DEVICES_MAX + 1).collect();
        all.order_by_key(|(_, device)| device.seen_at);
        all.iter().any(|(_, device)| device.users != own.users).then_some(all)
    }

    /// Takes the users out of `row` who must not be assigned by it, and its key away from the users of another device. With
    /// `is_by_serial`, the id of its machine is a serial number. Returns the name and the domain that such a key has left.
    pub(super) fn correct(&self, row: &mut ImportRow, is_by_serial: bool) -> Option<(MachineId, String)> {
        let (all, mut left) = (self.rivals(row)?, None);
        let is_comparable = all.len() <= DEVICES_MAX && all[0].1.seen_at.is_some();
        let newest = match all[..] {
            [.., (_, before), last] if is_comparable && before.seen_at < last.1.seen_at => Some(last),
            _ => None,
        };
        let own = device_of(row);
        let newest_key = newest.and_then(|(_, device)| device.newest_key);
        let is_newest = newest.is_some_and(|(place, _)| place == own);
        let is_same_computer =
            is_by_serial || (own.0 != NO_SERIAL && newest.is_none_or(|(place, _)| place.0 == own.0));
        match (&mut row.record, is_same_computer) {
            (ImportRecord::Key(_), _) if is_newest => return None,
            (ImportRecord::Key(key), true) => {
                // The cluster ends the assignment of an older key's user when a newer key names another.
                let is_replaced = key.made_at.zip(newest_key).is_some_and(|(own, (newer, _))| own < newer);
                if is_replaced || key.deposit.user.take().is_none() {
                    return None;
                }
            }
            (ImportRecord::Key(key), false) => {
                let name = key.deposit.machine.parts().0.to_owned();
                let by_id = row.device.parse().ok().filter(MachineId::is_source_id);
                // Entra's leftover of an earlier installation must not count as one more computer.
                if by_id.is_some() && own.0 == NO_SERIAL && newest.is_some() {
                    row.notes.is_retired = Some(true);
                }
                let apart = by_id.or_else(|| format!("{name}-{}", row.device).parse().ok());
                let named =
                    std::mem::replace(&mut key.deposit.machine, apart.unwrap_or_else(MachineId::none));
                left = Some((named, std::mem::take(&mut key.machine_domain)));
                key.deposit.user = None;
                if row.label.name.is_empty() {
                    row.label.name = name;
                }
            }
            (ImportRecord::Machine(machine), _) if is_newest => {
                // This row has no date. It would take the date from the assignment that the key has made.
                let dated = newest_key.map(|(_, user)| user);
                machine.users.retain(|user| Some(hash(user.folded())) != dated);
                return None;
            }
            (ImportRecord::Machine(machine), true) if machine.users.is_empty() => return None,
            (ImportRecord::Machine(machine), _) => {
                // Its keys in another file must not join the machine of other users.
                row.device.clear();
                if std::mem::take(&mut machine.users).is_empty() {
                    return None;
                }
            }
            (ImportRecord::Other | ImportRecord::Rejected(_), _) => return None,
        }
        let why = match newest {
            Some(_) => {
                "The users in this row are not assigned, because a newer device with the same name has \
                 other users. No action is needed if the computer was reinstalled or handed on. If they \
                 still use it, run `strongroom machine user add COMPUTER USER`."
            }
            None => {
                "No user is assigned, because several devices with this name have different users and no \
                 date shows which is the newest. Find out who uses the computer, and run `strongroom \
                 machine user add COMPUTER USER`."
            }
        };
        row.remark = Some(match row.remark.take() {
            Some(other) => Invalid::new("user", format!("{why} {other}")),
            None => Invalid::new("user", why),
        });
        left
    }
}

impl<'a> Claim<'a> {
    fn of(row: &'a ImportRow) -> Option<Self> {
        let claim = match &row.record {
            ImportRecord::Key(key) => Self {
                machine: &key.deposit.machine,
                domain: &key.machine_domain,
                users: key.deposit.user.as_slice(),
                made_at: key.made_at,
            },
            ImportRecord::Machine(machine) => Self {
                machine: &machine.machine,
                domain: &machine.description.domain,
                users: &machine.users,
                made_at: None,
            },
            ImportRecord::Other | ImportRecord::Rejected(_) => return None,
        };
        (*claim.machine != MachineId::none()).then_some(claim)
    }

    fn host(&self) -> u64 {
        hash(lower(self.machine.parts().0))
    }

    fn id(&self) -> u64 {
        hash((lower(self.machine.as_str()), lower(self.domain)))
    }
}

/// The users whom `row` names for a machine.
pub(super) fn users_of(row: &ImportRow) -> &[UserName] {
    Claim::of(row).map_or(&[], |claim| claim.users)
}

fn id_of_key(row: &ImportRow) -> Option<u64> {
    if let ImportRecord::Key(key) = &row.record { key.deposit.key_id.map(hash) } else { None }
}

/// The serial number and the id of the device of a row.
fn device_of(row: &ImportRow) -> Place {
    let serial =
        Some(row.label.serial.as_str()).filter(|serial| !serial.is_empty()).and_then(MachineId::of_serial);
    (serial.map_or(NO_SERIAL, |serial| hash(lower(serial.as_str()))), hash(lower(&row.device)))
}

fn hash(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}
