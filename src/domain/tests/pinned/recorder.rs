//! Makes the file of the newest level for its release, from the commands that the tests of this crate apply:
//!
//! ```sh
//! export STRONGROOM_RECORD=$(mktemp -d) PROPTEST_CASES=32
//! cargo test -p strongroom-domain
//! cargo test -p strongroom-domain -- --ignored pin_the_recorded_commands
//! ```
#![allow(clippy::disallowed_methods, reason = "a tool for tests, which changes no result")]

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::{env, thread};

use data_encoding::BASE64;

use super::replica::ByteReplica;
use super::{Log, Step, decode, encode};
use crate::command::{Action, Reply};
use crate::latest::{Command, StoredCommand};
use crate::state::LogPosition;
use crate::state::features::FeatureLevel;
use crate::testing;
use crate::values::ids::Role;

/// Most bytes that are recorded of one test. This bounds the size of the file, and the time of its replay.
const TEST_MAX_BYTES: u64 = 384 * 1024;

/// A command, its place, and whether it found no cluster.
type Recorded = (Command, LogPosition, bool);

/// Appends a command to the file of the running test, if tests are being recorded.
pub fn record(position: LogPosition, command: &Command, is_first: bool) {
    let thread = thread::current();
    let (Some(folder), Some(test)) = (folder(), thread.name().filter(|name| !name.contains("::pinned::")))
    else {
        return;
    };
    let mut file = File::options().create(true).append(true).open(folder.join(test)).unwrap();
    if file.metadata().unwrap().len() < TEST_MAX_BYTES {
        writeln!(
            file,
            "{}",
            BASE64.encode(&encode(&(command.stored(FeatureLevel::SUPPORTED), position, is_first)))
        )
        .unwrap();
    }
}

fn folder() -> Option<PathBuf> {
    env::var_os("STRONGROOM_RECORD").map(PathBuf::from)
}

#[test]
#[ignore = "writes a file for a release"]
fn pin_the_recorded_commands() {
    let files = fs::read_dir(folder().expect("STRONGROOM_RECORD is set")).unwrap();
    let mut logs = Vec::new();
    for path in files.map(|file| file.unwrap().path()).collect::<BTreeSet<_>>() {
        let (test, lines) = (path.file_name().unwrap().to_str().unwrap(), fs::read_to_string(&path).unwrap());
        let recorded: Vec<Recorded> = lines.lines().map(read).collect();
        let clusters = recorded.chunk_by(|_, (.., is_first)| !is_first);
        logs.extend(clusters.map(|commands| Log { test: test.to_owned(), steps: steps(commands) }));
    }
    println!("{} logs, {} commands", logs.len(), logs.iter().map(|log| log.steps.len()).sum::<usize>());
    let name = format!("tests/pinned/level-{}.lz4", FeatureLevel::SUPPORTED);
    let mut file = File::create_new(Path::new(env!("CARGO_MANIFEST_DIR")).join(name)).unwrap();
    file.write_all(&lz4_flex::compress_prepend_size(&encode(&logs))).unwrap();
}

fn read(line: &str) -> Recorded {
    let (command, position, is_first) = decode(&BASE64.decode(line.as_bytes()).unwrap());
    (StoredCommand::into_command(command), position, is_first)
}

/// Applies the commands of one cluster. If its test stayed below the newest level, they are applied at that level.
fn steps(recorded: &[Recorded]) -> Vec<Step> {
    let raise = Action::RaiseFeatureLevel(FeatureLevel::SUPPORTED);
    let stays_below = recorded.iter().all(|(command, ..)| command.action.released() != Some(&raise));
    let (mut replica, mut steps) = (ByteReplica::default(), Vec::new());
    let mut apply = |position, command: &Command| {
        let (reply, effect) = replica.apply(position, command);
        steps.push(Step { position, command: encode(&command.stored(FeatureLevel::SUPPORTED)), effect });
        reply
    };
    for (command, position, _) in recorded {
        // The next release gives a higher level its meaning.
        if matches!(command.action.released(), Some(Action::RaiseFeatureLevel(level)) if *level > FeatureLevel::SUPPORTED)
        {
            continue;
        }
        if apply(*position, command) == Reply::Initialized && stays_below {
            apply(*position, &Command::from(&testing::command(0, Role::Node, raise.clone())));
        }
    }
    steps
}
