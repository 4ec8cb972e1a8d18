//! Selects the computers of a bulk reveal by names or filters. As with a scope, agents' reports have no influence.

use strongroom_values::ids::{Invalid, MachineId};
use strongroom_values::limits::UNIT_MAX_BYTES;

use crate::computers::names::find_by_name;
use crate::computers::scope::Members;
use crate::computers::{self, Computer};
use crate::policy::document::Policy;
use crate::policy::patterns::{PatternSet, is_of_people};
use crate::state::{Rows, StateError};

/// Selects among the computers that are not retired.
#[derive(Debug)]
pub struct Filter {
    members: Members,
    /// A computer must match all of these.
    patterns: Vec<PatternSet>,
}

impl Filter {
    /// The filter for the `members` that match `pattern`, `group` and the OU `unit`. An empty string matches all.
    ///
    /// # Errors
    /// [`Invalid`] for the field `pattern`, `group` or `unit`.
    pub fn new(
        members: Members,
        policy: &Policy,
        [pattern, group, unit]: [&str; 3],
    ) -> Result<Self, Invalid> {
        if pattern.len() > UNIT_MAX_BYTES || is_of_people(pattern) || pattern.contains('/') {
            return Err(Invalid::new(
                "pattern",
                "This is not a pattern for computer names. Write it as PC-0001 or PC-*, without an OU or a \
                 user.",
            ));
        }
        if unit.len() > UNIT_MAX_BYTES || is_of_people(unit) {
            return Err(Invalid::new(
                "unit",
                "This is not an OU. Write it as a path, such as corp.example/Laptops/London.",
            ));
        }
        let unit = if unit.is_empty() { String::new() } else { format!("{unit}/") };
        let given = [pattern, unit.as_str()].into_iter().filter(|text| !text.is_empty());
        let patterns = given.map(|text| PatternSet::new([text])).collect();
        Ok(Self { members: members.narrowed(group, policy)?, patterns })
    }

    /// Whether `computer` is selected.
    pub fn matches(&self, computer: &Computer) -> bool {
        let targets = computer.targets();
        computer.access.life.retirement().is_none()
            && (!self.members.is_limited() || self.members.matches(&targets))
            && self.patterns.iter().all(|pattern| pattern.matches(&targets))
    }
}

/// The computer among `members` that `name` refers to; `None` if there is none, or several.
pub fn named(rows: &dyn Rows, members: &Members, name: &str) -> Result<Option<MachineId>, StateError> {
    let Ok(name) = MachineId::called(name) else { return Ok(None) };
    let scoped = members.over(rows);
    if computers::machine(&scoped, &name)?.is_some() {
        return Ok(Some(name));
    }
    let mut found = Vec::new();
    for id in find_by_name(&scoped, &name)? {
        found.extend(computers::machine(&scoped, &id)?.map(|machine| machine.id.clone()));
    }
    Ok(found.pop().filter(|_| found.is_empty()))
}
