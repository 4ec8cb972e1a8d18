//! The section `[identity]`: where a node gets the identity that opens the keyring.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use serde::ser::SerializeMap as _;
use serde::{Serialize, Serializer};

use super::read::FieldReader;

/// The name of the identity in the data directory.
const FILE_NAME: &str = "identity.key";
/// Its name in releases before 0.2.0.
const OLD_FILE_NAME: &str = "node.key";

/// A node's private identity.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IdentityFile {
    /// The file of the age identity that opens the keyring. By default it is `identity.key` in the data
    /// directory, or `node.key` if that exists.
    pub node_key: PathBuf,
    /// A program that prints the identity, and its arguments. Unless this is empty, it replaces the file.
    pub command: Vec<String>,
    /// Whether the operator accepts that a copy of the node's disks opens the keys.
    pub accept_plain_file: bool,
}

impl IdentityFile {
    pub(super) fn read(reader: &mut FieldReader<'_>, data_dir: &Path) -> Self {
        let (file, command) = (reader.path("identity.node_key"), reader.command("identity.command"));
        if file.is_some() && !command.is_empty() {
            reader.refuse(
                "identity.command",
                "Set either identity.command or identity.node_key, not both. Remove one of them.",
            );
        }
        Self {
            node_key: file.or_else(|| Self::found_in(data_dir)).unwrap_or_else(|| data_dir.join(FILE_NAME)),
            command,
            accept_plain_file: reader.switch("identity.accept_plain_file"),
        }
    }

    /// The identity in `data_dir` under one of its default names.
    ///
    /// The old name comes first: both exist only if an old release has made its own identity after a downgrade.
    /// A name that cannot be looked up counts as found, so that a failing disk never leads to a new identity.
    pub fn found_in(data_dir: &Path) -> Option<PathBuf> {
        let is_absent = |kind| matches!(kind, ErrorKind::NotFound | ErrorKind::NotADirectory);
        let mut paths = [OLD_FILE_NAME, FILE_NAME].into_iter().map(|name| data_dir.join(name));
        paths.find(|path| !path.symlink_metadata().is_err_and(|error| is_absent(error.kind())))
    }
}

/// Leaves out the settings that are not in use: `node_key` and `command` exclude each other.
impl Serialize for IdentityFile {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        let mut section = to.serialize_map(None)?;
        if self.command.is_empty() {
            section.serialize_entry("node_key", &self.node_key)?;
        } else {
            section.serialize_entry("command", &self.command)?;
        }
        if self.accept_plain_file {
            section.serialize_entry("accept_plain_file", &true)?;
        }
        section.end()
    }
}
