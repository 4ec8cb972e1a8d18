//! The domain: which keys are escrowed, who may see them, and what is recorded of it. It is pure: no async, no I/O, no
//! clock, no randomness.
//!
//! The node that receives a secret checks it with [`strongroom_values::secrets::canonical`] and seals it. The
//! [command](crate::dispatch::Command) with the sealed secret goes to the leader, which applies it. That gives the answer, and
//! the changed rows for the log.
//!
//! Each topic has a folder with its rows, commands, rules, audit events and queries. A topic uses only those below it
//! in this table, and a test keeps that order. Where a change matters to a higher topic, the lower one returns or
//! [notes](context) what has happened, and [`dispatch`] passes that on.
//!
//! | module | what it is for |
//! |---|---|
//! | `testing` | a replica in memory, for tests |
//! | [`dispatch`] | the list of all commands and replies, and the topic that applies each |
//! | [`search`] | finds keys and computers by what a caller says |
//! | [`reports`] | reports on the fleet, and the census |
//! | [`salvage`] | brings back keys and changes from a lost history |
//! | [`trail`] | reads, verifies and expires the audit trail, across all topics |
//! | [`backups`] | backups, drills, restores, and recovery from one node |
//! | [`corrections`] | an officer's corrections, purges and erasures |
//! | [`imports`] | keys and computers from other systems, and the undo of an import |
//! | [`directory`] | imported accounts: leavers, joiners and released names |
//! | [`reveals`] | who is shown a key, with or without a quorum |
//! | [`escrow`] | stores a key, and settles its conflicts with stored ones |
//! | [`access`] | an officer's changes to the users and devices of a computer |
//! | [`naming`] | labels, renames and merges of computers |
//! | [`compliance`] | uploaded reports, the compliance policy, exemptions, and the verdict |
//! | [`filing`] | the place and the state of a stored key, and its rotation |
//! | [`reseal`] | seals the stored keys under a new data key |
//! | [`enrolment`] | enrolment keys, and the enrolment of devices |
//! | [`computers`] | everything that is known of a computer, with its keys, and how it is changed |
//! | [`ties`] | **the rule of who gets a key** |
//! | [`people`] | the names of a person, staff profiles, invitations and sessions |
//! | [`cluster`] | members, the keyring, and offline recipients |
//! | [`policy`] | the policy for keys |
//! | [`import_log`] | what each import has done, and how much it may change |
//! | [`revocation`] | certificate revocation lists |
//! | [`approvals`] | two-person control |
//! | [`notify`] | how far each receiver of notifications has come |
//! | [`denials`] | the limit on denied requests |
//! | [`context`] | the rows, time, caller and log position of a command |
//! | [`audit`] | chains the events of any topic |
//! | [`keys`] | what a key is, and where it came from |
//! | [`callers`] | who calls, what each role may do, and why a caller is denied |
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
pub mod reseal;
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
