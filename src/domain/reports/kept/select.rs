//! The machines of a census that are in a scope and pass a filter.

use std::borrow::Cow;
use std::cell::OnceCell;
use std::collections::BTreeSet;

use strongroom_values::ids::{Timestamp, UserName};

use super::KeptCensus;
use super::bloom::{substring_bits, whole_name_bits};
use super::details::DetailFilter;
use super::entry::{TextKind, day_of, id_in, identity_cells};
use super::mark::{Mark, MarkFilter};
use super::segment::{Segment, Texts};
use super::totals::Counts;
use crate::callers::scope::Scope;
use crate::reports::enterprise::Overview;
use crate::reports::kept::Figures;
use crate::reports::{Cell, MachineFilter};

/// The machines of a scope at one time, and a filter on them.
pub struct Selection<'a> {
    pub(super) census: &'a KeptCensus,
    pub(super) past: Option<Timestamp>,
    /// The marks of each segment at that time, if it is in the past.
    past_marks: Vec<Vec<Mark>>,
    pub(super) counts: OnceCell<Cow<'a, Counts>>,
    /// Whether each combination of groups is in the scope; `None` for all machines.
    within: Option<Vec<bool>>,
    pub(super) filter: &'a MachineFilter,
    mark_filter: MarkFilter,
    details: DetailFilter,
    /// The row keys of the only machines that may pass, if a search has named them.
    among: Option<&'a BTreeSet<Vec<u8>>>,
    /// The bits that a segment's Bloom filter must have for any of its machines to pass.
    wanted_bits: Vec<usize>,
    /// A text that a segment's identity cells must contain for any of its machines to pass, in lower case.
    wanted_text: String,
}

impl KeptCensus {
    /// Selects machines as they are now, or at a time that the census [has](Self::has_past). The times of reports are always
    /// those of the census.
    pub fn select<'a>(
        &'a self,
        past: Option<Timestamp>,
        scope: &Scope,
        filter: &'a MachineFilter,
    ) -> Selection<'a> {
        let pattern = filter.machine.as_ref().map(ToString::to_string).unwrap_or_default();
        // Only an ASCII name narrows the search: other letters have several spellings.
        let user = filter.user.as_ref().map(|user| user.name().to_lowercase()).filter(|name| name.is_ascii());
        let parts = || pattern.split(['*', '?']);
        let whole = user.iter().flat_map(|name| whole_name_bits(TextKind::Identity, name.as_bytes()));
        let past_marks = |at| self.segments.iter().map(|segment| segment.marks_on(day_of(at))).collect();
        Selection {
            census: self,
            past,
            past_marks: past.map(past_marks).unwrap_or_default(),
            counts: OnceCell::new(),
            within: self.totals.within(scope),
            filter,
            mark_filter: MarkFilter::of(filter),
            details: DetailFilter::default(),
            among: None,
            wanted_bits: whole
                .chain(parts().flat_map(|part| substring_bits(TextKind::Identity, part.as_bytes())))
                .collect(),
            wanted_text: parts()
                .chain(user.as_deref())
                .max_by_key(|part| part.len())
                .unwrap_or_default()
                .to_owned(),
        }
    }
}

impl<'a> Selection<'a> {
    /// Selects among the machines with these row keys. Retired ones are included.
    #[must_use]
    pub fn among(self, machines: &'a BTreeSet<Vec<u8>>) -> Self {
        Self { mark_filter: MarkFilter::with_retired(self.filter), among: Some(machines), ..self }
    }

    /// Selects by these details too.
    #[must_use]
    pub fn with_details(self, details: DetailFilter) -> Self {
        Self { details, ..self }
    }

    /// Whether the texts of single machines must be read to know which pass.
    pub(super) fn is_on_texts(&self) -> bool {
        self.filter.is_on_names() || !self.details.is_empty() || self.among.is_some()
    }

    /// The time that it describes.
    pub fn at(&self) -> Timestamp {
        self.past.unwrap_or(self.census.at)
    }

    /// The rows of the enterprise report, and the number of machines that it covers.
    pub fn overview(&self) -> (Vec<Vec<Cell>>, u64) {
        let mut passing = Figures::default();
        self.for_each_passing(|mark, machines| passing.add(mark, machines));
        (Overview::of(&passing.statuses).rows(), passing.total())
    }

    /// Calls `count` with the marks that pass the filter, and a number of machines for each. Only a filter on texts reads
    /// single machines.
    pub(super) fn for_each_passing(&self, mut count: impl FnMut(Mark, u64)) {
        if !self.is_on_texts() {
            let counts =
                self.counts().iter().filter(|((combination, mark), _)| self.admits(*combination, *mark));
            return counts.for_each(|((_, mark), machines)| count(*mark, machines.unsigned_abs()));
        }
        for (place, segment) in self.segments() {
            let (Some(identity), marks) = (self.identity(segment), self.marks(place)) else { continue };
            let machines = identity.iter().zip(self.admitted(place)).zip(marks.iter());
            let passing = machines.filter(|((identity, is_admitted), _)| {
                *is_admitted && admits(self.filter, identity_cells(identity))
            });
            passing.for_each(|(_, mark)| count(*mark, 1));
        }
    }

    /// The segments in which a machine may pass, with their indexes.
    pub(super) fn segments(&self) -> impl Iterator<Item = (usize, &Segment)> {
        let segments = self.census.segments.iter().map(|segment| &**segment).enumerate();
        segments.filter(|(place, segment)| {
            (self.past.is_some() || self.mark_filter.admits(segment.any_mark))
                && segment.bloom.has_all(&self.wanted_bits)
                && self.among.is_none_or(|among| self.has_any_of(*place, among))
        })
    }

    /// Whether one of these row keys lies in the range of a segment.
    fn has_any_of(&self, place: usize, machines: &BTreeSet<Vec<u8>>) -> bool {
        let segments = &self.census.segments;
        let first = machines.range(segments[place].first().to_vec()..).next();
        first.is_some_and(|id| segments.get(place + 1).is_none_or(|next| &id[..] < next.first()))
    }

    /// The identity cells of a segment's machines; `None` if a quick test shows that none of them passes.
    pub(super) fn identity(&self, segment: &Segment) -> Option<Texts> {
        let has_wanted = |identity: &Texts| {
            String::from_utf8_lossy(identity.all()).to_lowercase().contains(&self.wanted_text)
        };
        Some(segment.packed(TextKind::Identity).unpack())
            .filter(|identity| self.wanted_text.is_empty() || has_wanted(identity))
    }

    /// Whether each machine of a segment is in the scope, and has a mark, details and an id that pass.
    pub(super) fn admitted(&self, place: usize) -> impl Iterator<Item = bool> {
        let segment = &self.census.segments[place];
        let texts = (!self.details.is_empty()).then(|| segment.packed(TextKind::Details).unpack());
        let by_details: Vec<bool> =
            texts.iter().flat_map(Texts::iter).map(|details| self.details.admits_kept(details)).collect();
        let by_id: Vec<bool> = self.among.map_or_else(Vec::new, |among| {
            let identity = segment.packed(TextKind::Identity).unpack();
            identity.iter().map(|identity| among.contains(id_in(identity))).collect()
        });
        let machines = segment.combinations.iter().zip(self.marks(place)).enumerate();
        machines.map(move |(number, (combination, mark))| {
            self.admits(*combination, *mark)
                && [&by_details, &by_id].iter().all(|passes| passes.get(number) != Some(&false))
        })
    }

    pub(super) fn marks(&self, place: usize) -> &[Mark] {
        self.past_marks.get(place).map_or(&self.census.segments[place].marks, Vec::as_slice)
    }

    pub(super) fn is_in_scope(&self, combination: u16) -> bool {
        self.within.as_ref().is_none_or(|within| within.get(usize::from(combination)) == Some(&true))
    }

    fn admits(&self, combination: u16, mark: Mark) -> bool {
        self.mark_filter.admits(mark) && self.is_in_scope(combination)
    }
}

/// Whether the machine with these cells passes the conditions on names.
pub(super) fn admits(filter: &MachineFilter, [id, name, domain, users]: [&str; 4]) -> bool {
    filter.admits_names(id, name, domain) && (filter.user.is_none() || filter.admits_users(&parsed(users)))
}

pub(super) fn parsed(users: &str) -> Vec<UserName> {
    users.lines().filter_map(|user| UserName::try_from(user.to_owned()).ok()).collect()
}
