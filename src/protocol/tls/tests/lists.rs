//! Revocation lists in DER, delta lists, and the lists of the cluster's state.

use rcgen::SigningKey as _;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use x509_parser::prelude::{FromDer as _, X509Certificate};

use super::company::{CompanyCa, takes};
use super::*;

const COMPROMISED: u8 = 1;
const ON_HOLD: u8 = 6;
const RELEASED: u8 = 8;

fn der(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
    let content = parts.concat();
    let [high, low] = u16::try_from(content.len()).unwrap().to_be_bytes();
    let header = match (high, low) {
        (0, ..0x80) => vec![tag, low],
        (0, _) => vec![tag, 0x81, low],
        _ => vec![tag, 0x82, high, low],
    };
    [header, content].concat()
}

/// A list in DER with serial numbers and their reasons; with `base`, a delta list. rcgen cannot make those.
fn list(ca: &CompanyCa, number: u8, base: Option<u8>, entries: &[(u8, u8)]) -> Vec<u8> {
    let extension = |id: u8, critical: &[u8], value: &[u8]| {
        der(0x30, &[&[6, 3, 0x55, 0x1d, id], critical, &der(4, &[value])])
    };
    let (algorithm, time) =
        (der(0x30, &[&[6, 8, 0x2a, 0x86, 0x48, 0xce, 0x3d, 4, 3, 2]]), der(0x17, &[b"250101000000Z"]));
    let entry = |&(serial, reason): &(u8, u8)| {
        der(0x30, &[&[2, 1, serial], &time, &der(0x30, &[&extension(21, &[], &[10, 1, reason])])])
    };
    let entries = der(0x30, &[&entries.iter().flat_map(entry).collect::<Vec<_>>()]);
    let delta = base.map(|base| extension(27, &[1, 1, 0xff], &[2, 1, base])).unwrap_or_default();
    let extensions = der(0xa0, &[&der(0x30, &[&extension(20, &[], &[2, 1, number]), &delta])]);
    let certificate = CertificateDer::from_pem_slice(ca.pem.as_bytes()).unwrap();
    let (_, certificate) = X509Certificate::from_der(&certificate).unwrap();
    let content =
        der(0x30, &[&[2, 1, 1], &algorithm, certificate.subject().as_raw(), &time, &entries, &extensions]);
    der(0x30, &[&content, &algorithm, &der(3, &[&[0], &ca.key.sign(&content).unwrap()])])
}

/// The serial numbers from 7 to 9 that the node refuses.
async fn refused(node: &Tls, ca: &CompanyCa) -> Vec<u64> {
    let (dir, mut refused) = (tempfile::tempdir().unwrap(), Vec::new());
    for serial in 7..=9 {
        if !takes(node, &ca.client(&dir, serial, &[ca])).await {
            refused.push(serial);
        }
    }
    refused
}

#[tokio::test]
async fn a_delta_list_counts_until_its_base_list_is_as_new() {
    let (dir, ca) = (tempfile::tempdir().unwrap(), CompanyCa::new("Corp CA"));
    let paths = ca.issue(&dir, "spiffe://acme/node/1", 1, &[&ca], |_| ());
    let base = list(&ca, 2, None, &[(7, COMPROMISED), (8, ON_HOLD)]);
    let delta = list(&ca, 3, Some(2), &[(7, RELEASED), (8, RELEASED), (9, ON_HOLD)]);
    for (lists, expected, gaps) in [
        (vec![base.clone()], vec![7, 8], 0),
        (vec![delta.clone(), base], vec![7, 9], 0),
        (vec![delta.clone()], vec![9], 1),
        (vec![ca.list(1, &[7], None), delta.clone()], vec![7, 9], 1),
        (vec![delta, list(&ca, 4, None, &[(8, ON_HOLD)])], vec![8], 0),
    ] {
        write(paths.crl.path().unwrap(), &lists.concat());
        let node = Tls::load(paths.clone()).unwrap();
        assert_eq!((refused(&node, &ca).await, node.trust().revocation_gaps().len()), (expected, gaps));
    }
    write(paths.crl.path().unwrap(), &list(&ca, 5, None, &[(7, COMPROMISED)])[..100]);
    assert!(Tls::load(paths).unwrap_err().to_string().contains("is incomplete"));
}

#[tokio::test]
async fn a_delta_list_without_its_base_list_leaves_the_older_one_in_force() {
    let (dir, ca) = (tempfile::tempdir().unwrap(), CompanyCa::new("Corp CA"));
    let paths = ca.issue(&dir, "spiffe://acme/node/1", 1, &[&ca], |_| ());
    let (base, older) = (list(&ca, 2, None, &[(7, COMPROMISED)]), list(&ca, 3, Some(2), &[(8, ON_HOLD)]));
    let newer = list(&ca, 5, Some(4), &[(9, COMPROMISED)]);
    let state = async |node: &Tls| (refused(node, &ca).await, node.trust().revocation_gaps().len());
    write(paths.crl.path().unwrap(), &[base.clone(), older.clone()].concat());
    let node = Tls::load(paths.clone()).unwrap();
    write(paths.crl.path().unwrap(), &newer);
    node.reload().unwrap();
    assert_eq!(state(&node).await, (vec![7, 8, 9], 1));

    // After a restart, the older lists come from the state.
    let restarted = Tls::load(paths.clone()).unwrap();
    restarted.update(|replicated| replicated.lists = vec![older.into(), base.into()]).unwrap();
    assert_eq!(state(&restarted).await, (vec![7, 8, 9], 1));

    write(paths.crl.path().unwrap(), &[newer, list(&ca, 4, None, &[(7, COMPROMISED)])].concat());
    for node in [node, restarted] {
        node.reload().unwrap();
        assert_eq!(state(&node).await, (vec![7, 9], 0));
        assert_eq!(node.trust().revocation_lists().len(), 2);
    }
}

#[tokio::test]
async fn a_list_of_the_state_counts_if_it_is_newer_and_a_trusted_ca_has_signed_it() {
    let (dir, ca) = (tempfile::tempdir().unwrap(), CompanyCa::new("Corp CA"));
    let paths = ca.issue(&dir, "spiffe://acme/node/1", 1, &[&ca], |_| ());
    write(paths.crl.path().unwrap(), &list(&ca, 2, None, &[(7, COMPROMISED)]));
    let node = Tls::load(paths.clone()).unwrap();
    let forger = CompanyCa::new("Corp CA");
    for (signer, number, expected) in [(&ca, 1, [7]), (&forger, 9, [7]), (&ca, 3, [8])] {
        let stored = list(signer, number, None, &[(8, COMPROMISED)]);
        node.update(|replicated| replicated.lists = vec![stored.into()]).unwrap();
        assert_eq!(refused(&node, &ca).await, expected);
    }
    write(paths.crl.path().unwrap(), &list(&ca, 1, None, &[(9, COMPROMISED)]));
    assert!(node.reload().unwrap());
    assert_eq!((refused(&node, &ca).await, node.problems()), (vec![8], vec![]), "an old file is no fault");
}

#[test]
fn a_delta_list_is_stored_only_behind_a_base_list_that_is_new_enough() {
    let (dir, ca) = (tempfile::tempdir().unwrap(), CompanyCa::new("Corp CA"));
    let node = Tls::load(ca.issue(&dir, "spiffe://acme/node/1", 1, &[&ca], |_| ())).unwrap();
    let signed = |number, base| node.signed_list(&list(&ca, number, base, &[(7, COMPROMISED)])).unwrap();
    let fits = |base| signed(5, Some(4)).has_base_in(&[signed(base, None).heading().clone()]);
    assert_eq!([3, 4, 6].map(fits), [false, true, true]);
    assert!(!signed(5, Some(4)).has_base_in(&[]) && signed(5, None).has_base_in(&[]));
    assert!(
        signed(5, Some(4)).heading().name.contains("(delta, "),
        "by this, a disk offers it after its base list"
    );
}

#[test]
fn only_a_new_entry_of_a_ca_for_people_may_revoke_a_person() {
    let (dir, ca) = (tempfile::tempdir().unwrap(), CompanyCa::new("Corp CA"));
    let (agents, devices) = (CompanyCa::new("Agent CA"), CompanyCa::new("Device CA"));
    let paths = ca.issue(&dir, "spiffe://acme/node/1", 1, &[&ca], |_| ());
    write(&paths.agent_ca(), agents.pem.as_bytes());
    let node = Tls::load(paths).unwrap();
    let earlier = [list(&ca, 2, None, &[(7, ON_HOLD)]), list(&ca, 3, Some(2), &[(8, COMPROMISED)])];
    let headings = earlier.clone().map(|der| node.signed_list(&der).unwrap().heading().clone());
    for (next, is_new) in [
        (list(&ca, 4, None, &[(7, ON_HOLD), (8, COMPROMISED)]), false),
        (list(&ca, 4, Some(2), &[(7, RELEASED), (8, COMPROMISED)]), false),
        (list(&ca, 4, None, &[(9, COMPROMISED)]), true),
        (list(&ca, 4, Some(2), &[(9, ON_HOLD)]), true),
    ] {
        let next = node.signed_list(&next).unwrap();
        assert!(headings.iter().all(|heading| next.is_related_to(heading)));
        assert_eq!(node.may_revoke_person(&next, &earlier), is_new);
    }
    for other in [agents, devices] {
        let trust = TrustAnchors::from_pem(Path::new("ca"), other.pem.as_bytes()).unwrap();
        let next = trust.signed_list(&list(&other, 1, None, &[(9, COMPROMISED)]), &[]).unwrap();
        assert!(!next.is_related_to(&headings[0]) && !node.may_revoke_person(&next, &[]));
    }
}

#[tokio::test]
async fn the_serials_of_a_path_are_revoked_only_by_the_list_of_their_own_ca() {
    let dir = tempfile::tempdir().unwrap();
    let (ca, namesake) = (CompanyCa::new("Corp CA"), CompanyCa::new("Corp CA"));
    let paths = ca.issue(&dir, "spiffe://acme/node/1", 1, &[&ca, &namesake], |_| ());
    let node = Tls::load(paths.clone()).unwrap();
    let peer = connect(&node, &ca.client(&dir, 7, &[&ca]), ExpectedPeer::AnyNode).await.server.unwrap();
    let serials = peer.serials(&node.trust()).unwrap();
    for (issuer, is_revoked) in [(&namesake, false), (&ca, true)] {
        write(paths.crl.path().unwrap(), &issuer.list(1, &[7], None));
        assert_eq!(Tls::load(paths.clone()).unwrap().trust().revokes(&serials), is_revoked);
    }
}
