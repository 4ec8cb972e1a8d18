//! The cluster's own CA, and the tokens that pin it.

use std::collections::BTreeMap;

use strongroom_values::ids::ClusterName;

use super::*;
use crate::proto::{DeviceCertificate, InvitationToken};
use crate::tls::ca::{CLUSTER_AUTHORITIES_MAX, ClusterAuthority, DeviceAuthority};

const DOOR: [u8; 32] = [9; 32];

pub(super) fn acme() -> ClusterName {
    "acme".parse().unwrap()
}

pub(super) fn identity(role: Role, name: &str) -> Identity {
    Identity::new(acme(), role, name).unwrap()
}

pub(super) fn key(seed: u8) -> DeviceKey {
    DeviceKey::of_seed(&[seed; 32]).unwrap()
}

/// A node with the key `seed` that knows `ca`, and that nodes 1 to 3 have the keys 1 to 3.
fn node_as(own: Vec<Vec<u8>>, seed: u8, ca: &ClusterAuthority) -> Tls {
    let node_keys: BTreeMap<_, _> = (1..=3).map(|id| (id.into(), key(id).public().unwrap().hash)).collect();
    let replicated = Replicated {
        own,
        authority: Some(ca.certificate().to_vec()),
        former_authorities: ca.former_certificates(),
        node_keys,
        door: Some(DeviceKey::of_seed(&DOOR).unwrap().public().unwrap().hash),
        ..Replicated::default()
    };
    Tls::issued(TlsPaths::profile(Path::new("/nowhere")), &key(seed), replicated).unwrap()
}

fn signed(ca: &ClusterAuthority, role: Role, name: &str, seed: u8) -> Vec<Vec<u8>> {
    ca.issue(identity(role, name), &[], &key(seed).public().unwrap()).unwrap()
}

pub(super) fn node(id: u8, ca: &ClusterAuthority) -> Tls {
    node_as(signed(ca, Role::Node, &id.to_string(), id), id, ca)
}

/// A person who trusts only `ca`, and whom `server` accepts.
fn person(server: &Tls, ca: &ClusterAuthority) -> Tls {
    let issuer = DeviceAuthority::install(server, &[5; 32]).unwrap();
    let certificates = issuer.issue(identity(Role::Helpdesk, "hanna"), &key(7).public().unwrap()).unwrap();
    key(7)
        .credentials(&DeviceCertificate { certificates, authorities: vec![ca.certificate().to_vec()] })
        .unwrap()
}

fn token(ca: &ClusterAuthority, door: [u8; 32]) -> Token {
    let content = InvitationToken {
        cluster: "acme".to_owned(),
        secret: Token::draw_secret().unwrap().0,
        door_key: door.to_vec(),
        authority_key: ca.public_key().unwrap(),
        endpoints: vec!["strongroom-1.acme.example:7420".to_owned()],
        ..InvitationToken::default()
    };
    Token::new(content).unwrap()
}

/// The first CA, and each one after a change.
fn generations(count: usize) -> Vec<ClusterAuthority> {
    let first = ClusterAuthority::generate(acme()).unwrap();
    std::iter::successors(Some(first), |ca| ca.changed().ok()).take(count).collect()
}

#[tokio::test]
async fn a_client_that_has_the_first_ca_or_a_recent_one_still_connects() {
    let all = generations(CLUSTER_AUTHORITIES_MAX + 2);
    let server = node(1, all.last().unwrap());
    for (number, ca) in all.iter().enumerate() {
        let handshake = connect(&server, &person(&server, ca), ExpectedPeer::AnyNode).await;
        assert_eq!(handshake.client.is_ok(), ![1, 2].contains(&number), "CA {number}");
    }
    let (signature, chain) = server.sign(|_| b"receipt".to_vec()).unwrap();
    let now = SigningTime::At(unix_now());
    assert_eq!(server.trust().authority_of(&chain, now).unwrap(), all[0].certificate());
    let carried = [chain, vec![all[0].certificate().to_vec()]].concat();
    verify_with_carried(&carried, b"receipt", &signature, now).unwrap();
}

#[tokio::test]
async fn a_former_ca_vouches_for_nobody() {
    let all = generations(2);
    let (server, old) = (node(1, &all[1]), &all[0]);
    // What a removed node can sign: for another member, for a new one, and for a person.
    for (role, name) in [(Role::Node, "2"), (Role::Node, "4"), (Role::Officer, "mallory")] {
        let forged = node_as(signed(old, role, name, 3), 3, old);
        let fault = connect(&server, &forged, ExpectedPeer::AnyNode).await.server_fault();
        assert_eq!(fault, CertificateFault::UnknownAuthority, "{role} {name}");
    }
    let removed = node(3, old);
    connect(&removed, &person(&removed, &all[1]), ExpectedPeer::AnyNode).await.client.unwrap_err();
    // Not even the current one vouches for a person.
    let minted = node_as(signed(&all[1], Role::Officer, "mallory", 3), 3, &all[1]);
    assert_eq!(
        connect(&server, &minted, ExpectedPeer::AnyNode).await.server_fault(),
        CertificateFault::UnknownAuthority
    );
}

#[tokio::test]
async fn members_know_each_other_by_their_keys_whatever_signed_them() {
    let all = generations(2);
    let server = node(1, &all[1]);
    let unsigned = vec![key(2).self_signed(identity(Role::Node, "2")).unwrap()];
    for client in [node(2, &all[0]), node_as(unsigned, 2, &all[0]), node(4, &all[1])] {
        let handshake = connect(&server, &client, ExpectedPeer::Node(1)).await;
        assert_eq!(handshake.server.unwrap().identity, client.identity());
        handshake.client.unwrap();
    }
}

#[tokio::test]
async fn a_live_connection_ends_when_its_ca_is_replaced() {
    let all = generations(2);
    let server = node(1, &all[0]);
    let peer = connect(&server, &node(4, &all[0]), ExpectedPeer::Node(1)).await.server.unwrap();
    assert!(!server.update(|_| ()).unwrap());
    server.check(&peer).unwrap();
    assert!(server.update(|replicated| replicated.authority = Some(all[1].certificate().to_vec())).unwrap());
    server.check(&peer).unwrap_err();
}

#[test]
fn a_certificate_is_renewed_for_another_ca_or_host() {
    let (all, hosts) = (generations(2), ["node-1.acme.example".to_owned(), "::1".to_owned()]);
    let chain = all[0].issue(identity(Role::Node, "1"), &hosts, &key(1).public().unwrap()).unwrap();
    assert!(!all[0].should_renew(&chain, &hosts));
    assert!(all[1].should_renew(&chain, &hosts));
    assert!(all[0].should_renew(&chain, &["192.0.2.7".to_owned()]));
    assert!(all[0].should_renew(&[], &hosts));
}

#[tokio::test]
async fn a_token_connects_to_its_own_cluster_only() {
    let all = generations(2);
    let server = node(1, &all[1]);
    let call =
        async |token: Token| connect(&server, &token.credentials().unwrap(), ExpectedPeer::AnyNode).await;
    let peer = call(token(&all[0], DOOR)).await.server.unwrap();
    assert!(peer.device_key.is_some(), "the guard looks for it in the state");
    call(token(&generations(1)[0], DOOR)).await.client.unwrap_err();
    assert_eq!(call(token(&all[1], [8; 32])).await.server_fault(), CertificateFault::UnknownAuthority);
}

#[test]
fn a_token_is_read_as_people_paste_it_and_no_part_of_it_is() {
    let token = token(&generations(1)[0], DOOR);
    let text = token.text().expose_text().unwrap().to_owned();
    assert!(text.len() < 300, "{}", text.len());
    let (head, tail) = text.split_at(76);
    for pasted in
        [format!("{text}\r\n"), format!("\u{feff}\u{201c}{text}\u{201d}"), format!(" '{head}\n  {tail}'")]
    {
        assert_eq!(Token::parse(pasted.as_bytes()).unwrap().secret(), token.secret());
    }
    for end in 0..text.len() {
        assert_eq!(Token::parse(&text.as_bytes()[..end]).unwrap_err().field, "token");
    }
    assert!(!format!("{token:?}").contains("secret"));
}

#[test]
fn the_certificate_of_a_profile_does_not_expire_but_that_of_a_device_does() {
    let server = node(1, &ClusterAuthority::generate(acme()).unwrap());
    let issuer = DeviceAuthority::install(&server, &[5; 32]).unwrap();
    for (role, expires) in [(Role::Helpdesk, false), (Role::Agent, true)] {
        let chain = issuer.issue(identity(role, "hanna"), &key(7).public().unwrap()).unwrap();
        let facts = CertificateFacts::parse(&chain[0]).unwrap();
        assert_eq!(facts.not_after < unix_now() + 100 * 365 * 24 * 3_600, expires, "{role}");
    }
}
