//! Keys and machines in JSON, as other systems export them.
//!
//! | from | what is read |
//! |---|---|
//! | Microsoft Graph | recovery keys by the name of their device if the file has it, else by its id |
//! | Fleet | hosts, and their disk encryption keys |
//! | Crypt-Server | `dumpdata`: computers, their secrets, and the approved requests for them |
//! | `Get-BitLockerVolume` and scripts around it | volumes with their protectors |
//! | anything with the column names of a [table](super::columns) | the same |
//!
//! A file is one object, a list of objects, one object a line, or a list inside an object. It may be of any
//! size: memory holds one record, and the names of the machines that keys refer to by a number. If a key
//! needs what stands later, the file is read once more: for its machine, the requests for it, or the order of
//! day and month. A pipe cannot be read twice.
//!
//! An object in a record adds its fields to the record. A list of objects with secrets makes a record of
//! each, with the fields around the list.

mod headers;
mod machines;
mod objects;
mod record;
#[cfg(test)]
mod tests;
mod value;

use std::collections::{HashSet, VecDeque};
use std::io::Read;

use strongroom_domain::values::ids::Invalid;

use self::headers::HeaderCache;
use self::machines::{MachineIndex, ReferredMachine};
pub(crate) use self::objects::ObjectReader;
use self::record::JsonRecord;
use super::columns::ImportColumn;
use super::dropped::DroppedFields;
use super::lines::LINE_MAX_BYTES;
use super::table::{FIELD, FileHabits, RowReader};
use super::{FormatRows, ImportDefaults, ImportError, ImportRecord, ImportRow, Reopen};

/// Most secrets of Crypt-Server whose approved requests are remembered.
const APPROVED_MAX: usize = 1_000_000;

/// The records of a file in JSON.
pub struct JsonRows<R> {
    objects: ObjectReader<R>,
    defaults: ImportDefaults,
    /// Rows of the last object that are not handed out yet.
    rows: VecDeque<ImportRow>,
    machines: MachineIndex,
    /// The machines of the whole file, from the second pass until a key needs them.
    all_machines: Option<MachineIndex>,
    /// The numbers of Crypt-Server's secrets that somebody was allowed to see.
    approved: HashSet<u64>,
    /// The highest number of a secret of Crypt-Server that was read.
    last_secret: Option<u64>,
    headers: HeaderCache,
    habits: FileHabits,
    dropped: DroppedFields,
    /// Opens the file again, for one second pass.
    reopen: Option<Reopen>,
    /// Which of the names that `--map` gives some record has.
    seen_mappings: Vec<bool>,
}

impl<R: Read> JsonRows<R> {
    /// Reads nothing yet.
    pub fn new(source: R, reopen: Option<Reopen>, defaults: ImportDefaults) -> Self {
        Self {
            objects: ObjectReader::new(source),
            rows: VecDeque::new(),
            machines: MachineIndex::new(),
            all_machines: None,
            approved: HashSet::new(),
            last_secret: None,
            headers: HeaderCache::default(),
            habits: FileHabits::default(),
            dropped: DroppedFields::default(),
            reopen,
            seen_mappings: vec![false; defaults.mappings.len()],
            defaults,
        }
    }

    /// Reads the whole file for what its later records say about earlier ones, if that is still possible.
    fn look_ahead(&mut self) -> Result<(), Invalid> {
        let Some(reopen) = self.reopen.take() else { return Ok(()) };
        let source = reopen().map_err(|error| Invalid::new("json", format!("a file: {error}")))?;
        let mut whole = JsonRows::new(source, None, self.defaults.clone());
        whole.machines = MachineIndex::of_whole_file();
        // Errors are reported when the first pass comes to them.
        while let Some(Ok(_)) = whole.next() {}
        (self.all_machines, self.approved) = (Some(whole.machines), whole.approved);
        self.habits.dates = whole.habits.dates;
        Ok(())
    }

    /// Fills in the machine that a key refers to, wherever it stands in the file. Returns whether there is one.
    fn resolve(&mut self, record: &mut JsonRecord, reference: &str) -> Result<bool, Invalid> {
        if !self.machines.contains(reference) {
            self.look_ahead()?;
            if let Some(all) = self.all_machines.take() {
                self.machines = all;
            }
        }
        match self.machines.machine(reference)? {
            Some(machine) => record.set_machine(machine),
            // Microsoft's id of a device never changes, so it can name the machine.
            None if reference.len() == 36 => record.set("machine", reference),
            None => return Ok(false),
        }
        Ok(true)
    }

    /// Reads the records of the last object into `rows`.
    fn parse_object(&mut self, line: u64) -> Result<(), Invalid> {
        for record in value::records(&self.objects.bytes, &mut self.dropped)? {
            let rows = self.rows_of(line, record);
            self.rows.extend(rows.unwrap_or_else(|invalid| vec![ImportRow::rejected(line, invalid)]));
        }
        Ok(())
    }

    /// Carries Crypt-Server's approvals over to its secrets. Returns whether the record may be a key or a
    /// machine: a whole dump also has the server's own users, with their passwords.
    fn read_approvals(&mut self, record: &mut JsonRecord) -> Result<bool, Invalid> {
        let number = |name| record.value(name).and_then(|number| number.parse::<u64>().ok());
        match record.value("model").filter(|model| model.contains('.') && record.value("pk").is_some()) {
            None | Some("server.computer") => Ok(true),
            Some("server.secret") => {
                self.look_ahead()?;
                self.last_secret = self.last_secret.max(number("pk"));
                if number("pk").is_some_and(|secret| self.approved.contains(&secret)) {
                    record.set("disclosed", "true");
                }
                Ok(true)
            }
            Some("server.request") if record.value("approved") == Some("true") => {
                let Some(secret) = number("secret") else { return Ok(false) };
                let is_known = self.approved.contains(&secret);
                if !is_known && self.approved.len() >= APPROVED_MAX {
                    return Err(Invalid::new("json", format!("approvals of at most {APPROVED_MAX} secrets")));
                }
                self.approved.insert(secret);
                if !is_known && self.last_secret >= Some(secret) {
                    let expected =
                        "a file and not a pipe: this approval comes too late to mark its key as disclosed";
                    return Err(Invalid::new("json", expected));
                }
                Ok(false)
            }
            Some(_) => Ok(record.has_recovery_key()),
        }
    }

    fn rows_of(&mut self, line: u64, mut record: JsonRecord) -> Result<Vec<ImportRow>, Invalid> {
        let other = || Ok(vec![ImportRow::new(line, ImportRecord::Other, None)]);
        if !self.read_approvals(&mut record)? {
            return other();
        }
        for (mapping, is_seen) in self.defaults.mappings.iter().zip(&mut self.seen_mappings) {
            *is_seen |= record.has_field_of(mapping);
        }
        let mut record = record.with_own_names(&self.defaults.mappings);
        let mut header = self.headers.of(&record, &self.defaults.mappings);
        // The secret may be under a name that `--map` gives. Then the reader of rows knows.
        if self.defaults.mappings.is_empty()
            || !header.as_ref().is_ok_and(|header| header.has(ImportColumn::Secret))
        {
            record.check_is_whole()?;
        }
        let reference = record.reference();
        let names_machine = header.as_ref().is_ok_and(|header| header.has(ImportColumn::Machine));
        let mut is_resolved = true;
        if record.has_secret()
            && !names_machine
            && let Some(reference) = &reference
        {
            is_resolved = self.resolve(&mut record, reference)?;
            header = self.headers.of(&record, &self.defaults.mappings);
        }
        let header = match header {
            Ok(header) => header,
            Err(invalid) if record.has_secret() => return Err(invalid),
            Err(_) if record.has_recovery_key() => {
                return Err(Invalid::new("secret", "a field of that name, or --map secret=NAME"));
            }
            Err(_) => return other(),
        };
        record.note_dropped(&header, &mut self.dropped);
        let reader = RowReader::new(header, record.values()?);
        let mut rows = reader.rows(line, &self.defaults, &mut self.habits);
        if self.habits.dates.was_needed() && self.reopen.is_some() {
            self.look_ahead()?;
            rows = reader.rows(line, &self.defaults, &mut self.habits);
        }
        for row in &mut rows {
            if let Some(remark) = row.remark.as_mut().filter(|_| !is_resolved) {
                remark.expected += "; export its host or computer too, in a pipe before the keys";
            }
            if let (ImportRecord::Machine(machine), Some(reference)) = (&row.record, &reference) {
                let referred = ReferredMachine {
                    machine: machine.machine.to_string(),
                    user: machine.users.first().map(ToString::to_string).unwrap_or_default(),
                    serial: row.label.serial.clone(),
                    is_retired: row.notes.is_retired,
                };
                self.machines.add(reference.clone(), referred);
            }
        }
        Ok(rows)
    }

    /// What the file lacks as a whole, once every record is read.
    fn missing(&mut self) -> Option<ImportRow> {
        if let Some(line) = self.objects.next_missing_page() {
            let expected = "all pages: the @odata.nextLink of the last page here leads to the next one";
            return Some(ImportRow::rejected(line, Invalid::new("json", expected)));
        }
        let unseen = self.seen_mappings.iter().position(|is_seen| !is_seen)?;
        self.seen_mappings[unseen] = true;
        let expected = "names that are in the file: no record has a field with a name that --map gives";
        Some(ImportRow::rejected(self.objects.line, Invalid::new("map", expected)))
    }
}

impl<R: Read> Iterator for JsonRows<R> {
    type Item = Result<ImportRow, ImportError>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            if let Some(row) = self.rows.pop_front() {
                return Some(Ok(row));
            }
            let object = match self.objects.next() {
                Ok(Some(object)) => object,
                Ok(None) => return self.missing().map(Ok),
                Err(error) => return Some(Err(error)),
            };
            let parsed = if object.is_cut {
                Err(Invalid::new(FIELD, format!("a record of at most {LINE_MAX_BYTES} bytes")))
            } else {
                self.parse_object(object.line)
            };
            if let Err(invalid) = parsed {
                return Some(Ok(ImportRow::rejected(object.line, invalid)));
            }
        }
    }
}

impl<R: Read> FormatRows for JsonRows<R> {
    fn dropped(&self) -> &[String] {
        self.dropped.names()
    }
}
