//! Finds the machines that a search text and a condition select from the list of computers.

use std::collections::BTreeSet;
use std::time::Duration;

use strongroom_domain::callers::{Operation, must_name_user};
use strongroom_domain::policy;
use strongroom_domain::reports::Condition;
use strongroom_domain::search::find::Query;
use strongroom_domain::search::list::{ListMatches, all_matches};
use strongroom_domain::search::term::Term;

use crate::raft::on_own_thread;
use crate::service::authz::Caller;
use crate::service::{Service, ServiceError, now};

impl Service {
    /// The machines that match `term` and are in `condition` now; `None` while the fleet is being counted. One of the two must be
    /// given.
    pub(crate) async fn search_fleet(
        &self,
        caller: &Caller,
        (term, condition): (Option<Term>, Option<Condition>),
        patience: Duration,
    ) -> Result<Option<ListMatches>, ServiceError> {
        let members = self.authorize_within(caller, Operation::ReadCompliance)?;
        let Some(census) = self.whole_census(patience).await? else { return Ok(None) };
        let (slot, node) = (self.streams.lists.take()?, self.node.clone());
        let names_asked_only = must_name_user(caller.identity.role);
        let search = move || {
            let _slot = slot;
            let in_condition = condition.map(|condition| BTreeSet::from_iter(census.machines_in(condition)));
            let Some(term) = term else {
                return Ok(ListMatches {
                    machines: in_condition.unwrap_or_default(),
                    ..ListMatches::default()
                });
            };
            let view = node.view()?;
            let query =
                Query { names_asked_only, domains: policy::policy(&view)?.domains, ..Query::default() };
            let mut matches = all_matches(&members.over(&view), &census, &term, &query, now())?;
            matches.machines.retain(|id| in_condition.as_ref().is_none_or(|machines| machines.contains(id)));
            Ok(matches)
        };
        Ok(Some(on_own_thread(search).await?))
    }
}
