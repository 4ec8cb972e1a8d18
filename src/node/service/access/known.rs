//! The people whom the cluster knows by a part of a name, so that an officer picks a user and does not spell one.

use std::collections::BTreeMap;

use strongroom_domain::callers::Operation;
use strongroom_domain::people::Person;
use strongroom_domain::search::FoundBy;
use strongroom_protocol::proto::SearchRequest;
use strongroom_values::ids::{LOCAL_DOMAIN, UserName};

use crate::service::authz::Caller;
use crate::service::{Service, ServiceError};

/// Most people in an answer.
const PEOPLE_MAX: usize = 20;
/// Most machines whose users are looked at.
const MACHINES_MAX: u32 = 50;

impl Service {
    /// The people who have the account name in `typed` in any domain, and the users of machines whose name has that part.
    /// So a misspelt domain still finds its person.
    pub(crate) async fn known_people(
        &self,
        caller: &Caller,
        typed: &str,
    ) -> Result<Vec<UserName>, ServiceError> {
        self.authorize(caller, Operation::ChangeAssignments)?;
        let typed = UserName::typed(typed, Some(LOCAL_DOMAIN))?;
        let request =
            SearchRequest { text: typed.name().to_owned(), limit: MACHINES_MAX, ..Default::default() };
        let machines = self.search(caller, request).await?.machines;
        let users = machines.iter().filter(|found| found.found_by == FoundBy::User.as_str());
        let users = users.filter_map(|found| found.found_as.parse::<UserName>().ok());
        let named = Person::names_like(&self.node.view()?, typed.name())?;
        let mut people = BTreeMap::new();
        for name in named.into_iter().chain(users) {
            if people.len() < PEOPLE_MAX {
                people.entry(name.folded()).or_insert(name);
            }
        }
        Ok(people.into_values().collect())
    }
}
