//! Machines, and what devices and imports say about them.

pub mod inventory;
pub mod reported;
