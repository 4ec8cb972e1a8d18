//! `strongroom keyring reseal-identity`, which the package runs at each upgrade.

use std::path::PathBuf;

use clap::Args;
use serde_json::json;

use crate::cli::host::tpm;
use crate::cli::{Failure, Printer};

/// Seal this node's identity to the TPM again, without PCR 7.
///
/// An upgrade does this by itself. Run it if that has failed. The node needs no restart.
#[derive(Debug, Args)]
pub(in crate::cli) struct ResealIdentityCommand {
    /// The sealed identity.
    #[arg(long, value_name = "FILE", default_value = tpm::SEALED_IDENTITY)]
    file: PathBuf,
    /// Say whether it is needed, and change nothing.
    #[arg(long)]
    dry_run: bool,
}

impl ResealIdentityCommand {
    pub(super) fn run(self, printer: Printer) -> Result<(), Failure> {
        let sealing = tpm::reseal(&self.file, self.dry_run)?;
        printer.result(&json!({ "sealing": sealing }), || sealing.text(&self.file))
    }
}
