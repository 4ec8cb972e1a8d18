//! The certificate revocation lists (CRLs) of external CAs. A list that one node receives is stored here, and so is
//! replicated to all nodes.
//!
//! A list is stored exactly as its CA signed it, split into parts that each take one log entry and one row. Apply does
//! not parse it: each node verifies it against the CAs that the node trusts. A new list replaces the old one in the log
//! entry that carries its last part.

pub mod commands;
mod events;

use serde::{Deserialize, Serialize};
use strongroom_values::certificates::{ListHeading, ListScope};
use strongroom_values::ids::Timestamp;
use strongroom_values::refusal::Refusal;

pub use self::events::RevocationEvent;
use crate::callers::source::Source;
use crate::state::decision::Decision;
use crate::state::keyed::KeyedRow as _;
use crate::state::rows::row;
use crate::state::{Rows, RowsExt as _, State, StateError};

/// Bytes in each part of a list but the last.
pub const LIST_PART_BYTES: usize = 256 * 1024;
/// Largest list that is replicated: about 160,000 entries of AD CS.
pub const LIST_MAX_BYTES: usize = 8 * 1024 * 1024;
/// Most bytes of all lists together. While one is replaced, both versions are stored.
pub const LISTS_MAX_BYTES: usize = 64 * 1024 * 1024;
/// Most lists. Each key of a CA has one for each distribution point, and perhaps a delta list.
pub const LISTS_MAX: usize = 256;
/// How long an incomplete list may wait for its next part before an older list may replace it. The node that was
/// sending it may have failed.
pub const LIST_STALL_MS: u64 = 60_000;

/// A part of a list.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListPart {
    /// The digest of the whole list.
    pub list: [u8; 32],
    /// The index of this part, from 0.
    pub place: usize,
    /// Its bytes.
    #[serde(with = "serde_bytes")]
    pub content: Vec<u8>,
}

/// The lists of one scope.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListRecord {
    /// The scope.
    pub scope: ListScope,
    /// The newest list that is complete.
    pub stored: Option<ListHeading>,
    /// A newer list that is still incomplete.
    pub arriving: Option<ArrivingList>,
}

/// A list whose first parts are stored.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ArrivingList {
    /// The list.
    pub heading: ListHeading,
    /// How many parts are stored.
    pub parts: usize,
    /// When the latest part arrived.
    pub at: Timestamp,
}

impl ListPart {
    /// How many parts `list` has.
    pub fn count(list: &ListHeading) -> usize {
        list.bytes.div_ceil(LIST_PART_BYTES)
    }

    /// The parts of `list`, whose bytes are `der`.
    pub fn split<'a>(list: &'a ListHeading, der: &'a [u8]) -> impl Iterator<Item = Self> + 'a {
        let part =
            |(place, content): (usize, &[u8])| Self { list: list.digest, place, content: content.to_vec() };
        der.chunks(LIST_PART_BYTES).enumerate().map(part)
    }

    /// The bytes of a stored list.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails.
    pub fn join(rows: &dyn Rows, list: &ListHeading) -> Result<Vec<u8>, StateError> {
        let mut der = Vec::with_capacity(list.bytes);
        for place in 0..Self::count(list) {
            der.extend(rows.required::<Self>(&Self::row_key(&list.digest, place))?.content);
        }
        Ok(der)
    }

    /// The row key of a part.
    pub fn row_key(list: &[u8; 32], place: usize) -> Vec<u8> {
        [list.as_slice(), &(place as u64).to_be_bytes()].concat()
    }
}

impl ListRecord {
    /// The records of all scopes.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails.
    pub fn all(rows: &dyn Rows) -> Result<Vec<Self>, StateError> {
        rows.rows(&[], None, LISTS_MAX)
    }

    /// The lists that are complete.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails.
    pub fn stored(rows: &dyn Rows) -> Result<Vec<ListHeading>, StateError> {
        Ok(Self::all(rows)?.into_iter().filter_map(|record| record.stored).collect())
    }

    /// The index of the next part of `list` that the cluster needs at the time `at`. `None` if a list that is at least
    /// as new is stored or still arriving.
    pub fn next_part(&self, list: &ListHeading, at: Timestamp) -> Option<usize> {
        let is_newer =
            |other: &ListHeading| list.digest != other.digest && list.version.is_newer_than(&other.version);
        match &self.arriving {
            _ if !self.stored.as_ref().is_none_or(is_newer) => None,
            Some(arriving) if arriving.heading == *list => Some(arriving.parts),
            Some(other) if !is_newer(&other.heading) && at.0 < other.at.0.saturating_add(LIST_STALL_MS) => {
                None
            }
            _ => Some(0),
        }
    }
}

row!(ListPart, RevocationPart, |part| Self::row_key(&part.list, part.place));

row!(ListRecord, RevocationList, |record| record.scope.to_vec());

/// When the last list was stored that may revoke a person's certificate; zero if none was.
///
/// # Errors
/// [`StateError`] if the storage fails.
pub fn last_revocation(rows: &dyn Rows) -> Result<Timestamp, StateError> {
    Ok(Decision::read(rows, &last_revocation_row())?.map_or(Timestamp(0), |decision| decision.at))
}

/// Records such a list. The time always advances, so that two lists of one millisecond differ.
pub(crate) fn note_revocation(state: &mut dyn State, at: Timestamp) -> Result<(), StateError> {
    let at = at.max(Timestamp(last_revocation(state)?.0.saturating_add(1)));
    Decision::advance(state, &last_revocation_row(), at).map(drop)
}

/// Refuses an approval whose certificate was checked before the last revocation. That list has taken back only the
/// approvals before it.
pub(crate) fn refusal_if_outdated(rows: &dyn Rows, source: &Source) -> Result<Option<Refusal>, StateError> {
    let Some(seen) = source.revocations_seen else { return Ok(None) };
    let why =
        "a certificate revocation list (CRL) arrived during this request, so nothing was decided. Try again";
    Ok((seen != last_revocation(rows)?).then(|| Refusal::Conflict(why.to_owned())))
}

fn last_revocation_row() -> [u8; 32] {
    Decision::key_of_kind(40).sha256()
}
