//! Checks what supports a [`Guess`]: a conclusion from imports that two names mean the same computer.

use strongroom_values::ids::{MachineId, RequestId};

use crate::access::computer::Computer;
use crate::access::records::guesses::Guess;
use crate::access::records::labels::MachineLabel;
use crate::access::records::witnesses::SupportingImports;
use crate::keys::KeyRecord;
use crate::keys::sources::KeySources;
use crate::state::{Rows, StateError};

impl Computer {
    /// Whether a row of `import` with this `label` would change a guess, by using it, repeating it or restoring it.
    pub fn is_new_to_guess(&self, import: RequestId, label: &MachineLabel) -> bool {
        let renames = &self.usage.renames;
        (renames.guess_of_label(&label.machine).is_some_and(|guess| guess.used_by.may_lack(import))
            && !self.machine.has_host_of(&label.machine))
            || label.serial.iter().any(|serial| self.has_undone_serial(serial))
            || renames
                .guesses
                .iter()
                .any(|guess| guess.is_supported_by_label(label) && guess.said_by.would_add(import))
    }

    /// Whether the computer has `serial`, but an undo has stopped that number from leading to the computer.
    pub(crate) fn has_undone_serial(&self, serial: &MachineId) -> bool {
        let is_freed = |guess: &Guess| guess.is_of_label(serial) && guess.is_void();
        self.serial.iter().any(|stored| stored.has_host_of(serial))
            && self.usage.renames.guesses.iter().any(is_freed)
    }

    /// Whether an authoritative device of the computer `guess.from` reports `guess.to` as its name or serial number.
    /// Such a report outweighs any import.
    pub(crate) fn is_confirmed_by_device(&self, guess: &Guess) -> bool {
        let is_called = |name: &str, id| MachineId::called(name).is_ok_and(|name| name.has_host_of(id));
        self.devices.iter().any(|device| {
            let has_old_name =
                is_called(&device.identity.name, &guess.from) && !guess.from.has_host_of(&guess.to);
            // The device must be the original computer's, and not one that the guess has brought to the record.
            (has_old_name || !guess.is_used() || device.first_seen <= guess.alone_until)
                && self.is_authoritative(Some(device.id))
                && self.usage.of(Some(device.id)).is_some_and(|installation| {
                    is_called(&installation.name, &guess.to)
                        || installation.serial.iter().any(|id| id.has_host_of(&guess.to))
                })
        })
    }

    /// Why a directory that lists `key` under this computer should send the key again; `None` if there is no need.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails.
    pub fn reason_to_send(
        &self,
        rows: &dyn Rows,
        key: &KeyRecord,
    ) -> Result<Option<&'static str>, StateError> {
        let guesses = self.usage.renames.guesses.iter().filter(|_| !self.life.is_retired_in_source);
        for guess in guesses.filter(|guess| guess.is_supported_by_key(key)) {
            if guess.said_by.are_all_undone() || guess.said_by.await_undo(rows)? {
                return Ok(Some("the import that renamed its computer is undone"));
            }
        }
        Ok((self.is_only_salvaged(key.id) && !self.waits_for_device(key))
            .then_some("it is withheld until it is imported again"))
    }

    /// The imports that support storing `key` under its computer. There is no list if anything but imports supports it.
    pub(crate) fn imports_supporting_key(
        &self,
        rows: &dyn Rows,
        key: &KeyRecord,
    ) -> Result<SupportingImports, StateError> {
        if !self.rests_on_imports(key) {
            return Ok(SupportingImports::default());
        }
        let sources = KeySources::read(rows, key.id)?;
        let claims = sources.recorded().filter(|claim| claim.machine == key.machine);
        Ok(SupportingImports::of(
            claims.map(|claim| claim.import).collect::<Option<Vec<_>>>().unwrap_or_default(),
        ))
    }
}
