//! Finds the changes in the rows of one computer. The cluster may have lost a rename too, so the changes also name the
//! computer's former IDs.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use strongroom_trail::ChainHead;
use strongroom_values::ids::{KeyId, MachineId, Timestamp};
use strongroom_values::order::Order as _;

use super::moves::MoveReader;
use super::{
    Change, HELD_INDEFINITELY, KEY_MISFILED, KEY_MOVED, KEYS_IN_USE, KEYS_PER_CHANGE_MAX, LostChange, Subject,
};
use crate::access::MachineAccess;
use crate::access::computer::Computer;
use crate::access::names::{NamedMachine, domain_of, resolve};
use crate::access::records::assignments::{AssignedBy, Assignment};
use crate::access::records::life::RetiredBy;
use crate::access::records::lost_users::LostUser;
use crate::access::records::releases::released_at;
use crate::access::records::renames::{LostRename, UNKNOWN_AGE};
use crate::access::records::usage::Usage;

use crate::audit::{AuditEvent, AuditRecord, lookup};
use crate::keys::sources::{KeySources, Withdrawal};
use crate::keys::{KEYS_PER_MACHINE_MAX, MachineKey};
use crate::state::keyed::KeyedRow as _;
use crate::state::rows::number_key;
use crate::state::{Rows, RowsExt as _, StateError};

/// The maximum number of users in one [`MachinePast`], so that it fits into
/// [`CHANGE_MAX_BYTES`](super::CHANGE_MAX_BYTES).
const USERS_PER_CHANGE_MAX: usize = 24;

/// What the source of a salvage knows about a computer. It gives nobody access.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct MachinePast {
    /// The computer's ID.
    pub machine: MachineId,
    /// Its former IDs that no other computer has taken.
    pub former_ids: Vec<MachineId>,
    /// Its domain; empty if that is unknown.
    pub domain: String,
    /// When the source first saw it.
    pub first_seen: Timestamp,
    /// Some of the users that it has had.
    pub users: Vec<LostUser>,
}

impl MachinePast {
    /// The current and former IDs of the computer.
    pub(crate) fn ids(&self) -> impl Iterator<Item = &MachineId> {
        [&self.machine].into_iter().chain(&self.former_ids)
    }
}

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
    last_hold: Option<(Timestamp, ChainHead)>,
    releases: BTreeMap<MachineId, Vec<(Timestamp, ChainHead)>>,
    /// Merges, by the former ID.
    merges: LastRecords,
    /// Renames and merges, by the former ID and then by the new one.
    renames: BTreeMap<MachineId, LastRecords>,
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
            last_hold: None,
            releases: BTreeMap::new(),
            merges: BTreeMap::new(),
            renames: BTreeMap::new(),
            former_ids: BTreeMap::new(),
        }
    }

    /// Notes the next `record` of the trail.
    pub fn note(&mut self, record: &AuditRecord) {
        if let AuditEvent::MachinesJoined { name, machine } | AuditEvent::MachineRenamed { name, machine } =
            &record.event
        {
            let mut ids = self.former_ids.remove(name).unwrap_or_default();
            ids.insert(name.clone(), (record.at, record.head()));
            self.former_ids.entry(machine.clone()).or_default().extend(ids);
        }
        if matches!(&record.event, AuditEvent::ChangeSalvaged { kind, .. } if [KEY_MOVED, KEY_MISFILED, KEYS_IN_USE].contains(&kind.as_str()))
        {
            self.last_hold = Some((record.at, record.head()));
        }
        let (records, id) = match &record.event {
            AuditEvent::MachineLost { machine, .. } => (&mut self.losses, machine),
            AuditEvent::MachineRetired { machine, .. } => (&mut self.retirements, machine),
            AuditEvent::MachineReactivated { machine } => (&mut self.reactivations, machine),
            AuditEvent::MachinesJoined { name, machine } => {
                self.merges.insert(name.clone(), (record.at, record.head()));
                (self.renames.entry(name.clone()).or_default(), machine)
            }
            AuditEvent::MachineReleased { machine } => {
                return self.releases.entry(machine.clone()).or_default().push((record.at, record.head()));
            }
            AuditEvent::MachineRenamed { name, machine } => {
                (self.renames.entry(name.clone()).or_default(), machine)
            }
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

    /// The renames of the computer `to`, which was purged with these `keys`.
    pub fn renames_of_purged(&mut self, to: &MachineId, keys: &[KeyId]) -> Vec<LostChange> {
        let renamed = |(from, (at, record))| {
            let keys = keys.iter().copied().take(KEYS_PER_CHANGE_MAX).collect();
            let change = Change::MachineRenamed { from, to: to.clone(), is_taken: false, keys };
            LostChange { origin: Some(record), at, by: None, change, first_seen: Some(UNKNOWN_AGE) }
        };
        self.former_ids
            .remove(to)
            .into_iter()
            .flatten()
            .filter(|(from, _)| from != to && !from.is_source_id())
            .map(renamed)
            .collect()
    }

    /// The changes of one computer.
    pub fn read(&self, rows: &dyn Rows, access: &MachineAccess) -> Result<Vec<LostChange>, StateError> {
        let (heads, past) = (lookup::heads(rows)?, past_of(rows, access)?);
        // The cluster may have the last audit record, and still lack what imports and devices reported after it.
        let last = rows.row::<AuditRecord>(&number_key(heads.audit.sequence))?;
        let origin = |at| last.as_ref().is_none_or(|last| at <= last.at).then_some(heads.audit);
        let mut endings =
            [self.of_loss_and_retirement(access, &past), self.of_assignments(rows, (access, &past), origin)?]
                .concat();
        let computer = with_usage(rows, access.clone())?;
        let holds = self.of_holds(rows, &computer)?;
        let was_mistake =
            access.life.retirement().is_some_and(|retirement| retirement.cause == RetiredBy::Undo)
                && access.assignments.iter().all(Assignment::is_undone);
        if was_mistake || access.machine.is_stand_in() {
            return Ok([endings, holds].concat());
        }
        // The source may itself have salvaged a rename.
        for LostRename { from, to, is_taken, at, .. } in &computer.usage.renames.lost {
            endings.push(renamed(rows, (&computer, &past), (from, to, *is_taken), (*at, heads.audit))?);
        }
        let users = computer.all_users_ever(rows, heads.last_stamp)?;
        let mut parts = Vec::from_iter(users.chunks(USERS_PER_CHANGE_MAX));
        parts.extend((users.is_empty() && !endings.is_empty()).then_some(&[][..]));
        let mut records = vec![past.clone()];
        for id in access.former_ids.iter().filter(|id| !id.is_source_id()) {
            if resolve(rows, id, "")?.id() == past.machine {
                // The device may still check in under this former ID. The ID gets a separate record, because linking it
                // to the computer would give access.
                records.push(MachinePast { machine: id.clone(), former_ids: Vec::new(), ..past.clone() });
            } else {
                endings.extend(self.of_freed_name(rows, (&computer, &past), id)?);
            }
        }
        let past_with = |record: &MachinePast, users: &[LostUser]| {
            let at = users.iter().map(|user| user.since).max().unwrap_or(record.first_seen);
            let change =
                Change::MachinePast(Box::new(MachinePast { users: users.to_vec(), ..record.clone() }));
            LostChange { origin: origin(at), at, by: None, change, first_seen: Some(record.first_seen) }
        };
        let changes = Vec::from_iter(
            records.iter().flat_map(|record| parts.iter().map(|part| past_with(record, part))),
        );
        // An ended assignment may be the only one through which the cluster knows a current user. The list of users
        // adds information after such a change, so it is sent again.
        let ends_user_of = |holder: &MachineAccess| {
            endings.iter().any(|lost| {
                matches!(&lost.change, Change::AssignmentEnded { assignment, .. }
                    if holder.current().any(|current| current.user == assignment.user))
            })
        };
        let mut repeated_pasts = if ends_user_of(access) { changes.clone() } else { Vec::new() };
        // The cluster may have a single record for this computer and the next one that took its ID.
        for id in &access.former_ids {
            if let Some(holder) = other_holder(rows, access, id)?.filter(ends_user_of) {
                let record = past_of(rows, &holder)?;
                let users = with_usage(rows, holder)?.all_users_ever(rows, heads.last_stamp)?;
                repeated_pasts
                    .extend(users.chunks(USERS_PER_CHANGE_MAX).map(|part| past_with(&record, part)));
            }
        }
        Ok([changes, endings, repeated_pasts, holds, self.of_keys_in_use(rows, access)?].concat())
    }

    /// The keys that the source protects from a purge because of an earlier salvage of its own.
    fn of_holds(&self, rows: &dyn Rows, computer: &Computer) -> Result<Vec<LostChange>, StateError> {
        let Some((at, record)) = self.last_hold else { return Ok(Vec::new()) };
        let (since, mut changes) =
            (computer.life.retirement().map_or(HELD_INDEFINITELY, |retirement| retirement.since), Vec::new());
        for key_id in key_ids(rows, &computer.machine, KEYS_PER_MACHINE_MAX)? {
            let until = Subject::Hold(key_id).decided_at(rows)?;
            let is_vouched =
                Subject::LostFiling(key_id).decided_at(rows)? > Subject::Filing(key_id).decided_at(rows)?;
            let (machine, is_lasting) = (computer.machine.clone(), until == Some(HELD_INDEFINITELY));
            let shares_name = is_lasting && computer.usage.renames.unreviewed.contains(&key_id);
            let mut add = |change| {
                changes.push(LostChange { origin: Some(record), at, by: None, change, first_seen: None })
            };
            if is_vouched || shares_name {
                let (from, to) = (machine.clone(), machine.clone());
                add(Change::KeyMoved { key_id, from, to, is_vouched, shares_name });
            }
            if until >= Some(since) {
                add(Change::KeysInUse { machine, keys: vec![key_id], is_lasting });
            }
        }
        Ok(changes)
    }

    /// The keys of an active computer that was reactivated, renamed or merged. The cluster may have them on a retired
    /// record, or on another computer's.
    fn of_keys_in_use(&self, rows: &dyn Rows, access: &MachineAccess) -> Result<Vec<LostChange>, StateError> {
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

    /// The events that may have freed the ID `from`. If another computer has already taken the ID, its users must not
    /// get this computer's keys.
    fn of_freed_name(
        &self,
        rows: &dyn Rows,
        (computer, past): (&Computer, &MachinePast),
        from: &MachineId,
    ) -> Result<Vec<LostChange>, StateError> {
        let (to, is_taken) = (&past.machine, !past.former_ids.contains(from));
        let ids = || [to].into_iter().chain(&computer.former_ids).filter(|id| *id != from);
        let order = |(_, record): &(Timestamp, ChainHead)| record.sequence;
        let rename = ids().filter_map(|id| self.renames.get(from)?.get(id)).copied().max_by_key(order);
        // The first release after the rename freed the ID. If the rename has no audit record, any release may have.
        let mut releases = Vec::from_iter(ids().filter_map(|id| self.releases.get(id)).flatten().copied());
        releases.retain(|release| Some(order(release)) > rename.as_ref().map(order));
        releases.order_by_key(order);
        releases.truncate(if rename.is_some() { 1 } else { usize::MAX });
        // A merge may have changed `first_seen`, by which the cluster distinguishes this computer from the next one
        // with the ID.
        let is_merged = computer.former_ids.iter().any(|id| self.merges.contains_key(id));
        let mut changes = Vec::new();
        for event in rename.into_iter().chain(releases) {
            let is_taken = is_taken && !(is_merged && Some(event) == rename);
            changes.push(renamed(rows, (computer, past), (from, to, is_taken), event)?);
        }
        if let Some((at, record)) = rename.filter(|_| is_taken) {
            for key_id in key_ids(rows, to, KEYS_PER_MACHINE_MAX)? {
                let change = Change::KeyMoved {
                    key_id,
                    from: from.clone(),
                    to: to.clone(),
                    is_vouched: false,
                    shares_name: false,
                };
                changes.push(LostChange { origin: Some(record), at, by: None, change, first_seen: None });
            }
        }
        Ok(changes)
    }

    /// The ended assignments of users who were not assigned again. This includes those ended by a retirement, even if
    /// the computer has been reactivated since.
    fn of_assignments(
        &self,
        rows: &dyn Rows,
        (access, past): (&MachineAccess, &MachinePast),
        origin: impl Fn(Timestamp) -> Option<ChainHead>,
    ) -> Result<Vec<LostChange>, StateError> {
        let mut endings = Vec::new();
        for old in &access.assignments {
            if let Some((at, _)) = old.end
                && !self.is_reassigned(rows, access, old)?
            {
                endings.extend(of_ended_assignment(access, past, old, origin(at)));
            }
        }

        Ok(endings)
    }

    /// The computer's loss and retirement. The audit trail yields them too, but under only one ID, and before a missing
    /// computer has been stored.
    fn of_loss_and_retirement(&self, access: &MachineAccess, past: &MachinePast) -> Vec<LostChange> {
        let (ids, mut changes) = (|| [&access.machine].into_iter().chain(&access.former_ids), Vec::new());
        for machine in ids() {
            let loss =
                access.life.loss.clone().map(|loss| Change::MachineLost { machine: machine.clone(), loss });
            let retirement =
                access.life.retirement().filter(|_| past.ids().any(|id| id == machine)).map(|retirement| {
                    Change::MachineRetired {
                        machine: machine.clone(),
                        cause: retirement.cause,
                        reason: retirement.reason.clone(),
                    }
                });
            for (change, records) in [(loss, &self.losses), (retirement, &self.retirements)] {
                // A merge extends the loss or retirement to the keys of the other record.
                let last = ids()
                    .flat_map(|id| [records.get(id), self.merges.get(id)])
                    .flatten()
                    .max_by_key(|(_, record)| record.sequence);
                if let Some((change, &(at, record))) = change.zip(last) {
                    changes.push(LostChange {
                        origin: Some(record),
                        at,
                        by: None,
                        change,
                        first_seen: Some(past.first_seen),
                    });
                }
            }
        }
        changes
    }

    /// Whether the user of `old` is assigned to the computer again. After a release, the same name means another
    /// person.
    fn is_reassigned(
        &self,
        rows: &dyn Rows,
        access: &MachineAccess,
        old: &Assignment,
    ) -> Result<bool, StateError> {
        // A sign-in may give fewer keys than an import did, and a stranger's device gives none of them.
        let is_as_good = |current: &Assignment| match current.source {
            AssignedBy::Device(device) => {
                current.source == old.source || (access.is_authoritative(device) && !old.source.is_import())
            }
            _ => true,
        };
        if !access.current().any(|current| current.user == old.user && is_as_good(current)) {
            return Ok(false);
        }
        let release = released_at(rows, &old.user)?;
        Ok(release < Some(old.rights_from))
    }
}

/// The [`MachinePast`] of the computer, without its users.
fn past_of(rows: &dyn Rows, access: &MachineAccess) -> Result<MachinePast, StateError> {
    let (machine, mut former_ids) = (access.machine.clone(), Vec::new());
    for id in &access.former_ids {
        let still_identifies_it = match resolve(rows, id, "")? {
            NamedMachine::New(_) => true,
            holder => holder.id() == machine,
        };
        former_ids.extend(still_identifies_it.then(|| id.clone()));
    }
    let first_seen = first_seen(rows, &machine)?.unwrap_or_default();
    Ok(MachinePast { domain: domain_of(rows, &machine)?, machine, former_ids, first_seen, users: Vec::new() })
}

/// One change for each ID of the computer. Under a former ID that another computer has taken, the change ends only this
/// exact assignment, and does not block the user.
fn of_ended_assignment(
    access: &MachineAccess,
    past: &MachinePast,
    ended: &Assignment,
    origin: Option<ChainHead>,
) -> Vec<LostChange> {
    let change_under = |machine: &MachineId| {
        let is_still_named = ended.is_still_named && past.ids().any(|id| id == machine);
        let assignment = Box::new(Assignment { is_still_named, ..ended.clone() });
        let change = Change::AssignmentEnded { machine: machine.clone(), assignment };
        Some(LostChange { origin, at: ended.end?.0, by: None, change, first_seen: Some(past.first_seen) })
    };
    [&access.machine].into_iter().chain(&access.former_ids).filter_map(change_under).collect()
}

/// The change by which the computer gave up the ID `from`.
fn renamed(
    rows: &dyn Rows,
    (computer, past): (&Computer, &MachinePast),
    (from, to, is_taken): (&MachineId, &MachineId, bool),
    (at, record): (Timestamp, ChainHead),
) -> Result<LostChange, StateError> {
    let first_seen =
        computer.usage.renames.uses.get(from).map_or(past.first_seen, |name_use| name_use.first_seen);
    let keys = key_ids(rows, &past.machine, KEYS_PER_CHANGE_MAX)?;
    let change = Change::MachineRenamed { from: from.clone(), to: to.clone(), is_taken, keys };
    Ok(LostChange { origin: Some(record), at, by: None, change, first_seen: Some(first_seen) })
}

fn with_usage(rows: &dyn Rows, access: MachineAccess) -> Result<Computer, StateError> {
    let mut computer = Computer::with_default_rules(access);
    computer.usage = Usage::read(rows, &computer.machine.row_key())?.unwrap_or(computer.usage);
    Ok(computer)
}

/// The computer that `id` now resolves to, unless it is the one that `access` belongs to.
fn other_holder(
    rows: &dyn Rows,
    access: &MachineAccess,
    id: &MachineId,
) -> Result<Option<MachineAccess>, StateError> {
    let holder = resolve(rows, id, "")?.id();
    if holder == access.machine { Ok(None) } else { rows.row(&holder.row_key()) }
}

fn key_ids(rows: &dyn Rows, machine: &MachineId, limit: usize) -> Result<Vec<KeyId>, StateError> {
    let keys: Vec<MachineKey> = rows.rows(&MachineKey::prefix(machine), None, limit)?;
    Ok(keys.iter().map(|row| row.key_id).collect())
}

/// When the computer that `name` resolves to was first seen.
pub(super) fn first_seen(rows: &dyn Rows, name: &MachineId) -> Result<Option<Timestamp>, StateError> {
    Ok(crate::machines::lookup::machine(rows, &resolve(rows, name, "")?.id())?
        .map(|record| record.first_seen))
}
