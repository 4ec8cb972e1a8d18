//! The assignments of one computer: finding them, ending them, and keeping their number within bounds.

use strongroom_values::ids::{KeyId, RequestId, Timestamp, UserName};
use strongroom_values::order::Order as _;

use super::ImportedRow;
use super::account::Account;
use super::assignments::{AssignedBy, Assignment, Assignments, End, TIES_MAX, Tie};
use crate::callers::reason::EndCause;

/// Most current assignments of a computer: enough for a shared PC. As many ended ones are kept.
const ASSIGNMENTS_MAX: usize = 320;

impl Assignments {
    /// Ends the current assignments that `should_end` selects.
    pub(crate) fn end(&mut self, at: Timestamp, cause: EndCause, should_end: impl Fn(&Assignment) -> bool) {
        self.current_mut().filter(|own| should_end(own)).for_each(|own| own.end = Some((at, cause)));
    }

    /// Ends all ties. The computer's users stay listed.
    pub(crate) fn end_ties(&mut self, at: Timestamp, cause: EndCause) {
        for own in self.current_mut() {
            own.days.clear();
            own.ties.iter_mut().for_each(|tie| tie.end = tie.end.or(Some((at, cause))));
        }
    }

    /// Ends the ties to `key` of the assignments that `is_selected`. An assignment ends with its last tie.
    pub(crate) fn end_key(
        &mut self,
        key: KeyId,
        end: End,
        import: Option<RequestId>,
        is_selected: impl Fn(&Assignment) -> bool,
    ) {
        let end = Some(end);
        for own in self.current_mut().filter(|own| own.holds(key) && is_selected(own)) {
            own.ties
                .iter_mut()
                .filter(|tie| tie.key == key)
                .for_each(|tie| (tie.end, tie.ended_by) = (end, import));
            if own.live_ties().next().is_none() {
                (own.end, own.ended_by) = (end, import);
            }
        }
    }

    /// Moves the ties of a key from its `old` ID to its `new` one.
    pub(crate) fn rename_key(&mut self, old: KeyId, new: KeyId) {
        self.iter_mut()
            .flat_map(|own| &mut own.ties)
            .filter(|tie| tie.key == old)
            .for_each(|tie| tie.key = new);
    }

    /// Takes back what `import` said. The users whom it had replaced come back as proposals: they may have lost the computer
    /// in another way since, which nothing would have recorded. The next import that names them with a key ties them again.
    pub(crate) fn undo(&mut self, import: RequestId, now: Timestamp) {
        for own in self.iter_mut() {
            own.ties.retain_mut(|tie| !tie.imports.undo(import));
            own.mentions.retain_mut(|mention| !mention.undo(import));
            if let AssignedBy::Import { imports, .. } = &mut own.source
                && imports.undo(import)
                && own.ended_by_officer().is_none()
            {
                (own.end, own.ended_by) = (Some((own.end.map_or(now, |(at, _)| at), EndCause::Undone)), None);
            }
        }
        // A tie that the import has contradicted would keep the next one from making it again.
        let imported = self.iter().filter(|own| own.source.is_import());
        let taken = Vec::from_iter(imported.flat_map(Assignment::live_ties).map(|tie| tie.key));
        for own in self.current_mut() {
            let is_contradicted = |tie: &Tie| {
                tie.ended_by == Some(import) && matches!(tie.end, Some((_, EndCause::NewerImport)))
            };
            own.ties.retain(|tie| !is_contradicted(tie) || taken.contains(&tie.key));
        }
        let has_successor = self.iter().any(|own| own.end.is_none() && own.source.is_import());
        for own in self.iter_mut().filter(|own| own.ended_by == Some(import) && !has_successor) {
            (own.end, own.ended_by, own.ties) = (None, None, Vec::new());
            // Otherwise the object's next key would be taken for their first.
            if let AssignedBy::Import { object, .. } = &mut own.source {
                *object = None;
            }
        }
    }

    /// Repeats the ends in `lost`, an assignment of a history that the cluster has lost. They apply to what the person had by
    /// then, and to what an import has repeated since.
    pub(crate) fn repeat_ends(&mut self, lost: &Assignment, now: Timestamp) {
        let (names, clamp) = (Vec::from_iter(lost.names().cloned()), |end: Option<End>| {
            end.map(|(at, cause)| (now.min(at), cause))
        });
        let is_known = self.iter().any(|own| own.is_called(&names) && own.first == lost.first);
        for own in self.current_mut().filter(|own| {
            own.is_called(&names) && (own.sid.is_none() || lost.sid.is_none() || own.sid == lost.sid)
        }) {
            let is_same = own.first == lost.first && own.source.kind() == lost.source.kind();
            let is_repeated =
                !is_known && own.source.is_import() && lost.ties.iter().any(|tie| own.holds(tie.key));
            // An officer's decision stands against the sign-ins since; any other end yields to them.
            let applies = match lost.ended_by_officer() {
                Some(at) => {
                    own.first <= at || own.source.is_import() || !(own.source.is_officer() || is_known)
                }
                None => is_repeated || (is_same && (own.last <= lost.last || lost.is_undone())),
            };
            if applies {
                // The time is this cluster's, because an earlier one would end the need for approval of the keys since.
                let end = lost.end.map(|(_, cause)| (now, cause));
                (own.end, own.is_resting) = (end, own.is_resting || lost.is_resting);
            }
            for tie in own.ties.iter_mut().filter(|_| is_same || is_repeated) {
                tie.end = tie.end.or(clamp(
                    lost.tie(tie.key)
                        .filter(|lost| is_repeated || tie.since <= lost.since)
                        .and_then(|lost| lost.end),
                ));
            }
        }
        // An end of another kind may not bar the person's return.
        for own in self.iter_mut().filter(|own| own.is_called(&names) && own.first == lost.first) {
            if lost.ended_by_officer().is_some() && own.end.is_some() && own.ended_by_officer().is_none() {
                (own.end, own.ended_by) = (lost.end.map(|(_, cause)| (now, cause)), None);
            }
        }
        // The cluster may have lost the assignment itself. Stored as ended, it keeps a source from making it again.
        if !is_known
            && lost.end.is_some()
            && !lost.is_undone()
            && (lost.ended_by_officer().is_some() || !lost.ties.is_empty())
        {
            self.push(Assignment { end: clamp(lost.end), ended_by: None, ..lost.clone() });
        }
    }

    /// Drops the assignments beyond the limits: first those without ties, and last those of an officer's decision.
    pub(crate) fn bound(&mut self) {
        for has_ended in [false, true] {
            let mut places =
                Vec::from_iter((0..self.len()).filter(|place| self[*place].end.is_some() == has_ended));
            if places.len() <= ASSIGNMENTS_MAX {
                continue;
            }
            places.order_by_key(|place| {
                let own = &self[*place];
                (own.source.is_officer() || own.ended_by_officer().is_some(), !own.ties.is_empty(), own.last)
            });
            places.truncate(places.len() - ASSIGNMENTS_MAX);
            places.sort_unstable();
            places.into_iter().rev().for_each(|place| drop(self.remove(place)));
        }
    }

    /// Gives the assignments under `old` that were made up to the time `until` the name `new`.
    pub(crate) fn rename_user(&mut self, old: &UserName, new: &UserName, until: Timestamp) {
        for own in self.iter_mut().filter(|own| own.first <= until) {
            own.other_names
                .iter_mut()
                .chain([&mut own.user])
                .filter(|name| *name == old)
                .for_each(|name| name.clone_from(new));
        }
    }

    pub(crate) fn current_mut(&mut self) -> impl Iterator<Item = &mut Assignment> {
        self.iter_mut().filter(|own| own.end.is_none())
    }

    /// Stores the end of the assignments that were made before their name's holder left.
    pub(super) fn end_if_left(&mut self, account: &Account) {
        for own in self.current_mut().filter(|own| account.is(own)) {
            own.end = account.left_since(own);
        }
    }

    /// The current assignment of `account` that `is_wanted`, with the names that the account has now. If there is none, `source`
    /// makes one.
    pub(super) fn current_or_new(
        &mut self,
        account: &Account,
        is_wanted: impl Fn(&Assignment) -> bool,
        source: &AssignedBy,
        now: Timestamp,
    ) -> &mut Assignment {
        let found = self.iter().position(|own| own.end.is_none() && is_wanted(own) && account.is(own));
        let place = found.unwrap_or_else(|| {
            self.push(Assignment::new(account.name().clone(), source.clone(), now));
            self.len() - 1
        });
        let own = &mut self[place];
        // A message with fewer names must not make the person harder to find.
        if account.stated.len() > own.other_names.len() {
            (own.user, own.other_names) =
                (account.name().clone(), account.stated[..account.stated.len() - 1].to_vec());
        }
        own.sid = own.sid.take().or_else(|| account.sid.clone());
        own
    }

    /// Reopens the assignment of `account` that an earlier row of the import has ended: a file may have one row for each user.
    /// Only the ties to the keys of `row` come back, because the earlier row may have given another key away.
    pub(super) fn take_back_end(&mut self, account: &Account, row: &ImportedRow<'_>) {
        for own in self.iter_mut().filter(|own| own.ended_by == Some(row.import) && account.is(own)) {
            // The row of another object says nothing about this one.
            let is_meant = own.source.is_object(row.object) || own.source.is_object(None);
            if is_meant && matches!(own.end, Some((_, EndCause::NewerImport))) {
                (own.end, own.ended_by) = (None, None);
                own.ties.retain(|tie| tie.end.is_some() || row.keys.iter().any(|(key, _)| *key == tie.key));
            }
        }
        for own in self.current_mut().filter(|own| own.source.has_import(row.import) && account.is(own)) {
            for tie in own.ties.iter_mut().filter(|tie| row.keys.iter().any(|(key, _)| *key == tie.key)) {
                if tie.ended_by == Some(row.import) && matches!(tie.end, Some((_, EndCause::NewerImport))) {
                    (tie.end, tie.ended_by) = (None, None);
                }
            }
        }
    }
}

impl Assignment {
    /// Adds `tie`, in place of any other to its key.
    pub(super) fn add_tie(&mut self, tie: Tie) {
        self.ties.retain(|old| old.key != tie.key);
        self.ties.push(tie);
        self.ties.drain(..self.ties.len().saturating_sub(TIES_MAX));
    }

    /// Records that the import of `row` has stated the person, and the ties to its keys.
    pub(super) fn note_import(&mut self, &ImportedRow { import, names_users, keys, .. }: &ImportedRow<'_>) {
        if let AssignedBy::Import { imports, .. } = &mut self.source
            && names_users
        {
            imports.add(import);
        }
        let repeated = self.ties.iter_mut().filter(|tie| keys.iter().any(|(key, _)| *key == tie.key));
        repeated.for_each(|tie| tie.imports.add(import));
    }
}
