//! `strongroom escrow`: escrows a recovery key.

use std::path::PathBuf;

use clap::Args;
use strongroom_client::Deposit;
use strongroom_values::ids::{KeyId, LOCAL_DOMAIN, MachineId, UserName, VolumeId};
use strongroom_values::secrets;
use strongroom_values::secrets::{FoundSecret, SecretKind};

use super::import::waiting;
use super::{Failure, Global, OutputFormat, Printer, input, receipt};

#[derive(Debug, Args)]
pub(super) struct EscrowCommand {
    /// The computer that the key belongs to.
    #[arg(long, value_name = "ID", value_parser = MachineId::called)]
    machine: MachineId,
    /// The drive that the key unlocks, such as C: or /dev/nvme0n1p2.
    #[arg(long, value_name = "ID")]
    volume: VolumeId,
    /// The type of the key: bitlocker-password, bitlocker-package, tpm-owner, luks-recovery,
    /// filevault-recovery or generic.
    #[arg(long)]
    kind: SecretKind,
    /// The key ID. For BitLocker, give the GUID of the key protector. By default, the cluster generates an
    /// ID.
    #[arg(long, value_name = "UUID")]
    key_id: Option<KeyId>,
    /// A user of the computer. A name without a domain means a local user. If the name is invalid, the key is
    /// escrowed without a user.
    #[arg(long, value_name = r"DOMAIN\NAME")]
    user: Option<String>,
    /// Escrow a key that is not on the drive yet. The previous key stays current until you run `rotation
    /// confirm`.
    #[arg(long)]
    pending: bool,
    /// Read the secret from this file instead of standard input.
    #[arg(long, value_name = "FILE")]
    secret_file: Option<PathBuf>,
    /// A BitLocker key package to store with the key (binary).
    #[arg(long, value_name = "FILE")]
    package_file: Option<PathBuf>,
    /// Also write the receipt to this file, as JSON.
    #[arg(long, value_name = "FILE")]
    receipt_out: Option<PathBuf>,
}

impl EscrowCommand {
    pub(super) async fn run(self, global: &Global, printer: Printer) -> Result<(), Failure> {
        let client = global.client()?;
        let receipt_out = self.receipt_out.as_deref().map(receipt::prepare).transpose()?;
        let deposit = self.deposit(printer)?;
        let receipt = client.escrow(&deposit).await?;
        printer.record(&receipt, || receipt::text(&receipt))?;
        if let Some(file) = receipt_out {
            receipt::write(file, &receipt).map_err(|error| {
                let message = format!(
                    "the key was escrowed, but its receipt could not be written to the --receipt-out file: \
                     {error}. Run the command again with another path"
                );
                Failure::failed(message)
            })?;
        }
        waiting::finish(Ok(()), client.waiting_users(), "the key is escrowed")
    }

    /// Reads and checks the input.
    fn deposit(self, printer: Printer) -> Result<Deposit, Failure> {
        let package = self.package_file.as_deref().map(input::package).transpose()?;
        if let Some(package) = &package {
            secrets::package(package.expose())?;
        }
        let input = input::secret(self.secret_file.as_deref())?;
        let FoundSecret { secret, key_id } = secrets::found(self.kind, &input, self.key_id)?;
        let Self { machine, volume, kind, user, pending, .. } = self;
        let key_id = self.key_id.or(key_id);
        // Programs expect at most one document on standard error, the failure.
        let warn = |what: &str| {
            if printer.format() == OutputFormat::Table {
                printer.note(&format!("warning: {what}"));
            }
        };
        if kind == SecretKind::BitlockerPassword && key_id.is_none() {
            warn("without --key-id, this key cannot be found by the ID on the BitLocker recovery screen");
        }
        let user = user.and_then(|user| {
            let noted = UserName::typed(&user, Some(LOCAL_DOMAIN));
            noted
                .map_err(|invalid| {
                    warn(&format!("the key is escrowed without a user. --user: {}", invalid.problem()))
                })
                .ok()
        });
        Ok(Deposit { machine, volume, kind, key_id, secret, package, user, pending })
    }
}
