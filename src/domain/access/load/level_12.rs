//! What a row of level 12 tells of the use of its machine. It is inferred whenever the machine is read, until its first change
//! stores the result. So no right waits for a pass over the machines.
//!
//! It gives nobody a key that level 12 refused: whoever had lapsed by the upgrade stays so, and a device that had to wait counts
//! as a later installation. It takes no key from its user either: an imported user lapses no sooner than at level 12.

use crate::access::computer::Computer;
use crate::access::computer::level_12::SAME_REPORT_MS;
use crate::access::computer::primary_user::{DAYS_OF_USE, SETTLED_DAYS};
use crate::access::credentials::enrolment::devices_of;
use crate::access::records::assignments::{AssignedBy, Assignment, EndCause};
use crate::access::records::imports::{FORGOTTEN, ImportStatement};
use crate::access::records::usage::{Account, Installation, LockedKey, host_of};
use crate::access::updates::agent::drives::is_locked;
use crate::access::updates::agent::sign_ins::accounts_in;
use crate::keys::rotation::keys_of;
use crate::keys::{self, KeyState};
use crate::machines::lookup;
use crate::machines::reported::VolumeReport;
use crate::order::Order as _;
use crate::state::features::FeatureLevelRecord;
use crate::state::rows::ONLY_ROW;
use crate::state::{Rows, StateError};
use crate::values::ids::{DeviceId, EnrolmentKeyId, KeyId, Timestamp, UserName};
use crate::values::tally::DAY_MS;

impl Computer {
    pub(super) fn infer_usage<R: Rows>(&mut self, rows: &R) -> Result<(), StateError> {
        let has_users_by_hand = self.assignments.iter().any(|own| own.source == AssignedBy::Device(None));
        let devices = self.devices.iter().map(|known| Some(known.id));
        let devices = Vec::from_iter(has_users_by_hand.then_some(None).into_iter().chain(devices));
        if devices.is_empty() && self.assignments.iter().all(|own| own.ended_by_officer().is_none()) {
            return Ok(());
        }
        let FeatureLevelRecord { raised_at, .. } = rows.required(ONLY_ROW)?;
        self.released.end_lapsed_by_name(rows, raised_at)?;
        self.usage.installations =
            devices.into_iter().map(|device| self.installation_of(device, raised_at)).collect();
        self.usage.observed_since = raised_at;
        self.infer_enrolments(rows, raised_at)?;
        let Some(id) = self.reporter.and_then(|(device, _)| device).filter(|id| self.device(*id).is_some())
        else {
            return Ok(());
        };
        if !self.is_authoritative(Some(id)) {
            return Ok(());
        }
        let report = lookup::compliance(rows, &self.machine)?.map(|own| own.report);
        self.usage.entry(Some(id)).name = report.as_ref().map(|own| host_of(&own.name)).unwrap_or_default();
        if self.is_trusted(Some(id)) && !self.has_withheld_keys(Some(id)) {
            self.infer_listed_keys(rows, id, report.as_ref().map_or(&[], |own| &own.volumes), raised_at)?;
        }
        Ok(())
    }

    /// Closes the keys of earlier owners that level 12 has missed, because a list without dates came before them.
    pub(super) fn infer_closed_keys<R: Rows>(&mut self, rows: &R) -> Result<(), StateError> {
        let changes = self.changes_only_in_statements();
        let Some(last) = self.imports.last().filter(|_| !changes.is_empty()) else { return Ok(()) };
        if last.at <= rows.required::<FeatureLevelRecord>(ONLY_ROW)?.raised_at {
            let known = self.closed_keys.len();
            self.close_keys_at(rows, &changes)?;
            let mut new = self.closed_keys.split_off(known);
            new.retain(|closed| self.senders(closed.key_id).next().is_none());
            self.closed_keys.extend(new);
        }
        Ok(())
    }

    /// An erasure at level 12 took the users from the person's rows, and from all earlier ones. So the row of an older key could
    /// bring its owner back. This stores the newest of those rows again, without a name, and ends such owners. Returns whether
    /// it has stored a row.
    pub(crate) fn infer_erased_row<R: Rows>(&mut self, rows: &R, now: Timestamp) -> Result<bool, StateError> {
        let (signs, others): (Vec<_>, Vec<_>) = self.imports.iter().partition(|own| own.import == FORGOTTEN);
        // The erasure has kept two times. Only the date of a key outdates a row, and not the time of a sign-in.
        let mut of_keys = Vec::from_iter(others.iter().filter_map(|own| own.made_at));
        let all = keys_of(rows, &rows.required(&self.machine.row_key())?)?;
        for known in all.iter().filter(|known| known.key.state != KeyState::Withdrawn) {
            of_keys.extend(keys::lookup::origin(rows, known.key.id)?.map(|origin| origin.made_at));
        }
        let of_erased = signs.iter().filter_map(|own| own.made_at).filter(|at| of_keys.contains(at));
        let replaced = self.assignments.iter().filter(|own| own.is_dated() && !own.is_still_named);
        let newest = of_erased.chain(replaced.map(|own| own.last)).max();
        let named = others.iter().filter(|own| !own.users.is_empty()).filter_map(|own| own.made_at);
        if signs.is_empty() || newest <= named.max() {
            return Ok(false);
        }
        let row = ImportStatement::without_users(FORGOTTEN, Timestamp(0), newest);
        self.imports.retain(|own| *own != row);
        self.imports.insert(0, ImportStatement { users: vec![UserName::forgotten()], ..row });
        self.bound_statements();
        let replayed = self.replayed(|_| ());
        self.end(now, EndCause::NewerImport, |own| {
            own.is_dated() && Some(own.last) < newest && replayed.current().all(|new| new.user != own.user)
        });
        Ok(true)
    }

    /// The users of a trusted device had the keys that it lists, whoever had sent them. A drive that it has found locked stays
    /// with those who had the machine before it.
    fn infer_listed_keys<R: Rows>(
        &mut self,
        rows: &R,
        id: DeviceId,
        volumes: &[VolumeReport],
        raised_at: Timestamp,
    ) -> Result<(), StateError> {
        let is_anothers = |key: &KeyId| {
            !self.withheld.contains(key)
                && !self.has_proved(Some(id), *key)
                && self.senders(*key).next().is_some()
        };
        let mut listed = self.system_volume.clone().map(|system| system.keys).unwrap_or_default();
        listed.extend(volumes.iter().flat_map(|volume| volume.recovery_keys.iter().flatten()));
        listed.retain(is_anothers);
        // A proof would lift these two refusals.
        for key in std::mem::take(&mut listed) {
            let is_guessed = self.closed_keys.iter().any(|closed| closed.key_id == key && closed.by_import);
            let is_disputed =
                keys::lookup::key(rows, key)?.is_some_and(|own| own.state == KeyState::Disputed);
            listed.extend((!is_guessed && !is_disputed).then_some(key));
        }
        for volume in volumes.iter().filter(|volume| is_locked(volume)) {
            let keys = listed.iter().filter(|key| volume.lists(**key));
            let locked =
                |key: &KeyId| LockedKey { key_id: *key, volume: volume.volume.clone(), since: raised_at };
            self.usage.locked.extend(keys.map(locked));
        }
        listed.into_iter().for_each(|key| self.note_proof(id, key, false));
        let came_at = self.came_at(Some(id));
        let locked = Vec::from_iter(self.usage.locked.iter().map(|key| key.volume.clone()));
        let mut accounts = std::mem::take(&mut self.usage.entry(Some(id)).accounts);
        for account in &mut accounts {
            let mut own = self.assignments.iter().filter(|own| account.names.contains(&own.user));
            if own.all(|own| own.is_undone() || own.rights_from >= came_at) {
                account.never_opened = Some(locked.clone());
            }
        }
        self.usage.entry(Some(id)).accounts = accounts;
        Ok(())
    }

    /// Level 12 kept only the newest device of a name, and revoked those before it.
    fn infer_enrolments<R: Rows>(&mut self, rows: &R, raised_at: Timestamp) -> Result<(), StateError> {
        let mut enrolled = devices_of(rows, &self.machine)?;
        enrolled.retain(|own| own.enrolled_at < raised_at);
        for known in self.released.devices.iter().filter(|known| !known.is_fleet()) {
            let installation = self.usage.entry(Some(known.id));
            match enrolled.iter().find(|own| own.id() == known.id) {
                Some(own) => {
                    installation.is_revoked = own.is_revoked;
                    installation.has_certificate =
                        own.enrolment_key == EnrolmentKeyId::NONE && !own.is_revoked;
                }
                None => {
                    installation.is_revoked = enrolled.iter().any(|own| own.enrolled_at > known.first_seen)
                }
            }
        }
        Ok(())
    }

    fn installation_of(&self, device: Option<DeviceId>, raised_at: Timestamp) -> Installation {
        let own =
            Vec::from_iter(self.assignments.iter().filter(|own| own.source == AssignedBy::Device(device)));
        let is_last_caller = self.devices.last().is_some_and(|last| Some(last.id) == device);
        let heard_at = own.iter().map(|own| own.last).fold(self.came_at(device), Timestamp::max);
        let waits = !self.is_authoritative(device) || self.has_withheld_keys(device);
        let is_fleet = device.is_some_and(|id| self.is_fleet(id));
        let mut installation = Installation {
            device,
            heard_at: if is_last_caller { raised_at } else { heard_at },
            began_at: (waits && !is_fleet).then(|| self.came_at(device)),
            accounts: accounts_of(own),
            ..Installation::default()
        };
        let is_settled = installation.days_of_use().len() >= SETTLED_DAYS;
        installation.settled_at = is_settled.then_some(Timestamp(0));
        installation.counts_days = self.reporter.is_some();
        installation
    }
}

/// The accounts in the assignments of one device. Each counts as signed in on every day from its first to its last.
fn accounts_of(mut assignments: Vec<&Assignment>) -> Vec<Account> {
    assignments.retain(|own| own.end.is_none() || own.ended_by_officer().is_some());
    assignments.order_by_key(|own| own.last);
    let mut accounts: Vec<Account> = Vec::new();
    for report in assignments.chunk_by(|one, next| next.last.0 - one.last.0 <= SAME_REPORT_MS) {
        let users: Vec<UserName> = report.iter().map(|own| own.user.clone()).collect();
        let last = report[report.len() - 1].last;
        for names in accounts_in(&users) {
            let first = report.iter().filter(|own| names.contains(&own.user)).map(|own| own.first).min();
            let mut days =
                Vec::from_iter((first.unwrap_or(last).0 / DAY_MS..=last.0 / DAY_MS).rev().take(DAYS_OF_USE));
            days.reverse();
            accounts.retain(|earlier| !earlier.names.iter().any(|name| names.contains(name)));
            accounts.push(Account {
                names: names.to_vec(),
                last,
                days,
                never_opened: Some(Vec::new()),
                is_from_importer: false,
            });
        }
    }
    accounts
}
