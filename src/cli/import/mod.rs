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
use strongroom_domain::values::ids::VolumeId;
use strongroom_domain::values::secrets::SecretKind;

use self::run::{ImportRun, Purpose};
use self::source::SourceFile;
use super::{Failure, Global, Printer};
use crate::import::{ColumnMapping, ImportFormat};

#[derive(Debug, Subcommand)]
pub(super) enum ImportCommand {
    /// Import keys or computers from a CSV file.
    ///
    /// The first line names the columns. The column names of common exports are known. Commas, semicolons or tabs
    /// separate the columns.
    ///
    /// A table of keys needs the columns machine and secret. It may also have volume, kind, key_id, package
    /// (base64), user and serial.
    ///
    /// A table of computers needs the column machine. It may also have domain, name, serial, make, model, type, os
    /// and users (separated by ;).
    Csv(ImportArgs),
    /// Import keys and computers from a JSON file.
    ///
    /// It reads the exports of Microsoft Graph, Fleet, Jamf and Crypt-Server, and objects with the column names of
    /// `import csv`.
    Json(ImportArgs),
    /// Import people, computers and BitLocker keys from Active Directory.
    ///
    /// It reads the domain that the section `directory` of a node's configuration names, and sends only what has
    /// changed. A disabled or expired account then gets no key. Nothing ends because the directory no longer has it.
    #[cfg(unix)]
    Ldap(ldap::LdapArgs),
    /// Import BitLocker keys and computers from an LDIF export of Active Directory.
    ///
    /// The export may have msFVE-RecoveryInformation objects, computer objects, or both.
    Ldif(ImportArgs),
    /// List the imports, the newest first.
    List,
    /// Import the names of people from a CSV file.
    ///
    /// Each line has the names of one person, in columns such as UserPrincipalName, SamAccountName, SID,
    /// AzureAD_name and other_names (separated by ;). The columns Enabled and AccountExpirationDate say whether the
    /// account still gets keys.
    People(people::PeopleArgs),
    /// Undo an import.
    ///
    /// It withdraws the keys that only this import has brought, and restores the keys and users that the import
    /// replaced. A key that a device has sent since then stays.
    Undo {
        /// The id of the import, or at least its first 8 characters.
        #[arg(value_name = "ID")]
        import: String,
        /// List the changes, and make none.
        #[arg(long)]
        dry_run: bool,
    },
    /// Check that the cluster has every secret of a file, and can open it. Nothing is changed.
    Verify {
        #[command(flatten)]
        file: FileArgs,
        /// The format of the file; by default it is recognised by its beginning.
        #[arg(long, value_enum)]
        format: Option<FileFormat>,
    },
}

#[derive(Debug, Args)]
pub(super) struct ImportArgs {
    #[command(flatten)]
    file: FileArgs,
    /// Check the file, and show what it would change if a node answers. No secret is sent, unless --correct asks for the
    /// keys that the cluster has otherwise.
    #[arg(long)]
    dry_run: bool,
    /// Let this file overrule earlier imports: their secrets, computers and users. It overrules no device.
    #[arg(long)]
    correct: bool,
}

#[derive(Debug, Args)]
pub(super) struct FileArgs {
    /// The file; - for standard input.
    #[arg(id = "path", value_name = "FILE")]
    file: PathBuf,
    /// Start at this line: records that begin before it are skipped.
    #[arg(long, value_name = "LINE", default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..))]
    from_line: u64,
    /// Write rejected records to this new file: JSON lines with line, machine, key_id, code, field and
    /// reason; never a secret.
    #[arg(long, value_name = "FILE")]
    rejected_out: Option<PathBuf>,
    /// The name that a column has in the file: machine="Asset tag". May be repeated.
    #[arg(long, value_name = "COLUMN=NAME")]
    map: Vec<ColumnMapping>,
    /// The kind of keys for which the file names none. By default, recovery keys of BitLocker, LUKS and
    /// FileVault are recognised by their format.
    #[arg(long)]
    kind: Option<SecretKind>,
    /// The drive of keys for which the file names none.
    #[arg(long, value_name = "ID")]
    volume: Option<VolumeId>,
    /// The domain of users for which the file names none; by default they are local users of the computer.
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
