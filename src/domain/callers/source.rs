//! Where a request came from, and how its caller has proved its identity.

use std::fmt;

use serde::{Deserialize, Serialize};
use strongroom_values::ids::{DeviceId, Invalid, NodeId, Timestamp, is_plain};

use super::scope::Scope;

/// Longest subject with its issuer, in bytes. OpenID Connect allows 255 for the subject alone.
pub const SUBJECT_MAX_BYTES: usize = 512;
const SUBJECT_MARK: &str = " subject=";
/// Longest network address of a caller, in bytes: an IPv6 address with zone and port.
pub const SOURCE_ADDRESS_MAX_BYTES: usize = 128;

/// What the node that received a request knows of its caller, beyond the identity.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Source {
    /// The node that received the request.
    pub node: NodeId,
    /// The caller's network address.
    pub address: String,
    /// The caller's credential.
    pub credential: Credential,
    /// For an approval: the [last revocation](crate::revocation::last_revocation) that the node knew when it checked the
    /// caller's certificate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revocations_seen: Option<Timestamp>,
}

/// How a caller has proved its identity.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub enum Credential {
    /// The node has not recorded a credential. Such a caller cannot act for a computer.
    Unstated,
    /// A certificate that an administrator has issued for this name. Its holder is trusted as that computer or
    /// importer.
    IssuedByHand,
    /// The key of a device that chose its own name at enrolment, or a fleet key (the check-in token of Macs). The
    /// device is trusted only as far as it has proved keys: see `computers::devices::proofs`.
    Device(DeviceId),
    /// A [profile](crate::people::invitations::ProfileRecord) that the cluster has issued.
    Profile(DeviceId),
    /// An account that the identity provider has authenticated.
    Account {
        /// The account.
        subject: Subject,
        /// The groups of computers that the provider limits the account's role to.
        scope: Scope,
    },
    /// An access token of a program. The settings define its role.
    ServiceToken,
}

impl Source {
    /// A caller at `address` whose credential is not known yet.
    pub fn new(node: NodeId, address: impl Into<String>) -> Self {
        Self { node, address: address.into(), credential: Credential::Unstated, revocations_seen: None }
    }

    /// This source, for a caller that has shown `credential`.
    #[must_use]
    pub fn with(self, credential: Credential) -> Self {
        Self { credential, ..self }
    }

    /// The caller, if it is a [device](Credential::Device).
    pub fn device(&self) -> Option<DeviceId> {
        if let Credential::Device(device) = self.credential { Some(device) } else { None }
    }

    /// The caller's [profile](Credential::Profile).
    pub fn profile(&self) -> Option<DeviceId> {
        if let Credential::Profile(profile) = self.credential { Some(profile) } else { None }
    }

    /// The caller's [account](Credential::Account).
    pub fn subject(&self) -> Option<Subject> {
        if let Credential::Account { subject, .. } = &self.credential { Some(subject.clone()) } else { None }
    }

    /// The form in an audit record or a journal, which names no credential but an account. No right follows from it.
    pub fn recorded(&self) -> RecordedSource {
        let source = RecordedSource { node: self.node, address: self.address.clone() };
        self.subject().iter().fold(source, RecordedSource::with_subject)
    }

    /// This source without its profile or scope, which mean nothing to the readers of the audit trail.
    #[must_use]
    pub fn without_rights(&self) -> Self {
        let credential = match self.credential.clone() {
            Credential::Profile(_) => Credential::Unstated,
            Credential::Account { subject, .. } => Credential::Account { subject, scope: Scope::ALL },
            other => other,
        };
        Self::new(self.node, self.address.clone()).with(credential)
    }
}

/// The node and the network address that a request came from.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordedSource {
    /// The node that received the request from the caller.
    pub node: NodeId,
    /// The caller's network address as that node saw it, or nothing, followed by ` subject=` and the caller's account if
    /// there is one. Hashes cover this text, and exports show it.
    pub address: String,
}

impl RecordedSource {
    /// The caller's network address alone.
    pub fn network_address(&self) -> &str {
        self.address.split(' ').next().unwrap_or_default()
    }

    /// The caller's account, if the identity provider vouched for it.
    pub fn subject(&self) -> Option<Subject> {
        self.address.split_once(SUBJECT_MARK).map(|(_, subject)| Subject(subject.to_owned()))
    }

    /// This source, for a call of `subject`.
    #[must_use]
    pub fn with_subject(self, subject: &Subject) -> Self {
        Self { address: format!("{}{SUBJECT_MARK}{subject}", self.network_address()), ..self }
    }

    /// The source of the call, as far as it is recorded.
    pub fn parsed(self) -> Source {
        match self.subject() {
            Some(subject) => Source::new(self.node, self.network_address())
                .with(Credential::Account { subject, scope: Scope::ALL }),
            None => Source::new(self.node, self.address),
        }
    }
}

/// An account at an identity provider, as `ISSUER#SUBJECT`. Unlike a name, it is never given to another person.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Subject(pub String);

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

/// Checks the size limits of a caller's address, and of the subject and scope of the caller's account.
pub(crate) fn check_source(field: &str, source: &Source) -> Result<(), Invalid> {
    let mut fits = source.address.len() <= SOURCE_ADDRESS_MAX_BYTES;
    if let Credential::Account { subject, scope } = &source.credential {
        scope.check()?;
        fits &= subject.0.len() <= SUBJECT_MAX_BYTES;
    }
    if fits {
        Ok(())
    } else {
        Err(Invalid::new(
            field,
            format!("The value is too long. Shorten it to at most {SOURCE_ADDRESS_MAX_BYTES} bytes."),
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::callers::scope::Scope;

    #[test]
    fn only_an_account_is_recorded_with_the_address() {
        let (source, device) = (Source::new(1, "192.0.2.7:4000"), DeviceId::of(b"key"));
        let subject = Subject::new("https://login.corp.example", "a subject=b").unwrap();
        let scope = Scope::new(["berlin"]).unwrap();
        let person = source.clone().with(Credential::Account { subject: subject.clone(), scope });
        let recorded = person.recorded();
        assert_eq!((recorded.network_address(), recorded.subject()), ("192.0.2.7:4000", Some(subject)));
        assert_eq!(recorded.parsed(), person.without_rights());
        for credential in [Credential::Device(device), Credential::Profile(device)] {
            assert_eq!(source.clone().with(credential).recorded().parsed(), source);
        }
        for wrong in ["", "a\nb", &"x".repeat(SUBJECT_MAX_BYTES)] {
            Subject::new("https://login.corp.example", wrong).unwrap_err();
        }
    }
}
