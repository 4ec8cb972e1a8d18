//! `--identity`: an offline identity from a file, from standard input, or typed without echo.

use std::fs::File;
use std::io::{self, IsTerminal as _};
use std::path::Path;

use age::secrecy::SecretString;
use strongroom_node::seal::{OfflineIdentity, SealError};
use strongroom_util::error::chain;
use strongroom_util::private_file::PermissionRule;
use strongroom_values::secret::Secret;
use strongroom_values::text::Utf8;

use crate::input::{read, stdin_unbuffered};
use crate::output::shown_path;
use crate::terminal::Terminal;
use crate::{Exit, Failure};

/// Reads the identity in the file at `path`. `-` stands for standard input, and asks for it if that is a terminal.
pub(super) fn load_identity(path: &Path) -> Result<OfflineIdentity, Failure> {
    let text = if path != Path::new("-") {
        from_file(path)?
    } else if let Some(terminal) = Terminal::open().filter(|_| io::stdin().is_terminal()) {
        let typed = terminal.ask_hidden("Offline identity (input is hidden): ", OfflineIdentity::is_comment);
        typed.map_err(|error| {
            Failure::new(
                Exit::Invalid,
                format!(
                    "cannot read the offline identity from the terminal: {error}. Give its file with \
                 --identity FILE"
                ),
            )
        })?
    } else {
        read("identity", "standard input", stdin_unbuffered().map(Utf8::new))?
    };
    OfflineIdentity::parse(&text, Person).map_err(wrong_identity)
}

/// The failure of an identity that cannot be read, or does not open a keyring.
pub(super) fn wrong_identity(error: SealError) -> Failure {
    Failure::new(Exit::Invalid, format!("cannot use --identity: {}", chain(&error)))
}

fn from_file(path: &Path) -> Result<Secret, Failure> {
    let name = path.to_string_lossy().to_ascii_uppercase();
    let is_identity = ["AGE-SECRET-KEY-1", "AGE-PLUGIN-"].iter().any(|prefix| name.contains(prefix));
    let file = File::open(path);
    if is_identity && file.is_err() {
        return Err(Failure::new(
            Exit::Invalid,
            "--identity takes the path of a file, but the value looks like the private key itself",
        )
        .with_hint(
            "use --identity - and type the key at the prompt. Clear your shell history, which may now \
             contain the key",
        ));
    }
    let metadata = file.as_ref().ok().and_then(|file| file.metadata().ok()).filter(|file| file.is_file());
    if let Some(mode) = metadata.and_then(|file| PermissionRule::this_process().exposed(path, &file)) {
        return Err(wrong_identity(SealError::NodeKeyExposed { path: path.to_owned(), mode }));
    }
    read("identity", &shown_path(path), file.map(Utf8::new))
}

/// Passes the questions of a plugin to the terminal. Without one they get no answer.
#[derive(Clone)]
struct Person;

impl age::Callbacks for Person {
    fn display_message(&self, message: &str) {
        eprintln!("{message}");
    }

    fn confirm(&self, message: &str, yes: &str, no: Option<&str>) -> Option<bool> {
        let no = no.map(|no| format!(", n: {no}")).unwrap_or_default();
        let answer = Terminal::open()?.ask(&format!("{message} (y: {yes}{no}) ")).ok()?;
        Some(answer.starts_with(['y', 'Y']))
    }

    fn request_public_string(&self, description: &str) -> Option<String> {
        Terminal::open()?.ask(&format!("{description} ")).ok()
    }

    fn request_passphrase(&self, description: &str) -> Option<SecretString> {
        let typed = Terminal::open()?.ask_hidden(&format!("{description} "), |_| false).ok()?;
        typed.expose_text().map(SecretString::from)
    }
}
