//! Starts a new history of the cluster from one surviving node, after a quorum was lost for good.
//!
//! 1. [`survey`] collects what this node's storage contains and what the other reachable members
//!    report. The resulting [`Survey`] shows who survives, who has the most complete log, what may be
//!    lost, and what forbids the recovery.
//! 2. [`Storage::append_sole_voter`] makes one survivor the only voter, by an entry in its log.
//! 3. That node becomes the leader, applies its log, and commits the command that gives the cluster a new
//!    identity ([`Consensus::recover_cluster`]).
//!
//! The node opens no port meanwhile, so no other node sees an intermediate state.

mod damaged;
mod survey;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use openraft::Membership;
use strongroom_domain::backups::recover::RecoverCluster;
use strongroom_domain::cluster::recipients::OfflineRecipients;
use strongroom_domain::dispatch::{Action, Command, Reply};
use strongroom_domain::keys::KeyringRecord;
use strongroom_domain::state::Rows;
use strongroom_domain::{audit, cluster};
use strongroom_protocol::proto::peer::{self, DescribeResponse};
use strongroom_protocol::tls::ExpectedPeer;
use strongroom_replication::disk_loss::terms::term_of_the_clock;
use strongroom_replication::network::peers::{Peers, describe_at};
use strongroom_replication::storage::{Storage, sole_voter};
use strongroom_replication::types::Member;
use strongroom_store::StoreError;
use strongroom_store::directory::DataDir;
use strongroom_store::format::{self, Payload};
use strongroom_store::log::StoredVote;
use strongroom_upgrade::CutOver;
use strongroom_upgrade::agreement::Standing;
use strongroom_values::ids::{ClusterId, LogPosition, NodeId, Timestamp};
use uuid::Uuid;

pub use self::survey::{Allowed, KnownMembership, Loss, Objection, Survey, SurveyedMember, Survivor};
use super::consensus::Consensus;
use super::consensus::decide::decide;
use super::error::NodeError;
use super::{on_own_thread, unexpected};
use crate::seal::{Keyring, NodeKey, OfflineIdentity, SealError};

/// Longest a member may take to answer before it counts as lost.
pub const ASK_TIMEOUT: Duration = Duration::from_secs(3);
/// Longest this node may take to become the leader and to apply its log.
const LEAD_TIMEOUT: Duration = Duration::from_secs(120);

/// Asks every member that `local`, or any node that answers, knows of. Set `running` if `local`
/// was reported by the running node.
pub async fn survey(node: NodeId, local: Survivor, running: bool, peers: &Peers) -> Survey {
    let mut asked: BTreeMap<NodeId, SurveyedMember> = BTreeMap::new();
    let mut members = local.membership.members.clone();
    loop {
        let remaining: Vec<_> =
            members.iter().filter(|(id, _)| **id != node && !asked.contains_key(*id)).collect();
        if remaining.is_empty() {
            return Survey { node, running, local, asked };
        }
        let answers = join_all(remaining.into_iter().map(|(id, member)| async {
            let found = ask(peers, *id, &member.peer_address).await;
            (*id, SurveyedMember { member: member.clone(), found })
        }))
        .await;
        for (id, answer) in answers {
            if let Ok(found) = &answer.found {
                for (id, member) in &found.membership.members {
                    members.entry(*id).or_insert_with(|| member.clone());
                }
            }
            asked.insert(id, answer);
        }
    }
}

/// Asks the node `id` at `address` what data it has.
///
/// # Errors
/// Explains why there is no answer.
pub async fn ask(peers: &Peers, id: NodeId, address: &str) -> Result<Survivor, String> {
    let mut client = peers.stranger(address, ExpectedPeer::Node(id));
    let described = describe_at(address, &mut client, ASK_TIMEOUT).await;
    let described = described.map_err(|status| strongroom_protocol::proto::status_text(&status))?;
    decode_survivor(described)
        .ok_or_else(|| "the node's answer cannot be read. Check that it runs a compatible release".to_owned())
}

fn decode_survivor(described: DescribeResponse) -> Option<Survivor> {
    let status = described.status?;
    let cluster = match described.cluster.as_str() {
        "" => None,
        id => Some(ClusterId(id.parse().ok()?)),
    };
    let survivor = Survivor {
        storage: described.storage.parse().ok()?,
        cluster,
        last: LogPosition { term: status.last_log_term, index: status.last_log },
        committed: status.committed,
        applied: status.applied,
        last_write: described.last_write_ms.map(Timestamp),
        leader: described.leader,
        quorum_age_ms: described.quorum_age_ms,
        unfit: (!status.quarantine.is_empty()).then_some(status.quarantine),
        can_rebuild: status.snapshot >= status.purged,
        in_doubt: !status.doubt.is_empty() || described.sees_two_histories,
        membership: decode_known_membership(described.membership.unwrap_or_default())?,
    };
    Some(with_old_log(survivor, format::decode(&described.standing).ok()))
}

fn decode_known_membership(membership: peer::KnownMembership) -> Option<KnownMembership> {
    let mut members = BTreeMap::new();
    for member in membership.members {
        let storage: Uuid = member.storage.parse().ok()?;
        members.insert(member.id, Member { peer_address: member.peer_address, storage, ..Member::default() });
    }
    let voters = membership.voters.into_iter().map(|set| set.ids.into_iter().collect()).collect();
    Some(KnownMembership { voters, members })
}

impl From<KnownMembership> for peer::KnownMembership {
    fn from(known: KnownMembership) -> Self {
        let voters = known.voters.into_iter().map(|set| peer::VoterSet { ids: set.into_iter().collect() });
        let members = known.members.into_iter().map(|(id, member)| peer::KnownMember {
            id,
            peer_address: member.peer_address,
            storage: member.storage.to_string(),
        });
        Self { voters: voters.collect(), members: members.collect() }
    }
}

fn known_membership(membership: &Membership<NodeId, Member>) -> KnownMembership {
    KnownMembership {
        voters: membership.get_joint_config().clone(),
        members: membership.nodes().map(|(id, member)| (*id, member.clone())).collect(),
    }
}

/// Describes the `opened` storage of `directory`.
///
/// # Errors
/// [`NodeError::Store`], [`NodeError::State`] if it cannot be read.
pub async fn survivor(opened: &Storage, directory: &DataDir) -> Result<Survivor, NodeError> {
    let log = opened.log.state().map_err(StoreError::Log)?;
    let cluster = cluster::cluster(&opened.state_store.view()?)?.map(|cluster| cluster.id);
    let applied = opened.state_store.applied().position;
    let waiting = CutOver::open(directory, opened)?.map(|cut_over| cut_over.standing());
    let survivor = Survivor {
        storage: directory.storage(),
        cluster,
        last: log.last.max(applied).unwrap_or_default(),
        committed: log.committed.max(applied).map_or(0, |position| position.index),
        applied: applied.map_or(0, |position| position.index),
        last_write: audit::heads(&opened.state_store.view()?).ok().map(|heads| heads.last_stamp),
        leader: None,
        quorum_age_ms: None,
        unfit: opened.quarantine.current().map(|why| why.to_string()),
        can_rebuild: opened.can_rebuild()?,
        in_doubt: opened.doubt.current().is_some() || opened.other_history.current().is_some(),
        membership: opened.last_membership().await?.as_ref().map(known_membership).unwrap_or_default(),
    };
    Ok(with_old_log(survivor, waiting))
}

/// A node that is `waiting` for an upgrade has all of its old log in its provisional state, and nothing to rebuild that from.
fn with_old_log(survivor: Survivor, waiting: Option<Standing>) -> Survivor {
    let Some(Standing { old_end, is_complete, .. }) = waiting else { return survivor };
    Survivor { last: old_end, can_rebuild: false, in_doubt: survivor.in_doubt || !is_complete, ..survivor }
}

/// Starts a new history on a restored state with an empty log: applies `commands`, and makes this node the
/// only voter. The result is saved as a snapshot and not in the log, so that a node that joins never sees
/// the old members, one of which may have had its id.
///
/// # Errors
/// [`NodeError::Refused`] if a command is refused; [`NodeError::Store`].
pub async fn begin_history(
    opened: &Storage,
    id: NodeId,
    member: Member,
    commands: &[Command],
) -> Result<(), NodeError> {
    // Salvaged keys keep their positions, and must count as older than every new key. So the term is beyond
    // any that the old cluster has reached since the backup.
    let next = opened.next_position()?;
    let first = LogPosition { term: next.term.max(term_of_the_clock()), ..next };
    let (state_store, membership) = (opened.state_store.clone(), sole_voter(id, member)?);
    let commands = commands.to_vec();
    on_own_thread(move || {
        state_store.apply(first, Payload::Membership(membership.into()))?;
        let mut rest = &commands[..];
        while !rest.is_empty() {
            let position = LogPosition { index: state_store.applied_index() + 1, ..first };
            let (decision, answers) = decide(&state_store.view()?, position, rest)?;
            rest = &rest[answers.len()..];
            let mut replies = answers.into_iter().map(|answer| answer.reply);
            if let Some(refused) = replies.find(|reply| matches!(reply, Reply::Refused(_))) {
                return Err(unexpected(refused));
            }
            state_store.apply(position, Payload::Decision(decision))?;
        }
        Ok(())
    })
    .await?;
    opened
        .log
        .save_vote(StoredVote { term: first.term, committed: false, node: id })
        .await
        .map_err(StoreError::Log)?;
    Ok(opened.reconcile().await?)
}

/// Creates the keyring of the new history, to check in advance that this is possible.
///
/// # Errors
/// As [`Consensus::recover_cluster`].
pub fn rotated_keyring(opened: &Storage, key: &NodeKey) -> Result<KeyringRecord, NodeError> {
    let view = opened.state_store.view()?;
    let record = cluster::keyring(&view)?.ok_or(NodeError::NoCluster)?;
    let keyring = Keyring::open(&record.age_file, key)?.rotated()?;
    let recipients = [vec![key.recipient()], OfflineRecipients::in_use(&view)?].concat();
    Ok(next_keyring(&keyring, &record, &recipients)?.0)
}

/// The keyring of a cluster that begins from the state in `rows`, whose `keyring` is open. If an offline
/// identity has opened that, clients trust the new cluster whatever has happened to the old one since.
pub(crate) fn restored_keyring(keyring: &Keyring, rows: &dyn Rows) -> Result<Keyring, NodeError> {
    let (mut members, departed) = (cluster::nodes(rows)?, cluster::departed(rows)?);
    members.retain(|member| departed.iter().all(|gone| gone.id != member.id));
    Ok(keyring.restored(&Vec::from_iter(members.into_iter().map(|member| member.api_address)))?)
}

/// Seals `keyring` to `recipients`, as the next generation after `record`. Returns the failures of plugins too.
///
/// A plugin that fails must not stop a recovery, so its recipient is left out of this generation. It stays a recipient:
/// the leader seals to it again when it drops the older data keys, and keeps trying until the plugin works.
pub(crate) fn next_keyring(
    keyring: &Keyring,
    record: &KeyringRecord,
    recipients: &[String],
) -> Result<(KeyringRecord, Vec<SealError>), NodeError> {
    let (age_file, failures) = keyring.seal_despite_plugins(recipients)?;
    let (generation, current_key_version) = (record.generation + 1, keyring.current_version());
    Ok((KeyringRecord { generation, current_key_version, age_file }, failures))
}

impl Consensus {
    /// The last membership in this node's log; `None` if there is none.
    pub fn known_membership(&self) -> Option<KnownMembership> {
        let metrics = self.metrics();
        let known = known_membership(metrics.membership_config.membership());
        (!known.members.is_empty()).then_some(known)
    }

    /// Waits until this node leads as the only voter and has applied all of its log.
    ///
    /// # Errors
    /// [`NodeError::Fatal`] if the node has stopped, or is not the only voter;
    /// [`NodeError::NoQuorum`] after two minutes.
    pub async fn lead_alone(&self) -> Result<(), NodeError> {
        let id = self.options().id;
        let wait = self.raft().wait(Some(LEAD_TIMEOUT));
        let caught_up = wait.metrics(
            |metrics| {
                metrics.current_leader == Some(id)
                    && metrics.last_applied.map(|applied| applied.index) >= metrics.last_log_index
            },
            "leading alone",
        );
        if caught_up.await.is_err() {
            self.running()?;
            return Err(NodeError::NoQuorum(LEAD_TIMEOUT));
        }
        match self.voters() {
            voters if voters == [id] => Ok(()),
            voters => Err(NodeError::Fatal(format!(
                "the restore expected it to be the only voting node, but the voting nodes are {voters:?}"
            ))),
        }
    }

    /// Starts the new history `cluster`. This node must be the only voter. A second call changes nothing. With an `offline`
    /// identity, clients trust the new cluster whatever CA they have learned since. Returns warnings for the operator.
    ///
    /// # Errors
    /// As [`Consensus::propose`]; [`NodeError::Keyring`] if the keyring is not sealed to this node or has no
    /// space for another data key; [`NodeError::Refused`].
    pub async fn recover_cluster(
        &self,
        cluster: ClusterId,
        offline: Option<&OfflineIdentity>,
        revoked: &[String],
    ) -> Result<Vec<String>, NodeError> {
        if self.cluster()?.ok_or(NodeError::NoCluster)?.id == cluster {
            return Ok(Vec::new());
        }
        let view = self.view()?;
        let record = cluster::keyring(&view)?.ok_or(NodeError::NoCluster)?;
        let opened = match offline {
            Some(identity) => Arc::new(Keyring::open(&record.age_file, identity)?),
            None => self.keyring_in(&view)?,
        };
        let restored = restored_keyring(&opened, &view)?;
        let recipients = [vec![self.recipient()], OfflineRecipients::in_use(&view)?].concat();

        drop(view);
        let (keyring, left_out) = next_keyring(&restored, &record, &recipients)?;
        let left_out = left_out.iter().map(|why| {
            format!(
                "one of the disaster recovery keys cannot decrypt new backups until its plugin works on \
                 this node: {why}"
            )
        });
        let warnings = left_out.chain(opened.root_warning()).collect();
        let survivor = self.options().id;
        let action =
            Action::RecoverCluster(RecoverCluster { cluster, revoked: revoked.to_vec(), survivor, keyring });
        match self.propose(&self.own_command(action)).await?.reply {
            Reply::Done => Ok(warnings),
            other => Err(unexpected(other)),
        }
    }
}
