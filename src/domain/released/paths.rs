//! The released path of everything that has moved since. Our own code does not use these.
//!
//! A module that has kept its name exports its part of this file in one line.
#![allow(missing_docs, reason = "each item has its text at today's path")]

pub use crate::access::{credential, disclosure, enrolment, invitations, names, people, revocation, scope};
pub use crate::apply::unapplied;
pub use crate::audit::{journal, key_requests, notify};
pub use crate::cluster::{backup, lineage, recipients};
pub use crate::command::{deposit, filing};
pub use crate::keys::{rotation, sources};
pub use crate::machines::inventory;
pub use crate::reports::{lookup, search};
pub use crate::state::{features, memory, records, rows};
pub use crate::values::{ids, json, secret, secrets, tally, text, times, typed};

pub(crate) mod compliance {
    pub use crate::machines::reported::{codes, contact, facts, history, record, state, state_at, words};
    pub use crate::reports::waiting;
}
