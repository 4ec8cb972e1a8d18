//! What imports have said about the users of a machine. An undo removes the statements of one import and replays the
//! others. The result is the same as if the cluster had never seen that import.

use super::users::ImportedUsers;
use crate::access::computer::Computer;
use crate::access::records::assignments::{AssignedBy, Assignment, EndCause};
use crate::access::records::imports::{ImportStatement, dated_users, in_effect};
use crate::access::records::machine_access::MachineAccess;
use crate::keys::sources::UNRECORDED;
use crate::values::ids::{RequestId, Timestamp};

/// Most statements about a machine. Redundant ones are dropped first, and then the oldest.
const STATEMENTS_MAX: usize = 32;

impl ImportStatement {
    fn row<'a>(&'a self, earlier: Option<&'a [Self]>) -> ImportedUsers<'a> {
        let Self { import: run, made_at, has_new_key, .. } = *self;
        ImportedUsers { users: &self.users, run, made_at, has_new_key, earlier }
    }

    /// Whether `others` name the same users for an older key and for a newer one.
    fn is_enclosed_by<'a>(&self, others: impl Iterator<Item = &'a Self> + Clone) -> bool {
        let mut dates = others.filter(|other| other.users == self.users).filter_map(|other| other.made_at);
        self.made_at.is_some_and(|own| dates.clone().any(|at| at < own) && dates.any(|at| at > own))
    }

    /// Whether a replay needs it after newer imports are undone: it overrules, or the previous key has other users.
    fn is_needed_for_replay(&self, all: &[Self]) -> bool {
        // Overruled statements count again after an undo.
        let signs = all.iter().filter(|other| !other.users.is_empty() || other.is_of_forgotten_person());
        let older = signs.filter(|other| other.made_at.is_some() && other.made_at < self.made_at);
        self.overrules
            || older.max_by_key(|other| other.made_at).is_none_or(|other| other.users != self.users)
    }
}

impl Computer {
    /// Applies a row of an import to the assignments, and stores it for later replays.
    pub(crate) fn apply_statement(&mut self, new: ImportStatement) {
        // The same file has the same id. If another import came between, the file counts as new.
        if self.imports.last().is_some_and(|last| last.import != new.import) && new.overrules {
            self.imports.retain(|old| old.import != new.import);
        }
        let mut own = self.imports.iter().rev().take_while(|old| old.import == new.import);
        let is_known = own.any(|old| new.users.is_empty() || old.says_the_same(&new));
        let replays = new.overrules && !new.users.is_empty();
        if !replays {
            let statements = std::mem::take(&mut self.imports);
            let earlier = (!self.is_level_12).then(|| in_effect(&statements));
            self.apply_import_row(new.row(earlier), new.at);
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

    /// Forgets what `import` has said. The caller must then [recompute the closed keys](Self::recompute_closed_keys).
    pub(crate) fn undo_import(&mut self, import: RequestId, now: Timestamp) {
        let had_users = self.imports.iter().any(|old| old.import == import && !old.users.is_empty())
            || (!self.is_level_12 && self.has_user_of(import));
        self.imports.retain(|old| old.import != import);
        if had_users {
            self.replay_imports(now);
            self.begin_after_other_owners();
        }
    }

    /// Ends the assignments that imports have replaced during a retirement.
    pub(crate) fn end_replaced_users(&mut self, now: Timestamp) {
        let replaced = Vec::from_iter(self.current().filter(|old| old.is_replaced()).cloned());
        // A newer key of the same user has made a second assignment. It gets the start of the first, if nobody came between.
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
                self.assignments.retain(|own| own != old);
                self.begin_after_other_owners();
            }
        }
        self.end(now, EndCause::NewerImport, Assignment::is_replaced);
    }

    /// The assignments that the statements alone make. `look` sees them after each statement, and from level 13 on the
    /// statements so far.
    pub(crate) fn replayed(&self, mut look: impl FnMut(&MachineAccess)) -> MachineAccess {
        let mut replayed =
            MachineAccess { new_volume_at: self.new_volume_at, ..MachineAccess::none(self.machine.clone()) };
        let statements = in_effect(&self.imports);
        for (place, own) in statements.iter().enumerate() {
            let earlier = (!self.is_level_12).then(|| &statements[..place]);
            replayed.apply_import_row(own.row(earlier), own.at);
            replayed.imports.extend(earlier.map(|_| own.clone()));
            look(&replayed);
        }
        replayed
    }

    /// Rebuilds the imported assignments from the statements. An assignment that ended for another cause stays ended.
    fn replay_imports(&mut self, now: Timestamp) {
        let mut replayed = self.replayed(|_| ());
        for new in replayed.assignments.iter_mut().filter(|new| new.end.is_none()) {
            new.end = self.inherited_end(new);
        }
        let removed = self.assignments.iter().filter(|old| old.source.is_import() && old.is_removed());
        for old in removed.filter(|_| !self.is_level_12) {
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
    /// Notes that the machine was known before its first recorded import, with the users that it has now.
    pub(crate) fn note_state_before_imports(&mut self, first_seen: Timestamp) {
        let none = ImportStatement::without_users(UNRECORDED, first_seen, None);
        let imported = self.current().filter(|own| own.source.is_import());
        let users = imported.map(|own| ImportStatement {
            at: own.rights_from,
            users: vec![own.user.clone()],
            ..none.clone()
        });
        let earlier: Vec<_> = users.chain([none.clone()]).take(STATEMENTS_MAX / 2).collect();
        self.imports.extend(earlier);
        self.bound_statements();
    }

    pub(crate) fn bound_statements(&mut self) {
        while self.imports.len() > STATEMENTS_MAX {
            // Many keys of one owner must not push out the only sign of the previous owner. An undo removes a whole
            // import, so it is safest to drop a statement whose neighbours are in the same import.
            let all = &self.imports;
            let in_its_import = |own: &ImportStatement| {
                own.is_enclosed_by(all.iter().filter(|other| other.import == own.import))
            };
            let in_all = |own: &ImportStatement| {
                !own.is_of_forgotten_person()
                    && own.is_enclosed_by(all.iter())
                    && !own.is_needed_for_replay(all)
            };
            let needless = all.iter().position(in_its_import).or_else(|| all.iter().position(in_all));
            let place = needless.or_else(|| all.iter().position(|own| !own.is_of_forgotten_person()));
            self.imports.remove(place.unwrap_or(0));
        }
    }

    /// If a user got the machine back, moves the start of their assignment behind the owner in between. They must not
    /// get that owner's keys.
    fn begin_after_other_owners(&mut self) {
        let dated: Vec<_> = dated_users(&self.imports).collect();
        for own in self.assignments.iter_mut().filter(|own| own.end.is_none() && own.starts_at_key_date()) {
            let user = &own.user;
            let times = |is_named: bool| {
                let rows = dated.iter().filter(move |(_, users)| users.contains(user) == is_named);
                rows.map(|(at, _)| *at)
            };
            let Some(last) = times(true).max() else { continue };
            let between = times(false).filter(|at| own.first < *at && *at < last).max();
            let back = between.and_then(|between| times(true).filter(|at| *at > between).min());
            own.first = back.unwrap_or(own.first);
        }
    }

    /// The end that a replayed assignment inherits from those of its user.
    fn inherited_end(&self, new: &Assignment) -> Option<(Timestamp, EndCause)> {
        let same = || self.assignments.iter().filter(|old| old.user == new.user && !old.is_undone());
        let still_counts = |old: &Assignment| match old.source {
            AssignedBy::Import { run, .. } => old.end.is_none() && self.is_named_by(run),
            _ => false,
        };
        if same().any(still_counts) {
            return None;
        }
        same().filter(|old| old.source.is_import() || old.ended_by_officer().is_some()).find_map(|old| {
            old.end.filter(|(at, cause)| {
                let is_the_same = old.is_still_named || old.rights_from == new.rights_from;
                *cause != EndCause::NewerImport && (is_the_same || *at >= new.rights_from)
            })
        })
    }
}
