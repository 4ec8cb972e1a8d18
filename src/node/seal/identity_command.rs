//! Gets a node's identity from a program, which may ask a TPM or a key service for it.

use std::io::{self, ErrorKind, Read};
use std::os::fd::AsFd;
use std::os::unix::process::CommandExt as _;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use rustix::fs::{OFlags, fcntl_setfl};
use rustix::process::{Pid, Signal, kill_process_group};
use strongroom_values::secret::Secret;
use zeroize::Zeroizing;

use super::error::SealError;
use super::node_key::{IDENTITY_FILE_MAX_BYTES, NodeKey};

/// Longest that the program may run.
const RUN_TIMEOUT: Duration = Duration::from_secs(30);
/// Between two looks at the program and its output.
const POLL_EVERY: Duration = Duration::from_millis(5);
/// Most bytes of each output that are kept.
const OUTPUT_MAX_BYTES: usize = IDENTITY_FILE_MAX_BYTES as usize;
/// Most characters of the program's error output that an error repeats.
const COMPLAINT_MAX_CHARS: usize = 400;
/// A longer word in the error output may be a key or a token, and is not repeated. Paths are measured by their parts.
const WORD_MAX_CHARS: usize = 23;

impl NodeKey {
    /// Runs `program` without a shell and without input, and reads the identity that it prints.
    ///
    /// # Errors
    /// [`SealError::IdentityCommand`] if it fails, takes too long, or prints anything but an identity file.
    pub fn from_command(program: &str, arguments: &[String]) -> Result<Self, SealError> {
        let failed = |reason| SealError::IdentityCommand { program: program.to_owned(), reason };
        let printed = run(program, arguments, RUN_TIMEOUT).map_err(failed)?;
        Self::parse(&printed).map_err(|error| failed(format!("its output cannot be used: {error}")))
    }
}

/// The standard output of a program that succeeds, or the reason why it did not.
fn run(program: &str, arguments: &[String], limit: Duration) -> Result<Secret, String> {
    let mut command = Command::new(program);
    command.args(arguments).stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    // In a group of its own, so that the children of a script end with it.
    command.process_group(0).env_remove("NOTIFY_SOCKET");
    let mut child = command.spawn().map_err(|error| match error.kind() {
        ErrorKind::NotFound if program.contains(' ') => {
            "no such program. The command is not run by a shell, so write it as a list: [\"program\", \
             \"argument\"]"
                .to_owned()
        }
        _ => format!("it cannot be started: {error}"),
    })?;
    let printed = watch(&mut child, limit);
    if matches!(child.try_wait(), Ok(None)) {
        let _ = kill_process_group(Pid::from_child(&child), Signal::KILL);
        // A process that hangs in a driver does not end at once.
        std::thread::spawn(move || child.wait());
    }
    printed
}

/// Waits for the end of the process, not of its pipes: it may leave an agent behind that holds them open.
fn watch(child: &mut Child, limit: Duration) -> Result<Secret, String> {
    let unreadable = |error: io::Error| format!("its output cannot be read: {error}");
    let mut output = Capture::of(child.stdout.take()).map_err(unreadable)?;
    let mut errors = Capture::of(child.stderr.take()).map_err(unreadable)?;
    let deadline = Instant::now() + limit;
    loop {
        let ended = child.try_wait().map_err(unreadable)?;
        output.read().and_then(|()| errors.read()).map_err(unreadable)?;
        let reason = match ended {
            _ if output.is_cut => format!("it prints more than {OUTPUT_MAX_BYTES} bytes"),
            Some(status) if status.success() => return Ok(Secret::new(output.kept.to_vec())),
            Some(status) => format!("it failed ({status})"),
            None if Instant::now() >= deadline => {
                format!("it did not finish within {} seconds", limit.as_secs())
            }
            None => {
                std::thread::sleep(POLL_EVERY);
                continue;
            }
        };
        let complaint = without_secrets(&errors.kept);
        return Err(if complaint.is_empty() { reason } else { format!("{reason}: {complaint}") });
    }
}

/// The beginning of what comes through a pipe.
struct Capture<R> {
    pipe: R,
    kept: Zeroizing<Vec<u8>>,
    is_cut: bool,
}

impl<R: Read + AsFd> Capture<R> {
    fn of(pipe: Option<R>) -> io::Result<Self> {
        let pipe = pipe.ok_or(ErrorKind::BrokenPipe)?;
        fcntl_setfl(&pipe, OFlags::NONBLOCK)?;
        // With its full size the buffer never moves, and leaves no unwiped copy.
        Ok(Self { pipe, kept: Zeroizing::new(Vec::with_capacity(OUTPUT_MAX_BYTES)), is_cut: false })
    }

    /// Takes what is in the pipe now, up to one byte more than can be kept.
    fn read(&mut self) -> io::Result<()> {
        let mut chunk = Zeroizing::new([0; OUTPUT_MAX_BYTES + 1]);
        let count = match self.pipe.read(&mut *chunk) {
            Err(error) if error.kind() == ErrorKind::WouldBlock => 0,
            count => count?,
        };
        let room = OUTPUT_MAX_BYTES - self.kept.len();
        self.kept.extend_from_slice(&chunk[..count.min(room)]);
        self.is_cut |= count > room;
        Ok(())
    }
}

/// The error output on one line. A script that traces its commands prints secrets there.
fn without_secrets(errors: &[u8]) -> String {
    let text = Zeroizing::new(String::from_utf8_lossy(errors).into_owned());
    let may_be_secret = |word: &str| word.split(['/', '.']).any(|part| part.len() > WORD_MAX_CHARS);
    let words = text.split(|c: char| c.is_whitespace() || c.is_control()).filter(|word| !word.is_empty());
    let words: Vec<&str> = words.map(|word| if may_be_secret(word) { "…" } else { word }).collect();
    words.join(" ").chars().take(COMPLAINT_MAX_CHARS).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn script(text: &str) -> [String; 2] {
        ["-c".to_owned(), text.to_owned()]
    }

    #[test]
    fn an_identity_is_read_from_a_program_that_is_noisy_and_leaves_its_pipes_open() {
        let key = NodeKey::generate();
        let text = String::from_utf8(key.to_text().expose().to_vec()).unwrap().replace('\n', "\r\n");
        // The loop ends when its pipe is closed.
        let noisy =
            format!("head -c 100000 /dev/zero >&2; printf '{text}'; while echo >&2; do sleep 1; done &");
        assert_eq!(NodeKey::from_command("sh", &script(&noisy)).unwrap().recipient(), key.recipient());
    }

    #[test]
    fn every_failure_is_named_and_repeats_no_secret() {
        let text = String::from_utf8(NodeKey::generate().to_text().expose().to_vec()).unwrap();
        for (program, said) in [
            (format!("set -x; echo '{text}'; echo no TPM >&2; exit 3"), "no TPM"),
            (format!("echo '{text}'; kill -9 $$"), "signal: 9"),
            (format!("echo '{text}{text}'"), "more than one line"),
            (format!("yes '{text}'"), "more than 4096 bytes"),
            ("cat".to_owned(), "no line that begins with AGE-SECRET-KEY-1"),
        ] {
            let error = NodeKey::from_command("sh", &script(&program)).unwrap_err().to_string();
            assert!(error.contains(said) && !error.contains(&text[text.len() - 20..][..12]), "{error}");
        }
        let error = NodeKey::from_command("echo a | cat", &[]).unwrap_err().to_string();
        assert!(error.contains("not run by a shell"), "{error}");
    }

    #[test]
    fn a_program_that_hangs_is_given_up() {
        let error = run("sh", &script("sleep 600; true"), Duration::from_millis(50)).unwrap_err();
        assert!(error.contains("did not finish within"), "{error}");
    }
}
