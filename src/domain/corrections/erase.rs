//! The only commands that erase data: purging a computer, and forgetting a person.

use strongroom_values::ids::{Identity, MachineId, Timestamp, UserName};
use strongroom_values::key_state::KeyState;
use strongroom_values::refusal::Refusal;

use crate::approvals::consent::{self, ControlledAction};
use crate::approvals::reveal::{APPROVALS_MAX, Approval};
use crate::approvals::{Request, RequestedAction, endings, is_on};
use crate::audit::decisions::Subject;
use crate::compliance::upload;
use crate::computers::devices::enrolled::{DeviceRecord, devices_of};
use crate::computers::edit::{AccessEdit, edit};
use crate::computers::exemption::Exemption;
use crate::computers::keys::in_use;
use crate::computers::{self, Access, Computer, ComputerEvent, basics, first_keys_of, past};
use crate::context::{ApplyError, Context};
use crate::directory::accounts;
use crate::filing::{copies, refile};
use crate::keys::KEYS_PER_MACHINE_MAX;
use crate::keys::past::KeyPast;
use crate::keys::sources::KeySources;
use crate::people::invitations::revoke;
use crate::people::{self, Person, PersonEvent, UserNames, departures};
use crate::policy::document::Policy;
use crate::state::keyed::KeyedRow as _;
use crate::state::{Row, Rows, RowsExt as _, StateError, StateExt as _};
use crate::{enrolment, policy};

/// The maximum number of keys that one log entry deletes.
const PURGED_PER_ENTRY_MAX: usize = 256;
/// Under two-person control, the fewest days for which a computer must be retired before it can be purged.
pub const PURGE_DAYS_MIN: u32 = 7;

/// Records the first officer's request to purge a computer, or deletes the computer once the request is approved.
pub(crate) fn purge(context: &mut Context<'_>, machine: &Computer, all_keys: bool) -> Result<(), ApplyError> {
    let access = &machine.access;
    let (id, life) = (&machine.id, &access.life);
    let days = purge_days(context.state, &*policy::in_force(context.state)?)?;
    let why = match life.purge_from(days) {
        None => Some(format!(
            "{id} is still in service, and only retired computers can be purged. Run `strongroom machine \
             retire {id}` first"
        )),
        Some(from) if context.at < from => {
            let from = from.minute();
            Some(format!(
                "{id} cannot be purged before {from}, because the policy keeps retired computers for {days} \
                 days. Try again then"
            ))
        }
        Some(_) => None,
    };
    if let Some(why) = why {
        return Err(Refusal::Conflict(why).into());
    }
    // Checked for the request and again for its approval, because a source may list a key in between.
    let keys = first_keys_of(context.state, id, KEYS_PER_MACHINE_MAX + PURGED_PER_ENTRY_MAX)?;
    if let Some(refusal) = in_use::refusal(context.state, (id, life), &keys)? {
        return Err(refusal.into());
    }
    if access.has_keys_of_two_computers(context.state)? {
        return Err(Refusal::Conflict(format!(
            "{id} was not purged, because two computers seem to have that name. Review its keys with `strongroom \
             machine show {id}`. Move those of the other computer with `strongroom key move`, or withdraw them \
             with `strongroom key withdraw`"
        ))
        .into());
    }
    let unjoined = access.keys_not_known_as_one_computers(&keys);
    if !all_keys && let Some((old, new)) = unjoined {
        return Err(Refusal::Conflict(format!(
            "{id} was not purged, because nothing shows that its keys {old} and {new} are of one computer. It may have been \
             reinstalled, or another computer may have the same name. Review the keys with `strongroom machine show {id}`, \
             and move those of another computer with `strongroom key move`. To delete them all, repeat the command with \
             --all-keys (`all_keys` in the API)"
        ))
        .into());
    }
    let by = context.by();
    if life.purge_asked_by(context.at).is_none() {
        // Any earlier request has expired, or the computer has received a key or been in use since it was made.
        endings::strike(context, &RequestedAction::Purge, id)?;
    }
    let action = ControlledAction::of(context, RequestedAction::Purge, Some(id));
    if let Some(consent) = action.consent(context)? {
        // A request in the queue does not show these keys to its approver.
        if unjoined.is_some() && consent.second.person() != by.person() {
            return Err(Refusal::Conflict(format!(
                "{id} was not purged, because its keys may be those of two computers, which an approval does not cover. The \
                 second officer must review them too, and run `strongroom machine purge {id} --all-keys`"
            ))
            .into());
        }
        hand_over_ids(context, id)?;
        delete(context, machine, consent.first())?;
        return Ok(consent.use_up(context)?);
    }
    if purge_asked_by(context.state, access, context.at)?.is_none() {
        let request = (by.clone(), context.at);
        edit(context, &machine.id, |access| access.life.purge_request = Some(request))?;
        context.audit(ComputerEvent::PurgeRequested { machine: id.clone() });
    }
    consent::request_mandatory_approval(context, action)?;
    Ok(())
}

/// Before the next batch of keys is purged, gives each key's id to a disputed key of another computer that was sent
/// with the same id. Otherwise a search for that id would no longer find the disputed key.
fn hand_over_ids(context: &mut Context<'_>, machine: &MachineId) -> Result<(), ApplyError> {
    for key in first_keys_of(context.state, machine, PURGED_PER_ENTRY_MAX)? {
        for rival in KeySources::read(context.state, key.id)?.rivals {
            if let Some(rival) = computers::key(context.state, rival)?
                .filter(|rival| rival.state == KeyState::Disputed && rival.machine != *machine)
            {
                // The rival stays disputed, because nobody has confirmed that it is correct.
                refile::free_id(context, &key, Some(&rival))?;
                break;
            }
        }
    }
    Ok(())
}

fn delete(context: &mut Context<'_>, machine: &Computer, asked_by: &Identity) -> Result<(), ApplyError> {
    let (id, keys) = (&machine.id, first_keys_of(context.state, &machine.id, PURGED_PER_ENTRY_MAX)?);
    for key in &keys {
        let KeySources { rivals, .. } = KeySources::read(context.state, key.id)?;
        refile::remove(context, key.id)?;
        KeyPast::delete(context.state, &key.id.row_key());
        in_use::clear(context.state, key.id)?;
        // The id may go to another secret while a reveal of this one can still be repeated.
        context.state.put(&KeySources {
            rivals,
            refiled_at: context.position.index,
            ..KeySources::none(key.id)
        });
        copies::replace(context, key, None)?;
    }
    let ids = keys.iter().map(|key| key.id).collect();
    context.audit(ComputerEvent::MachinePurged {
        machine: id.clone(),
        asked_by: asked_by.clone(),
        keys: ids,
    });
    if keys.len() == PURGED_PER_ENTRY_MAX {
        return Err(ApplyError::Unfinished);
    }
    for device in devices_of(context.state, id)? {
        let row = device.key();
        enrolment::commands::revoke_device(context, device)?;
        context.state.delete::<DeviceRecord>(&row);
    }
    upload::delete(context, id)?;
    context.state.delete::<Exemption>(&id.row_key());
    basics::delete(context.state, id)?;
    Ok(())
}

/// Removes all names of a person from `machines`. The last step has no `machines`, and deletes the person's own record.
pub(crate) fn forget(
    context: &mut Context<'_>,
    name: &UserName,
    machines: &[MachineId],
) -> Result<(), ApplyError> {
    let names = UserNames::in_force(context.state, name)?;
    let names: Vec<UserName> = names.iter().cloned().collect();
    let changed = forget_on(context, &names, machines)?;
    let person = Person::named(context.state, name)?.filter(|_| machines.is_empty());
    if changed > 0 || person.is_some() {
        context.audit(PersonEvent::PersonForgotten { name: name.clone(), machines: changed });
    }
    // Record the decision even if nothing was left to erase, to complete an erasure that a salvage has brought back.
    Subject::Person(name).decide(context.state, context.at);
    departures::note_erased(context.state, &names, context.at);
    for approval in context.state.rows::<Approval>(&[], None, APPROVALS_MAX)? {
        if approval.user.as_ref().is_some_and(|user| names.contains(user)) {
            context.state.delete::<Approval>(&approval.key());
        }
    }
    revoke::end_self_service(context, &names)?;
    person.iter().try_for_each(|person| accounts::revoke_blocked_access(context, person, &names))?;
    person.map(|person| people::store::delete(context, person)).transpose()?;
    Ok(())
}

/// Removes `names` from `machines`, and returns how many of the computers had one of the names.
pub(crate) fn forget_on(
    context: &mut Context<'_>,
    names: &[UserName],
    machines: &[MachineId],
) -> Result<u64, StateError> {
    let mut changed = 0;
    for id in machines {
        let Some(machine) = computers::machine(context.state, id)? else { continue };
        let mut edit = AccessEdit::without_caller(context, id)?;
        let mut is_named = edit.access.mentions(names);
        // A device knows which other names are the same account, even if nothing links them.
        let erased = edit.access.assignments.extract_if(.., |own| own.is_called(names));
        let mut all_names =
            Vec::from_iter(erased.flat_map(|own| own.other_names.into_iter().chain([own.user])));
        all_names.extend_from_slice(names);
        let names = &all_names;

        if let Some(mut record) = machine
            .report
            .clone()
            .filter(|record| record.report.users.iter().any(|user| names.contains(user)))
        {
            record.report.users.retain(|user| !names.contains(user));
            computers::change(context.state, id, |computer| computer.report = Some(record))?;
            basics::ask_for_whole_report(context, id)?;
            is_named = true;
        }
        edit.finish(context)?;
        is_named |= past::forget(context.state, id, names)?;
        changed += u64::from(is_named);
    }
    Ok(changed)
}

/// The officer whose request to purge the computer is open at the time `at`.
pub fn purge_asked_by(
    rows: &dyn Rows,
    access: &Access,
    at: Timestamp,
) -> Result<Option<Identity>, StateError> {
    let marked = access.life.purge_asked_by(at);
    if marked.is_none() {
        return Ok(marked.cloned());
    }
    for request in Request::open_for(rows, &RequestedAction::Purge, at)? {
        if request.entry_of(rows, &access.machine)?.is_some() {
            return Ok(Some(request.asked_by));
        }
    }
    Ok(None)
}

/// The days for which a computer must have been retired before it can be purged.
pub fn purge_days(rows: &dyn Rows, policy: &Policy) -> Result<u32, StateError> {
    let days = policy.retention.purge_after_days();
    Ok(if is_on(rows)? { days.max(PURGE_DAYS_MIN) } else { days })
}
