//! What several benchmarks use.
#![allow(missing_docs, clippy::new_without_default, reason = "only benchmarks use it")]

pub mod disk;
mod encrypted;
pub mod figures;
pub mod fill;
pub mod headline;
pub mod keys;
pub mod load;
pub mod machines;
pub mod meter;
pub mod metrics;
pub mod ours;
pub mod payload;
pub mod postgres;
pub mod process;
pub mod restart;
pub mod round;
pub mod running;
pub mod sample;
pub mod snapshots;
pub mod steady;
pub mod trust;
pub mod upload;
pub mod visitor;

use strongroom_testing as common;
