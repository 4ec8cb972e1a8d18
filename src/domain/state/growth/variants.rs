//! Additions to a released enum. Each kind is stored as one more variant of it, with a number that no release uses.

use std::fmt;
use std::marker::PhantomData;

use serde::de::value::EnumAccessDeserializer;
use serde::de::{DeserializeOwned, DeserializeSeed, EnumAccess, IntoDeserializer, VariantAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_bytes::ByteBuf;

use super::by_name::ByName;
use crate::state::{StateError, message_pack};

// The highest numbers that bincode stores in one byte.
const ADDED: Reserved = Reserved { number: 250, name: "Added" };
const WITH_FIELDS: Reserved = Reserved { number: 249, name: "WithFields" };

/// A variant of the released enum `R`, or of `A`, which has those of later releases.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Grown<R, A> {
    /// Stored as `R` alone is.
    Released(R),
    /// Stored by name.
    Added(A),
}

/// A variant of the enum `R`, and the fields `F` that later releases have added to all its variants.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WithFields<R, F> {
    /// The variant.
    pub value: R,
    /// Without them it is stored as `R` alone is.
    pub fields: Option<F>,
}

impl<R, A> Grown<R, A> {
    /// The variant, unless it is an added one.
    pub fn released(&self) -> Option<&R> {
        match self {
            Self::Released(released) => Some(released),
            Self::Added(_) => None,
        }
    }

    /// As [`Grown::released`], by value.
    pub fn into_released(self) -> Option<R> {
        match self {
            Self::Released(released) => Some(released),
            Self::Added(_) => None,
        }
    }
}

impl<R, A> From<R> for Grown<R, A> {
    fn from(released: R) -> Self {
        Self::Released(released)
    }
}

impl<R: Serialize, A: Serialize> Serialize for Grown<R, A> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Released(released) => released.serialize(serializer),
            Self::Added(added) => ADDED.write(serializer, &ByName(added)),
        }
    }
}

impl<'de, R: Deserialize<'de>, A: DeserializeOwned> Deserialize<'de> for Grown<R, A> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Ok(match ADDED.read(deserializer)? {
            Grown::Released(released) => Self::Released(released),
            Grown::Added(ByName(added)) => Self::Added(added),
        })
    }
}

impl<R: Serialize, F: Serialize> Serialize for WithFields<R, F> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match &self.fields {
            None => self.value.serialize(serializer),
            Some(fields) => WITH_FIELDS.write(serializer, &(ByName(fields), &self.value)),
        }
    }
}

impl<'de, R: Deserialize<'de>, F: DeserializeOwned> Deserialize<'de> for WithFields<R, F> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Ok(match WITH_FIELDS.read(deserializer)? {
            Grown::Released(value) => Self { value, fields: None },
            Grown::Added((ByName(fields), value)) => Self { value, fields: Some(fields) },
        })
    }
}

/// A stored [`Grown`] whose added variant is not decoded yet, for a reader that skips most of them.
#[derive(Clone)]
pub(crate) enum Undecoded<R, A> {
    /// A released variant.
    Decoded(Grown<R, A>),
    /// The MessagePack of an added variant.
    Added(ByteBuf),
}

impl<R, A: DeserializeOwned> Undecoded<R, A> {
    /// The MessagePack of its fields, if it is the added variant `name` and is still encoded.
    pub fn fields_of(&self, name: &str) -> Option<&[u8]> {
        let Self::Added(bytes) = self else { return None };
        message_pack::variant(bytes).filter(|(variant, _)| *variant == name).map(|(_, fields)| fields)
    }

    pub fn decode(self) -> Result<Grown<R, A>, StateError> {
        match self {
            Self::Decoded(value) => Ok(value),
            Self::Added(bytes) => {
                message_pack::decode(&bytes).map(Grown::Added).map_err(|error| StateError(error.into()))
            }
        }
    }
}

impl<R: Serialize, A: Serialize> Serialize for Undecoded<R, A> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Decoded(value) => value.serialize(serializer),
            Self::Added(bytes) => ADDED.write(serializer, bytes),
        }
    }
}

impl<'de, R: Deserialize<'de>, A: DeserializeOwned> Deserialize<'de> for Undecoded<R, A> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Ok(match ADDED.read(deserializer)? {
            Grown::Released(released) => Self::Decoded(Grown::Released(released)),
            Grown::Added(bytes) => Self::Added(bytes),
        })
    }
}

/// A variant that no released enum has.
#[derive(Clone, Copy)]
struct Reserved {
    number: u32,
    name: &'static str,
}

impl Reserved {
    fn write<S: Serializer>(self, serializer: S, content: &impl Serialize) -> Result<S::Ok, S::Error> {
        serializer.serialize_newtype_variant("Grown", self.number, self.name, content)
    }

    /// Reads the content `C` of this variant, or any other variant as an `R`.
    fn read<'de, D: Deserializer<'de>, R: Deserialize<'de>, C: Deserialize<'de>>(
        self,
        deserializer: D,
    ) -> Result<Grown<R, C>, D::Error> {
        deserializer.deserialize_enum("Grown", &[], VariantReader(self, PhantomData))
    }
}

/// How a format says which variant follows: bincode by number, JSON by name.
#[derive(Deserialize)]
#[serde(untagged)]
enum Tag {
    Number(u32),
    Name(String),
}

struct VariantReader<R, C>(Reserved, PhantomData<(R, C)>);

impl<'de, R: Deserialize<'de>, C: Deserialize<'de>> Visitor<'de> for VariantReader<R, C> {
    type Value = Grown<R, C>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an enum")
    }

    fn visit_enum<E: EnumAccess<'de>>(self, data: E) -> Result<Self::Value, E::Error> {
        let (tag, content) = data.variant()?;
        let is_reserved = match &tag {
            Tag::Number(number) => *number == self.0.number,
            Tag::Name(name) => name == self.0.name,
        };
        if is_reserved {
            return content.newtype_variant().map(Grown::Added);
        }
        R::deserialize(EnumAccessDeserializer::new(Unread { tag, content })).map(Grown::Released)
    }
}

/// A variant whose tag was read, as if it had not been: serde cannot look ahead.
struct Unread<V> {
    tag: Tag,
    content: V,
}

impl<'de, V: VariantAccess<'de>> EnumAccess<'de> for Unread<V> {
    type Error = V::Error;
    type Variant = V;

    fn variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<(S::Value, V), V::Error> {
        let variant = match self.tag {
            Tag::Number(number) => seed.deserialize(number.into_deserializer()),
            Tag::Name(name) => seed.deserialize(name.into_deserializer()),
        };
        variant.map(|variant| (variant, self.content))
    }
}
