//! Records as the lines of an export, and back.

use serde_json::Value;
use strongroom_trail::line::link;
use strongroom_values::ids::{RequestId, Timestamp};

use crate::approvals::Listed;
use crate::approvals::request::UserChange;
use crate::audit::Event as _;
use crate::audit::line::{Details, parts_of};
use crate::cluster::ClusterEvent;
use crate::import_log::ImportEvent;
use crate::reveals::RevealEvent;
use crate::trail::tests::{chain, every_event, reveal};
use crate::trail::{AuditEvent, AuditRecord};

#[test]
fn a_stamp_beyond_the_calendar_comes_back() {
    let mut record = chain(&[AuditEvent::Cluster(ClusterEvent::ClusterInitialized)]).remove(0);
    for at in [0, 1, 253_402_300_799_999, 253_402_300_800_000, u64::MAX] {
        record.at = Timestamp(at);
        assert!(link(&record.line()).unwrap().genuine, "{at}");
        assert_eq!(AuditRecord::from_line(&record.line()).unwrap().0, record);
    }
}

#[test]
fn the_users_of_an_import_are_written_like_the_fields_of_any_event() {
    let names = |name: &str| [name.parse().unwrap()].into();
    let users = UserChange {
        added: names(r"CORP\ada"),
        ended: names("bén@corp.example"),
        other: ["\"a\"".into()].into(),
    };
    let machines =
        [users, UserChange::default()].map(|users| Listed { machine: "PC-1".parse().unwrap(), users });
    for import in [None, Some(RequestId::of_import("trace"))] {
        let event = AuditEvent::Imports(ImportEvent::UsersImported { import, machines: machines.to_vec() });
        let json = |(name, details)| (name, serde_json::to_string::<Details>(&details).unwrap());
        assert_eq!(json(event.parts()), json(parts_of(&event)));
    }
}

#[test]
fn a_line_that_is_written_otherwise_is_not_genuine() {
    let line = chain(&[reveal(Some("no"))])[0].line();
    let other = [
        line.replace("\"outcome\":\"denied\"", "\"outcome\":\"allowed\""),
        line.replace("\"source\":\"quorum\"", "\"source\":\"degraded\""),
        line.replace("\"seq\":1,", "\"seq\": 1,"),
        line.replace("\"event\":\"reveal\"", "\"event\":\"Reveal\""),
        line.replace("\"details\":{", "\"details\":{\"note\":1,"),
        line.replace("\"user\":", "\"user\":\"CORP\\\\other\",\"user\":"),
        format!("{line} "),
    ];
    for other in other {
        assert_ne!(other, line);
        assert!(!link(&other).unwrap().genuine, "{other}");
    }
}

#[test]
fn the_line_of_a_decision_without_a_quorum_has_the_caller_and_the_node_that_recorded_it() {
    let records = chain(&every_event());
    let alone = records
        .iter()
        .find(|record| matches!(record.event, AuditEvent::Reveals(RevealEvent::RevealReconciled { .. })));
    let line = alone.unwrap().line();
    let said: Value = serde_json::from_str(&line).unwrap();
    assert_eq!(said["actor"], "spiffe://acme/officer/olga");
    assert_eq!((&said["node"], &said["decided_at"]), (&3.into(), &"1970-01-01T00:00:00.005Z".into()));
    assert_eq!(said["recorded"]["by"], "spiffe://acme/helpdesk/desk1");
    // None of it can be changed, left out or added without being seen.
    for other in [
        line.replace("\"actor\":\"spiffe://acme/officer/olga", "\"actor\":\"spiffe://acme/officer/otto"),
        line.replace(
            "\"node\":3,\"address\":\"192.0.2.7:4000\",\"dec",
            "\"node\":2,\"address\":\"192.0.2.7:4000\",\"dec",
        ),
        line.replace("\"decided_at\":\"1970-01-01T00:00:00.005Z\",", ""),
        line.replace("\"decided_at\":\"1970", "\"decided_at\":\"1971"),
        line.replace(
            "\"recorded\":{\"address\":\"192.0.2.7:4000\",\"by\":\"spiffe://acme/helpdesk/desk1",
            "\"recorded\":{\"address\":\"192.0.2.7:4000\",\"by\":\"spiffe://acme/helpdesk/desk2",
        ),
    ] {
        assert_ne!(other, line);
        assert!(!link(&other).unwrap().genuine, "{other}");
    }
    let plain = records[0].line();
    let added = plain.replace("\"term\"", "\"recorded\":{\"address\":\"192.0.2.7:4000\",\"by\":\"spiffe://acme/helpdesk/desk1\",\"node\":1},\"term\"");
    assert_ne!(added, plain);
    assert!(!link(&added).unwrap().genuine);
}

#[test]
fn a_line_without_a_record_is_refused() {
    let line = chain(&[reveal(Some("no"))])[0].line();
    for bad in [
        String::new(),
        "{}".to_owned(),
        line.replace("\"record\"", "\"checkpoint\""),
        line.replace("\"reveal\"", "\"reveals\""),
        line.replace("\"seq\":1", "\"seq\":-1"),
        line.replace("\"seq\":1", "\"seq\":1,\"seq\":1"),
        line.replace("\"type\"", "\"more\":0,\"type\""),
        line.replace("\"hash\":\"", "\"hash\":\"0"),
        line.replace("spiffe://acme/helpdesk", "spiffe://acme/king"),
    ] {
        assert_ne!(bad, line);
        AuditRecord::from_line(&bad).expect_err(&bad);
    }
}
