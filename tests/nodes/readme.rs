//! Runs the commands of the tour and of the JSON API's example, unchanged.

use std::fs::File;
use std::path::Path;
use std::process::{Child, Stdio};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process_group};
use tempfile::TempDir;

use crate::common::{needs, program, without_settings};

/// More than the tour takes on a busy machine.
const PATIENCE: Duration = Duration::from_secs(300);
const POLL: Duration = Duration::from_millis(50);

/// A shell and all that it started; gone when dropped.
struct Terminal(Child);

impl Terminal {
    /// Runs `script` in `dir`, with the program on the path and nothing of the caller's settings, nor the umask that other tests
    /// of this process may have set.
    fn run(dir: &Path, name: &str, script: &str) -> Self {
        let program = program();
        let folder = program.parent().expect("a folder");
        let path = format!("{}:{}", folder.display(), std::env::var("PATH").expect("a PATH"));
        let output = File::create(dir.join(name)).expect("a file");
        let mut command = without_settings("bash");
        command
            .arg("-c")
            .arg(format!("umask 022\nset -euo pipefail\n{script}"))
            .current_dir(dir)
            .env("PATH", path);
        command.stdin(Stdio::null()).stdout(output.try_clone().expect("a handle")).stderr(output);
        // A group of its own: a terminal that is closed takes everything with it that was started there.
        Self(std::os::unix::process::CommandExt::process_group(&mut command, 0).spawn().expect("bash runs"))
    }

    /// Whether it ended with success; `None` as long as it runs.
    fn ended(&mut self) -> Option<bool> {
        self.0.try_wait().expect("a child").map(|status| status.success())
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        // What has ended by itself cannot be signalled.
        let _ = kill_process_group(Pid::from_child(&self.0), Signal::KILL);
        let _ = self.0.wait();
    }
}

/// The blocks of commands after each `<!-- tour: terminal -->`, as one script.
fn commands(page: &str, terminal: &str) -> String {
    let mark = format!("<!-- tour: {terminal} -->\n```sh\n");
    let marked = page.split(&mark).skip(1);
    marked.map(|rest| rest.split("```").next().expect("the first part is always there")).collect()
}

/// The first terminal of a page keeps a cluster running, the second one uses it.
struct Tour {
    dev: Terminal,
    person: Terminal,
    dir: TempDir,
    deadline: Instant,
}

impl Tour {
    /// Runs the commands of `pages`, whose cluster is in the folder `cluster`, until the second terminal is done.
    fn run(pages: &[&str], cluster: &str) -> Self {
        let paths = pages.iter().map(|page| Path::new(env!("CARGO_MANIFEST_DIR")).join(page));
        let text: String = paths.map(|path| std::fs::read_to_string(path).expect("the page")).collect();
        let (first, second) = (commands(&text, "first terminal"), commands(&text, "second terminal"));
        assert!(first.contains("strongroom dev") && second.contains("strongroom reveal"), "it is marked");
        let dir = tempfile::tempdir().expect("a directory");
        let deadline = Instant::now() + PATIENCE;

        let mut dev = Terminal::run(dir.path(), "first.txt", &first);
        while !dir.path().join(cluster).join("cluster.json").exists() {
            assert!(dev.ended().is_none() && Instant::now() < deadline, "{}", shown(&dir, "first.txt"));
            std::thread::sleep(POLL);
        }
        let mut person = Terminal::run(dir.path(), "second.txt", &second);
        assert!(succeeds(&mut person, &dir, deadline), "{}", shown(&dir, "second.txt"));
        Self { dev, person, dir, deadline }
    }

    /// Closes the second terminal, then presses Ctrl-C in the first: nothing is left running.
    fn stop(self) {
        let Self { mut dev, person, dir, deadline } = self;
        drop(person);
        kill_process_group(Pid::from_child(&dev.0), Signal::INT).expect("it runs");
        assert!(succeeds(&mut dev, &dir, deadline), "{}", shown(&dir, "first.txt"));
    }
}

/// What a terminal shows.
fn shown(dir: &TempDir, name: &str) -> String {
    std::fs::read_to_string(dir.path().join(name)).unwrap_or_default()
}

/// Waits until `terminal` has ended, and says whether with success.
fn succeeds(terminal: &mut Terminal, dir: &TempDir, deadline: Instant) -> bool {
    loop {
        if let Some(success) = terminal.ended() {
            return success;
        }
        assert!(Instant::now() < deadline, "{}\n{}", shown(dir, "first.txt"), shown(dir, "second.txt"));
        std::thread::sleep(POLL);
    }
}

#[test]
fn the_tour_runs_unchanged() {
    needs!("curl", "python3");
    let tour = Tour::run(&["docs/start/tour.md", "docs/reference/api.md"], "tour");
    let text = shown(&tour.dir, "second.txt");
    for expected in [
        "the receipt is valid",
        "for example --user",
        "exit code 4",
        "1 of 3 voting nodes is offline",
        "1 node can fail",
    ] {
        assert!(text.contains(expected), "{expected} is missing: {text}");
    }
    let count = |wanted: &str| text.lines().filter(|line| line.contains(wanted)).count();
    assert_eq!(count("000000-000011-000022"), 3, "before and after the loss, and by the JSON API: {text}");
    assert_eq!(count("proven"), 3, "{text}");

    let last = text.lines().rev().filter(|line| line.contains("zone-")).take(3);
    let digests: Vec<_> = last.filter_map(|line| line.split_whitespace().nth(5)).collect();
    assert!(digests.len() == 3 && digests.iter().all(|digest| digest == &digests[0]), "{text}");
    let first = shown(&tour.dir, "first.txt");
    assert!(first.contains("in another terminal:\n  strongroom server --config"), "{first}");
    tour.stop();
}
