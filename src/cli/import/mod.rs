//! `strongroom import`: keys and machines from files of other systems, the proof that they have arrived, and the way
//! back.

mod ambiguity;
mod changes;
mod counts;
mod held;
mod history;
mod join;
mod known;
#[cfg(unix)]
mod ldap;
mod people;
mod preview;
mod rejected;
mod remarks;
mod run;
mod send;
mod source;
mod state;
mod surprises;
pub(super) mod waiting;

use std::path::PathBuf;

use clap::{Args, Subcommand, ValueEnum};
use strongroom_import::{ColumnMapping, ImportFormat};
use strongroom_values::ids::VolumeId;
use strongroom_values::secrets::SecretKind;

use self::run::{ImportRun, Purpose};
use self::source::SourceFile;
use super::{Failure, Global, Printer};

#[derive(Debug, Subcommand)]
pub(super) enum ImportCommand {
    /// Import keys or computers from a CSV file.
    ///
    /// The first line must contain the column names. The names in common exports are recognised
    /// automatically. Columns may be separated by commas, semicolons or tabs.
    ///
    /// A table of keys needs the columns machine and secret. It may also have volume, kind, key_id, package
    /// (base64), user and serial.
    ///
    /// A table of computers needs the column machine. It may also have domain, name, serial, make, model,
    /// type, os and users (separated by ;).
    Csv(ImportArgs),
    /// Import keys and computers from a JSON file.
    ///
    /// It reads the exports of Microsoft Graph, Fleet, Jamf and Crypt-Server, and objects with the column names of
    /// `import csv`.
    Json(ImportArgs),
    /// Import users, computers and BitLocker keys from Active Directory.
    ///
    /// The command reads the domain in the `directory` section of a node's configuration, and sends only what
    /// has changed. Users whose account is disabled or expired can then no longer get keys. Nothing is
    /// removed from the cluster merely because it is missing from the directory.
    #[cfg(unix)]
    Ldap(ldap::LdapArgs),
    /// Import BitLocker keys and computers from an LDIF export of Active Directory.
    ///
    /// The export may have msFVE-RecoveryInformation objects, computer objects, or both.
    Ldif(ImportArgs),
    /// List the imports, the newest first.
    List,
    /// Import user accounts from a CSV file, so that the different names of one user are linked.
    ///
    /// Each line has the names of one user, in columns such as UserPrincipalName, SamAccountName, SID,
    /// AzureAD_name and other_names (separated by ;). The columns Enabled and AccountExpirationDate determine
    /// whether the user can still get keys.
    People(people::PeopleArgs),
    /// Undo an import.
    ///
    /// Keys that came only from this import are withdrawn, and the keys and users that it replaced are
    /// restored. A key that an agent has escrowed since then is kept.
    Undo {
        /// The ID of the import, or at least its first 8 characters.
        #[arg(value_name = "ID")]
        import: String,
        /// List the changes without making them.
        #[arg(long)]
        dry_run: bool,
    },
    /// Check that every key in a file is escrowed and can be decrypted, without changing anything.
    Verify {
        #[command(flatten)]
        file: FileArgs,
        /// The format of the file. By default, it is detected from the content.
        #[arg(long, value_enum)]
        format: Option<FileFormat>,
    },
}

#[derive(Debug, Args)]
pub(super) struct ImportArgs {
    #[command(flatten)]
    file: FileArgs,
    /// Check the file without changing anything. If a node is reachable, show what the import would change.
    /// Recovery keys are not sent, except with --correct, which lists the keys that differ from those in the
    /// cluster.
    #[arg(long)]
    dry_run: bool,
    /// Overwrite keys, computers and users from earlier imports where this file differs. Data that an agent
    /// has reported is never overwritten.
    #[arg(long)]
    correct: bool,
}

#[derive(Debug, Args)]
pub(super) struct FileArgs {
    /// The file to read. Use - for standard input.
    #[arg(id = "path", value_name = "FILE")]
    file: PathBuf,
    /// Skip the records that begin before this line.
    #[arg(long, value_name = "LINE", default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..))]
    from_line: u64,
    /// Write the rejected records to this new file, as JSON Lines with the fields line, machine, key_id,
    /// code, field and reason. The file never contains a recovery key.
    #[arg(long, value_name = "FILE")]
    rejected_out: Option<PathBuf>,
    /// Map a field to a column of the file, for example machine="Asset tag". May be repeated.
    #[arg(long, value_name = "FIELD=COLUMN")]
    map: Vec<ColumnMapping>,
    /// The key type for rows that do not specify one. By default, BitLocker, LUKS and FileVault recovery keys
    /// are recognised by their format.
    #[arg(long)]
    kind: Option<SecretKind>,
    /// The drive for rows that do not specify one.
    #[arg(long, value_name = "ID")]
    volume: Option<VolumeId>,
    /// The domain for user names that have none. By default, such names are treated as local users of the
    /// computer.
    #[arg(long, value_name = "DOMAIN")]
    default_domain: Option<String>,
}

/// The format of a file to verify.
#[derive(Debug, Clone, Copy, ValueEnum)]
pub(super) enum FileFormat {
    Csv,
    Json,
    Ldif,
}

impl ImportCommand {
    pub(super) async fn run(self, global: &Global, printer: Printer) -> Result<(), Failure> {
        let purpose = |args: &ImportArgs| match (args.dry_run, args.correct) {
            (false, overrules) => Purpose::Import { overrules },
            (true, false) => Purpose::Check,
            (true, true) => Purpose::Compare,
        };
        let (format, purpose, file) = match self {
            Self::Csv(args) => (Some(ImportFormat::Csv), purpose(&args), args.file),
            Self::Json(args) => (Some(ImportFormat::Json), purpose(&args), args.file),
            Self::Ldif(args) => (Some(ImportFormat::Ldif), purpose(&args), args.file),
            Self::Verify { file, format } => {
                let format = format.map(|format| match format {
                    FileFormat::Csv => ImportFormat::Csv,
                    FileFormat::Json => ImportFormat::Json,
                    FileFormat::Ldif => ImportFormat::Ldif,
                });
                (format, Purpose::Verify, file)
            }
            #[cfg(unix)]
            Self::Ldap(ldap) => return Box::pin(ldap.run(global, printer)).await,
            Self::List => return history::list(&global.client()?, printer).await,
            Self::People(people) => return people.run(global, printer).await,
            Self::Undo { import, dry_run } => {
                return history::undo(&global.client()?, &import, dry_run, printer).await;
            }
        };
        let client = if purpose == Purpose::Check { global.client().ok() } else { Some(global.client()?) };
        let overrules = purpose == Purpose::Import { overrules: true };
        let options = format!("{:?}", (overrules, &file.map, file.kind, &file.volume, &file.default_domain));
        let source = SourceFile::open(&file.file, &options)?;
        ImportRun::run(client, source, (format, purpose), file, printer).await
    }
}
