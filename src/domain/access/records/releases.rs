//! The times at which people's names were *released*, as when an officer frees a leaver's name for its next holder.
//!
//! The time is stored because an assignment that had ended before the release may come back later.
//! `access::updates::officer::releases` then applies the release to that computer.

use serde::{Deserialize, Serialize};
use strongroom_values::ids::{Timestamp, UserName};

use super::assignments::Assignment;
use crate::state::decision::Decision;
use crate::state::features::FeatureLevelRecord;
use crate::state::keyed::KeyedRow as _;
use crate::state::rows::ONLY_ROW;
use crate::state::{Rows, RowsExt as _, State, StateError};

// The kinds of `Decision` row about a name.
const RELEASED: u64 = 12;
const FORMER_USER: u64 = 13;
const ERASED: u64 = 17;
/// One row for each release or erasure, with its time at the end of the row key.
const FREED: u64 = 18;
/// The leaver was rehired, which ends every earlier release of the name.
const REHIRED: u64 = 25;

/// How the cluster has found a release that it had not stored. Each value is a further kind of [`Decision`].
#[derive(Debug, Clone, Copy)]
pub enum FoundBy {
    /// In the data of a lost history.
    Salvage = 14,
    /// In the audit trail of 0.2.0.
    Upgrade = 15,
}

fn row_key(kind: u64, name: &UserName) -> [u8; 32] {
    Decision::key_of_kind(kind).text(&name.folded()).sha256()
}

/// A hash of a person's name, by which its releases are found without storing the name.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct NameDigest(#[serde(with = "serde_bytes")] [u8; 32]);

impl NameDigest {
    /// The digest of `name`, ignoring case.
    pub fn of(name: &UserName) -> Self {
        Self(row_key(RELEASED, name))
    }

    /// The last release of the name, unless the person was rehired after it.
    pub(crate) fn released_at(self, rows: &dyn Rows) -> Result<Option<Timestamp>, StateError> {
        let Some(Decision { at }) = Decision::read(rows, &self.0)? else { return Ok(None) };
        Ok((self.rehired_at(rows)? <= Some(at)).then_some(at))
    }

    pub(crate) fn rehired_at(self, rows: &dyn Rows) -> Result<Option<Timestamp>, StateError> {
        Ok(Decision::read(rows, &self.row_key(REHIRED))?.map(|decision| decision.at))
    }

    /// Ends the release of this name, because the same account is in use again.
    pub(crate) fn note_rehired(self, state: &mut dyn State, at: Timestamp) {
        Decision { at }.put(state, &self.row_key(REHIRED));
    }

    /// Records that this user had a computer until the time `at`, and [may return](may_return).
    pub(crate) fn note_former_user(self, state: &mut dyn State, at: Timestamp) -> Result<(), StateError> {
        Decision::advance(state, &self.row_key(FORMER_USER), at).map(drop)
    }

    pub(crate) fn erased_at(self, rows: &dyn Rows) -> Result<Option<Timestamp>, StateError> {
        Ok(Decision::read(rows, &self.row_key(ERASED))?.map(|decision| decision.at))
    }

    /// The first known release or erasure of any kind after the time `after`.
    pub(crate) fn freed_after(
        self,
        rows: &dyn Rows,
        after: Timestamp,
    ) -> Result<Option<Timestamp>, StateError> {
        Ok(Decision::list(rows, &self.row_key(FREED), Some(&self.freed_key(after)), 1)?
            .pop()
            .map(|decision| decision.at))
    }

    fn freed_key(self, at: Timestamp) -> Vec<u8> {
        [&self.row_key(FREED)[..], &at.0.to_be_bytes()].concat()
    }

    fn row_key(self, kind: u64) -> [u8; 32] {
        Decision::key_of_kind(kind).bytes(&self.0).sha256()
    }
}

/// The last release of `name`. Names that were released together have the same time.
pub fn released_at(rows: &dyn Rows, name: &UserName) -> Result<Option<Timestamp>, StateError> {
    NameDigest::of(name).released_at(rows)
}

/// A time since which every release is known to be stored: when the cluster was created, or upgraded from 0.2.0 or earlier.
pub fn recorded_since(rows: &dyn Rows) -> Result<Timestamp, StateError> {
    Ok(rows.row::<FeatureLevelRecord>(ONLY_ROW)?.map(|level| level.raised_at).unwrap_or_default())
}

/// Stores that `names` were released at the time `at`. Returns whether that changed anything.
pub(crate) fn note(state: &mut dyn State, names: &[UserName], at: Timestamp) -> Result<bool, StateError> {
    let mut has_changed = false;
    for name in names {
        has_changed |= Decision::advance(state, &row_key(RELEASED, name), at)?;
    }
    if has_changed {
        note_freed(state, names, at);
    }
    Ok(has_changed)
}

/// Stores that `names` lost their holder at the time `at`, even if their assignments stay.
pub(crate) fn note_freed(state: &mut dyn State, names: &[UserName], at: Timestamp) {
    names.iter().for_each(|name| Decision { at }.put(state, &NameDigest::of(name).freed_key(at)));
}

/// Like `note`, for a release at the time `at` that an upgrade or a salvage finds only `now`.
pub fn note_late(
    state: &mut dyn State,
    names: &[UserName],
    at: Timestamp,
    (by, now): (FoundBy, Timestamp),
) -> Result<bool, StateError> {
    let has_changed = note(state, names, at)?;
    for name in names.iter().filter(|_| has_changed) {
        Decision { at: now }.put(state, &row_key(by as u64, name));
    }
    Ok(has_changed)
}

/// When a release of `name` was last [found late](note_late).
pub(crate) fn found_at(
    rows: &dyn Rows,
    by: FoundBy,
    name: &UserName,
) -> Result<Option<Timestamp>, StateError> {
    Ok(Decision::read(rows, &row_key(by as u64, name))?.map(|decision| decision.at))
}

/// Whether one of `names` has an assignment that ended in a reversible way, and the name was not released since.
///
/// # Errors
/// [`StateError`] if the storage fails.
pub fn may_return<'a>(
    rows: &dyn Rows,
    names: impl IntoIterator<Item = &'a UserName>,
) -> Result<bool, StateError> {
    for name in names.into_iter().map(NameDigest::of) {
        if Decision::read(rows, &name.row_key(FORMER_USER))?.map(|decision| decision.at)
            > name.released_at(rows)?
        {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Erases the fact that `names` had computers before the time `at`. No salvage brings it back.
pub(crate) fn forget(state: &mut dyn State, names: &[UserName], at: Timestamp) {
    note_freed(state, names, at);
    for name in names.iter().map(NameDigest::of) {
        Decision { at }.put(state, &name.row_key(ERASED));
        Decision::delete(state, &name.row_key(FORMER_USER));
    }
}

/// Records the users who [may return](may_return), skipping the assignments that are unchanged from `before`. No index
/// lists the user of an ended assignment, so an officer could not release such a name otherwise.
pub fn note_former_users(
    state: &mut dyn State,
    assignments: &[Assignment],
    before: &[Assignment],
) -> Result<(), StateError> {
    for (index, assignment) in assignments.iter().enumerate() {
        if let Some(at) = assignment.reversible_end()
            && before.get(index).is_none_or(|old| (old.end, &old.user) != (assignment.end, &assignment.user))
        {
            NameDigest::of(&assignment.user).note_former_user(state, at)?;
        }
    }
    Ok(())
}
