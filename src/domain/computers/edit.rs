//! Changes a computer, and keeps the rows that follow from it in step: the [`MachineRecord`] lists the people with a
//! current assignment, and the [`UserMachine`] index has all of their names.

use std::collections::BTreeMap;

use strongroom_values::ids::{DeviceId, MachineId, Role, Timestamp, UserName, VolumeId};

use super::devices::drives::ObsoleteKeys;
use super::devices::{Sender, agent_record};
use super::keys::in_use;
use super::keys::shared::{self, unmark_unused_shared_keys};
use super::names::labels::NAMES_MAX;
use super::names::{MachineName, reported_names};
use super::need::keep;
use super::past::{self, Fact, Users};
use super::reported::MachineReport;
use super::users::guard::UsersBefore;
use super::{Computer, MachineRecord, UserMachine, lookup, shared_access};
use crate::callers::reason::EndCause;
use crate::context::Context;
use crate::import_log::is_importer;
use crate::keys::KeyRecord;
use crate::keys::rotation::keys_of;
use crate::policy;
use crate::state::{Row, Rows, RowsExt as _, StateError, StateExt as _};
use crate::ties::assignments::Assignment;

/// A computer's record while a command changes it.
pub(crate) struct AccessEdit {
    pub access: Computer,
    /// The caller, if it is a device that the cluster can distinguish from other devices.
    pub device: Option<DeviceId>,
    /// The report being processed was received before, so it does not count as a new sign-in.
    pub is_repeated: bool,
    /// The keys that the computer no longer has, according to the last processed report.
    pub history: Option<ObsoleteKeys>,
    /// The users before the edit. Set if the caller is an importer, whose changes are audited and may require approval.
    pub users_before: Option<UsersBefore>,
    stored: Option<Computer>,
}

impl AccessEdit {
    /// Begins an edit of the computer `id`. `existing` is `None` if the computer is new. If the caller is a device, it
    /// is recorded as a device of the computer.
    pub fn of(
        context: &Context<'_>,
        id: &MachineId,
        existing: Option<&MachineRecord>,
    ) -> Result<Self, StateError> {
        let mut edit = match existing {
            Some(machine) => Self::without_caller(context, machine)?,
            None => Self::new(id, None),
        };
        edit.device = context.source.device();
        if let Some(device) = edit.device.filter(|device| !edit.access.note_caller(*device, context.at)) {
            let keys =
                existing.map(|machine| keys_of(context.state, &machine.id)).transpose()?.unwrap_or_default();
            edit.access.add_device(context.state, (device, context.by()), &keys, context.at)?;
        }
        if is_importer(context) {
            edit.users_before = Some(UsersBefore::of(context, &edit.access)?);
        }
        Ok(edit)
    }

    /// Audits an importer's changes to the users, or reverts them if they lack a required approval. Returns whether the
    /// changes are kept.
    pub fn audit_or_revert_user_changes(&mut self, context: &mut Context<'_>) -> Result<bool, StateError> {
        self.users_before.take().map_or(Ok(true), |before| before.settle(context, &mut self.access))
    }

    /// Begins an edit without recording the caller as a device of the computer.
    pub fn without_caller(context: &Context<'_>, machine: &MachineRecord) -> Result<Self, StateError> {
        Ok(Self::new(&machine.id, lookup::access(context.state, &machine.id)?))
    }

    fn new(id: &MachineId, stored: Option<Computer>) -> Self {
        let access = stored.clone().unwrap_or_else(|| Computer::none(id.clone()));
        Self { access, device: None, is_repeated: false, history: None, users_before: None, stored }
    }

    /// Records that the caller has sent the secret of the already escrowed `key` for its drive `volume`.
    pub fn note_resent_key(
        &mut self,
        context: &Context<'_>,
        machine: &MachineRecord,
        (key, volume): (&KeyRecord, &VolumeId),
    ) -> Result<(), StateError> {
        if !(is_importer(context)
            && (self.access.waits_for_device(key)
                || (self.access.withheld.contains(&key.id) && in_use::awaits_move(context, key)?)))
            && self.access.is_new_proof(self.device, key.id)
        {
            self.access.note_resent_key(
                context.state,
                (self.device, volume),
                key,
                &keys_of(context.state, &machine.id)?,
            )?;
        }
        Ok(())
    }

    /// Whether the caller sent the computer's stored report.
    pub fn is_reporter(&self) -> bool {
        self.access.reporter.is_some_and(|(device, _)| device == self.device)
    }

    /// Records the users, the name and the drives in the newest `report` of `machine`. `at` is the report's effective
    /// time.
    pub fn reported(
        &mut self,
        context: &mut Context<'_>,
        machine: Option<&MachineRecord>,
        (report, at): (&MachineReport, Timestamp),
    ) -> Result<(), StateError> {
        let new = MachineRecord::first_heard_of(self.access.machine.clone(), context.at);
        self.note_drives_and_users(context, machine.unwrap_or(&new), (report, at))?;
        self.access.reporter = Some((self.device, context.at));
        if self.access.is_authoritative(self.device) {
            self.access.note_name(&report.name);
        }
        Ok(())
    }

    /// Processes a `report` that is older than the stored one according to the sender's clock.
    pub fn note_late_report(
        &mut self,
        context: &mut Context<'_>,
        machine: Option<&MachineRecord>,
        report: &MachineReport,
    ) -> Result<(), StateError> {
        if let Some(machine) = machine.filter(|_| self.is_repeated || self.is_fresh_report(context, report)) {
            return self.note_drives_and_users(context, machine, (report, report.at));
        }
        Ok(())
    }

    /// Records the drives and users in the caller's newest `report`, even if it does not become the report of
    /// `machine`.
    pub fn note_drives_and_users(
        &mut self,
        context: &mut Context<'_>,
        machine: &MachineRecord,
        (report, at): (&MachineReport, Timestamp),
    ) -> Result<(), StateError> {
        self.history =
            self.access.note_drives(context.state, (machine, self.device), (report, at), context.at)?;
        if !self.is_repeated {
            let seen_at = if self.is_fresh_report(context, report) { context.at } else { at };
            self.note_reported_users(context, report, seen_at.min(context.at))?;
        }
        Ok(())
    }

    /// Whether `report` describes the present, whatever the computer's clock says. Strongroom's agents send a report as
    /// soon as they create it, so its users are signed in now.
    fn is_fresh_report(&self, context: &Context<'_>, report: &MachineReport) -> bool {
        context.by().role == Role::Agent && report.is_from_own_agent()
    }

    /// Writes what has changed. The [`MachineRecord`] must already be stored.
    pub fn finish(mut self, context: &mut Context<'_>) -> Result<(), StateError> {
        self.audit_or_revert_user_changes(context)?;
        let Self { mut access, stored, .. } = self;
        let id = access.machine.clone();
        if stored.is_none() && access == Computer::none(id.clone()) {
            return Ok(());
        }
        if access.life.loss.is_some() {
            access.assignments.end_ties(context.at, EndCause::Lost);
        }
        if access.life.retirement().is_some() || id.is_stand_in() {
            access.assignments.end_ties(context.at, EndCause::Retired);
            access.assignments.end(context.at, EndCause::Retired, |_| true);
        }
        let unshared = unmark_unused_shared_keys(context, &mut access)?;
        access.assignments.bound();
        let listings = std::mem::take(&mut access.listings);
        access.listings = access.bounded_listings(listings);
        let before = stored.as_ref().map_or(&[][..], |stored| &stored.assignments);
        keep::keep_with_machine(context, &mut access, before)?;
        access.bound_closed_keys(context.state)?;
        if access.names.len().max(access.claimed_names.len()) > NAMES_MAX {
            let in_use = reported_names(context.state, &id)?;
            for name in access.bound_names(&*policy::in_force(context.state)?) {
                let row = MachineName::reported(&id, &name).filter(|row| !in_use.contains(row));
                row.iter().for_each(|row| context.state.delete::<MachineName>(&row.key()));
            }
        }
        access.sender = Sender::of(context.state, &access)?;
        if stored.as_ref() == Some(&access) {
            return Ok(());
        }
        // `existing_or_new` may have stored this count for a new computer since the edit began.
        if stored.is_none() && !id.parts().1.is_empty() {
            access.earlier_namesakes =
                lookup::access(context.state, &id)?.map_or(0, |row| row.earlier_namesakes);
        }
        update_user_list_and_index(context, &access)?;
        let before = stored.unwrap_or_else(|| Computer::none(id.clone()));
        past::note_access(context.state, (&before, &access), context.at)?;
        context.state.put(&access);
        agent_record::follow_access(context, &access)?;

        unshared.into_iter().try_for_each(|fingerprint| shared::update_shared_marks(context, fingerprint))
    }
}

/// Applies `change` to the record of an existing computer, and stores the result.
pub(crate) fn edit<T>(
    context: &mut Context<'_>,
    machine: &MachineRecord,
    change: impl FnOnce(&mut Computer) -> T,
) -> Result<T, StateError> {
    let mut edit = AccessEdit::without_caller(context, machine)?;
    let result = change(&mut edit.access);
    edit.finish(context)?;
    Ok(result)
}

/// Like [`edit`], given the id of the computer.
pub(crate) fn edit_id(
    context: &mut Context<'_>,
    id: &MachineId,
    change: impl FnOnce(&mut Computer),
) -> Result<(), StateError> {
    edit(context, &context.state.required(&id.row_key())?, change)
}

fn update_user_list_and_index(context: &mut Context<'_>, access: &Computer) -> Result<(), StateError> {
    let machine: MachineRecord = context.state.required(&access.machine.row_key())?;
    let before = indexed_users(context.state, &machine)?;
    let names = BTreeMap::from_iter(
        access.current().flat_map(Assignment::names).map(|user| (user.folded(), user.clone())),
    );
    let (users, users_seen_at): (Vec<_>, Vec<_>) = access.people().into_iter().unzip();
    // A change of the order alone, as with every sign-in, is not worth a row.
    let is_shown_alike =
        users.len() == machine.users.len() && users.iter().all(|user| machine.users.contains(user));
    if !(is_shown_alike && before.keys().eq(names.keys())) {
        let former = Users::of(&machine, shared_access(context.state, &machine.id)?.as_deref());
        past::note(context.state, &machine.id, Fact::Users(former), context.at)?;
    }
    for (_, gone) in before.iter().filter(|(name, _)| !names.contains_key(*name)) {
        context.state.delete::<UserMachine>(&UserMachine::row_key(gone, &machine.id));
    }
    for (_, user) in names.into_iter().filter(|(name, _)| !before.contains_key(name)) {
        context.state.put_new(&UserMachine { user, machine: machine.id.clone() });
    }
    if (&machine.users, &machine.users_seen_at) != (&users, &users_seen_at) {
        context.state.put(&MachineRecord { users, users_seen_at, ..machine });
    }
    Ok(())
}

/// The user names under which the [`UserMachine`] index lists `machine`, keyed by their case-folded forms.
pub(crate) fn indexed_users(
    rows: &dyn Rows,
    machine: &MachineRecord,
) -> Result<BTreeMap<String, UserName>, StateError> {
    let stored = shared_access(rows, &machine.id)?;
    Ok(BTreeMap::from_iter(
        machine.user_names(stored.as_deref()).into_iter().map(|user| (user.folded(), user)),
    ))
}
