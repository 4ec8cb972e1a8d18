//! Small in-memory file systems of a chosen size.

use std::path::PathBuf;
use std::process::Command;

/// A file system in memory, unmounted when dropped.
pub struct SmallDisk(PathBuf);

impl SmallDisk {
    /// Mounts a file system of `size`, in the syntax of `mount`, over `dir`. `None` if this process may not mount.
    pub fn over(dir: PathBuf, size: &str) -> Option<Self> {
        let mut mount = Command::new("mount");
        mount.args(["-t", "tmpfs", "-o", &format!("size={size},mode=700"), "tmpfs"]).arg(&dir);
        mount.status().is_ok_and(|status| status.success()).then_some(Self(dir))
    }

    /// Has another size from now on.
    pub fn resize(&self, size: &str) {
        assert!(self.remount(size), "the disk cannot be resized to {size}");
    }

    /// Shrinks to what is in use plus `bytes`. It measures again if a node allocates its reserves meanwhile.
    pub fn leave_free(&self, bytes: u64) {
        let shrink = |_| {
            let disk = rustix::fs::statvfs(&self.0).expect("a file system");
            self.remount(&((disk.f_blocks - disk.f_bfree) * disk.f_frsize + bytes).to_string())
        };
        assert!((0..5).any(shrink), "the disk cannot be shrunk");
    }

    fn remount(&self, size: &str) -> bool {
        let mut mount = Command::new("mount");
        mount.args(["-o", &format!("remount,size={size}")]).arg(&self.0);
        mount.status().expect("mount").success()
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        // Lazily: a node that still runs has it open.
        let _ = Command::new("umount").arg("--lazy").arg(&self.0).status();
    }
}
