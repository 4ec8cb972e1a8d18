//! A revocation list: whether it is valid, which of two is newer, and what it revokes.
//!
//! A CA may have several lists, each for a part of its certificates and with its own numbers (RFC 5280,
//! 5.2.5). Such lists say nothing about each other.
//!
//! A delta list has the changes since a base list (RFC 5280, 5.2.4). It counts until a base list is as new. A newer
//! delta list replaces it only if the base list of that one is there: otherwise the revocations between the two base
//! lists would be lost. webpki refuses delta lists, so the entries are read here.

use std::sync::Arc;

use rustls::pki_types::{CertificateDer, TrustAnchor};
use strongroom_values::certificates::{
    DELTA_MARK, LIST_NAME_MAX_BYTES, ListHeading, ListScope, ListVersion, list_digest, list_scope,
};
use strongroom_values::ids::Timestamp;
use x509_parser::num_bigint::BigUint;
use x509_parser::prelude::{CertificateRevocationList, FromDer, ParsedExtension, X509Certificate};

use super::calendar;
use super::certificate::CertificateFacts;
use super::lists::{Entry, ListContent};
use super::signature::{SignatureFault, verify_signed};

/// Most delta lists of one scope that wait for their base lists. Beyond that, the second oldest is dropped.
const DELTAS_MAX: usize = 64;

/// A revocation list with a valid signature of its issuer.
pub struct RevocationList {
    der: Vec<u8>,
    heading: ListHeading,
    content: ListContent,
    pub(super) issuer: String,
    /// The CA whose key signed it.
    pub(super) signer: TrustAnchor<'static>,
    /// The scope that a base list and its delta list have in common.
    family: ListScope,
    number: Option<BigUint>,
    next_update: Option<i64>,
}

/// A parsed list.
pub(super) enum Parsed {
    /// Its issuer signed it.
    Signed(Arc<RevocationList>),
    /// No known CA has the name and key of its issuer, which is named here.
    Foreign(String),
}

/// A list in force that differs from the one in the file.
pub(super) struct Retained {
    pub(super) scope: ListScope,
    pub(super) issuer: String,
    /// The list in force.
    pub(super) in_force: String,
    /// The list in the file; `None` if there is none of that issuer and scope.
    pub(super) in_file: Option<String>,
}

impl RevocationList {
    /// Parses a list and checks its signature with the certificates of `issuers`.
    ///
    /// # Errors
    /// A message, if the list does not parse, or if it names one of the issuers and that CA's key did not
    /// sign it.
    pub(super) fn parse(der: &[u8], issuers: &[CertificateDer<'_>]) -> Result<Parsed, String> {
        let (_, parsed) = CertificateRevocationList::from_der(der).map_err(|error| {
            format!("a revocation list (CRL) cannot be read ({error}). Copy it from the CA again")
        })?;
        let issuer = parsed.issuer().to_string();
        let unusable = |fault: &dyn std::fmt::Display| format!("the revocation list of {issuer} {fault}");
        let Some(signer) = signer_of(der, &parsed, issuers).map_err(|fault| unusable(&fault))? else {
            let key =
                signing_key(&parsed).map(|key| format!(" (key {})", data_encoding::HEXLOWER.encode(key)));
            return Ok(Parsed::Foreign(issuer + &key.unwrap_or_default()));
        };
        let content = ListContent::read(&parsed).map_err(|fault| unusable(&fault))?;
        let number = parsed.crl_number().cloned();
        let too_long = || {
            unusable(
                &"has a CRL number longer than 32 bytes, which is not supported. Publish it with a smaller \
             number",
            )
        };
        let version = ListVersion {
            number: number.as_ref().map(|own| padded(own).ok_or_else(too_long)).transpose()?,
            made_at: Timestamp(u64::try_from(parsed.last_update().timestamp()).unwrap_or(0) * 1_000),
        };
        let scope =
            |is_delta| list_scope(&signer.subject, &signer.subject_public_key_info, &content.part, is_delta);
        let heading = ListHeading {
            scope: scope(content.base.is_some()),
            version,
            name: String::new(),
            entries: content.entries.len() as u64,
            bytes: der.len(),
            digest: list_digest(der),
        };
        let (family, next_update) = (scope(false), parsed.next_update().map(|at| at.timestamp()));
        let mut list =
            Self { der: der.to_vec(), heading, content, issuer, signer, family, number, next_update };
        list.heading.name = shortened(
            format!("the revocation list of {} ({})", list.issuer, list.describe()),
            LIST_NAME_MAX_BYTES,
        );
        Ok(Parsed::Signed(Arc::new(list)))
    }

    /// The list as its CA signed it.
    pub fn der(&self) -> &[u8] {
        &self.der
    }

    /// What the cluster stores about the list.
    pub fn heading(&self) -> &ListHeading {
        &self.heading
    }

    /// Whether the lists cover the same certificates, and are of the same kind.
    pub(super) fn has_scope_of(&self, other: &Self) -> bool {
        self.heading.scope == other.heading.scope
    }

    /// Whether the newer of the two lists has all that the older one says.
    pub(super) fn competes_with(&self, other: &Self) -> bool {
        self.has_scope_of(other) && self.content.base == other.content.base
    }

    /// Whether it has all that `other` says.
    pub(super) fn replaces(&self, other: &Self) -> bool {
        self.competes_with(other) && !other.is_newer_than(self)
    }

    /// Compares the age with `other`, a list of the same scope.
    pub(super) fn is_newer_than(&self, other: &Self) -> bool {
        self.heading.version.is_newer_than(&other.heading.version)
    }

    /// Whether the list revokes a serial number. `in_force` are all lists.
    pub(super) fn revokes(&self, serial: &[u8], in_force: &[Arc<Self>]) -> bool {
        let is_released = || {
            self.delta(in_force).is_some_and(|delta| {
                delta.content.entries.get(serial) == Some(&Entry::Released) && !delta.is_superseded(in_force)
            })
        };
        match self.content.entries.get(serial) {
            None | Some(Entry::Released) => false,
            Some(Entry::Revoked) => !self.is_superseded(in_force),
            Some(Entry::OnHold) if self.content.base.is_some() => !self.is_superseded(in_force),
            Some(Entry::OnHold) => !is_released(),
        }
    }

    /// Whether `other` is a base or delta list for the same certificates.
    pub fn is_related_to(&self, other: &ListHeading) -> bool {
        let TrustAnchor { subject, subject_public_key_info: key, .. } = &self.signer;
        other.scope == self.family || other.scope == list_scope(subject, key, &self.content.part, true)
    }

    /// Whether it revokes a certificate that the `earlier` lists of its CA do not.
    pub(super) fn adds_to(&self, earlier: &[Arc<Self>]) -> bool {
        self.content.entries.iter().any(|(serial, entry)| {
            *entry != Entry::Released && !earlier.iter().any(|list| list.revokes(serial, earlier))
        })
    }

    /// The warning about a delta list whose base list is missing or too old.
    pub(super) fn gap(&self, in_force: &[Arc<Self>]) -> Option<String> {
        let needed = self.content.base.as_ref()?;
        let has = self.partners(in_force).next().and_then(|base| base.number.as_ref());
        has.is_none_or(|has| has < needed).then(|| {
            format!(
                "{} is a delta CRL that needs base CRL number {needed}. Add that base CRL to the same file",
                self.heading.name
            )
        })
    }

    /// Whether it has only the changes since a base list.
    pub fn is_delta(&self) -> bool {
        self.content.base.is_some()
    }

    /// Whether it is a base list, or `stored` has one that is new enough for it. Otherwise it would undo revocations.
    pub fn has_base_in(&self, stored: &[ListHeading]) -> bool {
        let base = stored.iter().find(|list| list.scope == self.family).and_then(|list| list.version.number);
        self.content
            .base
            .as_ref()
            .is_none_or(|needed| base.zip(padded(needed)).is_some_and(|(has, needs)| has >= needs))
    }

    /// The delta list among `in_force` that this base list is new enough for.
    pub fn delta<'a>(&self, in_force: &'a [Arc<Self>]) -> Option<&'a Self> {
        self.partners(in_force).find(|delta| delta.is_delta() && delta.gap(in_force).is_none())
    }

    /// The base list of a delta list, or the delta lists of a base list.
    fn partners<'a>(&self, in_force: &'a [Arc<Self>]) -> impl Iterator<Item = &'a Self> {
        let lists = in_force.iter().map(Arc::as_ref);
        lists.filter(|other| other.family == self.family && !other.has_scope_of(self))
    }

    /// Whether this is a delta list whose changes are all in the base list.
    fn is_superseded(&self, in_force: &[Arc<Self>]) -> bool {
        self.content.base.is_some() && self.partners(in_force).any(|base| !self.is_newer_than(base))
    }

    /// When the list was made (Unix seconds).
    pub(super) fn made_at(&self) -> u64 {
        self.heading.version.made_at.0 / 1_000
    }

    /// The number, if there is one that fits.
    pub(super) fn number(&self) -> Option<u64> {
        self.number.as_ref().and_then(|number| u64::try_from(number).ok())
    }

    /// Whether the list counts, and is past its `nextUpdate` at `now` (Unix seconds).
    pub(super) fn is_stale(&self, now: u64, in_force: &[Arc<Self>]) -> bool {
        let now = i64::try_from(now).unwrap_or(i64::MAX);
        self.next_update.is_some_and(|next| next < now) && !self.is_superseded(in_force)
    }

    /// Number, time and scope, for people.
    pub(super) fn describe(&self) -> String {
        let kind = if self.content.base.is_some() { DELTA_MARK } else { "" };
        let number =
            self.number.as_ref().map_or("without a number".to_owned(), |own| format!("number {own}"));
        let place = self.content.place.as_ref().map_or(String::new(), |place| format!(", for {place}"));
        format!("{kind}{number}, of {}{place}", calendar(self.made_at()))
    }
}

/// Drops each delta list that a newer one has replaced, whose base list is there.
pub(super) fn drop_outdated_deltas(in_force: &mut Vec<Arc<RevocationList>>) {
    let all = in_force.clone();
    in_force.retain(|list| {
        let newer = || all.iter().filter(|other| other.has_scope_of(list) && other.is_newer_than(list));
        let is_oldest = !all.iter().any(|other| other.has_scope_of(list) && list.is_newer_than(other));
        newer().all(|other| other.gap(&all).is_some()) && (is_oldest || newer().count() < DELTAS_MAX)
    });
}

/// A number in 32 bytes, big endian. RFC 5280 allows 20.
fn padded(number: &BigUint) -> Option<[u8; 32]> {
    let (bytes, mut padded) = (number.to_bytes_be(), [0_u8; 32]);
    padded[32_usize.checked_sub(bytes.len())?..].copy_from_slice(&bytes);
    Some(padded)
}

/// A text for the audit trail: without control characters, and at most `max_bytes` long.
pub(super) fn shortened(mut text: String, max_bytes: usize) -> String {
    text.retain(|letter| !letter.is_control());
    while text.len() > max_bytes {
        text.pop();
    }
    text
}

/// The CA among `issuers` that signed a list; `None` if the list names none of them.
fn signer_of(
    der: &[u8],
    list: &CertificateRevocationList<'_>,
    issuers: &[CertificateDer<'_>],
) -> Result<Option<TrustAnchor<'static>>, SignatureFault> {
    let mut fault = None;
    for certificate in issuers {
        let (Ok((_, authority)), Ok(anchor)) =
            (X509Certificate::from_der(certificate), webpki::anchor_from_trusted_cert(certificate))
        else {
            continue;
        };
        if authority.subject().as_raw() != list.issuer().as_raw() {
            continue;
        }
        match verify_signed(der, authority.public_key().raw) {
            Ok(()) => return Ok(Some(anchor.to_owned())),
            // A CA that was renewed with a new key has a list for each key, and one file may hold both.
            Err(_) if names_another_key(list, &authority) => {}
            Err(found) => fault = Some(found),
        }
    }
    fault.map_or(Ok(None), Err)
}

/// Whether a list names another key than that of `authority`.
fn names_another_key(list: &CertificateRevocationList<'_>, authority: &X509Certificate<'_>) -> bool {
    let own = authority.extensions().iter().find_map(|extension| match extension.parsed_extension() {
        ParsedExtension::SubjectKeyIdentifier(key) => Some(key.0),
        _ => None,
    });
    matches!((signing_key(list), own), (Some(signing), Some(own)) if signing != own)
}

/// The id of the signing key that a list names.
fn signing_key<'a>(list: &'a CertificateRevocationList<'_>) -> Option<&'a [u8]> {
    list.extensions().iter().find_map(|extension| match extension.parsed_extension() {
        ParsedExtension::AuthorityKeyIdentifier(authority) => Some(authority.key_identifier.as_ref()?.0),
        _ => None,
    })
}

/// The intermediate CAs of `chain` (own certificate first) that lead to one of `authorities`. Their lists
/// count too.
pub(super) fn intermediates<'a>(
    chain: &[CertificateDer<'a>],
    authorities: &[CertificateDer<'a>],
) -> Vec<CertificateDer<'a>> {
    let mut found: Vec<CertificateDer<'a>> = Vec::new();
    let is_authority =
        |der: &CertificateDer<'_>| CertificateFacts::parse(der).is_ok_and(|facts| facts.is_authority);
    // From the end of the chain, which a CA of the bundle issued.
    for candidate in chain.iter().skip(1).rev() {
        let signed = authorities.iter().chain(&found).any(|issuer| is_signed_by(candidate, issuer));
        if is_authority(candidate) && signed {
            found.push(candidate.clone());
        }
    }
    found
}

fn is_signed_by(certificate: &CertificateDer<'_>, issuer: &CertificateDer<'_>) -> bool {
    let (Ok((_, certificate)), Ok((_, issuer))) =
        (X509Certificate::from_der(certificate), X509Certificate::from_der(issuer))
    else {
        return false;
    };
    certificate.issuer().as_raw() == issuer.subject().as_raw()
        && verify_signed(certificate.as_raw(), issuer.public_key().raw).is_ok()
}
