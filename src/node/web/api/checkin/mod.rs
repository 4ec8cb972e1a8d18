//! The routes of Crypt's clients, and the upload of FileVault envelopes.
//!
//! No answer is a redirect: curl would follow it with a GET, and Crypt would take that answer for an escrow.

mod secret;
mod sender;

use axum::Router;
use axum::body::Bytes;
use axum::extract::rejection::PathRejection;
use axum::extract::{Path, Request, State};
use axum::routing::{get, post};
use serde::Serialize;
use serde_json::{Value, json};
use strongroom_util::opaque::OpaqueArc;
use strongroom_values::ids::{Invalid, LOCAL_DOMAIN, UserName};
use strongroom_values::secret::Secret;
use utoipa::openapi::OpenApi;
use utoipa::{PartialSchema as _, ToSchema};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use self::secret::{CheckinSecret, read_secret, volume_of_type};
use self::sender::{Credentials, has_credential};
use super::{ApiError, ApiResult, ErrorDocument, json_bytes, json_response};
use crate::seal::envelope::FileVaultEnvelope;
use crate::service::checkin::serial::stand_in_for_envelope;
use crate::service::checkin::{CheckinOutcome, CheckinSender};
use crate::service::refusals::{DeviceAttempt, DeviceRequest};
use crate::service::{ErrorKind, ServiceError};
use crate::web::Web;
use crate::web::http_request::HttpRequest;

pub(in crate::web) fn router() -> Router<OpaqueArc<Web>> {
    let (router, document) = OpenApiRouter::new()
        .routes(routes!(check_in))
        .routes(routes!(verify))
        .routes(routes!(upload_envelope))
        .split_for_parts();
    let document = Bytes::from(complete(&document).to_string());
    router
        .route("/checkin", post(check_in))
        .route("/verify/{serial}/{secret_type}", get(verify))
        .route("/checkin/filevault/{serial}", post(upload_envelope))
        // The path of a Mac whose serial number is empty.
        .route("/checkin/filevault//", post(upload_envelope))
        .route("/checkin/filevault/", post(upload_envelope))
        .route("/checkin/openapi.json", get(async move || json_bytes(document)))
        .method_not_allowed_fallback(async || {
            ApiError::from(ServiceError::unimplemented(
                "this URL does not support this HTTP method. Use POST for check-ins and FileVault \
                 envelopes, and GET for /verify. See /checkin/openapi.json",
            ))
        })
}

/// Other fields are ignored.
#[derive(ToSchema)]
struct CheckinForm {
    /// The serial number, which is the id of the machine. The key is stored even if it is unusable.
    #[schema(required = false)]
    serial: String,
    /// A FileVault, BitLocker or systemd recovery key, or any other secret. Its form decides its kind.
    #[schema(value_type = String)]
    recovery_password: Secret,
    /// A user of the machine. It is recorded only if the sender has a certificate.
    #[schema(required = false)]
    username: String,
    /// The name of the computer. Searches and the patterns of the policy find the machine by it.
    #[schema(required = false)]
    macname: String,
    /// recovery_key if it is missing. Generic secrets of different types do not replace each other.
    #[schema(required = false)]
    secret_type: String,
}

#[derive(Serialize, ToSchema)]
struct CheckinAnswer {
    serial: String,
    username: String,
    /// The key was revealed or retired, so the device must make a new one.
    rotation_required: bool,
    /// The key was not stored before.
    new_secret_escrowed: bool,
}

/// Escrow the current key of a device
///
/// Sending the same key again is safe, and needs no quorum.
#[utoipa::path(post, path = "/checkin/",
    request_body(content = CheckinForm, content_type = "application/x-www-form-urlencoded"),
    responses((status = OK, description = "A quorum has the key on disk.", body = CheckinAnswer)))]
async fn check_in(State(web): State<OpaqueArc<Web>>, request: Request) -> ApiResult {
    let http = HttpRequest::read(web, request).await;
    let _turn = http.web.service.gate.enter().await?;
    let serial = http.body.as_ref().ok().and_then(|body| field(body, "serial").ok()).unwrap_or_default();
    recorded(&http, DeviceRequest::Checkin, &serial, store_form(&http).await)
}

async fn store_form(http: &HttpRequest) -> ApiResult {
    let (body, checkins) = (http.body.clone()?, &http.web.checkins);
    let form = CheckinForm {
        serial: field(&body, "serial")?,
        recovery_password: field(&body, "recovery_password")?.into(),
        // No key is refused for a field that it does not need.
        username: field(&body, "username").unwrap_or_default(),
        macname: field(&body, "macname").unwrap_or_default(),
        secret_type: field(&body, "secret_type").unwrap_or_default(),
    };
    let credentials = Credentials::of(http)?;
    let CheckinSecret { kind, secret, volume, doubt } =
        read_secret(&form.recovery_password, &form.secret_type)?;
    let sender = credentials.sender(&form.serial, || checkins.stand_in_for_secret(&secret))?;
    let sender = CheckinSender { name: form.macname, ..sender };
    let outcome = checkins.check_in_on(volume, &sender, kind, secret, user(&form.username)).await?;
    if let Some(doubt) = doubt {
        return Err(doubt.into());
    }
    answer(form.serial, form.username, &outcome)
}

/// Escrow the key in a FileVault envelope
///
/// The body is the file /var/db/FileVaultPRK.dat. Sending it again is safe.
#[utoipa::path(post, path = "/checkin/filevault/{serial}/",
    params(
        ("serial" = String, Path, description = "The serial number of the Mac."),
        ("username" = Option<String>, Query, description = "As in a check-in."),
        ("macname" = Option<String>, Query, description = "As in a check-in."),
    ),
    request_body(content(("application/pkcs7-mime"))),
    responses((status = OK, description = "A quorum has the key on disk.", body = CheckinAnswer)))]
async fn upload_envelope(State(web): State<OpaqueArc<Web>>, request: Request) -> ApiResult {
    let http = HttpRequest::read(web, request).await;
    let _turn = http.web.service.gate.enter().await?;
    recorded(&http, DeviceRequest::Envelope, &http.id, store_envelope(&http).await)
}

async fn store_envelope(http: &HttpRequest) -> ApiResult {
    let credentials = Credentials::of(http)?;
    let query = http.head.uri.query().unwrap_or_default().as_bytes();
    let [username, name] = ["username", "macname"].map(|name| field(query, name).unwrap_or_default());
    let envelope = FileVaultEnvelope::parse(&http.body.clone()?)?;
    let sender = credentials.sender(&http.id, || Ok(stand_in_for_envelope(&envelope)))?;
    let sender = CheckinSender { name, ..sender };
    let outcome = http.web.checkins.upload(&sender, envelope, user(&username)).await?;
    answer(http.id.clone(), username, &outcome)
}

#[derive(Serialize, ToSchema)]
struct EscrowedAnswer {
    escrowed: bool,
    /// When the newest secret of this type was escrowed.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(format = DateTime)]
    date_escrowed: Option<String>,
}

/// Ask whether a machine has a key in escrow
#[utoipa::path(get, path = "/verify/{serial}/{secret_type}/",
    params(
        ("serial" = String, Path, description = "The serial number."),
        ("secret_type" = String, Path, description = "recovery_key, or the type in the check-in of a generic secret."),
    ),
    responses((status = OK, description = "The computer is known.", body = EscrowedAnswer)))]
async fn verify(
    State(web): State<OpaqueArc<Web>>,
    path: Result<Path<(String, String)>, PathRejection>,
    request: Request,
) -> ApiResult {
    let http = HttpRequest::read(web, request).await;
    let _turn = http.web.service.gate.enter().await?;
    let Path((serial, secret_type)) = path.map_err(|_| Invalid::new("path", "text in UTF-8"))?;
    match find_escrow(&http, &serial, &secret_type).await {
        // An unknown machine is an answer to the question, and no refusal.
        Err(unknown) if unknown.0.kind() == ErrorKind::NotFound => Err(unknown),
        result => recorded(&http, DeviceRequest::Verify, &serial, result),
    }
}

async fn find_escrow(http: &HttpRequest, serial: &str, secret_type: &str) -> ApiResult {
    let unknown = || {
        Err(ServiceError::not_found(
            "this serial number is a placeholder or is not valid, so no computer can be looked up. Send \
             the computer's real serial number",
        ))
    };
    let sender = Credentials::of(http)?.sender(serial, unknown)?;
    let at = http.web.checkins.last_escrow_on(volume_of_type(secret_type), &sender).await?;
    let date_escrowed = at.map(|at| at.to_string());
    Ok(json_response(&EscrowedAnswer { escrowed: date_escrowed.is_some(), date_escrowed }))
}

/// Returns `result`, and records it if it is a refusal.
fn recorded(http: &HttpRequest, request: DeviceRequest, machine: &str, result: ApiResult) -> ApiResult {
    result.inspect_err(|ApiError(error)| {
        let (source, is_authenticated) = (&http.source(), has_credential(http));
        http.web.service.record_refusal(&DeviceAttempt { request, machine, source, is_authenticated }, error);
    })
}

/// The value of a field; empty if it is missing. A client that does not encode the computer's name would let
/// that name add a second serial number.
fn field(form: &[u8], name: &str) -> Result<String, Invalid> {
    let mut values = form_urlencoded::parse(form).filter(|(known, _)| known == name);
    let value = values.next().map(|(_, value)| value.into_owned()).unwrap_or_default();
    if values.next().is_some() {
        Err(Invalid::new(name, "The field was sent more than once. Send it only once."))
    } else {
        Ok(value)
    }
}

/// A name that does not parse is dropped: losing the key would be worse.
fn user(name: &str) -> Option<UserName> {
    UserName::typed(name, Some(LOCAL_DOMAIN)).ok()
}

fn answer(serial: String, username: String, outcome: &CheckinOutcome) -> ApiResult {
    let (rotation_required, new_secret_escrowed) = (outcome.must_rotate, outcome.is_new);
    Ok(json_response(&CheckinAnswer { serial, username, rotation_required, new_secret_escrowed }))
}

/// These routes have their own OpenAPI document, because their credentials differ from those of `/api/v1`.
fn complete(derived: &OpenApi) -> Value {
    let mut document = json!(derived);
    document["info"] = json!({"title": "Strongroom check-in", "version": env!("CARGO_PKG_VERSION")});
    document["security"] = json!([{"certificate": []}, {"key": []}, {"password": []}, {"bearer": []}]);
    document["components"]["securitySchemes"] = json!({
        "certificate": {"type": "mutualTLS", "description": "Of the cluster, or of the organisation's device CA."},
        "key": {"type": "apiKey", "in": "header", "name": "X-API-Key", "description": "A fleet key."},
        "password": {"type": "http", "scheme": "basic", "description": "A fleet key, with any user name."},
        "bearer": {"type": "http", "scheme": "bearer", "description": "A fleet key."},
    });
    document["components"]["schemas"]["Error"] = json!(ErrorDocument::schema());
    let paths = document["paths"].as_object_mut().into_iter().flatten();
    for (_, operation) in paths.filter_map(|(_, path)| path.as_object_mut()).flatten() {
        operation["responses"]["default"] = json!({
            "description": "400: not well formed. 401: no valid credential. 403: it does not count for this computer. \
                404: unknown computer, or no envelope key. 409: too many keys. 429: a limit. 503: no quorum.",
            "content": {"application/json": {"schema": {"$ref": "#/components/schemas/Error"}}},
        });
    }
    document
}
