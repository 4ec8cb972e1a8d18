//! The encoding of rows, and of the commands and answers that nodes exchange: a version byte, then MessagePack.
//!
//! A struct is a map from the *numbers* of its fields to their values. A variant is its number, or a map from its number to
//! its content. Both count from 0 in the order of declaration. So a released type grows at its end, by a variant or by a
//! field with `#[serde(default)]`. Fields and variants can be renamed, but neither moved nor removed.
//!
//! The reader also takes names in the place of numbers. That is how data from elsewhere becomes a row.

mod read;
#[cfg(test)]
mod tests;
mod write;

use serde::{Deserialize, Serialize};

use self::read::Reader;
use self::write::Writer;
use crate::encoding::{FormatError, USUAL_BYTES, VALUE_MAX_BYTES};

/// The first byte of a record. It differs from the [version of the fixed encoding](crate::encoding::VERSION).
pub const VERSION: u8 = 2;

/// The name for `#[serde(rename)]` of an enum whose variants are written with their names. They can then be reordered or
/// moved to another enum, but not renamed.
pub const NAMED: &str = "$named";

/// Encodes `value`, with the version in front.
pub fn encode<T: Serialize + ?Sized>(value: &T) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(USUAL_BYTES);
    encode_into(value, &mut bytes);
    bytes
}

/// As [`encode`], behind what `bytes` has.
pub fn encode_into<T: Serialize + ?Sized>(value: &T, bytes: &mut Vec<u8>) {
    bytes.push(VERSION);
    value.serialize(&mut Writer(bytes)).expect("every stored type has fields of known length only");
}

/// Decodes what [`encode`] made.
pub fn decode<'de, T: Deserialize<'de>>(bytes: &'de [u8]) -> Result<T, FormatError> {
    decode_message_pack(body(bytes)?)
}

/// As [`decode`], for a `T` that need not read the record to its end.
pub fn decode_start<'de, T: Deserialize<'de>>(bytes: &'de [u8]) -> Result<T, FormatError> {
    T::deserialize(&mut Reader::new(body(bytes)?).may_stop()).map_err(malformed)
}

/// Decodes MessagePack without a version in front.
pub fn decode_message_pack<'de, T: Deserialize<'de>>(bytes: &'de [u8]) -> Result<T, FormatError> {
    let mut reader = Reader::new(bytes);
    let value = T::deserialize(&mut reader).map_err(malformed)?;
    match reader.rest.len() {
        0 => Ok(value),
        rest => Err(FormatError::Trailing(rest)),
    }
}

fn body(bytes: &[u8]) -> Result<&[u8], FormatError> {
    match bytes.split_first() {
        None => Err(FormatError::Truncated),
        Some(_) if bytes.len() > VALUE_MAX_BYTES => Err(FormatError::Oversize),
        Some((&VERSION, body)) => Ok(body),
        Some((&found, _)) if found > VERSION => Err(FormatError::Newer { found }),
        Some((&found, _)) => Err(FormatError::Unknown { found }),
    }
}

#[expect(clippy::needless_pass_by_value, reason = "it is for `map_err`")]
fn malformed(error: serde::de::value::Error) -> FormatError {
    FormatError::Malformed(error.to_string())
}
