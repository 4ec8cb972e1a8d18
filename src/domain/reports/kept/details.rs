//! The model of a machine and the sentence of its agent, as a filter and as counts. A census has both only for the present.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use super::entry::{IDENTITY, TextKind, cells};
use super::list::COUNTED_SEGMENTS_MAX;
use super::segment::Segment;
use super::select::Selection;
use crate::compliance::Status;
use crate::reports::enterprise::DETAILS;

/// The columns of the details that are read here, in their order there.
const READ: [&str; 3] = ["status", "model", "error"];
/// Their places in a row of the report.
static IN_ROW: LazyLock<[usize; 3]> = LazyLock::new(|| places(&[]));
/// Their places in the text [`TextKind::Details`].
static IN_CENSUS: LazyLock<[usize; 3]> = LazyLock::new(|| places(&IDENTITY));

/// Selects machines by their details. An empty condition admits all.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DetailFilter {
    /// In lower case.
    model: String,
    error: String,
}

/// How many machines have each model, and each open error.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DetailCounts {
    /// By model.
    pub models: BTreeMap<String, u64>,
    /// By the sentence of the agent. Exempt machines do not count.
    pub errors: BTreeMap<String, u64>,
    /// The fleet is so large that only its first machines were counted.
    pub is_partial: bool,
}

impl DetailFilter {
    /// Selects by a part of the `model` in any case, and by the whole sentence of an `error`. An exemption excuses the error.
    pub fn new(model: &str, error: &str) -> Self {
        Self { model: model.trim().to_lowercase(), error: error.trim().to_owned() }
    }

    /// Whether it admits every machine.
    pub fn is_empty(&self) -> bool {
        self.model.is_empty() && self.error.is_empty()
    }

    /// Whether the machine with this row in the enterprise details passes.
    pub fn admits_row(&self, row: &[String]) -> bool {
        self.admits(IN_ROW.map(|place| row.get(place).map_or("", String::as_str)))
    }

    pub(super) fn admits_kept(&self, details: &[u8]) -> bool {
        self.admits(read(details))
    }

    /// Whether a machine with these cells passes.
    pub fn admits(&self, [status, model, error]: [&str; 3]) -> bool {
        (self.error.is_empty() || open_error(status, error) == self.error)
            && (self.model.is_empty() || model.to_lowercase().contains(&self.model))
    }
}

impl Selection<'_> {
    /// The models and errors of the machines in the scope that have a status and findings which pass.
    #[doc(hidden)]
    pub fn count_details(&self) -> DetailCounts {
        let mut counts = DetailCounts::default();
        let mut segments = self.segments().filter(|(place, _)| self.admitted(*place).any(|passes| passes));
        for (place, segment) in segments.by_ref().take(COUNTED_SEGMENTS_MAX) {
            let admitted = Vec::from_iter(self.admitted(place));
            let count = || DetailCounts::of(segment, &admitted);
            if segment.marks.iter().zip(&admitted).all(|(mark, passes)| *passes == mark.status().is_some()) {
                counts.add(segment.detail_counts.get_or_init(count));
            } else {
                counts.add(&count());
            }
        }
        DetailCounts { is_partial: segments.next().is_some(), ..counts }
    }
}

impl DetailCounts {
    /// Counts the machines of `segment` that are `admitted`.
    fn of(segment: &Segment, admitted: &[bool]) -> Self {
        let (mut counts, texts) = (Self::default(), segment.packed(TextKind::Details).unpack());
        for (details, _) in texts.iter().zip(admitted).filter(|(_, passes)| **passes) {
            let [status, model, error] = read(details);
            count(&mut counts.models, model.trim(), 1);
            count(&mut counts.errors, open_error(status, error), 1);
        }
        counts
    }

    fn add(&mut self, other: &Self) {
        other.models.iter().for_each(|(model, machines)| count(&mut self.models, model, *machines));
        other.errors.iter().for_each(|(error, machines)| count(&mut self.errors, error, *machines));
    }
}

fn count(counts: &mut BTreeMap<String, u64>, text: &str, machines: u64) {
    if let Some(count) = counts.get_mut(text) {
        *count += machines;
    } else if !text.is_empty() {
        counts.insert(text.to_owned(), machines);
    }
}

/// Empty for an exempt machine.
fn open_error<'a>(status: &str, error: &'a str) -> &'a str {
    let is_exempt = [Status::Exempt, Status::TemporarilyExempt].iter().any(|own| own.as_str() == status);
    if is_exempt { "" } else { error.trim() }
}

fn read(details: &[u8]) -> [&str; 3] {
    let mut cells = cells(details).enumerate();
    IN_CENSUS.map(|wanted| cells.find(|(place, _)| *place == wanted).map_or("", |(_, cell)| cell))
}

fn places(left_out: &[&str]) -> [usize; 3] {
    let names = DETAILS.iter().map(|column| column.name).filter(|name| !left_out.contains(name));
    READ.map(|wanted| names.clone().position(|name| name == wanted).expect("a column of the details"))
}
