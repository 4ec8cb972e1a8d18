//! Compares a machine with the list of files, and yields the steps between the two. Only reads.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::fs::{File, Metadata};
use std::io::{self, Read};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use strongroom_config::Upgrade;

use super::{InstallError, InstallStep, ProgramFiles, account, files, step, under};
use crate::host::node_config::INSTALLED_CONFIG;

/// Files are compared in pieces of this size.
const PIECE_BYTES: u64 = 1 << 20;

/// The steps of an installation or upgrade. Existing folders keep their owner and mode.
pub(super) fn install(root: &Path, program: &ProgramFiles) -> Result<Vec<InstallStep>, InstallError> {
    if Upgrade::holds_old_level(&std::fs::read_to_string(under(root, INSTALLED_CONFIG)).unwrap_or_default()) {
        return Err(InstallError::Refused(format!(
            "upgrade.hold_feature_level is set in {INSTALLED_CONFIG}, but this upgrade cannot be held. It is a \
             cut-over: once more than half of the nodes run the new release, there is no way back. Make a \
             backup, remove the setting, and install again (see \"Upgrade\" in the manual)"
        )));
    }
    let mut steps = Vec::new();
    add_folders(root, Path::new(files::CONFIGURATION).ancestors(), &mut steps)?;
    for (path, mode) in distinct_files(root) {
        add_folders(root, path.ancestors().skip(1), &mut steps)?;
        let Some(found) = regular_file(root, path)? else {
            steps.push(InstallStep::CreateFile { path: path.into(), mode });
            continue;
        };
        let is_current = || is_same(File::open(under(root, path))?, program.open(path)?);
        if found.mode() & 0o7777 != mode || !is_current().map_err(|error| refused(path, error))? {
            steps.push(InstallStep::ReplaceFile { path: path.into(), mode });
        }
    }
    if account::has_database(root) {
        let unreadable = |error| {
            InstallError::Refused(format!(
                "cannot look up the service user strongroom: {error}. Check that /etc/passwd and /etc/group \
                 are readable"
            ))
        };
        if account::user(root).map_err(unreadable)?.is_none() {
            steps.push(InstallStep::CreateUser { existing_group: account::group(root).map_err(unreadable)? });
        }
        let backups = Path::new(files::BACKUPS);
        add_folders(root, backups.ancestors().skip(1), &mut steps)?;
        if !has_folder(root, backups)? {
            steps.push(InstallStep::CreateFolder { path: backups.into(), private: true });
        }
    }
    Ok(steps)
}

/// The steps that remove the installed files.
pub(super) fn uninstall(root: &Path) -> Result<Vec<InstallStep>, InstallError> {
    let mut steps = Vec::new();
    for (path, _) in distinct_files(root) {
        if has_folder(root, path.parent().unwrap_or(path))? && regular_file(root, path)?.is_some() {
            steps.push(InstallStep::RemoveFile { path: path.into() });
        }
    }
    Ok(steps)
}

/// The files, each once: one of their folders may be a link to another.
fn distinct_files(root: &Path) -> impl Iterator<Item = (&'static Path, u32)> {
    let mut seen = BTreeSet::new();
    files::all().filter(move |(path, _)| {
        let folder = under(root, path.parent().unwrap_or(path));
        seen.insert((folder.canonicalize().unwrap_or(folder), path.file_name()))
    })
}

/// Whether the folder exists. Anything else in its place is an error.
pub(super) fn has_folder(root: &Path, path: &Path) -> Result<bool, InstallError> {
    if metadata(root, path)?.is_none() {
        return Ok(false);
    }
    match under(root, path).canonicalize() {
        // An absolute link in an image points into the machine that runs the installer.
        Ok(real) if !real.starts_with(root) => Err(refused(
            path,
            "this symbolic link points outside the --root directory. Replace it with a folder or a relative \
             link",
        )),
        Ok(real) if real.is_dir() => Ok(true),
        _ => Err(refused(
            path,
            "the installer needs a folder here, but found something else. Move it away and try again",
        )),
    }
}

/// Adds a step for each missing folder. `folders` begins with the innermost one.
fn add_folders<'a>(
    root: &Path,
    folders: impl Iterator<Item = &'a Path>,
    steps: &mut Vec<InstallStep>,
) -> Result<(), InstallError> {
    for path in Vec::from_iter(folders).into_iter().rev() {
        let step = InstallStep::CreateFolder { path: path.into(), private: false };
        if !steps.contains(&step) && !has_folder(root, path)? {
            steps.push(step);
        }
    }
    Ok(())
}

fn regular_file(root: &Path, path: &Path) -> Result<Option<Metadata>, InstallError> {
    // Undoing would mistake it for the file that this run has saved.
    let saved = step::saved(path);
    if under(root, &saved).is_file() && !super::journal::exists(root) {
        return Err(refused(
            &saved,
            "this file was left by an earlier installation. Move it away and try again",
        ));
    }
    match metadata(root, path)? {
        Some(found) if !found.is_file() => Err(refused(
            path,
            "the installer needs a regular file here, but found something else. Move it away and try again",
        )),
        found => Ok(found),
    }
}

fn metadata(root: &Path, path: &Path) -> Result<Option<Metadata>, InstallError> {
    match under(root, path).symlink_metadata() {
        Ok(found) => Ok(Some(found)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(refused(path, error)),
    }
}

fn is_same(mut left: impl Read, mut right: impl Read) -> io::Result<bool> {
    let next = |reader: &mut dyn Read| {
        let mut piece = Vec::new();
        reader.take(PIECE_BYTES).read_to_end(&mut piece).map(|_| piece)
    };
    loop {
        let piece = next(&mut left)?;
        if piece != next(&mut right)? {
            return Ok(false);
        }
        if piece.is_empty() {
            return Ok(true);
        }
    }
}

fn refused(path: &Path, reason: impl Display) -> InstallError {
    InstallError::Refused(format!("{}: {reason}", path.display()))
}
