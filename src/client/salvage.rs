//! Returns keys that the cluster lost and an old disk still has. The cluster is first asked which keys it
//! lacks, without their secrets.

use prost::Message as _;
use strongroom_domain::apply::SALVAGED_PER_ENTRY_MAX;
use strongroom_domain::command::SalvagedKey;
use strongroom_domain::command::deposit::LostKey;
use strongroom_domain::keys::KeyRecord;
use strongroom_domain::salvage::LostChange;
use strongroom_domain::values::ids::KeyId;
use strongroom_domain::values::sealed::package_bytes;
use strongroom_protocol::metadata::API_MESSAGE_MAX_BYTES;
use strongroom_protocol::metadata::TraceId;
use strongroom_protocol::proto::salvage_answer::Answer as SalvageResult;
use strongroom_protocol::proto::{ChangeAnswer, SalvageChangesRequest, SalvageKeyringRequest};
use strongroom_protocol::proto::{KeptKey, SalvageAnswer, SalvageRequest, SeenUser};

use super::{BulkRefused, Client, ClientError, Deposit, escrow_request};

/// Most bytes of the keys in one message, with room for the rest of it.
const KEYS_MAX_BYTES: usize = API_MESSAGE_MAX_BYTES - 1_024;

/// The cluster's answer about a key from an old disk.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Salvaged {
    /// The cluster has the key.
    Known,
    /// The cluster lacks the key. It would be stored under this id: its own, or a new one if another secret
    /// has that id.
    Lacking(KeyId),
    /// The key is stored again, under this id.
    Kept(KeyId),
    /// The cluster refuses the key.
    Refused(BulkRefused),
}

impl Client {
    /// Asks which of `keys` the cluster lacks; answers in their order. Takes everything acknowledged so far
    /// into account. `keyring` is the mark of the keyring that seals them.
    ///
    /// # Errors
    /// Any [`ClientError`]; [`ClientError::Conflict`] if the keys belong to another cluster.
    pub async fn lacks(&self, keyring: &[u8; 32], keys: &[KeyRecord]) -> Result<Vec<Salvaged>, ClientError> {
        self.salvage_by_messages(keyring, keys.iter().map(without_secret)).await
    }

    /// Returns those of `keys` that the cluster lacks; answers in their order.
    ///
    /// # Errors
    /// As [`Client::lacks`]. Some keys may be stored by then: repeating is safe.
    pub async fn salvage(&self, keyring: &[u8; 32], keys: &[LostKey]) -> Result<Vec<Salvaged>, ClientError> {
        self.salvage_by_messages(keyring, keys.iter().map(with_secret)).await
    }

    /// Offers `changes` to the cluster, which repeats those that it lacks if `apply` is set. Answers in their order.
    ///
    /// # Errors
    /// As [`Client::salvage`].
    pub async fn salvage_changes(
        &self,
        keyring: &[u8; 32],
        changes: &[LostChange],
        apply: bool,
    ) -> Result<Vec<ChangeAnswer>, ClientError> {
        let mut answers = Vec::new();
        for changes in LostChange::in_messages(changes) {
            let request = SalvageChangesRequest { keyring: keyring.to_vec(), changes, apply };
            let answered = self.call(|_| request.clone()).await?.answers;
            if answered.len() != request.changes.len() {
                return Err(ClientError::Malformed {
                    what: "the node's response does not match the list of changes that was sent",
                });
            }
            answers.extend(answered);
        }
        Ok(answers)
    }

    /// The sealed keyring of the cluster, for a client with the credentials of a node.
    ///
    /// # Errors
    /// Any [`ClientError`].
    pub async fn sealed_keyring(&self) -> Result<Vec<u8>, ClientError> {
        Ok(self.call(|_| SalvageKeyringRequest {}).await?.age_file)
    }

    async fn salvage_by_messages(
        &self,
        keyring: &[u8; 32],
        keys: impl Iterator<Item = strongroom_protocol::proto::LostKey> + Send,
    ) -> Result<Vec<Salvaged>, ClientError> {
        let (trace, mut answers, mut keys) = (TraceId::draw(), Vec::new(), keys.peekable());
        while keys.peek().is_some() {
            let mut room = KEYS_MAX_BYTES;
            let fitting = std::iter::from_fn(|| {
                let key = keys.next_if(|key| bytes(key) <= room)?;
                room -= bytes(&key);
                Some(key)
            });
            let keys: Vec<_> = fitting.take(SALVAGED_PER_ENTRY_MAX).collect();
            let request = SalvageRequest { keyring: keyring.to_vec(), keys };
            let answered = self.call_as(trace.clone(), |_| request.clone()).await?.answers;
            if answered.is_empty() || answered.len() != request.keys.len() {
                return Err(ClientError::Malformed {
                    what: "the node's response does not match the list of keys that was sent",
                });
            }
            for answer in answered {
                answers.push(read(answer)?);
            }
        }
        Ok(answers)
    }
}

/// The size of a key within a message.
fn bytes(key: &strongroom_protocol::proto::LostKey) -> usize {
    let length = key.encoded_len();
    length + prost::length_delimiter_len(length) + 1
}

fn without_secret(key: &KeyRecord) -> strongroom_protocol::proto::LostKey {
    strongroom_protocol::proto::LostKey {
        key_id: key.id.to_string(),
        fingerprint: key.fingerprint.0.to_vec(),
        package_bytes: package_bytes(&key.sealed_package).map(|bytes| bytes as u32),
        kept: None,
    }
}

fn with_secret(lost: &LostKey) -> strongroom_protocol::proto::LostKey {
    let LostKey { found: SalvagedKey { key, history, seen, .. }, opened } = lost;
    let deposit = Deposit {
        machine: key.machine.clone(),
        volume: key.volume.clone(),
        kind: key.kind,
        key_id: Some(key.id),
        secret: opened.secret.clone(),
        package: opened.package.clone(),
        user: None,
        pending: false,
    };
    let history = history.as_ref().map(|history| strongroom_protocol::proto::KeyHistory {
        disclosed_at_ms: history.disclosed_at.map(|at| at.0),
        retired_at_ms: history.retired_at.map(|at| at.0),
        replaced_by: history.replaced_by.map(|id| id.to_string()).unwrap_or_default(),
    });
    let kept = KeptKey {
        // The key id serves as the request id: the key stays the same, whoever repeats the request.
        escrow: Some(escrow_request(key.id.to_string(), &deposit)),
        state: key.state.to_string(),
        escrowed_at_ms: key.escrowed_at.0,
        escrowed_by: key.escrowed_by.to_string(),
        term: key.position.term,
        index: key.position.index,
        history,
        seen: seen.iter().map(|(user, at)| SeenUser { user: user.to_string(), at_ms: at.0 }).collect(),
    };
    strongroom_protocol::proto::LostKey { kept: Some(kept), ..without_secret(key) }
}

fn read(answer: SalvageAnswer) -> Result<Salvaged, ClientError> {
    let malformed =
        || ClientError::Malformed { what: "the node's response about a salvaged key cannot be read" };
    let id = |text: String| text.parse().map_err(|_| malformed());
    Ok(match answer.answer.ok_or_else(malformed)? {
        SalvageResult::Known(_) => Salvaged::Known,
        SalvageResult::Lacking(under) => Salvaged::Lacking(id(under)?),
        SalvageResult::Kept(under) => Salvaged::Kept(id(under)?),
        SalvageResult::Refused(refused) => Salvaged::Refused(refused.into()),
    })
}

#[cfg(test)]
mod tests {
    use strongroom_domain::command::deposit::OpenedKey;
    use strongroom_domain::keys::{KeyHistory, KeyState};
    use strongroom_domain::machines::USERS_PER_MACHINE_MAX;
    use strongroom_domain::state::LogPosition;
    use strongroom_domain::values::ids::{
        MACHINE_ID_MAX_BYTES, Timestamp, USER_PART_MAX_BYTES, VOLUME_ID_MAX_BYTES,
    };
    use strongroom_domain::values::sealed::{Fingerprint, Sealed};
    use strongroom_domain::values::secret::Secret;
    use strongroom_domain::values::secrets::{SECRET_MAX_BYTES, SecretKind};

    use super::*;

    #[test]
    fn a_node_takes_a_message_of_the_largest_key() {
        let id = KeyId(uuid::Uuid::max());
        let sealed = Sealed { key_version: 1, nonce: [0; 12], ciphertext: vec![0; SECRET_MAX_BYTES + 16] };
        let at = Timestamp(u64::MAX);
        let part = "u".repeat(USER_PART_MAX_BYTES);
        let user: strongroom_domain::values::ids::UserName = format!(r"{part}\{part}").parse().unwrap();
        let found = SalvagedKey {
            key: KeyRecord {
                id,
                machine: "m".repeat(MACHINE_ID_MAX_BYTES).parse().unwrap(),
                volume: "v".repeat(VOLUME_ID_MAX_BYTES).parse().unwrap(),
                kind: SecretKind::BitlockerPassword,
                sealed: sealed.clone(),
                sealed_package: Some(sealed),
                fingerprint: Fingerprint([0xff; 32]),
                state: KeyState::Disclosed,
                escrowed_at: at,
                escrowed_by: "spiffe://test/importer/import".parse().unwrap(),
                position: LogPosition { term: u64::MAX, index: u64::MAX },
            },
            history: Some(KeyHistory {
                key_id: id,
                disclosed_at: Some(at),
                retired_at: Some(at),
                replaced_by: Some(id),
            }),
            seen: vec![(user, at); USERS_PER_MACHINE_MAX],
            instead_of: None,
        };
        let largest = || Secret::new(vec![0xff; SECRET_MAX_BYTES]);
        let opened = OpenedKey { secret: largest(), package: Some(largest()) };
        let lost = LostKey { found, opened };
        assert!(bytes(&with_secret(&lost)) <= KEYS_MAX_BYTES);
    }
}
