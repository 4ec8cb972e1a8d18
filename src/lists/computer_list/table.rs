//! The computers in a table, or in plain lines.

use strongroom_values::ids::MachineId;
use strongroom_values::typed::letters;
use uuid::Uuid;

use super::{Fault, ListedComputer, Place, Purpose, Row, TargetColumn, user};

/// The columns with the name of a computer, without case and punctuation, the best first. Imports use these too.
#[rustfmt::skip]
pub const NAME_COLUMNS: &[&str] = &[
    "machine", "computername", "pscomputername", "machinename", "devicename", "devicedisplayname", "computer", "hostname", "pcname",
    "device", "host", "pc", "dnshostname", "serialnumber", "serial", "name", "displayname", "netbiosname", "netbiosname0", "name0",
    "systemname", "endpointname", "assetname", "workstation", "fqdn", "rechnername", "hardwareserial", "serialno", "servicetag", "udid",
];
/// The columns with its serial number.
#[rustfmt::skip]
pub const SERIAL_COLUMNS: &[&str] = &[
    "serial", "serialnumber", "serialno", "servicetag", "biosserialnumber", "systemserialnumber", "deviceserialnumber", "hardwareserial",
];
/// Beside a column `Name`, these have something else: the hypervisor of a virtual machine, or the ID of a device.
const VAGUE_NAME_COLUMNS: &[&str] = &["device", "host", "pc"];
const DISTINGUISHED_NAME_COLUMNS: &[&str] =
    &["distinguishedname", "dn", "computerdistinguishedname", "computerdn"];
const DOMAIN_COLUMNS: &[&str] = &["domain", "domainname", "machinedomain"];
/// How a saved report of Configuration Manager ends the title of the column: `Details_Table0_Netbios_Name0`.
const REPORT_COLUMN_END: &str = "netbiosname0";

const LINE_ENDS: [char; 2] = ['\n', '\r'];
const SEPARATORS: [char; 4] = [',', ';', '\t', '|'];
/// Most rows above the header: the title and the totals of a report.
const TITLE_ROWS_MAX: usize = 10;
/// Most cells of a header: as many as a spreadsheet has columns.
const COLUMNS_MAX: usize = 16_384;
/// Most lines of a row with a quoted cell. Beyond that, its quotation mark is taken for a typing error.
const ROW_LINES_MAX: usize = 100;

/// One row of the text, which may have several lines.
#[derive(Clone, Copy)]
struct TextRow<'a> {
    line: u64,
    text: &'a str,
    follows_gap: bool,
}

/// Where a table has the values that are read.
struct Header<'a> {
    row: TextRow<'a>,
    separator: Option<char>,
    width: usize,
    name: Option<usize>,
    serial: Option<usize>,
    distinguished_name: Option<usize>,
    domain: Option<usize>,
    target: Option<usize>,
}

/// Passes each row to `add`.
pub(super) fn read(
    text: &str,
    purpose: Purpose,
    add: &mut dyn FnMut(Row) -> Result<(), Fault>,
) -> Result<(), Fault> {
    let Some(header) = Header::find(text, purpose.column()) else {
        return read_without_header(text, purpose, add);
    };
    // Files that were joined repeat the header.
    let mut rows = rows(text).filter(|row| row.line > header.row.line && row.text != header.row.text);
    rows.try_for_each(|row| add(header.read(row, purpose.column())))
}

/// Each row begins with a computer, and may have its target. For a reveal, several names may also stand on one line.
fn read_without_header(
    text: &str,
    purpose: Purpose,
    add: &mut dyn FnMut(Row) -> Result<(), Fault>,
) -> Result<(), Fault> {
    for row in rows(text) {
        let (place, cells) = (Place::Line(row.line), row.cells(&SEPARATORS)?);
        let count = cells.iter().rposition(|cell| !cell.is_empty()).map_or(0, |last| last + 1);
        let has_user =
            count == 2 && user(cells[1]).is_ok() && !(purpose == Purpose::Reveal && cells[0].contains('\\'));
        if count <= 1 || has_user || (count == 2 && purpose.column().is_some()) {
            let target = cells.get(1).filter(|_| purpose.column().is_some()).copied().unwrap_or_default();
            add(ListedComputer::new(place, cells[0])
                .map(|own| ListedComputer { target: target.to_owned(), ..own }))?;
        } else if purpose == Purpose::Reveal {
            let mut names = cells.iter().filter(|cell| !cell.is_empty());
            names.try_for_each(|name| add(ListedComputer::new(place, name)))?;
        } else {
            // The other cells may be computers that must not change, such as the replacements of retired ones.
            return Err(place.fault(
                "it is unclear which column contains the computers. Give that column the heading \
                 \"Computer name\", or delete the other columns",
            ));
        }
    }
    Ok(())
}

impl<'a> Header<'a> {
    /// The first row with the title of a column of computers. Below other rows it must stand out, because `Workstation` may
    /// also be a value.
    fn find(text: &'a str, column: Option<TargetColumn>) -> Option<Self> {
        let first = rows(text).next()?;
        let first_width = first.cells(&SEPARATORS).ok()?.iter().filter(|cell| !cell.is_empty()).count();
        let mut headers = rows(text).take(TITLE_ROWS_MAX + 1).filter_map(|row| Self::of(row, column));
        headers.find(|own| own.row.line == first.line || own.row.follows_gap || own.width > first_width)
    }

    fn of(row: TextRow<'a>, column: Option<TargetColumn>) -> Option<Self> {
        let separator = row.text.trim_start().chars().find(|letter| SEPARATORS.contains(letter));
        let cells = row.cells(separator.as_slice()).ok().filter(|cells| cells.len() <= COLUMNS_MAX)?;
        let titles = Vec::from_iter(cells.into_iter().map(letters));
        let place = |known: &[&str], except: Option<usize>| {
            let is_at = |place: &usize, known: &str| titles[*place] == known && Some(*place) != except;
            known.iter().find_map(|known| (0..titles.len()).find(|place| is_at(place, known)))
        };
        let is_clear = |name: &&str| !SERIAL_COLUMNS.contains(name) && !VAGUE_NAME_COLUMNS.contains(name);
        let serial = place(SERIAL_COLUMNS, None);
        // Beside serial numbers, a column `device` is what `machine device` asks for.
        let target_of_serial = column.filter(|_| serial.is_some()).and_then(|own| place(own.names(), None));
        let name = place(&Vec::from_iter(NAME_COLUMNS.iter().copied().filter(is_clear)), None)
            .or_else(|| titles.iter().position(|own| own.ends_with(REPORT_COLUMN_END)))
            .or_else(|| place(VAGUE_NAME_COLUMNS, target_of_serial));
        let header = Self {
            row,
            separator,
            width: titles.len(),
            name,
            serial,
            distinguished_name: place(DISTINGUISHED_NAME_COLUMNS, None),
            domain: place(DOMAIN_COLUMNS, None),
            target: column.and_then(|column| place(column.names(), name)),
        };
        header.name.or(header.serial).or(header.distinguished_name).map(|_| header)
    }

    fn read(&self, row: TextRow<'_>, column: Option<TargetColumn>) -> Row {
        let (place, cells) = (Place::Line(row.line), row.cells(self.separator.as_slice())?);
        let cell = |at: Option<usize>| at.and_then(|at| cells.get(at).copied()).unwrap_or_default();
        let may_be_shifted = column.is_some() || self.name != Some(0);
        if may_be_shifted && cells.iter().skip(self.width).any(|cell| !cell.is_empty()) {
            return Err(
                place.fault(format!("the row has more values than the {} columns of the header", self.width))
            );
        }
        // Without its ID, a row means the computer's only unproved device, which may be another one.
        let is_id = |(at, cell): (usize, &&str)| Some(at) != self.name && cell.parse::<Uuid>().is_ok();
        if column == Some(TargetColumn::Device)
            && self.target.is_none()
            && cells.iter().enumerate().any(is_id)
        {
            return Err(place.fault(
                "the row contains a device ID in an unrecognised column. Give that column the heading \
                 \"device\", or remove it",
            ));
        }
        let (in_directory, directory) = computer_in(cell(self.distinguished_name));
        let serial = MachineId::of_serial(cell(self.serial));
        let name = match (cell(self.name), &serial) {
            (name, _) if !in_directory.is_empty() && (name.is_empty() || name.contains('{')) => in_directory,
            // Users name their Macs, and many of those names are the same.
            (name, Some(serial)) if name.is_empty() || name.contains(' ') => serial.as_str(),
            (name, _) => name,
        };
        let own = ListedComputer::new(place, name)?;
        // Two domains may have a computer of this name.
        let domain = Some(cell(self.domain)).filter(|domain| !domain.is_empty()).unwrap_or(&directory);
        let has_no_domain = own.name.parts().1.is_empty() && Some(&own.name) != serial.as_ref();
        let whole = MachineId::called(&format!("{domain}\\{}", own.name)).ok().filter(|_| has_no_domain);
        Ok(ListedComputer {
            place,
            name: whole.unwrap_or(own.name),
            serial,
            target: cell(self.target).to_owned(),
        })
    }
}

/// The computer and its domain in `CN=PC-1,OU=Berlin,DC=corp,DC=example`. The name of a recovery key may stand before it.
fn computer_in(distinguished_name: &str) -> (&str, String) {
    let values = |kind: &'static str| {
        let parts = distinguished_name.split(',').filter_map(|part| part.split_once('='));
        parts.filter(move |(own, _)| own.trim().eq_ignore_ascii_case(kind)).map(|(_, value)| value.trim())
    };
    (
        values("CN").find(|name| !name.contains('{')).unwrap_or_default(),
        Vec::from_iter(values("DC")).join("."),
    )
}

/// The rows of `text`, without empty ones and without what programs print around a table.
fn rows(text: &str) -> impl Iterator<Item = TextRow<'_>> {
    let (mut rest, mut next_line) = (text, 1);
    std::iter::from_fn(move || {
        let mut follows_gap = false;
        while !rest.is_empty() {
            let (length, line_count) = row_extent(rest);
            let (text, after) = rest.split_at(length);
            let line = next_line;
            (rest, next_line) = (after, line + line_count);
            if !is_decoration(text) {
                return Some(TextRow { line, text: text.trim_end_matches(LINE_ENDS), follows_gap });
            }
            follows_gap = true;
        }
        None
    })
}

/// The lines of `text`, each with its end: a line feed, a carriage return, or both.
fn lines(mut text: &str) -> impl Iterator<Item = &str> {
    std::iter::from_fn(move || {
        let line = text.split_inclusive(LINE_ENDS).next()?;
        let has_both = line.ends_with('\r') && text[line.len()..].starts_with('\n');
        let (line, rest) = text.split_at(line.len() + usize::from(has_both));
        text = rest;
        Some(line)
    })
}

/// The bytes and the lines of the first row of `text`, with its end.
fn row_extent(text: &str) -> (usize, u64) {
    let first = lines(text).next().unwrap_or_default();
    // A quotation mark inside a cell, as in `14" laptop`, opens nothing.
    if first.match_indices('"').any(|(at, _)| at == 0 || first[..at].ends_with(SEPARATORS)) {
        let (mut length, mut is_quoted) = (0, false);
        for (line, count) in lines(text).take(ROW_LINES_MAX).zip(1..) {
            length += line.len();
            is_quoted ^= line.matches('"').count() % 2 == 1;
            if !is_quoted {
                return (length, count);
            }
        }
    }
    (first.len(), 1)
}

/// Whether a row is empty, a ruler, a comment, or a line such as `#TYPE`, `sep=;` or `(2 rows affected)`.
fn is_decoration(text: &str) -> bool {
    let text = text.trim().trim_start_matches('"');
    let counted =
        text.strip_prefix('(').filter(|_| text.ends_with(')')).and_then(|text| text.split_once(' '));
    text.chars().all(|letter| "-=+\" ".contains(letter) || SEPARATORS.contains(&letter))
        || text.starts_with('#')
        || text.get(..4).is_some_and(|begin| begin.eq_ignore_ascii_case("sep="))
        || counted.is_some_and(|(count, _)| count.parse::<u64>().is_ok())
}

impl<'a> TextRow<'a> {
    /// The values of the row: at least one. No computer, user or device has a quotation mark in its name.
    fn cells(self, separators: &[char]) -> Result<Vec<&'a str>, Fault> {
        Place::Line(self.line).check_length(self.text)?;
        let (mut is_quoted, mut may_open) = (false, true);
        let values = self.text.split(|letter: char| {
            let ends_cell = separators.contains(&letter) && !is_quoted;
            is_quoted ^= letter == '"' && (is_quoted || may_open);
            // A second quotation mark after the closing one is a doubled one.
            may_open = ends_cell || (may_open && " =\"".contains(letter)) || (may_open && is_quoted);
            ends_cell
        });
        Ok(values.map(|value| value.trim().trim_start_matches("=\"").trim_matches('"').trim()).collect())
    }
}
