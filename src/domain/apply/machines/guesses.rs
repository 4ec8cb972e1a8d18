//! Stores [guesses](crate::access::records::guesses), and puts a record in doubt when one of its guesses is refuted.
//!
//! A *guess* is a conclusion from imports that two names mean the same computer. For example, a key of PC-1 is imported
//! again under PC-2, so PC-1 is renamed. If either import is undone, the record may hold two computers.

use strongroom_values::ids::{MachineId, RequestId, Timestamp};
use strongroom_values::key_state::KeyState;

use super::freed_names::{change, end_doubt_if_resolved};
use super::labels;
use crate::access::computer::Computer;
use crate::access::matching::sources::renames_of;
use crate::access::names::{MachineName, domain_of, is_same_domain, is_same_id, resolve};
use crate::access::records::guesses::{Evidence, Guess, just_before};
use crate::access::records::key_past::KeyPast;
use crate::access::records::renames::{LOST_RENAMES_MAX, Renames};
use crate::access::records::witnesses::{SupportingImports, imports_supporting_id};
use crate::apply::access::access_of;
use crate::apply::control::import_limit::may_change;
use crate::apply::{ApplyContext, ApplyError};
use crate::keys::KEYS_PER_MACHINE_MAX;
use crate::keys::rotation::first_keys_of;
use crate::keys::sources::{ImportLog, KeySources};
use crate::reports::lookup;
use crate::state::{Row as _, Rows, RowsExt as _, StateError, StateExt as _};

/// Calls `join` to combine the records `from` and `to`, stores the guess that `evidence` justifies this, and returns
/// it.
pub(crate) fn make(
    context: &mut ApplyContext<'_>,
    (from, to): (&MachineId, &MachineId),
    evidence: Evidence,
    join: impl FnOnce(&mut ApplyContext<'_>, &MachineId, &MachineId) -> Result<(), ApplyError>,
) -> Result<Guess, ApplyError> {
    let (guess, id_imports) = prepare_guess(context, (from, to), evidence)?;
    let joined = join(context, from, to);
    // Store the guess even if only some keys have moved, because the command may never be sent again for the rest.
    if joined.is_ok() || access_of(context, to)?.absorbing.as_ref() == Some(from) {
        note(context, to, guess.clone())?;
        if guess.is_open() && !id_imports.is_none() {
            note(context, to, Guess { placed_by: id_imports, ..guess.clone() })?;
        }
    }
    joined.map(|()| guess)
}

/// Builds the guess from the two records before they are combined. If the evidence is a key that was matched to its
/// computer by a source id, also returns the imports that support that id.
fn prepare_guess(
    context: &ApplyContext<'_>,
    (from, to): (&MachineId, &MachineId),
    evidence: Evidence,
) -> Result<(Guess, SupportingImports), StateError> {
    let (rows, old) = (&*context.state, access_of(context, from)?);
    let other_imports = old.imports.iter().filter(|row| Some(row.import) != context.import);
    let until = just_before(lookup::machine(rows, to)?.map_or(context.at, |record| record.first_seen));
    let joined_at = old.usage.renames.joined_at.max(renames_of(rows, to)?.joined_at);
    let (placed_by, id_imports) = match &evidence {
        Evidence::Key(id) => {
            let past = KeyPast::of(rows, *id)?;
            let placed_by = old.imports_supporting_key(rows, &rows.required(&id.row_key())?)?;
            (placed_by, past.joined.map(|joined| imports_supporting_id(&old.usage, &joined.source)))
        }
        Evidence::Id(id) => (imports_supporting_id(&old.usage, id), None),
        Evidence::Row => Default::default(),
    };
    let mut guess = Guess {
        evidence,
        named_at: other_imports.map(|row| row.at).max().unwrap_or_default(),
        // Keys and users from another record keep their old timestamps, so after such a merge no time counts as safe.
        alone_until: if joined_at > Some(until) { Timestamp(0) } else { until },
        used_by: SupportingImports::default(),
        placed_by,
        ..Guess::of_label((from, to), SupportingImports::of(context.import), context.at)
    };
    let (from_domain, to_domain) = (domain_of(rows, from)?, domain_of(rows, to)?);
    let domains_match = from_domain.is_empty()
        || to_domain.is_empty()
        || is_same_domain(&crate::policy::in_force(rows)?.domains, &from_domain, &to_domain);
    // No undo can refute the guess if both records have the same host name, or if a device caused the merge: a device
    // only joins a record that has its name.
    if domains_match && (context.import.is_none() || from.has_host_of(to)) {
        guess.close();
    }
    Ok((guess, id_imports.unwrap_or_default()))
}

/// Adds `guess` to the record `machine`.
pub(super) fn note(
    context: &mut ApplyContext<'_>,
    machine: &MachineId,
    guess: Guess,
) -> Result<(), StateError> {
    change(context, machine, |_, computer| {
        computer.usage.renames.note_guess(guess);
        Ok(())
    })
}

/// Records that data has reached `machine` under `name`. If a guess links that name (such as a serial number) to the
/// computer, the guess now counts as used.
pub(super) fn use_label(
    context: &mut ApplyContext<'_>,
    machine: &MachineId,
    name: &MachineId,
) -> Result<(), StateError> {
    if machine.has_host_of(name) || renames_of(context.state, machine)?.guess_of_label(name).is_none() {
        return Ok(());
    }
    let import = context.import;
    change(context, machine, |_, computer| {
        computer.usage.renames.use_label(name, import);
        Ok(())
    })
}

/// Records that a row of `import` was matched to `machine` by the source `id`. `id_imports` support that id.
pub(super) fn use_id(
    context: &mut ApplyContext<'_>,
    (machine, id): (&MachineId, &MachineId),
    id_imports: SupportingImports,
    import: Option<RequestId>,
) -> Result<(), StateError> {
    change(context, machine, |rows, computer| {
        let renames = &mut computer.usage.renames;
        if let (None, Some(first)) = (renames.guess_of_label(id), id_imports.all().first()) {
            let at = rows.row::<ImportLog>(&first.row_key())?.map_or(Timestamp(0), |log| log.began_at);
            renames.note_guess(Guess::of_label((machine, id), id_imports, at));
        }
        if !machine.has_host_of(id) {
            renames.use_label(id, import);
        }
        Ok(())
    })
}

/// Adds the current import to the supporting imports of each guess of `machine` that `is_confirmed` selects.
pub(super) fn confirm(
    context: &mut ApplyContext<'_>,
    machine: &MachineId,
    is_confirmed: impl Fn(&Guess) -> bool,
) -> Result<(), StateError> {
    let guesses = renames_of(context.state, machine)?.guesses;
    let adds_support = |import: &RequestId| {
        guesses.iter().any(|guess| is_confirmed(guess) && guess.said_by.would_add(*import))
    };
    let Some(import) = context.import.filter(adds_support) else { return Ok(()) };
    revise(context, machine, |guesses| {
        guesses.iter_mut().filter(|guess| is_confirmed(guess)).for_each(|guess| guess.said_by.add(import))
    })
}

/// Removes the support of `import` from the guesses of `machine`. If that could take a key from its user, it counts
/// against the daily limit and may wait for approval. `are_rows_undone` says that the import's rows were taken back.
pub(super) fn undo(
    context: &mut ApplyContext<'_>,
    import: RequestId,
    machine: &MachineId,
    are_rows_undone: bool,
) -> Result<(), StateError> {
    let guesses = renames_of(context.state, machine)?.guesses;
    let refutes = |guess: &Guess| {
        guess.is_used() && [guess.said_by.all(), guess.placed_by.all()].contains(&&[import][..])
    };
    if guesses.is_empty() || (guesses.iter().any(refutes) && !may_change(context, machine, String::new())?) {
        return Ok(());
    }
    let used = guesses.iter().filter(|guess| are_rows_undone && guess.used_by.all().contains(&import));
    let is_use_gone = match used.map(|guess| guess.alone_until).min() {
        Some(since) => !may_have_key_of(context, import, machine, since)?,
        None => false,
    };
    revise(context, machine, |guesses| {
        for guess in guesses {
            guess.said_by.remove(import);
            guess.placed_by.remove(import);
            if is_use_gone {
                guess.used_by.remove(import);
            }
        }
    })
}

/// Whether `machine` has an imported key that was escrowed after `since`, is not withdrawn, and is supported by no
/// import other than `import`.
fn may_have_key_of(
    context: &ApplyContext<'_>,
    import: RequestId,
    machine: &MachineId,
    since: Timestamp,
) -> Result<bool, StateError> {
    let computer = access_of(context, machine)?;
    for key in first_keys_of(context.state, machine, KEYS_PER_MACHINE_MAX)? {
        if key.escrowed_at > since
            && key.state != KeyState::Withdrawn
            && computer.rests_on_imports(&key)
            && computer
                .imports_supporting_key(context.state, &key)?
                .all()
                .iter()
                .all(|supporter| *supporter == import)
        {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Records that `evidence` has moved from `machine` to `to`. A move back to the old name refutes the guesses based on
/// it.
pub(crate) fn note_moved(
    context: &mut ApplyContext<'_>,
    (machine, to): (&MachineId, &MachineId),
    evidence: &Evidence,
) -> Result<(), StateError> {
    if renames_of(context.state, machine)?.guesses.iter().all(|guess| guess.evidence != *evidence) {
        return Ok(());
    }
    let domains = crate::policy::in_force(context.state)?.domains.clone();
    let is_reversed = |guess: &&mut Guess| {
        guess.evidence == *evidence && !guess.said_by.is_none() && is_same_id(&domains, &guess.from, to)
    };
    revise(context, machine, |guesses| {
        guesses
            .iter_mut()
            .filter(is_reversed)
            .for_each(|guess| (guess.said_by, guess.was_reversed) = (SupportingImports::ALL_UNDONE, true))
    })
}

/// Applies `edit` to the guesses of `machine`, and then updates the record so that exactly the refuted guesses put it
/// in doubt. A refuted guess that nothing has used causes no doubt; its serial number or source id is freed instead.
fn revise(
    context: &mut ApplyContext<'_>,
    machine: &MachineId,
    edit: impl FnOnce(&mut [Guess]),
) -> Result<(), StateError> {
    let before = renames_of(context.state, machine)?;
    change(context, machine, |rows, computer| {
        let mut guesses = std::mem::take(&mut computer.usage.renames.guesses);
        edit(&mut guesses);
        for guess in guesses.iter_mut().filter(|guess| guess.is_refuted()) {
            if computer.is_confirmed_by_device(guess) {
                guess.close();
            } else if guess.placed_by.are_all_undone() && was_only_a_name(rows, computer, guess)? {
                guess.placed_by = SupportingImports::default();
            }
        }
        replace_doubts(&mut computer.usage.renames, &guesses);
        guesses.retain(|guess| guess.evidence != Evidence::Row || guess.is_open());
        computer.usage.renames.guesses = guesses;
        Ok(())
    })?;
    let computer = access_of(context, machine)?;
    for guess in computer
        .usage
        .renames
        .guesses
        .iter()
        .filter(|guess| guess.is_void() && !before.guesses.contains(guess))
    {
        labels::alias_rows(machine, &guess.to)
            .for_each(|row| context.state.delete::<MachineName>(&row.key()));
    }
    // An officer may already have given the computer its old name back, which ends the doubt.
    if computer.rename_would_end_doubt(context.state, machine)? {
        end_doubt_if_resolved(context, machine)
    } else {
        Ok(())
    }
}

/// Removes the doubts that came from `guesses` (unless the list is full), and adds those that the guesses cause now.
fn replace_doubts(renames: &mut Renames, guesses: &[Guess]) {
    let doubts = || guesses.iter().map(|guess| (guess, guess.doubt()));
    let joined_by = |guess: &Guess| Some(guess.at).filter(|_| guess.evidence != Evidence::Row);
    let is_full = renames.unreviewed_renames().count() == LOST_RENAMES_MAX;
    for (guess, doubt) in doubts().filter(|_| !is_full) {
        if renames.lost.extract_if(.., |lost| lost.is_like(&doubt)).count() > 0 {
            renames.joined_at = renames.joined_at.max(joined_by(guess));
        }
    }
    for (guess, doubt) in doubts().filter(|(guess, _)| guess.casts_doubt()) {
        // Date the doubt before everything that the rename brought in, so that the earlier users keep the earlier keys.
        renames.joined_at =
            renames.joined_at.map(|at| if Some(at) == joined_by(guess) { doubt.at } else { at });
        renames.note(doubt);
    }
    // If the evidence was under the wrong computer to begin with, even those users and keys may not belong together.
    let misfiled =
        guesses.iter().filter(|guess| guess.placed_by.are_all_undone()).map(|guess| guess.at).max();
    renames.joined_at = renames.joined_at.max(misfiled);
    if renames.in_doubt_since().is_none() {
        renames.accepted.clear();
    }
}

/// Whether nothing remains of the computer `guess.from` except keys that were also imported under `guess.to`.
fn was_only_a_name(rows: &dyn Rows, computer: &Computer, guess: &Guess) -> Result<bool, StateError> {
    if resolve(rows, &guess.from, "")?.id() == computer.machine
        || computer
            .assignments
            .iter()
            .any(|assignment| !assignment.source.is_import() && assignment.rights_from < guess.at)
        || computer.imports.iter().any(|row| row.at <= guess.named_at)
    {
        return Ok(false);
    }
    for key in first_keys_of(rows, &computer.machine, KEYS_PER_MACHINE_MAX)? {
        let claims = KeySources::read(rows, key.id)?.claims;
        if key.escrowed_at <= guess.named_at.max(guess.alone_until)
            && key.state != KeyState::Withdrawn
            && guess.evidence != Evidence::Key(key.id)
            && !claims
                .iter()
                .any(|claim| claim.import.is_some_and(|import| guess.said_by.all().contains(&import)))
        {
            return Ok(false);
        }
    }
    Ok(true)
}
