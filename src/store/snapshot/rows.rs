//! Reads the state in a snapshot file without loading it into a database.

use std::ops::{Bound, Range, RangeBounds};

use bytes::Bytes;
use strongroom_rows::terms::INDEX;
use strongroom_rows::{StateError, Tables};

use super::SnapshotFile;
use crate::StoreError;
use crate::database::ShortKey;
use crate::index::{Index, IndexBuilder};
use crate::view::{PrefixRange, short_key};

/// The rows of a snapshot file, which was checked completely.
pub struct SnapshotRows {
    file: SnapshotFile,
    /// The first key of each block, and its place in the file.
    blocks: Vec<(Box<[u8]>, Range<u64>)>,
    /// The number of rows, by the number of their table.
    counts: Vec<u64>,
    index: Index,
}

impl SnapshotRows {
    /// Reads the whole file once, and checks its hash and the digest of its rows. Blocks.
    ///
    /// # Errors
    /// [`StoreError::Snapshot`] if it is damaged; [`StoreError::Io`].
    pub fn open(file: SnapshotFile) -> Result<Self, StoreError> {
        let (mut blocks, mut counts, mut index) = (Vec::new(), vec![0; 256], IndexBuilder::default());
        file.read_blocks(|place, block, _| {
            let rows = block.rows()?;
            for (key, value) in &rows {
                counts[usize::from(key[0])] += 1;
                index.add(key, value);
            }
            blocks.extend(rows.first().map(|(key, _)| (Box::from(*key), place)));
            Ok(())
        })?;
        Ok(Self { file, blocks, counts, index: index.finish(0) })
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
        let first = self.blocks.partition_point(|(key, _)| !has_begun(key)).saturating_sub(1);
        let mut rows = Vec::new();
        for (_, place) in &self.blocks[first..] {
            for (key, value) in self.file.block_at(place)?.rows()? {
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
        assert_eq!((file.blocks.len(), file.count(TABLE)), (20, 59));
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
