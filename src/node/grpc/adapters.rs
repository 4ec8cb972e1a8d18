//! The gRPC services for clients. Each method finds its caller and calls one operation, which checks the role.

use futures_util::TryStreamExt as _;
use futures_util::future::BoxFuture;
use strongroom_domain::callers::Operation;
use strongroom_domain::callers::Operation::*;
use strongroom_protocol::proto;
use strongroom_protocol::proto::access_service_server::AccessService;
use strongroom_protocol::proto::audit_service_server::AuditService;
use strongroom_protocol::proto::backup_service_server::BackupService;
use strongroom_protocol::proto::cluster_service_server::ClusterService;
use strongroom_protocol::proto::compliance_service_server::ComplianceService;
use strongroom_protocol::proto::correction_service_server::CorrectionService;
use strongroom_protocol::proto::enrolment_service_server::EnrolmentService;
use strongroom_protocol::proto::escrow_service_server::EscrowService;
use strongroom_protocol::proto::invitation_service_server::InvitationService;
use strongroom_protocol::proto::keyring_service_server::KeyringService;
use strongroom_protocol::proto::policy_service_server::PolicyService;
use strongroom_protocol::proto::portal_service_server::PortalService;
use strongroom_protocol::proto::recovery_service_server::RecoveryService;
use tonic::{Request, Response, Streaming};

use super::{CallerConnection, StatusStream, caller_of, connection, streamed};
use crate::service::authz::{Caller, check_certificate};
use crate::service::gate::{Turn, is_routine};
use crate::service::{RequestStream, Service, ServiceError};

type Reply<T> = Result<Response<T>, tonic::Status>;

/// Implements a gRPC service. Each line in the braces is a unary method that calls the operation of the same name.
/// After its response come the permissions by which [`split`] chooses the role. Other methods follow as for `method!`.
/// `Status` among them keeps root on the node in the role of the node: see [`Service::root_as_operator`].
///
/// An operation takes one more argument than its method, so the method cannot call itself by mistake.
macro_rules! adapter {
    (
        $service:ident { $($method:ident($request:ident) -> $response:ident, $($operation:ident),+;)* }
        $($(type $stream:ident = $items:ty;)? async fn $other:ident $arguments:tt -> $output:ty $body:block)*
    ) => {
        impl $service for Service {
            $(method!($method(service, request: proto::$request) -> proto::$response {
                let (caller, request, _turn) = admit(service, request, &[$($operation),+]).await?;
                Ok(Response::new(Service::$method(service, &caller, request).await?))
            });)*

            $($(type $stream = $items;)? method!($other $arguments -> $output $body);)*
        }
    };
}

/// A method that takes a [`Request`] of one type and gives a [`Reply`] of the other.
///
/// `#[async_trait]` would put the body under the method's lifetime bounds. The compiler caches nothing about `Send` there,
/// and takes many times as long as for this inner function.
macro_rules! method {
    ($name:ident($service:ident, $request:ident: $input:ty) -> $output:ty $body:block) => {
        fn $name<'service: 'call, 'call>(&'service self, request: Request<$input>) -> BoxFuture<'call, Reply<$output>> {
            fn call($service: &Service, $request: Request<$input>) -> BoxFuture<'_, Reply<$output>> {
                Box::pin(async move $body)
            }
            call(self, request)
        }
    };
}

adapter! {
    AccessService {
        show_machine(ShowMachineRequest) -> MachineFacts, ReadAssignments;
        change_machine(ChangeMachineRequest) -> MachineFacts, Correct;
        list_lapsed(ListLapsedRequest) -> ListLapsedResponse, ReadAssignments;
        list_unassigned(ListUnassignedRequest) -> ListUnassignedResponse, ReadAssignments;
        resume_ties(ResumeTiesRequest) -> ResumeTiesResponse, ChangeAssignments;
        show_person(ShowPersonRequest) -> PersonFacts, ReadAssignments;
        release_person(ReleasePersonRequest) -> PersonFacts, ChangeAssignments;
        import_people(ImportPeopleRequest) -> ImportPeopleResponse, EscrowMany;
        import_accounts(ImportAccountsRequest) -> ImportAccountsResponse, EscrowMany;
        list_accounts(ListAccountsRequest) -> ListAccountsResponse, EscrowMany;
        compare_machines(ImportMachinesRequest) -> ImportMachinesResponse, EscrowMany;
    }
}

adapter! {
    AuditService {
        checkpoints(CheckpointsRequest) -> CheckpointsResponse, ReadAudit;
        forget_receiver(ForgetReceiverRequest) -> ForgottenReceiver, ManageReceivers;
    }

    type TestReceiversStream = StatusStream<proto::ReceiverTests>;

    async fn test_receivers(service, request: proto::TestReceiversRequest) -> StatusStream<proto::ReceiverTests> {
        let (caller, request) = split(service, request, &[ManageReceivers])?;
        Ok(streamed(Service::test_receivers(service, &caller, request).await?))
    }

    type EvidenceStream = StatusStream<proto::EvidenceResponse>;

    async fn evidence(service, request: proto::EvidenceRequest) -> StatusStream<proto::EvidenceResponse> {
        let (caller, request) = split(service, request, &[ReadAudit])?;
        Ok(streamed(Service::evidence(service, &caller, request).await?))
    }

    type ReadStream = StatusStream<proto::AuditPart>;

    async fn read(service, request: proto::ReadAuditRequest) -> StatusStream<proto::AuditPart> {
        let (caller, request) = split(service, request, &[ReadAudit])?;
        Ok(streamed(Service::read_audit(service, &caller, request).await?))
    }
}

adapter! {
    BackupService {
        thaw(ThawRequest) -> ThawResponse, BackUp;
    }

    type CreateStream = StatusStream<proto::BackupChunk>;

    async fn create(service, request: proto::CreateBackupRequest) -> StatusStream<proto::BackupChunk> {
        let (caller, request) = split(service, request, &[BackUp])?;
        Ok(streamed(Service::create_backup(service, &caller, request).await?))
    }

    type DrillStream = StatusStream<proto::DrillResponse>;

    async fn drill(service, request: proto::DrillRequest) -> StatusStream<proto::DrillResponse> {
        let (caller, request) = split(service, request, &[BackUp])?;
        Ok(streamed(Service::drill(service, &caller, request).await?))
    }

    type FreezeStream = StatusStream<proto::FreezeResponse>;

    async fn freeze(service, request: proto::FreezeRequest) -> StatusStream<proto::FreezeResponse> {
        let (caller, request) = split(service, request, &[BackUp])?;
        Ok(streamed(Service::freeze(service, &caller, request).await?))
    }
}

adapter! {
    ClusterService {
        locate_member(LocateMemberRequest) -> LocateMemberResponse, ChangeMembership, Status;
        origin(OriginRequest) -> ClusterOrigin, Status;
        rotate_keyring(RotateKeyringRequest) -> RotateKeyringResponse, RotateKeyring;
        status(StatusRequest) -> StatusResponse, Status;
    }

    type ChangeMembershipStream = StatusStream<proto::MemberProgress>;

    async fn change_membership(service, request: proto::MembershipChange) -> StatusStream<proto::MemberProgress> {
        let (caller, request) = split(service, request, &[ChangeMembership])?;
        Ok(streamed(Service::change_membership(service, &caller, request).await?))
    }
}

adapter! {
    ComplianceService {
        request_exemption(RequestExemptionRequest) -> RequestExemptionResponse, RequestExemption;
        decide_exemption(DecideExemptionRequest) -> DecideExemptionResponse, DecideExemption;
        list_exemptions(ListExemptionsRequest) -> ListExemptionsResponse, ReadCompliance;
        show_compliance_policy(ShowCompliancePolicyRequest) -> ShowCompliancePolicyResponse, ReadCompliance;
        set_compliance_policy(SetCompliancePolicyRequest) -> SetCompliancePolicyResponse, SetCompliancePolicy;
        show_key_states(ShowKeyStatesRequest) -> RotationResponse, Escrow;
        show_requirements(ShowRequirementsRequest) -> MachineRequirements, ReadCompliance, ReportCompliance;
    }

    async fn put(service, request: proto::PutComplianceRequest) -> proto::PutComplianceResponse {
        let (caller, request, _turn) = admit(service, request, &[ReportCompliance]).await?;
        Ok(Response::new(Service::put_compliance(service, &caller, request).await?))
    }

    async fn get(service, request: proto::GetComplianceRequest) -> proto::GetComplianceResponse {
        let (caller, request) = split(service, request, &[ReadCompliance])?;
        Ok(Response::new(Service::get_compliance(service, &caller, request).await?))
    }

    type PutManyStream = StatusStream<proto::PutManyResponse>;

    async fn put_many(service, request: Streaming<proto::PutManyRequest>) -> StatusStream<proto::PutManyResponse> {
        let (caller, request, _turn) = admit(service, request, &[ReportComplianceMany]).await?;
        Ok(streamed(Service::put_many_compliance(service, &caller, received(request)).await?))
    }

    type ReportStream = StatusStream<proto::ReportChunk>;

    async fn report(service, request: proto::ReportRequest) -> StatusStream<proto::ReportChunk> {
        let (caller, request) = split(service, request, &[ReadAudit, ReadAssignments, ReadCompliance])?;
        Ok(streamed(Service::report(service, &caller, request).await?))
    }
}

adapter! {
    CorrectionService {
        change_key(ChangeKeyRequest) -> MachineFacts, Correct;
        list_departures(ListDeparturesRequest) -> ListDeparturesResponse, ReadAssignments;
        forget_person(ForgetPersonRequest) -> CorrectionStep, Correct;
        list_imports(ListImportsRequest) -> ListImportsResponse, ListImports;
        undo_import(UndoImportRequest) -> CorrectionStep, UndoImport;
        verify_keys(VerifyKeysRequest) -> VerifyKeysResponse, EscrowMany;
        join_sources(JoinSourcesRequest) -> JoinSourcesResponse, EscrowMany;
        count_import(CountImportRequest) -> CountImportResponse, EscrowMany;
    }
}

adapter! {
    EnrolmentService {
        create_enrolment_key(CreateEnrolmentKeyRequest) -> CreateEnrolmentKeyResponse, ManageEnrolment;
        revoke_enrolment(RevokeEnrolmentRequest) -> RevokeEnrolmentResponse, ManageEnrolment;
        list_enrolment_keys(ListEnrolmentKeysRequest) -> ListEnrolmentKeysResponse, ReadCompliance;
        list_devices(ListDevicesRequest) -> ListDevicesResponse, ReadCompliance;
        list_refusals(ListRefusalsRequest) -> ListRefusalsResponse, ReadAssignments;
    }

    async fn enrol(service, request: proto::EnrolRequest) -> proto::DeviceCertificate {
        let CallerConnection { certificate, address } = connection(&request)?.clone();
        let (source, request) = (service.source(address), request.into_inner());
        let _turn = service.gate.enter().await?;
        Ok(Response::new(match certificate.computer() {
            Some(computer) => {
                check_certificate(&service.tls, &certificate)?;
                service.enrol_computer(source, request, computer).await?
            }
            None => Service::enrol(service, source, request).await?,
        }))
    }
}

adapter! {
    EscrowService {
        escrow(EscrowRequest) -> EscrowResponse, Escrow;
        rotation(RotationRequest) -> RotationResponse, Escrow;
        confirm_key(ConfirmKeyRequest) -> ConfirmKeyResponse, Escrow;
        import_machines(ImportMachinesRequest) -> ImportMachinesResponse, EscrowMany;
        salvage(SalvageRequest) -> SalvageResponse, Salvage;
        salvage_changes(SalvageChangesRequest) -> SalvageChangesResponse, Salvage;
        salvage_keyring(SalvageKeyringRequest) -> SalvageKeyringResponse, Salvage;
    }

    type EscrowManyStream = StatusStream<proto::EscrowManyResponse>;

    async fn escrow_many(service, request: Streaming<proto::EscrowManyRequest>) -> StatusStream<proto::EscrowManyResponse> {
        let (caller, request, _turn) = admit(service, request, &[EscrowMany]).await?;
        Ok(streamed(Service::escrow_many(service, &caller, received(request)).await?))
    }
}

adapter! {
    InvitationService {
        adopt_authority(AdoptAuthorityRequest) -> Directory, Status;
        approve_invitation(ApproveInvitationRequest) -> Invitation, ManageAccess;
        withdraw_invitation(WithdrawInvitationRequest) -> Invitation, ManageAccess, ChangeMembership;
        list_access(ListAccessRequest) -> AccessList, ReadAssignments;
        revoke_access(RevokeAccessRequest) -> RevokeAccessResponse, ManageAccess;
        revoke_node(RevokeNodeRequest) -> RevokeAccessResponse, ChangeMembership, Status;
        show_directory(DirectoryRequest) -> Directory, Status;
        show_authority(ShowAuthorityRequest) -> AuthorityStatus, ReadCompliance;
    }

    async fn invite(service, request: proto::InviteRequest) -> proto::InviteResponse {
        let operation = if request.get_ref().name.is_empty() { ChangeMembership } else { ManageAccess };
        let (caller, request) = split(service, request, &[operation, Status])?;
        Ok(Response::new(Service::invite(service, &caller, request).await?))
    }

    async fn redeem(service, request: proto::RedeemRequest) -> proto::Credential {
        let source = service.source(connection(&request)?.address);
        Ok(Response::new(Service::redeem(service, source, request.into_inner()).await?))
    }

    type JoinStream = StatusStream<proto::MemberProgress>;

    async fn join(service, request: proto::JoinRequest) -> StatusStream<proto::MemberProgress> {
        let (caller, request) = split(service, request, &[])?;
        Ok(streamed(Service::join(service, &caller, request).await?))
    }
}

adapter! {
    KeyringService {
        add_recipient(AddRecipientRequest) -> RecipientList, ChangeRecipients;
        remove_recipients(RemoveRecipientsRequest) -> RecipientList, ChangeRecipients;
        list_recipients(ListRecipientsRequest) -> RecipientList, ShowPolicy;
    }
}

adapter! {
    PolicyService {
        show_policy(ShowPolicyRequest) -> ShowPolicyResponse, ShowPolicy;
        set_policy(SetPolicyRequest) -> SetPolicyResponse, SetPolicy;
        list_approvals(ListApprovalsRequest) -> ListApprovalsResponse, Approve;
        list_requests(ListRequestsRequest) -> ListRequestsResponse, ManageAccess, ShowPolicy;
        show_request(ShowRequestRequest) -> ShowRequestResponse, ManageAccess, Approve;
        require_approval(RequireApprovalRequest) -> TwoPersonControl, SetPolicy;
        lift_block(LiftBlockRequest) -> LiftBlockResponse, ManageAccess;
    }

    async fn decide_approval(service, request: proto::DecideApprovalRequest) -> proto::DecideApprovalResponse {
        let (caller, request) = split(service, request, &[Approve])?;
        // The policy may accept only one of the caller's roles.
        let approvers = if caller.source.profile().is_some() { service.policy()?.approval.approvers } else { Vec::new() };
        let caller = service.acting(caller, |role| approvers.contains(&role).then_some(0));
        Ok(Response::new(Service::decide_approval(service, &caller, request).await?))
    }
}

adapter! {
    PortalService {
        sign_in_link(SignInLinkRequest) -> SignInLinkResponse, Find;
    }
}

adapter! {
    RecoveryService {
        find(FindRequest) -> FindResponse, ReadAssignments, Find;
        search(SearchRequest) -> SearchResponse, ReadAssignments, Find;
        recover(RecoverRequest) -> RecoverResponse, Recover;
        custody(CustodyRequest) -> CustodyResponse, Custody;
        escalate(RecoverRequest) -> RecoverResponse, Recover;
        ask_many(AskManyRequest) -> AskManyResponse, Recover;
        reveal_many(RevealManyRequest) -> RevealManyResponse, Recover;
    }
}

/// The [caller](caller_of) and the message of a request.
fn split<T>(
    service: &Service,
    request: Request<T>,
    operations: &[Operation],
) -> Result<(Caller, T), ServiceError> {
    Ok((caller_of(service, &request, operations)?, request.into_inner()))
}

/// As [`split`], but a device or an importer first waits for its turn. A stream needs one only to begin: its slot
/// bounds the rest.
async fn admit<T>(
    service: &Service,
    request: Request<T>,
    operations: &[Operation],
) -> Result<(Caller, T, Option<Turn>), ServiceError> {
    let (caller, message) = split(service, request, operations)?;
    // A client asks for the node's cluster before its first call, and must not wait twice.
    let takes_turn = is_routine(caller.identity.role) && operations != [Status];
    let turn = if takes_turn { Some(service.gate.enter().await?) } else { None };
    Ok((caller, message, turn))
}

/// The messages of a client, as an operation reads them.
fn received<T: Send + 'static>(messages: Streaming<T>) -> RequestStream<T> {
    RequestStream::new(messages.map_err(ServiceError::from))
}
