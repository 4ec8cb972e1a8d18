//! Finds the changes in the state of a salvage source.
//!
//! The audit trail says what happened and when. The state says whether that was still true at the end: a computer that
//! was lost and then found yields no change. A refused command leaves no such audit record. Assignments and sessions
//! can end without an audit record, so they are read from their own rows.

use std::collections::BTreeSet;

use data_encoding::HEXLOWER;
use strongroom_values::certificates::DELTA_MARK;
use strongroom_values::ids::{JournalPlace, MachineId, RequestId, Timestamp, UserName, person_of};
use strongroom_values::order::Order as _;
use strongroom_values::refusal::Refusal;
use uuid::Uuid;

use super::machines::{MachineReader, first_seen};
use super::{Change, LostChange, RETURNED_PART_BYTES, moves};
use crate::approvals::{self, ApprovalEvent};
use crate::audit;
use crate::audit::decisions::Subject;
use crate::backups::BackupEvent;
use crate::callers::invitee::{Invitee, is_meant};
use crate::cluster::recipients::OfflineRecipients;
use crate::cluster::{self, ClusterEvent};
use crate::compliance::{self, ComplianceEvent};
use crate::computers::devices::TrustLevel;
use crate::computers::devices::enrolled::DeviceRecord;
use crate::computers::names::resolve;
use crate::computers::{self, Access, Computer, ComputerEvent};
use crate::enrolment::EnrolmentEvent;
use crate::filing::KeyEvent;
use crate::import_log::ImportEvent;
use crate::import_log::undos::lost_undo;
use crate::people::departures::left_at;
use crate::people::invitations::{PROFILES_MAX, ProfileRecord};
use crate::people::leavers::{Disabled, FormerHolder, is_staff_disabled};
use crate::people::sessions::SessionGeneration;
use crate::people::{Person, PersonEvent};
use crate::policy::{self, PolicyEvent};
use crate::reveals::RevealEvent;
use crate::reveals::journal::{DegradedReveal, JournalEntry, JournalEvent, Knowledge};
use crate::revocation::{ListPart, ListRecord, RevocationEvent};
use crate::state::{Rows, RowsExt as _, StateError};
use crate::ties::TieEvent;
use crate::trail::{AuditEvent, AuditRecord};

/// The number of rows that are read at once.
const PAGE_ROWS: usize = 256;
/// The maximum number of a person's profiles that a revocation spares.
const SPARED_MAX: usize = 64;

/// Reads all changes of a state, page by page. It does not know which of them the cluster has.
#[derive(Debug, Clone)]
pub struct ChangeReader {
    cursor: Cursor,
    machines: MachineReader,
}

#[derive(Debug, Clone)]
enum Cursor {
    /// In the audit trail, after the record with this sequence number.
    Trail(u64),
    /// In the computers, after this one.
    Machines(Option<MachineId>),
    /// In the former holders of names, after this one.
    FormerHolders(Option<RequestId>),
    /// In the sign-outs, after those of this person.
    SignOuts(Option<String>),
    Done,
}

impl ChangeReader {
    /// A reader that has read nothing yet.
    pub const START: Self = Self { cursor: Cursor::Trail(0), machines: MachineReader::new() };

    /// The changes of the next page, which may be none. `None` at the end.
    ///
    /// # Errors
    /// [`StateError`] if the storage fails.
    pub fn next(&mut self, rows: &dyn Rows) -> Result<Option<Vec<LostChange>>, StateError> {
        let mut changes = Vec::new();
        match &self.cursor {
            Cursor::Trail(after) => {
                let page = AuditRecord::after(rows, *after, PAGE_ROWS)?;
                self.cursor = page.last().map_or(Cursor::Machines(None), |last| Cursor::Trail(last.sequence));
                changes.extend(of_records(rows, page, &mut self.machines)?);
            }
            Cursor::Machines(after) => {
                let key = after.as_ref().map(MachineId::row_key);
                let page: Vec<Computer> = rows.rows(&[], key.as_deref(), PAGE_ROWS)?;
                self.cursor = page
                    .last()
                    .map_or(Cursor::FormerHolders(None), |last| Cursor::Machines(Some(last.id.clone())));
                for Computer { access, .. } in &page {
                    changes.extend(self.machines.read(rows, access)?);
                }
            }
            Cursor::FormerHolders(after) => {
                let (page, origin) =
                    (FormerHolder::page(rows, *after, PAGE_ROWS)?, Some(audit::heads(rows)?.audit));
                self.cursor = page
                    .last()
                    .map_or(Cursor::SignOuts(None), |(last, _)| Cursor::FormerHolders(Some(*last)));
                changes.extend(page.into_iter().map(|(digest, holder)| LostChange {
                    origin,
                    at: holder.until,
                    by: None,
                    change: Change::CertificatesEnded { digest },
                    first_seen: None,
                }));
            }
            Cursor::SignOuts(after) => {
                let page: Vec<SessionGeneration> =
                    rows.rows(&[], after.as_ref().map(String::as_bytes), PAGE_ROWS)?;
                self.cursor =
                    page.last().map_or(Cursor::Done, |last| Cursor::SignOuts(Some(last.person.clone())));
                changes =
                    if page.is_empty() { of_revocation_lists(rows)? } else { of_sign_outs(rows, page)? };
            }
            Cursor::Done => return Ok(None),
        }
        Ok(Some(changes))
    }

    /// Iterates over all changes in `rows`, page by page. The iterator stops after an error.
    pub fn all(rows: &dyn Rows) -> impl Iterator<Item = Result<Vec<LostChange>, StateError>> {
        let mut reader = Some(Self::START);
        std::iter::from_fn(move || {
            let page = reader.as_mut()?.next(rows).transpose()?;
            reader.take_if(|_| page.is_err());
            Some(page)
        })
    }
}

/// The changes in log entries that are being truncated. The caller has applied them to `rows` in a trial run, where
/// they wrote the audit records after `after`, and the rows `machines` and `sign_outs`. `since` is the state's last
/// timestamp before those entries.
///
/// Most such entries were never committed. So their reveals showed no key, and their senders will retry whatever did
/// not remove access.
///
/// # Errors
/// [`StateError`] if the storage fails.
pub fn of_unapplied(
    rows: &dyn Rows,
    (mut after, since): (u64, Timestamp),
    machines: &[Access],
    sign_outs: Vec<SessionGeneration>,
) -> Result<Vec<LostChange>, StateError> {
    let (mut changes, mut has_list) = (of_sign_outs(rows, sign_outs)?, false);
    let mut reader = MachineReader::new();
    while let page = AuditRecord::after(rows, after, PAGE_ROWS)?
        && let Some(last) = page.last()
    {
        after = last.sequence;
        has_list |= page.iter().any(|record| {
            matches!(record.event, AuditEvent::Revocation(RevocationEvent::RevocationListStored { .. }))
        });
        changes.extend(of_records(rows, page, &mut reader)?);
    }
    for access in machines {
        let mut found = reader.read(rows, access)?;
        found.retain(|lost| match &lost.change {
            Change::AssignmentEnded { assignment, .. } => assignment.ended_by_officer() >= Some(since),
            Change::KeysInUse { .. } | Change::TiesHeld { .. } => false,
            _ => true,
        });
        if found.iter().any(|lost| !matches!(lost.change, Change::MachinePast { .. })) {
            changes.extend(found);
        }
    }
    if has_list {
        changes.extend(of_revocation_lists(rows)?);
    }
    if changes
        .iter()
        .any(|lost| matches!(lost.change, Change::PersonReleased { .. } | Change::PersonForgotten { .. }))
    {
        let mut holders = ChangeReader { cursor: Cursor::FormerHolders(None), ..ChangeReader::START };
        while matches!(holders.cursor, Cursor::FormerHolders(_)) {
            // The cluster still has the rows from before the truncated entries.
            changes.extend(holders.next(rows)?.into_iter().flatten().filter(|lost| lost.at >= since));
        }
    }
    changes.retain(|lost| {
        !matches!(lost.change, Change::Reveal(_) | Change::ApprovalUsed { .. } | Change::NodeRemoved { .. })
    });
    Ok(changes)
}

fn of_sign_outs(rows: &dyn Rows, page: Vec<SessionGeneration>) -> Result<Vec<LostChange>, StateError> {
    let Some(cluster) = cluster::cluster(rows)?.map(|cluster| cluster.id) else {
        return Ok(Vec::new());
    };
    let at = audit::heads(rows)?.last_stamp;
    let changes = page.into_iter().map(|row| Change::SignedOut {
        cluster,
        person: row.person,
        generation: row.current,
    });
    Ok(changes.map(|change| LostChange { origin: None, at, by: None, change, first_seen: None }).collect())
}

/// The parts of all revocation lists. Delta lists come last, because they need their base lists.
fn of_revocation_lists(rows: &dyn Rows) -> Result<Vec<LostChange>, StateError> {
    let (mut lists, mut changes) = (ListRecord::stored(rows)?, Vec::new());
    lists.order_by_key(|list| list.name.contains(&format!("({DELTA_MARK}")));
    for heading in lists {
        for (index, part) in ListPart::join(rows, &heading)?.chunks(RETURNED_PART_BYTES).enumerate() {
            let (offset, der) = (index * RETURNED_PART_BYTES, part.to_vec());
            let change = Change::ListStored { heading: heading.clone(), offset, der };
            changes.push(LostChange {
                origin: None,
                at: heading.version.made_at,
                by: None,
                change,
                first_seen: None,
            });
        }
    }
    Ok(changes)
}

fn of_records(
    rows: &dyn Rows,
    records: Vec<AuditRecord>,
    reader: &mut MachineReader,
) -> Result<Vec<LostChange>, StateError> {
    let is_about_profiles = |record: &AuditRecord| {
        matches!(
            record.event,
            AuditEvent::People(PersonEvent::AccessRevoked { .. })
                | AuditEvent::People(PersonEvent::InvitationUsed { .. })
        )
    };
    let profiles =
        rows.rows(&[], None, if records.iter().any(is_about_profiles) { PROFILES_MAX } else { 0 })?;
    let mut changes = Vec::new();
    for record in records {
        reader.note(&record);
        changes.extend(reader.moves(rows, &record)?);
        let change = match &record.event {
            AuditEvent::Reveals(RevealEvent::Reveal { .. })
            | AuditEvent::Reveals(RevealEvent::RevealReconciled { .. }) => {
                journal_entry(record.clone()).map(|entry| Change::Reveal(Box::new(entry)))
            }
            AuditEvent::People(PersonEvent::PersonReleased { name, names, machines }) => {
                changes.extend(of_release(rows, &record, (name, names), *machines > 0)?);
                continue;
            }
            AuditEvent::Approvals(ApprovalEvent::ControlSwitched { is_on: true }) => {
                approvals::is_on(rows)?.then_some(Change::ControlSwitchedOn)
            }
            AuditEvent::People(PersonEvent::AccountSwitched { name, is_enabled: false }) => {
                of_disabled_account(rows, name)?
            }
            // The source salvaged this undo itself, and it may not have been repeated there.
            AuditEvent::Backups(BackupEvent::ChangeSalvaged { kind, about, .. })
                if kind == super::IMPORT_UNDONE =>
            {
                match about.parse().map(RequestId) {
                    Ok(import) => lost_undo(rows, import)?.map(|_| Change::ImportUndone { import }),
                    Err(_) => None,
                }
            }
            event => of_event(rows, &profiles, event, record.at)?,
        };
        let Some(change) = change else { continue };
        // The cluster may have the record of an undo, and still lack its later steps.
        let later_step = match change {
            Change::ImportUndone { import } => {
                Subject::Undo(import).decided_at(rows)?.filter(|at| *at > record.at)
            }
            _ => None,
        };
        let (origin, at) = later_step.map_or((Some(record.head()), record.at), |at| (None, at));
        let first_seen = change.machine().map(|id| first_seen(rows, id)).transpose()?.flatten();
        changes.push(LostChange { origin, at, by: Some(record.by), change, first_seen });
    }
    Ok(changes)
}

/// The change that marks the holder of `name` as disabled, if they are still marked in the source.
fn of_disabled_account(rows: &dyn Rows, name: &UserName) -> Result<Option<Change>, StateError> {
    let Some(person) = Person::named(rows, name)? else { return Ok(None) };
    let Some(mut mark) = Disabled::of(rows, &person)? else { return Ok(None) };
    let names = person.names.iter().map(|entry| &entry.name);
    mark.spared_staff.clear();
    for account in BTreeSet::from_iter(names.clone().map(|linked| person_of(linked.name()))) {
        mark.spared_staff.extend((!is_staff_disabled(rows, &account)?).then_some(account));
    }
    let other_names = names.filter(|linked| *linked != name).cloned().collect();
    Ok(Some(Change::AccountDisabled { name: name.clone(), mark, other_names }))
}

fn of_release(
    rows: &dyn Rows,
    record: &AuditRecord,
    (name, names): (&UserName, &[UserName]),
    mut is_leaver: bool,
) -> Result<Option<LostChange>, StateError> {
    // If the source salvaged this release itself, the next record has the original time. That time matters, because
    // someone else may have received the name since.
    let next = AuditRecord::after(rows, record.sequence, 1)?.pop();
    let (at, by) = match next.filter(|next| next.position == record.position).map(|next| next.event) {
        Some(AuditEvent::Backups(BackupEvent::ChangeSalvaged { made_at, made_by, .. })) => (made_at, made_by),
        _ => (record.at, Some(record.by.clone())),
    };
    for name in names {
        is_leaver |= left_at(rows, [name])? == Some(at);
    }
    // A release can take several commands, and the first ones do not change the person yet.
    let binding = Person::named(rows, name)?.and_then(|person| person.binding);
    let is_done = binding.is_none_or(|binding| binding.at >= at) || left_at(rows, [name])? >= Some(at);
    let change =
        Change::PersonReleased { name: name.clone(), names: names.to_vec(), keeps_machines: !is_leaver };
    Ok(is_done.then(|| LostChange { origin: Some(record.head()), at, by, change, first_seen: None }))
}

fn of_event(
    rows: &dyn Rows,
    profiles: &[ProfileRecord],
    event: &AuditEvent,
    at: Timestamp,
) -> Result<Option<Change>, StateError> {
    use AuditEvent::*;
    let access = |machine: &MachineId| computers::access(rows, &resolve(rows, machine, "")?.id());
    Ok(match event.clone() {
        Reveals(RevealEvent::ApprovalUsed { approval, .. }) => Some(Change::ApprovalUsed { approval }),
        Keys(KeyEvent::RotationRequested { machine, to_rotate })
        | Ties(TieEvent::UserRemoved { machine, to_rotate, .. }) => {
            Some(Change::RotationDue { machine, keys: to_rotate })
        }
        Enrolment(EnrolmentEvent::DeviceEnrolled { machine, public_key, denied: None, .. })
        | Enrolment(EnrolmentEvent::ComputerEnrolled { machine, public_key, denied: None, .. }) => {
            let mut devices = DeviceRecord::all_named(rows, &machine)?.into_iter();
            let device = devices
                .find(|device| HEXLOWER.encode(&device.public_key) == public_key && device.enrolled_at <= at);
            device.map(|device| of_device(rows, device)).transpose()?
        }
        Enrolment(EnrolmentEvent::DeviceRevoked { machine }) => {
            match DeviceRecord::all_named(rows, &machine)?.as_slice() {
                [only] if only.is_revoked && only.enrolled_at <= at => Some(of_device(rows, only.clone())?),
                // One of several devices was rejected, which is reported as a separate change.
                devices if devices.iter().any(|device| !device.is_revoked && device.enrolled_at < at) => None,
                _ => Some(Change::DeviceRevoked { machine }),
            }
        }
        Computers(ComputerEvent::DeviceSettled { machine, device, accepted: false }) => access(&machine)?
            .filter(|access| access.device(device).is_none_or(|entry| entry.standing == TrustLevel::Rejected))
            .map(|_| Change::DeviceRejected { machine, device }),
        Enrolment(EnrolmentEvent::EnrolmentKeyRevoked { enrolment_key: id, with_devices }) => {
            Some(Change::EnrolmentKeyRevoked { id, with_devices })
        }
        People(PersonEvent::AccessRevoked { name, .. }) => {
            Some(match name.strip_prefix("node ").and_then(|id| id.parse().ok()) {
                Some(id) => Change::NodeRevoked { id },
                None => {
                    let matching = profiles.iter().filter(|profile| is_meant(&profile.name, &name));
                    let spared = matching.map(ProfileRecord::id).take(SPARED_MAX).collect();
                    Change::PersonRevoked { name, spared }
                }
            })
        }
        People(PersonEvent::InvitationUsed { invitation, invitee: Invitee::Person { .. }, .. }) => profiles
            .iter()
            .find(|profile| profile.invitation == invitation)
            .map(|profile| Change::ProfileReplaced(Box::new(profile.clone()))),
        People(PersonEvent::InvitationWithdrawn { invitation: id }) => {
            Some(Change::InvitationWithdrawn { id })
        }
        Cluster(ClusterEvent::NodeRemoved { node: id }) => Some(Change::NodeRemoved { id }),
        Cluster(ClusterEvent::RecipientRemoved { recipient, .. }) => (!OfflineRecipients::in_use(rows)?
            .contains(&recipient))
        .then_some(Change::RecipientRemoved { recipient }),
        People(PersonEvent::PersonForgotten { name, .. }) => Some(Change::PersonForgotten { name }),
        Computers(ComputerEvent::MachineLost { machine, .. }) => access(&machine)?
            .and_then(|access| access.life.loss)
            .map(|loss| Change::MachineLost { machine, loss }),
        Computers(ComputerEvent::MachineRetired { machine, cause, reason }) => access(&machine)?
            .filter(|access| access.life.retirement().is_some())
            .map(|_| Change::MachineRetired { machine, cause, reason }),
        Computers(ComputerEvent::MachinePurged { machine, keys: purged, .. }) => {
            // Leave out keys that a device has escrowed again since the purge.
            let mut keys = Vec::new();
            for id in purged.into_iter().take(super::KEYS_PER_CHANGE_MAX) {
                keys.extend(computers::key(rows, id)?.is_none().then_some(id));
            }
            Some(Change::MachinePurged { machine, keys })
        }
        Keys(KeyEvent::KeyStateChanged { key_id, state, reason, .. }) if state.is_disputed_or_withdrawn() => {
            moves::out_of_use(rows, (key_id, key_id), reason)?
        }
        Keys(KeyEvent::KeyMoved { key_id, from_key_id, .. }) if key_id != from_key_id => {
            moves::out_of_use(rows, (key_id, from_key_id), "another secret has its id".to_owned())?
        }
        Imports(ImportEvent::ImportUndone { import }) => Some(Change::ImportUndone { import }),
        Policy(PolicyEvent::PolicySet { version, policy }) => {
            (policy::policy_version(rows)? == version).then_some(Change::PolicySet { policy })
        }
        Compliance(ComplianceEvent::CompliancePolicySet { version, policy }) => {
            compliance::compliance_policy_record(rows)?
                .filter(|record| record.version == version)
                .map(|_| Change::CompliancePolicySet { policy })
        }
        _ => None,
    })
}

fn of_device(rows: &dyn Rows, device: DeviceRecord) -> Result<Change, StateError> {
    Ok(Change::Device { key: device.enrolled_with(rows)?.map(Box::new), device })
}

/// Turns the audit record of a reveal into a journal entry; `None` for other records. The same record always
/// gives the same entry, so that it is recorded once, however many disks have it.
fn journal_entry(record: AuditRecord) -> Option<JournalEntry> {
    let hash = record.hash();
    let (half, _) = hash.split_first_chunk::<16>()?;
    let id = uuid::Builder::from_custom_bytes(*half).into_uuid();
    let AuditRecord { sequence, previous, at, by, source, position, event, .. } = record;
    let reveal = match event {
        AuditEvent::Reveals(RevealEvent::RevealReconciled { reveal, .. }) => *reveal,
        AuditEvent::Reveals(RevealEvent::Reveal { key_id, machine, user, reason, denied }) => {
            DegradedReveal {
                request: RequestId(id),
                at,
                by,
                source,
                key_id,
                machine,
                user,
                reason,
                denied: denied.map(Refusal::Denied),
                approval: None,
                knowledge: Knowledge { position, quorum_age_ms: Some(0), policy_version: 0 },
            }
        }
        _ => return None,
    };
    let place = JournalPlace { journal: Uuid::from_bytes(id.into_bytes()), sequence };
    Some(JournalEntry { place, previous, what: JournalEvent::Reveal(reveal) })
}
