//! The encoding of everything on disk and between nodes: a version byte, then bincode (standard
//! configuration: little endian, variable length integers). The only file that names bincode, so that another
//! encoding can take its place under the next version.
//!
//! Golden vectors in `testdata/` must keep decoding for ever. Values gain fields and variants within version 1: see
//! `growth` in the domain.

use std::io::{self, Read};

use bincode::config;
use bincode::error::DecodeError;
use bytes::{Buf, BufMut, Bytes};
use serde::Serialize;
use serde::de::DeserializeOwned;
use strongroom_domain::command::Command;
use strongroom_domain::latest::StoredCommand;

/// The version written, and the newest one that is read.
pub const VERSION: u8 = 1;

/// Most bytes of one value, and so the most that a forged length can make us allocate. An age file for
/// hundreds of members or a key package is far smaller.
pub const VALUE_MAX_BYTES: usize = 16 * 1024 * 1024;
/// Enough for most rows and commands, so that their buffer need not grow.
const USUAL_BYTES: usize = 256;

/// Why bytes do not decode.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs, reason = "the messages describe them")]
pub enum FormatError {
    /// The bytes do not describe a value of the type.
    #[error("the data is malformed: {0}")]
    Malformed(String),
    #[error(
        "the data has format version {found}, but the older Strongroom release that tried to read it \
         supports only up to version {VERSION}. Upgrade the host that runs the older release"
    )]
    Newer { found: u8 },
    #[error("the data is larger than the limit of {VALUE_MAX_BYTES} bytes")]
    Oversize,
    #[error("the data has {0} unexpected bytes at its end")]
    Trailing(usize),
    #[error("the data is truncated")]
    Truncated,
    /// There never was such a version.
    #[error("the data has the unknown format version {found}")]
    Unknown { found: u8 },
}

/// Encodes `value`, with the version in front.
pub fn encode<T: Serialize + ?Sized>(value: &T) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(USUAL_BYTES);
    encode_into(value, &mut bytes);
    bytes
}

/// As [`encode`], behind what `bytes` has.
pub(super) fn encode_into<T: Serialize + ?Sized>(value: &T, bytes: &mut Vec<u8>) {
    bytes.push(VERSION);
    bincode::serde::encode_into_std_write(value, bytes, config::standard())
        .expect("a vector takes every write, and every stored type has fields of known length only");
}

/// Decodes what [`encode`] made.
pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, FormatError> {
    decode_within::<T, VALUE_MAX_BYTES>(bytes)
}

/// As [`decode`], with another limit. A number counts with its full width, however short its encoding is.
pub(crate) fn decode_within<T: DeserializeOwned, const MAX_BYTES: usize>(
    bytes: &[u8],
) -> Result<T, FormatError> {
    let body = check_version(bytes)?;
    let limited = config::standard().with_limit::<MAX_BYTES>();
    let (value, used) = bincode::serde::decode_from_slice(body, limited).map_err(|error| match error {
        DecodeError::LimitExceeded => FormatError::Oversize,
        DecodeError::UnexpectedEnd { .. } => FormatError::Truncated,
        other => FormatError::Malformed(other.to_string()),
    })?;
    match body.len() - used {
        0 => Ok(value),
        rest => Err(FormatError::Trailing(rest)),
    }
}

/// Decodes a command in the form of any level.
pub fn decode_command(bytes: &[u8]) -> Result<Command, FormatError> {
    decode(bytes).map(StoredCommand::into_command)
}

/// The bytes behind the version byte, if this release reads that version.
fn check_version(bytes: &[u8]) -> Result<&[u8], FormatError> {
    match bytes.split_first() {
        None => Err(FormatError::Truncated),
        Some((&VERSION, body)) => Ok(body),
        Some((&found, _)) if found > VERSION => Err(FormatError::Newer { found }),
        Some((&found, _)) => Err(FormatError::Unknown { found }),
    }
}

/// Reads a length in front of a row or record: four bytes, little endian, at most `max`.
pub(super) fn read_length(reader: &mut impl Read, max: usize) -> io::Result<usize> {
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
pub(super) fn read_bytes(reader: &mut impl Read, length: usize) -> io::Result<Bytes> {
    let mut bytes = vec![0; length];
    reader.read_exact(&mut bytes)?;
    Ok(bytes.into())
}

/// The payload of one entry of the Raft log. Commands and memberships are encoded once, by the node that
/// proposes them, and copied as bytes from then on.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Payload<'a> {
    /// Nothing: a new leader's first entry.
    Blank,
    /// At least one encoded [`Command`]. They are applied in order and take
    /// effect together.
    Commands(Vec<&'a [u8]>),
    /// An encoded membership. Only the `raft` module decodes it.
    Membership(&'a [u8]),
}

/// The length in front of each command.
const LENGTH_BYTES: usize = 4;
const PAYLOAD_BLANK: u8 = 0;
const PAYLOAD_COMMANDS: u8 = 1;
const PAYLOAD_MEMBERSHIP: u8 = 2;

impl<'a> Payload<'a> {
    /// A log record: version byte, kind byte, payload. Each command is preceded by its length.
    pub fn encode(&self) -> Vec<u8> {
        match self {
            Self::Blank => vec![VERSION, PAYLOAD_BLANK],
            Self::Commands(commands) => {
                let bytes: usize = commands.iter().map(|command| LENGTH_BYTES + command.len()).sum();
                let mut record = Vec::with_capacity(2 + bytes);
                record.extend_from_slice(&[VERSION, PAYLOAD_COMMANDS]);
                for command in commands {
                    record.put_u32_le(u32::try_from(command.len()).expect("commands are far below 4 GiB"));
                    record.put_slice(command);
                }
                record
            }
            Self::Membership(bytes) => [&[VERSION, PAYLOAD_MEMBERSHIP], *bytes].concat(),
        }
    }

    /// Decodes what [`Payload::encode`] made.
    pub fn decode(record: &'a [u8]) -> Result<Self, FormatError> {
        match check_version(record)?.split_first() {
            None => Err(FormatError::Truncated),
            Some((&PAYLOAD_BLANK, [])) => Ok(Self::Blank),
            Some((&PAYLOAD_BLANK, rest)) => Err(FormatError::Trailing(rest.len())),
            Some((&PAYLOAD_COMMANDS, bytes)) => decode_commands(bytes).map(Self::Commands),
            Some((&PAYLOAD_MEMBERSHIP, bytes)) => Ok(Self::Membership(bytes)),
            Some((kind, _)) => Err(FormatError::Malformed(format!("unknown kind of log record: {kind}"))),
        }
    }
}

fn decode_commands(mut rest: &[u8]) -> Result<Vec<&[u8]>, FormatError> {
    let mut commands = Vec::new();
    while commands.is_empty() || !rest.is_empty() {
        let length = rest.try_get_u32_le().map_err(|_| FormatError::Truncated)?;
        let (command, behind) = rest.split_at_checked(length as usize).ok_or(FormatError::Truncated)?;
        commands.push(command);
        rest = behind;
    }
    Ok(commands)
}

#[cfg(test)]
mod tests;
