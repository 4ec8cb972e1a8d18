//! The CA that a cluster runs for its nodes. Its keys are in the keyring, so every member signs its own certificate.
//!
//! A node that leaves takes those keys along, so the CA changes then. Each CA cross-signs the next one. A client that
//! knows only a former CA therefore still connects; it then learns the new CA, and forgets the old. A client that knows a
//! later CA than a restored cluster connects by the [roots](super::roots).

use std::net::IpAddr;

use aws_lc_rs::digest::{SHA256, digest};
use rcgen::{
    BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair, PublicKeyData as _,
    SubjectPublicKeyInfo,
};
use strongroom_values::ids::{ClusterName, Identity, Invalid};
use zeroize::Zeroizing;

use super::devices::{FOR_EVER, RequestedKey, issue};
use super::params::{authority_params, key_of_seed};
use super::roots::{Extension, root_params};
use crate::tls::{CertificateFacts, TlsError, unix_now};

/// Most CAs in one line of cross-certificates: the first, the current one, and five before it. With a node's own
/// certificate and the CA that a backup carries, they fill a signed statement. A CA without an extension keeps no more.
pub const CLUSTER_AUTHORITIES_MAX: usize = 7;
/// Most CAs that are kept. Each makes a handshake about 500 bytes longer.
const KEPT_MAX: usize = 32;
/// A node renews its certificate at this age, in seconds: a third of its life.
const RENEW_AFTER_SECONDS: u64 = 30 * 24 * 3_600;

/// One CA of a cluster.
#[derive(Clone)]
pub struct AuthorityKey {
    /// Its private key.
    pub seed: Zeroizing<[u8; 32]>,
    /// Its certificate, DER. It is stored, so that it has the same fingerprint everywhere.
    pub certificate: Vec<u8>,
}

/// The current CA of a cluster, with former ones.
#[derive(Clone)]
pub struct ClusterAuthority {
    pub(super) cluster: ClusterName,
    /// The oldest first.
    former: Vec<AuthorityKey>,
    pub(super) current: AuthorityKey,
    pub(super) extension: Extension,
}

impl ClusterAuthority {
    /// The first CA of `cluster`.
    pub fn generate(cluster: ClusterName) -> Result<Self, TlsError> {
        let current = AuthorityKey::generate(&cluster)?;
        Ok(Self { current, former: Vec::new(), cluster, extension: Extension::default() })
    }

    /// The CA with these [keys](ClusterAuthority::keys); `None` if there is none, too many, or no cluster's.
    pub fn of_keys(keys: Vec<AuthorityKey>) -> Option<Self> {
        Self::of_parts(keys, Extension::default())
    }

    pub(super) fn of_parts(mut keys: Vec<AuthorityKey>, extension: Extension) -> Option<Self> {
        let current = keys.pop()?;
        let cluster = super::cluster_of(&CertificateFacts::parse(&current.certificate).ok()?)?;
        Some(Self { cluster, former: keys, current, extension }).filter(|ca| ca.former.len() < ca.kept_max())
    }

    /// The next CA. A client that has learned it trusts no former one.
    pub fn changed(&self) -> Result<Self, TlsError> {
        let mut next = self.clone();
        next.replace_current()?;
        next.withdraw_former()?;
        Ok(next)
    }

    /// The first CA is always kept: browsers and the restore of a backup know the cluster by it. So is the endorsed one.
    pub(super) fn replace_current(&mut self) -> Result<(), TlsError> {
        self.former.push(std::mem::replace(&mut self.current, AuthorityKey::generate(&self.cluster)?));
        if self.former.len() == self.kept_max() {
            let oldest = 1 + usize::from(self.is_endorsed(&self.former[1]));
            self.former.remove(oldest);
        }
        Ok(())
    }

    fn kept_max(&self) -> usize {
        self.version().map_or(CLUSTER_AUTHORITIES_MAX, |_| KEPT_MAX)
    }

    fn is_endorsed(&self, key: &AuthorityKey) -> bool {
        self.extension
            .endorsement
            .as_ref()
            .is_some_and(|endorsement| endorsement.authority == key.certificate)
    }

    /// All keys, the oldest first.
    pub fn keys(&self) -> impl Iterator<Item = &AuthorityKey> {
        self.former.iter().chain([&self.current])
    }

    /// The certificate of the current CA, DER.
    pub fn certificate(&self) -> &[u8] {
        &self.current.certificate
    }

    /// The certificate of the first CA, DER.
    pub fn first_certificate(&self) -> &[u8] {
        &self.former.first().unwrap_or(&self.current).certificate
    }

    /// The certificates of the former CAs, DER, the oldest first.
    pub fn former_certificates(&self) -> Vec<Vec<u8>> {
        self.former.iter().map(|key| key.certificate.clone()).collect()
    }

    /// The public key of the current CA (SubjectPublicKeyInfo, DER), by which a token pins it.
    pub fn public_key(&self) -> Result<Vec<u8>, TlsError> {
        self.current.public_key()
    }

    /// A certificate of a `node` on `hosts`, followed by the cross-certificates up to the first CA. All are DER.
    pub fn issue(
        &self,
        node: Identity,
        hosts: &[String],
        key: &RequestedKey,
    ) -> Result<Vec<Vec<u8>>, TlsError> {
        Ok([vec![issue(node, hosts, key, &self.current.issuer(&self.cluster)?)?], self.links()?].concat())
    }

    /// The cross-certificates that lead from the current CA to each former one, and to the root that has endorsed one.
    ///
    /// They begin with a line in which each CA signs the next, because OpenSSL tries only one way up. webpki follows no
    /// longer line than that of [`CLUSTER_AUTHORITIES_MAX`] CAs. So every CA that is left over signs its end, the first CA
    /// before the others.
    pub fn links(&self) -> Result<Vec<Vec<u8>>, TlsError> {
        let endorsement = self.extension.endorsement.as_ref();
        // The first CA has a place of its own, and so have the endorsed CA and its root.
        let places = CLUSTER_AUTHORITIES_MAX - 1 - if endorsement.is_some() { 2 } else { 0 };
        let (mut line, mut others, mut taken) = (Vec::new(), Vec::new(), 0);
        for key in [&self.current].into_iter().chain(self.former.iter().rev()) {
            taken += usize::from(!self.is_endorsed(key));
            if taken <= places || self.is_endorsed(key) { line.push(key) } else { others.insert(0, key) }
        }
        let link = |(params, public_key): &(CertificateParams, Vec<u8>), by: &AuthorityKey| {
            signed(params.clone(), public_key, &by.issuer(&self.cluster)?)
        };
        let (mut links, mut end) = (Vec::new(), None);
        for key in line {
            links.extend(end.as_ref().map(|end| link(end, key)).transpose()?);
            end = Some(match endorsement.filter(|_| self.is_endorsed(key)) {
                Some(endorsement) => {
                    links.push(endorsement.certificate.clone());
                    (root_params(&self.cluster, &endorsement.root)?, endorsement.root.clone())
                }
                None => (params(&self.cluster, &key.public_key()?)?, key.public_key()?),
            });
        }
        for key in others {
            links.extend(end.as_ref().map(|end| link(end, key)).transpose()?);
        }
        Ok(links)
    }

    /// Whether a node on `hosts` needs another certificate than the first of `chain`. One from the future was made with
    /// a wrong clock.
    pub fn should_renew(&self, chain: &[Vec<u8>], hosts: &[String]) -> bool {
        let parse = |der: &[u8]| CertificateFacts::parse(der).ok();
        let (Some(own), Some(ca)) = (chain.first().and_then(|der| parse(der)), parse(self.certificate()))
        else {
            return true;
        };
        let is_named =
            |host: &String| host.parse::<IpAddr>().map_or(own.dns.contains(host), |ip| own.ips.contains(&ip));
        let is_young = (own.not_before..own.not_before + RENEW_AFTER_SECONDS).contains(&unix_now());
        !(is_young && own.issuer == ca.subject && hosts.iter().all(is_named))
    }
}

impl AuthorityKey {
    pub(super) fn generate(cluster: &ClusterName) -> Result<Self, TlsError> {
        let mut seed = Zeroizing::new([0; 32]);
        aws_lc_rs::rand::fill(&mut *seed).map_err(|_| TlsError::Generate(rcgen::Error::RingUnspecified))?;
        let key = key_of_seed(&seed)?;
        let certificate = params(cluster, &key.subject_public_key_info())?.self_signed(&key);
        Ok(Self { seed, certificate: certificate.map_err(TlsError::Generate)?.der().to_vec() })
    }

    pub(super) fn public_key(&self) -> Result<Vec<u8>, TlsError> {
        Ok(key_of_seed(&self.seed)?.subject_public_key_info())
    }

    pub(super) fn issuer(&self, cluster: &ClusterName) -> Result<Issuer<'static, KeyPair>, TlsError> {
        let key = key_of_seed(&self.seed)?;
        Ok(Issuer::new(params(cluster, &key.subject_public_key_info())?, key))
    }
}

/// A certificate that stands for the CA with `public_key` in a bundle. Nobody checks the signature of a trusted CA, so any
/// `signer` will do, and a token need not carry the real certificate.
pub(in crate::tls) fn pinned(
    cluster: &ClusterName,
    public_key: &[u8],
    signer: &KeyPair,
) -> Result<Vec<u8>, TlsError> {
    signed(params(cluster, public_key)?, public_key, &Issuer::new(params(cluster, public_key)?, signer))
}

/// The certificate that `issuer` signs for the CA with `public_key`.
pub(super) fn signed(
    mut params: CertificateParams,
    public_key: &[u8],
    issuer: &Issuer<'_, impl rcgen::SigningKey>,
) -> Result<Vec<u8>, TlsError> {
    let key = SubjectPublicKeyInfo::from_der(public_key).map_err(|_| {
        Invalid::new("token", "The CA key in the token is not valid. Ask for a new invitation.")
    })?;
    params.use_authority_key_identifier_extension = true;
    Ok(params.signed_by(&key, issuer).map_err(TlsError::Generate)?.der().to_vec())
}

/// The CA does not expire, and is valid whatever the clocks say. Its name follows from its key, and must never change.
pub(super) fn params(cluster: &ClusterName, public_key: &[u8]) -> Result<CertificateParams, TlsError> {
    let mut params = authority_params(cluster, 0, FOR_EVER)?;
    params.distinguished_name.push(DnType::CommonName, format!("Strongroom nodes {}", tag(public_key)));
    // Its successors come below it.
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    Ok(params)
}

/// The part of a CA's name that follows from its key.
pub(super) fn tag(public_key: &[u8]) -> String {
    data_encoding::HEXLOWER.encode(&digest(&SHA256, public_key).as_ref()[..8])
}
