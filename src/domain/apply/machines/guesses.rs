//! Stores the [guesses](crate::access::guesses) of imports, and the doubt about those that are refuted.

use super::freed_names::{change, settle};
use super::labels;
use crate::access::control::need::KeyPast;
use crate::access::freed_name::{FREED_NAMES_MAX, Renames, is_same_id};
use crate::access::guesses::{Evidence, Guess, just_before};
use crate::access::names::{MachineName, domain_of, is_same_domain, resolve};
use crate::access::rights::Rights;
use crate::access::sources::renames_of;
use crate::access::witnesses::{Witnesses, witnesses_of_id};
use crate::apply::access::access_of;
use crate::apply::control::leave::may_change;
use crate::apply::{ApplyContext, ApplyError};
use crate::keys::rotation::first_keys_of;
use crate::keys::sources::{ImportLog, KeySources};
use crate::keys::{KEYS_PER_MACHINE_MAX, KeyState};
use crate::reports::lookup;
use crate::state::{Row as _, Rows, State, StateError};
use crate::values::ids::{MachineId, RequestId, Timestamp};

/// Lets `join` make one record of `from` and `to`, because of `evidence`. Returns the guess.
pub(crate) fn make<S: State>(
    context: &mut ApplyContext<'_, S>,
    (from, to): (&MachineId, &MachineId),
    evidence: Evidence,
    join: impl FnOnce(&mut ApplyContext<'_, S>, &MachineId, &MachineId) -> Result<(), ApplyError>,
) -> Result<Guess, ApplyError> {
    let (guess, by_id) = before_join(context, (from, to), evidence)?;
    let joined = join(context, from, to);
    // The rest of the keys may never follow.
    if joined.is_ok() || access_of(context, to)?.absorbing.as_ref() == Some(from) {
        note(context, to, guess.clone())?;
        if guess.is_open() && !by_id.is_none() {
            note(context, to, Guess { placed_by: by_id, ..guess.clone() })?;
        }
    }
    joined.map(|()| guess)
}

/// The guess, and the witnesses of the source's id by which its key has come.
fn before_join<S: State>(
    context: &ApplyContext<'_, S>,
    (from, to): (&MachineId, &MachineId),
    evidence: Evidence,
) -> Result<(Guess, Witnesses), StateError> {
    let (rows, old) = (&*context.state, access_of(context, from)?);
    let others = old.imports.iter().filter(|row| Some(row.import) != context.import);
    let until = just_before(lookup::machine(rows, to)?.map_or(context.at, |own| own.first_seen));
    let joined_at = old.usage.renames.joined_at.max(renames_of(rows, to)?.joined_at);
    let (placed_by, by_id) = match &evidence {
        Evidence::Key(id) => {
            let past = KeyPast::of(rows, *id)?;
            let placed_by = old.witnesses_of(rows, &rows.required(&id.row_key())?)?;
            (placed_by, past.joined.map(|own| witnesses_of_id(&old.usage, &own.source)))
        }
        Evidence::Id(id) => (witnesses_of_id(&old.usage, id), None),
        Evidence::Row => Default::default(),
    };
    let mut guess = Guess {
        evidence,
        named_at: others.map(|row| row.at).max().unwrap_or_default(),
        // What has come from another record has brought its old time along.
        alone_until: if joined_at > Some(until) { Timestamp(0) } else { until },
        used_by: Witnesses::default(),
        placed_by,
        ..Guess::of_label((from, to), Witnesses::of(context.import), context.at)
    };
    let (own, theirs) = (domain_of(rows, from)?, domain_of(rows, to)?);
    let has_one_domain =
        own.is_empty() || theirs.is_empty() || is_same_domain(&lookup::policy(rows)?.domains, &own, &theirs);
    // Computers of one name are one anyway. A device joins only a record that has its name.
    if has_one_domain && (context.import.is_none() || from.has_host_of(to)) {
        guess.close();
    }
    Ok((guess, by_id.unwrap_or_default()))
}

/// Adds `guess` to the record `machine`.
pub(super) fn note<S: State>(
    context: &mut ApplyContext<'_, S>,
    machine: &MachineId,
    guess: Guess,
) -> Result<(), StateError> {
    change(context, machine, |_, rights| {
        rights.usage.renames.note_guess(guess);
        Ok(())
    })
}

/// Notes that something comes to `machine` under `name`, which may be its serial number.
pub(super) fn use_label<S: State>(
    context: &mut ApplyContext<'_, S>,
    machine: &MachineId,
    name: &MachineId,
) -> Result<(), StateError> {
    if machine.has_host_of(name) || renames_of(context.state, machine)?.guess_of_label(name).is_none() {
        return Ok(());
    }
    let import = context.import;
    change(context, machine, |_, rights| {
        rights.usage.renames.use_label(name, import);
        Ok(())
    })
}

/// Notes that a row of `import` has come to `machine` by the source's `id`, which it has because of the imports `said_by`.
pub(super) fn use_id<S: State>(
    context: &mut ApplyContext<'_, S>,
    (machine, id): (&MachineId, &MachineId),
    said_by: Witnesses,
    import: Option<RequestId>,
) -> Result<(), StateError> {
    change(context, machine, |rows, rights| {
        let renames = &mut rights.usage.renames;
        if let (None, Some(first)) = (renames.guess_of_label(id), said_by.all().first()) {
            let at = rows.row::<ImportLog>(&first.row_key())?.map_or(Timestamp(0), |log| log.began_at);
            renames.note_guess(Guess::of_label((machine, id), said_by, at));
        }
        if !machine.has_host_of(id) {
            renames.use_label(id, import);
        }
        Ok(())
    })
}

/// Notes that this import says what the guesses of `machine` do that are `meant`.
pub(super) fn confirm<S: State>(
    context: &mut ApplyContext<'_, S>,
    machine: &MachineId,
    meant: impl Fn(&Guess) -> bool,
) -> Result<(), StateError> {
    let guesses = renames_of(context.state, machine)?.guesses;
    let is_news = |import: &RequestId| guesses.iter().any(|own| meant(own) && own.said_by.lack(*import));
    let Some(import) = context.import.filter(is_news) else { return Ok(()) };
    revise(context, machine, |all| {
        all.iter_mut().filter(|own| meant(own)).for_each(|own| own.said_by.add(import))
    })
}

/// Takes the word of `import` back. If that may keep a key from its user, it can wait for a second person.
pub(super) fn undo<S: State>(
    context: &mut ApplyContext<'_, S>,
    import: RequestId,
    machine: &MachineId,
    are_rows_gone: bool,
) -> Result<(), StateError> {
    let guesses = renames_of(context.state, machine)?.guesses;
    let refutes =
        |own: &Guess| own.is_used() && [own.said_by.all(), own.placed_by.all()].contains(&&[import][..]);
    if guesses.is_empty() || (guesses.iter().any(refutes) && !may_change(context, machine, String::new())?) {
        return Ok(());
    }
    let used = guesses.iter().filter(|own| are_rows_gone && own.used_by.all().contains(&import));
    let is_use_gone = match used.map(|own| own.alone_until).min() {
        Some(since) => !may_have_key_of(context, import, machine, since)?,
        None => false,
    };
    revise(context, machine, |all| {
        for guess in all {
            guess.said_by.strike(import);
            guess.placed_by.strike(import);
            if is_use_gone {
                guess.used_by.strike(import);
            }
        }
    })
}

/// Whether an imported key from after the time `since` is in use that no other import than `import` answers for.
fn may_have_key_of<S: State>(
    context: &ApplyContext<'_, S>,
    import: RequestId,
    machine: &MachineId,
    since: Timestamp,
) -> Result<bool, StateError> {
    let rights = access_of(context, machine)?;
    for key in first_keys_of(context.state, machine, KEYS_PER_MACHINE_MAX)? {
        if key.escrowed_at > since
            && key.state != KeyState::Withdrawn
            && rights.rests_on_imports(&key)
            && rights.witnesses_of(context.state, &key)?.all().iter().all(|own| *own == import)
        {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Notes that `evidence` has gone from the record `machine` to the record `to`.
pub(crate) fn note_moved<S: State>(
    context: &mut ApplyContext<'_, S>,
    (machine, to): (&MachineId, &MachineId),
    evidence: &Evidence,
) -> Result<(), StateError> {
    if renames_of(context.state, machine)?.guesses.iter().all(|own| own.evidence != *evidence) {
        return Ok(());
    }
    let domains = lookup::policy(context.state)?.domains;
    let is_reversed = |own: &&mut Guess| {
        own.evidence == *evidence && !own.said_by.is_none() && is_same_id(&domains, &own.from, to)
    };
    revise(context, machine, |all| {
        all.iter_mut()
            .filter(is_reversed)
            .for_each(|own| (own.said_by, own.was_reversed) = (Witnesses::GONE, true))
    })
}

/// Lets `edit` change the guesses of `machine`. Then the record is in doubt for each refuted one, and for no other.
/// A refuted label that nothing has used becomes free instead.
fn revise<S: State>(
    context: &mut ApplyContext<'_, S>,
    machine: &MachineId,
    edit: impl FnOnce(&mut [Guess]),
) -> Result<(), StateError> {
    let before = renames_of(context.state, machine)?;
    change(context, machine, |rows, rights| {
        let mut guesses = std::mem::take(&mut rights.usage.renames.guesses);
        edit(&mut guesses);
        for guess in guesses.iter_mut().filter(|own| own.is_refuted()) {
            if rights.is_reported(guess) {
                guess.close();
            } else if guess.placed_by.are_gone() && was_only_a_name(rows, rights, guess)? {
                guess.placed_by = Witnesses::default();
            }
        }
        replace_doubts(&mut rights.usage.renames, &guesses);
        guesses.retain(|own| own.evidence != Evidence::Row || own.is_open());
        rights.usage.renames.guesses = guesses;
        Ok(())
    })?;
    let rights = access_of(context, machine)?;
    for own in
        rights.usage.renames.guesses.iter().filter(|own| own.is_void() && !before.guesses.contains(own))
    {
        labels::serial_rows(machine, &own.to).for_each(|row| context.state.delete::<MachineName>(&row.key()));
    }
    // An officer may have renamed it back already.
    if rights.is_in_time_for(context.state, machine)? { settle(context, machine) } else { Ok(()) }
}

fn replace_doubts(renames: &mut Renames, guesses: &[Guess]) {
    let doubts = || guesses.iter().map(|own| (own, own.doubt()));
    let joined_by = |guess: &Guess| Some(guess.at).filter(|_| guess.evidence != Evidence::Row);
    let is_full = renames.open().count() == FREED_NAMES_MAX;
    for (guess, doubt) in doubts().filter(|_| !is_full) {
        if renames.lost.extract_if(.., |own| own.is_like(&doubt)).count() > 0 {
            renames.joined_at = renames.joined_at.max(joined_by(guess));
        }
    }
    for (guess, doubt) in doubts().filter(|(own, _)| own.casts_doubt()) {
        // The doubt begins before all that the rename has joined, so the old users keep the old keys.
        renames.joined_at =
            renames.joined_at.map(|at| if Some(at) == joined_by(guess) { doubt.at } else { at });
        renames.note(doubt);
    }
    // If the evidence was misfiled, not even those are of one computer.
    let misfiled = guesses.iter().filter(|own| own.placed_by.are_gone()).map(|own| own.at).max();
    renames.joined_at = renames.joined_at.max(misfiled);
    if renames.in_doubt_since().is_none() {
        renames.accepted.clear();
    }
}

/// Whether nothing is left of the machine `from` but the keys that have come under `to` as well.
fn was_only_a_name<R: Rows>(rows: &R, rights: &Rights, guess: &Guess) -> Result<bool, StateError> {
    if resolve(rows, &guess.from, "")?.id() == rights.machine
        || rights.assignments.iter().any(|own| !own.source.is_import() && own.rights_from < guess.at)
        || rights.imports.iter().any(|row| row.at <= guess.named_at)
    {
        return Ok(false);
    }
    for key in first_keys_of(rows, &rights.machine, KEYS_PER_MACHINE_MAX)? {
        let claims = KeySources::read(rows, key.id)?.claims;
        if key.escrowed_at <= guess.named_at.max(guess.alone_until)
            && key.state != KeyState::Withdrawn
            && guess.evidence != Evidence::Key(key.id)
            && !claims
                .iter()
                .any(|own| own.import.is_some_and(|import| guess.said_by.all().contains(&import)))
        {
            return Ok(false);
        }
    }
    Ok(true)
}
