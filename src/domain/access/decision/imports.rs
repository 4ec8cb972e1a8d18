//! The details behind the rules for imported users. An export says little about the past: it often puts today's owner on every key, and
//! each source spells a person differently. These functions work out what the imports show all the same.

use std::collections::BTreeSet;
use std::ops::Range;

use strongroom_values::ids::{Role, Timestamp, VolumeId};
use strongroom_values::key_state::KeyState;

use super::case::{Case, Tenure};
use crate::access::computer::Computer;
use crate::access::computer::facts::{DatedKey, KeyFacts};
use crate::access::computer::listings::{Listings, applicable_facts};
use crate::access::records::assignments::{AssignedBy, Assignment, EndCause};
use crate::access::records::imports::{dated_users, in_effect};

/// Most uncertain facts about Entra's devices with which a user still gets a key. Each one doubles the work.
const UNCERTAIN_MAX: usize = 6;

/// Whether the key was stored before the person took the computer over from somebody else, and its drive has got a newer key since that
/// previous user came. The newest key of a drive is never affected.
///
/// The rows do not show whose the old key was, but the order in which the cluster learnt of keys and users does.
///
/// The new user still gets the old key if the first import already had both keys, or if the source gives the newer key no date, or does
/// not show that it belongs to the same drive. Nothing then distinguishes the old key from one that is still in use.
pub(super) fn is_of_wiped_disk(case: &Case<'_>) -> bool {
    let Case { computer, key, .. } = case;
    // An agent knows better which keys its disk has.
    let is_reported = computer.system_volume.iter().any(|system| system.keys.contains(&key.record.id));
    // The order of the rows in one file means nothing.
    let first_import = key.sources.claims.first().and_then(|claim| claim.import);
    let came_together =
        matches!(case.assignment.source, AssignedBy::Import { run, .. } if Some(run) == first_import);
    if is_reported || came_together || case.is_sent_by_a_device() {
        return false;
    }
    let Some(previous_user_since) = previous_user_since(case) else { return false };
    computer.keys.iter().any(|other| {
        let state = other.record.state;
        other.record.kind == key.record.kind
            && other.record.escrowed_at > previous_user_since
            && !(state == KeyState::Pending || state.is_disputed_or_withdrawn())
            && !computer.withheld.contains(&other.record.id)
            && may_be_same_drive(&key.record.volume, &other.record.volume)
            && is_made_after(other, key.source_date.unwrap_or(key.record.escrowed_at))
    })
}

/// When the first earlier user came, if the key was stored before the person came.
fn previous_user_since(case: &Case<'_>) -> Option<Timestamp> {
    let Case { computer, assignment, person, key, .. } = case;
    let (theirs, others): (Vec<_>, Vec<_>) = computer.credible_assignments().partition(|other| {
        let account = computer.account_of(other).map_or(&[][..], |account| &account.names);
        let has_their_name = other.user == assignment.user
            || computer.belongs_to(&person.names, other)
            || account.iter().any(|name| *name == assignment.user || person.names.contains(name));
        has_their_name && !computer.of_former_name_holders.contains(other)
    });
    let stored_at = key.record.escrowed_at;
    let since_key = theirs.iter().filter(|theirs| theirs.end.is_none_or(|(end, _)| end > stored_at));
    let came_at = since_key.map(|theirs| theirs.rights_from).min().filter(|at| *at > stored_at)?;
    others.iter().map(|other| other.rights_from).filter(|since| *since < came_at).min()
}

/// Sources name the system drive differently, and MBAM and Active Directory do not say which drive they mean. Two keys that have no
/// drive, or only the type of a data drive, may well be of two drives.
fn may_be_same_drive(old: &VolumeId, new: &VolumeId) -> bool {
    let is_system = |volume: &VolumeId| ["C:", "operatingsystemvolume"].contains(&volume.folded().as_str());
    if is_system(new) {
        return is_system(old) || (old.is_of_directory() && !old.is_of_data_type());
    }
    old.is_same(new) && !old.is_of_data_type() && old.folded() != VolumeId::UNKNOWN
}

/// Whether `key` was certainly made after `time`. The time of an import says nothing, because an old spreadsheet may be imported late.
fn is_made_after(key: &DatedKey, time: Timestamp) -> bool {
    match key.source_date {
        Some(made_at) => time < made_at,
        None => key.record.escrowed_by.role != Role::Importer && time < key.record.escrowed_at,
    }
}

/// Whether the key was imported while a change of owner awaited approval, and the person had the computer then.
pub(super) fn came_during_pending_owner_change(case: &Case<'_>) -> bool {
    let Case { computer, assignment, key, .. } = case;
    // All assignments of the person count, because a report or a replay of imports may have given them a new one.
    let had_computer_at = |at: Timestamp| {
        let mut theirs = computer.assignments.iter().filter(|other| other.user == assignment.user);
        let is_assigned_since = assignment.source.is_officer() && assignment.rights_from > at;
        !is_assigned_since
            && theirs.any(|theirs| {
                theirs.first.min(theirs.rights_from) <= at && theirs.end.is_none_or(|(end, _)| end >= at)
            })
    };
    // A key that was imported without a user during that wait may also belong to the new owner.
    let wait = computer
        .usage
        .waiting_ends
        .get(&assignment.user)
        .filter(|wait| key.past.is_imported_in(key.record, **wait));
    key.past.user_waits_since.into_iter().chain(wait.map(|wait| wait.since)).any(had_computer_at)
}

/// Whether the imports show that `key` belongs to another Entra device than the one of the user in `assignment`.
pub(crate) fn is_of_other_entra_device(
    computer: &Computer,
    assignment: &Assignment,
    key: &KeyFacts<'_>,
) -> bool {
    let Assignment { user, source, .. } = assignment;
    if computer.usage.listings.is_empty()
        || source.is_officer()
        || key.sources.is_vouched()
        // Agents know better who has signed in on the installation of their keys.
        || (!source.is_import() && computer.senders(key.record.id).next().is_some())
    {
        return false;
    }
    let joined = key.past.joined.as_ref();
    let since =
        joined.map_or(key.record.escrowed_at, |joined| joined.at).max(computer.first_assigned_at(user));
    let listings = applicable_facts(&computer.usage.listings, since, &key.undone_imports);
    let devices = applicable_facts(&key.past.devices, since, &key.undone_imports);
    let certainties = listings
        .iter()
        .map(|(_, is_certain)| is_certain)
        .chain(devices.iter().map(|(_, is_certain)| is_certain));
    let uncertain = certainties.filter(|is_certain| !**is_certain).count();
    // The key must be the user's whichever of the uncertain facts are true. Each bit of `combination` says that for one of them.
    uncertain > UNCERTAIN_MAX
        || (0..1 << uncertain).any(|combination| {
            let mut bits = (0..uncertain).map(|place| combination >> place & 1 == 1);
            let mut is_true = |is_certain: bool| is_certain || bits.next() == Some(true);
            let listings = listings.iter().filter(|(_, is_certain)| is_true(*is_certain));
            let listings = Listings(listings.map(|(listing, _)| *listing).collect());
            let mut devices_of_key = BTreeSet::from_iter(joined.and_then(|joined| joined.source.guid()));
            devices_of_key.extend(
                devices.iter().filter(|(_, is_certain)| is_true(*is_certain)).map(|(device, _)| *device),
            );
            listings.denies_key(assignment, &devices_of_key)
        })
}

/// Since when an imported user has had the computer.
///
/// One assignment may not say so: a list without dates starts it at the time of the import, and each other name of the person starts a
/// new one. So this follows the person's earlier assignments and dated rows back to the last sign of anybody else. The result is not
/// stored, because a link between two names may come late, or be wrong.
pub(super) fn tenure(case: &Case<'_>) -> Tenure {
    let Case { computer, assignment, person, key, mut tenure } = *case;
    // A joiner does not inherit the dates of the leaver whose name he got.
    if let Some(released_at) = person.released_at(&assignment.user).filter(|at| *at < assignment.rights_from)
    {
        tenure.held_since = tenure.held_since.max(released_at);
    }
    let closed_at = computer.closed_by_import_at(key.record.id);
    let has_other_name = computer
        .credible_assignments()
        .any(|earlier| earlier.user != assignment.user && person.names.have(earlier));
    if closed_at.is_none() && !has_other_name {
        return tenure;
    }
    let owners = Owners::of(case);
    if has_other_name {
        let others_until = owners.last_sign_of_others(assignment.first);
        for earlier in &owners.theirs {
            if others_until < Some(earlier.first) && owners.is_unbroken_since(earlier) {
                tenure.held_since = tenure.held_since.min(earlier.first);
                tenure.assigned_at = tenure.assigned_at.min(earlier.rights_from);
            }
        }
    }
    // Dates reopen only a key that an import has closed, because a source may put today's user on every key.
    if let Some(closed_at) = closed_at {
        let others_until = owners.last_sign_of_others(closed_at);
        let dates = || dated_users(&computer.imports).map(|(at, _)| at);
        let their_dates = dates().filter(|at| others_until < Some(*at) && *at >= computer.new_volume_at);
        tenure.held_since = their_dates.fold(tenure.held_since, Timestamp::min);
        // If their first key came late, the change of owner was earlier than the closing says.
        let starts_with_key = dates().any(|at| at == tenure.held_since);
        let from = if starts_with_key { tenure.held_since.min(key.made_at) } else { tenure.held_since };
        if has_other_owner_in(case, from..closed_at) {
            tenure.held_since = closed_at;
        }
    }
    tenure
}

/// Whether an import names only other people for a key that was made in `period`. It does not count if it also names them at the end of
/// the period, because it may only have put its user of today on every key.
fn has_other_owner_in(case: &Case<'_>, period: Range<Timestamp>) -> bool {
    let statements = in_effect(&case.computer.imports);
    let within = statements.iter().filter(|row| row.made_at.is_some_and(|at| period.contains(&at)));
    within.filter(|row| !row.users.is_empty()).any(|row| {
        statements.iter().filter(|other| other.import == row.import).all(|other| {
            let is_shared = other.made_at == row.made_at
                && other.users.iter().any(|user| case.person.names.contains(user));
            let is_still_owner = other.made_at == Some(period.end) && other.users == row.users;
            !is_shared && !is_still_owner
        })
    })
}

/// The past users of a computer, divided between one person and everybody else.
struct Owners<'a> {
    /// The person's assignments by importers that nothing but a newer import has ended.
    theirs: Vec<&'a Assignment>,
    /// All other assignments by importers, and those of other people.
    others: Vec<&'a Assignment>,
    /// The date of the newest row without the person, or the last release of one of the person's names.
    last_break: Option<Timestamp>,
}

impl<'a> Owners<'a> {
    fn of(case: &Case<'a>) -> Self {
        let (computer, names) = (case.computer, &case.person.names);
        let without_them = dated_users(&computer.imports)
            .filter(|(_, users)| !users.iter().any(|user| names.contains(user)));
        let releases = names.iter().filter_map(|name| case.person.released_at(name));
        let last_break = without_them.map(|(at, _)| at).chain(releases).max();
        let mut owners = Self { theirs: Vec::new(), others: Vec::new(), last_break };
        for assignment in computer.credible_assignments() {
            let is_imported = assignment.source.is_import();
            let is_replaced = matches!(assignment.end, Some((_, EndCause::NewerImport)));
            let account = computer.account_of(assignment).map_or(&[][..], |account| &account.names);
            if computer.belongs_to(names, assignment)
                && (is_replaced || (is_imported && assignment.end.is_none()))
            {
                owners.theirs.push(assignment);
                // The name may have been released after such an early end, without a record of it.
                let early_end =
                    assignment.end.map(|(at, _)| at).filter(|at| *at < computer.releases_recorded_since);
                owners.last_break = owners.last_break.max(early_end);
            } else if is_imported
                || !(names.have(assignment) || account.iter().any(|name| names.contains(name)))
            {
                owners.others.push(assignment);
            }
        }
        owners
    }

    /// The last sign of anybody else. Those who came after the time `until` count only with dated rows.
    fn last_sign_of_others(&self, until: Timestamp) -> Option<Timestamp> {
        // A list without dates may go on naming a former user.
        let seen_at = |other: &&Assignment| {
            if other.source.is_import() && !other.is_dated() { other.first } else { other.last }
        };
        self.others.iter().filter(|other| other.first <= until).map(seen_at).max().max(self.last_break)
    }

    /// Whether no import has named other users since `assignment` was made. An outdated row makes an assignment that ends as it begins.
    fn is_unbroken_since(&self, assignment: &Assignment) -> bool {
        let mut imported = self.others.iter().filter(|other| other.source.is_import());
        imported
            .all(|other| other.end.is_some_and(|(at, _)| at <= assignment.rights_from.max(other.rights_from)))
    }
}
