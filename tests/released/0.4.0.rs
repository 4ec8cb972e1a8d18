//! The documented library of 0.4.0. It must compile with every later version: never adapt it.

#[rustfmt::skip]
#[path = "shapes-0.4.0.rs"]
mod shapes;
#[rustfmt::skip]
#[path = "signatures-0.4.0.rs"]
mod signatures;
