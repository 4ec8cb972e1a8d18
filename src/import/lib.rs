//! Reads keys and machines from other systems' files, on the caller's side: no node, no network, no clock.
//!
//! A file is read as a stream and may be of any size: memory holds one line or one record. A record that is
//! wrong is reported with its line and never with its content, and the next record is read. Only a missing
//! header or a failing disk ends the reading. Secrets are wiped from memory, and so are the buffers they pass
//! through.
//!
//! | file | what it holds |
//! |---|---|
//! | `csv`, `json`, `ldif` | the formats |
//! | `people` | a table with the names of people |
//! | `lines` | lines of bounded length |
//! | `columns`, `table` | the columns of a table, and its rows |
//! | `fields` | the checks that every key and machine must pass |
//! | `cells`, `dn`, `guid`, `volumes` | keys, distinguished names, ids and volumes, as other systems write them |
//! | `notes`, `retired` | what a source knows about its keys and machines |
//! | `contested` | the rows of a file that disagree with others |
//! | `dropped` | the names of fields that are not read |

mod cells;
mod columns;
mod contested;
mod csv;
mod dn;
mod dropped;
mod fields;
mod guid;
mod json;
mod ldif;
mod lines;
mod notes;
mod people;
mod retired;
mod table;
#[cfg(test)]
mod tests;
mod volumes;

use std::io::{self, Read};
use std::sync::{Arc, Mutex, PoisonError};

use strongroom_values::deposit::{ImportedDeposit, Label};
use strongroom_values::ids::{Invalid, MachineId, Timestamp, VolumeId};
use strongroom_values::inventory::ImportedMachine;
use strongroom_values::secrets::SecretKind;

use self::contested::Contested;
use self::retired::RetiredMachines;

pub use columns::ColumnMapping;
pub use csv::CsvRows;
pub use json::{JsonRows, ObjectReader};
pub use ldif::LdifRows;
pub use lines::LINE_MAX_BYTES;
pub use people::{AccountRow, PeopleRows};

/// The volume of a key if the file does not name one.
pub const UNKNOWN_VOLUME: &str = strongroom_values::ids::VolumeId::UNKNOWN;

/// What to assume where the file is silent.
#[derive(Debug, Clone, Default)]
pub struct ImportDefaults {
    /// Columns under names that are not known.
    pub mappings: Vec<ColumnMapping>,
    /// The kind of keys without one.
    pub kind: Option<SecretKind>,
    /// The volume of keys without one.
    pub volume: Option<VolumeId>,
    /// The domain of users without one. By default they are local users of their machine.
    pub domain: Option<String>,
}

/// One record of a file.
#[derive(Debug)]
pub struct ImportRow {
    /// The line where the record begins, counted from 1. Several records may begin on one line.
    pub line: u64,
    /// The record.
    pub record: ImportRecord,
    /// What was left out of the record because it is not valid: never the key itself.
    pub remark: Option<Invalid>,
    /// The source's id of the device that the record is about; empty if there is none.
    pub device: String,
    /// The serial number of the machine, and the name of one whose id that is.
    pub label: Label,
    /// What the source knows about the key and its machine.
    pub notes: SourceNotes,
}

/// What a source knows about a key and its machine.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct SourceNotes {
    /// Somebody has seen the key.
    pub is_disclosed: bool,
    /// The key is known to be wrong.
    pub is_invalid: bool,
    /// Whether the machine is deleted, disabled or retired; `None` if the source does not say.
    pub is_retired: Option<bool>,
}

impl ImportRow {
    fn new(line: u64, record: ImportRecord, remark: Option<Invalid>) -> Self {
        Self {
            line,
            record,
            remark,
            device: String::new(),
            label: Label::default(),
            notes: SourceNotes::default(),
        }
    }

    fn rejected(line: u64, invalid: Invalid) -> Self {
        Self::new(line, ImportRecord::Rejected(invalid), None)
    }
}

/// What a record holds.
#[derive(Debug)]
pub enum ImportRecord {
    /// A valid key.
    Key(Box<ImportedDeposit>),
    /// A valid machine.
    Machine(Box<ImportedMachine>),
    /// Something else that such files hold, such as users and groups.
    Other,
    /// A key or machine that is not valid.
    Rejected(Invalid),
}

/// Why the rest of a file cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum ImportError {
    /// The file is not text.
    #[error(
        "the file is not UTF-8 or UTF-16 text. Save it as plain text, for example as \"CSV UTF-8\" in Excel"
    )]
    Encoding,
    /// The header is wrong.
    #[error("line {line}: {invalid}")]
    Header {
        /// The line of the header.
        line: u64,
        /// What is wrong with it.
        #[source]
        invalid: Invalid,
    },
    /// Reading failed.
    #[error("{0}")]
    Io(#[from] io::Error),
}

/// A format that can be read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ImportFormat {
    /// See [`CsvRows`].
    Csv,
    /// See [`JsonRows`].
    Json,
    /// See [`LdifRows`].
    Ldif,
}

/// The records of a file.
pub struct ImportRows {
    /// The names of columns that are skipped because they are unknown.
    pub unknown_columns: Vec<String>,
    rows: Box<dyn FormatRows + Send>,
    retired: RetiredMachines,
    contested: Contested,
    /// Reads the whole file beforehand, for `retired` and `contested`.
    again: Option<SecondPass>,
    /// That has happened. In a pipe, only the earlier records count.
    has_read_all: bool,
    /// The source's id of the last row's machine.
    source: Option<SourceId>,
}

type SecondPass = Box<dyn FnOnce() -> Result<Box<dyn FormatRows + Send>, ImportError> + Send>;

/// The records of a file in one format.
trait FormatRows: Iterator<Item = Result<ImportRow, ImportError>> {
    /// The names of the fields that were skipped so far.
    fn dropped(&self) -> &[String];

    /// Which column or path has filled which field so far.
    fn mapping(&self) -> Vec<String>;

    /// The `--map` to type for columns whose meaning would be a guess.
    fn advice(&self) -> &[String] {
        &[]
    }

    /// When the device of the last record was enrolled, if the source says so.
    fn enrolled_at(&self, _device: &str) -> Option<Timestamp> {
        None
    }

    /// How far the id of this device and its user can be trusted.
    fn device_notes(&self, _device: &str) -> DeviceNotes {
        DeviceNotes::default()
    }
}

/// How far a file's id and user of a device can be trusted.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct DeviceNotes {
    /// The id is in a column `DeviceId`, which scripts also fill with Entra's object ID or Intune's own ID.
    pub has_uncertain_id: bool,
    /// The user is Intune's `userPrincipalName`, which stays the user who enrolled the device.
    pub names_enroller: bool,
}

/// The id that a source has for the machine of a row.
pub struct SourceId {
    /// The id in the source.
    pub id: MachineId,
    /// What the source says about the device.
    pub notes: DeviceNotes,
    /// When the device was enrolled.
    pub enrolled_at: Option<Timestamp>,
    /// What the row calls its machine, if the cluster has found another by this id.
    pub followed_from: Option<MachineId>,
    /// The cluster knew the device with this row's machine and key before the row was stored.
    pub is_complete: bool,
}

impl ImportRows {
    /// The names of the fields that were skipped so far, other than `unknown_columns`. JSON and LDIF have no
    /// header, so the list is complete only after the last record.
    pub fn dropped_fields(&self) -> &[String] {
        &self.rows.dropped()[self.unknown_columns.len().min(self.rows.dropped().len())..]
    }

    /// Which column or path fills which field. For JSON, the list is complete only after the last record.
    pub fn mapping(&self) -> Vec<String> {
        self.rows.mapping()
    }

    /// The `--map` to type for columns whose meaning would be a guess.
    pub fn advice(&self) -> &[String] {
        self.rows.advice()
    }

    /// Whether `row` is a key whose effect depends on the order in which the keys of its machine are stored.
    pub fn is_contested(&self, row: &ImportRow) -> bool {
        self.contested.is_contested(row)
    }

    /// The source's id of the machine of the last row, if the cluster must hear of it.
    pub fn take_source(&mut self) -> Option<SourceId> {
        self.source.take()
    }

    fn with_whole_file(&mut self, mut row: ImportRow) -> Result<ImportRow, ImportError> {
        if let Some(again) = self.again.take() {
            let mut whole = again()?;
            // Errors are reported when the first pass comes to them.
            while let Some(Ok(other)) = whole.next() {
                self.retired.learn(&other);
                self.contested.learn(&other);
            }
            self.has_read_all = true;
        } else if !self.has_read_all {
            self.retired.learn(&row);
            self.contested.learn(&row);
        }
        self.retired.correct(&mut row);
        self.contested.drop_shared_id(&mut row);
        self.source = row.device.parse().ok().filter(MachineId::is_source_id).map(|id| SourceId {
            id,
            notes: self.rows.device_notes(&row.device),
            enrolled_at: self.rows.enrolled_at(&row.device),
            followed_from: None,
            is_complete: false,
        });
        Ok(row)
    }
}

impl Iterator for ImportRows {
    type Item = Result<ImportRow, ImportError>;

    fn next(&mut self) -> Option<Self::Item> {
        Some(self.rows.next()?.and_then(|row| self.with_whole_file(row)))
    }
}

/// Opens the file again, to read it from its beginning.
pub type Reopen = Box<dyn Fn() -> io::Result<Box<dyn Read + Send>> + Send>;

/// Reads the records in `source`. A pipe has no `reopen`.
///
/// # Errors
/// [`ImportError`] if the header is wrong.
pub fn rows(
    format: ImportFormat,
    source: impl Read + Send + 'static,
    reopen: Option<Reopen>,
    defaults: ImportDefaults,
) -> Result<ImportRows, ImportError> {
    let shared = reopen.map(|reopen| Arc::new(Mutex::new(reopen)));
    let reopen = || {
        let shared = shared.clone()?;
        Some(Box::new(move || (*shared.lock().unwrap_or_else(PoisonError::into_inner))()) as Reopen)
    };
    let rows = format_rows(format, source, reopen(), defaults.clone())?;
    let again = reopen().map(|reopen| -> SecondPass {
        Box::new(move || format_rows(format, reopen()?, Some(reopen), defaults))
    });
    Ok(ImportRows {
        unknown_columns: rows.dropped().to_vec(),
        rows,
        retired: RetiredMachines::new(format),
        contested: Contested::default(),
        again,
        has_read_all: false,
        source: None,
    })
}

fn format_rows(
    format: ImportFormat,
    source: impl Read + Send + 'static,
    reopen: Option<Reopen>,
    defaults: ImportDefaults,
) -> Result<Box<dyn FormatRows + Send>, ImportError> {
    Ok(match format {
        ImportFormat::Csv => Box::new(CsvRows::new(source, defaults)?.with_reopen(reopen)),
        ImportFormat::Json => Box::new(JsonRows::new(source, reopen, defaults)),
        ImportFormat::Ldif => Box::new(LdifRows::new(source, defaults)),
    })
}
