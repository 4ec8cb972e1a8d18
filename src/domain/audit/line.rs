//! An audit record as a line of an export: a JSON object with everything that is hashed, and the hash.
//!
//! The names are a contract with programs that read exports. A line is genuine only if it is, byte for byte,
//! what its record is written as. So nothing in it can be changed, doubled or added, not even fields that
//! only repeat others (`outcome`).
//!
//! The hash is the last field. For events after version 0.1.0 it is the SHA-256 of the text before that field. A
//! program can then check a record whose event, fields or values it does not know: see [`link`].

use std::collections::BTreeMap;

use aws_lc_rs::digest::{SHA256, digest};
use data_encoding::HEXLOWER;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::latest::{AddedEvent, AuditRecord, Event};
use crate::access::approvals::request::Listed;
use crate::access::credentials::source::{Source, Subject};
pub use crate::released::audit::{StatedRecord, parse, render};
use crate::state::LogPosition;
use crate::values::ids::{Identity, Invalid, RequestId};
use crate::values::json;

/// Longest line, in bytes: tens of times the length of a reveal with the longest reason.
pub const LINE_MAX_BYTES: usize = 256 * 1024;
/// Enough for most lines, so that their buffer need not grow.
const USUAL_LINE_BYTES: usize = 1_024;
/// The `type` of a record among the lines of an export.
pub const RECORD_TYPE: &str = "record";
/// The name of [`AddedEvent::UsersImported`] in a line.
const USERS_IMPORTED: &str = "users-imported";
/// The text between the other fields of a line and the digits of its hash.
const HASH_FIELD: &str = ",\"hash\":\"";

/// The fields of a line, in the order in which they are written.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct RecordLine<D = BTreeMap<String, Value>> {
    r#type: String,
    seq: u64,
    time: String,
    event: String,
    outcome: String,
    source: String,
    /// The caller, the node that received the request, and the network address.
    actor: Identity,
    node: u64,
    address: String,
    /// The caller's account at the identity provider.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    subject: Option<Subject>,
    /// When it was decided, if that was before it was recorded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    decided_at: Option<String>,
    /// Who recorded it, if not the caller.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    recorded: Option<Recorded>,
    term: u64,
    index: u64,
    /// The fields of the event, by name.
    details: D,
    previous_hash: String,
    /// Added by [`with_hash`], because it may depend on the text of all other fields.
    #[serde(skip_serializing)]
    hash: String,
}

/// The fields of an event, in alphabetical order.
#[derive(Serialize)]
#[serde(untagged)]
enum Details<'a> {
    Sorted(BTreeMap<String, Value>),
    /// The fields of this event, and those within them, are declared in alphabetical order. It is the most common and the longest
    /// event, so it is written without a copy.
    UsersImported {
        import: &'a Option<RequestId>,
        machines: &'a [Listed],
    },
}

/// The fields that the lines of all releases have, and that tie a record to the chain.
#[derive(Deserialize)]
struct LinkFields {
    r#type: String,
    seq: u64,
    previous_hash: String,
    hash: String,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Recorded {
    address: String,
    by: Identity,
    node: u64,
}

/// The place of a record in the chain, as read from a line.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Link {
    /// The number of the record.
    pub sequence: u64,
    /// The hash of the record before it.
    pub previous: [u8; 32],
    /// The hash in the line.
    pub hash: [u8; 32],
    /// Whether that hash covers everything in the line.
    pub genuine: bool,
}

impl AuditRecord {
    /// Its line, without the line end.
    pub fn line(&self) -> String {
        with_hash(&text_before_hash(self), &self.hash())
    }
}

/// The hash of a record whose event came after version 0.1.0.
pub(super) fn hash_of_text(record: &AuditRecord) -> [u8; 32] {
    sha256(&text_before_hash(record))
}

fn with_hash(text: &str, hash: &[u8; 32]) -> String {
    format!("{text}{HASH_FIELD}{}\"}}", HEXLOWER.encode(hash))
}

fn text_before_hash(record: &AuditRecord) -> String {
    let AuditRecord { sequence, previous, at, by, source, position, event } = record;
    let facts = event.facts();
    let (event, details) = match event {
        Event::Added(AddedEvent::UsersImported { import, machines }) => {
            (USERS_IMPORTED.to_owned(), Details::UsersImported { import, machines })
        }
        event => {
            let (name, fields) = event_parts(event);
            (name, Details::Sorted(fields))
        }
    };
    let (actor, came_in) = (facts.actor.unwrap_or(by), facts.came_in.unwrap_or(source));
    let by_another = actor != by || came_in != source;
    let recorded =
        by_another.then(|| Recorded { by: by.clone(), node: source.node, address: source.address.clone() });
    let subject = came_in.subject();
    let fields = RecordLine {
        r#type: RECORD_TYPE.to_owned(),
        seq: *sequence,
        time: at.to_string(),
        event,
        outcome: facts.outcome.to_string(),
        source: facts.source.to_string(),
        actor: actor.clone(),
        node: came_in.node,
        address: if subject.is_some() { came_in.network_address() } else { &came_in.address }.to_owned(),
        subject,
        decided_at: facts.decided_at.map(|at| at.to_string()),
        recorded,
        term: position.term,
        index: position.index,
        details,
        previous_hash: HEXLOWER.encode(previous),
        hash: String::new(),
    };
    let mut text = Vec::with_capacity(USUAL_LINE_BYTES);
    serde_json::to_writer(&mut text, &fields).expect("text, numbers and maps with text as keys, and no I/O");
    // The closing brace.
    text.pop();
    String::from_utf8(text).expect("JSON is text")
}

/// Reads the place of a record from a line, also if a later release wrote it.
///
/// An unknown event is never taken on trust. Otherwise a forger could hide a reveal by renaming its event.
///
/// # Errors
/// [`Invalid`] if the line holds no record.
pub fn link(line: &str) -> Result<Link, Invalid> {
    if let Ok((record, hash)) = read(line)
        && record.line() == line
    {
        return Ok(Link { sequence: record.sequence, previous: record.previous, hash, genuine: true });
    }
    let fields: LinkFields =
        serde_json::from_str(line).map_err(|error| json::unreadable("record", &json::fault(&error)))?;
    if fields.r#type != RECORD_TYPE {
        return Err(not_one(format!("a line of type {RECORD_TYPE}")));
    }
    let (previous, hash) = (hash_of("previous_hash", &fields.previous_hash)?, hash_of("hash", &fields.hash)?);
    let genuine =
        line.rsplit_once(HASH_FIELD).is_some_and(|(text, _)| with_hash(text, &sha256(text)) == line);
    Ok(Link { sequence: fields.seq, previous, hash, genuine })
}

/// Reads a record and the stated hash from a line. It is genuine if it is the [line](AuditRecord::line) of that record.
///
/// # Errors
/// [`Invalid`] if the line holds none that this release knows.
pub fn read(line: &str) -> Result<(AuditRecord, [u8; 32]), Invalid> {
    let fields: RecordLine =
        serde_json::from_str(line).map_err(|error| json::unreadable("record", &json::fault(&error)))?;
    if fields.r#type != RECORD_TYPE {
        return Err(not_one(format!("a line of type {RECORD_TYPE}")));
    }
    let event = event_of(&fields.event, fields.details).ok_or_else(|| {
        let name: String = fields.event.chars().filter(|c| c.is_ascii_alphanumeric() || *c == '-').collect();
        not_one(format!("This release cannot read the event {name}. Try the newest release."))
    })?;
    let came_in = Source { node: fields.node, address: fields.address };
    let (by, source) = match fields.recorded {
        Some(Recorded { by, node, address }) => (by, Source { node, address }),
        None => (fields.actor, fields.subject.iter().fold(came_in, Source::with_subject)),
    };
    let record = AuditRecord {
        sequence: fields.seq,
        previous: hash_of("previous_hash", &fields.previous_hash)?,
        at: fields.time.parse()?,
        by,
        source,
        position: LogPosition { term: fields.term, index: fields.index },
        event,
    };
    Ok((record, hash_of("hash", &fields.hash)?))
}

fn not_one(expected: String) -> Invalid {
    Invalid::new("record", expected)
}

fn sha256(text: &str) -> [u8; 32] {
    digest(&SHA256, text.as_bytes()).as_ref().try_into().expect("SHA-256 has 32 bytes")
}

fn hash_of(field: &str, text: &str) -> Result<[u8; 32], Invalid> {
    let bytes = HEXLOWER.decode(text.as_bytes()).ok().and_then(|bytes| bytes.try_into().ok());
    bytes.ok_or_else(|| Invalid::new(field, "64 lower-case hexadecimal digits"))
}

/// The name of an event, and its fields.
fn event_parts(event: &Event) -> (String, BTreeMap<String, Value>) {
    let variant = match event {
        Event::Released(event) => serde_json::to_value(event),
        Event::Added(event) => serde_json::to_value(event),
    };
    match variant.expect("text and numbers, and no I/O") {
        Value::Object(variant) => {
            let (name, fields) = variant.into_iter().next().expect("an enum is written as its variant");
            let Value::Object(fields) = fields else { unreachable!("every field of an event has a name") };
            (kebab(&name), fields.into_iter().collect())
        }
        name => (kebab(name.as_str().unwrap_or_default()), BTreeMap::new()),
    }
}

fn event_of(name: &str, details: BTreeMap<String, Value>) -> Option<Event> {
    let variant = camel(name);
    let event = match details.is_empty() {
        true => Value::String(variant),
        false => serde_json::json!({ variant: details }),
    };
    let released = Deserialize::deserialize(&event).map(Event::Released);
    released.or_else(|_| serde_json::from_value(event).map(Event::Added)).ok()
}

/// `NodeAdmitted` as `node-admitted`.
fn kebab(name: &str) -> String {
    let mut text = String::with_capacity(name.len() + 4);
    for c in name.chars() {
        if c.is_ascii_uppercase() && !text.is_empty() {
            text.push('-');
        }
        text.push(c.to_ascii_lowercase());
    }
    text
}

/// `node-admitted` as `NodeAdmitted`.
pub(crate) fn camel(name: &str) -> String {
    let capital = |word: &str| {
        let mut letters = word.chars();
        letters.next().map(|first| first.to_ascii_uppercase()).into_iter().chain(letters).collect::<String>()
    };
    name.split('-').map(capital).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::access::approvals::request::UserChange;
    use crate::audit::tests::{chain, every_event, reveal};
    use crate::audit::{AuditEvent, record_hash};
    use crate::values::ids::Timestamp;

    #[test]
    fn a_stamp_beyond_the_calendar_comes_back() {
        let mut record = chain(&[AuditEvent::ClusterInitialized]).remove(0);
        for at in [0, 1, 253_402_300_799_999, 253_402_300_800_000, u64::MAX] {
            record.at = Timestamp(at);
            let stated = parse(&render(&record)).unwrap();
            assert!(stated.genuine && stated.record.at == Timestamp(at), "{at}");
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
            let event = Event::Added(AddedEvent::UsersImported { import, machines: machines.to_vec() });
            let (name, fields) = event_parts(&event);
            assert_eq!(
                (name.as_str(), serde_json::to_string(&fields).unwrap()),
                (
                    USERS_IMPORTED,
                    serde_json::to_string(&Details::UsersImported { import: &import, machines: &machines })
                        .unwrap()
                )
            );
        }
    }

    #[test]
    fn a_line_that_is_written_otherwise_is_not_genuine() {
        let line = render(&chain(&[reveal(Some("no"))])[0]);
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
            assert!(!parse(&other).unwrap().genuine, "{other}");
        }
    }

    #[test]
    fn the_line_of_a_decision_without_a_quorum_has_the_caller_and_the_node_that_recorded_it() {
        let records = chain(&every_event());
        let alone = records.iter().find(|record| matches!(record.event, AuditEvent::RevealReconciled { .. }));
        let line = render(alone.unwrap());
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
            let stated = parse(&other).unwrap();
            assert!(!stated.genuine || record_hash(&stated.record) != stated.hash, "{other}");
        }
        let plain = render(&records[0]);
        let added = plain.replace("\"term\"", "\"recorded\":{\"address\":\"192.0.2.7:4000\",\"by\":\"spiffe://acme/helpdesk/desk1\",\"node\":1},\"term\"");
        assert_ne!(added, plain);
        assert!(!parse(&added).unwrap().genuine);
    }

    /// A line as a later release might write it. The hash was computed with `sha256sum`.
    const LATER: &str = concat!(
        r#"{"type":"record","seq":7,"event":"machine-sold","actor":"spiffe://acme/king/zoë","subject":"s1","#,
        r#""details":{"price":1.50,"hash":"none"},"#,
        r#""previous_hash":"0101010101010101010101010101010101010101010101010101010101010101","#,
        r#""hash":"de534fa5e15ba54e41461b9a2b06055116e8b7c7c77de97bb48a28f52467ba72"}"#
    );

    #[test]
    fn a_record_with_an_unknown_event_role_and_field_has_its_place_in_the_chain() {
        parse(LATER).expect_err("this release does not know it");
        let Link { sequence, previous, hash, genuine } = link(LATER).unwrap();
        assert_eq!((sequence, previous, genuine), (7, [1; 32], true));
        assert!(LATER.contains(&HEXLOWER.encode(&hash)));
    }

    #[test]
    fn no_byte_of_an_unknown_record_can_be_changed_or_added() {
        let is_genuine = |bytes: &[u8]| link(&String::from_utf8_lossy(bytes)).is_ok_and(|link| link.genuine);
        for at in 0..LATER.len() {
            let (mut changed, mut longer) = (LATER.as_bytes().to_vec(), LATER.as_bytes().to_vec());
            changed[at] ^= 1;
            longer.insert(at + 1, b' ');
            assert!(!is_genuine(&changed) && !is_genuine(&longer), "byte {at}");
        }
        assert!(!is_genuine(format!("{},\"note\":1}}", &LATER[..LATER.len() - 1]).as_bytes()));
    }

    #[test]
    fn a_reveal_cannot_be_hidden_as_an_unknown_event() {
        let line = render(&chain(&[reveal(None)])[0]);
        assert!(link(&line).unwrap().genuine);
        assert!(!link(&line.replace("\"reveal\"", "\"machine-sold\"")).unwrap().genuine);
    }

    #[test]
    fn a_record_that_is_hashed_as_text_is_checked_without_knowing_its_event() {
        for record in chain(&every_event()) {
            let record = record.to_latest();
            let hash = hash_of_text(&record);
            let expected = Link { sequence: record.sequence, previous: record.previous, hash, genuine: true };
            assert_eq!(link(&with_hash(&text_before_hash(&record), &hash)), Ok(expected));
        }
    }

    #[test]
    fn a_line_without_a_record_is_refused() {
        let line = render(&chain(&[reveal(Some("no"))])[0]);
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
            parse(&bad).expect_err(&bad);
        }
    }
}
