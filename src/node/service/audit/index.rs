//! Keeps this node's [index of the audit trail](strongroom_domain::trail::index). After a start it is built anew, and searches read
//! the records that it does not cover yet.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use strongroom_domain::state::{StateError, Table};
use strongroom_domain::trail::index::{KeysThatLeft, TrailIndex};
use strongroom_domain::trail::query::{Filter, Window};
use strongroom_duties::Next;
use strongroom_store::changed::Bookmark;
use strongroom_store::metrics::Reader;
use strongroom_store::view::View;
use strongroom_util::mutex::lock;
use tokio::time::Instant;

use crate::raft::{Consensus, NodeError, on_own_thread};
use crate::service::Service;

/// How often the index follows the trail.
const FOLLOW_EVERY: Duration = Duration::from_secs(1);
/// How long it works at a time. It then rests as long, because everything else is more urgent.
const TURN: Duration = Duration::from_millis(10);
/// So few records are read without the index, as when a reader follows the trail.
const RECORDS_WITHOUT_INDEX: u64 = 32;
/// The wait after a record could not be read.
const RETRY_AFTER: Duration = Duration::from_secs(60);

/// The index of a node. Clones share it.
#[derive(Clone, Default)]
pub struct SharedTrailIndex {
    /// With a state of the database that it is from. A repair may bring back records that the old database had lost.
    index: Arc<Mutex<(Bookmark, TrailIndex)>>,
    /// With the state that they are from, and the changes of their table until then. They are read when a search needs them.
    left: Arc<Mutex<(Bookmark, u64, Arc<KeysThatLeft>)>>,
}

impl SharedTrailIndex {
    /// As [`TrailIndex::places`], unless `window` is read sooner without them. Blocks.
    pub(super) fn places(
        &self,
        node: &Consensus,
        window: Window,
        filter: &Filter,
    ) -> Result<Option<Arc<[Window]>>, NodeError> {
        if window.to.saturating_sub(window.after) <= RECORDS_WITHOUT_INDEX {
            return Ok(None);
        }
        let (view, changes) = node.view_with_changes(Table::KeyPast)?;
        let left =
            if filter.machines.is_empty() { Arc::default() } else { self.keys_that_left(&view, changes)? };
        let (bookmark, index) = &*lock(&self.index);
        // The index may be ahead of the first view by now.
        let view = node.view()?;
        let places = bookmark.has_database_of(&view.bookmark()).then(|| index.places(&view, filter, &left));
        Ok(places.transpose()?.flatten().map(Arc::from))
    }

    fn keys_that_left(&self, view: &View, changes: u64) -> Result<Arc<KeysThatLeft>, StateError> {
        let mut kept = lock(&self.left);
        if !kept.0.has_database_of(&view.bookmark()) || kept.1 != changes {
            *kept = (view.bookmark(), changes, KeysThatLeft::read(view)?.into());
        }
        Ok(kept.2.clone())
    }

    /// Adds records for one turn. Blocks.
    fn extend(&self, view: &View) -> Result<Next, StateError> {
        let (began, (bookmark, index)) = (Instant::now(), &mut *lock(&self.index));
        if !bookmark.has_database_of(&view.bookmark()) {
            (*bookmark, *index) = (view.bookmark(), TrailIndex::default());
        }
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
