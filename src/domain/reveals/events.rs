//! The audit events about reveals and their approvals.

use serde::{Deserialize, Serialize};
use strongroom_values::ids::{
    Identity, JournalPlace, KeyId, MachineId, NodeId, RequestId, Timestamp, UserName,
};
use strum::VariantNames;

use super::journal::{DegradedAsk, DegradedDecision, DegradedReveal};
use crate::audit::facts::AnsweredBy;
use crate::audit::{Event, EventKind, Facts};

/// An audit event about reveals and their approvals.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, VariantNames)]
#[serde(rename = "$named")]
pub enum RevealEvent {
    /// A caller asked for a key.
    Reveal {
        /// The key.
        key_id: KeyId,
        /// Its machine, if the key exists.
        machine: Option<MachineId>,
        /// The user that the caller named.
        user: Option<UserName>,
        /// The reason given.
        reason: String,
        /// Why the key was not shown; `None` if it was.
        denied: Option<String>,
    },
    /// A caller asked for a key whose reveal a second person must approve.
    ApprovalAsked {
        /// The request for approval.
        approval: RequestId,
        /// The key.
        key_id: KeyId,
        /// Its machine.
        machine: MachineId,
        /// The user that the caller named.
        user: Option<UserName>,
        /// The reason given.
        reason: String,
        /// The request can neither be approved nor used from then on.
        expires_at: Timestamp,
    },
    /// A caller repeated a request that waits for a second person. Written at the first time, the tenth, the
    /// hundredth and so on.
    ApprovalAskedAgain {
        /// The request for approval.
        approval: RequestId,
        /// The key.
        key_id: KeyId,
        /// Its machine.
        machine: MachineId,
        /// The user that the caller named.
        user: Option<UserName>,
        /// How often it was repeated so far.
        times: u64,
    },
    /// A second person approved or rejected a reveal.
    ApprovalDecided {
        /// The request for approval.
        approval: RequestId,
        /// The key.
        key_id: KeyId,
        /// Its machine.
        machine: MachineId,
        /// The user that was named in the request.
        user: Option<UserName>,
        /// The person who asked for the key.
        asked_by: Identity,
        /// Whether the key may be revealed.
        granted: bool,
    },
    /// Somebody tried to decide about a reveal without being allowed to.
    ApprovalRefused {
        /// The request for approval, as the caller named it.
        approval: RequestId,
        /// The key, if the request is still known.
        key_id: Option<KeyId>,
        /// Its machine, if the request is still known.
        machine: Option<MachineId>,
        /// The user that was named in the request, if it is still known.
        user: Option<UserName>,
        /// The person who asked for the key, if the request is still known.
        asked_by: Option<Identity>,
        /// Whether the caller wanted to grant the request.
        granted: bool,
        /// Why the decision does not count.
        denied: String,
    },
    /// An approval was used for the reveal in the next record.
    ApprovalUsed {
        /// The request for approval.
        approval: RequestId,
        /// The key.
        key_id: KeyId,
        /// Its machine.
        machine: MachineId,
        /// The user that was named in the request.
        user: Option<UserName>,
        /// The person who asked for the key and used the approval.
        asked_by: Identity,
        /// The person who approved it.
        granted_by: Identity,
    },
    /// The reveal in the previous record used an approval that was already used: two nodes that were cut off
    /// from each other both had it. A key was shown once more than a second person agreed to.
    ApprovalUsedAgain {
        /// The request for approval.
        approval: RequestId,
        /// The key.
        key_id: KeyId,
        /// Its machine, if the node that showed the key knew it.
        machine: Option<MachineId>,
        /// The user that was named in the request.
        user: Option<UserName>,
        /// The person who used the approval again.
        used_by: Identity,
        /// The audit record of the first use.
        first_use: u64,
    },
    /// A key was asked for without a quorum, some time before this record was written. The record is by the
    /// node that proposed it; `reveal` has the caller and the time.
    RevealReconciled {
        /// The entry of the journal.
        place: JournalPlace,
        /// Its content.
        reveal: Box<DegradedReveal>,
    },
    /// A node without a quorum showed a key for a request whose reveal is already on record: it was committed
    /// too, or another node had shown the key for it. Both count as one reveal. This record makes sure that
    /// every journal entry which showed a key is named in the trail.
    ///
    /// So the `place` in the receipt of such a reveal appears in one record: this one, or `RevealReconciled`. If a
    /// journal was rolled back to an older copy, two records may have the same `place`. Their node and time tell them
    /// apart.
    RevealRepeated {
        /// The entry of the journal.
        place: JournalPlace,
        /// The key.
        key_id: KeyId,
        /// The node that showed it.
        node: NodeId,
        /// The time, by the clock of that node.
        at: Timestamp,
        /// The record of the reveal.
        audit_sequence: u64,
    },
    /// As [`Self::RevealReconciled`], for a request for approval.
    ApprovalAskReconciled {
        /// The entry of the journal.
        place: JournalPlace,
        /// Its content.
        ask: Box<DegradedAsk>,
    },
    /// As [`Self::RevealReconciled`], for the decision of a second person.
    ApprovalDecisionReconciled {
        /// The entry of the journal.
        place: JournalPlace,
        /// Its content.
        decision: Box<DegradedDecision>,
    },
}

impl Event for RevealEvent {
    fn facts(&self) -> Facts<'_> {
        let of_reveal = |is_denied| {
            Facts::of(if is_denied { EventKind::KeysDenied } else { EventKind::KeysShown })
                .denied_if(is_denied)
        };
        let facts = Facts::of(EventKind::Approvals);
        match self {
            Self::Reveal { key_id, machine, user, denied, .. } => {
                of_reveal(denied.is_some()).machine(machine).key(*key_id).user(user)
            }
            Self::ApprovalAsked { key_id, machine, user, .. }
            | Self::ApprovalAskedAgain { key_id, machine, user, .. } => {
                facts.machine(machine).key(*key_id).user(user)
            }
            Self::ApprovalDecided { key_id, machine, user, granted, .. } => {
                facts.machine(machine).key(*key_id).user(user).denied_if(!granted)
            }
            Self::ApprovalRefused { key_id, machine, user, .. } => {
                facts.machine(machine).key(*key_id).user(user).denied_if(true)
            }
            // If the approval was used without a quorum, the record is by a node.
            Self::ApprovalUsed { key_id, machine, user, asked_by, .. } => {
                Facts { actor: Some(asked_by), ..facts.machine(machine).key(*key_id).user(user) }
            }
            Self::ApprovalUsedAgain { key_id, machine, user, used_by, .. } => Facts {
                source: AnsweredBy::Degraded,
                actor: Some(used_by),
                ..facts.machine(machine).key(*key_id).user(user)
            },
            Self::RevealReconciled { reveal, .. } => of_reveal(!reveal.was_shown())
                .machine(&reveal.machine)
                .key(reveal.key_id)
                .user(&reveal.user)
                .degraded(&reveal.by, &reveal.source, reveal.at),
            Self::RevealRepeated { key_id, .. } => {
                Facts { source: AnsweredBy::Degraded, ..of_reveal(false).key(*key_id) }
            }
            Self::ApprovalAskReconciled { ask, .. } => facts
                .machine(&ask.machine)
                .key(ask.key_id)
                .user(&ask.user)
                .degraded(&ask.by, &ask.source, ask.at),
            Self::ApprovalDecisionReconciled { decision, .. } => facts
                .key(decision.key_id)
                .denied_if(!decision.granted || decision.denied.is_some())
                .degraded(&decision.by, &decision.source, decision.at),
        }
    }
}
