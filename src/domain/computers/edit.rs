//! Changes the users, devices and names of a computer, and keeps what follows from them in step, such as its
//! [past].

use std::collections::BTreeSet;
use std::sync::Arc;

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
use super::{Access, Computer, change, lookup};
use crate::callers::reason::EndCause;
use crate::computers::keys_of;
use crate::context::Context;
use crate::import_log::is_importer;
use crate::keys::KeyRecord;
use crate::policy;
use crate::state::{Row, StateError, StateExt as _};

/// A copy of the [`Access`] of a computer, while a command changes it. The other parts of the row may change meanwhile.
pub(crate) struct AccessEdit {
    pub access: Access,
    /// The caller, if it is a device that the cluster can distinguish from other devices.
    pub device: Option<DeviceId>,
    /// The report being processed was received before, so it does not count as a new sign-in.
    pub is_repeated: bool,
    /// The keys that the computer no longer has, according to the last processed report.
    pub history: Option<ObsoleteKeys>,
    /// The users before the edit. Set if the caller is an importer, whose changes are audited and may require approval.
    pub users_before: Option<UsersBefore>,
    stored: Arc<Computer>,
}

impl AccessEdit {
    /// Begins an edit of the known computer `id`. If the caller is a device, it is recorded as a device of the computer.
    pub fn of(context: &Context<'_>, id: &MachineId) -> Result<Self, StateError> {
        let mut edit = Self::without_caller(context, id)?;
        edit.device = context.source.device();
        if let Some(device) = edit.device.filter(|device| !edit.access.note_caller(*device, context.at)) {
            let keys = keys_of(context.state, id)?;
            edit.access.add_device(context.state, (device, context.by()), &keys, context.at)?;
        }
        if is_importer(context) {
            edit.users_before = Some(UsersBefore::of(context, &edit.access)?);
        }
        Ok(edit)
    }

    /// Begins an edit without recording the caller as a device of the computer.
    pub fn without_caller(context: &Context<'_>, id: &MachineId) -> Result<Self, StateError> {
        let stored = lookup::required(context.state, id)?;
        let access = stored.access.clone();
        Ok(Self { access, device: None, is_repeated: false, history: None, users_before: None, stored })
    }

    /// Audits an importer's changes to the users, or reverts them if they lack a required approval. Returns whether the
    /// changes are kept.
    pub fn audit_or_revert_user_changes(&mut self, context: &mut Context<'_>) -> Result<bool, StateError> {
        self.users_before.take().map_or(Ok(true), |before| before.settle(context, &mut self.access))
    }

    /// Records that the caller has sent the secret of the already escrowed `key` for its drive `volume`.
    pub fn note_resent_key(
        &mut self,
        context: &Context<'_>,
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
                &keys_of(context.state, &self.stored.id)?,
            )?;
        }
        Ok(())
    }

    /// Whether the caller sent the computer's stored report.
    pub fn is_reporter(&self) -> bool {
        self.access.reporter.is_some_and(|(device, _)| device == self.device)
    }

    /// Records the users, the name and the drives in the newest `report`. `at` is the report's effective
    /// time.
    pub fn reported(
        &mut self,
        context: &mut Context<'_>,
        (report, at): (&MachineReport, Timestamp),
    ) -> Result<(), StateError> {
        self.note_drives_and_users(context, (report, at))?;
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
        report: &MachineReport,
    ) -> Result<(), StateError> {
        if self.is_repeated || self.is_fresh_report(context, report) {
            return self.note_drives_and_users(context, (report, report.at));
        }
        Ok(())
    }

    /// Records the drives and users in the caller's newest `report`, even if it does not become the report of
    /// the computer.
    pub fn note_drives_and_users(
        &mut self,
        context: &mut Context<'_>,
        (report, at): (&MachineReport, Timestamp),
    ) -> Result<(), StateError> {
        self.history = self.access.note_drives(context.state, self.device, (report, at), context.at)?;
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

    /// Writes what has changed.
    pub fn finish(mut self, context: &mut Context<'_>) -> Result<(), StateError> {
        self.audit_or_revert_user_changes(context)?;
        let Self { mut access, stored, .. } = self;
        let (id, before) = (&stored.id, &stored.access);
        if access.life.loss.is_some() {
            access.assignments.end_ties(context.at, EndCause::Lost);
        }
        if access.life.retirement().is_some() || id.is_stand_in() {
            access.assignments.end_ties(context.at, EndCause::Retired);
            access.assignments.end(context.at, EndCause::Retired, |_| true);
        }
        let unshared = unmark_unused_shared_keys(context, &mut access)?;
        access.assignments.bound();

        keep::keep_with_machine(context, &mut access, &before.assignments)?;
        access.bound_closed_keys(context.state)?;
        if access.names.len().max(access.claimed_names.len()) > NAMES_MAX {
            let in_use = reported_names(context.state, id)?;
            for name in access.bound_names(&*policy::in_force(context.state)?) {
                let row = MachineName::reported(id, &name).filter(|row| !in_use.contains(row));
                row.iter().for_each(|row| context.state.delete::<MachineName>(&row.key()));
            }
        }
        access.sender = Sender::of(context.state, &access)?;
        if access == *before {
            return Ok(());
        }
        note_former_users(context, &access)?;
        past::note_access(context.state, (before, &access), context.at)?;
        agent_record::follow_access(context, &access)?;
        change(context.state, id, |computer| computer.access = access)?;

        unshared.into_iter().try_for_each(|fingerprint| shared::update_shared_marks(context, fingerprint))
    }
}

/// Applies `change` to the [`Access`] of a known computer, and stores the result.
pub(crate) fn edit<T>(
    context: &mut Context<'_>,
    id: &MachineId,
    change: impl FnOnce(&mut Access) -> T,
) -> Result<T, StateError> {
    let mut edit = AccessEdit::without_caller(context, id)?;
    let result = change(&mut edit.access);
    edit.finish(context)?;
    Ok(result)
}

fn note_former_users(context: &mut Context<'_>, access: &Access) -> Result<(), StateError> {
    let (id, stored) = (&access.machine, lookup::required(context.state, &access.machine)?);
    let (former, present) = (Users::of(&stored.access), Users::of(access));
    let folded =
        |users: &Users| BTreeSet::from_iter(users.shown.iter().chain(&users.others).map(UserName::folded));
    // A change of the order alone, as with every sign-in, is not worth a row.
    let is_shown_alike = present.shown.len() == former.shown.len()
        && present.shown.iter().all(|user| former.shown.contains(user));
    if !(is_shown_alike && folded(&former) == folded(&present)) {
        past::note(context.state, id, Fact::Users(former), context.at)?;
    }
    Ok(())
}
