//! Infers a computer's `Usage` row from what feature level 12 stored.
//!
//! The upgrade gives nobody a key that level 12 refused: a user who had expired by then stays expired, and a device
//! whose keys were withheld or that was not authoritative counts as a later installation. Nor does it take a key from
//! its user: an imported user expires no sooner than at level 12.

use strongroom_values::ids::{DeviceId, EnrolmentKeyId, KeyId, Timestamp, UserName};
use strongroom_values::key_state::KeyState;
use strongroom_values::order::Order as _;
use strongroom_values::tally::DAY_MS;

use strongroom_domain::access::credentials::enrolment::devices_of;
use strongroom_domain::access::records::assignments::{AssignedBy, Assignment, EndCause};
use strongroom_domain::access::records::imports::{FORGOTTEN, ImportStatement};
use strongroom_domain::access::records::usage::{Account, Installation, LockedKey, host_of};
use strongroom_domain::access::{
    Computer, DAYS_OF_USE, MachineAccess, SAME_REPORT_MS, SETTLED_DAYS, accounts_in, is_locked,
};
use strongroom_domain::keys;
use strongroom_domain::keys::rotation::keys_of;
use strongroom_domain::machines::lookup;
use strongroom_domain::machines::reported::VolumeReport;
use strongroom_domain::state::{Rows, RowsExt as _, StateError};

pub(super) fn infer_usage(
    computer: &mut Computer,
    rows: &dyn Rows,
    raised_at: Timestamp,
) -> Result<(), StateError> {
    let has_users_without_device =
        computer.assignments.iter().any(|assignment| assignment.source == AssignedBy::Device(None));
    let devices = computer.devices.iter().map(|device| Some(device.id));
    let devices = Vec::from_iter(has_users_without_device.then_some(None).into_iter().chain(devices));
    if devices.is_empty()
        && computer.assignments.iter().all(|assignment| assignment.ended_by_officer().is_none())
    {
        return Ok(());
    }
    let lapse_days = computer.lapse_days();
    end_expired(computer, lapse_days, raised_at);
    computer.usage.installations =
        devices.into_iter().map(|device| installation_of(computer, device, raised_at)).collect();
    computer.usage.observed_since = raised_at;
    infer_enrolments(computer, rows, raised_at)?;
    let Some(id) =
        computer.reporter.and_then(|(device, _)| device).filter(|id| computer.device(*id).is_some())
    else {
        return Ok(());
    };
    if !computer.is_authoritative(Some(id)) {
        return Ok(());
    }
    let report = lookup::compliance(rows, &computer.machine)?.map(|record| record.report);
    computer.usage.entry(Some(id)).name =
        report.as_ref().map(|report| host_of(&report.name)).unwrap_or_default();
    if computer.is_trusted(Some(id)) && !computer.has_withheld_keys(Some(id)) {
        infer_listed_keys(
            computer,
            rows,
            id,
            report.as_ref().map_or(&[], |report| &report.volumes),
            raised_at,
        )?;
    }
    Ok(())
}

/// Closes the keys of earlier owners that level 12 missed, because a list without dates was imported before them.
pub(super) fn infer_closed_keys(
    computer: &mut Computer,
    rows: &dyn Rows,
    raised_at: Timestamp,
) -> Result<(), StateError> {
    let changes = computer.changes_only_in_statements();
    let Some(last) = computer.imports.last().filter(|_| !changes.is_empty()) else { return Ok(()) };
    if last.at <= raised_at {
        let closed_before = computer.closed_keys.len();
        computer.close_keys_at(rows, &changes)?;
        let mut new = computer.closed_keys.split_off(closed_before);
        new.retain(|closed| computer.senders(closed.key_id).next().is_none());
        computer.closed_keys.extend(new);
    }
    Ok(())
}

/// Repairs an erasure made at level 12, which removed the users from the erased person's rows and from all earlier
/// rows. A row with an older key could then bring its owner back. This stores the newest of those rows again,
/// without a name, and ends the assignments of such owners. Returns whether it has stored a row.
pub(in crate::levels) fn infer_erased_row(
    computer: &mut Computer,
    rows: &dyn Rows,
    now: Timestamp,
) -> Result<bool, StateError> {
    let (placeholders, others): (Vec<_>, Vec<_>) =
        computer.imports.iter().partition(|row| row.import == FORGOTTEN);
    // The erasure kept two times. Only one that is the date of a key can outdate a row; a sign-in time cannot.
    let mut key_dates = Vec::from_iter(others.iter().filter_map(|row| row.made_at));
    let stored_keys = keys_of(rows, &rows.required(&computer.machine.row_key())?)?;
    for stored in stored_keys.iter().filter(|stored| stored.key.state != KeyState::Withdrawn) {
        key_dates.extend(keys::lookup::origin(rows, stored.key.id)?.map(|origin| origin.made_at));
    }
    let erased_dates = placeholders.iter().filter_map(|row| row.made_at).filter(|at| key_dates.contains(at));
    let replaced = computer.assignments.iter().filter(|old| old.is_dated() && !old.is_still_named);
    let newest = erased_dates.chain(replaced.map(|old| old.last)).max();
    let named = others.iter().filter(|row| !row.users.is_empty()).filter_map(|row| row.made_at);
    if placeholders.is_empty() || newest <= named.max() {
        return Ok(false);
    }
    let row = ImportStatement::without_users(FORGOTTEN, Timestamp(0), newest);
    computer.imports.retain(|old| *old != row);
    computer.imports.insert(0, ImportStatement { users: vec![UserName::forgotten()], ..row });
    computer.bound_statements();
    let replayed = computer.replayed(|_| ());
    computer.end(now, EndCause::NewerImport, |old| {
        old.is_dated() && Some(old.last) < newest && replayed.current().all(|new| new.user != old.user)
    });
    Ok(true)
}

/// At level 12, the users of a trusted device got every key that it listed, whoever had sent the key. So those keys
/// count as proved by it. The key of a drive that it reported as locked stays with the earlier users.
fn infer_listed_keys(
    computer: &mut Computer,
    rows: &dyn Rows,
    id: DeviceId,
    volumes: &[VolumeReport],
    raised_at: Timestamp,
) -> Result<(), StateError> {
    let is_from_other_device = |key: &KeyId| {
        !computer.withheld.contains(key)
            && !computer.has_proved(Some(id), *key)
            && computer.senders(*key).next().is_some()
    };
    let mut listed = computer.system_volume.clone().map(|system| system.keys).unwrap_or_default();
    listed.extend(volumes.iter().flat_map(|volume| volume.recovery_keys.iter().flatten()));
    listed.retain(is_from_other_device);
    // Leave out keys that are disputed or closed by an import, because a proof would lift those refusals.
    for key in std::mem::take(&mut listed) {
        let is_guessed = computer.closed_keys.iter().any(|closed| closed.key_id == key && closed.by_import);
        let is_disputed =
            keys::lookup::key(rows, key)?.is_some_and(|stored| stored.state == KeyState::Disputed);
        listed.extend((!is_guessed && !is_disputed).then_some(key));
    }
    for volume in volumes.iter().filter(|volume| is_locked(volume)) {
        let keys = listed.iter().filter(|key| volume.lists(**key));
        let locked =
            |key: &KeyId| LockedKey { key_id: *key, volume: volume.volume.clone(), since: raised_at };
        computer.usage.locked.extend(keys.map(locked));
    }
    listed.into_iter().for_each(|key| computer.note_proof(id, key, false));
    let came_at = computer.first_check_in_at(Some(id));
    let locked = Vec::from_iter(computer.usage.locked.iter().map(|key| key.volume.clone()));
    let mut accounts = std::mem::take(&mut computer.usage.entry(Some(id)).accounts);
    for account in &mut accounts {
        let mut of_account =
            computer.assignments.iter().filter(|assignment| account.names.contains(&assignment.user));
        if of_account.all(|assignment| assignment.is_undone() || assignment.rights_from >= came_at) {
            account.never_opened = Some(locked.clone());
        }
    }
    computer.usage.entry(Some(id)).accounts = accounts;
    Ok(())
}

/// Infers which devices are revoked, and which have a computer certificate. Level 12 kept only the newest enrolment
/// of a name, and revoked the earlier ones.
fn infer_enrolments(
    computer: &mut Computer,
    rows: &dyn Rows,
    raised_at: Timestamp,
) -> Result<(), StateError> {
    let mut enrolled = devices_of(rows, &computer.machine)?;
    enrolled.retain(|record| record.enrolled_at < raised_at);
    for device in computer.row.devices.iter().filter(|device| !device.is_fleet()) {
        let installation = computer.usage.entry(Some(device.id));
        match enrolled.iter().find(|record| record.id() == device.id) {
            Some(record) => {
                installation.is_revoked = record.is_revoked;
                installation.has_certificate =
                    record.enrolment_key == EnrolmentKeyId::NONE && !record.is_revoked;
            }
            None => {
                installation.is_revoked = enrolled.iter().any(|record| record.enrolled_at > device.first_seen)
            }
        }
    }
    Ok(())
}

fn installation_of(computer: &Computer, device: Option<DeviceId>, raised_at: Timestamp) -> Installation {
    let assignments = Vec::from_iter(
        computer.assignments.iter().filter(|assignment| assignment.source == AssignedBy::Device(device)),
    );
    let is_last_caller = computer.devices.last().is_some_and(|last| Some(last.id) == device);
    let heard_at = assignments
        .iter()
        .map(|assignment| assignment.last)
        .fold(computer.first_check_in_at(device), Timestamp::max);
    let was_held_back = !computer.is_authoritative(device) || computer.has_withheld_keys(device);
    let is_fleet = device.is_some_and(|id| computer.is_fleet(id));
    let mut installation = Installation {
        device,
        heard_at: if is_last_caller { raised_at } else { heard_at },
        began_at: (was_held_back && !is_fleet).then(|| computer.first_check_in_at(device)),
        accounts: accounts_of(assignments),
        ..Installation::default()
    };
    let is_settled = installation.days_of_use().len() >= SETTLED_DAYS;
    installation.settled_at = is_settled.then_some(Timestamp(0));
    installation.counts_days = computer.reporter.is_some();
    installation
}

/// Ends the assignments that had expired at level 12 by the time `at`. The user who was seen last never expired, and
/// neither did an officer's assignment. Anybody else expired `lapse_days` after they were last seen, but not before a
/// device had seen a later user.
fn end_expired(access: &mut MachineAccess, lapse_days: u32, at: Timestamp) {
    let all: Vec<_> = access.assignments.iter().map(|assignment| expiry_times(access, assignment)).collect();
    if all.iter().all(Option::is_none) {
        return;
    }
    let period = u64::from(lapse_days) * DAY_MS;
    for (assignment, times) in access.assignments.iter_mut().zip(all) {
        if let Some((last, next)) = times.filter(|(last, _)| last.0.saturating_add(period) < at.0) {
            assignment.end = Some((Timestamp(last.0 + period).max(next).min(at), EndCause::Lapsed));
        }
    }
}

/// When the user of `assignment` was last seen, and when a device first saw a later user. `None` if the assignment
/// cannot expire.
fn expiry_times(access: &MachineAccess, assignment: &Assignment) -> Option<(Timestamp, Timestamp)> {
    if assignment.end.is_some() || matches!(assignment.source, AssignedBy::Officer(_)) {
        return None;
    }
    let counts = |other: &&Assignment| matches!(other.source, AssignedBy::Device(device) if access.may_end_assignment(device, assignment));
    let reported = || access.assignments.iter().filter(counts);
    let same_user = reported().filter(|other| other.user == assignment.user);
    let last = same_user.map(|other| other.last).fold(assignment.last, Timestamp::max);
    let later = reported().filter(|other| other.last.0 > last.0.saturating_add(SAME_REPORT_MS));
    later.map(|other| (last, other.first)).min()
}

/// The accounts behind the assignments of one device. Each counts as signed in on every day from its first sign-in to
/// its last.
fn accounts_of(mut assignments: Vec<&Assignment>) -> Vec<Account> {
    assignments.retain(|assignment| assignment.end.is_none() || assignment.ended_by_officer().is_some());
    assignments.order_by_key(|assignment| assignment.last);
    let mut accounts: Vec<Account> = Vec::new();
    for report in assignments.chunk_by(|one, next| next.last.0 - one.last.0 <= SAME_REPORT_MS) {
        let users: Vec<UserName> = report.iter().map(|assignment| assignment.user.clone()).collect();
        let last = report[report.len() - 1].last;
        for names in accounts_in(&users) {
            let first = report
                .iter()
                .filter(|assignment| names.contains(&assignment.user))
                .map(|assignment| assignment.first)
                .min();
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
