//! Errors of sealing and opening.

use std::io;
use std::path::PathBuf;

use strongroom_util::shell;
use strongroom_values::ids::KeyId;

/// An error of this module. No variant holds or prints a secret.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs, reason = "the messages describe them")]
pub enum SealError {
    #[error("the cluster's certificate authority (CA) cannot be used: {0}")]
    Authority(#[from] strongroom_protocol::tls::TlsError),
    /// The cryptographic library or the system's random source failed. Nothing was sealed.
    #[error(
        "the cryptographic library or the system's random number generator failed. Try again, and report a \
         bug if the error persists"
    )]
    Crypto(#[source] aws_lc_rs::error::Unspecified),
    #[error(
        "the cluster's encryption keys could not be encrypted for its nodes and disaster recovery keys. \
         Try again, and report a bug if the error persists"
    )]
    Encrypt(#[source] age::EncryptError),
    /// The program that prints the node's identity did not. It may succeed later.
    #[error("identity.command: the program {program} did not provide the node's private key: {reason}")]
    IdentityCommand { program: String, reason: String },
    /// A file could not be read or written.
    #[error("{}: {}", path.display(), strongroom_store::with_advice(source))]
    Io { path: PathBuf, source: io::Error },
    #[error(
        "the private key is not valid: {0}. Give the disaster recovery key (offline identity), which is one \
         line that begins with AGE-SECRET-KEY-1 or AGE-PLUGIN-"
    )]
    IdentityMalformed(&'static str),
    /// The sealed keyring was changed or cut short, or is no age file.
    #[error(
        "this copy of the cluster's encryption keys (the keyring) is damaged. Use another node, disk or \
         backup, each of which has its own copy"
    )]
    KeyringDamaged(#[source] age::DecryptError),
    /// The keyring opened, but its content is not a keyring.
    #[error(
        "this copy of the cluster's encryption keys (the keyring) is malformed: {0}. Use another node, disk \
         or backup, each of which has its own copy"
    )]
    KeyringMalformed(&'static str),
    #[error(
        "the cluster's encryption keys were saved by a newer release (in format {0}). Upgrade Strongroom \
         on the host that tried to read them"
    )]
    KeyringUnknownFormat(u8),
    #[error(
        "the cluster's encryption keys were not saved, because no node or disaster recovery key was given \
         that could decrypt them. This is a bug in Strongroom. Report it with the node's log"
    )]
    NoRecipients,
    #[error(
        "{} has mode {mode:04o}, so other users can access this private key. Run `{}`",
        path.display(),
        shell::command("chmod {} {}", &[&600, &path.display()])
    )]
    NodeKeyExposed { path: PathBuf, mode: u32 },
    /// A private key is not well formed.
    #[error("the node's private key is not valid: {0}")]
    NodeKeyMalformed(&'static str),
    /// As [`SealError::NodeKeyMalformed`], for a file.
    #[error("{}: the file does not contain a valid node private key: {reason}", path.display())]
    NodeKeyMalformedFile { path: PathBuf, reason: &'static str },
    /// The keyring is not sealed to this identity: the node is not a member, or was removed.
    #[error(
        "this private key cannot decrypt the cluster's encryption keys (the keyring). Use a disaster \
         recovery key (offline identity) that the cluster had when the data was written, or the node's own \
         identity file"
    )]
    NotARecipient,
    /// The age plugin of an offline recipient or identity is missing, or has failed.
    #[error("cannot use {program} for the disaster recovery key: {reason}")]
    Plugin { program: String, reason: String },
    /// The message leaves the text out: it may be an identity that was given by mistake.
    #[error(
        "the value is not an age public key ({reason}). Copy the whole public key, which begins with age1"
    )]
    Recipient { recipient: String, reason: &'static str },
    /// A sealed record does not authenticate: it was changed or cut short, or belongs to another key.
    #[error(
        "the stored record of key {key_id} cannot be decrypted, because it is damaged or was tampered with. \
         Try another node or a backup, and check the disk that holds this copy for errors"
    )]
    Tampered { key_id: KeyId },
    #[error("the data encryption key cannot be rotated, because the cluster already keeps the maximum of \
         {max} versions of it. Old versions are dropped when every escrowed key has been re-encrypted, so \
         look in `strongroom status` for keys whose re-encryption has failed", max = super::DATA_KEYS_MAX)]
    TooManyDataKeys,
    #[error(
        "the record is encrypted with version {version} of the data encryption key, which this copy of \
         the cluster's data does not have (its newest is {current}). Use another node, disk or backup"
    )]
    UnknownKeyVersion { version: u32, current: u32 },
}
