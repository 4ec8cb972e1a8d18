//! The stored form of a request's origin, accounts at an identity provider, and portal sessions.

use std::fmt;

use serde::{Deserialize, Serialize};
use strongroom_values::ids::{Invalid, NodeId, is_plain};

use crate::state::rows::row;

/// Longest subject with its issuer, in bytes. OpenID Connect allows 255 for the subject alone.
pub const SUBJECT_MAX_BYTES: usize = 512;

/// The node and the network address that a request came from.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Source {
    /// The node that received the request from the caller.
    pub node: NodeId,
    /// The caller's network address as that node saw it; empty if there is none. In audit records and journals, the caller's
    /// [credential](crate::access::credentials::latest::Credential) may be appended as text.
    pub address: String,
}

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

/// Counts the sign-outs of a person. A portal session carries the count from when it began, and ends when the count
/// rises. This needs only one row per person, and no clock. People with the same account name in different domains
/// share a row.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SessionGeneration {
    /// The [person](strongroom_values::ids::Identity::person).
    pub person: String,
    /// Sessions of a lower generation have ended.
    pub current: u64,
}

/// The credential of a sign-in.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum SignInWay {
    /// A certificate in the browser.
    Certificate,
    /// A link from `strongroom portal`.
    Link,
    /// The identity provider.
    Provider,
}

row!(SessionGeneration, SessionGeneration, |row| row.person.as_bytes().to_vec());
