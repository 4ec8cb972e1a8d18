//! What makes the round of a device cheap: one connection, and one call if nothing has changed.

use std::sync::atomic::Ordering;

use strongroom_protocol::proto::{
    Directory, KeyInUse, PutComplianceRequest, RotationKey, RoundAnswers, RoundQuestions,
    ShowRequirementsRequest,
};
use strongroom_protocol::signed::receipt::Receipt;
use strongroom_values::ids::MachineId;
use strongroom_values::requirements::{MayChange, Requirements};

use super::compliance::read_requirements;
use super::{Client, ClientError};

/// What a device knows at the start of a round in which its report has not changed.
pub struct QuietRound {
    /// The cluster that took its last report.
    pub cluster: String,
    /// The name in its certificate.
    pub machine: MachineId,
    /// The compliance document.
    pub document: String,
    /// What the agent says of its own work, as JSON.
    pub own: String,
    /// What the cluster last allowed.
    pub may_change: Option<MayChange>,
    /// The receipt for the key of each volume.
    pub receipts: Vec<Receipt>,
}

/// What the cluster says with its answer to that report.
pub struct QuietAnswers {
    /// As [`Client::directory`].
    pub directory: Directory,
    /// What the policy requires of the machine.
    pub requirements: Requirements,
    /// The keys of the receipts. `None` unless the cluster has all of them in use, and wants nothing done about any key.
    pub settled: Option<Vec<RotationKey>>,
}

impl Client {
    /// Lets a comparison of clusters begin at one node, and end there if its members are at all endpoints. Otherwise the
    /// comparison takes up to three seconds longer.
    pub fn compare_at_one_node_first(&self) {
        self.pool.asks_one_first.store(true, Ordering::Relaxed);
    }

    /// Waits in the line of a crowded node until it has a connection: three times as long as a call may take. Each attempt that
    /// a crowd gives up costs both sides a part of a handshake. A node that hangs costs all that time, so nobody may be waiting.
    pub async fn wait_for_turn(&self) {
        Box::pin(self.pool.wait_for_turn()).await;
    }

    /// Sends the report, and asks everything else of a round with it. `None` from a node of another
    /// cluster: the round then needs all its calls, including the report.
    pub async fn quiet_round(&self, round: &QuietRound) -> Result<Option<QuietAnswers>, ClientError> {
        let key = |receipt: &Receipt| KeyInUse {
            key_id: receipt.key_id.to_string(),
            fingerprint: receipt.fingerprint.0.to_vec(),
        };
        let request = PutComplianceRequest {
            document: round.document.clone(),
            agent_report: round.own.clone(),
            round: Some(RoundQuestions {
                cluster: round.cluster.clone(),
                requirements: Some(ShowRequirementsRequest {
                    machine: round.machine.to_string(),
                    known_may_change: round.may_change.map_or(MayChange::UNSET, MayChange::as_str).to_owned(),
                }),
                keys: round.receipts.iter().map(key).collect(),
            }),
        };
        let answer = self.call(|_| request.clone()).await?;
        let Some(RoundAnswers { directory: Some(directory), requirements: Some(requirements), settled }) =
            answer.round
        else {
            // The endpoints may lead to two related clusters.
            self.compare_clusters().await;
            return Ok(None);
        };
        Ok(Some(QuietAnswers {
            directory,
            requirements: read_requirements(requirements),
            settled: settled.map(|settled| settled.keys),
        }))
    }
}
