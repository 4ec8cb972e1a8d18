//! Commits the commands of a change: registers or removes a node, and seals the
//! keyring to the remaining ones.

use std::time::Duration;

use strongroom_domain::cluster::members::{AdmitNode, RemoveNode};
use strongroom_domain::cluster::{self, NodeRecord};
use strongroom_domain::dispatch::{Action, Command, Reply};
use strongroom_domain::keys::sealer::NoSealer;
use strongroom_store::transaction::Transaction;
use strongroom_values::ids::{LogPosition, NodeId, RequestId};
use uuid::Uuid;

use super::super::error::NodeError;
use super::candidate::Candidate;
use super::refused::Refused;
use super::{ChangeContext, Membership};
use crate::raft::consensus::KeyringChange;
use crate::raft::on_own_thread;

/// Longest a command of a change waits for a majority.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(10);

/// Most attempts to seal the keyring. Another attempt is needed if a rotation of the data key, or its end,
/// has replaced the keyring meanwhile.
const KEYRING_ATTEMPTS_MAX: u32 = 4;

impl Membership {
    /// Registers a node and seals the keyring to it, unless it is a member with this very record.
    pub(super) async fn admit(
        &self,
        candidate: &Candidate,
        context: &ChangeContext,
    ) -> Result<(), NodeError> {
        let Candidate { id, member, recipient } = candidate;
        let node = NodeRecord {
            id: *id,
            peer_address: member.peer_address.clone(),
            api_address: member.api_address.clone(),
            zone: member.zone.clone(),
            storage: member.storage,
            recipient: recipient.clone(),
            admitted_at: context.at,
        };
        let registered = cluster::node(&self.consensus.view()?, *id)?;
        // A node that is only registered may lack the keyring: its admission may have been granted with the stand-in below.
        if self.consensus.members().contains_key(id)
            && registered.is_some_and(|record| {
                record == NodeRecord { admitted_at: record.admitted_at, ..node.clone() }
            })
        {
            return Ok(());
        }
        let mut attempts = 1..KEYRING_ATTEMPTS_MAX;
        let admission =
            |keyring| self.command(context, Action::AdmitNode(AdmitNode { node: node.clone(), keyring }));
        loop {
            let mut keyring = self.consensus.resealed(KeyringChange::Joins(node.clone())).await?;
            // The log keeps a denied command too. So the command that asks for a second person seals nothing to the new node.
            let only_asks = self.would_deny(admission(keyring.clone())).await?;
            if only_asks {
                let stand_in = NodeRecord { recipient: self.consensus.recipient(), ..node.clone() };
                keyring = self.consensus.resealed(KeyringChange::Joins(stand_in)).await?;
            }
            let generation = keyring.generation;
            let committed = self.consensus.propose(&admission(keyring)).await?;
            if let Some(denial) = committed.denial {
                return Err(NodeError::Denied(denial));
            }
            match committed.reply {
                Reply::Done if !only_asks => return Ok(()),
                // It was granted in this very moment, so the node still lacks the keyring.
                Reply::Done => self.consensus.wait_applied(committed.position.index).await?,
                _ if self.consensus.keyring_has_moved(generation)? && attempts.next().is_some() => {}
                other => return Err(unexpected(other)),
            }
        }
    }

    /// Whether a rule would deny `command`, by this replica.
    async fn would_deny(&self, command: Command) -> Result<bool, NodeError> {
        let consensus = self.consensus.clone();
        on_own_thread(move || {
            let view = consensus.view()?;
            let last = view.position().unwrap_or_default();
            let next = LogPosition { index: last.index + 1, ..last };
            Ok(command.apply(&mut Transaction::over(view), next, &NoSealer)?.denial.is_some())
        })
        .await
    }

    /// Records the removal of `node` and rotates the data key, but only while this node leads in `term`:
    /// another leader may have changed the configuration that the removal was planned for.
    ///
    /// # Errors
    /// [`NodeError::NotLeader`] if this node no longer leads in that term: nothing was written.
    /// [`NodeError::Unconfirmed`] if the record may still be committed.
    pub(super) async fn record_removal(
        &self,
        node: NodeId,
        term: u64,
        context: &ChangeContext,
    ) -> Result<(), NodeError> {
        if cluster::departed(&self.consensus.view()?)?.iter().any(|departed| departed.id == node) {
            return Ok(());
        }
        let journal_missing_since = self.journal_missing_since(node).await?;
        let mut attempts = 1..KEYRING_ATTEMPTS_MAX;
        loop {
            let keyring = self.consensus.resealed(KeyringChange::Leaves(node)).await?;
            let generation = keyring.generation;
            let command = self
                .command(context, Action::RemoveNode(RemoveNode { node, keyring, journal_missing_since }));
            match self.commit_in_term(term, &command).await? {
                Reply::Done => return Ok(()),
                _ if self.consensus.keyring_has_moved(generation)? && attempts.next().is_some() => {}
                other => return Err(unexpected(other)),
            }
        }
    }

    /// Commits a command, but only if this node leads in `term`.
    async fn commit_in_term(&self, term: u64, command: &Command) -> Result<Reply, NodeError> {
        Ok(self.consensus.commit_in_term(term, command, COMMAND_TIMEOUT).await?.reply)
    }

    fn command(&self, context: &ChangeContext, action: Action) -> Command {
        Command {
            request: RequestId(Uuid::new_v4()),
            at: context.at,
            by: context.by.clone(),
            source: context.source.clone(),
            action,
        }
    }
}

fn unexpected(reply: Reply) -> NodeError {
    match reply {
        Reply::Refused(refusal) => refusal.into(),
        other => Refused::conflict(
            format!("internal error: the cluster gave an unexpected answer ({other:?})"),
            "report this bug with the log of the leader node",
        )
        .into(),
    }
}
