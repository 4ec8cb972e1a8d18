//! Users whose account is renamed.
//!
//! A renamed user keeps her former name, because computers from older imports know her only by that name. When a new
//! employee gets the name, her assignments move to her current name, so that he inherits none of them.

use strongroom_values::ids::{Timestamp, UserName};

use crate::computers;
use crate::people::Person;
use crate::people::accounts::ImportedAccount;
use crate::people::person::{NameSource, is_in_domain_of};
use crate::state::{Rows, StateError};

/// Most computers of a new name that are searched for the old name.
const COMPARED_MACHINES_MAX: usize = 16;

impl ImportedAccount {
    /// Whether this row of a table renames its person. A row that replaces a name may instead correct a wrong link to a
    /// colleague's name, which the person must then lose at once. It counts as a correction if the new name is already
    /// in use independently of the old one.
    ///
    /// A row of a disabled account is no rename either, so that releasing the old name still offboards the leaver. If
    /// tables later enable that account under its new name, the old name is dropped, unless the user has signed in with
    /// it. An officer must then assign the computers that have only the old name again, and release that name so that
    /// its next holder does not inherit them.
    ///
    /// The service calls this and records the answer in the command.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails.
    pub fn is_rename(&self, rows: &dyn Rows) -> Result<bool, StateError> {
        let sid = self.sid().filter(|_| !self.is_of_directory && !self.status.has_ended());
        let Some(person) = sid.map(|sid| Person::named(rows, sid)).transpose()?.flatten() else {
            return Ok(false);
        };
        let current = || person.names.iter().filter(|entry| entry.until.is_none());
        let dropped =
            current().filter(|entry| entry.source == NameSource::Import && !self.names.contains(&entry.name));
        let (dropped, mut is_rename) = (Vec::from_iter(dropped.map(|entry| entry.name.clone())), false);
        for old in &dropped {
            let is_new = |name: &&UserName| current().all(|entry| entry.name != **name);
            for new in self.names.iter().filter(|name| is_in_domain_of(name, old)).filter(is_new) {
                let is_taken = Person::named(rows, new)?.is_some_and(|holder| holder.id != person.id);
                if is_taken || !is_unused_or_shares_computer(rows, &dropped, new)? {
                    return Ok(false);
                }
                is_rename = true;
            }
        }
        Ok(is_rename)
    }

    pub(crate) fn sid(&self) -> Option<&UserName> {
        self.names.iter().find(|name| name.is_sid())
    }
}

/// Whether the name `new` has no computer yet, or has one that one of the `old` names has had too.
fn is_unused_or_shares_computer(
    rows: &dyn Rows,
    old: &[UserName],
    new: &UserName,
) -> Result<bool, StateError> {
    let machines = computers::of_user(rows, new, COMPARED_MACHINES_MAX)?;
    for machine in &machines {
        if computers::access(rows, machine)?
            .is_some_and(|access| access.assignments.iter().any(|own| own.is_called(old)))
        {
            return Ok(true);
        }
    }
    Ok(machines.is_empty())
}

impl Person {
    /// If `name` is a former name of this person: the current name in the same domain, and when `name` was replaced.
    pub(crate) fn replacement_of(&self, name: &UserName) -> Option<(&UserName, Timestamp)> {
        let until = self.names.iter().find(|entry| entry.name == *name)?.until?;
        let current =
            self.names.iter().rfind(|entry| entry.until.is_none() && is_in_domain_of(&entry.name, name))?;
        Some((&current.name, until))
    }
}
