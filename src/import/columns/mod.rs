//! The columns of a table. A table is of keys if it has a column of secrets, else of machines.
//!
//! Columns are known by their [names]. Case, spaces and punctuation do not matter. If several columns can fill one field, the
//! name that comes first in its list wins.
//! For the machine, the user and the time, the next column counts in a row where that one has nothing
//! usable. Unknown columns are skipped and reported.

mod names;

use strongroom_util::shell;
use strongroom_values::ids::{Invalid, is_plain};
use strongroom_values::typed::{letters, lower};

use self::names::{
    ColumnNames, DEVICES, DISTINGUISHED_NAMES, ENCRYPTION_WORDS, KEY_COLUMNS, LAST_RESORTS, MACHINE_COLUMNS,
    NAME_COLUMNS, SERIAL_COLUMNS,
};
use super::dropped::DroppedFields;
use super::{DeviceNotes, notes};

/// A field that a column can fill.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ImportColumn {
    /// The class of the directory's object.
    Class,
    /// When the key was made, or the device was enrolled.
    Created,
    /// The day when the key was made, if [`Time`] has the rest.
    Date,
    /// Microsoft's id of the device.
    Device,
    /// The distinguished name of the directory's object.
    DistinguishedName,
    /// The domain of the machine.
    Domain,
    KeyId,
    Kind,
    Machine,
    Make,
    Model,
    /// The name of the machine, as its users know it.
    Name,
    /// One of the [notes](super::notes). A table may have several.
    Note,
    Os,
    /// A BitLocker key package.
    Package,
    /// The distinguished name of the object that was above a deleted one.
    Parent,
    /// The type of a BitLocker protector.
    Protector,
    Secret,
    /// The serial number of a machine that has another id.
    Serial,
    Time,
    /// The hash of a TPM's owner password.
    TpmOwner,
    /// The type of machine.
    Type,
    /// The organisational unit of the machine.
    Unit,
    User,
    Volume,
    VolumeType,
}

use ImportColumn::{
    Class, Created, Date, Device, DistinguishedName, KeyId, Machine, Name, Note, Parent, Protector, Secret,
    Time, TpmOwner, User, VolumeType,
};

/// Whether `text`, in the column of users with this `name`, names accounts. A column of owners often has display names, and
/// that of Entra has nothing else unless a script has filled it.
pub(super) fn is_account(name: &str, text: &str) -> bool {
    let is_one = |part: &str| {
        part.contains(['@', '\\', '/']) || (!name.starts_with("registeredowner") && !part.contains(' '))
    };
    ["user", "users"].contains(&name)
        || text.split([';', '\n']).map(str::trim).filter(|part| !part.is_empty()).all(is_one)
}

/// Whether the column with this `name` says how a device has joined Entra.
pub(super) fn is_join_type(name: &str) -> bool {
    name == "jointype" || name.ends_with("trusttype")
}

/// What the lines of a table are.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TableKind {
    Keys,
    Machines,
}

/// The header of a table.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TableHeader {
    /// What the lines are.
    pub kind: TableKind,
    /// The field that each column fills; `None` if the column is skipped.
    pub columns: Vec<Option<ImportColumn>>,
    /// The names of the columns without case and punctuation, after `--map`.
    pub names: Vec<String>,
    /// The places of all columns that can name the machine, the user or the time, the best first.
    pub choices: Vec<(ImportColumn, usize)>,
    /// The names of unknown columns.
    pub(super) unknown: DroppedFields,
    /// For each column that is read: `FIELD = NAME IN THE FILE`.
    pub(super) mapping: Vec<String>,
    /// The `--map` to type for columns that are not read because their meaning would be a guess.
    pub(super) advice: Vec<String>,
}

/// One of our columns under the name that a file has for it: `machine=Asset tag`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ColumnMapping {
    column: &'static str,
    name: String,
}

impl ColumnMapping {
    /// Whether the mapped column is the machine.
    pub fn is_of_machine(&self) -> bool {
        self.column == "machine"
    }

    /// Our name of the column.
    pub(super) fn column(&self) -> &'static str {
        self.column
    }

    /// Whether the file calls the column `name`. Case and punctuation do not count.
    pub fn is_called(&self, name: &str) -> bool {
        self.is_called_folded(&letters(name))
    }

    /// As [`Self::is_called`], for a name that is already without case and punctuation.
    pub(crate) fn is_called_folded(&self, name: &str) -> bool {
        self.name == name
    }

    /// Checks that `names` has the column.
    ///
    /// # Errors
    /// [`Invalid`] if it has not.
    pub fn check_is_in(&self, names: &[&str]) -> Result<(), Invalid> {
        if names.iter().any(|name| self.is_called(name)) {
            return Ok(());
        }
        Err(Invalid::new(
            "header",
            format!(
                "The file does not have the column that --map names for {}. Check the spelling of the \
                 column name.",
                self.column
            ),
        ))
    }
}

impl std::str::FromStr for ColumnMapping {
    type Err = Invalid;
    fn from_str(text: &str) -> Result<Self, Invalid> {
        let wrong = || {
            let ours: Vec<&str> = own_names().collect();
            Invalid::new(
                "map",
                format!(
                    "Write Strongroom's field first and your file's column second, such as --map \
                     machine=\"Asset tag\". The fields are {}.",
                    ours.join(", ")
                ),
            )
        };
        let (column, name) = text.split_once('=').ok_or_else(wrong)?;
        let column = own_names().find(|own| letters(own) == letters(column)).ok_or_else(wrong)?;
        Ok(Self { column, name: letters(name) })
    }
}

/// Our own names of the columns. A name of two words has an underscore.
fn own_names() -> impl Iterator<Item = &'static str> {
    let all = KEY_COLUMNS
        .iter()
        .chain(&MACHINE_COLUMNS)
        .filter(|(column, _)| *column != Device && !column.is_auxiliary());
    let names = all.map(|(column, names)| match column {
        KeyId => "key_id",
        TpmOwner => "tpm_owner",
        Name => "name",
        _ => names[0],
    });
    let mut names: Vec<&str> = names.chain(notes::OWN_NAMES).collect();
    names.sort_unstable();
    names.dedup();
    names.into_iter()
}

impl ImportColumn {
    /// Whether a column of a table of keys can fill this field, by its name without case and punctuation.
    pub fn is_called(self, name: &str) -> bool {
        KEY_COLUMNS.iter().any(|(column, known)| *column == self && known.contains(&name))
    }

    /// The name of the field in a mapping. `name` is that of its column.
    fn label(self, name: &str) -> String {
        match self {
            KeyId => "key_id".to_owned(),
            TpmOwner => "tpm_owner".to_owned(),
            Note if notes::can_retire(name) => "retired".to_owned(),
            _ => lower(&format!("{self:?}")),
        }
    }

    /// Whether the field only helps to read others. `--map` does not offer it, and it may be there twice.
    fn is_auxiliary(self) -> bool {
        matches!(self, Class | Date | Parent | Protector | Time | VolumeType)
    }
}

/// Whether one of the [`NAME_COLUMNS`] has names, and no numbers.
fn is_host_column(name: &str) -> bool {
    !SERIAL_COLUMNS.contains(&name) && name != "udid"
}

/// The name of a known column, as it may be printed.
fn shown(name: &str) -> String {
    if is_plain(name.trim()) { name.trim().to_owned() } else { letters(name) }
}

impl TableHeader {
    /// Whether a column holds secrets. Here and below, `name` is without case and punctuation.
    pub fn is_secret(name: &str) -> bool {
        Secret.is_called(name) || TpmOwner.is_called(name)
    }

    /// Whether a column of this name holds the ids of keys in any export.
    pub fn is_key_id(name: &str) -> bool {
        KeyId.is_called(name) && name != "id"
    }

    /// Whether a column fills this field.
    pub fn has(&self, column: ImportColumn) -> bool {
        self.columns.contains(&Some(column))
    }

    /// Reads the names of the columns.
    ///
    /// # Errors
    /// [`Invalid`] if a needed column is missing, or a column is there twice. The error repeats only names
    /// that are known: if the file has no header, the first line holds a key.
    pub fn read(names: &[&str], mappings: &[ColumnMapping]) -> Result<Self, Invalid> {
        let own_name = |name: &&str| {
            let name = letters(name);
            let is_replaced = |mapping: &ColumnMapping| {
                letters(mapping.column) == name && mapping.check_is_in(names).is_ok()
            };
            match mappings.iter().find(|mapping| mapping.is_called_folded(&name)) {
                Some(mapping) => letters(mapping.column),
                None if mappings.iter().any(is_replaced) => format!("other{name}"),
                None => name,
            }
        };
        let own: Vec<String> = names.iter().map(own_name).collect();
        let has_name = |known: &[&str]| own.iter().any(|name| known.contains(&name.as_str()));
        let has_key_column = |wanted: ImportColumn| {
            KEY_COLUMNS.iter().any(|(column, known)| *column == wanted && has_name(known))
        };
        // A table with one of these columns is meant to hold keys, even if the secret is missing.
        let is_of_keys = has_name(&["volume", "kind", "package"])
            || own.iter().any(|name| Self::is_secret(name) || Self::is_key_id(name));
        let (kind, known): (_, &[(ImportColumn, ColumnNames)]) = if is_of_keys {
            (TableKind::Keys, &KEY_COLUMNS)
        } else {
            (TableKind::Machines, &MACHINE_COLUMNS)
        };
        // `id` is the id of the key only in exports of Microsoft Graph, which alone have a column `deviceId`.
        let has_graph_ids = names.iter().any(|name| letters(name) == "deviceid");
        // Beside a distinguished name, these name the directory's object and not the machine.
        let has_dn = is_of_keys && has_key_column(DistinguishedName);
        let is_ignored = |name: &str| {
            (has_dn && ["name", "displayname"].contains(&name)) || (name == "id" && !has_graph_ids)
        };
        let is_of_encryption =
            is_of_keys || own.iter().any(|name| ENCRYPTION_WORDS.iter().any(|word| name.contains(word)));
        let is_ledger = is_of_encryption && !has_name(DISTINGUISHED_NAMES) && !has_name(&["samaccountname"]);
        let switch = |name: &str| notes::own_name_of_switch(name).filter(|_| is_ledger);
        let mut columns: Vec<_> = own
            .iter()
            .map(|name| {
                ((notes::is_note(name) && switch(name).is_none()) || is_join_type(name)).then_some(Note)
            })
            .collect();
        let mut choices = Vec::new();
        // In a table of machines, a date only tells the devices of one name apart.
        for (column, known) in
            known.iter().filter(|(column, _)| *column != Created || is_of_keys || has_name(DEVICES))
        {
            if [Machine, User, Created].contains(column) {
                let more = if *column == Machine { LAST_RESORTS } else { &[] };
                let all = known.iter().filter(|known| !is_ignored(known)).chain(more);
                let places = all.filter_map(|known| own.iter().position(|name| name == known));
                choices.extend(places.map(|place| (*column, place)));
            }
            // Beside a key, such a column is the machine's name only if its serial number is its id.
            let machine = columns.iter().position(|taken| *taken == Some(Machine));
            let is_by_serial =
                machine.is_some_and(|place| SERIAL_COLUMNS.contains(&letters(names[place]).as_str()));
            if is_of_keys && *column == Name && !is_by_serial {
                continue;
            }
            let more =
                NAME_COLUMNS.iter().filter(|name| *column == Name && is_by_serial && is_host_column(name));
            let mut known = known.iter().chain(more).filter(|known| !is_ignored(known));
            let free = |known: &&str| {
                own.iter().position(|name| name == known).filter(|place| columns[*place].is_none())
            };
            let Some(place) = known.find_map(free) else { continue };
            if own[place + 1..].contains(&own[place]) && !column.is_auxiliary() {
                return Err(Invalid::new(
                    "header",
                    format!("The column {} appears twice. Remove or rename one of them.", own[place]),
                ));
            }
            columns[place] = Some(*column);
        }
        let (mut unknown, mut mapping, mut advice) = (DroppedFields::default(), Vec::new(), Vec::new());
        for (place, (name, folded)) in names.iter().zip(&own).enumerate() {
            let fallback = choices.iter().find(|(_, choice)| *choice == place).map(|(column, _)| *column);
            let only_fallback = fallback.filter(|column| !columns.contains(&Some(*column)));
            if let Some(column) = columns[place].or(only_fallback) {
                // A right must not rest on a column that the summary does not show.
                let others =
                    choices.iter().filter(|(own, other)| column == User && *own == User && *other != place);
                let others =
                    String::from_iter(others.map(|(_, other)| format!(" or else {}", shown(names[*other]))));
                mapping.push(format!("{} = {}{others}", column.label(folded), shown(name)));
            } else if let Some(column) = switch(folded) {
                let name = shown(name);
                advice.push(format!(
                    "the column {name} is not used to retire computers. If it gives the status of the \
                     computer, add --map {column}={}",
                    shell::word(&name)
                ));
            } else if ["devicemapping", "usernames"].contains(&folded.as_str()) {
                let name = shown(name);
                advice.push(format!(
                    "the column {name} is not used to assign users. If everybody in it may get the \
                     computer's keys, add --map user={}",
                    shell::word(&name)
                ));
            }
            if columns[place].or(fallback).is_none() && !folded.is_empty() {
                unknown.add(name);
            }
        }
        let header = Self { kind, columns, names: own, choices, unknown, mapping, advice };
        header.check(names)?;
        Ok(header)
    }

    /// The name of the column that fills this field; empty if there is none.
    pub(super) fn name_of(&self, column: ImportColumn) -> &str {
        self.columns.iter().position(|own| *own == Some(column)).map_or("", |place| &self.names[place])
    }

    /// Whether the best column for the machine has serial numbers, and `--map` has not chosen it.
    pub(super) fn is_by_serial(&self) -> bool {
        SERIAL_COLUMNS.contains(&self.name_of(Machine))
    }

    /// What the names of the columns say about the ids and users of devices.
    pub(super) fn device_notes(&self) -> DeviceNotes {
        DeviceNotes {
            // Beside our own name for the computer, the column is what the manual says.
            has_uncertain_id: self.name_of(Device) == "deviceid" && self.name_of(Machine) != "machine",
            // Intune's own list has serial numbers.
            names_enroller: self.name_of(Device) == "azureaddeviceid"
                && (self.has(ImportColumn::Serial) || self.is_by_serial())
                && self.name_of(User) == "userprincipalname",
        }
    }

    /// Whether a column says which machine or key a row is about.
    pub fn names_its_rows(&self) -> bool {
        [Machine, DistinguishedName, KeyId].into_iter().any(|column| self.has(column))
            || self.choices.iter().any(|(column, _)| *column == Machine)
    }

    /// Checks that no needed column is missing. `names` are those in the file.
    fn check(&self, names: &[&str]) -> Result<(), Invalid> {
        let is_of_keys = self.kind == TableKind::Keys;
        let missing = |column: &str, others: &str| {
            format!(
                "The file has no column {column}. Rename the column to {column}, {others}, or select it \
                 with --map {column}=NAME."
            )
        };
        let expected = if is_of_keys && !self.has(Secret) && !self.has(TpmOwner) {
            missing("secret", "RecoveryPassword or RecoveryKey")
        } else if is_of_keys || self.has(Machine) || self.has(DistinguishedName) {
            return Ok(());
        } else {
            let likely = self.choices.iter().find(|(column, _)| *column == Machine);
            let name = likely.map_or_else(|| "NAME".to_owned(), |(_, place)| shown(names[*place]));
            format!(
                "The header line is missing, or no column is recognised as the computer name. Add a header \
                 line, or select the column with --map machine={}.",
                shell::word(&name)
            )
        };
        Err(Invalid::new("header", expected))
    }
}

#[cfg(test)]
mod tests {
    use super::ImportColumn::{Kind, Os, Serial, Volume};
    use super::*;

    fn read(header: &str) -> TableHeader {
        let names: Vec<&str> = header.split(',').collect();
        TableHeader::read(&names, &[]).unwrap()
    }

    #[test]
    fn a_mapped_column_is_known_by_its_name_as_it_is_written() {
        let mapping: ColumnMapping = "machine=Asset tag".parse().unwrap();
        let known = ["Asset tag", "ASSET_TAG", "assettag", "Asset"].map(|name| mapping.is_called(name));
        assert_eq!(known, [true, true, true, false]);
    }

    #[test]
    fn a_column_is_known_by_the_names_that_exports_give_it() {
        for (header, columns) in [
            ("machine,volume,kind,secret", vec![Some(Machine), Some(Volume), Some(Kind), Some(Secret)]),
            ("ComputerName,PasswordID,RecoveryPassword", vec![Some(Machine), Some(KeyId), Some(Secret)]),
            ("Device Name,Recovery Key Id,Recovery Key", vec![Some(Machine), Some(KeyId), Some(Secret)]),
            (
                "id,createdDateTime,deviceId,deviceName,key",
                vec![Some(KeyId), Some(Created), Some(Device), Some(Machine), Some(Secret)],
            ),
            ("DN,name,msFVE-RecoveryPassword", vec![Some(DistinguishedName), None, Some(Secret)]),
            ("Serial Number,Hostname,Name,key", vec![Some(Serial), Some(Machine), None, Some(Secret)]),
            ("serialNumber,name,key", vec![Some(Machine), Some(Name), Some(Secret)]),
            // The name that comes first in the list wins.
            ("Computer,ComputerName,key", vec![None, Some(Machine), Some(Secret)]),
        ] {
            let read = read(header);
            assert_eq!((read.kind, &read.columns), (TableKind::Keys, &columns), "{header}");
        }
        let machines = read("Name,Computer Name,Operating System,Room,");
        assert_eq!(
            (machines.kind, machines.unknown.names()),
            (TableKind::Machines, &["Room".to_owned()][..])
        );
        assert_eq!(machines.columns, [Some(Name), Some(Machine), Some(Os), None, None]);
    }

    #[test]
    fn a_mapping_gives_a_column_another_name() {
        let mappings: Vec<ColumnMapping> =
            ["machine=Asset tag", "KEY_ID=ref"].iter().map(|text| text.parse().unwrap()).collect();
        let header = TableHeader::read(&["Ref", "asset-tag", "secret"], &mappings).unwrap();
        assert_eq!(header.columns, [Some(KeyId), Some(Machine), Some(Secret)]);
        assert!(mappings[0].check_is_in(&["machine", "secret"]).unwrap_err().expected.contains("--map"));
        assert_eq!(mappings[0].check_is_in(&["Asset-Tag"]), Ok(()));
        for wrong in ["machine", "=x", "tag=machine"] {
            assert_eq!(wrong.parse::<ColumnMapping>().unwrap_err().field, "map", "{wrong}");
        }
    }
}
