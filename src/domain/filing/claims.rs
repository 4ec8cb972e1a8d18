//! Notes why a key is filed where it is, so that the undo of an import knows where it goes back to.

use strongroom_rows::StateError;
use strongroom_values::ids::{KeyId, MachineId, Role};

use crate::computers::{key_of, source_ids_of, stated_ids_of};
use crate::context::Context;
use crate::import_log;
use crate::keys::KeyRecord;
use crate::keys::past::{Joined, KeyPast};
use crate::keys::sources::{KeyClaim, KeySources, UNRECORDED};
use crate::state::keyed::KeyedRow as _;
use crate::state::{Rows, StateExt as _};

/// Whether `key` was matched to its computer by a source id that `machine` does not have.
pub(crate) fn lacks_id_of(rows: &dyn Rows, machine: &MachineId, key: KeyId) -> Result<bool, StateError> {
    let Some(Joined { source, .. }) = KeyPast::of(rows, key)?.joined else { return Ok(false) };
    let mut ids = stated_ids_of(rows, machine)?.into_keys().chain(source_ids_of(rows, machine)?);
    Ok(!machine.has_host_of(&source) && !ids.any(|id| id.has_host_of(&source)))
}

/// Records, after `key` has moved, whether its new computer lacks the source id by which the key was matched.
pub(crate) fn note_moved(context: &mut Context<'_>, key: &KeyRecord) -> Result<(), StateError> {
    let mut past = KeyPast::of(context.state, key.id)?;
    if let Some(joined) = &mut past.joined {
        joined.has_left = lacks_id_of(context.state, &key.machine, key.id)?;
        past.put(context.state, &key.id.row_key());
    }
    Ok(())
}

/// Records the current computer and volume of a key without claims, so that an undo can move it back there.
pub(crate) fn keep_first_place(context: &mut Context<'_>, key: &KeyRecord) -> Result<(), StateError> {
    let sources = KeySources::read(context.state, key.id)?;
    if import_log::current(context).is_some() && sources.claims.is_empty() && sources.withdrawal.is_none() {
        context.state.put(&KeySources { claims: vec![lasting_claim(context, key)?], ..sources });
    }
    Ok(())
}

/// Records that the salvaged `key` may have come from an unknown import among the lost changes.
pub(crate) fn claim_salvaged(context: &mut Context<'_>, key: &KeyRecord) -> Result<(), StateError> {
    if key.escrowed_by.role == Role::Importer {
        let claims = vec![KeyClaim { import: Some(UNRECORDED), ..lasting_claim(context, key)? }];
        let sources = KeySources::read(context.state, key.id)?;
        context.state.put(&KeySources { claims, ..sources });
    }
    Ok(())
}

/// Records that an officer has decided which computer `key` belongs to. No undo changes that.
pub(crate) fn confirm_by_officer(context: &mut Context<'_>, key: &KeyRecord) -> Result<(), StateError> {
    let claims = vec![KeyClaim { overrules: true, ..lasting_claim(context, key)? }];
    let sources = KeySources::read(context.state, key.id)?;
    context.state.put(&KeySources { claims, ..sources });
    Ok(())
}

/// A claim for the current computer and volume of `key` that belongs to no import, and so cannot be undone.
fn lasting_claim(context: &Context<'_>, key: &KeyRecord) -> Result<KeyClaim, StateError> {
    let made_at = key_of(context.state, key.id)?.made_at;
    Ok(KeyClaim {
        import: None,
        machine: key.machine.clone(),
        volume: key.volume.clone(),
        made_at,
        overrules: false,
    })
}
