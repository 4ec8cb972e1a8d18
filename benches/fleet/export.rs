//! The commands that write a report as CSV: their time, and whether two of them say the same.

use std::io::Read as _;
use std::process::{Child, ChildStdout, Command, Stdio};
use std::time::{Duration, Instant};

use strongroom_values::ids::{NodeId, Timestamp};
use tokio::task::spawn_blocking;

use crate::common::TestCluster;

/// The arguments of the largest report.
pub const DETAILS: &str = "enterprise --details";
/// As much as a pipe holds.
const READ_BYTES: usize = 64 * 1_024;
/// Each system fills this column from its own clock.
const OWN_CLOCK: &str = "last_contact";

/// The command `strongroom report` with these arguments, at a node.
pub fn report(test: &TestCluster, node: NodeId, arguments: &str) -> Command {
    let mut command = test.command(&test.cluster.layout().profile("auditor"), &[node], &["report"]);
    command.env_remove("STRONGROOM_OUTPUT").args(arguments.split(' ')).args(["--format", "csv"]);
    command
}

/// Runs a command, and reads its output to the end. Returns its time and the number of lines.
pub async fn timed(command: Command) -> (Duration, usize) {
    let read = move || {
        let began = Instant::now();
        let (child, mut output) = start(command);
        let (mut buffer, mut lines) = (vec![0; READ_BYTES], 0);
        while let read @ 1.. = output.read(&mut buffer).expect("it is read") {
            lines += buffer[..read].iter().filter(|byte| **byte == b'\n').count();
        }
        end(child);
        (began.elapsed(), lines)
    };
    spawn_blocking(read).await.expect("it ends")
}

/// Runs both commands, and compares their cells.
///
/// # Panics
/// At the first difference.
pub async fn assert_same(ours: Command, theirs: Command) {
    let compare = move || {
        let (children, mut readers): (Vec<_>, Vec<_>) = [ours, theirs]
            .map(start)
            .map(|(child, output)| (child, csv::Reader::from_reader(output)))
            .into_iter()
            .unzip();
        let [ours, theirs] = &mut readers[..] else { unreachable!("there are two") };
        let columns = ours.headers().expect("a heading").clone();
        assert_eq!(&columns, theirs.headers().expect("a heading"), "the columns of the exports");
        let [mut our, mut their] = [(); 2].map(|()| csv::StringRecord::new());
        loop {
            let has_more = ours.read_record(&mut our).expect("CSV");
            assert_eq!(has_more, theirs.read_record(&mut their).expect("CSV"), "one export is longer");
            if !has_more {
                break;
            }
            let cells = columns.iter().zip(our.iter().zip(&their));
            let differing: Vec<_> =
                cells.filter(|(column, (our, their))| *column != OWN_CLOCK && !is_same(our, their)).collect();
            assert!(differing.is_empty(), "the exports differ at {}: {differing:?}", &our[0]);
        }
        children.into_iter().for_each(end);
    };
    spawn_blocking(compare).await.expect("the exports are the same");
}

/// PostgreSQL writes times in its own format, such as `2030-01-31 08:00:00.5+00`.
fn is_same(our: &str, their: &str) -> bool {
    let time = |text: &str| text.parse::<Timestamp>().ok();
    our == their || time(our).is_some_and(|at| time(&(their.replace(' ', "T") + ":00")) == Some(at))
}

fn start(mut command: Command) -> (Child, ChildStdout) {
    let mut child =
        command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("the command starts");
    let output = child.stdout.take().expect("piped");
    (child, output)
}

fn end(child: Child) {
    let ended = child.wait_with_output().expect("it ends");
    assert!(ended.status.success(), "{}: {}", ended.status, String::from_utf8_lossy(&ended.stderr));
}
