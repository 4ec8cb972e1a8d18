//! Previews an import on a copy of the state.

use std::collections::BTreeMap;

use strongroom_values::deposit::RowNotes;
use strongroom_values::ids::{KeyId, MachineId, Timestamp, VolumeId};
use strongroom_values::inventory::ImportedMachine;
use strongroom_values::key_state::KeyState;
use strongroom_values::sealed::{Fingerprint, Sealed};
use strongroom_values::secrets::SecretKind;

use super::computer_rows;
use crate::computers::names::labels::MachineLabel;
use crate::computers::names::resolve;
use crate::computers::{self, Access, add_key, basics, recent_keys_of};
use crate::context::{ApplyError, Context};
use crate::escrow::Escrow;
use crate::import_log::{self, totals};
use crate::keys::StoredKey;
use crate::naming::labels;
use crate::state::{Rows, StateError};

/// One row of an import preview: what the row says about its computer, without the secret of any key.
pub struct ForeseenRow {
    /// The computer and its users.
    pub machine: ImportedMachine,
    /// The computer's serial number and OU.
    pub label: MachineLabel,
    /// The row's flags, such as whether the source has retired the computer.
    pub notes: RowNotes,
    /// The row's key.
    pub key: Option<ForeseenKey>,
}

/// What decides whom a key is tied to.
pub struct ForeseenKey {
    /// Its ID.
    pub id: KeyId,
    /// The row has no ID, and `id` only tells its secret from those of the other rows.
    pub lacks_id: bool,
    /// The volume that it opens.
    pub volume: VolumeId,
    /// Its kind.
    pub kind: SecretKind,
    /// The date that the source has for it.
    pub made_at: Option<Timestamp>,
}

impl ForeseenKey {
    /// Stores the key without a secret, unless it is known. Returns its ID and whether it is new; `None` if another computer has it.
    /// `meant` has the keys that the IDs of the earlier rows stand for.
    pub(crate) fn store(
        self,
        context: &mut Context<'_>,
        row: &ImportedMachine,
        meant: &mut BTreeMap<KeyId, KeyId>,
    ) -> Result<Option<(KeyId, bool)>, StateError> {
        let machine = resolve(context.state, &row.machine, &row.description.domain)?.id();
        let id = match meant.get(&self.id) {
            Some(id) => *id,
            None if self.lacks_id => self.repeated(context.state, (&machine, row), meant)?.unwrap_or(self.id),
            None => self.id,
        };
        meant.insert(self.id, id);
        let Self { volume, kind, made_at, .. } = self;
        if let Some(stored) = computers::key(context.state, id)? {
            return Ok((stored.machine == machine).then_some((id, false)));
        }
        let (sealed, fingerprint) =
            (Sealed { key_version: 0, nonce: [0; 12], ciphertext: Vec::new() }, Fingerprint([0; 32]));
        basics::add_if_new(context, &machine, context.at)?;
        let escrow = Escrow {
            key_id: id,
            key_id_given: true,
            machine,
            volume,
            kind,
            sealed,
            sealed_package: None,
            fingerprint,
            user: None,
        };
        let key = escrow.to_record(KeyState::Active, context.by(), context.at, context.position);
        add_key(context.state, StoredKey { made_at, ..key.into() }, false)?;
        Ok(Some((id, true)))
    }

    /// The stored key that a row without an ID repeats. An import compares the secrets, which a preview does not get. Sources
    /// mostly repeat themselves, so it is a key of the same volume whose date fits, and preferably one of the row's user.
    fn repeated(
        &self,
        rows: &dyn Rows,
        (machine, row): (&MachineId, &ImportedMachine),
        meant: &BTreeMap<KeyId, KeyId>,
    ) -> Result<Option<KeyId>, StateError> {
        let (computer, mut fitting) = (Access::read(rows, machine)?, Vec::new());
        for StoredKey { key, made_at, .. } in recent_keys_of(rows, machine)? {
            let is_of_volume = key.volume.is_same(&self.volume) || key.volume.is_of_directory();
            let has_date = match (self.made_at, made_at) {
                (Some(own), Some(stored)) => own == stored,
                (made_at, _) => made_at <= Some(key.escrowed_at),
            };
            if key.kind == self.kind && is_of_volume && has_date && !meant.values().any(|id| *id == key.id) {
                let mut holders = computer.assignments.iter().filter(|own| own.tie(key.id).is_some());
                fitting.push((holders.any(|own| own.is_called(&row.users)), key.position, key.id));
            }
        }
        Ok(fitting.into_iter().max().map(|(.., id)| id))
    }
}

/// Applies `rows` as a part of the caller's import, and counts what they change.
pub(crate) fn apply(context: &mut Context<'_>, rows: Vec<ForeseenRow>) -> Result<(), ApplyError> {
    import_log::begin(context)?;
    let mut meant = BTreeMap::new();
    for ForeseenRow { mut machine, label, notes, key } in rows {
        let label = label.with_lost_zeros(context.state)?;
        if !label.is_blank() {
            labels::store(context, &label)?;
            machine.machine = label.place(context.state)?.id();
        }
        let key = key.map(|key| key.store(context, &machine, &mut meant)).transpose()?.flatten();
        computer_rows::note(context, &machine, notes, key)?;
    }
    Ok(totals::count(context)?)
}
