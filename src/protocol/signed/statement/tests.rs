use std::collections::BTreeSet;
use std::fmt::Debug;

use serde::de::DeserializeOwned;

use super::*;
use crate::signed::receipt;
use crate::tls::CertificateFault;
use crate::tls::ca::CA_CERTIFICATE_FILE;
use crate::tls::testing::TestCa;

pub(in crate::signed) fn trust(ca: &TestCa) -> TrustAnchors {
    TrustAnchors::from_pem_file(&ca.place("ca").join(CA_CERTIFICATE_FILE)).unwrap()
}

pub(in crate::signed) fn signed_hash<T: Statement>(statement: &T, certificates: &[Vec<u8>]) -> String {
    let bytes = signed_bytes(statement, certificates);
    let hash = aws_lc_rs::digest::digest(&aws_lc_rs::digest::SHA256, &bytes);
    data_encoding::HEXLOWER.encode(hash.as_ref())
}

/// Checks what must hold for every kind of statement. `changes` must change every field in JSON but `tag`,
/// for which the label stands.
pub(in crate::signed) fn check_kind<T>(sign: impl Fn(&Tls) -> Signed<T>, tag: &str, changes: &[fn(&mut T)])
where
    T: Statement + Clone + Debug + PartialEq + Serialize + DeserializeOwned,
{
    let (ours, theirs) = (TestCa::new("acme"), TestCa::new("acme"));
    let (trust, tls) = (trust(&ours), ours.tls(Role::Node, "1"));
    let good = sign(&tls);
    good.verify(&trust).unwrap();

    let json = serde_json::to_value(&good).unwrap();
    let back: Signed<T> = serde_json::from_value(json.clone()).unwrap();
    assert_eq!(back, good);
    back.verify(&trust).unwrap();
    let mut more = json.clone();
    more["owner"] = "stranger".into();
    serde_json::from_value::<Signed<T>>(more).expect_err("a field that is not signed");

    let mut unchanged: BTreeSet<String> = json.as_object().unwrap().keys().cloned().collect();
    for (number, change) in changes.iter().enumerate() {
        let mut changed = good.clone();
        change(&mut changed.statement);
        let changed_json = serde_json::to_value(&changed).unwrap();
        unchanged.retain(|field| json[field] == changed_json[field]);
        changed.verify(&trust).expect_err(&format!("change {number}"));
    }
    let unsigned: BTreeSet<_> = ["signature", "certificates", tag].map(str::to_owned).into();
    assert_eq!(&unchanged | &unsigned, unsigned, "every signed field was changed");

    let broken = |what: &str, change: &dyn Fn(&mut Signed<T>)| {
        let mut changed = good.clone();
        change(&mut changed);
        changed.verify(&trust).expect_err(what);
    };
    for at in 0..good.signature.len() {
        broken("signature", &|signed| signed.signature[at] ^= 1);
    }
    for at in (0..good.certificates[0].len()).step_by(8) {
        broken("certificate", &|signed| signed.certificates[0][at] ^= 1);
    }
    broken("one more certificate", &|signed| signed.certificates.push(vec![1]));
    broken("many more certificates", &|signed| signed.certificates.resize(CERTIFICATES_MAX + 1, vec![1]));
    broken("no certificate", &|signed| signed.certificates.clear());
    broken("another label", &|signed| {
        let unlabelled = |certificates: &[Vec<u8>]| signed_bytes(&good.statement, certificates);
        signed.signature = tls.sign(|own| unlabelled(own)[4 + T::LABEL.len()..].to_vec()).unwrap().0;
    });

    let error = sign(&theirs.tls(Role::Node, "1")).verify(&trust).unwrap_err().to_string();
    let unknown = TlsError::Peer(CertificateFault::UnknownAuthority).to_string();
    assert!(error.ends_with(&unknown), "{error}");
    let error = sign(&ours.tls(Role::Auditor, "eve")).verify(&trust).unwrap_err();
    assert!(matches!(error, StatementError::SignerNotANode { .. }), "{error}");
}

#[test]
fn a_node_does_not_sign_for_another_cluster_or_node() {
    let ca = TestCa::new("acme");
    let forge = |change: fn(&mut receipt::EscrowStatement)| {
        let mut statement = receipt::tests::statement();
        change(&mut statement);
        Signed::new(statement, &ca.tls(Role::Node, "1")).unwrap().verify(&trust(&ca)).unwrap_err()
    };
    let error = forge(|statement| statement.cluster_name = "other".parse().unwrap());
    assert!(matches!(error, StatementError::SignerNotANode { .. }), "{error}");
    let error = forge(|statement| statement.node = "spiffe://acme/node/2".parse().unwrap());
    assert!(matches!(error, StatementError::OtherSigner { .. }), "{error}");
}
