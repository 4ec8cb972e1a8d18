//! The desk's reveals on a quiet cluster and in each crowd: at the leader, and then at a lone survivor.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use strongroom_benches::figures::Figures;
use strongroom_benches::headline::{Headline, Unit};
use strongroom_benches::metrics::metric;
use strongroom_benches::ours::Ours;
use strongroom_benches::payload;
use strongroom_benches::trust::tcp;
use strongroom_benches::visitor::Visitor;
use strongroom_client::Client;
use strongroom_testing::{ALL, others};
use strongroom_values::ids::{NodeId, Role};
use tokio::runtime::Runtime;
use tokio::time::sleep;

use crate::desk::{Desk, KEYS, WAYS};
use crate::{Arguments, meter};

/// Clients with one certificate: a node takes 512 connections of an identity.
const CLIENTS_PER_IDENTITY: u32 = 400;
/// Pause of a member of a crowd after a failure.
const PAUSE: Duration = Duration::from_millis(100);
/// Time after which a survivor no longer waits for a quorum.
const ALONE_AFTER: Duration = Duration::from_secs(32);
const LEADER_CHANGES: &str = "strongroom_leader_changes_total";

#[derive(Debug, Clone, Copy)]
enum Crowd {
    Quiet,
    Browsers(u32),
    Stalls(u32),
    Escrowers(u32),
}

/// Measures and prints all crowds.
pub async fn show(mut ours: Ours, arguments: &Arguments, headline: &mut Headline) {
    ours.fill(KEYS).await;
    println!(
        "\n| nodes | crowd | it was served | leader changes | desk by | reveals | failed | p50 ms | p99 ms | to quiet |\n\
         |--:|---|--:|--:|---|--:|--:|--:|--:|--:|"
    );
    let leader = ours.test.leader().await;
    let highest = in_each(&ours, leader, &ALL, arguments).await;
    headline.add("highest p99 of reveals in a crowd", Unit::Milliseconds, highest);

    ours.test.cluster.wait_settled(&ALL).await.expect("settled");
    let survivor = others(ours.test.leader().await)[0];
    for node in others(survivor) {
        ours.test.cluster.kill(node).await.expect("killed");
    }
    sleep(ALONE_AFTER).await;
    let highest = in_each(&ours, survivor, &[survivor], arguments).await;
    headline.add("the same on a lone survivor", Unit::Milliseconds, highest);
}

/// Prints the reveals at `node`, one of the `running` ones. Returns the highest p99.
async fn in_each(ours: &Ours, node: NodeId, running: &[NodeId], arguments: &Arguments) -> f64 {
    let desk = Desk::new(&ours.test, node).await;
    let mut crowds = vec![Crowd::Quiet];
    crowds.extend(arguments.browsers.iter().copied().map(Crowd::Browsers));
    crowds.extend([Crowd::Stalls(arguments.stalls), Crowd::Escrowers(arguments.escrowers)]);
    let (mut quiet, mut highest) = ([None; WAYS.len()], 0.0_f64);
    for crowd in crowds {
        meter(ours).rest().await;
        let (before, served) = (metric(&ours.test, node, LEADER_CHANGES).await, Arc::new(AtomicU64::new(0)));
        let runtime = crowd.start(ours, node, running, arguments.time(), &served);
        let runs = desk.measure(arguments.time()).await;
        runtime.shutdown_background();
        let served = served.load(Ordering::Relaxed);
        meter(ours).rest().await;
        let changes = metric(&ours.test, node, LEADER_CHANGES).await - before;
        for ((way, run), quiet) in WAYS.iter().zip(&runs).zip(&mut quiet) {
            let Figures { p50, p99, failed, .. } = Figures::of(run);
            let (nodes, all) = (running.len(), run.times.len() + failed);
            let ratio = p99 / *quiet.get_or_insert(p99);
            println!(
                "| {nodes} | {crowd:?} | {served} | {changes} | {way} | {all} | {failed} | {p50:.1} | {p99:.1} | {ratio:.1} |"
            );
            highest = highest.max(p99);
        }
    }
    highest
}

impl Crowd {
    /// Starts it on threads of its own, so that the desk does not queue behind it in this process. It counts its
    /// pages, connections or escrows in `served`.
    fn start(
        self,
        ours: &Ours,
        node: NodeId,
        running: &[NodeId],
        time: Duration,
        served: &Arc<AtomicU64>,
    ) -> Runtime {
        let runtime = Runtime::new().expect("a runtime");
        match self {
            Self::Quiet => {}
            Self::Browsers(count) => {
                let browser = Visitor::without_certificate(&ours.test, node);
                for number in 0..count {
                    runtime.spawn(browse(browser.unconnected(), time / 2 * number / count, served.clone()));
                }
            }
            Self::Stalls(count) => {
                let plan = ours.test.cluster.layout().node(node).expect("a node");
                for _ in 0..count {
                    runtime.spawn(stall(plan.api_address(), served.clone()));
                    runtime.spawn(stall(plan.web_address().expect("a web port"), served.clone()));
                }
            }
            Self::Escrowers(count) => {
                let clients = (0..count).zip(running.iter().cycle()).map(|(number, node)| {
                    let name = format!("crowd-{}", number / CLIENTS_PER_IDENTITY);
                    ours.profile(Role::Importer, &name);
                    ours.test.client(&name, &[*node]).accepting_proofs()
                });
                // All are made first, so that they begin together with the desk.
                let clients = Vec::from_iter(clients);
                for client in clients {
                    runtime.spawn(escrow(client, ours.escrows.clone(), served.clone()));
                }
            }
        }
        runtime
    }
}

/// Opens the portal `after` some time, and keeps the connection.
async fn browse(mut browser: Visitor, after: Duration, served: Arc<AtomicU64>) {
    sleep(after).await;
    if Box::pin(browser.request("/", None)).await.is_ok_and(|(head, _)| head.status.is_success()) {
        served.fetch_add(1, Ordering::Relaxed);
    }
    std::future::pending::<()>().await;
}

/// Connects and says nothing, and again whenever the node closes the connection.
async fn stall(address: String, served: Arc<AtomicU64>) {
    loop {
        if let Ok(connection) = tcp(&address).await {
            served.fetch_add(1, Ordering::Relaxed);
            let _ = connection.peek(&mut [0]).await;
        }
        sleep(PAUSE).await;
    }
}

/// Escrows one new key after the other.
async fn escrow(client: Client, next: Arc<AtomicU64>, served: Arc<AtomicU64>) {
    loop {
        let deposit = payload::deposit(next.fetch_add(1, Ordering::Relaxed));
        if Box::pin(client.escrow(&deposit)).await.is_ok() {
            served.fetch_add(1, Ordering::Relaxed);
        } else {
            sleep(PAUSE).await;
        }
    }
}
