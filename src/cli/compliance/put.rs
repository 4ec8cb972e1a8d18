//! `strongroom compliance put`: stores one report, or a file with many: one on each line, or a list.

use std::fs::File;
use std::io::{self, BufRead as _, BufReader, Read};
use std::path::{Path, PathBuf};

use clap::Args;
use indicatif::ProgressBar;
use serde::Serialize;
use serde_json::json;
use strongroom_client::Client;
use strongroom_domain::computers::reported::ComplianceDocument;
use strongroom_domain::computers::reported::facts::DOCUMENT_MAX_BYTES;
use strongroom_import::ObjectReader;
use strongroom_protocol::proto;
use strongroom_values::ids::{Invalid, Timestamp};
use strongroom_values::text::Utf8;

use crate::import::waiting;
use crate::lines::FileLines;
use crate::output::{counted, facts, minute, shown_path};
use crate::{Exit, Failure, Global, Printer};

/// Most documents of one stream, and about how many bytes. If the stream breaks, those without an answer are
/// uploaded again.
const ROUND_DOCUMENTS: usize = 8_192;
/// See [`ROUND_DOCUMENTS`].
const ROUND_BYTES: usize = 16 * 1024 * 1024;
/// Most refused lines that are printed; all are counted.
const REFUSALS_PRINTED_MAX: u64 = 100;

#[derive(Debug, Args)]
pub(crate) struct PutCommand {
    /// The report, as JSON in the format of `compliance schema`. Use - for standard input.
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// Read several reports, either one on each line or as a JSON array. If one is rejected, the others are
    /// still uploaded.
    #[arg(long)]
    many: bool,
    /// Start at this line.
    #[arg(long, value_name = "LINE", default_value_t = 1, requires = "many",
        value_parser = clap::value_parser!(u64).range(1..))]
    from_line: u64,
}

impl PutCommand {
    pub(super) async fn run(self, global: &Global, printer: Printer) -> Result<(), Failure> {
        let source = open(&self.file)?;
        if self.many {
            let mut upload = BulkUpload::new(global.client()?, printer);
            let ended = upload.run(source, self.from_line, &self.file).await;
            upload.progress.finish_and_clear();
            upload.counts.waiting_users = upload.client.waiting_users();
            let ended = ended.map_err(|failure| upload.with_resume_hint(failure, self.from_line));
            let ended = ended.and_then(|()| upload.print());
            return waiting::finish(ended, upload.counts.waiting_users, "the reports are stored");
        }
        let mut text = String::new();
        let read = source.take(DOCUMENT_MAX_BYTES as u64 + 1).read_to_string(&mut text);
        read.map_err(|error| unreadable(&self.file, &error))?;
        if text.trim_start().starts_with('[') {
            return Err(Invalid::new(
                "document",
                "The file contains a list of reports. Add --many to upload more than one.",
            )
            .into());
        }
        let report = ComplianceDocument::from_json(&text)?;
        let client = global.client()?;
        let kept = client.put_compliance(&report.to_json()).await?;
        let outcome = kept.outcome.unwrap_or_default();
        let owed = outcome.rotation_owed_since_ms.map(|since| Timestamp(since).to_string());
        let document = json!({
            "machine": outcome.machine,
            "outcome": outcome.outcome,
            "state_changed": outcome.state_changed,
            "clock_ahead": outcome.clock_ahead,
            "rotation_owed_since": owed,
            "index": kept.index,
        });
        let printed = printer.result(&document, || {
            let mut lines = vec![
                ("machine", outcome.machine.clone()),
                ("outcome", in_words(&outcome).to_owned()),
                ("index", kept.index.to_string()),
            ];
            lines.extend(outcome.rotation_owed_since_ms.map(|since| ("rotation due since", minute(since))));
            facts(&lines)
        });
        waiting::finish(printed, client.waiting_users(), "the report is stored")
    }
}

fn open(file: &Path) -> Result<Box<dyn Read>, Failure> {
    if file == Path::new("-") {
        return Ok(Box::new(Utf8::new(io::stdin())));
    }
    Ok(Box::new(Utf8::new(File::open(file).map_err(|error| unreadable(file, &error))?)))
}

fn unreadable(file: &Path, error: &io::Error) -> Failure {
    Failure::new(
        Exit::Invalid,
        format!(
            "cannot read the compliance report from {}: {error}. Check the path and its permissions",
            shown_path(file)
        ),
    )
}

fn in_words(outcome: &proto::UploadOutcome) -> &'static str {
    match (outcome.outcome.as_str(), outcome.state_changed, outcome.clock_ahead) {
        ("newest", _, true) => "stored; the reported time was ignored because the device's clock is ahead",
        ("newest", true, false) => "stored: the computer's state has changed",
        ("newest", false, false) => "stored: the computer's state is unchanged",
        ("repeated", ..) => "already stored",
        ("superseded", ..) => "superseded: a newer report of this computer exists",
        _ => "refused",
    }
}

/// The upload of a file of reports.
struct BulkUpload {
    client: Client,
    printer: Printer,
    progress: ProgressBar,
    /// The line of each document in the current round.
    lines: Vec<u64>,
    documents: Vec<String>,
    /// The size of the documents.
    bytes: usize,
    /// Everything up to this line is settled.
    settled: u64,
    /// Several reports may begin on one line, so an answer does not settle its line.
    shares_lines: bool,
    counts: UploadCounts,
}

#[derive(Default, Serialize)]
struct UploadCounts {
    newest: u64,
    state_changed: u64,
    repeated: u64,
    superseded: u64,
    clock_ahead: u64,
    refused: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    waiting_users: Option<proto::WaitingUsers>,
}

impl BulkUpload {
    fn new(client: Client, printer: Printer) -> Self {
        Self {
            client,
            printer,
            progress: printer.progress_bar(None, "{pos} documents, {per_sec}"),
            lines: Vec::new(),
            documents: Vec::new(),
            bytes: 0,
            settled: 0,
            shares_lines: false,
            counts: UploadCounts::default(),
        }
    }

    async fn run(&mut self, source: Box<dyn Read>, from_line: u64, file: &Path) -> Result<(), Failure> {
        let mut reports = Reports::new(source).map_err(|error| unreadable(file, &error))?;
        self.shares_lines = matches!(reports, Reports::List(_));
        let mut is_empty = true;
        while let Some((number, text)) = reports.next().map_err(|error| unreadable(file, &error))? {
            is_empty &= text.trim_ascii().is_empty();
            if number < from_line {
                continue;
            }
            match report(text) {
                Ok(Some(report)) => {
                    let document = report.to_json();
                    self.bytes += document.len();
                    self.lines.push(number);
                    self.documents.push(document);
                }
                Ok(None) => {}
                Err(invalid) => self.refused(number, &invalid.to_string()),
            }
            if self.documents.len() == ROUND_DOCUMENTS || self.bytes >= ROUND_BYTES {
                self.round().await?;
            }
        }
        if is_empty {
            return Err(Failure::failed(
                "the file contains no compliance report. Check that you named the right file",
            ));
        }
        self.round().await
    }

    async fn round(&mut self) -> Result<(), Failure> {
        let outcomes = self.client.put_compliance_many(&self.documents).await?;
        self.bytes = 0;
        self.documents.clear();
        self.progress.inc(outcomes.len() as u64);
        for (line, outcome) in std::mem::take(&mut self.lines).into_iter().zip(outcomes) {
            self.settled = line - u64::from(self.shares_lines);
            self.counts.clock_ahead += u64::from(outcome.clock_ahead);
            self.counts.state_changed += u64::from(outcome.state_changed);
            match outcome.outcome.as_str() {
                "newest" => self.counts.newest += 1,
                "repeated" => self.counts.repeated += 1,
                "superseded" => self.counts.superseded += 1,
                _ => self.refused(line, &outcome.error),
            }
        }
        Ok(())
    }

    /// Adds to `failure` how far the upload came, and how to resume it.
    fn with_resume_hint(&self, failure: Failure, from_line: u64) -> Failure {
        let UploadCounts { newest, repeated, superseded, refused, .. } = self.counts;
        let so_far = format!(
            "{} stored, {}, {} superseded and {} refused",
            counted(newest, "report was", "reports were"),
            counted(repeated, "was a duplicate", "were duplicates"),
            counted(superseded, "was", "were"),
            counted(refused, "was", "were")
        );
        // The lines of users that wait must be sent again.
        let settled = if self.counts.waiting_users.is_some() { 0 } else { self.settled };
        failure.with_resume_hint(from_line, settled, &so_far)
    }

    fn refused(&mut self, line: u64, why: &str) {
        self.counts.refused += 1;
        if self.counts.refused <= REFUSALS_PRINTED_MAX {
            self.progress.suspend(|| self.printer.note(&format!("line {line}: {why}")));
        }
    }

    fn print(&self) -> Result<(), Failure> {
        self.printer.result(&self.counts, || {
            let UploadCounts { newest, state_changed, repeated, superseded, clock_ahead, refused, .. } =
                self.counts;
            facts(&[
                ("newest", newest.to_string()),
                ("state changed", state_changed.to_string()),
                ("repeated", repeated.to_string()),
                ("superseded", superseded.to_string()),
                ("clock ahead", clock_ahead.to_string()),
                ("refused", refused.to_string()),
            ])
        })?;
        match self.counts.refused {
            0 => Ok(()),
            refused => Err(Failure::new(
                Exit::Invalid,
                format!(
                    "{} refused. Correct the lines that are listed above, and upload the file again",
                    counted(refused, "compliance report was", "compliance reports were")
                ),
            )),
        }
    }
}

/// The texts of the reports in a file.
enum Reports<R> {
    Lines(FileLines<BufReader<R>>),
    /// A list, or indented objects one after the other.
    List(ObjectReader<BufReader<R>>),
}

impl<R: Read> Reports<R> {
    fn new(source: R) -> io::Result<Self> {
        let mut source = BufReader::new(source);
        let first_line = source.fill_buf()?.trim_ascii_start().split(|byte| *byte == b'\n').next();
        Ok(match first_line.unwrap_or_default().trim_ascii_end() {
            [b'[', ..] | [b'{'] => Self::List(ObjectReader::new(source)),
            _ => Self::Lines(FileLines::new(source, DOCUMENT_MAX_BYTES)),
        })
    }

    /// The next text, with the line where it begins.
    fn next(&mut self) -> io::Result<Option<(u64, Vec<u8>)>> {
        match self {
            Self::Lines(lines) => Ok(lines.next()?.map(|line| (lines.number, line.text))),
            Self::List(objects) => {
                let place = objects.next_object().map_err(io::Error::other)?;
                Ok(place.map(|place| {
                    let mut text = objects.bytes.to_vec();
                    if place.is_cut {
                        // So that it is refused for its length, and not for its missing end.
                        text.resize(DOCUMENT_MAX_BYTES + 1, b' ');
                    }
                    (place.line, text)
                }))
            }
        }
    }
}

/// The report in a text; `None` if the text is blank.
fn report(text: Vec<u8>) -> Result<Option<ComplianceDocument>, Invalid> {
    if text.len() > DOCUMENT_MAX_BYTES {
        return Err(Invalid::new(
            "document",
            format!(
                "The report is larger than the limit of {} KiB. Check that each line has only one report.",
                DOCUMENT_MAX_BYTES / 1_024
            ),
        ));
    }
    let text = String::from_utf8(text).map_err(|_| {
        Invalid::new("document", "The report is not valid UTF-8 text. Save the file as UTF-8.")
    })?;
    match text.trim() {
        "" => Ok(None),
        text => ComplianceDocument::from_json(text).map(Some),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reports_are_read_from_lines_and_from_a_list() {
        for (file, lines) in [
            ("{\"a\": 1\n{}\n", vec![1, 2]),
            ("[{}, {}]", vec![1, 1]),
            ("\n[\n {\"volumes\": [{}]\n },\n {}\n]", vec![3, 5]),
            ("{\r\n}\r\n{\r\n}", vec![1, 3]),
            ("[]", vec![]),
        ] {
            let mut reports = Reports::new(file.as_bytes()).unwrap();
            let read: Vec<u64> =
                std::iter::from_fn(|| reports.next().unwrap()).map(|(line, _)| line).collect();
            assert_eq!(read, lines, "{file}");
        }
    }

    #[test]
    fn a_line_is_refused_if_it_is_too_long_or_no_text() {
        let longest = " ".repeat(DOCUMENT_MAX_BYTES);
        let mut file = format!("{longest}\n {longest}\n").into_bytes();
        file.extend_from_slice(b"\xff\n");
        let mut lines = FileLines::new(&*file, DOCUMENT_MAX_BYTES);
        let mut next = || lines.next().unwrap().map(|line| report(line.text).map(|report| report.is_some()));
        assert_eq!(next().unwrap(), Ok(false));
        assert!(next().unwrap().unwrap_err().to_string().starts_with("document: The report is larger"));
        assert_eq!(
            next().unwrap().unwrap_err().to_string(),
            "document: The report is not valid UTF-8 text. Save the file as UTF-8."
        );
        assert!(next().is_none());
    }
}
