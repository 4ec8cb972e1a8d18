//! Seals to the recipient of an age plugin (<https://c2sp.org/age-plugin>, state machine `recipient-v1`).
//!
//! The age crate has a client too, but it cannot end a plugin that hangs, and does not bound its output. A node needs
//! both.
//!
//! A recipient names its plugin, and age allows no `/` in that name. So a caller can only choose among the programs
//! called `age-plugin-…` that the administrator has put on the node's `PATH`.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::process::CommandExt as _;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::mpsc;
use std::time::Duration;

use age::plugin::Recipient;
use age::secrecy::ExposeSecret as _;
use age_core::format::{FileKey, Stanza};
use data_encoding::BASE64_NOPAD;
use rustix::process::{Pid, Signal, kill_process_group};
use zeroize::Zeroizing;

use super::error::SealError;

/// Longest run of a plugin. A client waits four seconds for a node.
const RUN_MAX: Duration = Duration::from_secs(3);
/// Most bytes that are read from a plugin. A keyring has room for this much from every offline recipient.
const OUTPUT_MAX_BYTES: u64 = 16 * 1_024;
/// The body of a stanza ends with the first line that is shorter than this.
const BODY_COLUMNS: usize = 64;
/// Most characters of a plugin's message in an error.
const MESSAGE_MAX_CHARS: usize = 200;

/// The file name of the plugin called `name`.
pub(super) fn program(name: &str) -> String {
    format!("age-plugin-{name}")
}

/// The plugin of `recipient` on the `PATH`. The specification forbids relative directories.
pub(super) fn find(recipient: &Recipient) -> Option<PathBuf> {
    let is_program = |path: &PathBuf| {
        path.metadata().is_ok_and(|file| file.is_file() && file.permissions().mode() & 0o111 != 0)
    };
    std::env::split_paths(&std::env::var_os("PATH")?)
        .filter(|directory| directory.is_absolute())
        .map(|directory| directory.join(program(recipient.plugin())))
        .find(is_program)
}

/// Has the plugin of `recipient` wrap the key of an age file. Blocks.
///
/// # Errors
/// [`SealError::Plugin`] if it is missing, fails, or takes too long.
pub(super) fn wrap(recipient: &Recipient, file_key: &FileKey) -> Result<Vec<Stanza>, SealError> {
    let path = find(recipient)
        .ok_or_else(|| io::Error::other("it is not on the PATH. Install this plugin on every node"));
    let mut request = Zeroizing::new(String::with_capacity(recipient.to_string().len() + 128));
    let key = Zeroizing::new(BASE64_NOPAD.encode(file_key.expose_secret()));
    request.extend([
        "-> add-recipient ",
        &recipient.to_string(),
        "\n\n-> wrap-file-key\n",
        &key,
        "\n-> done\n\n",
    ]);
    path.and_then(|path| run(&path, request, RUN_MAX)).map_err(|error| SealError::Plugin {
        program: program(recipient.plugin()),
        reason: error.to_string(),
    })
}

fn run(path: &Path, request: Zeroizing<String>, limit: Duration) -> io::Result<Vec<Stanza>> {
    let mut command = Command::new(path);
    command.arg("--age-plugin=recipient-v1").current_dir("/").process_group(0);
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null()).spawn()?;
    let (input, output) = child.stdin.take().zip(child.stdout.take()).expect("both are piped");
    let (done, result) = mpsc::channel();
    let talk = move || converse(&request, input, BufReader::new(output.take(OUTPUT_MAX_BYTES)));
    let talk = move || drop(done.send(catch_unwind(AssertUnwindSafe(talk))));
    let result = std::thread::Builder::new().name("age-plugin".to_owned()).spawn(talk).and_then(|_| {
        let late = |_| {
            io::Error::other(format!("the plugin did not answer within {:.1} seconds", limit.as_secs_f64()))
        };
        result.recv_timeout(limit).map_err(late)
    });
    // The whole group, because a plugin for shares runs other plugins. This also closes the pipes of the thread.
    let _ = kill_process_group(Pid::from_child(&child), Signal::KILL);
    child.kill().and_then(|()| child.wait())?;
    result?.unwrap_or_else(|panic| resume_unwind(panic))
}

/// Sends the request, and answers the commands of the plugin until it is done.
fn converse(request: &str, mut input: impl Write, mut output: impl BufRead) -> io::Result<Vec<Stanza>> {
    input.write_all(request.as_bytes())?;
    let mut stanzas = Vec::new();
    loop {
        let Stanza { tag: command, args, body } = read_stanza(&mut output)?;
        let answer = match (command.as_str(), args.as_slice()) {
            ("done", _) if stanzas.is_empty() => {
                return Err(io::Error::other("the plugin returned no encrypted key"));
            }
            ("done", _) => return Ok(stanzas),
            // Beside other stanzas, this one makes age refuse the whole file.
            ("recipient-stanza", [_, tag, ..]) if tag == "scrypt" => return Err(malformed()),
            ("recipient-stanza", [file, tag, args @ ..]) if file == "0" => {
                stanzas.push(Stanza { tag: tag.clone(), args: args.to_vec(), body });
                "ok"
            }
            ("recipient-stanza", _) => return Err(malformed()),
            ("error", _) => {
                let message = String::from_utf8_lossy(&body).replace(char::is_control, " ");
                return Err(io::Error::other(format!("the plugin reported: {message:.MESSAGE_MAX_CHARS$}")));
            }
            // Nobody sits at a node.
            ("msg" | "confirm" | "request-public" | "request-secret", _) => "fail",
            _ => "unsupported",
        };
        input.write_all(format!("-> {answer}\n\n").as_bytes())?;
    }
}

fn read_stanza(output: &mut impl BufRead) -> io::Result<Stanza> {
    let mut lines = output.lines();
    let mut next = || lines.next().unwrap_or_else(|| Err(malformed()));
    let heading = next()?;
    let mut args: Vec<_> =
        heading.strip_prefix("-> ").ok_or_else(malformed)?.split(' ').map(str::to_owned).collect();
    // Other words would make a header that age cannot read, and nobody could open the keyring.
    if args.iter().any(|word| word.is_empty() || !word.bytes().all(|byte| byte.is_ascii_graphic())) {
        return Err(malformed());
    }
    let mut body = String::new();
    loop {
        let line = next()?;
        body.push_str(&line);
        if line.len() < BODY_COLUMNS {
            let body = BASE64_NOPAD.decode(body.as_bytes()).map_err(|_| malformed())?;
            return Ok(Stanza { tag: args.remove(0), args, body });
        }
    }
}

fn malformed() -> io::Error {
    io::Error::other(format!(
        "the plugin's answer is truncated, malformed, or longer than {OUTPUT_MAX_BYTES} bytes"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn questions_are_declined_unknown_commands_are_answered_and_stanzas_are_collected() {
        let long = format!("{}\n\n", "A".repeat(BODY_COLUMNS));
        let output = format!(
            "-> request-secret\nUElO\n-> grease x\n\n-> recipient-stanza 0 one a b\nAQID\n\
             -> recipient-stanza 0 two\n{long}-> done\n\n"
        );
        let mut input = Vec::new();
        let stanzas = converse("request\n", &mut input, output.as_bytes()).unwrap();
        assert_eq!(input, b"request\n-> fail\n\n-> unsupported\n\n-> ok\n\n-> ok\n\n");
        let found: Vec<_> = stanzas.iter().map(|one| (&*one.tag, one.args.len(), one.body.len())).collect();
        assert_eq!(found, [("one", 2, 3), ("two", 0, 48)]);
    }

    #[test]
    fn an_answer_that_could_spoil_the_keyring_is_an_error() {
        for (output, said) in [
            ("", "returned no encrypted key"),
            ("-> error internal\nbm8KdG9rZW4\n", "the plugin reported: no token"),
            ("-> recipient-stanza 0 scrypt a 1\nAQID\n", "malformed"),
            ("-> recipient-stanza 0 one  b\nAQID\n", "malformed"),
            ("-> recipient-stanza 0 one ä\nAQID\n", "malformed"),
            ("-> recipient-stanza 1 one\nAQID\n", "malformed"),
            ("-> recipient-stanza 0\nAQID\n", "malformed"),
            ("-> recipient-stanza 0 one\n", "malformed"),
            ("usage: age-plugin-one\n", "malformed"),
        ] {
            let error = converse("", io::sink(), format!("{output}-> done\n\n").as_bytes()).unwrap_err();
            assert!(error.to_string().contains(said), "{output}: {error}");
        }
    }
}
