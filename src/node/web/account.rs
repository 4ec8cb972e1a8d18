//! The roles of a caller. A profile or an identity provider may give several. Each request is made
//! in one of them.

use std::cmp::Reverse;

use serde::{Deserialize, Serialize};
use strongroom_domain::callers::source::{Credential, Subject};
use strongroom_domain::callers::{Operation, allows};
use strongroom_domain::people::invitations::ProfileRecord;
use strongroom_protocol::tls::PeerCertificate;
use strongroom_values::ids::{ClusterName, DeviceId, Identity, Invalid, Role, UserName};
use strongroom_values::order::Order as _;
use strongroom_values::refusal::Refusal;
use strongroom_values::typed::lower;

use super::http_request::HttpRequest;
use crate::service::bindings::SignIn;
use crate::service::desk::ListedRequest;
use crate::service::{Service, ServiceError};

/// The issuer of domain accounts. It names no domain: a SID is unique, and outlasts a rename of its domain.
pub(super) const DIRECTORY_ISSUER: &str = "active-directory";
/// The roles of people. A request is made in the first one that allows it.
pub(super) const PERSONAL_ROLES: [Role; 6] =
    [Role::HelpdeskAdvanced, Role::Helpdesk, Role::Officer, Role::Auditor, Role::Operator, Role::SelfService];

/// An authenticated caller.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Account {
    /// The identity in the first role.
    pub first: Identity,
    /// Those in further roles, in the order of [`PERSONAL_ROLES`]. All are one [person](Identity::person).
    pub others: Vec<Identity>,
    /// What the identity provider said, if it vouched for a person.
    #[serde(default)]
    pub sign_in: Option<SignIn>,
    /// The profile that the roles are of, if the cluster issued it.
    #[serde(default)]
    pub profile: Option<DeviceId>,
}

/// The name under which a domain account acts, if its own name has characters that an identity cannot have, such as a
/// space. They become underscores, and the account's SID becomes the domain, so that no other account has the alias.
pub(super) fn alias_of(user: &UserName, sign_in: &SignIn) -> Option<UserName> {
    let is_subject =
        |sid: &&UserName| Subject::new(DIRECTORY_ISSUER, sid.name()).is_ok_and(|own| own == sign_in.subject);
    let sid = sign_in.claimed.iter().filter(|name| name.is_sid()).find(is_subject)?;
    let name = Identity::usable_name(&lower(user.name()));
    (name != lower(user.name())).then(|| UserName::try_from(format!(r"{}\{name}", sid.name())).ok()).flatten()
}

impl From<Identity> for Account {
    fn from(first: Identity) -> Self {
        Self { first, others: Vec::new(), sign_in: None, profile: None }
    }
}

impl Account {
    /// The account of the person `user` in `roles`, which must not be empty.
    pub fn of_person(
        cluster: &ClusterName,
        user: &UserName,
        roles: &[Role],
        sign_in: SignIn,
    ) -> Result<Self, Invalid> {
        let alias = alias_of(user, &sign_in);
        let user = alias.as_ref().unwrap_or(user);
        let (domain, name) = (lower(user.domain()), lower(user.name()));
        let identity = |role: &Role| match role {
            Role::SelfService => Identity::new(cluster.clone(), *role, &format!("{domain}/{name}")),
            _ => Identity::new(cluster.clone(), *role, &name),
        };
        let mut others = roles.iter().map(identity).collect::<Result<Vec<_>, _>>()?;
        Ok(Self { first: others.remove(0), others, sign_in: Some(sign_in), profile: None })
    }

    /// The account with all roles of a profile; `None` if that is revoked.
    pub fn of_profile(id: DeviceId, http: &HttpRequest) -> Result<Option<Self>, ServiceError> {
        let service = &http.web.service;
        let Some(profile) = ProfileRecord::read(&service.node.view()?, id)? else { return Ok(None) };
        http.credential.get_or_init(|| Credential::Profile(id));
        let mut others: Vec<_> = profile.identities(&service.tls.identity().cluster).collect();
        Ok(Some(Self { first: others.remove(0), others, sign_in: None, profile: Some(id) }))
    }

    /// The account of the client's certificate, if it has shown one.
    pub fn of_certificate(http: &HttpRequest) -> Result<Option<Self>, ServiceError> {
        let identity = http.certified()?.cloned();
        match http.connection.certificate.as_ref().and_then(PeerCertificate::profile) {
            Some(id) => Self::of_profile(id, http),
            None => Ok(identity.map(Self::from)),
        }
    }

    /// Binds a person to their name, and returns the account under which they act: a rename at the provider does not
    /// change that. The inner error says that the name belongs to another account.
    pub async fn bound(self, http: &HttpRequest) -> Result<Result<Self, Refusal>, ServiceError> {
        let Some(sign_in) = &self.sign_in else { return Ok(Ok(self)) };
        match http.web.service.bind(http.caller(&self.first), sign_in).await? {
            Ok(name) => Ok(Ok(self.acting_as(&name, sign_in, http)?)),
            Err(refusal) => Ok(Err(refusal)),
        }
    }

    /// Whether the account of a session still has its name, or its profile. It may have signed in at a node without a quorum.
    pub fn is_still_bound(&self, http: &HttpRequest) -> Result<bool, ServiceError> {
        if let Some(id) = self.profile {
            return Ok(Self::of_profile(id, http)?.as_ref() == Some(self));
        }
        let Some(sign_in) = &self.sign_in else { return Ok(true) };
        match http.web.service.acting_name(http.caller(&self.first), sign_in)? {
            Ok(name) => Ok(self.acting_as(&name, sign_in, http)? == *self),
            Err(_) => Ok(false),
        }
    }

    fn acting_as(&self, name: &UserName, sign_in: &SignIn, http: &HttpRequest) -> Result<Self, Invalid> {
        http.sign_in.get_or_init(|| sign_in.clone());
        let roles: Vec<Role> = self.identities().map(|own| own.role).collect();
        Self::of_person(&self.first.cluster, name, &roles, sign_in.clone())
    }

    pub fn identities(&self) -> impl Iterator<Item = &Identity> {
        [&self.first].into_iter().chain(&self.others)
    }

    pub fn is_person(&self) -> bool {
        PERSONAL_ROLES.contains(&self.first.role)
    }

    /// The identity in the first of the caller's roles that is among `roles`.
    pub fn in_role(&self, roles: &[Role]) -> Option<&Identity> {
        self.identities().find(|identity| roles.contains(&identity.role))
    }

    /// The identity for `operation`. If no role allows it, any will do: the operation denies it, and records that.
    pub fn acting(&self, operation: Operation) -> &Identity {
        // The desk's own work stays with the desk: an end user or an auditor can do less of it.
        let is_desk_work = matches!(operation, Operation::Find | Operation::Recover | Operation::Status);
        let allowed = self.identities().filter(|identity| allows(identity.role, operation));
        allowed.min_by_key(|identity| !is_desk_work && self.is_limited(identity)).unwrap_or(&self.first)
    }

    /// Whether the identity provider has limited this role to groups. The roles of a profile are all limited alike.
    pub fn is_limited(&self, identity: &Identity) -> bool {
        self.sign_in.as_ref().is_some_and(|sign_in| sign_in.scopes.contains_key(&identity.role))
    }

    /// The identity for a decision as the second person. The policy may accept only one of the caller's roles.
    pub fn approver(&self, service: &Service) -> Result<&Identity, ServiceError> {
        let policy = service.policy()?;
        let approvers =
            self.identities().filter(|identity| policy.approval.approvers.contains(&identity.role));
        Ok(approvers
            .min_by_key(|identity| self.is_limited(identity))
            .unwrap_or_else(|| self.acting(Operation::Approve)))
    }

    /// The identity for a decision about the request `id`. Only an officer decides about anything but a reveal.
    pub async fn decider(&self, http: &HttpRequest, id: &str) -> Result<&Identity, ServiceError> {
        let service = &http.web.service;
        let approver = self.approver(service)?;
        let Some(officer) = self.in_role(&[Role::Officer]).filter(|officer| *officer != approver) else {
            return Ok(approver);
        };
        service.catch_up().await;
        let reveals = service.approval_requests(&http.caller(approver)).await?;
        let mut known = reveals.iter().filter_map(|listed| listed.request.approval.as_ref());
        let is_reveal = known.any(|steps| steps.id.to_string().eq_ignore_ascii_case(id));
        Ok(if is_reveal { approver } else { officer })
    }

    /// The caller's recent requests for keys, at the desk and as an end user; the newest first.
    pub async fn requests(&self, http: &HttpRequest) -> Result<Vec<ListedRequest>, ServiceError> {
        let usual = self.acting(Operation::Recover);
        let mut all = Vec::new();
        for identity in self.identities().filter(|own| *own == usual || own.role == Role::SelfService) {
            all.extend(http.web.service.own_requests(&http.caller(identity)).await?);
        }
        all.order_by_key(|listed| Reverse(listed.request.at));
        Ok(all)
    }
}
