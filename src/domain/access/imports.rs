//! What imports have said about the users of a machine. An undo removes the statements of one import and replays the
//! others. The result is the same as if the cluster had never seen that import.

use serde::{Deserialize, Serialize};

use super::MachineAccess;
use super::assignments::{AssignedBy, Assignment, EndCause, ImportedUsers};
use super::rights::Rights;
use crate::keys::sources::UNRECORDED;
use crate::values::ids::{RequestId, Timestamp, UserName};

/// Most statements about a machine. Redundant ones are dropped first, and then the oldest.
const STATEMENTS_MAX: usize = 32;
/// The id for a statement about a forgotten person. It names nobody, and only keeps a time at which that person had the
/// machine.
pub(super) const FORGOTTEN: RequestId = RequestId(uuid::Uuid::max());

/// What one row of an import said about the users of a machine.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImportStatement {
    /// The import.
    pub import: RequestId,
    /// When it was said.
    pub at: Timestamp,
    /// The users; none if the import only named the machine.
    pub users: Vec<UserName>,
    /// When the key in the row was made.
    pub made_at: Option<Timestamp>,
    /// The row had a key that was not stored before.
    pub has_new_key: bool,
    /// It overrules the statements of earlier imports.
    pub overrules: bool,
}

impl ImportStatement {
    pub(super) fn without_users(import: RequestId, at: Timestamp, made_at: Option<Timestamp>) -> Self {
        Self { import, at, users: Vec::new(), made_at, has_new_key: false, overrules: false }
    }

    fn is_of_forgotten_person(&self) -> bool {
        self.import == FORGOTTEN
    }

    fn row<'a>(&'a self, earlier: Option<&'a [Self]>) -> ImportedUsers<'a> {
        let Self { import: run, made_at, has_new_key, .. } = *self;
        ImportedUsers { users: &self.users, run, made_at, has_new_key, earlier }
    }

    pub(super) fn says_the_same(&self, other: &Self) -> bool {
        (&self.users, self.is_of_forgotten_person()) == (&other.users, other.is_of_forgotten_person())
            && (self.users.is_empty() || self.made_at == other.made_at)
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

/// The statements since the last import that overrules.
pub(super) fn in_effect(all: &[ImportStatement]) -> &[ImportStatement] {
    let overruling = all.iter().rfind(|own| own.overrules && !own.users.is_empty());
    let first = overruling.and_then(|last| all.iter().position(|own| own.import == last.import));
    &all[first.unwrap_or(0)..]
}

/// The date and the users of each statement in effect that has both. A forgotten person gives a date without users.
pub(super) fn dated_users(all: &[ImportStatement]) -> impl Iterator<Item = (Timestamp, &[UserName])> {
    let forgotten = all.iter().filter(|own| own.is_of_forgotten_person());
    let named = in_effect(all).iter().filter(|own| !own.users.is_empty());
    forgotten.chain(named).filter_map(|own| Some((own.made_at?, &own.users[..])))
}

impl Rights {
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
            let earlier = (!self.is_by_name).then(|| in_effect(&statements));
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
            || (!self.is_by_name && self.has_user_of(import));
        self.imports.retain(|old| old.import != import);
        if had_users {
            self.replay_imports(now);
            self.begin_after_other_owners();
        }
    }

    /// Ends the assignments that imports have replaced during a retirement.
    pub(super) fn end_replaced_users(&mut self, now: Timestamp) {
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
    pub(super) fn replayed(&self, mut look: impl FnMut(&MachineAccess)) -> MachineAccess {
        let mut replayed =
            MachineAccess { new_volume_at: self.new_volume_at, ..MachineAccess::none(self.machine.clone()) };
        let statements = in_effect(&self.imports);
        for (place, own) in statements.iter().enumerate() {
            let earlier = (!self.is_by_name).then(|| &statements[..place]);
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
        for old in removed.filter(|_| !self.is_by_name) {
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
    /// Whether `import` has named the machine.
    pub fn is_named_by(&self, import: RequestId) -> bool {
        self.imports.iter().any(|old| old.import == import)
    }

    /// Whether `import` is the last that has named a current user. Its statement may have made room for others.
    #[doc(hidden)]
    pub fn has_user_of(&self, import: RequestId) -> bool {
        self.current().any(|own| matches!(own.source, AssignedBy::Import { run, .. } if run == import))
    }

    /// The import of each statement about the machine.
    pub(crate) fn named_by(&self) -> impl Iterator<Item = RequestId> {
        self.imports.iter().filter(|own| !own.is_of_forgotten_person()).map(|own| own.import)
    }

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

    pub(super) fn bound_statements(&mut self) {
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

    /// Removes every trace of the person with these `names`. Only the times at which they had the machine stay, without
    /// a name.
    pub(super) fn forget(&mut self, names: &[UserName], is_by_name: bool) {
        let own = self.assignments.iter().filter(|own| names.contains(&own.user) && !own.is_undone());
        let dated =
            dated_users(&self.imports).filter(|(_, users)| users.iter().any(|user| names.contains(user)));
        // The times are kept even if the person shared the machine: the import that named the other user may still be
        // undone.
        let times: Vec<_> = own.map(|own| own.first).chain(dated.map(|(at, _)| at)).collect();
        self.assignments.retain(|own| !names.contains(&own.user));
        self.forget_statements(names, is_by_name);
        for at in times.iter().min().into_iter().chain(times.iter().max()) {
            let sign = ImportStatement::without_users(FORGOTTEN, Timestamp(0), Some(*at));
            if !self.imports.contains(&sign) {
                self.imports.insert(0, sign);
            }
        }
        self.bound_statements();
    }

    fn forget_statements(&mut self, names: &[UserName], is_by_name: bool) {
        let last = self.imports.iter().rfind(|own| own.users.iter().any(|user| names.contains(user)));
        let Some(last) = last.map(|last| last.import) else { return };
        // The statements will no longer show the change of owner that closed these keys.
        for closed in &mut self.closed_keys {
            (closed.at, closed.by_import) = (Timestamp(0), false);
        }
        // Neither a replay nor the row of an older key may bring back those whom the person had replaced.
        if !is_by_name {
            let users = self.imports.iter_mut().flat_map(|own| &mut own.users);
            return users.filter(|user| names.contains(user)).for_each(|user| *user = UserName::forgotten());
        }
        let mut is_earlier = true;
        for statement in &mut self.imports {
            is_earlier &= statement.import != last;
            statement.users.retain(|user| !is_earlier && !names.contains(user));
        }
    }

    pub(crate) fn has_forgotten_person(&self) -> bool {
        self.imports.iter().any(ImportStatement::is_of_forgotten_person)
    }

    /// Whether an assignment or a statement has one of `names`.
    pub fn mentions(&self, names: &[UserName]) -> bool {
        let imported = self.imports.iter().flat_map(|own| &own.users);
        self.assignments.iter().map(|own| &own.user).chain(imported).any(|user| names.contains(user))
    }
}
