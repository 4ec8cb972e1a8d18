//! Salvage at feature levels 5 to 11. A key is not withheld, and its users are added to the computer's list.

use super::{put_key, users_until};
use crate::apply::ApplyContext;
use crate::apply::machines::earlier::note_users;
use crate::command::SalvagedKey;
use crate::reports::lookup;
use crate::state::{StateError, StateExt as _};

pub(super) fn store(context: &mut ApplyContext<'_>, salvaged: &SalvagedKey) -> Result<(), StateError> {
    let existing = lookup::machine(context.state, &salvaged.key.machine)?;
    let mut machine = put_key(context, salvaged, existing)?;
    note_users(context, &mut machine, users_until(salvaged, context.at).collect());
    context.state.put(&machine);
    Ok(())
}
