//! `strongroom import people`: links the names of people, and notes whose accounts are disabled.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use serde::Serialize;
use strongroom_client::{Client, ClientError, MachineNoted};
use strongroom_domain::import_log::limit::LINK_WAITS;
use strongroom_domain::people::accounts::{AccountStatus, ImportedAccount};
use strongroom_import::{AccountRow, PeopleRows};
use strongroom_protocol::clock::now;
use strongroom_protocol::proto::{self, WaitingUsers};
use strongroom_values::ids::UserName;
use strongroom_values::limits::PEOPLE_PER_ENTRY_MAX;

use super::run::PRINTED_MAX;
use super::source::{SourceFile, unreadable};
use super::waiting;
use crate::output::{counted, facts};
use crate::{Exit, Failure, Global, Printer};

/// The line of a row that comes from a directory.
pub(super) const OF_DIRECTORY: u64 = 0;
/// By default, a run that would end more people than this only suspends them.
const LEAVERS_MAX: u64 = 25;
/// Longest that a dry run waits for the cluster.
const DRY_RUN_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Debug, Args)]
pub(crate) struct PeopleArgs {
    /// The file to read. Use - for standard input.
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// Check the file without changing anything. If a node is reachable, list the users who would lose
    /// access.
    #[arg(long)]
    dry_run: bool,
    /// The domain for names that have none, such as those in the column SamAccountName.
    #[arg(long, value_name = "DOMAIN")]
    default_domain: Option<String>,
    #[command(flatten)]
    limit: LeaverLimit,
}

#[derive(Debug, Clone, Copy, Args)]
pub(super) struct LeaverLimit {
    /// A safety limit. If more users than this would lose a computer, a sign-in or a profile, they are
    /// listed and blocked, but get their computers back if their accounts are enabled again within 7 days.
    #[arg(long, value_name = "COUNT", default_value_t = LEAVERS_MAX)]
    max_leavers: u64,
}

/// An import of people in progress.
pub(super) struct PeopleImport {
    client: Option<Client>,
    printer: Printer,
    limit: LeaverLimit,
    counts: PeopleCounts,
    /// A leaver is held back or waits for a second person, or the directory hides who is one.
    is_leaver_left: bool,
}

#[derive(Clone, Default, Serialize)]
pub(super) struct PeopleCounts {
    dry_run: bool,
    records: u64,
    changed: u64,
    known_before: u64,
    rejected: u64,
    /// The records of disabled or expired accounts.
    disabled: u64,
    /// The records whose columns do not say clearly whether the account is.
    unclear: u64,
    /// The people who have lost a machine, a sign-in or a profile by this run.
    ended: u64,
    /// Those who are only suspended, because they are too many.
    held_back: u64,
    /// The rows that wait for a second person.
    #[serde(skip)]
    waiting: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    waiting_users: Option<WaitingUsers>,
}

impl PeopleArgs {
    pub(super) async fn run(self, global: &Global, printer: Printer) -> Result<(), Failure> {
        let mut import = PeopleImport::new(global, self.dry_run, self.limit, printer)?;
        let mut file =
            PeopleRows::new(SourceFile::open(&self.file, "")?, self.default_domain).map_err(unreadable)?;
        if !file.ignored_columns().is_empty() {
            printer.note(&format!("ignored columns: {}", file.ignored_columns().join(", ")));
        }
        if !file.has_state_column() {
            printer.note(
                "warning: no column shows which accounts are disabled, so users who have left keep their \
                 access. Export the column Enabled too",
            );
        }
        loop {
            let rows = file.next_compared(now()).map_err(unreadable)?;
            if rows.is_empty() {
                let counts = import.into_counts();
                printer.record(&counts, || counts.text())?;
                return counts.finish();
            }
            import.store(rows).await?;
        }
    }
}

impl PeopleImport {
    /// A dry run does without a cluster.
    pub(super) fn new(
        global: &Global,
        dry_run: bool,
        limit: LeaverLimit,
        printer: Printer,
    ) -> Result<Self, Failure> {
        let client = if dry_run { global.client().ok() } else { Some(global.client()?) };
        let counts = PeopleCounts { dry_run, ..PeopleCounts::default() };
        Ok(Self { client, printer, limit, counts, is_leaver_left: false })
    }

    /// Sends `rows`.
    pub(super) async fn store(&mut self, rows: Vec<AccountRow>) -> Result<(), Failure> {
        let (mut links, mut accounts) = (Vec::new(), Vec::new());
        for ((line, names), state) in rows {
            self.counts.records += 1;
            self.is_leaver_left |= line == OF_DIRECTORY && state == Ok(AccountStatus::default());
            let names = match names {
                Ok(names) => names,
                Err(invalid) => {
                    self.reject(line, None, &invalid.to_string());
                    continue;
                }
            };
            self.counts.unclear += u64::from(state.is_err());
            if let Some(invalid) = state.as_ref().err().filter(|_| self.counts.unclear <= PRINTED_MAX) {
                self.printer.note(&format!(
                    "line {line}: the names are linked, but the account status is not changed: {invalid}"
                ));
            }
            let (status, is_of_directory) = (state.unwrap_or_default(), line == OF_DIRECTORY);
            // Only as an account can a row with a SID rename its person.
            if status == AccountStatus::default() && (is_of_directory || !names.iter().any(UserName::is_sid))
            {
                links.push((line, names));
                continue;
            }
            self.counts.disabled += u64::from(status.has_ended());
            accounts.push((
                line,
                ImportedAccount { names, status, is_of_directory, is_renamed: false, is_provisional: false },
            ));
        }
        let Some(client) = self.client.clone() else { return Ok(()) };
        if self.counts.dry_run {
            match tokio::time::timeout(DRY_RUN_TIMEOUT, leavers_among(&client, &accounts)).await {
                Ok(Ok(leavers)) => {
                    leavers.iter().for_each(|name| self.printer.note(&format!("would lose access: {name}")))
                }
                _ => self.do_without_cluster(),
            }
            return Ok(());
        }
        // Leavers go first, so that no other row uses up the changes that one person may make in a day.
        accounts.sort_by_key(|(_, account)| !account.status.has_ended());
        self.suspend_many(&client, &mut accounts).await?;
        // A joiner's row may come before the row that renames the former holder of his name.
        let taken = self.send_accounts(&client, &accounts, true).await?;
        self.send_accounts(&client, &taken, false).await?;
        for chunk in links.chunks(PEOPLE_PER_ENTRY_MAX) {
            let people = Vec::from_iter(chunk.iter().map(|(_, names)| names.clone()));
            for ((line, names), answer) in chunk.iter().zip(client.import_people(&people).await?) {
                self.count(*line, names.first(), answer, false);
            }
        }
        Ok(())
    }

    /// Sends and counts `accounts`. If they `may_repeat`, returns those that were refused instead of counting them.
    async fn send_accounts(
        &mut self,
        client: &Client,
        accounts: &[(u64, ImportedAccount)],
        may_repeat: bool,
    ) -> Result<Vec<(u64, ImportedAccount)>, Failure> {
        let mut refused = Vec::new();
        for chunk in accounts.chunks(PEOPLE_PER_ENTRY_MAX) {
            let sent = Vec::from_iter(chunk.iter().map(|(_, account)| account.clone()));
            for ((line, account), (answer, ends)) in
                chunk.iter().zip(client.import_accounts(&messages(&sent), false).await?)
            {
                match &answer {
                    MachineNoted::Refused(why)
                        if may_repeat && !ends && !why.message.contains(LINK_WAITS) =>
                    {
                        refused.push((*line, account.clone()));
                        continue;
                    }
                    MachineNoted::New | MachineNoted::KnownBefore if account.is_provisional => {
                        self.printer.note(&format!("suspended: {}", account.names[0]));
                    }
                    MachineNoted::New | MachineNoted::KnownBefore if ends => {
                        self.counts.ended += 1;
                        self.printer.note(&format!("ended: {}", account.names[0]));
                    }
                    _ => {}
                }
                self.count(*line, account.names.first(), answer, ends);
            }
        }
        Ok(refused)
    }

    /// Ends the run of a directory that has shown these `sids`, or `None` if it hides one. The other accounts of its domain count as
    /// disabled. They are sent last, so that no disabled account is merely suspended because of a unit that is only hidden.
    #[cfg(unix)]
    pub(super) async fn end_run(&mut self, sids: Option<BTreeSet<String>>) -> Result<(), Failure> {
        let Some(client) = self.client.clone() else { return Ok(()) };
        let Some(sids) = sids else {
            self.printer.note(
                "warning: deleted accounts keep their access, because the account in the setting \
                 directory.user may not read the objectSid of every user",
            );
            return Ok(());
        };
        let absent = if self.counts.dry_run {
            let Ok(Ok(absent)) = tokio::time::timeout(DRY_RUN_TIMEOUT, absent_from(&client, &sids)).await
            else {
                self.do_without_cluster();
                return Ok(());
            };
            absent
        } else {
            absent_from(&client, &sids).await?
        };
        if !absent.is_empty() {
            self.printer.note(&format!(
                "accounts that are treated as disabled, because they are deleted or hidden from the account \
                 in the setting directory.user: {}",
                absent.len()
            ));
            self.store(absent).await?;
        }
        // The status says when no run ends all leavers any more.
        if !self.counts.dry_run && !self.is_leaver_left {
            client.import_accounts(&[], false).await?;
        }
        Ok(())
    }

    pub(super) fn into_counts(self) -> PeopleCounts {
        PeopleCounts { waiting_users: self.client.and_then(|client| client.waiting_users()), ..self.counts }
    }

    /// Goes on with a dry run whose cluster does not answer.
    fn do_without_cluster(&mut self) {
        self.printer.note(
            "the dry run cannot show who would lose access, because the cluster did not answer or refused \
             the request",
        );
        self.client = None;
    }

    /// Marks all `accounts` that would end somebody as provisional, if they are too many. A wrong script in the directory
    /// must not end everybody's ties for good.
    async fn suspend_many(
        &mut self,
        client: &Client,
        accounts: &mut [(u64, ImportedAccount)],
    ) -> Result<(), Failure> {
        let leavers = leavers_among(client, accounts).await?;
        if self.counts.ended + self.counts.held_back + leavers.len() as u64 <= self.limit.max_leavers {
            return Ok(());
        }
        self.counts.held_back += leavers.len() as u64;
        self.is_leaver_left = true;
        for (_, account) in accounts {
            account.is_provisional = account.status.has_ended() && leavers.contains(&account.names[0]);
        }
        Ok(())
    }

    fn count(&mut self, line: u64, name: Option<&UserName>, answer: MachineNoted, is_leaver: bool) {
        match answer {
            MachineNoted::New => self.counts.changed += 1,
            MachineNoted::KnownBefore => self.counts.known_before += 1,
            MachineNoted::Refused(refused) if refused.message.contains(LINK_WAITS) => {
                self.counts.waiting += 1;
                self.is_leaver_left |= is_leaver;
            }
            MachineNoted::Refused(refused) => self.reject(line, name, &refused.message),
        }
    }

    fn reject(&mut self, line: u64, name: Option<&UserName>, why: &str) {
        self.counts.rejected += 1;
        if self.counts.rejected <= PRINTED_MAX {
            self.printer.note(&match (line, name) {
                (OF_DIRECTORY, Some(name)) => format!("{name}: {why}"),
                (OF_DIRECTORY, None) => why.to_owned(),
                _ => format!("line {line}: {why}"),
            });
        }
    }
}

/// The first names of those `accounts` whose people would lose a machine, a sign-in or a profile.
async fn leavers_among(
    client: &Client,
    accounts: &[(u64, ImportedAccount)],
) -> Result<BTreeSet<UserName>, ClientError> {
    let disabled =
        Vec::from_iter(accounts.iter().map(|(_, own)| own).filter(|own| own.status.has_ended()).cloned());
    let mut leavers = BTreeSet::new();
    for chunk in disabled.chunks(PEOPLE_PER_ENTRY_MAX) {
        let answers = chunk.iter().zip(client.import_accounts(&messages(chunk), true).await?);
        leavers.extend(answers.filter(|(_, (_, ends))| *ends).map(|(own, _)| own.names[0].clone()));
    }
    Ok(leavers)
}

/// A disabled row for each account of the domain of `sids` that the cluster has as enabled, and that is not among them.
#[cfg(unix)]
async fn absent_from(client: &Client, sids: &BTreeSet<String>) -> Result<Vec<AccountRow>, ClientError> {
    let (mut absent, mut after) = (Vec::new(), None);
    let Some((domain, _)) = sids.first().and_then(|sid| sid.rsplit_once('-')) else { return Ok(absent) };
    loop {
        let page = client.list_accounts(domain, after.as_ref()).await?;
        after = page.last().and_then(|names| names.last()).cloned();
        if after.is_none() {
            return Ok(absent);
        }
        let gone =
            page.into_iter().filter(|names| names.last().is_some_and(|sid| !sids.contains(sid.name())));
        absent.extend(gone.map(|names| ((OF_DIRECTORY, Ok(names)), Ok(AccountStatus::DISABLED))));
    }
}

impl PeopleCounts {
    /// How the import ends.
    pub(super) fn finish(self) -> Result<(), Failure> {
        waiting::finish(self.verdict(), self.waiting_users, "the import of users is only partly complete")
    }

    fn verdict(&self) -> Result<(), Failure> {
        match *self {
            Self { records: 0, .. } => {
                Err(Failure::failed("the file has no records. Check that the export succeeded"))
            }
            Self { held_back: 0, rejected: 0, .. } => Ok(()),
            Self { held_back: 0, records, rejected, .. } => {
                Err(super::counts::some_rejected(rejected, records).with_hint(
                    "correct the rejected records. If a user name has moved from one person to another, run \
                     the import once more",
                ))
            }
            Self { held_back, ended, .. } => Err(Failure::new(
                Exit::Conflict,
                format!(
                    "{} lost access, which exceeds the safety limit, so their ties are suspended and not ended",
                    counted(held_back, "user", "users")
                ),
            )
            .with_hint(format!(
                "if they have all left the organisation, run the command again with --max-leavers {}. If not, \
                 enable their accounts and import again",
                held_back + ended
            ))),
        }
    }

    fn text(&self) -> String {
        if self.dry_run { format!("dry run: nothing was sent\n\n{}", self.facts()) } else { self.facts() }
    }

    pub(super) fn facts(&self) -> String {
        let stored = [("changed", self.changed), ("unchanged", self.known_before)];
        let stored = stored.into_iter().filter(|_| !self.dry_run);
        let rare = [
            ("disabled accounts", self.disabled),
            ("accounts with unknown status", self.unclear),
            ("users who lost access", self.ended),
            ("suspended by --max-leavers", self.held_back),
            ("waiting for approval", self.waiting),
        ];
        let rare = rare.into_iter().filter(|(_, count)| *count > 0);
        let lines = [("records", self.records)].into_iter().chain(stored).chain(rare);
        let lines = lines.chain([("rejected", self.rejected)]);
        facts(&lines.map(|(name, count)| (name, count.to_string())).collect::<Vec<_>>())
    }
}

fn messages(accounts: &[ImportedAccount]) -> Vec<proto::ImportedAccount> {
    let message = |account: &ImportedAccount| proto::ImportedAccount {
        names: account.names.iter().map(ToString::to_string).collect(),
        disabled: account.status.is_disabled,
        expired: account.status.is_expired,
        of_directory: account.is_of_directory,
        provisional: account.is_provisional,
    };
    accounts.iter().map(message).collect()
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
