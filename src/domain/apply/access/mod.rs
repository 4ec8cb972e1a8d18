//! Keeps the [access](crate::access) of a machine up to date as its keys and reports arrive.
//!
//! The users in the machine's own record are a copy of the current assignments, for lists and for the search by user.

pub(super) mod approval;
pub(super) mod computers;
pub(super) mod denials;
pub(super) mod enrolment;
pub(super) mod invitations;
pub(super) mod machine_change;
pub(super) mod people;
pub(super) mod policy;
pub(super) mod reveal;
pub(super) mod revocation;
pub(super) mod sign_in;
pub(super) mod sign_out;

use super::ApplyContext;
use super::keys::copies;
use crate::access::MachineAccess;
use crate::access::assignments::EndCause;
use crate::access::labels::NAMES_MAX;
use crate::access::names::{MachineName, reported_names};
use crate::keys::KeyRecord;
use crate::keys::rotation::keys_of;
use crate::legacy;
use crate::machines::reported::MachineReport;
use crate::machines::reported::record::in_order;
use crate::machines::{MachineRecord, UserMachine};
use crate::reports::lookup;
use crate::state::features::FeatureLevel;
use crate::state::{Row, State, StateError};
use crate::values::ids::{DeviceId, MachineId, Role, Timestamp};
use crate::values::sealed::Fingerprint;

/// Most keys of a machine that are marked as shared; the oldest mark goes first. Every change of the machine reads them.
const SHARED_MAX: usize = 16;

/// The access of a machine while a command changes it. Open it before the command writes other rows of the machine,
/// because the access of a machine from an older release is derived from those rows.
pub(crate) struct AccessEdit {
    pub access: MachineAccess,
    /// The caller, if it is a device that the cluster can tell from others.
    pub device: Option<DeviceId>,
    stored: Option<MachineAccess>,
}

impl AccessEdit {
    /// As [`AccessEdit::of`], for code that earlier feature levels share. `None` at a level without assignments.
    pub fn begin<S: State>(
        context: &ApplyContext<'_, S>,
        id: &MachineId,
        known: Option<&MachineRecord>,
    ) -> Result<Option<Self>, StateError> {
        if legacy::NO_ASSIGNMENTS.holds(context.state)? {
            return Ok(None);
        }
        Self::of(context, id, known).map(Some)
    }

    /// Opens the access of the machine `id`, whose record is `known` unless it is new. A calling device is noted there.
    pub fn of<S: State>(
        context: &ApplyContext<'_, S>,
        id: &MachineId,
        known: Option<&MachineRecord>,
    ) -> Result<Self, StateError> {
        let (stored, mut access) = match known {
            Some(machine) => {
                let stored = lookup::access(context.state, id)?;
                (stored.clone(), MachineAccess::from_stored(context.state, stored, machine, context.at)?)
            }
            None => (None, MachineAccess::none(id.clone())),
        };
        let device = context.command.source.device();
        if let Some(device) = device.filter(|device| !access.note_known_caller(*device)) {
            let keys = known.map(|machine| keys_of(context.state, machine)).transpose()?.unwrap_or_default();
            access.add_device(context.state, (device, context.by()), &keys, context.at)?;
        }
        Ok(Self { access, device, stored })
    }

    /// Opens the access of a machine without noting the caller as one of its devices.
    pub fn without_caller<S: State>(
        context: &ApplyContext<'_, S>,
        machine: &MachineRecord,
    ) -> Result<Self, StateError> {
        let stored = lookup::access(context.state, &machine.id)?;
        let access = MachineAccess::from_stored(context.state, stored.clone(), machine, context.at)?;
        Ok(Self { access, device: None, stored })
    }

    /// Notes that the caller has sent the secret of `key`, which was stored before.
    pub fn note_resent_key<S: State>(
        &mut self,
        context: &ApplyContext<'_, S>,
        machine: &MachineRecord,
        key: &KeyRecord,
    ) -> Result<(), StateError> {
        let is_import = self.device.is_none() && context.by().role == Role::Importer;
        if !(is_import && self.access.waits_for_device(key)) && self.access.is_new_proof(self.device, key.id)
        {
            self.access.note_resent_key(
                context.state,
                self.device,
                key,
                &keys_of(context.state, machine)?,
            )?;
        }
        Ok(())
    }

    /// Whether the stored report of the machine is the caller's.
    pub fn is_reporter(&self) -> bool {
        self.access.reporter.is_some_and(|(device, _)| device == self.device)
    }

    /// Notes the users, the name and the system volume in the newest `report` of `machine`, which counts at the time
    /// `at`.
    pub fn reported<S: State>(
        &mut self,
        context: &ApplyContext<'_, S>,
        machine: Option<&MachineRecord>,
        (report, at): (&MachineReport, Timestamp),
    ) -> Result<(), StateError> {
        let Self { access, device, .. } = self;
        access.note_omitted_users(*device, &report.users);
        in_order(&report.users, at)
            .for_each(|(user, seen)| access.note_user(*device, user, seen, context.at));
        access.reporter = Some((*device, context.at));
        if access.is_authoritative(*device) {
            access.release_keys_of(*device);
            access.note_name(&report.name);
            let new = MachineRecord::first_heard_of(access.machine.clone(), context.at);
            access.check_volume(
                context.state,
                (machine.unwrap_or(&new), *device),
                (report, at),
                context.at,
            )?;
        }
        Ok(())
    }

    /// Applies the stored report again if its sender has just become authoritative: the report may show a new disk.
    fn reconsider_report<S: State>(&mut self, context: &ApplyContext<'_, S>) -> Result<(), StateError> {
        let reporter = |access: &MachineAccess| {
            let device = access.device(access.reporter?.0?)?;
            Some((device.id, device.standing))
        };
        let (Some((id, was)), Some(now)) = (self.stored.as_ref().and_then(reporter), reporter(&self.access))
        else {
            return Ok(());
        };
        if now.0 == id
            && now.1 != was
            && self.access.is_authoritative(Some(id))
            && let Some(stored) = lookup::compliance(context.state, &self.access.machine)?
        {
            let machine = lookup::machine(context.state, &self.access.machine)?;
            self.device = Some(id);
            self.reported(context, machine.as_ref(), (&stored.report, stored.at))?;
        }
        Ok(())
    }

    /// Writes what has changed. The machine's record must be written by now.
    pub fn finish<S: State>(mut self, context: &mut ApplyContext<'_, S>) -> Result<(), StateError> {
        self.reconsider_report(context)?;
        let Self { mut access, stored, .. } = self;
        let id = access.machine.clone();
        if stored.is_none() && access == MachineAccess::none(id.clone()) {
            return Ok(());
        }
        access.end_lapsed(context.state, context.at)?;
        if access.life.retirement().is_some() || id.is_stand_in() {
            access.end(context.at, EndCause::Retired, |_| true);
        }
        let unshared = unmark_unused_shared_keys(context, &mut access)?;
        access.bound_assignments();
        access.bound_closed_keys(context.state)?;
        if access.names.len().max(access.claimed_names.len()) > NAMES_MAX {
            let in_use = reported_names(context.state, &id)?;
            for name in access.bound_names(&lookup::policy(context.state)?) {
                let row =
                    id.reported_name(&name, FeatureLevel::VERSION_0_2).filter(|row| !in_use.contains(row));
                row.iter().for_each(|row| context.state.delete::<MachineName>(&row.key()));
            }
        }
        if stored.as_ref() == Some(&access) {
            return Ok(());
        }
        // `known_or_new` may have stored this count for a new machine since the edit was opened.
        if stored.is_none() && !id.parts().1.is_empty() {
            access.earlier_namesakes =
                lookup::access(context.state, &id)?.map_or(0, |row| row.earlier_namesakes);
        }
        context.state.put(&access);
        copy_users(context, &access)?;
        unshared.into_iter().try_for_each(|fingerprint| copies::update_shared_marks(context, fingerprint))
    }
}

/// Unmarks the shared keys that are no longer in use on this machine, and returns their fingerprints.
fn unmark_unused_shared_keys<S: State>(
    context: &ApplyContext<'_, S>,
    access: &mut MachineAccess,
) -> Result<Vec<Fingerprint>, StateError> {
    let mut ended = Vec::new();
    access.shared.drain(..access.shared.len().saturating_sub(SHARED_MAX));
    for id in std::mem::take(&mut access.shared) {
        match lookup::key(context.state, id)? {
            Some(key) if copies::is_live(&key) && access.life.retirement().is_none() => {
                access.shared.push(id)
            }
            key => ended.extend(key.map(|key| key.fingerprint)),
        }
    }
    Ok(ended)
}

/// Changes the access of a known machine in one step.
pub(crate) fn edit<S: State, T>(
    context: &mut ApplyContext<'_, S>,
    machine: &MachineRecord,
    change: impl FnOnce(&mut MachineAccess) -> T,
) -> Result<T, StateError> {
    let mut edit = AccessEdit::without_caller(context, machine)?;
    let result = change(&mut edit.access);
    edit.finish(context)?;
    Ok(result)
}

/// As [`edit`], by the id of the machine.
pub(crate) fn edit_id<S: State>(
    context: &mut ApplyContext<'_, S>,
    id: &MachineId,
    change: impl FnOnce(&mut MachineAccess),
) -> Result<(), StateError> {
    edit(context, &context.state.required(&id.row_key())?, change)
}

fn copy_users<S: State>(context: &mut ApplyContext<'_, S>, access: &MachineAccess) -> Result<(), StateError> {
    let machine: MachineRecord = context.state.required(&access.machine.row_key())?;
    let (users, users_seen_at): (Vec<_>, Vec<_>) = access.users().into_iter().unzip();
    for gone in machine.users.iter().filter(|user| !users.contains(user)) {
        context.state.delete::<UserMachine>(&UserMachine::row_key(gone, &machine.id));
    }
    for new in users.iter().filter(|user| !machine.users.contains(user)) {
        context.state.put_new(&UserMachine { user: new.clone(), machine: machine.id.clone() });
    }
    if (&machine.users, &machine.users_seen_at) != (&users, &users_seen_at) {
        context.state.put(&MachineRecord { users, users_seen_at, ..machine });
    }
    Ok(())
}

/// The access of a machine, known or not.
pub(crate) fn access_of<S: State>(
    context: &ApplyContext<'_, S>,
    id: &MachineId,
) -> Result<MachineAccess, StateError> {
    match lookup::machine(context.state, id)? {
        Some(machine) => MachineAccess::read(context.state, &machine, context.at),
        None => Ok(MachineAccess::none(id.clone())),
    }
}
