//! `strongroom audit list`: records of the audit trail, the newest first.

use std::fmt::Write as _;

use clap::Args;
use serde::Serialize;
use serde_json::Value;
use strongroom_domain::audit::EventKind;
use strongroom_domain::audit::facts::{AnsweredBy, AuditOutcome};
use strongroom_domain::keys::prefix;
use strongroom_protocol::{proto, wording};
use strongroom_values::ids::{Invalid, MachineId, Timestamp};

use crate::args::{ReadArgs, time};
use crate::output::{freshness, table};
use crate::{Failure, Global, Printer};

/// Most records of one response.
const LIMIT_MAX: i64 = 1_000;
/// Width of the last column: the table then fits in 80 columns, with record numbers up to ten million.
const WIDTH: usize = 48;
/// Details of a decision without a quorum that are hidden: they repeat the record's own fields, or only nodes
/// use them.
const NOT_SHOWN: [&str; 5] = ["at", "by", "knowledge", "request", "source"];
/// The detail with the position of such a decision in the node's journal.
const PLACE: &str = "place";
/// Most machines that are shown of one record of an import.
const MACHINES_SHOWN_MAX: usize = 5;

#[derive(Debug, Args)]
pub(crate) struct ListCommand {
    /// Only records from this time on, such as 2030-01-31 (UTC) or 2030-01-31T12:00:00Z.
    #[arg(long, value_name = "TIME", value_parser = time)]
    since: Option<Timestamp>,
    /// Only records before this time.
    #[arg(long, value_name = "TIME", value_parser = time)]
    until: Option<Timestamp>,
    /// Only actions by this person or service. Give a name, ROLE/NAME or a full SPIFFE ID, in upper or lower
    /// case.
    #[arg(long, value_name = "WHO")]
    actor: Option<String>,
    /// Only records about this computer.
    #[arg(long, value_name = "ID", value_parser = MachineId::called)]
    machine: Option<MachineId>,
    /// Only records about this key. Give its ID, or at least the first 8 digits.
    #[arg(long, value_name = "PREFIX", value_parser = key_id)]
    key_id: Option<String>,
    /// Only records about this end user. A name without a domain matches in every domain.
    #[arg(long, value_name = r"DOMAIN\NAME")]
    user: Option<String>,
    /// Match --actor, --machine and --user against parts of names.
    #[arg(long)]
    partial: bool,
    /// Only these kinds of events: keys-shown, keys-denied, approvals, exemptions, policy, access, sign-ins,
    /// enrolment, machines, backups, cluster.
    #[arg(long, value_name = "KIND,...", value_delimiter = ',')]
    event: Vec<EventKind>,
    /// Only allowed or only denied actions.
    #[arg(long, value_name = "allowed|denied")]
    outcome: Option<AuditOutcome>,
    /// Only actions that a quorum decided, or only those that a single node decided during an outage.
    #[arg(long, value_name = "quorum|degraded")]
    source: Option<AnsweredBy>,
    /// Show the oldest first.
    #[arg(long)]
    oldest_first: bool,
    #[command(flatten)]
    read: ReadArgs,
    /// Show at most this many records.
    #[arg(long, value_name = "N", default_value_t = 100, value_parser = clap::value_parser!(u64).range(1..=LIMIT_MAX as u64))]
    limit: u64,
}

fn key_id(text: &str) -> Result<String, Invalid> {
    text.parse::<prefix::KeyIdPrefix>().map(|_| text.to_owned())
}

/// The listed records.
#[derive(Serialize)]
struct RecordList {
    records: Vec<Value>,
    truncated: bool,
    head: u64,
    expired_to: u64,
    freshness: Option<proto::Freshness>,
    /// The machine and the user in the filter, in lower case.
    #[serde(skip)]
    sought: Vec<String>,
}

impl ListCommand {
    pub(super) async fn run(self, global: &Global, printer: Printer) -> Result<(), Failure> {
        let names = self.machine.iter().map(MachineId::as_str).chain(self.user.as_deref());
        let sought: Vec<String> = names.map(str::to_lowercase).collect();
        let mut trail = global.client()?.read_audit(&self.request()).await?;
        let (head, freshness) = (trail.begin().head, trail.begin().freshness.clone());
        let expired_to = trail.begin().expired_to;
        let mut list =
            RecordList { records: Vec::new(), truncated: false, head, expired_to, freshness, sought };
        while let Some(page) = trail.next().await? {
            list.truncated |= page.truncated;
            for proto::AuditLine { seq, line, .. } in page.records {
                let record = serde_json::from_str(&line).map_err(|error| {
                    Failure::failed(format!(
                        "the node sent audit record {seq} in an unreadable form: {error}. Run `strongroom \
                         audit verify` to check the audit trail"
                    ))
                })?;
                list.records.push(record);
            }
        }
        printer.result(&list, || list.text())
    }

    fn request(self) -> proto::ReadAuditRequest {
        let filter = proto::AuditFilter {
            since_ms: self.since.map(|at| at.0),
            until_ms: self.until.map(|at| at.0),
            actor: self.actor.unwrap_or_default(),
            machine: self.machine.map(String::from).unwrap_or_default(),
            key_id_prefix: self.key_id.unwrap_or_default(),
            user: self.user.unwrap_or_default(),
            events: self.event.iter().map(ToString::to_string).collect(),
            partial: self.partial,
            outcome: self.outcome.map(|outcome| outcome.to_string()).unwrap_or_default(),
            source: self.source.map(|source| source.to_string()).unwrap_or_default(),
        };
        proto::ReadAuditRequest {
            newest_first: !self.oldest_first,
            limit: self.limit,
            filter: Some(filter),
            consistency: self.read.consistency(),
            min_index: self.read.min_index,
            ..Default::default()
        }
    }
}

impl RecordList {
    fn text(&self) -> String {
        let mut text = if self.records.is_empty() {
            "no records".to_owned()
        } else {
            let rows = self.records.iter().map(|record| row(record, &self.sought)).collect();
            table(&["SEQ", "TIME", "WHO, WHAT"], &[0], rows)
        };
        if self.truncated {
            text.push_str("\n\nthere are more records: narrow the search or raise --limit");
        } else if self.expired_to > 0 {
            let _ = write!(text, "\n\nrecords up to {} have expired", self.expired_to);
        }
        let _ = write!(text, "\n\n{}", freshness(self.freshness.as_ref()));
        text
    }
}

/// The number and the time, then on a line each: actor and node, event and outcome, and every known detail.
fn row(record: &Value, sought: &[String]) -> Vec<String> {
    let field = |name: &str| word(&record[name]);
    let time = field("time");
    let second = time.get(..19).map_or(time.clone(), |second| format!("{}Z", second.replace('T', " ")));
    let actor = field("actor");
    // The trust domain is the same in all records.
    let who = actor.splitn(4, '/').last().unwrap_or_default();
    let mut lines = vec![format!("{who} at node {}", field("node"))];
    let degraded = if field("source") == AnsweredBy::Degraded.as_str() { ", degraded" } else { "" };
    lines.push(format!("{} {}{degraded}", field("event"), field("outcome")));
    if record["subject"].is_string() {
        lines.push(format!("  account {}", field("subject")));
    }
    if let Some(at) = record["decided_at"].as_str() {
        lines.push(format!("  decided {at}"));
    }
    for (name, value) in record["details"].as_object().into_iter().flatten() {
        match value {
            _ if name == PLACE => {}
            // The details of a decision without a quorum are shown like those of any other.
            Value::Object(noted) if noted.contains_key("knowledge") => {
                let shown = noted.iter().filter(|(name, _)| !NOT_SHOWN.contains(&name.as_str()));
                lines.extend(shown.filter_map(detail));
            }
            Value::Array(machines) if record["event"] == "users-imported" => {
                lines.extend(changed_users(machines, sought));
            }
            // What a second person agrees to is never cut off.
            Value::String(_) if name == "what" => lines.extend(wrapped(&phrase(name, value))),
            _ => lines.extend(detail((name, value))),
        }
    }
    let about = lines.iter().map(|line| clipped(line)).collect::<Vec<_>>().join("\n");
    vec![field("seq"), second, about]
}

/// The first machines of a record of an import, each with its changes. Those that mention a `sought` name come first.
fn changed_users(machines: &[Value], sought: &[String]) -> Vec<String> {
    let lines_of = |listed: &Value| {
        let mut lines = vec![format!("  machine {}", word(&listed["machine"]))];
        for change in ["added", "ended"] {
            let users = listed["users"][change].as_array().into_iter().flatten();
            lines.extend(users.map(|user| format!("    {change} {}", word(user))));
        }
        lines
    };
    let mut all: Vec<Vec<String>> = machines.iter().map(lines_of).collect();
    // A whole name counts more than a part, so that PC-1 comes before PC-10.
    all.sort_by_cached_key(|lines| {
        let text = format!("{}\n", lines.join("\n").to_lowercase());
        let misses = |end: &str| sought.iter().filter(|name| !text.contains(&format!("{name}{end}"))).count();
        (misses("\n"), misses(""))
    });
    let more = all.len().saturating_sub(MACHINES_SHOWN_MAX);
    let note = (more > 0).then(|| format!("  and {more} more: see --json"));
    all.into_iter().take(MACHINES_SHOWN_MAX).flatten().chain(note).collect()
}

/// `text` in indented lines that fit the column. Only a word that is longer than a line is split.
fn wrapped(text: &str) -> Vec<String> {
    let mut lines = vec![" ".to_owned()];
    for whole in text.split(' ') {
        for part in Vec::from_iter(whole.chars()).chunks(WIDTH - 4).map(String::from_iter) {
            match lines.last_mut() {
                Some(line) if line.chars().count() + part.chars().count() < WIDTH => {
                    line.push(' ');
                    line.push_str(&part);
                }
                _ => lines.push(format!("    {part}")),
            }
        }
    }
    lines
}

fn detail((name, value): (&String, &Value)) -> Option<String> {
    (!value.is_null()).then(|| format!("  {}", phrase(name, value)))
}

/// A name and its value in words. Times are formatted, and nothing looks like JSON.
fn phrase(name: &str, value: &Value) -> String {
    let is_time = matches!(name, "at" | "until") || name.ends_with("_at") || name.ends_with("_since");
    match value {
        Value::Number(ms) if is_time && ms.is_u64() => {
            format!("{name} {}", Timestamp(ms.as_u64().unwrap_or_default()))
        }
        Value::Object(parts) => {
            let parts = parts.iter().map(|(name, value)| phrase(name, value)).collect::<Vec<_>>();
            format!("{name} {}", parts.join(", "))
        }
        Value::Array(items) => {
            format!("{name} {}", items.iter().map(word).collect::<Vec<_>>().join(", "))
        }
        Value::String(_) if matches!(name, "denied" | "to_do") => {
            format!("{name} {}", wording::with_quoted_commands(&word(value)))
        }
        _ => format!("{name} {}", word(value)),
    }
}

/// A value without quotes, and without control characters that a terminal would obey.
fn word(value: &Value) -> String {
    let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    text.chars().map(|c| if c.is_control() { '\u{fffd}' } else { c }).collect()
}

fn clipped(line: &str) -> String {
    if line.chars().count() <= WIDTH {
        return line.to_owned();
    }
    line.chars().take(WIDTH - 1).chain(['…']).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn list() -> RecordList {
        let golden = include_str!("../../domain/trail/testdata/export.jsonl");
        let mut records: Vec<Value> =
            golden.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
        records[3]["details"]["reason"] = format!("\u{1b}[2J{}", "why ".repeat(99)).into();
        records[3]["seq"] = 1_234_567.into();
        let freshness = proto::Freshness { node: 2, consistency: "local".into(), ..Default::default() };
        let (freshness, sought) = (Some(freshness), Vec::new());
        RecordList { records, truncated: true, head: 8, expired_to: 0, freshness, sought }
    }

    #[test]
    fn the_table_fits_in_80_columns_and_has_no_control_characters() {
        let text = list().text();
        for line in text.lines() {
            assert!(line.chars().count() <= 80, "{line}");
            assert!(!line.chars().any(char::is_control), "{line:?}");
        }
        for expected in
            ["helpdesk/desk1 at node 1", "reveal denied", "escrow-conflict denied", "2023-11-14 22:13:20Z"]
        {
            assert!(text.contains(expected), "{expected}: {text}");
        }
        assert!(text.contains("00000000-0000-0000-0000-000000000007"), "whole key ids: {text}");
        let alone = text.split("reveal-reconciled").nth(1).unwrap().split("keyring-rotated").next().unwrap();
        for expected in ["decided 1970-01-01T00:00:00.005Z", "reason lost PIN", "machine PC-0001"] {
            assert!(alone.contains(expected), "{expected}: {alone}");
        }
        for internal in ["knowledge", "request", "place", "by spiffe", "{\""] {
            assert!(!alone.contains(internal), "{internal}: {alone}");
        }
        assert!(text.contains("officer/olga at node 3"), "actor and node: {text}");
        for expected in [
            "  expires_at 1970-01-01T00:00:00.009Z",
            "  decision grant until 1970-01-01T00:00:00.009Z",
            "  position index 7, term 2",
            "  lost 2, 3",
            "  at 1970-01-01T00:00:00.005Z",
        ] {
            assert!(text.contains(expected), "{expected}: {text}");
        }
    }

    #[test]
    fn an_import_shows_the_machine_that_was_asked_for_and_counts_the_others() {
        let users = serde_json::json!({ "added": [r"CORP\ada"], "ended": [r"CORP\ben"] });
        let listed = |number: u32| serde_json::json!({ "machine": format!("PC-{number}"), "users": users });
        let machines: Vec<Value> = (1..20).rev().map(listed).collect();
        let record = serde_json::json!({ "event": "users-imported", "details": { "machines": machines } });
        let about = row(&record, &["pc-1".to_owned()]).remove(2);
        let lines: Vec<&str> = about.lines().map(str::trim).collect();
        assert_eq!(lines[2..5], ["machine PC-1", r"added CORP\ada", r"ended CORP\ben"]);
        assert!(about.ends_with("and 14 more: see --json") && !about.contains('{'), "{about}");
    }

    #[test]
    fn what_a_request_asks_for_is_shown_whole() {
        let what = format!("add the offline recipient age1{}", "q".repeat(58));
        let record = serde_json::json!({ "event": "request-made", "details": { "what": what } });
        let about = row(&record, &[]).remove(2);
        assert!(about.lines().all(|line| line.chars().count() <= WIDTH), "{about}");
        assert!(about.replace([' ', '\n'], "").ends_with(&what.replace(' ', "")), "{about}");
    }

    #[test]
    fn json_holds_the_records_as_exports_have_them() {
        let json = serde_json::to_value(list()).unwrap();
        assert_eq!(json["records"][1]["event"], "escrow-conflict");
        assert_eq!((&json["truncated"], &json["head"]), (&true.into(), &8.into()));
        assert_eq!(json["freshness"]["consistency"], "local");
    }
}
