//! Imports the accounts of a directory. A timer repeats all of them, so each message is tried on the replica first, and
//! committed only if it changes something.

use strongroom_domain::access::accounts::{self, AccountStatus, DirectoryRun, ImportedAccount, Stakes};
use strongroom_domain::apply::PEOPLE_PER_ENTRY_MAX;
use strongroom_domain::command::Reply;
use strongroom_domain::latest::{AddedAction, Answer, AnyAction, Command};
use strongroom_domain::policy::Operation;
use strongroom_domain::reports::lookup;
use strongroom_domain::state::LogPosition;
use strongroom_domain::state::features::FeatureLevel;
use strongroom_domain::state::growth::AddedRow as _;
use strongroom_domain::state::rows::ONLY_ROW;
use strongroom_domain::values::ids::{Invalid, Role, Timestamp, UserName};
use strongroom_domain::values::tally::HOUR_MS;
use strongroom_protocol::proto::latest::{
    self, ImportAccountsRequest, ImportAccountsResponse, ListAccountsRequest, ListAccountsResponse,
};
use strongroom_store::view::Transaction;

use crate::raft::{Committed, NodeError, on_own_thread};
use crate::service::authz::Caller;
use crate::service::error::unexpected;
use crate::service::sessions::OtherServer;
use crate::service::{Service, ServiceError, machines, now, wire};

/// After this long without a whole import of the directory, the status says so. A site may run it only once a day.
const RUN_LATE_MS: u64 = 25 * HOUR_MS;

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
        self.require_level(FeatureLevel::VERSION_0_3)?;
        let ImportAccountsRequest { accounts, dry_run } = request;
        if !accounts.is_empty() {
            wire::check_count("accounts", accounts.len(), PEOPLE_PER_ENTRY_MAX)?;
        }
        let accounts = accounts.iter().map(account).collect::<Result<Vec<_>, _>>()?;
        let command = caller.bulk_command(AnyAction::Added(AddedAction::ImportAccounts(accounts.clone())));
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
            self.read_state(move |view| Ok(accounts::enabled_in(view, &domain, after.as_ref(), now())?));
        let page = page.await?;
        let message = |names: Vec<UserName>| latest::ImportedPerson {
            names: names.into_iter().map(String::from).collect(),
        };
        Ok(ListAccountsResponse { accounts: page.into_iter().map(message).collect() })
    }

    /// The advice that the imports of the directory have stopped, if this node knows one.
    pub(crate) async fn lag_of_directory(&self, caller: &Caller) -> Option<String> {
        if !self.sessions.needs(OtherServer::Directory) || caller.identity.role == Role::Agent {
            return None;
        }
        lag(&self.read_state(|view| Ok(DirectoryRun::read(view, ONLY_ROW)?)).await.ok()??, now())
    }

    async fn try_accounts(
        &self,
        command: Command,
        accounts: Vec<ImportedAccount>,
    ) -> Result<Trial, NodeError> {
        let node = self.node.clone();
        let trial = on_own_thread(move || {
            let (view, mut stakes, mut ended) = (node.view()?, Stakes::default(), Vec::new());
            for (place, account) in (0_u32..).zip(&accounts) {
                ended.extend(stakes.are_ended_by(&view, account)?.then_some(place));
            }
            let (last, head) = (view.position().unwrap_or_default(), lookup::heads(&view)?.audit);
            let mut state = Transaction::over(view);
            let answer = state.apply(&command, LogPosition { index: last.index + 1, ..last })?;
            // Every change of a person is audited.
            let has_effect =
                accounts.is_empty() || answer.denial.is_some() || lookup::heads(&state)?.audit != head;
            Ok::<_, NodeError>(Trial { answer, has_effect, ended })
        });
        trial.await
    }
}

fn lag(DirectoryRun { at }: &DirectoryRun, now: Timestamp) -> Option<String> {
    (now.0.saturating_sub(at.0) > RUN_LATE_MS).then(|| {
        format!(
            "`import ldap` has failed or held leavers back since {at}, so they still get keys: read `journalctl -u strongroom-import`"
        )
    })
}

fn account(message: &latest::ImportedAccount) -> Result<ImportedAccount, Invalid> {
    let names = message.names.iter().map(|name| name.parse::<UserName>()).collect::<Result<_, _>>()?;
    let status = AccountStatus { is_disabled: message.disabled, is_expired: message.expired };
    Ok(ImportedAccount { names, status, is_of_directory: message.of_directory })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_status_names_an_import_of_the_directory_that_is_over_a_day_late() {
        let after = |hours: u64| lag(&DirectoryRun { at: Timestamp(HOUR_MS) }, Timestamp(hours * HOUR_MS));
        assert_eq!([0, 26].map(after), [None, None]);
        assert!(after(27).is_some_and(|advice| advice.contains("since 1970-01-01")));
    }
}
