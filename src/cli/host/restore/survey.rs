//! What a restore in place has found out about the members, and what it may lose.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;
use strongroom_node::raft::recovery::{Loss, Survey, Survivor};
use strongroom_node::server::recover::RecoveryPlan;
use strongroom_values::ids::{ClusterId, NodeId};

use crate::output::{cell, table};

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
    use strongroom_node::raft::Member;
    use strongroom_node::raft::recovery::{Allowed, KnownMembership, SurveyedMember};
    use strongroom_store::recovery::RecoveryNote;
    use strongroom_values::ids::LogPosition;
    use uuid::Uuid;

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
            last_write: Some(strongroom_values::ids::Timestamp(1_700_000_000_000)),
            leader: None,
            quorum_age_ms: Some(61_000),
            unfit: None,
            can_rebuild: true,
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
            format!("{}\n{:#}\n", report.findings(), serde_json::to_value(&report).unwrap())
        });
        assert_eq!(printed.concat(), include_str!("survey.txt"));
    }
}
