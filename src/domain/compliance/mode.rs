//! The mode of a computer's agent: one word for what the compliance policy tells it to do.
//!
//! A mode is not stored. It is derived from `may_change`, `enforce`, `required` and `os_protectors`, by the same functions
//! that answer the agent. So the portal cannot show one mode while the agent is told another.

use std::collections::BTreeSet;

use strongroom_values::ids::{MachineId, Timestamp, real_domain};
use strongroom_values::named;
use strongroom_values::requirements::{DriveSetting, MayChange};
use strongroom_values::secrets::SecretKind;
use strongroom_values::typed::letters;
use strongroom_values::words::{MachineType, Protection, VolumeKind};

use super::{CompliancePolicy, policy};
use crate::compliance::groups::{GroupSettings, deciding_group};
use crate::compliance::policy::asks_for_pin;
use crate::computers::reported::{ComplianceRecord, MachineReport, VolumeState};
use crate::computers::{self, Computer};
use crate::keys::{KEYS_PER_MACHINE_MAX, StoredKey};
use crate::policy::patterns::PatternTargets;
use crate::state::{Rows, StateError};

const NO_DRIVES: DriveSetting<bool> = DriveSetting { os: false, fixed: false, removable: false };

/// What an agent does.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum AgentMode {
    /// The cluster does not say, so MBAM's group policy and the agent's own settings decide.
    Unset,
    /// It escrows the keys that it finds, and changes no drive.
    Report,
    /// It also adds and rotates recovery keys.
    Keys,
    /// It also encrypts the required drives.
    Encrypt,
    /// It also asks the user for a PIN.
    Pin,
}

named!(AgentMode, "mode":
    Unset = "unset",
    Report = "report",
    Keys = "keys",
    Encrypt = "encrypt",
    Pin = "pin",
);

impl AgentMode {
    /// Whether the agent encrypts drives without an order.
    pub fn encrypts(self) -> bool {
        matches!(self, Self::Encrypt | Self::Pin)
    }
}

/// What the mode of a computer depends on, apart from the policy.
pub struct ModeSubject {
    /// What the patterns of groups are compared with.
    pub targets: PatternTargets,
    /// Whether it is retired.
    pub is_retired: bool,
    /// It has no OU yet, a later import may give it one, and its agent may have a drive to encrypt.
    pub(crate) may_wait: bool,
}

impl ModeSubject {
    /// Reads the computer `id`, which need not be known. `called` is the name that its agent uses, which may have a domain
    /// that is not stored yet.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails.
    pub fn read(rows: &dyn Rows, id: &MachineId, called: &MachineId) -> Result<Self, StateError> {
        let unknown = || Computer::first_heard_of(id.clone(), Timestamp::default()).into();
        let computer = computers::machine(rows, id)?.unwrap_or_else(unknown);
        let subject = Self::listed(&computer, called);
        if !subject.may_wait {
            return Ok(subject);
        }
        let record = computer.report.as_ref();
        Ok(subject
            .reported(record, Self::is_mac(&computer.unarchived_keys(rows, KEYS_PER_MACHINE_MAX)?, record)))
    }

    /// Whether the computer with these `keys` and this last report is a Mac.
    pub(crate) fn is_mac(keys: &[StoredKey], record: Option<&ComplianceRecord>) -> bool {
        keys.iter().any(|known| known.key.kind == SecretKind::FilevaultRecovery)
            || record.is_some_and(|record| letters(&record.report.os).starts_with("macos"))
    }

    /// The computer as imports describe it.
    pub(crate) fn listed(computer: &Computer, called: &MachineId) -> Self {
        let Computer { id, access, inventory, .. } = computer;
        // A computer that is joined only to Entra never gets an OU. An import lists it without a domain.
        let is_outside_domains = inventory.as_ref().is_some_and(|imported| {
            [real_domain(&imported.domain), id.parts().1, called.parts().1] == [""; 3]
        });
        Self {
            targets: computer.targets(),
            is_retired: access.life.retirement().is_some(),
            may_wait: access.unit.is_empty() && !is_outside_domains,
        }
    }

    /// Adds its last report. A computer whose drives are all set up has no reason to wait, and its agent must go on resuming
    /// their protection.
    pub(crate) fn reported(self, record: Option<&ComplianceRecord>, is_mac: bool) -> Self {
        let is_untouched = |volume: &VolumeState| {
            volume.kind != VolumeKind::Removable
                && volume.protection == Protection::Off
                && !volume.needs_recovery_key()
        };
        let may_start = |report: &MachineReport| {
            may_be_windows(report)
                && (report.volumes.is_empty() || report.state().volumes.iter().any(is_untouched))
        };
        Self {
            may_wait: self.may_wait && !is_mac && record.is_none_or(|record| may_start(&record.report)),
            ..self
        }
    }
}

/// The mode of one computer, and where it comes from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ModeDecision {
    /// The mode.
    pub mode: AgentMode,
    /// The group that it follows; `None` for the settings of all computers.
    pub group: Option<String>,
    /// A group with other settings that its OU may put it into. Until the OU is known, the agent encrypts nothing, because
    /// it never decrypts.
    pub awaited_group: Option<String>,
    /// The kinds of drives that the agent encrypts.
    drives: DriveSetting<bool>,
    /// Whether it also does that in a virtual machine.
    includes_virtual: bool,
}

impl ModeDecision {
    /// Whether the agent is told to encrypt now.
    pub fn is_enforced(&self) -> bool {
        self.mode.encrypts() && self.awaited_group.is_none()
    }

    /// Whether the agent encrypts a built-in drive of this `report` that it left unprotected `before`.
    pub fn starts_encrypting(&self, before: &Self, report: &MachineReport) -> bool {
        let encrypts = |decision: &Self, kind| {
            decision.drives.of(kind)
                && (decision.includes_virtual || report.machine_type != MachineType::Virtual)
        };
        let is_added =
            |kind| kind != VolumeKind::Removable && encrypts(self, kind) && !encrypts(before, kind);
        may_be_windows(report)
            && report
                .volumes
                .iter()
                .any(|volume| volume.protection == Protection::Off && is_added(volume.kind))
    }
}

impl CompliancePolicy {
    /// The mode of the computers that are in no group with settings.
    pub fn default_mode(&self) -> AgentMode {
        self.settings_in(&[]).0
    }

    /// The mode of the computers that are only in `group`; `None` if the group simply follows all computers.
    pub fn own_mode(&self, group: &GroupSettings) -> Option<AgentMode> {
        let (mode, _) = self.settings_in(&[group]);
        let is_set = group.may_change().is_some() || (group.enforce.is_some() && self.may_change.is_none());
        (is_set || mode != self.default_mode()).then_some(mode)
    }

    /// The groups whose mode or other settings a computer has under this policy and loses under the `next`, although they still
    /// contain it.
    pub fn overruled_by(&self, next: &Self, subject: &ModeSubject) -> BTreeSet<String> {
        let (before, after) = (self.decide(subject), next.decide(subject));
        let first = self.groups_of(&subject.targets).first().map(|own| &own.group);
        let later = next.groups_of(&subject.targets).into_iter().skip(1).filter(|own| {
            let had_mode = before.group.as_ref() == Some(&own.group) && next.own_mode(own).is_some();
            let has_more =
                !own.required.is_empty() || !own.minimum_cipher.is_empty() || own.grace_days.is_some();
            (had_mode && before.group != after.group && before.mode != after.mode)
                || (has_more && first == Some(&own.group))
        });
        later.map(|own| own.group.clone()).collect()
    }

    /// Whether a computer may have to wait for its OU.
    pub fn depends_on_units(&self) -> bool {
        self.groups.iter().any(GroupSettings::depends_on_units)
    }

    /// The mode of a computer.
    pub fn decide(&self, subject: &ModeSubject) -> ModeDecision {
        self.decide_among(&self.groups_of(&subject.targets), subject.may_wait)
    }

    /// The mode of a computer that is in exactly the groups with these `names`.
    pub(crate) fn decide_in(&self, names: &[String], may_wait: bool) -> ModeDecision {
        self.decide_among(
            &Vec::from_iter(self.groups.iter().filter(|own| names.contains(&own.group))),
            may_wait,
        )
    }

    fn decide_among(&self, groups: &[&GroupSettings], may_wait: bool) -> ModeDecision {
        let settings = self.settings_in(groups);
        let followed =
            deciding_group(groups).or(groups.first().copied().filter(|first| self.own_mode(first).is_some()));
        let would_differ = |added: &&GroupSettings| {
            let is_member =
                |own: &&GroupSettings| groups.iter().chain([added]).any(|other| other.group == own.group);
            self.settings_in(&Vec::from_iter(self.groups.iter().filter(is_member))) != settings
        };
        let (mode, required) = (settings.0, settings.1.required);
        let awaited = (self.groups.iter())
            .filter(|own| mode.encrypts() && may_wait && own.depends_on_units())
            .find(would_differ);
        ModeDecision {
            mode,
            group: followed.map(|own| own.group.clone()),
            awaited_group: awaited.map(|own| own.group.clone()),
            drives: if mode.encrypts() && awaited.is_none() { required } else { NO_DRIVES },
            includes_virtual: self.encrypt_virtual_machines,
        }
    }

    /// The mode and the other settings of a computer that is in exactly these `groups`.
    fn settings_in(&self, groups: &[&GroupSettings]) -> (AgentMode, policy::CompliancePolicy) {
        let mut policy = self.for_groups(groups);
        let mode = match self.may_change_in(groups) {
            Some(MayChange::Nothing) => AgentMode::Report,
            Some(MayChange::Passwords) => AgentMode::Keys,
            None if !policy.enforce => AgentMode::Unset,
            _ if policy.required.os && asks_for_pin(&policy.os_protectors) => AgentMode::Pin,
            _ => AgentMode::Encrypt,
        };
        policy.enforce = mode.encrypts();
        (mode, policy)
    }
}

/// Only the agent for Windows encrypts by itself. A report without drives may come from any system.
fn may_be_windows(report: &MachineReport) -> bool {
    report.volumes.is_empty()
        || report.volumes.iter().any(|volume| volume.volume.as_str().ends_with(':'))
        || report.os.to_ascii_lowercase().contains("windows")
}
