//! What a census keeps of one machine.

use std::collections::BTreeSet;
use std::io::Write as _;

use strongroom_values::ids::Timestamp;
use strongroom_values::tally::DAY_MS;

use super::mark::Mark;
use super::names::search_lines;
use super::recheck_times::recheck_times;
use crate::compliance::ReportRules;
use crate::computers::past::Users;
use crate::computers::reported::history::HISTORY_MAX_DAYS;
use crate::reports::census::TREND_WEEKS;
use crate::reports::enterprise::{DETAILS, details_row};
use crate::reports::findings::{FINDINGS, findings};
use crate::reports::judged::{JudgedMachine, description};
use crate::reports::{Bundle, Cell, Column, Condition, MachineQuery, migration};

/// A day in UTC, counted from 1970.
pub(super) type Day = u32;

/// For how many days the marks of a machine are kept: the length of its history, plus the weeks of a trend.
pub(super) const KEPT_DAYS: Day = (HISTORY_MAX_DAYS + TREND_WEEKS * 7) as Day;
/// The columns that filters read, in the order that they have in reports.
pub(super) const IDENTITY: [&str; 4] = ["machine", "computer_name", "domain", "users"];
/// Enough for most texts of a machine, so that their buffer need not grow.
const USUAL_TEXT_BYTES: usize = 256;
/// Ends a cell. No stored text has control characters.
const CELL_END: u8 = 0x1f;

/// The texts of a machine. Each kind is packed apart, so that a reader unpacks only what it needs.
#[derive(Debug, Clone, Copy)]
pub(super) enum TextKind {
    /// The cells of [`IDENTITY`].
    Identity,
    /// The other cells of its row in the details.
    Details,
    /// The other cells of its rows in the report of findings.
    Findings,
    /// When it must be judged again; then each day on which its mark changed, with that mark.
    Times,
    /// Its folded names, for the search.
    Names,
    /// Its folded users, for the search.
    Users,
}

/// The number of [`TextKind`]s.
pub(super) const TEXT_KINDS: usize = 6;

/// A machine in a segment.
#[derive(Debug, Clone, Copy)]
pub(super) struct Entry<'a> {
    /// Its [number](crate::state::numbers); 0 if that is not known.
    pub number: u32,
    pub mark: Mark,
    /// Its groups, by their number in the totals.
    pub combination: u16,
    /// Its last report; 0 if there is none.
    pub reported_at: Timestamp,
    pub texts: [&'a [u8]; TEXT_KINDS],
}

impl<'a> Entry<'a> {
    pub fn id(&self) -> &'a [u8] {
        id_in(self.texts[TextKind::Identity as usize])
    }
}

/// A machine that was just judged.
pub(super) struct NewEntry {
    number: u32,
    mark: Mark,
    pub groups: Vec<String>,
    /// When it may last have joined or left a group.
    pub moved_at: Option<Timestamp>,
    reported_at: Timestamp,
    texts: [Vec<u8>; TEXT_KINDS],
}

impl NewEntry {
    /// `None` for a machine that only stands in for an unknown one.
    pub fn of(bundle: &Bundle, query: &MachineQuery, rules: &ReportRules) -> Option<Self> {
        let (mut entry, judged) = Self::judged(bundle, query, rules)?;
        if let Some(judged) = judged {
            let findings = findings(&judged, &[]);
            entry.texts[TextKind::Details as usize] = without_identity(DETAILS, vec![details_row(&judged)]);
            entry.texts[TextKind::Findings as usize] = without_identity(FINDINGS, findings);
        }
        [entry.texts[TextKind::Names as usize], entry.texts[TextKind::Users as usize]] = search_lines(bundle);
        Some(entry)
    }

    /// As [`NewEntry::of`], with only what figures and lists need.
    pub fn listed(bundle: &Bundle, query: &MachineQuery, rules: &ReportRules) -> Option<Self> {
        Self::judged(bundle, query, rules).map(|(entry, _)| entry)
    }

    fn judged<'a>(
        bundle: &'a Bundle,
        query: &'a MachineQuery,
        rules: &'a ReportRules,
    ) -> Option<(Self, Option<JudgedMachine<'a>>)> {
        if bundle.machine.id.is_stand_in() {
            return None;
        }
        let judged = JudgedMachine::new(bundle, query, rules);
        let groups = judged.as_ref().map(JudgedMachine::groups).unwrap_or_default();
        let reported_at = judged.as_ref().and_then(|judged| judged.state_at.reported_at).unwrap_or_default();
        let judged = judged.filter(JudgedMachine::is_counted);
        let known = description(bundle).unwrap_or_default();
        let [id, name, domain] = [bundle.machine.id.to_string(), known.name, known.domain].map(Cell::Text);
        let mut texts = <[Vec<u8>; TEXT_KINDS]>::default();
        texts[TextKind::Identity as usize] =
            joined([id, name, domain, users_cell(bundle.users_at(query.past()))]);
        texts[TextKind::Times as usize] = times(bundle, query.at, rules);
        let stage = judged.as_ref().and_then(migration::progress).map(|progress| progress.stage);
        let conditions = Condition::ALL.into_iter().filter(|own| !query.as_of && own.holds_for(bundle));
        let may_wait =
            judged.is_some() && rules.present.policy.depends_on_units() && bundle.mode_subject().may_wait;
        let entry = Self {
            number: 0,
            mark: mark_of(judged.as_ref()).with_stage(stage).with_conditions(conditions).with_wait(may_wait),
            groups,
            moved_at: bundle.past.moved_at().filter(|_| rules.present.has_groups()),
            reported_at,
            texts,
        };
        Some((entry, judged))
    }

    pub fn with_number(self, number: u32) -> Self {
        Self { number, ..self }
    }

    pub fn in_combination(&self, combination: u16) -> Entry<'_> {
        let Self { number, mark, reported_at, .. } = *self;
        Entry { number, mark, combination, reported_at, texts: self.texts.each_ref().map(Vec::as_slice) }
    }
}

/// Separates the users that a report shows from their other names, which only a filter needs.
pub(super) const OTHER_NAMES: &str = "\n\t\n";

fn users_cell(Users { shown, others }: Users) -> Cell {
    let shown = Cell::list(shown);
    if others.is_empty() { shown } else { Cell::Text(format!("{shown}{OTHER_NAMES}{}", Cell::list(others))) }
}

fn mark_of(judged: Option<&JudgedMachine<'_>>) -> Mark {
    judged.map(|judged| Mark::of(&judged.verdict, judged.kinds())).unwrap_or_default()
}

/// The text [`TextKind::Times`]. The machine is judged once for each day that has a [recheck time](recheck_times).
fn times(bundle: &Bundle, now: Timestamp, rules: &ReportRules) -> Vec<u8> {
    let (passed, coming): (Vec<_>, _) = recheck_times(bundle, rules).into_iter().partition(|at| *at <= now);
    let mut text = coming.iter().min().map_or(u64::MAX, |at| at.0).to_be_bytes().to_vec();
    let first = day_of(now).saturating_sub(KEPT_DAYS);
    let mut last = Mark::default();
    for day in passed.into_iter().map(|at| day_of(at).max(first)).collect::<BTreeSet<_>>() {
        let query = MachineQuery::of_all(Some(end_of(day).min(now)), now);
        let mark =
            mark_of(JudgedMachine::new(bundle, &query, rules).filter(JudgedMachine::is_counted).as_ref());
        if std::mem::replace(&mut last, mark) != mark {
            text.extend(day.to_be_bytes().into_iter().chain(mark.0.to_be_bytes()));
        }
    }
    text
}

/// Reads the text [`TextKind::Times`]: when the machine must be judged again.
pub(super) fn due_at(times: &[u8]) -> Timestamp {
    Timestamp(times.first_chunk().map_or(0, |bytes| u64::from_be_bytes(*bytes)))
}

/// Reads the text [`TextKind::Times`]: each day that ended with another mark than the day before, and that mark.
pub(super) fn past_marks(times: &[u8]) -> impl Iterator<Item = (Day, Mark)> {
    let changes = times.get(size_of::<u64>()..).unwrap_or_default().as_chunks::<12>().0.iter();
    changes.map(|&[a, b, c, d, mark @ ..]| (Day::from_be_bytes([a, b, c, d]), Mark(u64::from_be_bytes(mark))))
}

pub(super) fn day_of(at: Timestamp) -> Day {
    Day::try_from(at.0 / DAY_MS).unwrap_or(Day::MAX - KEPT_DAYS)
}

/// The last moment of a day.
pub(super) fn end_of(day: Day) -> Timestamp {
    Timestamp((u64::from(day) + 1) * DAY_MS - 1)
}

fn without_identity(columns: &[Column], rows: Vec<Vec<Cell>>) -> Vec<u8> {
    let cells = rows.into_iter().flat_map(|row| columns.iter().zip(row));
    joined(cells.filter(|(column, _)| !IDENTITY.contains(&column.name)).map(|(_, cell)| cell))
}

fn joined(cells: impl IntoIterator<Item = Cell>) -> Vec<u8> {
    let mut text = Vec::with_capacity(USUAL_TEXT_BYTES);
    for cell in cells {
        let begin = text.len();
        match &cell {
            Cell::Absent => {}
            Cell::Text(cell) => text.extend_from_slice(cell.as_bytes()),
            cell => write!(text, "{cell}").expect("a vector takes every write"),
        }
        debug_assert!(!text[begin..].contains(&CELL_END), "{cell:?}");
        text.push(CELL_END);
    }
    text
}

pub(super) fn cells(text: &[u8]) -> impl Iterator<Item = &str> {
    let mut rest = std::str::from_utf8(text).unwrap_or_default();
    std::iter::from_fn(move || {
        let (cell, behind) = rest.split_at(rest.bytes().position(|byte| byte == CELL_END)?);
        rest = &behind[1..];
        Some(cell)
    })
}

/// The row key of the machine with this text [`TextKind::Identity`].
pub(super) fn id_in(identity: &[u8]) -> &[u8] {
    identity.split(|byte| *byte == CELL_END).next().unwrap_or_default()
}

/// The id, the name, the domain and the list of users.
pub(super) fn identity_cells(identity: &[u8]) -> [&str; IDENTITY.len()] {
    let mut cells = cells(identity);
    IDENTITY.map(|_| cells.next().unwrap_or_default())
}

/// Joins the two parts of the rows of a report.
pub(super) struct RowJoiner(Vec<bool>);

impl RowJoiner {
    pub fn new(columns: &[Column]) -> Self {
        Self(columns.iter().map(|column| IDENTITY.contains(&column.name)).collect())
    }

    /// Adds the cells of all rows of a machine to `rows`. `others` holds the cells that are not in `identity`.
    pub fn join<'a>(&self, identity: [&'a str; IDENTITY.len()], others: &'a [u8], rows: &mut Vec<&'a str>) {
        let mut others = cells(others).peekable();
        while others.peek().is_some() {
            let mut identity = identity.into_iter();
            rows.extend(self.0.iter().map(|is_identity| {
                if *is_identity { identity.next() } else { others.next() }.unwrap_or_default()
            }));
        }
    }
}
