//! Checks whether a record may hold two computers, after a restore has lost a rename or an undo has refuted a guess.
//! Such a record is [*in doubt*](crate::access::records::renames).

use strongroom_values::ids::{MachineId, Timestamp};

use crate::access::computer::Computer;
use crate::access::names::is_same_id;
use crate::access::records::renames::{LOST_RENAMES_MAX, LostRename, Renames};
use crate::keys::rotation::recent_keys_of;
use crate::policy;
use crate::state::{Rows, StateError};

impl Computer {
    /// The times at which the record received its keys, users and labels.
    pub(crate) fn arrivals(&self, rows: &dyn Rows) -> Result<Vec<Timestamp>, StateError> {
        let keys = recent_keys_of(rows, &self.machine)?.into_iter().map(|stored| stored.key.escrowed_at);
        let Renames { joined_at, labelled_at, .. } = self.usage.renames;
        let users = self.assignments.iter().map(|assignment| assignment.rights_from);
        Ok(keys.chain(users).chain(joined_at).chain(labelled_at).collect())
    }

    /// Whether the record has received a key, user or label since the doubt began. The stored time of the last arrival
    /// counts too, because a merge in several steps may already have moved that key away.
    pub(crate) fn may_hold_two_computers(&self, rows: &dyn Rows) -> Result<bool, StateError> {
        let renames = &self.usage.renames;
        let Some(since) = renames.in_doubt_since() else { return Ok(false) };
        let earlier = renames.uses.get(&self.machine).map(|name_use| name_use.last_arrival);
        Ok(self.arrivals(rows)?.into_iter().chain(earlier).any(|at| at > since))
    }

    /// The lost change, if any, because of which a purge could delete the keys of a computer that is still in use.
    pub(crate) fn doubt_about_purge(&self, rows: &dyn Rows) -> Result<Option<LostRename>, StateError> {
        let may_hold_two_computers = self.may_hold_two_computers(rows)?;
        let stored =
            self.usage.renames.unreviewed_renames().find(|lost| may_hold_two_computers || !lost.is_purge());
        Ok(stored.cloned().or(self.doubt_from_lost_undo(rows)?))
    }

    /// Whether the record is in doubt, and renaming it to `to` would still end the doubt: that repeats all its lost
    /// renames, and nothing new has arrived since.
    pub(crate) fn rename_would_end_doubt(&self, rows: &dyn Rows, to: &MachineId) -> Result<bool, StateError> {
        let renames = &self.usage.renames;
        if !(1..LOST_RENAMES_MAX).contains(&renames.unreviewed_renames().count()) {
            return Ok(false);
        }
        let domains = policy::in_force(rows)?.domains.clone();
        Ok(renames.unreviewed_renames().all(|lost| !lost.is_purge() && is_same_id(&domains, &lost.to, to))
            && !self.may_hold_two_computers(rows)?)
    }

    /// The doubt that will be stored once an officer repeats a lost undo. It is computed here because no index tells a
    /// salvage which records the undo affects.
    pub(crate) fn doubt_from_lost_undo(&self, rows: &dyn Rows) -> Result<Option<LostRename>, StateError> {
        for guess in self.usage.renames.guesses.iter().filter(|guess| guess.is_used()) {
            if (guess.said_by.await_undo(rows)? || guess.placed_by.await_undo(rows)?)
                && !self.is_confirmed_by_device(guess)
            {
                return Ok(Some(guess.doubt()));
            }
        }
        Ok(None)
    }
}
