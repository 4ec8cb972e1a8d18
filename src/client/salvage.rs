//! Returns keys that the cluster lost and an old disk still has. The cluster is first asked which keys it
//! lacks, without their secrets.

use prost::Message as _;
use strongroom_protocol::metadata::{API_MESSAGE_MAX_BYTES, TraceId};
use strongroom_protocol::proto::salvage_answer::Answer as SalvageResult;
use strongroom_protocol::proto::{
    ChangeAnswer, LostKey, SalvageAnswer, SalvageChangesRequest, SalvageKeyringRequest, SalvageRequest,
};
use strongroom_values::ids::KeyId;
use strongroom_values::limits::SALVAGED_PER_ENTRY_MAX;

use super::{BulkRefused, Client, ClientError};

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
    /// Offers changes to the cluster, which repeats those that it lacks if `apply` is set. Answers in their order.
    ///
    /// # Errors
    /// As [`Client::salvage_keys`].
    pub async fn salvage_changes(
        &self,
        request: &SalvageChangesRequest,
    ) -> Result<Vec<ChangeAnswer>, ClientError> {
        let answers = self.call(|_| request.clone()).await?.answers;
        if answers.len() != request.changes.len() {
            return Err(ClientError::Malformed {
                what: "the node's response does not match the list of changes that was sent",
            });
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

    /// Asks which of `keys` the cluster lacks, and returns those to it that come with their secret. Answers in their order,
    /// and takes everything acknowledged so far into account. `keyring` is the mark of the keyring that seals them.
    ///
    /// # Errors
    /// Any [`ClientError`]; [`ClientError::Conflict`] if the keys belong to another cluster. Some keys may be stored by
    /// then: repeating is safe.
    pub async fn salvage_keys(
        &self,
        keyring: &[u8; 32],
        keys: impl Iterator<Item = LostKey> + Send,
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
fn bytes(key: &LostKey) -> usize {
    let length = key.encoded_len();
    length + prost::length_delimiter_len(length) + 1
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
