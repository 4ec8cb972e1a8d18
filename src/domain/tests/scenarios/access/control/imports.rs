//! Imports that change the users of many machines, or keep their keys from them.

use std::ops::Range;

use strongroom_domain::approvals::request;
use strongroom_domain::computers::names::labels::{self, MachineLabel};
use strongroom_domain::import_log::ImportEvent;
use strongroom_domain::import_log::limit::USER_CHANGES_PER_DAY;
use strongroom_domain::testing::plain;
use strongroom_domain::{computers, policy};
use strongroom_values::deposit::{Renaming, RowNotes};

use super::*;

pub(super) fn importer() -> Staff {
    staff(Role::Importer, "ann")
}

fn machines(numbers: Range<u32>, users: impl Fn(u32) -> Vec<UserName>, notes: RowNotes) -> Action {
    let row = |number| ImportedMachine {
        machine: id(&format!("WS-{number}")),
        description: Description::default(),
        users: users(number),
    };
    Action::ImportMachines(numbers.map(|number| (row(number), notes)).collect())
}

impl Fleet {
    /// Ann imports that WS-0 belongs to `CORP\{owner}-0`, and so on. Returns the id of that import.
    pub(super) fn import_owners(&mut self, numbers: Range<u32>, owner: &str) -> (RequestId, Answer) {
        let import = RequestId(Uuid::from_u128(u128::from(self.replica.index) << 80));
        let action =
            machines(numbers, |number| vec![user(&format!(r"CORP\{owner}-{number}"))], RowNotes::default());
        (import, self.send_as(import, &importer(), action))
    }

    pub(super) fn import_person(&mut self, names: &[&str]) {
        self.does(
            &importer(),
            Action::Access(AccessAction::ImportPeople(vec![names.iter().copied().map(user).collect()])),
        );
    }

    fn owner_of(&self, number: u32) -> Vec<String> {
        self.access(&format!("WS-{number}")).current().map(|own| own.user.name().to_owned()).collect()
    }
}

/// 130 machines have had their users for two days.
pub(super) fn migrated() -> Fleet {
    let mut fleet = Fleet::controlled();
    assert_eq!(fleet.import_owners(0..130, "old").1.denial, None, "they had no users");
    fleet.wait(2);
    fleet
}

#[test]
fn an_import_changes_many_users_only_with_a_second_person() {
    let mut fleet = migrated();
    assert_eq!(fleet.import_owners(0..130, "old").1.denial, None, "nothing changes");
    // Small imports add up.
    assert_eq!(fleet.import_owners(0..60, "new").1.denial, None);
    let request = request_in(&fleet.import_owners(60..130, "new").1).unwrap();
    assert_eq!([fleet.owner_of(99), fleet.owner_of(100)], [["new-99"], ["old-100"]]);
    let listed = fleet.queue()[0].listed(&fleet.replica.state, None, 99).unwrap();
    assert_eq!(listed.len() as u64, 130 - USER_CHANGES_PER_DAY);
    let (added, ended) = ([user(r"CORP\new-100")].into(), [user(r"CORP\old-100")].into());
    assert_eq!(listed[0].users, request::UserChange { added, ended, other: [].into() });

    fleet.does(&bob(), grant(request));
    assert!(request_in(&fleet.import_owners(100..101, "eve").1).is_some(), "Bob has seen another user");
    assert_eq!(fleet.import_owners(0..130, "new").1.denial, None);
    assert_eq!(fleet.owner_of(129), ["new-129"]);
}

#[test]
fn a_key_is_stored_while_its_user_waits_and_goes_to_no_former_user() {
    let mut fleet = migrated();

    fleet.import_owners(0..100, "new");
    let escrow = fleet.key("WS-100", "", 1, Some(THIEF));
    let row = ImportedKey { request: RequestId(Uuid::max()), escrow, domain: String::new(), made_at: None };
    fleet.waits(&importer(), Action::ImportKeys(plain([row.clone()])));
    fleet.waits(&importer(), Action::Escrow(fleet.key("WS-101", "", 2, Some(THIEF))));
    let request =
        fleet.waits(&importer(), Action::ReportCompliance(vec![fleet.document("WS-101", &[THIEF], &[2])]));
    let gets = |fleet: &Fleet| [THIEF, r"CORP\old-100", r"CORP\old-101"].map(|name| fleet.gets(name));
    assert_eq!(gets(&fleet), [NOTHING; 3]);
    // No later report changes that.

    fleet
        .does(&importer(), Action::ReportCompliance(vec![fleet.document("WS-101", &[r"CORP\old-101"], &[])]));
    assert_eq!(gets(&fleet), [NOTHING; 3]);

    fleet.does(&bob(), grant(request));
    fleet.does(
        &importer(),
        Action::ImportKeys(plain([ImportedKey { request: RequestId(Uuid::from_u128(77)), ..row }])),
    );
    assert_eq!(gets(&fleet), [vec![1], vec![], vec![]]);
    // The other row had the wrong user. Its correction has no date, and the computer has reported users.
    fleet.does(&importer(), Action::Escrow(fleet.key("WS-101", "", 2, Some(r"CORP\old-101"))));
    assert_eq!(gets(&fleet), [vec![1], vec![], vec![]]);
}

#[test]
fn a_waiting_name_or_unit_guards_the_keys_of_its_import_and_leaves_the_rest_of_its_label() {
    let label = |number, name: &str, unit| {
        MachineLabel::read(id(&format!("WS-{number}")), "", name, &format!("SN-{number}")).in_unit(unit)
    };
    let mut described = machines(100..101, |_| Vec::new(), RowNotes::default());
    let Action::ImportMachines(rows) = &mut described else { unreachable!() };
    rows[0].0.description.domain = "board.example".to_owned();
    let labelled = |labels| Action::Access(AccessAction::Label(labels));
    let ways = [
        (labelled(vec![label(100, "", "corp.example/board")]), true),
        (labelled(vec![label(100, "board-1", "")]), true),
        (described, false),
    ];
    for (import, has_serial) in ways {
        let mut fleet = Fleet::staffed();
        fleet
            .set_policy(r#"{"approval": {"machines": ["board*", "*.board.example", "corp.example/board"]}}"#);
        fleet.does(&ann(), require(true));
        fleet.does(&importer(), fleet.key_rows(0..101, RowNotes::default(), |_| {}));
        fleet.wait(1);
        fleet.does(
            &importer(),
            labelled((0..100).map(|number| label(number, "", "corp.example/board")).collect()),
        );
        fleet.waits(&importer(), import);
        fleet.import("WS-100", &[(1, None, None)]);
        assert_eq!([1, u128::from(FIRST_KEY) + 100].map(|key| fleet.needs_approval(key)), [true, false]);
        assert_eq!(fleet.access("WS-100").serial.is_some(), has_serial);
        fleet.wait(8);
        fleet.import("WS-100", &[(2, None, None)]);
        assert_eq!([1, 2].map(|key| fleet.needs_approval(key)), [true, false], "the request has expired");
    }
}

#[test]
#[cfg_attr(not(thorough), ignore = "CI runs it")]
fn an_import_makes_many_keys_need_an_approval_only_with_a_second_person() {
    let labels = |edit: fn(MachineId) -> MachineLabel| {
        Action::Access(AccessAction::Label(
            (0..130).map(|number| edit(id(&format!("WS-{number}")))).collect(),
        ))
    };
    let described = |edit: fn(&mut ImportedMachine)| {
        let mut action = machines(0..130, |_| Vec::new(), RowNotes::default());
        let Action::ImportMachines(rows) = &mut action else { unreachable!() };
        rows.iter_mut().for_each(|(row, _)| edit(row));
        action
    };
    for way in 0..7 {
        let mut fleet = Fleet::staffed();
        fleet.set_policy(
            r#"{"approval": {"machines": ["board*", "*.board.example", "corp.example/board", "CORP\\ceo"]}}"#,
        );
        fleet.does(&ann(), require(true));
        fleet.does(&importer(), fleet.key_rows(0..130, RowNotes::default(), |_| {}));
        fleet.wait(1);
        let report = |number| {
            let mut report = fleet.document(&format!("WS-{number}"), &[], &[]);
            report.name = format!("board-{number}");
            report
        };
        let mut import = match way {
            0 => labels(|id| MachineLabel::read(id, "", "", "").in_unit("corp.example/board")),
            1 => labels(|id| MachineLabel::read(id.clone(), "", &format!("board-{id}"), "")),
            2 => labels(|id| MachineLabel::read(id.clone(), "", "", &format!("BOARD-{id}"))),
            3 => described(|row| row.description.name = format!("board-{}", row.machine)),
            4 => described(|row| row.description.domain = "board.example".to_owned()),
            5 => described(|row| row.users = vec![user(r"CORP\ceo")]),
            _ => Action::ReportCompliance((0..128).map(report).collect()),
        };
        let guarded = |fleet: &Fleet| {
            (0..128).filter(|number| fleet.needs_approval(u128::from(FIRST_KEY + number))).count()
        };
        let request = fleet.waits(&importer(), import.clone());
        assert_eq!(guarded(&fleet), 100, "way {way}");
        fleet.does(&bob(), grant(request));
        if let Action::ReportCompliance(reports) = &mut import {
            // Of two reports with the same time, either may count.
            reports.iter_mut().for_each(|report| report.at.0 += 1);
        }
        fleet.does(&importer(), import);
        assert_eq!(guarded(&fleet), 128, "way {way}");
        // The keys that come with an import are guarded at once, however many they are.
        fleet.does(
            &importer(),
            fleet.key_rows(200..330, RowNotes::default(), |escrow| escrow.user = Some(user(r"CORP\ceo"))),
        );
        assert!(fleet.needs_approval(u128::from(FIRST_KEY) + 329));
    }
}

#[test]
fn no_earlier_owner_link_or_old_import_makes_many_keys_need_an_approval() {
    let dated = |fleet: &Fleet, day: u32, owner: &str| {
        let mut action = fleet.key_rows(0..130, RowNotes::default(), |_| {});
        let Action::ImportKeys(rows) = &mut action else { unreachable!() };
        for (number, (row, _)) in (0..).zip(rows) {
            row.escrow.key_id = key_id((FIRST_KEY * day + number).into());
            row.escrow.fingerprint.0[9] = day as u8;
            (row.escrow.user, row.made_at) = (Some(user(owner)), Some(Timestamp(u64::from(day) * DAY_MS)));
        }
        action
    };
    for way in 0..3 {
        let (mut fleet, first) = (Fleet::staffed(), RequestId(Uuid::from_u128(1)));
        fleet.set_policy(r#"{"approval": {"machines": ["CORP\\ceo"]}}"#);
        fleet.does(&ann(), require(true));
        fleet.wait(9);
        fleet.send_as(first, &importer(), dated(&fleet, 3, r"CORP\kim"));
        fleet.wait(2);
        let link =
            Action::Access(AccessAction::ImportPeople(vec![vec![user(r"CORP\ceo"), user(r"CORP\kim")]]));
        let answer = match way {
            0 => fleet.answer(&importer(), dated(&fleet, 1, r"CORP\ceo")),
            1 => fleet.answer(&importer(), link.clone()),
            _ => fleet.send_as(first, &importer(), dated(&fleet, 1, r"CORP\ceo")),
        };
        assert!(request_in(&answer).is_some(), "way {way}");
        let guarded =
            (0..130).filter(|number| fleet.needs_approval(u128::from(3 * FIRST_KEY + number))).count();
        assert!(guarded as u64 <= USER_CHANGES_PER_DAY, "way {way}: {guarded}");
        fleet.does(&bob(), grant(request_in(&answer).unwrap()));
        fleet.does(&importer(), if way == 1 { link } else { dated(&fleet, 1, r"CORP\ceo") });
        assert!(fleet.needs_approval(u128::from(3 * FIRST_KEY + 129)), "way {way}");
    }
}

#[test]
fn an_import_does_not_end_many_users_by_retiring_their_machines() {
    let mut fleet = migrated();
    fleet.waits(
        &importer(),
        machines(0..130, |_| Vec::new(), RowNotes { is_retired: Some(true), ..RowNotes::default() }),
    );
    assert_eq!([fleet.owner_of(99).len(), fleet.owner_of(100).len()], [0, 1]);
}

/// The number of the first key of [`with_keys`].
const FIRST_KEY: u32 = 1_000;

type Edit = fn(&mut Escrow);

impl Fleet {
    /// A row of Ann's for each of these machines, with its key as `change` leaves it.
    fn key_rows(&self, numbers: Range<u32>, notes: RowNotes, change: Edit) -> Action {
        let row = |number: u32| {
            let mut escrow = self.key(
                &format!("WS-{number}"),
                "",
                (FIRST_KEY + number).into(),
                Some(&format!(r"CORP\old-{number}")),
            );
            escrow.fingerprint.0[..4].copy_from_slice(&number.to_be_bytes());
            change(&mut escrow);
            let request =
                RequestId(Uuid::from_u128((u128::from(self.replica.index) << 88) + u128::from(number)));
            (ImportedKey { request, escrow, domain: String::new(), made_at: None }, notes)
        };
        Action::ImportKeys(numbers.map(row).collect())
    }

    /// Imports those rows one by one. Returns the request that the last one waits for.
    fn import_each(&mut self, notes: RowNotes, change: Edit) -> Option<RequestId> {
        let mut request = None;
        for number in 0..130 {
            let action = self.key_rows(number..number + 1, notes, change);
            request = request_in(&self.answer(&importer(), action));
        }
        request
    }

    fn serves(&self, name: &str, number: u32) -> bool {
        let key = u128::from(FIRST_KEY + number);
        !self.keys_for(name, key..key + 1).is_empty()
    }

    /// How many of the 130 owners get the first key of their machines.
    fn served(&self) -> usize {
        let has_first = |number: &u32| {
            let key =
                computers::key(&self.replica.state, key_id((FIRST_KEY + number).into())).unwrap().unwrap();
            key.fingerprint.0[..4] == number.to_be_bytes()
                && self.serves(&format!(r"CORP\old-{number}"), *number)
        };
        (0..130).filter(has_first).count()
    }
}

/// Each machine of [`migrated`] has a key, from 13 imports. Returns their ids.
fn with_keys() -> (Fleet, Vec<RequestId>) {
    let (mut fleet, imports) =
        (migrated(), Vec::from_iter((1..=13).map(|id| RequestId(Uuid::from_u128(id)))));
    for (first, import) in (0..).step_by(10).zip(&imports) {
        fleet.send_as(*import, &importer(), fleet.key_rows(first..first + 10, RowNotes::default(), |_| {}));
    }
    assert_eq!(fleet.served(), 130);
    (fleet, imports)
}

#[test]
#[cfg_attr(not(thorough), ignore = "CI runs it")]
fn an_import_takes_many_keys_from_their_users_only_with_a_second_person() {
    let overrules = RowNotes { overrules: true, ..RowNotes::default() };
    let ways: [(RowNotes, Edit); 4] = [
        (RowNotes { is_invalid: true, ..RowNotes::default() }, |_| {}),
        (overrules, |escrow| escrow.fingerprint.0[0] = 0xff),
        (overrules, |escrow| (escrow.machine, escrow.user) = (id(&format!("X{}", escrow.machine)), None)),
        (overrules, |escrow| escrow.volume = "removable-E:".parse().unwrap()),
    ];
    for (way, (notes, change)) in ways.into_iter().enumerate() {
        let (mut fleet, _) = with_keys();
        let import = |fleet: &mut Fleet| fleet.import_each(notes, change);
        let request = import(&mut fleet).unwrap();
        assert_eq!((fleet.served(), fleet.queue()[0].machines), (30, 30), "way {way}");
        let listed = fleet.queue()[0].listed(&fleet.replica.state, None, 1).unwrap();
        assert!(listed[0].users.other.first().unwrap().contains(&key_id(1_100).to_string()));
        fleet.does(&bob(), grant(request));
        assert_eq!((import(&mut fleet), fleet.served()), (None, 0), "way {way}");
    }
}

#[test]
#[cfg_attr(not(thorough), ignore = "CI runs it")]
fn an_import_renames_many_machines_only_with_a_second_person() {
    let (mut fleet, _) = with_keys();
    fleet.wait(1);
    let notes = RowNotes { rename: Renaming::Now, ..RowNotes::default() };
    let rename = |fleet: &mut Fleet| {
        let request = fleet.import_each(notes, |escrow| escrow.machine = id(&format!("X{}", escrow.machine)));
        let machine_of =
            |number| computers::key(&fleet.replica.state, key_id(number)).unwrap().unwrap().machine;
        (request, [1_099, 1_100].map(machine_of))
    };
    let (request, names) = rename(&mut fleet);
    assert_eq!(names, [id("XWS-99"), id("WS-100")]);
    // The inventory has the new name by the next night.
    fleet.import_users("XWS-100", &[]);
    fleet.does(&bob(), grant(request.unwrap()));
    assert_eq!(rename(&mut fleet), (None, [id("XWS-99"), id("XWS-100")]));
}

#[test]
fn the_undoing_of_small_imports_adds_up() {
    let (mut fleet, imports) = with_keys();
    let undo = |place: usize| {
        let keys =
            (0..10).map(|number| key_id(u128::from(FIRST_KEY) + 10 * place as u128 + number)).collect();
        correct(Correction::UndoImport { import: imports[place], keys, machines: Vec::new() })
    };
    // An undo that has begun gets no further than any other.
    fleet.does(
        &importer(),
        correct(Correction::UndoImport { import: imports[12], keys: vec![], machines: vec![] }),
    );
    (0..10).for_each(|place| drop(fleet.does(&importer(), undo(place))));
    let request = fleet.waits(&importer(), undo(10));
    fleet.waits(&importer(), undo(12));
    assert_eq!(fleet.served(), 30);
    fleet.does(&bob(), grant(request));
    fleet.does(&importer(), undo(10));
    assert_eq!(fleet.served(), 20);
}

#[test]
fn an_import_changes_the_links_of_many_users_only_with_a_second_person() {
    let (mut fleet, _) = with_keys();
    let links = |numbers: Range<u32>, account: &str| {
        let names = |number| {
            vec![user(&format!(r"CORP\old-{number}")), user(&format!("{account}{number}@corp.example"))]
        };
        Action::Access(AccessAction::ImportPeople(numbers.map(names).collect()))
    };
    let linked = |fleet: &Fleet| {
        (0..130).filter(|number| fleet.serves(&format!("a{number}@corp.example"), *number)).count()
    };
    let request = fleet.waits(&importer(), links(0..128, "a"));
    assert_eq!(linked(&fleet), 100);
    fleet.does(&importer(), links(200..328, "they-have-no-machines"));
    fleet.does(&bob(), grant(request));
    fleet.does(&importer(), links(0..128, "a"));
    fleet.waits(&importer(), links(0..128, "b"));
    assert_eq!(linked(&fleet), 128);
}

#[test]
fn an_import_takes_many_machines_from_a_group_only_with_a_second_person() {
    use labels::MachineLabel;

    let by_unit = |place: &str| {
        let label = |number| {
            MachineLabel::read(id(&format!("WS-{number}")), "", "", "")
                .in_unit(&format!("corp.example/{place}"))
        };
        Action::Access(AccessAction::Label((0..130).map(label).collect()))
    };
    let by_name = |place: &str| {
        let mut action = machines(0..130, |_| Vec::new(), RowNotes::default());
        let Action::ImportMachines(rows) = &mut action else { unreachable!() };
        rows.iter_mut().for_each(|(row, _)| row.description.name = format!("{place}-{}", row.machine));
        action
    };
    for import in [&by_unit as &dyn Fn(&str) -> Action, &by_name] {
        let mut fleet = Fleet::staffed();
        fleet.set_policy(r#"{"groups": {"berlin": ["corp.example/berlin", "berlin*"]}}"#);
        fleet.does(&ann(), require(true));
        let in_berlin = |fleet: &Fleet| {
            let members =
                Scope::new(["berlin"]).unwrap().members(&policy::policy(&fleet.replica.state).unwrap());
            (0..130)
                .filter(|number| members.has(&fleet.replica.state, &id(&format!("WS-{number}"))).unwrap())
                .count()
        };
        for place in ["rome", "berlin", "berlin/north"] {
            fleet.does(&importer(), import(place));
        }
        let request = fleet.waits(&importer(), import("paris"));
        assert_eq!(in_berlin(&fleet), 30);
        fleet.does(&bob(), grant(request));
        fleet.does(&importer(), import("paris"));
        assert_eq!(in_berlin(&fleet), 0);
    }
}

#[test]
fn the_users_in_an_import_are_audited_even_with_the_control_off() {
    let mut fleet = Fleet::new();
    let imports = ["old", "old", "new"].map(|owner| fleet.import_owners(0..2, owner).0);
    let said = |(_, event): (String, AuditEvent)| match event {
        AuditEvent::Imports(ImportEvent::UsersImported { import, machines }) => {
            (import.unwrap(), machines.len(), machines[0].users.ended.len())
        }
        other => panic!("{other:?}"),
    };
    assert_eq!(
        Vec::from_iter(fleet.added_events().into_iter().map(said)),
        [(imports[0], 2, 0), (imports[2], 2, 1)]
    );
}
