//! An ordered set of short byte strings in little memory. A million computers have some six million entries, and a `BTreeSet`
//! would take four times as much.
//!
//! Neighbours share a *chunk*. There, each string is the number of bytes that it shares with the one before it (1 byte), the
//! number of its other bytes (2 bytes), and those.

use std::collections::BTreeMap;
use std::ops::{Bound, Range};

use crate::database::ShortKey;

/// A chunk is split when it has more bytes. A lookup reads half of one.
const CHUNK_MAX_BYTES: usize = 768;
/// A new set leaves room in its chunks, so that the first changes do not split all of them.
const CHUNK_FILLED_BYTES: usize = 640;

/// The chunks, none of them empty, each under a string that none of its own comes before.
#[derive(Default)]
pub(super) struct PackedSet(BTreeMap<Box<[u8]>, Box<[u8]>>);

impl PackedSet {
    /// The first string from `lower` on.
    pub fn first(&self, lower: Bound<&[u8]>) -> Option<ShortKey> {
        let (Bound::Included(from) | Bound::Excluded(from)) = lower else {
            return self.first(Bound::Included(&[]));
        };
        if let Some((_, chunk)) = self.0.range::<[u8], _>(up_to(from)).next_back() {
            let mut cursor = Cursor::at(chunk, from);
            if matches!(lower, Bound::Excluded(_)) && cursor.is_at(from) {
                cursor.advance();
            }
            if !cursor.bytes.is_empty() {
                return Some(cursor.string);
            }
        }
        let (_, next) = self.0.range::<[u8], _>((Bound::Excluded(from), Bound::Unbounded)).next()?;
        Some(Cursor::at(next, &[]).string)
    }

    pub fn insert(&mut self, string: &[u8]) {
        let Some((_, chunk)) = self.0.range_mut::<[u8], _>(up_to(string)).next_back() else {
            return drop(self.0.insert(Box::default(), replaced(&[], 0..0, string, 0)));
        };
        let cursor = Cursor::at(chunk, string);
        if cursor.is_at(string) {
            return;
        }
        // The next string shares at least as much with the new one as with the one before, so it can stay as it is.
        *chunk = replaced(chunk, cursor.bytes.start..cursor.bytes.start, string, cursor.shared_before);
        if chunk.len() > CHUNK_MAX_BYTES {
            let mut cursor = Cursor::at(chunk, &[]);
            while cursor.bytes.start < chunk.len() / 2 {
                cursor.advance();
            }
            let Cursor { bytes, string, .. } = cursor;
            if !bytes.is_empty() {
                let second = replaced(chunk, 0..bytes.end, &string, 0);
                *chunk = chunk[..bytes.start].into();
                self.0.insert(string[..].into(), second);
            }
        }
    }

    pub fn remove(&mut self, string: &[u8]) {
        let Some((bound, chunk)) = self.0.range_mut::<[u8], _>(up_to(string)).next_back() else { return };
        let mut cursor = Cursor::at(chunk, string);
        if !cursor.is_at(string) {
            return;
        }
        let (start, shared) = (cursor.bytes.start, cursor.shared_before);
        cursor.advance();
        *chunk = match cursor.bytes.is_empty() {
            true => chunk[..start].into(),
            false => {
                let shared = shared.min(shared_bytes(string, &cursor.string));
                replaced(chunk, start..cursor.bytes.end, &cursor.string, shared)
            }
        };
        if chunk.is_empty() {
            let bound = bound.clone();
            self.0.remove(&bound);
        }
    }
}

/// Strings in any order, from which a set is made at once.
#[derive(Default)]
pub(super) struct Unsorted {
    bytes: Vec<u8>,
    /// The first eight bytes of each string, which decide most comparisons, and its place in `bytes`, with the length in the
    /// lowest 16 bits.
    places: Vec<(u64, u64)>,
}

impl Unsorted {
    /// Adds the string that consists of `parts`.
    pub fn push(&mut self, parts: &[&[u8]]) {
        let start = self.bytes.len();
        parts.iter().for_each(|part| self.bytes.extend_from_slice(part));
        let string = &self.bytes[start..];
        let head = std::array::from_fn(|at| string.get(at).copied().unwrap_or(0));
        // Only a damaged row has a longer one.
        let length = u16::try_from(string.len()).unwrap_or(u16::MAX);
        self.places.push((u64::from_be_bytes(head), (start as u64) << u16::BITS | u64::from(length)));
    }

    pub fn iter(&self) -> impl Iterator<Item = &[u8]> {
        self.places.iter().map(|(_, place)| string_at(&self.bytes, *place))
    }
}

fn string_at(bytes: &[u8], place: u64) -> &[u8] {
    &bytes[(place >> u16::BITS) as usize..][..usize::from(place as u16)]
}

impl From<Unsorted> for PackedSet {
    fn from(Unsorted { bytes, mut places }: Unsorted) -> Self {
        let string = |place: u64| string_at(&bytes, place);
        places.sort_unstable_by(|one, other| {
            one.0.cmp(&other.0).then_with(|| string(one.1).cmp(string(other.1)))
        });
        places.dedup_by(|one, other| one.0 == other.0 && string(one.1) == string(other.1));
        let (mut strings, mut chunk) =
            (places.iter().map(|(_, place)| string(*place)).peekable(), Vec::new());
        let chunks = std::iter::from_fn(|| {
            let (first, mut before) = (*strings.peek()?, &[][..]);
            chunk.clear();
            while let Some(next) = strings.next_if(|_| chunk.len() < CHUNK_FILLED_BYTES) {
                encode(&mut chunk, next, shared_bytes(before, next));
                before = next;
            }
            Some((first.into(), chunk[..].into()))
        });
        Self(chunks.collect())
    }
}

/// A string of a chunk.
struct Cursor<'a> {
    chunk: &'a [u8],
    /// Its place in the chunk; empty behind the last string.
    bytes: Range<usize>,
    string: ShortKey,
    /// The bytes that the string which was looked for shares with the one before the cursor.
    shared_before: usize,
}

impl<'a> Cursor<'a> {
    /// The first string of `chunk` that is not before `wanted`.
    fn at(chunk: &'a [u8], wanted: &[u8]) -> Self {
        let (mut start, mut shared_before) = (0, 0);
        while let Some((shared, own)) = decode(&chunk[start..]) {
            let end = start + 3 + own.len();
            // Otherwise it has the byte that puts the previous string before `wanted`.
            if shared <= shared_before {
                let more = shared_bytes(own, &wanted[shared..]);
                if own.get(more) >= wanted.get(shared + more) {
                    let mut string = ShortKey::from(&wanted[..shared]);
                    string.extend_from_slice_copy(own);
                    return Self { chunk, bytes: start..end, string, shared_before };
                }
                shared_before = shared + more;
            }
            start = end;
        }
        Self { chunk, bytes: start..start, string: ShortKey::new(), shared_before }
    }

    fn is_at(&self, string: &[u8]) -> bool {
        !self.bytes.is_empty() && self.string[..] == *string
    }

    fn advance(&mut self) {
        let start = self.bytes.end;
        self.bytes = start..start;
        if let Some((shared, own)) = decode(&self.chunk[start..]) {
            self.string.truncate(shared);
            self.string.extend_from_slice_copy(own);
            self.bytes.end += 3 + own.len();
        }
    }
}

/// Of the string at the beginning of `bytes`: how many bytes it shares with the one before it, and its others.
fn decode(bytes: &[u8]) -> Option<(usize, &[u8])> {
    let ([shared, low, high], rest) = bytes.split_first_chunk()?;
    Some((usize::from(*shared), &rest[..usize::from(u16::from_le_bytes([*low, *high]))]))
}

fn encode(chunk: &mut Vec<u8>, string: &[u8], shared: usize) {
    let shared = u8::try_from(shared).unwrap_or(u8::MAX);
    let own = &string[usize::from(shared)..string.len().min(u16::MAX.into())];
    chunk.push(shared);
    chunk.extend((own.len() as u16).to_le_bytes());
    chunk.extend_from_slice(own);
}

/// `chunk` with `string` in the place of these `bytes`.
fn replaced(chunk: &[u8], bytes: Range<usize>, string: &[u8], shared: usize) -> Box<[u8]> {
    let own_bytes = 3 + string.len() - shared.min(u8::MAX.into());
    let mut new = Vec::with_capacity(chunk.len() - bytes.len() + own_bytes);
    new.extend_from_slice(&chunk[..bytes.start]);
    encode(&mut new, string, shared);
    new.extend_from_slice(&chunk[bytes.end..]);
    new.into()
}

fn shared_bytes(one: &[u8], other: &[u8]) -> usize {
    one.iter().zip(other).take_while(|(one, other)| one == other).count()
}

fn up_to(string: &[u8]) -> (Bound<&[u8]>, Bound<&[u8]>) {
    (Bound::Unbounded, Bound::Included(string))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    /// Few letters, so that strings repeat and begin with each other. Some share more than a byte can count.
    fn string() -> impl Strategy<Value = Vec<u8>> {
        (prop::sample::select(vec![0, 0, 40, 300, 900]), vec(0..3_u8, 0..5))
            .prop_map(|(length, end)| [vec![1; length], end].concat())
    }

    proptest! {
        #[test]
        fn it_answers_like_a_plain_set(first in vec(string(), 0..200), changes in vec((string(), any::<bool>()), 0..600)) {
            let mut unsorted = Unsorted::default();
            first.iter().for_each(|string| unsorted.push(&[string]));
            let (mut set, mut plain) = (PackedSet::from(unsorted), BTreeSet::from_iter(first));
            for (string, is_added) in changes {
                if is_added { set.insert(&string) } else { set.remove(&string) }
                _ = if is_added { plain.insert(string.clone()) } else { plain.remove(&string) };
                for lower in [Bound::Included(&string[..]), Bound::Excluded(&string[..])] {
                    let expected = plain.range::<[u8], _>((lower, Bound::Unbounded)).next().cloned();
                    prop_assert_eq!(set.first(lower).map(|found| found.to_vec()), expected);
                }
            }
            let all = std::iter::successors(set.first(Bound::Unbounded), |last| set.first(Bound::Excluded(last)));
            prop_assert_eq!(Vec::from_iter(all.map(|found| found.to_vec())), Vec::from_iter(plain));
        }
    }
}
