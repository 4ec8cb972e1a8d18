//! Changes an entry as if the replica had read its own clock, for
//! [`Mutation::ApplyByOwnClock`](crate::mutation::Mutation).

use openraft::EntryPayload;
use strongroom_domain::latest::StoredCommand;
use strongroom_store::format;
use strongroom_values::ids::Timestamp;

use crate::types::Entry;

/// The entry, its command given at `now`.
pub fn stamped(entry: &Entry, now: Timestamp) -> Entry {
    let mut entry = entry.clone();
    if let EntryPayload::Normal(commands) = &mut entry.payload {
        for bytes in &mut commands.0 {
            let mut command: StoredCommand<'_> = format::decode(bytes).expect("the harness proposed it");
            command.at = now;
            *bytes = format::encode(&command).into();
        }
    }
    entry
}
