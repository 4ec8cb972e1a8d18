//! Writes values as releases up to 0.4.0 did, so that tests can make old data, and reads the values of golden vectors.

use rmp::decode;
use serde::Serialize;
use serde::de::IgnoredAny;

use super::{ADDED_VARIANT, SCHEMA, Shape, VERSION, WITH_FIELDS};

/// `value` as the old type `name`. It must have the same fields, in the same order. Later ones must be `None`.
pub(crate) fn encode(name: &str, value: &impl Serialize) -> Vec<u8> {
    let plain = rmp_serde::to_vec_named(value).unwrap();
    let mut encoder = Encoder { plain: &plain, old: vec![VERSION] };
    encoder.value(&SCHEMA.types[name]);
    encoder.old
}

/// Reads a golden vector. Its type is made of tuples, arrays and lists of types that have kept their old names.
pub(crate) fn decode_vector<T: serde::de::DeserializeOwned>(bytes: &[u8]) -> T {
    let plain = super::plain(&shape_of(std::any::type_name::<T>()), bytes).unwrap();
    strongroom_rows::record::decode_message_pack(&plain).unwrap()
}

fn shape_of(name: &str) -> Shape {
    let inner = |from: usize| &name[from + 1..name.len() - 1];
    if name.starts_with('(') {
        let mut depth = 0;
        let items = inner(0).split(|letter| {
            depth += i32::from("([<".contains(letter)) - i32::from(")]>".contains(letter));
            letter == ',' && depth == 0
        });
        return Shape::Tuple(items.map(|item| shape_of(item.trim())).collect());
    }
    if name.starts_with('[') {
        let (item, length) = inner(0).rsplit_once("; ").unwrap();
        return Shape::Array(shape_of(item).into(), length.parse().unwrap());
    }
    let path = name.split('<').next().unwrap();
    match path.rsplit("::").next().unwrap() {
        "u8" => Shape::Byte,
        "Vec" => Shape::List(shape_of(inner(path.len())).into()),
        "Added" => Shape::Choice(Vec::new()),
        "Logged" => Shape::Named("Command".to_owned()),
        "OldReply" => Shape::Named("Reply".to_owned()),
        "Record" => Shape::Named("AuditRecord".to_owned()),
        "Replaced" => Shape::Named("Action".to_owned()),
        "Written" => shape_of("Vec<(u8, Vec<u8>, Vec<u8>)>"),
        name => Shape::Named(name.to_owned()),
    }
}

struct Encoder<'a> {
    plain: &'a [u8],
    old: Vec<u8>,
}

impl<'a> Encoder<'a> {
    fn write(&mut self, value: impl bincode::Encode) {
        bincode::encode_into_std_write(value, &mut self.old, bincode::config::standard()).unwrap();
    }

    fn copy<T: serde::de::DeserializeOwned + bincode::Encode>(&mut self) {
        let value: T = rmp_serde::from_read(&mut self.plain).unwrap();
        self.write(value);
    }

    fn text(&mut self) -> &'a str {
        let text;
        (text, self.plain) = decode::read_str_from_slice(self.plain).unwrap();
        text
    }

    fn is_nil(&mut self) -> bool {
        self.plain.strip_prefix(&[rmp::Marker::Null.to_u8()]).map(|rest| self.plain = rest).is_some()
    }

    fn value(&mut self, shape: &Shape) {
        let start = self.plain;
        match shape {
            Shape::Flag => self.copy::<bool>(),
            Shape::Byte => self.copy::<u8>(),
            Shape::Number => self.copy::<u64>(),
            Shape::Text => self.copy::<String>(),
            Shape::Bytes => {
                let length = decode::read_bin_len(&mut self.plain).unwrap() as usize;
                let bytes = self.plain.split_off(..length).unwrap();
                self.write(bytes);
            }
            Shape::Plain => {
                rmp_serde::from_read::<_, IgnoredAny>(&mut self.plain).unwrap();
                self.write(&start[..start.len() - self.plain.len()]);
            }
            Shape::Option(_) if self.is_nil() => self.write(false),
            Shape::Option(some) => {
                self.write(true);
                self.value(some);
            }
            Shape::List(item) => {
                let length = decode::read_array_len(&mut self.plain).unwrap();
                self.write(length);
                (0..length).for_each(|_| self.value(item));
            }
            // Today some arrays of bytes are strings of bytes.
            Shape::Array(_, length) if decode::read_bin_len(&mut self.plain).is_ok() => {
                self.old.extend(self.plain.split_off(..*length as usize).unwrap());
            }
            Shape::Array(item, length) => {
                self.plain = start;
                assert_eq!(decode::read_array_len(&mut self.plain).unwrap(), *length);
                (0..*length).for_each(|_| self.value(item));
            }
            Shape::Tuple(items) => {
                decode::read_array_len(&mut self.plain).unwrap();
                items.iter().for_each(|item| self.value(item));
            }
            Shape::Map(key, value) => {
                let length = decode::read_map_len(&mut self.plain).unwrap();
                self.write(length);
                (0..length).flat_map(|_| [key, value]).for_each(|part| self.value(part));
            }
            Shape::Record(fields) => {
                let length = decode::read_map_len(&mut self.plain).unwrap() as usize;
                for (name, value) in fields {
                    assert_eq!(self.text(), name);
                    self.value(value);
                }
                for _ in fields.len()..length {
                    let name = self.text();
                    assert!(self.is_nil(), "no release had the field {name}");
                }
            }
            Shape::Choice(variants) => {
                if decode::read_map_len(&mut self.plain).is_err() {
                    self.plain = start;
                }
                let name = self.text();
                let number = variants.iter().position(|(known, _)| known == name);
                self.write(number.map_or(ADDED_VARIANT, |number| number as u32));
                if let Some(number) = number {
                    variants[number].1.iter().for_each(|content| self.value(content));
                } else {
                    self.plain = start;
                    self.value(&Shape::Plain);
                }
            }
            Shape::WithFields(choice) => {
                decode::read_array_len(&mut self.plain).unwrap();
                if !self.is_nil() {
                    self.write(WITH_FIELDS);
                    self.value(&Shape::Plain);
                }
                self.value(choice);
            }
            Shape::Named(name) => self.value(&SCHEMA.types[name]),
        }
    }
}
