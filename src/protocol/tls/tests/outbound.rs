//! Which certificates of other people's servers are accepted, and what a refusal says.

use rcgen::{
    BasicConstraints, Certificate, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    date_time_ymd,
};
use rustls::ServerConfig;
use rustls::pki_types::PrivatePkcs8KeyDer;
use rustls::sign::{CertifiedKey, SingleCertAndKey};

use super::*;
use crate::tls::verifier::provider;

const HOST: &str = "dc1.corp.example";

type Change = fn(&mut CertificateParams);

fn params(subject: &str, change: Change) -> CertificateParams {
    let mut params = CertificateParams::new([HOST.to_owned()]).unwrap();
    params.distinguished_name.push(DnType::CommonName, subject);
    change(&mut params);
    params
}

fn as_ca(params: &mut CertificateParams) {
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
}

/// Connects to a server that shows `certificate` and signs with `key`, trusting a file with the content `ca`.
async fn connect(ca: &[u8], certificate: &Certificate, key: &KeyPair) -> Result<(), String> {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), ca).unwrap();
    let connector = https_connector(Some(file.path())).map_err(|error| error.to_string())?;
    let key = provider().key_provider.load_private_key(PrivatePkcs8KeyDer::from(key.serialize_der()).into());
    let shown = SingleCertAndKey::from(CertifiedKey::new(vec![certificate.der().clone()], key.unwrap()));
    let config =
        ServerConfig::builder_with_provider(provider().clone()).with_safe_default_protocol_versions();
    let config = config.unwrap().with_no_client_auth().with_cert_resolver(Arc::new(shown));
    let (near, far) = tokio::io::duplex(64 * 1024);
    let server = TlsAcceptor::from(Arc::new(config)).accept(far);
    let (client, _) = tokio::join!(connector.connect(HOST.try_into().unwrap(), near), server);
    client.map(drop).map_err(|error| connection_error(&error, "directory.ca"))
}

#[tokio::test]
async fn a_ca_file_is_read_as_pem_in_any_encoding_or_as_der() {
    let (ca_key, key) = (KeyPair::generate().unwrap(), KeyPair::generate().unwrap());
    let ca = params("CA", as_ca).self_signed(&ca_key).unwrap();
    let own = params(HOST, |_| ()).signed_by(&key, &Issuer::new(params("CA", as_ca), &ca_key)).unwrap();
    let windows = format!("\u{feff}{}", ca.pem().replace('\n', "\r\n"));
    let utf16: Vec<u8> = windows.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for content in [ca.pem().as_bytes(), windows.as_bytes(), &utf16, ca.der()] {
        connect(content, &own, &key).await.unwrap();
    }
    for content in [&b""[..], b"no certificate"] {
        assert!(connect(content, &own, &key).await.unwrap_err().contains("contains no certificate"));
    }
}

#[tokio::test]
async fn a_self_signed_certificate_is_trusted_only_if_it_is_in_the_file_and_the_server_has_its_key() {
    let (key, other_key) = (KeyPair::generate().unwrap(), KeyPair::generate().unwrap());
    let own = params(HOST, as_ca).self_signed(&key).unwrap();
    connect(own.der(), &own, &key).await.unwrap();
    assert!(connect(own.der(), &own, &other_key).await.is_err());
    let namesake = params(HOST, as_ca).self_signed(&other_key).unwrap();
    assert_eq!(
        connect(own.der(), &namesake, &other_key).await.unwrap_err(),
        "the server's certificate is self-signed or a CA certificate. Add the certificate itself to directory.ca"
    );
}

#[tokio::test]
async fn each_fault_is_one_sentence_whether_the_file_has_the_ca_or_the_certificate_itself() {
    let (ca_key, key) = (KeyPair::generate().unwrap(), KeyPair::generate().unwrap());
    let (ca, issuer) =
        (params("CA", as_ca).self_signed(&ca_key).unwrap(), Issuer::new(params("CA", as_ca), &ca_key));
    let faults: [(Change, &str); 5] = [
        (|params| params.not_after = date_time_ymd(2020, 1, 2), "expired at 2020-01-02T00:00:00Z. Renew it"),
        (|params| params.not_before = date_time_ymd(3000, 1, 2), "is not valid before 3000-01-02"),
        (|params| params.subject_alt_names.clear(), "has no DNS name"),
        (|params| *params = CertificateParams::new(["dc2".to_owned()]).unwrap(), "is for another host name"),
        (
            |params| params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth],
            "does not allow server authentication",
        ),
    ];
    for (change, expected) in faults {
        let own = params(HOST, change).signed_by(&key, &issuer).unwrap();
        for trusted in [&ca, &own] {
            let error = connect(trusted.der(), &own, &key).await.unwrap_err();
            assert!(error.starts_with(&format!("the server's certificate {expected}")), "{error}");
        }
    }
    let stranger = params(HOST, |_| ()).self_signed(&key).unwrap();
    assert!(connect(ca.der(), &stranger, &key).await.unwrap_err().contains("not issued by a trusted CA"));
}
