//! Lists who can get a key from a state. If only a backup survives, later revocations are unknown, so an administrator
//! must review this list.

use std::fmt;

use serde::Serialize;
use strongroom_values::ids::Role;

use crate::callers::invitee::is_meant;
use crate::callers::{Operation, allows};
use crate::cluster::recipients::OfflineRecipients;
use crate::people::invitations::{PROFILES_MAX, ProfileRecord};
use crate::state::{Rows, RowsExt as _, StateError};

/// The maximum number of people in the text output. The JSON output lists all.
const SHOWN_MAX: usize = 50;

/// Everyone who has a way to get a key from a state. Scripts rely on the field names.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Revealers {
    /// The staff who have a profile, starting with those who can reveal keys. Every role except auditor can lead to a
    /// key.
    pub people: Vec<Revealer>,
    /// The staff whose only role is auditor.
    pub auditors: Vec<String>,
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
    /// Reads the list from `rows`, without the people who are about to be `revoked`.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails.
    pub fn read(rows: &dyn Rows, revoked: &[String]) -> Result<Self, StateError> {
        let (mut people, mut auditors, mut end_users) = (Vec::new(), Vec::new(), 0);
        for ProfileRecord { name, roles, groups, .. } in rows.rows(&[], None, PROFILES_MAX)? {
            if revoked.iter().any(|other| is_meant(&name, other)) {
                continue;
            }
            if roles.iter().all(|role| matches!(role, Role::Auditor | Role::SelfService)) {
                end_users += usize::from(roles.contains(&Role::SelfService));
                auditors.extend(roles.contains(&Role::Auditor).then_some(name));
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
        auditors.sort();
        auditors.dedup();
        Ok(Self { people, auditors, end_users, offline_recipients: OfflineRecipients::in_use(rows)? })
    }

    /// One sentence for each of the `revoked` names that no profile in `rows` has.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails.
    pub fn unknown(rows: &dyn Rows, revoked: &[String]) -> Result<Vec<String>, StateError> {
        let profiles: Vec<ProfileRecord> = rows.rows(&[], None, PROFILES_MAX)?;
        let unknown =
            revoked.iter().filter(|name| !profiles.iter().any(|profile| is_meant(&profile.name, name)));
        Ok(unknown
            .map(|name| {
                format!("--revoke {name} matches no profile. Check the name in the list of who has access")
            })
            .collect())
    }
}

impl fmt::Display for Revealers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "who has access; revoke those who have left since:")?;
        self.people.iter().take(SHOWN_MAX).try_for_each(|person| writeln!(f, "  {person}"))?;
        if self.people.len() > SHOWN_MAX {
            writeln!(f, "  and {} more: `strongroom access list` has all", self.people.len() - SHOWN_MAX)?;
        }
        self.auditors.iter().take(SHOWN_MAX).try_for_each(|name| writeln!(f, "  {name} (auditor)"))?;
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
