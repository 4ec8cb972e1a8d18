//! What a computer's findings depend on, apart from the states that it has reported.
//!
//! These follow from many parts of its row, and have no dates of their own. So each command is watched, and the concerns
//! that it replaces go to the computer's [past], where a report of an earlier day finds them.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use strongroom_values::ids::{DeviceId, KeyId, MachineId, Timestamp};
use strongroom_values::words::FindingKind;

use super::devices::agent_record::AgentRecord;
use super::keys::counts_as_clone_until;
use super::past::{self, Fact};
use super::reported::DeviceError;
use super::{Access, Computer, lookup};
use crate::keys::{KEYS_PER_MACHINE_MAX, StoredKey, is_in_use};
use crate::state::cache::Cache;
use crate::state::{Encode, Rows, State, StateError, Table, Visibility};

/// Most keys of one list that the past keeps, so that a device which sends thousands cannot fill it.
const KEPT_KEYS_MAX: usize = 64;
/// The errors of an agent that are findings.
const ERRORS: [u32; 3] =
    [DeviceError::KEY_DOES_NOT_OPEN, DeviceError::TPM_DOES_NOT_OPEN, DeviceError::OTHER_HARDWARE];

/// The concerns of one computer. Most computers have none.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Concerns {
    /// Since when a rotation is due.
    pub rotation_owed_since: Option<Timestamp>,
    /// Those [`ERRORS`] that came with the newest report.
    pub(crate) errors: Vec<u32>,
    /// The beginning and the end of the last finding `unusual-recovery`.
    pub(crate) unusual_recovery: Option<(Timestamp, Timestamp)>,
    /// Those of the finding `device-refused`.
    pub(crate) refusal: Option<(Timestamp, Timestamp)>,
    /// The keys that an officer must look at.
    pub(crate) keys: Vec<KeyConcern>,
    /// About the device that has sent the newest report.
    pub(crate) reporter: DeviceConcerns,
    /// About the other devices that report.
    pub(crate) others: Vec<(DeviceId, DeviceConcerns)>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct KeyConcern {
    pub kind: FindingKind,
    pub key: KeyId,
    /// When it ends by itself.
    pub until: Option<Timestamp>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct DeviceConcerns {
    /// Nothing but its own word says that the device is this computer.
    pub is_unproved: bool,
    /// The keys in use that only other devices have sent. They are not missing on this one.
    pub keys_of_others: Vec<KeyId>,
}

impl Concerns {
    /// The concerns of `computer`, which has these `keys`.
    pub(crate) fn of(computer: &Computer, keys: &[StoredKey]) -> Self {
        let (access, agent) = (&computer.access, computer.agent.as_ref());
        let errors = agent.and_then(|agent| agent.report.as_ref()).map_or(&[][..], |own| &own.errors);
        let of_device = |device| DeviceConcerns::of(access, keys, device);
        let others = agent.iter().flat_map(|agent| &agent.other_reports);
        Self {
            rotation_owed_since: computer.rotation_owed_since,
            errors: ERRORS.into_iter().filter(|code| errors.iter().any(|own| own.code == *code)).collect(),
            unusual_recovery: agent.and_then(AgentRecord::finding),
            refusal: agent.and_then(AgentRecord::refusal),
            keys: KeyConcern::all_of(computer, keys),
            reporter: of_device(access.reporter.and_then(|(device, _)| device)),
            others: others.map(|other| (other.device, of_device(Some(other.device)))).collect(),
        }
    }

    /// The concerns of a stored computer, as its past would keep them. Archived keys are not read.
    pub fn read(rows: &dyn Rows, id: &MachineId) -> Result<Option<Self>, StateError> {
        let Some(computer) = lookup::machine(rows, id)? else { return Ok(None) };
        // Only what devices have done makes it necessary to look at the keys.
        let has_devices = !(computer.access.devices.is_empty() && computer.access.used_again.is_empty());
        let keys = match has_devices && computer.keys_apart > 0 {
            true => Cow::Owned(computer.unarchived_keys(rows, KEYS_PER_MACHINE_MAX)?),
            false => Cow::Borrowed(&computer.keys[..]),
        };
        let mut concerns = Self::of(&computer, &keys);
        concerns.keys.truncate(KEPT_KEYS_MAX);
        let devices = concerns.others.iter_mut().map(|(_, device)| device).chain([&mut concerns.reporter]);
        devices.for_each(|device| device.keys_of_others.truncate(KEPT_KEYS_MAX));
        Ok(Some(concerns))
    }

    /// Only a rotation that is due. The releases before 0.5.0 knew the other concerns only for the present.
    #[must_use]
    pub fn dated(&self) -> Self {
        Self { rotation_owed_since: self.rotation_owed_since, ..Self::default() }
    }

    /// The times at which a concern begins or ends by itself.
    pub(crate) fn times(&self) -> impl Iterator<Item = Timestamp> {
        let periods = self.unusual_recovery.iter().chain(&self.refusal).map(|(_, end)| *end);
        periods.chain(self.keys.iter().filter_map(|key| key.until)).chain(self.rotation_owed_since)
    }
}

impl KeyConcern {
    fn all_of(Computer { access, disputed_keys, .. }: &Computer, keys: &[StoredKey]) -> Vec<Self> {
        let lasting = |kind| move |key: KeyId| Self { kind, key, until: None };
        let disputed = disputed_keys.iter().copied();
        let unproved = access.unproved_keys(keys).into_iter().map(|key| key.id);
        let shared = BTreeSet::from_iter(access.shared.iter().copied()).into_iter();
        let on_clones = access.current_keys(keys).filter_map(|stored| {
            let uses = access.used_again.iter().filter(|(key, _)| *key == stored.key.id);
            let until = uses.map(|(_, at)| counts_as_clone_until(*at)).max()?;
            Some(Self { kind: FindingKind::MachineCloned, key: stored.key.id, until: Some(until) })
        });
        disputed
            .map(lasting(FindingKind::KeyDisputed))
            .chain(unproved.map(lasting(FindingKind::KeyNotProved)))
            .chain(shared.map(lasting(FindingKind::KeyShared)))
            .chain(on_clones)
            .collect()
    }
}

impl DeviceConcerns {
    fn of(access: &Access, keys: &[StoredKey], device: Option<DeviceId>) -> Self {
        let is_of_others = |key: &KeyId| {
            device.is_some()
                && !access.has_proved(device, *key)
                && access.devices.iter().any(|other| other.proved.contains(key))
        };
        let in_use = keys.iter().filter(|stored| is_in_use(&stored.key)).map(|stored| stored.key.id);
        Self {
            is_unproved: !access.is_authoritative(device) && !access.is_rejected(device),
            keys_of_others: in_use.filter(is_of_others).collect(),
        }
    }
}

/// The state of one command, which remembers the concerns of each computer before the command first changes it.
pub(crate) struct Watch<'a> {
    state: &'a mut dyn State,
    before: BTreeMap<MachineId, Concerns>,
}

impl<'a> Watch<'a> {
    pub fn new(state: &'a mut dyn State) -> Self {
        Self { state, before: BTreeMap::new() }
    }

    /// Stores the concerns that the command has replaced at the time `now`.
    pub fn finish(self, now: Timestamp) -> Result<(), StateError> {
        for (id, before) in self.before {
            if Concerns::read(self.state, &id)?.is_some_and(|after| after != before) {
                past::note(self.state, &id, Fact::Concerns(Box::new(before)), now)?;
            }
        }
        Ok(())
    }
}

impl State for Watch<'_> {
    fn will_change(&mut self, id: &MachineId) -> Result<(), StateError> {
        if !self.before.contains_key(id) {
            self.before.extend(Concerns::read(self.state, id)?.map(|concerns| (id.clone(), concerns)));
        }
        Ok(())
    }

    fn write(&mut self, table: Table, key: &[u8], row: &dyn Encode) {
        self.state.write(table, key, row);
    }

    fn remove(&mut self, table: Table, key: &[u8]) {
        self.state.remove(table, key);
    }
}

impl Rows for Watch<'_> {
    fn value(&self, table: Table, key: &[u8]) -> Result<Option<Bytes>, StateError> {
        self.state.value(table, key)
    }

    fn values(
        &self,
        table: Table,
        prefix: &[u8],
        after: Option<&[u8]>,
        limit: usize,
    ) -> Result<Vec<Bytes>, StateError> {
        self.state.values(table, prefix, after, limit)
    }

    fn cache(&self) -> Option<&Cache> {
        self.state.cache()
    }

    fn scope(&self) -> Option<&dyn Visibility> {
        self.state.scope()
    }
}
