//! Real nodes: processes of the program over mutual TLS, and the program itself on the command line.
//!
//! One test binary for all of them: linking one takes as long as most of their tests.

#[path = "../common/mod.rs"]
mod common;

mod access;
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
mod custody;
mod demo;
mod deployment;
mod desk;
mod dev;
mod disks;
mod documented;
mod drain;
mod gate;
mod healing;
mod identity;
mod import;
mod input;
mod keyring;
mod membership;
mod names;
mod nemesis;
mod observability;
mod pages;
mod partition;
mod readme;
mod recover_cluster;
mod recovering;
mod released;
mod reports;
mod retention;
mod rooms;
mod rotation;
mod salvage;
mod succession;
mod survivors;
mod upgrade;
mod without_quorum;
