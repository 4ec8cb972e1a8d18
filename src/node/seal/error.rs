//! Errors of sealing and opening.

use std::io;
use std::path::PathBuf;

use strongroom_domain::values::ids::KeyId;

/// An error of this module. No variant holds or prints a secret.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs, reason = "the messages describe them")]
pub enum SealError {
    #[error("the cluster's CA: {0}")]
    Authority(#[from] strongroom_protocol::tls::TlsError),
    /// The cryptographic library or the system's random source failed. Nothing was sealed.
    #[error("the cryptographic library failed")]
    Crypto(#[source] aws_lc_rs::error::Unspecified),
    #[error("sealing the keyring failed")]
    Encrypt(#[source] age::EncryptError),
    /// The program that prints the node's identity did not. It may succeed later.
    #[error("identity.command: {program}: {reason}")]
    IdentityCommand { program: String, reason: String },
    /// A file could not be read or written.
    #[error("{}: {source}", path.display())]
    Io { path: PathBuf, source: io::Error },
    #[error("expected one line of AGE-SECRET-KEY-1… or AGE-PLUGIN-…, but {0}")]
    IdentityMalformed(&'static str),
    /// The sealed keyring was changed or cut short, or is no age file.
    #[error("the keyring is damaged")]
    KeyringDamaged(#[source] age::DecryptError),
    /// The keyring opened, but its content is not a keyring.
    #[error("the keyring is malformed: {0}")]
    KeyringMalformed(&'static str),
    #[error("the keyring has format {0}, which this version does not know: upgrade this node")]
    KeyringUnknownFormat(u8),
    #[error("a keyring needs at least one recipient")]
    NoRecipients,
    #[error("{} has mode {mode:04o}, which lets others at this private key: run chmod 600 {}", path.display(), path.display())]
    NodeKeyExposed { path: PathBuf, mode: u32 },
    /// A private key is not well formed.
    #[error("not a node key: {0}")]
    NodeKeyMalformed(&'static str),
    /// As [`SealError::NodeKeyMalformed`], for a file.
    #[error("{}: not a node key: {reason}", path.display())]
    NodeKeyMalformedFile { path: PathBuf, reason: &'static str },
    /// The keyring is not sealed to this identity: the node is not a member, or was removed.
    #[error("the keyring is not sealed to this identity")]
    NotARecipient,
    /// The age plugin of an offline recipient or identity is missing, or has failed.
    #[error("{program}: {reason}")]
    Plugin { program: String, reason: String },
    /// The message leaves the text out: it may be an identity that was given by mistake.
    #[error("not an age public key (age1…): {reason}")]
    Recipient { recipient: String, reason: &'static str },
    /// A sealed record does not authenticate: it was changed or cut short, or belongs to another key.
    #[error("the sealed record of key {key_id} was changed or belongs to another key")]
    Tampered { key_id: KeyId },
    #[error("the keyring already holds {max} data keys", max = super::DATA_KEYS_MAX)]
    TooManyDataKeys,
    #[error("sealed with data key {version}, and the keyring at hand holds data keys up to {current}")]
    UnknownKeyVersion { version: u32, current: u32 },
}
