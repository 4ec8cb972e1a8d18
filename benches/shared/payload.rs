//! The writes: an escrow for ours, and a key and a value with as many bytes for the others.

use prost::Message as _;
use strongroom_client::Deposit;
use strongroom_protocol::proto::EscrowRequest;
use uuid::Uuid;

use crate::common;
use crate::keys::key;

/// The recovery key of machine `n`, under an id that is spread over all ids.
pub fn deposit(n: u64) -> Deposit {
    Deposit { key_id: Some(key(n, 0)), ..common::deposit(n) }
}

/// Key and value number `n` for the others: the same id as text, and filler.
pub fn key_and_value(n: u64) -> (String, Vec<u8>) {
    let key = key(n, 0).to_string();
    let filler = bytes() - key.len();
    (key, n.to_be_bytes().into_iter().cycle().take(filler).collect())
}

/// The size of an escrow request.
pub fn bytes() -> usize {
    let Deposit { machine, volume, kind, key_id, secret, user, .. } = deposit(1);
    let request = EscrowRequest {
        request_id: Uuid::nil().to_string(),
        machine: machine.to_string(),
        volume: volume.to_string(),
        kind: kind.to_string(),
        key_id: key_id.map(|id| id.to_string()).unwrap_or_default(),
        secret: secret.expose().to_vec(),
        user: user.map(|user| user.to_string()).unwrap_or_default(),
        ..EscrowRequest::default()
    };
    request.encoded_len()
}

/// The size in words.
pub fn description() -> String {
    format!("a write is {} bytes, which is the message of an escrow, or a key and a value", bytes())
}
