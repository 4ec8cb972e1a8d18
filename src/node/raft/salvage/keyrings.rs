//! All keyrings on a disk. The newest may be in one file only, and may lack data keys that older keys need.

use std::cell::OnceCell;
use std::cmp::Reverse;

use strongroom_domain::keys::{KeyRecord, KeyringRecord};
use strongroom_domain::salvage::keys::OpenedKey;
use strongroom_values::order::Order as _;

use super::disk::open_key;
use crate::seal::{Keyring, SealError};

/// Opens a keyring with an identity.
pub(crate) type OpenKeyring = Box<dyn Fn(&KeyringRecord) -> Result<Keyring, SealError> + Send>;

/// The keyrings of a disk. Each is opened when a key first needs it: the identity may ask its holder each time.
pub(crate) struct Keyrings {
    /// The first that opens.
    first: Keyring,
    others: Vec<(KeyringRecord, OnceCell<Option<Keyring>>)>,
    opener: OpenKeyring,
}

impl Keyrings {
    /// Opens the `current` keyring, or else the newest of `others` that opens. `None` if there is no keyring.
    ///
    /// # Errors
    /// That of the first keyring, if none opens, or if it `is_final`.
    pub fn open(
        current: Option<KeyringRecord>,
        mut others: Vec<KeyringRecord>,
        opener: OpenKeyring,
        is_final: bool,
    ) -> Result<Option<Self>, SealError> {
        others.order_by_key(|record| (Reverse(record.generation), record.age_file.clone()));
        others.dedup();
        others.retain(|other| Some(other) != current.as_ref());
        let (mut records, mut refusal) = (current.into_iter().chain(others), None);
        while let Some(record) = records.next() {
            match opener(&record) {
                Ok(first) => {
                    let others = records.map(|record| (record, OnceCell::new())).collect();
                    return Ok(Some(Self { first, others, opener }));
                }
                Err(error) if is_final => return Err(error),
                Err(error) => refusal = refusal.or(Some(error)),
            }
        }
        refusal.map_or(Ok(None), Err)
    }

    /// The newest keyring that opens.
    pub fn newest(&self) -> &Keyring {
        &self.first
    }

    /// Opens `key`, and returns the keyring that did it.
    pub fn open_key(&self, key: &KeyRecord) -> Result<(OpenedKey, &Keyring), SealError> {
        open_key(&self.first, key).map(|opened| (opened, &self.first)).or_else(|error| {
            let mut keyrings = self.others_for(key.sealed.key_version);
            keyrings.find_map(|keyring| Some((open_key(keyring, key).ok()?, keyring))).ok_or(error)
        })
    }

    /// Whether the data key of this version is newer than every keyring that opens.
    pub fn are_older_than(&self, key_version: u32) -> bool {
        self.first.current_version() < key_version && self.others_for(key_version).next().is_none()
    }

    /// The other keyrings that open, and are new enough to have this version of the data key.
    fn others_for(&self, key_version: u32) -> impl Iterator<Item = &Keyring> {
        let fitting = self.others.iter().filter(move |(record, _)| record.current_key_version >= key_version);
        fitting.filter_map(|(record, keyring)| keyring.get_or_init(|| (self.opener)(record).ok()).as_ref())
    }

    /// What is intact of a key from damaged bytes; `None` if its secret does not open.
    pub fn intact(&self, mut key: KeyRecord) -> Option<KeyRecord> {
        let (opened, keyring) = self
            .open_key(&key)
            .or_else(|_| {
                key.sealed_package = None;
                self.open_key(&key)
            })
            .ok()?;
        Some(KeyRecord { fingerprint: keyring.fingerprint(&opened.secret), ..key })
    }
}
