//! Binds accounts at the identity provider to their names, at a sign-in or at the use of a token.
//!
//! Without a quorum a node decides by its replica and by the sign-ins that wait at it, and commits them later. A
//! session carries its sign-in too, so a node that has restarted meanwhile learns of it again.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use serde::{Deserialize, Serialize};
use strongroom_domain::callers::scope::Scope;
use strongroom_domain::callers::source::{Credential, Subject};
use strongroom_domain::dispatch::{AccessAction, Action, Reply};
use strongroom_domain::people::Person;
use strongroom_domain::people::leavers::{Disabled, blocks_sign_in};
use strongroom_domain::people::person::taken;
use strongroom_util::mutex::lock;
use strongroom_values::ids::{Role, UserName};
use strongroom_values::refusal::Refusal;

use super::authz::Caller;
use super::{Service, ServiceError, now};
use crate::raft::NodeError;

/// Most sign-ins that wait for a quorum. A further one is bound at its first request with a quorum.
const WAITING_MAX: usize = 10_000;

/// What the identity provider says about a person.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SignIn {
    /// The account.
    pub subject: Subject,
    /// The name that it signed in with.
    pub name: UserName,
    /// The names in further claims.
    pub claimed: Vec<UserName>,
    /// The roles that are limited to groups.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub scopes: BTreeMap<Role, Scope>,
}

/// The sign-ins that are not committed yet, by subject. Clones share them.
#[derive(Clone, Default)]
pub struct WaitingBindings(Arc<Mutex<BTreeMap<String, (Caller, SignIn)>>>);

impl Service {
    /// Binds the account of `sign_in`, and returns the name under which it acts.
    ///
    /// # Errors
    /// The inner one if the name belongs to another account, or the account is disabled.
    pub async fn bind(
        &self,
        caller: Caller,
        sign_in: &SignIn,
    ) -> Result<Result<UserName, Refusal>, ServiceError> {
        let SignIn { subject, name, claimed, .. } = sign_in;
        if !self.is_of_leaver(sign_in)? {
            let changes = Person::after_sign_in(&self.node.view()?, (subject, name, claimed), now())?;
            if !changes.as_ref().is_ok_and(Vec::is_empty) {
                match (self.commit_binding(&caller, sign_in).await?, changes) {
                    (Some(Reply::Refused(refusal)), _) | (None, Err(refusal)) => return Ok(Err(refusal)),
                    _ => {}
                }
            }
        }
        Ok(self.acting_name(caller, sign_in)?)
    }

    /// The name under which the account of `sign_in` acts. One that is not bound waits for that from now on.
    ///
    /// # Errors
    /// The inner one if the name belongs to another account, or the account is disabled.
    pub fn acting_name(
        &self,
        caller: Caller,
        sign_in: &SignIn,
    ) -> Result<Result<UserName, Refusal>, NodeError> {
        let SignIn { subject, name, claimed, .. } = sign_in;
        if self.is_of_leaver(sign_in)? {
            return Ok(Err(Disabled::refusal()));
        }
        // Locked first: a sign-in leaves the list only after the replica has it.
        let (mut waiting, view) = (lock(&self.sessions.bindings.0), self.node.view()?);
        if let Some(binding) = Person::of_subject(&view, subject)?.and_then(|person| person.binding) {
            return Ok(Ok(binding.name));
        }
        if let Err(refusal) = Person::after_sign_in(&view, (subject, name, claimed), now())? {
            return Ok(Err(refusal));
        }
        if waiting.values().any(|(_, other)| other.name == *name && other.subject != *subject) {
            return Ok(Err(taken(name)));
        }
        if waiting.len() < WAITING_MAX {
            waiting.entry(subject.to_string()).or_insert_with(|| (caller, sign_in.clone()));
            self.sessions.queued.send_replace(());
        }
        Ok(Ok(waiting.get(&subject.to_string()).map_or(name, |(_, first)| &first.name).clone()))
    }

    fn is_of_leaver(&self, sign_in: &SignIn) -> Result<bool, NodeError> {
        let names = Vec::from_iter(sign_in.claimed.iter().chain([&sign_in.name]).cloned());
        Ok(blocks_sign_in(&self.node.view()?, &sign_in.subject, &names)?)
    }

    /// Commits the sign-ins that wait, as long as a quorum answers.
    pub(super) async fn retry_bindings(&self) -> Result<(), NodeError> {
        let waiting: Vec<_> = lock(&self.sessions.bindings.0).values().cloned().collect();
        for (caller, sign_in) in waiting {
            self.commit_binding(&caller, &sign_in).await?.ok_or(NodeError::NoQuorum(self.reveal_timeout))?;
        }
        Ok(())
    }

    /// Whether any sign-in waits for a quorum.
    pub(super) fn has_waiting_bindings(&self) -> bool {
        !lock(&self.sessions.bindings.0).is_empty()
    }

    /// The answer of apply, once this replica has it; `None` without a quorum.
    async fn commit_binding(&self, caller: &Caller, sign_in: &SignIn) -> Result<Option<Reply>, NodeError> {
        if self.node.leader_in_contact().is_none() {
            return Ok(None);
        }
        let caller = Caller {
            source: caller
                .source
                .clone()
                .with(Credential::Account { subject: sign_in.subject.clone(), scope: Scope::ALL }),
            ..caller.clone()
        };
        let action = Action::Access(AccessAction::SignIn(sign_in.name.clone(), sign_in.claimed.clone()));
        let Ok(committed) = self.node.propose_within(&caller.bulk_command(action), self.reveal_timeout).await
        else {
            return Ok(None);
        };
        self.node.wait_applied(committed.position.index).await?;
        lock(&self.sessions.bindings.0).remove(&sign_in.subject.to_string());
        Ok(Some(committed.reply))
    }
}
