//! Escrowed keys: checking that one opens, and sealing it under the current data key.

use strongroom_domain::keys::KeyRecord;
use strongroom_domain::keys::sealer::{KeyPlace, Resealed};
use strongroom_values::ids::{KeyId, MachineId};
use strongroom_values::sealed::Sealed;
use strongroom_values::secret::Secret;

use super::error::SealError;
use super::keyring::Keyring;
use super::sealed::{Part, SealContext};

/// The context of a part of an escrowed key.
pub fn context_of(key: &KeyRecord, part: Part) -> SealContext<'_> {
    SealContext { machine: &key.machine, volume: &key.volume, key_id: key.id, kind: key.kind, part }
}

impl Keyring {
    /// Opens a part of `key`. A secret must match the fingerprint in the record.
    fn open_kept(&self, key: &KeyRecord, part: Part, sealed: &Sealed) -> Result<Secret, SealError> {
        let secret = self.open_sealed(&context_of(key, part), sealed)?;
        if part == Part::Secret && self.fingerprint(&secret) != key.fingerprint {
            return Err(SealError::Tampered { key_id: key.id });
        }
        Ok(secret)
    }

    /// Checks that every part of `key` opens and is what was escrowed.
    ///
    /// # Errors
    /// As [`Keyring::open_sealed`]; [`SealError::Tampered`] also if the secret does not match its
    /// fingerprint.
    pub fn check_kept(&self, key: &KeyRecord) -> Result<(), SealError> {
        self.open_kept(key, Part::Secret, &key.sealed)?;
        key.sealed_package
            .iter()
            .try_for_each(|package| self.open_kept(key, Part::Package, package).map(drop))
    }

    /// Opens `key` and seals it under the current data key.
    pub fn seal_again(&self, key: &KeyRecord) -> Result<Resealed, SealError> {
        self.seal_from(self, key, key.id, &key.machine)
    }

    /// Opens `key` with the keyring `from`, and seals it under the current data key of this one, for `id` and
    /// `machine`.
    pub fn seal_from(
        &self,
        from: &Self,
        key: &KeyRecord,
        id: KeyId,
        machine: &MachineId,
    ) -> Result<Resealed, SealError> {
        self.seal_for(from, key, &KeyPlace { key_id: id, machine: machine.clone(), ..key.place() })
    }

    /// As [`Keyring::seal_from`], for any place.
    pub fn seal_for(&self, from: &Self, key: &KeyRecord, to: &KeyPlace) -> Result<Resealed, SealError> {
        let KeyPlace { key_id, machine, volume } = to;
        let again = |part, old: &Sealed| {
            let secret = from.open_kept(key, part, old)?;
            self.seal(&SealContext { key_id: *key_id, machine, volume, kind: key.kind, part }, &secret)
        };
        let sealed = again(Part::Secret, &key.sealed)?;
        let package = key.sealed_package.as_ref();
        let sealed_package = package.map(|package| again(Part::Package, package)).transpose()?;
        Ok(Resealed { sealed, sealed_package })
    }
}
