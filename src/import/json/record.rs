//! One record of a JSON file, with its fields under the names that tables have.

use strongroom_domain::ids::{Invalid, MachineId};
use strongroom_domain::secret::Secret;
use strongroom_domain::secrets::{check_is_none, kind_of};
use strongroom_domain::typed::letters;
use zeroize::Zeroizing;

use super::machines::ReferredMachine;
use crate::import::cells::is_null;
use crate::import::columns::{ColumnMapping, ImportColumn, TableHeader};
use crate::import::dropped::DroppedFields;
use crate::import::lines::LINE_MAX_BYTES;
use crate::import::table::{FIELD, RowValues, is_other_protector, missing_secret};
use crate::import::volumes::DRIVE_TYPES;

/// Put before the name of a field that must not be read as a column.
const UNREAD: &str = "other ";
/// Fields that link records. They are read, but as no column.
const LINKS: [&str; 7] = ["pk", "id", "hostid", "computer", "deviceid", "azureaddeviceid", "othermodel"];

/// The names and values of one record.
#[derive(Default, Clone)]
pub(super) struct JsonRecord(Vec<(String, Zeroizing<String>)>);

impl JsonRecord {
    /// Adds a field. Of two fields with the same name, the first with a value counts. A recovery key in the other one
    /// stays, so that it is reported.
    pub(super) fn add(&mut self, name: String, value: Zeroizing<String>) {
        match self.0.iter_mut().find(|(known, _)| letters(known) == letters(&name)) {
            None => self.0.push((name, value)),
            Some((_, first)) if first.is_empty() => *first = value,
            Some((_, first)) if *first == value || check_is_none("", &value).is_ok() => {}
            Some(_) => self.0.push((format!("{UNREAD}{name}"), value)),
        }
    }

    /// Adds the fields around a key, but not those of another key.
    pub(super) fn inherit(&mut self, around: &Self) {
        let is_of_key = |name: &str| TableHeader::is_secret(name) || TableHeader::is_key_id(name);
        let has_own_key = around.has_secret() && (self.has_secret() || self.has_recovery_key());
        for (name, value) in around.0.iter().filter(|(name, _)| !(has_own_key && is_of_key(name))) {
            self.add(name.clone(), value.clone());
        }
    }

    pub(super) fn set(&mut self, name: &str, value: &str) {
        self.0.retain(|(known, _)| letters(known) != letters(name));
        self.0.push((name.to_owned(), Zeroizing::new(value.to_owned())));
    }

    pub(super) fn value(&self, name: &str) -> Option<&str> {
        let field = self.0.iter().find(|(known, _)| letters(known) == name);
        field.map(|(_, value)| value.as_str()).filter(|value| !value.is_empty())
    }

    /// Renames what Fleet, Crypt-Server and Microsoft Graph call otherwise than tables do. Fleet and
    /// Crypt-Server know a machine by its serial number; its host name may be the user's choice.
    pub(super) fn with_own_names(mut self, mappings: &[ColumnMapping]) -> Self {
        let is_of = |model: &str| self.value("model").is_some_and(|value| value.starts_with(model));
        let knows_serials =
            self.value("hardwareserial").and_then(MachineId::of_serial).is_some() || is_of("server.");
        if is_of("server.secret") {
            // The Linux client calls its passphrase a recovery key as well.
            let secret = Secret::from(self.value("secret").unwrap_or_default().to_owned());
            let is_recovery_key = matches!(self.value("secrettype"), None | Some("recovery_key"));
            let kind = if is_recovery_key && kind_of(&secret).is_some() { "" } else { "generic" };
            self.set("kind", kind);
            self.0.retain(|(name, _)| letters(name) != "secrettype");
        }
        for (name, _) in self.0.iter_mut().filter(|_| knows_serials) {
            match letters(name).as_str() {
                "hardwareserial" | "serial" => "machine".clone_into(name),
                "computername" => "name".clone_into(name),
                // A number.
                "computer" => "hostid".clone_into(name),
                // Many machines share such a name.
                "hostname" | "displayname" | "model" => name.insert_str(0, UNREAD),
                _ => {}
            }
        }
        let is_device = self.value("deviceid").is_some()
            && !self.has_secret()
            && !mappings.iter().any(ColumnMapping::is_of_machine);
        for (name, _) in self.0.iter_mut().filter(|_| is_device) {
            if letters(name) == "displayname" {
                "machine".clone_into(name);
            }
        }
        // Microsoft Graph numbers the kinds of volumes.
        let volume = self.value("volumetype").and_then(|number| number.parse::<usize>().ok());
        if let Some(volume) = volume {
            self.set("volumetype", volume.checked_sub(1).and_then(|at| DRIVE_TYPES.get(at)).unwrap_or(&""));
        }
        self
    }

    /// Refuses a record whose key was left out of the export: nobody would miss the key until it is needed.
    pub(super) fn check_is_whole(&self, mappings: &[ColumnMapping]) -> Result<(), Invalid> {
        if !mappings.is_empty() && self.header(mappings).is_ok_and(|header| header.has(ImportColumn::Secret))
        {
            // The secret may be under a name that `--map` gives. The reader of rows knows.
            return Ok(());
        }
        let is_of_graph = self.value("volumetype").is_some() && self.value("deviceid").is_some();
        let is_of_windows = self.value("keyprotector").is_some_and(|text| text.contains("RecoveryPassword"));
        let expected = match (is_of_graph, is_of_windows) {
            _ if self.has_secret() || self.has_recovery_key() => return Ok(()),
            (true, _) => "the key itself: ask Graph for each with $select=key",
            (_, true) => "the parts of each protector: ConvertTo-Json -Depth 4",
            _ if self.lacks_secret() => return Err(missing_secret()),
            _ if self.value("hostid").is_some() && self.0.iter().any(|(name, _)| name == "key") => {
                "the key itself: the export has an empty one for this host"
            }
            _ => return Ok(()),
        };
        Err(Invalid::new("secret", expected))
    }

    /// Whether the record has a key, in any field, or should have one.
    pub(super) fn is_key(&self) -> bool {
        self.has_secret() || self.lacks_secret() || self.has_recovery_key()
    }

    /// Whether any field has a recovery key.
    pub(super) fn has_recovery_key(&self) -> bool {
        self.0.iter().any(|(_, value)| check_is_none("", value).is_err())
    }

    /// Whether the record names a recovery key that it does not have.
    fn lacks_secret(&self) -> bool {
        let has = |is: &dyn Fn(&str, &str) -> bool| self.0.iter().any(|(name, value)| is(name, value));
        !self.has_secret()
            && !self.has_recovery_key()
            && has(&|name, value| TableHeader::is_key_id(name) && !is_null(value))
            && !has(&|name, value| ImportColumn::Protector.is_called(name) && is_other_protector(value))
    }

    /// Names the fields with a value that `header` does not read.
    pub(super) fn note_dropped(&self, header: &TableHeader, dropped: &mut DroppedFields) {
        for (((name, value), column), folded) in self.0.iter().zip(&header.columns).zip(&header.names) {
            if column.is_none()
                && !value.is_empty()
                && !LINKS.contains(&folded.as_str())
                && !name.starts_with('@')
            {
                dropped.add(name.strip_prefix(UNREAD).unwrap_or(name));
            }
        }
    }

    /// The number or id by which keys refer to a machine: of a machine its own, of a key that of its machine.
    pub(super) fn reference(&self) -> Option<String> {
        let names: &[&str] = if self.has_secret() {
            &["hostid", "deviceid"]
        } else {
            &["pk", "azureaddeviceid", "deviceid", "id"]
        };
        names.iter().find_map(|name| self.value(name)).map(str::to_owned)
    }

    pub(super) fn set_machine(&mut self, referred: &ReferredMachine) {
        self.set("machine", &referred.machine);
        if !referred.serial.is_empty() {
            self.set("serial", &referred.serial);
        }
        if !self.0.iter().any(|(name, value)| ImportColumn::User.is_called(name) && !value.is_empty()) {
            self.set("user", &referred.user);
        }
        if let Some(is_retired) = referred.is_retired {
            self.set("retired", &is_retired.to_string());
        }
    }

    /// Whether a field has the name that `mapping` gives.
    pub(super) fn has_field_of(&self, mapping: &ColumnMapping) -> bool {
        self.0.iter().any(|(name, _)| mapping.is_called(name))
    }

    pub(super) fn header(&self, mappings: &[ColumnMapping]) -> Result<TableHeader, Invalid> {
        let names: Vec<&str> = self.0.iter().map(|(name, _)| name.as_str()).collect();
        TableHeader::read(&names, mappings)
    }

    pub(super) fn has_secret(&self) -> bool {
        self.0.iter().any(|(name, value)| TableHeader::is_secret(name) && !value.is_empty())
    }

    pub(super) fn values(&self) -> Result<RowValues, Invalid> {
        let mut values = RowValues::new();
        for (_, value) in &self.0 {
            if values.bytes.len() + value.len() > LINE_MAX_BYTES {
                return Err(Invalid::new(FIELD, format!("a record of at most {LINE_MAX_BYTES} bytes")));
            }
            values.bytes.extend_from_slice(value.as_bytes());
            values.ends.push(values.bytes.len());
        }
        Ok(values)
    }
}
