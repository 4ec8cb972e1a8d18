//! A request to the web port, read within bounds.

use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use axum::body::{Bytes, to_bytes};
use axum::extract::{FromRequestParts as _, RawPathParams, Request};
use axum::http::request::Parts;
use strongroom_domain::callers::scope::Scope;
use strongroom_domain::callers::source::{Credential, Source};
use strongroom_protocol::tls::{ForeignDevice, PeerCertificate};
use strongroom_util::opaque::OpaqueArc;
use strongroom_values::ids::{Identity, Invalid, Role};

use super::Web;
use crate::service::authz::{Caller, credential_of};
use crate::service::bindings::SignIn;
use crate::service::{API_MESSAGE_MAX_BYTES, ServiceError};

/// Longest a client may take to send a body.
const BODY_TIMEOUT: Duration = Duration::from_secs(20);

/// The other end of a connection to the web port.
#[derive(Clone)]
pub struct WebConnection {
    /// The certificate proved in the handshake, if the client showed one.
    pub certificate: Option<PeerCertificate>,
    /// The device, if the certificate is of the organisation's own device CA instead. Only the check-in and the
    /// enrolment read it.
    pub device: Option<ForeignDevice>,
    /// The remote address.
    pub address: SocketAddr,
}

/// Tells the port that an authenticated caller waits for an answer that may take minutes. Clones share it.
#[derive(Clone, Default)]
pub struct LongAnswer(Arc<OnceLock<()>>);

impl LongAnswer {
    /// Whether the connection has had such a request.
    pub fn is_announced(&self) -> bool {
        self.0.get().is_some()
    }
}

/// Tells the port that staff or a member use a connection, so that it gives way last. Clones share it.
#[derive(Clone, Default)]
pub(crate) struct StaffMark(Arc<OnceLock<()>>);

impl StaffMark {
    /// Whether a caller in `role` earns the mark. An importer does not: a Mac with a fleet key acts as one.
    pub(crate) fn is_for(role: Role) -> bool {
        !matches!(role, Role::Agent | Role::Importer | Role::SelfService)
    }

    pub(crate) fn set(&self) {
        self.0.get_or_init(|| ());
    }

    pub(crate) fn is_set(&self) -> bool {
        self.0.get().is_some()
    }
}

/// A request with its whole body.
pub(super) struct HttpRequest {
    pub web: OpaqueArc<Web>,
    pub head: Parts,
    /// The `{id}` in the route; empty if there is none.
    pub id: String,
    /// The body, or why it could not be read.
    pub body: Result<Bytes, Invalid>,
    pub connection: WebConnection,
    /// The caller's account at the identity provider, once a session or a token has proved it.
    pub sign_in: OnceLock<SignIn>,
    /// The caller's profile or service token, once that is proved.
    pub credential: OnceLock<Credential>,
}

impl HttpRequest {
    pub async fn read(web: OpaqueArc<Web>, request: Request) -> Self {
        let (mut head, body) = request.into_parts();
        let connection = head.extensions.remove().expect("the port adds it to every request");
        let parameters = RawPathParams::from_request_parts(&mut head, &()).await.ok();
        let id = parameters.iter().flatten().map(|(_, value)| value).collect();
        let body = tokio::time::timeout(BODY_TIMEOUT, to_bytes(body, API_MESSAGE_MAX_BYTES)).await;
        let body = body.ok().and_then(Result::ok).ok_or_else(|| {
            Invalid::new(
                "body",
                format!(
                    "The request body is too large, or did not arrive in time. Send at most \
                     {API_MESSAGE_MAX_BYTES} bytes, within {} s.",
                    BODY_TIMEOUT.as_secs()
                ),
            )
        });
        Self { web, head, id, body, connection, sign_in: OnceLock::new(), credential: OnceLock::new() }
    }

    pub fn announce_long_answer(&self) {
        if let Some(LongAnswer(announced)) = self.head.extensions.get() {
            announced.get_or_init(|| ());
        }
    }

    pub fn header(&self, name: &str) -> Option<&str> {
        self.head.headers.get(name)?.to_str().ok()
    }

    pub fn cookie(&self, name: &str) -> Option<&str> {
        // As bytes: a cookie of another program on this host need not be text.
        let lines = self.head.headers.get_all("cookie").into_iter();
        let cookies = lines.flat_map(|line| line.as_bytes().split(|byte| *byte == b';'));
        cookies
            .filter_map(|cookie| str::from_utf8(cookie).ok())
            .find_map(|cookie| cookie.trim().strip_prefix(name)?.strip_prefix('='))
    }

    /// The names and values in the query of the URL.
    pub fn query(&self) -> form_urlencoded::Parse<'_> {
        form_urlencoded::parse(self.head.uri.query().unwrap_or_default().as_bytes())
    }

    /// The scheme, host and port under which the client knows this node.
    pub fn origin(&self) -> String {
        format!("https://{}", self.header("host").unwrap_or(&self.web.settings.advertise))
    }

    /// Whether a page of another site made a browser send this. A browser adds its certificate to such a request
    /// too.
    pub fn is_from_another_site(&self) -> bool {
        match self.header("sec-fetch-site") {
            Some(site) => !matches!(site, "same-origin" | "none"),
            None => self.header("origin").is_some_and(|origin| origin != self.origin()),
        }
    }

    /// The identity in the client's certificate, if it showed one.
    ///
    /// # Errors
    /// `UNAUTHENTICATED` if the certificate has expired or been revoked since the handshake;
    /// `PERMISSION_DENIED` if it is that of a device which is not enrolled any more.
    pub fn certified(&self) -> Result<Option<&Identity>, ServiceError> {
        let Some(certificate) = &self.connection.certificate else { return Ok(None) };
        self.web
            .service
            .tls
            .check(certificate)
            .map_err(|error| ServiceError::unauthenticated(error.to_string()))?;
        self.web.service.check_caller_certificate(certificate)?;
        Ok(Some(&certificate.identity))
    }

    /// The client as `identity`, which it has proved.
    pub fn caller(&self, identity: &Identity) -> Caller {
        if StaffMark::is_for(identity.role)
            && let Some(mark) = self.head.extensions.get::<StaffMark>()
        {
            mark.set();
        }
        let certificate = self.connection.certificate.as_ref().filter(|own| own.identity == *identity);
        let credential = match (self.credential.get(), self.sign_in.get()) {
            (Some(credential), _) => credential.clone(),
            (None, Some(SignIn { subject, scopes, .. })) => Credential::Account {
                subject: subject.clone(),
                scope: scopes.get(&identity.role).unwrap_or(&Scope::ALL).clone(),
            },
            (None, None) => certificate.map_or(Credential::Unstated, credential_of),
        };
        let source = self.source().with(credential);
        Caller { identity: identity.clone(), source, certificate: certificate.cloned().map(Arc::new) }
    }

    /// This node, and the address of the client.
    pub fn source(&self) -> Source {
        self.web.service.source(self.connection.address)
    }
}
