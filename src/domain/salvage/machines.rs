//! Finds the changes in the rows of one computer. The cluster may have lost a rename too, so the changes also name the
//! computer's former IDs.

use std::collections::BTreeMap;

use strongroom_trail::ChainHead;
use strongroom_values::ids::{KeyId, MachineId, Role, Timestamp};

use super::moves::MoveReader;
use super::{Change, KEY_MOVED, KEYS_IN_USE, KEYS_PER_CHANGE_MAX, LostChange};
use crate::audit;
use crate::audit::decisions::Subject;
use crate::backups::BackupEvent;
use crate::computers::keys::in_use;
use crate::computers::life::RetiredBy;
use crate::computers::names::{NamedMachine, domain_of, resolve};
use crate::computers::{self, Access, ComputerEvent, recent_keys_of};
use crate::keys::KEYS_PER_MACHINE_MAX;
use crate::keys::sources::{KeySources, Withdrawal};
use crate::state::rows::number_key;
use crate::state::{Rows, RowsExt as _, StateError};
use crate::ties::account::Account;
use crate::ties::assignments::Assignment;
use crate::ties::suspension::Suspension;
use crate::trail::{AuditEvent, AuditRecord};

/// For each computer ID, the time and chain head of the last audit record of one kind.
type LastRecords = BTreeMap<MachineId, (Timestamp, ChainHead)>;

/// Reads the rows of computers, after it has been shown the whole audit trail. Each change gets the audit record that
/// caused it, so that the cluster can tell whether the change is lost.
#[derive(Debug, Clone)]
pub(super) struct MachineReader {
    losses: LastRecords,
    retirements: LastRecords,
    reactivations: LastRecords,
    moves: MoveReader,
    /// The last audit record of a salvage that protected a key from a purge.
    last_protection: Option<(Timestamp, ChainHead)>,
    /// Merges, by the former ID.
    merges: LastRecords,
    /// Renames and merges, by the current ID and then by each former one. After a purge, no other trace of those IDs is
    /// left.
    former_ids: BTreeMap<MachineId, LastRecords>,
}

impl MachineReader {
    pub const fn new() -> Self {
        Self {
            losses: BTreeMap::new(),
            retirements: BTreeMap::new(),
            reactivations: BTreeMap::new(),
            moves: MoveReader::START,
            last_protection: None,
            merges: BTreeMap::new(),
            former_ids: BTreeMap::new(),
        }
    }

    /// Notes the next `record` of the trail.
    pub fn note(&mut self, record: &AuditRecord) {
        if let AuditEvent::Computers(ComputerEvent::MachinesJoined { name, machine })
        | AuditEvent::Computers(ComputerEvent::MachineRenamed { name, machine }) = &record.event
        {
            let mut ids = self.former_ids.remove(name).unwrap_or_default();
            ids.insert(name.clone(), (record.at, record.head()));
            self.former_ids.entry(machine.clone()).or_default().extend(ids);
        }
        if matches!(&record.event, AuditEvent::Backups(BackupEvent::ChangeSalvaged { kind, .. }) if [KEY_MOVED,  KEYS_IN_USE].contains(&kind.as_str()))
        {
            self.last_protection = Some((record.at, record.head()));
        }
        let (records, id) = match &record.event {
            AuditEvent::Computers(ComputerEvent::MachineLost { machine, .. }) => (&mut self.losses, machine),
            AuditEvent::Computers(ComputerEvent::MachineRetired { machine, .. }) => {
                (&mut self.retirements, machine)
            }
            AuditEvent::Computers(ComputerEvent::MachineReactivated { machine }) => {
                (&mut self.reactivations, machine)
            }
            AuditEvent::Computers(ComputerEvent::MachinesJoined { name, .. }) => (&mut self.merges, name),
            _ => return,
        };
        records.insert(id.clone(), (record.at, record.head()));
    }

    /// The moves of keys that `record` shows.
    pub fn moves(&mut self, rows: &dyn Rows, record: &AuditRecord) -> Result<Vec<LostChange>, StateError> {
        self.moves.read(rows, record, |machine, name| {
            self.former_ids.get(machine).is_some_and(|ids| ids.keys().any(|id| id.has_host_of(name)))
        })
    }

    /// The changes of one computer.
    pub fn read(&self, rows: &dyn Rows, access: &Access) -> Result<Vec<LostChange>, StateError> {
        let (heads, machine) = (audit::heads(rows)?, &access.machine);
        // The cluster may have the last audit record, and still lack what imports and devices reported after it.
        let last = rows.row::<AuditRecord>(&number_key(heads.audit.sequence))?;
        let origin = |at| last.as_ref().is_none_or(|last| at <= last.at).then_some(heads.audit);
        let first_seen = first_seen(rows, machine)?;
        let lost = |at, change| LostChange { origin: origin(at), at, by: None, change, first_seen };

        let (mut endings, mut held) = (self.of_loss_and_retirement(rows, access, first_seen)?, Vec::new());
        let suspended_at = Suspension::since(rows)?;
        for own in access.assignments.iter() {
            let end =
                own.end.or(Account::of(rows, own)?.holding(rows, own, heads.last_stamp)?.left_since(own));
            let last_end = own.ties.iter().map(|tie| tie.end).chain([end]).flatten().map(|(at, _)| at).max();
            if let Some(at) = last_end.or(own.is_resting.then_some(heads.last_stamp)) {
                let assignment = Box::new(Assignment { end, ..own.clone() });
                endings.push(lost(at, Change::AssignmentEnded { machine: machine.clone(), assignment }));
            }
            let live = own
                .live_ties()
                .filter(|tie| end.is_none() && !own.is_resting && Some(tie.confirmed_at) > suspended_at);
            let keys = Vec::from_iter(live.map(|tie| tie.key));
            if !keys.is_empty() {
                held.push(LostChange {
                    origin: None,
                    ..lost(heads.last_stamp, Change::TiesHeld { user: own.user.clone(), keys })
                });
            }
        }
        let was_mistake =
            access.life.retirement().is_some_and(|retirement| retirement.cause == RetiredBy::Undo);
        let mut changes = Vec::new();
        if !endings.is_empty() && !was_mistake && !machine.is_stand_in() {
            let change = Change::MachinePast { machine: machine.clone(), domain: domain_of(rows, machine)? };
            changes.push(lost(first_seen.unwrap_or_default(), change));
        }
        let removals = removals_under_agents_names(rows, access, &[&changes[..], &endings].concat())?;
        Ok([
            changes,
            endings,
            removals,
            held,
            self.of_protected_keys(rows, access)?,
            self.of_keys_in_use(rows, access)?,
        ]
        .concat())
    }

    /// The keys that the source protects from a purge, because of an earlier salvage of its own or a use since the retirement.
    fn of_protected_keys(&self, rows: &dyn Rows, computer: &Access) -> Result<Vec<LostChange>, StateError> {
        let is_retired = computer.life.retirement().is_some();
        if !is_retired && self.last_protection.is_none() {
            return Ok(Vec::new());
        }
        // No audit record says that a source has listed a known key.
        let unrecorded = (audit::heads(rows)?.last_stamp, None);
        let of_salvage = self.last_protection.map_or(unrecorded, |(at, record)| (at, Some(record)));
        let mut changes = Vec::new();
        for key_id in key_ids(rows, &computer.machine, KEYS_PER_MACHINE_MAX)? {
            let is_vouched =
                Subject::LostFiling(key_id).decided_at(rows)? > Subject::Filing(key_id).decided_at(rows)?;
            let (machine, is_lasting) = (computer.machine.clone(), in_use::is_misfiled(rows, key_id)?);
            let shares_name = is_lasting && computer.is_withheld_without_sender(key_id);
            let mut add = |(at, origin), change| {
                changes.push(LostChange { origin, at, by: None, change, first_seen: None })
            };
            if is_vouched || shares_name {
                let (from, to) = (machine.clone(), machine.clone());
                add(of_salvage, Change::KeyMoved { key_id, from, to, is_vouched, shares_name });
            }
            if is_lasting || (is_retired && !in_use::is_covered(rows, &computer.life, key_id)?) {
                add(
                    if is_lasting { of_salvage } else { unrecorded },
                    Change::KeysInUse { machine, keys: vec![key_id], is_lasting },
                );
            }
        }
        Ok(changes)
    }

    /// The keys of an active computer that was reactivated, renamed or merged. The cluster may have them on a retired
    /// record, or on another computer's.
    fn of_keys_in_use(&self, rows: &dyn Rows, access: &Access) -> Result<Vec<LostChange>, StateError> {
        let (machine, is_lasting) = (&access.machine, access.life.is_retired_in_source);
        let last = [machine]
            .into_iter()
            .chain(&access.former_ids)
            .filter_map(|id| self.reactivations.get(id))
            .chain(self.former_ids.get(machine).into_iter().flat_map(BTreeMap::values))
            .max_by_key(|(_, record)| record.sequence);
        let Some(&(at, record)) = last.filter(|_| access.life.retirement().is_none()) else {
            return Ok(Vec::new());
        };
        let in_use = |keys: &[KeyId]| {
            let change = Change::KeysInUse { machine: machine.clone(), keys: keys.to_vec(), is_lasting };
            LostChange { origin: Some(record), at, by: None, change, first_seen: None }
        };
        let mut keys = Vec::new();
        for id in key_ids(rows, machine, KEYS_PER_MACHINE_MAX)? {
            keys.extend(
                (KeySources::read(rows, id)?.withdrawal != Some(Withdrawal::ByOfficer)).then_some(id),
            );
        }
        Ok(keys.chunks(KEYS_PER_CHANGE_MAX).map(in_use).collect())
    }

    /// The computer's loss and retirement. The audit trail yields them too, but under only one ID, and before a missing
    /// computer has been stored.
    fn of_loss_and_retirement(
        &self,
        rows: &dyn Rows,
        access: &Access,
        first_seen: Option<Timestamp>,
    ) -> Result<Vec<LostChange>, StateError> {
        let (ids, mut changes) = (|| [&access.machine].into_iter().chain(&access.former_ids), Vec::new());
        for machine in ids() {
            let loss =
                access.life.loss.clone().map(|loss| Change::MachineLost { machine: machine.clone(), loss });
            // Another computer may have taken a former ID.
            let holder = resolve(rows, machine, "")?;
            let is_own = matches!(holder, NamedMachine::New(_)) || holder.id() == access.machine;
            let retirement =
                access.life.retirement().filter(|_| is_own).map(|retirement| Change::MachineRetired {
                    machine: machine.clone(),
                    cause: retirement.cause,
                    reason: retirement.reason.clone(),
                });
            for (change, records) in [(loss, &self.losses), (retirement, &self.retirements)] {
                // A merge extends the loss or retirement to the keys of the other record.
                let last = ids()
                    .flat_map(|id| [records.get(id), self.merges.get(id)])
                    .flatten()
                    .max_by_key(|(_, record)| record.sequence);
                if let Some((change, &(at, record))) = change.zip(last) {
                    changes.push(LostChange { origin: Some(record), at, by: None, change, first_seen });
                }
            }
        }
        Ok(changes)
    }
}

/// Repeats an officer's removals among `changes` under each former ID that the computer's agent still calls by. If the cluster
/// has lost the rename, the agent's sign-ins go to a record with that ID.
fn removals_under_agents_names(
    rows: &dyn Rows,
    access: &Access,
    changes: &[LostChange],
) -> Result<Vec<LostChange>, StateError> {
    if access.former_ids.is_empty() || access.assignments.iter().all(|own| own.ended_by_officer().is_none()) {
        return Ok(Vec::new());
    }
    let escrowers = recent_keys_of(rows, &access.machine)?.into_iter().map(|stored| stored.key.escrowed_by);
    let callers = escrowers.chain(access.devices.iter().map(|device| device.identity.clone()));
    let names = Vec::from_iter(
        callers.filter(|by| by.role == Role::Agent).filter_map(|by| MachineId::called(&by.name).ok()),
    );
    let mut repeated = Vec::new();
    for former in access.former_ids.iter().filter(|former| names.iter().any(|name| name.has_host_of(former)))
    {
        if resolve(rows, former, "")?.id() != access.machine {
            continue;
        }
        for mut lost in changes.iter().cloned() {
            match &mut lost.change {
                Change::MachinePast { machine, .. } => machine.clone_from(former),
                Change::AssignmentEnded { machine, assignment }
                    if assignment.ended_by_officer().is_some() =>
                {
                    machine.clone_from(former)
                }
                _ => continue,
            }
            repeated.push(lost);
        }
    }
    Ok(repeated)
}

fn key_ids(rows: &dyn Rows, machine: &MachineId, limit: usize) -> Result<Vec<KeyId>, StateError> {
    let keys = computers::required(rows, machine)?.unarchived_keys(rows, limit)?;
    Ok(keys.iter().map(|stored| stored.key.id).collect())
}

/// When the computer that `name` resolves to was first seen.
pub(super) fn first_seen(rows: &dyn Rows, name: &MachineId) -> Result<Option<Timestamp>, StateError> {
    Ok(computers::machine(rows, &resolve(rows, name, "")?.id())?.map(|record| record.first_seen))
}
