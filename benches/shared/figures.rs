//! The figures of the runs of a closed loop, and their medians.

use crate::load::Run;

/// The name of the measured build.
pub const OURS: &str = "strongroom";

/// The number of writes to which processor time refers.
const WRITES: f64 = 1_000.0;

/// The figures of one run, or the median of each over several.
#[derive(Debug, Clone, Copy)]
pub struct Figures {
    /// Answered requests per second.
    pub rate: f64,
    /// Milliseconds.
    pub p50: f64,
    pub p99: f64,
    /// Seconds of processor time per 1,000 writes, of the system and of the load.
    pub cpu: Option<f64>,
    pub own_cpu: f64,
    /// Disk flushes per write.
    pub flushes: Option<f64>,
    /// Failed requests.
    pub failed: u64,
}

impl Figures {
    pub fn of(run: &Run) -> Self {
        let count = run.times.len() as f64;
        let ms = |quantile| run.times.value_at_quantile(quantile) as f64 / 1_000.0;
        let per_write = |value: f64| if count > 0.0 { value / count } else { f64::NAN };
        Self {
            rate: count / run.took.as_secs_f64(),
            p50: ms(0.5),
            p99: ms(0.99),
            cpu: run.used.cpu.map(|seconds| per_write(seconds) * WRITES),
            own_cpu: per_write(run.used.own_cpu) * WRITES,
            flushes: run.used.flushes.map(|flushes| per_write(flushes as f64)),
            failed: run.failed,
        }
    }

    /// The median of each figure; `None` without runs.
    pub fn median(of: &[Self]) -> Option<Self> {
        let median_of = |figure: fn(&Self) -> Option<f64>| median(of.iter().filter_map(figure).collect());
        Some(Self {
            rate: median_of(|figures| Some(figures.rate))?,
            p50: median_of(|figures| Some(figures.p50))?,
            p99: median_of(|figures| Some(figures.p99))?,
            cpu: median_of(|figures| figures.cpu),
            own_cpu: median_of(|figures| Some(figures.own_cpu))?,
            flushes: median_of(|figures| figures.flushes),
            failed: of.iter().map(|figures| figures.failed).sum(),
        })
    }
}

/// The median; `None` without values.
pub fn median(mut of: Vec<f64>) -> Option<f64> {
    of.sort_by(f64::total_cmp);
    let middle = of.len() / 2;
    let upper = of.get(middle)?;
    Some(if of.len().is_multiple_of(2) { f64::midpoint(of[middle - 1], *upper) } else { *upper })
}
