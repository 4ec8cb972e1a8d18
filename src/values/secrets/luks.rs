//! systemd's recovery keys for LUKS2: 256 bits as 64 modhex characters in 8 groups of 8, as
//! `systemd-cryptenroll --recovery-key` prints them. The passphrase of Fleet's agent and Ubuntu's recovery key serve the same purpose,
//! and count as such keys too.

use zeroize::Zeroizing;

use super::groups::Shape;
use crate::ids::Invalid;
use crate::secret::Secret;

/// Yubico's modhex alphabet: sixteen letters with the same place on most keyboard layouts.
const MODHEX: &[u8; 16] = b"cbdefghijklnrtuv";

const SHAPE: Shape = Shape {
    groups: 8,
    group_length: 8,
    characters: "modhex letters (cbdefghijklnrtuv)",
    character: |c| {
        let c = c.to_ascii_lowercase();
        MODHEX.contains(&c).then_some(c)
    },
};

/// The key in lower case with hyphens. The keys of Fleet and Ubuntu stay as they are.
pub(super) fn canonical(text: &str) -> Result<Secret, Invalid> {
    if is_of_fleet(text) || is_of_ubuntu(text) {
        return Ok(Secret::from(text.to_owned()));
    }
    Ok(SHAPE.join(&SHAPE.parse(text)?))
}

/// Whether `text` has the form of Fleet's passphrase: 4 groups of 8 letters and digits. Half a key of systemd has not.
pub fn is_of_fleet(text: &str) -> bool {
    let is_group = |group: &str| group.len() == 8 && group.bytes().all(|byte| byte.is_ascii_alphanumeric());
    text.split('-').count() == 4
        && text.split('-').all(is_group)
        && text.bytes().any(|byte| byte != b'-' && !MODHEX.contains(&byte.to_ascii_lowercase()))
}

/// Whether `text` is the recovery key of Ubuntu's TPM-backed encryption: 8 groups of 5 digits, each a 16-bit number.
pub(super) fn is_of_ubuntu(text: &str) -> bool {
    let is_group = |group: &str| {
        group.len() == 5 && group.bytes().all(|byte| byte.is_ascii_digit()) && group.parse::<u16>().is_ok()
    };
    text.split('-').count() == 8 && text.split('-').all(is_group)
}

/// The recovery key that stands for `bytes`, 256 random bits.
pub fn from_bytes(bytes: [u8; 32]) -> Secret {
    let bytes = Zeroizing::new(bytes);
    let mut plain = Zeroizing::new(Vec::with_capacity(2 * bytes.len()));
    for byte in bytes.iter() {
        plain.push(MODHEX[usize::from(byte >> 4)]);
        plain.push(MODHEX[usize::from(byte & 15)]);
    }
    SHAPE.join(&plain)
}
