//! One record of a JSON file, with its fields under the names that tables have.

use std::collections::{BTreeSet, HashMap};

use strongroom_values::ids::{Invalid, MachineId};
use strongroom_values::secrets::check_is_none;
use strongroom_values::times::DateOrder;
use strongroom_values::typed::letters;
use zeroize::Zeroizing;

use super::machines::{ReferredMachine, is_id};
use super::vendors::{RANK_OF_ENTRA, Shape, Vendor};
use crate::cells::is_null;
use crate::columns::{ColumnMapping, ImportColumn, TableHeader};
use crate::dropped::DroppedFields;
use crate::lines::LINE_MAX_BYTES;
use crate::table::{FIELD, RowValues, is_only_registered, is_other_protector, missing_secret};
use crate::{SourceNotes, volumes};

/// Put before the name of a field that must not be read as a column.
pub(super) const UNREAD: &str = "other ";
/// Fields that link records. They are read, but as no column.
const LINKS: [&str; 5] = ["pk", "id", "hostid", "deviceid", "azureaddeviceid"];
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

    /// Renames what a script has taken over from Fleet or Microsoft Graph. Fleet knows a machine by its serial number; its
    /// host name may be the user's choice.
    pub(super) fn with_own_names(mut self) -> Self {
        let knows_serials = self.value("hardwareserial").and_then(MachineId::of_serial).is_some();
        for field in self.fields.iter_mut().filter(|_| knows_serials) {
            match field.folded.as_str() {
                "hardwareserial" => field.rename("machine".to_owned()),
                "computername" => field.rename("name".to_owned()),
                // Many machines share such a name.
                "hostname" | "displayname" => field.leave_unread(),
                _ => {}
            }
        }
        if let Some(number) = self.value("volumetype").and_then(|number| number.parse().ok()) {
            self.set("volumetype", volumes::graph_type(number));
        }
        self
    }

    /// Takes out what the record of a vendor says about its machine. [`JsonRecord::set_machine`] puts back what counts.
    pub(super) fn take_machine(&mut self, shape: &Shape) -> ReferredMachine {
        let text = |name: &str| self.value(name).unwrap_or_default();
        let names = [text("machine"), text("name"), text("hostname")];
        let any = names.into_iter().find(|name| !name.is_empty());
        let mut notes = SourceNotes::default();
        for name in ["accountenabled", "deleted", "retired"] {
            notes.add(name, text(name));
        }
        let machine = ReferredMachine {
            name: names.into_iter().find(|name| is_id(name)).or(any).unwrap_or_default().to_owned(),
            serial: text("serial").to_owned(),
            // Only `--map` gives the others a column of that name.
            is_by_serial: shape.vendor != Vendor::Graph && text("machine").is_empty(),
            users: text("user").to_owned(),
            lacks_primary: shape.has_enroller() && text("user").is_empty() && text("hasprimary").is_empty(),
            enroller: text("enroller").to_owned(),
            owners: BTreeSet::from_iter(
                self.value("user").filter(|_| shape.rank == RANK_OF_ENTRA).map(str::to_owned),
            ),
            is_work_account: is_only_registered(text("trusttype")),
            is_retired: notes.is_retired,
            rank: shape.rank,
            enrolled_at: DateOrder::default().read(text("enrolled")).map(|time| time.at),
        };
        self.fields.retain(|field| {
            !["serial", "hostname", "enrolled", "enroller", "hasprimary"].contains(&field.folded.as_str())
        });
        machine
    }

    /// Whether the record describes a volume, as `Get-BitLockerVolume` does even if there is no key.
    pub(super) fn is_volume(&self) -> bool {
        self.fields.iter().any(|field| ImportColumn::Volume.is_called(&field.folded))
    }

    /// Refuses a record whose key was left out of the export: nobody would miss the key until it is needed.
    pub(super) fn check_is_whole(&self) -> Result<(), Invalid> {
        let is_of_graph = self.value("volumetype").is_some() && self.value("deviceid").is_some();
        let is_of_windows = self.value("keyprotector").is_some_and(|text| text.contains("RecoveryPassword"));
        let expected = match (is_of_graph, is_of_windows) {
            _ if self.has_secret() || self.has_recovery_key() => return Ok(()),
            (true, _) => {
                "The record has no recovery key. Request each key from Microsoft Graph with $select=key."
            }
            (_, true) => {
                "The record lists key protectors without their recovery passwords. Export it again with \
                 ConvertTo-Json -Depth 4."
            }
            _ if self.lacks_secret() => return Err(missing_secret()),
            _ if self.value("hostid").is_some() && self.names().any(|name| name == "key") => {
                "The recovery key of this host is empty in the export. Check that the source has a key for \
                 it, and export it again."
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
    pub(super) fn reference(&self) -> &str {
        let names: &[&str] = if self.has_secret() {
            &["hostid", "deviceid"]
        } else {
            &["pk", "azureaddeviceid", "deviceid", "id"]
        };
        names.iter().find_map(|name| self.value(name)).unwrap_or_default()
    }

    pub(super) fn set_machine(&mut self, machine: &str, serial: &str, referred: &ReferredMachine) {
        self.set("machine", machine);
        if !serial.is_empty() {
            self.set("serial", serial);
        }
        if !self
            .fields
            .iter()
            .any(|field| ImportColumn::User.is_called(&field.folded) && !field.value.is_empty())
        {
            self.set("user", referred.best_users().split(';').next().unwrap_or_default());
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
            return Err(Invalid::new(
                FIELD,
                format!(
                    "The record is larger than {LINE_MAX_BYTES} bytes. Export it without the fields that \
                     are not needed."
                ),
            ));
        }
        let mut values = RowValues::with_capacity(bytes);
        for field in &self.fields {
            values.bytes.extend_from_slice(field.value.as_bytes());
            values.ends.push(values.bytes.len());
        }
        Ok(values)
    }
}
