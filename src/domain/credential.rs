//! What a node has seen of a caller beyond its identity: which device or profile it is, or which account at the
//! identity provider, and the [scope](super::scope) that the provider gave its role.
//!
//! Commands, journal entries and audit records have a released layout without a field for this. So it follows the
//! network address in their [`Source`], after a space. Nodes add it from [`FeatureLevel::VERSION_0_2`] on.
//!
//! [`FeatureLevel::VERSION_0_2`]: super::features::FeatureLevel::VERSION_0_2

use std::fmt;

use serde::{Deserialize, Serialize};

use super::ids::{DeviceId, Invalid, is_plain};
use super::records::Source;
use super::scope::Scope;

/// Longest subject with its issuer, in bytes. OpenID Connect allows 255 for the subject alone.
pub const SUBJECT_MAX_BYTES: usize = 512;

const DEVICE_MARK: &str = " device=";
const PROFILE_MARK: &str = " profile=";
/// It comes before the subject, which may contain anything.
const SCOPE_MARK: &str = " scope=";
const SUBJECT_MARK: &str = " subject=";

/// An account at an identity provider, as `ISSUER#SUBJECT`. Unlike a name, it is never given to another person.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Subject(String);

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

impl Source {
    /// The caller's network address alone.
    pub fn network_address(&self) -> &str {
        self.address.split(' ').next().unwrap_or_default()
    }

    /// The calling device, unless an administrator issued its certificate.
    pub fn device(&self) -> Option<DeviceId> {
        self.credential(DEVICE_MARK)?.parse().ok().map(DeviceId)
    }

    /// The caller's [profile](super::invitations::ProfileRecord), if the cluster issued its certificate.
    pub fn profile(&self) -> Option<DeviceId> {
        self.credential(PROFILE_MARK)?.parse().ok().map(DeviceId)
    }

    /// The caller's account, if the identity provider vouched for it.
    pub fn subject(&self) -> Option<Subject> {
        self.credential(SUBJECT_MARK).map(|text| Subject(text.to_owned()))
    }

    /// This source, for a call of `device`.
    #[must_use]
    pub fn with_device(self, device: DeviceId) -> Self {
        Self { address: format!("{}{DEVICE_MARK}{device}", self.network_address()), ..self }
    }

    /// This source, for a call with `profile`.
    #[must_use]
    pub fn with_profile(self, profile: DeviceId) -> Self {
        Self { address: format!("{}{PROFILE_MARK}{profile}", self.network_address()), ..self }
    }

    /// This source, for a call of `subject`.
    #[must_use]
    pub fn with_subject(self, subject: &Subject) -> Self {
        Self { address: format!("{}{SUBJECT_MARK}{subject}", self.network_address()), ..self }
    }

    /// This source, for a call of `subject` in a role that is limited to `scope`.
    #[must_use]
    pub fn with_subject_in(self, subject: &Subject, scope: &Scope) -> Self {
        if !scope.is_limited() {
            return self.with_subject(subject);
        }
        Self {
            address: format!("{}{SCOPE_MARK}{scope}{SUBJECT_MARK}{subject}", self.network_address()),
            ..self
        }
    }

    /// The text of the scope, if the identity provider gave one.
    pub(super) fn scope(&self) -> Option<&str> {
        self.address[self.network_address().len()..].strip_prefix(SCOPE_MARK)?.split(' ').next()
    }

    /// The form in a journal entry or the note of a sign-in: without a profile or a scope, which mean nothing to the
    /// readers of the audit trail.
    #[must_use]
    pub fn without_rights(&self) -> Self {
        if self.profile().is_some() || self.scope().is_some() { self.for_audit() } else { self.clone() }
    }

    /// The form in an audit record. A device or a profile is left out, so that programs of 0.1.0 can check its records.
    pub(super) fn for_audit(&self) -> Self {
        let credential = if self.device().or(self.profile()).is_some() { "" } else { self.after_scope() };
        Self { node: self.node, address: [self.network_address(), credential].concat() }
    }

    fn credential(&self, mark: &str) -> Option<&str> {
        self.after_scope().strip_prefix(mark)
    }

    fn after_scope(&self) -> &str {
        let scope = self.scope().map_or(0, |scope| SCOPE_MARK.len() + scope.len());
        &self.address[self.network_address().len() + scope..]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_subject_cannot_pass_for_a_device() {
        let (source, device) =
            (Source { node: 1, address: "192.0.2.7:4000".to_owned() }, DeviceId::of(b"key"));
        let subject = Subject::new("https://login.corp.example", &format!("a device={device}")).unwrap();
        let person = source.clone().with_subject(&subject);
        assert_eq!((person.subject(), person.device()), (Some(subject), None));
        assert_eq!((person.network_address(), person.for_audit()), ("192.0.2.7:4000", person.clone()));
        let limited =
            source.clone().with_subject_in(&person.subject().unwrap(), &Scope::new(["b", "A"]).unwrap());
        assert_eq!((limited.scope(), limited.subject()), (Some("a,b"), person.subject()));
        assert_eq!([limited.for_audit(), limited.without_rights()], [person.clone(), person]);
        let laptop = source.clone().with_device(device);
        assert_eq!((laptop.subject(), laptop.device(), laptop.for_audit()), (None, Some(device), source));
        for wrong in ["", "a\nb", &"x".repeat(SUBJECT_MAX_BYTES)] {
            Subject::new("https://login.corp.example", wrong).unwrap_err();
        }
    }
}
