//! A batch of escrows in one entry gives the same result as the escrows one by one.

use proptest::prelude::*;
use strongroom_domain::command::{Action, BatchedEscrow, Command, EscrowAnswer, Reply};
use strongroom_domain::keys::sources::IndexProgress;
use strongroom_domain::reports::lookup;
use strongroom_domain::state::StateExt as _;
use strongroom_domain::state::Table;
use strongroom_domain::state::features::{FeatureLevel, FeatureLevelRecord};
use strongroom_domain::state::memory::Memory;
use strongroom_domain::testing::{apply, command};
use strongroom_values::ids::{KeyId, LogPosition, RequestId, Role, Timestamp};
use uuid::Uuid;

use super::commands::{batch, batch_of_one_keyring, commands};
use super::play;

/// The state after `commands`, at a `level` that allows batches.
fn state_after(commands: &[Command], level: FeatureLevel) -> Memory {
    let mut state = Memory::new();
    play(&mut state, 1, commands);
    state.put(&FeatureLevelRecord { level, raised_at: Timestamp(1) });
    state
}

fn by_importer(request: RequestId, action: Action) -> Command {
    Command { request, at: Timestamp(700), ..command(0, Role::Importer, action) }
}

/// The answers to the escrows of `batch`, applied one by one at the position of one entry.
fn one_by_one(state: &mut Memory, position: LogPosition, batch: &[BatchedEscrow]) -> Vec<EscrowAnswer> {
    let mut answers = Vec::new();
    for BatchedEscrow { request, escrow } in batch {
        let command = by_importer(*request, Action::Escrow(escrow.clone()));
        answers.push(match apply(state, position, &command).unwrap() {
            Reply::Escrowed(kept) => EscrowAnswer::Escrowed(kept),
            Reply::OldDataKey { current } => EscrowAnswer::OldDataKey { current },
            Reply::Refused(refusal) => EscrowAnswer::Refused(refusal),
            other => panic!("{other:?}"),
        });
    }
    answers
}

proptest! {
    #[test]
    fn a_batch_has_the_rows_and_answers_of_its_escrows_one_by_one(
        commands in commands(), batch in batch(),
    ) {
        // At later levels a batch is an import, whose users replace those of older ones.
        let mut state = state_after(&commands, FeatureLevel::REVOKED_USERS);
        let mut singly = state.clone();
        let position = LogPosition { term: 1, index: 1_000 };
        let together = by_importer(RequestId(Uuid::from_u128(u128::MAX - 1)), Action::EscrowMany(batch.clone()));
        let reply = apply(&mut state, position, &together).unwrap();
        prop_assert_eq!(reply, Reply::EscrowedMany(one_by_one(&mut singly, position, &batch)));
        // Except that a batch is no contact with the device.
        prop_assert_eq!(state.differences(&singly).find(|(table, _)| *table != Table::LastContact), None);
    }

    #[test]
    fn a_key_that_is_twice_in_a_batch_is_stored_once(commands in commands(), batch in batch_of_one_keyring()) {
        let mut once = state_after(&commands, FeatureLevel::SUPPORTED);
        // As in a real upgrade, the state says that the index of secrets still lacks the older keys.
        once.put(&IndexProgress { after: KeyId(Uuid::nil()) });
        let mut twice = once.clone();
        let position = LogPosition { term: 1, index: 1_000 };
        let request = RequestId(Uuid::from_u128(u128::MAX - 1));
        let doubled = [batch.clone(), batch.clone()].concat();
        let single = apply(&mut once, position, &by_importer(request, Action::EscrowMany(batch))).unwrap();
        let double = apply(&mut twice, position, &by_importer(request, Action::EscrowMany(doubled))).unwrap();
        let (Reply::EscrowedMany(first), Reply::EscrowedMany(both)) = (single, double) else {
            panic!("a batch is refused as a whole");
        };
        prop_assert_eq!(&first[..], &both[..first.len()]);
        for (first, again) in first.iter().zip(&both[first.len()..]) {
            match (first, again) {
                (EscrowAnswer::Escrowed(first), EscrowAnswer::Escrowed(again)) => {
                    prop_assert!(again.already_escrowed);
                    prop_assert_eq!((first.fingerprint, first.position), (again.fingerprint, again.position));
                    // If this entry stored several keys with one secret, any of them may answer.
                    prop_assert!(first.key_id == again.key_id || first.position == position);
                }
                (first, again) => prop_assert_eq!(first, again),
            }
        }
        prop_assert_eq!(lookup::heads(&once).unwrap().audit, lookup::heads(&twice).unwrap().audit);
        prop_assert_eq!(once.counts(), twice.counts());
    }
}
