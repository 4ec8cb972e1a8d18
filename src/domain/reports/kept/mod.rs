//! The census that a node keeps up to date in memory, so that figures, lists, the search and the export need no pass over
//! the state.
//!
//! It is not replicated, and is derived from the rows alone. For each machine it stores the time of the last report,
//! the groups, some texts, and a *mark* for the present and for each past day. A million machines take about 100 MiB.
//!
//! | file | what it holds |
//! |---|---|
//! | `mark` | a status, findings, reasons and the stage of a migration in one number |
//! | `entry` | what is kept of one machine |
//! | `recheck_times` | the times at which a verdict may change without a write |
//! | `segment` | machines with neighbouring ids, column by column |
//! | `bloom` | which names a segment may have |
//! | `totals` | the figures |
//! | `select`, `list`, `rows` | filters; pages in any order; reports |
//! | `details` | models and the errors of agents |
//! | `migration` | the machines at each stage of a migration |
//! | `modes` | the machines in each group, and the modes of their agents |
//! | `changes`, `keeper` | the rows that have changed; the steps that update the census |

mod bloom;
mod changes;
mod details;
mod entry;
mod keeper;
mod list;
pub(crate) mod mark;
mod migration;
mod modes;
pub(crate) mod names;
pub mod needle;
mod recheck_times;
mod rows;
mod segment;
mod select;
mod totals;

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::Arc;

use memchr::memmem::Finder;
use serde::{Deserialize, Serialize};
use strongroom_rows::KeyedTables;
use strongroom_values::ids::{LogPosition, Timestamp};

use self::bloom::{substring_bits, whole_name_bits};
pub use self::changes::ChangedRows;
pub use self::details::{DetailCounts, DetailFilter};
use self::entry::{Day, Entry, KEPT_DAYS, NewEntry, TextKind, day_of, end_of};
pub use self::keeper::{CensusKeeper, STEP_MACHINES};
pub use self::list::ListPage;
pub use self::modes::ModeCounts;
use self::needle::{Field, Needle};
pub use self::rows::KeptRows;
pub use self::segment::Segment;
pub use self::select::Selection;
use self::totals::Totals;
pub use self::totals::{COMBINATIONS_MAX, Figures};
use super::MachineQuery;
use super::census::TREND_WEEKS;
use crate::compliance::{CompliancePolicy, ReportRules};
use crate::computers::lookup::changes_until;
use crate::computers::reported::{LastContact, StateAt};
use crate::reports::{Bundle, Condition};
use crate::state::{Rows, StateError, ahead};

/// A segment with more machines is split when it is next packed.
const SEGMENT_MACHINES_MAX: usize = 128;

/// A census. A clone shares its segments, and is not affected by later changes. The segments are saved one by one, and not
/// with the rest.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct KeptCensus {
    /// The last time at which it was current.
    pub at: Timestamp,
    /// The last entry of the log then.
    pub position: LogPosition,
    /// It is current: it equals a fresh count at that time and entry.
    #[serde(skip)]
    pub is_current: bool,
    /// It has been current at least once. Until then it lacks machines.
    pub is_whole: bool,
    /// All machines are being counted again. Until that ends, some may be judged by former rules.
    pub is_recounted: bool,
    #[serde(skip)]
    rules: Arc<ReportRules>,
    /// When a machine may last have joined or left a group.
    moved_at: Option<Timestamp>,
    totals: Totals,
    /// No machine must be judged again before this time.
    #[serde(skip)]
    due_at: Timestamp,
    /// In the order of machine ids. None is empty.
    #[serde(skip)]
    pub segments: Vec<Arc<Segment>>,
}

impl KeptCensus {
    /// Counts `bundles` once, at the time of `query`. They come in the order of their ids, and have the changes of the
    /// weeks before. The result has figures and lists, but cannot be searched or exported.
    ///
    /// # Errors
    /// The first error of `bundles`.
    pub fn count<E>(
        mut bundles: impl Iterator<Item = Result<Bundle, E>>,
        query: &MachineQuery,
        rules: ReportRules,
    ) -> Result<Self, E> {
        let rules = Arc::new(rules);
        let mut census = Self { at: query.at, is_current: true, is_whole: true, rules, ..Self::default() };
        loop {
            let entry = |bundle: Bundle| {
                (bundle.machine.id.row_key(), NewEntry::listed(&bundle, query, &census.rules))
            };
            let step: Vec<_> = bundles
                .by_ref()
                .take(STEP_MACHINES)
                .map(|bundle| bundle.map(entry))
                .collect::<Result<_, _>>()?;
            if step.is_empty() {
                return Ok(census);
            }
            census.replace(step.into_iter().filter_map(|(id, entry)| Some((id, entry?))).collect());
        }
    }

    /// A copy whose lists are in the order of the reports at the time `past`. That reads two tables, and judges no machine.
    /// `view` gives the rows for some hundred machines.
    ///
    /// # Errors
    /// The first error of `view` or of the storage.
    pub fn with_reports_of<R: KeyedTables, E: From<StateError>>(
        &self,
        past: Timestamp,
        mut view: impl FnMut() -> Result<R, E>,
    ) -> Result<Self, E> {
        let (mut times, mut next) = (Vec::new(), Some(0));
        while let Some(first) = next {
            next = ahead::page(&view()?, first, &mut |number, contact: LastContact, rows| {
                times.resize(number as usize, Timestamp(0));
                times.push(last_report_by(rows, &contact, past)?);
                Ok(ControlFlow::Continue(()))
            })?;
        }
        let mut census = self.clone();
        for segment in &mut census.segments {
            let time = |number: &u32| times.get(*number as usize).copied().unwrap_or_default();
            *segment = Arc::new(segment.with_reports(segment.numbers.iter().map(time).collect()));
        }
        Ok(census)
    }

    /// The rules that judge the machines.
    pub fn rules(&self) -> &ReportRules {
        &self.rules
    }

    /// The present policy.
    pub fn policy(&self) -> &CompliancePolicy {
        &self.rules.present.policy
    }

    /// How many machines it has, with the retired ones.
    pub fn machines(&self) -> usize {
        self.totals.machines()
    }

    /// Whether it can answer for the time `past`, including the trend before it. It stores only the end of each day,
    /// for more than a year.
    pub fn has_past(&self, past: Timestamp) -> bool {
        let day = day_of(past);
        past == end_of(day) && past <= self.at && day + KEPT_DAYS >= day_of(self.at) + TREND_WEEKS as Day * 7
    }

    /// Whether each machine was in the same groups at the time `past`. It stores only the present groups and users.
    pub fn has_groups_of(&self, past: Timestamp) -> bool {
        self.moved_at.max(self.rules.regrouped_at()).is_none_or(|changed_at| changed_at <= past)
    }

    /// The row keys of the machines that match `needle`, in their order. The scan goes only as far as it is asked to.
    pub fn candidates(&self, needle: &Needle) -> impl Iterator<Item = Vec<u8>> + use<'_> {
        let kind = if needle.field == Field::Names { TextKind::Names } else { TextKind::Users };
        let whole =
            needle.is_whole.then(|| whole_name_bits(kind, needle.text.as_bytes())).into_iter().flatten();
        let wanted: Vec<_> = whole.chain(substring_bits(kind, needle.text.as_bytes())).collect();
        let finder = Finder::new(&needle.between_spaces()).into_owned();
        let segments = self.segments.iter().filter(move |segment| segment.bloom.has_all(&wanted));
        segments.flat_map(move |segment| segment.matching(kind, &finder))
    }

    /// The row keys of the machines that are in this condition now, in their order.
    pub fn machines_in(&self, condition: Condition) -> impl Iterator<Item = Vec<u8>> + use<'_> {
        let segments = self.segments.iter().filter(move |segment| segment.any_mark.has_condition(condition));
        let machines = segments.flat_map(|segment| segment.ids().into_iter().zip(&segment.marks));
        machines.filter(move |(_, mark)| mark.has_condition(condition)).map(|(id, _)| id)
    }

    /// The numbers of the machines that must be judged again by `now`.
    fn due(&mut self, now: Timestamp) -> Vec<u32> {
        if now < self.due_at {
            return Vec::new();
        }
        self.due_at = self.segments.iter().map(|segment| segment.due_at).min().unwrap_or(Timestamp(u64::MAX));
        self.segments.iter().flat_map(|segment| segment.due(now)).collect()
    }

    /// The segment for a machine. The first one also takes the ids before it.
    fn place_of(&self, id: &[u8]) -> usize {
        self.segments.partition_point(|segment| segment.first() <= id).saturating_sub(1)
    }

    /// Adds or replaces the entries of machines.
    fn replace(&mut self, mut changes: BTreeMap<Vec<u8>, NewEntry>) {
        self.moved_at = self.moved_at.max(changes.values().filter_map(|new| new.moved_at).max());
        while let Some((last, _)) = changes.last_key_value() {
            let place = self.place_of(last);
            let own = changes
                .split_off(self.segments.get(place).filter(|_| place > 0).map_or(&[][..], |old| old.first()));
            let takes_patches = |old: &&mut Arc<Segment>| old.takes_patches(own.len());
            let Some(segment) = self.segments.get_mut(place).filter(takes_patches).map(Arc::make_mut) else {
                self.rebuild(place, own.values(), |_| false);
                continue;
            };
            for new in own.values() {
                let entry = new.in_combination(self.totals.combination(&new.groups));
                self.totals.count(&entry, 1);
                segment.patch(&entry, |old| self.totals.count(old, -1));
            }
            self.due_at = self.due_at.min(segment.due_at);
        }
    }

    /// Removes the machines whose numbers are gone, and returns how many they were.
    fn remove(&mut self, is_gone: impl Fn(u32) -> bool) -> u64 {
        let before = self.machines();
        for place in (0..self.segments.len()).rev() {
            if self.segments[place].numbers.iter().any(|number| is_gone(*number)) {
                self.rebuild(place, [], &is_gone);
            }
        }
        (before - self.machines()) as u64
    }

    /// Sets the number of every machine to 0.
    fn forget_numbers(&mut self) {
        self.segments.iter_mut().for_each(|segment| Arc::make_mut(segment).numbers.fill(0));
    }

    /// Makes the segment at `place` anew, with the `new` entries and without those whose numbers are gone.
    fn rebuild<'a>(
        &mut self,
        place: usize,
        new: impl IntoIterator<Item = &'a NewEntry>,
        is_gone: impl Fn(u32) -> bool,
    ) {
        let old = self.segments.get(place).cloned();
        let opened = old.as_deref().map(Segment::open);
        let mut entries: Vec<Entry<'_>> = opened.iter().flat_map(|opened| opened.entries()).collect();
        entries.extract_if(.., |entry| is_gone(entry.number)).for_each(|entry| self.totals.count(&entry, -1));
        for new in new {
            let entry = new.in_combination(self.totals.combination(&new.groups));
            self.totals.count(&entry, 1);
            match entries.binary_search_by_key(&entry.id(), Entry::id) {
                Ok(at) => self.totals.count(&std::mem::replace(&mut entries[at], entry), -1),
                Err(at) => entries.insert(at, entry),
            }
        }
        // Equal parts, so that a split leaves no segment nearly empty.
        let size = entries.len().div_ceil(entries.len().div_ceil(SEGMENT_MACHINES_MAX).max(1)).max(1);
        let new = entries.chunks(size).map(|entries| Arc::new(Segment::of(entries)));
        let new: Vec<_> = new.inspect(|segment| self.due_at = self.due_at.min(segment.due_at)).collect();
        self.segments.splice(place..place + usize::from(old.is_some()), new);
    }
}

/// The time of the last report by `past` of the machine with this `contact`; 0 if there is none.
fn last_report_by(rows: &dyn Rows, contact: &LastContact, past: Timestamp) -> Result<Timestamp, StateError> {
    let Some(said) = &contact.said else { return Ok(Timestamp(0)) };
    let changes = changes_until(rows, &contact.machine, Some(said))?;
    Ok(StateAt::then(&changes, Some(contact), past).reported_at.unwrap_or_default())
}
