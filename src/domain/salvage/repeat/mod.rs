//! Applies [lost changes](super), each through the code of the command that originally made it.

mod accounts;
mod assignments;
mod devices;
mod machines;
mod people;
mod policy;

use strongroom_values::ids::{Invalid, is_plain};
use strongroom_values::refusal::Refusal;

use self::accounts::{DisabledAccount, end_certificates};
use super::keys::{self, SalvageOutcome};
use super::{CHANGE_MAX_BYTES, CHANGES_PER_ENTRY_MAX, Change, Cost, HANDED_OVER_MAX, HandedOver, LostChange};
use crate::approvals::switch::{self, Control};
use crate::audit::decisions::Subject;
use crate::backups::BackupEvent;
use crate::callers::Operation;
use crate::cluster::recipients::OfflineRecipients;
use crate::computers::keys::in_use;
use crate::context::{ApplyError, Context, check_count};
use crate::import_log::ImportLog;
use crate::import_log::undos::note_lost_undo;
use crate::imports::undo;
use crate::people::departures::freed_after;
use crate::people::leavers::FormerHolder;
use crate::policy::document::POLICY_MAX_BYTES;
use crate::reveals::approval;
use crate::reveals::journal::reconcile;
use crate::revocation::ListRecord;
use crate::state::keyed::KeyedRow as _;
use crate::state::rows::ONLY_ROW;
use crate::state::{Rows, RowsExt as _, StateError};
use crate::ties::TieEvent;
use crate::{approvals, audit, trail};

/// Applies `changes`. The outcome is [`SalvageOutcome::Differs`] for a change that a person must still repeat.
pub(crate) fn apply(
    context: &mut Context<'_>,
    changes: &[LostChange],
    is_handed_over: bool,
) -> Result<Vec<SalvageOutcome>, ApplyError> {
    context.check_role(Operation::Salvage, "bring back lost changes")?;
    check_count("changes", changes.len(), CHANGES_PER_ENTRY_MAX)?;
    let mut outcomes = Vec::with_capacity(changes.len());
    let mut resumed = 0;
    for lost in changes {
        if let Change::TiesHeld { user, keys } = &lost.change {
            // An old node may be stolen, so only an operator's salvage resumes ties.
            let is_resumed = !is_handed_over && assignments::resume(context, (user, keys), lost.at)?;
            resumed += u64::from(is_resumed);
            outcomes.push(if is_resumed { SalvageOutcome::Kept } else { SalvageOutcome::KnownBefore });
            continue;
        }
        let mut renamed = machines::under_new_id(context, lost)?;
        // Decisions from before the rename are stored under the old ID.
        if let Some(old) = lost.change.machine()
            && renamed.is_some()
            && machines::find_machine(context, old)?.is_none()
            && is_overruled(context, lost)?
        {
            renamed = None;
        }
        let outcome = apply_one(context, renamed.as_ref().unwrap_or(lost), is_handed_over);
        outcomes.push(outcome.or_else(|error| error.into_refusal().map(SalvageOutcome::Refused))?);
    }
    if resumed > 0 {
        context.audit(TieEvent::TiesResumed { users: Some(resumed) });
    }
    Ok(outcomes)
}

pub(super) fn beyond_quota() -> Refusal {
    Refusal::Denied(
        "a node from before the restore cannot send this change by itself. Stop that node, and run \
         `strongroom salvage` on its data directory"
            .to_owned(),
    )
}

fn apply_one(
    context: &mut Context<'_>,
    lost: &LostChange,
    is_handed_over: bool,
) -> Result<SalvageOutcome, ApplyError> {
    let change = &lost.change;
    if is_in_trail(context.state, lost)? {
        return Ok(SalvageOutcome::KnownBefore);
    }
    let is_stored = match change {
        Change::ImportUndone { .. } => !needs_follow_up(context, lost)?,
        Change::KeyGuarded { key_id, fingerprint, .. } => {
            keys::missing(context.state, *key_id, fingerprint, None)?.is_none()
        }
        Change::CertificatesEnded { digest } => {
            !FormerHolder { until: lost.at }.is_news(context.state, *digest)?
        }
        _ => false,
    };
    if is_stored || is_overruled(context, lost)? {
        return Ok(SalvageOutcome::KnownBefore);
    }
    let is_policy = matches!(change, Change::PolicySet { .. } | Change::CompliancePolicySet { .. });
    let max = CHANGE_MAX_BYTES + if is_policy { POLICY_MAX_BYTES } else { 0 };
    if lost.to_bytes().len() > max || !is_plain(&change.to_string()) {
        let problem = "This change from the old data is too large or has unprintable names, so it was not recovered. Make \
                       the change again by hand.";
        return Err(Invalid::new("change", problem).into());
    }
    if is_handed_over && is_forbidden_for_old_node(context, lost)? {
        return Err(beyond_quota().into());
    }
    if Subject::Change(&lost.to_bytes()).decided_at(context.state)?.is_some() {
        return Ok(if needs_follow_up(context, lost)? {
            SalvageOutcome::Differs
        } else {
            SalvageOutcome::KnownBefore
        });
    }
    let quota = match is_handed_over {
        true => {
            Some(HandedOver::current(context.state)?.with(cost(context, change)?).ok_or_else(beyond_quota)?)
        }
        false => None,
    };
    let records = context.heads.audit.sequence;
    let has_changed = reapply(context, lost)? || context.heads.audit.sequence > records;
    let is_unfinished = needs_follow_up(context, lost)?;
    if !has_changed && !is_unfinished {
        return Ok(SalvageOutcome::KnownBefore);
    }
    quota.into_iter().for_each(|quota| quota.put(context.state, ONLY_ROW));
    // A reveal has its own audit record with all of this, and its journal entry already prevents duplicates.
    if !matches!(change, Change::Reveal(_)) {
        Subject::Change(&lost.to_bytes()).decide(context.state, context.at);
        context.audit(BackupEvent::ChangeSalvaged {
            kind: change.kind().to_owned(),
            about: change.to_string(),
            machine: change.machine().cloned(),
            made_at: lost.at.min(context.at),
            made_by: lost.by.clone(),
            to_do: is_unfinished.then(|| change.advice()),
        });
    }
    Ok(if is_unfinished { SalvageOutcome::Differs } else { SalvageOutcome::Kept })
}

/// Whether an old node must not hand over this change. The node may be stolen, so it must not decide which identities
/// open the backups, lock out the help desk, stop agents, or make sessions impossible to end.
fn is_forbidden_for_old_node(context: &Context<'_>, lost: &LostChange) -> Result<bool, ApplyError> {
    let is_half_used =
        || HandedOver::current(context.state).map(|quota| quota.used.people >= HANDED_OVER_MAX.people / 2);
    Ok(match &lost.change {
        Change::RecipientRemoved { .. } | Change::CompliancePolicySet { .. } => {
            needs_follow_up(context, lost)?
        }
        Change::PolicySet { policy } => policy::is_lost(context, policy, lost.at)?,
        // A directory has many disabled accounts that are unknown here. They must leave quota for the accounts that
        // matter.
        Change::AccountDisabled { name, mark, other_names } => {
            is_half_used()?
                && DisabledAccount::of(context.state, (name, other_names), mark)?.is_unknown(context.state)?
        }
        Change::CertificatesEnded { digest } => FormerHolder::is_of_staff(*digest) && is_half_used()?,
        // One import can affect many keys. These changes must leave quota for revocations.
        Change::KeyOverruled { .. } | Change::ImportUndone { .. }
            if Subject::Change(&lost.to_bytes()).decided_at(context.state)?.is_none() =>
        {
            HandedOver::current(context.state)?
                .with(cost(context, &lost.change)?)
                .is_none_or(|quota| quota.used.endings > HANDED_OVER_MAX.endings / 2)
        }
        Change::SignedOut { cluster, .. } => people::is_own_cluster(context, *cluster)?,
        _ => false,
    })
}

/// Whether the change is in the cluster's own audit trail. Where audit records have expired, hashes cannot be compared,
/// so the time decides. Otherwise an old disk would bring erased records back.
fn is_in_trail(rows: &dyn Rows, lost: &LostChange) -> Result<bool, StateError> {
    let (Some(origin), expiry) = (lost.origin, audit::audit_expiry(rows)?) else { return Ok(false) };
    let has_expired = origin.sequence <= expiry.last.sequence && lost.at <= expiry.last_at;
    Ok(has_expired || trail::audit_head_at(rows, origin.sequence)? == Some(origin))
}

/// Whether the cluster has made a later decision about the same subject. The kinds not listed here need no stored
/// decision, because the rights that they end record when they began.
fn is_overruled(context: &Context<'_>, lost: &LostChange) -> Result<bool, StateError> {
    let existing =
        lost.change.machine().map(|name| machines::find_machine(context, name)).transpose()?.flatten();
    let id = existing.as_ref().map(|machine| &machine.id).or(lost.change.machine());
    let subjects = match (&lost.change, id) {
        (Change::Device { device, .. }, _) if !device.is_revoked => vec![Subject::Enrolment(&device.machine)],
        (Change::DeviceRejected { device, .. }, _) => vec![Subject::Device(*device)],
        (Change::KeyUnimported { key_id, .. } | Change::KeyOverruled { key_id, .. }, _) => {
            vec![Subject::Key(*key_id)]
        }
        (Change::KeyWithdrawn { key_id, .. } | Change::KeyMoved { key_id, .. }, _) => {
            vec![Subject::Filing(*key_id)]
        }
        (Change::MachineLost { .. }, Some(id)) => vec![Subject::Loss(id)],
        (Change::MachinePurged { machine, .. }, _) => vec![Subject::Purge(machine)],
        (Change::MachineRetired { .. }, Some(id)) => {
            vec![Subject::Retirement(id)]
        }
        (Change::AssignmentEnded { assignment, .. }, Some(id)) => {
            vec![Subject::Assignment(id, &assignment.user), Subject::Person(&assignment.user)]
        }
        (Change::PersonForgotten { name }, _) => vec![Subject::Person(name)],
        (Change::AccountDisabled { name, mark, .. }, _) => {
            // An account that was enabled after the name became free belongs to the name's next holder.
            let freed = freed_after(context.state, name, mark.since)?;
            let enabled = Subject::Account(name).decided_at(context.state)?;
            return Ok(enabled > Some(lost.at) && freed.is_none_or(|at| enabled < Some(at)));
        }
        _ => Vec::new(),
    };
    for subject in subjects {
        if subject.decided_at(context.state)? > Some(lost.at) {
            return Ok(true);
        }
    }
    Ok(false)
}

fn cost(context: &Context<'_>, change: &Change) -> Result<Cost, ApplyError> {
    Ok(match change {
        Change::Reveal(_) | Change::KeyGuarded { .. } | Change::MachinePast { .. } => Cost::Records(1),
        Change::Device { device, .. } => devices::cost_of_device(device),
        Change::EnrolmentKeyRevoked { id, with_devices: true } => devices::cost_of_key(context, *id)?,
        Change::PersonRevoked { .. } | Change::NodeRevoked { .. } | Change::AuthorityChanged { .. } => {
            Cost::People(1)
        }
        Change::AccountDisabled { name, mark, other_names } => {
            DisabledAccount::of(context.state, (name, other_names), mark)?.cost()
        }
        Change::CertificatesEnded { digest } if FormerHolder::is_of_staff(*digest) => Cost::People(1),
        Change::ProfileReplaced(new) if people::reduced_profile(context, new)?.is_some() => Cost::People(1),
        Change::PersonForgotten { name } => people::cost_of_erasure(context, name)?,
        Change::RotationDue { keys, .. } | Change::KeysInUse { keys, .. } => Cost::Records(keys.len() as u64),
        // An undo can take keys from the users of every computer in the import.
        Change::ImportUndone { import } => Cost::Endings(
            context.state.row::<ImportLog>(&import.row_key())?.map_or(1, |log| log.machines.max(1)),
        ),
        _ => Cost::Endings(1),
    })
}

/// Applies as much of the change as is safe. Returns whether that changed anything that has no audit record of its own.
fn reapply(context: &mut Context<'_>, lost: &LostChange) -> Result<bool, ApplyError> {
    let at = lost.at.min(context.at);
    match &lost.change {
        Change::Reveal(entry) => drop(reconcile::record_once(context, entry, false)?),
        Change::ApprovalUsed { approval: id } => {
            let Some(open) = approvals::reveal_request(context.state, *id)? else { return Ok(false) };
            approval::use_up(context, &open);
            return Ok(true);
        }
        Change::RotationDue { keys, .. } => return Ok(machines::disclose(context, keys, at)?),
        Change::Device { device, key } => devices::enrol(context, device, key.as_deref(), at)?,
        Change::DeviceRevoked { machine } => devices::revoke(context, machine, at)?,
        Change::DeviceRejected { machine, device } => devices::reject(context, machine, *device)?,
        Change::EnrolmentKeyRevoked { id, with_devices } => devices::revoke_key(context, *id, *with_devices)?,
        Change::PersonRevoked { name, spared } => people::revoke(context, name, spared, at)?,
        Change::ProfileReplaced(new) => return people::reduce_profile(context, new),
        Change::InvitationWithdrawn { id } => people::withdraw_invitation(context, *id)?,
        Change::NodeRevoked { id } => people::revoke_node(context, *id, at)?,
        Change::AssignmentEnded { machine, assignment } => {
            return Ok(assignments::end(context, machine, assignment)?);
        }
        Change::MachinePast { machine, domain } => return machines::store(context, machine, domain, lost.at),
        Change::PersonReleased { name, names, keeps_machines } => {
            people::release(context, (name, names), *keeps_machines, at)?;
        }
        Change::PersonForgotten { name } => people::forget(context, name, at)?,
        Change::AccountDisabled { name, mark, other_names } => {
            return DisabledAccount::of(context.state, (name, other_names), mark)?.apply(context);
        }
        Change::CertificatesEnded { digest } => {
            return Ok(end_certificates(context, *digest, at)?);
        }
        Change::MachineLost { machine, loss } => machines::mark_lost(context, machine, loss)?,
        Change::MachineRetired { machine, cause, reason } => {
            return machines::retire(context, machine, (*cause, reason), at, None);
        }
        Change::KeysInUse { machine, keys, is_lasting } => {
            return Ok(machines::protect_keys_in_use(context, (machine, *is_lasting), keys, at)?);
        }
        Change::MachinePurged { machine, keys } => {
            return machines::retire_purged(context, machine, keys, at);
        }
        Change::KeyWithdrawn { key_id, fingerprint, reason } => {
            machines::withdraw_key(context, *key_id, *fingerprint, reason)?;
        }
        Change::KeyMoved { key_id, from, to, is_vouched, shares_name } => {
            machines::withhold(context, *key_id, (from, to), *shares_name)?;
            if *is_vouched && Subject::LostFiling(*key_id).decided_at(context.state)?.is_none() {
                Subject::LostFiling(*key_id).decide(context.state, at);
                return Ok(true);
            }
        }
        Change::KeyOverruled { key_id, fingerprint } => {
            return Ok(machines::overrule_key(context, *key_id, *fingerprint)?);
        }
        Change::KeyGuarded { fingerprint, past, .. } => {
            return Ok(machines::store_awaited_past(context, *fingerprint, past)?);
        }
        Change::KeyUnimported { key_id, import } => undo::withdraw_only(context, *import, *key_id)?,
        Change::PolicySet { policy } => policy::restrict(context, policy, lost.at)?,
        Change::CompliancePolicySet { policy } => policy::restrict_agents(context, policy, lost.at)?,
        // A later switch in the cluster takes precedence.
        Change::ControlSwitchedOn
            if Control::read(context.state, ONLY_ROW)?.is_some_and(|control| control.since > lost.at) => {}
        Change::ControlSwitchedOn => switch::set(context, true)?,
        Change::SignedOut { cluster, person, generation } => {
            return Ok(people::sign_out(context, *cluster, person, *generation)?);
        }
        // The node has changed the keyring.
        Change::AuthorityChanged { .. } => return Ok(true),
        Change::ImportUndone { import } => note_lost_undo(context.state, *import, at),
        Change::NodeRemoved { .. }
        | Change::ListStored { .. }
        | Change::RecipientRemoved { .. }
        | Change::TiesHeld { .. } => {}
    }
    Ok(false)
}

/// Whether part of the change is still left for a person or a node to carry out.
fn needs_follow_up(context: &Context<'_>, lost: &LostChange) -> Result<bool, StateError> {
    let (rows, at) = (&*context.state, lost.at);
    Ok(match &lost.change {
        Change::NodeRemoved { id } => people::is_member_since(context, *id, at)?,
        Change::ListStored { heading, .. } => {
            let stored = rows.row::<ListRecord>(&heading.scope)?.and_then(|record| record.stored);
            stored.is_none_or(|stored| heading.version.is_newer_than(&stored.version))
        }
        Change::RecipientRemoved { recipient } => {
            let OfflineRecipients(recipients) = OfflineRecipients::read(rows, context.at)?;
            recipients.iter().any(|entry| entry.recipient == *recipient && entry.since <= at)
        }
        // Ended assignments contain the name too, and only a scan of all computers finds those.
        Change::PersonForgotten { .. } => true,
        Change::MachinePurged { machine, keys } => machines::awaits_purge(context, machine, keys, at)?,
        Change::KeyMoved { key_id, .. } => crate::computers::key(rows, *key_id)?
            .map_or(Ok(false), |key| in_use::awaits_move(context, &key))?,
        Change::ImportUndone { import } => {
            let last_step = Subject::Undo(*import).decided_at(rows)?;
            rows.row::<ImportLog>(&import.row_key())?
                .is_some_and(|log| last_step.max(log.undone_at) < Some(at))
        }
        Change::PolicySet { policy } => policy::is_lost(context, policy, at)?,
        Change::CompliancePolicySet { policy } => policy::are_agent_limits_lost(context, policy, at)?,
        _ => false,
    })
}
