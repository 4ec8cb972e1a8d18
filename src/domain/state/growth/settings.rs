//! Added settings of a policy: a second struct, which is read from the same JSON object.

use std::collections::BTreeMap;
use std::fmt;
use std::marker::PhantomData;
use std::ops::{Deref, DerefMut};

use serde::de::value::MapAccessDeserializer;
use serde::de::{DeserializeOwned, DeserializeSeed, IgnoredAny, IntoDeserializer, MapAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};
use strongroom_values::ids::Invalid;
use strongroom_values::json;

use crate::state::StateError;

/// The field of errors about a whole policy.
const FIELD: &str = "policy";

/// A released policy. It refuses settings that it does not know.
pub trait Document: Serialize + DeserializeOwned {
    /// Longest JSON, in bytes.
    const MAX_BYTES: usize;
    /// Checks the bounds.
    fn check(&self) -> Result<(), Invalid>;

    /// Reads and checks a policy without added settings.
    fn read(text: &str) -> Result<Self, Invalid> {
        if text.len() > Self::MAX_BYTES {
            return Err(Invalid::new(
                FIELD,
                format!("The value is too long. Shorten it to at most {} bytes.", Self::MAX_BYTES),
            ));
        }
        let policy: Self = json::read(FIELD, FIELD, text)?;
        policy.check().map(|()| policy)
    }
}

/// The settings that later releases have added to a policy. It ignores all others, and writes only those that are set.
pub trait AddedSettings: Serialize + DeserializeOwned + Default {
    /// The name of each setting.
    const SETTINGS: &[&str];
    /// Checks the bounds.
    fn check(&self) -> Result<(), Invalid> {
        Ok(())
    }
}

/// The released policy `P` with the added settings `A`. Code that writes a policy back must use this, or it drops those.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct WithSettings<P, A> {
    /// The released settings.
    #[serde(flatten)]
    pub released: P,
    /// The added ones.
    #[serde(flatten)]
    pub added: A,
}

impl<P: Document, A: AddedSettings> WithSettings<P, A> {
    /// Reads a policy that a person has written.
    ///
    /// # Errors
    /// [`Invalid`] with the path of the setting at fault.
    pub fn from_json(text: &str) -> Result<Self, Invalid> {
        if text.len() > P::MAX_BYTES || !Self::has_added(text) {
            return Ok(Self { released: P::read(text)?, added: A::default() });
        }
        let Without::<P, A>(released, _) = json::read(FIELD, FIELD, text)?;
        let policy = Self { released, added: json::read(FIELD, FIELD, text)? };
        policy.released.check()?;
        policy.added.check()?;
        Ok(policy)
    }

    /// Reads a stored policy, which was checked when it was set.
    ///
    /// # Errors
    /// [`StateError`] if it does not decode: a later release has set it.
    pub fn stored(text: &str) -> Result<Self, StateError> {
        let read = || -> serde_json::Result<Self> {
            // Every reveal reads the policy, so a text without added settings is parsed only once.
            if !A::SETTINGS.iter().any(|name| text.contains(name)) {
                return Ok(Self { released: serde_json::from_str(text)?, added: A::default() });
            }
            let Without::<P, A>(released, _) = serde_json::from_str(text)?;
            Ok(Self { released, added: serde_json::from_str(text)? })
        };
        read().map_err(|error| StateError(error.into()))
    }

    /// Whether the policy `text` has this setting, even as `null`.
    pub fn names(text: &str, setting: &str) -> bool {
        Self::names_in(text).contains_key(setting)
    }

    fn has_added(text: &str) -> bool {
        let named = Self::names_in(text);
        A::SETTINGS.iter().any(|name| named.contains_key(*name))
    }

    fn names_in(text: &str) -> BTreeMap<String, IgnoredAny> {
        json::read(FIELD, FIELD, text).unwrap_or_default()
    }

    /// As JSON.
    pub fn to_json(&self) -> String {
        serde_json::to_string(self).expect("names and numbers only, by construction")
    }
}

impl<P, A> Deref for WithSettings<P, A> {
    type Target = P;

    fn deref(&self) -> &P {
        &self.released
    }
}

impl<P, A> DerefMut for WithSettings<P, A> {
    fn deref_mut(&mut self) -> &mut P {
        &mut self.released
    }
}

/// A `P` that was read without the settings of `A`. Removing them from the text would shift the lines in errors.
struct Without<P, A>(P, PhantomData<A>);

impl<'de, P: Deserialize<'de>, A: AddedSettings> Deserialize<'de> for Without<P, A> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(ObjectReader(PhantomData))
    }
}

struct ObjectReader<P, A>(PhantomData<(P, A)>);

impl<'de, P: Deserialize<'de>, A: AddedSettings> Visitor<'de> for ObjectReader<P, A> {
    type Value = Without<P, A>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<M: MapAccess<'de>>(self, object: M) -> Result<Self::Value, M::Error> {
        let rest = MapAccessDeserializer::new(Skipping { object, skipped: A::SETTINGS });
        Ok(Without(P::deserialize(rest)?, PhantomData))
    }
}

struct Skipping<M> {
    object: M,
    skipped: &'static [&'static str],
}

impl<'de, M: MapAccess<'de>> MapAccess<'de> for Skipping<M> {
    type Error = M::Error;

    fn next_key_seed<K: DeserializeSeed<'de>>(&mut self, seed: K) -> Result<Option<K::Value>, M::Error> {
        let mut name = NameReader { seed, skipped: self.skipped };
        loop {
            match self.object.next_key_seed(name)?.transpose() {
                Ok(key) => return Ok(key),
                Err(unused) => name = unused,
            }
            self.object.next_value::<IgnoredAny>()?;
        }
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value, M::Error> {
        self.object.next_value_seed(seed)
    }
}

/// Reads the name of a setting with `seed`, or comes back unused for a skipped one. An error has the path of an unknown
/// setting only if it arises here.
struct NameReader<K> {
    seed: K,
    skipped: &'static [&'static str],
}

impl<'de, K: DeserializeSeed<'de>> DeserializeSeed<'de> for NameReader<K> {
    type Value = Result<K::Value, Self>;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Self::Value, D::Error> {
        let name = String::deserialize(deserializer)?;
        if self.skipped.contains(&name.as_str()) {
            return Ok(Err(self));
        }
        self.seed.deserialize(name.into_deserializer()).map(Ok)
    }
}
