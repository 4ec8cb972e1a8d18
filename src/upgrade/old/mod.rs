//! Decodes what releases up to 0.4.0 have stored into *plain records*, which have the names of their fields and variants.
//!
//! Those releases wrote bincode, which has neither names nor lengths, so only the type tells where a field ends.
//! `schema.json` describes their types, and never changes. All five releases used the same ones, and added only variants and
//! tables.
//!
//! A plain record is MessagePack. Any type that has the same names can be read from it, whatever their order, and it may
//! leave out the fields that it does not need.

pub(crate) mod access;
pub(crate) mod audit;
pub(crate) mod edit;
pub(crate) mod replies;
#[cfg(test)]
pub(crate) mod testing;

use std::collections::HashMap;
use std::sync::LazyLock;

use bincode::BorrowDecode;
use bincode::error::DecodeError;
use rmp::encode;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use strongroom_rows::encoding::{FormatError, VALUE_MAX_BYTES, VERSION, check_version};
use strongroom_rows::record;

/// The number of a variant that came after 0.2.0. Its name and its content follow, as a [`Shape::Plain`].
const ADDED_VARIANT: u32 = 250;
/// The number that stands before a variant with [further fields](Shape::WithFields).
const WITH_FIELDS: u8 = 249;

static SCHEMA: LazyLock<Schema> =
    LazyLock::new(|| serde_json::from_str(include_str!("schema.json")).expect("the tests read it"));

#[derive(Deserialize)]
struct Schema {
    /// The type of the rows of each table.
    tables: HashMap<u8, String>,
    types: HashMap<String, Shape>,
}

/// How a value was stored.
#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
enum Shape {
    Flag,
    Byte,
    Number,
    Text,
    Bytes,
    /// A plain record in a string of bytes.
    Plain,
    Option(Box<Shape>),
    List(Box<Shape>),
    Array(Box<Shape>, u32),
    Tuple(Vec<Shape>),
    Map(Box<Shape>, Box<Shape>),
    Record(Vec<(String, Shape)>),
    /// One of these variants, each with its content.
    Choice(Vec<(String, Option<Shape>)>),
    /// A choice, before which a plain record may stand. It becomes the pair of that record, or nothing, and the choice.
    WithFields(Box<Shape>),
    /// The type with this name.
    #[serde(untagged)]
    Named(String),
}

/// Whether an earlier release has encoded this row, command or file.
pub(crate) fn is_old(bytes: &[u8]) -> bool {
    bytes.first() == Some(&VERSION)
}

/// The name of the type of the rows in the old `table`.
pub(crate) fn type_of(table: u8) -> Result<&'static str, FormatError> {
    SCHEMA
        .tables
        .get(&table)
        .map(String::as_str)
        .ok_or_else(|| malformed(format_args!("there was no table {table}")))
}

/// Reads a value of the old type `name` as a `T`, by way of its plain record.
pub(crate) fn decode<T: DeserializeOwned>(name: &str, bytes: &[u8]) -> Result<T, FormatError> {
    record::decode_message_pack(&plain(&SCHEMA.types[name], bytes)?)
}

fn plain(shape: &Shape, bytes: &[u8]) -> Result<Vec<u8>, FormatError> {
    let rest = check_version(bytes)?;
    let mut decoder = Decoder { rest, plain: Vec::with_capacity(2 * bytes.len() + 256) };
    decoder.value(shape)?;
    match decoder.rest.len() {
        0 => Ok(decoder.plain),
        rest => Err(FormatError::Trailing(rest)),
    }
}

struct Decoder<'a> {
    rest: &'a [u8],
    plain: Vec<u8>,
}

impl<'a> Decoder<'a> {
    fn read<T: BorrowDecode<'a, ()>>(&mut self) -> Result<T, FormatError> {
        let limited = bincode::config::standard().with_limit::<VALUE_MAX_BYTES>();
        let (value, used) =
            bincode::borrow_decode_from_slice(self.rest, limited).map_err(|error| match error {
                DecodeError::LimitExceeded => FormatError::Oversize,
                DecodeError::UnexpectedEnd { .. } => FormatError::Truncated,
                other => malformed(other),
            })?;
        self.rest = &self.rest[used..];
        Ok(value)
    }

    /// Reads a `T`, and adds it to the plain record with `write`.
    fn copy<T: BorrowDecode<'a, ()>, R, E: std::fmt::Display>(
        &mut self,
        write: impl FnOnce(&mut Vec<u8>, T) -> Result<R, E>,
    ) -> Result<(), FormatError> {
        let value = self.read()?;
        written(write(&mut self.plain, value))
    }

    /// No type is empty or contains itself, so the input bounds the work, and the schema the depth.
    fn value(&mut self, shape: &Shape) -> Result<(), FormatError> {
        match shape {
            Shape::Flag => self.copy(encode::write_bool),
            Shape::Byte => self.copy(|plain, byte: u8| encode::write_uint(plain, byte.into())),
            Shape::Number => self.copy(encode::write_uint),
            Shape::Text => self.copy(|plain, text: &str| encode::write_str(plain, text)),
            Shape::Bytes => self.copy(|plain, bytes: &[u8]| encode::write_bin(plain, bytes)),
            Shape::Plain => self.copy(|plain, record: &[u8]| std::io::Write::write_all(plain, record)),
            Shape::Option(some) if self.read()? => self.value(some),
            Shape::Option(_) => written(encode::write_nil(&mut self.plain)),
            Shape::List(item) => self.read().and_then(|length| self.items(item, length)),
            Shape::Array(item, length) => self.items(item, *length),
            Shape::Tuple(items) => {
                written(encode::write_array_len(&mut self.plain, items.len() as u32))?;
                items.iter().try_for_each(|item| self.value(item))
            }
            Shape::Map(key, value) => {
                let length = self.read()?;
                written(encode::write_map_len(&mut self.plain, length))?;
                (0..length).try_for_each(|_| self.value(key).and_then(|()| self.value(value)))
            }
            Shape::Record(fields) => {
                written(encode::write_map_len(&mut self.plain, fields.len() as u32))?;
                fields.iter().try_for_each(|(name, value)| self.field(name, value))
            }
            Shape::Choice(variants) => self.variant(variants),
            Shape::WithFields(choice) => {
                written(encode::write_array_len(&mut self.plain, 2))?;
                match self.rest.strip_prefix(&[WITH_FIELDS]) {
                    Some(rest) => {
                        self.rest = rest;
                        self.value(&Shape::Plain)?;
                    }
                    None => written(encode::write_nil(&mut self.plain))?,
                }
                self.value(choice)
            }
            Shape::Named(name) => self.value(&SCHEMA.types[name]),
        }
    }

    fn items(&mut self, item: &Shape, length: u32) -> Result<(), FormatError> {
        written(encode::write_array_len(&mut self.plain, length))?;
        (0..length).try_for_each(|_| self.value(item))
    }

    fn field(&mut self, name: &str, value: &Shape) -> Result<(), FormatError> {
        written(encode::write_str(&mut self.plain, name))?;
        self.value(value)
    }

    fn variant(&mut self, variants: &[(String, Option<Shape>)]) -> Result<(), FormatError> {
        let number: u32 = self.read()?;
        match variants.get(number as usize) {
            Some((name, None)) => written(encode::write_str(&mut self.plain, name)),
            Some((name, Some(content))) => {
                written(encode::write_map_len(&mut self.plain, 1))?;
                self.field(name, content)
            }
            None if number == ADDED_VARIANT => self.value(&Shape::Plain),
            None => Err(malformed(format_args!("there was no variant {number}"))),
        }
    }
}

fn written<T, E: std::fmt::Display>(result: Result<T, E>) -> Result<(), FormatError> {
    result.map(drop).map_err(malformed)
}

fn malformed(why: impl std::fmt::Display) -> FormatError {
    FormatError::Malformed(why.to_string())
}
