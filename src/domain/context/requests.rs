//! Remembers the answers to requests that leave an audit record, so that a retry gets the same answer and leaves no
//! second record.
//!
//! The answers are stored in a ring buffer. A [`RequestRow`] holds the answer to one request. A [`RequestSlot`] says
//! which request to forget when its position in the ring is reused.

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use strongroom_values::digest::Canonical;
use strongroom_values::ids::{Identity, RequestId};
use strongroom_values::refusal::Refusal;

use super::{ApplyError, Context};
use crate::callers::denial::Denial;
use crate::state::rows::{number_key, row};
use crate::state::{Rows, RowsExt as _, StateError, StateExt as _, record};

/// Most requests remembered. A retry that comes after this many other requests counts as a new one. At a
/// hundred reveals a minute that takes more than two hours, when no client retries any more.
pub const REQUESTS_MAX: u64 = 16_384;

/// The domain separator of a request's digest, with the version of its layout. Changing it only causes retries that
/// span the upgrade to be refused.
const REQUEST_LABEL: &str = "strongroom request v1";

/// The answer to a request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RequestRow {
    /// The request.
    pub request: RequestId,
    /// A digest of the caller and the request. Another request under the same id is refused.
    #[serde(with = "serde_bytes")]
    pub digest: [u8; 32],
    /// The answer.
    pub answer: Remembered,
}

/// An answer as it is stored.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Remembered {
    /// An encoded value. The digest covers the kind of the request, and so determines its type.
    Value(#[serde(with = "serde_bytes")] Vec<u8>),
    /// A refusal that is audited.
    Refused(Refusal),
    /// The same, with the rule behind it.
    Denied(Denial),
}

/// A slot of the ring that bounds how many requests are remembered.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RequestSlot {
    /// The slot, below [`REQUESTS_MAX`].
    pub slot: u64,
    /// The request it holds.
    pub request: RequestId,
}

/// What all attempts of one request have in common.
pub(crate) struct Retry {
    request: RequestId,
    digest: [u8; 32],
}

impl Remembered {
    /// The stored form of `value`.
    pub fn of(value: &impl Serialize) -> Self {
        Self::Value(record::encode(value))
    }

    /// The value, or the refusal as an error.
    fn read<T: DeserializeOwned>(self) -> Result<T, ApplyError> {
        match self {
            Self::Value(bytes) => Ok(record::decode(&bytes).map_err(|error| StateError(error.into()))?),
            Self::Refused(refusal) => Err(refusal.into()),
            Self::Denied(denial) => Err(denial.into()),
        }
    }
}

impl Retry {
    /// The `request` of `by`. `content` begins with a number for the kind of the request. It leaves out what may differ
    /// between two attempts: the time, the node that received the request, and what that node generates or seals.
    pub fn new(request: RequestId, by: &Identity, content: impl FnOnce(Canonical) -> Canonical) -> Self {
        Self { request, digest: content(Self::start(by)).sha256() }
    }

    /// As [`Retry::new`], for a request that may be of a kind that is not remembered.
    pub fn of_some(
        request: RequestId,
        by: &Identity,
        content: impl FnOnce(&dyn Fn(u64) -> Canonical) -> Option<Canonical>,
    ) -> Option<Self> {
        Some(Self { request, digest: content(&|kind| Self::start(by).number(kind))?.sha256() })
    }

    fn start(by: &Identity) -> Canonical {
        Canonical::new(REQUEST_LABEL).text(&by.to_string())
    }

    /// The answer to this request, if it is remembered.
    ///
    /// # Errors
    /// The remembered refusal. [`Refusal::Conflict`] if the id was used for a different request: the digest includes the
    /// caller, so nobody gets an answer that was given to someone else.
    pub fn answered<T: DeserializeOwned>(&self, rows: &dyn Rows) -> Result<Option<T>, ApplyError> {
        let Some(row) = self.row(rows)? else { return Ok(None) };
        if row.digest != self.digest {
            let why = format!(
                "the request ID {} was already used for a different request. Use a new ID (or \
                 idempotency key) for each new request",
                self.request
            );
            return Err(Refusal::Conflict(why).into());
        }
        row.answer.read().map(Some)
    }

    /// As [`Retry::answered`], for somebody who does not repeat the request but records what became of it. The answer to
    /// a different request counts as none.
    pub fn outcome<T: DeserializeOwned>(
        &self,
        rows: &dyn Rows,
    ) -> Result<Option<Result<T, Refusal>>, StateError> {
        let row = self.row(rows)?.filter(|row| row.digest == self.digest);
        row.map(|row| row.answer.read().map(Ok).or_else(|error| error.into_refusal().map(Err))).transpose()
    }

    /// Whether no answer is remembered under the id, to this request or another.
    pub fn is_unused(&self, rows: &dyn Rows) -> Result<bool, StateError> {
        Ok(self.row(rows)?.is_none())
    }

    /// Remembers an answer in the place of an earlier one. If there are too many, the oldest is forgotten.
    pub fn remember(&self, context: &mut Context<'_>, answer: Remembered) -> Result<(), StateError> {
        let Self { request, digest } = *self;
        if self.is_unused(context.state)? {
            let slot = context.heads.requests % REQUESTS_MAX;
            if let Some(old) = context.state.row::<RequestSlot>(&number_key(slot))? {
                context.state.delete::<RequestRow>(&old.request.row_key());
            }
            context.state.put(&RequestSlot { slot, request });
            context.heads.requests += 1;
        }
        context.state.put(&RequestRow { request, digest, answer });
        Ok(())
    }

    fn row(&self, rows: &dyn Rows) -> Result<Option<RequestRow>, StateError> {
        rows.row(&self.request.row_key())
    }
}

row!(RequestRow, Request, |row| row.request.row_key());
row!(RequestSlot, RequestSlot, |row| number_key(row.slot));
