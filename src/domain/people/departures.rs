//! When a user name lost its holder. The rows are under a digest of the name, so they may outlast an erasure.

use strongroom_values::ids::{Timestamp, UserName};

use crate::state::decision::Decision;
use crate::state::keyed::KeyedRow as _;
use crate::state::{Rows, State, StateError};

// The kinds of `Decision` row about a name.
const LEFT: u64 = 12;
const ERASED: u64 = 17;
/// One row for each release or erasure, with its time at the end of the row key.
const FREED: u64 = 18;

/// The last time at which the holder of one of `names` left or was erased. No tie from before that time gives a key.
///
/// # Errors
/// [`StateError`] if the storage fails.
pub fn left_at<'a>(
    rows: &dyn Rows,
    names: impl IntoIterator<Item = &'a UserName>,
) -> Result<Option<Timestamp>, StateError> {
    let at = |key: [u8; 32]| Ok::<_, StateError>(Decision::read(rows, &key)?.map(|decision| decision.at));
    let mut keys = names.into_iter().map(left_key).flat_map(|left| [left, erased_key(&left)]);
    keys.try_fold(None, |last, key| Ok(last.max(at(key)?)))
}

/// Ends the ties that `names` had at the time `at`. Returns whether that changed anything.
///
/// # Errors
/// [`StateError`] if the storage fails.
pub fn note_left(state: &mut dyn State, names: &[UserName], at: Timestamp) -> Result<bool, StateError> {
    names.iter().try_fold(false, |has_changed, name| {
        Ok(Decision::advance(state, &left_key(name), at)? || has_changed)
    })
}

/// Stores that `names` were erased at the time `at`. Their ended assignments are erased too, so nothing else keeps a source from
/// tying them again.
pub(crate) fn note_erased(state: &mut dyn State, names: &[UserName], at: Timestamp) {
    note_freed(state, names, at);
    names.iter().for_each(|name| Decision { at }.put(state, &erased_key(&left_key(name))));
}

/// Stores that `names` became free for other accounts at the time `at`.
pub fn note_freed(state: &mut dyn State, names: &[UserName], at: Timestamp) {
    names.iter().for_each(|name| Decision { at }.put(state, &freed_key(name, at)));
}

/// When `name` first became free after the time `after`.
pub(crate) fn freed_after(
    rows: &dyn Rows,
    name: &UserName,
    after: Timestamp,
) -> Result<Option<Timestamp>, StateError> {
    let key = freed_key(name, after);
    Ok(Decision::list(rows, &key[..32], Some(&key), 1)?.pop().map(|decision| decision.at))
}

fn left_key(name: &UserName) -> [u8; 32] {
    Decision::key_of_kind(LEFT).text(&name.folded()).sha256()
}

fn erased_key(left_key: &[u8; 32]) -> [u8; 32] {
    Decision::key_of_kind(ERASED).bytes(left_key).sha256()
}

fn freed_key(name: &UserName, at: Timestamp) -> Vec<u8> {
    [&Decision::key_of_kind(FREED).bytes(&left_key(name)).sha256()[..], &at.0.to_be_bytes()].concat()
}
