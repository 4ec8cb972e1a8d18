//! Each of the levels 12 to 14 has a file of commands, with a digest of what its release answered and wrote.
//!
//! If a test here fails, a change has reached a released level, and replicas would differ during an upgrade. Put the old
//! rule into `legacy`.

mod coverage;
mod replica;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use strongroom_values::ids::LogPosition;

use self::coverage::Coverage;
use self::replica::ByteReplica;
use crate::command::Reply;
use crate::latest::StoredCommand;
use crate::reports::lookup;
use crate::state::features::FeatureLevel;

/// The commands that a test has applied to one cluster, from its first.
#[derive(Deserialize)]
struct Log {
    test: String,
    steps: Vec<Step>,
}

#[derive(Deserialize)]
struct Step {
    position: LogPosition,
    /// As in the Raft log, so that its encoding is pinned too.
    #[serde(with = "serde_bytes")]
    command: Vec<u8>,
    /// A digest of the answer, and of the rows that have changed.
    effect: [u8; 4],
}

#[test]
#[ignore = "slow"]
fn level_12_replays_as_0_2_0_applied_it_and_has_every_kind_of_command() {
    replay(FeatureLevel::VERSION_0_2);
}

#[test]
#[ignore = "slow"]
fn level_13_replays_as_0_3_0_applied_it_and_has_every_kind_of_command_and_row() {
    replay(FeatureLevel::VERSION_0_3);
}

#[test]
#[ignore = "slow"]
fn level_14_replays_as_0_4_0_applied_it_and_has_every_kind_of_command_and_row() {
    replay(FeatureLevel::VERSION_0_4);
}

#[allow(clippy::disallowed_methods, reason = "the recordings are too large to compile in")]
fn replay(pinned: FeatureLevel) {
    let file =
        std::fs::read(format!("{}/tests/pinned/level-{pinned}.lz4", env!("CARGO_MANIFEST_DIR"))).unwrap();
    let logs: Vec<Log> = decode(&lz4_flex::block::decompress_size_prepended(&file).unwrap());
    let mut coverage = Coverage::of(pinned);
    for Log { test, steps } in logs {
        let mut replica = ByteReplica::default();
        for (number, step) in steps.iter().enumerate() {
            let command = decode::<StoredCommand<'_>>(&step.command).into_command();
            assert_eq!(encode(&command.stored(pinned)), step.command, "{command:?}");
            let level = lookup::feature_level(&replica).unwrap();
            let (reply, effect) = replica.apply(step.position, &command);
            assert_eq!(effect, step.effect, "step {number} of {test}:\n{command:?}\nnow answers {reply:?}");
            if (level == pinned || number == 0) && !matches!(reply, Reply::Refused(_)) {
                coverage.add(&command.action);
            }
        }
        coverage.add_rows(&replica);
    }
    assert_eq!(coverage.missing(), Vec::<String>::new(), "no recorded test has applied or written these");
}

pub fn encode<T: Serialize>(value: &T) -> Vec<u8> {
    bincode::serde::encode_to_vec(value, bincode::config::standard()).unwrap()
}

pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> T {
    let (value, used) = bincode::serde::decode_from_slice(bytes, bincode::config::standard()).unwrap();
    assert_eq!(used, bytes.len());
    value
}
