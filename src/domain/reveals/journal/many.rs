//! [Many keys with one approval](crate::reveals::many), at a node without a quorum.
//!
//! The entries are those of single reveals. The request is one [`DegradedAsk`] whose machine is a digest of the list, and each key
//! is one [`DegradedReveal`]. The list itself is only in memory. After a restart the desk sends it again, and the grant holds.
//!
//! Such entries are known by an id whose second half follows from their key id. No single reveal can have one: the node draws the id
//! of an approval, and refuses such an id for a request.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use data_encoding::HEXLOWER;
use strongroom_values::digest::Canonical;
use strongroom_values::ids::{Identity, Invalid, KeyId, MachineId, RequestId, Timestamp};
use uuid::Uuid;

use super::approvals::{asked_for, open_requests};
use super::degraded::{Decision, DegradedOutcome, Grounds, PendingEntries, Situation};
use super::{DegradedAsk, DegradedDecision, DegradedReveal, JournalEntry, JournalEvent};
use crate::approvals::{Request, RequestedAction};
use crate::reveals::decide::{REPEAT_MAX_MS, RevealRequest};
use crate::reveals::many::{self, AskMany, ManyRequest, RevealMany};
use crate::state::{Rows, StateError};

/// Most keys of such requests that wait in a journal, and most machines of a list.
pub const JOURNALLED_MAX: usize = 20_000;

/// The lists of the requests in a node's journal.
#[derive(Debug, Default)]
pub struct HeldLists(BTreeMap<RequestId, Arc<BTreeSet<MachineId>>>);

impl HeldLists {
    /// The requests that are open by the journal `own`, if their lists are here.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails; the same holds for all functions of this module.
    pub fn open(
        &self,
        rows: &dyn Rows,
        own: &[JournalEntry],
        at: Timestamp,
    ) -> Result<Vec<ManyRequest>, StateError> {
        let open = open_requests(rows, own, at)?.into_iter().filter_map(|asked| {
            let (list, ask) = (self.0.get(&asked.id)?, asked_for(own, asked.id)?);
            let request = Request {
                id: asked.id,
                deed: RequestedAction::RevealMany {
                    reason: asked.reason,
                    selection: RequestId(asked.key_id.0),
                },
                machines: list.len() as u64,
                asked_by: asked.asked_by,
                needs_root: false,
                asked_at: asked.asked_at,
                expires_at: asked.expires_at,
                granted_by: asked.granted_by,
                asked_index: Some(ask.knowledge.position.index),
            };
            Some(ManyRequest { request, held: Some(list.clone()) })
        });
        Ok(open.collect())
    }

    /// Decides about a request of `by`. One that adds no machine [waits](DegradedOutcome::Waits) already, or is granted. A longer
    /// list is a new request in the place of the old one.
    pub fn ask(
        &mut self,
        rows: &dyn Rows,
        pending: &PendingEntries<'_>,
        situation: &Situation<'_>,
        (by, at): (&Identity, Timestamp),
        asked: &AskMany,
    ) -> Result<Decision, StateError> {
        let Some(grounds) = Grounds::read(rows, pending, situation, at)? else {
            return Ok(Err(DegradedOutcome::Closed));
        };
        if let Err(refusal) = asked.check(rows, &grounds.policy, (by, situation.source))? {
            return Ok(Err(DegradedOutcome::Refused(refusal)));
        }
        let reason = asked.reason.trim();
        let key_id = KeyId(RequestId::derived(&[b"list", asked.selection.0.as_bytes(), reason.as_bytes()]).0);
        let open = open_requests(rows, pending.own, grounds.at)?;
        self.0.retain(|id, _| open.iter().any(|own| own.id == *id));
        let before = open.iter().find(|own| own.key_id == key_id && own.asked_by.person() == by.person());
        let held = before.and_then(|before| self.0.get(&before.id));
        let mut list = held.map(|list| BTreeSet::clone(list)).unwrap_or_default();
        if held.is_none() || before.is_some_and(|before| before.granted_by.is_none()) {
            list.extend(asked.machines.iter().cloned());
        }
        if !(1..=JOURNALLED_MAX).contains(&list.len()) {
            let expected = format!(
                "While the cluster has no quorum, a request can list only 1 to {JOURNALLED_MAX} computers. \
                 Split the list."
            );
            return Ok(Err(DegradedOutcome::Refused(Invalid::new("machines", expected).into())));
        }
        let name = name_of(&list);
        if let Some(ask) = before.and_then(|before| asked_for(pending.own, before.id))
            && ask.is_of_many()
            && ask.machine == name
        {
            self.0.insert(ask.approval, Arc::new(list));
            return Ok(Err(DegradedOutcome::Waits(Box::new(ask.clone()))));
        }
        if let Err(limit) = grounds.check_denials(rows, by)? {
            return Ok(Err(DegradedOutcome::Refused(limit.into())));
        }
        let situation = Situation { drawn: marked(situation.drawn, key_id), ..*situation };
        let single = RevealRequest { by, key_id, user: None, reason, at: grounds.at, is_escalated: false };
        let mut decision = grounds.ask(pending, &situation, &single, name);
        if let Ok(JournalEvent::ApprovalAsked(ask)) = &mut decision {
            ask.expires_at = Timestamp(ask.at.0 + many::lifetime_ms(&grounds.policy));
            self.0.insert(ask.approval, Arc::new(list));
        }
        Ok(decision)
    }

    /// Decides about a page of a request that was granted here or under a quorum. Returns the entries that must be in the journal
    /// before any key is shown. A retry needs none.
    pub fn show(
        &self,
        rows: &dyn Rows,
        pending: &PendingEntries<'_>,
        situation: &Situation<'_>,
        (by, at): (&Identity, Timestamp),
        page: &RevealMany,
    ) -> Result<Result<Vec<JournalEvent>, DegradedOutcome>, StateError> {
        let Some(Grounds { policy, knowledge, at, .. }) = Grounds::read(rows, pending, situation, at)? else {
            return Ok(Err(DegradedOutcome::Closed));
        };
        let refused = |refusal| Ok(Err(DegradedOutcome::Refused(refusal)));
        let mut open = ManyRequest::stored(rows, at)?.into_iter().chain(self.open(rows, pending.own, at)?);
        let Some(granted) = open.find(|own| own.request.has_had_id(page.request) && own.is_of(by)) else {
            return refused(many::gone(page.request));
        };
        if let Err(refusal) = many::check_role(by).and(granted.second(&policy).map_err(Into::into)) {
            return refused(refusal);
        }
        let members = situation.source.members(rows)?;
        let Some(keys) = granted.covered(rows, (&policy, &members), &page.keys)? else {
            return refused(many::changed());
        };
        let approval = Some(granted.request.id);
        let recent = pending.own.iter().filter_map(|entry| entry.what.reveal());
        let recent = recent.filter(|shown| shown.approval == approval && at.0 <= shown.at.0 + REPEAT_MAX_MS);
        let recent = BTreeSet::from_iter(recent.map(|shown| shown.request.0));
        let reveals = keys.into_iter().map(|key| DegradedReveal {
            request: situation.request,
            at,
            by: by.clone(),
            source: situation.source.recorded(),
            key_id: key.id,
            machine: Some(key.machine),
            user: None,
            reason: granted.reason().to_owned(),
            denied: None,
            approval,
            knowledge,
        });
        Ok(Ok(reveals
            .map(JournalEvent::one_of_many)
            .filter(|new| !recent.contains(&new.request().0))
            .collect()))
    }
}

/// What a request has in the place of its machine.
fn name_of(list: &BTreeSet<MachineId>) -> MachineId {
    let digest =
        list.iter().fold(Canonical::new("strongroom list v1"), |all, one| all.text(one.as_str())).sha256();
    // As much as fits a name: the desk chooses its lists, and must not find two with one digest.
    let name = format!("{}-MACHINES-{}", list.len(), HEXLOWER.encode(&digest[..24]));
    MachineId::try_from(name).expect("letters, digits and hyphens, and short enough")
}

/// An id that follows from `id`, with the mark of `key`.
fn marked(id: RequestId, key: KeyId) -> RequestId {
    let (own, _) = RequestId::derived(&[id.0.as_bytes(), key.0.as_bytes()]).0.as_u64_pair();
    RequestId(Uuid::from_u64_pair(own, mark_of(key)))
}

fn mark_of(key: KeyId) -> u64 {
    RequestId::derived(&[b"one of many", key.0.as_bytes()]).0.as_u64_pair().1
}

pub(super) fn is_marked(id: RequestId, key: KeyId) -> bool {
    id.0.as_u64_pair().1 == mark_of(key)
}

impl DegradedAsk {
    /// Whether it asks for many keys.
    pub(crate) fn is_of_many(&self) -> bool {
        is_marked(self.approval, self.key_id)
    }
}

impl DegradedDecision {
    /// Whether it grants a request for many keys.
    pub(crate) fn grants_many(&self) -> bool {
        self.granted && self.denied.is_none() && is_marked(self.approval, self.key_id)
    }
}

impl DegradedReveal {
    /// Whether it shows one key of a request for many.
    pub fn is_one_of_many(&self) -> bool {
        self.approval.is_some() && self.was_shown() && is_marked(self.request, self.key_id)
    }
}

impl JournalEvent {
    /// As [`DegradedReveal::is_one_of_many`].
    pub fn is_one_of_many(&self) -> bool {
        self.reveal().is_some_and(DegradedReveal::is_one_of_many)
    }

    /// The entry for one key of a page. `reveal` has the request id of the page.
    pub fn one_of_many(reveal: DegradedReveal) -> Self {
        let request = marked(reveal.request, reveal.key_id);
        Self::Reveal(DegradedReveal { request, ..reveal })
    }
}
