//! Entra's devices of one name, whose keys a table has stored under that name. `import::orders` in `tests/nodes` tries the orders of files.

use strongroom_domain::access::matching::sources::RowDetails;
use strongroom_domain::access::records::listings::{DeviceFact, LISTINGS_MAX};
use strongroom_domain::access::records::usage::Usage;
use strongroom_domain::state::keyed::KeyedRow as _;

use super::imports::{importer, migrated};
use super::sources::{joining, link};
use super::*;

const KIM: &str = r"CORP\kim";

/// The higher its number, the newer the device.
fn device(number: u64) -> String {
    format!("de000000-0000-4000-8000-{number:012}")
}

fn details(number: u64, owners: &[&str]) -> RowDetails {
    let users = owners.iter().map(|owner| user(owner)).collect();
    RowDetails { seen_at: Some(Timestamp(number)), users, ..RowDetails::default() }
}

impl Fleet {
    fn list(&mut self, number: u64, owners: &[&str]) -> RequestId {
        self.import_device(link(&device(number), "PC-1"), &details(number, owners))
    }

    /// Adds PC-1 with the keys 1 and 2, and its device 2 with these `owners`.
    fn with_pc(mut self, owners: &[&str]) -> Self {
        self.import("PC-1", &[(1, None, None), (2, None, None)]);
        self.list(2, owners);
        self
    }
}

#[test]
fn a_newer_device_is_the_same_computer_but_its_owner_gets_no_key_of_the_older_one() {
    for (new_owners, of_kim, of_ada) in [(&[ADA][..], vec![], vec![2]), (&[], vec![1], vec![])] {
        let mut fleet = Fleet::staffed().with_pc(&[KIM]);
        fleet.list(1, &[THIEF]);
        assert_eq!(fleet.gets(KIM), [1, 2], "an older device changes nothing");
        fleet.import_lone_key(&device(2), 1);
        fleet.list(3, new_owners);
        assert_eq!([fleet.gets(KIM), fleet.gets(ADA), fleet.gets(THIEF)], [of_kim, of_ada, vec![]]);
    }
}

#[test]
fn an_owner_who_reinstalls_keeps_all_keys() {
    let mut fleet = Fleet::staffed().with_pc(&[KIM]);
    fleet.import_lone_key(&device(3), 2);
    fleet.list(3, &[KIM]);
    assert_eq!(fleet.gets(KIM), [1, 2]);
}

#[test]
fn devices_without_owners_take_no_key_from_the_user_of_another_source() {
    let mut fleet = Fleet::staffed().with_pc(&[]);
    fleet.import_users("PC-1", &[KIM]);
    fleet.import_lone_key(&device(2), 1);
    fleet.list(3, &[]);
    assert_eq!(fleet.gets(KIM), [1, 2]);
    fleet.import_lone_key(&device(3), 2);
    assert_eq!(fleet.gets(KIM), [1, 2]);
    fleet.list(3, &[ADA]);
    assert_eq!([fleet.gets(KIM), fleet.gets(ADA)], [vec![], vec![2]]);
}

#[test]
fn a_second_registration_does_not_keep_a_computer_from_its_next_owner() {
    let mut fleet = Fleet::staffed().with_pc(&[THIEF]);
    fleet.list(2, &[KIM]);
    fleet.import_device(link(&device(3), "PC-1"), &RowDetails { shares_name: true, ..details(3, &[KIM]) });
    for _night in 0..2 {
        let is_stale = |owner| {
            link(&device(2), "PC-1")
                .plan(&fleet.replica.state, fleet.next_import(), &details(2, &[owner]))
                .unwrap()
                .is_stale
        };
        assert_eq!([THIEF, ADA].map(is_stale), [true, false]);
        fleet.list(2, &[ADA]);
        assert_eq!([fleet.gets(KIM), fleet.gets(ADA)], [vec![], vec![1, 2]]);
    }
}

#[test]
fn a_computer_that_is_installed_again_for_its_first_owner_leaves_the_second() {
    let mut fleet = Fleet::staffed().with_pc(&[KIM]);
    fleet.list(2, &[THIEF]);
    fleet.list(3, &[KIM]);
    assert!(fleet.gets(THIEF).is_empty());
}

#[test]
fn a_table_gives_the_owner_of_an_older_device_only_a_newer_one_that_has_no_owner() {
    for (owners, expected) in [(&[][..], &[1, 2][..]), (&[ADA], &[])] {
        let mut fleet = Fleet::staffed().with_pc(owners);
        fleet.list(1, &[KIM]);
        fleet.import_lone_key(&device(2), 1);
        fleet.import_users("PC-1", &[KIM]);
        assert_eq!(fleet.gets(KIM), expected);
    }
}

#[test]
fn a_table_gives_nobody_the_keys_of_an_owner_whose_device_has_lost_the_name() {
    let stories: [&[&[&str]]; 4] = [&[&[ADA]], &[&[]], &[&[ADA], &[]], &[&[], &[ADA]]];
    for newer in stories {
        let mut fleet = Fleet::staffed().with_pc(&[KIM]);
        fleet.import_lone_key(&device(2), 1);
        for (number, owners) in (3..).zip(newer) {
            fleet.list(number, owners);
        }
        fleet.import_users("PC-1", &[THIEF]);
        // Key 2 came by the name alone, so it follows the newest device, whose user the table now names.
        assert_eq!(fleet.gets(THIEF), [2], "{newer:?}");
    }
}

#[test]
fn an_undo_gives_back_what_a_wrong_file_has_kept_from_a_user() {
    let mut fleet = Fleet::staffed().with_pc(&[KIM]);
    let keys = fleet.import_lone_key(&device(7), 1);
    let lists = [fleet.list(3, &[ADA]), fleet.list(3, &[ADA])];
    for (import, expected) in [(lists[0], &[][..]), (lists[1], &[2]), (keys, &[1, 2])] {
        fleet.undo_on("PC-1", import, &[1]);
        assert_eq!(fleet.gets(KIM), expected);
    }
}

#[test]
fn a_fact_whose_first_nights_are_undone_opens_no_key_until_it_comes_again() {
    let mut fleet = Fleet::staffed().with_pc(&[KIM]);
    fleet.import_lone_key(&device(1), 1);
    assert_eq!(fleet.gets(KIM), [2]);
    let nights = Vec::from_iter((0..6).map(|_| fleet.import_lone_key(&device(2), 1)));
    assert_eq!(fleet.gets(KIM), [1, 2]);
    nights.into_iter().for_each(|import| fleet.undo_on("PC-1", import, &[1]));
    assert_eq!(fleet.gets(KIM), [2]);
    fleet.import_lone_key(&device(2), 1);
    assert_eq!(fleet.gets(KIM), [1, 2]);
}

#[test]
fn but_it_still_limits_because_a_later_night_may_stand() {
    let mut fleet = Fleet::staffed().with_pc(&[KIM]);
    let nights = Vec::from_iter((0..6).map(|_| fleet.list(3, &[ADA])));
    nights[..5].iter().for_each(|import| fleet.undo_on(&device(3), *import, &[]));
    assert!(fleet.gets(KIM).is_empty());
}

#[test]
fn many_namesakes_do_not_push_out_what_limits_a_user() {
    let mut fleet = Fleet::staffed().with_pc(&[KIM]);
    fleet.import_lone_key(&device(2), 1);
    (3..LISTINGS_MAX as u64 + 9).for_each(|number| _ = fleet.list(number, &[]));
    let usage = Usage::read(&fleet.replica.state, &id("PC-1").row_key()).unwrap().unwrap();
    assert_eq!((usage.listings.len(), fleet.gets(KIM)), (LISTINGS_MAX, vec![1]));
}

#[test]
fn a_nightly_list_soon_stores_nothing() {
    let mut fleet = Fleet::staffed().with_pc(&[KIM]);
    (0..3).for_each(|_night| _ = fleet.list(2, &[KIM]));
    let plan = link(&device(2), "PC-1")
        .plan(&fleet.replica.state, fleet.next_import(), &details(2, &[KIM]))
        .unwrap();
    assert_eq!((plan.news, plan.facts), (None, Vec::new()));
}

#[test]
fn beyond_the_daily_limit_a_device_takes_a_key_from_its_user_only_with_a_second_person() {
    let mut fleet = migrated().with_pc(&[KIM]);
    for number in 11..=110 {
        let source = format!("a-host-fleet-{number}");
        fleet.import(&source, &[(number, None, None)]);
        fleet.does(&importer(), joining(vec![link(&source, &format!("WS-{number}"))]));
    }
    let plan = link(&device(3), "PC-1")
        .plan(&fleet.replica.state, fleet.next_import(), &details(3, &[ADA]))
        .unwrap();
    let facts = [vec![DeviceFact::Key(key_id(1), Uuid::max())], plan.facts].concat();
    let action = Action::JoinSources { links: Vec::new(), facts };
    let request = fleet.waits(&importer(), action.clone());
    fleet.import("PC-1", &[(3, None, None)]);
    assert_eq!(fleet.gets(KIM), [1, 2], "and no key that comes meanwhile");
    fleet.does(&bob(), grant(request));
    fleet.does(&importer(), action);
    assert!(fleet.gets(KIM).is_empty());
}
