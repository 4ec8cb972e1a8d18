//! Every public path of the library of commit 5651a1f, apart from types that macros define.
//!
//! It must compile with every later version: never remove a path.
#![allow(deprecated, unused_imports)]

use strongroom::agent::{
    Agent as _, AgentError as _, AgentErrorKind as _, AgentKey as _, AgentState as _, Asking as _,
    ENROLMENT_KEY_FILE as _, EncryptOrder as _, KeyStanding as _, KeyStep as _, ManagedVolume as _,
    RoundOutcome as _, Uplink as _, UsersKey as _, has_cryptsetup as _,
};
use strongroom::backup::{
    Backup as _, BackupContents as _, BackupError as _, BackupKeeper as _, FREEZE_MAX as _, FirstMember as _,
    restore as _,
};
use strongroom::cli::run as _;
use strongroom::client::{
    ATTEMPT_TIMEOUT as _, Answer as _, AuditTrail as _, BackupDownload as _, BulkAnswer as _, BulkKept as _,
    BulkRefused as _, CALL_TIMEOUT as _, Client as _, ClientError as _, ClientOptions as _, Decision as _,
    Deposit as _, ENDPOINTS_MAX as _, EndpointAddress as _, EndpointTrouble as _, ErrorAnswer as _,
    ExemptionDecision as _, ImportedDeposit as _, MachineNoted as _, MembershipChange as _, Preference as _,
    Recovered as _, RecoveredKey as _, Report as _, Salvaged as _, Trouble as _, UNANSWERED_MAX as _,
};
use strongroom::config::{
    ADMIN_PORT as _, AGENT_CONFIG_FILE as _, API_PORT as _, Advertise as _, AgentSettings as _,
    BackupSettings as _, CheckinSettings as _, Config as _, ConfigError as _, ENVIRONMENT_PREFIX as _,
    FleetKey as _, IdentityFile as _, Listen as _, Loaded as _, NodeLimits as _, OidcSettings as _,
    Overrides as _, PEER_PORT as _, Period as _, RaftSettings as _, Recovery as _, TlsFiles as _,
    Upgrade as _, ValueSource as _, WEB_PORT as _, WebSettings as _, provider_url as _, variable_of as _,
};
use strongroom::domain::apply::{
    APPROVALS_MAX as _, COMPLIANCE_BATCH_MAX as _, ESCROWS_PER_ENTRY_MAX as _,
    ESCROWS_PER_ENTRY_MAX_BYTES as _, EXEMPTION_REQUESTS_PER_HOUR_MAX as _, KEYRING_MAX_BYTES as _,
    MACHINES_PER_ENTRY_MAX as _, MachineMigration as _, NODE_ADDRESS_MAX_BYTES as _, NODES_MAX as _,
    REASON_MAX_BYTES as _, RECIPIENT_MAX_BYTES as _, RESEAL_ROWS_MAX as _, REVIEWED_PER_ENTRY_MAX as _,
    SALVAGED_PER_ENTRY_MAX as _, SALVAGED_PER_ENTRY_MAX_BYTES as _, SEALED_OVERHEAD_MAX_BYTES as _,
    SOURCE_ADDRESS_MAX_BYTES as _, ZONE_MAX_BYTES as _, apply as _, check_entry as _, check_reason as _,
    due as _, gone as _, missing as _, package_bytes as _, salvaged as _, sealed_bytes as _,
    sealed_digest as _, too_new as _,
};
use strongroom::domain::audit::check::{
    Checked as _, Checker as _, Expectation as _, Fault as _, SignedHead as _, Tampering as _,
};
use strongroom::domain::audit::event::{AuditEvent as _, AuditRecord as _};
use strongroom::domain::audit::facts::{AnsweredBy as _, AuditOutcome as _, Facts as _};
use strongroom::domain::audit::hash::record_hash as _;
use strongroom::domain::audit::line::{
    LINE_MAX_BYTES as _, RECORD_TYPE as _, StatedRecord as _, parse as _, render as _,
};
use strongroom::domain::audit::query::{Filter as _, PAGE_RECORDS_MAX as _, Window as _};
use strongroom::domain::audit::{
    AuditEvent as _, AuditRecord as _, BrokenChain as _, ChainHead as _, follow as _, follow_stored as _,
    record_hash as _,
};
use strongroom::domain::backup::{
    BackupAction as _, BackupPoint as _, BackupRecord as _, DrillOutcome as _, FAULT_MAX_CHARS as _,
    RestoreCluster as _, backup_records as _,
};
use strongroom::domain::command::{
    Action as _, AdmitNode as _, ApprovalAsked as _, BatchedEscrow as _, Command as _, ConfirmKey as _,
    Contact as _, DecideApproval as _, DecideExemption as _, Escrow as _, EscrowAnswer as _, Escrowed as _,
    ImportOutcome as _, ImportedKey as _, Initialize as _, KeyConfirmed as _, RecoverCluster as _,
    Refusal as _, RemoveNode as _, Reply as _, RequestExemption as _, Reseal as _, ResealedKey as _,
    Reveal as _, Revealed as _, ReviewedMachine as _, SalvageOutcome as _, SalvagedKey as _, SetPolicy as _,
    UploadOutcome as _,
};
use strongroom::domain::compliance::codes::CODES as _;
use strongroom::domain::compliance::contact::{
    AHEAD_MAX_MS as _, Ahead as _, CONFIRMATIONS_MAX as _, LastContact as _, LastReport as _,
    is_contact_due as _,
};
use strongroom::domain::compliance::exemption::{
    EndedExemption as _, Exemption as _, ExemptionGrant as _, ExemptionRejection as _, ExemptionRequest as _,
    ExemptionRuling as _,
};
use strongroom::domain::compliance::facts::{
    DOCUMENT_MAX_BYTES as _, DeviceError as _, DevicePolicy as _, ERROR_TEXT_MAX_BYTES as _,
    MachineReport as _, PROTECTORS_MAX as _, REASONS_MAX as _, RECOVERY_KEYS_MAX as _, SCHEMA as _,
    TEXT_MAX_BYTES as _, USERS_MAX as _, VOLUMES_MAX as _, VolumeReport as _, check_text as _,
};
use strongroom::domain::compliance::findings::{Finding as _, findings as _};
use strongroom::domain::compliance::history::{
    AGAIN_MAX as _, AROUND_MAX as _, AT_ONCE_MAX_MS as _, CHANGES_MAX as _, ComplianceChange as _,
    ComplianceHistory as _, HISTORY_MAX_BYTES as _, HISTORY_MAX_DAYS as _, HistoryIndex as _,
    HistoryWrites as _, Moment as _, ReportTime as _, RunEntry as _, around as _, as_of as _,
    is_too_old as _,
};
use strongroom::domain::compliance::policy::{
    CompliancePolicy as _, CompliancePolicyRecord as _, DAYS_MAX as _, DriveSetting as _,
    POLICY_MAX_BYTES as _,
};
use strongroom::domain::compliance::record::{
    CLOCK_AHEAD_MAX_MS as _, ComplianceRecord as _, Merged as _, ReportMerger as _, credible_time as _,
};
use strongroom::domain::compliance::state::{
    MachineState as _, VOLUME_STATE_MAX_BYTES as _, VolumeState as _,
};
use strongroom::domain::compliance::state_at::StateAt as _;
use strongroom::domain::compliance::verdict::{
    Evidence as _, KeyFacts as _, Reason as _, Verdict as _, verdict as _,
};
use strongroom::domain::compliance::{
    Code as _, ComplianceChange as _, ComplianceHistory as _, CompliancePolicy as _,
    CompliancePolicyRecord as _, ComplianceRecord as _, DeviceError as _, DevicePolicy as _,
    EndedExemption as _, Evidence as _, Exemption as _, ExemptionGrant as _, ExemptionRejection as _,
    ExemptionRequest as _, ExemptionRuling as _, Finding as _, FindingKind as _, HistoryIndex as _,
    KeyFacts as _, LastContact as _, LastReport as _, MachineReport as _, MachineState as _, Merged as _,
    Moment as _, Reason as _, ReasonKind as _, ReportMerger as _, ReportTime as _, StateAt as _, Status as _,
    Verdict as _, VolumeReport as _, VolumeState as _, words as _,
};
use strongroom::domain::deposit::{Deposit as _, ImportedDeposit as _};
use strongroom::domain::disclosure::{
    DENIALS_PER_HOUR_MAX as _, DenialCause as _, Disclosure as _, Granted as _, RevealGrounds as _,
    RevealRequest as _, check_denials as _, decide as _,
};
use strongroom::domain::enrolment::{
    DEVICES_PER_KEY_MAX as _, DeviceRecord as _, EnrolmentAction as _, EnrolmentKeyRecord as _,
    EnrolmentScope as _, KEY_DAYS_MAX as _, PublicKeyHash as _, is_enrolled as _,
};
use strongroom::domain::features::FeatureLevel as _;
use strongroom::domain::ids::{
    Identity as _, Invalid as _, LOCAL_DOMAIN as _, MACHINE_ID_MAX_BYTES as _, MachineId as _,
    NAME_MAX_BYTES as _, NodeId as _, Role as _, Timestamp as _, USER_PART_MAX_BYTES as _, UserName as _,
    VOLUME_ID_MAX_BYTES as _, VolumeId as _, is_plain as _, with_domain_before as _,
};
use strongroom::domain::inventory::{Description as _, ImportedMachine as _, InventoryRecord as _};
use strongroom::domain::journal::approvals::{asked_for as _, open_approvals as _};
use strongroom::domain::journal::degraded::{
    ASKED_BY_ONE_MAX as _, Circumstances as _, DegradedOutcome as _, PendingEntries as _,
    decide_approval as _, decide_reveal as _,
};
use strongroom::domain::journal::{
    DegradedAsk as _, DegradedDecision as _, DegradedReveal as _, JournalEntry as _, JournalEvent as _,
    JournalPlace as _, Knowledge as _, REFUSAL_MAX_BYTES as _,
};
use strongroom::domain::json::{fault as _, read as _};
use strongroom::domain::key_requests::{
    ApprovalSteps as _, KeyRequest as _, RECENT_MS as _, RECORDS_MAX as _, RequestState as _, recent as _,
};
use strongroom::domain::lookup::find::{
    FIND_BRIEFLY_ROWS_MAX as _, FIND_LIMIT_DEFAULT as _, FIND_LIMIT_MAX as _, FIND_ROWS_MAX as _,
    FoundKey as _, FoundKeys as _, KEY_ID_PREFIX_MIN_DIGITS as _, KeyIdPrefix as _, LookupError as _,
    Query as _, find as _, find_briefly as _,
};
use strongroom::domain::lookup::{
    AUDIT_PAGE_MAX as _, FIND_BRIEFLY_ROWS_MAX as _, FIND_LIMIT_DEFAULT as _, FIND_LIMIT_MAX as _,
    FIND_ROWS_MAX as _, FoundKey as _, FoundKeys as _, KEY_ID_PREFIX_MIN_DIGITS as _, KeyIdPrefix as _,
    LookupError as _, Query as _, approval as _, approvals as _, audit as _, cluster as _, compliance as _,
    compliance_changes as _, compliance_policy as _, compliance_policy_record as _, denials as _,
    departed as _, exemption as _, exemption_requests as _, feature_level as _, find_briefly as _,
    has_departed as _, heads as _, history as _, inventory as _, is_displaced as _, is_last_report as _,
    is_put_back as _, key as _, keyring as _, keys_after as _, last_contact as _, last_report as _,
    machine as _, node as _, nodes as _, origin as _, policy as _, policy_record as _, reconciled as _,
    resealing as _, reveals as _, session_generation as _, user_domains as _,
};
use strongroom::domain::memory::Memory as _;
use strongroom::domain::names::{
    CALLED_MAX as _, MachineName as _, NamedMachine as _, domain_by as _, domain_of as _, duplicate_of as _,
    find_by_name as _, is_same_domain as _, names_of as _, real_domain as _, reported_names as _,
    resolve as _, sealed_for as _, speaks_for as _, with_domain as _,
};
use strongroom::domain::policy::document::{
    APPROVAL_MAX_MINUTES as _, ApprovalRule as _, Kinds as _, PATTERN_MAX_BYTES as _, PATTERNS_MAX as _,
    POLICY_MAX_BYTES as _, Policy as _, REASON_MAX_CHARS as _, REASONS_MAX as _, REVEALS_MAX as _,
    Reasons as _, RevealLimits as _, WithoutQuorum as _,
};
use strongroom::domain::policy::{Domains as _, Operation as _, allows as _, must_name_user as _};
use strongroom::domain::records::{
    Approval as _, AuditEvent as _, AuditRecord as _, ClusterRecord as _, DenialTally as _,
    DepartedNode as _, ExemptionTally as _, FeatureLevelRecord as _, Fingerprint as _,
    KEYS_PER_MACHINE_MAX as _, KeyHistory as _, KeyOrigin as _, KeyRecord as _, KeyState as _,
    KeyringRecord as _, LogPosition as _, MachineRecord as _, NodeRecord as _, PolicyRecord as _,
    ReconciledEntry as _, ResealRecord as _, RevealTally as _, ReviewRecord as _, Sealed as _,
    SessionGeneration as _, Source as _, USERS_PER_MACHINE_MAX as _, UsedApproval as _,
};
use strongroom::domain::reports::bundle::{Bundle as _, without_secrets as _};
use strongroom::domain::reports::census::{
    BY_URGENCY as _, COURSE_WEEKS as _, Census as _, LineOrder as _, MachineLine as _, MachinePortrait as _,
};
use strongroom::domain::reports::query::{
    ACTOR_MAX_BYTES as _, MachineFilter as _, MachinePattern as _, MachineQuery as _, PATTERN_MAX_BYTES as _,
    RecoveryFilter as _, ReportKind as _, stale_days as _,
};
use strongroom::domain::reports::recovery::AuditedRequest as _;
use strongroom::domain::reports::row::{Cell as _, Column as _, ColumnKind as _, LIST_SEPARATOR as _};
use strongroom::domain::reports::{
    AuditedRequest as _, Bundle as _, Cell as _, Column as _, ColumnKind as _, LIST_SEPARATOR as _,
    MachineFilter as _, MachinePattern as _, MachineQuery as _, RecoveryFilter as _, ReportBuilder as _,
    ReportKind as _, without_secrets as _,
};
use strongroom::domain::rotation::{
    MachineKeyState as _, PENDING_PER_VOLUME_MAX as _, RotationStatus as _, all_keys_of as _, key_of as _,
    keys_of as _, status as _,
};
use strongroom::domain::rows::{
    Heads as _, MachineKey as _, ONLY_ROW as _, OlderKey as _, REQUESTS_MAX as _, RequestRow as _,
    RequestSlot as _, UserMachine as _, number_key as _,
};
use strongroom::domain::secrets::bitlocker::{PACKAGE_MAX_BYTES as _, from_halves as _};
use strongroom::domain::secrets::filevault::from_bytes as _;
use strongroom::domain::secrets::generic::{GENERIC_MAX_BYTES as _, TPM_OWNER_MAX_BYTES as _};
use strongroom::domain::secrets::luks::from_bytes as _;
use strongroom::domain::secrets::{
    FoundSecret as _, SECRET_MAX_BYTES as _, SecretKind as _, canonical as _, check_is_none as _, found as _,
    kind_of as _, likely_kind as _, package as _,
};
use strongroom::domain::state::{Row as _, Rows as _, State as _, StateError as _, Table as _};
use strongroom::domain::tally::{DAY_MS as _, HOUR_MS as _, Slots as _, TALLY_SLOT_MS as _};
use strongroom::domain::typed::{
    composed as _, hex_digit as _, is_dash as _, is_separator as _, letters as _, lower as _,
};
use strongroom::error::{causes as _, chain as _, root as _, status as _};
use strongroom::escrow as _;
use strongroom::http::{Admin as _, admin as _};
use strongroom::import::{
    ColumnMapping as _, CsvRows as _, ImportDefaults as _, ImportError as _, ImportFormat as _,
    ImportRecord as _, ImportRow as _, ImportRows as _, JsonRows as _, LINE_MAX_BYTES as _, LdifRows as _,
    Reopen as _, UNKNOWN_VOLUME as _, rows as _,
};
use strongroom::install::{
    InstallError as _, InstallReport as _, InstallStep as _, Installer as _, ProgramFiles as _,
};
use strongroom::local_cluster::{
    AGENT_MACHINE as _, ClusterPlan as _, Layout as _, LocalCluster as _, LocalClusterError as _,
    NODES_MAX as _, NodePlan as _, Ports as _, SETTLE_TIMEOUT as _, START_TIMEOUT as _, STOP_TIMEOUT as _,
};
use strongroom::metadata::{
    APPROVAL_KEY as _, DEGRADED_KEY as _, FIELD_KEY as _, HINT_KEY as _, Malformed as _, NOT_BEGUN_KEY as _,
    REMOVED_KEY as _, REQUEST_ID_KEY as _, REQUEST_ID_MAX_BYTES as _, TraceId as _, carried as _,
};
use strongroom::metrics::{
    CODES as _, ConnectionMetrics as _, Counters as _, EscrowOutcome as _, Histogram as _,
    HistogramValues as _, Label as _, LogMetrics as _, MachineMetrics as _, MethodMetrics as _, Metric as _,
    MetricValues as _, Metrics as _, OpenConnection as _, PortName as _, ProposalOutcome as _,
    RaftMetrics as _, RequestMetrics as _, RevealOutcome as _, Sample as _, SnapshotAction as _,
    TextFormat as _, encode as _,
};
use strongroom::mutation::{VARIABLE as _, VERSION as _, announce as _};
use strongroom::mutex::lock as _;
use strongroom::private_file::{PermissionRule as _, directory_of as _, write as _};
use strongroom::proto::csv::{LIST_JOIN as _, csv_cell as _, csv_writer as _};
use strongroom::proto::json::{JournalReport as _, RevealDetails as _, known as _};
use strongroom::proto::{DESCRIPTORS as _, METHODS as _, peer as _};
use strongroom::raft::admission::clock_skew::{CLOCK_BOUND as _, Skew as _};
use strongroom::raft::admission::disk_space::RESERVE_BYTES as _;
use strongroom::raft::admission::feature_level::{HeldBack as _, held_back as _, supported_by as _};
use strongroom::raft::admission::removed::{Removal as _, ask_whether_removed as _, sentence as _};
use strongroom::raft::consensus::forwarding::{Forwarded as _, check_size as _, told as _};
use strongroom::raft::consensus::leader::{
    COMMAND_MAX_BYTES as _, Committed as _, Forwarded as _, PROPOSALS_MAX_KIB as _, PROPOSE_TIMEOUT as _,
    READ_TIMEOUT as _,
};
use strongroom::raft::consensus::{
    APPLY_TIMEOUT as _, Committed as _, Consensus as _, LEADER_LOST_ELECTIONS as _, NodeOptions as _,
};
use strongroom::raft::disk_loss::doubt::Trust as _;
use strongroom::raft::disk_loss::fork::{contradicts as _, follows_another as _, leads as _, set_aside as _};
use strongroom::raft::disk_loss::salvage::{Salvage as _, Salvager as _};
use strongroom::raft::disk_loss::terms::{NewTerm as _, for_nobody as _, term_of_the_clock as _};
use strongroom::raft::membership::plan::{
    ChangePlan as _, ClusterState as _, LAG_MAX_ENTRIES as _, MemberHealth as _, MemberIds as _,
    ResolvedChange as _, VOTERS_MAX as _, VOTERS_MIN as _, failure_tolerance as _, is_quorum as _, plan as _,
    quorum as _,
};
use strongroom::raft::membership::{
    Change as _, ChangeContext as _, ChangeKind as _, Membership as _, Obstacle as _, PROGRESS_MAX as _,
    Refused as _, Replacement as _, failure_tolerance as _,
};
use strongroom::raft::network::link::Link as _;
use strongroom::raft::network::peers::{
    Addressee as _, CLUSTER_HEADER as _, PEER_MESSAGE_MAX_BYTES as _, PeerClient as _, PeerProgress as _,
    Peers as _, STORAGE_HEADER as _, describe as _,
};
use strongroom::raft::network::{
    Network as _, OfferHeader as _, Peer as _, PeerError as _, SnapshotHeader as _, envelope as _,
};
use strongroom::raft::node::Node as _;
use strongroom::raft::recovery::{
    ASK_TIMEOUT as _, Allowed as _, KnownMembership as _, Loss as _, Objection as _, Survey as _,
    SurveyedMember as _, Survivor as _, ask as _, survey as _,
};
use strongroom::raft::storage::log_store::{LogStore as _, READ_MAX_BYTES as _, log_id as _, position as _};
use strongroom::raft::storage::state_machine::{
    APPLY_BATCH_MAX as _, SnapshotBuilder as _, StateMachine as _, apply_entry as _, snapshot_meta as _,
    snapshot_of as _,
};
use strongroom::raft::storage::{HeldLog as _, Storage as _, StorageOptions as _};
use strongroom::raft::types::{
    EncodedCommands as _, LogId as _, Member as _, Raft as _, Replies as _, Snapshot as _, SnapshotMeta as _,
    Vote as _,
};
use strongroom::raft::upkeep::Upkeep as _;
use strongroom::raft::upkeep::degraded_reveals::{DegradedOutcome as _, DegradedReveals as _};
use strongroom::raft::upkeep::digest_vote::Agreement as _;
use strongroom::raft::upkeep::disk_usage::{Usage as _, UsageMeter as _};
use strongroom::raft::upkeep::divergence::{
    ABOUT_MAX as _, COMPARE_EVERY as _, Divergence as _, LEADERLESS_PATIENCE as _,
};
use strongroom::raft::upkeep::fetch_snapshot::SnapshotOffers as _;
use strongroom::raft::upkeep::key_check::{CompletePass as _, KeyCheck as _, NAMED_MAX as _, Opening as _};
use strongroom::raft::upkeep::reports::Reports as _;
use strongroom::raft::upkeep::reseal::{Resealing as _, RotationOrder as _};
use strongroom::raft::{
    Agreement as _, Committed as _, Consensus as _, Freshness as _, Node as _, NodeError as _,
    NodeOptions as _, PeerView as _, Quarantine as _, RotationOrder as _, StopReason as _, Usage as _,
    Vitals as _, forwarding as _, leader as _, now as _, open_storage as _,
};
use strongroom::rpc::audit::AUDIT_READERS_MAX as _;
use strongroom::rpc::chain::{ChainState as _, FollowedChain as _};
use strongroom::rpc::checkin::{CheckinOutcome as _, CheckinProof as _, CheckinSender as _, Checkins as _};
use strongroom::rpc::compliance::UPLOADERS_MAX as _;
use strongroom::rpc::custody::Guesses as _;
use strongroom::rpc::desk::{ENDED_MAX as _, ListedRequest as _};
use strongroom::rpc::guard::{Caller as _, CallerConnection as _, PeerCaller as _};
use strongroom::rpc::health::DISK_FULL_BYTES as _;
use strongroom::rpc::remedy::{Concern as _, RemedyStep as _};
use strongroom::rpc::report::census::{Censuses as _, FleetQuery as _, KeptCensus as _};
use strongroom::rpc::report::preview::{PolicyEffect as _, PolicyEffects as _};
use strongroom::rpc::report::{REPORTS_MAX as _, machine_filter as _};
use strongroom::rpc::sessions::{LINK_LIFETIME_MS as _, Sessions as _, SignInTicket as _};
use strongroom::rpc::status::{
    degraded as _, detail as _, needs_approval as _, needs_approval_alone as _, shared as _,
};
use strongroom::rpc::wire::{
    check_address as _, check_count as _, deposit as _, freshness as _, key as _, keyring_status as _,
    membership_change as _, millis as _, query as _, request_id as _, reveal as _, uuid as _,
    wants_quorum as _,
};
use strongroom::rpc::{
    API_MESSAGE_MAX_BYTES as _, Context as _, NodeStreams as _, cluster as _, escrow as _, now as _,
    peer as _, policy as _, recovery as _,
};
use strongroom::seal::checkpoint::{CHECKPOINT_TYPE as _, Checkpoint as _, CheckpointStatement as _};
use strongroom::seal::envelope::{EnvelopeKey as _, FileVaultEnvelope as _};
use strongroom::seal::group::GroupSigner as _;
use strongroom::seal::receipt::disclosure::{
    DisclosureReceipt as _, DisclosureStatement as _, DisclosureTag as _, OnRecord as _,
};
use strongroom::seal::receipt::{EscrowStatement as _, Receipt as _, ReceiptError as _};
use strongroom::seal::{
    DATA_KEYS_MAX as _, KEYRING_FORMAT_VERSION as _, Keyring as _, Manifest as _, NodeKey as _, Part as _,
    Resealed as _, SealContext as _, SealError as _, Signed as _, Statement as _, StatementError as _,
    Token as _, context_of as _, is_recipient as _, offline_identity as _, parse_fingerprint as _,
};
use strongroom::secret::Secret as _;
use strongroom::server::offline::{
    LostKey as _, OfflineCopy as _, OfflineState as _, OpenedKey as _, open_key as _,
};
use strongroom::server::preflight::{Findings as _, IsKnown as _, ports_in_use as _, preflight as _};
use strongroom::server::recover::{
    RecoverError as _, RecoveredCluster as _, RecoveryOrder as _, RecoveryPlan as _, plan as _, recover as _,
};
use strongroom::server::restore::{OldMember as _, RestorePlan as _, plan as _, restore as _};
use strongroom::server::{Server as _, ServerError as _, StopSignals as _, initialize as _, load_tls as _};
use strongroom::store::applied::Applied as _;
use strongroom::store::block::{
    BLOCK_MAX_BYTES as _, Block as _, BlockRows as _, LAST_BOUND as _, Packer as _,
};
use strongroom::store::compaction::CompactionLimits as _;
use strongroom::store::digest::{
    Digest as _, DigestValue as _, MILESTONE_EVERY as _, MILESTONES_MAX as _, RECENT_MAX as _,
};
use strongroom::store::directory::{
    DIRECTORY_FORMAT as _, DataDir as _, Inspection as _, Owner as _, RemovalMark as _, Space as _,
    holds_data as _,
};
use strongroom::store::export::{OVERLAY_MAX_PERCENT as _, RowSink as _};
use strongroom::store::format::{
    FormatError as _, Payload as _, VALUE_MAX_BYTES as _, VERSION as _, decode as _, encode as _,
};
use strongroom::store::journal::{
    FILE_MAX_BYTES as _, Journal as _, JournalError as _, JournalStats as _, OWN_ASKS_MAX as _,
    OWN_DENIALS_MAX as _, OWN_ENTRIES_MAX as _, TOLD_ENTRIES_MAX as _,
};
use strongroom::store::log::{
    CACHE_MAX_ENTRIES as _, Log as _, LogOptions as _, LogState as _, QUEUE_MAX_BYTES as _, StoredVote as _,
};
use strongroom::store::machine::{Machine as _, MachineOptions as _, MachineStats as _};
use strongroom::store::note::{Note as _, NoteValue as _};
use strongroom::store::policy::{QUARANTINE_LOG_FACTOR as _, SnapshotPolicy as _, room_for_snapshot as _};
use strongroom::store::promises::{DoubtNote as _, Mark as _, Promises as _, Shortfall as _};
use strongroom::store::quarantine::{Cause as _, Quarantine as _, QuarantineNote as _, Stage as _};
use strongroom::store::recovery::RecoveryNote as _;
use strongroom::store::replaced::{Replaced as _, begin_anew as _};
use strongroom::store::scan::ScanLimits as _;
use strongroom::store::snapshot::{
    SnapshotFile as _, SnapshotHash as _, SnapshotReceiver as _, SnapshotRows as _, Snapshots as _,
};
use strongroom::store::spool::machines::{
    Bundles as _, MachineSink as _, TABLES as _, TABLES_WITH_CHANGES as _,
};
use strongroom::store::spool::sort::{Sorted as _, Sorter as _};
use strongroom::store::spool::{
    Spool as _, SpoolFile as _, SpoolLimits as _, SpoolReader as _, SpoolWriter as _, Spools as _,
};
use strongroom::store::staging::{Staging as _, discard as _};
use strongroom::store::view::{Transaction as _, View as _};
use strongroom::store::{StoreError as _, is_of_the_disk as _};
use strongroom::task::{spawn as _, spawn_blocking as _};
use strongroom::telemetry::{
    LOG_VARIABLE as _, OrderlyStop as _, TelemetryError as _, init as _, orderly_stop as _,
};
use strongroom::text::Utf8 as _;
use strongroom::tls::ca::index::IndexRecord as _;
use strongroom::tls::ca::{
    Authority as _, BACKDATE as _, CA_CERTIFICATE_FILE as _, CA_KEY_FILE as _, CA_VALIDITY as _,
    CLIENT_VALIDITY as _, CRL_FILE as _, DeviceAuthority as _, FileNames as _, INDEX_FILE as _,
    IssueRequest as _, Issued as _, NODE_VALIDITY as _, RequestedKey as _, Selector as _, Validity as _,
};
use strongroom::tls::{
    AUTHORITIES_MAX as _, AUTHORITY_EXPIRY_URGENT as _, AUTHORITY_EXPIRY_WARNING as _, BundleChange as _,
    CertificateExpiry as _, CertificateFacts as _, CertificateFault as _, CertificateKind as _,
    CredentialFile as _, CredentialsProblem as _, DeviceKey as _, EXPIRY_URGENT as _,
    EXPIRY_URGENT_SHARE as _, EXPIRY_WARNING as _, EXPIRY_WARNING_SHARE as _, EnrolmentKey as _,
    ExpectedPeer as _, ForeignAuthority as _, ForeignDevice as _, HANDSHAKE_TIMEOUT as _,
    PeerCertificate as _, ReloadFailure as _, RevocationFile as _, SigningTime as _, Tls as _, TlsError as _,
    TlsPaths as _, TrustAnchors as _, Urgency as _, WebCertificate as _, WebTls as _, certificates_in as _,
    change_bundle as _, https_connector as _,
};
use strongroom::web::https::send as _;
use strongroom::web::{LongAnswer as _, WebConnection as _, WebSetup as _, router as _};
