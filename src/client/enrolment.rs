//! Enrolment keys, and the certificates of devices. Repeating any of these calls is safe.

use strongroom_protocol::proto;
use strongroom_protocol::tls::EnrolmentKey;
use strongroom_values::ids::MachineId;

use super::{Client, ClientError};

impl Client {
    /// Registers an enrolment key, and returns it with its certificate.
    pub async fn create_enrolment_key(
        &self,
        request: &proto::CreateEnrolmentKeyRequest,
    ) -> Result<(proto::EnrolmentKeyFacts, proto::DeviceCertificate), ClientError> {
        let created = self.call(|_| request.clone()).await?;
        created.key.zip(created.certificate).ok_or(ClientError::Malformed {
            what: "the node's response contains only a part of the new enrolment key",
        })
    }

    /// A certificate of `machine` for `request` (PKCS#10, DER). A renewal needs no enrolment key.
    pub async fn enrol(
        &self,
        machine: &MachineId,
        request: &[u8],
        key: Option<&EnrolmentKey>,
    ) -> Result<proto::DeviceCertificate, ClientError> {
        let text = key.map(EnrolmentKey::text);
        let request = |_| proto::EnrolRequest {
            machine: machine.to_string(),
            request: request.to_vec(),
            enrolment_key: text.as_ref().and_then(|text| text.expose_text()).unwrap_or_default().to_owned(),
        };
        self.call(request).await
    }

    /// Ends an enrolment key, or the access of a device.
    pub async fn revoke_enrolment(&self, request: &proto::RevokeEnrolmentRequest) -> Result<(), ClientError> {
        self.call(|_| request.clone()).await.map(drop)
    }

    /// The next page of enrolment keys after the id `after`, which is empty for the first page.
    pub async fn enrolment_keys(&self, after: &str) -> Result<Vec<proto::EnrolmentKeyFacts>, ClientError> {
        Ok(self.call(|_| proto::ListEnrolmentKeysRequest { after: after.to_owned() }).await?.keys)
    }

    /// The next page of enrolled devices after the machine `after`, which is empty for the first page.
    pub async fn enrolled_devices(&self, after: &str) -> Result<Vec<proto::EnrolledDevice>, ClientError> {
        Ok(self.call(|_| proto::ListDevicesRequest { after: after.to_owned() }).await?.devices)
    }

    /// The check-ins and enrolments that the answering node has refused since it started.
    pub async fn refusals(&self) -> Result<proto::ListRefusalsResponse, ClientError> {
        self.call(|_| proto::ListRefusalsRequest {}).await
    }
}
