//! Unary calls: one request, one response. A table says which method takes which request.

use std::time::Duration;

use strongroom_protocol::metadata::{LARGE_RESPONSE_MAX_BYTES, REQUEST_ID_KEY, TraceId};
use strongroom_protocol::proto::*;
use tonic::transport::Channel;
use tonic::{Request, Response, Status};

use super::{Client, ClientError};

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

/// An import whose machines are only compared with those of the cluster.
pub(super) struct Compared<R>(pub R);

/// A reveal that asks a second person to overrule its denial.
pub(super) struct Escalated<R>(pub R);

/// Implements [`UnaryRequest`] with the generated clients, from one line per call: `method(Request) -> Response;`.
///
/// The type of the request selects the method, so a message that is sent in several ways needs a wrapper, such as
/// `Escalated<RecoverRequest>`. `, max BYTES` after the response replaces tonic's default limit on its size.
macro_rules! unary {
    ($($client:ty {
        $($method:ident($request:ident $(<$wrapped:ty>)?) -> $response:ty $(, max $max_bytes:expr)?;)+
    })+) => { $($(
        impl UnaryRequest for $request $(<$wrapped>)? {
            type Response = $response;

            async fn send(channel: Channel, request: Request<Self>) -> Result<Response<$response>, Status> {
                $(let request: Request<$wrapped> = request.map(|wrapper| wrapper.0);)?
                <$client>::new(channel)$(.max_decoding_message_size($max_bytes))?.$method(request).await
            }
        }
    )+)+ };
}

unary! {
    access_service_client::AccessServiceClient<Channel> {
        change_machine(ChangeMachineRequest) -> MachineFacts;
        compare_machines(Compared<ImportMachinesRequest>) -> ImportMachinesResponse;
        import_accounts(ImportAccountsRequest) -> ImportAccountsResponse;
        import_people(ImportPeopleRequest) -> ImportPeopleResponse;
        list_accounts(ListAccountsRequest) -> ListAccountsResponse;
        list_lapsed(ListLapsedRequest) -> ListLapsedResponse;
        list_unassigned(ListUnassignedRequest) -> ListUnassignedResponse;
        resume_ties(ResumeTiesRequest) -> ResumeTiesResponse;
        release_person(ReleasePersonRequest) -> PersonFacts;
        show_machine(ShowMachineRequest) -> MachineFacts;
        show_person(ShowPersonRequest) -> PersonFacts;
    }
    audit_service_client::AuditServiceClient<Channel> {
        checkpoints(CheckpointsRequest) -> CheckpointsResponse;
        forget_receiver(ForgetReceiverRequest) -> ForgottenReceiver;
    }
    backup_service_client::BackupServiceClient<Channel> {
        thaw(ThawRequest) -> ThawResponse;
    }
    cluster_service_client::ClusterServiceClient<Channel> {
        rotate_keyring(RotateKeyringRequest) -> RotateKeyringResponse;
        status(StatusRequest) -> StatusResponse;
    }
    compliance_service_client::ComplianceServiceClient<Channel> {
        decide_exemption(DecideExemptionRequest) -> DecideExemptionResponse;
        get(GetComplianceRequest) -> GetComplianceResponse;
        list_exemptions(ListExemptionsRequest) -> ListExemptionsResponse;
        put(PutComplianceRequest) -> PutComplianceResponse;
        request_exemption(RequestExemptionRequest) -> RequestExemptionResponse;
        set_compliance_policy(SetCompliancePolicyRequest) -> SetCompliancePolicyResponse;
        show_compliance_policy(ShowCompliancePolicyRequest) -> ShowCompliancePolicyResponse;
        show_key_states(ShowKeyStatesRequest) -> RotationResponse;
        show_requirements(ShowRequirementsRequest) -> MachineRequirements;
    }
    correction_service_client::CorrectionServiceClient<Channel> {
        change_key(ChangeKeyRequest) -> MachineFacts;
        count_import(CountImportRequest) -> CountImportResponse;
        forget_person(ForgetPersonRequest) -> CorrectionStep;
        join_sources(JoinSourcesRequest) -> JoinSourcesResponse;
        list_departures(ListDeparturesRequest) -> ListDeparturesResponse;
        list_imports(ListImportsRequest) -> ListImportsResponse;
        undo_import(UndoImportRequest) -> CorrectionStep;
        verify_keys(VerifyKeysRequest) -> VerifyKeysResponse;
    }
    enrolment_service_client::EnrolmentServiceClient<Channel> {
        create_enrolment_key(CreateEnrolmentKeyRequest) -> CreateEnrolmentKeyResponse;
        enrol(EnrolRequest) -> DeviceCertificate;
        list_devices(ListDevicesRequest) -> ListDevicesResponse;
        list_enrolment_keys(ListEnrolmentKeysRequest) -> ListEnrolmentKeysResponse;
        list_refusals(ListRefusalsRequest) -> ListRefusalsResponse;
        revoke_enrolment(RevokeEnrolmentRequest) -> RevokeEnrolmentResponse;
    }
    escrow_service_client::EscrowServiceClient<Channel> {
        confirm_key(ConfirmKeyRequest) -> ConfirmKeyResponse;
        escrow(EscrowRequest) -> EscrowResponse;
        import_machines(ImportMachinesRequest) -> ImportMachinesResponse;
        rotation(RotationRequest) -> RotationResponse;
        salvage(SalvageRequest) -> SalvageResponse;
        salvage_changes(SalvageChangesRequest) -> SalvageChangesResponse;
        salvage_keyring(SalvageKeyringRequest) -> SalvageKeyringResponse;
    }
    invitation_service_client::InvitationServiceClient<Channel> {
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
    keyring_service_client::KeyringServiceClient<Channel> {
        add_recipient(AddRecipientRequest) -> RecipientList;
        list_recipients(ListRecipientsRequest) -> RecipientList;
        remove_recipients(RemoveRecipientsRequest) -> RecipientList;
    }
    policy_service_client::PolicyServiceClient<Channel> {
        decide_approval(DecideApprovalRequest) -> DecideApprovalResponse;
        lift_block(LiftBlockRequest) -> LiftBlockResponse;
        list_approvals(ListApprovalsRequest) -> ListApprovalsResponse;
        list_requests(ListRequestsRequest) -> ListRequestsResponse, max LARGE_RESPONSE_MAX_BYTES;
        require_approval(RequireApprovalRequest) -> TwoPersonControl;
        set_policy(SetPolicyRequest) -> SetPolicyResponse;
        show_policy(ShowPolicyRequest) -> ShowPolicyResponse;
        show_request(ShowRequestRequest) -> ShowRequestResponse;
    }
    portal_service_client::PortalServiceClient<Channel> {
        sign_in_link(SignInLinkRequest) -> SignInLinkResponse;
    }
    recovery_service_client::RecoveryServiceClient<Channel> {
        ask_many(AskManyRequest) -> AskManyResponse;
        custody(CustodyRequest) -> CustodyResponse;
        escalate(Escalated<RecoverRequest>) -> RecoverResponse;
        find(FindRequest) -> FindResponse, max LARGE_RESPONSE_MAX_BYTES;
        recover(RecoverRequest) -> RecoverResponse;
        reveal_many(RevealManyRequest) -> RevealManyResponse, max LARGE_RESPONSE_MAX_BYTES;
        search(SearchRequest) -> SearchResponse, max LARGE_RESPONSE_MAX_BYTES;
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
