//! The rules for rare events: restores, undone imports, reused names, and people with several names. `rules.rs` has their order.
//!
//! When in doubt, the user is refused, and the advanced help desk still gets the key. That can happen once Entra has listed a newer device
//! with the same name. For an old key, it can also happen after conflicting or undone imports, after an erasure, or once the computer has
//! had more imported rows than it remembers.

use super::case::Case;
use super::cause::Cause;
use crate::access::records::assignments::Assignment;
use crate::access::records::drives::is_data_drive;
use crate::access::records::lost_users::LostUser;

/// An importer escrowed a single key for `CORP\ada`. A later import named `ben@corp.example`, which was wrongly linked to Ada, so she
/// seemed to stay the user. Once the link is removed, her assignment counts as replaced by that import.
pub(super) fn link_removed(case: &Case<'_>) -> Option<Cause> {
    case.computer.replaced_without_link_at(&case.person.names, case.assignment).map(Cause::LinkRemoved)
}

/// PC-1 was renamed and another computer took its name, but a restore lost the rename. The record may now hold both computers, so a user
/// gets a key only if both were there before the rename. The same holds if an undo takes back an import that had joined two names.
pub(super) fn mixed_record(case: &Case<'_>) -> Option<Cause> {
    let (renames, key) = (&case.computer.usage.renames, case.key);
    let together_since =
        case.assignment.rights_from.max(key.record.escrowed_at).max(renames.joined_at.unwrap_or_default());
    let is_mixed = renames.in_doubt_since().is_some_and(|since| since < together_since || key.has_lost_undo)
        || case.computer.is_mixed_by_lost_undo;
    (is_mixed && !case.is_sent_by_their_device()).then_some(Cause::MixedRecord)
}

/// An officer moved a key to another computer, and a restore lost the move. The key is back under the wrong computer, and stays blocked
/// until an officer accepts or moves it.
pub(super) fn unreviewed_key(case: &Case<'_>) -> Option<Cause> {
    let is_unreviewed = case.computer.usage.renames.unreviewed.contains(&case.key.record.id);
    (is_unreviewed && !case.is_sent_by_their_device()).then_some(Cause::UnreviewedKey)
}

/// An officer has reviewed the keys of a record that held two computers. Ada was named before the review, perhaps for the other computer,
/// so somebody must name her again.
pub(super) fn not_assigned_since_review(case: &Case<'_>) -> Option<Cause> {
    (case.computer.must_be_named_again(case.assignment) && !case.is_sent_by_their_device())
        .then_some(Cause::NotAssignedSinceReview)
}

/// An officer removed `CORP\ada`. An import names `ada@corp.example`, and the two names are linked afterwards. She stays removed.
pub(super) fn ended_under_other_name(case: &Case<'_>) -> Option<Cause> {
    if !case.is_imported() {
        return None;
    }
    let (at, cause) = case.computer.block_under_other_name(&case.person.names, &case.assignment.user)?.end?;
    Some(Cause::EndedUnderOtherName(cause, at))
}

/// An import named the wrong user, an officer undid it, and a restore lost the undo. The user gets no key while the undo waits to be
/// repeated.
pub(super) fn assignment_undone_before_restore(case: &Case<'_>) -> Option<Cause> {
    let mut undone = case.computer.ended_by_lost_undo.iter();
    undone
        .find(|(assignment, _)| assignment == case.assignment)
        .map(|(_, at)| Cause::AssignmentUndoneBeforeRestore(*at))
}

/// An import named Ada, the PC was reinstalled for Ben, and a restore lost her assignment. The stale export is imported again. Although
/// her new assignment is younger than Ben's installation, she does not get its key.
pub(super) fn reinstalled_before_restore(case: &Case<'_>) -> Option<Cause> {
    let Case { computer, key, .. } = case;
    let names = case.person.names.current().chain([&case.assignment.user]).filter(|_| case.is_imported());
    let LostUser { since, later_device, .. } =
        *names.filter_map(|name| computer.lost_user(name)).min_by_key(|lost| lost.since)?;
    // If the earlier installation was lost too, only the salvage knows that this one is a later one.
    let mut authoritative =
        computer.devices.iter().filter(|device| computer.is_authoritative(Some(device.id)));
    let is_known_as_later = later_device.is_some()
        && authoritative.all(|device| Some(device.id) == later_device)
        && case.senders().map(|sender| sender.device).eq([later_device]);
    // After a restore, the first device may look like a later one. Only the dates of the keys are reliable.
    let reinstalled_at = key.reinstalled_at.filter(|at| since < *at && *at <= key.record.escrowed_at);
    let has_earlier_disk = case.senders().all(|sender| sender.began_at.is_some())
        && computer.keys.iter().any(|older| {
            let is_of_same_disk =
                case.senders().any(|sender| computer.has_proved(sender.device, older.record.id));
            older.record.kind.opens_volume() && !is_of_same_disk && Some(older.made_at()) < reinstalled_at
        });
    (is_known_as_later || has_earlier_disk).then_some(Cause::ReinstalledBeforeRestore)
}

/// PC-1 is renamed, a new computer takes its old name, and both check in under that name. An import that names Ada for PC-1 does not say
/// which one it means, so she gets the keys of neither.
pub(super) fn two_computers(case: &Case<'_>) -> Option<Cause> {
    case.is_of_uncovered_installation().then_some(Cause::TwoComputers)
}

/// A stranger's device escrowed a key under the name of Ada's PC, and an officer has rejected the device. Ada does not get that key.
pub(super) fn rejected_device(case: &Case<'_>) -> Option<Cause> {
    (case.is_withheld() && !case.computer.is_withheld_without_sender(case.key.record.id))
        .then_some(Cause::RejectedDevice)
}

/// A restore lost a key, and a salvage brought it back. It may be from a later owner's time, so it is withheld until a device or an import
/// sends it again, or an officer accepts it.
pub(super) fn salvaged_key(case: &Case<'_>) -> Option<Cause> {
    case.is_withheld().then_some(Cause::SalvagedKey)
}

/// A PC has had over a thousand keys, so the oldest are archived. Nothing marks those when the owner changes, so Ben gets one only if he
/// had the PC when it was made.
pub(super) fn archived_key(case: &Case<'_>) -> Option<Cause> {
    (case.key.is_archived && case.key.made_at < case.tenure.held_since).then_some(Cause::ArchivedKey)
}

/// A spreadsheet stored a key under PC-1. A later export shows that the key belongs to another computer of that name. The users of PC-1
/// do not get it, unless a device has sent it or an officer has decided otherwise.
pub(super) fn duplicate_name(case: &Case<'_>) -> Option<Cause> {
    let Case { computer, assignment, key, .. } = case;
    let other = key.past.namesake.as_ref()?;
    let source_ids = computer.former_ids.iter().filter(|id| id.is_source_id());
    let is_with_that_computer = key.record.machine == other.source || source_ids.eq([&other.source]);
    let is_of_other = other.since <= computer.first_assigned_at(&assignment.user)
        && !is_with_that_computer
        && !case.is_sent_by_a_device()
        && !assignment.source.is_officer()
        && !key.sources.is_vouched();
    is_of_other.then_some(Cause::DuplicateName)
}

/// An import filed a key under the wrong computer, an officer undid it, and a restore lost the undo. No user gets the key while the undo
/// waits to be repeated.
pub(super) fn key_undone_before_restore(case: &Case<'_>) -> Option<Cause> {
    case.key.is_placed_by_undone_imports.then_some(Cause::KeyUndoneBeforeRestore)
}

/// A PC was reinstalled in May. In June, an old export is imported that names Ada with a key from January. That row says nothing about
/// the new installation, so she does not get its key.
pub(super) fn import_predates_reinstall(case: &Case<'_>) -> Option<Cause> {
    let Case { assignment, key, .. } = case;
    (assignment.is_dated()
        && !is_data_drive(&key.record.volume)
        && Some(assignment.last) < key.reinstalled_at)
        .then_some(Cause::ImportPredatesReinstall)
}

/// MBAM named `CORP\ada`, and then the PC was reinstalled. A stale export of Entra now names her as `ada@corp.example`. A new spelling does
/// not make her a user of the later installation.
pub(super) fn reinstalled_under_other_name(case: &Case<'_>) -> Option<Cause> {
    let Case { computer, assignment, person, .. } = case;
    let theirs = computer
        .credible_assignments()
        .filter(|earlier| case.is_imported() && computer.belongs_to(&person.names, earlier));
    let first =
        theirs.min_by_key(|earlier| earlier.rights_from).filter(|first| first.user != assignment.user)?;
    let under_first_name = Assignment { user: first.user.clone(), ..(*assignment).clone() };
    Case { assignment: &under_first_name, ..*case }
        .is_of_uncovered_installation()
        .then_some(Cause::ReinstalledUnderOtherName)
}
