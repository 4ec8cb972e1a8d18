//! Imports: sending keys, listing and undoing imports, and the proof that nothing was left behind.

use data_encoding::BASE64;
use serde::{Deserialize, Serialize};
use strongroom_domain::callers::Operation;
use strongroom_domain::reports::ReportKind;
use strongroom_protocol::metadata::TraceId;
use strongroom_protocol::proto::escrow_many_answer::Answer;
use strongroom_protocol::proto::{
    CorrectionStep, EscrowManyAnswer, EscrowManyRequest, EscrowManyResponse, EscrowRequest, ImportNotes,
    ListImportsRequest, ListImportsResponse, UndoImportRequest, VerifyKeysRequest, VerifyKeysResponse,
    WaitingUsers,
};
use strongroom_values::ids::{Invalid, MachineId, RequestId, Timestamp, VolumeId};
use strongroom_values::secret::Secret;
use utoipa::ToSchema;
use uuid::Uuid;

use super::corrections::StepBody;
use super::{ApiCall, ApiResult, json_response};
use crate::web::oversight::fleet;

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct KeysBody {
    #[schema(min_items = 1, max_items = 256)]
    keys: Vec<ImportedKeyBody>,
    /// The keys overrule earlier imports.
    #[serde(default)]
    correct: bool,
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct ImportedKeyBody {
    /// Without one, the key is found by its id.
    #[schema(example = "PC-0001")]
    machine: Option<String>,
    domain: Option<String>,
    serial: Option<String>,
    volume: Option<String>,
    #[schema(example = "bitlocker-password")]
    kind: String,
    #[schema(min_length = 1, example = "000000-000011-000022-000033-000044-000055-000066-000077")]
    secret: String,
    key_id: Option<String>,
    /// A BitLocker key package, in base64.
    package: Option<String>,
    user: Option<String>,
    /// When the key was made.
    #[schema(format = DateTime)]
    created: Option<String>,
    /// Somebody has seen the key.
    #[serde(default)]
    disclosed: bool,
    /// The source knows that the key is wrong.
    #[serde(default)]
    invalid: bool,
}

#[derive(Serialize, ToSchema)]
struct ImportAnswer {
    /// The id of the import.
    import: String,
    /// Of each key, in their order.
    answers: Vec<ImportedKeyAnswer>,
    /// Absent unless changes were left out.
    #[serde(skip_serializing_if = "Option::is_none")]
    waiting_users: Option<WaitingUsers>,
}

#[derive(Serialize, ToSchema, Default)]
struct ImportedKeyAnswer {
    /// The id under which the key is stored; null if it was refused.
    key_id: Option<String>,
    already_escrowed: bool,
    /// Why it was refused.
    refused: Option<String>,
}

impl KeysBody {
    fn records(self) -> Result<Vec<EscrowRequest>, Invalid> {
        let overrules = self.correct;
        // A placeholder is no name, and a row number is none of a volume.
        let is_name = |name: &str| {
            !name.trim().is_empty() && MachineId::called(name).ok().is_none_or(|id| id.check_is_one().is_ok())
        };
        let record = |key: ImportedKeyBody| {
            let (secret, package) = (Secret::from(key.secret), Secret::from(key.package.unwrap_or_default()));
            let made_at = key.created.map(|time| time.parse::<Timestamp>()).transpose();
            let made_at = made_at.map_err(|why| Invalid::new("created", why.problem()))?;
            Ok(EscrowRequest {
                package: BASE64
                    .decode(package.expose())
                    .map_err(|_| Invalid::new("package", "the key package encoded in Base64"))?,
                secret: secret.expose().to_vec(),
                request_id: Uuid::new_v4().to_string(),
                machine: key.machine.filter(|name| is_name(name)).unwrap_or_else(|| MachineId::none().into()),
                machine_domain: key.domain.unwrap_or_default(),
                serial: key.serial.unwrap_or_default(),
                volume: key
                    .volume
                    .filter(|name| !name.bytes().all(|byte| byte.is_ascii_digit()))
                    .unwrap_or_else(|| VolumeId::UNKNOWN.to_owned()),
                kind: key.kind,
                key_id: key.key_id.unwrap_or_default(),
                user: key.user.unwrap_or_default(),
                made_at_ms: made_at.map(|at| at.0),
                notes: Some(ImportNotes {
                    overrules,
                    disclosed: key.disclosed,
                    invalid: key.invalid,
                    ties_users: true,
                    ..ImportNotes::default()
                }),
                ..EscrowRequest::default()
            })
        };
        let numbered = |(number, key)| {
            record(key).map_err(|why: Invalid| {
                let advice = format!("No key was imported. Correct key {number} and send the request again.");
                Invalid::new(&why.field, format!("{} {advice}", why.problem()))
            })
        };
        (1..).zip(self.keys).map(numbered).collect()
    }
}

/// Import keys
///
/// Each key is answered by itself, unless a time or a package is malformed. Calls with the same request id in their header are one import.
#[utoipa::path(post, path = "/api/v1/imports", request_body = KeysBody,
    responses((status = OK, description = "The answer to each key.", body = ImportAnswer)))]
pub(super) async fn import_keys(call: ApiCall) -> ApiResult {
    let message = EscrowManyRequest { records: call.http.json::<KeysBody>()?.records()? };
    let EscrowManyResponse { answers, waiting_users, .. } =
        call.service().import_some_keys(&call.caller(Operation::EscrowMany), message).await?;
    let answer = |EscrowManyAnswer { answer }| match answer {
        Some(Answer::Kept(kept)) => ImportedKeyAnswer {
            key_id: Some(kept.key_id),
            already_escrowed: kept.already_escrowed,
            refused: None,
        },
        Some(Answer::Refused(refused)) => {
            ImportedKeyAnswer { refused: Some(refused.message), ..Default::default() }
        }
        None => ImportedKeyAnswer::default(),
    };
    let import =
        TraceId::current().map(|trace| RequestId::of_import(trace.as_str()).to_string()).unwrap_or_default();
    let answers = answers.into_iter().map(answer).collect();
    Ok(json_response(&ImportAnswer { import, answers, waiting_users }))
}

/// List the newest imports
#[utoipa::path(get, path = "/api/v1/imports",
    responses((status = OK, description = "The imports, the newest first.", body = ListImportsResponse)))]
pub(super) async fn list_imports(call: ApiCall) -> ApiResult {
    call.parameters([])?;
    Ok(json_response(
        &call.service().list_imports(&call.caller(Operation::ListImports), ListImportsRequest {}).await?,
    ))
}

/// Take back an import, on record
#[utoipa::path(post, path = "/api/v1/imports/{id}/undo",
    params(("id" = String, Path, description = "The id of the import, or at least its first 8 characters.", example = "1f0c4a7e")),
    request_body = StepBody,
    responses((status = OK, description = "One step. Go on until next is null.", body = CorrectionStep)))]
pub(super) async fn undo_import(call: ApiCall) -> ApiResult {
    let StepBody { after, dry_run } = call.http.json()?;
    let message =
        UndoImportRequest { import: call.http.id.clone(), after: after.unwrap_or_default(), dry_run };
    Ok(json_response(&call.service().undo_import(&call.caller(Operation::UndoImport), message).await?))
}

/// Prove that the cluster has these keys
#[utoipa::path(post, path = "/api/v1/verifications", request_body = KeysBody,
    responses((status = OK, description = "The answer to each key. Nothing is changed.", body = VerifyKeysResponse)))]
pub(super) async fn verify_keys(call: ApiCall) -> ApiResult {
    let message = VerifyKeysRequest { records: call.http.json::<KeysBody>()?.records()? };
    Ok(json_response(&call.service().verify_keys(&call.caller(Operation::EscrowMany), message).await?))
}

/// The machines with imported keys as CSV, and whether their devices have proved them
#[utoipa::path(get, path = "/api/v1/fleet/migration",
    responses((status = OK, description = "A fresh `report migration`.", content_type = "text/csv", body = String)))]
pub(super) async fn export_migration(call: ApiCall) -> ApiResult {
    call.parameters([])?;
    call.caught_up(fleet::export_report(
        call.overseer(),
        (ReportKind::Migration, "migration.csv"),
        Default::default(),
    ))
    .await
}
