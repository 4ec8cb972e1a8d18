//! The hidden commands that `key show` has replaced. Scripts rely on their flags.

use std::path::PathBuf;

use clap::{Arg, ArgGroup, Args};

use super::keys::{Export, Keys, show_keys};
use super::{RecordFlags, ShowCommand, Wanted, beside};
use crate::cli::host::identity::load_identity;
use crate::cli::host::source::Source;
use crate::cli::{Failure, Global, Printer};

/// An older form of `key show`, for a backup.
#[derive(Debug, Args)]
#[command(hide = true, mut_arg("identity", required))]
#[command(group = ArgGroup::new("which").args(["machine", "key_id"]).required(true).multiple(true))]
pub(in crate::cli) struct ShowBackupCommand {
    /// The backup.
    file: PathBuf,
    #[command(flatten)]
    wanted: Wanted,
    #[command(flatten)]
    record: RecordFlags,
    /// Also check the signature, with this certificate of the CA.
    #[arg(long, value_name = "FILE")]
    ca: Option<PathBuf>,
}

/// An older form of `key show`, for a disk. It writes no record.
#[derive(Debug, Args)]
#[command(hide = true, mut_arg("identity", required))]
pub(in crate::cli) struct OpenCommand {
    /// The data directory of a node, or a copy of it.
    #[arg(long, value_name = "DIR")]
    data: PathBuf,
    #[command(flatten)]
    wanted: Wanted,
    /// Write every key with its secret to this new file, a JSON document a line.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["machine", "key_id"])]
    export: Option<PathBuf>,
}

impl ShowBackupCommand {
    pub(in crate::cli) fn run(self, global: &Global, printer: Printer) -> Result<(), Failure> {
        let Self { file, wanted, record, ca } = self;
        let show = ShowCommand { source: file.clone(), wanted, export: None, record, ca };
        show.show(&Source::Backup(file.clone()), &[beside(&file)], global, printer)
    }
}

impl OpenCommand {
    pub(in crate::cli) fn run(self, printer: Printer) -> Result<(), Failure> {
        let keys = Keys::of_disk(&self.data, &load_identity(&self.wanted.identity)?, printer)?;
        match self.wanted.query() {
            Some(query) => show_keys(&keys, &keys.find(&query)?, printer.format()),
            None => keys.open_all(self.export.as_deref().map(Export::create).transpose()?, printer),
        }
    }
}

fn required(identity: Arg) -> Arg {
    identity
        .default_value(None)
        .required(true)
        .help("The file of an offline identity, or - to type it or pipe it in")
}
