//! Works out, before anything is committed, which computer a row with a source ID belongs to, and what the cluster
//! learns from the row.

use std::collections::BTreeSet;

use strongroom_values::ids::{MachineId, RequestId};

use super::listings::Listings;
use super::{LinkChange, RowDetails, SourceLink, is_withheld};
use crate::computers::Access;
use crate::computers::listings::{DeviceFact, Link, Listing};
use crate::computers::names::NamedMachine;
use crate::import_log::undos::undone_among;
use crate::keys::sources::KeySources;
use crate::state::{Rows, StateError};

/// What an import does with the row of a [`SourceLink`].
#[derive(Default)]
pub struct LinkPlan {
    /// The computer that the row belongs to, if it is not the one that the row names.
    pub machine: Option<MachineId>,
    /// The link, if it changes anything. It must be committed before the row.
    pub news: Option<SourceLink>,
    /// The new facts of the row, which must be committed too.
    pub facts: Vec<DeviceFact>,
    /// The row assigns nobody and retires nothing, for one of these reasons:
    /// - A newer device has named other users for the computer, or has renamed it.
    /// - Only a disputed or withdrawn key leads to the computer.
    /// - The row's device is stored apart, and the record that the row names has users.
    pub is_stale: bool,
    /// The row names the user who enrolled the device, but an earlier import has named its owner. So the row assigns
    /// nobody.
    pub has_owner: bool,
    /// [`LinkPlan::news`] renames a computer.
    pub is_rename: bool,
    /// Another computer has the same Fleet or Jamf number.
    pub is_shared: bool,
    /// The computer has the source's ID and the row's key already. So storing the row adds nothing to this plan.
    pub is_complete: bool,
}

/// The stored rows of a computer that the row may belong to. They are empty if the computer is new.
pub(super) struct Candidate {
    access: Access,
    /// Of the imports that have listed Entra devices for the computer, those that were undone.
    undone: BTreeSet<RequestId>,
}

impl SourceLink {
    /// What `import` does with the row.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails.
    pub fn plan(&self, rows: &dyn Rows, import: RequestId, row: &RowDetails) -> Result<LinkPlan, StateError> {
        let placed = self.label.place(rows)?;
        let is_name_known = !matches!(placed, NamedMachine::New(_));
        // The computer with the row's name, and the one with its source ID.
        let by_name = Candidate::read(rows, placed.id())?;
        let by_id = self.holder_of_id(rows)?.map(|id| Candidate::read(rows, id)).transpose()?;
        let (named_id, source_holder) = (by_name.id(), by_id.as_ref().map(Candidate::id));
        let listing = self.listing(row);

        // The stale device of an earlier installation keeps the old name of a renamed computer.
        let has_former_name =
            |holder: &&Candidate| holder.access.former_ids.iter().any(|id| id.has_host_of(named_id));
        let renamed = by_id.as_ref().filter(|holder| !is_name_known && has_former_name(holder));
        let is_superseded =
            renamed.zip(listing.as_ref()).is_some_and(|(holder, row)| holder.listings().has_newer_than(row));
        if row.is_replaced {
            return Ok(LinkPlan {
                is_stale: is_superseded,
                machine: renamed.map(|holder| holder.id().clone()),
                facts: self.new_facts(rows, import, None, row)?,
                ..LinkPlan::default()
            });
        }

        let has_other_device = self.has_other_device(&by_name) && source_holder != Some(named_id);
        // An uncertain ID does not prove that there is a second device, and must not deny a key to the user whom a
        // better source names.
        if row.has_uncertain_id
            && by_id.is_none()
            && !(self.lacks_machine() || self.is_apart)
            && (has_other_device || self.key.is_some())
        {
            return Ok(LinkPlan::default());
        }
        let (key_holder, number_holders) = (self.computer_of_key(rows, row)?, self.holders_of_number(rows)?);
        let is_shared = if self.lacks_machine() {
            number_holders.len() > 1
        } else {
            number_holders.iter().any(|holder| holder != named_id && !self.source.has_host_of(holder))
        };
        let follows_void_key = self.lacks_machine()
            && by_id.is_none()
            && key_holder.is_some()
            && self.stored_key(rows)?.is_some_and(|key| key.state.is_disputed_or_withdrawn());

        let is_linked =
            source_holder == Some(named_id) && (self.key.is_none() || key_holder.as_ref() == Some(named_id));

        // `None` stands for the computer with the row's name.
        let machine = if self.lacks_machine() && is_shared {
            Some(MachineId::none())
        } else if self.lacks_machine() {
            source_holder.cloned().or(key_holder)
        } else if self.source.is_source_number() {
            None
        } else if !is_name_known {
            renamed.map(|holder| holder.id().clone())
        } else if has_other_device
            && !self.is_same_computer(row, &by_name, by_id.as_ref(), key_holder.as_ref())
        {
            Some(source_holder.unwrap_or(&self.source).clone())
        } else {
            None
        };
        let may_change = machine.is_none() || self.lacks_machine() || self.is_apart;
        let change = if may_change { self.change(rows, Some(import))? } else { None };

        let other = machine.clone().map(|id| Candidate::read(rows, id)).transpose()?;
        let target = other.as_ref().unwrap_or(&by_name);
        let has_owner = match &listing {
            Some(listing) if row.names_enroller => target.has_owner_of(rows, listing, import)?,
            _ => false,
        };
        let row = &RowDetails { users: if has_owner { Vec::new() } else { row.users.clone() }, ..*row };
        let listed_at =
            Some(target.id()).filter(|id| !(self.is_apart || follows_void_key || id.is_stand_in()));
        Ok(LinkPlan {
            news: change.is_some().then(|| self.clone()),
            is_rename: matches!(change, Some(LinkChange::Rename(_))),
            facts: self.new_facts(rows, import, listed_at, row)?,
            is_stale: follows_void_key
                || is_superseded
                || (self.is_apart && by_name.access.current().next().is_some())
                || self.listing(row).is_some_and(|listing| target.listings().has_successor(&listing)),
            has_owner,
            is_shared,
            is_complete: is_linked && machine.is_none() && !self.is_apart,
            machine: machine.filter(|machine| !machine.has_host_of(&self.label.machine)),
        })
    }

    /// Whether `computer` has another ID of the same kind of source.
    fn has_other_device(&self, computer: &Candidate) -> bool {
        let mut ids = computer.access.former_ids.iter().chain(computer.access.source_imports.keys());
        ids.any(|id| {
            id.is_source_id()
                && id.is_source_number() == self.source.is_source_number()
                && !id.has_host_of(&self.source)
        })
    }

    /// Whether the row's device is the computer `by_name`, although that computer already has another Entra device.
    /// Without a serial number or a key in common, the row may be another computer, or a stale entry with a former
    /// owner.
    fn is_same_computer(
        &self,
        row: &RowDetails,
        by_name: &Candidate,
        by_id: Option<&Candidate>,
        key_holder: Option<&MachineId>,
    ) -> bool {
        let separate = by_id.filter(|holder| !holder.access.assignments.is_empty());
        if separate.is_some_and(|holder| Some(holder.id()) == key_holder) {
            return false;
        }
        let (listing, listings) = (self.listing(row), by_name.listings());
        let shares_key =
            key_holder == Some(by_name.id()) && !listing.iter().any(|row| listings.has_successor(row));
        let is_its_serial =
            |serial| by_name.access.serial.iter().chain([by_name.id()]).any(|id| id.has_host_of(serial));
        // A device that is newer than all others of its name is a reinstallation.
        let is_newest = listing.iter().any(|row| listings.are_older_than(row));
        shares_key
            || self.label.serial.iter().any(is_its_serial)
            || (separate.is_none() && (row.shares_name || is_newest))
    }

    /// The row as a listing; `None` unless it is about an Entra device.
    fn listing(&self, row: &RowDetails) -> Option<Listing> {
        self.source.guid().map(|device| Listing::new(device, &row.users, row.seen_at, Link::Own))
    }

    /// The computer under which the row's key is stored; `None` if only undone imports have put the key there.
    fn computer_of_key(&self, rows: &dyn Rows, row: &RowDetails) -> Result<Option<MachineId>, StateError> {
        let Some(key) = self.stored_key(rows)?.filter(|key| !key.machine.is_stand_in()) else {
            return Ok(None);
        };
        if KeySources::read(rows, key.id)?.is_undone() {
            return Ok(None);
        }
        // Such a row is imported as a row without a computer, so that it does not count as support for where its key is
        // stored.
        let only_repeats = self.lacks_machine()
            && !key.state.is_disputed_or_withdrawn()
            && (row.users.is_empty() || is_withheld(rows, &key)?);
        Ok(Some(if only_repeats { MachineId::none() } else { key.machine }))
    }
}

impl Candidate {
    pub fn read(rows: &dyn Rows, id: MachineId) -> Result<Self, StateError> {
        let access = Access::read(rows, &id)?;
        let undone = undone_among(rows, access.listings.iter().flat_map(|listing| &listing.imports))?;
        Ok(Self { access, undone })
    }

    fn id(&self) -> &MachineId {
        &self.access.machine
    }

    pub fn listings(&self) -> Listings<'_> {
        Listings::of(&self.access.listings, &self.undone)
    }

    /// Whether an earlier import has named Entra's owner of the device in `row`, which is part of `import`.
    fn has_owner_of(&self, rows: &dyn Rows, row: &Listing, import: RequestId) -> Result<bool, StateError> {
        self.access
            .listings
            .iter()
            .try_fold(false, |has_owner, listing| Ok(has_owner || listing.names_owner_of(rows, row, import)?))
    }
}
