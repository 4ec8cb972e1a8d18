//! Reads the data that earlier releases have stored. It is called only where a data directory is opened or salvaged.
//!
//! | module | contents |
//! |---|---|
//! | `entries` | the log entries of releases up to 0.4.0, which hold commands |
//! | `log` | converts a log of such entries |
//! | `tests` | among them the bytes that releases have stored, which must keep decoding |

mod entries;
mod log;

pub use self::entries::OldEntry;
pub use self::log::{apply_committed, convert_log, has_old_entries, take_over};

#[cfg(test)]
mod tests;
