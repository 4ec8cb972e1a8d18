//! The offline recipients of the keyring.

use strongroom_protocol::proto::{self, Consistency, RecipientList};

use super::{Client, ClientError};

impl Client {
    /// As [`Client::rotate_keyring`], but the cluster's own CA stays.
    pub async fn rotate_data_key(&self) -> Result<u32, ClientError> {
        self.rotate(true, false).await
    }

    /// As [`Client::rotate_keyring`], and replaces the roots of the CA too.
    pub async fn rotate_roots(&self) -> Result<u32, ClientError> {
        self.rotate(false, true).await
    }

    async fn rotate(&self, keeps_authority: bool, replaces_roots: bool) -> Result<u32, ClientError> {
        let request =
            |request_id| proto::RotateKeyringRequest { request_id, keeps_authority, replaces_roots };
        Ok(self.call(request).await?.key_version)
    }

    /// The offline recipients, and the requests for more.
    pub async fn recipients(&self, consistency: Consistency) -> Result<RecipientList, ClientError> {
        self.call(|_| proto::ListRecipientsRequest { consistency: consistency.into() }).await
    }

    /// Asks for an offline recipient, or adds it if another officer has asked for it.
    pub async fn add_recipient(&self, recipient: &str) -> Result<RecipientList, ClientError> {
        self.call(|request_id| proto::AddRecipientRequest { request_id, recipient: recipient.to_owned() })
            .await
    }

    /// Removes offline recipients and rotates the data key, or withdraws the requests for them.
    pub async fn remove_recipients(&self, recipients: &[String]) -> Result<RecipientList, ClientError> {
        self.call(|request_id| proto::RemoveRecipientsRequest { request_id, recipients: recipients.to_vec() })
            .await
    }
}
