//! `strongroom keyring reseal-identity`, which the package runs at each upgrade.

use std::path::PathBuf;

use clap::Args;
use serde_json::json;

use crate::host::tpm;
use crate::{Failure, Printer};

/// Seal this node's private key to the TPM again, without binding it to PCR 7.
///
/// An upgrade does this automatically, so you need this command only if that has failed. The node does not
/// need a restart.
#[derive(Debug, Args)]
pub(crate) struct ResealIdentityCommand {
    /// The file with the node's sealed private key.
    #[arg(long, value_name = "FILE", default_value = tpm::SEALED_IDENTITY)]
    file: PathBuf,
    /// Only report whether the key needs to be sealed again.
    #[arg(long)]
    dry_run: bool,
}

impl ResealIdentityCommand {
    pub(super) fn run(self, printer: Printer) -> Result<(), Failure> {
        let sealing = tpm::reseal(&self.file, self.dry_run)?;
        printer.result(&json!({ "sealing": sealing }), || sealing.text(&self.file))
    }
}
