//! The users and devices of machines, and the names of people. Repeating any of these calls is safe.

use strongroom_protocol::proto;
use strongroom_values::ids::UserName;

use super::{Client, ClientError, MachineNoted};

impl Client {
    /// The names, devices, assignments and keys of a machine.
    pub async fn show_machine(&self, machine: &str) -> Result<proto::MachineFacts, ClientError> {
        self.call(|_| proto::ShowMachineRequest { machine: machine.to_owned() }).await
    }

    /// Makes one of the changes that [`proto::ChangeMachineRequest`] lists, and returns the machine as it is then.
    pub async fn change_machine(
        &self,
        request: &proto::ChangeMachineRequest,
    ) -> Result<proto::MachineFacts, ClientError> {
        self.call(|request_id| proto::ChangeMachineRequest { request_id, ..request.clone() }).await
    }

    /// A page of the machines in use whose current key goes to nobody. `after` is empty for the first page.
    pub async fn unassigned(&self, after: &str) -> Result<proto::ListUnassignedResponse, ClientError> {
        self.call(|_| proto::ListUnassignedRequest { after: after.to_owned() }).await
    }

    /// A page of the users who have lost keys by the rules of assignments. `after` is empty for the first page.
    pub async fn lapsed(&self, after: &str) -> Result<proto::ListLapsedResponse, ClientError> {
        self.call(|_| proto::ListLapsedRequest { after: after.to_owned() }).await
    }

    /// Resumes all ties that a restore has suspended. Returns whether any were.
    pub async fn resume_ties(&self) -> Result<bool, ClientError> {
        Ok(self.call(|request_id| proto::ResumeTiesRequest { request_id }).await?.were_suspended)
    }

    /// The names, the account and the machines of a person.
    pub async fn show_person(&self, name: &str) -> Result<proto::PersonFacts, ClientError> {
        self.call(|_| proto::ShowPersonRequest { name: name.to_owned() }).await
    }

    /// Frees a name for another account, and returns what is left under it.
    pub async fn release_person(
        &self,
        name: &str,
        keep_machines: bool,
    ) -> Result<proto::PersonFacts, ClientError> {
        self.call(|request_id| proto::ReleasePersonRequest {
            request_id,
            name: name.to_owned(),
            keep_machines,
        })
        .await
    }

    /// Links the names of up to [`PEOPLE_PER_ENTRY_MAX`](strongroom_values::limits::PEOPLE_PER_ENTRY_MAX) people. Returns the
    /// result for each.
    pub async fn import_people(&self, people: &[Vec<UserName>]) -> Result<Vec<MachineNoted>, ClientError> {
        let person = |names: &Vec<UserName>| proto::ImportedPerson {
            names: names.iter().map(ToString::to_string).collect(),
        };
        let request = proto::ImportPeopleRequest { people: people.iter().map(person).collect() };
        let proto::ImportPeopleResponse { answers, waiting_users } = self.call(|_| request.clone()).await?;
        self.note_waiting(waiting_users);
        if answers.len() != people.len() {
            return Err(ClientError::Malformed {
                what: "the node's response does not match the list of users that was sent",
            });
        }
        Ok(answers.into_iter().map(super::machines::read).collect())
    }

    /// As [`Client::import_people`], with the state of each account. Each result also says whether the account is newly
    /// disabled, and its person has a machine, a sign-in or a profile.
    pub async fn import_accounts(
        &self,
        accounts: &[proto::ImportedAccount],
        dry_run: bool,
    ) -> Result<Vec<(MachineNoted, bool)>, ClientError> {
        let request = proto::ImportAccountsRequest { accounts: accounts.to_vec(), dry_run };
        let proto::ImportAccountsResponse { answers, waiting_users, ended } =
            self.call(|_| request.clone()).await?;
        self.note_waiting(waiting_users);
        if answers.len() != accounts.len() {
            return Err(ClientError::Malformed {
                what: "the node's response does not match the list of users that was sent",
            });
        }
        let result = |(place, answer)| (super::machines::read(answer), ended.contains(&place));
        Ok((0_u32..).zip(answers).map(result).collect())
    }

    /// A page of the accounts that have not ended, in the domain with the SID `domain`. The last name of each is its SID.
    pub async fn list_accounts(
        &self,
        domain: &str,
        after: Option<&UserName>,
    ) -> Result<Vec<Vec<UserName>>, ClientError> {
        let after = after.map(ToString::to_string).unwrap_or_default();
        let request = proto::ListAccountsRequest { domain: domain.to_owned(), after };
        let proto::ListAccountsResponse { accounts } = self.call(|_| request.clone()).await?;
        let read = accounts.iter().map(|own| own.names.iter().map(|name| name.parse().ok()).collect());
        read.collect::<Option<_>>().ok_or(ClientError::Malformed {
            what: "the node's response contains an account name that is not valid",
        })
    }
}
