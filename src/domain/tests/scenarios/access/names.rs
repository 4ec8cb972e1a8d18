//! Names and serial numbers of machines, and the patterns that match them.

use strongroom_domain::computers;
use strongroom_domain::computers::names::labels::{MachineLabel, NAMES_MAX};
use strongroom_domain::computers::names::{find_by_name, resolve};

use super::*;

impl Fleet {
    /// Stores a label, and returns the machine that an importer means by it.
    pub(super) fn label(&mut self, by: &Caller, machine: &str, name: &str, serial: &str) -> String {
        let label = MachineLabel::read(id(machine), "", name, serial);
        self.run(by, Action::Access(AccessAction::Label(vec![label.clone()])));
        label.place(&self.replica.state).unwrap().id().into()
    }

    pub(super) fn rename(&mut self, by: &Caller, name: &str, users: &[&str], keys: &[u128]) {
        let report = MachineReport { name: name.to_owned(), ..self.document(by.machine(), users, keys) };
        self.run(by, Action::ReportCompliance(vec![report]));
    }

    fn meaning(&self, name: &str) -> String {
        resolve(&self.replica.state, &id(name), "").unwrap().id().into()
    }

    fn finds(&self, name: &str) -> Vec<String> {
        find_by_name(&self.replica.state, &id(name)).unwrap().into_iter().map(String::from).collect()
    }
}

#[test]
fn a_device_of_another_domain_does_not_take_over_the_short_name_of_a_machine() {
    let mut fleet = Fleet::new();
    fleet.import("pc-7.corp.example", &[(1, Some(ADA), None)]);
    for (pair, name) in [(1, "PC-7.lab.example"), (2, "PC-7.corp.aaa")] {
        let thief = fleet.enrol(EnrolmentScope::NewMachines, name, pair).unwrap();
        let key = fleet.key("PC-7", domain_by(&thief.0, ""), 4 + u128::from(pair), Some(THIEF));
        fleet.on_enough_days(|fleet| _ = fleet.run(&thief, Action::Escrow(key.clone())));
    }
    fleet.escrow(&named("PC-7"), 2, None);
    fleet.import("PC-7", &[(3, None, None)]);
    fleet.import("PC-7.CORP", &[(4, None, None)]);
    let places =
        [2, 3, 4].map(|key| computers::key(&fleet.replica.state, key_id(key)).unwrap().unwrap().machine);
    assert!(places.iter().all(|place| *place == id("pc-7.corp.example")), "{places:?}");
    assert_eq!(fleet.gets(THIEF), [5, 6]);
}

#[test]
fn no_new_machine_changes_what_a_name_means() {
    let names =
        &["PC-7", "pc-7", "PC-7.corp", "pc-7.corp.example", "PC-7.corp.aaa", "PC-7.lab.example", "PC-7.LAB"];
    let triples =
        names.iter().flat_map(|a| names.iter().flat_map(move |b| names.iter().map(move |c| [a, b, c])));
    for order in triples {
        let mut fleet = Fleet::new();
        for name in order {
            let is_known = |name: &&&str| {
                computers::machine(&fleet.replica.state, &id(&fleet.meaning(name))).unwrap().is_some()
            };
            let before: Vec<_> =
                names.iter().filter(is_known).map(|name| (name, fleet.meaning(name))).collect();
            let is_new = before.iter().all(|(known, _)| known != &name);
            fleet.import_users(name, &[]);
            for (known, meaning) in before.into_iter().filter(|_| is_new) {
                assert_eq!(fleet.meaning(known), meaning, "{known} after {order:?}");
            }
        }
    }
}

#[test]
fn two_pcs_of_one_name_are_two_machines_and_their_serial_numbers_find_them() {
    let (mut fleet, importer) = (Fleet::new(), caller(Role::Importer, "import"));
    for _ in 0..2 {
        for (number, owner, serial) in [(1, ADA, "5CG 1"), (2, BEN, "5cg-2")] {
            let machine = fleet.label(&importer, "RECEPTION", "", serial);
            fleet.import(&machine, &[(number, Some(owner), None)]);
        }
        assert_eq!((fleet.gets(ADA), fleet.gets(BEN)), (vec![1], vec![2]));
    }
    assert_eq!(fleet.finds("reception"), ["RECEPTION", "5cg-2"]);
    assert_eq!([fleet.meaning("5CG-1"), fleet.meaning("5CG-2")], ["RECEPTION", "5cg-2"]);
    assert_eq!(fleet.label(&importer, "RECEPTION", "", "To be filled by O.E.M."), "RECEPTION");
    // Clones share a serial number.
    assert_eq!(fleet.label(&importer, "CLONE", "", "5CG 1"), "CLONE");
    assert_eq!((fleet.meaning("5CG-1"), fleet.finds("5CG-1").len()), ("RECEPTION".to_owned(), 2));
    assert_eq!(fleet.label(&importer, "CLONE", "", "5CG 3"), "5CG-3");
    fleet.label(&importer, "OTHER", "", "5CG 4");
    assert_eq!(fleet.label(&importer, "OTHER", "", "5CG 1"), "OTHER-5CG-1");
}

#[test]
fn the_serial_number_of_a_device_finds_its_machine_and_takes_no_keys_of_another() {
    let (mut fleet, laptop) = (Fleet::new(), named("PC-1"));
    fleet.escrow_for(&laptop, 1, ADA);
    fleet.report(&laptop, &[ADA], &[1]);
    fleet.label(&laptop, "PC-1", "", "C02X");
    assert_eq!((fleet.finds("C02X"), fleet.meaning("C02X")), (vec!["PC-1".to_owned()], "C02X".to_owned()));
    fleet.label(&self_named("PC-1", 1), "PC-1", "Mine", "C02Y");
    assert_eq!((fleet.finds("C02Y"), fleet.finds("Mine"), fleet.gets(ADA)), (vec![], vec![], vec![1]));
    // The report of another computer with this certificate shows its disk. Its serial number alone may be a new mainboard.
    fleet.label(&laptop, "PC-1", "", "C02Z");
    assert_eq!(fleet.gets(ADA), [1]);
    fleet.escrow_for(&laptop, 2, BEN);
    fleet.report(&laptop, &[BEN], &[2]);
    assert_eq!((fleet.gets(ADA), fleet.gets(BEN), fleet.finds("C02X")), (vec![], vec![2], vec![]));
}

#[test]
fn a_pattern_matches_every_name_that_a_machine_has_or_had() {
    let (mut fleet, mac) = (Fleet::new(), named("C02X"));
    fleet.set_policy(r#"{"groups": {"board": ["CEO-*", "Zoë's-Mac*"]}, "approval": {"groups": ["board"]}}"#);
    fleet.escrow(&mac, 1, None);
    fleet.rename(&mac, "Desk", &[], &[1]);
    assert!(!fleet.needs_approval(1));
    fleet.rename(&mac, "ceo MacBook (2), old", &[], &[1]);
    for number in 0..2 * NAMES_MAX {
        fleet.rename(&mac, &format!("Other-{number}"), &[], &[1]);
    }
    assert!(fleet.needs_approval(1) && fleet.access("C02X").names.len() == NAMES_MAX);
    fleet.label(&caller(Role::Importer, "import"), "C02Y", "ZOË’S MacBook", "");
    fleet.import("C02Y", &[(2, None, None)]);
    assert!(fleet.needs_approval(2));
}

#[test]
fn a_name_from_a_device_that_is_not_authoritative_counts_for_approvals_only() {
    let (mut fleet, mac) = (Fleet::new(), self_named("C02X", 1));
    fleet.set_policy(r#"{"approval": {"machines": ["CEO-*"]}}"#);
    fleet.import("C02X", &[(1, None, None)]);
    fleet.label(&mac, "C02X", "CEO-MacBook", "");
    for number in 0..2 * NAMES_MAX {
        fleet.rename(&mac, &format!("Other-{number}"), &[], &[2]);
    }
    assert!(fleet.needs_approval(1) && fleet.finds("CEO-MacBook").is_empty());
    assert_eq!(fleet.access("C02X").claimed_names.len(), NAMES_MAX);
}

#[test]
fn a_group_can_name_people_under_any_of_their_names() {
    let (mut fleet, laptop) = (Fleet::new(), named("PC-1"));
    fleet.set_policy(
        r#"{"groups": {"board": ["first.last@corp.example"]}, "approval": {"groups": ["board"]}}"#,
    );
    fleet.escrow_for(&laptop, 1, ADA);
    assert!(!fleet.needs_approval(1));
    assert!(fleet.signs_in("1", &["first.last@corp.example", ADA]) && fleet.needs_approval(1));
    fleet.wait(40);
    fleet.report(&laptop, &[BEN], &[1]);
    fleet.rotate(&laptop, 2);
    assert!(fleet.needs_approval(1) && !fleet.needs_approval(2));
}
