//! How values and the entries of the log are stored.

use std::io::{self, Read};

use bytes::Bytes;
pub use strongroom_rows::encoding::{
    FormatError, VALUE_MAX_BYTES, VERSION, check_version, decode, decode_within, encode,
};
pub use strongroom_rows::record;
use strongroom_values::ids::LogPosition;

use super::StoreError;
use super::decision::Decision;

/// Reads a length in front of a row or record: four bytes, little endian, at most `max`.
pub fn read_length(reader: &mut impl Read, max: usize) -> io::Result<usize> {
    let mut length = [0; 4];
    reader.read_exact(&mut length)?;
    let length = u32::from_le_bytes(length) as usize;
    if length > max {
        return Err(io::Error::new(
            io::ErrorKind::InvalidData,
            format!("the file is damaged: a record claims an impossible length of {length} bytes"),
        ));
    }
    Ok(length)
}

/// Reads the next `length` bytes.
pub fn read_bytes(reader: &mut impl Read, length: usize) -> io::Result<Bytes> {
    let mut bytes = vec![0; length];
    reader.read_exact(&mut bytes)?;
    Ok(bytes.into())
}

/// The payload of one entry of the Raft log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Payload {
    /// Nothing: a new leader's first entry.
    Blank,
    /// Rows that take effect together.
    Decision(Decision),
    /// An encoded membership. Only the `raft` module decodes it.
    Membership(Bytes),
}

// Kind 1 is taken: releases up to 0.4.0 wrote it.
const KIND_BLANK: u8 = 0;
const KIND_MEMBERSHIP: u8 = 2;
pub(super) const KIND_DECISION: u8 = 3;

impl Payload {
    /// A log record: version byte, kind byte, payload.
    pub fn encode(&self) -> Vec<u8> {
        match self {
            Self::Blank => vec![VERSION, KIND_BLANK],
            Self::Decision(decision) => decision.record().to_vec(),
            Self::Membership(bytes) => [&[VERSION, KIND_MEMBERSHIP][..], bytes].concat(),
        }
    }

    /// Decodes what [`Payload::encode`] made, without copying it.
    pub fn decode(record: &Bytes) -> Result<Self, FormatError> {
        match check_version(record)? {
            [KIND_BLANK] => Ok(Self::Blank),
            [KIND_BLANK, rest @ ..] => Err(FormatError::Trailing(rest.len())),
            [KIND_MEMBERSHIP, bytes @ ..] => Ok(Self::Membership(record.slice_ref(bytes))),
            _ => record.clone().try_into().map(Self::Decision),
        }
    }

    /// As [`Payload::decode`], with an error that names the entry.
    pub fn of_entry(position: LogPosition, record: &Bytes) -> Result<Self, StoreError> {
        Self::decode(record)
            .map_err(|error| StoreError::Entry { index: position.index, reason: error.to_string() })
    }
}
