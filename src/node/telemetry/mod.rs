//! Logs: to standard error, as readable lines on a terminal and as JSON otherwise.
//!
//! Standard output is for results. Log lines contain ids and positions, never whole requests, so that no
//! secret gets into them (see [`Secret`](strongroom_values::secret::Secret)).
//!
//! All log lines of a request carry its [trace id](strongroom_protocol::metadata). Actions of people, refusals and new
//! leaders are logged at `info`, the routine of agents at `debug`.

use std::env::VarError;
use std::io::IsTerminal;
use std::sync::atomic::{AtomicUsize, Ordering};

use tracing::level_filters::LevelFilter;
use tracing::subscriber::Interest;
use tracing::{Metadata, Subscriber};
use tracing_subscriber::EnvFilter;
use tracing_subscriber::filter::{ParseError, dynamic_filter_fn};
use tracing_subscriber::fmt::MakeWriter;
use tracing_subscriber::layer::{Context, Layer, SubscriberExt};
use tracing_subscriber::util::{SubscriberInitExt, TryInitError};

/// The environment variable with the log filter, such as `debug` or `warn,openraft=info`.
pub const LOG_VARIABLE: &str = "STRONGROOM_LOG";

/// Limits for libraries whose `info` lines only interest their own developers. [`LOG_VARIABLE`] can raise
/// each by its name; a level without a name does not change them.
///
/// Three modules of openraft warn at each attempt that a member is unreachable or refuses, several times a
/// second. `raft/network/link.rs` logs the same once a minute. Filters for these modules need their full
/// names.
const QUIET: &str = "chunked_wal=warn,h2=warn,hyper=warn,openraft=warn,openraft::core::heartbeat=error,\
    openraft::engine::handler::replication_handler=error,openraft::replication=error,raft_log=warn,sled=warn";

/// The openraft module that logs an error when its core does not answer, which happens whenever a node stops.
const CORE_CALLS: &str = "openraft::raft::raft_inner";

/// Crates whose bare names are useful filters: they enable all log lines of the crate.
const CRATES: [&str; 12] = [
    "chunked_wal",
    "h2",
    "hyper",
    "openraft",
    "raft_log",
    "rustls",
    "sled",
    "strongroom",
    "tokio",
    "tonic",
    "tower",
    "tracing",
];

/// How many nodes of this process are stopping because they were told to.
static STOPPING: AtomicUsize = AtomicUsize::new(0);

/// The reason why logging could not be set up.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs, reason = "the messages describe them")]
pub enum TelemetryError {
    #[error("logging was set up twice. This is a bug: please report it")]
    AlreadyInitialized(#[source] TryInitError),
    #[error(
        "the environment variable {LOG_VARIABLE} has the invalid value {value:?}. Use a log level (error, \
         warn, info, debug, trace or off), or a list of target=level"
    )]
    Filter { value: String, source: ParseError },
    #[error(
        "the environment variable {LOG_VARIABLE} is not valid UTF-8. Set it to a log level, such as info"
    )]
    NotText,
}

/// The format of log lines.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Style {
    /// One JSON object per line.
    Json,
    /// One readable line per event, in colour unless `NO_COLOR` is set.
    Terminal,
}

/// Sets up logging for the whole process, at the level `default` (servers: info, commands: warn) unless
/// [`LOG_VARIABLE`] changes it.
///
/// # Errors
/// [`TelemetryError::Filter`] or [`TelemetryError::NotText`] if the variable is wrong,
/// [`TelemetryError::AlreadyInitialized`] on a second call.
pub fn init(default: LevelFilter) -> Result<(), TelemetryError> {
    let asked = match std::env::var(LOG_VARIABLE) {
        Ok(asked) => Some(asked),
        Err(VarError::NotPresent) => None,
        Err(VarError::NotUnicode(_)) => return Err(TelemetryError::NotText),
    };
    let style = if std::io::stderr().is_terminal() { Style::Terminal } else { Style::Json };
    subscriber(filter(default, asked.as_deref())?, style, std::io::stderr, &STOPPING)
        .try_init()
        .map_err(TelemetryError::AlreadyInitialized)?;
    for word in unknown_words(asked.as_deref().unwrap_or_default()) {
        tracing::warn!(
            "{LOG_VARIABLE}: {word:?} is no level (error, warn, info, debug, trace, off), so it is taken for the name of a \
             module; it changes nothing if there is no such module"
        );
    }
    Ok(())
}

/// Words of the filter that are neither a level nor a module of a known crate.
fn unknown_words(asked: &str) -> Vec<&str> {
    let is_module = |word: &str| {
        word.starts_with("strongroom_") || CRATES.contains(&word.split("::").next().unwrap_or(word))
    };
    let words =
        asked.split(',').map(str::trim).filter(|word| !word.is_empty() && !word.contains(['=', '[', ']']));
    words.filter(|word| word.parse::<LevelFilter>().is_err() && !is_module(word)).collect()
}

/// Marks a node as stopping because it was told to, until it is dropped.
#[derive(Debug)]
pub struct OrderlyStop(&'static AtomicUsize);

/// Hides openraft's errors about a core that does not answer, because the node was told to stop. Errors are
/// for faults.
pub fn orderly_stop() -> OrderlyStop {
    OrderlyStop::counted_by(&STOPPING)
}

impl OrderlyStop {
    fn counted_by(stopping: &'static AtomicUsize) -> Self {
        stopping.fetch_add(1, Ordering::Relaxed);
        Self(stopping)
    }
}

impl Drop for OrderlyStop {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

fn filter(default: LevelFilter, asked: Option<&str>) -> Result<EnvFilter, TelemetryError> {
    // A later directive for the same target replaces an earlier one, so the user's come last.
    let asked = asked.map(str::trim).filter(|asked| !asked.is_empty());
    let directives = asked.map_or(QUIET.to_owned(), |asked| format!("{QUIET},{asked}"));
    EnvFilter::builder()
        .parse(format!("{default},{directives}"))
        .map_err(|source| TelemetryError::Filter { value: asked.unwrap_or_default().to_owned(), source })
}

fn subscriber<W>(
    filter: EnvFilter,
    style: Style,
    writer: W,
    stopping: &'static AtomicUsize,
) -> Box<dyn Subscriber + Send + Sync>
where
    W: for<'w> MakeWriter<'w> + Send + Sync + 'static,
{
    let builder = tracing_subscriber::fmt().with_env_filter(filter).with_writer(writer);
    match style {
        Style::Json => {
            let lines = builder.json().flatten_event(true).with_span_list(false).finish();
            Box::new(lines.with(hide_core_errors_while(stopping)))
        }
        Style::Terminal => Box::new(builder.compact().finish().with(hide_core_errors_while(stopping))),
    }
}

/// Hides openraft's errors about its core while `stopping` is above zero. Only events of that module are
/// checked one by one; for all others the decision is cached.
fn hide_core_errors_while<S: Subscriber>(stopping: &'static AtomicUsize) -> impl Layer<S> + Send + Sync {
    let is_logged = move |event: &Metadata<'_>, _: &Context<'_, S>| {
        event.target() != CORE_CALLS || stopping.load(Ordering::Relaxed) == 0
    };
    dynamic_filter_fn(is_logged).with_callsite_filter(|event| match event.target() {
        CORE_CALLS => Interest::sometimes(),
        _ => Interest::always(),
    })
}

#[cfg(test)]
mod tests {
    use std::io;
    use std::sync::{Arc, Mutex};

    use super::*;

    #[derive(Clone, Default)]
    struct Captured(Arc<Mutex<Vec<u8>>>);

    impl io::Write for Captured {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.0.lock().unwrap().write(bytes)
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    /// The log of a few events with the filter `asked`.
    fn logged(default: LevelFilter, asked: Option<&str>, style: Style) -> String {
        let captured = Captured::default();
        let writer = captured.clone();
        let filter = filter(default, asked).unwrap();
        tracing::subscriber::with_default(
            subscriber(filter, style, move || writer.clone(), &STOPPING),
            || {
                tracing::debug!("ours-debug");
                tracing::info!(index = 7, "ours-info");
                tracing::warn!("ours-warn");
                tracing::info!(target: "openraft::engine", "openraft-info");
                tracing::warn!(target: "openraft::replication", "member-away");
                tracing::warn!(target: "sled::pagecache", "sled-warn");
            },
        );
        let bytes = captured.0.lock().unwrap().clone();
        String::from_utf8(bytes).unwrap()
    }

    fn messages(text: &str) -> Vec<&str> {
        let all = ["ours-debug", "ours-info", "ours-warn", "openraft-info", "member-away", "sled-warn"];
        all.into_iter().filter(|message| text.contains(message)).collect()
    }

    #[test]
    fn libraries_stay_quiet_unless_named() {
        let cases: [(LevelFilter, Option<&str>, &[&str]); 8] = [
            (LevelFilter::INFO, None, &["ours-info", "ours-warn", "sled-warn"]),
            (LevelFilter::INFO, Some(" "), &["ours-info", "ours-warn", "sled-warn"]),
            (LevelFilter::WARN, None, &["ours-warn", "sled-warn"]),
            (LevelFilter::INFO, Some("debug"), &["ours-debug", "ours-info", "ours-warn", "sled-warn"]),
            (
                LevelFilter::INFO,
                Some("openraft=info"),
                &["ours-info", "ours-warn", "openraft-info", "sled-warn"],
            ),
            (LevelFilter::INFO, Some("off,openraft::replication=warn"), &["member-away", "sled-warn"]),
            (LevelFilter::INFO, Some("off,sled=off"), &[]),
            (LevelFilter::INFO, Some("error,openraft=info"), &["openraft-info", "sled-warn"]),
        ];
        for (default, asked, expected) in cases {
            assert_eq!(messages(&logged(default, asked, Style::Json)), expected, "{default} {asked:?}");
        }
    }

    #[test]
    fn a_filter_selects_the_lines_of_a_module_or_of_all_our_crates() {
        for (asked, expected) in [
            ("strongroom=debug", "task leader operation peer flush round command"),
            ("strongroom_node::raft=debug", "task leader"),
            ("strongroom_node::raft::maintenance=off,strongroom_node::raft=debug", "leader"),
            ("strongroom_cli=debug", "command"),
            ("strongroom_node::service=debug", "operation"),
        ] {
            let captured = Captured::default();
            let (writer, filter) = (captured.clone(), filter(LevelFilter::OFF, Some(asked)).unwrap());
            let subscriber = subscriber(filter, Style::Json, move || writer.clone(), &STOPPING);
            tracing::subscriber::with_default(subscriber, || {
                tracing::debug!(target: "strongroom_node::raft::maintenance::reseal", "task");
                tracing::debug!(target: "strongroom_node::raft::consensus::leader", "leader");
                tracing::debug!(target: "strongroom_node::service::escrow", "operation");
                tracing::debug!(target: "strongroom_node::grpc::peer", "peer");
                tracing::debug!(target: "strongroom_store::flusher", "flush");
                tracing::debug!(target: "strongroom_agent::round", "round");
                tracing::debug!(target: "strongroom_cli::server", "command");
            });
            let bytes = captured.0.lock().unwrap().clone();
            let lines = serde_json::Deserializer::from_slice(&bytes).into_iter::<serde_json::Value>();
            let said: Vec<_> =
                lines.map(|line| line.unwrap()["message"].as_str().unwrap().to_owned()).collect();
            assert_eq!(said.join(" "), expected, "{asked}");
        }
    }

    #[test]
    fn json_lines_have_the_fields_on_top() {
        let text = logged(LevelFilter::INFO, None, Style::Json);
        let lines: Vec<serde_json::Value> =
            text.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
        assert_eq!(lines.len(), 3);
        assert_eq!(lines[0]["message"], "ours-info");
        assert_eq!(lines[0]["index"], 7);
        assert_eq!(lines[0]["level"], "INFO");
        assert!(lines[0]["timestamp"].is_string() && lines[0]["target"].is_string());
    }

    #[test]
    fn on_a_terminal_every_event_is_one_line() {
        let text = logged(LevelFilter::INFO, None, Style::Terminal);
        assert_eq!(text.lines().count(), 3, "{text}");
        assert!(text.contains("ours-info") && text.contains('7'), "{text}");
    }

    #[test]
    fn core_errors_are_hidden_while_a_node_stops() {
        // A counter of its own: nodes of other tests stop meanwhile.
        static STOPS: AtomicUsize = AtomicUsize::new(0);
        let captured = Captured::default();
        let writer = captured.clone();
        let filter = filter(LevelFilter::INFO, None).unwrap();
        let subscriber = subscriber(filter, Style::Json, move || writer.clone(), &STOPS);
        tracing::subscriber::with_default(subscriber, || {
            let say = |what: &str| tracing::error!(target: CORE_CALLS, "{what}");
            say("core-before");
            let stopping = OrderlyStop::counted_by(&STOPS);
            say("core-stopping");
            tracing::error!("ours-stopping");
            drop(stopping);
            say("core-after");
        });
        let text = String::from_utf8(captured.0.lock().unwrap().clone()).unwrap();
        for (message, is_logged) in
            [("core-before", true), ("core-stopping", false), ("ours-stopping", true), ("core-after", true)]
        {
            assert_eq!(text.contains(message), is_logged, "{message}: {text}");
        }
    }

    #[test]
    fn a_word_that_is_no_level_is_noticed() {
        for (asked, expected) in [
            ("loud", &["loud"][..]),
            ("debug, verbose,openraft=info", &["verbose"]),
            ("", &[]),
            ("WARN,openraft::core,strongroom,strongroom_store::log,sled=off,[span]=info", &[]),
        ] {
            assert_eq!(unknown_words(asked), expected, "{asked}");
        }
    }

    #[test]
    fn a_filter_that_does_not_parse_is_refused_with_its_value() {
        let refused = filter(LevelFilter::INFO, Some("openraft=loud")).unwrap_err().to_string();
        assert!(refused.contains(LOG_VARIABLE) && refused.contains("openraft=loud"), "{refused}");
    }
}
