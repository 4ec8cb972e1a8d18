// @generated from rustdoc's JSON of release 0.2.0. Never edit it.
//! Every documented path of 0.2.0, with a complete pattern or match for each type that allows one.
#![allow(warnings)]
use strongroom::agent::Agent as _;
fn f0(x: &strongroom::agent::Agent) { let strongroom::agent::Agent { r#settings: _, r#endpoints: _, r#timeout: _, r#last_credentials: _, } = x; }
use strongroom::agent::AgentError as _;
fn f1(x: &strongroom::agent::AgentError) { let strongroom::agent::AgentError { r#kind: _, r#message: _, } = x; }
use strongroom::agent::AgentErrorKind as _;
fn f2(x: &strongroom::agent::AgentErrorKind) { use strongroom::agent::AgentErrorKind as T; match x { T::Away { .. } | T::Denied { .. } | T::NeedsPerson { .. } | T::Invalid { .. } | T::Failed { .. } => {} } }
use strongroom::agent::AgentKey as _;
fn f3(x: &strongroom::agent::AgentKey) { let strongroom::agent::AgentKey { r#id: _, r#step: _, r#made_at: _, r#receipt: _, r#slot: _, r#digest: _, r#opens: _, } = x; }
use strongroom::agent::AgentState as _;
use strongroom::agent::Asking as _;
fn f5(x: &strongroom::agent::Asking) { use strongroom::agent::Asking as T; match x { T::Never { .. } | T::Once { .. } | T::Terminal { .. } | T::Answered { .. } => {} } }
use strongroom::agent::ENROLMENT_KEY_FILE as _;
use strongroom::agent::EncryptOrder as _;
use strongroom::agent::KeyStanding as _;
fn f8(x: &strongroom::agent::KeyStanding) { use strongroom::agent::KeyStanding as T; match x { T::Good { .. } | T::Seen { .. } | T::Stale { .. } => {} } }
use strongroom::agent::KeyStep as _;
fn f9(x: &strongroom::agent::KeyStep) { use strongroom::agent::KeyStep as T; match x { T::Made { .. } | T::Escrowed { .. } | T::Prepared { .. } | T::Started { .. } | T::Added { .. } | T::Tested { .. } | T::Cleared { .. } | T::Confirmed { .. } => {} } }
use strongroom::agent::LuksVolume as _;
fn f10(x: &strongroom::agent::LuksVolume) { let strongroom::agent::LuksVolume { r#is_system: _, r#own_key: _, r#question: _, r#recovery: _, r#tpm_refuses: _, r#cannot_enrol_tpm: _, r#answer_problem: _, r#passphrases: _, } = x; }
use strongroom::agent::ManagedVolume as _;
fn f11(x: &strongroom::agent::ManagedVolume) { let strongroom::agent::ManagedVolume { r#volume: _, r#device: _, r#is_absent: _, r#key: _, r#next: _, r#encrypt: _, r#new_key_file: _, r#must_rotate: _, r#has_asked: _, r#proved_at: _, r#problem: _, r#other_keys: _, r#bitlocker: _, r#luks: _, } = x; }
use strongroom::agent::OtherKey as _;
fn f12(x: &strongroom::agent::OtherKey) { let strongroom::agent::OtherKey { r#key_id: _, r#slot: _, r#owner: _, } = x; }
use strongroom::agent::Recovery as _;
fn f13(x: &strongroom::agent::Recovery) { let strongroom::agent::Recovery { r#key_id: _, r#since: _, r#is_over: _, r#is_ending: _, } = x; }
use strongroom::agent::RoundOutcome as _;
fn f14(x: &strongroom::agent::RoundOutcome) { let strongroom::agent::RoundOutcome { r#volumes: _, r#problems: _, } = x; }
use strongroom::agent::Uplink as _;
use strongroom::agent::UsersKey as _;
fn f16(x: &strongroom::agent::UsersKey) { use strongroom::agent::UsersKey as T; match x { T::File { .. } | T::Passphrase { .. } => {} } }
use strongroom::agent::has_cryptsetup as _;
use strongroom::backup::Backup as _;
fn f46(x: &strongroom::backup::Backup) { let strongroom::backup::Backup { r#manifest: _, r#snapshot: _, } = x; }
use strongroom::backup::BackupContents as _;
fn f47(x: &strongroom::backup::BackupContents) { let strongroom::backup::BackupContents { r#backup: _, r#rows: _, r#cluster: _, r#keyring: _, r#recipients: _, r#audit: _, } = x; }
use strongroom::backup::BackupError as _;
fn f48(x: &strongroom::backup::BackupError) { use strongroom::backup::BackupError as T; match x { T::NotABackup { .. } | T::Damaged { .. } | T::Flawed { .. } | T::Newer { .. } | T::Signature { .. } | T::Differs { .. } | T::Missing { .. } | T::TooLarge { .. } | T::Io { .. } | T::Node { .. } | T::Seal { .. } | T::State { .. } | T::Tls { .. } => {} } }
use strongroom::backup::BackupKeeper as _;
use strongroom::backup::FREEZE_MAX as _;
use strongroom::backup::FirstMember as _;
fn f51(x: &strongroom::backup::FirstMember) { let strongroom::backup::FirstMember { r#id: _, r#member: _, r#recipient: _, } = x; }
use strongroom::backup::restore as _;
use strongroom::client::ATTEMPT_MIN as _;
use strongroom::client::ATTEMPT_TIMEOUT as _;
use strongroom::client::Answer as _;
use strongroom::client::AuditTrail as _;
use strongroom::client::BackupDownload as _;
use strongroom::client::BulkAnswer as _;
fn f59(x: &strongroom::client::BulkAnswer) { use strongroom::client::BulkAnswer as T; match x { T::Kept { .. } | T::Refused { .. } => {} } }
use strongroom::client::BulkKept as _;
fn f60(x: &strongroom::client::BulkKept) { let strongroom::client::BulkKept { r#key_id: _, r#term: _, r#index: _, r#fingerprint: _, r#at: _, r#already_escrowed: _, } = x; }
use strongroom::client::BulkRefused as _;
fn f61(x: &strongroom::client::BulkRefused) { let strongroom::client::BulkRefused { r#code: _, r#field: _, r#message: _, } = x; }
use strongroom::client::CALL_TIMEOUT as _;
use strongroom::client::Client as _;
use strongroom::client::ClientError as _;
use strongroom::client::ClientOptions as _;
fn f65(x: &strongroom::client::ClientOptions) { let strongroom::client::ClientOptions { r#zone: _, r#timeout: _, r#preference: _, } = x; }
use strongroom::client::Deposit as _;
fn f66(x: &strongroom::client::Deposit) { let strongroom::client::Deposit { r#machine: _, r#volume: _, r#kind: _, r#key_id: _, r#secret: _, r#package: _, r#user: _, r#pending: _, } = x; }
use strongroom::client::ENDPOINTS_MAX as _;
use strongroom::client::EndpointAddress as _;
use strongroom::client::EndpointTrouble as _;
fn f69(x: &strongroom::client::EndpointTrouble) { let strongroom::client::EndpointTrouble { r#endpoint: _, r#what: _, } = x; }
use strongroom::client::ErrorAnswer as _;
fn f70(x: &strongroom::client::ErrorAnswer) { let strongroom::client::ErrorAnswer { r#message: _, r#hint: _, r#field: _, r#endpoint: _, r#request_id: _, r#status: _, } = x; }
use strongroom::client::ExemptionDecision as _;
fn f71(x: &strongroom::client::ExemptionDecision) { use strongroom::client::ExemptionDecision as T; match x { T::Grant { .. } | T::Reject { .. } | T::Revoke { .. } => {} } }
use strongroom::client::ImportedDeposit as _;
fn f72(x: &strongroom::client::ImportedDeposit) { let strongroom::client::ImportedDeposit { r#deposit: _, r#machine_domain: _, r#made_at: _, } = x; }
use strongroom::client::Label as _;
fn f73(x: &strongroom::client::Label) { let strongroom::client::Label { r#serial: _, r#name: _, r#unit: _, r#notes: _, } = x; }
use strongroom::client::MachineNoted as _;
fn f74(x: &strongroom::client::MachineNoted) { use strongroom::client::MachineNoted as T; match x { T::New { .. } | T::KnownBefore { .. } | T::Refused { .. } => {} } }
use strongroom::client::MembershipChange as _;
use strongroom::client::Preference as _;
fn f76(x: &strongroom::client::Preference) { use strongroom::client::Preference as T; match x { T::AsGiven { .. } | T::Nearest { .. } => {} } }
use strongroom::client::Recovered as _;
use strongroom::client::RecoveredKey as _;
fn f78(x: &strongroom::client::RecoveredKey) { let strongroom::client::RecoveredKey { r#secret: _, r#package: _, r#receipt: _, r#details: _, } = x; }
use strongroom::client::Report as _;
use strongroom::client::Salvaged as _;
fn f80(x: &strongroom::client::Salvaged) { use strongroom::client::Salvaged as T; match x { T::Known { .. } | T::Lacking { .. } | T::Kept { .. } | T::Refused { .. } => {} } }
use strongroom::client::Trouble as _;
use strongroom::client::UNANSWERED_MAX as _;
use strongroom::config::ADMIN_PORT as _;
use strongroom::config::AGENT_CONFIG_FILE as _;
use strongroom::config::API_PORT as _;
use strongroom::config::Advertise as _;
fn f88(x: &strongroom::config::Advertise) { let strongroom::config::Advertise { r#api: _, r#peer: _, } = x; }
use strongroom::config::AgentSettings as _;
fn f89(x: &strongroom::config::AgentSettings) { let strongroom::config::AgentSettings { r#endpoints: _, r#zone: _, r#profile: _, r#state_dir: _, r#runtime_dir: _, r#machine: _, r#users: _, r#devices: _, r#unlock_key_files: _, r#rotate_days: _, r#recovery_days: _, r#interval: _, r#start_delay: _, } = x; }
use strongroom::config::BackupSettings as _;
fn f90(x: &strongroom::config::BackupSettings) { let strongroom::config::BackupSettings { r#folder: _, r#every: _, r#keep: _, r#max_bytes: _, r#drill_every: _, } = x; }
use strongroom::config::Channel as _;
fn f91(x: &strongroom::config::Channel) { use strongroom::config::Channel as T; match x { T::Webhook { .. } | T::Syslog { .. } | T::Smtp { .. } | T::Smtps { .. } => {} } }
use strongroom::config::CheckinSettings as _;
fn f92(x: &strongroom::config::CheckinSettings) { let strongroom::config::CheckinSettings { r#fleet_keys: _, r#device_ca: _, r#device_crl: _, r#envelope_key: _, r#envelope_keys: _, r#bitlocker_volume: _, r#root_volume: _, r#requests_per_hour: _, r#new_keys_per_hour: _, } = x; }
use strongroom::config::Config as _;
fn f93(x: &strongroom::config::Config) { let strongroom::config::Config { r#cluster: _, r#node_id: _, r#data_dir: _, r#zone: _, r#listen: _, r#advertise: _, r#tls: _, r#identity: _, r#recovery: _, r#limits: _, r#raft: _, r#upgrade: _, r#web: _, r#backup: _, r#notify: _, } = x; }
use strongroom::config::ConfigError as _;
fn f94(x: &strongroom::config::ConfigError) { use strongroom::config::ConfigError as T; match x { T::Invalid { .. } | T::Read { .. } | T::Render { .. } | T::Syntax { .. } => {} } }
use strongroom::config::ENVIRONMENT_PREFIX as _;
use strongroom::config::EVERY_EVENT as _;
use strongroom::config::FleetKey as _;
fn f97(x: &strongroom::config::FleetKey) { let strongroom::config::FleetKey { r#fleet: _, r#hash: _, } = x; }
use strongroom::config::GROUP_PLACEHOLDER as _;
use strongroom::config::HostAndPort as _;
use strongroom::config::IdentityFile as _;
fn f100(x: &strongroom::config::IdentityFile) { let strongroom::config::IdentityFile { r#node_key: _, r#command: _, r#accept_plain_file: _, } = x; }
use strongroom::config::LANGUAGES as _;
use strongroom::config::Listen as _;
fn f102(x: &strongroom::config::Listen) { let strongroom::config::Listen { r#api: _, r#peer: _, r#admin: _, r#trusted_proxies: _, } = x; }
use strongroom::config::Loaded as _;
use strongroom::config::NodeLimits as _;
fn f104(x: &strongroom::config::NodeLimits) { let strongroom::config::NodeLimits { r#max_connections: _, r#max_in_flight: _, r#drain_timeout_ms: _, } = x; }
use strongroom::config::OidcSettings as _;
fn f105(x: &strongroom::config::OidcSettings) { let strongroom::config::OidcSettings { r#issuer: _, r#client_id: _, r#client_secret_file: _, r#ca: _, r#proxy: _, r#proxy_secret_file: _, r#scopes: _, r#name_claim: _, r#subject_claim: _, r#other_name_claims: _, r#roles_claim: _, r#domains: _, r#default_domain: _, r#staff_domains: _, r#machine_claim: _, r#api_audience: _, r#api_scope: _, r#logout_url: _, r#roles: _, } = x; }
use strongroom::config::Overrides as _;
use strongroom::config::PEER_PORT as _;
use strongroom::config::Period as _;
use strongroom::config::PortalTexts as _;
fn f109(x: &strongroom::config::PortalTexts) { let strongroom::config::PortalTexts { r#notice: _, r#reasons: _, } = x; }
use strongroom::config::QUORUM_TIMEOUT_MS as _;
use strongroom::config::RaftSettings as _;
fn f111(x: &strongroom::config::RaftSettings) { let strongroom::config::RaftSettings { r#heartbeat_ms: _, r#election_min_ms: _, r#election_max_ms: _, r#snapshot_log_bytes: _, r#keep_entries: _, } = x; }
use strongroom::config::ReceiverSettings as _;
fn f112(x: &strongroom::config::ReceiverSettings) { let strongroom::config::ReceiverSettings { r#channel: _, r#url: _, r#url_file: _, r#format: _, r#secret_file: _, r#ca: _, r#cert: _, r#key: _, r#proxy: _, r#proxy_secret_file: _, r#events: _, r#groups: _, r#from: _, r#to: _, r#user_domains: _, } = x; }
use strongroom::config::Recovery as _;
fn f113(x: &strongroom::config::Recovery) { let strongroom::config::Recovery { r#quorum_timeout_ms: _, } = x; }
use strongroom::config::TlsFiles as _;
fn f114(x: &strongroom::config::TlsFiles) { let strongroom::config::TlsFiles { r#ca: _, r#cert: _, r#key: _, r#crl: _, } = x; }
use strongroom::config::TrustedProxies as _;
use strongroom::config::Upgrade as _;
fn f116(x: &strongroom::config::Upgrade) { let strongroom::config::Upgrade { r#hold_feature_level: _, } = x; }
use strongroom::config::ValueSource as _;
fn f117(x: &strongroom::config::ValueSource) { use strongroom::config::ValueSource as T; match x { T::Default { .. } | T::Environment { .. } | T::File { .. } | T::Flag { .. } => {} } }
use strongroom::config::WEB_PORT as _;
use strongroom::config::WebSettings as _;
fn f119(x: &strongroom::config::WebSettings) { let strongroom::config::WebSettings { r#listen: _, r#advertise: _, r#cert: _, r#key: _, r#idle_timeout_ms: _, r#session_timeout_ms: _, r#sign_in_links: _, r#help_contact: _, r#escalation_contact: _, r#notice: _, r#logo: _, r#self_service_reasons: _, r#texts: _, r#oidc: _, r#checkin: _, } = x; }
use strongroom::config::WebhookFormat as _;
fn f120(x: &strongroom::config::WebhookFormat) { use strongroom::config::WebhookFormat as T; match x { T::Json { .. } | T::Slack { .. } | T::Teams { .. } => {} } }
use strongroom::config::provider_url as _;
use strongroom::config::variable_of as _;
use strongroom::domain::access::MachineAccess as _;
fn f123(x: &strongroom::domain::access::MachineAccess) { let strongroom::domain::access::MachineAccess { r#machine: _, r#assignments: _, r#devices: _, r#withheld: _, r#reporter: _, r#system_volume: _, r#new_volume_at: _, r#closed_keys: _, r#names: _, r#claimed_names: _, r#serial: _, r#earlier_namesakes: _, r#former_ids: _, r#absorbing: _, r#imports: _, r#confirmed: _, r#shared: _, r#used_again: _, r#life: _, r#tpm: _, r#unit: _, r#former_units: _, } = x; }
use strongroom::domain::access::assignments::ASSIGNMENTS_MAX as _;
use strongroom::domain::access::assignments::AssignedBy as _;
fn f125(x: &strongroom::domain::access::assignments::AssignedBy) { use strongroom::domain::access::assignments::AssignedBy as T; match x { T::Device { .. } | T::Import { .. } | T::Officer { .. } => {} } }
use strongroom::domain::access::assignments::Assignment as _;
fn f126(x: &strongroom::domain::access::assignments::Assignment) { let strongroom::domain::access::assignments::Assignment { r#user: _, r#source: _, r#first: _, r#last: _, r#rights_from: _, r#end: _, r#is_still_named: _, } = x; }
use strongroom::domain::access::assignments::EndCause as _;
fn f127(x: &strongroom::domain::access::assignments::EndCause) { use strongroom::domain::access::assignments::EndCause as T; match x { T::Lapsed { .. } | T::NewVolume { .. } | T::NewerImport { .. } | T::Removed { .. } | T::Released { .. } | T::DeviceGone { .. } | T::Retired { .. } | T::Undone { .. } => {} } }
use strongroom::domain::access::changes::AccessAction as _;
fn f128(x: &strongroom::domain::access::changes::AccessAction) { use strongroom::domain::access::changes::AccessAction as T; match x { T::Change { .. } | T::Label { .. } | T::SignIn { .. } | T::ImportPeople { .. } | T::ReleasePerson { .. } => {} } }
use strongroom::domain::access::changes::MachineChange as _;
fn f129(x: &strongroom::domain::access::changes::MachineChange) { use strongroom::domain::access::changes::MachineChange as T; match x { T::AddUser { .. } | T::RemoveUser { .. } | T::AcceptDevice { .. } | T::RejectDevice { .. } | T::Release { .. } => {} } }
use strongroom::domain::access::devices::DEVICES_MAX as _;
use strongroom::domain::access::devices::KnownDevice as _;
fn f131(x: &strongroom::domain::access::devices::KnownDevice) { let strongroom::domain::access::devices::KnownDevice { r#id: _, r#identity: _, r#standing: _, r#first_seen: _, r#proved: _, } = x; }
use strongroom::domain::access::devices::PROVED_KEYS_MAX as _;
use strongroom::domain::access::devices::Standing as _;
fn f133(x: &strongroom::domain::access::devices::Standing) { use strongroom::domain::access::devices::Standing as T; match x { T::Unproved { .. } | T::Alone { .. } | T::Proved { .. } | T::Accepted { .. } | T::Rejected { .. } => {} } }
use strongroom::domain::access::devices::WITHHELD_MAX as _;
use strongroom::domain::access::disks::ClosedKey as _;
fn f135(x: &strongroom::domain::access::disks::ClosedKey) { let strongroom::domain::access::disks::ClosedKey { r#key_id: _, r#at: _, r#by_import: _, } = x; }
use strongroom::domain::access::disks::SystemVolume as _;
fn f136(x: &strongroom::domain::access::disks::SystemVolume) { let strongroom::domain::access::disks::SystemVolume { r#volume: _, r#keys: _, r#is_checked: _, r#doubted_since: _, } = x; }
use strongroom::domain::access::imports::ImportStatement as _;
fn f137(x: &strongroom::domain::access::imports::ImportStatement) { let strongroom::domain::access::imports::ImportStatement { r#import: _, r#at: _, r#users: _, r#made_at: _, r#has_new_key: _, r#overrules: _, } = x; }
use strongroom::domain::access::labels::MachineLabel as _;
fn f138(x: &strongroom::domain::access::labels::MachineLabel) { let strongroom::domain::access::labels::MachineLabel { r#machine: _, r#domain: _, r#name: _, r#serial: _, r#tpm: _, r#unit: _, } = x; }
use strongroom::domain::access::labels::NAMES_MAX as _;
use strongroom::domain::access::labels::UNIT_MAX_BYTES as _;
use strongroom::domain::access::labels::usable_unit as _;
use strongroom::domain::access::life::Loss as _;
fn f142(x: &strongroom::domain::access::life::Loss) { let strongroom::domain::access::life::Loss { r#at: _, r#reason: _, r#last_report: _, } = x; }
use strongroom::domain::access::life::MachineLife as _;
fn f143(x: &strongroom::domain::access::life::MachineLife) { let strongroom::domain::access::life::MachineLife { r#retirements: _, r#loss: _, r#is_retired_in_source: _, r#purge_request: _, r#last_key_at: _, } = x; }
use strongroom::domain::access::life::PURGE_REQUEST_DAYS as _;
use strongroom::domain::access::life::RetiredBy as _;
fn f145(x: &strongroom::domain::access::life::RetiredBy) { use strongroom::domain::access::life::RetiredBy as T; match x { T::Officer { .. } | T::Import { .. } | T::Undo { .. } => {} } }
use strongroom::domain::access::life::Retirement as _;
fn f146(x: &strongroom::domain::access::life::Retirement) { let strongroom::domain::access::life::Retirement { r#since: _, r#until: _, r#cause: _, r#reason: _, } = x; }
use strongroom::domain::apply::APPROVALS_MAX as _;
use strongroom::domain::apply::CERTIFICATE_NAME_MAX_BYTES as _;
use strongroom::domain::apply::COMPLIANCE_BATCH_MAX as _;
use strongroom::domain::apply::DISPUTED_MAX as _;
use strongroom::domain::apply::ESCROWS_PER_ENTRY_MAX as _;
use strongroom::domain::apply::ESCROWS_PER_ENTRY_MAX_BYTES as _;
use strongroom::domain::apply::EXEMPTION_REQUESTS_PER_HOUR_MAX as _;
use strongroom::domain::apply::KEYRING_MAX_BYTES as _;
use strongroom::domain::apply::MACHINES_PER_ENTRY_MAX as _;
use strongroom::domain::apply::MachineMigration as _;
fn f156(x: &strongroom::domain::apply::MachineMigration) { use strongroom::domain::apply::MachineMigration as T; match x { T::Nothing { .. } | T::Names { .. } | T::Join { .. } => {} } }
use strongroom::domain::apply::NODES_MAX as _;
use strongroom::domain::apply::NODE_ADDRESS_MAX_BYTES as _;
use strongroom::domain::apply::PEOPLE_PER_ENTRY_MAX as _;
use strongroom::domain::apply::REASON_MAX_BYTES as _;
use strongroom::domain::apply::RECIPIENT_MAX_BYTES as _;
use strongroom::domain::apply::RESEAL_ROWS_MAX as _;
use strongroom::domain::apply::REVIEWED_PER_ENTRY_MAX as _;
use strongroom::domain::apply::SALVAGED_PER_ENTRY_MAX as _;
use strongroom::domain::apply::SALVAGED_PER_ENTRY_MAX_BYTES as _;
use strongroom::domain::apply::SEALED_OVERHEAD_MAX_BYTES as _;
use strongroom::domain::apply::SIGN_INS_PER_HOUR_MAX as _;
use strongroom::domain::apply::SOURCE_ADDRESS_MAX_BYTES as _;
use strongroom::domain::apply::ZONE_MAX_BYTES as _;
use strongroom::domain::apply::apply as _;
use strongroom::domain::apply::check_entry as _;
use strongroom::domain::apply::check_list_fits as _;
use strongroom::domain::apply::check_reason as _;
use strongroom::domain::apply::due as _;
use strongroom::domain::apply::gone as _;
use strongroom::domain::apply::missing as _;
use strongroom::domain::apply::package_bytes as _;
use strongroom::domain::apply::salvaged as _;
use strongroom::domain::apply::sealed_bytes as _;
use strongroom::domain::apply::sealed_digest as _;
use strongroom::domain::apply::too_new as _;
use strongroom::domain::audit::BrokenChain as _;
use strongroom::domain::audit::ChainHead as _;
fn f183(x: &strongroom::domain::audit::ChainHead) { let strongroom::domain::audit::ChainHead { r#sequence: _, r#hash: _, } = x; }
use strongroom::domain::audit::check::Checked as _;
fn f184(x: &strongroom::domain::audit::check::Checked) { let strongroom::domain::audit::check::Checked { r#records: _, r#after: _, r#head: _, r#signed_to: _, } = x; }
use strongroom::domain::audit::check::Checker as _;
use strongroom::domain::audit::check::Expectation as _;
fn f186(x: &strongroom::domain::audit::check::Expectation) { let strongroom::domain::audit::check::Expectation { r#after: _, r#after_hash: _, r#signed: _, r#all_signed: _, r#reaches: _, } = x; }
use strongroom::domain::audit::check::Fault as _;
fn f187(x: &strongroom::domain::audit::check::Fault) { let strongroom::domain::audit::check::Fault { r#sequence: _, r#kind: _, r#why: _, r#line: _, } = x; }
use strongroom::domain::audit::check::SignedHead as _;
fn f188(x: &strongroom::domain::audit::check::SignedHead) { let strongroom::domain::audit::check::SignedHead { r#head: _, r#node: _, } = x; }
use strongroom::domain::audit::check::Tampering as _;
fn f189(x: &strongroom::domain::audit::check::Tampering) { use strongroom::domain::audit::check::Tampering as T; match x { T::Altered { .. } | T::Deleted { .. } | T::Inserted { .. } | T::Reordered { .. } | T::Truncated { .. } | T::Unsigned { .. } => {} } }
use strongroom::domain::audit::context::APPROVER_UNKNOWN as _;
use strongroom::domain::audit::context::PolicyVersion as _;
fn f191(x: &strongroom::domain::audit::context::PolicyVersion) { let strongroom::domain::audit::context::PolicyVersion { r#is_of_compliance: _, r#number: _, } = x; }
use strongroom::domain::audit::context::approver as _;
use strongroom::domain::audit::event::AuditEvent as _;
fn f193(x: &strongroom::domain::audit::event::AuditEvent) { use strongroom::domain::audit::event::AuditEvent as T; match x { T::ClusterInitialized { .. } | T::EscrowConflict { .. } | T::NodeAdmitted { .. } | T::Reveal { .. } | T::ClusterRecovered { .. } | T::FeatureLevelRaised { .. } | T::NodeRemoved { .. } | T::PolicySet { .. } | T::ApprovalAsked { .. } | T::ApprovalDecided { .. } | T::ApprovalUsed { .. } | T::RevealReconciled { .. } | T::KeyringRotated { .. } | T::DataKeysDropped { .. } | T::KeyConfirmed { .. } | T::ApprovalRefused { .. } | T::ApprovalAskReconciled { .. } | T::ApprovalDecisionReconciled { .. } | T::ExemptionRequested { .. } | T::ExemptionDecided { .. } | T::CompliancePolicySet { .. } | T::DenialsUnrecorded { .. } | T::ApprovalAskedAgain { .. } | T::ApprovalUsedAgain { .. } | T::RevealRepeated { .. } | T::KeySalvaged { .. } | T::MachinesJoined { .. } | T::EnrolmentKeyCreated { .. } | T::EnrolmentKeyRevoked { .. } | T::DeviceEnrolled { .. } | T::DeviceRevoked { .. } | T::BackupExported { .. } | T::BackupDrilled { .. } | T::ClusterRestored { .. } | T::UserAdded { .. } | T::UserRemoved { .. } | T::DeviceSettled { .. } | T::MachineReleased { .. } | T::PersonBound { .. } | T::PeopleImported { .. } | T::PersonReleased { .. } | T::AuditExpired { .. } | T::ImportBegun { .. } | T::ImportUndone { .. } | T::UsersRestored { .. } | T::KeyStateChanged { .. } | T::KeyMoved { .. } | T::MachineRenamed { .. } | T::MachineRetired { .. } | T::MachineLost { .. } | T::MachineReactivated { .. } | T::RotationRequested { .. } | T::PurgeRequested { .. } | T::MachinePurged { .. } | T::PersonForgotten { .. } | T::RecipientRequested { .. } | T::RecipientAdded { .. } | T::RecipientRemoved { .. } | T::AuthorityAdopted { .. } | T::Invited { .. } | T::InvitationApproved { .. } | T::InvitationWithdrawn { .. } | T::InvitationUsed { .. } | T::AccessRevoked { .. } | T::ComputerEnrolled { .. } | T::RevocationListStored { .. } | T::SignedIn { .. } | T::ReceiverForgotten { .. } => {} } }
use strongroom::domain::audit::event::AuditRecord as _;
fn f194(x: &strongroom::domain::audit::event::AuditRecord) { let strongroom::domain::audit::event::AuditRecord { r#sequence: _, r#previous: _, r#at: _, r#by: _, r#source: _, r#position: _, r#event: _, } = x; }
use strongroom::domain::audit::evidence::BoundedList as _;
use strongroom::domain::audit::evidence::HeldExemption as _;
fn f196(x: &strongroom::domain::audit::evidence::HeldExemption) { let strongroom::domain::audit::evidence::HeldExemption { r#machine: _, r#reason: _, r#asked_by: _, r#decided_by: _, r#decided_at: _, r#until: _, } = x; }
use strongroom::domain::audit::evidence::LIST_ENTRIES_MAX as _;
use strongroom::domain::audit::evidence::LIST_MAX_BYTES as _;
use strongroom::domain::audit::evidence::ListedRecord as _;
fn f199(x: &strongroom::domain::audit::evidence::ListedRecord) { let strongroom::domain::audit::evidence::ListedRecord { r#record: _, r#approver: _, r#policy_before: _, } = x; }
use strongroom::domain::audit::evidence::PERIOD_DAYS_DEFAULT as _;
use strongroom::domain::audit::evidence::Period as _;
fn f201(x: &strongroom::domain::audit::evidence::Period) { let strongroom::domain::audit::evidence::Period { r#since: _, r#until: _, } = x; }
use strongroom::domain::audit::evidence::PeriodRecords as _;
fn f202(x: &strongroom::domain::audit::evidence::PeriodRecords) { let strongroom::domain::audit::evidence::PeriodRecords { r#range: _, r#counts: _, r#reveals: _, r#reveals_approved: _, r#reveals_without_quorum: _, r#approvals_used_again: _, r#exemptions: _, r#policy: _, r#access: _, r#backups: _, } = x; }
use strongroom::domain::audit::evidence::TextTime as _;
use strongroom::domain::audit::expiry::AuditExpiry as _;
fn f204(x: &strongroom::domain::audit::expiry::AuditExpiry) { let strongroom::domain::audit::expiry::AuditExpiry { r#last: _, r#last_at: _, r#evidence: _, r#deleted_to: _, r#paused_until: _, } = x; }
use strongroom::domain::audit::expiry::DELETED_PER_ENTRY_MAX as _;
use strongroom::domain::audit::expiry::EXPIRY_EVERY_MS as _;
use strongroom::domain::audit::expiry::GRACE_DAYS as _;
use strongroom::domain::audit::expiry::due as _;
use strongroom::domain::audit::expiry::last_expired_in as _;
use strongroom::domain::audit::facts::AnsweredBy as _;
fn f210(x: &strongroom::domain::audit::facts::AnsweredBy) { use strongroom::domain::audit::facts::AnsweredBy as T; match x { T::Degraded { .. } | T::Quorum { .. } => {} } }
use strongroom::domain::audit::facts::AuditOutcome as _;
fn f211(x: &strongroom::domain::audit::facts::AuditOutcome) { use strongroom::domain::audit::facts::AuditOutcome as T; match x { T::Allowed { .. } | T::Denied { .. } => {} } }
use strongroom::domain::audit::facts::Facts as _;
fn f212(x: &strongroom::domain::audit::facts::Facts) { let strongroom::domain::audit::facts::Facts { r#outcome: _, r#source: _, r#actor: _, r#came_in: _, r#decided_at: _, r#machine: _, r#key_id: _, r#other_keys: _, r#user: _, } = x; }
use strongroom::domain::audit::follow as _;
use strongroom::domain::audit::follow_stored as _;
use strongroom::domain::audit::hash::record_hash as _;
use strongroom::domain::audit::kind::EventKind as _;
fn f216(x: &strongroom::domain::audit::kind::EventKind) { use strongroom::domain::audit::kind::EventKind as T; match x { T::KeysShown { .. } | T::KeysDenied { .. } | T::Approvals { .. } | T::Exemptions { .. } | T::Policy { .. } | T::Access { .. } | T::SignIns { .. } | T::Enrolment { .. } | T::Machines { .. } | T::Backups { .. } | T::Cluster { .. } => {} } }
use strongroom::domain::audit::line::LINE_MAX_BYTES as _;
use strongroom::domain::audit::line::Link as _;
fn f218(x: &strongroom::domain::audit::line::Link) { let strongroom::domain::audit::line::Link { r#sequence: _, r#previous: _, r#hash: _, r#genuine: _, } = x; }
use strongroom::domain::audit::line::RECORD_TYPE as _;
use strongroom::domain::audit::line::StatedRecord as _;
fn f220(x: &strongroom::domain::audit::line::StatedRecord) { let strongroom::domain::audit::line::StatedRecord { r#record: _, r#hash: _, r#genuine: _, } = x; }
use strongroom::domain::audit::line::link as _;
use strongroom::domain::audit::line::parse as _;
use strongroom::domain::audit::line::render as _;
use strongroom::domain::audit::query::Filter as _;
fn f224(x: &strongroom::domain::audit::query::Filter) { let strongroom::domain::audit::query::Filter { r#since: _, r#until: _, r#actor: _, r#machines: _, r#key_id: _, r#user: _, r#user_name: _, r#is_partial: _, r#kinds: _, r#outcome: _, r#source: _, } = x; }
use strongroom::domain::audit::query::PAGE_RECORDS_MAX as _;
use strongroom::domain::audit::query::Window as _;
fn f226(x: &strongroom::domain::audit::query::Window) { let strongroom::domain::audit::query::Window { r#after: _, r#to: _, } = x; }
use strongroom::domain::audit::readers::Reader as _;
fn f227(x: &strongroom::domain::audit::readers::Reader) { use strongroom::domain::audit::readers::Reader as T; match x { T::FirstRelease { .. } | T::SecondRelease { .. } | T::Current { .. } => {} } }
use strongroom::domain::backup::BackupAction as _;
fn f228(x: &strongroom::domain::backup::BackupAction) { use strongroom::domain::backup::BackupAction as T; match x { T::Verified { .. } | T::Export { .. } | T::Drilled { .. } | T::Restore { .. } | T::RestoreCopy { .. } | T::Inherit { .. } => {} } }
use strongroom::domain::backup::BackupPoint as _;
fn f229(x: &strongroom::domain::backup::BackupPoint) { let strongroom::domain::backup::BackupPoint { r#index: _, r#at: _, } = x; }
use strongroom::domain::backup::BackupRecord as _;
fn f230(x: &strongroom::domain::backup::BackupRecord) { let strongroom::domain::backup::BackupRecord { r#node: _, r#verified: _, r#drill: _, } = x; }
use strongroom::domain::backup::DrillOutcome as _;
fn f231(x: &strongroom::domain::backup::DrillOutcome) { let strongroom::domain::backup::DrillOutcome { r#backup_index: _, r#keys_opened: _, r#fault: _, } = x; }
use strongroom::domain::backup::FAULT_MAX_CHARS as _;
use strongroom::domain::backup::RestoreCluster as _;
fn f233(x: &strongroom::domain::backup::RestoreCluster) { let strongroom::domain::backup::RestoreCluster { r#cluster: _, r#backup: _, r#node: _, r#keyring: _, } = x; }
use strongroom::domain::backup::backup_records as _;
use strongroom::domain::command::Action as _;
fn f235(x: &strongroom::domain::command::Action) { use strongroom::domain::command::Action as T; match x { T::Initialize { .. } | T::Escrow { .. } | T::Reveal { .. } | T::AdmitNode { .. } | T::RaiseFeatureLevel { .. } | T::RecoverCluster { .. } | T::RemoveNode { .. } | T::SetPolicy { .. } | T::DecideApproval { .. } | T::Reconcile { .. } | T::RotateKeyring { .. } | T::Reseal { .. } | T::DropDataKeys { .. } | T::EscrowPending { .. } | T::ConfirmKey { .. } | T::ReportCompliance { .. } | T::NoteContact { .. } | T::RequestExemption { .. } | T::DecideExemption { .. } | T::SetCompliancePolicy { .. } | T::EscrowMany { .. } | T::ImportMachines { .. } | T::Salvage { .. } | T::ImportKeys { .. } | T::Review { .. } | T::SignOut { .. } | T::Enrolment { .. } | T::Backup { .. } | T::Access { .. } | T::ExpireAudit { .. } | T::Filing { .. } | T::ChangeRecipients { .. } | T::Invitation { .. } | T::StoreList { .. } | T::Notify { .. } | T::NoteSignIn { .. } => {} } }
use strongroom::domain::command::AdmitNode as _;
fn f236(x: &strongroom::domain::command::AdmitNode) { let strongroom::domain::command::AdmitNode { r#node: _, r#keyring: _, } = x; }
use strongroom::domain::command::ApprovalAsked as _;
fn f237(x: &strongroom::domain::command::ApprovalAsked) { let strongroom::domain::command::ApprovalAsked { r#approval: _, r#expires_at: _, } = x; }
use strongroom::domain::command::BatchedEscrow as _;
fn f238(x: &strongroom::domain::command::BatchedEscrow) { let strongroom::domain::command::BatchedEscrow { r#request: _, r#escrow: _, } = x; }
use strongroom::domain::command::Command as _;
fn f239(x: &strongroom::domain::command::Command) { let strongroom::domain::command::Command { r#request: _, r#at: _, r#by: _, r#source: _, r#action: _, } = x; }
use strongroom::domain::command::ConfirmKey as _;
fn f240(x: &strongroom::domain::command::ConfirmKey) { let strongroom::domain::command::ConfirmKey { r#machine: _, r#key_id: _, } = x; }
use strongroom::domain::command::Contact as _;
fn f241(x: &strongroom::domain::command::Contact) { let strongroom::domain::command::Contact { r#machine: _, r#at: _, r#digest: _, } = x; }
use strongroom::domain::command::DecideApproval as _;
fn f242(x: &strongroom::domain::command::DecideApproval) { let strongroom::domain::command::DecideApproval { r#approval: _, r#granted: _, } = x; }
use strongroom::domain::command::DecideExemption as _;
fn f243(x: &strongroom::domain::command::DecideExemption) { let strongroom::domain::command::DecideExemption { r#machine: _, r#exemption: _, r#decision: _, } = x; }
use strongroom::domain::command::Escrow as _;
fn f244(x: &strongroom::domain::command::Escrow) { let strongroom::domain::command::Escrow { r#key_id: _, r#key_id_given: _, r#machine: _, r#volume: _, r#kind: _, r#sealed: _, r#sealed_package: _, r#fingerprint: _, r#user: _, } = x; }
use strongroom::domain::command::EscrowAnswer as _;
fn f245(x: &strongroom::domain::command::EscrowAnswer) { use strongroom::domain::command::EscrowAnswer as T; match x { T::Escrowed { .. } | T::OldDataKey { .. } | T::Refused { .. } | T::NeedsSealing { .. } | T::Deferred { .. } => {} } }
use strongroom::domain::command::Escrowed as _;
fn f246(x: &strongroom::domain::command::Escrowed) { let strongroom::domain::command::Escrowed { r#key_id: _, r#machine: _, r#volume: _, r#fingerprint: _, r#at: _, r#position: _, r#already_escrowed: _, r#keys_left: _, } = x; }
use strongroom::domain::command::ImportOutcome as _;
fn f247(x: &strongroom::domain::command::ImportOutcome) { use strongroom::domain::command::ImportOutcome as T; match x { T::Noted { .. } | T::KnownBefore { .. } | T::Refused { .. } => {} } }
use strongroom::domain::command::ImportedKey as _;
fn f248(x: &strongroom::domain::command::ImportedKey) { let strongroom::domain::command::ImportedKey { r#request: _, r#escrow: _, r#domain: _, r#made_at: _, } = x; }
use strongroom::domain::command::Initialize as _;
fn f249(x: &strongroom::domain::command::Initialize) { let strongroom::domain::command::Initialize { r#cluster: _, r#name: _, r#offline_recipient: _, r#node: _, r#keyring: _, } = x; }
use strongroom::domain::command::KeyConfirmed as _;
fn f250(x: &strongroom::domain::command::KeyConfirmed) { let strongroom::domain::command::KeyConfirmed { r#key_id: _, r#state: _, r#replaced: _, r#rotation_owed_since: _, } = x; }
use strongroom::domain::command::NoteSignIn as _;
fn f251(x: &strongroom::domain::command::NoteSignIn) { let strongroom::domain::command::NoteSignIn { r#way: _, r#roles: _, r#at: _, } = x; }
use strongroom::domain::command::RecoverCluster as _;
fn f252(x: &strongroom::domain::command::RecoverCluster) { let strongroom::domain::command::RecoverCluster { r#cluster: _, r#survivor: _, r#keyring: _, } = x; }
use strongroom::domain::command::Refusal as _;
fn f253(x: &strongroom::domain::command::Refusal) { use strongroom::domain::command::Refusal as T; match x { T::Conflict { .. } | T::Denied { .. } | T::Invalid { .. } | T::NotFound { .. } => {} } }
use strongroom::domain::command::RemoveNode as _;
fn f254(x: &strongroom::domain::command::RemoveNode) { let strongroom::domain::command::RemoveNode { r#node: _, r#keyring: _, } = x; }
use strongroom::domain::command::Reply as _;
fn f255(x: &strongroom::domain::command::Reply) { use strongroom::domain::command::Reply as T; match x { T::Escrowed { .. } | T::NodeAdmitted { .. } | T::Initialized { .. } | T::Refused { .. } | T::Revealed { .. } | T::ClusterRecovered { .. } | T::FeatureLevel { .. } | T::NodeRemoved { .. } | T::PolicySet { .. } | T::ApprovalAsked { .. } | T::ApprovalDecided { .. } | T::Reconciled { .. } | T::OldDataKey { .. } | T::KeyringRotated { .. } | T::Resealed { .. } | T::DataKeysDropped { .. } | T::KeyConfirmed { .. } | T::ComplianceNoted { .. } | T::ExemptionRequested { .. } | T::ExemptionDecided { .. } | T::CompliancePolicySet { .. } | T::EscrowedMany { .. } | T::MachinesImported { .. } | T::Salvaged { .. } | T::Reviewed { .. } | T::SignedOut { .. } | T::EnrolmentChanged { .. } | T::BackupRecorded { .. } | T::AccessChanged { .. } | T::PeopleImported { .. } | T::Unfinished { .. } | T::Repeatable { .. } | T::AuditExpired { .. } | T::NeedsSealing { .. } | T::Corrected { .. } | T::RecipientsChanged { .. } | T::ListPartStored { .. } | T::Noted { .. } => {} } }
use strongroom::domain::command::RequestExemption as _;
fn f256(x: &strongroom::domain::command::RequestExemption) { let strongroom::domain::command::RequestExemption { r#machine: _, r#reason: _, r#until: _, } = x; }
use strongroom::domain::command::Reseal as _;
fn f257(x: &strongroom::domain::command::Reseal) { let strongroom::domain::command::Reseal { r#key_version: _, r#after: _, r#to_do: _, r#rows: _, r#keys: _, } = x; }
use strongroom::domain::command::ResealedKey as _;
fn f258(x: &strongroom::domain::command::ResealedKey) { let strongroom::domain::command::ResealedKey { r#key_id: _, r#was: _, r#sealed: _, r#sealed_package: _, } = x; }
use strongroom::domain::command::Reveal as _;
fn f259(x: &strongroom::domain::command::Reveal) { let strongroom::domain::command::Reveal { r#key_id: _, r#user: _, r#reason: _, } = x; }
use strongroom::domain::command::Revealed as _;
fn f260(x: &strongroom::domain::command::Revealed) { let strongroom::domain::command::Revealed { r#key_id: _, r#audit_sequence: _, r#at: _, r#position: _, } = x; }
use strongroom::domain::command::ReviewedMachine as _;
fn f261(x: &strongroom::domain::command::ReviewedMachine) { let strongroom::domain::command::ReviewedMachine { r#machine: _, r#into: _, r#keys: _, } = x; }
use strongroom::domain::command::SalvageOutcome as _;
fn f262(x: &strongroom::domain::command::SalvageOutcome) { use strongroom::domain::command::SalvageOutcome as T; match x { T::Kept { .. } | T::KnownBefore { .. } | T::Differs { .. } | T::Refused { .. } => {} } }
use strongroom::domain::command::SalvagedKey as _;
fn f263(x: &strongroom::domain::command::SalvagedKey) { let strongroom::domain::command::SalvagedKey { r#key: _, r#history: _, r#seen: _, r#instead_of: _, } = x; }
use strongroom::domain::command::SetPolicy as _;
fn f264(x: &strongroom::domain::command::SetPolicy) { let strongroom::domain::command::SetPolicy { r#policy: _, r#replaces: _, } = x; }
use strongroom::domain::command::SignInWay as _;
fn f265(x: &strongroom::domain::command::SignInWay) { use strongroom::domain::command::SignInWay as T; match x { T::Certificate { .. } | T::Link { .. } | T::Provider { .. } => {} } }
use strongroom::domain::command::UploadOutcome as _;
fn f266(x: &strongroom::domain::command::UploadOutcome) { use strongroom::domain::command::UploadOutcome as T; match x { T::Taken { .. } | T::Refused { .. } => {} } }
use strongroom::domain::compliance::ComplianceDocument as _;
fn f267(x: &strongroom::domain::compliance::ComplianceDocument) { let strongroom::domain::compliance::ComplianceDocument { r#report: _, r#serial: _, r#tpm: _, } = x; }
use strongroom::domain::compliance::Requirements as _;
fn f268(x: &strongroom::domain::compliance::Requirements) { let strongroom::domain::compliance::Requirements { r#enforce: _, r#required: _, r#minimum_cipher: _, r#os_protectors: _, r#grace_days: _, r#is_exempt: _, r#organisation: _, r#help_contact: _, } = x; }
use strongroom::domain::compliance::codes::CODES as _;
use strongroom::domain::compliance::codes::Code as _;
fn f270(x: &strongroom::domain::compliance::codes::Code) { use strongroom::domain::compliance::codes::Code as T; match x { T::NotAes256 { .. } | T::NotEncrypted { .. } | T::Encrypted { .. } | T::NoTpm { .. } | T::NoTpmPin { .. } | T::MachineWithoutTpm { .. } | T::TpmNotVisible { .. } | T::NoPassword { .. } | T::Password { .. } | T::NoAutoUnlock { .. } | T::AutoUnlock { .. } | T::PolicyConflict { .. } | T::NoSystemVolume { .. } | T::Suspended { .. } | T::AutoUnlockUnsafe { .. } | T::WeakerThanXts128 { .. } | T::WeakerThanXts256 { .. } => {} } }
use strongroom::domain::compliance::contact::AHEAD_MAX_MS as _;
use strongroom::domain::compliance::contact::Ahead as _;
fn f272(x: &strongroom::domain::compliance::contact::Ahead) { let strongroom::domain::compliance::contact::Ahead { r#device: _, r#at: _, } = x; }
use strongroom::domain::compliance::contact::CONFIRMATIONS_MAX as _;
use strongroom::domain::compliance::contact::LastContact as _;
fn f274(x: &strongroom::domain::compliance::contact::LastContact) { let strongroom::domain::compliance::contact::LastContact { r#machine: _, r#at: _, r#said: _, } = x; }
use strongroom::domain::compliance::contact::LastReport as _;
fn f275(x: &strongroom::domain::compliance::contact::LastReport) { let strongroom::domain::compliance::contact::LastReport { r#digest: _, r#device: _, r#at: _, r#run: _, r#again: _, r#ahead: _, r#dropped: _, } = x; }
use strongroom::domain::compliance::contact::is_contact_due as _;
use strongroom::domain::compliance::exemption::EndedExemption as _;
fn f277(x: &strongroom::domain::compliance::exemption::EndedExemption) { let strongroom::domain::compliance::exemption::EndedExemption { r#grant: _, r#at: _, } = x; }
use strongroom::domain::compliance::exemption::Exemption as _;
fn f278(x: &strongroom::domain::compliance::exemption::Exemption) { let strongroom::domain::compliance::exemption::Exemption { r#machine: _, r#request: _, r#grant: _, r#rejection: _, r#ended: _, } = x; }
use strongroom::domain::compliance::exemption::ExemptionGrant as _;
fn f279(x: &strongroom::domain::compliance::exemption::ExemptionGrant) { let strongroom::domain::compliance::exemption::ExemptionGrant { r#request: _, r#by: _, r#at: _, r#until: _, } = x; }
use strongroom::domain::compliance::exemption::ExemptionRejection as _;
fn f280(x: &strongroom::domain::compliance::exemption::ExemptionRejection) { let strongroom::domain::compliance::exemption::ExemptionRejection { r#request: _, r#by: _, r#at: _, } = x; }
use strongroom::domain::compliance::exemption::ExemptionRequest as _;
fn f281(x: &strongroom::domain::compliance::exemption::ExemptionRequest) { let strongroom::domain::compliance::exemption::ExemptionRequest { r#id: _, r#by: _, r#at: _, r#reason: _, r#until: _, } = x; }
use strongroom::domain::compliance::exemption::ExemptionRuling as _;
fn f282(x: &strongroom::domain::compliance::exemption::ExemptionRuling) { use strongroom::domain::compliance::exemption::ExemptionRuling as T; match x { T::Grant { .. } | T::Reject { .. } | T::Revoke { .. } => {} } }
use strongroom::domain::compliance::facts::DOCUMENT_MAX_BYTES as _;
use strongroom::domain::compliance::facts::DeviceError as _;
fn f284(x: &strongroom::domain::compliance::facts::DeviceError) { let strongroom::domain::compliance::facts::DeviceError { r#code: _, r#text: _, } = x; }
use strongroom::domain::compliance::facts::DevicePolicy as _;
fn f285(x: &strongroom::domain::compliance::facts::DevicePolicy) { let strongroom::domain::compliance::facts::DevicePolicy { r#enforcement: _, r#cipher: _, r#os: _, r#os_protector: _, r#fixed: _, r#removable: _, } = x; }
use strongroom::domain::compliance::facts::ERROR_TEXT_MAX_BYTES as _;
use strongroom::domain::compliance::facts::MachineReport as _;
fn f287(x: &strongroom::domain::compliance::facts::MachineReport) { let strongroom::domain::compliance::facts::MachineReport { r#machine: _, r#at: _, r#domain: _, r#name: _, r#make: _, r#model: _, r#machine_type: _, r#os: _, r#agent: _, r#users: _, r#policy: _, r#error: _, r#volumes: _, } = x; }
use strongroom::domain::compliance::facts::PROTECTORS_MAX as _;
use strongroom::domain::compliance::facts::REASONS_MAX as _;
use strongroom::domain::compliance::facts::RECOVERY_KEYS_MAX as _;
use strongroom::domain::compliance::facts::SCHEMA as _;
use strongroom::domain::compliance::facts::TEXT_MAX_BYTES as _;
use strongroom::domain::compliance::facts::USERS_MAX as _;
use strongroom::domain::compliance::facts::VOLUMES_MAX as _;
use strongroom::domain::compliance::facts::VolumeReport as _;
fn f295(x: &strongroom::domain::compliance::facts::VolumeReport) { let strongroom::domain::compliance::facts::VolumeReport { r#volume: _, r#kind: _, r#label: _, r#protection: _, r#conversion: _, r#percent: _, r#method: _, r#protectors: _, r#auto_unlock: _, r#recovery_keys: _, r#reasons: _, r#seen_at: _, } = x; }
use strongroom::domain::compliance::facts::check_text as _;
use strongroom::domain::compliance::findings::Finding as _;
fn f297(x: &strongroom::domain::compliance::findings::Finding) { let strongroom::domain::compliance::findings::Finding { r#kind: _, r#volume: _, r#key_id: _, r#since: _, } = x; }
use strongroom::domain::compliance::findings::findings as _;
use strongroom::domain::compliance::findings::findings_of_keys as _;
use strongroom::domain::compliance::groups::GROUPS_MAX as _;
use strongroom::domain::compliance::groups::GroupSettings as _;
use strongroom::domain::compliance::history::AGAIN_MAX as _;
use strongroom::domain::compliance::history::AROUND_MAX as _;
use strongroom::domain::compliance::history::AT_ONCE_MAX_MS as _;
use strongroom::domain::compliance::history::CHANGES_MAX as _;
use strongroom::domain::compliance::history::ComplianceChange as _;
fn f306(x: &strongroom::domain::compliance::history::ComplianceChange) { let strongroom::domain::compliance::history::ComplianceChange { r#machine: _, r#at: _, r#late: _, r#rank: _, r#state: _, r#again: _, r#thinned: _, } = x; }
use strongroom::domain::compliance::history::ComplianceHistory as _;
use strongroom::domain::compliance::history::HISTORY_MAX_BYTES as _;
use strongroom::domain::compliance::history::HISTORY_MAX_DAYS as _;
use strongroom::domain::compliance::history::HistoryIndex as _;
fn f310(x: &strongroom::domain::compliance::history::HistoryIndex) { let strongroom::domain::compliance::history::HistoryIndex { r#machine: _, r#floor: _, r#runs: _, } = x; }
use strongroom::domain::compliance::history::HistoryWrites as _;
fn f311(x: &strongroom::domain::compliance::history::HistoryWrites) { let strongroom::domain::compliance::history::HistoryWrites { r#index: _, r#changed: _, r#gone: _, } = x; }
use strongroom::domain::compliance::history::Moment as _;
fn f312(x: &strongroom::domain::compliance::history::Moment) { let strongroom::domain::compliance::history::Moment { r#at: _, r#rank: _, } = x; }
use strongroom::domain::compliance::history::ReportTime as _;
fn f313(x: &strongroom::domain::compliance::history::ReportTime) { let strongroom::domain::compliance::history::ReportTime { r#at: _, r#late: _, } = x; }
use strongroom::domain::compliance::history::RunEntry as _;
fn f314(x: &strongroom::domain::compliance::history::RunEntry) { let strongroom::domain::compliance::history::RunEntry { r#first: _, r#bytes: _, } = x; }
use strongroom::domain::compliance::history::around as _;
use strongroom::domain::compliance::history::as_of as _;
use strongroom::domain::compliance::history::is_too_old as _;
use strongroom::domain::compliance::policy::CompliancePolicy as _;
fn f318(x: &strongroom::domain::compliance::policy::CompliancePolicy) { let strongroom::domain::compliance::policy::CompliancePolicy { r#required: _, r#minimum_cipher: _, r#os_protectors: _, r#recovery_key: _, r#device_reasons: _, r#grace_days: _, r#stale_days: _, r#rotation_days: _, r#enforce: _, r#organisation: _, r#groups: _, } = x; }
use strongroom::domain::compliance::policy::CompliancePolicyRecord as _;
fn f319(x: &strongroom::domain::compliance::policy::CompliancePolicyRecord) { let strongroom::domain::compliance::policy::CompliancePolicyRecord { r#version: _, r#policy: _, r#set_at: _, r#set_by: _, } = x; }
use strongroom::domain::compliance::policy::DAYS_MAX as _;
use strongroom::domain::compliance::policy::DriveSetting as _;
use strongroom::domain::compliance::policy::ORGANISATION_MAX_CHARS as _;
use strongroom::domain::compliance::policy::POLICY_MAX_BYTES as _;
use strongroom::domain::compliance::record::CLOCK_AHEAD_MAX_MS as _;
use strongroom::domain::compliance::record::ComplianceRecord as _;
fn f325(x: &strongroom::domain::compliance::record::ComplianceRecord) { let strongroom::domain::compliance::record::ComplianceRecord { r#report: _, r#at: _, r#since: _, } = x; }
use strongroom::domain::compliance::record::Merged as _;
fn f326(x: &strongroom::domain::compliance::record::Merged) { use strongroom::domain::compliance::record::Merged as T; match x { T::Newest { .. } | T::Repeated { .. } | T::Superseded { .. } | T::Changed { .. } => {} } }
use strongroom::domain::compliance::record::ReportMerger as _;
use strongroom::domain::compliance::record::credible_time as _;
use strongroom::domain::compliance::state::MachineState as _;
fn f329(x: &strongroom::domain::compliance::state::MachineState) { let strongroom::domain::compliance::state::MachineState { r#enforcement: _, r#error: _, r#volumes: _, } = x; }
use strongroom::domain::compliance::state::VOLUME_STATE_MAX_BYTES as _;
use strongroom::domain::compliance::state::VolumeState as _;
fn f331(x: &strongroom::domain::compliance::state::VolumeState) { let strongroom::domain::compliance::state::VolumeState { r#volume: _, r#kind: _, r#protection: _, r#conversion: _, r#method: _, r#protectors: _, r#auto_unlock: _, r#recovery_keys: _, r#reasons: _, } = x; }
use strongroom::domain::compliance::state_at::StateAt as _;
fn f332(x: &strongroom::domain::compliance::state_at::StateAt) { let strongroom::domain::compliance::state_at::StateAt { r#state: _, r#since: _, r#reported_at: _, r#told_later: _, r#is_dropped: _, r#is_newest: _, r#last_contact: _, r#never_contacted: _, } = x; }
use strongroom::domain::compliance::verdict::Evidence as _;
fn f333(x: &strongroom::domain::compliance::verdict::Evidence) { let strongroom::domain::compliance::verdict::Evidence { r#at: _, r#policy: _, r#state_at: _, r#has_own_agent: _, r#first_seen: _, r#rotation_owed_since: _, r#keys: _, r#exemption: _, } = x; }
use strongroom::domain::compliance::verdict::KeyFacts as _;
fn f334(x: &strongroom::domain::compliance::verdict::KeyFacts) { let strongroom::domain::compliance::verdict::KeyFacts { r#id: _, r#volume: _, r#in_use: _, r#may_open: _, } = x; }
use strongroom::domain::compliance::verdict::Reason as _;
fn f335(x: &strongroom::domain::compliance::verdict::Reason) { let strongroom::domain::compliance::verdict::Reason { r#volume: _, r#kind: _, r#code: _, } = x; }
use strongroom::domain::compliance::verdict::Verdict as _;
fn f336(x: &strongroom::domain::compliance::verdict::Verdict) { let strongroom::domain::compliance::verdict::Verdict { r#status: _, r#reasons: _, r#until: _, } = x; }
use strongroom::domain::compliance::verdict::verdict as _;
use strongroom::domain::compliance::waiting::WAITING_REPORTED_MAX as _;
use strongroom::domain::compliance::waiting::WaitingExemptions as _;
use strongroom::domain::compliance::words::Cipher as _;
fn f340(x: &strongroom::domain::compliance::words::Cipher) { use strongroom::domain::compliance::words::Cipher as T; match x { T::None { .. } | T::Aes128 { .. } | T::Aes128Diffuser { .. } | T::Aes256 { .. } | T::Aes256Diffuser { .. } | T::XtsAes128 { .. } | T::XtsAes256 { .. } | T::Hardware { .. } | T::Other { .. } | T::Unknown { .. } => {} } }
use strongroom::domain::compliance::words::Conversion as _;
fn f341(x: &strongroom::domain::compliance::words::Conversion) { use strongroom::domain::compliance::words::Conversion as T; match x { T::Decrypted { .. } | T::Encrypted { .. } | T::Encrypting { .. } | T::Decrypting { .. } | T::EncryptionPaused { .. } | T::DecryptionPaused { .. } | T::Unknown { .. } => {} } }
use strongroom::domain::compliance::words::DriveRule as _;
fn f342(x: &strongroom::domain::compliance::words::DriveRule) { use strongroom::domain::compliance::words::DriveRule as T; match x { T::NotConfigured { .. } | T::Allowed { .. } | T::Required { .. } | T::Forbidden { .. } => {} } }
use strongroom::domain::compliance::words::Enforcement as _;
fn f343(x: &strongroom::domain::compliance::words::Enforcement) { use strongroom::domain::compliance::words::Enforcement as T; match x { T::Enforced { .. } | T::NotEnforced { .. } | T::Exempt { .. } => {} } }
use strongroom::domain::compliance::words::FindingKind as _;
fn f344(x: &strongroom::domain::compliance::words::FindingKind) { use strongroom::domain::compliance::words::FindingKind as T; match x { T::RecoveryKeyMissing { .. } | T::RecoveryKeyMismatch { .. } | T::RotationOverdue { .. } | T::MachineSilent { .. } | T::RecoveryKeyDoesNotOpen { .. } | T::KeyNotProved { .. } | T::KeyDisputed { .. } | T::KeyShared { .. } | T::MachineCloned { .. } | T::RecoveryAtNextStart { .. } | T::TpmDoesNotOpen { .. } | T::OtherHardware { .. } => {} } }
use strongroom::domain::compliance::words::MachineType as _;
fn f345(x: &strongroom::domain::compliance::words::MachineType) { use strongroom::domain::compliance::words::MachineType as T; match x { T::Portable { .. } | T::Desktop { .. } | T::Server { .. } | T::Virtual { .. } | T::Unknown { .. } => {} } }
use strongroom::domain::compliance::words::Protection as _;
fn f346(x: &strongroom::domain::compliance::words::Protection) { use strongroom::domain::compliance::words::Protection as T; match x { T::Off { .. } | T::On { .. } | T::Unknown { .. } => {} } }
use strongroom::domain::compliance::words::Protector as _;
fn f347(x: &strongroom::domain::compliance::words::Protector) { use strongroom::domain::compliance::words::Protector as T; match x { T::Tpm { .. } | T::TpmPin { .. } | T::TpmStartupKey { .. } | T::TpmPinStartupKey { .. } | T::NetworkUnlock { .. } | T::StartupKey { .. } | T::Password { .. } | T::RecoveryPassword { .. } | T::PublicKey { .. } | T::Account { .. } | T::Fido2 { .. } | T::Other { .. } => {} } }
use strongroom::domain::compliance::words::ReasonKind as _;
fn f348(x: &strongroom::domain::compliance::words::ReasonKind) { use strongroom::domain::compliance::words::ReasonKind as T; match x { T::NoReport { .. } | T::Stale { .. } | T::NotEnforced { .. } | T::ExemptByDevice { .. } | T::NoOsVolume { .. } | T::NotEncrypted { .. } | T::StateUnknown { .. } | T::ProtectionOff { .. } | T::WeakCipher { .. } | T::ProtectorMissing { .. } | T::RecoveryKeyMissing { .. } | T::DeviceReason { .. } | T::ReportDropped { .. } => {} } }
use strongroom::domain::compliance::words::Status as _;
fn f349(x: &strongroom::domain::compliance::words::Status) { use strongroom::domain::compliance::words::Status as T; match x { T::Compliant { .. } | T::NonCompliant { .. } | T::Exempt { .. } | T::TemporarilyExempt { .. } | T::NotEnforced { .. } | T::Unknown { .. } => {} } }
use strongroom::domain::compliance::words::TpmState as _;
fn f350(x: &strongroom::domain::compliance::words::TpmState) { use strongroom::domain::compliance::words::TpmState as T; match x { T::Unknown { .. } | T::Absent { .. } | T::Off { .. } | T::NotReady { .. } | T::Ready { .. } => {} } }
use strongroom::domain::compliance::words::VolumeKind as _;
fn f351(x: &strongroom::domain::compliance::words::VolumeKind) { use strongroom::domain::compliance::words::VolumeKind as T; match x { T::Os { .. } | T::Fixed { .. } | T::Removable { .. } => {} } }
use strongroom::domain::credential::SUBJECT_MAX_BYTES as _;
use strongroom::domain::credential::Subject as _;
use strongroom::domain::disclosure::DENIALS_PER_HOUR_MAX as _;
use strongroom::domain::disclosure::DenialCause as _;
fn f355(x: &strongroom::domain::disclosure::DenialCause) { use strongroom::domain::disclosure::DenialCause as T; match x { T::Role { .. } | T::User { .. } | T::NoUsers { .. } | T::Scope { .. } | T::Limit { .. } => {} } }
use strongroom::domain::disclosure::Disclosure as _;
fn f356(x: &strongroom::domain::disclosure::Disclosure) { use strongroom::domain::disclosure::Disclosure as T; match x { T::Granted { .. } | T::NeedsApproval { .. } | T::Denied { .. } => {} } }
use strongroom::domain::disclosure::Granted as _;
fn f357(x: &strongroom::domain::disclosure::Granted) { let strongroom::domain::disclosure::Granted { r#key: _, r#machine: _, r#approval: _, } = x; }
use strongroom::domain::disclosure::REPEAT_MAX_MS as _;
use strongroom::domain::disclosure::RepeatLimit as _;
fn f359(x: &strongroom::domain::disclosure::RepeatLimit) { let strongroom::domain::disclosure::RepeatLimit { r#shown_at: _, r#approved_until: _, r#policy_version: _, } = x; }
use strongroom::domain::disclosure::RevealGrounds as _;
fn f360(x: &strongroom::domain::disclosure::RevealGrounds) { let strongroom::domain::disclosure::RevealGrounds { r#policy: _, r#members: _, r#person: _, r#cluster: _, r#always_approve: _, r#level: _, } = x; }
use strongroom::domain::disclosure::RevealRequest as _;
fn f361(x: &strongroom::domain::disclosure::RevealRequest) { let strongroom::domain::disclosure::RevealRequest { r#by: _, r#key_id: _, r#user: _, r#reason: _, r#at: _, } = x; }
use strongroom::domain::disclosure::assigned_since as _;
use strongroom::domain::disclosure::check_denials as _;
use strongroom::domain::disclosure::decide as _;
use strongroom::domain::enrolment::ComputerCertificate as _;
fn f365(x: &strongroom::domain::enrolment::ComputerCertificate) { let strongroom::domain::enrolment::ComputerCertificate { r#machine: _, r#holder: _, r#issued_at: _, r#name: _, } = x; }
use strongroom::domain::enrolment::DEVICES_PER_KEY_MAX as _;
use strongroom::domain::enrolment::DeviceRecord as _;
fn f367(x: &strongroom::domain::enrolment::DeviceRecord) { let strongroom::domain::enrolment::DeviceRecord { r#machine: _, r#public_key: _, r#enrolment_key: _, r#enrolled_at: _, r#is_revoked: _, } = x; }
use strongroom::domain::enrolment::EnrolmentAction as _;
fn f368(x: &strongroom::domain::enrolment::EnrolmentAction) { use strongroom::domain::enrolment::EnrolmentAction as T; match x { T::CreateKey { .. } | T::RevokeKey { .. } | T::Enrol { .. } | T::RevokeDevice { .. } | T::EnrolComputer { .. } => {} } }
use strongroom::domain::enrolment::EnrolmentKeyRecord as _;
fn f369(x: &strongroom::domain::enrolment::EnrolmentKeyRecord) { let strongroom::domain::enrolment::EnrolmentKeyRecord { r#id: _, r#scope: _, r#devices: _, r#enrolled: _, r#created_by: _, r#expires_at: _, r#is_revoked: _, r#revokes_devices: _, } = x; }
use strongroom::domain::enrolment::EnrolmentScope as _;
fn f370(x: &strongroom::domain::enrolment::EnrolmentScope) { use strongroom::domain::enrolment::EnrolmentScope as T; match x { T::NewMachines { .. } | T::KnownMachines { .. } | T::Machine { .. } => {} } }
use strongroom::domain::enrolment::KEY_DAYS_MAX as _;
use strongroom::domain::enrolment::PublicKeyHash as _;
use strongroom::domain::enrolment::UsedCertificates as _;
fn f373(x: &strongroom::domain::enrolment::UsedCertificates) { let strongroom::domain::enrolment::UsedCertificates { r#name: _, r#issued_at: _, r#holders: _, } = x; }
use strongroom::domain::enrolment::devices_of as _;
use strongroom::domain::enrolment::is_enrolled as _;
use strongroom::domain::features::FeatureLevel as _;
use strongroom::domain::filing::Correction as _;
fn f377(x: &strongroom::domain::filing::Correction) { use strongroom::domain::filing::Correction as T; match x { T::Rename { .. } | T::Merge { .. } | T::MoveKey { .. } | T::WithdrawKey { .. } | T::RestoreKey { .. } | T::Retire { .. } | T::Lose { .. } | T::Reactivate { .. } | T::Rotate { .. } | T::Purge { .. } | T::Forget { .. } | T::UndoImport { .. } => {} } }
use strongroom::domain::filing::Filing as _;
fn f378(x: &strongroom::domain::filing::Filing) { use strongroom::domain::filing::Filing as T; match x { T::Escrow { .. } | T::ImportKeys { .. } | T::ImportMachines { .. } | T::Correct { .. } | T::IndexSecrets { .. } => {} } }
use strongroom::domain::filing::KeyPlace as _;
fn f379(x: &strongroom::domain::filing::KeyPlace) { let strongroom::domain::filing::KeyPlace { r#key_id: _, r#machine: _, r#volume: _, } = x; }
use strongroom::domain::filing::REFILED_PER_ENTRY_MAX as _;
use strongroom::domain::filing::Renaming as _;
fn f381(x: &strongroom::domain::filing::Renaming) { use strongroom::domain::filing::Renaming as T; match x { T::Never { .. } | T::Later { .. } | T::Now { .. } => {} } }
use strongroom::domain::filing::RowNotes as _;
fn f382(x: &strongroom::domain::filing::RowNotes) { let strongroom::domain::filing::RowNotes { r#overrules: _, r#is_disclosed: _, r#is_invalid: _, r#is_retired: _, r#rename: _, } = x; }
use strongroom::domain::filing::SealedCopy as _;
fn f383(x: &strongroom::domain::filing::SealedCopy) { let strongroom::domain::filing::SealedCopy { r#key: _, r#to: _, } = x; }
use strongroom::domain::filing::SealingRequest as _;
fn f384(x: &strongroom::domain::filing::SealingRequest) { let strongroom::domain::filing::SealingRequest { r#key: _, r#to: _, } = x; }
use strongroom::domain::ids::ClusterId as _;
use strongroom::domain::ids::ClusterName as _;
use strongroom::domain::ids::DeviceId as _;
use strongroom::domain::ids::EnrolmentKeyId as _;
use strongroom::domain::ids::Identity as _;
fn f389(x: &strongroom::domain::ids::Identity) { let strongroom::domain::ids::Identity { r#cluster: _, r#role: _, r#name: _, } = x; }
use strongroom::domain::ids::Invalid as _;
fn f390(x: &strongroom::domain::ids::Invalid) { let strongroom::domain::ids::Invalid { r#field: _, r#expected: _, } = x; }
use strongroom::domain::ids::KeyId as _;
use strongroom::domain::ids::LOCAL_DOMAIN as _;
use strongroom::domain::ids::MACHINE_ID_MAX_BYTES as _;
use strongroom::domain::ids::MachineId as _;
use strongroom::domain::ids::NAME_MAX_BYTES as _;
use strongroom::domain::ids::NodeId as _;
use strongroom::domain::ids::PersonId as _;
use strongroom::domain::ids::RequestId as _;
use strongroom::domain::ids::Role as _;
fn f399(x: &strongroom::domain::ids::Role) { use strongroom::domain::ids::Role as T; match x { T::Agent { .. } | T::Auditor { .. } | T::Helpdesk { .. } | T::HelpdeskAdvanced { .. } | T::Importer { .. } | T::Node { .. } | T::Officer { .. } | T::Operator { .. } | T::SelfService { .. } => {} } }
use strongroom::domain::ids::Timestamp as _;
use strongroom::domain::ids::USER_PART_MAX_BYTES as _;
use strongroom::domain::ids::UserName as _;
use strongroom::domain::ids::VOLUME_ID_MAX_BYTES as _;
use strongroom::domain::ids::VolumeId as _;
use strongroom::domain::ids::is_plain as _;
use strongroom::domain::ids::with_domain_before as _;
use strongroom::domain::inventory::Description as _;
fn f407(x: &strongroom::domain::inventory::Description) { let strongroom::domain::inventory::Description { r#domain: _, r#name: _, r#make: _, r#model: _, r#machine_type: _, r#os: _, } = x; }
use strongroom::domain::inventory::ImportedMachine as _;
fn f408(x: &strongroom::domain::inventory::ImportedMachine) { let strongroom::domain::inventory::ImportedMachine { r#machine: _, r#description: _, r#users: _, } = x; }
use strongroom::domain::inventory::InventoryRecord as _;
fn f409(x: &strongroom::domain::inventory::InventoryRecord) { let strongroom::domain::inventory::InventoryRecord { r#machine: _, r#description: _, } = x; }
use strongroom::domain::invitations::INVITATIONS_MAX as _;
use strongroom::domain::invitations::INVITATION_HOURS_MAX as _;
use strongroom::domain::invitations::InvitationAction as _;
fn f412(x: &strongroom::domain::invitations::InvitationAction) { use strongroom::domain::invitations::InvitationAction as T; match x { T::AdoptAuthority { .. } | T::Invite { .. } | T::Approve { .. } | T::Withdraw { .. } | T::Redeem { .. } | T::RevokePerson { .. } | T::RegisterNode { .. } | T::Joined { .. } | T::NoteAuthority { .. } | T::RevokeNode { .. } => {} } }
use strongroom::domain::invitations::InvitationRecord as _;
fn f413(x: &strongroom::domain::invitations::InvitationRecord) { let strongroom::domain::invitations::InvitationRecord { r#id: _, r#invitee: _, r#used: _, r#cluster: _, r#created_by: _, r#created_at: _, r#expires_at: _, r#approved_by: _, r#is_revoked: _, } = x; }
use strongroom::domain::invitations::Invitee as _;
fn f414(x: &strongroom::domain::invitations::Invitee) { use strongroom::domain::invitations::Invitee as T; match x { T::Person { .. } | T::Nodes { .. } => {} } }
use strongroom::domain::invitations::JOINING_MAX_MS as _;
use strongroom::domain::invitations::Joining as _;
fn f416(x: &strongroom::domain::invitations::Joining) { let strongroom::domain::invitations::Joining { r#invitation: _, r#seat: _, r#peer_address: _, r#expires_at: _, } = x; }
use strongroom::domain::invitations::KnownAuthority as _;
fn f417(x: &strongroom::domain::invitations::KnownAuthority) { let strongroom::domain::invitations::KnownAuthority { r#holder: _, r#key_version: _, } = x; }
use strongroom::domain::invitations::NODES_PER_INVITATION_MAX as _;
use strongroom::domain::invitations::NodeKeyRecord as _;
fn f419(x: &strongroom::domain::invitations::NodeKeyRecord) { let strongroom::domain::invitations::NodeKeyRecord { r#id: _, r#public_key: _, r#joining: _, } = x; }
use strongroom::domain::invitations::PROFILES_MAX as _;
use strongroom::domain::invitations::PROFILE_ROLES as _;
use strongroom::domain::invitations::ProfileRecord as _;
fn f422(x: &strongroom::domain::invitations::ProfileRecord) { let strongroom::domain::invitations::ProfileRecord { r#public_key: _, r#name: _, r#roles: _, r#groups: _, r#invitation: _, r#invited_by: _, r#since: _, } = x; }
use strongroom::domain::invitations::Seat as _;
fn f423(x: &strongroom::domain::invitations::Seat) { use strongroom::domain::invitations::Seat as T; match x { T::Voter { .. } | T::Learner { .. } | T::Replaces { .. } => {} } }
use strongroom::domain::invitations::is_meant as _;
use strongroom::domain::journal::DegradedAsk as _;
fn f425(x: &strongroom::domain::journal::DegradedAsk) { let strongroom::domain::journal::DegradedAsk { r#request: _, r#at: _, r#by: _, r#source: _, r#approval: _, r#key_id: _, r#machine: _, r#user: _, r#reason: _, r#expires_at: _, r#knowledge: _, } = x; }
use strongroom::domain::journal::DegradedDecision as _;
fn f426(x: &strongroom::domain::journal::DegradedDecision) { let strongroom::domain::journal::DegradedDecision { r#request: _, r#at: _, r#by: _, r#source: _, r#approval: _, r#key_id: _, r#asked_by: _, r#granted: _, r#denied: _, r#knowledge: _, } = x; }
use strongroom::domain::journal::DegradedReveal as _;
fn f427(x: &strongroom::domain::journal::DegradedReveal) { let strongroom::domain::journal::DegradedReveal { r#request: _, r#at: _, r#by: _, r#source: _, r#key_id: _, r#machine: _, r#user: _, r#reason: _, r#denied: _, r#approval: _, r#knowledge: _, } = x; }
use strongroom::domain::journal::JournalEntry as _;
fn f428(x: &strongroom::domain::journal::JournalEntry) { let strongroom::domain::journal::JournalEntry { r#place: _, r#previous: _, r#what: _, } = x; }
use strongroom::domain::journal::JournalEvent as _;
fn f429(x: &strongroom::domain::journal::JournalEvent) { use strongroom::domain::journal::JournalEvent as T; match x { T::Reveal { .. } | T::ApprovalAsked { .. } | T::ApprovalDecided { .. } => {} } }
use strongroom::domain::journal::JournalPlace as _;
fn f430(x: &strongroom::domain::journal::JournalPlace) { let strongroom::domain::journal::JournalPlace { r#journal: _, r#sequence: _, } = x; }
use strongroom::domain::journal::Knowledge as _;
fn f431(x: &strongroom::domain::journal::Knowledge) { let strongroom::domain::journal::Knowledge { r#position: _, r#quorum_age_ms: _, r#policy_version: _, } = x; }
use strongroom::domain::journal::REFUSAL_MAX_BYTES as _;
use strongroom::domain::journal::approvals::asked_for as _;
use strongroom::domain::journal::approvals::open_approvals as _;
use strongroom::domain::journal::degraded::ASKED_BY_ONE_MAX as _;
use strongroom::domain::journal::degraded::Circumstances as _;
fn f436(x: &strongroom::domain::journal::degraded::Circumstances) { let strongroom::domain::journal::degraded::Circumstances { r#request: _, r#drawn: _, r#source: _, r#quorum_age_ms: _, r#position: _, } = x; }
use strongroom::domain::journal::degraded::DegradedOutcome as _;
fn f437(x: &strongroom::domain::journal::degraded::DegradedOutcome) { use strongroom::domain::journal::degraded::DegradedOutcome as T; match x { T::Closed { .. } | T::Journalled { .. } | T::Refused { .. } | T::Waits { .. } => {} } }
use strongroom::domain::journal::degraded::PendingEntries as _;
fn f438(x: &strongroom::domain::journal::degraded::PendingEntries) { let strongroom::domain::journal::degraded::PendingEntries { r#own: _, r#from_peers: _, } = x; }
use strongroom::domain::journal::degraded::decide_approval as _;
use strongroom::domain::journal::degraded::decide_reveal as _;
use strongroom::domain::json::fault as _;
use strongroom::domain::json::plain as _;
use strongroom::domain::json::read as _;
use strongroom::domain::key_requests::ApprovalSteps as _;
fn f444(x: &strongroom::domain::key_requests::ApprovalSteps) { let strongroom::domain::key_requests::ApprovalSteps { r#id: _, r#expires_at: _, r#decided_by: _, r#decided_at: _, r#degraded: _, } = x; }
use strongroom::domain::key_requests::KeyRequest as _;
fn f445(x: &strongroom::domain::key_requests::KeyRequest) { let strongroom::domain::key_requests::KeyRequest { r#key_id: _, r#machine: _, r#by: _, r#user: _, r#reason: _, r#at: _, r#state: _, r#approval: _, } = x; }
use strongroom::domain::key_requests::RECENT_MS as _;
use strongroom::domain::key_requests::RECORDS_MAX as _;
use strongroom::domain::key_requests::RequestState as _;
fn f448(x: &strongroom::domain::key_requests::RequestState) { use strongroom::domain::key_requests::RequestState as T; match x { T::Waiting { .. } | T::Approved { .. } | T::Rejected { .. } | T::Expired { .. } | T::Shown { .. } | T::Denied { .. } => {} } }
use strongroom::domain::key_requests::recent as _;
use strongroom::domain::lineage::Fork as _;
fn f450(x: &strongroom::domain::lineage::Fork) { let strongroom::domain::lineage::Fork { r#cluster: _, r#index: _, r#at: _, } = x; }
use strongroom::domain::lineage::Lineage as _;
use strongroom::domain::lineage::Origin as _;
fn f452(x: &strongroom::domain::lineage::Origin) { let strongroom::domain::lineage::Origin { r#cluster: _, r#forks: _, r#has_several_voters: _, r#has_ended: _, } = x; }
use strongroom::domain::lineage::PREDECESSORS_MAX as _;
use strongroom::domain::lineage::Predecessor as _;
fn f454(x: &strongroom::domain::lineage::Predecessor) { let strongroom::domain::lineage::Predecessor { r#fork: _, r#members: _, r#token: _, } = x; }
use strongroom::domain::lineage::may_speak_for_kin as _;
use strongroom::domain::lookup::AUDIT_PAGE_MAX as _;
use strongroom::domain::lookup::access as _;
use strongroom::domain::lookup::approval as _;
use strongroom::domain::lookup::approvals as _;
use strongroom::domain::lookup::audit as _;
use strongroom::domain::lookup::audit_expiry as _;
use strongroom::domain::lookup::audit_head_at as _;
use strongroom::domain::lookup::cluster as _;
use strongroom::domain::lookup::compliance as _;
use strongroom::domain::lookup::compliance_changes as _;
use strongroom::domain::lookup::compliance_policy as _;
use strongroom::domain::lookup::compliance_policy_record as _;
use strongroom::domain::lookup::denials as _;
use strongroom::domain::lookup::departed as _;
use strongroom::domain::lookup::exemption as _;
use strongroom::domain::lookup::exemption_requests as _;
use strongroom::domain::lookup::feature_level as _;
use strongroom::domain::lookup::find::FIND_BRIEFLY_ROWS_MAX as _;
use strongroom::domain::lookup::find::FIND_LIMIT_DEFAULT as _;
use strongroom::domain::lookup::find::FIND_LIMIT_MAX as _;
use strongroom::domain::lookup::find::FIND_ROWS_MAX as _;
use strongroom::domain::lookup::find::FoundKey as _;
fn f477(x: &strongroom::domain::lookup::find::FoundKey) { let strongroom::domain::lookup::find::FoundKey { r#key: _, r#history: _, r#made_at: _, r#owes_since: _, r#users: _, r#rotation_owed_since: _, r#is_on_disk: _, } = x; }
use strongroom::domain::lookup::find::FoundKeys as _;
fn f478(x: &strongroom::domain::lookup::find::FoundKeys) { let strongroom::domain::lookup::find::FoundKeys { r#keys: _, r#truncated: _, } = x; }
use strongroom::domain::lookup::find::KEY_ID_PREFIX_MIN_DIGITS as _;
use strongroom::domain::lookup::find::KeyIdPrefix as _;
use strongroom::domain::lookup::find::LookupError as _;
fn f481(x: &strongroom::domain::lookup::find::LookupError) { use strongroom::domain::lookup::find::LookupError as T; match x { T::Invalid { .. } | T::State { .. } => {} } }
use strongroom::domain::lookup::find::Query as _;
fn f482(x: &strongroom::domain::lookup::find::Query) { let strongroom::domain::lookup::find::Query { r#key_id_prefix: _, r#machine: _, r#user: _, r#limit: _, r#names_asked_only: _, r#seen_by: _, r#domains: _, } = x; }
use strongroom::domain::lookup::find::find as _;
use strongroom::domain::lookup::find::find_at as _;
use strongroom::domain::lookup::find::find_briefly as _;
use strongroom::domain::lookup::find::find_briefly_at as _;
use strongroom::domain::lookup::has_departed as _;
use strongroom::domain::lookup::heads as _;
use strongroom::domain::lookup::history as _;
use strongroom::domain::lookup::inventory as _;
use strongroom::domain::lookup::is_displaced as _;
use strongroom::domain::lookup::is_last_report as _;
use strongroom::domain::lookup::is_put_back as _;
use strongroom::domain::lookup::key as _;
use strongroom::domain::lookup::keyring as _;
use strongroom::domain::lookup::keys_after as _;
use strongroom::domain::lookup::last_contact as _;
use strongroom::domain::lookup::last_report as _;
use strongroom::domain::lookup::machine as _;
use strongroom::domain::lookup::node as _;
use strongroom::domain::lookup::nodes as _;
use strongroom::domain::lookup::origin as _;
use strongroom::domain::lookup::policy as _;
use strongroom::domain::lookup::policy_record as _;
use strongroom::domain::lookup::policy_version as _;
use strongroom::domain::lookup::reconciled as _;
use strongroom::domain::lookup::resealing as _;
use strongroom::domain::lookup::reveals as _;
use strongroom::domain::lookup::session_generation as _;
use strongroom::domain::lookup::user_domains as _;
use strongroom::domain::memory::Memory as _;
use strongroom::domain::names::CALLED_MAX as _;
use strongroom::domain::names::MachineName as _;
fn f517(x: &strongroom::domain::names::MachineName) { let strongroom::domain::names::MachineName { r#host: _, r#is_told: _, r#machine: _, } = x; }
use strongroom::domain::names::NamedMachine as _;
fn f518(x: &strongroom::domain::names::NamedMachine) { use strongroom::domain::names::NamedMachine as T; match x { T::Known { .. } | T::OfNewDomain { .. } | T::New { .. } => {} } }
use strongroom::domain::names::domain_by as _;
use strongroom::domain::names::domain_of as _;
use strongroom::domain::names::duplicate_of as _;
use strongroom::domain::names::find_by_name as _;
use strongroom::domain::names::is_same_domain as _;
use strongroom::domain::names::names_of as _;
use strongroom::domain::names::real_domain as _;
use strongroom::domain::names::reported_names as _;
use strongroom::domain::names::resolve as _;
use strongroom::domain::names::sealed_for as _;
use strongroom::domain::names::speaks_for as _;
use strongroom::domain::names::with_domain as _;
use strongroom::domain::notify::GivenUp as _;
fn f531(x: &strongroom::domain::notify::GivenUp) { let strongroom::domain::notify::GivenUp { r#count: _, r#why: _, } = x; }
use strongroom::domain::notify::NotifyAction as _;
fn f532(x: &strongroom::domain::notify::NotifyAction) { use strongroom::domain::notify::NotifyAction as T; match x { T::Register { .. } | T::Advance { .. } | T::Forget { .. } => {} } }
use strongroom::domain::notify::RECEIVERS_MAX as _;
use strongroom::domain::notify::RECEIVER_NAME_MAX_BYTES as _;
use strongroom::domain::notify::ReceiverRecord as _;
fn f535(x: &strongroom::domain::notify::ReceiverRecord) { let strongroom::domain::notify::ReceiverRecord { r#name: _, r#position: _, r#given_up: _, } = x; }
use strongroom::domain::notify::WHY_MAX_CHARS as _;
use strongroom::domain::notify::check_receiver_name as _;
use strongroom::domain::notify::is_event as _;
use strongroom::domain::people::Binding as _;
fn f539(x: &strongroom::domain::people::Binding) { let strongroom::domain::people::Binding { r#subject: _, r#name: _, r#at: _, } = x; }
use strongroom::domain::people::NameSource as _;
fn f540(x: &strongroom::domain::people::NameSource) { use strongroom::domain::people::NameSource as T; match x { T::SignIn { .. } | T::Claim { .. } | T::Import { .. } => {} } }
use strongroom::domain::people::PERSON_NAMES_MAX as _;
use strongroom::domain::people::Person as _;
fn f542(x: &strongroom::domain::people::Person) { let strongroom::domain::people::Person { r#id: _, r#binding: _, r#names: _, } = x; }
use strongroom::domain::people::PersonIndex as _;
fn f543(x: &strongroom::domain::people::PersonIndex) { let strongroom::domain::people::PersonIndex { r#key: _, r#person: _, } = x; }
use strongroom::domain::people::PersonName as _;
fn f544(x: &strongroom::domain::people::PersonName) { let strongroom::domain::people::PersonName { r#name: _, r#source: _, r#until: _, } = x; }
use strongroom::domain::people::STATED_NAMES_MAX as _;
use strongroom::domain::people::UserNames as _;
use strongroom::domain::people::taken as _;
use strongroom::domain::policy::Domains as _;
use strongroom::domain::policy::Operation as _;
fn f549(x: &strongroom::domain::policy::Operation) { use strongroom::domain::policy::Operation as T; match x { T::Approve { .. } | T::BackUp { .. } | T::ChangeAssignments { .. } | T::ChangeMembership { .. } | T::ChangeRecipients { .. } | T::Correct { .. } | T::Custody { .. } | T::DecideExemption { .. } | T::Escrow { .. } | T::EscrowMany { .. } | T::Find { .. } | T::Initialize { .. } | T::KeepBackups { .. } | T::ListImports { .. } | T::ManageAccess { .. } | T::ManageEnrolment { .. } | T::ManageReceivers { .. } | T::RaiseFeatureLevel { .. } | T::Reconcile { .. } | T::ReadAssignments { .. } | T::ReadCompliance { .. } | T::ReadAudit { .. } | T::Recover { .. } | T::RecoverCluster { .. } | T::ReportCompliance { .. } | T::ReportComplianceMany { .. } | T::RequestExemption { .. } | T::SetCompliancePolicy { .. } | T::SetPolicy { .. } | T::ShowPolicy { .. } | T::Reseal { .. } | T::RotateKeyring { .. } | T::Salvage { .. } | T::Status { .. } | T::UndoImport { .. } => {} } }
use strongroom::domain::policy::allows as _;
use strongroom::domain::policy::document::APPROVAL_MAX_MINUTES as _;
use strongroom::domain::policy::document::ApprovalRule as _;
fn f552(x: &strongroom::domain::policy::document::ApprovalRule) { let strongroom::domain::policy::document::ApprovalRule { r#machines: _, r#groups: _, r#approvers: _, r#expires_minutes: _, } = x; }
use strongroom::domain::policy::document::InvitationRules as _;
use strongroom::domain::policy::document::Kinds as _;
fn f554(x: &strongroom::domain::policy::document::Kinds) { let strongroom::domain::policy::document::Kinds { r#helpdesk: _, r#helpdesk_advanced: _, r#self_service: _, } = x; }
use strongroom::domain::policy::document::LAPSE_DAYS_DEFAULT as _;
use strongroom::domain::policy::document::LAPSE_DAYS_MAX as _;
use strongroom::domain::policy::document::PATTERNS_MAX as _;
use strongroom::domain::policy::document::PATTERN_MAX_BYTES as _;
use strongroom::domain::policy::document::POLICY_MAX_BYTES as _;
use strongroom::domain::policy::document::Policy as _;
fn f560(x: &strongroom::domain::policy::document::Policy) { let strongroom::domain::policy::document::Policy { r#kinds: _, r#reasons: _, r#limits: _, r#groups: _, r#approval: _, r#without_quorum: _, r#domains: _, r#users: _, r#retention: _, r#invitations: _, } = x; }
use strongroom::domain::policy::document::REASONS_MAX as _;
use strongroom::domain::policy::document::REASON_MAX_CHARS as _;
use strongroom::domain::policy::document::REVEALS_MAX as _;
use strongroom::domain::policy::document::Reasons as _;
fn f564(x: &strongroom::domain::policy::document::Reasons) { let strongroom::domain::policy::document::Reasons { r#listed: _, r#free_text: _, r#min_chars: _, } = x; }
use strongroom::domain::policy::document::RevealLimits as _;
fn f565(x: &strongroom::domain::policy::document::RevealLimits) { let strongroom::domain::policy::document::RevealLimits { r#person_per_hour: _, r#person_per_day: _, r#cluster_per_hour: _, r#cluster_per_day: _, } = x; }
use strongroom::domain::policy::document::UserRules as _;
use strongroom::domain::policy::document::WithoutQuorum as _;
fn f567(x: &strongroom::domain::policy::document::WithoutQuorum) { use strongroom::domain::policy::document::WithoutQuorum as T; match x { T::Allow { .. } | T::Approve { .. } | T::Deny { .. } => {} } }
use strongroom::domain::policy::must_name_user as _;
use strongroom::domain::policy::patterns::PatternSet as _;
use strongroom::domain::policy::patterns::PatternTargets as _;
use strongroom::domain::policy::patterns::is_of_people as _;
use strongroom::domain::policy::patterns::is_of_units as _;
use strongroom::domain::policy::retention::AUDIT_DAYS_MAX as _;
use strongroom::domain::policy::retention::AUDIT_DAYS_MIN as _;
use strongroom::domain::policy::retention::PURGE_AFTER_DAYS_DEFAULT as _;
use strongroom::domain::policy::retention::PURGE_AFTER_DAYS_MAX as _;
use strongroom::domain::policy::retention::Retention as _;
use strongroom::domain::policy::ticket::TICKET_MAX_BYTES as _;
use strongroom::domain::policy::ticket::join as _;
use strongroom::domain::policy::ticket::split as _;
use strongroom::domain::recipients::OFFLINE_RECIPIENTS_MAX as _;
use strongroom::domain::recipients::OFFLINE_RECIPIENT_MAX_BYTES as _;
use strongroom::domain::recipients::OfflineRecipient as _;
fn f583(x: &strongroom::domain::recipients::OfflineRecipient) { let strongroom::domain::recipients::OfflineRecipient { r#recipient: _, r#since: _, r#asked_by: _, r#agreed_by: _, } = x; }
use strongroom::domain::recipients::OfflineRecipients as _;
use strongroom::domain::recipients::RecipientChange as _;
fn f585(x: &strongroom::domain::recipients::RecipientChange) { use strongroom::domain::recipients::RecipientChange as T; match x { T::Add { .. } | T::Remove { .. } => {} } }
use strongroom::domain::records::Approval as _;
fn f586(x: &strongroom::domain::records::Approval) { let strongroom::domain::records::Approval { r#id: _, r#key_id: _, r#machine: _, r#asked_by: _, r#user: _, r#reason: _, r#asked_at: _, r#expires_at: _, r#granted_by: _, r#asked_again: _, } = x; }
use strongroom::domain::records::ClusterRecord as _;
fn f587(x: &strongroom::domain::records::ClusterRecord) { let strongroom::domain::records::ClusterRecord { r#id: _, r#name: _, r#created_at: _, r#offline_recipient: _, } = x; }
use strongroom::domain::records::DenialTally as _;
fn f588(x: &strongroom::domain::records::DenialTally) { let strongroom::domain::records::DenialTally { r#person: _, r#slots: _, r#unrecorded: _, } = x; }
use strongroom::domain::records::DepartedNode as _;
fn f589(x: &strongroom::domain::records::DepartedNode) { let strongroom::domain::records::DepartedNode { r#id: _, r#at: _, } = x; }
use strongroom::domain::records::ExemptionTally as _;
fn f590(x: &strongroom::domain::records::ExemptionTally) { let strongroom::domain::records::ExemptionTally { r#person: _, r#slots: _, } = x; }
use strongroom::domain::records::FeatureLevelRecord as _;
fn f591(x: &strongroom::domain::records::FeatureLevelRecord) { let strongroom::domain::records::FeatureLevelRecord { r#level: _, r#raised_at: _, } = x; }
use strongroom::domain::records::Fingerprint as _;
use strongroom::domain::records::KEYS_PER_MACHINE_MAX as _;
use strongroom::domain::records::KeyHistory as _;
fn f594(x: &strongroom::domain::records::KeyHistory) { let strongroom::domain::records::KeyHistory { r#key_id: _, r#disclosed_at: _, r#retired_at: _, r#replaced_by: _, } = x; }
use strongroom::domain::records::KeyOrigin as _;
fn f595(x: &strongroom::domain::records::KeyOrigin) { let strongroom::domain::records::KeyOrigin { r#key_id: _, r#made_at: _, } = x; }
use strongroom::domain::records::KeyRecord as _;
fn f596(x: &strongroom::domain::records::KeyRecord) { let strongroom::domain::records::KeyRecord { r#id: _, r#machine: _, r#volume: _, r#kind: _, r#sealed: _, r#sealed_package: _, r#fingerprint: _, r#state: _, r#escrowed_at: _, r#escrowed_by: _, r#position: _, } = x; }
use strongroom::domain::records::KeyState as _;
fn f597(x: &strongroom::domain::records::KeyState) { use strongroom::domain::records::KeyState as T; match x { T::Active { .. } | T::Disclosed { .. } | T::Pending { .. } | T::Retired { .. } | T::Disputed { .. } | T::Withdrawn { .. } => {} } }
use strongroom::domain::records::KeyringRecord as _;
fn f598(x: &strongroom::domain::records::KeyringRecord) { let strongroom::domain::records::KeyringRecord { r#generation: _, r#current_key_version: _, r#age_file: _, } = x; }
use strongroom::domain::records::LogPosition as _;
fn f599(x: &strongroom::domain::records::LogPosition) { let strongroom::domain::records::LogPosition { r#term: _, r#index: _, } = x; }
use strongroom::domain::records::MachineRecord as _;
fn f600(x: &strongroom::domain::records::MachineRecord) { let strongroom::domain::records::MachineRecord { r#id: _, r#users: _, r#users_seen_at: _, r#first_seen: _, r#rotation_owed_since: _, } = x; }
use strongroom::domain::records::NodeRecord as _;
fn f601(x: &strongroom::domain::records::NodeRecord) { let strongroom::domain::records::NodeRecord { r#id: _, r#peer_address: _, r#api_address: _, r#zone: _, r#storage: _, r#recipient: _, r#admitted_at: _, } = x; }
use strongroom::domain::records::PolicyRecord as _;
fn f602(x: &strongroom::domain::records::PolicyRecord) { let strongroom::domain::records::PolicyRecord { r#version: _, r#policy: _, r#set_at: _, r#set_by: _, } = x; }
use strongroom::domain::records::ReconciledEntry as _;
fn f603(x: &strongroom::domain::records::ReconciledEntry) { let strongroom::domain::records::ReconciledEntry { r#place: _, r#hash: _, r#audit_sequence: _, } = x; }
use strongroom::domain::records::ResealRecord as _;
fn f604(x: &strongroom::domain::records::ResealRecord) { let strongroom::domain::records::ResealRecord { r#key_version: _, r#after: _, r#to_do: _, r#resealed: _, r#left: _, r#done: _, r#dropped: _, } = x; }
use strongroom::domain::records::RevealTally as _;
fn f605(x: &strongroom::domain::records::RevealTally) { let strongroom::domain::records::RevealTally { r#person: _, r#slots: _, } = x; }
use strongroom::domain::records::ReviewRecord as _;
fn f606(x: &strongroom::domain::records::ReviewRecord) { let strongroom::domain::records::ReviewRecord { r#done_at: _, } = x; }
use strongroom::domain::records::Sealed as _;
fn f607(x: &strongroom::domain::records::Sealed) { let strongroom::domain::records::Sealed { r#key_version: _, r#nonce: _, r#ciphertext: _, } = x; }
use strongroom::domain::records::SessionGeneration as _;
fn f608(x: &strongroom::domain::records::SessionGeneration) { let strongroom::domain::records::SessionGeneration { r#person: _, r#current: _, } = x; }
use strongroom::domain::records::Source as _;
fn f609(x: &strongroom::domain::records::Source) { let strongroom::domain::records::Source { r#node: _, r#address: _, } = x; }
use strongroom::domain::records::USERS_PER_MACHINE_MAX as _;
use strongroom::domain::records::UsedApproval as _;
fn f611(x: &strongroom::domain::records::UsedApproval) { let strongroom::domain::records::UsedApproval { r#approval: _, r#audit_sequence: _, } = x; }
use strongroom::domain::reports::ReportBuilder as _;
use strongroom::domain::reports::bundle::Bundle as _;
fn f613(x: &strongroom::domain::reports::bundle::Bundle) { let strongroom::domain::reports::bundle::Bundle { r#machine: _, r#access: _, r#contact: _, r#inventory: _, r#compliance: _, r#exemption: _, r#keys: _, r#changes: _, } = x; }
use strongroom::domain::reports::bundle::without_secrets as _;
use strongroom::domain::reports::census::BY_URGENCY as _;
use strongroom::domain::reports::census::COURSE_WEEKS as _;
use strongroom::domain::reports::census::Census as _;
fn f617(x: &strongroom::domain::reports::census::Census) { let strongroom::domain::reports::census::Census { r#policy: _, r#course: _, r#findings: _, r#unprotected: _, } = x; }
use strongroom::domain::reports::census::LineOrder as _;
fn f618(x: &strongroom::domain::reports::census::LineOrder) { use strongroom::domain::reports::census::LineOrder as T; match x { T::Urgency { .. } | T::Name { .. } | T::OldestReport { .. } | T::NewestReport { .. } => {} } }
use strongroom::domain::reports::census::MachineLine as _;
fn f619(x: &strongroom::domain::reports::census::MachineLine) { let strongroom::domain::reports::census::MachineLine { r#machine: _, r#name: _, r#verdict: _, r#findings: _, r#users: _, r#reported_at: _, r#told_later: _, } = x; }
use strongroom::domain::reports::census::MachinePortrait as _;
fn f620(x: &strongroom::domain::reports::census::MachinePortrait) { let strongroom::domain::reports::census::MachinePortrait { r#line: _, r#description: _, r#state: _, r#keys: _, } = x; }
use strongroom::domain::reports::census::UNPROTECTED as _;
use strongroom::domain::reports::kept::COMBINATIONS_MAX as _;
use strongroom::domain::reports::kept::CensusKeeper as _;
use strongroom::domain::reports::kept::ChangedRows as _;
use strongroom::domain::reports::kept::Figures as _;
fn f625(x: &strongroom::domain::reports::kept::Figures) { let strongroom::domain::reports::kept::Figures { r#statuses: _, r#findings: _, r#unprotected: _, } = x; }
use strongroom::domain::reports::kept::KeptCensus as _;
use strongroom::domain::reports::kept::KeptRows as _;
use strongroom::domain::reports::kept::ListPage as _;
fn f628(x: &strongroom::domain::reports::kept::ListPage) { let strongroom::domain::reports::kept::ListPage { r#machines: _, r#next: _, r#previous: _, r#matches: _, } = x; }
use strongroom::domain::reports::kept::STEP_MACHINES as _;
use strongroom::domain::reports::kept::Segment as _;
use strongroom::domain::reports::kept::Selection as _;
use strongroom::domain::reports::query::ACTOR_MAX_BYTES as _;
use strongroom::domain::reports::query::ANY_DOMAIN as _;
use strongroom::domain::reports::query::MachineFilter as _;
fn f634(x: &strongroom::domain::reports::query::MachineFilter) { let strongroom::domain::reports::query::MachineFilter { r#statuses: _, r#findings: _, r#reasons: _, r#machine: _, r#domain: _, r#domains: _, r#user: _, r#after: _, } = x; }
use strongroom::domain::reports::query::MachinePattern as _;
use strongroom::domain::reports::query::MachineQuery as _;
fn f636(x: &strongroom::domain::reports::query::MachineQuery) { let strongroom::domain::reports::query::MachineQuery { r#kind: _, r#at: _, r#as_of: _, r#filter: _, r#stale_days: _, r#names_users: _, } = x; }
use strongroom::domain::reports::query::PATTERN_MAX_BYTES as _;
use strongroom::domain::reports::query::RecoveryFilter as _;
fn f638(x: &strongroom::domain::reports::query::RecoveryFilter) { let strongroom::domain::reports::query::RecoveryFilter { r#since: _, r#until: _, r#actor: _, r#machine: _, r#user: _, } = x; }
use strongroom::domain::reports::query::ReportKind as _;
fn f639(x: &strongroom::domain::reports::query::ReportKind) { use strongroom::domain::reports::query::ReportKind as T; match x { T::Computer { .. } | T::Enterprise { .. } | T::EnterpriseDetails { .. } | T::Findings { .. } | T::RecoveryAudit { .. } | T::Stale { .. } | T::Migration { .. } => {} } }
use strongroom::domain::reports::query::stale_days as _;
use strongroom::domain::reports::recovery::AuditedRequest as _;
use strongroom::domain::reports::recovery::COLUMNS as _;
use strongroom::domain::reports::row::Cell as _;
fn f643(x: &strongroom::domain::reports::row::Cell) { use strongroom::domain::reports::row::Cell as T; match x { T::Absent { .. } | T::Text { .. } | T::List { .. } | T::Number { .. } | T::Tenths { .. } | T::Time { .. } => {} } }
use strongroom::domain::reports::row::Column as _;
fn f644(x: &strongroom::domain::reports::row::Column) { let strongroom::domain::reports::row::Column { r#name: _, r#kind: _, r#of_machine: _, } = x; }
use strongroom::domain::reports::row::ColumnKind as _;
fn f645(x: &strongroom::domain::reports::row::ColumnKind) { use strongroom::domain::reports::row::ColumnKind as T; match x { T::Text { .. } | T::List { .. } | T::Number { .. } | T::Time { .. } => {} } }
use strongroom::domain::reports::row::LIST_SEPARATOR as _;
use strongroom::domain::revocation::ArrivingList as _;
fn f647(x: &strongroom::domain::revocation::ArrivingList) { let strongroom::domain::revocation::ArrivingList { r#heading: _, r#parts: _, r#at: _, } = x; }
use strongroom::domain::revocation::LISTS_MAX as _;
use strongroom::domain::revocation::LISTS_MAX_BYTES as _;
use strongroom::domain::revocation::LIST_MAX_BYTES as _;
use strongroom::domain::revocation::LIST_NAME_MAX_BYTES as _;
use strongroom::domain::revocation::LIST_PART_BYTES as _;
use strongroom::domain::revocation::LIST_STALL_MS as _;
use strongroom::domain::revocation::ListHeading as _;
fn f654(x: &strongroom::domain::revocation::ListHeading) { let strongroom::domain::revocation::ListHeading { r#scope: _, r#version: _, r#name: _, r#entries: _, r#bytes: _, r#digest: _, } = x; }
use strongroom::domain::revocation::ListPart as _;
fn f655(x: &strongroom::domain::revocation::ListPart) { let strongroom::domain::revocation::ListPart { r#list: _, r#place: _, r#content: _, } = x; }
use strongroom::domain::revocation::ListRecord as _;
fn f656(x: &strongroom::domain::revocation::ListRecord) { let strongroom::domain::revocation::ListRecord { r#scope: _, r#stored: _, r#arriving: _, } = x; }
use strongroom::domain::revocation::ListScope as _;
use strongroom::domain::revocation::ListVersion as _;
fn f658(x: &strongroom::domain::revocation::ListVersion) { let strongroom::domain::revocation::ListVersion { r#number: _, r#made_at: _, } = x; }
use strongroom::domain::revocation::list_digest as _;
use strongroom::domain::revocation::list_scope as _;
use strongroom::domain::rotation::MachineKeyState as _;
fn f661(x: &strongroom::domain::rotation::MachineKeyState) { let strongroom::domain::rotation::MachineKeyState { r#key: _, r#history: _, } = x; }
use strongroom::domain::rotation::PENDING_PER_VOLUME_MAX as _;
use strongroom::domain::rotation::RotationStatus as _;
fn f663(x: &strongroom::domain::rotation::RotationStatus) { let strongroom::domain::rotation::RotationStatus { r#owed_since: _, r#keys: _, } = x; }
use strongroom::domain::rotation::all_keys_of as _;
use strongroom::domain::rotation::key_of as _;
use strongroom::domain::rotation::keys_of as _;
use strongroom::domain::rotation::recent_keys_of as _;
use strongroom::domain::rotation::status as _;
use strongroom::domain::rotation::status_with as _;
use strongroom::domain::rows::Heads as _;
fn f670(x: &strongroom::domain::rows::Heads) { let strongroom::domain::rows::Heads { r#last_stamp: _, r#audit: _, r#requests: _, } = x; }
use strongroom::domain::rows::MachineKey as _;
fn f671(x: &strongroom::domain::rows::MachineKey) { let strongroom::domain::rows::MachineKey { r#machine: _, r#key_id: _, r#fingerprint: _, } = x; }
use strongroom::domain::rows::ONLY_ROW as _;
use strongroom::domain::rows::OlderKey as _;
fn f673(x: &strongroom::domain::rows::OlderKey) { let strongroom::domain::rows::OlderKey { r#machine: _, r#number: _, r#key_id: _, r#at: _, } = x; }
use strongroom::domain::rows::REQUESTS_MAX as _;
use strongroom::domain::rows::RequestRow as _;
fn f675(x: &strongroom::domain::rows::RequestRow) { let strongroom::domain::rows::RequestRow { r#request: _, r#digest: _, r#reply: _, } = x; }
use strongroom::domain::rows::RequestSlot as _;
fn f676(x: &strongroom::domain::rows::RequestSlot) { let strongroom::domain::rows::RequestSlot { r#slot: _, r#request: _, } = x; }
use strongroom::domain::rows::UserMachine as _;
fn f677(x: &strongroom::domain::rows::UserMachine) { let strongroom::domain::rows::UserMachine { r#user: _, r#machine: _, } = x; }
use strongroom::domain::rows::number_key as _;
use strongroom::domain::scope::Members as _;
use strongroom::domain::scope::SCOPED_ROLES as _;
use strongroom::domain::scope::SCOPE_GROUPS_MAX as _;
use strongroom::domain::scope::Scope as _;
use strongroom::domain::scope::ScopedRows as _;
use strongroom::domain::search::CANDIDATES_MAX as _;
use strongroom::domain::search::FoundBy as _;
fn f685(x: &strongroom::domain::search::FoundBy) { use strongroom::domain::search::FoundBy as T; match x { T::KeyId { .. } | T::Name { .. } | T::User { .. } => {} } }
use strongroom::domain::search::FoundMachine as _;
fn f686(x: &strongroom::domain::search::FoundMachine) { let strongroom::domain::search::FoundMachine { r#id: _, r#found_by: _, r#found_as: _, r#summary: _, r#keys: _, r#no_key: _, } = x; }
use strongroom::domain::search::MACHINES_DEFAULT as _;
use strongroom::domain::search::SearchResult as _;
fn f688(x: &strongroom::domain::search::SearchResult) { let strongroom::domain::search::SearchResult { r#machines: _, r#suggestions: _, r#truncated: _, r#indexing: _, } = x; }
use strongroom::domain::search::search as _;
use strongroom::domain::search::summary::MachineSummary as _;
use strongroom::domain::search::summary::NoKey as _;
fn f691(x: &strongroom::domain::search::summary::NoKey) { use strongroom::domain::search::summary::NoKey as T; match x { T::NoReport { .. } | T::NotEncrypted { .. } | T::NotStored { .. } | T::Unknown { .. } | T::NotForUser { .. } => {} } }
use strongroom::domain::search::term::Field as _;
fn f692(x: &strongroom::domain::search::term::Field) { use strongroom::domain::search::term::Field as T; match x { T::Names { .. } | T::Users { .. } => {} } }
use strongroom::domain::search::term::Needle as _;
fn f693(x: &strongroom::domain::search::term::Needle) { let strongroom::domain::search::term::Needle { r#field: _, r#text: _, r#is_whole: _, } = x; }
use strongroom::domain::search::term::PART_MIN_BYTES as _;
use strongroom::domain::search::term::Shape as _;
fn f695(x: &strongroom::domain::search::term::Shape) { use strongroom::domain::search::term::Shape as T; match x { T::KeyId { .. } | T::ShortKeyId { .. } | T::ShortName { .. } | T::Name { .. } => {} } }
use strongroom::domain::search::term::TERM_MAX_CHARS as _;
use strongroom::domain::search::term::Term as _;
use strongroom::domain::search::term::fold as _;
use strongroom::domain::search::term::is_recovery_key as _;
use strongroom::domain::secret::Secret as _;
use strongroom::domain::secrets::FoundSecret as _;
fn f701(x: &strongroom::domain::secrets::FoundSecret) { let strongroom::domain::secrets::FoundSecret { r#secret: _, r#key_id: _, } = x; }
use strongroom::domain::secrets::KeyInText as _;
fn f702(x: &strongroom::domain::secrets::KeyInText) { let strongroom::domain::secrets::KeyInText { r#kind: _, r#secret: _, r#ids: _, r#at: _, } = x; }
use strongroom::domain::secrets::SECRET_MAX_BYTES as _;
use strongroom::domain::secrets::SecretKind as _;
fn f704(x: &strongroom::domain::secrets::SecretKind) { use strongroom::domain::secrets::SecretKind as T; match x { T::BitlockerPassword { .. } | T::BitlockerPackage { .. } | T::TpmOwner { .. } | T::LuksRecovery { .. } | T::FilevaultRecovery { .. } | T::Generic { .. } => {} } }
use strongroom::domain::secrets::bitlocker::PACKAGE_MAX_BYTES as _;
use strongroom::domain::secrets::bitlocker::from_halves as _;
use strongroom::domain::secrets::canonical as _;
use strongroom::domain::secrets::check_is_no_type_name as _;
use strongroom::domain::secrets::check_is_none as _;
use strongroom::domain::secrets::filevault::from_bytes as _;
use strongroom::domain::secrets::found as _;
use strongroom::domain::secrets::generic::GENERIC_MAX_BYTES as _;
use strongroom::domain::secrets::generic::TPM_OWNER_MAX_BYTES as _;
use strongroom::domain::secrets::is_type_name as _;
use strongroom::domain::secrets::keys_of_any_kind as _;
use strongroom::domain::secrets::kind_of as _;
use strongroom::domain::secrets::likely_kind as _;
use strongroom::domain::secrets::luks::from_bytes as _;
use strongroom::domain::secrets::package as _;
use strongroom::domain::sources::CLAIMS_MAX as _;
use strongroom::domain::sources::COPIES_MAX as _;
use strongroom::domain::sources::ImportLog as _;
fn f722(x: &strongroom::domain::sources::ImportLog) { let strongroom::domain::sources::ImportLog { r#id: _, r#by: _, r#began_at: _, r#keys: _, r#machines: _, r#undone_at: _, } = x; }
use strongroom::domain::sources::IndexProgress as _;
fn f723(x: &strongroom::domain::sources::IndexProgress) { let strongroom::domain::sources::IndexProgress { r#after: _, } = x; }
use strongroom::domain::sources::KeyClaim as _;
fn f724(x: &strongroom::domain::sources::KeyClaim) { let strongroom::domain::sources::KeyClaim { r#import: _, r#machine: _, r#volume: _, r#made_at: _, r#overrules: _, } = x; }
use strongroom::domain::sources::KeySources as _;
fn f725(x: &strongroom::domain::sources::KeySources) { let strongroom::domain::sources::KeySources { r#key_id: _, r#claims: _, r#withdrawal: _, r#stands_for: _, r#rivals: _, r#refiled_at: _, } = x; }
use strongroom::domain::sources::SecretRecord as _;
fn f726(x: &strongroom::domain::sources::SecretRecord) { let strongroom::domain::sources::SecretRecord { r#fingerprint: _, r#keys: _, r#seen_at: _, r#former_ids: _, } = x; }
use strongroom::domain::sources::Withdrawal as _;
fn f727(x: &strongroom::domain::sources::Withdrawal) { use strongroom::domain::sources::Withdrawal as T; match x { T::ByOfficer { .. } | T::Overruled { .. } | T::Undone { .. } => {} } }
use strongroom::domain::state::Row as _;
use strongroom::domain::state::Rows as _;
use strongroom::domain::state::State as _;
use strongroom::domain::state::StateError as _;
use strongroom::domain::state::Table as _;
fn f732(x: &strongroom::domain::state::Table) { use strongroom::domain::state::Table as T; match x { T::Cluster { .. } | T::Heads { .. } | T::Keyring { .. } | T::Node { .. } | T::Machine { .. } | T::Key { .. } | T::MachineKey { .. } | T::UserMachine { .. } | T::Audit { .. } | T::Request { .. } | T::RequestSlot { .. } | T::DepartedNode { .. } | T::FeatureLevel { .. } | T::Policy { .. } | T::RevealTally { .. } | T::Approval { .. } | T::Reconciled { .. } | T::Reseal { .. } | T::KeyHistory { .. } | T::DenialTally { .. } | T::UsedApproval { .. } | T::Compliance { .. } | T::ComplianceChange { .. } | T::Exemption { .. } | T::CompliancePolicy { .. } | T::LastContact { .. } | T::HistoryIndex { .. } | T::Inventory { .. } | T::ExemptionTally { .. } | T::MachineName { .. } | T::OlderKey { .. } | T::KeyOrigin { .. } | T::Review { .. } | T::SessionGeneration { .. } | T::EnrolmentKey { .. } | T::Device { .. } | T::Lineage { .. } | T::Backup { .. } | T::Access { .. } | T::Person { .. } | T::PersonIndex { .. } | T::AuditExpiry { .. } | T::Secret { .. } | T::IndexProgress { .. } | T::KeySources { .. } | T::Import { .. } | T::OfflineRecipients { .. } | T::RevocationList { .. } | T::RevocationPart { .. } | T::UsedCertificates { .. } | T::Receiver { .. } | T::Invitation { .. } | T::Profile { .. } | T::NodeKey { .. } | T::KnownAuthority { .. } => {} } }
use strongroom::domain::tally::DAY_MS as _;
use strongroom::domain::tally::HOUR_MS as _;
use strongroom::domain::tally::Slots as _;
use strongroom::domain::tally::TALLY_SLOT_MS as _;
use strongroom::domain::times::DateOrder as _;
use strongroom::domain::times::WrittenTime as _;
fn f739(x: &strongroom::domain::times::WrittenTime) { let strongroom::domain::times::WrittenTime { r#at: _, r#is_guessed: _, } = x; }
use strongroom::domain::typed::composed as _;
use strongroom::domain::typed::hex_digit as _;
use strongroom::domain::typed::is_dash as _;
use strongroom::domain::typed::is_separator as _;
use strongroom::domain::typed::letters as _;
use strongroom::domain::typed::lower as _;
use strongroom::domain::unapplied::Unapplied as _;
fn f746(x: &strongroom::domain::unapplied::Unapplied) { let strongroom::domain::unapplied::Unapplied { r#keyrings: _, r#keys: _, } = x; }
use strongroom::domain::unapplied::UnappliedKey as _;
use strongroom::domain::unapplied::disputed as _;
use strongroom::import::ColumnMapping as _;
use strongroom::import::CsvRows as _;
use strongroom::import::ImportDefaults as _;
fn f755(x: &strongroom::import::ImportDefaults) { let strongroom::import::ImportDefaults { r#mappings: _, r#kind: _, r#volume: _, r#domain: _, } = x; }
use strongroom::import::ImportError as _;
fn f756(x: &strongroom::import::ImportError) { use strongroom::import::ImportError as T; match x { T::Encoding { .. } | T::Header { .. } | T::Io { .. } => {} } }
use strongroom::import::ImportFormat as _;
fn f757(x: &strongroom::import::ImportFormat) { use strongroom::import::ImportFormat as T; match x { T::Csv { .. } | T::Json { .. } | T::Ldif { .. } => {} } }
use strongroom::import::ImportRecord as _;
fn f758(x: &strongroom::import::ImportRecord) { use strongroom::import::ImportRecord as T; match x { T::Key { .. } | T::Machine { .. } | T::Other { .. } | T::Rejected { .. } => {} } }
use strongroom::import::ImportRow as _;
fn f759(x: &strongroom::import::ImportRow) { let strongroom::import::ImportRow { r#line: _, r#record: _, r#remark: _, r#device: _, r#label: _, r#notes: _, } = x; }
use strongroom::import::ImportRows as _;
use strongroom::import::JsonRows as _;
use strongroom::import::LINE_MAX_BYTES as _;
use strongroom::import::LdifRows as _;
use strongroom::import::PeopleRows as _;
use strongroom::import::Reopen as _;
use strongroom::import::SourceNotes as _;
fn f766(x: &strongroom::import::SourceNotes) { let strongroom::import::SourceNotes { r#is_disclosed: _, r#is_invalid: _, r#is_retired: _, } = x; }
use strongroom::import::UNKNOWN_VOLUME as _;
use strongroom::import::rows as _;
use strongroom::local_cluster::AGENT_MACHINE as _;
use strongroom::local_cluster::ClusterPlan as _;
fn f775(x: &strongroom::local_cluster::ClusterPlan) { let strongroom::local_cluster::ClusterPlan { r#name: _, r#nodes: _, r#members: _, r#base_port: _, r#extra_config: _, } = x; }
use strongroom::local_cluster::Layout as _;
use strongroom::local_cluster::LocalCluster as _;
use strongroom::local_cluster::LocalClusterError as _;
use strongroom::local_cluster::NODES_MAX as _;
use strongroom::local_cluster::NodePlan as _;
fn f780(x: &strongroom::local_cluster::NodePlan) { let strongroom::local_cluster::NodePlan { r#id: _, r#ports: _, r#dir: _, } = x; }
use strongroom::local_cluster::Ports as _;
fn f781(x: &strongroom::local_cluster::Ports) { let strongroom::local_cluster::Ports { r#api: _, r#peer: _, r#admin: _, r#web: _, } = x; }
use strongroom::local_cluster::SETTLE_TIMEOUT as _;
use strongroom::local_cluster::START_TIMEOUT as _;
use strongroom::local_cluster::STOP_TIMEOUT as _;
use strongroom::metadata::API_MESSAGE_MAX_BYTES as _;
use strongroom::metadata::APPROVAL_KEY as _;
use strongroom::metadata::DEGRADED_KEY as _;
use strongroom::metadata::FIELD_KEY as _;
use strongroom::metadata::HINT_KEY as _;
use strongroom::metadata::Malformed as _;
use strongroom::metadata::NOT_BEGUN_KEY as _;
use strongroom::metadata::REMOVED_KEY as _;
use strongroom::metadata::REQUEST_ID_KEY as _;
use strongroom::metadata::REQUEST_ID_MAX_BYTES as _;
use strongroom::metadata::TraceId as _;
use strongroom::metadata::USER_AGENT as _;
use strongroom::metadata::carried as _;
use strongroom::proto::AccessList as _;
fn f832(x: &strongroom::proto::AccessList) { let strongroom::proto::AccessList { r#profiles: _, r#invitations: _, } = x; }
use strongroom::proto::AddMember as _;
fn f833(x: &strongroom::proto::AddMember) { let strongroom::proto::AddMember { r#peer_address: _, r#learner: _, } = x; }
use strongroom::proto::AddRecipientRequest as _;
fn f834(x: &strongroom::proto::AddRecipientRequest) { let strongroom::proto::AddRecipientRequest { r#request_id: _, r#recipient: _, } = x; }
use strongroom::proto::AdoptAuthorityRequest as _;
fn f835(x: &strongroom::proto::AdoptAuthorityRequest) { let strongroom::proto::AdoptAuthorityRequest { } = x; }
use strongroom::proto::Approval as _;
fn f836(x: &strongroom::proto::Approval) { let strongroom::proto::Approval { r#id: _, r#key_id: _, r#machine: _, r#asked_by: _, r#user: _, r#reason: _, r#asked_at_ms: _, r#expires_at_ms: _, r#granted_by: _, r#degraded: _, } = x; }
use strongroom::proto::ApproveInvitationRequest as _;
fn f837(x: &strongroom::proto::ApproveInvitationRequest) { let strongroom::proto::ApproveInvitationRequest { r#id: _, } = x; }
use strongroom::proto::AssignmentFacts as _;
fn f838(x: &strongroom::proto::AssignmentFacts) { let strongroom::proto::AssignmentFacts { r#machine: _, r#user: _, r#source: _, r#by: _, r#first_seen_at_ms: _, r#last_seen_at_ms: _, r#ended_at_ms: _, r#end_cause: _, } = x; }
use strongroom::proto::AuditBegin as _;
fn f839(x: &strongroom::proto::AuditBegin) { let strongroom::proto::AuditBegin { r#freshness: _, r#head: _, r#checkpoint: _, r#expired_to: _, r#expired_hash: _, } = x; }
use strongroom::proto::AuditFilter as _;
fn f840(x: &strongroom::proto::AuditFilter) { let strongroom::proto::AuditFilter { r#since_ms: _, r#until_ms: _, r#actor: _, r#machine: _, r#key_id_prefix: _, r#user: _, r#outcome: _, r#source: _, r#events: _, r#partial: _, } = x; }
use strongroom::proto::AuditLine as _;
fn f841(x: &strongroom::proto::AuditLine) { let strongroom::proto::AuditLine { r#seq: _, r#line: _, r#approver: _, } = x; }
use strongroom::proto::AuditPage as _;
fn f842(x: &strongroom::proto::AuditPage) { let strongroom::proto::AuditPage { r#records: _, r#reached: _, r#truncated: _, } = x; }
use strongroom::proto::AuditPart as _;
fn f843(x: &strongroom::proto::AuditPart) { let strongroom::proto::AuditPart { r#part: _, } = x; }
use strongroom::proto::AuthorityStatus as _;
fn f844(x: &strongroom::proto::AuthorityStatus) { let strongroom::proto::AuthorityStatus { r#fingerprint: _, r#first_fingerprint: _, r#devices: _, r#devices_lacking: _, r#people_lacking: _, r#next: _, } = x; }
use strongroom::proto::BackupChunk as _;
fn f845(x: &strongroom::proto::BackupChunk) { let strongroom::proto::BackupChunk { r#data: _, r#last: _, } = x; }
use strongroom::proto::BackupStatus as _;
fn f846(x: &strongroom::proto::BackupStatus) { let strongroom::proto::BackupStatus { r#node: _, r#index: _, r#at_ms: _, r#age_ms: _, r#drilled_at_ms: _, } = x; }
use strongroom::proto::ChangeKeyRequest as _;
fn f847(x: &strongroom::proto::ChangeKeyRequest) { let strongroom::proto::ChangeKeyRequest { r#request_id: _, r#key_id: _, r#change: _, r#machine: _, r#reason: _, r#dry_run: _, } = x; }
use strongroom::proto::ChangeMachineRequest as _;
fn f848(x: &strongroom::proto::ChangeMachineRequest) { let strongroom::proto::ChangeMachineRequest { r#request_id: _, r#machine: _, r#change: _, r#target: _, r#reason: _, r#dry_run: _, } = x; }
use strongroom::proto::CheckpointsRequest as _;
fn f849(x: &strongroom::proto::CheckpointsRequest) { let strongroom::proto::CheckpointsRequest { } = x; }
use strongroom::proto::CheckpointsResponse as _;
fn f850(x: &strongroom::proto::CheckpointsResponse) { let strongroom::proto::CheckpointsResponse { r#nodes: _, } = x; }
use strongroom::proto::ClusterFork as _;
fn f851(x: &strongroom::proto::ClusterFork) { let strongroom::proto::ClusterFork { r#cluster: _, r#index: _, r#at_ms: _, } = x; }
use strongroom::proto::ClusterOrigin as _;
fn f852(x: &strongroom::proto::ClusterOrigin) { let strongroom::proto::ClusterOrigin { r#cluster: _, r#forks: _, r#has_several_voters: _, r#has_ended: _, } = x; }
use strongroom::proto::ConfirmKeyRequest as _;
fn f853(x: &strongroom::proto::ConfirmKeyRequest) { let strongroom::proto::ConfirmKeyRequest { r#request_id: _, r#machine: _, r#key_id: _, } = x; }
use strongroom::proto::ConfirmKeyResponse as _;
fn f854(x: &strongroom::proto::ConfirmKeyResponse) { let strongroom::proto::ConfirmKeyResponse { r#key_id: _, r#state: _, r#replaced: _, r#owed_since_ms: _, r#index: _, } = x; }
use strongroom::proto::Consistency as _;
fn f855(x: &strongroom::proto::Consistency) { use strongroom::proto::Consistency as T; match x { T::Unspecified { .. } | T::Local { .. } | T::Quorum { .. } => {} } }
use strongroom::proto::CorrectionStep as _;
fn f856(x: &strongroom::proto::CorrectionStep) { let strongroom::proto::CorrectionStep { r#changes: _, r#next: _, } = x; }
use strongroom::proto::CreateBackupRequest as _;
fn f857(x: &strongroom::proto::CreateBackupRequest) { let strongroom::proto::CreateBackupRequest { } = x; }
use strongroom::proto::CreateEnrolmentKeyRequest as _;
fn f858(x: &strongroom::proto::CreateEnrolmentKeyRequest) { let strongroom::proto::CreateEnrolmentKeyRequest { r#id: _, r#request: _, r#devices: _, r#days: _, r#known_machines: _, r#machine: _, } = x; }
use strongroom::proto::CreateEnrolmentKeyResponse as _;
fn f859(x: &strongroom::proto::CreateEnrolmentKeyResponse) { let strongroom::proto::CreateEnrolmentKeyResponse { r#key: _, r#certificate: _, } = x; }
use strongroom::proto::Credential as _;
fn f860(x: &strongroom::proto::Credential) { let strongroom::proto::Credential { r#certificates: _, r#directory: _, r#node: _, r#name: _, r#roles: _, } = x; }
use strongroom::proto::CustodyAnswer as _;
fn f861(x: &strongroom::proto::CustodyAnswer) { let strongroom::proto::CustodyAnswer { r#node: _, r#outcome: _, r#detail: _, r#applied: _, } = x; }
use strongroom::proto::CustodyRequest as _;
fn f862(x: &strongroom::proto::CustodyRequest) { let strongroom::proto::CustodyRequest { r#key_id: _, r#secret: _, } = x; }
use strongroom::proto::CustodyResponse as _;
fn f863(x: &strongroom::proto::CustodyResponse) { let strongroom::proto::CustodyResponse { r#key_id: _, r#nodes: _, r#compared: _, } = x; }
use strongroom::proto::DESCRIPTORS as _;
use strongroom::proto::DecideApprovalRequest as _;
fn f865(x: &strongroom::proto::DecideApprovalRequest) { let strongroom::proto::DecideApprovalRequest { r#request_id: _, r#approval: _, r#granted: _, } = x; }
use strongroom::proto::DecideApprovalResponse as _;
fn f866(x: &strongroom::proto::DecideApprovalResponse) { let strongroom::proto::DecideApprovalResponse { r#freshness: _, r#journal: _, r#journal_sequence: _, } = x; }
use strongroom::proto::DecideExemptionRequest as _;
fn f867(x: &strongroom::proto::DecideExemptionRequest) { let strongroom::proto::DecideExemptionRequest { r#request_id: _, r#machine: _, r#exemption: _, r#decision: _, r#until_ms: _, } = x; }
use strongroom::proto::DecideExemptionResponse as _;
fn f868(x: &strongroom::proto::DecideExemptionResponse) { let strongroom::proto::DecideExemptionResponse { } = x; }
use strongroom::proto::DemoteMember as _;
fn f869(x: &strongroom::proto::DemoteMember) { let strongroom::proto::DemoteMember { r#node: _, } = x; }
use strongroom::proto::Departure as _;
fn f870(x: &strongroom::proto::Departure) { let strongroom::proto::Departure { r#machine: _, r#retired_at_ms: _, r#retired_by: _, r#retire_reason: _, r#lost_at_ms: _, r#loss_reason: _, r#reported_at_ms: _, r#was_encrypted: _, r#purge_at_ms: _, r#purge_asked_by: _, } = x; }
use strongroom::proto::DeviceCertificate as _;
fn f871(x: &strongroom::proto::DeviceCertificate) { let strongroom::proto::DeviceCertificate { r#certificates: _, r#authorities: _, } = x; }
use strongroom::proto::DeviceFacts as _;
fn f872(x: &strongroom::proto::DeviceFacts) { let strongroom::proto::DeviceFacts { r#id: _, r#name: _, r#standing: _, r#first_seen_at_ms: _, r#proved_keys: _, } = x; }
use strongroom::proto::DeviceRefusal as _;
fn f873(x: &strongroom::proto::DeviceRefusal) { let strongroom::proto::DeviceRefusal { r#request: _, r#machine: _, r#address: _, r#authenticated: _, r#reason: _, r#message: _, r#count: _, r#first_at_ms: _, r#last_at_ms: _, r#nodes: _, } = x; }
use strongroom::proto::Directory as _;
fn f874(x: &strongroom::proto::Directory) { let strongroom::proto::Directory { r#endpoints: _, r#authorities: _, r#authority: _, r#former_authorities: _, } = x; }
use strongroom::proto::DirectoryRequest as _;
fn f875(x: &strongroom::proto::DirectoryRequest) { let strongroom::proto::DirectoryRequest { } = x; }
use strongroom::proto::DisclosureReceipt as _;
fn f876(x: &strongroom::proto::DisclosureReceipt) { let strongroom::proto::DisclosureReceipt { r#cluster: _, r#cluster_name: _, r#term: _, r#index: _, r#audit_sequence: _, r#key_id: _, r#machine: _, r#volume: _, r#fingerprint: _, r#to: _, r#user: _, r#reason: _, r#at_ms: _, r#node: _, r#signature: _, r#certificates: _, r#state: _, r#journal: _, r#journal_sequence: _, } = x; }
use strongroom::proto::DrillRequest as _;
fn f877(x: &strongroom::proto::DrillRequest) { let strongroom::proto::DrillRequest { } = x; }
use strongroom::proto::DrillResponse as _;
fn f878(x: &strongroom::proto::DrillResponse) { let strongroom::proto::DrillResponse { r#node: _, r#file: _, r#backup_index: _, r#cluster_index: _, r#keys_opened: _, r#fault: _, } = x; }
use strongroom::proto::DriveRequirements as _;
fn f879(x: &strongroom::proto::DriveRequirements) { let strongroom::proto::DriveRequirements { r#required: _, r#minimum_cipher: _, } = x; }
use strongroom::proto::EnrolRequest as _;
fn f880(x: &strongroom::proto::EnrolRequest) { let strongroom::proto::EnrolRequest { r#machine: _, r#request: _, r#enrolment_key: _, } = x; }
use strongroom::proto::EnrolledDevice as _;
fn f881(x: &strongroom::proto::EnrolledDevice) { let strongroom::proto::EnrolledDevice { r#machine: _, r#enrolment_key: _, r#enrolled_at_ms: _, r#revoked: _, } = x; }
use strongroom::proto::EnrolmentKeyFacts as _;
fn f882(x: &strongroom::proto::EnrolmentKeyFacts) { let strongroom::proto::EnrolmentKeyFacts { r#id: _, r#state: _, r#devices: _, r#enrolled: _, r#known_machines: _, r#machine: _, r#created_by: _, r#expires_at_ms: _, } = x; }
use strongroom::proto::EscrowManyAnswer as _;
fn f883(x: &strongroom::proto::EscrowManyAnswer) { let strongroom::proto::EscrowManyAnswer { r#answer: _, } = x; }
use strongroom::proto::EscrowManyRequest as _;
fn f884(x: &strongroom::proto::EscrowManyRequest) { let strongroom::proto::EscrowManyRequest { r#records: _, } = x; }
use strongroom::proto::EscrowManyResponse as _;
fn f885(x: &strongroom::proto::EscrowManyResponse) { let strongroom::proto::EscrowManyResponse { r#answers: _, } = x; }
use strongroom::proto::EscrowRequest as _;
fn f886(x: &strongroom::proto::EscrowRequest) { let strongroom::proto::EscrowRequest { r#request_id: _, r#machine: _, r#volume: _, r#kind: _, r#key_id: _, r#secret: _, r#package: _, r#user: _, r#pending: _, r#machine_domain: _, r#made_at_ms: _, r#accepts_proof: _, r#serial: _, r#machine_name: _, r#notes: _, r#machine_unit: _, } = x; }
use strongroom::proto::EscrowResponse as _;
fn f887(x: &strongroom::proto::EscrowResponse) { let strongroom::proto::EscrowResponse { r#receipt: _, } = x; }
use strongroom::proto::EvidenceRequest as _;
fn f888(x: &strongroom::proto::EvidenceRequest) { let strongroom::proto::EvidenceRequest { r#since_ms: _, r#until_ms: _, } = x; }
use strongroom::proto::EvidenceResponse as _;
fn f889(x: &strongroom::proto::EvidenceResponse) { let strongroom::proto::EvidenceResponse { r#document: _, } = x; }
use strongroom::proto::Exemption as _;
fn f890(x: &strongroom::proto::Exemption) { let strongroom::proto::Exemption { r#machine: _, r#state: _, r#exemption: _, r#reason: _, r#asked_by: _, r#asked_at_ms: _, r#until_ms: _, r#decided_by: _, r#decided_at_ms: _, } = x; }
use strongroom::proto::FindRequest as _;
fn f891(x: &strongroom::proto::FindRequest) { let strongroom::proto::FindRequest { r#key_id_prefix: _, r#machine: _, r#user: _, r#consistency: _, r#min_index: _, r#limit: _, } = x; }
use strongroom::proto::FindResponse as _;
fn f892(x: &strongroom::proto::FindResponse) { let strongroom::proto::FindResponse { r#keys: _, r#truncated: _, r#freshness: _, r#incomplete: _, } = x; }
use strongroom::proto::ForgetPersonRequest as _;
fn f893(x: &strongroom::proto::ForgetPersonRequest) { let strongroom::proto::ForgetPersonRequest { r#name: _, r#after: _, r#dry_run: _, } = x; }
use strongroom::proto::ForgetReceiverRequest as _;
fn f894(x: &strongroom::proto::ForgetReceiverRequest) { let strongroom::proto::ForgetReceiverRequest { r#request_id: _, r#name: _, } = x; }
use strongroom::proto::ForgottenReceiver as _;
fn f895(x: &strongroom::proto::ForgottenReceiver) { let strongroom::proto::ForgottenReceiver { r#name: _, } = x; }
use strongroom::proto::FoundMachine as _;
fn f896(x: &strongroom::proto::FoundMachine) { let strongroom::proto::FoundMachine { r#machine: _, r#name: _, r#serial: _, r#make: _, r#model: _, r#os: _, r#reported_at_ms: _, r#retired: _, r#lost: _, r#found_by: _, r#found_as: _, r#keys: _, r#no_key: _, r#volumes_without_key: _, } = x; }
use strongroom::proto::FreezeRequest as _;
fn f897(x: &strongroom::proto::FreezeRequest) { let strongroom::proto::FreezeRequest { r#wait_ms: _, } = x; }
use strongroom::proto::FreezeResponse as _;
fn f898(x: &strongroom::proto::FreezeResponse) { let strongroom::proto::FreezeResponse { r#file: _, r#remarks: _, r#fault: _, } = x; }
use strongroom::proto::Freshness as _;
fn f899(x: &strongroom::proto::Freshness) { let strongroom::proto::Freshness { r#node: _, r#consistency: _, r#applied: _, r#term: _, r#leader_known: _, r#quorum_age_ms: _, } = x; }
use strongroom::proto::GetComplianceRequest as _;
fn f900(x: &strongroom::proto::GetComplianceRequest) { let strongroom::proto::GetComplianceRequest { r#machine: _, r#consistency: _, r#min_index: _, r#as_of_ms: _, } = x; }
use strongroom::proto::GetComplianceResponse as _;
fn f901(x: &strongroom::proto::GetComplianceResponse) { let strongroom::proto::GetComplianceResponse { r#document: _, r#at_ms: _, r#state_since_ms: _, r#clock_ahead: _, r#columns: _, r#rows: _, r#freshness: _, } = x; }
use strongroom::proto::ImportFacts as _;
fn f902(x: &strongroom::proto::ImportFacts) { let strongroom::proto::ImportFacts { r#id: _, r#by: _, r#began_at_ms: _, r#keys: _, r#machines: _, r#undone_at_ms: _, } = x; }
use strongroom::proto::ImportMachinesRequest as _;
fn f903(x: &strongroom::proto::ImportMachinesRequest) { let strongroom::proto::ImportMachinesRequest { r#machines: _, } = x; }
use strongroom::proto::ImportMachinesResponse as _;
fn f904(x: &strongroom::proto::ImportMachinesResponse) { let strongroom::proto::ImportMachinesResponse { r#answers: _, r#index: _, } = x; }
use strongroom::proto::ImportNotes as _;
fn f905(x: &strongroom::proto::ImportNotes) { let strongroom::proto::ImportNotes { r#overrules: _, r#disclosed: _, r#invalid: _, r#retired: _, r#may_rename: _, r#at_end: _, } = x; }
use strongroom::proto::ImportPeopleRequest as _;
fn f906(x: &strongroom::proto::ImportPeopleRequest) { let strongroom::proto::ImportPeopleRequest { r#people: _, } = x; }
use strongroom::proto::ImportPeopleResponse as _;
fn f907(x: &strongroom::proto::ImportPeopleResponse) { let strongroom::proto::ImportPeopleResponse { r#answers: _, } = x; }
use strongroom::proto::ImportedMachine as _;
fn f908(x: &strongroom::proto::ImportedMachine) { let strongroom::proto::ImportedMachine { r#machine: _, r#domain: _, r#name: _, r#make: _, r#model: _, r#type: _, r#os: _, r#users: _, r#serial: _, r#notes: _, r#unit: _, } = x; }
use strongroom::proto::ImportedPerson as _;
fn f909(x: &strongroom::proto::ImportedPerson) { let strongroom::proto::ImportedPerson { r#names: _, } = x; }
use strongroom::proto::Invitation as _;
fn f910(x: &strongroom::proto::Invitation) { let strongroom::proto::Invitation { r#id: _, r#state: _, r#name: _, r#roles: _, r#nodes: _, r#learner: _, r#replaces: _, r#used: _, r#created_by: _, r#approved_by: _, r#expires_at_ms: _, r#groups: _, } = x; }
use strongroom::proto::InvitationToken as _;
fn f911(x: &strongroom::proto::InvitationToken) { let strongroom::proto::InvitationToken { r#cluster: _, r#secret: _, r#door_key: _, r#authority_key: _, r#other_authorities: _, r#endpoints: _, r#for_nodes: _, } = x; }
use strongroom::proto::InviteRequest as _;
fn f912(x: &strongroom::proto::InviteRequest) { let strongroom::proto::InviteRequest { r#id: _, r#hours: _, r#name: _, r#roles: _, r#nodes: _, r#learner: _, r#replaces: _, r#groups: _, } = x; }
use strongroom::proto::InviteResponse as _;
fn f913(x: &strongroom::proto::InviteResponse) { let strongroom::proto::InviteResponse { r#invitation: _, r#token: _, } = x; }
use strongroom::proto::JoinRequest as _;
fn f914(x: &strongroom::proto::JoinRequest) { let strongroom::proto::JoinRequest { } = x; }
use strongroom::proto::KeptKey as _;
fn f915(x: &strongroom::proto::KeptKey) { let strongroom::proto::KeptKey { r#escrow: _, r#state: _, r#escrowed_at_ms: _, r#escrowed_by: _, r#term: _, r#index: _, r#history: _, r#seen: _, } = x; }
use strongroom::proto::KeptRecord as _;
fn f916(x: &strongroom::proto::KeptRecord) { let strongroom::proto::KeptRecord { r#key_id: _, r#term: _, r#index: _, r#fingerprint: _, r#at_ms: _, r#already_escrowed: _, } = x; }
use strongroom::proto::Key as _;
fn f917(x: &strongroom::proto::Key) { let strongroom::proto::Key { r#key_id: _, r#machine: _, r#volume: _, r#kind: _, r#state: _, r#escrowed_at_ms: _, r#escrowed_by: _, r#fingerprint: _, r#users: _, r#index: _, r#rotation_owed_since_ms: _, r#owes_since_ms: _, r#retired_at_ms: _, r#replaced_by: _, r#has_package: _, r#on_disk: _, r#made_at_ms: _, } = x; }
use strongroom::proto::KeyFacts as _;
fn f918(x: &strongroom::proto::KeyFacts) { let strongroom::proto::KeyFacts { r#key_id: _, r#volume: _, r#kind: _, r#state: _, r#escrowed_at_ms: _, r#users: _, r#unproved: _, r#stands_for: _, r#shared_with: _, r#on_clone: _, } = x; }
use strongroom::proto::KeyHistory as _;
fn f919(x: &strongroom::proto::KeyHistory) { let strongroom::proto::KeyHistory { r#disclosed_at_ms: _, r#retired_at_ms: _, r#replaced_by: _, } = x; }
use strongroom::proto::KeyringStatus as _;
fn f920(x: &strongroom::proto::KeyringStatus) { let strongroom::proto::KeyringStatus { r#key_version: _, r#generation: _, r#keys_under_old_data_keys: _, r#keys_not_resealed: _, r#has_old_data_keys: _, } = x; }
use strongroom::proto::ListAccessRequest as _;
fn f921(x: &strongroom::proto::ListAccessRequest) { let strongroom::proto::ListAccessRequest { } = x; }
use strongroom::proto::ListApprovalsRequest as _;
fn f922(x: &strongroom::proto::ListApprovalsRequest) { let strongroom::proto::ListApprovalsRequest { r#consistency: _, } = x; }
use strongroom::proto::ListApprovalsResponse as _;
fn f923(x: &strongroom::proto::ListApprovalsResponse) { let strongroom::proto::ListApprovalsResponse { r#approvals: _, r#freshness: _, } = x; }
use strongroom::proto::ListDeparturesRequest as _;
fn f924(x: &strongroom::proto::ListDeparturesRequest) { let strongroom::proto::ListDeparturesRequest { r#after: _, } = x; }
use strongroom::proto::ListDeparturesResponse as _;
fn f925(x: &strongroom::proto::ListDeparturesResponse) { let strongroom::proto::ListDeparturesResponse { r#machines: _, r#next: _, } = x; }
use strongroom::proto::ListDevicesRequest as _;
fn f926(x: &strongroom::proto::ListDevicesRequest) { let strongroom::proto::ListDevicesRequest { r#after: _, } = x; }
use strongroom::proto::ListDevicesResponse as _;
fn f927(x: &strongroom::proto::ListDevicesResponse) { let strongroom::proto::ListDevicesResponse { r#devices: _, } = x; }
use strongroom::proto::ListEnrolmentKeysRequest as _;
fn f928(x: &strongroom::proto::ListEnrolmentKeysRequest) { let strongroom::proto::ListEnrolmentKeysRequest { r#after: _, } = x; }
use strongroom::proto::ListEnrolmentKeysResponse as _;
fn f929(x: &strongroom::proto::ListEnrolmentKeysResponse) { let strongroom::proto::ListEnrolmentKeysResponse { r#keys: _, } = x; }
use strongroom::proto::ListExemptionsRequest as _;
fn f930(x: &strongroom::proto::ListExemptionsRequest) { let strongroom::proto::ListExemptionsRequest { r#waiting: _, r#after: _, r#limit: _, r#consistency: _, r#machine: _, r#revoked: _, } = x; }
use strongroom::proto::ListExemptionsResponse as _;
fn f931(x: &strongroom::proto::ListExemptionsResponse) { let strongroom::proto::ListExemptionsResponse { r#exemptions: _, r#next: _, r#freshness: _, } = x; }
use strongroom::proto::ListImportsRequest as _;
fn f932(x: &strongroom::proto::ListImportsRequest) { let strongroom::proto::ListImportsRequest { } = x; }
use strongroom::proto::ListImportsResponse as _;
fn f933(x: &strongroom::proto::ListImportsResponse) { let strongroom::proto::ListImportsResponse { r#imports: _, } = x; }
use strongroom::proto::ListLapsedRequest as _;
fn f934(x: &strongroom::proto::ListLapsedRequest) { let strongroom::proto::ListLapsedRequest { r#after: _, } = x; }
use strongroom::proto::ListLapsedResponse as _;
fn f935(x: &strongroom::proto::ListLapsedResponse) { let strongroom::proto::ListLapsedResponse { r#assignments: _, r#next: _, } = x; }
use strongroom::proto::ListRecipientsRequest as _;
fn f936(x: &strongroom::proto::ListRecipientsRequest) { let strongroom::proto::ListRecipientsRequest { r#consistency: _, } = x; }
use strongroom::proto::ListRefusalsRequest as _;
fn f937(x: &strongroom::proto::ListRefusalsRequest) { let strongroom::proto::ListRefusalsRequest { } = x; }
use strongroom::proto::ListRefusalsResponse as _;
fn f938(x: &strongroom::proto::ListRefusalsResponse) { let strongroom::proto::ListRefusalsResponse { r#node: _, r#refusals: _, r#dropped: _, } = x; }
use strongroom::proto::LostKey as _;
fn f939(x: &strongroom::proto::LostKey) { let strongroom::proto::LostKey { r#key_id: _, r#fingerprint: _, r#package_bytes: _, r#kept: _, } = x; }
use strongroom::proto::METHODS as _;
use strongroom::proto::MachineAnswer as _;
fn f941(x: &strongroom::proto::MachineAnswer) { let strongroom::proto::MachineAnswer { r#known_before: _, r#refused: _, } = x; }
use strongroom::proto::MachineFacts as _;
fn f942(x: &strongroom::proto::MachineFacts) { let strongroom::proto::MachineFacts { r#machine: _, r#names: _, r#serial: _, r#needs_approval: _, r#devices: _, r#assignments: _, r#keys: _, r#departure: _, r#is_gone: _, r#rotation_owed_since_ms: _, r#tpm: _, } = x; }
use strongroom::proto::MachineRequirements as _;
fn f943(x: &strongroom::proto::MachineRequirements) { let strongroom::proto::MachineRequirements { r#machine: _, r#enforce: _, r#os: _, r#fixed: _, r#removable: _, r#os_protectors: _, r#grace_days: _, r#exempt: _, r#organisation: _, r#group: _, r#policy_version: _, r#help_contact: _, } = x; }
use strongroom::proto::MemberProgress as _;
fn f944(x: &strongroom::proto::MemberProgress) { let strongroom::proto::MemberProgress { r#step: _, r#node: _, r#before: _, r#after: _, r#matched: _, r#target: _, r#sent_bytes: _, r#total_bytes: _, r#seconds_left: _, r#warnings: _, r#applied: _, } = x; }
use strongroom::proto::Members as _;
fn f945(x: &strongroom::proto::Members) { let strongroom::proto::Members { r#voters: _, r#learners: _, r#quorum: _, r#failure_tolerance: _, r#leader: _, } = x; }
use strongroom::proto::MembershipChange as _;
fn f946(x: &strongroom::proto::MembershipChange) { let strongroom::proto::MembershipChange { r#dry_run: _, r#any_voter_count: _, r#change: _, } = x; }
use strongroom::proto::NameFacts as _;
fn f947(x: &strongroom::proto::NameFacts) { let strongroom::proto::NameFacts { r#name: _, r#source: _, r#until_ms: _, } = x; }
use strongroom::proto::NodeCheckpoint as _;
fn f948(x: &strongroom::proto::NodeCheckpoint) { let strongroom::proto::NodeCheckpoint { r#node: _, r#checkpoint: _, r#detail: _, } = x; }
use strongroom::proto::NodeStatus as _;
fn f949(x: &strongroom::proto::NodeStatus) { let strongroom::proto::NodeStatus { r#id: _, r#role: _, r#zone: _, r#api_address: _, r#peer_address: _, r#voter: _, r#reachable: _, r#applied: _, r#committed: _, r#last_log: _, r#digest: _, r#version: _, r#purged: _, r#snapshot: _, r#certificate_expires_at: _, r#last_log_term: _, r#last_contact_ms: _, r#agreement: _, r#quarantine: _, r#disk_free_bytes: _, r#disk_used_bytes: _, r#overlay_bytes: _, r#overlay_max_bytes: _, r#feature_level: _, r#draining: _, r#disk_size_bytes: _, r#certificate_not_before: _, r#journal_own: _, r#journal_told: _, r#journal_oldest_age_ms: _, r#journal_fault: _, r#journal_begun_anew: _, r#keys_not_opened: _, r#not_opened: _, r#opening_fault: _, r#opened_all_at_ms: _, r#keys_opened: _, r#clock_ahead_ms: _, r#clock_fault: _, r#strays: _, r#missing_plugins: _, r#revocation_faults: _, r#doubt: _, r#states_set_aside: _, r#keys_set_aside: _, r#stuck_ms: _, r#frozen: _, r#backup_fault: _, r#receiver_faults: _, r#plain_identity: _, } = x; }
use strongroom::proto::OriginRequest as _;
fn f950(x: &strongroom::proto::OriginRequest) { let strongroom::proto::OriginRequest { } = x; }
use strongroom::proto::PersonFacts as _;
fn f951(x: &strongroom::proto::PersonFacts) { let strongroom::proto::PersonFacts { r#name: _, r#subject: _, r#acts_as: _, r#bound_at_ms: _, r#names: _, r#assignments: _, r#truncated: _, } = x; }
use strongroom::proto::Profile as _;
fn f952(x: &strongroom::proto::Profile) { let strongroom::proto::Profile { r#name: _, r#roles: _, r#invited_by: _, r#since_ms: _, r#groups: _, } = x; }
use strongroom::proto::PromoteMember as _;
fn f953(x: &strongroom::proto::PromoteMember) { let strongroom::proto::PromoteMember { r#node: _, } = x; }
use strongroom::proto::PutComplianceRequest as _;
fn f954(x: &strongroom::proto::PutComplianceRequest) { let strongroom::proto::PutComplianceRequest { r#document: _, } = x; }
use strongroom::proto::PutComplianceResponse as _;
fn f955(x: &strongroom::proto::PutComplianceResponse) { let strongroom::proto::PutComplianceResponse { r#outcome: _, r#index: _, } = x; }
use strongroom::proto::PutManyRequest as _;
fn f956(x: &strongroom::proto::PutManyRequest) { let strongroom::proto::PutManyRequest { r#documents: _, } = x; }
use strongroom::proto::PutManyResponse as _;
fn f957(x: &strongroom::proto::PutManyResponse) { let strongroom::proto::PutManyResponse { r#outcomes: _, r#index: _, } = x; }
use strongroom::proto::ReadAuditRequest as _;
fn f958(x: &strongroom::proto::ReadAuditRequest) { let strongroom::proto::ReadAuditRequest { r#after: _, r#to: _, r#newest_first: _, r#limit: _, r#filter: _, r#consistency: _, r#min_index: _, } = x; }
use strongroom::proto::Receipt as _;
fn f959(x: &strongroom::proto::Receipt) { let strongroom::proto::Receipt { r#cluster: _, r#cluster_name: _, r#term: _, r#index: _, r#machine: _, r#volume: _, r#key_id: _, r#fingerprint: _, r#at_ms: _, r#already_escrowed: _, r#node: _, r#signature: _, r#certificates: _, r#proof: _, } = x; }
use strongroom::proto::ReceiverTest as _;
fn f960(x: &strongroom::proto::ReceiverTest) { let strongroom::proto::ReceiverTest { r#name: _, r#fault: _, } = x; }
use strongroom::proto::ReceiverTests as _;
fn f961(x: &strongroom::proto::ReceiverTests) { let strongroom::proto::ReceiverTests { r#node: _, r#receivers: _, } = x; }
use strongroom::proto::RecipientFacts as _;
fn f962(x: &strongroom::proto::RecipientFacts) { let strongroom::proto::RecipientFacts { r#recipient: _, r#plugin: _, r#since_ms: _, r#asked_by: _, r#agreed_by: _, r#waits_until_ms: _, } = x; }
use strongroom::proto::RecipientList as _;
fn f963(x: &strongroom::proto::RecipientList) { let strongroom::proto::RecipientList { r#recipients: _, r#key_version: _, } = x; }
use strongroom::proto::RecoverRequest as _;
fn f964(x: &strongroom::proto::RecoverRequest) { let strongroom::proto::RecoverRequest { r#request_id: _, r#key_id: _, r#reason: _, r#user: _, r#package: _, } = x; }
use strongroom::proto::RecoverResponse as _;
fn f965(x: &strongroom::proto::RecoverResponse) { let strongroom::proto::RecoverResponse { r#secret: _, r#key_id: _, r#machine: _, r#volume: _, r#kind: _, r#state: _, r#escrowed_at_ms: _, r#audit_sequence: _, r#freshness: _, r#users: _, r#package: _, r#receipt: _, r#revealed_at_ms: _, r#replaced_by: _, r#stranger: _, r#journal: _, r#journal_sequence: _, } = x; }
use strongroom::proto::RedeemRequest as _;
fn f966(x: &strongroom::proto::RedeemRequest) { let strongroom::proto::RedeemRequest { r#secret: _, r#request: _, r#peer_address: _, } = x; }
use strongroom::proto::RefusedRecord as _;
fn f967(x: &strongroom::proto::RefusedRecord) { let strongroom::proto::RefusedRecord { r#code: _, r#field: _, r#message: _, } = x; }
use strongroom::proto::ReleasePersonRequest as _;
fn f968(x: &strongroom::proto::ReleasePersonRequest) { let strongroom::proto::ReleasePersonRequest { r#request_id: _, r#name: _, r#keep_machines: _, } = x; }
use strongroom::proto::RemoveMember as _;
fn f969(x: &strongroom::proto::RemoveMember) { let strongroom::proto::RemoveMember { r#node: _, } = x; }
use strongroom::proto::RemoveRecipientsRequest as _;
fn f970(x: &strongroom::proto::RemoveRecipientsRequest) { let strongroom::proto::RemoveRecipientsRequest { r#request_id: _, r#recipients: _, } = x; }
use strongroom::proto::ReplaceMember as _;
fn f971(x: &strongroom::proto::ReplaceMember) { let strongroom::proto::ReplaceMember { r#old: _, r#replacement: _, } = x; }
use strongroom::proto::ReportChunk as _;
fn f972(x: &strongroom::proto::ReportChunk) { let strongroom::proto::ReportChunk { r#part: _, } = x; }
use strongroom::proto::ReportColumn as _;
fn f973(x: &strongroom::proto::ReportColumn) { let strongroom::proto::ReportColumn { r#name: _, r#kind: _, r#of_machine: _, } = x; }
use strongroom::proto::ReportFilter as _;
fn f974(x: &strongroom::proto::ReportFilter) { let strongroom::proto::ReportFilter { r#statuses: _, r#findings: _, r#reasons: _, r#machine: _, r#domain: _, r#user: _, r#after: _, r#stale_days: _, r#since_ms: _, r#until_ms: _, r#actor: _, r#group: _, } = x; }
use strongroom::proto::ReportHeader as _;
fn f975(x: &strongroom::proto::ReportHeader) { let strongroom::proto::ReportHeader { r#report: _, r#freshness: _, r#at_ms: _, r#as_of: _, r#policy_version: _, r#columns: _, r#expired_until_ms: _, } = x; }
use strongroom::proto::ReportRequest as _;
fn f976(x: &strongroom::proto::ReportRequest) { let strongroom::proto::ReportRequest { r#report: _, r#machine: _, r#filter: _, r#sort: _, r#descending: _, r#limit: _, r#at_ms: _, r#as_of_ms: _, r#consistency: _, r#min_index: _, r#csv: _, } = x; }
use strongroom::proto::ReportRow as _;
fn f977(x: &strongroom::proto::ReportRow) { let strongroom::proto::ReportRow { r#cells: _, } = x; }
use strongroom::proto::ReportRows as _;
fn f978(x: &strongroom::proto::ReportRows) { let strongroom::proto::ReportRows { r#rows: _, r#csv: _, } = x; }
use strongroom::proto::ReportTotals as _;
fn f979(x: &strongroom::proto::ReportTotals) { let strongroom::proto::ReportTotals { r#rows: _, r#machines: _, r#truncated: _, r#next: _, } = x; }
use strongroom::proto::RequestExemptionRequest as _;
fn f980(x: &strongroom::proto::RequestExemptionRequest) { let strongroom::proto::RequestExemptionRequest { r#request_id: _, r#machine: _, r#reason: _, r#until_ms: _, } = x; }
use strongroom::proto::RequestExemptionResponse as _;
fn f981(x: &strongroom::proto::RequestExemptionResponse) { let strongroom::proto::RequestExemptionResponse { r#exemption: _, } = x; }
use strongroom::proto::RevokeAccessRequest as _;
fn f982(x: &strongroom::proto::RevokeAccessRequest) { let strongroom::proto::RevokeAccessRequest { r#name: _, } = x; }
use strongroom::proto::RevokeAccessResponse as _;
fn f983(x: &strongroom::proto::RevokeAccessResponse) { let strongroom::proto::RevokeAccessResponse { } = x; }
use strongroom::proto::RevokeEnrolmentRequest as _;
fn f984(x: &strongroom::proto::RevokeEnrolmentRequest) { let strongroom::proto::RevokeEnrolmentRequest { r#key: _, r#machine: _, r#with_devices: _, } = x; }
use strongroom::proto::RevokeEnrolmentResponse as _;
fn f985(x: &strongroom::proto::RevokeEnrolmentResponse) { let strongroom::proto::RevokeEnrolmentResponse { } = x; }
use strongroom::proto::RevokeNodeRequest as _;
fn f986(x: &strongroom::proto::RevokeNodeRequest) { let strongroom::proto::RevokeNodeRequest { r#node: _, } = x; }
use strongroom::proto::RotateKeyringRequest as _;
fn f987(x: &strongroom::proto::RotateKeyringRequest) { let strongroom::proto::RotateKeyringRequest { r#request_id: _, } = x; }
use strongroom::proto::RotateKeyringResponse as _;
fn f988(x: &strongroom::proto::RotateKeyringResponse) { let strongroom::proto::RotateKeyringResponse { r#key_version: _, } = x; }
use strongroom::proto::RotationKey as _;
fn f989(x: &strongroom::proto::RotationKey) { let strongroom::proto::RotationKey { r#key_id: _, r#volume: _, r#kind: _, r#state: _, r#escrowed_at_ms: _, r#owes_since_ms: _, } = x; }
use strongroom::proto::RotationRequest as _;
fn f990(x: &strongroom::proto::RotationRequest) { let strongroom::proto::RotationRequest { r#machine: _, r#min_index: _, } = x; }
use strongroom::proto::RotationResponse as _;
fn f991(x: &strongroom::proto::RotationResponse) { let strongroom::proto::RotationResponse { r#owed_since_ms: _, r#keys: _, r#freshness: _, } = x; }
use strongroom::proto::SalvageAnswer as _;
fn f992(x: &strongroom::proto::SalvageAnswer) { let strongroom::proto::SalvageAnswer { r#answer: _, } = x; }
use strongroom::proto::SalvageRequest as _;
fn f993(x: &strongroom::proto::SalvageRequest) { let strongroom::proto::SalvageRequest { r#keyring: _, r#keys: _, } = x; }
use strongroom::proto::SalvageResponse as _;
fn f994(x: &strongroom::proto::SalvageResponse) { let strongroom::proto::SalvageResponse { r#answers: _, } = x; }
use strongroom::proto::SearchRequest as _;
fn f995(x: &strongroom::proto::SearchRequest) { let strongroom::proto::SearchRequest { r#text: _, r#consistency: _, r#min_index: _, r#limit: _, } = x; }
use strongroom::proto::SearchResponse as _;
fn f996(x: &strongroom::proto::SearchResponse) { let strongroom::proto::SearchResponse { r#machines: _, r#suggestions: _, r#truncated: _, r#indexing: _, r#incomplete: _, r#freshness: _, } = x; }
use strongroom::proto::SeenUser as _;
fn f997(x: &strongroom::proto::SeenUser) { let strongroom::proto::SeenUser { r#user: _, r#at_ms: _, } = x; }
use strongroom::proto::SetCompliancePolicyRequest as _;
fn f998(x: &strongroom::proto::SetCompliancePolicyRequest) { let strongroom::proto::SetCompliancePolicyRequest { r#request_id: _, r#policy: _, r#replaces: _, } = x; }
use strongroom::proto::SetCompliancePolicyResponse as _;
fn f999(x: &strongroom::proto::SetCompliancePolicyResponse) { let strongroom::proto::SetCompliancePolicyResponse { r#version: _, } = x; }
use strongroom::proto::SetPolicyRequest as _;
fn f1000(x: &strongroom::proto::SetPolicyRequest) { let strongroom::proto::SetPolicyRequest { r#request_id: _, r#policy: _, r#replaces: _, } = x; }
use strongroom::proto::SetPolicyResponse as _;
fn f1001(x: &strongroom::proto::SetPolicyResponse) { let strongroom::proto::SetPolicyResponse { r#version: _, } = x; }
use strongroom::proto::ShowAuthorityRequest as _;
fn f1002(x: &strongroom::proto::ShowAuthorityRequest) { let strongroom::proto::ShowAuthorityRequest { r#after: _, } = x; }
use strongroom::proto::ShowCompliancePolicyRequest as _;
fn f1003(x: &strongroom::proto::ShowCompliancePolicyRequest) { let strongroom::proto::ShowCompliancePolicyRequest { r#consistency: _, } = x; }
use strongroom::proto::ShowCompliancePolicyResponse as _;
fn f1004(x: &strongroom::proto::ShowCompliancePolicyResponse) { let strongroom::proto::ShowCompliancePolicyResponse { r#version: _, r#policy: _, r#set_at_ms: _, r#set_by: _, r#freshness: _, } = x; }
use strongroom::proto::ShowKeyStatesRequest as _;
fn f1005(x: &strongroom::proto::ShowKeyStatesRequest) { let strongroom::proto::ShowKeyStatesRequest { r#machine: _, r#key_ids: _, } = x; }
use strongroom::proto::ShowMachineRequest as _;
fn f1006(x: &strongroom::proto::ShowMachineRequest) { let strongroom::proto::ShowMachineRequest { r#machine: _, } = x; }
use strongroom::proto::ShowPersonRequest as _;
fn f1007(x: &strongroom::proto::ShowPersonRequest) { let strongroom::proto::ShowPersonRequest { r#name: _, } = x; }
use strongroom::proto::ShowPolicyRequest as _;
fn f1008(x: &strongroom::proto::ShowPolicyRequest) { let strongroom::proto::ShowPolicyRequest { r#consistency: _, } = x; }
use strongroom::proto::ShowPolicyResponse as _;
fn f1009(x: &strongroom::proto::ShowPolicyResponse) { let strongroom::proto::ShowPolicyResponse { r#version: _, r#policy: _, r#set_at_ms: _, r#set_by: _, r#freshness: _, } = x; }
use strongroom::proto::ShowRequirementsRequest as _;
fn f1010(x: &strongroom::proto::ShowRequirementsRequest) { let strongroom::proto::ShowRequirementsRequest { r#machine: _, } = x; }
use strongroom::proto::SignInLinkRequest as _;
fn f1011(x: &strongroom::proto::SignInLinkRequest) { let strongroom::proto::SignInLinkRequest { } = x; }
use strongroom::proto::SignInLinkResponse as _;
fn f1012(x: &strongroom::proto::SignInLinkResponse) { let strongroom::proto::SignInLinkResponse { r#url: _, r#expires_at_ms: _, } = x; }
use strongroom::proto::StatusRequest as _;
fn f1013(x: &strongroom::proto::StatusRequest) { let strongroom::proto::StatusRequest { } = x; }
use strongroom::proto::StatusResponse as _;
fn f1014(x: &strongroom::proto::StatusResponse) { let strongroom::proto::StatusResponse { r#cluster: _, r#cluster_name: _, r#leader: _, r#term: _, r#nodes: _, r#failure_tolerance: _, r#answered_by: _, r#feature_level: _, r#health: _, r#warnings: _, r#keyring: _, r#backup: _, } = x; }
use strongroom::proto::StepChange as _;
fn f1015(x: &strongroom::proto::StepChange) { let strongroom::proto::StepChange { r#machine: _, r#key_id: _, r#what: _, } = x; }
use strongroom::proto::Stray as _;
fn f1016(x: &strongroom::proto::Stray) { let strongroom::proto::Stray { r#kind: _, r#node: _, r#address: _, r#cluster: _, } = x; }
use strongroom::proto::TestReceiversRequest as _;
fn f1017(x: &strongroom::proto::TestReceiversRequest) { let strongroom::proto::TestReceiversRequest { } = x; }
use strongroom::proto::ThawRequest as _;
fn f1018(x: &strongroom::proto::ThawRequest) { let strongroom::proto::ThawRequest { } = x; }
use strongroom::proto::ThawResponse as _;
fn f1019(x: &strongroom::proto::ThawResponse) { let strongroom::proto::ThawResponse { } = x; }
use strongroom::proto::TransferLeader as _;
fn f1020(x: &strongroom::proto::TransferLeader) { let strongroom::proto::TransferLeader { r#to: _, } = x; }
use strongroom::proto::UndoImportRequest as _;
fn f1021(x: &strongroom::proto::UndoImportRequest) { let strongroom::proto::UndoImportRequest { r#import: _, r#after: _, r#dry_run: _, } = x; }
use strongroom::proto::UploadOutcome as _;
fn f1022(x: &strongroom::proto::UploadOutcome) { let strongroom::proto::UploadOutcome { r#machine: _, r#outcome: _, r#state_changed: _, r#clock_ahead: _, r#rotation_owed_since_ms: _, r#field: _, r#error: _, } = x; }
use strongroom::proto::VerifiedKey as _;
fn f1023(x: &strongroom::proto::VerifiedKey) { let strongroom::proto::VerifiedKey { r#is_there: _, r#remark: _, } = x; }
use strongroom::proto::VerifyKeysRequest as _;
fn f1024(x: &strongroom::proto::VerifyKeysRequest) { let strongroom::proto::VerifyKeysRequest { r#records: _, } = x; }
use strongroom::proto::VerifyKeysResponse as _;
fn f1025(x: &strongroom::proto::VerifyKeysResponse) { let strongroom::proto::VerifyKeysResponse { r#answers: _, } = x; }
use strongroom::proto::WithdrawInvitationRequest as _;
fn f1026(x: &strongroom::proto::WithdrawInvitationRequest) { let strongroom::proto::WithdrawInvitationRequest { r#id: _, } = x; }
use strongroom::proto::access_service_client::AccessServiceClient as _;
use strongroom::proto::access_service_server::AccessService as _;
use strongroom::proto::access_service_server::AccessServiceServer as _;
use strongroom::proto::access_service_server::SERVICE_NAME as _;
use strongroom::proto::audit_part::Part as _;
fn f1031(x: &strongroom::proto::audit_part::Part) { use strongroom::proto::audit_part::Part as T; match x { T::Begin { .. } | T::Page { .. } => {} } }
use strongroom::proto::audit_service_client::AuditServiceClient as _;
use strongroom::proto::audit_service_server::AuditService as _;
use strongroom::proto::audit_service_server::AuditServiceServer as _;
use strongroom::proto::audit_service_server::SERVICE_NAME as _;
use strongroom::proto::backup_service_client::BackupServiceClient as _;
use strongroom::proto::backup_service_server::BackupService as _;
use strongroom::proto::backup_service_server::BackupServiceServer as _;
use strongroom::proto::backup_service_server::SERVICE_NAME as _;
use strongroom::proto::cluster_service_client::ClusterServiceClient as _;
use strongroom::proto::cluster_service_server::ClusterService as _;
use strongroom::proto::cluster_service_server::ClusterServiceServer as _;
use strongroom::proto::cluster_service_server::SERVICE_NAME as _;
use strongroom::proto::compliance_service_client::ComplianceServiceClient as _;
use strongroom::proto::compliance_service_server::ComplianceService as _;
use strongroom::proto::compliance_service_server::ComplianceServiceServer as _;
use strongroom::proto::compliance_service_server::SERVICE_NAME as _;
use strongroom::proto::correction_service_client::CorrectionServiceClient as _;
use strongroom::proto::correction_service_server::CorrectionService as _;
use strongroom::proto::correction_service_server::CorrectionServiceServer as _;
use strongroom::proto::correction_service_server::SERVICE_NAME as _;
use strongroom::proto::csv::LIST_JOIN as _;
use strongroom::proto::csv::csv_cell as _;
use strongroom::proto::csv::csv_line as _;
use strongroom::proto::csv::csv_writer as _;
use strongroom::proto::enrolment_service_client::EnrolmentServiceClient as _;
use strongroom::proto::enrolment_service_server::EnrolmentService as _;
use strongroom::proto::enrolment_service_server::EnrolmentServiceServer as _;
use strongroom::proto::enrolment_service_server::SERVICE_NAME as _;
use strongroom::proto::escrow_many_answer::Answer as _;
fn f1060(x: &strongroom::proto::escrow_many_answer::Answer) { use strongroom::proto::escrow_many_answer::Answer as T; match x { T::Kept { .. } | T::Refused { .. } => {} } }
use strongroom::proto::escrow_service_client::EscrowServiceClient as _;
use strongroom::proto::escrow_service_server::EscrowService as _;
use strongroom::proto::escrow_service_server::EscrowServiceServer as _;
use strongroom::proto::escrow_service_server::SERVICE_NAME as _;
use strongroom::proto::invitation_service_client::InvitationServiceClient as _;
use strongroom::proto::invitation_service_server::InvitationService as _;
use strongroom::proto::invitation_service_server::InvitationServiceServer as _;
use strongroom::proto::invitation_service_server::SERVICE_NAME as _;
use strongroom::proto::json::JournalReport as _;
use strongroom::proto::json::RevealDetails as _;
use strongroom::proto::json::known as _;
use strongroom::proto::keyring_service_client::KeyringServiceClient as _;
use strongroom::proto::keyring_service_server::KeyringService as _;
use strongroom::proto::keyring_service_server::KeyringServiceServer as _;
use strongroom::proto::keyring_service_server::SERVICE_NAME as _;
use strongroom::proto::membership_change::Change as _;
fn f1076(x: &strongroom::proto::membership_change::Change) { use strongroom::proto::membership_change::Change as T; match x { T::Add { .. } | T::Promote { .. } | T::Demote { .. } | T::Remove { .. } | T::Replace { .. } | T::Transfer { .. } => {} } }
use strongroom::proto::plain_identity as _;
use strongroom::proto::policy_service_client::PolicyServiceClient as _;
use strongroom::proto::policy_service_server::PolicyService as _;
use strongroom::proto::policy_service_server::PolicyServiceServer as _;
use strongroom::proto::policy_service_server::SERVICE_NAME as _;
use strongroom::proto::portal_service_client::PortalServiceClient as _;
use strongroom::proto::portal_service_server::PortalService as _;
use strongroom::proto::portal_service_server::PortalServiceServer as _;
use strongroom::proto::portal_service_server::SERVICE_NAME as _;
use strongroom::proto::recovery_service_client::RecoveryServiceClient as _;
use strongroom::proto::recovery_service_server::RecoveryService as _;
use strongroom::proto::recovery_service_server::RecoveryServiceServer as _;
use strongroom::proto::recovery_service_server::SERVICE_NAME as _;
use strongroom::proto::replace_member::Replacement as _;
fn f1135(x: &strongroom::proto::replace_member::Replacement) { use strongroom::proto::replace_member::Replacement as T; match x { T::PeerAddress { .. } | T::Learner { .. } => {} } }
use strongroom::proto::report_chunk::Part as _;
fn f1136(x: &strongroom::proto::report_chunk::Part) { use strongroom::proto::report_chunk::Part as T; match x { T::Header { .. } | T::Rows { .. } | T::Totals { .. } => {} } }
use strongroom::proto::salvage_answer::Answer as _;
fn f1137(x: &strongroom::proto::salvage_answer::Answer) { use strongroom::proto::salvage_answer::Answer as T; match x { T::Known { .. } | T::Lacking { .. } | T::Kept { .. } | T::Refused { .. } => {} } }
use strongroom::proto::status_text as _;
use strongroom::proto::stray::Kind as _;
fn f1139(x: &strongroom::proto::stray::Kind) { use strongroom::proto::stray::Kind as T; match x { T::Unspecified { .. } | T::Clone { .. } | T::Rival { .. } | T::HandingOver { .. } | T::HandedOver { .. } | T::KeysLeft { .. } => {} } }
use strongroom::server::Server as _;
use strongroom::server::ServerError as _;
fn f1364(x: &strongroom::server::ServerError) { use strongroom::server::ServerError as T; match x { T::AlreadyInitialized { .. } | T::Backup { .. } | T::Identity { .. } | T::Listen { .. } | T::NoCertificate { .. } | T::Node { .. } | T::Seal { .. } | T::RecoveryUnfinished { .. } | T::Store { .. } | T::Tls { .. } => {} } }
use strongroom::server::StopSignals as _;
fn f1365(x: &strongroom::server::StopSignals) { let strongroom::server::StopSignals { r#gently: _, r#now: _, } = x; }
use strongroom::server::credential::of_keyring as _;
use strongroom::server::credential::request as _;
use strongroom::server::credential::store as _;
use strongroom::server::credential::stored as _;
use strongroom::server::identity::existing as _;
use strongroom::server::identity::from_command as _;
use strongroom::server::identity::plain_file as _;
use strongroom::server::initialize as _;
use strongroom::server::load_tls as _;
use strongroom::server::offline::LostKey as _;
fn f1377(x: &strongroom::server::offline::LostKey) { let strongroom::server::offline::LostKey { r#found: _, r#opened: _, } = x; }
use strongroom::server::offline::OfflineDisk as _;
use strongroom::server::offline::OpenedKey as _;
fn f1381(x: &strongroom::server::offline::OpenedKey) { let strongroom::server::offline::OpenedKey { r#secret: _, r#package: _, } = x; }
use strongroom::server::offline::open_key as _;
use strongroom::server::preflight::Findings as _;
fn f1383(x: &strongroom::server::preflight::Findings) { let strongroom::server::preflight::Findings { r#problems: _, r#warnings: _, } = x; }
use strongroom::server::preflight::IsKnown as _;
use strongroom::server::preflight::ports_in_use as _;
use strongroom::server::preflight::preflight as _;
use strongroom::server::recover::RecoverError as _;
fn f1387(x: &strongroom::server::recover::RecoverError) { use strongroom::server::recover::RecoverError as T; match x { T::Server { .. } | T::Refused { .. } | T::Unconfirmed { .. } => {} } }
use strongroom::server::recover::RecoveredCluster as _;
fn f1388(x: &strongroom::server::recover::RecoveredCluster) { let strongroom::server::recover::RecoveredCluster { r#survivor: _, r#lost: _, r#previous: _, r#cluster: _, r#unread: _, } = x; }
use strongroom::server::recover::RecoveryOrder as _;
fn f1389(x: &strongroom::server::recover::RecoveryOrder) { let strongroom::server::recover::RecoveryOrder { r#allowed: _, r#confirmed: _, } = x; }
use strongroom::server::recover::RecoveryPlan as _;
fn f1390(x: &strongroom::server::recover::RecoveryPlan) { let strongroom::server::recover::RecoveryPlan { r#survey: _, r#objections: _, r#begun: _, r#unread: _, } = x; }
use strongroom::server::recover::lacks_identity as _;
use strongroom::server::recover::plan as _;
use strongroom::server::recover::recover as _;
use strongroom::server::restore::OldMember as _;
fn f1394(x: &strongroom::server::restore::OldMember) { let strongroom::server::restore::OldMember { r#node: _, r#entries_ahead: _, } = x; }
use strongroom::server::restore::RestorePlan as _;
fn f1395(x: &strongroom::server::restore::RestorePlan) { let strongroom::server::restore::RestorePlan { r#survivors: _, r#rotations_owed: _, r#machines_owing: _, r#objections: _, } = x; }
use strongroom::server::restore::plan as _;
use strongroom::server::restore::plan_as as _;
use strongroom::server::restore::plan_with as _;
use strongroom::server::restore::restore as _;
use strongroom::server::restore::restore_as as _;
use strongroom::server::restore::unused_id as _;
use strongroom::signed::Manifest as _;
fn f1402(x: &strongroom::signed::Manifest) { let strongroom::signed::Manifest { r#cluster: _, r#node: _, r#at: _, r#quorum: _, r#index: _, r#digest: _, r#bytes: _, r#sha256: _, } = x; }
use strongroom::signed::Signed as _;
use strongroom::signed::Statement as _;
use strongroom::signed::StatementError as _;
use strongroom::signed::checkpoint::CHECKPOINT_TYPE as _;
use strongroom::signed::checkpoint::Checkpoint as _;
use strongroom::signed::checkpoint::CheckpointStatement as _;
use strongroom::signed::evidence::EVIDENCE_MAX_BYTES as _;
use strongroom::signed::evidence::EvidenceFile as _;
fn f1410(x: &strongroom::signed::evidence::EvidenceFile) { let strongroom::signed::evidence::EvidenceFile { r#report: _, r#signed: _, r#sha256: _, } = x; }
use strongroom::signed::evidence::EvidenceStatement as _;
fn f1411(x: &strongroom::signed::evidence::EvidenceStatement) { let strongroom::signed::evidence::EvidenceStatement { r#report_sha256: _, r#cluster: _, r#at: _, r#node: _, } = x; }
use strongroom::signed::group::GroupSigner as _;
use strongroom::signed::parse_fingerprint as _;
use strongroom::signed::receipt::EscrowStatement as _;
fn f1414(x: &strongroom::signed::receipt::EscrowStatement) { let strongroom::signed::receipt::EscrowStatement { r#cluster: _, r#cluster_name: _, r#term: _, r#index: _, r#machine: _, r#volume: _, r#key_id: _, r#fingerprint: _, r#at: _, r#already_escrowed: _, r#node: _, } = x; }
use strongroom::signed::receipt::Receipt as _;
fn f1415(x: &strongroom::signed::receipt::Receipt) { let strongroom::signed::receipt::Receipt { r#cluster: _, r#cluster_name: _, r#term: _, r#index: _, r#machine: _, r#volume: _, r#key_id: _, r#fingerprint: _, r#at: _, r#already_escrowed: _, r#node: _, r#statement: _, r#signature: _, r#certificates: _, r#proof: _, } = x; }
use strongroom::signed::receipt::disclosure::DisclosureReceipt as _;
fn f1416(x: &strongroom::signed::receipt::disclosure::DisclosureReceipt) { let strongroom::signed::receipt::disclosure::DisclosureReceipt { r#receipt: _, r#cluster: _, r#cluster_name: _, r#term: _, r#index: _, r#audit_sequence: _, r#journal: _, r#key_id: _, r#machine: _, r#volume: _, r#fingerprint: _, r#state: _, r#to: _, r#user: _, r#reason: _, r#at: _, r#node: _, r#statement: _, r#signature: _, r#certificates: _, r#proof: _, } = x; }
use strongroom::signed::receipt::disclosure::DisclosureStatement as _;
fn f1417(x: &strongroom::signed::receipt::disclosure::DisclosureStatement) { let strongroom::signed::receipt::disclosure::DisclosureStatement { r#receipt: _, r#cluster: _, r#cluster_name: _, r#term: _, r#index: _, r#audit_sequence: _, r#journal: _, r#key_id: _, r#machine: _, r#volume: _, r#fingerprint: _, r#state: _, r#to: _, r#user: _, r#reason: _, r#at: _, r#node: _, } = x; }
use strongroom::signed::receipt::disclosure::DisclosureTag as _;
fn f1418(x: &strongroom::signed::receipt::disclosure::DisclosureTag) { use strongroom::signed::receipt::disclosure::DisclosureTag as T; match x { T::Disclosure { .. } => {} } }
use strongroom::signed::receipt::disclosure::OnRecord as _;
fn f1419(x: &strongroom::signed::receipt::disclosure::OnRecord) { use strongroom::signed::receipt::disclosure::OnRecord as T; match x { T::Audit { .. } | T::Journal { .. } => {} } }
use strongroom::tls::AUTHORITIES_MAX as _;
use strongroom::tls::AUTHORITY_EXPIRY_URGENT as _;
use strongroom::tls::AUTHORITY_EXPIRY_WARNING as _;
use strongroom::tls::BundleChange as _;
fn f1526(x: &strongroom::tls::BundleChange) { let strongroom::tls::BundleChange { r#changed: _, r#authorities: _, } = x; }
use strongroom::tls::CertificateExpiry as _;
fn f1527(x: &strongroom::tls::CertificateExpiry) { let strongroom::tls::CertificateExpiry { r#kind: _, r#subject: _, r#serial: _, r#not_before: _, r#not_after: _, } = x; }
use strongroom::tls::CertificateFacts as _;
use strongroom::tls::CertificateFault as _;
use strongroom::tls::CertificateKind as _;
fn f1530(x: &strongroom::tls::CertificateKind) { use strongroom::tls::CertificateKind as T; match x { T::Own { .. } | T::Authority { .. } => {} } }
use strongroom::tls::CredentialFile as _;
fn f1531(x: &strongroom::tls::CredentialFile) { use strongroom::tls::CredentialFile as T; match x { T::Authorities { .. } | T::Certificate { .. } | T::Key { .. } | T::RevocationLists { .. } => {} } }
use strongroom::tls::CredentialsProblem as _;
fn f1532(x: &strongroom::tls::CredentialsProblem) { let strongroom::tls::CredentialsProblem { r#urgent: _, r#text: _, } = x; }
use strongroom::tls::DeviceKey as _;
use strongroom::tls::EXPIRY_URGENT as _;
use strongroom::tls::EXPIRY_URGENT_SHARE as _;
use strongroom::tls::EXPIRY_WARNING as _;
use strongroom::tls::EXPIRY_WARNING_SHARE as _;
use strongroom::tls::EnrolmentKey as _;
fn f1538(x: &strongroom::tls::EnrolmentKey) { let strongroom::tls::EnrolmentKey { r#key: _, r#certificate: _, } = x; }
use strongroom::tls::ExpectedPeer as _;
fn f1539(x: &strongroom::tls::ExpectedPeer) { use strongroom::tls::ExpectedPeer as T; match x { T::AnyNode { .. } | T::Node { .. } => {} } }
use strongroom::tls::ForeignAuthority as _;
use strongroom::tls::ForeignDevice as _;
fn f1541(x: &strongroom::tls::ForeignDevice) { let strongroom::tls::ForeignDevice { r#names: _, r#id: _, r#computer: _, r#may_enrol: _, } = x; }
use strongroom::tls::HANDSHAKE_TIMEOUT as _;
use strongroom::tls::HeldKey as _;
use strongroom::tls::PeerCertificate as _;
use strongroom::tls::ReloadFailure as _;
fn f1545(x: &strongroom::tls::ReloadFailure) { let strongroom::tls::ReloadFailure { r#reason: _, r#since: _, } = x; }
use strongroom::tls::Replicated as _;
fn f1546(x: &strongroom::tls::Replicated) { let strongroom::tls::Replicated { r#own: _, r#authority: _, r#former_authorities: _, r#node_keys: _, r#door: _, r#lists: _, } = x; }
use strongroom::tls::RevocationFile as _;
fn f1547(x: &strongroom::tls::RevocationFile) { use strongroom::tls::RevocationFile as T; match x { T::None { .. } | T::Optional { .. } | T::Required { .. } => {} } }
use strongroom::tls::RevocationList as _;
use strongroom::tls::Signer as _;
use strongroom::tls::SigningTime as _;
fn f1550(x: &strongroom::tls::SigningTime) { use strongroom::tls::SigningTime as T; match x { T::At { .. } | T::NotBefore { .. } => {} } }
use strongroom::tls::Tls as _;
use strongroom::tls::TlsError as _;
use strongroom::tls::TlsPaths as _;
fn f1553(x: &strongroom::tls::TlsPaths) { let strongroom::tls::TlsPaths { r#ca: _, r#cert: _, r#key: _, r#crl: _, } = x; }
use strongroom::tls::Token as _;
use strongroom::tls::TrustAnchors as _;
use strongroom::tls::Urgency as _;
fn f1556(x: &strongroom::tls::Urgency) { use strongroom::tls::Urgency as T; match x { T::None { .. } | T::Soon { .. } | T::Urgent { .. } | T::Over { .. } => {} } }
use strongroom::tls::WebCertificate as _;
use strongroom::tls::WebTls as _;
fn f1558(x: &strongroom::tls::WebTls) { let strongroom::tls::WebTls { r#node: _, r#certificate: _, r#device_ca: _, } = x; }
use strongroom::tls::ca::Authority as _;
use strongroom::tls::ca::AuthorityKey as _;
fn f1560(x: &strongroom::tls::ca::AuthorityKey) { let strongroom::tls::ca::AuthorityKey { r#seed: _, r#certificate: _, } = x; }
use strongroom::tls::ca::BACKDATE as _;
use strongroom::tls::ca::CA_CERTIFICATE_FILE as _;
use strongroom::tls::ca::CA_KEY_FILE as _;
use strongroom::tls::ca::CA_VALIDITY as _;
use strongroom::tls::ca::CLIENT_VALIDITY as _;
use strongroom::tls::ca::CLUSTER_AUTHORITIES_MAX as _;
use strongroom::tls::ca::CRL_FILE as _;
use strongroom::tls::ca::ClusterAuthority as _;
use strongroom::tls::ca::DeviceAuthority as _;
use strongroom::tls::ca::FORMER_CA_FILE as _;
use strongroom::tls::ca::FileNames as _;
fn f1571(x: &strongroom::tls::ca::FileNames) { let strongroom::tls::ca::FileNames { r#certificate: _, r#key: _, } = x; }
use strongroom::tls::ca::INDEX_FILE as _;
use strongroom::tls::ca::IssueRequest as _;
fn f1573(x: &strongroom::tls::ca::IssueRequest) { let strongroom::tls::ca::IssueRequest { r#role: _, r#name: _, r#dns: _, r#ips: _, r#validity: _, } = x; }
use strongroom::tls::ca::Issued as _;
fn f1574(x: &strongroom::tls::ca::Issued) { let strongroom::tls::ca::Issued { r#record: _, r#cert_pem: _, r#key_pem: _, } = x; }
use strongroom::tls::ca::NODE_VALIDITY as _;
use strongroom::tls::ca::RequestedKey as _;
use strongroom::tls::ca::Selector as _;
fn f1577(x: &strongroom::tls::ca::Selector) { use strongroom::tls::ca::Selector as T; match x { T::Identity { .. } | T::Serial { .. } => {} } }
use strongroom::tls::ca::Validity as _;
fn f1578(x: &strongroom::tls::ca::Validity) { use strongroom::tls::ca::Validity as T; match x { T::Between { .. } | T::For { .. } => {} } }
use strongroom::tls::ca::index::IndexRecord as _;
fn f1579(x: &strongroom::tls::ca::index::IndexRecord) { let strongroom::tls::ca::index::IndexRecord { r#serial: _, r#identity: _, r#dns: _, r#ips: _, r#not_before: _, r#not_after: _, r#revoked_at: _, } = x; }
use strongroom::tls::certificates_in as _;
use strongroom::tls::change_bundle as _;
use strongroom::tls::client_connector as _;
use strongroom::tls::computer_of as _;
use strongroom::tls::fingerprint as _;
use strongroom::tls::https_connector as _;
use strongroom::tls::pem as _;
use strongroom::tls::read_private as _;
use strongroom::tls::verify_with_carried as _;
