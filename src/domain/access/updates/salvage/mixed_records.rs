//! Checks whether a record may hold two computers, after a restore has lost a rename or an undo has refuted a guess.
//! Such a record is [*in doubt*](crate::access::records::renames).

use crate::access::computer::Computer;
use crate::access::names::is_same_id;
use crate::access::records::renames::FREED_NAMES_MAX;
use crate::access::records::renames::{FreedName, Renames};
use crate::keys::rotation::recent_keys_of;
use crate::policy;
use crate::state::{Rows, StateError};
use crate::values::ids::{MachineId, Timestamp};

impl Computer {
    /// The times at which the record received its keys, users and labels.
    pub(crate) fn arrivals<R: Rows>(&self, rows: &R) -> Result<Vec<Timestamp>, StateError> {
        let keys = recent_keys_of(rows, &self.machine)?.into_iter().map(|stored| stored.key.escrowed_at);
        let Renames { joined_at, labelled_at, .. } = self.usage.renames;
        let users = self.assignments.iter().map(|assignment| assignment.rights_from);
        Ok(keys.chain(users).chain(joined_at).chain(labelled_at).collect())
    }

    /// Whether the record has received a key, user or label since the doubt began. The stored time of the last arrival
    /// counts too, because a merge in several steps may already have moved that key away.
    pub(crate) fn may_hold_two<R: Rows>(&self, rows: &R) -> Result<bool, StateError> {
        let renames = &self.usage.renames;
        let Some(since) = renames.in_doubt_since() else { return Ok(false) };
        let earlier = renames.uses.get(&self.machine).map(|name_use| name_use.last_arrival);
        Ok(self.arrivals(rows)?.into_iter().chain(earlier).any(|at| at > since))
    }

    /// The lost change, if any, because of which a purge could delete the keys of a computer that is still in use.
    pub(crate) fn doubt_about_purge<R: Rows>(&self, rows: &R) -> Result<Option<FreedName>, StateError> {
        let may_hold_two = self.may_hold_two(rows)?;
        let stored = self.usage.renames.open().find(|lost| may_hold_two || !lost.is_purge());
        Ok(stored.cloned().or(self.coming_doubt(rows)?))
    }

    /// Whether the record is in doubt, and renaming it to `to` would still end the doubt: that repeats all its lost
    /// renames, and nothing new has arrived since.
    pub(crate) fn is_in_time_for<R: Rows>(&self, rows: &R, to: &MachineId) -> Result<bool, StateError> {
        let renames = &self.usage.renames;
        if !(1..FREED_NAMES_MAX).contains(&renames.open().count()) {
            return Ok(false);
        }
        let domains = policy::in_force(rows)?.domains.clone();
        Ok(renames.open().all(|lost| !lost.is_purge() && is_same_id(&domains, &lost.to, to))
            && !self.may_hold_two(rows)?)
    }

    /// The doubt that will be stored once an officer repeats a lost undo. It is computed here because no index tells a
    /// salvage which records the undo affects.
    pub(crate) fn coming_doubt<R: Rows>(&self, rows: &R) -> Result<Option<FreedName>, StateError> {
        for guess in self.usage.renames.guesses.iter().filter(|guess| guess.is_used()) {
            if (guess.said_by.await_undo(rows)? || guess.placed_by.await_undo(rows)?)
                && !self.is_reported(guess)
            {
                return Ok(Some(guess.doubt()));
            }
        }
        Ok(None)
    }
}
