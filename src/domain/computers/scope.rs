//! The computers that a help desk serves, if its [`Scope`] limits it to groups.
//!
//! [`Members`] are the computers in those groups. As with [compliance groups](crate::compliance::groups), membership
//! depends only on a computer's id and on imported data, so an agent's report cannot move a computer into or out of a
//! group.
//!
//! Reveals and approvals check [`Members::has`]. Every read-only operation goes through [`Members::over`], a view of
//! the state in which other computers do not exist.

use std::collections::BTreeMap;

use bytes::Bytes;
use strongroom_values::ids::{Invalid, MachineId};

use super::lookup;
use crate::callers::scope::Scope;
use crate::callers::source::{Credential, Source};
use crate::import_log::undos::{key_of_any_lost_undo, lost_undo};
use crate::people::invitations::ProfileRecord;
use crate::policy;
use crate::policy::document::Policy;
use crate::policy::patterns::{MachinePatterns, PatternTargets};
use crate::state::cache::Cache;
use crate::state::decision::Decision;
use crate::state::keyed::KeyedRow as _;
use crate::state::{Rows, StateError, Table, Visibility};

impl Source {
    /// The computers that the caller's role may access.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails.
    pub fn members(&self, rows: &dyn Rows) -> Result<Members, StateError> {
        let scope = self.scope(rows)?;
        Ok(if scope.is_limited() {
            let policy = policy::policy(rows)?;
            scope.members_within(&policy, &policy.desk_groups)
        } else {
            Members::default()
        })
    }

    /// The scope of the caller. A profile that is missing from this state may access no computer.
    pub fn scope(&self, rows: &dyn Rows) -> Result<Scope, StateError> {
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

/// The computers in a scope. The default includes all computers. Cheap to clone.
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
    /// The group's entry in the policy's `desk_groups`. A computer must match both, so the entry can only narrow the
    /// group.
    limit: Option<MachinePatterns>,
}

impl Members {
    /// The scope that selects these computers.
    pub fn scope(&self) -> &Scope {
        &self.scope
    }

    /// Whether the members are limited to certain groups.
    pub fn is_limited(&self) -> bool {
        self.scope.is_limited()
    }

    /// Whether `desk_groups` may exclude some computers of a group. The report index (census) knows only whole groups.
    pub fn has_partial_groups(&self) -> bool {
        self.groups.iter().any(|group| group.limit.is_some())
    }

    /// The members that are in `group`; all of them if `group` is empty.
    ///
    /// # Errors
    /// As [`Scope::narrowed`].
    pub fn narrowed(mut self, group: &str, policy: &Policy) -> Result<Self, Invalid> {
        let is_limited = self.is_limited();
        let scope = self.scope.narrowed(group, policy)?;
        if !is_limited {
            return Ok(scope.members(policy));
        }
        self.groups.retain(|candidate| scope.covers(&candidate.name));
        Ok(Self { scope, groups: self.groups })
    }

    /// Whether `machine` is a member.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails.
    pub fn has(&self, rows: &dyn Rows, machine: &MachineId) -> Result<bool, StateError> {
        if !self.is_limited() {
            return Ok(true);
        }
        let targets = PatternTargets::read_without_reports(rows, machine)?;
        // If the undo of the import that set the OU is among the lost changes, the computer must match without its OU.
        Ok(self.matches(&targets)
            && (!unit_awaits_undo(rows, machine)?
                || self.matches(&PatternTargets { units: Vec::new(), ..targets })))
    }

    /// Whether any of the groups matches the computer with these `targets`.
    pub(crate) fn matches(&self, targets: &PatternTargets) -> bool {
        self.groups.iter().any(|Group { patterns, limit, .. }| {
            patterns.matches(targets) && limit.as_ref().is_none_or(|limit| limit.matches(targets))
        })
    }

    /// A view of the state that contains no other computers.
    pub fn over<'a>(&'a self, rows: &'a dyn Rows) -> ScopedRows<'a> {
        ScopedRows { members: self, unfiltered: rows }
    }
}

/// A view of the state without the rows that [belong to](crate::state::Row::machine) computers outside a scope.
pub struct ScopedRows<'a> {
    members: &'a Members,
    unfiltered: &'a dyn Rows,
}

impl Visibility for ScopedRows<'_> {
    fn shows(&self, machine: &MachineId) -> Result<bool, StateError> {
        let is_in_outer_scope = self.unfiltered.scope().map_or(Ok(true), |outer| outer.shows(machine))?;
        Ok(is_in_outer_scope && self.members.has(self.unfiltered, machine)?)
    }
}

impl Rows for ScopedRows<'_> {
    fn value(&self, table: Table, key: &[u8]) -> Result<Option<Bytes>, StateError> {
        self.unfiltered.value(table, key)
    }

    fn values(
        &self,
        table: Table,
        prefix: &[u8],
        after: Option<&[u8]>,
        limit: usize,
    ) -> Result<Vec<Bytes>, StateError> {
        self.unfiltered.values(table, prefix, after, limit)
    }

    fn cache(&self) -> Option<&Cache> {
        self.unfiltered.cache()
    }

    fn scope(&self) -> Option<&dyn Visibility> {
        if self.members.is_limited() { Some(self) } else { self.unfiltered.scope() }
    }
}

impl Scope {
    /// The computers in the scope according to `policy`. A group that the policy does not define is empty.
    pub fn members(self, policy: &Policy) -> Members {
        self.members_within(policy, &BTreeMap::new())
    }

    /// Like [`Scope::members`], but if `limits` has patterns for a group, a computer must match those too.
    fn members_within(self, policy: &Policy, limits: &BTreeMap<String, Vec<String>>) -> Members {
        let in_scope = policy.machine_groups().filter(|(name, _)| self.is_limited() && self.covers(name));
        let groups = in_scope.map(|(name, patterns)| Group {
            name: name.clone(),
            patterns: MachinePatterns::new(patterns.iter()),
            limit: limits.get(name).map(|limit| MachinePatterns::new(limit.iter())),
        });
        Members { groups: groups.collect(), scope: self }
    }

    /// The scope narrowed to `group`; unchanged if `group` is empty.
    ///
    /// # Errors
    /// [`Invalid`] for the field `group`. A group outside the scope gets the same answer as one that does not exist.
    pub fn narrowed(self, group: &str, policy: &Policy) -> Result<Self, Invalid> {
        if group.is_empty() {
            return Ok(self);
        }
        let narrow = Self::new([group])?;
        let is_in_scope = narrow.groups().all(|group| self.covers(group));
        let empty_policy = Policy::default();
        narrow.check_known(if is_in_scope { policy } else { &empty_policy }).map(|()| narrow)
    }

    /// Removes from `policy` the patterns that may name computers and people outside the scope.
    pub fn hide_others(&self, policy: &mut Policy) {
        if self.is_limited() {
            policy.groups.retain(|name, _| self.covers(name));
            policy.approval.groups.retain(|name| self.covers(name));
            policy.approval.machines.clear();
            policy.users.never.clear();
        }
    }
}

/// Whether the import that gave `machine` its OU has a lost undo. If so, no help desk gets a key through that OU until
/// the OU is imported again.
///
/// # Errors
/// [`StateError`] if the storage fails.
pub fn unit_awaits_undo(rows: &dyn Rows, machine: &MachineId) -> Result<bool, StateError> {
    // Most clusters have never lost an undo, which saves reading the computer.
    if Decision::read(rows, &key_of_any_lost_undo())?.is_none() {
        return Ok(false);
    }
    let import = lookup::machine(rows, machine)?.and_then(|computer| computer.access.unit_import);
    Ok(import.map(|import| lost_undo(rows, import)).transpose()?.flatten().is_some())
}
