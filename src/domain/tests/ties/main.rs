//! Tests of the rule of ties: who gets which key. See README.md.
#![allow(clippy::unwrap_used, reason = "a failure in a helper is a failure of its test")]

mod cases;
mod clauses;
mod cluster;
mod company;
#[path = "../../../../tests/common/search.rs"]
mod search;
