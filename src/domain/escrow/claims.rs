//! The *claims* of an import: the computer and the volume under which it has listed each key. An undo takes them back.

use strongroom_values::ids::{KeyId, MachineId};

use super::Offer;
use crate::computers::{self, access_of, key_of};
use crate::context::{ApplyError, Context};
use crate::filing::claims::keep_first_place;
use crate::filing::copies;
use crate::filing::refile::{self, Verdict};
use crate::import_log::{self, limit, log};
use crate::keys::KeyRecord;
use crate::keys::sealer::KeyPlace;
use crate::keys::sources::{KeyClaim, KeySources, Withdrawal};
use crate::state::{StateError, StateExt as _};

/// Whether the computer is unknown, or known only from the current import.
pub(crate) fn is_new_machine(context: &Context<'_>, id: &MachineId) -> Result<bool, StateError> {
    let Some(machine) = computers::machine(context.state, id)? else { return Ok(true) };
    Ok(log(context)?.is_some_and(|log| log.began_at <= machine.first_seen)
        && computers::last_contact(context.state, id)?.is_none()
        && access_of(context, id)?
            .imports
            .0
            .iter()
            .all(|import| Some(*import) == import_log::current(context)))
}

/// Records the claim of the offer's import on `key`, and applies the row's flags for a disclosed or invalid key.
pub(crate) fn claim(
    context: &mut Context<'_>,
    offer: &Offer<'_>,
    key: &KeyRecord,
    is_new: bool,
) -> Result<(), StateError> {
    let mut sources = KeySources::read(context.state, key.id)?;
    let lacks_machine_for = offer.lacks_machine_for(key);
    let import = match () {
        () if is_new => offer.import,
        // A key without claims does not depend on imports, and a row without a computer does not say where it belongs.
        () if sources.claims.is_empty() || lacks_machine_for => None,
        () => offer.import,
    };
    if import.is_some() {
        let before = sources.clone();
        sources.claim(KeyClaim { import, ..claim_of(context, offer, key) });
        if sources != before {
            context.state.put(&sources);
        }
    }
    if offer.notes.is_disclosed {
        copies::disclose(context, key, context.at)?;
    }
    if offer.notes.is_invalid
        && (is_new || !key.state.is_disputed_or_withdrawn())
        && !sources.is_vouched()
        && access_of(context, &key.machine)?.rests_on_imports(key)
        && (is_new || limit::may_change(context, &key.machine, format!("key {} counts as invalid", key.id))?)
    {
        refile::change_state(context, key.id, Verdict::Disputed, "its source knows that it is invalid")?;
        let (withdrawal, updated) =
            (offer.import.map(Withdrawal::Overruled), KeySources::read(context.state, key.id)?);
        context.state.put(&KeySources { withdrawal, ..updated });
    }
    Ok(())
}

/// Changes the state of a key that was sent again. If an undo removed its last claim, it now depends on this import.
pub(crate) fn revive(
    context: &mut Context<'_>,
    offer: &Offer<'_>,
    id: KeyId,
    verdict: Verdict,
) -> Result<(), StateError> {
    let mut sources = KeySources::read(context.state, id)?;
    if offer.import.is_some() {
        sources.claim(claim_of(context, offer, &key_of(context.state, id)?.key));
        context.state.put(&sources);
    }
    refile::change_state(context, id, verdict, "it was sent again")
}

fn claim_of(context: &Context<'_>, offer: &Offer<'_>, key: &KeyRecord) -> KeyClaim {
    KeyClaim {
        import: offer.import,
        machine: key.machine.clone(),
        volume: offer.escrow.volume.clone(),
        made_at: offer.made_at.map(|made_at| made_at.min(context.at)),
        overrules: offer.notes.overrules,
    }
}

/// Moves `key` because an import says so, and records a claim that overrules the earlier ones.
pub(crate) fn claim_move(
    context: &mut Context<'_>,
    offer: &Offer<'_>,
    key: &KeyRecord,
    to: KeyPlace,
) -> Result<(), ApplyError> {
    keep_first_place(context, key)?;
    let key = refile::move_to_place(context, key, to)?;
    let mut sources = KeySources::read(context.state, key.id)?;
    sources.claim(KeyClaim { overrules: true, ..claim_of(context, offer, &key) });
    context.state.put(&sources);
    Ok(())
}
