//! The rules by which a node without a quorum decides about reveals, and about the approvals that they need.
//!
//! They are those of apply. The node applies them to its replica and to the journal entries that are not on
//! record there.

use strongroom_values::ids::{Identity, LogPosition, MachineId, RequestId, Timestamp};
use strongroom_values::refusal::Refusal;

use super::approvals::{asked_for, open_approvals, open_requests};
use super::many::{HeldLists, is_marked};
use super::{DegradedAsk, DegradedDecision, DegradedReveal, JournalEntry, JournalEvent, Knowledge, lookup};
use crate::approvals::reveal::{Approval, check_room_for, gone};
use crate::callers::denial::Denial;
use crate::callers::source::Source;
use crate::denials::{self, limit_denials};
use crate::people::setup;
use crate::policy::document::{Policy, WithoutQuorum};
use crate::reveals::approver::DecideApproval;
use crate::reveals::briefing::cannot_confirm;
use crate::reveals::decide::{
    self, Disclosure, Granted, RepeatLimit, RevealGrounds, RevealRequest, approval_matches,
};
use crate::reveals::tallies::{self, RevealTally};
use crate::state::{Rows, StateError};
use crate::{approvals, audit, cluster, policy};

/// Most requests for approval in a journal.
pub const ASKS_MAX: usize = 512;
/// Most of them that are one person's. This leaves space for others.
pub const ASKED_BY_ONE_MAX: usize = 32;

/// The journal entries that a node holds and that are not known to be on record.
#[derive(Debug, Clone, Copy)]
pub struct PendingEntries<'a> {
    /// Its own, in order. Entries are dropped from the front only.
    pub own: &'a [JournalEntry],
    /// Copies of other nodes' entries.
    pub from_peers: &'a [JournalEntry],
}

impl<'a> PendingEntries<'a> {
    fn all(self) -> impl Iterator<Item = &'a JournalEntry> {
        self.own.iter().chain(self.from_peers)
    }

    /// Who has asked for each approval in this node's own journal.
    fn askers(self) -> impl Iterator<Item = &'a Identity> {
        let events = self.own.iter().map(|entry| &entry.what);
        events.filter(|what| matches!(what, JournalEvent::ApprovalAsked(_))).map(JournalEvent::by)
    }

    /// The decision about a request, if there is one; this node's own comes first.
    fn of(self, request: RequestId) -> Option<&'a JournalEntry> {
        // A reveal that was repeated too late has a second entry.
        let latest =
            |entries: &'a [JournalEntry]| entries.iter().rfind(|entry| entry.what.request() == request);
        latest(self.own).or_else(|| latest(self.from_peers))
    }
}

/// The situation of a request that no quorum answers.
#[derive(Debug, Clone, Copy)]
pub struct Situation<'a> {
    /// The id of the request.
    pub request: RequestId,
    /// A random id, by which the second person names the request if it needs approval.
    pub drawn: RequestId,
    /// The deciding node, and the caller's network address and credential.
    pub source: &'a Source,
    /// Milliseconds since this node last knew of a quorum.
    pub quorum_age_ms: Option<u64>,
    /// The last entry of the log that this node has applied.
    pub position: LogPosition,
}

/// `Ok` is a new decision. It must be in the journal before it takes effect. `Err` is an answer that needs no new entry.
pub(crate) type Decision = Result<JournalEvent, DegradedOutcome>;

/// The answer of a node without a quorum.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum DegradedOutcome {
    /// This node decides nothing without a quorum: the policy forbids it, or it does not know the approval.
    Closed,
    /// The decision is in the journal. If it is a reveal that was granted, the key may be shown.
    Journalled(Box<JournalEntry>),
    /// Malformed, or in conflict with an earlier request. Nothing is added to the journal.
    Refused(Refusal),
    /// The same request was made before, here or at another node, and must be approved there. Nothing is
    /// added to the journal.
    Waits(Box<DegradedAsk>),
}

/// Decides about a reveal without a quorum. If a rule denies it, that rule is left in `denial`.
///
/// # Errors
/// [`StateError`] if the storage fails.
pub fn judge_reveal(
    rows: &dyn Rows,
    pending: &PendingEntries<'_>,
    situation: &Situation<'_>,
    asked: &RevealRequest<'_>,
    denial: &mut Option<Denial>,
) -> Result<Decision, StateError> {
    if is_marked(situation.request, asked.key_id) {
        let why = format!("the request ID {} is reserved. Use a new random ID", situation.request);
        return Ok(Err(DegradedOutcome::Refused(Refusal::Conflict(why))));
    }
    // A client takes a denial without a quorum to the next node, which may have the key.
    let is_denied_by_one_behind = |reveal: &DegradedReveal| {
        reveal.denied.is_some()
            && reveal.source.node != situation.source.node
            && reveal.knowledge.position.index < situation.position.index
    };
    let before = match pending.of(situation.request) {
        // The reveals of a node that left go on record, and get nobody a key here.
        Some(entry) if cluster::has_departed(rows, entry.what.source().node)? => None,
        Some(entry) if is_outdated(rows, pending, situation, entry, asked)? => None,
        Some(entry) if entry.what.reveal().is_some_and(is_denied_by_one_behind) => None,
        before => before,
    };
    let elsewhere = before.and_then(|before| before.what.asked_elsewhere(situation));
    if let Some(before) = before
        && (elsewhere.is_none() || !before.what.is_of_reveal(asked))
    {
        return Ok(Err(repeated(before, before.what.is_of_reveal(asked))));
    }
    let Some(grounds) = Grounds::read(rows, pending, situation, asked.at)? else {
        return Ok(Err(DegradedOutcome::Closed));
    };
    if let Err(invalid) = grounds.policy.reasons.admit(asked.reason) {
        return Ok(Err(DegradedOutcome::Refused(invalid.into())));
    }
    if let Err(limit) = grounds.check_denials(rows, asked.by)? {
        *denial = Some(limit);
        return Ok(Err(DegradedOutcome::Refused(limit.into())));
    }
    let open = open_approvals(rows, pending.own, grounds.at)?;
    let waiting = open.iter().find(|approval| {
        approval.key_id == asked.key_id
            && approval_matches(approval, &RevealRequest { at: grounds.at, ..*asked })
    });
    // An entry does not say what its approver overrules. As long as the state is the same, that is what it denies now.
    let is_appealed = waiting
        .and_then(|approval| asked_for(pending.own, approval.id))
        .is_some_and(|ask| ask.knowledge.position == situation.position);
    let asked = RevealRequest { at: grounds.at, is_escalated: asked.is_escalated || is_appealed, ..*asked };
    let reveal_grounds = RevealGrounds {
        policy: &grounds.policy,
        members: situation.source.members(rows)?,
        person: grounds.tally(rows, Some(asked.by.person()))?,
        cluster: grounds.tally(rows, None)?,
        always_approve: grounds.policy.without_quorum == WithoutQuorum::Approve,
    };
    let reveal = |machine, denied, approval| {
        Ok(Ok(JournalEvent::Reveal(DegradedReveal {
            request: situation.request,
            at: grounds.at,
            by: asked.by.clone(),
            source: situation.source.recorded(),
            key_id: asked.key_id,
            machine,
            user: asked.user.cloned(),
            reason: asked.reason.to_owned(),
            denied,
            approval,
            knowledge: grounds.knowledge,
        })))
    };
    let (decision, cause) = decide::judge(rows, &reveal_grounds, &asked)?;
    let machine = match decision {
        Disclosure::Granted(granted) => {
            let Granted { key, approval, .. } = *granted;
            if !approval.as_ref().is_some_and(|approval| grounds.is_used(approval)) {
                return reveal(Some(key.machine), None, approval.map(|approval| approval.id));
            }
            key.machine
        }
        // A request that waits under the quorum can only be granted there.
        Disclosure::NeedsApproval { key, .. } => key.machine,
        Disclosure::Denied { refusal, machine, .. } => {
            *denial = cause;
            return reveal(machine, Some(refusal), None);
        }
    };
    let waiting = waiting.filter(|_| is_appealed || matches!(cause, None | Some(Denial::Limit { .. })));
    if let Some(approval) = waiting.filter(|approval| grounds.policy.grants(approval)) {
        return reveal(Some(machine), None, Some(approval.id));
    }
    // It waits here, or the caller repeats at this node what another one has answered.
    let before = waiting.and_then(|approval| asked_for(pending.own, approval.id)).or(elsewhere);
    Ok(match before {
        Some(ask) => Err(DegradedOutcome::Waits(Box::new(ask.clone()))),
        None => check_room_for(asked.by, &open, (pending.askers(), ASKS_MAX))
            .map_err(DegradedOutcome::Refused)
            .and_then(|()| grounds.ask(pending, situation, &asked, machine)),
    })
}

/// Decides for a second person, `by`, about a reveal that was asked for at this node without a quorum.
/// Returns the same as [`judge_reveal`].
///
/// # Errors
/// [`StateError`] if the storage fails.
pub fn judge_approval(
    rows: &dyn Rows,
    pending: &PendingEntries<'_>,
    situation: &Situation<'_>,
    by: &Identity,
    at: Timestamp,
    decide: &DecideApproval,
    denial: &mut Option<Denial>,
) -> Result<Decision, StateError> {
    judge_decision(rows, (pending, &HeldLists::default()), situation, (by, at), decide, denial)
}

/// As [`judge_approval`], also about a request for many keys. Nobody decides about a list that this node no longer has.
///
/// # Errors
/// [`StateError`] if the storage fails.
pub fn judge_decision(
    rows: &dyn Rows,
    (pending, lists): (&PendingEntries<'_>, &HeldLists),
    situation: &Situation<'_>,
    (by, at): (&Identity, Timestamp),
    decide: &DecideApproval,
    denial: &mut Option<Denial>,
) -> Result<Decision, StateError> {
    if let Some(before) = pending.of(situation.request) {
        return Ok(Err(repeated(before, before.what.is_of_decision(by, decide))));
    }
    let Some(known) = asked_for(pending.own, decide.approval) else {
        return Ok(Err(DegradedOutcome::Closed));
    };
    let Some(grounds) = Grounds::read(rows, pending, situation, at)? else {
        return Ok(Err(DegradedOutcome::Closed));
    };
    // The other nodes may know that the computer is lost, or has changed hands.
    if decide.confirms_user {
        return Ok(Err(DegradedOutcome::Refused(cannot_confirm("the cluster has no quorum"))));
    }
    if let Err(limit) = grounds.check_denials(rows, by)? {
        *denial = Some(limit);
        return Ok(Err(DegradedOutcome::Refused(limit.into())));
    }
    let (open, members) = (open_requests(rows, pending.own, grounds.at)?, situation.source.members(rows)?);
    let is_in_scope = if known.is_of_many() {
        let mut held = lists.open(rows, pending.own, grounds.at)?.into_iter();
        let many = held.find(|many| many.request.id == known.approval);
        many.map_or(Ok(false), |many| many.is_within(rows, &members))?
    } else {
        members.may_decide(rows, known.key_id)?
    };
    let withdraws = known.is_of_many() && !decide.granted && known.by.person() == by.person();
    let counts = if decide.granted { setup::check_credential(rows, situation.source)? } else { Ok(()) };
    let denied = match open.iter().find(|asked| asked.id == decide.approval && is_in_scope) {
        None => Some(gone(decide.approval)),
        Some(_) if withdraws => None,
        Some(asked) => match grounds.policy.may_approve(by, &asked.asked_by.person()).and(counts) {
            Err(refusal) => Some(refusal),
            Ok(()) if decide.granted && grounds.policy.grants(asked) => {
                let why = format!(
                    "request {} is already approved. The person who asked can now fetch the key",
                    decide.approval
                );
                return Ok(Err(DegradedOutcome::Refused(Refusal::Conflict(why))));
            }
            Ok(()) => None,
        },
    };
    Ok(Ok(JournalEvent::ApprovalDecided(DegradedDecision {
        request: situation.request,
        at: grounds.at,
        by: by.clone(),
        source: situation.source.recorded(),
        approval: decide.approval,
        key_id: known.key_id,
        asked_by: known.by.clone(),
        granted: decide.granted,
        denied,
        knowledge: grounds.knowledge,
    })))
}

/// Whether `entry` showed the key for this very request, and that may not be repeated any more.
fn is_outdated(
    rows: &dyn Rows,
    pending: &PendingEntries<'_>,
    situation: &Situation<'_>,
    entry: &JournalEntry,
    asked: &RevealRequest<'_>,
) -> Result<bool, StateError> {
    let shown = entry.what.reveal().filter(|reveal| reveal.was_shown() && entry.what.is_of_reveal(asked));
    let Some(shown) = shown else { return Ok(false) };
    let ask = shown
        .approval
        .and_then(|id| asked_for(pending.own, id).or_else(|| asked_for(pending.from_peers, id)));
    let at = asked.at.max(audit::heads(rows)?.last_stamp);
    let (position, asked) = (shown.knowledge.position, RevealRequest { at, ..*asked });
    let was_overruled = shown.approval.is_some() && position == situation.position;
    Ok(!shown.repeat_limit(rows, ask)?.allows(rows, &asked, position.index, was_overruled)?)
}

impl DegradedReveal {
    /// How long this reveal may be repeated. `ask` is its request for approval, if a journal has that.
    pub(crate) fn repeat_limit(
        &self,
        rows: &dyn Rows,
        ask: Option<&DegradedAsk>,
    ) -> Result<RepeatLimit, StateError> {
        let approved_until = match (self.approval, ask) {
            (None, _) => None,
            (_, Some(ask)) => Some(ask.expires_at),
            // An approval whose end is not known counts as ended.
            (Some(id), None) => {
                Some(approvals::reveal_request(rows, id)?.map_or(self.at, |known| known.expires_at))
            }
        };
        Ok(RepeatLimit { shown_at: self.at, approved_until, policy_version: self.knowledge.policy_version })
    }
}

/// The answer to a request whose id was used before, for the same request or for another one.
fn repeated(before: &JournalEntry, is_same: bool) -> DegradedOutcome {
    if is_same {
        return DegradedOutcome::Journalled(Box::new(before.clone()));
    }
    let request = before.what.request();
    let why = format!(
        "the request ID {request} was already used for a different request. Use a new ID (or idempotency \
         key) for each new request"
    );
    DegradedOutcome::Refused(Refusal::Conflict(why))
}

impl JournalEvent {
    /// The request for approval, if this is one that another node journalled. This node may journal its own.
    fn asked_elsewhere(&self, situation: &Situation<'_>) -> Option<&DegradedAsk> {
        match self {
            Self::ApprovalAsked(ask) => Some(ask).filter(|ask| ask.source.node != situation.source.node),
            Self::ApprovalDecided(_) | Self::Reveal(_) => None,
        }
    }

    /// Whether this decision was about the same reveal: then the caller retries.
    fn is_of_reveal(&self, asked: &RevealRequest<'_>) -> bool {
        match self {
            Self::Reveal(DegradedReveal { by, key_id, user, reason, .. }) => {
                by == asked.by
                    && *key_id == asked.key_id
                    && user.as_ref() == asked.user
                    && reason == asked.reason
            }
            Self::ApprovalAsked(ask) => ask.is_for(asked),
            Self::ApprovalDecided(_) => false,
        }
    }

    fn is_of_decision(&self, by: &Identity, decide: &DecideApproval) -> bool {
        matches!(self, Self::ApprovalDecided(before)
            if before.by == *by && before.approval == decide.approval && before.granted == decide.granted)
    }
}

impl DegradedAsk {
    /// Whether this is the same request. The reason and the user must be the same, since they are approved
    /// too.
    fn is_for(&self, asked: &RevealRequest<'_>) -> bool {
        self.by == *asked.by
            && self.key_id == asked.key_id
            && self.user.as_ref() == asked.user
            && self.reason == asked.reason
    }
}

/// What a decision is based on.
pub(super) struct Grounds<'a> {
    pub policy: Policy,
    pub knowledge: Knowledge,
    /// Decisions in journals that are not on record in this replica, except the keys of requests for many.
    unrecorded: Vec<&'a JournalEvent>,
    pub at: Timestamp,
}

impl<'a> Grounds<'a> {
    /// `None` if the policy forbids decisions without a quorum.
    pub fn read(
        rows: &dyn Rows,
        pending: &PendingEntries<'a>,
        situation: &Situation<'_>,
        at: Timestamp,
    ) -> Result<Option<Self>, StateError> {
        let (policy, policy_version) = match policy::policy_record(rows)? {
            Some(record) => (Policy::stored(&record.policy)?, record.version),
            None => (Policy::default(), 0),
        };
        if policy.without_quorum == WithoutQuorum::Deny {
            return Ok(None);
        }
        let single = pending.all().filter(|entry| !entry.what.is_one_of_many());
        let unrecorded =
            Vec::from_iter(lookup::unreconciled(rows, single)?.into_iter().map(|entry| &entry.what));
        // Setting this node's clock back must not shorten a limit or revive an approval. Times of other nodes
        // do not count: a clock that runs ahead there would expire limits and approvals here.
        let own = unrecorded.iter().filter(|event| event.source().node == situation.source.node);
        let last = own.map(|event| event.at()).max().unwrap_or_default();
        let at = at.max(audit::heads(rows)?.last_stamp).max(last);
        let Situation { position, quorum_age_ms, .. } = *situation;
        let knowledge = Knowledge { position, quorum_age_ms, policy_version };
        Ok(Some(Self { policy, knowledge, unrecorded, at }))
    }

    /// Recent reveals to `person`, or to everybody, including those in journals.
    fn tally(&self, rows: &dyn Rows, person: Option<String>) -> Result<RevealTally, StateError> {
        let mut tally = tallies::reveal_tally(rows, person)?;
        for reveal in self.unrecorded.iter().filter_map(|event| event.reveal()) {
            let counts = tally.person.as_ref().is_none_or(|person| reveal.by.person() == *person);
            if reveal.was_shown() && counts {
                tally.slots.count_late(reveal.at, self.at);
            }
        }
        Ok(tally)
    }

    /// As apply does, but with the denials in journals. A refusal here leaves no trace.
    pub fn check_denials(&self, rows: &dyn Rows, by: &Identity) -> Result<Result<(), Denial>, StateError> {
        let person = by.person();
        let mut denied = denials::tally(rows, &person)?.slots;
        let unrecorded = self.unrecorded.iter().filter(|event| event.is_denial());
        for event in unrecorded.filter(|event| event.by().person() == person) {
            denied.count_late(event.at(), self.at);
        }
        Ok(limit_denials(&denied, self.at))
    }

    /// Whether a journalled reveal used this approval, which was given under a quorum.
    fn is_used(&self, approval: &Approval) -> bool {
        let mut reveals = self.unrecorded.iter().filter_map(|event| event.reveal());
        reveals.any(|reveal| reveal.approval == Some(approval.id))
    }

    pub fn ask(
        &self,
        pending: &PendingEntries<'_>,
        situation: &Situation<'_>,
        asked: &RevealRequest<'_>,
        machine: MachineId,
    ) -> Result<JournalEvent, DegradedOutcome> {
        let person = asked.by.person();

        if pending.askers().filter(|by| by.person() == person).count() >= ASKED_BY_ONE_MAX {
            return Err(DegradedOutcome::Refused(Refusal::Conflict(format!(
                "you have requested {ASKED_BY_ONE_MAX} approvals since the cluster lost its quorum, which \
                 is the limit for one person. Ask a colleague to make this request"
            ))));
        }
        Ok(JournalEvent::ApprovalAsked(DegradedAsk {
            request: situation.request,
            at: self.at,
            by: asked.by.clone(),
            source: situation.source.recorded(),
            approval: situation.drawn,
            key_id: asked.key_id,
            machine,
            user: asked.user.cloned(),
            reason: asked.reason.to_owned(),
            expires_at: Timestamp(self.at.0 + u64::from(self.policy.approval.expires_minutes) * 60_000),
            knowledge: self.knowledge,
        }))
    }
}
