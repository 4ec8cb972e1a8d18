//! Reads documents as programs write them: `null` for a missing value, and one value for a list of one. These
//! functions also read stored rows, which are in one exact format.

use std::fmt;
use std::marker::PhantomData;

use serde::de::value::{MapAccessDeserializer, SeqAccessDeserializer};
use serde::de::{Error, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::Value;
use strongroom_values::ids::{LOCAL_DOMAIN, UserName};
use strongroom_values::json::fault;

/// Reads `null` as the default.
pub(super) fn or_default<'de, D: Deserializer<'de>, T: Deserialize<'de> + Default>(
    deserializer: D,
) -> Result<T, D::Error> {
    if deserializer.is_human_readable() {
        Ok(Option::deserialize(deserializer)?.unwrap_or_default())
    } else {
        T::deserialize(deserializer)
    }
}

/// Reads a list, or one value as a list of one.
pub(super) fn list<'de, D: Deserializer<'de>, T: Deserialize<'de>>(
    deserializer: D,
) -> Result<Vec<T>, D::Error> {
    Ok(OneOrMany::deserialize(deserializer)?.0)
}

/// Reads a [`list`], or `null` as `None`.
pub(super) fn optional_list<'de, D: Deserializer<'de>, T: Deserialize<'de>>(
    deserializer: D,
) -> Result<Option<Vec<T>>, D::Error> {
    Ok(Option::<OneOrMany<T>>::deserialize(deserializer)?.map(|OneOrMany(list)| list))
}

/// Reads a [`list`] of users. Invalid names are left out: no report is refused for them.
pub(super) fn users<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<UserName>, D::Error> {
    if !deserializer.is_human_readable() {
        return Vec::deserialize(deserializer);
    }
    let names: Vec<Option<String>> = list(deserializer)?;
    Ok(names.iter().flatten().filter_map(|name| UserName::typed(name, Some(LOCAL_DOMAIN)).ok()).collect())
}

/// Reads an error code of 32 bits. HRESULTs are written with or without a sign.
pub(super) fn code<'de, D: Deserializer<'de>>(deserializer: D) -> Result<u32, D::Error> {
    if !deserializer.is_human_readable() {
        return u32::deserialize(deserializer);
    }
    let number = i64::deserialize(deserializer)?;
    let code = u32::try_from(number).ok().or_else(|| i32::try_from(number).ok().map(i32::cast_unsigned));
    code.ok_or_else(|| D::Error::custom("expected a whole number of 32 bits"))
}

/// Reads a percentage. Windows prints `99.5` and `100,0%`. The fraction is cut, so that only a finished
/// volume has 100.
pub(super) fn percent<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<u8>, D::Error> {
    if !deserializer.is_human_readable() {
        return Option::deserialize(deserializer);
    }
    let number = match Value::deserialize(deserializer)? {
        Value::Null => return Ok(None),
        Value::String(text) => text.trim_end_matches('%').trim().replace(',', ".").parse().ok(),
        value => value.as_f64(),
    };
    let percent = number.filter(|number| (0.0..=100.0).contains(number)).map(|number| number as u8);
    percent.map(Some).ok_or_else(|| D::Error::custom("expected a number from 0 to 100"))
}

struct OneOrMany<T>(Vec<T>);

impl<'de, T: Deserialize<'de>> Deserialize<'de> for OneOrMany<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        if deserializer.is_human_readable() {
            deserializer.deserialize_any(OneOrManyVisitor(PhantomData))
        } else {
            Vec::deserialize(deserializer).map(Self)
        }
    }
}

struct OneOrManyVisitor<T>(PhantomData<T>);

impl<T> OneOrManyVisitor<T> {
    fn one<'de, E: Error>(value: impl Into<Value>) -> Result<OneOrMany<T>, E>
    where
        T: Deserialize<'de>,
    {
        // By way of a JSON value: serde's own deserializer of texts cannot read newtypes.
        let one = T::deserialize(value.into()).map_err(|error| E::custom(fault(&error)))?;
        Ok(OneOrMany(vec![one]))
    }
}

impl<'de, T: Deserialize<'de>> Visitor<'de> for OneOrManyVisitor<T> {
    type Value = OneOrMany<T>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a list")
    }

    fn visit_unit<E: Error>(self) -> Result<OneOrMany<T>, E> {
        Ok(OneOrMany(Vec::new()))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, list: A) -> Result<OneOrMany<T>, A::Error> {
        Vec::deserialize(SeqAccessDeserializer::new(list)).map(OneOrMany)
    }

    fn visit_map<A: MapAccess<'de>>(self, object: A) -> Result<OneOrMany<T>, A::Error> {
        Ok(OneOrMany(vec![T::deserialize(MapAccessDeserializer::new(object))?]))
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<OneOrMany<T>, E> {
        Self::one(text)
    }

    fn visit_u64<E: Error>(self, number: u64) -> Result<OneOrMany<T>, E> {
        Self::one(number)
    }
}
