//! The revocation lists in force.
//!
//! - Every certificate of a chain is looked up in all loaded lists of its issuer. An issuer without a list is
//!   not checked; if other issuers have lists, this is a warning.
//! - A list counts only if a trusted CA signed it. A list of an unknown issuer is ignored, with a warning.
//! - A list past its `nextUpdate` stays in force, with a warning: a forgotten file must not lock everybody
//!   out of their disks.
//! - While a process runs, a list is only ever replaced by a newer one of the same issuer and scope. So a
//!   file that was cut short, restored from a backup or overwritten with another CA's list makes no revoked
//!   certificate valid again.
//! - The lists of the cluster's state count like those of the file.

use std::path::Path;
use std::sync::Arc;

use rustls::pki_types::{CertificateDer, TrustAnchor};
use serde::{Deserialize, Serialize};
use strongroom_values::certificates::list_scope;
use webpki::VerifiedPath;

use super::{TrustAnchors, is_same_authority};
use crate::tls::certificate::CertificateFacts;
use crate::tls::error::TlsError;
use crate::tls::lists::lists_in;
use crate::tls::revocation::{Parsed, Retained, RevocationList, drop_outdated_deltas, intermediates};
use crate::tls::unix_now;

/// What revocation lists know of a path: the issuer and the serial number of each certificate. Unlike the
/// certificates, it fits in a link or a cookie.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PathSerials(Vec<(u64, Vec<u8>)>);

impl PathSerials {
    pub(super) fn of(path: &VerifiedPath<'_>) -> Result<Self, webpki::Error> {
        let own: &webpki::Cert<'_> = path.end_entity();
        let (mut issuer, mut serials) = (tag_of(path.anchor()), Vec::new());
        for certificate in path.intermediate_certificates().rev() {
            serials.push((issuer, certificate.serial().to_vec()));
            issuer = tag_of(&webpki::anchor_from_trusted_cert(&certificate.der())?);
        }
        serials.push((issuer, own.serial().to_vec()));
        Ok(Self(serials))
    }
}

impl TrustAnchors {
    /// Adds the revocation lists of a file. Each needs the signature of the CA that it names, which must
    /// be in the bundle, or an intermediate CA of `own_chain` (own certificate first). Lists of other issuers
    /// are ignored.
    pub(in crate::tls) fn with_revocation_lists(
        mut self,
        path: &Path,
        content: &[u8],
        own_chain: &[CertificateDer<'_>],
    ) -> Result<Self, TlsError> {
        let unusable = |what: String| TlsError::Unusable { path: path.to_owned(), what };
        let issuers = self.list_issuers(own_chain);
        for der in lists_in(content).map_err(unusable)? {
            match RevocationList::parse(&der, &issuers).map_err(unusable)? {
                Parsed::Signed(list) => self.enforce(list),
                Parsed::Foreign(issuer) => self.foreign.push(issuer),
            }
        }
        if self.revocation_lists.is_empty() && self.foreign.is_empty() {
            return Err(unusable(
                "the file contains no certificate revocation list. Use a CRL in DER format, or in PEM \
                 format (BEGIN X509 CRL)"
                    .to_owned(),
            ));
        }
        Ok(self)
    }

    /// Adds the lists of the cluster's state (DER). Those that no CA of this node has signed are ignored. Call it last,
    /// so that a list which is in force already is not parsed again.
    pub(in crate::tls) fn with_replicated_lists(
        mut self,
        lists: &[Arc<[u8]>],
        own_chain: &[CertificateDer<'_>],
    ) -> Self {
        let issuers = self.list_issuers(own_chain);
        for der in lists {
            if !self.revocation_lists.iter().any(|known| known.der() == &**der)
                && let Ok(Parsed::Signed(list)) = RevocationList::parse(der, &issuers)
            {
                self.enforce(list);
            }
        }
        // The file need not have a list that the cluster has.
        let is_replicated = |list: &RevocationList| lists.iter().any(|der| list.der() == &**der);
        let in_force = &self.revocation_lists;
        self.retained.retain(|kept| {
            in_force.iter().any(|list| list.heading().scope == kept.scope && !is_replicated(list))
        });
        self
    }

    /// The list in `der`, if one of the CAs whose lists count has signed it.
    pub(in crate::tls) fn signed_list(
        &self,
        der: &[u8],
        own_chain: &[CertificateDer<'_>],
    ) -> Option<Arc<RevocationList>> {
        match RevocationList::parse(der, &self.list_issuers(own_chain)) {
            Ok(Parsed::Signed(list)) => Some(list),
            _ => None,
        }
    }

    /// The CAs whose lists count.
    fn list_issuers<'a>(&self, own_chain: &[CertificateDer<'a>]) -> Vec<CertificateDer<'a>> {
        let authorities: Vec<_> = self.authorities.iter().map(|ca| ca.certificate.clone()).collect();
        [intermediates(own_chain, &authorities), authorities].concat()
    }

    /// The revocation lists in force.
    pub fn revocation_lists(&self) -> &[Arc<RevocationList>] {
        &self.revocation_lists
    }

    /// Why revocations of the CAs may not be in force although their lists were given, as sentences.
    pub fn revocation_gaps(&self) -> Vec<String> {
        let in_force = &self.revocation_lists;
        in_force.iter().filter_map(|list| list.gap(in_force)).chain(self.misnumbered.clone()).collect()
    }

    /// A warning for each list that is past its `nextUpdate`.
    pub fn outdated_lists(&self) -> impl Iterator<Item = String> {
        self.stale_revocation_lists(unix_now()).map(|list| {
            let (issuer, which) = (&list.issuer, list.describe());
            format!(
                "the revocation list of {issuer} ({which}) is out of date. Replace it with the CA's \
                 current list. The certificates on it stay revoked"
            )
        })
    }

    /// Keeps the lists of `previous` in force, unless their CA is no longer trusted or the file has a newer
    /// one. Keeps its CA of devices too.
    pub(in crate::tls) fn keeping_lists_of(mut self, previous: &Self) -> Self {
        self.devices = previous.devices.clone();
        for list in &previous.revocation_lists {
            let in_file = self.revocation_lists.iter().find(|other| other.has_scope_of(list));
            let replaced = in_file.is_some_and(|other| !list.is_newer_than(other));
            // An intermediate CA is in neither bundle.
            let believed = self.believes(&list.signer) || !previous.believes(&list.signer);
            if believed && !replaced {
                self.retained.push(Retained {
                    scope: list.heading().scope,
                    issuer: list.issuer.clone(),
                    in_force: list.describe(),
                    in_file: in_file.map(|other| other.describe()),
                });
            }
            // Also if the file has a newer one: that may be a delta list without its base list.
            if believed && !self.revocation_lists.iter().any(|other| other.replaces(list)) {
                self.enforce(list.clone());
            }
        }
        self
    }

    /// Whether a CA vouches for agents only.
    pub(in crate::tls) fn is_for_agents(&self, authority: &TrustAnchor<'_>) -> bool {
        let mut known = self.anchors.iter().zip(&self.authorities);
        known.any(|(anchor, ca)| ca.is_for_agents && is_same_authority(anchor, authority))
    }

    /// Whether a CA is in the bundle.
    fn believes(&self, authority: &TrustAnchor<'_>) -> bool {
        self.anchors.iter().any(|anchor| is_same_authority(anchor, authority))
    }

    /// Puts a list in force, unless there is one of the same scope that is as new.
    fn enforce(&mut self, list: Arc<RevocationList>) {
        match self.revocation_lists.iter_mut().find(|known| known.competes_with(&list)) {
            Some(known) if list.is_newer_than(known) => {
                if known.made_at() > list.made_at() {
                    self.misnumbered = Some(format!(
                        "{} is ignored, because an older list has a higher CRL number ({}). Make the CA \
                         publish a list with a number above that",
                        known.heading().name,
                        list.describe()
                    ));
                }
                *known = list;
            }
            Some(_) => {}
            None => self.revocation_lists.push(list),
        }
        drop_outdated_deltas(&mut self.revocation_lists);
    }

    /// The lists in force that a CA signed.
    fn lists_of<'a>(&'a self, authority: &'a TrustAnchor<'_>) -> impl Iterator<Item = &'a RevocationList> {
        let lists = self.revocation_lists.iter().map(Arc::as_ref);
        lists.filter(|list| is_same_authority(&list.signer, authority))
    }

    /// The newest list of the CA with this certificate, if there is one.
    pub(in crate::tls) fn newest_list_of(&self, certificate: &CertificateDer<'_>) -> Option<&RevocationList> {
        let place = self.authorities.iter().position(|authority| authority.certificate == *certificate)?;
        self.lists_of(&self.anchors[place]).next()
    }

    /// Whether a certificate of a path is on a list that the key of its own issuer signed. The scope
    /// of a list does not matter: it limits the certificates that are valid if they are not on the list, and
    /// a serial number identifies one certificate of a CA.
    pub fn revokes(&self, path: &PathSerials) -> bool {
        let in_force = &self.revocation_lists;
        path.0.iter().any(|(issuer, serial)| {
            in_force.iter().any(|list| list.revokes(serial, in_force) && tag_of(&list.signer) == *issuer)
        })
    }

    /// CAs without a revocation list, if there are lists of others, known or not.
    pub(in crate::tls) fn authorities_without_list(&self) -> impl Iterator<Item = &CertificateFacts> {
        let any = !self.revocation_lists.is_empty() || !self.foreign.is_empty();
        let authorities = self.anchors.iter().zip(&self.authorities);
        let without = authorities.filter(move |(anchor, ca)| {
            any && !self.is_of_cluster(ca) && self.lists_of(anchor).next().is_none()
        });
        without.map(|(_, authority)| &authority.facts)
    }

    /// Lists in force that are missing from the file, or older there.
    pub(in crate::tls) fn retained_revocation_lists(&self) -> &[Retained] {
        &self.retained
    }

    /// Issuers of lists in the file that are ignored, because no trusted CA signed them.
    pub(in crate::tls) fn foreign_revocation_lists(&self) -> &[String] {
        &self.foreign
    }

    /// Lists that are past their `nextUpdate` at `now` (Unix seconds).
    pub(in crate::tls) fn stale_revocation_lists(&self, now: u64) -> impl Iterator<Item = &RevocationList> {
        self.revocation_lists
            .iter()
            .map(Arc::as_ref)
            .filter(move |list| list.is_stale(now, &self.revocation_lists))
    }
}

/// A short hash of the name and key of a CA. A collision could only refuse a certificate, never admit one.
fn tag_of(authority: &TrustAnchor<'_>) -> u64 {
    let hash = list_scope(&authority.subject, &authority.subject_public_key_info, &[], false);
    u64::from_be_bytes(*hash.first_chunk().expect("SHA-256 has 32 bytes"))
}
