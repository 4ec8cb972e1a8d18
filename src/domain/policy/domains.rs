//! Names of one domain: `CORP` and `corp.example`, or the local users of Macs and those of a directory. Users
//! are stored as written and compared through this table, so a change of it takes effect at once, for old
//! records too.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use strongroom_values::ids::{Invalid, UserName};

use super::document::PATTERNS_MAX;
use crate::callers::scope::PATTERN_MAX_BYTES;
use crate::state::StateError;

/// Names of domains, each with the domain that it stands for.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Domains(BTreeMap<String, String>);

impl Domains {
    /// The `domains` of a stored policy, without parsing the rest of it.
    pub(super) fn stored(policy: &str) -> Result<Self, StateError> {
        #[derive(Deserialize)]
        struct Part {
            #[serde(default)]
            domains: Domains,
        }
        serde_json::from_str(policy).map(|part: Part| part.domains).map_err(|error| StateError(error.into()))
    }

    /// Whether the table is empty.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Each name with the domain that it stands for.
    pub fn iter(&self) -> impl Iterator<Item = (&String, &String)> {
        self.0.iter()
    }

    /// Whether `user` is one of `users`, under any name of the domain.
    pub fn have(&self, users: &[UserName], user: &UserName) -> bool {
        users.contains(user)
            || (!self.is_empty() && self.names_of(user).iter().any(|name| users.contains(name)))
    }

    /// Whether both names stand for one domain.
    pub fn are_one(&self, one: &str, other: &str) -> bool {
        is_same(self.stands_for(one), self.stands_for(other))
    }

    /// The domain that a name stands for, which may be the name itself.
    fn stands_for<'a>(&'a self, name: &'a str) -> &'a str {
        let stated = self.0.iter().find(|(stated, _)| is_same(stated, name));
        stated.map_or(name, |(_, domain)| domain)
    }

    /// `user` under each name of the domain, beginning with the given one.
    pub fn names_of(&self, user: &UserName) -> Vec<UserName> {
        let domain = self.stands_for(user.domain());
        let also = self.0.iter().filter(|(_, other)| is_same(other, domain)).map(|(name, _)| name.as_str());
        let others = also.chain([domain]).filter(|name| !is_same(name, user.domain()));
        std::iter::once(user.clone()).chain(others.filter_map(|domain| user.in_domain(domain))).collect()
    }

    /// Drops the names that `other` does not have for the same domain.
    pub(super) fn keep_those_in(&mut self, other: &Self) {
        self.0.retain(|name, domain| other.are_one(name, domain));
    }

    /// Whether two names stand for one domain here, and for two in `other`.
    pub(super) fn has_names_not_in(&self, other: &Self) -> bool {
        self.0.iter().any(|(name, domain)| !other.are_one(name, domain))
    }

    /// Checks the bounds.
    ///
    /// # Errors
    /// [`Invalid`] for `policy.domains`.
    pub fn check(&self) -> Result<(), Invalid> {
        const FIELD: &str = "policy.domains";
        if self.0.len() > PATTERNS_MAX {
            return Err(Invalid::new(
                FIELD,
                format!("The list is too long. Shorten it to at most {PATTERNS_MAX} names."),
            ));
        }
        let folded: BTreeSet<String> = self.0.keys().map(|name| name.to_lowercase()).collect();
        if folded.len() < self.0.len() {
            return Err(Invalid::new(
                FIELD,
                "A domain name is listed twice. Remove one entry: upper and lower case count as the same.",
            ));
        }
        for (name, domain) in &self.0 {
            if ![name, domain].iter().all(|text| UserName::is_domain(text)) {
                return Err(Invalid::new(
                    FIELD,
                    format!(
                        "An entry is not a domain name. Use names such as CORP or corp.example, of at most \
                         {PATTERN_MAX_BYTES} bytes."
                    ),
                ));
            }
            if folded.contains(&domain.to_lowercase()) {
                return Err(Invalid::new(
                    FIELD,
                    "One alias of a domain points to another alias. Map every alias directly to the \
                     domain's main name, such as corp.example to CORP.",
                ));
            }
        }
        Ok(())
    }
}

/// Whether two names differ only in case. Each lookup compares a name with the whole table, so ASCII is not copied.
fn is_same(one: &str, other: &str) -> bool {
    if one.is_ascii() && other.is_ascii() {
        one.eq_ignore_ascii_case(other)
    } else {
        one.to_lowercase() == other.to_lowercase()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_person_is_one_under_every_name_of_the_domain() {
        let domains: Domains =
            serde_json::from_str(r#"{"corp.example": "CORP", ".": "CORP", "lab": "SITE"}"#).unwrap();
        domains.check().unwrap();
        let user = |text: &str| text.parse::<UserName>().unwrap();
        let ours = [r"CORP\jane", r"corp.example\JANE", "jane@Corp.Example", r".\jane"];
        for one in ours {
            for other in ours {
                assert!(domains.have(&[user(r"X\y"), user(other)], &user(one)), "{one} {other}");
            }
            for another in [r"CORP\janet", r"SITE\jane", r"lab\jane"] {
                assert!(!domains.have(&[user(another)], &user(one)), "{one} {another}");
            }
        }
        assert!(!Domains::default().have(&[user(ours[0])], &user(ours[1])));
        for wrong in [r#"{"a": "b", "b": "c"}"#, r#"{"a": "a"}"#, r#"{"": "a"}"#, r#"{"a": "x", "A": "y"}"#] {
            let domains: Domains = serde_json::from_str(wrong).unwrap();
            assert_eq!(domains.check().unwrap_err().field, "policy.domains", "{wrong}");
        }
    }
}
