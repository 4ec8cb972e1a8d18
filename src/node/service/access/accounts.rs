//! Imports the accounts of a directory. A timer repeats all of them, so each message is tried on the replica first, and
//! committed only if it changes something.

use strongroom_domain::callers::Operation;
use strongroom_domain::directory::lookup::AccessFinder;
use strongroom_domain::dispatch::{Action, Answer, Command, Reply};
use strongroom_domain::keys::sealer::NoSealer;
use strongroom_domain::people::accounts::{AccountStatus, ImportedAccount};
use strongroom_domain::{audit, directory};
use strongroom_protocol::proto::{
    self, ImportAccountsRequest, ImportAccountsResponse, ListAccountsRequest, ListAccountsResponse,
};
use strongroom_store::transaction::Transaction;
use strongroom_values::ids::{Invalid, LogPosition, UserName};
use strongroom_values::limits::PEOPLE_PER_ENTRY_MAX;

use crate::raft::{Committed, NodeError, on_own_thread};
use crate::service::authz::Caller;
use crate::service::error::unexpected;
use crate::service::{Service, ServiceError, machines, wire};

/// What a command would do.
struct Trial {
    answer: Answer,
    has_effect: bool,
    /// The places of the accounts whose people would lose something.
    ended: Vec<u32>,
}

impl Service {
    /// Stores which names belong to one person, and whose accounts are disabled. Each account is answered separately.
    pub async fn import_accounts(
        &self,
        caller: &Caller,
        request: ImportAccountsRequest,
    ) -> Result<ImportAccountsResponse, ServiceError> {
        self.authorize_change(caller, Operation::EscrowMany).await?;
        let ImportAccountsRequest { accounts, dry_run } = request;
        if !accounts.is_empty() {
            wire::check_count("accounts", accounts.len(), PEOPLE_PER_ENTRY_MAX)?;
        }
        let mut accounts = accounts.iter().map(account).collect::<Result<Vec<_>, _>>()?;
        let marked = self.read_state(move |view| {
            for account in &mut accounts {
                account.is_renamed = account.is_rename(view)?;
            }
            Ok(accounts)
        });
        let accounts = marked.await?;
        let command = caller.bulk_command(Action::ImportAccounts(accounts.clone()));
        let Trial { answer, has_effect, ended } = self.try_accounts(command.clone(), accounts).await?;
        let (reply, denial) = if has_effect && !dry_run {
            let Committed { reply, denial, .. } = self.commit_and_wait(&command).await?;
            (reply, denial)
        } else {
            // A request for a second person exists only in the trial.
            (answer.reply, None)
        };
        match reply {
            Reply::PeopleImported(outcomes) => Ok(ImportAccountsResponse {
                answers: outcomes.into_iter().map(machines::answer).collect(),
                waiting_users: denial.map(machines::waiting_users),
                ended,
            }),
            Reply::Refused(refusal) => Err(refusal.into()),
            other => Err(unexpected(&other)),
        }
    }

    /// Lists a page of the accounts of a domain that have not ended.
    pub async fn list_accounts(
        &self,
        caller: &Caller,
        request: ListAccountsRequest,
    ) -> Result<ListAccountsResponse, ServiceError> {
        self.authorize_change(caller, Operation::EscrowMany).await?;
        let ListAccountsRequest { domain, after } = request;
        let after = (!after.is_empty()).then(|| after.parse::<UserName>()).transpose()?;
        let page =
            self.read_state(move |view| Ok(directory::lookup::enabled_in(view, &domain, after.as_ref())?));
        let page = page.await?;
        let message = |names: Vec<UserName>| proto::ImportedPerson {
            names: names.into_iter().map(String::from).collect(),
        };
        Ok(ListAccountsResponse { accounts: page.into_iter().map(message).collect() })
    }

    async fn try_accounts(
        &self,
        command: Command,
        accounts: Vec<ImportedAccount>,
    ) -> Result<Trial, NodeError> {
        let node = self.node.clone();
        let trial = on_own_thread(move || {
            let (view, mut stakes, mut ended) = (node.view()?, AccessFinder::default(), Vec::new());
            for (place, account) in (0_u32..).zip(&accounts) {
                ended.extend(stakes.would_lose_access(&view, account)?.then_some(place));
            }
            let (last, head) = (view.position().unwrap_or_default(), audit::heads(&view)?.audit);
            let mut state = Transaction::over(view);
            let answer =
                command.apply(&mut state, LogPosition { index: last.index + 1, ..last }, &NoSealer)?;
            // Every change of a person is audited.
            let has_effect =
                accounts.is_empty() || answer.denial.is_some() || audit::heads(&state)?.audit != head;
            Ok::<_, NodeError>(Trial { answer, has_effect, ended })
        });
        trial.await
    }
}

fn account(message: &proto::ImportedAccount) -> Result<ImportedAccount, Invalid> {
    let names = message.names.iter().map(|name| name.parse::<UserName>()).collect::<Result<_, _>>()?;
    let status = AccountStatus { is_disabled: message.disabled, is_expired: message.expired };
    Ok(ImportedAccount {
        names,
        status,
        is_of_directory: message.of_directory,
        is_renamed: false,
        is_provisional: message.provisional,
    })
}
