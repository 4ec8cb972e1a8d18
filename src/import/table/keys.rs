//! Reads a row of a table of keys. It may hold several: the keys in its cell, and the hash of a TPM.

use strongroom_values::ids::{Invalid, KeyId, MachineId, Timestamp};
use strongroom_values::secret::Secret;
use strongroom_values::secrets;
use strongroom_values::secrets::{SecretKind, check_is_no_type_name, check_is_none};
use strongroom_values::typed::letters;
use strongroom_values::words::Protector;

use super::{FileHabits, RowReader, binary};
use crate::cells::CellKey;
use crate::columns::ImportColumn;
use crate::dn::DirectoryName;
use crate::fields::{KeyFields, Remarks, shown_text};
use crate::guid::key_id;
use crate::{ImportDefaults, ImportRecord, ImportRow, SourceNotes, cells, volumes};

/// The error for a record that has the id of a key but not the key. Nobody would miss it until it is needed.
pub(crate) fn missing_secret() -> Invalid {
    let expected = "The row has a key ID but no recovery key. Export again with an account that may read \
        and decrypt the keys. If the row is another type of protector, such as a TPM, export the column \
        KeyProtectorType too.";
    Invalid::new("secret", expected)
}

/// Whether a protector of this type has no recovery password, as a TPM has none.
pub(crate) fn is_other_protector(protector_type: &str) -> bool {
    let known = protector_type.parse::<Protector>();
    known.is_ok_and(|protector| protector != Protector::RecoveryPassword)
        || letters(protector_type).starts_with("tpm")
}

impl RowReader {
    pub(super) fn keys(
        &self,
        line: u64,
        defaults: &ImportDefaults,
        habits: &mut FileHabits,
    ) -> Result<Vec<ImportRow>, Invalid> {
        let mut remarks = Remarks::default();
        let name = self.directory_name();
        let made_at = self.made_at(&name, habits, &mut remarks);
        let ids = self.key_ids(&name, habits, &mut remarks)?;
        let (mut keys, mut fault) = match self.secrets(defaults, &mut remarks) {
            Ok(found) => found,
            Err(invalid) => (Vec::new(), Some(invalid)),
        };
        let has_secrets = self.header.has(ImportColumn::Secret);
        let has_id = !ids.is_empty() || !cells::means_no_key(self.lossy(ImportColumn::KeyId));
        if keys.is_empty()
            && has_secrets
            && has_id
            && !is_other_protector(self.lossy(ImportColumn::Protector))
        {
            fault.get_or_insert_with(missing_secret);
        }
        let volume = self.volume(&mut remarks);
        pair(&mut keys, &ids, volume, &mut remarks);
        let is_one = keys.len() == 1;
        let hash = self.lossy(ImportColumn::TpmOwner);
        if let Err(invalid) = check_is_no_type_name(hash) {
            fault.get_or_insert(invalid);
        } else if !hash.is_empty() {
            let key_id = ids.first().copied().filter(|_| !has_secrets);
            let secret = Secret::from(hash.to_owned());
            keys.push(CellKey { kind: SecretKind::TpmOwner, secret, key_id, drive: None });
        }
        let mut rows = Vec::with_capacity(keys.len());
        if !keys.is_empty() {
            let (machines, domain) = self.machine_names(&name, &mut remarks)?;
            let user = self.users("user", &mut remarks);
            let package = self.first(ImportColumn::Package, "package", &mut remarks);
            let mut package =
                (!package.is_empty()).then(|| remarks.optional(binary("package", package))).flatten();
            if package.is_some() && !is_one {
                remarks.add(Invalid::new(
                    "package",
                    "The key package is not imported, because the row has several keys. Put each key in its \
                     own row.",
                ));
                package = None;
            }
            for CellKey { kind, secret, key_id, drive } in keys {
                // The hash of a TPM belongs to no volume, and the notes on a key are not about it.
                let is_extra = kind == SecretKind::TpmOwner && has_secrets && !hash.is_empty();
                let drive = drive.map(|letter| format!("{letter}:"));
                let fields = KeyFields {
                    machines: &machines,
                    domain,
                    made_at,
                    volume: if is_extra { "" } else { drive.as_deref().unwrap_or(volume) },
                    kind,
                    key_id,
                    secret,
                    package: package.take(),
                    user,
                };
                rows.push(match fields.checked(line, defaults, remarks.clone()) {
                    Ok(row) => self.described(row, &name, &machines, is_extra),
                    Err(invalid) => ImportRow::rejected(line, invalid),
                });
            }
        }
        rows.extend(fault.map(|invalid| ImportRow::rejected(line, invalid)));
        Ok(rows)
    }

    /// The secrets in the cell for them, and the fault of one that is left out.
    fn secrets(
        &self,
        defaults: &ImportDefaults,
        remarks: &mut Remarks,
    ) -> Result<(Vec<CellKey>, Option<Invalid>), Invalid> {
        let cell = self.value(ImportColumn::Secret);
        let cell = Secret::new(if self.is_padded { cell.trim_ascii() } else { cell }.to_vec());
        // Digits, letters and dashes are the same in every code page that Windows uses.
        let lossy = Secret::from(String::from_utf8_lossy(cell.expose()).into_owned());
        let text = lossy.expose_text().unwrap_or_default();
        check_is_no_type_name(text)?;
        cells::check_is_decrypted(text)?;
        let stated = self.lossy(ImportColumn::Kind);
        let kind = match stated.parse::<SecretKind>() {
            _ if stated.is_empty() => defaults.kind,
            Ok(kind) => Some(kind),
            Err(invalid) => {
                remarks.add(invalid.clone());
                Some(secrets::kind_of(&cell).ok_or(invalid)?)
            }
        };
        let is_absent = if kind == Some(SecretKind::Generic) { cells::is_null } else { cells::means_no_key };
        if is_absent(text) {
            let fault = (!stated.is_empty()).then(|| {
                Invalid::new(
                    "secret",
                    "The row has a key type in the column kind, but no key. Add the key, or remove the row.",
                )
            });
            return Ok((Vec::new(), fault));
        }
        let whole = |kind, secret| Ok((vec![CellKey { kind, secret, key_id: None, drive: None }], None));
        let refused = match kind.or_else(|| secrets::likely_kind(&cell)) {
            // The line ends of the file are not known any more, and a changed secret opens nothing.
            Some(SecretKind::Generic) if self.values.is_joined && text.contains('\n') => {
                return Err(Invalid::new(
                    "secret",
                    "A generic secret cannot span several lines. Put it on one line.",
                ));
            }
            Some(kind) => match secrets::canonical(kind, &cell) {
                Ok(secret) => return whole(kind, secret),
                Err(refused) => refused,
            },
            None => {
                let expected = "The value is not a BitLocker, LUKS or FileVault recovery key. If it is \
                    another type of secret, give the type with --kind or in the column kind.";
                cells::damaged_key(text).unwrap_or_else(|| Invalid::new("secret", expected))
            }
        };
        let keys = cells::keys(text)?;
        if keys.is_empty() || keys.iter().any(|key| kind.is_some_and(|kind| kind != key.kind)) {
            return Err(refused);
        }
        Ok((keys, cells::damaged_key(text)))
    }

    /// The ids in the column for them, or else the one in the distinguished name.
    fn key_ids(
        &self,
        name: &DirectoryName,
        habits: &mut FileHabits,
        remarks: &mut Remarks,
    ) -> Result<Vec<KeyId>, Invalid> {
        let text = self.first(ImportColumn::KeyId, "key_id", remarks);
        let ids = match key_id(text, &mut habits.byte_order) {
            _ if text.is_empty() => Vec::new(),
            Ok(id) => vec![id],
            Err(invalid) => {
                check_is_none("key_id", text)?;
                let ids = cells::key_ids(text);
                if ids.is_empty() {
                    remarks.add(invalid);
                }
                ids
            }
        };
        Ok(if ids.is_empty() { name.key_id.map(KeyId).into_iter().collect() } else { ids })
    }

    fn volume(&self, remarks: &mut Remarks) -> &str {
        let name = self.first(ImportColumn::Volume, "volume", remarks);
        let written = self.lossy(ImportColumn::VolumeType);
        // A table with the ids of devices comes from Microsoft Graph, which numbers the types.
        let written = match written.parse::<usize>() {
            Ok(number) if self.header.has(ImportColumn::Device) => volumes::graph_type(number),
            _ => written,
        };
        match written {
            // Only this name keeps the key from the machine's users.
            text if volumes::is_removable(text) => volumes::drive_type(text).unwrap_or_default(),
            text if !name.is_empty() || text.is_empty() => name,
            number if number.parse::<u64>().is_ok() => number,
            word => volumes::drive_type(word).unwrap_or_default(),
        }
    }

    /// When the key was made. A distinguished name is more exact than a column for the day.
    pub(super) fn made_at(
        &self,
        name: &DirectoryName,
        habits: &mut FileHabits,
        remarks: &mut Remarks,
    ) -> Option<Timestamp> {
        let (day, time) = (self.lossy(ImportColumn::Date), self.lossy(ImportColumn::Time));
        let both = if day.contains(':') || time.is_empty() { String::new() } else { format!("{day} {time}") };
        let texts = [self.first(ImportColumn::Created, "created", remarks), &name.made_at, &both, day];
        let mut texts = texts.into_iter().filter(|text| !text.is_empty()).peekable();
        texts.peek()?;
        let Some(time) = texts.find_map(|text| habits.dates.read(text)) else {
            remarks
                .add(Invalid::new("created", "The date cannot be read. Write it as 2026-01-31T10:15:30Z."));
            return None;
        };
        if time.is_guessed {
            let expected = format!(
                "The order of day and month is ambiguous, so the date is read as {}. If that is wrong, \
                 write dates as YYYY-MM-DD.",
                time.at
            );
            remarks.add(Invalid::new("created", expected));
        }
        Some(time.at)
    }

    /// Adds to the row of a key what its other columns say.
    fn described(
        &self,
        row: ImportRow,
        name: &DirectoryName,
        machines: &[&str],
        is_extra: bool,
    ) -> ImportRow {
        let mut row =
            ImportRow { device: self.device(), label: self.label(), notes: self.notes(name), ..row };
        if is_extra {
            row.notes = SourceNotes { is_retired: row.notes.is_retired, ..SourceNotes::default() };
        }
        if matches!(&row.record, ImportRecord::Key(key) if key.deposit.machine == MachineId::none()) {
            // A name that cannot be an id can still find the key, unless it is a placeholder.
            let name = machines.iter().find(|name| !name.is_empty() && MachineId::called(name).is_err());
            let name = name.and_then(|name| shown_text("", name, &mut Remarks::default()).ok());
            row.label.name = name.unwrap_or_default();
        }
        row
    }
}

/// Gives the keys of a cell the ids and drives that other columns list in the same order.
fn pair(keys: &mut [CellKey], ids: &[KeyId], volume: &str, remarks: &mut Remarks) {
    if let ([key], [id]) = (&mut *keys, ids) {
        key.key_id = Some(*id);
    } else if keys.len() == ids.len() {
        keys.iter_mut().zip(ids).for_each(|(key, id)| key.key_id = key.key_id.or(Some(*id)));
    } else if !ids.is_empty() && keys.iter().any(|key| key.key_id.is_none()) {
        remarks.add(Invalid::new(
            "key_id",
            "The row has a different number of key IDs and keys, so they cannot be matched. Put each key \
             and its ID in their own row.",
        ));
    }
    let drives = volumes::drive_letters(volume);
    if keys.len() > 1 && keys.len() == drives.len() {
        keys.iter_mut().zip(drives).for_each(|(key, (_, letter))| key.drive = key.drive.or(Some(letter)));
    }
}
