//! Flags of commands that open the data directory of a node offline.

use std::path::PathBuf;

use clap::Args;

use super::{Exit, Failure};
use crate::server::ServerError;
use crate::server::offline::OfflineCopy;

/// A data directory, and the identity that opens it.
#[derive(Debug, Args)]
pub(super) struct Disk {
    /// The data directory of a node, or a copy of it.
    #[arg(long, value_name = "DIR")]
    data: PathBuf,
    /// The file of an identity that the keyring is sealed to, or - to type it or pipe it in.
    #[arg(long, value_name = "FILE")]
    identity: PathBuf,
}

impl Disk {
    /// Opens the directory. The copy has to be closed at the end.
    pub(super) async fn open(&self) -> Result<OfflineCopy, Failure> {
        OfflineCopy::open(&self.data, super::identity::load_identity(&self.identity)?).await.map_err(
            |error| match error {
                ServerError::Seal(_) => {
                    Failure::new(Exit::Invalid, format!("identity: {}", crate::error::chain(&error)))
                }
                error => error.into(),
            },
        )
    }
}
