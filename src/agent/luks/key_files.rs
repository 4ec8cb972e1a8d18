//! Secrets as files on a memory file system, where `cryptsetup` reads them. A recovery key stays until it is
//! replaced or the machine restarts, so an agent that was killed goes on with the same key.

use std::fs::{self, DirBuilder, File};
use std::io::Write as _;
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};

use rustix::process::geteuid;
use strongroom_util::private_file;
use strongroom_values::ids::KeyId;
use strongroom_values::secret::Secret;
use strongroom_values::secrets::luks;
use uuid::Uuid;

use crate::error::AgentErrorKind::{Failed, Invalid};
use crate::error::{AgentError, at};

/// The magic numbers of tmpfs and ramfs, from `statfs(2)`.
const MEMORY_FILE_SYSTEMS: [u32; 2] = [0x0102_1994, 0x8584_58f6];

/// A private directory in memory.
pub(super) struct KeyFiles(PathBuf);

/// A file that `cryptsetup` can read.
pub(super) struct KeyFile {
    pub path: PathBuf,
    /// Keeps a file without a name alive.
    _open: Option<File>,
}

impl From<PathBuf> for KeyFile {
    fn from(path: PathBuf) -> Self {
        Self { path, _open: None }
    }
}

impl KeyFiles {
    /// Opens `dir`, or else the usual directory.
    pub fn open(dir: Option<&Path>) -> Result<Self, AgentError> {
        let user = geteuid();
        let dir = match dir {
            Some(dir) => std::path::absolute(dir).map_err(at(dir))?,
            None if user.is_root() && is_in_memory(Path::new("/run")) => "/run/strongroom-agent".into(),
            None => format!("/dev/shm/strongroom-agent-{}", user.as_raw()).into(),
        };
        let made = DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(&dir)
            .and_then(|()| dir.symlink_metadata())
            .map_err(at(&dir))?;
        let fault = if !is_in_memory(&dir) {
            "it is not on a memory file system (tmpfs). Set runtime_dir in agent.toml to a folder under /run"
        } else if made.uid() != user.as_raw() || made.mode() & 0o077 != 0 {
            "other users can open it. Set runtime_dir in agent.toml to a folder under /run that does not \
             exist yet, and the agent creates it with mode 0700"
        } else {
            return Ok(Self(dir));
        };
        let dir = dir.display();
        Err(Invalid.because(format!(
            "the folder {dir} (runtime_dir) is not safe for temporary keys, because {fault}"
        )))
    }

    pub fn keep(&self, id: KeyId, key: &Secret) -> Result<(), AgentError> {
        private_file::write(&self.path(id), key.expose(), 0o600, true).map_err(at(&self.0))
    }

    /// The file of a recovery key, unless a restart has erased it.
    pub fn find(&self, id: KeyId) -> Option<KeyFile> {
        Some(self.path(id)).filter(|path| path.exists()).map(KeyFile::from)
    }

    pub fn forget(&self, id: KeyId) {
        // It may be gone already, and the next restart erases it anyway.
        let _ = fs::remove_file(self.path(id));
    }

    /// Keeps the passphrase for a volume that is to be encrypted, until it is added. Returns its file.
    pub fn keep_passphrase(&self, volume: Uuid, passphrase: &Secret) -> Result<PathBuf, AgentError> {
        let path = self.passphrase(volume);
        private_file::write(&path, passphrase.expose(), 0o600, true).map_err(at(&self.0)).map(|()| path)
    }

    pub fn passphrase(&self, volume: Uuid) -> PathBuf {
        self.0.join(format!("passphrase-{volume}"))
    }

    pub fn forget_passphrase(&self, volume: Uuid) {
        let _ = fs::remove_file(self.passphrase(volume));
    }

    /// Sets or clears the order to replace the key of `volume` even if its user knows no other. The order survives an
    /// outage. It does not survive a restart, because the user may have needed that key to start the machine.
    pub fn set_urgent(&self, volume: Uuid, is_urgent: bool) -> Result<(), AgentError> {
        match (is_urgent, self.is_urgent(volume)) {
            (true, false) => fs::write(self.urgency(volume), ""),
            (false, true) => fs::remove_file(self.urgency(volume)),
            _ => Ok(()),
        }
        .map_err(at(&self.0))
    }

    pub fn is_urgent(&self, volume: Uuid) -> bool {
        self.urgency(volume).exists()
    }

    /// A file without a name. A user's passphrase in it ends with this process, even if that is killed.
    pub fn temporary(&self, content: &[u8]) -> Result<KeyFile, AgentError> {
        let mut file = tempfile::tempfile_in(&self.0).map_err(at(&self.0))?;
        file.write_all(content).map_err(at(&self.0))?;
        let path = format!("/proc/{}/fd/{}", std::process::id(), file.as_raw_fd()).into();
        Ok(KeyFile { path, _open: Some(file) })
    }

    fn urgency(&self, volume: Uuid) -> PathBuf {
        self.0.join(format!("urgent-{volume}"))
    }

    fn path(&self, id: KeyId) -> PathBuf {
        self.0.join(id.to_string())
    }
}

impl KeyFile {
    pub fn read(&self) -> Result<Secret, AgentError> {
        fs::read(&self.path).map(Secret::new).map_err(at(&self.path))
    }
}

/// Makes a key in the format of systemd's recovery keys.
pub(super) fn random_key() -> Result<Secret, AgentError> {
    let mut bytes = zeroize::Zeroizing::new([0; 32]);
    aws_lc_rs::rand::fill(&mut *bytes).map_err(|_| {
        Failed.because(
            "no new key was created, because the operating system's random number generator failed. Try \
             again, and restart the computer if the error remains",
        )
    })?;
    Ok(luks::from_bytes(*bytes))
}

fn is_in_memory(path: &Path) -> bool {
    rustix::fs::statfs(path).is_ok_and(|found| MEMORY_FILE_SYSTEMS.contains(&(found.f_type as u32)))
}
