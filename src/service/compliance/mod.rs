//! The compliance service: uploads from devices, exemptions, the compliance policy, and reports.

mod exemption;
mod upload;

use tonic::{Request, Response, Status, Streaming};

use self::exemption::{StateFilter, entries, list, list_limit, read_decision};
use super::guard::Caller;
use super::report::{columns, names_users, without_repeats};
use super::serving::ResponseStream;
use super::status::unexpected;
use super::{Context, now, wire};
use crate::domain::command::{Action, DecideExemption, Reply, RequestExemption, SetPolicy};
use crate::domain::compliance::{CompliancePolicy, StateAt};
use crate::domain::features::FeatureLevel;
use crate::domain::ids::{MachineId, RequestId, Role, Timestamp};
use crate::domain::lookup;
use crate::domain::policy::Operation;
use crate::domain::reports::{Bundle, ReportKind};
use crate::proto::compliance_service_server::ComplianceService;
use crate::proto::{
    DecideExemptionRequest, DecideExemptionResponse, GetComplianceRequest, GetComplianceResponse,
    ListExemptionsRequest, ListExemptionsResponse, PutComplianceRequest, PutComplianceResponse,
    PutManyRequest, PutManyResponse, ReportChunk, ReportRequest, RequestExemptionRequest,
    RequestExemptionResponse, SetCompliancePolicyRequest, SetCompliancePolicyResponse,
    ShowCompliancePolicyRequest, ShowCompliancePolicyResponse,
};
use crate::store::view::View;

/// Most streams of uploads at once. Each has a few log entries in flight.
pub const UPLOADERS_MAX: usize = 16;

#[tonic::async_trait]
impl ComplianceService for Context {
    type PutManyStream = ResponseStream<PutManyResponse>;
    type ReportStream = ResponseStream<ReportChunk>;

    async fn put(
        &self,
        request: Request<PutComplianceRequest>,
    ) -> Result<Response<PutComplianceResponse>, Status> {
        let caller = self.admit(&request, Operation::ReportCompliance)?;
        self.require_level(FeatureLevel::COMPLIANCE)?;
        let stored = self.store_document(&caller, request.into_inner());
        self.unless_removed(stored).await.map(Response::new)
    }

    async fn put_many(
        &self,
        request: Request<Streaming<PutManyRequest>>,
    ) -> Result<Response<Self::PutManyStream>, Status> {
        self.upload(request).await.map(Response::new)
    }

    async fn get(
        &self,
        request: Request<GetComplianceRequest>,
    ) -> Result<Response<GetComplianceResponse>, Status> {
        let caller = self.admit(&request, Operation::ReadCompliance)?;
        let compliance = self.compliance_of(caller.identity.role, request.into_inner());
        self.unless_removed(compliance).await.map(Response::new)
    }

    async fn request_exemption(
        &self,
        request: Request<RequestExemptionRequest>,
    ) -> Result<Response<RequestExemptionResponse>, Status> {
        let caller = self.admit(&request, Operation::RequestExemption)?;
        let RequestExemptionRequest { request_id, machine, reason, until_ms } = request.into_inner();
        let machine = self.known_machine(&machine)?;
        let until = until_ms.map(Timestamp);
        let action = Action::RequestExemption(RequestExemption { machine, reason, until });
        match self.commit_decision(&request_id, &caller, action).await? {
            Reply::ExemptionRequested { exemption } => {
                Ok(Response::new(RequestExemptionResponse { exemption: exemption.to_string() }))
            }
            other => Err(unexpected(&other)),
        }
    }

    async fn decide_exemption(
        &self,
        request: Request<DecideExemptionRequest>,
    ) -> Result<Response<DecideExemptionResponse>, Status> {
        let caller = self.admit(&request, Operation::DecideExemption)?;
        let DecideExemptionRequest { request_id, machine, exemption, decision, until_ms } =
            request.into_inner();
        let machine = self.known_machine(&machine)?;
        let exemption = wire::uuid("exemption", &exemption).map(RequestId)?;
        let decision = read_decision(&decision, until_ms.map(Timestamp))?;
        let action = Action::DecideExemption(DecideExemption { machine, exemption, decision });
        match self.commit_decision(&request_id, &caller, action).await? {
            Reply::ExemptionDecided => {
                tracing::info!(%exemption, decision = decision.as_str(), "an exemption was decided");
                Ok(Response::new(DecideExemptionResponse {}))
            }
            other => Err(unexpected(&other)),
        }
    }

    async fn list_exemptions(
        &self,
        request: Request<ListExemptionsRequest>,
    ) -> Result<Response<ListExemptionsResponse>, Status> {
        self.admit(&request, Operation::ReadCompliance)?;
        let ListExemptionsRequest { waiting, after, limit, consistency, machine, revoked } =
            request.into_inner();
        let filter = StateFilter { only_waiting: waiting, with_revoked: revoked };
        let limit = list_limit(limit)?;
        let after: Option<MachineId> = wire::optional(&after, str::parse)?;
        let freshness = self.fresh(consistency).await?;
        let at = now();
        let machine = if machine.is_empty() { None } else { Some(self.known_machine(&machine)?) };
        let listed = self.read_state(move |view| {
            let Some(machine) = machine else { return list(view, after, filter, limit, at) };
            let exemption = lookup::exemption(view, &machine)?;
            Ok((exemption.map(|exemption| entries(&exemption, filter, at)).unwrap_or_default(), None))
        });
        let (exemptions, next) = listed.await?;
        let next = next.map(|machine| machine.to_string()).unwrap_or_default();
        Ok(Response::new(ListExemptionsResponse { exemptions, next, freshness: Some(freshness) }))
    }

    async fn show_compliance_policy(
        &self,
        request: Request<ShowCompliancePolicyRequest>,
    ) -> Result<Response<ShowCompliancePolicyResponse>, Status> {
        self.admit(&request, Operation::ReadCompliance)?;
        let freshness = self.fresh(request.get_ref().consistency).await?;
        let read =
            |view: &View| Ok((lookup::compliance_policy_record(view)?, lookup::compliance_policy(view)?));
        let (record, policy) = self.read_state(read).await?;
        Ok(Response::new(ShowCompliancePolicyResponse {
            version: record.as_ref().map_or(0, |record| record.version),
            // Written from the parsed policy, so that settings which are newer than the record are listed
            // too.
            policy: policy.to_json(),
            set_at_ms: record.as_ref().map(|record| record.set_at.0),
            set_by: record.map(|record| record.set_by.to_string()).unwrap_or_default(),
            freshness: Some(freshness),
        }))
    }

    async fn set_compliance_policy(
        &self,
        request: Request<SetCompliancePolicyRequest>,
    ) -> Result<Response<SetCompliancePolicyResponse>, Status> {
        let caller = self.admit(&request, Operation::SetCompliancePolicy)?;
        let SetCompliancePolicyRequest { request_id, policy, replaces } = request.into_inner();
        let policy = CompliancePolicy::from_json(&policy)?.to_json();
        let action = Action::SetCompliancePolicy(SetPolicy { policy, replaces });
        match self.commit_decision(&request_id, &caller, action).await? {
            Reply::CompliancePolicySet { version } => {
                tracing::info!(version, "the policy of compliance is set");
                Ok(Response::new(SetCompliancePolicyResponse { version }))
            }
            other => Err(unexpected(&other)),
        }
    }

    async fn report(&self, request: Request<ReportRequest>) -> Result<Response<Self::ReportStream>, Status> {
        self.begin_report(request).await.map(Response::new)
    }
}

impl Context {
    async fn commit_decision(
        &self,
        request_id: &str,
        caller: &Caller,
        action: Action,
    ) -> Result<Reply, Status> {
        let request = wire::request_id(request_id)?;
        self.require_level(FeatureLevel::COMPLIANCE)?;
        Ok(self.commit(&caller.command(request, action)).await?.reply)
    }

    async fn compliance_of(
        &self,
        role: Role,
        request: GetComplianceRequest,
    ) -> Result<GetComplianceResponse, Status> {
        let as_of = request.as_of_ms.map(Timestamp);
        self.node.wait_applied(request.min_index).await?;
        let freshness = self.fresh(request.consistency).await?;
        let machine = MachineId::called(&request.machine)?;
        let computer = self.computer(machine, as_of, names_users(role)).await?;
        let Bundle { changes, contact, compliance, .. } = &*computer.bundle;
        let (record, contact) = (compliance.as_ref(), contact.as_ref());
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
        })
    }
}
