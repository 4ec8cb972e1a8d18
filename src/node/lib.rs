//! A member of a Strongroom cluster.
//!
//! A module imports only those below it in this list:
//!
//! | module | what it is for |
//! |---|---|
//! | [`server`] | builds a node from its configuration, serves its ports, and stops it; also the offline tools |
//! | [`web`] | the web port: the portal, the JSON API, signing in |
//! | [`grpc`] | the gRPC adapters, and the service for other nodes |
//! | [`service`] | the operations, with their checks of roles and input, and their one error |
//! | [`notify`] | follows the audit trail, and sends webhooks, syslog and mail |
//! | `approval_cause` | why a request needs approval, and whether its computer is lost |
//! | `key_cause` | why somebody does not get a key, and the next step, in words |
//! | [`https`] | a small client for calls to other services |
//! | [`backup`] | backup files: write, verify, restore, drill, schedule |
//! | [`raft`] | commits commands, changes the members, and runs the background tasks; no other module names openraft |
//! | [`disk`] | the journal, cut-off keys and other files beside the state; reading a damaged disk |
//! | [`seal`] | the keyring; seals and opens secrets |
//! | [`metrics`] | the counters and timers of a node |
//! | [`telemetry`] | logs |

mod approval_cause;
pub mod backup;
pub mod disk;
pub mod grpc;
pub mod https;
mod key_cause;
pub mod metrics;
pub mod notify;
pub mod raft;
pub mod seal;
pub mod server;
pub mod service;
pub mod telemetry;
pub mod web;
