//! Keeps the [access](crate::access) of a machine up to date as its keys and reports arrive.
//!
//! The machine's own record lists the people with a current assignment, and an index has all their names.

pub(super) mod approval;
pub(super) mod denials;
mod earlier;
pub(super) mod enrolment;
pub(super) mod invitations;
mod joiners;
pub(super) mod leavers;
pub(super) mod machine_change;
pub(super) mod people;
pub(super) mod policy;
pub(super) mod reveal;
pub(super) mod revocation;
pub(super) mod sign_in;
pub(super) mod sign_out;
pub(super) mod upgrade;

use std::collections::BTreeMap;

use super::ApplyContext;
use super::compliance::others;
use super::control::leave::is_importer;
use super::control::need;
use super::control::users::UsersBefore;
use super::keys::copies;
use crate::access::MachineAccess;
use crate::access::assignments::EndCause;
use crate::access::drives::{History, locked_in};
use crate::access::labels::NAMES_MAX;
use crate::access::names::{MachineName, reported_names};
use crate::access::releases;
use crate::access::rights::Rights;
use crate::access::sign_ins::{Call, Sighting};
use crate::access::usage::Usage;
use crate::keys::KeyRecord;
use crate::keys::rotation::keys_of;
use crate::legacy;
use crate::machines::reported::MachineReport;
use crate::machines::reported::record::credible_time;
use crate::machines::{MachineRecord, UserMachine};
use crate::reports::lookup;
use crate::state::features::FeatureLevel;
use crate::state::growth::AddedRow as _;
use crate::state::{Row, Rows, State, StateError};
use crate::values::ids::{DeviceId, MachineId, Role, Timestamp, UserName, VolumeId};
use crate::values::sealed::Fingerprint;

/// Most keys of a machine that are marked as shared; the oldest mark goes first. Every change of the machine reads them.
const SHARED_MAX: usize = 16;

/// The access of a machine while a command changes it. Open it before the command writes other rows of the machine,
/// because the access of a machine from an older release is derived from those rows.
pub(crate) struct AccessEdit {
    pub access: Rights,
    /// The caller, if it is a device that the cluster can tell from others.
    pub device: Option<DeviceId>,
    /// The report that is noted has come before, so it is no new sign-in.
    pub is_repeated: bool,
    /// The keys that the last noted report has left behind.
    pub history: Option<History>,
    /// Set while a change of users would be an importer's.
    pub users_before: Option<UsersBefore>,
    stored: (Option<MachineAccess>, Option<Usage>),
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
        let mut edit = match known {
            Some(machine) => Self::without_caller(context, machine)?,
            None => Self::with(Rights::none(context.state, id.clone())?, (None, None)),
        };
        edit.device = context.command.source.device();
        if let Some(device) = edit.device.filter(|device| !edit.access.note_caller(*device, context.at)) {
            let keys = known.map(|machine| keys_of(context.state, machine)).transpose()?.unwrap_or_default();
            edit.access.add_device(context.state, (device, context.by()), &keys, context.at)?;
        }
        if is_importer(context) {
            edit.users_before = UsersBefore::of(context, &edit.access)?;
        } else if !edit.access.usage.renames.guesses.is_empty()
            && let Ok(name) = context.by().name.parse::<MachineId>()
        {
            // A Mac calls under its serial number.
            edit.access.usage.renames.use_label(&name, None);
        }
        Ok(edit)
    }

    /// Audits what an importer has done to the users, or takes it back for want of a second person. Returns whether it stands.
    /// Leavers who have come back end first, whoever the caller is.
    pub fn settle_users<S: State>(&mut self, context: &mut ApplyContext<'_, S>) -> Result<bool, StateError> {
        let before = self.stored.0.as_ref().map_or(&[][..], |stored| &stored.assignments);
        self.access.end_returned_leavers(context.state, before, context.at)?;
        self.users_before.take().map_or(Ok(true), |before| before.settle(context, &mut self.access))
    }

    /// Opens the access of a machine without noting the caller as one of its devices.
    pub fn without_caller<S: State>(
        context: &ApplyContext<'_, S>,
        machine: &MachineRecord,
    ) -> Result<Self, StateError> {
        let stored =
            (lookup::access(context.state, &machine.id)?, Usage::read(context.state, &machine.id.row_key())?);
        Ok(Self::with(Rights::from_stored(context.state, stored.clone(), machine, context.at)?, stored))
    }

    fn with(access: Rights, stored: (Option<MachineAccess>, Option<Usage>)) -> Self {
        Self { access, device: None, is_repeated: false, history: None, users_before: None, stored }
    }

    /// Notes that the caller has sent the secret of `key`, which was stored before, for its drive `volume`.
    pub fn note_resent_key<S: State>(
        &mut self,
        context: &ApplyContext<'_, S>,
        machine: &MachineRecord,
        (key, volume): (&KeyRecord, &VolumeId),
    ) -> Result<(), StateError> {
        if !(is_importer(context) && self.access.waits_for_device(key))
            && self.access.is_new_proof(self.device, key.id)
        {
            self.access.note_resent_key(
                context.state,
                (self.device, volume),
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

    /// Notes the users that the caller has seen at the time `at`.
    pub fn note_users<S: State>(
        &mut self,
        context: &ApplyContext<'_, S>,
        users: &[UserName],
        at: Timestamp,
        call: Call<'_>,
    ) {
        let is_of_agent = context.by().role == Role::Agent;
        self.access.note_users(Sighting { device: self.device, users, at, call, is_of_agent }, context.at);
    }

    /// Notes the users, the name and the drives in the newest `report` of `machine`, which counts at the time `at`.
    pub fn reported<S: State>(
        &mut self,
        context: &ApplyContext<'_, S>,
        machine: Option<&MachineRecord>,
        (report, at): (&MachineReport, Timestamp),
    ) -> Result<(), StateError> {
        let new = MachineRecord::first_heard_of(self.access.machine.clone(), context.at);
        if self.access.is_by_name {
            return earlier::reported(self, context, machine.unwrap_or(&new), (report, at));
        }
        self.note_drives_and_users(context, machine.unwrap_or(&new), (report, at))?;
        self.access.reporter = Some((self.device, context.at));
        if self.access.is_authoritative(self.device) {
            self.access.note_name(&report.name);
        }
        Ok(())
    }

    /// Notes a `report` that is older than the stored one, by the clock of its sender.
    pub fn reported_late<S: State>(
        &mut self,
        context: &ApplyContext<'_, S>,
        machine: Option<&MachineRecord>,
        report: &MachineReport,
    ) -> Result<(), StateError> {
        if let Some(machine) = machine.filter(|_| self.is_repeated || self.is_live(context, report)) {
            return self.note_drives_and_users(context, machine, (report, report.at));
        }
        if credible_time(report.at, context.command.at) == report.at {
            self.note_users(context, &report.users, report.at, Call::LateReport);
        }
        Ok(())
    }

    /// Notes what the caller's newest `report` says, whether or not it becomes that of `machine`.
    pub fn note_drives_and_users<S: State>(
        &mut self,
        context: &ApplyContext<'_, S>,
        machine: &MachineRecord,
        (report, at): (&MachineReport, Timestamp),
    ) -> Result<(), StateError> {
        if !self.is_repeated {
            let seen = if self.is_live(context, report) { context.at } else { at };
            self.note_users(context, &report.users, seen, Call::Report(&locked_in(report)));
        }
        self.history =
            self.access.note_drives(context.state, (machine, self.device), (report, at), context.at)?;
        Ok(())
    }

    /// Our own agents send a report when they make it, so its users are there now, whatever the computer's clock says.
    fn is_live<S: State>(&self, context: &ApplyContext<'_, S>, report: &MachineReport) -> bool {
        !self.access.is_by_name && context.by().role == Role::Agent && report.is_from_own_agent()
    }

    /// Writes what has changed. The machine's record must be written by now.
    pub fn finish<S: State>(mut self, context: &mut ApplyContext<'_, S>) -> Result<(), StateError> {
        if self.access.is_by_name {
            earlier::reconsider_report(&mut self, context)?;
        }
        self.settle_users(context)?;
        let Self { mut access, stored: (stored, stored_usage), .. } = self;
        let id = access.machine.clone();
        if stored.is_none()
            && access.released == MachineAccess::none(id.clone())
            && access.usage.lost_users.is_empty()
            && access.usage.renames.is_empty()
        {
            return Ok(());
        }
        access.end_lapsed(context.state, context.at)?;
        if access.life.retirement().is_some() || id.is_stand_in() {
            access.end(context.at, EndCause::Retired, |_| true);
        }
        let unshared = unmark_unused_shared_keys(context, &mut access)?;
        access.bound_assignments();
        let listings = std::mem::take(&mut access.usage.listings);
        access.usage.listings = access.bounded(listings);
        let before = stored.as_ref().map_or(&[][..], |stored| &stored.assignments);
        need::keep_with_machine(context, &mut access, before)?;
        if !access.is_by_name {
            releases::note_former_users(context.state, &access.assignments, before)?;
        }
        access.bound_closed_keys(context.state)?;
        if access.names.len().max(access.claimed_names.len()) > NAMES_MAX {
            let in_use = reported_names(context.state, &id)?;
            for name in access.bound_names(&lookup::policy(context.state)?) {
                let row =
                    id.reported_name(&name, FeatureLevel::VERSION_0_2).filter(|row| !in_use.contains(row));
                row.iter().for_each(|row| context.state.delete::<MachineName>(&row.key()));
            }
        }
        let has_other_usage = access.usage != stored_usage.unwrap_or_else(|| Usage::none(id.clone()));
        if stored.as_ref() == Some(&access.released) && !has_other_usage {
            return Ok(());
        }
        // `known_or_new` may have stored this count for a new machine since the edit was opened.
        if stored.is_none() && !id.parts().1.is_empty() {
            access.earlier_namesakes =
                lookup::access(context.state, &id)?.map_or(0, |row| row.earlier_namesakes);
        }
        copy_users(context, &access)?;
        context.state.put(&access.released);
        others::follow_access(context, &access)?;
        if has_other_usage {
            access.usage.put(context.state, &id.row_key());
        }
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
    change: impl FnOnce(&mut Rights) -> T,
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
    change: impl FnOnce(&mut Rights),
) -> Result<(), StateError> {
    edit(context, &context.state.required(&id.row_key())?, change)
}

fn copy_users<S: State>(context: &mut ApplyContext<'_, S>, access: &Rights) -> Result<(), StateError> {
    let machine: MachineRecord = context.state.required(&access.machine.row_key())?;
    let before = indexed_users(context.state, &machine)?;
    let names = BTreeMap::from_iter(access.users().into_iter().map(|(user, _)| (user.folded(), user)));
    for (_, gone) in before.iter().filter(|(name, _)| !names.contains_key(*name)) {
        context.state.delete::<UserMachine>(&UserMachine::row_key(gone, &machine.id));
    }
    for (_, user) in names.into_iter().filter(|(name, _)| !before.contains_key(name)) {
        context.state.put_new(&UserMachine { user, machine: machine.id.clone() });
    }
    let (users, users_seen_at): (Vec<_>, Vec<_>) = access.people().into_iter().unzip();
    if (&machine.users, &machine.users_seen_at) != (&users, &users_seen_at) {
        context.state.put(&MachineRecord { users, users_seen_at, ..machine });
    }
    Ok(())
}

/// The names under which the index of users has `machine`, by their folded forms.
pub(crate) fn indexed_users<R: Rows>(
    rows: &R,
    machine: &MachineRecord,
) -> Result<BTreeMap<String, UserName>, StateError> {
    let stored = if legacy::RIGHTS_BY_NAME.holds(rows)? { None } else { lookup::access(rows, &machine.id)? };
    Ok(BTreeMap::from_iter(machine.user_names(stored.as_ref()).into_iter().map(|user| (user.folded(), user))))
}

/// The rights on a machine, known or not.
pub(crate) fn access_of<S: State>(
    context: &ApplyContext<'_, S>,
    id: &MachineId,
) -> Result<Rights, StateError> {
    match lookup::machine(context.state, id)? {
        Some(machine) => Rights::read(context.state, &machine, context.at),
        None => Rights::none(context.state, id.clone()),
    }
}
