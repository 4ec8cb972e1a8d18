//! Users of machines.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use smol_str::SmolStr;

use super::{Invalid, deserialize_text, is_plain};
use crate::secrets::check_is_none;
use crate::typed::{composed, is_same_in_lower_case, letters, lower};

/// Longest domain or account name of a user, in bytes (an Active Directory account name has at most 20, the
/// local part of a user principal name 64).
pub const USER_PART_MAX_BYTES: usize = 64;
/// The domain of a machine's local users, as Windows writes it.
pub const LOCAL_DOMAIN: &str = ".";
/// The domain under which a Windows security identifier is stored.
const SID_DOMAIN: &str = "SID";
/// The beginning of the SID of an account in Entra.
const ENTRA_SID: &str = "S-1-12-1-";

/// A user of a machine, `DOMAIN\NAME`. Stored as written, compared without regard to case, as Windows does.
#[derive(Clone)]
pub struct UserName {
    /// `DOMAIN\NAME`. Neither part has a backslash.
    text: SmolStr,
    domain_bytes: usize,
}

impl PartialEq for UserName {
    fn eq(&self, other: &Self) -> bool {
        is_same_in_lower_case(&self.text, &other.text)
    }
}

impl Eq for UserName {}

impl PartialOrd for UserName {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for UserName {
    fn cmp(&self, other: &Self) -> std::cmp::Ordering {
        if !(self.text.is_ascii() && other.text.is_ascii()) {
            return self.folded().cmp(&other.folded());
        }
        let [one, other] = [self, other].map(|user| user.text.bytes().map(|byte| byte.to_ascii_lowercase()));
        one.cmp(other)
    }
}

impl UserName {
    /// What stands for a forgotten person in the stored rows of imports. The domain is reserved (RFC 2606).
    pub fn forgotten() -> Self {
        Self::unchecked("forgotten.invalid", "somebody")
    }

    pub(super) fn unchecked(domain: &str, name: &str) -> Self {
        Self { text: SmolStr::from_iter([domain, r"\", name]), domain_bytes: domain.len() }
    }

    /// The domain.
    pub fn domain(&self) -> &str {
        &self.text[..self.domain_bytes]
    }

    /// The account name, without the domain.
    pub fn name(&self) -> &str {
        &self.text[self.domain_bytes + 1..]
    }

    /// The form by which users are compared and indexed: both parts in lower case.
    pub fn folded(&self) -> String {
        lower(&self.text)
    }

    /// The same name in another domain.
    pub fn in_domain(&self, domain: &str) -> Option<Self> {
        Self::of_parts(domain, self.name())
    }

    /// Whether the name has a space. Releases below
    /// `FeatureLevel::NAMES` cannot read such a name.
    pub fn has_space(&self) -> bool {
        self.text.contains(' ')
    }

    /// Whether this is a Windows security identifier.
    pub fn is_sid(&self) -> bool {
        self.domain().eq_ignore_ascii_case(SID_DOMAIN) && is_sid(self.name())
    }

    /// The part that this SID shares with all others of its domain. A person may have one SID in each of several.
    pub fn sid_domain(&self) -> &str {
        match self.name().strip_prefix(ENTRA_SID) {
            Some(_) => ENTRA_SID,
            None => self.name().rsplit_once('-').map_or("", |(domain, _)| domain),
        }
    }

    /// Whether `text` can be the name of a domain.
    pub fn is_domain(text: &str) -> bool {
        (1..=USER_PART_MAX_BYTES).contains(&text.len())
            && (text.bytes().all(|byte| byte.is_ascii_graphic() && byte != b'\\')
                || (is_plain(text)
                    && text.trim() == text
                    && !text.chars().any(|c| (c.is_whitespace() && c != ' ') || c == '\\')))
    }

    /// Reads a user as people and systems write one: `DOMAIN\name`, `DOMAIN/name`, `name@domain` or a SID.
    /// With a default `domain`, also the name alone.
    ///
    /// # Errors
    /// [`Invalid`] for the field `user`, without the text.
    pub fn typed(text: &str, domain: Option<&str>) -> Result<Self, Invalid> {
        let text = composed(text.trim());
        check_is_none("user", &text)?;
        let parts = text
            .split_once(['\\', '/'])
            .or_else(|| text.rsplit_once('@').map(|(name, domain)| (domain, name)));
        let domain = if is_sid(&text) { Some(SID_DOMAIN) } else { domain };
        let parts = parts.or_else(|| domain.map(|domain| (domain, text.as_str())));
        let user = parts.and_then(|(domain, name)| Self::of_parts(domain, name));
        user.filter(|user| !user.is_nobody()).ok_or_else(not_a_user)
    }

    /// Whether this is a system account, or a placeholder for an unknown user in a table.
    fn is_nobody(&self) -> bool {
        const NOBODY: [&str; 6] = ["", "a", "na", "none", "null", "unknown"];
        let (domain, name) = (letters(self.domain()), letters(self.name()));
        // `N/A` is read as the user A of the domain N.
        let is_placeholder =
            NOBODY.contains(&name.as_str()) && (self.domain() == LOCAL_DOMAIN || domain == "n");
        name.is_empty()
            || is_placeholder
            || self.name().ends_with('$')
            || self.domain().to_uppercase().starts_with("NT ")
    }

    fn of_parts(domain: &str, name: &str) -> Option<Self> {
        // The same characters are allowed in both parts.
        let is_valid = Self::is_domain(domain) && Self::is_domain(name);
        is_valid.then(|| Self::unchecked(domain, name))
    }

    /// Reads the stored form, `DOMAIN\NAME`, and no other.
    fn stored(text: &str) -> Result<Self, Invalid> {
        let domain_bytes = text.bytes().position(|byte| byte == b'\\');
        let is_valid = |at: &usize| Self::is_domain(&text[..*at]) && Self::is_domain(&text[at + 1..]);
        Ok(Self { domain_bytes: domain_bytes.filter(is_valid).ok_or_else(not_a_user)?, text: text.into() })
    }
}

/// Whether `text` is the SID of an account in a domain or in Entra.
fn is_sid(text: &str) -> bool {
    let numbers = ["S-1-5-21-", ENTRA_SID].iter().find_map(|begin| text.strip_prefix(begin));
    numbers.is_some_and(|numbers| numbers.split('-').all(|number| number.parse::<u32>().is_ok()))
}

fn not_a_user() -> Invalid {
    let problem = format!(
        "This is not a complete user name. Use CORP\\jane (in quotes in a shell), jane@corp.example, or .\\jane for a \
         local user. Each part has at most {USER_PART_MAX_BYTES} bytes."
    );
    Invalid::new("user", problem)
}

impl FromStr for UserName {
    type Err = Invalid;
    fn from_str(text: &str) -> Result<Self, Invalid> {
        Self::typed(text, None)
    }
}

impl TryFrom<String> for UserName {
    type Error = Invalid;
    /// Reads the stored form, `DOMAIN\NAME`, and no other.
    fn try_from(text: String) -> Result<Self, Invalid> {
        Self::stored(&text)
    }
}

impl From<UserName> for String {
    fn from(user: UserName) -> String {
        user.to_string()
    }
}

impl fmt::Display for UserName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl Serialize for UserName {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_str(&self.text)
    }
}

impl<'de> Deserialize<'de> for UserName {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        deserialize_text(from, Self::stored)
    }
}

impl fmt::Debug for UserName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("UserName").field("domain", &self.domain()).field("name", &self.name()).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn users_are_compared_without_regard_to_case() {
        let user = |text: &str| text.parse::<UserName>().unwrap();
        for (one, other) in [
            (r"CORP\Jane", r"corp\jANE"),
            (r"CORP\ΟΔΥΣΣΕΥΣ", r"corp\οδυσσευσ"),
            // The Kelvin sign is outside ASCII, and its lower case is not.
            ("CORP\\\u{212a}im", r"corp\kim"),
        ] {
            assert_eq!(user(one), user(other));
            assert!(user(one).cmp(&user(other)).is_eq());
            assert_eq!(user(one).folded(), user(other).folded());
        }
        for (one, other) in
            [(r"CORP\jane", r"CORP\janet"), (r"CORP\jane", r"CORPS\jane"), (r"CORP\jané", r"CORP\jane")]
        {
            assert_ne!(user(one), user(other));
            assert_ne!(user(one).folded(), user(other).folded());
            assert_eq!(user(one).cmp(&user(other)), user(one).folded().cmp(&user(other).folded()));
        }
    }
}
