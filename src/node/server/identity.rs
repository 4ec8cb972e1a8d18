//! The node's identity: from its file or from `identity.command`.

use std::path::{Path, PathBuf};

use strongroom_config::{Config, IdentityFile};

use super::ServerError;
use crate::seal::{NodeKey, SealError};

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
        let reason = format!("it prints another identity than {}: seal that file", file.display());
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
    match from_command(config)? {
        None if file.exists() => NodeKey::load(file).map(Some),
        printed => Ok(printed),
    }
}

/// The node's identity, and the data directory that `open` makes.
///
/// The command runs first, so that its failure changes nothing. A file is made last, because it lies in the directory.
pub(super) fn with_directory<D>(
    config: &Config,
    open: impl FnOnce() -> Result<D, ServerError>,
) -> Result<(NodeKey, D), ServerError> {
    let (printed, directory) = (from_command(config)?, open()?);
    Ok((printed.map_or_else(|| NodeKey::load_or_create(&config.identity.node_key), Ok)?, directory))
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
