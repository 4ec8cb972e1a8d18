//! Reads the snapshots of releases before 0.5.0, which data directories and backups still hold. In the place of the blocks and
//! their length, such a file has plain rows: the lengths of key and value (4 bytes each, little endian), the key and the value.

use std::io::{self, Read, Take};

use bytes::Bytes;

use crate::applied::Applied;
use crate::block::{BLOCK_MAX_BYTES, Packer};
use crate::format::{self, VALUE_MAX_BYTES};

pub(super) const MAGIC: &[u8; 8] = b"STRGSNAP";
/// Longest key of a row. A volume path and an id are far shorter.
const KEY_MAX_BYTES: usize = 4_096;

/// The length of all rows in a file with this header; `None` if the numbers in it are nonsense.
pub(super) fn body_bytes(applied: &Applied) -> Option<u64> {
    applied.rows.checked_mul(8)?.checked_add(applied.bytes)
}

/// Packs the next rows of `body` into a block.
pub(super) fn next_block(body: &mut Take<impl Read>) -> io::Result<Bytes> {
    let (mut rows, end) = (Vec::new(), body.limit().saturating_sub(BLOCK_MAX_BYTES as u64));
    while body.limit() > end {
        let key = format::read_length(body, KEY_MAX_BYTES)?;
        let value = format::read_length(body, VALUE_MAX_BYTES)?;
        rows.push((format::read_bytes(body, key)?, format::read_bytes(body, value)?));
    }
    Ok(Packer::default().pack_one(&rows).into())
}
