//! Metrics as text.
//!
//! `prometheus-client` writes OpenMetrics 1.0, with correct escaping and suffixes. A client that does not ask
//! for that gets the older text format of Prometheus, which every tool reads. The two differ only in their
//! comments.

use std::fmt;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric, MetricEncoder, NoLabelSet, text};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::{ConstCounter, Counter};
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::metrics::info::Info;
use prometheus_client::registry::Registry;

use super::histogram::HistogramValues;

/// A metric and its current values.
#[derive(Debug, Clone, PartialEq)]
pub struct Metric {
    /// Lower-case letters, digits and underscores, with the unit at the end (`_seconds`, `_bytes`). Without
    /// the `_total` of a counter and the `_info` of an info, which are added.
    pub name: &'static str,
    /// One sentence without line breaks.
    pub help: &'static str,
    /// One for each set of labels.
    pub values: MetricValues,
}

/// The values of a metric, by type.
#[derive(Debug, Clone, PartialEq)]
pub enum MetricValues {
    /// Only grows while the process runs.
    Counter(Vec<Sample<u64>>),
    /// Goes up and down.
    Gauge(Vec<Sample<f64>>),
    /// Durations in buckets.
    Histogram(Vec<Sample<HistogramValues>>),
    /// Text that does not change while the process runs.
    Info(Vec<(&'static str, String)>),
}

/// One value of a metric.
#[derive(Debug, Clone, PartialEq)]
pub struct Sample<T> {
    /// Names and values. Of a small number of combinations: never a machine, a user or a key.
    pub labels: Vec<(&'static str, String)>,
    /// The value.
    pub value: T,
}

/// A list of metrics. Each is a name and a value, and its doc comment becomes the help text.
#[macro_export]
macro_rules! metric_list {
    ($($(#[doc = $help:literal])+ $name:ident = $value:expr;)*) => {
        vec![$($crate::metrics::Metric {
            name: stringify!($name),
            help: concat!($($help),+).trim(),
            values: $crate::metrics::MetricValues::from($value),
        }),*]
    };
}

impl MetricValues {
    /// A counter without labels.
    pub fn counter(value: u64) -> Self {
        Self::Counter(vec![Sample { labels: Vec::new(), value }])
    }

    /// A gauge with one value for each value of `label`.
    pub fn gauges<L: ToString>(label: &'static str, values: impl IntoIterator<Item = (L, f64)>) -> Self {
        let sample = |(of, value): (L, f64)| Sample { labels: vec![(label, of.to_string())], value };
        Self::Gauge(values.into_iter().map(sample).collect())
    }
}

/// A gauge without labels.
impl From<f64> for MetricValues {
    fn from(value: f64) -> Self {
        Self::Gauge(vec![Sample { labels: Vec::new(), value }])
    }
}

/// A float is exact up to 2^53, which no index, term or number of bytes reaches.
impl From<u64> for MetricValues {
    fn from(value: u64) -> Self {
        (value as f64).into()
    }
}

/// 1 for true.
impl From<bool> for MetricValues {
    fn from(value: bool) -> Self {
        u64::from(value).into()
    }
}

/// A gauge that is missing if there is no value.
impl<T: Into<Self>> From<Option<T>> for MetricValues {
    fn from(value: Option<T>) -> Self {
        value.map_or(Self::Gauge(Vec::new()), T::into)
    }
}

impl From<&Counter> for MetricValues {
    fn from(counter: &Counter) -> Self {
        Self::counter(counter.get())
    }
}

/// A text format for metrics.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TextFormat {
    /// OpenMetrics 1.0.
    OpenMetrics,
    /// The text format of Prometheus, 0.0.4.
    Prometheus,
}

impl TextFormat {
    /// The format for a request with this `Accept` header.
    pub fn accepted_by(accept: &str) -> Self {
        if accept.contains("application/openmetrics-text") { Self::OpenMetrics } else { Self::Prometheus }
    }

    /// Its media type.
    pub fn content_type(self) -> &'static str {
        match self {
            Self::OpenMetrics => "application/openmetrics-text; version=1.0.0; charset=utf-8",
            Self::Prometheus => "text/plain; version=0.0.4; charset=utf-8",
        }
    }
}

/// All `metrics` as text.
pub fn encode(metrics: Vec<Metric>, format: TextFormat) -> String {
    let mut registry = Registry::default();
    registry.register_collector(Box::new(Scrape(metrics)));
    let mut page = String::new();
    text::encode(&mut page, &registry).expect("writing to a string cannot fail");
    match format {
        TextFormat::OpenMetrics => page,
        TextFormat::Prometheus => without_openmetrics(&page),
    }
}

/// Converts OpenMetrics to the older format. There the comments include the suffixes of counters and infos,
/// and there is no end mark.
fn without_openmetrics(page: &str) -> String {
    let mut lines = String::with_capacity(page.len() + page.len() / 8);
    let mut help = None;
    for line in page.lines() {
        if let Some(text) = line.strip_prefix("# HELP ") {
            help = text.split_once(' ');
        } else if let Some((name, kind)) = line.strip_prefix("# TYPE ").and_then(|text| text.split_once(' '))
        {
            let (suffix, kind) = match kind {
                "counter" => ("_total", "counter"),
                "info" => ("_info", "gauge"),
                kind => ("", kind),
            };
            if let Some((_, text)) = help.take() {
                lines.push_str(&format!("# HELP {name}{suffix} {text}\n"));
            }
            lines.push_str(&format!("# TYPE {name}{suffix} {kind}\n"));
        } else if !line.starts_with('#') {
            lines.push_str(line);
            lines.push('\n');
        }
    }
    lines
}

/// The metrics of one scrape.
#[derive(Debug)]
struct Scrape(Vec<Metric>);

impl Collector for Scrape {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        for Metric { name, help, values } in &self.0 {
            match values {
                MetricValues::Counter(samples) => {
                    encode_samples(&mut encoder, name, help, samples, |value| ConstCounter::new(*value))?;
                }
                MetricValues::Gauge(samples) => {
                    encode_samples(&mut encoder, name, help, samples, |value| ConstGauge::new(*value))?;
                }
                MetricValues::Histogram(samples) => {
                    encode_samples(&mut encoder, name, help, samples, |value| Buckets(value.clone()))?;
                }
                MetricValues::Info(labels) => {
                    let info = Info::new(labels.clone());
                    info.encode(encoder.encode_descriptor(name, help, None, info.metric_type())?)?;
                }
            }
        }
        Ok(())
    }
}

/// Adapts a histogram to the library.
struct Buckets(HistogramValues);

impl EncodeMetric for Buckets {
    fn encode(&self, mut encoder: MetricEncoder<'_>) -> fmt::Result {
        encoder.encode_histogram::<NoLabelSet>(self.0.sum, self.0.count(), &self.0.buckets, None)
    }

    fn metric_type(&self) -> MetricType {
        MetricType::Histogram
    }
}

fn encode_samples<T, M: EncodeMetric>(
    encoder: &mut DescriptorEncoder<'_>,
    name: &str,
    help: &str,
    samples: &[Sample<T>],
    metric: impl Fn(&T) -> M,
) -> fmt::Result {
    let Some(first) = samples.first() else { return Ok(()) };
    let first_metric = metric(&first.value);
    let mut encoder = encoder.encode_descriptor(name, help, None, first_metric.metric_type())?;
    if samples.len() == 1 && first.labels.is_empty() {
        return first_metric.encode(encoder);
    }
    for Sample { labels, value } in samples {
        metric(value).encode(encoder.encode_family(labels)?)?;
    }
    Ok(())
}
