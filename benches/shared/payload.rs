//! The writes: an escrow for ours, and for the others either as many bytes or the records that an escrow stores.

use std::fmt;
use std::sync::LazyLock;

use prost::Message as _;
use strongroom_client::Deposit;
use strongroom_protocol::proto::EscrowRequest;
use uuid::Uuid;

use crate::keys::key;
use crate::{fill, machines};

/// The size of an escrow request.
pub static REQUEST_BYTES: LazyLock<usize> = LazyLock::new(|| {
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
});

/// What another system stores for one escrow of ours.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Case {
    /// [`Records`], in one transaction.
    SameRecords,
    /// One [`key_and_value`].
    SmallWrite,
}

impl Case {
    pub const ALL: [Self; 2] = [Self::SameRecords, Self::SmallWrite];
}

impl fmt::Display for Case {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(match self {
            Self::SameRecords => "same records",
            Self::SmallWrite => "small write",
        })
    }
}

/// The recovery key of machine `n`. Its ID, the machine and the user each sort far from those of `n + 1`.
pub fn deposit(n: u64) -> Deposit {
    fill::deposit(n, 0)
}

/// The key's ID as text, and filler up to the size of an escrow request.
pub fn key_and_value(n: u64) -> (String, Vec<u8>) {
    let key = key(n, 0).to_string();
    let filler = vec![7; *REQUEST_BYTES - key.len()];
    (key, filler)
}

/// What an escrow leaves behind: a key, a computer and an audit record. The key can be found by its computer and by the
/// fingerprint of its secret, and the computer by its user.
///
/// With these terms, the records have about as many bytes as `tests/nodes/costs.rs` counts for an escrow.
pub struct Records {
    pub key_id: String,
    pub computer: String,
    pub user: String,
    pub fingerprint: Vec<u8>,
    /// The place in the audit trail.
    pub sequence: u64,
}

impl Records {
    /// The contents of each record. Neither etcd nor PostgreSQL compresses values of this size.
    pub const KEY: &[u8] = &[7; 180];
    pub const COMPUTER: &[u8] = &[7; 300];
    pub const AUDIT: &[u8] = &[7; 190];

    /// Those of [`deposit`] number `n`.
    pub fn of(n: u64) -> Self {
        Self {
            key_id: key(n, 0).to_string(),
            computer: machines::id(n),
            user: machines::account(n),
            fingerprint: [1, 2].map(|other| key(n, other).0.into_bytes()).concat(),
            sequence: n,
        }
    }
}
