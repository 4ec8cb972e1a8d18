//! What earlier records say about a record: who approved a reveal, and which policy a change replaced.

use strongroom_values::ids::{Identity, RequestId};

use super::AuditEvent;
use super::query::{Filter, PAGE_RECORDS_MAX, Window};
use crate::compliance::{ComplianceEvent, CompliancePolicy};
use crate::policy::PolicyEvent;
use crate::policy::document::Policy;
use crate::reveals::RevealEvent;
use crate::state::rows::number_key;
use crate::state::{Rows, RowsExt as _, StateError};
use crate::trail::AuditRecord;

/// Stands for the approver of a reveal if the record of the approval was not found.
pub const APPROVER_UNKNOWN: &str = "unknown";
/// Most records that are searched for the approval of a reveal without a quorum.
const APPROVAL_DISTANCE_MAX: u64 = 16 * PAGE_RECORDS_MAX;

/// The identity of the person who approved the reveal in `record`, or [`APPROVER_UNKNOWN`]. `None` if no key was shown,
/// or it needed no approval.
///
/// # Errors
/// [`StateError`] if the storage fails.
pub fn approver_of(rows: &dyn Rows, record: &AuditRecord) -> Result<Option<String>, StateError> {
    let to = record.sequence.saturating_sub(1);
    let approval =
        match &record.event {
            AuditEvent::Reveals(RevealEvent::Reveal { key_id, denied: None, .. }) => {
                return Ok(match rows.row::<AuditRecord>(&number_key(to))?.map(|before| before.event) {
                    Some(AuditEvent::Reveals(RevealEvent::ApprovalUsed {
                        key_id: used, granted_by, ..
                    })) if used == *key_id => Some(granted_by.to_string()),
                    _ => None,
                });
            }
            AuditEvent::Reveals(RevealEvent::RevealReconciled { reveal, .. }) if reveal.was_shown() => {
                reveal.approval
            }
            _ => None,
        };
    let Some(approval) = approval else { return Ok(None) };
    let mut window = Window { after: to.saturating_sub(APPROVAL_DISTANCE_MAX), to };
    while !window.is_empty() {
        let page = window.next_records(rows, &Filter::default(), true)?;
        if let Some(by) = page.iter().find_map(|earlier| granted_by(earlier, approval)) {
            return Ok(Some(by.to_string()));
        }
    }
    Ok(Some(APPROVER_UNKNOWN.to_owned()))
}

fn granted_by(record: &AuditRecord, id: RequestId) -> Option<&Identity> {
    match &record.event {
        AuditEvent::Reveals(RevealEvent::ApprovalUsed { approval, granted_by, .. }) if *approval == id => {
            Some(granted_by)
        }
        AuditEvent::Reveals(RevealEvent::ApprovalDecided { approval, granted: true, .. })
            if *approval == id =>
        {
            Some(&record.by)
        }
        AuditEvent::Reveals(RevealEvent::ApprovalDecisionReconciled { decision, .. })
            if decision.approval == id =>
        {
            (decision.granted && decision.denied.is_none()).then_some(&decision.by)
        }
        _ => None,
    }
}

/// A version of one of the two policies.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PolicyVersion {
    /// It is the policy of compliance, not that of reveals.
    pub is_of_compliance: bool,
    /// 0 for the policy that every cluster begins with.
    pub number: u64,
}

impl PolicyVersion {
    /// The version that `event` sets, with its JSON.
    pub fn set_by(event: &AuditEvent) -> Option<(Self, &str)> {
        let (is_of_compliance, number, policy) = match event {
            AuditEvent::Policy(PolicyEvent::PolicySet { version, policy }) => (false, *version, policy),
            AuditEvent::Compliance(ComplianceEvent::CompliancePolicySet { version, policy }) => {
                (true, *version, policy)
            }
            _ => return None,
        };
        Some((Self { is_of_compliance, number }, policy))
    }

    /// The version that this one replaced.
    #[must_use]
    pub fn previous(self) -> Self {
        Self { number: self.number.saturating_sub(1), ..self }
    }

    /// Its JSON, if one of `records` sets it or it is version 0.
    pub fn find_among(self, records: &[AuditRecord]) -> Option<String> {
        let mut versions = records.iter().filter_map(|record| Self::set_by(&record.event));
        let recorded = versions.find(|(version, _)| *version == self).map(|(_, policy)| policy);
        recorded.or((self.number == 0).then_some("{}")).map(|policy| self.written_out(policy))
    }

    /// `policy` with the defaults of settings that are newer than it, so that they do not look like changes.
    pub fn written_out(self, policy: &str) -> String {
        let whole = if self.is_of_compliance {
            CompliancePolicy::stored(policy).map(|policy| policy.to_json())
        } else {
            Policy::stored(policy).map(|policy| policy.to_json())
        };
        whole.unwrap_or_else(|_| policy.to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::backups::BackupEvent;
    use crate::compliance::CompliancePolicy;
    use crate::policy::document::Policy;
    use crate::reveals::RevealEvent;
    use crate::state::StateExt as _;
    use crate::state::memory::Memory;
    use crate::trail::AuditEvent;
    use crate::trail::tests::{chain, every_event, reveal};

    const OLGA: &str = "spiffe://acme/officer/olga";

    /// The event of this record of the golden export.
    fn golden(sequence: usize) -> AuditEvent {
        every_event().remove(sequence - 1)
    }

    /// A reveal without a quorum that used the approval with this number.
    fn shown_alone(approval: Option<u128>) -> AuditEvent {
        let mut event = golden(13);
        let AuditEvent::Reveals(RevealEvent::RevealReconciled { reveal, .. }) = &mut event else {
            unreachable!()
        };
        reveal.approval = approval.map(|id| RequestId(uuid::Uuid::from_u128(id)));
        event
    }

    fn approver_of_last(events: &[AuditEvent]) -> Option<String> {
        let (mut rows, records) = (Memory::new(), chain(events));
        records.iter().for_each(|record| rows.put(record));
        approver_of(&rows, &records[records.len() - 1]).expect("memory")
    }

    #[test]
    fn an_approval_counts_only_for_the_reveal_that_used_it() {
        assert_eq!(approver_of_last(&[golden(12), reveal(None)]).unwrap(), OLGA);
        assert_eq!(approver_of_last(&[golden(12), reveal(None), reveal(None)]), None);
        assert_eq!(approver_of_last(&[golden(11), reveal(Some("no"))]), None);
        assert_eq!(approver_of_last(&[reveal(None)]), None);
    }

    #[test]
    fn a_reveal_without_a_quorum_has_the_approver_of_its_journal_or_of_a_quorum() {
        let (granted_alone, refused_alone) = (golden(20), golden(21));
        let mut events = vec![granted_alone.clone()];
        events.extend(vec![AuditEvent::Backups(BackupEvent::BackupExported); 300]);
        events.push(shown_alone(Some(8)));
        assert_eq!(approver_of_last(&events).unwrap(), OLGA);
        assert_eq!(approver_of_last(&[golden(12), shown_alone(Some(7))]).unwrap(), OLGA);
        assert_eq!(
            approver_of_last(&[golden(11), shown_alone(Some(7))]).unwrap(),
            "spiffe://acme/helpdesk/desk1"
        );
        assert_eq!(approver_of_last(&[granted_alone.clone(), shown_alone(None)]), None);
        assert_eq!(approver_of_last(&[granted_alone, shown_alone(Some(9))]).unwrap(), APPROVER_UNKNOWN);
        assert_eq!(approver_of_last(&[refused_alone, shown_alone(Some(8))]).unwrap(), APPROVER_UNKNOWN);
    }

    #[test]
    fn a_version_is_found_only_in_its_own_policy() {
        let records = chain(&every_event());
        let find = |is_of_compliance, number| PolicyVersion { is_of_compliance, number }.find_among(&records);
        assert_eq!(CompliancePolicy::stored(&find(true, 2).unwrap()).unwrap().grace_days, 7);
        assert_eq!((find(false, 2), find(true, 4)), (None, None));
        assert_eq!(find(false, 0).unwrap(), Policy::default().to_json());
        assert_eq!(find(false, 4), find(false, 0), "settings that the record lacks have their defaults");
        assert_eq!(find(true, 0).unwrap(), CompliancePolicy::default().to_json());
    }
}
