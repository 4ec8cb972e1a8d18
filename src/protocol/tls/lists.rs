//! The encoding of revocation lists: the files that hold them, and their entries and extensions.

use std::collections::BTreeMap;

use rustls::pki_types::CertificateRevocationListDer;
use rustls::pki_types::pem::PemObject as _;
use x509_parser::asn1_rs::{Any, FromDer as _, Integer};
use x509_parser::num_bigint::BigUint;
use x509_parser::oid_registry::OID_X509_EXT_DELTA_CRL_INDICATOR;
use x509_parser::prelude::{CertificateRevocationList, DistributionPointName, ParsedExtension, ReasonCode};

use super::certificate::uri;

const PEM_END: &[u8] = b"-----END X509 CRL-----";

/// What a list says of a certificate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Entry {
    Revoked,
    /// It is revoked until a later list releases it.
    OnHold,
    /// It is no longer on hold. Only delta lists say so.
    Released,
}

/// The entries and extensions of a list.
#[derive(Default)]
pub(super) struct ListContent {
    /// By serial number, as it is encoded.
    pub(super) entries: BTreeMap<Box<[u8]>, Entry>,
    /// Of a delta list: the number of the oldest base list that it completes.
    pub(super) base: Option<BigUint>,
    /// The extension that limits the list to a part of the CA's certificates; empty if there is none.
    pub(super) part: Vec<u8>,
    /// The place of publication in that extension.
    pub(super) place: Option<String>,
}

impl ListContent {
    /// # Errors
    /// Why the list cannot be used. It reads after the name of the list.
    pub(super) fn read(list: &CertificateRevocationList<'_>) -> Result<Self, String> {
        let mut content = Self::default();
        for extension in list.extensions() {
            match extension.parsed_extension() {
                ParsedExtension::IssuingDistributionPoint(point) if point.indirect_crl => {
                    return Err(
                        "is an indirect CRL, which is not supported. Use a CRL that the issuing CA signs \
                         itself"
                            .to_owned(),
                    );
                }
                ParsedExtension::IssuingDistributionPoint(point) => {
                    content.part = extension.value.to_vec();
                    if let Some(DistributionPointName::FullName(names)) = &point.distribution_point {
                        content.place = names.iter().find_map(uri).map(str::to_owned);
                    }
                }
                _ if extension.oid == OID_X509_EXT_DELTA_CRL_INDICATOR => {
                    let (_, base) = Integer::from_der(extension.value).map_err(
                        |_| "is a delta CRL without a valid base CRL number. Publish it again on the CA",
                    )?;
                    content.base = Some(BigUint::from_bytes_be(base.as_ref()));
                }
                ParsedExtension::AuthorityKeyIdentifier(_) | ParsedExtension::CRLNumber(_) => {}
                _ if extension.critical => {
                    return Err(format!(
                        "has the critical extension {}, which is not supported. Publish the CRL without \
                         that extension",
                        extension.oid
                    ));
                }
                _ => {}
            }
        }
        for revoked in list.iter_revoked_certificates() {
            let entry = match revoked.reason_code() {
                Some((_, ReasonCode::CertificateHold)) => Entry::OnHold,
                Some((_, ReasonCode::RemoveFromCRL)) if content.base.is_some() => Entry::Released,
                _ => Entry::Revoked,
            };
            content.entries.insert(revoked.raw_serial().into(), entry);
        }
        Ok(content)
    }
}

/// The lists in a file, DER. The file may have DER and PEM in any order, as `cat` of several files has.
pub(super) fn lists_in(mut file: &[u8]) -> Result<Vec<Vec<u8>>, String> {
    let mut lists = Vec::new();
    while !file.is_empty() {
        // A sequence of more than 127 bytes. No text begins like that.
        let rest = if let [0x30, 0x81..=0x84, ..] = file {
            let (rest, _) = Any::from_der(file).map_err(
                |_| "a revocation list (CRL) in the file is incomplete. Copy it from the CA again",
            )?;
            lists.push(file[..file.len() - rest.len()].to_vec());
            rest
        } else {
            let end = file.windows(PEM_END.len()).position(|window| window == PEM_END);
            let (text, rest) = file.split_at(end.map_or(file.len(), |at| at + PEM_END.len()));
            for der in CertificateRevocationListDer::pem_slice_iter(text) {
                lists.push(
                    der.map_err(|error| {
                        format!(
                            "the file is not valid PEM ({error}). Copy the revocation list from the CA again"
                        )
                    })?
                    .to_vec(),
                );
            }
            rest
        };
        file = rest.trim_ascii_start();
    }
    Ok(lists)
}
