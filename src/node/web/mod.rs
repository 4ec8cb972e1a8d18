//! The web port: the portal for people, and the JSON API for programs.
//!
//! Both find out who calls, and then call the same operations as the gRPC adapters do. So roles, limits and
//! audit records are decided in [`service`](crate::service), once for both ports.
//!
//! | module | what it does |
//! |---|---|
//! | `http_request` | reads a request, within bounds |
//! | `account` | the roles of a caller |
//! | `oidc` | signing in and bearer tokens, with an OpenID provider |
//! | `password` | signing in with a domain account, and its limits |
//! | `oversight` | the fleet, the audit trail, the rules and the cluster, for pages and API alike |
//! | `pages` | the portal, made from `templates/` and `texts`; sessions |
//! | `api` | the JSON API and its OpenAPI document; the check-in of Crypt's clients |
//! | `health` | tells a load balancer whether this node can reveal |
//! | `logo` | the organisation's logo |
//! | `failure` | errors as HTTP statuses |

mod account;
mod api;
mod failure;
mod health;
mod http_request;
mod logo;
mod oidc;
mod oversight;
mod pages;
mod password;

use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::Router;
use axum::extract::{Request, State};
use axum::http::HeaderValue;
use axum::middleware::{Next, from_fn_with_state};
use axum::response::Response;
use axum::routing::get;
use strongroom_config::{DirectorySettings, WebSettings};
use strongroom_protocol::metadata::{REQUEST_ID_KEY, TraceId};
use strongroom_protocol::tls::{ForeignAuthority, TlsError, WebCertificate, https_connector};
use strongroom_util::opaque::OpaqueArc;
use tracing::Instrument as _;

pub(crate) use self::http_request::StaffMark;
pub use self::http_request::{LongAnswer, WebConnection};
use self::logo::Logo;
use self::oidc::Provider;
use self::password::Passwords;
pub use crate::https;
use crate::seal::envelope::EnvelopeKey;
use crate::service::checkin::Checkins;
use crate::service::failing::{DIRECTORY, IDENTITY_PROVIDER};
use crate::service::sessions::OtherServer;
use crate::service::{ErrorKind, Service};
use strongroom_duties::{Duties, Schedule};

/// Between two checks of the identity provider, and of the controllers.
const CHECK_EVERY: Duration = Duration::from_secs(30);

/// The headers of every answer, unless it has its own.
const HEADERS: [(&str, &str); 6] = [
    ("cache-control", "no-store"),
    (
        "content-security-policy",
        "default-src 'none'; style-src 'self'; script-src 'self'; img-src 'self'; form-action 'self'; \
         base-uri 'none'; frame-ancestors 'none'",
    ),
    ("cross-origin-opener-policy", "same-origin"),
    ("cross-origin-resource-policy", "same-origin"),
    ("referrer-policy", "same-origin"),
    ("x-content-type-options", "nosniff"),
];

/// The settings of the web port, with the files that they name.
pub struct WebSetup {
    /// The certificate for browsers, if it is not the node's.
    pub certificate: Option<Arc<WebCertificate>>,
    /// The organisation's own CAs for devices that check in.
    pub device_ca: Option<Arc<ForeignAuthority>>,
    envelope_keys: Vec<EnvelopeKey>,
    logo: Option<Logo>,
    settings: WebSettings,
    provider: Option<Arc<Provider>>,
    passwords: Option<Arc<Passwords>>,
}

impl WebSetup {
    /// Reads the files. It does not call the identity provider: a node must start while that is down.
    ///
    /// # Errors
    /// At least one file that cannot be used, each with its setting.
    pub fn load(settings: &WebSettings) -> Result<Self, Vec<(&'static str, TlsError)>> {
        let mut faults = Vec::new();
        let certificate = settings.cert.as_ref().zip(settings.key.as_ref()).and_then(|(cert, key)| {
            WebCertificate::load(cert, key).map_err(|error| faults.push(("web.cert", error))).ok()
        });
        let provider = settings.oidc.as_ref().and_then(|oidc| {
            for (setting, file) in [
                ("web.oidc.client_secret_file", &oidc.client_secret_file),
                ("web.oidc.proxy_secret_file", &oidc.proxy_secret_file),
            ] {
                faults.extend(https::read_secret(file.as_deref()).err().map(|error| (setting, error)));
            }
            let tls =
                https_connector(oidc.ca.as_deref()).map_err(|error| faults.push(("web.oidc.ca", error)));
            Some(Arc::new(Provider::new(oidc.clone(), tls.ok()?)))
        });
        let device_ca = settings.checkin.device_ca.as_ref().and_then(|ca| {
            let loaded = ForeignAuthority::load(ca, settings.checkin.device_crl.as_deref());
            let setting = |error: &TlsError| match error {
                TlsError::File { path, .. } | TlsError::Unusable { path, .. } if path != ca => {
                    "web.checkin.device_crl"
                }
                _ => "web.checkin.device_ca",
            };
            loaded.map(Arc::new).map_err(|error| faults.push((setting(&error), error))).ok()
        });
        let envelope_keys = EnvelopeKey::load_all(settings.checkin.envelope_key_files())
            .map_err(|error| faults.push(("web.checkin.envelope_key", error)))
            .unwrap_or_default();
        let logo = settings
            .logo
            .as_ref()
            .and_then(|path| Logo::load(path).map_err(|error| faults.push(("web.logo", error))).ok());
        if !faults.is_empty() {
            return Err(faults);
        }
        Ok(Self {
            certificate: certificate.map(Arc::new),
            device_ca,
            envelope_keys,
            logo,
            settings: settings.clone(),
            provider,
            passwords: None,
        })
    }

    /// Adds the form for domain accounts, if `directory` gives roles. It calls no controller.
    pub(crate) fn with_directory(self, directory: Option<&DirectorySettings>) -> Result<Self, TlsError> {
        let passwords =
            directory.filter(|directory| !directory.roles.is_empty()).map(Passwords::new).transpose()?;
        Ok(Self { passwords: passwords.map(Arc::new), ..self })
    }

    pub(crate) fn other_server(&self) -> Option<OtherServer> {
        let provider = self.provider.as_ref().map(|_| OtherServer::Provider);
        self.passwords.as_ref().map(|_| OtherServer::Directory).or(provider)
    }

    /// Starts the duties that fail while such a server is down or refuses us. The status then warns of it.
    pub(crate) fn watch_other_servers(&self, duties: &Duties) {
        if let Some(provider) = self.provider.clone() {
            let schedule = Schedule::every(CHECK_EVERY).first_after(CHECK_EVERY);
            duties.start(IDENTITY_PROVIDER, async move { schedule.repeat(|| provider.check()).await });
        }
        if let Some(passwords) = self.passwords.clone() {
            duties.start(DIRECTORY, async move {
                Schedule::every(CHECK_EVERY).repeat(|| passwords.check()).await
            });
        }
    }
}

/// What every handler needs.
struct Web {
    service: Service,
    checkins: Checkins,
    logo: Option<Logo>,
    settings: WebSettings,
    provider: Option<Arc<Provider>>,
    passwords: Option<Arc<Passwords>>,
}

/// The routes of the web port. Each request must carry a [`WebConnection`].
pub fn router(service: Service, setup: WebSetup) -> Router {
    let checkins = Checkins::new(service.clone(), setup.settings.checkin.clone(), setup.envelope_keys);
    let web = OpaqueArc::new(Web {
        service,
        checkins,
        logo: setup.logo,
        settings: setup.settings,
        provider: setup.provider,
        passwords: setup.passwords,
    });
    let routes =
        pages::router().route("/logo", get(logo::serve)).merge(api::router()).merge(api::checkin::router());
    // After the layer, so that the checks of a load balancer are not counted as pages.
    routes
        .layer(from_fn_with_state(web.clone(), observe))
        .route("/health", get(health::health))
        .route("/health/quorum", get(health::with_quorum))
        .with_state(web)
}

/// Gives a request its id, counts it, and adds the common headers. The URL stays out of the log: it may hold a
/// sign-in code, or a key that somebody typed into the search field.
async fn observe(State(web): State<OpaqueArc<Web>>, request: Request, next: Next) -> Response {
    let (began, id) = (Instant::now(), TraceId::draw());
    let is_api = matches!(request.uri().path().split('/').nth(1), Some("api" | "checkin" | "verify"));
    let method = if is_api { "api" } else { "page" };
    let span = tracing::error_span!("request", request_id = %id, method);
    let mut response = id.clone().scope(next.run(request).instrument(span)).await;
    // Success is counted under the number 0.
    let code = response.extensions().get::<ErrorKind>().map_or(0, |kind| kind.number());
    web.service.node.options().metrics.requests.method(method).answered(code as usize, began.elapsed());
    for (name, value) in HEADERS {
        response.headers_mut().entry(name).or_insert(HeaderValue::from_static(value));
    }
    with_header(response, REQUEST_ID_KEY, id.as_str())
}

/// `response` with one more header. Its value is ours, and has no control characters.
fn with_header(mut response: Response, name: &'static str, value: &str) -> Response {
    if let Ok(value) = HeaderValue::from_str(value) {
        response.headers_mut().append(name, value);
    }
    response
}

/// Names and values as the query of a URL, or as the body of a form.
fn form_encoded(fields: &[(&str, &str)]) -> String {
    form_urlencoded::Serializer::new(String::new()).extend_pairs(fields).finish()
}
