//! What several benchmarks use.
#![allow(missing_docs, clippy::new_without_default, reason = "only benchmarks use it")]

pub mod keys;
pub mod machines;
pub mod metrics;
pub mod restart;
pub mod running;
pub mod snapshots;
pub mod steady;
pub mod upload;

use strongroom_testing as common;
