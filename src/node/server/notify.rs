//! Notifications to the service manager: sd_notify(3) of systemd, which other service managers support too.
//!
//! Without `NOTIFY_SOCKET` in the environment, nothing is sent.

use std::fs;
use std::path::Path;
use std::time::{Duration, SystemTime};

use sd_notify::NotifyState;
use strongroom_util::task::{spawn, spawn_blocking};
use strongroom_values::ids::NodeId;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use crate::raft::Node;
use strongroom_duties::{Failure, report};

/// How often a starting node is checked for progress.
const START_POLL: Duration = Duration::from_secs(2);
/// Extra time for each sign of progress. A node that is asked for its state may write for ten minutes before
/// it sends anything.
const START_PATIENCE: Duration = Duration::from_secs(15 * 60);

/// Asks for more time to start whenever something was written in `data_dir`, until the returned handle is
/// dropped. Without it, a node that fetches or loads a large state would be killed halfway, and start over.
pub(super) fn starting(data_dir: &Path) -> Option<AbortOnDropHandle<()>> {
    std::env::var_os("NOTIFY_SOCKET")?;
    let data_dir = data_dir.to_owned();
    let watch = async move {
        let mut seen = None;
        loop {
            let directory = data_dir.clone();
            // On another thread, because the disk may hang.
            let Ok(written) = spawn_blocking(move || last_written(&directory)).await else { return };
            if seen.replace(written).is_some_and(|before| before != written) {
                notify(&[
                    more_time(START_PATIENCE),
                    NotifyState::Status("downloading or loading the database"),
                ]);
            }
            tokio::time::sleep(START_POLL).await;
        }
    };
    Some(AbortOnDropHandle::new(spawn(watch)))
}

/// The time of the last write in `directory`, as far as it can be read.
fn last_written(directory: &Path) -> Option<SystemTime> {
    let entries = fs::read_dir(directory).ok()?.flatten();
    let written = entries.map(|entry| {
        let metadata = entry.metadata().ok()?;
        let below = if metadata.is_dir() { last_written(&entry.path()) } else { None };
        below.max(metadata.modified().ok())
    });
    written.max().flatten()
}

/// Reports that `node` serves, so that units ordered after it may start. A node that waits to be added serves
/// too: it is added through its ports.
pub(super) fn serving(node: NodeId) {
    notify(&[NotifyState::Ready, NotifyState::Status(&format!("node {node} is running"))]);
}

/// Reports why the node serves no clients, for `systemctl status`.
pub(super) fn not_serving(why: &str) {
    notify(&[NotifyState::Status(why)]);
}

/// Reports that the node is stopping, which may take up to `limit`.
pub(super) fn stopping(limit: Duration) {
    notify(&[
        NotifyState::Stopping,
        more_time(limit),
        NotifyState::Status("handing over leadership and finishing current requests"),
    ]);
}

/// Feeds the watchdog, if there is one, twice per interval, as long as the consensus core answers. So the
/// service manager restarts a node whose core or threads are stuck.
pub(super) fn feed_watchdog(node: Node) -> Option<AbortOnDropHandle<()>> {
    let interval = sd_notify::watchdog_enabled()? / 2;
    // It ends with the returned handle.
    let duties = node.duties().until(&CancellationToken::new());
    let feed = async move {
        let mut ticks = tokio::time::interval(interval.max(Duration::from_millis(1)));
        loop {
            ticks.tick().await;
            // Without a timeout: as long as the core does not answer, the watchdog must not be fed.
            report(node.responsive().await.map(|()| notify(&[NotifyState::Watchdog])).map_err(Failure::from));
        }
    };
    Some(AbortOnDropHandle::new(duties.start("watchdog", feed)))
}

/// Asks not to be killed before `limit` has passed.
fn more_time(limit: Duration) -> NotifyState<'static> {
    NotifyState::ExtendTimeoutUsec(u32::try_from(limit.as_micros()).unwrap_or(u32::MAX))
}

/// Sends `states`. A failure is only logged: the node can serve without its service manager.
fn notify(states: &[NotifyState<'_>]) {
    if let Err(error) = sd_notify::notify(states) {
        tracing::warn!(%error, "cannot notify the service manager");
    }
}
