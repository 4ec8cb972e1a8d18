//! Ends a person's sessions of the portal at every node.

use crate::access::credential::SessionGeneration;
use crate::apply::{ApplyContext, ApplyError};
use crate::command::Reply;
use crate::reports::lookup;
use crate::state::State;

/// The command names the generation, so a retry that arrives late leaves newer sessions alone.
pub(crate) fn apply<S: State>(context: &mut ApplyContext<'_, S>, ended: u64) -> Result<Reply, ApplyError> {
    let person = context.by().person();
    if lookup::session_generation(context.state, &person)? <= ended {
        context.state.put(&SessionGeneration { person, current: ended.saturating_add(1) });
    }
    Ok(Reply::SignedOut)
}
