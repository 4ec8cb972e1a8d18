//! Users whose account gets a new name.
//!
//! A renamed user keeps her former name, because the computers from older imports know her only by it. When a joiner gets that name,
//! her assignments move to her present name, so that he inherits none of them.

use super::accounts::ImportedAccount;
use super::{NameSource, Person, is_in_domain_of};
use crate::access::records::lookup;
use crate::machines::UserMachine;
use crate::state::{Rows, StateError};
use crate::values::ids::{Timestamp, UserName};

/// Most machines of a new name that are searched for the old one.
const COMPARED_MACHINES_MAX: usize = 16;

impl ImportedAccount {
    /// Whether this row of a table renames its person. It may instead correct a wrong link to a colleague's name, and then the
    /// person must lose that name at once. It is a correction if the new name is already in use independently of the old one.
    ///
    /// The service calls this and records the answer in the command, so the test can change without a feature level.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails.
    pub fn is_rename<R: Rows>(&self, rows: &R) -> Result<bool, StateError> {
        let sid = self.sid().filter(|_| !self.is_of_directory && !self.status.has_ended());
        let Some(person) = sid.map(|sid| Person::named(rows, sid)).transpose()?.flatten() else {
            return Ok(false);
        };
        let present = || person.names.iter().filter(|own| own.until.is_none());
        let dropped =
            present().filter(|own| own.source == NameSource::Import && !self.names.contains(&own.name));
        let (dropped, mut is_rename) = (Vec::from_iter(dropped.map(|own| own.name.clone())), false);
        for old in &dropped {
            let is_new = |name: &&UserName| present().all(|own| own.name != **name);
            for new in self.names.iter().filter(|name| is_in_domain_of(name, old)).filter(is_new) {
                let is_taken = Person::named(rows, new)?.is_some_and(|holder| holder.id != person.id);
                if is_taken || !continues(rows, &dropped, new)? {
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

/// Whether the name `new` has no machine yet, or has one that one of the `old` names has had too.
fn continues<R: Rows>(rows: &R, old: &[UserName], new: &UserName) -> Result<bool, StateError> {
    let machines: Vec<UserMachine> = rows.rows(&UserMachine::prefix(new), None, COMPARED_MACHINES_MAX)?;
    for row in &machines {
        if lookup::access(rows, &row.machine)?.is_some_and(|access| access.mentions(old)) {
            return Ok(true);
        }
    }
    Ok(machines.is_empty())
}

impl Person {
    /// If `name` is a former name of this person, the name that has replaced it, and since when.
    pub(crate) fn replacement_of(&self, name: &UserName) -> Option<(&UserName, Timestamp)> {
        let until = self.names.iter().find(|own| own.name == *name)?.until?;
        let present =
            self.names.iter().rfind(|own| own.until.is_none() && is_in_domain_of(&own.name, name))?;
        Some((&present.name, until))
    }
}
