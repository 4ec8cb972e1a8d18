//! A nightly import repeats its rows more often than the cluster remembers. That must make no mistake permanent, and an undo of some
//! nights must not take a right key from the help desk.

use proptest::bool::weighted;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::{Index, select};

use super::misfiled::are_apart;
use super::undone::{BENS, MISTAKES, last_import, undo_all};
use super::*;

const MISFILED: Step = Key("PC-1", 1, None);

impl Story {
    /// Imports `row` in `count` nights, and returns those imports.
    fn nights(&mut self, count: usize, row: Step) -> Vec<RequestId> {
        let night = |_| {
            take(&mut self.fleet, row, &[]);
            last_import(self)
        };
        (0..count).map(night).collect()
    }

    /// Imports a key of PC-1 whose number is its date.
    fn dated(&mut self, key: u64, owner: &str, overrules: bool) -> RequestId {
        let request = RequestId(Uuid::from_u128(u128::from(self.fleet.replica.index) << 80));
        let escrow = self.fleet.key("PC-1", "", key.into(), Some(owner));
        let row = ImportedKey { request, escrow, domain: String::new(), made_at: Some(Timestamp(key)) };
        let rows = vec![(row, RowNotes { overrules, ..RowNotes::default() })];
        self.fleet.run(&caller(Role::Importer, "import"), Action::ImportKeys(rows));
        last_import(self)
    }

    /// The keys that Ada, Carl and Ben get once `imports` are undone.
    fn without(&mut self, imports: &[RequestId]) -> [Vec<u128>; 3] {
        undo_all(&mut self.fleet, imports);
        self.then(&[])
    }

    fn state_of(&self, key: u128) -> KeyState {
        lookup::key(&self.fleet.replica.state, key_id(key)).unwrap().unwrap().state
    }
}

#[test]
#[cfg_attr(not(thorough), ignore = "CI runs it")]
fn no_mistake_outlasts_the_undo_of_a_week() {
    let truths = [LoneKey(NEW_ID, 1), Device(NEW_ID, NEW_ID, Some(BEN)), Key(NEW_SERIAL, 1, None), BENS];
    for (rows, truth) in MISTAKES.iter().flat_map(|rows| truths.map(|truth| (rows, truth))) {
        let (mistake, before) = rows.split_last().unwrap();
        let mut story = Story::new(before, &[]);
        let wrong = story.nights(7, *mistake);
        story.then(&[truth]);
        assert!(are_apart(&story.without(&wrong)) && are_apart(&story.then(&[BENS])), "{rows:?} {truth:?}");
    }
}

#[test]
fn a_wrong_correction_is_undone_however_many_claims_the_key_has() {
    let (wrong, right) = (MoveByImport(9, "NEXT"), MoveByImport(9, "PC-1"));
    for earlier in [0, 2, 9] {
        for rows in [&[wrong, right, wrong, right][..], &[wrong, wrong]] {
            let mut story = Story::new(&[BENS], &[]);
            story.nights(earlier, ADAS_KEY);
            let imports = Vec::from_iter(rows.iter().flat_map(|row| story.nights(1, *row)));
            assert_eq!(story.without(&imports), [vec![9], vec![], vec![]], "{earlier} {rows:?}");
        }
    }
}

#[test]
fn a_key_stays_in_use_with_its_first_import_or_its_newest() {
    for undone in [0..8, 1..9] {
        let mut story = Story::new(&[], &[]);
        let imports = story.nights(9, Key("PC-1", 8, None));
        assert_eq!(story.without(&imports[undone])[0], [8, 9]);
    }
}

#[test]
fn otherwise_it_is_disputed_until_an_import_or_an_officer_files_it() {
    for (row, key, right, keys) in [
        (MISFILED, 1, Key("NEXT", 1, None), [vec![9], vec![], vec![1]]),
        (MISFILED, 1, Agent("NEXT", 1, BEN), [vec![9], vec![], vec![1]]),
        (Key("PC-1", 8, None), 8, Key("PC-1", 8, None), [vec![8, 9], vec![], vec![]]),
        (Key("PC-1", 8, None), 8, Accept(8, "PC-1"), [vec![8, 9], vec![], vec![]]),
        (Key("PC-1", 8, None), 8, LoneKey(OLD_ID, 8), [vec![8, 9], vec![], vec![]]),
        (MoveByImport(9, "NEXT"), 9, ADAS_KEY, [vec![9], vec![], vec![]]),
    ] {
        let mut story = Story::new(&[BENS, Device(OLD_ID, "PC-1", Some(ADA))], &[]);
        let imports = story.nights(9, row);
        assert!(!story.without(&imports).concat().contains(&key), "{row:?}");
        assert_eq!(story.state_of(key), KeyState::Disputed, "{row:?}");
        assert_eq!(story.then(&[right]), keys, "{right:?}");
        assert_eq!(story.without(&imports), keys, "{right:?}");
    }
}

#[test]
fn a_right_secret_that_was_refused_takes_its_place() {
    let mut story = Story::new(&[], &[]);
    let wrong = story.nights(9, Secret("PC-1", 1, 8, false));
    let rival = story.nights(9, Secret("PC-1", 2, 8, false));
    story.then(&[Key("PC-1", 8, None)]);
    story.without(&rival);
    assert_eq!(story.without(&wrong)[0], [8, 9]);
    let key = lookup::key(&story.fleet.replica.state, key_id(8)).unwrap().unwrap();
    assert_eq!(key.fingerprint, escrow(8).fingerprint);
}

#[test]
fn the_wrong_copy_stays_out_of_use_if_the_repair_is_undone_too() {
    for (repair, is_lost) in [Key("NEXT", 1, None), MoveByImport(1, "NEXT")]
        .into_iter()
        .flat_map(|row| [(row, false), (row, true)])
    {
        let mut story = Story::new(&[], &[]);
        let wrong = story.nights(6, MISFILED);
        if is_lost {
            story.lost = story.fleet.losing(|fleet| undo_all(fleet, &wrong));
            story.then(&[Salvage]);
        } else {
            story.without(&wrong);
        }
        let copies = |story: &Story| {
            let all = story.fleet.replica.state.all::<KeyRecord>().unwrap().into_iter();
            let copies = all
                .filter(|key| key.fingerprint == escrow(1).fingerprint && key.state != KeyState::Withdrawn);
            Vec::from_iter(copies.map(|key| (key.machine, key.state)))
        };
        let repair = story.nights(1, repair);
        assert_eq!(copies(&story), [(id("NEXT"), KeyState::Active)]);
        story.without(&repair);
        assert_eq!(copies(&story), [(id("PC-1"), KeyState::Disputed)]);
    }
}

#[test]
fn a_computer_that_only_undone_nights_have_made_takes_the_repaired_row() {
    let mut story = Story::new(&[], &[]);
    let wrong = story.nights(6, WholeRow("NEXT", OLD_SERIAL, 1, BEN));
    story.without(&wrong);
    assert_eq!(story.then(&[WholeRow("NEXT", NEW_SERIAL, 1, BEN)])[2], [1]);
    assert_eq!(place_of(&story.fleet, 1), Some(id("NEXT")));
}

#[test]
fn but_it_keeps_a_serial_number_for_which_a_night_stands() {
    let mut story = Story::new(&[], &[]);
    let mut imports = story.nights(6, WholeRow("NEXT", NEW_SERIAL, 1, BEN));
    imports.remove(2);
    story.without(&imports);
    assert_eq!(story.fleet.access("NEXT").serial, Some(id(NEW_SERIAL)));
}

#[test]
fn a_misfiled_key_is_no_old_key_for_a_later_salvage() {
    let mut story = Story::new(&[MISFILED], &[Rename("OLD")]);
    let wrong = last_import(&story);
    // Its computer has taken the free name, so the same row is right now.
    story.then(&[MISFILED]);
    story.without(&[wrong]);
    assert!(are_apart(&story.then(&[Salvage])));
}

#[test]
fn a_salvage_makes_no_wrong_place_permanent() {
    let mut story = Story::new(&[], &[MISFILED]);
    story.then(&[Salvage]);
    let wrong = story.nights(1, MISFILED);
    assert_eq!(story.then(&[])[0], [1, 9]);
    assert_eq!((story.without(&wrong).concat(), story.state_of(1)), (vec![9], KeyState::Disputed));
}

#[test]
fn the_next_list_brings_back_a_label_that_has_fallen_with_its_first_imports() {
    for (label, key) in [
        (Device(OLD_ID, "PC-1", Some(ADA)), OwnedKey(OLD_ID, 8, ADA)),
        (Serial("PC-1", OLD_SERIAL), Key(OLD_SERIAL, 8, None)),
    ] {
        let mut story = Story::new(&[], &[]);
        let imports = story.nights(6, label);
        story.nights(6, key);
        assert!(!story.without(&imports[..5])[0].contains(&8), "{label:?}");
        assert_eq!(story.state_of(8), KeyState::Active);
        assert_eq!(story.then(&[label])[0], [8, 9], "{label:?}");
    }
}

#[test]
fn also_after_an_officer_has_renamed_the_computer() {
    let mut story = Story::new(&[], &[]);
    let trial = [last_import(&story), story.nights(1, Device(OLD_ID, "PC-1", Some(ADA)))[0]];
    story.then(&[LoneKey(OLD_ID, 9), Rename("OLD"), List("OLD", ADA)]);
    assert_eq!(story.without(&trial)[0], NOTHING);
    assert_eq!(story.then(&[Device(OLD_ID, "OLD", Some(ADA))])[0], [9]);
}

#[test]
fn a_former_user_returns_only_if_no_import_of_the_hand_over_stands() {
    for later in [&[][..], &[BEN, CARL, CARL, CARL]] {
        let mut story = Story::new(&[], &[]);
        let mut imports = story.nights(9, List("PC-1", CARL));
        imports.extend(later.iter().flat_map(|owner| story.nights(1, List("PC-1", owner))));
        let standing = imports.remove(4);
        assert_eq!(story.without(&imports), [vec![], vec![9], vec![]]);
        assert_eq!(story.without(&[standing]), [vec![9], vec![], vec![]]);
    }
}

#[test]
fn if_nobody_knows_that_the_next_import_decides() {
    for (owner, keys) in [(ADA, [vec![9], vec![], vec![]]), (CARL, [vec![], vec![9], vec![]])] {
        let mut story = Story::new(&[], &[]);
        let mut imports = story.nights(20, List("PC-1", CARL));
        imports.remove(2);
        assert_eq!(story.without(&imports).concat(), NOTHING);
        assert_eq!(story.then(&[List("PC-1", owner)]), keys);
    }
}

#[test]
fn the_same_holds_for_the_owners_of_dated_keys() {
    for count in [9, 20] {
        let mut story = Story::of(&[], &[]);
        story.dated(8, ADA, false);
        let mut imports = Vec::from_iter((0..count).map(|_| story.dated(9, CARL, false)));
        story.dated(8, ADA, false);
        let standing = imports.remove(2);
        assert_eq!(story.without(&imports)[0], NOTHING, "{count}");
        story.without(&[standing]);
        story.dated(8, ADA, false);
        assert_eq!(story.then(&[]), [vec![8], vec![], vec![]], "{count}");
    }
}

#[test]
fn a_wrong_correction_of_the_owner_is_undone_after_plain_rows_have_repeated_it() {
    let mut story = Story::of(&[], &[]);
    story.dated(9, CARL, false);
    let imports = [false, true, false, false, false].map(|overrules| story.dated(8, ADA, overrules));
    assert!(story.then(&[])[0].contains(&9));
    assert_eq!(story.without(&imports[1..2]), [vec![], vec![9], vec![]]);
}

#[test]
fn no_id_takes_a_key_along_that_a_directory_has_filed_by_name() {
    let mut story = Story::new(&[Key("NEXT", 1, Some(BEN))], &[]);
    story.nights(6, ADAS_KEY);
    story.nights(6, Device(OLD_ID, "PC-1", Some(ADA)));
    story.nights(6, LoneKey(OLD_ID, 9));
    story.then(&[Device(OLD_ID, "NEXT", Some(BEN))]);
    assert_eq!(place_of(&story.fleet, 9), Some(id("PC-1")));
}

#[test]
fn nor_one_that_a_correction_has_taken_from_it() {
    let right = Device(OLD_ID, "PC-1", Some(ADA));
    let mut story = Story::new(&[right, LoneKey(OLD_ID, 1), MoveByImport(1, "NEXT")], &[]);
    story.then(&[Device(OLD_ID, "NEXT", Some(BEN)), right]);
    assert_eq!(place_of(&story.fleet, 1), Some(id("NEXT")));
}

#[test]
fn no_key_goes_back_to_a_computer_that_had_it_by_an_undone_id() {
    for order in [[0, 1], [1, 0]] {
        let mut story = Story::new(&[LoneKey(NEW_ID, 1)], &[]);
        let wrong =
            [Device(NEW_ID, "PC-1", Some(ADA)), MoveByImport(1, "SPARE")].map(|row| story.nights(1, row)[0]);
        assert_eq!(story.without(&order.map(|place| wrong[place]))[0], [9], "{order:?}");
    }
}

#[test]
fn an_undo_finds_a_user_whose_statement_has_made_room() {
    let mut story = Story::new(&[], &[]);
    story.fleet.import("PC-1", &[(8, Some(BEN), Some(story.fleet.now))]);
    let wrong = last_import(&story);
    for age in 10..50 {
        story
            .fleet
            .import("PC-1", &[(age.into(), Some(&format!(r"CORP\former-{age}")), Some(Timestamp(age)))]);
    }
    assert!(
        story.then(&[Key("PC-1", 8, None)])[2].contains(&8) && !story.fleet.access("PC-1").is_named_by(wrong)
    );
    assert_eq!(story.without(&[wrong])[2], NOTHING);
}

#[test]
fn and_the_key_of_a_number_that_has() {
    let mut story = Story::new(&[LoneKey("a-host-fleet-1", 1)], &[]);
    let wrong = story.nights(1, Device("a-host-fleet-1", "PC-1", Some(ADA)));
    for key in 10..22 {
        let number = format!("a-host-fleet-{key}").leak();
        assert_eq!(story.then(&[LoneKey(number, key), Device(number, "PC-1", Some(ADA))])[0], [1, 9]);
    }
    assert_eq!(story.without(&wrong)[0], [9]);
}

#[test]
fn two_sources_that_rename_by_turns_cause_no_doubt_and_hide_no_wrong_rename() {
    let mut story = Story::new(&[], &[]);
    let wrong = story.nights(1, RenameByImport(9, "NEXT"));
    let turns = [RenameByImport(9, "OLD"), RenameByImport(9, "THIRD")].repeat(40);
    story.then(&turns);
    let place = place_of(&story.fleet, 9).unwrap().to_string().leak();
    assert_eq!(story.then(&[Key(place, 1, None)])[0], [1, 9]);
    assert!(are_apart(&story.without(&wrong)));
}

proptest! {
    #[test]
    fn no_undo_of_some_nights_leaves_a_user_whom_the_others_would_not(
        runs in vec((select(&[0, 0, 7, 8, 9][..]), select(&[ADA, CARL, BEN][..]), weighted(0.15), vec(weighted(0.8), 1..9)), 1..6),
        first in any::<Index>(),
    ) {
        let ([mut all, mut standing], mut undone) = ([(); 2].map(|()| Story::new(&[], &[])), Vec::new());
        for (key, owner, overrules, nights) in runs {
            let night = |story: &mut Story| match key {
                0 => story.nights(1, List("PC-1", owner))[0],
                _ => story.dated(key, owner, overrules),
            };
            for is_undone in nights {
                let import = night(&mut all);
                if is_undone { undone.push(import) } else { _ = night(&mut standing) }
            }
        }
        let first = first.index(undone.len() + 1);
        undone.rotate_left(first);
        undo_all(&mut all.fleet, &undone);
        let [left, right] = [all, standing].map(|story| Vec::from_iter(story.fleet.access("PC-1").current().map(|own| own.user.clone())));
        prop_assert!(left.iter().all(|user| right.contains(user)), "{left:?} {right:?}");
    }
}
