//! Remarks about imported keys that would surprise people who look for them later. The import goes on.

use std::cmp::Reverse;
use std::collections::{HashMap, HashSet};
use std::hash::{DefaultHasher, Hasher as _};

use strongroom_client::Deposit;
use strongroom_values::ids::{LOCAL_DOMAIN, MachineId, UserName};
use strongroom_values::inventory::ImportedMachine;
use strongroom_values::secrets::SecretKind;
use strongroom_values::typed::lower;

use super::run::PRINTED_MAX;

/// Most volumes and machines that are compared. Further ones in a large file are not.
pub(super) const COMPARED_MAX: usize = 1_000_000;
/// Most machines of one account without a warning. An account with more is usually a technician's.
const MACHINES_OF_USER_MAX: u64 = 20;

/// Compares the keys of a file.
#[derive(Default)]
pub(super) struct Surprises {
    /// For each hashed volume, its hashed user and the line that names him.
    users: HashMap<u64, (u64, u64)>,
    /// For each hashed machine, its hashed device and the line that names it.
    devices: HashMap<u64, (u64, u64)>,
    /// The hashed pairs of a user and a machine. Their bound also bounds the next two fields.
    pairs: HashSet<u64>,
    /// For each hashed user, the number of machines.
    machine_counts: HashMap<u64, u64>,
    /// The users with too many machines.
    frequent: Vec<UserName>,
    /// The BitLocker keys with a local user, who is more often a domain's user without the domain.
    with_local_user: u64,
    /// The same for the Windows computers in a table.
    computers_with_local_user: u64,
}

impl Surprises {
    /// Notes that the file names `users` for `machine`.
    pub(super) fn count_users(&mut self, machine: &MachineId, users: &[UserName]) {
        if *machine == MachineId::none() {
            return;
        }
        for user in users {
            // One row may have the domain or the serial number of a machine that the next row lacks.
            let (account, host) = (hash(&user.folded()), lower(machine.parts().0));
            if self.pairs.len() < COMPARED_MAX && self.pairs.insert(hash(&(account, host))) {
                let count = self.machine_counts.entry(account).or_default();
                *count += 1;
                if *count == MACHINES_OF_USER_MAX + 1 {
                    self.frequent.push(user.clone());
                }
            }
        }
    }

    /// Notes a row of a table of computers.
    pub(super) fn note_computer(&mut self, machine: &ImportedMachine) {
        let os = lower(&machine.description.os);
        let is_local = machine.users.iter().any(|user| user.domain() == LOCAL_DOMAIN);
        self.computers_with_local_user += u64::from(is_local && (os.is_empty() || os.contains("win")));
    }

    /// The number of pairs of a user and a machine.
    pub(super) fn assignments(&self) -> usize {
        self.pairs.len()
    }

    /// The lines that warn of the accounts with too many machines, and of local users.
    pub(super) fn warnings(&self) -> Vec<String> {
        let count = |user: &UserName| self.machine_counts[&hash(&user.folded())];
        let mut users: Vec<_> = self.frequent.iter().map(|user| (count(user), user)).collect();
        users.sort_by_key(|(count, _)| Reverse(*count));
        let about = if self.pairs.len() < COMPARED_MAX { "" } else { "at least " };
        let mut lines: Vec<String> = users
            .iter()
            .take(PRINTED_MAX as usize)
            .map(|(count, user)| format!("warning: {user} is the user of {about}{count} computers"))
            .collect();
        if users.len() > lines.len() {
            let more = users.len() - lines.len();
            lines.push(format!(
                "warning: further accounts with more than {MACHINES_OF_USER_MAX} computers: {more}"
            ));
        }
        if !lines.is_empty() {
            let advice = "users can get the recovery keys of their computers. If these accounts are \
                technicians, add them to the policy setting users.never";
            lines.push(advice.to_owned());
        }
        if self.with_local_user > 0 {
            lines.push(format!(
                "BitLocker keys whose user has no domain and is treated as a local account (.\\NAME): {}. \
                 For domain accounts, add --default-domain DOMAIN",
                self.with_local_user
            ));
        }
        if self.computers_with_local_user > 0 {
            lines.push(format!(
                "computers whose user has no domain and is treated as a local account (.\\NAME): {}. A \
                 local account does not replace a domain user. If the column lists the owners, and not who \
                 signed in last, add --default-domain DOMAIN",
                self.computers_with_local_user
            ));
        }
        lines
    }

    /// The remark about the key on this line, if there is one. `device` is the id of the device in the file.
    pub(super) fn of(&mut self, line: u64, key: &Deposit, serial: &str, device: &str) -> Option<String> {
        let is_local = key.user.as_ref().is_some_and(|user| user.domain() == LOCAL_DOMAIN);
        self.with_local_user += u64::from(is_local && key.kind == SecretKind::BitlockerPassword);
        // Different serial numbers make different machines.
        let machine = (lower(key.machine.as_str()), MachineId::of_serial(&lower(serial)));
        // Keys without a machine have nothing to do with each other.
        let has_machine = key.machine != MachineId::none();
        if has_machine
            && !device.is_empty()
            && let Some(before) = differs(&mut self.devices, hash(&machine), hash(&lower(device)), line)
        {
            return Some(format!(
                "computer {} has a different device ID on line {before}. If these are two computers, and \
                 not one that was reinstalled, separate them with --map machine=COLUMN, using the column of \
                 device IDs",
                key.machine
            ));
        }
        if key.kind == SecretKind::BitlockerPassword && key.key_id.is_none() {
            return Some(
                "this BitLocker key has no key ID, so it cannot be found by the ID on the recovery screen. \
                 If a column has the IDs, add --map key_id=NAME"
                    .to_owned(),
            );
        }
        let user = hash(&key.user.as_ref().filter(|_| has_machine)?.folded());
        let before = differs(&mut self.users, hash(&(machine, key.volume.folded())), user, line)?;
        Some(format!(
            "computer {} has a different user on line {before}. Check whether two computers share this name",
            key.machine
        ))
    }
}

/// Notes `value` for `key`. Returns the earlier line with another value, if there is one.
fn differs(known: &mut HashMap<u64, (u64, u64)>, key: u64, value: u64, line: u64) -> Option<u64> {
    if known.len() >= COMPARED_MAX && !known.contains_key(&key) {
        return None;
    }
    known.insert(key, (value, line)).filter(|(before, _)| *before != value).map(|(_, line)| line)
}

pub(super) fn hash(value: &impl std::hash::Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

#[cfg(test)]
mod tests {
    use strongroom_values::secret::Secret;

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
        assert!(told(2, "PC-1", None, SecretKind::BitlockerPassword).unwrap().contains("no key ID"));
        assert_eq!(told(3, "PC-1", Some(r"CORP\ada"), generic), None);
        assert_eq!(told(4, "pc-1", Some(r"corp\ADA"), generic), None);
        assert_eq!(told(5, "PC-2", Some(r"CORP\ben"), generic), None);
        assert!(told(6, "PC-1", Some(r"CORP\ben"), generic).unwrap().contains("line 4"));
    }

    fn count(surprises: &mut Surprises, user: &str, machines: std::ops::Range<u32>, domain: &str) {
        for number in machines {
            surprises.count_users(&format!("PC-{number}{domain}").parse().unwrap(), &[user.parse().unwrap()]);
        }
    }

    #[test]
    fn an_account_on_more_than_20_machines_is_told_once_with_its_count() {
        let mut surprises = Surprises::default();
        count(&mut surprises, r"CORP\tech", 0..20, "");
        count(&mut surprises, r"corp\TECH", 0..20, ".corp.example");
        surprises.count_users(&MachineId::none(), &[r"CORP\tech".parse().unwrap()]);
        assert!(surprises.warnings().is_empty());
        count(&mut surprises, r"CORP\Tech", 20..23, "");
        let lines = surprises.warnings();
        assert_eq!(lines[0], r"warning: CORP\Tech is the user of 23 computers");
        assert!(lines.len() == 2 && lines[1].contains("users.never"), "{lines:?}");
    }

    #[test]
    fn only_the_accounts_with_the_most_machines_are_listed() {
        let mut surprises = Surprises::default();
        for number in 21..46 {
            count(&mut surprises, &format!(r"CORP\tech{number}"), 0..number, "");
        }
        let lines = surprises.warnings();
        assert!(lines[0].contains("tech45") && lines[20].ends_with(": 5"), "{lines:?}");
        assert_eq!(lines.len(), 22);
    }

    #[test]
    fn local_users_of_bitlocker_keys_get_one_line() {
        let mut surprises = Surprises::default();
        let (windows, other) = (SecretKind::BitlockerPassword, SecretKind::Generic);
        for (user, kind) in
            [(r".\ben", windows), (r".\ada", windows), (r"CORP\jo", windows), (r".\jo", other)]
        {
            surprises.of(2, &key("PC-1", Some(user), kind), "", "");
        }
        let lines = surprises.warnings();
        assert!(lines.len() == 1 && lines[0].contains(": 2. For domain accounts"), "{lines:?}");
    }

    #[test]
    fn two_devices_of_one_name_are_told() {
        let mut surprises = Surprises::default();
        let mut told = |line, device| surprises.of(line, &key("PC-1", None, SecretKind::Generic), "", device);
        assert_eq!([told(2, "f551"), told(3, "F551"), told(4, "")], [None, None, None]);
        assert!(told(5, "a001").unwrap().contains("different device ID on line 3"));
    }
}
