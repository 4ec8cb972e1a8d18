//! Asks the other members how far they are, takes this node's next step, and finally removes the old files.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use strongroom_domain::state::features::FeatureLevel;
use strongroom_duties::{Next, Schedule};
use strongroom_protocol::proto::peer::{DescribeResponse, FetchSnapshotRequest};
use strongroom_replication::digest_vote::Agreement;
use strongroom_replication::network::fetch::fetch_as;
use strongroom_replication::network::peers::describe;
use strongroom_replication::storage::state_machine::snapshot_meta;
use strongroom_replication::types::Member;
use strongroom_store::{StoreError, format};
use strongroom_upgrade::CutOver;
use strongroom_upgrade::agreement::{Round, Standing, Step, next_step};
use strongroom_util::mutex::lock;
use strongroom_values::ids::NodeId;

use super::{Progress, Wait};
use crate::raft::consensus::Consensus;
use crate::raft::error::NodeError;
use crate::raft::{now, on_own_thread};

/// Between two rounds of questions.
const ASK_EVERY: Duration = Duration::from_millis(200);
/// Longest a member may take to answer.
const ASK_TIMEOUT: Duration = Duration::from_secs(1);

/// The members, and what those that have answered say.
struct Survey {
    voters: Vec<BTreeSet<NodeId>>,
    members: BTreeMap<NodeId, Member>,
    /// With this node.
    waiting: BTreeMap<NodeId, Standing>,
    /// Some member has the chosen data.
    is_chosen: bool,
}

/// Asks the other members once. A waiting node does that before it serves a client, because they may have a quorum.
pub async fn look_around(consensus: &Consensus) {
    if let Some(cut_over) = consensus.waiting().cut_over()
        && let Err(error) = survey(consensus, &cut_over).await
    {
        tracing::warn!(%error, "cannot ask the other nodes about the upgrade");
    }
}

/// Keeps up what this node says it waits for, also while a step takes minutes.
pub(in crate::raft) async fn watch_others(consensus: Consensus) {
    let look = async || {
        look_around(&consensus).await;
        Ok::<_, NodeError>(if consensus.waiting().holds() { Next::AsUsual } else { Next::Never })
    };
    Schedule::every(ASK_EVERY).repeat(look).await;
}

/// Takes this node through the cut-over. `agreement` says whether the voters have the same state as this node.
pub(in crate::raft) async fn run(consensus: Consensus, agreement: impl Fn() -> Agreement + Sync) {
    Schedule::every(ASK_EVERY).repeat(|| advance(&consensus, agreement())).await;
}

async fn advance(consensus: &Consensus, agreement: Agreement) -> Result<Next, NodeError> {
    let Some(cut_over) = consensus.waiting().cut_over() else { return confirm(consensus, agreement).await };
    if cut_over.is_over(consensus.storage()) {
        *lock(&consensus.waiting().0) = None;
        consensus.allow_election(|| consensus.quarantine().is_none());
        tracing::info!(index = consensus.applied(), "this node has the converted data of the cluster");
        return Ok(Next::AsUsual);
    }
    let Survey { voters, members, waiting, is_chosen } = survey(consensus, &cut_over).await?;
    // A node that has the chosen data is elected, and sends it.
    let step = if is_chosen { Step::Wait } else { next_step(consensus.options().id, &waiting, &voters) };
    match step {
        Step::Wait => return Ok(Next::AsUsual),
        Step::Promise(round) => {
            consensus.commit_upgrade().await?;
            on_own_thread(move || Ok(cut_over.promise(round)?)).await?;
        }
        Step::Propose(round) => propose(consensus.clone(), cut_over, round).await?,
        Step::Fetch(round, id) => {
            let request = FetchSnapshotRequest { min_index: 0, proposal: format::encode(&round).into() };
            let holder = cut_over.clone();
            let folder = on_own_thread(move || Ok(holder.new_folder()?)).await?;
            let file = fetch_as(consensus.peer_clients().member(id, &members[&id]), &folder, request).await?;
            on_own_thread(move || Ok(cut_over.hold(round, folder.keep(file)?)?)).await?;
        }
        Step::Install => {
            let (_, proposal) = cut_over.proposal().expect("it is chosen only if this node holds it");
            consensus.install_own(proposal).await?;
        }
    }
    tracing::info!(?step, "a step of the upgrade is done");
    Ok(Next::After(Duration::ZERO))
}

async fn propose(consensus: Consensus, cut_over: Arc<CutOver>, round: Round) -> Result<(), NodeError> {
    on_own_thread(move || {
        let proposal = match cut_over.proposal() {
            Some((_, held)) => held,
            None => cut_over.own_proposal(consensus.storage(), round.source, None, now())?,
        };
        Ok(cut_over.hold(round, proposal)?)
    })
    .await
}

/// Removes the old files, once a leader is in contact and the voters have the same state as this node.
async fn confirm(consensus: &Consensus, agreement: Agreement) -> Result<Next, NodeError> {
    let is_agreed = agreement == Agreement::Agrees || consensus.voters() == [consensus.options().id];
    if consensus.leader_in_contact().is_none() || !is_agreed {
        return Ok(Next::AsUsual);
    }
    let consensus = consensus.clone();
    on_own_thread(move || {
        CutOver::remove_proposals(consensus.directory())?;
        Ok(consensus.directory().confirm_upgrade()?)
    })
    .await?;
    tracing::info!("the upgrade of this node is complete, and the files of the earlier release are removed");
    Ok(Next::Never)
}

/// Asks the members, and notes what this node waits for.
async fn survey(consensus: &Consensus, cut_over: &CutOver) -> Result<Survey, NodeError> {
    let (own, standing) = (consensus.options().id, cut_over.standing());
    // The proposal may know of members that this node's old log does not.
    let newest = cut_over
        .proposal()
        .map(|(_, held)| held)
        .or_else(|| consensus.storage().state_store.snapshots().newest());
    let meta = newest.as_ref().map(snapshot_meta).transpose().map_err(StoreError::Log)?;
    let membership = meta.unwrap_or_default().last_membership;
    let members = BTreeMap::from_iter(membership.nodes().map(|(id, member)| (*id, member.clone())));
    let asked = members.iter().filter(|(id, _)| **id != own).map(async |(id, member)| {
        let answer = describe(&mut consensus.peer_clients().control(*id, member), ASK_TIMEOUT).await.ok()?;
        // An earlier release does not check that it is the one who was meant.
        (answer.storage == member.storage.to_string()).then_some((*id, answer))
    });
    let answers: BTreeMap<NodeId, DescribeResponse> = join_all(asked).await.into_iter().flatten().collect();

    let others =
        answers.iter().filter_map(|(id, answer)| Some((*id, format::decode(&answer.standing).ok()?)));
    let waiting: BTreeMap<NodeId, Standing> = others.chain([(own, standing)]).collect();
    let is_chosen = answers.values().any(has_chosen_data);
    let serving = || answers.iter().filter(|(_, answer)| serves_instead(answer, &standing));
    let wait = Wait {
        leader: serving().find_map(|(_, answer)| answer.leader),
        serving: serving().map(|(id, _)| members[id].api_address.clone()).collect(),
        missing: membership.voter_ids().filter(|id| !waiting.contains_key(id)).collect(),
        incomplete: waiting.iter().filter(|(_, node)| !node.is_complete).map(|(id, _)| *id).collect(),
        has_begun: is_chosen || waiting.values().any(|node| node.promised.is_some()),
    };
    if let Some(Progress { wait: known, .. }) = &mut *lock(&consensus.waiting().0)
        && *known != wait
    {
        tracing::warn!(leader = wait.leader, "this node {wait}");
        *known = wait;
    }
    Ok(Survey { voters: membership.get_joint_config().clone(), members, waiting, is_chosen })
}

/// Whether a member that does not wait is the better one to ask: it has a quorum, or has seen changes that this node has
/// not. This node cannot pass requests on to an earlier release, as a survivor would.
fn serves_instead(answer: &DescribeResponse, own: &Standing) -> bool {
    let is_further = answer.status.as_ref().is_some_and(|status| {
        status.applied > own.old_end.index && status.quarantine.is_empty() && status.opening_fault.is_empty()
    });
    answer.standing.is_empty() && (answer.leader.is_some() || (is_further && !answer.sees_two_histories))
}

fn has_chosen_data(answer: &DescribeResponse) -> bool {
    let is_upgraded =
        answer.status.as_ref().is_some_and(|status| status.feature_level >= FeatureLevel::FIRST.0);
    is_upgraded && answer.standing.is_empty() && !answer.cluster.is_empty()
}
