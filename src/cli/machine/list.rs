//! Reads the file of `--from`: machines, each perhaps with a user or a device.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::fs::File;
use std::io::{self, Cursor, Read as _};
use std::path::Path;
use std::slice;

use serde_json::Value;
use strongroom_domain::values::ids::{Invalid, MachineId, UserName};
use strongroom_domain::values::text::Utf8;
use strongroom_domain::values::typed::{letters, lower};
use uuid::Uuid;

use crate::cli::{Exit, Failure};
use crate::import::{ImportDefaults, ImportError, ImportFormat, ImportRecord, ImportRows, rows};

/// Largest file of machines: a million names with some columns each.
const FILE_MAX_BYTES: u64 = 256 * 1024 * 1024;
/// The fields in which our JSON output lists machines.
const JSON_LISTS: [&str; 3] = ["assignments", "machines", "devices"];

/// A machine in a file.
#[derive(Debug)]
pub(super) struct NamedInFile {
    pub(super) place: Place,
    pub(super) name: MachineId,
    pub(super) serial: Option<MachineId>,
    /// The value of the [`TargetColumn`]; empty if there is none.
    pub(super) target: String,
}

/// Where a file names a machine, counted from 1.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Place {
    Line(u64),
    /// In a list of JSON.
    Entry(u64),
}

/// What a row names beside its machine.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum TargetColumn {
    User,
    /// May be missing or empty.
    Device,
}

type Fault = (Place, String);

/// The rows of a file, each once. A file with a wrong line changes no machine.
pub(super) fn read(path: &Path, column: Option<TargetColumn>) -> Result<Vec<NamedInFile>, Failure> {
    let invalid = |what: String| Failure::new(Exit::Invalid, format!("from: {what}"));
    let file = if path == Path::new("-") { crate::cli::input::stdin_unbuffered() } else { File::open(path) };
    let text = file.and_then(|file| io::read_to_string(Utf8::new(file).take(FILE_MAX_BYTES)));
    let text = text.map_err(|error| invalid(format!("cannot read it: {error}")))?;
    if text.len() as u64 == FILE_MAX_BYTES {
        return Err(invalid(format!("it has more than {FILE_MAX_BYTES} bytes")));
    }
    let mut seen = BTreeSet::new();
    let mut names = names_in(&text, column).map_err(|(place, why)| invalid(format!("{place}: {why}")))?;
    names.retain(|named| seen.insert((named.name.clone(), named.serial.clone(), lower(&named.target))));
    if names.is_empty() { Err(invalid("there is no computer in the file".to_owned())) } else { Ok(names) }
}

/// The machines of a file, sorted, for a command that sends them all at once. If rows with several serial numbers have one
/// name, each is called by its serial number.
pub(in crate::cli) fn names_in_file(path: &Path) -> Result<Vec<String>, Failure> {
    let mut serials = BTreeMap::<MachineId, Vec<MachineId>>::new();
    for named in read(path, None)? {
        serials.entry(named.name).or_default().extend(named.serial);
    }
    let names = serials.into_iter().flat_map(|(name, own)| if own.len() > 1 { own } else { vec![name] });
    Ok(names.map(String::from).collect())
}

fn names_in(text: &str, column: Option<TargetColumn>) -> Result<Vec<NamedInFile>, Fault> {
    let mut names = if is_json(text) {
        in_json(text, column)?
    } else {
        let text = text.replace("\r\n", "\n").replace('\r', "\n");
        let names = match table_of(&text) {
            Ok(table) => in_table(table, &text, column)?,
            Err(_) => in_lines(&text, column)?,
        };
        if column == Some(TargetColumn::Device) && names.iter().all(|named| named.target.is_empty()) {
            check_has_no_id(&text)?;
        }
        names
    };
    if column == Some(TargetColumn::User) {
        for named in &mut names {
            named.target = user(&named.target).map_err(|why| (named.place, why))?.into();
        }
    }
    Ok(names)
}

/// Without its id, a row means the machine's only unproved device, which may be another one.
fn check_has_no_id(text: &str) -> Result<(), Fault> {
    let has_id = |line: &str| cells(line, separator(line)).iter().any(|cell| cell.parse::<Uuid>().is_ok());
    let mut lines = (1_u64..).zip(text.split('\n'));
    // A machine may be named by an id too.
    match lines.find(|(_, line)| !is_remark(line) && separator(line).is_some() && has_id(line)) {
        Some((number, _)) => {
            Err((Place::Line(number), "device: call the column of this id `device`, or remove it".to_owned()))
        }
        None => Ok(()),
    }
}

/// A name without a domain is refused, as on the command line. An import would take it for a local user.
fn user(cell: &str) -> Result<UserName, String> {
    if cell.is_empty() {
        return Err("user: a user beside each computer, or --user for all computers".to_owned());
    }
    if cell.contains(';') || cell.matches('@').count() > 1 {
        return Err("user: one user on a row; repeat the computer for another".to_owned());
    }
    cell.parse().map_err(|why: Invalid| why.to_string())
}

/// A name may begin with a bracket, too, but no quotation mark follows it.
fn is_json(text: &str) -> bool {
    let rest = text.trim_start_matches(|letter: char| letter.is_whitespace() || "[{".contains(letter));
    text.trim_start().starts_with(['[', '{']) && rest.starts_with(['"', ']', '}'])
}

fn in_json(text: &str, column: Option<TargetColumn>) -> Result<Vec<NamedInFile>, Fault> {
    let documents = serde_json::Deserializer::from_str(text).into_iter::<Value>();
    let documents: Vec<Value> = documents
        .collect::<Result<_, _>>()
        .map_err(|error| (Place::Line(error.line() as u64), "it is not valid JSON".to_owned()))?;
    let named = |(number, entry): (u64, &Value)| -> Result<NamedInFile, Fault> {
        let fields = || entry.as_object().into_iter().flatten();
        let field = |wanted: &str| match fields().find(|(name, _)| letters(name) == wanted) {
            None | Some((_, Value::Null)) => Ok(None),
            Some((_, Value::String(text))) => Ok(Some(text.as_str())),
            Some((_, Value::Array(one))) if one.len() == 1 && one[0].is_string() => Ok(one[0].as_str()),
            Some(_) => Err((Place::Entry(number), format!("{wanted}: one text"))),
        };
        let mut target = None;
        for name in column.map(TargetColumn::names).unwrap_or_default() {
            if target.is_none() {
                target = field(name)?;
            }
        }
        let named = NamedInFile::new(Place::Entry(number), field("machine")?.unwrap_or_default())?;
        let serial = field("serial")?.and_then(MachineId::of_serial);
        Ok(NamedInFile { serial, target: target.unwrap_or_default().to_owned(), ..named })
    };
    (1..).zip(documents.iter().flat_map(entries)).map(named).collect()
}

/// The objects in a document that each name a machine. A report has a document for each row.
fn entries(document: &Value) -> &[Value] {
    // The lists of a single machine are its history, which includes the users who were removed.
    if document.get("machine").is_some() {
        return slice::from_ref(document);
    }
    let lists = JSON_LISTS.into_iter().filter_map(|name| document.get(name));
    match (lists.chain([document]).find_map(Value::as_array), document.get("row")) {
        (Some(list), _) => list.as_slice(),
        (None, Some(row)) => slice::from_ref(row),
        (None, None) if document.get("header").is_some() || document.get("totals").is_some() => &[],
        (None, None) => slice::from_ref(document),
    }
}

fn table_of(text: &str) -> Result<ImportRows, ImportError> {
    rows(ImportFormat::Csv, Cursor::new(text.to_owned()), None, ImportDefaults::default())
}

/// A table whose header the import knows.
fn in_table(table: ImportRows, text: &str, column: Option<TargetColumn>) -> Result<Vec<NamedInFile>, Fault> {
    let lines: Vec<&str> = text.split('\n').collect();
    let mut header = None;
    let mut names = Vec::new();
    for row in table {
        let row = row.map_err(|error| (Place::Line(1), error.to_string()))?;
        let (place, index) = (Place::Line(row.line), row.line as usize - 1);
        let (machine, domain) = match row.record {
            ImportRecord::Machine(machine) => (machine.machine, machine.description.domain),
            ImportRecord::Key(key) => (key.deposit.machine, key.machine_domain),
            ImportRecord::Rejected(why) => return Err((place, why.to_string())),
            ImportRecord::Other => continue,
        };
        if machine == MachineId::none() {
            return Err((place, "machine: a name".to_owned()));
        }
        // The import corrects or drops a doubtful user, and knows no device, so the cell is read here.
        let find = || {
            let mut above = lines.iter().take(index).filter(|line| !is_remark(line));
            above.find_map(|line| Some((separator(line), column?.position(&cells(line, separator(line)))?)))
        };
        let target = match *header.get_or_insert_with(find) {
            Some((separator, at)) => {
                let whole = lines.get(index).filter(|line| line.matches('"').count() % 2 == 0);
                whole.and_then(|line| cells(line, separator).get(at).copied())
            }
            None => Some(""),
        };
        let target = target.ok_or_else(|| (place, "row: all its values on one line".to_owned()))?;
        // Two domains may have a machine of this name.
        let whole =
            MachineId::called(&format!("{domain}\\{machine}")).ok().filter(|_| machine.parts().1.is_empty());
        let (name, serial) = (whole.unwrap_or(machine), MachineId::of_serial(&row.label.serial));
        names.push(NamedInFile { place, name, serial, target: target.to_owned() });
    }
    Ok(names)
}

/// Lines that begin with a machine. Without a header, the second value is the target.
fn in_lines(text: &str, column: Option<TargetColumn>) -> Result<Vec<NamedInFile>, Fault> {
    let lines = (1_u64..).zip(text.split('\n')).filter(|(_, line)| !is_remark(line));
    let lines = lines.map(|(number, line)| {
        let values = cells(line, separator(line));
        // If only machines are wanted, the whole line is the name, unless a user stands beside it.
        let has_user = values.get(1).is_some_and(|second| user(second).is_ok());
        (number, if column.is_some() || has_user { values } else { cells(line, None) })
    });
    let mut lines = lines.filter(|(_, cells)| cells.iter().any(|cell| !cell.is_empty())).peekable();
    let header = lines.next_if(|(_, cells)| {
        cells[0].eq_ignore_ascii_case("name") || table_of(&format!("{},model", cells[0])).is_ok()
    });
    let at = header.as_ref().map_or(column.and(Some(1)), |(_, names)| column?.position(names));
    let width = header.as_ref().map_or(2, |(_, names)| names.len());
    let mut names = Vec::new();
    for (number, cells) in lines {
        let place = Place::Line(number);
        if cells.iter().skip(width).any(|cell| !cell.is_empty()) {
            return Err((place, format!("row: at most {width} values, or a header that names the columns")));
        }
        let target = at.and_then(|at| cells.get(at).copied()).unwrap_or_default().to_owned();
        names.push(NamedInFile { target, ..NamedInFile::new(place, cells[0])? });
    }
    Ok(names)
}

/// Whether a line is a comment, or one that PowerShell or a spreadsheet writes above a table.
fn is_remark(line: &str) -> bool {
    let line = line.trim().trim_start_matches('"');
    line.starts_with('#') || line.get(..4).is_some_and(|begin| begin.eq_ignore_ascii_case("sep="))
}

/// The separator of a line whose first value contains none.
fn separator(line: &str) -> Option<char> {
    let first = line.trim_start().chars().find(|letter| ",;\t".contains(*letter));
    first.or_else(|| line.contains('|').then_some('|'))
}

/// The values of a line: at least one. No machine, user or device has a quotation mark in its name.
fn cells(line: &str, separator: Option<char>) -> Vec<&str> {
    let mut is_quoted = false;
    let values = line.split(|letter: char| {
        is_quoted ^= letter == '"';
        Some(letter) == separator && !is_quoted
    });
    values.map(|value| value.trim().trim_start_matches("=\"").trim_matches('"').trim()).collect()
}

impl NamedInFile {
    fn new(place: Place, name: &str) -> Result<Self, Fault> {
        let name = MachineId::called(name).map_err(|why| (place, why.to_string()))?;
        Ok(Self { place, name, serial: None, target: String::new() })
    }
}

impl TargetColumn {
    /// The names of the column without case and punctuation, the best first.
    fn names(self) -> &'static [&'static str] {
        match self {
            Self::User => &[
                "user",
                "username",
                "owner",
                "userprincipalname",
                "upn",
                "primaryuser",
                "primaryuserupn",
                "assigneduser",
                "assignedto",
                "account",
                "users",
            ],
            Self::Device => &["device", "deviceid", "id"],
        }
    }

    fn position(self, header: &[&str]) -> Option<usize> {
        self.names().iter().find_map(|known| header.iter().position(|name| letters(name) == *known))
    }
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Line(number) => write!(f, "line {number}"),
            Self::Entry(number) => write!(f, "entry {number}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::TargetColumn::{Device, User};
    use super::*;

    fn names(text: &str, column: Option<TargetColumn>) -> Vec<String> {
        let row = |named: &NamedInFile| format!("{} {} {}", named.place, named.name, named.target);
        names_in(text, column).unwrap().iter().map(|named| row(named).trim_end().to_owned()).collect()
    }

    #[test]
    fn a_file_is_a_list_of_names_or_a_table() {
        assert_eq!(names("PC-1\r\n\r\n# sold\r\n\"PC-2\"\r\n", None), ["line 1 PC-1", "line 4 PC-2"]);
        assert_eq!(
            names("ComputerName;Domain\nPC-1;corp.example\nPC-2;\n", None),
            ["line 2 PC-1.corp.example", "line 3 PC-2"]
        );
        assert_eq!(names("Name\nPC-1\n", None), ["line 2 PC-1"]);
        assert_eq!(names(r"PC-1,CORP\ada", None), ["line 1 PC-1"]);
        assert_eq!(names_in("PC-1\nPC/2\n", None).unwrap_err().0, Place::Line(2));
    }

    #[test]
    fn a_list_of_users_reads_the_same_however_it_was_saved() {
        let expected = [("PC-1", r"CORP\ada"), ("PC-2", r"corp.example\ben")];
        let expected = expected.map(|(machine, user)| (machine.to_owned(), user.to_owned()));
        let file = tempfile::NamedTempFile::new().unwrap();
        for table in [
            "<PC-1>,<CORP\\ada>\n\n<PC-2>,<ben@corp.example>,\n,\n<PC-1>,<corp\\ADA>",
            "<Name>,<User>\n<PC-1>,<CORP\\ada>\n<PC-2>,<ben@corp.example>\n",
            "#TYPE Row\n<UPN>,<Room>,<Computer Name>\n<CORP\\ada>,,<PC-1>\n\n<ben@corp.example>,<7>,<PC-2>\n",
            "sep=,\n<machine>,<note>,<user>\n<PC-1>,\"a, b\",<CORP\\ada>\n<PC-2>,,<ben@corp.example>\n",
        ] {
            for (separator, quote, end) in [(",", "", "\n"), (";", "\"", "\r\n"), ("\t", "", "\r")] {
                let text = table.replace(',', separator).replace(['<', '>'], quote).replace('\n', end);
                let marked = format!("\u{feff}{text}");
                let wide: Vec<u8> = marked.encode_utf16().flat_map(u16::to_le_bytes).collect();
                for bytes in [text.as_bytes(), marked.as_bytes(), wide.as_slice()] {
                    std::fs::write(file.path(), bytes).unwrap();
                    let rows = read(file.path(), Some(User)).unwrap();
                    let rows: Vec<_> =
                        rows.into_iter().map(|row| (row.name.to_string(), row.target)).collect();
                    assert_eq!(rows, expected, "{text}");
                }
            }
        }
    }

    #[test]
    fn a_row_without_exactly_one_whole_user_is_refused() {
        for row in ["PC-2", "PC-2,", "PC-2,ben", "PC-2,a@b.example;c@b.example", r"PC-2,CORP\ben,CORP\cy"] {
            for header in ["machine,user", "# no header"] {
                let text = format!("{header}\nPC-1,CORP\\ada\n{row}\n");
                assert_eq!(names_in(&text, Some(User)).unwrap_err().0, Place::Line(3), "{text}");
            }
        }
    }

    #[test]
    fn a_row_may_name_a_device() {
        let expected = ["line 2 PC-1 0a1b2c3d", "line 3 PC-2"];
        assert_eq!(names("\nPC-1;0a1b2c3d\nPC-2\n", Some(Device)), expected);
        assert_eq!(names("Device ID,machine\n=\"0a1b2c3d\",PC-1\n,PC-2\n", Some(Device)), expected);
        assert_eq!(names("machine,model\nPC-1,X13\n", Some(Device)), ["line 2 PC-1"]);
        let unnamed = "machine,stolen laptop\nPC-1,0a1b2c3d-0000-4000-8000-000000000001\n";
        assert_eq!(names_in(unnamed, Some(Device)).unwrap_err().0, Place::Line(2));
    }

    #[test]
    fn a_cell_with_a_user_on_each_of_its_lines_is_refused() {
        let text = "machine,users\nPC-1,\"CORP\\ada\nCORP\\ben\"\n";
        assert_eq!(names_in(text, Some(User)).unwrap_err().0, Place::Line(2));
    }

    #[test]
    fn our_json_output_is_a_list() {
        let lapsed = r#"{"assignments": [{"machine": "PC-1", "user": "CORP\\ada"}]}"#;
        assert_eq!(names(lapsed, Some(User)), [r"entry 1 PC-1 CORP\ada"]);
        assert_eq!(names(r#"[{"Machine": "PC-1", "users": []}]"#, Some(Device)), ["entry 1 PC-1"]);
        let shown = lapsed.replacen('{', r#"{"machine": "PC-1", "#, 1);
        assert_eq!(names_in(&shown, Some(User)).unwrap_err().0, Place::Entry(1));
        let report = r#"{"header": {}}
            {"row": {"machine": "PC-1", "users": ["CORP\\ada"]}}
            {"totals": {"machines": 1}}"#;
        assert_eq!(names(report, Some(User)), [r"entry 1 PC-1 CORP\ada"]);
    }
}
