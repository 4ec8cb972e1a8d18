//! Explains to people why somebody does not get a key, and what resolves it. The words are in `web/texts/words_reasons.toml`.

use std::sync::LazyLock;

use strongroom_domain::callers::reason::{EndCause, Problem, Reason};

/// The words in every language of the portal.
const WORDS: &str = include_str!("web/texts/words_reasons.toml");

/// What somebody can do about a refusal.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Step {
    /// The name of its words.
    pub code: &'static str,
    /// The command that the words mention; may be empty.
    pub command: &'static str,
}

impl Step {
    /// For a computer that has an unverified device.
    pub const ACCEPT_DEVICE: Self =
        Self { code: "accept-device", command: "strongroom machine device accept" };

    /// `None` if the person gets the key, or somebody has decided that they must not.
    pub fn after(cause: Reason) -> Option<Self> {
        let (code, command) = match (cause, cause.problem()) {
            _ if cause.gives_key() || cause.is_decided() => return None,
            (Reason::Suspended, _) => ("resume-ties", "strongroom machine user resume"),
            (Reason::OlderKey | Reason::Ended(EndCause::NewVolume, _), _) => {
                ("assign-key", "strongroom machine user add --key-id")
            }
            (_, Some(Problem::ConflictingKey)) => ("accept-key", "strongroom key accept"),
            (_, Some(_)) => ("assign-user", "strongroom machine user add"),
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
pub(crate) fn explanation(cause: Reason) -> String {
    let verb = if cause.gives_key() { "gets" } else { "does not get" };
    english("key_reason", cause.code())
        .map_or_else(|| cause.to_string(), |why| format!("{verb} the key, because {why}"))
}

fn english(section: &str, code: &str) -> Option<&'static str> {
    static PARSED: LazyLock<toml::Table> = LazyLock::new(|| WORDS.parse().expect("a test reads these files"));
    PARSED.get(section)?.get(code)?.get("en")?.as_str()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_problem_has_a_step_and_all_words_are_used() {
        let mut used =
            vec![("key_step", Step::ACCEPT_DEVICE.code), ("key_problem", Problem::UnverifiedDevice.code())];
        for cause in Reason::all() {
            let step = Step::after(cause);
            assert!(step.is_some() || cause.problem().is_none(), "{cause:?}");
            used.extend(step.map(|step| ("key_step", step.code)));
            used.extend(cause.problem().map(|problem| ("key_problem", problem.code())));
            used.push(("key_reason", cause.code()));
        }
        assert!(used.iter().all(|(section, code)| english(section, code).is_some()), "{used:?}");
        for (section, words) in WORDS.parse::<toml::Table>().unwrap() {
            for code in words.as_table().unwrap().keys() {
                assert!(used.contains(&(&section, code)), "{section}.{code}");
            }
        }
    }
}
