//! The node's identity: from its file or from `identity.command`, and how a lost one is replaced.

use std::path::{Path, PathBuf};

use strongroom_config::{Config, IdentityFile};
use strongroom_domain::cluster;
use strongroom_domain::cluster::recipients::OfflineRecipients;
use strongroom_domain::keys::KeyringRecord;
use strongroom_util::private_file;

use super::ServerError;
use crate::disk::remains::Remains;
use crate::raft::NodeError;
use crate::seal::{Keyring, NodeKey, OfflineIdentity, SealError};

/// What to do about a node that does not get its identity.
pub const UNSEAL_ADVICE: &str = "restore access to that key, for example by unsealing the key service that \
    holds it. If the key is lost, run `strongroom restore --identity -` on this host and enter the offline \
    identity (the disaster recovery key)";

/// The file in the data directory with the keyring for an identity that has replaced a lost one.
const STAND_IN_FILE: &str = "keyring.stand-in";

/// The types of file systems that live in memory, from statfs(2): tmpfs and ramfs. systemd and Kubernetes
/// pass secrets in them.
const IN_MEMORY: [u32; 2] = [0x0102_1994, 0x8584_58f6];

/// The identity that `identity.command` prints; `None` without that setting.
///
/// # Errors
/// [`SealError::IdentityCommand`].
pub fn from_command(config: &Config) -> Result<Option<NodeKey>, SealError> {
    let Some((program, arguments)) = config.identity.command.split_first() else { return Ok(None) };
    let key = NodeKey::from_command(program, arguments)?;
    // The operator is about to delete this file, and would lose the identity that the keyring is sealed to.
    let file = &config.identity.node_key;
    if NodeKey::load(file).is_ok_and(|former| former.recipient() != key.recipient()) {
        let reason = format!(
            "the command prints a different private key than the one in {}. Seal the key from that file, so \
             that the command prints it",
            file.display()
        );
        return Err(SealError::IdentityCommand { program: program.clone(), reason });
    }
    Ok(Some(key))
}

/// The identity that the node has; `None` if its file is not made yet.
///
/// # Errors
/// As [`from_command`] and [`NodeKey::load`].
pub fn existing(config: &Config) -> Result<Option<NodeKey>, SealError> {
    let file = &config.identity.node_key;
    let key = match from_command(config)? {
        None if file.exists() => Some(NodeKey::load(file)?),
        printed => printed,
    };
    Ok(key.map(|key| with_stand_in(key, config)))
}

/// The node's identity, and the data directory that `open` makes.
///
/// The command runs first, so that its failure changes nothing. A file is made last, because it lies in the directory.
pub(super) fn with_directory<D>(
    config: &Config,
    open: impl FnOnce() -> Result<D, ServerError>,
) -> Result<(NodeKey, D), ServerError> {
    let (printed, directory) = (from_command(config)?, open()?);
    let key = printed.map_or_else(|| NodeKey::load_or_create(&config.identity.node_key), Ok)?;
    Ok((with_stand_in(key, config), directory))
}

/// A stand-in that cannot be read leaves the node as it was, and `status` names the remedy.
fn with_stand_in(key: NodeKey, config: &Config) -> NodeKey {
    key.with_stand_in(std::fs::read(config.data_dir.join(STAND_IN_FILE)).unwrap_or_default())
}

/// The file by which a copy of the node's disks opens every key, unless the configuration accepts that. A file
/// that was left in the data directory after sealing counts too.
pub fn plain_file(config: &Config) -> Option<PathBuf> {
    let IdentityFile { node_key, accept_plain_file, .. } = &config.identity;
    let is_on_disk = |path: &Path| {
        // The type is signed on some platforms.
        rustix::fs::statfs(path).is_ok_and(|found| !IN_MEMORY.contains(&(found.f_type as u32)))
    };
    let beside_data = IdentityFile::found_in(&config.data_dir).filter(|path| path.exists());
    beside_data.or_else(|| is_on_disk(node_key).then(|| node_key.clone())).filter(|_| !accept_plain_file)
}

/// The keyring on the disk of a member that is stopped.
pub struct StoredKeyring {
    record: KeyringRecord,
    /// The recipients of the other nodes, and the offline ones.
    others: Vec<String>,
    stand_in: PathBuf,
}

impl StoredKeyring {
    /// `None` if the disk is not that of a member, or has no whole state. Changes nothing. Blocks.
    ///
    /// # Errors
    /// [`ServerError::Store`], also while the node runs.
    pub fn read(config: &Config) -> Result<Option<Self>, ServerError> {
        let (state, id) = (Remains::read(&config.data_dir)?.state, config.node_id);
        let read = || -> Result<_, NodeError> {
            let is_member = cluster::node(&state, id)?.is_some() && !cluster::has_departed(&state, id)?;
            let Some(record) = cluster::keyring(&state)?.filter(|_| is_member) else { return Ok(None) };
            let nodes = cluster::nodes(&state)?.into_iter().filter(|node| node.id != id);
            let others = nodes.map(|node| node.recipient).chain(OfflineRecipients::in_use(&state)?).collect();
            Ok(Some(Self { record, others, stand_in: config.data_dir.join(STAND_IN_FILE) }))
        };
        Ok(read()?)
    }

    /// Whether `key` opens it.
    pub fn opens_with(&self, key: &NodeKey) -> bool {
        Keyring::open(&self.record.age_file, key).is_ok()
    }

    /// Whether `key` may become the node's identity. That of another would outlast the removal of that other.
    pub fn is_free(&self, key: &NodeKey) -> bool {
        !self.others.contains(&key.recipient())
    }

    /// What lets the node go on with the `new` identity. Changes nothing.
    ///
    /// # Errors
    /// As [`Keyring::open`].
    pub fn stand_in(&self, new: &NodeKey, offline: &OfflineIdentity) -> Result<Vec<u8>, SealError> {
        new.stand_in_for(&self.record.age_file, offline)
    }

    /// Stores a [stand-in](StoredKeyring::stand_in).
    ///
    /// # Errors
    /// Those of the disk.
    pub fn store(&self, stand_in: &[u8]) -> std::io::Result<()> {
        private_file::write(&self.stand_in, stand_in, 0o600, true)
    }
}
