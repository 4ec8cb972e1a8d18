//! A machine that has given up a name only in a lost history. Sources may use that name for another computer, so its record may hold
//! two.
//!
//! A salvage does not repeat the rename, because a forged one would give the keys to the users of the new name. Instead, the record
//! is divided by time:
//!
//! | a key has come | it goes to |
//! |---|---|
//! | before the lost rename | the users from before it |
//! | in the time of doubt after it, which is often empty | only those whose device has sent it |
//! | later, or an officer has accepted it | the users whom a source has named since |
//!
//! That ends if the rename is repeated before any key or user comes. Otherwise an officer moves or accepts each key in doubt.

use serde::{Deserialize, Serialize};

use super::assignments::Assignment;
use super::reason::Reason;
use super::rights::Rights;
use super::usage::Usage;
use crate::keys::rotation::recent_keys_of;
use crate::keys::{KEYS_PER_MACHINE_MAX, KeyRecord, KeyState};
use crate::state::growth::AddedRow as _;
use crate::state::{Rows, StateError};
use crate::values::ids::{KeyId, MachineId, Timestamp};
use crate::values::refusal::Refusal;

/// A lost rename, or a lost release of a former id.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FreedName {
    /// The old id.
    pub from: MachineId,
    /// The new id.
    pub to: MachineId,
    /// Another computer had the old id already. It keeps the record, and a person moves the old keys away.
    pub is_taken: bool,
    /// Its time; the earliest, if sources differ.
    pub at: Timestamp,
    /// The end of the time of doubt: the latest such time, or the salvage of a rename that was repeated too late.
    pub until: Timestamp,
    /// The record has the old id beside another, so every new key and listed user is in doubt.
    pub has_both_names: bool,
    /// The keys that an officer has accepted since.
    pub accepted: Vec<KeyId>,
}

/// What was known under one id of a machine at its last rename, merge or release. A later salvage needs that.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NameUse {
    /// The time of that event.
    pub at: Timestamp,
    /// When its record was first heard of, before any merge.
    pub first_seen: Timestamp,
    /// When the last key or user had come.
    pub last_arrival: Timestamp,
}

impl FreedName {
    pub(crate) fn new((from, to): (&MachineId, &MachineId), is_taken: bool, at: Timestamp) -> Self {
        let (from, to) = (from.clone(), to.clone());
        Self { from, to, is_taken, at, until: at, has_both_names: false, accepted: Vec::new() }
    }
}

impl Usage {
    /// Widens the doubt by `new`, and returns whether that is news. So a forged rename hides no real one.
    pub(crate) fn note_freed_name(&mut self, new: FreedName) -> bool {
        let Some(own) = &mut self.freed_name else { return self.freed_name.replace(new).is_none() };
        let wider = (own.at.min(new.at), own.until.max(new.until), own.has_both_names || new.has_both_names);
        let is_news = wider != (own.at, own.until, own.has_both_names);
        if is_news {
            (own.at, own.until, own.has_both_names) = wider;
            own.accepted.clear();
        }
        is_news
    }

    pub(crate) fn note_name_use(&mut self, id: MachineId, new: NameUse) {
        let own = self.name_uses.entry(id).or_insert(new);
        (own.at, own.last_arrival) = (own.at.max(new.at), own.last_arrival.max(new.last_arrival));
    }

    /// The lost rename, and the end of its time of doubt. Keys and users from another record bring their old times along.
    fn doubt(&self) -> Option<(&FreedName, Timestamp)> {
        self.freed_name.as_ref().map(|own| (own, own.until.max(self.joined_at.unwrap_or_default())))
    }

    /// Checks that an officer who assigns a user under the name `typed` means this machine.
    ///
    /// # Errors
    /// [`Refusal::Conflict`] if that may be the name of a namesake.
    pub fn check_is_meant(&self, typed: &MachineId) -> Result<(), Refusal> {
        let is_in_doubt =
            self.freed_name.as_ref().is_some_and(|own| own.has_both_names || typed.has_host_of(&own.from));
        if !is_in_doubt || typed.has_host_of(&self.machine) {
            return Ok(());
        }
        Err(Refusal::Conflict(format!(
            "{typed} may be another computer than {0}, because a rename was lost: give the name {0} if you mean that one. \
             Otherwise first finish the step that `strongroom salvage` lists",
            self.machine
        )))
    }

    /// Whether `key` waits for an officer to move or accept it.
    fn is_kept_apart(&self, key: &KeyRecord) -> bool {
        self.doubt().is_some_and(|(own, until)| {
            (key.escrowed_at <= until || own.has_both_names) && !own.accepted.contains(&key.id)
        })
    }

    /// Notes that `key` is of the computer that keeps this record. Returns whether it was kept apart.
    pub(crate) fn accept_key(&mut self, key: &KeyRecord) -> bool {
        let is_kept_apart = self.is_kept_apart(key);
        if let Some(own) = self.freed_name.as_mut().filter(|_| is_kept_apart) {
            own.accepted.insert(0, key.id);
            own.accepted.truncate(KEYS_PER_MACHINE_MAX);
        }
        is_kept_apart
    }
}

/// A key that is kept apart, if a rename of `machine` could take the keys and users of a namesake along.
pub(crate) fn key_against_rename<R: Rows>(
    rows: &R,
    machine: &MachineId,
) -> Result<Option<KeyId>, StateError> {
    let key = machine.row_key();
    let Some(usage) = Usage::read(rows, &key)?.filter(|own| own.freed_name.is_some()) else {
        return Ok(None);
    };
    let rights = Rights::of(rows, rows.required(&key)?, Some(usage))?;
    if rights.may_hold_two(rows)? { rights.key_kept_apart(rows) } else { Ok(None) }
}

impl Rights {
    /// What keeps `key` from the user of `own`, if the two may be of different computers.
    pub(super) fn obstacle_of_freed_name(&self, own: &Assignment, key: &KeyRecord) -> Option<Reason> {
        if self.is_of_settled_doubt(own) && !self.has_proved(own.source.device(), key.id) {
            return Some(Reason::OtherInstallation);
        }
        let freed = self.usage.freed_name.as_ref()?;
        let is_earlier_user = own.rights_from <= freed.at;
        let is_earlier_key = self.usage.joined_at.max(Some(key.escrowed_at)) <= Some(freed.at);
        let is_theirs = (is_earlier_user && is_earlier_key)
            || !(self.usage.is_kept_apart(key) || self.is_user_in_doubt(own));
        let is_proved = self.has_proved(own.source.device(), key.id)
            && (key.escrowed_at <= freed.at || self.is_named_after(own, freed.at));
        let is_older = key.escrowed_at <= freed.at && !is_earlier_user;
        (!is_theirs && !is_proved).then_some(if is_older {
            Reason::BeforeTheirTime
        } else {
            Reason::OtherInstallation
        })
    }

    fn is_of_settled_doubt(&self, own: &Assignment) -> bool {
        self.usage.users_doubted_until.is_some_and(|until| !self.is_named_after(own, until))
    }

    fn is_named_after(&self, own: &Assignment, at: Timestamp) -> bool {
        own.rights_from.max(own.last) > at
            || self.imports.iter().any(|row| row.at > at && row.users.contains(&own.user))
    }

    /// Whether a lost rename keeps later and accepted keys from the user of `own`.
    pub(crate) fn is_user_in_doubt(&self, own: &Assignment) -> bool {
        self.is_of_settled_doubt(own)
            || self.usage.doubt().is_some_and(|(freed, until)| match freed.has_both_names {
                true => !own.source.is_officer() || own.last <= until,
                false => !self.is_named_after(own, until),
            })
    }

    /// When the keys and users have come.
    pub(crate) fn arrivals<R: Rows>(&self, rows: &R) -> Result<Vec<Timestamp>, StateError> {
        let keys = recent_keys_of(rows, &self.machine)?.into_iter().map(|known| known.key.escrowed_at);
        Ok(keys
            .chain(self.assignments.iter().map(|own| own.rights_from))
            .chain(self.usage.joined_at)
            .collect())
    }

    /// Whether a key or a user has come since the lost rename. A merge in several steps may have taken that key already.
    pub(crate) fn may_hold_two<R: Rows>(&self, rows: &R) -> Result<bool, StateError> {
        let Some(freed) = &self.usage.freed_name else { return Ok(false) };
        let earlier = self.usage.name_uses.get(&self.machine).map(|own| own.last_arrival);
        Ok(self.arrivals(rows)?.into_iter().chain(earlier).any(|at| at > freed.at))
    }

    /// The first key that waits for an officer to move or accept it.
    pub(crate) fn key_kept_apart<R: Rows>(&self, rows: &R) -> Result<Option<KeyId>, StateError> {
        let mut keys = recent_keys_of(rows, &self.machine)?.into_iter().map(|known| known.key);
        Ok(keys
            .find(|key| key.state != KeyState::Withdrawn && self.usage.is_kept_apart(key))
            .map(|key| key.id))
    }

    /// Forgets a lost rename that keeps no key from anybody, so that a merge years later does not bring its doubt back.
    pub(crate) fn end_settled_doubt<R: Rows>(&mut self, rows: &R) -> Result<(), StateError> {
        if let Some((_, until)) = self.usage.doubt().filter(|(own, _)| !own.has_both_names)
            && !self.current().any(|own| self.is_user_in_doubt(own))
            && self.key_kept_apart(rows)?.is_none()
        {
            // An undo or a reactivation can bring back a user of the other computer.
            if self.assignments.iter().any(|own| own.reversible_end().is_some() && self.is_user_in_doubt(own))
            {
                self.usage.users_doubted_until = self.usage.users_doubted_until.max(Some(until));
            }
            self.usage.freed_name = None;
        }
        Ok(())
    }
}
