//! The model of a machine and the sentence of its agent, as a filter and as counts. A census has both only for the present.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use hashbrown::HashMap;
use smol_str::SmolStr;
use strongroom_values::words::Status;

use super::KeptCensus;
use super::entry::{IDENTITY, TextKind, cells};
use super::list::COUNTED_SEGMENTS_MAX;
use super::needle::fold;
use super::segment::Segment;
use super::select::Selection;
use crate::reports::enterprise::DETAILS;

/// The columns of the details that are read here, in their order there.
const READ: [&str; 3] = ["status", "model", "error"];
/// Their places in a row of the report.
static IN_ROW: LazyLock<[usize; 3]> = LazyLock::new(|| places(READ, &[]));
/// Their places in the text [`TextKind::Details`].
static IN_CENSUS: LazyLock<[usize; 3]> = LazyLock::new(|| places(READ, &IDENTITY));
/// The places of the manufacturer and the model in that text.
static PRODUCT: LazyLock<[usize; 2]> = LazyLock::new(|| places(["manufacturer", "model"], &IDENTITY));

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
    pub fn count_details(&self) -> DetailCounts {
        let (mut models, mut errors) = (Sums::default(), Sums::default());
        let mut add = |counts: &SegmentCounts| {
            models.extend(&counts.models);
            errors.extend(&counts.errors);
        };
        let mut segments = self.segments().filter(|(place, _)| self.admitted(*place).any(|passes| passes));
        for (place, segment) in segments.by_ref().take(COUNTED_SEGMENTS_MAX) {
            let admitted = Vec::from_iter(self.admitted(place));
            if segment.marks.iter().zip(&admitted).all(|(mark, passes)| *passes == mark.status().is_some()) {
                add(SegmentCounts::of_all(segment));
            } else {
                add(&SegmentCounts::of(segment, &admitted));
            }
        }
        DetailCounts {
            models: models.sorted(),
            errors: errors.sorted(),
            is_partial: segments.next().is_some(),
        }
    }
}

impl KeptCensus {
    /// The row keys of the machines whose manufacturer and model contain the [folded](fold) `text`, in their order. Retired
    /// machines have no details, and are not found.
    pub(crate) fn with_product<'a>(&'a self, text: &'a str) -> impl Iterator<Item = Vec<u8>> + use<'a> {
        self.segments.iter().flat_map(move |segment| {
            if !SegmentCounts::of_all(segment).products.iter().any(|product| product.contains(text)) {
                return Vec::new();
            }
            segment.ids_where(&segment.packed(TextKind::Details).unpack(), |own| product(own).contains(text))
        })
    }
}

/// The models and open errors of one segment, each with its number of machines. Every page of the list adds up hundreds of
/// these, so they are flat lists with short texts inline. Their order has no meaning.
#[derive(Debug, Clone)]
pub(super) struct SegmentCounts {
    models: Vec<(SmolStr, u64)>,
    errors: Vec<(SmolStr, u64)>,
    /// Each different [`product`], so that a search unpacks only the segments that have a match.
    products: Vec<SmolStr>,
}

impl SegmentCounts {
    /// The counts of all machines of `segment` that are not retired. The segment keeps them.
    fn of_all(segment: &Segment) -> &Self {
        let is_counted = || Vec::from_iter(segment.marks.iter().map(|mark| mark.status().is_some()));
        segment.detail_counts.get_or_init(|| Self::of(segment, &is_counted()))
    }

    /// Counts the machines of `segment` that are `admitted`.
    fn of(segment: &Segment, admitted: &[bool]) -> Self {
        let [mut models, mut errors, mut products] = <[Sums; 3]>::default();
        let texts = segment.packed(TextKind::Details).unpack();
        for (details, _) in texts.iter().zip(admitted).filter(|(_, passes)| **passes) {
            let [status, model, error] = read(details);
            models.add(model.trim(), 1);
            errors.add(open_error(status, error), 1);
            products.add(&product(details), 1);
        }
        let products = products.0.into_keys().collect();
        Self { models: Vec::from_iter(models.0), errors: Vec::from_iter(errors.0), products }
    }
}

/// The number of machines for each text that is not empty.
#[derive(Default)]
struct Sums(HashMap<SmolStr, u64>);

impl Sums {
    fn add(&mut self, text: &str, machines: u64) {
        if let Some(sum) = self.0.get_mut(text) {
            *sum += machines;
        } else if !text.is_empty() {
            self.0.insert(text.into(), machines);
        }
    }

    fn extend(&mut self, counts: &[(SmolStr, u64)]) {
        counts.iter().for_each(|(text, machines)| self.add(text, *machines));
    }

    fn sorted(self) -> BTreeMap<String, u64> {
        self.0.into_iter().map(|(text, machines)| (text.into(), machines)).collect()
    }
}

/// Empty for an exempt machine.
fn open_error<'a>(status: &str, error: &'a str) -> &'a str {
    let is_exempt = [Status::Exempt, Status::TemporarilyExempt].iter().any(|own| own.as_str() == status);
    if is_exempt { "" } else { error.trim() }
}

/// The manufacturer and the model as one folded text.
fn product(details: &[u8]) -> String {
    fold(&cells_at(*PRODUCT, details).concat())
}

fn read(details: &[u8]) -> [&str; 3] {
    cells_at(*IN_CENSUS, details)
}

/// `places` must be ascending.
fn cells_at<const N: usize>(places: [usize; N], details: &[u8]) -> [&str; N] {
    let mut cells = cells(details).enumerate();
    places.map(|wanted| cells.find(|(place, _)| *place == wanted).map_or("", |(_, cell)| cell))
}

fn places<const N: usize>(wanted: [&str; N], left_out: &[&str]) -> [usize; N] {
    let names = DETAILS.iter().map(|column| column.name).filter(|name| !left_out.contains(name));
    wanted.map(|wanted| names.clone().position(|name| name == wanted).expect("a column of the details"))
}
