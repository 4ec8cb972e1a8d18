//! `strongroom join`: makes this host a node of the cluster that a token names.
//!
//! The node's identity is durable before the token is used, and the cluster answers the same key with the same id. So
//! a repetition uses the token no further. The running node then asks to be added: see `cli/host/auto_join.rs`.

use std::time::Duration;

use clap::Args;
use rustix::fs::Mode;
use serde_json::json;
use strongroom_client::{Client, ClientError};
use strongroom_config::Config;
use strongroom_node::raft::now;
use strongroom_node::server::{ServerError, credential, identity, load_tls};
use strongroom_protocol::proto::{Credential, StatusResponse};
use strongroom_protocol::tls::{CertificateFacts, Token};
use strongroom_values::ids::NodeId;
use tokio::time::Instant;

use super::host::{Host, Purpose};
use super::is_taken;
use super::settings::HostFlags;
use crate::failure::approval_of;
use crate::output::{facts, wrapped};
use crate::{Exit, Failure, Global, Printer, profile};

/// Stands in the configuration until the cluster has chosen the id.
const UNKNOWN_ID: NodeId = 1;
/// Longest that failed requests to be added are repeated. The service goes on asking afterwards.
const ADMISSION_TIMEOUT: Duration = Duration::from_secs(60);
const ADMISSION_POLL: Duration = Duration::from_secs(1);
/// Longest wait for the first comparison of a new member's state.
const COMPARISON_TIMEOUT: Duration = Duration::from_secs(5);
const COMPARISON_POLL: Duration = Duration::from_millis(100);

#[derive(Debug, Args)]
pub(crate) struct JoinCommand {
    /// The token from `setup` or `member invite`. If you leave it out or use -, it is read from standard
    /// input, which hides it from other users of the host.
    #[arg(value_name = "TOKEN")]
    token: Option<String>,
    #[command(flatten)]
    host: HostFlags,
}

impl JoinCommand {
    pub(crate) async fn run(self, global: &Global, printer: Printer) -> Result<(), Failure> {
        let text = profile::token_text(self.token.as_deref())?;
        // On a complete cluster `setup` prints an empty token, which a script that is repeated passes on.
        let is_empty = text.expose().trim_ascii().is_empty();
        let token = (!is_empty).then(|| Token::parse(text.expose())).transpose()?;
        if token.as_ref().is_some_and(|token| !token.is_for_nodes()) {
            return Err(Failure::new(
                Exit::Invalid,
                "this token is an invitation for a person, not a join token for a node",
            )
            .with_hint(
                "create a join token with `strongroom member invite`. A person's token is used with \
                 `strongroom login`",
            ));
        }
        let mut host = Host::open(&self.host)?;
        let outcome = Box::pin(self.join(token.as_ref(), &mut host, global, printer)).await;
        host.end(outcome)
    }

    async fn join(
        &self,
        token: Option<&Token>,
        host: &mut Host,
        global: &Global,
        printer: Printer,
    ) -> Result<(), Failure> {
        let config = match (host.existing()?, token) {
            (Some(config), Some(token)) => self.repeat(token, config, host, global).await?,
            (Some(config), None) => self.host.check_same(&config, &host.how_to_clear()).map(|()| config)?,
            (None, Some(token)) => self.enrol(token, host, global).await?,
            (None, None) => {
                return Err(Failure::new(
                    Exit::Invalid,
                    "the join token is empty, and this host is not a node yet",
                )
                .with_hint("create a join token with `strongroom member invite` on the existing cluster"));
            }
        };
        self.host.note_other_zone(&config, printer);
        let mut member = None;
        if host.is_service {
            host.start_service()?;
            member = Some(wait_until_member(&config, global).await?);
        }
        print(&config, member.as_ref(), host, printer)
    }

    async fn enrol(&self, token: &Token, host: &mut Host, global: &Global) -> Result<Config, Failure> {
        let (cluster, addresses) = (token.cluster(), self.host.addresses()?);
        host.begin(&host.work(cluster, &addresses, Purpose::Join), host.seal_identity(&self.host)?)?;
        let config = host.draft(cluster, UNKNOWN_ID, &addresses)?.config;
        let granted = redeem(token, &credential::request(&config)?, &config, host, global).await?;
        let draft = host.draft(cluster, granted.node, &addresses)?;
        // The user of the service must be able to read the other CAs, if the cluster has any.
        let umask = rustix::process::umask(Mode::from_raw_mode(0o022));
        let stored = credential::store(&draft.config, &granted);
        rustix::process::umask(umask);
        stored?;
        host.commit(draft)
    }

    /// On a host that has joined. A new token renews an invitation that has ended before the node became a member.
    async fn repeat(
        &self,
        token: &Token,
        config: Config,
        host: &mut Host,
        global: &Global,
    ) -> Result<Config, Failure> {
        if !is_of_own_cluster(token, &config, global).await? {
            return Err(is_taken(&config, host));
        }
        self.host.check_same(&config, &host.how_to_clear())?;
        let key =
            identity::existing(&config).map_err(ServerError::from)?.ok_or_else(|| is_taken(&config, host))?;
        let request = key.tls_key().map_err(ServerError::from)?.request()?;
        let granted = redeem(token, &request, &config, host, global).await?;
        if granted.node != config.node_id {
            let message = format!(
                "the invitation of node {} was withdrawn, so this node can no longer join",
                config.node_id
            );
            return Err(Failure { message, ..is_taken(&config, host) });
        }
        Ok(config)
    }
}

/// Uses the token. The host keeps its identity if the cluster may have admitted it, or a second person is asked to.
async fn redeem(
    token: &Token,
    request: &[u8],
    config: &Config,
    host: &mut Host,
    global: &Global,
) -> Result<Credential, Failure> {
    use ClientError::{Conflict, Denied, Invalid, Refused, Unavailable};
    let client = Client::invited(token, global.options())?;
    // A call without the token shows what is wrong with the connection, and cannot have admitted the node.
    if let Err(error @ (Refused { .. } | Unavailable { .. })) = client.directory().await {
        return Err(not_connected(error));
    }
    let answer = client.redeem(Some(token), request, &config.advertise.peer).await;
    let waits = answer.as_ref().err().and_then(approval_of).is_some();
    if waits || !matches!(answer, Err(Conflict(_) | Denied(_) | Invalid(_))) {
        host.keep();
    }
    answer.map_err(|error| profile::with_fingerprint(error.into(), request))
}

fn not_connected(error: ClientError) -> Failure {
    use ClientError::{Refused, Unavailable};
    match &error {
        // A member renews its certificate long before it expires.
        Refused { reason, .. }
            if ["expired at", "not valid before"].iter().any(|part| reason.contains(part)) =>
        {
            let message = format!(
                "the clocks of this host and the cluster differ. This host shows {} ({error})",
                now()
            );
            Failure::new(Exit::Denied, message).with_hint(
                "correct the clock of this host. If it is right, correct the clock of the cluster's node",
            )
        }
        Refused { .. } => Failure::from(error).with_hint(
            "the token belongs to a different cluster than the one at that address. Create a new token with \
             `strongroom member invite`",
        ),
        Unavailable { reached: false, .. } => Failure::from(error).with_hint(
            "check that a node of the cluster is running, that its name resolves on this host, and that no \
             firewall blocks its port",
        ),
        _ => error.into(),
    }
}

/// Whether `token` is of the cluster that this host has joined. Names do not tell: a restored cluster has the old one.
async fn is_of_own_cluster(token: &Token, config: &Config, global: &Global) -> Result<bool, Failure> {
    let Credential { certificates, directory, .. } = credential::stored(config).unwrap_or_default();
    let (directory, pinned) = (directory.unwrap_or_default(), token.credentials()?.trust());
    let parse = |der: &Vec<u8>| CertificateFacts::parse(der).ok();
    let mut known = directory.former_authorities.iter().chain([&directory.authority]).filter_map(parse);
    // The name of such a CA follows from its key.
    if known.any(|own| pinned.authorities().any(|ca| ca.subject == own.subject)) {
        return Ok(true);
    }
    // Only a member has a certificate. Any other node has not heard of a change of the CA.
    if !certificates.is_empty() {
        return Ok(false);
    }
    let members = Client::new(Client::addresses(token.endpoints()), load_tls(config)?, global.options())?;
    match members.directory().await {
        Err(ClientError::Denied(_) | ClientError::Refused { .. }) => Ok(false),
        answer => Ok(answer.map(|_| true)?),
    }
}

/// Asks to be added, as the service does too. Only the answer says why that fails.
async fn wait_until_member(config: &Config, global: &Global) -> Result<StatusResponse, Failure> {
    let directory = credential::stored(config).and_then(|stored| stored.directory).unwrap_or_default();
    let members = Client::new(Client::addresses(&directory.endpoints), load_tls(config)?, global.options())?;
    let deadline = Instant::now() + ADMISSION_TIMEOUT;
    loop {
        tokio::time::sleep(ADMISSION_POLL).await;
        let failure = match members.join().await {
            Ok(()) => return compared_status(&members, config.node_id).await,
            Err(error @ ClientError::Denied(_)) => return Err(error.into()),
            Err(error) => Failure::from(error),
        };
        if Instant::now() >= deadline {
            let message = format!(
                "node {} is running, but has not been added to the cluster yet: {failure}",
                config.node_id
            );
            let hint = format!(
                "{}check that the other nodes can reach {}, and that this host can reach their peer ports. \
                 The node keeps trying automatically",
                failure.hint.map(|hint| hint + "; ").unwrap_or_default(),
                config.advertise.peer
            );
            return Err(Failure::new(Exit::Unavailable, message).with_hint(hint));
        }
    }
}

/// The status, once `node` has compared its state with those of the others. An operator looks at `status` next.
async fn compared_status(members: &Client, node: NodeId) -> Result<StatusResponse, Failure> {
    let deadline = Instant::now() + COMPARISON_TIMEOUT;
    loop {
        let status = members.status().await?;
        if Instant::now() >= deadline
            || !status.nodes.iter().any(|own| own.id == node && own.agreement == "unknown")
        {
            return Ok(status);
        }
        tokio::time::sleep(COMPARISON_POLL).await;
    }
}

/// There is a `status` once the node is a member.
fn print(
    config: &Config,
    status: Option<&StatusResponse>,
    host: &Host,
    printer: Printer,
) -> Result<(), Failure> {
    let advice = status.map_or(&[][..], |status| &status.advice);
    let is_voter =
        status.map(|status| status.nodes.iter().any(|node| node.id == config.node_id && node.voter));
    let document = json!({
        "cluster_name": config.cluster,
        "node": config.node_id,
        "address": config.advertise.api,
        "config": host.config_path(),
        "sealed_to_tpm": host.is_sealed(),
        "voter": is_voter,
        "failure_tolerance": status.map(|status| status.failure_tolerance),
    });
    printer.result(&document, || {
        let pairs = [
            ("cluster", config.cluster.to_string()),
            ("node", format!("{} at {}", config.node_id, config.advertise.api)),
            ("identity", host.identity_text().to_owned()),
        ];
        let Some(status) = status else {
            let start = host.start_command();
            return format!(
                "{}\n\nStart the node. It then joins the cluster automatically:\n\n  {start}",
                facts(&pairs)
            );
        };
        let seat = if is_voter == Some(true) { "voter" } else { "learner" };
        let voters = status.nodes.iter().filter(|node| node.voter).count();
        let tolerance = match status.failure_tolerance {
            0 if voters < 3 => "no failure yet: it needs three voters".to_owned(),
            0 => "no failure now: `strongroom status` shows why".to_owned(),
            1 => "one failure".to_owned(),
            more => format!("{more} failures"),
        };
        let text = format!("This node is a {seat}. The cluster tolerates {tolerance}.");
        format!("{}\n\n{}{}", facts(&pairs), wrapped("", &text), missing_settings(advice))
    })
}

/// The `advice` about settings, because a token carries none of them.
fn missing_settings(advice: &[String]) -> String {
    let differences = advice.iter().filter(|advice| advice.starts_with("the nodes differ in "));
    let lines: String = differences.map(|advice| format!("\n{}", wrapped("  - ", advice))).collect();
    if lines.is_empty() {
        return lines;
    }
    let text = "`join` copies no settings, so people may not be able to sign in here yet. The checklist under Cluster in \
                the portal has the steps for the certificate and the sign-in. If this host replaces the one that ran \
                `import ldap`, set up its timer here too.";
    format!("\n\n{}\n{lines}", wrapped("", text))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_node_is_told_only_of_the_settings_that_differ() {
        let advice = ["two-person control is off", "the nodes differ in web.cert"].map(str::to_owned);
        assert_eq!(missing_settings(&advice[..1]), "");
        let text = missing_settings(&advice);
        assert!(
            text.contains("checklist") && text.ends_with("\n\n  - the nodes differ in web.cert"),
            "{text}"
        );
    }
}
