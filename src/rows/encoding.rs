//! The encoding of Raft's messages, of the headers of files, and of the journal: a version byte, then bincode (standard
//! configuration: little endian, variable length integers). Its types cannot grow, so rows are [records](crate::record).

use bincode::config;
use bincode::error::DecodeError;
use serde::Serialize;
use serde::de::DeserializeOwned;

/// The version written, and the newest one that is read.
pub const VERSION: u8 = 1;

/// Most bytes of one value, and so the most that a forged length can make us allocate. An age file for
/// hundreds of members or a key package is far smaller.
pub const VALUE_MAX_BYTES: usize = 16 * 1024 * 1024;
/// Enough for most rows and commands, so that their buffer need not grow.
pub(crate) const USUAL_BYTES: usize = 256;

/// Why bytes do not decode.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs, reason = "the messages describe them")]
pub enum FormatError {
    /// The bytes do not describe a value of the type.
    #[error("the data is malformed: {0}")]
    Malformed(String),
    #[error(
        "the data has format version {found}, which the older Strongroom release that tried to read it \
         does not support. Upgrade the host that runs the older release"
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
    bytes.push(VERSION);
    bincode::serde::encode_into_std_write(value, &mut bytes, config::standard())
        .expect("a vector takes every write, and every stored type has fields of known length only");
    bytes
}

/// Decodes what [`encode`] made.
pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, FormatError> {
    decode_within::<T, VALUE_MAX_BYTES>(bytes)
}

/// As [`decode`], with another limit. A number counts with its full width, however short its encoding is.
pub fn decode_within<T: DeserializeOwned, const MAX_BYTES: usize>(bytes: &[u8]) -> Result<T, FormatError> {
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

/// The bytes behind the version byte, if this release reads that version.
pub fn check_version(bytes: &[u8]) -> Result<&[u8], FormatError> {
    match bytes.split_first() {
        None => Err(FormatError::Truncated),
        Some((&VERSION, body)) => Ok(body),
        Some((&found, _)) if found > VERSION => Err(FormatError::Newer { found }),
        Some((&found, _)) => Err(FormatError::Unknown { found }),
    }
}
