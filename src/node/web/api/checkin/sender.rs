//! Authenticates a check-in. Fleet keys and certificates of the organisation's device CA count only here.

use std::net::{IpAddr, Ipv6Addr};

use aws_lc_rs::digest::{SHA256, digest};
use data_encoding::BASE64;
use strongroom_domain::callers::source::Credential;
use strongroom_protocol::tls::ForeignDevice;
use strongroom_values::ids::{DeviceId, Identity, MachineId, Role};
use strongroom_values::secret::Secret;

use crate::service::ServiceError;
use crate::service::checkin::serial::exact_machine;
use crate::service::checkin::{CheckinProof, CheckinSender};
use crate::web::http_request::HttpRequest;

/// Shortest fleet key, in bytes. Wrong keys are not limited, because many devices may share an address.
const FLEET_KEY_MIN_BYTES: usize = 20;
/// The bits of an IPv6 address that a host cannot choose.
const IPV6_NETWORK_MASK: u128 = u128::MAX << 64;

/// The credentials of a request. It has at least one.
pub(super) struct Credentials<'a> {
    http: &'a HttpRequest,
    certified: Option<&'a Identity>,
    fleet: Option<&'a str>,
}

impl<'a> Credentials<'a> {
    pub fn of(http: &'a HttpRequest) -> Result<Self, ServiceError> {
        if http.is_from_another_site() {
            return Err(ServiceError::permission_denied(
                "a web page of another site cannot send a check-in. Send it from a program on the computer",
            ));
        }
        if !has_credential(http) {
            return Err(ServiceError::unauthenticated(format!(
                "the request has no credentials. Present a client certificate, or send a fleet key \
                 (check-in token) of at least {FLEET_KEY_MIN_BYTES} characters in the X-API-Key header or \
                 as the password"
            )));
        }
        Ok(Self { http, certified: http.certified()?, fleet: fleet(http) })
    }

    /// The sender of a request about `serial`, by its strongest credential. If neither the serial number nor a
    /// certificate names a machine, `stand_in` does.
    pub fn sender(
        &self,
        serial: &str,
        stand_in: impl FnOnce() -> Result<MachineId, ServiceError>,
    ) -> Result<CheckinSender, ServiceError> {
        let Self { http, certified, fleet } = *self;
        let (cluster, exact) = (http.web.service.tls.identity().cluster, exact_machine(serial));
        let device = http.connection.device.as_ref();
        let any_machine = || http.web.checkins.machine_of_serial(serial);
        let as_device = |name: &MachineId| Identity::new(cluster.clone(), Role::Agent, name.as_str());
        let named = device.and_then(|device| certified_name(device, serial));
        // A computer of a domain has its name in the place of a serial number, and stays in the domain of its certificate.
        let computer = device.and_then(|device| device.computer.as_ref()).map(|computer| &computer.machine);
        let computer = computer.filter(|own| exact.as_ref().is_none_or(|exact| exact.has_host_of(own)));
        let named = named.map(|name| (exact.clone().unwrap_or_else(|| name.clone()), name));
        let named = named.or_else(|| computer.map(|own| (own.clone(), own.clone())));
        let (identity, proof, machine) = match (certified, named, fleet) {
            (Some(identity), ..) => {
                let machine = match identity.role {
                    Role::Agent => exact.map_or_else(|| identity.name.parse::<MachineId>(), Ok)?,
                    _ => any_machine()?.map_or_else(stand_in, Ok)?,
                };
                (identity.clone(), CheckinProof::ClusterCertificate, machine)
            }
            (_, Some((machine, name)), _) => (as_device(&name)?, CheckinProof::DeviceCertificate, machine),
            // Only an importer may escrow for any machine. The identity reaches no other operation of that role.
            (.., Some(fleet)) => {
                let identity = Identity::new(cluster.clone(), Role::Importer, &format!("fleet-key-{fleet}"))?;
                (identity, CheckinProof::FleetKey, any_machine()?.map_or_else(stand_in, Ok)?)
            }
            // A CA that copies the serial number into its certificates copies a placeholder too.
            _ if exact.is_none() => {
                let machine = stand_in()?;
                (as_device(&machine)?, CheckinProof::DeviceCertificate, machine)
            }
            _ => {
                return Err(ServiceError::permission_denied(
                    "the client certificate is for another computer. Use one that has this serial number \
                     as its common name or as a DNS name",
                ));
            }
        };
        let device = match proof {
            CheckinProof::ClusterCertificate => None,
            CheckinProof::DeviceCertificate => device.map(|device| device.id),
            CheckinProof::FleetKey => fleet.map(|fleet| DeviceId::of(fleet.as_bytes())),
        };
        let network = match http.connection.address.ip().to_canonical() {
            IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() & IPV6_NETWORK_MASK).into(),
            address => address,
        };
        let mut caller = http.caller(&identity);
        if let Some(device) = device {
            caller.source.credential = Credential::Device(device);
        }
        Ok(CheckinSender { caller, proof, network, serial: machine, name: String::new() })
    }
}

/// Whether the request has a fleet key, or a certificate that passed the handshake.
pub(super) fn has_credential(http: &HttpRequest) -> bool {
    http.connection.certificate.is_some() || http.connection.device.is_some() || fleet(http).is_some()
}

/// The name in the certificate that is `serial`. If no certificate can hold `serial`, it is the first usable name.
fn certified_name(device: &ForeignDevice, serial: &str) -> Option<MachineId> {
    let names = || device.names.iter().filter_map(|name| exact_machine(name));
    let find = |id: MachineId| names().find(|name| name.as_str().eq_ignore_ascii_case(id.as_str()));
    match exact_machine(serial) {
        Some(exact) => find(exact),
        None => MachineId::of_serial(serial).and_then(find).or_else(|| names().next()),
    }
}

/// The name of the fleet whose key the request has. Hashes are compared, so the time says nothing about a key.
fn fleet(http: &HttpRequest) -> Option<&str> {
    let key = sent_key(http).filter(|key| key.expose().len() >= FLEET_KEY_MIN_BYTES)?;
    let hash = digest(&SHA256, key.expose());
    let known = http.web.settings.checkin.fleet_keys.iter().find(|known| known.hash == hash.as_ref())?;
    Some(&known.fleet)
}

fn sent_key(http: &HttpRequest) -> Option<Secret> {
    if let Some(key) = http.header("x-api-key") {
        return Some(key.to_owned().into());
    }
    let (scheme, value) = http.header("authorization")?.split_once(' ')?;
    match scheme.to_ascii_lowercase().as_str() {
        "bearer" => Some(value.trim().to_owned().into()),
        "basic" => {
            let pair = Secret::new(BASE64.decode(value.trim().as_bytes()).ok()?);
            Some(pair.expose_text()?.split_once(':')?.1.to_owned().into())
        }
        _ => None,
    }
}
