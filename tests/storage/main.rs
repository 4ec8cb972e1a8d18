//! The storage of a node: what must hold across crashes, snapshots and damage.

#![allow(clippy::unwrap_used)]

mod compaction;
mod crash;
mod cut_off;
#[path = "../common/database.rs"]
#[allow(dead_code, reason = "each test binary uses its own part")]
mod database;
#[path = "../nodes/nemesis/disks.rs"]
#[allow(dead_code, reason = "each test binary uses its own part")]
mod disks;
mod export;
mod power_cut;
mod properties;
mod replace;
#[path = "../common/rows.rs"]
mod rows;
mod sample;
mod snapshots;
mod support;
