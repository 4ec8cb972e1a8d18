//! Counters with one label that has a fixed set of values.

use std::marker::PhantomData;
use std::sync::Arc;

use prometheus_client::metrics::counter::Counter;

use super::text::{MetricValues, Sample};

/// A label with a fixed set of values.
pub trait Label: Copy + 'static {
    /// The name of the label.
    const NAME: &'static str;
    /// All values.
    const ALL: &'static [Self];

    /// The value in a metric.
    fn as_str(self) -> &'static str;

    /// The index in [`Label::ALL`].
    fn index(self) -> usize;
}

/// Counters, one for each value of a label. Clones share them.
#[derive(Debug, Clone)]
pub struct Counters<L>(Arc<[Counter]>, PhantomData<L>);

impl<L: Label> Default for Counters<L> {
    fn default() -> Self {
        Self(L::ALL.iter().map(|_| Counter::default()).collect(), PhantomData)
    }
}

impl<L: Label> Counters<L> {
    /// Adds one.
    pub fn count(&self, value: L) {
        self.0[value.index()].inc();
    }

    /// The count so far.
    pub fn counted(&self, value: L) -> u64 {
        self.0[value.index()].get()
    }
}

impl<L: Label> From<&Counters<L>> for MetricValues {
    fn from(counters: &Counters<L>) -> Self {
        // All of them, from zero: Prometheus sees no increase in a series that appears with its first event.
        let samples = L::ALL.iter().map(|value| Sample {
            labels: vec![(L::NAME, value.as_str().to_owned())],
            value: counters.counted(*value),
        });
        Self::Counter(samples.collect())
    }
}

/// Defines an enum that is a [`Label`]: its name, and the text of each value.
#[macro_export]
macro_rules! label {
    ($(#[$doc:meta])* $type:ident, $name:literal { $($(#[$variant_doc:meta])* $variant:ident = $text:literal,)* }) => {
        $(#[$doc])*
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum $type {
            $($(#[$variant_doc])* $variant,)*
        }

        impl $crate::metrics::Label for $type {
            const NAME: &'static str = $name;
            const ALL: &'static [Self] = &[$(Self::$variant,)*];

            fn as_str(self) -> &'static str {
                match self {
                    $(Self::$variant => $text,)*
                }
            }

            fn index(self) -> usize {
                self as usize
            }
        }
    };
}
