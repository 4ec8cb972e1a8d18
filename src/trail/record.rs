//! An audit record as a line of an export: a JSON object with everything that is hashed, and the hash.
//!
//! The names are a contract with programs that read exports. The hash is the last field. For events after version
//! 0.1.0 it is the SHA-256 of the text before that field, so a program can check a record whose event it does not know.

use std::collections::BTreeMap;

use aws_lc_rs::digest::{SHA256, digest};
use data_encoding::HEXLOWER;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use strongroom_values::ids::{Identity, Invalid};

use crate::fields;

/// The text between the other fields of a line and the digits of its hash.
pub(crate) const HASH_FIELD: &str = ",\"hash\":\"";
/// Enough for most lines, so that their buffer need not grow.
const USUAL_LINE_BYTES: usize = 1_024;

/// The fields of an event by name, in alphabetical order.
pub type Fields = BTreeMap<String, Value>;

/// The `details` of a line.
pub trait Details: Serialize {
    /// The fields by name. An event that is always hashed as text need not provide them.
    fn fields(&self) -> Option<&Fields>;
}

impl Details for Fields {
    fn fields(&self) -> Option<&Fields> {
        Some(self)
    }
}

/// The fields of a line, in the order in which they are written.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[allow(missing_docs, reason = "docs/reference/formats.md describes each field")]
pub struct RecordLine<D = Fields> {
    pub r#type: String,
    pub seq: u64,
    pub time: String,
    pub event: String,
    pub outcome: String,
    pub source: String,
    pub actor: Identity,
    pub node: u64,
    pub address: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub subject: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub decided_at: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recorded: Option<Recorded>,
    pub term: u64,
    pub index: u64,
    pub details: D,
    pub previous_hash: String,
    /// The hash that a line states. It is never written from here, because it may depend on the text of all other fields.
    #[serde(skip_serializing)]
    pub hash: String,
}

/// Who added a record to the trail, if that was not the caller.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Recorded {
    /// The network address.
    pub address: String,
    /// The identity.
    pub by: Identity,
    /// The node.
    pub node: u64,
}

impl<D: Details> RecordLine<D> {
    /// The SHA-256 hash of the record, which covers the hash of the record before it.
    pub fn true_hash(&self) -> [u8; 32] {
        fields::hash(self).unwrap_or_else(|| sha256(&self.text_before_hash()))
    }

    /// The line with its true hash, without the line end.
    pub fn render(&self) -> String {
        let text = self.text_before_hash();
        with_hash(&text, &fields::hash(self).unwrap_or_else(|| sha256(&text)))
    }

    fn text_before_hash(&self) -> String {
        let mut text = Vec::with_capacity(USUAL_LINE_BYTES);
        serde_json::to_writer(&mut text, self).expect("text, numbers and maps with text as keys, and no I/O");
        // The closing brace.
        text.pop();
        String::from_utf8(text).expect("JSON is text")
    }
}

/// Reads the hash in `field` of a line.
///
/// # Errors
/// [`Invalid`] if `text` is not a hash.
pub fn parse_hash(field: &str, text: &str) -> Result<[u8; 32], Invalid> {
    let bytes = HEXLOWER.decode(text.as_bytes()).ok().and_then(|bytes| bytes.try_into().ok());
    bytes.ok_or_else(|| Invalid::new(field, "64 lower-case hexadecimal digits"))
}

pub(crate) fn with_hash(text: &str, hash: &[u8; 32]) -> String {
    format!("{text}{HASH_FIELD}{}\"}}", HEXLOWER.encode(hash))
}

pub(crate) fn sha256(text: &str) -> [u8; 32] {
    digest(&SHA256, text.as_bytes()).as_ref().try_into().expect("SHA-256 has 32 bytes")
}
