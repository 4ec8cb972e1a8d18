//! The main job: an enrolled device connects with its own certificate, and escrows its first key.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use strongroom_client::Deposit;

use crate::common::ALL;
use crate::common::fleet::Rollout;
use crate::load::{Client, Run, until_done};
use crate::meter::Meter;
use crate::ours::{EscrowClient, Ours};
use crate::payload;

/// The number of the next device: between the machines of the other escrows and those of the visits.
static NEXT: AtomicU64 = AtomicU64::new(800_000_000);
/// Devices that enrol at once, before the clock starts.
const ENROLLING: usize = 16;

/// Takes one device after the other. None has a connection yet.
#[derive(Clone)]
struct Devices(Arc<Mutex<Vec<(strongroom_client::Client, Deposit)>>>);

/// Enrols `count` new devices, and then lets `at_once` of them escrow at a time.
pub async fn first_escrows(ours: &Ours, count: u32, at_once: usize) -> Run {
    let rollout = Rollout::new(&ours.test, ours.test.leader().await, count).await;
    let enrol = async |node| {
        let deposit = payload::deposit(NEXT.fetch_add(1, Ordering::Relaxed));
        (ours.test.client(&rollout.enrol(&deposit.machine).await, &[node]).accepting_proofs(), deposit)
    };
    let nodes = stream::iter(ALL.into_iter().cycle().take(count as usize));
    let devices = Devices(Arc::new(Mutex::new(nodes.map(enrol).buffered(ENROLLING).collect().await)));
    let meter = Meter::new(ours.pids(), None);
    tokio::time::sleep(EscrowClient::AFTERMATH).await;
    meter.rest().await;
    until_done(vec![devices; at_once], count as usize / at_once, &meter).await
}

impl Client for Devices {
    const AFTERMATH: Duration = EscrowClient::AFTERMATH;

    async fn request(&mut self) -> Result<(), String> {
        let (client, deposit) =
            self.0.lock().expect("no client panics").pop().expect("a device for each request");
        client.escrow(&deposit).await.map(drop).map_err(|error| error.to_string())
    }
}
