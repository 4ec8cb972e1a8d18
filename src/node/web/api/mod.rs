//! The JSON API under `/api/v1`. Its OpenAPI document describes the answers. Some of their fields differ from
//! those that the command line prints as JSON; both forms are released.
//!
//! A caller shows a client certificate or a bearer token. Cookies do not count here.

mod access;
pub(super) mod checkin;
mod control;
mod corrections;
mod desk;
mod devices;
mod enrolment;
mod imports;
mod invitations;
mod many_keys;
mod openapi;
mod oversight;
mod receivers;

use axum::Router;
use axum::body::Bytes;
use axum::extract::{FromRequest, Request};
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use axum::routing::{any, get};
use serde::Serialize;
use serde::de::DeserializeOwned;
use strongroom_domain::callers::Operation;
use strongroom_domain::callers::source::Credential;
use strongroom_protocol::metadata::TraceId;
use strongroom_util::opaque::OpaqueArc;
use strongroom_values::ids::{Invalid, RequestId};
use strongroom_values::json;
use strongroom_values::text::Utf8;
use utoipa::ToSchema;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;
use uuid::Uuid;

use super::Web;
use super::account::Account;
use super::failure::{classify, failed};
use super::http_request::HttpRequest;
use super::oidc::OidcError;
use crate::service::authz::Caller;
use crate::service::gate::{Turn, is_routine};
use crate::service::{Service, ServiceError};

/// The header that makes a repeated request take effect once.
const IDEMPOTENCY_KEY: &str = "Idempotency-Key";

type ApiResult = Result<Response, ApiError>;

pub(super) fn router() -> Router<OpaqueArc<Web>> {
    let (router, document) = OpenApiRouter::new()
        .routes(routes!(desk::me))
        .routes(routes!(desk::find, devices::escrow))
        .routes(routes!(desk::search))
        .routes(routes!(desk::reveal))
        .routes(routes!(desk::escalate))
        .routes(routes!(many_keys::show_wave, many_keys::ask_many))
        .routes(routes!(many_keys::reveal_many))
        .routes(routes!(desk::requests))
        .routes(routes!(desk::approvals))
        .routes(routes!(desk::decide))
        .routes(routes!(control::list_guarded))
        .routes(routes!(control::show_guarded))
        .routes(routes!(control::switch_control))
        .routes(routes!(control::lift_block))
        .routes(routes!(oversight::list_fleet))
        .routes(routes!(oversight::export_fleet))
        .routes(routes!(oversight::describe_machine))
        .routes(routes!(devices::requirements))
        .routes(routes!(oversight::list_audit))
        .routes(routes!(oversight::export_audit))
        .routes(routes!(oversight::audit_chain))
        .routes(routes!(oversight::audit_evidence))
        .routes(routes!(oversight::describe_cluster))
        .routes(routes!(oversight::show_checklist))
        .routes(routes!(receivers::test_receivers))
        .routes(routes!(receivers::forget_receiver))
        .routes(routes!(oversight::show_policy, oversight::set_policy))
        .routes(routes!(oversight::preview_policy))
        .routes(routes!(oversight::list_exemptions, oversight::request_exemption))
        .routes(routes!(oversight::decide_exemption))
        .routes(routes!(access::show_machine, access::change_machine))
        .routes(routes!(access::list_lapsed))
        .routes(routes!(access::list_unassigned))
        .routes(routes!(access::confirm_proposals))
        .routes(routes!(access::resume_ties))
        .routes(routes!(access::show_person))
        .routes(routes!(access::release_person))
        .routes(routes!(invitations::list_access))
        .routes(routes!(invitations::revoke_access))
        .routes(routes!(invitations::invite))
        .routes(routes!(invitations::decide_invitation))
        .routes(routes!(corrections::change_key))
        .routes(routes!(corrections::list_departures))
        .routes(routes!(corrections::forget_person))
        .routes(routes!(imports::list_imports, imports::import_keys))
        .routes(routes!(imports::undo_import))
        .routes(routes!(imports::verify_keys))
        .routes(routes!(imports::export_migration))
        .routes(routes!(devices::enrol))
        .routes(routes!(devices::list_refusals))
        .routes(routes!(enrolment::list_enrolment_keys, enrolment::create_enrolment_key))
        .routes(routes!(enrolment::revoke_enrolment_key))
        .routes(routes!(devices::confirm))
        .routes(routes!(devices::rotation))
        .routes(routes!(devices::report))
        .split_for_parts();
    let document = Bytes::from(openapi::complete(&document).to_string());
    let see = "See /api/v1/openapi.json";
    router
        .route("/api/v1/openapi.json", get(async move || json_bytes(document)))
        .method_not_allowed_fallback(async move || {
            ApiError(ServiceError::unimplemented(format!(
                "this URL does not support this HTTP method. {see} for the methods of each URL"
            )))
        })
        .route(
            "/api/{*rest}",
            any(async move || ApiError(ServiceError::not_found(format!("the API has no such URL. {see}")))),
        )
}

/// A request by an authenticated caller. The operation decides whether the caller may make it.
struct ApiCall {
    http: HttpRequest,
    account: Account,
    /// Set if the caller is a device or an importer.
    _turn: Option<Turn>,
}

impl FromRequest<OpaqueArc<Web>> for ApiCall {
    type Rejection = ApiError;

    fn from_request(
        request: Request,
        web: &OpaqueArc<Web>,
    ) -> impl Future<Output = Result<Self, ApiError>> + Send {
        futures_util::FutureExt::boxed(async {
            let http = HttpRequest::read(web.clone(), request).await;
            let account = authenticate(&http).await?;
            let takes_turn = account.identities().all(|own| is_routine(own.role));
            let turn = if takes_turn { Some(web.service.gate.enter().await?) } else { None };
            Ok(Self { http, account, _turn: turn })
        })
    }
}

async fn authenticate(http: &HttpRequest) -> Result<Account, ServiceError> {
    if http.is_from_another_site() {
        return Err(ServiceError::permission_denied(
            "a web page of another site cannot call this API. Call it from a script or a server",
        ));
    }
    let missing = || {
        ServiceError::unauthenticated(
            "the request has no credentials. Present a client certificate, or send the header \
             Authorization: Bearer TOKEN",
        )
    };
    let Some(authorization) = http.header("authorization") else {
        return Account::of_certificate(http)?.ok_or_else(missing);
    };
    let (_, token) = authorization
        .split_once(' ')
        .filter(|(scheme, _)| scheme.eq_ignore_ascii_case("bearer"))
        .ok_or_else(missing)?;
    let Web { service, provider: Some(provider), .. } = &*http.web else {
        return Err(ServiceError::unauthenticated(
            "this node cannot accept bearer tokens, because single sign-on (web.oidc) is not configured. \
             Present a client certificate instead",
        ));
    };
    let account =
        provider.bearer(token.trim(), &service.tls.identity().cluster).await.map_err(
            |error| match error {
                OidcError::Down(_) | OidcError::Client(_) => ServiceError::unavailable(error.to_string()),
                OidcError::Clock | OidcError::Refused(_) => ServiceError::unauthenticated(error.to_string()),
                OidcError::Name(_)
                | OidcError::NoRole(_)
                | OidcError::NoServiceRole(_)
                | OidcError::TooManyGroups(_) => ServiceError::permission_denied(error.to_string()),
            },
        )?;
    if account.sign_in.is_none() {
        http.credential.get_or_init(|| Credential::ServiceToken);
    }
    Ok(account.bound(http).await??)
}

impl ApiCall {
    fn service(&self) -> &Service {
        &self.http.web.service
    }

    /// The client, in the role for `operation`.
    fn caller(&self, operation: Operation) -> Caller {
        self.http.caller(self.account.acting(operation))
    }

    /// The id of the request. An idempotency key counts for one caller, so two callers may choose the same one.
    fn request_id(&self) -> String {
        match self.http.head.headers.get(IDEMPOTENCY_KEY).filter(|key| !key.is_empty()) {
            Some(key) => RequestId::derived(&[self.account.first.to_string().as_bytes(), key.as_bytes()]),
            None => RequestId(Uuid::new_v4()),
        }
        .to_string()
    }

    /// The values of these parameters in the query. Any other is refused: a misspelt filter must not be ignored.
    fn parameters<const N: usize>(&self, names: [&str; N]) -> Result<[Option<String>; N], Invalid> {
        let mut values = [const { None }; N];
        for (name, value) in self.http.query() {
            let place =
                names.iter().position(|known| *known == name).filter(|place| values[*place].is_none());
            let place = place.ok_or_else(|| {
                Invalid::new(
                    "query",
                    format!(
                        "A parameter is unknown or repeated. Use each of these at most once: {}.",
                        names.join(", ")
                    ),
                )
            })?;
            values[place] = Some(value.trim().to_owned());
        }
        Ok(values)
    }
}

impl HttpRequest {
    /// The body as text. It may be a file that Windows PowerShell has written, in UTF-16.
    fn text(&self) -> Result<zeroize::Zeroizing<String>, Invalid> {
        let text = std::io::read_to_string(Utf8::new(&self.body.clone()?[..]));
        text.map(Into::into).map_err(|_| Invalid::new("body", "JSON in UTF-8"))
    }

    fn json<T: DeserializeOwned>(&self) -> Result<T, Invalid> {
        let text = self.text()?;
        // serde would also take a list of the values.
        if !text.trim_start().starts_with('{') {
            return Err(Invalid::new("body", "a JSON object"));
        }
        json::read("", "body", &text)
    }
}

/// The number in the parameter `name`; 0 if it is missing.
fn number<T: std::str::FromStr + Default>(name: &str, value: Option<String>) -> Result<T, Invalid> {
    value.map_or(Ok(T::default()), |text| text.parse().map_err(|_| Invalid::new(name, "a whole number")))
}

fn json_response(value: &impl Serialize) -> Response {
    json_bytes(serde_json::to_vec(value).expect("names and numbers").into())
}

fn json_bytes(body: Bytes) -> Response {
    ([(CONTENT_TYPE, "application/json")], body).into_response()
}

struct ApiError(ServiceError);

impl<E: Into<ServiceError>> From<E> for ApiError {
    fn from(error: E) -> Self {
        Self(error.into())
    }
}

/// The answer to a request that failed.
#[derive(Serialize, ToSchema)]
struct ErrorDocument {
    #[schema(inline)]
    error: ErrorObject,
}

#[derive(Serialize, ToSchema)]
struct ErrorObject {
    /// invalid, denied, not-found, conflict, unavailable or failed.
    code: &'static str,
    /// What happened.
    message: String,
    /// What to do about it.
    hint: Option<String>,
    /// Finds the request in the logs of the nodes.
    request_id: Option<String>,
    /// The request that a second person must approve, if that is why this one was denied.
    #[serde(skip_serializing_if = "Option::is_none")]
    approval: Option<String>,
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        let approval = self.0.approval().map(|approval| approval.to_string());
        let hint = match approval {
            Some(_) => Some(
                "after the request is approved, send the same body again, with a new Idempotency-Key \
                     or none",
            ),
            None => self.0.hint(),
        };
        let error = ErrorObject {
            code: classify(&self.0).1,
            message: self.0.explained_message(),
            hint: hint.map(str::to_owned),
            request_id: TraceId::current().map(|id| id.to_string()),
            approval,
        };
        failed(json_response(&ErrorDocument { error }), &self.0)
    }
}
