//! Ends a person's portal sessions on every node.

use crate::access::credentials::source::SessionGeneration;
use crate::apply::{ApplyContext, ApplyError};
use crate::command::Reply;
use crate::reports::lookup;
use crate::state::StateExt as _;

/// Ends the sessions up to `generation`. Because the command names it, a late retry does not end newer sessions.
pub(crate) fn apply(context: &mut ApplyContext<'_>, generation: u64) -> Result<Reply, ApplyError> {
    let person = context.by().person();
    if lookup::session_generation(context.state, &person)? <= generation {
        context.state.put(&SessionGeneration { person, current: generation.saturating_add(1) });
    }
    Ok(Reply::SignedOut)
}
