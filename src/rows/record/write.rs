//! Writes MessagePack as rmp-serde does, but with the numbers of fields and variants, which that crate cannot do.

use rmp::encode;
use serde::de::value::Error;
use serde::ser::{
    Error as _, SerializeMap, SerializeSeq, SerializeStruct, SerializeStructVariant, SerializeTuple,
    SerializeTupleStruct, SerializeTupleVariant,
};
use serde::{Serialize, Serializer};

type Written = Result<(), Error>;

pub(super) struct Writer<'a>(pub &'a mut Vec<u8>);

/// Writes the entries of an array or a map.
pub(super) struct Entries<'w, 'a> {
    writer: &'w mut Writer<'a>,
    /// The number of the next field of a struct.
    field: u64,
}

fn written<T, E: std::fmt::Display>(result: Result<T, E>) -> Written {
    result.map(drop).map_err(Error::custom)
}

fn known(length: Option<usize>) -> Result<u32, Error> {
    length.and_then(|length| length.try_into().ok()).ok_or_else(|| Error::custom("the length is not known"))
}

impl Writer<'_> {
    /// Begins a variant with content.
    fn variant(&mut self, of: &str, number: u32, name: &str) -> Result<&mut Self, Error> {
        written(encode::write_map_len(self.0, 1))?;
        self.identifier(of, number, name).map(|()| self)
    }

    fn identifier(&mut self, of: &str, number: u32, name: &str) -> Written {
        if of == super::NAMED { self.serialize_str(name) } else { self.serialize_u32(number) }
    }
}

/// Writes each of these types as a wider one.
macro_rules! widened {
    ($wide:ident: $($narrow:ident($kind:ty)),+) => {
        $(fn $narrow(self, value: $kind) -> Written {
            self.$wide(value.into())
        })+
    };
}

impl<'w, 'a> Serializer for &'w mut Writer<'a> {
    type Ok = ();
    type Error = Error;
    type SerializeSeq = Entries<'w, 'a>;
    type SerializeTuple = Entries<'w, 'a>;
    type SerializeTupleStruct = Entries<'w, 'a>;
    type SerializeTupleVariant = Entries<'w, 'a>;
    type SerializeMap = Entries<'w, 'a>;
    type SerializeStruct = Entries<'w, 'a>;
    type SerializeStructVariant = Entries<'w, 'a>;

    widened!(serialize_u64: serialize_u8(u8), serialize_u16(u16), serialize_u32(u32));
    widened!(serialize_i64: serialize_i8(i8), serialize_i16(i16), serialize_i32(i32));
    widened!(serialize_f64: serialize_f32(f32));

    fn is_human_readable(&self) -> bool {
        false
    }

    fn serialize_bool(self, value: bool) -> Written {
        written(encode::write_bool(self.0, value))
    }

    fn serialize_u64(self, value: u64) -> Written {
        written(encode::write_uint(self.0, value))
    }

    fn serialize_i64(self, value: i64) -> Written {
        written(encode::write_sint(self.0, value))
    }

    fn serialize_u128(self, value: u128) -> Written {
        self.serialize_bytes(&value.to_be_bytes())
    }

    fn serialize_i128(self, value: i128) -> Written {
        self.serialize_bytes(&value.to_be_bytes())
    }

    fn serialize_f64(self, value: f64) -> Written {
        written(encode::write_f64(self.0, value))
    }

    fn serialize_char(self, value: char) -> Written {
        self.serialize_str(value.encode_utf8(&mut [0; 4]))
    }

    fn serialize_str(self, value: &str) -> Written {
        written(encode::write_str(self.0, value))
    }

    fn serialize_bytes(self, value: &[u8]) -> Written {
        written(encode::write_bin(self.0, value))
    }

    fn serialize_none(self) -> Written {
        self.serialize_unit()
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Written {
        value.serialize(self)
    }

    fn serialize_unit(self) -> Written {
        written(encode::write_nil(self.0))
    }

    fn serialize_unit_struct(self, _: &str) -> Written {
        self.serialize_tuple(0).map(drop)
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(self, _: &str, value: &T) -> Written {
        value.serialize(self)
    }

    fn serialize_seq(self, length: Option<usize>) -> Result<Entries<'w, 'a>, Error> {
        written(encode::write_array_len(self.0, known(length)?)).map(|()| Entries { writer: self, field: 0 })
    }

    fn serialize_tuple(self, length: usize) -> Result<Entries<'w, 'a>, Error> {
        self.serialize_seq(Some(length))
    }

    fn serialize_tuple_struct(self, _: &str, length: usize) -> Result<Entries<'w, 'a>, Error> {
        self.serialize_tuple(length)
    }

    fn serialize_map(self, length: Option<usize>) -> Result<Entries<'w, 'a>, Error> {
        written(encode::write_map_len(self.0, known(length)?)).map(|()| Entries { writer: self, field: 0 })
    }

    fn serialize_struct(self, _: &str, length: usize) -> Result<Entries<'w, 'a>, Error> {
        self.serialize_map(Some(length))
    }

    fn serialize_unit_variant(self, of: &str, number: u32, name: &str) -> Written {
        self.identifier(of, number, name)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        of: &str,
        number: u32,
        name: &str,
        value: &T,
    ) -> Written {
        value.serialize(self.variant(of, number, name)?)
    }

    fn serialize_tuple_variant(
        self,
        of: &str,
        number: u32,
        name: &str,
        length: usize,
    ) -> Result<Entries<'w, 'a>, Error> {
        self.variant(of, number, name)?.serialize_tuple(length)
    }

    fn serialize_struct_variant(
        self,
        of: &str,
        number: u32,
        name: &str,
        length: usize,
    ) -> Result<Entries<'w, 'a>, Error> {
        self.variant(of, number, name)?.serialize_map(Some(length))
    }
}

/// Implements the traits whose methods write one value after another.
macro_rules! in_turn {
    ($($kind:ident: $($method:ident),+;)+) => {
        $(impl $kind for Entries<'_, '_> {
            type Ok = ();
            type Error = Error;

            $(fn $method<T: Serialize + ?Sized>(&mut self, value: &T) -> Written {
                value.serialize(&mut *self.writer)
            })+

            fn end(self) -> Written {
                Ok(())
            }
        })+
    };
}

in_turn! {
    SerializeSeq: serialize_element;
    SerializeTuple: serialize_element;
    SerializeTupleStruct: serialize_field;
    SerializeTupleVariant: serialize_field;
    SerializeMap: serialize_key, serialize_value;
}

/// Implements the traits that write fields. A field that is left out keeps its number.
macro_rules! numbered {
    ($($kind:ident),+) => {
        $(impl $kind for Entries<'_, '_> {
            type Ok = ();
            type Error = Error;

            fn serialize_field<T: Serialize + ?Sized>(&mut self, name: &'static str, value: &T) -> Written {
                self.writer.serialize_u64(self.field)?;
                $kind::skip_field(self, name)?;
                value.serialize(&mut *self.writer)
            }

            fn skip_field(&mut self, _: &'static str) -> Written {
                self.field += 1;
                Ok(())
            }

            fn end(self) -> Written {
                Ok(())
            }
        })+
    };
}

numbered!(SerializeStruct, SerializeStructVariant);
