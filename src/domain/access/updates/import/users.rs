//! Applies one imported row to a computer's assignments: assigns its users, and ends those of older imports.
//!
//! A row is *dated* if it says when its key was created. A row without a date comes from a list of today's users.

use strongroom_values::ids::{RequestId, Timestamp, UserName};

use crate::access::records::assignments::{AssignedBy, Assignment, EndCause};
use crate::access::records::imports::ImportStatement;
use crate::access::records::machine_access::MachineAccess;

/// The users that one row of an import names.
#[derive(Debug, Clone, Copy)]
pub(super) struct ImportedUsers<'a> {
    pub users: &'a [UserName],
    /// The ID of the import.
    pub run: RequestId,
    /// When the key in the row was created, if the row says so.
    pub made_at: Option<Timestamp>,
    /// Whether the row has a key that was not escrowed before, and so does not merely repeat an earlier row.
    pub has_new_key: bool,
    /// The rows that came before this one.
    pub earlier: &'a [ImportStatement],
}

impl ImportedUsers<'_> {
    /// The earlier rows that name users, the last one first.
    fn earlier(&self) -> impl Iterator<Item = &ImportStatement> {
        self.earlier.iter().rev().filter(|row| !row.users.is_empty())
    }

    /// Whether `old` comes from a row with an older key than this row's. Rows before the last undated one are ignored,
    /// because a list names today's users, whatever keys came before it.
    fn is_newer_than(&self, old: &Assignment) -> bool {
        let since_list = self.earlier().take_while(|row| row.made_at.is_some());
        let dates = since_list.filter(|row| row.users.contains(&old.user)).filter_map(|row| row.made_at);
        old.is_dated()
            .then_some(old.last)
            .or_else(|| dates.max())
            .is_some_and(|date| self.made_at > Some(date))
    }

    /// The dates that the earlier rows of this import have for `user`.
    fn earlier_dates_of(&self, user: &UserName) -> impl Iterator<Item = Timestamp> {
        let same_import = self.earlier().take_while(|row| row.import == self.run);
        same_import.filter(move |row| row.users.contains(user)).filter_map(|row| row.made_at)
    }
}

impl MachineAccess {
    /// Assigns the users of an imported row, and ends the assignments from older imports. Of two dated rows, the one
    /// with the newer key wins, in whichever order they are imported.
    pub(super) fn apply_import_row(&mut self, row: ImportedUsers<'_>, now: Timestamp) {
        let ImportedUsers { users, run, made_at, .. } = row;
        // A row without a removed user does not lift the removal, because another source may
        // still name that user.
        let competes = |old: &Assignment| old.is_still_named && !old.is_removed();
        let dated = self.assignments.iter().filter(|old| competes(old) && old.is_dated());
        let newest = dated.map(|old| old.last).chain(row.earlier().filter_map(|row| row.made_at)).max();
        let is_outdated = made_at.is_some() && newest > made_at;
        for old in self.assignments.iter_mut().filter(|old| competes(old) && !users.contains(&old.user)) {
            let is_older = row.is_newer_than(old);
            if let AssignedBy::Import { run: old_run, .. } = &mut old.source
                && (*old_run != run || is_older)
                && !(users.is_empty() || is_outdated)
            {
                (*old_run, old.is_still_named) = (run, false);
                old.end.get_or_insert((now, EndCause::NewerImport));
            }
        }
        let forgotten = UserName::forgotten();
        for user in users.iter().filter(|user| **user != forgotten) {
            self.import_user(user, row, is_outdated, now);
        }
    }

    /// Extends the imported assignment of `user`, or makes a new one. `is_outdated` means that another row has a newer
    /// key, so a new assignment is ended at once.
    fn import_user(&mut self, user: &UserName, row: ImportedUsers<'_>, is_outdated: bool, now: Timestamp) {
        let (seen, is_dated) = (row.made_at.unwrap_or(now), row.made_at.is_some());
        let source = AssignedBy::Import { run: row.run, is_dated };
        let is_overruled = |old: &Assignment| {
            old.blocks_reassignment(&source) || old.ended_by_officer().is_some_and(|at| seen <= at)
        };
        if self
            .assignments
            .iter()
            .any(|old| old.user == *user && !old.source.is_import() && is_overruled(old))
        {
            return;
        }
        if let Some(old) = self
            .assignments
            .iter_mut()
            .rfind(|old| old.user == *user && old.source.is_import() && !old.is_undone())
        {
            if is_outdated {
                if old.is_dated() {
                    old.first = old.first.min(seen);
                }
                return;
            }
            if old.ended_by_officer().is_some_and(|at| seen <= at) {
                return;
            }
            // An earlier row of the same file may have ended the assignment, because that row did not name the user.
            if old.is_still_named || matches!(old.source, AssignedBy::Import { run, .. } if run == row.run) {
                old.end.take_if(|(_, cause)| *cause == EndCause::NewerImport);
                old.is_still_named = true;
                let is_news = seen > old.last && (is_dated || row.has_new_key || old.is_dated());
                if !is_news || old.is_blocked_by_officer() {
                    old.source = AssignedBy::Import { run: row.run, is_dated: old.is_dated() };
                    return;
                }
                if old.end.is_none() {
                    (old.source, old.last) = (source, seen);
                    return;
                }
                old.is_still_named = false;
            }
        }
        let end = match seen < self.new_volume_at {
            true => Some((now, EndCause::NewVolume)),
            false => is_outdated.then_some((now, EndCause::NewerImport)),
        };
        let new = Assignment::new(user.clone(), source, seen, now);
        let first =
            row.earlier_dates_of(user).filter(|at| *at >= self.new_volume_at).fold(seen, Timestamp::min);
        self.assignments.push(Assignment { first, end, is_still_named: !is_outdated, ..new });
    }
}
