//! One record of a JSON file, with its fields under the names that tables have.

use std::collections::HashMap;

use strongroom_domain::values::ids::{Invalid, MachineId};
use strongroom_domain::values::secret::Secret;
use strongroom_domain::values::secrets::{check_is_none, kind_of};
use strongroom_domain::values::typed::letters;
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
/// What a field costs beside its name and its value, in bytes.
const FIELD_OVERHEAD_BYTES: usize = 64;

/// The fields of one record.
#[derive(Default)]
pub(super) struct JsonRecord {
    fields: Vec<JsonField>,
    /// A field for secrets has a value. Such a field is never removed or renamed, unless another stays.
    has_secret: bool,
}

#[derive(Clone)]
struct JsonField {
    name: String,
    /// The name without case and punctuation.
    folded: String,
    /// The name is that of a column of secrets.
    is_secret: bool,
    value: Zeroizing<String>,
}

impl JsonField {
    fn new(name: String, value: Zeroizing<String>) -> Self {
        let folded = letters(&name);
        Self { is_secret: TableHeader::is_secret(&folded), name, folded, value }
    }

    fn rename(&mut self, name: String) {
        *self = Self::new(name, std::mem::take(&mut self.value));
    }

    fn leave_unread(&mut self) {
        self.rename(format!("{UNREAD}{}", self.name));
    }
}

impl JsonRecord {
    /// Adds a field. [`JsonRecord::merge_repeats`] must follow the last one.
    pub(super) fn add(&mut self, name: String, value: Zeroizing<String>) {
        self.push(JsonField::new(name, value));
    }

    fn push(&mut self, field: JsonField) {
        self.has_secret |= field.is_secret && !field.value.is_empty();
        self.fields.push(field);
    }

    /// Of two fields with the same name, the first with a value counts. A recovery key in the other one stays, so that
    /// it is reported.
    pub(super) fn merge_repeats(&mut self) {
        let mut places = HashMap::with_capacity(self.fields.len());
        let firsts = self
            .fields
            .iter()
            .enumerate()
            .map(|(place, field)| *places.entry(&field.folded).or_insert(place));
        let firsts: Vec<usize> = firsts.collect();
        let mut stays = vec![true; firsts.len()];
        for (place, first) in firsts.into_iter().enumerate() {
            let Ok([first, field]) = self.fields.get_disjoint_mut([first, place]) else { continue };
            if first.value.is_empty() {
                std::mem::swap(&mut first.value, &mut field.value);
            }
            stays[place] = first.value != field.value && check_is_none("", &field.value).is_err();
            if stays[place] {
                field.leave_unread();
            }
        }
        let mut stays = stays.into_iter();
        self.fields.retain(|_| stays.next() == Some(true));
    }

    /// Adds the fields around a key, but not those of another key.
    pub(super) fn inherit(&mut self, around: &Self) {
        let has_own_key = around.has_secret() && (self.has_secret() || self.has_recovery_key());
        let is_of_key = |field: &JsonField| field.is_secret || TableHeader::is_key_id(&field.folded);
        around
            .fields
            .iter()
            .filter(|field| !(has_own_key && is_of_key(field)))
            .for_each(|field| self.push(field.clone()));
        self.merge_repeats();
    }

    /// About how much memory the record takes.
    pub(super) fn bytes(&self) -> usize {
        self.fields.iter().map(|field| FIELD_OVERHEAD_BYTES + field.name.len() + field.value.len()).sum()
    }

    /// Here and in [`JsonRecord::value`], `name` is without case and punctuation.
    pub(super) fn set(&mut self, name: &str, value: &str) {
        self.fields.retain(|field| field.folded != name);
        self.add(name.to_owned(), Zeroizing::new(value.to_owned()));
    }

    pub(super) fn value(&self, name: &str) -> Option<&str> {
        let field = self.fields.iter().find(|field| field.folded == name);
        field.map(|field| field.value.as_str()).filter(|value| !value.is_empty())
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
            self.fields.retain(|field| field.folded != "secrettype");
        }
        for field in self.fields.iter_mut().filter(|_| knows_serials) {
            match field.folded.as_str() {
                "hardwareserial" | "serial" => field.rename("machine".to_owned()),
                "computername" => field.rename("name".to_owned()),
                // A number.
                "computer" => field.rename("hostid".to_owned()),
                // Many machines share such a name.
                "hostname" | "displayname" | "model" => field.leave_unread(),
                _ => {}
            }
        }
        let is_device = self.value("deviceid").is_some()
            && !self.has_secret()
            && !mappings.iter().any(ColumnMapping::is_of_machine);
        for field in self.fields.iter_mut().filter(|field| is_device && field.folded == "displayname") {
            field.rename("machine".to_owned());
        }
        // Microsoft Graph numbers the kinds of volumes.
        let volume = self.value("volumetype").and_then(|number| number.parse::<usize>().ok());
        if let Some(volume) = volume {
            self.set("volumetype", volume.checked_sub(1).and_then(|at| DRIVE_TYPES.get(at)).unwrap_or(&""));
        }
        self
    }

    /// Refuses a record whose key was left out of the export: nobody would miss the key until it is needed.
    pub(super) fn check_is_whole(&self) -> Result<(), Invalid> {
        let is_of_graph = self.value("volumetype").is_some() && self.value("deviceid").is_some();
        let is_of_windows = self.value("keyprotector").is_some_and(|text| text.contains("RecoveryPassword"));
        let expected = match (is_of_graph, is_of_windows) {
            _ if self.has_secret() || self.has_recovery_key() => return Ok(()),
            (true, _) => "the key itself: ask Graph for each with $select=key",
            (_, true) => "the parts of each protector: ConvertTo-Json -Depth 4",
            _ if self.lacks_secret() => return Err(missing_secret()),
            _ if self.value("hostid").is_some() && self.names().any(|name| name == "key") => {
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
        self.fields.iter().any(|field| check_is_none("", &field.value).is_err())
    }

    /// Whether the record names a recovery key that it does not have.
    fn lacks_secret(&self) -> bool {
        let has =
            |is: &dyn Fn(&str, &str) -> bool| self.fields.iter().any(|field| is(&field.folded, &field.value));
        !self.has_secret()
            && !self.has_recovery_key()
            && has(&|name, value| TableHeader::is_key_id(name) && !is_null(value))
            && !has(&|name, value| ImportColumn::Protector.is_called(name) && is_other_protector(value))
    }

    /// Names the fields with a value that `header` does not read.
    pub(super) fn note_dropped(&self, header: &TableHeader, dropped: &mut DroppedFields) {
        for ((JsonField { name, value, .. }, column), folded) in
            self.fields.iter().zip(&header.columns).zip(&header.names)
        {
            if column.is_none()
                && !value.is_empty()
                && !LINKS.contains(&folded.as_str())
                && !name.starts_with('@')
            {
                dropped.add(name.trim_start_matches(UNREAD));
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
        if !self
            .fields
            .iter()
            .any(|field| ImportColumn::User.is_called(&field.folded) && !field.value.is_empty())
        {
            self.set("user", &referred.user);
        }
        if let Some(is_retired) = referred.is_retired {
            self.set("retired", &is_retired.to_string());
        }
    }

    /// Whether a field has the name that `mapping` gives.
    pub(super) fn has_field_of(&self, mapping: &ColumnMapping) -> bool {
        self.fields.iter().any(|field| mapping.is_called_folded(&field.folded))
    }

    /// The names of the fields, as the file has them.
    pub(super) fn names(&self) -> impl Iterator<Item = &str> {
        self.fields.iter().map(|field| field.name.as_str())
    }

    pub(super) fn has_secret(&self) -> bool {
        self.has_secret
    }

    pub(super) fn values(&self) -> Result<RowValues, Invalid> {
        let bytes = self.fields.iter().map(|field| field.value.len()).sum();
        if bytes > LINE_MAX_BYTES {
            return Err(Invalid::new(FIELD, format!("a record of at most {LINE_MAX_BYTES} bytes")));
        }
        let mut values = RowValues::with_capacity(bytes);
        for field in &self.fields {
            values.bytes.extend_from_slice(field.value.as_bytes());
            values.ends.push(values.bytes.len());
        }
        Ok(values)
    }
}
