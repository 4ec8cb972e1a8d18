//! An audit record as a [line of an export](strongroom_trail::record), and back.

use data_encoding::HEXLOWER;
use serde::Serialize;
use serde_json::Value;
use serde_json::value::RawValue;
use strongroom_trail::line::{Link, RECORD_TYPE, link};
use strongroom_trail::record::{self, Fields, RecordLine, Recorded, parse_hash};
use strongroom_values::ids::{Invalid, LogPosition};
use strongroom_values::json;

use super::Event;
use crate::audit::Record;
use crate::callers::source::{RecordedSource, Subject};

/// The fields of an event, in alphabetical order.
#[derive(Serialize)]
#[serde(untagged)]
pub enum Details {
    /// Each under its name.
    Fields(Fields),
    /// As JSON.
    Written(Box<RawValue>),
}

impl Details {
    /// `fields` must be declared in alphabetical order, and so must the fields within them.
    pub(crate) fn presorted(fields: &impl Serialize) -> Self {
        Self::Written(serde_json::value::to_raw_value(fields).expect("text and numbers, and no I/O"))
    }
}

impl record::Details for Details {
    fn fields(&self) -> Option<&Fields> {
        if let Self::Fields(fields) = self { Some(fields) } else { None }
    }
}

impl<E: Event> Record<E> {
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
            && read::<E>(line).ok().is_none_or(|(said, _)| said.hash() == fields_of(self).true_hash())
    }
}

fn fields_of(record: &Record<impl Event>) -> RecordLine<Details> {
    let Record { sequence, previous, at, by, source, position, event, .. } = record;
    let facts = event.facts();
    let (event, details) = event.parts();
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

/// Reads a record and the stated hash from a line.
pub(crate) fn read<E: Event>(line: &str) -> Result<(Record<E>, [u8; 32]), Invalid> {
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
    let record = Record {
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
pub(crate) fn parts_of(event: &impl Serialize) -> (String, Details) {
    match serde_json::to_value(event).expect("text and numbers, and no I/O") {
        Value::Object(variant) => {
            let (name, fields) = variant.into_iter().next().expect("an enum is written as its variant");
            let Value::Object(fields) = fields else { unreachable!("every field of an event has a name") };
            (kebab(&name), Details::Fields(fields.into_iter().collect()))
        }
        name => (kebab(name.as_str().unwrap_or_default()), Details::Fields(Fields::new())),
    }
}

fn event_of<E: Event>(name: &str, details: Fields) -> Option<E> {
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
fn camel(name: &str) -> String {
    let capital = |word: &str| {
        let mut letters = word.chars();
        letters.next().map(|first| first.to_ascii_uppercase()).into_iter().chain(letters).collect::<String>()
    };
    name.split('-').map(capital).collect()
}
