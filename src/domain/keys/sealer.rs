//! How a rule moves a key. A secret is sealed for its *place*, and the rules cannot open it, so whoever runs them lends
//! them a [`Sealer`].

use serde::{Deserialize, Serialize};
use strongroom_values::ids::{KeyId, MachineId, VolumeId};
use strongroom_values::sealed::Sealed;

use super::{KeyRecord, KeyringRecord};
use crate::state::StateError;

/// The place that a secret is sealed for.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyPlace {
    /// The id.
    pub key_id: KeyId,
    /// The machine.
    pub machine: MachineId,
    /// The volume.
    pub volume: VolumeId,
}

/// An escrowed key, sealed again.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Resealed {
    /// The secret.
    pub sealed: Sealed,
    /// The package, if there is one.
    pub sealed_package: Option<Sealed>,
}

/// What a [`Sealer`] has made of some keys.
#[derive(Debug)]
pub enum Sealing {
    /// All of them are sealed for their next places.
    Done(Vec<Resealed>),
    /// None is sealed now. The command ends as [unfinished](crate::dispatch::Reply::Unfinished), and is sent again.
    Later,
    /// This one does not open.
    Unreadable(KeyId),
}

/// Opens keys, and seals them for other places.
pub trait Sealer {
    /// Seals each key for its next place, under the current data key of `keyring`.
    ///
    /// # Errors
    /// [`StateError`] if `keyring` does not open.
    fn seal(&self, keyring: &KeyringRecord, moves: &[(&KeyRecord, KeyPlace)]) -> Result<Sealing, StateError>;
}

/// For commands that move no key.
#[derive(Clone, Copy)]
pub struct NoSealer;

impl Sealer for NoSealer {
    fn seal(&self, _: &KeyringRecord, _: &[(&KeyRecord, KeyPlace)]) -> Result<Sealing, StateError> {
        Ok(Sealing::Later)
    }
}

impl KeyRecord {
    /// The place that it is sealed for.
    pub fn place(&self) -> KeyPlace {
        KeyPlace { key_id: self.id, machine: self.machine.clone(), volume: self.volume.clone() }
    }

    /// This key in the place `to`, for which it was `resealed`.
    #[must_use]
    pub fn moved(&self, to: KeyPlace, resealed: Resealed) -> Self {
        let (KeyPlace { key_id: id, machine, volume }, Resealed { sealed, sealed_package }) = (to, resealed);
        Self { id, machine, volume, sealed, sealed_package, ..self.clone() }
    }
}
