//! Puts the program and its files on a machine, and takes them off again: completely or not at all.
//!
//! `files` lists what is installed; the Debian package and the archive are made from that list too. `plan`
//! compares the list with the machine, and yields `step`s. `journal` takes all of them or none.
//!
//! Configuration, keys, data and backups are not on the list, so no step changes them.

pub(crate) mod account;
mod files;
mod journal;
mod plan;
mod services;
mod step;
pub(crate) mod tool;

use std::fs::{self, File, TryLockError};
use std::io;
use std::path::{Path, PathBuf};

pub use self::files::ProgramFiles;
pub use self::step::InstallStep;

/// dpkg's lists of the files of both packages.
const PACKAGE_LISTS: [&str; 2] =
    ["/var/lib/dpkg/info/strongroom.list", "/var/lib/dpkg/info/strongroom-agent.list"];

/// A file that only the RPM packages have.
const RPM_MARK: &str = "/usr/share/strongroom/from-rpm";

/// Why the installer failed. Each message is one line.
#[derive(Debug, thiserror::Error)]
pub enum InstallError {
    /// The root is not a folder that can be opened.
    #[error("cannot open the directory given with --root: {0}. Check the path and its permissions")]
    Root(io::Error),
    /// Another installer is at work on the same root.
    #[error("another installer is running. Try again when it has finished")]
    Busy,
    /// The state of the machine forbids the change.
    #[error("{0}. Nothing was changed")]
    Refused(String),
    /// A step failed, and all steps were taken back.
    #[error("{0}. All changes were rolled back")]
    Undone(String),
    /// Steps could not be taken back. The journal stays for the next run.
    #[error("{0}. Then run the command again")]
    Unfinished(String),
}

/// What the installer did, or would do.
#[derive(Debug)]
pub struct InstallReport {
    /// The changes, in order. Empty if the machine needs none.
    pub steps: Vec<InstallStep>,
    /// What the operator should know or do next.
    pub notes: Vec<String>,
}

/// The only installer at work on a machine, or on the tree of one.
#[derive(Debug)]
pub struct Installer {
    root: PathBuf,
    /// The root folder itself is locked, because a lock file would be left behind.
    _lock: File,
}

impl Installer {
    /// Locks `root`, unless a package manages it.
    pub fn open(root: &Path) -> Result<Self, InstallError> {
        let root = root.canonicalize().map_err(InstallError::Root)?;
        if !root.is_dir() {
            return Err(InstallError::Root(io::ErrorKind::NotADirectory.into()));
        }
        let lock = File::open(&root).map_err(InstallError::Root)?;
        lock.try_lock().map_err(|error| match error {
            TryLockError::WouldBlock => InstallError::Busy,
            TryLockError::Error(error) => InstallError::Root(error),
        })?;
        let lists = PACKAGE_LISTS.map(|list| fs::read_to_string(under(&root, list)).unwrap_or_default());
        if lists.iter().flat_map(|list| list.lines()).any(|path| path == files::PROGRAM) {
            let reason = "the Debian package manages this installation. Use apt or dpkg to upgrade or \
                remove Strongroom";
            return Err(InstallError::Refused(reason.to_owned()));
        }
        if under(&root, RPM_MARK).exists() {
            let reason =
                "the RPM package manages this installation. Use dnf or rpm to upgrade or remove Strongroom";
            return Err(InstallError::Refused(reason.to_owned()));
        }
        Ok(Self { root, _lock: lock })
    }

    /// The steps that [`Installer::install`] would take. Changes nothing.
    pub fn plan(&self, program: &ProgramFiles) -> Result<InstallReport, InstallError> {
        let mut notes = Vec::new();
        if journal::is_interrupted(&self.root) {
            notes.push(
                "An interrupted installation will be rolled back first, which may add steps.".to_owned(),
            );
        }
        Ok(InstallReport { steps: plan::install(&self.root, program)?, notes })
    }

    /// Installs or upgrades. Enables, starts and restarts no service.
    pub fn install(&self, program: &ProgramFiles) -> Result<InstallReport, InstallError> {
        let mut notes = self.recover()?;
        let steps = plan::install(&self.root, program)?;
        notes.extend(journal::run(&self.root, &steps, &|path| program.open(path))?);
        if !account::has_database(&self.root) {
            notes.push(format!(
                "The --root directory has no /etc/passwd, so the service user and {} were not created.",
                files::BACKUPS
            ));
        }
        if !steps.is_empty() {
            notes.extend(services::reload(&self.root));
            notes.extend(services::advice(&self.root));
        }
        Ok(InstallReport { steps, notes })
    }

    /// Removes the installed files, unless a service is running or enabled.
    pub fn uninstall(&self) -> Result<InstallReport, InstallError> {
        if let Some(unit) = services::in_use(&self.root) {
            let reason = format!(
                "the service {unit} is running or enabled. Run `systemctl disable --now {unit}`, then \
                 uninstall again"
            );
            return Err(InstallError::Refused(reason));
        }
        let mut notes = self.recover()?;
        let steps = plan::uninstall(&self.root)?;
        notes.extend(journal::run(&self.root, &steps, &|_| Err(io::ErrorKind::NotFound.into()))?);
        for folder in files::OWN_FOLDERS {
            if plan::has_folder(&self.root, Path::new(folder)).unwrap_or(false) {
                // This fails if the folder holds anything, and then it must stay.
                let _ = fs::remove_dir(under(&self.root, folder));
            }
        }
        if !steps.is_empty() {
            notes.extend(services::reload(&self.root));
            notes.push("Configuration, keys, data, backups and the user who owns them were kept.".to_owned());
        }
        Ok(InstallReport { steps, notes })
    }

    /// Cleans up after a run that was killed, and returns a note if that changed the installation.
    fn recover(&self) -> Result<Vec<String>, InstallError> {
        let was_interrupted = journal::is_interrupted(&self.root);
        journal::recover(&self.root)?;
        Ok(Vec::from_iter(
            was_interrupted.then(|| "An interrupted installation was rolled back first.".to_owned()),
        ))
    }
}

/// The place of a machine's absolute `path`, if its tree is at `root`.
fn under(root: &Path, path: impl AsRef<Path>) -> PathBuf {
    let path = path.as_ref();
    root.join(path.strip_prefix("/").unwrap_or(path))
}

/// Whether `root` is the running machine, and not the tree of another one.
fn is_live(root: &Path) -> bool {
    root == Path::new("/")
}
