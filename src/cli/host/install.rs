//! `strongroom install` and `strongroom uninstall`, for systems without the Debian package.

use std::path::{Path, PathBuf};

use clap::Args;
use clap_complete::Shell;
use serde::Serialize;
use tokio::signal::unix::{SignalKind, signal};

use super::tpm::{self, SEALED_IDENTITY, Sealing};
use crate::install::{InstallReport, InstallStep, Installer, ProgramFiles};
use crate::output::{Printer, table};
use crate::{Failure, manual};

#[derive(Debug, Args)]
pub(crate) struct InstallCommand {
    /// Install into the tree at DIR, such as a mounted image.
    #[arg(long, default_value = "/", value_name = "DIR")]
    root: PathBuf,
    /// Show the steps, and change nothing.
    #[arg(long, visible_alias = "plan")]
    dry_run: bool,
}

#[derive(Debug, Args)]
pub(crate) struct UninstallCommand {
    /// Remove from the tree at DIR, such as a mounted image.
    #[arg(long, default_value = "/", value_name = "DIR")]
    root: PathBuf,
}

#[derive(Serialize)]
struct InstallDocument<'a> {
    changed: bool,
    steps: &'a [InstallStep],
    notes: &'a [String],
}

impl InstallCommand {
    pub(super) async fn run(self, printer: Printer) -> Result<(), Failure> {
        let installer = Installer::open(&self.root)?;
        let program = ProgramFiles {
            program: std::env::current_exe().map_err(|error| {
                Failure::failed(format!(
                    "cannot find the strongroom executable to install: {error}. Check that /proc is mounted"
                ))
            })?,
            manual: manual::page().map_err(|error| {
                Failure::failed(format!(
                    "cannot generate the manual page: {error}. This is a bug: please report it"
                ))
            })?,
            bash: manual::completions(Shell::Bash),
            fish: manual::completions(Shell::Fish),
            zsh: manual::completions(Shell::Zsh),
        };
        let mut report = if self.dry_run {
            installer.plan(&program)?
        } else {
            ignore_signals()?;
            installer.install(&program)?
        };
        report.notes.extend(self.reseal_identity());
        print(printer, &report, (!self.dry_run).then_some("Strongroom is installed."))
    }

    /// Does what the package's `postinst` does. A failure is only a note, because the program is installed by now.
    fn reseal_identity(&self) -> Option<String> {
        let path = self.root.canonicalize().ok()?.join(SEALED_IDENTITY.trim_start_matches('/'));
        if !path.exists() {
            return None;
        }
        if path != Path::new(SEALED_IDENTITY) {
            return Some(
                "Run `strongroom keyring reseal-identity` on the target host, because it needs that host's \
                 TPM."
                    .into(),
            );
        }
        match tpm::reseal(&path, self.dry_run) {
            Ok(Sealing::Current) => None,
            Ok(sealing) => Some(sealing.text(&path)),
            Err(Failure { message, hint, .. }) => Some(format!(
                "Warning: {message}{}.",
                hint.map(|hint| format!("; {hint}")).unwrap_or_default()
            )),
        }
    }
}

impl UninstallCommand {
    pub(super) async fn run(self, printer: Printer) -> Result<(), Failure> {
        let installer = Installer::open(&self.root)?;
        ignore_signals()?;
        print(printer, &installer.uninstall()?, Some("Strongroom is uninstalled."))
    }
}

/// Ctrl-C or a lost terminal must not leave half an installation. Tokio's handlers stay until the process ends.
fn ignore_signals() -> Result<(), Failure> {
    [SignalKind::hangup(), SignalKind::interrupt(), SignalKind::terminate()]
        .into_iter()
        .try_for_each(|kind| signal(kind).map(drop))
        .map_err(|error| {
            Failure::failed(format!(
                "cannot install the signal handlers: {error}. Check the limit on open files, and try again"
            ))
        })
}

/// `done` is the summary of steps that were taken; a plan has none.
fn print(printer: Printer, report: &InstallReport, done: Option<&str>) -> Result<(), Failure> {
    let InstallReport { steps, notes } = report;
    printer.result(&InstallDocument { changed: done.is_some() && !steps.is_empty(), steps, notes }, || {
        let text = if steps.is_empty() {
            "Nothing to do.".to_owned()
        } else {
            let rows = steps.iter().map(InstallStep::words).map(|(verb, object)| vec![verb.into(), object]);
            let summary = done.unwrap_or("This is a plan: nothing was changed.");
            format!("{}\n\n{summary}", table(&["ACTION", "OBJECT"], &[], rows.collect()))
        };
        notes.iter().fold(text, |text, note| text + "\n" + note)
    })
}
