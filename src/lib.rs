//! Strongroom: a replicated escrow for disk-encryption recovery keys and compliance records.
//!
//! # Crate map
//!
//! The folders are the architecture, and imports go one way, down this list:
//!
//! | room | what it is for |
//! |---|---|
//! | `main.rs` | flags to command to exit code; the only exit point |
//! | [`cli`] | one file per command; prints, holds no domain logic; only the offline commands ask |
//! | [`install`] | puts the program, its units and hooks on a machine, completely or not at all |
//! | [`local_cluster`] | a cluster of processes on this machine: for `dev`, `demo`, tests and benches |
//! | [`agent`] | the side of a Linux device: encrypts, takes over, rotates and proves LUKS2 volumes |
//! | [`import`] | keys and machines out of other systems' files; pure |
//! | [`client`] | the caller's library: endpoints, nearest node, failover, retries |
//! | [`server`] | builds a node from its configuration, serves it, drains it |
//! | [`http`] | the admin port: `/metrics`, `/livez`, `/readyz` |
//! | [`web`] | the web port: the portal, the JSON API, signing in; it calls the operations of [`service`] |
//! | [`grpc`] | the gRPC adapters of the operations, errors as gRPC statuses, and the service for other nodes |
//! | [`service`] | the operations, [`service::authz`] (identity to role), [`service::wire`] (protobuf to domain) and their one error |
//! | [`backup`] | the backup file: write, verify, restore, drill, and the schedule of a node |
//! | [`raft`] | the only room that names openraft: propose, read, membership, peer network, upkeep |
//! | [`store`] | the only room that names sled and raft-log: log, machine, snapshots, formats |
//! | [`seal`] | the keyring, sealing and opening of secrets, receipts, checkpoints of the audit trail |
//! | [`tls`] | identities, certificates, reload, the built-in CA |
//! | [`config`] | the configuration of a node or an agent: files, environment, defaults |
//! | [`metrics`] | counters and histograms |
//! | [`proto`] | the messages and services, generated from `proto/` |
//! | [`domain`] | the pure domain: no async, no I/O, no clock, no randomness |
//! | [`error`], [`metadata`], [`mutation`], [`mutex`], [`private_file`], [`secret`], [`task`], [`telemetry`], [`text`] | leaves; [`mutation`] breaks rules in builds for tests |
//!
//! # How data travels
//!
//! | | way |
//! |---|---|
//! | a write | `service/escrow.rs` → `raft/consensus/leader.rs` → `store/log` → `store/machine.rs` → [`domain::apply`]; the reply comes back the same way |
//! | a reveal without a quorum | `service/recovery.rs` → [`raft::upkeep::degraded_reveals`] → [`domain::journal::degraded`] → [`store::journal`]; it is recorded later by `domain/apply/reconcile.rs` |
//! | a report | `service/report` → [`store::export`] → [`store::spool`] → [`domain::reports`] → `cli/report` |
//! | an import | [`import`] → `client/escrow_many.rs` → `service/escrow_many.rs`, then as one write for many keys; machines go by `client/machines.rs` → `service/machines.rs` |

pub mod backup;
pub mod cli;
pub mod grpc;
pub mod http;
pub mod import;
pub mod install;
pub mod metrics;
pub mod raft;
pub mod seal;
pub mod server;
pub mod service;
pub mod telemetry;
pub mod web;

#[doc(hidden)]
#[deprecated(note = "use `domain`")]
pub use domain as escrow;
#[doc(hidden)]
#[deprecated(note = "use `metadata`")]
pub use metadata as request_id;
pub use strongroom_agent as agent;
pub use strongroom_client as client;
pub use strongroom_config as config;
pub use strongroom_domain::{self as domain, mutation, secret, text};
pub use strongroom_local_cluster as local_cluster;
pub use strongroom_protocol::{clock, metadata, proto, signed, tls};
pub use strongroom_store as store;
pub use strongroom_util::{error, mutex, private_file, task};
