//! Revocation lists: whether one is valid, and which of two is newer.
//!
//! A list has a time, and a number that grows with every list of its CA (RFC 5280, 5.2.3). The number decides
//! which of two lists is newer. The time is only as good as the clock of the CA's machine: a single list made
//! with a fast clock would outlive all later ones. The time decides if a number is missing.
//!
//! A CA may have several lists, each for a part of its certificates and with its own numbers (RFC 5280,
//! 5.2.5). Such lists say nothing about each other.

use std::cmp::Ordering;
use std::sync::Arc;

use rustls::pki_types::{CertificateDer, TrustAnchor};
use webpki::{CertRevocationList, OwnedCertRevocationList};
use x509_parser::num_bigint::BigUint;
use x509_parser::prelude::{
    CertificateRevocationList, DistributionPointName, FromDer, ParsedExtension, X509Certificate,
};

use super::calendar;
use super::certificate::{CertificateFacts, uri};
use super::signature::{SignatureFault, verify_signed};
use super::trust::is_same_authority;

/// A list with a valid signature of its issuer.
pub(super) struct RevocationList {
    pub(super) list: CertRevocationList<'static>,
    pub(super) issuer: String,
    /// The CA whose key signed it.
    pub(super) signer: TrustAnchor<'static>,
    /// The place of publication, for a list that covers only the certificates which name that place.
    distribution_point: Option<String>,
    number: Option<BigUint>,
    this_update: i64,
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
        let list = OwnedCertRevocationList::from_der(der)
            .map_err(|error| format!("a revocation list does not parse: {error}"))?;
        let (_, parsed) = CertificateRevocationList::from_der(der)
            .map_err(|error| format!("a revocation list does not parse: {error}"))?;
        let issuer = parsed.issuer().to_string();
        let signer = match signer_of(der, &parsed, issuers) {
            Ok(Some(signer)) => signer,
            Ok(None) => {
                let key =
                    signing_key(&parsed).map(|key| format!(" (key {})", data_encoding::HEXLOWER.encode(key)));
                return Ok(Parsed::Foreign(issuer + &key.unwrap_or_default()));
            }
            Err(fault) => return Err(format!("the revocation list of {issuer} {fault}")),
        };
        Ok(Parsed::Signed(Arc::new(Self {
            list: list.into(),
            issuer,
            signer,
            distribution_point: distribution_point(&parsed),
            number: parsed.crl_number().cloned(),
            this_update: parsed.last_update().timestamp(),
            next_update: parsed.next_update().map(|at| at.timestamp()),
        })))
    }

    /// Whether both lists cover the same certificates: those of one issuer, and the same part of them.
    pub(super) fn has_scope_of(&self, other: &Self) -> bool {
        is_same_authority(&self.signer, &other.signer)
            && self.list.issuing_distribution_point() == other.list.issuing_distribution_point()
    }

    /// Compares the age with `other`, a list of the same scope. The newer list is greater.
    pub(super) fn age_order(&self, other: &Self) -> Ordering {
        let by_number = match (&self.number, &other.number) {
            (Some(own), Some(others)) => own.cmp(others),
            _ => Ordering::Equal,
        };
        by_number.then(self.this_update.cmp(&other.this_update))
    }

    /// When the list was made (Unix seconds).
    pub(super) fn made_at(&self) -> u64 {
        u64::try_from(self.this_update).unwrap_or(0)
    }

    /// The number, if there is one that fits.
    pub(super) fn number(&self) -> Option<u64> {
        self.number.as_ref().and_then(|number| u64::try_from(number).ok())
    }

    /// Whether the list is past its `nextUpdate` at `now` (Unix seconds).
    pub(super) fn is_stale(&self, now: u64) -> bool {
        let now = i64::try_from(now).unwrap_or(i64::MAX);
        self.next_update.is_some_and(|next| next < now)
    }

    /// Number, time and scope, for people.
    pub(super) fn describe(&self) -> String {
        let number =
            self.number.as_ref().map_or("without a number".to_owned(), |own| format!("number {own}"));
        let place = self.distribution_point.as_ref().map_or(String::new(), |place| format!(", for {place}"));
        format!("{number}, of {}{place}", calendar(self.made_at()))
    }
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

fn distribution_point(list: &CertificateRevocationList<'_>) -> Option<String> {
    let names = list.extensions().iter().find_map(|extension| match extension.parsed_extension() {
        ParsedExtension::IssuingDistributionPoint(point) => match &point.distribution_point {
            Some(DistributionPointName::FullName(names)) => Some(names),
            _ => None,
        },
        _ => None,
    })?;
    names.iter().find_map(uri).map(str::to_owned)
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
