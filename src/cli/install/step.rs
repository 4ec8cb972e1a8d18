//! One change to a machine, and the way to take it back.

use std::fmt;
use std::fs::{self, DirBuilder, File, Permissions};
use std::io::{self, Read};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt, PermissionsExt, chown};
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use super::{account, under};

/// Opens the content that belongs at a path.
pub(super) type OpenContent<'a> = dyn Fn(&Path) -> io::Result<Box<dyn Read + 'a>> + 'a;

/// One change to a machine. Paths are absolute, as that machine sees them. Scripts and the journal rely on
/// the names.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "action", rename_all = "kebab-case")]
pub enum InstallStep {
    /// Creates a folder in an existing one.
    CreateFolder {
        /// The folder.
        path: PathBuf,
        /// Whether it belongs to the service user alone.
        private: bool,
    },
    /// Creates a file.
    CreateFile {
        /// The file.
        path: PathBuf,
        /// Its permission bits.
        mode: u32,
    },
    /// Replaces a file atomically. A running program keeps the old one.
    ReplaceFile {
        /// The file.
        path: PathBuf,
        /// Its permission bits.
        mode: u32,
    },
    /// Removes a file.
    RemoveFile {
        /// The file.
        path: PathBuf,
    },
    /// Creates the service user, and its group if that is missing.
    CreateUser {
        /// The id of the group, if it exists already.
        existing_group: Option<u32>,
    },
}

impl InstallStep {
    /// Makes the change durably. An old file stays under another name until [`Self::finish`].
    pub(super) fn apply(&self, root: &Path, content: &OpenContent<'_>) -> io::Result<()> {
        let place = self.place(root);
        match self {
            Self::CreateFolder { private, .. } => create_folder(root, &place, *private)?,
            Self::CreateFile { path, mode } => write(&place, *mode, content(path)?)?,
            Self::ReplaceFile { path, mode } => {
                // A link keeps owner, mode and attributes, and is put back even on a full disk.
                fs::hard_link(&place, saved(&place))?;
                // Without this, a power cut could keep the new file and lose the old one.
                sync_parent(&place)?;
                write(&place, *mode, content(path)?)?;
            }
            Self::RemoveFile { .. } => fs::rename(&place, saved(&place))?,
            Self::CreateUser { existing_group } => account::create(root, *existing_group)?,
        }
        sync_parent(&place)
    }

    /// Takes the change back, whether it was made fully, partly or not at all. Safe to repeat.
    pub(super) fn undo(&self, root: &Path) -> io::Result<()> {
        let place = self.place(root);
        match self {
            Self::CreateFolder { .. } => {
                // After a kill, someone may have put files of their own there.
                if place.is_dir() && place.read_dir()?.next().is_none() {
                    fs::remove_dir(&place)?;
                }
            }
            Self::CreateFile { .. } => {
                remove(&staged(&place))?;
                remove(&place)?;
            }
            Self::ReplaceFile { .. } | Self::RemoveFile { .. } => {
                remove(&staged(&place))?;
                if saved(&place).is_file() {
                    fs::rename(saved(&place), &place)?;
                    // A rename does nothing if both names are links to one file.
                    remove(&saved(&place))?;
                }
            }
            Self::CreateUser { existing_group } => account::remove(root, *existing_group)?,
        }
        sync_parent(&place)
    }

    /// Deletes the old file, once all steps have succeeded. Safe to repeat.
    pub(super) fn finish(&self, root: &Path) -> io::Result<()> {
        if !matches!(self, Self::ReplaceFile { .. } | Self::RemoveFile { .. }) {
            return Ok(());
        }
        let saved = saved(&self.place(root));
        remove(&saved)?;
        sync_parent(&saved)
    }

    fn place(&self, root: &Path) -> PathBuf {
        match self {
            Self::CreateFolder { path, .. }
            | Self::CreateFile { path, .. }
            | Self::ReplaceFile { path, .. }
            | Self::RemoveFile { path } => under(root, path),
            Self::CreateUser { .. } => under(root, account::USERS),
        }
    }

    /// The verb and the object of the step, for people.
    pub fn words(&self) -> (&'static str, String) {
        match self {
            Self::CreateFolder { path, .. } => ("create", format!("{}/", path.display())),
            Self::CreateFile { path, .. } => ("create", path.display().to_string()),
            Self::ReplaceFile { path, .. } => ("replace", path.display().to_string()),
            Self::RemoveFile { path } => ("remove", path.display().to_string()),
            Self::CreateUser { .. } => ("create", format!("the user {}", account::NAME)),
        }
    }
}

impl fmt::Display for InstallStep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (verb, object) = self.words();
        write!(f, "{verb} {object}")
    }
}

/// Writes a file whole under another name, then renames it. The caller syncs the folder.
pub(super) fn write(place: &Path, mode: u32, mut content: impl Read) -> io::Result<()> {
    let staged = staged(place);
    let mut file = File::options().write(true).create_new(true).mode(mode).open(&staged)?;
    // The umask may have cleared bits.
    file.set_permissions(Permissions::from_mode(mode))?;
    io::copy(&mut content, &mut file)?;
    file.sync_all()?;
    fs::rename(staged, place)
}

/// Removes a file if there is one. It looks first, because a read-only disk refuses even a missing file.
pub(super) fn remove(place: &Path) -> io::Result<()> {
    if place.is_file() { fs::remove_file(place) } else { Ok(()) }
}

/// Syncs the folder of `place`, if that folder exists.
pub(super) fn sync_parent(place: &Path) -> io::Result<()> {
    place.parent().filter(|folder| folder.is_dir()).map_or(Ok(()), |folder| File::open(folder)?.sync_all())
}

/// The name of a new file until it is whole.
pub(super) fn staged(place: &Path) -> PathBuf {
    hidden(place, "new")
}

/// The name of an old file until all steps have succeeded.
pub(super) fn saved(place: &Path) -> PathBuf {
    hidden(place, "old")
}

/// systemd and the QEMU guest agent skip names that begin with a dot.
fn hidden(place: &Path, ending: &str) -> PathBuf {
    place.with_file_name(format!(".{}.install-{ending}", place.file_name().unwrap_or_default().display()))
}

fn create_folder(root: &Path, place: &Path, private: bool) -> io::Result<()> {
    let mode = if private { 0o700 } else { 0o755 };
    DirBuilder::new().mode(mode).create(place)?;
    fs::set_permissions(place, Permissions::from_mode(mode))?;
    if private {
        let (user, group) = account::user(root)?.ok_or_else(|| {
            io::Error::other("the user strongroom, who must own this folder, does not exist")
        })?;
        chown(place, Some(user), Some(group))?;
    }
    File::open(place)?.sync_all()
}
