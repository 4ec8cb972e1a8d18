//! Commits the commands of the domain through [replication](strongroom_replication). No other module of the node uses
//! openraft.
//!
//! The rest of the program uses [`Node`], a member of the cluster. The write path comes first:
//!
//! | module | what it does |
//! |---|---|
//! | [`consensus`] | commits commands, confirms reads, knows the members and this replica |
//! | [`admission`] | says whether this node may take a command now |
//! | [`membership`] | changes the members and the leader |
//! | [`cut_over`] | takes a node from the data of an earlier release to that of the upgraded cluster |
//! | [`recovery`] | starts a new cluster from one surviving node |
//! | [`salvage`] | brings back what the cluster has lost: from a node's own disk, an old node, or an old disk |
//! | [`maintenance`] | runs the background tasks; none of the modules above imports it |
//! | [`node`] | starts and stops all of these |

pub mod admission;
pub mod consensus;
pub mod cut_over;
mod error;
pub mod maintenance;
pub mod membership;
pub mod node;
mod observe;
pub mod recovery;
pub mod salvage;
mod stop_reason;

use std::time::Duration;

pub use consensus::{Committed, Consensus, NodeOptions, forwarding, leader};
pub use error::NodeError;
pub use maintenance::disk_usage::Usage;
pub use maintenance::rescue::{open_storage, set_aside};
pub use maintenance::reseal::RotationOrder;
pub use node::Node;
pub use observe::{Freshness, PeerView, Vitals};
pub use stop_reason::StopReason;
use strongroom_domain::dispatch::Reply;
pub use strongroom_protocol::clock::now;
pub use strongroom_replication::digest_vote::Agreement;
pub use strongroom_replication::types::Member;
pub use strongroom_store::quarantine::Quarantine;
use tokio::time::{Interval, MissedTickBehavior, interval};

/// Runs a long read of the store on a blocking thread. For a few rows, use [`Consensus::read_briefly`].
pub(crate) async fn on_own_thread<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, NodeError> + Send + 'static,
) -> Result<T, NodeError> {
    strongroom_replication::storage::blocking::run_blocking(work).await.map_err(NodeError::cut_off)?
}

/// An interval for a background task. After a late tick, the next one comes no sooner than `period`.
fn every(period: Duration) -> Interval {
    let mut ticks = interval(period);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    ticks
}

/// Converts a reply that the proposer did not expect: a refusal by the domain, or a bug.
pub(crate) fn unexpected(reply: Reply) -> NodeError {
    match reply {
        Reply::Refused(refusal) => refusal.into(),
        other => {
            NodeError::Fatal(format!("internal error: the cluster gave an unexpected answer ({other:?})"))
        }
    }
}
