pub mod limit;
pub mod totals;
pub mod undos;

use serde::{Deserialize, Serialize};
use strongroom_rows::StateError;
use strongroom_values::ids::{Identity, RequestId, Role, Timestamp};
use strongroom_values::refusal::Refusal;
use strongroom_values::tally::DAY_MS;

use crate::context::Context;
use crate::state::keyed::KeyedRow as _;
use crate::state::rows::row;
use crate::state::{RowsExt as _, StateExt as _};
use crate::trail::AuditEvent;
use self::undos::forget_lost_undo;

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

row!(ImportLog, Import, |import| import.id.row_key());

/// Marks the command as part of an import, and logs the import if it is new. An undone import that runs again is new.
pub(crate) fn begin(context: &mut Context<'_>) -> Result<(), StateError> {
    let id = context.command.request;
    context.import = Some(id);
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
        context.audit(AuditEvent::ImportBegun { import: id });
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
    Ok(context.import.map(|id| context.state.row(&id.row_key())).transpose()?.flatten())
}

/// Whether the caller has the importer role and is not an enrolled device.
pub(crate) fn is_importer(context: &Context<'_>) -> bool {
    context.by().role == Role::Importer && context.command.source.device().is_none()
}

/// When the current import began, but at most a day ago, because an importer can reuse the ID of an old import.
pub(crate) fn began_at(context: &Context<'_>) -> Result<Timestamp, StateError> {
    let began = log(context)?.map_or(context.at, |log| log.began_at);
    Ok(began.max(Timestamp(context.at.0.saturating_sub(DAY_MS))))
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
