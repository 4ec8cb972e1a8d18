//! The report of a device on itself and its volumes. It is the JSON document of `compliance put` and
//! `compliance get`, and also what is stored.
//!
//! The schema beside this file, [`SCHEMA`], describes the document for authors of agents and scripts. A test
//! compares its fields and words with the types. Reading accepts more than the schema: the words of
//! `Get-BitLockerVolume`, `null` for an unknown value, and one volume instead of a list of one.
//!
//! [`MachineReport::checked`] sorts the lists whose order has no meaning, so that a report with its volumes
//! in another order counts as unchanged.

use serde::{Deserialize, Serialize};
use strongroom_values::digest::Canonical;
use strongroom_values::ids::{Invalid, KeyId, MachineId, Timestamp, UserName, VolumeId};
use strongroom_values::json;
use strongroom_values::limits::{TEXT_MAX_BYTES, USERS_MAX, check_length, check_text};
use strongroom_values::order::Order as _;
use strongroom_values::secrets::check_is_none;
use strongroom_values::words::{
    Cipher, Conversion, DriveRule, Enforcement, MachineType, Protection, Protector, VolumeKind,
};

use super::codes::Code;
use super::lenient::{code, list, optional_list, or_default, percent, users};
use super::{MachineState, VolumeState};
use crate::computers::USERS_PER_MACHINE_MAX;

/// Longest document, in bytes. A machine with the most volumes fits.
pub const DOCUMENT_MAX_BYTES: usize = 128 * 1_024;
/// The JSON Schema (draft 2020-12) of a document.
pub const SCHEMA: &str = include_str!("../report.schema.json");
/// Longest text of an error, in bytes.
pub const ERROR_TEXT_MAX_BYTES: usize = 512;
/// Most volumes of a machine.
pub const VOLUMES_MAX: usize = 64;
/// Most protectors of a volume in a report. One of each type is stored.
pub const PROTECTORS_MAX: usize = 32;
/// Most reasons of a volume in a report. Each is stored once.
pub const REASONS_MAX: usize = 32;
/// Most recovery protectors of a volume.
pub const RECOVERY_KEYS_MAX: usize = 16;

/// The field of errors about the whole document.
const FIELD: &str = "document";

const _: () = assert!(USERS_MAX <= USERS_PER_MACHINE_MAX);

/// The beginning of the field `agent` in the reports of our own agents.
const OWN_AGENT: &str = "strongroom";

/// Separates this hash from others. It has the version of the layout.
const FACTS_LABEL: &str = "strongroom compliance facts v1";

/// The report of a device on itself.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct MachineReport {
    /// The machine.
    pub machine: MachineId,
    /// The time, by the device's clock.
    #[serde(with = "time_text")]
    pub at: Timestamp,
    /// The domain. Here and below, an empty text means unknown.
    #[serde(default, deserialize_with = "or_default")]
    pub domain: String,
    /// The name, as its users know it.
    #[serde(default, deserialize_with = "or_default")]
    pub name: String,
    /// The maker.
    #[serde(default, deserialize_with = "or_default")]
    pub make: String,
    /// The model.
    #[serde(default, deserialize_with = "or_default")]
    pub model: String,
    /// The type of machine.
    #[serde(rename = "type", default, deserialize_with = "or_default")]
    pub machine_type: MachineType,
    /// The operating system with its version.
    #[serde(default, deserialize_with = "or_default")]
    pub os: String,
    /// The version of the reporting agent.
    #[serde(default, deserialize_with = "or_default")]
    pub agent: String,
    /// The users. The last one was seen last.
    #[serde(default, deserialize_with = "users")]
    pub users: Vec<UserName>,
    /// The policy of the device's own management.
    pub policy: DevicePolicy,
    /// The device's error, if there is one.
    #[serde(default)]
    pub error: Option<DeviceError>,
    /// The volumes, each once.
    #[serde(deserialize_with = "list")]
    pub volumes: Vec<VolumeReport>,
}

/// The policy of the device's own management, as the device reports it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DevicePolicy {
    /// Whether it is enforced.
    pub enforcement: Enforcement,
    /// The demanded cipher.
    #[serde(default)]
    pub cipher: Option<Cipher>,
    /// The rule for the operating system's drive.
    #[serde(default, deserialize_with = "or_default")]
    pub os: DriveRule,
    /// The demanded protector of the operating system's drive.
    #[serde(default)]
    pub os_protector: Option<Protector>,
    /// The rule for other built-in drives.
    #[serde(default, deserialize_with = "or_default")]
    pub fixed: DriveRule,
    /// The rule for removable drives.
    #[serde(default, deserialize_with = "or_default")]
    pub removable: DriveRule,
}

/// An error on a device.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DeviceError {
    /// An HRESULT, an exit code or the like.
    #[serde(deserialize_with = "code")]
    pub code: u32,
    /// The message.
    #[serde(default, deserialize_with = "or_default")]
    pub text: String,
}

/// The codes of our own agents. They are HRESULTs of the range that Windows leaves to others.
impl DeviceError {
    /// The key in escrow does not open a volume. The report does not list it there.
    pub const KEY_DOES_NOT_OPEN: u32 = 0xA053_0001;
    /// Only a person can authorise a new key.
    pub const NEEDS_PERSON: u32 = 0xA053_0002;
    /// Any other failure.
    pub const AGENT_FAILED: u32 = 0xA053_0003;
    /// The TPM no longer opens a volume that it is enrolled for.
    pub const TPM_DOES_NOT_OPEN: u32 = 0xA053_0005;
    /// The agent's state was made on other hardware: this is a cloned image, or the mainboard is new.
    pub const OTHER_HARDWARE: u32 = 0xA053_0006;

    /// A code as manuals print it: an HRESULT of a failure in hexadecimal, and an exit code in decimal.
    pub fn code_text(code: u32) -> String {
        if code >= 0x8000_0000 { format!("{code:#010X}") } else { code.to_string() }
    }
}

/// The report on one volume.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct VolumeReport {
    /// The id under which the volume's keys are escrowed.
    pub volume: VolumeId,
    /// The kind.
    pub kind: VolumeKind,
    /// The label.
    #[serde(default, deserialize_with = "or_default")]
    pub label: String,
    /// Whether protectors guard the key.
    pub protection: Protection,
    /// The encryption state.
    pub conversion: Conversion,
    /// The encrypted part in percent, if known.
    #[serde(default, deserialize_with = "percent")]
    pub percent: Option<u8>,
    /// The cipher.
    #[serde(default, deserialize_with = "or_default")]
    pub method: Cipher,
    /// The protectors.
    #[serde(default, deserialize_with = "list")]
    pub protectors: Vec<Protector>,
    /// Whether the operating system unlocks it automatically.
    #[serde(default, deserialize_with = "or_default")]
    pub auto_unlock: bool,
    /// The ids of its current recovery protectors. Absent if the device cannot read them, empty if there are
    /// none.
    #[serde(default, deserialize_with = "optional_list")]
    pub recovery_keys: Option<Vec<KeyId>>,
    /// Why it does not comply, according to the device.
    #[serde(default, deserialize_with = "list")]
    pub reasons: Vec<Code>,
    /// When the device last saw the volume, if that was before the report: a removable drive may not be
    /// plugged in.
    #[serde(default, with = "optional_time_text")]
    pub seen_at: Option<Timestamp>,
}

impl MachineReport {
    /// Reads a document and checks it.
    ///
    /// # Errors
    /// [`Invalid`] with the path of the field that is wrong: `volumes[1].percent`.
    pub fn from_json(text: &str) -> Result<Self, Invalid> {
        if text.len() > DOCUMENT_MAX_BYTES {
            return Err(Invalid::new(
                FIELD,
                format!("The value is too long. Shorten it to at most {DOCUMENT_MAX_BYTES} bytes."),
            ));
        }
        let report = json::read::<Self>("", FIELD, text).map_err(json::plain)?.checked()?;
        check_is_none("machine", report.machine.as_str())?;
        for (field, text) in report.texts() {
            check_is_none(field, text)?;
        }
        for (place, volume) in report.volumes.iter().enumerate() {
            check_is_none(&format!("volumes[{place}].volume"), volume.volume.as_str())?;
            check_is_none(&format!("volumes[{place}].label"), &volume.label)?;
        }
        Ok(report)
    }

    /// Writes a document on one line, with every field.
    pub fn to_json(&self) -> String {
        serde_json::to_string(self).expect("text, numbers and lists of them, and no I/O")
    }

    /// Checks texts, lengths and times, and sorts all lists but that of the users.
    ///
    /// # Errors
    /// [`Invalid`] with the path of the field that is wrong.
    pub fn checked(mut self) -> Result<Self, Invalid> {
        self.check()?;
        for volume in &mut self.volumes {
            sort(&mut volume.protectors);
            sort(&mut volume.reasons);
            if let Some(keys) = &mut volume.recovery_keys {
                sort(keys);
            }
        }
        self.volumes.order_by(|one, other| one.volume.cmp(&other.volume));
        Ok(self)
    }

    fn check(&self) -> Result<(), Invalid> {
        for (field, text) in self.texts() {
            check_text(field, text, TEXT_MAX_BYTES)?;
        }
        check_length("users", &self.users, USERS_MAX)?;
        if let Some(error) = &self.error {
            check_text("error.text", &error.text, ERROR_TEXT_MAX_BYTES)?;
        }
        check_length("volumes", &self.volumes, VOLUMES_MAX)?;
        for (index, volume) in self.volumes.iter().enumerate() {
            volume.check(&format!("volumes[{index}]"), self.at)?;
            // Two entries for one volume could contradict each other.
            if self.volumes[..index].iter().any(|other| other.volume == volume.volume) {
                return Err(Invalid::new(
                    format!("volumes[{index}].volume"),
                    "This volume is listed twice. Remove one entry.",
                ));
            }
        }
        Ok(())
    }

    /// The free texts, with the names of their fields.
    fn texts(&self) -> [(&'static str, &str); 6] {
        let Self { domain, name, make, model, os, agent, .. } = self;
        [("domain", domain), ("name", name), ("make", make), ("model", model), ("os", os), ("agent", agent)]
    }

    /// Whether the sender is one of Strongroom's agents.
    pub fn is_from_own_agent(&self) -> bool {
        self.agent.get(..OWN_AGENT.len()).is_some_and(|start| start.eq_ignore_ascii_case(OWN_AGENT))
    }

    /// The state, whose changes are kept.
    pub fn state(&self) -> MachineState {
        MachineState {
            enforcement: self.policy.enforcement,
            error: self.error.as_ref().map(|error| error.code),
            volumes: self.volumes.iter().map(VolumeReport::state).collect(),
        }
    }

    /// A hash of the report without its time. If two reports have the same hash, the later one says nothing
    /// new.
    pub fn digest(&self) -> [u8; 32] {
        let Self {
            machine,
            at: _,
            domain,
            name,
            make,
            model,
            machine_type,
            os,
            agent,
            users,
            policy,
            error,
            volumes,
        } = self;
        let mut canonical = Canonical::new(FACTS_LABEL).text(machine.as_str());
        for text in [domain, name, make, model, machine_type.as_str(), os, agent] {
            canonical = canonical.text(text);
        }
        canonical =
            policy.hash_into(canonical.list(users, |canonical, user| canonical.text(&user.to_string())));
        canonical = match error {
            None => canonical.number(0),
            Some(error) => canonical.number(1).number(error.code.into()).text(&error.text),
        };
        canonical.list(volumes, |canonical, volume| volume.hash_into(canonical)).sha256()
    }
}

impl DevicePolicy {
    fn hash_into(&self, canonical: Canonical) -> Canonical {
        let Self { enforcement, cipher, os, os_protector, fixed, removable } = self;
        canonical
            .text(enforcement.as_str())
            .optional_text(cipher.map(Cipher::as_str))
            .text(os.as_str())
            .optional_text(os_protector.map(Protector::as_str))
            .text(fixed.as_str())
            .text(removable.as_str())
    }
}

impl VolumeReport {
    /// Whether the device reports this key on the volume.
    pub fn lists(&self, key: KeyId) -> bool {
        self.recovery_keys.as_ref().is_some_and(|keys| keys.contains(&key))
    }

    /// The state, whose changes are kept.
    pub fn state(&self) -> VolumeState {
        VolumeState {
            volume: self.volume.clone(),
            kind: self.kind,
            protection: self.protection,
            conversion: self.conversion,
            method: self.method,
            protectors: self.protectors.clone(),
            auto_unlock: self.auto_unlock,
            recovery_keys: self.recovery_keys.clone(),
            reasons: self.reasons.clone(),
        }
    }

    fn check(&self, path: &str, reported_at: Timestamp) -> Result<(), Invalid> {
        check_text(&format!("{path}.label"), &self.label, TEXT_MAX_BYTES)?;
        check_length(&format!("{path}.protectors"), &self.protectors, PROTECTORS_MAX)?;
        check_length(&format!("{path}.reasons"), &self.reasons, REASONS_MAX)?;
        if let Some(keys) = &self.recovery_keys {
            check_length(&format!("{path}.recovery_keys"), keys, RECOVERY_KEYS_MAX)?;
        }
        if self.percent.is_some_and(|percent| percent > 100) {
            return Err(Invalid::new(format!("{path}.percent"), "0 to 100"));
        }
        if self.seen_at.is_some_and(|seen| seen > reported_at) {
            return Err(Invalid::new(
                format!("{path}.seen_at"),
                "This time is later than the report's own time in the field `at`. Correct one of the two.",
            ));
        }
        Ok(())
    }

    fn hash_into(&self, canonical: Canonical) -> Canonical {
        // The state covers the other fields.
        let canonical = self.state().hash_into(canonical).text(&self.label);
        canonical.optional_text(self.percent).optional_text(self.seen_at.map(|seen| seen.0))
    }
}

fn sort<T: Ord>(list: &mut Vec<T>) {
    list.sort_unstable();
    list.dedup();
}

/// Times: RFC 3339 in documents, numbers in rows.
mod time_text {
    use serde::{Deserialize, Deserializer, Serialize, Serializer};
    use strongroom_values::ids::{Invalid, Timestamp};

    pub(super) fn serialize<S: Serializer>(at: &Timestamp, serializer: S) -> Result<S::Ok, S::Error> {
        if serializer.is_human_readable() { serializer.collect_str(at) } else { at.serialize(serializer) }
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Timestamp, D::Error> {
        if deserializer.is_human_readable() {
            let text = String::deserialize(deserializer)?;
            text.parse().map_err(|invalid: Invalid| serde::de::Error::custom(invalid.stored()))
        } else {
            Timestamp::deserialize(deserializer)
        }
    }
}

/// [`time_text`] for optional times.
mod optional_time_text {
    use serde::{Deserialize, Deserializer, Serialize, Serializer};
    use strongroom_values::ids::Timestamp;

    #[derive(Serialize, Deserialize)]
    struct TimeText(#[serde(with = "super::time_text")] Timestamp);

    pub(super) fn serialize<S: Serializer>(at: &Option<Timestamp>, serializer: S) -> Result<S::Ok, S::Error> {
        at.map(TimeText).serialize(serializer)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<Option<Timestamp>, D::Error> {
        Ok(Option::<TimeText>::deserialize(deserializer)?.map(|TimeText(at)| at))
    }
}

#[cfg(test)]
mod tests;
