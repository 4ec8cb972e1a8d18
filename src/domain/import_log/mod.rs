//! The record of each import. Every topic that an import changes notes that here, so that the change is counted,
//! limited and can be undone.
//!
//! | file | contents |
//! |---|---|
//! | `totals` | counts and audits what an import changes |
//! | `limit` | the daily limit on imports under two-person control |
//! | `undos` | whether an import is undone |

mod events;
pub mod limit;
pub mod totals;
pub mod undos;

use serde::{Deserialize, Serialize};
use strongroom_rows::StateError;
use strongroom_values::ids::{Identity, RequestId, Role, Timestamp};
use strongroom_values::refusal::Refusal;
use strongroom_values::tally::DAY_MS;

pub use self::events::ImportEvent;
use self::totals::ImportNotes;
use self::undos::forget_lost_undo;
use crate::context::Context;
use crate::state::rows::row;
use crate::state::{RowsExt as _, StateExt as _};

/// An import.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImportLog {
    /// Its id.
    pub id: RequestId,
    /// The importer.
    pub by: Identity,
    /// Its first command.
    pub began_at: Timestamp,
    /// The keys that it added.
    pub keys: u64,
    /// The machines about which it said something new.
    pub machines: u64,
    /// When it was undone.
    pub undone_at: Option<Timestamp>,
}

/// The outcome for one imported machine.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ImportOutcome {
    /// Something about the machine was new.
    Noted,
    /// Everything was known.
    KnownBefore,
    /// Refused; nothing was changed.
    Refused(Refusal),
}

/// Marks the command as part of an import, and logs the import if it is new. An undone import that runs again is new.
pub(crate) fn begin(context: &mut Context<'_>) -> Result<(), StateError> {
    let id = context.request;
    context.notes_mut::<ImportNotes>().import = Some(id);
    if log(context)?.is_none_or(|log| log.undone_at.is_some()) {
        context.state.put(&ImportLog {
            id,
            by: context.by().clone(),
            began_at: context.at,
            keys: 0,
            machines: 0,
            undone_at: None,
        });
        forget_lost_undo(context.state, id)?;
        context.audit(ImportEvent::ImportBegun { import: id });
    }
    Ok(())
}

/// Adds the keys and computers of this command to the totals of its import.
pub(crate) fn count(context: &mut Context<'_>, keys: usize, machines: usize) -> Result<(), StateError> {
    if let Some(log) = log(context)?.filter(|_| keys + machines > 0) {
        context.state.put(&ImportLog {
            keys: log.keys + keys as u64,
            machines: log.machines + machines as u64,
            ..log
        });
    }
    Ok(())
}

/// The record of the import that this command is a part of.
pub(crate) fn log(context: &Context<'_>) -> Result<Option<ImportLog>, StateError> {
    Ok(current(context).map(|id| context.state.row(&id.row_key())).transpose()?.flatten())
}

/// Whether the caller has the importer role and is not an enrolled device.
pub(crate) fn is_importer(context: &Context<'_>) -> bool {
    context.by().role == Role::Importer && context.source.device().is_none()
}

/// When the current import began, but at most a day ago, because an importer can reuse the ID of an old import.
pub(crate) fn began_at(context: &Context<'_>) -> Result<Timestamp, StateError> {
    let began = log(context)?.map_or(context.at, |log| log.began_at);
    Ok(began.max(Timestamp(context.at.0.saturating_sub(DAY_MS))))
}

/// The import that the command is part of, or undoes.
pub(crate) fn current(context: &Context<'_>) -> Option<RequestId> {
    context.notes::<ImportNotes>()?.import
}

row!(ImportLog, Import, |import| import.id.row_key());
