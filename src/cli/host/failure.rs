//! The exit codes of the errors that only occur on the host of a node.

use strongroom_local_cluster::LocalClusterError;
use strongroom_node::backup::BackupError;
use strongroom_node::raft::NodeError;
use strongroom_node::seal::SealError;
use strongroom_node::server::ServerError;
use strongroom_node::server::identity::UNSEAL_ADVICE;
use strongroom_store::StoreError;
use strongroom_util::error::chain;

use crate::install::InstallError;
use crate::output::shown_path;
use crate::{Exit, Failure};

impl From<BackupError> for Failure {
    fn from(error: BackupError) -> Self {
        let failure = Self::failed(chain(&error));
        match error {
            BackupError::Io { path, source } => Self::new(
                Exit::Invalid,
                format!(
                    "cannot access the backup {}: {source}. Check the path, its permissions and the disk",
                    shown_path(&path)
                ),
            ),
            BackupError::NotABackup => failure
                .with_hint("check the file name. If the backup is compressed or encrypted, unpack it first"),
            BackupError::Signature(_) => failure.with_hint(
                "if the cluster's CA has changed since the backup, give the old CA certificate with --ca \
                 FILE",
            ),
            _ => failure,
        }
    }
}

impl From<InstallError> for Failure {
    fn from(error: InstallError) -> Self {
        let exit = match error {
            InstallError::Busy => Exit::Unavailable,
            InstallError::Refused(_) => Exit::Conflict,
            InstallError::Root(_) => Exit::Invalid,
            InstallError::Undone(_) | InstallError::Unfinished(_) => Exit::Failed,
        };
        // No hint: the reason must be the last line of the output.
        Self::new(exit, error.to_string())
    }
}

impl From<LocalClusterError> for Failure {
    fn from(error: LocalClusterError) -> Self {
        match error {
            LocalClusterError::Client(error) => error.into(),
            LocalClusterError::Invalid(invalid) => invalid.into(),
            LocalClusterError::Tls(error) => error.into(),
            LocalClusterError::Directory { .. } => Self::new(Exit::Invalid, error.to_string()),
            LocalClusterError::Foreign(_) => Self::new(Exit::Invalid, error.to_string())
                .with_hint("give a new or empty directory, or one that an earlier run created"),
            LocalClusterError::InUse(_) => Self::new(Exit::Conflict, error.to_string())
                .with_hint("use the running cluster, stop it, or give another directory"),
            LocalClusterError::PortTaken(_) => Self::new(Exit::Failed, error.to_string()).with_hint(
                "stop that process, which may be a node that was started by hand. Without --base-port, a \
                 new cluster chooses free ports",
            ),
            other => Self::new(Exit::Failed, chain(&other)),
        }
    }
}

impl From<ServerError> for Failure {
    fn from(error: ServerError) -> Self {
        let exit = match &error {
            ServerError::AlreadyInitialized(_)
            | ServerError::RecoveryUnfinished(_)
            | ServerError::Store(StoreError::Locked(_)) => Exit::Conflict,
            ServerError::Identity { .. } | ServerError::NoCertificate | ServerError::Tls(_) => Exit::Invalid,
            ServerError::Backup(_)
            | ServerError::Held
            | ServerError::Listen { .. }
            | ServerError::Node(_)
            | ServerError::Seal(_)
            | ServerError::Store(_) => Exit::Failed,
        };
        let is_sealed = matches!(error, ServerError::Seal(SealError::IdentityCommand { .. }));
        let hint = is_sealed.then(|| format!("if the node cannot load its private key, {UNSEAL_ADVICE}"));
        Self { hint, ..Self::new(exit, chain(&error)) }
    }
}

impl From<NodeError> for Failure {
    fn from(error: NodeError) -> Self {
        ServerError::from(error).into()
    }
}
