//! The exemptions that wait for a decision, without a pass over all exemptions for each look.
//!
//! The state has no index of them. A node scans the exemptions once, and then learns of new requests from the audit
//! trail. That gives candidates. Each is read again before it is reported, so a decision or a purge needs no notice.

use std::collections::BTreeSet;

use strongroom_values::ids::MachineId;

use crate::compliance::ComplianceEvent;
use crate::computers::ComputerEvent;
use crate::computers::exemption::Exemption;
use crate::state::{Rows, RowsExt as _, StateError};
use crate::trail::AuditEvent;
use crate::trail::query::{Filter, Window};
use crate::{audit, computers};

/// Most requests that one look reports.
pub const WAITING_REPORTED_MAX: usize = 100;
/// Candidates at which the scan pauses, until some are decided.
const CANDIDATES_MAX: usize = 1_000;
/// Most exemptions that one look scans. The next look goes on from there.
const SCANNED_MAX: usize = 10_000;
/// Most new audit records that one look reads. If there are more, the scan begins again.
const FOLLOWED_MAX: u64 = 2_048;
/// Exemptions that are read at a time.
const PAGE_ROWS: usize = 250;

/// What a node remembers between two looks.
#[derive(Debug, Default)]
pub struct WaitingExemptions {
    candidates: BTreeSet<MachineId>,
    /// The last audit record that was read.
    followed_to: u64,
    /// The row key of the last exemption that was scanned.
    scanned_to: Option<Vec<u8>>,
    is_scanned: bool,
}

impl WaitingExemptions {
    /// The first [`WAITING_REPORTED_MAX`] exemptions with a request. While a long scan goes on, some may be missing.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails.
    pub fn look(&mut self, rows: &dyn Rows) -> Result<Vec<Exemption>, StateError> {
        self.follow(rows)?;
        self.scan(rows)?;
        let (mut waiting, mut decided) = (Vec::new(), Vec::new());
        for machine in &self.candidates {
            match computers::exemption(rows, machine)?.filter(|exemption| exemption.request.is_some()) {
                Some(_) if waiting.len() == WAITING_REPORTED_MAX => break,
                Some(exemption) => waiting.push(exemption),
                None => decided.push(machine.clone()),
            }
        }
        for machine in &decided {
            self.candidates.remove(machine);
        }
        Ok(waiting)
    }

    fn follow(&mut self, rows: &dyn Rows) -> Result<(), StateError> {
        let mut window = Window { after: self.followed_to, to: audit::heads(rows)?.audit.sequence };
        let is_near = window.to.checked_sub(window.after).is_some_and(|new| new <= FOLLOWED_MAX);
        let mut has_missed = !is_near || window.is_overtaken(rows)?;
        while !has_missed && !window.is_empty() {
            for record in window.next_records(rows, &Filter::default(), false)? {
                if let AuditEvent::Compliance(ComplianceEvent::ExemptionRequested { machine, .. })
                | AuditEvent::Computers(ComputerEvent::MachineRenamed { machine, .. })
                | AuditEvent::Computers(ComputerEvent::MachinesJoined { machine, .. }) = record.event
                {
                    has_missed |= self.candidates.len() >= CANDIDATES_MAX;
                    self.candidates.extend((!has_missed).then_some(machine));
                }
            }
        }
        if has_missed {
            (self.scanned_to, self.is_scanned) = (None, false);
        }
        self.followed_to = window.to;
        Ok(())
    }

    fn scan(&mut self, rows: &dyn Rows) -> Result<(), StateError> {
        for _ in 0..SCANNED_MAX / PAGE_ROWS {
            if self.is_scanned || self.candidates.len() >= CANDIDATES_MAX {
                break;
            }
            let page: Vec<Exemption> = rows.rows(&[], self.scanned_to.as_deref(), PAGE_ROWS)?;
            self.is_scanned = page.len() < PAGE_ROWS;
            self.scanned_to = page.last().map(|last| last.machine.row_key());
            self.candidates
                .extend(page.into_iter().filter(|row| row.request.is_some()).map(|row| row.machine));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use strongroom_trail::ChainHead;
    use strongroom_values::ids::{LogPosition, RequestId, Role, Timestamp};
    use uuid::Uuid;

    use super::*;
    use crate::audit::{self, Heads};
    use crate::backups::BackupEvent;
    use crate::callers::source::RecordedSource;
    use crate::compliance::ComplianceEvent;
    use crate::computers::ComputerEvent;
    use crate::computers::exemption::{Exemption, ExemptionRequest};
    use crate::state::StateExt as _;
    use crate::state::memory::Memory;
    use crate::testing::identity;
    use crate::trail::{AuditEvent, AuditRecord};

    fn machine(number: usize) -> MachineId {
        format!("PC-{number:06}").parse().expect("a name")
    }

    fn store(rows: &mut Memory, number: usize, is_waiting: bool) {
        let request = is_waiting.then(|| ExemptionRequest {
            id: RequestId(Uuid::nil()),
            by: identity(Role::Helpdesk, "desk1"),
            at: Timestamp(0),
            reason: "lab".to_owned(),
            until: None,
        });
        rows.put(&Exemption { request, ..Exemption::none(machine(number)) });
    }

    fn audit(rows: &mut Memory, event: AuditEvent) {
        let sequence = audit::heads(rows).expect("memory").audit.sequence + 1;
        let (by, source) =
            (identity(Role::Helpdesk, "desk1"), RecordedSource { node: 1, address: String::new() });
        let (at, position) = (Timestamp(0), LogPosition::default());
        rows.put(&AuditRecord {
            sequence,
            previous: [0; 32],
            at,
            by,
            source,
            position,
            event,
            denial: None,
            copied: None,
        });
        rows.put(&Heads { audit: ChainHead { sequence, hash: [0; 32] }, ..Heads::default() });
    }

    fn request(rows: &mut Memory, number: usize) {
        store(rows, number, true);
        let (exemption, reason) = (RequestId(Uuid::nil()), String::new());
        audit(
            rows,
            AuditEvent::Compliance(ComplianceEvent::ExemptionRequested {
                exemption,
                machine: machine(number),
                reason,
                until: None,
            }),
        );
    }

    fn look(waiting: &mut WaitingExemptions, rows: &Memory) -> Vec<MachineId> {
        waiting.look(rows).expect("memory").into_iter().map(|exemption| exemption.machine).collect()
    }

    #[test]
    fn requests_are_followed_through_decisions_renames_and_a_busy_trail() {
        let (mut rows, mut waiting) = (Memory::new(), WaitingExemptions::default());
        store(&mut rows, 1, true);
        assert_eq!(look(&mut waiting, &rows), [machine(1)]);
        request(&mut rows, 2);
        store(&mut rows, 1, false);
        assert_eq!(look(&mut waiting, &rows), [machine(2)]);
        rows.delete::<Exemption>(&machine(2).row_key());
        store(&mut rows, 3, true);
        audit(
            &mut rows,
            AuditEvent::Computers(ComputerEvent::MachineRenamed { machine: machine(3), name: machine(2) }),
        );
        assert_eq!(look(&mut waiting, &rows), [machine(3)]);
        request(&mut rows, 4);
        (0..FOLLOWED_MAX).for_each(|_| audit(&mut rows, AuditEvent::Backups(BackupEvent::BackupExported)));
        assert_eq!(look(&mut waiting, &rows), [machine(3), machine(4)]);
    }

    #[test]
    fn many_exemptions_are_scanned_in_steps_and_only_once() {
        let (mut rows, mut waiting) = (Memory::new(), WaitingExemptions::default());
        (0..=SCANNED_MAX).for_each(|number| store(&mut rows, number, number == SCANNED_MAX));
        assert!(look(&mut waiting, &rows).is_empty());
        assert_eq!(look(&mut waiting, &rows), [machine(SCANNED_MAX)]);
        // Without its audit record, only another scan would find this one.
        store(&mut rows, 0, true);
        assert_eq!(look(&mut waiting, &rows), [machine(SCANNED_MAX)]);
    }

    #[test]
    fn more_requests_than_the_node_remembers_are_all_reported_in_the_end() {
        let (mut rows, mut waiting) = (Memory::new(), WaitingExemptions::default());
        look(&mut waiting, &rows);
        (0..2 * CANDIDATES_MAX).for_each(|number| request(&mut rows, number));
        let mut decided = 0;
        for _ in 0..30 {
            for machine in look(&mut waiting, &rows) {
                rows.put(&Exemption::none(machine));
                decided += 1;
            }
            assert!(waiting.candidates.len() < CANDIDATES_MAX + PAGE_ROWS);
        }
        assert_eq!(decided, 2 * CANDIDATES_MAX);
    }
}
