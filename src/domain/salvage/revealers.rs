//! Lists who can get a key from a state. If only a backup survives, later revocations are unknown, so an administrator
//! must review this list.

use std::fmt;

use serde::Serialize;
use strongroom_values::ids::Role;

use crate::access::credentials::invitations::{PROFILES_MAX, ProfileRecord};
use crate::cluster::recipients::OfflineRecipients;
use crate::policy::{Operation, allows};
use crate::state::{Rows, RowsExt as _, StateError};

/// The maximum number of people in the text output. The JSON output lists all.
const SHOWN_MAX: usize = 50;

/// Everyone who has a way to get a key from a state. Scripts rely on the field names.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Revealers {
    /// The staff who have a profile, starting with those who can reveal keys. Every role except auditor can lead to a
    /// key.
    pub people: Vec<Revealer>,
    /// How many profiles of end users there are.
    pub end_users: usize,
    /// The offline recipients. Their identities open every key.
    pub offline_recipients: Vec<String>,
}

/// A person or a service with a profile.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Revealer {
    /// The name, as `access revoke` takes it.
    pub name: String,
    /// The roles.
    pub roles: Vec<Role>,
    /// The groups that the roles are limited to; empty for all computers.
    pub groups: Vec<String>,
    /// Whether one of the roles reveals keys. The others can grant a role, add a node, or name users.
    pub reveals: bool,
}

impl Revealers {
    /// Reads the list from `rows`.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails.
    pub fn read(rows: &dyn Rows) -> Result<Self, StateError> {
        let (mut people, mut end_users) = (Vec::new(), 0);
        for ProfileRecord { name, roles, groups, .. } in rows.rows(&[], None, PROFILES_MAX)? {
            if roles.iter().all(|role| matches!(role, Role::Auditor | Role::SelfService)) {
                end_users += usize::from(roles.contains(&Role::SelfService));
                continue;
            }
            let reveals = roles.iter().any(|role| allows(*role, Operation::Recover));
            people.push(Revealer {
                name,
                roles,
                groups: groups.groups().map(str::to_owned).collect(),
                reveals,
            });
        }
        people.sort_by_cached_key(|person| (!person.reveals, person.to_string()));
        people.dedup();
        Ok(Self { people, end_users, offline_recipients: OfflineRecipients::in_use(rows)? })
    }
}

impl fmt::Display for Revealers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "who has access; revoke those who have left since:")?;
        self.people.iter().take(SHOWN_MAX).try_for_each(|person| writeln!(f, "  {person}"))?;
        if self.people.len() > SHOWN_MAX {
            writeln!(f, "  and {} more: `strongroom access list` has all", self.people.len() - SHOWN_MAX)?;
        }
        self.offline_recipients
            .iter()
            .try_for_each(|recipient| writeln!(f, "  the offline identity of {recipient}"))?;
        writeln!(f, "  the users that are assigned to a machine, for its keys")?;
        write!(f, "  whoever has a role from a domain group, from single sign-on or from a CA of your own")
    }
}

impl fmt::Display for Revealer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let roles: Vec<&str> = self.roles.iter().map(|role| role.as_str()).collect();
        write!(f, "{} ({})", self.name, roles.join(", "))?;
        if self.groups.is_empty() { Ok(()) } else { write!(f, " for {}", self.groups.join(", ")) }
    }
}
