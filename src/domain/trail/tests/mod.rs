mod check;
mod lines;

use proptest::prelude::*;
use proptest::sample::Index;
use serde_json::{Value, json};
use strongroom_values::ids::{LogPosition, Role, Timestamp};

use super::{AuditEvent, *};
use crate::audit;
use crate::callers::source::RecordedSource;
use crate::cluster::ClusterEvent;
use crate::reveals::RevealEvent;
use crate::state::{StateExt as _, memory};
use crate::testing::identity;
use crate::trail::AuditRecord;

/// An export with a record of every event. Its lines and hashes must never change.
const EXPORT: &str = include_str!("../testdata/export.jsonl");

/// One of every event, with and without what may be absent.
pub(crate) fn every_event() -> Vec<AuditEvent> {
    EXPORT.lines().map(|line| AuditRecord::from_line(line).unwrap().0.event.clone()).collect()
}

/// A reveal that was denied for this reason, if there is one.
pub(crate) fn reveal(denied: Option<&str>) -> AuditEvent {
    AuditEvent::Reveals(RevealEvent::Reveal {
        key_id: "00000000-0000-0000-0000-000000000007".parse().unwrap(),
        machine: Some("PC-0001".parse().unwrap()),
        user: Some(r"CORP\user1".parse().unwrap()),
        reason: "lost PIN".to_owned(),
        denied: denied.map(str::to_owned),
    })
}

pub(crate) fn chain(events: &[AuditEvent]) -> Vec<AuditRecord> {
    let mut head = ChainHead::default();
    events.iter().map(|event| record_of(&mut head, event.clone())).collect()
}

/// A record of `event` that follows `head`, which moves on to it.
pub(super) fn record_of(head: &mut ChainHead, event: AuditEvent) -> AuditRecord {
    let record = AuditRecord {
        sequence: head.sequence + 1,
        previous: head.hash,
        at: Timestamp(1_700_000_000_000 + head.sequence),
        by: identity(Role::Helpdesk, "desk1"),
        source: RecordedSource { node: 1, address: "192.0.2.7:4000".to_owned() },
        position: LogPosition { term: 1, index: head.sequence + 2 },
        event,
        denial: None,
        copied: None,
    };
    *head = AuditRecord::head(&record);
    record
}

/// The head of records that nobody tampered with.
pub(super) fn head(records: &[AuditRecord]) -> ChainHead {
    records.last().map_or(ChainHead::default(), AuditRecord::head)
}

pub(super) fn events() -> impl Strategy<Value = Vec<AuditEvent>> {
    proptest::collection::vec(proptest::sample::select(every_event()), 2..20)
}

/// A record with one field changed.
pub(super) fn altered(record: &AuditRecord, field: u8) -> AuditRecord {
    let mut record = record.clone();
    match field % 9 {
        0 => record.at.0 += 1,
        1 => record.by.name.push('x'),
        2 => record.by.role = Role::Operator,
        3 => record.source.node += 1,
        4 => record.source.address.push('1'),
        5 => record.position.term += 1,
        6 => record.position.index += 1,
        7 => record.previous[31] ^= 1,
        _ => record.event = AuditEvent::Cluster(ClusterEvent::NodeAdmitted { node: 77 }),
    }
    record
}

#[test]
fn the_lines_and_hashes_of_an_export_never_change() {
    let mut head = ChainHead::default();
    for (line, event) in EXPORT.lines().zip(every_event()) {
        assert_eq!(record_of(&mut head, event).line(), line);
        assert_eq!(AuditRecord::from_line(line).unwrap().1, head.hash, "{line}");
    }
}

#[test]
fn the_export_has_every_event() {
    let name = |event| match json!(event) {
        serde_json::Value::Object(variant) => variant.keys().next().unwrap().clone(),
        unit => unit.as_str().unwrap().to_owned(),
    };
    let exported = std::collections::BTreeSet::from_iter(every_event().into_iter().map(name));
    // A name that two topics have would be listed twice.
    let mut all = crate::testing::variants_of::<AuditEvent>().to_vec();
    all.sort();
    assert_eq!(Vec::from_iter(exported), all);
}

/// Every value that differs from `value` in one place. Some may not be valid.
fn alterations(value: &Value) -> Vec<Value> {
    match value {
        Value::Null => Vec::new(),
        Value::Bool(is) => vec![json!(!is)],
        Value::Number(number) => vec![json!(number.as_u64().unwrap() + 1)],
        Value::String(text) => {
            let shorter = &text[..text.char_indices().last().map_or(0, |(last, _)| last)];
            vec![
                json!(format!("{text}1")),
                json!(format!("{shorter}1")),
                json!("revoke"),
                json!("known-machines"),
                json!("active"),
                json!("undo"),
                json!("provider"),
                json!("operator"),
                json!("twice-in-a-week"),
            ]
        }
        Value::Array(values) => {
            let with = |place: usize, other| {
                let mut values = values.clone();
                values[place] = other;
                Value::Array(values)
            };
            let places = values.iter().enumerate();
            places
                .flat_map(|(place, old)| alterations(old).into_iter().map(move |new| with(place, new)))
                .collect()
        }
        Value::Object(fields) => {
            let with = |name: &String, other| {
                let mut fields = fields.clone();
                fields.insert(name.clone(), other);
                Value::Object(fields)
            };
            fields
                .iter()
                .flat_map(|(name, old)| alterations(old).into_iter().map(move |new| with(name, new)))
                .collect()
        }
    }
}

#[test]
fn every_field_of_an_event_is_hashed() {
    for event in every_event() {
        let hash = |event: AuditEvent| record_of(&mut ChainHead::default(), event).hash();
        let value = serde_json::to_value(&event).unwrap();
        let Some((name, fields)) = value.as_object().and_then(|variant| variant.iter().next()) else {
            continue;
        };
        for (field, old) in fields.as_object().unwrap().iter().filter(|(_, old)| !old.is_null()) {
            let others = alterations(old).into_iter().filter_map(|new| {
                let mut fields = fields.clone();
                fields[field] = new;
                serde_json::from_value::<AuditEvent>(json!({ name: fields }))
                    .ok()
                    .filter(|other| *other != event)
            });
            let others: Vec<AuditEvent> = others.collect();
            assert!(!others.is_empty(), "{field} of {event:?}");
            for other in others {
                assert_ne!(hash(other.clone()), hash(event.clone()), "{other:?}");
            }
        }
    }
}

/// The export has one or two records of each event. This pins the hashes of their variations, as 0.4.0 computes them.
#[test]
fn the_hashes_of_other_outcomes_and_callers_never_change() {
    let changes = [
        (r#""denied":null"#, r#""denied":"no""#),
        (r#""denied":null"#, r#""denied":{"Conflict":"no"}"#),
        (r#""denied":null"#, r#""denied":{"NotFound":"no"}"#),
        (r#""denied":null"#, r#""denied":{"Invalid":{"field":"user","expected":"a name"}}"#),
        (r#""granted":true"#, r#""granted":false"#),
        (r#""until":9"#, r#""until":null"#),
        (r#""approval":null"#, r#""approval":"00000000-0000-0000-0000-00000000000a""#),
        ("reject", "revoke"),
        ("new-machines", "known-machines"),
        ("officer/olga", "helpdesk/desk1"),
        ("officer/olga", "officer/zoë"),
        (":4000", ":4000 subject=a#b"),
    ];
    // The later records are hashed as their lines.
    let events = &every_event()[..73];
    let varied = events.iter().cloned().flat_map(|event| {
        let json = serde_json::to_string(&event).unwrap();
        changes.map(|(old, new)| {
            serde_json::from_str(&json.replace(old, new)).ok().filter(|other| *other != event)
        })
    });
    let mut records = chain(&Vec::from_iter(varied.flatten()));
    for mut record in chain(events) {
        record.previous = head(&records).hash;
        record.source.address.push_str(" subject=a#b");
        records.push(record);
    }
    assert_eq!(
        format!("{:?}", head(&records)),
        "ChainHead(73, 42188e2b96b4b7df05312a17d7a279d1449e65a954d07295b52dc82c9cb98af5)"
    );
}

#[test]
fn an_absent_text_is_not_an_empty_one() {
    let hashes = [None, Some("")].map(|denied| chain(&[reveal(denied)])[0].hash());
    assert_ne!(hashes[0], hashes[1]);
}

/// One way to change an audit trail.
type Forgery<'a> = &'a dyn Fn(&mut Vec<AuditRecord>);

proptest! {
    #[test]
    fn an_untouched_chain_verifies_whole_and_in_parts(events in events(), cut in any::<Index>()) {
        let records = chain(&events);
        let cut = cut.index(records.len());
        let middle = follow(&records[..cut], ChainHead::default()).unwrap();
        prop_assert_eq!(follow(&records[cut..], middle), Ok(head(&records)));
        prop_assert_eq!(follow(&records[1..], ChainHead::default()), Err(BrokenChain(1)));
    }

    #[test]
    fn tampering_is_found(events in events(), at in any::<Index>(), field: u8, forged_event in 0..31_usize) {
        let records = chain(&events);
        let at = at.index(records.len());
        let first = at.min(records.len() - 2);
        // The best that a forger can do without changing the head, which is stored elsewhere.
        let forgery = record_of(&mut head(&records[..at]), every_event()[forged_event].clone());
        let forgeries: [Forgery<'_>; 5] = [
            &|forged| forged[at] = altered(&forged[at], field),
            &|forged| drop(forged.remove(at)),
            &|forged| forged.swap(first, first + 1),
            &|forged| {
                forged.remove(at);
                forged[at..].iter_mut().for_each(|record| record.sequence -= 1);
            },
            &|forged| forged.insert(at, forgery.clone()),
        ];
        for (number, forge) in forgeries.iter().enumerate() {
            let mut forged = records.clone();
            forge(&mut forged);
            prop_assert_ne!(follow(&forged, ChainHead::default()), Ok(head(&records)), "forgery {}", number);
        }
    }
}

#[test]
fn a_stored_chain_is_broken_wherever_a_record_is_altered() {
    let records = chain(&every_event()[..3]);
    for (place, broken_at) in [(None, None), (Some(0), Some(2)), (Some(2), Some(3))] {
        let mut state = memory::Memory::default();
        state.put(&audit::Heads { audit: head(&records), ..Default::default() });
        records
            .iter()
            .cloned()
            .chain(place.map(|place| altered(&records[place], 0)))
            .for_each(|record| state.put(&record));
        let followed = (0..2).try_fold(ChainHead::default(), |from, _| follow_stored(&state, from).unwrap());
        assert_eq!(followed.err(), broken_at.map(BrokenChain));
    }
}
