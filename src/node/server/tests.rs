//! The timeouts of the configuration, consensus and the client fit together.

use std::path::Path;
use std::time::Duration;

use strongroom_client::ATTEMPT_MIN;
use strongroom_config::{Config, QUORUM_TIMEOUT_MS};

use crate::raft::leader::{PROPOSE_TIMEOUT, READ_TIMEOUT};

const MINIMAL: &str = r#"
    cluster = "acme"
    node_id = 1
    data_dir = "/var/lib/strongroom"
    [advertise]
    api = "one.acme.example:7420"
    peer = "one.acme.example:7421"
    [tls]
    ca = "tls/ca.crt"
    cert = "/etc/pki/node.crt"
    key = "tls/node.key"
"#;

/// Otherwise the loss of a leader would be reported as the loss of a quorum, or not at all.
#[test]
fn default_timeouts_are_longer_than_an_election_and_shorter_than_a_client_attempt() {
    let Config { raft, recovery, .. } = Config::parse(MINIMAL, Path::new("/etc/strongroom")).unwrap();
    let waits = [
        Duration::from_millis(raft.leaderless_ms()),
        recovery.quorum_timeout(),
        Duration::from_millis(*QUORUM_TIMEOUT_MS.end()),
        READ_TIMEOUT,
        PROPOSE_TIMEOUT,
        ATTEMPT_MIN,
    ];
    assert!(waits.is_sorted_by(|shorter, longer| shorter < longer), "{waits:?}");
}
