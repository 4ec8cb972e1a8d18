//! TODO

use crate::access::computer::Computer;
use crate::access::records::guesses::Guess;
use crate::access::records::labels::MachineLabel;
use crate::access::records::witnesses::Witnesses;
use crate::keys::KeyRecord;
use crate::keys::sources::KeySources;
use crate::state::{Rows, StateError};
use crate::values::ids::{MachineId, RequestId};

impl Computer {
    /// Whether the `label` of `import` is news to a guess.
    pub fn is_news_for_guess(&self, import: RequestId, label: &MachineLabel) -> bool {
        let renames = &self.usage.renames;
        (renames.guess_of_label(&label.machine).is_some_and(|own| own.used_by.may_lack(import))
            && !self.machine.has_host_of(&label.machine))
            || label.serial.iter().any(|serial| self.has_undone_serial(serial))
            || renames.guesses.iter().any(|own| own.is_said_by_label(label) && own.said_by.lack(import))
    }

    /// Whether the machine has `serial`, which an undo has freed.
    pub(crate) fn has_undone_serial(&self, serial: &MachineId) -> bool {
        let is_freed = |own: &Guess| own.is_of_label(serial) && own.is_void();
        self.serial.iter().any(|own| own.has_host_of(serial))
            && self.usage.renames.guesses.iter().any(is_freed)
    }

    /// Whether a believed device of the machine `from` says that it is `to`. It knows better than any import.
    pub(crate) fn is_reported(&self, guess: &Guess) -> bool {
        let is_called = |name: &str, id| MachineId::called(name).is_ok_and(|name| name.has_host_of(id));
        self.devices.iter().any(|device| {
            let has_old_name =
                is_called(&device.identity.name, &guess.from) && !guess.from.has_host_of(&guess.to);
            (has_old_name || !guess.is_used() || device.first_seen <= guess.alone_until)
                && self.is_authoritative(Some(device.id))
                && self.usage.of(Some(device.id)).is_some_and(|own| {
                    is_called(&own.name, &guess.to) || own.serial.iter().any(|id| id.has_host_of(&guess.to))
                })
        })
    }

    /// Why a directory that has `key` under this machine should send it again.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails.
    pub fn reason_to_send<R: Rows>(
        &self,
        rows: &R,
        key: &KeyRecord,
    ) -> Result<Option<&'static str>, StateError> {
        let guesses = self.usage.renames.guesses.iter().filter(|_| !self.life.is_retired_in_source);
        for guess in guesses.filter(|own| own.is_said_by_key(key)) {
            if guess.said_by.are_gone() || guess.said_by.await_undo(rows)? {
                return Ok(Some("the import that renamed its computer is undone"));
            }
        }
        Ok((self.is_only_salvaged(key.id) && !self.waits_for_device(key))
            .then_some("it is withheld until it is imported again"))
    }

    /// The imports on which the place of `key` rests.
    pub(crate) fn witnesses_of<R: Rows>(&self, rows: &R, key: &KeyRecord) -> Result<Witnesses, StateError> {
        if !self.rests_on_imports(key) {
            return Ok(Witnesses::default());
        }
        let sources = KeySources::read(rows, key.id)?;
        let claims = sources.recorded().filter(|own| own.machine == key.machine);
        Ok(Witnesses::of(claims.map(|own| own.import).collect::<Option<Vec<_>>>().unwrap_or_default()))
    }
}
