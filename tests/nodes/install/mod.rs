//! The installer on temporary roots, and the backup hook with a stand-in for the program.
//!
//! `tests/systems/package` covers what needs a whole system: the Debian package, full and read-only disks, and the
//! dispatcher of the QEMU guest agent.
#![allow(clippy::unwrap_used)] // a test that cannot go on should stop where it is

mod failures;
mod hook;
mod life_cycle;
mod root;
