//! Blocks: neighbouring rows of the database, compressed, in one value of sled.
//!
//! sled puts at most sixteen values on a page, and keeps some hundred bytes in memory for each page, cached
//! or not. Rows are small, and a machine has a dozen of them. With one row per value, sled's page table for a
//! million machines would take more memory than a node may use. With blocks it takes a few dozen megabytes,
//! and similar rows take a third of the disk. The price: to write one row is to write its block.
//!
//! The key of a block is its *bound*, the last key that it may hold. It holds every row behind the previous
//! bound. So the block of a key is the first one whose bound is not smaller, a full block is split by adding
//! one before it, and an empty one is removed without touching another. A key behind all bounds
//! begins a block with the bound [`LAST_BOUND`].

use std::iter::Peekable;
use std::ops::Bound;

use bytes::{BufMut, Bytes};
use lz4_flex::block::{self, CompressTable};

use super::StoreError;
use super::memtable::RowChange;

/// Most bytes of rows in a block before compression, approximately: a block ends with the row that exceeds
/// its share.
pub const BLOCK_MAX_BYTES: usize = 4 * 1024;
/// Most bytes that a block may unpack to. No block is so large: a larger size is damage.
pub(super) const UNPACKED_MAX_BYTES: usize = 64 * 1024 * 1024;
/// Greater than every key: no table has this number.
pub const LAST_BOUND: &[u8] = &[u8::MAX];
/// The lengths of key and value in front of a row, of four bytes each.
const LENGTHS_BYTES: usize = 8;

/// Enough for most blocks, so that the list of their rows need not grow.
const USUAL_ROWS: usize = 64;

/// The key and the value of a row.
pub type BlockRow<'a> = (&'a [u8], &'a [u8]);
/// The rows of a block, in the order of keys.
pub type BlockRows<'a> = Vec<BlockRow<'a>>;

/// An unpacked block.
pub struct Block {
    rows: Bytes,
    /// Where each row begins, up to the first damaged one.
    starts: Vec<u32>,
}

impl Block {
    /// A block without rows.
    pub(super) fn empty() -> Self {
        Self { rows: Bytes::new(), starts: Vec::new() }
    }

    /// Unpacks a block that a [`Packer`] made.
    pub fn unpack(packed: &[u8]) -> Result<Self, StoreError> {
        let (size, compressed) = block::uncompressed_size(packed).map_err(damaged)?;
        // Checked before memory is allocated.
        if size > UNPACKED_MAX_BYTES {
            return Err(damaged(format_args!("it claims an impossible size of {size} bytes")));
        }
        let rows = block::decompress(compressed, size).map_err(damaged)?;
        if rows.len() != size {
            return Err(damaged("it is truncated"));
        }
        let (mut starts, mut rest) = (Vec::with_capacity(USUAL_ROWS), &rows[..]);
        while let start = length(&rows) - length(rest)
            && !rest.is_empty()
            && take_row(&mut rest).is_ok()
        {
            starts.push(start);
        }
        Ok(Self { rows: rows.into(), starts })
    }

    /// Its size in memory.
    pub(super) fn bytes(&self) -> usize {
        self.rows.len() + size_of_val(&self.starts[..])
    }

    /// Its rows, in order.
    pub fn iter(&self) -> impl Iterator<Item = Result<BlockRow<'_>, StoreError>> {
        let mut offset = 0;
        std::iter::from_fn(move || self.row_at(&mut offset))
    }

    /// All its rows.
    pub fn rows(&self) -> Result<BlockRows<'_>, StoreError> {
        self.iter().collect()
    }

    /// Its rows after the next `changes`, up to `bound`, are applied.
    pub(super) fn changed<'a, 'c: 'a>(
        &'a self,
        changes: &mut Peekable<impl Iterator<Item = (&'c Bytes, &'c RowChange)>>,
        bound: &[u8],
    ) -> Result<BlockRows<'a>, StoreError> {
        let mut rows = BlockRows::new();
        let written =
            |(key, change): (&'c Bytes, &'c RowChange)| change.as_ref().map(|value| (&key[..], &value[..]));
        for row in self.iter() {
            let (key, value) = row?;
            while let Some(change) = changes.next_if(|(changed, _)| changed[..] < *key) {
                rows.extend(written(change));
            }
            match changes.next_if(|(changed, _)| changed[..] == *key) {
                Some(change) => rows.extend(written(change)),
                None => rows.push((key, value)),
            }
        }
        while let Some(change) = changes.next_if(|(changed, _)| changed[..] <= *bound) {
            rows.extend(written(change));
        }
        Ok(rows)
    }

    /// The value of one row. It is a copy, so that a caller who keeps it does not keep the whole block.
    pub(super) fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        let row = self.row_at(&mut self.seek(Bound::Included(key))).transpose()?;
        Ok(row.filter(|(found, _)| *found == key).map(|(_, value)| Bytes::copy_from_slice(value)))
    }

    /// The offset of the first row that is not before `lower`.
    pub(super) fn seek(&self, lower: Bound<&[u8]>) -> usize {
        let is_before = |start: &u32| match (lower, self.row_at(&mut (*start as usize))) {
            (Bound::Included(lower), Some(Ok((key, _)))) => key < lower,
            (Bound::Excluded(lower), Some(Ok((key, _)))) => key <= lower,
            _ => false,
        };
        // Use the end of the previous row, so that a damaged row is reported and not skipped.
        let Some(before) = self.starts[..self.starts.partition_point(is_before)].last() else { return 0 };
        let mut offset = *before as usize;
        self.row_at(&mut offset);
        offset
    }

    /// The row at `offset`, which then moves on to the next one. `None` at the end of the block.
    pub(super) fn row_at(&self, offset: &mut usize) -> Option<Result<BlockRow<'_>, StoreError>> {
        let mut rest = self.rows.get(*offset..).filter(|rest| !rest.is_empty())?;
        let row = take_row(&mut rest);
        // Rows behind a damaged one cannot be found.
        *offset = self.rows.len() - if row.is_ok() { rest.len() } else { 0 };
        Some(row)
    }

    /// A key or a value of this block, without a copy. It keeps the whole block in memory.
    pub(super) fn share(&self, part: &[u8]) -> Bytes {
        self.rows.slice_ref(part)
    }
}

fn take_row<'a>(rest: &mut &'a [u8]) -> Result<BlockRow<'a>, StoreError> {
    let Some((lengths, row)) = rest.split_first_chunk::<LENGTHS_BYTES>() else {
        return Err(damaged("it is truncated in the header of a row"));
    };
    let lengths = u64::from_be_bytes(*lengths);
    let (key, value) = (lengths >> u32::BITS, lengths as u32);
    let whole = row.split_at_checked(key as usize);
    let row = whole.and_then(|(key, behind)| Some((key, behind.split_at_checked(value as usize)?)));
    let Some((key, (value, behind))) = row else {
        return Err(damaged("it is truncated in the middle of a row"));
    };
    *rest = behind;
    Ok((key, value))
}

fn damaged(why: impl std::fmt::Display) -> StoreError {
    StoreError::Damaged(format!("a block of rows cannot be read: {why}"))
}

/// Packs blocks. It keeps the buffers between them: allocating them for each block costs a good part of the
/// time.
#[derive(Default)]
pub struct Packer {
    table: CompressTable,
    rows: Vec<u8>,
    packed: Vec<u8>,
}

impl Packer {
    /// Packs the rows of the block under `bound`. If they have become too many, they go to several blocks of
    /// about the same size, each under its own bound and the last one under `bound`. No rows make no block.
    pub fn pack(&mut self, rows: &[(&[u8], &[u8])], bound: &[u8]) -> Vec<(Vec<u8>, Vec<u8>)> {
        let all: usize = rows.iter().map(row_bytes).sum();
        let size = all.div_ceil(all.div_ceil(BLOCK_MAX_BYTES).max(1));
        let (mut blocks, mut left) = (Vec::new(), rows.len());
        self.rows.clear();
        for (key, value) in rows {
            self.push(key, value);
            left -= 1;
            if left == 0 || self.rows.len() >= size {
                let bound = if left == 0 { bound } else { *key };
                blocks.push((bound.to_vec(), self.compressed()));
                self.rows.clear();
            }
        }
        blocks
    }

    /// Packs `rows` into one block.
    pub fn pack_one(&mut self, rows: &[(Bytes, Bytes)]) -> Vec<u8> {
        self.rows.clear();
        rows.iter().for_each(|(key, value)| self.push(key, value));
        self.compressed()
    }

    fn push(&mut self, key: &[u8], value: &[u8]) {
        self.rows.put_u32(length(key));
        self.rows.put_u32(length(value));
        self.rows.put_slice(key);
        self.rows.put_slice(value);
    }

    /// The compressed rows, preceded by their size as [`block::uncompressed_size`] reads it.
    fn compressed(&mut self) -> Vec<u8> {
        let space = block::get_maximum_output_size(self.rows.len());
        if self.packed.len() < space {
            self.packed.resize(space, 0);
        }
        let size = block::compress_into_with_table(&self.rows, &mut self.packed, &mut self.table)
            .expect("there is room for the largest output");
        [&length(&self.rows).to_le_bytes(), &self.packed[..size]].concat()
    }
}

fn row_bytes((key, value): &(&[u8], &[u8])) -> usize {
    LENGTHS_BYTES + key.len() + value.len()
}

fn length(bytes: &[u8]) -> u32 {
    u32::try_from(bytes.len()).expect("rows are smaller than four gigabytes")
}

#[cfg(test)]
mod tests {
    use proptest::collection::{btree_map, vec};
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_size_that_so_few_bytes_cannot_have_is_damage() {
        let (_, mut packed) = Packer::default().pack(&[(&b"key"[..], &b"value"[..])], LAST_BOUND).remove(0);
        // One compressed byte stands for at most 255.
        let size = (packed.len() - 4) * 255;
        packed[..4].copy_from_slice(&(size as u32 + 1).to_le_bytes());
        let why = Block::unpack(&packed).map(drop).unwrap_err().to_string();
        assert!(why.contains("larger than the compressed data can decompress to"), "{why}");
    }

    proptest! {
        #[test]
        fn packed_rows_come_back(rows in btree_map(vec(0..u8::MAX, 0..40), vec(any::<u8>(), 0..900), 0..60)) {
            let rows: BlockRows<'_> = rows.iter().map(|(key, value)| (&key[..], &value[..])).collect();
            let packed = Packer::default().pack(&rows, LAST_BOUND);
            let blocks: Vec<Block> = packed.iter().map(|(_, packed)| Block::unpack(packed).unwrap()).collect();
            let all: Vec<_> = blocks.iter().flat_map(Block::iter).collect::<Result<_, _>>().unwrap();
            prop_assert_eq!(&all, &rows);
            for ((bound, _), block) in packed.iter().zip(&blocks) {
                for (key, value) in &rows {
                    let is_here = block.iter().any(|row| row.unwrap().0 == *key);
                    prop_assert_eq!(block.get(key).unwrap(), is_here.then(|| Bytes::copy_from_slice(value)));
                }
                prop_assert!(block.iter().all(|row| row.unwrap().0 <= &bound[..]));
            }
            prop_assert_eq!(packed.last().map(|(bound, _)| &bound[..]), (!rows.is_empty()).then_some(LAST_BOUND));
        }

        #[test]
        fn what_is_most_alike_is_within_the_bound(length in 0..600_000_usize) {
            let value = vec![0; length];
            let (_, packed) = Packer::default().pack(&[(&b"key"[..], &value[..])], LAST_BOUND).remove(0);
            let block = Block::unpack(&packed).unwrap();
            prop_assert_eq!(block.get(b"key").unwrap(), Some(value.into()));
        }

        #[test]
        fn damage_is_an_error_and_no_panic(
            rows in btree_map(vec(any::<u8>(), 0..9), vec(any::<u8>(), 0..90), 1..9),
            at in any::<prop::sample::Index>(),
            bit in 0..8_u32,
            noise in vec(any::<u8>(), 0..64),
        ) {
            let rows: BlockRows<'_> = rows.iter().map(|(key, value)| (&key[..], &value[..])).collect();
            let (_, mut packed) = Packer::default().pack(&rows, LAST_BOUND).remove(0);
            let at = at.index(packed.len());
            let cut = Block::unpack(&packed[..at]).and_then(|block| block.rows().map(|rows| rows.len()));
            prop_assert!(matches!(cut, Err(StoreError::Damaged(_))));
            packed[at] ^= 1 << bit;
            for bytes in [packed, noise] {
                if let Ok(block) = Block::unpack(&bytes) {
                    drop(block.rows());
                }
            }
        }
    }
}
