//! Long stories about who gets which key, and properties of random commands. See README.md.
//!
//! As a program of their own, these tests use the rules as CI has optimised them.
#![allow(clippy::unwrap_used, reason = "a failure in a helper is a failure of its test")]

mod access;
mod census;
mod properties;
#[allow(dead_code, reason = "other test programs use the rest")]
#[path = "../../../../tests/common/search.rs"]
mod search;
mod trail_index;
