//! The end of `setup`: a token for the other hosts, and a profile and a sign-in link for the administrator.
//!
//! Only the first run invites as the node, which needs no second person. Configuration management repeats `setup` and logs
//! its output. So a later run has only the rights of the profile, and uses none of them once the cluster is complete.

use std::path::{Path, PathBuf};
use std::time::Duration;

use serde::Serialize;
use strongroom_client::{Client, ClientError};
use strongroom_config::Config;
use strongroom_domain::people::leavers::UNNAMED_ADMINISTRATOR;
use strongroom_domain::people::setup::SETUP_INVITATION_HOURS;
use strongroom_node::server::{Server, StopSignals};
use strongroom_node::service::sessions::LINK_LIFETIME_MS;
use strongroom_protocol::proto::{Directory, Invitation, InviteRequest, StatusResponse};
use strongroom_protocol::tls::{Tls, TlsPaths, Token, fingerprint};
use strongroom_util::shell;
use strongroom_values::ids::{Identity, NodeId, Role, Timestamp};
use tokio::net::TcpStream;
use tokio::time::Instant;

use super::host::{Host, Work, conflict};
use crate::host::node_config::{client_of, local_api};
use crate::output::{facts, minute_of, wrapped};
use crate::{Exit, Failure, Global, profile, system};

/// With this many nodes, the cluster tolerates one failure.
const COMPLETE_NODES: u32 = 3;
const INVITATION_HOURS: u32 = 24;
/// None of them is shown a key: the administrator invites the help desk.
const ADMINISTRATOR_ROLES: [Role; 4] = [Role::Operator, Role::Officer, Role::Auditor, Role::Importer];
/// Longest wait for a node that serves to have a leader.
const READY_TIMEOUT: Duration = Duration::from_secs(60);
const READY_POLL: Duration = Duration::from_millis(100);

/// Where the node's data comes from.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Origin {
    Created,
    Existing,
}

/// The person who runs `setup`.
pub(super) struct Administrator {
    name: String,
    profile: PathBuf,
}

/// The result of `setup`. Scripts rely on the names.
#[derive(Serialize)]
pub(super) struct Welcome {
    origin: Origin,
    pub(super) cluster: String,
    cluster_name: String,
    node: NodeId,
    address: String,
    config: PathBuf,
    sealed_to_tpm: bool,
    /// Of the cluster's first CA, which every backup carries.
    pub(super) ca_fingerprint: String,
    /// Empty if no token was made, and so is its expiry.
    pub(super) join_token: String,
    pub(super) join_token_expires_at: String,
    /// Empty if the cluster accepts no profile at that place.
    pub(super) admin: String,
    pub(super) profile: PathBuf,
    /// `None` if the configuration has no sign-in links, or no token was made.
    pub(super) sign_in_link: Option<String>,
    #[serde(skip)]
    missing_nodes: u32,
    /// The id of the token's invitation, if it waits for a second person.
    #[serde(skip)]
    to_approve: Option<String>,
}

impl Administrator {
    pub(super) fn new(name: Option<&str>, host: &Host, global: &Global) -> Result<Self, Failure> {
        let sudo = || std::env::var("SUDO_USER").ok().filter(|user| !["", "root"].contains(&user.as_str()));
        let name = name.map(str::to_owned).or_else(sudo).unwrap_or(UNNAMED_ADMINISTRATOR.to_owned());
        let name = Identity::typed_name(&name).unwrap_or_default();
        Identity::new("any".parse()?, Role::Operator, &name).map_err(|invalid| {
            Failure::new(Exit::Invalid, format!("cannot use this administrator name. {}", invalid.problem()))
                .with_hint("give a valid name for the first administrator with --admin NAME")
        })?;
        let profile = global.profile.clone().or_else(|| match host.is_service {
            true => system::default_profile(),
            false => Some(host.dir.join("profile")),
        });
        let homeless = || {
            Failure::new(
                Exit::Invalid,
                "the administrator's profile (CLI credentials) cannot be saved, because this user has no \
                 home directory",
            )
            .with_hint("give a folder for it with --profile DIR")
        };
        Ok(Self { name, profile: profile.ok_or_else(homeless)? })
    }

    /// A new cluster must not replace the profile of another one.
    pub(super) fn check_no_profile(&self) -> Result<(), Failure> {
        if !TlsPaths::profile(&self.profile).cert.exists() {
            return Ok(());
        }
        Err(conflict(format!(
            "the folder {} already contains a profile (CLI credentials) for another cluster",
            self.profile.display()
        ))
        .with_hint("move that folder away, or give another with --profile DIR"))
    }

    /// A client of the node on this host with the profile, and the name in it, if the cluster accepts it.
    async fn client(&self, config: &Config, global: &Global) -> Result<Option<(Client, String)>, Failure> {
        let Ok(tls) = Tls::load(TlsPaths::profile(&self.profile)) else { return Ok(None) };
        let name = tls.identity().name;
        let client = Client::new(vec![local_api(config).to_string().parse()?], tls, global.options())?;
        match client.directory().await {
            Err(ClientError::Denied(_) | ClientError::Refused { .. }) => Ok(None),
            answer => Ok(answer.map(|_| Some((client, name)))?),
        }
    }

    /// Whether the profile knows the current CA. One from before a restore does not.
    fn has_logged_in(&self, directory: &Directory) -> bool {
        let tls = Tls::load(TlsPaths::profile(&self.profile));
        tls.is_ok_and(|tls| tls.trust().certificates().any(|der| **der == *directory.authority))
    }

    async fn log_in(&self, node: &Client, host: &mut Host) -> Result<(), Failure> {
        let roles = ADMINISTRATOR_ROLES.map(|role| role.to_string()).to_vec();
        let request = InviteRequest {
            name: self.name.clone(),
            roles,
            hours: SETUP_INVITATION_HOURS,
            ..InviteRequest::default()
        };
        let (_, token) = node.invite(request).await?;
        host.create_own_folder(&self.profile)?;
        profile::log_in(&token, &self.profile).await.map(drop)
    }
}

/// Has the node run, and asks it for everything.
pub(super) async fn prepare(
    host: &mut Host,
    config: &Config,
    administrator: &Administrator,
    origin: Origin,
    global: &Global,
) -> Result<Welcome, Failure> {
    if host.is_service {
        host.start_service()?;
    }
    while_running(config, host.is_service, Box::pin(ask(host, config, administrator, origin, global))).await
}

/// Does `work` while the node runs. Without systemd, a node that did not run before is started and stopped again.
pub(crate) async fn while_running<T>(
    config: &Config,
    is_service: bool,
    work: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    if is_service || TcpStream::connect(local_api(config)).await.is_ok() {
        return work.await;
    }
    let (server, stop) = (Server::start(config).await?, StopSignals::default());
    let working = async {
        let _stops = stop.gently.clone().drop_guard();
        work.await
    };
    let (served, done) = tokio::join!(server.run(stop.clone()), Box::pin(working));
    // The failure of the node explains that of a request.
    served?;
    done
}

pub(super) async fn ask(
    host: &mut Host,
    config: &Config,
    administrator: &Administrator,
    origin: Origin,
    global: &Global,
) -> Result<Welcome, Failure> {
    let (node, status) = wait_until_ready(config, global).await?;
    let directory = node.directory().await?;
    let missing_nodes = COMPLETE_NODES.saturating_sub(status.nodes.len() as u32);
    let has_logged_in = administrator.has_logged_in(&directory);
    let mut person = None;
    // A profile from before a restore has the addresses of the lost hosts, so it does not count.
    if origin == Origin::Existing || has_logged_in {
        person = administrator.client(config, global).await?;
    }
    // People may have gone on without finishing an interrupted run, so its note alone proves nothing.
    let is_revoked = has_logged_in && person.is_none();
    let mut invited = None;
    if let Some(work) = host.unfinished()?.filter(Work::owes_administrator)
        && status.nodes.len() == 1
        && !is_revoked
    {
        invited = Some(invite_nodes(&node, missing_nodes).await?);
        if origin != Origin::Existing || person.is_none() {
            administrator.log_in(&node, host).await?;
        }
        // Until here nobody had the means to escrow a key.
        host.keep();
        host.note_administrator(work)?;
        person = Some(administrator.client(config, global).await?.ok_or_else(|| {
            Failure::failed(format!(
                "the node rejected the administrator profile that was just created in {}. Check the node's \
                 log, and run the command again",
                administrator.profile.display()
            ))
        })?);
    } else if let Some((person, _)) = person.as_ref().filter(|_| missing_nodes > 0) {
        invited = match invite_nodes(person, missing_nodes).await {
            Err(ClientError::Denied(_)) => None,
            answer => Some(answer?),
        };
    }
    let ((invitation, token), (person, admin)) = (invited.unzip(), person.unzip());
    let has_links = config.web.as_ref().is_some_and(|web| web.sign_in_links);
    let sign_in_link = match person {
        Some(person) if has_links && token.is_some() => Some(person.sign_in_link().await?.url),
        _ => None,
    };
    let expires_at = invitation.as_ref().map(|invitation| Timestamp(invitation.expires_at_ms).to_string());
    Ok(Welcome {
        origin,
        cluster: status.cluster,
        cluster_name: status.cluster_name,
        node: config.node_id,
        address: config.advertise.api.clone(),
        config: host.config_path(),
        sealed_to_tpm: host.is_sealed(),
        ca_fingerprint: fingerprint(directory.former_authorities.first().unwrap_or(&directory.authority)),
        join_token: token.and_then(|token| token.text().expose_text().map(str::to_owned)).unwrap_or_default(),
        join_token_expires_at: expires_at.unwrap_or_default(),
        admin: admin.unwrap_or_default(),
        profile: administrator.profile.clone(),
        sign_in_link,
        missing_nodes,
        to_approve: invitation
            .filter(|invitation| invitation.state != "valid")
            .map(|invitation| invitation.id),
    })
}

pub(crate) async fn invite_nodes(inviter: &Client, nodes: u32) -> Result<(Invitation, Token), ClientError> {
    inviter.invite(InviteRequest { nodes, hours: INVITATION_HOURS, ..InviteRequest::default() }).await
}

/// Waits until the node can make invitations, and returns a client of it.
async fn wait_until_ready(config: &Config, global: &Global) -> Result<(Client, StatusResponse), Failure> {
    let deadline = Instant::now() + READY_TIMEOUT;
    loop {
        // Each time anew: a new node stores its first certificate a moment after it begins to serve.
        let answer = async {
            let node = client_of(config, global)?;
            let status = node.status().await?;
            if status.leader.is_some() {
                return Ok((node, status));
            }
            Err(Failure::new(
                Exit::Unavailable,
                "invitations cannot be created, because the cluster has no leader",
            )
            .with_hint("start a majority of the nodes, and check them with `strongroom status`"))
        };
        match answer.await {
            Err(_) if Instant::now() < deadline => tokio::time::sleep(READY_POLL).await,
            answer => return answer,
        }
    }
}

impl Welcome {
    /// The text for a person. An offline identity may have been `written` to a file.
    pub(super) fn text(&self, host: &Host, written: Option<&Path>) -> String {
        let Self { cluster, cluster_name, node, address, admin, join_token, join_token_expires_at, .. } =
            self;
        let origin = match self.origin {
            Origin::Created => "new",
            Origin::Existing => "unchanged",
        };
        let holder = if admin.is_empty() { "none that the cluster accepts" } else { admin };
        let pairs = [
            ("cluster", format!("{cluster_name} ({cluster}), {origin}")),
            ("node", format!("{node} at {address}")),
            ("identity", host.identity_text().to_owned()),
            ("profile", format!("{holder}, in {}", self.profile.display())),
            ("CA", self.ca_fingerprint.clone()),
        ];
        let program = match (host.is_service, std::env::var_os("SUDO_USER")) {
            _ if system::default_profile().as_ref() != Some(&self.profile) => {
                shell::command("strongroom --profile {}", &[&self.profile.display()])
            }
            (true, Some(_)) => "sudo strongroom".to_owned(),
            _ => "strongroom".to_owned(),
        };
        let file = written
            .map(|path| format!(" Move the file {} off this host.", path.display()))
            .unwrap_or_default();
        let safe =
            format!("Keep the fingerprint of the CA with the offline identity: a restore needs both.{file}");
        let join = if host.is_service { "strongroom join {}" } else { "strongroom join --dir DIR {}" };
        let minutes = LINK_LIFETIME_MS / 60_000;
        let steps = [
            Some((safe, None)),
            (!host.is_service)
                .then(|| ("Start the node, unless it is running:".to_owned(), Some(host.start_command()))),
            admin.is_empty().then(|| {
                let roles = ADMINISTRATOR_ROLES.map(Role::as_str).join(",");
                let command = shell::command(
                    "strongroom access invite NAME --role {} --as-node {}",
                    &[&roles, &self.config.display()],
                );
                ("If no administrator is left, invite one as root on this host:".to_owned(), Some(command))
            }),
            self.to_approve.as_ref().map(|id| {
                (
                    "Have another officer approve the token:".to_owned(),
                    Some(format!("strongroom access approve {id}")),
                )
            }),
            Some(if join_token.is_empty() {
                let why = if self.missing_nodes == 0 {
                    "The cluster is complete"
                } else {
                    "There is no operator's profile here"
                };
                let text = format!("{why}, so no token was made. To add a node, an operator runs:");
                (text, Some("strongroom member invite".to_owned()))
            } else {
                let hosts = if self.missing_nodes == 1 { "one more host" } else { "two more hosts" };
                let until = minute_of(join_token_expires_at);
                let text = format!("Run this on {hosts}, before {until}. Keep the token secret.");
                (text, Some(shell::command(join, &[join_token])))
            }),
            match &self.sign_in_link {
                Some(link) => Some((
                    format!(
                        "Sign in to the portal within {minutes} minutes, and follow its setup checklist:"
                    ),
                    Some(link.clone()),
                )),
                None => (self.origin == Origin::Created).then(|| {
                    let text = "Get a link to the portal, and follow its setup checklist:";
                    (text.to_owned(), Some(format!("{program} portal")))
                }),
            },
            (self.origin == Origin::Created).then(|| (FIRST_ADMINISTRATOR.to_owned(), None)),
        ];
        let steps = steps.into_iter().flatten().zip(1..).map(|((text, command), number)| {
            let command = command.map(|command| format!("\n\n     {command}")).unwrap_or_default();
            format!("\n\n{}{command}", wrapped(&format!("{number}. "), &text))
        });
        facts(&pairs) + &steps.collect::<String>()
    }
}

const FIRST_ADMINISTRATOR: &str = "Finish the checklist. Until its last step replaces this profile with two \
    administrators and two-person control, the profile can invite anybody and so get access to every key.";
