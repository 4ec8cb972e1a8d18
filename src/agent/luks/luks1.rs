//! LUKS1, which GRUB has always opened. Its header is read as the LUKS1 On-Disk Format Specification describes it.
//!
//! It has no room for tokens. So the agent keeps its tokens in a file beside its state, and all else is the same as
//! for LUKS2.
//!
//! So the header does not show that another computer uses the volume too. Two computers that share a LUKS1 volume may
//! remove each other's agent key, and the user is then asked for the passphrase.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::{fs, io};

use data_encoding::HEXLOWER;
use serde_json::{Value, json};
use strongroom_util::private_file;

use super::header::{LuksHeader, LuksToken, MAGIC, read_part, volume_on};
use crate::error::AgentErrorKind::Failed;
use crate::error::{AgentError, at};

pub(super) const SLOTS: u8 = 8;
const FIRST_SLOT_AT: usize = 208;
const SLOT_BYTES: usize = 48;
const HEADER_BYTES: usize = FIRST_SLOT_AT + SLOTS as usize * SLOT_BYTES;
const SLOT_ENABLED: u64 = 0x00AC_71F3;
const SECTOR_BYTES: u64 = 512;

/// A volume with LUKS1.
pub(super) struct Luks1 {
    binary: Vec<u8>,
    tokens_file: PathBuf,
}

impl Luks1 {
    /// `None` if `device` has no LUKS1.
    pub fn on(device: &Path, state_dir: &Path) -> Result<Option<Self>, AgentError> {
        let binary = read_part(device, 0, HEADER_BYTES as u64).map_err(at(device))?;
        if binary.len() < HEADER_BYTES || !matches!(binary.strip_prefix(MAGIC), Some([0, 1, ..])) {
            return Ok(None);
        }
        Ok(volume_on(device)?
            .map(|volume| Self { binary, tokens_file: state_dir.join(format!("tokens-{volume}.json")) }))
    }

    /// The header, as `cryptsetup` would print it after a conversion.
    pub fn header(&self) -> Result<LuksHeader, AgentError> {
        let bytes = |at: usize, length: usize| &self.binary[at..at + length];
        let number = |at: usize| bytes(at, 4).iter().fold(0, |high, low| high << 8 | u64::from(*low));
        let text = |at: usize| String::from_utf8_lossy(bytes(at, 32)).trim_end_matches('\0').to_owned();
        let key_size = number(108);
        let slot = |slot: u8| {
            let at = FIRST_SLOT_AT + usize::from(slot) * SLOT_BYTES;
            let (offset, stripes) = (number(at + 40) * SECTOR_BYTES, number(at + 44));
            let fields = json!({
                "type": "luks2",
                "key_size": key_size,
                "kdf": { "type": "pbkdf2", "iterations": number(at + 4), "salt": HEXLOWER.encode(bytes(at + 8, 32)) },
                "af": { "stripes": stripes, "hash": text(72) },
                "area": { "offset": offset.to_string(), "size": (key_size * stripes).to_string() },
            });
            (number(at) == SLOT_ENABLED).then(|| (slot.to_string(), fields))
        };
        let slots: BTreeMap<String, Value> = (0..SLOTS).filter_map(slot).collect();
        let header = json!({
            "is_luks1": true,
            "segments": { "0": { "encryption": format!("{}-{}", text(8), text(40)) } },
            "digests": { "0": {
                "keyslots": Vec::from_iter(slots.keys()),
                "segments": ["0"],
                "digest": HEXLOWER.encode(bytes(112, 56)),
            } },
            "keyslots": slots,
            "tokens": self.tokens()?,
        });
        serde_json::from_value(header).map_err(|error| {
            Failed.because(format!(
                "the agent cannot read the disk's encryption header (LUKS1), and skips the disk. Run `sudo \
                 cryptsetup luksDump` on the device: if it lists the key slots, report this as a bug in \
                 Strongroom; if it fails, the header may be damaged, so back up the data before you restart \
                 (details: {error})"
            ))
        })
    }

    /// Stores `token` under this number, or else under a free one. Without a token, it frees the number.
    pub fn set_token(&self, number: Option<u8>, token: Option<LuksToken>) -> Result<(), AgentError> {
        let mut tokens = self.tokens()?;
        let number = number.or_else(|| (0..=u8::MAX).find(|number| !tokens.contains_key(number)));
        let number = number.ok_or_else(|| {
            Failed.because(format!(
                "the agent's list of LUKS1 keys in {} has no free entry. Report this bug, with the agent's \
                 log",
                self.tokens_file.display()
            ))
        })?;
        tokens.remove(&number);
        tokens.extend(token.map(|token| (number, token)));
        let text = serde_json::to_vec_pretty(&tokens).map_err(io::Error::other);
        text.and_then(|text| private_file::write(&self.tokens_file, &text, 0o644, true))
            .map_err(at(&self.tokens_file))
    }

    fn tokens(&self) -> Result<BTreeMap<u8, LuksToken>, AgentError> {
        match fs::read(&self.tokens_file) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(BTreeMap::new()),
            text => text.and_then(|text| Ok(serde_json::from_slice(&text)?)).map_err(at(&self.tokens_file)),
        }
    }
}
