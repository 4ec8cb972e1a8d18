//! Since when an imported user has had a machine.
//!
//! One assignment may not say so. A list without dates starts it at the time of the import, and each other
//! [name](super::spelling) of the person starts a new one. So this reads the person's earlier assignments and dated rows too, back
//! to the last sign of anybody else. It stores nothing, because a link between names may come late, or be wrong.

use std::ops::Range;

use super::assignments::{AssignedBy, Assignment, EndCause};
use super::disks::made_at;
use super::imports::{dated_users, in_effect};
use super::people::UserNames;
use super::reason::Reason;
use super::releases::{recorded_since, released_at};
use super::rights::Rights;
use super::witnesses::lost_undo;
use crate::keys::KeyRecord;
use crate::keys::rotation::MachineKeyState;
use crate::state::{Rows, StateError};
use crate::values::ids::Timestamp;

impl Rights {
    /// The time of a lost undo that will end the imported assignment `own` once it is repeated. A salvage cannot find every such end,
    /// because an undo leaves no trace of an earlier owner's return.
    fn end_by_lost_undo<R: Rows>(&self, rows: &R, own: &Assignment) -> Result<Option<Timestamp>, StateError> {
        let mut undone = Vec::new();
        let stated = self.imports.iter().filter(|row| row.users.contains(&own.user)).map(|row| row.import);
        let last = if let AssignedBy::Import { run, .. } = own.source { Some(run) } else { None };
        for import in stated.chain(last) {
            undone.extend(lost_undo(rows, import)?.map(|at| (import, at)));
        }
        Ok(undone.last().map(|(_, at)| *at).filter(|_| {
            let (released, usage) = (self.released.clone(), self.usage.clone());
            let mut after = Self { released, usage, never: Default::default(), ..*self };
            undone.iter().for_each(|(import, at)| after.undo_import(*import, *at));
            !after.current().any(|other| other.user == own.user && other.source.is_import())
        }))
    }

    /// What keeps `known` from the person who has these `names`, and the current assignment `own`.
    pub(super) fn obstacle_for<R: Rows>(
        &self,
        rows: &R,
        (names, own): (&UserNames, &Assignment),
        known: &MachineKeyState,
    ) -> Result<Option<Reason>, StateError> {
        if let Some(at) = self.end_without_link(names, own) {
            return Ok(Some(Reason::Ended(EndCause::NewerImport, at)));
        }
        if let Some(obstacle) = self.obstacle_of_freed_name(rows, own, &known.key)? {
            return Ok(Some(obstacle));
        }
        if self.is_by_name || !own.source.is_import() {
            return self.obstacle(rows, own, known);
        }
        if let Some((at, cause)) = self.bar_under_other_name(names, &own.user).and_then(|bar| bar.end) {
            return Ok(Some(Reason::Ended(cause, at)));
        }
        if let Some(at) = self.end_by_lost_undo(rows, own)? {
            return Ok(Some(Reason::Ended(EndCause::Undone, at)));
        }
        if self.is_reinstalled_after_lost(rows, names.current().chain([&own.user]), &known.key)? {
            return Ok(Some(Reason::OtherInstallation));
        }
        let obstacle =
            self.obstacle(rows, &self.with_whole_tenure(rows, (names, own), &known.key)?, known)?;
        // Another name for a former user does not make her a user of a later installation.
        let earliest = self.believed().filter(|old| self.is_of(names, old)).min_by_key(|old| old.rights_from);
        let obstacle = obstacle.or_else(|| {
            let user = earliest.filter(|old| old.user != own.user)?.user.clone();
            self.obstacle_of_source(&Assignment { user, ..own.clone() }, &known.key)
        });
        if obstacle.is_none() && self.is_of_wiped_disk(rows, (names, own), &known.key)? {
            return Ok(Some(Reason::BeforeTheirTime));
        }
        Ok(obstacle)
    }

    /// The imported assignment `own`, with the start that counts for `key`.
    fn with_whole_tenure<R: Rows>(
        &self,
        rows: &R,
        (names, own): (&UserNames, &Assignment),
        key: &KeyRecord,
    ) -> Result<Assignment, StateError> {
        let mut whole = own.clone();
        if let Some(at) = released_at(rows, &own.user)?.filter(|at| *at < own.rights_from) {
            whole.first = whole.first.max(at);
        }
        let guessed = self.closed_keys.iter().find(|closed| closed.key_id == key.id && closed.by_import);
        let has_other_name = self.believed().any(|old| old.user != own.user && names.have(old));
        if guessed.is_none() && !has_other_name {
            return Ok(whole);
        }
        let past = Past::of(rows, self, names)?;
        if has_other_name {
            let since = past.last_with_others(own.first);
            for old in past.theirs.iter().filter(|old| since < Some(old.first) && past.is_unbroken_since(old))
            {
                whole.first = whole.first.min(old.first);
                whole.rights_from = whole.rights_from.min(old.rights_from);
            }
        }
        // Dates open only what an import has closed, because a source may put the user of today on every key.
        if let Some(closed) = guessed {
            let since = past.last_with_others(closed.at);
            let dates = dated_users(&self.imports).map(|(at, _)| at);
            let theirs = dates.filter(|at| since < Some(*at) && *at >= self.new_volume_at);
            whole.first = theirs.fold(whole.first, Timestamp::min);
            // If their first key came late, the change of owner was earlier than the closing says.
            let starts_with_key = dated_users(&self.imports).any(|(at, _)| at == whole.first);
            let from = if starts_with_key { whole.first.min(made_at(rows, key)?) } else { whole.first };
            if self.has_other_owner_in(names, from..closed.at) {
                whole.first = closed.at;
            }
        }
        Ok(whole)
    }

    /// Whether an import has only others for a date in `period`. It does not count if it has them at the end of the period too,
    /// because it may only have put its user of today on every key.
    fn has_other_owner_in(&self, names: &UserNames, period: Range<Timestamp>) -> bool {
        let all = in_effect(&self.imports);
        let within = all.iter().filter(|own| own.made_at.is_some_and(|at| period.contains(&at)));
        within.filter(|own| !own.users.is_empty()).any(|own| {
            all.iter().filter(|other| other.import == own.import).all(|other| {
                let is_shared =
                    other.made_at == own.made_at && other.users.iter().any(|user| names.contains(user));
                let stays = other.made_at == Some(period.end) && other.users == own.users;
                !is_shared && !stays
            })
        })
    }

    /// Whether `assignment` is of the person with these `names`, and not of a namesake.
    pub(super) fn is_of(&self, names: &UserNames, assignment: &Assignment) -> bool {
        names.have(assignment) && !self.sid_of(assignment).is_some_and(|sid| names.lack_sid(sid))
    }
}

/// The past of a machine, divided between one person and everybody else.
struct Past<'a> {
    /// The person's assignments by importers that nothing but a newer import has ended.
    theirs: Vec<&'a Assignment>,
    /// All other assignments by importers, and those of other people.
    others: Vec<&'a Assignment>,
    /// The newest row without the person, or the last release of one of the names.
    latest_sign: Option<Timestamp>,
}

impl<'a> Past<'a> {
    fn of<R: Rows>(rows: &R, rights: &'a Rights, names: &UserNames) -> Result<Self, StateError> {
        let without_them =
            dated_users(&rights.imports).filter(|(_, users)| !users.iter().any(|user| names.contains(user)));
        let latest_sign = without_them.map(|(at, _)| at).max();
        let mut past = Self { theirs: Vec::new(), others: Vec::new(), latest_sign };
        for name in names.iter() {
            past.latest_sign = past.latest_sign.max(released_at(rows, name)?);
        }
        let recorded_since = recorded_since(rows)?;
        for old in rights.believed() {
            let is_replaced = matches!(old.end, Some((_, EndCause::NewerImport)));
            let account = rights.account_of(old).map_or(&[][..], |account| &account.names);
            if rights.is_of(names, old) && (is_replaced || (old.source.is_import() && old.end.is_none())) {
                past.theirs.push(old);
                // The name may have been released after that, without a record.
                let early_end = old.end.map(|(at, _)| at).filter(|at| *at < recorded_since);
                past.latest_sign = past.latest_sign.max(early_end);
            } else if old.source.is_import()
                || !(names.have(old) || account.iter().any(|name| names.contains(name)))
            {
                past.others.push(old);
            }
        }
        Ok(past)
    }

    /// The last sign of anybody else. Those who came after the time `until` count only with dated rows.
    fn last_with_others(&self, until: Timestamp) -> Option<Timestamp> {
        // A list may go on naming a former user.
        let seen =
            |old: &&Assignment| if old.source.is_import() && !old.is_dated() { old.first } else { old.last };
        self.others.iter().filter(|old| old.first <= until).map(seen).max().max(self.latest_sign)
    }

    /// Whether no import has had other users since `own` was made. An outdated row makes an assignment that ends as it begins.
    fn is_unbroken_since(&self, own: &Assignment) -> bool {
        let mut imported = self.others.iter().filter(|old| old.source.is_import());
        imported.all(|old| old.end.is_some_and(|(at, _)| at <= own.rights_from.max(old.rights_from)))
    }
}
