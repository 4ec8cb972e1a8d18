//! Decides what a row with a source ID changes. `commands` carries the change out.

use strongroom_values::ids::{MachineId, RequestId};

use super::{SourceLink, is_withheld};
use crate::computers::access::{FORMER_IDS_MAX, SOURCE_IDS_MAX};
use crate::computers::devices::enrolled::has_no_device;
use crate::computers::names::NamedMachine;
use crate::computers::{self, Access, first_keys_of, source_ids_of, stated_ids_of};
use crate::keys::past::KeyPast;
use crate::keys::sources::{CLAIMS_MAX, KeyClaim, KeySources};
use crate::keys::{KEYS_PER_MACHINE_MAX, KeyRecord};
use crate::state::{Rows, StateError};
use crate::ties::drives::DriveKey;

/// What a [`SourceLink`] changes.
pub(crate) enum LinkChange {
    /// The row's computer gets the source ID. If another computer is given, that one loses the ID.
    Id(Option<MachineId>),
    /// This record, which has only keys, is merged into the row's computer.
    Join(MachineId),
    /// This computer was renamed in the source, and gets the row's name.
    Rename(MachineId),
    /// One more import states an ID that the row's computer already has.
    Restated,
    /// These keys were matched to the row's computer by the ID alone.
    Followed(Vec<KeyRecord>),
}

impl SourceLink {
    /// What this row changes as a part of `import`; `None` if it changes nothing.
    pub(crate) fn change(
        &self,
        rows: &dyn Rows,
        import: Option<RequestId>,
    ) -> Result<Option<LinkChange>, StateError> {
        let id = self.label.place(rows)?.id();
        let (ids, stated) = (source_ids_of(rows, &id)?, stated_ids_of(rows, &id)?);
        let has_id = ids.iter().any(|source_id| source_id.has_host_of(&self.source));
        let imports = stated.iter().find(|(source_id, _)| has_id && source_id.has_host_of(&self.source));
        // The imports that support the ID, unless the current import is already one of them.
        let other_imports = imports
            .zip(import)
            .and_then(|((_, listed), current)| (!listed.contains(&current)).then_some(listed));
        let is_unstated = other_imports.is_some_and(|listed| listed.len() < CLAIMS_MAX);
        let restated = is_unstated.then_some(LinkChange::Restated);
        if !self.lacks_machine() {
            return Ok(self.change_of_machine(rows)?.or(restated));
        }
        let mut followed = Vec::new();
        for key in if has_id { self.keys_on(rows, &id)? } else { Vec::new() } {
            let past = KeyPast::of(rows, key.id)?;
            if past.joined.as_ref().is_some_and(|joined| !joined.has_left) {
                continue;
            }
            let sources = KeySources::read(rows, key.id)?;
            match &sources.claims[..] {
                [only] if only.import == import => followed.push(key),
                // The row has no key ID, so this may not be the row's key.
                _ if self.key.is_none() => {}
                _ if sources.is_undone() => followed.push(key),
                // Only a salvage has put the key there.
                claims if !claims.iter().any(KeyClaim::is_recorded) && is_withheld(rows, &key)? => {
                    followed.push(key)
                }
                // The key was there before, so this row shows that the ID is right.
                _ => return Ok(restated),
            }
        }
        Ok((!followed.is_empty()).then_some(LinkChange::Followed(followed)))
    }

    /// The keys of `machine` that the row may mean. If the row has no key ID, these are all keys whose ID was derived
    /// from their secret.
    fn keys_on(&self, rows: &dyn Rows, machine: &MachineId) -> Result<Vec<KeyRecord>, StateError> {
        let mut keys = match self.key {
            Some(_) => Vec::from_iter(self.stored_key(rows)?),
            None => first_keys_of(rows, machine, KEYS_PER_MACHINE_MAX)?,
        };
        keys.retain(|key| key.machine == *machine && (self.key.is_some() || key.id.is_derived()));
        Ok(keys)
    }

    /// Whether the row's device has the newest key of the computer, among the keys of all devices.
    fn is_newest_device_of(&self, rows: &dyn Rows, access: &Access) -> Result<bool, StateError> {
        let Some(device) = self.source.guid() else { return Ok(false) };
        Ok(access.has_newest_key(device, &DriveKey::all_of(rows, &access.machine)?))
    }

    /// The change for a row that has both the source ID and the computer.
    fn change_of_machine(&self, rows: &dyn Rows) -> Result<Option<LinkChange>, StateError> {
        let (holder, placed) = (self.holder_of_id(rows)?, self.label.place(rows)?);
        let (is_known, id) = (!matches!(placed, NamedMachine::New(_)), placed.id());
        // The usual case in a repeated import. None of the changes below concerns a computer that has the GUID already.
        if holder.as_ref() == Some(&id) && !self.source.is_source_number() {
            return Ok(None);
        }
        let former = computers::machine(rows, &id)?.map_or(0, |computer| computer.access.former_ids.len());
        let takes_id =
            is_known && former < FORMER_IDS_MAX && source_ids_of(rows, &id)?.len() < SOURCE_IDS_MAX;
        let Some(holder) = holder else { return Ok(takes_id.then_some(LinkChange::Id(None))) };
        let access = computers::access(rows, &holder)?.unwrap_or_else(|| Access::none(holder.clone()));
        let has_id = access.former_ids.iter().any(|former| former.has_host_of(&self.source));
        let is_only_imported = holder != id && access.life.loss.is_none() && has_no_device(rows, &holder)?;
        let is_only_id =
            access.former_ids.iter().all(|former| !former.is_source_id() || former.has_host_of(&self.source));
        let holders = self.holders_of_number(rows)?;
        // Fleet and Jamf store one key for each computer, so two keys under one number may come from two servers.
        let may_be_of_several =
            holders.len() > 1 || (holders.len() == 1 && first_keys_of(rows, &holder, 2)?.len() > 1);
        let has_only_keys = self.source.has_host_of(&holder)
            && is_only_id
            && !may_be_of_several
            && access.assignments.is_empty()
            && access.serial.is_none()
            && access.former_ids.iter().all(MachineId::is_source_id);
        let is_renamed = (has_id || (!is_known && self.source.has_host_of(&holder)))
            && (is_only_id || self.is_newest_device_of(rows, &access)?)
            // The row may have created an empty record with the new name while the rename awaited approval.
            && first_keys_of(rows, &id, 1)?.is_empty()
            && source_ids_of(rows, &id)?.is_empty()
            && has_no_device(rows, &id)?
            && !self.source.is_source_number()
            && access.serial.iter().zip(&self.label.serial).all(|(stored, stated)| stored.has_host_of(stated))
            // Do not go back to a former name: either an officer has renamed the computer, or this file is older.
            && !access.former_ids.iter().any(|former| former.has_host_of(&id));
        Ok(match () {
            () if is_only_imported && has_only_keys => Some(LinkChange::Join(holder)),
            () if is_only_imported && is_renamed => Some(LinkChange::Rename(holder)),
            () if self.source.is_source_number() => {
                (takes_id && !holders.contains(&id) && !self.source.has_host_of(&holder))
                    .then_some(LinkChange::Id(None))
            }
            () => (has_id && takes_id && holder != id).then_some(LinkChange::Id(Some(holder))),
        })
    }
}
