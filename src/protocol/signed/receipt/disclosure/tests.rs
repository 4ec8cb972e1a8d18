use strongroom_values::ids::Role;
use uuid::Uuid;

use super::*;
use crate::clock::unix_now;
use crate::signed::receipt::Receipt;
use crate::signed::statement::tests::{check_kind, signed_hash};
use crate::tls::Tls;
use crate::tls::testing::TestCa;

/// The statement of node 1 of cluster `acme` about a reveal by a quorum.
pub(in crate::signed) fn statement() -> DisclosureStatement {
    DisclosureStatement {
        receipt: DisclosureTag::Disclosure,
        cluster: ClusterId(Uuid::from_u128(0xc1)),
        cluster_name: "acme".parse().unwrap(),
        term: 3,
        index: 42,
        audit_sequence: Some(9),
        journal: None,
        key_id: KeyId(Uuid::from_u128(0x1234)),
        machine: "PC-0001".parse().unwrap(),
        volume: "C:".parse().unwrap(),
        fingerprint: Fingerprint([7; 32]),
        state: KeyState::Disclosed,
        to: "spiffe://acme/helpdesk/desk1".parse().unwrap(),
        user: Some(r"CORP\user1".parse().unwrap()),
        reason: "lost PIN".to_owned(),
        at: Timestamp(1_700_000_000_123),
        node: "spiffe://acme/node/1".parse().unwrap(),
    }
}

fn place() -> JournalPlace {
    JournalPlace { journal: Uuid::from_u128(0x30a), sequence: 4 }
}

fn sign(tls: &Tls) -> Signed<DisclosureStatement> {
    let at = Timestamp(unix_now() * 1_000 + 123);
    Signed::new(DisclosureStatement { at, node: tls.identity(), ..statement() }, tls).unwrap()
}

#[test]
fn a_receipt_verifies_with_the_ca_alone_unless_any_field_is_changed() {
    let changes: [fn(&mut DisclosureStatement); 18] = [
        |receipt| receipt.cluster = ClusterId(Uuid::from_u128(0xc2)),
        |receipt| receipt.cluster_name = "other".parse().unwrap(),
        |receipt| receipt.term += 1,
        |receipt| receipt.index += 1,
        |receipt| receipt.audit_sequence = None,
        |receipt| receipt.audit_sequence = Some(10),
        |receipt| receipt.journal = Some(place()),
        |receipt| receipt.state = KeyState::Retired,
        |receipt| receipt.key_id = KeyId(Uuid::from_u128(0x1235)),
        |receipt| receipt.machine = "PC-0002".parse().unwrap(),
        |receipt| receipt.volume = "D:".parse().unwrap(),
        |receipt| receipt.fingerprint.0[31] ^= 1,
        |receipt| receipt.to = "spiffe://acme/helpdesk/desk2".parse().unwrap(),
        |receipt| receipt.user = None,
        |receipt| receipt.user = Some(r"CORP\user2".parse().unwrap()),
        |receipt| receipt.reason.push('!'),
        |receipt| receipt.at.0 += 1,
        |receipt| receipt.node = "spiffe://acme/node/2".parse().unwrap(),
    ];
    check_kind(sign, "receipt", &changes);
}

#[test]
fn in_json_it_differs_from_the_receipt_of_an_escrow() {
    let json = serde_json::to_value(sign(&TestCa::new("acme").tls(Role::Node, "1"))).unwrap();
    assert_eq!(json["receipt"], "disclosure");
    assert_eq!(json["to"], "spiffe://acme/helpdesk/desk1");
    serde_json::from_value::<Receipt>(json).expect_err("not one of an escrow");
}

#[test]
fn what_is_signed_never_changes() {
    let hash = |statement| signed_hash(&statement, &[vec![1, 2], vec![3]]);
    let by_quorum = "963b0ac4cf83b79b9490413bcd7b38d36d2cd0a0eb5ed82459a8c319fa0a0694";
    assert_eq!(hash(statement()), by_quorum);
    let degraded =
        DisclosureStatement { audit_sequence: None, journal: Some(place()), user: None, ..statement() };
    assert_eq!(hash(degraded), "958596fcc54bac1f9f8229f64ae5bc2c8894c284b98c41dd4fa744b2a7368d45");
}
