//! A node's configuration: one TOML file; environment variables override the file, and flags override both.
//!
//! The field `listen.api` is `api` in the section `[listen]` of the file, the environment variable
//! `STRONGROOM_NODE__LISTEN__API`, and the flag `--set listen.api=…`. The same checks apply to all three.
//!
//! All problems are reported at once, each with its field and the source of its value, so that one round of
//! corrections is enough. Unknown fields are errors: a misspelt limit must not silently become the default.

mod agent;
mod backup;
mod checkin;
mod directory;
mod identity;
mod layers;
mod load;
mod notify;
mod proxies;
mod read;
mod tls;
mod web;

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde::Serialize;
use strongroom_domain::state::features::FeatureLevel;
use strongroom_values::ids::{ClusterName, Invalid, NodeId};
pub use tls::TlsFiles;

pub use self::agent::{AGENT_CONFIG_FILE, AgentSettings};
pub use self::backup::{BackupSettings, Period};
pub use self::checkin::{CheckinSettings, FleetKey};
pub use self::directory::{DirectorySettings, controller_url};
pub use self::identity::IdentityFile;
pub use self::layers::{ENVIRONMENT_PREFIX, Overrides, ValueSource, variable_of};
pub use self::load::{ConfigError, Loaded};
pub use self::notify::{Channel, EVERY_EVENT, HostAndPort, ReceiverSettings, WebhookFormat};
pub use self::proxies::TrustedProxies;
use self::read::FieldReader;
pub use self::web::{
    GROUP_PLACEHOLDER, LANGUAGES, OidcSettings, PortalTexts, WEB_PORT, WebSettings, provider_url,
};

/// Default port of the API (gRPC over mTLS).
pub const API_PORT: u16 = 7420;
/// Default port for other nodes.
pub const PEER_PORT: u16 = 7421;
/// Default port of metrics and health.
pub const ADMIN_PORT: u16 = 7422;

/// Longest zone name, in bytes.
const ZONE_MAX_BYTES: usize = 63;
/// Node ids, up to the largest integer of TOML.
const NODE_IDS: RangeInclusive<u64> = 1..=i64::MAX as u64;
/// At most this long, because a client tries the next node after three seconds (`client::attempts`), and
/// until then this node must have told its peers and answered. A timeout shorter than an election causes a
/// warning: see [`Config::warnings`].
pub const QUORUM_TIMEOUT_MS: RangeInclusive<u64> = 500..=2_400;
const CONNECTIONS: RangeInclusive<u64> = 1..=65_536;
const IN_FLIGHT: RangeInclusive<u64> = 1..=65_536;
const DRAIN_TIMEOUT_MS: RangeInclusive<u64> = 0..=300_000;
const HEARTBEAT_MS: RangeInclusive<u64> = 10..=10_000;
const ELECTION_MS: RangeInclusive<u64> = 30..=120_000;
/// From 1 MiB to 64 GiB.
const SNAPSHOT_LOG_BYTES: RangeInclusive<u64> = 1 << 20..=1 << 36;
const LOG_ENTRIES: RangeInclusive<u64> = 1..=100_000_000;
/// The levels of old releases are valid here, so that a node can explain what its hold means for the upgrade.
const FEATURE_LEVELS: RangeInclusive<u64> = 1..=FeatureLevel::SUPPORTED.0 as u64;
/// A follower may miss two heartbeats before it calls an election.
const HEARTBEATS_PER_ELECTION: u64 = 3;
/// Length of an election, in heartbeats: the pre-vote, the vote, and the first entry of the new leader. Each
/// takes a round trip and a sync, which within one site is less than a heartbeat.
const HEARTBEATS_TO_LEAD: u64 = 3;

/// A node's configuration, with relative paths resolved against the file's directory.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Config {
    /// The name of the cluster, which is the trust domain of its certificates.
    pub cluster: ClusterName,
    /// The node's id, from 1. An id is never used again for another node.
    pub node_id: NodeId,
    /// The directory for all that must survive a restart.
    pub data_dir: PathBuf,
    /// The site or availability zone; may be empty.
    pub zone: String,
    /// The addresses it listens on.
    pub listen: Listen,
    /// The addresses that others use.
    pub advertise: Advertise,
    /// The certificate files.
    pub tls: TlsFiles,
    /// The private identity.
    pub identity: IdentityFile,
    /// The timing of reveals.
    pub recovery: Recovery,
    /// The limits on its load.
    pub limits: NodeLimits,
    /// The timing and log of consensus.
    pub raft: RaftSettings,
    /// Its behaviour during an upgrade of the cluster.
    pub upgrade: Upgrade,
    /// The portal and the JSON API. Without the section, the node opens no port for them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub web: Option<WebSettings>,
    /// The schedule and the folder of backups: see [`Config::backup_settings`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backup: Option<BackupSettings>,
    /// The receivers of notifications, by name.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub notify: BTreeMap<String, ReceiverSettings>,
}

/// The addresses a node listens on.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Listen {
    /// For clients (default `0.0.0.0:7420`).
    pub api: SocketAddr,
    /// For other nodes (default `0.0.0.0:7421`).
    pub peer: SocketAddr,
    /// For metrics and health, without TLS (default `127.0.0.1:7422`).
    pub admin: SocketAddr,
    /// The proxies in front of the API and the web port (default: none).
    #[serde(skip_serializing_if = "TrustedProxies::is_empty")]
    pub trusted_proxies: TrustedProxies,
}

/// The addresses at which others reach a node, as `host:port`. They default to the listen addresses, unless
/// those are unspecified (`0.0.0.0`).
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Advertise {
    /// For clients.
    pub api: String,
    /// For other nodes.
    pub peer: String,
}

/// The timing of reveals.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Recovery {
    /// How long a reveal waits for a quorum, in milliseconds: 500 to 2,400, default 2,000. It should be at
    /// least [`RaftSettings::leaderless_ms`]; otherwise the node takes an election for the loss of a quorum.
    pub quorum_timeout_ms: u64,
}

impl Recovery {
    /// How long a reveal waits for a quorum.
    pub fn quorum_timeout(&self) -> Duration {
        Duration::from_millis(self.quorum_timeout_ms)
    }
}

/// The limits on a node's load. The node refuses more, so that its memory is bounded.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct NodeLimits {
    /// Most connections to the API: 1 to 65,536, default 1,024.
    pub max_connections: u64,
    /// Most concurrent requests: 1 to 65,536, default 1,024.
    pub max_in_flight: u64,
    /// Longest a stopping node waits for current requests, in milliseconds: 0 to 300,000, default 10,000.
    pub drain_timeout_ms: u64,
}

impl NodeLimits {
    /// Longest a stopping node waits for current requests.
    pub fn drain_timeout(&self) -> Duration {
        Duration::from_millis(self.drain_timeout_ms)
    }
}

/// The timing and log of consensus. They should be the same on all nodes.
///
/// A follower that loses contact with the leader first waits for the end of the leader's lease, which is
/// `election_max_ms`, and then for a random time between `election_min_ms` and `election_max_ms`. Then it
/// calls an election. With the default timing that happens after 1.2 to 1.6 seconds, and there is a new
/// leader within 1.9.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct RaftSettings {
    /// Interval of the leader's heartbeats, in milliseconds: 10 to 10,000, default 100. A late answer counts.
    pub heartbeat_ms: u64,
    /// Shortest wait of a follower between the end of the lease and an election, in milliseconds: at least
    /// three heartbeats, default 400.
    pub election_min_ms: u64,
    /// Longest such wait, and also the leader's lease, in milliseconds: more than `election_min_ms`, at most
    /// 120,000, default 800. It must exceed two round trips between any two nodes, and one heartbeat.
    pub election_max_ms: u64,
    /// Bytes of log after which a new snapshot is made: 1 MiB to 64 GiB, default 64 MiB.
    pub snapshot_log_bytes: u64,
    /// Log entries kept from before a snapshot, for followers that are a little behind: 1 to 100,000,000,
    /// default 5,000, and at most `snapshot_log_bytes` of them.
    pub keep_entries: u64,
}

impl RaftSettings {
    /// Longest time without a leader after one fails, in milliseconds, if the first election succeeds: the
    /// lease, the wait after it, and three heartbeats for the election itself.
    pub fn leaderless_ms(&self) -> u64 {
        2 * self.election_max_ms + HEARTBEATS_TO_LEAD * self.heartbeat_ms
    }
}

/// A node's behaviour during an upgrade of the cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct Upgrade {
    /// The highest feature level that this node claims to support. The default is that of its release. A node
    /// does not start with a level below [`FeatureLevel::FIRST`].
    ///
    /// The cluster's level rises for good as soon as every member supports a higher one, and then an older
    /// release no longer starts. To keep a downgrade possible, set this on all nodes before an upgrade, and
    /// remove it once the newer release has proved itself. Until then, no row is stored in a newer format.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub hold_feature_level: Option<u64>,
}

impl Upgrade {
    /// Whether the `text` of a node's file holds a level of release 0.4.0 or earlier, whatever else is wrong with it.
    pub fn holds_old_level(text: &str) -> bool {
        let held =
            || text.parse::<toml::Table>().ok()?.get("upgrade")?.get("hold_feature_level")?.as_integer();
        held().is_some_and(|level| level < FeatureLevel::FIRST.0.into())
    }

    /// The highest feature level that this node claims to support.
    pub fn feature_level(&self) -> FeatureLevel {
        let held = self.hold_feature_level.and_then(|level| u32::try_from(level).ok());
        held.map_or(FeatureLevel::SUPPORTED, FeatureLevel)
    }
}

impl Config {
    /// Reads the file at `path` alone. Relative paths in it are relative to its directory.
    pub fn load(path: &Path) -> Result<Self, ConfigError> {
        Ok(Loaded::load(path, Overrides::default())?.config)
    }

    /// Reads `text` alone; relative paths in it are relative to `base_dir`.
    ///
    /// # Errors
    /// [`ConfigError::Syntax`] if it is not TOML, otherwise [`ConfigError::Invalid`] with all problems.
    pub fn parse(text: &str, base_dir: &Path) -> Result<Self, ConfigError> {
        Ok(Loaded::parse(text, Overrides::default(), base_dir)?.config)
    }

    /// Reads every field. The result is valid only if `reader` has no problems.
    fn read(reader: &mut FieldReader<'_>) -> Self {
        let cluster = reader.required("cluster").and_then(|text| reader.checked("cluster", text, str::parse));
        let node_id = reader.required_number("node_id", NODE_IDS);
        let data_dir = reader.required_path("data_dir");
        let zone = reader.text("zone").unwrap_or_default();
        reader.checked("zone", zone.clone(), check_zone);
        let listen = listen(reader);
        let advertise = advertise(reader, &listen);
        let tls = TlsFiles::read(reader);
        let recovery = Recovery {
            quorum_timeout_ms: reader.number("recovery.quorum_timeout_ms", QUORUM_TIMEOUT_MS, 2_000),
        };
        let limits = NodeLimits {
            max_connections: reader.number("limits.max_connections", CONNECTIONS, 1_024),
            max_in_flight: reader.number("limits.max_in_flight", IN_FLIGHT, 1_024),
            drain_timeout_ms: reader.number("limits.drain_timeout_ms", DRAIN_TIMEOUT_MS, 10_000),
        };
        let raft = raft(reader);
        let upgrade = Upgrade {
            hold_feature_level: reader.optional_number("upgrade.hold_feature_level", FEATURE_LEVELS),
        };
        let web = reader.has_section("web").then(|| WebSettings::read(reader, &listen, &advertise));
        let backup = reader.has_section("backup").then(|| BackupSettings::read(reader, &data_dir));
        let identity = IdentityFile::read(reader, &data_dir);
        Self {
            cluster: cluster.unwrap_or_else(|| "unknown".parse().expect("a name by construction")),
            node_id,
            data_dir,
            zone,
            listen,
            advertise,
            tls,
            identity,
            recovery,
            limits,
            raft,
            upgrade,
            web,
            backup,
            notify: ReceiverSettings::read_all(reader),
        }
    }

    /// The section `[backup]`, or what holds without it.
    pub fn backup_settings(&self) -> BackupSettings {
        self.backup.clone().unwrap_or_else(|| BackupSettings::unscheduled(&self.data_dir))
    }

    /// Settings that a node accepts, but that defeat their purpose.
    pub fn warnings(&self) -> Vec<Invalid> {
        let (waits, election, most) =
            (self.recovery.quorum_timeout_ms, self.raft.leaderless_ms(), *QUORUM_TIMEOUT_MS.end());
        if waits >= election {
            return Vec::new();
        }
        let advice = if election <= most {
            format!("Set it to at least {election}.")
        } else {
            format!("It cannot exceed {most}, so lower raft.election_max_ms if the network allows it.")
        };
        let text = format!(
            "The timeout of {waits} ms is shorter than a leader election, which takes up to {election} ms \
             (twice raft.election_max_ms plus {HEARTBEATS_TO_LEAD} times raft.heartbeat_ms). During an \
             election, key requests are therefore decided without a quorum. {advice}"
        );
        vec![Invalid::new("recovery.quorum_timeout_ms", text)]
    }

    /// The TOML that [`Config::parse`] reads as this, with every field written out.
    ///
    /// # Errors
    /// [`ConfigError::Render`] if a path in it is not UTF-8.
    pub fn render(&self) -> Result<String, ConfigError> {
        toml::to_string(self).map_err(ConfigError::Render)
    }
}

fn listen(reader: &mut FieldReader<'_>) -> Listen {
    let everywhere = |port| SocketAddr::from((Ipv4Addr::UNSPECIFIED, port));
    let listen = Listen {
        api: reader.address("listen.api", everywhere(API_PORT)),
        peer: reader.address("listen.peer", everywhere(PEER_PORT)),
        admin: reader.address("listen.admin", SocketAddr::from((Ipv4Addr::LOCALHOST, ADMIN_PORT))),
        trusted_proxies: TrustedProxies::read(reader, "listen.trusted_proxies"),
    };
    if reader.accepts("listen") {
        let Listen { api, peer, admin, .. } = listen;
        for (field, address, other_field, other) in [
            ("listen.peer", peer, "listen.api", api),
            ("listen.admin", admin, "listen.api", api),
            ("listen.admin", admin, "listen.peer", peer),
        ] {
            if clash(address, other) {
                reader.refuse(
                    field,
                    format!(
                        "The address {address} uses the same port as {other_field} ({other}). Choose a \
                         different port."
                    ),
                );
            }
        }
    }
    listen
}

/// Whether a node cannot listen on both addresses at once.
fn clash(one: SocketAddr, other: SocketAddr) -> bool {
    // By default, `[::]` also occupies the port on IPv4.
    let covers = |all: IpAddr, ip: IpAddr| all.is_unspecified() && (all.is_ipv6() || ip.is_ipv4());
    let (ip, other_ip) = (one.ip(), other.ip());
    one.port() == other.port() && (ip == other_ip || covers(ip, other_ip) || covers(other_ip, ip))
}

fn advertise(reader: &mut FieldReader<'_>, listen: &Listen) -> Advertise {
    // An invalid listen address cannot serve as the default.
    let listen_is_known = reader.accepts("listen");
    let mut one = |field: &str, listen_field: &str, listen: SocketAddr| match reader.text(field) {
        Some(address) => {
            reader.checked(field, address.clone(), check_host_and_port);
            address
        }
        None if listen.ip().is_unspecified() && listen_is_known && reader.accepts(field) => {
            reader.refuse(
                field,
                format!(
                    "This setting is required because {listen_field} is {listen}, which means all \
                     interfaces. Enter the host:port at which other computers reach this node."
                ),
            );
            String::new()
        }
        None => listen.to_string(),
    };
    let advertise = Advertise {
        api: one("advertise.api", "listen.api", listen.api),
        peer: one("advertise.peer", "listen.peer", listen.peer),
    };
    if reader.accepts("advertise") && listen_is_known && advertise.api == advertise.peer {
        reader.refuse(
            "advertise.peer",
            format!(
                "The address is the same as advertise.api ({}). Use the port of listen.peer.",
                advertise.api
            ),
        );
    }
    advertise
}

fn raft(reader: &mut FieldReader<'_>) -> RaftSettings {
    let raft = RaftSettings {
        heartbeat_ms: reader.number("raft.heartbeat_ms", HEARTBEAT_MS, 100),
        election_min_ms: reader.number("raft.election_min_ms", ELECTION_MS, 400),
        election_max_ms: reader.number("raft.election_max_ms", ELECTION_MS, 800),
        snapshot_log_bytes: reader.number("raft.snapshot_log_bytes", SNAPSHOT_LOG_BYTES, 64 << 20),
        keep_entries: reader.number("raft.keep_entries", LOG_ENTRIES, 5_000),
    };
    if reader.accepts("raft") {
        let RaftSettings { heartbeat_ms, election_min_ms: soonest, election_max_ms: latest, .. } = raft;
        let least = HEARTBEATS_PER_ELECTION * heartbeat_ms;
        if soonest < least {
            reader.refuse(
                "raft.election_min_ms",
                format!(
                    "a time in milliseconds of at least {least} ({HEARTBEATS_PER_ELECTION} times \
                     raft.heartbeat_ms), not {soonest}"
                ),
            );
        }
        if latest <= soonest {
            reader.refuse(
                "raft.election_max_ms",
                format!("a time in milliseconds of more than raft.election_min_ms ({soonest}), not {latest}"),
            );
        }
    }
    raft
}

fn check_zone(zone: &str) -> Result<(), Invalid> {
    let well_formed = zone.len() <= ZONE_MAX_BYTES
        && zone.bytes().all(|b| b.is_ascii_alphanumeric() || matches!(b, b'.' | b'-' | b'_'));
    let expected = || {
        format!(
            "a zone name of at most {ZONE_MAX_BYTES} letters, digits, dots, hyphens or underscores, such as \
             site-1 (A to Z only, without accents)"
        )
    };
    if well_formed { Ok(()) } else { Err(Invalid::new("zone", expected())) }
}

/// Checks an advertised address: a port, and the IP address of one host or a DNS name (RFC 1123 §2.1, and
/// also underscores, which occur in the names of container networks).
fn check_host_and_port(text: &str) -> Result<(), Invalid> {
    let is_label = |label: &str| {
        (1..=63).contains(&label.len())
            && label.bytes().all(|b| b.is_ascii_alphanumeric() || matches!(b, b'-' | b'_'))
            && !label.starts_with('-')
            && !label.ends_with('-')
    };
    let is_name = |host: &str| {
        let top = host.rsplit('.').next().unwrap_or_default();
        host.len() <= 253 && host.split('.').all(is_label) && !top.bytes().all(|b| b.is_ascii_digit())
    };
    let well_formed = match text.parse::<SocketAddr>() {
        Ok(address) => !address.ip().is_unspecified() && address.port() > 0,
        Err(_) => text.rsplit_once(':').is_some_and(|(host, port)| {
            is_name(host)
                && port.bytes().all(|b| b.is_ascii_digit())
                && port.parse::<u16>().is_ok_and(|port| port > 0)
        }),
    };
    let expected = "the host:port at which other computers reach this node, such as host-1:7420 (a DNS \
        name, an IPv4 address or an [IPv6] address)";
    if well_formed { Ok(()) } else { Err(Invalid::new("address", expected)) }
}

#[cfg(test)]
mod tests;
