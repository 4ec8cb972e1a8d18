//! A whole fleet reconnects at once after an outage. This test runs alone, because it uses all processors.
//!
//! Each device has its own certificate and connections, and uses the agent's calls and pauses. It has no disk.

use std::sync::Arc;
use std::time::{Duration, Instant};

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use serde_json::json;
use strongroom_agent::bitlocker::Cluster as _;
use strongroom_agent::{Agent, AgentError, AgentErrorKind, KeyStanding, Uplink};
use strongroom_client::CALL_TIMEOUT;
use strongroom_config::AgentSettings;
use strongroom_domain::computers::reported::MachineReport;
use strongroom_protocol::tls::ca::{Authority, IssueRequest};
use strongroom_values::ids::Role;
use strongroom_values::secrets::luks;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

use crate::common::*;

/// A device may connect to all three nodes. The fourth file is a reserve, for profiles and for the test itself.
const FILES_PER_DEVICE: u64 = 4;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn devices_that_come_back_together_are_all_served() {
    let maximum = getrlimit(Resource::Nofile).maximum;
    setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum }).expect("up to the hard limit");
    let mut test = three_nodes().await;
    test.cluster.stop_all().await.expect("stopped");
    let (layout, profiles) = (test.cluster.layout(), tempfile::tempdir_in("/dev/shm").expect("a directory"));
    let ca = Authority::open(&layout.authority()).expect("the CA");
    let endpoints =
        Vec::from_iter(layout.nodes.iter().map(|node| node.api_address().parse().expect("an address")));
    let agents = Vec::from_iter(cases(0..10_000, 1_000).map(|number| {
        let (name, profile) = (format!("LNX-{number}"), profiles.path().join(number.to_string()));
        ca.write_profile(&profile, &ca.issue(IssueRequest::new(Role::Agent, name)).expect("issued"))
            .expect("written");
        Agent {
            settings: AgentSettings { profile, ..AgentSettings::default() },
            endpoints: endpoints.clone(),
            timeout: CALL_TIMEOUT,
            last_credentials: Default::default(),
        }
    }));
    test.cluster.form().await.expect("back again");

    // All devices share the open files of this one process. Those that find none left wait for their turn.
    let together = maximum.map_or(usize::MAX, |files| (files / FILES_PER_DEVICE) as usize).min(agents.len());
    let turns = Arc::new(Semaphore::new(together));

    let began = Instant::now();
    let devices: JoinSet<u32> =
        (0..).zip(agents).map(|(number, agent)| device(number, agent, turns.clone())).collect();
    let rounds =
        tokio::time::timeout(Duration::from_secs(1_800), devices.join_all()).await.expect("all are served");
    let (at_once, most) = (rounds.iter().filter(|rounds| **rounds == 1).count(), rounds.iter().max());
    println!(
        "{} devices, {together} together, in {:.0?}: {at_once} in their first round, at most {most:?} rounds",
        rounds.len(),
        began.elapsed()
    );
    test.cluster.wait_settled(&ALL).await.expect("the replicas agree");
    assert_eq!(
        format!("{:?}", trail::audit_after(&test, 1, Default::default()).await)
            .matches("KeyConfirmed")
            .count(),
        rounds.len()
    );
}

/// Returns how many rounds the device needed. The only error allowed is that no node was available.
async fn device(number: u64, agent: Agent, turns: Arc<Semaphore>) -> u32 {
    let mut rounds = 1;
    while let Err(problem) = round(number, &agent, &turns).await {
        assert_eq!(problem.kind, AgentErrorKind::Away, "{problem}");
        tokio::time::sleep(agent.pause(&[problem], rounds)).await;
        rounds += 1;
    }
    rounds
}

async fn round(number: u64, agent: &Agent, turns: &Semaphore) -> Result<(), AgentError> {
    let _turn = turns.acquire().await.expect("never closed");
    let uplink = Uplink::new(agent);
    uplink.requirements().await?;
    let receipt =
        uplink.escrow("root".parse()?, key(number), luks::from_bytes([number as u8; 32]), None).await?;
    assert_eq!(uplink.confirm(key(number)).await?, KeyStanding::Good);
    let volume = json!({"volume": "root", "kind": "os", "protection": "on", "conversion": "encrypted"});
    let (machine, at) = (&receipt.machine, receipt.at.to_string());
    let report =
        json!({"machine": machine, "at": at, "policy": {"enforcement": "enforced"}, "volumes": [volume]});
    uplink.report(&MachineReport::from_json(&report.to_string())?).await
}
