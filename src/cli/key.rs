//! `strongroom key`: corrections of one key, none of which deletes a secret. `host/` has `key show`.

use clap::{Args, Subcommand};
use strongroom_domain::keys::prefix::KeyIdPrefix;
use strongroom_protocol::proto::ChangeKeyRequest;
use strongroom_values::ids::MachineId;

use super::host::HostKeyCommand;
use super::machine::text::print;
use super::{Failure, Global, Printer};

#[derive(Debug, Subcommand)]
pub(super) enum KeyCommand {
    /// Put a conflicting, withdrawn or withheld key back into use.
    ///
    /// The key gets its original key ID back. Any other key with that ID is withdrawn.
    #[command(visible_alias = "use")]
    Accept(KeyArgs),
    /// Move a key to another computer. The users of that computer can then get it.
    Move {
        #[command(flatten)]
        key: KeyArgs,
        /// The computer to move the key to. It is created if it does not exist.
        #[arg(long, value_name = "MACHINE", value_parser = MachineId::called)]
        to: MachineId,
    },
    #[command(flatten)]
    Host(HostKeyCommand),
    /// Take an incorrect key out of use. Only the role helpdesk-advanced can still reveal it.
    Withdraw {
        #[command(flatten)]
        key: KeyArgs,
        /// The reason, which the audit trail records.
        #[arg(long, value_name = "TEXT")]
        reason: Option<String>,
    },
}

#[derive(Debug, Args)]
pub(super) struct KeyArgs {
    /// The ID of the key, or at least its first 8 digits.
    key_id: KeyIdPrefix,
    /// Show the result without changing anything.
    #[arg(long)]
    dry_run: bool,
}

impl KeyCommand {
    pub(super) async fn run(self, global: &Global, printer: Printer) -> Result<(), Failure> {
        let (KeyArgs { key_id, dry_run }, change, machine, reason) = match self {
            Self::Accept(key) => (key, "restore", String::new(), None),
            Self::Host(host) => return host.run(global, printer).await,
            Self::Move { key, to } => (key, "move", to.into(), None),
            Self::Withdraw { key, reason } => (key, "withdraw", String::new(), reason),
        };
        let (key_id, change, reason) =
            (key_id.digits().to_owned(), change.to_owned(), reason.unwrap_or_default());
        let request =
            ChangeKeyRequest { request_id: String::new(), key_id, change, machine, reason, dry_run };
        print(&global.client()?.change_key(&request).await?, dry_run, printer)
    }
}
