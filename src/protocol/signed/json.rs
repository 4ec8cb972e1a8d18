//! How the fields of signed statements are written in JSON, for `#[serde(with = …)]`.

use data_encoding::HEXLOWER_PERMISSIVE;
use strongroom_values::sealed::Fingerprint;

/// Parses a fingerprint: 64 hexadecimal digits.
pub fn parse_fingerprint(text: &str) -> Option<Fingerprint> {
    parse_hash(text).map(Fingerprint)
}

/// The 32 bytes of a hash from hexadecimal digits.
fn parse_hash(text: &str) -> Option<[u8; 32]> {
    HEXLOWER_PERMISSIVE.decode(text.as_bytes()).ok()?.try_into().ok()
}

/// A value as the text that it shows and parses from.
pub(super) mod text {
    use std::fmt::Display;
    use std::str::FromStr;

    use serde::de::Error;
    use serde::{Deserialize, Deserializer, Serializer};

    pub(in crate::signed) fn serialize<T: Display, S: Serializer>(
        value: &T,
        to: S,
    ) -> Result<S::Ok, S::Error> {
        to.collect_str(value)
    }

    pub(in crate::signed) fn deserialize<'de, T, D>(from: D) -> Result<T, D::Error>
    where
        T: FromStr<Err: Display>,
        D: Deserializer<'de>,
    {
        String::deserialize(from)?.parse().map_err(D::Error::custom)
    }
}

/// Bytes as base64 (RFC 4648 §4).
pub(super) mod base64 {
    use data_encoding::BASE64;
    use serde::de::Error;
    use serde::{Deserialize, Deserializer, Serializer};

    pub(in crate::signed) fn serialize<S: Serializer>(bytes: &[u8], to: S) -> Result<S::Ok, S::Error> {
        to.collect_str(&BASE64.encode_display(bytes))
    }

    pub(in crate::signed) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<u8>, D::Error> {
        BASE64.decode(String::deserialize(from)?.as_bytes()).map_err(D::Error::custom)
    }
}

/// A list of bytes as a list of base64.
pub(super) mod base64_list {
    use data_encoding::BASE64;
    use serde::de::Error;
    use serde::{Deserialize, Deserializer, Serializer};

    pub(in crate::signed) fn serialize<S: Serializer>(list: &[Vec<u8>], to: S) -> Result<S::Ok, S::Error> {
        to.collect_seq(list.iter().map(|bytes| BASE64.encode(bytes)))
    }

    pub(in crate::signed) fn deserialize<'de, D: Deserializer<'de>>(
        from: D,
    ) -> Result<Vec<Vec<u8>>, D::Error> {
        let texts = Vec::<String>::deserialize(from)?;
        texts.iter().map(|text| BASE64.decode(text.as_bytes()).map_err(D::Error::custom)).collect()
    }
}

/// 32 bytes as lower-case hexadecimal.
pub(super) mod hash {
    use data_encoding::HEXLOWER;
    use serde::de::Error;
    use serde::{Deserialize, Deserializer, Serializer};

    pub(in crate::signed) fn serialize<S: Serializer>(hash: &[u8; 32], to: S) -> Result<S::Ok, S::Error> {
        to.collect_str(&HEXLOWER.encode_display(hash))
    }

    pub(in crate::signed) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<[u8; 32], D::Error> {
        let text = String::deserialize(from)?;
        super::parse_hash(&text).ok_or_else(|| D::Error::custom("a hash must have 64 hexadecimal digits"))
    }
}

/// A fingerprint, written as a [`hash`].
pub(super) mod fingerprint {
    use serde::{Deserializer, Serializer};
    use strongroom_values::sealed::Fingerprint;

    pub(in crate::signed) fn serialize<S: Serializer>(value: &Fingerprint, to: S) -> Result<S::Ok, S::Error> {
        super::hash::serialize(&value.0, to)
    }

    pub(in crate::signed) fn deserialize<'de, D: Deserializer<'de>>(
        from: D,
    ) -> Result<Fingerprint, D::Error> {
        super::hash::deserialize(from).map(Fingerprint)
    }
}
