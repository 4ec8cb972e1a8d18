//! `strongroom import people`: links the names of people, and notes whose accounts are disabled.

use std::path::PathBuf;

use clap::Args;
use serde::Serialize;
use strongroom_client::{Client, MachineNoted};
use strongroom_domain::access::control::LINK_WAITS;
use strongroom_domain::access::leavers::ImportedAccount;
use strongroom_domain::apply::PEOPLE_PER_ENTRY_MAX;
use strongroom_domain::values::ids::UserName;
use strongroom_protocol::clock::now;
use strongroom_protocol::proto::latest::WaitingUsers;

use super::run::PRINTED_MAX;
use super::source::{SourceFile, unreadable};
use super::waiting;
use crate::cli::output::facts;
use crate::cli::{Exit, Failure, Global, Printer};
use crate::import::{AccountRow, PeopleRows};

/// By default, a run that would end more people than this asks first.
const LEAVERS_MAX: u64 = 25;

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
    #[command(flatten)]
    limit: LeaverLimit,
}

#[derive(Debug, Clone, Copy, Args)]
pub(super) struct LeaverLimit {
    /// If more people than this would lose a machine, a sign-in or a profile, list them and end none of them.
    #[arg(long, value_name = "COUNT", default_value_t = LEAVERS_MAX)]
    max_leavers: u64,
}

/// An import of people in progress. Only a dry run has no client.
pub(super) struct PeopleImport {
    client: Option<Client>,
    printer: Printer,
    limit: LeaverLimit,
    counts: PeopleCounts,
}

#[derive(Default, Serialize)]
struct PeopleCounts {
    dry_run: bool,
    records: u64,
    changed: u64,
    known_before: u64,
    rejected: u64,
    /// The records of disabled or expired accounts.
    disabled: u64,
    /// The people who have lost a machine, a sign-in or a profile by this run.
    ended: u64,
    /// Those who would have, if they were fewer.
    held_back: u64,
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
        let mut import = PeopleImport::new(client, self.limit, printer);
        loop {
            let rows = file.next_compared(now()).map_err(unreadable)?;
            if rows.is_empty() {
                return import.finish();
            }
            import.store(rows).await?;
        }
    }
}

impl PeopleImport {
    pub(super) fn new(client: Option<Client>, limit: LeaverLimit, printer: Printer) -> Self {
        let counts = PeopleCounts { dry_run: client.is_none(), ..PeopleCounts::default() };
        Self { client, printer, limit, counts }
    }

    /// Sends `rows`. Those on line 0 come from no file.
    pub(super) async fn store(&mut self, rows: Vec<AccountRow>) -> Result<(), Failure> {
        let (mut links, mut accounts) = (Vec::new(), Vec::new());
        for row in rows {
            self.counts.records += 1;
            match row {
                ((line, Err(invalid)), _) => self.reject(line, None, &invalid.to_string()),
                ((line, Ok(names)), None) => links.push((line, names)),
                ((line, Ok(names)), Some(is_enabled)) => {
                    self.counts.disabled += u64::from(!is_enabled);
                    accounts.push((line, ImportedAccount { names, is_enabled }));
                }
            }
        }
        let Some(client) = self.client.clone() else { return Ok(()) };
        for chunk in links.chunks(PEOPLE_PER_ENTRY_MAX) {
            let people = Vec::from_iter(chunk.iter().map(|(_, names)| names.clone()));
            for ((line, names), answer) in chunk.iter().zip(client.import_people(&people).await?) {
                self.count(*line, names.first(), answer);
            }
        }
        self.hold_back_many(&client, &mut accounts).await?;
        for chunk in accounts.chunks(PEOPLE_PER_ENTRY_MAX) {
            let sent = Vec::from_iter(chunk.iter().map(|(_, account)| account.clone()));
            for ((line, account), (answer, ends)) in
                chunk.iter().zip(client.import_accounts(&sent, false).await?)
            {
                let waits =
                    matches!(&answer, MachineNoted::Refused(refused) if refused.message.contains(LINK_WAITS));
                self.counts.ended += u64::from(ends && !waits);
                self.count(*line, account.names.first(), answer);
            }
        }
        Ok(())
    }

    /// Prints the summary.
    pub(super) fn finish(self) -> Result<(), Failure> {
        let Self { client, printer, mut counts, .. } = self;
        counts.waiting_users = client.and_then(|client| client.waiting_users());
        printer.record(&counts, || counts.text())?;
        waiting::finish(counts.verdict(), counts.waiting_users, "the other people are stored")
    }

    /// Takes all accounts that would end somebody out of `accounts`, if they are too many. A wrong script in the directory
    /// must not close the help desk.
    async fn hold_back_many(
        &mut self,
        client: &Client,
        accounts: &mut Vec<(u64, ImportedAccount)>,
    ) -> Result<(), Failure> {
        let disabled = Vec::from_iter((0..accounts.len()).filter(|place| !accounts[*place].1.is_enabled));
        let mut leavers: Vec<usize> = Vec::new();
        for places in disabled.chunks(PEOPLE_PER_ENTRY_MAX) {
            let tried = Vec::from_iter(places.iter().map(|place| accounts[*place].1.clone()));
            let answers = places.iter().zip(client.import_accounts(&tried, true).await?);
            leavers.extend(answers.filter_map(|(place, (_, ends))| ends.then_some(*place)));
        }
        if self.counts.ended + self.counts.held_back + leavers.len() as u64 <= self.limit.max_leavers {
            return Ok(());
        }
        self.counts.held_back += leavers.len() as u64;
        let mut place = 0;
        accounts.retain(|(_, account)| {
            let is_leaver = leavers.binary_search(&place).is_ok();
            place += 1;
            if is_leaver {
                self.printer.note(&format!("would end: {}", account.names[0]));
            }
            !is_leaver
        });
        Ok(())
    }

    fn count(&mut self, line: u64, name: Option<&UserName>, answer: MachineNoted) {
        match answer {
            MachineNoted::New => self.counts.changed += 1,
            MachineNoted::KnownBefore => self.counts.known_before += 1,
            MachineNoted::Refused(refused) if refused.message.contains(LINK_WAITS) => {
                self.counts.waiting += 1
            }
            MachineNoted::Refused(refused) => self.reject(line, name, &refused.message),
        }
    }

    fn reject(&mut self, line: u64, name: Option<&UserName>, why: &str) {
        self.counts.rejected += 1;
        if self.counts.rejected <= PRINTED_MAX {
            self.printer.note(&match (line, name) {
                (0, Some(name)) => format!("{name}: {why}"),
                (0, None) => why.to_owned(),
                _ => format!("line {line}: {why}"),
            });
        }
    }
}

impl PeopleCounts {
    fn verdict(&self) -> Result<(), Failure> {
        match *self {
            Self { records: 0, .. } => Err(Failure::failed("there is no record in the file")),
            Self { held_back: 0, rejected: 0, .. } => Ok(()),
            Self { held_back: 0, records, rejected, .. } => Err(Failure::failed(format!(
                "{rejected} of {records} records were rejected"
            ))
            .with_hint("if this file moves a name from one of its rows to another, import it once more")),
            Self { held_back, ended, .. } => Err(Failure::new(
                Exit::Conflict,
                format!(
                    "{held_back} people would lose their keys or their access, so none of them was ended"
                ),
            )
            .with_hint(format!(
                "if they have all left, repeat this with --max-leavers {}",
                held_back + ended
            ))),
        }
    }

    fn text(&self) -> String {
        let stored = [("changed", self.changed), ("known before", self.known_before)];
        let stored = stored.into_iter().filter(|_| !self.dry_run);
        let rare = [
            ("disabled accounts", self.disabled),
            ("people ended", self.ended),
            ("held back", self.held_back),
            ("waiting for approval", self.waiting),
        ];
        let rare = rare.into_iter().filter(|(_, count)| *count > 0);
        let lines = [("records", self.records)].into_iter().chain(stored).chain(rare);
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
