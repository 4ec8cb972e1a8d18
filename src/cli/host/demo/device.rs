//! The device of the demo: an agent with a real LUKS2 volume in a file.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use strongroom_agent::{Agent, AgentErrorKind, Asking, RoundOutcome};
use strongroom_client::CALL_TIMEOUT;
use strongroom_config::AgentSettings;
use strongroom_local_cluster::{AGENT_MACHINE, LocalCluster};
use strongroom_values::ids::{KeyId, NodeId};
use tempfile::TempDir;

use super::{USER, expect};
use crate::Failure;

/// The line that fills the disk.
const PLAINTEXT: &str = "the quarterly figures\n";
/// How long the agent waits for nodes that are not started yet.
const OUTAGE: Duration = Duration::from_millis(200);

pub(super) struct DemoDevice {
    agent: Agent,
    disk: PathBuf,
    key_id: Option<KeyId>,
    /// The agent's secrets end with the demo.
    _memory: TempDir,
}

impl DemoDevice {
    pub fn new(cluster: &LocalCluster) -> Result<Self, Failure> {
        let (layout, memory) = (cluster.layout(), tempfile::tempdir_in("/dev/shm").map_err(failed)?);
        let disk = layout.dir.join("disk.img");
        let settings = AgentSettings {
            profile: layout.profile(&format!("agent-{AGENT_MACHINE}")),
            runtime_dir: Some(memory.path().join("keys")),
            users: vec![USER.parse()?],
            // Without this list, the agent would take over the disks of this machine.
            devices: vec![disk.clone()],
            // Nobody is there to choose a passphrase.
            recovery_days: 0,
            ..AgentSettings::default()
        };
        let endpoints =
            layout.nodes.iter().map(|node| node.api_address().parse()).collect::<Result<_, _>>()?;
        Ok(Self {
            agent: Agent { settings, endpoints, timeout: CALL_TIMEOUT, last_credentials: Default::default() },
            disk,
            key_id: None,
            _memory: memory,
        })
    }

    /// Orders the encryption while no node runs.
    pub async fn wait(&self) -> Result<String, Failure> {
        let content = PLAINTEXT.repeat(50_000);
        fs::write(&self.disk, &content).map_err(failed)?;
        let outcome =
            Agent { timeout: OUTAGE, ..self.agent.clone() }.encrypt(&self.disk, None, Asking::Never).await?;
        if let Some(other) = outcome.problems.into_iter().find(|problem| problem.kind != AgentErrorKind::Away)
        {
            return Err(other.into());
        }
        expect(fs::read(&self.disk).map_err(failed)? == content.as_bytes(), "the disk stays untouched")?;
        Ok("no node runs yet, so the agent leaves disk.img unencrypted and asks nobody".to_owned())
    }

    pub async fn encrypt(&mut self) -> Result<String, Failure> {
        let key_id = *self.key_id.insert(self.round().await?);
        expect(
            !String::from_utf8_lossy(&fs::read(&self.disk).map_err(failed)?).contains(PLAINTEXT),
            "no plaintext is left",
        )?;
        Ok(format!(
            "the agent verified the receipt for key {key_id}, and only then encrypted disk.img with LUKS2"
        ))
    }

    /// Opens the volume with what `node` gives back. The agent then replaces that key.
    pub async fn unlock(&self, cluster: &LocalCluster, node: NodeId) -> Result<String, Failure> {
        // The user has signed in on one day only, so they have no tie to the key yet.
        let (desk, key_id) = (
            cluster.client("helpdesk-advanced", &[node])?,
            self.key_id.ok_or_else(|| {
                failed("the test disk was not encrypted. This is a bug in the demo: please report it")
            })?,
        );
        let key = desk.recover(key_id, "demo: locked out", Some(&USER.parse()?)).await?.secret;
        expect(self.agent.opens(&self.disk, &key).await?, "the key in escrow opens the volume")?;
        let is_replaced = self.round().await? != key_id && !self.agent.opens(&self.disk, &key).await?;
        expect(is_replaced, "a key that was seen is replaced")?;
        Ok(format!(
            "the key from node {node} opened disk.img; a person has seen it, so the agent replaced it"
        ))
    }

    /// Runs a round, and returns the key that is confirmed after it.
    async fn round(&self) -> Result<KeyId, Failure> {
        let RoundOutcome { volumes, .. } = self.agent.round(Asking::Never).await?;
        let volume = volumes.into_iter().next().unwrap_or_default();
        volume
            .key
            .filter(|_| volume.problem.is_none())
            .map(|key| key.id)
            .ok_or_else(|| failed(volume.problem.unwrap_or_default()))
    }
}

fn failed(error: impl ToString) -> Failure {
    Failure::failed(error.to_string())
}
