//! How a node that has lost its identity goes on with a new one.
//!
//! A person opens the keyring on the node's disk with an offline identity, and seals a *stand-in* for it to the new identity.
//! The node opens that in the place of the keyring, until the cluster has sealed the next one to it.
//!
//! No copy of a node's identity is kept anywhere. With one, a removed offline identity and an old image of the disk would
//! open every later keyring.

use aws_lc_rs::digest::{SHA256, SHA256_OUTPUT_LEN, digest};

use super::error::SealError;
use super::keyring::{Keyring, open_file, seal_file};
use super::node_key::NodeKey;
use super::offline_identity::Opener;

/// The SHA-256 of a sealed keyring, and then an age file with the same content.
#[derive(Debug)]
pub(super) struct StandIn(Vec<u8>);

impl StandIn {
    /// The age file, if it stands for `sealed`. Any other keyring may have other data keys.
    pub(super) fn in_place_of(&self, sealed: &[u8]) -> Option<&[u8]> {
        self.0.strip_prefix(digest(&SHA256, sealed).as_ref())
    }
}

impl NodeKey {
    /// The stand-in for the `sealed` keyring, which `offline` opens.
    ///
    /// # Errors
    /// As [`Keyring::open`].
    pub fn stand_in_for(&self, sealed: &[u8], offline: &impl Opener) -> Result<Vec<u8>, SealError> {
        let (age_file, _) = seal_file(&open_file(sealed, offline)?, &[self.recipient()])?;
        Ok([digest(&SHA256, sealed).as_ref(), &age_file].concat())
    }

    /// This identity with a [stand-in](NodeKey::stand_in_for), unless that is damaged or for another identity.
    pub(crate) fn with_stand_in(self, stand_in: Vec<u8>) -> Self {
        let with = Self { stand_in: Some(StandIn(stand_in).into()), ..self.clone() };
        if with.stand_in_keyring().is_some() { with } else { self }
    }

    /// Whether this identity has replaced another.
    pub(crate) fn is_replacement(&self) -> bool {
        self.stand_in.is_some()
    }

    /// The keyring that the node had when it got this identity.
    pub(crate) fn stand_in_keyring(&self) -> Option<Keyring> {
        Keyring::open(self.stand_in.as_ref()?.0.get(SHA256_OUTPUT_LEN..)?, self).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stand_in_opens_one_keyring_for_one_identity() {
        let [offline, new, stranger] = [(); 3].map(|()| NodeKey::generate());
        let keyring = Keyring::generate().unwrap();
        let [sealed, next] = [(); 2].map(|()| keyring.seal_to(&[offline.recipient()]).unwrap());
        assert!(matches!(new.stand_in_for(&sealed, &stranger), Err(SealError::NotARecipient)));
        let stand_in = new.stand_in_for(&sealed, &offline).unwrap();
        assert!(!stranger.with_stand_in(stand_in.clone()).is_replacement());
        assert!(!new.clone().with_stand_in(stand_in[..7].to_vec()).is_replacement());
        let new = new.with_stand_in(stand_in);
        assert_eq!(Keyring::open(&sealed, &new).unwrap().mark(), keyring.mark());
        assert!(matches!(Keyring::open(&next, &new), Err(SealError::NotARecipient)));
    }
}
