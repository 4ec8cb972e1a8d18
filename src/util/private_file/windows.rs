//! Private files where permissions are access lists.
//!
//! A private file or directory has a list for its user, SYSTEM and Administrators, and inherits nothing. In a
//! directory for SYSTEM and Administrators only, the user is left out: the service must accept a key that an
//! administrator has made there. A file whose mode lets others read it inherits the list of its directory.

mod access_list;
#[cfg(test)]
#[path = "windows_tests.rs"]
mod tests;

use std::fs::{self, File};
use std::io;
use std::os::windows::fs::OpenOptionsExt as _;
use std::path::Path;
use std::time::{Duration, Instant};

use tempfile::NamedTempFile;

use self::access_list::{AccessList, CHANGE, Circle, READ};
use super::NotPrivate;

/// The bits of a mode that are not the owner's.
const OTHERS: u32 = 0o077;
/// Longest wait for another program, such as a virus scanner, to close a file that is to be replaced.
const BUSY_MAX: Duration = Duration::from_secs(3);
const BUSY_PAUSE: Duration = Duration::from_millis(25);

const ERROR_ACCESS_DENIED: i32 = 5;
const ERROR_SHARING_VIOLATION: i32 = 32;
const FILE_FLAG_BACKUP_SEMANTICS: u32 = 0x0200_0000;
const FILE_FLAG_OPEN_REPARSE_POINT: u32 = 0x0020_0000;
const FILE_SHARE_DELETE: u32 = 4;
const GENERIC_READ: u32 = 0x8000_0000;
const GENERIC_WRITE: u32 = 0x4000_0000;
const READ_CONTROL: u32 = 0x0002_0000;

/// Checks that the open `file` at `path` is private.
pub fn check(path: &Path, file: &File) -> Result<(), NotPrivate> {
    let checked = AccessList::of(file).and_then(|list| {
        refuse_foreign_owner(path, &list)?;
        match list.stranger_who_may(READ | CHANGE, &Circle::with_user()?) {
            Some(stranger) => Err(refusal(format!("{stranger} has access to this private key"), path, "F")),
            None => Ok(()),
        }
    });
    checked.map_err(NotPrivate::Other)
}

/// Makes a directory for private files, and its parents.
///
/// # Errors
/// If it exists and belongs to somebody else, or others could have put its files there.
pub fn create_directory(path: &Path) -> io::Result<()> {
    let list = create_or_trust(path)?;
    if fs::read_dir(path)?.next().is_none() {
        let circle = list.circle()?;
        return circle.protect_directory(&mut open_directory(
            path,
            GENERIC_READ | circle.rights_needed(),
            0,
        )?);
    }
    // A directory that is in use keeps its list. Each private file in it has its own.
    match list.stranger_who_may(CHANGE, &Circle::with_user()?) {
        Some(stranger) => Err(refusal(format!("{stranger} may change this directory"), path, "(OI)(CI)F")),
        None => Ok(()),
    }
}

/// Makes a directory for SYSTEM and Administrators only, and its parents. An existing one gets that list again:
/// Explorer adds an administrator to it who only wants to look inside.
///
/// # Errors
/// If it exists and belongs to somebody else, or the caller is neither SYSTEM nor an elevated administrator.
pub fn create_system_directory(path: &Path) -> io::Result<()> {
    create_or_trust(path)?;
    let circle = Circle::system()?;
    circle.protect_directory(&mut open_directory(path, GENERIC_READ | circle.rights_needed(), 0)?)
}

/// An empty file in `directory`. It is private, unless `mode` gives others access.
pub fn temporary_file(directory: &Path, mode: u32) -> io::Result<NamedTempFile> {
    let mut options = File::options();
    options.read(true).write(true).create_new(true);
    if mode & OTHERS != 0 {
        return tempfile::Builder::new().make_in(directory, |path| options.open(path));
    }
    // A user may be allowed to add a file to a directory, but not to read its list.
    let list = open_directory(directory, READ_CONTROL, 0).and_then(|directory| AccessList::of(&directory));
    let circle = list.map_or_else(|_| Circle::with_user(), |list| list.circle())?;
    // Not shared for reading: a handle that was opened under the inherited list would outlast that list.
    options.access_mode(GENERIC_READ | GENERIC_WRITE | circle.rights_needed()).share_mode(FILE_SHARE_DELETE);
    let mut file = tempfile::Builder::new().make_in(directory, |path| options.open(path))?;
    circle.protect_file(file.as_file_mut())?;
    Ok(file)
}

pub(super) fn rename_durably(mut file: NamedTempFile, path: &Path, may_replace: bool) -> io::Result<()> {
    let deadline = Instant::now() + BUSY_MAX;
    loop {
        let refused = match if may_replace { file.persist(path) } else { file.persist_noclobber(path) } {
            // NTFS has the name in the file's own record, so this also writes the rename to its log.
            Ok(renamed) => return renamed.sync_all(),
            Err(refused) => refused,
        };
        let is_busy =
            matches!(refused.error.raw_os_error(), Some(ERROR_ACCESS_DENIED | ERROR_SHARING_VIOLATION));
        if !is_busy || Instant::now() >= deadline {
            return Err(refused.error);
        }
        file = refused.file;
        std::thread::sleep(BUSY_PAUSE);
    }
}

/// Makes the directory unless it exists, checks its owner, and returns its list.
fn create_or_trust(path: &Path) -> io::Result<AccessList> {
    fs::create_dir_all(path)?;
    // Any user can make a junction, and point it at a directory of SYSTEM.
    let link = open_directory(path, READ_CONTROL, FILE_FLAG_OPEN_REPARSE_POINT)?;
    refuse_foreign_owner(path, &AccessList::of(&link)?)?;
    let list = AccessList::of(&open_directory(path, READ_CONTROL, 0)?)?;
    refuse_foreign_owner(path, &list)?;
    Ok(list)
}

fn open_directory(path: &Path, rights: u32, flags: u32) -> io::Result<File> {
    File::options().access_mode(rights).custom_flags(FILE_FLAG_BACKUP_SEMANTICS | flags).open(path)
}

/// An owner can change the list at any time.
fn refuse_foreign_owner(path: &Path, list: &AccessList) -> io::Result<()> {
    let Some(owner) = list.foreign_owner(&Circle::with_user()?) else { return Ok(()) };
    let text = format!(
        "the owner is {owner}, who could change the permissions. Delete it or, if you trust its contents, \
         run takeown /f \"{}\"",
        path.display()
    );
    Err(io::Error::new(io::ErrorKind::PermissionDenied, text))
}

/// `fault`, with the commands that give `rights` to the caller, SYSTEM and Administrators only.
fn refusal(fault: String, path: &Path, rights: &str) -> io::Error {
    let circle = match Circle::with_user() {
        Ok(circle) => circle,
        Err(error) => return error,
    };
    // By SID, because the names differ from language to language.
    let grants: String = circle.members().map(|member| format!(" \"*{member}:{rights}\"")).collect();
    let path = path.display();
    let text = format!(
        "{fault}. To restrict access, run icacls \"{path}\" /reset, then icacls \"{path}\" /inheritance:r \
         /grant:r{grants}"
    );
    io::Error::new(io::ErrorKind::PermissionDenied, text)
}
