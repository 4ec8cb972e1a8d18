//! The key that an end user means, if self-service does not list it for them.

use strongroom_values::ids::KeyId;

use crate::computers::keys::stored::KeyLocation;
use crate::computers::names::find_by_name;
use crate::keys::prefix::KeyIdPrefix;
use crate::state::{Rows, RowsExt as _, StateError};
use crate::ties::drives::DriveKey;

/// Most keys that are compared with a prefix. Keys with the same first eight digits are very rare.
const CANDIDATES_MAX: usize = 64;

/// The key whose ID begins with `text`, or the system drive's key of the computer with that name. `None` unless there is
/// exactly one: an approver cannot tell which of several the locked screen asks for.
///
/// # Errors
/// [`StateError`] if the storage fails.
pub fn key_meant_by(rows: &dyn Rows, text: &str) -> Result<Option<KeyId>, StateError> {
    let mut found = Vec::new();
    if let Ok(prefix) = text.parse::<KeyIdPrefix>() {
        for hit in rows.rows(&prefix.term_prefix(), None, CANDIDATES_MAX)? {
            found.extend(Some(KeyLocation::of_hit(hit)?.id).filter(|id| prefix.matches(*id)));
        }
    }
    if let (true, Ok(name)) = (found.is_empty(), text.parse()) {
        for machine in find_by_name(rows, &name)? {
            let keys = DriveKey::all_of(rows, &machine)?;
            found.extend(keys.iter().filter(|key| key.drive.is_none()).map(|key| key.id));
        }
    }
    Ok(found.pop().filter(|_| found.is_empty()))
}
