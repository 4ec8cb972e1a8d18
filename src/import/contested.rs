//! Finds the rows of a file that disagree with others: keys whose effect depends on their order, and a device ID that two
//! computers have.

use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash, Hasher as _};

use strongroom_values::ids::{Invalid, KeyId, MachineId};
use strongroom_values::typed::lower;

use super::{ImportRecord, ImportRow};

/// Most subjects of one kind that are remembered.
const REMEMBERED_MAX: usize = 1_000_000;

/// What the rows of a file say. Everything is stored as a hash.
#[derive(Default)]
pub(super) struct Contested {
    /// For each host name, what its keys say about their machine, device and user.
    keys: Statements,
    /// For each key ID, whether an earlier row had it.
    ids: Statements,
    /// For each GUID in a list of devices, its host name.
    hosts: Statements,
}

/// For each subject, what the rows say about it; `None` if they differ.
#[derive(Default)]
struct Statements(HashMap<u64, Option<u64>>);

impl Statements {
    fn add(&mut self, subject: impl Hash, says: impl Hash) {
        let (subject, says) = (hash(subject), hash(says));
        if self.0.len() < REMEMBERED_MAX || self.0.contains_key(&subject) {
            self.0.entry(subject).or_insert(Some(says)).take_if(|known| *known != says);
        }
    }

    fn differ(&self, subject: impl Hash) -> bool {
        self.0.get(&hash(subject)) == Some(&None)
    }
}

impl Contested {
    pub(super) fn learn(&mut self, row: &ImportRow) {
        match &row.record {
            ImportRecord::Key(key) => {
                let deposit = &key.deposit;
                if let Some(id) = deposit.key_id {
                    let is_repeated = self.ids.0.contains_key(&hash(id));
                    self.ids.add(id, is_repeated);
                }
                if deposit.machine != MachineId::none() {
                    let names =
                        [deposit.machine.as_str(), &key.machine_domain, &row.label.serial, &row.device];
                    self.keys.add(
                        host(&deposit.machine),
                        (names.map(lower), &deposit.user.as_ref().map(|user| user.folded())),
                    );
                }
            }
            ImportRecord::Machine(machine) if row.device.parse::<KeyId>().is_ok() => {
                self.hosts.add(lower(&row.device), host(&machine.machine));
            }
            _ => {}
        }
    }

    /// Whether `row` is a key whose ID another row has too, or the keys of its host name differ in their user, domain, serial
    /// number or device.
    pub(super) fn is_contested(&self, row: &ImportRow) -> bool {
        let ImportRecord::Key(key) = &row.record else { return false };
        key.deposit.key_id.is_some_and(|id| self.ids.differ(id))
            || self.keys.differ(host(&key.deposit.machine))
    }

    /// Takes the ID out of the row of a machine if the file gives it to another one too, as it may to a clone.
    pub(super) fn drop_shared_id(&self, row: &mut ImportRow) {
        if matches!(row.record, ImportRecord::Machine(_)) && self.hosts.differ(lower(&row.device)) {
            row.device.clear();
            let why = "Another computer in the file has the same device ID, so the ID is not used to match \
                keys to this computer. If one is a clone or an old entry, correct it in the source system \
                and export again.";
            row.remark.get_or_insert_with(|| Invalid::new("deviceid", why));
        }
    }
}

fn host(machine: &MachineId) -> String {
    lower(machine.parts().0)
}

fn hash(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}
