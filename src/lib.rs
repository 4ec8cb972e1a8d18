//! Strongroom: a replicated escrow for disk-encryption recovery keys and compliance records.
//!
//! This library re-exports the crates of the workspace. A program that only calls a cluster can depend on
//! `strongroom-client` instead, and then builds no server. `docs/architecture.md` explains the crates.
//!
//! | module | what it is for |
//! |---|---|
//! | [`client`] | calls a cluster, with failover and retries |
//! | [`proto`], [`metadata`] | the gRPC messages and services, and their metadata |
//! | [`tls`] | identities, certificates and the built-in CA |
//! | [`signed`] | receipts and other statements that verify offline |
//! | [`domain`], [`secret`] | identifiers, records and rules; secrets that are wiped after use |
//! | [`agent`] | the agent of a device |
//! | [`import`] | reads keys and machines from the files of other systems |
//! | [`server`], [`config`], [`backup`] | runs a node inside your program, and reads its backups |
//! | [`local_cluster`] | runs a cluster of processes on this machine, for tests |
//!
//! The other modules are internals of the program. On Windows there is no node, so the last two rows are missing.

pub mod cli;
pub mod import;
#[cfg(unix)]
pub mod install;

pub use {
    strongroom_agent as agent, strongroom_client as client, strongroom_config as config,
    strongroom_domain as domain,
    strongroom_domain::values::secret,
    strongroom_protocol::{metadata, proto, signed, tls},
};
#[cfg(unix)]
pub use {
    strongroom_local_cluster as local_cluster,
    strongroom_node::{backup, server},
};
