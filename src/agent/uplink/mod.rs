//! The agent's connection to the cluster, for one round. It enrols and renews when it is first needed, so that
//! work on the device never waits for a server.

mod cluster;
#[cfg(unix)]
#[path = "files.rs"]
mod credentials;
mod enrolment;
mod quiet;

use std::sync::OnceLock;
use std::sync::atomic::Ordering;

use strongroom_client::{Client, ClientError, Deposit};
use strongroom_protocol::proto::Directory;
use strongroom_protocol::signed::receipt::Receipt;
use strongroom_protocol::tls::{Tls, TlsPaths};
use strongroom_util::mutex::lock;
use strongroom_values::ids::{KeyId, MachineId, Role, UserName, VolumeId};
use strongroom_values::key_state::KeyState;
use strongroom_values::secret::Secret;
use strongroom_values::secrets::SecretKind;
use tokio::sync::OnceCell;

pub use self::cluster::{Cluster, KnownKey};
pub use self::enrolment::ENROLMENT_KEY_FILE;
pub(crate) use self::enrolment::Proof;
#[cfg(windows)]
pub(crate) use self::enrolment::{keep_enrolment_key, read_enrolment_key};
pub use self::quiet::LastReport;
use self::quiet::Quiet;
use super::Agent;
use super::error::AgentError;
use super::error::AgentErrorKind::{Away, Denied, Failed};
use super::route::{Nodes, Route};
#[cfg(windows)]
use super::windows::credentials;

/// The calls of a device to the cluster.
pub struct Uplink<'a> {
    agent: &'a Agent,
    nodes: Nodes<'a>,
    connection: OnceCell<Result<(Route, Tls), AgentError>>,
    /// The answer to the first call of the round. It is empty if the call was refused, and `None` if no node answered.
    directory: OnceLock<Option<Directory>>,
    /// Why the enrolment key was refused. That says more than the later refusals of the old certificate.
    refused_enrolment: OnceLock<AgentError>,
    /// After one call has waited in vain, the others of the round fail at once.
    outage: OnceLock<AgentError>,
    quiet: Box<Quiet>,
    /// No command and no user waits for this round.
    may_wait: bool,
}

/// What the cluster says of a key that the device uses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KeyStanding {
    /// It is the key in escrow, and nobody has seen it.
    Good,
    /// A person has seen it.
    Seen,
    /// The cluster has lost it, or considers a newer key to be in use.
    Stale,
}

impl<'a> Uplink<'a> {
    /// Connects on first use.
    pub fn new(agent: &'a Agent) -> Self {
        Self::with_members(agent, &[])
    }

    /// As [`Uplink::new`]. It asks these `members` if the configured endpoints fail.
    pub(super) fn with_members(agent: &'a Agent, members: &[String]) -> Self {
        Self {
            agent,
            nodes: Nodes::new(agent, members),
            connection: OnceCell::new(),
            directory: OnceLock::new(),
            refused_enrolment: OnceLock::new(),
            outage: OnceLock::new(),
            quiet: Box::default(),
            may_wait: false,
        }
    }

    /// With `may_wait`, a first round that has nothing new to say waits for its turn at a crowded node.
    pub(super) fn waiting(self, may_wait: bool) -> Self {
        Self { may_wait, ..self }
    }

    /// The name in the device's certificate.
    pub async fn machine(&self) -> Result<MachineId, AgentError> {
        Ok(self.connection().await?.1.identity().name.parse()?)
    }

    /// Escrows a key as pending. The receipt is verified, and names this key and volume.
    pub async fn escrow(
        &self,
        volume: VolumeId,
        key_id: KeyId,
        secret: Secret,
        user: Option<UserName>,
    ) -> Result<Receipt, AgentError> {
        let (machine, kind) = (self.machine().await?, SecretKind::LuksRecovery);
        let deposit = Deposit {
            machine,
            volume,
            kind,
            key_id: Some(key_id),
            secret,
            package: None,
            user,
            pending: true,
        };
        match self.deposit(&deposit).await? {
            Ok(receipt) if receipt.volume == deposit.volume => Ok(receipt),
            Ok(_) => Err(Failed.because(
                "the cluster confirmed the new recovery key for the wrong volume, which is a bug in \
                 Strongroom. The agent does not use the new key, and has removed no existing key. Try \
                 again, and report the bug with this message",
            )),
            Err(refusal) => Err(Failed.because(refusal)),
        }
    }

    /// Tells the cluster that the device uses this key, and none of its older ones.
    pub async fn confirm(&self, key_id: KeyId) -> Result<KeyStanding, AgentError> {
        let machine = self.machine().await?;
        if self.is_settled(key_id) {
            return Ok(KeyStanding::Good);
        }
        let (route, _) = self.connection_for_write().await?;
        let confirm = || route.call(|client| client.confirm_key(&machine, key_id));
        let mut answer = confirm().await;
        if matches!(answer, Err(ClientError::NotFound(_) | ClientError::Conflict(_))) {
            // A node of a replaced cluster does not know the keys of its successor.
            route.client().compare_clusters().await;
            answer = confirm().await;
        }
        match answer {
            Ok(confirmed) if confirmed.state == KeyState::Disclosed.as_str() => Ok(KeyStanding::Seen),
            Ok(_) => Ok(KeyStanding::Good),
            Err(ClientError::NotFound(_) | ClientError::Conflict(_)) => Ok(KeyStanding::Stale),
            Err(error) => Err(self.failed(error)),
        }
    }

    /// The keys of this machine that the cluster has, and that wait to be confirmed or replaced.
    pub async fn pending_keys(&self) -> Result<Vec<KeyId>, AgentError> {
        let (route, machine) = (&self.connection().await?.0, self.machine().await?);
        route.client().compare_clusters().await;
        let answer = route.call(|client| client.rotation(&machine, 0)).await;
        answer.map_err(|error| self.failed(error))?.keys.iter().map(|key| Ok(key.key_id.parse()?)).collect()
    }

    async fn connection(&self) -> Result<&(Route, Tls), AgentError> {
        let connection =
            self.connection.get_or_init(|| Box::pin(self.connect())).await.as_ref().map_err(Clone::clone)?;
        self.outage.get().cloned().map_or(Ok(connection), Err)
    }

    async fn connection_for_write(&self) -> Result<&(Route, Tls), AgentError> {
        let connection = self.connection().await?;
        self.quiet.has_written.store(true, Ordering::Relaxed);
        match self.quiet.write_outage.get() {
            Some(error) => Err(self.outage.get_or_init(|| error.clone()).clone()),
            None => Ok(connection),
        }
    }

    async fn connect(&self) -> Result<(Route, Tls), AgentError> {
        let profile = &self.agent.settings.profile;
        let is_first_round = lock(&self.agent.last_credentials).is_none();
        if !TlsPaths::profile(profile).cert.exists() {
            self.certify(profile, None).await?;
            return self.open_profile(is_first_round).await;
        }
        let old = self.open_profile(is_first_round).await?;
        let answer = match Box::pin(self.report_first(&old.0, &old.1)).await? {
            Some(directory) => Ok(directory),
            None => old.0.call(Client::directory).await.map_err(AgentError::from),
        };
        let directory = match answer {
            Err(error) if error.kind == Away => {
                self.directory.get_or_init(|| None);
                return Err(error);
            }
            // An expired certificate must be renewed first.
            answer => answer.unwrap_or_default(),
        };
        self.directory.get_or_init(|| Some(directory));
        match self.certify(profile, Some(&old)).await {
            // A quiet round has its answers, and may never connect with the new certificate.
            Ok(true) => return self.open_profile(is_first_round && self.quiet.answers.get().is_none()).await,
            Ok(false) => {}
            Err(error) => tracing::warn!("the certificate was not renewed: {error}"),
        }
        Ok(old)
    }

    /// Loads the certificate of the profile.
    async fn open_profile(&self, is_first_round: bool) -> Result<(Route, Tls), AgentError> {
        let tls = {
            let paths = TlsPaths::profile(&self.agent.settings.profile);
            let mut last = lock(&self.agent.last_credentials);
            let loaded = match (credentials::held_key(&self.agent.settings.profile)?, last.take()) {
                (Some(key), _) => key.load(paths),
                (None, Some(last)) => last.load_again(paths),
                (None, None) => Tls::load(paths),
            };
            loaded.inspect(|tls| *last = Some(tls.clone()))?
        };
        if !matches!(tls.identity().role, Role::Agent | Role::Importer) {
            return Err(Denied.because(format!(
                "the agent's profile has the certificate of {}, which has the role {} instead of agent. Use \
                 the profile of an enrolled device, or enrol this computer with an enrolment key",
                tls.identity().name,
                tls.identity().role
            )));
        }
        let route = self.nodes.route(&tls)?;
        // After an outage of the power or the network, the whole fleet comes at once.
        if is_first_round && self.may_wait && self.quiet.first.get().is_some() {
            route.client().wait_for_turn().await;
        }
        // Compare only in the first round, because it may cost a connection to each node. Later rounds begin at a random
        // endpoint, and so also reach a cluster that has replaced this one. A client with a zone compares by itself.
        if is_first_round {
            route.client().compare_clusters().await;
        }
        Ok((route, tls))
    }

    fn failed(&self, error: ClientError) -> AgentError {
        let error = AgentError::from(error);
        match error.kind {
            Away => self.outage.get_or_init(|| error).clone(),
            Denied => self.refused_enrolment.get().cloned().unwrap_or(error),
            _ => error,
        }
    }
}

/// Machine and volume are not compared: the cluster may know them under other names.
fn check_receipt(receipt: &Receipt, deposit: &Deposit, tls: &Tls) -> Result<(), AgentError> {
    receipt.verify(&tls.trust()).map_err(|error| {
        Failed.because(format!(
            "the cluster's signed confirmation that it stored the key cannot be verified, so the key does \
             not count as escrowed. Check the clock and the cluster's CA certificate on this computer: \
             {error}"
        ))
    })?;
    if (Some(receipt.key_id), &receipt.cluster_name) != (deposit.key_id, &tls.identity().cluster) {
        return Err(Failed.because(
            "the node's signed confirmation names another key or cluster, so the key does not count as \
             escrowed. Check that the agent's endpoints belong to the right cluster, and try again",
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use strongroom_protocol::signed::receipt::EscrowStatement;
    use strongroom_protocol::tls::ca::{Authority, IssueRequest};
    use strongroom_protocol::tls::testing::escrow_statement;
    use uuid::Uuid;

    use super::*;

    #[test]
    fn only_a_nodes_receipt_for_this_key_counts() {
        let dir = tempfile::tempdir().unwrap();
        let [ours, other] = ["ours", "other"]
            .map(|name| Authority::create(&dir.path().join(name), "acme".parse().unwrap(), None).unwrap());
        let [device, node, stranger] =
            [(&ours, Role::Agent, "LNX-1"), (&ours, Role::Node, "1"), (&other, Role::Node, "2")].map(
                |(ca, role, name)| {
                    ca.write_profile(
                        &dir.path().join(name),
                        &ca.issue(IssueRequest::new(role, name)).unwrap(),
                    )
                    .unwrap();
                    Tls::load(TlsPaths::profile(&dir.path().join(name))).unwrap()
                },
            );
        let deposit = Deposit {
            machine: "LNX-1".parse().unwrap(),
            volume: "data".parse().unwrap(),
            kind: SecretKind::LuksRecovery,
            key_id: Some(KeyId(Uuid::from_u128(1))),
            secret: Secret::new(Vec::new()),
            package: None,
            user: None,
            pending: true,
        };
        let cases = [
            (&node, 1, "data", true),
            (&node, 2, "data", false),
            (&node, 1, "home", true),
            (&stranger, 1, "data", false),
            (&device, 1, "data", false),
        ];
        for (signer, key, volume, counts) in cases {
            let statement = EscrowStatement {
                key_id: KeyId(Uuid::from_u128(key)),
                machine: deposit.machine.clone(),
                volume: volume.parse().unwrap(),
                ..escrow_statement(signer)
            };
            let receipt = Receipt::new(statement, signer).unwrap();
            assert_eq!(
                check_receipt(&receipt, &deposit, &device).is_ok(),
                counts,
                "{signer:?} {key} {volume}"
            );
        }
    }
}
