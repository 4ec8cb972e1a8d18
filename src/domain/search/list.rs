//! The search as a filter for the list of computers, which needs all matches instead of the best few.
//!
//! Names, serial numbers and models are taken from the census, because a model may match most of a fleet. Key ids and users
//! are confirmed against the rows as in any search, so that a role learns no more about users here than at the help desk.

use std::collections::{BTreeMap, BTreeSet};

use strongroom_values::ids::Timestamp;
use strongroom_values::typed::lower;

use super::find::{FIND_LIMIT_MAX, LookupError, Query};
use super::term::Term;
use super::{FoundBy, Search};
use crate::reports::kept::KeptCensus;
use crate::reports::kept::needle::Field;
use crate::state::Rows;

/// Everything that a text matches.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ListMatches {
    /// The row keys of the machines. They may lie outside the caller's scope, which the list applies.
    pub machines: BTreeSet<Vec<u8>>,
    /// The matching users of machines in the caller's scope, sorted by name.
    pub users: Vec<String>,
    /// More machines match by a user or a key id than one search confirms.
    pub truncated: bool,
}

/// Finds all machines that match `term` at the time `at`, for a member of the staff. `query` says what the caller may see.
///
/// # Errors
/// [`LookupError::State`] if the storage fails.
pub fn all_matches(
    rows: &dyn Rows,
    census: &KeptCensus,
    term: &Term,
    query: &Query,
    at: Timestamp,
) -> Result<ListMatches, LookupError> {
    let mut search = Search::new(rows, term, query, at, FIND_LIMIT_MAX)?;
    search.by_key_ids(term.key_id())?;
    search.by_exact_users()?;
    let mut needles = search.needles();
    needles.retain(|needle| needle.field == Field::Users);
    search.by_parts(census, needles)?;
    search.by_exact_names()?;

    let (mut machines, mut users) = (BTreeSet::from_iter(described_by(census, term)), BTreeMap::new());
    for found in search.found.machines {
        machines.insert(found.id.row_key());
        if found.found_by == FoundBy::User {
            users.entry(lower(&found.found_as)).or_insert(found.found_as);
        }
    }
    Ok(ListMatches { machines, users: users.into_values().collect(), truncated: search.found.truncated })
}

/// The row keys of the machines that have `term` in a name, the serial number or the model. Some come twice.
pub fn described_by(census: &KeptCensus, term: &Term) -> Vec<Vec<u8>> {
    let mut needles = term.needles();
    needles.retain(|needle| needle.field == Field::Names);
    let mut machines = Vec::from_iter(needles.iter().flat_map(|needle| census.candidates(needle)));
    machines.extend(term.product().iter().flat_map(|text| census.with_product(text)));
    machines
}
