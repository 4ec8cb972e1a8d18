//! `strongroom import ldap`: an import of people, and then one of computers and keys, both straight from the directory.

mod export;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use clap::Args;
use strongroom_config::{DirectorySettings, Loaded, Overrides};
use strongroom_directory::{AccountState, Directory, DirectoryError, PEOPLE, PERSON_ATTRIBUTES, Search};
use strongroom_domain::people::accounts::AccountStatus;
use strongroom_import::{AccountRow, ImportFormat};
use strongroom_protocol::clock::now;
use strongroom_values::ids::{Invalid, Timestamp};

use self::export::{Export, Seen};
use super::FileArgs;
use super::people::{LeaverLimit, OF_DIRECTORY, PeopleCounts, PeopleImport};
use super::run::{ImportRun, PRINTED_MAX, Purpose};
use super::source::SourceFile;
use crate::host::INSTALLED_CONFIG;
use crate::{Exit, Failure, Global, Printer};

/// Most people of a domain. They are all read before the first one is sent.
const PEOPLE_MAX: usize = 1_000_000;

#[derive(Debug, Args)]
pub(crate) struct LdapArgs {
    /// A node's configuration file, or a file that contains only the `directory` section.
    #[arg(long, value_name = "FILE", default_value = INSTALLED_CONFIG)]
    config: PathBuf,
    /// Read the directory without changing anything. If a node is reachable, show what the import would
    /// change. With --correct, also list the keys that differ from those in the cluster.
    #[arg(long)]
    dry_run: bool,
    /// Overwrite keys and computers from earlier imports where the directory differs. Data that an agent has
    /// reported is never overwritten.
    #[arg(long)]
    correct: bool,
    /// Check that every key in the directory is escrowed and can be decrypted, without changing anything.
    #[arg(long, conflicts_with_all = ["dry_run", "correct"])]
    verify: bool,
    /// Write the rejected computers and keys to this new file, as JSON Lines. The file never contains a
    /// recovery key.
    #[arg(long, value_name = "FILE")]
    rejected_out: Option<PathBuf>,
    #[command(flatten)]
    limit: LeaverLimit,
}

impl LdapArgs {
    pub(super) async fn run(self, global: &Global, printer: Printer) -> Result<(), Failure> {
        let purpose = match (self.dry_run, self.correct) {
            _ if self.verify => Purpose::Verify,
            (false, overrules) => Purpose::Import { overrules },
            (true, false) => Purpose::Check,
            (true, true) => Purpose::Compare,
        };
        let directory = Arc::new(Directory::new(&settings(&self.config)?)?);
        let client = if purpose == Purpose::Check { global.client().ok() } else { Some(global.client()?) };
        // Leavers come first, because they must not wait for the computers. A rejected person holds up no key.
        let mut people = None;
        if !self.verify {
            let People { rows, sids } = Box::pin(read_people(&directory, now())).await.map_err(failure)?;
            let mut import = PeopleImport::new(global, self.dry_run, self.limit, printer)?;
            Box::pin(import.store(rows)).await?;
            Box::pin(import.end_run(sids)).await?;
            people = Some(import.into_counts());
        }
        let (export, outcome) = Export::start(directory, self.verify);
        let args = FileArgs {
            file: PathBuf::new(),
            from_line: 1,
            rejected_out: self.rejected_out,
            map: Vec::new(),
            kind: None,
            volume: None,
            default_domain: None,
        };
        let source = SourceFile { people: people.clone(), ..SourceFile::stream(export, true) };
        let run = ImportRun::run(client, source, (Some(ImportFormat::Ldif), purpose), args, printer);
        let mut machines = Box::pin(run).await;
        match outcome.try_recv() {
            Ok(Err(error)) => machines = Err(failure(error)),
            Ok(Ok(Seen { hidden_at, .. })) if !hidden_at.is_empty() => {
                machines = Err(hidden_keys(&hidden_at))
            }
            Ok(Ok(Seen { has_no_password: true, .. })) => printer.note(
                "no BitLocker recovery password was read. Either Active Directory has none, or the account \
                 in the setting directory.user may not read them",
            ),
            Ok(Ok(_)) if self.verify => printer.note(
                "Active Directory can hide recovery objects from an account completely. If too many \
                 computers have no key, check the permissions of the account in the setting directory.user \
                 on their OUs.",
            ),
            Ok(Ok(_)) | Err(_) => {}
        }
        let people = people.map_or(Ok(()), PeopleCounts::finish);
        if let (Err(_), Err(second)) = (&people, &machines) {
            printer.note(&second.message);
        }
        people.and(machines)
    }
}

/// The failure of a verification that has seen keys at these `computers`, and could not read them.
fn hidden_keys(computers: &[String]) -> Failure {
    let distinct = BTreeSet::from_iter(computers.iter().map(String::as_str));
    let named = Vec::from_iter(distinct.iter().copied().take(PRINTED_MAX as usize));
    let more = if named.len() < distinct.len() {
        format!(" and {} more", distinct.len() - named.len())
    } else {
        String::new()
    };
    let message = format!(
        "the account in the setting directory.user may not read {} of the keys, on {}{more}",
        computers.len(),
        named.join(", ")
    );
    Failure::failed(message).with_hint(
        "grant the account Read and Control Access on the msFVE-RecoveryInformation objects in the OUs of \
         these computers, then import again",
    )
}

/// The section `[directory]` of a file. The other sections may be missing.
fn settings(path: &Path) -> Result<DirectorySettings, Failure> {
    let wrong = |why: String| Failure::new(Exit::Invalid, format!("{}: {why}", path.display()));
    let (loaded, problems) = Loaded::load_with_problems(path, Overrides::new(std::env::vars_os(), &[]))
        .map_err(|error| wrong(strongroom_util::error::chain(&error)))?;
    if let Some(problem) = problems.iter().find(|problem| problem.field.starts_with("directory")) {
        return Err(wrong(problem.to_string()));
    }
    loaded.directory().cloned().ok_or_else(|| {
        wrong(
            "the section [directory] is missing. Add it, with the settings of your Active Directory domain"
                .to_owned(),
        )
    })
}

/// All people of a domain.
struct People {
    rows: Vec<AccountRow>,
    /// The SIDs of all accounts, even of those without a usable row. `None` if one is hidden, because that account would look deleted.
    sids: Option<BTreeSet<String>>,
}

/// Reads the whole domain, or fails. A narrower search would end everybody whom it leaves out.
async fn read_people(directory: &Directory, now: Timestamp) -> Result<People, DirectoryError> {
    let mut connection = directory.connect().await?;
    let mut search = Search::new(&connection.domain.base, PEOPLE, &PERSON_ATTRIBUTES);
    let (mut rows, mut sids) = (Vec::<AccountRow>::new(), Vec::new());
    while let Some(page) = connection.next_page(&mut search).await? {
        for entry in page {
            sids.push(entry.sid());
            let (names, state) = (entry.names(&connection.domain), entry.state(now));
            let lacks = |what: &str| Invalid::new("account", format!("{:?} {what}.", entry.dn));
            let names = match state {
                // Windows makes accounts for its own services that no device can name as a user.
                _ if entry.text("sAMAccountName").is_some_and(|name| name.ends_with('$')) => continue,
                _ if names.is_empty() => Err(lacks("is skipped, because it has no valid sAMAccountName")),
                None => Err(lacks(
                    "is skipped, because the account in the setting directory.user may not read its \
                     userAccountControl. Grant that permission",
                )),
                Some(_) => Ok(names),
            };
            let status = state.map(|state| match state {
                AccountState::Enabled => AccountStatus::ENABLED,
                AccountState::Disabled => AccountStatus::DISABLED,
                AccountState::Expired => AccountStatus::EXPIRED,
            });
            rows.push(((OF_DIRECTORY, names), Ok(status.unwrap_or_default())));
        }
        if sids.len() > PEOPLE_MAX {
            return Err(DirectoryError::Answer(format!(
                "the domain has more than {PEOPLE_MAX} user accounts, which is the limit of this import. \
                 Export the users to CSV files, and use `strongroom import people`"
            )));
        }
    }
    if rows.is_empty() {
        return Err(DirectoryError::Answer(
            "the search of Active Directory returned no user accounts. Check that the account in the \
             setting directory.user may read them"
                .to_owned(),
        ));
    }
    Ok(People { rows, sids: sids.into_iter().collect() })
}

fn failure(error: DirectoryError) -> Failure {
    let exit = match error {
        DirectoryError::File(error) => return error.into(),
        DirectoryError::Down(_) => Exit::Unavailable,
        DirectoryError::Credentials(..) => Exit::Denied,
        DirectoryError::Answer(_) => Exit::Failed,
    };
    Failure::new(exit, error.to_string()).with_hint("it is safe to run the import again")
}
