//! The exit codes of the errors that only occur on the host of a node.

use strongroom_local_cluster::LocalClusterError;
use strongroom_node::backup::BackupError;
use strongroom_node::raft::NodeError;
use strongroom_node::seal::SealError;
use strongroom_node::server::ServerError;
use strongroom_node::server::identity::UNSEAL_ADVICE;
use strongroom_store::StoreError;
use strongroom_util::error::chain;

use crate::cli::output::shown_path;
use crate::cli::{Exit, Failure};
use crate::install::InstallError;

impl From<BackupError> for Failure {
    fn from(error: BackupError) -> Self {
        let failure = Self::failed(chain(&error));
        match error {
            BackupError::Io { path, source } => {
                Self::new(Exit::Invalid, format!("file: {}: {source}", shown_path(&path)))
            }
            BackupError::NotABackup => failure.with_hint("if it is compressed or encrypted, unpack it first"),
            BackupError::Signature(_) => {
                failure.with_hint("if the CA has changed since, give the old one with --ca FILE")
            }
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
                .with_hint("name a new or empty directory, or one that an earlier run made"),
            LocalClusterError::InUse(_) => Self::new(Exit::Conflict, error.to_string())
                .with_hint("use that one, stop it, or name another directory"),
            LocalClusterError::PortTaken(_) => Self::new(Exit::Failed, error.to_string()).with_hint(
                "perhaps a node that was started by hand still runs: stop it; a new cluster takes free ports if \
                 no --base-port is given",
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
            | ServerError::Listen { .. }
            | ServerError::Node(_)
            | ServerError::Seal(_)
            | ServerError::Store(_) => Exit::Failed,
        };
        let is_sealed = matches!(error, ServerError::Seal(SealError::IdentityCommand { .. }));
        let hint = is_sealed.then(|| format!("if the node has lost its identity, {UNSEAL_ADVICE}"));
        Self { hint, ..Self::new(exit, chain(&error)) }
    }
}

impl From<NodeError> for Failure {
    fn from(error: NodeError) -> Self {
        ServerError::from(error).into()
    }
}
