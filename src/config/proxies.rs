//! The proxies around a node: those in front of it, and those on its way to other services.

use std::net::IpAddr;

use http::Uri;
use ipnet::IpNet;
use serde::{Serialize, Serializer};
use strongroom_values::ids::Invalid;

use super::check_host_and_port;
use super::read::FieldReader;

/// The load balancers and proxies that may state the address of a client.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TrustedProxies(Vec<IpNet>);

impl TrustedProxies {
    pub(super) fn read(reader: &mut FieldReader<'_>, field: &str) -> Self {
        Self(
            reader.texts(field).into_iter().filter_map(|text| reader.checked(field, text, network)).collect(),
        )
    }

    /// The proxies at these addresses or in these networks.
    ///
    /// # Errors
    /// [`Invalid`] for a text that is neither.
    pub fn parse(texts: &[&str]) -> Result<Self, Invalid> {
        texts.iter().copied().map(network).collect::<Result<_, _>>().map(Self)
    }

    /// Whether `address` is that of a trusted proxy.
    pub fn contains(&self, address: IpAddr) -> bool {
        // A port that listens on `[::]` sees IPv4 addresses in their IPv6 form.
        self.0.iter().any(|network| network.contains(&address.to_canonical()))
    }

    /// Whether no proxy is trusted.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl Serialize for TrustedProxies {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.0.iter().map(ToString::to_string))
    }
}

fn network(text: &str) -> Result<IpNet, Invalid> {
    let expected = |what: &str| Invalid::new("proxy", what);
    let network = text.parse().or_else(|_| text.parse().map(|one: IpAddr| IpNet::from(one.to_canonical())));
    match network.map_err(|_| expected("an IP address, or a network such as 192.0.2.0/28"))? {
        all if all.prefix_len() == 0 => Err(expected(
            "Trusting every address would let any client forge its address. List only the addresses of your \
             proxies.",
        )),
        // This is how `ip address` shows one host, and it would trust all its neighbours.
        host if host != host.trunc() => {
            Err(expected(&format!("the address {} or the network {}", host.addr(), host.trunc())))
        }
        network => Ok(network),
    }
}

/// The URL of an outbound proxy, which may be missing.
pub(super) fn outbound(reader: &mut FieldReader<'_>, field: &str) -> Option<String> {
    let text = reader.text(field).filter(|text| !text.is_empty())?;
    let address = text.strip_prefix("http://").unwrap_or(&text).trim_end_matches('/');
    let url = format!("http://{address}");
    if check_host_and_port(address).is_ok() && url.parse::<Uri>().is_ok() {
        return Some(url);
    }
    // The text is left out, because it may hold a password.
    reader.refuse(
        field,
        format!(
            "a proxy URL of the form http://HOST:PORT. Put a user name and password in the file that \
             {field}_secret_file names"
        ),
    );
    None
}
