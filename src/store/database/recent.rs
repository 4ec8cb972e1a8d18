//! The blocks that were unpacked last. An import and the census go from one machine to the next, whose rows are neighbours in each
//! table. Finding and unpacking their blocks again for each row would take a third of a node's time.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::{Arc, Mutex};

use sled::IVec;
use strongroom_util::mutex::lock;

use crate::StoreError;
use crate::block::Block;

/// Most bytes of the kept blocks: enough for the random keys of an import's batch, which is read in several passes. Then all are
/// dropped: those in use are back after one read each.
const KEPT_MAX_BYTES: usize = 8 * 1024 * 1024;

/// A block with its bound.
pub(super) type Found = (IVec, Arc<Block>);

#[derive(Default)]
pub(super) struct RecentBlocks(Mutex<Kept>);

#[derive(Default)]
struct Kept {
    /// By its bound: a block, and the smallest key that is known to belong to it.
    blocks: BTreeMap<IVec, (IVec, Arc<Block>)>,
    bytes: usize,
    /// How often the database has changed.
    writes: u64,
}

impl RecentBlocks {
    /// The block to which `key` belongs. `read` finds it in the database.
    pub fn of(
        &self,
        key: &[u8],
        read: impl FnOnce() -> Result<Option<Found>, StoreError>,
    ) -> Result<Option<Found>, StoreError> {
        let writes = {
            let kept = lock(&self.0);
            let next = kept.blocks.range::<[u8], _>((Bound::Included(key), Bound::Unbounded)).next();
            if let Some((bound, (_, block))) = next.filter(|(_, (from, _))| from[..] <= *key) {
                return Ok(Some((bound.clone(), block.clone())));
            }
            kept.writes
        };
        let Some((bound, block)) = read()? else { return Ok(None) };
        let from = block.iter().next().transpose()?.map_or(key, |(first, _)| first.min(key)).into();
        let mut kept = lock(&self.0);
        // Otherwise it may be from before a write.
        if kept.writes == writes {
            if kept.bytes > KEPT_MAX_BYTES {
                (kept.blocks, kept.bytes) = Default::default();
            }
            kept.bytes += block.bytes();
            kept.blocks.insert(bound.clone(), (from, block.clone()));
        }
        Ok(Some((bound, block)))
    }

    /// Call this after each write.
    pub fn forget(&self) {
        let mut kept = lock(&self.0);
        *kept = Kept { writes: kept.writes + 1, ..Kept::default() };
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::block::Packer;

    fn block(first: &[u8], bound: &[u8]) -> Result<Option<Found>, StoreError> {
        let (_, packed) = Packer::default().pack(&[(first, &b"value"[..])], bound).remove(0);
        Ok(Some((bound.into(), Arc::new(Block::unpack(&packed)?))))
    }

    fn is_kept(recent: &RecentBlocks, key: &[u8]) -> bool {
        recent.of(key, || Ok(None)).unwrap().is_some()
    }

    #[test]
    fn a_block_answers_only_for_keys_that_are_known_to_be_its_own() {
        let recent = RecentBlocks::default();
        recent.of(b"e", || block(b"d", b"f")).unwrap();
        assert_eq!([b"c", b"d", b"f", b"g"].map(|key| is_kept(&recent, key)), [false, true, true, false]);
        recent.of(b"c", || block(b"d", b"f")).unwrap();
        assert_eq!([b"b", b"c"].map(|key| is_kept(&recent, key)), [false, true]);
        recent.forget();
        assert!(!is_kept(&recent, b"d"));
    }

    #[test]
    fn a_block_that_was_read_during_a_write_is_not_kept() {
        let recent = RecentBlocks::default();
        recent.of(b"d", || block(b"d", b"f").inspect(|_| recent.forget())).unwrap();
        assert!(!is_kept(&recent, b"d"));
    }
}
