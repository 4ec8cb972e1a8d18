//! Enrolment keys, and the devices that were refused.

use serde::{Deserialize, Serialize};
use strongroom_domain::callers::Operation;
use strongroom_protocol::proto::{
    CreateEnrolmentKeyRequest, EnrolmentKeyFacts, ListEnrolmentKeysRequest, ListRefusalsRequest,
    ListRefusalsResponse, RevokeEnrolmentRequest,
};
use strongroom_protocol::tls::{DeviceKey, EnrolmentKey, TlsError};
use utoipa::ToSchema;

use super::Overseer;
use crate::service::ServiceError;
use crate::service::enrolment::PAGE_ROWS_MAX;

/// Days until a key expires, unless the caller says otherwise.
pub const DAYS_DEFAULT: u32 = 7;

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct EnrolmentKeyOrder {
    /// How many devices it may enrol: 1 to 1,000,000, by default 1.
    pub devices: Option<u32>,
    /// Until it expires: 1 to 365, by default 7.
    pub days: Option<u32>,
    /// It also enrols machines that the cluster knows.
    #[serde(default)]
    pub known_machines: bool,
    /// It enrols only this machine, and its device is trusted at once. It revokes no other device.
    pub machine: Option<String>,
}

#[derive(Serialize, ToSchema)]
pub struct NewEnrolmentKey {
    pub key: EnrolmentKeyFacts,
    /// The secret for the devices. The cluster keeps no copy.
    pub enrolment_key: String,
}

#[derive(Serialize, ToSchema)]
pub struct EnrolmentKeysAnswer {
    /// Up to 1,000, by id.
    pub keys: Vec<EnrolmentKeyFacts>,
    /// The parameter `after` of the next page.
    pub next: Option<String>,
}

pub async fn keys(by: Overseer<'_>, after: &str) -> Result<EnrolmentKeysAnswer, ServiceError> {
    let request = ListEnrolmentKeysRequest { after: after.to_owned() };
    let keys = by.service().list_enrolment_keys(&by.caller(Operation::ReadCompliance), request).await?.keys;
    Ok(EnrolmentKeysAnswer { next: keys.get(PAGE_ROWS_MAX - 1).map(|last| last.id.clone()), keys })
}

/// Makes the key pair on this node, which forgets it with the answer.
pub async fn create(by: Overseer<'_>, order: EnrolmentKeyOrder) -> Result<NewEnrolmentKey, ServiceError> {
    let caller = by.caller(Operation::ManageEnrolment);
    by.service().authorize(&caller, Operation::ManageEnrolment)?;
    let (machine, devices) = (order.machine.unwrap_or_default(), order.devices.unwrap_or(1));
    if !machine.is_empty() && (devices != 1 || order.known_machines) {
        let why = "machine: An enrolment key for a named computer can enrol only that computer, once. Leave out \
             the computer's name, or the options for several computers.";
        return Err(ServiceError::invalid_argument(why).with_field("machine"));
    }
    let failed = |error: TlsError| ServiceError::internal(error.to_string());
    let key = DeviceKey::generate().map_err(failed)?;
    let request = CreateEnrolmentKeyRequest {
        id: key.enrolment_id().to_string(),
        request: key.request().map_err(failed)?,
        devices,
        days: order.days.unwrap_or(DAYS_DEFAULT),
        known_machines: order.known_machines,
        machine,
    };
    let created = by.service().create_enrolment_key(&caller, request).await?;
    let text = created.certificate.map(|certificate| EnrolmentKey { key, certificate }.text());
    let text = text.and_then(|text| text.expose_text().map(str::to_owned));
    let made = created.key.zip(text).map(|(key, enrolment_key)| NewEnrolmentKey { key, enrolment_key });
    made.ok_or_else(|| {
        ServiceError::internal(
            "the cluster returned only a part of the new enrolment key. Create another key",
        )
    })
}

pub async fn revoke(by: Overseer<'_>, id: &str, with_devices: bool) -> Result<(), ServiceError> {
    let request = RevokeEnrolmentRequest { key: id.to_owned(), machine: String::new(), with_devices };
    by.service().revoke_enrolment(&by.caller(Operation::ManageEnrolment), request).await.map(drop)
}

pub async fn refusals(by: Overseer<'_>) -> Result<ListRefusalsResponse, ServiceError> {
    by.service().list_refusals(&by.caller(Operation::ReadAssignments), ListRefusalsRequest {}).await
}
