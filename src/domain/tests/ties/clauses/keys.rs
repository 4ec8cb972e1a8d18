//! What becomes of ties when keys are rotated, replaced or moved.

use super::*;

#[test]
fn a_rotation_passes_the_ties_on() {
    let (mut cluster, mut pc) = adas_pc();
    cluster.rotate(&mut pc, 2);
    assert_eq!(cluster.keys_of(ADA), [1, 2]);
}

#[test]
fn a_rotation_does_not_wake_a_resting_tie() {
    let (mut cluster, mut pc) = adas_pc();
    cluster.work(&pc, BEN, 1);
    cluster.rotate(&mut pc, 2);
    assert_eq!(cluster.keys_of(ADA), NOTHING);
    cluster.work(&pc, BEN, 3);
    assert_eq!((cluster.keys_of(ADA), cluster.keys_of(BEN)), (vec![], vec![2]));
}

#[test]
fn neither_sign_ins_nor_an_officer_tie_a_locked_drive() {
    let (mut cluster, mut pc) = adas_pc();
    pc.data = Some((2, false));
    cluster.escrow_keys(&pc);
    cluster.work(&pc, ADA, 3);
    assert_eq!(cluster.keys_of(ADA), [1, 2]);
    pc.data = Some((2, true));
    cluster.work(&pc, BEN, 5);
    assert!(cluster.add_user(PC, BEN));
    assert_eq!(cluster.keys_of(BEN), [1]);
}

#[test]
fn an_impostor_that_lists_a_key_neither_gets_it_nor_takes_it_from_its_user() {
    let (mut cluster, _) = adas_pc();
    let mut impostor = cluster.install(PC, 2);
    impostor.key = 1;
    cluster.work(&impostor, BEN, 5);
    assert_eq!((cluster.keys_of(ADA), cluster.keys_of(BEN)), (vec![1], vec![]));
}

#[test]
fn no_approval_is_offered_for_a_withdrawn_key_of_a_lost_computer() {
    let (mut cluster, _) = adas_pc();
    assert!(cluster.lose(PC));
    cluster.order(Action::Correct(Correction::WithdrawKey { key_id: key_id(1), reason: "wrong".to_owned() }));
    assert_eq!(cluster.why(ADA, 1), Reason::Withdrawn);
}

#[test]
fn reactivating_a_lost_or_retired_computer_brings_no_tie_back() {
    for is_lost in [true, false] {
        let (mut cluster, pc) = adas_pc();
        if is_lost {
            assert!(cluster.lose(PC));
        } else {
            let machine = cluster.machine(PC);
            cluster.order(Action::Correct(Correction::Retire { machine, reason: String::new() }));
        }
        assert!(cluster.reactivate(PC));
        assert_eq!(cluster.keys_of(ADA), NOTHING);
        cluster.work(&pc, ADA, 3);
        assert_eq!(cluster.keys_of(ADA), [1]);
    }
}
