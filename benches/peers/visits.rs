//! Whole visits: a device connects, asks what it owes, sends its unchanged compliance document, and goes.

use std::path::PathBuf;

use strongroom_client::{ClientOptions, EndpointAddress, Preference};
use strongroom_protocol::tls::{Tls, TlsPaths};
use strongroom_values::ids::{MachineId, Role};

use crate::common::ALL;
use crate::load::Client;
use crate::ours::Ours;
use crate::round::Round;
use crate::{machines, payload, running};

/// The number of the first device: behind the machines of the escrows.
const FIRST: u64 = 900_000_000;

/// A kind of visit.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Visit {
    /// By a process that has just started, with a full handshake.
    First,
    /// With the session of the last visit.
    Resumed,
    /// The same, with the calls of an agent whose report has not changed.
    QuietRound,
}

/// A device with a certificate of its own, and a key for each of its two volumes in escrow.
pub struct Device {
    visit: Visit,
    number: u64,
    machine: MachineId,
    profile: PathBuf,
    /// The credentials, if they are kept from one visit to the next.
    tls: Option<Tls>,
    endpoints: Vec<EndpointAddress>,
    round: Round,
}

/// So many devices.
pub async fn devices(ours: &Ours, count: usize, visit: Visit) -> Vec<Device> {
    let address = |id| ours.test.cluster.layout().node(id).expect("a node").api_address();
    let endpoints = Vec::from(ALL.map(|id| address(id).parse().expect("an address")));
    let mut devices = Vec::new();
    for number in (FIRST..).take(count) {
        let machine = payload::deposit(number).machine;
        let profile = ours.profile(Role::Agent, machine.as_str());
        let (round, endpoints) = (Round::new(number), endpoints.clone());
        let mut device = Device { visit, number, machine, profile, tls: None, endpoints, round };
        device.tls = (visit != Visit::First).then(|| device.credentials());
        let client = device.client();
        Box::pin(device.round.escrow(&client)).await;
        devices.push(device);
    }
    devices
}

impl Device {
    fn credentials(&self) -> Tls {
        self.tls.clone().unwrap_or_else(|| Tls::load(TlsPaths::profile(&self.profile)).expect("credentials"))
    }

    /// A client of the next node, without a connection.
    fn client(&mut self) -> strongroom_client::Client {
        self.endpoints.rotate_left(1);
        let options = ClientOptions { preference: Preference::AsGiven, ..ClientOptions::default() };
        strongroom_client::Client::new(self.endpoints.clone(), self.credentials(), options).expect("a client")
    }
}

impl Client for Device {
    async fn request(&mut self) -> Result<(), String> {
        let client = self.client();
        if self.visit == Visit::QuietRound {
            return Box::pin(self.round.run(&client)).await.map_err(|error| error.to_string());
        }
        client.rotation(&self.machine, 0).await.map_err(|error| error.to_string())?;
        let document = machines::document(self.number, running::now_ms());
        client.put_compliance(&document).await.map(drop).map_err(|error| error.to_string())
    }
}
