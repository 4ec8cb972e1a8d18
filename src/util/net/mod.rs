//! Name resolution and connecting, for every outgoing connection.
//!
//! The system's resolver waits 5 seconds for a silent name server before it asks the next one, which is longer than
//! our limits for connecting. So a lookup runs on its own thread, outlives the attempt that started it, and is shared
//! by all callers. While name servers are slow or down, callers get the last addresses that the name had.
//!
//! Every connection still starts a lookup, so a host that moves is followed. An outdated address is harmless,
//! because TLS verifies who answers.

mod addresses;

use std::collections::BTreeMap;
use std::io;
use std::net::{SocketAddr, ToSocketAddrs as _};
use std::path::Path;
use std::sync::{Arc, LazyLock, Mutex};
use std::time::Duration;

use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

pub use self::addresses::Addresses;
use crate::mutex::lock;
use crate::private_file;

/// The longest useful wait for a lookup. It is enough for glibc to get past two silent name servers.
pub const LOOKUP_TIMEOUT: Duration = Duration::from_secs(12);
/// How long a lookup may delay a caller who could use the last good addresses instead.
const FRESH_ANSWER_WAIT: Duration = Duration::from_millis(250);
/// A lookup that takes this long has probably waited for a silent name server.
const SLOW_LOOKUP: Duration = Duration::from_secs(3);
/// The most names that are remembered.
const NAMES_MAX: usize = 256;

static SYSTEM: LazyLock<Arc<Resolver>> =
    LazyLock::new(|| Resolver::new(|address| Ok(address.to_socket_addrs()?.collect())));

/// Joins a host and a port. An IPv6 address gets its brackets.
pub fn address(host: &str, port: u16) -> String {
    let host = host.trim_matches(['[', ']']);
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

/// Opens a connection to `address`, which is `host:port`.
///
/// # Errors
/// As [`resolve`], or the error of the connection.
pub async fn connect(address: &str) -> io::Result<TcpStream> {
    resolve(address, LOOKUP_TIMEOUT).await?.connect().await
}

/// The socket addresses of `address`, which is `host:port`. Call it before a time limit for connecting starts.
///
/// # Errors
/// The name has never resolved, and does not within `patience`. The lookup continues, so a later call may succeed.
pub async fn resolve(address: &str, patience: Duration) -> io::Result<Addresses> {
    SYSTEM.resolve(address, patience).await.map(Addresses::new)
}

/// Looks `address` up without falling back to its last good addresses.
///
/// # Errors
/// The lookup failed or was slow.
pub async fn check(address: &str) -> io::Result<()> {
    SYSTEM.check(address).await
}

/// Reads the last good addresses that [`save`] wrote. A missing or damaged file only means that they are unknown.
pub fn load(path: &Path) {
    SYSTEM.import(&std::fs::read_to_string(path).unwrap_or_default());
}

/// Stores the last good addresses of these names for the next process, if they have changed. Blocks.
///
/// # Errors
/// The file cannot be written.
pub fn save(path: &Path, addresses: &[String]) -> io::Result<()> {
    let text = SYSTEM.export(addresses);
    if text.is_empty() || std::fs::read_to_string(path).is_ok_and(|stored| stored == text) {
        return Ok(());
    }
    private_file::write(path, text.as_bytes(), 0o644, true)
}

type Query = dyn Fn(&str) -> io::Result<Vec<SocketAddr>> + Send + Sync;

struct Resolver {
    /// Asks the name servers. It blocks, and cannot be cancelled.
    query: Box<Query>,
    /// By `host:port`.
    names: Mutex<BTreeMap<String, Name>>,
}

#[derive(Default)]
struct Name {
    last_good: Vec<SocketAddr>,
    running: Option<Lookup>,
}

#[derive(Clone)]
struct Lookup {
    began: Instant,
    /// `None` until it ends.
    outcome: watch::Receiver<Option<Result<Vec<SocketAddr>, String>>>,
}

impl Resolver {
    fn new(query: impl Fn(&str) -> io::Result<Vec<SocketAddr>> + Send + Sync + 'static) -> Arc<Self> {
        Arc::new(Self { query: Box::new(query), names: Mutex::default() })
    }

    async fn resolve(self: &Arc<Self>, address: &str, patience: Duration) -> io::Result<Vec<SocketAddr>> {
        if let Ok(literal) = address.parse() {
            return Ok(vec![literal]);
        }
        let (lookup, last_good) = self.look_up(address)?;
        if last_good.is_empty() {
            return lookup.wait(address, Instant::now() + patience).await;
        }
        let deadline = lookup.began + FRESH_ANSWER_WAIT;
        Ok(lookup.wait(address, deadline).await.unwrap_or(last_good))
    }

    async fn check(self: &Arc<Self>, address: &str) -> io::Result<()> {
        if address.parse::<SocketAddr>().is_ok() {
            return Ok(());
        }
        let (lookup, _) = self.look_up(address)?;
        let began = lookup.began;
        lookup.wait(address, began + LOOKUP_TIMEOUT).await?;
        if began.elapsed() < SLOW_LOOKUP {
            return Ok(());
        }
        Err(io::Error::other(
            "DNS lookups take several seconds. Check that all DNS servers of this host are responding",
        ))
    }

    /// Starts a lookup unless one is running, and also returns the last good addresses.
    fn look_up(self: &Arc<Self>, address: &str) -> io::Result<(Lookup, Vec<SocketAddr>)> {
        let mut names = lock(&self.names);
        let name = entry(&mut names, address);
        if let Some(running) = &name.running {
            return Ok((running.clone(), name.last_good.clone()));
        }
        let (sender, outcome) = watch::channel(None);
        let (resolver, address) = (self.clone(), address.to_owned());
        // Not one of tokio's blocking threads: a command would wait for that at its exit.
        std::thread::Builder::new().name("strongroom-dns".to_owned()).spawn(move || {
            sender.send_replace(Some(resolver.run_query(&address)));
        })?;
        Ok((name.running.insert(Lookup { began: Instant::now(), outcome }).clone(), name.last_good.clone()))
    }

    fn run_query(&self, address: &str) -> Result<Vec<SocketAddr>, String> {
        let outcome = (self.query)(address);
        let mut names = lock(&self.names);
        let name = entry(&mut names, address);
        name.running = None;
        match outcome {
            Ok(found) if found.is_empty() => Err("DNS has no IP address for it".to_owned()),
            Ok(found) => {
                name.last_good.clone_from(&found);
                Ok(found)
            }
            Err(error) => Err(error.to_string().replace("failed to lookup address information: ", "")),
        }
    }

    /// One line for each name: `host:port`, and then its socket addresses.
    fn export(&self, addresses: &[String]) -> String {
        let names = lock(&self.names);
        let known =
            names.iter().filter(|(address, name)| addresses.contains(address) && !name.last_good.is_empty());
        let line = |(address, name): (&String, &Name)| {
            let found: Vec<String> = name.last_good.iter().map(SocketAddr::to_string).collect();
            format!("{address} {}\n", found.join(" "))
        };
        known.map(line).collect()
    }

    fn import(&self, text: &str) {
        let mut names = lock(&self.names);
        for (address, found) in text.lines().filter_map(|line| line.split_once(' ')) {
            let name = entry(&mut names, address);
            if name.last_good.is_empty() {
                name.last_good = found.split_whitespace().filter_map(|word| word.parse().ok()).collect();
            }
        }
    }
}

fn entry<'a>(names: &'a mut BTreeMap<String, Name>, address: &str) -> &'a mut Name {
    if names.len() >= NAMES_MAX && !names.contains_key(address) {
        names.pop_first();
    }
    names.entry(address.to_owned()).or_default()
}

impl Lookup {
    async fn wait(mut self, address: &str, deadline: Instant) -> io::Result<Vec<SocketAddr>> {
        let ended = timeout_at(deadline, self.outcome.wait_for(Option::is_some)).await;
        let outcome = ended.ok().and_then(|ended| ended.ok()?.clone());
        outcome.unwrap_or_else(|| Err("no DNS server responded in time".to_owned())).map_err(|why| {
            let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
            io::Error::other(format!(
                "the name {host} could not be resolved ({why}). Check the spelling and the DNS record"
            ))
        })
    }
}

#[cfg(test)]
mod tests;
