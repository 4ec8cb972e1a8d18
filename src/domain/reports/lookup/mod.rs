//! Reads from the state, at whatever index it is given: single rows for the modules above, and the
//! [search](mod@find) for keys. Nothing here shows a secret: key records hold it sealed.

pub mod find;
mod user_filter;

pub use self::find::{
    FIND_BRIEFLY_ROWS_MAX, FIND_LIMIT_DEFAULT, FIND_LIMIT_MAX, FIND_ROWS_MAX, FoundKey, FoundKeys,
    KEY_ID_PREFIX_MIN_DIGITS, KeyIdPrefix, LookupError, Query, find, find_at, find_briefly, find_briefly_at,
};

use crate::access::MachineAccess;
use crate::audit::ChainHead;
use crate::audit::expiry::AuditExpiry;
use crate::audit::journal::{JournalEntry, JournalPlace};
use crate::compliance::{
    ComplianceChange, CompliancePolicy, CompliancePolicyRecord, ComplianceRecord, Exemption, LastContact,
    LastReport,
};
use crate::latest::AuditRecord;
use crate::machines::inventory::InventoryRecord;
use crate::machines::reported::history::CHANGES_MAX;
use crate::policy::document::Policy;
pub use crate::released::audit::audit;
use crate::state::features::FeatureLevel;
use crate::state::records::{
    Approval, ClusterRecord, DenialTally, DepartedNode, ExemptionTally, FeatureLevelRecord, KeyHistory,
    KeyOrigin, KeyRecord, KeyringRecord, MachineRecord, NodeRecord, PolicyRecord, ReconciledEntry,
    ResealRecord, RevealTally, SessionGeneration,
};
use crate::state::rows::{Heads, ONLY_ROW, UserMachine, number_key};
use crate::state::{Rows, StateError};
use crate::values::ids::{KeyId, MachineId, NodeId, RequestId, Timestamp};
use crate::values::tally::Slots;
use crate::values::typed::lower;

/// Most audit records read at once.
pub const AUDIT_PAGE_MAX: usize = 1_000;

/// The key with this id.
///
/// # Errors
/// [`StateError`] if the storage fails; the same holds for all functions below.
pub fn key<S: Rows>(rows: &S, id: KeyId) -> Result<Option<KeyRecord>, StateError> {
    rows.row(&id.row_key())
}

/// The history of a key.
pub fn history<S: Rows>(rows: &S, id: KeyId) -> Result<KeyHistory, StateError> {
    Ok(rows.row(&id.row_key())?.unwrap_or_else(|| KeyHistory::none(id)))
}

/// What the source of an imported key says about it.
pub fn origin<S: Rows>(rows: &S, id: KeyId) -> Result<Option<KeyOrigin>, StateError> {
    rows.row(&id.row_key())
}

/// The machine with this id.
pub fn machine<S: Rows>(rows: &S, id: &MachineId) -> Result<Option<MachineRecord>, StateError> {
    rows.row(&id.row_key())
}

/// The stored access of a machine. [`MachineAccess::read`] gives the one that counts.
pub fn access<S: Rows>(rows: &S, id: &MachineId) -> Result<Option<MachineAccess>, StateError> {
    rows.row(&id.row_key())
}

/// The first `limit` domains that users of machines have, in alphabetical order. This reads one row for each.
pub fn user_domains<S: Rows>(rows: &S, limit: usize) -> Result<Vec<String>, StateError> {
    let (mut domains, mut after) = (Vec::new(), None);
    while domains.len() < limit
        && let Some(UserMachine { user, .. }) = rows.rows_of_all(after.as_deref(), 1)?.pop()
    {
        // No name has the byte 0xff, so this comes after every user of the domain.
        after = Some([lower(user.domain()).as_bytes(), b"\\\xff"].concat());
        domains.push(user.domain().to_owned());
    }
    Ok(domains)
}

/// The cluster, once it is initialised.
pub fn cluster<S: Rows>(rows: &S) -> Result<Option<ClusterRecord>, StateError> {
    rows.row(ONLY_ROW)
}

/// The sealed keyring, once the cluster is initialised.
pub fn keyring<S: Rows>(rows: &S) -> Result<Option<KeyringRecord>, StateError> {
    rows.row(ONLY_ROW)
}

/// The last stamp and the head of the audit chain.
pub fn heads<S: Rows>(rows: &S) -> Result<Heads, StateError> {
    Ok(rows.row(ONLY_ROW)?.unwrap_or_default())
}

/// The node with this id, whether it left or not.
pub fn node<S: Rows>(rows: &S, id: NodeId) -> Result<Option<NodeRecord>, StateError> {
    rows.row(&number_key(id))
}

/// Every node that was ever registered, by id.
pub fn nodes<S: Rows>(rows: &S) -> Result<Vec<NodeRecord>, StateError> {
    rows.rows(&[], None, crate::apply::NODES_MAX)
}

/// The nodes that left, by id.
pub fn departed<S: Rows>(rows: &S) -> Result<Vec<DepartedNode>, StateError> {
    rows.rows(&[], None, crate::apply::NODES_MAX)
}

/// Whether the node with this id left. A node that left never comes back.
pub fn has_departed<S: Rows>(rows: &S, id: NodeId) -> Result<bool, StateError> {
    let departed: Option<DepartedNode> = rows.row(&number_key(id))?;
    Ok(departed.is_some())
}

/// The feature level up to which commands are allowed.
pub fn feature_level<S: Rows>(rows: &S) -> Result<FeatureLevel, StateError> {
    let record: Option<FeatureLevelRecord> = rows.row(ONLY_ROW)?;
    Ok(record.map_or(FeatureLevel::FIRST, |record| record.level))
}

/// The policy of reveals as an officer set it, if one did.
pub fn policy_record<S: Rows>(rows: &S) -> Result<Option<PolicyRecord>, StateError> {
    rows.row(ONLY_ROW)
}

/// The version of the policy of reveals; 0 for the one that every cluster begins with.
pub fn policy_version<S: Rows>(rows: &S) -> Result<u64, StateError> {
    Ok(policy_record(rows)?.map_or(0, |record| record.version))
}

/// The policy of reveals in force.
pub fn policy<S: Rows>(rows: &S) -> Result<Policy, StateError> {
    policy_record(rows)?.map_or_else(|| Ok(Policy::default()), |record| Policy::stored(&record.policy))
}

/// The requests for approval that are open at `now`, granted or not, by key.
pub fn approvals<S: Rows>(rows: &S, now: Timestamp) -> Result<Vec<Approval>, StateError> {
    let mut approvals: Vec<Approval> = rows.rows(&[], None, crate::apply::APPROVALS_MAX)?;
    approvals.retain(|approval| approval.expires_at > now);
    Ok(approvals)
}

/// The request for approval with this id, granted or not, expired or not. This reads all requests, which are
/// few.
pub fn approval<S: Rows>(rows: &S, id: RequestId) -> Result<Option<Approval>, StateError> {
    let all: Vec<Approval> = rows.rows(&[], None, crate::apply::APPROVALS_MAX)?;
    Ok(all.into_iter().find(|approval| approval.id == id))
}

/// Recent reveals to `person`, or to everybody.
pub fn reveals<S: Rows>(rows: &S, person: Option<String>) -> Result<RevealTally, StateError> {
    let row = rows.row(&RevealTally::row_key(person.as_deref()))?;
    Ok(row.unwrap_or_else(|| RevealTally::none(person)))
}

/// The current generation of the sessions of `person`.
pub fn session_generation<S: Rows>(rows: &S, person: &str) -> Result<u64, StateError> {
    Ok(rows.row::<SessionGeneration>(person.as_bytes())?.map_or(0, |row| row.current))
}

/// Recent denials of `person`.
pub fn denials<S: Rows>(rows: &S, person: &str) -> Result<DenialTally, StateError> {
    let row = rows.row(&DenialTally::row_key(person))?;
    let none = || DenialTally { person: person.to_owned(), slots: Slots::default(), unrecorded: 0 };
    Ok(row.unwrap_or_else(none))
}

/// Recent requests of `person` for exemptions.
pub fn exemption_requests<S: Rows>(rows: &S, person: &str) -> Result<ExemptionTally, StateError> {
    let row = rows.row(&DenialTally::row_key(person))?;
    Ok(row.unwrap_or_else(|| ExemptionTally { person: person.to_owned(), slots: Slots::default() }))
}

/// The row that says a journal entry is on record. Another entry in its place does not count.
pub fn reconciled<S: Rows>(rows: &S, entry: &JournalEntry) -> Result<Option<ReconciledEntry>, StateError> {
    rows.row(&ReconciledEntry::row_key(&entry.place, &entry.hash()))
}

/// Whether another entry is on record in the place of this one. Then the journal of one of them was restored
/// from an older copy, or two nodes use it.
pub fn is_displaced<S: Rows>(rows: &S, entry: &JournalEntry) -> Result<bool, StateError> {
    let there: Vec<ReconciledEntry> = rows.rows(&entry.place.row_key(), None, 2)?;
    let hash = entry.hash();
    Ok(there.iter().any(|known| known.hash != hash))
}

/// Whether an entry is on record that comes after `last`, the last one that a journal has. Then the journal
/// was restored from an older copy.
pub fn is_put_back<S: Rows>(rows: &S, last: &JournalPlace) -> Result<bool, StateError> {
    let after = ReconciledEntry::row_key(last, &[u8::MAX; 32]);
    let later: Vec<ReconciledEntry> = rows.rows(last.journal.as_bytes(), Some(&after), 1)?;
    Ok(!later.is_empty())
}

/// The last contact of a machine.
pub fn last_contact<S: Rows>(rows: &S, machine: &MachineId) -> Result<Option<LastContact>, StateError> {
    rows.row(&machine.row_key())
}

/// The digest and the times of a machine's last report, without the report itself.
pub fn last_report<S: Rows>(rows: &S, machine: &MachineId) -> Result<Option<LastReport>, StateError> {
    Ok(last_contact(rows, machine)?.and_then(|contact| contact.said))
}

/// Whether the last report of a machine has this digest. This reads one small row, and not the report.
pub fn is_last_report<S: Rows>(rows: &S, machine: &MachineId, digest: &[u8; 32]) -> Result<bool, StateError> {
    Ok(last_report(rows, machine)?.is_some_and(|last| last.digest == *digest))
}

/// The last compliance report of a machine.
pub fn compliance<S: Rows>(rows: &S, machine: &MachineId) -> Result<Option<ComplianceRecord>, StateError> {
    let Some(record) = rows.row::<ComplianceRecord>(&machine.row_key())? else { return Ok(None) };
    Ok(Some(record.with_times_of(last_report(rows, machine)?.as_ref())))
}

/// The changes of a machine's compliance state, the oldest first.
pub fn compliance_changes<S: Rows>(
    rows: &S,
    machine: &MachineId,
) -> Result<Vec<ComplianceChange>, StateError> {
    let mut changes: Vec<ComplianceChange> =
        rows.rows(&ComplianceChange::prefix(machine), None, CHANGES_MAX)?;
    if let Some(last) = last_report(rows, machine)? {
        last.add_repeats_to(&mut changes);
    }
    Ok(changes)
}

/// What imports say about a machine.
pub fn inventory<S: Rows>(rows: &S, machine: &MachineId) -> Result<Option<InventoryRecord>, StateError> {
    rows.row(&machine.row_key())
}

/// The exemption of a machine, if one was ever asked for.
pub fn exemption<S: Rows>(rows: &S, machine: &MachineId) -> Result<Option<Exemption>, StateError> {
    rows.row(&machine.row_key())
}

/// The policy of compliance as an officer set it, if one did.
pub fn compliance_policy_record<S: Rows>(rows: &S) -> Result<Option<CompliancePolicyRecord>, StateError> {
    rows.row(ONLY_ROW)
}

/// The policy of compliance in force.
pub fn compliance_policy<S: Rows>(rows: &S) -> Result<CompliancePolicy, StateError> {
    Ok(crate::latest::CompliancePolicy::in_force(rows)?.released)
}

/// The progress of resealing, unless it never began.
pub fn resealing<S: Rows>(rows: &S) -> Result<Option<ResealRecord>, StateError> {
    rows.row(ONLY_ROW)
}

/// The keys after `after` (`None` for all), in the order of ids; at most `limit` of them.
pub fn keys_after<S: Rows>(
    rows: &S,
    after: Option<KeyId>,
    limit: usize,
) -> Result<Vec<KeyRecord>, StateError> {
    rows.rows(&[], after.map(|id| id.row_key()).as_deref(), limit)
}

/// How far the audit trail has expired.
pub fn audit_expiry<S: Rows>(rows: &S) -> Result<AuditExpiry, StateError> {
    Ok(rows.row(ONLY_ROW)?.unwrap_or_default())
}

/// The head that the audit chain had at record `sequence`. `None` beyond the end of the trail, and before the last
/// expired record.
pub fn audit_head_at<S: Rows>(rows: &S, sequence: u64) -> Result<Option<ChainHead>, StateError> {
    let last = audit_expiry(rows)?.last;
    if sequence <= last.sequence {
        return Ok((sequence == last.sequence).then_some(last));
    }
    Ok(rows.row::<AuditRecord>(&number_key(sequence))?.as_ref().map(AuditRecord::head))
}
