//! The records that wait for the end of the file: all machines, and the keys of machines about which rows disagree. They
//! are sent in an order that depends only on their content, so the order of the rows has no effect.

use std::collections::HashMap;

use strongroom_client::{Deposit, ImportedDeposit, Label};
use strongroom_values::ids::MachineId;
use strongroom_values::inventory::ImportedMachine;
use strongroom_values::typed::lower;

use super::surprises::hash;

/// Most memory for waiting records, in KiB. A record counts as one, and its secrets by their size.
pub(super) const HELD_MAX_KIB: usize = 200_000;
/// The same for a directory. Its names are unique and it names no users, so its order decides nothing.
pub(super) const HELD_OF_DIRECTORY_MAX_KIB: usize = 5_000;
/// Most rounds. The last one takes all further records of a name.
const ROUNDS_MAX: usize = 64;

type HeldKey<T> = (T, (ImportedDeposit, Label));
type HeldMachine<T> = (T, (ImportedMachine, Label));
type Rounds<R> = Vec<Vec<R>>;

/// Waiting records, each with a tag.
pub(super) struct HeldRecords<T> {
    keys: Vec<HeldKey<T>>,
    machines: Vec<HeldMachine<T>>,
    kib: usize,
    max_kib: usize,
}

impl<T> HeldRecords<T> {
    pub(super) fn new(max_kib: usize) -> Self {
        Self { keys: Vec::new(), machines: Vec::new(), kib: 0, max_kib }
    }

    pub(super) fn hold_key(&mut self, tag: T, key: (ImportedDeposit, Label)) {
        let deposit = &key.0.deposit;
        let package = deposit.package.as_ref().map_or(0, |package| package.expose().len());
        self.kib += 1 + (deposit.secret.expose().len() + package) / 1024;
        self.keys.push((tag, key));
    }

    pub(super) fn hold_machine(&mut self, tag: T, machine: (ImportedMachine, Label)) {
        self.kib += 1;
        self.machines.push((tag, machine));
    }

    /// Whether the records must be sent before more are read.
    pub(super) fn is_full(&self) -> bool {
        self.kib >= self.max_kib
    }

    /// The keys, and then the machines, in the rounds in which they are sent. The keys of a machine go from the oldest to the newest. Of two rows that differ only in
    /// their secret, the first one goes first, and the other is disputed.
    pub(super) fn into_rounds(mut self) -> (Rounds<HeldKey<T>>, Rounds<HeldMachine<T>>) {
        self.keys.sort_by_cached_key(|(_, (key, label))| {
            let ImportedDeposit { deposit, machine_domain, made_at } = key;
            let machine = (lower(deposit.machine.as_str()), lower(machine_domain), lower(&label.serial));
            (machine, *made_at, deposit.user.clone(), deposit.key_id, deposit.volume.clone())
        });
        self.machines.sort_by_cached_key(|(_, (machine, label))| {
            let id =
                (lower(machine.machine.as_str()), lower(&machine.description.domain), lower(&label.serial));
            (id, format!("{machine:?}{label:?}"))
        });
        let host = |machine: &MachineId| hash(&lower(machine.parts().0));
        let of_key = |key: &Deposit| [Some(host(&key.machine)), key.key_id.as_ref().map(hash)];
        (
            rounds(self.keys, |(_, (key, _))| of_key(&key.deposit)),
            rounds(self.machines, |(_, (machine, _))| [Some(host(&machine.machine)), None]),
        )
    }
}

/// The messages of one round overtake each other. So a record goes in a later round than the last one with one of its `subjects`.
fn rounds<R>(records: Vec<R>, subjects: impl Fn(&R) -> [Option<u64>; 2]) -> Rounds<R> {
    let (mut rounds, mut next): (Rounds<R>, HashMap<u64, usize>) = Default::default();
    for record in records {
        let subjects = subjects(&record).into_iter().flatten();
        let round =
            subjects.clone().filter_map(|own| next.get(&own).copied()).max().unwrap_or(0).min(ROUNDS_MAX - 1);
        next.extend(subjects.map(|own| (own, round + 1)));
        rounds.resize_with(rounds.len().max(round + 1), Vec::new);
        rounds[round].push(record);
    }
    rounds
}

#[cfg(test)]
mod tests {
    use std::io::Cursor;

    use proptest::prelude::*;
    use strongroom_import::{ImportDefaults, ImportFormat, ImportRecord, Reopen, rows};
    use strongroom_values::secrets::bitlocker;

    use super::*;

    /// What an import sends: the keys that go at once, whose order has no effect, and then the others in their order.
    fn sent(lines: &[String]) -> (Vec<String>, Vec<String>) {
        let text = lines.join("\n");
        let again = text.clone();
        let reopen: Reopen = Box::new(move || Ok(Box::new(Cursor::new(again.clone()))));
        let mut rows =
            rows(ImportFormat::Json, Cursor::new(text), Some(reopen), ImportDefaults::default()).unwrap();
        let (mut at_once, mut held) = (Vec::new(), HeldRecords::new(HELD_MAX_KIB));
        while let Some(row) = rows.next() {
            let row = row.unwrap();
            let is_contested = rows.is_contested(&row);
            match row.record {
                ImportRecord::Key(key) if is_contested => held.hold_key(row.notes, (*key, row.label)),
                ImportRecord::Machine(machine) => held.hold_machine(row.notes, (*machine, row.label)),
                record => at_once.push(format!("{record:?} {:?} {:?}", row.label, row.notes)),
            }
        }
        at_once.sort();
        let (keys, machines) = held.into_rounds();
        let keys = keys.iter().map(|round| format!("{round:?}"));
        (at_once, keys.chain(machines.iter().map(|round| format!("{round:?}"))).collect())
    }

    /// Records of Graph and Fleet that share ids, names, serial numbers and dates in every way.
    fn records() -> impl Strategy<Value = Vec<String>> {
        let record = |(place, (shape, id, name, user, day)): (usize, (u8, u8, u8, u8, u8))| {
            let device = format!("de000000-0000-4000-8000-00000000000{id}");
            let (user, at) = (format!("u{user}@corp.example"), format!("2026-01-0{day}T08:00:00Z"));
            let secret = bitlocker::from_halves([place as u16; 8]);
            let secret = secret.expose_text().unwrap();
            let value = match shape {
                0 => serde_json::json!({"deviceId": device, "displayName": format!("PC-{name}"),
                    "registrationDateTime": at, "registeredOwners": [{"userPrincipalName": user}]}),
                1 => serde_json::json!({"azureADDeviceId": device, "deviceName": format!("PC-{name}"),
                    "serialNumber": format!("SN{day}X"), "enrolledDateTime": at, "userPrincipalName": user}),
                2 => serde_json::json!({"id": id, "hostname": format!("MAC-{name}"),
                    "hardware_serial": format!("C02{day}X"), "end_users": [{"idp_username": user}]}),
                3 => serde_json::json!({"host_id": id,
                    "encryption_key": {"key": secret, "updated_at": format!("2026-02-01T08:{place:02}:00Z")}}),
                _ => serde_json::json!({"id": format!("ce000000-0000-4000-8000-{:012}", place % 9),
                    "deviceId": device, "createdDateTime": at, "key": secret}),
            };
            value.to_string()
        };
        proptest::collection::vec((0..6_u8, 1..5_u8, 0..2_u8, 0..3_u8, 1..4_u8), 1..14)
            .prop_map(move |all| all.into_iter().enumerate().map(record).collect::<Vec<String>>())
    }

    #[test]
    fn records_of_one_subject_go_one_after_the_other() {
        let records = vec![(1, None), (1, Some(7)), (2, None), (3, Some(7))];
        let sent = rounds(records, |(host, id)| [Some(*host), *id]);
        assert_eq!(sent, [vec![(1, None), (2, None)], vec![(1, Some(7))], vec![(3, Some(7))]]);
        assert_eq!(rounds(vec![1; 100], |host| [Some(*host), None]).len(), ROUNDS_MAX);
    }

    #[test]
    fn the_records_that_wait_take_bounded_memory() {
        let mut held = HeldRecords::new(HELD_MAX_KIB);
        let machine = ImportedMachine {
            machine: "PC-1".parse().unwrap(),
            description: Default::default(),
            users: Vec::new(),
        };
        for _ in 0..HELD_MAX_KIB {
            assert!(!held.is_full());
            held.hold_machine((), (machine.clone(), Label::default()));
        }
        assert!(held.is_full());
    }

    proptest! {
        #[test]
        fn a_file_gives_one_result_in_any_order_of_its_rows(
            (lines, shuffled) in records().prop_flat_map(|lines| (Just(lines.clone()), Just(lines).prop_shuffle())),
        ) {
            prop_assert_eq!(sent(&lines), sent(&shuffled));
        }
    }
}
