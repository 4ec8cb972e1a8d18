//! Reads MessagePack.
//!
//! rmp-serde's own reader compiles its whole parser again for every type, which adds megabytes to the program. Here only
//! [`Reader::token`] parses, and it is not generic. A struct must be a map, from the numbers or the names of its fields.

use rmp::Marker;
use serde::de::value::Error;
use serde::de::{DeserializeSeed, EnumAccess, Error as _, MapAccess, SeqAccess, VariantAccess, Visitor};
use serde::{Deserializer, forward_to_deserialize_any};

/// Far deeper than any stored value. It keeps damaged input from overflowing the stack.
const DEPTH_MAX: usize = 64;

pub(super) struct Reader<'de> {
    pub rest: &'de [u8],
    /// How many arrays and maps are open.
    depth: usize,
    /// A variant need not be read beyond its number.
    may_stop: bool,
}

/// A plain value, or the start of an array or a map with its number of entries.
enum Token<'de> {
    Nil,
    Bool(bool),
    Unsigned(u64),
    Signed(i64),
    Float(f64),
    Text(&'de str),
    Bytes(&'de [u8]),
    Array(u64),
    Map(u64),
}

impl<'de> Reader<'de> {
    pub fn new(bytes: &'de [u8]) -> Self {
        Self { rest: bytes, depth: 0, may_stop: false }
    }

    pub fn may_stop(self) -> Self {
        Self { may_stop: true, ..self }
    }

    /// Passes over `marker`, if that comes next.
    fn skips(&mut self, marker: Marker) -> bool {
        self.rest.strip_prefix(&[marker.to_u8()]).map(|rest| self.rest = rest).is_some()
    }

    fn token(&mut self) -> Result<Token<'de>, Error> {
        use Marker::*;
        let marker = Marker::from_u8(self.take(1)?[0]);
        // The value itself, or its length.
        let number = match marker {
            FixPos(number) | FixStr(number) | FixArray(number) | FixMap(number) => number.into(),
            U8 | I8 | Str8 | Bin8 => self.big_endian(1)?,
            U16 | I16 | Str16 | Bin16 | Array16 | Map16 => self.big_endian(2)?,
            U32 | I32 | F32 | Str32 | Bin32 | Array32 | Map32 => self.big_endian(4)?,
            U64 | I64 | F64 => self.big_endian(8)?,
            _ => 0,
        };
        Ok(match marker {
            Null => Token::Nil,
            True | False => Token::Bool(marker == True),
            FixPos(_) | U8 | U16 | U32 | U64 => Token::Unsigned(number),
            FixNeg(number) => Token::Signed(number.into()),
            I8 => Token::Signed((number as i8).into()),
            I16 => Token::Signed((number as i16).into()),
            I32 => Token::Signed((number as i32).into()),
            I64 => Token::Signed(number as i64),
            F32 => Token::Float(f32::from_bits(number as u32).into()),
            F64 => Token::Float(f64::from_bits(number)),
            FixStr(_) | Str8 | Str16 | Str32 => {
                Token::Text(str::from_utf8(self.take(number)?).map_err(Error::custom)?)
            }
            Bin8 | Bin16 | Bin32 => Token::Bytes(self.take(number)?),
            FixArray(_) | Array16 | Array32 => Token::Array(number),
            FixMap(_) | Map16 | Map32 => Token::Map(number),
            _ => return Err(expected("a value without an extension type")),
        })
    }

    fn take(&mut self, length: u64) -> Result<&'de [u8], Error> {
        self.rest.split_off(..length as usize).ok_or_else(|| expected("more bytes"))
    }

    fn big_endian(&mut self, length: u64) -> Result<u64, Error> {
        Ok(self.take(length)?.iter().fold(0, |number, byte| number << 8 | u64::from(*byte)))
    }

    /// A 128-bit number is stored as a byte string.
    fn wide_number(&mut self) -> Result<u128, Error> {
        let Token::Bytes(bytes) = self.token()? else { return Err(expected("a 128-bit number")) };
        bytes.try_into().map(u128::from_be_bytes).map_err(Error::custom)
    }

    /// Lets `visit` read an array or a map, which it must read to its end.
    fn entries<T>(
        &mut self,
        left: u64,
        visit: impl FnOnce(&mut Entries<'_, 'de>) -> Result<T, Error>,
    ) -> Result<T, Error> {
        if self.depth == DEPTH_MAX {
            return Err(expected("fewer levels of nesting"));
        }
        self.depth += 1;
        let mut entries = Entries { reader: self, left };
        let value = visit(&mut entries);
        entries.reader.depth -= 1;
        if value.is_ok() && entries.left > 0 && !entries.reader.may_stop {
            Err(expected("fewer entries"))
        } else {
            value
        }
    }
}

fn expected(what: &str) -> Error {
    Error::custom(format_args!("MessagePack: expected {what}"))
}

impl<'de> Deserializer<'de> for &mut Reader<'de> {
    type Error = Error;

    fn is_human_readable(&self) -> bool {
        false
    }

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.token()? {
            Token::Nil => visitor.visit_unit(),
            Token::Bool(value) => visitor.visit_bool(value),
            Token::Unsigned(number) => visitor.visit_u64(number),
            Token::Signed(number) => visitor.visit_i64(number),
            Token::Float(number) => visitor.visit_f64(number),
            Token::Text(text) => visitor.visit_borrowed_str(text),
            Token::Bytes(bytes) => visitor.visit_borrowed_bytes(bytes),
            Token::Array(length) => self.entries(length, |entries| visitor.visit_seq(entries)),
            Token::Map(length) => self.entries(length, |entries| visitor.visit_map(entries)),
        }
    }

    forward_to_deserialize_any! {
        bool u8 u16 u32 u64 i8 i16 i32 i64 f32 f64 char str string bytes byte_buf unit tuple_struct ignored_any
    }

    fn deserialize_u128<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_u128(self.wide_number()?)
    }

    fn deserialize_i128<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_i128(self.wide_number()? as i128)
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        if self.skips(Marker::Null) { visitor.visit_none() } else { visitor.visit_some(self) }
    }

    fn deserialize_identifier<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.token()? {
            Token::Unsigned(number) => visitor.visit_u64(number),
            Token::Text(name) => visitor.visit_str(name),
            _ => Err(expected("the number or the name of a field or a variant")),
        }
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        let Token::Array(length) = self.token()? else { return Err(expected("an array")) };
        self.entries(length, |entries| visitor.visit_seq(entries))
    }

    fn deserialize_tuple<V: Visitor<'de>>(self, _: usize, visitor: V) -> Result<V::Value, Error> {
        self.deserialize_seq(visitor)
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        let Token::Map(length) = self.token()? else { return Err(expected("a map")) };
        self.entries(length, |entries| visitor.visit_map(entries))
    }

    fn deserialize_struct<V: Visitor<'de>>(self, _: &str, _: &[&str], visitor: V) -> Result<V::Value, Error> {
        self.deserialize_map(visitor)
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(self, _: &str, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(self, _: &str, visitor: V) -> Result<V::Value, Error> {
        let Token::Array(0) = self.token()? else { return Err(expected("an empty array")) };
        visitor.visit_unit()
    }

    /// A variant is its number or name, or a map from that to its content.
    fn deserialize_enum<V: Visitor<'de>>(self, _: &str, _: &[&str], visitor: V) -> Result<V::Value, Error> {
        let contents = self.skips(Marker::FixMap(1)).into();
        self.entries(contents, |content| visitor.visit_enum(Variant { content }))
    }
}

/// The rest of an array or a map.
struct Entries<'a, 'de> {
    reader: &'a mut Reader<'de>,
    left: u64,
}

impl<'de> Entries<'_, 'de> {
    fn next(&mut self) -> Option<&mut Reader<'de>> {
        self.left = self.left.checked_sub(1)?;
        Some(self.reader)
    }

    fn content(&mut self) -> Result<&mut Reader<'de>, Error> {
        self.next().ok_or_else(|| expected("the content of a variant"))
    }
}

impl<'de> SeqAccess<'de> for Entries<'_, 'de> {
    type Error = Error;

    fn next_element_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>, Error> {
        let Some(reader) = self.next() else { return Ok(None) };
        seed.deserialize(reader).map(Some)
    }

    fn size_hint(&self) -> Option<usize> {
        Some(self.reader.rest.len().min(self.left as usize))
    }
}

impl<'de> MapAccess<'de> for Entries<'_, 'de> {
    type Error = Error;

    fn next_key_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>, Error> {
        self.next_element_seed(seed)
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, Error> {
        seed.deserialize(&mut *self.reader)
    }
}

struct Variant<'a, 'b, 'de> {
    /// One entry, or none for a unit variant.
    content: &'a mut Entries<'b, 'de>,
}

impl<'de> EnumAccess<'de> for Variant<'_, '_, 'de> {
    type Error = Error;
    type Variant = Self;

    fn variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<(S::Value, Self), Error> {
        Ok((seed.deserialize(&mut *self.content.reader)?, self))
    }
}

impl<'de> VariantAccess<'de> for Variant<'_, '_, 'de> {
    type Error = Error;

    fn unit_variant(self) -> Result<(), Error> {
        Ok(())
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value, Error> {
        seed.deserialize(self.content.content()?)
    }

    fn tuple_variant<V: Visitor<'de>>(self, _: usize, visitor: V) -> Result<V::Value, Error> {
        self.content.content()?.deserialize_seq(visitor)
    }

    fn struct_variant<V: Visitor<'de>>(self, _: &[&str], visitor: V) -> Result<V::Value, Error> {
        self.content.content()?.deserialize_map(visitor)
    }
}
