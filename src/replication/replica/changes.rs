//! Wakes the duties that wait for a change of this replica, the leader, the members or the quarantine.

use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use tokio::time::sleep;

use super::Replica;
use strongroom_duties::{Schedule, report};

/// Shortest time between two looks at openraft's metrics, which change several times with every entry.
const LOOK_PAUSE: Duration = Duration::from_millis(20);

impl Replica {
    /// The schedule of a duty that waits for such a change. However many entries are applied, it rests for `pause`
    /// after each run.
    pub fn on_change(&self, pause: Duration) -> Schedule {
        Schedule::on(self.core.changes.subscribe(), pause)
    }

    /// Wakes those duties for another change that one of them waits for.
    pub fn wake_duties(&self) {
        self.core.changes.send_replace(());
    }

    pub(super) fn watch_changes(&self) {
        let (mut metrics, changes) = (self.core.raft.metrics(), self.core.changes.clone());
        let note = self.core.storage.quarantine.clone();
        self.duties().start("change-watch", async move {
            let mut seen = None;
            loop {
                let quarantine = note.current();
                // Heartbeats change the metrics too, and must wake nobody.
                let current = {
                    let metrics = metrics.borrow_and_update();
                    let members =
                        (*metrics.membership_config.log_id(), *metrics.committed_membership_config.log_id());
                    Some((metrics.last_applied, metrics.state, metrics.current_leader, members, quarantine))
                };
                if current != seen {
                    seen = current;
                    changes.send_replace(());
                }
                report(Ok(()));
                sleep(LOOK_PAUSE).await;
                tokio::select! {
                    biased;
                    changed = metrics.changed() => if changed.is_err() { return },
                    () = note.until(|noted| *noted != quarantine) => {}
                }
            }
        });
    }
}
