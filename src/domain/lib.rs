//! The domain: which keys are escrowed, who may see them, and what is recorded of it. It is pure: no async,
//! no I/O, no clock, no randomness.
//!
//! The node that receives a secret checks it with [`strongroom_values::secrets::canonical`] and seals it. The [`command`](crate::dispatch::action) with the sealed
//! secret goes to the leader, which [applies](crate::dispatch) it. That gives the answer, and the changed rows for the log.
//! [`reports`] read the same rows.
//!
//! A topic imports only those below it; a test keeps that order. Each declares its own rows, and reads them in its `lookup`.
//!
//! | module | what it is for |
//! |---|---|
//! | `testing` | a replica in memory, for tests |
//! | [`apply`](crate::dispatch) | the effect of each command, by the same topics |
//! | [`reports`] | lookups, the search, and reports for people |
//! | [`command`](crate::dispatch::action) | the commands and their answers |
//! | `salvage` | the changes that come back from a lost history |
//! | [`audit`] | the audit chain, the journals of nodes without a quorum, and notifications |
//! | [`compliance`] | the compliance policy, exemptions, and the verdict on a machine |
//! | [`access`] | who is who, and who gets a key: names, devices, people, invitations, scopes, reveals |
//! | [`keys`] | escrowed keys, their rotation and their sources |
//! | [`machines`](crate::computers) | machines, and what devices and imports say about them |
//! | [`policy`] | which role may do what, and the policy of reveals |
//! | [`cluster`] | members, the keyring, backups, and the clusters that this one has replaced |
//! | [`state`] | tables, rows and feature levels |

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

pub mod access;
pub mod approvals;
pub mod audit;
pub mod backups;
pub mod callers;
pub mod cluster;
pub mod compliance;
pub mod computers;
pub mod context;
pub mod corrections;
pub mod denials;
pub mod directory;
pub mod dispatch;
pub mod enrolment;
pub mod escrow;
pub mod filing;
pub mod import_log;
pub mod imports;
pub mod keys;
pub mod naming;
pub mod notify;
pub mod people;
pub mod policy;
pub mod reports;
pub mod reveals;
pub mod revocation;
pub mod salvage;
pub mod search;
pub mod state;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
#[cfg(test)]
mod tests;
pub mod ties;
pub mod trail;
