//! Rotation of recovery keys, as devices see it.

use strongroom_protocol::proto;
use strongroom_values::ids::{KeyId, MachineId};

use super::{Client, ClientError};

impl Client {
    /// Whether `machine` owes a rotation. The answering node first waits until it has applied `min_index`.
    pub async fn rotation(
        &self,
        machine: &MachineId,
        min_index: u64,
    ) -> Result<proto::RotationResponse, ClientError> {
        self.call(|_| proto::RotationRequest { machine: machine.to_string(), min_index }).await
    }

    /// As [`Client::rotation`], and also those of `key_ids` that are stored for `machine`.
    pub async fn key_states(
        &self,
        machine: &MachineId,
        key_ids: &[KeyId],
    ) -> Result<proto::RotationResponse, ClientError> {
        let key_ids = Vec::from_iter(key_ids.iter().map(KeyId::to_string));
        let request = proto::ShowKeyStatesRequest { machine: machine.to_string(), key_ids };
        self.call(|_| request.clone()).await
    }

    /// Confirms that this key opens a volume of `machine` now, and that no older key of its kind does.
    ///
    /// # Errors
    /// Any [`ClientError`]. After [`ClientError::Unavailable`] the confirmation may or may not be recorded:
    /// repeating is safe.
    pub async fn confirm_key(
        &self,
        machine: &MachineId,
        key_id: KeyId,
    ) -> Result<proto::ConfirmKeyResponse, ClientError> {
        let request = |request_id| proto::ConfirmKeyRequest {
            request_id,
            machine: machine.to_string(),
            key_id: key_id.to_string(),
        };
        self.call(request).await
    }
}
