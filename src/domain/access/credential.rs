//! Accounts at an identity provider.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::values::ids::{Invalid, is_plain};

/// Longest subject with its issuer, in bytes. OpenID Connect allows 255 for the subject alone.
pub const SUBJECT_MAX_BYTES: usize = 512;

/// An account at an identity provider, as `ISSUER#SUBJECT`. Unlike a name, it is never given to another person.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Subject(pub(crate) String);

impl Subject {
    /// The account `subject` of `issuer`.
    ///
    /// # Errors
    /// [`Invalid`] if the subject is empty, too long, or has control characters.
    pub fn new(issuer: &str, subject: &str) -> Result<Self, Invalid> {
        let text = format!("{issuer}#{subject}");
        if subject.is_empty() || text.len() > SUBJECT_MAX_BYTES || !is_plain(&text) {
            let expected = format!("printable text of at most {SUBJECT_MAX_BYTES} bytes with its issuer");
            return Err(Invalid::new("subject", expected));
        }
        Ok(Self(text))
    }
}

impl fmt::Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}
