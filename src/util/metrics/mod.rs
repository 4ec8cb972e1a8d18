//! Counters, gauges and histograms that never take a lock, and their text formats.

mod histogram;
mod labels;
mod text;

pub use histogram::{Histogram, HistogramValues};
pub use labels::{Counters, Label};
pub use prometheus_client::metrics::counter::Counter;
pub use prometheus_client::metrics::gauge::Gauge;
pub use text::{Metric, MetricValues, Sample, TextFormat, encode};
