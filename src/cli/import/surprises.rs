//! Remarks about imported keys that would surprise people who look for them later. The import goes on.

use std::collections::HashMap;
use std::hash::{DefaultHasher, Hasher as _};

use strongroom_client::Deposit;
use strongroom_domain::values::ids::MachineId;
use strongroom_domain::values::secrets::SecretKind;
use strongroom_domain::values::typed::lower;

/// Most volumes and machines that are compared. Further ones in a large file are not.
const COMPARED_MAX: usize = 1_000_000;

/// Compares the keys of a file.
#[derive(Default)]
pub(super) struct Surprises {
    /// For each hashed volume, its hashed user and the line that names him.
    users: HashMap<u64, (u64, u64)>,
    /// For each hashed machine, its hashed device and the line that names it.
    devices: HashMap<u64, (u64, u64)>,
}

impl Surprises {
    /// The remark about the key on this line, if there is one. `device` is the id of the device in the file.
    pub(super) fn of(&mut self, line: u64, key: &Deposit, serial: &str, device: &str) -> Option<String> {
        // Different serial numbers make different machines.
        let machine = (lower(key.machine.as_str()), MachineId::of_serial(&lower(serial)));
        // Keys without a machine have nothing to do with each other.
        let has_machine = key.machine != MachineId::none();
        if has_machine
            && !device.is_empty()
            && let Some(before) = differs(&mut self.devices, hash(&machine), hash(&lower(device)), line)
        {
            return Some(format!(
                "machine {} is another device on line {before}: if it was not only set up anew, keep them apart by --map machine=COLUMN with the id of the device",
                key.machine
            ));
        }
        if key.kind == SecretKind::BitlockerPassword && key.key_id.is_none() {
            return Some(
                "this BitLocker key has no key_id: the one on a locked screen will not find it".to_owned(),
            );
        }
        let user = hash(&key.user.as_ref().filter(|_| has_machine)?.folded());
        let before = differs(&mut self.users, hash(&(machine, key.volume.folded())), user, line)?;
        Some(format!("machine {} has another user on line {before}: are they two machines?", key.machine))
    }
}

/// Notes `value` for `key`. Returns the earlier line with another value, if there is one.
fn differs(known: &mut HashMap<u64, (u64, u64)>, key: u64, value: u64, line: u64) -> Option<u64> {
    if known.len() >= COMPARED_MAX && !known.contains_key(&key) {
        return None;
    }
    known.insert(key, (value, line)).filter(|(before, _)| *before != value).map(|(_, line)| line)
}

fn hash(value: &impl std::hash::Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

#[cfg(test)]
mod tests {
    use strongroom_domain::values::secret::Secret;

    use super::*;

    fn key(machine: &str, user: Option<&str>, kind: SecretKind) -> Deposit {
        Deposit {
            machine: machine.parse().unwrap(),
            volume: "C:".parse().unwrap(),
            kind,
            key_id: None,
            secret: Secret::from(String::new()),
            package: None,
            user: user.map(|user| user.parse().unwrap()),
            pending: false,
        }
    }

    #[test]
    fn a_key_without_an_id_and_a_machine_of_two_people_are_told() {
        let mut surprises = Surprises::default();
        let mut told =
            |line, machine: &str, user, kind| surprises.of(line, &key(machine, user, kind), "", "");
        let generic = SecretKind::Generic;
        assert!(told(2, "PC-1", None, SecretKind::BitlockerPassword).unwrap().contains("no key_id"));
        assert_eq!(told(3, "PC-1", Some(r"CORP\ada"), generic), None);
        assert_eq!(told(4, "pc-1", Some(r"corp\ADA"), generic), None);
        assert_eq!(told(5, "PC-2", Some(r"CORP\ben"), generic), None);
        assert!(told(6, "PC-1", Some(r"CORP\ben"), generic).unwrap().contains("line 4"));
    }

    #[test]
    fn two_devices_of_one_name_are_told() {
        let mut surprises = Surprises::default();
        let mut told = |line, device| surprises.of(line, &key("PC-1", None, SecretKind::Generic), "", device);
        assert_eq!([told(2, "f551"), told(3, "F551"), told(4, "")], [None, None, None]);
        assert!(told(5, "a001").unwrap().contains("another device on line 3"));
    }
}
