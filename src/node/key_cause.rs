//! Explains to people why somebody does not get a key, and what resolves it.
//!
//! The log and the audit trail store only a coarse [`Reason`]. So a node finds the exact [`Cause`] again from its
//! own state. The words are in `key_cause.toml`.

use std::sync::LazyLock;

use strongroom_domain::access::disclosure::cause_for;
use strongroom_domain::access::records::reason::Reason;
use strongroom_domain::access::{Cause, Problem};
use strongroom_domain::reports::lookup;
use strongroom_domain::state::{Rows, StateError};
use strongroom_values::ids::{KeyId, UserName};

use crate::raft::now;

/// The words in every language of the portal.
pub(crate) const WORDS: &str = include_str!("key_cause.toml");
/// The words for causes that have none of their own.
const REASON_WORDS: &str = include_str!("web/texts/words_reasons.toml");

/// What somebody can do about a refusal.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Step {
    /// The name of its words.
    pub code: &'static str,
    /// The command that the words mention; may be empty.
    pub command: &'static str,
}

impl Step {
    /// `None` if the person gets the key, or somebody has decided that they must not.
    pub fn after(cause: Cause) -> Option<Self> {
        let (code, command) = match (cause, cause.problem()) {
            _ if cause.gives_key() || cause.reason().is_decided() => return None,
            (Cause::OwnerChangeAwaitsApproval, _) => ("approve-import", "strongroom approval list"),
            (Cause::DuplicateName, _) => ("move-key", "strongroom key move"),
            (Cause::MixedRecord, _) => ("review-record", "strongroom key accept"),
            (Cause::KeyUndoneBeforeRestore | Cause::AssignmentUndoneBeforeRestore(_), _) => {
                ("repeat-undo", "strongroom import undo")
            }
            (_, Some(Problem::ConflictingKey)) => ("accept-key", "strongroom key accept"),
            (_, Some(Problem::UnverifiedDevice)) => ("accept-device", "strongroom machine device accept"),
            (_, Some(Problem::NoConfirmedUser)) => ("assign-user", "strongroom machine user add"),
            (_, None) => ("ask-advanced-desk", ""),
        };
        Some(Self { code, command })
    }

    /// The step as an English sentence.
    pub fn sentence(self) -> String {
        english("key_step", self.code)
            .unwrap_or(self.code)
            .replace("{command}", &format!("`{}`", self.command))
    }
}

/// The cause in English, as the rest of a sentence that begins with the person.
pub(crate) fn explanation(cause: Cause) -> String {
    let verb = if cause.gives_key() { "gets" } else { "does not get" };
    english("key_cause", cause.code())
        .or_else(|| english("key_reason", cause.reason().code()))
        .map_or_else(|| cause.reason().to_string(), |why| format!("{verb} the key, because {why}"))
}

/// The cause behind the `stored` reason for which `user` was refused `key`. `None` if this replica now comes to another reason, because
/// it lags or the computer has changed since.
pub(crate) fn behind(rows: &dyn Rows, stored: Reason, key: KeyId, user: &UserName) -> Option<Cause> {
    let find = || -> Result<Option<Cause>, StateError> {
        let Some(key) = lookup::key(rows, key)? else { return Ok(None) };
        cause_for(rows, &lookup::policy(rows)?, &key, user, now()).map(Some)
    };
    let cause = find()
        .inspect_err(|error| tracing::error!(%error, "the cause of a refusal cannot be read"))
        .ok()??;
    (cause.reason().code() == stored.code()).then_some(cause)
}

fn english(section: &str, code: &str) -> Option<&'static str> {
    static PARSED: LazyLock<toml::Table> =
        LazyLock::new(|| [WORDS, REASON_WORDS].concat().parse().expect("a test reads these files"));
    PARSED.get(section)?.get(code)?.get("en")?.as_str()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn causes_with_different_remedies_are_explained_differently() {
        let mut by_words = BTreeMap::new();
        for cause in Cause::all() {
            let (other, step) = by_words.entry(explanation(cause)).or_insert((cause, Step::after(cause)));
            assert_eq!(*step, Step::after(cause), "{other:?} and {cause:?}");
            // A drive is removable whoever has reported it.
            assert!(*other == cause || cause == Cause::ImportedRemovableDrive, "{other:?} and {cause:?}");
        }
    }

    #[test]
    fn every_problem_has_a_step_and_all_words_are_used() {
        let mut used = Vec::new();
        for cause in Cause::all() {
            let step = Step::after(cause);
            assert!(step.is_some() || cause.problem().is_none(), "{cause:?}");
            used.extend(step.map(|step| ("key_step", step.code)));
            used.extend(cause.problem().map(|problem| ("key_problem", problem.code())));
            used.extend(english("key_cause", cause.code()).map(|_| ("key_cause", cause.code())));
        }
        assert!(used.iter().all(|(section, code)| english(section, code).is_some()), "{used:?}");
        for (section, words) in WORDS.parse::<toml::Table>().unwrap() {
            for code in words.as_table().unwrap().keys() {
                assert!(used.contains(&(&section, code)), "{section}.{code}");
            }
        }
    }
}
