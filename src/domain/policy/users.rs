//! The part of the policy that says who becomes a user of a machine, and for how long.

use serde::{Deserialize, Serialize};
use strongroom_values::ids::Invalid;

use super::document::{LAPSE_DAYS_DEFAULT, LAPSE_DAYS_MAX};
use super::patterns::{self, PatternSet, is_of_people};
use crate::state::StateError;

/// Most patterns in `users.never`.
pub(super) const NEVER_MAX: usize = 256;

/// Who becomes a user of a machine, and for how long.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct UserRules {
    lapse_days: Option<u32>,
    /// Releases before 0.3.0 cannot read it, so it is written only if it is set.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) never: Vec<String>,
}

impl UserRules {
    /// Reads these rules from a stored policy, and skips its groups: every report of a shared machine needs them.
    ///
    /// # Errors
    /// As [`Policy::stored`](super::document::Policy::stored).
    pub fn stored(policy: &str) -> Result<Self, StateError> {
        #[derive(Deserialize)]
        struct Part {
            #[serde(default)]
            users: UserRules,
        }
        serde_json::from_str(policy).map(|part: Part| part.users).map_err(|error| StateError(error.into()))
    }

    /// After so many days without a sign-in, one sign-in of somebody else ends a user's ties.
    pub fn lapse_days(&self) -> u32 {
        self.lapse_days.unwrap_or(LAPSE_DAYS_DEFAULT)
    }

    /// The accounts that never become users by a sign-in or an import.
    pub(crate) fn never(&self) -> PatternSet {
        PatternSet::new(self.never.iter().map(|pattern| with_sid_domain(pattern)))
    }

    /// The patterns of `users.never`, as the officer wrote them.
    pub fn never_as_written(&self) -> &[String] {
        &self.never
    }

    pub(super) fn is_unset(&self) -> bool {
        self.lapse_days.is_none() && self.never.is_empty()
    }

    pub(super) fn check(&self) -> Result<(), Invalid> {
        if self.lapse_days() > LAPSE_DAYS_MAX {
            return Err(Invalid::new(
                "policy.users.lapse_days",
                format!("a number of days from 0 to {LAPSE_DAYS_MAX}"),
            ));
        }
        if self.never.len() > NEVER_MAX {
            return Err(Invalid::new(
                "policy.users.never",
                format!(
                    "The list is too long. Shorten it to at most {NEVER_MAX} entries, for example by using the \
                 wildcard *."
                ),
            ));
        }
        let Some(index) = self.never.iter().position(|pattern| !names_accounts(pattern)) else {
            return Ok(());
        };
        let expected =
            r"one account as DOMAIN\NAME, NAME@DOMAIN or a SID (S-1-5-21-...), with * and ? as wildcards";
        Err(Invalid::new(format!("policy.users.never[{index}]"), expected))
    }

    /// Takes the shorter period, and appends the accounts that only `lost` has. The list may become too long.
    pub(super) fn restrict_by(&mut self, lost: &Self) {
        if lost.lapse_days() < self.lapse_days() {
            self.lapse_days = lost.lapse_days;
        }
        for pattern in &lost.never {
            if !self.never.contains(pattern) {
                self.never.push(pattern.clone());
            }
        }
    }
}

fn names_accounts(pattern: &str) -> bool {
    let pattern = with_sid_domain(pattern);
    // A pattern without a domain or without a name would match nobody.
    let has_both_parts = pattern.trim_matches(['\\', '@']) == pattern;
    is_of_people(&pattern) && has_both_parts && patterns::check("", &pattern).is_ok()
}

/// People type a SID alone, but a user has it under the domain `SID`.
fn with_sid_domain(pattern: &str) -> String {
    let upper = pattern.to_ascii_uppercase();
    let numbers = ["S-1-5-21-", "S-1-12-1-"].iter().find_map(|begin| upper.strip_prefix(begin));
    let is_sid = numbers.is_some_and(|numbers| {
        !numbers.is_empty() && numbers.bytes().all(|b| b.is_ascii_digit() || b"-*?".contains(&b))
    });
    if is_sid { format!(r"SID\{pattern}") } else { pattern.to_owned() }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::policy::document::Policy;

    fn never(patterns: &[&str]) -> String {
        json!({"users": {"never": patterns}}).to_string()
    }

    #[test]
    fn an_account_is_named_in_any_form_and_case() {
        let listed =
            [r"CORP\tech-*", "admin@corp.example", "s-1-5-21-*-500", "S-1-12-1-7", r"SID\S-1-5-21-9"];
        let stored = Policy::from_json(&never(&listed)).unwrap().to_json();
        let patterns = UserRules::stored(&stored).unwrap().never();
        let has = |user: &str| patterns.matches_user(&user.parse().unwrap());
        for user in [r"corp\TECH-1", r"Corp.Example\admin", "S-1-5-21-1-2-3-500", "S-1-12-1-7", "S-1-5-21-9"]
        {
            assert!(has(user), "{user}");
        }
        for user in [r"CORP\ada", r"LAB\tech-1", "S-1-5-21-1-2-3-1500", r"CORP\S-1-12-1-7"] {
            assert!(!has(user), "{user}");
        }
        assert!(UserRules::default().never().is_empty());
    }

    #[test]
    fn a_pattern_that_names_no_account_is_refused() {
        for wrong in ["tech", "*", "CORP/tech", "@corp.example", r"CORP\", r"A\b, A\c", "S-1-5-18", ""] {
            let error = Policy::from_json(&never(&[r"CORP\tech", wrong])).unwrap_err();
            assert_eq!(error.field, "policy.users.never[1]", "{wrong}");
        }
        Policy::from_json(&never(&[r"CORP\tech"; NEVER_MAX])).unwrap();
        let error = Policy::from_json(&never(&[r"CORP\tech"; NEVER_MAX + 1])).unwrap_err();
        assert_eq!(error.field, "policy.users.never");
    }

    #[test]
    fn the_list_is_written_only_if_it_is_set() {
        let written = Policy::from_json(r#"{"users": {"lapse_days": 7, "never": []}}"#).unwrap().to_json();
        assert!(written.contains(r#""users":{"lapse_days":7}"#), "{written}");
    }
}
