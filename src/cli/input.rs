//! Reading secrets from standard input or a file: bounded, and wiped from memory after use. Never from an
//! argument, which every user of the machine can see.

use std::fs::File;
use std::io::{self, IsTerminal, Read};
use std::path::Path;

use strongroom_values::secret::Secret;
use strongroom_values::secrets::SECRET_MAX_BYTES;
use strongroom_values::text::Utf8;
use zeroize::Zeroizing;

use super::failure::{Exit, Failure};
use super::system;
pub(super) use super::system::stdin_unbuffered;

/// Most bytes read for a secret or a key package: the longest secret and a line end.
pub const INPUT_MAX_BYTES: usize = SECRET_MAX_BYTES + 2;

/// Reads a secret as text in UTF-8 or UTF-16, line end included, from `file` or from standard input.
///
/// # Errors
/// [`Exit::Invalid`] if it cannot be read or is longer than [`INPUT_MAX_BYTES`]. The path is not repeated: it
/// may be a secret that was typed in its place.
pub fn secret(file: Option<&Path>) -> Result<Secret, Failure> {
    match file {
        Some(path) => read("secret", "the file given with --secret-file", File::open(path).map(Utf8::new)),
        None if io::stdin().is_terminal() => read("secret", "standard input", system::typed_secret()),
        None => read("secret", "standard input", stdin_unbuffered().map(Utf8::new)),
    }
}

/// Reads a token from standard input: at a terminal one line, otherwise all of it.
pub(super) fn token() -> Result<Secret, Failure> {
    if !io::stdin().is_terminal() {
        return read("token", "standard input", stdin_unbuffered().map(Utf8::new));
    }
    read("token", "standard input", system::typed_token())
}

/// Reads a binary key package.
pub fn package(path: &Path) -> Result<Secret, Failure> {
    read("package", "the file given with --package-file", File::open(path))
}

/// Reads a secret from `source`, which errors call `name`.
pub(super) fn read(field: &str, name: &str, source: io::Result<impl Read>) -> Result<Secret, Failure> {
    let invalid =
        |what: String| Failure::new(Exit::Invalid, format!("cannot read the {field} from {name}: {what}"));
    // Allocated at full size: a growing buffer would leave copies behind that are never wiped.
    let mut bytes = Zeroizing::new(Vec::with_capacity(INPUT_MAX_BYTES + 1));
    source.and_then(|source| source.take(INPUT_MAX_BYTES as u64 + 1).read_to_end(&mut bytes)).map_err(
        |error| invalid(error.to_string()).with_hint("check that the file exists, and that you may read it"),
    )?;
    if bytes.len() > INPUT_MAX_BYTES {
        return Err(invalid(format!(
            "it is larger than {} KiB. Check that it contains nothing else",
            INPUT_MAX_BYTES / 1_024
        )));
    }
    Ok(Secret::new(std::mem::take(&mut *bytes)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn from_file(content: &[u8]) -> Result<Secret, Failure> {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), content).unwrap();
        secret(Some(file.path()))
    }

    #[test]
    fn the_longest_secret_is_read_whole_and_a_longer_one_is_invalid() {
        let longest = vec![b'x'; INPUT_MAX_BYTES];
        assert_eq!(from_file(&longest).unwrap().expose(), longest);
        let failure = from_file(&[longest, vec![b'x']].concat()).unwrap_err();
        assert_eq!(failure.exit, Exit::Invalid);
        assert!(failure.message.starts_with("cannot read the secret from "), "{failure}");
    }

    #[test]
    fn a_file_that_is_missing_is_invalid_and_its_path_is_not_repeated() {
        let failure = secret(Some(Path::new("/nowhere/111111-222222"))).unwrap_err();
        assert_eq!(failure.exit, Exit::Invalid);
        assert!(!failure.message.contains("111111"), "{failure}");
    }
}
