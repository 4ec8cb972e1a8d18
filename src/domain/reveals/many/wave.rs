//! What the cluster's status shows about [bulk reveals](super), the key rotations that follow
//! them, and the reveal limits that have been reached.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use strongroom_values::ids::{Identity, RequestId, Timestamp};
use strongroom_values::tally::{DAY_MS, Slots};

use crate::callers::denial::{Denial, Limit};
use crate::computers::scope::Members;
use crate::reveals::decide::{RevealGrounds, check_limits};
use crate::reveals::tallies::RevealTally;
use crate::state::keyed::KeyedRow;
use crate::state::rows::ONLY_ROW;
use crate::state::{Rows, RowsExt as _, StateError, Table};
use crate::{approvals, policy};

/// Most grants that are remembered.
pub(crate) const GRANTS_MAX: usize = 64;
/// For how many days after the last bulk reveal the status counts the rotations that are due.
const FOLLOWED_DAYS: u64 = 7;
/// Most people whose limits are checked.
const PEOPLE_MAX: usize = 10_000;

/// The recent bulk reveals.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Wave {
    /// One count for each key.
    pub shown: Slots,
    /// When the last key was shown.
    pub last_at: Option<Timestamp>,
    /// The newest granted requests, with their approvers. A reveal that a node journalled without a quorum may be
    /// audited after its request has ended.
    pub grants: Vec<(RequestId, Identity)>,
}

impl KeyedRow for Wave {
    const TABLE: Table = Table::Wave;
}

impl Wave {
    /// The cluster's row, or an empty one.
    pub fn of(rows: &dyn Rows) -> Result<Self, StateError> {
        Ok(Self::read(rows, ONLY_ROW)?.unwrap_or_default())
    }

    /// How many keys were shown within the last day.
    pub fn keys_shown(&self, at: Timestamp) -> u64 {
        self.shown.within(DAY_MS, at)
    }

    /// Whether the last bulk reveal is recent enough for the status to count the rotations that are due.
    pub fn is_recent(&self, at: Timestamp) -> bool {
        self.last_at.is_some_and(|last| at.0 < last.0.saturating_add(FOLLOWED_DAYS * DAY_MS))
    }
}

/// One sentence for each reveal limit that is reached at the time `at`. The sentences name no person.
pub fn limits_reached(rows: &dyn Rows, at: Timestamp) -> Result<Vec<String>, StateError> {
    let (policy, is_controlled) = (policy::in_force(rows)?, approvals::is_on(rows)?);

    let reached = |person, cluster| {
        let members = Members::default();
        let grounds = RevealGrounds { policy: &policy, members, person, cluster, always_approve: false };
        let Err(Denial::Limit { which, limit, again }) = check_limits(&grounds, is_controlled, at) else {
            return None;
        };
        let period = match which {
            Limit::PersonPerHour | Limit::ClusterPerHour => "an hour",
            Limit::PersonPerDay | Limit::ClusterPerDay => "a day",
        };
        Some((format!("{limit} keys {period}"), again))
    };
    let none = || RevealTally::none(None);
    let cluster_limit =
        reached(none(), rows.row(&RevealTally::row_key(None))?.unwrap_or_else(|| RevealTally::none(None)));
    let mut sentences = Vec::from_iter(cluster_limit.map(|(limit, again)| {
        format!("the limit of {limit} for everybody together is reached, until {again}")
    }));
    if is_controlled || policy.limits.person_per_hour.or(policy.limits.person_per_day).is_some() {
        let mut people: BTreeMap<String, u64> = BTreeMap::new();
        let tallies: Vec<RevealTally> = rows.rows(&[], None, PEOPLE_MAX)?;
        let personal = tallies.into_iter().filter(|tally| tally.person.is_some());
        for (limit, _) in personal.filter_map(|tally| reached(tally, none())) {
            *people.entry(limit).or_default() += 1;
        }
        sentences.extend(people.into_iter().map(|(limit, count)| match count {
            1 => format!("one person has reached the limit of {limit}"),
            _ => format!("{count} people have reached the limit of {limit}"),
        }));
    }
    Ok(sentences)
}
