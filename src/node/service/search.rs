//! The forgiving search. [`strongroom_domain::search`] has the rules.

use strongroom_domain::callers::{Operation, must_name_user};
use strongroom_domain::policy;
use strongroom_domain::search::find::Query;
use strongroom_domain::search::term::Term;
use strongroom_domain::search::{FoundMachine, search};
use strongroom_protocol::proto::{self, SearchRequest, SearchResponse};

use super::authz::Caller;
use super::report::upkeep::Effort;
use super::{Service, ServiceError, now, wire};
use crate::raft::on_own_thread;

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
        // Before the census and the rows are read, so that they are at least as fresh.
        let freshness = self.fresh(request.consistency).await?;
        let (service, source) = (self.clone(), caller.source.clone());
        let found = on_own_thread(move || {
            let census = service.caught_up(Effort::Visit);
            let view = service.node.view()?;
            query.domains = policy::policy(&view)?.domains;
            Ok(search(&source.members(&view)?.over(&view), &census, &term, &query, now())?)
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
