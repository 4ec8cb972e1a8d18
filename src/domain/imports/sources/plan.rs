//! Works out, before anything is committed, which computer a row with a source ID belongs to, and what the cluster
//! learns from the row.

use strongroom_values::ids::{MachineId, RequestId};

use super::{LinkChange, RowDetails, SourceLink, is_withheld};
use crate::computers::Access;
use crate::computers::names::NamedMachine;
use crate::keys::sources::KeySources;
use crate::state::{Rows, StateError};

/// What an import does with the row of a [`SourceLink`].
#[derive(Default)]
pub struct LinkPlan {
    /// The computer that the row belongs to, if it is not the one that the row names.
    pub machine: Option<MachineId>,
    /// The link, if it changes anything. It must be committed before the row.
    pub news: Option<SourceLink>,
    /// Only a disputed or withdrawn key leads to the computer, so the row assigns nobody and retires nothing.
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

impl SourceLink {
    /// What `import` does with the row.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails.
    pub fn plan(&self, rows: &dyn Rows, import: RequestId, row: RowDetails) -> Result<LinkPlan, StateError> {
        let placed = self.label.place(rows)?;
        let is_name_known = !matches!(placed, NamedMachine::New(_));
        // The computer with the row's name, and the one with its source ID.
        let by_name = Access::read(rows, &placed.id())?;
        let by_id = self.holder_of_id(rows)?.map(|id| Access::read(rows, &id)).transpose()?;
        let (named_id, source_holder) = (&by_name.machine, by_id.as_ref().map(|holder| &holder.machine));
        let has_other_device = self.has_other_device(&by_name) && source_holder != Some(named_id);
        // An uncertain ID does not prove that there is a second device.
        if row.has_uncertain_id
            && by_id.is_none()
            && !self.lacks_machine()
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
        let is_stale = self.lacks_machine()
            && by_id.is_none()
            && key_holder.is_some()
            && self.stored_key(rows)?.is_some_and(|key| key.state.is_disputed_or_withdrawn());
        let is_linked =
            source_holder == Some(named_id) && (self.key.is_none() || key_holder.as_ref() == Some(named_id));
        let stays_with = |holder: &&Access| match is_name_known {
            // The stale device of an earlier installation keeps the old name of a renamed computer.
            false => holder.former_ids.iter().any(|id| id.has_host_of(named_id)),
            // A device that is a computer with users does not join another device for the sake of its name.
            true => has_other_device && !holder.assignments.is_empty() && !self.has_serial_of(&by_name),
        };
        // `None` stands for the computer with the row's name.
        let machine = match () {
            () if self.lacks_machine() && is_shared => Some(MachineId::none()),
            () if self.lacks_machine() => source_holder.cloned().or(key_holder),
            () if self.source.is_source_number() => None,
            () => by_id.as_ref().filter(stays_with).map(|holder| holder.machine.clone()),
        };
        let may_change = machine.is_none() || self.lacks_machine();
        let change = if may_change { self.change(rows, Some(import))? } else { None };
        let mut assignments = by_id.iter().chain([&by_name]).flat_map(Access::current);
        let device = self.source.guid().filter(|_| row.names_enroller);
        Ok(LinkPlan {
            news: change.is_some().then(|| self.clone()),
            is_rename: matches!(change, Some(LinkChange::Rename(_))),
            is_stale,
            has_owner: device.is_some() && assignments.any(|own| own.source.is_object(device)),
            is_shared,
            is_complete: is_linked && machine.is_none(),
            machine: machine.filter(|machine| !machine.has_host_of(&self.label.machine)),
        })
    }

    /// Whether `computer` has another ID of the same kind of source.
    fn has_other_device(&self, computer: &Access) -> bool {
        computer.former_ids.iter().chain(computer.source_imports.keys()).any(|id| {
            id.is_source_id()
                && id.is_source_number() == self.source.is_source_number()
                && !id.has_host_of(&self.source)
        })
    }

    fn has_serial_of(&self, computer: &Access) -> bool {
        let mut ids = computer.serial.iter().chain([&computer.machine]);
        self.label.serial.as_ref().is_some_and(|serial| ids.any(|id| id.has_host_of(serial)))
    }

    /// The computer under which the row's key is stored; `None` if only undone imports have put the key there.
    fn computer_of_key(&self, rows: &dyn Rows, row: RowDetails) -> Result<Option<MachineId>, StateError> {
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
            && (!row.has_users || is_withheld(rows, &key)?);
        Ok(Some(if only_repeats { MachineId::none() } else { key.machine }))
    }
}
