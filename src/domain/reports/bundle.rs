//! The rows of one machine. Reports take one machine at a time, so that memory does not limit the number of
//! machines.

use std::sync::Arc;

use strongroom_values::order::Order as _;
use strongroom_values::sealed::{Fingerprint, Sealed};

use crate::compliance::mode::ModeSubject;
use crate::computers::exemption::Exemption;
use crate::computers::past::MachinePast;
use crate::computers::reported::history::CHANGES_MAX;
use crate::computers::reported::{ComplianceChange, LastContact};
use crate::computers::scope::Members;
use crate::computers::{self, Computer, archived_keys_of};
use crate::keys::{FIND_ROWS_MAX, KEYS_PER_MACHINE_MAX, StoredKey};
use crate::state::{Rows, RowsExt as _, StateError};

/// Everything known of one machine.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Bundle {
    /// The computer. Its keys are in [`Bundle::keys`], and its report has the times of the last contact.
    pub machine: Computer,
    /// The last contact.
    pub contact: Option<LastContact>,
    /// The exemption, if one was ever requested.
    pub exemption: Option<Exemption>,
    /// The keys in the order of their ids, [without their secrets](remove_secret).
    pub keys: Vec<StoredKey>,
    /// The changes of state, oldest first. For a report on the past, those
    /// [around](crate::computers::reported::history::around) that time are enough.
    pub changes: Vec<ComplianceChange>,
    /// Its former facts. A report on the present does not need them.
    pub past: MachinePast,
}

impl Bundle {
    /// Reads the other rows of `machine`.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails.
    pub fn read(rows: &dyn Rows, machine: impl Into<Arc<Computer>>) -> Result<Self, StateError> {
        let machine = Arc::unwrap_or_clone(machine.into());
        let id = &machine.id;
        let mut keys = machine.unarchived_keys(rows, KEYS_PER_MACHINE_MAX)?;
        keys.extend(archived_keys_of(rows, id, FIND_ROWS_MAX)?);
        let bundle = Self {
            contact: computers::last_contact(rows, id)?,
            exemption: computers::exemption(rows, id)?,
            keys,
            changes: rows.rows(&ComplianceChange::prefix(id), None, CHANGES_MAX)?,
            past: MachinePast::read(rows, id)?,
            machine: Computer { keys: Vec::new(), ..machine },
        };
        Ok(bundle.completed())
    }

    /// Completes rows as they are stored. Later contacts outdate the times in the report and in the newest change.
    #[must_use]
    pub fn completed(mut self) -> Self {
        self.keys.append(&mut self.machine.keys);
        self.keys.iter_mut().for_each(remove_secret);
        self.keys.order_by_key(|stored| stored.key.id);
        let said = self.contact.as_ref().and_then(|contact| contact.said.as_ref());
        said.iter().for_each(|said| said.add_repeats_to(&mut self.changes));
        self.machine.report = self.machine.report.map(|record| record.with_times_of(said));
        self
    }

    /// Whether it is a Mac, by its keys or by its report.
    pub fn is_mac(&self) -> bool {
        ModeSubject::is_mac(&self.keys, self.machine.report.as_ref())
    }

    /// What decides about the mode of its agent.
    pub fn mode_subject(&self) -> ModeSubject {
        ModeSubject::listed(&self.machine, &self.machine.id)
            .reported(self.machine.report.as_ref(), self.is_mac())
    }
}

/// Removes what reports must not have: the sealed secret and its hash.
pub fn remove_secret(StoredKey { key, .. }: &mut StoredKey) {
    key.sealed = Sealed { key_version: 0, nonce: [0; 12], ciphertext: Vec::new() };
    (key.sealed_package, key.fingerprint) = (None, Fingerprint([0; 32]));
}

impl Members {
    /// As [`Members::has`], for a machine whose rows were read.
    pub fn has_bundle(&self, bundle: &Bundle) -> bool {
        !self.is_limited() || self.matches(&bundle.machine.targets())
    }
}
