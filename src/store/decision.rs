//! A log entry with rows: what the leader has decided. Whoever applies it only writes those rows.
//!
//! ```text
//! version, kind      one byte each, as in every log record
//! term, index        8 bytes each: the entry on whose state the leader decided
//! for each row       the lengths of its key and its value, 4 bytes each; the key; the value
//! ```
//!
//! Numbers are little endian. A key begins with the number of its table. A row that is removed has no value, and
//! `u32::MAX` as its length. The rows are not compressed, so that those of a damaged entry can still be found.

use std::fmt;

use bytes::{Buf as _, BufMut as _, Bytes};
use serde::{Deserialize, Serialize};
use strongroom_rows::terms::INDEX;
use strongroom_values::ids::LogPosition;

use super::format::{FormatError, KIND_DECISION, VERSION, check_version};
use super::memtable::{Changes, changed_bytes};

/// Most bytes of rows in a decision. Usual ones have less than one MiB.
pub const DECISION_MAX_BYTES: usize = 64 * 1024 * 1024;
/// Largest record of the log.
pub const RECORD_MAX_BYTES: usize = HEADER_BYTES + DECISION_MAX_BYTES;
/// The version, the kind and the position.
const HEADER_BYTES: usize = 18;
/// The two lengths in front of a row.
pub(super) const ROW_HEADER_BYTES: usize = 8;
const REMOVED: u32 = u32::MAX;

/// The rows that one entry writes and removes. It is a whole log record, which was checked when it was read or
/// received. Clones share the bytes.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "Bytes", into = "Bytes")]
pub struct Decision(Bytes);

impl Decision {
    pub(super) fn new(base: LogPosition, changes: &Changes) -> Self {
        let length = |bytes: &[u8]| u32::try_from(bytes.len()).expect("a row is far below 4 GiB");
        let size = HEADER_BYTES + changes.len() * ROW_HEADER_BYTES + changed_bytes(changes);
        let mut record = Vec::with_capacity(size);
        record.put_slice(&[VERSION, KIND_DECISION]);
        record.put_u64_le(base.term);
        record.put_u64_le(base.index);
        for (key, value) in changes {
            record.put_u32_le(length(key));
            record.put_u32_le(value.as_deref().map_or(REMOVED, length));
            record.put_slice(key);
            record.put_slice(value.as_deref().unwrap_or_default());
        }
        Self(record.into())
    }

    /// A decision that changes nothing, for the entry behind `base`.
    pub fn empty(base: LogPosition) -> Self {
        Self::new(base, &Changes::new())
    }

    /// The entry on whose state it was decided. It is right only directly behind that one.
    pub fn base(&self) -> LogPosition {
        let mut header = &self.0[2..];
        LogPosition { term: header.get_u64_le(), index: header.get_u64_le() }
    }

    /// The key of each row, with its new value or `None` if it is removed.
    pub fn rows(&self) -> impl Iterator<Item = (&[u8], Option<&[u8]>)> {
        let mut rest = &self.0[HEADER_BYTES..];
        std::iter::from_fn(move || next_row(&mut rest))
    }

    /// The log record.
    pub fn record(&self) -> &Bytes {
        &self.0
    }

    /// The rows, as slices of the record.
    pub(super) fn changes(&self) -> impl Iterator<Item = (Bytes, Option<Bytes>)> {
        self.rows().map(|(key, value)| (self.0.slice_ref(key), value.map(|value| self.0.slice_ref(value))))
    }
}

/// Takes the row at the beginning of `rest`; `None` if there is none, or it is malformed.
pub(super) fn next_row<'a>(rest: &mut &'a [u8]) -> Option<(&'a [u8], Option<&'a [u8]>)> {
    let (key, value) = (rest.try_get_u32_le().ok()?, rest.try_get_u32_le().ok()?);
    let key = rest.split_off(..key as usize).filter(|key| matches!(key, [1..INDEX, ..]))?;
    Some((key, if value == REMOVED { None } else { Some(rest.split_off(..value as usize)?) }))
}

impl TryFrom<Bytes> for Decision {
    type Error = FormatError;

    fn try_from(record: Bytes) -> Result<Self, FormatError> {
        match *check_version(&record)? {
            [KIND_DECISION, ..] if record.len() >= HEADER_BYTES => {}
            [KIND_DECISION, ..] | [] => return Err(FormatError::Truncated),
            [kind, ..] => return Err(FormatError::Malformed(format!("unknown kind of log record: {kind}"))),
        }
        let mut rest = &record[HEADER_BYTES..];
        while !rest.is_empty() {
            next_row(&mut rest).ok_or(FormatError::Truncated)?;
        }
        Ok(Self(record))
    }
}

impl From<Decision> for Bytes {
    fn from(decision: Decision) -> Self {
        decision.0
    }
}

/// Without the rows, which have names of people.
impl fmt::Debug for Decision {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Decision({} bytes, on entry {})", self.0.len(), self.base().index)
    }
}

impl fmt::Display for Decision {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const RECORD: &[u8] = b"\x01\x03\x02\0\0\0\0\0\0\0\x09\0\0\0\0\0\0\0\
        \x02\0\0\0\x03\0\0\0\x05anew\
        \x02\0\0\0\xff\xff\xff\xff\x05b\
        \x01\0\0\0\0\0\0\0\x06";

    #[test]
    fn a_decision_keeps_its_bytes_and_tells_an_empty_value_from_a_removal() {
        let rows = [("\x05a", Some("new")), ("\x05b", None), ("\x06", Some(""))];
        let changes = Changes::from(rows.map(|(key, value)| (key.into(), value.map(Bytes::from))));
        let base = LogPosition { term: 2, index: 9 };
        assert_eq!(Decision::new(base, &changes).record(), RECORD);
        let read = Decision::try_from(Bytes::from_static(RECORD)).unwrap();
        assert_eq!((read.base(), read.changes().collect()), (base, changes));
    }

    #[test]
    fn a_record_that_ends_within_a_row_or_names_no_table_is_refused() {
        let is_whole = |length: &usize| Decision::try_from(Bytes::from_static(&RECORD[..*length])).is_ok();
        assert_eq!(Vec::from_iter((0..RECORD.len()).filter(is_whole)), [18, 31, 41]);
        for key in [&[][..], &[0, 1], &[INDEX, 1], &[255, 1]] {
            let decision = Decision::new(LogPosition::default(), &[(key.to_vec().into(), None)].into());
            assert!(Decision::try_from(decision.0).is_err(), "{key:?}");
        }
    }
}
