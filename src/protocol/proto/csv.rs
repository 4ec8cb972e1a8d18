//! Reports as CSV, for the command line and the portal.

use std::borrow::Cow;
use std::io::Write;

use strongroom_domain::reports::LIST_SEPARATOR;

use super::ReportColumn;

/// Separates the items of a list on one line.
pub const LIST_JOIN: &str = "; ";

/// Bytes that are written at once.
const BUFFER_BYTES: usize = 64 * 1024;

/// Quotes every text that does not read as a number: cells then stay whole where a semicolon separates them.
pub fn csv_writer<W: Write>(out: W) -> csv::Writer<W> {
    csv::WriterBuilder::new()
        .buffer_capacity(BUFFER_BYTES)
        .quote_style(csv::QuoteStyle::NonNumeric)
        .from_writer(out)
}

/// Characters with which a cell is a formula to a spreadsheet, also in their wide forms.
const FORMULAS: [char; 8] = ['=', '+', '-', '@', '＝', '＋', '－', '＠'];

/// A cell for CSV. Names and models come from devices, so a text that a spreadsheet would take for a formula
/// gets a quotation mark in front. So does one after a semicolon, which separates cells in most of Europe.
pub fn csv_cell(column: &ReportColumn, cell: &str) -> String {
    let text = cell.replace(LIST_SEPARATOR, LIST_JOIN);
    if !matches!(column.kind.as_str(), "text" | "list") {
        return text;
    }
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

/// As [`csv_cell`], without a copy of a cell that stays as it is, which nearly all do.
pub fn csv_bytes<'a>(column: &ReportColumn, cell: &'a str) -> Cow<'a, [u8]> {
    let begins_plainly = cell.as_bytes().first().is_none_or(u8::is_ascii_alphanumeric);
    match begins_plainly && !cell.bytes().any(|byte| byte == b';' || byte == LIST_SEPARATOR as u8) {
        true => Cow::Borrowed(cell.as_bytes()),
        false => Cow::Owned(csv_cell(column, cell).into_bytes()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_text_of_a_device_is_a_formula_to_a_spreadsheet() {
        let column = |kind: &str| ReportColumn { kind: kind.to_owned(), ..Default::default() };
        for text in ["=1+1", "+1", "-1", "@sum", "＝1"] {
            assert_eq!(csv_bytes(&column("text"), text), format!("'{text}").as_bytes());
        }
        for (text, harmless) in [
            ("  =1", "  '=1"),
            ("x;=1", "x;'=1"),
            ("x; \u{a0}+1;-2", "x; \u{a0}'+1;'-2"),
            ("a=b; c-d", "a=b; c-d"),
        ] {
            assert_eq!(csv_bytes(&column("text"), text), harmless.as_bytes());
        }
        assert_eq!(csv_bytes(&column("list"), "a\n=1"), &b"a; '=1"[..]);
        let mut csv = csv_writer(Vec::new());
        csv.write_record(["x;y", "3", "2026-01-31", ""]).unwrap();
        assert_eq!(csv.into_inner().unwrap(), b"\"x;y\",3,\"2026-01-31\",\"\"\n");
        assert_eq!(csv_cell(&column("list"), "a\nb"), "a; b");
        assert_eq!(csv_cell(&column("number"), "-1"), "-1");
    }
}
