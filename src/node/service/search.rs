//! The forgiving search, and the upkeep of this node's index of names. [`strongroom_domain::search`] has the rules.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use strongroom_domain::lookup::{self, Query};
use strongroom_domain::policy::{Operation, must_name_user};
use strongroom_domain::scope::Members;
use strongroom_domain::search::index::NameIndex;
use strongroom_domain::search::term::Term;
use strongroom_domain::search::{FoundMachine, search};
use strongroom_protocol::proto::{self, SearchRequest, SearchResponse};
use strongroom_util::mutex::lock;
use tokio::time::{Instant, sleep};

use super::authz::Caller;
use super::{Service, ServiceError, now, wire};
use crate::raft::{Consensus, NodeError, on_own_thread};

/// How often the index follows the changes. A search does that too, and should find little left to do.
const FOLLOW_EVERY: Duration = Duration::from_millis(250);
/// The wait after the state could not be read.
const RETRY_AFTER: Duration = Duration::from_secs(10);

/// The index of names of a node. Clones share it.
#[derive(Clone, Default)]
pub struct SearchIndex(Arc<Mutex<NameIndex>>);

impl SearchIndex {
    /// Adds all changes that are applied by now, takes a step of the build, and reads the index. Blocks.
    fn follow<T>(&self, node: &Consensus, read: impl FnOnce(&NameIndex) -> T) -> Result<T, NodeError> {
        // Held from the changes to the view, so that older rows never replace newer ones.
        let mut index = lock(&self.0);
        let changed = node.take_changed_machines();
        // This fails only if the store is closed, and then the changes no longer matter.
        index.follow(&node.view()?, changed)?;
        Ok(read(&index))
    }
}

impl Service {
    /// Finds machines and their keys by whatever a caller says. The answer has no secrets.
    pub async fn search(
        &self,
        caller: &Caller,
        request: SearchRequest,
    ) -> Result<SearchResponse, ServiceError> {
        self.authorize_within(caller, Operation::Find)?;
        // Before the text may go to another node.
        request.text.parse::<Term>()?;
        self.unless_removed(async {
            if self.has_no_leader()
                && !wire::wants_quorum(request.consistency)?
                && let Some(found) = Box::pin(self.search_ahead(caller, &request)).await
            {
                return Ok(found);
            }
            self.search_here(caller, &request).await
        })
        .await
    }

    pub(super) async fn search_here(
        &self,
        caller: &Caller,
        request: &SearchRequest,
    ) -> Result<SearchResponse, ServiceError> {
        let term: Term = request.text.parse()?;
        let mut query = Query {
            limit: request.limit as usize,
            names_asked_only: must_name_user(caller.identity.role),
            seen_by: caller.identity.user(),
            ..Query::default()
        };
        self.node.wait_applied(request.min_index).await?;
        // Before the index and the rows are read, so that they are at least as fresh.
        let freshness = self.fresh(request.consistency).await?;
        let (node, index, source) = (self.node.clone(), self.search_index.clone(), caller.source.clone());
        let found = on_own_thread(move || {
            let index = index.follow(&node, NameIndex::clone)?;
            let view = node.view()?;
            query.domains = lookup::policy(&view)?.domains;
            Ok(search(&Members::of(&view, &source)?.over(&view), &index, &term, &query, now())?)
        })
        .await?;
        Ok(SearchResponse {
            machines: found.machines.into_iter().map(message).collect(),
            suggestions: found.suggestions.into_iter().map(message).collect(),
            truncated: found.truncated,
            indexing: found.indexing,
            incomplete: !freshness.leader_known && !wire::wants_quorum(request.consistency)?,
            freshness: Some(freshness),
        })
    }

    /// Builds the index of names, and keeps it up to date.
    pub async fn keep_search_index(self) {
        loop {
            let (began, node, index) = (Instant::now(), self.node.clone(), self.search_index.clone());
            let pause = match on_own_thread(move || index.follow(&node, NameIndex::is_complete)).await {
                Ok(true) => FOLLOW_EVERY,
                // The build takes at most half of one core.
                Ok(false) => began.elapsed().min(FOLLOW_EVERY),
                Err(error) => {
                    tracing::warn!(%error, "the index of the search cannot be built");
                    RETRY_AFTER
                }
            };
            sleep(pause).await;
        }
    }
}

fn message(found: FoundMachine) -> proto::FoundMachine {
    let FoundMachine { id, found_by, found_as, summary, keys, no_key } = found;
    proto::FoundMachine {
        machine: id.into(),
        name: summary.description.name,
        serial: summary.serial.map(String::from).unwrap_or_default(),
        make: summary.description.make,
        model: summary.description.model,
        os: summary.description.os,
        reported_at_ms: summary.reported_at.map(|at| at.0),
        retired: summary.is_retired,
        lost: summary.is_lost,
        found_by: found_by.to_string(),
        found_as,
        keys: keys.into_iter().map(wire::key).collect(),
        no_key: no_key.map(|reason| reason.to_string()).unwrap_or_default(),
        volumes_without_key: summary.volumes_without_key.into_iter().map(String::from).collect(),
    }
}
