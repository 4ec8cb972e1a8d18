use data_encoding::HEXLOWER;
use serde_json::{Value, json};
use strongroom_values::ids::{Identity, MachineId, Role, UserName};

use super::*;
use crate::line::link;
use crate::record::{HASH_FIELD, RecordLine, sha256, with_hash};

/// A record of every event. The file only grows, so its first lines are as version 0.1.0 wrote them.
const EXPORT: &str = include_str!("../domain/trail/testdata/export.jsonl");
const FIRST_VERSION_LINES: usize = 39;

/// A line as a later release might write it. The hash was computed with `sha256sum`.
const LATER: &str = concat!(
    r#"{"type":"record","seq":7,"event":"machine-sold","actor":"spiffe://acme/king/zoë","subject":"s1","#,
    r#""details":{"price":1.50,"hash":"none"},"#,
    r#""previous_hash":"0101010101010101010101010101010101010101010101010101010101010101","#,
    r#""hash":"de534fa5e15ba54e41461b9a2b06055116e8b7c7c77de97bb48a28f52467ba72"}"#
);

fn is_genuine(line: &str) -> bool {
    link(line).is_ok_and(|link| link.genuine)
}

fn links() -> Vec<Link> {
    EXPORT.lines().map(|line| link(line).unwrap()).collect()
}

#[test]
fn only_the_events_of_the_first_version_are_hashed_field_by_field() {
    for (place, line) in EXPORT.lines().enumerate() {
        let record: RecordLine = serde_json::from_str(line).unwrap();
        assert!(is_genuine(line), "{line}");
        assert_eq!(fields::hash(&record).is_some(), place < FIRST_VERSION_LINES, "{line}");
    }
}

#[test]
fn a_record_with_an_unknown_event_role_and_field_has_its_place_in_the_chain() {
    let Link { sequence, previous, hash, genuine } = link(LATER).unwrap();
    assert_eq!((sequence, previous, genuine), (7, [1; 32], true));
    assert!(LATER.contains(&HEXLOWER.encode(&hash)));
}

#[test]
fn no_byte_of_a_record_can_be_changed_or_added() {
    let alone = EXPORT.lines().find(|line| line.contains("reveal-reconciled")).unwrap();
    for line in [LATER, alone] {
        for at in 0..line.len() {
            let (mut changed, mut longer) = (line.as_bytes().to_vec(), line.as_bytes().to_vec());
            changed[at] ^= 1;
            longer.insert(at + 1, b' ');
            assert!(
                [changed, longer].iter().all(|bytes| !is_genuine(&String::from_utf8_lossy(bytes))),
                "byte {at}"
            );
        }
        assert!(!is_genuine(&format!("{},\"note\":1}}", &line[..line.len() - 1])));
    }
}

/// Copies of `value` in each of which one part is changed, removed or added.
fn forgeries(value: &Value) -> Vec<Value> {
    let mut others = vec![Value::Null, json!(77), json!("77")];
    match value {
        Value::Bool(flag) => others.extend([json!(!flag), json!(u8::from(*flag))]),
        Value::Number(number) => others.extend([json!(number.to_string()), json!(number.as_f64())]),
        Value::String(text) => others.extend(
            [text.to_uppercase(), text.replace('-', ""), text.replace('Z', "0Z"), format!("{text}1")]
                .into_iter()
                .chain(["allowed", "denied", "quorum", "degraded", "revoke"].map(String::from))
                .map(Value::from),
        ),
        Value::Array(items) => others.push(json!(items[1..])),
        Value::Object(object) => {
            for (name, field) in object {
                let with =
                    |field| Value::from_iter(object.clone().into_iter().chain([(name.clone(), field)]));
                others.extend(forgeries(field).into_iter().map(with));
                others.push(Value::from_iter(object.clone().into_iter().filter(|(own, _)| own != name)));
            }
            let recorded =
                json!({ "by": value["actor"], "node": value["node"], "address": value["address"] });
            for (name, added) in
                [("recorded", recorded), ("decided_at", value["time"].clone()), ("subject", json!("a#b"))]
            {
                others.push(Value::from_iter(object.clone().into_iter().chain([(name.to_owned(), added)])));
            }
        }
        Value::Null => others.extend([json!(""), json!(0)]),
    }
    others.retain(|other| other != value);
    others
}

/// The forged lines are well formed and in the usual order, so only their content can give them away.
#[test]
fn a_hash_of_fields_covers_everything_in_its_line() {
    let mut well_formed = 0;
    for line in EXPORT.lines().take(FIRST_VERSION_LINES) {
        let stated = link(line).unwrap().hash;
        for forged in forgeries(&serde_json::from_str(line).unwrap()) {
            let Ok(record) = serde_json::from_value::<RecordLine>(forged) else { continue };
            let forged = with_hash(record.render().rsplit_once(HASH_FIELD).unwrap().0, &stated);
            well_formed += 1;
            assert!(forged == line || !is_genuine(&forged), "{forged}");
        }
    }
    assert!(well_formed > 3_000, "{well_formed}");
}

#[test]
fn a_reveal_cannot_be_hidden_as_an_unknown_event() {
    let reveal = EXPORT.lines().find(|line| line.contains(r#""event":"reveal""#)).unwrap();
    assert!(!is_genuine(&reveal.replace("\"reveal\"", "\"machine-sold\"")));
}

#[test]
fn a_record_that_is_hashed_as_text_is_checked_without_knowing_its_event() {
    for line in EXPORT.lines() {
        let (text, _) = line.rsplit_once(HASH_FIELD).unwrap();
        let hash = sha256(text);
        assert_eq!(link(&with_hash(text, &hash)), Ok(Link { hash, ..link(line).unwrap() }));
    }
}

#[test]
fn a_stored_trail_is_followed_to_its_head_or_to_its_first_fault() {
    let follow = |links: &[Link], from| follow_stored(links, from).unwrap();
    let (whole, start) = (links(), ChainHead::default());
    let head = whole.head().unwrap();
    assert_eq!((follow(&whole, start), follow(&whole, head)), (Ok(head), Ok(head)));
    assert_eq!(follow(&whole[..5], head), Err(BrokenChain(head.sequence)), "the end is missing");
    let faults: [fn(&mut Vec<Link>); 4] = [
        |links| links[2].genuine = false,
        |links| links[2].previous = [7; 32],
        |links| links.swap(2, 3),
        |links| _ = links.remove(2),
    ];
    for fault in faults {
        let mut damaged = whole.clone();
        fault(&mut damaged);
        assert_eq!(follow(&damaged, start), Err(BrokenChain(3)));
    }
}

/// If this fails, make `fields::hash` return `None` for records with the new roles or names. Otherwise older
/// programs call those records "altered".
#[test]
fn the_roles_and_names_that_are_accepted_are_those_that_the_hash_provides_for() {
    let roles = "agent auditor helpdesk helpdesk-advanced importer node officer operator self-service";
    assert_eq!(Role::ALL.map(Role::as_str).join(" "), roles);
    let accepted = |is_accepted: fn(String) -> bool| -> String {
        " !\"#$%&'()*+,-./:;<=>?@[\\]^_`{|}~ë"
            .chars()
            .filter(|sign| is_accepted(format!("a{sign}b")))
            .collect()
    };
    assert_eq!(
        accepted(|name| format!("spiffe://acme/helpdesk/{name}").parse::<Identity>().is_ok()),
        "'-._ë"
    );
    assert_eq!(
        accepted(|name| format!("spiffe://acme/self-service/a/{name}").parse::<Identity>().is_ok()),
        "'-._ë"
    );
    assert_eq!(accepted(|name| MachineId::try_from(name).is_ok()), "!#$%&'()-.@^_{}~ë");
    assert_eq!(accepted(|name| UserName::try_from(name).is_ok()), "\\");
}
