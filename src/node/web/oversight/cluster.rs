//! The nodes, and what to do about each warning.

use serde::Serialize;
use strongroom_domain::callers::Operation;
use strongroom_protocol::proto::{BackupStatus, NodeStatus, StatusRequest};
use utoipa::ToSchema;

use super::{Overseer, UtcTime};
use crate::service::checklist::Checklist;
use crate::service::remedy::{Concern, advice};
use crate::service::{ServiceError, now};

#[derive(Serialize, ToSchema)]
pub struct ClusterAnswer {
    pub cluster: String,
    pub cluster_name: String,
    /// healthy, degraded or no-quorum.
    pub health: String,
    pub leader: Option<u64>,
    /// How many more voters may fail before writes stop; null if they have.
    pub failure_tolerance: Option<usize>,
    pub feature_level: u32,
    /// The newest verified backup of any member.
    pub backup: Option<BackupStatus>,
    pub nodes: Vec<MemberAnswer>,
    pub warnings: Vec<Concern>,
    /// Risks that a setting can accept. They do not change the health.
    pub advice: Vec<Concern>,
}

#[derive(Serialize, ToSchema)]
pub struct MemberAnswer {
    pub id: u64,
    pub zone: String,
    pub api: String,
    pub voter: bool,
    /// When the node that answers last heard from it.
    pub last_contact: Option<UtcTime>,
    /// null if it is down.
    pub running: Option<RunningMember>,
}

#[derive(Serialize, ToSchema)]
pub struct RunningMember {
    /// Committed entries that it has not applied.
    pub lag: u64,
    /// agrees, differs or unknown: its state beside those of the others.
    pub agreement: String,
    pub version: String,
    /// null until it is measured.
    pub disk_free_bytes: Option<u64>,
    pub certificate_expires_at: UtcTime,
    /// Keys that it opened in its last pass over all of them; null before the first.
    pub keys_opened: Option<u64>,
}

pub async fn checklist(by: Overseer<'_>) -> Result<Checklist, ServiceError> {
    by.service().checklist(&by.caller(Operation::ReadAssignments)).await
}

pub async fn describe(by: Overseer<'_>) -> Result<ClusterAnswer, ServiceError> {
    let caller = by.caller(Operation::Status);
    let (status, warnings, sentences) = by.service().status_with_concerns(&caller, StatusRequest {}).await?;
    let committed = status.nodes.iter().map(|node| node.committed).max().unwrap_or(0);
    let away = status.nodes.iter().filter(|node| node.voter && !node.reachable).count();
    let member = |node: NodeStatus| MemberAnswer {
        id: node.id,
        zone: node.zone,
        api: node.api_address,
        voter: node.voter,
        last_contact: node.last_contact_ms.map(|age| UtcTime::of_ms(now().0.saturating_sub(age))),
        running: node.reachable.then(|| RunningMember {
            lag: committed.saturating_sub(node.applied),
            agreement: node.agreement,
            version: node.version,
            disk_free_bytes: (node.disk_size_bytes > 0).then_some(node.disk_free_bytes),
            certificate_expires_at: UtcTime::of_ms(node.certificate_expires_at.saturating_mul(1_000)),
            keys_opened: node.opened_all_at_ms.map(|_| node.keys_opened),
        }),
    };
    let sentences = sentences.into_iter().map(|warning| Concern { warning, steps: Vec::new() });
    Ok(ClusterAnswer {
        advice: advice(&status.nodes).into_iter().chain(sentences).collect(),
        failure_tolerance: (status.failure_tolerance as usize)
            .checked_sub(away)
            .filter(|_| status.health != "no-quorum"),
        cluster: status.cluster,
        cluster_name: status.cluster_name,
        health: status.health,
        leader: status.leader,
        feature_level: status.feature_level,
        backup: status.backup,
        nodes: status.nodes.into_iter().map(member).collect(),
        warnings,
    })
}
