//! Makes the file of the newest level for its release, from the commands that the tests of this crate apply.
//! `tests/released/add VERSION level` runs them with `STRONGROOM_RECORD` set to a folder, and then the test here.
#![allow(clippy::disallowed_methods, reason = "a tool for tests, which changes no result")]

use std::cell::Cell;
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::{env, thread};

use data_encoding::BASE64;
use strongroom_values::ids::{LogPosition, Role};

use super::replica::ByteReplica;
use super::{Log, Step, decode, encode, replay};
use crate::command::{Action, Command, Reply};
use crate::latest::StoredCommand;
use crate::state::features::FeatureLevel;
use crate::testing;

/// Most bytes that are recorded of one test. This bounds the size of the file, and the time of its replay.
const TEST_MAX_BYTES: u64 = 384 * 1024;

/// The tests in these modules replay a file, or use examples that no release has.
const UNRECORDED: [&str; 2] = ["::pinned::", "::growth::"];

thread_local! {
    static IS_PAUSED: Cell<bool> = const { Cell::new(false) };
}

/// A command, its place, and whether it found no cluster.
type Recorded = (Command, LogPosition, bool);

/// Appends a command to the file of the running test, if tests are being recorded.
pub fn record(position: LogPosition, command: &Command, is_first: bool) {
    let thread = thread::current();
    let is_recorded = |name: &&str| !IS_PAUSED.get() && !UNRECORDED.iter().any(|part| name.contains(part));
    let (Some(folder), Some(test)) = (folder(), thread.name().filter(is_recorded)) else { return };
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

/// Runs `work`, whose effects the test then throws away. A replay would keep them, and so miss what the test does next.
pub fn unrecorded(work: impl FnOnce()) {
    let was_paused = IS_PAUSED.replace(true);
    work();
    IS_PAUSED.set(was_paused);
}

/// The logs of a released level. They are not compiled in, so that a new file needs no new build.
pub(super) fn pinned(level: FeatureLevel) -> Vec<Log> {
    decode(&lz4_flex::block::decompress_size_prepended(&fs::read(file_of(level)).unwrap()).unwrap())
}

fn file_of(level: FeatureLevel) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("tests/pinned/level-{level}.lz4"))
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
    // A file is never made again, so an incomplete one must not be written.
    replay(FeatureLevel::SUPPORTED, &logs);
    let mut file = File::create_new(file_of(FeatureLevel::SUPPORTED)).unwrap();
    file.write_all(&lz4_flex::block::compress_prepend_size(&encode(&logs))).unwrap();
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
            apply(*position, &testing::command(0, Role::Node, raise.clone()));
        }
    }
    steps
}
