//! A batch of escrows in one entry.

use proptest::prelude::*;
use strongroom_domain::audit;
use strongroom_domain::dispatch::{Action, Command, Reply};
use strongroom_domain::imports::key_rows::EscrowAnswer;
use strongroom_domain::state::memory::Memory;
use strongroom_domain::testing::{command, plain};
use strongroom_values::ids::{LogPosition, RequestId, Role, Timestamp};
use uuid::Uuid;

use super::commands::{batch_of_one_keyring, commands};
use super::{apply, play};

/// The state after `commands`.
fn state_after(commands: &[Command]) -> Memory {
    let mut state = Memory::new();
    play(&mut state, 1, commands);

    state
}

fn by_importer(request: RequestId, action: Action) -> Command {
    Command { request, at: Timestamp(700), ..command(0, Role::Importer, action) }
}

proptest! {
    #[test]
    fn a_key_that_is_twice_in_a_batch_is_stored_once(commands in commands(), batch in batch_of_one_keyring()) {
        let mut once = state_after(&commands);

        let mut twice = once.clone();
        let position = LogPosition { term: 1, index: 1_000 };
        let request = RequestId(Uuid::from_u128(u128::MAX - 1));
        let doubled = [batch.clone(), batch.clone()].concat();
        let single = apply(&mut once, position, &by_importer(request, Action::ImportKeys(plain(batch))));
        let double = apply(&mut twice, position, &by_importer(request, Action::ImportKeys(plain(doubled))));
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
        prop_assert_eq!(audit::heads(&once).unwrap().audit, audit::heads(&twice).unwrap().audit);
        prop_assert_eq!(once.counts(), twice.counts());
    }
}
