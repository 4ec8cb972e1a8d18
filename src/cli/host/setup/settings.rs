//! The flags that `setup` and `join` share, and the addresses that follow from them.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, ToSocketAddrs as _};
use std::path::PathBuf;

use clap::Args;
use strongroom_config::{API_PORT, Config, WEB_PORT};

use super::host::conflict;
use crate::install::tool;
use crate::{Exit, Failure, Printer};

/// Longest host name, in bytes (RFC 1035).
const NAME_MAX_BYTES: usize = 253;

/// Where the node lives, and how others reach it.
#[derive(Debug, Args)]
pub(crate) struct HostFlags {
    /// Keep all files in this directory, and do not use systemd or the TPM. Start the node with `strongroom
    /// server --config DIR/node.toml`.
    #[arg(long, value_name = "DIR")]
    pub(crate) dir: Option<PathBuf>,
    /// The DNS name or IP address at which other hosts reach this one. The default is its fully qualified
    /// name if that resolves, or else its first IP address.
    #[arg(long, value_name = "HOST", value_parser = parse_host)]
    address: Option<String>,
    /// The port of the API. The next three ports are used for peers, metrics and the portal. The defaults are
    /// 7420, 7421, 7422 and 7443.
    #[arg(long, value_name = "PORT", value_parser = clap::value_parser!(u16).range(1..=65_532))]
    base_port: Option<u16>,
    /// The site or availability zone of this host. Clients prefer the nodes in their own zone.
    #[arg(long, value_name = "ZONE")]
    zone: Option<String>,
    /// Store the node's private key in an unencrypted file, even if the host has a TPM. Without this flag, a
    /// host that has no TPM asks for confirmation.
    #[arg(long)]
    pub(crate) no_tpm: bool,
    /// With --dir, keep a new node's private key in this file instead of the data directory, for example on
    /// another volume.
    #[arg(long, value_name = "FILE", env = "STRONGROOM_SETUP_NODE_KEY", hide_env_values = true)]
    pub(super) node_key: Option<PathBuf>,
}

/// The addresses of a new node.
#[derive(Debug)]
pub(super) struct Addresses {
    /// As it stands before a port.
    host: String,
    listen: IpAddr,
    api: u16,
    web: u16,
    pub(super) zone: Option<String>,
}

impl HostFlags {
    /// The addresses for a new node, if its ports are free.
    pub(super) fn addresses(&self) -> Result<Addresses, Failure> {
        // A trial on a machine without a network still works.
        let alone = || self.dir.is_some().then(|| Ipv4Addr::LOCALHOST.to_string());
        let host = self.address.clone().or_else(own_host).or_else(alone).ok_or_else(|| {
            Failure::new(Exit::Invalid, "cannot find an address at which other computers can reach this host")
                .with_hint("give this host's DNS name or IP address with --address HOST")
        })?;
        let resolved = resolve(&host);
        if resolved.is_empty() {
            return Err(Failure::new(
                Exit::Invalid,
                format!("the name {host} does not resolve on this host"),
            )
            .with_hint("add the name to DNS, or give an IP address with --address"));
        }
        // Containers set it in the environment.
        let zone = self.zone.clone().or_else(|| std::env::var("STRONGROOM_NODE__ZONE").ok());
        let addresses = Addresses { zone, ..Addresses::new(host, &resolved, self.base_port) };
        addresses.check_free()?;
        Ok(addresses)
    }

    /// Checks that the flags do not contradict the node that exists.
    pub(crate) fn check_same(&self, config: &Config, how_to_clear: &str) -> Result<(), Failure> {
        let api = &config.advertise.api;
        let (host, port) = api.rsplit_once(':').unwrap_or_default();
        if self.address.as_ref().is_some_and(|given| !given.eq_ignore_ascii_case(host))
            || self.base_port.is_some_and(|given| given.to_string() != port)
        {
            return Err(conflict(format!(
                "the node on this host is already set up with a different address, {api}"
            ))
            .with_hint(format!(
                "leave out --address and --base-port. To change the address, edit [advertise] in node.toml \
                 and restart the node. To start over, {how_to_clear}"
            )));
        }
        Ok(())
    }

    /// Says so if the node that exists is in another zone. That is no failure: older releases have ignored the flag.
    pub(super) fn note_other_zone(&self, config: &Config, printer: Printer) {
        if let Some(zone) = self.zone.as_ref().filter(|zone| **zone != config.zone) {
            printer.note(&format!(
                "warning: the node already exists, so --zone was ignored. To change its zone, put zone = \
                 {zone:?} at the top of its node.toml and restart it"
            ));
        }
    }
}

impl Addresses {
    fn new(host: String, resolved: &[IpAddr], base_port: Option<u16>) -> Self {
        // Debian maps the host's own name to a loopback address, which others do not use.
        let listen = match host.trim_matches(['[', ']']).parse::<IpAddr>() {
            Ok(ip) if ip.is_loopback() => ip,
            _ if host == "localhost" => Ipv4Addr::LOCALHOST.into(),
            _ if resolved.iter().all(IpAddr::is_ipv6) => Ipv6Addr::UNSPECIFIED.into(),
            _ => Ipv4Addr::UNSPECIFIED.into(),
        };
        let web = base_port.map_or(WEB_PORT, |base| base + 3);
        Self { host, listen, api: base_port.unwrap_or(API_PORT), web, zone: None }
    }

    /// The address of the API, as others use it.
    pub(super) fn api(&self) -> String {
        format!("{}:{}", self.host, self.api)
    }

    /// The sections of the configuration, without settings that have their default.
    pub(super) fn sections(&self) -> String {
        let [api, peer, admin, web] = self.sockets();
        let is_default = self.listen == Ipv4Addr::UNSPECIFIED && self.api == API_PORT;
        let listen = match is_default {
            true => String::new(),
            false => format!("[listen]\napi = \"{api}\"\npeer = \"{peer}\"\nadmin = \"{admin}\"\n\n"),
        };
        let web = if self.web == WEB_PORT { String::new() } else { format!("listen = \"{web}\"\n") };
        format!(
            "{listen}[advertise]\napi = \"{}\"\npeer = \"{}:{}\"\n\n[web]\n{web}sign_in_links = true\n",
            self.api(),
            self.host,
            peer.port()
        )
    }

    /// Where the peer port listens.
    pub(super) fn peer_socket(&self) -> SocketAddr {
        self.sockets()[1]
    }

    /// Where the API, peer, admin and web ports listen.
    fn sockets(&self) -> [SocketAddr; 4] {
        let Self { listen, api, web, .. } = *self;
        let local = if listen.is_loopback() { listen } else { Ipv4Addr::LOCALHOST.into() };
        [(listen, api), (listen, api + 1), (local, api + 2), (listen, web)].map(SocketAddr::from)
    }

    fn check_free(&self) -> Result<(), Failure> {
        self.sockets().into_iter().try_for_each(|socket| {
            TcpListener::bind(socket).map(drop).map_err(|error| {
                Failure::failed(format!("cannot listen on {socket}: {error}"))
                    .with_hint("stop the program that uses the port, or give --base-port PORT")
            })
        })
    }
}

/// The name or the address that other hosts are most likely to reach.
fn own_host() -> Option<String> {
    let ask = |flag| tool::run(tool::command("hostname").arg(flag)).unwrap_or_default();
    let addresses: Vec<IpAddr> =
        ask("--all-ip-addresses").split_whitespace().filter_map(|word| word.parse().ok()).collect();
    // A name without a domain is often known to this host alone.
    let name = parse_host(&ask("--fqdn")).ok().filter(|name| name.contains('.')).filter(|name| {
        resolve(name).iter().any(|ip| addresses.contains(ip))
            || ask("--all-fqdns").split_whitespace().any(|found| found.eq_ignore_ascii_case(name))
    });
    let address = addresses.iter().find(|ip| ip.is_ipv4()).or(addresses.first());
    name.or_else(|| parse_host(&address?.to_string()).ok())
}

fn resolve(host: &str) -> Vec<IpAddr> {
    let found = format!("{host}:{API_PORT}").to_socket_addrs();
    found.into_iter().flatten().map(|socket| socket.ip()).collect()
}

/// The host as it stands before a port. Nothing in it needs quoting in TOML.
fn parse_host(text: &str) -> Result<String, String> {
    let text = text.trim().trim_end_matches('.').to_ascii_lowercase();
    let is_name = (1..=NAME_MAX_BYTES).contains(&text.len())
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-_".contains(&byte));
    match text.trim_matches(['[', ']']).parse::<IpAddr>() {
        Ok(ip) if ip.is_unspecified() => {
            Err("the address at which other computers reach this host, not a wildcard address".to_owned())
        }
        Ok(IpAddr::V4(ip)) => Ok(ip.to_string()),
        Ok(IpAddr::V6(ip)) => Ok(format!("[{ip}]")),
        Err(_) if is_name => Ok(text),
        Err(_) => Err("a DNS name or an IP address without a port. Set the port with --base-port".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn configured(host: &str, resolved: &str, base_port: Option<u16>) -> Config {
        let addresses = Addresses::new(parse_host(host).unwrap(), &[resolved.parse().unwrap()], base_port);
        let text = format!("cluster = \"acme\"\nnode_id = 1\ndata_dir = \"d\"\n{}", addresses.sections());
        let config = Config::parse(&text, "/".as_ref()).unwrap();
        let (listen, web) = (&config.listen, config.web.as_ref().unwrap());
        assert_eq!([listen.api, listen.peer, listen.admin, web.listen], addresses.sockets());
        config
    }

    #[test]
    fn the_configuration_has_the_ports_that_were_checked() {
        let usual = configured(" Host-1.Acme.Example. ", "127.0.1.1", None);
        assert_eq!(usual.listen.api.to_string(), "0.0.0.0:7420");
        assert_eq!(usual.web.unwrap().advertise, "host-1.acme.example:7443");
        let six = configured("2001:DB8::1", "2001:db8::1", Some(7420));
        assert_eq!(six.advertise.peer, "[2001:db8::1]:7421");
        assert_eq!(six.web.unwrap().listen.to_string(), "[::]:7423");
        assert_eq!(
            configured("127.0.0.2", "127.0.0.2", Some(7440)).listen.admin.to_string(),
            "127.0.0.2:7442"
        );
    }

    #[test]
    fn an_address_has_no_port_and_nothing_that_toml_would_read() {
        for text in ["", "host:7420", "https://host", "a\"\nb = \"", "0.0.0.0", "::", "two words"] {
            assert!(parse_host(text).is_err(), "{text}");
        }
    }
}
