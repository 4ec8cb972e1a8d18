//! Records the requests and answers of the clients, and compares them with the state of the nodes.

use std::collections::{BTreeMap, BTreeSet};

use strongroom_domain::computers;
use strongroom_domain::escrow::Escrowed;
use strongroom_domain::keys::KeyRecord;
use strongroom_domain::reveals::decide::REPEAT_MAX_MS;
use strongroom_domain::reveals::{RevealEvent, Revealed};
use strongroom_domain::state::Rows;
use strongroom_domain::trail::{AuditEvent, AuditRecord};
use strongroom_node::raft::Committed;
use strongroom_values::ids::{KeyId, Timestamp};
use strongroom_values::sealed::Fingerprint;

/// See the module.
#[derive(Default)]
pub struct Oracle {
    /// Acknowledged keys, as they were acknowledged first.
    kept: BTreeMap<KeyId, Escrowed>,
    /// The reasons of all reveals that were asked for. Each request gives one of its own.
    asked: BTreeSet<String>,
    /// Acknowledged reveals, by their reasons.
    shown: BTreeMap<String, Vec<Revealed>>,
    /// The latest entry that anybody was told of.
    floor: u64,
    /// Secrets of which every copy was destroyed.
    destroyed: BTreeSet<Fingerprint>,
}

impl Oracle {
    /// Everything acknowledged so far stands at or before this index.
    pub fn floor(&self) -> u64 {
        self.floor
    }

    pub fn told_of(&mut self, index: u64) {
        self.floor = self.floor.max(index);
    }

    /// Keys that were acknowledged.
    pub fn kept(&self) -> Vec<KeyId> {
        self.kept.keys().copied().collect()
    }

    /// The secrets of those keys.
    pub fn secrets(&self) -> impl Iterator<Item = Fingerprint> {
        self.kept.values().map(|told| told.fingerprint)
    }

    /// Every copy of these secrets was destroyed: forgets their keys, and says how many those are.
    pub fn forget(&mut self, destroyed: BTreeSet<Fingerprint>) -> usize {
        let before = self.kept.len();
        self.kept.retain(|_, told| !destroyed.contains(&told.fingerprint));
        self.destroyed.extend(destroyed);
        before - self.kept.len()
    }

    /// A key is acknowledged. It was kept once, whatever came of earlier attempts.
    ///
    /// # Errors
    /// It was acknowledged otherwise before.
    pub fn escrowed(&mut self, escrowed: &Escrowed, committed: &Committed) -> Result<(), String> {
        self.told_of(committed.position.index);
        if self.destroyed.contains(&escrowed.fingerprint) {
            // The answer was on its way when that happened.
            return Ok(());
        }
        let told = Escrowed { already_escrowed: false, ..escrowed.clone() };
        let known = self.kept.entry(told.key_id).or_insert_with(|| told.clone());
        if *known == told { Ok(()) } else { Err(format!("told {told:?}, and before that {known:?}")) }
    }

    /// A reveal is asked for.
    pub fn asked(&mut self, reason: &str) {
        self.asked.insert(reason.to_owned());
    }

    /// A reveal is acknowledged.
    ///
    /// # Errors
    /// It was acknowledged otherwise before.
    pub fn shown(&mut self, reason: &str, revealed: &Revealed, committed: &Committed) -> Result<(), String> {
        self.told_of(committed.position.index);
        let shown = self.shown.entry(reason.to_owned()).or_default();
        match shown.iter().find(|known| is_a_repeat(known.at, revealed.at)) {
            Some(known) if known != revealed => {
                return Err(format!("{reason}: told {revealed:?}, and before {known:?}"));
            }
            Some(_) => {}
            None => shown.push(revealed.clone()),
        }
        Ok(())
    }

    /// Whether a record is that of the key as it was acknowledged.
    pub fn is_as_told(&self, id: KeyId, found: Option<&KeyRecord>) -> bool {
        let Some(told) = self.kept.get(&id) else { return true };
        found.is_some_and(|found| {
            (&found.machine, &found.volume, found.fingerprint, found.position, found.escrowed_at)
                == (&told.machine, &told.volume, told.fingerprint, told.position, told.at)
        })
    }

    /// What is missing, at a replica that has applied `index`, of what it should have by then.
    pub fn missing_at(&self, rows: &dyn Rows, index: u64) -> Option<String> {
        for (id, told) in self.kept.iter().filter(|(_, told)| told.position.index <= index) {
            let found = computers::key(rows, *id).expect("read");
            if !self.is_as_told(*id, found.as_ref()) {
                return Some(format!("acknowledged was {told:?}, and it has {found:?}"));
            }
        }
        let records = AuditRecord::after(rows, 0, usize::MAX).expect("read");
        let on_record = of_reveals(&records);
        for (reason, records) in &on_record {
            let is_doubled = records.windows(2).any(|pair| is_a_repeat(pair[0].at, pair[1].at));
            if !self.asked.contains(*reason) || is_doubled {
                return Some(format!("{reason}: on record {} times", records.len()));
            }
        }
        for (reason, shown) in &self.shown {
            let found: Vec<_> =
                on_record.get(reason.as_str()).into_iter().flatten().map(|record| record.sequence).collect();
            let mut applied = shown.iter().filter(|told| told.position.index <= index);
            if let Some(told) = applied.find(|told| !found.contains(&told.audit_sequence)) {
                return Some(format!("{reason}: shown as record {}, found {found:?}", told.audit_sequence));
            }
        }
        None
    }
}

/// Whether two copies of a reveal count as one. A clock that jumps can put a late copy beyond the time for repeats, and
/// it then gets a record of its own.
fn is_a_repeat(one: Timestamp, other: Timestamp) -> bool {
    one.0.abs_diff(other.0) <= REPEAT_MAX_MS
}

/// Records of reveals that showed a key, by their reasons.
fn of_reveals(records: &[AuditRecord]) -> BTreeMap<&str, Vec<&AuditRecord>> {
    let mut reveals = BTreeMap::<_, Vec<_>>::new();
    for record in records {
        if let AuditEvent::Reveals(RevealEvent::Reveal { reason, denied: None, .. }) = &record.event {
            reveals.entry(reason.as_str()).or_default().push(record);
        }
    }
    reveals
}
