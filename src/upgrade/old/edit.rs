//! Edits a plain record before it is read, for the types that have lost or changed a few of their fields.

use rmpv::Value;
use serde::Serialize;
use serde::de::DeserializeOwned;
use strongroom_rows::encoding::FormatError;
use strongroom_rows::record;

use super::{SCHEMA, malformed, plain};

/// The plain record of a value of the old type `name`.
pub(crate) fn tree(name: &str, bytes: &[u8]) -> Result<Value, FormatError> {
    rmpv::decode::read_value(&mut &plain(&SCHEMA.types[name], bytes)?[..]).map_err(malformed)
}

/// Reads a plain record as a `T`.
pub(crate) fn read<T: DeserializeOwned>(tree: &Value) -> Result<T, FormatError> {
    let mut bytes = Vec::new();
    rmpv::encode::write_value(&mut bytes, tree).map_err(malformed)?;
    record::decode_message_pack(&bytes)
}

/// One of today's values as a part of a plain record. Its fields have numbers in place of names, which the reader takes too.
pub(crate) fn tree_of(value: &impl Serialize) -> Value {
    // Today's encoding is MessagePack behind a byte with its version.
    rmpv::decode::read_value(&mut &record::encode(value)[1..]).expect("it was just encoded")
}

/// The field of a record, or the content of a variant, with this `name`.
pub(crate) fn field<'a>(record: &'a mut Value, name: &str) -> Option<&'a mut Value> {
    let Value::Map(fields) = record else { return None };
    fields.iter_mut().find(|(own, _)| own.as_str() == Some(name)).map(|(_, value)| value)
}

/// The items of the list or tuple in the field `name`.
pub(crate) fn items<'a>(record: &'a mut Value, name: &str) -> &'a mut [Value] {
    match field(record, name) {
        Some(Value::Array(items)) => items,
        _ => &mut [],
    }
}

pub(crate) fn remove(record: &mut Value, names: &[&str]) {
    if let Value::Map(fields) = record {
        fields.retain(|(own, _)| !own.as_str().is_some_and(|own| names.contains(&own)));
    }
}

pub(crate) fn set(record: &mut Value, name: &str, value: &impl Serialize) {
    remove(record, &[name]);
    if let Value::Map(fields) = record {
        fields.push((name.into(), tree_of(value)));
    }
}
