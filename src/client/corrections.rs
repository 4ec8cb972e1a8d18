//! Corrections of keys and imports, and erasing a person. Repeating any of these calls is safe.

use strongroom_protocol::proto::{self, CorrectionStep};
use uuid::Uuid;

use super::escrow_many::{MESSAGE_FULL_BYTES, RECORDS_PER_MESSAGE_MAX, bytes, imported_request};
use super::{Client, ClientError, ImportedDeposit, Label};

impl Client {
    /// Moves, withdraws or restores a key, and returns its machine as it is then.
    pub async fn change_key(
        &self,
        request: &proto::ChangeKeyRequest,
    ) -> Result<proto::MachineFacts, ClientError> {
        self.call(|request_id| proto::ChangeKeyRequest { request_id, ..request.clone() }).await
    }

    /// A page of the machines that are retired or lost. `after` is empty for the first page.
    pub async fn departures(&self, after: &str) -> Result<proto::ListDeparturesResponse, ClientError> {
        self.call(|_| proto::ListDeparturesRequest { after: after.to_owned() }).await
    }

    /// One step of forgetting a person. `after` is empty for the first step.
    pub async fn forget_person(
        &self,
        name: &str,
        after: &str,
        dry_run: bool,
    ) -> Result<CorrectionStep, ClientError> {
        self.call(|_| proto::ForgetPersonRequest { name: name.to_owned(), after: after.to_owned(), dry_run })
            .await
    }

    /// The newest imports.
    pub async fn imports(&self) -> Result<proto::ListImportsResponse, ClientError> {
        self.call(|_| proto::ListImportsRequest {}).await
    }

    /// One step of undoing an import. `after` is empty for the first step.
    pub async fn undo_import(
        &self,
        import: &str,
        after: &str,
        dry_run: bool,
    ) -> Result<CorrectionStep, ClientError> {
        let request =
            proto::UndoImportRequest { import: import.to_owned(), after: after.to_owned(), dry_run };
        let step = self.call(|_| request.clone()).await?;
        self.note_waiting(step.waiting_users.clone());
        Ok(step)
    }

    /// Whether the cluster has each of `keys`.
    pub async fn verify_keys(
        &self,
        mut keys: &[ImportedDeposit],
    ) -> Result<Vec<proto::VerifiedKey>, ClientError> {
        let mut answers = Vec::new();
        while !keys.is_empty() {
            let mut size = 0;
            let fits = |key: &&ImportedDeposit| {
                size += bytes(key);
                size <= MESSAGE_FULL_BYTES
            };
            let count = keys.iter().take(RECORDS_PER_MESSAGE_MAX).take_while(fits).count().max(1);
            let (these, rest) = keys.split_at(count);
            let record = |key| imported_request(Uuid::new_v4().to_string(), key, &Label::default());
            let verified = self
                .call(|_| proto::VerifyKeysRequest { records: these.iter().map(record).collect() })
                .await?;
            if verified.answers.len() != count {
                return Err(ClientError::Malformed {
                    what: "the node's response does not match the list of keys that was sent",
                });
            }
            answers.extend(verified.answers);
            keys = rest;
        }
        Ok(answers)
    }
}
