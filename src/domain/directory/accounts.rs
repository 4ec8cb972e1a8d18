//! Imports directory accounts with their status: enabled, disabled or expired. A person whose account is disabled or
//! expired has a [`Disabled`] row, called the *mark*. The rules are in [`accounts`](crate::people::accounts) and
//! [`leavers`](crate::people::leavers).

use std::collections::BTreeSet;

use strongroom_values::ids::{PersonId, Role, UserName, person_of};
use strongroom_values::limits::PEOPLE_PER_ENTRY_MAX;
use strongroom_values::refusal::Refusal;

use super::lookup::{AccessFinder, DirectoryRun};
use super::{joiners, names};
use crate::approvals::request::UserChange;
use crate::approvals::{self, endings};
use crate::callers::Operation;
use crate::context::{ApplyError, Context, check_count};
use crate::import_log::ImportOutcome;
use crate::import_log::limit::{ChangePermit, LINK_WAITS};
use crate::people::accounts::ImportedAccount;
use crate::people::invitations::revoke::{end_access, end_self_service, is_token_of};
use crate::people::leavers::{Disabled, FormerHolder, blocks_caller, blocks_staff};
use crate::people::person::STATED_NAMES_MAX;
use crate::people::{self, Person, PersonEvent, departures, sessions};
use crate::state::keyed::KeyedRow as _;
use crate::state::rows::ONLY_ROW;
use crate::state::{Row as _, State, StateError};

const BLOCKS_IMPORTER: &str = "this disabled account has the same name as the importing profile, which would \
    lose its access. Import with another profile";

/// Links the names of each account to one person, and sets or clears that person's mark. Repeating the command changes
/// nothing. An empty list of accounts records the completion of a [`DirectoryRun`].
pub(crate) fn import(
    context: &mut Context<'_>,
    accounts: &[ImportedAccount],
) -> Result<Vec<ImportOutcome>, ApplyError> {
    context.check_role(Operation::EscrowMany, "import people")?;
    let run = DirectoryRun { at: context.at };
    if accounts.is_empty() {
        run.put(context.state, ONLY_ROW);
        return Ok(Vec::new());
    }
    check_count("accounts", accounts.len(), PEOPLE_PER_ENTRY_MAX)?;
    // The start of the first run is recorded too, so that the cluster's status can warn if no run ever completes.
    if accounts[0].is_of_directory && DirectoryRun::read(context.state, ONLY_ROW)?.is_none() {
        run.put(context.state, ONLY_ROW);
    }
    let (mut outcomes, mut linked, mut finder) = (Vec::new(), Vec::new(), AccessFinder::default());
    let mut disabled_staff = BTreeSet::new();

    for account in accounts {
        if !joiners::free_former_names(context, account, &mut linked)? {
            outcomes.push(waits());
            continue;
        }
        let mut outcome = link(context, account, &mut linked)?;
        let stand_in = stand_in_for_leaver(context, account, &outcome)?;
        let (mut has_freed_names, mut refused) = (false, None);
        for (name, person) in account.affected_people(context.state)? {
            let old = Disabled::of(context.state, &person)?;
            let mut mark = account.mark_after_import(&person, old.as_ref(), context.at);
            let is_new_stand_in = stand_in == Some(person.id);
            mark.iter_mut().for_each(|mark| mark.is_of_stand_in |= is_new_stand_in);
            if mark == old {
                continue;
            }
            if would_block_importer(context, &person, (old.as_ref(), mark.as_ref()))? {
                refused = Some(ImportOutcome::Refused(Refusal::Denied(BLOCKS_IMPORTER.to_owned())));
                if is_new_stand_in {
                    people::store::delete(context, person)?;
                }
                continue;
            }
            if !is_permitted(context, account, (old.as_ref(), mark.as_ref()), &mut finder)? {
                refused = Some(waits());
                // Only the end of a leaver's ties waits for the approver, and not the block.
                mark = mark.map(|mark| Disabled { is_provisional: true, ..mark });
                if mark.is_none() || mark == old || old.as_ref().is_some_and(|old| !old.is_provisional) {
                    continue;
                }
            }
            // A stand-in is a person who exists only to carry the mark.
            let is_obsolete_stand_in = mark.is_none() && old.is_some_and(|old| old.is_of_stand_in);
            disabled_staff.extend(set_disabled(context, &person, &name, mark)?);
            if is_obsolete_stand_in {
                people::store::delete(context, person)?;
                has_freed_names = true;
            }
            if outcome == ImportOutcome::KnownBefore {
                outcome = ImportOutcome::Noted;
            }
        }
        if has_freed_names {
            outcome = link(context, account, &mut linked)?;
        }
        outcomes.push(refused.unwrap_or(outcome));
    }
    end_consents(context, &disabled_staff)?;
    if !linked.is_empty() {
        context.audit(PersonEvent::PeopleImported { people: linked });
    }
    Ok(outcomes)
}

fn waits() -> ImportOutcome {
    ImportOutcome::Refused(Refusal::Denied(LINK_WAITS.to_owned()))
}

/// If the links of a leaver await approval, gives their names that nobody holds a stand-in, who can be blocked meanwhile.
fn stand_in_for_leaver(
    context: &mut Context<'_>,
    account: &ImportedAccount,
    linked: &ImportOutcome,
) -> Result<Option<PersonId>, StateError> {
    if !account.status.has_ended() || *linked != waits() {
        return Ok(None);
    }
    let mut unheld = Vec::new();
    for name in account.names.iter().take(STATED_NAMES_MAX) {
        unheld.extend(Person::named(context.state, name)?.is_none().then(|| name.clone()));
    }
    let Some(stand_in) = Person::with_names(&unheld, context.at) else { return Ok(None) };
    people::store::save(context, &stand_in).map(|()| Some(stand_in.id))
}

/// Links the names of `account`, unless it may belong to another person with the same name as a leaver. Linking would
/// attach such an account to the leaver.
fn link(
    context: &mut Context<'_>,
    account: &ImportedAccount,
    linked: &mut Vec<Vec<UserName>>,
) -> Result<ImportOutcome, StateError> {
    let (mut has_stand_in, mut disabled_names) = (false, Vec::new());
    for (_, holder) in account.holders(context.state)? {
        let Some(mark) = Disabled::of(context.state, &holder)? else { continue };
        if let Some(refusal) = account.doubt(&holder, &mark) {
            return Ok(ImportOutcome::Refused(refusal));
        }
        has_stand_in |= mark.is_of_stand_in;
        disabled_names.extend(holder.names.into_iter().map(|entry| entry.name));
    }
    // Until the account is enabled, its names may be split between a person and a stand-in. That is not a conflict.
    if has_stand_in && account.names.iter().all(|name| disabled_names.contains(name)) {
        return Ok(ImportOutcome::KnownBefore);
    }
    names::link(context, &account.names_for_linking(context.state)?, Some(account), linked)
}

/// Cancels the two-person requests and approvals of the `staff` with these account names.
pub(crate) fn end_consents(context: &mut Context<'_>, staff: &BTreeSet<String>) -> Result<(), StateError> {
    if !staff.is_empty() {
        endings::end_consents(context, &|by| by.role != Role::Node && staff.contains(&by.person()))?;
    }
    Ok(())
}

/// Permanently revokes the access that only the mark of `person` blocks. Call this before the person loses `names`,
/// because the mark no longer covers those names afterwards.
pub(crate) fn revoke_blocked_access(
    context: &mut Context<'_>,
    person: &Person,
    names: &[UserName],
) -> Result<(), ApplyError> {
    if Disabled::of(context.state, person)?.is_some() {
        end_self_service(context, names)?;
    }
    for name in revoke_blocked_certificates(context, person, names)? {
        end_access(context, &name, &|profile| person_of(&profile.name) == name, &|invitation| {
            is_token_of(invitation, &name)
        })?;
    }
    Ok(())
}

/// Like [`revoke_blocked_access`], but does not revoke profiles. Returns the account names of the affected staff.
pub(crate) fn revoke_blocked_certificates(
    context: &mut Context<'_>,
    person: &Person,
    names: &[UserName],
) -> Result<BTreeSet<String>, StateError> {
    let Some(mark) = Disabled::of(context.state, person)? else { return Ok(BTreeSet::new()) };
    let staff = stopped_staff(context, names)?;
    for digest in names
        .iter()
        .map(FormerHolder::digest_of_user)
        .chain(staff.iter().map(|name| FormerHolder::digest_of_staff(name)))
    {
        FormerHolder { until: mark.since }.note(context.state, digest)?;
    }
    // A salvage finds the mark through the name in this audit record, so audit a name that the person keeps.
    if let Some(kept) = person.names.iter().find(|entry| !names.contains(&entry.name)) {
        context.audit(PersonEvent::AccountSwitched { name: kept.name.clone(), is_enabled: false });
    }
    staff.iter().try_for_each(|name| sessions::end_sessions_and_requests(context, name))?;
    Ok(staff)
}

/// The account names among `names` whose staff profiles are blocked by a mark.
fn stopped_staff(context: &Context<'_>, names: &[UserName]) -> Result<BTreeSet<String>, StateError> {
    let mut stopped = BTreeSet::new();
    for account in names.iter().filter(|name| !name.is_sid()).map(|name| person_of(name.name())) {
        stopped.extend(blocks_staff(context.state, &account)?.then_some(account));
    }
    Ok(stopped)
}

/// Whether the new mark of `person` would block the caller, who could not undo that.
fn would_block_importer(
    context: &mut Context<'_>,
    person: &Person,
    (old, new): (Option<&Disabled>, Option<&Disabled>),
) -> Result<bool, StateError> {
    let Some(mark) = new else { return Ok(false) };
    mark.clone().put(context.state, &person.key());
    let is_blocked = blocks_caller(context.state, context.by(), &context.source.credential)?;
    store_mark(context.state, person, old.cloned());
    Ok(is_blocked)
}

/// Whether the import may make this change of a mark now. With two-person control on, setting a final mark or clearing any counts
/// towards the user changes that one person may make in a day, and so does a change in the staff whom it spares.
fn is_permitted(
    context: &mut Context<'_>,
    account: &ImportedAccount,
    (old, new): (Option<&Disabled>, Option<&Disabled>),
    finder: &mut AccessFinder,
) -> Result<bool, StateError> {
    let [before, after] =
        [old, new].map(|mark| mark.filter(|mark| !mark.is_provisional).map(|mark| &mark.spared_staff));
    let is_cleared = old.is_some() && new.is_none();
    if (before == after && !is_cleared) || !approvals::is_on(context.state)? {
        return Ok(true);
    }
    let Some(machine) = finder.of(context.state, &account.names)? else { return Ok(true) };
    let (mut change, name) = (UserChange::default(), account.names[0].clone());
    let users = if new.is_none() { &mut change.added } else { &mut change.ended };
    users.insert(name);
    let Some(permit) = ChangePermit::ask(context, &machine, &change, 1)? else { return Ok(false) };
    permit.use_up(context).map(|()| true)
}

/// Sets or clears the mark of `person`. Returns the account names of the staff who are blocked afterwards.
pub(crate) fn set_disabled(
    context: &mut Context<'_>,
    person: &Person,
    name: &UserName,
    mark: Option<Disabled>,
) -> Result<BTreeSet<String>, StateError> {
    let is_enabled = mark.is_none();
    let names = Vec::from_iter(person.names.iter().map(|entry| entry.name.clone()));
    // Enabling an account ends the ties that were made while it was disabled. Former names may be somebody else's by now.
    let current = person.names.iter().filter(|entry| entry.until.is_none()).map(|entry| entry.name.clone());
    let keeps_ties = match &mark {
        Some(mark) => mark.is_provisional,
        None => Disabled::of(context.state, person)?.is_some_and(|old| old.is_mistake_at(context.at)),
    };
    if !keeps_ties {
        departures::note_left(context.state, &Vec::from_iter(current), context.at)?;
    }
    store_mark(context.state, person, mark);
    context.audit(PersonEvent::AccountSwitched { name: name.clone(), is_enabled });
    stopped_staff(context, &names)
}

fn store_mark(state: &mut dyn State, person: &Person, mark: Option<Disabled>) {
    match mark {
        Some(mark) => mark.put(state, &person.key()),
        None => Disabled::delete(state, &person.key()),
    }
}
