//! The records of the audit trail.

use serde::{Deserialize, Serialize};
use strongroom_values::ids::{ClusterId, DeviceId, EnrolmentKeyId, Identity, JournalPlace, KeyId, LogPosition, MachineId, NodeId, RequestId, Role, Timestamp, UserName};
use strongroom_values::key_state::KeyState;

use crate::approvals::Listed;
use crate::audit::line::camel;
use crate::callers::invitee::Invitee;
use crate::computers::devices::agent_record::RecoveryCause;
use crate::computers::devices::enrolled::EnrolmentScope;
use crate::computers::exemption::ExemptionRuling;
use crate::computers::life::RetiredBy;
use crate::people::sessions::SignInWay;
use crate::reveals::journal::{DegradedAsk, DegradedDecision, DegradedReveal};
use crate::state::features::FeatureLevel;

/// What an audit record is about.
///
/// The line of a record is made from the names of its event and its fields. So from 0.5.0 on those never change, and a
/// new field is left out of the line while it has its default.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum AuditEvent {
    /// The cluster was initialised.
    ClusterInitialized,
    /// An escrow was refused because it would have overwritten a stored key.
    EscrowConflict {
        /// The stored key, which stays as it is.
        key_id: KeyId,
        /// The machine that the refused escrow named.
        machine: MachineId,
    },
    /// A node was admitted.
    NodeAdmitted {
        /// The node.
        node: NodeId,
    },
    /// A caller asked for a key.
    Reveal {
        /// The key.
        key_id: KeyId,
        /// Its machine, if the key exists.
        machine: Option<MachineId>,
        /// The user that the caller named.
        user: Option<UserName>,
        /// The reason given.
        reason: String,
        /// Why the key was not shown; `None` if it was.
        denied: Option<String>,
    },
    /// The quorum was lost for ever, and a new history began on what one node had.
    ClusterRecovered {
        /// The node that went on.
        survivor: NodeId,
        /// The members that were left behind.
        lost: Vec<NodeId>,
        /// The identity of the history that ended.
        previous: ClusterId,
    },
    /// The feature level was raised: every member runs a release that supports it.
    FeatureLevelRaised {
        /// The new level.
        level: FeatureLevel,
    },
    /// A node was removed.
    NodeRemoved {
        /// The node.
        node: NodeId,
    },
    /// The policy of reveals was replaced.
    PolicySet {
        /// The new version.
        version: u64,
        /// The whole policy, as JSON.
        policy: String,
    },
    /// A caller asked for a key whose reveal a second person must approve.
    ApprovalAsked {
        /// The request for approval.
        approval: RequestId,
        /// The key.
        key_id: KeyId,
        /// Its machine.
        machine: MachineId,
        /// The user that the caller named.
        user: Option<UserName>,
        /// The reason given.
        reason: String,
        /// The request can neither be approved nor used from then on.
        expires_at: Timestamp,
    },
    /// A second person approved or rejected a reveal.
    ApprovalDecided {
        /// The request for approval.
        approval: RequestId,
        /// The key.
        key_id: KeyId,
        /// Its machine.
        machine: MachineId,
        /// The user that was named in the request.
        user: Option<UserName>,
        /// The person who asked for the key.
        asked_by: Identity,
        /// Whether the key may be revealed.
        granted: bool,
    },
    /// An approval was used for the reveal in the next record.
    ApprovalUsed {
        /// The request for approval.
        approval: RequestId,
        /// The key.
        key_id: KeyId,
        /// Its machine.
        machine: MachineId,
        /// The user that was named in the request.
        user: Option<UserName>,
        /// The person who asked for the key and used the approval.
        asked_by: Identity,
        /// The person who approved it.
        granted_by: Identity,
    },
    /// A key was asked for without a quorum, some time before this record was written. The record is by the
    /// node that proposed it; `reveal` has the caller and the time.
    RevealReconciled {
        /// The entry of the journal.
        place: JournalPlace,
        /// Its content.
        reveal: Box<DegradedReveal>,
    },
    /// The data key was rotated on its own. A removal also rotates it, under its own record.
    KeyringRotated {
        /// The version of the new data key.
        key_version: u32,
    },
    /// Old data keys were dropped, since no stored key was sealed under them any more.
    DataKeysDropped {
        /// The version of the data key that remains.
        key_version: u32,
    },
    /// A device confirmed that it uses a key, and older keys were retired.
    KeyConfirmed {
        /// The key in use.
        key_id: KeyId,
        /// Its machine.
        machine: MachineId,
        /// The keys that were retired.
        replaced: Vec<KeyId>,
        /// Since when the machine still owes a rotation.
        rotation_owed_since: Option<Timestamp>,
    },
    /// Somebody tried to decide about a reveal without being allowed to.
    ApprovalRefused {
        /// The request for approval, as the caller named it.
        approval: RequestId,
        /// The key, if the request is still known.
        key_id: Option<KeyId>,
        /// Its machine, if the request is still known.
        machine: Option<MachineId>,
        /// The user that was named in the request, if it is still known.
        user: Option<UserName>,
        /// The person who asked for the key, if the request is still known.
        asked_by: Option<Identity>,
        /// Whether the caller wanted to grant the request.
        granted: bool,
        /// Why the decision does not count.
        denied: String,
    },
    /// As [`AuditEvent::RevealReconciled`], for a request for approval.
    ApprovalAskReconciled {
        /// The entry of the journal.
        place: JournalPlace,
        /// Its content.
        ask: Box<DegradedAsk>,
    },
    /// As [`AuditEvent::RevealReconciled`], for the decision of a second person.
    ApprovalDecisionReconciled {
        /// The entry of the journal.
        place: JournalPlace,
        /// Its content.
        decision: Box<DegradedDecision>,
    },
    /// Somebody asked for an exemption from the policy of compliance.
    ExemptionRequested {
        /// The request.
        exemption: RequestId,
        /// The machine.
        machine: MachineId,
        /// The reason given.
        reason: String,
        /// Until when it is wanted; `None` for good.
        until: Option<Timestamp>,
    },
    /// An officer decided about an exemption.
    ExemptionDecided {
        /// The request.
        exemption: RequestId,
        /// The machine.
        machine: MachineId,
        /// The person who asked for it.
        asked_by: Identity,
        /// The decision.
        decision: ExemptionRuling,
    },
    /// The policy of compliance was replaced.
    CompliancePolicySet {
        /// The new version.
        version: u64,
        /// The whole policy, as JSON.
        policy: String,
    },
    /// Further requests of a person who was denied too often were not looked at. They have no records of
    /// their own. This one is written at the first of them, the tenth, the hundredth and so on.
    DenialsUnrecorded {
        /// How many there were since the last denial on record.
        count: u64,
        /// The time from which requests are looked at again.
        until: Timestamp,
    },
    /// A caller repeated a request that waits for a second person. Written at the first time, the tenth, the
    /// hundredth and so on.
    ApprovalAskedAgain {
        /// The request for approval.
        approval: RequestId,
        /// The key.
        key_id: KeyId,
        /// Its machine.
        machine: MachineId,
        /// The user that the caller named.
        user: Option<UserName>,
        /// How often it was repeated so far.
        times: u64,
    },
    /// The reveal in the previous record used an approval that was already used: two nodes that were cut off
    /// from each other both had it. A key was shown once more than a second person agreed to.
    ApprovalUsedAgain {
        /// The request for approval.
        approval: RequestId,
        /// The key.
        key_id: KeyId,
        /// Its machine, if the node that showed the key knew it.
        machine: Option<MachineId>,
        /// The user that was named in the request.
        user: Option<UserName>,
        /// The person who used the approval again.
        used_by: Identity,
        /// The audit record of the first use.
        first_use: u64,
    },
    /// A node without a quorum showed a key for a request whose reveal is already on record: it was committed
    /// too, or another node had shown the key for it. Both count as one reveal. This record makes sure that
    /// every journal entry which showed a key is named in the trail.
    ///
    /// So the `place` in the receipt of such a reveal appears in one record: this one, or `RevealReconciled`. If a
    /// journal was rolled back to an older copy, two records may have the same `place`. Their node and time tell them
    /// apart.
    RevealRepeated {
        /// The entry of the journal.
        place: JournalPlace,
        /// The key.
        key_id: KeyId,
        /// The node that showed it.
        node: NodeId,
        /// The time, by the clock of that node.
        at: Timestamp,
        /// The record of the reveal.
        audit_sequence: u64,
    },
    /// A key that the cluster had lost was found on some disk and is stored again.
    KeySalvaged {
        /// The key.
        key_id: KeyId,
        /// Its machine.
        machine: MachineId,
        /// When it was first escrowed.
        escrowed_at: Timestamp,
        /// The log entry that first held it.
        position: LogPosition,
        /// Its original id, if another secret is stored under that one now.
        instead_of: Option<KeyId>,
    },
    /// One machine was stored as two, under two names, and the two were joined.
    MachinesJoined {
        /// The machine that remains.
        machine: MachineId,
        /// The id of the other one.
        name: MachineId,
    },
    /// An officer made an enrolment key.
    EnrolmentKeyCreated {
        /// The key.
        enrolment_key: EnrolmentKeyId,
        /// The names that it may enrol.
        scope: EnrolmentScope,
        /// How many devices it may enrol.
        devices: u32,
        /// Its end.
        expires_at: Timestamp,
    },
    /// An officer revoked an enrolment key.
    EnrolmentKeyRevoked {
        /// The key.
        enrolment_key: EnrolmentKeyId,
        /// Whether the devices that it enrolled lost their access too.
        with_devices: bool,
    },
    /// A device asked to be enrolled.
    DeviceEnrolled {
        /// The name that it asked for.
        machine: MachineId,
        /// SHA-256 of its public key, hexadecimal.
        public_key: String,
        /// The enrolment key that it showed.
        enrolment_key: EnrolmentKeyId,
        /// The officer who made that key.
        key_created_by: Identity,
        /// Why it was not enrolled; `None` if it was.
        denied: Option<String>,
    },
    /// A device was revoked, or replaced by the one in the next enrolment.
    DeviceRevoked {
        /// Its name.
        machine: MachineId,
    },
    /// An operator asked a node for a backup.
    BackupExported,
    /// A node tried to restore its newest backup.
    BackupDrilled {
        /// The last entry in the backup; 0 if the file does not tell.
        backup_index: u64,
        /// Keys that were opened and compared.
        keys_opened: u64,
        /// Why the drill failed; `None` if it passed.
        fault: Option<String>,
    },
    /// This cluster was restored from a backup. Records that the old one wrote after the backup are lost.
    ClusterRestored {
        /// The old cluster.
        previous: ClusterId,
        /// The last entry in the backup.
        backup_index: u64,
        /// When the backup began.
        backup_at: Timestamp,
    },
    /// An officer assigned a user to a machine.
    UserAdded {
        /// The machine.
        machine: MachineId,
        /// The user.
        user: UserName,
        /// The key that the user gets, if the officer or the approver has named one.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        key_id: Option<KeyId>,
    },
    /// An officer or an upgrade ended the assignments of a user to a machine.
    UserRemoved {
        /// The machine.
        machine: MachineId,
        /// The user.
        user: UserName,
        /// The keys that the device must replace now.
        to_rotate: Vec<KeyId>,
    },
    /// An officer accepted or rejected a device that chose its own name.
    DeviceSettled {
        /// The machine that the device calls itself.
        machine: MachineId,
        /// The device.
        device: DeviceId,
        /// Whether it is trusted now.
        accepted: bool,
    },
    /// An officer freed the name of a machine for another device.
    MachineReleased {
        /// The machine.
        machine: MachineId,
    },
    /// An account at the identity provider signed in for the first time, or with other names than before.
    PersonBound {
        /// The name that it signed in with.
        name: UserName,
        /// The names in further claims.
        other_names: Vec<UserName>,
        /// Why it was refused; `None` if it was not.
        denied: Option<String>,
    },
    /// An import linked or changed the names of people.
    PeopleImported {
        /// The names that each of them has now.
        people: Vec<Vec<UserName>>,
    },
    /// An officer freed a name for another account.
    PersonReleased {
        /// The name that the officer gave.
        name: UserName,
        /// All names that are free now.
        names: Vec<UserName>,
        /// On how many machines their assignments ended.
        machines: u64,
    },
    /// The oldest records expired by the policy. The trail now begins after the one that is named here.
    AuditExpired {
        /// The number of the last expired record.
        last_seq: u64,
        /// Its hash, hexadecimal.
        last_hash: String,
        /// Its time.
        last_at: Timestamp,
        /// The period of the policy.
        audit_days: u32,
    },
    /// An import began.
    ImportBegun {
        /// Its id.
        import: RequestId,
    },
    /// Somebody began to undo an import. The records of what that changed follow.
    ImportUndone {
        /// Its id.
        import: RequestId,
    },
    /// The imported users of a machine are again those from before an import.
    UsersRestored {
        /// The machine.
        machine: MachineId,
        /// The users that it has now.
        users: Vec<UserName>,
        /// The import that was undone.
        import: RequestId,
    },
    /// Ties that a restore had suspended give their keys again.
    TiesResumed {
        /// For how many users a salvaged disk still had them; `None` if an officer resumed all.
        users: Option<u64>,
    },
    /// A key was disputed, withdrawn, or put back into use.
    KeyStateChanged {
        /// The key.
        key_id: KeyId,
        /// Its machine.
        machine: MachineId,
        /// Its state now.
        state: KeyState,
        /// The reason that an officer gave, or the rule that applied.
        reason: String,
        /// The import that did it, or that was undone.
        import: Option<RequestId>,
    },
    /// A key got another machine or id.
    KeyMoved {
        /// Its id now.
        key_id: KeyId,
        /// Its machine now.
        machine: MachineId,
        /// Its id before.
        from_key_id: KeyId,
        /// Its machine before.
        from_machine: MachineId,
        /// The import that did it, or that was undone.
        import: Option<RequestId>,
    },
    /// A machine got another id.
    MachineRenamed {
        /// Its id now.
        machine: MachineId,
        /// Its id before.
        name: MachineId,
    },
    /// A machine was retired.
    MachineRetired {
        /// The machine.
        machine: MachineId,
        /// What retired it.
        cause: RetiredBy,
        /// The reason that an officer gave.
        reason: String,
    },
    /// An officer noted that a machine is lost.
    MachineLost {
        /// The machine.
        machine: MachineId,
        /// When it was lost.
        lost_at: Timestamp,
        /// The reason given.
        reason: String,
        /// Whether it was encrypted, by its last report before that; `None` without one.
        was_encrypted: Option<bool>,
    },
    /// A machine is in use again, by the word of an officer, an import or its device.
    MachineReactivated {
        /// The machine.
        machine: MachineId,
    },
    /// An officer asked a device for new keys.
    RotationRequested {
        /// The machine.
        machine: MachineId,
        /// The keys that the device must replace.
        to_rotate: Vec<KeyId>,
    },
    /// An officer asked to purge a machine.
    PurgeRequested {
        /// The machine.
        machine: MachineId,
    },
    /// A second officer agreed to a purge. A machine with many keys has several of these records.
    MachinePurged {
        /// The machine.
        machine: MachineId,
        /// The officer who asked for it.
        asked_by: Identity,
        /// The keys that were deleted.
        keys: Vec<KeyId>,
    },
    /// An officer removed the names of a person. A person with many machines has several of these records.
    PersonForgotten {
        /// The name that the officer gave.
        name: UserName,
        /// From how many machines they were removed.
        machines: u64,
    },
    /// An officer asked for another offline recipient.
    RecipientRequested {
        /// The recipient.
        recipient: String,
    },
    /// A second officer agreed, and the keyring is sealed to the recipient.
    RecipientAdded {
        /// The recipient.
        recipient: String,
        /// The officer who asked for it.
        asked_by: Identity,
    },
    /// An officer removed an offline recipient, or the request for one.
    RecipientRemoved {
        /// The recipient.
        recipient: String,
        /// The new data key; `None` if it was only asked for.
        key_version: Option<u32>,
    },
    /// Root on a node gave the cluster a CA of its own.
    AuthorityAdopted,
    /// Somebody invited a person or nodes.
    Invited {
        /// The invitation.
        invitation: RequestId,
        /// Whom it is for.
        invitee: Invitee,
        /// When it expires.
        expires_at: Timestamp,
    },
    /// A second person agreed to an invitation.
    InvitationApproved {
        /// The invitation.
        invitation: RequestId,
        /// Whom it is for.
        invitee: Invitee,
    },
    /// Somebody ended an invitation.
    InvitationWithdrawn {
        /// The invitation.
        invitation: RequestId,
    },
    /// A person or a node got a certificate for a token.
    InvitationUsed {
        /// The invitation.
        invitation: RequestId,
        /// Whom it is for.
        invitee: Invitee,
        /// Who made it.
        invited_by: Identity,
        /// The id that a node got.
        node: Option<NodeId>,
    },
    /// An officer ended the access of a person, or an operator that of a former node.
    AccessRevoked {
        /// The person, or `node ID`.
        name: String,
        /// How many profiles that ended.
        profiles: u32,
    },
    /// A device asked to be enrolled with a computer certificate.
    ComputerEnrolled {
        /// The name in the certificate.
        machine: MachineId,
        /// SHA-256 of the public key of the device, hexadecimal.
        public_key: String,
        /// The serial number and the issuer of the certificate.
        certificate: String,
        /// Why it was not enrolled; `None` if it was.
        denied: Option<String>,
    },
    /// A node got a newer revocation list, and the cluster has stored it for all.
    RevocationListStored {
        /// Its issuer, number and time.
        list: String,
        /// How many certificates it names.
        entries: u64,
    },
    /// A person signed in to the portal.
    SignedIn {
        /// The credential.
        way: SignInWay,
        /// All roles of the session.
        roles: Vec<Role>,
        /// The time, by the clock of the node.
        signed_in_at: Timestamp,
        /// How many sign-ins of the person in a row were over the hourly limit. Most of those have no record.
        over_limit: u64,
    },
    /// Somebody deleted the position of a receiver of notifications.
    ReceiverForgotten {
        /// Its name.
        receiver: String,
        /// The last record that it was done with.
        position: u64,
    },
    /// A member has new addresses or a new zone.
    NodeMoved {
        /// The member.
        node: NodeId,
        /// Host and port of its peer service.
        peer_address: String,
        /// Host and port of its API.
        api_address: String,
        /// Its zone.
        zone: String,
    },
    /// A change that the cluster had lost has come back. The records of its effects are just before this one.
    ChangeSalvaged {
        /// Its kind, such as `access-revoked`.
        kind: String,
        /// Whom or what it is about.
        about: String,
        /// Its machine, if it has one.
        machine: Option<MachineId>,
        /// When it was first made, as its source says.
        made_at: Timestamp,
        /// Who made it, as its source says.
        made_by: Option<Identity>,
        /// What a person must still do.
        to_do: Option<String>,
    },
    /// A machine was recovered soon after its agent had changed it, or twice in a week.
    UnusualRecovery {
        /// The machine.
        machine: MachineId,
        /// Which of the two.
        cause: RecoveryCause,
        /// When the first key of this recovery was shown.
        recovered_at: Timestamp,
        /// The group whose compliance settings the machine has.
        group: Option<String>,
    },
    /// An agent has changed how a drive is protected or unlocked, as by a new passphrase or PIN.
    DriveChanged {
        /// Its machine.
        machine: MachineId,
        /// When it did that.
        changed_at: Timestamp,
    },
    /// Two-person control was switched.
    ControlSwitched {
        /// Its new state.
        is_on: bool,
    },
    /// A command waits for a second person.
    RequestMade {
        /// Its request. The last eight digits change when its list grows.
        request: RequestId,
        /// Its kind, such as `set-policy`.
        kind: String,
        /// What would happen.
        what: String,
        /// The first person.
        asked_by: Identity,
    },
    /// A second person has granted or rejected a request.
    RequestDecided {
        /// The request.
        request: RequestId,
        /// Its kind.
        kind: String,
        /// What would happen.
        what: String,
        /// How many machines it lists.
        machines: u64,
        /// The first person.
        asked_by: Identity,
        /// The decision.
        granted: bool,
    },
    /// An importer has changed the users of machines.
    UsersImported {
        /// The import, unless it was a single key or a report.
        import: Option<RequestId>,
        /// The changes.
        machines: Vec<Listed>,
    },
    /// A person who was denied too often may ask again.
    BlockLifted {
        /// That person.
        name: String,
    },
    /// An import has called the account of a person disabled or expired, or enabled again.
    AccountSwitched {
        /// Its first name in that import.
        name: UserName,
        /// Its new state.
        is_enabled: bool,
    },
    /// The cluster goes on with the data that one node has converted from release 0.4.0 or earlier.
    ClusterUpgraded {
        /// The feature level of the old data.
        from_level: u32,
        /// How many entries of the old log that node has executed by the new rules.
        executed_again: u64,
    },
    /// A node was removed without having handed over its journal. Keys that it has revealed without a quorum may have no record.
    JournalMissing {
        /// The node.
        node: NodeId,
        /// The beginning of the period in question, which ends with this record.
        since: Timestamp,
    },
}

/// Whether `name` is the `event` of some record in an export.
pub fn is_event(name: &str) -> bool {
    // An event with details fails too, but for the lack of them.
    let error = serde_json::from_value::<AuditEvent>(camel(name).into()).err();
    name.split('-').all(|word| !word.is_empty() && word.bytes().all(|byte| byte.is_ascii_lowercase()))
        && error.is_none_or(|error| !error.to_string().starts_with("unknown variant"))
}
