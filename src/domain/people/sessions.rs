//! Sessions of the portal: sign-ins are audited, up to an hourly limit for each person, and a sign-out ends them on every node.

use serde::{Deserialize, Serialize};
use strongroom_rows::StateError;
use strongroom_values::ids::{Role, Timestamp};
use strongroom_values::tally::HOUR_MS;

use crate::approvals::endings;
use crate::approvals::reveal::{APPROVALS_MAX, Approval};
use crate::callers::Operation;
use crate::context::{ApplyError, Context, check_count};
use crate::denials::{self, is_power_of_ten};
use crate::people::PersonEvent;
use crate::state::rows::row;
use crate::state::{Row, Rows, RowsExt as _, StateExt as _};

/// Most sign-ins per person and hour that are each audited. Beyond the limit, only the first, the tenth, the hundredth
/// and so on are audited.
pub const SIGN_INS_PER_HOUR_MAX: u64 = 30;

/// A sign-in at the portal.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NoteSignIn {
    /// The credential.
    pub way: SignInWay,
    /// All roles of the session.
    pub roles: Vec<Role>,
    /// The time, by the clock of the node. Without a quorum, the command comes much later.
    pub at: Timestamp,
}

/// The credential of a sign-in.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum SignInWay {
    /// A certificate in the browser.
    Certificate,
    /// A link from `strongroom portal`.
    Link,
    /// The identity provider.
    Provider,
}

/// Counts the sign-outs of a person. A portal session carries the count from when it began, and ends when the count
/// rises. This needs only one row per person, and no clock. People with the same account name in different domains
/// share a row.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SessionGeneration {
    /// The [person](strongroom_values::ids::Identity::person).
    pub person: String,
    /// Sessions of a lower generation have ended.
    pub current: u64,
}

pub(crate) fn note_sign_in(context: &mut Context<'_>, note: &NoteSignIn) -> Result<(), ApplyError> {
    // Every role for people may look up keys, and no role for programs may, so this check admits exactly the people.
    context.check_role(Operation::Find, "sign in")?;
    check_count("roles", note.roles.len(), Role::ALL.len())?;
    // Sign-ins have a separate counter, so that they never block the person's requests. Its key cannot collide with a
    // person's name, which never contains a space.
    let mut tally = denials::tally(context.state, &format!("{} signing in", context.by().person()))?;
    let is_within_limit = tally.slots.within(HOUR_MS, context.at) < SIGN_INS_PER_HOUR_MAX;
    tally.unrecorded += u64::from(!is_within_limit);
    if is_within_limit || is_power_of_ten(tally.unrecorded) {
        let NoteSignIn { way, roles, at } = note.clone();
        context.audit(PersonEvent::SignedIn { way, roles, signed_in_at: at, over_limit: tally.unrecorded });
    }
    if is_within_limit {
        tally.slots.count(context.at);
        tally.unrecorded = 0;
    }
    context.state.put(&tally);
    Ok(())
}

/// The current generation of the sessions of `person`.
pub fn session_generation(rows: &dyn Rows, person: &str) -> Result<u64, StateError> {
    Ok(rows.row::<SessionGeneration>(person.as_bytes())?.map_or(0, |row| row.current))
}

/// Ends the sessions up to `generation`. Because the command names it, a late retry does not end newer sessions.
pub(crate) fn sign_out(context: &mut Context<'_>, generation: u64) -> Result<(), ApplyError> {
    let person = context.by().person();
    if session_generation(context.state, &person)? <= generation {
        context.state.put(&SessionGeneration { person, current: generation.saturating_add(1) });
    }
    Ok(())
}

/// Ends the sessions and approval requests of `person`, so that the next holder of the name inherits none of them.
pub(crate) fn end_sessions_and_requests(context: &mut Context<'_>, person: &str) -> Result<(), StateError> {
    let current = session_generation(context.state, person)?.max(context.at.0).saturating_add(1);
    context.state.put(&SessionGeneration { person: person.to_owned(), current });
    let approvals: Vec<Approval> = context.state.rows(&[], None, APPROVALS_MAX)?;
    for approval in approvals.iter().filter(|approval| approval.asked_by.person() == person) {
        context.state.delete::<Approval>(&approval.key());
    }
    endings::end_consents_of(context, person).map(drop)
}

row!(SessionGeneration, SessionGeneration, |row| row.person.as_bytes().to_vec());
