//! The commands of `strongroom keyring` that read age keys, with the code of the node.

mod recipient;
mod reseal_identity;

use clap::Subcommand;

use crate::{Failure, Global, Printer};

#[derive(Debug, Subcommand)]
pub(crate) enum HostKeyringCommand {
    /// Add, remove or list offline recipients. These are the public halves of the disaster recovery keys,
    /// which decrypt backups and the disks of nodes.
    #[command(subcommand)]
    Recipient(recipient::RecipientCommand),
    ResealIdentity(reseal_identity::ResealIdentityCommand),
}

impl HostKeyringCommand {
    pub(crate) async fn run(self, global: &Global, printer: Printer) -> Result<(), Failure> {
        match self {
            Self::Recipient(recipient) => recipient.run(global, printer).await,
            Self::ResealIdentity(reseal) => reseal.run(printer),
        }
    }
}
