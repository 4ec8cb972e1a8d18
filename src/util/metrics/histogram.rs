//! A histogram of durations without a lock.
//!
//! The histogram of `prometheus-client` holds a mutex while it is scraped, which would delay the code that it
//! measures.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use super::text::{MetricValues, Sample};

/// Upper bounds of the buckets, in microseconds, for durations from microseconds to seconds.
const SHORT_MICROS: [u64; 18] = [
    10, 25, 50, 100, 250, 500, 1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000,
    1_000_000, 2_500_000, 5_000_000,
];
/// The same for durations from milliseconds to minutes.
const LONG_MICROS: [u64; 13] = [
    1_000,
    5_000,
    25_000,
    100_000,
    250_000,
    1_000_000,
    2_500_000,
    5_000_000,
    15_000_000,
    30_000_000,
    60_000_000,
    300_000_000,
    900_000_000,
];

/// A histogram of durations. Clones share it.
#[derive(Debug, Clone)]
pub struct Histogram(Arc<HistogramCells>);

#[derive(Debug)]
struct HistogramCells {
    bounds_micros: &'static [u64],
    /// One for each bound, and one for longer durations.
    buckets: Box<[AtomicU64]>,
    /// Wraps after 584 years.
    sum_nanos: AtomicU64,
}

/// The content of a histogram at one moment.
#[derive(Debug, Clone, PartialEq)]
pub struct HistogramValues {
    /// The sum of all durations, in seconds.
    pub sum: f64,
    /// The upper bound of each bucket, in seconds, and its count. The last bound is infinity.
    pub buckets: Vec<(f64, u64)>,
}

impl HistogramValues {
    /// The number of durations.
    pub fn count(&self) -> u64 {
        self.buckets.iter().map(|(_, count)| count).sum()
    }
}

impl Histogram {
    /// For operations of microseconds to seconds: a write, a request.
    pub fn of_short_times() -> Self {
        Self::with_bounds(&SHORT_MICROS)
    }

    /// For operations of milliseconds to minutes: a snapshot.
    pub fn of_long_times() -> Self {
        Self::with_bounds(&LONG_MICROS)
    }

    fn with_bounds(bounds_micros: &'static [u64]) -> Self {
        let buckets = (0..=bounds_micros.len()).map(|_| AtomicU64::new(0)).collect();
        Self(Arc::new(HistogramCells { bounds_micros, buckets, sum_nanos: AtomicU64::new(0) }))
    }

    /// Adds a duration: two atomic additions.
    pub fn observe(&self, took: Duration) {
        let nanos = u64::try_from(took.as_nanos()).unwrap_or(u64::MAX);
        let bucket = self.0.bounds_micros.partition_point(|micros| micros * 1_000 < nanos);
        self.0.buckets[bucket].fetch_add(1, Ordering::Relaxed);
        self.0.sum_nanos.fetch_add(nanos, Ordering::Relaxed);
    }

    /// The content now. A duration that is being added may be in the sum only, or in the count only.
    pub fn observed(&self) -> HistogramValues {
        let bounds = self.0.bounds_micros.iter().map(|micros| *micros as f64 / 1e6);
        let counts = self.0.buckets.iter().map(|count| count.load(Ordering::Relaxed));
        HistogramValues {
            sum: self.0.sum_nanos.load(Ordering::Relaxed) as f64 / 1e9,
            buckets: bounds.chain([f64::INFINITY]).zip(counts).collect(),
        }
    }
}

impl Default for Histogram {
    fn default() -> Self {
        Self::of_short_times()
    }
}

impl From<&Histogram> for MetricValues {
    fn from(histogram: &Histogram) -> Self {
        Self::Histogram(vec![Sample { labels: Vec::new(), value: histogram.observed() }])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_is_counted_in_the_first_bucket_that_holds_it() {
        let histogram = Histogram::of_short_times();
        for micros in [0, 10, 11, 1_000, 10_000_000] {
            histogram.observe(Duration::from_micros(micros));
        }
        let observed = histogram.observed();
        let counted: Vec<_> = observed.buckets.iter().filter(|(_, count)| *count > 0).copied().collect();
        assert_eq!(counted, [(0.000_01, 2), (0.000_025, 1), (0.001, 1), (f64::INFINITY, 1)]);
        assert_eq!(observed.count(), 5);
        assert!((observed.sum - 10.001_021).abs() < 1e-9, "{}", observed.sum);
    }
}
