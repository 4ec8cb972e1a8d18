//! The self-test on a real Windows: what the agent sees of this computer, and a virtual disk for the rules to work on.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use strongroom_util::private_file;
use uuid::Uuid;

use super::computer::{Computer, disks};
use super::{registry, run_program};
use crate::bitlocker::{self, Drive, Fault, Windows as _};
use crate::error::AgentErrorKind::{Failed, Invalid};
use crate::error::{AgentError, at};
use crate::windows::facts::BUS_OF_FILES;

/// BitLocker refuses a volume of less than 64 MB.
const DISK_MEGABYTES: u32 = 256;
/// How often, and with which pause, the test looks for the new volume.
const LOOKS_MAX: u32 = 60;
const LOOK_PAUSE: Duration = Duration::from_millis(500);
const LOCK_FILE: &str = "lock";

/// Runs the self-test. It changes no volume but that of its own disk. It must be called inside a runtime.
pub fn self_test(print: impl Fn(&str)) -> Result<(), AgentError> {
    let before = describe_computer(&print)?;
    // While this exists, Ctrl-C does not end the program with the disk attached.
    let _interrupts = tokio::signal::windows::ctrl_c();
    let mut folder = ScratchFolder::open()?;
    let tested = folder.attach_disk(&before).and_then(|drive| {
        print(&format!("scratch disk: {}", describe(&drive)));
        bitlocker::self_test(&Computer, &drive, &print)
    });
    match (tested, folder.remove()) {
        (Err(first), Err(second)) => {
            Err(first.kind.because(format!("{first}. The clean-up also failed: {second}")))
        }
        (tested, removed) => tested.and(removed),
    }
}

fn describe_computer(print: &impl Fn(&str)) -> Result<Vec<Drive>, AgentError> {
    let facts = Computer.facts();
    let users: Vec<_> = facts.users.iter().map(ToString::to_string).collect();
    print(&format!("computer: {} ({}), {}", facts.name, registry::host_name(), facts.os));
    print(&format!(
        "hardware: {} {}, type {}, serial number {}",
        facts.make, facts.model, facts.machine_type, facts.serial
    ));
    print(&format!(
        "at the console: {}",
        if users.is_empty() { "nobody".to_owned() } else { users.join(", ") }
    ));
    bitlocker::print_drives(&Computer, print);
    let drives = Computer.drives().map_err(|Fault(code)| {
        Invalid.because(format!(
            "cannot list the BitLocker drives (0x{code:08X}). Run the command as administrator, on an \
             edition of Windows that has BitLocker"
        ))
    })?;
    for drive in drives.iter().filter(|drive| drive.is_virtual) {
        print(&format!("not managed: {}", describe(drive)));
    }
    Ok(drives)
}

fn describe(Drive { id, letter, kind, is_virtual, has_other_windows }: &Drive) -> String {
    let is_virtual = if *is_virtual { ", virtual or on an unknown disk" } else { "" };
    let has_windows = if *has_other_windows { ", locked or with another Windows" } else { "" };
    format!("{} {id} {kind}{is_virtual}{has_windows}", letter.as_deref().unwrap_or("--"))
}

/// The folder of the disk. Its name is fixed, so that a test clears up after one that was killed. It is under Program
/// Files, because there no user can make it first, and `diskpart` can read the path in every language.
struct ScratchFolder {
    path: PathBuf,
    /// `None` once the folder is removed.
    lock: Option<File>,
}

impl ScratchFolder {
    fn open() -> Result<Self, AgentError> {
        let path = registry::program_files()?.join("Strongroom self-test");
        private_file::create_system_directory(&path).map_err(at(&path))?;
        let lock = File::options()
            .read(true)
            .append(true)
            .create(true)
            .open(path.join(LOCK_FILE))
            .map_err(at(&path))?;
        lock.try_lock()
            .map_err(|_| Failed.because("another self-test is running. Wait until it has finished"))?;
        Ok(Self { path, lock: Some(lock) })
    }

    /// Makes a disk with one volume, and returns that. `before` are the drives that the computer had without it.
    fn attach_disk(&self, before: &[Drive]) -> Result<Drive, AgentError> {
        let name = format!("{}.vhd", Uuid::new_v4().simple());
        let file = self.path.join(&name);
        let file = file.display();
        // A script ends at its first error, and has selected no disk before this one.
        self.diskpart(&format!(
            "create vdisk file=\"{file}\" maximum={DISK_MEGABYTES} type=fixed\nselect vdisk file=\"{file}\"\n\
             attach vdisk\ncreate partition primary\nformat fs=ntfs label=self-test quick\nassign\n"
        ))?;
        for _ in 0..LOOKS_MAX {
            let failed = |Fault(code)| {
                Failed.because(format!(
                    "the self-test cannot list the disks (0x{code:08X}). Run it as administrator, and check \
                     that the WMI service is running"
                ))
            };
            let (disks, mut drives) = (disks().map_err(failed)?, Computer.drives().map_err(failed)?);
            // Windows itself must say that the volume is in our file, whose name nobody else knows.
            drives.retain(|drive| {
                let disk = disks.get(&drive.id).filter(|disk| disk.bus == BUS_OF_FILES && !disk.is_boot);
                disk.is_some_and(|disk| disk.location.to_lowercase().ends_with(&name))
                    && before.iter().all(|old| old.id != drive.id)
            });
            if let [drive] = drives.as_slice() {
                return Ok(drive.clone());
            }
            std::thread::sleep(LOOK_PAUSE);
        }
        Err(Failed.because(format!(
            "nothing was tested, because Windows does not show the volume of the virtual test disk {file}. \
             Check that Windows can attach VHD files, and run the self-test again"
        )))
    }

    /// Detaches and deletes every disk in the folder, and the folder.
    fn remove(&mut self) -> Result<(), AgentError> {
        let Some(lock) = self.lock.take() else { return Ok(()) };
        let files = fs::read_dir(&self.path).and_then(|files| files.map(|file| Ok(file?.path())).collect());
        let files: Vec<PathBuf> = files.map_err(at(&self.path))?;
        for file in files.iter().filter(|file| file.extension().is_some_and(|extension| extension == "vhd")) {
            // This fails for a disk that is not attached. One that still is cannot be deleted.
            let detached =
                self.diskpart(&format!("select vdisk file=\"{}\"\ndetach vdisk\n", file.display()));
            fs::remove_file(file).map_err(|error| left_behind(file, &error, detached))?;
        }
        drop(lock);
        fs::remove_dir_all(&self.path).map_err(at(&self.path))
    }

    fn diskpart(&self, script: &str) -> Result<(), AgentError> {
        let path = self.path.join("diskpart.txt");
        fs::write(&path, script.replace('\n', "\r\n")).map_err(at(&path))?;
        run_program("diskpart.exe", &["/s", &path.to_string_lossy()])
    }
}

/// For a panic.
impl Drop for ScratchFolder {
    fn drop(&mut self) {
        let _ = self.remove();
    }
}

fn left_behind(file: &Path, error: &io::Error, detached: Result<(), AgentError>) -> AgentError {
    let cause = detached.err().map_or_else(|| error.to_string(), |error| error.message);
    Failed.because(format!(
        "the virtual test disk {} was not deleted: {cause}. Run the self-test again to remove it",
        file.display()
    ))
}
