//! Keys and machines that come in different files, and the counts of what an import changes.

use strongroom_domain::callers::source::Source;
use strongroom_domain::computers;
use strongroom_domain::computers::names::labels::MachineLabel;
use strongroom_domain::dispatch::Command;
use strongroom_domain::import_log::totals::ImportChanges;
use strongroom_domain::imports::preview::ForeseenRow;
use strongroom_domain::imports::sources::plan::LinkPlan;
use strongroom_domain::imports::sources::{RowDetails, SourceLink};
use strongroom_values::deposit::{Renaming, RowNotes};
use strongroom_values::refusal::Refusal;

use super::imports::{importer, migrated};
use super::*;

const DEVICE: &str = "de000000-0000-4000-8000-000000000001";
const OTHER: &str = "de000000-0000-4000-8000-000000000002";
const KIM: &str = r"CORP\kim";

pub(super) fn link(source: &str, machine: &str) -> SourceLink {
    SourceLink { source: id(source), label: MachineLabel::read(id(machine), "", "", ""), key: None }
}

/// The notes of a row that has `source` as its ID for the computer.
fn of_object(source: &MachineId) -> RowNotes {
    let object = source.guid().unwrap_or_else(|| RequestId::derived(&[source.as_str().as_bytes()]).0);
    RowNotes { object: Some(object), ..RowNotes::default() }
}

fn joining(links: Vec<SourceLink>) -> Action {
    Action::JoinSources { links }
}

impl Fleet {
    pub(super) fn next_import(&self) -> RequestId {
        RequestId(Uuid::from_u128(u128::from(self.replica.index) << 80))
    }

    /// Those of the keys 1 to 9 that are on a computer for which `name` is listed, with or without a tie.
    fn filed_for(&self, name: &str) -> Vec<u128> {
        let is_filed = |number: &u128| {
            let key = computers::key(&self.replica.state, key_id(*number)).unwrap();
            key.is_some_and(|key| {
                self.access(key.machine.as_str()).current().any(|own| own.user == user(name))
            })
        };
        (1..10).filter(is_filed).collect()
    }

    /// What `import` would do with `link`.
    fn plan(&self, import: RequestId, link: SourceLink) -> LinkPlan {
        link.plan(&self.replica.state, import, RowDetails::default()).unwrap()
    }

    /// Joins a row as a node does, and returns its machine.
    fn join_row(&mut self, import: RequestId, own: SourceLink, row: RowDetails) -> MachineId {
        let LinkPlan { machine, news, .. } = own.plan(&self.replica.state, import, row).unwrap();
        if news.is_some() {
            let action = Action::JoinSources { links: Vec::from_iter(news) };
            assert_eq!(self.send_as(import, &importer(), action).reply, Reply::Done);
        }
        machine.unwrap_or(own.label.machine)
    }

    /// A file with one key, whose machine is called `name`. Returns its import.
    pub(crate) fn import_key(&mut self, source: &str, name: &str, number: u128) -> RequestId {
        self.import_owned_key(source, name, number, None)
    }

    pub(crate) fn import_owned_key(
        &mut self,
        source: &str,
        name: &str,
        number: u128,
        owner: Option<&str>,
    ) -> RequestId {
        let (import, own) =
            (self.next_import(), SourceLink { key: Some(key_id(number)), ..link(source, name) });
        let details = RowDetails { has_users: owner.is_some(), ..RowDetails::default() };
        let owner = owner.filter(|_| !own.plan(&self.replica.state, import, details).unwrap().is_stale);
        let machine = self.join_row(import, own.clone(), details);
        let machine = if machine == MachineId::none() {
            MachineId::stand_in(&escrow(number).fingerprint.0)
        } else {
            machine
        };
        let row = ImportedKey {
            request: RequestId(Uuid::from_u128(number << 64 | u128::from(self.replica.index))),
            escrow: self.key(machine.as_str(), "", number, owner),
            domain: String::new(),
            made_at: None,
        };
        self.send_as(import, &importer(), Action::ImportKeys(vec![(row, of_object(&own.source))]));
        self.join_row(import, own, details);
        import
    }

    /// A directory's file with one key, whose row has this `label` and this `owner`.
    pub(crate) fn import_labelled(&mut self, label: &MachineLabel, number: u128, owner: &str) {
        let import = self.next_import();
        self.send_as(import, &importer(), Action::Access(AccessAction::Label(vec![label.clone()])));
        let escrow =
            self.key(label.place(&self.replica.state).unwrap().id().as_str(), "", number, Some(owner));
        let row = ImportedKey { request: self.next_import(), escrow, domain: String::new(), made_at: None };
        let rename = if row.escrow.machine == label.machine { Renaming::Now } else { Renaming::Never };
        let rows = vec![(row, RowNotes { rename, ..RowNotes::default() })];
        self.send_as(import, &importer(), Action::ImportKeys(rows));
    }

    /// A file of keys that knows their machine only by `source`.
    pub(super) fn import_lone_key(&mut self, source: &str, number: u128) -> RequestId {
        self.import_key(source, source, number)
    }

    pub(super) fn undo_on(&mut self, machine: &str, import: RequestId, keys: &[u128]) {
        let keys = keys.iter().copied().map(key_id).collect();
        let undo = Correction::UndoImport { import, keys, machines: vec![id(machine)] };
        self.does(&importer(), Action::Correct(undo));
    }

    /// A file of machines. Returns its import.
    fn import_host(&mut self, source: &str, machine: &str, owner: &str) -> RequestId {
        self.import_device(link(source, machine), Some(owner))
    }

    pub(crate) fn import_device(&mut self, mut own: SourceLink, owner: Option<&str>) -> RequestId {
        let import = self.next_import();
        let details = RowDetails { has_users: owner.is_some(), ..RowDetails::default() };
        let (machine, users) = (self.join_row(import, own.clone(), details), Vec::from_iter(owner.map(user)));
        if machine == own.source {
            own.label.machine = machine.clone();
        }
        let row = ImportedMachine { machine, description: Description::default(), users };
        self.send_as(import, &importer(), Action::ImportMachines(vec![(row, of_object(&own.source))]));
        self.join_row(import, own, details);
        import
    }
}

#[test]
fn the_id_of_a_source_joins_a_key_to_its_machine_in_either_order_of_the_files() {
    for lone in [DEVICE, "a-host-fleet-7", "a-computer-jamf-7"] {
        for keys_first in [true, false] {
            let mut fleet = Fleet::staffed();
            if keys_first {
                fleet.import_lone_key(lone, 1);
            }
            let import = fleet.import_host(lone, "C02X7", KIM);
            fleet.import_lone_key(lone, 1);
            assert_eq!(fleet.gets(KIM), [1], "{lone:?} {keys_first}");
            fleet.import_lone_key(lone, 2);
            assert_eq!(
                computers::key(&fleet.replica.state, key_id(2)).unwrap().unwrap().machine,
                id("C02X7")
            );
            assert!(fleet.plan(import, link(lone, "C02X7")).news.is_none());
        }
    }
}

#[test]
fn a_number_that_two_servers_have_joins_no_key() {
    for source in ["a-host-fleet-7", "a-computer-jamf-7"] {
        let mut fleet = Fleet::staffed();
        for _night in 0..2 {
            let first = fleet.import_host(source, "C02X7", KIM);
            let second = fleet.import_host(source, "C02Y7", THIEF);
            let plan = |(import, name)| fleet.plan(import, link(source, name));
            assert_eq!(plan((first, source)).machine, Some(MachineId::none()), "{source}");
            let plans = [(first, source), (first, "C02X7"), (second, "C02Y7")].map(plan);
            assert!(plans.iter().all(|plan| plan.is_shared && plan.news.is_none()));
        }
    }
}

#[test]
fn two_keys_under_one_number_of_fleet_join_no_host() {
    let (mut fleet, source) = (Fleet::staffed(), "a-host-fleet-7");
    (1..=2).for_each(|number| _ = fleet.import_lone_key(source, number));
    fleet.import_host(source, "C02X7", KIM);
    assert!(fleet.gets(KIM).is_empty());
}

#[test]
fn a_renamed_pc_takes_its_keys_to_its_next_user() {
    let mut fleet = Fleet::staffed();
    fleet.import_host(DEVICE, "PC-OLD", THIEF);
    fleet.import_lone_key(DEVICE, 1);
    fleet.import_host(DEVICE, "PC-NEW", KIM);
    fleet.import_lone_key(DEVICE, 1);
    assert_eq!([fleet.gets(KIM), fleet.gets(THIEF)], [vec![1], vec![]]);
}

#[test]
fn a_rename_that_had_to_wait_is_made_after_the_grant() {
    let mut fleet = migrated();
    fleet.import_host(DEVICE, "PC-OLD", THIEF);
    fleet.import_lone_key(DEVICE, 1);
    for number in 11..=110 {
        let source = format!("a-host-fleet-{number}");
        fleet.import(&source, &[(number, None, None)]);
        fleet.does(&importer(), joining(vec![link(&source, &format!("WS-{number}"))]));
    }
    fleet.import_users("PC-NEW", &[KIM]);
    let request = fleet.waits(&importer(), joining(vec![link(DEVICE, "PC-NEW")]));
    fleet.does(&bob(), grant(request));
    fleet.import_host(DEVICE, "PC-NEW", KIM);
    assert_eq!([fleet.gets(KIM), fleet.gets(THIEF)], [vec![1], vec![]]);
}

#[test]
fn the_ids_of_two_sources_mean_one_machine() {
    let mut fleet = Fleet::staffed();
    fleet.import_host("a-host-fleet-7", "SN7X", KIM);
    let of_intune =
        SourceLink { label: MachineLabel::read(id("PC-7"), "", "", "SN7X"), ..link(DEVICE, "PC-7") };
    assert_eq!(fleet.join_row(RequestId(Uuid::max()), of_intune, RowDetails::default()), id("PC-7"));
    fleet.import_lone_key(DEVICE, 1);
    assert_eq!(fleet.filed_for(KIM), [1]);
}

#[test]
fn two_devices_never_get_each_others_keys_whatever_names_later_files_give_them() {
    // One name for both, a name that passes on, and a swap; each in both orders.
    for (before, after) in
        [(None, ["PC-1", "PC-1"]), (None, ["PC-OLD", "PC-1"]), (Some("PC-2"), ["PC-2", "PC-1"])]
    {
        for order in [[0, 1], [1, 0]] {
            let mut fleet = Fleet::staffed();
            fleet.import_host(DEVICE, "PC-1", KIM);
            fleet.import_lone_key(DEVICE, 1);
            before.iter().for_each(|name| _ = fleet.import_host(OTHER, name, ADA));
            for night in 0..2 {
                fleet.import_lone_key(DEVICE, 1);
                fleet.import_lone_key(OTHER, 2);
                for place in order {
                    fleet.import_host([DEVICE, OTHER][place], after[place], [KIM, ADA][place]);
                }
                // While the devices share a computer, the one with the older key counts as an earlier installation.
                let is_shared = after[0] == after[1] || (before, order, night) == (None, [1, 0], 0);
                let expected = [if is_shared { vec![] } else { vec![1] }, vec![2]];
                assert_eq!([fleet.gets(KIM), fleet.gets(ADA)], expected, "{after:?} {order:?} {night}");
            }
        }
    }
}

#[test]
fn an_undo_takes_back_the_keys_that_a_wrong_list_has_joined() {
    let mut fleet = Fleet::staffed();
    fleet.import_users("PC-1", &[THIEF]);
    fleet.import_lone_key(DEVICE, 1);
    let import = fleet.import_host(DEVICE, "PC-1", THIEF);
    for _night in 0..2 {
        fleet.import_lone_key(DEVICE, 2);
    }
    assert_eq!(fleet.filed_for(THIEF), [1, 2]);
    fleet.undo_on("PC-1", import, &[]);
    fleet.import_lone_key(DEVICE, 3);
    fleet.import_host(DEVICE, "PC-2", KIM);
    assert_eq!([fleet.filed_for(KIM), fleet.filed_for(THIEF)], [vec![1, 2, 3], vec![]]);
}

#[test]
#[cfg_attr(not(thorough), ignore = "CI runs it")]
fn no_undo_leaves_the_key_of_a_device_to_the_user_of_a_namesake() {
    // Each file is a list, a key with the name, or a key with only the id.
    for files in 0..3u32.pow(3) {
        for undone in 0..1u32 << 3 {
            let mut fleet = Fleet::staffed();
            let imports = [0, 1, 2].map(|place| match files / 3u32.pow(place) % 3 {
                0 => fleet.import_host(DEVICE, "PC-1", KIM),
                1 => fleet.import_key(DEVICE, "PC-1", 1),
                _ => fleet.import_lone_key(DEVICE, 1),
            });
            for (_, import) in (0..).zip(imports).filter(|(place, _)| undone >> place & 1 == 1) {
                fleet.undo_on("PC-1", import, &[1]);
            }
            fleet.import_host(OTHER, "PC-1", THIEF);
            assert!(fleet.gets(THIEF).is_empty(), "{files} {undone}");
        }
    }
}

#[test]
fn the_undo_of_the_first_of_two_lists_takes_no_key_from_its_user() {
    let mut fleet = Fleet::staffed();
    fleet.import_lone_key(DEVICE, 1);
    let wrong = fleet.import_host(DEVICE, "PC-1", THIEF);
    fleet.import_lone_key(DEVICE, 2);
    fleet.import_host(DEVICE, "PC-1", KIM);
    fleet.undo_on("PC-1", wrong, &[]);
    assert_eq!([fleet.filed_for(KIM), fleet.filed_for(THIEF)], [vec![1, 2], vec![]]);
}

#[test]
fn a_device_that_moves_to_a_known_name_leaves_its_keys_to_no_namesake() {
    let mut fleet = Fleet::staffed();
    fleet.import_key(DEVICE, "PC-1", 1);
    fleet.import("PC-2", &[(2, None, None)]);
    fleet.import_host(DEVICE, "PC-2", KIM);
    fleet.import_host(OTHER, "PC-1", THIEF);
    assert!(fleet.gets(THIEF).is_empty());
}

#[test]
fn the_right_list_takes_the_keys_that_a_wrong_one_has_joined() {
    let mut fleet = Fleet::staffed();
    fleet.import_users("PC-1", &[THIEF]);
    fleet.import("PC-2", &[(2, None, None)]);
    fleet.import_lone_key(DEVICE, 1);
    for _night in 0..9 {
        fleet.import_host(DEVICE, "PC-1", THIEF);
    }
    fleet.import_lone_key(DEVICE, 3);
    fleet.import_host(DEVICE, "PC-2", KIM);
    assert_eq!([fleet.filed_for(KIM), fleet.filed_for(THIEF)], [vec![1, 2, 3], vec![]]);
}

#[test]
fn an_id_that_one_command_gives_to_two_machines_joins_no_key() {
    let mut fleet = Fleet::staffed();
    fleet.import_lone_key(DEVICE, 1);
    fleet.import_users("PC-1", &[KIM]);
    fleet.import_users("PC-2", &[THIEF]);
    fleet.does(&importer(), joining(vec![link(DEVICE, "PC-1"), link(DEVICE, "PC-2")]));
    assert!(fleet.gets(KIM).is_empty() && fleet.gets(THIEF).is_empty());
}

#[test]
fn nor_does_an_id_that_it_gives_to_one_name_in_two_domains() {
    let mut fleet = Fleet::staffed();
    fleet.import_lone_key(DEVICE, 1);
    fleet.import_users("PC-1.corp.example", &[KIM]);
    fleet.import_users("PC-1.lab.example", &[THIEF]);
    fleet.does(
        &importer(),
        joining(vec![link(DEVICE, "PC-1.corp.example"), link(DEVICE, "PC-1.lab.example")]),
    );
    assert!(fleet.gets(KIM).is_empty() && fleet.gets(THIEF).is_empty());
}

#[test]
fn a_device_is_not_its_own_namesake() {
    let mut fleet = Fleet::staffed();
    fleet.import_key(DEVICE, "PC-1", 1);
    fleet.import("PC-2", &[(2, None, None)]);
    let wrong = fleet.import_host(DEVICE, "PC-2", THIEF);
    fleet.undo_on("PC-2", wrong, &[]);
    fleet.import_host(DEVICE, "PC-1", KIM);
    assert_eq!(fleet.gets(KIM), [1]);
}

#[test]
fn beyond_the_daily_limit_keys_go_back_only_with_a_second_person() {
    let mut fleet = migrated();
    fleet.import_lone_key(DEVICE, 2);
    let wrong = fleet.import_host(DEVICE, "PC-2", THIEF);

    for number in 11..=109 {
        let source = format!("a-host-fleet-{number}");
        fleet.import(&source, &[(number, None, None)]);
        fleet.does(&importer(), joining(vec![link(&source, &format!("WS-{number}"))]));
    }

    let undo = Correction::UndoImport { import: wrong, keys: Vec::new(), machines: vec![id("PC-2")] };
    let request = fleet.waits(&importer(), Action::Correct(undo));
    fleet.does(&bob(), grant(request));
    fleet.undo_on("PC-2", wrong, &[]);
    assert_eq!(computers::key(&fleet.replica.state, key_id(2)).unwrap().unwrap().machine, id(DEVICE));
}

#[test]
fn the_undo_of_a_later_list_opens_a_machine_to_no_namesake() {
    let mut fleet = Fleet::staffed();
    fleet.import_host(DEVICE, "PC-1", KIM);
    fleet.import_lone_key(DEVICE, 1);
    let import = fleet.import_host(DEVICE, "PC-1", ADA);
    fleet.undo_on("PC-1", import, &[]);
    fleet.import_host(OTHER, "PC-1", THIEF);
    assert!(fleet.gets(THIEF).is_empty());
}

#[test]
fn a_key_that_joins_a_retired_machine_does_not_bring_it_back() {
    let mut fleet = Fleet::staffed();
    fleet.import_users("PC-1", &[KIM]);
    let retire = Correction::Retire { machine: id("PC-1"), reason: String::new() };
    fleet.does(&bob(), Action::Correct(retire));
    fleet.import_lone_key(DEVICE, 1);
    fleet.import_host(DEVICE, "PC-1", KIM);
    assert_eq!(computers::key(&fleet.replica.state, key_id(1)).unwrap().unwrap().machine, id("PC-1"));
    assert!(fleet.access("PC-1").life.retirement().is_some());
}

#[test]
fn a_key_that_joins_while_its_new_owner_waits_does_not_go_to_the_former_one() {
    let mut fleet = migrated();
    fleet.import_lone_key(DEVICE, 1);
    fleet.wait(2);
    fleet.import_owners(0..100, "new");
    fleet.import_host(DEVICE, "WS-100", KIM);
    assert_eq!(computers::key(&fleet.replica.state, key_id(1)).unwrap().unwrap().machine, id("WS-100"));
    assert!(fleet.gets(r"CORP\old-100").is_empty());
}

#[test]
fn an_id_takes_no_key_from_a_machine_that_has_a_user() {
    let mut fleet = Fleet::staffed();
    fleet.import(DEVICE, &[(1, Some(KIM), None)]);
    fleet.import_users("PC-1", &[THIEF]);
    fleet.import_host(DEVICE, "PC-1", THIEF);
    fleet.import_host("a-host-fleet-7", "PC-7", KIM);
    fleet.import_lone_key("a-host-fleet-7", 2);
    fleet.import_host("a-host-fleet-7", "PC-1", THIEF);
    assert_eq!([fleet.gets(KIM), fleet.gets(THIEF)], [vec![1, 2], vec![]]);
    let refused = fleet.answer(&importer(), joining(vec![link("PC-7", "PC-1")]));
    assert!(matches!(refused.reply, Reply::Refused(Refusal::Invalid(_))), "{refused:?}");
}

#[test]
fn the_ids_of_many_installations_are_bounded_and_no_news_every_night() {
    let mut fleet = Fleet::staffed();
    let device = |number: u128| format!("de000000-0000-4000-8000-{number:012}");
    for _night in 0..2 {
        for number in 1..=9 {
            fleet.import_lone_key(&device(number), number);
            fleet.import_device(link(&device(number), "PC-1"), Some(KIM));
        }
        assert_eq!(fleet.gets(KIM), [9]);
        assert_eq!(fleet.access("PC-1").former_ids, [6, 7, 8, 9].map(|number| id(&device(number))));
    }
}

#[test]
fn the_keys_of_many_machines_join_others_only_with_a_second_person() {
    let mut fleet = migrated();
    let source = |number| format!("a-host-fleet-{number}");
    (1..=101).for_each(|number| fleet.import(&source(number), &[(number, None, None)]));
    let join = joining((1..=101).map(|number| link(&source(number), &format!("WS-{number}"))).collect());
    let has_joined = |fleet: &Fleet, number| {
        computers::key(&fleet.replica.state, key_id(number)).unwrap().unwrap().machine
            == id(&format!("WS-{number}"))
    };
    let request = fleet.waits(&importer(), join.clone());
    assert_eq!([100, 101].map(|number| has_joined(&fleet, number)), [true, false]);
    fleet.does(&bob(), grant(request));
    fleet.does(&importer(), join);
    assert!(has_joined(&fleet, 101));
}

#[test]
fn an_import_counts_the_changes_that_were_foreseen() {
    let mut fleet = migrated();
    let row = |number: u32, owner: &str, is_retired| {
        let users = vec![user(&format!(r"CORP\{owner}-{number}"))];
        let machine = ImportedMachine {
            machine: id(&format!("WS-{number}")),
            description: Description::default(),
            users,
        };
        (machine, RowNotes { is_retired, ..RowNotes::default() })
    };
    let rows =
        vec![row(1, "old", None), row(2, "new", None), row(3, "old", Some(true)), row(200, "new", None)];
    let (import, Staff(by, credential)) = (RequestId(Uuid::from_u128(5)), importer());
    let action = Action::ImportMachines(rows.clone());
    let source = Source::new(1, String::new()).with(credential);
    let command = Command { request: import, at: fleet.now, by, source, action: action.clone() };
    let foreseen = rows.into_iter().map(|(machine, notes)| {
        let label = MachineLabel::read(machine.machine.clone(), "", "", "");
        ForeseenRow { machine, label, notes, key: None }
    });
    let (mut copy, next) =
        (fleet.replica.state.clone(), LogPosition { term: 1, index: fleet.replica.index + 1 });
    command.foresee(&mut copy, next, foreseen.collect()).unwrap();
    fleet.send_as(import, &importer(), action);
    let expected = ImportChanges {
        machines_added: 1,
        namesakes_added: 0,
        machines_retired: 1,
        assignments_added: 2,
        assignments_ended: 2,
    };
    assert_eq!(
        [&copy, &fleet.replica.state].map(|state| ImportChanges::of(state, import).unwrap()),
        [expected; 2]
    );
}

#[test]
fn a_row_is_asked_about_again_only_until_its_machine_has_the_id_and_the_key() {
    let mut fleet = Fleet::new();
    let is_complete = |fleet: &Fleet, machine: &str, key: Option<u128>| {
        fleet
            .plan(fleet.next_import(), SourceLink { key: key.map(key_id), ..link(DEVICE, machine) })
            .is_complete
    };
    assert!(!is_complete(&fleet, "PC-1", None) && !is_complete(&fleet, "PC-1", Some(1)));
    fleet.import_key(DEVICE, "PC-1", 1);
    assert!(is_complete(&fleet, "PC-1", None) && is_complete(&fleet, "PC-1", Some(1)));
    assert!(!is_complete(&fleet, "PC-1", Some(2)), "a new key");
    assert!(!is_complete(&fleet, "PC-2", None), "a new name");
}
