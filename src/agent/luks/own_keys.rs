//! The folder of the agent's own keys, inside the encrypted volume. Only root on the running machine can read it, and
//! root can read the data anyway.
//!
//! A backup must not copy a key out of the volume. So each key is an extended attribute of an empty file, which most
//! programs do not copy. The folder also has the marks that tell backup programs to skip it. In case one copies it anyway,
//! the key is sealed to the TPM, if there is one.

use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};

use rustix::fs::{Access, IFlags, XattrFlags};
use rustix::process::geteuid;
use strongroom_util::private_file;
use strongroom_values::ids::KeyId;
use strongroom_values::secret::Secret;
use uuid::Uuid;
use zeroize::Zeroizing;

use super::disks::UsedVolume;
use super::key_files::{KeyFile, KeyFiles};
use super::program;
use crate::error::AgentErrorKind::Failed;
use crate::error::{AgentError, at};

const ATTRIBUTE: &str = "user.strongroom-key";
/// The most that ext4 stores in an attribute. A sealed key has about a quarter of it.
const ATTRIBUTE_MAX_BYTES: usize = 4096;
/// The prefix of a sealed key. A credential of `systemd-creds` follows it.
const SEALED: &[u8] = b"sealed ";
/// The first file is that of the Cache Directory Tagging Specification, which fixes its text.
const BACKUP_MARKS: [(&str, &str); 2] =
    [("CACHEDIR.TAG", "Signature: 8a477f597d28d172789f06886806bc55\n"), (".nobackup", "")];

/// The own keys of one volume.
pub(super) struct OwnKeys {
    folder: PathBuf,
    volume: Uuid,
}

impl OwnKeys {
    /// Finds the folder for the keys of `volume`. It is beside the state if that is inside `container`, and otherwise at
    /// the top of one of the container's file systems. `None` if no such place is writable and safe from other users.
    pub async fn find_in(container: &UsedVolume, state_dir: &Path, volume: Uuid) -> Option<Self> {
        let mut mounts =
            Vec::from_iter(container.inside.iter().map(|(_, mount)| mount).filter(|at| at.is_absolute()));
        mounts.sort();
        let at_mounts = mounts.into_iter().map(|mount| mount.join(".strongroom-own-keys"));
        let mut found = Vec::new();
        for folder in [state_dir.join("own-keys")].into_iter().chain(at_mounts) {
            let parent = private_file::directory_of(&folder);
            let exists = folder.symlink_metadata().is_ok();
            if (exists || found.is_empty())
                && is_ours(parent, 0o022)
                && rustix::fs::access(parent, Access::WRITE_OK).is_ok()
                && rustix::fs::getxattr(parent, ATTRIBUTE, &mut [0_u8; 0][..])
                    != Err(rustix::io::Errno::NOTSUP)
                && (!exists || is_ours(&folder, 0o077))
                && container.holds(if exists { &folder } else { parent }).await == Some(true)
            {
                found.push(Self { folder, volume });
            }
        }
        // An installer may have seen other mounts, and chosen another folder.
        found.into_iter().min_by_key(|keys| keys.ids().is_empty())
    }

    /// `None` if the key is gone, as after a restore from a backup, or is sealed to another TPM.
    pub async fn read(&self, id: KeyId, keys: &KeyFiles) -> Option<Secret> {
        let value = self.attribute(id)?;
        match value.expose().strip_prefix(SEALED) {
            Some(credential) => unseal(credential, keys).await.ok(),
            None => Some(value),
        }
    }

    /// Replaces the stored `key` by a sealed one, unless that is done.
    ///
    /// The key must survive a firmware update, because a recovery needs it just then. But systemd 252 cannot unseal a
    /// credential that is bound to no register. So it is bound to one that no ordinary start extends.
    pub async fn seal(&self, id: KeyId, key: &KeyFile, keys: &KeyFiles) -> Result<(), AgentError> {
        if self.attribute(id).is_some_and(|value| value.expose().starts_with(SEALED)) {
            return Ok(());
        }
        let credential = systemd_creds("encrypt --with-key=tpm2 --tpm2-pcrs=22", key).await?;
        if unseal(&credential, keys).await?.expose() != key.read()?.expose() {
            return Err(Failed.because(
                "the agent cannot protect its own key with the TPM, because the TPM returned a different \
                 key in a test. The agent keeps using the key without the TPM, so no action is needed",
            ));
        }
        self.write(id, &[SEALED, &credential].concat())
    }

    /// Durable when this returns.
    pub fn write(&self, id: KeyId, value: &[u8]) -> Result<(), AgentError> {
        let write = || -> io::Result<()> {
            self.make_folder()?;
            let file = private_file::temporary_file(&self.folder, 0o600)?;
            rustix::fs::fsetxattr(file.as_file(), ATTRIBUTE, value, XattrFlags::CREATE)?;
            private_file::persist(file, &self.path(id), true)
        };
        write().map_err(at(&self.folder))
    }

    /// The keys of the volume that have a file.
    pub fn ids(&self) -> Vec<KeyId> {
        let names = fs::read_dir(&self.folder).into_iter().flatten().flatten().map(|entry| entry.file_name());
        let prefix = format!("{}.", self.volume);
        names.filter_map(|name| name.to_str()?.strip_prefix(&prefix)?.parse().ok()).collect()
    }

    pub fn remove(&self, id: KeyId) -> Result<(), AgentError> {
        fs::remove_file(self.path(id)).map_err(at(&self.folder))
    }

    fn attribute(&self, id: KeyId) -> Option<Secret> {
        let mut value = Zeroizing::new([0_u8; ATTRIBUTE_MAX_BYTES]);
        let length = rustix::fs::getxattr(self.path(id), ATTRIBUTE, &mut value[..]).ok()?;
        Some(Secret::new(value[..length].to_vec()))
    }

    fn make_folder(&self) -> io::Result<()> {
        DirBuilder::new().recursive(true).mode(0o700).create(&self.folder)?;
        File::open(private_file::directory_of(&self.folder))?.sync_all()?;
        let folder = File::open(&self.folder)?;
        // Not every file system has this flag.
        let _ = rustix::fs::ioctl_getflags(&folder)
            .and_then(|flags| rustix::fs::ioctl_setflags(&folder, flags | IFlags::NODUMP));
        BACKUP_MARKS.iter().try_for_each(|(name, text)| fs::write(self.folder.join(name), text))
    }

    fn path(&self, id: KeyId) -> PathBuf {
        self.folder.join(format!("{}.{id}", self.volume))
    }
}

async fn systemd_creds(words: &str, input: &KeyFile) -> Result<Vec<u8>, AgentError> {
    let mut command = program::command("systemd-creds");
    program::stdout(command.args(words.split(' ')).arg("--name=strongroom-own-key").arg(&input.path).arg("-"))
        .await
}

async fn unseal(credential: &[u8], keys: &KeyFiles) -> Result<Secret, AgentError> {
    systemd_creds("decrypt", &keys.temporary(credential)?).await.map(Secret::new)
}

/// Whether `folder` is a directory of this user, and has none of the `forbidden` permissions.
fn is_ours(folder: &Path, forbidden: u32) -> bool {
    let found = folder.symlink_metadata();
    found.is_ok_and(|found| {
        found.is_dir() && found.uid() == geteuid().as_raw() && found.mode() & forbidden == 0
    })
}
