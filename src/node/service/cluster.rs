//! The operations on the cluster: status, rotation of the data key, membership changes.

use std::time::Duration;

use futures_util::future::join_all;
use strongroom_domain::audit;
use strongroom_domain::callers::Operation;
use strongroom_domain::state::features::FeatureLevel;
use strongroom_protocol::proto::peer::DescribeResponse;
use strongroom_protocol::proto::{
    ClusterOrigin, FailingDuty, LocateMemberRequest, LocateMemberResponse, MemberProgress, MembershipChange,
    NodeStatus, OriginRequest, RotateKeyringRequest, RotateKeyringResponse, StatusRequest, StatusResponse,
    WarningStep,
};
use strongroom_replication::network::peers::{describe, process};
use strongroom_replication::types::Member;
use strongroom_store::format;
use strongroom_values::ids::{NodeId, Role, Timestamp};

use super::authz::Caller;
use super::remedy::{Concern, INVITE_EMERGENCY_DESK, Remedy, RemedyStep, TWO_HISTORIES};
use super::serving::ResponseStream;
use super::sessions::OtherServer;
use super::{Service, ServiceError, failing, health, now, places, settings, wire};
use crate::raft::RotationOrder;
use crate::raft::admission::clock_skew::is_credible;
use crate::raft::admission::feature_level::held_back;
use crate::raft::consensus::AuthorityChange;

/// Longest a member may take to answer before it is listed as unreachable.
const DESCRIBE_TIMEOUT: Duration = Duration::from_secs(1);
/// What the upgraded cluster says of a node that still runs release 0.4.0 or earlier.
const LEFT_BEHIND: &str = "still runs the earlier release, so it gets no changes, and shows keys by access rights \
                           that may have ended. Upgrade or stop it now";

impl Service {
    /// Returns the status of the cluster. Of its nodes, an end user learns only what a client needs: which one leads, and
    /// the address and the zone of each.
    pub async fn status(
        &self,
        caller: &Caller,
        _request: StatusRequest,
    ) -> Result<StatusResponse, ServiceError> {
        let (status, concerns) = self.whole_status(caller).await?;
        if caller.identity.role != Role::SelfService {
            let for_caller =
                |step: RemedyStep| if caller.identity.role == Role::Node { step.for_root() } else { step };
            let steps = concerns.into_iter().flat_map(|Concern { warning, steps }| {
                let step = move |RemedyStep { advice, command }| WarningStep {
                    warning: warning.clone(),
                    advice,
                    command,
                };
                steps.into_iter().map(for_caller).map(step)
            });
            let steps = steps.collect();
            let (mut advice, wave) = (self.control_advice(caller).await, self.wave(caller).await);
            advice.extend_from_slice(&status.advice);
            // As a warning, it would change the health of released clusters.
            let lack = self.lack_of_emergency_desk(caller, self.sessions.needs(OtherServer::Provider)).await;
            let invite =
                for_caller(RemedyStep { advice: String::new(), command: INVITE_EMERGENCY_DESK.to_owned() });
            advice.extend(lack.map(|lack| format!("{}: run `{}`", lack.warning, invite.command)));
            return Ok(StatusResponse { steps, advice, wave, ..status });
        }
        let endpoint = |node: &NodeStatus| NodeStatus {
            id: node.id,
            zone: node.zone.clone(),
            api_address: node.api_address.clone(),
            ..NodeStatus::default()
        };
        let (leader, nodes) = (status.leader, status.nodes.iter().map(endpoint).collect());
        Ok(StatusResponse { leader, nodes, ..without_nodes(status) })
    }

    /// Tells this node where another member runs now. Root on its host may do that too: the address is only a hint,
    /// and every endpoint of the operator's profile may be gone.
    pub(crate) async fn locate_member(
        &self,
        caller: &Caller,
        request: LocateMemberRequest,
    ) -> Result<LocateMemberResponse, ServiceError> {
        if caller.identity.role == Role::Node {
            self.authorize_self(caller)?;
        } else {
            self.authorize(caller, Operation::ChangeMembership)?;
        }
        wire::check_address(&request.peer_address)?;
        Ok(LocateMemberResponse { node: self.node.membership.locate(&request.peer_address).await? })
    }

    /// Returns the id of the cluster and its predecessors.
    pub async fn origin(
        &self,
        caller: &Caller,
        request: OriginRequest,
    ) -> Result<ClusterOrigin, ServiceError> {
        self.authorize(caller, Operation::Status)?;
        if !request.knows_pauses {
            self.node.check_is_not_paused()?;
        }
        let mut origin = self.node.standing()?.map(ClusterOrigin::from).unwrap_or_default();
        if origin.has_quorum {
            let members = self.node.members().into_iter();
            let present =
                members.filter(|(id, _)| *id == self.node_id() || self.node.round_trips().is_present(*id));
            origin.present_endpoints = present.map(|(_, (member, _))| member.api_address).collect();
        }
        Ok(origin)
    }

    /// Replaces the data key.
    pub async fn rotate_keyring(
        &self,
        caller: &Caller,
        request: RotateKeyringRequest,
    ) -> Result<RotateKeyringResponse, ServiceError> {
        self.authorize(caller, Operation::RotateKeyring)?;
        let Caller { identity: by, source, .. } = caller.clone();
        let ca = match request {
            RotateKeyringRequest { replaces_roots: true, .. } => AuthorityChange::Roots,
            RotateKeyringRequest { keeps_authority: true, .. } => AuthorityChange::None,
            _ => AuthorityChange::Authority,
        };
        let request = wire::request_id(&request.request_id)?;
        let order = RotationOrder { request, by: by.clone(), source };
        let key_version = self.node.maintenance.resealing.rotate_data_key(order, ca).await?;
        tracing::info!(%by, key_version, "the data key is rotated");
        Ok(RotateKeyringResponse { key_version })
    }

    /// Starts a membership change, and streams its progress.
    pub async fn change_membership(
        &self,
        caller: &Caller,
        request: MembershipChange,
    ) -> Result<ResponseStream<MemberProgress>, ServiceError> {
        self.authorize(caller, Operation::ChangeMembership)?;
        self.request_membership_change(request, caller.clone(), async { Ok(()) })
    }

    /// The status of the cluster, what to do about each of its warnings, and advice whose sentences have their commands
    /// in them. An end user learns only whether the cluster works.
    ///
    /// # Errors
    /// As [`Service::authorize`].
    pub async fn status_with_concerns(
        &self,
        caller: &Caller,
        _request: StatusRequest,
    ) -> Result<(StatusResponse, Vec<Concern>, Vec<String>), ServiceError> {
        let (status, concerns) = self.whole_status(caller).await?;
        if caller.identity.role == Role::SelfService {
            return Ok((without_nodes(status), Vec::new(), Vec::new()));
        }
        let advice = [self.control_advice(caller).await, status.advice.clone()].concat();
        Ok((status, concerns, advice))
    }

    async fn whole_status(&self, caller: &Caller) -> Result<(StatusResponse, Vec<Concern>), ServiceError> {
        self.authorize(caller, Operation::Status)?;
        let cluster = self.node.cluster()?;
        let vitals = self.node.vitals();
        let mut members = self.node.members();
        if members.is_empty() {
            // Not added to a cluster yet: only this node can be listed.
            let options = self.node.options();
            members.insert(options.id, (options.member.clone(), false));
        }
        let answers = self.ask_all_to_describe(members.keys().copied().collect()).await;
        let listed = members.iter().zip(&answers);
        let nodes: Vec<_> = listed
            .map(|((id, (member, voter)), answer)| self.node_status(*id, member, *voter, answer.as_ref()))
            .collect();
        let round_trips = places::round_trips(&nodes, &answers);
        let feature_level = self.node.feature_level()?;
        let (backup, failed_drills) = self.backup_status()?;
        let held =
            feature_level_warnings(feature_level, &nodes).into_iter().map(|held| Remedy::Upgrade.of(held));
        let mut concerns: Vec<_> =
            held.chain(failed_drills.into_iter().map(|failed| Remedy::Drill.of(failed))).collect();
        if answers.iter().flatten().any(|answer| answer.sees_two_histories) {
            concerns.push(Remedy::TwoHistories.of(TWO_HISTORIES.to_owned()));
        }
        concerns.extend(places::address_faults(&nodes, &answers, vitals.leader.is_some()));
        concerns.extend(places::distance_fault(&round_trips, self.node.options()));
        concerns.extend(self.receiver_concerns()?);
        // The health must not depend on the node that is asked.
        let summaries = settings::summaries(&answers);
        let has_directory =
            self.sessions.needs(OtherServer::Directory) || settings::any_has_directory(&summaries);
        concerns.extend(self.lack_of_emergency_desk(caller, has_directory).await);
        concerns.extend(self.lack_of_reveal_limit(caller).await);
        concerns.extend(self.node.succession().pause().map(|pause| Remedy::Paused.of(pause.to_string())));
        concerns.extend(super::keyring::plugin_concerns(&nodes));
        for node in &nodes {
            let concern = |fault| Remedy::Revocation.of(format!("on node {}, {fault}", node.id));
            concerns.extend(node.revocation_faults.iter().map(concern));
            let concern = |fault| Remedy::Receiver.of(format!("node {} {fault}", node.id));
            concerns.extend(node.receiver_faults.iter().map(concern));
        }
        let failing_duties: Vec<_> =
            answers.iter().flatten().flat_map(|answer| answer.failing_duties.clone()).collect();
        concerns.extend(failing::faults(&failing_duties));
        let mut status = StatusResponse {
            cluster: cluster.as_ref().map(|cluster| cluster.id.to_string()).unwrap_or_default(),
            cluster_name: self.tls.identity().cluster.to_string(),
            leader: self.node.waiting().current().map_or(vitals.leader, |wait| wait.leader),
            term: vitals.term,
            nodes,
            failure_tolerance: self.node.failure_tolerance(),
            answered_by: self.node.options().id,
            feature_level: feature_level.0,
            warnings: concerns.iter().map(|concern| concern.warning.clone()).collect(),
            backup,
            keyring: wire::keyring_status(&self.node.view()?)?,
            ..StatusResponse::default()
        };
        concerns.extend(health::judge(&mut status, &self.node.voters_last_seen_full(), now().0 / 1_000));
        let uses_cluster_ca = self.own.file.is_some();
        let advice = match caller.identity.role {
            Role::Agent | Role::SelfService => Vec::new(),
            _ => {
                let notices = self.time_advice().into_iter().chain(self.suspension_advice());
                settings::advice(&summaries).into_iter().chain(notices).collect()
            }
        };
        let status = StatusResponse { round_trips, failing_duties, advice, ..status };
        Ok((status, concerns.into_iter().map(|fault| fault.concern(uses_cluster_ca)).collect()))
    }

    fn last_stamp(&self) -> Option<Timestamp> {
        Some(audit::heads(&self.node.view().ok()?).ok()?.last_stamp)
    }

    /// Says so if cluster time stands still, because a clock was ahead.
    fn time_advice(&self) -> Option<String> {
        let stamp = self.last_stamp()?;
        let stands_still = !is_credible(stamp, now()) && self.node.clock_fault().is_none();
        stands_still.then(|| {
            format!(
                "a node's clock was ahead, so the cluster's time is frozen until {}, and rate limits and \
                 approvals last longer than usual. Check the clock of each node with `timedatectl`",
                stamp.minute()
            )
        })
    }

    /// This node's own status.
    pub(crate) fn describe_self(&self) -> Result<DescribeResponse, ServiceError> {
        let (options, vitals) = (self.node.options(), self.node.vitals());
        // `None` if the node has just started or its disk does not answer; shown as zeros.
        let usage = self.node.maintenance.disk_usage.last();
        let state = usage.map(|usage| usage.machine);
        let journal = self.node.maintenance.degraded_reveals.journal_stats();
        let (opening, salvage) =
            (self.node.maintenance.key_check.report(), self.node.maintenance.salvage.report());
        let status = NodeStatus {
            id: options.id,
            role: vitals.role.to_owned(),
            zone: options.member.zone.clone(),
            api_address: options.member.api_address.clone(),
            peer_address: options.member.peer_address.clone(),
            applied: vitals.digest.index,
            committed: vitals.committed,
            last_log: vitals.last_log,
            digest: vitals.digest.value.to_string(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            purged: vitals.purged,
            snapshot: vitals.snapshot,
            certificate_not_before: self.tls.not_before(),
            certificate_expires_at: self.tls.expires_at(),
            last_log_term: vitals.last_log_term,
            agreement: self.node.maintenance.divergence.agreement().to_string(),
            doubt: self.node.shortfall().map(|lack| lack.to_string()).unwrap_or_default(),
            states_set_aside: u32::try_from(salvage.states).unwrap_or(u32::MAX),
            keys_set_aside: salvage.left,
            quarantine: self.node.held_log().map(|held| held.to_string()).unwrap_or_default(),
            feature_level: options.feature_level.0,
            draining: self.is_draining(),
            frozen: self.backups.is_frozen(),
            backup_fault: self.backups.fault().unwrap_or_default(),
            plain_identity: self.plain_identity.as_ref().is_some_and(|file| file.exists()),
            disk_free_bytes: usage.map_or(0, |usage| usage.space.free),
            disk_size_bytes: usage.map_or(0, |usage| usage.space.size),
            disk_used_bytes: usage.map_or(0, |usage| usage.disk_bytes()),
            overlay_bytes: state.map_or(0, |state| state.overlay_bytes as u64),
            overlay_max_bytes: state.map_or(0, |state| state.overlay_max_bytes as u64),
            journal_own: journal.own as u64,
            journal_told: journal.told as u64,
            journal_oldest_age_ms: journal.oldest.map(|at| now().0.saturating_sub(at.0)),
            journal_fault: journal.fault,
            journal_begun_anew: journal.begun_anew,
            keys_not_opened: opening.unopened,
            not_opened: opening.named.iter().map(ToString::to_string).collect(),
            missing_plugins: self.missing_plugins(),
            revocation_faults: self.lists.faults(),
            receiver_faults: self.notifier.faults(&self.node).unwrap_or_default(),
            opening_fault: opening.fault,
            opened_all_at_ms: opening.complete.map(|pass| pass.at.0),
            keys_opened: opening.complete.map_or(0, |pass| pass.opened),
            strays: self.node.strays().current(),
            upgrade_wait: self.node.waiting().current().map(|wait| wait.to_string()).unwrap_or_default(),
            clock_ahead_ms: self.node.clock_skew().0,
            clock_fault: self.node.clock_fault().map(|skew| skew.to_string()).unwrap_or_default(),
            ..NodeStatus::default()
        };
        Ok(DescribeResponse {
            status: Some(status),
            storage: options.member.storage.to_string(),
            recipient: self.node.recipient(),
            cluster: self.node.cluster()?.map(|cluster| cluster.id.to_string()).unwrap_or_default(),
            term: vitals.term,
            leader: vitals.leader,
            quorum_age_ms: self.node.freshness().quorum_age.map(wire::millis),
            origin: self.node.standing()?.map(Into::into),
            paused_for: self.node.succession().addresses(),
            process: process().to_owned(),
            membership: self.node.known_membership().map(Into::into),
            round_trips_ms: self
                .node
                .round_trips()
                .shortest()
                .into_iter()
                .map(|(id, time)| (id, wire::millis(time)))
                .collect(),
            objections: self.node.membership.objections().collect(),
            failing_duties: self.failing_duties(),
            settings: Some(self.settings.as_ref().clone()),
            last_write_ms: self.last_stamp().map(|stamp| stamp.0),
            sees_two_histories: self.node.maintenance.divergence.sees_two_histories(),
            standing: self
                .node
                .waiting()
                .standing()
                .map(|own| format::encode(&own).into())
                .unwrap_or_default(),
        })
    }

    fn failing_duties(&self) -> Vec<FailingDuty> {
        let failing = self.node.duties().status().into_iter().filter_map(|duty| {
            let (since_ms, error) = (duty.failing_since?.0, duty.last_error?);
            Some(FailingDuty { node: self.node_id(), name: duty.name, error, since_ms })
        });
        failing.collect()
    }

    fn node_status(
        &self,
        id: NodeId,
        member: &Member,
        voter: bool,
        described: Option<&DescribeResponse>,
    ) -> NodeStatus {
        let unreachable = NodeStatus { role: "unreachable".to_owned(), ..NodeStatus::default() };
        let reachable = described.is_some();
        let about = described.and_then(|described| described.status.clone()).unwrap_or(unreachable);
        let is_left_behind =
            reachable && about.feature_level < FeatureLevel::FIRST.0 && !self.node.waiting().holds();
        NodeStatus {
            id,
            upgrade_wait: if is_left_behind { LEFT_BEHIND.to_owned() } else { about.upgrade_wait },
            zone: member.zone.clone(),
            api_address: member.api_address.clone(),
            peer_address: member.peer_address.clone(),
            voter,
            reachable,
            last_contact_ms: self.last_contact_ms(id),
            stuck_ms: self.node.maintenance.divergence.stuck(id).map(wire::millis),
            ..about
        }
    }

    /// The time since this node last heard from another: an answer, a call, or at the leader an
    /// acknowledgement. Zero for this node itself.
    fn last_contact_ms(&self, id: NodeId) -> Option<u64> {
        if id == self.node.options().id {
            return Some(0);
        }
        self.node.peers().into_iter().find(|peer| peer.id == id)?.last_contact.map(wire::millis)
    }

    /// The answer of each of these members, in their order.
    pub(super) async fn ask_all_to_describe(&self, ids: Vec<NodeId>) -> Vec<Option<DescribeResponse>> {
        join_all(ids.into_iter().map(|id| self.ask_to_describe(id))).await
    }

    async fn ask_to_describe(&self, id: NodeId) -> Option<DescribeResponse> {
        if id == self.node.options().id {
            return self.describe_self().ok();
        }
        let mut client = self.node.member_client(id)?;
        let described = describe(&mut client, DESCRIBE_TIMEOUT).await.ok()?;
        self.node.heard_from(id);
        Some(described)
    }
}

/// The status without anything that names a node. The tolerance counts the voters that are away, since the reader cannot.
fn without_nodes(status: StatusResponse) -> StatusResponse {
    let away = status.nodes.iter().filter(|node| node.voter && !node.reachable);
    let failure_tolerance = away.fold(status.failure_tolerance, |left, _| left.saturating_sub(1));
    StatusResponse {
        failure_tolerance,
        cluster: status.cluster,
        cluster_name: status.cluster_name,
        term: status.term,
        answered_by: status.answered_by,
        feature_level: status.feature_level,
        health: status.health,
        keyring: status.keyring,
        ..StatusResponse::default()
    }
}

/// The members that keep the feature level from rising, although others run a newer release.
fn feature_level_warnings(level: FeatureLevel, nodes: &[NodeStatus]) -> Vec<String> {
    let supports = |node: &NodeStatus| node.reachable.then_some(FeatureLevel(node.feature_level));
    let members: Vec<_> = nodes.iter().map(|node| (node.id, supports(node))).collect();
    let holding = held_back(level, &members);
    holding
        .iter()
        .map(|held| {
            format!("the upgrade is not complete, so new features are off (feature level {level}): {held}")
        })
        .collect()
}
