//! The rows of an old disk as messages to the cluster.

use strongroom_client::{Client, ClientError, Deposit};
use strongroom_domain::keys::KeyRecord;
use strongroom_domain::salvage::LostChange;
use strongroom_domain::salvage::keys::{LostKey, SalvagedKey};
use strongroom_protocol::proto::{
    self, ChangeAnswer, EscrowRequest, KeptKey, SalvageChangesRequest, SeenUser,
};
use strongroom_values::sealed::package_bytes;

/// Offers `changes` to the cluster, which repeats those that it lacks if `apply` is set. Answers in their order.
pub(super) async fn offer_changes(
    client: &Client,
    keyring: &[u8; 32],
    changes: &[LostChange],
    apply: bool,
) -> Result<Vec<ChangeAnswer>, ClientError> {
    let mut answers = Vec::new();
    for changes in LostChange::in_messages(changes) {
        answers.extend(
            client
                .salvage_changes(&SalvageChangesRequest { keyring: keyring.to_vec(), changes, apply })
                .await?,
        );
    }
    Ok(answers)
}

/// `key`, in order to ask whether the cluster lacks it.
pub(super) fn without_secret(key: &KeyRecord) -> proto::LostKey {
    proto::LostKey {
        key_id: key.id.to_string(),
        fingerprint: key.fingerprint.0.to_vec(),
        package_bytes: package_bytes(&key.sealed_package).map(|bytes| bytes as u32),
        kept: None,
    }
}

/// `lost`, in order to return it.
pub(super) fn with_secret(lost: &LostKey) -> proto::LostKey {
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
    let history = history.as_ref().map(|history| proto::KeyHistory {
        disclosed_at_ms: history.disclosed_at.map(|at| at.0),
        retired_at_ms: history.retired_at.map(|at| at.0),
        replaced_by: history.replaced_by.map(|id| id.to_string()).unwrap_or_default(),
    });
    let kept = KeptKey {
        // The key id serves as the request id: the key stays the same, whoever repeats the request.
        escrow: Some(EscrowRequest::new(key.id.to_string(), &deposit)),
        state: key.state.to_string(),
        escrowed_at_ms: key.escrowed_at.0,
        escrowed_by: key.escrowed_by.to_string(),
        term: key.position.term,
        index: key.position.index,
        history,
        seen: seen.iter().map(|(user, at)| SeenUser { user: user.to_string(), at_ms: at.0 }).collect(),
    };
    proto::LostKey { kept: Some(kept), ..without_secret(key) }
}

#[cfg(test)]
mod tests {
    use strongroom_domain::computers::USERS_PER_MACHINE_MAX;
    use strongroom_domain::keys::KeyHistory;
    use strongroom_domain::salvage::keys::OpenedKey;
    use strongroom_protocol::metadata::API_MESSAGE_MAX_BYTES;
    use strongroom_values::ids::{
        KeyId, LogPosition, MACHINE_ID_MAX_BYTES, Timestamp, USER_PART_MAX_BYTES, VOLUME_ID_MAX_BYTES,
    };
    use strongroom_values::key_state::KeyState;
    use strongroom_values::sealed::{Fingerprint, Sealed};
    use strongroom_values::secret::Secret;
    use strongroom_values::secrets::{SECRET_MAX_BYTES, SecretKind};

    use super::*;

    #[test]
    fn a_node_takes_a_message_of_the_largest_key() {
        let id = KeyId(uuid::Uuid::max());
        let sealed = Sealed { key_version: 1, nonce: [0; 12], ciphertext: vec![0; SECRET_MAX_BYTES + 16] };
        let at = Timestamp(u64::MAX);
        let part = "u".repeat(USER_PART_MAX_BYTES);
        let user: strongroom_values::ids::UserName = format!(r"{part}\{part}").parse().unwrap();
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
            history: Some(KeyHistory { disclosed_at: Some(at), retired_at: Some(at), replaced_by: Some(id) }),
            seen: vec![(user, at); USERS_PER_MACHINE_MAX],
            instead_of: None,
        };
        let largest = || Secret::new(vec![0xff; SECRET_MAX_BYTES]);
        let opened = OpenedKey { secret: largest(), package: Some(largest()) };
        let lost = LostKey { found, opened };
        assert!(prost::Message::encoded_len(&with_secret(&lost)) <= API_MESSAGE_MAX_BYTES - 2 * 1_024);
    }
}
