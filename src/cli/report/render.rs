//! Prints a report row by row; only the report of one machine is kept in memory.

use std::io::{self, BufWriter, Stdout, Write};

use serde_json::{Map, Value, json};
use strongroom_domain::reports::{LIST_SEPARATOR, ReportKind};
use strongroom_lists::csv::{LIST_JOIN, csv_line};
use strongroom_protocol::proto::{ReportColumn, ReportHeader, ReportRow, ReportRows, ReportTotals};
use strongroom_util::shell;

use super::ReportFormat;
use super::computer::computer_text;
use super::terminal::fit;
use crate::output::{counted, freshness, has_reader, minute};
use crate::{Failure, Printer};

/// Characters of a date, and of a date with hours and minutes.
const DATE: usize = 10;
const MINUTE: usize = 16;

/// A report that is being printed.
pub(crate) struct Render {
    kind: ReportKind,
    columns: Vec<ReportColumn>,
    printer: Printer,
    out: ReportOutput,
    /// The rows of a report of one machine.
    rows: Vec<ReportRow>,
}

enum ReportOutput {
    Csv(BufWriter<Stdout>),
    Json(BufWriter<Stdout>),
    Table(BufWriter<Stdout>),
}

impl Render {
    /// Prints the header: where the report was made, and its columns.
    pub fn begin(
        kind: ReportKind,
        format: ReportFormat,
        header: &ReportHeader,
        printer: Printer,
    ) -> Result<Self, Failure> {
        let out = match format {
            ReportFormat::Csv => ReportOutput::Csv(BufWriter::new(io::stdout())),
            ReportFormat::Json => ReportOutput::Json(BufWriter::new(io::stdout())),
            ReportFormat::Table => ReportOutput::Table(BufWriter::new(io::stdout())),
        };
        let columns = header.columns.clone();
        let mut render = Self { kind, columns, printer, out, rows: Vec::new() };
        render.print_header(header)?;
        Ok(render)
    }

    fn print_header(&mut self, header: &ReportHeader) -> Result<(), Failure> {
        let written = match &mut self.out {
            ReportOutput::Csv(csv) => {
                self.printer.note(&header_text(header));
                write_csv(csv, self.columns.iter().map(|column| &column.name))
            }
            ReportOutput::Json(out) => writeln!(out, "{}", json!({ "header": header })),
            ReportOutput::Table(out) => {
                let heading = match widths(self.kind) {
                    Some(widths) => format!("\n{}", heading(widths)),
                    None => String::new(),
                };
                writeln!(out, "{}\n{heading}", header_text(header))
            }
        };
        has_reader(written).map(drop)
    }

    /// Prints what a node has sent. Returns false once the reader has closed standard output.
    pub fn batch(&mut self, ReportRows { rows, csv }: &ReportRows) -> Result<bool, Failure> {
        match &mut self.out {
            ReportOutput::Csv(out) if rows.is_empty() => has_reader(out.write_all(csv)),
            _ => self.rows(rows),
        }
    }

    /// As [`Render::batch`].
    pub fn rows(&mut self, rows: &[ReportRow]) -> Result<bool, Failure> {
        for row in rows {
            let written = match &mut self.out {
                ReportOutput::Csv(csv) => write_csv(csv, &row.cells),
                ReportOutput::Json(out) => {
                    writeln!(out, "{}", json!({ "row": object(&self.columns, row, None) }))
                }
                ReportOutput::Table(out) => match widths(self.kind) {
                    Some(widths) => writeln!(out, "{}", line(&self.columns, widths, row)),
                    None => {
                        self.rows.push(row.clone());
                        Ok(())
                    }
                },
            };
            if !has_reader(written)? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Prints the totals.
    pub fn finish(mut self, totals: &ReportTotals) -> Result<(), Failure> {
        let more = more_text(self.kind, totals);
        let written = match &mut self.out {
            ReportOutput::Csv(csv) => {
                if let Some(more) = more {
                    self.printer.note(&more);
                }
                csv.flush()
            }
            ReportOutput::Json(out) => {
                writeln!(out, "{}", json!({ "totals": totals })).and_then(|()| out.flush())
            }
            ReportOutput::Table(out) => {
                let text = match widths(self.kind) {
                    Some(_) => totals_text(self.kind, totals),
                    None => with_more(computer_text(&self.columns, &self.rows), more),
                };
                writeln!(out, "{text}").and_then(|()| out.flush())
            }
        };
        has_reader(written).map(drop)
    }
}

fn write_csv<'a>(out: &mut impl Write, cells: impl IntoIterator<Item = &'a String>) -> io::Result<()> {
    let mut line = Vec::new();
    csv_line(&mut line, cells);
    out.write_all(&line)
}

fn header_text(header: &ReportHeader) -> String {
    let at = minute(header.at_ms);
    let time = if header.as_of { format!("as of {at}") } else { format!("at {at}") };
    let policy = match header.policy_version {
        0 => "default policy".to_owned(),
        version => format!("policy version {version}"),
    };
    let expired = header.expired_until_ms.map_or_else(String::new, |at| {
        format!("\nincomplete: audit records up to {} have expired", minute(at))
    });
    format!("report {} {time}{expired}\n{policy}\n{}", header.report, freshness(header.freshness.as_ref()))
}

fn totals_text(kind: ReportKind, totals: &ReportTotals) -> String {
    let ReportTotals { rows, machines, .. } = totals;
    let more = more_text(kind, totals).map(|more| format!("\n{more}")).unwrap_or_default();
    match kind {
        ReportKind::RecoveryAudit => format!("\n{}{more}", counted(rows, "request", "requests")),
        ReportKind::Enterprise => format!("\n{}", counted(machines, "computer", "computers")),
        _ => format!("\n{}{more}", counted(rows, "row", "rows")),
    }
}

/// Appends to the page about a machine that there is more of it.
fn with_more(page: String, more: Option<String>) -> String {
    more.into_iter().fold(page, |page, more| format!("{page}\n\n{more}"))
}

/// How to see more rows, if there are any.
fn more_text(kind: ReportKind, totals: &ReportTotals) -> Option<String> {
    if !totals.truncated {
        return None;
    }
    let narrow = match kind {
        ReportKind::RecoveryAudit => "narrow the report with --since and --until",
        ReportKind::Computer => "remove it",
        _ => "narrow the report to fewer computers",
    };
    Some(match totals.next.as_str() {
        "" => format!("there are more rows: raise --limit, or {narrow}"),
        next => format!("there are more rows: continue with {}", shell::command("--after {}", &[&next])),
    })
}

/// A row as JSON: all columns, only those about the machine, or only the others.
pub(crate) fn object(columns: &[ReportColumn], row: &ReportRow, of_machine: Option<bool>) -> Value {
    let cells = columns.iter().zip(&row.cells);
    let wanted = cells.filter(|(column, _)| of_machine.is_none_or(|wanted| column.of_machine == wanted));
    let object: Map<String, Value> =
        wanted.map(|(column, cell)| (column.name.clone(), json_cell(column, cell))).collect();
    Value::Object(object)
}

fn json_cell(column: &ReportColumn, cell: &str) -> Value {
    match column.kind.as_str() {
        "list" => cell.split(LIST_SEPARATOR).filter(|part| !part.is_empty()).collect(),
        "number" => serde_json::from_str(cell).unwrap_or(Value::Null),
        "time" if cell.is_empty() => Value::Null,
        _ => Value::String(cell.to_owned()),
    }
}

/// The columns of a table with their widths: 80 in all, with two between them. `None` for the report of one
/// machine.
fn widths(kind: ReportKind) -> Option<&'static [(&'static str, usize)]> {
    Some(match kind {
        ReportKind::Computer => return None,
        ReportKind::Enterprise => &[("status", 20), ("machines", 12), ("percent", 8)],
        ReportKind::EnterpriseDetails => {
            &[("machine", 18), ("status", 18), ("last_contact", DATE), ("reasons", 28)]
        }
        ReportKind::Findings => {
            &[("machine", 18), ("finding", 26), ("drive", 9), ("key_id", 9), ("since", DATE)]
        }
        ReportKind::RecoveryAudit => &[
            ("time", MINUTE),
            ("status", 8),
            ("helpdesk_user", 11),
            ("end_user", 13),
            ("computer", 11),
            ("reason", 11),
        ],
        ReportKind::Migration => &[
            ("machine", 20),
            ("migration", 10),
            ("imported_keys", 13),
            ("proved_keys", 11),
            ("last_contact", 12),
        ],
        ReportKind::Stale => {
            &[("machine", 20), ("last_contact", 12), ("days_silent", 11), ("status", 15), ("users", 14)]
        }
    })
}

fn heading(widths: &[(&str, usize)]) -> String {
    let cells = widths.iter().map(|(name, width)| fit(&name.replace('_', " ").to_uppercase(), *width));
    cells.collect::<Vec<_>>().join("  ").trim_end().to_owned()
}

fn line(columns: &[ReportColumn], widths: &[(&str, usize)], row: &ReportRow) -> String {
    let cell = |(name, width): &(&str, usize)| {
        let found = columns.iter().zip(&row.cells).find(|(column, _)| column.name == *name);
        let Some((column, cell)) = found else { return " ".repeat(*width) };
        match column.kind.as_str() {
            "time" => format!("{:width$}", moment(cell, *width)),
            "number" => format!("{cell:>width$}"),
            _ => fit(&cell.replace(LIST_SEPARATOR, LIST_JOIN), *width),
        }
    };
    widths.iter().map(cell).collect::<Vec<_>>().join("  ").trim_end().to_owned()
}

/// A time in `width` characters: to the minute if they are enough, else the day.
fn moment(text: &str, width: usize) -> String {
    let letters = if width >= MINUTE { MINUTE } else { DATE };
    text.chars().take(letters).map(|letter| if letter == 'T' { ' ' } else { letter }).collect()
}

#[cfg(test)]
pub(super) mod tests {
    use strongroom_domain::reports;
    use strongroom_domain::reports::census::BY_URGENCY;
    use unicode_width::UnicodeWidthStr as _;

    use super::super::terminal::TABLE_WIDTH;
    use super::*;

    pub fn columns(kind: ReportKind) -> Vec<ReportColumn> {
        let column = |column: &reports::Column| ReportColumn {
            name: column.name.to_owned(),
            kind: column.kind.as_str().to_owned(),
            of_machine: column.of_machine,
        };
        kind.columns().iter().map(column).collect()
    }

    /// A row with the longest possible cells.
    pub fn long_row(kind: ReportKind) -> ReportRow {
        let cell = |column: &reports::Column| match column.kind.as_str() {
            "time" => "2026-01-31T12:34:56.789Z".to_owned(),
            "number" => "1000000".to_owned(),
            "list" => ["x".repeat(60), "y".repeat(60)].join("\n"),
            _ => "z".repeat(120),
        };
        ReportRow { cells: kind.columns().iter().map(cell).collect() }
    }

    #[test]
    fn every_table_fits_in_80_columns_and_has_columns_that_there_are() {
        for kind in ReportKind::ALL {
            let Some(widths) = widths(kind) else { continue };
            for (name, _) in widths {
                assert!(kind.column(name).is_ok(), "{kind} {name}");
            }
            let heading = heading(widths);
            let line = line(&columns(kind), widths, &long_row(kind));
            assert!(heading.width() <= TABLE_WIDTH && line.width() <= TABLE_WIDTH, "{heading}\n{line}");
        }
    }

    #[test]
    fn the_name_of_a_finding_is_never_cut_off() {
        let widths = widths(ReportKind::Findings).unwrap();
        let (_, width) = widths.iter().find(|(name, _)| *name == "finding").unwrap();
        for kind in BY_URGENCY {
            assert!(kind.as_str().len() <= *width, "{kind:?}");
        }
    }

    #[test]
    fn a_truncated_report_says_how_to_see_more() {
        let more = |kind, truncated, next: &str| {
            more_text(kind, &ReportTotals { rows: 1, machines: 1, truncated, next: next.to_owned() })
        };
        assert_eq!(more(ReportKind::Findings, false, ""), None);
        let text = more(ReportKind::Findings, true, "M-1").unwrap();
        assert!(text.ends_with("--after M-1"), "{text}");
        let text = more(ReportKind::Findings, true, "").unwrap();
        assert!(!text.contains("--after"), "{text}");
        let text = more(ReportKind::Computer, true, "").unwrap();
        assert!(text.ends_with("raise --limit, or remove it"), "{text}");
        assert_eq!(with_more("page".to_owned(), Some(text.clone())), format!("page\n\n{text}"));
        assert_eq!(with_more("page".to_owned(), None), "page");
        let text = more(ReportKind::RecoveryAudit, true, "").unwrap();
        assert!(text.contains("--since") && !text.contains("--after"), "{text}");
    }

    #[test]
    fn times_are_shown_as_far_as_there_is_room() {
        assert_eq!(moment("2026-01-31T12:34:56.789Z", 10), "2026-01-31");
        assert_eq!(moment("2026-01-31T12:34:56.789Z", 16), "2026-01-31 12:34");
    }

    #[test]
    fn a_row_as_json_has_lists_numbers_and_nothing_where_there_is_nothing() {
        let of = |name: &str, kind: &str, of_machine| ReportColumn {
            name: name.to_owned(),
            kind: kind.to_owned(),
            of_machine,
        };
        let columns = [
            of("users", "list", true),
            of("percent", "number", false),
            of("since", "time", false),
            of("name", "text", false),
            of("keys", "number", false),
        ];
        let cells = ["a\nb", "33.3", "", "", ""].map(str::to_owned).to_vec();
        let row = ReportRow { cells };
        let expected = json!({"users": ["a", "b"], "percent": 33.3, "since": null, "name": "", "keys": null});
        assert_eq!(object(&columns, &row, None), expected);
        assert_eq!(object(&columns, &row, Some(true)), json!({"users": ["a", "b"]}));
    }
}
