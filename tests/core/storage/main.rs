//! The storage of a node: its guarantees across crashes, snapshots and damage.

#![allow(clippy::unwrap_used)]

mod compaction;
mod crash;
mod cut_off;
mod export;
mod power_cut;
mod properties;
mod replace;
mod snapshots;

use strongroom_testing::{database, sample, support};
