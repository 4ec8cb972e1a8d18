//! `strongroom enrolment`: the keys with which devices get their certificates.

mod refused;

use std::path::PathBuf;

use clap::{Args, Subcommand};
use serde_json::json;
use strongroom_client::Client;
use strongroom_protocol::proto::{
    CreateEnrolmentKeyRequest, EnrolledDevice, EnrolmentKeyFacts, RevokeEnrolmentRequest,
};
use strongroom_protocol::tls::{DeviceKey, EnrolmentKey};
use strongroom_values::ids::MachineId;
use uuid::Uuid;

use super::output::{facts, minute, table, who};
use super::whole_file::{IfExists, WholeFile};
use super::{Failure, Global, Printer};

#[derive(Debug, Subcommand)]
pub(super) enum EnrolmentCommand {
    /// Create an enrolment key, with which agents register, and write it to a file.
    ///
    /// For a rollout, use --known-machines. Without that option or --machine, the key enrols only computers
    /// that the cluster does not know yet, so imported and reinstalled computers are refused.
    Create(CreateKeyArgs),
    /// List the enrolled devices. A device is one installation of the agent.
    Devices {
        /// Only the devices that enrolled with this enrolment key.
        #[arg(long = "key", value_name = "ID")]
        id: Option<Uuid>,
    },
    /// List the enrolment keys.
    List,
    /// List the check-ins and enrolments that the nodes have refused.
    Refused,
    /// Revoke an enrolment key or an enrolled device.
    Revoke {
        /// The ID of the enrolment key.
        #[arg(value_name = "ID", required_unless_present = "machine")]
        id: Option<Uuid>,
        /// Also revoke every device that the key has enrolled.
        #[arg(long)]
        with_devices: bool,
        /// Revoke this computer's enrolment instead of an enrolment key.
        #[arg(long, value_name = "NAME", conflicts_with_all = ["id", "with_devices"], value_parser = MachineId::called)]
        machine: Option<MachineId>,
    },
}

#[derive(Debug, Args)]
pub(super) struct CreateKeyArgs {
    /// Write the key to this new file. The cluster does not keep a copy.
    #[arg(long, value_name = "FILE")]
    out: PathBuf,
    /// The maximum number of devices that can enrol with the key.
    #[arg(long, value_name = "N", default_value_t = 1)]
    devices: u32,
    /// The number of days until the key expires.
    #[arg(long, value_name = "N", default_value_t = 7)]
    days: u32,
    /// Create a key for a rollout. It can enrol any computer, including imported and reinstalled ones.
    /// Existing enrolments are not revoked.
    #[arg(long)]
    known_machines: bool,
    /// Create a key that enrols only this computer, and marks its new device as trusted. Existing enrolments
    /// are not revoked.
    #[arg(long, value_name = "NAME", conflicts_with_all = ["devices", "known_machines"], value_parser = MachineId::called)]
    machine: Option<MachineId>,
}

impl EnrolmentCommand {
    pub(super) async fn run(self, global: &Global, printer: Printer) -> Result<(), Failure> {
        let client = global.client()?;
        match self {
            Self::Create(create) => create.run(&client, printer).await,
            Self::Devices { id: key } => {
                let mut devices =
                    all(async |after| Ok(client.enrolled_devices(after).await?), |device| &device.machine)
                        .await?;
                devices.retain(|device| key.is_none_or(|key| key.to_string() == device.enrolment_key));
                let rows = devices.iter().map(device_row);
                printer.result(&json!({ "devices": devices }), || {
                    table(&["MACHINE", "STATE", "ENROLLED", "ENROLMENT KEY"], &[], rows.collect())
                })
            }
            Self::List => {
                let keys = all(async |after| Ok(client.enrolment_keys(after).await?), |key| &key.id).await?;
                printer.result(&json!({ "keys": keys }), || match keys.as_slice() {
                    [] => "there is no enrolment key".to_owned(),
                    keys => keys.iter().map(key_block).collect::<Vec<_>>().join("\n\n"),
                })
            }
            Self::Refused => refused::list(&client, global, printer).await,
            Self::Revoke { id: key, with_devices, machine } => {
                let document = json!({ "key": key, "machine": machine, "with_devices": with_devices });
                let (key, machine) = (
                    key.map(String::from).unwrap_or_default(),
                    machine.map(String::from).unwrap_or_default(),
                );
                let text = match (key.as_str(), with_devices) {
                    ("", _) => format!("device {machine} is revoked; its keys stay in escrow"),
                    (_, true) => format!("enrolment key {key} and its devices are revoked"),
                    (_, false) => format!("enrolment key {key} is revoked and cannot enrol more devices"),
                };
                client.revoke_enrolment(&RevokeEnrolmentRequest { key, machine, with_devices }).await?;
                if with_devices {
                    printer.note(
                        "the users that these devices reported stay assigned. Run `strongroom machine \
                         device reject` for each device that you do not trust",
                    );
                }
                printer.result(&document, || text)
            }
        }
    }
}

impl CreateKeyArgs {
    async fn run(self, client: &Client, printer: Printer) -> Result<(), Failure> {
        let Self { out, devices, days, known_machines, machine } = self;
        let (file, key) = (WholeFile::prepare("--out", &out, IfExists::Refuse)?, DeviceKey::generate()?);
        let request = CreateEnrolmentKeyRequest {
            id: key.enrolment_id().to_string(),
            request: key.request()?,
            devices,
            days,
            known_machines,
            machine: machine.map(String::from).unwrap_or_default(),
        };
        let (created, certificate) = client.create_enrolment_key(&request).await?;
        file.write(&[EnrolmentKey { key, certificate }.text().expose(), b"\n"].concat()).map_err(
            |error| {
                Failure::failed(format!(
                    "the enrolment key was created, but cannot be written to the --out file: {error}"
                ))
                .with_hint(
                    "check the path and the free disk space, then create another key. Nobody has a copy of \
                     this one",
                )
            },
        )?;
        if !known_machines && request.machine.is_empty() {
            printer.note(
                "this key cannot enrol imported or reinstalled computers. For a rollout, create one with \
                 --known-machines",
            );
        }
        printer.result(&created, || {
            format!("{}\n\nthe key is in {}; the cluster keeps no copy", key_block(&created), out.display())
        })
    }
}

/// The rows of all pages. Each page begins after the `id` of the last row.
async fn all<T>(
    page: impl AsyncFn(&str) -> Result<Vec<T>, Failure>,
    id: fn(&T) -> &String,
) -> Result<Vec<T>, Failure> {
    let mut rows = Vec::new();
    loop {
        let next = page(rows.last().map_or("", |last| id(last))).await?;
        if next.is_empty() {
            return Ok(rows);
        }
        rows.extend(next);
    }
}

fn key_block(key: &EnrolmentKeyFacts) -> String {
    let scope = match (key.machine.as_str(), key.known_machines) {
        ("", false) => "new computers",
        ("", true) => "new and known computers",
        (machine, _) => machine,
    };
    facts(&[
        ("key", key.id.clone()),
        ("state", key.state.clone()),
        ("for", scope.to_owned()),
        ("enrolled", format!("{} of {}", key.enrolled, key.devices)),
        ("expires", minute(key.expires_at_ms)),
        ("created by", who(&key.created_by)),
    ])
}

fn device_row(device: &EnrolledDevice) -> Vec<String> {
    let state = if device.revoked { "revoked" } else { "valid" };
    let (at, key) = (minute(device.enrolled_at_ms), format!("{:.8}", device.enrolment_key));
    vec![device.machine.clone(), state.to_owned(), at, key]
}
