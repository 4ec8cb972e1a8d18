//! Decisions about reveals whose denials are only text.

use crate::access::approvals::reveal::DecideApproval;
use crate::access::credentials::source::Source;
use crate::access::disclosure::{
    DenialCause, Disclosure, RevealGrounds, RevealRequest, judge, limit_denials,
};
use crate::audit::AuditEvent;
use crate::audit::journal::JournalEvent;
use crate::audit::journal::degraded::{
    DegradedOutcome, PendingEntries, Situation, judge_approval, judge_reveal,
};
use crate::latest;
use crate::state::{LogPosition, Rows, StateError};
use crate::values::ids::{Identity, RequestId, Timestamp};
use crate::values::refusal::Refusal;
use crate::values::tally::Slots;

impl DenialCause {
    /// The cause in the answer of a node. One before 0.3.0 sends no `code`, only the `message`.
    pub fn received(code: Option<&str>, message: &str) -> Option<Self> {
        code.map_or_else(|| Self::of(message), Self::from_code)
    }

    /// The cause of a denial of which only the text is known: one up to level 12, or one in a journal.
    pub fn of(refusal: &str) -> Option<Self> {
        if refusal.contains("; the next one is ") {
            return refusal.rsplit(' ').next()?.parse().ok().map(Self::Limit);
        }
        if refusal.starts_with("no user is on record") {
            return Some(Self::NoUsers);
        }
        if refusal.contains(" in your groups") {
            return Some(Self::Scope);
        }
        if refusal.contains("a user of") {
            return Some(Self::User);
        }
        refusal.contains(" may not reveal ").then_some(Self::Role)
    }
}

impl latest::AuditRecord {
    /// The cause of a denied reveal that was stored without its rule.
    pub(crate) fn cause_in_text(&self) -> Option<DenialCause> {
        match self.event.released()? {
            AuditEvent::Reveal { denied, .. } => DenialCause::of(denied.as_ref()?),
            AuditEvent::RevealReconciled { reveal, .. } => {
                DenialCause::of(&reveal.denied.as_ref()?.to_string())
            }
            _ => None,
        }
    }
}

/// Decides about a reveal.
///
/// # Errors
/// [`StateError`] if the storage fails or the machine of a key is not there.
pub fn decide<R: Rows>(
    rows: &R,
    grounds: &RevealGrounds<'_>,
    asked: &RevealRequest<'_>,
) -> Result<Disclosure, StateError> {
    Ok(judge(rows, grounds, asked)?.0)
}

/// Checks that a person was not denied too often within the last hour.
///
/// # Errors
/// [`Refusal::Denied`], saying when the next request is looked at.
pub fn check_denials(denied: &Slots, at: Timestamp) -> Result<(), Refusal> {
    Ok(limit_denials(denied, at)?)
}

/// The circumstances of a request that no quorum answers.
#[derive(Debug, Clone, Copy)]
pub struct Circumstances<'a> {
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

impl Circumstances<'_> {
    fn as_situation<T>(&self, judge: impl FnOnce(&Situation<'_>) -> T) -> T {
        let Self { request, drawn, source, quorum_age_ms, position } = *self;
        judge(&Situation { request, drawn, source: &source.clone().into(), quorum_age_ms, position })
    }
}

/// Decides about a reveal without a quorum. The inner `Ok` is a new decision. It must be in the journal
/// before it takes effect. The inner `Err` is an answer that needs no new entry.
///
/// # Errors
/// [`StateError`] if the storage fails.
pub fn decide_reveal<R: Rows>(
    rows: &R,
    pending: &PendingEntries<'_>,
    circumstances: &Circumstances<'_>,
    asked: &RevealRequest<'_>,
) -> Result<Result<JournalEvent, DegradedOutcome>, StateError> {
    circumstances.as_situation(|situation| judge_reveal(rows, pending, situation, asked, &mut None))
}

/// Decides for a second person, `by`, about a reveal that was asked for at this node without a quorum.
/// Returns the same as [`decide_reveal`].
///
/// # Errors
/// [`StateError`] if the storage fails.
pub fn decide_approval<R: Rows>(
    rows: &R,
    pending: &PendingEntries<'_>,
    circumstances: &Circumstances<'_>,
    by: &Identity,
    at: Timestamp,
    decide: &DecideApproval,
) -> Result<Result<JournalEvent, DegradedOutcome>, StateError> {
    circumstances
        .as_situation(|situation| judge_approval(rows, pending, situation, by, at, decide, &mut None))
}
