//! Escrowed keys, and what becomes of them.

pub mod rotation;
pub mod sources;
