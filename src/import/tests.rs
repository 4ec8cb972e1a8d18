//! Helpers for the tests of all formats.

use std::io;

use strongroom_values::deposit::Deposit;
use strongroom_values::inventory::Description;
use strongroom_values::secrets::bitlocker;

use super::*;

/// The `n`th recovery password.
pub(super) fn password(n: u16) -> String {
    let secret = bitlocker::from_halves(std::array::from_fn(|group| n.wrapping_mul(8) + group as u16));
    secret.expose_text().unwrap().to_owned()
}

pub(super) fn read(format: ImportFormat, text: impl AsRef<[u8]>) -> Result<Vec<ImportRow>, ImportError> {
    rows(format, io::Cursor::new(text.as_ref().to_vec()), None, ImportDefaults::default())?.collect()
}

/// Reads `text` as a file, which can be read twice.
pub(super) fn read_file(format: ImportFormat, text: &str) -> (Vec<ImportRow>, Vec<String>) {
    let again = text.to_owned();
    let reopen: Reopen = Box::new(move || Ok(Box::new(io::Cursor::new(again.clone()))));
    let source = io::Cursor::new(text.to_owned());
    let mut rows = rows(format, source, Some(reopen), ImportDefaults::default()).unwrap();
    (rows.by_ref().map(Result::unwrap).collect(), rows.dropped_fields().to_vec())
}

/// The notes of each record as words.
pub(super) fn noted(rows: &[ImportRow]) -> Vec<String> {
    let words = |SourceNotes { is_disclosed, is_invalid, is_retired }| {
        let standing = is_retired.map(|is_retired| if is_retired { "retired" } else { "in use" });
        let words = [is_disclosed.then_some("disclosed"), is_invalid.then_some("invalid"), standing];
        words.into_iter().flatten().collect::<Vec<_>>().join(", ")
    };
    rows.iter().map(|row| words(row.notes)).collect()
}

/// Each record as a line of text.
pub(super) fn described(rows: &[ImportRow]) -> Vec<String> {
    let text = |row: &ImportRow| match &row.record {
        ImportRecord::Key(deposit) => {
            let ImportedDeposit { deposit, machine_domain, made_at } = &**deposit;
            let Deposit { machine, volume, kind, key_id, package, user, pending, .. } = deposit;
            assert!(!pending);
            let key_id = key_id.map_or("-".to_owned(), |id| id.to_string());
            let user = user.as_ref().map_or("-".to_owned(), ToString::to_string);
            let package = package.as_ref().map_or(0, |package| package.expose().len());
            let mut text = format!("{} {machine} {volume} {kind} {key_id} {user} {package}", row.line);
            if !machine_domain.is_empty() {
                text += &format!(" in {machine_domain}");
            }
            if let Some(made_at) = made_at {
                text += &format!(" of {made_at}");
            }
            text
        }
        ImportRecord::Machine(imported) => {
            let ImportedMachine { machine, description, users } = &**imported;
            let Description { domain, name, make, model, machine_type, os } = description;
            let users: Vec<String> = users.iter().map(ToString::to_string).collect();
            let texts = [domain, name, make, model, machine_type.as_str(), os].join("|");
            format!("{} {machine} is {texts}|{}", row.line, users.join("+"))
        }
        ImportRecord::Other => format!("{} other", row.line),
        ImportRecord::Rejected(invalid) => format!("{} rejected {}", row.line, invalid.field),
    };
    let left_out = |row: &ImportRow| {
        row.remark.as_ref().map_or(String::new(), |remark| format!(" without {}", remark.field))
    };
    rows.iter().map(|row| text(row) + &left_out(row)).collect()
}

/// The secrets of all keys.
pub(super) fn secrets(rows: &[ImportRow]) -> Vec<&str> {
    rows.iter()
        .filter_map(|row| match &row.record {
            ImportRecord::Key(key) => key.deposit.secret.expose_text(),
            _ => None,
        })
        .collect()
}
