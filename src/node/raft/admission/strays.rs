//! The clones and the nodes of related clusters that this node has met lately, for `status`.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

use strongroom_protocol::proto::Stray;
use strongroom_protocol::proto::stray::Kind;
use strongroom_util::mutex::lock;
use strongroom_values::ids::NodeId;
use tokio::time::Instant;

/// How long a stray is reported after it was last met. One that runs is met several times in that period.
const REPORTED_FOR: Duration = Duration::from_secs(8);
/// Most strays at a time. Further ones are not reported.
const STRAYS_MAX: usize = 32;

/// The command that stops a node under systemd, and keeps it stopped.
pub const STOP_FOR_GOOD: &str = "systemctl disable --now strongroom";
/// The command that merges a copy of a stopped node's data into the cluster that stays. It runs on a host of that cluster,
/// because no other has credentials for it.
pub const SALVAGE: &str = "strongroom salvage COPY --identity - --apply";

/// The strays by cluster and node, and when each was last met.
#[derive(Default)]
pub struct Strays(Mutex<BTreeMap<(String, NodeId), (Stray, Instant)>>);

impl Strays {
    /// Those that were met lately.
    pub fn current(&self) -> Vec<Stray> {
        let strays = lock(&self.0);
        strays
            .values()
            .filter(|(_, at)| at.elapsed() < REPORTED_FOR)
            .map(|(stray, _)| stray.clone())
            .collect()
    }

    /// Whether one of them may be taking keys that this cluster never sees.
    pub fn is_split(&self) -> bool {
        self.current().iter().any(|stray| matches!(stray.kind(), Kind::Clone | Kind::Rival))
    }

    /// Notes a stray, and logs it if that is news.
    pub(super) fn met(&self, kind: Kind, node: NodeId, address: String, cluster: String) {
        let mut strays = lock(&self.0);
        strays.retain(|_, (_, at)| at.elapsed() < REPORTED_FOR);
        let key = (cluster.clone(), node);
        let known = strays.get(&key).map(|(known, _)| known.kind());
        if known.is_none() && strays.len() >= STRAYS_MAX {
            return;
        }
        let stray = Stray { kind: kind.into(), node, address, cluster };
        if known != Some(kind) {
            tracing::warn!("{}", sentence(&stray));
        }
        strays.insert(key, (stray, Instant::now()));
    }
}

/// The warning about a stray.
pub fn sentence(stray: &Stray) -> String {
    let Stray { node, address, cluster, .. } = stray;
    let paused = format!(
        "node {node} at {address} is paused because it belongs to cluster {cluster}, another copy of this \
         cluster"
    );
    let settle = format!(
        "run `{STOP_FOR_GOOD}`. Then copy the data directory to a host of the cluster that you keep, and \
         run `{SALVAGE}` there"
    );
    match stray.kind() {
        Kind::Clone => {
            format!("two servers are running as node {node}. The one on {address} is a clone, so stop it")
        }
        Kind::Rival | Kind::Unspecified => format!(
            "node {node} at {address} serves cluster {cluster}, which is another copy of this cluster, for \
             example from a restore. Only one of the two clusters may run. On each host of the one that you \
             give up, {settle}"
        ),
        Kind::HandingOver => {
            format!("{paused}. It is handing over its keys and audit records, so leave it running")
        }
        Kind::HandedOver => {
            format!(
                "{paused}. It has handed over its keys and audit records. On that host, run \
                 `{STOP_FOR_GOOD}`"
            )
        }
        Kind::KeysLeft => {
            format!("{paused}. It may have keys that this cluster lacks. On that host, {settle}")
        }
    }
}
