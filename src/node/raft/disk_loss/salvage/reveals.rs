//! Records the reveals of a lost history in the audit trail again.
//!
//! Each of them may have shown a key to somebody, so its key counts as disclosed and must be
//! rotated. They are proposed as journal entries, like reveals without a quorum, because the
//! cluster does not know them either.
//!
//! The old and the new audit trail are the same up to the record where the histories part. A binary search
//! over the hashes of the records finds it.
//!
//! Where the cluster's records have expired, hashes cannot be compared. There the time decides: a reveal that is
//! no younger than the expired records is left out, so that an old disk does not bring erased records back.

use std::sync::Arc;

use strongroom_domain::command::{Action, Refusal, Reply};
use strongroom_domain::ids::RequestId;
use strongroom_domain::journal::{DegradedReveal, JournalEntry, JournalEvent, JournalPlace, Knowledge};
use strongroom_domain::latest::AuditRecord;
use strongroom_domain::lookup;
use strongroom_domain::records::AuditEvent;
use strongroom_domain::state::{Rows, StateError};
use uuid::Uuid;

use super::{ReplacedState, Salvager};
use crate::raft::error::NodeError;
use crate::raft::on_own_thread;

/// Audit records that are read at once.
const PAGE_RECORDS: usize = 256;

impl Salvager {
    /// Records every reveal in the audit trail of a replaced state that the cluster does not
    /// know. Returns how many there were.
    pub(super) async fn record_lost_reveals<R: Rows + Send + Sync + 'static>(
        &self,
        old: &Arc<ReplacedState<R>>,
    ) -> Result<u64, NodeError> {
        let (consensus, from) = (self.consensus.clone(), old.clone());
        let common = on_own_thread(move || Ok(last_in_common(&from.rows, &consensus.view()?)?)).await?;
        let (mut after, mut count) = (common, 0);
        loop {
            let (consensus, from) = (self.consensus.clone(), old.clone());
            let page = on_own_thread(move || unknown_reveals(&from.rows, &consensus.view()?, after)).await?;
            let Some((last, entries)) = page else { return Ok(count) };
            after = last;
            for entry in entries {
                let key_id = entry.what.reveal().map(|reveal| reveal.key_id);
                match self
                    .consensus
                    .propose(&self.consensus.own_command(Action::Reconcile(entry)))
                    .await?
                    .reply
                {
                    Reply::Refused(refusal) => {
                        tracing::error!(%refusal, ?key_id, "a lost reveal cannot be recorded again");
                    }
                    _ => count += 1,
                }
            }
        }
    }
}

/// Reads the next audit records of `old`. Returns the number of the last one, and the reveals among them that
/// `new` does not know. `None` if no records follow.
fn unknown_reveals<O: Rows, N: Rows>(
    old: &O,
    new: &N,
    after: u64,
) -> Result<Option<(u64, Vec<JournalEntry>)>, NodeError> {
    let page = AuditRecord::after(old, after, PAGE_RECORDS)?;
    let Some(last) = page.last().map(|record| record.sequence) else { return Ok(None) };
    let mut entries = Vec::new();
    for record in page {
        entries.extend(unknown_reveal(new, record)?);
    }
    Ok(Some((last, entries)))
}

/// Whether `record` is that of a reveal, allowed or denied.
pub(in crate::raft) fn is_reveal(record: &AuditRecord) -> bool {
    matches!(record.event.released(), Some(AuditEvent::Reveal { .. } | AuditEvent::RevealReconciled { .. }))
}

/// The entry to propose for a `record` of another history; `None` unless it is a reveal that `new` does not know.
pub(in crate::raft) fn unknown_reveal<N: Rows>(
    new: &N,
    record: AuditRecord,
) -> Result<Option<JournalEntry>, StateError> {
    let expiry = lookup::audit_expiry(new)?;
    let has_expired = record.sequence <= expiry.last.sequence && record.at <= expiry.last_at;
    if has_expired || lookup::audit_head_at(new, record.sequence)? == Some(record.head()) {
        return Ok(None);
    }
    let Some(entry) = journal_entry(record) else { return Ok(None) };
    Ok(lookup::reconciled(new, &entry)?.is_none().then_some(entry))
}

/// The number of the last audit record that `old` and `new` have in common. If they have none that can be
/// compared, the record after which the trail of `old` begins.
fn last_in_common<O: Rows, N: Rows>(old: &O, new: &N) -> Result<u64, StateError> {
    let is_common = |sequence| -> Result<bool, StateError> {
        Ok(lookup::audit_head_at(old, sequence)? == lookup::audit_head_at(new, sequence)?)
    };
    let old_begins = lookup::audit_expiry(old)?.last.sequence;
    let both_begin = old_begins.max(lookup::audit_expiry(new)?.last.sequence);
    if !is_common(both_begin)? {
        return Ok(old_begins);
    }
    let ends = lookup::heads(old)?.audit.sequence.min(lookup::heads(new)?.audit.sequence);
    let (mut same, mut different) = (both_begin, ends + 1);
    while same + 1 < different {
        let middle = same + (different - same) / 2;
        if is_common(middle)? { same = middle } else { different = middle }
    }
    Ok(same)
}

/// Turns the audit record of a reveal into a journal entry; `None` for other records. The same record always
/// gives the same entry, so that it is recorded once, however many nodes propose it.
fn journal_entry(record: AuditRecord) -> Option<JournalEntry> {
    let hash = record.hash();
    let (half, _) = hash.split_first_chunk::<16>()?;
    let id = uuid::Builder::from_custom_bytes(*half).into_uuid();
    let AuditRecord { sequence, previous, at, by, source, position, event } = record;
    let event = event.into_released()?;
    let reveal = match event {
        AuditEvent::RevealReconciled { reveal, .. } => *reveal,
        AuditEvent::Reveal { key_id, machine, user, reason, denied } => DegradedReveal {
            request: RequestId(id),
            at,
            by,
            source,
            key_id,
            machine,
            user,
            reason,
            denied: denied.map(Refusal::Denied),
            approval: None,
            knowledge: Knowledge { position, quorum_age_ms: Some(0), policy_version: 0 },
        },
        _ => return None,
    };
    let place = JournalPlace { journal: Uuid::from_bytes(id.into_bytes()), sequence };
    Some(JournalEntry { place, previous, what: JournalEvent::Reveal(reveal) })
}

#[cfg(test)]
mod tests {
    use strongroom_domain::features::FeatureLevel;
    use strongroom_domain::ids::{Role, Timestamp};
    use strongroom_domain::tally::DAY_MS;
    use strongroom_domain::testing::{TestReplica, reveal};

    use super::*;

    /// A history with a reveal on each of these days.
    fn history(days: &[u64]) -> TestReplica {
        let mut replica = TestReplica::new(FeatureLevel::VERSION_0_2);
        replica.keep_audit_for(30, 0);
        for day in days {
            replica.apply_at(Role::HelpdeskAdvanced, Timestamp(day * DAY_MS), reveal());
        }
        replica
    }

    /// The days of the reveals that are recorded again.
    fn lost(old: &TestReplica, new: &TestReplica) -> Vec<u64> {
        let common = last_in_common(&old.state, &new.state).unwrap();
        let (_, entries) = unknown_reveals(&old.state, &new.state, common).unwrap().unwrap_or_default();
        entries.iter().map(|entry| entry.what.reveal().unwrap().at.0 / DAY_MS).collect()
    }

    #[test]
    fn an_old_disk_brings_back_lost_reveals_and_no_expired_ones() {
        let mut expired = history(&[1, 2, 3, 40, 41]);
        assert_eq!(expired.expire_on(50), 6);
        assert_eq!(lost(&history(&[1, 2]), &expired), [0; 0]);
        assert_eq!(lost(&history(&[1, 2, 3, 40]), &expired), [0; 0]);
        assert_eq!(lost(&history(&[1, 2, 3, 40, 45]), &expired), [45]);
        assert_eq!(
            lost(&history(&[1, 44, 45, 46]), &expired),
            [44, 45, 46],
            "they part among the expired records"
        );
        assert_eq!(lost(&expired, &history(&[1, 2, 3, 40])), [41]);
        assert_eq!(lost(&expired, &history(&[1])), [40, 41]);
    }
}
