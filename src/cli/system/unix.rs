//! What the command line does in the way of Unix. `windows.rs` has the same items.

use std::fs::{File, Metadata};
use std::io::{self, Read};
use std::os::fd::AsFd as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use strongroom_values::text::Utf8;

/// [`default_profile`], as the help names it.
pub(super) const DEFAULT_PROFILE: &str = "~/.config/strongroom/profile";

/// The place of the profile if none is given.
pub(super) fn default_profile() -> Option<PathBuf> {
    let set = |name| std::env::var_os(name).map(PathBuf::from).filter(|path| path.is_absolute());
    let config = set("XDG_CONFIG_HOME").or_else(|| Some(std::env::home_dir()?.join(".config")))?;
    Some(config.join("strongroom/profile"))
}

/// Standard input without the buffer of the standard library, which would keep a copy that is never wiped.
pub(super) fn stdin_unbuffered() -> io::Result<File> {
    Ok(File::from(io::stdin().as_fd().try_clone_to_owned()?))
}

/// Asks the person at the terminal for a secret.
pub(super) fn typed_secret() -> io::Result<impl Read> {
    eprintln!("Type or paste the secret, then Enter and Ctrl-D; it is shown as you type:");
    stdin_unbuffered().map(Utf8::new)
}

/// Asks the person at the terminal for a token.
pub(super) fn typed_token() -> io::Result<impl Read> {
    eprint!("Paste the token, then press Enter: ");
    Ok(io::Cursor::new(io::stdin().lines().next().transpose()?.unwrap_or_default()))
}

/// A text that differs for another file, after a change of the file, and with other `options`.
pub(super) fn file_version(_path: &Path, file: &Metadata, options: &str) -> String {
    format!("{:?}", (file.dev(), file.ino(), Some(file.len()), file.ctime(), file.ctime_nsec(), options))
}
