//! Limits how many journal entries a removed node may hand over in an hour.
//!
//! Its entries are recorded in the audit trail and then dropped from the journal. So the bound on
//! waiting entries does not limit how much they make the audit trail grow. An honest node hands
//! over one journal, once.

use std::collections::BTreeMap;
use std::time::Duration;

use strongroom_domain::reveals::journal::many::JOURNALLED_MAX;
use strongroom_values::ids::{Invalid, NodeId};
use tokio::time::Instant;

use crate::disk::journal::OWN_ENTRIES_MAX;

/// Most new entries from one node in a [`PERIOD`]: a full journal.
const ENTRIES_MAX: usize = OWN_ENTRIES_MAX + JOURNALLED_MAX;
const PERIOD: Duration = Duration::from_secs(3_600);

/// The new entries from each removed node, with the start of their period. A restart clears this.
#[derive(Debug, Default)]
pub struct HandoverQuota(BTreeMap<NodeId, (Instant, usize)>);

impl HandoverQuota {
    /// Checks that `sender` may hand over further entries.
    ///
    /// # Errors
    /// [`Invalid`] if it has used its quota.
    pub fn check(&mut self, sender: NodeId, now: Instant) -> Result<(), Invalid> {
        self.0.retain(|_, (since, _)| now.duration_since(*since) < PERIOD);
        match self.0.get(&sender) {
            Some((_, used)) if *used >= ENTRIES_MAX => Err(Invalid::new(
                "entries",
                format!(
                    "A removed node may send at most {ENTRIES_MAX} audit records per hour. Leave it \
                     running, so that it can send the rest later."
                ),
            )),
            _ => Ok(()),
        }
    }

    /// Counts `entries` new entries from `sender`.
    pub fn count(&mut self, sender: NodeId, entries: usize, now: Instant) {
        if entries > 0 {
            self.0.entry(sender).or_insert((now, 0)).1 += entries;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_removed_node_hands_over_one_journal_an_hour() {
        let (mut quota, start) = (HandoverQuota::default(), Instant::now());
        for _ in 0..2 {
            quota.check(4, start).unwrap();
            quota.count(4, ENTRIES_MAX / 2, start + Duration::from_secs(60));
        }
        let end = start + Duration::from_secs(60) + PERIOD;
        quota.check(4, end - Duration::from_secs(1)).unwrap_err();
        quota.check(5, start).unwrap();
        quota.check(4, end).unwrap();
        quota.count(4, 0, end);
        assert!(quota.0.is_empty(), "a node without new entries takes no memory");
    }
}
