//! The flags of every command, and the client that they describe.

use std::fmt;
use std::path::PathBuf;
use std::str::FromStr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use clap::Args;
use strongroom_client::{Client, ClientError, ClientOptions, EndpointAddress, Preference};
use strongroom_protocol::tls::ca::{CA_CERTIFICATE_FILE, FORMER_CA_FILE};
use strongroom_protocol::tls::{Tls, TlsPaths, TrustAnchors};
use strongroom_util::error::chain;
use strongroom_values::ids::{Invalid, Role};

use super::{Exit, Failure, OutputFormat, Printer, expiry, host, profile, system};

/// The heading of these flags in the help.
pub(super) const HEADING: &str = "Connection and output";
/// Longest `--timeout`, in seconds.
const TIMEOUT_MAX_SECONDS: u64 = 3_600;

/// The flags of every command.
#[derive(Debug, Args)]
#[command(next_help_heading = HEADING)]
pub(super) struct Global {
    /// The addresses of the nodes, separated by commas. You do not need this option after `strongroom login`.
    #[arg(
        long,
        global = true,
        env = "STRONGROOM_ENDPOINTS",
        hide_env_values = true,
        value_name = "HOST:PORT"
    )]
    pub(super) endpoints: Vec<Endpoints>,
    #[arg(
        long, global = true, env = "STRONGROOM_PROFILE", hide_env_values = true, value_name = "DIR",
        help = format!("The directory with your credentials, which `strongroom login` creates [default: {}]", system::DEFAULT_PROFILE),
    )]
    pub(super) profile: Option<PathBuf>,
    /// Output format of results and errors.
    #[arg(
        long,
        global = true,
        env = "STRONGROOM_OUTPUT",
        hide_env_values = true,
        value_enum,
        default_value_t,
        value_name = "FORMAT"
    )]
    pub(super) output: OutputFormat,
    /// How many seconds to wait for an answer.
    #[arg(
        long, global = true, default_value_t = 10, value_name = "SECONDS",
        value_parser = clap::value_parser!(u64).range(1..=TIMEOUT_MAX_SECONDS),
    )]
    pub(super) timeout: u64,
    /// Prefer the nodes in this site or availability zone.
    #[arg(long, global = true, env = "STRONGROOM_ZONE", hide_env_values = true, value_name = "ZONE")]
    pub(super) zone: Option<String>,
    /// The first client of a profile that the cluster has issued, with its credentials.
    #[arg(skip)]
    issued: IssuedClient,
    /// The configuration of the node on this host, once root acts as that node.
    #[arg(skip)]
    acting_node: OnceLock<PathBuf>,
}

#[derive(Default)]
struct IssuedClient(OnceLock<(Client, Tls)>);

impl fmt::Debug for IssuedClient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.get().map(|(_, tls)| tls).fmt(f)
    }
}

/// The flag of the commands that root on a node can run without a profile.
#[derive(Debug, Args)]
pub(super) struct AsNode {
    /// Use the credentials of the node on this host, which requires root. This is the default for root on an
    /// installed node if there is no profile.
    #[arg(long, value_name = "CONFIG", num_args = 0..=1, default_missing_value = host::INSTALLED_CONFIG, hide = cfg!(windows))]
    as_node: Option<PathBuf>,
}

impl AsNode {
    /// The one client for an officer's command that counts as a person's word. A profile that is refused stays refused: root's
    /// word is the second one for everything, so it must be given on purpose.
    pub(super) fn client(&self, global: &Global) -> Result<Client, Failure> {
        match &self.as_node {
            Some(config) => host::node_client(config.clone(), global),
            None => global.client_or_node(),
        }
    }

    /// Runs `request` with the profile or as the node. If root's default profile fails, the node is asked too: the profile
    /// may be revoked, or know only addresses that are gone.
    pub(super) async fn ask<T>(
        &self,
        global: &Global,
        request: impl AsyncFn(Client) -> Result<T, ClientError>,
    ) -> Result<T, Failure> {
        let config = match (&self.as_node, global.fallback_node()) {
            (Some(config), _) => config.clone(),
            (None, Some(config)) if global.profile().is_ok() && !global.acts_as_node() => {
                match async { Ok::<_, Failure>(request(global.client()?).await?) }.await {
                    Err(failure) => {
                        global.note_fallback(&failure);
                        config
                    }
                    answer => return answer,
                }
            }
            (None, _) => return Ok(request(global.client_or_node()?).await?),
        };
        Ok(request(host::node_client(config, global)?).await?)
    }
}

/// Addresses separated by commas. Spaces around them and a comma at the end are accepted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Endpoints(pub(super) Vec<EndpointAddress>);

impl FromStr for Endpoints {
    type Err = Invalid;

    fn from_str(text: &str) -> Result<Self, Invalid> {
        let addresses = text.split(',').map(str::trim).filter(|address| !address.is_empty());
        addresses.map(str::parse).collect::<Result<_, _>>().map(Self).map_err(|_| {
            Invalid::new("endpoints", "a host with its port, such as host-1:7420 or [2001:db8::1]:7420")
        })
    }
}

impl Global {
    /// For an operator's command: root on a node acts as that node, unless it has a profile that works.
    pub(super) async fn act_as_node_if_needed(&self) {
        let Some(config) = self.fallback_node() else { return };
        if let Ok(client) = self.client() {
            match client.status().await {
                Ok(_) => return,
                // The checklist revokes the profile that `setup` has left, so this is normal on the first host.
                Err(ClientError::Denied(_)) => {}
                Err(error) => self.note_fallback(&error.into()),
            }
        }
        self.acting_node.get_or_init(|| config);
    }

    /// Whether [`Global::act_as_node_if_needed`] has chosen the node.
    pub(super) fn acts_as_node(&self) -> bool {
        self.acting_node.get().is_some()
    }

    fn note_fallback(&self, failure: &Failure) {
        Printer::new(self.output).note(&format!(
            "warning: the request failed with your profile, so it is repeated as this node: {failure}"
        ));
    }

    /// A client of the cluster with the credentials of the profile.
    pub(super) fn client(&self) -> Result<Client, Failure> {
        self.client_preferring(Preference::Nearest, self.endpoints())
    }

    /// As [`Global::client`], but root on a node that has no profile asks that node, with the node's own credentials.
    fn client_or_node(&self) -> Result<Client, Failure> {
        match self.fallback_node().filter(|_| self.profile().is_err()) {
            Some(config) => host::node_client(config, self),
            None => self.client(),
        }
    }

    /// The configuration of the node on this host, for root, unless the command names a profile or endpoints.
    pub(super) fn fallback_node(&self) -> Option<PathBuf> {
        host::installed_node().filter(|_| self.profile.is_none() && self.given_endpoints().is_empty())
    }

    /// The endpoints in the order given, or else the members that the profile knows.
    pub(super) fn endpoints(&self) -> Vec<EndpointAddress> {
        let given = Some(self.given_endpoints()).filter(|given| !given.is_empty());
        given.or_else(|| Some(profile::endpoints(&self.profile().ok()?))).unwrap_or_default()
    }

    pub(super) fn options(&self) -> ClientOptions {
        ClientOptions {
            zone: self.zone.clone(),
            timeout: Duration::from_secs(self.timeout),
            preference: Preference::Nearest,
        }
    }

    /// Brings a profile of `login` up to date, if the command has used it.
    pub(super) async fn refresh_profile(&self) {
        if let (Some((client, tls)), Ok(dir), None) =
            (self.issued.0.get(), self.profile(), self.acting_node.get())
        {
            profile::refresh(&dir, client, tls).await;
        }
    }

    pub(super) fn given_endpoints(&self) -> Vec<EndpointAddress> {
        self.endpoints.iter().flat_map(|Endpoints(addresses)| addresses).cloned().collect()
    }

    pub(super) fn client_preferring(
        &self,
        preference: Preference,
        endpoints: Vec<EndpointAddress>,
    ) -> Result<Client, Failure> {
        if let Some(config) = self.acting_node.get() {
            return host::node_client(config.clone(), self);
        }
        // First report what is missing on the command line, then problems of the profile.
        if endpoints.is_empty() {
            return Err(Failure::new(
                Exit::Invalid,
                "the address of the Strongroom cluster is not known, because you have not logged in and \
                 --endpoints is not set",
            )
            .with_hint(
                "run `strongroom login TOKEN` with the token from your invitation, or name a node with \
                 --endpoints HOST:PORT or STRONGROOM_ENDPOINTS",
            ));
        }
        let tls = self.identity()?;
        profile::load_addresses(&self.profile()?);
        let client = Client::new(endpoints, tls.clone(), ClientOptions { preference, ..self.options() })?;
        // The agent renews the profile of a device.
        if tls.is_enrolled() && tls.identity().role != Role::Agent {
            self.issued.0.get_or_init(|| (client.clone(), tls));
        }
        Ok(client)
    }

    /// The directory of the caller's credentials.
    pub(super) fn profile(&self) -> Result<PathBuf, Failure> {
        self.profile.clone().or_else(|| system::default_profile().filter(|dir| dir.exists())).ok_or_else(
            || {
                Failure::new(
                    Exit::Invalid,
                    "you are not logged in: no profile (a directory with your credentials) was found",
                )
                .with_hint(
                    "run `strongroom login TOKEN` with the token from your invitation, or name an existing \
                     profile with --profile DIR or STRONGROOM_PROFILE",
                )
            },
        )
    }

    /// The certificate authorities of the nodes: from `ca`, or from the profile. Former CAs beside that file count too.
    /// Root on a node without a profile gets those of the node.
    pub(super) fn trust(&self, ca: Option<PathBuf>) -> Result<Arc<TrustAnchors>, Failure> {
        if let Some(config) = self.fallback_node().filter(|_| ca.is_none() && self.profile().is_err()) {
            return Ok(host::node_credentials(config)?.trust());
        }
        let of_profile = || self.profile().map(|profile| profile.join(CA_CERTIFICATE_FILE));
        let ca = ca.map_or_else(of_profile, Ok).map_err(|failure| {
            failure.with_hint(
                "verification needs the cluster's CA certificate. Pass it with --ca FILE, or use --profile \
                 DIR with a directory that contains ca.crt",
            )
        })?;
        TrustAnchors::from_pem_file(&ca)
            .and_then(|trust| trust.with_pem_file(&ca.with_file_name(FORMER_CA_FILE)))
            .map(Arc::new)
            .map_err(|error| {
                Failure::new(
                    Exit::Invalid,
                    format!(
                        "cannot load the CA certificate from --ca or from your profile: {}",
                        chain(&error)
                    ),
                )
            })
    }

    pub(super) fn identity(&self) -> Result<Tls, Failure> {
        if let Some(config) = self.acting_node.get() {
            return host::node_credentials(config.clone());
        }
        let profile = self.profile()?;
        let tls = Tls::load(TlsPaths::profile(&profile)).map_err(|error| {
            Failure::new(Exit::Invalid, format!("cannot load the credentials in your profile: {error}"))
                .with_hint(
                    "the profile directory must contain ca.crt, client.crt and client.key. Check --profile, \
                     or create the files with `strongroom login` or `strongroom cert issue`",
                )
        })?;
        expiry::warn_once(&tls, Printer::new(self.output));
        Ok(tls)
    }
}
