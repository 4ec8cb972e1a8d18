//! Rotation at feature levels 3 to 11. A device may confirm and retire every key of its computer, and clones are not
//! detected. `data-GUID` and `removable-GUID` are two volumes, even with the same GUID.

use strongroom_values::ids::{KeyId, VolumeId};

use super::{
    bring_into_use, finish_confirmation, is_on_other_volume, replaced_keys, reported_volumes, retire,
    retire_oldest_pending, settle_by_volumes, was_replaced_by,
};
use crate::apply::{ApplyContext, ApplyError, requests};
use crate::command::{Escrow, Reply};
use crate::keys::rotation::{MachineKeyState, keys_of};
use crate::keys::{KeyRecord, MachineKey};
use crate::legacy;
use crate::machines::MachineRecord;
use crate::state::StateError;

pub(super) fn confirm_key(
    context: &mut ApplyContext<'_>,
    mut confirmed: MachineKeyState,
    machine: MachineRecord,
) -> Result<Reply, ApplyError> {
    if let Some(newer) = confirmed.history.replaced_by {
        return Err(was_replaced_by(confirmed.key.id, newer).into());
    }
    let was_unconfirmed = confirmed.is_unconfirmed();
    if was_unconfirmed {
        bring_into_use(context, &mut confirmed);
    }
    let (mut keys, volume) = (keys_of(context.state, &machine)?, &confirmed.key.volume);
    let replaced: Vec<KeyId> = if legacy::EXACT_VOLUME_NAMES.holds(context.state)? {
        let older = keys.iter().filter(|other| confirmed.follows(other) && other.key.volume == *volume);
        older.map(|other| other.key.id).collect()
    } else {
        let volumes = reported_volumes(context, &machine)?;
        let is_retirable = |key: &KeyRecord| !is_on_other_volume(&volumes, volume, key);
        replaced_keys(&confirmed, (&machine, &keys), (volume, VolumeId::is_same), is_retirable)
    };
    retire(context, &mut keys, &replaced, confirmed.key.id);
    let is_new = was_unconfirmed || !replaced.is_empty();
    let reply = finish_confirmation(context, &confirmed.key, (machine, &keys), replaced, is_new)?;
    if is_new { requests::remember(context, reply) } else { Ok(reply) }
}

pub(super) fn displace(
    context: &mut ApplyContext<'_>,
    keys: &[MachineKey],
    escrow: &Escrow,
) -> Result<(), StateError> {
    let is_exact = legacy::EXACT_VOLUME_NAMES.holds(context.state)?;
    let is_of_volume =
        |volume: &VolumeId| if is_exact { *volume == escrow.volume } else { volume.is_same(&escrow.volume) };
    retire_oldest_pending(context, keys, |key| is_of_volume(&key.volume) && key.kind == escrow.kind)
}

pub(crate) fn retire_by_report(
    context: &mut ApplyContext<'_>,
    machine: MachineRecord,
) -> Result<MachineRecord, StateError> {
    if machine.rotation_owed_since.is_none() || legacy::EXACT_VOLUME_NAMES.holds(context.state)? {
        return Ok(machine);
    }
    settle_by_volumes(context, machine, |_| true, VolumeId::is_same)
}
