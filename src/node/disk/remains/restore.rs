//! Restores from the remains of a disk: on another disk through a snapshot, or in place after a repair.

use std::path::Path;

use strongroom_domain::cluster;
use strongroom_store::StoreError;
use strongroom_store::remains::Repair;
use strongroom_store::snapshot::SnapshotFile;
use uuid::Uuid;

use super::{NO_DIRECTORY, Remains};
use crate::disk::cut_off::CutOff;

impl Remains {
    /// Writes the state at [`Remains::position`] to a snapshot in `folder`; `None` if no state is left. Blocks.
    pub fn snapshot(&self, folder: &Path) -> Result<Option<SnapshotFile>, StoreError> {
        let Some(position) = self.position else { return Ok(None) };
        self.states.newest.snapshot(&self.state, position, folder).map(Some)
    }

    /// [Repairs](Repair) the directory, whose identity is `storage`. Entries behind [`Remains::position`] are given up,
    /// apart from their keys. Blocks, in a process that does nothing else.
    pub async fn repair(self, storage: Uuid) -> Result<(), StoreError> {
        let Self { state, position, lacks_entries, mut unapplied, log, states, directory, .. } = self;
        let repair = Repair::begin(directory.expect(NO_DIRECTORY), storage)?;
        if log.is_damaged() && lacks_entries {
            // Each file of cut-off keys gets all keyrings, so none should be there twice.
            let keyrings = &mut unapplied.keyrings;
            keyrings.extend(cluster::keyring(&state)?);
            keyrings.sort_by(|one, other| {
                (one.generation, &one.age_file).cmp(&(other.generation, &other.age_file))
            });
            keyrings.dedup();
            CutOff::of(&repair.directory).write(log.last.unwrap_or_default(), &unapplied)?;
        }
        let entries = log.entries.iter().map(|entry| (entry.position, &entry.record[..]));
        let is_earlier = strongroom_upgrade::is_earlier(&states.newest.view, entries)?;
        repair.finish(log, &states.newest, position, is_earlier).await
    }
}
