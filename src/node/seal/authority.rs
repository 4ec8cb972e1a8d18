//! The cluster's own CA in the keyring, with the roots that only the offline identities open.
//!
//! A keyring remembers the identity that has opened it. If that is an offline one, [`Keyring::restored`] has its root
//! endorse the CA of the new cluster. So every way to begin a cluster from an old state gives nodes that clients trust.

use std::sync::OnceLock;

use strongroom_protocol::tls::ca::ClusterAuthority;
use strongroom_values::ids::ClusterName;
use zeroize::Zeroizing;

use super::error::SealError;
use super::keyring::{KEY_BYTES, Keyring, open_file, seal_file};
use super::offline_identity::OfflineIdentity;
use super::recipient::is_recipient;

/// The private key of a root.
type RootKey = Zeroizing<[u8; KEY_BYTES]>;

/// The identity that has opened a keyring.
pub(super) struct OpenedBy {
    identity: OfflineIdentity,
    /// Its root, or why it has none. It is opened when it is first needed, and once: a token may ask for its PIN.
    root: OnceLock<Result<RootKey, String>>,
}

impl From<OfflineIdentity> for OpenedBy {
    fn from(identity: OfflineIdentity) -> Self {
        Self { identity, root: OnceLock::new() }
    }
}

impl Keyring {
    /// The same keyring with a first CA for `cluster`, unless it has one.
    ///
    /// # Errors
    /// [`SealError::Authority`] if the random source fails.
    pub fn with_authority(&self, cluster: &ClusterName) -> Result<Self, SealError> {
        let authority =
            self.authority.clone().map_or_else(|| ClusterAuthority::generate(cluster.clone()), Ok)?;
        Ok(Self { authority: Some(authority), ..self.copied() })
    }

    /// The same keyring without a CA.
    pub fn without_authority(&self) -> Self {
        Self { authority: None, opened_by: None, ..self.copied() }
    }

    /// The cluster's own CA, if it has one.
    pub fn authority(&self) -> Option<&ClusterAuthority> {
        self.authority.as_ref()
    }

    /// A number that grows whenever clients are to trust other certificates. For a CA that has no version of its own,
    /// it is that of the data key.
    pub fn authority_version(&self) -> u32 {
        self.authority().and_then(ClusterAuthority::version).unwrap_or(self.current_version())
    }

    /// Those of the `offline` recipients that need a root.
    pub fn lacking_roots<'a>(&self, offline: &'a [String]) -> Vec<&'a String> {
        let lacks = |recipient: &&String| {
            self.authority().is_some_and(|ca| ca.sealed_roots().all(|(own, _)| own != *recipient))
        };
        offline.iter().filter(lacks).collect()
    }

    /// The same keyring with a root for each of the `offline` recipients, and the failures of plugins. Those recipients
    /// get none. Blocks while plugins run.
    ///
    /// # Errors
    /// The others of [`Keyring::seal_to`].
    pub fn with_roots(&self, offline: &[String]) -> Result<(Self, Vec<SealError>), SealError> {
        let (mut keyring, mut failures) = (self.copied(), Vec::new());
        let Some(authority) = &mut keyring.authority else { return Ok((keyring, failures)) };
        for recipient in self.lacking_roots(offline) {
            let seal = |key: &[u8; KEY_BYTES]| {
                let (age_file, failures) = seal_file(key, std::slice::from_ref(recipient))?;
                failures.into_iter().next().map_or(Ok(age_file), Err)
            };
            match authority.add_root(recipient, offline, self.current_version(), seal) {
                Err(failure @ SealError::Plugin { .. }) => failures.push(failure),
                added => added?,
            }
        }
        Ok((keyring, failures))
    }

    /// The same keyring without any root.
    pub fn without_roots(&self) -> Self {
        let mut keyring = self.copied();
        keyring.authority.iter_mut().for_each(ClusterAuthority::drop_roots);
        keyring
    }

    /// The same keyring, but it inherits the CA with this `descent`, if that is later than the inherited one.
    pub(crate) fn inheriting(&self, descent: &[u8]) -> Result<Self, SealError> {
        let next = self.authority().map(|own| own.inherit(descent)).transpose()?.flatten();
        Ok(Self { authority: next.or_else(|| self.authority().cloned()), ..self.copied() })
    }

    /// The keyring of a cluster that begins from the state of this one, whose members had these API `endpoints`. It has
    /// a new data key and a new CA. Blocks while a plugin opens the root.
    ///
    /// # Errors
    /// As [`Keyring::rotated`].
    pub fn restored(&self, endpoints: &[String]) -> Result<Self, SealError> {
        Ok(Self { authority: self.restored_authority(endpoints)?, ..self.with_new_data_key()? })
    }

    /// The CA of [`Keyring::restored`].
    pub(crate) fn restored_authority(
        &self,
        endpoints: &[String],
    ) -> Result<Option<ClusterAuthority>, SealError> {
        let restored =
            |ca: &ClusterAuthority| ca.restored(self.root().ok(), endpoints, self.current_version());
        Ok(self.authority().map(restored).transpose()?)
    }

    /// The warning for a restore in which no root endorses the new CA. Blocks while a plugin opens the root.
    pub fn root_warning(&self) -> Option<String> {
        let why = self.authority().and_then(|_| self.root().err())?;
        Some(format!(
            "{why}. If the cluster's CA has changed since this data was written, agents and CLI profiles \
             will not trust the restored nodes, and will need new enrolment keys and invitations"
        ))
    }

    /// Opens another keyring with the identity that has opened this one.
    pub(crate) fn open_another(&self, age_file: &[u8]) -> Option<Self> {
        Self::open(age_file, &self.opened_by.as_ref()?.identity).ok()
    }

    /// A root that does not open must not stop a restore, so the error is only a reason.
    fn root(&self) -> Result<&RootKey, &str> {
        let (Some(authority), Some(opened_by)) = (self.authority(), &self.opened_by) else {
            return Err(
                "the cluster's root CA key is not available, because no disaster recovery key (offline \
                 identity) was given",
            );
        };
        opened_by
            .root
            .get_or_init(|| open_root(authority, &opened_by.identity))
            .as_ref()
            .map_err(String::as_str)
    }
}

fn open_root(authority: &ClusterAuthority, identity: &OfflineIdentity) -> Result<RootKey, String> {
    let mut why = match authority.sealed_roots().next() {
        Some(_) => {
            "this private key cannot decrypt the cluster's root CA key, which needs a disaster recovery key \
             (offline identity)"
                .to_owned()
        }
        None => "the cluster had no root CA key yet, as in version 0.2.0".to_owned(),
    };
    // Only the plugin knows the recipient of its identity.
    let may_open =
        |own: &str| own == identity.name() || !(is_recipient(own) || is_recipient(identity.name()));
    for (_, sealed) in authority.sealed_roots().filter(|(recipient, _)| may_open(recipient)) {
        let opened = open_file(sealed, identity);
        match opened.map(|key| <[u8; KEY_BYTES]>::try_from(key.as_slice()).ok().map(Zeroizing::new)) {
            Ok(Some(key)) if authority.is_root(&key) => return Ok(key),
            Ok(_) => {
                "the root CA key that belongs to this disaster recovery key is damaged".clone_into(&mut why)
            }
            Err(SealError::NotARecipient) => {}
            Err(error) => {
                why = format!(
                    "the root CA key that belongs to this disaster recovery key cannot be decrypted ({error})"
                )
            }
        }
    }
    Err(why)
}
