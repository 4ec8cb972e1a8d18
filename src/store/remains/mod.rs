//! Reads whatever is left on the disk of a node. The disk may be failing, or read-only, so databases, snapshots and the
//! [log](crate::log::scan) are read each by itself.
//!
//! | file | contents |
//! |---|---|
//! | `states` | whole databases and snapshots |
//! | `fragments` | single rows of those that are not whole, and of damaged log entries |
//! | `sectors` | reading past errors of the disk |
//! | `snapshot` | a state as a snapshot, for a restore on another disk |
//! | `repair` | a new log for a restore in place: the only part that writes to the disk |

mod fragments;
mod repair;
pub(super) mod sectors;
mod states;

pub use self::fragments::{TakeRow, search_entry};
pub use self::repair::Repair;
pub use self::states::{States, WholeState};
