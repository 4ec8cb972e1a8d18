//! What the ports need of the operating system.

use std::io;
use std::net::SocketAddr;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::net::{TcpListener, TcpSocket};

use crate::server::ServerError;

/// Connections that wait in the kernel to be accepted. It ignores further ones, and their clients try again only
/// after a second or more.
const BACKLOG_MAX: u32 = 4_096;
/// Open files that suffice for all ports at the highest `limits.max_connections`, and for the storage.
const OPEN_FILES_WANTED: u64 = 200_000;

/// Listens on `address`, with enough open files for a full `port`.
pub(in crate::server) fn listen(port: &'static str, address: SocketAddr) -> Result<TcpListener, ServerError> {
    raise_open_files();
    bind(address).map_err(|source| ServerError::Listen { port, address, source })
}

fn bind(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
    // Otherwise the closed connections of the last run would block a restart.
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    socket.listen(BACKLOG_MAX)
}

/// How many files this process may have open.
pub(super) fn open_files() -> usize {
    getrlimit(Resource::Nofile).current.and_then(|limit| limit.try_into().ok()).unwrap_or(usize::MAX)
}

/// Raises the soft limit of open files. With the usual 1,024, one full port would leave none for the storage.
fn raise_open_files() {
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    let wanted = maximum.map_or(OPEN_FILES_WANTED, |maximum| maximum.min(OPEN_FILES_WANTED));
    if current.is_some_and(|current| current < wanted)
        && let Err(error) = setrlimit(Resource::Nofile, Rlimit { current: Some(wanted), maximum })
    {
        tracing::warn!(%error, "the limit of open files cannot be raised");
    }
}
