//! Searches damaged files for bytes that may be a row, or a [block](crate::block) of rows. No checksum vouches for them.

use std::io;
use std::path::Path;

use super::sectors::search;
use crate::block::Block;
use crate::decision::next_row;

/// Most bytes that a block is expected to unpack to.
const BLOCK_MAX_BYTES: usize = 2 * 1024 * 1024;

/// Gets a key, with its table in front, and a value. Returns whether they are a row that is looked for.
pub type TakeRow<'a> = &'a mut dyn FnMut(&[u8], &[u8]) -> bool;

/// Searches the record of a damaged log entry.
pub fn search_entry(mut record: &[u8], take: TakeRow<'_>) {
    while !record.is_empty() {
        record = &record[row_at(record, take).unwrap_or(1)..];
    }
}

/// Searches a snapshot.
pub(super) fn search_snapshot(path: &Path, take: TakeRow<'_>) -> io::Result<()> {
    search(path, |bytes| {
        let (length, rest) = bytes.split_first_chunk()?;
        let length = u32::from_le_bytes(*length) as usize;
        let block = rest.get(..length).and_then(|packed| take_block(packed, take));
        block.map(|()| size_of::<u32>() + length).or_else(|| row_at(bytes, take))
    })
}

/// The length of the row at the beginning of `bytes`, if it is taken. Log entries and unpacked snapshots write a row alike.
fn row_at(bytes: &[u8], take: TakeRow<'_>) -> Option<usize> {
    let mut rest = bytes;
    let (key, value) = next_row(&mut rest)?;
    take(key, value?).then_some(bytes.len() - rest.len())
}

/// Searches a file of sled, which writes each value behind its length.
pub(super) fn search_database(path: &Path, take: TakeRow<'_>) -> io::Result<()> {
    search(path, |bytes| {
        let (length, rest) = sled_length(bytes)?;
        take_block(rest.get(..length)?, take)?;
        Some(bytes.len() - rest.len() + length)
    })
}

/// Offers the rows in `packed`. `None` if it is no block.
fn take_block(packed: &[u8], take: TakeRow<'_>) -> Option<()> {
    let size = u32::from_le_bytes(*packed.first_chunk()?) as usize;
    if size == 0 || size > BLOCK_MAX_BYTES || packed.len() > 2 * size {
        return None;
    }
    let block = Block::unpack(packed).ok()?;
    let mut rows = block.iter().map_while(Result::ok).peekable();
    rows.peek()?;
    for (key, value) in rows {
        take(key, value);
    }
    Some(())
}

/// A length below 16 MiB as sled 0.34 writes it, and the bytes behind it.
fn sled_length(bytes: &[u8]) -> Option<(usize, &[u8])> {
    let number = |bytes: [u8; 3]| bytes.iter().fold(0, |number, byte| number << 8 | usize::from(*byte));
    match bytes {
        [first @ 0..=240, rest @ ..] => Some((usize::from(*first), rest)),
        [first @ 241..=248, low, rest @ ..] => Some((240 + number([0, first - 241, *low]), rest)),
        [249, high, low, rest @ ..] => Some((2288 + number([0, *high, *low]), rest)),
        [250, low, middle, high, rest @ ..] => Some((number([*high, *middle, *low]), rest)),
        _ => None,
    }
}
