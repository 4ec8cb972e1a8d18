//! The domain: which keys are escrowed, who may see them, and what is recorded of it. It is pure: no async,
//! no I/O, no clock, no randomness. So every replica that applies the same entries reaches the same state.
//!
//! The node that receives a secret checks it with [`secrets::canonical`] and seals it. The [`command`] with
//! the sealed secret is proposed. Once it is committed, every replica runs [`apply::apply`], which changes
//! the state and gives the answer. [`lookup`] reads the same rows.
//!
//! | file | contents |
//! |---|---|
//! | [`ids`] | identifiers, validated when they are made |
//! | [`typed`], [`json`] | lenient reading of what people type and programs write |
//! | [`secrets`] | kinds of recovery secrets and their formats |
//! | [`command`] | the replicated commands and their answers |
//! | [`apply`] | the effect of each command on the state |
//! | [`features`] | which commands every member can apply |
//! | `legacy` | the rules of earlier feature levels, by which old logs replay |
//! | `growth`, `latest`, `released` | how stored types gain fields and variants; their form today; their released forms |
//! | [`state`] | the tables, as apply and lookups see them |
//! | [`records`] | the stored records: machines, keys, nodes, the keyring |
//! | [`rows`] | the table and the key of each record |
//! | [`lookup`] | reading the state, and finding keys |
//! | [`search`] | the forgiving search for key ids, and for parts of names |
//! | [`policy`] | which role may do what, and the policy of reveals |
//! | [`disclosure`] | the rules of a reveal |
//! | [`scope`] | the groups of machines that a desk is limited to |
//! | [`access`] | the users and devices of a machine, and which keys they get |
//! | [`people`] | the names of a person, and their account at the identity provider |
//! | [`credential`] | accounts at the identity provider |
//! | [`key_requests`] | recent requests for keys, and what became of them |
//! | [`journal`] | decisions of a node without a quorum |
//! | [`rotation`] | which keys must be replaced, and which wait to be confirmed |
//! | [`enrolment`] | enrolment keys, and the devices that have their certificates from the cluster |
//! | [`invitations`] | invitations, and the people and nodes that have their certificates from the cluster |
//! | [`revocation`] | the revocation lists of other CAs |
//! | [`names`] | which machine a name means |
//! | [`filing`] | the commands that import, correct and erase |
//! | [`sources`] | the imports that named a key, and the keys that share a secret |
//! | [`unapplied`] | keys in log entries that were cut off, and how they are judged |
//! | `salvage` | the changes that come back from a lost history, beside its keys |
//! | [`inventory`] | what imports say about machines |
//! | [`compliance`] | reports of devices about their volumes, and how they compare with the policy |
//! | [`reports`] | reports for people: machine by machine, and about the audit trail |
//! | [`audit`] | the hash chain of audit records, its exports and their check |
//! | [`backup`] | the last verified backup and the last drill of each node |
//! | [`notify`] | how far each receiver of notifications has come in the audit trail |
//! | [`lineage`] | the clusters that this one has replaced |
//! | [`recipients`] | the offline recipients of the keyring |
//! | [`tally`] | counts of recent events, for limits |
//! | [`secret`], [`deposit`] | plaintext that is wiped after use, and a key before it is sealed |
//! | [`times`], `text` | times and text files as people and other systems write them |
//! | [`memory`], `testing`, `mutation` | for tests: a state in memory, a replica on it, and rules that are broken on purpose |

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

pub mod access;
pub mod apply;
pub mod audit;
pub mod cluster;
pub mod command;
pub mod compliance;
pub mod keys;
#[doc(hidden)]
pub mod latest;
mod legacy;
pub mod machines;
#[doc(hidden)]
pub mod mutation;
pub mod policy;
mod released;
pub mod reports;
#[doc(hidden)]
pub mod salvage;
pub mod state;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
pub mod values;

pub use crate::released::paths::*;

#[cfg(test)]
mod tests;
