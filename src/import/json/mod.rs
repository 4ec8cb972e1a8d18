//! Keys and machines in JSON, as other systems export them.
//!
//! | file | what it does |
//! |---|---|
//! | `objects` | finds the records of a file |
//! | `vendors` | reads those of Microsoft Graph, Fleet, Jamf and Crypt-Server by fixed paths |
//! | `value`, `record`, `headers` | read any other as a row with the column names of a [table](super::columns) |
//! | `machines` | joins keys to their machines by the source's ids |
//! | `gaps` | notices that an export is not whole |
//!
//! A file is one object, a list of objects, one object a line, or a list inside an object. It may be of any
//! size: memory holds one record, and the machines that keys refer to. The file is read once beforehand, for its
//! machines, the requests for its secrets, and the order of day and month. A pipe cannot be read twice.
//!
//! A record that is neither a key nor a machine is rejected, unless it is known to be harmless.

mod gaps;
mod headers;
mod machines;
mod objects;
mod record;
#[cfg(test)]
mod tests;
mod value;
#[cfg(test)]
mod vendor_tests;
mod vendors;

use std::collections::{BTreeMap, HashSet, VecDeque};
use std::io::Read;

use strongroom_values::ids::{Invalid, MachineId, Timestamp};

use self::gaps::{Gaps, error_reply};
use self::headers::HeaderCache;
use self::machines::{GUID_BYTES, MachineIndex, ReferredMachine};
use self::objects::ObjectPlace;
pub use self::objects::ObjectReader;
use self::record::JsonRecord;
use self::value::JsonValue;
use self::vendors::{Shape, Vendor, VendorRecord};
use super::columns::ImportColumn;
use super::dropped::DroppedFields;
use super::fields::{Remarks, shown_text};
use super::lines::LINE_MAX_BYTES;
use super::table::{FIELD, FileHabits, RowReader};
use super::{DeviceNotes, FormatRows, ImportDefaults, ImportError, ImportRecord, ImportRow, Reopen};

/// Most secrets of Crypt-Server whose approved requests are remembered.
const APPROVED_MAX: usize = 1_000_000;

/// The records of a file in JSON.
pub struct JsonRows<R> {
    objects: ObjectReader<R>,
    defaults: ImportDefaults,
    /// Rows of the last object that are not handed out yet.
    rows: VecDeque<ImportRow>,
    machines: MachineIndex,
    gaps: Gaps,
    /// The numbers of Crypt-Server's secrets that somebody was allowed to see.
    approved: HashSet<u64>,
    /// The highest number of a secret of Crypt-Server that was read.
    last_secret: Option<u64>,
    headers: HeaderCache,
    /// Of the records of vendors. They have our own names, to which `--map` does not apply.
    vendor_headers: HeaderCache,
    /// The shapes that the file has, by their names.
    shapes: BTreeMap<&'static str, &'static Shape>,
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
            machines: MachineIndex::default(),
            gaps: Gaps::default(),
            approved: HashSet::new(),
            last_secret: None,
            headers: HeaderCache::default(),
            vendor_headers: HeaderCache::default(),
            shapes: BTreeMap::new(),
            habits: FileHabits::default(),
            dropped: DroppedFields::default(),
            reopen,
            seen_mappings: vec![false; defaults.mappings.len()],
            defaults,
        }
    }

    /// Reads the whole file for what its records say about each other, if that is still possible.
    fn look_ahead(&mut self) -> Result<(), ImportError> {
        let Some(reopen) = self.reopen.take() else { return Ok(()) };
        let mut whole = JsonRows::new(reopen()?, None, self.defaults.clone());
        // Errors are reported when the first pass comes to them.
        while let Some(Ok(_)) = whole.next() {}
        (self.machines, self.approved) = (whole.machines, whole.approved);
        self.habits.dates = whole.habits.dates;
        Ok(())
    }

    /// Reads the records of the last object into `rows`.
    fn parse_object(&mut self, place: &ObjectPlace) -> Result<(), Invalid> {
        let line = place.line;
        if place.is_cut {
            let expected = format!(
                "The record is larger than {LINE_MAX_BYTES} bytes. Export it without the lists that are not \
                 needed."
            );
            return Err(Invalid::new(FIELD, expected));
        }
        let value = JsonValue::parse(&self.objects.bytes)?;
        // The numbers of its requests would be read as the ids of the keys.
        if value.has("responses") || ["id", "status", "body"].iter().all(|name| value.has(name)) {
            let expected = "The record is a Microsoft Graph $batch response. Extract its results with jq \
                '.responses[].body', and import those.";
            return Err(Invalid::new("json", expected));
        }
        let mappings = &self.defaults.mappings;
        let of_vendor = VendorRecord::read(&value, mappings, &mut self.seen_mappings, &mut self.dropped);
        if !place.is_beside_list {
            self.gaps.note(line, of_vendor.as_ref());
        }
        if let Some(mut of_vendor) = of_vendor {
            if value.has("model=server.secret") && self.is_approved(&value) {
                of_vendor.record.set("disclosed", "true");
            }
            let rows = self.vendor_rows(line, of_vendor)?;
            self.rows.extend(rows);
            return Ok(());
        }
        if self.is_of_django(&value)? {
            self.rows.push_back(ImportRow::new(line, ImportRecord::Other, None));
            return Ok(());
        }
        let error = error_reply(&value);
        let is_harmless = place.is_beside_list && !value.has("message");
        for record in value.records(&self.defaults.mappings, &mut self.dropped)? {
            if error.is_none() || record.has_secret() || record.has_recovery_key() {
                let rows = self.rows_of(line, record, is_harmless);
                self.rows.extend(rows.unwrap_or_else(|invalid| vec![ImportRow::rejected(line, invalid)]));
            }
        }
        self.rows.extend(error.map(|invalid| ImportRow::rejected(line, invalid)));
        Ok(())
    }

    /// Whether somebody was allowed to see this secret of Crypt-Server.
    fn is_approved(&mut self, secret: &JsonValue) -> bool {
        let number = secret.text("pk").parse::<u64>().ok();
        self.last_secret = self.last_secret.max(number);
        number.is_some_and(|number| self.approved.contains(&number))
    }

    /// Whether this is another record of a dump of Crypt-Server, such as one of its own users. Notes an approved request.
    fn is_of_django(&mut self, value: &JsonValue) -> Result<bool, Invalid> {
        if !value.text("model").contains('.') || !value.has("pk") {
            return Ok(false);
        }
        if !value.has("model=server.request") || !value.has("fields.approved=true") {
            return Ok(!value.has_recovery_key_beside(""));
        }
        let Ok(secret) = value.text("fields.secret").parse::<u64>() else { return Ok(true) };
        if self.approved.len() >= APPROVED_MAX && !self.approved.contains(&secret) {
            return Err(Invalid::new(
                "json",
                format!(
                    "The Crypt-Server export has approved requests for more than {APPROVED_MAX} secrets, \
                     which is the limit. Split it into several files."
                ),
            ));
        }
        if self.approved.insert(secret) && self.last_secret >= Some(secret) {
            let expected = "This approved request comes after its key in the input, so the key cannot be \
                marked as disclosed. Import the export from a file instead of a pipe.";
            return Err(Invalid::new("json", expected));
        }
        Ok(true)
    }

    fn vendor_rows(&mut self, line: u64, of_vendor: VendorRecord) -> Result<Vec<ImportRow>, Invalid> {
        self.shapes.insert(of_vendor.shape.name, of_vendor.shape);
        of_vendor.check_is_whole()?;
        let VendorRecord { shape, mut record, reference, .. } = of_vendor;
        let own = record.take_machine(shape);
        let names_machine = !own.name.is_empty() || !own.serial.is_empty();
        if names_machine {
            self.machines.add(&reference, own.clone());
        }
        let known = match self.machines.machine(&reference) {
            Ok(known) => known,
            Err(invalid) if shape.is_key() => return Err(invalid),
            Err(_) => None,
        };
        let referred = known.unwrap_or(&own);
        let (mut machine, serial) = self.machines.id_of(&reference, referred);
        // Only a key of Jamf has a name without its computer. Many Macs have one name, so the key waits under its id.
        let is_lone = shape.is_key() && names_machine && referred.has_only_name();
        let source_id = record.value("deviceid").and_then(|id| id.parse().ok());
        let waits_under = source_id.filter(|id: &MachineId| is_lone && id.is_source_number());
        if let Some(id) = &waits_under {
            machine = id.to_string();
        }
        if !shape.is_key() {
            record.set("user", referred.best_users());
        }
        record.set_machine(&machine, &serial, referred);
        // Windows may back the computer's key up to a colleague's work account. The key is the computer's, and not his.
        if shape.is_key() && referred.is_work_account {
            ["user", "deviceid", "retired"].into_iter().for_each(|field| record.set(field, ""));
        }
        let header = self.vendor_headers.of(&record, &[])?;
        let mut rows = RowReader::new(header, record.values()?).rows(line, &self.defaults, &mut self.habits);
        for row in rows.iter_mut().filter(|row| is_lone && matches!(row.record, ImportRecord::Key(_))) {
            if waits_under.is_some() {
                row.label.name = shown_text("", &own.name, &mut Remarks::default()).unwrap_or_default();
            } else {
                let expected = "The key's computer is not in the file, so the key is stored under the \
                    computer name alone. Export computers and keys into one file.";
                row.remark.get_or_insert_with(|| Invalid::new("machine", expected));
            }
        }
        Ok(rows)
    }

    /// Reads a record of no known shape as a row of a table.
    fn rows_of(
        &mut self,
        line: u64,
        record: JsonRecord,
        is_harmless: bool,
    ) -> Result<Vec<ImportRow>, Invalid> {
        let mappings = &self.defaults.mappings;
        for (mapping, is_seen) in mappings.iter().zip(&mut self.seen_mappings) {
            *is_seen |= record.has_field_of(mapping);
        }
        let mut record = record.with_own_names();
        let mut header = self.headers.of(&record, mappings);
        let has = |column| header.as_ref().is_ok_and(|header| header.has(column));
        let (has_secret, names_machine) = (has(ImportColumn::Secret), has(ImportColumn::Machine));
        // The secret may be under a name that `--map` gives. Then the reader of rows knows.
        if mappings.is_empty() || !has_secret {
            record.check_is_whole()?;
        }
        let reference = vendors::reference(Vendor::Graph, record.reference());
        let mut is_joined = true;
        if record.has_secret() && !names_machine && !reference.is_empty() {
            match self.machines.machine(&reference)? {
                Some(referred) => {
                    let (machine, serial) = self.machines.id_of(&reference, referred);
                    record.set_machine(&machine, &serial, referred);
                }
                // Microsoft's id of a device never changes, so it can name the machine.
                None if reference.len() == GUID_BYTES => record.set("machine", &reference),
                None => is_joined = false,
            }
            header = self.headers.of(&record, mappings);
        }
        let header = match header {
            Ok(header) => header,
            Err(invalid) if record.has_secret() => return Err(invalid),
            Err(_) if record.has_recovery_key() => {
                let expected = "The record has a recovery key in a field that is not recognised. Select the \
                    field with --map secret=FIELD.";
                return Err(Invalid::new("secret", expected));
            }
            Err(_) if is_harmless || record.is_volume() => {
                return Ok(vec![ImportRow::new(line, ImportRecord::Other, None)]);
            }
            Err(_) => {
                let expected = "The record is neither a key nor a computer. Remove it, or select its fields \
                    with --map machine=FIELD and --map secret=FIELD.";
                return Err(Invalid::new("json", expected));
            }
        };
        record.note_dropped(&header, &mut self.dropped);
        let reader = RowReader::new(header, record.values()?);
        let rows = reader.rows(line, &self.defaults, &mut self.habits);
        for row in &rows {
            if let ImportRecord::Machine(machine) = &row.record {
                let referred = ReferredMachine {
                    name: machine.machine.to_string(),
                    serial: row.label.serial.clone(),
                    users: machine.users.first().map(ToString::to_string).unwrap_or_default(),
                    is_retired: row.notes.is_retired,
                    enrolled_at: reader.enrolled_at(self.habits).filter(|_| reference.len() == GUID_BYTES),
                    ..ReferredMachine::default()
                };
                self.machines.add(&reference, referred);
            }
        }
        Ok(with_hint(rows, is_joined))
    }

    /// What the file lacks as a whole, once every record is read.
    fn missing(&mut self) -> Option<ImportRow> {
        if let Some((line, expected)) = self.objects.next_gap() {
            return Some(ImportRow::rejected(line, Invalid::new("json", expected)));
        }
        if let Some(gap) = self.gaps.next_gap() {
            return Some(gap);
        }
        let unseen = self.seen_mappings.iter().position(|is_seen| !is_seen)?;
        self.seen_mappings[unseen] = true;
        let expected = "No record has the field that --map names. Check the spelling of the field name.";
        Some(ImportRow::rejected(self.objects.line, Invalid::new("map", expected)))
    }
}

/// Says what to do about keys whose machine is not in the file.
fn with_hint(mut rows: Vec<ImportRow>, is_joined: bool) -> Vec<ImportRow> {
    for remark in rows.iter_mut().filter_map(|row| row.remark.as_mut()).filter(|_| !is_joined) {
        remark.expected = format!(
            "{} Put the key's computer into the same file. If you import from a pipe, the computers must \
             come before the keys.",
            remark.problem()
        );
    }
    rows
}

impl<R: Read> Iterator for JsonRows<R> {
    type Item = Result<ImportRow, ImportError>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            if let Some(row) = self.rows.pop_front() {
                return Some(Ok(row));
            }
            let object = self.look_ahead().and_then(|()| self.objects.next_object());
            if let Some(total) = self.objects.ended_total.take() {
                self.gaps.end_page(total, self.objects.line);
            }
            let object = match object {
                Ok(Some(object)) => object,
                Ok(None) => return self.missing().map(Ok),
                Err(error) => return Some(Err(error)),
            };
            if let Err(invalid) = self.parse_object(&object) {
                return Some(Ok(ImportRow::rejected(object.line, invalid)));
            }
        }
    }
}

impl<R: Read> FormatRows for JsonRows<R> {
    fn dropped(&self) -> &[String] {
        self.dropped.names()
    }

    fn mapping(&self) -> Vec<String> {
        self.shapes.values().map(|shape| shape.mapping()).chain(self.headers.mapping()).collect()
    }

    fn enrolled_at(&self, device: &str) -> Option<Timestamp> {
        self.machines.machine(&device.to_ascii_lowercase()).ok()??.enrolled_at
    }

    fn device_notes(&self, device: &str) -> DeviceNotes {
        self.machines
            .machine(&device.to_ascii_lowercase())
            .ok()
            .flatten()
            .map(ReferredMachine::notes)
            .unwrap_or_default()
    }
}
