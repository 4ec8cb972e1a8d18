//! The header of a volume, as the LUKS2 On-Disk Format Specification describes it. [LUKS1](super::luks1) is read
//! into the same form.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read as _, Seek as _, SeekFrom};
use std::path::Path;

use aws_lc_rs::digest::{SHA256, digest};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use strongroom_values::ids::KeyId;
use strongroom_values::words::{Cipher, Protector};
use uuid::Uuid;

use crate::error::AgentErrorKind::{Failed, Invalid};
use crate::error::{AgentError, at};

pub(super) const MAGIC: &[u8] = b"LUKS\xba\xbe";
/// The place of the UUID in the binary header.
const UUID_BYTES: std::ops::Range<usize> = 168..204;
/// The most key slots of a LUKS2 header.
const SLOTS_MAX: u8 = 32;
/// The type of the token of the agent's own key.
const OWN_KEY_TOKEN: &str = "strongroom-agent";
/// Most bytes of a key slot that are hashed. One of ours has 252 KiB.
const SLOT_MAX_BYTES: u64 = 4 * 1024 * 1024;

/// The JSON part of a header.
#[derive(Deserialize)]
pub(super) struct LuksHeader {
    keyslots: BTreeMap<u8, Value>,
    pub tokens: BTreeMap<u8, LuksToken>,
    segments: BTreeMap<u8, Value>,
    digests: BTreeMap<u8, Value>,
    #[serde(default)]
    is_luks1: bool,
}

/// A note in the header on how some slots are opened.
#[derive(Default, PartialEq, Serialize, Deserialize)]
pub(super) struct LuksToken {
    #[serde(rename = "type")]
    pub kind: String,
    keyslots: Vec<String>,
    /// The id of the key, if an agent made it. The boot prompt shows that of a recovery key.
    #[serde(rename = "strongroom-key-id")]
    pub key_id: Option<KeyId>,
    /// The cluster and the machine of that agent.
    #[serde(rename = "strongroom-owner", skip_serializing_if = "Option::is_none")]
    pub owner: Option<String>,
    /// Whom a locked-out user calls.
    #[serde(rename = "strongroom-help", skip_serializing_if = "Option::is_none")]
    help: Option<String>,
    /// The fields of other programs.
    #[serde(flatten)]
    pub rest: serde_json::Map<String, Value>,
}

impl LuksToken {
    /// The token of a key in escrow. systemd lists its slot as `recovery`.
    pub fn recovery(slot: u8, key_id: KeyId, owner: Option<String>, help: Option<String>) -> Self {
        Self { kind: "systemd-recovery".to_owned(), owner, help, ..Self::own_key(slot, key_id) }
    }

    /// The token of the agent's own key. It has no owner: an installer adds it before the machine has a name.
    pub fn own_key(slot: u8, key_id: KeyId) -> Self {
        let (kind, keyslots) = (OWN_KEY_TOKEN.to_owned(), vec![slot.to_string()]);
        Self { kind, keyslots, key_id: Some(key_id), ..Self::default() }
    }

    pub fn is_for_own_key(&self) -> bool {
        self.kind == OWN_KEY_TOKEN
    }

    pub fn needs_pin(&self) -> bool {
        self.rest.get("tpm2-pin").is_some_and(|pin| *pin == true)
    }

    pub fn slots(&self) -> impl Iterator<Item = u8> {
        self.keyslots.iter().filter_map(|slot| slot.parse().ok())
    }
}

/// The UUID of the LUKS volume on `device`; `None` if it holds none.
pub(super) fn volume_on(device: &Path) -> Result<Option<Uuid>, AgentError> {
    let binary = read_part(device, 0, UUID_BYTES.end as u64).map_err(at(device))?;
    match binary.get(UUID_BYTES).map(Uuid::try_parse_ascii) {
        _ if !binary.starts_with(MAGIC) => Ok(None),
        Some(Ok(uuid)) => Ok(Some(uuid)),
        _ => Err(Invalid.because(format!(
            "the LUKS header of {} is damaged. The header holds the disk's keys, so if the disk is still \
             unlocked, back up its data before you restart. Then make an image of the disk, and try \
             `sudo cryptsetup repair DEVICE`",
            device.display()
        ))),
    }
}

/// The PBKDF2 iterations for one of the agent's keys. A key of 256 random bits needs no slow hash, so the agent uses this
/// number to mark the key's slot. A token alone is no reliable mark: it is written after the slot, and it stays when a user
/// changes the slot to a passphrase.
pub(super) fn iterations_of(key_id: KeyId) -> u64 {
    1_001 + key_id.0.as_u64_pair().1 % 16_384
}

impl LuksHeader {
    /// Whether `slot` was made for this key.
    pub fn is_slot_of(&self, slot: u8, key_id: KeyId) -> bool {
        self.keyslots.get(&slot).is_some_and(|slot| slot["kdf"]["iterations"] == iterations_of(key_id))
    }

    /// The slots that bear the mark of this key.
    pub fn slots_of(&self, key_id: KeyId) -> impl Iterator<Item = u8> {
        self.keyslots.keys().copied().filter(move |slot| self.is_slot_of(*slot, key_id))
    }

    /// The keys that any agent has made, if they are still in the slot that their token names. With `own` these are the
    /// agents' own keys, and otherwise the recovery keys.
    pub fn agent_keys(&self, own: bool) -> impl Iterator<Item = (KeyId, u8)> {
        let key = |token: &LuksToken| {
            let id = token.key_id?;
            Some((id, token.slots().find(|slot| self.is_slot_of(*slot, id))?))
        };
        self.tokens.values().filter(move |token| token.is_for_own_key() == own).filter_map(key)
    }

    /// Whether `slot` needs SHA-512. For LUKS2, `grub-install` gives GRUB only SHA-256.
    pub fn is_closed_to_grub(&self, slot: u8) -> bool {
        self.keyslots.get(&slot).is_some_and(|slot| slot["kdf"]["hash"] == "sha512")
    }

    /// Whether a passphrase has PBKDF2, as it must if GRUB is to take it.
    pub fn has_pbkdf2_passphrase(&self) -> bool {
        self.slots_with(Protector::Password).any(|slot| self.keyslots[&slot]["kdf"]["type"] == "pbkdf2")
    }

    pub fn free_slots(&self) -> impl Iterator<Item = u8> {
        let slots = if self.is_luks1 { super::luks1::SLOTS } else { SLOTS_MAX };
        (0..slots).filter(|slot| !self.keyslots.contains_key(slot))
    }

    /// Fails if the agent must not change the keys now.
    pub fn check_may_change(&self) -> Result<(), AgentError> {
        if self.has_token("ubuntu-fde") {
            return Err(Failed.because(
                "snapd manages the keys of this volume, so the agent cannot escrow or change them. Keep the \
                 recovery key that Ubuntu provides for it in a safe place",
            ));
        }
        if self.is_converting() {
            return Err(Failed.because(
                "the volume is being re-encrypted, so its keys cannot be changed. Wait until `cryptsetup \
                 reencrypt` has finished",
            ));
        }
        Ok(())
    }

    /// Whether all data are encrypted. `cipher_null` stores them as they are.
    pub fn encrypts_all_data(&self) -> bool {
        let encrypts =
            |segment: &Value| segment["encryption"].as_str().is_some_and(|name| !name.contains("null"));
        self.segments.values().all(encrypts)
    }

    /// Whether the volume is being encrypted, decrypted or re-encrypted.
    pub fn is_converting(&self) -> bool {
        self.keyslots.values().any(|slot| slot["type"] == "reencrypt")
    }

    pub fn has_token(&self, kind: &str) -> bool {
        self.tokens.values().any(|token| token.kind.starts_with(kind))
    }

    /// A digest of everything that decides which key opens `slot`, and what it then unlocks: the parameters and
    /// the bytes of the slot, and the digest of the volume key. `None` if the slot unlocks no data.
    pub fn slot_digest(&self, device: &Path, slot: u8) -> Result<Option<String>, AgentError> {
        let is_bound = |digest: &&Value| {
            digest["keyslots"].as_array().is_some_and(|slots| slots.contains(&slot.to_string().into()))
                && !digest["segments"][0].is_null()
        };
        let (Some(slot), Some(volume_key)) = (self.keyslots.get(&slot), self.digests.values().find(is_bound))
        else {
            return Ok(None);
        };
        // At priority 0, a prompt for the passphrase never tries the slot.
        let parameters = json!([
            slot["kdf"],
            slot["af"],
            slot["area"],
            slot["key_size"],
            slot["priority"] == 0,
            volume_key["digest"]
        ]);
        let [offset, size] = ["offset", "size"]
            .map(|name| slot["area"][name].as_str().and_then(|text| text.parse().ok()).unwrap_or(0));
        let bytes = read_part(device, offset, SLOT_MAX_BYTES.min(size)).map_err(at(device))?;
        Ok(Some(sha256(&[parameters.to_string().into_bytes(), bytes].concat())))
    }

    pub fn cipher(&self) -> Cipher {
        let name =
            self.segments.values().find_map(|segment| segment["encryption"].as_str()).unwrap_or_default();
        let key_bytes = self
            .keyslots
            .values()
            .find(|slot| slot["type"] == "luks2")
            .and_then(|slot| slot["key_size"].as_u64());
        match (name.get(..7), key_bytes) {
            (Some("aes-xts"), Some(64)) => Cipher::XtsAes256,
            (Some("aes-xts"), Some(32)) => Cipher::XtsAes128,
            (Some("aes-cbc"), Some(32)) => Cipher::Aes256,
            (Some("aes-cbc"), Some(16)) => Cipher::Aes128,
            _ => Cipher::Other,
        }
    }

    /// The kind of each slot that can start the machine. The slot of the agent's own key is left out.
    pub fn protectors(&self) -> impl Iterator<Item = (u8, Protector)> {
        let protector = |slot: u8| {
            // A slot that a user has changed to a passphrase keeps its token.
            let names = |token: &&LuksToken| {
                token.slots().any(|named| named == slot)
                    && token.key_id.is_none_or(|id| self.is_slot_of(slot, id))
            };
            Some(
                match self.tokens.values().find(names).map(|token| (token.kind.as_str(), token.needs_pin())) {
                    None => Protector::Password,
                    Some((OWN_KEY_TOKEN, _)) => return None,
                    Some(("systemd-recovery" | "ubuntu-fde-recovery", _)) => Protector::RecoveryPassword,
                    Some(("systemd-tpm2", true)) => Protector::TpmPin,
                    Some(("systemd-tpm2" | "ubuntu-fde", _)) => Protector::Tpm,
                    Some(("systemd-fido2", _)) => Protector::Fido2,
                    Some(("systemd-pkcs11", _)) => Protector::PublicKey,
                    Some(_) => Protector::Other,
                },
            )
        };
        let slots = self.keyslots.iter().filter(|(_, slot)| slot["type"] == "luks2");
        slots.filter_map(move |(slot, _)| Some((*slot, protector(*slot)?)))
    }

    pub fn slots_with(&self, wanted: Protector) -> impl Iterator<Item = u8> {
        self.protectors().filter(move |(_, protector)| *protector == wanted).map(|(slot, _)| slot)
    }
}

/// Up to `length` bytes of `device`, from `offset` on.
pub(super) fn read_part(device: &Path, offset: u64, length: u64) -> io::Result<Vec<u8>> {
    let (mut file, mut bytes) = (File::open(device)?, Vec::new());
    file.seek(SeekFrom::Start(offset))?;
    file.take(length).read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// In hexadecimal.
pub(super) fn sha256(bytes: &[u8]) -> String {
    data_encoding::HEXLOWER.encode(digest(&SHA256, bytes).as_ref())
}
