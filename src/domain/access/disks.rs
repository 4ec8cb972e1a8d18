//! The system volume of a machine, and the keys of its earlier disks.
//!
//! The keys of an old disk are *closed*: later users do not get them. A device with its own key pair is one installation. For any
//! other caller, and for imports, only the keys can tell of a new disk, because Windows calls every system volume `C:`. It is new
//! if it has none of its former keys, and no rotation explains that.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use serde::{Deserialize, Serialize};

use super::MachineAccess;
use super::assignments::{AssignedBy, Assignment, EndCause};
use super::imports::dated_users;
use super::rights::Rights;
use crate::keys::rotation::{MachineKeyState, archived_keys_of, keys_of};
use crate::keys::{KEYS_PER_MACHINE_MAX, KeyRecord, KeyState, MachineKey, lookup};
use crate::legacy;
use crate::machines::MachineRecord;
use crate::machines::reported::words::VolumeKind;
use crate::machines::reported::{MachineReport, VolumeReport};
use crate::mutation::Mutation;
use crate::order::Order as _;
use crate::policy::{self, Domains};
use crate::state::{Rows, StateError};
use crate::values::ids::{DeviceId, KeyId, Role, Timestamp, UserName, VolumeId};

/// Most archived keys that are read for a first report, or for a change of owner in an import.
const ARCHIVED_KEYS_READ_MAX: usize = KEYS_PER_MACHINE_MAX;

/// The system volume in a report.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SystemVolume {
    /// Its name.
    pub volume: VolumeId,
    /// Its recovery keys.
    pub keys: Vec<KeyId>,
    /// No key of the machine was stored since these were compared with the stored ones.
    pub is_checked: bool,
    /// When its keys changed, if that may have been a rotation or a reinstallation. The next report with a user
    /// decides: a new user means a reinstallation.
    pub doubted_since: Option<Timestamp>,
}

/// A key that has left the machine without a rotation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClosedKey {
    /// The key.
    pub key_id: KeyId,
    /// Assignments that begin at this time or later do not grant the key.
    pub at: Timestamp,
    /// The key is closed only because of the users and dates in imports. That is recomputed when an import is
    /// corrected.
    pub by_import: bool,
}

/// When a key was made, if an import gave a date. Otherwise when it was stored.
pub(super) fn made_at<R: Rows>(rows: &R, key: &KeyRecord) -> Result<Timestamp, StateError> {
    Ok(lookup::origin(rows, key.id)?.map_or(key.escrowed_at, |origin| origin.made_at.min(key.escrowed_at)))
}

/// The system volume of a report. Of several it is the first.
pub(super) fn system_volume_of(report: &MachineReport) -> Option<&VolumeReport> {
    report.volumes.iter().find(|volume| volume.kind == VolumeKind::Os)
}

pub(super) fn is_in_use(key: &KeyRecord) -> bool {
    key.kind.opens_volume() && matches!(key.state, KeyState::Active | KeyState::Disclosed)
}

/// The keys of a volume, and the keys in `all` that they have replaced through rotations.
fn with_predecessors<'k>(
    of_volume: &[&'k MachineKeyState],
    all: &'k [MachineKeyState],
) -> Vec<&'k MachineKeyState> {
    let (mut found, mut next) = (of_volume.to_vec(), 0);
    while let Some(new) = found.get(next).map(|new| new.key.id) {
        let is_before = |old: &&MachineKeyState| {
            old.history.replaced_by == Some(new) && found.iter().all(|known| known.key.id != old.key.id)
        };
        let before: Vec<_> = all.iter().filter(is_before).collect();
        found.extend(before);
        next += 1;
    }
    found
}

/// The [keys of](keys_of) `machine`, and the `reported` keys that are archived. For the first report it adds other
/// archived keys too, because one of them may be the only sign of an earlier disk.
fn keys_with_reported<'a, R: Rows>(
    rows: &R,
    machine: &MachineRecord,
    reported: impl Iterator<Item = &'a KeyId>,
    is_first: bool,
) -> Result<Vec<MachineKeyState>, StateError> {
    let mut keys = keys_of(rows, machine)?;
    if is_first {
        let older = archived_keys_of(rows, &machine.id, ARCHIVED_KEYS_READ_MAX)?;
        keys.extend(older.into_iter().filter(|known| is_in_use(&known.key)));
    }
    let mut known: BTreeSet<KeyId> = keys.iter().map(|known| known.key.id).collect();
    for id in reported.filter(|id| known.insert(**id)) {
        let key = lookup::key(rows, *id)?
            .filter(|key| key.machine == machine.id && !key.state.is_disputed_or_withdrawn());
        keys.extend(key.map(|key| MachineKeyState::of(rows, key)).transpose()?);
    }
    Ok(keys)
}

/// The users in the report of a device.
struct ReportedUsers<'a> {
    device: Option<DeviceId>,
    users: &'a [UserName],
    domains: Domains,
}

impl<'a> ReportedUsers<'a> {
    fn of<R: Rows>(
        rows: &R,
        device: Option<DeviceId>,
        report: &'a MachineReport,
    ) -> Result<Self, StateError> {
        Ok(Self { device, users: &report.users, domains: policy::lookup::policy(rows)?.domains })
    }

    fn has(&self, assignment: &Assignment) -> bool {
        self.domains.have(self.users, &assignment.user)
    }

    /// Whether the report names users, and none of them had the machine before the time `began`.
    fn are_new_since(&self, access: &MachineAccess, began: Timestamp) -> bool {
        !self.users.is_empty() && !access.current().any(|own| self.has(own) && own.rights_from < began)
    }
}

/// A period in which a machine went to another user. It excludes its start and includes its end.
pub(crate) type OwnerChange = (Timestamp, Timestamp);

impl MachineAccess {
    /// Those of `keys` that should open a volume of the machine now.
    pub fn current_keys<'k>(&self, keys: &'k [MachineKeyState]) -> impl Iterator<Item = &'k MachineKeyState> {
        let closed =
            if Mutation::GiveKeysOfOldDisks.is_active() { BTreeSet::new() } else { self.closed_ids() };
        keys.iter().filter(move |known| is_in_use(&known.key) && !closed.contains(&known.key.id))
    }

    fn closed_ids(&self) -> BTreeSet<KeyId> {
        self.closed_keys.iter().map(|closed| closed.key_id).collect()
    }

    pub(super) fn closed_at(&self, key: KeyId) -> Option<Timestamp> {
        let closed = self.closed_keys.iter().find(|closed| closed.key_id == key);
        closed.map(|closed| closed.at).filter(|_| !Mutation::GiveKeysOfOldDisks.is_active())
    }

    /// Reopens `key`, because an authoritative device still has it.
    pub(crate) fn reopen(&mut self, key: KeyId) {
        self.closed_keys.retain(|closed| closed.key_id != key);
    }

    /// Makes the next report compare the system volume with the stored keys, even if it repeats the last one.
    pub(crate) fn request_volume_check(&mut self) {
        if let Some(system) = &mut self.system_volume {
            system.is_checked = false;
        }
        if let Some((_, noted_at)) = &mut self.reporter {
            *noted_at = Timestamp(0);
        }
    }

    /// Compares the system volume in `report` with the stored keys. If the volume is new, this closes the old keys and
    /// ends the old assignments. `at` is the time of the report, and its sender `device` is authoritative.
    pub(crate) fn check_volume<R: Rows>(
        &mut self,
        rows: &R,
        (machine, device): (&MachineRecord, Option<DeviceId>),
        (report, at): (&MachineReport, Timestamp),
        now: Timestamp,
    ) -> Result<(), StateError> {
        let is_listed = |key: KeyId| report.volumes.iter().any(|volume| volume.lists(key));
        // Listing a key is not enough to reopen it, because anybody may know its id.
        let listed = self.closed_keys.iter().map(|closed| closed.key_id).filter(|key| is_listed(*key));
        let held: Vec<KeyId> = listed.filter(|key| self.may_confirm_or_retire(device, *key)).collect();
        held.into_iter().for_each(|key| self.reopen(key));
        if self.is_trusted(device) {
            self.withheld.retain(|key| !is_listed(*key));
        }
        let Some(system) = system_volume_of(report) else { return Ok(()) };
        let doubted = self.system_volume.as_mut().filter(|_| !report.users.is_empty());
        if let Some(began) = doubted.and_then(|known| known.doubted_since.take()) {
            let users = ReportedUsers::of(rows, device, report)?;
            if users.are_new_since(self, began) {
                self.end_old_disk(&users, Timestamp(0)..began, now);
            }
        }
        if let Some(known) = self.system_volume.as_ref().filter(|known| known.is_checked)
            && system.recovery_keys.as_ref().is_none_or(|keys| *keys == known.keys)
            && (known.volume == system.volume
                || (known.volume.is_same(&system.volume) && !legacy::RIGHTS_BY_NAME.holds(rows)?))
        {
            return Ok(());
        }
        let before = self.system_volume.take();
        let reported = before.iter().map(|before| &before.keys).chain(&system.recovery_keys).flatten();
        let keys = keys_with_reported(rows, machine, reported, before.is_none())?;
        let had = |key: KeyId| before.as_ref().is_some_and(|before| before.keys.contains(&key));
        let is_on_it = |key: &KeyRecord| {
            // No device lists a key under an id that the cluster derived.
            let cannot_be_listed = system.recovery_keys.is_none() || key.id.is_derived();
            system.lists(key.id) || (cannot_be_listed && key.volume.is_same(&system.volume))
        };
        let on_it: Vec<_> =
            keys.iter().filter(|known| known.key.kind.opens_volume() && is_on_it(&known.key)).collect();
        let lineage = with_predecessors(&on_it, &keys);
        let mut began = now;
        for known in &lineage {
            began = began.min(made_at(rows, &known.key)?);
        }
        // The report lists all keys, and `began` is the real age of this volume.
        let is_dated = report.volumes.iter().all(|volume| volume.recovery_keys.is_some())
            && (!on_it.is_empty() || system.recovery_keys.as_ref().is_some_and(Vec::is_empty));
        let mut left = Vec::new();
        // An import may have closed a key of the earlier report.
        let was_open = |key: &KeyRecord| is_in_use(key) && (had(key.id) || self.closed_at(key.id).is_none());
        let is_gone = |key: &KeyRecord| was_open(key) && !is_on_it(key) && !is_listed(key.id);
        for known in keys.iter().filter(|known| is_gone(&known.key)) {
            let (key, made) = (&known.key, made_at(rows, &known.key)?);
            let is_elsewhere =
                |other: &VolumeReport| other.volume != system.volume && other.volume.is_same(&key.volume);
            let was_on_it = had(key.id)
                || key.volume.is_same(&system.volume)
                || before.as_ref().is_some_and(|before| before.volume.is_same(&key.volume))
                // A directory does not say which volume it means.
                || (key.volume.is_of_directory() && !key.id.is_derived() && is_dated && made < began);
            // The device may have escrowed it after it made this report.
            let is_older = had(key.id)
                || made < at
                || key.escrowed_by.role == Role::Importer
                || on_it.iter().any(|newer| newer.key.position > key.position);
            let may_close = self.is_trusted(device) || !self.withheld.contains(&key.id);
            if was_on_it && is_older && may_close && !report.volumes.iter().any(is_elsewhere) {
                left.push((known, made));
            }
        }
        let mut doubted_since = before.as_ref().and_then(|before| before.doubted_since);
        if let Some(oldest) = left.iter().map(|(_, made)| *made).min() {
            let users = ReportedUsers::of(rows, device, report)?;
            let is_kept = lineage.iter().any(|own| had(own.key.id) || own.key.state == KeyState::Pending);
            // A script may rotate a disclosed key without confirming the new one.
            let is_owed = |old: &MachineKeyState| {
                old.owes_since(machine).is_some()
                    && (device.is_none() || self.has_proved(device, old.key.id))
                    && on_it.iter().any(|new| new.key.volume.is_same(&old.key.volume))
            };
            let is_same_volume =
                is_kept || (left.iter().any(|(old, _)| is_owed(old)) && !users.are_new_since(self, began));
            for (old, made) in &left {
                // A key of another disk goes only to those who had the machine when that key was made.
                let is_own = is_same_volume && had(old.key.id);
                self.close(old.key.id, if is_own { now } else { Timestamp(made.0 + 1) });
            }
            if !is_same_volume {
                if before.is_some() {
                    self.close_missing_volumes(rows, &keys, report, began)?;
                }
                // At a first report, only users who were last seen between the oldest key and the new one belong to the
                // old disk.
                self.end_old_disk(&users, if before.is_some() { Timestamp(0) } else { oldest }..began, now);
            } else if !is_kept && report.users.is_empty() {
                doubted_since.get_or_insert(began);
            }
        }
        let stored = || on_it.iter().map(|known| known.key.id).collect();
        let (volume, keys) = (system.volume.clone(), system.recovery_keys.clone().unwrap_or_else(stored));
        self.system_volume = Some(SystemVolume { volume, keys, is_checked: true, doubted_since });
        Ok(())
    }

    /// Closes the keys that were made before `began`, and whose volumes are missing in the `report` of a new system
    /// volume.
    fn close_missing_volumes<R: Rows>(
        &mut self,
        rows: &R,
        keys: &[MachineKeyState],
        report: &MachineReport,
        began: Timestamp,
    ) -> Result<(), StateError> {
        for key in keys.iter().map(|known| &known.key).filter(|key| is_in_use(key)) {
            let is_there = |volume: &VolumeReport| volume.lists(key.id) || volume.volume.is_same(&key.volume);
            if !report.volumes.iter().any(is_there) && made_at(rows, key)? < began {
                self.close(key.id, began);
            }
        }
        Ok(())
    }

    /// Closes each key whose volume got a newer key during one of the `changes` of owner. The name may have gone to
    /// another computer, so the new owner must not get the older key. A report that lists the key reopens it.
    pub(crate) fn close_keys_at<R: Rows>(
        &mut self,
        rows: &R,
        changes: &[OwnerChange],
    ) -> Result<(), StateError> {
        if changes.is_empty() {
            return Ok(());
        }
        let (keys, mut dated) = (keys_of(rows, &rows.required(&self.machine.row_key())?)?, Vec::new());
        // Archived keys need no closing, but one of them may be the first key of an owner.
        let older = archived_keys_of(rows, &self.machine, ARCHIVED_KEYS_READ_MAX)?;
        let all = keys.iter().chain(older.iter().filter(|known| !known.key.state.is_disputed_or_withdrawn()));
        for known in all.filter(|known| known.key.kind.opens_volume()) {
            // A withheld key may be a stranger's, unless an import has dated it.
            if !self.withheld.contains(&known.key.id) || lookup::origin(rows, known.key.id)?.is_some() {
                dated.push((&known.key, made_at(rows, &known.key)?));
            }
        }
        dated.order_by_key(|(_, made)| *made);
        let listed: BTreeSet<KeyId> =
            self.system_volume.iter().flat_map(|system| &system.keys).copied().collect();
        // For each volume, the keys that were made at a change: when, and whether the last report lists them.
        let mut newer: BTreeMap<String, Vec<(Timestamp, bool)>> = BTreeMap::new();
        for (new, made) in &dated {
            if changes.iter().any(|(after, until)| after < made && made <= until) {
                newer.entry(new.volume.folded()).or_default().push((*made, listed.contains(&new.id)));
            }
        }
        // If some keys were not read, any volume may have got a new one at each change.
        let unread = if older.len() < ARCHIVED_KEYS_READ_MAX { &[][..] } else { changes };
        let skipped: BTreeSet<KeyId> = older.iter().map(|known| known.key.id).collect();
        let mut closings = BTreeMap::new();
        for (old, made) in dated.iter().filter(|(old, _)| !skipped.contains(&old.id)) {
            let newer = newer.get(&old.volume.folded()).map_or(&[][..], Vec::as_slice);
            let (newer, is_listed) =
                (&newer[newer.partition_point(|(at, _)| at <= made)..], listed.contains(&old.id));
            let next = newer.iter().find(|(_, is_listed_too)| !(is_listed && *is_listed_too));
            let possible = unread.iter().map(|(_, until)| until).filter(|until| made < *until);
            let at = next.map(|(at, _)| at).into_iter().chain(possible).min();
            closings.extend(at.map(|at| (old.id, *at)));
        }
        // A later row may show that the owner began earlier. The old time would then open the key to them.
        for closed in &mut self.closed_keys {
            closed.at = closings.remove(&closed.key_id).map_or(closed.at, |at| at.min(closed.at));
        }
        let new = closings.into_iter().map(|(key_id, at)| ClosedKey { key_id, at, by_import: true });
        self.closed_keys.extend(new);
        Ok(())
    }

    /// The periods in which the machine went to a user whom an import has dated. Each runs from the first time at which
    /// anybody else was seen to the first time at which that user was seen.
    fn changes_in_assignments(&self) -> Vec<OwnerChange> {
        let period = |new: &Assignment| {
            let others =
                self.assignments.iter().filter(|other| other.first < new.first && !other.is_undone());
            let others = others.filter(|other| other.user != new.user).map(|other| other.first);
            // For a user who got the machine back, `first` is the time of the return. So the statements are read too.
            let earlier = dated_users(&self.imports).filter(|(_, users)| !users.contains(&new.user));
            Some((others.chain(earlier.map(|(at, _)| at).filter(|at| *at < new.first)).min()?, new.first))
        };
        self.assignments.iter().filter(|own| own.starts_at_key_date()).filter_map(period).collect()
    }

    /// The further periods that only the statements show, because a list without dates has assigned the new user.
    pub(super) fn changes_only_in_statements(&self) -> Vec<OwnerChange> {
        let mut dated = Vec::from_iter(dated_users(&self.imports));
        dated.order_by_key(|(at, _)| *at);
        let (dates, mut changes) = (dated.chunk_by(|one, other| one.0 == other.0), Vec::new());
        for (before, after) in dates.clone().zip(dates.skip(1)) {
            let at = after[0].0;
            let is_new = |user: &UserName| before.iter().all(|(_, users)| !users.contains(user));
            if after.iter().flat_map(|(_, users)| *users).any(is_new)
                && !self.assignments.iter().any(|own| own.first == at && own.starts_at_key_date())
            {
                changes.push((dated[0].0, at));
            }
        }
        changes
    }

    /// The periods of both kinds.
    pub(crate) fn all_changes_of_owner(&self) -> Vec<OwnerChange> {
        [self.changes_in_assignments(), self.changes_only_in_statements()].concat()
    }

    /// Ends the assignments of the users who were last seen while the `old` disk was in use.
    fn end_old_disk(&mut self, reported: &ReportedUsers<'_>, old: Range<Timestamp>, now: Timestamp) {
        if Mutation::MissNewVolume.is_active() {
            return;
        }
        let is_of_old_disk = |own: &&Assignment| {
            let is_reported = own.source == AssignedBy::Device(reported.device) && reported.has(own);
            old.contains(&own.last) && !is_reported && self.may_end_assignment(reported.device, own)
        };
        let ended: Vec<Assignment> = self.current().filter(is_of_old_disk).cloned().collect();
        self.end(now, EndCause::NewVolume, |own| ended.contains(own));
        self.new_volume_at = self.new_volume_at.max(old.end);
    }

    pub(super) fn close(&mut self, key_id: KeyId, at: Timestamp) {
        self.add_closed_key(ClosedKey { key_id, at, by_import: false });
    }

    pub(super) fn add_closed_key(&mut self, new: ClosedKey) {
        match self.closed_keys.iter_mut().find(|old| old.key_id == new.key_id) {
            Some(old) => (old.at, old.by_import) = (old.at.min(new.at), old.by_import && new.by_import),
            None => self.closed_keys.push(new),
        }
    }

    /// If more than [`KEYS_PER_MACHINE_MAX`] keys are closed, forgets those that have left the machine or are archived.
    /// Later owners [still do not get](Self::holders_of_any) an archived key.
    pub(crate) fn bound_closed_keys<R: Rows>(&mut self, rows: &R) -> Result<(), StateError> {
        if self.closed_keys.len() > KEYS_PER_MACHINE_MAX {
            let index: Vec<MachineKey> =
                rows.rows(&MachineKey::prefix(&self.machine), None, KEYS_PER_MACHINE_MAX)?;
            let mut listed: BTreeSet<KeyId> = index.iter().map(|row| row.key_id).collect();
            self.closed_keys.retain(|closed| listed.remove(&closed.key_id));
        }
        Ok(())
    }
}

impl Rights {
    /// The periods in which imports show that the machine went to another user.
    pub(crate) fn changes_of_owner(&self) -> Vec<OwnerChange> {
        if self.is_by_name { self.changes_in_assignments() } else { self.all_changes_of_owner() }
    }

    /// Recomputes which keys the imports close, after a correction.
    pub(crate) fn recompute_closed_keys<R: Rows>(&mut self, rows: &R) -> Result<(), StateError> {
        let (was_closed, mut shown) = (self.closed_ids(), BTreeSet::new());
        self.closed_keys.retain(|closed| !closed.by_import);
        // A later row may have moved or hidden a change of owner. That change still keeps keys closed, but it closes no
        // key that a report has reopened.
        self.replayed(|so_far| shown.extend(so_far.all_changes_of_owner()));
        self.close_keys_at(rows, &Vec::from_iter(shown))?;
        self.closed_keys.retain(|closed| was_closed.contains(&closed.key_id));
        let changes = self.changes_of_owner();
        self.close_keys_at(rows, &changes)
    }
}
