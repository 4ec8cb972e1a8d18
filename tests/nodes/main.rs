//! Process tests: real nodes over mutual TLS, and the command line.
//!
//! They share one test binary, because linking a binary takes as long as running most of these tests. `cargo test`
//! leaves it out; `tests/nodes/run` runs it.

mod access;
mod addresses;
mod agent;
mod audit;
mod backup;
mod by_hand;
mod cases;
mod certificates;
mod cli;
mod clones;
mod cluster;
mod compliance;
mod configuration;
mod control;
mod control_imports;
mod costs;
mod custody;
mod deployment;
mod desk;
mod dev;
mod disks;
mod distance;
mod domain_accounts;
mod drain;
mod fleet;
mod gate;
mod healing;
mod identity;
mod import;
mod input;
mod install;
mod keyring;
mod library;
mod lists;
mod many_keys;
mod membership;
mod moves;
mod nemesis;
mod observability;
mod partition;
mod pilot;
mod readme;
mod recovering;
mod released;
mod reports;
mod restore_in_place;
mod retention;
mod rotation;
mod salvage;
mod setup;
mod succession;
mod survivors;
mod upgrade;
mod user_names;
mod without_quorum;

use strongroom_testing as common;
