//! The rules that can refuse a key to a person, in the order in which they are checked.
//!
//! Each rule looks at one assignment of the person, and returns its own [`Cause`] if it objects. If none objects, the
//! person gets the key.
//!
//! The audit chain stores the reason that the first objection maps to.

use strongroom_values::key_state::KeyState;

use super::case::Case;
use super::cause::Cause;
use super::{imports, rare};
use crate::access::records::assignments::AssignedBy;
use crate::access::records::usage::Account;

/// Returns the cause of a refusal, or `None` to let the next rule look.
type Rule = fn(&Case<'_>) -> Option<Cause>;

/// A first reader can skip the rules in `rare`.
pub(super) const RULES: &[Rule] = &[
    // Is this person still a user of the computer?
    account_disabled,
    other_sid,
    assignment_ended,
    excluded_account,
    rare::link_removed,
    rare::mixed_record,
    rare::unreviewed_key,
    rare::not_assigned_since_review,
    rare::ended_under_other_name,
    rare::assignment_undone_before_restore,
    rare::reinstalled_before_restore,
    // Can this key go to a user who came when this person did?
    key_withdrawn,
    removable_drive,
    rotated_before_assignment,
    left_before_assignment,
    conflicting_key,
    locked_drive,
    // Is the key from the installation that the assignment is for? A key passes these rules if the person's own device has sent it,
    // or if an officer assigned the person after its device had checked in.
    other_installation,
    later_installation,
    rare::two_computers,
    unverified_device,
    rare::rejected_device,
    rare::salvaged_key,
    not_sent_by_their_device,
    // Does anything else show that the key is somebody else's?
    imported_removable_drive,
    rare::archived_key,
    owner_change_awaits_approval,
    rare::duplicate_name,
    rare::key_undone_before_restore,
    other_entra_device,
    rare::import_predates_reinstall,
    rare::reinstalled_under_other_name,
    wiped_disk,
];

/// Ada has left the company, and an import of people finds her account disabled. She gets no key of any computer.
fn account_disabled(case: &Case<'_>) -> Option<Cause> {
    let Case { computer, person, assignment, .. } = case;
    // The SID finds a leaver whose account was also renamed. If the SID is somebody else's, the next rule objects.
    let is_disabled = match computer.sid_of(assignment) {
        Some(sid) if person.names.lack_sid(sid) => false,
        Some(sid) => person.is_disabled || person.disabled_sids.contains(sid),
        None => person.is_disabled,
    };
    is_disabled.then_some(Cause::AccountDisabled)
}

/// A new employee gets the account name `CORP\ada`, which a leaver had. The laptop saw that name with the leaver's SID, so the new
/// employee does not inherit its keys.
fn other_sid(case: &Case<'_>) -> Option<Cause> {
    case.computer.is_of_other_sid(&case.person.names, case.assignment).then_some(Cause::OtherSid)
}

/// A technician signed in once on Ada's laptop, 45 days ago. His assignment has expired.
///
/// An assignment ends when an officer removes the user, a newer import names somebody else, its device is revoked, or the computer is
/// retired. It also expires by itself, which `computer/expiry.rs` works out when the computer is loaded. These are the default times:
///
/// | who | expires |
/// |---|---|
/// | the primary user, who has signed in on most of the last ten days of use | never, however long the computer is off |
/// | anybody else who has signed in | 30 days after their last sign-in |
/// | an imported user who has not signed in | once others have used the computer on three days, so never without an agent |
/// | the users of a replaced installation | 30 days after the reinstallation |
fn assignment_ended(case: &Case<'_>) -> Option<Cause> {
    case.assignment.end.map(|(at, cause)| Cause::AssignmentEnded(cause, at))
}

/// The policy lists `CORP\tech-*` under `users.never`. No sign-in or import gives `CORP\tech-1` a key. An officer's assignment does.
fn excluded_account(case: &Case<'_>) -> Option<Cause> {
    case.computer.is_excluded(&case.person.names, case.assignment).then_some(Cause::ExcludedAccount)
}

/// An import filed a key under the wrong computer, and an officer has withdrawn the key. No user gets it.
fn key_withdrawn(case: &Case<'_>) -> Option<Cause> {
    (case.key.record.state == KeyState::Withdrawn).then_some(Cause::KeyWithdrawn)
}

/// The agent on Ada's laptop escrowed the key of a USB drive. No user gets it, because the drive may be a colleague's.
fn removable_drive(case: &Case<'_>) -> Option<Cause> {
    case.key.record.volume.is_removable().then_some(Cause::RemovableDrive)
}

/// The laptop rotated its key in March, and Ben first signed in in April. He gets the new key, but not the old one.
fn rotated_before_assignment(case: &Case<'_>) -> Option<Cause> {
    // A key that was retired without a successor was never confirmed, and may still be in use.
    let rotated_at = case.key.history.replaced_by.and(case.key.history.retired_at);
    let is_earlier = rotated_at.is_some_and(|at| at <= case.tenure.assigned_at);
    is_earlier.then_some(Cause::RotatedBeforeAssignment)
}

/// Ada's disk was taken out of the PC, so the agent no longer reports its key. Ben gets the PC afterwards, and does not get that key.
///
/// Such a key is called *closed*. An import also closes a key if it lists that key with Ada, and a newer key of the drive with Ben.
/// An export that lists Ben with both keys is left to `wiped_disk`.
fn left_before_assignment(case: &Case<'_>) -> Option<Cause> {
    let Case { computer, key, .. } = case;
    let has_left = computer.closed_at(key.record.id).is_some_and(|at| at <= case.tenure.held_since);
    // An import can only infer that a key has left. If the person's own device has sent the key, the import is wrong.
    let is_refuted = case.is_sent_by_their_device() && computer.closed_by_import_at(key.record.id).is_some();
    (has_left && !is_refuted).then_some(Cause::LeftBeforeAssignment)
}

/// Two sources stored different secrets under one key ID, so the second one is disputed. It may be another computer's key, and goes
/// only to the users of the device that sent it.
fn conflicting_key(case: &Case<'_>) -> Option<Cause> {
    (case.key.record.state == KeyState::Disputed && !case.is_sent_by_their_device())
        .then_some(Cause::ConflictingKey)
}

/// Ada's data drive stayed in the PC when Ben got it, and has been locked ever since. Ben does not get its key.
fn locked_drive(case: &Case<'_>) -> Option<Cause> {
    let Case { computer, assignment, key, .. } = case;
    // `conflicting_key` has settled who gets a disputed key.
    if key.record.state == KeyState::Disputed {
        return None;
    }
    let lock = computer.usage.locked(key.record.id);
    let was_locked_before = lock.is_some_and(|lock| lock.since <= case.tenure.held_since);
    let has_opened = |account: &Account| {
        let mut never_opened = account.never_opened.iter().flatten();
        !never_opened
            .any(|drive| drive.is_same(&key.record.volume) || lock.is_some_and(|lock| lock.volume == *drive))
    };
    let is_locked = match assignment.source {
        AssignedBy::Device(_) => {
            was_locked_before || computer.account_of(assignment).is_some_and(|account| !has_opened(account))
        }
        AssignedBy::Import { .. } => was_locked_before,
        // An officer can give a drive back to its former primary user, for example after a reinstallation.
        AssignedBy::Officer(_) => {
            let mut owners =
                computer.senders(key.record.id).flat_map(|sender| computer.primary_users(sender.device));
            was_locked_before
                && !owners.any(|owner| owner.names.contains(&assignment.user) && has_opened(owner))
        }
    };
    is_locked.then_some(Cause::LockedDrive)
}

/// Ada's laptop is reinstalled for Ben. Her assignment comes from sign-ins on the old installation, so she does not get the new one's key.
///
/// Each installation enrols as a new *device*. A sign-in gives the keys that its own device has sent, and none of another device.
fn other_installation(case: &Case<'_>) -> Option<Cause> {
    let is_of_other_device =
        case.is_origin_in_question() && case.device().is_some() && case.is_sent_by_a_device();
    is_of_other_device.then_some(Cause::OtherInstallation)
}

/// An import names Ada for a PC. Later a new device escrows a key under that name, without sending the imported key. The PC may have been
/// reinstalled for somebody else, so Ada does not get the new key until she signs in there, or an officer assigns her.
fn later_installation(case: &Case<'_>) -> Option<Cause> {
    let is_later =
        case.is_of_uncovered_installation() && case.senders().any(|sender| case.is_installed_later(sender));
    is_later.then_some(Cause::LaterInstallation)
}

/// A device enrols under the name of a known PC with a shared enrolment key, and escrows a key. Then an import names Ada. The device may
/// be a stranger's, so its key is *withheld* from her until an officer accepts the device.
fn unverified_device(case: &Case<'_>) -> Option<Cause> {
    (case.is_withheld() && case.is_sent_by_a_device()).then_some(Cause::UnverifiedDevice)
}

/// A stranger enrols a device under the name of an imported PC, and signs in on it. His device has not sent the imported key, so he does
/// not get it. The real PC's agent does send that key.
///
/// A device that an officer has accepted need not send it, unless the key is from before that device's installation.
fn not_sent_by_their_device(case: &Case<'_>) -> Option<Cause> {
    let (computer, key, device) = (case.computer, case.key.record, case.device());
    if !case.is_origin_in_question() || device.is_none() {
        return None;
    }
    let installed_at = computer.usage.of(device).and_then(|installation| installation.began_at);
    let is_of_earlier_disk = key.kind.opens_volume() && installed_at > Some(key.escrowed_at);
    let need_not_send =
        computer.is_trusted(device) && !computer.has_withheld_keys(device) && !is_of_earlier_disk;
    (!need_not_send).then_some(Cause::NotSentByTheirDevice)
}

/// Entra lists a key of Ada's laptop with the drive type "removable". As with an agent's USB drive, no user gets it.
fn imported_removable_drive(case: &Case<'_>) -> Option<Cause> {
    let is_removable = case.key.record.volume.is_of_removable_type();
    is_removable.then_some(Cause::ImportedRemovableDrive)
}

/// With two-person control on, an import brings a new key and gives Ada's PC to Ben, but the change of owner awaits approval. Ada is still
/// the user. She does not get the new key, because it may be Ben's.
fn owner_change_awaits_approval(case: &Case<'_>) -> Option<Cause> {
    (imports::came_during_pending_owner_change(case) && !case.is_sent_by_their_device())
        .then_some(Cause::OwnerChangeAwaitsApproval)
}

/// Entra has two devices called PC-1: Ada's old installation, and Ben's new one. Their keys are stored under one computer, and each user
/// gets only those of their own Entra device.
fn other_entra_device(case: &Case<'_>) -> Option<Cause> {
    imports::is_of_other_entra_device(case.computer, case.assignment, case.key)
        .then_some(Cause::OtherEntraDevice)
}

/// An import brought Ada's key. The PC is wiped for Ben, and the next export has both the old and a newer key of the drive, with Ben as
/// the owner of both. Ben does not get the old key, because it may open a copy of Ada's disk.
fn wiped_disk(case: &Case<'_>) -> Option<Cause> {
    (case.is_imported() && imports::is_of_wiped_disk(case)).then_some(Cause::WipedDisk)
}
