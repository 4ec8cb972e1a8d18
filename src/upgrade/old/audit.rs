//! Makes the line that an earlier release has exported for an audit record. It takes only the plain record, so no change
//! of today's events can change that line or its hash.

use rmpv::ValueRef;
use serde::Deserialize;
use serde_json::Value;
use strongroom_domain::audit::line::kebab;
use strongroom_rows::encoding::FormatError;
use strongroom_rows::record;
use strongroom_trail::fields::Implied;
use strongroom_trail::line::RECORD_TYPE;
use strongroom_trail::record::{Fields, RecordLine, Recorded};
use strongroom_values::ids::{Identity, LogPosition, Timestamp};
use uuid::Uuid;

use super::{SCHEMA, malformed, plain};

/// The fields of a plain audit record, without its event.
#[derive(Deserialize)]
struct Head {
    sequence: u64,
    previous: [u8; 32],
    at: Timestamp,
    by: Identity,
    source: Source,
    position: LogPosition,
}

#[derive(Deserialize)]
struct Source {
    node: u64,
    address: String,
}

/// The line of the `stored` record, without the line end.
pub(crate) fn line(stored: &[u8]) -> Result<String, FormatError> {
    let plain = plain(&SCHEMA.types["AuditRecord"], stored)?;
    let Head { sequence, previous, at, by, source, position } = record::decode_message_pack(&plain)?;
    let (event, details) = event_in(&plain).ok_or_else(|| malformed("it has no event"))?;
    let recorded = Recorded { by, node: source.node, address: source.address };
    let Implied { is_denied, is_degraded, decided_at, caller } =
        Implied::by(&event, &details, &recorded).ok_or_else(|| malformed("it has no caller"))?;
    let (address, subject) = match caller.address.split_once(" subject=") {
        Some((address, subject)) => (address, Some(subject.to_owned())),
        None => (&caller.address[..], None),
    };
    let line = RecordLine {
        r#type: RECORD_TYPE.to_owned(),
        seq: sequence,
        time: at.to_string(),
        event,
        outcome: if is_denied { "denied" } else { "allowed" }.to_owned(),
        source: if is_degraded { "degraded" } else { "quorum" }.to_owned(),
        actor: caller.by.clone(),
        node: caller.node,
        address: address.to_owned(),
        subject,
        decided_at: decided_at.map(|at| at.to_string()),
        recorded: (caller != recorded).then_some(recorded),
        term: position.term,
        index: position.index,
        details,
        previous_hash: data_encoding::HEXLOWER.encode(&previous),
        hash: String::new(),
    };
    Ok(line.render())
}

/// The name and the details of the event in a plain audit record.
fn event_in(mut plain: &[u8]) -> Option<(String, Fields)> {
    let ValueRef::Map(mut fields) = rmpv::decode::read_value_ref(&mut plain).ok()? else { return None };
    match json(fields.pop()?.1)? {
        Value::String(name) => Some((kebab(&name), Fields::new())),
        Value::Object(variant) => {
            let (name, Value::Object(details)) = variant.into_iter().next()? else { return None };
            Some((kebab(&name), details.into_iter().collect()))
        }
        _ => None,
    }
}

/// The only strings of bytes in an event are UUIDs.
fn json(plain: ValueRef<'_>) -> Option<Value> {
    Some(match plain {
        ValueRef::Nil => Value::Null,
        ValueRef::Boolean(flag) => flag.into(),
        ValueRef::Integer(number) => number.as_u64()?.into(),
        ValueRef::String(text) => text.into_str()?.into(),
        ValueRef::Binary(id) => Uuid::from_slice(id).ok()?.to_string().into(),
        ValueRef::Array(items) => items.into_iter().map(json).collect::<Option<_>>()?,
        ValueRef::Map(fields) => {
            let field = |(name, value)| Some((json(name)?.as_str()?.to_owned(), json(value)?));
            Value::Object(fields.into_iter().map(field).collect::<Option<_>>()?)
        }
        ValueRef::F32(_) | ValueRef::F64(_) | ValueRef::Ext(..) => return None,
    })
}
