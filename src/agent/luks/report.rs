//! The facts of a Linux machine and its volumes, for the report.

use std::fs;

use strongroom_domain::computers::reported::agent::AgentReport;
use strongroom_domain::computers::reported::{
    ComplianceDocument, DeviceError, DevicePolicy, MachineReport, VolumeReport,
};
use strongroom_values::ids::{LOCAL_DOMAIN, UserName};
use strongroom_values::limits::{TEXT_MAX_BYTES, USERS_MAX};
use strongroom_values::words::{
    Cipher, Conversion, DriveRule, Enforcement, MachineType, Protection, Protector, TpmState, VolumeKind,
};

use super::disks::UsedVolume;
use super::header::{LuksHeader, sha256, volume_on};
use super::round::{AgentRound, is_same_device};
use crate::report::{Description, MachineFacts, reportable};
use crate::state::{AgentState, ManagedVolume};
use crate::uplink::Cluster as _;
use crate::{AgentError, Uplink};

impl Uplink<'_> {
    /// Sends the compliance document, with the serial number of this computer.
    pub async fn report(&self, report: &MachineReport) -> Result<(), AgentError> {
        self.submit(
            &ComplianceDocument { report: report.clone(), serial: serial_number(), tpm: TpmState::Unknown },
            &Default::default(),
        )
        .await
    }
}

impl AgentRound<'_> {
    /// Describes the volumes in `used`, and those that the agent manages.
    pub(super) async fn description(&self, state: &AgentState, mut used: Vec<UsedVolume>) -> Description {
        let present = || state.volumes.iter().filter(|volume| !volume.is_absent);
        for ManagedVolume { device, .. } in present() {
            if !used.iter().any(|used| is_same_device(&used.device, device)) {
                let is_luks = volume_on(device) != Ok(None);
                used.push(UsedVolume {
                    device: device.clone(),
                    uuid: None,
                    kind: VolumeKind::Fixed,
                    is_luks,
                    inside: Vec::new(),
                });
            }
        }
        let mut volumes: Vec<VolumeReport> = Vec::new();
        for used in &used {
            let report = self
                .volume_report(used, present().find(|volume| is_same_device(&volume.device, &used.device)))
                .await;
            volumes.extend(report.filter(|new| volumes.iter().all(|known| known.volume != new.volume)));
        }
        Description {
            facts: MachineFacts {
                name: host_name(),
                make: fact("/sys/class/dmi/id/sys_vendor"),
                model: fact("/sys/class/dmi/id/product_name"),
                machine_type: machine_type(),
                os: os_release("PRETTY_NAME").unwrap_or_else(|| "Linux".to_owned()),
                serial: serial_number(),
                users: self.users.clone(),
            },
            tpm: TpmState::Unknown,
            agent_report: AgentReport {
                would_do: state.would_do(self.settings.rotate_days),
                ..Default::default()
            },
            // The agent has no rules of its own, and submits to those of the cluster.
            policy: DevicePolicy {
                enforcement: Enforcement::Enforced,
                cipher: None,
                os: DriveRule::NotConfigured,
                os_protector: None,
                fixed: DriveRule::NotConfigured,
                removable: DriveRule::NotConfigured,
            },
            volumes,
            error_code: present()
                .any(|volume| volume.luks.tpm_refuses)
                .then_some(DeviceError::TPM_DOES_NOT_OPEN),
        }
    }

    /// `None` if the volume has nothing that can serve as its id.
    async fn volume_report(
        &self,
        used: &UsedVolume,
        managed: Option<&ManagedVolume>,
    ) -> Option<VolumeReport> {
        let name = used.device.display().to_string();
        let id = managed.map(|managed| managed.id().into()).or(used.uuid.clone());
        let header = if used.is_luks { self.cryptsetup(&used.device).header().await.ok() } else { None };
        let (protection, conversion, method) = match &header {
            Some(header) if header.is_converting() => {
                (Protection::On, Conversion::EncryptionPaused, header.cipher())
            }
            Some(header) => (Protection::On, Conversion::Encrypted, header.cipher()),
            None if used.is_luks => (Protection::Unknown, Conversion::Unknown, Cipher::Unknown),
            None => (Protection::Off, Conversion::Decrypted, Cipher::None),
        };
        let works = |protector: &Protector| {
            *protector != Protector::Tpm || !managed.is_some_and(|known| known.luks.tpm_refuses)
        };
        let protectors = header.iter().flat_map(LuksHeader::protectors).map(|(_, protector)| protector);
        Some(VolumeReport {
            volume: id.as_ref().unwrap_or(&name).parse().ok()?,
            kind: used.kind,
            label: reportable(&name, TEXT_MAX_BYTES),
            protection,
            conversion,
            percent: None,
            method,
            protectors: protectors.filter(works).collect(),
            auto_unlock: false,
            recovery_keys: managed.map(|managed| managed.opening_keys().map(|key| key.id).collect()),
            reasons: Vec::new(),
            seen_at: None,
        })
    }
}

pub(crate) fn host_name() -> String {
    fact("/proc/sys/kernel/hostname")
}

/// A value of the file that describes the distribution.
pub(crate) fn os_release(name: &str) -> Option<String> {
    let release = fs::read_to_string("/etc/os-release").ok()?;
    let value = release.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix('='))?;
    Some(value.trim_matches(['"', '\'']).to_owned())
}

/// A digest of the UUID in the firmware, which only root may read. `None` if there is none.
pub(super) fn hardware() -> Option<String> {
    let uuid =
        fs::read_to_string("/sys/class/dmi/id/product_uuid").ok()?.trim().parse::<uuid::Uuid>().ok()?;
    // Kernels have differed in the order of its first bytes.
    let mut bytes = uuid.into_bytes();
    bytes[..8].sort_unstable();
    Some(sha256(&bytes))
}

/// Empty if the firmware has none.
fn serial_number() -> String {
    fact("/sys/class/dmi/id/product_serial")
}

/// The people who are signed in at the screen. They may get the machine's keys, so nobody counts if logind does not
/// answer.
pub(super) async fn seated_people() -> Vec<UserName> {
    let seated = strongroom_dialog::seated_users().await.unwrap_or_default();
    // Below and between these ranges are the accounts of the system.
    let people = seated.iter().filter(|user| matches!(user.id, 1_000..=60_513 | 65_536..));
    people.filter_map(|user| UserName::typed(&user.name, Some(LOCAL_DOMAIN)).ok()).take(USERS_MAX).collect()
}

/// By the chassis types of SMBIOS.
pub(super) fn machine_type() -> MachineType {
    let is_guest = fs::read_to_string("/proc/cpuinfo").is_ok_and(|info| info.contains(" hypervisor"));
    match fact("/sys/class/dmi/id/chassis_type").parse::<u8>() {
        _ if is_guest => MachineType::Virtual,
        Ok(8..=11 | 14 | 30..=32) => MachineType::Portable,
        Ok(3..=7 | 13 | 15 | 35 | 36) => MachineType::Desktop,
        Ok(17 | 23 | 28) => MachineType::Server,
        _ => MachineType::Unknown,
    }
}

pub(super) fn fact(path: &str) -> String {
    reportable(&fs::read_to_string(path).unwrap_or_default(), TEXT_MAX_BYTES)
}
