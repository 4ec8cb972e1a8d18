//! Compliance: uploads from devices, exemptions, the compliance policy, and reports.

mod agent;
mod exemption;
pub(crate) mod modes;
mod requirements;
mod round;
mod upload;

use strongroom_domain::callers::Operation;
use strongroom_domain::compliance::exemptions::{DecideExemption, RequestExemption};
use strongroom_domain::compliance::{self, CompliancePolicy};
use strongroom_domain::computers;
use strongroom_domain::computers::reported::StateAt;
use strongroom_domain::computers::scope::Members;
use strongroom_domain::dispatch::{Action, Reply};
use strongroom_domain::policy::commands::SetPolicy;
use strongroom_domain::reports::{Bundle, ReportKind};
use strongroom_protocol::proto::{
    Consistency, DecideExemptionRequest, DecideExemptionResponse, GetComplianceRequest,
    GetComplianceResponse, ListExemptionsRequest, ListExemptionsResponse, PutComplianceRequest,
    PutComplianceResponse, RequestExemptionRequest, RequestExemptionResponse, SetCompliancePolicyRequest,
    SetCompliancePolicyResponse, ShowCompliancePolicyRequest, ShowCompliancePolicyResponse,
};
use strongroom_util::mutex::lock;
use strongroom_values::ids::{MachineId, RequestId, Role, Timestamp};

pub(crate) use self::agent::agent_facts;
use self::exemption::{StateFilter, entries, list, list_limit, read_decision};
use super::authz::Caller;
use super::error::unexpected;
use super::report::{columns, names_users, without_repeats};
use super::{Service, ServiceError, now, wire};
use crate::raft::on_own_thread;

/// Most streams of uploads at once. Each has a few log entries in flight.
pub const UPLOADERS_MAX: usize = 16;

impl Service {
    /// Stores one compliance document.
    pub async fn put_compliance(
        &self,
        caller: &Caller,
        request: PutComplianceRequest,
    ) -> Result<PutComplianceResponse, ServiceError> {
        self.authorize(caller, Operation::ReportCompliance)?;
        let stored = Box::pin(self.store_and_answer(caller, request));
        self.unless_removed(stored).await
    }

    /// Returns the compliance of one machine.
    pub async fn get_compliance(
        &self,
        caller: &Caller,
        request: GetComplianceRequest,
    ) -> Result<GetComplianceResponse, ServiceError> {
        let members = self.authorize_within(caller, Operation::ReadCompliance)?;
        let compliance = self.compliance_of(caller.identity.role, members, request);
        self.unless_removed(compliance).await
    }

    /// Requests an exemption for a machine.
    pub async fn request_exemption(
        &self,
        caller: &Caller,
        request: RequestExemptionRequest,
    ) -> Result<RequestExemptionResponse, ServiceError> {
        let members = self.authorize_within(caller, Operation::RequestExemption)?;
        let RequestExemptionRequest { request_id, machine, reason, until_ms } = request;
        let machine = self.known_machine_among(&members, &machine)?;
        let until = until_ms.map(Timestamp);
        let action = Action::RequestExemption(RequestExemption { machine, reason, until });
        match self.commit_decision(&request_id, caller, action).await? {
            Reply::ExemptionRequested { exemption } => {
                Ok(RequestExemptionResponse { exemption: exemption.to_string() })
            }
            other => Err(unexpected(&other)),
        }
    }

    /// Decides a request for an exemption, or revokes an exemption.
    pub async fn decide_exemption(
        &self,
        caller: &Caller,
        request: DecideExemptionRequest,
    ) -> Result<DecideExemptionResponse, ServiceError> {
        self.authorize(caller, self.unless_root(caller, Operation::DecideExemption))?;
        let DecideExemptionRequest { request_id, machine, exemption, decision, until_ms } = request;
        let machine = self.known_machine(&machine)?;
        let exemption = wire::uuid("exemption", &exemption).map(RequestId)?;
        let decision = read_decision(&decision, until_ms.map(Timestamp))?;
        let action = Action::DecideExemption(DecideExemption { machine, exemption, decision });
        match self.commit_decision(&request_id, caller, action).await? {
            Reply::ExemptionDecided => {
                tracing::info!(%exemption, decision = decision.as_str(), "an exemption was decided");
                Ok(DecideExemptionResponse {})
            }
            other => Err(unexpected(&other)),
        }
    }

    /// Returns one page of exemptions.
    pub async fn list_exemptions(
        &self,
        caller: &Caller,
        request: ListExemptionsRequest,
    ) -> Result<ListExemptionsResponse, ServiceError> {
        let members = self.authorize_within(caller, Operation::ReadCompliance)?;
        let ListExemptionsRequest { waiting, after, limit, consistency, machine, revoked } = request;
        let filter = StateFilter { only_waiting: waiting, with_revoked: revoked };
        let limit = list_limit(limit)?;
        let after: Option<MachineId> = wire::optional(&after, str::parse)?;
        let freshness = self.fresh(consistency).await?;
        let at = now();
        let machine =
            if machine.is_empty() { None } else { Some(self.known_machine_among(&members, &machine)?) };
        let listed = self.read_state(move |view| {
            let view = &members.over(view);
            let Some(machine) = machine else { return list(view, after, filter, limit, at) };
            let exemption = computers::exemption(view, &machine)?;
            Ok((exemption.map(|exemption| entries(&exemption, filter, at)).unwrap_or_default(), None))
        });
        let (exemptions, next) = listed.await?;
        let next = next.map(|machine| machine.to_string()).unwrap_or_default();
        Ok(ListExemptionsResponse { exemptions, next, freshness: Some(freshness) })
    }

    /// The first requests for exemptions that wait for a decision. It is cheap enough for every page view.
    pub async fn exemptions_to_decide(
        &self,
        caller: &Caller,
    ) -> Result<Vec<strongroom_protocol::proto::Exemption>, ServiceError> {
        self.authorize(caller, self.unless_root(caller, Operation::DecideExemption))?;
        let (known, node) = (self.waiting_exemptions.clone(), self.node.clone());
        // The view is taken under the lock. An older one would forget a request that a newer one has found.
        let look = move || {
            let mut known = lock(&known);
            Ok(known.look(&node.view()?)?)
        };
        let (filter, at) = (StateFilter { only_waiting: true, with_revoked: false }, now());
        Ok(on_own_thread(look).await?.iter().flat_map(|exemption| entries(exemption, filter, at)).collect())
    }

    /// Returns the compliance policy.
    pub async fn show_compliance_policy(
        &self,
        caller: &Caller,
        request: ShowCompliancePolicyRequest,
    ) -> Result<ShowCompliancePolicyResponse, ServiceError> {
        self.authorize(caller, Operation::ReadCompliance)?;
        let freshness = self.fresh(request.consistency).await?;
        let record = self.read_state(|view| Ok(compliance::compliance_policy_record(view)?)).await?;
        let policy = CompliancePolicy::stored(record.as_ref().map_or("{}", |record| &record.policy))?;
        Ok(ShowCompliancePolicyResponse {
            version: record.as_ref().map_or(0, |record| record.version),
            // Written from the parsed policy, so that settings which are newer than the record are listed
            // too.
            policy: policy.to_json(),
            set_at_ms: record.as_ref().map(|record| record.set_at.0),
            set_by: record.map(|record| record.set_by.to_string()).unwrap_or_default(),
            freshness: Some(freshness),
        })
    }

    /// Replaces the compliance policy.
    pub async fn set_compliance_policy(
        &self,
        caller: &Caller,
        request: SetCompliancePolicyRequest,
    ) -> Result<SetCompliancePolicyResponse, ServiceError> {
        self.authorize(caller, Operation::SetCompliancePolicy)?;
        // Apply refuses the change unless the version `replaces` is in force, so that is the one to compare with.
        let in_force = || self.read_state(|view| Ok(compliance::compliance_policy_record(view)?));
        let mut replaced = in_force().await?;
        if replaced.as_ref().map_or(0, |record| record.version) < request.replaces {
            self.fresh(Consistency::Quorum.into()).await?;
            replaced = in_force().await?;
        }
        if let Some(replaced) = replaced.filter(|record| record.version == request.replaces) {
            CompliancePolicy::stored(&replaced.policy)?.check_successor(&request.policy)?;
        }
        self.save_edited_compliance_policy(caller, request).await
    }

    /// Replaces the compliance policy by an edited copy of it. Unlike a file, which may be outdated, that omits a setting only
    /// on purpose.
    pub(crate) async fn save_edited_compliance_policy(
        &self,
        caller: &Caller,
        request: SetCompliancePolicyRequest,
    ) -> Result<SetCompliancePolicyResponse, ServiceError> {
        self.authorize(caller, Operation::SetCompliancePolicy)?;
        let SetCompliancePolicyRequest { request_id, policy, replaces } = request;
        let policy = CompliancePolicy::from_json(&policy)?;
        let action = Action::SetCompliancePolicy(SetPolicy { policy: policy.to_json(), replaces });
        match self.commit_decision(&request_id, caller, action).await? {
            Reply::CompliancePolicySet { version } => {
                tracing::info!(version, "the policy of compliance is set");
                Ok(SetCompliancePolicyResponse { version })
            }
            other => Err(unexpected(&other)),
        }
    }

    async fn commit_decision(
        &self,
        request_id: &str,
        caller: &Caller,
        action: Action,
    ) -> Result<Reply, ServiceError> {
        let request = wire::request_id(request_id)?;
        Ok(self.commit(&caller.command(request, action)).await?.reply)
    }

    async fn compliance_of(
        &self,
        role: Role,
        members: Members,
        request: GetComplianceRequest,
    ) -> Result<GetComplianceResponse, ServiceError> {
        let as_of = request.as_of_ms.map(Timestamp);
        self.node.wait_applied(request.min_index).await?;
        let freshness = self.fresh(request.consistency).await?;
        let machine = MachineId::called(&request.machine)?;
        let computer = self.computer(members, machine, as_of, names_users(role)).await?;
        let Bundle { machine, changes, contact, .. } = &*computer.bundle;
        let (record, contact) = (machine.report.as_ref(), contact.as_ref());
        // Only the state is known for past times. The document is always the newest.
        let state = match as_of {
            Some(at) => StateAt::then(changes, contact, at),
            None => StateAt::now(record, contact),
        };
        Ok(GetComplianceResponse {
            document: record.map(|record| record.report.to_json()).unwrap_or_default(),
            at_ms: record.map(|record| record.at.0),
            state_since_ms: state.since.map(|since| since.0),
            clock_ahead: record.is_some_and(|record| record.clock_ahead()),
            columns: columns(ReportKind::Computer),
            rows: without_repeats(computer.rows),
            freshness: Some(freshness),
            agent: agent_facts(&computer.bundle).filter(|_| as_of.is_none()),
        })
    }
}
