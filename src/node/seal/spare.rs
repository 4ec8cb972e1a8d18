//! The spare copy of a node's identity, which only the offline identities open.
//!
//! A node keeps it in its data directory. If the TPM or the key service no longer gives out the identity, the copy brings
//! back the same node.

use std::io::{Read as _, Write as _};

use data_encoding::BASE64;
use serde::{Deserialize, Serialize};
use strongroom_domain::secret::Secret;
use zeroize::Zeroizing;

use super::error::SealError;
use super::node_key::NodeKey;
use super::offline_identity::Opener;
use super::recipient::Recipient;

const FORMAT: u32 = 1;

/// A node's identity, sealed to the offline recipients. It is stored as JSON.
#[derive(Debug, Serialize, Deserialize)]
pub struct SpareIdentity {
    format: u32,
    /// The public half of the identity.
    pub recipient: String,
    /// The offline recipients that open it.
    pub sealed_to: Vec<String>,
    /// Base64.
    age_file: String,
}

impl SpareIdentity {
    /// Seals `key` to the `offline` recipients, without those whose plugins fail. Blocks while plugins run.
    pub fn seal(key: &NodeKey, offline: &[String]) -> Result<Self, SealError> {
        let parsed = offline.iter().map(|text| Recipient::parse(text)).collect::<Result<Vec<_>, _>>()?;
        // age gives up at the first malformed stanza of its kind. So those of plugins come last.
        let (plugins, plain): (Vec<_>, Vec<_>) =
            parsed.iter().partition(|one| matches!(one, Recipient::Plugin(..)));
        let ordered = plain.into_iter().chain(plugins).map(|one| one as &dyn age::Recipient);
        let io = |error| SealError::Encrypt(age::EncryptError::Io(error));
        let mut age_file = Vec::new();
        let encryptor = age::Encryptor::with_recipients(ordered).map_err(SealError::Encrypt)?;
        let mut writer = encryptor.wrap_output(&mut age_file).map_err(io)?;
        writer.write_all(key.to_text().expose()).and_then(|()| writer.finish()).map_err(io)?;
        let sealed_to =
            offline.iter().zip(parsed).filter_map(|(text, one)| one.into_failure().is_none().then_some(text));
        let (sealed_to, age_file) = (sealed_to.cloned().collect(), BASE64.encode(&age_file));
        Ok(Self { format: FORMAT, recipient: key.recipient(), sealed_to, age_file })
    }

    /// Opens the identity.
    ///
    /// # Errors
    /// [`SealError::NotARecipient`]; [`SealError::Plugin`]; [`SealError::NodeKeyMalformed`] if the copy is damaged.
    pub fn open(&self, identity: &impl Opener) -> Result<NodeKey, SealError> {
        let damaged = || SealError::NodeKeyMalformed("the spare copy is damaged, or of a newer release");
        let age_file = BASE64.decode(self.age_file.as_bytes()).ok().filter(|_| self.format == FORMAT);
        let age_file = age_file.ok_or_else(damaged)?;
        let decryptor = age::Decryptor::new_buffered(age_file.as_slice()).map_err(|_| damaged())?;
        let mut reader =
            decryptor.decrypt(std::iter::once(identity.age_identity())).map_err(|error| match error {
                age::DecryptError::NoMatchingKeys => SealError::NotARecipient,
                age::DecryptError::Plugin(_) | age::DecryptError::Io(_) => SealError::Plugin {
                    program: "its plugin".to_owned(),
                    reason: error.to_string().trim().to_owned(),
                },
                _ => damaged(),
            })?;
        // With this capacity the buffer never moves, and leaves no unwiped copy.
        let mut text = Zeroizing::new(Vec::with_capacity(age_file.len()));
        reader.read_to_end(&mut text).map_err(|_| damaged())?;
        let key = NodeKey::parse(&Secret::new(std::mem::take(&mut *text)))?;
        if key.recipient() == self.recipient { Ok(key) } else { Err(damaged()) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_offline_identity_opens_the_copy_and_nobody_else() {
        let [node, first, second] = [(); 3].map(|()| NodeKey::generate());
        let mut spare = SpareIdentity::seal(&node, &[first.recipient(), second.recipient()]).unwrap();
        for offline in [&first, &second] {
            assert_eq!(spare.open(offline).unwrap().recipient(), node.recipient());
        }
        assert!(matches!(spare.open(&node), Err(SealError::NotARecipient)));
        spare.age_file.truncate(spare.age_file.len() - 8);
        assert!(matches!(spare.open(&first), Err(SealError::NodeKeyMalformed(_))));
    }
}
