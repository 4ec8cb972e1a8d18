//! How far each receiver is behind. This comes from the replica, so every node knows it, whatever its settings.

use std::time::Duration;

use strongroom_domain::audit;
use strongroom_domain::notify::{GivenUp, ReceiverRecord};
use strongroom_domain::state::{Rows, StateError};
use strongroom_domain::trail::AuditRecord;
use strongroom_values::ids::Timestamp;
use strongroom_values::tally::DAY_MS;

/// A receiver this far behind causes a warning. The alert rule has the same value.
const LAG_WARNING: Duration = Duration::from_secs(300);
/// How long a message that was given up causes a warning.
const GIVEN_UP_WARNING_MS: u64 = DAY_MS;

/// What waits for one receiver.
#[derive(Debug, Clone)]
pub struct Backlog {
    /// The receiver and its position.
    pub receiver: ReceiverRecord,
    /// The records after that position.
    pub records: u64,
    /// The age of the oldest of them.
    pub lag: Duration,
}

impl Backlog {
    /// The backlog of every receiver at the time `at`.
    ///
    /// # Errors
    /// [`StateError`] if the replica cannot be read.
    pub fn read_all(rows: &dyn Rows, at: Timestamp) -> Result<Vec<Self>, StateError> {
        let newest = audit::heads(rows)?.audit.sequence;
        let read = |receiver: ReceiverRecord| {
            let oldest = AuditRecord::after(rows, receiver.position, 1)?.pop();
            let lag = Duration::from_millis(oldest.map_or(0, |record| at.0.saturating_sub(record.at.0)));
            Ok(Self { records: newest.saturating_sub(receiver.position), lag, receiver })
        };
        ReceiverRecord::all(rows)?.into_iter().map(read).collect()
    }

    /// The warnings of the status at the time `at`.
    pub fn warnings(&self, at: Timestamp) -> Vec<String> {
        let ReceiverRecord { name, given_up, .. } = &self.receiver;
        let lagging = (self.lag >= LAG_WARNING).then(|| {
            let minutes = self.lag.as_secs() / 60;
            format!(
                "the notification channel {name} is {minutes} minutes behind: {} audit records have not been sent yet",
                self.records
            )
        });
        let recent = given_up.as_ref().filter(|(last, _)| at.0.saturating_sub(last.0) < GIVEN_UP_WARNING_MS);
        let missed = recent.map(|(_, GivenUp { count, why })| {
            let messages = if *count == 1 { "message" } else { "messages" };
            format!("the notification channel {name} has missed {count} {messages} that could not be delivered; most recently {why}")
        });
        lagging.into_iter().chain(missed).collect()
    }
}
