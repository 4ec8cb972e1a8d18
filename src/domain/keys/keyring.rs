//! The data keys under which the secrets are sealed.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::state::rows::{ONLY_ROW, row};

/// The keyring, sealed to every member's recipient and the offline one: one row.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyringRecord {
    /// Counts every replacement. A change names the generation that it replaces.
    pub generation: u64,
    /// The version of the data key that seals new secrets.
    pub current_key_version: u32,
    /// An age file.
    #[serde(with = "serde_bytes")]
    pub age_file: Vec<u8>,
}

impl fmt::Debug for KeyringRecord {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { generation, current_key_version, age_file } = self;
        write!(
            f,
            "KeyringRecord(generation {generation}, key version {current_key_version}, {} bytes)",
            age_file.len()
        )
    }
}
row!(KeyringRecord, Keyring, |_| ONLY_ROW.to_vec());
