//! Reads a [loaded](crate::loaded) state and the log behind it as today's, whichever release has written them. Only memory changes.

use bytes::Bytes;
use strongroom_domain::state::Rows;
use strongroom_domain::state::features::FeatureLevel;
use strongroom_store::StoreError;
use strongroom_store::format::Payload;
use strongroom_store::transaction::Transaction;
use strongroom_store::view::View;
use strongroom_values::ids::{LogPosition, Timestamp};

use crate::OldEntry;
use crate::levels::{Converted, raise_level, stored_level};

/// Whether `rows` have the feature level of an earlier release.
fn are_old(rows: &dyn Rows) -> Result<bool, StoreError> {
    Ok(stored_level(rows)?.is_some_and(|level| level < FeatureLevel::FIRST))
}

/// The rows of `view` in today's format, for reading.
pub fn readable(view: &View) -> Result<Box<dyn Rows + Send>, StoreError> {
    // A transaction remembers every row that it has read, so it is used only where it is needed.
    Ok(if are_old(view)? { Box::new(converted(view)?) } else { Box::new(view.clone()) })
}

/// The rows of `view` in today's format, for further changes.
pub fn converted(view: &View) -> Result<Transaction, StoreError> {
    Ok(converted_and_counted(view)?.0)
}

/// As [`converted`], with what has become of the assignments.
pub(crate) fn converted_and_counted(view: &View) -> Result<(Transaction, Converted), StoreError> {
    let mut state = Transaction::over(view.clone());
    // The earliest time dates the conversion directly after the last command. With the time of day, a right that the
    // conversion ends would seem to have ended just now, and a salvage would also end one that was given since.
    let counts = raise_level(&mut state, Timestamp(0), view.position().unwrap_or_default())?;
    Ok((state, counts))
}

/// Makes the changes of the log entries behind a state.
#[derive(Debug)]
pub struct Replay {
    /// The feature level that the next entry was written at.
    pub(crate) level: FeatureLevel,
}

impl Replay {
    /// For the entries behind `view`, which is not [converted] yet.
    pub fn behind(view: &View) -> Self {
        // Every old cluster has begun at level 1.
        Self { level: stored_level(view).ok().flatten().unwrap_or(FeatureLevel(1)) }
    }

    /// Makes the changes of an entry in `state`, which is [converted].
    ///
    /// # Errors
    /// [`StoreError::Entry`] if it does not decode; [`StoreError::State`] if `state` cannot be read.
    pub fn include(
        &mut self,
        state: &mut Transaction,
        position: LogPosition,
        record: &Bytes,
    ) -> Result<(), StoreError> {
        if let Some(old) = OldEntry::of(position, record) {
            return old.execute(state, &mut self.level);
        }
        if let Payload::Decision(decision) = Payload::of_entry(position, record)? {
            state.include(&decision);
        }
        Ok(())
    }
}
