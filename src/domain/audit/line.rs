//! An audit record as a [line of an export](strongroom_trail::record), and back.

use data_encoding::HEXLOWER;
use serde::Serialize;
use serde_json::Value;
use strongroom_trail::line::{Link, RECORD_TYPE, link};
use strongroom_trail::record::{self, Fields, RecordLine, Recorded, parse_hash};
use strongroom_values::ids::{Invalid, LogPosition, RequestId};
use strongroom_values::json;

use crate::approvals::Listed;
use crate::audit::AuditRecord;
use crate::callers::source::{RecordedSource, Subject};
use crate::trail::AuditEvent;

/// The name of [`AuditEvent::UsersImported`] in a line.
const USERS_IMPORTED: &str = "users-imported";

/// The fields of an event, in alphabetical order.
#[derive(Serialize)]
#[serde(untagged)]
enum Details<'a> {
    Sorted(Fields),
    /// The fields of this event, and those within them, are declared in alphabetical order. It is the most common and the longest
    /// event, so it is written without a copy.
    UsersImported {
        import: &'a Option<RequestId>,
        machines: &'a [Listed],
    },
}

impl record::Details for Details<'_> {
    fn fields(&self) -> Option<&Fields> {
        if let Self::Sorted(fields) = self { Some(fields) } else { None }
    }
}

impl AuditRecord {
    /// Its line, without the line end.
    pub fn line(&self) -> String {
        self.copied.clone().unwrap_or_else(|| fields_of(self).render())
    }

    /// Its SHA-256 hash, which covers the hash of the record before it.
    pub fn hash(&self) -> [u8; 32] {
        match &self.copied {
            Some(line) => link(line).map(|stated| stated.hash).unwrap_or_default(),
            None => fields_of(self).true_hash(),
        }
    }

    /// Its place in the chain.
    pub(crate) fn link(&self) -> Link {
        let genuine = self.copied.as_deref().is_none_or(|line| self.is_true_copy(line));
        Link { sequence: self.sequence, previous: self.previous, hash: self.hash(), genuine }
    }

    /// Whether `line` is genuine, and says what the fields of this record say, as far as today's events can tell.
    fn is_true_copy(&self, line: &str) -> bool {
        let is_here = |stated: Link| (stated.sequence, stated.previous) == (self.sequence, self.previous);
        link(line).is_ok_and(|stated| stated.genuine && is_here(stated))
            && read(line).ok().is_none_or(|(said, _)| said.hash() == fields_of(self).true_hash())
    }
}

fn fields_of(record: &AuditRecord) -> RecordLine<Details<'_>> {
    let AuditRecord { sequence, previous, at, by, source, position, event, .. } = record;
    let facts = event.facts();
    let (event, details) = match event {
        AuditEvent::UsersImported { import, machines } => {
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
    RecordLine {
        r#type: RECORD_TYPE.to_owned(),
        seq: *sequence,
        time: at.to_string(),
        event,
        outcome: facts.outcome.to_string(),
        source: facts.source.to_string(),
        actor: actor.clone(),
        node: came_in.node,
        address: if subject.is_some() { came_in.network_address() } else { &came_in.address }.to_owned(),
        subject: subject.map(|subject| subject.0),
        decided_at: facts.decided_at.map(|at| at.to_string()),
        recorded,
        term: position.term,
        index: position.index,
        details,
        previous_hash: HEXLOWER.encode(previous),
        hash: String::new(),
    }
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
    let came_in = RecordedSource { node: fields.node, address: fields.address };
    let (by, source) = match fields.recorded {
        Some(Recorded { by, node, address }) => (by, RecordedSource { node, address }),
        None => {
            (fields.actor, fields.subject.map(Subject).iter().fold(came_in, RecordedSource::with_subject))
        }
    };
    let record = AuditRecord {
        sequence: fields.seq,
        previous: parse_hash("previous_hash", &fields.previous_hash)?,
        at: fields.time.parse()?,
        by,
        source,
        position: LogPosition { term: fields.term, index: fields.index },
        event,
        denial: None,
        copied: None,
    };
    Ok((record, parse_hash("hash", &fields.hash)?))
}

fn not_one(expected: String) -> Invalid {
    Invalid::new("record", expected)
}

/// The name of an event, and its fields.
fn event_parts(event: &AuditEvent) -> (String, Fields) {
    match serde_json::to_value(event).expect("text and numbers, and no I/O") {
        Value::Object(variant) => {
            let (name, fields) = variant.into_iter().next().expect("an enum is written as its variant");
            let Value::Object(fields) = fields else { unreachable!("every field of an event has a name") };
            (kebab(&name), fields.into_iter().collect())
        }
        name => (kebab(name.as_str().unwrap_or_default()), Fields::new()),
    }
}

fn event_of(name: &str, details: Fields) -> Option<AuditEvent> {
    let variant = camel(name);
    let event = match details.is_empty() {
        true => Value::String(variant),
        false => serde_json::json!({ variant: details }),
    };
    serde_json::from_value(event).ok()
}

/// `NodeAdmitted` as `node-admitted`.
pub fn kebab(name: &str) -> String {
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
    use strongroom_values::ids::Timestamp;

    use super::*;
    use crate::approvals::Listed;
    use crate::approvals::request::UserChange;
    use crate::trail::AuditEvent;
    use crate::trail::tests::{chain, every_event, reveal};

    #[test]
    fn a_stamp_beyond_the_calendar_comes_back() {
        let mut record = chain(&[AuditEvent::ClusterInitialized]).remove(0);
        for at in [0, 1, 253_402_300_799_999, 253_402_300_800_000, u64::MAX] {
            record.at = Timestamp(at);
            assert!(link(&record.line()).unwrap().genuine, "{at}");
            assert_eq!(read(&record.line()).unwrap().0, record);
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
            let event = AuditEvent::UsersImported { import, machines: machines.to_vec() };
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
        let alone = records.iter().find(|record| matches!(record.event, AuditEvent::RevealReconciled { .. }));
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
            read(&bad).expect_err(&bad);
        }
    }
}
