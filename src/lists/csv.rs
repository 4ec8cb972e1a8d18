//! Reports as CSV, for the command line and the portal.

use std::io::Write;

use strongroom_domain::reports::LIST_SEPARATOR;
use strongroom_protocol::proto::ReportColumn;

/// Separates the items of a list on one line.
pub const LIST_JOIN: &str = "; ";

/// Quotes every text that does not read as a number: cells then stay whole where a semicolon separates them.
pub fn csv_writer<W: Write>(out: W) -> csv::Writer<W> {
    csv::WriterBuilder::new().quote_style(csv::QuoteStyle::NonNumeric).from_writer(out)
}

/// Characters with which a cell is a formula to a spreadsheet, also in their wide forms.
pub(super) const FORMULAS: [char; 8] = ['=', '+', '-', '@', '＝', '＋', '－', '＠'];

/// A cell for CSV. Names and models come from devices, so a text that a spreadsheet would take for a formula
/// gets a quotation mark in front. So does one after a semicolon, which separates cells in most of Europe.
pub fn csv_cell(column: &ReportColumn, cell: &str) -> String {
    match column.kind.as_str() {
        "text" | "list" => harmless(cell),
        _ => cell.replace(LIST_SEPARATOR, LIST_JOIN),
    }
}

fn harmless(cell: &str) -> String {
    let text = cell.replace(LIST_SEPARATOR, LIST_JOIN);
    let mut harmless = String::with_capacity(text.len());
    let mut begins = true;
    for letter in text.chars() {
        if begins && FORMULAS.contains(&letter) {
            harmless.push('\'');
        }
        begins = letter == ';' || (begins && letter.is_whitespace());
        harmless.push(letter);
    }
    harmless
}

/// Adds a line as [`csv_writer`] writes the [`csv_cell`]s of texts, in a third of the time. Numbers and times are never negative,
/// so they pass as texts.
pub fn csv_line(line: &mut Vec<u8>, cells: impl IntoIterator<Item = impl AsRef<str>>) {
    for (place, cell) in cells.into_iter().enumerate() {
        let (cell, changed) = (cell.as_ref(), &mut String::new());
        let first = cell.bytes().next().unwrap_or(b'x');
        let is_plain =
            first.is_ascii_alphanumeric() && !cell.bytes().any(|byte| matches!(byte, b';' | b'"' | b'\n'));
        let text = if is_plain {
            cell
        } else {
            *changed = harmless(cell).replace('"', "\"\"");
            changed
        };
        // `inf` and `NaN` read as numbers too.
        let is_number =
            matches!(first, b'.' | b'0'..=b'9' | b'i' | b'I' | b'n' | b'N') && text.parse::<f64>().is_ok();
        let quote = (!is_number).then_some(b'"');
        line.extend((place > 0).then_some(b',').into_iter().chain(quote));
        line.extend_from_slice(text.as_bytes());
        line.extend(quote);
    }
    line.push(b'\n');
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_is_what_the_writer_makes_of_its_cells() {
        let pieces = [
            "", "a", "1", ".", "e", "-", "=", " ", ";", ",", "\"", "\n", "ö", "＝", "inf", "NaN", "Infinity",
        ];
        let text = ReportColumn { kind: "text".to_owned(), ..Default::default() };
        for (one, two) in pieces.iter().flat_map(|one| pieces.map(|two| (one, two))) {
            let cells = pieces.map(|three| format!("{one}{two}{three}"));
            let (mut line, mut csv) = (Vec::new(), csv_writer(Vec::new()));
            csv_line(&mut line, &cells);
            csv.write_record(cells.iter().map(|cell| csv_cell(&text, cell))).unwrap();
            assert_eq!(String::from_utf8(line), String::from_utf8(csv.into_inner().unwrap()));
        }
    }

    #[test]
    fn no_text_of_a_device_is_a_formula_to_a_spreadsheet() {
        let column = |kind: &str| ReportColumn { kind: kind.to_owned(), ..Default::default() };
        for text in ["=1+1", "+1", "-1", "@sum", "＝1"] {
            assert_eq!(csv_cell(&column("text"), text), format!("'{text}"));
        }
        for (text, harmless) in [
            ("  =1", "  '=1"),
            ("x;=1", "x;'=1"),
            ("x; \u{a0}+1;-2", "x; \u{a0}'+1;'-2"),
            ("a=b; c-d", "a=b; c-d"),
        ] {
            assert_eq!(csv_cell(&column("text"), text), harmless);
        }
        assert_eq!(csv_cell(&column("list"), "a\n=1"), "a; '=1");
        let mut csv = csv_writer(Vec::new());
        csv.write_record(["x;y", "3", "2026-01-31", ""]).unwrap();
        assert_eq!(csv.into_inner().unwrap(), b"\"x;y\",3,\"2026-01-31\",\"\"\n");
        assert_eq!(csv_cell(&column("list"), "a\nb"), "a; b");
        assert_eq!(csv_cell(&column("number"), "-1"), "-1");
    }
}
