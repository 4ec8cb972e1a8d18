//! `strongroom setup --restore`: `backup restore` on a host that has nothing yet.

use std::path::{Path, PathBuf};

use clap::Args;
use strongroom_config::Config;
use strongroom_node::backup::BackupContents;
use strongroom_node::server::restore;
use strongroom_store::directory::holds_data;

use super::host::{Host, Purpose, Work, conflict};
use super::{SetupCommand, is_taken};
use crate::cli::host::backup::{ExpectedCa, RestoreReport, open_keyring, warn_of_plugins};
use crate::cli::host::identity::load_identity;
use crate::cli::output::line;
use crate::cli::{Failure, Global, OutputFormat, Printer};

#[derive(Debug, Args)]
#[command(next_help_heading = "Restore")]
#[command(mut_arg("ca", |ca| ca.requires("restore")), mut_arg("fingerprint", |it| it.requires("restore")))]
pub(super) struct RestoreFlags {
    /// Begin from this backup, after all hosts are lost. This ends the old cluster for good.
    #[arg(long, value_name = "BACKUP")]
    pub(super) restore: Option<PathBuf>,
    /// The file of an offline identity. Without it, or with -, it is typed or piped in.
    #[arg(long, value_name = "FILE", requires = "restore")]
    identity: Option<PathBuf>,
    /// Make a copy, for a test or for old audit records: the cluster of the backup goes on.
    #[arg(long, requires = "restore")]
    pub(super) copy: bool,
    #[command(flatten)]
    expected_ca: ExpectedCa,
}

impl SetupCommand {
    pub(super) async fn restore(
        &self,
        file: &Path,
        host: &mut Host,
        global: &Global,
        printer: Printer,
    ) -> Result<Config, Failure> {
        let RestoreFlags { identity, copy, expected_ca, .. } = &self.backup;
        let contents = BackupContents::verify(expected_ca.open_or_ask(file, None, global, printer)?)?;
        let cluster = &contents.cluster.name;
        if let Some(given) = self.cluster.as_ref().filter(|given| *given != cluster) {
            return Err(conflict(format!("the backup is of cluster {cluster}, not of {given}")));
        }
        let purpose = Purpose::Restore { digest: contents.backup.manifest.digest.clone(), is_copy: *copy };
        if let Some(config) = host.existing()? {
            // Success on any other node would pretend that it has the keys of the backup.
            let is_resumed = host.unfinished()?.is_some_and(|work| work.purpose == purpose);
            return if is_resumed { Ok(config) } else { Err(is_taken(&config, host)) };
        }
        let (addresses, id) = (self.host.addresses()?, restore::unused_id(&contents)?);
        let work = Work::new(cluster.clone(), addresses.api(), purpose);
        host.check_free(Some(&work))?;
        // A restore makes all the data or none, so an interrupted run may have finished it.
        if !holds_data(&host.data_dir()) {
            let keyring =
                open_keyring(&contents, &load_identity(identity.as_deref().unwrap_or(Path::new("-")))?)?;
            if keyring.authority().is_none() {
                printer.note(
                    "warning: the backup is of a cluster with a CA of your own. Its devices and profiles will not trust the new \
                     one, and need new enrolment keys and invitations. To keep them, use `strongroom backup restore`.",
                );
            }
            host.begin(&work, !self.host.no_tpm)?;
            let config = host.draft(cluster, id, &addresses)?.config;
            RestoreReport::show(&config, &contents, *copy, Some(&keyring), printer).await?.check()?;
            warn_of_plugins(&contents, Some(&keyring), printer);
            restore::restore_as(&config, &contents, &keyring, *copy).await?;
            if printer.format() == OutputFormat::Table {
                line("")?;
            }
        }
        // It holds keys, and old nodes hand over more as soon as it runs.
        host.keep();
        host.commit(host.draft(cluster, id, &addresses)?)
    }
}
