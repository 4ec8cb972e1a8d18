//! Tests of the whole domain: scripts with their expected output, and single topics. `scenarios/` is a program of its own.

mod golden;
mod invitations;
mod lineage;
mod messages;
mod moves;
mod notify;
mod recipients;
mod retention;
mod revocation;
