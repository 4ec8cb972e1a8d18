//! The operations of devices: enrol, escrow a key, rotate it, and report compliance.

use axum::extract::{Request, State};
use data_encoding::BASE64;
use serde::{Deserialize, Serialize};
use strongroom_domain::callers::Operation;
use strongroom_protocol::proto::{
    ConfirmKeyRequest, ConfirmKeyResponse, EnrolRequest, EscrowRequest, ListRefusalsRequest,
    ListRefusalsResponse, MachineRequirements, PutComplianceRequest, RotationRequest, RotationResponse,
    ShowRequirementsRequest, WaitingUsers,
};
use strongroom_protocol::signed::receipt::{EscrowStatement, Receipt};
use strongroom_util::opaque::OpaqueArc;
use strongroom_values::ids::{Invalid, Timestamp};
use strongroom_values::secret::Secret;
use utoipa::ToSchema;

use super::{ApiCall, ApiResult, HttpRequest, Web, json_response, number};
use crate::service::ServiceError;
use crate::service::refusals::{DeviceAttempt, DeviceRequest};

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct EnrolBody {
    /// The name of the device.
    #[schema(min_length = 1, max_length = 63, example = "PC-0001")]
    machine: String,
    /// PKCS#10 for an ECDSA P-256 key, as PEM or base64. Only its public key counts.
    #[schema(min_length = 1)]
    request: String,
    /// The text of an enrolment key. A renewal needs none, and neither does a client with a computer certificate.
    enrolment_key: Option<String>,
}

#[derive(Serialize, ToSchema)]
struct EnrolAnswer {
    /// The certificate of the device, then that of its issuer: DER in base64.
    certificates: Vec<String>,
    /// The CAs of the nodes: DER in base64.
    authorities: Vec<String>,
}

/// Enrol a device, or renew its certificate
///
/// Needs neither a certificate nor a token. Repeating it with the same key pair is safe.
#[utoipa::path(post, path = "/api/v1/enrolments", request_body = EnrolBody, security(()),
    responses((status = OK, description = "The device is enrolled.", body = EnrolAnswer)))]
pub(super) async fn enrol(State(web): State<OpaqueArc<Web>>, request: Request) -> ApiResult {
    let http = HttpRequest::read(web, request).await;
    let _turn = http.web.service.gate.enter().await?;
    let (service, source) = (&http.web.service, http.source());
    let message = enrol_request(&http).map_err(ServiceError::from).inspect_err(|error| {
        let (request, source) = (DeviceRequest::Enrolment, &source);
        service
            .record_refusal(&DeviceAttempt { request, machine: "", source, is_authenticated: false }, error);
    })?;
    let computer =
        http.connection.device.as_ref().filter(|device| device.may_enrol && !http.is_from_another_site());
    let issued = match computer.and_then(|device| device.computer.clone()) {
        Some(computer) => service.enrol_computer(source, message, computer).await?,
        None => service.enrol_device(source, message).await?,
    };
    let [certificates, authorities] = [issued.certificates, issued.authorities]
        .map(|list| list.iter().map(|der| BASE64.encode(der)).collect());
    Ok(json_response(&EnrolAnswer { certificates, authorities }))
}

fn enrol_request(http: &HttpRequest) -> Result<EnrolRequest, Invalid> {
    let EnrolBody { machine, request, enrolment_key } = http.json()?;
    // In PEM, the label stands between two runs of hyphens, and the content follows.
    let base64: String = request.split("-----").nth(2).unwrap_or(&request).split_whitespace().collect();
    let request = BASE64
        .decode(base64.as_bytes())
        .map_err(|_| Invalid::new("request", "a certificate signing request in PEM format or Base64"))?;
    Ok(EnrolRequest { machine, request, enrolment_key: enrolment_key.unwrap_or_default() })
}

/// List the check-ins and enrolments that this node has refused
///
/// Each node has its own list, and a restart empties it.
#[utoipa::path(get, path = "/api/v1/enrolments/refused",
    responses((status = OK, description = "The list of this node.", body = ListRefusalsResponse)))]
pub(super) async fn list_refusals(call: ApiCall) -> ApiResult {
    let caller = call.caller(Operation::ReadAssignments);
    let request = ListRefusalsRequest {};
    Ok(json_response(&call.service().list_refusals(&caller, request).await?))
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct EscrowBody {
    /// The id of the device. An agent may name only its own.
    #[schema(min_length = 1, max_length = 63, example = "PC-0001")]
    machine: String,
    /// The volume that the key unlocks.
    #[schema(min_length = 1, max_length = 128, example = "C:")]
    volume: String,
    /// bitlocker-password, bitlocker-package, tpm-owner, luks-recovery, filevault-recovery or generic.
    #[schema(example = "bitlocker-password")]
    kind: String,
    /// The secret, in the format of its kind.
    #[schema(min_length = 1, example = "000000-000011-000022-000033-000044-000055-000066-000077")]
    secret: String,
    /// A UUID: for BitLocker, that of the protector. Without one, the node derives it.
    key_id: Option<String>,
    /// A BitLocker key package, in base64.
    package: Option<String>,
    /// A user of the machine.
    user: Option<String>,
    /// The device does not use the key yet, and will confirm it.
    #[serde(default)]
    pending: bool,
}

/// A node's signed statement that the cluster has the key. `strongroom receipt verify` checks it.
#[derive(ToSchema)]
#[schema(as = Receipt)]
#[expect(dead_code, reason = "it describes the JSON of `Receipt`")]
struct ReceiptSchema {
    #[serde(flatten)]
    statement: EscrowStatement,
    /// ECDSA P-256 with SHA-256, in base64.
    signature: String,
    /// The chain of the node, DER in base64.
    certificates: Vec<String>,
}

/// Escrow a key
///
/// The answer comes after a quorum has the key on disk. Sending the same key again is safe.
#[utoipa::path(post, path = "/api/v1/keys", request_body = EscrowBody,
    responses((status = OK, description = "The key is stored.", body = ReceiptSchema)))]
pub(super) async fn escrow(call: ApiCall) -> ApiResult {
    let EscrowBody { machine, volume, kind, secret, key_id, package, user, pending } = call.http.json()?;
    let (secret, package) = (Secret::from(secret), Secret::from(package.unwrap_or_default()));
    let message = EscrowRequest {
        package: BASE64
            .decode(package.expose())
            .map_err(|_| Invalid::new("package", "the key package encoded in Base64"))?,
        secret: secret.expose().to_vec(),
        request_id: call.request_id(),
        machine,
        volume,
        kind,
        key_id: key_id.unwrap_or_default(),
        user: user.unwrap_or_default(),
        pending,
        ..EscrowRequest::default()
    };
    let receipt = call.service().escrow(&call.caller(Operation::Escrow), message).await?.receipt;
    let receipt = receipt.and_then(|receipt| Receipt::try_from(receipt).ok());
    Ok(json_response(&receipt.ok_or_else(|| {
        ServiceError::internal(
            "the key was stored, but the node could not create its signed confirmation (receipt). It is \
             safe to send the key again",
        )
    })?))
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct ConfirmBody {
    #[schema(min_length = 1, example = "PC-0001")]
    machine: String,
}

/// Confirm that the device uses this key now
///
/// Older keys of the same volume and kind are retired. Take them off the volume first.
#[utoipa::path(post, path = "/api/v1/keys/{id}/confirm",
    params(("id" = String, Path, description = "The whole key id.", format = "uuid")),
    request_body = ConfirmBody,
    responses((status = OK, description = "The key is the one in use.", body = ConfirmKeyResponse)))]
pub(super) async fn confirm(call: ApiCall) -> ApiResult {
    let ConfirmBody { machine } = call.http.json()?;
    let message = ConfirmKeyRequest { request_id: call.request_id(), machine, key_id: call.http.id.clone() };
    Ok(json_response(&call.service().confirm_key(&call.caller(Operation::Escrow), message).await?))
}

/// Ask which keys the device must replace or confirm
#[utoipa::path(get, path = "/api/v1/machines/{id}/rotation",
    params(
        ("id" = String, Path, description = "The id of the device.", example = "PC-0001"),
        ("min_index" = Option<u64>, Query, description = "The index in an earlier answer, which this one must include."),
        ("key_ids" = Option<String>, Query, description = "Whole key ids, separated by commas. Those that the computer has are listed too."),
    ),
    responses((status = OK, description = "What the device owes.", body = RotationResponse)))]
pub(super) async fn rotation(call: ApiCall) -> ApiResult {
    let [min_index, key_ids] = call.parameters(["min_index", "key_ids"])?;
    let named = Vec::from_iter(key_ids.iter().flat_map(|ids| ids.split_terminator(',')).map(str::to_owned));
    let message =
        RotationRequest { machine: call.http.id.clone(), min_index: number("min_index", min_index)? };
    Ok(json_response(&call.service().rotation_with(&call.caller(Operation::Escrow), message, &named).await?))
}

/// Ask what the compliance policy demands of a machine
#[utoipa::path(get, path = "/api/v1/machines/{id}/requirements",
    params(("id" = String, Path, description = "The name of the computer, which need not be known yet.", example = "PC-0001")),
    responses((status = OK, description = "The settings that apply to it.", body = MachineRequirements)))]
pub(super) async fn requirements(call: ApiCall) -> ApiResult {
    let [] = call.parameters([])?;
    let is_reader = call.overseer().may(Operation::ReadCompliance);
    let caller = call.caller(if is_reader { Operation::ReadCompliance } else { Operation::ReportCompliance });
    let message = ShowRequirementsRequest { machine: call.http.id.clone(), ..Default::default() };
    Ok(json_response(&call.service().show_requirements(&caller, message).await?))
}

#[derive(Serialize, ToSchema)]
struct ReportAnswer {
    machine: String,
    /// newest, repeated or superseded.
    outcome: String,
    /// The machine is in another state than before.
    state_changed: bool,
    /// The clock of the device is ahead, so its time was not believed.
    clock_ahead: bool,
    #[schema(format = DateTime)]
    rotation_owed_since: Option<String>,
    /// The log entry that holds the document.
    index: u64,
    /// Absent unless the users that an importer has reported were left out.
    #[serde(skip_serializing_if = "Option::is_none")]
    waiting_users: Option<WaitingUsers>,
}

/// Report the compliance of a device
#[utoipa::path(post, path = "/api/v1/compliance",
    request_body(content = ref("#/components/schemas/ComplianceDocument"), content_type = "application/json"),
    responses((status = OK, description = "The document is stored.", body = ReportAnswer)))]
pub(super) async fn report(call: ApiCall) -> ApiResult {
    let message = PutComplianceRequest { document: call.http.text()?.to_string(), ..Default::default() };
    let stored = call.service().put_compliance(&call.caller(Operation::ReportCompliance), message).await?;
    let outcome = stored.outcome.unwrap_or_default();
    Ok(json_response(&ReportAnswer {
        machine: outcome.machine,
        outcome: outcome.outcome,
        state_changed: outcome.state_changed,
        clock_ahead: outcome.clock_ahead,
        rotation_owed_since: outcome.rotation_owed_since_ms.map(|ms| Timestamp(ms).to_string()),
        index: stored.index,
        waiting_users: stored.waiting_users,
    }))
}
