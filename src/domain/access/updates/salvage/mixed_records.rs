//! TODO

use crate::access::computer::Computer;
use crate::access::names::is_same_id;
use crate::access::records::renames::FREED_NAMES_MAX;
use crate::access::records::renames::{FreedName, Renames};
use crate::keys::rotation::recent_keys_of;
use crate::policy::lookup::policy;
use crate::state::growth::AddedRow as _;
use crate::state::{Rows, StateError};
use crate::values::ids::{MachineId, Timestamp};

impl Computer {
    /// When the keys, users and labels have come.
    pub(crate) fn arrivals<R: Rows>(&self, rows: &R) -> Result<Vec<Timestamp>, StateError> {
        let keys = recent_keys_of(rows, &self.machine)?.into_iter().map(|known| known.key.escrowed_at);
        let Renames { joined_at, labelled_at, .. } = self.usage.renames;
        let users = self.assignments.iter().map(|own| own.rights_from);
        Ok(keys.chain(users).chain(joined_at).chain(labelled_at).collect())
    }

    /// Whether anything has come during the doubt. A merge in several steps may have taken that key already.
    pub(crate) fn may_hold_two<R: Rows>(&self, rows: &R) -> Result<bool, StateError> {
        let renames = &self.usage.renames;
        let Some(since) = renames.in_doubt_since() else { return Ok(false) };
        let earlier = renames.uses.get(&self.machine).map(|own| own.last_arrival);
        Ok(self.arrivals(rows)?.into_iter().chain(earlier).any(|at| at > since))
    }

    /// The lost change because of which a purge may take the keys of a computer that is in use.
    pub(crate) fn doubt_about_purge<R: Rows>(&self, rows: &R) -> Result<Option<FreedName>, StateError> {
        let may_hold_two = self.may_hold_two(rows)?;
        let stored = self.usage.renames.open().find(|own| may_hold_two || !own.is_purge());
        Ok(stored.cloned().or(self.coming_doubt(rows)?))
    }

    /// Whether the record is in doubt, and can still make up for its lost renames by taking the id `to`.
    pub(crate) fn is_in_time_for<R: Rows>(&self, rows: &R, to: &MachineId) -> Result<bool, StateError> {
        let renames = &self.usage.renames;
        if !(1..FREED_NAMES_MAX).contains(&renames.open().count()) {
            return Ok(false);
        }
        let domains = policy(rows)?.domains;
        Ok(renames.open().all(|own| !own.is_purge() && is_same_id(&domains, &own.to, to))
            && !self.may_hold_two(rows)?)
    }

    /// The doubt that a lost undo will store once it is repeated. No index tells a salvage which records that concerns.
    pub(crate) fn coming_doubt<R: Rows>(&self, rows: &R) -> Result<Option<FreedName>, StateError> {
        for guess in self.usage.renames.guesses.iter().filter(|own| own.is_used()) {
            if (guess.said_by.await_undo(rows)? || guess.placed_by.await_undo(rows)?)
                && !self.is_reported(guess)
            {
                return Ok(Some(guess.doubt()));
            }
        }
        Ok(None)
    }
}
