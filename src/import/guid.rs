//! Key ids as exports write them. A directory keeps a GUID as 16 bytes with the first three parts in
//! little-endian order, and some tools print these bytes as they are.

use std::borrow::Cow;

use strongroom_values::ids::{Invalid, KeyId};
use uuid::{Uuid, Variant, Version};

use super::table::hexadecimal;

/// The order of the bytes in an id of 32 digits without hyphens.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ByteOrder {
    /// The order of the digits in an id with hyphens.
    AsRead,
    /// The order in the memory of Windows.
    Windows,
}

/// Reads an id: with hyphens as written, or as `X'…'`, the bytes of a directory. Without hyphens, the version
/// in the id tells the order: the ids of BitLocker are random, of version 4. One id in sixteen fits both
/// orders. For it, `order` decides, which is the order of earlier rows.
pub(super) fn key_id(text: &str, order: &mut Option<ByteOrder>) -> Result<KeyId, Invalid> {
    if let Some(digits) = hexadecimal(text) {
        return Ok(KeyId(swapped(digits.parse::<KeyId>()?.0)));
    }
    let id: KeyId = text.parse()?;
    let is_plain = text.len() == 32;
    let swapped_id = swapped(id.0);
    if !is_plain {
        return Ok(id);
    }
    let detected = match (is_random(id.0), is_random(swapped_id)) {
        (true, false) => Some(ByteOrder::AsRead),
        (false, true) => Some(ByteOrder::Windows),
        _ => None,
    };
    *order = detected.or(*order);
    Ok(if *order == Some(ByteOrder::Windows) { KeyId(swapped_id) } else { id })
}

/// The volume in `text`. Bytes of a directory are its GUID.
pub(super) fn volume(text: &str) -> Cow<'_, str> {
    let guid = hexadecimal(text).and_then(|digits| Uuid::try_parse(digits).ok());
    guid.map_or(Cow::Borrowed(text), |guid| Cow::Owned(swapped(guid).to_string()))
}

fn swapped(id: Uuid) -> Uuid {
    Uuid::from_bytes_le(*id.as_bytes())
}

fn is_random(id: Uuid) -> bool {
    id.get_version() == Some(Version::Random) && id.get_variant() == Variant::RFC4122
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_without_hyphens_is_read_in_the_order_that_its_version_tells() {
        let id = "f5848801-7df6-448b-9195-965e99005f78";
        let bytes = "018884f5f67d8b449195965e99005f78";
        let read = |text: &str, order: &mut Option<ByteOrder>| key_id(text, order).unwrap().to_string();
        let mut order = None;
        for text in [id, &id.to_uppercase(), &format!("{{{id}}}"), &format!("X'{bytes}'")] {
            assert_eq!(read(text, &mut order), id);
        }
        assert_eq!((read(bytes, &mut order).as_str(), order), (id, Some(ByteOrder::Windows)));
        // Both orders have version 4, so the earlier rows decide.
        assert_eq!(
            read("00000001000044448000000000000000", &mut order),
            "01000000-0000-4444-8000-000000000000"
        );
        assert_eq!((read(&id.replace('-', ""), &mut order).as_str(), order), (id, Some(ByteOrder::AsRead)));
        for wrong in ["", "X'01'", "f5848801-7df6"] {
            assert_eq!(key_id(wrong, &mut order).unwrap_err().field, "key_id", "{wrong}");
        }
    }
}
