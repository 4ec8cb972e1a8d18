use strongroom_values::ids::Role;
use uuid::Uuid;

use super::*;
use crate::clock::unix_now;
use crate::signed::statement::tests::{check_kind, trust};
use crate::tls::ca::{CA_CERTIFICATE_FILE, IssueRequest, Issued, Validity};
use crate::tls::testing::{TestCa, escrow_statement};

fn sign(tls: &Tls) -> Receipt {
    Receipt::new(escrow_statement(tls), tls).unwrap()
}

/// The statement of node 1 of cluster `acme` about a key that was escrowed just now.
pub(in crate::signed) fn statement() -> EscrowStatement {
    sign(&TestCa::new("acme").tls(Role::Node, "1")).statement
}

#[test]
fn a_receipt_verifies_with_the_ca_alone_unless_any_field_is_changed() {
    let changes: [fn(&mut EscrowStatement); 12] = [
        |receipt| receipt.cluster = ClusterId(Uuid::from_u128(0xc2)),
        |receipt| receipt.cluster_name = "other".parse().unwrap(),
        |receipt| receipt.term += 1,
        |receipt| receipt.index += 1,
        |receipt| receipt.machine = "PC-0002".parse().unwrap(),
        |receipt| receipt.volume = "D:".parse().unwrap(),
        |receipt| receipt.key_id = KeyId(Uuid::from_u128(0x1235)),
        |receipt| receipt.fingerprint.0[31] ^= 1,
        |receipt| receipt.at.0 += 1,
        |receipt| receipt.already_escrowed = true,
        |receipt| receipt.node = "spiffe://acme/node/2".parse().unwrap(),
        // The same letters, divided differently.
        |receipt| {
            receipt.machine = "PC-0001C".parse().unwrap();
            receipt.volume = ":".parse().unwrap();
        },
    ];
    check_kind(|tls| sign(tls).into(), "", &changes);
}

#[test]
fn a_receipt_does_not_verify_if_a_field_differs_from_its_copy() {
    let ca = TestCa::new("acme");
    let good = sign(&ca.tls(Role::Node, "1"));
    good.verify(&trust(&ca)).unwrap();
    let changes: [fn(&mut Receipt); 3] = [
        |receipt| receipt.index += 1,
        |receipt| receipt.statement.index += 1,
        |receipt| (receipt.index, receipt.statement.index) = (7, 7),
    ];
    for change in changes {
        let mut changed = good.clone();
        change(&mut changed);
        assert!(matches!(changed.verify(&trust(&ca)), Err(StatementError::Unverified(_))));
    }
}

#[test]
fn the_json_form_has_exactly_the_fields_of_the_contract() {
    let receipt = sign(&TestCa::new("acme").tls(Role::Node, "1"));
    assert_eq!(receipt.node.to_string(), "spiffe://acme/node/1");
    assert_eq!(receipt.position(), LogPosition { term: 3, index: 42 });
    let json = serde_json::to_value(&receipt).unwrap();
    let mut fields: Vec<_> = json.as_object().unwrap().keys().map(String::as_str).collect();
    fields.sort_unstable();
    let expected = "already_escrowed at certificates cluster cluster_name fingerprint index key_id machine node \
                    signature term volume";
    assert_eq!(fields, expected.split_whitespace().collect::<Vec<_>>());
    assert_eq!(json["fingerprint"], "07".repeat(32));
    assert!(json["at"].as_str().unwrap().ends_with(".123Z"), "{}", json["at"]);
    assert!(json["certificates"][0].as_str().unwrap().starts_with("MII"), "DER in base64");

    for (field, value) in [
        ("at", "yesterday"),
        ("at", "1969-12-31T23:59:59Z"),
        ("fingerprint", "07"),
        ("fingerprint", "not hex"),
        ("signature", "%"),
        ("node", "spiffe://acme/king/1"),
    ] {
        let mut json = json.clone();
        json[field] = value.into();
        serde_json::from_value::<Receipt>(json).expect_err(field);
    }
}

#[test]
fn a_receipt_outlives_its_signer_s_certificate_but_not_the_other_way_round() {
    let ca = TestCa::new("acme");
    let now = unix_now();
    let tls = ca.tls(Role::Node, "1");
    let sign = |at: u64, already_escrowed: bool| {
        let statement =
            EscrowStatement { already_escrowed, at: Timestamp(at * 1_000), ..escrow_statement(&tls) };
        Receipt::new(statement, &tls).unwrap().verify(&trust(&ca))
    };
    sign(now, false).unwrap();
    // Escrowed before the certificate was made: only the receipt of a repeated escrow may say so.
    let year = 365 * 24 * 3600;
    let error = sign(now - year, false).unwrap_err().to_string();
    assert!(error.contains("is not valid before"), "{error}");
    sign(now - year, true).unwrap();
    // Escrowed after the certificate ended: nobody can have signed that.
    for already_escrowed in [false, true] {
        let error = sign(tls.expires_at() + 1, already_escrowed).unwrap_err().to_string();
        assert!(error.contains("expired at"), "{error}");
    }
}

#[test]
fn a_receipt_of_a_certificate_that_has_expired_since_still_verifies() {
    let ca = TestCa::new("acme");
    let now = unix_now();
    let validity = Some(Validity::Between { not_before: now - 100, not_after: now - 50 });
    let expired =
        ca.authority.issue(IssueRequest { validity, ..IssueRequest::new(Role::Node, "1") }).unwrap();
    signed_with(&expired, Timestamp((now - 60) * 1_000)).verify(&trust(&ca)).unwrap();
    signed_with(&expired, Timestamp((now - 40) * 1_000)).verify(&trust(&ca)).unwrap_err();
}

/// A receipt signed with a certificate that a running node could not have loaded.
fn signed_with(issued: &Issued, at: Timestamp) -> Receipt {
    use aws_lc_rs::rand::SystemRandom;
    use aws_lc_rs::signature::{ECDSA_P256_SHA256_ASN1_SIGNING, EcdsaKeyPair};
    let pem = |text: &str| x509_parser::pem::parse_x509_pem(text.as_bytes()).unwrap().1.contents;
    let key = pem(issued.key_pem.expose_text().unwrap());
    let key = EcdsaKeyPair::from_pkcs8(&ECDSA_P256_SHA256_ASN1_SIGNING, &key).unwrap();
    let statement = EscrowStatement { at, ..statement() };
    let certificates = vec![pem(&issued.cert_pem)];
    let bytes = crate::signed::statement::signed_bytes(&statement, &certificates);
    let signature = key.sign(&SystemRandom::new(), &bytes).unwrap().as_ref().to_vec();
    Signed { statement, signature, certificates, proof: Vec::new() }.into()
}

/// A receipt of version 1 and its CA. They were made once, and the private keys were never kept. Receipts on
/// devices must verify for as long as there are devices.
#[test]
fn a_receipt_of_the_first_version_still_verifies() {
    let receipt: Receipt = serde_json::from_str(include_str!("testdata/v1.json")).unwrap();
    let dir = tempfile::tempdir().unwrap();
    let bundle = dir.path().join(CA_CERTIFICATE_FILE);
    std::fs::write(&bundle, include_str!("testdata/ca.crt")).unwrap();
    receipt.verify(&TrustAnchors::from_pem_file(&bundle).unwrap()).unwrap();
    assert_eq!(serde_json::to_string_pretty(&receipt).unwrap() + "\n", include_str!("testdata/v1.json"));
}
