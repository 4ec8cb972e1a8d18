//! `strongroom health`: readiness of the node on this host, for probes without an HTTP client and for
//! scripts.

use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::PathBuf;
use std::time::{Duration, Instant};

use clap::Args;
use serde_json::json;
use strongroom_config::ADMIN_PORT;

use super::node_config::INSTALLED_CONFIG;
use super::unseal::why_down;
use crate::{Exit, Failure, Printer};

/// Longest time of one request.
const ASK_TIMEOUT: Duration = Duration::from_secs(3);
/// Most bytes that are read of a response; real ones have a few lines.
const ANSWER_MAX_BYTES: u64 = 16 * 1024;
/// Pause between two requests.
const POLL: Duration = Duration::from_millis(200);

#[derive(Debug, Args)]
pub(crate) struct HealthCommand {
    /// The node's admin port.
    #[arg(long, value_name = "IP:PORT", default_value_t = SocketAddr::from(([127, 0, 0, 1], ADMIN_PORT)))]
    admin: SocketAddr,
    /// Wait up to this many seconds for the node to become ready.
    #[arg(long, value_name = "SECONDS", default_value_t = 0, value_parser = clap::value_parser!(u64).range(0..=3_600))]
    wait: u64,
    /// The node's configuration file. If the node does not respond, the command uses this file to check
    /// whether the node's private key is the cause.
    #[arg(long, value_name = "FILE", default_value = INSTALLED_CONFIG)]
    config: PathBuf,
}

impl HealthCommand {
    pub(super) fn run(&self, printer: Printer) -> Result<(), Failure> {
        let deadline = Instant::now() + Duration::from_secs(self.wait);
        loop {
            let reasons = match ask(self.admin) {
                Ok(reasons) if reasons.is_empty() => {
                    return printer.result(&json!({ "ready": true }), || "ready".to_owned());
                }
                Ok(reasons) => reasons.join("; "),
                Err(error) => error.to_string(),
            };
            if Instant::now() >= deadline {
                let message = format!("the node at {} is not ready: {reasons}", self.admin);
                return Err(Failure {
                    hint: why_down(&self.config),
                    ..Failure::new(Exit::Unavailable, message)
                });
            }
            std::thread::sleep(POLL);
        }
    }
}

/// The reasons why the node is not ready; empty if it is.
pub(super) fn ask(admin: SocketAddr) -> io::Result<Vec<String>> {
    let mut stream = TcpStream::connect_timeout(&admin, ASK_TIMEOUT)?;
    stream.set_read_timeout(Some(ASK_TIMEOUT))?;
    stream.set_write_timeout(Some(ASK_TIMEOUT))?;
    stream.write_all(b"GET /readyz HTTP/1.1\r\nhost: node\r\nconnection: close\r\n\r\n")?;
    let mut answer = String::new();
    stream.take(ANSWER_MAX_BYTES).read_to_string(&mut answer)?;
    reasons(&answer).ok_or_else(|| {
        io::Error::other(
            "the service at this address is not the admin port of a Strongroom node. Use the address in the \
             node's setting listen.admin",
        )
    })
}

/// Parses a response of `/readyz`: 200, or 503 with `not ready` and a reason on each line.
fn reasons(answer: &str) -> Option<Vec<String>> {
    let (head, body) = answer.split_once("\r\n\r\n")?;
    match head.split_whitespace().nth(1)? {
        "200" if body.starts_with("ready") => Some(Vec::new()),
        "503" => Some(body.lines().map(str::to_owned).filter(|line| line != "not ready").collect()),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_nodes_own_answer_counts() {
        let answer = |status: &str, body: &str| reasons(&format!("HTTP/1.1 {status}\r\na: b\r\n\r\n{body}"));
        assert_eq!(answer("200 OK", "ready\n"), Some(vec![]));
        let waiting =
            answer("503 Service Unavailable", "not ready\nbelongs to no cluster yet\nknows no leader\n");
        assert_eq!(waiting.unwrap(), ["belongs to no cluster yet", "knows no leader"]);
        assert_eq!(answer("200 OK", "<html>welcome</html>"), None);
        assert_eq!(answer("404 Not Found", "ready\n"), None);
        assert_eq!(reasons("SSH-2.0-OpenSSH"), None);
    }
}
