//! Unary calls: one request, one response. A table says which method takes which request.

use std::time::Duration;

use strongroom_domain::access::approvals::request::REQUESTS_MAX;
use strongroom_domain::machines::USERS_PER_MACHINE_MAX;
use strongroom_domain::policy::document::POLICY_MAX_BYTES;
use strongroom_domain::reports::lookup::FIND_LIMIT_MAX;
use strongroom_domain::values::ids::USER_PART_MAX_BYTES;
use strongroom_protocol::metadata::{REQUEST_ID_KEY, TraceId};
use strongroom_protocol::proto::access_service_client::AccessServiceClient;
use strongroom_protocol::proto::audit_service_client::AuditServiceClient;
use strongroom_protocol::proto::backup_service_client::BackupServiceClient;
use strongroom_protocol::proto::cluster_service_client::ClusterServiceClient;
use strongroom_protocol::proto::compliance_service_client::ComplianceServiceClient;
use strongroom_protocol::proto::correction_service_client::CorrectionServiceClient;
use strongroom_protocol::proto::enrolment_service_client::EnrolmentServiceClient;
use strongroom_protocol::proto::invitation_service_client::InvitationServiceClient;
use strongroom_protocol::proto::keyring_service_client::KeyringServiceClient;
use strongroom_protocol::proto::latest::access_service_client::AccessServiceClient as LatestAccessClient;
use strongroom_protocol::proto::latest::correction_service_client::CorrectionServiceClient as LatestCorrectionClient;
use strongroom_protocol::proto::latest::escrow_service_client::EscrowServiceClient;
use strongroom_protocol::proto::latest::policy_service_client::PolicyServiceClient as LatestPolicyClient;
use strongroom_protocol::proto::latest::{
    CountImportRequest, CountImportResponse, ImportAccountsRequest, ImportAccountsResponse,
    JoinSourcesRequest, JoinSourcesResponse, LiftBlockRequest, LiftBlockResponse, ListAccountsRequest,
    ListAccountsResponse, ListRequestsRequest, ListRequestsResponse, ListUnassignedRequest,
    ListUnassignedResponse, RequireApprovalRequest, SalvageChangesRequest, SalvageChangesResponse,
    SalvageKeyringRequest, SalvageKeyringResponse, ShowRequestRequest, ShowRequestResponse, TwoPersonControl,
};
use strongroom_protocol::proto::policy_service_client::PolicyServiceClient;
use strongroom_protocol::proto::portal_service_client::PortalServiceClient;
use strongroom_protocol::proto::recovery_service_client::RecoveryServiceClient;
use strongroom_protocol::proto::*;
use tonic::transport::Channel;
use tonic::{Request, Response, Status};

use super::{Client, ClientError};

/// Largest response to a lookup: [`FIND_LIMIT_MAX`] keys, each with all users of its machine. With long names
/// that is more than the 4 MiB that tonic accepts by default.
const FOUND_MAX_BYTES: usize =
    FIND_LIMIT_MAX * (KEY_MAX_BYTES + USERS_PER_MACHINE_MAX * (2 * USER_PART_MAX_BYTES + USER_FRAME_BYTES));
/// Bytes of a found key without its users, with room for fields of newer releases.
const KEY_MAX_BYTES: usize = 2_048;
/// Bytes of a user name besides its two parts: the backslash, the field's tag and the length.
const USER_FRAME_BYTES: usize = 4;
/// Largest queue: each request may replace one whole policy with another, and names the path of each setting.
const QUEUE_MAX_BYTES: usize = REQUESTS_MAX * 4 * POLICY_MAX_BYTES;

/// The time and the request id of one attempt.
#[derive(Debug, Clone)]
pub(super) struct Budget {
    pub(super) time: Duration,
    pub(super) trace: TraceId,
}

impl Budget {
    /// A request with the id and without a deadline, for streams that take as long as they take.
    pub(super) fn unbounded<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        if let Ok(id) = self.trace.as_str().parse() {
            request.metadata_mut().insert(REQUEST_ID_KEY, id);
        }
        request
    }

    /// A request with the id and a deadline: the node knows how long the client waits for this attempt.
    pub(super) fn bounded<T>(&self, message: T) -> Request<T> {
        let mut request = self.unbounded(message);
        request.set_timeout(self.time);
        request
    }
}

/// A request of a unary method.
pub(super) trait UnaryRequest: Sized {
    type Response: Send;

    fn send(
        channel: Channel,
        request: Request<Self>,
    ) -> impl Future<Output = Result<Response<Self::Response>, Status>> + Send;
}

/// Implements [`UnaryRequest`] by the generated clients.
macro_rules! unary {
    ($($client:ident { $($method:ident($request:ident) -> $response:ident;)+ })+) => { $($(
        impl UnaryRequest for $request {
            type Response = $response;

            async fn send(channel: Channel, request: Request<Self>) -> Result<Response<$response>, Status> {
                $client::new(channel).$method(request).await
            }
        }
    )+)+ };
}

unary! {
    LatestAccessClient {
        import_accounts(ImportAccountsRequest) -> ImportAccountsResponse;
        list_accounts(ListAccountsRequest) -> ListAccountsResponse;
        list_unassigned(ListUnassignedRequest) -> ListUnassignedResponse;
    }
    AccessServiceClient {
        change_machine(ChangeMachineRequest) -> MachineFacts;
        list_lapsed(ListLapsedRequest) -> ListLapsedResponse;
        release_person(ReleasePersonRequest) -> PersonFacts;
        show_machine(ShowMachineRequest) -> MachineFacts;
        show_person(ShowPersonRequest) -> PersonFacts;
    }
    AuditServiceClient {
        checkpoints(CheckpointsRequest) -> CheckpointsResponse;
        forget_receiver(ForgetReceiverRequest) -> ForgottenReceiver;
    }
    BackupServiceClient {
        thaw(ThawRequest) -> ThawResponse;
    }
    ClusterServiceClient {
        rotate_keyring(RotateKeyringRequest) -> RotateKeyringResponse;
        status(StatusRequest) -> StatusResponse;
    }
    ComplianceServiceClient {
        decide_exemption(DecideExemptionRequest) -> DecideExemptionResponse;
        get(GetComplianceRequest) -> GetComplianceResponse;
        list_exemptions(ListExemptionsRequest) -> ListExemptionsResponse;
        request_exemption(RequestExemptionRequest) -> RequestExemptionResponse;
        set_compliance_policy(SetCompliancePolicyRequest) -> SetCompliancePolicyResponse;
        show_compliance_policy(ShowCompliancePolicyRequest) -> ShowCompliancePolicyResponse;
        show_key_states(ShowKeyStatesRequest) -> RotationResponse;
        show_requirements(ShowRequirementsRequest) -> MachineRequirements;
    }
    CorrectionServiceClient {
        change_key(ChangeKeyRequest) -> MachineFacts;
        forget_person(ForgetPersonRequest) -> CorrectionStep;
        list_departures(ListDeparturesRequest) -> ListDeparturesResponse;
        list_imports(ListImportsRequest) -> ListImportsResponse;
        verify_keys(VerifyKeysRequest) -> VerifyKeysResponse;
    }
    EnrolmentServiceClient {
        create_enrolment_key(CreateEnrolmentKeyRequest) -> CreateEnrolmentKeyResponse;
        enrol(EnrolRequest) -> DeviceCertificate;
        list_devices(ListDevicesRequest) -> ListDevicesResponse;
        list_enrolment_keys(ListEnrolmentKeysRequest) -> ListEnrolmentKeysResponse;
        list_refusals(ListRefusalsRequest) -> ListRefusalsResponse;
        revoke_enrolment(RevokeEnrolmentRequest) -> RevokeEnrolmentResponse;
    }
    EscrowServiceClient {
        confirm_key(ConfirmKeyRequest) -> ConfirmKeyResponse;
        rotation(RotationRequest) -> RotationResponse;
        salvage(SalvageRequest) -> SalvageResponse;
        salvage_changes(SalvageChangesRequest) -> SalvageChangesResponse;
        salvage_keyring(SalvageKeyringRequest) -> SalvageKeyringResponse;
    }
    InvitationServiceClient {
        adopt_authority(AdoptAuthorityRequest) -> Directory;
        approve_invitation(ApproveInvitationRequest) -> Invitation;
        invite(InviteRequest) -> InviteResponse;
        list_access(ListAccessRequest) -> AccessList;
        redeem(RedeemRequest) -> Credential;
        revoke_access(RevokeAccessRequest) -> RevokeAccessResponse;
        revoke_node(RevokeNodeRequest) -> RevokeAccessResponse;
        show_authority(ShowAuthorityRequest) -> AuthorityStatus;
        show_directory(DirectoryRequest) -> Directory;
        withdraw_invitation(WithdrawInvitationRequest) -> Invitation;
    }
    KeyringServiceClient {
        add_recipient(AddRecipientRequest) -> RecipientList;
        list_recipients(ListRecipientsRequest) -> RecipientList;
        remove_recipients(RemoveRecipientsRequest) -> RecipientList;
    }
    LatestCorrectionClient {
        count_import(CountImportRequest) -> CountImportResponse;
        join_sources(JoinSourcesRequest) -> JoinSourcesResponse;
    }
    LatestPolicyClient {
        lift_block(LiftBlockRequest) -> LiftBlockResponse;
        require_approval(RequireApprovalRequest) -> TwoPersonControl;
        show_request(ShowRequestRequest) -> ShowRequestResponse;
    }
    PolicyServiceClient {
        decide_approval(DecideApprovalRequest) -> DecideApprovalResponse;
        list_approvals(ListApprovalsRequest) -> ListApprovalsResponse;
        set_policy(SetPolicyRequest) -> SetPolicyResponse;
        show_policy(ShowPolicyRequest) -> ShowPolicyResponse;
    }
    PortalServiceClient {
        sign_in_link(SignInLinkRequest) -> SignInLinkResponse;
    }
    RecoveryServiceClient {
        custody(CustodyRequest) -> CustodyResponse;
    }
}

impl UnaryRequest for latest::ChangeMachineRequest {
    type Response = latest::MachineFacts;

    async fn send(channel: Channel, request: Request<Self>) -> Result<Response<Self::Response>, Status> {
        LatestAccessClient::new(channel).change_machine(request).await
    }
}

impl UnaryRequest for latest::RotateKeyringRequest {
    type Response = RotateKeyringResponse;

    async fn send(channel: Channel, request: Request<Self>) -> Result<Response<Self::Response>, Status> {
        latest::cluster_service_client::ClusterServiceClient::new(channel).rotate_keyring(request).await
    }
}

impl UnaryRequest for latest::PutComplianceRequest {
    type Response = latest::PutComplianceResponse;

    async fn send(channel: Channel, request: Request<Self>) -> Result<Response<Self::Response>, Status> {
        latest::compliance_service_client::ComplianceServiceClient::new(channel).put(request).await
    }
}

impl UnaryRequest for latest::ShowRequirementsRequest {
    type Response = latest::MachineRequirements;

    async fn send(channel: Channel, request: Request<Self>) -> Result<Response<Self::Response>, Status> {
        latest::compliance_service_client::ComplianceServiceClient::new(channel)
            .show_requirements(request)
            .await
    }
}

/// A released request, whose response is read with its added fields.
pub(super) struct WithAdditions<R>(pub R);

/// Implements [`UnaryRequest`] for [`WithAdditions`] by the generated clients.
macro_rules! with_additions {
    ($($module:ident::$client:ident.$method:ident($request:ident) -> $response:ident;)+) => { $(
        impl UnaryRequest for WithAdditions<$request> {
            type Response = latest::$response;

            async fn send(channel: Channel, request: Request<Self>) -> Result<Response<Self::Response>, Status> {
                latest::$module::$client::new(channel).$method(request.map(|request| request.0)).await
            }
        }
    )+ };
}

with_additions! {
    access_service_client::AccessServiceClient.import_people(ImportPeopleRequest) -> ImportPeopleResponse;
    access_service_client::AccessServiceClient.show_machine(ShowMachineRequest) -> MachineFacts;
    access_service_client::AccessServiceClient.show_person(ShowPersonRequest) -> PersonFacts;
    compliance_service_client::ComplianceServiceClient.get(GetComplianceRequest) -> GetComplianceResponse;
    correction_service_client::CorrectionServiceClient.change_key(ChangeKeyRequest) -> MachineFacts;
    correction_service_client::CorrectionServiceClient.undo_import(UndoImportRequest) -> CorrectionStep;
    escrow_service_client::EscrowServiceClient.escrow(EscrowRequest) -> EscrowResponse;
    escrow_service_client::EscrowServiceClient.import_machines(ImportMachinesRequest) -> ImportMachinesResponse;
    policy_service_client::PolicyServiceClient.list_approvals(ListApprovalsRequest) -> ListApprovalsResponse;
    recovery_service_client::RecoveryServiceClient.recover(RecoverRequest) -> RecoverResponse;
}

/// Machines that are only compared with those of the cluster.
pub(super) struct Compared(pub ImportMachinesRequest);

impl UnaryRequest for Compared {
    type Response = latest::ImportMachinesResponse;

    async fn send(channel: Channel, request: Request<Self>) -> Result<Response<Self::Response>, Status> {
        let mut node = LatestAccessClient::new(channel);
        node.compare_machines(request.map(|request| request.0)).await
    }
}

/// A reveal that asks a second person to overrule its denial.
pub(super) struct Escalated(pub RecoverRequest);

impl UnaryRequest for Escalated {
    type Response = latest::RecoverResponse;

    async fn send(channel: Channel, request: Request<Self>) -> Result<Response<Self::Response>, Status> {
        let mut node = latest::recovery_service_client::RecoveryServiceClient::new(channel);
        node.escalate(request.map(|request| request.0)).await
    }
}

impl UnaryRequest for ListRequestsRequest {
    type Response = ListRequestsResponse;

    async fn send(channel: Channel, request: Request<Self>) -> Result<Response<Self::Response>, Status> {
        let mut node = LatestPolicyClient::new(channel).max_decoding_message_size(QUEUE_MAX_BYTES);
        node.list_requests(request).await
    }
}

impl UnaryRequest for FindRequest {
    type Response = FindResponse;

    async fn send(channel: Channel, request: Request<Self>) -> Result<Response<FindResponse>, Status> {
        RecoveryServiceClient::new(channel).max_decoding_message_size(FOUND_MAX_BYTES).find(request).await
    }
}

impl UnaryRequest for WithAdditions<FindRequest> {
    type Response = latest::FindResponse;

    async fn send(channel: Channel, request: Request<Self>) -> Result<Response<Self::Response>, Status> {
        let node = latest::recovery_service_client::RecoveryServiceClient::new(channel);
        node.max_decoding_message_size(FOUND_MAX_BYTES).find(request.map(|request| request.0)).await
    }
}

impl UnaryRequest for SearchRequest {
    type Response = SearchResponse;

    async fn send(channel: Channel, request: Request<Self>) -> Result<Response<SearchResponse>, Status> {
        // As many machines as keys, and none is larger than a key with its users.
        RecoveryServiceClient::new(channel)
            .max_decoding_message_size(2 * FOUND_MAX_BYTES)
            .search(request)
            .await
    }
}

impl Client {
    /// Makes a unary call. `request` builds the message for each attempt; it is given the id of the call,
    /// which tells a node that a repeated command is the same one.
    pub(super) async fn call<R: UnaryRequest>(
        &self,
        request: impl Fn(String) -> R + Sync,
    ) -> Result<R::Response, ClientError> {
        self.call_as(TraceId::draw(), request).await
    }

    /// As [`Client::call`], as a part of the call `trace`.
    pub(super) async fn call_as<R: UnaryRequest>(
        &self,
        trace: TraceId,
        request: impl Fn(String) -> R + Sync,
    ) -> Result<R::Response, ClientError> {
        let send =
            |channel, budget: Budget| R::send(channel, budget.bounded(request(budget.trace.to_string())));
        self.pool.call(trace, send).await
    }
}
