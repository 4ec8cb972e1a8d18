//! What a round asks of the cluster. It is a trait, so that thousands of rounds can be tested in a second.

use strongroom_client::{ClientError, Deposit, ENDPOINTS_MAX};
use strongroom_domain::computers::reported::ComplianceDocument;
use strongroom_domain::computers::reported::agent::AgentReport;
use strongroom_protocol::proto::RotationKey;
use strongroom_protocol::signed::receipt::Receipt;
use strongroom_protocol::tls::TlsPaths;
use strongroom_util::mutex::lock;
use strongroom_values::ids::{KeyId, MachineId, Timestamp, VolumeId};
use strongroom_values::key_state::KeyState;
use strongroom_values::requirements::Requirements;

use super::{KeyStanding, LastReport, Uplink, check_receipt};
use crate::AgentError;
use crate::AgentErrorKind::Away;
use crate::state::AgentState;

/// The cluster, for one round of one device.
#[allow(async_fn_in_trait, reason = "every caller knows the type")]
pub trait Cluster {
    /// The name in the device's certificate.
    async fn machine(&self) -> Result<MachineId, AgentError>;

    /// What the compliance policy requires of this machine.
    async fn requirements(&self) -> Result<Requirements, AgentError>;

    /// Escrows a key. Returns the verified receipt, or the words of the refusal if it contradicts what is stored.
    async fn deposit(&self, deposit: &Deposit) -> Result<Result<Receipt, String>, AgentError>;

    /// Tells the cluster that the device uses this key, and none of its older ones.
    async fn confirm(&self, key_id: KeyId) -> Result<KeyStanding, AgentError>;

    /// The keys of this machine that are to be replaced, and those of `named` that the cluster has for it.
    async fn known_keys(&self, named: &[KeyId]) -> Result<Vec<KnownKey>, AgentError>;

    /// Sends the compliance document, and the agent's report on its own work.
    async fn submit(
        &self,
        document: &ComplianceDocument,
        agent_report: &AgentReport,
    ) -> Result<(), AgentError>;

    /// The addresses of the members. `None` during an outage, and if the nodes are too old to tell.
    async fn members(&self) -> Option<Vec<String>>;

    /// Whether no known node has answered in this round, not even a call that needs no quorum.
    fn is_cut_off(&self) -> bool;

    /// Why this round has left the device without a certificate.
    fn enrolment_problem(&self) -> Option<String> {
        None
    }

    /// Takes the report as it is before the work. If it is the same as the last one, the round begins with it.
    fn offer(&self, _state: &AgentState, _document: &ComplianceDocument, _agent_report: &AgentReport) {}

    /// Whether a quorum has said in this round that it has the key of the stored receipt in use, and wants nothing done.
    fn is_settled(&self, _key_id: KeyId) -> bool {
        false
    }

    /// What the next round must know of the report that was submitted, in order to be quiet.
    fn last_report(&self) -> Option<LastReport> {
        None
    }
}

/// A key that the cluster has for this machine.
#[derive(Debug, Clone)]
pub struct KnownKey {
    /// Its id.
    pub id: KeyId,
    /// Its volume.
    pub volume: VolumeId,
    /// When the cluster got it.
    pub escrowed_at: Timestamp,
    /// When a person saw it, if it is to be replaced for that.
    pub seen_at: Option<Timestamp>,
    /// The cluster considers another key to be in use.
    pub is_retired: bool,
}

impl Cluster for Uplink<'_> {
    async fn machine(&self) -> Result<MachineId, AgentError> {
        Uplink::machine(self).await
    }

    async fn requirements(&self) -> Result<Requirements, AgentError> {
        let (route, machine) = (&self.connection().await?.0, self.machine().await?);
        let requirements = match self.quiet.answers.get() {
            Some(answers) => answers.requirements.clone(),
            None => {
                // Send the stored limit, so that a lagging node cannot lift it.
                let known = AgentState::read(self.agent.settings.state_dir())?.may_change;
                let answer = route.call(|client| client.agent_requirements(&machine, known)).await;
                answer.map_err(|error| self.failed(error))?
            }
        };
        self.quiet.requirements.get_or_init(|| requirements.clone());
        Ok(requirements)
    }

    async fn deposit(&self, deposit: &Deposit) -> Result<Result<Receipt, String>, AgentError> {
        let (route, tls) = self.connection_for_write().await?;
        match route.call(|client| client.escrow(deposit)).await {
            Ok(receipt) => check_receipt(&receipt, deposit, tls).map(|()| Ok(receipt)),
            Err(refusal @ ClientError::Conflict(_)) => Ok(Err(refusal.to_string())),
            Err(error) => Err(self.failed(error)),
        }
    }

    async fn confirm(&self, key_id: KeyId) -> Result<KeyStanding, AgentError> {
        Uplink::confirm(self, key_id).await
    }

    async fn known_keys(&self, named: &[KeyId]) -> Result<Vec<KnownKey>, AgentError> {
        let (route, machine) = (&self.connection().await?.0, self.machine().await?);
        let keys = match self.quiet.settled(named) {
            Some(keys) => keys,
            None => {
                let answer = route.call(|client| client.key_states(&machine, named)).await;
                answer.map_err(|error| self.failed(error))?.keys
            }
        };
        let known = |key: RotationKey| {
            Ok(KnownKey {
                id: key.key_id.parse()?,
                volume: key.volume.parse()?,
                escrowed_at: Timestamp(key.escrowed_at_ms),
                seen_at: key.owes_since_ms.map(Timestamp),
                is_retired: key.state == KeyState::Retired.as_str(),
            })
        };
        keys.into_iter().map(known).collect()
    }

    async fn submit(
        &self,
        document: &ComplianceDocument,
        agent_report: &AgentReport,
    ) -> Result<(), AgentError> {
        if let Some(cluster) = self.quiet.taken_by(document, agent_report) {
            self.quiet.note_report(cluster, document, agent_report);
            return Ok(());
        }
        let (route, _) = self.connection_for_write().await?;
        let (whole, own, report) = (document.to_json(), agent_report.to_json(), document.report.to_json());
        let answer = match route.call(|client| client.put_agent_report(&whole, &own)).await {
            // Whatever a node rejects, send the plain report instead of none.
            Err(ClientError::Invalid { .. }) => {
                route.call(|client| client.put_compliance(&report)).await.map(|_| String::new())
            }
            answer => answer.map(|stored| stored.cluster),
        };
        self.quiet.note_report(answer.map_err(|error| self.failed(error))?, document, agent_report);
        Ok(())
    }

    async fn members(&self) -> Option<Vec<String>> {
        let (route, _) = self.connection().await.ok()?;
        // A node that answered at first and failed later may be cut off, and know only former members.
        let first = self.directory.get().cloned().flatten().filter(|_| !self.nodes.is_diverted());
        let mut members = first.unwrap_or_default().endpoints;
        if members.is_empty() {
            members = route.client().directory().await.ok()?.endpoints;
        }
        members.truncate(ENDPOINTS_MAX);
        (!members.is_empty()).then_some(members)
    }

    fn is_cut_off(&self) -> bool {
        matches!(self.directory.get(), Some(None))
    }

    fn enrolment_problem(&self) -> Option<String> {
        let error = self.connection.get()?.as_ref().err()?;
        let is_enrolled = TlsPaths::profile(&self.agent.settings.profile).cert.exists();
        (!is_enrolled).then(|| match error.kind {
            Away => format!("no node has answered yet, and the agent keeps trying: {error}"),
            _ => error.to_string(),
        })
    }

    fn offer(&self, state: &AgentState, document: &ComplianceDocument, agent_report: &AgentReport) {
        self.quiet.offer(state, document, agent_report);
    }

    fn is_settled(&self, key_id: KeyId) -> bool {
        self.quiet.settled(&[key_id]).is_some()
    }

    fn last_report(&self) -> Option<LastReport> {
        lock(&self.quiet.last).clone()
    }
}
