//! Enrolment: a device gets its certificate from any node, in exchange for an enrolment key.
//!
//! The state has the public key of every enrolled device, and a node looks it up at each request. So a
//! revocation needs no list of certificates, and a removed node, which could still sign a certificate, cannot
//! pose as a device.
//!
//! Enrolling under a name gives no key: the device must [prove its disk](super::devices). So a name refuses no device and
//! revokes none. The row of a name has its newest device, and its added fields have the earlier ones.
//!
//! A [`ComputerCertificate`] does the work of an enrolment key for the one name in it. Its device must prove each key too:
//! in many companies, more people can get a certificate for a name than may see the keys of that machine.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::access::names::{CALLED_MAX, resolve};
use crate::access::records::lookup;
use crate::access::records::usage::Usage;
use crate::state::growth::AddedRow;
use crate::state::rows::row;
use crate::state::{Rows, State, StateError, Table};
use crate::values::digest::Canonical;
use crate::values::ids::{
    ClusterName, DeviceId, EnrolmentKeyId, Identity, MachineId, RequestId, Role, Timestamp,
};
use crate::values::typed::lower;

/// Most devices that one enrolment key enrols.
pub const DEVICES_PER_KEY_MAX: u32 = 1_000_000;
/// Longest life of an enrolment key, in days.
pub const KEY_DAYS_MAX: u32 = 365;
/// Most computer certificates of one name and one second that enrol a device.
const CERTIFICATES_PER_SECOND_MAX: usize = 16;
/// Most earlier devices of one name. The oldest that its machine no longer knows is forgotten first.
const EARLIER_DEVICES_MAX: usize = 64;

/// The commands of enrolment. Repeating one changes nothing.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs, reason = "the fields are those of the records")]
pub enum EnrolmentAction {
    /// Store a new enrolment key, which expires after `days`.
    CreateKey { id: EnrolmentKeyId, scope: EnrolmentScope, devices: u32, days: u32 },
    /// End an enrolment key, and perhaps the access of all devices that it enrolled.
    RevokeKey { id: EnrolmentKeyId, with_devices: bool },
    /// Register the key pair of a device. The proposer has seen the enrolment key.
    Enrol { enrolment_key: EnrolmentKeyId, machine: MachineId, public_key: PublicKeyHash },
    /// End the access of the devices that have enrolled under this name.
    RevokeDevice { machine: MachineId },
    /// Register the key pair of a computer. The proposer has verified the certificate.
    EnrolComputer { certificate: ComputerCertificate, public_key: PublicKeyHash },
}

/// A certificate of a company CA that has a DNS name and no identity, as AD CS issues to the computers of a domain.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ComputerCertificate {
    /// The DNS name.
    pub machine: MachineId,
    /// An id that is derived from its public key.
    pub holder: DeviceId,
    /// The beginning of its validity.
    pub issued_at: Timestamp,
    /// Its serial number and issuer, for people.
    pub name: String,
}

/// The newest computer certificates that have enrolled a name. Neither they nor older ones vouch for another device, so a
/// disk that was replaced cannot take the machine back. The row outlasts a release or a purge, so it holds only a digest of
/// the name.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct UsedCertificates {
    /// A digest of the name.
    pub name: [u8; 32],
    /// The beginning of their validity.
    pub issued_at: Timestamp,
    /// Their holders.
    pub holders: Vec<DeviceId>,
}

/// SHA-256 of a public key (SubjectPublicKeyInfo, DER).
pub type PublicKeyHash = [u8; 32];

/// The names that an enrolment key may enrol.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum EnrolmentScope {
    /// Names that the cluster does not know.
    NewMachines,
    /// Every name: also those of imported and reinstalled machines.
    KnownMachines,
    /// This name only. The device is trusted at once.
    Machine(MachineId),
}

/// An enrolment key. The cluster does not store its secret.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EnrolmentKeyRecord {
    /// The id.
    pub id: EnrolmentKeyId,
    /// The names that it may enrol.
    pub scope: EnrolmentScope,
    /// How many devices it may enrol.
    pub devices: u32,
    /// How many it has enrolled.
    pub enrolled: u32,
    /// The officer who made it.
    pub created_by: Identity,
    /// It enrols nothing from then on.
    pub expires_at: Timestamp,
    /// An officer has ended it.
    pub is_revoked: bool,
    /// The devices that it enrolled are revoked too.
    pub revokes_devices: bool,
}

/// An enrolled device.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeviceRecord {
    /// The name in its certificates.
    pub machine: MachineId,
    /// The key in its certificates.
    pub public_key: PublicKeyHash,
    /// The key that enrolled it; [`EnrolmentKeyId::NONE`] if a computer certificate did.
    pub enrolment_key: EnrolmentKeyId,
    /// When that was.
    pub enrolled_at: Timestamp,
    /// It was revoked on its own.
    pub is_revoked: bool,
}

/// The added fields of the [`DeviceRecord`] of a name.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[doc(hidden)]
pub struct Namesakes {
    /// The devices that have enrolled under the name before, the oldest first.
    pub earlier: Vec<DeviceRecord>,
    /// The devices of the name for which a computer certificate vouches.
    pub vouched: Vec<DeviceId>,
}

impl AddedRow for Namesakes {
    const TABLE: u8 = Table::Device as u8;
}

impl Namesakes {
    fn of<S: Rows>(rows: &S, name: &MachineId) -> Result<Self, StateError> {
        Ok(Self::read(rows, &DeviceRecord::row_key(name))?.unwrap_or_default())
    }

    /// Whether a computer certificate vouches for the device `id`, which calls as `identity`.
    pub(crate) fn vouch_for<S: Rows>(
        rows: &S,
        identity: &Identity,
        id: DeviceId,
    ) -> Result<bool, StateError> {
        let Ok(name) = MachineId::try_from(identity.name.clone()) else { return Ok(false) };
        Ok(Self::of(rows, &name)?.vouched.contains(&id))
    }
}

impl UsedCertificates {
    /// The used certificates of `machine`.
    pub(crate) fn read<S: Rows>(rows: &S, machine: &MachineId) -> Result<Self, StateError> {
        let name =
            Canonical::new("strongroom computer name v1").bytes(&DeviceRecord::row_key(machine)).sha256();
        Ok(rows.row(&name)?.unwrap_or(Self { name, issued_at: Timestamp(0), holders: Vec::new() }))
    }

    /// The row with `certificate` added; `None` if that was used before, is older, or is one too many.
    pub(crate) fn with(mut self, certificate: &ComputerCertificate) -> Option<Self> {
        if certificate.issued_at > self.issued_at {
            (self.issued_at, self.holders) = (certificate.issued_at, Vec::new());
        }
        let is_new = certificate.issued_at == self.issued_at && !self.holders.contains(&certificate.holder);
        self.holders.push(certificate.holder);
        (is_new && self.holders.len() <= CERTIFICATES_PER_SECOND_MAX).then_some(self)
    }
}

impl EnrolmentKeyId {
    /// The placeholder for a device that enrolled without a key. No secret has this id.
    pub const NONE: Self = Self(Uuid::nil());

    /// The id of the key with this secret.
    pub fn of_secret(secret: &[u8]) -> Self {
        Self(RequestId::derived(&[b"enrolment key", secret]).0)
    }

    /// The identity of a caller who has only this key.
    pub fn holder(self, cluster: ClusterName) -> Identity {
        Identity { cluster, role: Role::Agent, name: format!("enrolment-key-{self}") }
    }
}

impl EnrolmentKeyRecord {
    /// Why the key enrols no device at `at`; `None` if it does.
    pub fn end(&self, at: Timestamp) -> Option<&'static str> {
        let ends = [
            (self.is_revoked, "revoked"),
            (self.enrolled >= self.devices, "used up"),
            (at >= self.expires_at, "expired"),
        ];
        ends.into_iter().find_map(|(applies, end)| applies.then_some(end))
    }
}

impl DeviceRecord {
    /// Its id in [`MachineAccess::devices`](super::MachineAccess::devices).
    pub fn id(&self) -> DeviceId {
        DeviceId::of(&self.public_key)
    }

    /// The row keys of all devices with the host name of `machine` begin with this.
    pub fn prefix(machine: &MachineId) -> Vec<u8> {
        format!("{}\0", lower(machine.parts().0)).into_bytes()
    }

    /// The key of the row of `machine`.
    pub fn row_key(machine: &MachineId) -> Vec<u8> {
        [Self::prefix(machine), lower(machine.parts().1).into_bytes()].concat()
    }

    /// Whether the device is revoked neither on its own nor with its enrolment key.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails.
    pub fn has_access<S: Rows>(&self, rows: &S) -> Result<bool, StateError> {
        Ok(!self.is_revoked && !self.enrolled_with(rows)?.is_some_and(|key| key.revokes_devices))
    }

    /// The devices that have enrolled as `machine`, the newest last.
    pub(crate) fn all_named<S: Rows>(rows: &S, machine: &MachineId) -> Result<Vec<Self>, StateError> {
        rows.row::<Self>(&Self::row_key(machine))?.map_or(Ok(Vec::new()), |newest| newest.with_earlier(rows))
    }

    /// The record of the device `id`, which calls as `identity`. A device with a certificate of another CA has none.
    pub(crate) fn of<S: Rows>(
        rows: &S,
        identity: &Identity,
        id: DeviceId,
    ) -> Result<Option<Self>, StateError> {
        let Ok(name) = MachineId::try_from(identity.name.clone()) else { return Ok(None) };
        Ok(Self::all_named(rows, &name)?.into_iter().find(|own| own.id() == id))
    }

    /// The earlier devices of the name whose row this is, and then this one.
    pub(crate) fn with_earlier<S: Rows>(self, rows: &S) -> Result<Vec<Self>, StateError> {
        let mut all = Namesakes::of(rows, &self.machine)?.earlier;
        all.push(self);
        Ok(all)
    }

    /// The earlier devices of the name whose row this is that have called since this one enrolled, and then this one. The others
    /// are most often of wiped disks.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails.
    #[doc(hidden)]
    pub fn with_others_in_use<S: Rows>(self, rows: &S) -> Result<Vec<Self>, StateError> {
        let mut all = Namesakes::of(rows, &self.machine)?.earlier;
        if !all.is_empty() {
            let usage = Usage::read(rows, &resolve(rows, &self.machine, "")?.id().row_key())?;
            let heard_at = |own: &Self| Some(usage.as_ref()?.of(Some(own.id()))?.heard_at);
            all.retain(|own| heard_at(own) > Some(self.enrolled_at));
        }
        all.push(self);
        Ok(all)
    }

    /// Stores the device beside the others of its name, or in the place of its own record.
    pub(crate) fn store<S: State>(self, state: &mut S, is_vouched_for: bool) -> Result<(), StateError> {
        let (name, id) = (self.machine.clone(), self.id());
        let (before, mut all) = (Namesakes::of(state, &name)?, Self::all_named(state, &name)?);
        match all.iter().position(|own| own.id() == id) {
            Some(place) => all[place] = self,
            None => all.insert(all.partition_point(|own| own.enrolled_at <= self.enrolled_at), self),
        }
        all.pop().inspect(|newest| state.put(newest));
        if all.len() > EARLIER_DEVICES_MAX {
            let access = lookup::access(state, &resolve(state, &name, "")?.id())?;
            let is_known =
                |own: &Self| access.as_ref().is_some_and(|access| access.device(own.id()).is_some());
            all.remove(all.iter().position(|own| !is_known(own)).unwrap_or(0));
        }
        let mut vouched = before.vouched.clone();
        vouched.extend((is_vouched_for && !vouched.contains(&id)).then_some(id));
        vouched.drain(..vouched.len().saturating_sub(EARLIER_DEVICES_MAX));
        let after = Namesakes { earlier: all, vouched };
        if after != before {
            after.put(state, &Self::row_key(&name));
        }
        Ok(())
    }

    /// The enrolment key of the device, if it had one.
    pub(crate) fn enrolled_with<S: Rows>(&self, rows: &S) -> Result<Option<EnrolmentKeyRecord>, StateError> {
        let id = Some(self.enrolment_key).filter(|id| *id != EnrolmentKeyId::NONE);
        id.map(|id| rows.required(id.0.as_bytes())).transpose()
    }
}

/// The devices that have enrolled under the name, a former id or the serial number of `machine`, including revoked
/// ones. The newest of each name comes after the others.
///
/// # Errors
/// [`StateError`] if the storage fails.
pub fn devices_of<S: Rows>(rows: &S, machine: &MachineId) -> Result<Vec<DeviceRecord>, StateError> {
    let others =
        lookup::access(rows, machine)?.map(|access| access.serial.into_iter().chain(access.former_ids));
    let prefixes: BTreeSet<Vec<u8>> = others
        .into_iter()
        .flatten()
        .chain([machine.clone()])
        .map(|name| DeviceRecord::prefix(&name))
        .collect();
    let mut devices = Vec::new();
    for prefix in prefixes {
        for device in rows.rows::<DeviceRecord>(&prefix, None, CALLED_MAX)? {
            let named = resolve(rows, &device.machine, "")?.id();
            // Before the machine has a record, its names are not joined yet.
            if named == *machine || DeviceRecord::row_key(&named) == DeviceRecord::row_key(machine) {
                devices.extend(device.with_earlier(rows)?);
            }
        }
    }
    Ok(devices)
}

/// Whether the holder of `public_key` is enrolled as `machine`, and not revoked.
///
/// # Errors
/// [`StateError`] if the storage fails.
pub fn is_enrolled<S: Rows>(
    rows: &S,
    machine: &MachineId,
    public_key: &PublicKeyHash,
) -> Result<bool, StateError> {
    let is_meant = |device: &DeviceRecord| device.machine == *machine && device.public_key == *public_key;
    let device = match rows.row::<DeviceRecord>(&DeviceRecord::row_key(machine))? {
        Some(newest) if !is_meant(&newest) => {
            Namesakes::of(rows, machine)?.earlier.into_iter().find(is_meant)
        }
        newest => newest,
    };
    device.map_or(Ok(false), |device| device.has_access(rows))
}

row!(DeviceRecord, Device, |device| Self::row_key(&device.machine));

row!(EnrolmentKeyRecord, EnrolmentKey, |key| key.id.0.as_bytes().to_vec());

row!(UsedCertificates, UsedCertificates, |used| used.name.to_vec());
