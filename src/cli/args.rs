//! Flags and values that several commands take.

use clap::Args;
use clap::builder::{PossibleValuesParser, TypedValueParser};
use strongroom_protocol::proto::Consistency;
use strongroom_values::ids::{Invalid, Timestamp};

/// The state that answers a read.
#[derive(Debug, Args)]
pub(super) struct ConsistencyArgs {
    /// With `local`, the nearest node answers from its own data, which may be slightly behind. With `quorum`,
    /// the answer includes every change that the cluster has acknowledged.
    #[arg(long, value_parser = consistency(), default_value = "local")]
    pub(super) consistency: Consistency,
}

fn consistency() -> impl TypedValueParser<Value = Consistency> {
    let named = |name: String| if name == "quorum" { Consistency::Quorum } else { Consistency::Local };
    PossibleValuesParser::new(["local", "quorum"]).map(named)
}

/// How fresh the answer to a read must be.
#[derive(Debug, Args)]
pub(super) struct ReadArgs {
    #[command(flatten)]
    state: ConsistencyArgs,
    /// Wait until the answering node has applied this log index. Receipts and other results contain such an
    /// index.
    #[arg(long, value_name = "INDEX", default_value_t = 0)]
    pub(super) min_index: u64,
}

impl ReadArgs {
    /// The consistency, as messages have it.
    pub(super) fn consistency(&self) -> i32 {
        self.state.consistency.into()
    }
}

/// Parses a moment, or a day, which stands for its beginning.
pub(super) fn time(text: &str) -> Result<Timestamp, Invalid> {
    let day = text.len() == "2030-01-31".len();
    let parsed: Result<Timestamp, _> = if day { format!("{text}T00:00:00Z").parse() } else { text.parse() };
    parsed.map_err(|_| {
        Invalid::new("time", "a date such as 2030-01-31, or a time such as 2030-01-31T12:00:00Z")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_is_a_moment_or_a_day() {
        assert_eq!(time("1970-01-02").unwrap(), Timestamp(86_400_000));
        assert_eq!(time("1970-01-01T01:00:00+01:00").unwrap(), Timestamp(0));
        for bad in ["", "yesterday", "2030-13-01", "2030-01-31 12:00", "1969-12-31", "12"] {
            assert_eq!(time(bad).unwrap_err().field, "time", "{bad}");
        }
    }
}
