//! The scope of a desk: the groups of machines that its role is limited to.
//!
//! A [`Scope`] names groups of the policy, and comes from a profile or from the claims of a sign-in. [`Members`] are the
//! machines in those groups. Only a machine's id and what imports say about it count, as for the
//! [groups of compliance](crate::compliance::groups): a report of its device moves it into no group and out of none.
//!
//! Reveals and approvals test [`Members::has`]. Everything that only reads goes through [`Members::over`], where other
//! machines do not exist.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::{Deserialize, Serialize};

use super::invitations::ProfileRecord;
use super::latest::{Credential, Source};
use crate::access::records::undos::unit_awaits_undo;
use crate::policy::document::Policy;
use crate::policy::latest;
use crate::policy::patterns::{MachinePatterns, PatternTargets};
use crate::state::{Row, Rows, StateError};
use crate::values::ids::{Invalid, MachineId, Role};

/// Most groups in a scope. It travels in a cookie.
pub const SCOPE_GROUPS_MAX: usize = 16;
/// The roles that can be limited. Each of the others changes or checks the whole cluster, and so could leave its scope.
pub const SCOPED_ROLES: [Role; 2] = [Role::HelpdeskAdvanced, Role::Helpdesk];
/// Most rows of other machines that one read skips. Writes to the database wait during the read.
const HIDDEN_ROWS_MAX: usize = 100_000;
/// Fewest rows that are read at a time once rows of other machines have turned up.
const PAGE: usize = 256;

/// The names of groups, in lower case. Without any, there is no limit.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Scope(BTreeSet<String>);

impl Scope {
    /// No limit.
    pub const ALL: Self = Self(BTreeSet::new());

    /// The scope of these groups, which need not exist.
    ///
    /// # Errors
    /// [`Invalid`] for the field `group`.
    pub fn new<T: AsRef<str>>(groups: impl IntoIterator<Item = T>) -> Result<Self, Invalid> {
        let scope =
            Self(groups.into_iter().map(|group| group.as_ref().trim().to_ascii_lowercase()).collect());
        scope.check().map(|()| scope)
    }

    /// Reads what [`Scope`] prints. A text that is no list of groups gives a scope without machines.
    pub(crate) fn stated(text: Option<&str>) -> Self {
        Self(text.iter().flat_map(|text| text.split(',')).map(str::to_owned).collect())
    }

    pub(crate) fn check(&self) -> Result<(), Invalid> {
        if self.0.len() > SCOPE_GROUPS_MAX {
            return Err(Invalid::new("group", format!("at most {SCOPE_GROUPS_MAX} groups")));
        }
        self.0.iter().try_for_each(|group| Policy::check_group_name("group", group))
    }

    /// Checks that `policy` has each group, with machines in it.
    ///
    /// # Errors
    /// [`Invalid`] for the field `group`.
    pub fn check_known(&self, policy: &Policy) -> Result<(), Invalid> {
        let is_known =
            |name: &str| policy.machine_groups().any(|(known, _)| known.eq_ignore_ascii_case(name));
        match self.groups().find(|name| !is_known(name)) {
            Some(name) => {
                Err(Invalid::new("group", format!("a group of machines in the policy, which has no {name}")))
            }
            None => Ok(()),
        }
    }

    /// Whether it leaves out any machine.
    pub fn is_limited(&self) -> bool {
        !self.0.is_empty()
    }

    /// Its groups.
    pub fn groups(&self) -> impl Iterator<Item = &str> {
        self.0.iter().map(String::as_str)
    }

    /// Whether it has all machines of the group with this name.
    pub fn covers(&self, group: &str) -> bool {
        !self.is_limited() || self.0.contains(&group.to_ascii_lowercase())
    }

    /// Its machines according to `policy`. A group that the policy lacks has no machines.
    pub fn members(self, policy: &Policy) -> Members {
        self.members_within(policy, &BTreeMap::new())
    }

    /// As [`Scope::members`]. A group that `limits` names has only the machines that match there too.
    fn members_within(self, policy: &Policy, limits: &BTreeMap<String, Vec<String>>) -> Members {
        let own = policy.machine_groups().filter(|(name, _)| self.is_limited() && self.covers(name));
        let groups = own.map(|(name, patterns)| Group {
            name: name.clone(),
            patterns: MachinePatterns::new(patterns.iter()),
            limit: limits.get(name).map(|limit| MachinePatterns::new(limit.iter())),
        });
        Members { groups: groups.collect(), scope: self }
    }

    /// The part of it that a filter by `group` selects; all of it if `group` is empty.
    ///
    /// # Errors
    /// [`Invalid`] for the field `group`. A group outside the scope gets the same answer as one that does not exist.
    pub fn narrowed(self, group: &str, policy: &Policy) -> Result<Self, Invalid> {
        if group.is_empty() {
            return Ok(self);
        }
        let narrow = Self::new([group])?;
        let is_own = narrow.groups().all(|group| self.covers(group));
        let nothing = Policy::default();
        narrow.check_known(if is_own { policy } else { &nothing }).map(|()| narrow)
    }

    /// Removes from `policy` the patterns that may name the machines and people of others.
    pub fn hide_others(&self, policy: &mut Policy) {
        if self.is_limited() {
            policy.groups.retain(|name, _| self.covers(name));
            policy.approval.groups.retain(|name| self.covers(name));
            policy.approval.machines.clear();
            policy.users.never.clear();
        }
    }
}

impl Source {
    /// The machines that the caller's role reaches.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails.
    pub fn members<R: Rows>(&self, rows: &R) -> Result<Members, StateError> {
        let scope = self.scope(rows)?;
        Ok(if scope.is_limited() {
            let policy = latest::Policy::in_force(rows)?;
            scope.members_within(&policy, &policy.added.desk_groups)
        } else {
            Members::default()
        })
    }

    /// The scope of the caller. A profile that this state lacks reaches no machine.
    pub(crate) fn scope<R: Rows>(&self, rows: &R) -> Result<Scope, StateError> {
        Ok(match &self.credential {
            Credential::Profile(profile) => ProfileRecord::read(rows, *profile)?
                .map_or_else(|| Scope::stated(Some("")), |profile| profile.groups),
            Credential::Account { scope, .. } => scope.clone(),
            Credential::Unstated
            | Credential::IssuedByHand
            | Credential::Device(_)
            | Credential::ServiceToken => Scope::ALL,
        })
    }
}

impl fmt::Display for Scope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.groups().collect::<Vec<_>>().join(","))
    }
}

/// The machines of a scope. The default has all machines. Cheap to clone.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Members {
    scope: Scope,
    groups: Vec<Group>,
}

/// One group of a scope.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Group {
    name: String,
    patterns: MachinePatterns,
    /// Its entry in `desk_groups`. A machine must match both, so the entry never adds one.
    limit: Option<MachinePatterns>,
}

impl Members {
    /// The groups.
    pub fn scope(&self) -> &Scope {
        &self.scope
    }

    /// Whether any machine is left out.
    pub fn is_limited(&self) -> bool {
        self.scope.is_limited()
    }

    /// Whether `desk_groups` may leave out machines of its groups. A census knows only whole groups.
    #[doc(hidden)]
    pub fn has_partial_groups(&self) -> bool {
        self.groups.iter().any(|group| group.limit.is_some())
    }

    /// Those that a filter by `group` selects; all of them if `group` is empty.
    ///
    /// # Errors
    /// As [`Scope::narrowed`].
    #[doc(hidden)]
    pub fn narrowed(mut self, group: &str, policy: &Policy) -> Result<Self, Invalid> {
        let is_limited = self.is_limited();
        let scope = self.scope.narrowed(group, policy)?;
        if !is_limited {
            return Ok(scope.members(policy));
        }
        self.groups.retain(|own| scope.covers(&own.name));
        Ok(Self { scope, groups: self.groups })
    }

    /// Whether the machine with this id is one of them.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails.
    pub fn has<R: Rows>(&self, rows: &R, machine: &MachineId) -> Result<bool, StateError> {
        if !self.is_limited() {
            return Ok(true);
        }
        let targets = PatternTargets::read_without_reports(rows, machine)?;
        Ok(self.matches(&targets)
            && (!unit_awaits_undo(rows, machine)?
                || self.matches(&PatternTargets { units: Vec::new(), ..targets })))
    }

    /// Whether one of the groups has the machine.
    pub(crate) fn matches(&self, targets: &PatternTargets) -> bool {
        self.groups.iter().any(|Group { patterns, limit, .. }| {
            patterns.matches(targets) && limit.as_ref().is_none_or(|limit| limit.matches(targets))
        })
    }

    /// The state as if it had no other machines.
    pub fn over<'a, R: Rows>(&'a self, rows: &'a R) -> ScopedRows<'a, R> {
        ScopedRows { members: self, all: rows }
    }
}

/// A state without the rows that [belong to](Row::machine) machines outside a scope.
pub struct ScopedRows<'a, S> {
    members: &'a Members,
    all: &'a S,
}

impl<S: Rows> ScopedRows<'_, S> {
    fn shows(&self, row: &impl Row) -> Result<bool, StateError> {
        row.machine().map_or(Ok(true), |machine| self.members.has(self.all, machine))
    }
}

impl<S: Rows> Rows for ScopedRows<'_, S> {
    fn row<R: Row>(&self, key: &[u8]) -> Result<Option<R>, StateError> {
        let Some(row) = self.all.row(key)? else { return Ok(None) };
        Ok(self.shows(&row)?.then_some(row))
    }

    fn rows_of_all<R: Row>(&self, after: Option<&[u8]>, limit: usize) -> Result<Vec<R>, StateError> {
        self.all.rows_of_all(after, limit)
    }

    fn rows<R: Row>(&self, prefix: &[u8], after: Option<&[u8]>, limit: usize) -> Result<Vec<R>, StateError> {
        if !self.members.is_limited() {
            return self.all.rows(prefix, after, limit);
        }
        let (mut shown, mut hidden, mut after) = (Vec::new(), 0, after.map(<[u8]>::to_vec));
        while shown.len() < limit {
            let size = if hidden == 0 { limit } else { limit.max(PAGE) };
            let page: Vec<R> = self.all.rows(prefix, after.as_deref(), size)?;
            let is_last = page.len() < size;
            after = page.last().map(Row::key);
            for row in page {
                if self.shows(&row)? { shown.push(row) } else { hidden += 1 }
            }
            if is_last {
                break;
            }
            if hidden > HIDDEN_ROWS_MAX {
                return Err(StateError("this list is too long for a role that is limited to groups".into()));
            }
        }
        shown.truncate(limit);
        Ok(shown)
    }
}
