//! A proxy between real node processes, whose links can be cut one by one while clients keep sending requests.
//!
//! Each node listens for peers at the address in the layout, but advertises a port of this proxy. So all traffic
//! between nodes passes through here. Clients connect to the nodes directly, so an isolated node still answers its
//! clients.
//!
//! A link has a direction. [`Network::cut`] from 1 to 2 stops all data from node 1 to node 2, whichever node opened the
//! connection. Data from node 2 to node 1 still flows. There are two kinds of [`Cut`]:
//!
//! - *Silent*, like a failed switch: neither node is notified. Data is held back and delivered after the heal, as TCP
//!   retransmits lost packets. If the sender has closed the connection meanwhile, the close follows the data. A new
//!   connection gets no answer, and is dropped if the caller has given up before the heal.
//! - *Reset*, like a firewall that rejects: connections between the two nodes break at once, and so does every new one.
//!   A connection cannot break in only one direction, so this always affects both.
//!
//! A delay holds back every byte of a link for the same time, and keeps the order.
//!
//! A connection does not show which node opened it, so `caller.rs` looks that up in the kernel's tables. This works on
//! Linux, and needs only the rights of the user who runs the nodes. The proxy has its own thread, so a test that blocks
//! does not stop its network.

mod caller;
mod relay;

use std::collections::BTreeMap;
use std::fs;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::sync::Arc;
use std::time::Duration;

use strongroom_local_cluster::{Layout, NodePlan};
use strongroom_values::ids::NodeId;
use tokio::runtime::Runtime;
use tokio::sync::watch;

use self::caller::Callers;
use super::{TestCluster, laid_out, plan};

/// How a link is cut.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cut {
    /// Nothing arrives, and nobody is told.
    Silent,
    /// Connections break.
    Reset,
}

/// The state of the link from one node to another.
#[derive(Debug, Clone, Copy, Default)]
struct Link {
    cut: Option<Cut>,
    delay: Duration,
    /// How often it was cut with resets: a connection from before the last one is broken, however soon that was healed.
    resets: u64,
}

/// The network of one cluster. Dropped, it passes nothing any more.
pub struct Network {
    shared: Arc<Shared>,
    /// `None` only while it is dropped.
    runtime: Option<Runtime>,
}

struct Shared {
    callers: Callers,
    /// By who speaks and to whom.
    links: BTreeMap<(NodeId, NodeId), watch::Sender<Link>>,
}

/// Three voters that have applied the same state, and the network between them.
pub async fn three_nodes_on_a_network(extra_config: &str) -> (TestCluster, Network) {
    let mut test = laid_out(&plan(extra_config));
    let network = Network::between(test.cluster.layout());
    test.cluster.form().await.expect("a cluster forms");
    (test, network)
}

impl Network {
    /// The network between the nodes of `layout`, none of which was started yet: their configurations are changed.
    pub fn between(layout: &Layout) -> Self {
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build();
        let runtime = runtime.expect("a thread for the network");
        let ids = || layout.nodes.iter().map(|node| node.id);
        let links = ids().flat_map(|from| ids().map(move |to| ((from, to), watch::Sender::default())));
        let shared = Arc::new(Shared { callers: Callers::of(layout), links: links.collect() });
        for node in &layout.nodes {
            let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a free port");
            advertise(node, listener.local_addr().expect("bound"));
            let listens: SocketAddr = node.peer_address().parse().expect("an address");
            runtime.spawn(relay::in_front_of(node.id, listens, listener, shared.clone()));
        }
        Self { shared, runtime: Some(runtime) }
    }

    /// Cuts what `from` says to `to`.
    pub fn cut(&self, from: NodeId, to: NodeId, how: Cut) {
        self.shared.link(from, to).send_modify(|link| {
            link.cut = Some(how);
            link.resets += u64::from(how == Cut::Reset);
        });
    }

    /// Cuts `node` off from every other node, in both directions.
    pub fn isolate(&self, node: NodeId, how: Cut) {
        for (from, to) in self.shared.links.keys().filter(|(from, to)| (*from == node) != (*to == node)) {
            self.cut(*from, *to, how);
        }
    }

    /// Ends the cut of what `from` says to `to`.
    pub fn mend(&self, from: NodeId, to: NodeId) {
        self.shared.link(from, to).send_modify(|link| link.cut = None);
    }

    /// Ends every cut. Delays stay.
    pub fn heal(&self) {
        for link in self.shared.links.values() {
            link.send_modify(|link| link.cut = None);
        }
    }

    /// Holds up what `from` says to `to` by `delay` from now on; zero for not at all.
    pub fn delay(&self, from: NodeId, to: NodeId, delay: Duration) {
        self.shared.link(from, to).send_modify(|link| link.delay = delay);
    }
}

impl Shared {
    fn link(&self, from: NodeId, to: NodeId) -> &watch::Sender<Link> {
        self.links.get(&(from, to)).expect("two nodes of this cluster")
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        // Not waited for: a test that ends is asynchronous, and must not block.
        self.runtime.take().expect("dropped once").shutdown_background();
    }
}

/// Has `node` tell the others that it is reached at `proxy`.
fn advertise(node: &NodePlan, proxy: SocketAddr) {
    let path = node.config_path();
    let config = fs::read_to_string(&path).expect("its configuration");
    let mut config: toml::Table = config.parse().expect("TOML");
    let advertise = config.get_mut("advertise").and_then(toml::Value::as_table_mut).expect("written out");
    advertise.insert("peer".to_owned(), proxy.to_string().into());
    fs::write(&path, config.to_string()).expect("written");
}
