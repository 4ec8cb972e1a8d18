//! Finding and revealing keys, and proving that every member holds them.

use std::collections::BTreeSet;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use strongroom_domain::approvals::reveal::Approval;
use strongroom_domain::callers::denial::{Denial, DenialCause};
use strongroom_domain::callers::reason::Reason;
use strongroom_domain::callers::{Operation, must_name_user};
use strongroom_domain::computers::scope::Members;
use strongroom_domain::dispatch::{Action, Command, Reply};
use strongroom_domain::keys::KeyRecord;
use strongroom_domain::keys::sources::KeySources;
use strongroom_domain::policy::document::WithoutQuorum;
use strongroom_domain::reveals::journal::{DegradedAsk, JournalEntry, JournalEvent};
use strongroom_domain::reveals::{ApprovalAsked, Reveal};
use strongroom_domain::search::find::{FoundKeys, Query};
use strongroom_domain::{approvals, computers, policy, search};
use strongroom_protocol::proto::{
    CustodyRequest, CustodyResponse, FindRequest, FindResponse, Freshness, RecoverRequest, RecoverResponse,
};
use strongroom_protocol::signed::receipt::disclosure::OnRecord;
use strongroom_store::view::View;
use strongroom_values::ids::KeyId;
use strongroom_values::refusal::Refusal;
use strongroom_values::secret::Secret;
use tokio::time::{Instant, timeout, timeout_at};

use super::authz::Caller;
use super::disclosure::AllowedReveal;
use super::error::{self, unexpected};
use super::{ErrorKind, Service, ServiceError, now, wire};
use crate::approval_cause::{ApprovalCause, is_lost, unlocks_lost_machine};
use crate::key_cause::Step;
use crate::metrics::RevealOutcome;
use crate::raft::maintenance::degraded_reveals::DegradedOutcome;
use crate::raft::{Committed, Consensus, NodeError};
use crate::seal::{Keyring, Part, context_of};

/// After this time without a quorum, a node that reaches no other reveals without waiting for one. No election takes so long.
const LONG_ALONE: Duration = Duration::from_secs(30);

impl Service {
    /// Finds keys. The answer has no secrets.
    pub async fn find(&self, caller: &Caller, request: FindRequest) -> Result<FindResponse, ServiceError> {
        self.authorize_within(caller, Operation::Find)?;
        self.unless_removed(self.find_keys(caller, request)).await
    }

    /// Audits a reveal, then returns the key.
    pub async fn recover(
        &self,
        caller: &Caller,
        request: RecoverRequest,
    ) -> Result<RecoverResponse, ServiceError> {
        self.reveal_and_count(caller, request, false).await
    }

    /// As [`Service::recover`], but a denial that a second person can overrule becomes a request for approval.
    pub async fn escalate(
        &self,
        caller: &Caller,
        request: RecoverRequest,
    ) -> Result<RecoverResponse, ServiceError> {
        self.reveal_and_count(caller, request, true).await
    }

    async fn reveal_and_count(
        &self,
        caller: &Caller,
        request: RecoverRequest,
        is_escalated: bool,
    ) -> Result<RecoverResponse, ServiceError> {
        let named = request.key_id.parse().ok();
        let answer = self.unless_removed(self.reveal(caller, (request, is_escalated), Hop::First)).await;
        self.node.options().metrics.reveals.count(outcome(&answer));
        answer.map_err(|error| named.and_then(|key| self.explained(&error, key)).unwrap_or(error))
    }

    /// A refusal that has told the help desk a reason, in the words of the portal and with the next step. Other refusals must say no more than they do.
    fn explained(&self, refusal: &ServiceError, key: KeyId) -> Option<ServiceError> {
        let reason = Reason::in_refusal(refusal.message())
            .filter(|_| refusal.denial_cause() == Some(DenialCause::User))?;
        let view = self.node.view().ok()?;
        let refusal = refusal.clone().with_key_cause(reason);
        // The caller of a lost computer may be its thief, so nothing advises giving them access.
        Some(match Step::after(reason).filter(|_| !unlocks_lost_machine(&view, key)) {
            Some(step) => refusal.with_hint(&step.sentence()),
            None => refusal,
        })
    }

    /// Proves that every member holds a key.
    pub async fn custody(
        &self,
        caller: &Caller,
        request: CustodyRequest,
    ) -> Result<CustodyResponse, ServiceError> {
        let members = self.authorize_within(caller, Operation::Custody)?;
        if members.is_limited()
            && computers::key(&members.over(&self.node.view()?), request.key_id.parse()?)?.is_none()
        {
            return Err(ServiceError::not_found("no computer in your groups has a key with this ID")
                .with_hint("check the ID, or ask somebody whose role covers that computer"));
        }
        self.prove_everywhere(caller, request).await
    }
}

/// How a reveal came to this node. It is [relayed](super::relay) once at most.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Hop {
    /// From its caller.
    First,
    /// From a node that has already waited for a quorum.
    Relayed,
}

/// Whether a node without a leader goes on with a reveal without trying for a quorum.
async fn skips_quorum<F: Future<Output = bool>>(
    hop: Hop,
    quorum_age: Option<Duration>,
    reaches_nobody: impl FnOnce() -> F,
) -> bool {
    hop == Hop::Relayed || (quorum_age.is_some_and(|age| age > LONG_ALONE) && reaches_nobody().await)
}

/// A key of this replica, and the keyring of the same entry, which opens it.
pub(super) struct SealedKey {
    pub key: KeyRecord,
    pub keyring: Arc<Keyring>,
}

impl SealedKey {
    /// The plaintext.
    pub(super) fn open(&self) -> Result<Secret, NodeError> {
        Ok(self.keyring.open_sealed(&context_of(&self.key, Part::Secret), &self.key.sealed)?)
    }

    /// The plaintext of the key package if it `is_wanted` and stored; otherwise empty.
    pub(super) fn package_if(&self, is_wanted: bool) -> Result<Bytes, NodeError> {
        let Some(sealed) = self.key.sealed_package.as_ref().filter(|_| is_wanted) else {
            return Ok(Bytes::new());
        };
        Ok(self.keyring.open_sealed(&context_of(&self.key, Part::Package), sealed)?.into_bytes())
    }

    /// As [`SealedKey::open`], and checks that the key package opens too and that both are what was escrowed.
    pub(super) fn open_all(&self) -> Result<Secret, NodeError> {
        self.keyring.check_kept(&self.key)?;
        self.open()
    }
}

/// The metric label for the answer to a reveal.
fn outcome(answer: &Result<RecoverResponse, ServiceError>) -> RevealOutcome {
    let error = match answer {
        Ok(revealed) if revealed.audit_sequence == 0 => return RevealOutcome::Degraded,
        Ok(_) => return RevealOutcome::Granted,
        Err(error) => error,
    };
    match error.kind() {
        ErrorKind::InvalidArgument => RevealOutcome::Invalid,
        ErrorKind::NotFound => RevealOutcome::NotFound,
        ErrorKind::PermissionDenied | ErrorKind::Unauthenticated => RevealOutcome::Denied,
        ErrorKind::ResourceExhausted | ErrorKind::Unavailable => RevealOutcome::Unavailable,
        _ => RevealOutcome::Failed,
    }
}

impl Service {
    async fn find_keys(&self, caller: &Caller, request: FindRequest) -> Result<FindResponse, ServiceError> {
        // Also if this replica has a match: the newest key of the machine may be missing.
        if self.has_no_leader()
            && !wire::wants_quorum(request.consistency)?
            && let Some(found) = Box::pin(self.find_ahead(caller, &request)).await
        {
            return Ok(found);
        }
        self.find_here(caller, request).await
    }

    pub(super) async fn find_here(
        &self,
        caller: &Caller,
        request: FindRequest,
    ) -> Result<FindResponse, ServiceError> {
        let mut query = wire::query(&request)?;
        // The help desk learns the user's name from the person who calls, not from this answer.
        query.names_asked_only = must_name_user(caller.identity.role);
        // An end user finds only the keys that they may have.
        if let Some(own) = caller.identity.user() {
            query = query.seen_by(own);
        }
        self.node.wait_applied(request.min_index).await?;
        // Before the rows are read, so that they are at least as fresh.
        let freshness = self.fresh(request.consistency).await?;
        if query.user.is_some() || query.seen_by.is_some() {
            query.domains = policy::policy(&self.node.view()?).map_err(NodeError::from)?.domains;
        }
        let members = caller.source.members(&self.node.view()?)?;
        let (found, lost_machines) = self.run_query(query, members).await?;
        Ok(FindResponse {
            keys: found.keys.into_iter().map(wire::key).collect(),
            truncated: found.truncated,
            lost_machines,
            incomplete: !freshness.leader_known && !wire::wants_quorum(request.consistency)?,
            freshness: Some(freshness),
        })
    }

    /// Runs a query, and also returns the lost machines among those found. Most queries ask for one key, which takes less
    /// time than handing the query to another thread.
    async fn run_query(&self, query: Query, members: Members) -> Result<(FoundKeys, Vec<String>), NodeError> {
        let with_losses = |view: &View, found: FoundKeys| {
            let machines = BTreeSet::from_iter(found.keys.iter().map(|found| &found.key.machine));
            let lost =
                Vec::from_iter(machines.into_iter().filter(|id| is_lost(view, id)).map(ToString::to_string));
            (found, lost)
        };
        let brief = query.clone();
        // A limited role may pass over many rows of other machines.
        if !members.is_limited()
            && let Some(found) = self
                .node
                .read_briefly(move |node| {
                    let view = node.view()?;
                    Ok(search::find_briefly_at(&view, &brief, now())?.map(|found| with_losses(&view, found)))
                })
                .await?
        {
            return Ok(found);
        }
        self.read_state(move |view| {
            Ok(with_losses(view, search::find_at(&members.over(view), &query, now())?))
        })
        .await
    }

    /// Audits a reveal through a quorum, then returns the key.
    pub(super) async fn reveal(
        &self,
        caller: &Caller,
        (asked, is_escalated): (RecoverRequest, bool),
        hop: Hop,
    ) -> Result<RecoverResponse, ServiceError> {
        let denied = self.authorize_or_deny(caller, Operation::Recover)?;
        let began = Instant::now();
        let (wants_package, parsed) = (asked.package, wire::reveal(&asked));
        let (request, reveal) = parsed.map_err(|invalid| denied.clone().unwrap_or_else(|| invalid.into()))?;
        if let Some(denied) = denied {
            self.record_denial(caller.clone(), request, Action::Reveal(reveal)).await;
            return Err(denied);
        }
        self.check_opens(caller, (&reveal, is_escalated), wants_package).await?;
        let action = if is_escalated { Action::Escalate } else { Action::Reveal };
        let command = caller.command(request, action(reveal.clone()));
        // Then the others are surveyed during the wait. After it, a survey may cost the client its patience.
        let is_surveyed = self.has_no_leader();
        let committed = match self.commit_reveal(&command, hop).await? {
            Ok(committed) => committed,

            Err(no_quorum) => {
                if hop == Hop::First
                    && (is_surveyed || self.would_deny(caller, &reveal, false).await?)
                    && let Some(answer) =
                        Box::pin(self.reveal_ahead(caller, (&asked, is_escalated), began.elapsed())).await
                {
                    return answer;
                }
                return self.reveal_without_quorum(&command, wants_package, no_quorum).await;
            }
        };
        let revealed = match committed.reply {
            Reply::Revealed(revealed) => revealed,
            Reply::ApprovalAsked(request) => {
                return Err(Box::pin(self.needs_approval(&request, committed.position.index, began)).await);
            }
            Reply::Refused(refusal) => return Err(ServiceError::refused(refusal, committed.denial)),
            other => return Err(unexpected(&other)),
        };
        if let Some(behind) = self.apply_unless_cut_off(revealed.position.index, began).await? {
            // The id may have gone to another secret in the entries that this replica lacks. So its own copy is
            // shown only as a last resort, and only if its own state allows that too.
            if hop == Hop::First
                && let Some(answer) =
                    Box::pin(self.reveal_ahead(caller, (&asked, is_escalated), Duration::ZERO)).await
            {
                return answer;
            }
            // A denial would contradict the record of the quorum.
            if is_escalated || self.would_deny(caller, &reveal, false).await? {
                return Err(behind.into());
            }
            return self.reveal_without_quorum(&command, wants_package, behind).await;
        }
        Box::pin(self.check_still_valid(caller)).await?;
        let freshness = wire::freshness(&self.node, "quorum");
        let key = self.sealed_key(revealed.key_id).await?;
        let key = self.unless_refiled(key, revealed.position.index)?;
        let allowed = AllowedReveal {
            by: caller.identity.clone(),
            reveal,
            wants_package,
            at: revealed.at,
            position: revealed.position,
            on_record: OnRecord::Audit(revealed.audit_sequence),
        };
        let response = self.disclose(key, allowed, freshness).await?;
        tracing::info!(key_id = %revealed.key_id, audit_sequence = revealed.audit_sequence, "revealed");
        Ok(response)
    }

    /// The answer to a reveal that the entry at `index` makes wait. The hint says why it needs approval.
    async fn needs_approval(&self, asked: &ApprovalAsked, index: u64, began: Instant) -> ServiceError {
        let request = async {
            self.apply_unless_cut_off(index, began).await.ok()?;
            approvals::reveal_request(&self.node.view().ok()?, asked.approval).ok()?
        };
        let waits = error::needs_approval(asked);
        let Some(request) = request.await else { return waits };
        self.with_causes(waits, &request, false)
    }

    /// As [`Service::needs_approval`], for a request that was made without a quorum.
    fn needs_approval_alone(&self, asked: &DegradedAsk) -> ServiceError {
        self.with_causes(error::needs_approval_alone(asked), &asked.to_approval(), true)
    }

    fn with_causes(&self, waits: ServiceError, request: &Approval, is_degraded: bool) -> ServiceError {
        let why = self.node.view().ok().and_then(|view| {
            let causes = ApprovalCause::of(&view, &policy::policy(&view).ok()?, request, is_degraded);
            ApprovalCause::sentence(&ApprovalCause::for_requester(causes))
        });
        let Some(why) = why else { return waits };
        let hint = format!("{why}; {}", waits.hint().unwrap_or_default());
        waits.with_hint(&hint)
    }

    /// Commits a reveal. The inner error says that there is no quorum.
    async fn commit_reveal(
        &self,
        command: &Command,
        hop: Hop,
    ) -> Result<Result<Committed, NodeError>, ServiceError> {
        let has_no_leader = self.has_no_leader();
        let reaches_nobody = || Box::pin(self.reaches_nobody());
        if has_no_leader && skips_quorum(hop, self.node.quorum_age(), reaches_nobody).await {
            return Ok(Err(NodeError::NoQuorum(self.reveal_timeout)));
        }
        let commit = async {
            // With this policy, a quorum grants a reveal at once, but a single node only after an approval. If
            // the request were proposed first, it could still be granted after its caller was told to have it
            // approved.
            if self.approves_without_quorum()?
                && let Some(no_quorum) = self.no_quorum().await?
            {
                return Ok(Err(no_quorum));
            }
            match self.node.propose_within(command, self.reveal_timeout).await {
                Err(error @ (NodeError::NoQuorum(_) | NodeError::Unconfirmed(_))) => Ok(Err(error)),
                committed => Ok(Ok(committed?)),
            }
        };
        if !has_no_leader {
            return commit.await;
        }
        // During the wait, because a client leaves little time after it.
        tokio::join!(commit, Box::pin(self.node_ahead(Duration::ZERO))).0
    }

    /// Waits until the entry at `index` is applied. Gives up with the reason if the time of a reveal that `began`
    /// then is over, and no leader sends entries: this node can call the leader, but cannot be called.
    async fn apply_unless_cut_off(&self, index: u64, began: Instant) -> Result<Option<NodeError>, NodeError> {
        let mut applied = pin!(self.node.wait_applied(index));
        match timeout_at(began + self.reveal_timeout, &mut applied).await {
            Ok(applied) => applied.map(|()| None),
            Err(_) if self.has_no_leader() => {
                Ok(Some(NodeError::Behind { applied: self.node.applied(), wanted: index }))
            }
            Err(_) => applied.await.map(|()| None),
        }
    }

    /// `key`, unless its id has gone to another secret or machine since the entry at `index` allowed the reveal.
    fn unless_refiled(&self, key: Option<SealedKey>, index: u64) -> Result<SealedKey, ServiceError> {
        let key = key.ok_or_else(error::key_changed)?;
        let sources = KeySources::read(&self.node.view()?, key.key.id).map_err(NodeError::from)?;
        if sources.refiled_at > index { Err(error::key_changed()) } else { Ok(key) }
    }

    /// Writes a reveal to this node's journal, because of `no_quorum`, then returns the key.
    async fn reveal_without_quorum(
        &self,
        command: &Command,
        wants_package: bool,
        no_quorum: NodeError,
    ) -> Result<RecoverResponse, ServiceError> {
        let (entry, denial, freshness) = self.decide_without_quorum(command, no_quorum).await?;
        let granted = match entry.what {
            JournalEvent::Reveal(reveal) => reveal,
            JournalEvent::ApprovalAsked(request) => return Err(self.needs_approval_alone(&request)),
            JournalEvent::ApprovalDecided(_) => {
                return Err(ServiceError::bug("the node recorded this reveal as an approval decision"));
            }
        };
        if let Some(refusal) = granted.denied {
            return Err(error::degraded_reveal(refusal, denial, freshness.node));
        }
        let Some(key) = self.sealed_key(granted.key_id).await? else {
            // Another node answered this very request and told this one, which lags behind and does not have
            // the key yet.
            let absent = Refusal::unknown_key(granted.key_id);
            return Err(error::degraded_reveal(absent, None, freshness.node));
        };
        let key = self.unless_refiled(Some(key), granted.knowledge.position.index)?;
        let allowed = AllowedReveal {
            by: granted.by,
            reveal: Reveal { key_id: granted.key_id, user: granted.user, reason: granted.reason },
            wants_package,
            at: granted.at,
            position: granted.knowledge.position,
            on_record: OnRecord::Journal(entry.place),
        };
        self.disclose(key, allowed, freshness).await
    }

    /// Whether the policy demands an approval for every reveal without a quorum.
    fn approves_without_quorum(&self) -> Result<bool, NodeError> {
        let policy = policy::policy(&self.node.view()?)?;
        Ok(policy.without_quorum == WithoutQuorum::Approve)
    }

    /// Whether this node has had no contact with a quorum for more than `time`.
    pub(super) fn is_alone_for(&self, time: Duration) -> bool {
        self.has_no_leader() && self.node.freshness().quorum_age.is_some_and(|age| age > time)
    }

    /// Checks for a quorum. Returns the error if none answers within the time that a reveal waits for one.
    pub(super) async fn no_quorum(&self) -> Result<Option<NodeError>, ServiceError> {
        self.confirmed_index().await.map(Result::err)
    }

    /// The last entry that a quorum confirms, or why there is no quorum.
    pub(super) async fn confirmed_index(&self) -> Result<Result<u64, NodeError>, ServiceError> {
        match timeout(self.reveal_timeout, self.node.read_index()).await {
            Ok(Ok(index)) => Ok(Ok(index)),
            Ok(Err(error)) if !matches!(*error, NodeError::NoQuorum(_)) => Err(error::shared(error)),
            Ok(Err(_)) | Err(_) => Ok(Err(NodeError::NoQuorum(self.reveal_timeout))),
        }
    }

    /// Decides `command` at this node alone, because of `no_quorum`, and writes the decision to its journal.
    /// Also returns the rule behind a denial, and the freshness of the state it was decided by.
    pub(super) async fn decide_without_quorum(
        &self,
        command: &Command,
        no_quorum: NodeError,
    ) -> Result<(JournalEntry, Option<Denial>, Freshness), ServiceError> {
        // These were checked before, but may have changed during the wait for a quorum.
        self.refuse_if_removed()?;
        self.refuse_in_quarantine()?;
        self.node.cluster()?.ok_or(NodeError::NoCluster)?;
        let freshness = wire::freshness(&self.node, "degraded");
        let (outcome, denial) = self.node.maintenance.degraded_reveals.decide(command).await?;
        match outcome {
            DegradedOutcome::Closed => Err(no_quorum.into()),
            // By the policy that this node has: another node may have a newer one.
            DegradedOutcome::Refused(refusal) => Err(ServiceError::refused(refusal, denial).degraded()),
            DegradedOutcome::Waits(request) => Err(self.needs_approval_alone(&request)),
            DegradedOutcome::Journalled(entry) => Ok((*entry, denial, freshness)),
        }
    }

    /// A key of this replica.
    pub(super) async fn sealed_key(&self, key_id: KeyId) -> Result<Option<SealedKey>, NodeError> {
        let read = move |node: &Consensus| {
            let view = node.view()?;
            let Some(key) = computers::key(&view, key_id)? else { return Ok(None) };
            let keyring = node.keyring_in(&view)?;
            Ok(Some(SealedKey { key, keyring }))
        };
        self.node.read_briefly(read).await
    }
}

#[cfg(test)]
mod tests;
