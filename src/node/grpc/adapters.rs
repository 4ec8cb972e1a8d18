//! The gRPC services for clients. Each method finds its caller and calls one operation, which checks the role.

use futures_util::TryStreamExt as _;
use strongroom_domain::policy::Operation::{self, *};
use strongroom_protocol::proto::latest as proto;
use strongroom_protocol::proto::latest::access_service_server::AccessService;
use strongroom_protocol::proto::latest::audit_service_server::AuditService;
use strongroom_protocol::proto::latest::backup_service_server::BackupService;
use strongroom_protocol::proto::latest::cluster_service_server::ClusterService;
use strongroom_protocol::proto::latest::compliance_service_server::ComplianceService;
use strongroom_protocol::proto::latest::correction_service_server::CorrectionService;
use strongroom_protocol::proto::latest::enrolment_service_server::EnrolmentService;
use strongroom_protocol::proto::latest::escrow_service_server::EscrowService;
use strongroom_protocol::proto::latest::invitation_service_server::InvitationService;
use strongroom_protocol::proto::latest::keyring_service_server::KeyringService;
use strongroom_protocol::proto::latest::policy_service_server::PolicyService;
use strongroom_protocol::proto::latest::portal_service_server::PortalService;
use strongroom_protocol::proto::latest::recovery_service_server::RecoveryService;
use tonic::{Request, Response, Streaming};

use super::audit_reader::reader_of;
use super::{CallerConnection, StatusStream, caller_of, connection, streamed};
use crate::service::authz::{Caller, check_certificate};
use crate::service::gate::{Turn, is_routine};
use crate::service::{RequestStream, Service, ServiceError};

type Reply<T> = Result<Response<T>, tonic::Status>;

/// Implements a gRPC service. Each line in the braces is a unary method that calls the operation of the same name.
/// After its response come the permissions by which [`split`] chooses the role. Other methods follow as plain items.
///
/// An operation takes one more argument than its method, so the method cannot call itself by mistake.
macro_rules! adapter {
    ($service:ident { $($method:ident($request:ident) -> $response:ident, $($operation:ident),+;)* } $($other:tt)*) => {
        #[tonic::async_trait]
        impl $service for Service {
            $(async fn $method(&self, request: Request<proto::$request>) -> Reply<proto::$response> {
                let (caller, request, _turn) = admit(self, request, &[$($operation),+]).await?;
                Ok(Response::new(Service::$method(self, &caller, request).await?))
            })*

            $($other)*
        }
    };
}

adapter! {
    AccessService {
        show_machine(ShowMachineRequest) -> MachineFacts, ReadAssignments;
        change_machine(ChangeMachineRequest) -> MachineFacts, Correct;
        list_lapsed(ListLapsedRequest) -> ListLapsedResponse, ReadAssignments;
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

    async fn test_receivers(
        &self,
        request: Request<proto::TestReceiversRequest>,
    ) -> Reply<Self::TestReceiversStream> {
        let (caller, request) = split(self, request, &[ManageReceivers])?;
        Ok(streamed(Service::test_receivers(self, &caller, request).await?))
    }

    type EvidenceStream = StatusStream<proto::EvidenceResponse>;

    async fn evidence(&self, request: Request<proto::EvidenceRequest>) -> Reply<Self::EvidenceStream> {
        let (caller, request) = split(self, request, &[ReadAudit])?;
        Ok(streamed(Service::evidence(self, &caller, request).await?))
    }

    type ReadStream = StatusStream<proto::AuditPart>;

    async fn read(&self, request: Request<proto::ReadAuditRequest>) -> Reply<Self::ReadStream> {
        let program = reader_of(&request);
        let (caller, request) = split(self, request, &[ReadAudit])?;
        Ok(streamed(Service::read_audit(self, &caller, request, program).await?))
    }
}

adapter! {
    BackupService {
        thaw(ThawRequest) -> ThawResponse, BackUp;
    }

    type CreateStream = StatusStream<proto::BackupChunk>;

    async fn create(&self, request: Request<proto::CreateBackupRequest>) -> Reply<Self::CreateStream> {
        let (caller, request) = split(self, request, &[BackUp])?;
        Ok(streamed(Service::create_backup(self, &caller, request).await?))
    }

    type DrillStream = StatusStream<proto::DrillResponse>;

    async fn drill(&self, request: Request<proto::DrillRequest>) -> Reply<Self::DrillStream> {
        let (caller, request) = split(self, request, &[BackUp])?;
        Ok(streamed(Service::drill(self, &caller, request).await?))
    }

    type FreezeStream = StatusStream<proto::FreezeResponse>;

    async fn freeze(&self, request: Request<proto::FreezeRequest>) -> Reply<Self::FreezeStream> {
        let (caller, request) = split(self, request, &[BackUp])?;
        Ok(streamed(Service::freeze(self, &caller, request).await?))
    }
}

adapter! {
    ClusterService {
        locate_member(LocateMemberRequest) -> LocateMemberResponse, ChangeMembership;
        origin(OriginRequest) -> ClusterOrigin, Status;
        rotate_keyring(RotateKeyringRequest) -> RotateKeyringResponse, RotateKeyring;
    }

    async fn status(&self, request: Request<proto::StatusRequest>) -> Reply<proto::StatusResponse> {
        let (caller, _) = split(self, request, &[Status])?;
        Ok(Response::new(self.status_with_additions(&caller).await?))
    }

    type ChangeMembershipStream = StatusStream<proto::MemberProgress>;

    async fn change_membership(
        &self,
        request: Request<proto::MembershipChange>,
    ) -> Reply<Self::ChangeMembershipStream> {
        let (caller, request) = split(self, request, &[ChangeMembership])?;
        Ok(streamed(Service::change_membership(self, &caller, request).await?))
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

    async fn put(
        &self,
        request: Request<proto::PutComplianceRequest>,
    ) -> Reply<proto::PutComplianceResponse> {
        let (caller, request, _turn) = admit(self, request, &[ReportCompliance]).await?;
        Ok(Response::new(Service::put_compliance(self, &caller, request).await?))
    }

    async fn get(
        &self,
        request: Request<proto::GetComplianceRequest>,
    ) -> Reply<proto::GetComplianceResponse> {
        let (caller, request) = split(self, request, &[ReadCompliance])?;
        Ok(Response::new(Service::get_compliance(self, &caller, request).await?))
    }

    type PutManyStream = StatusStream<proto::PutManyResponse>;

    async fn put_many(
        &self,
        request: Request<Streaming<proto::PutManyRequest>>,
    ) -> Reply<Self::PutManyStream> {
        let (caller, request, _turn) = admit(self, request, &[ReportComplianceMany]).await?;
        Ok(streamed(Service::put_many_compliance(self, &caller, received(request)).await?))
    }

    type ReportStream = StatusStream<proto::ReportChunk>;

    async fn report(&self, request: Request<proto::ReportRequest>) -> Reply<Self::ReportStream> {
        let (caller, request) = split(self, request, &[ReadAudit, ReadAssignments, ReadCompliance])?;
        Ok(streamed(Service::report(self, &caller, request).await?))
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

    async fn enrol(&self, request: Request<proto::EnrolRequest>) -> Reply<proto::DeviceCertificate> {
        let CallerConnection { certificate, address } = connection(&request)?.clone();
        let (source, request) = (self.source(address), request.into_inner());
        let _turn = self.gate.enter().await?;
        Ok(Response::new(match certificate.computer() {
            Some(computer) => {
                check_certificate(&self.tls, &certificate)?;
                self.enrol_computer(source, request, computer).await?
            }
            None => Service::enrol(self, source, request).await?,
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

    async fn escrow_many(
        &self,
        request: Request<Streaming<proto::EscrowManyRequest>>,
    ) -> Reply<Self::EscrowManyStream> {
        let (caller, request, _turn) = admit(self, request, &[EscrowMany]).await?;
        Ok(streamed(Service::escrow_many(self, &caller, received(request)).await?))
    }
}

adapter! {
    InvitationService {
        adopt_authority(AdoptAuthorityRequest) -> Directory, Status;
        approve_invitation(ApproveInvitationRequest) -> Invitation, ManageAccess;
        withdraw_invitation(WithdrawInvitationRequest) -> Invitation, ManageAccess, ChangeMembership;
        list_access(ListAccessRequest) -> AccessList, ReadAssignments;
        revoke_access(RevokeAccessRequest) -> RevokeAccessResponse, ManageAccess;
        revoke_node(RevokeNodeRequest) -> RevokeAccessResponse, ChangeMembership;
        show_directory(DirectoryRequest) -> Directory, Status;
        show_authority(ShowAuthorityRequest) -> AuthorityStatus, ReadCompliance;
    }

    async fn invite(&self, request: Request<proto::InviteRequest>) -> Reply<proto::InviteResponse> {
        let operation = if request.get_ref().name.is_empty() { ChangeMembership } else { ManageAccess };
        let (caller, request) = split(self, request, &[operation])?;
        Ok(Response::new(Service::invite(self, &caller, request).await?))
    }

    async fn redeem(&self, request: Request<proto::RedeemRequest>) -> Reply<proto::Credential> {
        let source = self.source(connection(&request)?.address);
        Ok(Response::new(Service::redeem(self, source, request.into_inner()).await?))
    }

    type JoinStream = StatusStream<proto::MemberProgress>;

    async fn join(&self, request: Request<proto::JoinRequest>) -> Reply<Self::JoinStream> {
        let (caller, request) = split(self, request, &[])?;
        Ok(streamed(Service::join(self, &caller, request).await?))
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

    async fn decide_approval(&self, request: Request<proto::DecideApprovalRequest>) -> Reply<proto::DecideApprovalResponse> {
        let (caller, request) = split(self, request, &[Approve])?;
        // The policy may accept only one of the caller's roles.
        let approvers = if caller.source.profile().is_some() { self.policy()?.approval.approvers } else { Vec::new() };
        let caller = self.acting(caller, |role| approvers.contains(&role).then_some(0));
        Ok(Response::new(Service::decide_approval(self, &caller, request).await?))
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
