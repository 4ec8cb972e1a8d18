//! Takes all steps or none, even if the process is killed or the power fails.
//!
//! The steps are written to a journal before the first one is taken. Renaming the journal commits them. The
//! next run undoes a journal that is not committed, and finishes one that is. The journal is in the root
//! folder, because no other folder is sure to exist.

use std::path::Path;
use std::{fs, io};

use serde::{Deserialize, Serialize};

use super::step::{self, OpenContent};
use super::{InstallError, InstallStep};

/// The package's `preinst` looks for this name too.
const PENDING: &str = ".strongroom-install";
const COMMITTED: &str = ".strongroom-install.done";

/// The advice for a file that the system does not let us change.
const CHECK_DISK: &str = "Check that you are root, and that the disk is writable and has free space";

#[derive(Serialize, Deserialize)]
enum InstallJournal {
    V1(Vec<InstallStep>),
}

/// Takes `steps`, or undoes them if one fails. Returns a note if old files could not be deleted afterwards.
pub(super) fn run(
    root: &Path,
    steps: &[InstallStep],
    content: &OpenContent<'_>,
) -> Result<Option<String>, InstallError> {
    if steps.is_empty() {
        return Ok(None);
    }
    if let Err(reason) = apply(root, steps, content) {
        return Err(match undo(root, steps) {
            Ok(()) => InstallError::Undone(reason),
            Err(error) => InstallError::Unfinished(format!(
                "{reason}. The changes could not be rolled back either: {error}. {CHECK_DISK}"
            )),
        });
    }
    Ok(finish(root, steps)
        .err()
        .map(|error| format!("Some old files could not be deleted ({error}). The next run deletes them.")))
}

/// Whether an earlier run ended before its commit.
pub(super) fn is_interrupted(root: &Path) -> bool {
    root.join(PENDING).is_file()
}

/// Whether an earlier run left a journal, committed or not.
pub(super) fn exists(root: &Path) -> bool {
    is_interrupted(root) || root.join(COMMITTED).is_file()
}

/// Finishes or undoes the journal of an earlier run.
pub(super) fn recover(root: &Path) -> Result<(), InstallError> {
    let recover = || {
        finish(root, &read(&root.join(COMMITTED))?)?;
        undo(root, &read(&root.join(PENDING))?)
    };
    recover().map_err(|error| {
        let remedy = match error.kind() {
            io::ErrorKind::InvalidData => {
                "If you last ran a newer installer, use that one. Otherwise delete the file, which holds no \
                 keys or settings"
            }
            _ => CHECK_DISK,
        };
        InstallError::Unfinished(format!(
            "cannot clean up after an interrupted installation: {error}. {remedy}"
        ))
    })
}

fn apply(root: &Path, steps: &[InstallStep], content: &OpenContent<'_>) -> Result<(), String> {
    let pending = root.join(PENDING);
    begin(&pending, steps).map_err(|error| match error.kind() {
        io::ErrorKind::PermissionDenied => {
            format!("no permission to write to {}. Run this command as root", root.display())
        }
        _ => format!("cannot write the installer's list of steps, /{PENDING}: {error}. {CHECK_DISK}"),
    })?;
    for step in steps {
        step.apply(root, content).map_err(|error| match error.raw_os_error() {
            Some(_) => format!("cannot {step}: {error}. {CHECK_DISK}"),
            None => format!("cannot {step}: {error}"),
        })?;
    }
    fs::rename(pending, root.join(COMMITTED)).map_err(|error| {
        format!("cannot write the installer's list of steps, /{COMMITTED}: {error}. {CHECK_DISK}")
    })
}

fn begin(pending: &Path, steps: &[InstallStep]) -> io::Result<()> {
    step::write(pending, 0o644, serde_json::to_vec(&InstallJournal::V1(steps.to_vec()))?.as_slice())?;
    // Without this, a power cut could keep a change and lose the record of it.
    step::sync_parent(pending)
}

/// Undoes as many steps as possible. The journal stays unless all are undone.
fn undo(root: &Path, steps: &[InstallStep]) -> io::Result<()> {
    let pending = root.join(PENDING);
    let pass = || {
        let mut outcome = step::remove(&step::staged(&pending));
        for step in steps.iter().rev() {
            let undone = step
                .undo(root)
                .map_err(|error| io::Error::other(format!("cannot undo the step \"{step}\": {error}")));
            outcome = outcome.and(undone);
        }
        outcome
    };
    // On a full disk, `userdel` needs the space that the rest of the first pass frees.
    pass().or_else(|_| pass())?;
    step::remove(&pending)?;
    step::sync_parent(&pending)
}

fn finish(root: &Path, steps: &[InstallStep]) -> io::Result<()> {
    let committed = root.join(COMMITTED);
    // Without this, a power cut could lose the commit after the old files are gone.
    step::sync_parent(&committed)?;
    steps.iter().try_for_each(|step| step.finish(root))?;
    step::remove(&committed)
}

/// The steps of a journal; none if it does not exist.
fn read(journal: &Path) -> io::Result<Vec<InstallStep>> {
    if !journal.is_file() {
        return Ok(Vec::new());
    }
    match serde_json::from_slice(&fs::read(journal)?) {
        Ok(InstallJournal::V1(steps)) => Ok(steps),
        Err(_) => Err(io::Error::new(
            io::ErrorKind::InvalidData,
            format!(
                "its list of steps, {}, is damaged, or was written by a newer version of Strongroom",
                journal.display()
            ),
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn machine() -> (tempfile::TempDir, [InstallStep; 4]) {
        let root = tempfile::tempdir().unwrap();
        fs::write(root.path().join("replaced"), "old").unwrap();
        fs::write(root.path().join("removed"), "old").unwrap();
        let steps = [
            InstallStep::CreateFolder { path: "/folder".into(), private: false },
            InstallStep::CreateFile { path: "/folder/created".into(), mode: 0o644 },
            InstallStep::ReplaceFile { path: "/replaced".into(), mode: 0o644 },
            InstallStep::RemoveFile { path: "/removed".into() },
        ];
        (root, steps)
    }

    fn content(_: &Path) -> io::Result<Box<dyn io::Read>> {
        Ok(Box::new(b"new".as_slice()))
    }

    fn assert_recovers_to(root: &Path, names: [&str; 2], replaced: &str) {
        recover(root).unwrap();
        let mut found: Vec<_> = root.read_dir().unwrap().map(|entry| entry.unwrap().file_name()).collect();
        found.sort();
        assert_eq!(found, names);
        assert_eq!(fs::read_to_string(root.join("replaced")).unwrap(), replaced);
    }

    #[test]
    fn a_run_that_ends_before_its_commit_or_while_undoing_is_undone() {
        for (taken, undone) in (0..=4).flat_map(|taken| (0..=4).map(move |undone| (taken, undone))) {
            let (root, steps) = machine();
            begin(&root.path().join(PENDING), &steps).unwrap();
            steps[..taken].iter().for_each(|step| step.apply(root.path(), &content).unwrap());
            steps.iter().rev().take(undone).for_each(|step| step.undo(root.path()).unwrap());
            assert_recovers_to(root.path(), ["removed", "replaced"], "old");
        }
    }

    #[test]
    fn a_run_that_ends_after_its_commit_is_finished() {
        for finished in 0..=4 {
            let (root, steps) = machine();
            apply(root.path(), &steps, &content).unwrap();
            steps[..finished].iter().for_each(|step| step.finish(root.path()).unwrap());
            assert_recovers_to(root.path(), ["folder", "replaced"], "new");
        }
    }
}
