//! The remembered answers to requests that must not be applied twice.

use serde::{Deserialize, Serialize};
use strongroom_values::ids::RequestId;

use super::Reply;
use crate::access::records::denial::Denial;
use crate::state::rows::{number_key, row};

/// Most requests remembered. A retry that comes after this many other requests counts as a new one. At a
/// hundred reveals a minute that takes more than two hours, when no client retries any more.
pub const REQUESTS_MAX: u64 = 16_384;

/// The answer to a request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RequestRow {
    /// The request.
    pub request: RequestId,
    /// A digest of the caller and the request. Another request under the same id is refused.
    #[serde(with = "serde_bytes")]
    pub digest: [u8; 32],
    /// The answer.
    pub reply: Reply,
    /// The rule that denied the request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub denial: Option<Denial>,
    /// A second person has allowed the reveal for a user who does not get the key.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_for_other_user: bool,
}

/// A slot of the ring that bounds how many requests are remembered.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RequestSlot {
    /// The slot, below [`REQUESTS_MAX`].
    pub slot: u64,
    /// The request it holds.
    pub request: RequestId,
}

row!(RequestRow, Request, |row| row.request.row_key());
row!(RequestSlot, RequestSlot, |row| number_key(row.slot));
