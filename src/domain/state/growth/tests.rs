//! Each kind of addition, by the examples that `latest` has in tests.

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use strongroom_trail::ChainHead;
use strongroom_values::ids::{Identity, LogPosition, MachineId, RequestId, Role, Timestamp};

use super::*;
use crate::access::credentials::scope::Scope;
use crate::access::credentials::source::Source;
use crate::audit::kind::EventKind;
use crate::audit::query::{Filter, Window};
use crate::audit::{AuditRecord, follow_stored, line, notify};
use crate::command::latest::{AddedAction, StoredCommand};
use crate::command::{Action, Reply, SetPolicy};
use crate::compliance::{self, latest, lookup};
use crate::state::encoding::{decode, encode};
use crate::state::features::ReviewRecord;
use crate::state::memory::Memory;
use crate::state::rows::ONLY_ROW;
use crate::state::{RowsExt as _, StateExt as _};
use crate::testing::{TestReplica, command, day, is_hashed_as_text, machine, reveal};
use crate::{audit, policy};

fn is_refused<T: DeserializeOwned>(bytes: &[u8]) -> bool {
    bincode::serde::decode_from_slice::<T, _>(bytes, bincode::config::standard()).is_err()
}

/// Applies the added action as it comes out of the log.
fn note_example(replica: &mut TestReplica) -> Reply {
    let action = Grown::Added(AddedAction::Example(machine()));
    let sent = crate::command::Command { action, ..command(99, Role::Officer, reveal()) };
    let bytes = encode(&sent.stored());
    assert!(is_refused::<(RequestId, Timestamp, Identity, Source, Action)>(&bytes));
    let received = decode::<StoredCommand<'_>>(&bytes).unwrap().into_command();
    assert_eq!(received, sent);
    received.apply(&mut replica.state, LogPosition::default()).unwrap().reply
}

#[test]
fn fields_grow_from_release_to_release_and_no_release_passes_over_one() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    #[serde(deny_unknown_fields)]
    struct First {
        one: u8,
    }
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Second {
        one: u8,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        two: Option<u8>,
    }
    // The number after it shows that it can stand inside another value.
    let second = |fields| (WithFields { value: reveal(), fields }, 7_u8);
    let released = encode(&(reveal(), 7_u8));
    let first = encode(&(WithFields { value: reveal(), fields: Some(First { one: 1 }) }, 7_u8));
    for (bytes, value) in [(&released, second(None)), (&first, second(Some(Second { one: 1, two: None })))] {
        assert_eq!((encode(&value), decode(bytes).unwrap()), (bytes.clone(), value));
    }
    assert!(is_refused::<Action>(&first));
    assert!(is_refused::<WithFields<Action, First>>(&encode(&second(Some(Second { one: 1, two: Some(2) })))));
}

#[test]
fn an_added_action_takes_effect_once() {
    let mut replica = TestReplica::new();
    assert_eq!(note_example(&mut replica), Reply::Noted);
    let once = replica.state.clone();
    assert_eq!((note_example(&mut replica), replica.state), (Reply::Noted, once));
}

#[test]
fn an_added_event_is_chained_exported_found_and_expired() {
    let mut replica = TestReplica::new();
    note_example(&mut replica);
    replica.keep_audit_for(30, 1);
    let (rows, head) = (&replica.state, audit::lookup::heads(&replica.state).unwrap().audit);
    assert_eq!(follow_stored(rows, ChainHead::default()).unwrap(), Ok(head));

    let filter = Filter {
        machines: vec![machine().to_string()],
        kinds: vec![EventKind::Machines],
        ..Filter::default()
    };
    let found = Window { after: 0, to: head.sequence }.next_records(rows, &filter, false).unwrap();
    let [record] = &found[..] else { panic!("{found:?}") };
    assert_eq!(decode::<AuditRecord>(&encode(record)).unwrap(), *record);
    let text = record.line();
    assert!(
        text.contains(r#""event":"example-noted""#) && text.contains(r#""details":{"machine":"PC-0001"}"#)
    );
    assert_eq!(line::read(&text).unwrap(), (record.clone(), record.hash()));
    assert!(
        strongroom_trail::line::link(&text).unwrap().genuine
            && !strongroom_trail::line::link(&text.replace("PC-0001", "PC-2")).unwrap().genuine
    );
    assert!(notify::is_event("example-noted") && is_hashed_as_text(record));
    assert_eq!(replica.expire_on(100), record.sequence);
}

#[test]
fn a_new_table_is_listed_in_pages_and_by_scope_and_does_not_disturb_its_host() {
    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    struct Note<const TABLE: u8>(MachineId);
    impl<const TABLE: u8> AddedRow for Note<TABLE> {
        const TABLE: u8 = NEW_TABLES_FROM + TABLE;

        fn machine(&self) -> Option<&MachineId> {
            Some(&self.0)
        }
    }
    let (mut state, note) = (Memory::new(), |name: &str| Note::<0>(name.parse().unwrap()));
    state.put(&ReviewRecord { done_at: day(1) });
    Note::<1>(machine()).put(&mut state, b"PC-1");
    for name in ["PC-3", "LAB-1", "PC-1", "PC-2"] {
        note(name).put(&mut state, name.as_bytes());
    }
    Note::<0>::delete(&mut state, b"PC-2");
    assert_eq!(Note::<0>::list(&state, b"PC", Some(b"PC-1"), 9).unwrap(), [note("PC-3")]);
    assert_eq!(Note::read(&state, b"PC-1").unwrap(), Some(note("PC-1")));
    assert_eq!(state.row(ONLY_ROW).unwrap(), Some(ReviewRecord { done_at: day(1) }));

    let policy = policy::latest::Policy::from_json(r#"{"groups": {"desks": ["PC-*"]}}"#).unwrap();
    let members = Scope::new(["desks"]).unwrap().members(&policy);
    assert_eq!(Note::<0>::list(&members.over(&state), &[], None, 1).unwrap(), [note("PC-1")]);
}

#[test]
fn an_added_setting_is_stored_beside_the_released_ones() {
    let text = r#"{"example_days": 3, "grace_days": 7}"#;
    let set = || Action::SetCompliancePolicy(SetPolicy { policy: text.to_owned(), replaces: 0 });

    let mut replica = TestReplica::new();
    assert_eq!(replica.apply(Role::Officer, set()), Reply::CompliancePolicySet { version: 1 });
    let stored = lookup::compliance_policy_record(&replica.state).unwrap().unwrap().policy;
    assert_eq!(latest::CompliancePolicy::stored(&stored).unwrap().added.example_days, Some(3));
    assert_eq!(lookup::compliance_policy(&replica.state).unwrap().grace_days, 7);
    assert_eq!(
        latest::CompliancePolicy::default().to_json(),
        compliance::CompliancePolicy::default().to_json()
    );
}

#[test]
fn a_wrong_setting_beside_an_added_one_is_named() {
    for (text, field, part) in [
        ("{\"example_days\": \"3\"}", "policy.example_days", "a whole number"),
        ("{\"example_days\": 3,\n\"grace_days\": -1}", "policy.grace_days", "line 2"),
        ("{\"example_days\": 3,\n\"grace\": 1}", "policy.grace", "unknown field"),
        ("{\"example_days\": 3, \"stale_days\": 0}", "policy.stale_days", "1 to"),
    ] {
        let error = latest::CompliancePolicy::from_json(text).unwrap_err();
        assert!(error.field == field && error.expected.contains(part), "{text}: {error}");
    }
}
