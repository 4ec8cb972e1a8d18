//! Many revealed keys as one file, for the command line and the portal: CSV, CSV for boot media, or sheets to print.
//!
//! The file is made page by page, so that no program holds all keys at once.

mod sheets;
#[cfg(test)]
mod tests;

use data_encoding::BASE64;
use strongroom_protocol::proto::{RevealManyResponse, RevealedKey};
use strongroom_values::ids::KeyId;
use strongroom_values::secret::Secret;
use strongroom_values::secrets::SecretKind;
use zeroize::Zeroizing;

pub use self::sheets::{SheetWords, security_policy};
use super::csv::{FORMULAS, csv_line};

/// Boot media look for the first two names. With a byte order mark, some would not find the first.
const CSV_HEADER: &str = "KeyID,RecoveryKey,Machine,Volume,Note\n";

/// The form of the file.
#[derive(Debug, Clone)]
pub enum KeyList {
    /// A table with every key.
    Csv,
    /// As [`KeyList::Csv`], with nothing but BitLocker passwords. CrowdStrike's image builder stops at any other row.
    BootMedia,
    /// One HTML document that loads nothing.
    Sheets(SheetWords),
}

impl KeyList {
    /// Whether the keys are asked for with `for_boot_media`.
    pub fn is_for_boot_media(&self) -> bool {
        matches!(self, Self::BootMedia)
    }

    /// The part of the file for `page`. The first page also begins the file, and the last one ends it.
    pub fn part(&self, page: &RevealManyResponse, is_first: bool) -> Secret {
        let mut pieces = Vec::<Secret>::new();
        match self {
            Self::Csv => {
                pieces.extend(is_first.then(|| Secret::from(CSV_HEADER.to_owned())));
                pieces.extend(page.keys.iter().map(csv_row));
                // No id, or boot media would try an empty key.
                pieces.extend(
                    page.left_out.iter().map(|left| csv_cells(["", "", &left.machine, "", &left.why])),
                );
            }
            Self::BootMedia => {
                pieces.extend(is_first.then(|| Secret::from(CSV_HEADER.to_owned())));
                pieces.extend(page.keys.iter().map(csv_row));
            }
            Self::Sheets(words) => {
                pieces.extend(is_first.then(|| Secret::from(words.head(page.revealed_at_ms))));
                pieces.extend(page.keys.iter().map(|key| words.card(key)));
                pieces.extend(page.left_out.iter().map(|left| Secret::from(words.left_out(left))));
                pieces.extend(page.next.is_empty().then(|| Secret::from(words.foot())));
            }
        }
        // In one allocation: a buffer that grows leaves copies of the keys that nobody wipes.
        Secret::new(Vec::from_iter(pieces.iter().map(Secret::expose)).concat())
    }
}

fn csv_row(key: &RevealedKey) -> Secret {
    let is_formula = |cell: &str| cell.trim_start().starts_with(FORMULAS);
    let is_harmless = |text: &&str| !text.split(';').any(is_formula) && !text.contains(char::is_control);
    let row = |secret: &str, note: &str| csv_cells([&key.key_id, secret, &key.machine, &key.volume, note]);
    match str::from_utf8(&key.secret).ok().filter(is_harmless) {
        Some(secret) if is_bitlocker(key) && key.key_id.parse::<KeyId>().is_ok_and(|id| id.is_derived()) => {
            row(secret, "the key was stored without its ID, so the disk has another one")
        }
        Some(secret) => row(secret, ""),
        // A device chooses its secret. The usual quotation mark before a formula would make it a wrong key.
        None => {
            let encoded = Zeroizing::new(format!("base64:{}", *Zeroizing::new(BASE64.encode(&key.secret))));
            row(encoded.as_str(), "the key is in Base64, because a spreadsheet would run or change it")
        }
    }
}

fn csv_cells(cells: [&str; 5]) -> Secret {
    let mut line = Vec::with_capacity(cells.iter().map(|cell| 2 * cell.len() + 4).sum());
    csv_line(&mut line, cells);
    Secret::new(line)
}

fn is_bitlocker(key: &RevealedKey) -> bool {
    key.kind == SecretKind::BitlockerPassword.as_str()
}
