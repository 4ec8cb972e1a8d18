//! The certificate revocation lists (CRLs) of external CAs. A list that one node receives is stored here, and so is
//! replicated to all nodes.
//!
//! A list is stored exactly as its CA signed it, split into parts that each take one log entry and one row. Apply does
//! not parse it: each node verifies it against the CAs that the node trusts. A new list replaces the old one in the log
//! entry that carries its last part.

use serde::{Deserialize, Serialize};

use crate::state::rows::row;
use crate::state::{Rows, StateError};
use crate::values::digest::Canonical;
use crate::values::ids::Timestamp;

/// Bytes in each part of a list but the last.
pub const LIST_PART_BYTES: usize = 256 * 1024;
/// Largest list that is replicated: about 160,000 entries of AD CS.
pub const LIST_MAX_BYTES: usize = 8 * 1024 * 1024;
/// Most bytes of all lists together. While one is replaced, both versions are stored.
pub const LISTS_MAX_BYTES: usize = 64 * 1024 * 1024;
/// Most lists. Each key of a CA has one for each distribution point, and perhaps a delta list.
pub const LISTS_MAX: usize = 256;
/// Longest name of a list, in bytes.
pub const LIST_NAME_MAX_BYTES: usize = 512;
/// In the name of a delta list, these words follow the opening bracket.
pub const DELTA_MARK: &str = "delta, ";
/// How long an incomplete list may wait for its next part before an older list may replace it. The node that was
/// sending it may have failed.
pub const LIST_STALL_MS: u64 = 60_000;

/// A SHA-256 that identifies the certificates that a list covers: the name and key of its CA, its distribution point,
/// and whether it is a delta list. Only lists of one scope replace each other.
pub type ListScope = [u8; 32];

/// Orders the lists of one scope (RFC 5280, 5.2.3).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListVersion {
    /// The CRL number, big endian.
    pub number: Option<[u8; 32]>,
    /// When the list was issued, by the clock of its CA.
    pub made_at: Timestamp,
}

/// The metadata that the proposing node has read from a list.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListHeading {
    /// Which certificates the list covers.
    pub scope: ListScope,
    /// How new the list is.
    pub version: ListVersion,
    /// The issuer, number and time, for display.
    pub name: String,
    /// How many certificates the list revokes.
    pub entries: u64,
    /// The length of the list.
    pub bytes: usize,
    /// The [`list_digest`] of the list.
    pub digest: [u8; 32],
}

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

impl ListVersion {
    /// Compares the CRL numbers, and the issue times only if a number is missing or both are equal. If only times were
    /// compared, a list from a CA whose clock was ahead would outrank all later lists.
    pub fn is_newer_than(&self, other: &Self) -> bool {
        let by_number = self.number.zip(other.number).map(|(number, other_number)| number.cmp(&other_number));
        by_number.filter(|order| order.is_ne()).unwrap_or(self.made_at.cmp(&other.made_at)).is_gt()
    }
}

impl ListHeading {
    /// How many parts the list has.
    pub fn parts(&self) -> usize {
        self.bytes.div_ceil(LIST_PART_BYTES)
    }

    /// The parts of the list, whose bytes are `der`.
    pub fn split<'a>(&'a self, der: &'a [u8]) -> impl Iterator<Item = ListPart> + 'a {
        let part = |(place, content): (usize, &[u8])| ListPart {
            list: self.digest,
            place,
            content: content.to_vec(),
        };
        der.chunks(LIST_PART_BYTES).enumerate().map(part)
    }

    /// The bytes of a stored list.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails.
    pub fn read<R: Rows>(&self, rows: &R) -> Result<Vec<u8>, StateError> {
        let mut der = Vec::with_capacity(self.bytes);
        for place in 0..self.parts() {
            der.extend(rows.required::<ListPart>(&ListPart::row_key(&self.digest, place))?.content);
        }
        Ok(der)
    }
}

impl ListPart {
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
    pub fn all<R: Rows>(rows: &R) -> Result<Vec<Self>, StateError> {
        rows.rows(&[], None, LISTS_MAX)
    }

    /// The lists that are complete.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails.
    pub fn stored<R: Rows>(rows: &R) -> Result<Vec<ListHeading>, StateError> {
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

/// The digest of a list (DER).
pub fn list_digest(der: &[u8]) -> [u8; 32] {
    Canonical::new("strongroom revocation list v1").bytes(der).sha256()
}

/// The scope of a list of the CA with this name and public key.
pub fn list_scope(issuer: &[u8], public_key: &[u8], distribution_point: &[u8], is_delta: bool) -> ListScope {
    let canonical = Canonical::new("strongroom revocation scope v1").bytes(issuer).bytes(public_key);
    canonical.bytes(distribution_point).number(is_delta.into()).sha256()
}

row!(ListPart, RevocationPart, |part| Self::row_key(&part.list, part.place));

row!(ListRecord, RevocationList, |record| record.scope.to_vec());
