//! The parts of an auditor's evidence that come from the trail and the exemptions: counts and bounded lists.
//!
//! A record belongs to the period in which it was written, also if a node without a quorum decided earlier. So adjacent
//! periods have every record exactly once, and the records of a closed period never change.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::Value;
use strongroom_values::ids::{Invalid, Timestamp};
use strongroom_values::tally::DAY_MS;

use super::AuditEvent;
use super::context::approver_of;
use crate::audit::facts::AnsweredBy;
use crate::audit::{Event as _, EventKind};
use crate::computers::exemption::Exemption;
use crate::reveals::RevealEvent;
use crate::state::{Rows, StateError};
use crate::trail::AuditRecord;

/// The length of a period without a given beginning.
pub const PERIOD_DAYS_DEFAULT: u64 = 90;
/// Most entries of a list.
pub const LIST_ENTRIES_MAX: usize = 2_500;
/// Most bytes of a list, as JSON.
pub const LIST_MAX_BYTES: usize = 2 * 1024 * 1024;

/// A time that JSON has as RFC 3339.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct TextTime(pub Timestamp);

impl From<TextTime> for String {
    fn from(time: TextTime) -> Self {
        time.0.to_string()
    }
}

impl TryFrom<String> for TextTime {
    type Error = Invalid;

    fn try_from(text: String) -> Result<Self, Invalid> {
        text.parse().map(Self)
    }
}

/// The period of a report.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Period {
    /// Its first moment.
    pub since: TextTime,
    /// The first moment after it.
    pub until: TextTime,
}

impl Period {
    /// The period that was asked for. It ends `now` at the latest: nobody can sign for the future.
    ///
    /// # Errors
    /// [`Invalid`] if it is empty.
    pub fn new(since: Option<Timestamp>, until: Option<Timestamp>, now: Timestamp) -> Result<Self, Invalid> {
        let until = until.map_or(now, |until| until.min(now));
        let first_day = until.0.div_ceil(DAY_MS).saturating_sub(PERIOD_DAYS_DEFAULT);
        let since = since.unwrap_or(Timestamp(first_day * DAY_MS));
        if since >= until {
            return Err(Invalid::new(
                "since",
                format!("The period begins after its end. Give a start time before {}.", until.minute()),
            ));
        }
        Ok(Self { since: TextTime(since), until: TextTime(until) })
    }

    /// Its last moment.
    pub fn end(self) -> Timestamp {
        Timestamp(self.until.0.0.saturating_sub(1))
    }
}

/// The first entries of a list, and how many there are in all.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BoundedList<T> {
    /// How many entries the whole list has.
    pub total: u64,
    /// Whether `entries` lacks the later ones.
    pub truncated: bool,
    /// At most [`LIST_ENTRIES_MAX`], of at most [`LIST_MAX_BYTES`] together.
    pub entries: Vec<T>,
    #[serde(skip)]
    bytes: usize,
}

impl<T> Default for BoundedList<T> {
    fn default() -> Self {
        Self { total: 0, truncated: false, entries: Vec::new(), bytes: 0 }
    }
}

impl<T: Serialize> BoundedList<T> {
    /// Counts `entry`, and keeps it if it fits. After one has not fitted no other is kept, so the list has no gaps.
    pub fn push(&mut self, entry: T) {
        self.total += 1;
        if !self.truncated {
            self.bytes += serde_json::to_vec(&entry).map_or(0, |json| json.len());
            self.truncated = self.entries.len() == LIST_ENTRIES_MAX || self.bytes > LIST_MAX_BYTES;
        }
        if !self.truncated {
            self.entries.push(entry);
        }
    }
}

/// A record in a list.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListedRecord {
    /// The fields of its line in an export.
    pub record: Value,
    /// See [`approver_of`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub approver: Option<String>,
    /// The policy that it replaced, if the trail still has that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub policy_before: Option<Value>,
}

/// What the trail says about a period.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeriodRecords {
    /// The numbers of the first and the last record, if there is any.
    pub range: Option<(u64, u64)>,
    /// The number of records of each [`EventKind`] that has any.
    pub counts: BTreeMap<String, u64>,
    /// The keys that were shown. A request counts once, even if several nodes answered it.
    pub reveals: BoundedList<ListedRecord>,
    /// How many of them had the approval of a second person.
    pub reveals_approved: u64,
    /// How many of them a node showed without a quorum.
    pub reveals_without_quorum: u64,
    /// How many of them used an approval that was used before.
    pub approvals_used_again: u64,
    /// Requests for exemptions, and decisions.
    pub exemptions: BoundedList<ListedRecord>,
    /// Changes of both policies.
    pub policy: BoundedList<ListedRecord>,
    /// Changes of access.
    pub access: BoundedList<ListedRecord>,
    /// Downloads of backups, drills and restores.
    pub backups: BoundedList<ListedRecord>,
}

impl PeriodRecords {
    /// Adds the next record of the period. `policy_before` is the JSON of the policy that it replaced.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails.
    pub fn include(
        &mut self,
        rows: &dyn Rows,
        record: &AuditRecord,
        policy_before: Option<&str>,
    ) -> Result<(), StateError> {
        let (kind, event) = (record.event.kind(), &record.event);
        self.range = Some((self.range.map_or(record.sequence, |(first, _)| first), record.sequence));
        *self.counts.entry(kind.to_string()).or_default() += 1;
        self.approvals_used_again +=
            u64::from(matches!(event, AuditEvent::Reveals(RevealEvent::ApprovalUsedAgain { .. })));
        let approver = approver_of(rows, record)?;
        let list = match kind {
            EventKind::KeysShown
                if !matches!(event, AuditEvent::Reveals(RevealEvent::RevealRepeated { .. })) =>
            {
                self.reveals_approved += u64::from(approver.is_some());
                self.reveals_without_quorum += u64::from(record.event.facts().source == AnsweredBy::Degraded);
                &mut self.reveals
            }
            EventKind::Exemptions => &mut self.exemptions,
            EventKind::Policy => &mut self.policy,
            EventKind::Access => &mut self.access,
            EventKind::Backups => &mut self.backups,
            _ => return Ok(()),
        };
        let json = |text: &str| serde_json::from_str(text).unwrap_or_default();
        list.push(ListedRecord {
            record: if list.truncated { Value::Null } else { json(&record.line()) },
            approver,
            policy_before: policy_before.map(json),
        });
        Ok(())
    }
}

/// An exemption that held at some time.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HeldExemption {
    /// The machine.
    pub machine: String,
    /// The reason of the request.
    pub reason: String,
    /// The identity that asked for it.
    pub asked_by: String,
    /// The identity that granted it.
    pub decided_by: String,
    /// When it was granted.
    pub decided_at: TextTime,
    /// The end that was granted; absent for good.
    pub until: Option<TextTime>,
}

impl HeldExemption {
    /// The grant that was in force `at` that time.
    pub fn of(exemption: &Exemption, at: Timestamp) -> Option<Self> {
        exemption.in_force(at).map(|grant| Self {
            machine: exemption.machine.to_string(),
            reason: grant.request.reason.clone(),
            asked_by: grant.request.by.to_string(),
            decided_by: grant.by.to_string(),
            decided_at: TextTime(grant.at),
            until: grant.until.map(TextTime),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::audit::EventKind;
    use crate::state::StateExt as _;
    use crate::state::memory::Memory;
    use crate::trail::tests::{chain, every_event};

    #[test]
    fn a_period_is_ninety_days_by_default_and_never_reaches_into_the_future() {
        let day = |day: u64| Timestamp(day * DAY_MS);
        let now = Timestamp(day(200).0 + 5);
        let period =
            |since, until| Period::new(since, until, now).map(|period| (period.since.0, period.until.0));
        assert_eq!(period(None, None), Ok((day(111), now)));
        assert_eq!(period(None, Some(day(100))), Ok((day(10), day(100))));
        assert_eq!(period(None, Some(day(3))), Ok((day(0), day(3))));
        assert_eq!(period(Some(day(1)), Some(Timestamp(u64::MAX))), Ok((day(1), now)));
        for (since, until) in [(day(5), day(5)), (day(6), day(5)), (day(201), day(300))] {
            assert_eq!(period(Some(since), Some(until)).unwrap_err().field, "since");
        }
    }

    #[test]
    fn a_list_that_is_cut_says_so_has_no_gap_and_counts_everything() {
        let mut many = BoundedList::default();
        (0..LIST_ENTRIES_MAX).for_each(|number| many.push(number));
        assert!(!many.truncated);
        many.push(0);
        assert_eq!((many.truncated, many.entries.len(), many.total), (true, LIST_ENTRIES_MAX, 2_501));

        let mut large = BoundedList::default();
        for length in [1, LIST_MAX_BYTES, 1] {
            large.push("x".repeat(length));
        }
        assert_eq!((large.truncated, large.entries.len(), large.total), (true, 1, 3));
    }

    #[test]
    fn every_record_is_counted_and_each_reveal_is_listed_once() {
        let (mut rows, records, mut period) =
            (Memory::new(), chain(&every_event()), PeriodRecords::default());
        records.iter().for_each(|record| rows.put(record));
        records.iter().for_each(|record| period.include(&rows, record, None).unwrap());
        let numbers = |list: &BoundedList<ListedRecord>| -> Vec<u64> {
            list.entries.iter().map(|entry| entry.record["seq"].as_u64().unwrap()).collect()
        };
        assert_eq!(period.counts.values().sum::<u64>(), records.len() as u64);
        assert_eq!(period.counts.len(), EventKind::ALL.len(), "every kind has an event");
        assert_eq!(period.range, Some((1, records.len() as u64)));
        assert_eq!(numbers(&period.reveals), [4, 13], "neither the denial nor the repetition");
        assert_eq!((period.reveals_without_quorum, period.approvals_used_again), (1, 1));
        assert_eq!(numbers(&period.exemptions), [22, 23, 24]);
        assert_eq!(numbers(&period.policy), [9, 25]);
        assert_eq!(numbers(&period.backups), [6, 37, 38, 39]);
        assert!([40, 62, 67, 71].iter().all(|number| numbers(&period.access).contains(number)));
    }
}
