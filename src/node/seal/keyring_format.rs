//! The plaintext of a keyring, byte by byte. All numbers are big endian.
//!
//! | offset | bytes | |
//! |---|---|---|
//! | 0 | 1 | format version: 1; 2 if the cluster has a CA; 4 if that has roots or was restored |
//! | 1 | 16 | realm, a random UUID |
//! | 17 | 32 | fingerprint key |
//! | 49 | 4 | number of data keys, *n*: 1 to [`DATA_KEYS_MAX`] |
//! | 53 | 36 × *n* | per data key, in ascending order of version: version (4, from 1), key (32) |
//!
//! In format 1 nothing follows. In format 2 the CAs follow, the oldest first: each is its key (32), the length of its
//! certificate (2), and the certificate. In format 4 the length (4) and the bytes of the CA's extension come before them.
//! There is no format 3.
//!
//! The layout does not depend on a serialisation library. So the keys of an old backup can
//! be read with the offline identity, an age tool and this table, whatever became of the libraries.

use std::collections::BTreeMap;

use strongroom_protocol::tls::ca::{AuthorityKey, ClusterAuthority};
use uuid::Uuid;
use zeroize::Zeroizing;

use super::error::SealError;
use super::keyring::{DATA_KEYS_MAX, KEY_BYTES, Key, Keyring};

/// The format version of a keyring without a CA. Every release reads it.
pub const KEYRING_FORMAT_VERSION: u8 = 1;
/// The format version of a keyring with a CA.
const FORMAT_WITH_AUTHORITY: u8 = 2;
/// The format version of a keyring whose CA has an extension.
const FORMAT_WITH_EXTENSION: u8 = 4;

const HEADER_BYTES: usize = 1 + 16 + KEY_BYTES + 4;
const DATA_KEY_BYTES: usize = 4 + KEY_BYTES;

impl Keyring {
    pub(super) fn encode(&self) -> Zeroizing<Vec<u8>> {
        // With the exact size the buffer never moves, and leaves no unwiped copy.
        let authorities = || self.authority.iter().flat_map(ClusterAuthority::keys);
        let extension = self.authority.as_ref().and_then(ClusterAuthority::extension);
        let size = HEADER_BYTES
            + extension.as_ref().map_or(0, |extension| 4 + extension.len())
            + DATA_KEY_BYTES * self.data_keys.len()
            + authorities().map(|ca| KEY_BYTES + 2 + ca.certificate.len()).sum::<usize>();
        let mut bytes = Zeroizing::new(Vec::with_capacity(size));
        bytes.push(match (&self.authority, &extension) {
            (None, _) => KEYRING_FORMAT_VERSION,
            (Some(_), None) => FORMAT_WITH_AUTHORITY,
            (Some(_), Some(_)) => FORMAT_WITH_EXTENSION,
        });
        bytes.extend_from_slice(self.realm.as_bytes());
        bytes.extend_from_slice(self.fingerprint_key.bytes());
        let count = u32::try_from(self.data_keys.len()).expect("bounded by DATA_KEYS_MAX");
        bytes.extend_from_slice(&count.to_be_bytes());
        for (version, key) in &self.data_keys {
            bytes.extend_from_slice(&version.to_be_bytes());
            bytes.extend_from_slice(key.bytes());
        }
        if let Some(extension) = &extension {
            let length = u32::try_from(extension.len()).expect("its roots are bounded");
            bytes.extend_from_slice(&length.to_be_bytes());
            bytes.extend_from_slice(extension);
        }
        for AuthorityKey { seed, certificate } in authorities() {
            let length = u16::try_from(certificate.len()).expect("made here, or read with such a length");
            bytes.extend_from_slice(&**seed);
            bytes.extend_from_slice(&length.to_be_bytes());
            bytes.extend_from_slice(certificate);
        }
        debug_assert_eq!(bytes.len(), size);
        bytes
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Self, SealError> {
        let mut rest = bytes;
        let [format] = *take(&mut rest)?;
        if ![KEYRING_FORMAT_VERSION, FORMAT_WITH_AUTHORITY, FORMAT_WITH_EXTENSION].contains(&format) {
            return Err(SealError::KeyringUnknownFormat(format));
        }
        let realm = Uuid::from_bytes(*take(&mut rest)?);
        let fingerprint_key = Key::copied_from(take(&mut rest)?);
        let count = u32::from_be_bytes(*take(&mut rest)?);
        if count == 0 || count as usize > DATA_KEYS_MAX {
            return Err(SealError::KeyringMalformed("the number of data keys is out of range"));
        }
        let mut data_keys = BTreeMap::new();
        let mut last = 0;
        for _ in 0..count {
            let version = u32::from_be_bytes(*take(&mut rest)?);
            if version <= last {
                return Err(SealError::KeyringMalformed("the data keys are not in ascending order"));
            }
            data_keys.insert(version, Key::copied_from(take(&mut rest)?));
            last = version;
        }
        let authority =
            (format != KEYRING_FORMAT_VERSION).then(|| take_authority(format, &mut rest)).transpose()?;
        if !rest.is_empty() {
            return Err(SealError::KeyringMalformed("there is extra data after the last key"));
        }
        Ok(Self { realm, fingerprint_key, data_keys, authority, opened_by: None })
    }
}

/// Reads the CAs, which take all of `rest`.
fn take_authority(format: u8, rest: &mut &[u8]) -> Result<ClusterAuthority, SealError> {
    let mut extension = None;
    if format == FORMAT_WITH_EXTENSION {
        let length = u32::from_be_bytes(*take(rest)?) as usize;
        extension = Some(rest.split_off(..length).ok_or(SealError::KeyringMalformed("it is truncated"))?);
    }
    // With the full capacity the vector never moves, and leaves no unwiped copy.
    let mut keys = Vec::with_capacity(rest.len() / (KEY_BYTES + 2));
    while !rest.is_empty() {
        let (seed, length) = (Zeroizing::new(*take(rest)?), u16::from_be_bytes(*take(rest)?));
        let certificate =
            rest.split_off(..usize::from(length)).ok_or(SealError::KeyringMalformed("it is truncated"))?;
        keys.push(AuthorityKey { seed, certificate: certificate.to_vec() });
    }
    let authority = match extension {
        Some(extension) => ClusterAuthority::of_extended(keys, extension),
        None => ClusterAuthority::of_keys(keys),
    };
    authority.ok_or(SealError::KeyringMalformed("its CAs cannot be read"))
}

/// Splits the next `N` bytes off `rest`.
fn take<'a, const N: usize>(rest: &mut &'a [u8]) -> Result<&'a [u8; N], SealError> {
    let (head, tail) = rest.split_first_chunk().ok_or(SealError::KeyringMalformed("it is truncated"))?;
    *rest = tail;
    Ok(head)
}
