//! What a result says about a machine: enough to confirm it with the caller, and to tell why a key is missing.

use strongroom_values::ids::{MachineId, Timestamp, VolumeId};
use strongroom_values::inventory::Description;
use strongroom_values::named;
use strongroom_values::typed::lower;
use strongroom_values::words::Conversion;

use crate::compliance::{CompliancePolicy, Evidence, KeyFacts};
use crate::computers::reported::StateAt;
use crate::computers::{self, Computer, all_keys_of};
use crate::state::{Rows, StateError};

/// The description and the state of a machine.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MachineSummary {
    /// From its last report, and for what that leaves out, from imports. The name is empty if it repeats the id.
    pub description: Description,
    /// Its serial number.
    pub serial: Option<MachineId>,
    /// The time of its last report.
    pub reported_at: Option<Timestamp>,
    /// Whether it is retired.
    pub is_retired: bool,
    /// Whether it is lost or stolen.
    pub is_lost: bool,
    /// The encrypted volumes that no stored key opens, by its last report.
    pub volumes_without_key: Vec<VolumeId>,
    /// The reason to give if a search finds no key of it.
    pub(super) reason_for_no_key: NoKey,
}

/// Why a machine is listed without a key.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum NoKey {
    /// It has never reported, and no key is stored.
    #[default]
    NoReport,
    /// It reports that no volume is encrypted, or only with a clear key.
    NotEncrypted,
    /// It reports an encrypted volume, but no key is stored.
    NotStored,
    /// Its report does not say whether it is encrypted, and no key is stored.
    Unknown,
    /// It has keys, but the user by whom it was found may have none of them.
    NotForUser,
}

named!(NoKey:
    NoReport = "no-report",
    NotEncrypted = "not-encrypted",
    NotStored = "not-stored",
    Unknown = "unknown",
    NotForUser = "not-for-user",
);

impl MachineSummary {
    pub(super) fn read(rows: &dyn Rows, machine: &Computer, at: Timestamp) -> Result<Self, StateError> {
        let id = &machine.id;
        let (record, imported) =
            (computers::compliance(rows, id)?, machine.inventory.clone().unwrap_or_default());
        let reported = record.as_ref().map(|record| Description::from(&record.report)).unwrap_or_default();
        let mut description = reported.or(&imported);
        if let Some(name) = machine.access.names.last()
            && description.name.is_empty()
        {
            description.name.clone_from(name);
        }
        if [id.as_str(), id.parts().0].map(lower).contains(&lower(&description.name)) {
            description.name.clear();
        }

        let stored = all_keys_of(rows, &machine.id)?;
        let keys: Vec<_> =
            stored.iter().filter_map(|known| KeyFacts::of(&known.key, known.key.state)).collect();
        // Whether a key opens a volume depends on neither the policy nor an exemption.
        let evidence = Evidence {
            at,
            policy: &CompliancePolicy::default(),
            state_at: &StateAt::now(record.as_ref(), None),
            has_own_agent: false,
            is_revoked: false,
            first_seen: machine.first_seen,
            rotation_owed_since: None,
            keys: &keys,
            exemption: None,
        };
        let volumes = evidence.state().map_or(&[][..], |state| &state.volumes);
        let locked =
            volumes.iter().filter(|volume| volume.needs_recovery_key() && !evidence.is_recoverable(volume));
        let volumes_without_key: Vec<_> = locked.map(|volume| volume.volume.clone()).collect();
        let reason_for_no_key = if !stored.is_empty() {
            NoKey::NotForUser
        } else if record.is_none() {
            NoKey::NoReport
        } else if !volumes_without_key.is_empty() {
            NoKey::NotStored
        } else if !volumes.is_empty()
            && volumes
                .iter()
                .all(|volume| volume.conversion != Conversion::Unknown && !volume.needs_recovery_key())
        {
            NoKey::NotEncrypted
        } else {
            NoKey::Unknown
        };
        Ok(Self {
            description,
            reported_at: record.map(|record| record.at),
            is_retired: machine.access.life.retirement().is_some(),
            is_lost: machine.access.life.loss.is_some(),
            serial: machine.access.serial.clone(),
            volumes_without_key,
            reason_for_no_key,
        })
    }
}
