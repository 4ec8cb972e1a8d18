//! What lets clients trust a cluster that was restored from any of its backups.
//!
//! Each offline recipient has a *root*: a CA whose private key is sealed to that recipient alone. Clients trust the roots
//! beside the current CA. A restore opens one with the offline identity, and *endorses* its new CA with it. No node ever
//! stores the key of a root, so none can take it along.
//!
//! A restore withdraws nothing. Its clients go on trusting the CA of the backup, and so the original cluster. Only the
//! next [change](ClusterAuthority::changed) ends that. Until then it follows the [changes of the original](super::descent).
//!
//! A node that leaves a restored cluster does take the endorsed CA along. So each endorsement has a DNS name, and clients
//! get a root as a certificate of the current CA whose name constraints exclude the withdrawn names. Every X.509 client
//! enforces those, also one of an older release.

use prost::Message as _;
use rcgen::{
    CertificateParams, DnType, GeneralSubtree, Issuer, NameConstraints, PublicKeyData as _, SanType,
};
use rustls::pki_types::CertificateDer;
use strongroom_values::ids::ClusterName;
use zeroize::Zeroizing;

use super::cluster::{AuthorityKey, ClusterAuthority, params, signed, tag};
use super::descent::Descent;
use super::params::{ia5, key_of_seed};
use crate::tls::certificate::leaf_facts;
use crate::tls::trust::Purpose;
use crate::tls::{CertificateFacts, TlsError, TrustAnchors};

/// Most roots: twice as many as there are offline recipients. The oldest of a removed recipient goes first.
const ROOTS_MAX: usize = 16;
/// Most endorsements that are remembered, in force and withdrawn each. One restore makes one.
pub(super) const ENDORSEMENTS_MAX: usize = 64;
/// How the name of an endorsement ends.
pub(super) const ENDORSEMENT_DOMAIN: &str = ".strongroom.invalid";
/// Most addresses of earlier clusters. A client takes 16, and those of the members come first.
const ENDPOINTS_MAX: usize = 8;
/// How the common name of a root begins.
const ROOT_NAME: &str = "Strongroom root";

/// What a CA has beside its keys. Nothing in it is secret from a node. It is stored as a protobuf message.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Extension {
    /// Grows whenever clients are to trust other certificates. It is 0 in a CA without an extension.
    #[prost(uint32, tag = "1")]
    version: u32,
    /// The oldest first.
    #[prost(message, repeated, tag = "2")]
    roots: Vec<Root>,
    /// The certificate of the CA that was current before the restores since the last change, or of a later one.
    #[prost(bytes = "vec", optional, tag = "3")]
    pub(super) inherited: Option<Vec<u8>>,
    /// The API addresses of the members before those restores.
    #[prost(string, repeated, tag = "4")]
    endpoints: Vec<String>,
    /// The last endorsement.
    #[prost(message, optional, tag = "5")]
    pub(super) endorsement: Option<Endorsement>,
    /// The names of the endorsements since the last change.
    #[prost(string, repeated, tag = "6")]
    pub(super) endorsed: Vec<String>,
    /// The names of those before it.
    #[prost(string, repeated, tag = "7")]
    pub(super) withdrawn: Vec<String>,
    /// The descent of the inherited CA, if that is a later one than the backup had.
    #[prost(message, optional, tag = "8")]
    pub(super) descent: Option<Descent>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct Root {
    #[prost(string, tag = "1")]
    recipient: String,
    /// SubjectPublicKeyInfo, DER.
    #[prost(bytes = "vec", tag = "2")]
    public_key: Vec<u8>,
    /// The private key, in an age file for the recipient.
    #[prost(bytes = "vec", tag = "3")]
    sealed: Vec<u8>,
    /// What clients get. It is stored, so that every node gives them the same bytes.
    #[prost(bytes = "vec", tag = "4")]
    certificate: Vec<u8>,
}

/// The signature of a root on a CA.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Endorsement {
    /// The public key of the root.
    #[prost(bytes = "vec", tag = "1")]
    pub(super) root: Vec<u8>,
    /// The CA's own certificate.
    #[prost(bytes = "vec", tag = "2")]
    pub(super) authority: Vec<u8>,
    /// The certificate that the root has signed for it.
    #[prost(bytes = "vec", tag = "3")]
    pub(super) certificate: Vec<u8>,
}

impl ClusterAuthority {
    /// The CA with these keys and this [extension](ClusterAuthority::extension); `None` if they make none.
    pub fn of_extended(keys: Vec<AuthorityKey>, extension: &[u8]) -> Option<Self> {
        Self::of_parts(keys, Extension::decode(extension).ok().filter(|extension| extension.version > 0)?)
    }

    /// What must be stored beside the keys, if anything.
    pub fn extension(&self) -> Option<Vec<u8>> {
        self.version().map(|_| self.extension.encode_to_vec())
    }

    /// A number that grows whenever clients are to trust other certificates; `None` without an extension.
    pub fn version(&self) -> Option<u32> {
        Some(self.extension.version).filter(|version| *version > 0)
    }

    /// Adds a root for `recipient`, whose private key `seal` seals. `in_use` are all offline recipients. A first
    /// extension counts on from `version`.
    pub fn add_root<E: From<TlsError>>(
        &mut self,
        recipient: &str,
        in_use: &[String],
        version: u32,
        seal: impl FnOnce(&[u8; 32]) -> Result<Vec<u8>, E>,
    ) -> Result<(), E> {
        let key = AuthorityKey::generate(&self.cluster)?;
        let (public_key, sealed) = (key.public_key()?, seal(&key.seed)?);
        let certificate = self.root_certificate(&public_key)?;
        let roots = &mut self.extension.roots;
        if roots.len() >= ROOTS_MAX {
            roots.remove(roots.iter().position(|root| !in_use.contains(&root.recipient)).unwrap_or(0));
        }
        roots.push(Root { recipient: recipient.to_owned(), public_key, sealed, certificate });
        self.count_on(version);
        Ok(())
    }

    /// Drops all roots. Clients then trust no restore of an earlier backup, past or future.
    pub fn drop_roots(&mut self) {
        self.extension.roots.clear();
        self.extension.withdrawn.clear();
    }

    /// The recipient and the sealed key of each root, the oldest first.
    pub fn sealed_roots(&self) -> impl Iterator<Item = (&str, &[u8])> {
        self.extension.roots.iter().map(|root| (root.recipient.as_str(), root.sealed.as_slice()))
    }

    /// Whether `seed` is the private key of a root.
    pub fn is_root(&self, seed: &[u8; 32]) -> bool {
        let key = key_of_seed(seed).map(|key| key.subject_public_key_info());
        key.is_ok_and(|key| self.extension.roots.iter().any(|root| root.public_key == key))
    }

    /// The CA of a cluster that begins from the state of this one, whose members had these API `endpoints`. The `root`
    /// with this private key endorses it. A first extension counts on from `version`.
    pub fn restored(
        &self,
        root: Option<&Zeroizing<[u8; 32]>>,
        endpoints: &[String],
        version: u32,
    ) -> Result<Self, TlsError> {
        let mut next = self.clone();
        next.count_on(version);
        next.extension.inherited.get_or_insert_with(|| self.certificate().to_vec());
        let known = &mut next.extension.endpoints;
        known.retain(|endpoint| !endpoints.contains(endpoint));
        known.splice(..0, endpoints.iter().cloned());
        known.truncate(ENDPOINTS_MAX);
        next.replace_current()?;
        if let Some(seed) = root {
            next.endorse(seed)?;
        }
        next.certify_roots()?;
        Ok(next)
    }

    /// The certificates that clients trust beside the current CA: the inherited CA, and the roots of the recipients
    /// that are `wanted`.
    pub fn also_trusted(&self, wanted: impl Fn(&str) -> bool) -> Vec<Vec<u8>> {
        let roots = self.extension.roots.iter().filter(|root| wanted(&root.recipient));
        self.extension.inherited.iter().chain(roots.map(|root| &root.certificate)).cloned().collect()
    }

    /// Whether the cluster was restored, and its clients still trust the nodes from before that.
    pub fn has_inherited(&self) -> bool {
        self.extension.inherited.is_some()
    }

    /// The API addresses of those nodes.
    pub fn inherited_endpoints(&self) -> &[String] {
        &self.extension.endpoints
    }

    /// Whether `chain` (DER, own first) led to the current CA or to one of `others` when it was issued.
    pub fn leads_here(&self, chain: &[Vec<u8>], others: &[Vec<u8>]) -> bool {
        leads_to(chain, &[others, &[self.certificate().to_vec()]].concat())
    }
}

/// Whether `chain` (DER, own first) led to one of `authorities` when it was issued.
pub(super) fn leads_to(chain: &[Vec<u8>], authorities: &[Vec<u8>]) -> bool {
    let chain: Vec<_> = chain.iter().map(|der| CertificateDer::from(der.as_slice())).collect();
    let trust = TrustAnchors::of(authorities, Default::default());
    leaf_facts(&chain).is_ok_and(|own| trust.verify_path(&chain, Purpose::Client, own.not_before).is_ok())
}

impl ClusterAuthority {
    /// Ends the trust in every CA but the current one.
    pub(super) fn withdraw_former(&mut self) -> Result<(), TlsError> {
        let Some(version) = self.version() else { return Ok(()) };
        self.count_on(version);
        let Extension { inherited, endpoints, endorsed, withdrawn, descent, .. } = &mut self.extension;
        (*inherited, *descent, *endpoints) = (None, None, Vec::new());
        withdrawn.append(endorsed);
        withdrawn.drain(..withdrawn.len().saturating_sub(ENDORSEMENTS_MAX));
        self.certify_roots()
    }

    pub(super) fn count_on(&mut self, from: u32) {
        self.extension.version = self.version().unwrap_or(from).saturating_add(1);
    }

    fn endorse(&mut self, root: &[u8; 32]) -> Result<(), TlsError> {
        let (key, public_key) = (key_of_seed(root)?, self.public_key()?);
        let (root, name) =
            (key.subject_public_key_info(), format!("{}{ENDORSEMENT_DOMAIN}", tag(&public_key)));
        let mut named = params(&self.cluster, &public_key)?;
        named.subject_alt_names.push(SanType::DnsName(ia5(name.clone())?));
        let certificate = signed(named, &public_key, &Issuer::new(root_params(&self.cluster, &root)?, key))?;
        let authority = self.certificate().to_vec();
        let Extension { endorsement, endorsed, .. } = &mut self.extension;
        *endorsement = Some(Endorsement { root, authority, certificate });
        endorsed.push(name);
        endorsed.drain(..endorsed.len().saturating_sub(ENDORSEMENTS_MAX));
        Ok(())
    }

    pub(super) fn certify_roots(&mut self) -> Result<(), TlsError> {
        for place in 0..self.extension.roots.len() {
            self.extension.roots[place].certificate =
                self.root_certificate(&self.extension.roots[place].public_key)?;
        }
        Ok(())
    }

    /// The current CA signs it. OpenSSL and .NET follow a chain up to a certificate that has signed itself.
    fn root_certificate(&self, public_key: &[u8]) -> Result<Vec<u8>, TlsError> {
        let mut params = root_params(&self.cluster, public_key)?;
        let excluded = self.extension.withdrawn.iter().cloned().map(GeneralSubtree::DnsName);
        params.name_constraints =
            Some(NameConstraints { permitted_subtrees: Vec::new(), excluded_subtrees: excluded.collect() })
                .filter(|constraints| !constraints.excluded_subtrees.is_empty());
        signed(params, public_key, &self.current.issuer(&self.cluster)?)
    }
}

/// Whether `certificate` (DER) is that of a cluster's root.
pub fn is_root_certificate(certificate: &[u8]) -> bool {
    CertificateFacts::parse(certificate)
        .is_ok_and(|facts| facts.subject.contains(&format!("CN={ROOT_NAME} ")))
}

pub(super) fn root_params(cluster: &ClusterName, public_key: &[u8]) -> Result<CertificateParams, TlsError> {
    let mut params = params(cluster, public_key)?;
    params.distinguished_name.push(DnType::CommonName, format!("{ROOT_NAME} {}", tag(public_key)));
    Ok(params)
}
