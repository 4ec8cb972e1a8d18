//! Commits what a node decided without a quorum and wrote to its journal. One log entry writes the audit record, marks
//! the key as disclosed, makes its rotation due and counts the reveal towards the limits.
//!
//! Each journal entry is recorded once, whoever proposes it and however often. Entries are identified by their hash: a
//! journal that was restored from an older copy can have two entries with one number, and both are recorded.
//!
//! The same request may also have been committed, because the node proposed it before it gave up waiting, or because
//! the caller went on to another node.
//!
//! - If the reveal is already audited, only a link to the journal entry is added, and nothing counts twice.
//! - If the request is committed later, it gets the reply that is remembered here. A denial is the exception, since a
//!   quorum may have newer state: the request is decided again, and is audited if it is then granted.
//!
//! Approvals that were given without a quorum are audited and have no other effect: see
//! [`approvals`](super::approvals).

use strongroom_values::ids::{ClusterName, Invalid, JournalPlace};

use super::{DegradedReveal, JournalEntry, JournalEvent, REFUSAL_MAX_BYTES, ReconciledEntry, lookup};
use crate::approvals::reveal::Approval;
use crate::audit::Record;
use crate::callers::Operation;
use crate::callers::source::check_source;
use crate::compliance::upload::agents;
use crate::context::requests::Retry;
use crate::context::{ApplyError, Context};
use crate::filing::copies;
use crate::keys::sources::KeySources;
use crate::policy::reason;
use crate::reveals::decide::{REPEAT_MAX_MS, RepeatLimit};
use crate::reveals::many::commands;
use crate::reveals::record::{self, EarlierReveal};
use crate::reveals::{Reveal, RevealEvent, Revealed, approval};
use crate::state::rows::number_key;
use crate::state::{RowsExt as _, StateError, StateExt as _};
use crate::{cluster, computers};

/// Records an entry of a journal, which is of this cluster or of one that it has replaced. Returns the sequence of its
/// audit record: `None` for a denial if the same request was committed and denied as well.
pub(crate) fn apply(
    context: &mut Context<'_>,
    entry: &JournalEntry,
    is_of_this_cluster: bool,
) -> Result<Option<u64>, ApplyError> {
    context.check_role(Operation::Reconcile, "reconcile journals")?;
    record_once(context, entry, is_of_this_cluster)
}

/// Records `entry` unless it is already recorded. The caller must have checked the role.
pub(crate) fn record_once(
    context: &mut Context<'_>,
    entry: &JournalEntry,
    is_of_this_cluster: bool,
) -> Result<Option<u64>, ApplyError> {
    check(entry, &context.by().cluster)?;
    if let Some(reconciled) = lookup::reconciled(context.state, entry)? {
        return Ok(reconciled.audit_sequence);
    }
    let place = entry.place;
    let audit_sequence = match &entry.what {
        JournalEvent::Reveal(reveal) => apply_reveal(context, place, reveal, is_of_this_cluster)?,
        JournalEvent::ApprovalAsked(ask) => {
            Some(context.audit(RevealEvent::ApprovalAskReconciled { place, ask: Box::new(ask.clone()) }))
        }
        JournalEvent::ApprovalDecided(decision) => {
            if decision.grants_many() {
                commands::note_grant(context, decision.approval, &decision.by)?;
            }
            let decision = Box::new(decision.clone());
            Some(context.audit(RevealEvent::ApprovalDecisionReconciled { place, decision }))
        }
    };
    context.state.put(&ReconciledEntry { place, hash: entry.hash(), audit_sequence });
    Ok(audit_sequence)
}

/// Records a reveal, and returns the sequence number of its audit record; `None` if it was denied, and the same request
/// was also committed and denied.
fn apply_reveal(
    context: &mut Context<'_>,
    place: JournalPlace,
    reveal: &DegradedReveal,
    is_of_this_cluster: bool,
) -> Result<Option<u64>, StateError> {
    // The request that would have been committed, had there been a quorum.
    let DegradedReveal { request, at, by, key_id, user, reason, .. } = reveal.clone();
    let retry = Reveal { key_id, user, reason }.retry(request, &by);
    let remembered = match retry.outcome(context.state)? {
        Some(Ok(earlier @ EarlierReveal::Shown { limit, .. })) => {
            // The journalled or the committed reveal may have come first. If they are too far apart, they count as two.
            // The node's clock may be ahead, but the key was shown before this command.
            let at = at.min(context.at);
            let is_same = limit.covers(at, reveal.knowledge.policy_version)
                && limit.shown_at.0 <= at.0.saturating_add(REPEAT_MAX_MS);
            is_same.then_some(Ok(earlier))
        }
        other => other,
    };
    // A reveal of a replaced cluster can arrive twice: from one node's journal, and from another node's audit trail.
    if let Some(Ok(EarlierReveal::Audited(Some(sequence)))) = remembered
        && !is_of_this_cluster
        && let Some(Record { event, .. }) = context.state.row(&number_key(sequence))?
        && let RevealEvent::RevealReconciled { reveal: recorded, .. } = event
        && *recorded == *reveal
    {
        return Ok(Some(sequence));
    }
    let audit_sequence = match remembered {
        Some(Err(_)) if !reveal.was_shown() => return Ok(None),
        Some(Ok(EarlierReveal::Shown { shown, .. })) if reveal.was_shown() => {
            context.audit(RevealEvent::RevealRepeated {
                place,
                key_id,
                node: reveal.source.node,
                at,
                audit_sequence: shown.audit_sequence,
            })
        }
        _ => record_reveal(context, place, reveal, &retry, is_of_this_cluster)?,
    };
    if reveal.was_shown() && !reveal.is_one_of_many() {
        approval::note_degraded_use(context, reveal, audit_sequence)?;
    }
    Ok(Some(audit_sequence))
}

fn record_reveal(
    context: &mut Context<'_>,
    place: JournalPlace,
    reveal: &DegradedReveal,
    retry: &Retry,
    is_of_this_cluster: bool,
) -> Result<u64, StateError> {
    let limit = reveal.repeat_limit(context.state, None)?;
    let is_single = !reveal.is_one_of_many();
    if !is_single {
        commands::note_journalled(context, reveal)?;
    } else if let Some(id) = reveal.approval {
        let approval: Option<Approval> =
            context.state.row(&Approval::row_key(reveal.key_id, &reveal.by.person()))?;
        // The approval is gone if it has expired since, or was used on both sides of a partition.
        if let Some(approval) = approval.filter(|approval| approval.id == id) {
            approval::use_up(context, &approval);
        }
    }
    let audit_sequence =
        context.audit(RevealEvent::RevealReconciled { place, reveal: Box::new(reveal.clone()) });
    let mut earlier = EarlierReveal::Audited(Some(audit_sequence));
    if reveal.was_shown() {
        // The node's clock may be ahead, but the key was shown before this command.
        let shown_at = reveal.at.min(context.at);
        // The key may be missing, if the cluster was recovered on a node with an older state.
        let sources = KeySources::read(context.state, reveal.key_id)?;
        // If the id has gone to another secret since, the node may have shown a key that is now one of its rivals.
        let is_refiled = sources.refiled_at > reveal.knowledge.position.index;
        for id in [reveal.key_id].into_iter().chain(sources.rivals.into_iter().filter(|_| is_refiled)) {
            computers::key(context.state, id)?
                .map(|key| copies::disclose(context, &key, shown_at))
                .transpose()?;
        }
        // Reveals of a replaced cluster are not counted, or an old node could use up the limits and block everybody's
        // reveals.
        if is_of_this_cluster && is_single {
            record::count(context, &reveal.by, shown_at)?;
            if let Some(key) = computers::key(context.state, reveal.key_id)? {
                agents::note_reveal(context, &key, shown_at)?;
            }
        }
        // A removed node may still have a certificate, but no current data key. Its reveals are audited, but must not
        // get anybody a key: if the same request comes again, it is decided again.
        if is_of_this_cluster
            && is_single
            && !cluster::has_departed(context.state, reveal.source.node)?
            && !is_refiled
        {
            let (key_id, at, position) = (reveal.key_id, context.at, context.position);
            let limit = RepeatLimit { shown_at, ..limit };
            let shown = Revealed { key_id, audit_sequence, at, position };
            earlier = EarlierReveal::Shown { shown, limit, is_for_other_user: false };
        }
    }
    // The keys of a bulk reveal are not remembered: thousands of them would evict everybody else's requests.
    if is_single || !is_of_this_cluster {
        earlier.remember_for(context, retry)?;
    }
    Ok(audit_sequence)
}

/// Validates a journal entry. The entry comes from a node that decided alone, so this bounds what every replica must
/// store of it.
///
/// # Errors
/// [`Invalid`] if the entry is malformed. Such an entry can never be recorded.
pub fn check(entry: &JournalEntry, cluster: &ClusterName) -> Result<(), Invalid> {
    let invalid = |field: &str, expected: &str| Err(Invalid::new(format!("entry.{field}"), expected));
    let event = &entry.what;
    if entry.place.sequence == 0 {
        return invalid("sequence", "from 1");
    }
    if event.by().cluster != *cluster {
        return invalid("by", "an identity of this cluster");
    }
    check_source("entry.source", &event.source().clone().parsed())?;
    let (reason, denied) = match event {
        JournalEvent::Reveal(reveal) => (Some(&reveal.reason), reveal.denied.as_ref()),
        JournalEvent::ApprovalAsked(ask) => (Some(&ask.reason), None),
        JournalEvent::ApprovalDecided(decision) => (None, decision.denied.as_ref()),
    };
    if let Some(reason) = reason
        && reason::check_reason(reason)? != reason
    {
        return invalid("reason", "without white space around it");
    }
    if denied.is_some_and(|refusal| refusal.to_string().len() > REFUSAL_MAX_BYTES) {
        return Err(Invalid::new(
            "entry.denied",
            format!("The value is too long. Shorten it to at most {REFUSAL_MAX_BYTES} bytes."),
        ));
    }
    Ok(())
}
