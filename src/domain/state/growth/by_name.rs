//! The encoding of additions: MessagePack with the names of fields and variants, inside a byte string.

use serde::de::{DeserializeOwned, Error as _};
use serde::ser::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_bytes::ByteBuf;

use crate::state::message_pack;

/// A value that is stored with its names. Replicas compare bytes, so a field that a later release adds must be left out
/// while it is not set, and fields keep their order.
#[derive(Clone)]
pub(super) struct ByName<T>(pub T);

impl<T: Serialize> Serialize for ByName<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if serializer.is_human_readable() {
            return self.0.serialize(serializer);
        }
        serializer.serialize_bytes(&rmp_serde::to_vec_named(&self.0).map_err(S::Error::custom)?)
    }
}

impl<'de, T: DeserializeOwned> Deserialize<'de> for ByName<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        if deserializer.is_human_readable() {
            return T::deserialize(deserializer).map(Self);
        }
        message_pack::decode(&ByteBuf::deserialize(deserializer)?).map(Self).map_err(D::Error::custom)
    }
}
