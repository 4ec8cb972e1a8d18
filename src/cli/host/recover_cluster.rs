//! The survey of a restore from the node's own data, and the older command `recover-cluster`.

use std::collections::{BTreeMap, BTreeSet};

use clap::{ArgGroup, Args};
use serde::Serialize;
use serde_json::json;
use strongroom_config::Config;
use strongroom_domain::values::ids::{ClusterId, NodeId};
use strongroom_node::raft::recovery::{Allowed, Loss, Survey, Survivor};
use strongroom_node::server::ServerError;
use strongroom_node::server::recover::{self, RecoverError, RecoveredCluster, RecoveryOrder, RecoveryPlan};
use strongroom_store::StoreError;
use uuid::Uuid;

use super::handover::Handover;
use super::node_config::NodeConfig;
use super::salvage::{KEEP_OLD_DISKS, SALVAGE_OLD_DISKS, START_OLD_NODES};
use super::server::stop_signals;
use crate::cli::output::{cell, table};
use crate::cli::{Exit, Failure, Printer};

/// An older form of `strongroom restore`, for the data of this node. It neither stops nor starts the node.
#[derive(Debug, Args)]
#[command(hide = true)]
#[command(group = ArgGroup::new("mode").args(["dry_run", "apply"]).required(true))]
pub(in crate::cli) struct RecoverClusterCommand {
    /// Show the survivors, the one with most of the log, and what may be lost. The node may be running. If it
    /// is not, its storage is opened as at a start: committed entries are applied, but no entry, vote or
    /// member changes. If its log is damaged, it is only read.
    #[arg(long, alias = "plan")]
    dry_run: bool,
    /// Start the new cluster; the node must be stopped.
    #[arg(long)]
    apply: bool,
    #[command(flatten)]
    node: NodeConfig,
    /// The ID of the node's cluster, as --dry-run shows it.
    #[arg(long, value_name = "CLUSTER_ID", requires = "apply")]
    confirm: Option<Uuid>,
    #[command(flatten)]
    risks: Risks,
}

/// The risks that the operator accepts in a restore from the node's own data.
#[derive(Debug, Args)]
pub(super) struct Risks {
    /// Use this node's data although the survivor NODE has more of the log: its additional entries are lost.
    /// May be repeated. With the ID of this node: proceed although its log is damaged, and lose the entries
    /// behind the damage.
    #[arg(long, value_name = "NODE")]
    allow_losing_entries_of: Vec<NodeId>,
    /// Use this node's data although it is a learner: only if no voter survives.
    #[arg(long)]
    from_learner: bool,
}

impl Risks {
    pub(super) fn allowed(&self) -> Allowed {
        let losing_entries_of = self.allow_losing_entries_of.iter().copied().collect();
        Allowed { losing_entries_of, from_learner: self.from_learner }
    }
}

/// Loads the configuration of a node whose data is about to be opened, and may be damaged.
pub(super) fn load_to_recover(
    node: &NodeConfig,
    printer: Printer,
) -> Result<(Config, Option<Handover>), Failure> {
    match node.load_unchecked() {
        // The checks of a start would refuse this directory.
        Ok(config) if recover::lacks_identity(&config) => {
            let handover = Handover::prepare(&config.data_dir, printer);
            Ok((config, handover))
        }
        _ => node.load_to_write(printer),
    }
}

impl RecoverClusterCommand {
    pub(super) async fn run(self, printer: Printer) -> Result<(), Failure> {
        let (config, _handover) = load_to_recover(&self.node, printer)?;
        let allowed = self.risks.allowed();
        if self.dry_run {
            // The first Ctrl-C is ignored: the trial is short, and its files are handed over only after it has closed them.
            let stop = stop_signals()?.now;
            let plan = stop.run_until_cancelled(recover::plan(&config, &allowed)).await;
            let plan = plan
                .ok_or_else(|| Failure::failed("the dry run was interrupted. The cluster was not changed"))?;
            return self.show(&plan.map_err(failure_of)?, printer);
        }
        let request = RecoveryOrder { allowed, confirmed: self.confirm.map(ClusterId) };
        match recover::recover_with(&config, &request, None).await {
            Ok((recovered, remarks)) => {
                remarks.warnings.iter().for_each(|warning| printer.note(&format!("warning: {warning}")));
                self.done(&recovered, &config, printer)
            }
            Err(RecoverError::Server(error)) => Err(failure_of(error)),
            Err(error @ RecoverError::Refused(_)) => Err(Failure::new(Exit::Conflict, error.to_string())
                .with_hint("`strongroom restore --dry-run` shows what was found")),
            Err(RecoverError::Unconfirmed { plan, cluster }) => {
                self.show(&plan, printer)?;
                let message = match self.confirm {
                    None => "starting a new cluster cannot be undone, so it needs --confirm. Nothing was \
                        changed"
                        .to_owned(),
                    Some(_) => format!(
                        "--confirm does not match this node's cluster ID, which is {cluster}. Nothing was \
                         changed"
                    ),
                };
                Err(Failure::new(Exit::Invalid, message)
                    .with_hint(format!("to continue, give --confirm {cluster}")))
            }
        }
    }

    fn show(&self, plan: &RecoveryPlan, printer: Printer) -> Result<(), Failure> {
        let report = PlanReport::of(plan);
        printer.result(&report, || report.text())
    }

    fn done(&self, recovered: &RecoveredCluster, config: &Config, printer: Printer) -> Result<(), Failure> {
        let RecoveredCluster { survivor, lost, previous, cluster, unread } = recovered;
        unread.iter().for_each(|what| printer.note(&format!("warning: could not be read: {what}")));
        let next = self.next_steps(config);
        let document = json!({
            "cluster": cluster,
            "previous": previous,
            "survivor": survivor,
            "lost": lost,
            "next": next,
        });
        printer.result(&document, || {
            let steps = next.iter().zip(1..).map(|(step, n)| format!("  {n}. {step}"));
            format!(
                "node {survivor} of cluster {previous} continues as cluster {cluster}\nnext:\n{}",
                steps.collect::<Vec<_>>().join("\n")
            )
        })
    }

    fn next_steps(&self, config: &Config) -> Vec<String> {
        let add_nodes = match config.tls.is_from_cluster() {
            true => [
                "strongroom member invite --nodes 2, with --as-node if you have no profile",
                "strongroom join TOKEN, on each new host",
            ],
            false => [
                "on each new host: a node id that was never used, an empty data directory, a certificate for that id",
                "strongroom member add HOST:PORT, until `strongroom status` tolerates a failure again",
            ],
        };
        let rest = add_nodes.into_iter().chain([START_OLD_NODES, SALVAGE_OLD_DISKS, KEEP_OLD_DISKS]);
        [self.node.start_command()].into_iter().chain(rest.map(str::to_owned)).collect()
    }
}

pub(super) fn failure_of(error: ServerError) -> Failure {
    match error {
        ServerError::Store(StoreError::Locked(_)) => {
            Failure::from(error).with_hint("stop the node on this host first")
        }
        ServerError::Store(StoreError::Log(_) | StoreError::Unrecoverable { .. }) => Failure::from(error)
            .with_hint(
                "run the recovery on another surviving node, or restore a backup. Keep this disk, because \
                 `strongroom salvage` and `strongroom key show` can still read keys from it",
            ),
        error => error.into(),
    }
}

/// The findings for output. Scripts rely on the names.
#[derive(Serialize)]
pub(super) struct PlanReport<'a> {
    pub(super) cluster: Option<ClusterId>,
    node: NodeId,
    running: bool,
    /// The new cluster, if it was begun and is not complete.
    begun: Option<ClusterId>,
    members: Vec<MemberReport<'a>>,
    voters: BTreeSet<NodeId>,
    quorum: usize,
    survivors: Vec<NodeId>,
    /// The node with most of the log.
    most: NodeId,
    may_lose_after: Option<u64>,
    /// What may be lost if this node starts the new cluster.
    pub(super) loss: String,
    /// The entries that are kept although no survivor knows whether they are committed.
    kept_uncertain: Option<String>,
    objections: Vec<String>,
    /// What cannot be read of this node's data.
    unread: &'a [String],
}

/// A member in the findings, with its answer if it gave one.
#[derive(Serialize)]
struct MemberReport<'a> {
    id: NodeId,
    voter: bool,
    peer: Option<&'a str>,
    reachable: bool,
    survives: bool,
    cluster: Option<ClusterId>,
    last_log_term: Option<u64>,
    last_log: Option<u64>,
    committed: Option<u64>,
    applied: Option<u64>,
    leader: Option<NodeId>,
    quorum_age_ms: Option<u64>,
    /// What the other fields do not say.
    remark: String,
}

impl<'a> PlanReport<'a> {
    pub(super) fn of(plan: &'a RecoveryPlan) -> Self {
        let RecoveryPlan { survey, objections, begun, unread } = plan;
        let (survivors, voters) = (survey.survivors(), survey.voters());
        let left = survivors.keys().filter(|id| voters.contains(id)).count();
        let known = format!("{left} of {} voters survive", voters.len());
        let (may_lose_after, loss) = match survey.loss(survey.node) {
            Loss::Nothing => (None, format!("no acknowledged change is lost, because {known}")),
            Loss::After(index) => {
                let time =
                    survey.local.last_write.map_or("this node's last entry".to_owned(), |at| at.to_string());
                (
                    Some(index),
                    format!(
                        "keys escrowed after {time} (log index {index}) may be lost, because only {known}"
                    ),
                )
            }
        };
        let Survivor { last, committed, .. } = &survey.local;
        let kept_uncertain = (last.index > *committed).then(|| {
            format!(
                "entries {} to {} of this node may or may not have been acknowledged: they are kept",
                committed + 1,
                last.index
            )
        });
        Self {
            cluster: begun.as_ref().map(|note| note.previous).or(survey.local.cluster),
            node: survey.node,
            running: survey.running,
            begun: begun.as_ref().map(|note| note.cluster),
            members: members(survey),
            quorum: survey.quorum(),
            survivors: survivors.into_keys().collect(),
            voters,
            most: survey.most(),
            may_lose_after,
            loss,
            kept_uncertain,
            objections: objections.iter().map(ToString::to_string).collect(),
            unread,
        }
    }

    fn text(&self) -> String {
        let verdict = match (self.begun.and(self.cluster), self.objections.is_empty()) {
            (Some(previous), _) => {
                format!("next: run the same command with --apply and --confirm {previous}")
            }
            (None, true) => "this node can be recovered with --apply".to_owned(),
            (None, false) => {
                format!("--apply on this node would be refused:\n  - {}", self.objections.join("\n  - "))
            }
        };
        format!("{}\n{verdict}", self.findings())
    }

    /// The survivors and what may be lost, for a person.
    pub(super) fn findings(&self) -> String {
        if let Some(begun) = self.begun {
            return format!(
                "the recovery as new cluster {begun} was started on this node and is not complete"
            );
        }
        let cluster = self.cluster.map_or_else(|| "no cluster".to_owned(), |id| format!("cluster {id}"));
        let mut lines = vec![
            format!("{cluster}, as seen by node {}\n\n{}\n", self.node, members_text(&self.members)),
            format!("most complete log: node {}", self.most),
            self.loss.clone(),
        ];
        lines.extend(self.kept_uncertain.iter().map(|entries| format!("what is kept: {entries}")));
        lines.extend(self.unread.iter().map(|what| format!("not read: {what}")));
        lines.push(
            "nodes that do not answer are treated as permanently lost: if one of them can be repaired, \
             start it instead"
                .to_owned(),
        );
        lines.join("\n")
    }
}

/// The members in the order of their ids.
fn members(survey: &Survey) -> Vec<MemberReport<'_>> {
    let (survivors, voters) = (survey.survivors(), survey.voters());
    let own = survey.local.membership.members.get(&survey.node);
    let others = survey.asked.iter().map(|(id, asked)| (*id, (Some(&asked.member), asked.found.as_ref())));
    let all: BTreeMap<_, _> = others.chain([(survey.node, (own, Ok(&survey.local)))]).collect();
    let reports = all.into_iter().map(|(id, (member, found))| {
        let it = found.ok();
        let survives = survivors.contains_key(&id);
        let remark = match found {
            Err(why) => why.clone(),
            Ok(Survivor { unfit: Some(why), .. }) if survives => format!("out of service: {why}"),
            Ok(_) if id == survey.node && survey.running => "this node, running".to_owned(),
            Ok(_) if id == survey.node => "this node".to_owned(),
            Ok(it) if it.cluster != survey.local.cluster => match it.cluster {
                Some(other) => format!("belongs to cluster {other}"),
                None => "belongs to no cluster".to_owned(),
            },
            Ok(_) if !survives => "its disk was replaced".to_owned(),
            Ok(_) => String::new(),
        };
        MemberReport {
            id,
            voter: voters.contains(&id),
            peer: member.map(|member| member.peer_address.as_str()),
            reachable: it.is_some(),
            survives,
            cluster: it.and_then(|it| it.cluster),
            last_log_term: it.map(|it| it.last.term),
            last_log: it.map(|it| it.last.index),
            committed: it.map(|it| it.committed),
            applied: it.map(|it| it.applied),
            leader: it.and_then(|it| it.leader),
            quorum_age_ms: it.and_then(|it| it.quorum_age_ms),
            remark,
        }
    });
    reports.collect()
}

fn members_text(members: &[MemberReport<'_>]) -> String {
    let rows = members.iter().map(|member| {
        vec![
            member.id.to_string(),
            if member.voter { "yes" } else { "no" }.to_owned(),
            cell(member.last_log_term),
            cell(member.last_log),
            cell(member.committed),
            cell(member.leader),
            cell(member.quorum_age_ms.map(|age| format!("{} s", age / 1_000))),
            member.remark.clone(),
        ]
    });
    table(
        &["NODE", "VOTES", "TERM", "LAST", "COMMITTED", "LEADER", "QUORUM SEEN", "REMARK"],
        &[0, 2, 3, 4, 5, 6],
        rows.collect(),
    )
}

#[cfg(test)]
mod tests {
    use strongroom_domain::state::LogPosition;
    use strongroom_node::raft::recovery::{KnownMembership, SurveyedMember};
    use strongroom_node::raft::types::Member;
    use strongroom_store::recovery::RecoveryNote;

    use super::*;

    /// Scripts rely on the names, formats and `null`s of the JSON.
    #[test]
    fn a_plan_is_printed_as_ever() {
        let member = |id| Member { peer_address: format!("node-{id}:7421"), ..Member::default() };
        let known = KnownMembership {
            voters: vec![(1..=3).collect()],
            members: (1..=4).map(|id| (id, member(id))).collect(),
        };
        let local = Survivor {
            storage: Uuid::nil(),
            cluster: Some(ClusterId(Uuid::nil())),
            last: LogPosition { term: 3, index: 9 },
            committed: 7,
            applied: 6,
            last_write: Some(strongroom_domain::values::ids::Timestamp(1_700_000_000_000)),
            leader: None,
            quorum_age_ms: Some(61_000),
            unfit: None,
            in_doubt: false,
            membership: known,
        };
        let last = LogPosition { term: 4, index: 10 };
        let ahead = Survivor { last, leader: Some(4), quorum_age_ms: None, ..local.clone() };
        let other_disk = Survivor { storage: Uuid::max(), ..local.clone() };
        let found = [(2, Ok(ahead)), (3, Err("connection refused".to_owned())), (4, Ok(other_disk))];
        let asked = found.map(|(id, found)| (id, SurveyedMember { member: member(id), found })).into();
        let survey = Survey { node: 1, running: true, local, asked };
        let objections = survey.objections(&Allowed::default(), 0);
        let (previous, cluster) = (ClusterId(Uuid::nil()), ClusterId(Uuid::max()));
        let note = RecoveryNote { previous, cluster, position: last, lost: vec![2] };
        let printed = [None, Some(note)].map(|begun| {
            let plan = RecoveryPlan {
                survey: survey.clone(),
                objections: objections.clone(),
                begun,
                unread: Vec::new(),
            };
            let report = PlanReport::of(&plan);
            format!("{}\n{:#}\n", report.text(), serde_json::to_value(&report).unwrap())
        });
        assert_eq!(printed.concat(), include_str!("recover_cluster.txt"));
    }
}
