//! The part of a node's credentials that comes from the cluster's state, and not from files.

use std::collections::BTreeMap;
use std::sync::Arc;

use strongroom_util::mutex::lock;
use strongroom_values::certificates::PublicKeyHash;
use strongroom_values::ids::{Identity, NodeId, Role};

use super::credentials::{Credentials, Files};
use super::{DeviceKey, Related, Tls, TlsError, TlsPaths};

/// The name of a caller who has only a token.
pub(super) const INVITED_NAME: &str = "invited";

/// What the cluster's state says about certificates. All of them are DER.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Replicated {
    /// The own chain, if the cluster issues it.
    pub own: Vec<Vec<u8>>,
    /// The cluster's current CA. It vouches for nodes only.
    pub authority: Option<Vec<u8>>,
    /// Its former CAs, the oldest first. They vouch for nobody.
    pub former_authorities: Vec<Vec<u8>>,
    /// The keys of nodes. A certificate with such a key needs no CA, and does not expire.
    pub node_keys: BTreeMap<NodeId, PublicKeyHash>,
    /// The key with which the holders of tokens connect.
    pub door: Option<PublicKeyHash>,
    /// The revocation lists of other CAs. Each counts only if a trusted CA has signed it.
    pub lists: Vec<Arc<[u8]>>,
}

impl Replicated {
    /// Whether `key` is known to be that of `identity`.
    pub(super) fn knows(&self, identity: &Identity, key: &PublicKeyHash) -> bool {
        match identity.node_id() {
            Some(node) => self.node_keys.get(&node) == Some(key),
            None => {
                identity.role == Role::Agent
                    && identity.name == INVITED_NAME
                    && self.door.as_ref() == Some(key)
            }
        }
    }
}

impl Tls {
    /// The credentials of a node that has `key` and the chain in `replicated`. The files of CAs and lists in `paths` add to
    /// the cluster's CA. That of CAs may be missing.
    ///
    /// # Errors
    /// As [`Tls::load`].
    pub fn issued(paths: TlsPaths, key: &DeviceKey, replicated: Replicated) -> Result<Self, TlsError> {
        let files = Files::with_key(&paths, key.pem())?;
        Self::of_parts(paths, &files, replicated)
    }

    /// What the cluster's state says now.
    pub fn replicated(&self) -> Arc<Replicated> {
        self.shared.current.load().trust.replicated()
    }

    /// Changes what the cluster's state says, and returns whether anything differs. It takes effect as a reload does, but
    /// with the files that are in use: a fault in newer ones must not keep it out.
    ///
    /// # Errors
    /// As [`Tls::load`]; the old credentials stay in use.
    pub fn update(&self, change: impl FnOnce(&mut Replicated)) -> Result<bool, TlsError> {
        self.update_with_related(|replicated, _| change(replicated))
    }

    /// As [`Tls::update`], and changes who counts as a node of a related cluster in the same step.
    pub fn update_with_related(
        &self,
        change: impl FnOnce(&mut Replicated, &mut Related),
    ) -> Result<bool, TlsError> {
        let _one_at_a_time = lock(&self.shared.reloading);
        let previous = self.shared.current.load_full();
        let mut replicated = Replicated::clone(&previous.trust.replicated());
        let mut related = previous.related.clone();
        change(&mut replicated, &mut related);
        if replicated == *previous.trust.replicated() && related == previous.related {
            return Ok(false);
        }
        let next = Credentials::build(
            &self.shared.paths,
            &previous.files,
            Arc::new(replicated),
            related,
            Some(&previous),
        )?;
        self.shared.current.store(Arc::new(next));
        Ok(true)
    }
}
