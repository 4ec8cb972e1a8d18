//! The encoding of additions: MessagePack with the names of fields and variants, inside a byte string.

use std::borrow::Cow;

use serde::de::{DeserializeOwned, Error as _};
use serde::ser::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::state::message_pack;

/// Enough for most values, so that their buffer need not grow.
const USUAL_BYTES: usize = 1_024;

/// A value that is stored with its names. Replicas compare bytes, so a field that a later release adds must be left out
/// while it is not set, and fields keep their order.
#[derive(Clone)]
pub(super) struct ByName<T>(pub T);

impl<T: Serialize> Serialize for ByName<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if serializer.is_human_readable() {
            return self.0.serialize(serializer);
        }
        let mut bytes = Vec::with_capacity(USUAL_BYTES);
        rmp_serde::encode::write_named(&mut bytes, &self.0).map_err(S::Error::custom)?;
        serializer.serialize_bytes(&bytes)
    }
}

impl<'de, T: DeserializeOwned> Deserialize<'de> for ByName<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        if deserializer.is_human_readable() {
            return T::deserialize(deserializer).map(Self);
        }
        let bytes: Cow<'de, [u8]> = serde_bytes::deserialize(deserializer)?;
        message_pack::decode(&bytes).map(Self).map_err(D::Error::custom)
    }
}
