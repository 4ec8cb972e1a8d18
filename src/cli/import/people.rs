//! `strongroom import people`: links the names of people.

use std::path::PathBuf;

use clap::Args;
use serde::Serialize;
use strongroom_client::MachineNoted;
use strongroom_domain::access::control::LINK_WAITS;
use strongroom_domain::apply::PEOPLE_PER_ENTRY_MAX;
use strongroom_protocol::proto::latest::WaitingUsers;

use super::run::PRINTED_MAX;
use super::source::{SourceFile, unreadable};
use super::waiting;
use crate::cli::output::facts;
use crate::cli::{Failure, Global, Printer};
use crate::import::PeopleRows;

#[derive(Debug, Args)]
pub(in crate::cli) struct PeopleArgs {
    /// The file; - for standard input.
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// Read and check the file only; contact no node.
    #[arg(long)]
    dry_run: bool,
    /// The domain of names that have none, such as those in the column SamAccountName.
    #[arg(long, value_name = "DOMAIN")]
    default_domain: Option<String>,
}

#[derive(Default, Serialize)]
struct PeopleCounts {
    dry_run: bool,
    records: u64,
    changed: u64,
    known_before: u64,
    rejected: u64,
    /// The rows that wait for a second person.
    #[serde(skip)]
    waiting: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    waiting_users: Option<WaitingUsers>,
}

impl PeopleArgs {
    pub(super) async fn run(self, global: &Global, printer: Printer) -> Result<(), Failure> {
        let client = if self.dry_run { None } else { Some(global.client()?) };
        let mut file =
            PeopleRows::new(SourceFile::open(&self.file, "")?, self.default_domain).map_err(unreadable)?;
        if !file.ignored_columns().is_empty() {
            printer.note(&format!("ignored columns: {}", file.ignored_columns().join(", ")));
        }
        let mut counts = PeopleCounts { dry_run: self.dry_run, ..PeopleCounts::default() };
        let mut rows = Vec::new().into_iter();
        loop {
            if rows.as_slice().is_empty() {
                rows = file.next_compared().map_err(unreadable)?.into_iter();
            }
            if rows.as_slice().is_empty() {
                break;
            }
            let (mut lines, mut people) = (Vec::new(), Vec::new());
            for row in rows.by_ref().take(PEOPLE_PER_ENTRY_MAX) {
                counts.records += 1;
                match row {
                    (line, Ok(names)) => {
                        lines.push(line);
                        people.push(names);
                    }
                    (line, Err(invalid)) => counts.reject(printer, line, &invalid.to_string()),
                }
            }
            let Some(client) = client.as_ref().filter(|_| !people.is_empty()) else { continue };
            for (line, answer) in lines.into_iter().zip(client.import_people(&people).await?) {
                match answer {
                    MachineNoted::New => counts.changed += 1,
                    MachineNoted::KnownBefore => counts.known_before += 1,
                    MachineNoted::Refused(refused) if refused.message.contains(LINK_WAITS) => {
                        counts.waiting += 1;
                    }
                    MachineNoted::Refused(refused) => counts.reject(printer, line, &refused.message),
                }
            }
        }
        counts.waiting_users = client.and_then(|client| client.waiting_users());
        printer.record(&counts, || counts.text())?;
        let ended = match counts {
            PeopleCounts { records: 0, .. } => Err(Failure::failed("there is no record in the file")),
            PeopleCounts { rejected: 0, .. } => Ok(()),
            PeopleCounts { records, rejected, .. } => Err(Failure::failed(format!(
                "{rejected} of {records} records were rejected"
            ))
            .with_hint("if this file moves a name from one of its rows to another, import it once more")),
        };
        waiting::finish(ended, counts.waiting_users, "the other people are stored")
    }
}

impl PeopleCounts {
    fn reject(&mut self, printer: Printer, line: u64, why: &str) {
        self.rejected += 1;
        if self.rejected <= PRINTED_MAX {
            printer.note(&format!("line {line}: {why}"));
        }
    }

    fn text(&self) -> String {
        let stored = [("changed", self.changed), ("known before", self.known_before)];
        let stored = stored.into_iter().filter(|_| !self.dry_run);
        let waiting = (self.waiting > 0).then_some(("waiting for approval", self.waiting));
        let lines = [("records", self.records)].into_iter().chain(stored).chain(waiting);
        let lines = lines.chain([("rejected", self.rejected)]);
        let facts = facts(&lines.map(|(name, count)| (name, count.to_string())).collect::<Vec<_>>());
        if self.dry_run { format!("nothing was sent: a dry run\n\n{facts}") } else { facts }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_summary_counts_the_rows_that_wait() {
        let waiting = |waiting| {
            let text = PeopleCounts { records: 9, waiting, ..PeopleCounts::default() }.text();
            text.lines().find(|line| line.contains("waiting for approval")).map(str::to_owned)
        };
        assert!(waiting(7).is_some_and(|line| line.trim_end().ends_with('7')));
        assert_eq!(waiting(0), None);
    }
}
