//! Decides what a row with a source's id changes. Nothing here writes.

use super::plan::Candidate;
use super::{SourceLink, has_no_device, is_withheld, renames_of, source_ids_of, stated_ids_of};
use crate::access::computer::Computer;
use crate::access::matching::mixed_records::may_mix_two;
use crate::access::names::NamedMachine;
use crate::access::records::key_past::KeyPast;
use crate::access::records::lookup;
use crate::access::records::machine_access::{FORMER_IDS_MAX, MachineAccess};
use crate::access::records::source_ids::SOURCE_IDS_MAX;
use crate::access::records::usage::Usage;
use crate::access::records::witnesses::imports_supporting_id;
use crate::keys::rotation::first_keys_of;
use crate::keys::sources::{CLAIMS_MAX, KeyClaim, KeySources, UNRECORDED};
use crate::keys::{KEYS_PER_MACHINE_MAX, KeyRecord};
use crate::legacy;
use crate::state::growth::AddedRow as _;
use crate::state::{Rows, StateError};
use crate::values::ids::{MachineId, RequestId, Timestamp};

/// What a [`SourceLink`] changes.
pub(crate) enum LinkChange {
    /// The id comes to mean the row's machine, and no longer this one.
    Id(Option<MachineId>),
    /// This machine, which has only keys, joins the row's.
    Join(MachineId),
    /// This machine has got the row's name in its source.
    Rename(MachineId),
    /// One more import states the id that the row's machine has.
    Restated,
    /// The row has only that id, and this key, which other imports have filed there.
    Agrees(Box<KeyRecord>),
    /// These new keys have come to the row's machine by the id alone.
    Followed(Vec<KeyRecord>),
    /// These keys are under the row's name, but are of another device.
    OfNamesake(Vec<KeyRecord>),
}

impl SourceLink {
    pub(crate) fn change<R: Rows>(
        &self,
        rows: &R,
        import: Option<RequestId>,
    ) -> Result<Option<LinkChange>, StateError> {
        let id = self.label.place(rows)?.id();
        let (ids, stated) = (source_ids_of(rows, &id)?, stated_ids_of(rows, &id)?);
        let has_id = ids.iter().any(|own| own.has_host_of(&self.source));
        let imports = stated.iter().find(|(own, _)| has_id && own.has_host_of(&self.source));
        let witnesses = imports.zip(import).and_then(|((_, all), own)| (!all.contains(&own)).then_some(all));
        let is_unstated = witnesses.is_some_and(|all| all.len() < CLAIMS_MAX);
        let renames = renames_of(rows, &id)?;
        let confirms = |import| {
            renames.guesses.iter().any(|own| self.says(own, &renames) && own.said_by.would_add(import))
        };
        let restated =
            (is_unstated || (has_id && import.is_some_and(confirms))).then_some(LinkChange::Restated);
        if self.is_apart && !(has_id && ids.len() == 1) {
            let keys = self.keys_of_namesake(rows, &id, has_id)?;
            return Ok((!keys.is_empty()).then_some(LinkChange::OfNamesake(keys)));
        }
        if !self.lacks_machine() {
            return Ok(self.change_of_machine(rows)?.or(restated));
        }
        let came_with_id = |claims: &[KeyClaim], past: &KeyPast| {
            let stated = past.devices.iter().filter(|own| Some(own.fact) == self.source.guid());
            let mut of_id =
                Vec::from_iter(stated.map(|own| &own.imports).chain(witnesses).flatten().copied());
            of_id.extend(import.into_iter().chain([UNRECORDED]));
            // The id does not remember the newest of many imports.
            let known = if claims.iter().all(KeyClaim::is_recorded) { claims } else { &claims[..1] };
            witnesses.is_some()
                && known.iter().all(|claim| claim.import.is_some_and(|own| of_id.contains(&own)))
        };
        let mut new = Vec::new();
        for key in if has_id { self.keys_on(rows, &id)? } else { Vec::new() } {
            let past = KeyPast::of(rows, key.id)?;
            if past.joined.as_ref().is_some_and(|own| !own.has_left) {
                continue;
            }
            let sources = KeySources::read(rows, key.id)?;
            match &sources.claims[..] {
                [only] if only.import == import => new.push(key),
                // It may be another key than the row's.
                _ if self.key.is_none() => {}
                _ if sources.is_undone() => new.push(key),
                // Only a salvage has put it there.
                claims if !claims.iter().any(KeyClaim::is_recorded) && is_withheld(rows, &key)? => {
                    new.push(key)
                }
                // It has come together with the id, and may be as wrong.
                claims if !claims.is_empty() && came_with_id(claims, &past) => new.push(key),
                // The key was there before, so this row shows that the id is right.
                _ => return Ok(self.agreement(rows, import, key)?.or(restated)),
            }
        }
        Ok((!new.is_empty()).then_some(LinkChange::Followed(new)))
    }

    /// [`LinkChange::Agrees`], if a guess must learn of it.
    fn agreement<R: Rows>(
        &self,
        rows: &R,
        import: Option<RequestId>,
        key: KeyRecord,
    ) -> Result<Option<LinkChange>, StateError> {
        if !import.map_or(Ok(false), |import| self.is_new_use(rows, import, &key.machine))? {
            return Ok(None);
        }
        let computer = Computer::read(rows, &rows.required(&key.machine.row_key())?, Timestamp(0))?;
        Ok((!computer.imports_supporting_key(rows, &key)?.is_none()).then(|| LinkChange::Agrees(key.into())))
    }

    /// The keys of `machine` that the row may mean. The id of a key that comes without one is derived from its secret.
    fn keys_on<R: Rows>(&self, rows: &R, machine: &MachineId) -> Result<Vec<KeyRecord>, StateError> {
        let mut keys = match self.key {
            Some(_) => Vec::from_iter(self.stored_key(rows)?),
            None => first_keys_of(rows, machine, KEYS_PER_MACHINE_MAX)?,
        };
        keys.retain(|key| key.machine == *machine && (self.key.is_some() || key.id.is_derived()));
        Ok(keys)
    }

    /// The copies of the row's key that earlier imports have stored under `machine`, which may have the row's id.
    fn keys_of_namesake<R: Rows>(
        &self,
        rows: &R,
        machine: &MachineId,
        has_id: bool,
    ) -> Result<Vec<KeyRecord>, StateError> {
        let (mut keys, mut found) = (self.keys_on(rows, machine)?, Vec::new());
        let apart = first_keys_of(rows, &self.source, KEYS_PER_MACHINE_MAX)?;
        if self.key.is_none() && !has_id {
            keys.clear();
        }
        let is_copy = |key: &KeyRecord| apart.iter().any(|own| own.fingerprint == key.fingerprint);
        keys.extend(first_keys_of(rows, machine, KEYS_PER_MACHINE_MAX)?.into_iter().filter(is_copy));
        let access = lookup::access(rows, machine)?;
        for key in keys {
            if access.as_ref().is_none_or(|access| access.rests_on_imports(&key))
                && !KeySources::read(rows, key.id)?.is_vouched()
                && KeyPast::of(rows, key.id)?.namesake.is_none_or(|known| known.since.0 > 0)
            {
                found.push(key);
            }
        }
        Ok(found)
    }

    /// Whether `machine` has other devices in Entra, and all are older than that of this row. Always false below level 14.
    fn is_newest_device_of<R: Rows>(&self, rows: &R, machine: &MachineId) -> Result<bool, StateError> {
        let Some(device) = self.source.guid() else { return Ok(false) };
        Ok(!legacy::OLD_DEVICES_STOP_RENAMES.holds(rows)?
            && Candidate::read(rows, machine.clone())?.listings().is_newest(device))
    }

    /// What a row changes that has both the id and the machine.
    fn change_of_machine<R: Rows>(&self, rows: &R) -> Result<Option<LinkChange>, StateError> {
        let (meant, placed) = (self.meant(rows)?, self.label.place(rows)?);
        let (is_known, id) = (!matches!(placed, NamedMachine::New(_)), placed.id());
        let former = lookup::access(rows, &id)?.map_or(0, |access| access.former_ids.len());
        let takes_id =
            is_known && former < FORMER_IDS_MAX && source_ids_of(rows, &id)?.len() < SOURCE_IDS_MAX;
        let Some(meant) = meant else { return Ok(takes_id.then_some(LinkChange::Id(None))) };
        let access = lookup::access(rows, &meant)?.unwrap_or_else(|| MachineAccess::none(meant.clone()));
        let has_id = access.former_ids.iter().any(|former| former.has_host_of(&self.source));
        let is_only_imported = meant != id && access.life.loss.is_none() && has_no_device(rows, &meant)?;
        let is_only_id =
            access.former_ids.iter().all(|former| !former.is_source_id() || former.has_host_of(&self.source));
        let holders = self.holders_of_number(rows)?;
        // Fleet and Jamf have one key for a machine, so two may come from two servers.
        let may_be_of_several =
            holders.len() > 1 || (holders.len() == 1 && first_keys_of(rows, &meant, 2)?.len() > 1);
        let has_only_keys = self.source.has_host_of(&meant)
            && is_only_id
            && !may_be_of_several
            && access.assignments.is_empty()
            && access.serial.is_none()
            && access.former_ids.iter().all(MachineId::is_source_id);
        let witnesses =
            Usage::read(rows, &meant.row_key())?.map(|own| imports_supporting_id(&own, &self.source));
        // A former name comes from an officer, or from a file that is older.
        let is_renamed = (has_id || (!is_known && self.source.has_host_of(&meant)))
            && (is_only_id || self.is_newest_device_of(rows, &meant)?)
            // The row may have made its machine while the rename waited for a second person.
            && first_keys_of(rows, &id, 1)?.is_empty()
            && source_ids_of(rows, &id)?.is_empty()
            && has_no_device(rows, &id)?
            && !self.source.is_source_number()
            && !witnesses.unwrap_or_default().await_undo(rows)?
            && access.serial.iter().zip(&self.label.serial).all(|(known, stated)| known.has_host_of(stated))
            && !access.former_ids.iter().any(|former| former.has_host_of(&id));
        Ok(match () {
            () if is_only_imported && has_only_keys => Some(LinkChange::Join(meant)),
            () if is_only_imported && is_renamed && !may_mix_two(rows, &meant, &id)? => {
                Some(LinkChange::Rename(meant))
            }
            () if self.source.is_source_number() => {
                (takes_id && !holders.contains(&id) && !self.source.has_host_of(&meant))
                    .then_some(LinkChange::Id(None))
            }
            () => (has_id && takes_id && meant != id).then_some(LinkChange::Id(Some(meant))),
        })
    }
}
