//! The rows of one machine. Reports take one machine at a time, so that memory does not limit the number of
//! machines.

use strongroom_values::sealed::{Fingerprint, Sealed};

use crate::compliance::mode::ModeSubject;
use crate::computers::devices::agent_record::AgentRecord;
use crate::computers::exemption::Exemption;
use crate::computers::inventory::InventoryRecord;
use crate::computers::past::MachinePast;
use crate::computers::reported::history::CHANGES_MAX;
use crate::computers::reported::{ComplianceChange, ComplianceRecord, LastContact};
use crate::computers::scope::Members;
use crate::computers::{self, Computer, MachineRecord};
use crate::keys::KeyRecord;
use crate::keys::rotation::{MachineKeyState, all_keys_of};
use crate::policy::patterns::PatternTargets;
use crate::state::keyed::KeyedRow as _;
use crate::state::{Rows, RowsExt as _, StateError};

/// Everything known of one machine.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Bundle {
    /// The machine.
    pub machine: MachineRecord,
    /// The assignments and devices, as they are stored.
    pub access: Option<Computer>,
    /// The last contact.
    pub contact: Option<LastContact>,
    /// The description from imports.
    pub inventory: Option<InventoryRecord>,
    /// The newest report.
    pub compliance: Option<ComplianceRecord>,
    /// The exemption, if one was ever requested.
    pub exemption: Option<Exemption>,
    /// The keys in the order of their ids, [without their secrets](without_secrets).
    pub keys: Vec<MachineKeyState>,
    /// The changes of state, oldest first. For a report on the past, those
    /// [around](crate::computers::reported::history::around) that time are enough.
    pub changes: Vec<ComplianceChange>,
    /// What is known of its agent and its recoveries.
    pub agent: Option<AgentRecord>,
    /// Its former facts. A report on the present does not need them.
    pub past: MachinePast,
}

impl Bundle {
    /// Reads the rows of `machine`.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails.
    pub fn read(rows: &dyn Rows, machine: MachineRecord) -> Result<Self, StateError> {
        let keys = all_keys_of(rows, &machine.id)?.into_iter();
        let keys = keys.map(|known| MachineKeyState { key: without_secrets(known.key), ..known });
        let id = &machine.id;
        let bundle = Self {
            access: computers::access(rows, id)?,
            contact: computers::last_contact(rows, id)?,
            inventory: computers::inventory(rows, id)?,
            compliance: rows.row(&id.row_key())?,
            exemption: computers::exemption(rows, id)?,
            keys: keys.collect(),
            changes: rows.rows(&ComplianceChange::prefix(id), None, CHANGES_MAX)?,
            agent: AgentRecord::read(rows, &id.row_key())?,
            past: MachinePast::read(rows, id)?,
            machine,
        };
        Ok(bundle.with_last_times())
    }

    /// Completes rows as they are stored: later contacts outdate the times in the report and in the newest change.
    #[must_use]
    pub fn with_last_times(mut self) -> Self {
        let said = self.contact.as_ref().and_then(|contact| contact.said.as_ref());
        said.iter().for_each(|said| said.add_repeats_to(&mut self.changes));
        self.compliance = self.compliance.map(|record| record.with_times_of(said));
        self
    }

    /// Whether it is a Mac, by its keys or by its report.
    pub fn is_mac(&self) -> bool {
        ModeSubject::is_mac(&self.keys, self.compliance.as_ref())
    }

    /// What decides about the mode of its agent.
    pub fn mode_subject(&self) -> ModeSubject {
        let id = &self.machine.id;
        ModeSubject::listed(id, id, self.inventory.as_ref(), self.access.as_ref())
            .reported(self.compliance.as_ref(), self.is_mac())
    }

    /// What decides about the groups of the machine.
    pub fn targets(&self) -> PatternTargets {
        PatternTargets::without_reports(&self.machine.id, self.inventory.as_ref(), self.access.as_ref())
    }
}

/// Removes what reports must not have: the sealed secret and its hash.
pub fn without_secrets(key: KeyRecord) -> KeyRecord {
    let empty = Sealed { key_version: 0, nonce: [0; 12], ciphertext: Vec::new() };
    KeyRecord { sealed: empty, sealed_package: None, fingerprint: Fingerprint([0; 32]), ..key }
}

impl Members {
    /// As [`Members::has`], for a machine whose rows were read.
    pub fn has_bundle(&self, bundle: &Bundle) -> bool {
        !self.is_limited() || self.matches(&bundle.targets())
    }
}
