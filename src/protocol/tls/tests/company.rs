//! CAs of companies: renewed with a new key under their old name, with other kinds of keys, and with a
//! revocation list for each part of their certificates.

use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, CrlDistributionPoint,
    CrlIssuingDistributionPoint, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer,
    KeyIdMethod, KeyPair, KeyUsagePurpose, PKCS_ECDSA_P256_SHA256, RevokedCertParams, SanType, SerialNumber,
    SignatureAlgorithm,
};
use tempfile::TempDir;
use time::OffsetDateTime;

use super::*;
use crate::tls::files;

const DAY: u64 = 24 * 3600;

/// A CA that this program did not make.
pub(super) struct CompanyCa {
    params: CertificateParams,
    pub(super) key: KeyPair,
    pub(super) pem: String,
}

fn date(seconds: u64) -> OffsetDateTime {
    OffsetDateTime::from_unix_timestamp(i64::try_from(seconds).unwrap()).unwrap()
}

fn ca_params(name: &str) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, name);
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    params
}

impl CompanyCa {
    pub(super) fn new(name: &str) -> Self {
        Self::signing_with(name, &PKCS_ECDSA_P256_SHA256)
    }

    fn signing_with(name: &str, algorithm: &'static SignatureAlgorithm) -> Self {
        Self::of(ca_params(name), KeyPair::generate_for(algorithm).unwrap())
    }

    fn of(params: CertificateParams, key: KeyPair) -> Self {
        let pem = params.self_signed(&key).unwrap().pem();
        Self { params, key, pem }
    }

    pub(super) fn issuer(&self) -> Issuer<'_, &KeyPair> {
        Issuer::from_params(&self.params, &self.key)
    }

    /// Writes a certificate for `identity` and its key into a new directory, beside a bundle of `trusted`.
    pub(super) fn issue(
        &self,
        dir: &TempDir,
        identity: &str,
        serial: u64,
        trusted: &[&Self],
        change: impl FnOnce(&mut CertificateParams),
    ) -> TlsPaths {
        let mut params = CertificateParams::default();
        params.subject_alt_names = vec![SanType::URI(identity.try_into().unwrap())];
        params.serial_number = Some(SerialNumber::from(serial));
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages =
            vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        change(&mut params);
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).unwrap();
        let certificate = params.signed_by(&key, &self.issuer()).unwrap();
        let dir = tempfile::tempdir_in(dir.path()).unwrap().keep();
        let paths = TlsPaths::profile(&dir);
        write(&paths.cert, certificate.pem().as_bytes());
        files::create(&paths.key, key.serialize_pem().as_bytes(), files::PRIVATE_MODE).unwrap();
        write(&paths.ca, bundle(trusted).as_bytes());
        paths
    }

    pub(super) fn client(&self, dir: &TempDir, serial: u64, trusted: &[&Self]) -> Tls {
        let identity = format!("spiffe://acme/agent/PC-{serial}");
        Tls::load(self.issue(dir, &identity, serial, trusted, |_| ())).unwrap()
    }

    /// A revocation list, of all certificates or of those that name the distribution point `scope`.
    pub(super) fn list(&self, number: u64, revoked: &[u64], scope: Option<&str>) -> Vec<u8> {
        let now = unix_now();
        let params = CertificateRevocationListParams {
            this_update: date(now - DAY),
            next_update: date(now + DAY),
            crl_number: SerialNumber::from(number),
            issuing_distribution_point: scope.map(|uri| CrlIssuingDistributionPoint {
                distribution_point: CrlDistributionPoint { uris: vec![uri.to_owned()] },
                scope: None,
            }),
            revoked_certs: revoked
                .iter()
                .map(|serial| RevokedCertParams {
                    serial_number: SerialNumber::from(*serial),
                    revocation_time: date(now - DAY),
                    reason_code: None,
                    invalidity_date: None,
                })
                .collect(),
            key_identifier_method: KeyIdMethod::Sha256,
        };
        params.signed_by(&self.issuer()).unwrap().pem().unwrap().into_bytes()
    }
}

fn bundle(authorities: &[&CompanyCa]) -> String {
    authorities.iter().map(|authority| authority.pem.as_str()).collect()
}

/// Whether the node accepts the client. Any refusal but for a revocation is a failure.
pub(super) async fn takes(node: &Tls, client: &Tls) -> bool {
    match connect(node, client, ExpectedPeer::AnyNode).await.server {
        Ok(_) => true,
        Err(TlsError::Peer(CertificateFault::Revoked)) => false,
        Err(other) => panic!("{other}"),
    }
}

#[tokio::test]
async fn a_ca_renewed_with_a_new_key_is_believed_beside_the_old_one_each_with_its_own_list() {
    let dir = tempfile::tempdir().unwrap();
    let (old, new) = (CompanyCa::new("Corp CA"), CompanyCa::new("Corp CA"));
    let both = [&old, &new];
    let mut paths = new.issue(&dir, "spiffe://acme/node/1", 1, &both, |_| ());
    let lists = dir.path().join("lists.pem");
    paths.crl = RevocationFile::Required(lists.clone());
    // A serial number on the list of one CA does not concern the other.
    write(&lists, &[old.list(1, &[7], None), new.list(1, &[8], None)].concat());
    let node = Tls::load(paths.clone()).unwrap();
    for (authority, serial, taken) in [(&old, 7, false), (&old, 8, true), (&new, 7, true), (&new, 8, false)] {
        let client = authority.client(&dir, serial, &both);
        assert_eq!(takes(&node, &client).await, taken, "{serial}");
    }
    assert_eq!(node.problems(), []);

    write(&lists, &new.list(2, &[8], None));
    assert!(node.reload().unwrap());
    assert!(!takes(&node, &old.client(&dir, 7, &both)).await, "the old key's list stays in force");
    assert_eq!(problems_with(&node, "is missing from its file"), 1);
    let started = Tls::load(paths.clone()).unwrap();
    assert_eq!(
        problems_with(&started, "there is no revocation list of the CA CN=Corp CA"),
        1,
        "of the old key"
    );

    // The old CA is removed, and its list stays in the file for a while.
    write(&lists, &[old.list(1, &[7], None), new.list(2, &[8], None)].concat());
    write(&paths.ca, new.pem.as_bytes());
    assert!(node.reload().unwrap());
    assert_eq!(problems_with(&node, "is not used"), 1);
    assert!(!takes(&node, &new.client(&dir, 8, &both)).await);
    let outcome = connect(&node, &old.client(&dir, 8, &both), ExpectedPeer::AnyNode).await;
    assert_eq!(outcome.server_fault(), CertificateFault::UnknownAuthority);
}

#[tokio::test]
async fn a_ca_for_agents_only_vouches_for_no_other_role() {
    let dir = tempfile::tempdir().unwrap();
    let (own, company) = (CompanyCa::new("Cluster CA"), CompanyCa::new("Corp CA"));
    let paths = own.issue(&dir, "spiffe://acme/node/1", 1, &[&own], |_| ());
    let node = Tls::load(paths.clone()).unwrap();
    write(&paths.agent_ca(), company.pem.as_bytes());
    assert!(node.reload().unwrap());

    let both = [&own, &company];
    for (authority, is_self_named) in [(&company, true), (&own, false)] {
        let agent = connect(&node, &authority.client(&dir, 7, &both), ExpectedPeer::AnyNode).await;
        assert_eq!(agent.server.unwrap().device.is_some(), is_self_named);
    }
    for other in ["helpdesk-advanced/mallory", "officer/mallory", "self-service/CORP/ada", "node/2"] {
        let paths = company.issue(&dir, &format!("spiffe://acme/{other}"), 8, &both, |_| ());
        let outcome = connect(&node, &Tls::load(paths).unwrap(), ExpectedPeer::AnyNode).await;
        assert_eq!(outcome.server_fault(), CertificateFault::UnknownAuthority, "{other}");
    }

    // In both files it would vouch for every role.
    write(&paths.ca, bundle(&both).as_bytes());
    let error = Tls::load(paths).unwrap_err().to_string();
    assert!(error.contains("is trusted for every role"), "{error}");
}

#[tokio::test]
async fn a_name_with_an_apostrophe_or_in_another_script_is_encoded_in_the_certificate() {
    let dir = tempfile::tempdir().unwrap();
    let authority = CompanyCa::new("Corp CA");
    let load = |identity: &str| Tls::load(authority.issue(&dir, identity, 1, &[&authority], |_| ())).unwrap();
    let (node, client) =
        (load("spiffe://acme/node/1"), load("spiffe://acme/self-service/CORP/o%27n%C3%A9ill"));
    let peer = connect(&node, &client, ExpectedPeer::AnyNode).await.server.unwrap();
    assert_eq!(peer.identity.name.as_str(), "CORP/o'néill");
}

#[tokio::test]
async fn a_new_key_that_the_old_one_vouches_for_is_believed_until_the_old_one_revokes_it() {
    let dir = tempfile::tempdir().unwrap();
    let (old, new) = (CompanyCa::new("Corp CA"), CompanyCa::new("Corp CA"));
    let mut cross_signed = ca_params("Corp CA");
    cross_signed.serial_number = Some(SerialNumber::from(70));
    let cross_signed = cross_signed.signed_by(&new.key, &old.issuer()).unwrap().pem();
    let client = |serial: u64| {
        let paths = new.issue(&dir, "spiffe://acme/agent/PC-0001", serial, &[&old, &new], |_| ());
        let own = std::fs::read_to_string(&paths.cert).unwrap();
        write(&paths.cert, (own + &cross_signed).as_bytes());
        Tls::load(paths).unwrap()
    };
    let (kept, revoked) = (client(7), client(8));
    let mut paths = old.issue(&dir, "spiffe://acme/node/1", 1, &[&old], |_| ());
    let own = std::fs::read_to_string(&paths.cert).unwrap();
    // Its own chain includes the new key, so that list counts.
    write(&paths.cert, (own + &cross_signed).as_bytes());
    let lists = dir.path().join("lists.pem");
    paths.crl = RevocationFile::Required(lists.clone());
    write(&lists, &[old.list(1, &[7], None), new.list(1, &[8], None)].concat());
    let node = Tls::load(paths).unwrap();
    assert!(takes(&node, &kept).await);
    assert!(!takes(&node, &revoked).await);

    write(&lists, &[old.list(2, &[70], None), new.list(1, &[8], None)].concat());
    assert!(node.reload().unwrap());
    assert!(!takes(&node, &kept).await);
}

#[tokio::test]
async fn that_a_ca_has_expired_is_said_also_beside_the_one_that_it_was_renewed_as() {
    let dir = tempfile::tempdir().unwrap();
    let now = unix_now();
    let mut expired = ca_params("Corp CA");
    expired.not_after = date(now - DAY);
    let old = CompanyCa::of(expired, KeyPair::generate().unwrap());
    let new = CompanyCa::new("Corp CA");
    let trust = TrustAnchors::from_pem(Path::new("ca.crt"), bundle(&[&old, &new]).as_bytes()).unwrap();
    let paths = old.issue(&dir, "spiffe://acme/agent/PC-0001", 7, &[&old], |_| ());
    let chain = credentials::certificates(&paths.cert, &std::fs::read(&paths.cert).unwrap()).unwrap();
    let fault = trust.verify(&chain, trust::Purpose::Client, now).unwrap_err();
    assert_eq!(fault, CertificateFault::AuthorityExpired);
}

#[test]
fn a_bundle_takes_in_the_ca_that_another_one_was_renewed_as() {
    let dir = tempfile::tempdir().unwrap();
    let (old, new) = (CompanyCa::new("Corp CA"), CompanyCa::new("Corp CA"));
    let [path, old_file, new_file] = ["ca.crt", "old.crt", "new.crt"].map(|name| dir.path().join(name));
    write(&path, old.pem.as_bytes());
    write(&old_file, old.pem.as_bytes());
    write(&new_file, new.pem.as_bytes());
    assert_eq!(change_bundle(&path, std::slice::from_ref(&new_file), &[]).unwrap().authorities.len(), 2);
    assert!(change_bundle(&path, &[], &[old_file]).unwrap().changed);
    let left = TrustAnchors::from_pem_file(&path).unwrap();
    assert!(left.certificates().eq(TrustAnchors::from_pem_file(&new_file).unwrap().certificates()));
}

#[tokio::test]
async fn revocation_lists_may_be_signed_as_certificates_may() {
    for algorithm in [
        &rcgen::PKCS_ECDSA_P384_SHA384,
        &rcgen::PKCS_ECDSA_P521_SHA256,
        &rcgen::PKCS_ECDSA_P521_SHA512,
        &rcgen::PKCS_ED25519,
    ] {
        let dir = tempfile::tempdir().unwrap();
        let authority = CompanyCa::signing_with("Corp CA", algorithm);
        let mut paths = authority.issue(&dir, "spiffe://acme/node/1", 1, &[&authority], |_| ());
        let list = dir.path().join("list.pem");
        write(&list, &authority.list(1, &[7], None));
        paths.crl = RevocationFile::Required(list);
        let node = Tls::load(paths).unwrap_or_else(|error| panic!("{algorithm:?}: {error}"));
        assert!(!takes(&node, &authority.client(&dir, 7, &[&authority])).await, "{algorithm:?}");
        assert!(takes(&node, &authority.client(&dir, 8, &[&authority])).await, "{algorithm:?}");
    }
}

#[test]
fn a_revocation_list_with_a_signature_that_cannot_be_verified_is_told_from_a_false_one() {
    use rustls::pki_types::pem::PemObject;
    let dir = tempfile::tempdir().unwrap();
    let authority = CompanyCa::new("Corp CA");
    let mut paths = authority.issue(&dir, "spiffe://acme/node/1", 1, &[&authority], |_| ());
    let list = authority.list(1, &[7], None);
    let der = rustls::pki_types::CertificateRevocationListDer::from_pem_slice(&list).unwrap();
    // As if it was signed by ecdsa-with-SHA224 and not by ecdsa-with-SHA256.
    let (sha256, sha224) = ([0x2a, 0x86, 0x48, 0xce, 0x3d, 4, 3, 2], [0x2a, 0x86, 0x48, 0xce, 0x3d, 4, 3, 1]);
    let mut changed = der.to_vec();
    for start in 0..changed.len() - sha256.len() {
        if changed[start..].starts_with(&sha256) {
            changed[start..start + sha224.len()].copy_from_slice(&sha224);
        }
    }
    let pem = data_encoding::BASE64.encode(&changed);
    let path = dir.path().join("list.pem");
    write(&path, format!("-----BEGIN X509 CRL-----\n{pem}\n-----END X509 CRL-----\n").as_bytes());
    paths.crl = RevocationFile::Required(path);
    let error = Tls::load(paths).unwrap_err().to_string();
    assert!(error.contains("1.2.840.10045.4.3.1") && error.contains("not supported"), "{error}");
    assert!(!error.contains("does not have a valid signature"), "{error}");
}

#[tokio::test]
async fn a_revocation_list_is_replaced_only_by_one_for_the_same_distribution_point() {
    let dir = tempfile::tempdir().unwrap();
    let authority = CompanyCa::new("Corp CA");
    let (one, two) = (Some("http://corp.example/1.crl"), Some("http://corp.example/2.crl"));
    let mut paths = authority.issue(&dir, "spiffe://acme/node/1", 1, &[&authority], |_| ());
    let lists = dir.path().join("lists.pem");
    paths.crl = RevocationFile::Required(lists.clone());
    write(&lists, &[authority.list(1, &[7], one), authority.list(1, &[8], two)].concat());
    let node = Tls::load(paths).unwrap();
    let clients = [7, 8, 9].map(|serial| authority.client(&dir, serial, &[&authority]));
    let taken = async || {
        let mut taken = [false; 3];
        for (taken, client) in taken.iter_mut().zip(&clients) {
            *taken = takes(&node, client).await;
        }
        taken
    };
    assert_eq!(taken().await, [false, false, true], "both count");

    write(&lists, &authority.list(2, &[9], one));
    assert!(node.reload().unwrap());
    assert_eq!(taken().await, [true, false, false], "the first was replaced, the second is kept");
    assert_eq!(problems_with(&node, "http://corp.example/2.crl"), 1, "{:?}", node.problems());

    write(&lists, &[authority.list(2, &[9], one), authority.list(2, &[], two)].concat());
    assert!(node.reload().unwrap());
    assert_eq!(taken().await, [true, true, false]);
    assert_eq!(node.problems(), []);
}

#[tokio::test]
async fn the_web_port_takes_a_persons_expired_or_revoked_certificate_for_none() {
    let (dir, ca) = (tempfile::tempdir().unwrap(), CompanyCa::new("Corp CA"));
    let paths = ca.issue(&dir, "spiffe://acme/node/1", 1, &[&ca], |params| {
        params.subject_alt_names.push(SanType::DnsName("portal.example".try_into().unwrap()));
    });
    write(paths.crl.path().unwrap(), &ca.list(1, &[7], None));
    let web = WebTls { node: Tls::load(paths).unwrap(), certificate: None, device_ca: None };
    // The outcome says whether the connection has a certificate, unless it is refused.
    for (holder, serial, has_expired, outcome) in [
        ("helpdesk/ada", 6, false, Some(true)),
        ("helpdesk/ada", 6, true, Some(false)),
        ("helpdesk/ada", 7, false, Some(false)),
        ("agent/PC-1", 6, true, None),
        ("agent/PC-1", 7, false, None),
    ] {
        let own = ca.issue(&dir, &format!("spiffe://acme/{holder}"), serial, &[&ca], |params| {
            params.not_after = date(if has_expired { unix_now() - DAY } else { unix_now() + DAY });
        });
        let browser = client_connector(Some(&own.ca), Some((&own.cert, &own.key))).unwrap();
        let (at_server, at_client) = loopback().await;
        let call = async {
            let mut stream = browser.connect("portal.example".try_into().unwrap(), at_client).await.unwrap();
            // Until the server hangs up.
            stream.read_u8().await.ok();
        };
        let serve =
            async { web.accept(at_server).await.ok().map(|(_, certificate, _)| certificate.is_some()) };
        let (served, ()) = Box::pin(async { tokio::join!(serve, call) }).await;
        assert_eq!(served, outcome, "{holder}, {serial}");
    }
}
