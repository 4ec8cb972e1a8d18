//! Closes the previous owner's keys when the dates in imports show that a computer has changed hands.
//!
//! For example, an import has a key from January with the user Ada, and a key from June for the same volume with the
//! user Bob. The January key may open Ada's old disk, so it is closed, and Bob does not get it.

use std::collections::{BTreeMap, BTreeSet};

use strongroom_values::ids::{KeyId, Timestamp, UserName};
use strongroom_values::order::Order as _;

use crate::access::computer::Computer;
use crate::access::records::assignments::Assignment;
use crate::access::records::drives::ClosedKey;
use crate::access::records::imports::dated_users;
use crate::access::records::lookup::made_at;
use crate::access::records::machine_access::MachineAccess;
use crate::access::updates::key_marks::ARCHIVED_KEYS_READ_MAX;
use crate::keys::lookup;
use crate::keys::rotation::{archived_keys_of, keys_of};
use crate::state::{Rows, RowsExt as _, StateError};

/// A period during which a computer went to another user. It excludes its start and includes its end.
pub(crate) type OwnerChange = (Timestamp, Timestamp);

impl MachineAccess {
    /// Closes each key whose volume got a newer key during one of the `changes` of owner. The name may have gone to
    /// another computer, so the new owner must not get the older key. A report that lists the key reopens it.
    pub fn close_keys_at(&mut self, rows: &dyn Rows, changes: &[OwnerChange]) -> Result<(), StateError> {
        if changes.is_empty() {
            return Ok(());
        }
        let (keys, mut dated) = (keys_of(rows, &rows.required(&self.machine.row_key())?)?, Vec::new());
        // Archived keys need not be closed, but one of them may be an owner's first key.
        let older = archived_keys_of(rows, &self.machine, ARCHIVED_KEYS_READ_MAX)?;
        let candidates =
            keys.iter().chain(older.iter().filter(|stored| !stored.key.state.is_disputed_or_withdrawn()));
        for stored in candidates.filter(|stored| stored.key.kind.opens_volume()) {
            // A withheld key may be a stranger's, so it counts only if an import has given its date.
            if !self.withheld.contains(&stored.key.id) || lookup::origin(rows, stored.key.id)?.is_some() {
                dated.push((&stored.key, made_at(rows, &stored.key)?));
            }
        }
        dated.order_by_key(|(_, made)| *made);
        let listed: BTreeSet<KeyId> =
            self.system_volume.iter().flat_map(|system| &system.keys).copied().collect();
        // For each volume, the keys that were created during a change: when, and whether the last report lists them.
        let mut newer: BTreeMap<String, Vec<(Timestamp, bool)>> = BTreeMap::new();
        for (new, made) in &dated {
            if changes.iter().any(|(after, until)| after < made && made <= until) {
                newer.entry(new.volume.folded()).or_default().push((*made, listed.contains(&new.id)));
            }
        }
        // If there were too many archived keys to read, assume that every volume got a new key at each change.
        let unread = if older.len() < ARCHIVED_KEYS_READ_MAX { &[][..] } else { changes };
        let skipped: BTreeSet<KeyId> = older.iter().map(|stored| stored.key.id).collect();
        let mut closings = BTreeMap::new();
        for (old, made) in dated.iter().filter(|(old, _)| !skipped.contains(&old.id)) {
            let newer = newer.get(&old.volume.folded()).map_or(&[][..], Vec::as_slice);
            let (newer, is_listed) =
                (&newer[newer.partition_point(|(at, _)| at <= made)..], listed.contains(&old.id));
            // If the last report lists both keys, they are on the same disk, so the newer does not close the older.
            let next = newer.iter().find(|(_, is_listed_too)| !(is_listed && *is_listed_too));
            let possible = unread.iter().map(|(_, until)| until).filter(|until| made < *until);
            let at = next.map(|(at, _)| at).into_iter().chain(possible).min();
            closings.extend(at.map(|at| (old.id, *at)));
        }
        // A later row may show that the new owner began earlier. Keep the earlier time, or that owner would get the
        // key.
        for closed in &mut self.closed_keys {
            closed.at = closings.remove(&closed.key_id).map_or(closed.at, |at| at.min(closed.at));
        }
        let new = closings.into_iter().map(|(key_id, at)| ClosedKey { key_id, at, by_import: true });
        self.closed_keys.extend(new);
        Ok(())
    }

    /// The periods in which the computer went to a user whose assignment starts at the date of an imported key. Each
    /// runs from when anybody else was first seen to when that user was first seen.
    fn changes_in_assignments(&self) -> Vec<OwnerChange> {
        let period = |new: &Assignment| {
            let others =
                self.assignments.iter().filter(|other| other.first < new.first && !other.is_undone());
            let others = others.filter(|other| other.user != new.user).map(|other| other.first);
            // For a user who got the computer back, `first` is the time of the return. So read the statements too.
            let earlier = dated_users(&self.imports).filter(|(_, users)| !users.contains(&new.user));
            Some((others.chain(earlier.map(|(at, _)| at).filter(|at| *at < new.first)).min()?, new.first))
        };
        self.assignments.iter().filter(|new| new.starts_at_key_date()).filter_map(period).collect()
    }

    /// The changes of owner that only the statements show, because a list without dates has assigned the new user.
    pub fn changes_only_in_statements(&self) -> Vec<OwnerChange> {
        let mut dated = Vec::from_iter(dated_users(&self.imports));
        dated.order_by_key(|(at, _)| *at);
        let (dates, mut changes) = (dated.chunk_by(|one, other| one.0 == other.0), Vec::new());
        for (before, after) in dates.clone().zip(dates.skip(1)) {
            let at = after[0].0;
            let is_new = |user: &UserName| before.iter().all(|(_, users)| !users.contains(user));
            if after.iter().flat_map(|(_, users)| *users).any(is_new)
                && !self
                    .assignments
                    .iter()
                    .any(|assignment| assignment.first == at && assignment.starts_at_key_date())
            {
                changes.push((dated[0].0, at));
            }
        }
        changes
    }

    /// The changes of owner that the assignments or the statements show.
    pub(crate) fn changes_of_owner(&self) -> Vec<OwnerChange> {
        [self.changes_in_assignments(), self.changes_only_in_statements()].concat()
    }
}

impl Computer {
    /// Recomputes which keys the imports close, after an undo or a correction.
    pub(crate) fn recompute_closed_keys(&mut self, rows: &dyn Rows) -> Result<(), StateError> {
        let (was_closed, mut past_changes) = (self.closed_ids(), BTreeSet::new());
        self.closed_keys.retain(|closed| !closed.by_import);
        // A later row may have moved or hidden a change of owner. That change still keeps closed keys closed, but does
        // not close a key that a report has reopened.
        self.replayed(|so_far| past_changes.extend(so_far.changes_of_owner()));
        self.close_keys_at(rows, &Vec::from_iter(past_changes))?;
        self.closed_keys.retain(|closed| was_closed.contains(&closed.key_id));
        let changes = self.changes_of_owner();
        self.close_keys_at(rows, &changes)
    }
}
