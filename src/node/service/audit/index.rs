//! Keeps this node's [index of the audit trail](strongroom_domain::trail::index). After a start it is built anew, and searches read
//! the records that it does not cover yet.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use strongroom_domain::state::StateError;
use strongroom_domain::trail::index::TrailIndex;
use strongroom_domain::trail::query::{Filter, Window};
use strongroom_duties::Next;
use strongroom_store::metrics::Reader;
use strongroom_store::view::View;
use strongroom_util::mutex::lock;
use tokio::time::Instant;

use crate::raft::{NodeError, on_own_thread};
use crate::service::Service;

/// How often the index follows the trail.
const FOLLOW_EVERY: Duration = Duration::from_secs(1);
/// How long it works at a time. It then rests as long, because everything else is more urgent.
const TURN: Duration = Duration::from_millis(10);
/// The wait after a record could not be read.
const RETRY_AFTER: Duration = Duration::from_secs(60);

/// The index of a node. Clones share it.
#[derive(Clone, Default)]
pub struct SharedTrailIndex(Arc<Mutex<TrailIndex>>);

impl SharedTrailIndex {
    /// See [`TrailIndex::places`].
    pub(super) fn places(&self, view: &View, filter: &Filter) -> Result<Option<Arc<[Window]>>, StateError> {
        Ok(lock(&self.0).places(view, filter)?.map(Arc::from))
    }

    /// Adds records for one turn. Blocks.
    fn extend(&self, view: &View) -> Result<Next, StateError> {
        let (began, mut index) = (Instant::now(), lock(&self.0));
        while index.step(view)? {
            if began.elapsed() >= TURN {
                return Ok(Next::After(TURN));
            }
        }
        Ok(Next::AsUsual)
    }
}

impl Service {
    /// Indexes the audit trail, and follows it.
    pub async fn keep_trail_index(self) {
        let turn = async || {
            let (index, node) = (self.trail_index.clone(), self.node.clone());
            let extended = on_own_thread(move || Ok(index.extend(&node.view()?.of(Reader::Census))?)).await;
            extended
                .inspect_err(|error: &NodeError| tracing::warn!(%error, "the audit trail cannot be indexed"))
        };
        let mut schedule = self.node.on_change(FOLLOW_EVERY).retry_after(RETRY_AFTER);
        while schedule.run(turn()).await {}
    }
}
