//! Compares two states row by row.

use strongroom_domain::access::approvals::reveal::{Approval, Overruled, UsedApproval};
use strongroom_domain::access::credentials::enrolment::{DeviceRecord, EnrolmentKeyRecord, UsedCertificates};
use strongroom_domain::access::credentials::invitations::{
    InvitationRecord, KnownAuthority, NodeKeyRecord, ProfileRecord,
};
use strongroom_domain::access::credentials::revocation::{ListPart, ListRecord};
use strongroom_domain::access::disclosure::tallies::{DenialTally, RevealTally};
use strongroom_domain::access::disclosure::wave::Wave;
use strongroom_domain::access::names::MachineName;
use strongroom_domain::access::people::leavers::Disabled;
use strongroom_domain::access::people::{Person, PersonIndex};
use strongroom_domain::access::records::control::Control;
use strongroom_domain::access::records::key_past::KeyPast;
use strongroom_domain::access::{MachineAccess, approvals};
use strongroom_domain::audit::earlier_releases::ReleaseProgress;
use strongroom_domain::audit::expiry::AuditExpiry;
use strongroom_domain::audit::journal::ReconciledEntry;
use strongroom_domain::audit::notify::ReceiverRecord;
use strongroom_domain::audit::{AuditRecord, Heads};
use strongroom_domain::cluster::lineage::Lineage;
use strongroom_domain::cluster::recipients::OfflineRecipients;
use strongroom_domain::cluster::{ClusterRecord, DepartedNode, KeyringRecord, NodeRecord, ResealRecord};
use strongroom_domain::command::requests::{RequestRow, RequestSlot};
use strongroom_domain::compliance::exemption::ExemptionTally;
use strongroom_domain::compliance::{CompliancePolicyRecord, Exemption};
use strongroom_domain::keys::sources::{ImportLog, IndexProgress, KeySources, SecretRecord};
use strongroom_domain::keys::{KeyHistory, KeyOrigin, KeyRecord, MachineKey, OlderKey};
use strongroom_domain::machines::inventory::InventoryRecord;
use strongroom_domain::machines::reported::{ComplianceChange, ComplianceRecord, HistoryIndex, LastContact};
use strongroom_domain::machines::{MachineRecord, UserMachine};
use strongroom_domain::policy::PolicyRecord;
use strongroom_domain::state::features::{FeatureLevelRecord, ReviewRecord};
use strongroom_domain::state::growth::AddedRow as _;
use strongroom_domain::state::memory::Memory;
use strongroom_domain::state::rows::ONLY_ROW;
use strongroom_domain::state::{Row, Rows};
use strongroom_domain::{latest, salvage};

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
    compare!(AuditExpiry, AuditRecord, RequestRow, RequestSlot, RevealTally, DenialTally, ExemptionTally);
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
