//! A salvage takes from a user every secret that the lost history has taken, whatever id it has by then.

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;
use strongroom_domain::salvage::{HANDED_OVER_MAX, HandedOver};
use strongroom_domain::search;
use strongroom_domain::state::keyed::KeyedRow as _;
use strongroom_domain::state::rows::ONLY_ROW;
use strongroom_domain::testing::all_keys;

use super::*;

const WRONG_ROW: Step = Key("PC-1", 1, Some(ADA));
const RIGHT_ROW: Step = Secret("PC-1", 7, 1, false);
const CORRECTED: Step = Secret("PC-1", 7, 1, true);

/// The secrets that Ada gets, by the number of their own key.
fn adas_secrets(story: &mut Story) -> Vec<u128> {
    let keys = all_keys(&story.fleet.replica.state);
    let hers = story.fleet.keys_for(ADA, Vec::from_iter(keys.iter().map(|key| key.id.0.as_u128())));
    let gets = |secret: &u128| {
        let fingerprint = story.fleet.key("PC-1", "", *secret, None).fingerprint;
        keys.iter().any(|key| key.fingerprint == fingerprint && hers.contains(&key.id.0.as_u128()))
    };
    (1..10).filter(gets).collect()
}

#[test]
fn nor_does_one_take_its_id_to_a_computer_that_an_officer_had_taken_it_from() {
    let mut story = Story::new(&[WRONG_ROW, CORRECTED], &[MoveByImport(1, "NEXT"), Move(1, "PC-1")]);
    assert_eq!(story.then(&[Salvage, Key("NEXT", 1, Some(BEN))])[2], NOTHING);
}

#[test]
fn the_help_desk_finds_the_right_secret_by_the_id_on_the_screen() {
    let mut story = Story::new(&[WRONG_ROW], &[CORRECTED]);
    story.then(&[Salvage]);
    let query = Query { key_id_prefix: Some(key_id(1).to_string().parse().unwrap()), ..Query::default() };
    let found = search::find(&story.fleet.replica.state, &query).unwrap().keys;
    let secret = |number| story.fleet.key("PC-1", "", number, None).fingerprint;
    assert_eq!(
        Vec::from_iter(found.iter().map(|own| (own.key.fingerprint, own.key.state))),
        [(secret(7), KeyState::Active), (secret(1), KeyState::Disputed)]
    );
    story.then(&[CORRECTED]);
    assert_eq!(search::find(&story.fleet.replica.state, &query).unwrap().keys.len(), 1);
}

#[test]
fn an_old_node_keeps_half_of_its_endings_for_revocations() {
    for (step, kind) in [(CORRECTED, "key-overruled!"), (Undo("PC-1"), "import-undone!")] {
        for (room, is_refused) in [(2, false), (0, true)] {
            let Story { mut fleet, lost, .. } = Story::new(&[WRONG_ROW], &[step]);
            let mut quota = HandedOver::current(&fleet.replica.state).unwrap();
            quota.used.endings = HANDED_OVER_MAX.endings / 2 - room;
            quota.put(&mut fleet.replica.state, ONLY_ROW);
            let kinds = fleet.offer_changes(&lost, true);
            assert_eq!(kinds.iter().any(|own| own == kind), is_refused, "{kinds:?}");
        }
    }
}

#[test]
fn a_secret_that_its_device_has_sent_since_stays_in_use() {
    let mut story = Story::new(&[WRONG_ROW], &[CORRECTED]);
    assert!(story.then(&[SecretOfAgent(1, 1), Salvage])[0].contains(&1));
}

const STEPS: &[Step] = &[
    WRONG_ROW,
    RIGHT_ROW,
    CORRECTED,
    Secret("PC-1", 1, 1, true),
    Secret("NEXT", 1, 2, true),
    Secret("NEXT", 1, 2, false),
    Secret("NEXT", 4, 1, true),
    Key("NEXT", 1, None),
    MoveByImport(1, "NEXT"),
    Move(1, "NEXT"),
    Move(1, "PC-1"),
    Withdraw(1),
    Accept(1, "PC-1"),
    AcceptRivals,
    Undo("PC-1"),
    Undo("NEXT"),
    Device(NEW_ID, "PC-1", Some(BEN)),
    Device(NEW_ID, "NEXT", Some(BEN)),
    Device(OLD_ID, "PC-1", Some(ADA)),
    LoneKey(NEW_ID, 1),
    List("PC-1", ADA),
    List("PC-1", BEN),
    Rename("OLD"),
];

/// What Ada gets only because of the restore. Lists and Entra's rows are repeated, because no salvage brings them back.
fn regained(saved: &[Step], lost: &[Step]) -> Vec<u128> {
    let saved = [&[WRONG_ROW], saved].concat();
    let rows = Vec::from_iter(
        lost.iter().copied().filter(|step| matches!(step, Device(..) | LoneKey(..) | List(..))),
    );
    let rightful = adas_secrets(&mut Story::new(&[&saved, lost, &rows].concat(), &[]));
    let mut story = Story::new(&saved, lost);
    story.then(&[&[Salvage], &rows[..]].concat());
    adas_secrets(&mut story).into_iter().filter(|secret| !rightful.contains(secret)).collect()
}

#[test]
fn nor_does_a_stale_row_revive_an_overruled_key_whose_import_was_undone() {
    assert_eq!(regained(&[Undo("PC-1")], &[LoneKey(NEW_ID, 1), CORRECTED]), NOTHING);
    assert_eq!(regained(&[], &[Undo("PC-1"), Withdraw(1), Rename("OLD")]), NOTHING);
}

#[test]
fn a_key_of_two_undone_imports_stays_withdrawn() {
    assert_eq!(regained(&[], &[CORRECTED, Undo("PC-1"), Undo("PC-1")]), NOTHING);
    let steps = [Secret("PC-1", 1, 1, true), Undo("PC-1"), Undo("PC-1")];
    for backup in 0..steps.len() {
        assert_eq!(regained(&steps[..backup], &steps[backup..]), NOTHING, "{backup}");
    }
}

proptest! {
    #[test]
    fn no_secret_comes_back_by_a_restore(saved in vec(select(STEPS), 0..3), lost in vec(select(STEPS), 1..5)) {
        prop_assert_eq!(regained(&saved, &lost), NOTHING);
    }
}
