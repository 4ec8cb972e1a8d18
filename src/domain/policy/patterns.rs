//! The patterns of groups and approvals. One with `\` or `@` stands for people. Any other stands for machines: with `/`
//! for those in an organisational unit and below it, such as `corp.example/Sites/Berlin`, and otherwise by their names.

use std::collections::BTreeSet;
use std::sync::Arc;

use strongroom_values::ids::{Invalid, MachineId, USER_PART_MAX_BYTES, UserName, is_plain};
use strongroom_values::limits::UNIT_MAX_BYTES;
use strongroom_values::typed::{composed, lower};
use wildmatch::WildMatchPattern;

use super::document::Policy;
use crate::callers::scope::{PATTERN_MAX_BYTES, Scope};

/// Longest pattern for people, in bytes.
const PERSON_PATTERN_MAX_BYTES: usize = 2 * USER_PART_MAX_BYTES + 1;

/// Everything that patterns are compared with, for one machine.
#[derive(Debug, Clone, Default)]
pub struct PatternTargets {
    pub(crate) machine_names: Vec<String>,
    pub(crate) user_names: Vec<String>,
    /// Its organisational unit, and those above it.
    pub(crate) units: Vec<String>,
}

impl PatternTargets {
    /// Whether `pattern` matches the machine or one of its people. For several patterns, a [`PatternSet`] is faster.
    pub fn matches(&self, pattern: &str) -> bool {
        PatternSet::new([pattern]).matches(self)
    }

    /// One name of a machine.
    pub(crate) fn of_name(name: &str) -> Self {
        Self { machine_names: forms(name).collect(), ..Self::default() }
    }
}

/// Patterns that are prepared once, to be compared with many machines or names.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct PatternSet {
    names: PreparedPatterns,
    units: PreparedPatterns,
    people: PreparedPatterns,
}

impl PatternSet {
    /// Prepares `patterns`.
    pub fn new(patterns: impl IntoIterator<Item = impl AsRef<str>>) -> Self {
        let [mut names, mut units, mut people] = [const { Vec::new() }; 3];
        for pattern in patterns {
            let pattern = pattern.as_ref();
            match pattern.rsplit_once('@') {
                _ if is_of_units(pattern) => units.push(folded_unit(pattern)),
                _ if !is_of_people(pattern) => names.push(folded(pattern)),
                Some((name, domain)) if !pattern.contains('\\') => {
                    people.push(folded_user(&format!(r"{domain}\{name}")));
                }
                _ => people.push(folded_user(pattern)),
            }
        }
        let [names, units, people] = [names, units, people].map(|all| PreparedPatterns::new(all.into_iter()));
        Self { names, units, people }
    }

    /// Whether there are none.
    pub fn is_empty(&self) -> bool {
        self.names.is_empty() && self.units.is_empty() && self.people.is_empty()
    }

    pub(crate) fn names_people(&self) -> bool {
        !self.people.is_empty()
    }

    /// Whether one of them matches the machine or one of its people.
    pub fn matches(&self, targets: &PatternTargets) -> bool {
        self.names.match_one_of(&targets.machine_names)
            || self.units.match_one_of(&targets.units)
            || self.people.match_one_of(&targets.user_names)
    }

    /// Whether one of them matches this one name of a person.
    pub(crate) fn matches_user(&self, user: &UserName) -> bool {
        self.names_people() && self.people.match_one_of(&[folded_user(&user.to_string())])
    }
}

/// Patterns for machines, prepared once for a pass over the fleet. Cheap to clone.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct MachinePatterns(Arc<PatternSet>);

impl MachinePatterns {
    /// Leaves out the patterns for people.
    pub fn new<'a>(patterns: impl Iterator<Item = &'a String>) -> Self {
        Self(Arc::new(PatternSet::new(patterns.filter(|text| !is_of_people(text)))))
    }

    pub fn names_units(&self) -> bool {
        !self.0.units.is_empty()
    }

    /// Whether one of them matches a name or a unit of the machine.
    pub fn matches(&self, targets: &PatternTargets) -> bool {
        self.0.matches(targets)
    }
}

#[derive(Debug, Default, PartialEq)]
struct PreparedPatterns {
    /// Those without wildcards. A group may list thousands.
    exact: BTreeSet<String>,
    wild: Vec<WildMatchPattern<'*', '?'>>,
}

impl Eq for PreparedPatterns {}

impl PreparedPatterns {
    fn new(folded: impl Iterator<Item = String>) -> Self {
        let (wild, exact): (BTreeSet<_>, _) = folded.partition(|text| text.contains(['*', '?']));
        Self { exact, wild: wild.iter().map(|pattern| WildMatchPattern::new(pattern)).collect() }
    }

    fn is_empty(&self) -> bool {
        self.exact.is_empty() && self.wild.is_empty()
    }

    fn match_one_of(&self, texts: &[String]) -> bool {
        texts
            .iter()
            .any(|text| self.exact.contains(text) || self.wild.iter().any(|pattern| pattern.matches(text)))
    }
}

impl Policy {
    /// The groups that have a pattern for machines, each with all its patterns.
    pub fn machine_groups(&self) -> impl Iterator<Item = (&String, &Vec<String>)> {
        self.groups.iter().filter(|(_, patterns)| patterns.iter().any(|pattern| !is_of_people(pattern)))
    }

    /// The patterns that demand a second person.
    pub fn approval_patterns(&self) -> impl Iterator<Item = &String> {
        // A group may be listed any number of times.
        let listed: BTreeSet<&String> = self.approval.groups.iter().collect();
        let grouped = listed.into_iter().filter_map(|group| self.groups.get(group)).flatten();
        self.approval.machines.iter().chain(grouped)
    }

    /// All patterns, those of unused groups too.
    pub fn patterns(&self) -> impl Iterator<Item = &String> {
        self.approval.machines.iter().chain(self.groups.values().flatten())
    }

    /// Whether the machines in this organisational unit need a second person because of it.
    pub(crate) fn guards_unit(&self, unit: &str) -> bool {
        let targets = PatternTargets { units: units(unit), ..PatternTargets::default() };
        !targets.units.is_empty()
            && PatternSet::new(self.approval_patterns().filter(|text| is_of_units(text))).matches(&targets)
    }
}

/// A list of patterns, prepared to tell which others it covers.
pub(super) struct Coverage {
    listed: BTreeSet<String>,
    all: PatternSet,
    /// A `?` would match the `*` of another pattern.
    without_question_marks: PatternSet,
}

impl Coverage {
    pub fn of(patterns: &[String]) -> Self {
        Self {
            listed: patterns.iter().cloned().collect(),
            all: PatternSet::new(patterns),
            without_question_marks: PatternSet::new(patterns.iter().filter(|pattern| !pattern.contains('?'))),
        }
    }

    /// Whether one of the patterns surely matches all that `narrow` does.
    pub fn covers(&self, narrow: &str) -> bool {
        let targets = match narrow {
            _ if self.listed.contains(narrow) => return true,
            // They are no part of a scope.
            _ if is_of_people(narrow) => return false,
            _ if self.listed.contains("*") => return true,
            _ if is_of_units(narrow) => PatternTargets { units: units(narrow), ..PatternTargets::default() },
            _ => PatternTargets { machine_names: vec![folded(narrow)], ..PatternTargets::default() },
        };
        if narrow.contains('*') { &self.without_question_marks } else { &self.all }.matches(&targets)
    }
}

/// Checks a pattern for the setting `field`.
pub(super) fn check(field: &str, pattern: &str) -> Result<(), Invalid> {
    let max = match pattern {
        _ if is_of_people(pattern) => PERSON_PATTERN_MAX_BYTES,
        _ if is_of_units(pattern) => UNIT_MAX_BYTES,
        _ => PATTERN_MAX_BYTES,
    };
    // These make a list in the place of one pattern. Only the names of people and units need spaces.
    if (1..=max).contains(&pattern.len())
        && is_plain(pattern)
        && pattern.trim() == pattern
        && !pattern.contains([',', ';'])
        && (is_of_people(pattern) || is_of_units(pattern) || !pattern.contains(char::is_whitespace))
    {
        return Ok(());
    }
    let expected = format!(
        "This entry is not a computer, an OU or a user. Write a computer as PC-0001 or PC-*, an OU as \
         corp.example/Laptops/London (not as OU=London,DC=corp), and a user as CORP\\jane. An entry has at \
         most {PATTERN_MAX_BYTES} bytes."
    );
    Err(Invalid::new(field, expected))
}

/// Whether `pattern` stands for people.
pub fn is_of_people(pattern: &str) -> bool {
    pattern.contains(['\\', '@'])
}

/// Whether `pattern` stands for organisational units.
pub fn is_of_units(pattern: &str) -> bool {
    pattern.contains('/') && !is_of_people(pattern)
}

/// A unit and those above it, up to the domain.
pub(crate) fn units(unit: &str) -> Vec<String> {
    let unit = if unit.is_empty() { String::new() } else { folded_unit(unit) };
    unit.match_indices('/').map(|(place, _)| unit[..=place].to_owned()).collect()
}

/// It ends in a slash, so that `corp.example/` is the whole domain.
fn folded_unit(unit: &str) -> String {
    unit.split('/').filter(|part| !part.is_empty()).map(|part| folded(part) + "/").collect()
}

/// A name as it is, and without its domain.
pub(crate) fn forms(name: &str) -> impl Iterator<Item = String> {
    let host = MachineId::called(name).ok().map(|id| folded(id.parts().0));
    host.into_iter().chain([folded(name)])
}

/// No machine escapes a rule by how its name is written.
pub(crate) fn folded(name: &str) -> String {
    folded_user(name).split_whitespace().collect::<Vec<_>>().join("-").replace('\u{2019}', "'")
}

fn folded_user(name: &str) -> String {
    lower(&composed(name))
}

impl Scope {
    /// Checks that `policy` defines each group as a group of computers.
    ///
    /// # Errors
    /// [`Invalid`] for the field `group`.
    pub fn check_known(&self, policy: &Policy) -> Result<(), Invalid> {
        let is_known =
            |name: &str| policy.machine_groups().any(|(group, _)| group.eq_ignore_ascii_case(name));
        match self.groups().find(|name| !is_known(name)) {
            Some(name) => Err(Invalid::new(
                "group",
                format!(
                    "The policy has no computer group named {name}. `strongroom policy show` lists the \
                     groups."
                ),
            )),
            None => Ok(()),
        }
    }
}
