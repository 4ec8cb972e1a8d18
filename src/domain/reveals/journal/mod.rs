//! Decisions of a node without a quorum, as the entries of its journal.
//!
//! An entry holds the request, the time and the state of knowledge at which it was decided: everything that
//! its audit record will need, and no secret. The entries of a journal are numbered without gaps and chained
//! by their hashes. Once there is a quorum again, each goes on record by
//! [`Action::Reconcile`](crate::dispatch::Action::Reconcile). Apply knows an entry by its hash, so any node that has it can
//! propose it, any number of times.
//!
//! [`degraded`] has the rules of these decisions, [`approvals`] the approvals of second persons.

pub mod approvals;
pub mod degraded;
mod lookup;
pub mod many;
pub mod reconcile;

use serde::{Deserialize, Serialize};
use strongroom_values::digest::Canonical;
use strongroom_values::ids::{
    Identity, JournalPlace, KeyId, LogPosition, MachineId, RequestId, Timestamp, UserName,
};
use strongroom_values::refusal::Refusal;

pub use self::lookup::{is_displaced, is_put_back, reconciled};
use crate::callers::source::RecordedSource;
use crate::state::rows::{joined, row};

/// Names what is hashed and the version of its layout.
const ENTRY_LABEL: &str = "strongroom journal entry v1";
/// Longest refusal in an entry, in bytes: ours are far shorter.
pub const REFUSAL_MAX_BYTES: usize = 1_000;

/// One link of a node's journal.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct JournalEntry {
    /// Its place.
    pub place: JournalPlace,
    /// Hash of the entry before (zeros for the first).
    pub previous: [u8; 32],
    /// What was decided.
    pub what: JournalEvent,
}

/// What was decided without a quorum.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum JournalEvent {
    /// A key was shown or denied.
    Reveal(DegradedReveal),
    /// A caller asked for a key whose reveal a second person must approve.
    ApprovalAsked(DegradedAsk),
    /// A second person decided about such a request, or was not allowed to.
    ApprovalDecided(DegradedDecision),
}

/// A reveal that was decided without a quorum.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DegradedReveal {
    /// The caller's request. It may have been proposed as well, and be committed later.
    pub request: RequestId,
    /// When it was decided, by the clock of the node.
    pub at: Timestamp,
    /// The caller.
    pub by: Identity,
    /// The deciding node, and the caller's network address.
    pub source: RecordedSource,
    /// The key.
    pub key_id: KeyId,
    /// Its machine, if the node knew the key.
    pub machine: Option<MachineId>,
    /// The user that the caller named.
    pub user: Option<UserName>,
    /// The reason given.
    pub reason: String,
    /// Why the key was not shown; `None` if it was.
    pub denied: Option<Refusal>,
    /// The approval that was used, if one was needed. It was given under a quorum, or in this journal.
    pub approval: Option<RequestId>,
    /// What the node knew.
    pub knowledge: Knowledge,
}

/// A request for approval that was made without a quorum. A second person must approve it at the same node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DegradedAsk {
    /// The caller's request.
    pub request: RequestId,
    /// When it was made, by the clock of the node.
    pub at: Timestamp,
    /// The caller.
    pub by: Identity,
    /// The deciding node, and the caller's network address.
    pub source: RecordedSource,
    /// The id by which the second person names it. Not `request`: that may be committed later, and then
    /// become a request for approval of its own.
    pub approval: RequestId,
    /// The key.
    pub key_id: KeyId,
    /// Its machine.
    pub machine: MachineId,
    /// The user that the caller named.
    pub user: Option<UserName>,
    /// The reason given.
    pub reason: String,
    /// The request can neither be approved nor used from then on.
    pub expires_at: Timestamp,
    /// What the node knew.
    pub knowledge: Knowledge,
}

/// The decision of a second person, made without a quorum, about a request in the same journal.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DegradedDecision {
    /// The request of the second person.
    pub request: RequestId,
    /// When it was decided, by the clock of the node.
    pub at: Timestamp,
    /// The second person.
    pub by: Identity,
    /// The deciding node, and the network address of the second person.
    pub source: RecordedSource,
    /// The request for approval.
    pub approval: RequestId,
    /// The key.
    pub key_id: KeyId,
    /// The person who asked for the key.
    pub asked_by: Identity,
    /// Whether the second person granted it.
    pub granted: bool,
    /// Why the decision does not count; `None` if it does.
    pub denied: Option<Refusal>,
    /// What the node knew.
    pub knowledge: Knowledge,
}

/// How much a node knew when it decided.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Knowledge {
    /// The last entry of the log that it had applied.
    pub position: LogPosition,
    /// Milliseconds since it last knew of a quorum; `None` if it had not since it started.
    pub quorum_age_ms: Option<u64>,
    /// The version of the policy that it followed; 0 for the one that every cluster begins with.
    pub policy_version: u64,
}

impl JournalEntry {
    /// SHA-256 over its canonical bytes, which include the hash of the entry before it.
    pub fn hash(&self) -> [u8; 32] {
        let Self { place, previous, what } = self;
        let canonical =
            Canonical::new(ENTRY_LABEL).uuid(place.journal).number(place.sequence).bytes(previous);
        let canonical = match what {
            JournalEvent::Reveal(reveal) => reveal.hashed_into(canonical.number(1)),
            JournalEvent::ApprovalAsked(ask) => ask.hashed_into(canonical.number(2)),
            JournalEvent::ApprovalDecided(decision) => decision.hashed_into(canonical.number(3)),
        };
        canonical.sha256()
    }
}

/// Reads a field that all events have.
macro_rules! common {
    ($event:expr, $field:ident) => {
        match $event {
            JournalEvent::Reveal(DegradedReveal { $field, .. })
            | JournalEvent::ApprovalAsked(DegradedAsk { $field, .. })
            | JournalEvent::ApprovalDecided(DegradedDecision { $field, .. }) => $field,
        }
    };
}

impl JournalEvent {
    /// The caller's request.
    pub fn request(&self) -> RequestId {
        *common!(self, request)
    }

    /// When it was decided.
    pub fn at(&self) -> Timestamp {
        *common!(self, at)
    }

    /// The caller.
    pub fn by(&self) -> &Identity {
        common!(self, by)
    }

    /// The key.
    pub fn key_id(&self) -> KeyId {
        *common!(self, key_id)
    }

    /// The deciding node, and the caller's network address.
    pub fn source(&self) -> &RecordedSource {
        common!(self, source)
    }

    /// Whether the caller was denied something.
    pub fn is_denial(&self) -> bool {
        match self {
            Self::Reveal(reveal) => !reveal.was_shown(),
            Self::ApprovalAsked(_) => false,
            Self::ApprovalDecided(decision) => decision.denied.is_some(),
        }
    }

    /// The reveal, if it is one.
    pub fn reveal(&self) -> Option<&DegradedReveal> {
        match self {
            Self::Reveal(reveal) => Some(reveal),
            Self::ApprovalAsked(_) | Self::ApprovalDecided(_) => None,
        }
    }
}

impl DegradedReveal {
    fn hashed_into(&self, canonical: Canonical) -> Canonical {
        let Self { request, at, by, source, key_id, machine, user, reason, denied, approval, knowledge } =
            self;
        let canonical = hash_call(canonical, *request, *at, by, source)
            .uuid(key_id.0)
            .optional_text(machine.as_ref())
            .optional_text(user.as_ref())
            .text(reason);
        let canonical = hash_refusal(canonical, denied.as_ref()).optional_text(approval.as_ref());
        knowledge.hashed_into(canonical)
    }

    /// Whether the key was shown.
    pub fn was_shown(&self) -> bool {
        self.denied.is_none()
    }
}

impl DegradedAsk {
    fn hashed_into(&self, canonical: Canonical) -> Canonical {
        let Self { request, at, by, source, approval, key_id, machine, user, reason, expires_at, knowledge } =
            self;
        let canonical = hash_call(canonical, *request, *at, by, source)
            .uuid(approval.0)
            .uuid(key_id.0)
            .text(machine.as_str())
            .optional_text(user.as_ref())
            .text(reason)
            .number(expires_at.0);
        knowledge.hashed_into(canonical)
    }
}

impl DegradedDecision {
    fn hashed_into(&self, canonical: Canonical) -> Canonical {
        let Self { request, at, by, source, approval, key_id, asked_by, granted, denied, knowledge } = self;
        let canonical = hash_call(canonical, *request, *at, by, source)
            .uuid(approval.0)
            .uuid(key_id.0)
            .text(&asked_by.to_string())
            .number(u64::from(*granted));
        knowledge.hashed_into(hash_refusal(canonical, denied.as_ref()))
    }
}

impl Knowledge {
    fn hashed_into(&self, canonical: Canonical) -> Canonical {
        let Self { position, quorum_age_ms, policy_version } = self;
        let canonical = canonical.number(position.term).number(position.index).number(*policy_version);
        match quorum_age_ms {
            None => canonical.number(0),
            Some(age) => canonical.number(1).number(*age),
        }
    }
}

fn hash_call(
    canonical: Canonical,
    request: RequestId,
    at: Timestamp,
    by: &Identity,
    source: &RecordedSource,
) -> Canonical {
    let canonical = canonical.uuid(request.0).number(at.0).text(&by.to_string());
    canonical.number(source.node).text(&source.address)
}

fn hash_refusal(canonical: Canonical, denied: Option<&Refusal>) -> Canonical {
    let number = match denied {
        None => 0,
        Some(Refusal::Conflict(_)) => 1,
        Some(Refusal::Denied(_)) => 2,
        Some(Refusal::Invalid(_)) => 3,
        Some(Refusal::NotFound(_)) => 4,
    };
    canonical.number(number).optional_text(denied)
}

/// A journal entry that is on record. Kept even after its audit record has expired: without it an entry that arrives
/// late would be recorded a second time.
///
/// An entry is known by its hash, not by its place alone. A node whose disk was restored from an older copy
/// reuses the numbers of entries that it has forgotten. Both decisions were made, and both go on record.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReconciledEntry {
    /// Its place in the journal.
    pub place: JournalPlace,
    /// Its hash.
    pub hash: [u8; 32],
    /// The audit record that names it. `None` for a denial if the same request was committed and denied as
    /// well.
    pub audit_sequence: Option<u64>,
}

row!(ReconciledEntry, Reconciled, |entry| Self::row_key(&entry.place, &entry.hash));

impl ReconciledEntry {
    /// The row key of the entry with this hash in this place. A journal that forked has several entries in
    /// one place.
    pub fn row_key(place: &JournalPlace, hash: &[u8; 32]) -> Vec<u8> {
        joined(place.row_key(), hash)
    }
}
