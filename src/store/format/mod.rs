//! How values and the entries of the log are stored. The golden vectors in `testdata/` must keep decoding for ever.

use std::io::{self, Read};

use bytes::{Buf, BufMut, Bytes};
use strongroom_domain::command::Command;
use strongroom_domain::latest::StoredCommand;
use strongroom_domain::state::encoding::check_version;
pub(crate) use strongroom_domain::state::encoding::decode_within;
pub use strongroom_domain::state::encoding::{FormatError, VALUE_MAX_BYTES, VERSION, decode, encode};

/// Decodes a command in the form of any level.
pub fn decode_command(bytes: &[u8]) -> Result<Command, FormatError> {
    decode(bytes).map(StoredCommand::into_command)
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
