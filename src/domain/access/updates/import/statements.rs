//! Stores what each imported row said about a computer's users, as an [`ImportStatement`].
//!
//! An undo removes the statements of one import and replays the others. The result is the same as if the cluster had
//! never seen that import.

use strongroom_values::ids::{RequestId, Timestamp};

use super::users::ImportedUsers;
use crate::access::computer::Computer;
use crate::access::records::assignments::{AssignedBy, Assignment, EndCause};
use crate::access::records::imports::{ImportStatement, dated_users, in_effect};
use crate::access::records::machine_access::MachineAccess;
use crate::keys::sources::UNRECORDED;

/// Most statements about a computer. Redundant ones are dropped first, and then the oldest.
const STATEMENTS_MAX: usize = 32;

impl ImportStatement {
    fn as_row<'a>(&'a self, earlier: &'a [Self]) -> ImportedUsers<'a> {
        let Self { import: run, made_at, has_new_key, .. } = *self;
        ImportedUsers { users: &self.users, run, made_at, has_new_key, earlier }
    }

    /// Whether `others` name the same users for an older key and for a newer one.
    fn is_enclosed_by<'a>(&self, others: impl Iterator<Item = &'a Self> + Clone) -> bool {
        let mut dates = others.filter(|other| other.users == self.users).filter_map(|other| other.made_at);
        self.made_at.is_some_and(|date| dates.clone().any(|at| at < date) && dates.any(|at| at > date))
    }

    /// Whether a replay would need this statement after newer imports are undone: it overrules earlier imports, or the
    /// previous key has other users.
    fn is_needed_for_replay(&self, statements: &[Self]) -> bool {
        // Overruled statements are included, because they count again after an undo.
        let with_users =
            statements.iter().filter(|other| !other.users.is_empty() || other.is_of_forgotten_person());
        let older = with_users.filter(|other| other.made_at.is_some() && other.made_at < self.made_at);
        self.overrules
            || older.max_by_key(|other| other.made_at).is_none_or(|other| other.users != self.users)
    }
}

impl Computer {
    /// Applies a row of an import to the assignments, and stores it for later replays.
    pub(crate) fn apply_statement(&mut self, new: ImportStatement) {
        // Importing the same file again gives the same ID. If another import came in between, the file counts as new.
        if self.imports.last().is_some_and(|last| last.import != new.import) && new.overrules {
            self.imports.retain(|old| old.import != new.import);
        }
        let mut same_import = self.imports.iter().rev().take_while(|old| old.import == new.import);
        let is_known = same_import.any(|old| new.users.is_empty() || old.says_the_same(&new));
        let replays = new.overrules && !new.users.is_empty();
        if !replays {
            let statements = std::mem::take(&mut self.imports);
            let earlier = in_effect(&statements);
            self.apply_import_row(new.as_row(earlier), new.at);
            self.imports = statements;
        }
        if !is_known {
            let now = new.at;
            self.drop_repetition(&new);
            self.imports.push(new);
            self.bound_statements();
            if replays {
                self.replay_imports(now);
                self.closed_keys.retain(|closed| !closed.by_import);
            }
        }
        self.begin_after_other_owners();
    }

    /// Removes the statements of `import`, and rebuilds the imported assignments. The caller must then [recompute the
    /// closed keys](Self::recompute_closed_keys).
    pub(crate) fn undo_import(&mut self, import: RequestId, now: Timestamp) {
        let had_users = self.imports.iter().any(|old| old.import == import && !old.users.is_empty())
            || self.has_user_of(import);
        self.imports.retain(|old| old.import != import);
        if had_users {
            self.replay_imports(now);
            self.begin_after_other_owners();
        }
    }

    /// Ends the assignments that imports replaced while the computer was retired.
    pub(crate) fn end_replaced_users(&mut self, now: Timestamp) {
        let replaced = Vec::from_iter(self.current().filter(|old| old.is_replaced()).cloned());
        // A row with a newer key may have made a second assignment for the same user. The second takes over the start
        // of the first, unless somebody else had the computer in between.
        for old in &replaced {
            let came_between = |other: &Assignment| {
                other.source.is_import()
                    && other.user != old.user
                    && other.end.is_none_or(|(at, _)| at > old.rights_from.max(other.rights_from))
            };
            let is_second = |new: &&mut Assignment| {
                new.user == old.user && new.source.is_import() && new.is_still_named && new.end.is_none()
            };
            if !self.has_forgotten_person()
                && !self.assignments.iter().any(came_between)
                && let Some(new) = self.assignments.iter_mut().find(is_second)
            {
                (new.first, new.rights_from) =
                    (new.first.min(old.first), new.rights_from.min(old.rights_from));
                self.assignments.retain(|other| other != old);
                self.begin_after_other_owners();
            }
        }
        self.end(now, EndCause::NewerImport, Assignment::is_replaced);
    }

    /// Builds the assignments that the statements alone would make. `inspect` is called with the result after each
    /// statement. That result also has the statements so far.
    pub fn replayed(&self, mut inspect: impl FnMut(&MachineAccess)) -> MachineAccess {
        let mut replayed =
            MachineAccess { new_volume_at: self.new_volume_at, ..MachineAccess::none(self.machine.clone()) };
        let statements = in_effect(&self.imports);
        for (place, statement) in statements.iter().enumerate() {
            replayed.apply_import_row(statement.as_row(&statements[..place]), statement.at);
            replayed.imports.push(statement.clone());
            inspect(&replayed);
        }
        replayed
    }

    /// Rebuilds the imported assignments from the statements. An assignment that something other than an import has
    /// ended stays ended.
    fn replay_imports(&mut self, now: Timestamp) {
        let mut replayed = self.replayed(|_| ());
        for new in replayed.assignments.iter_mut().filter(|new| new.end.is_none()) {
            new.end = self.inherited_end(new);
        }
        let removed = self.assignments.iter().filter(|old| old.source.is_import() && old.is_removed());
        for old in removed {
            if let Some(new) = replayed.assignments.iter_mut().rfind(|new| new.user == old.user) {
                (new.end, new.is_still_named) = (old.end, true);
            }
        }
        let is_replayed = |old: &Assignment| replayed.assignments.iter().any(|new| new.user == old.user);
        self.assignments.retain(|old| !old.source.is_import() || !is_replayed(old));
        for old in self
            .assignments
            .iter_mut()
            .filter(|old| old.source.is_import() && old.ended_by_officer().is_none())
        {
            old.end = Some((old.end.map_or(now, |(at, _)| at), EndCause::Undone));
            (old.source, old.is_still_named) =
                (AssignedBy::Import { run: UNRECORDED, is_dated: false }, false);
        }
        self.assignments.extend(replayed.assignments);
    }
}

impl MachineAccess {
    /// Stores statements for what was known before the computer's first recorded import: that it existed, and its
    /// imported users. No undo removes these.
    pub(crate) fn note_state_before_imports(&mut self, first_seen: Timestamp) {
        let base = ImportStatement::without_users(UNRECORDED, first_seen, None);
        let imported = self.current().filter(|assignment| assignment.source.is_import());
        let users = imported.map(|assignment| ImportStatement {
            at: assignment.rights_from,
            users: vec![assignment.user.clone()],
            ..base.clone()
        });
        let earlier: Vec<_> = users.chain([base.clone()]).take(STATEMENTS_MAX / 2).collect();
        self.imports.extend(earlier);
        self.bound_statements();
    }

    /// Drops the statements beyond their limit, those first that say least.
    pub fn bound_statements(&mut self) {
        while self.imports.len() > STATEMENTS_MAX {
            // Many keys of one owner must not push out the only trace of the previous owner. An undo removes a whole
            // import, so it is safest to drop a statement that lies between two others of the same import.
            let statements = &self.imports;
            let is_redundant_in_import = |row: &ImportStatement| {
                row.is_enclosed_by(statements.iter().filter(|other| other.import == row.import))
            };
            let is_redundant = |row: &ImportStatement| {
                !row.is_of_forgotten_person()
                    && row.is_enclosed_by(statements.iter())
                    && !row.is_needed_for_replay(statements)
            };
            let needless = statements
                .iter()
                .position(is_redundant_in_import)
                .or_else(|| statements.iter().position(is_redundant));
            let place = needless.or_else(|| statements.iter().position(|row| !row.is_of_forgotten_person()));
            self.imports.remove(place.unwrap_or(0));
        }
    }

    /// If a user got the computer back, moves the start of their assignment to the time of the return. Otherwise they
    /// would get the keys of the owner in between.
    fn begin_after_other_owners(&mut self) {
        let dated: Vec<_> = dated_users(&self.imports).collect();
        for assignment in self
            .assignments
            .iter_mut()
            .filter(|assignment| assignment.end.is_none() && assignment.starts_at_key_date())
        {
            let user = &assignment.user;
            let times = |is_named: bool| {
                let rows = dated.iter().filter(move |(_, users)| users.contains(user) == is_named);
                rows.map(|(at, _)| *at)
            };
            let Some(last) = times(true).max() else { continue };
            let between = times(false).filter(|at| assignment.first < *at && *at < last).max();
            let returned_at = between.and_then(|between| times(true).filter(|at| *at > between).min());
            assignment.first = returned_at.unwrap_or(assignment.first);
        }
    }

    /// The end that a replayed assignment inherits from the existing assignments of the same user.
    fn inherited_end(&self, new: &Assignment) -> Option<(Timestamp, EndCause)> {
        let of_user = || self.assignments.iter().filter(|old| old.user == new.user && !old.is_undone());
        let still_counts = |old: &Assignment| match old.source {
            AssignedBy::Import { run, .. } => old.end.is_none() && self.is_named_by(run),
            _ => false,
        };
        if of_user().any(still_counts) {
            return None;
        }
        of_user().filter(|old| old.source.is_import() || old.ended_by_officer().is_some()).find_map(|old| {
            old.end.filter(|(at, cause)| {
                let is_the_same = old.is_still_named || old.rights_from == new.rights_from;
                *cause != EndCause::NewerImport && (is_the_same || *at >= new.rights_from)
            })
        })
    }
}
