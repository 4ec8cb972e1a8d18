//! Tests of the whole domain: scripts with their expected output, and properties of random commands.

mod access;
mod census;
mod company;
mod golden;
mod invitations;
mod levels;
mod lineage;
mod moves;
mod notify;
pub mod pinned;
mod properties;
mod recipients;
mod retention;
mod revocation;
#[path = "../../../tests/common/search.rs"]
mod search;
mod wording;
