//! Canonical bytes to hash: equal values give equal bytes in every build, and different values never do.
//!
//! This is not serde, because a stored hash must not change with a library's format. Fields are written in a
//! fixed order: numbers as 8 bytes big endian, byte strings after their length, the choice of an enum as a
//! number. A label before all of it names the kind of value and the version of its layout.

use aws_lc_rs::digest::{SHA256, digest};
use uuid::Uuid;

/// Collects the fields of one value.
pub struct Canonical(Vec<u8>);

impl Canonical {
    /// Begins a value of the kind and layout version that `label` names.
    pub fn new(label: &str) -> Self {
        Self(Vec::with_capacity(256)).text(label)
    }

    /// A number, or the choice of an enum.
    pub fn number(mut self, number: u64) -> Self {
        self.0.extend_from_slice(&number.to_be_bytes());
        self
    }

    /// A byte string.
    pub fn bytes(mut self, bytes: &[u8]) -> Self {
        // A length in memory fits in 64 bits.
        self = self.number(bytes.len() as u64);
        self.0.extend_from_slice(bytes);
        self
    }

    /// A UUID.
    pub fn uuid(self, id: Uuid) -> Self {
        self.bytes(id.as_bytes())
    }

    /// A text.
    pub fn text(self, text: &str) -> Self {
        self.bytes(text.as_bytes())
    }

    /// The text of a value that may be absent. Absent and empty differ.
    pub fn optional_text(self, value: Option<impl ToString>) -> Self {
        match value {
            None => self.number(0),
            Some(value) => self.number(1).text(&value.to_string()),
        }
    }

    /// The number of `items`, and then each of them.
    pub fn list<T>(self, items: &[T], add: impl Fn(Self, &T) -> Self) -> Self {
        items.iter().fold(self.number(items.len() as u64), add)
    }

    /// SHA-256 of all of it.
    pub fn sha256(self) -> [u8; 32] {
        let mut hash = [0; 32];
        hash.copy_from_slice(digest(&SHA256, &self.0).as_ref());
        hash
    }
}
