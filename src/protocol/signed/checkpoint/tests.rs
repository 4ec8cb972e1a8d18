use strongroom_values::ids::Role;
use uuid::Uuid;

use super::*;
use crate::clock::unix_now;
use crate::signed::statement::tests::{check_kind, trust};
use crate::tls::testing::TestCa;

const HEAD: ChainHead = ChainHead { sequence: 12, hash: [7; 32] };

fn sign(tls: &Tls) -> Checkpoint {
    let (cluster, at) = (ClusterId(Uuid::from_u128(0xc1)), Timestamp(unix_now() * 1_000));
    Checkpoint::sign(HEAD, LogPosition { term: 3, index: 42 }, cluster, at, tls).unwrap()
}

#[test]
fn a_checkpoint_verifies_with_the_ca_alone_unless_any_field_is_changed() {
    let changes: [fn(&mut CheckpointStatement); 8] = [
        |checkpoint| checkpoint.seq += 1,
        |checkpoint| checkpoint.hash[31] ^= 1,
        |checkpoint| checkpoint.cluster.0 = Uuid::from_u128(2),
        |checkpoint| checkpoint.cluster_name = "other".parse().unwrap(),
        |checkpoint| checkpoint.term += 1,
        |checkpoint| checkpoint.index += 1,
        |checkpoint| checkpoint.at.0 += 1,
        |checkpoint| checkpoint.node = "spiffe://acme/node/2".parse().unwrap(),
    ];
    check_kind(sign, "type", &changes);
}

#[test]
fn a_line_comes_back_and_proves_its_head() {
    let ca = TestCa::new("acme");
    let checkpoint = sign(&ca.tls(Role::Node, "2"));
    let line = checkpoint.render();
    let back = Checkpoint::parse(&line).unwrap();
    assert_eq!(back, checkpoint);
    assert_eq!(back.verify_head(&trust(&ca)).unwrap(), check::SignedHead { head: HEAD, node: 2 });

    assert!(line.starts_with(r#"{"type":"checkpoint","seq":12,"hash":"0707"#), "{line}");
    let json: serde_json::Value = serde_json::from_str(&line).unwrap();
    let mut names: Vec<_> = json.as_object().unwrap().keys().map(String::as_str).collect();
    names.sort_unstable();
    let expected = "at certificates cluster cluster_name hash index node seq signature term type";
    assert_eq!(names, expected.split_whitespace().collect::<Vec<_>>());
}

#[test]
fn a_line_that_is_no_checkpoint_is_refused() {
    let line = sign(&TestCa::new("acme").tls(Role::Node, "2")).render();
    for bad in [
        "{}".to_owned(),
        line.replace("\"checkpoint\"", "\"record\""),
        line.replace("\"seq\":12", "\"seq\":12,\"owner\":1"),
        line.replace("\"seq\":12", "\"seq\":\"12\""),
        line.replace("\"hash\":\"07", "\"hash\":\""),
    ] {
        assert_ne!(bad, line);
        Checkpoint::parse(&bad).expect_err(&bad);
    }
}
