//! Decides whether a person gets a key, and why. This is a pure function: it reads no row and no clock.
//!
//! An *assignment* links a person to a computer. A sign-in, an import or an officer makes it, and one person can have several.
//! [`decide`] checks each of them against the list in `rules.rs`. The first rule that objects gives the [`Cause`] of the refusal. If no
//! rule objects to one of the assignments, the person gets the key.
//!
//! | module | contents |
//! |---|---|
//! | `rules` | **the ordered list of rules, and the everyday rules. Start here** |
//! | `cause` | the possible answers |
//! | `case` | what a rule can look at |
//! | `imports` | the details behind the rules for imported users |
//! | `rare` | the rules for restores, undone imports and similar events. A first reader can skip them |
//!
//! The role, the limits and the approval of a reveal are checked around this decision, in [`disclosure`](super::disclosure).

mod case;
pub(crate) mod cause;
pub(crate) mod imports;
mod rare;
mod rules;

use self::case::Case;
use self::cause::Cause;
use super::computer::facts::{ComputerFacts, KeyFacts, PersonFacts};
use super::records::assignments::{AssignedBy, Assignment};

/// Why `person` does or does not get `key`, at the time for which `computer` was loaded.
pub(crate) fn decide(computer: &ComputerFacts, person: &PersonFacts, key: &KeyFacts<'_>) -> Cause {
    let causes =
        computer.assignments_of(&person.names).map(|assignment| decide_by(assignment, computer, person, key));
    causes.max_by_key(|cause| cause.reason().rank()).unwrap_or_else(|| decide_without_assignment(person))
}

/// The answer for a person whom nothing has ever assigned to the computer.
pub(crate) fn decide_without_assignment(person: &PersonFacts) -> Cause {
    // An approver can overrule a missing assignment, but not a disabled account.
    if person.is_disabled { Cause::AccountDisabled } else { Cause::NoAssignment }
}

/// Why one `assignment` of `person` does or does not give them `key`.
pub(crate) fn decide_by(
    assignment: &Assignment,
    computer: &ComputerFacts,
    person: &PersonFacts,
    key: &KeyFacts<'_>,
) -> Cause {
    let case = Case::new(assignment, computer, person, key);
    rules::RULES.iter().find_map(|rule| rule(&case)).unwrap_or_else(|| match assignment.source {
        AssignedBy::Officer(_) => Cause::AssignedByOfficer,
        AssignedBy::Import { .. } => Cause::NamedByImport,
        AssignedBy::Device(_) if computer.is_primary_user(assignment) => Cause::PrimaryUser,
        AssignedBy::Device(_) => Cause::SignedIn,
    })
}
