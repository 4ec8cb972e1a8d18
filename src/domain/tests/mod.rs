//! Tests of the whole domain: scripts with their expected output, and single topics. `scenarios/` is a program of its own.

mod golden;
mod invitations;
mod levels;
mod lineage;
mod moves;
mod notify;
pub mod pinned;
mod recipients;
mod retention;
mod revocation;
mod wording;
