//! `strongroom backup verify`: checks a file, without any node.

use std::path::PathBuf;

use clap::{Args, ValueEnum};
use serde::Serialize;
use strongroom_node::backup::BackupContents;

use super::expected_ca::ExpectedCa;
use super::{BackupReport, load_identity, open_keyring};
use crate::output::facts;
use crate::{Failure, Global, Printer};

/// Verify a backup file, without contacting a node.
///
/// The exit code is 1 if the backup is damaged, or was not signed by a node of the CA. By default, the CA of
/// your profile is used. The command writes nothing and shows no recovery key.
#[derive(Debug, Args)]
pub(crate) struct VerifyBackupCommand {
    /// The backup file.
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// How thoroughly to check. The default is `keys` with --identity, and `state` without it.
    #[arg(long, value_enum)]
    depth: Option<VerifyDepth>,
    /// The file with the disaster recovery key (offline identity). Use - to type the key or pipe it in.
    #[arg(long, value_name = "FILE", required_if_eq("depth", "keys"))]
    identity: Option<PathBuf>,
    #[command(flatten)]
    expected_ca: ExpectedCa,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum, Serialize)]
#[serde(rename_all = "kebab-case")]
enum VerifyDepth {
    /// Check that the file is complete and signed.
    File,
    /// Also check the checksum of the data, and the hash chain of the audit trail.
    State,
    /// Also check that every key can be decrypted.
    Keys,
}

#[derive(Serialize)]
struct VerifiedBackup {
    #[serde(flatten)]
    backup: BackupReport,
    verified: VerifyDepth,
}

impl VerifyBackupCommand {
    pub(super) fn run(self, global: &Global, printer: Printer) -> Result<(), Failure> {
        let identity = self.identity.filter(|_| self.depth.is_none_or(|depth| depth == VerifyDepth::Keys));
        let identity = identity.as_deref().map(load_identity).transpose()?;
        let backup = self.expected_ca.open(&self.file, global)?;
        let mut passed = vec!["the file is intact and signed"];
        let report = if self.depth == Some(VerifyDepth::File) {
            backup.verify_hash()?;
            VerifiedBackup {
                backup: BackupReport::of_manifest(&backup.manifest),
                verified: VerifyDepth::File,
            }
        } else {
            let contents = BackupContents::verify(backup)?;
            contents.verify_audit_chain()?;
            passed.push("the database matches its checksum, and the audit trail is intact");
            let mut verified = VerifyDepth::State;
            if let Some(identity) = identity {
                contents.verify_keys(&open_keyring(&contents, &identity)?)?;
                passed.push("every key can be decrypted");
                verified = VerifyDepth::Keys;
            }
            VerifiedBackup { backup: BackupReport::of(&contents), verified }
        };
        printer.result(&report, || {
            facts(&[report.backup.facts(), vec![("verified", passed.join("\n"))]].concat())
        })
    }
}
