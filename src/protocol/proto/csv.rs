//! Reports as CSV, for the command line and the portal.

use std::io::Write;

use strongroom_domain::reports::LIST_SEPARATOR;

use super::ReportColumn;

/// Separates the items of a list on one line.
pub const LIST_JOIN: &str = "; ";

/// Quotes every text that does not read as a number: cells then stay whole where a semicolon separates them.
pub fn csv_writer<W: Write>(out: W) -> csv::Writer<W> {
    csv::WriterBuilder::new().quote_style(csv::QuoteStyle::NonNumeric).from_writer(out)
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

#[cfg(test)]
mod tests {
    use super::*;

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
