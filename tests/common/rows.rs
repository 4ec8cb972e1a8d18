//! Compares two states row by row.

use strongroom::domain::access::MachineAccess;
use strongroom::domain::access::approval::{Approval, Overruled, UsedApproval};
use strongroom::domain::access::approvals;
use strongroom::domain::access::disclosure::tallies::{DenialTally, RevealTally};
use strongroom::domain::access::disclosure::wave::Wave;
use strongroom::domain::access::enrolment::{DeviceRecord, EnrolmentKeyRecord, UsedCertificates};
use strongroom::domain::access::invitations::{
    InvitationRecord, KnownAuthority, NodeKeyRecord, ProfileRecord,
};
use strongroom::domain::access::names::MachineName;
use strongroom::domain::access::people::leavers::Disabled;
use strongroom::domain::access::people::{Person, PersonIndex};
use strongroom::domain::access::records::control::Control;
use strongroom::domain::access::records::key_past::KeyPast;
use strongroom::domain::access::revocation::{ListPart, ListRecord};
use strongroom::domain::audit::Heads;
use strongroom::domain::audit::earlier_releases::ReleaseProgress;
use strongroom::domain::audit::expiry::AuditExpiry;
use strongroom::domain::audit::journal::ReconciledEntry;
use strongroom::domain::audit::notify::ReceiverRecord;
use strongroom::domain::cluster::lineage::Lineage;
use strongroom::domain::cluster::recipients::OfflineRecipients;
use strongroom::domain::cluster::{ClusterRecord, DepartedNode, KeyringRecord, NodeRecord, ResealRecord};
use strongroom::domain::command::requests::{RequestRow, RequestSlot};
use strongroom::domain::compliance::exemption::ExemptionTally;
use strongroom::domain::compliance::{CompliancePolicyRecord, Exemption};
use strongroom::domain::keys::sources::{ImportLog, IndexProgress, KeySources, SecretRecord};
use strongroom::domain::keys::{KeyHistory, KeyOrigin, KeyRecord, MachineKey, OlderKey};
use strongroom::domain::machines::inventory::InventoryRecord;
use strongroom::domain::machines::reported::{ComplianceChange, ComplianceRecord, HistoryIndex, LastContact};
use strongroom::domain::machines::{MachineRecord, UserMachine};
use strongroom::domain::policy::PolicyRecord;
use strongroom::domain::state::features::{FeatureLevelRecord, ReviewRecord};
use strongroom::domain::state::growth::AddedRow as _;
use strongroom::domain::state::memory::Memory;
use strongroom::domain::state::rows::ONLY_ROW;
use strongroom::domain::state::{Row, Rows};
use strongroom::domain::{latest, salvage};

/// How `found`, which counts so many `rows`, differs from `expected`; `None` if every row of every table is the same, none
/// is missing and none too many.
pub fn differ(found: &impl Rows, expected: &Memory, rows: u64) -> Option<String> {
    let mut known = 0;
    macro_rules! compare {
        ($($row:ty),*) => {$(
            let has: Vec<$row> = found.rows(&[], None, usize::MAX).unwrap();
            let should: Vec<$row> = expected.all().unwrap();
            if has != should {
                return Some(format!("{:?}: {has:?}, not {should:?}", <$row>::TABLE));
            }
            known += has.len() as u64;
        )*};
    }
    compare!(ClusterRecord, Heads, KeyringRecord, NodeRecord, DepartedNode, FeatureLevelRecord, PolicyRecord);
    compare!(MachineRecord, MachineName, UserMachine, LastContact, InventoryRecord);
    compare!(
        KeyRecord,
        MachineKey,
        OlderKey,
        KeyOrigin,
        KeyHistory,
        Approval,
        UsedApproval,
        ReconciledEntry,
        ResealRecord
    );
    compare!(
        AuditExpiry,
        latest::AuditRecord,
        RequestRow,
        RequestSlot,
        RevealTally,
        DenialTally,
        ExemptionTally
    );
    compare!(ComplianceRecord, ComplianceChange, HistoryIndex, Exemption, CompliancePolicyRecord);
    compare!(ListRecord, ListPart, UsedCertificates, ReceiverRecord, DeviceRecord, EnrolmentKeyRecord);
    compare!(MachineAccess, Person, PersonIndex, Lineage);
    compare!(SecretRecord, IndexProgress, KeySources, ImportLog, OfflineRecipients);
    compare!(InvitationRecord, ProfileRecord, NodeKeyRecord, KnownAuthority);
    macro_rules! compare_added {
        ($($row:ty),*) => {$(
            let has = <$row>::list(found, &[], None, usize::MAX).unwrap();
            let should = <$row>::list(expected, &[], None, usize::MAX).unwrap();
            if has != should {
                return Some(format!("{has:?}, not {should:?}"));
            }
            known += has.len() as u64;
        )*};
    }
    compare_added!(latest::AuditFields, latest::LevelFields, latest::RequestFields, latest::AgentRecord);
    compare_added!(latest::Usage, latest::Namesakes, Disabled);
    compare_added!(Control, approvals::UserChanges, approvals::Request, approvals::Listed);
    compare_added!(KeyPast, approvals::need::FormerLinks, Overruled);
    compare_added!(Wave, ReleaseProgress);
    compare_added!(salvage::Decision, salvage::HandedOver, salvage::LastEnding, salvage::LastErasure);
    // Its table also has the added rows.
    let (has, should) = (found.row::<ReviewRecord>(ONLY_ROW).unwrap(), expected.row(ONLY_ROW).unwrap());
    if has != should {
        return Some(format!("{has:?}, not {should:?}"));
    }
    known += u64::from(has.is_some());
    (rows != known).then(|| format!("{rows} rows are counted, and there are {known}"))
}
