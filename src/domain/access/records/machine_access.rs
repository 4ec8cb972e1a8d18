//! Who is who, and who gets a key.
//!
//! A caller reaches a key in three steps:
//!
//! 1. **It proves who it is.** Devices enrol, people and nodes are invited, and others sign in at an identity provider.
//! 2. **Its names are resolved.** A machine and a person may each have several.
//! 3. **A reveal is judged,** by the caller's role and scope, the user, the limits and perhaps a second person.
//!
//! Self-service and the role `helpdesk` get a key only for a user who is *assigned* to its machine. Devices, imports and
//! officers make assignments. A sign-in gives the keys of that device's open drives. An import or an officer gives those of the
//! installation that the machine had then. One row for each machine, [`MachineAccess`], and its added fields have all these
//! facts. One function decides, and gives its reason: `Computer::reason`.
//!
//! | callers | contents |
//! |---|---|
//! | [`enrolment`], [`invitations`] | the devices, people and nodes that have their certificates from the cluster |
//! | [`credential`], `latest` | accounts and sessions, and how the caller of a request has proved its identity |
//! | [`revocation`] | the revocation lists of other CAs |
//! | [`names`], [`people`] | which machine a name means, and which names a person has |
//! | `renamed_users` | telling a rename from a corrected link, and passing the former name on to a joiner |
//! | `stated_users` | the users in an imported row that are left out before it is committed |
//! | `sources` | the ids that other systems have for machines |
//! | `leavers`, `accounts` | people whose account is disabled, and the imports that say so |
//!
//! | reveals | contents |
//! |---|---|
//! | [`disclosure`], [`approval`] | the rules of a reveal, and its second person |
//! | `control` | two-person control: requests, their second person, and the keys that need one |
//! | [`scope`] | the machines that a help desk is limited to |
//! | `targets` | the names, units and people of a machine that the policy's patterns are compared with |
//!
//! | [`MachineAccess`] | contents |
//! |---|---|
//! | `rights`, `reason` | the decision |
//! | `usage` | the added fields: what each device has seen |
//! | [`assignments`], `sign_ins`, `lapse` | the links between people and the machine, how devices make them, and how they end |
//! | [`devices`] | devices that chose their own names, the keys that they have proved, and withheld keys |
//! | `installations` | how the devices of one name are related |
//! | `proofs` | what a key proves about the device that sends it |
//! | `drives`, [`disks`], `wiped_disks` | locked drives, and the keys of earlier disks |
//! | [`imports`], `repetitions` | what each import has said about the users |
//! | `tenure`, `spelling` | since when an imported user has had the machine, and imports with different names for one person |
//! | `releases` | leavers whose assignments had ended before their names were released |
//! | `lost_users` | the users that the machine had only in a history that the cluster has lost |
//! | `freed_name` | a lost rename, after which the record may hold two computers |
//! | `guesses`, `witnesses` | the names that imports have taken for one computer, and the imports on which a fact rests |
//! | `listings` | which of Entra's devices of one name a user or a key belongs to |
//! | [`labels`] | the serial number, the unit, and every name that the machine has had |
//! | [`life`] | retirement and loss |
//! | `marks` | the marks on single keys, and how they follow a key that moves |
//! | `earlier` | the rules and rows of older releases |
//!
//! [`changes`] has the commands of officers, importers and the sign-in. [`lookup`] reads the rows.

use serde::{Deserialize, Serialize};

use super::assignments::Assignment;
use super::devices::KnownDevice;
use super::drives::{ClosedKey, SystemVolume};
use super::imports::ImportStatement;
use super::life::MachineLife;
use crate::machines::reported::words::TpmState;
use crate::state::rows::row;
use crate::values::ids::{DeviceId, KeyId, MachineId, Timestamp};

/// Most former ids that are remembered of a machine; the oldest is forgotten first.
pub(crate) const FORMER_IDS_MAX: usize = 8;

/// The people and devices of a machine, and its names. A machine without any has no row.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MachineAccess {
    /// The machine.
    pub machine: MachineId,
    /// Its assignments, including the ended ones, in the order in which they were made.
    pub assignments: Vec<Assignment>,
    /// The devices that have called under its name, the most recent caller last. A caller whose certificate was issued
    /// by hand is not listed.
    pub devices: Vec<KnownDevice>,
    /// Keys that were salvaged, or stored by a device that was not authoritative. They may belong to another disk, so
    /// only the users of a device that has proved them get them.
    pub withheld: Vec<KeyId>,
    /// The sender of the stored compliance report, and when its users were last noted.
    pub reporter: Option<(Option<DeviceId>, Timestamp)>,
    /// The system volume, as last reported.
    pub system_volume: Option<SystemVolume>,
    /// When the machine last got a new system volume; 0 if none is known to be new.
    pub new_volume_at: Timestamp,
    /// Keys that have left the machine without a rotation. An assignment that began after a key was closed does not
    /// grant it.
    pub closed_keys: Vec<ClosedKey>,
    /// The names that devices and imports have given it, the newest last.
    pub names: Vec<String>,
    /// The names that devices have given it while they were not authoritative. Only approval rules use them.
    pub claimed_names: Vec<String>,
    /// Its serial number.
    pub serial: Option<MachineId>,
    /// How many machines had its host name before it. A name without a domain stays with the first one.
    pub earlier_namesakes: usize,
    /// The ids that it had before a rename or a merge.
    pub former_ids: Vec<MachineId>,
    /// The machine that is being merged into this one. If that one is lost or needs approvals, so does this one.
    pub absorbing: Option<MachineId>,
    /// What imports have said about it, the oldest first.
    pub imports: Vec<ImportStatement>,
    /// Imported keys whose secrets an authoritative device has sent.
    pub confirmed: Vec<KeyId>,
    /// Keys whose secrets are in use on another machine too.
    pub shared: Vec<KeyId>,
    /// Keys that a device has used after they were replaced, and when it last did.
    pub used_again: Vec<(KeyId, Timestamp)>,
    /// Its retirement and its loss.
    pub life: MachineLife,
    /// The state of its TPM, as last received.
    pub tpm: TpmState,
    /// Its organisational unit by the last import that gave one, such as `corp.example/Sites/Berlin`; may be empty.
    pub unit: String,
    /// Its former units that needed approvals when it left them. Only approval rules use them.
    pub former_units: Vec<String>,
}

impl MachineAccess {
    /// The row of a machine about which nothing is known.
    pub fn none(machine: MachineId) -> Self {
        Self {
            machine,
            assignments: Vec::new(),
            devices: Vec::new(),
            withheld: Vec::new(),
            reporter: None,
            system_volume: None,
            new_volume_at: Timestamp(0),
            closed_keys: Vec::new(),
            names: Vec::new(),
            claimed_names: Vec::new(),
            serial: None,
            earlier_namesakes: 0,
            former_ids: Vec::new(),
            absorbing: None,
            imports: Vec::new(),
            confirmed: Vec::new(),
            shared: Vec::new(),
            used_again: Vec::new(),
            life: MachineLife::default(),
            tpm: TpmState::Unknown,
            unit: String::new(),
            former_units: Vec::new(),
        }
    }

    /// The assignments that have not ended.
    pub fn current(&self) -> impl Iterator<Item = &Assignment> {
        self.assignments.iter().filter(|assignment| assignment.end.is_none())
    }
}

row!(MachineAccess, Access, |access| access.machine.row_key(), of machine);
