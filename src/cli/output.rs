//! Printing: results to standard output, everything else to standard error, in the requested format.

use std::io::{self, IsTerminal, Write};
use std::path::Path;

use clap::ValueEnum;
use comfy_table::{CellAlignment, ContentArrangement, Table};
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use serde::ser::{Error as _, Serialize, Serializer};
use strongroom_protocol::proto;
use strongroom_values::ids::{Identity, Role, Timestamp};
use strongroom_values::secrets::check_is_none;

use super::failure::Failure;

/// Columns of a terminal.
pub(super) const WIDTH: usize = 80;
/// A node that has not seen a quorum for this long is no longer described as in contact with one.
const IN_CONTACT_MAX_MS: u64 = 10_000;

/// How results are printed.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, ValueEnum)]
pub enum OutputFormat {
    /// Text and tables for people to read.
    #[default]
    Table,
    /// One JSON document, for scripts.
    Json,
}

/// Serialises its content with sorted keys. That takes ten times its memory meanwhile, so wrap each item of a long list.
pub struct Sorted<T>(pub T);

impl<T: Serialize> Serialize for Sorted<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serde_json::to_value(&self.0).map_err(S::Error::custom)?.serialize(serializer)
    }
}

/// Prints results, notes and failures.
#[derive(Debug, Clone, Copy)]
pub struct Printer {
    format: OutputFormat,
}

impl Printer {
    /// A printer for `format`.
    pub fn new(format: OutputFormat) -> Self {
        Self { format }
    }

    /// The format in use.
    pub fn format(self) -> OutputFormat {
        self.format
    }

    /// Prints a result: `document` as JSON with sorted keys, or `text` for people.
    pub fn result(self, document: &impl Serialize, text: impl FnOnce() -> String) -> Result<(), Failure> {
        self.record(&Sorted(document), text)
    }

    /// As [`Printer::result`], with the keys of `document` in the order of its fields.
    pub fn record(self, document: &impl Serialize, text: impl FnOnce() -> String) -> Result<(), Failure> {
        match self.format {
            OutputFormat::Json => {
                let encoded = serde_json::to_string_pretty(document);
                line(&encoded.map_err(|error| {
                    Failure::failed(format!(
                        "cannot format the result as JSON: {error}. Try again without --output json"
                    ))
                })?)
            }
            OutputFormat::Table => line(&text()),
        }
    }

    /// Prints a remark on standard error.
    pub fn note(self, text: &str) {
        // A command does not fail because nobody reads its remarks.
        let _ = writeln!(io::stderr().lock(), "{text}");
    }

    /// Reports a failure on standard error.
    pub fn failure(self, failure: &Failure) {
        self.note(&failure.render(self.format));
    }

    /// Whether standard error is a terminal, so that a person may be reading it.
    pub fn is_watched(self) -> bool {
        io::stderr().is_terminal()
    }

    /// A progress bar on standard error, hidden unless it is a terminal. It disappears when it is dropped.
    pub(super) fn progress_bar(self, length: Option<u64>, template: &str) -> ProgressBar {
        let target =
            if self.is_watched() { ProgressDrawTarget::stderr() } else { ProgressDrawTarget::hidden() };
        let bar = ProgressBar::with_draw_target(length, target);
        match ProgressStyle::with_template(template) {
            Ok(style) => bar.with_style(style),
            Err(_) => bar,
        }
    }
}

/// Prints `text` and a line end on standard output. A reader that closed it early is not an error.
pub fn line(text: &str) -> Result<(), Failure> {
    let mut stdout = io::stdout().lock();
    let written = stdout
        .write_all(text.as_bytes())
        .and_then(|()| stdout.write_all(b"\n"))
        .and_then(|()| stdout.flush());
    has_reader(written).map(drop)
}

/// Whether standard output still has a reader, from the result of a write. That it has none is not an error.
pub(super) fn has_reader(written: io::Result<()>) -> Result<bool, Failure> {
    match written {
        Ok(()) => Ok(true),
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(false),
        Err(error) => Err(Failure::failed(format!(
            "cannot write to standard output: {error}. If it is redirected to a file, check the free disk \
             space"
        ))),
    }
}

/// A table without a frame. Cells are never wrapped, so that values can be copied whole. The columns whose
/// positions are in `numbers` are aligned to the right.
pub fn table(header: &[&str], numbers: &[usize], rows: Vec<Vec<String>>) -> String {
    let mut table = Table::new();
    table.set_content_arrangement(ContentArrangement::Disabled);
    table.load_style(comfy_table::presets::NOTHING);
    table.set_header(header.to_vec());
    table.add_rows(rows);
    let last = header.len().saturating_sub(1);
    for (number, column) in table.column_iter_mut().enumerate() {
        column.set_padding((0, if number == last { 0 } else { 2 }));
        if numbers.contains(&number) {
            column.set_cell_alignment(CellAlignment::Right);
        }
    }
    let lines: Vec<String> = table.lines().map(|line| line.trim_end().to_owned()).collect();
    lines.join("\n")
}

/// A cell of a table: `-` stands for nothing.
pub fn cell(value: Option<impl ToString>) -> String {
    value.map_or_else(|| "-".to_owned(), |value| value.to_string())
}

/// Names and values, a pair on each line. Further lines of a value are indented like its first.
pub fn facts(pairs: &[(&str, String)]) -> String {
    let width = pairs.iter().map(|(name, _)| name.len()).max().unwrap_or(0);
    let indent = format!("\n{:width$}  ", "");
    let lines = pairs.iter().map(|(name, value)| format!("{name:width$}  {}", value.replace('\n', &indent)));
    lines.collect::<Vec<_>>().join("\n")
}

/// `text` after `label`, wrapped between words at 80 columns, with further lines indented to the end of the
/// label.
pub fn wrapped(label: &str, text: &str) -> String {
    let indent = label.chars().count();
    let (mut lines, mut used) = (label.to_owned(), indent);
    for word in unbroken_words(text) {
        let length = word.chars().count();
        if used > indent && used + 1 + length > WIDTH {
            lines.push('\n');
            lines.push_str(&" ".repeat(indent));
            used = indent;
        } else if used > indent {
            lines.push(' ');
            used += 1;
        }
        lines.push_str(word);
        used += length;
    }
    lines
}

/// The words of `text`. A command with a quoted value counts as one, because a line break would change that value.
fn unbroken_words(text: &str) -> impl Iterator<Item = &str> {
    let is_kept = |span: &str| span.starts_with("strongroom ") && span.contains(['"', '\'']);
    let (mut spans, mut is_in_command) = (text.split('`').skip(1), false);
    let is_break = move |letter: char| {
        if letter == '`' {
            is_in_command = spans.next().is_some_and(is_kept);
        }
        letter.is_whitespace() && !is_in_command
    };
    text.split(is_break).filter(|word| !word.is_empty())
}

/// How fresh an answer is, on one line.
pub fn freshness(freshness: Option<&proto::Freshness>) -> String {
    let Some(freshness) = freshness else {
        return "the node did not say how current this answer is".to_owned();
    };
    let proto::Freshness { node, consistency, leader_known, quorum_age_ms, .. } = freshness;
    match (consistency.as_str(), *quorum_age_ms) {
        ("quorum", _) => format!("answered by node {node}; up to date"),
        ("local", Some(..IN_CONTACT_MAX_MS)) if *leader_known => {
            format!("answered by node {node} from its own copy; it is in contact with a quorum")
        }
        (_, Some(ms)) => format!("answered by node {node}; may be out of date: no quorum for {}", age(ms)),
        (_, None) => format!("answered by node {node}; may be out of date: no quorum since it started"),
    }
}

/// A number with the words that agree with it: `1 key was` or `2 keys were`.
pub(super) fn counted(count: impl ToString, one: &str, many: &str) -> String {
    let count = count.to_string();
    format!("{count} {}", if count == "1" { one } else { many })
}

/// A time for people: `2030-01-31 12:00 UTC`. Receipts, audit records and JSON keep the exact time.
pub(super) fn minute(milliseconds: u64) -> String {
    Timestamp(milliseconds).minute()
}

/// As [`minute`], for a time in RFC 3339.
pub(super) fn minute_of(time: &str) -> String {
    format!("{:.16} UTC", time.replace('T', " "))
}

/// An identity for people: `alice (officer)` or `node 2`. Any other text stays as it is.
pub(super) fn who(identity: &str) -> String {
    match identity.parse::<Identity>() {
        Ok(Identity { role: Role::Node, name, .. }) => format!("node {name}"),
        Ok(Identity { role, name, .. }) => format!("{name} ({role})"),
        Err(_) => identity.to_owned(),
    }
}

/// The usual term for a state whose released name, which JSON keeps, is hard to understand.
pub(super) fn term(state: &str) -> &str {
    match state {
        "alone" => "trusted",
        "disputed" => "conflicting",
        "lapsed" => "expired",
        "proved" => "verified",
        "released" => "offboarded",
        "unproved" => "unverified",
        other => other,
    }
}

/// A length of time, rounded down to one unit.
pub(super) fn age(milliseconds: u64) -> String {
    match milliseconds / 1_000 {
        seconds @ ..120 => format!("{seconds} s"),
        seconds @ ..7_200 => format!("{} min", seconds / 60),
        seconds @ ..172_800 => format!("{} hours", seconds / 3_600),
        seconds => format!("{} days", seconds / 86_400),
    }
}

/// A path for an error message, unless it may be a recovery key that was typed in its place.
pub fn shown_path(path: &Path) -> String {
    let text = path.display().to_string();
    if check_is_none("", &text).is_ok() { text } else { "the file".to_owned() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_is_broken_between_words_and_goes_on_under_its_text() {
        let text = wrapped("label  ", &"nine char ".repeat(9));
        let lines: Vec<&str> = text.lines().collect();
        assert_eq!(lines.len(), 2, "{text}");
        assert!(lines[0].starts_with("label  nine char") && lines[1].starts_with("       nine"), "{text}");
        assert!(lines.iter().all(|line| line.len() <= WIDTH), "{text}");
        let long = "x".repeat(100);
        assert_eq!(wrapped("a ", &long), format!("a {long}"), "a word stays whole");
    }

    #[test]
    fn a_command_with_a_quoted_value_stays_on_one_line() {
        let command = format!("`strongroom salvage \"/old  {}\"`,", "disk ".repeat(20));
        assert_eq!(
            wrapped("", &format!("Run {command} and wait")),
            format!(
                "Run
{command}
and wait"
            )
        );
    }

    #[test]
    fn a_table_has_no_frame_and_wraps_nothing() {
        let long = "x".repeat(120);
        let rows = vec![vec!["1".to_owned(), long.clone()], vec!["22".to_owned(), "b".to_owned()]];
        let text = table(&["N", "WHAT"], &[0], rows);
        assert_eq!(text, format!(" N  WHAT\n 1  {long}\n22  b"));
    }

    #[test]
    fn an_identity_is_shown_as_name_and_role() {
        assert_eq!(who("spiffe://acme/officer/alice"), "alice (officer)");
        assert_eq!(who("spiffe://acme/node/2"), "node 2");
        assert_eq!(who("import"), "import");
    }

    #[test]
    fn facts_stand_in_columns() {
        assert_eq!(facts(&[("a", "1".into()), ("long", "2\n3".into())]), "a     1\nlong  2\n      3");
    }

    #[test]
    fn freshness_takes_one_line_and_claims_no_more_than_the_node_did() {
        let mut answer = proto::Freshness {
            node: 2,
            consistency: "degraded".into(),
            applied: 12_345_678,
            term: 7,
            leader_known: false,
            quorum_age_ms: None,
        };
        let text = freshness(Some(&answer));
        assert_eq!(text, "answered by node 2; may be out of date: no quorum since it started");
        answer.quorum_age_ms = Some(86_400_000);
        assert!(freshness(Some(&answer)).ends_with("may be out of date: no quorum for 24 hours"));
        (answer.consistency, answer.leader_known) = ("local".into(), true);
        assert!(freshness(Some(&answer)).contains("may be out of date"));
        answer.quorum_age_ms = Some(40);
        assert!(freshness(Some(&answer)).ends_with("its own copy; it is in contact with a quorum"));
        answer.consistency = "quorum".into();
        assert_eq!(freshness(Some(&answer)), "answered by node 2; up to date");
    }
}
