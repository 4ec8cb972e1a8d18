use strongroom_values::ids::Timestamp;
use strongroom_values::inventory::Description;

use super::*;
use crate::callers::Operation;
use crate::computers::Computer;
use crate::policy::PolicyRecord;
use crate::state::StateExt as _;
use crate::state::memory::Memory;
use crate::testing::identity;

fn id(text: &str) -> MachineId {
    text.parse().unwrap()
}

/// Machines with these ids and imported domains.
fn known(machines: &[(&str, &str)]) -> Memory {
    let mut state = Memory::new();
    for (machine, domain) in machines {
        let machine = id(machine);
        MachineName::of(&machine).iter().for_each(|row| state.put(row));
        let description = Description { domain: (*domain).to_owned(), ..Description::default() };
        state.put(&Computer {
            inventory: Some(description),
            ..Computer::first_heard_of(machine, Timestamp(1))
        });
    }
    state
}

#[test]
fn a_domain_is_told_from_the_rest_of_a_name() {
    for (name, host, domain) in [
        ("PC-1", "PC-1", ""),
        ("pc-1.corp.example", "pc-1", "corp.example"),
        ("anna-mac.local", "anna-mac", ""),
        ("192.0.2.7", "192.0.2.7", ""),
        ("LAP.0042", "LAP.0042", ""),
        (".corp", ".corp", ""),
        ("PC-1$", "PC-1", ""),
        ("pc-1.corp.example.", "pc-1", "corp.example"),
    ] {
        assert_eq!(id(name).parts(), (host, domain), "{name}");
    }
}

#[test]
fn one_machine_is_one_by_each_of_its_names_and_two_are_two() {
    let state = known(&[
        ("PC-1", ""),
        ("pc-2", "corp.example"),
        ("PC-3.corp.example", ""),
        ("DESK", "north.example"),
        ("Desk.south.example", ""),
        ("LATHE", "hall.example"),
        ("LATHE.HALL-2.domain", ""),
        ("old.a.example", ""),
        ("old.b.example", ""),
    ]);
    let is = |name: &str, domain: &str| resolve(&state, &id(name), domain).unwrap();
    let known = |name: &str| NamedMachine::Known(id(name));
    for (name, domain, expected) in [
        ("PC-1", "", known("PC-1")),
        ("pc-1", "", known("PC-1")),
        ("Pc-1.corp.example", "", NamedMachine::OfNewDomain(id("PC-1"))),
        ("PC-1", "corp.example", NamedMachine::OfNewDomain(id("PC-1"))),
        ("PC-2", "", known("pc-2")),
        ("PC-2.corp.example", "", known("pc-2")),
        ("PC-2.lab.example", "", NamedMachine::New(id("PC-2.lab.example"))),
        ("PC-2", "lab.example", NamedMachine::New(id("PC-2.lab.example"))),
        ("pc-3", "", known("PC-3.corp.example")),
        ("PC-3.CORP.EXAMPLE", "", known("PC-3.corp.example")),
        ("PC-3.lab.example", "", NamedMachine::New(id("PC-3.lab.example"))),
        ("PC-3", "CORP", known("PC-3.corp.example")),
        ("desk", "", known("DESK")),
        ("desk", "south.example", known("Desk.south.example")),
        ("DESK", "north.example", known("DESK")),
        ("DESK", "east.example", NamedMachine::New(id("DESK.east.example"))),
        ("DESK", "SOUTH", known("Desk.south.example")),
        ("DESK", "EAST", NamedMachine::New(id("DESK.EAST"))),
        ("DESK", "EAST1", NamedMachine::New(id("DESK.EAST1.domain"))),
        ("DESK", "HOME OFFICE", NamedMachine::New(id("DESK.HOME-OFFICE.domain"))),
        ("LATHE", "HALL 2", known("LATHE.HALL-2.domain")),
        ("LATHE", "HALL", known("LATHE")),
        // Which of the two is not to be known.
        ("old", "", NamedMachine::New(id("old"))),
        ("PC-4", "corp.example", NamedMachine::New(id("PC-4"))),
    ] {
        assert_eq!(is(name, domain), expected, "{name} in {domain:?}");
    }
}

#[test]
fn a_machine_that_has_its_name_in_two_domains_gets_another_id_however_long_that_is() {
    let name = "a-name-that-is-as-long-as-the-name-of-a-computer-may-be-in-all";
    let mut state = known(&[(name, "a.example")]);
    let NamedMachine::New(other) = resolve(&state, &id(name), "b.example").unwrap() else {
        panic!("it is known")
    };
    assert_ne!(other, id(name));
    state.put(&Computer::first_heard_of(other.clone(), Timestamp(1)));
    assert_eq!(resolve(&state, &id(name), "b.example").unwrap(), NamedMachine::Known(other));
}

#[test]
fn domains_are_one_if_the_policy_of_reveals_says_so() {
    let mut state = known(&[("PC-1", "ACME")]);
    let other = NamedMachine::New(id("PC-1.ad.example"));
    assert_eq!(resolve(&state, &id("PC-1"), "ad.example").unwrap(), other);
    let policy = r#"{"domains": {"ad.example": "ACME"}}"#.to_owned();
    let by = identity(Role::Operator, "ops");
    state.put(&PolicyRecord { version: 1, policy, set_at: Timestamp(1), set_by: by });
    assert_eq!(resolve(&state, &id("PC-1"), "ad.example").unwrap(), NamedMachine::Known(id("PC-1")));
}

#[test]
fn a_search_finds_a_machine_by_its_reported_name_and_by_its_netbios_name() {
    let mut state = known(&[
        ("5CG1234XYZ", ""),
        ("RECEPTION-FLOOR-2", ""),
        ("RECEPTION-FLOOR-3.corp.example", ""),
        ("DESK", "north.example"),
        ("DESK.south.example", ""),
    ]);
    let told = MachineName::reported(&id("5CG1234XYZ"), "Anna-PC.corp.example").unwrap();
    state.put(&told);
    let finds = |name: &str| -> Vec<String> {
        find_by_name(&state, &id(name)).unwrap().into_iter().map(String::from).collect()
    };
    assert_eq!(finds("ANNA-PC"), ["5CG1234XYZ"]);
    assert_eq!(finds("anna-pc.corp.example"), ["5CG1234XYZ"]);
    assert_eq!(finds("reception-floor"), ["RECEPTION-FLOOR-3.corp.example", "RECEPTION-FLOOR-2"]);
    assert_eq!(finds("reception-floo"), [""; 0]);
    assert_eq!(finds("desk"), ["DESK", "DESK.south.example"]);
    assert_eq!(finds("desk.south.example"), ["DESK.south.example"]);
    // But no key is stored by such a name.
    assert_eq!(resolve(&state, &id("ANNA-PC"), "").unwrap(), NamedMachine::New(id("ANNA-PC")));
    assert_eq!(MachineName::reported(&id("PC-1"), "pc-1"), None);
    assert_eq!(MachineName::reported(&id("PC-1"), "no/name"), None);
    let spoken = MachineName::reported(&id("C02MADEUP001"), "Anna\u{2019}s MacBook Pro");
    assert_eq!(spoken.unwrap().host, "anna's-macbook-pro");
}

#[test]
fn a_machine_without_a_domain_is_called_by_its_name_alone() {
    let state = known(&[("PC-1", ""), ("PC-2", "corp.example"), ("PC-3.corp.example", "")]);
    for (machine, names) in [
        ("PC-1", &["PC-1", "PC-1"][..]),
        ("PC-2", &["PC-2", "PC-2.corp.example", "PC-2"]),
        ("PC-3.corp.example", &["PC-3.corp.example", "PC-3.corp.example", "PC-3"]),
    ] {
        let called: Vec<String> =
            names_of(&state, &id(machine)).unwrap().into_iter().map(String::from).collect();
        assert_eq!(called, names);
    }
}

#[test]
fn an_agent_speaks_for_its_own_machine_only_by_whatever_name() {
    let state = known(&[("PC-1", "corp.example"), ("PC-2", "")]);
    let speaks = |state: &Memory, role, name, machine| {
        let operations = [Operation::Escrow, Operation::ReportCompliance];
        operations.map(|operation| speaks_for(state, &identity(role, name), operation, &id(machine)).unwrap())
    };

    assert_eq!(speaks(&state, Role::Agent, "PC-1", "PC-1"), [true; 2]);

    for (name, machine, may) in [
        ("pc-1", "PC-1", true),
        ("pc-1.corp.example", "PC-1", true),
        ("pc-1.lab.example", "PC-1", false),
        ("PC-2", "PC-1", false),
        ("pc-3", "PC-3", true),
        ("pc-3", "pc-3.corp.example", true),
        ("pc-3.lab.example", "pc-3.corp.example", false),
        ("pc-3", "PC-2", false),
    ] {
        assert_eq!(speaks(&state, Role::Agent, name, machine), [may; 2], "{name} for {machine}");
    }
    assert_eq!(speaks(&state, Role::Importer, "migration", "PC-1"), [true; 2]);
    assert_eq!(speaks(&state, Role::Operator, "PC-1", "PC-1"), [false; 2]);
}
