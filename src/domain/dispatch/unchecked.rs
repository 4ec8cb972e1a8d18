//! Changes that no caller can ask for. They are for data that was decided elsewhere, and skip the checks of a command.

use strongroom_values::ids::{Identity, LogPosition, RequestId, Role, Timestamp};

use super::{Action, Command};
use crate::approvals::switch::Control;
use crate::audit::Event;
use crate::callers::source::Source;
use crate::cluster::ClusterRecord;
use crate::computers::Access;
use crate::computers::edit::AccessEdit;
use crate::context::ApplyError;
use crate::imports::preview::{self, ForeseenRow};
use crate::reveals::{Reveal, record};
use crate::salvage;
use crate::salvage::keys::SalvagedKey;
use crate::state::keyed::KeyedRow;
use crate::state::rows::ONLY_ROW;
use crate::state::{Rows, RowsExt as _, State, StateError};

/// Records that the caller of `command` was shown the key of `reveal`, and makes its rotation due. The caller gains
/// nothing by that: a retry of the request is decided like a new one.
///
/// Returns `false` and changes nothing if the key cannot have been shown, or if that is on record already.
///
/// # Errors
/// [`StateError`] if the storage fails; the same holds for all functions below.
pub fn record_as_shown(
    state: &mut dyn State,
    position: LogPosition,
    command: &Command,
    reveal: &Reveal,
) -> Result<bool, StateError> {
    let mut context = command.context(state, position)?;
    let page = if let Action::RevealMany(page) = &command.action { Some(page) } else { None };
    let is_recorded = record::record_as_shown(&mut context, reveal, page)?;
    if is_recorded {
        context.end();
    }
    Ok(is_recorded)
}

/// Adds `event` to the audit trail, with the caller and the time of `command`.
pub fn audit(
    state: &mut dyn State,
    position: LogPosition,
    command: &Command,
    event: impl Event,
) -> Result<(), StateError> {
    let mut context = command.context(state, position)?;
    context.audit(event);
    context.end();
    Ok(())
}

/// Salvages a key that `command` has brought, under the computer that it is sealed for, even if that computer is full.
/// The key must be [missing](crate::salvage::keys::missing).
pub fn keep_key(
    state: &mut dyn State,
    position: LogPosition,
    command: &Command,
    key: &SalvagedKey,
) -> Result<(), StateError> {
    // The sender of the key must not become a device of the computer.
    let command = of_node(state, Source::new(command.source.node, ""), command.at)?;
    let mut context = command.context(state, position)?;
    salvage::keys::keep_in_any_case(&mut context, key)?;
    context.end();
    Ok(())
}

/// Stores `access`, together with the rows that follow from it, as a change at the time `at` would. Nothing is audited.
pub fn store_access(
    state: &mut dyn State,
    (at, position): (Timestamp, LogPosition),
    access: Access,
) -> Result<(), StateError> {
    let command = of_node(state, Source::new(0, ""), at)?;
    let mut context = command.context(state, position)?;
    let mut edit = AccessEdit::without_caller(&context, &access.machine)?;
    edit.access = access;
    edit.finish(&mut context)?;
    debug_assert_eq!(context.heads, context.heads_before);
    Ok(())
}

/// A command of the node in `source`. It only lends its identity and its time, and is never applied.
pub fn of_node(rows: &dyn Rows, source: Source, at: Timestamp) -> Result<Command, StateError> {
    let cluster = rows.required::<ClusterRecord>(ONLY_ROW)?.name;
    let by = Identity { cluster, role: Role::Node, name: source.node.to_string() };
    let (request, action) = (RequestId(uuid::Uuid::nil()), Action::Salvage(Vec::new()));
    Ok(Command { request, at, by, source, action })
}

impl Command {
    /// Previews an import: applies `rows` to a `copy` of the state, as a part of this command's import. Changes that
    /// require approval are treated as approved.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails.
    pub fn foresee(
        &self,
        copy: &mut dyn State,
        position: LogPosition,
        rows: Vec<ForeseenRow>,
    ) -> Result<(), StateError> {
        Control::delete(copy, ONLY_ROW);
        let foreseen = self.begin(copy, position).and_then(|mut context| preview::apply(&mut context, rows));
        foreseen.or_else(|refused: ApplyError| refused.into_refusal().map(drop))
    }
}
