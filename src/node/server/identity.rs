//! The node's identity: from its file or from `identity.command`, and its spare copy.

use std::path::{Path, PathBuf};
use std::time::Duration;

use strongroom_config::{Config, IdentityFile};
use strongroom_domain::lookup;
use strongroom_domain::recipients::OfflineRecipients;
use strongroom_store::directory::DataDir;
use strongroom_util::error::chain;

use super::ServerError;
use crate::raft::{Node, NodeError, on_own_thread};
use crate::seal::{NodeKey, SealError, SpareIdentity};

/// What to do about a node that does not get its identity.
#[doc(hidden)]
pub const UNSEAL_ADVICE: &str =
    "bring it back, or run `strongroom restore --identity -` on this host with the offline identity";

const SPARE_FILE: &str = "spare-identity.json";
/// How often a node looks for a change of the offline recipients.
const SPARE_CHECK_EVERY: Duration = Duration::from_millis(250);
/// The pause after a full disk or a failing plugin.
const SPARE_RETRY_AFTER: Duration = Duration::from_secs(60);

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

/// The spare copy of the node's identity; `None` if it is missing or unreadable.
#[doc(hidden)]
pub fn spare(data_dir: &Path) -> Option<SpareIdentity> {
    DataDir::read_file(&data_dir.join(SPARE_FILE)).ok().flatten()
}

/// Keeps the spare copy sealed to the current offline recipients, for ever.
pub(super) async fn keep_spare(node: Node, data_dir: PathBuf) {
    let mut sealed_to = Vec::new();
    loop {
        // A fault of the replica is reported elsewhere.
        if let Ok(Some(offline)) = spare_recipients(&node)
            && offline != sealed_to
        {
            let (key, data_dir, wanted) =
                (node.keyring_cache().key().clone(), data_dir.clone(), offline.clone());
            match on_own_thread(move || write_spare(&data_dir, &key, &wanted)).await {
                Ok(()) => sealed_to = offline,
                Err(error) => {
                    tracing::warn!(
                        error = chain(&error),
                        "the spare copy of this node's identity is not current"
                    );
                    tokio::time::sleep(SPARE_RETRY_AFTER).await;
                }
            }
        }
        tokio::time::sleep(SPARE_CHECK_EVERY).await;
    }
}

/// `None` unless the cluster knows this node by its identity. A wrong identity must not replace the copy of the right
/// one, and an offline identity that stands in for the node's must not be copied at all.
fn spare_recipients(node: &Node) -> Result<Option<Vec<String>>, NodeError> {
    let view = node.view()?;
    let is_own = lookup::node(&view, node.options().id)?.is_some_and(|own| own.recipient == node.recipient());
    Ok(is_own.then(|| OfflineRecipients::in_use(&view)).transpose()?)
}

fn write_spare(data_dir: &Path, key: &NodeKey, offline: &[String]) -> Result<(), NodeError> {
    // A plugin that fails today must not spoil a copy that it has sealed before.
    if spare(data_dir).is_some_and(|old| old.recipient == key.recipient() && old.sealed_to == offline) {
        return Ok(());
    }
    let spare = SpareIdentity::seal(key, offline)?;
    // Also if a recipient is left out: the old copy may be sealed to one that was removed.
    DataDir::write_file(&data_dir.join(SPARE_FILE), &spare)?;
    if spare.sealed_to == offline {
        return Ok(());
    }
    let (program, reason) = ("the plugin of an offline recipient".to_owned(), "it has failed".to_owned());
    Err(SealError::Plugin { program, reason }.into())
}
