//! A node's private identity, which opens the keyring.

use std::fmt;
use std::fs::File;
use std::io::{self, Read};
use std::path::Path;
use std::sync::Arc;

use age::secrecy::ExposeSecret;
use age::x25519::Identity;
use aws_lc_rs::hmac;
use strongroom_protocol::tls::DeviceKey;
use strongroom_util::private_file::{self, PermissionRule};
use strongroom_values::secret::Secret;
use zeroize::Zeroizing;

use super::error::SealError;
use super::stand_in::StandIn;

/// Largest identity file that is read, in bytes: one key and some comments.
pub(super) const IDENTITY_FILE_MAX_BYTES: u64 = 4 * 1_024;

/// An age X25519 identity: a node's, in a file that only its node can read, or the organisation's offline
/// one.
///
/// The file is what `age-keygen` writes: one `AGE-SECRET-KEY-1…` line, empty lines and `#` comments.
#[derive(Clone)]
pub struct NodeKey {
    pub(super) identity: Identity,
    pub(super) stand_in: Option<Arc<StandIn>>,
}

impl NodeKey {
    /// Draws a new identity.
    pub fn generate() -> Self {
        Self { identity: Identity::generate(), stand_in: None }
    }

    /// Reads the identity at `path`, or draws one and writes it there, for its owner only. The directory must
    /// exist.
    ///
    /// # Errors
    /// As [`NodeKey::load`]; [`SealError::Io`] if the file cannot be written.
    pub fn load_or_create(path: &Path) -> Result<Self, SealError> {
        match Self::load(path) {
            Err(SealError::Io { source, .. }) if source.kind() == io::ErrorKind::NotFound => {}
            loaded => return loaded,
        }
        let key = Self::generate();
        match private_file::write(path, key.to_text().expose(), 0o600, false) {
            // Another process was faster: its key is the node's.
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Self::load(path),
            Err(source) => Err(SealError::Io { path: path.to_owned(), source }),
            Ok(()) => Ok(key),
        }
    }

    /// Reads the identity at `path`.
    ///
    /// # Errors
    /// [`SealError::Io`] if it cannot be read, [`SealError::NodeKeyExposed`] if others may read it,
    /// [`SealError::NodeKeyMalformedFile`] if it is no identity.
    pub fn load(path: &Path) -> Result<Self, SealError> {
        Self::load_as(path, &PermissionRule::this_process())
    }

    /// [`NodeKey::load`] with another permission rule.
    pub(super) fn load_as(path: &Path, rule: &PermissionRule) -> Result<Self, SealError> {
        let io = |source| SealError::Io { path: path.to_owned(), source };
        let file = File::open(path).map_err(io)?;
        // The mode of the open file, not of its name, which may refer to another file a moment later.
        if let Some(mode) = rule.exposed(path, &file.metadata().map_err(io)?) {
            return Err(SealError::NodeKeyExposed { path: path.to_owned(), mode });
        }
        let malformed = |reason| SealError::NodeKeyMalformedFile { path: path.to_owned(), reason };
        let mut text = Zeroizing::new(Vec::with_capacity(IDENTITY_FILE_MAX_BYTES as usize + 1));
        file.take(IDENTITY_FILE_MAX_BYTES + 1).read_to_end(&mut text).map_err(io)?;
        if text.len() as u64 > IDENTITY_FILE_MAX_BYTES {
            return Err(malformed("it is too large to be a key file"));
        }
        parse(&text).map_err(malformed)
    }

    /// Reads an identity from the text of an identity file.
    pub fn parse(text: &Secret) -> Result<Self, SealError> {
        parse(text.expose()).map_err(SealError::NodeKeyMalformed)
    }

    /// Its public key: `age1…`.
    pub fn recipient(&self) -> String {
        self.identity.to_public().to_string()
    }

    /// The node's TLS key, if the cluster issues its certificate. It is derived, so that a node has one secret, and a TPM
    /// that seals the identity protects both.
    ///
    /// # Errors
    /// [`SealError::Authority`] for the one identity in four thousand million that gives no key.
    pub fn tls_key(&self) -> Result<DeviceKey, SealError> {
        let key = hmac::Key::new(hmac::HMAC_SHA256, self.identity.to_string().expose_secret().as_bytes());
        let seed = hmac::sign(&key, b"strongroom/node-tls/v1");
        Ok(DeviceKey::of_seed(seed.as_ref().try_into().expect("SHA-256 has 32 bytes"))?)
    }

    /// The content of its identity file.
    pub fn to_text(&self) -> Secret {
        let recipient = self.recipient();
        let identity = self.identity.to_string();
        let parts = ["# public key: ", &recipient, "\n", identity.expose_secret(), "\n"];
        // With the exact size the buffer never moves, and leaves no unwiped copy.
        let mut text = Vec::with_capacity(parts.iter().map(|part| part.len()).sum());
        for part in parts {
            text.extend_from_slice(part.as_bytes());
        }
        Secret::new(text)
    }

    pub(super) fn age(&self) -> &Identity {
        &self.identity
    }
}

impl fmt::Debug for NodeKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "NodeKey({})", self.recipient())
    }
}

/// Draws the organisation's offline identity. Returns the content of its identity file, to be printed once
/// and kept away from every node, and its recipient. Anyone with the file can open the keyring of any backup.
pub fn offline_identity() -> (Secret, String) {
    let key = NodeKey::generate();
    (key.to_text(), key.recipient())
}

fn parse(text: &[u8]) -> Result<NodeKey, &'static str> {
    let text = std::str::from_utf8(text).map_err(|_| "it is not text")?;
    let mut lines = text
        .trim_start_matches('\u{feff}')
        .split(['\r', '\n'])
        .map(str::trim)
        .filter(|line| !line.is_empty() && !line.starts_with('#'));
    let line = lines.next().ok_or("it has no line that begins with AGE-SECRET-KEY-1")?;
    if lines.next().is_some() {
        return Err("it has more than one line that is not a comment. Keep only the line that begins with \
             AGE-SECRET-KEY-1");
    }
    line.parse()
        .map(|identity| NodeKey { identity, stand_in: None })
        .map_err(|_| "the key has a wrong or missing character, or does not begin with AGE-SECRET-KEY-1")
}
