//! Hands the messages of devices and imports to the [rule of ties](crate::ties), with the keys that each of them is about.

use strongroom_values::deposit::RowNotes;
use strongroom_values::ids::{KeyId, Role, Timestamp, UserName};
use strongroom_values::secrets::SecretKind;

use super::imported::SourceRow;
use crate::computers::devices::drives::{is_locked, volume_of};
use crate::computers::edit::AccessEdit;
use crate::computers::keys::batch::{self, BatchNotes};
use crate::computers::life::commands;
use crate::computers::reported::MachineReport;
use crate::computers::{lookup, recent_keys_of};
use crate::context::Context;
use crate::import_log::{self, log};
use crate::keys::KeyRecord;
use crate::keys::sources::UNRECORDED;
use crate::policy::PreparedUserRules;
use crate::state::StateError;
use crate::ties::account::Account;
use crate::ties::drives::DriveKey;
use crate::ties::{SIGN_IN_DAYS, SignIn};

impl AccessEdit {
    /// The users in the caller's `report` were signed in at the time `at`.
    pub fn note_reported_users(
        &mut self,
        context: &mut Context<'_>,
        report: &MachineReport,
        at: Timestamp,
    ) -> Result<(), StateError> {
        if report.users.is_empty() {
            return Ok(());
        }
        let (is_agent, mut keys) = (context.by().role == Role::Agent, Vec::new());
        for key in recent_keys_of(context.state, &self.access.machine)?.into_iter().map(|stored| stored.key) {
            // Anybody can list a key's ID, so a device must have sent its secret too.
            let is_own = match self.device {
                Some(_) => self.access.has_proved(self.device, key.id) && self.has_drive_of(key.id),
                None => !self.access.withheld.contains(&key.id) && !key.state.is_disputed_or_withdrawn(),
            };
            let is_reported = match volume_of(report, &key) {
                Some(volume) if volume.lists(key.id) => !is_locked(volume),
                Some(volume) => is_agent && !is_locked(volume) && self.is_newest(context, key.id)?,
                // A TPM's owner password is on no volume.
                None => is_agent && !key.kind.opens_volume() && self.is_newest(context, key.id)?,
            };
            keys.extend((is_own && is_reported).then_some((key.id, key.escrowed_at)));
        }
        self.sign_in(context, &report.users, (&keys, at), SIGN_IN_DAYS)
    }

    /// The computer itself has escrowed `key`, and named `users` with it.
    pub fn note_users_of_key(
        &mut self,
        context: &mut Context<'_>,
        users: &[UserName],
        key: &KeyRecord,
    ) -> Result<(), StateError> {
        let keys = Vec::from_iter(self.has_drive_of(key.id).then_some((key.id, key.escrowed_at)));
        let days_needed = if key.kind == SecretKind::FilevaultRecovery { 1 } else { SIGN_IN_DAYS };
        self.sign_in(context, users, (&keys, context.at), days_needed)
    }

    /// Whether the caller has shown that it has the drive by sending the secret of `key`. Whoever has been shown a secret can send
    /// it, and would get the keys that follow it.
    fn has_drive_of(&self, key: KeyId) -> bool {
        !self.access.sent_after_reveal(self.device, key) || self.access.is_authoritative(self.device)
    }

    fn sign_in(
        &mut self,
        context: &mut Context<'_>,
        users: &[UserName],
        (keys, at): (&[(KeyId, Timestamp)], Timestamp),
        days_needed: usize,
    ) -> Result<(), StateError> {
        if self.access.is_rejected(self.device) {
            return Ok(());
        }
        let is_authoritative = self.access.is_authoritative(self.device)
            && !self.device.is_some_and(|id| self.access.has_other_device(id));
        let mut accounts = Account::all_in(context.state, users)?;
        accounts.retain(|account| !account.is_excluded);
        for account in &mut accounts {
            account.visit(context.state, &self.access.machine, at)?;
        }
        let (device, lapse_days) = (self.device, PreparedUserRules::in_force(context.state)?.lapse_days);
        let mut absent_keys = Vec::new();
        if self.access.current().any(|own| own.is_resting) {
            let all = DriveKey::all_of(context.state, &self.access.machine)?.into_iter();
            absent_keys.extend(all.filter(|key| key.is_of_data_drive).map(|key| key.id));
            absent_keys.retain(|id| keys.iter().all(|(key, _)| key != id));
        }
        let known = self.access.devices.iter().filter(|known| Some(known.id) == device);
        let sent_keys = known.flat_map(|known| &known.proved).copied().filter(|key| self.has_drive_of(*key));
        let sign_in = SignIn {
            device,
            is_authoritative,
            sent_keys: &Vec::from_iter(sent_keys),
            accounts: &accounts,
            keys,
            absent_keys: &absent_keys,
            at,
            days_needed,
            lapse_days,
        };
        self.access.assignments.sign_in(&sign_in, context.at);
        Ok(())
    }

    fn is_newest(&self, context: &Context<'_>, key: KeyId) -> Result<bool, StateError> {
        let keys = DriveKey::all_of(context.state, &self.access.machine)?;
        Ok(keys
            .iter()
            .find(|own| own.id == key)
            .is_some_and(|own| !keys.iter().any(|other| own.is_outdated_by(other))))
    }

    /// Applies a row of an import.
    pub fn note_imported_row(
        &mut self,
        context: &mut Context<'_>,
        row: &SourceRow<'_>,
    ) -> Result<(), StateError> {
        let has_new_key = self.access.note_key_of_row(row);
        let has_no_users = row.users.is_empty() && self.access.current().next().is_none();
        if has_no_users || self.access.life.retirement().is_some() {
            return Ok(());
        }
        let keys = self.keys_for_row(context, row)?;
        self.access.apply_row(context.state, (row, has_new_key), &keys, context.at)
    }

    /// The keys of the computer's drives; none for a row that has only a name and users.
    fn keys_for_row(
        &self,
        context: &mut Context<'_>,
        row: &SourceRow<'_>,
    ) -> Result<Vec<DriveKey>, StateError> {
        if row.key.is_none() && row.object.is_none() {
            return Ok(Vec::new());
        }
        context.notes_mut::<BatchNotes>().changed_keys.extend(row.key);
        let mut keys = batch::drive_keys(context, &self.access.machine)?;
        // A new key does not know its import yet, and would count as newer than the earlier rows of its file.
        if let Some(new) =
            keys.iter_mut().find(|own| row.is_new_key && row.key == Some(own.id) && own.made_at.is_none())
        {
            new.date(import_log::log(context)?.map_or(new.age, |log| log.began_at));
        }
        Ok(keys)
    }
}

/// Applies what a row says about its computer, whose record must already be written. `key` is the row's key, and whether it is
/// new. Returns false if the change of users was left out because it waits for approval.
pub(crate) fn apply_row(
    context: &mut Context<'_>,
    edit: &mut AccessEdit,
    (users, notes): (&[UserName], RowNotes),
    key: Option<(KeyId, bool)>,
) -> Result<bool, StateError> {
    if let Some(log) = log(context)? {
        let first_seen =
            lookup::machine(context.state, &edit.access.machine)?.map(|machine| machine.first_seen);
        // A record that has been retired may come from imports that are all undone.
        let is_older =
            first_seen.is_some_and(|at| at < log.began_at) && edit.access.life.retirements.is_empty();
        if edit.access.imports.0.is_empty() && is_older {
            edit.access.imports.add(UNRECORDED);
        }
        edit.access.imports.add(log.id);
        let mut is_retired = notes.is_retired;
        if let Some(object) = notes.object {
            edit.access.note_object(object, notes, log.id, context.at);
            if is_retired == Some(true) && !edit.access.may_retire(context.state, object)? {
                is_retired = None;
            }
        }
        commands::note_source(context, edit, is_retired)?;
    }
    let row = SourceRow {
        import: import_log::current(context).unwrap_or(context.request),
        overrules: notes.overrules,
        only_proposes: notes.only_proposes,
        users: &edit.access.users_who_count(context.state, users, notes.overrules)?,
        // An object's next key would be tied to the user who waits for it.
        object: notes.object.filter(|_| !notes.only_proposes),
        key: key.map(|(key, _)| key),
        is_new_key: key.is_some_and(|(_, is_new)| is_new),
    };
    edit.note_imported_row(context, &row)?;
    let is_kept = edit.audit_or_revert_user_changes(context)?;
    // An object contests ties even while its own users wait for approval.
    if notes.object.is_some() {
        edit.access.drop_contested_ties(context.state)?;
    }
    Ok(is_kept)
}
