//! A run of machines with neighbouring ids. The columns that every list reads are uncompressed; the texts are
//! compressed. Packing them costs far more than judging a machine, so the last few changes lie beside them as *patches*.

use std::borrow::Cow;
use std::sync::OnceLock;

use bytes::Bytes;
use lz4_flex::block;
use memchr::memmem::Finder;
use serde::{Deserialize, Serialize};
use strongroom_values::ids::Timestamp;

use super::SEGMENT_MACHINES_MAX;
use super::bloom::{BloomFilter, substring_bits, whole_name_bits};
use super::details::SegmentCounts;
use super::entry::{Day, Entry, TEXT_KINDS, TextKind, due_at, id_in, identity_cells, past_marks};
use super::mark::Mark;
use crate::reports::census::{LineOrder, name_key};

/// Most patches of a segment. Each takes as much memory as five packed machines.
const PATCHES_MAX: usize = 16;
/// The texts that have the names of a machine and of people.
const NAMING: [TextKind; 3] = [TextKind::Identity, TextKind::Names, TextKind::Users];

/// A part of a census. After a patch, its least and greatest values and its bits may cover more than its machines have.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Segment {
    /// The row key of the first machine.
    first: Vec<u8>,
    /// What all row keys began with when it was made.
    stem: Vec<u8>,
    /// The [`head`] of each row key. They place most new machines without anything being unpacked.
    heads: Vec<u32>,
    /// The least and the greatest [`name_key`].
    pub(super) name_keys: [Vec<u8>; 2],
    /// The least and the greatest rank in each [`LineOrder`], now.
    pub(super) ranks: [[u64; 2]; LineOrder::ALL.len()],
    pub(super) numbers: Vec<u32>,
    pub(super) marks: Vec<Mark>,
    /// The bits of all its marks.
    pub(super) any_mark: Mark,
    pub(super) combinations: Vec<u16>,
    pub(super) reported_at: Vec<Timestamp>,
    /// When the first of its machines must be judged again.
    pub(super) due_at: Timestamp,
    pub(super) bloom: BloomFilter,
    packed: [Bytes; TEXT_KINDS],
    /// In the order in which they were made.
    patches: Vec<Patch>,
    /// A patch has replaced a name, which is still in the packed texts and in the filter.
    has_former_names: bool,
    /// The models and errors of all its machines that count. Every page of the list shows their sums.
    #[serde(skip)]
    pub(super) detail_counts: OnceLock<SegmentCounts>,
}

/// The texts of a machine that was judged after its segment was packed.
#[derive(Debug, Clone, Serialize, Deserialize)]
struct Patch {
    place: u8,
    /// The machine is inserted at that place, instead of replacing the one there.
    is_new: bool,
    /// [`Texts`] with one of each kind.
    texts: Bytes,
}

/// A segment with all its texts unpacked.
pub(super) struct OpenSegment<'a> {
    segment: &'a Segment,
    texts: [Texts; TEXT_KINDS],
}

impl Segment {
    /// A segment of at least one entry.
    pub(super) fn of(entries: &[Entry<'_>]) -> Self {
        let texts: [Texts; TEXT_KINDS] =
            std::array::from_fn(|kind| Texts::of(entries.iter().map(|entry| entry.texts[kind])));
        let [identity, names, users] = NAMING.map(|kind| &texts[kind as usize]);
        let cells: Vec<_> = identity.iter().map(identity_cells).collect();
        let mut bloom = BloomFilter::empty();
        add_names(&mut bloom, &cells, names.all(), users.all());
        let (first, last) = (entries[0].id(), entries[entries.len() - 1].id());
        let stem = &first[..first.iter().zip(last).take_while(|(one, other)| one == other).count()];
        let keys: Vec<_> = cells.iter().map(|[id, ..]| name_key(id)).collect();
        let marks: Vec<_> = entries.iter().map(|entry| entry.mark).collect();
        let reported_at: Vec<_> = entries.iter().map(|entry| entry.reported_at).collect();
        Self {
            first: first.to_vec(),
            stem: stem.to_vec(),
            heads: entries.iter().map(|entry| head(stem, entry.id())).collect(),
            name_keys: [keys.iter().min(), keys.iter().max()].map(|key| key.cloned().unwrap_or_default()),
            ranks: ranks_of(&marks, &reported_at),
            numbers: entries.iter().map(|entry| entry.number).collect(),
            any_mark: Mark::union(&marks),
            marks,
            combinations: entries.iter().map(|entry| entry.combination).collect(),
            reported_at,
            due_at: texts[TextKind::Times as usize].iter().map(due_at).min().unwrap_or_default(),
            bloom,
            packed: texts.each_ref().map(Texts::pack),
            patches: Vec::new(),
            has_former_names: false,
            detail_counts: OnceLock::new(),
        }
    }

    /// The same segment without the names that patches have replaced, which may be of people who have been erased.
    pub fn without_former_names(&self) -> Cow<'_, Self> {
        if !self.has_former_names {
            return Cow::Borrowed(self);
        }
        Cow::Owned(Self::of(&Vec::from_iter(self.open().entries())))
    }

    /// Whether so many machines can be [patched](Self::patch) in. If not, the segment is better made anew.
    pub(super) fn takes_patches(&self, machines: usize) -> bool {
        let needs_only_packing = self.marks.len() <= SEGMENT_MACHINES_MAX && !self.has_former_names;
        machines + if needs_only_packing { 0 } else { self.patches.len() } <= PATCHES_MAX
    }

    /// Packs the patches into the texts.
    fn pack(&mut self) {
        self.packed = std::array::from_fn(|kind| self.column(kind).unpack().pack());
        self.patches = Vec::new();
        (self.ranks, self.any_mark) = (ranks_of(&self.marks, &self.reported_at), Mark::union(&self.marks));
    }

    /// Adds or replaces a machine. `forget` gets the entry that is replaced, with only its times as text.
    pub(super) fn patch(&mut self, entry: &Entry<'_>, forget: impl FnOnce(&Entry<'_>)) {
        if self.patches.len() == PATCHES_MAX {
            self.pack();
        }
        let (head, times) = (head(&self.stem, entry.id()), entry.texts[TextKind::Times as usize]);
        let found = self.heads.binary_search(&head).and_then(|_| {
            let identities = self.packed(TextKind::Identity).unpack();
            let identities = Vec::from_iter(identities.iter());
            let place = identities.binary_search_by_key(&entry.id(), |identity| id_in(identity))?;
            self.has_former_names |= identities[place] != entry.texts[TextKind::Identity as usize];
            Ok(place)
        });
        let (Ok(place) | Err(place)) = found;
        let [identity, names, users] = NAMING.map(|kind| entry.texts[kind as usize]);
        if found.is_ok() {
            let has = |kind, text| self.packed(kind).unpack().iter().nth(place) == Some(text);
            self.has_former_names =
                self.has_former_names || !(has(TextKind::Names, names) && has(TextKind::Users, users));
            let (all_times, mut texts) = (self.packed(TextKind::Times).unpack(), [&[][..]; TEXT_KINDS]);
            let mut all_times = Vec::from_iter(all_times.iter());
            texts[TextKind::Times as usize] = all_times.remove(place);
            self.due_at = all_times.into_iter().map(due_at).min().unwrap_or(Timestamp(u64::MAX));
            self.heads.remove(place);
            forget(&Entry {
                number: self.numbers.remove(place),
                mark: self.marks.remove(place),
                combination: self.combinations.remove(place),
                reported_at: self.reported_at.remove(place),
                texts,
            });
        }
        inserted(&mut self.heads, place, head);
        inserted(&mut self.numbers, place, entry.number);
        inserted(&mut self.marks, place, entry.mark);
        inserted(&mut self.combinations, place, entry.combination);
        inserted(&mut self.reported_at, place, entry.reported_at);
        let texts = Texts::of(entry.texts.into_iter()).0.into_boxed_slice().into();
        self.patches.push(Patch { place: place as u8, is_new: found.is_err(), texts });

        let cells = identity_cells(identity);
        add_names(&mut self.bloom, &[cells], names, users);
        widen(&mut self.name_keys, name_key(cells[0]));
        for (ranks, order) in self.ranks.iter_mut().zip(LineOrder::ALL) {
            widen(ranks, order.rank(entry.mark, entry.reported_at));
        }
        if place == 0 {
            self.first = entry.id().to_vec();
        }
        self.any_mark = Mark::union(&[self.any_mark, entry.mark]);
        (self.due_at, self.detail_counts) = (self.due_at.min(due_at(times)), OnceLock::new());
    }

    /// A copy with other times of reports. It shares the texts.
    pub(super) fn with_reports(&self, reported_at: Vec<Timestamp>) -> Self {
        Self { ranks: ranks_of(&self.marks, &reported_at), reported_at, ..self.clone() }
    }

    pub(super) fn first(&self) -> &[u8] {
        &self.first
    }

    pub(super) fn open(&self) -> OpenSegment<'_> {
        OpenSegment { segment: self, texts: std::array::from_fn(|kind| self.column(kind).unpack()) }
    }

    pub(super) fn packed(&self, kind: TextKind) -> Packed {
        self.column(kind as usize)
    }

    fn column(&self, kind: usize) -> Packed {
        let patch = |Patch { place, is_new, texts }: &Patch| {
            let text = texts.slice_ref(texts_in(texts).nth(kind).unwrap_or_default());
            Patch { place: *place, is_new: *is_new, texts: text }
        };
        Packed { base: self.packed[kind].clone(), patches: self.patches.iter().map(patch).collect() }
    }

    /// The marks at the end of a past day.
    pub(super) fn marks_on(&self, day: Day) -> Vec<Mark> {
        let mark =
            |times| past_marks(times).take_while(|(since, _)| *since <= day).last().unwrap_or_default().1;
        self.packed(TextKind::Times).unpack().iter().map(mark).collect()
    }

    pub(super) fn ids(&self) -> Vec<Vec<u8>> {
        self.ids_where(&self.packed(TextKind::Times).unpack(), |_| true)
    }

    /// The numbers of the machines that must be judged again by `now`.
    pub(super) fn due(&self, now: Timestamp) -> Vec<u32> {
        if now < self.due_at {
            return Vec::new();
        }
        let times = self.packed(TextKind::Times).unpack();
        times
            .iter()
            .zip(&self.numbers)
            .filter(|(times, _)| due_at(times) <= now)
            .map(|(_, number)| *number)
            .collect()
    }

    /// The machines whose text of one kind has what `finder` looks for.
    pub(super) fn matching(&self, kind: TextKind, finder: &Finder<'_>) -> Vec<Vec<u8>> {
        let texts = self.packed(kind).unpack();
        if finder.find(texts.all()).is_none() {
            return Vec::new();
        }
        self.ids_where(&texts, |text| finder.find(text).is_some())
    }

    pub(super) fn ids_where(&self, texts: &Texts, is_wanted: impl Fn(&[u8]) -> bool) -> Vec<Vec<u8>> {
        let identity = self.packed(TextKind::Identity).unpack();
        identity
            .iter()
            .zip(texts.iter())
            .filter(|(_, text)| is_wanted(text))
            .map(|(identity, _)| id_in(identity).to_vec())
            .collect()
    }
}

impl OpenSegment<'_> {
    pub fn entries(&self) -> impl Iterator<Item = Entry<'_>> {
        let (segment, mut texts) = (self.segment, self.texts.each_ref().map(Texts::iter));
        (0..segment.marks.len()).map(move |place| Entry {
            number: segment.numbers[place],
            mark: segment.marks[place],
            combination: segment.combinations[place],
            reported_at: segment.reported_at[place],
            texts: texts.each_mut().map(|texts| texts.next().unwrap_or_default()),
        })
    }
}

/// One text for each machine: their number and their lengths, in four bytes each, and then the texts.
pub(super) struct Texts(Vec<u8>);

/// Compressed [`Texts`] of one kind. They keep nothing else of their segment in memory.
pub(super) struct Packed {
    base: Bytes,
    /// Each has only the plain text of that kind.
    patches: Vec<Patch>,
}

impl Texts {
    fn of<'a>(texts: impl ExactSizeIterator<Item = &'a [u8]> + Clone) -> Self {
        let lengths = [texts.len()].into_iter().chain(texts.clone().map(<[u8]>::len));
        let mut bytes: Vec<u8> = lengths.flat_map(|length| (length as u32).to_le_bytes()).collect();
        bytes.reserve(texts.clone().map(<[u8]>::len).sum());
        texts.for_each(|text| bytes.extend_from_slice(text));
        Self(bytes)
    }

    /// All texts, with nothing between them.
    pub fn all(&self) -> &[u8] {
        parts(&self.0).1
    }

    pub fn iter(&self) -> impl Iterator<Item = &[u8]> {
        texts_in(&self.0)
    }

    fn pack(&self) -> Bytes {
        // A copy, because the compressor's buffer is as large as the texts.
        Bytes::copy_from_slice(&block::compress_prepend_size(&self.0))
    }
}

/// The lengths and the texts in [`Texts`].
fn parts(texts: &[u8]) -> (&[[u8; 4]], &[u8]) {
    let numbers = texts.as_chunks().0;
    let lengths = &numbers[1..=u32::from_le_bytes(numbers[0]) as usize];
    (lengths, &texts[4 * (1 + lengths.len())..])
}

fn texts_in(texts: &[u8]) -> impl Iterator<Item = &[u8]> {
    let (lengths, mut rest) = parts(texts);
    lengths.iter().map_while(move |length| rest.split_off(..u32::from_le_bytes(*length) as usize))
}

impl Packed {
    pub fn unpack(&self) -> Texts {
        let base = block::decompress_size_prepended(&self.base);
        let base = Texts(base.expect("this program packed it, and a saved census has a checksum"));
        if self.patches.is_empty() {
            return base;
        }
        let mut texts = Vec::with_capacity(SEGMENT_MACHINES_MAX);
        texts.extend(base.iter());
        for Patch { place, is_new, texts: text } in &self.patches {
            let place = usize::from(*place);
            if *is_new { texts.insert(place, text) } else { texts[place] = text }
        }
        Texts::of(texts.iter().copied())
    }
}

/// The four bytes of the row key `id` behind `stem`. Of two keys, the one with the smaller head comes first.
fn head(stem: &[u8], id: &[u8]) -> u32 {
    match id.strip_prefix(stem) {
        Some(rest) => u32::from_be_bytes(std::array::from_fn(|at| rest.get(at).copied().unwrap_or(0))),
        None if id < stem => 0,
        None => u32::MAX,
    }
}

/// A vector that doubled would waste half of a column's memory.
fn inserted<T>(column: &mut Vec<T>, place: usize, value: T) {
    if column.len() == column.capacity() {
        column.reserve_exact(PATCHES_MAX);
    }
    column.insert(place, value);
}

fn widen<T: Ord>([least, greatest]: &mut [T; 2], value: T) {
    if value < *least {
        *least = value;
    } else if value > *greatest {
        *greatest = value;
    }
}

fn ranks_of(marks: &[Mark], reported_at: &[Timestamp]) -> [[u64; 2]; LineOrder::ALL.len()] {
    LineOrder::ALL.map(|order| {
        let ranks = marks.iter().zip(reported_at).map(|(mark, at)| order.rank(*mark, *at));
        [ranks.clone().min(), ranks.max()].map(Option::unwrap_or_default)
    })
}

/// Adds some machines to a Bloom filter. For the search, it has the folded names and users. For filters, it has substrings of
/// ids and names, and whole account names, in lower case.
fn add_names(bloom: &mut BloomFilter, identity: &[[&str; 4]], names: &[u8], users: &[u8]) {
    for (kind, text) in [(TextKind::Names, names), (TextKind::Users, users)] {
        for name in text.split(|byte| *byte == b' ').filter(|name| !name.is_empty()) {
            bloom.add(substring_bits(kind, name));
            bloom.add(whole_name_bits(kind, name));
        }
    }
    for [id, name, _, users] in identity {
        for label in [id, name] {
            bloom.add(substring_bits(TextKind::Identity, label.to_lowercase().as_bytes()));
        }
        for (_, account) in users.lines().filter_map(|user| user.split_once('\\')) {
            bloom.add(whole_name_bits(TextKind::Identity, account.to_lowercase().as_bytes()));
        }
    }
}
