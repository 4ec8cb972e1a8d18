//! Reads a row of named values as a key or a machine. The rows of a table share their names; each JSON record
//! has its own.

mod keys;

use std::sync::Arc;

use strongroom_values::deposit::Label;
use strongroom_values::ids::{Invalid, KeyId, MachineId, Timestamp, with_domain_before};
use strongroom_values::secret::Secret;
use strongroom_values::secrets::{SecretKind, check_is_none, is_type_name, kind_of};
use strongroom_values::times::DateOrder;
use strongroom_values::typed::lower;
use zeroize::Zeroizing;

pub(super) use self::keys::{is_other_protector, missing_secret};
use super::cells::{is_placeholder, means_no_key};
use super::columns::{ImportColumn, TableHeader, TableKind, is_account, is_join_type};
use super::dn::{DirectoryName, recovery_object, unit_of};
use super::fields::{MachineFields, Remarks, shown_text};
use super::guid::ByteOrder;
use super::lines::LINE_MAX_BYTES;
use super::{ImportDefaults, ImportRecord, ImportRow, SourceNotes};

/// Parts of the names of columns that may hold keys.
const KEY_WORDS: [&str; 5] = ["key", "protector", "recovery", "password", "bitlocker"];

/// Beginnings of the operating systems of phones and tablets, in lower case. They have no disk keys.
const MOBILE_SYSTEMS: [&str; 5] = ["ios", "ipad", "iphone", "android", "tvos"];

/// The field of errors about a whole row.
pub(super) const FIELD: &str = "row";

/// Reads rows under one header.
pub(super) struct RowReader {
    pub(super) header: Arc<TableHeader>,
    /// The current row.
    pub(super) values: RowValues,
    /// The values are padded with spaces, to stand below each other.
    pub(super) is_padded: bool,
}

/// How a file writes what can be read in two ways, as far as its rows tell.
#[derive(Clone, Copy, Default)]
pub(super) struct FileHabits {
    /// Of key ids without hyphens.
    byte_order: Option<ByteOrder>,
    pub(super) dates: DateOrder,
}

/// The values of one row.
pub(super) struct RowValues {
    /// All values, one after the other.
    pub(super) bytes: Zeroizing<Vec<u8>>,
    /// Where each value ends.
    pub(super) ends: Vec<usize>,
    /// The last value lacks its closing quotation mark.
    pub(super) is_open: bool,
    /// The row went on over several lines. How these lines ended in the file is not known any more.
    pub(super) is_joined: bool,
}

impl RowReader {
    pub(super) fn new(header: Arc<TableHeader>, values: RowValues) -> Self {
        Self { header, values, is_padded: false }
    }

    /// The records in the current row, which begins on `line`: at least one.
    pub(super) fn rows(
        &self,
        line: u64,
        defaults: &ImportDefaults,
        habits: &mut FileHabits,
    ) -> Vec<ImportRow> {
        let rows = self.check_count().and_then(|()| match self.header.kind {
            TableKind::Keys => self.keys(line, defaults, habits),
            TableKind::Machines => {
                self.check_unknown(false).and_then(|()| self.machine(line, defaults, habits))
            }
        });
        let mut rows = rows.unwrap_or_else(|invalid| vec![ImportRow::rejected(line, invalid)]);
        let is_rejected = rows.iter().any(|row| matches!(row.record, ImportRecord::Rejected(_)));
        if !is_rejected && self.header.kind == TableKind::Keys {
            rows.extend(
                self.check_unknown(!rows.is_empty()).err().map(|invalid| ImportRow::rejected(line, invalid)),
            );
        }
        if rows.is_empty() && self.header.kind == TableKind::Keys && self.tells_of_failure() {
            let expected = "The export is incomplete: this row has an error in place of its key. Export \
                this key again.";
            rows.push(ImportRow::rejected(line, Invalid::new("secret", expected)));
        }
        if rows.is_empty() {
            // A machine without a key, or another protector of its volume.
            let mut row = ImportRow::new(line, ImportRecord::Other, None);
            if self.header.kind == TableKind::Keys {
                let machine = self.lossy(ImportColumn::Machine);
                let name = shown_text("", machine, &mut Remarks::default()).unwrap_or_default();
                row.label = Label { name, ..self.label() };
            }
            rows.push(row);
        }
        rows
    }

    /// When the device of the current row was enrolled, in a table of machines.
    pub(super) fn enrolled_at(&self, mut habits: FileHabits) -> Option<Timestamp> {
        if self.header.kind != TableKind::Machines || self.check_count().is_err() {
            return None;
        }
        self.made_at(&DirectoryName::default(), &mut habits, &mut Remarks::default())
    }

    /// Whether a script has noted in the row that a request failed.
    fn tells_of_failure(&self) -> bool {
        self.header.names.iter().enumerate().any(|(place, name)| {
            let value = lower(text(self.values.at(place), "").unwrap_or_default());
            match name.as_str() {
                "error" | "errormessage" | "exception" => {
                    !["0", "false"].contains(&value.as_str()) && !means_no_key(&value)
                }
                "status" | "result" => value.starts_with("fail") || value.starts_with("error"),
                _ => false,
            }
        })
    }

    fn check_count(&self) -> Result<(), Invalid> {
        let (expected, found) = (self.header.columns.len(), self.values.ends.len());
        // A spreadsheet omits empty values at the end, or adds some.
        let is_blank = |place| self.values.at(place).trim_ascii().is_empty();
        if found < expected || !(expected..found).all(is_blank) {
            let expected = format!(
                "The header has {expected} columns, but this row has {found} values. Add the missing \
                 values, or put values that contain the separator in quotation marks."
            );
            return Err(Invalid::new(FIELD, expected));
        }
        // A stray separator shifts values into such a column. The first one cannot get any: it numbers the rows.
        if let Some(place) =
            (1..expected).find(|place| self.header.names[*place].is_empty() && !is_blank(*place))
        {
            return Err(Invalid::new(
                FIELD,
                format!(
                    "Column {} has a value, but no name in the header. Check the row for an extra \
                     separator, or name the column.",
                    place + 1
                ),
            ));
        }
        Ok(())
    }

    /// Checks that no key is in a column that is not read for keys. If the column of the secrets is unknown,
    /// the table passes for one of machines, and its keys would be lost.
    fn check_unknown(&self, has_key: bool) -> Result<(), Invalid> {
        use ImportColumn::{Created, Date, Note, Protector, Secret, Time, TpmOwner, VolumeType};
        let secret = self.lossy(Secret);
        for (place, column) in self.header.columns.iter().enumerate() {
            let text = std::str::from_utf8(self.values.at(place)).unwrap_or_default();
            let is_read =
                !matches!(column, None | Some(Note | Protector | VolumeType | Created | Date | Time));
            // A script may print one text with the id and the password into the columns of both.
            let is_repeated = has_key && text.trim() == secret;
            // The fields of a machine have their own checks.
            let is_checked = is_repeated || self.header.kind == TableKind::Machines;
            if matches!(column, Some(Secret | TpmOwner)) || (is_read && is_checked) {
                continue;
            }
            let may_have_keys = || KEY_WORDS.iter().any(|word| self.header.names[place].contains(word));
            let column = place + 1;
            // PowerShell writes the type of a list that it does not write out.
            if !has_key && !is_read && is_type_name(text) && (may_have_keys() || text.contains("BitLocker")) {
                let expected = format!(
                    "Column {column} has the name of a .NET type instead of its values. Expand the property \
                     with Select-Object before you export it."
                );
                return Err(Invalid::new(FIELD, expected));
            }
            if check_is_none("", text).is_err() {
                let expected = format!(
                    "Column {column} has a recovery key, but is not recognised as the key column. Select it \
                     with --map secret=NAME."
                );
                return Err(Invalid::new(FIELD, expected));
            }
        }
        Ok(())
    }

    fn machine(
        &self,
        line: u64,
        defaults: &ImportDefaults,
        habits: &mut FileHabits,
    ) -> Result<Vec<ImportRow>, Invalid> {
        let name = self.directory_name();
        if name.key_id.is_some() {
            return Err(missing_secret());
        }
        let class = lower(self.lossy(ImportColumn::Class));
        if !class.is_empty() && !class.contains("computer") && !self.header.has(ImportColumn::Machine) {
            return Ok(Vec::new());
        }
        let os = lower(self.lossy(ImportColumn::Os));
        if MOBILE_SYSTEMS.iter().any(|mobile| os.starts_with(mobile)) {
            let remark = Invalid::new("os", "Phones and tablets are not imported. No action is needed.");
            return Ok(vec![ImportRow::new(line, ImportRecord::Other, Some(remark))]);
        }
        if self.is_work_account() {
            return Ok(Vec::new());
        }
        let mut remarks = Remarks::default();
        let (machines, domain) = self.machine_names(&name, &mut remarks)?;
        let users = self.users("users", &mut remarks);
        // This checks the date of `enrolled_at`, and learns from it.
        self.made_at(&name, habits, &mut remarks);
        let mut text = |column, field| self.first(column, field, &mut remarks);
        let fields = MachineFields {
            machines: &machines,
            domain,
            name: text(ImportColumn::Name, "name"),
            make: text(ImportColumn::Make, "make"),
            model: text(ImportColumn::Model, "model"),
            machine_type: text(ImportColumn::Type, "type"),
            os: text(ImportColumn::Os, "os"),
            users,
        };
        let row = fields.checked(line, defaults, remarks)?;
        Ok(vec![ImportRow { device: self.device(), label: self.label(), notes: self.notes(&name), ..row }])
    }

    /// Whether the row is the object that Entra makes for each user who adds a work account to a computer. It has the computer's
    /// name, but that user need not be its owner. A device that Intune manages has a serial number.
    fn is_work_account(&self) -> bool {
        let is_registered = self.texts_in(is_join_type).any(is_only_registered);
        is_registered && self.lossy(ImportColumn::Serial).is_empty() && !self.header.is_by_serial()
    }

    /// The host name in a row whose best column for the machine has serial numbers. Agents and most other sources know a computer by
    /// its name, so that is the better id. A Mac is the exception, because its user chooses its name.
    fn host_name(&self) -> Option<&str> {
        let name = Some(self.lossy(ImportColumn::Name)).filter(|_| self.header.is_by_serial())?;
        let is_apple =
            |column| ["mac", "imac", "apple"].iter().any(|own| lower(self.lossy(column)).starts_with(own));
        let secret = Secret::from(self.lossy(ImportColumn::Secret).to_owned());
        let is_mac = [ImportColumn::Os, ImportColumn::Make, ImportColumn::Model].into_iter().any(is_apple)
            || kind_of(&secret) == Some(SecretKind::FilevaultRecovery);
        let is_id = name.parse::<MachineId>().is_ok_and(|id| id.check_is_one().is_ok());
        (is_id && !is_mac && recovery_object(name).is_none()).then_some(name)
    }

    /// The texts in the columns whose names `are_wanted`.
    fn texts_in(&self, are_wanted: fn(&str) -> bool) -> impl Iterator<Item = &str> {
        let places = self.header.names.iter().enumerate().filter(move |(_, name)| are_wanted(name));
        places.map(|(place, _)| text(self.values.at(place), "").unwrap_or_default())
    }

    /// A name that does not parse is no error: the other columns may say all that is needed.
    fn directory_name(&self) -> DirectoryName {
        let machine = self.lossy(ImportColumn::Machine);
        match self.lossy(ImportColumn::DistinguishedName) {
            "" if is_distinguished(machine) => DirectoryName::parse(machine, "").unwrap_or_default(),
            // `Get-ADObject` prints the name of a recovery object without its computer.
            "" => match self.texts_in(|name| ["name", "cn"].contains(&name)).find_map(recovery_object) {
                Some((made_at, id)) if !made_at.is_empty() => {
                    DirectoryName { key_id: Some(id), made_at, ..DirectoryName::default() }
                }
                _ => DirectoryName::default(),
            },
            dn => DirectoryName::parse(dn, self.lossy(ImportColumn::Parent)).unwrap_or_default(),
        }
    }

    /// The texts that may name the machine, the best first, and its domain.
    fn machine_names<'a>(
        &'a self,
        name: &'a DirectoryName,
        remarks: &mut Remarks,
    ) -> Result<(Vec<&'a str>, &'a str), Invalid> {
        // The name is there, and saving the file again brings it out. Another id would split the machine.
        let best = text(self.value(ImportColumn::Machine), "machine")?;
        let best = self.host_name().unwrap_or(best);
        let computer = name.computer.name.as_str();
        let best = if is_distinguished(best) && !computer.is_empty() { "" } else { best };
        let agrees = best.is_empty() || computer.is_empty() || is_of_host(best, computer);
        let is_serial = self.header.has(ImportColumn::Name) && self.header.kind == TableKind::Keys;
        if !agrees && !is_serial && name.key_id.is_some() {
            return Err(Invalid::new(
                "machine",
                "The computer name differs from the one in the row's distinguished name. Correct the row, \
                 or export it again.",
            ));
        }
        let others = self.choices(ImportColumn::Machine).map(|value| text(value, "").unwrap_or_default());
        // A later file can tell which machine the source means by its id.
        let is_source_id = |id: &&str| {
            id.parse::<KeyId>().is_ok() || id.parse().is_ok_and(|id: MachineId| id.is_source_number())
        };
        let device = Some(self.lossy(ImportColumn::Device)).filter(is_source_id);
        let is_of_computer = |text: &&str| name.key_id.is_none() || recovery_object(text).is_none();
        let names = [best, computer].into_iter().chain(others).chain(device).filter(is_of_computer);
        let domain = match self.first(ImportColumn::Domain, "domain", remarks) {
            "" if agrees => &name.computer.domain,
            domain => domain,
        };
        Ok((names.collect(), domain))
    }

    /// The source's id of the device; empty if there is none, for which Microsoft writes zeros.
    fn device(&self) -> String {
        let id = self.lossy(ImportColumn::Device);
        if id.bytes().all(|byte| b"0-{}".contains(&byte)) { String::new() } else { id.to_owned() }
    }

    /// The users of the row. If two columns name different ones, nobody is: a right must not rest on a guess.
    fn users(&self, field: &str, remarks: &mut Remarks) -> &str {
        let (mut named, mut faults) = (Vec::new(), Vec::new());
        for (_, place) in self.header.choices.iter().filter(|(column, _)| *column == ImportColumn::User) {
            let name = self.header.names[*place].as_str();
            match written_text(self.values.at(*place), field) {
                Ok("") => {}
                Ok(users) if is_account(name, users) => named.push((name, users)),
                Ok(_) => faults.push(Invalid::new(
                    field,
                    format!(
                        "No user is assigned, because the column {name} has a display name instead of an \
                         account name. Select a column of account names with --map user=NAME."
                    ),
                )),
                Err(invalid) => faults.push(invalid),
            }
        }
        // A name without a domain may be a display name, unless it is in our own column and has no space.
        let is_own_name = |name: &str| ["user", "users"].contains(&name);
        let is_clear = |(name, users): &&(&str, &str)| {
            users.contains(['@', '\\'])
                || (is_own_name(name) && users.split(';').all(|one| !one.trim().contains(' ')))
        };
        let Some(&(name, users)) = named.iter().find(is_clear).or(named.first()) else {
            faults.into_iter().for_each(|fault| remarks.add(fault));
            return "";
        };
        // `CORP\jsmith` and `john.smith@corp.example` may well be one person.
        let notation = |users: &str| (users.contains('@'), users.contains('\\'));
        let differs = |other: &str| {
            notation(other) == notation(users)
                && lower(other) != lower(users)
                && !other.split([';', ',']).any(|one| lower(one.trim()) == lower(users))
        };
        let Some((rival, _)) = named.iter().find(|(_, other)| !is_own_name(name) && differs(other)) else {
            return users;
        };
        let expected = format!(
            "No user is assigned, because the columns {name} and {rival} name different users. Choose one \
             with --map user={name} or --map user={rival}."
        );
        remarks.add(Invalid::new(field, expected));
        ""
    }

    /// No row is refused for its label: what a node would not take is left out.
    fn label(&self) -> Label {
        let serial = if self.host_name().is_some() { ImportColumn::Machine } else { ImportColumn::Serial };
        let [serial, name] = [serial, ImportColumn::Name]
            .map(|column| shown_text("", self.lossy(column), &mut Remarks::default()).unwrap_or_default());
        let unit = match self.lossy(ImportColumn::Unit) {
            "" => self.directory_name().computer.unit,
            unit => unit_of(unit),
        };
        Label { serial, name, unit, ..Label::default() }
    }

    fn notes(&self, name: &DirectoryName) -> SourceNotes {
        let mut notes = SourceNotes::default();
        for (place, column) in self.header.columns.iter().enumerate() {
            if *column == Some(ImportColumn::Note) {
                notes.add(&self.header.names[place], text(self.values.at(place), "").unwrap_or_default());
            }
        }
        // A key can be deleted without its computer.
        if name.is_deleted == Some(true) || (name.key_id.is_some() && name.is_deleted.is_none()) {
            notes.is_retired = name.is_deleted;
        }
        notes
    }

    /// The value in this column; empty if there is no such column.
    fn value(&self, wanted: ImportColumn) -> &[u8] {
        let place = self.header.columns.iter().position(|column| *column == Some(wanted));
        place.map_or(&[], |place| self.values.at(place))
    }

    /// The values of all columns that can fill this field, the best first.
    fn choices(&self, wanted: ImportColumn) -> impl Iterator<Item = &[u8]> {
        let choices = self.header.choices.iter().filter(move |(column, _)| *column == wanted);
        choices.map(|(_, place)| self.values.at(*place))
    }

    /// The text in this column; empty if it cannot be read.
    fn lossy(&self, column: ImportColumn) -> &str {
        text(self.value(column), "").unwrap_or_default()
    }

    /// The first text that the row has for a field that it can do without.
    fn first(&self, column: ImportColumn, field: &str, remarks: &mut Remarks) -> &str {
        let values = std::iter::once(self.value(column)).chain(self.choices(column));
        let mut texts = values.filter_map(|value| remarks.optional(written_text(value, field)));
        texts.find(|text| !text.is_empty()).unwrap_or_default()
    }
}

/// As [`text`], but refuses what PowerShell writes for a value that is no text.
fn written_text<'a>(value: &'a [u8], field: &str) -> Result<&'a str, Invalid> {
    let text = text(value, field)?;
    if is_type_name(text) {
        return Err(Invalid::new(
            field,
            "The cell has the name of a .NET type instead of a value. Expand the property with \
             Select-Object before you export it.",
        ));
    }
    Ok(text)
}

/// Whether `join_type` is that of a device which has only registered a work account: Graph's word, or that of Entra's portal.
pub(super) fn is_only_registered(join_type: &str) -> bool {
    let join_type = lower(join_type);
    join_type == "workplace" || join_type.ends_with(" registered")
}

/// Whether a column of names has a distinguished name, as some scripts write it.
fn is_distinguished(machine: &str) -> bool {
    machine.get(..3).is_some_and(|begin| begin.eq_ignore_ascii_case("CN="))
}

/// The text of a value; empty for a placeholder.
pub(super) fn text<'a>(value: &'a [u8], field: &str) -> Result<&'a str, Invalid> {
    let expected = "The value is not UTF-8 text. Save the file as \"CSV UTF-8\".";
    let text = std::str::from_utf8(value).map_err(|_| Invalid::new(field, expected))?;
    // Columns of a fixed width may be filled with zero bytes.
    let text = text.trim_end_matches('\0').trim();
    Ok(if is_placeholder(text) { "" } else { text })
}

impl RowValues {
    pub(super) fn new() -> Self {
        Self::with_capacity(LINE_MAX_BYTES)
    }

    /// For values of at most `bytes` together. All of that is wiped in the end, used or not.
    pub(super) fn with_capacity(bytes: usize) -> Self {
        Self {
            // It never grows, which would leave copies behind.
            bytes: Zeroizing::new(Vec::with_capacity(bytes)),
            ends: Vec::new(),
            is_open: false,
            is_joined: false,
        }
    }

    /// Whether every value is empty.
    pub(super) fn are_blank(&self) -> bool {
        self.bytes.trim_ascii().is_empty()
    }

    pub(super) fn at(&self, place: usize) -> &[u8] {
        let start = place.checked_sub(1).map_or(0, |before| self.ends[before]);
        &self.bytes[start..self.ends[place]]
    }
}

/// Whether `machine` names `host`, with or without a domain, or by the name of its account.
fn is_of_host(machine: &str, host: &str) -> bool {
    let name = with_domain_before(machine).1.split('.').next().unwrap_or_default();
    lower(name.strip_suffix('$').unwrap_or(name)) == lower(host)
}

/// Decodes `text` from base64, or from [hexadecimal].
fn binary(field: &str, text: &str) -> Result<Secret, Invalid> {
    let Some(digits) = hexadecimal(text) else { return base64(field, text.as_bytes()) };
    let decoded = data_encoding::HEXLOWER_PERMISSIVE.decode(digits.as_bytes()).map(Secret::new);
    let expected =
        "The hexadecimal value is cut off or has other characters than 0-9 and A-F. Export it again.";
    decoded.map_err(|_| Invalid::new(field, expected))
}

/// The digits of `X'0a0b'`, as `csvde` writes bytes, and of `0x0a0b`, as databases do.
pub(super) fn hexadecimal(text: &str) -> Option<&str> {
    let quoted = || text.strip_prefix(['X', 'x'])?.strip_prefix('\'')?.strip_suffix('\'');
    text.strip_prefix("0x").or_else(quoted)
}

/// Decodes `text` from base64.
pub(super) fn base64(field: &str, text: &[u8]) -> Result<Secret, Invalid> {
    let expected = "The value is not valid. Expected base64 text, including the = padding at its end. Export \
        it again.";
    let wrong = || Invalid::new(field, expected);
    let length = data_encoding::BASE64.decode_len(text.len()).map_err(|_| wrong())?;
    let mut decoded = Zeroizing::new(vec![0; length]);
    let written = data_encoding::BASE64.decode_mut(text, &mut decoded).map_err(|_| wrong())?;
    decoded.truncate(written);
    Ok(Secret::new(std::mem::take(&mut *decoded)))
}
