//! Reads the state in a snapshot file without loading it into a database.

use std::ops::{Bound, RangeBounds};

use bytes::{Buf as _, Bytes};
use strongroom_rows::terms::INDEX;
use strongroom_rows::{StateError, Tables};

use super::SnapshotFile;
use super::file::damaged;
use crate::StoreError;
use crate::database::ShortKey;
use crate::index::{Index, IndexBuilder};
use crate::view::{PrefixRange, short_key};

/// Bytes of rows from one key of the index to the next. The index takes some 3 MiB for each GiB of the file.
const BLOCK_BYTES: usize = 32 * 1024;

/// The rows of a snapshot file, which was checked completely.
pub struct SnapshotRows {
    file: SnapshotFile,
    blocks: Vec<FileBlock>,
    /// The number of rows, by the number of their table.
    counts: Vec<u64>,
    index: Index,
}

struct FileBlock {
    first_key: Bytes,
    offset: u64,
    length: usize,
}

impl SnapshotRows {
    /// Reads the whole file once, and checks its hash and the digest of its rows. Blocks.
    ///
    /// # Errors
    /// [`StoreError::Snapshot`] if it is damaged; [`StoreError::Io`].
    pub fn open(file: SnapshotFile) -> Result<Self, StoreError> {
        let (mut blocks, mut counts) = (Vec::<FileBlock>::new(), vec![0; 256]);
        let (mut offset, mut last_key) = (file.rows_offset(), Bytes::new());
        let mut index = IndexBuilder::default();
        file.read_rows(|key, value| {
            if key <= last_key {
                return Err(damaged(file.path(), "its records are out of order"));
            }
            counts[usize::from(key[0])] += 1;
            index.add(&key, &value);
            let length = 8 + key.len() + value.len();
            match blocks.last_mut().filter(|block| block.length < BLOCK_BYTES) {
                Some(block) => block.length += length,
                None => blocks.push(FileBlock { first_key: key.clone(), offset, length }),
            }
            (offset, last_key) = (offset + length as u64, key);
            Ok(())
        })?;
        Ok(Self { file, blocks, counts, index: index.finish() })
    }

    /// The number of rows in `table`.
    pub fn count(&self, table: u8) -> u64 {
        self.counts[usize::from(table)]
    }

    /// The number of [terms](strongroom_rows::terms) that begin with `prefix`.
    pub fn count_terms(&self, prefix: &[u8]) -> u64 {
        let range = PrefixRange::new(INDEX, prefix, None);
        self.index.keys(range.bounds().0, &range.prefix).count() as u64
    }

    /// At most `limit` rows whose keys are in `range`.
    fn read(&self, range: &PrefixRange, limit: usize) -> Result<Vec<Bytes>, StateError> {
        let from = (range.lower.as_ref().map(ShortKey::as_slice), Bound::<&[u8]>::Unbounded);
        let has_begun = |key: &[u8]| RangeBounds::<[u8]>::contains(&from, key);
        let first = self.blocks.partition_point(|block| !has_begun(&block.first_key)).saturating_sub(1);
        let (path, mut rows) = (self.file.path(), Vec::new());
        for block in &self.blocks[first..] {
            let block =
                self.file.read_at(block.offset, block.length).map_err(StoreError::io("reading", path))?;
            let mut rest = &block[..];
            while !rest.is_empty() {
                let (key, value) = next_row(&mut rest)
                    .ok_or_else(|| damaged(path, "the file was modified while it was being read"))?;
                if rows.len() == limit || *key >= *range.end {
                    return Ok(rows);
                }
                if has_begun(key) {
                    rows.push(Bytes::copy_from_slice(value));
                }
            }
        }
        Ok(rows)
    }
}

impl Tables for SnapshotRows {
    fn get(&self, table: u8, key: &[u8]) -> Result<Option<Bytes>, StateError> {
        let key = short_key(table, key);
        let (end, lower) = ([&key[..], &[0]].concat().into(), Bound::Included(key.clone()));
        Ok(self.read(&PrefixRange { prefix: key, lower, end }, 1)?.pop())
    }

    fn range(
        &self,
        table: u8,
        prefix: &[u8],
        after: Option<&[u8]>,
        limit: usize,
    ) -> Result<Vec<Bytes>, StateError> {
        let range = PrefixRange::new(table, prefix, after);
        if table != INDEX {
            return self.read(&range, limit);
        }
        Ok(self.index.keys(range.bounds().0, &range.prefix).take(limit).map(|key| key.slice(1..)).collect())
    }
}

fn next_row<'a>(rest: &mut &'a [u8]) -> Option<(&'a [u8], &'a [u8])> {
    let (key, value) = (rest.try_get_u32_le().ok()?, rest.try_get_u32_le().ok()?);
    Some((rest.split_off(..key as usize)?, rest.split_off(..value as usize)?))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::applied::Applied;
    use crate::snapshot::Snapshots;

    const TABLE: u8 = 7;

    #[test]
    fn a_file_answers_like_the_state_it_was_made_from_at_every_edge_of_a_block() {
        let key_of = |number: u64| Bytes::from(format!("{number:03}{}", "-".repeat(1_000)));
        let state =
            BTreeMap::from_iter((2..120).step_by(2).map(|number| (key_of(number), key_of(number + 1))));
        let (mut applied, mut rows) = (Applied::default(), Vec::new());
        for (key, value) in &state {
            let key = short_key(TABLE, key).into_vec();
            applied.change(&key, None, Some(value));
            rows.push(Ok((key.into(), value.clone())));
        }
        let dir = tempfile::tempdir().unwrap();
        let file = Snapshots::open(dir.path()).unwrap().write(&applied, rows.into_iter()).unwrap();
        let file = SnapshotRows::open(file).unwrap();
        assert_eq!((file.blocks.len(), file.count(TABLE)), (4, 59));
        for key in (0..122).map(key_of) {
            for key in [&key[..], &key[..3]] {
                assert_eq!(file.get(TABLE, key).unwrap().as_ref(), state.get(key));
            }
            for (prefix, after, limit) in
                [(&key[..0], Some(&key[..]), 20), (&key[..2], None, 9), (&key[..1], None, 0)]
            {
                let meant = state.iter().filter(|(key, _)| key.starts_with(prefix) && Some(&key[..]) > after);
                let expected = Vec::from_iter(meant.take(limit).map(|(_, value)| value.clone()));
                assert_eq!(file.range(TABLE, prefix, after, limit).unwrap(), expected);
            }
        }
    }
}
