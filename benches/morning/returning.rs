//! A fleet whose keys are in escrow is switched on at once.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::{StreamExt as _, stream};
use rustix::process::{Resource, getrlimit};
use strongroom_agent::{Agent, AgentError, AgentErrorKind};
use strongroom_benches::figures::median;
use strongroom_benches::headline::{Headline, Unit};
use strongroom_benches::ours::Ours;
use strongroom_benches::payload;
use strongroom_benches::round::Round;
use strongroom_client::{CALL_TIMEOUT, Client, ClientOptions, EndpointAddress, Preference};
use strongroom_config::AgentSettings;
use strongroom_protocol::tls::ca::{Authority, IssueRequest};
use strongroom_protocol::tls::{Tls, TlsPaths};
use strongroom_testing::ALL;
use strongroom_values::ids::Role;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::{Arguments, meter, rest};

/// The number of the first device.
const FIRST: u64 = 1_000_000;
/// Devices that escrow their keys at once, before the measurement.
const PREPARED_AT_ONCE: usize = 64;
/// Open files that are not left to the devices.
const FILES_RESERVED: u64 = 200;
/// Longest time until all are served.
const RETURN_MAX: Duration = Duration::from_secs(1_800);

struct Device {
    profile: PathBuf,
    endpoints: Vec<EndpointAddress>,
    round: Round,
}

/// Lets the fleet of each build return in turn, and prints the times.
pub async fn show(builds: &[Ours], arguments: &Arguments, headline: &mut Headline) {
    let (count, profiles) = (arguments.devices, tempfile::tempdir_in("/dev/shm").expect("a directory"));
    let mut fleets = Vec::new();
    for (place, build) in builds.iter().enumerate() {
        let dir = profiles.path().join(place.to_string());
        std::fs::create_dir(&dir).expect("a directory");
        fleets.push((prepare(build, &dir, count).await, Vec::new()));
    }
    // A device may connect to all nodes, and all devices share the open files of this process.
    let files = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
    let together = (files.saturating_sub(FILES_RESERVED) / ALL.len() as u64).clamp(1, count);
    println!("\n{count} devices; the open files suffice for {together} at once");
    println!("\n| build | all served, s | in the first round | most rounds | nodes' CPU s | devices' |");
    println!("|---|--:|--:|--:|--:|--:|");
    for _ in 0..arguments.turns {
        rest(builds.last().expect("a build")).await;
        for (build, (devices, times)) in builds.iter().zip(&mut fleets) {
            for any in builds {
                meter(any).rest().await;
            }
            times.push(come_back(build, devices, together as usize).await);
        }
    }
    let medians = Vec::from_iter(fleets.into_iter().filter_map(|(_, times)| median(times)));
    headline.add(&format!("{count} returning devices are served"), Unit::Milliseconds, medians[0] * 1_000.0);
    if let [ours, other] = medians[..] {
        println!("\nours to the other: {:.2}", ours / other);
        headline.add("the same, to the earlier build", Unit::Times, ours / other);
    }
}

/// Devices with their profiles in `dir`. Each has escrowed its keys, and made one round.
async fn prepare(build: &Ours, dir: &Path, count: u64) -> Vec<Device> {
    eprintln!("preparing {count} devices for {}", build.name);
    let layout = build.test.cluster.layout();
    let authority = Authority::open(&layout.authority()).expect("a CA");
    let mut endpoints: Vec<EndpointAddress> =
        layout.nodes.iter().map(|node| node.api_address().parse().expect("an address")).collect();
    let mut devices = Vec::new();
    for number in FIRST..FIRST + count {
        let name = payload::deposit(number).machine.to_string();
        let profile = dir.join(&name);
        let issued = authority.issue(IssueRequest::new(Role::Agent, name)).expect("a certificate");
        authority.write_profile(&profile, &issued).expect("a profile");
        endpoints.rotate_left(1);
        devices.push(Device { profile, endpoints: endpoints.clone(), round: Round::new(number) });
    }
    let first_rounds = stream::iter(&mut devices).for_each_concurrent(PREPARED_AT_ONCE, |device| {
        Box::pin(async move {
            let client = client(&device.endpoints[..1], device.credentials());
            device.round.escrow(&client).await;
            device.round.run(&client).await.expect("a first round");
        })
    });
    first_rounds.await;
    devices
}

/// Starts all devices, and prints a line. Returns the seconds until the last one is served.
async fn come_back(build: &Ours, devices: &mut Vec<Device>, together: usize) -> f64 {
    let credentials = Vec::from_iter(devices.iter().map(Device::credentials));
    let (turns, meter) = (Arc::new(Semaphore::new(together)), meter(build));
    let (before, began) = (meter.read(), Instant::now());
    let running: JoinSet<_> = devices
        .drain(..)
        .zip(credentials)
        .map(|(device, tls)| device.until_served(tls, turns.clone()))
        .collect();
    let served = timeout(RETURN_MAX, running.join_all()).await.expect("all are served");
    let (seconds, used) = (began.elapsed().as_secs_f64(), meter.since(&before));
    let first = served.iter().filter(|(_, rounds)| *rounds == 1).count() as f64 / served.len() as f64 * 100.0;
    let most = served.iter().map(|(_, rounds)| *rounds).max().unwrap_or(0);
    let (name, cpu, own) = (&build.name, used.cpu.unwrap_or(0.0), used.own_cpu);
    println!("| {name} | {seconds:.1} | {first:.1}% | {most} | {cpu:.1} | {own:.1} |");
    devices.extend(served.into_iter().map(|(device, _)| device));
    seconds
}

impl Device {
    /// They have no TLS session to resume.
    fn credentials(&self) -> Tls {
        Tls::load(TlsPaths::profile(&self.profile)).expect("credentials")
    }

    /// Makes rounds with the agent's pauses, until one succeeds. Returns their number.
    async fn until_served(mut self, tls: Tls, turns: Arc<Semaphore>) -> (Self, u32) {
        let mut rounds = 0;
        loop {
            rounds += 1;
            let turn = turns.acquire().await.expect("never closed");
            self.endpoints.rotate_left(1);
            let client = client(&self.endpoints, tls.clone());
            // As an agent that has just started. That of 5651a1f compares no clusters.
            if rounds == 1 && self.round.is_quiet() {
                client.compare_at_one_node_first();
                client.wait_for_turn().await;
                client.compare_clusters().await;
            }
            let ended = Box::pin(self.round.run(&client)).await;
            drop((client, turn));
            match ended {
                Ok(()) => return (self, rounds),
                Err(error) => sleep(pause(error.into(), rounds)).await,
            }
        }
    }
}

fn pause(problem: AgentError, failures: u32) -> Duration {
    if problem.kind != AgentErrorKind::Away {
        eprintln!("a round has failed: {problem}");
    }
    let agent = Agent {
        settings: AgentSettings::default(),
        endpoints: Vec::new(),
        timeout: CALL_TIMEOUT,
        last_credentials: Arc::default(),
    };
    agent.pause(&[problem], failures)
}

/// A client with the options of an agent that has no zone.
fn client(endpoints: &[EndpointAddress], tls: Tls) -> Client {
    let options = ClientOptions { preference: Preference::AsGiven, ..ClientOptions::default() };
    Client::new(endpoints.to_vec(), tls, options).expect("a client").accepting_proofs()
}
