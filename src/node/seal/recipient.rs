//! Recipients: the public keys that a keyring is sealed to.

use std::cell::RefCell;
use std::collections::{BTreeSet, HashSet};

use age_core::format::{FileKey, Stanza};
use aws_lc_rs::agreement::{EphemeralPrivateKey, UnparsedPublicKey, X25519, agree_ephemeral};
use aws_lc_rs::rand::SystemRandom;
use data_encoding::{Encoding, Specification};
use strongroom_domain::cluster::recipients::OFFLINE_RECIPIENT_MAX_BYTES;
use strongroom_values::ids::Invalid;

use super::error::SealError;
use super::plugin;

/// The prefix of every recipient.
const PREFIX: &str = "age1";
/// Bech32's digits, in the order of their values (BIP 173).
const BECH32_DIGITS: &str = "qpzry9x8gf2tvdw0s3jn54khce6mua7l";
/// Bech32's checksum, at the end (BIP 173).
const BECH32_CHECKSUM_DIGITS: usize = 6;

/// A recipient of any kind.
pub(super) enum Recipient {
    X25519(age::x25519::Recipient),
    /// `age1tag1…`: a key in hardware, to which age seals without a plugin.
    Tagged(Box<age::tag::Recipient>),
    /// With the failure of the plugin, once it has run.
    Plugin(age::plugin::Recipient, RefCell<Option<SealError>>),
}

impl Recipient {
    /// Runs no plugin.
    ///
    /// # Errors
    /// As [`parse`].
    pub(super) fn parse(text: &str) -> Result<Self, SealError> {
        let refused = |reason| SealError::Recipient { recipient: text.to_owned(), reason };
        match text.to_ascii_lowercase().parse::<age::plugin::Recipient>() {
            Ok(tagged) if tagged.plugin() == "tag" => {
                Ok(Self::Tagged(Box::new(text.parse().map_err(refused)?)))
            }
            Ok(recipient) => Ok(Self::Plugin(recipient, RefCell::default())),
            Err(_) => parse(text).map(Self::X25519),
        }
    }

    /// Why its plugin has sealed nothing.
    pub(super) fn into_failure(self) -> Option<SealError> {
        match self {
            Self::Plugin(_, failure) => failure.into_inner(),
            Self::X25519(_) | Self::Tagged(_) => None,
        }
    }
}

impl age::Recipient for Recipient {
    fn wrap_file_key(&self, file_key: &FileKey) -> Result<(Vec<Stanza>, HashSet<String>), age::EncryptError> {
        match self {
            Self::X25519(recipient) => recipient.wrap_file_key(file_key),
            Self::Tagged(recipient) => recipient.wrap_file_key(file_key),
            // An error would make age drop the other recipients too.
            Self::Plugin(recipient, failure) => {
                let stanzas = plugin::wrap(recipient, file_key).map_err(|error| failure.replace(Some(error)));
                Ok((stanzas.unwrap_or_default(), HashSet::new()))
            }
        }
    }
}

/// An offline recipient as it is stored, from the text that a person has pasted or typed. It runs no plugin.
///
/// # Errors
/// [`Invalid`], without the text: that may be an identity.
pub fn offline_recipient(text: &str) -> Result<String, Invalid> {
    let text =
        text.replace(|letter: char| letter.is_whitespace() || letter == '\u{feff}', "").to_ascii_lowercase();
    if text.len() <= OFFLINE_RECIPIENT_MAX_BYTES && Recipient::parse(&text).is_ok() {
        return Ok(text);
    }
    let expected = if text.contains("age-secret-key-") || text.contains("age-plugin-") {
        "This is a private key, which must stay secret. Give its public key, which begins with age1."
            .to_owned()
    } else {
        format!(
            "This is not a valid age public key. Check it for typing errors: it begins with age1 and has at \
             most {OFFLINE_RECIPIENT_MAX_BYTES} characters."
        )
    };
    Err(Invalid::new("recipient", expected))
}

/// The program that seals to `recipient`, if that takes a plugin.
pub fn plugin_of(recipient: &str) -> Option<String> {
    with_plugin(recipient).map(|recipient| plugin::program(recipient.plugin()))
}

/// The plugins of `recipients` that this process does not find.
pub fn missing_plugins(recipients: &[String]) -> Vec<String> {
    let missing =
        recipients.iter().filter_map(|text| with_plugin(text)).filter(|one| plugin::find(one).is_none());
    missing.map(|one| plugin::program(one.plugin())).collect::<BTreeSet<_>>().into_iter().collect()
}

fn with_plugin(text: &str) -> Option<age::plugin::Recipient> {
    text.parse().ok().filter(|recipient: &age::plugin::Recipient| recipient.plugin() != "tag")
}

/// Parses an age X25519 recipient.
///
/// Refuses the few points of small order: everybody could open a file sealed to one of them, and age panics
/// instead of writing it. Such a point can occur, because a node names its own recipient when it asks to be
/// admitted.
///
/// # Errors
/// [`SealError::Recipient`] if `text` is not a valid recipient, [`SealError::Crypto`] if the random source
/// fails.
fn parse(text: &str) -> Result<age::x25519::Recipient, SealError> {
    let refused = |reason| SealError::Recipient { recipient: text.to_owned(), reason };
    let recipient: age::x25519::Recipient = text.parse().map_err(refused)?;
    let point = point(&recipient).ok_or_else(|| refused("it has the wrong length"))?;
    let ours = EphemeralPrivateKey::generate(&X25519, &SystemRandom::new()).map_err(SealError::Crypto)?;
    // The agreement fails for points of small order: the shared secret would be all zeros.
    agree_ephemeral(
        ours,
        UnparsedPublicKey::new(&X25519, point),
        refused("it is an insecure key, a point of small order"),
        |_| Ok(()),
    )?;
    Ok(recipient)
}

/// Whether `text` can be the recipient of a node. That is never one of a plugin.
pub fn is_recipient(text: &str) -> bool {
    parse(text).is_ok()
}

/// The point of a recipient. age's type does not expose it, so it is read back from its canonical text.
fn point(recipient: &age::x25519::Recipient) -> Option<Vec<u8>> {
    let text = recipient.to_string();
    let digits = text.strip_prefix(PREFIX)?;
    let digits = digits.get(..digits.len().checked_sub(BECH32_CHECKSUM_DIGITS)?)?;
    bech32_digits().decode(digits.as_bytes()).ok().filter(|point| point.len() == 32)
}

fn bech32_digits() -> Encoding {
    let mut specification = Specification::new();
    specification.symbols.push_str(BECH32_DIGITS);
    specification.encoding().expect("32 distinct digits make an encoding")
}
