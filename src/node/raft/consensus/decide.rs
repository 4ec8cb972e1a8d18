//! Runs the rules for a batch of commands, and turns their changes into one log entry. Only the leader does this, once.

use std::borrow::Borrow;
use std::panic::{AssertUnwindSafe, catch_unwind};

use strongroom_domain::dispatch::{Answer, Command, Reply};
use strongroom_domain::keys::sealer::{NoSealer, Sealer};
use strongroom_domain::state::cache::Cached;
use strongroom_domain::state::{State, StateError};
use strongroom_store::decision::{DECISION_MAX_BYTES, Decision};
use strongroom_store::transaction::Transaction;
use strongroom_store::view::View;
use strongroom_values::ids::LogPosition;
use strongroom_values::refusal::Refusal;

/// An entry is closed by the command that brings its rows to this size. A small command may change large rows.
const ENTRY_FULL_BYTES: usize = 1024 * 1024;
const CRASHED: &str = "a bug in Strongroom has ended this request. Report it with the log of the leader";

/// What a command does to the state, at a position in the log.
pub(super) type Rules = fn(&Command, &mut dyn State, LogPosition, &dyn Sealer) -> Result<Answer, StateError>;

/// Decides `commands`, which move no key, on the state of `view`, for the log entry at `position`. Blocks.
///
/// Returns the entry, and the answers to as many of the first commands as it covers: at least one. It ends before a
/// command that fails or changes too much, so that such a command leaves no row and takes no other with it.
///
/// # Errors
/// [`StateError`] if the first command cannot read a row, or panics.
pub fn decide(
    view: &View,
    position: LogPosition,
    commands: &[impl Borrow<Command>],
) -> Result<(Decision, Vec<Answer>), StateError> {
    decide_by(Command::apply, &NoSealer, view, position, commands)
}

/// As [`decide`], by the given `rules`. The entry gets its own copy of `unused`, which has sealed nothing yet.
pub(super) fn decide_by(
    rules: Rules,
    unused: &(impl Sealer + Clone),
    view: &View,
    position: LogPosition,
    commands: &[impl Borrow<Command>],
) -> Result<(Decision, Vec<Answer>), StateError> {
    let (mut transaction, sealer) = (Transaction::over(view.clone()), unused.clone());
    // The commands share a cache, so that they decode the policy and the keyring only once.
    let (mut state, mut answers) = (Cached::new(&mut transaction), Vec::new());
    for command in commands {
        let answer =
            catch_unwind(AssertUnwindSafe(|| rules(command.borrow(), &mut state, position, &sealer)));
        let answer = answer.unwrap_or_else(|_| Err(StateError(CRASHED.into())));
        let answer = state.inner().check().and(answer);
        let bytes = state.inner().changed_bytes();
        match answer {
            Ok(answer) if bytes <= DECISION_MAX_BYTES => answers.push(answer),
            _ if !answers.is_empty() => {
                return decide_by(rules, unused, view, position, &commands[..answers.len()]);
            }
            Ok(_) => {
                return Ok((Decision::empty(view.position().unwrap_or_default()), vec![too_large(bytes)]));
            }
            Err(error) => return Err(error),
        }
        if bytes >= ENTRY_FULL_BYTES {
            break;
        }
    }
    drop(state);
    Ok((transaction.into_decision()?, answers))
}

fn too_large(bytes: usize) -> Answer {
    let why = format!(
        "this request would change {} MiB of records, and the limit for one request is {} MiB. Send fewer \
         keys or computers at once",
        bytes.div_ceil(1 << 20),
        DECISION_MAX_BYTES >> 20
    );
    Answer { reply: Reply::Refused(Refusal::Conflict(why)), denial: None }
}
