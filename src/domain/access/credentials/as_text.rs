//! A credential as text after the network address. Audit records and journal entries name an account in this form,
//! because released programs hash it. No right follows from those.

use strongroom_values::ids::DeviceId;

use crate::access::credentials::scope::Scope;
use crate::access::credentials::source::{Credential, RecordedSource, Source, Subject};

const DEVICE_MARK: &str = " device=";
const PROFILE_MARK: &str = " profile=";
/// It comes before the subject, which may contain anything.
const SCOPE_MARK: &str = " scope=";
const SUBJECT_MARK: &str = " subject=";

impl Source {
    /// With the credential as text.
    pub fn recorded(&self) -> RecordedSource {
        let source = self.without_credential();
        match &self.credential {
            Credential::Unstated | Credential::IssuedByHand | Credential::ServiceToken => source,
            Credential::Device(device) => source.with_device(*device),
            Credential::Profile(profile) => source.with_profile(*profile),
            Credential::Account { subject, scope } => source.with_subject_in(subject, scope),
        }
    }

    /// The form in an audit record. A device or a profile is left out, so that programs of 0.1.0 can check its records.
    pub(crate) fn for_audit(&self) -> RecordedSource {
        self.subject().iter().fold(self.without_credential(), RecordedSource::with_subject)
    }

    fn without_credential(&self) -> RecordedSource {
        RecordedSource { node: self.node, address: self.address.clone() }
    }
}

impl RecordedSource {
    /// Reads the credential. A text that names none stays a part of the address.
    pub fn parsed(self) -> Source {
        let credential = match (self.device(), self.profile(), self.subject(), self.scope()) {
            (None, None, None, None) => return Source::new(self.node, self.address),
            (Some(device), ..) => Credential::Device(device),
            (_, Some(profile), ..) => Credential::Profile(profile),
            (.., subject, scope) => Credential::Account {
                subject: subject.unwrap_or(Subject(String::new())),
                scope: Scope::stated(scope),
            },
        };
        Source::new(self.node, self.network_address()).with(credential)
    }

    /// The caller's network address alone.
    pub fn network_address(&self) -> &str {
        self.address.split(' ').next().unwrap_or_default()
    }

    /// The calling device, unless an administrator issued its certificate.
    pub fn device(&self) -> Option<DeviceId> {
        self.credential(DEVICE_MARK)?.parse().ok().map(DeviceId)
    }

    /// The caller's [profile](crate::access::credentials::invitations::ProfileRecord), if the cluster issued its certificate.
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
    pub fn scope(&self) -> Option<&str> {
        self.address[self.network_address().len()..].strip_prefix(SCOPE_MARK)?.split(' ').next()
    }

    /// The form in a journal entry or the note of a sign-in: without a profile or a scope, which mean nothing to the
    /// readers of the audit trail.
    #[must_use]
    pub fn without_rights(&self) -> Self {
        self.clone().parsed().without_rights().recorded()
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
    use crate::access::credentials::source::SUBJECT_MAX_BYTES;

    #[test]
    fn a_subject_cannot_pass_for_a_device() {
        let (source, device) =
            (RecordedSource { node: 1, address: "192.0.2.7:4000".to_owned() }, DeviceId::of(b"key"));
        let subject = Subject::new("https://login.corp.example", &format!("a device={device}")).unwrap();
        let person = source.clone().with_subject(&subject);
        assert_eq!((person.subject(), person.device()), (Some(subject), None));
        assert_eq!(
            (person.network_address(), person.clone().parsed().for_audit()),
            ("192.0.2.7:4000", person.clone())
        );
        let limited =
            source.clone().with_subject_in(&person.subject().unwrap(), &Scope::new(["b", "A"]).unwrap());
        assert_eq!((limited.scope(), limited.subject()), (Some("a,b"), person.subject()));
        assert_eq!(
            [limited.clone().parsed().for_audit(), limited.without_rights()],
            [person.clone(), person]
        );
        let laptop = source.clone().with_device(device);
        assert_eq!(
            (laptop.subject(), laptop.device(), laptop.parsed().for_audit()),
            (None, Some(device), source)
        );
        for wrong in ["", "a\nb", &"x".repeat(SUBJECT_MAX_BYTES)] {
            Subject::new("https://login.corp.example", wrong).unwrap_err();
        }
    }
}
