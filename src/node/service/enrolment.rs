//! Enrolment keys for officers, and certificates for devices.

use std::time::Duration;

use strongroom_domain::callers::Operation;
use strongroom_domain::callers::source::Source;
use strongroom_domain::computers::devices::enrolled::{
    DeviceRecord, EnrolmentKeyRecord, EnrolmentScope, is_enrolled,
};
use strongroom_domain::dispatch::Action;
use strongroom_domain::enrolment::EnrolmentAction;
use strongroom_domain::state::{Rows, RowsExt as _, StateError};
use strongroom_duties::{Failure, Next};
use strongroom_protocol::proto::{
    Consistency, CreateEnrolmentKeyRequest, CreateEnrolmentKeyResponse, DeviceCertificate, EnrolRequest,
    EnrolledDevice, EnrolmentKeyFacts, ListDevicesRequest, ListDevicesResponse, ListEnrolmentKeysRequest,
    ListEnrolmentKeysResponse, ListRefusalsRequest, ListRefusalsResponse, RevokeEnrolmentRequest,
    RevokeEnrolmentResponse,
};
use strongroom_protocol::tls::ca::{DeviceAuthority, RequestedKey};
use strongroom_protocol::tls::{EnrolmentKey, PeerCertificate, TlsError};
use strongroom_values::certificates::ComputerCertificate;
use strongroom_values::ids::{DeviceId, EnrolmentKeyId, Identity, Invalid, MachineId, Role};
use strongroom_values::refusal::Refusal;
use strongroom_values::secret::Secret;

use super::authz::Caller;
use super::refusals::{DeviceAttempt, DeviceRequest};
use super::{Service, ServiceError, error, now, wire};
use crate::raft::NodeError;

/// Most rows in a page of a list.
pub const PAGE_ROWS_MAX: usize = 1_000;
/// Shortest pause between two looks for the keyring.
const KEYRING_PAUSE: Duration = Duration::from_millis(100);

impl Service {
    /// Creates a key with which devices can enrol.
    pub async fn create_enrolment_key(
        &self,
        caller: &Caller,
        request: CreateEnrolmentKeyRequest,
    ) -> Result<CreateEnrolmentKeyResponse, ServiceError> {
        self.authorize(caller, Operation::ManageEnrolment)?;
        let CreateEnrolmentKeyRequest { id, request, devices, days, known_machines, machine } = request;
        let (id, key) = (EnrolmentKeyId(wire::uuid("id", &id)?), RequestedKey::parse(&request)?);
        let scope = match (machine.as_str(), known_machines) {
            ("", false) => EnrolmentScope::NewMachines,
            ("", true) => EnrolmentScope::KnownMachines,
            (machine, _) => EnrolmentScope::Machine(self.device_name(machine)?.0),
        };
        self.change_enrolment(caller, EnrolmentAction::CreateKey { id, scope, devices, days }).await?;
        Ok(CreateEnrolmentKeyResponse {
            key: self.enrolment_key(id)?.map(key_facts),
            certificate: Some(DeviceCertificate {
                authorities: self.own_directory()?.authorities,
                ..self.certify(id.holder(caller.identity.cluster.clone()), &key)?
            }),
        })
    }

    /// Enrols a device that has shown a certificate. Only the enrolment key in the request authorises that.
    pub async fn enrol(
        &self,
        source: Source,
        request: EnrolRequest,
    ) -> Result<DeviceCertificate, ServiceError> {
        self.enrol_or_record(source, request, true, None).await
    }

    /// Enrols a device that has proved `computer`. It needs no enrolment key for the name in that certificate.
    pub async fn enrol_computer(
        &self,
        source: Source,
        request: EnrolRequest,
        computer: ComputerCertificate,
    ) -> Result<DeviceCertificate, ServiceError> {
        self.enrol_or_record(source, request, true, Some(computer)).await
    }

    /// Revokes an enrolment key or a device.
    pub async fn revoke_enrolment(
        &self,
        caller: &Caller,
        request: RevokeEnrolmentRequest,
    ) -> Result<RevokeEnrolmentResponse, ServiceError> {
        self.authorize(caller, Operation::ManageEnrolment)?;
        let RevokeEnrolmentRequest { key, machine, with_devices } = request;
        let action = match (key.as_str(), machine.as_str()) {
            (key, "") => {
                EnrolmentAction::RevokeKey { id: EnrolmentKeyId(wire::uuid("key", key)?), with_devices }
            }
            ("", machine) => EnrolmentAction::RevokeDevice { machine: MachineId::called(machine)? },
            _ => {
                return Err(Invalid::new(
                    "machine",
                    "Give either an enrolment key's ID or a computer, not both.",
                )
                .into());
            }
        };
        self.change_enrolment(caller, action).await?;
        Ok(RevokeEnrolmentResponse {})
    }

    /// Returns one page of enrolment keys.
    pub async fn list_enrolment_keys(
        &self,
        caller: &Caller,
        request: ListEnrolmentKeysRequest,
    ) -> Result<ListEnrolmentKeysResponse, ServiceError> {
        self.authorize(caller, Operation::ReadCompliance)?;
        let after = Some(&request.after).filter(|after| !after.is_empty());
        let after = after.map(|id| wire::uuid("after", id).map(Vec::from)).transpose()?;
        self.catch_up().await;
        let keys = self.read_state(move |view| Ok(view.rows(&[], after.as_deref(), PAGE_ROWS_MAX)?)).await?;
        Ok(ListEnrolmentKeysResponse { keys: keys.into_iter().map(key_facts).collect() })
    }

    /// Returns one page of enrolled devices.
    pub async fn list_devices(
        &self,
        caller: &Caller,
        request: ListDevicesRequest,
    ) -> Result<ListDevicesResponse, ServiceError> {
        self.authorize(caller, Operation::ReadCompliance)?;
        let after = Some(&request.after).filter(|after| !after.is_empty());
        let after = after.map(|machine| machine.parse()).transpose()?.as_ref().map(DeviceRecord::row_key);
        self.catch_up().await;
        let devices = self.read_state(move |view| {
            let listed = |device: DeviceRecord| {
                Ok(EnrolledDevice {
                    revoked: !device.has_access(view)?,
                    machine: device.machine.into(),
                    enrolment_key: device.enrolment_key.to_string(),
                    enrolled_at_ms: device.enrolled_at.0,
                })
            };
            page_of_devices(view, after.as_deref(), PAGE_ROWS_MAX)?.into_iter().map(listed).collect()
        });
        Ok(ListDevicesResponse { devices: devices.await? })
    }

    /// Returns the check-ins and enrolments that this node has refused.
    pub async fn list_refusals(
        &self,
        caller: &Caller,
        _request: ListRefusalsRequest,
    ) -> Result<ListRefusalsResponse, ServiceError> {
        self.authorize(caller, Operation::ReadAssignments)?;
        Ok(self.listed_refusals())
    }

    /// Enrols a device, or renews its certificate. The caller needs no identity: a certificate is of use only
    /// with its private key.
    ///
    /// # Errors
    /// `PERMISSION_DENIED` unless the key pair is enrolled under this name, or the enrolment key allows that.
    pub async fn enrol_device(
        &self,
        source: Source,
        message: EnrolRequest,
    ) -> Result<DeviceCertificate, ServiceError> {
        self.enrol_or_record(source, message, false, None).await
    }

    async fn enrol_or_record(
        &self,
        source: Source,
        mut message: EnrolRequest,
        has_certificate: bool,
        computer: Option<ComputerCertificate>,
    ) -> Result<DeviceCertificate, ServiceError> {
        let secret = Secret::from(std::mem::take(&mut message.enrolment_key));
        let issued = match computer.filter(|_| secret.expose().is_empty()) {
            Some(computer) => self.try_enrol_computer(source.clone(), &message, computer).await,
            None => self.try_enrol(source.clone(), &message, &secret).await,
        };
        issued.inspect_err(|error| {
            let is_known =
                |sent: EnrolmentKey| matches!(self.enrolment_key(sent.key.enrolment_id()), Ok(Some(_)));
            let attempt = DeviceAttempt {
                request: DeviceRequest::Enrolment,
                machine: &message.machine,
                source: &source,
                is_authenticated: has_certificate || EnrolmentKey::parse(secret.expose()).is_ok_and(is_known),
            };
            self.record_refusal(&attempt, error);
        })
    }

    async fn try_enrol(
        &self,
        source: Source,
        message: &EnrolRequest,
        secret: &Secret,
    ) -> Result<DeviceCertificate, ServiceError> {
        self.check_serves()?;
        let ((machine, identity), key) =
            (self.device_name(&message.machine)?, RequestedKey::parse(&message.request)?);
        if !is_enrolled(&self.node.view()?, &machine, &key.hash).map_err(NodeError::from)? {
            if secret.expose().is_empty() {
                return Err(not_enrolled(&machine));
            }
            let id = EnrolmentKey::parse(secret.expose())?.key.enrolment_id();
            // Checked before the proposal, so that strangers cannot write to the log.
            if self.enrolment_key(id)?.is_none() {
                self.fresh(Consistency::Quorum.into()).await?;
                self.enrolment_key(id)?.ok_or_else(|| {
                    ServiceError::permission_denied("this cluster does not know the enrolment key").with_hint(
                        "check that the key is for this cluster, or ask an officer to create one with \
                         `strongroom enrolment create`",
                    )
                })?;
            }
            let holder = Caller::checked(id.holder(identity.cluster.clone()), source);
            self.change_enrolment(
                &holder,
                EnrolmentAction::Enrol { enrolment_key: id, machine, public_key: key.hash },
            )
            .await?;
        }
        self.note_authority(DeviceId::of(&key.hash)).await?;
        self.certify(identity, &key)
    }

    async fn try_enrol_computer(
        &self,
        source: Source,
        message: &EnrolRequest,
        certificate: ComputerCertificate,
    ) -> Result<DeviceCertificate, ServiceError> {
        self.check_serves()?;
        let (asked, key) = (MachineId::called(&message.machine)?, RequestedKey::parse(&message.request)?);
        let (machine, identity) = self.device_name(certificate.machine.as_str())?;
        let is_enrolled_as = |name| is_enrolled(&self.node.view()?, name, &key.hash).map_err(NodeError::from);
        // A renewal of a device that has enrolled with a key, and shows this certificate too.
        if is_enrolled_as(&asked)? {
            self.note_authority(DeviceId::of(&key.hash)).await?;
            return self.certify(self.device_name(asked.as_str())?.1, &key);
        }
        let domain = asked.parts().1;
        if !asked.has_host_of(&machine)
            || !(domain.is_empty() || domain.eq_ignore_ascii_case(machine.parts().1))
        {
            return Err(ServiceError::permission_denied(format!(
                "the certificate is for {machine}, not for {asked}"
            ))
            .with_hint("use this computer's own certificate, or enrol it with an enrolment key"));
        }
        if !is_enrolled_as(&machine)? {
            let action = EnrolmentAction::EnrolComputer { certificate, public_key: key.hash };
            self.change_enrolment(&Caller::checked(identity.clone(), source), action).await?;
        }
        self.note_authority(DeviceId::of(&key.hash)).await?;
        self.certify(identity, &key)
    }

    /// Checks a certificate that the cluster issued against the state. Any other passes.
    ///
    /// # Errors
    /// `PERMISSION_DENIED` if no device or profile has this key pair and name, or the certificate of a device has expired.
    /// That of a profile still counts then: whoever has its key could renew it.
    pub fn check_enrolled(&self, certificate: &PeerCertificate) -> Result<(), ServiceError> {
        let Some(public_key) = &certificate.device_key else { return Ok(()) };
        if let Some(id) = certificate.profile() {
            return self.check_profile(id, &certificate.identity);
        }
        let machine = MachineId::try_from(certificate.identity.name.clone())?;
        if !is_enrolled(&self.node.view()?, &machine, public_key).map_err(NodeError::from)? {
            return Err(not_enrolled(&machine));
        }
        if certificate.not_after < now().0 / 1_000 {
            return Err(error::degraded(Refusal::Denied(format!(
                "the certificate of {machine} has expired. The agent renews it automatically the next \
                 time it runs"
            ))));
        }
        Ok(())
    }

    /// Lets enrolled devices connect: at once if this node has the keyring, and otherwise when the returned
    /// task has seen it arrive.
    pub fn accept_devices(self) -> impl Future<Output = ()> {
        // The task reports a failure.
        let _ = self.device_authority();
        async move { self.node.on_change(KEYRING_PAUSE).repeat(|| async { self.try_to_accept_devices() }).await }
    }

    fn try_to_accept_devices(&self) -> Result<Next, Failure> {
        if !self.has_keyring()? {
            return Ok(Next::AsUsual);
        }
        self.device_authority()?;
        Ok(Next::Never)
    }

    pub(super) fn device_authority(&self) -> Result<&DeviceAuthority, ServiceError> {
        if let Some(authority) = self.devices.get() {
            return Ok(authority);
        }
        let authority = DeviceAuthority::install(&self.tls, &self.node.keyring()?.device_authority_seed())
            .map_err(not_issued)?;
        Ok(self.devices.get_or_init(|| authority))
    }

    fn certify(&self, identity: Identity, key: &RequestedKey) -> Result<DeviceCertificate, ServiceError> {
        Ok(DeviceCertificate {
            certificates: self.device_authority()?.issue(identity, key).map_err(not_issued)?,
            authorities: self.directory()?.authorities,
        })
    }

    /// Commits `action`, and waits until this replica has it: the caller's next request depends on it.
    async fn change_enrolment(&self, caller: &Caller, action: EnrolmentAction) -> Result<(), ServiceError> {
        self.commit_and_wait(&caller.bulk_command(Action::Enrolment(action))).await.map(drop)
    }

    fn enrolment_key(&self, id: EnrolmentKeyId) -> Result<Option<EnrolmentKeyRecord>, NodeError> {
        Ok(self.node.view()?.row(id.0.as_bytes())?)
    }

    /// A name that one machine alone can have, and that fits in a certificate.
    fn device_name(&self, text: &str) -> Result<(MachineId, Identity), Invalid> {
        let machine = MachineId::called(text)?;
        machine.check_is_one()?;
        let identity = Identity::new(self.tls.identity().cluster, Role::Agent, machine.as_str());
        Ok((machine, identity.map_err(|invalid| Invalid::new("machine", invalid.expected))?))
    }
}

/// This replica may lag, so the client asks the other nodes too.
fn not_enrolled(machine: &MachineId) -> ServiceError {
    error::degraded(Refusal::Denied(format!(
        "this device is not enrolled as {machine}, or it was revoked. Enrol it again with a new \
         enrolment key, which an officer creates with `strongroom enrolment create`"
    )))
}

pub(super) fn not_issued(error: TlsError) -> ServiceError {
    ServiceError::internal(format!("the node could not issue or load a certificate: {error}")).with_hint(
        "this is a fault of the node, not of the request. Try another node, and check the certificates \
         and the private key of the node that failed",
    )
}

fn key_facts(key: EnrolmentKeyRecord) -> EnrolmentKeyFacts {
    EnrolmentKeyFacts {
        id: key.id.to_string(),
        state: key.end(now()).unwrap_or("valid").to_owned(),
        devices: key.devices,
        enrolled: key.enrolled,
        known_machines: key.scope == EnrolmentScope::KnownMachines,
        machine: if let EnrolmentScope::Machine(machine) = key.scope {
            machine.into()
        } else {
            String::new()
        },
        created_by: key.created_by.to_string(),
        expires_at_ms: key.expires_at.0,
    }
}

/// The devices in use after the row key `after`. The next page begins after the name of the last one, so a page has all devices
/// of that name, even beyond `limit`. Only the last page has fewer than `limit`.
pub(super) fn page_of_devices(
    rows: &dyn Rows,
    after: Option<&[u8]>,
    limit: usize,
) -> Result<Vec<DeviceRecord>, StateError> {
    let mut devices = Vec::new();
    for newest in rows.rows::<DeviceRecord>(&[], after, limit)? {
        if devices.len() >= limit {
            break;
        }
        devices.extend(newest.with_others_in_use(rows)?);
    }
    Ok(devices)
}
